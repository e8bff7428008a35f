"""Limits on the rows that one order reads, and on the orders in force over one subject (rules version 5).

A holder can make any number of locks and encumbrances. A freeze of everything reads none. A seizure reads them in the
sequence of its buckets until it has its quantity. It reaches those after the first ``MAX_READS`` by naming them.
Only regulators add orders, and a release or an order that is executed at once adds none.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Lock
from p2pledger.market.conditions.custody import beneficiaries_of
from p2pledger.market.conditions.order_effects import OrderOver
from p2pledger.market.conditions.orders import OrderRow, spots_of
from p2pledger.market.holdings.buckets import FREE_SPOT, Encumbrance, Spot
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.reasons import Reason

MAX_READS: Final = 16_384
"""The limit on the locks, encumbrances and rows of other orders that one order reads."""
MAX_CUSTOMERS_AT_ONCE: Final = 256
"""The limit on omnibus customers' shares that an order changes within its own transaction."""
MAX_ORDERS_PER_ASSET: Final = 64
MAX_ROWS_PER_SUBJECT: Final = 4_096
_SPOT_PAGE: Final = 256


class OrderLimits:
    """The remaining read budget of one regulatory order. Earlier rules versions have no limits."""

    def __init__(self, books: Books, block: BlockContext) -> None:
        self._books, self._applies = books, block.has(Gate.BOUNDED_ORDERS)
        self._reads, self._customers = MAX_READS, MAX_CUSTOMERS_AT_ONCE

    def _spend(self, rows: int) -> None:
        self._reads -= rows
        if self._reads < 0:
            raise Refused(
                Reason.ORDER_TOO_WIDE, rule=f"over {MAX_READS} rows: name a quantity and buckets, or encumbrances"
            )

    def spots(self, asset: bytes, account: bytes, bucket: Bucket) -> Iterator[tuple[Spot, int]]:
        """Yield the spots of a bucket by reference, with their amounts. The caller may change them meanwhile."""
        books, holding = self._books, self._books.holding(asset, account)
        if not self._applies:
            yield from (each for each in spots_of(books, asset, account) if each[0].bucket is bucket)
        elif bucket is Bucket.FREE:
            yield from [(FREE_SPOT, holding.free)] if holding.free else []
        elif holding.locked:
            after = None
            while page := self._page(asset + account, after, bucket):
                self._spend(len(page))
                yield from ((Spot(bucket, key[48:]), amount) for key, found, amount in page if found is bucket)
                after = page[-1][0]

    def _page(self, prefix: bytes, after: bytes | None, bucket: Bucket) -> list[tuple[bytes, Bucket, int]]:
        rows: Iterator[tuple[bytes, Bucket, int]]
        if bucket is Bucket.LOCKED:
            rows = ((key, bucket, row.amount) for key, row in self._books.rows(Lock, prefix, after))
        else:
            rows = ((key, row.bucket, row.amount) for key, row in self._books.rows(Encumbrance, prefix, after))
        return list(islice(rows, _SPOT_PAGE))

    def admits_customers(self, asset: bytes, account: bytes) -> bool:
        """Return whether the order may change all shares of an omnibus holding at once."""
        count = sum(1 for _ in islice(beneficiaries_of(self._books, account, asset), self._customers + 1))
        fits, self._customers = count <= self._customers, max(0, self._customers - count)
        return fits

    def require_room(self, order: OrderRow) -> None:
        """Refuse a new standing order if one of its subjects already has too many."""
        over = set(order.over) if self._applies else set()
        for subject in sorted({subject for subject, _ in over}):
            rows = islice(self._books.rows(OrderOver, subject), MAX_ROWS_PER_SUBJECT + 1)
            counts = Counter(key[32:48] for key, _ in rows)
            self._spend(counts.total())
            if counts.total() > MAX_ROWS_PER_SUBJECT:
                raise Refused(Reason.BAD_ORDER, rule=f"at most {MAX_ROWS_PER_SUBJECT} orders over a subject's assets")
            if any(count > MAX_ORDERS_PER_ASSET and (subject, asset) in over for asset, count in counts.items()):
                raise Refused(Reason.BAD_ORDER, rule=f"at most {MAX_ORDERS_PER_ASSET} orders over one scope")
