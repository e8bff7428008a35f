"""Sizes batches so that they pack well into blocks with a work limit.

A block takes whole batches. If no batch exceeds a fifth of the block's limits, a block without room for another is at
least four fifths full, which elastic capacity counts as full. This is local policy, not a validity rule.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import Final

from p2pledger.engine.ledger.capacity import BlockLimits
from p2pledger.engine.node.batches import ClientSegment
from p2pledger.primitives.chain.parameters import BATCH_OVERHEAD_BYTES

_MIN_BATCHES_PER_BLOCK: Final = 5


def split_into_batches(
    transactions: list[bytes], segments: Sequence[ClientSegment], works: Sequence[int], limits: BlockLimits
) -> Iterator[tuple[list[bytes], tuple[ClientSegment, ...]]]:
    """Split transactions, in order, into non-empty batches, each with the clients that submitted them."""
    sizes, sums = [0, *accumulate(map(len, transactions))], [0, *accumulate(works)]
    start = 0
    while start < len(transactions):
        by_bytes = bisect_right(
            sizes, sizes[start] + limits.size_bytes // _MIN_BATCHES_PER_BLOCK - BATCH_OVERHEAD_BYTES
        )
        by_work = bisect_right(sums, sums[start] + limits.work // _MIN_BATCHES_PER_BLOCK)
        end = max(start + 1, min(by_bytes, by_work) - 1)
        inside = [
            ClientSegment(
                each.client, max(each.start, start) - start, min(each.end, end) - start, each.sender, each.is_urgent
            )
            for each in segments
            if each.start < end and each.end > start
        ]
        yield transactions[start:end], tuple(inside)
        start = end
