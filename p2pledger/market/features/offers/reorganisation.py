"""A reorganisation ends the offers and quotes that give or take its asset."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.offers.rules import OfferRow, end_offer
from p2pledger.market.rule import BlockContext


def _cancel(books: Books, block: BlockContext, change: Change, key: bytes, row: OfferRow) -> None:
    if change.asset in (row.gives, row.takes):
        end_offer(books, block, key, row, change.terms.code)


FOLLOWERS: Final = (Follower(OfferRow, Stage.CANCEL, _cancel),)
