"""The declaration of the feature retention, and the expiry of its own rows."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.needed import FirstKept, Needed
from p2pledger.market.conditions.repeats import PrivateInstructionId
from p2pledger.market.conditions.retired import (
    Cancellation,
    Horizon,
    RetiredIds,
    horizon_day,
    list_cancellation,
)
from p2pledger.market.feature import LONG_AGO_MS, Feature, NotApplicable, Retention, View
from p2pledger.market.features.retention import instructions
from p2pledger.market.features.retention.rows import Bookmark, Remnant, RetiredRoot, Sighting, Sweep, sighting_key
from p2pledger.market.features.retention.survey import SURVEY, Survey
from p2pledger.market.features.retention.views import retirement
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.features.settlement.trade.parts import PieceOf
from p2pledger.market.holdings.packed import MAX_ENTRIES
from p2pledger.market.reading.readers import Visibility
from p2pledger.market.rule import BlockContext

PAGE_COST: Final = 4


def _unexpired(books: Books, page: RetiredIds) -> bytes:
    horizon = horizon_day(books).to_bytes(4, "big")
    return b"".join([identifier + day for identifier, day in page.items() if day >= horizon])


def _expired_ms(books: Books, key: bytes, page: RetiredIds) -> int | None:
    return LONG_AGO_MS if _unexpired(books, page) != page.entries else None


def _forget_expired(books: Books, block: BlockContext, key: bytes, page: RetiredIds) -> int:
    entries = _unexpired(books, page)
    books.put(RetiredIds, key, RetiredIds(entries) if entries else None)
    return PAGE_COST


def _becomes_cancellation(books: Books, sighting: Sighting) -> bool:
    return sighting.row_table == InstructionRow.table and instructions.are_listed(books)


def _outdated_ms(books: Books, key: bytes, sighting: Sighting) -> int | None:
    if _becomes_cancellation(books, sighting):
        return LONG_AGO_MS
    value = books.read(Table(sighting.row_table), sighting.row_key)
    return LONG_AGO_MS if value is None or sighting_key(sighting.row_table, sighting.row_key, value) != key else None


def _forget_sighting(books: Books, block: BlockContext, key: bytes, sighting: Sighting) -> int:
    if _becomes_cancellation(books, sighting) and (row := books.row(InstructionRow, sighting.row_key)) is not None:
        list_cancellation(books, block, sighting.row_key, row.trade_day, sighting.time_ms)
    books.put(Sighting, key, None)
    return 1


def check_pages(state: Readable) -> Iterator[str]:
    """Check that each page of retired identifiers is sorted, within its range, and neither empty nor too full."""
    previous = b""
    for key, page in Books(state).rows(RetiredIds):
        identifiers, bound = [identifier for identifier, _ in page.items()], key[1 : 1 + RetiredIds.key_width]
        is_sorted = 0 < len(identifiers) <= MAX_ENTRIES and identifiers == sorted(set(identifiers))
        if not (is_sorted and previous < identifiers[0] and identifiers[-1] <= bound):
            yield f"the page of retired identifiers up to {bound.hex()} is out of order"
        previous = bound


_NO_BUSINESS: Final = NotApplicable("only finished records retire")

RETENTION: Final = Feature(
    name="retention",
    rows=(
        *(RetiredIds, Horizon, Sweep, Bookmark, Sighting, Cancellation, RetiredRoot),
        *(PieceOf, Remnant, Needed, FirstKept, Survey, PrivateInstructionId),
    ),
    rules={},
    scheduled_tasks={},
    views=(View("retirement", retirement, (), Visibility.PUBLIC),),
    indexes=(),
    invariants=(check_pages,),
    encumbrancers=_NO_BUSINESS,
    tasks=_NO_BUSINESS,
    statement=_NO_BUSINESS,
    exposure=_NO_BUSINESS,
    cash_ladder=_NO_BUSINESS,
    retention=(
        *instructions.RETENTIONS,
        SURVEY,
        Retention(RetiredIds, _expired_ms, _forget_expired, is_in_core=True),
        Retention(Sighting, _outdated_ms, _forget_sighting),
    ),
    reorganisation=NotApplicable("its rows hold identifiers and days"),
)
