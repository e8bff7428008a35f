"""Turns a run into a result row for its block size, and decides whether it passes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from math import inf
from typing import Any, Final

from p2pledger.lab.bench.capacity.saturation import FULL
from p2pledger.lab.bench.lateness import lag_ms, withheld_figures
from p2pledger.lab.bench.statistics import slope_bound
from p2pledger.lab.bench.tables import histogram_of

_SLOPE_SHARE: Final = 0.01
"""The largest backlog growth per second with which a probe still passes, as a fraction of the offered rate."""
_COLUMNS: Final = (
    "size_bytes", "interval_ms", "share", "paced_ms", "offered_per_s", "bytes_per_s", "p50_ms", "p99_ms", "fill",
    "carried_share", "blocks", "nullified", "d90_ms", "stale_share", "passed", "why",
)  # fmt: skip
"""The columns of a result row, in order."""
Rows = list[dict[str, Any]]
Keep = Callable[[Rows], None]
"""Stores the rows so far, in case the measurement ends early."""


def empty_row(size_bytes: int) -> dict[str, Any]:
    return {**dict.fromkeys(_COLUMNS), "size_bytes": size_bytes}


def validate(run: Mapping[str, Any], fill: float, objective_ms: float) -> list[str]:
    """Return the reasons why a probe fails; empty if it passes."""
    why = why_unusable(run, objective_ms)
    histogram = histogram_of(run)
    # What became final after its client had given up is committed, and late all the same.
    if late := max(histogram.over, run["timed_out"] + run["unfinished"]):
        why.append(f"{late:,} orders were not committed before the drain limit")
    if rejected := Counter(run["rejected"]) - Counter(run.get("expected", {})):
        why.append(f"{rejected.total():,} orders were rejected ({', '.join(rejected)})")
    p99_us = histogram.percentile_us(0.99) if len(histogram) else None
    if p99_us is None or p99_us > 1000 * objective_ms:
        why.append(f"p99 is {histogram.text(0.99)} ms")
    plan = run["plan"]
    points = [
        (at_s, float(due - final)) for at_s, due, final in run["series"] if plan["warmup_s"] <= at_s < plan["seconds"]
    ]
    if len(points) < 2 or slope_bound(points, seed=1, confidence=0.9).high > _SLOPE_SHARE * run["offered_per_s"]:
        why.append("the backlog may grow by more than 1 % of the load")
    if fill < FULL:
        why.append(too_empty(fill))
    if run["nullified"]:
        why.append(f"{run['nullified']:,} slots failed")
    return why


def why_unusable(run: Mapping[str, Any], objective_ms: float = 0.0) -> list[str]:
    """Return why a run is no valid measurement of the network; empty if it is one.

    A p99 that meets the objective in spite of the generator's lag would also meet it without.
    """
    why, withheld = list(run["faults"]), withheld_figures([run])
    if withheld == ["p99_ms"] and (histogram_of(run).percentile_us(0.99) or inf) <= 1000 * objective_ms:
        return why
    if withheld:
        why.append(f"the generator was {lag_ms(run):g} ms late")
    return why


def too_empty(fill: float) -> str:
    return f"blocks were {fill:.0%} full"


def is_fill_alone(row: Mapping[str, Any]) -> bool:
    """Return whether a probe met all criteria except that its blocks were too empty."""
    return row["fill"] is not None and row["why"] == too_empty(row["fill"])


def is_unmeasured(row: Mapping[str, Any]) -> bool:
    """Return whether a row has no valid figures: time ran out, a run was wrong, or the generator was late."""
    requested = row["interval_ms"] if row["share"] is None else row["fill"]
    return requested is None
