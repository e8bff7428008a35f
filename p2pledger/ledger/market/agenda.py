"""The agenda: does what is due, first in a block, within a budget.

    decide and enact the proposals whose time has come
    end the record days whose time has come
    while the first item's time is not after the block's, and the budget is not spent:
        take it out of the queue; let its handler do it in books of its own; add its cost

The first item always runs, the last may exceed the budget, and the rest carries over to the next block. What a handler
puts into the queue for a time that has come is done in the same block, if the budget lasts.

A handler settles, expires or returns, and writes what came of it, success or failure, into its own object: nobody else
would hear of it. It therefore never refuses. One that does is a fault of this program: the item's books are dropped,
and with them everything that it did; the queue goes on, and the node says so in its log.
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
