"""The sums of each holding's paid-in and pledged units (rules version 5).

A freeze cannot stop these units from leaving. When a holding has too many encumbrances to read, the sums tell them
apart from the units that a freeze does stop (``conditions/held.py``). Only Python rules move units in these buckets, so
the core does not know the sums.

A network keeps the sums from its first standing order on. ``features/orders/sums.py`` adds older encumbrances.
"""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.holdings.buckets import Spot, encumbrance_key
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.buckets import Bucket

SUMMED_BUCKETS: Final = (Bucket.PAID_IN, Bucket.PLEDGED)


@dataclass(frozen=True, slots=True)
class BucketSum(PartRow):
    """A holding's total in one bucket. The key is the asset, the account and the bucket. A sum of zero has no row."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 184

    amount: int


@dataclass(frozen=True, slots=True)
class Summed(PartRow):
    """The progress of computing the holdings' paid-in and pledged totals, in a single row.

    The totals include the encumbrances up to the key ``after``, or all of them if ``is_complete``.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 185

    after: bytes = b""
    is_complete: bool = False

    def includes(self, key: bytes) -> bool:
        return self.is_complete or key <= self.after


SUMMED_KEY: Final = Summed.key()


def sum_key(holding: bytes, bucket: Bucket) -> bytes:
    return BucketSum.key(holding, bytes((bucket,)))


def _sum(books: Books, key: bytes) -> int:
    return (books.row(BucketSum, key) or BucketSum(0)).amount


def add_to_sum(books: Books, holding: bytes, bucket: Bucket, change: int) -> None:
    key = sum_key(holding, bucket)
    amount = _sum(books, key) + change
    books.put(BucketSum, key, BucketSum(amount) if amount else None)


def are_summed(books: Books) -> bool:
    """Return whether the holdings' paid-in and pledged totals include all encumbrances."""
    return (books.row(Summed, SUMMED_KEY) or Summed()).is_complete


def bucket_sum(books: Books, asset: bytes, account: bytes, bucket: Bucket) -> int:
    """Return a holding's paid-in or pledged total. The result is reliable only if ``are_summed`` is true."""
    return _sum(books, sum_key(asset + account, bucket))


def note_change(books: Books, asset: bytes, account: bytes, spot: Spot, change: int) -> None:
    """Update a holding's bucket sum after ``change`` units have entered a spot, or left it if negative."""
    if spot.bucket in SUMMED_BUCKETS and (summed := books.row(Summed, SUMMED_KEY)) is not None:
        if summed.includes(encumbrance_key(asset, account, spot.reference)):
            add_to_sum(books, asset + account, spot.bucket, change)
