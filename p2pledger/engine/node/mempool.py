"""Transactions that clients gave this node and that are not in a batch yet.

The mempool has a byte limit in total and per sender. Beyond it, submissions are refused as *busy* before they are
admitted. Every transaction in here has been scanned and its signatures checked, because one bad signature would make
every node refuse the whole batch.

If not everything fits a batch, the senders take turns (``fairness.py``). Each sender's transactions keep their order.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import field
from itertools import accumulate, chain, groupby, takewhile
from operator import attrgetter
from typing import Final, Literal, NamedTuple, overload

from p2pledger import core
from p2pledger.engine.node.batches import ClientSegment, Sender
from p2pledger.primitives.chain.parameters import BATCH_OVERHEAD_BYTES, Parameters, limits_of
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.chain.work import cost_tables
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import Reason

CAPACITY_BYTES: Final = 16 * 1024 * 1024
CLIENT_SHARE: Final = 2
"""One sender may fill at most 1 / ``CLIENT_SHARE`` of the mempool."""

_REASON_BY_CODE: Final = {
    "wrong_network": Reason.WRONG_NETWORK,
    "too_large": Reason.TOO_LARGE,
    "too_many": Reason.TOO_LARGE,
}


@dataclass(frozen=True, slots=True)
class Candidate:
    """A submitted transaction: its bytes, its id, its last valid height or time, and its signature count."""

    data: bytes
    id: bytes
    valid_until: int
    signatures: int
    work: int = field(default=0, compare=False)
    """0 if blocks have no work limit."""


class CheckedTransactions(Sequence[Candidate | Reason]):
    """The result of checking transactions together: a candidate or a refusal for each.

    If none is refused (``reasons`` is empty), the ids, heights and signature counts can be read in bulk.
    """

    __slots__ = ("_columns", "_rows", "reasons", "transactions", "works")

    def __init__(
        self,
        transactions: tuple[bytes, ...],
        columns: core.Columns,
        rows: Sequence[int],
        reasons: Mapping[int, Reason],
        works: Sequence[int] = (),
    ) -> None:
        """Store a check's result. ``rows`` has the indexes in ``transactions`` of those that ``columns`` describes."""
        self.transactions = transactions
        self.reasons = reasons
        self.works = works
        """The work of each of ``rows``; empty if blocks have no work limit."""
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
            self.works[row] if self.works else 0,
        )

    def ids(self) -> list[bytes]:
        """Return the ids of all transactions. Valid only if none was refused."""
        ids = self._columns.ids
        return [ids[at : at + 32] for at in range(0, len(ids), 32)]

    def accepted(self, limit: int) -> list[tuple[bytes, bytes]]:
        """Return the id and the bytes of the first ``limit`` transactions, except those that were refused."""
        ids, rows = self._columns.ids, enumerate(self._rows[:limit])
        return [(ids[32 * row : 32 * row + 32], self.transactions[at]) for row, at in rows if at not in self.reasons]

    def expiries(self) -> set[int]:
        """Return the distinct ``valid_until`` of all transactions. Valid only if none was refused."""
        return set(map(self._columns.valid_until, range(len(self))))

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
    works = columns.work(cost_tables(rules_version)) if most_work else ()
    if max(works, default=0) > most_work:
        reasons.update((rows[row], Reason.TOO_LARGE) for row, work in enumerate(works) if work > most_work)
    if not verdict.valid:
        bad = [rows[row] for row, flag in enumerate(verdict.flags) if not flag]
        reasons.update((index, Reason.BAD_SIGNATURE) for index in bad if index not in reasons)
    return CheckedTransactions(transactions, columns, rows, reasons, works)


class _ClientGroup(NamedTuple):
    """Transactions that one client handed in together, with the signatures and work of each."""

    arrival: int
    client: int
    sender: Sender
    transactions: Sequence[bytes]
    signatures: Sequence[int]
    works: Sequence[int]
    size_bytes: int

    def split(self, at: int) -> tuple[_ClientGroup, _ClientGroup]:
        origin, size_bytes = self[:3], sum(map(len, self.transactions[:at]))
        return (
            _ClientGroup(*origin, self.transactions[:at], self.signatures[:at], self.works[:at], size_bytes),
            _ClientGroup(
                *origin, self.transactions[at:], self.signatures[at:], self.works[at:], self.size_bytes - size_bytes
            ),
        )

    def count_within(self, size_bytes: int, signatures: int, work: int) -> int:
        """Return how many of the first transactions fit these limits."""
        count = len(list(takewhile(size_bytes.__ge__, accumulate(map(len, self.transactions)))))
        count = bisect_right(list(accumulate(self.signatures[:count])), signatures)
        return bisect_right(list(accumulate(self.works[:count])), work) if self.works else count


@dataclass(slots=True)
class Mempool:
    """A queue of transactions for each sender. A client without a ``sender`` is its own."""

    parameters: Parameters
    size_bytes: int = 0
    oldest_ms: int | None = None
    _queue: dict[Sender, deque[_ClientGroup]] = field(default_factory=dict)
    """Each sender's transactions, with the senders in the order of their next turns."""
    _by_client: dict[Sender, int] = field(default_factory=dict)
    _count: int = 0
    capacity_bytes: int = 0
    """The size limit; 0 means ``CAPACITY_BYTES``."""
    _arrivals: int = 0

    def __len__(self) -> int:
        return self._count

    @property
    def bytes_by_sender(self) -> Mapping[Sender, int]:
        return self._by_client

    def has_room(self, client: Sender, size_bytes: int, others_bytes: int = 0) -> bool:
        """Return whether a sender may add so many bytes, while other senders are about to add ``others_bytes``."""
        share = self._by_client.get(client, 0) + size_bytes
        most = self.capacity_bytes or CAPACITY_BYTES
        return self.size_bytes + size_bytes + others_bytes <= most and share * CLIENT_SHARE <= most

    def add(self, client: int, candidate: Candidate, now_ms: int, sender: Sender = b"") -> None:
        self.add_all(client, (candidate.data,), (candidate.signatures,), now_ms, sender, (candidate.work,))

    def add_all(
        self,
        client: int,
        transactions: Sequence[bytes],
        signatures: Sequence[int],
        now_ms: int,
        sender: Sender = b"",
        works: Sequence[int] = (),
    ) -> None:
        """Add a client's transactions. ``signatures`` has the signature count of each, and ``works`` its work."""
        if not transactions:
            return
        sender, size_bytes = sender or client, sum(map(len, transactions))
        if sender not in self._queue:
            self._queue[sender], self._by_client[sender] = deque(), 0
        self._arrivals += 1
        self._queue[sender].append(
            _ClientGroup(self._arrivals, client, sender, transactions, signatures, works, size_bytes)
        )
        self._count += len(transactions)
        self.size_bytes += size_bytes
        self._by_client[sender] += size_bytes
        if self.oldest_ms is None:
            self.oldest_ms = now_ms

    @property
    def has_full_batch(self) -> bool:
        """Whether a whole batch is waiting."""
        return self.size_bytes + BATCH_OVERHEAD_BYTES >= self.parameters.max_batch_bytes

    def take_batch(self, now_ms: int, max_work: int = 0) -> tuple[list[bytes], tuple[ClientSegment, ...]]:
        """Remove and return the next batch's transactions, in order of arrival, and each client's range of them.

        Only a single transaction may exceed ``max_work``; 0 means no limit.
        """
        transactions: list[bytes] = []
        segments: list[ClientSegment] = []
        groups = sorted(self._take_in_turns(max_work or U64_MAX), key=attrgetter("arrival"))
        for (client, sender), adjacent in groupby(groups, attrgetter("client", "sender")):
            start = len(transactions)
            for group in adjacent:
                transactions += group.transactions
            segments.append(ClientSegment(client, start, len(transactions), sender))
        self._count -= len(transactions)
        self.oldest_ms = now_ms if self._queue else None
        return transactions, tuple(segments)

    def _take_in_turns(self, max_work: int) -> list[_ClientGroup]:
        """Fill a batch by round robin. A turn takes an equal share of the batch, and at least one transaction."""
        room = [self.parameters.max_batch_bytes - BATCH_OVERHEAD_BYTES, self.parameters.max_batch_signatures, max_work]
        if self.size_bytes <= room[0]:
            groups = list(chain.from_iterable(self._queue.values()))
            if _total(groups, "signatures") <= room[1] and _total(groups, "works") <= max_work:
                self._queue, self._by_client, self.size_bytes = {}, {}, 0
                return groups
        whole = room
        taken: list[_ClientGroup] = []
        while self._queue:
            sender, queue = next(iter(self._queue.items()))
            first = len(queue[0].transactions[0]), queue[0].signatures[0], sum(queue[0].works[:1])
            turn = [max(limit // len(self._queue), least) for limit, least in zip(whole, first, strict=True)]
            allowed = list(map(min, turn, room, strict=False)) if taken else turn
            groups = _pop_within(queue, *allowed)
            size_bytes = sum(group.size_bytes for group in groups)
            room = [room[0] - size_bytes, room[1] - _total(groups, "signatures"), room[2] - _total(groups, "works")]
            taken += groups
            self.size_bytes -= size_bytes
            self._by_client[sender] -= size_bytes
            if not queue:
                del self._queue[sender], self._by_client[sender]
            elif allowed == turn:
                self._queue[sender] = self._queue.pop(sender)
            else:
                break  # The batch is full, and the sender keeps its turn.
        return taken


def _total(groups: Sequence[_ClientGroup], cost: Literal["signatures", "works"]) -> int:
    return sum(chain.from_iterable(map(attrgetter(cost), groups)))


def _pop_within(queue: deque[_ClientGroup], size_bytes: int, signatures: int, work: int) -> list[_ClientGroup]:
    """Remove and return the first transactions of a queue that fit these limits."""
    groups = []
    while queue:
        group = queue[0]
        left = size_bytes - group.size_bytes, signatures - sum(group.signatures), work - sum(group.works)
        if min(left) < 0:
            if count := group.count_within(size_bytes, signatures, work):
                part, queue[0] = group.split(count)
                groups.append(part)
            break
        size_bytes, signatures, work = left
        groups.append(queue.popleft())
    return groups
