"""Each difference between rules versions is a named gate."""

import ast
import re
from dataclasses import dataclass
from pathlib import Path

import pytest

import p2pledger
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import Transfer, _index_by_code
from p2pledger.primitives.chain.versions import RULES_VERSIONS, Gate
from p2pledger.primitives.schema.schemas import Operation

PACKAGE = Path(p2pledger.__file__).parent
VERSION = re.compile(r"(rules_version|protocol_version|\.rules|needed_rules\(\)|\bin_force)$")
FIXED = re.compile(r"\d+|(?!NEWEST_RULES)[A-Z_]+|[A-Z]\w*\.rules_version")
"""A literal, a constant, or the version of one particular operation."""
C_COMPARISON = re.compile(
    r"rules_version *[<>=!]=? *(?<![^<>=!]= )(?!GATE_)[0-9A-Z]|\b\d+ *[<>]=? *[\w.>-]*rules_version"
)
ALLOWED = {
    ("engine/node/batches.py", "batch.columns.rules_version > FIRST_RULES"),
    ("lab/sim/run.py", "self.genesis.rules != FIRST_RULES"),  # It selects a checker, and changes no result.
    # This asks whether an older release can read a store, and changes no block's result.
    ("engine/storage/writer.py", "self.group_writer.rules_version >= _FIRST_RULES_WITH_FILES"),
    ("_reference/execute.py", "rules_version >= DEADLINES_VERSION"),  # The reference core cannot import the gates.
    # These decide what the tools refuse, and which parameters a new genesis gets.
    ("primitives/chain/retired_rules.py", "rules_version < _OLDEST_BUSINESS_RULES"),
    ("primitives/chain/genesis.py", "self.rules >= _FIRST_RULES_WITH_DEFAULTS"),
}
"""The pool indexes the batches that some version cannot hold. No result depends on that."""


def bare_comparisons(source):
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Compare) and not isinstance(node.ops[0], ast.In | ast.NotIn):
            sides = [ast.unparse(side) for side in (node.left, *node.comparators)]
            fixed = [side for side in sides if FIXED.fullmatch(side)]
            if "FIRST_RULES" in sides or (fixed and any(VERSION.search(side) for side in sides)):
                yield ast.unparse(node)


@pytest.mark.slow
def test_the_source_compares_no_rules_version_with_a_number():
    sources = {path.relative_to(PACKAGE).as_posix(): path.read_text() for path in PACKAGE.rglob("*.py")}
    suspects = {name: text for name, text in sources.items() if re.search("(?i)rules|protocol_version", text)}
    found = {(name, line) for name, text in suspects.items() for line in bare_comparisons(text)}
    found |= {(path.name, line) for path in PACKAGE.rglob("*.[ch]") if "native" in path.parts
              for line in path.read_text().splitlines() if C_COMPARISON.search(line)}  # fmt: skip
    assert found == ALLOWED, "add a Gate to primitives/chain/versions.py, or ask Operation.exists_in"


@pytest.mark.parametrize(
    "line",
    [
        "place.rules_version < 4",
        "5 <= header.protocol_version",
        "genesis.rules >= _LONG_NAMES_SINCE",
        "version == FIRST_RULES",
        "rules_version >= Propose.rules_version",
    ],
)
def test_a_bare_comparison_is_found(line):
    assert list(bare_comparisons(line)) == [line]


def test_a_bare_comparison_is_found_in_c():
    assert all(C_COMPARISON.search(f"if (run->rules_version {sign} 5)") for sign in ("<", ">=", "==", "!="))
    assert not C_COMPARISON.search("if (run->rules_version >= GATE_STRICT_LEI) row->rules_version = 1;")


def test_a_gate_applies_from_its_version_on():
    for gate in Gate:
        assert gate.since in RULES_VERSIONS[1:]
        assert gate.description.endswith(".")
    expected = [False, False, True, True]
    assert [Gate.STRICT_LEI.applies(version) for version in (1, 3, 4, 5)] == expected
    assert [BlockContext(1, 0, None, version).has(Gate.STRICT_LEI) for version in (1, 3, 4, 5)] == expected


def operation(**attributes):
    return dataclass(frozen=True, slots=True)(type("Made", (Operation,), {"__annotations__": {"n": int}, **attributes}))


@pytest.mark.parametrize(
    ("attributes", "error"),
    [
        ({"code": 255}, "must state its rules_version"),
        ({"code": 255, "rules_version": 2}, "must state its rules_version"),
        ({"code": 1, "rules_version": 5}, "a code of its own"),
        ({"code": 256, "rules_version": 5}, "a code of its own"),
    ],
)
def test_a_listed_operation_states_its_version_and_has_its_own_code(attributes, error):
    with pytest.raises(TypeError, match=error):
        _index_by_code([Transfer, operation(**attributes)])


def test_an_operation_outside_the_ledger_needs_no_version():
    made = operation(code=200)(7)
    assert (made.values(), made.min_rules_version()) == ((200, 7), 1)
