"""Tells a caller which transactions a call had signed and sent when it was interrupted or cancelled."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.sending.outbox import OutboxEntry

_trackers: ContextVar[tuple[list[TrackedTransaction], ...]] = ContextVar("trackers", default=())


class TrackedTransaction:
    """A signed transaction in the list of ``track_transactions``."""

    def __init__(self, entry: OutboxEntry, item: int | None) -> None:
        self._entry, self._item = entry, item

    @property
    def id(self) -> bytes:
        """The transaction's id."""
        return self._entry.id

    @property
    def once(self) -> str:
        """Its idempotency key, or ""."""
        return self._entry.name

    @property
    def item(self) -> int | None:
        """Its index among the items of ``each_of`` or the rows of ``enter_sides``, or None for another call."""
        return self._item

    @property
    def is_sent(self) -> bool:
        """Whether it may have reached a node. If not, only ``Client.finish`` or a repeat with its ``once`` sends it."""
        return self._entry.is_sent

    @property
    def outcome(self) -> Outcome | None:
        """Its final outcome, or None if the call has not learnt it."""
        return self._entry.outcome

    def __repr__(self) -> str:
        return f"<transaction {self.id.hex()} item={self.item} is_sent={self.is_sent} outcome={self.outcome}>"


@contextmanager
def track_transactions() -> Iterator[list[TrackedTransaction]]:
    """Collect the transactions of the calls in this block, and of the tasks that it starts, in a list.

    After an interrupt, a cancellation or an error, the calls have sent nothing that is not in the list. Only the
    low-level ``Client.submit`` is not tracked.
    """
    tracked: list[TrackedTransaction] = []
    token = _trackers.set((*_trackers.get(), tracked))
    try:
        yield tracked
    finally:
        _trackers.reset(token)


def track(entries: Iterable[tuple[OutboxEntry, int | None]]) -> None:
    """Add transactions, each with its item's index, to the lists of the enclosing ``track_transactions`` blocks."""
    if trackers := _trackers.get():
        new = [TrackedTransaction(entry, item) for entry, item in entries]
        for tracked in trackers:
            tracked.extend(new)
