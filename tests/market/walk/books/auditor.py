"""Independent books of who owes whom, kept from operations, receipts, movements and rows. They call no ledger rule.

The report of a block does not say which scheduled task made a movement, so the auditor wraps the task handlers and
reads the rows before and after each. It also keeps the books under rules version 4, for the business that is open at an
upgrade. Findings under that version are its known faults: the books only forget the business concerned.
"""

from __future__ import annotations

import traceback
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from copy import copy
from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.market import agenda
from p2pledger.market.catalogue import HANDLERS, RULES
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.conditions.reorganisations import Converting
from p2pledger.market.execution import transition
from p2pledger.market.feature import Handler
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.history import report
from p2pledger.market.holdings.bulk_tasks import TaskBooks
from p2pledger.market.holdings.due import Due, DueItem, DueKind, Postponed
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.repos import CloseOutRepos
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from tests.market.walk.books.admissions import FrozenStakes, StakeAmounts, undescribed_issues
from tests.market.walk.books.ballots import Ballots
from tests.market.walk.books.board import Board
from tests.market.walk.books.bonus import Bonuses
from tests.market.walk.books.cap_table import CapTables
from tests.market.walk.books.channels import Channels
from tests.market.walk.books.charges import Charges
from tests.market.walk.books.company_records import CompanyRecords
from tests.market.walk.books.contracts import Contracts
from tests.market.walk.books.customers import Customers
from tests.market.walk.books.cut_offs import CutOffs
from tests.market.walk.books.cycles import Cycles
from tests.market.walk.books.debts import Debts
from tests.market.walk.books.escrows import escrow_openings
from tests.market.walk.books.event_order import EventOrder
from tests.market.walk.books.exchange import Exchange
from tests.market.walk.books.fixings import Fixings
from tests.market.walk.books.hash_locks import HashLocks
from tests.market.walk.books.income import Distribution, Income
from tests.market.walk.books.instructions import Instructions
from tests.market.walk.books.limits import Limits
from tests.market.walk.books.offerings import Offerings
from tests.market.walk.books.outturns import is_mandatory
from tests.market.walk.books.penalties import Penalties
from tests.market.walk.books.programs import Programs
from tests.market.walk.books.real_time import RealTime
from tests.market.walk.books.records import Block, Task, differences
from tests.market.walk.books.reorganisations import Reorganisations
from tests.market.walk.books.repos import Repos
from tests.market.walk.books.restrictions import Restrictions
from tests.market.walk.books.segregation import segregation
from tests.market.walk.books.seizures import Seizures
from tests.market.walk.books.sides import Sides
from tests.market.walk.books.stops import Stops
from tests.market.walk.confidential import Pools
from tests.market.walk.cross_ledger import Votes
from tests.market.walk.rscoin import Reserve

_AWAITED_REGISTER = agenda.awaited_register


def _has_tasks_left(before: Books, after: Books, time_ms: int) -> bool:
    """Return whether a block has left a task undone, apart from those that it scheduled for its own time."""
    for key, _ in after.rows(Due):
        if (due_ms := DueItem.of(key).time_ms) > time_ms:
            break
        if due_ms < time_ms or before.row(Due, key) is not None:
            return True
    return False


class Auditor:
    """The books of one stage. ``counts`` says how much they had to check, and ``ran`` has the last block's tasks."""

    def __init__(self, version: core.Version) -> None:
        self.counts: Counter[str] = Counter()
        self.ran: list[DueKind] = []
        self.has_runs = False
        """Whether the last block had holders for the core. The rule took them, because the books follow its journal."""
        self._debts, self._seizures = Debts(dict(Books(version).rows(Obligation))), Seizures()
        self._income, self._customers = Income(self.counts, self._seizures), Customers(self.counts, self._seizures)
        self._bonuses = Bonuses(self.counts)
        self._contracts, self._penalties = Contracts(self.counts), Penalties(self.counts)
        self._cycles, self._repos = Cycles(self.counts), Repos(self.counts)
        self._board, self._exchange = Board(self.counts), Exchange(self.counts)
        self._ballots = Ballots(self.counts)
        self._channels = Channels(self.counts)
        self._programs = Programs(self.counts)
        self._cap_tables, self._company_records = CapTables(self.counts), CompanyRecords(self.counts)
        self._offerings = Offerings(self.counts)
        self._pools = Pools(self.counts)
        self._votes = Votes(self.counts)
        self._rscoin = Reserve(self.counts)
        self._reorganisations = Reorganisations(self.counts, self._seizures)
        self._order = EventOrder(self.counts, self._reorganisations)
        self._item, self._awaited = None, None
        self._restrictions = Restrictions(self.counts)
        self._instructions = Instructions(self.counts)
        self._sides = Sides(self.counts)
        self._real_time = RealTime(self.counts)
        self._cut_offs = CutOffs(self.counts)
        self._stops = Stops(self.counts)
        self._charges = Charges(self.counts)
        self._limits = Limits(self.counts)
        self._frozen_stakes = FrozenStakes(self.counts)
        self._stake_amounts = StakeAmounts(self.counts)
        self._hash_locks = HashLocks(self.counts)
        self._fixings = Fixings(self.counts)
        close_out = SimpleNamespace(must_sign=RULES[CloseOutRepos].must_sign, execute=self._close_out)
        self._rules = {**RULES, CloseOutRepos: close_out}
        self._handlers = {kind: partial(self._run, kind, handler) for kind, handler in HANDLERS.items()}
        self._findings: list[str] = []

    @contextmanager
    def watching(self, version: core.Version, time_ms: int, rules_version: int) -> Iterator[None]:
        """Follow the tasks, record dates and close-outs of one execution of a block."""
        self.ran.clear()
        self.has_runs = False
        self._take_registers(time_ms, Books(version), rules_version)
        run_task = agenda._Run.task

        def task(run, item, **options):
            self._item = item
            return run_task(run, item, **options)

        # The assets that a task has read decide whether it waits, and the books read more of them.
        hooks = {"HANDLERS": self._handlers, "awaited_register": lambda *_: self._awaited}
        hooks["end_record_dates"] = partial(self._end_record_dates, agenda.end_record_dates)
        with (
            patch.multiple(agenda, **hooks),
            patch.object(agenda._Run, "task", task),
            patch.object(transition, "RULES", self._rules),
        ):
            yield

    def _take_registers(self, time_ms: int, books: Books, rules_version: int) -> None:
        def has_ended(row: ActionRow) -> bool:
            if rules_version >= 6:
                return row.record_ms <= time_ms and not self._order.may_wait(books, row)
            return row.record_ms <= time_ms and not self._reorganisations.holds_back(row.terms.asset, row.record_ms)

        self._income.take_registers(time_ms, books, has_ended, self._debts.open.values(), rules_version)
        self._customers.take_registers(books, has_ended)

    def _end_record_dates(self, end: Callable[[Books, BlockContext], int], books: Books, place: BlockContext) -> int:
        """Take the registers of the record dates that have waited, or that a late bond announces only now."""
        before = _snapshot(books)
        cost, ended = end(books, place), set()
        task = Task(None, b"", place.time_ms, before, books, [], [], books.savepoint())
        with self._containing():
            for key, was, row in task.changed(ActionRow) if place.rules_version >= 6 else ():
                if was is None and row.is_drawn:
                    self._income.actions[key[1:33]] = Distribution(row)
                    if row.terms.kind is not ActionKind.REDEMPTION:
                        self._customers.announced[key[1:33]] = row
                if row.status is not ActionStatus.ANNOUNCED:
                    ended.add(row.terms)
                    self._findings += self._order.ended(before, row)
            self._income.take_registers(
                place.time_ms, before, lambda row: row.terms in ended, self._debts.open.values(), place.rules_version
            )
            self._customers.take_registers(before, lambda row: row.terms in ended)
        return cost

    def _run(self, kind: DueKind, handler: Handler, books: TaskBooks, place: BlockContext, reference: bytes) -> int:
        self.ran.append(kind)
        before, earlier = _snapshot(books), Books(books._state)
        books.uses_core = False
        try:
            cost = handler(books, place, reference)
        finally:
            self._awaited = _AWAITED_REGISTER(earlier, books, place, self._item)
        if self._awaited is not None:
            self.counts["reorganisations: tasks that were postponed"] += 1
            return cost
        self.has_runs |= books.has_runs
        was, changes, written = self._debts.open, [], books.savepoint()
        if written.get(Obligation.table):
            self._debts.open = dict(books.rows(Obligation))
            changes = differences(was, self._debts.open)
        movements = [each for each in books.report_entries if isinstance(each, Movement)]
        task = Task(kind, reference, place.time_ms, before, books, movements, changes, written, place.rules_version)
        self.counts["changes of debts by scheduled tasks"] += len(task.debts)
        with self._containing():
            for book in (self._debts, self._income, self._contracts, self._customers, self._cycles, self._exchange):
                self._findings += book.task(task)
            self._findings += self._bonuses.task(task)
            self._findings += self._fixings.task(task)
            if place.rules_version >= 6:
                self._seizures.task(task)
            if place.rules_version >= 5:
                self._findings += self._repos.task(task)
            count = len(self._reorganisations.ended)
            self._findings += self._reorganisations.task(task, place)
            for claims in (each.claims for each in self._reorganisations.ended[count:] if each.claims):
                self._contracts.convert(claims.outturns)
            if kind is DueKind.REORGANISE and place.rules_version < 6:  # It may release record dates.
                self._take_registers(place.time_ms, books, place.rules_version)
        return cost

    def _close_out(self, books: Books, operation: CloseOutRepos, place: BlockContext) -> None:
        before, told = _snapshot(books), len(books.report_entries)
        RULES[CloseOutRepos].execute(books, operation, place)
        changes = differences(dict(before.rows(Obligation)), dict(books.rows(Obligation)))
        movements = [each for each in books.report_entries[told:] if isinstance(each, Movement)]
        if place.rules_version >= 5 and not books.assets_read(AssetFlag.CLOSED):
            with self._containing():
                task = Task(None, b"", place.time_ms, before, books, movements, changes, {})
                self._findings += self._repos.close_out(operation, task)

    @contextmanager
    def _containing(self) -> Iterator[None]:
        """Report an error in the books as their own. The ledger would take it for a fault of a rule."""
        try:
            yield
        except Exception:
            self._findings.append(f"the books failed: {traceback.format_exc()}")

    def findings(
        self,
        before: core.Version,
        outcome: Outcome,
        batches: Sequence[core.Columns],
        operations: Sequence[Operation],
        changed: Sequence[report.ChangedRow],
        place: BlockContext,
    ) -> list[str]:
        """Enter the block that was watched, and return a sentence for each fault in it."""
        after = outcome.version
        movements = list(report.movements(outcome, batches))
        begun = self._reorganisations.begun()
        sent = [columns.transaction(at) for columns in batches for at in range(columns.count)]
        block = Block(
            place.time_ms,
            place.rules_version,
            Books(before),
            Books(after),
            operations,
            [each.movement for each in movements],
            changed,
            has_backlog=_has_tasks_left(Books(before), Books(after), place.time_ms)
            or any(Books(after).rows(Converting))
            or (place.rules_version >= 6 and any(Books(after).rows(Postponed)))
            or bool(begun)
            or self._stops.covers(place.time_ms),
            transactions=[each.transaction for each in movements],
            task_movements=sum(each.transaction is None for each in movements),
            cancelled={each.terms.asset for each in begun if is_mandatory(each.terms)},
            converted=[each.claims.outturns for each in self._reorganisations.ended if each.claims],
            may_move=self._stops.may_move,
            deferred=[
                SignedTransaction.decode(data).transaction
                for data, receipt in zip(sent, outcome.receipts(), strict=True)
                if receipt.reason is Reason.BLOCK_FULL
            ],
        )
        self._contracts.enter(block)
        self._fixings.enter(block)
        self._seizures.block(block)
        self._bonuses.block(block)
        for book in (self._debts, self._income, self._customers, self._exchange):
            self._findings += book.block(block)
        self._findings += self._ballots.block(block)
        self._findings += self._reorganisations.block(block)
        self._findings += self._order.block(block)
        self._findings += self._programs.block(block)
        self._findings += self._board.block(block)
        self._findings += self._cap_tables.block(block)
        self._findings += self._company_records.block(block)
        self._findings += self._offerings.block(block)
        self._findings += self._pools.block(block)
        self._findings += self._votes.block(block)
        self._findings += self._rscoin.block(block)
        self._findings += segregation(block, self.counts)
        self._findings += self._restrictions.block(block)
        self._findings += self._instructions.block(block)
        self._findings += self._sides.block(block)
        self._findings += self._real_time.block(block)
        self._findings += self._penalties.block(block, place)
        self._findings += self._cut_offs.block(block, place)
        self._findings += self._stops.block(block)
        self._findings += self._charges.block(block)
        self._findings += self._limits.block(block)
        self._findings += self._channels.block(block, place.height, sent, outcome)
        self._findings += undescribed_issues(block, self.counts)
        if place.spec.engine in ("pos", "dpos"):
            self._findings += self._frozen_stakes.block(block)
        if place.spec.engine == "pos":
            self._findings += self._stake_amounts.block(block)
        self._findings += self._hash_locks.block(block)
        self._findings += escrow_openings(block, self.counts)
        found, self._findings = self._findings, []
        return found if place.rules_version >= 5 else []


def _snapshot(books: Books) -> Books:
    """Return books that go on reading what these read now."""
    before = copy(books)
    before.roll_back_to(books.savepoint())  # A journal of its own.
    return before
