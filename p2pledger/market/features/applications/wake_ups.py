"""Schedules and cancels an application's wake-ups. ``lifecycle.py`` runs them.

A wake-up is a row and a scheduled task (``conditions/wake_up_queue.py``), both under one *reference*. Tasks of one time
run in the order of their references, and a reference ends with the wake-up's number. So wake-ups run by time, and then
as they were scheduled.

Before ``Gate.NUMBERED_WAKE_UPS`` the reference is the hash of the time, the method and the arguments. Numbered
references begin with bytes of ff, so that such earlier wake-ups come first.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.wake_up_queue import enqueue_wake_up, unqueue_wake_up
from p2pledger.market.features.applications.rows import LastWakeUp, ScheduledCall
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.applications.interface import Reject
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import encode

MAX_WAITING: Final = 1_000_000
"""The limit on numbered wake-ups. One that runs has left its place, so it can always schedule a successor."""
_NUMBERED: Final = b"\xff" * 24
_LAST_KEY: Final = LastWakeUp.key()


def add_wake_up(books: Books, block: BlockContext, time_ms: int, method: str, arguments: bytes) -> int:
    """Schedule a wake-up for a later block. Return its number, or 0 under rules that give it none.

    Raises Reject ``too_many_wake_ups``.
    """
    due_ms = max(time_ms, block.time_ms + 1)
    if not block.has(Gate.NUMBERED_WAKE_UPS):
        reference = sha256(encode((due_ms, method, arguments))).digest()
        schedule(books, due_ms, DueKind.WAKE_APPLICATION, reference)
        books.put(ScheduledCall, ScheduledCall.key(reference), ScheduledCall(method, arguments))
        return 0
    last = last_wake_up(books)
    if last.waiting >= MAX_WAITING:
        raise Reject("too_many_wake_ups", f"{last.waiting:,} are waiting")
    reference = _reference_of(number := last.number + 1)
    books.put(LastWakeUp, _LAST_KEY, LastWakeUp(number, last.waiting + 1))
    enqueue_wake_up(books, due_ms, reference)
    books.put(ScheduledCall, ScheduledCall.key(reference), ScheduledCall(method, arguments, due_ms))
    return number


def remove_wake_up(books: Books, number: int) -> ScheduledCall | None:
    """Delete a waiting wake-up and its task, and return it. Return None if no wake-up of this number waits."""
    reference = _reference_of(number)
    if (row := books.row(ScheduledCall, ScheduledCall.key(reference))) is not None:
        unqueue_wake_up(books, row.time_ms, reference)
        forget_wake_up(books, reference)
    return row


def forget_wake_up(books: Books, reference: bytes) -> None:
    """Delete the row of a wake-up whose task has left the queue."""
    books.put(ScheduledCall, ScheduledCall.key(reference), None)
    if reference.startswith(_NUMBERED):
        last = last_wake_up(books)
        books.put(LastWakeUp, _LAST_KEY, LastWakeUp(last.number, last.waiting - 1))


def last_wake_up(books: Books) -> LastWakeUp:
    return books.row(LastWakeUp, _LAST_KEY) or LastWakeUp(0, 0)


def number_of(reference: bytes) -> int:
    """Return the number in a wake-up's reference, or 0 if it has none."""
    return int.from_bytes(reference.removeprefix(_NUMBERED)) if reference.startswith(_NUMBERED) else 0


def _reference_of(number: int) -> bytes:
    return _NUMBERED + number.to_bytes(8)
