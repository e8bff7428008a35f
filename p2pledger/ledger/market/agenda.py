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

from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final, Protocol

from p2pledger import core
from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.corporate_actions import end_record_days
from p2pledger.ledger.market.features.contracts.execution import execute_contract
from p2pledger.ledger.market.features.contracts.margin import call_margin
from p2pledger.ledger.market.features.corporate_actions.bonds import service_bond
from p2pledger.ledger.market.features.corporate_actions.servicing import pay_holders, record_holders
from p2pledger.ledger.market.features.drafts.rules import expire_draft
from p2pledger.ledger.market.features.escrow.rules import expire_escrow
from p2pledger.ledger.market.features.governance.progress import advance_proposals, wake
from p2pledger.ledger.market.features.netting.closing import (
    close_cycle,
    close_out_member,
    pay_out_before_record_days,
    settle_or_net,
)
from p2pledger.ledger.market.features.offers.rules import expire_offer
from p2pledger.ledger.market.features.orders.rules import expire_order
from p2pledger.ledger.market.features.payments.rules import retry_payment
from p2pledger.ledger.market.features.recovery.rules import change_guardians, complete_recovery
from p2pledger.ledger.market.features.repo.income import collect_debt
from p2pledger.ledger.market.features.repo.legs import settle_repo
from p2pledger.ledger.market.features.repo.margin import value_agreement
from p2pledger.ledger.market.features.settlement.agreement import expire_instruction
from p2pledger.ledger.market.features.settlement.credit.commitments import return_due
from p2pledger.ledger.market.features.settlement.fails.collection import collect_penalties
from p2pledger.ledger.market.features.settlement.fails.penalties import assess_penalties
from p2pledger.ledger.market.features.settlement.market_claims import pay_claims
from p2pledger.ledger.market.holdings.due import DueItem, DueKind
from p2pledger.ledger.market.holdings.movement import MovedInBulk
from p2pledger.ledger.rule import BlockContext, Refused
from p2pledger.ledger.tables import Table

__all__ = ["HANDLERS", "NOTHING_DUE", "DueDone", "Handler", "run_due"]


class Handler(Protocol):
    """Does one item, and says what it cost: settled legs, at least 1."""

    def __call__(self, books: Books, place: BlockContext, reference: bytes, /) -> int: ...


HANDLERS: Final[Mapping[DueKind, Handler]] = MappingProxyType(
    {
        DueKind.SETTLE: settle_or_net,
        DueKind.RECYCLE: settle_or_net,
        DueKind.CYCLE: close_cycle,
        DueKind.DEFAULT: close_out_member,
        DueKind.ASSESS_PENALTIES: assess_penalties,
        DueKind.COLLECT_PENALTIES: collect_penalties,
        DueKind.OFFER_EXPIRY: expire_offer,
        DueKind.ESCROW_EXPIRY: expire_escrow,
        DueKind.DRAFT_EXPIRY: expire_draft,
        DueKind.RECOVERY: complete_recovery,
        DueKind.GUARDIANS: change_guardians,
        DueKind.ORDER_EXPIRY: expire_order,
        DueKind.PAYMENT_RETRY: retry_payment,
        DueKind.INSTRUCTION_EXPIRY: expire_instruction,
        DueKind.RECORD_HOLDERS: record_holders,
        DueKind.PAY_HOLDERS: pay_holders,
        DueKind.CONTRACT: execute_contract,
        DueKind.PAY_CLAIMS: pay_claims,
        DueKind.PROPOSAL: wake,
        DueKind.BOND: service_bond,
        DueKind.MARGIN: call_margin,
        DueKind.REPO: settle_repo,
        DueKind.REPO_MARGIN: value_agreement,
        DueKind.REPO_DEBT: collect_debt,
        DueKind.RETURN_COMMITTED: return_due,
    }
)
"""Who does what. Each domain adds its own."""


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
            cost, settled = branch.settle_due(place.height, place.time_ms, budget - spent)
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
