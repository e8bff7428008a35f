"""Decides which figures of a load a late generator can have changed. Only those are withheld.

Latency counts from an order's due time, so it includes the generator's lag. A figure's *tolerance* is 5 % of it, and at
least 1 ms. An order is *late* for a figure if it left more than that tolerance after it was due.

A percentile is a rank. A pause that makes k orders late also delays the receipts of about k others. Each of them raises
the p-quantile by one rank if it would otherwise have been below it, as a share p of all orders are. So a percentile is
stated if the latency 2kp ranks lower is within the tolerance. The median of n orders is also stated if k is less than
the square root of n, the half-width of its own 95 % confidence interval in ranks. The 99th percentile has no such
exemption, since a few ranks of a tail can span any latency.

A rate is a count. A lag changes it only by carrying orders across the start or the end of the window, and then by at
most the share of the window that the lag lasted. The rate is withheld if a lag of over 5 % of the window was under way
at either end, or had ended less than the 99th percentile of the latency before it.
"""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Mapping, Sequence
from math import ceil, inf, sqrt
from typing import Any, Final

from p2pledger.lab.bench.histogram import Histogram, ceiling_of
from p2pledger.lab.bench.tables import encode_histogram, histogram_of, merge_all

MIN_TOLERANCE_MS: Final = 1.0
TOLERANCE: Final = 0.05
"""The share of a figure by which the generator's lag may change it."""
RATE: Final = "committed_per_s"
_SHARES: Final = {"p50_ms": 0.50, "p99_ms": 0.99}


class Lateness:
    """Records the late orders of one run. Times are seconds after the opening of the window."""

    def __init__(self, warmup_s: float, seconds: float, limit_us: int) -> None:
        self._warmup_s = warmup_s
        self._long_lag_s = TOLERANCE * (seconds - warmup_s)
        self._lags = Histogram(limit_us)
        self._caught_up_s = dict.fromkeys((warmup_s, seconds), -inf)
        """For each end of the window, when the last long lag that began before it was over."""

    def add(self, due_s: Sequence[float], sent_s: float) -> None:
        """Record one message, with the ascending due times of its orders."""
        late_before_s = sent_s - MIN_TOLERANCE_MS / 1000
        if due_s[0] >= late_before_s:
            return
        self._lags.add_all([round(1e6 * (sent_s - at_s)) for at_s in due_s if self._warmup_s <= at_s < late_before_s])
        if sent_s - due_s[0] > self._long_lag_s:
            self._caught_up_s |= {end_s: sent_s for end_s in self._caught_up_s if due_s[0] < end_s}

    def values(self, latencies: Histogram) -> dict[str, Any]:
        """Return the JSON values of ``Run.lateness``, given the latencies of the finished run."""
        in_flight_s = _percentile_us(latencies, 0.99) / 1e6 if len(latencies) else 0.0
        shifts_rate = any(sent_s + in_flight_s > end_s for end_s, sent_s in self._caught_up_s.items())
        return {"lags": encode_histogram(self._lags), "shifts_rate": shifts_rate}


def merge_lateness(runs: Sequence[Mapping[str, Any]]) -> dict[str, Any] | None:
    """Return the lateness of simultaneous generators together, or None if one of them did not record it."""
    if not all(run.get("lateness") for run in runs):
        return None
    shifts_rate = any(run["lateness"]["shifts_rate"] for run in runs)
    return {"lags": encode_histogram(_merge_lags(runs)), "shifts_rate": shifts_rate}


def lag_allowed_ms(latencies: Histogram) -> float:
    """Return the tolerance of the median. A run is *saturated* if over 1 % of its messages lag by more."""
    return _tolerance_us(_percentile_us(latencies, 0.5) if len(latencies) else latencies.limit_us) / 1000


def is_mostly_saturated(runs: Sequence[Mapping[str, Any]]) -> bool:
    """Return whether at least half of these stored runs are saturated."""
    return 2 * sum(run["lag_p99_ms"] > lag_allowed_ms(histogram_of(run)) for run in runs) >= len(runs)


def withheld_figures(runs: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return those of the rate, ``p50_ms`` and ``p99_ms`` that lag can have changed, over the runs of one load."""
    if not all(run.get("lateness") for run in runs):  # Up to 0.6.0, a run did not record which orders were late.
        return [RATE, *_SHARES] if is_mostly_saturated(runs) else []
    # A row's rate is the median of its runs' rates.
    withheld = [RATE] if 2 * sum(run["lateness"]["shifts_rate"] for run in runs) >= len(runs) else []
    latencies, lags = merge_all([histogram_of(run) for run in runs]), _merge_lags(runs)
    return withheld + [name for name, share in _SHARES.items() if _can_have_moved(latencies, lags, share)]


def lag_ms(run: Mapping[str, Any]) -> float:
    """Return the longest lag of a stored run's orders, or its ``lag_p99_ms`` if it has no such record."""
    lags = _merge_lags([run]) if run.get("lateness") else None
    return round(_percentile_us(lags, 1) / 1000, 1) if lags else float(run["lag_p99_ms"])


def _can_have_moved(latencies: Histogram, lags: Histogram, share: float) -> bool:
    if not (count := len(latencies)):
        return False
    measured_us = _percentile_us(latencies, share)
    tolerance_us = _tolerance_us(measured_us)
    late = lags.over + sum(orders for bucket, orders in lags.counts.items() if ceiling_of(bucket) > tolerance_us)
    if share == _SHARES["p50_ms"] and late < sqrt(count):
        return False
    lowest_rank = ceil(share * count) - ceil(2 * late * share)
    return lowest_rank < 1 or measured_us - _percentile_us(latencies, (lowest_rank - 0.5) / count) > tolerance_us


def _merge_lags(runs: Sequence[Mapping[str, Any]]) -> Histogram:
    return merge_all([Histogram.decode(b64decode(run["lateness"]["lags"])) for run in runs])


def _percentile_us(latencies: Histogram, share: float) -> int:
    found_us = latencies.percentile_us(share)
    return latencies.limit_us if found_us is None else found_us


def _tolerance_us(figure_us: int) -> float:
    return max(1000 * MIN_TOLERANCE_MS, TOLERANCE * figure_us)
