"""The options of a run, and the check that this machine has room for it."""

from __future__ import annotations

import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2pledger.lab.bench.machine import require_memory
from p2pledger.primitives.errors import InvalidInput

_LIMITS: Final = {
    "days": (1, 2_500),
    "trades": (10, 5_000_000),
    "retention_days": (0, 2_500),
    "duplicate_window_days": (1, 2_500),
    "measure_every": (0, 2_500),
    "runs": (1, 100),
}
_OPEN_DAYS: Final = 3
"""The most business days for which a trade, repo or coupon stays open after the day on which it is entered."""

# Lower bounds for one trade, in bytes.
_STATE_BYTES: Final = 2_300
_STORE_BYTES: Final = 600
_INDEX_BYTES: Final = 5_000


@dataclass(frozen=True, slots=True)
class Plan:
    """The options of a run.

    ``trades`` is per day. ``measure_every`` 0 means every tenth day, or ten times in a long run.
    """

    days: int = 50
    trades: int = 300
    retention_days: int = 2
    duplicate_window_days: int = 30
    index: bool = True
    measure_every: int = 0
    runs: int = 3
    """The number of runs of each restart in the comparison."""
    seed: int = 1

    def check(self, folder: Path) -> None:
        """Raise InvalidInput for a value out of range, or if memory or the disk of ``folder`` cannot hold the run."""
        for name, (low, high) in _LIMITS.items():
            if not low <= (value := getattr(self, name)) <= high:
                raise InvalidInput(f"{name} must be {low:,} to {high:,}, not {value:,}", code="usage")
        live_days = min(self.days, self.retention_days + 2) if self.retention_days else self.days
        state_bytes = live_days * self.trades * _STATE_BYTES
        # The validator, the index, and a node that is restarted beside them each hold the state.
        require_memory("--trades", state_bytes * (2 + self.index))
        all_days, copied_days = self.days + self.compared_day, self.days
        needed_bytes = state_bytes + self.trades * (
            (all_days + copied_days) * _STORE_BYTES + self.index * all_days * _INDEX_BYTES
        )
        existing = next(each for each in (folder.absolute(), *folder.absolute().parents) if each.exists())
        if needed_bytes > (free_bytes := shutil.disk_usage(existing).free):
            raise InvalidInput(
                "the run does not fit on the disk",
                where=str(folder),
                why=f"it needs at least {needed_bytes / 2**30:,.1f} GiB, and {free_bytes / 2**30:,.1f} are free",
                hint="Lower --days or --trades, use --no-index, or name another disk with --out",
                code="usage",
            )

    @property
    def steady_day(self) -> int:
        """The first day at whose close the business of day 1 has finished and its retention has ended."""
        return 1 + _OPEN_DAYS + self.retention_days

    @property
    def compared_day(self) -> int:
        """The earlier day with which the last is compared; 0 if the run is too short.

        It is late enough for the duplicate window to be full.
        """
        day = max(self.duplicate_window_days, self.retention_days) + 10
        return day if day < self.days else 0

    def is_measured(self, day: int) -> bool:
        """Return whether snapshot, restart, views and reports are measured at the close of this day."""
        return day in (self.compared_day, self.days) or day % (self.measure_every or max(10, self.days // 10)) == 0
