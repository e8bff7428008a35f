"""Determines why a scheduled task runs late: the network made no blocks, or the task waited in a backlog.

Anybody can cause a backlog, so only a pause between blocks is an outage. The state has no time of the previous block.
It needs none while each block runs all due tasks, because a late task then proves a pause since its due time. A row
records the blocks only while due tasks are left over (rules version 5).

A transaction may schedule a task at a time that has passed, so that it goes first or keeps its position in the queue.
That time says nothing about blocks, so the row records such a block too.

The row is deleted with the backlog. A task must therefore look for pauses since its own due time only: an earlier
backlog would look like a pause.
"""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.schema.schemas import SchemaRecord

MIN_PAUSE_MS: Final = 60_000
_MAX_PAUSES: Final = 16


@dataclass(frozen=True, slots=True)
class Pause(SchemaRecord):
    """A period without blocks."""

    start_ms: int
    end_ms: int


@dataclass(frozen=True, slots=True)
class Backlog(PartRow):
    """A backlog of overdue tasks: the times of the first and the latest block that left tasks unfinished.

    ``pauses`` are the longest periods without blocks during the backlog.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 2

    first_ms: int
    last_ms: int
    pauses: tuple[Pause, ...] = ()


_KEY: Final = Backlog.key()


def backlog_of(books: Books) -> Backlog | None:
    return books.row(Backlog, _KEY)


def start_backlog(books: Books, block: BlockContext) -> None:
    """Record that a backlog begins at this block, unless one exists: tasks are late although blocks are being made."""
    if backlog_of(books) is None:
        books.put(Backlog, _KEY, Backlog(block.time_ms, block.time_ms))


def note_backdated(books: Books, block: BlockContext, next_due_ms: int | None) -> None:
    """Start a backlog if the block's transactions have scheduled a task more than a minute in the past.

    Without this record, the task's lateness would look like an outage. Call this after the transactions.
    """
    if block.has(Gate.NO_FAULT_NO_PENALTY) and next_due_ms is not None and next_due_ms < block.time_ms - MIN_PAUSE_MS:
        start_backlog(books, block)


def note_block(books: Books, block: BlockContext, first_due_ms: int | None, next_due_ms: int | None) -> None:
    """Update or delete the backlog record after a block's tasks have run.

    ``first_due_ms`` and ``next_due_ms`` are the due times of the first queued task before and after they ran.
    """
    row = backlog_of(books)
    if next_due_ms is None or next_due_ms > block.time_ms:
        if row is not None:
            books.put(Backlog, _KEY, None)
        return
    row = row or Backlog(block.time_ms, block.time_ms if first_due_ms is None else min(first_due_ms, block.time_ms))
    pauses = [
        each
        for each in (*row.pauses, Pause(row.last_ms, block.time_ms))
        if each.end_ms - max(each.start_ms, next_due_ms) > MIN_PAUSE_MS
    ]
    pauses.sort(key=lambda each: each.start_ms - each.end_ms)
    books.put(Backlog, _KEY, replace(row, last_ms=block.time_ms, pauses=tuple(pauses[:_MAX_PAUSES])))


def pauses_since(books: Books, block: BlockContext, due_ms: int, limit_ms: int) -> list[Pause]:
    """Return the periods without blocks since ``due_ms`` that exceed ``limit_ms`` (a minute or more), oldest first."""
    row = backlog_of(books)
    pauses = (Pause(due_ms, block.time_ms),) if row is None else (*row.pauses, Pause(row.last_ms, block.time_ms))
    periods = sorted((max(each.start_ms, due_ms), each.end_ms) for each in pauses)
    return [Pause(start_ms, end_ms) for start_ms, end_ms in periods if end_ms - start_ms > limit_ms]
