"""Runs the scheduled tasks at the start of a block, within a budget.

    decide and enact the proposals that are due
    end the record dates that are due
    while the first task is due at the block's time, and budget remains:
        dequeue it; run its handler in separate books; add its cost

The first task always runs, the last may exceed the budget, and the rest carry over to the next block. A task that a
handler schedules for a time already reached runs in the same block, if budget remains.

A task has no receipt, so its handler records success or failure in the task's own object and never refuses. A refusal
is a bug: the task's writes are discarded, the queue continues, and the node logs the fault.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from p2pledger import core
from p2pledger.ledger.books import Books
from p2pledger.ledger.market.catalogue import HANDLERS
from p2pledger.ledger.market.conditions.corporate_actions import end_record_days
from p2pledger.ledger.market.feature import Handler
from p2pledger.ledger.market.features.governance.progress import advance_proposals
from p2pledger.ledger.market.features.netting.closing import (
    pay_out_before_record_days,
)
from p2pledger.ledger.market.holdings.due import DueItem
from p2pledger.ledger.market.holdings.movement import MovedInBulk
from p2pledger.ledger.rule import BlockContext, Refused
from p2pledger.ledger.tables import Table

__all__ = ["HANDLERS", "NOTHING_DUE", "DueDone", "Handler", "run_due"]


@dataclass(frozen=True, slots=True)
class DueDone:
    """What due work cost in a block, and the items whose handlers refused, which never happens."""

    cost: int
    dropped: tuple[DueItem, ...] = ()
    told: tuple[object, ...] = ()
    """What handlers had to say beside the rows that they wrote (``ledger/report.py``)."""


NOTHING_DUE: Final = DueDone(0)


def run_due(branch: core.Branch, place: BlockContext, *, in_bulk: bool = True) -> DueDone:
    """Does what is due at the block's time. In bulk the core settles what is plain, and the handlers do the rest."""
    first = Books(branch)
    advance_proposals(first, place)
    pay_out_before_record_days(first, place)
    end_record_days(first, place)
    first.post(branch)
    budget = place.spec.parameters.due_per_block
    spent = 0
    dropped: list[DueItem] = []
    told: list[object] = first.told
    while spent < budget:
        if in_bulk:
            cost, settled = branch.settle_due(place.height, place.time_ms, budget - spent, place.rules_version)
            if cost:
                told.append(MovedInBulk(settled))
                spent += cost
                continue
        page = branch.scan(Table.DUE, limit=1)
        if not page:
            break
        key = page[0][0]
        item = DueItem.of(key)
        if item.time_ms > place.time_ms:
            break
        branch.delete(Table.DUE, key)
        books = Books(branch)
        try:
            cost = HANDLERS[item.kind](books, place, item.reference)
        except Refused:
            cost = 1
            dropped.append(item)
        else:
            books.post(branch)
            told += books.told
        spent += max(1, cost)
    return DueDone(spent, tuple(dropped), tuple(told))
