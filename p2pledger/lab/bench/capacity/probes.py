"""Runs probes. A probe tests one block size under a share of the load that saturates it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from statistics import fmean
from typing import Any, Final

from p2pledger.lab.bench.capacity.budget import Run
from p2pledger.lab.bench.capacity.saturation import DRAIN_OBJECTIVES, QUICK_WARMUP_S, SHARE, Saturated, interval_ms_of
from p2pledger.lab.bench.capacity.settings import Settings, pace_parameters, sized
from p2pledger.lab.bench.capacity.verdict import empty_row, is_fill_alone, validate, why_unusable
from p2pledger.lab.bench.lateness import withheld_figures
from p2pledger.lab.bench.propagation import BlockTimes
from p2pledger.lab.bench.tables import histogram_of

_LOWER_SHARES: Final = (0.8, 0.7, 0.6, 0.5, 0.4, 0.3)
"""The lower loads to try after a probe has failed, as shares of the saturation throughput."""
_CARRIED: Final = 0.95
"""After an overloaded probe, the next one offers at most this share of the throughput that it reached."""
_PACES: Final = 3
"""The most probes at one load, when a probe is repeated because its blocks were too empty."""


@dataclass(frozen=True, slots=True)
class Load:
    """The load that a probe offers, as a ``share`` of the saturation throughput.

    ``paced_ms`` is the minimum block interval; None derives it from the interval measured under saturation.
    """

    share: float
    paced_ms: int | None = None


def load_after(probed: Sequence[Mapping[str, Any]]) -> Load | None:
    """Return the next load to probe after these probes of one size; None if no other is worthwhile."""
    last = probed[-1]
    share = last["share"]
    if last["passed"]:
        return None
    if is_fill_alone(last):
        missing = SHARE / max(last["fill"], 0.1)
        if last["paced_ms"]:
            tried = sum(row["share"] == share for row in probed)
            return Load(share, round(missing * last["paced_ms"])) if tried < _PACES else None
        failed = min((row["share"] for row in probed if not row["passed"] and not is_fill_alone(row)), default=None)
        more = min(1.0, round(missing * share, 3))
        return Load(more) if more > share and (failed is None or more < failed) else None
    if share > SHARE:
        return None  # with less it was too empty
    carried = last["carried_share"]  # None where the probe has no figures: then only the share says what is less
    most = share - 0.01 if carried is None else min(share - 0.01, _CARRIED * carried)
    return next((Load(less) for less in _LOWER_SHARES if less <= most), None)


def probe_warmup_s(settings: Settings, interval_s: float) -> float:
    warmup_s = max(2.0, 10 * interval_s)
    return round(min(warmup_s, QUICK_WARMUP_S) if settings.quick else warmup_s, 2)


def probe(settings: Settings, found: Saturated, load: Load, seconds: float, run: Run, seed: int = 0) -> dict[str, Any]:
    """Test one block size under one load, and return the result row.

    The row has no figures or verdict if the run was incorrect or the generator's lag can have changed the verdict.
    """
    assert found.interval_s is not None
    warmup_s = probe_warmup_s(settings, found.interval_s)
    pace = pace_parameters(settings.plan, load.paced_ms or 1000 * found.pace_s(load.share))
    values = run(
        replace(
            sized(settings.plan, found.size_bytes, **pace),
            arrivals=f"poisson:{found.rate_of(load.share):.2f}",
            seconds=round(warmup_s + seconds, 2),
            warmup_s=warmup_s,
            limit_s=DRAIN_OBJECTIVES * settings.objective_ms / 1000,
            seed=settings.plan.seed + seed,
        )
    )
    row = empty_row(found.size_bytes) | {
        "interval_ms": interval_ms_of(found),
        "share": load.share,
        "paced_ms": pace.get("block_interval_ms"),
        "offered_per_s": values["offered_per_s"],
        "passed": False,
    }
    if unusable := why_unusable(values, settings.objective_ms):
        return row | {"why": "; ".join(unusable)}
    histogram = histogram_of(values)
    loaded = [block for block in map(BlockTimes.of, values["block_times"]) if block.batches]
    fill = round(fmean(block.size_bytes for block in loaded) / found.size_bytes, 3) if loaded else 0.0
    span_s = (loaded[-1].made_us - loaded[0].made_us) / 1e6 if len(loaded) > 1 else 0.0
    carried = sum(block.size_bytes for block in loaded[1:]) / span_s if span_s else 0.0
    why = validate(values, fill, settings.objective_ms)
    return row | {
        "bytes_per_s": round(load.share * found.bytes_per_s),
        "p50_ms": histogram.milliseconds(0.50),
        "p99_ms": None if "p99_ms" in withheld_figures([values]) else histogram.milliseconds(0.99),
        "fill": fill,
        "carried_share": round(carried / found.bytes_per_s, 3),
        "blocks": len(loaded),
        "nullified": values["nullified"],
        "passed": not why,
        "why": "; ".join(why),
    }
