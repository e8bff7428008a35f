"""The queue of scheduled tasks, which the ledger runs automatically when they are due.

A task is a row of DUE: its block time in milliseconds, its kind, and the reference of its object. Tasks run in key
order: by time, then kind, then reference. The rules that create, change and end objects schedule them, and
``market/agenda.py`` runs them.
"""

from __future__ import annotations

from enum import IntEnum, unique
from typing import ClassVar, Self

from p2pledger.ledger.books import Books, Readable
from p2pledger.ledger.tables import Table, TableRow
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass

__all__ = ["Due", "DueItem", "DueKind", "due_key", "next_due_ms", "schedule", "unschedule"]


@unique
class DueKind(IntEnum):
    """The numbers stand in keys of DUE and never change their meaning."""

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
    COLLECT_DEBTS = 34
    REVIEW_GUARANTEE = 41


@dataclass(frozen=True, slots=True)
class Due(TableRow):
    """DUE: the row says nothing; its key says all."""

    table: ClassVar[Table] = Table.DUE


@dataclass(frozen=True, slots=True)
class DueItem:
    """A key of DUE, taken apart."""

    time_ms: int
    kind: DueKind
    reference: bytes

    @classmethod
    def of(cls, key: bytes) -> Self:
        return cls(int.from_bytes(key[:8], "big"), DueKind(key[8]), key[9:])


def due_key(time_ms: int, kind: DueKind, reference: bytes) -> bytes:
    """``reference`` has 32 bytes."""
    assert len(reference) == 32, "due work is about an object of 32 bytes"
    return min(time_ms, U64_MAX).to_bytes(8, "big") + bytes((kind,)) + reference


def schedule(books: Books, time_ms: int, kind: DueKind, reference: bytes) -> None:
    """Puts an item into the queue. One whose time has passed is done in the next block. Twice is once."""
    books.put(Due, due_key(time_ms, kind, reference), Due())


def is_scheduled(books: Books, time_ms: int, kind: DueKind, reference: bytes) -> bool:
    """Return whether the queue holds this task."""
    return books.row(Due, due_key(time_ms, kind, reference)) is not None


def unschedule(books: Books, time_ms: int, kind: DueKind, reference: bytes) -> None:
    """Takes an item out of the queue, if it is there."""
    if is_scheduled(books, time_ms, kind, reference):
        books.put(Due, due_key(time_ms, kind, reference), None)


def next_due_ms(state: Readable) -> int | None:
    """The time of the first item of the queue; None where there is none."""
    page = state.scan(Table.DUE, limit=1)
    return int.from_bytes(page[0][0][:8], "big") if page else None
