"""A reorganisation voids the open drafts that name its asset: their signatures were given for the old units."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.drafts.rules import DraftRow, names_asset, void_draft
from p2pledger.market.rule import BlockContext


def _void(books: Books, block: BlockContext, change: Change, key: bytes, row: DraftRow) -> None:
    if names_asset(row, change.asset):
        void_draft(books, block, key[1:33], row, change.title)


FOLLOWERS: Final = (Follower(DraftRow, Stage.FOLLOW, _void, lambda _: DraftRow.prefix()),)
