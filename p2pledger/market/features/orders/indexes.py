"""The indexes of regulatory orders: by account, by the order that they lift, by who hears appeals, and by asset."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.order_effects import EVERY_ASSET, OrderOver
from p2pledger.market.conditions.orders import OrderRow, OrderStatus
from p2pledger.market.reading.asset_indexes import by_asset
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
ORDERS_BY_ASSET: Final = by_asset(52, OrderOver, lambda books, key, row: {key[32:48]} - {EVERY_ASSET}, 48)
"""The index of orders by asset. It omits orders over all assets, which need not follow a reorganisation."""
