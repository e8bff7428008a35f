"""The rows of the over-the-counter board (``features/board/``).

A quote is a posting and a standing offer under one identifier. The offer can end without the board: by ``take_offer``,
``withdraw_offer``, expiry or a seizure. The rules of offers therefore keep the posting in step, through this file.

The look-up rows are written here and not by an ``Index``, which would compare all of SHARED after each block.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.trading import Side


class PostingKind(IntEnum):
    INDICATION = 0
    REQUEST = 1
    QUOTE = 2
    COUNTER_OFFER = 3


@dataclass(frozen=True, slots=True)
class PostingRow(PartRow):
    """An open posting on the over-the-counter board, keyed by its identifier.

    If it has no ``addressees``, everybody may answer it.

    ``filled`` is the quantity traded under it so far. Only quotes have ``lot``, ``origin`` (the indication or request
    with which the negotiation began) and ``dealer`` (the party that answered the origin).
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 190

    what: PostingKind
    by: bytes
    addressees: tuple[bytes, ...]
    side: Side
    security: bytes
    quantity: int
    price: int
    money: bytes
    posted_ms: int
    expires_ms: int
    lot: int = 0
    origin: bytes = b""
    dealer: bytes = b""
    filled: int = 0

    @property
    def is_firm(self) -> bool:
        return self.what >= PostingKind.QUOTE


@dataclass(frozen=True, slots=True)
class Listed(PartRow):
    """The index of the postings that everybody may answer, keyed by security and posting."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 191


@dataclass(frozen=True, slots=True)
class PostingOf(PartRow):
    """The index of the postings that an account made or is an addressee of, keyed by account and posting."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 192


@dataclass(frozen=True, slots=True)
class Negotiation(PartRow):
    """The single open quote or counter-offer in a negotiation, keyed by the original posting and the dealer."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 193

    quote: bytes


def posting_of(books: Books, identifier: bytes) -> PostingRow | None:
    return books.row(PostingRow, PostingRow.key(identifier))


def listed_posting(books: Books, identifier: bytes) -> PostingRow:
    """Return a posting that must exist, because another row names it."""
    row = posting_of(books, identifier)
    assert row is not None, "a row names a posting that has ended"
    return row


def rows_of(identifier: bytes, row: PostingRow) -> Iterator[tuple[bytes, PartRow]]:
    """Yield (key, row) for a posting and for each of its index rows."""
    yield PostingRow.key(identifier), row
    for account in (row.by, *row.addressees):
        yield PostingOf.key(account, identifier), PostingOf()
    if not row.addressees:
        yield Listed.key(row.security, identifier), Listed()
    if row.is_firm:
        yield Negotiation.key(row.origin, row.dealer), Negotiation(identifier)


def add_posting(books: Books, identifier: bytes, row: PostingRow) -> None:
    """Store a posting and schedule its expiry. A quote needs no task: it expires with its standing offer."""
    for key, each in rows_of(identifier, row):
        books.put(type(each), key, each)
    if not row.is_firm:
        schedule(books, row.expires_ms + 1, DueKind.POSTING_EXPIRY, identifier)


def delete_posting(books: Books, identifier: bytes) -> None:
    """Delete a posting. For a quote, the caller ends the standing offer."""
    row = listed_posting(books, identifier)
    for key, each in rows_of(identifier, row):
        books.put(type(each), key, None)
    if not row.is_firm:
        unschedule(books, row.expires_ms + 1, DueKind.POSTING_EXPIRY, identifier)


def fill_quote(books: Books, identifier: bytes, lots: int) -> None:
    """Add traded lots to a quote and to the posting that it answers, and delete each one that is fully filled."""
    quote = listed_posting(books, identifier)
    for each in (identifier, quote.origin):
        if (row := posting_of(books, each)) is not None:
            if (filled := row.filled + lots * quote.lot) < row.quantity:
                books.put(PostingRow, PostingRow.key(each), replace(row, filled=filled))
            else:
                delete_posting(books, each)
