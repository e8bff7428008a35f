"""Lets governance overtake queued trades, within bounds.

A submission of a few proposals, votes, attestations or reports skips the node's queues, even while the node is busy,
and becomes a batch of its own. A leader with more batches than fit a block takes such batches early. Beyond the bounds
they wait in line like everything else. All of this is local policy, not a validity rule.
"""

from __future__ import annotations

import struct
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import cache
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.capacity import BlockLimits
from p2pledger.engine.node.batches import HeldBatch, Sender
from p2pledger.engine.node.fairness import BlockShares
from p2pledger.primitives.chain.parameters import BATCH_OVERHEAD_BYTES, Parameters, limits_of
from p2pledger.primitives.chain.transactions import CORE_OPERATIONS

_ENGINE_URGENT_OPERATIONS: Final = frozenset({0, *(kind.code for kind in CORE_OPERATIONS if kind.is_urgent)})
_MAX_TRANSACTIONS: Final = 4
_MAX_SUBMISSIONS_PER_S: Final = 64
"""The most submissions per second that may skip a node's queues. One sender may use half of them."""


def is_urgent(columns: core.Columns, urgent: frozenset[int]) -> bool:
    """Return whether the transactions are few enough to skip the queues, and all their operations have priority.

    ``urgent`` has the codes of the application's priority operations.
    """
    return 0 < columns.count <= _MAX_TRANSACTIONS and not any(columns.work(_non_urgent_cost_table(urgent)))


@cache
def _non_urgent_cost_table(urgent: frozenset[int]) -> bytes:
    """Return a cost table that charges 1 for each non-urgent operation, so that a transaction's work counts them."""
    return b"".join(struct.pack(">II", code not in urgent | _ENGINE_URGENT_OPERATIONS, 0) for code in range(256))


class FastLane:
    """Decides which submissions skip the queues of one node."""

    def __init__(self, network_id: bytes, parameters: Parameters, urgent: frozenset[int]) -> None:
        self._urgent = urgent
        self._network_id, self._limits = network_id, limits_of(parameters)
        self._max_bytes = parameters.max_batch_bytes - BATCH_OVERHEAD_BYTES
        self._current_second = 0
        self._admitted_by_client = Counter[Sender]()

    def may_admit_any(self, submissions: Iterable[Sequence[bytes]]) -> bool:
        """Return False if ``try_admit`` would refuse each of these submissions. One scan covers them all."""
        few = [data for each in submissions if len(each) <= _MAX_TRANSACTIONS for data in each]
        if not few:
            return False
        columns, _ = core.scan_transactions(few, self._network_id, self._limits)
        return not all(columns.work(_non_urgent_cost_table(self._urgent)))

    def try_admit(self, client: Sender, transactions: Sequence[bytes], now_ms: int) -> bool:
        """Return whether a submission may skip, and count it if so. Its signatures are not checked yet."""
        if len(transactions) > _MAX_TRANSACTIONS:
            return False
        columns, refused = core.scan_transactions(transactions, self._network_id, self._limits)
        if refused or not is_urgent(columns, self._urgent):
            return False
        if len(columns.data) > self._max_bytes or columns.signature_count > self._limits.max_batch_signatures:
            return False
        if self._current_second != now_ms // 1_000:
            self._current_second, self._admitted_by_client = now_ms // 1_000, Counter()
        if (
            self._admitted_by_client.total() >= _MAX_SUBMISSIONS_PER_S
            or 2 * self._admitted_by_client[client] >= _MAX_SUBMISSIONS_PER_S
        ):
            return False
        self._admitted_by_client[client] += 1
        return True


def choose_batches(
    waiting: Sequence[HeldBatch],
    limits: BlockLimits,
    size_bytes: int,
    rules_version: int,
    urgent: frozenset[int],
    turn: int = 0,
) -> list[bytes]:
    """Return the digests for a block of at most ``size_bytes``, from batches in their order of arrival.

    If not all fit, the makers take turns to begin, so every line moves. Urgent batches follow, in up to a quarter of
    the bytes and batches, and half of the work because a proposal is expensive. The makers share the rest equally.
    """

    def fill_block(batches: Iterable[HeldBatch]) -> list[bytes]:
        digests: list[bytes] = []
        room, work = size_bytes, 0
        for held in batches:
            work += held.work_for_version(rules_version) if limits.work else 0
            if held.size_bytes > room or len(digests) == limits.batches or (digests and work > limits.work):
                break
            room -= held.size_bytes
            digests.append(held.digest)
        return digests

    oldest = fill_block(waiting)
    if len(oldest) in (0, len(waiting)):
        return oldest
    first, *others = BlockShares(limits, size_bytes, rules_version).interleave(waiting, turn)
    room = min(size_bytes // 4, size_bytes - first.size_bytes)
    work_left = min(limits.work // 2, limits.work - first.work_for_version(rules_version)) if limits.work else 0
    ahead: list[HeldBatch] = []
    rest: list[HeldBatch] = []
    passed_over: set[bytes] = set()  # A vote must not overtake its proposal from the same node.
    for held in others:
        if is_urgent(held.columns, urgent) and held.columns.maker not in passed_over:
            work = held.work_for_version(rules_version) if limits.work else 0
            if held.size_bytes <= room and work <= work_left and len(ahead) < limits.batches // 4:
                room, work_left = room - held.size_bytes, work_left - work
                ahead.append(held)
                continue
            passed_over.add(held.columns.maker)
        rest.append(held)
    chosen, early = set(fill_block([first, *ahead, *rest])), {held.digest for held in (first, *ahead)}
    return sorted((held.digest for held in waiting if held.digest in chosen), key=lambda digest: digest not in early)
