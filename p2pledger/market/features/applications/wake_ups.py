"""Schedules and cancels an application's wake-ups. ``lifecycle.py`` runs them.

A wake-up is a row and a scheduled task, both under one *reference*. Tasks of one time run in the order of their
references, and a reference ends with the wake-up's number. So wake-ups run by time, and then as they were scheduled.

Before ``Gate.NUMBERED_WAKE_UPS`` the reference is the hash of the time, the method and the arguments. Numbered
references begin with bytes of ff, so that such earlier wake-ups come first.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.applications.rows import LastWakeUp, ScheduledCall
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import encode

_NUMBERED: Final = b"\xff" * 24
_LAST_KEY: Final = LastWakeUp.key()


def add_wake_up(books: Books, block: BlockContext, time_ms: int, method: str, arguments: bytes) -> int:
    """Schedule a wake-up for a later block. Return its number, or 0 under rules that give it none."""
    due_ms = max(time_ms, block.time_ms + 1)
    if block.has(Gate.NUMBERED_WAKE_UPS):
        last = books.row(LastWakeUp, _LAST_KEY)
        number = 1 if last is None else last.number + 1
        books.put(LastWakeUp, _LAST_KEY, LastWakeUp(number))
        reference, row = _reference_of(number), ScheduledCall(method, arguments, due_ms)
    else:
        number, reference, row = (
            0,
            sha256(encode((due_ms, method, arguments))).digest(),
            ScheduledCall(method, arguments),
        )
    schedule(books, due_ms, DueKind.WAKE_APPLICATION, reference)
    books.put(ScheduledCall, ScheduledCall.key(reference), row)
    return number


def remove_wake_up(books: Books, number: int) -> ScheduledCall | None:
    """Delete a waiting wake-up and its task, and return it. Return None if no wake-up of this number waits."""
    reference = _reference_of(number)
    if (row := books.row(ScheduledCall, ScheduledCall.key(reference))) is not None:
        unschedule(books, row.time_ms, DueKind.WAKE_APPLICATION, reference)
        books.put(ScheduledCall, ScheduledCall.key(reference), None)
    return row


def number_of(reference: bytes) -> int:
    """Return the number in a wake-up's reference, or 0 if it has none."""
    return int.from_bytes(reference.removeprefix(_NUMBERED)) if reference.startswith(_NUMBERED) else 0


def _reference_of(number: int) -> bytes:
    return _NUMBERED + number.to_bytes(8)
