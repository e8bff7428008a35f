"""Trading venues of an asset. A venue may submit trades in an asset only while it is enabled for it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table, TableRow
from p2pledger.market.rule import Refused
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason


@dataclass(frozen=True, slots=True)
class Venue(TableRow):
    """Whether a venue may trade an asset, and since when (table VENUES). A venue without a row is disabled."""

    table: ClassVar[Table] = Table.VENUES

    on: bool
    since_ms: int


def venue_key(asset: bytes, venue: bytes) -> bytes:
    """Return a venue's key. The venues of one asset sort together."""
    return asset + venue


def is_on(books: Books, asset: bytes, venue: bytes) -> bool:
    """Return whether a venue, named by its party, is enabled for an asset."""
    row = books.row(Venue, venue_key(asset, venue))
    return row is not None and row.on


def require_on(books: Books, asset: bytes, venue: bytes) -> None:
    """Refuse with ``venue_off`` unless the venue is enabled for the asset."""
    if not is_on(books, asset, venue):
        raise Refused(Reason.VENUE_OFF, rule=f"venues of {asset_text(asset)}")


def venues_of(books: Books, asset: bytes) -> Iterator[tuple[bytes, Venue]]:
    """Yield (party, row) for each venue that was ever enabled or disabled for an asset, in key order."""
    for key, row in books.rows(Venue, asset):
        yield key[16:], row
