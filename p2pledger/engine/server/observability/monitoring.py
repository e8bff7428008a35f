"""The status and the metrics of a service, in the form that all services share (docs/operating/monitoring.md).

A service gives its ``Probe`` two functions. ``endpoints.py`` serves their results over HTTP, and ``runner.py`` passes
the status on to systemd. Nothing is computed until somebody asks.
"""

from __future__ import annotations

import logging
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import field
from itertools import accumulate
from typing import TYPE_CHECKING, Final

import trio

from p2pledger.engine import system
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError

if TYPE_CHECKING:
    from prometheus_client import Metric

_LEDGER_TIMEOUT_S: Final = 2.5
_CHECK_TIMEOUT_S: Final = 3.0
_FAULTY_STATES: Final = frozenset({"blocked", "degraded"})

type Labels = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class Status:
    """A service is ready if it can do its work, and healthy if it also needs no operator."""

    state: str
    sentence: str
    is_ready: bool = False
    is_healthy: bool = False
    details: Mapping[str, object] = field(default_factory=dict)


def serving_status(*faults: str) -> Status:
    """Return a ready service's status: ``degraded`` if any of these fault messages is non-empty, else ``serving``."""
    if sentence := "; ".join(filter(None, faults)):
        return Status("degraded", sentence, is_ready=True)
    return Status("serving", "it does its work", is_ready=True, is_healthy=True)


def blocked_status(*faults: str) -> Status:
    """Return the status of a service that lacks a node, an index or a store, and keeps trying."""
    return Status("blocked", "; ".join(filter(None, faults)))


async def find_ledger_faults(reads: Mapping[str, Callable[[], Awaitable[object]]]) -> dict[str, str]:
    """Run these ledger reads concurrently.

    Return an error sentence, by name, for each read that no current node answers.
    """
    faults = {name: f"{name}: no node answers" for name in reads}

    async def read(name: str) -> None:
        try:
            with allow_stale() as marks:
                await reads[name]()
            faults[name] = f"{name}: {marks[-1]}" if marks else ""
        except P2PLedgerError as error:
            faults[name] = f"{name}: {error.what}"

    with trio.move_on_after(_LEDGER_TIMEOUT_S):
        async with trio.open_nursery() as nursery:
            for name in reads:
                nursery.start_soon(read, name)
    return {name: fault for name, fault in faults.items() if fault}


class Metrics:
    """A collector for prometheus-client. A name that ends in ``_total`` is a counter since the start.

    The library is imported only when the page is written, since that would slow the start of every process.
    """

    def __init__(self) -> None:
        self._values: dict[str, tuple[str, Mapping[Labels, float]]] = {}
        self._histograms: dict[str, tuple[str, list[tuple[str, float]], float]] = {}

    def add(self, name: str, about: str, values: float | Mapping[Labels, float], prefix: str = "p2pledger_") -> None:
        """Add a metric, or replace it. The keys of ``values`` come from ``label_set``."""
        self._values[prefix + name] = about, dict(values) if isinstance(values, Mapping) else {(): values}

    def add_histogram(
        self, name: str, about: str, bounds: Sequence[float], counts: Sequence[int], total: float
    ) -> None:
        """Add a histogram. ``counts`` has the observations of each bucket, and then those above the last bound."""
        buckets = zip((*map(str, bounds), "+Inf"), accumulate(counts), strict=True)
        self._histograms[f"p2pledger_{name}"] = about, list(buckets), total

    def add_process(self, is_healthy: bool, logged: Mapping[str, int], cpu_s: float, rss_mib: float) -> None:
        """Add the metrics that every process has."""
        self.add("healthy", "1 while it is ready and needs no operator.", int(is_healthy))
        levels = {label_set(level=level): logged.get(level, 0) for level in ("warning", "error")}
        self.add("log_lines_total", "Warnings and errors logged.", levels)
        self.add("cpu_seconds_total", "Processor time used.", cpu_s, "process_")
        self.add("resident_memory_bytes", "Resident memory.", round(rss_mib * 2**20), "process_")

    def collect(self) -> Iterator[Metric]:
        from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

        for name, (about, values) in self._values.items():
            family = (CounterMetricFamily if name.endswith("_total") else GaugeMetricFamily)(name, about)
            for labels, value in values.items():
                family.add_sample(name, dict(labels), value)
            yield family
        for name, (about, buckets, total) in self._histograms.items():
            yield HistogramMetricFamily(name, about, buckets, total)

    def __str__(self) -> str:
        """Return the page in the text format 0.0.4 of Prometheus."""
        from prometheus_client import generate_latest

        return generate_latest(self).decode()


def label_set(**labels: str) -> Labels:
    return tuple(labels.items())


def resident_mib() -> float:
    return system.resident_bytes() / 2**20


class Probe:
    """The status and metrics of the service ``name``, for monitoring.

    It reports ``starting`` until the service calls ``set_callbacks``.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.reload_fault = ""
        self.hang = ""
        """While the service hangs although its event loop runs, a sentence that says so. It then needs a restart."""
        self.log_counts = Counter[str]()
        """Lines of the log by level."""
        self._started_s = time.time()
        self._check: Callable[[], Awaitable[Status]] | None = None
        self._measure: Callable[[Metrics], None] = lambda metrics: None
        self._is_stopping = False
        self._last_state = "starting"

    def set_callbacks(self, check: Callable[[], Awaitable[Status]], measure: Callable[[Metrics], None]) -> None:
        """Set the functions for status and metrics.

        ``check`` is cancelled if it is slow. ``measure`` runs after it, and must not block.
        """
        self._check, self._measure = check, measure

    def stop(self) -> None:
        """Report ``stopping`` from here on, without asking the service, which may have closed its files."""
        self._is_stopping = True

    async def status(self) -> Status:
        """Return the status. Log the beginning and the end of a fault, so that a past outage leaves a trace."""
        status = await self._find_status()
        if status.state != self._last_state and _FAULTY_STATES & {status.state, self._last_state}:
            logging.getLogger("p2pledger").warning("%s is %s: %s", self.name, status.state, status.sentence)
        self._last_state = status.state
        return status

    async def _find_status(self) -> Status:
        if self._is_stopping:
            return Status("stopping", "it finishes its work")
        if self.hang:
            return blocked_status(self.hang)
        if self._check is None:
            return Status("starting", "it has not finished its start")
        with trio.move_on_after(_CHECK_TIMEOUT_S):
            return await self._check()
        return blocked_status(f"its node did not answer within {_CHECK_TIMEOUT_S:g} s")

    async def metrics(self) -> Metrics:
        status, metrics = await self.status(), Metrics()
        kind = label_set(service_kind=self.name)  # A ServiceMonitor gives each target its own label ``service``.
        metrics.add("ready", "1 while it can do its work.", {kind: int(status.is_ready)})
        metrics.add("service_state", "1 for its current state.", {kind + label_set(state=status.state): 1})
        metrics.add("start_time_seconds", "Unix time of its start.", self._started_s, "process_")
        metrics.add_process(status.is_healthy, self.log_counts, time.process_time(), resident_mib())
        if not self._is_stopping:
            self._measure(metrics)
        return metrics
