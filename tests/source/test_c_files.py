"""No file of native/ includes or calls another that needs it in turn: they have an order, in which each can be read.

The order is worked out from the sources. What files share is named p2l_...: a definition begins a line and goes on with
a body or a value. Names inside braces are used, names outside are declared.
"""

import re
from collections.abc import Mapping
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

import p2pledger

NATIVE = Path(p2pledger.__file__).parent / "native"

NO_CODE = re.compile(r'/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\\n])*"', re.DOTALL)
INCLUDE = re.compile(r'^\s*#\s*include\s+"([^"]+)"', re.MULTILINE)
DIRECTIVE = re.compile(r"^[ \t]*#(?:[^\n]*\\\n)*[^\n]*", re.MULTILINE)
PASTED = re.compile(r"#\s*define (\w+)\((\w+)\) \2##(\w+)")
DEFINITION = re.compile(
    r"^(?!static|extern|typedef)\w[^;{}=#]*?\b(p2l_\w+)\s*(?:\([^;{}]*\)\s*\{|(?:\[[^;{}]*\])?\s*=)",
    re.MULTILINE | re.IGNORECASE,
)
SHARED = re.compile(r"(?<!struct )\bp2l_\w+", re.IGNORECASE)


def defined_and_used(source: str) -> tuple[set[str], set[str]]:
    """The shared names that a C file defines, and those that its bodies, values and macros use."""
    code = NO_CODE.sub(" ", source)
    for macro, _, suffix in PASTED.findall(code):
        code = re.sub(rf"\b{macro}\((\w+)\)", rf"\1{suffix}", code)
    kept, depth = [line for line in DIRECTIVE.findall(code) if "define" in line], 0
    code = DIRECTIVE.sub("", code)
    for part in re.split(r"([{}])", code):
        depth += {"{": 1, "}": -1}.get(part, 0)
        kept += [part] if depth else []
    return set(DEFINITION.findall(code)), set(SHARED.findall("\n".join(kept)))


def c_order(folder: Path) -> tuple[dict[str, set[str]], dict[str, set[str]]]:
    """Which files each file includes, and which C files each C file uses, be it by a function of a header."""
    text = {str(path.relative_to(folder)): path.read_text(encoding="utf-8") for path in sorted(folder.rglob("*.[ch]"))}
    included = {name: set(INCLUDE.findall(source)) & text.keys() for name, source in text.items()}
    home, used = dict[str, str](), dict[str, set[str]]()
    for name in text:
        if name.endswith(".c"):
            unit = [name]
            for part in unit:
                unit += sorted(included[part] - set(unit))
            defined, used[name] = defined_and_used("\n".join(text[part] for part in unit))
            home |= dict.fromkeys(defined, name)
    return included, {name: {home[one] for one in names if one in home} - {name} for name, names in used.items()}


def circle(graph: Mapping[str, set[str]]) -> list[str]:
    """The files of one circle, the first of them at the end again; none if there is an order."""
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        return list(error.args[1])
    return []


@pytest.mark.slow
def test_c_files_do_not_need_each_other_in_a_circle() -> None:
    included, uses = c_order(NATIVE)
    assert circle(included) == []
    assert circle(uses) == []
    # These are plain to see: an order is not found only because nothing else was.
    assert uses["market/execute.c"] >= {"state/tree.c", "messagepack.c", "allocator.c"}
    assert uses["state/tree.c"] >= {"crypto/sha256.c", "crypto/merkle.c", "allocator.c"}
    assert "crypto/ed25519_portable.c" in uses["dispatch.c"]


# Small files of our own show that the check can fail, and that it fails for the right reason.

B = "int p2l_b(void) { return p2l_a(); }"


@pytest.mark.parametrize(
    ("a", "b", "header", "found"),
    [
        ("int p2l_a(void)\n{\n    return p2l_b();\n}", "int p2l_b(void) { return 1; }", "", False),
        ("int p2l_a(void)\n{\n    return p2l_b();\n}", B, "", True),
        (
            "const int P2L_A[2] = {1, 2};\nint x = {p2l_b};",
            "int p2l_b = 1;\nint y(void) { return P2L_A[0]; }",
            "",
            True,
        ),
        ("int p2l_a(void) { return 1; }\n#define CALL p2l_b", B, "", True),
        ("int p2l_a(void) { return 1; }", B, "", False),
        ("int p2l_a(void) { return 1; }", B, "int h(void) { return p2l_b(); }", True),
        ("#define AT(x) x##_a\nint AT(p2l)(void) { return p2l_b(); }", B, "", True),
        ("int p2l_b(void);\nint p2l_a(void) { return 1; /* p2l_b */ }", B, "", False),
    ],
)
def test_a_circle_of_c_files_is_named(tmp_path: Path, a: str, b: str, header: str, found: bool) -> None:
    (tmp_path / "a.c").write_text(f'#include "a.h"\n{a}\n')
    (tmp_path / "b.c").write_text(b)
    (tmp_path / "a.h").write_text(header)
    included, uses = c_order(tmp_path)
    assert circle(included) == []
    assert set(circle(uses)) == ({"a.c", "b.c"} if found else set())


def test_headers_that_include_each_other_are_named(tmp_path: Path) -> None:
    (tmp_path / "a.h").write_text('#include "b.h"')
    (tmp_path / "b.h").write_text('#  include "a.h"')
    assert set(circle(c_order(tmp_path)[0])) == {"a.h", "b.h"}
