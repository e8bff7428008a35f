"""Invariants of the over-the-counter board."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.conditions.postings import Listed, Negotiation, PostingOf, PostingRow, rows_of
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.holdings.due import DueKind, is_scheduled
from p2pledger.primitives.market.board import MAX_DEALERS


def check_board(state: Readable) -> Iterator[str]:
    """Check that each posting has an expiry and exactly its index rows, and that each quote agrees with its offer."""
    books = Books(state)
    postings = {key[1:33]: row for key, row in books.rows(PostingRow)}
    expected = [each for identifier, row in postings.items() for each in rows_of(identifier, row)]
    stored = [each for kind in (PostingRow, Listed, PostingOf, Negotiation) for each in books.rows(kind)]
    if Counter(expected) != Counter(stored):
        yield "the look-ups of the board differ from its postings"
    offers = {key: row for key, row in books.rows(OfferRow) if row.is_quote}
    for identifier, row in postings.items():
        if not row.is_firm:
            if not is_scheduled(books, row.expires_ms + 1, DueKind.POSTING_EXPIRY, identifier):
                yield f"posting {identifier.hex()} never expires"
        elif (offer := offers.pop(identifier, None)) is None or offer.lots * row.lot != row.quantity - row.filled:
            yield f"quote {identifier.hex()} differs from its standing offer"
    for identifier in offers:
        yield f"offer {identifier.hex()} has outlived its quote"
    for origin, count in Counter(row.origin for row in postings.values() if row.is_firm).items():
        if count > MAX_DEALERS:
            yield f"posting {origin.hex()} has {count} negotiations"
