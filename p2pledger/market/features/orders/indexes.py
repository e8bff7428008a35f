"""The indexes of regulatory orders: by the accounts that they name, by what they lift, and by who hears appeals."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.orders import OrderRow, OrderStatus
from p2pledger.market.reading.indexes import EVERYBODY, Index


def _accounts_named(books: Books, key: bytes, row: OrderRow) -> Iterator[bytes]:
    yield from filter(None, (row.party, row.account, row.authority, row.approver, row.target))
    if not (row.party or row.account or row.lifts):
        yield EVERYBODY


def _regulators_if_appealed(books: Books, key: bytes, row: OrderRow) -> Iterator[bytes]:
    if row.appeals and row.status in (OrderStatus.STANDING, OrderStatus.EXECUTED):
        yield from (row.authority, row.approver)


RELEASES: Final = Index(24, OrderRow, lambda books, key, row: (row.lifts,) if row.lifts else ())
ORDERS_NAMING: Final = Index(30, OrderRow, _accounts_named)
APPEALED_ORDERS: Final = Index(31, OrderRow, _regulators_if_appealed)
