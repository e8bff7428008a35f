"""A crossing is finished at once. When it retires, its amount is added to a sum, so registers can still be checked."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.retired import remember
from p2pledger.market.feature import Retention
from p2pledger.market.features.links.rules import Crossing, RetiredCrossings
from p2pledger.market.rule import BlockContext


def _finished_ms(books: Books, key: bytes, row: Crossing) -> int:
    return row.time_ms


def _retire(books: Books, block: BlockContext, key: bytes, row: Crossing) -> int:
    books.put(Crossing, key, None)
    remember(books, block, key)
    pair = RetiredCrossings.key(row.source, row.target)
    before = books.row(RetiredCrossings, pair) or RetiredCrossings(0)
    books.put(RetiredCrossings, pair, RetiredCrossings(before.amount + row.amount))
    return 2


RETENTIONS: Final = (Retention(Crossing, _finished_ms, _retire),)
