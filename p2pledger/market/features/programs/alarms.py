"""Sets and clears a program's wake-up, with its scheduled task and index rows."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.programs.rows import Failing, Waiting, WakeUp, require_program
from p2pledger.market.holdings.backlog import MIN_PAUSE_MS, pauses_since
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.stop import resumed_ms, stopped_ms
from p2pledger.market.rule import BlockContext


def wake_up_of(books: Books, program: bytes) -> WakeUp | None:
    return books.row(WakeUp, WakeUp.key(program))


def waiting_key(books: Books, program: bytes, row: WakeUp) -> bytes:
    return Waiting.key(require_program(books, program).party, row.due_ms.to_bytes(8, "big"), program)


def outage_of(books: Books, block: BlockContext, row: WakeUp) -> int:
    """Return the milliseconds of outage or market-wide stop that have delayed a wake-up while it was scheduled."""
    if row.outage_ms or row.is_admitted:  # The backlog does not record a wait for gas.
        return row.outage_ms
    if row.set_ms < resumed_ms(books) and (lost_ms := stopped_ms(books, block, row.due_ms)):
        return lost_ms
    return sum([each.end_ms - each.start_ms for each in pauses_since(books, block, row.due_ms, MIN_PAUSE_MS)])


def set_wake_up(books: Books, program: bytes, row: WakeUp | None) -> None:
    """Replace a program's wake-up, or with None cancel it."""
    if (old := wake_up_of(books, program)) is not None:
        unschedule(books, old.due_ms, DueKind.WAKE_UP, program)
        books.put(Waiting, waiting_key(books, program, old), None)
        books.put(Failing, Failing.key(old.asked_by, program), None)
    books.put(WakeUp, WakeUp.key(program), row)
    if row is not None:
        schedule(books, row.due_ms, DueKind.WAKE_UP, program)
        if row.failures:
            books.put(Failing, Failing.key(row.asked_by, program), Failing())
