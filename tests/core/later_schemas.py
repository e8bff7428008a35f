"""Gives the reference core the schemas that a test has added."""

from p2pledger import _reference
from p2pledger.primitives.chain.transactions import OPERATIONS
from scripts.generate.schemas import module


def teach_the_reference(monkeypatch, operations):
    """Adds operations to the ledger's list and to the reference's scan, for one test."""
    scope = {}
    exec(module(operations), scope)
    for code, kind in operations.items():
        monkeypatch.setitem(_reference.scan.SCHEMAS, code, scope["SCHEMAS"][code])
        monkeypatch.setitem(OPERATIONS, code, kind)
