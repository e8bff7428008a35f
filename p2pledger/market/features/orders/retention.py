"""A regulatory order is finished when it has ended and can no longer be appealed against."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.orders import OrderRow, OrderStatus
from p2pledger.market.conditions.retired import remember
from p2pledger.market.feature import Retention
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.text.dates import DAY_MS


def _finished_ms(books: Books, key: bytes, row: OrderRow) -> int | None:
    # The record of a lifted order names its release, so the release leaves second.
    if row.status is OrderStatus.STANDING or (row.lifts and books.row(OrderRow, row.lifts) is not None):
        return None
    return max(row.ended_ms, row.appeal_until_ms) if row.status is OrderStatus.EXECUTED else row.ended_ms


def _retire(books: Books, block: BlockContext, key: bytes, row: OrderRow) -> int:
    books.put(OrderRow, key, None)
    remember(books, block, key, row.expires_ms // DAY_MS)
    return 1


RETENTIONS: Final = (Retention(OrderRow, _finished_ms, _retire),)
