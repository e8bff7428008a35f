"""The assumptions of each engine, in one table that scenarios obey and docs/operating/consensus-engines.md quotes.

An engine's guarantees hold only under its assumptions. A campaign draws scenarios within this table, in which nothing
may go wrong. ``beyond`` draws scenarios outside it. There the engine may fail, but not silently: after a fork, some
honest node must raise the alarm *finality violated*.

Shares are of the weight that the engine counts: seats (simplex, dpos, poa), hash rate (pow), staked coin-age (pos). The
interval is the target block time: ``slot_ms`` of the genesis, or under pos the mean time to a winning slot. ``depth``
is the ``finality_depth`` of the genesis.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final


@dataclass(frozen=True, slots=True)
class Assumption:
    """The conditions under which an engine's guarantees hold."""

    engine: str
    share: tuple[int, int]
    """The adversary holds less than this share (numerator, denominator) of the weight."""
    partition_depths: tuple[int, int] | None
    """The longest partition as a share of ``depth`` intervals; None: any partition is survived."""
    delay: tuple[int, int] | None
    """The longest delay as a share of an interval; None: any is survived (progress waits for shorter ones)."""
    clocks: tuple[int, int] | None
    """How far honest clocks may differ, as a share of an interval; None: by any amount within ``max_drift_ms``."""
    rests: bool
    """Whether an idle network sends no messages."""
    is_final_at_once: bool
    """Whether a block is final some messages after it was made, and not only ``depth`` blocks later."""

    def adversaries(self, weight: int) -> int:
        """Return the greatest whole weight that an adversary may hold, out of this total weight."""
        numerator, denominator = self.share
        return (weight * numerator - 1) // denominator

    def longest_partition_ms(self, interval_ms: int, depth: int) -> int | None:
        return _share_of(self.partition_depths, interval_ms * depth)

    def longest_delay_ms(self, interval_ms: int) -> int | None:
        return _share_of(self.delay, interval_ms)

    def widest_clocks_ms(self, interval_ms: int) -> int | None:
        return _share_of(self.clocks, interval_ms)


def _share_of(share: tuple[int, int] | None, whole: int) -> int | None:
    return None if share is None else whole * share[0] // share[1]


ASSUMPTIONS: Final[Mapping[str, Assumption]] = MappingProxyType(
    {
        item.engine: item
        for item in (
            Assumption("simplex", (1, 3), None, None, None, rests=True, is_final_at_once=True),
            Assumption("pow", (1, 4), (1, 4), (1, 4), (1, 2), rests=False, is_final_at_once=False),
            Assumption("pos", (1, 4), (1, 4), (1, 4), (1, 2), rests=False, is_final_at_once=False),
            Assumption("dpos", (1, 3), None, None, (1, 2), rests=False, is_final_at_once=False),
            Assumption("poa", (1, 3), None, None, (1, 2), rests=True, is_final_at_once=False),
        )
    }
)
"""The assumptions by engine."""
