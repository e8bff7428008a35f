"""The terms of offers that ended today or yesterday (UTC).

An offer's identifier depends only on its maker and its salt, and ``take_offer`` may name nothing else. Without these
rows a maker could end an offer, and place worse terms under its identifier just before a taker's transaction.

The core reads and writes the same rows (``native/market/offers.c`` and ``offer_taking.c``): keep both in sync.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar

from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.retired import day_key
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.reasons import Reason

if TYPE_CHECKING:
    from p2pledger import core
    from p2pledger.engine.ledger.books import Books


@dataclass(frozen=True, slots=True)
class EndedOffer(PartRow):
    """The terms of one lot of an ended offer, keyed by the UTC day on which it ended and its identifier."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 200

    gives: bytes
    gives_amount: int
    takes: bytes
    takes_amount: int


def remember_terms(books: Books, block: BlockContext, identifier: bytes, terms: EndedOffer) -> None:
    """Bind an identifier to the terms of its ended offer, for today and tomorrow."""
    if block.has(Gate.OFFERS_KEEP_THEIR_TERMS):
        books.put(EndedOffer, EndedOffer.key(day_key(block.time_ms), identifier), terms)


def require_same_terms(books: Books, block: BlockContext, identifier: bytes, terms: EndedOffer) -> None:
    """Refuse a new offer with ``identifier_used`` if its identifier is bound to other terms."""
    if block.has(Gate.OFFERS_KEEP_THEIR_TERMS):
        for days_before in (0, 1):
            if books.row(EndedOffer, EndedOffer.key(day_key(block.time_ms, days_before), identifier)) not in (
                None,
                terms,
            ):
                raise Refused(Reason.IDENTIFIER_USED, "by a recent offer with other terms")


def forget_ended_offers(branch: core.Branch, block: BlockContext, limit: int) -> None:
    """Delete the rows from before yesterday, in 256 ranges for each day, until ``limit`` rows are gone."""
    yesterday, deleted = EndedOffer.prefix(day_key(block.time_ms, 1)), 0
    while deleted < limit:
        oldest = branch.scan(EndedOffer.table, EndedOffer.prefix(), limit=1)
        if not oldest or oldest[0][0] >= yesterday:
            return
        deleted += branch.delete_prefix(EndedOffer.table, oldest[0][0][: len(yesterday) + 1])
