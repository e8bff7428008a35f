"""The entries of regulatory orders in tasks and account statements."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.orders import OrderRow, name_of
from p2pledger.market.conditions.parties import accounts_of
from p2pledger.market.features.orders.indexes import APPEALED_ORDERS
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.dates import DAY_MS

_REVIEW_MS: Final = 30 * DAY_MS
"""How long an appeal is listed as a task. No operation dismisses one."""


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the recently appealed orders that these accounts have signed."""
    for identifier, row in read.indexed(APPEALED_ORDERS, accounts):
        if read.place.time_ms < row.appeals[-1].time_ms + _REVIEW_MS:
            others = f" and {len(row.appeals) - 1} more" if row.appeals[1:] else ""
            what = f"{name_of(identifier)} was appealed by {read.called(row.appeals[-1].party)}{others}"
            for account in sorted(accounts & {row.authority, row.approver}):
                yield TaskLine("review_appeal", identifier, account, 0, what)


def accounts_concerned(books: Books, key: bytes, row: OrderRow) -> Iterator[bytes]:
    """Yield the accounts that are notified of an order. ``NOBODY`` stands for all holders of an asset."""
    if not (row.party or row.account):
        yield NOBODY
        return
    yield from (row.authority, row.approver, row.target, row.party, row.account)
    if row.party:
        yield from accounts_of(books, row.party)
