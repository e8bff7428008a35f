"""An application's events, and the window of them that a state holds.

Each event is in the state after its block, so an index, which has every state, has every event. A block with more
events than the window holds therefore widens it, and later events narrow it again.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.applications.rows import ApplicationEvent, LastEvent
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.applications import KEPT_EVENTS
from p2pledger.primitives.responses.applications import EventLine

_LAST_KEY: Final = LastEvent.key()
_NO_EVENT: Final = LastEvent(0)
_MAX_DISPLACED: Final = 2


def last_event(books: Books) -> int:
    """Return the number of the newest event, or 0."""
    return (books.row(LastEvent, _LAST_KEY) or _NO_EVENT).number


def first_event(books: Books) -> int:
    """Return the number of the oldest event that the state has; 1 if it has none."""
    last = books.row(LastEvent, _LAST_KEY) or _NO_EVENT
    return max(0, last.number - KEPT_EVENTS) - last.excess + 1


def add_event(books: Books, block: BlockContext, name: str, fields: bytes) -> None:
    """Write the next event, and delete those that it displaces."""
    last = books.row(LastEvent, _LAST_KEY) or _NO_EVENT
    number = last.number + 1
    excess = last.excess + (number > KEPT_EVENTS)
    for _ in range(min(excess, _MAX_DISPLACED)):
        key = _key_of(number - KEPT_EVENTS - excess + 1)
        if block.has(Gate.EVENTS_OUTLAST_THEIR_BLOCK):
            oldest = books.row(ApplicationEvent, key)
            if oldest is not None and oldest.height == block.height:
                break
        books.put(ApplicationEvent, key, None)
        excess -= 1
    event = ApplicationEvent(block.height, block.time_ms, books.signed.id if books.signed else b"", name, fields)
    books.put(LastEvent, _LAST_KEY, LastEvent(number, excess))
    books.put(ApplicationEvent, _key_of(number), event)


def read_events(books: Books, after: int, limit: int | None = None) -> Iterator[EventLine]:
    """Yield the events that the state has after a number."""
    for key, row in islice(books.rows(ApplicationEvent, after=_key_of(after)), limit):
        yield EventLine(int.from_bytes(key[1:9]), row.height, row.time_ms, row.transaction, row.name, row.fields)


def _key_of(number: int) -> bytes:
    return ApplicationEvent.key(number.to_bytes(8))
