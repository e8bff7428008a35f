"""The rows of the settlement queue. A *holding* here is its key in HOLDINGS: the asset and the account.

The core reads and writes some of these rows (``native/market/queue.c`` and ``floods.c``): keep both in sync.
"""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PART_KEY_WIDTH, PartRow, Table
from p2pledger.market.conditions.exemptions import STOPPED_TRADE_KIND
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass

NEVER_MS: Final = U64_MAX
PAUSED: Final = bytes(8)
"""Stands for the time of the last attempt in the ``StoppedDelivery`` of a paused trade (``pauses.py``)."""


@dataclass(frozen=True, slots=True)
class QueuedTrade(PartRow):
    """An agreed trade in the queue, keyed by its principal instruction."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 11

    from_ms: int = 0
    """The earliest time of its next attempt."""
    entries: tuple[bytes, ...] = ()
    """The keys of its rows in the lists below."""
    urgent_for: tuple[bytes, ...] = ()
    """The deliverers that have given it high priority."""
    retry_ms: int = 0
    """The time of its task ``RETRY_QUEUED``; 0 if it has none."""
    assessed_from_ms: int = 0
    """The time for which its penalties' assessment was last requested."""
    recheck_ms: int = 0
    """While it waits for stopped trades to be tried again: it waits for those last tried before this time."""


@dataclass(frozen=True, slots=True)
class WaitByRank(PartRow):
    """A trade that waits until a holding has ``needed`` free units. The key is the holding and the rank."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 16

    rank: bytes
    """0 for high priority or else 1, and the trade's ``seniority``."""
    needed: int
    calendar: str
    from_ms: int

    @property
    def instruction(self) -> bytes:
        return self.rank[-32:]


@dataclass(frozen=True, slots=True)
class WaitBySize(PartRow):
    """An index of ``WaitByRank``, keyed by holding, ``needed`` (8 bytes) and instruction."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 17

    rank: bytes


@dataclass(frozen=True, slots=True)
class ExpectedReceipt(PartRow):
    """A real-time trade that would credit a holding, but lacks another asset. Keyed by holding and seniority."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 18

    instruction: bytes


@dataclass(frozen=True, slots=True)
class WaitForRule(PartRow):
    """A trade that may become able to settle without new units, keyed by its seniority."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = STOPPED_TRADE_KIND

    instruction: bytes


@dataclass(frozen=True, slots=True)
class WaitForRoom(PartRow):
    """A trade that waits for room under a net debit cap, keyed by its seniority."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 25

    instruction: bytes


@dataclass(frozen=True, slots=True)
class StoppedDelivery(PartRow):
    """An index of ``WaitForRule``, keyed by delivering holding, time of the last attempt (8 bytes) and instruction."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 40

    instruction: bytes
    units: int


@dataclass(frozen=True, slots=True)
class StoppedTotal(PartRow):
    """The sum of a holding's rows ``StoppedDelivery``, in 16 bytes. Keyed by the holding."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 41

    units: bytes


@dataclass(frozen=True, slots=True)
class DeferredAttempt(PartRow):
    """A trade whose first attempt has given way in a flood, keyed by the firm at fault and the instruction."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 42


@dataclass(frozen=True, slots=True)
class HoldingQueue(PartRow):
    """The summary of the trades that wait on a holding, keyed by the holding.

    None of them can be tried before ``ready_ms``, unless the free balance exceeds ``threshold``.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 12

    threshold: int = U64_MAX
    ready_ms: int = NEVER_MS
    calendar: str = ""
    """The market of the newest entry. Pacing respects its cut-off."""
    after: bytes = b""
    """The cursor of a search by rank. ``threshold`` and ``opens_ms`` then describe the entries up to it."""
    opens_ms: int = NEVER_MS
    """The first time at which a covered entry that the search has passed can be tried."""
    task: bytes = b""
    """The reference of its task ``SERVE_QUEUE``, due at ``due_ms``; empty if it has none."""
    due_ms: int = NEVER_MS
    steps_left: int = 0


@dataclass(frozen=True, slots=True)
class QueueTurn(PartRow):
    """The holding of a task ``SERVE_QUEUE``, keyed by the task's reference."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 13

    holding: bytes


ENTRY_ROWS: Final = (
    WaitByRank,
    WaitBySize,
    ExpectedReceipt,
    WaitForRule,
    WaitForRoom,
    StoppedDelivery,
    DeferredAttempt,
)
QUEUE_ROWS: Final = (QueuedTrade, *ENTRY_ROWS, StoppedTotal, HoldingQueue, QueueTurn)


def seniority(identifier: bytes, row: InstructionRow) -> bytes:
    """Return a key that sorts trades by intended settlement date, then by time of entry."""
    return row.settle_day.to_bytes(4) + row.entry.time_ms.to_bytes(8) + identifier


def entry_key(kind: type[PartRow], holding: bytes, order: bytes) -> bytes:
    """Return a key in one of a holding's lists. It keeps at least 19 bytes of the identifier that ends ``order``."""
    return kind.prefix(holding, order)[:PART_KEY_WIDTH]


def queued_trade(books: Books, identifier: bytes) -> QueuedTrade | None:
    return books.row(QueuedTrade, QueuedTrade.key(identifier))


def queue_of(books: Books, holding: bytes) -> HoldingQueue | None:
    return books.row(HoldingQueue, HoldingQueue.key(holding))


def free_units(books: Books, holding: bytes) -> int:
    return books.holding(holding[:16], holding[16:]).free


def stopped_units(books: Books, holding: bytes) -> int:
    total = books.row(StoppedTotal, StoppedTotal.key(holding))
    return 0 if total is None else int.from_bytes(total.units)


def is_paused(queued: QueuedTrade, time_ms: int) -> bool:
    deliveries = (key for key in queued.entries if key[0] == StoppedDelivery.kind)
    return time_ms < queued.from_ms and any(key[49:57] == PAUSED for key in deliveries)


def has_covered_entry(books: Books, queued: QueuedTrade) -> bool:
    entries = ((key[1:49], books.row(WaitByRank, key)) for key in queued.entries if key[0] == WaitByRank.kind)
    return any(entry is not None and entry.needed <= free_units(books, holding) for holding, entry in entries)
