"""Charges large operations to the budget of a block's scheduled tasks (``ledger/capacity.py``)."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Holding
from p2pledger.market.conditions.holders import MAX_COUNTED
from p2pledger.market.features.instruments.holder_rules import HOLDING_PAGE
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import LEGS_IN_BASE_COST
from p2pledger.primitives.market.instructions import (
    MAX_LEGS,
    AddLegs,
    Affirm,
    Cancel,
    KeepInstruction,
    LockInstruction,
    Settle,
)
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

_HOLDERS_A_UNIT: Final = 10


@dataclass(slots=True)
class DueBudget:
    """The part of a block's budget for scheduled tasks (``due_per_block``) that is left for large operations.

    As with scheduled tasks, the last operation may exceed it. The compiled core leaves all large operations to Python,
    so the count is the same with either core.
    """

    left: int

    def take(self, books: Books, operation: Operation, taken: int, rules_version: int) -> int:
        """Charge an operation, and return the transaction's cost so far: ``taken`` plus this operation's."""
        if isinstance(operation, AddLegs | Affirm | Cancel | KeepInstruction | LockInstruction | Settle):
            row = books.row(InstructionRow, operation.instruction)
            if row is None or row.leg_count <= LEGS_IN_BASE_COST:
                return taken
            self._require_some(taken)
            cost = row.leg_count
        elif isinstance(operation, SetHolderRules):
            self._require_some(taken)
            most = HOLDING_PAGE if Gate.PAGED_HOLDER_COUNTS.applies(rules_version) else MAX_COUNTED
            cost = 1 + sum(1 for _ in islice(books.rows(Holding, operation.asset), most)) // _HOLDERS_A_UNIT
        else:
            return taken
        self.left -= cost
        if taken + cost > MAX_LEGS:
            raise Refused(Reason.NOT_PERMITTED, "large operations need transactions of their own")
        return taken + cost

    def _require_some(self, taken: int) -> None:
        if not taken and self.left <= 0:
            raise Refused(Reason.BLOCK_FULL)
