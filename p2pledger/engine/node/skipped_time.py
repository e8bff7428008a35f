"""Time that a development cluster has skipped by advancing its clocks.

To the ledger a jump of the clocks is an outage: it charges no penalty and postpones deadlines. So a proposer first
makes an empty block for each scheduled task in the skipped period, dated at the task's due time. Such blocks are valid,
since a block's time only has to follow its parent's. Transactions wait, and get the time after the jump.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

from p2pledger.engine.application import Application
from p2pledger.engine.ledger.books import Readable

MAX_BLOCKS: Final = 750
"""The maximum number of blocks for one jump, to keep it short. The rest of the period counts as an outage."""
MAX_ROUTINE_BLOCKS: Final = 250
"""Only the first blocks of a jump include routine tasks. Those recur on an idle ledger, and would use up all blocks."""


@dataclass(frozen=True, slots=True)
class SkippedTime:
    """A period that the clocks have jumped over, and the final height at which the jump was announced."""

    start_ms: int
    end_ms: int
    height: int

    def block_time_ms(self, application: Application[Any], state: Readable, height: int, time_ms: int) -> int | None:
        """Return the next block's time if a scheduled task is due in the skipped period, else None.

        ``state``, ``height`` and ``time_ms`` are those of its parent.
        """
        if height >= self.height + MAX_BLOCKS:
            return None
        skips_routine = height >= self.height + MAX_ROUTINE_BLOCKS
        next_ms = application.next_milestone_ms(state, time_ms, skips_routine=skips_routine)
        return max(next_ms, self.start_ms) if next_ms is not None and next_ms <= self.end_ms else None
