"""The rule that a refusal names is stored with its receipt. Rewording one would fork a network on released rules.

``stored_texts.txt`` lists their literal parts in release 0.3.0: ``python -m tests.released.test_stored_texts FOLDER``
prints it for a checkout.
"""

import ast
import sys
from pathlib import Path

import pytest

import p2pledger


def nodes_of(package):
    for path in sorted(package.rglob("*.py")):
        if path.parent.name != "keeper":  # A keeper's own refusals reach no block.
            yield from ast.walk(ast.parse(path.read_bytes()))


def texts_in(nodes):
    return {each.value for each in nodes if isinstance(each, ast.Constant) and isinstance(each.value, str)}


def rule_texts(package):
    calls = (each for each in nodes_of(package) if isinstance(each, ast.Call))
    refusals = (call for call in calls if getattr(call.func, "id", "") == "Refused")
    return {text for text in texts_in(node for call in refusals for node in ast.walk(call)) if text.strip()}


@pytest.mark.slow
def test_no_stored_text_of_a_release_is_reworded():
    released = {line[1:-1] for line in (Path(__file__).parent / "stored_texts.txt").read_text().splitlines()}
    assert len(released) > 500
    package = Path(p2pledger.__file__).parent
    assert released - texts_in(nodes_of(package / "market")) - texts_in(nodes_of(package / "engine/ledger")) == set()


if __name__ == "__main__":
    print(*(f"<{text}>" for text in sorted(rule_texts(Path(sys.argv[1]) / "p2pledger"))), sep="\n")
