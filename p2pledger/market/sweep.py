"""Retires finished records, at the start of a block and on a budget of its own (docs/market/retention.md).

A *pass* reads all rows of one ``Retention`` in key order, over as many blocks as it needs, and retires those whose
period has ended. A *round* makes the passes that were due at its start, in the order of the catalogue.

The next pass over a kind is due when the period of the earliest row that was kept ends, but not within an hour, and at
the latest at midnight UTC. So a record leaves within an hour of its time, a kind without finished rows is read once a
day, and an idle network makes no other blocks for it.

From rules version 7 on, instructions have *ordered* passes, which read them in the order in which they ended and stop
at the first that is not due. The settled ones come from their index, and the others from ``Cancellation`` rows. The
whole table is read once, for the cancellations that have no such row, and whenever the index is unusable.

From rules version 9 on, a block's budget is small, so that live trades hardly wait for it. It grows with the age of the
round and with the rows that arrive, so the sweep keeps up with a sustained load. However old a round is, the budget
stays below a ceiling: catching up is never urgent (``block_budget``).

The sweep comes before the scheduled tasks, so a retired row is a row of the parent block's state: nothing can change
and leave in the same block. It is no task, uses none of their budget, and is never a backlog.

A fault in a feature's declaration (``market/containment.py``) leaves that row in the state, and the pass continues.

The core makes the same visits at the same cost (``native/market/retirement.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cache, cached_property
from itertools import groupby, islice
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.books import Books, Readable, decode_row
from p2pledger.engine.ledger.outcome import NOT_SWEPT, Fault, SweepResult
from p2pledger.engine.ledger.parameters_in_force import parameters_in_force
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.catalogue import CATALOGUE, FEATURES
from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.market.conditions.repeats import PrivateId
from p2pledger.market.conditions.retired import Cancellation, Horizon, RetiredIds, horizon_day
from p2pledger.market.conditions.wake_up_queue import next_task_ms
from p2pledger.market.containment import contain, is_compiled
from p2pledger.market.feature import LONG_AGO_MS, ROW_COST, Retention
from p2pledger.market.features.retention.rows import Bookmark, RetiredRoot, Sighting, Sweep, leaf_of, sighting_key
from p2pledger.market.features.settlement.indexes import SETTLED_INSTRUCTIONS
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.holdings.packed import Page
from p2pledger.market.reading.days import calendar_of
from p2pledger.market.reading.indexes import SUBJECT_BYTES, stored_entries
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.parameters import DEFAULT_WINDOW_DAYS, Parameters
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.text.dates import DAY_MS
lazy from p2pledger.market.features.retention.instructions import are_listed

BUDGET: Final = 8_192
"""The cost budget of one block's retention sweep, where a row that the compiled core reads costs 1.

The last row may exceed it. From rules version 9 on, this is the ceiling of a block that follows no new rows.
"""
FIRST_BUDGET: Final = 1_024
"""The budget at the start of a round, and its growth in each hour: about 40 settled trades."""
_BUDGET_PER_NEW_ROW: Final = 16
"""What each new row adds to the ceiling, and to the budget for each hour of a round's age.

A settled trade adds about three rows, and retiring it costs about 25. So at the ceiling, a block retires two trades for
each new one.
"""
_HOUR_MS: Final = 3_600_000
_FAULT_COST: Final = BUDGET // 16
_MIN_INTERVAL_MS: Final = _HOUR_MS
_MAX_CALENDARS: Final = 256
_BATCH: Final = 64
"""The positions that an ordered pass takes at a time. Its bookmark moves by whole batches."""
_PASSES_PER_WINDOW: Final = 4
"""How often the retired identifiers are read in one duplicate window. An expired one has no effect while it waits."""
_SWEEP: Final = Sweep.key()


@cache
def _bookkeeping_kinds() -> frozenset[int]:
    """Return the kinds of SHARED rows that are bookkeeping, not records. A block's retirement root leaves them out."""
    rows = (row for feature in FEATURES for row in feature.rows)
    return frozenset(row.kind for row in rows if issubclass(row, (Page, Sighting, Cancellation, PrivateId)))


def next_work_ms(state: Readable, block: BlockContext | None = None) -> int | None:
    """Return when the ledger next needs a block without transactions: for a scheduled task, or for the sweep.

    With the next block's ``block``, this includes the sweep that an upgrade of the rules starts in that block.
    """
    due_ms, plan = next_task_ms(state), _plan(state, parameters_in_force(state), block)
    return due_ms if plan is None else min(*plan.due_ms, U64_MAX if due_ms is None else due_ms)


def _kinds(block: BlockContext) -> list[Retention]:
    return [kind for kind in CATALOGUE.retentions if kind.gate is Gate.RETENTION or block.has(kind.gate)]


def _plan(state: Readable, parameters: Parameters, block: BlockContext | None = None) -> Sweep | None:
    """Return the sweep's schedule and progress, or None if retention is off.

    After the retention parameters have changed, or if the rules of ``block`` add a kind of row, the result is a new
    schedule in which every kind is due.
    """
    if not parameters.retention_days:
        return None
    count = len(CATALOGUE.retentions if block is None else _kinds(block))
    fresh = Sweep(parameters.retention_days, parameters.duplicate_window_days, (0,) * count)
    row = Books(state).row(Sweep, _SWEEP) or fresh
    is_current = (row.retention_days, row.duplicate_window_days) == (fresh.retention_days, fresh.duplicate_window_days)
    return row if is_current and (block is None or len(row.due_ms) == count) else fresh


def block_budget(age_ms: int, new_rows: int) -> int:
    """Return the sweep's budget under rules version 9, from the round's age and the rows added since its last block."""
    for_new_rows = _BUDGET_PER_NEW_ROW * new_rows
    growth = (FIRST_BUDGET + for_new_rows) * age_ms // _HOUR_MS
    return min(FIRST_BUDGET + growth, BUDGET + for_new_rows)


def _count_rows(branch: core.Branch, kinds: Sequence[Retention]) -> int:
    return sum(map(branch.count, {kind.row.table for kind in kinds}))


def _choose_budget(branch: core.Branch, block: BlockContext, plan: Sweep, kinds: Sequence[Retention]) -> int:
    if not block.has(Gate.SPREAD_SWEEP):
        return BUDGET
    age_ms = max(0, block.time_ms - plan.started_ms) if plan.started_ms else 0
    return block_budget(age_ms, max(0, _count_rows(branch, kinds) - plan.row_count) if plan.row_count else 0)


def run_sweep(branch: core.Branch, block: BlockContext, *, in_bulk: bool = True) -> SweepResult:
    """Retire finished records of the kinds that are due at the block's time, until the block's budget is spent."""
    plan = _plan(branch, block.spec.parameters, block)
    if plan is None or min(plan.due_ms) > block.time_ms:
        return NOT_SWEPT
    books = Books(branch)
    first_day = block.time_ms // DAY_MS - (plan.duplicate_window_days or DEFAULT_WINDOW_DAYS)
    books.put(Horizon, Horizon.key(), Horizon(max(horizon_day(books), first_day)))
    books.post(branch)
    kinds = _kinds(block)
    budget = _choose_budget(branch, block, plan, kinds)
    run = _Run(branch, block, kinds, budget, in_bulk and is_compiled(branch))
    while run.spent < budget and min(plan.due_ms) <= block.time_ms:
        plan = run.advance(plan)
    if plan.started_ms and block.has(Gate.SPREAD_SWEEP):
        plan = replace(plan, row_count=_count_rows(branch, kinds))
    retired = sorted(run.retired)
    books.put(Sweep, _SWEEP, plan)
    if retired:
        last = books.row(RetiredRoot, RetiredRoot.key())
        until_ms = max(run.until_ms, 0 if last is None else last.until_ms)
        root = RetiredRoot(block.height, len(retired), core.merkle_root(retired), until_ms)
        books.put(RetiredRoot, RetiredRoot.key(), root)
    books.post(branch)
    return SweepResult(run.spent, tuple(retired), tuple(run.faults), run.in_python)


def shifted_ms(calendar: CalendarRow, time_ms: int, days: int) -> int:
    """Return the same time of day ``days`` business days later, or earlier if ``days`` is negative.

    A time that is not on a business day counts as the start of the next business day.
    """
    today = calendar.day_of(time_ms)
    day = calendar.business_day_from(today)
    offset_ms = time_ms - calendar.time_ms(day, 0) if day == today else 0
    step = 1 if days > 0 else -1
    for _ in range(abs(days)):
        day += step
        while not calendar.is_business_day(day):
            day += step
    return min(calendar.time_ms(day, 0) + offset_ms, U64_MAX) if day >= 0 else 0


class _Run:
    """The sweep of one block."""

    def __init__(
        self, branch: core.Branch, block: BlockContext, kinds: Sequence[Retention], budget: int, in_bulk: bool
    ) -> None:
        self._branch, self._block, self._in_bulk = branch, block, in_bulk
        self._kinds, self._budget = kinds, budget
        self._earliest_ms = 0
        self._has_met_unexpired = False
        self._written: set[tuple[Table, bytes]] = set()
        self.spent = self.in_python = self.until_ms = 0
        self.retired: list[bytes] = []
        self.faults: list[Fault] = []

    @cached_property
    def _calendar(self) -> CalendarRow:
        return calendar_of(self._branch, limit=_MAX_CALENDARS)

    def advance(self, plan: Sweep) -> Sweep:
        """Sweep the first kind of row that is due, until its rows end or the budget is spent; return the new plan.

        If no round of sweeps is in progress, this starts one.
        """
        days, now_ms = plan.retention_days, self._block.time_ms
        if not plan.started_ms:
            before_ms = max(LONG_AGO_MS, shifted_ms(self._calendar, now_ms, -days))
            plan = replace(plan, started_ms=now_ms, before_ms=before_ms, earliest_ms=now_ms)
        started_ms, due_ms = plan.started_ms, list(plan.due_ms)
        number = next(number for number, time_ms in enumerate(due_ms) if time_ms <= started_ms)
        self._earliest_ms, self.until_ms = plan.earliest_ms, max(self.until_ms, plan.before_ms)
        kind = self._kinds[number]
        after = self._continue_pass(kind, plan)
        if after is not None:
            return replace(plan, earliest_ms=self._earliest_ms, after=after)
        self.spent += 1
        interval_days = 1
        if kind.row is RetiredIds and self._block.has(Gate.ORDERED_SWEEP):
            interval_days = max(1, (plan.duplicate_window_days or DEFAULT_WINDOW_DAYS) // _PASSES_PER_WINDOW)
        due_ms[number] = min((started_ms // DAY_MS + interval_days) * DAY_MS, U64_MAX)
        if self._earliest_ms < started_ms:
            ends_ms = shifted_ms(self._calendar, self._earliest_ms, days)
            due_ms[number] = min(due_ms[number], max(ends_ms, started_ms + _MIN_INTERVAL_MS))
        if min(due_ms) > started_ms:
            return Sweep(days, plan.duplicate_window_days, tuple(due_ms))
        return replace(plan, due_ms=tuple(due_ms), earliest_ms=started_ms, after=b"")

    def _continue_pass(self, kind: Retention, plan: Sweep) -> bytes | None:
        """Continue the pass over a kind. Return the last position done if the budget ran out, or None at the end."""
        if kind.row is Cancellation:
            return self._walk_in_order(kind, plan)
        if kind.row is not InstructionRow or not self._block.has(Gate.ORDERED_SWEEP):
            return self._walk(kind, plan.after, plan.before_ms)
        is_in_table = len(plan.after) == kind.row.table.key_width  # An entry of the index is shorter.
        if not is_in_table and are_listed(Books(self._branch)):
            return self._walk_in_order(kind, plan)
        after = self._walk(kind, plan.after if is_in_table else b"", plan.before_ms)
        if after is None:
            self._branch.put(Bookmark.table, Bookmark.key(bytes((kind.row.table,))), Bookmark().encode())
        return after

    def _walk(self, kind: Retention, after: bytes, before_ms: int) -> bytes | None:
        """Sweep all rows of a kind after a key."""
        table, prefix = kind.row.table, kind.row.prefix() if issubclass(kind.row, PartRow) else b""
        while self.spent < self._budget:
            if kind.is_in_core and self._in_bulk:
                after = self._in_core(table, after, before_ms)
                if self.spent >= self._budget:
                    break
            page = self._branch.scan(table, prefix, after or None, 1)
            if not page:
                return None
            key, value = page[0]
            if not self._in_python(kind, key, value, before_ms):  # A row that has changed is visited again.
                after = key
        return after

    def _walk_in_order(self, kind: Retention, plan: Sweep) -> bytes | None:
        """Sweep cancellations or settled instructions, the oldest first, up to the first that is not due."""
        key, day = Bookmark.key(bytes((kind.row.table,))), plan.started_ms // DAY_MS
        bookmark = Books(self._branch).row(Bookmark, key) or Bookmark()
        after = plan.after or (bookmark.after if bookmark.day == day else b"")
        self._has_met_unexpired = False
        while batch := self._next_positions(kind, after):
            while batch:
                if self.spent >= self._budget:
                    return after
                after = self._sweep_positions(kind, batch, plan.before_ms)
                if self._has_met_unexpired:
                    return None
                del batch[: batch.index(after) + 1]
            if self._earliest_ms == plan.started_ms:  # No row so far needs another visit today.
                self._branch.put(Bookmark.table, key, Bookmark(day, after).encode())
        return None

    def _next_positions(self, kind: Retention, after: bytes) -> list[bytes]:
        """Return the next keys of cancellations, or the next distinct entries of the index of settled instructions."""
        if kind.row is Cancellation:
            return [key for key, _ in self._branch.scan(kind.row.table, Cancellation.prefix(), after or None, _BATCH)]
        entries = stored_entries(self._branch, SETTLED_INSTRUCTIONS, after + b"\0")
        return [entry for entry, _ in islice(groupby(entries), _BATCH)]

    def _sweep_positions(self, kind: Retention, positions: list[bytes], before_ms: int) -> bytes:
        """Sweep as many positions as the compiled core can, or else the first. Return the last that is done."""
        table, first, is_key = kind.row.table, positions[0], kind.row is Cancellation
        if kind.is_in_core and self._in_bulk and (done := self._in_core(table, b"", before_ms, b"".join(positions))):
            return done
        for key, _ in list(queries.rows(self._branch, table, first if is_key else first[SUBJECT_BYTES:])):
            value = self._branch.get(table, key)  # It may have left with the previous row.
            if value and (is_key or first in self._entries_of(key, value)):
                self._in_python(kind, key, value, before_ms)
        return first

    def _entries_of(self, key: bytes, value: bytes) -> set[bytes]:
        return SETTLED_INSTRUCTIONS.entries_of(Books(self._branch), key, decode_row(InstructionRow, value))

    def _in_python(self, kind: Retention, key: bytes, value: bytes, before_ms: int) -> bool:
        """Sweep one row by its feature's rules, and return whether that changed the state."""
        self.in_python += 1
        try:
            books, cost = self._visit(kind, key, value, before_ms)
        except Exception as error:
            item, is_final = f"retention of {kind.row.__name__}", self._in_bulk or not kind.is_in_core
            self.faults.append(contain(error, self._block, item, key, is_final=is_final))
            books, cost = None, _FAULT_COST
        self.spent += cost
        if books is not None:
            self._post(books)
        return books is not None

    def _in_core(self, table: Table, after: bytes, before_ms: int, entries: bytes = b"") -> bytes:
        """Let the compiled core sweep rows until it reaches one that needs Python. Return the last position done."""
        time_ms, budget = self._block.time_ms, self._budget - self.spent
        cost, after, earliest_ms, retired = self._branch.sweep(table, after, time_ms, before_ms, budget, entries)
        self.spent += cost
        self._earliest_ms = min(self._earliest_ms, earliest_ms)
        self.retired += retired
        return after

    def _visit(self, kind: Retention, key: bytes, value: bytes, before_ms: int) -> tuple[Books | None, int]:
        """Retire one row if its retention period has ended. Return the pending writes, or None, and the cost."""
        books, block, table = Books(self._branch), self._block, kind.row.table
        row, unit = decode_row(kind.row, value), 1 if kind.is_in_core else ROW_COST
        finished_ms, seen = kind.finished_ms(books, key, row), b""
        if finished_ms is None:
            return None, unit
        if finished_ms == 0:
            seen = sighting_key(table, key, value)
            if (sighting := books.row(Sighting, seen)) is None:
                books.put(Sighting, seen, Sighting(int(table), key, block.time_ms))
                return books, ROW_COST
            finished_ms = sighting.time_ms
        if finished_ms > before_ms:
            self._has_met_unexpired = True
            self._earliest_ms = min(self._earliest_ms, finished_ms)
            return None, ROW_COST if seen else unit
        cost = unit * (1 + kind.retire(books, block, key, row))
        books.encode_rows()
        if not any(data != self._branch.get(*where) for where, data in _writes(books).items()):
            if finished_ms > max(LONG_AGO_MS, before_ms - DAY_MS):  # Whatever needs it is likely to retire soon.
                self._earliest_ms = min(self._earliest_ms, finished_ms)
            return None, cost
        if seen and books.read(table, key) != value:
            books.put(Sighting, seen, None)
        return books, cost

    def _post(self, books: Books) -> None:
        """Apply the writes for one swept row, and collect a Merkle leaf for each deleted record.

        A row that this sweep wrote gets no leaf, because the index rebuilds the leaves from the parent block's state.
        """
        for (table, key), data in _writes(books).items():
            is_record = table is not Table.SHARED or key[0] not in _bookkeeping_kinds()
            if data is not None:
                self._written.add((table, key))
            elif is_record and (table, key) not in self._written and (value := self._branch.get(table, key)):
                self.retired.append(leaf_of(table, key, value))
        books.post(self._branch)


def _writes(books: Books) -> Mapping[tuple[Table, bytes], bytes | None]:
    return {(table, key): books.read(table, key) for table, key in books.written_keys()}
