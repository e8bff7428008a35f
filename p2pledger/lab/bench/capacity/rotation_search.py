"""The capacity search for engines with rotating producers (simplex, dpos, poa).

It saturates the network, probes block sizes, finds the bottleneck and confirms the result.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from p2pledger.lab.bench.capacity.bottleneck import what_binds
from p2pledger.lab.bench.capacity.budget import (
    NO_TIME,
    PROBED_AGAIN_S,
    PROBED_S,
    SATURATED_AGAIN_S,
    SATURATED_S,
    Budget,
    Run,
    Start,
    what_is_overdue_ends_it,
)
from p2pledger.lab.bench.capacity.probes import Load, load_after, probe, probe_warmup_s
from p2pledger.lab.bench.capacity.saturation import (
    SHARE,
    Saturated,
    fits_of,
    interval_ms_of,
    saturate,
    saturating_rate,
    saturating_s,
    why_not,
)
from p2pledger.lab.bench.capacity.settings import Settings
from p2pledger.lab.bench.capacity.verdict import Keep, Rows, empty_row, is_fill_alone, is_unmeasured
from p2pledger.lab.bench.statistics import failure_bound

_BEST_SHARE: Final = 0.95
"""The capacity is the smallest block size that reaches this share of the best throughput."""
_PROBE_BLOCKS: Final = 200
"""The number of blocks in a probe."""
_QUICK_SECONDS: Final = 40.0
"""Longest window of a probe in a quick measurement."""
_MIN_PROBE_S: Final = 20.0
"""The shortest probe window. It takes this long to bound the backlog's slope to 1 % of the load, since the backlog
fluctuates by a tenth of a second's load.
"""
_CONFIRM_BLOCKS: Final = 3_000
"""The number of blocks in a confirming probe."""
_CONFIRM_SEEDS: Final = 2
"""The number of seeds for the confirming probes."""
_NEXT_SIZE: Final = 1.25
"""The assumed ratio of the next size's block time to the last one's, until it is measured."""
_FIRST_GUESS_S: Final = 0.2
"""The assumed block time of the first size, in seconds."""


def search_by_turn(settings: Settings, start: Start, left: Budget, keep: Keep) -> tuple[Rows, dict[str, Any]]:
    rows: Rows = []
    saturated: list[Saturated] = []
    run = left.make_runner(start)
    with what_is_overdue_ends_it():
        guess_s = _FIRST_GUESS_S
        for size_bytes in settings.sizes:
            window_s, rate = sum(saturating_s(settings, guess_s)), saturating_rate(size_bytes, guess_s)
            if not left.allows(window_s, SATURATED_S, rate):
                break
            again = partial(left.allows, window_s, SATURATED_AGAIN_S, rate)
            found = saturate(settings, size_bytes, guess_s, run, again=again)
            saturated.append(found)
            if found.interval_s is not None:
                guess_s = _NEXT_SIZE * found.interval_s
            if why := _why_no_probe(found, settings.objective_ms):
                rows.append(empty_row(size_bytes) | {"interval_ms": interval_ms_of(found), "passed": False, "why": why})
                keep(rows)
        _probe_all(settings, saturated, run, left, rows, keep)
    for size_bytes in settings.sizes:
        if all(row["size_bytes"] != size_bytes for row in rows):
            rows.append(empty_row(size_bytes) | {"passed": False, "why": NO_TIME})
    rows.sort(key=lambda row: row["size_bytes"])
    keep(rows)
    summary: dict[str, Any] = {
        "fit": fits_of(saturated),
        "frontier": _frontier(settings, rows),
        "capacity_bytes": None,
        "binds": None,
        "failures": None,
        "upper_bound": None,
        "indicative": settings.quick,
    }
    if passed := [row for row in rows if row["passed"]]:
        best = max(row["bytes_per_s"] for row in passed)
        capacity = min(row["size_bytes"] for row in passed if row["bytes_per_s"] >= _BEST_SHARE * best)
        at = next(found for found in saturated if found.size_bytes == capacity)
        summary["capacity_bytes"] = capacity
        summary["binds"], summary["relaxed"] = what_binds(settings, at, run, left)
        summary |= _failures(settings, rows, saturated, capacity, run)
    return rows, summary


def _probe_all(
    settings: Settings, saturated: Sequence[Saturated], run: Run, left: Budget, rows: Rows, keep: Keep
) -> None:
    """Probe each size at 0.9 of its saturation rate, then retry the failed ones at their next loads, in rounds."""
    waiting = [(found, Load(SHARE)) for found in saturated if not _why_no_probe(found, settings.objective_ms)]
    until_s = PROBED_S
    while waiting:
        late, following = [], []
        for number, (found, load) in enumerate(waiting):
            assert found.interval_s is not None
            warmup_s, rate = probe_warmup_s(settings, found.interval_s), found.rate_of(load.share)
            wanted_s = max(_MIN_PROBE_S, _PROBE_BLOCKS * found.interval_s * max(1.0, SHARE / load.share))
            if settings.quick:
                wanted_s = min(_QUICK_SECONDS, wanted_s)
            least_s = _MIN_PROBE_S + warmup_s
            window_s = left.window_s(least_s, wanted_s + warmup_s, until_s, rate, len(waiting) - number)
            if window_s is None:
                late.append((found, load))
                continue
            rows.append(probe(settings, found, load, window_s - warmup_s, run))
            keep(rows)
            next_load = load_after([row for row in rows if row["size_bytes"] == found.size_bytes])
            if next_load is not None:
                following.append((found, next_load))
        # What found no time in the first round comes first in the second.
        waiting = [*(late if until_s == PROBED_S else ()), *following]
        until_s = PROBED_AGAIN_S


def _why_no_probe(found: Saturated, objective_ms: float) -> str:
    """Return why a size cannot be probed, or "" if it can."""
    if found.interval_s is None:
        return why_not(found)
    return "the block interval alone exceeds the latency objective" if 1000 * found.interval_s > objective_ms else ""


def _frontier(settings: Settings, rows: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return for each block size its sustained rate, and its highest passing and lowest failing load.

    The loads are shares of the saturation throughput.

    The rate is 0 if all probes failed. It is None if there was no probe, its blocks were too empty, or no run had
    figures.
    """
    frontier = []
    for size_bytes in settings.sizes:
        here = [row for row in rows if row["size_bytes"] == size_bytes]
        passed = max((row for row in here if row["passed"]), key=lambda row: row["share"], default=None)
        failed = [row for row in here if not row["passed"] and not is_fill_alone(row) and not is_unmeasured(row)]
        shares = [row["share"] for row in failed if row["share"] is not None]
        frontier.append(
            {
                "size_bytes": size_bytes,
                "bytes_per_s": passed["bytes_per_s"] if passed else 0 if failed else None,
                "last_pass": passed["share"] if passed else None,
                "first_fail": min(shares, default=None),
            }
        )
    return frontier


def _failures(
    settings: Settings,
    rows: list[dict[str, Any]],
    saturated: Sequence[Saturated],
    capacity: int,
    run: Run,
) -> dict[str, Any]:
    """Count the failed slots at the block size ``capacity``, and give the exact 95 % bound of their rate.

    Unless the measurement is quick, this first runs long confirming probes. Failed probes count too, since a probe
    passes only if no slot failed.
    """
    if settings.quick:
        here = [row for row in rows if row["size_bytes"] == capacity and row["blocks"] is not None]
    else:
        sizes = [capacity, *[size for size in settings.sizes if size > capacity][:1]]
        confirmed = []
        for found in saturated:
            if found.size_bytes not in sizes or found.interval_s is None:
                continue
            passed = [row for row in rows if row["size_bytes"] == found.size_bytes and row["passed"]]
            for row in sorted(passed, key=lambda row: row["share"])[-1:]:
                load, seconds = Load(row["share"], row["paced_ms"]), _CONFIRM_BLOCKS * found.interval_s
                confirmed += [
                    probe(settings, found, load, seconds, run, 1_000 + seed) for seed in range(_CONFIRM_SEEDS)
                ]
        rows += confirmed
        here = [row for row in confirmed if row["size_bytes"] == capacity]
    counted = [row for row in here if row["blocks"] is not None]
    failures = sum(row["nullified"] for row in counted)
    slots = failures + sum(row["blocks"] for row in counted)
    which = "all" if settings.quick else "the confirming"
    return {
        "failures": failures if counted else None,
        "slots": slots,
        "slots_of": f"{which} probes of blocks of {capacity:,} bytes: {len(counted)}",
        "upper_bound": round(failure_bound(failures, slots), 6) if slots else None,
        "confirmed": None if settings.quick else all(row["passed"] for row in here),
    }
