"""The steps that the calls of an application may take in one block (docs/reference/protocol/applications.md#steps).

A call's cost is known only after it has run. So a call starts while there is room, and the last one may exceed the
budget. The budget is not in the state, because a call that fails has done the work too.

Half of it serves whoever comes first, up to ``PARTY_STEPS`` for each party. The other half is for parties that have
used none yet. Wake-ups have a budget of their own, which no call can take from them. A round of a migration counts
towards that one, and may exceed it.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from p2pledger.primitives.market.applications import CallApplication

STEPS_PER_WORK: Final = 10
STEPS_PER_MS: Final = 1_000 * STEPS_PER_WORK // 4
"""The budget for each millisecond of a view, so that calls take a quarter of it."""
PREPAID_STEPS: Final = CallApplication.work.fixed * STEPS_PER_WORK
"""The steps that a call's fixed work covers. A block full of such light calls runs them all."""
PARTY_STEPS: Final = 250_000
WAKE_UP_STEPS_PER_MS: Final = 1_000 * STEPS_PER_WORK // 10
"""The budget of wake-ups for each millisecond of a view, so that they take a tenth of it."""
_TASK_STEPS: Final = 600
"""The steps that the ledger's own work for a wake-up is worth."""


@dataclass(slots=True)
class StepBudget:
    """The steps that a block's calls have taken beyond the prepaid ones, and those of its wake-ups and migration."""

    limit: int = 2 * PARTY_STEPS
    spent: int = 0
    by_party: dict[bytes, int] = field(default_factory=dict)
    by_tasks: int = 0

    def admit(self, party: bytes) -> bool:
        """Return whether a party's next call may run in this block."""
        if not (own := self.by_party.get(party)):
            return self.spent < self.limit
        return own < PARTY_STEPS and 2 * self.spent < self.limit

    def charge(self, party: bytes, steps: int) -> None:
        if (excess := steps - PREPAID_STEPS) > 0:
            self.spent += excess
            self.by_party[party] = self.by_party.get(party, 0) + excess

    def charge_task(self, steps: int) -> None:
        self.by_tasks += _TASK_STEPS + steps

    def limit_to_work(self, work: int) -> None:
        self.limit = min(self.limit, work * STEPS_PER_WORK)
