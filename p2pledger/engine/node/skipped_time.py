"""Time that a development cluster has skipped by advancing its clocks.

To the ledger a jump of the clocks is an outage: it charges no penalty and postpones deadlines. So a proposer first
makes an empty block for each scheduled task in the skipped period, dated at the task's due time. Such blocks are valid,
since a block's time only has to follow its parent's. Transactions wait, and get the time after the jump.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.primitives.text.dates import DAY_MS

MAX_BLOCKS: Final = 500
"""Keeps a long jump short. After so many blocks the rest of the period is an outage."""
_POLLING: Final = frozenset({DueKind.PAYMENT_RETRY, DueKind.COLLECT_DEBTS})
"""Tasks that repeat while money is missing, and see no outages. They run with the next block."""
_MAX_SCANNED: Final = 64


@dataclass(frozen=True, slots=True)
class SkippedTime:
    """The period, and the height at which it was announced."""

    start_ms: int
    end_ms: int
    height: int

    def block_time_ms(self, state: Readable, height: int, time_ms: int) -> int | None:
        """Return the time of the child of the block with this state, height and time, if it lies in the period."""
        if height >= self.height + MAX_BLOCKS:
            return None
        tasks = [DueItem.of(key) for key, _ in state.scan(Table.DUE, limit=_MAX_SCANNED)]
        stops = [
            # Underfunded income is retried hourly, and a block a day is enough for it.
            max(each.time_ms, time_ms + DAY_MS) if each.kind is DueKind.PAY_HOLDERS else each.time_ms
            for each in tasks
            if each.kind not in _POLLING
        ]
        if len(tasks) == _MAX_SCANNED:
            stops.append(tasks[-1].time_ms)
        return max(min(stops), self.start_ms) if stops and min(stops) <= self.end_ms else None
