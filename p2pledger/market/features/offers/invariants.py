"""Invariants of standing offers."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.primitives.market.buckets import Bucket


def check_offers(state: Readable) -> Iterator[str]:
    """Check that the remaining lots of each offer are set aside for it."""
    books = Books(state)
    for key, row in books.rows(OfferRow):
        if amount_in(books, row.gives, row.by, Spot(Bucket.ESCROWED, key)) != row.gives_amount * row.lots:
            yield f"the units set aside for offer {key.hex()} are not its remaining lots"
