"""Invariants of corporate actions."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.ledger.books import Books, Readable
from p2pledger.ledger.market.conditions.corporate_actions import ActionOf, ActionRow


def check_actions(state: Readable) -> Iterator[str]:
    """Check that each corporate action is listed under its asset, and has paid out no more than was paid in."""
    books = Books(state)
    for key, row in books.rows(ActionRow):
        identifier = key[1:33]
        if books.row(ActionOf, ActionOf.key(row.terms.asset, identifier)) is None:
            yield f"corporate action {identifier.hex()} is not listed under its asset"
        if row.paid > row.paid_in:
            yield f"corporate action {identifier.hex()} has paid out more than was paid in"
