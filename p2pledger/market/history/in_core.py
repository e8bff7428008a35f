"""Lets the compiled core (``native/history/``) index a block's common events, and returns the rest for Python.

The core makes the events and marks of transfers, crossings, ordinary instructions and trading orders. Each other
movement and instruction comes back with its position, so a rare one does not slow down the rest of its block. The
result does not depend on how the work is divided: the reference core leaves all of it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from struct import Struct, iter_unpack
from typing import Final, NamedTuple

from p2pledger import core
from p2pledger.engine.ledger.books import Books, RowWritten
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.exchange.rows import finished_order, open_order
from p2pledger.market.features.programs.bulk import records_in, reported_by
from p2pledger.market.history import marks
from p2pledger.market.history.packed import Journal
from p2pledger.market.holdings.bulk_tasks import MovedForHolders
from p2pledger.market.holdings.movement import MovedInBulk, Movement, Note, moved_in_bulk
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.trading import CancelTradingOrder, EnterTradingOrder

_MOVED: Final = Struct(">IBBB32s16s32s32sQ")
_WRITTEN: Final = Struct(">IB32s")
_NO_BUCKET: Final = 255
"""The bucket number that marks a packed movement as a placeholder for items that Python keeps.

The placeholder's amount is the index of those items.
"""
_NO_TABLE: Final = 255
_OF_ORDERS: Final = (EnterTradingOrder.code, CancelTradingOrder.code)
_SCHEDULED: Final = -1
_OWN: Final = tuple(map(int, marks.OF_INSTRUCTIONS))


class Rest(NamedTuple):
    """A block's events and search keys that the compiled core has made, and the items left for Python.

    ``report`` has the items of ``report.told``, each preceded by its position. ``instructions`` has each remaining
    instruction's position among the changed ones, and the last transaction that wrote it. ``searched`` lists the tables
    for which the core has done the work of ``row_marks``.
    """

    journal: Journal
    places: bytes
    report: list[tuple[int, int | None, object]]
    instructions: list[tuple[int, int]]
    searched: Collection[int]


def events_in_core(
    header: Header, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns], parts: Mapping[int, bytes]
) -> Rest | None:
    """Let the compiled core make a block's events and search keys, and return them with the remaining items.

    Return None if the core leaves the whole block to Python.

    ``parts`` are the changed records by table.
    """
    after, reported = outcome.version, _Reported(header, before, outcome.version)
    if not all(reported.add(index, items) for index, items in _reported_in_python(outcome)):
        return None
    searched = marks.searched_in_core(parts, (before, after))
    made = core.block_events(
        *(before, after, header.height, header.time_ms, list(_plain(outcome, batches))),
        [*reported.moved, *((first, moved) for first, _, moved in outcome.dealings)],
        [*reported.written, *((first, written) for first, written, _ in outcome.dealings)],
        b"".join(sorted(reported.noted)),
        [parts.get(table, b"") for table in _OWN],
        [(table, parts[table], skipped) for table, skipped in searched.items()],
    )
    if made is None:
        return None
    events, postings, places, movements, instructions = made
    report = [
        (position, number - 1 if number else None, item)
        for position, number, moved in movements
        for item in reported.items_of(moved)
    ]
    if Table.OFFERS in parts:
        report += [
            (0, first + index, RowWritten(Table.OFFERS, key))
            for first, written, _ in outcome.dealings
            for index, table, key in _WRITTEN.iter_unpack(written)
            if table == Table.OFFERS
        ]
    return Rest(Journal(events, postings), places, report, list(iter_unpack(">II", instructions)), searched)


def _plain(outcome: Outcome, batches: Sequence[core.Columns]) -> Iterator[tuple[int, core.Columns, bytes]]:
    """Yield (index of the first transaction, batch, receipt codes) for each batch.

    Transactions that ran in Python are marked as refused, so that the core derives no events from them.
    """
    codes, first = bytearray(outcome.codes), 0
    for index in outcome.told:
        codes[4 * index] = 255
    for columns in batches:
        yield first, columns, bytes(codes[4 * first : 4 * (first + columns.count)])
        first += columns.count


def _reported_in_python(outcome: Outcome) -> Iterator[tuple[int | None, Iterable[object]]]:
    if outcome.due.told:
        yield None, outcome.due.told
    yield from outcome.told.items()
    for first, records in outcome.calls:
        for index, record in records_in(records):
            yield first + index, reported_by(record)


class _Reported:
    """The items that Python rules have reported (``Books.report_entries``), in the core's formats.

    The core gets all movements of trading orders, because executions depend on each other. For any other items it gets
    only a placeholder.
    """

    def __init__(self, header: Header, before: core.Version, after: core.Version) -> None:
        self._time_ms, self._before, self._after = header.time_ms, before, after
        self._kept: list[list[object]] = []
        self.moved: list[tuple[int, bytes]] = []
        self.written: set[tuple[int, bytes]] = set()
        self.noted: set[bytes] = set()

    def add(self, index: int | None, items: Iterable[object]) -> bool:
        """Add a transaction's reported items. Return False if the core cannot follow the block's trading orders."""
        first = _SCHEDULED if index is None else index
        kept: list[object] | None = None
        for item in items:
            if isinstance(item, MovedInBulk):
                self.moved.append((first, item.data))
                kept = None
            elif isinstance(item, Movement) and self._is_of_order(item):
                if (packed := _packed(item)) is None:
                    return False
                self.moved.append((first, packed))
                kept = None
            else:
                if kept is None:
                    place = _MOVED.pack(0, 0, _NO_BUCKET, _NO_BUCKET, b"", b"", b"", b"", len(self._kept))
                    self.moved.append((first, place))
                    self._kept.append(kept := [])
                for each in item if isinstance(item, MovedForHolders) else (item,):
                    kept.append(each)
                    self._note(first, each)
        return True

    def items_of(self, moved: core.PlainMovement | bytes) -> Sequence[object]:
        """Return the reported items behind a movement or placeholder that the core has handed back to Python."""
        if not isinstance(moved, bytes):
            return [moved]
        if moved[5] == _NO_BUCKET:
            return self._kept[_MOVED.unpack(moved)[-1]]
        return [movement for _, movement in moved_in_bulk(moved)]

    def _note(self, first: int, item: object) -> None:
        if isinstance(item, Movement):
            table, key = _NO_TABLE, item.source_spot.reference or item.target_spot.reference
        elif isinstance(item, RowWritten):
            table, key = item.table, item.key
        else:
            if isinstance(item, Note) and len(item.identifier) == 32:
                self.noted.add(item.identifier)
            return
        if len(key) == 32:
            self.written.add((first, _WRITTEN.pack(0, table, key)))

    def _is_of_order(self, movement: Movement) -> bool:
        """Return whether a movement belongs to a trading order, and so is needed to derive the block's executions."""
        spot = movement.spot
        if movement.operation in _OF_ORDERS:
            return spot.bucket is Bucket.ESCROWED or movement.purpose is None
        if spot.bucket is not Bucket.ESCROWED or movement.purpose is not None:
            return False
        before, after, order = Books(self._before), Books(self._after), spot.reference
        return any((open_order(before, order), open_order(after, order), finished_order(after, self._time_ms, order)))


def _packed(movement: Movement) -> bytes | None:
    """Return a trading order's movement in the core's packed format; None if that would lose information."""
    if movement.operation not in _OF_ORDERS or movement.purpose is not None:
        return None
    packed = _MOVED.pack(
        *(0, movement.operation, movement.source_spot.bucket, movement.target_spot.bucket, movement.spot.reference),
        *(movement.asset, movement.source or b"", movement.target or b"", movement.amount),
    )
    return packed if [(0, movement)] == list(moved_in_bulk(packed)) else None
