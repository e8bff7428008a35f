"""The time that a sizing has left, and the time that its next run would take."""

from __future__ import annotations

from statistics import median
from time import monotonic
from typing import Final

_REUSE_SAVING: Final = 0.75
"""The share of a trade's preparation that an earlier signature saves."""


class Budget:
    """Estimates a run from the earlier ones: starting and checking a cluster, signing the trades, and the window."""

    def __init__(self, total_s: float) -> None:
        self.total_s = total_s
        self._began_s = monotonic()
        self._overheads_s: list[float] = []
        self._signing_s_per_trade: list[float] = []
        self._signed: dict[object, float] = {}
        """The trades of the largest run so far, by the settings that its signatures are valid for."""

    @property
    def elapsed_s(self) -> float:
        return monotonic() - self._began_s

    @property
    def left_s(self) -> float:
        return self.total_s - self.elapsed_s

    def record(self, settings: object, trades: float, signing_s: float, overhead_s: float) -> None:
        """Learn from a finished run. ``overhead_s`` is its time beside the signing and the window."""
        self._overheads_s.append(max(0.0, overhead_s))
        self._signing_s_per_trade.append(signing_s / self._trades_to_sign(settings, trades))
        self.record_signed(settings, trades)

    def record_signed(self, settings: object, trades: float) -> None:
        self._signed[settings] = max(trades, self._signed.get(settings, 0))

    def estimate_s(self, settings: object, rate: int, seconds: float) -> float:
        if not self._overheads_s:
            return seconds
        signing_s = median(self._signing_s_per_trade) * self._trades_to_sign(settings, rate * seconds)
        return median(self._overheads_s) + signing_s + seconds

    def _trades_to_sign(self, settings: object, trades: float) -> float:
        return trades - _REUSE_SAVING * min(trades, self._signed.get(settings, 0))
