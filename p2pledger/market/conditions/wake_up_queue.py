"""The queue of an application's wake-ups, from ``Gate.NUMBERED_WAKE_UPS`` on. ``market/agenda.py`` runs it.

A wake-up is a scheduled task with the same key as any other, but it waits here and not in DUE. So a backlog of
wake-ups delays no task of the ledger, and is no backlog for settlement's deadlines. The queue stands still during a
migration and during a market-wide stop.

A wake-up can still reach DUE: one of rules version 9, or one that returns after it was postponed or parked. It moves
here when it is first in DUE. No wake-up runs while DUE has a lower key, so the order is that of a single queue.
"""

from __future__ import annotations

from itertools import takewhile
from typing import ClassVar, Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.applications import is_migrating
from p2pledger.market.holdings.due import DueItem, DueKind, due_key, next_due_ms, unschedule
from p2pledger.market.holdings.stop import is_stopped
from p2pledger.primitives.deferred import dataclass

_MOVED_TOGETHER: Final = 16
"""The wake-ups that move from DUE for a cost of 1."""


@dataclass(frozen=True, slots=True)
class QueuedWakeUp(PartRow):
    """A wake-up's place in the queue, under the key that its task would have in DUE."""

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 47


_PREFIX: Final = QueuedWakeUp.prefix()
_TASK: Final = slice(1, 1 + Table.DUE.key_width)


def enqueue_wake_up(books: Books, time_ms: int, reference: bytes) -> None:
    books.put(QueuedWakeUp, _key_of(time_ms, reference), QueuedWakeUp())


def unqueue_wake_up(books: Books, time_ms: int, reference: bytes) -> None:
    """Delete a wake-up's task, wherever it waits."""
    if books.row(QueuedWakeUp, key := _key_of(time_ms, reference)) is not None:
        books.put(QueuedWakeUp, key, None)
    else:
        unschedule(books, time_ms, DueKind.WAKE_APPLICATION, reference)


def _key_of(time_ms: int, reference: bytes) -> bytes:
    return QueuedWakeUp.key(due_key(time_ms, DueKind.WAKE_APPLICATION, reference))


def move_wake_ups(branch: core.Branch) -> int:
    """Move the wake-ups at the head of DUE to their queue, and return the cost."""
    tasks = (key for key, _ in branch.scan(Table.DUE, limit=_MOVED_TOGETHER))
    for task in takewhile(lambda key: key[8] == DueKind.WAKE_APPLICATION, tasks):
        branch.delete(Table.DUE, task)
        branch.put(QueuedWakeUp.table, QueuedWakeUp.key(task), QueuedWakeUp().encode())
    return 1


def take_wake_up(branch: core.Branch, time_ms: int, below: bytes) -> DueItem | None:
    """Dequeue the first wake-up, if it is due at this time and has a lower key than the task ``below``, if any.

    The caller has checked that the queue does not stand still.
    """
    if not (page := branch.scan(QueuedWakeUp.table, _PREFIX, None, 1)):
        return None
    task = page[0][0][_TASK]
    if (due_ms := int.from_bytes(task[:8])) > time_ms or (below and below < task):
        return None
    branch.delete(QueuedWakeUp.table, page[0][0])
    return DueItem(due_ms, DueKind.WAKE_APPLICATION, task[9:])


def next_wake_up_ms(state: Readable) -> int | None:
    """Return the time of the first wake-up, or None if the queue is empty or stands still."""
    page = state.scan(QueuedWakeUp.table, _PREFIX, limit=1)
    if not page or is_migrating(Books(state)) or is_stopped(state):
        return None
    return DueItem.of(page[0][0][_TASK]).time_ms


def next_task_ms(state: Readable) -> int | None:
    """Return the time of the first scheduled task in either queue, or None."""
    return min((each for each in (next_due_ms(state), next_wake_up_ms(state)) if each is not None), default=None)
