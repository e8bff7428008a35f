"""A reorganisation ends the indications and requests in its asset. Quotes end with their standing offers."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.postings import PostingRow, delete_posting
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.rule import BlockContext


def _cancel(books: Books, block: BlockContext, change: Change, key: bytes, row: PostingRow) -> None:
    if row.security == change.asset and not row.is_firm:
        delete_posting(books, key[1:33])


FOLLOWERS: Final = (Follower(PostingRow, Stage.CANCEL, _cancel),)
