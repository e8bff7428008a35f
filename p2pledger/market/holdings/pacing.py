"""Spreads work that is not urgent over time, so that it never fills a block.

Tasks that would all be due at once take the first *slot* with room. A *pass* reads a list, one page in each slot.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable
from itertools import islice
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books, Row
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.holdings.due import DueKind, is_scheduled, next_due_ms, schedule, unschedule
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.schema.schemas import since

SLOT_MS: Final = 250
TASK_SLOT_MS: Final = 500
"""A review or an assessment takes under a millisecond, so at this pace each kind takes about 1 % of the time."""
SLOT_TASKS: Final = 8
PAGE_ROWS: Final = 16


def free_slot_ms(
    books: Books, from_ms: int, kind: DueKind, owner: bytes = b"", size: int = SLOT_TASKS, slot_ms: int = TASK_SLOT_MS
) -> int:
    """Return ``from_ms``, or a later multiple of ``slot_ms``, at which fewer than ``size`` such tasks are due.

    Only stored tasks count whose references begin with ``owner``. The search takes logarithmic time.
    """

    def time_of(slot: int) -> int:
        return min((from_ms // slot_ms + slot) * slot_ms if slot else from_ms, U64_MAX)

    def has_room(slot: int) -> bool:
        prefix = time_of(slot).to_bytes(8) + bytes((kind,)) + owner
        return len(books.scan_stored(Table.DUE, prefix, None, size)) < size or time_of(slot) == U64_MAX

    first = last = 0
    while not has_room(last):
        first, last = last + 1, 2 * last + 1
    return time_of(bisect_left(range(last), True, first, key=has_room))


@dataclass(frozen=True, slots=True)
class Pass(PartRow):
    """A pass in progress, keyed by the kind of its task.

    ``after`` is its cursor. ``repeats`` means that it was requested again after its first page.
    ``requested_ms`` is the time of the latest request that was not urgent.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 15

    after: bytes = b""
    repeats: bool = False
    due_ms: int = 0
    is_urgent: bool = False
    requested_ms: int = 0
    cut_off_ms: Annotated[int, since(9)] = 0
    """The cut-off that an urgent pass completes, if any."""


def pass_of(books: Books, kind: DueKind) -> Pass | None:
    return books.row(Pass, Pass.key(bytes((kind,))))


def request_pass(books: Books, block: BlockContext, kind: DueKind) -> None:
    """Have a task of this kind visit every row of its list after now."""
    row = pass_of(books, kind)
    if row is None or not is_scheduled(books, row.due_ms, kind, bytes(32)):
        _schedule_page(books, block, kind, Pass(requested_ms=block.time_ms))
    else:
        books.put(Pass, Pass.key(bytes((kind,))), replace(row, repeats=bool(row.after), requested_ms=block.time_ms))


def request_urgent_pass(books: Books, block: BlockContext, kind: DueKind, cut_off_ms: int = 0) -> None:
    """Restart a pass, with its pages ahead of all due tasks."""
    if (row := pass_of(books, kind)) is not None:
        unschedule(books, row.due_ms, kind, bytes(32))
    _schedule_page(books, block, kind, Pass(is_urgent=True, cut_off_ms=cut_off_ms))


def advance_pass[RowT: Row](
    books: Books, block: BlockContext, kind: DueKind, listed: type[RowT], visit: Callable[[bytes, RowT], int]
) -> int:
    """Visit the next page of a pass, and return the sum of the visits' costs."""
    row = pass_of(books, kind) or Pass()
    cost = 0
    for key, found in list(islice(books.rows(listed, after=row.after or None), PAGE_ROWS)):
        cost += max(2, visit(key, found))
        if cost >= 2 * PAGE_ROWS:
            _schedule_page(books, block, kind, replace(row, after=key))
            return cost
    if row.repeats:
        _schedule_page(books, block, kind, Pass(requested_ms=row.requested_ms))
    else:
        books.put(Pass, Pass.key(bytes((kind,))), None)
    return cost


def _schedule_page(books: Books, block: BlockContext, kind: DueKind, row: Pass) -> None:
    due_ms = block.time_ms + SLOT_MS
    if row.is_urgent:
        first_ms = next_due_ms(books.state)
        due_ms = max(0, min(block.time_ms, U64_MAX if first_ms is None else first_ms) - 1)
    books.put(Pass, Pass.key(bytes((kind,))), replace(row, due_ms=due_ms))
    schedule(books, due_ms, kind, bytes(32))
