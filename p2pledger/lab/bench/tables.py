"""Columns that several benchmarks share: percentiles over all runs, and their confidence intervals."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.statistics import bootstrap

PERCENTILES: Final = ("p50_ms", "p99_ms", "p50_low_ms", "p50_high_ms", "p99_low_ms", "p99_high_ms")
_DRAWS: Final = 500


def histogram_of(run: Mapping[str, Any]) -> Histogram:
    """Return the latency histogram of a stored run."""
    return Histogram.decode(b64decode(run["latencies"]))


def encode_histogram(histogram: Histogram) -> str:
    return b64encode(histogram.encode()).decode()


def encode_histograms(histograms: Mapping[str, Histogram]) -> dict[str, dict[str, str]]:
    return {key: {"latencies": encode_histogram(each)} for key, each in histograms.items()}


def merge_histograms(runs: Sequence[Mapping[str, Any]], name: str) -> dict[str, Histogram]:
    """Merge the ``kinds`` or the ``timeline`` of stored runs, key by key."""
    keys = sorted({key for run in runs for key in run.get(name, ())})
    return {key: merge_all([histogram_of(run[name][key]) for run in runs if key in run.get(name, ())]) for key in keys}


def percentile_columns(histograms: Sequence[Histogram]) -> dict[str, Any]:
    """Return the median and 99th percentile of all runs together, each with a bootstrap interval over whole runs.

    All are None if no run has a latency, as when every transaction was refused.
    """
    histograms = [histogram for histogram in histograms if len(histogram)]
    if not histograms:
        return dict.fromkeys(PERCENTILES)
    merged = merge_all(histograms)
    columns: dict[str, Any] = {}
    for name, share in (("p50", 0.50), ("p99", 0.99)):
        columns[f"{name}_ms"] = merged.milliseconds(share)
        interval = bootstrap(histograms, partial(_percentile_ms, share), seed=1, draws=_DRAWS)
        columns[f"{name}_low_ms"], columns[f"{name}_high_ms"] = round(interval.low, 3), round(interval.high, 3)
    return columns


def merge_all(histograms: Sequence[Histogram]) -> Histogram:
    merged = Histogram(histograms[0].limit_us)
    for histogram in histograms:
        merged.merge(histogram)
    return merged


def _percentile_ms(share: float, histograms: Sequence[Histogram]) -> float:
    """Return a percentile of the merged runs, or the histogram's limit if it lies above that."""
    merged = merge_all(histograms)
    found = merged.percentile_us(share)
    return (merged.limit_us if found is None else found) / 1000
