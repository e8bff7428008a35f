"""Sets and clears a program's wake-up, with its scheduled task and index rows."""

from __future__ import annotations

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.features.programs.rows import Failing, Waiting, WakeUp
from p2pledger.ledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.ledger.tables import NOBODY


def wake_up_of(books: Books, program: bytes) -> WakeUp | None:
    return books.row(WakeUp, WakeUp.key(program))


def waiting_key(program: bytes, row: WakeUp) -> bytes:
    return Waiting.key(NOBODY, row.due_ms.to_bytes(8, "big"), program)


def set_wake_up(books: Books, program: bytes, row: WakeUp | None) -> None:
    """Replace a program's wake-up, or with None cancel it."""
    if (old := wake_up_of(books, program)) is not None:
        unschedule(books, old.due_ms, DueKind.WAKE_UP, program)
        books.put(Waiting, waiting_key(program, old), None)
        books.put(Failing, Failing.key(old.asked_by, program), None)
    books.put(WakeUp, WakeUp.key(program), row)
    if row is not None:
        schedule(books, row.due_ms, DueKind.WAKE_UP, program)
        if row.failures:
            books.put(Failing, Failing.key(row.asked_by, program), Failing())
