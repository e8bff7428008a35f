"""Builds and checks the sums of paid-in and pledged units (``holdings/prior_rights.py``), a page at a time."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.prior_rights import (
    SUMMED_BUCKETS,
    SUMMED_KEY,
    BucketSum,
    Summed,
    add_to_sum,
    sum_key,
)
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate

ENCUMBRANCE_PAGE: Final = 1_024
_ROWS_PER_UNIT: Final = 32


def begin_summing(books: Books, block: BlockContext) -> None:
    """Start building the sums of paid-in and pledged units, if the network has none. The first page is added at
    once.
    """
    if block.has(Gate.BOUNDED_ORDERS) and books.row(Summed, SUMMED_KEY) is None:
        books.put(Summed, SUMMED_KEY, Summed())
        sum_buckets(books, block, bytes(32))


def sum_buckets(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: adds the next page of encumbrances to the sums of paid-in and pledged units."""
    summed = books.row(Summed, SUMMED_KEY)
    if summed is None or summed.is_complete:
        return 1
    page = list(islice(books.rows(Encumbrance, after=summed.after or None), ENCUMBRANCE_PAGE))
    for key, row in page:
        if row.bucket in SUMMED_BUCKETS:
            add_to_sum(books, key[:48], row.bucket, row.amount)
    if len(page) < ENCUMBRANCE_PAGE:
        books.put(Summed, SUMMED_KEY, Summed(is_complete=True))
    else:
        books.put(Summed, SUMMED_KEY, Summed(page[-1][0]))
        schedule(books, block.time_ms, DueKind.SUM_BUCKETS, reference)
    return 1 + len(page) // _ROWS_PER_UNIT


def check_bucket_sums(state: Readable) -> Iterator[str]:
    """Check that the sums equal the encumbrances that they include."""
    books, expected = Books(state), Counter[bytes]()
    if (summed := books.row(Summed, SUMMED_KEY)) is not None:
        for key, row in books.rows(Encumbrance):
            if row.bucket in SUMMED_BUCKETS and summed.includes(key):
                expected[sum_key(key[:48], row.bucket)] += row.amount
    if {key: row.amount for key, row in books.rows(BucketSum)} != expected:
        yield "the sums of paid-in and pledged units differ from the encumbrances"
