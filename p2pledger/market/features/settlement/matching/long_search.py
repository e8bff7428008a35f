"""Reads many listings in one operation, and tells whether it has read them all."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from p2pledger.market.features.settlement.rows import TradeId
from p2pledger.market.features.settlement.trade.trade_keys import KeyedInstruction, add_search_work
from p2pledger.market.rule import BlockContext
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.work import MAX_EFFORT, SEARCH_STEP_WORK

MAX_SEARCHED: Final = 2_048
_RESERVED_WORK: Final = MAX_EFFORT // 8
"""The work that a search leaves to its transaction, so that the rest of the operation is not refused for it."""


def has_room_to_search(block: BlockContext) -> bool:
    return block.effort.has_room(_RESERVED_WORK)


class LongSearch:
    """Yields listings for one search step each, up to ``MAX_SEARCHED`` and while the transaction has room.

    If it is cut short, ``unread`` is the next instruction. The caller must then wait, and not decide.
    """

    def __init__(self, block: BlockContext, listings: Iterable[tuple[bytes, KeyedInstruction]]) -> None:
        self._block, self._listings = block, listings
        self.unread = TradeId(b"")

    def __iter__(self) -> Iterator[tuple[bytes, KeyedInstruction]]:
        for count, (identifier, listing) in enumerate(self._listings):
            self._block.effort.note(SlowPath.LISTED_TRADE)
            if count == MAX_SEARCHED or not has_room_to_search(self._block):
                self.unread = TradeId(identifier)
                return
            add_search_work(self._block, SEARCH_STEP_WORK)
            yield identifier, listing
