"""The queue of scheduled tasks, which the ledger runs automatically when they are due.

A task is a row of DUE: its block time in milliseconds, its kind, and the reference of its object. Tasks run in key
order: by time, then kind, then reference. The rules that create, change and end objects schedule them, and
``market/agenda.py`` runs them.

A task whose handler has faulted is *parked*: it leaves the queue, and waits for a retry. To its feature it is still
scheduled, only late, so unscheduling it also deletes the parked row. A retry therefore never runs an obsolete task.
A task that is *postponed* until a register reopens or a market-wide stop ends is treated alike.
"""

from __future__ import annotations

from enum import IntEnum, unique
from itertools import islice
from typing import ClassVar, Self

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import PartRow, Table, TableRow
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass


@unique
class DueKind(IntEnum):
    """The kinds of scheduled tasks. The numbers are stored in keys of DUE, and never change their meaning."""

    SERVE_QUEUE = 0
    SETTLE = 1
    RECYCLE = 2
    OFFER_EXPIRY = 3
    ESCROW_EXPIRY = 4
    ORDER_EXPIRY = 5
    PAYMENT_RETRY = 6
    INSTRUCTION_EXPIRY = 7
    RECORD_HOLDERS = 8
    PAY_HOLDERS = 9
    CONTRACT = 10
    PAY_CLAIMS = 11
    BOND = 12
    MARGIN = 13
    CYCLE = 14
    DEFAULT = 15
    REPO = 18
    REPO_MARGIN = 19
    REPO_DEBT = 20
    RETURN_COMMITTED = 21
    ASSESS_PENALTIES = 23
    COLLECT_PENALTIES = 24
    PROPOSAL = 26
    DRAFT_EXPIRY = 29
    RECOVERY = 30
    GUARDIANS = 31
    RECORD_DATE = 32
    COLLECT_DEBTS = 34
    RESUME_ACTIONS = 35
    REVIEW_GUARANTEE = 41
    RETRY_FUNDED = 43
    WATCH_CUT_OFF = 44
    REINDEX_UNMATCHED = 45
    RETRY_QUEUED = 46
    REQUEUE_BLOCKED = 47
    REQUEUE_ALL = 48
    RESTATE_PENALTIES = 49
    REQUEUE_CAPPED = 50
    INDEX_ROWS = 58
    COUNT_HOLDERS = 62
    MERGE_HOLDER = 63
    FLAG_ASSETS = 64
    SEIZE_SHARES = 74
    SUM_BUCKETS = 83
    TRADING_ORDER_EXPIRY = 84
    UNCROSS_BOOK = 85
    BOOK_TIMETABLE = 86
    DELIST_BOOKS = 87
    REORGANISE = 88
    POSTING_EXPIRY = 90
    OFFERING = 93
    CAMPAIGN = 94
    SALE = 99
    CERTIFY_HOLDERS = 104
    OPTION_EXPIRY = 105
    COUNT_VOTERS = 107
    CLOSE_VOTE = 108
    SPREAD_FREEZE = 112
    RESUME_WAKE_UPS = 114
    WAKE_UP = 115
    CLEAR_PROGRAM = 116
    FINISH_CROSS_TRADE = 118
    FORGET_REFUSAL = 119
    CLEAR_POOL = 124
    FORGET_STAKE = 125
    RESUME_TASKS = 126
    SEGREGATE_SHARES = 168
    CANCEL_OLD_BIDS = 169
    UNMATCHED_TIMEOUT = 176
    REVIEW_UNMATCHED = 177
    UNAFFIRMED_TIMEOUT = 178
    REKEY_INSTRUCTIONS = 179
    REJECTION_EXPIRY = 180
    PLACE_AGAIN = 181
    FORGET_AFFIRMED = 222
    REVIEW_FAILS = 226
    APPROVAL_EXPIRY = 230
    FORGET_BOOKING = 233
    FORGET_TRADE_LIST = 234
    WAKE_APPLICATION = 244
    UPGRADE_APPLICATION = 245


@dataclass(frozen=True, slots=True)
class Due(TableRow):
    """A scheduled task (table DUE). Its time, kind and reference are in the key, and the row has no fields."""

    table: ClassVar[Table] = Table.DUE


@dataclass(frozen=True, slots=True)
class Parked(PartRow):
    """A scheduled task that has faulted and waits for a retry, keyed by its former key in DUE.

    The row has the block in which the task faulted, and the parties that it concerned at that time.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 0

    height: int
    time_ms: int
    parties: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class ParkedFor(PartRow):
    """The index of parked tasks by party. The key is the party's account, then the task's key in DUE."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 1


@dataclass(frozen=True, slots=True)
class Postponed(PartRow):
    """A task that waits for a register to reopen or a market-wide stop to end, keyed by its former key in DUE."""

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 27


@dataclass(frozen=True, slots=True)
class PostponedFor(PartRow):
    """The index of postponed tasks, keyed by the asset whose register they wait for and the task's key in DUE.

    An entry may remain after its task was deleted.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 40


@dataclass(frozen=True, slots=True)
class DueItem:
    """A scheduled task: the decoded fields of a key of DUE."""

    time_ms: int
    kind: DueKind
    reference: bytes

    @classmethod
    def of(cls, key: bytes) -> Self:
        return cls(int.from_bytes(key[:8], "big"), DueKind(key[8]), key[9:])


def due_key(time_ms: int, kind: DueKind, reference: bytes) -> bytes:
    """Return a scheduled task's key in DUE. ``reference`` has 32 bytes."""
    assert len(reference) == 32, "a scheduled task has a reference of 32 bytes"
    return min(time_ms, U64_MAX).to_bytes(8, "big") + bytes((kind,)) + reference


def schedule(books: Books, time_ms: int, kind: DueKind, reference: bytes) -> None:
    """Schedule a task. One whose time has passed runs in the next block. Scheduling it twice has no further effect."""
    task = due_key(time_ms, kind, reference)
    _unpark(books, task)
    books.put(Due, task, Due())


def is_scheduled(books: Books, time_ms: int, kind: DueKind, reference: bytes) -> bool:
    """Return whether this task is queued, parked or postponed."""
    task = due_key(time_ms, kind, reference)
    return any(books.row(kind, key) is not None for kind, key in _places(task))


def _places(task: bytes) -> tuple[tuple[type[TableRow], bytes], ...]:
    return (Due, task), (Parked, Parked.key(task)), (Postponed, Postponed.key(task))


def unschedule(books: Books, time_ms: int, kind: DueKind, reference: bytes) -> None:
    """Delete a task, if it is queued or parked."""
    task = due_key(time_ms, kind, reference)
    if books.row(Due, task) is not None:
        books.put(Due, task, None)
    else:
        _unpark(books, task)


def park(books: Books, item: DueItem, row: Parked) -> None:
    """Set aside a faulted task, already removed from the queue, until it is retried."""
    task = due_key(item.time_ms, item.kind, item.reference)
    books.put(Parked, Parked.key(task), row)
    for party in row.parties:
        books.put(ParkedFor, ParkedFor.key(party, task), ParkedFor())


def postpone(books: Books, item: DueItem, asset: bytes = b"") -> None:
    """Set aside a task, already removed from the queue, until ``resume_postponed`` queues it again.

    ``asset`` names the closed register that the task waits for, if any.
    """
    task = due_key(item.time_ms, item.kind, item.reference)
    books.put(Postponed, Postponed.key(task), Postponed())
    if asset:
        books.put(PostponedFor, PostponedFor.key(asset, task), PostponedFor())


def resume_postponed(books: Books, limit: int, asset: bytes = b"") -> int:
    """Queue up to ``limit`` postponed tasks again at their original times, and return the number of rows read.

    With ``asset``, only the tasks that wait for that asset's register are queued.
    """
    if asset:
        keys = [key for key, _ in islice(books.rows(PostponedFor, PostponedFor.prefix(asset)), limit)]
        for key in keys:
            books.put(PostponedFor, key, None)
        tasks = [key[17:58] for key in keys]
    else:
        tasks = [key[1:42] for key, _ in islice(books.rows(Postponed), limit)]
    for task in tasks:
        if books.row(Postponed, Postponed.key(task)) is not None:
            item = DueItem.of(task)
            schedule(books, item.time_ms, item.kind, item.reference)
    return len(tasks)


def schedule_resumption(books: Books, asset: bytes = b"") -> None:
    """Schedule the requeuing of postponed tasks ahead of all other tasks, so that the tasks keep their order."""
    schedule(books, 0, DueKind.RESUME_TASKS, asset.ljust(32, b"\0"))


def _unpark(books: Books, task: bytes) -> None:
    if books.row(Postponed, Postponed.key(task)) is not None:
        books.put(Postponed, Postponed.key(task), None)
    if (row := books.row(Parked, Parked.key(task))) is not None:
        books.put(Parked, Parked.key(task), None)
        for party in row.parties:
            books.put(ParkedFor, ParkedFor.key(party, task), None)


def next_due_ms(state: Readable) -> int | None:
    """Return the time of the first scheduled task, or None if the queue is empty."""
    page = state.scan(Table.DUE, limit=1)
    return int.from_bytes(page[0][0][:8], "big") if page else None
