"""Receipts and rows store the texts of refusals. Rewording one would fork a network on released rules.

``stored_texts.txt`` lists their literal parts up to 0.7.0. ``python -m tests.released.test_stored_texts FOLDER``
prints those of a checkout. Add its new lines and remove none: it misses a text that has moved into a helper.
"""

import ast
import re
import sys
from pathlib import Path

import pytest

import p2pledger

PASSED_ON = re.compile(
    r"/(vesting|conditions/published|contracts/(applicability|checks|day_counts|loans|observed|running|types))\.py$"
)
"""The modules whose errors a rule stores as its own text: ``validating_terms``, ``checked_path`` and others."""


def nodes_of(path):
    return ast.walk(ast.parse(path.read_bytes()))


def texts_in(nodes):
    return {each.value for each in nodes if isinstance(each, ast.Constant) and isinstance(each.value, str)}


def stored_parts(path):
    """Yield the expressions whose text is stored. Of an error that is passed on, the hint is not."""
    passes_on = PASSED_ON.search(path.as_posix())
    for node in nodes_of(path):
        match node:
            case ast.Call(func=ast.Name("Refused" | "_refused")):
                yield node
            case ast.keyword("rule", text):
                yield text
            case (
                ast.Call(ast.Name("InvalidInput" | "ValueError"), [text, *_])
                | ast.Call(ast.Name("Fault"), [_, text, *_])
                | ast.Assign([ast.Name("what")], text)
            ) if passes_on:
                yield text


def ledger_files(package):
    files = {path.relative_to(package): path for path in package.rglob("*.py")}
    return [path for name, path in files.items() if {"ledger", "market", "contracts"} & {*name.parts}]


def rule_texts(package):
    parts = (part for path in ledger_files(package) for part in stored_parts(path))
    return {text for part in parts for text in texts_in(ast.walk(part)) if text.strip()}


@pytest.mark.slow
def test_no_stored_text_of_a_release_is_reworded():
    released = {line[1:-1] for line in (Path(__file__).parent / "stored_texts.txt").read_text().splitlines()}
    assert len(released) > 500
    package = Path(p2pledger.__file__).parent
    assert released - texts_in(node for path in ledger_files(package) for node in nodes_of(path)) == set()


if __name__ == "__main__":
    print(*(f"<{text}>" for text in sorted(rule_texts(Path(sys.argv[1]) / "p2pledger"))), sep="\n")
