"""Restates a link after a split in its source register, in whose units the link counts."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import register_of
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.links.rules import Link
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace


def _scale(books: Books, block: BlockContext, change: Change, key: bytes, row: Link) -> None:
    if key[8:] == change.asset[:12] and change.is_rescaling:
        limit, restated = (min(int(each * change.kept), U64_MAX) for each in (row.limit, row.used))
        books.put(Link, key, replace(row, limit=limit, crossed_before=row.crossed, restated=restated))


FOLLOWERS: Final = (Follower(Link, Stage.FOLLOW, _scale, register_of),)
