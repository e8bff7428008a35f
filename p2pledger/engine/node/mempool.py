"""Transactions that clients gave this node and that are not in a batch yet.

The mempool has a byte limit in total and per client. Beyond it, submissions are refused as *busy* before they are
admitted. Every transaction in here has been scanned and its signatures checked, because one bad signature would make
every node refuse the whole batch.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import field
from itertools import accumulate
from typing import Final, NamedTuple, overload

from p2pledger import core
from p2pledger._compat.aliases import add_released_names
from p2pledger.engine.node.batches import ClientSegment, limits_of
from p2pledger.primitives.chain.activation import NEWEST_RULES
from p2pledger.primitives.chain.parameters import BATCH_OVERHEAD_BYTES, Parameters
from p2pledger.primitives.chain.work import cost_tables
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import Reason

__all__ = ["CAPACITY_BYTES", "Candidate", "Mempool", "check_transactions"]

CAPACITY_BYTES: Final = 16 * 1024 * 1024
CLIENT_SHARE: Final = 2
"""One client may fill at most 1 / ``CLIENT_SHARE`` of the mempool."""

_REASON_BY_CODE: Final = {
    "wrong_network": Reason.WRONG_NETWORK,
    "too_large": Reason.TOO_LARGE,
    "too_many": Reason.TOO_LARGE,
}


@dataclass(frozen=True, slots=True)
class Candidate:
    """A submitted transaction: its bytes, its id, the last height at which it is valid, and its signature count."""

    data: bytes
    id: bytes
    valid_until: int
    signatures: int


class CheckedTransactions(Sequence[Candidate | Reason]):
    """The result of checking transactions together: a candidate or a refusal for each.

    If none is refused (``reasons`` is empty), the ids, heights and signature counts can be read in bulk.
    """

    __slots__ = ("_columns", "_rows", "reasons", "transactions")

    def __init__(
        self, transactions: tuple[bytes, ...], columns: core.Columns, rows: Sequence[int], reasons: Mapping[int, Reason]
    ) -> None:
        """Store a check's result. ``rows`` has the indexes in ``transactions`` of those that ``columns`` describes."""
        self.transactions = transactions
        self.reasons = reasons
        self._columns = columns
        self._rows = rows

    def __len__(self) -> int:
        return len(self.transactions)

    @overload
    def __getitem__(self, index: int) -> Candidate | Reason: ...
    @overload
    def __getitem__(self, index: slice) -> list[Candidate | Reason]: ...
    def __getitem__(self, index: int | slice) -> Candidate | Reason | list[Candidate | Reason]:
        if isinstance(index, slice):
            return [self[at] for at in range(*index.indices(len(self)))]
        at = range(len(self))[index]
        if at in self.reasons:
            return self.reasons[at]
        row, columns = bisect_left(self._rows, at), self._columns
        return Candidate(
            self.transactions[at],
            columns.ids[32 * row : 32 * row + 32],
            columns.valid_until(row),
            len(columns.signers(row)) // 32,
        )

    def ids(self) -> list[bytes]:
        """Return the ids of all transactions. Valid only if none was refused."""
        ids = self._columns.ids
        return [ids[at : at + 32] for at in range(0, len(ids), 32)]

    def expiry_heights(self) -> list[int]:
        """Return the expiry heights of all transactions. Valid only if none was refused."""
        return list(map(self._columns.valid_until, range(len(self))))

    def signature_counts(self) -> list[int]:
        """Return the signature counts of all transactions. Valid only if none was refused."""
        return self._columns.signature_counts()

    def replay_keys(self) -> list[bytes]:
        """Return the replay-table keys of all transactions. Valid only if none was refused."""
        return self._columns.replay_keys()


def check_transactions(
    transactions: tuple[bytes, ...],
    network_id: bytes,
    parameters: Parameters,
    rules_version: int = NEWEST_RULES,
    most_work: int = 0,
) -> CheckedTransactions:
    """Check each transaction, and return a candidate or a refusal for it. Pure; microseconds per signature in C.

    ``rules_version`` is the next block's. ``most_work`` is a block's work limit, or 0 for none.
    """
    columns, refused = core.scan_transactions(transactions, network_id, limits_of(parameters))
    verdict = core.verify_columns(columns)
    reasons = {index: _REASON_BY_CODE.get(code, Reason.MALFORMED) for index, code in refused}
    rows: Sequence[int] = range(len(transactions))
    if reasons:
        rows = [index for index in rows if index not in reasons]
    if columns.rules_version > rules_version:
        early = [row for row in range(columns.count) if columns.rules_version_of(row) > rules_version]
        reasons.update((rows[row], Reason.NOT_IN_FORCE) for row in early)
    if most_work and max(works := columns.work(cost_tables(rules_version)), default=0) > most_work:
        reasons.update((rows[row], Reason.TOO_LARGE) for row, work in enumerate(works) if work > most_work)
    if not verdict.valid:
        bad = [rows[row] for row, flag in enumerate(verdict.flags) if not flag]
        reasons.update((index, Reason.BAD_SIGNATURE) for index in bad if index not in reasons)
    return CheckedTransactions(transactions, columns, rows, reasons)


class _ClientGroup(NamedTuple):
    """Transactions that one client handed in together, and how many signatures each has."""

    client: int
    transactions: Sequence[bytes]
    signatures: Sequence[int]


@dataclass(slots=True)
class Mempool:
    """A queue of transactions by client, in order of arrival."""

    parameters: Parameters
    size_bytes: int = 0
    oldest_ms: int | None = None
    _queue: deque[_ClientGroup] = field(default_factory=deque)
    _by_client: dict[int, int] = field(default_factory=dict)
    _count: int = 0
    capacity_bytes: int = 0
    """The size limit; 0 means ``CAPACITY_BYTES``."""

    def __len__(self) -> int:
        return self._count

    def has_room(self, client: int, size_bytes: int) -> bool:
        share = self._by_client.get(client, 0) + size_bytes
        most = self.capacity_bytes or CAPACITY_BYTES
        return self.size_bytes + size_bytes <= most and share * CLIENT_SHARE <= most

    def add(self, client: int, candidate: Candidate, now_ms: int) -> None:
        self.add_all(client, (candidate.data,), (candidate.signatures,), now_ms)

    def add_all(self, client: int, transactions: Sequence[bytes], signatures: Sequence[int], now_ms: int) -> None:
        """Add a client's transactions. ``signatures`` has the number of signatures of each."""
        if not transactions:
            return
        size_bytes = sum(map(len, transactions))
        self._queue.append(_ClientGroup(client, transactions, signatures))
        self._count += len(transactions)
        self.size_bytes += size_bytes
        self._by_client[client] = self._by_client.get(client, 0) + size_bytes
        if self.oldest_ms is None:
            self.oldest_ms = now_ms

    @property
    def has_full_batch(self) -> bool:
        """Whether a whole batch is waiting."""
        return self.size_bytes + BATCH_OVERHEAD_BYTES >= self.parameters.max_batch_bytes

    def take_batch(self, now_ms: int) -> tuple[list[bytes], tuple[ClientSegment, ...]]:
        """Remove and return the transactions for the next batch, within its limits, and each client's range of them."""
        room = self.parameters.max_batch_bytes - BATCH_OVERHEAD_BYTES
        signatures_left = self.parameters.max_batch_signatures
        transactions: list[bytes] = []
        segments: list[ClientSegment] = []
        is_full = False
        while self._queue and not is_full:
            group = self._queue.popleft()
            size_bytes, signatures = sum(map(len, group.transactions)), sum(group.signatures)
            if size_bytes > room or signatures > signatures_left:
                group, rest = _split_group(group, room, signatures_left)
                self._queue.appendleft(rest)
                size_bytes, is_full = sum(map(len, group.transactions)), True
            room -= size_bytes
            signatures_left -= signatures
            self._release_capacity(group.client, len(group.transactions), size_bytes)
            start = len(transactions)
            transactions += group.transactions
            if segments and segments[-1].client == group.client:
                segments[-1] = ClientSegment(group.client, segments[-1].start, len(transactions))
            elif group.transactions:
                segments.append(ClientSegment(group.client, start, len(transactions)))
        self.oldest_ms = now_ms if self._queue else None
        return transactions, tuple(segments)

    def _release_capacity(self, client: int, count: int, size_bytes: int) -> None:
        self._count -= count
        self.size_bytes -= size_bytes
        self._by_client[client] -= size_bytes
        if not self._by_client[client]:
            del self._by_client[client]


def _split_group(group: _ClientGroup, room: int, signatures_left: int) -> tuple[_ClientGroup, _ClientGroup]:
    """Split an oversized group into a prefix within these limits of bytes and signatures, and the rest."""
    by_bytes = bisect_right(list(accumulate(map(len, group.transactions))), room)
    at = min(by_bytes, bisect_right(list(accumulate(group.signatures)), signatures_left))
    return (
        _ClientGroup(group.client, group.transactions[:at], group.signatures[:at]),
        _ClientGroup(group.client, group.transactions[at:], group.signatures[at:]),
    )


add_released_names(__name__)
