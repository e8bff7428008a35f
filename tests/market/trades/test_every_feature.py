"""A feature that moves units describes its trades, or is listed here with the reason why it makes none."""

import ast
from pathlib import Path

import pytest

from p2pledger.market import features

NO_TRADES = {
    "accounts": "its transfers are read as plain trades",
    "programs": "its payments are read as plain trades",
    "payments": "a payment can be the price in a plain trade",
    "netting": "it settles instructions, which are checked as such",
    "applications": "the ledger cannot know what a payment to or from an application is for",
    "escrow": "one delivery, for which each side needs its own permission",
    "cap_table": "an exercise performs an earlier grant",
    "confidential": "the ledger does not know the owners, so the keeper checks them",
    "rscoin": "notes change hands outside the ledger",
    "obligations": "it pays debts",
    "orders": "regulatory orders need no consent",
    "links": "the owner stays the same",
    "recovery": "the owner stays the same",
    "parties": "an allocation has no price, and checks its customers itself",
}


@pytest.mark.slow
def test_a_feature_that_moves_units_checks_its_trades():
    unchecked = set()
    for folder in Path(features.__file__).parent.iterdir():
        nodes = (node for path in folder.rglob("*.py") for node in ast.walk(ast.parse(path.read_text())))
        called = {node.func.id for node in nodes if isinstance(node, ast.Call) and isinstance(node.func, ast.Name)}
        if "Movement" in called and "check_trade" not in called:
            unchecked.add(folder.name)
    assert unchecked == NO_TRADES.keys(), "see Trades in docs/internals/adding-a-feature.md"
