"""Scales an instrument's issue size after a split.

Holder rules need no change here: the totals of holders are updated as each position is converted, and the limits on
those totals are ratios.
"""

from __future__ import annotations

from math import ceil
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.instruments import InstrumentRow, circulating, outstanding
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace


def _restate(books: Books, block: BlockContext, change: Change, key: bytes, row: InstrumentRow) -> None:
    if change.is_rescaling and row.issue_size:
        # Another register may still count old units, which would undo the effect of a reverse split.
        present = circulating if block.has(Gate.LIMITS_SPAN_REGISTERS) else outstanding
        size = max(ceil(row.issue_size * change.kept), present(books, change.asset))
        books.put(InstrumentRow, key, replace(row, issue_size=min(size, U64_MAX)))


FOLLOWERS: Final = (Follower(InstrumentRow, Stage.RESTATE, _restate, bytes),)
