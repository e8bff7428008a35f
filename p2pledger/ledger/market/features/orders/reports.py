"""The entries of regulatory orders in account statements."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.orders import OrderRow
from p2pledger.ledger.market.conditions.parties import accounts_of
from p2pledger.ledger.tables import NOBODY


def accounts_concerned(books: Books, key: bytes, row: OrderRow) -> Iterator[bytes]:
    """Yield the accounts that hear of an order; ``NOBODY`` stands for all holders of an asset."""
    if not (row.party or row.account):
        yield NOBODY
        return
    yield from (row.authority, row.approver, row.target, row.party, row.account)
    if row.party:
        yield from accounts_of(books, row.party)
