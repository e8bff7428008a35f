"""What one block may hold: batches, bytes and work.

Work follows from a batch's bytes (``chain/work.py``), so voters check it before anything is executed. Three cases are
left to execution, which refuses with ``block_full`` and takes no fee:

* A batch costs more than any block may. It is older than a vote, or its maker is faulty. It is valid, so a block may
  order it alone, and its clients learn that nothing of it was executed.
* An operation is *large* in a way that its bytes do not show: it goes through the many legs of an instruction, or the
  holders of an asset. It uses what scheduled tasks have left of ``due_per_block``.
* A simple transaction meets flags, and the block's budget for these is spent (``surcharges.py``).

The same refusal defers transactions while record dates are overdue (``corporate_actions/record_dates.py``), and
acquisitions of an asset while its holders are counted (``conditions/holders.py``).
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.parameters_in_force import CapacityTerms, in_force
from p2pledger.engine.ledger.rule import Refused
from p2pledger.engine.ledger.tables import Holding
from p2pledger.market.conditions.holders import MOST_COUNTED
from p2pledger.market.features.instruments.holder_rules import HOLDING_PAGE
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.primitives.chain.activation import FIRST_RULES
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import LEGS_INCLUDED
from p2pledger.primitives.market.instructions import MOST_LEGS, AddLegs, Affirm, Cancel, LockInstruction, Settle
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.forms import Operation

__all__ = ["BlockLimits", "DueBudget", "block_limits"]

_HOLDERS_A_UNIT: Final = 10


@dataclass(frozen=True, slots=True)
class BlockLimits:
    """``work`` bounds a block of several batches, ``batch_work`` a batch that is executed. 0: work is not counted."""

    batches: int
    size_bytes: int
    work: int
    batch_work: int
    is_elastic: bool

    def exceeded_by(self, batches: int, size_bytes: int, works: Iterable[int]) -> str:
        """Why such a block is refused; empty if it fits. ``works`` is read only where work is counted."""
        if batches > self.batches:
            return "too_many_batches"
        if size_bytes > self.size_bytes:
            return "too_large"
        return "too_much_work" if self.work and batches > 1 and sum(works) > self.work else ""

    def fullness_percent(self, size_bytes: int, work: int) -> int:
        """By bytes or by work, whichever is nearer to its limit."""
        return min(100, max(100 * size_bytes // self.size_bytes, 100 * work // self.work if self.work else 0))


def block_limits(state: Readable) -> BlockLimits:
    """The limits of the block above this state. Elastic capacity scales work with bytes: either may be what binds."""
    return limits_under(*in_force(state))


def limits_under(parameters: Parameters, terms: CapacityTerms) -> BlockLimits:
    """Return the limits of a block that these values govern."""
    work = terms.block_work
    if terms.elastic:
        work = max(1, work * parameters.block_bytes // terms.elastic_max_bytes)
    return BlockLimits(
        parameters.max_block_batches, parameters.block_bytes, work, terms.block_work, bool(terms.elastic)
    )


@dataclass(slots=True)
class DueBudget:
    """What is left of ``due_per_block`` for large operations. As with scheduled tasks, the last one may exceed it.

    The core leaves all of them to the rules in Python, so both count alike.
    """

    left: int

    def take(self, books: Books, operation: Operation, taken: int, rules_version: int = FIRST_RULES) -> int:
        """Charges an operation of a transaction that has ``taken`` so much before, and returns the new sum."""
        if isinstance(operation, AddLegs | Affirm | Cancel | LockInstruction | Settle):
            row = books.row(InstructionRow, operation.instruction)
            if row is None or row.leg_count <= LEGS_INCLUDED:
                return taken
            self._require_some(taken)
            cost = row.leg_count
        elif isinstance(operation, SetHolderRules):
            self._require_some(taken)
            most = HOLDING_PAGE if Gate.PAGED_HOLDER_COUNTS.applies(rules_version) else MOST_COUNTED
            cost = 1 + sum(1 for _ in islice(books.rows(Holding, operation.asset), most)) // _HOLDERS_A_UNIT
        else:
            return taken
        self.left -= cost
        if taken + cost > MOST_LEGS:
            raise Refused(Reason.NOT_PERMITTED, "large operations need transactions of their own")
        return taken + cost

    def _require_some(self, taken: int) -> None:
        if not taken and self.left <= 0:
            raise Refused(Reason.BLOCK_FULL)
