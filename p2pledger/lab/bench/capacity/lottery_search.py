"""The capacity search for engines that assign slots by lottery (pow, pos): it measures the stale block rate."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from statistics import fmean, median
from typing import Any, Final

from p2pledger.client.access.development import block_ms
from p2pledger.lab.bench.capacity.budget import (
    NO_TIME,
    PROBED_AGAIN_S,
    SATURATED_S,
    Budget,
    Start,
    what_is_overdue_ends_it,
)
from p2pledger.lab.bench.capacity.saturation import (
    FULL,
    SATURATING_BLOCKS,
    Saturated,
    fits_of,
    saturate,
    saturating_rate,
    saturating_s,
    why_not,
)
from p2pledger.lab.bench.capacity.settings import Settings
from p2pledger.lab.bench.capacity.verdict import Keep, Rows, empty_row, is_unmeasured
from p2pledger.lab.bench.propagation import stale_share

_MAX_STALE: Final = 0.01
"""The largest share of blocks that may have a competing block, if a block size is to count as secure."""
_CONNECTED: Final = 0.9
"""Share of the nodes that have to know a block before the next one is due."""
_LUCK_SEEDS: Final = 4
"""The number of runs for each block size, each with its own seed."""


def search_by_luck(settings: Settings, start: Start, left: Budget, keep: Keep) -> tuple[Rows, dict[str, Any]]:
    """Measure, for each size, the time to reach 90 % of the nodes (D_90) and the stale block rate. Unless quick, it
    uses several runs with different seeds, since block intervals are random.
    """
    rows: Rows = [empty_row(size_bytes) | {"passed": False, "why": NO_TIME} for size_bytes in settings.sizes]
    saturated = []
    plan = settings.plan
    run = left.make_runner(start)
    slot_ms = float(plan.cluster_parameters().slot_ms) if plan.engine == "pos" else 0.0
    guess_s = block_ms(plan.engine, plan.cluster_parameters()) / 1000
    warmup_s, _ = saturating_s(settings, guess_s)
    with what_is_overdue_ends_it():
        for number, size_bytes in enumerate(settings.sizes):
            wanted_s = warmup_s + max(4.0, SATURATING_BLOCKS * guess_s)
            rate = saturating_rate(size_bytes, guess_s)
            runs = len(settings.sizes) - number
            window_s = left.window_s(warmup_s + 4.0, wanted_s, PROBED_AGAIN_S, rate, runs)
            if window_s is None:
                break
            again = partial(left.allows, window_s, SATURATED_S, rate)
            found = [
                saturate(
                    settings,
                    size_bytes,
                    guess_s,
                    run,
                    replace(plan, seed=plan.seed + seed),
                    again=again,
                    window_s=max(4.0, window_s - warmup_s),
                )
                for seed in range(1 if settings.quick else _LUCK_SEEDS)
            ]
            saturated += found
            rows[number] = empty_row(size_bytes) | luck_of(found, size_bytes, slot_ms)
            keep(rows)
    connected = [row["size_bytes"] for row in rows if row["d90_ms"] is not None and row["d90_ms"] <= row["interval_ms"]]
    secure = [row["size_bytes"] for row in rows if row["stale_share"] is not None and row["stale_share"] <= _MAX_STALE]
    frontier = [
        {"size_bytes": row["size_bytes"], "bytes_per_s": None if is_unmeasured(row) else row["bytes_per_s"] or 0}
        for row in rows
    ]
    summary = {
        "fit": fits_of(saturated),
        "frontier": frontier,
        "capacity_bytes": max(secure, default=None),
        "connectivity_bytes": max(connected, default=None),
        "security_bytes": max(secure, default=None),
        "binds": None,
        "failures": None,
        "upper_bound": None,
        "indicative": settings.quick,
    }
    return rows, summary


def luck_of(found: Sequence[Saturated], size_bytes: int, slot_ms: float) -> dict[str, Any]:
    """Return the result row of one block size: its propagation time, stale block rate and verdict.

    ``slot_ms`` is the time between lottery draws; 0 if they are continuous.
    """
    if missing := next((each for each in found if each.interval_s is None), None):
        return {"passed": False, "why": why_not(missing)}
    interval_ms = 1000 * fmean(each.interval_s for each in found if each.interval_s is not None)
    full = [block for each in found for block in each.times if block.size_bytes >= FULL * size_bytes]
    reached = [at_ms for block in full if (at_ms := _reached(block.informed, _CONNECTED)) is not None]
    whole = [block.informed for block in full if _reached(block.informed, 1.0) is not None]
    d90_ms = median(reached) if reached else None
    stale = fmean(stale_share(curve, interval_ms, slot_ms) for curve in whole) if whole else None
    why = []
    if d90_ms is None or d90_ms > interval_ms:
        why.append("a block does not reach 90 % of the network before the next one")
    if stale is None or stale > _MAX_STALE:
        why.append("more than 1 % of the blocks have a competing block")
        if whole and slot_ms:
            at_once = fmean(stale_share([curve[0], (0.001, 1.0)], interval_ms, slot_ms) for curve in whole)
            if at_once > _MAX_STALE:
                why[-1] += f"; {at_once:.1%} have one in the same slot, at any block size"
    return {
        "interval_ms": round(interval_ms, 1),
        "bytes_per_s": round(1000 * size_bytes / interval_ms),
        "blocks": len(full),
        "d90_ms": round(d90_ms, 1) if d90_ms is not None else None,
        "stale_share": round(stale, 5) if stale is not None else None,
        "passed": not why,
        "why": "; ".join(why),
    }


def _reached(informed: Sequence[tuple[float, float]], share: float) -> float | None:
    """Return the milliseconds until this share of the voting weight knew a block; None if it never did."""
    return next((at_ms for at_ms, knows in informed if knows >= share), None)
