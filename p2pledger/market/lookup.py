"""Access to the catalogue for the features that act on all others.

A regulatory order reaches any encumbrance, a draft holds any operation, and any task can be parked. The catalogue lists
these features, so they cannot import it. They call the functions here, which import it at run time: the market's only
upward import.
"""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.feature import Encumbrancer, Feature
from p2pledger.market.holdings.buckets import Spot
from p2pledger.primitives.schema.forms import Operation


def all_features() -> tuple[Feature, ...]:
    """Return the declarations of all features."""
    from p2pledger.market.catalogue import FEATURES

    return FEATURES


def must_sign(books: Books, operation: Operation) -> Iterator[bytes]:
    """Yield the accounts that must sign any operation."""
    from p2pledger.market.catalogue import RULES

    return RULES[type(operation)].must_sign(books, operation)


def encumbrancer_of(books: Books, spot: Spot) -> Encumbrancer | None:
    """Return the kind of object that holds the units of a spot, or None for free units.

    A reference is a hash of the operation that created the object, so only one kind has a row for it.
    """
    from p2pledger.market.catalogue import ENCUMBRANCERS

    for each in ENCUMBRANCERS:
        if each.bucket is spot.bucket and books.read(each.table, each.key(spot.reference)) is not None:
            return each
    return None
