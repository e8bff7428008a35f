"""Access to the catalogue for the two features that act on all others.

A regulatory order reaches any encumbrance, and a draft holds any operation. The catalogue lists both features, so they
cannot import it. They call these functions, which import it at run time: the market's only upward import.
"""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.feature import Encumbrancer
from p2pledger.ledger.market.holdings.buckets import Spot
from p2pledger.primitives.schema.forms import Operation


def must_sign(books: Books, operation: Operation) -> Iterator[bytes]:
    """Yield the accounts that must sign any operation."""
    from p2pledger.ledger.market.catalogue import RULES

    return RULES[type(operation)].must_sign(books, operation)


def encumbrancer_of(books: Books, spot: Spot) -> Encumbrancer | None:
    """Return the kind of object that holds the units of a spot, or None for free units.

    A reference is a hash of the operation that created the object, so only one kind has a row for it.
    """
    from p2pledger.ledger.market.catalogue import ENCUMBRANCERS

    for each in ENCUMBRANCERS:
        if each.bucket is spot.bucket and books.read(each.table, each.key(spot.reference)) is not None:
            return each
    return None
