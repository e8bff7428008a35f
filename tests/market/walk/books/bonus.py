"""Whoever buys from the ex-date of a bonus issue on, and gets the old units, owes the seller their bonus."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field

from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, Settlement
from p2pledger.market.holdings.due import DueKind
from tests.market.walk.books.income import spot_purchases
from tests.market.walk.books.outturns import Outturns, is_ex
from tests.market.walk.books.records import Block, Task, name


@dataclass
class Bonuses:
    counts: Counter[str]
    bought: defaultdict[bytes, list[tuple[bytes, bytes, int]]] = field(default_factory=lambda: defaultdict(list))
    """By action: (buyer, seller, units)."""
    owed: defaultdict[bytes, Counter] = field(default_factory=lambda: defaultdict(Counter))
    """By action: the debts that its conversion has made, by debtor, creditor and asset."""
    seen: set[bytes] = field(default_factory=set)
    """The settled instructions that have been counted."""

    def task(self, task: Task) -> Iterator[str]:
        if task.kind is DueKind.REORGANISE:
            for row, change in task.debts:
                if row.reference == task.reference:
                    self.owed[task.reference][row.debtor, row.creditor, row.asset] += change
            for key, was, row in task.changed(ActionRow):
                if row.terms.ex_day and row.status is ActionStatus.PAID and was.status is not ActionStatus.PAID:
                    yield from self._reconcile(
                        task.after, task.after.row(Reorganisation, Reorganisation.key(key[1:33]))
                    )
        else:
            self._note_settlements(task, task.time_ms)

    def block(self, block: Block) -> None:
        for terms, ex_ms in _gone_ex(block.after, block.time_ms):
            self.bought[terms.id] += spot_purchases(block, terms.asset, ex_ms)
        self._note_settlements(block, block.time_ms)

    def _note_settlements(self, changes: Block | Task, time_ms: int) -> None:
        for terms, _ in _gone_ex(changes.after, time_ms):
            for key, was, row in changes.changed(InstructionRow):
                is_settled = row and row.is_principal and row.settlement is Settlement.SETTLED
                is_new = not (was and was.settlement is Settlement.SETTLED) and key not in self.seen
                if is_settled and is_new and is_ex(terms, row.trade_day):
                    legs = [leg for _, leg in changes.after.rows(LegRow, key) if leg.asset == terms.asset]
                    self.bought[terms.id] += [(leg.taker, leg.giver, leg.amount) for leg in legs]
                    self.seen.update([key] if legs else ())

    def _reconcile(self, books, row: Reorganisation) -> Iterator[str]:
        outturns, due = Outturns.of(row.terms, books), Counter()
        for buyer, seller, units in self.bought.pop(row.terms.id, ()):
            self.counts["purchases without the bonus"] += 1
            due.update({(buyer, seller, asset): gain for asset, gain in outturns.exchanged(units).items()})
        owed = self.owed.pop(row.terms.id, Counter())
        for each in due.keys() | owed.keys():
            if due[each] != owed[each]:
                yield f"{name(each[0])} owes {name(each[1])} a bonus of {owed[each]} instead of {due[each]}"


def _gone_ex(books, time_ms):
    for key, row in books.rows(Reorganisation):
        action = books.row(ActionRow, ActionRow.key(key[1:33]))
        if is_ex(row.terms, row.terms.record_day) and action.ex_ms <= time_ms and action.status < ActionStatus.PAID:
            yield row.terms, action.ex_ms
