"""Runs the scheduled tasks at the start of a block, within a budget.

    retire finished records, on a separate budget (``sweep.py``)
    decide and enact the proposals that are due
    end the record dates that are due; if some remain, stop here and defer the block's transactions
    while the first task is due at the block's time, and budget remains:
        dequeue it; run its handler in separate books; add its cost
    run the application's due wake-ups likewise, on a separate budget (``conditions/wake_up_queue.py``)

The first task always runs, the last may exceed the budget, and the rest carry over to the next block. A task that a
handler schedules for a time already reached runs in the same block, if budget remains.

A task has no receipt, so its handler records success or failure in the task's own object and never refuses. A refusal
or another error is a fault (``market/containment.py``): the task's writes are discarded, the task is parked, and the
queue continues. Before rules version 5 a task that refuses is dropped, and other errors stop the node.

A task that has to wait for an asset's closed register (``conditions/reorganisations.py``) is undone too, and postponed
until that register reopens.

A market-wide stop postpones the tasks of business in the same way (``features/orders/stop.py``).

Proposals and record dates run together. If they fault, they are repeated one proposal and one record date at a time,
so that only the faulty one is undone: a proposal fails, and a record date is parked.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.outcome import NO_TASKS_RUN, Fault, ScheduledTasksResult
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.catalogue import CATALOGUE, HANDLERS, run_hooks_before_tasks
from p2pledger.market.conditions.corporate_actions import is_record_date_overdue, require_action
from p2pledger.market.conditions.debts import reserve_returned
from p2pledger.market.conditions.reorganisations import (
    closed_before,
    conversion_of,
    converting_among,
    must_wait,
    put_conversion,
)
from p2pledger.market.conditions.wake_up_queue import move_wake_ups, next_task_ms, next_wake_up_ms, take_wake_up
from p2pledger.market.containment import BULK_TASKS, contain, is_compiled, is_rule_fault, suppress_rule_errors
from p2pledger.market.features.corporate_actions.record_dates import (
    detach_record_dates,
    end_record_dates,
    hold_parked,
)
from p2pledger.market.features.faults.parties import parties_of
from p2pledger.market.features.governance import progress
from p2pledger.market.features.orders.stop import resume_market
from p2pledger.market.features.orders.sums import begin_summing
from p2pledger.market.features.settlement.matching.rekeying import (
    begin_matching_upgrade,
    begin_price_upgrade,
    begin_terms_upgrade,
)
from p2pledger.market.holdings.backlog import backlog_of, note_block
from p2pledger.market.holdings.bulk_tasks import TaskBooks
from p2pledger.market.holdings.due import DueItem, DueKind, Parked, next_due_ms, park, postpone
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import MovedInBulk
from p2pledger.market.holdings.stop import current_stop
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.market.steps import WAKE_UP_STEPS_PER_MS
from p2pledger.market.sweep import run_sweep
from p2pledger.primitives.chain.versions import Gate
lazy from p2pledger.market.features.obligations.collection import claimed_action
lazy from p2pledger.market.features.repo.income import owed_action
lazy from p2pledger.market.features.settlement.actions.market_claims import claims_of
lazy from p2pledger.market.features.settlement.fails.corrections import upgrade_penalties

_MAX_FAULTS: Final = 16
"""A block runs at most this many tasks that fault.

Their real cost is unknown, so each is charged an equal share of the block's budget.
"""
_EARLIER_WORK: Final = frozenset(
    {
        DueKind.RECORD_DATE,
        DueKind.RECORD_HOLDERS,
        DueKind.REORGANISE,
        DueKind.COUNT_HOLDERS,
        DueKind.MERGE_HOLDER,
        DueKind.CERTIFY_HOLDERS,
        DueKind.OFFERING,
        DueKind.SALE,
    }
)
"""The kinds of task that still run while an asset's register is closed and waits for its reorganisation.

The reorganisation may depend on these tasks, and none of them starts a delivery. Those of a stop run too.
"""
_RELEASING: Final = frozenset({DueKind.REORGANISE, DueKind.PAY_HOLDERS, DueKind.RECORD_DATE})
"""The kinds of task whose completion may unblock a record date that was waiting to be processed."""


def run_due(branch: core.Branch, block: BlockContext, *, in_bulk: bool = True) -> ScheduledTasksResult:
    """Retire finished records, and run the tasks that are due at the block's time.

    With ``in_bulk``, the compiled core runs the simple tasks.
    """
    swept = run_sweep(branch, block, in_bulk=in_bulk)
    done = _run_tasks(branch, block, in_bulk)
    return replace(done, faults=swept.faults + done.faults, swept=swept) if swept.cost else done


def _run_tasks(branch: core.Branch, block: BlockContext, in_bulk: bool) -> ScheduledTasksResult:
    run = _Run(branch, block, in_bulk and is_compiled(branch))
    books = Books(branch)
    if begin_matching_upgrade(books, block):  # Also in a stop, which a transaction of this block may end.
        upgrade_penalties(books, block)
        books.post(branch)
        books = Books(branch)
    for begin_upgrade in (begin_terms_upgrade, begin_price_upgrade):
        if begin_upgrade(books, block):
            books.post(branch)
            books = Books(branch)
    if (stop := current_stop(books)) is not None:
        has_ended = stop.until_ms < block.time_ms
        is_resumed = has_ended and resume_market(books, block, stop)
        books.post(branch)
        if not is_resumed:
            return _run_in_stop(branch, block, run, is_resuming=has_ended)
    waited_since_ms = next_due_ms(branch)  # Before this block schedules tasks at earlier times.
    run.open_block()
    books = Books(branch)
    run_hooks_before_tasks(books, block)
    if not books.is_empty(Table.ORDERS_OVER):
        begin_summing(books, block)  # For orders of an earlier rules version.
    books.post(branch)
    budget = block.spec.parameters.due_per_block
    first_due_ms = next_task_ms(branch)
    is_idle = first_due_ms is None or first_due_ms > block.time_ms
    if is_idle and not run.told and not run.dropped and not run.faults and backlog_of(books) is None:
        return NO_TASKS_RUN
    spent, wake_up_cost = budget, 0
    if not _is_paused(branch, block):
        spent = _run_queue(branch, block, run, budget, in_bulk)
        if next_wake_up_ms(branch) is not None:
            wake_up_cost, released_cost = _run_wake_ups(branch, block, run, budget - spent, in_bulk)
            spent += released_cost
    if block.has(Gate.NO_FAULT_NO_PENALTY):
        books = Books(branch)
        note_block(books, block, waited_since_ms, next_due_ms(branch))
        books.post(branch)
    return ScheduledTasksResult(
        spent,
        tuple(run.dropped),
        tuple(run.told),
        tuple(run.faults),
        defers_transactions=_is_paused(branch, block),
        wake_up_cost=wake_up_cost,
    )


def _run_queue(branch: core.Branch, block: BlockContext, run: _Run, budget: int, in_bulk: bool) -> int:
    """Run the due tasks of DUE within a budget, and return their cost."""
    spent = 0
    while spent < budget and not run.is_paused:
        if in_bulk:
            cost, settled = branch.settle_due(block.height, block.time_ms, budget - spent, block.rules_version)
            if cost:
                run.told.append(MovedInBulk(settled))
                spent += cost
                continue
        page = branch.scan(Table.DUE, limit=1)
        if not page:
            break
        key = page[0][0]
        item = DueItem.of(key)
        if item.time_ms > block.time_ms:
            break
        if item.kind is DueKind.WAKE_APPLICATION and block.has(Gate.NUMBERED_WAKE_UPS):
            spent += move_wake_ups(branch)
            continue
        branch.delete(Table.DUE, key)
        spent += run.task(item)
        spent += run.end_released_dates(item)
    return spent


def _run_wake_ups(branch: core.Branch, block: BlockContext, run: _Run, left: int, in_bulk: bool) -> tuple[int, int]:
    """Run the due wake-ups within their budgets. Return their cost, and that of the tasks which they have released.

    A wake-up's payment may make a task of the ledger due. That runs next, within the budget ``left``.
    """
    parameters, now = block.spec.parameters, block.time_ms.to_bytes(8)
    max_steps, cost, spent = WAKE_UP_STEPS_PER_MS * parameters.view_timeout_ms, 0, 0
    while not run.is_paused:
        page = branch.scan(Table.DUE, b"", None, 1)
        first_task = page[0][0] if page else b""
        if first_task and first_task[:8] <= now and spent < left:
            spent += _run_queue(branch, block, run, left - spent, in_bulk)
            if next_wake_up_ms(branch) is None:  # One of them may have begun a migration.
                break
            continue
        has_room = cost < parameters.due_per_block and block.steps.by_tasks < max_steps
        if not has_room or (item := take_wake_up(branch, block.time_ms, first_task)) is None:
            break
        cost += run.task(item)
    return cost, spent


def _run_in_stop(branch: core.Branch, block: BlockContext, run: _Run, *, is_resuming: bool) -> ScheduledTasksResult:
    """Run the tasks that are allowed during a market-wide stop, and postpone the others.

    With ``is_resuming``, postponed tasks are being put back into the queue, and no task runs.
    """
    run.open_block()
    budget, is_paused = block.spec.parameters.due_per_block, _is_paused(branch, block)
    spent = budget if is_resuming or is_paused else 0
    while spent < budget and not run.is_paused and (page := branch.scan(Table.DUE, limit=1)):
        item = DueItem.of(page[0][0])
        if item.time_ms > block.time_ms:
            break
        branch.delete(Table.DUE, page[0][0])
        if item.kind in CATALOGUE.open_tasks or _is_converting(Books(branch), block, item):
            spent += run.task(item)
            spent += run.end_released_dates(item)
        else:
            spent += run.postpone(item, 1)
    is_paused = is_resuming or is_paused or run.is_paused
    return ScheduledTasksResult(spent, (), tuple(run.told), tuple(run.faults), defers_transactions=is_paused)


def _is_converting(books: Books, block: BlockContext, item: DueItem) -> bool:
    """Return whether the task continues a reorganisation that has begun to convert holdings.

    Such a task runs even during a market-wide stop. Otherwise the asset's register would stay closed, and refuse
    operations that a stop allows.
    """
    is_task = item.kind is DueKind.REORGANISE and block.has(Gate.WAITING_ACTIONS_STAY_LOCAL)
    return is_task and conversion_of(books, item.reference) is not None


def awaited_register(before: Books, books: Books, block: BlockContext, item: DueItem) -> bytes | None:
    """Return the asset whose closed register a task must wait for, or None if the task need not wait.

    The writes of a task that must wait are discarded. ``before`` is the state before the task. Before rules version 6
    the asset is not identified, and the result is empty bytes.
    """
    if not block.has(Gate.WAITING_ACTIONS_STAY_LOCAL):
        return b"" if must_wait(books) else None
    if not (closed := books.assets_read(AssetFlag.CLOSED)):
        return None
    closed.sort()
    if asset := converting_among(before, closed, item.reference if item.kind is DueKind.REORGANISE else b""):
        return asset
    if item.kind in _EARLIER_WORK or item.kind in CATALOGUE.open_tasks or books.is_closing_cycle:
        return None
    return closed_before(before, closed, _first_due_ms(before, block, item)) or None


def _first_due_ms(books: Books, block: BlockContext, item: DueItem) -> int:
    """Return the time from which a task counts as due.

    A payment to holders counts from the action's payment time, however late it runs. So do the market claims and the
    debts of repos that pass it on. Otherwise rights could lapse with a holder that had no chance to deliver them.
    """
    if item.kind is DueKind.PAY_HOLDERS:
        return require_action(books, item.reference).pay_ms
    if item.kind is DueKind.PAY_CLAIMS:
        return min([item.time_ms, *(action.pay_ms for _, action, _ in claims_of(books, item.reference))])
    if item.kind is DueKind.COLLECT_DEBTS and (action := claimed_action(books, item.reference)):
        return min(item.time_ms, action.pay_ms)
    if item.kind is DueKind.REPO_DEBT and block.has(Gate.DELAYED_RIGHTS_PASS_ON):
        if action := owed_action(books, item.reference):
            return min(item.time_ms, action.pay_ms)
    return item.time_ms


def _is_paused(branch: core.Branch, block: BlockContext) -> bool:
    return block.has(Gate.PAGED_RECORD_DATES) and is_record_date_overdue(Books(branch), block)


class _Run:
    """Runs one block's tasks in Python.

    ``core_declines`` means that the compiled core has already been offered each task, and has left it to Python.
    """

    def __init__(self, branch: core.Branch, block: BlockContext, core_declines: bool) -> None:
        self._branch, self._block, self._core_declines = branch, block, core_declines
        self.is_paused = False
        self.told: list[object] = []
        self.dropped: list[DueItem] = []
        self.faults: list[Fault] = []

    def _post(self, books: Books) -> None:
        if books.report_entries:
            reserve_returned(books, self._block, books.report_entries)
        books.post(self._branch)
        self.told += books.report_entries

    def open_block(self) -> None:
        """Advance the proposals and end the record dates that are due. Their timers are not in the task queue."""
        books = Books(self._branch)
        try:
            progress.advance_proposals(books, self._block)
            end_record_dates(books, self._block)
            self._post(books)
        except Exception as error:
            joint = contain(error, self._block, "timers", b"")
        else:
            return
        for timer in progress.reached_timers(Books(self._branch), self._block):
            self._proposal(timer)
        books = Books(self._branch)
        progress.request_next_block(books, self._block)
        self._end_dates_singly(books, joint)

    def end_released_dates(self, item: DueItem) -> int:
        """End the record dates that were waiting for the task ``item``, and return the cost.

        If overdue record dates remain, no further task runs in this block.
        """
        if item.kind not in _RELEASING or not _is_paused(self._branch, self._block):
            return 0
        books, cost = Books(self._branch), 0
        if self._block.has(Gate.EVENTS_IN_DATE_ORDER):
            try:
                cost = end_record_dates(books, self._block)
                self._post(books)
            except Exception as error:
                self._end_dates_singly(Books(self._branch), contain(error, self._block, "timers", b""))
            self.is_paused = _is_paused(self._branch, self._block)
        else:
            self.is_paused = item.kind is DueKind.REORGANISE
        return cost

    def _end_dates_singly(self, books: Books, joint: Fault) -> None:
        record_dates = detach_record_dates(books, self._block)
        self._post(books)
        for item in record_dates:
            self.task(item)
        self.faults = self.faults or [joint]

    def _proposal(self, timer: bytes) -> None:
        books = Books(self._branch)
        try:
            progress.advance_timer(books, self._block, timer)
            books.encode_rows()
        except Exception as error:
            self.faults.append(contain(error, self._block, "proposal", timer[9:17]))
            books = Books(self._branch)
            progress.fail_proposal(books, self._block, timer)
        self._post(books)

    def task(self, item: DueItem, *, in_bulk: bool = True) -> int:
        """Run a task that has left the queue, and return its cost."""
        books, block = TaskBooks(self._branch, uses_core=in_bulk and self._core_declines), self._block
        try:
            cost = max(1, HANDLERS[item.kind](books, block, item.reference))
            books.encode_rows()
        except Exception as error:
            if books.used_core and (isinstance(error, Refused) or is_rule_fault(error)):
                return self._by_rule_alone(item, books)
            if isinstance(error, Refused) or is_rule_fault(error):
                if (asset := awaited_register(Books(self._branch), books, block, item)) is not None:
                    return self.postpone(item, 1, asset)
            if isinstance(error, Refused) and not block.has(Gate.FAULTS_ARE_CONTAINED):
                self.dropped.append(item)
                return 1
            is_final = self._core_declines or not (item.kind in BULK_TASKS or books.has_runs)
            self.faults.append(contain(error, block, item.kind.name.lower(), item.reference, is_final=is_final))
            books = TaskBooks(self._branch, uses_core=False)
            cost = -(-block.spec.parameters.due_per_block // _MAX_FAULTS)
            park(books, item, Parked(block.height, block.time_ms, _parties_or_none(books, item)))
            if item.kind is DueKind.RECORD_DATE and block.has(Gate.EVENTS_IN_DATE_ORDER):
                _hold_if_possible(books, block, item)
        else:
            if (asset := awaited_register(Books(self._branch), books, block, item)) is not None:
                return self._by_rule_alone(item, books) if books.used_core else self.postpone(item, cost, asset)
        self._post(books)
        return cost

    def _by_rule_alone(self, item: DueItem, books: TaskBooks) -> int:
        """Undo a task, and run it again in Python alone.

        The compiled core did part of the first attempt, but only the Python rule may decide that a task fails or waits.
        """
        books.undo_runs()
        return self.task(item, in_bulk=False)

    def postpone(self, item: DueItem, cost: int, asset: bytes = b"") -> int:
        books = Books(self._branch)
        postpone(books, item, asset)
        if asset and item.kind is DueKind.REORGANISE and (conversion := conversion_of(books, item.reference)):
            put_conversion(books, self._block, item.reference, replace(conversion, waits_for=asset))
        self._post(books)
        return cost


def _hold_if_possible(books: Books, block: BlockContext, item: DueItem) -> None:
    """Close the register of an asset whose record-date task has faulted and was parked.

    If closing faults too, the register stays open.
    """
    mark = books.savepoint()
    with suppress_rule_errors(lambda _: True):
        hold_parked(books, block, item.reference)
        books.encode_rows()
        mark = books.savepoint()
    books.roll_back_to(mark)  # This undoes only an attempt that has failed.


def _parties_or_none(books: Books, item: DueItem) -> tuple[bytes, ...]:
    """Return the parties that a faulted task concerns, or an empty tuple if looking them up faults too.

    Operators see the task in either case.
    """
    try:
        return parties_of(CATALOGUE, books, item)
    except Exception as error:
        if not is_rule_fault(error):
            raise
        return ()
