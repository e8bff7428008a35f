"""The issue size follows a split. Holder sums follow each position as it converts, and their limits are ratios."""

from __future__ import annotations

from math import ceil
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext
from p2pledger.market.conditions.instruments import InstrumentRow, outstanding
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import Follower, Stage
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace


def _restate(books: Books, place: BlockContext, change: Change, key: bytes, row: InstrumentRow) -> None:
    if change.is_rescaling and row.issue_size:
        size = max(ceil(row.issue_size * change.kept), outstanding(books, change.asset))
        books.put(InstrumentRow, key, replace(row, issue_size=min(size, U64_MAX)))


FOLLOWERS: Final = (Follower(InstrumentRow, Stage.RESTATE, _restate, bytes),)
