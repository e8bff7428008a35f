"""The capacity of a block, in batches, bytes and work.

Work follows from a batch's bytes (``chain/work.py``), so voters check it before anything is executed. Three cases are
left to execution, which refuses with ``block_full`` and takes no fee:

* A batch costs more than any block may. It was made before a vote lowered the limit, or its maker is faulty. It is
  valid, so a block may order it alone, and its clients learn that nothing of it was executed.
* An operation is *large* in a way that its bytes do not show: it goes through the many legs of an instruction, or the
  holders of an asset. It uses the part of ``due_per_block`` that scheduled tasks have left.
* A simple transaction touches a flagged account or asset, and the block's budget for those is spent
  (``surcharges.py``).

The same refusal defers transactions while record dates are overdue (``corporate_actions/record_dates.py``), and
acquisitions of an asset while its holders are counted (``conditions/holders.py``).
"""

from __future__ import annotations

from collections.abc import Iterable

from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.parameters_in_force import CapacityTerms, parameters_and_terms
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class BlockLimits:
    """The limits of one block. A work limit of 0 means no limit.

    ``work`` limits the total work of a block that has more than one batch. A batch whose work exceeds ``batch_work`` is
    not executed.
    """

    batches: int
    size_bytes: int
    work: int
    batch_work: int
    is_elastic: bool

    def exceeded_by(self, batches: int, size_bytes: int, works: Iterable[int]) -> str:
        """Return why a block of this size is refused; empty if it fits.

        ``works`` is read only if there is a work limit.
        """
        if batches > self.batches:
            return "too_many_batches"
        if size_bytes > self.size_bytes:
            return "too_large"
        return "too_much_work" if self.work and batches > 1 and sum(works) > self.work else ""

    def fullness_percent(self, size_bytes: int, work: int) -> int:
        """Return how full a block is, by bytes or by work, whichever is nearer to its limit."""
        return min(100, max(100 * size_bytes // self.size_bytes, 100 * work // self.work if self.work else 0))


def block_limits(state: Readable) -> BlockLimits:
    """Return the limits of the next block after this state.

    Elastic capacity scales the work limit with the byte limit.
    """
    return compute_block_limits(*parameters_and_terms(state))


def compute_block_limits(parameters: Parameters, terms: CapacityTerms) -> BlockLimits:
    """Return the block limits that follow from these parameters and capacity terms."""
    work = terms.block_work
    if terms.elastic:
        work = max(1, work * parameters.block_bytes // terms.elastic_max_bytes)
    return BlockLimits(
        parameters.max_block_batches, parameters.block_bytes, work, terms.block_work, bool(terms.elastic)
    )
