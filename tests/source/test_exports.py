"""The public face: what `import p2pledger` offers exists, and costs nothing until it is touched."""

import ast
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

import p2pledger
from scripts.generate.python_api import PUBLIC_MODULES, PYTHON_GROUPS
from tests.released.history import WITH_SURFACE, load_description
from tests.released.surface import added_exports, present_modules

PACKAGE = Path(p2pledger.__file__).parent
# What takes time to import and must therefore wait until a name or a command needs it.
HEAVY_MODULES = [
    "trio",
    "cryptography",
    "nacl",
    "msgpack",
    "hypothesis",
    "starlette",
    "rich",
    "ssl",
]


def loaded_after(statement: str) -> list[str]:
    """Which heavy modules a fresh interpreter has loaded after a statement."""
    script = f"{statement}\nimport sys\nprint(*sorted(set({HEAVY_MODULES!r}) & set(sys.modules)))"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    return done.stdout.split()


@pytest.mark.parametrize("name", p2pledger.__all__)
def test_every_public_name_can_be_had(name: str) -> None:
    assert getattr(p2pledger, name) is not None


@pytest.fixture(scope="module")
def released() -> dict[str, set[str]]:
    """The names that any release exported, by the present path of their module."""
    names: dict[str, set[str]] = {}
    for commit in WITH_SURFACE:
        for path, exported in load_description(commit, "surface")["modules"].items():
            names.setdefault(import_module(path).__name__, set()).update(exported)
    return names


def accidental_exports(released: dict[str, set[str]]) -> list[str]:
    """The reference documents all names of ``PUBLIC_MODULES``, and those of the root also for ``sync`` and ``aio``."""
    root = {name for _, names in PYTHON_GROUPS.values() for name in names.split()}
    documented = {"p2pledger": root}
    documented |= dict.fromkeys(("p2pledger.aio", "p2pledger.sync"), root | {"Replica", "replicate"})
    return [
        f"{path}.{name}"
        for path in present_modules()
        if path not in PUBLIC_MODULES
        for name in getattr(import_module(path), "__all__", ())
        if name not in released.get(path, ()) and name not in documented.get(path, ())
    ]


def test_every_exported_name_is_released_or_documented(released: dict[str, set[str]]) -> None:
    assert accidental_exports(released) == [], "remove them from __all__, or see scripts/generate/python_api.py"


@pytest.mark.parametrize("path", ["p2pledger", "p2pledger.primitives.hashing", "p2pledger.services.ocf.package"])
def test_an_accidental_export_is_reported(path: str, released: dict[str, set[str]], monkeypatch) -> None:
    monkeypatch.setattr(import_module(path), "__all__", ["Bazaar"], raising=False)
    assert f"{path}.Bazaar" in accidental_exports(released)


def test_a_new_module_is_internal_unless_the_reference_documents_it() -> None:
    assert set(added_exports()) <= set(PUBLIC_MODULES), "remove its __all__, or add it to PUBLIC_MODULES"


def test_the_three_lists_of_names_agree() -> None:
    """__all__, the table of homes, and the imports by which type checkers know the names."""
    tree = ast.parse((PACKAGE / "__init__.py").read_text(encoding="utf-8"))
    typed = {
        alias.asname or alias.name
        for block in ast.walk(tree)
        if isinstance(block, ast.If)
        for node in block.body
        if isinstance(node, ast.Import | ast.ImportFrom)
        for alias in node.names
    }
    lazy = set(p2pledger.__all__) - {"__version__"}
    assert typed == lazy
    assert set(p2pledger._HOMES) == lazy  # Names that are missing in it come to light one by one only.
    assert p2pledger.__all__ == sorted(p2pledger.__all__)


def test_dir_shows_the_public_names_before_they_are_loaded() -> None:
    assert set(p2pledger.__all__) <= set(dir(p2pledger))


def test_an_unknown_name_is_an_attribute_error() -> None:
    with pytest.raises(AttributeError, match="no attribute 'Bazaar'"):
        p2pledger.Bazaar  # noqa: B018


def test_the_root_loads_nothing_heavy() -> None:
    assert loaded_after("import p2pledger") == []


def test_the_command_line_starts_without_anything_heavy() -> None:
    assert loaded_after("import p2pledger.cli") == []


def test_the_package_says_that_it_is_typed() -> None:
    assert (PACKAGE / "py.typed").exists()


@pytest.mark.slow
def test_a_command_that_asks_a_node_does_not_load_the_market() -> None:
    script = "import sys, p2pledger.client.access.remote; print(*[name for name in sys.modules if '.features' in name])"
    assert subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout == "\n"


def test_the_documented_exceptions_are_public() -> None:
    page = (PACKAGE.parent / "docs/reference/python.md").read_text(encoding="utf-8")
    table = page.partition("| exception | meaning |")[2].partition("\n\n")[0]
    names = set(re.findall(r"`(\w+)`", table))
    assert {"InvalidInput", "TimedOut"} <= names <= set(p2pledger.__all__)
    assert all(issubclass(getattr(p2pledger, name), p2pledger.P2PLedgerError) for name in names)
