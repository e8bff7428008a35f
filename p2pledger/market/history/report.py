"""The report of a block: every movement of units, and every row that it changed.

Events, history and statements read it. It is not part of the state: no root commits to it, and nobody votes on it. It
is derived on demand from a block's outcome and its batches, so a block that nobody asks about costs nothing. Python
rules report their movements in ``Books.report_entries``. The core's bulk movements follow from the bytes of the
transactions and their receipts.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container, Iterator, Sequence
from heapq import merge
from operator import itemgetter
from struct import Struct
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import RowWritten
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.programs.bulk import records_in, reported_by
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.bulk_tasks import MovedForHolders
from p2pledger.market.holdings.movement import Cause, MovedInBulk, Movement, moved_in_bulk
from p2pledger.primitives.chain.transactions import Lock, Release
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.links import Cross
from p2pledger.primitives.market.offers import PlaceOffer

_PAGE: Final = 1_000
_WRITTEN: Final = Struct(">IB32s")


@dataclass(frozen=True, slots=True)
class ReportedMovement:
    """A movement of a block.

    ``transaction`` is the index of the transaction that made it; None for a scheduled task.
    """

    transaction: int | None
    movement: Movement


@dataclass(frozen=True, slots=True)
class ChangedRow:
    """A state row before and after a block. A value is None if the row did not exist."""

    table: Table
    key: bytes
    before: bytes | None
    after: bytes | None


def movements(outcome: Outcome, batches: Sequence[core.Columns]) -> Iterator[ReportedMovement]:
    """Yield all movements of a block in order. ``batches`` are those with which it was executed."""
    for index, item in reported_items(outcome, batches):
        if isinstance(item, core.PlainMovement):
            yield ReportedMovement(index, movement_of(item))
        elif isinstance(item, Movement):
            yield ReportedMovement(index, item)


def reported_items(outcome: Outcome, batches: Sequence[core.Columns]) -> Iterator[tuple[int | None, object]]:
    """Yield (transaction index, item) for all items that a block's rules reported, in order.

    The index is None for a scheduled task.

    The core's bulk movements come as ``core.PlainMovement``, so that large blocks can be read quickly.
    """
    for item in outcome.due.told:
        for each in item if isinstance(item, MovedInBulk | MovedForHolders) else (item,):
            yield None, each
    first = 0
    apart = deque(outcome.told)  # in the order of execution, which is that of the indexes
    dealings = deque(merge(_dealings(outcome), _calls(outcome), key=itemgetter(0)))
    for columns in batches:
        codes = outcome.codes[4 * first : 4 * (first + columns.count)]
        at = 0
        while apart and apart[0] < first + columns.count:
            index = apart.popleft() - first
            yield from _in_bulk(columns, codes, at, index, first, dealings)
            for item in outcome.told[first + index]:
                yield first + index, item
            at = index + 1
        yield from _in_bulk(columns, codes, at, columns.count, first, dealings)
        first += columns.count


def _in_bulk(
    columns: core.Columns, codes: bytes, start: int, end: int, first: int, dealings: deque[tuple[int, object]]
) -> Iterator[tuple[int, object]]:
    """Yield the core's items for transactions ``start`` to ``end`` of a batch that begins at block index ``first``."""
    for plain in columns.movements(codes, start, end) if start < end else ():
        index = first + plain.transaction
        while dealings and dealings[0][0] < index:
            yield dealings.popleft()
        yield index, plain
    while dealings and dealings[0][0] < first + end:
        yield dealings.popleft()


def _dealings(outcome: Outcome) -> Iterator[tuple[int, object]]:
    """Yield the instructions and offers that the core wrote, and their movements, in transaction order."""
    for first, written, moved in outcome.dealings:
        reported: list[tuple[int, object]] = [*moved_in_bulk(moved)]
        reported += [(index, RowWritten(Table(table), key)) for index, table, key in _WRITTEN.iter_unpack(written)]
        for index, item in sorted(reported, key=itemgetter(0)):
            yield first + index, item


def _calls(outcome: Outcome) -> Iterator[tuple[int, object]]:
    """Yield the movements and runs of the programs that the core called, in transaction order."""
    for first, records in outcome.calls:
        for index, record in records_in(records):
            for item in reported_by(record):
                yield first + index, item


def movement_of(plain: core.PlainMovement) -> Movement:
    """Convert a movement by the core into the ``Movement`` that the operation's Python rule would have made."""
    source_spot = target_spot = FREE_SPOT
    cause = Cause.OWNER
    if plain.code == Lock.code:
        target_spot = Spot(Bucket.LOCKED, plain.controller)
    elif plain.code == PlaceOffer.code:
        target_spot = Spot(Bucket.ESCROWED, plain.controller)
    elif plain.code == Release.code:
        source_spot, cause = Spot(Bucket.LOCKED, plain.controller), Cause.RETURN
    elif plain.code == Cross.code:
        cause = Cause.DEPARTURE if plain.source else Cause.ARRIVAL
    source, target = plain.source or None, plain.target or None
    units = plain.asset, source, source_spot, target, target_spot, plain.amount
    return Movement(*units, cause, plain.code, payment_reference=getattr(plain, "reference", ""))


def changed_rows(before: core.Version, after: core.Version, *, without: Container[int] = ()) -> Iterator[ChangedRow]:
    """Yield the rows in which two versions of the state differ, by table and key. The cost grows with their number.

    ``without``: tables that are left out.
    """
    for table in after.changed_tables(before):
        if table in without:
            continue
        last: bytes | None = None
        while page := after.changes(before, table, last, _PAGE):
            for key, there, here in page:
                yield ChangedRow(Table(table), key, there, here)
            last = page[-1][0]
