"""The figures of a run, added up as its orders end, in memory that does not grow with their number."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Callable
from itertools import groupby
from math import ceil
from operator import attrgetter
from typing import Final

from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.lateness import Lateness
from p2pledger.lab.load.generator import Ended, Flight
from p2pledger.primitives.reasons import Reason

_MAX_INTERVALS: Final = 120
_RECENT: Final = 500
_MAX_LAG_US: Final = 3_600_000_000
_expected_of: Final = attrgetter("order.expected")
_TITLES: Final = {int(reason): reason.title for reason in Reason}
_OF_OVERLOAD: Final = frozenset({Reason.BUSY, Reason.NOT_READY, Reason.BLOCK_FULL, Reason.UNKNOWN_TRADING_ORDER})
"""The refusals that overload causes: an order was shed, or a cancellation names an order that was shed."""


def _title(code: int) -> str:
    """Return the name of a refusal code. A node of a later release may send codes that are unknown here."""
    return _TITLES.get(code) or f"reason_{code}"


def interval_s(seconds: float) -> int:
    """Return the length of the intervals in which a run is plotted over time."""
    return ceil(seconds / _MAX_INTERVALS)


class Tally:
    """A run's running totals.

    ``latencies`` and ``rejected`` cover the orders due after the warm-up; the rest covers all orders.
    """

    def __init__(self, warmup_s: float, seconds: float, limit_s: float, *, is_scripted: bool = False) -> None:
        self._is_scripted, self._interval_s = is_scripted, interval_s(seconds)
        self._warmup_s, self._seconds = warmup_s, seconds
        self.latencies = Histogram(round(1_000_000 * limit_s))
        self.rejected: Counter[str] = Counter()
        self.expected: Counter[str] = Counter()
        """The counts, by reason, of the refusals in ``rejected`` that a user's workload provoked on purpose."""
        self.lags = Histogram(_MAX_LAG_US)
        self.lateness = Lateness(warmup_s, seconds, _MAX_LAG_US)
        self.recent_s: deque[float] = deque(maxlen=_RECENT)
        self.medians_ms: list[tuple[float, float]] = []
        """Samples of the median of ``recent_s``, with their times."""
        self.ended = self.committed = self.order_bytes = 0
        self.declined = 0
        """The orders that the workload's own rules have refused. They are not committed, and no backlog either."""
        self.forgotten = 0
        """The number of orders after the warm-up that timed out, and that the generator no longer holds."""
        self.committed_in_window = 0
        """The orders committed within the window, whenever they fell due."""
        self.on_wait: Callable[[float, float], None] | None = None
        """A callback with each committed order's due time and end time."""
        self.kinds: defaultdict[str, Histogram] = defaultdict(lambda: Histogram(self.latencies.limit_us))
        """``latencies`` by kind of business."""
        self.timeline: defaultdict[str, Histogram] = defaultdict(lambda: Histogram(self.latencies.limit_us))
        """A script's latencies, by the first second of the interval in which its requests fell due."""
        self.refused_as_expected = 0
        """The number of expected refusals. They count as committed."""
        self.surprises: Counter[str] = Counter()
        """The counts of unexpected outcomes, by description."""

    def _by_kind(self, ended: Ended) -> Ended:
        """Compare each outcome with the expected one. Return the outcomes with code 0 for each expected refusal."""
        codes = []
        for flight, code in zip(ended.flights, ended.codes, strict=True):
            kind, expected = flight.order.kind, flight.order.expected
            codes.append(0 if code == expected else code)
            if code == expected:
                self.refused_as_expected += bool(code)
                if flight.due_s >= self._warmup_s:
                    self.kinds[kind].add(round(1_000_000 * (ended.ended_s - flight.due_s)))
            elif code not in _OF_OVERLOAD:
                self.surprises[f"{kind} ended with {Reason(code).title} instead of {Reason(expected).title}"] += 1
        return ended._replace(codes=codes)

    def _check_expected(self, ended: Ended) -> None:
        """Compare the outcomes of the orders that are meant to be refused. They stay out of the latencies."""
        for flight, code in zip(ended.flights, ended.codes, strict=True):
            if not (expected := flight.order.expected):
                continue
            if code == expected:
                if flight.due_s >= self._warmup_s:
                    self.expected[_title(code)] += 1
            elif code not in _OF_OVERLOAD:
                self.surprises[f"the workload ended with {_title(code)} instead of {_title(expected)}"] += 1

    def _group_of(self, flight: Flight) -> tuple[str, int, bool]:
        return flight.order.kind, int(flight.due_s // self._interval_s), flight.due_s >= self._warmup_s

    def _add_requests(self, flights: list[Flight], ended_s: float) -> None:
        for (kind, interval, is_measured), group in groupby(flights, self._group_of):
            latencies_us = [round(1_000_000 * (ended_s - flight.due_s)) for flight in group]
            self.timeline[str(interval * self._interval_s)].add_all(latencies_us)
            if is_measured:
                self.kinds[kind].add_all(latencies_us)

    def add_unfinished(self, flight: Flight) -> None:
        """Count a script's request as over the limit, in its kind and its interval."""
        if self._is_scripted:
            self._add_requests([flight], flight.due_s + 2 * self.latencies.limit_us / 1e6)

    def add(self, ended: Ended) -> None:
        if self._is_scripted:
            committed = [flight for flight, code in zip(ended.flights, ended.codes, strict=True) if not code]
            self._add_requests(committed, ended.ended_s)
        if not self._is_scripted and ended.flights and ended.flights[0].order.kind:
            ended = self._by_kind(ended)
        elif any(map(_expected_of, ended.flights)):
            self._check_expected(ended)
        flights, ended_s, warmup_s = ended.flights, ended.ended_s, self._warmup_s
        self.ended += len(flights)
        self.order_bytes += sum([len(flight.order.data) for flight in flights])
        moments = [flight.due_s for flight in flights]
        if any(ended.codes):
            for flight, code in zip(flights, ended.codes, strict=True):
                self.declined += bool(code) and code in (Reason.APPLICATION_REJECTED, flight.order.expected)
            pairs = list(zip(moments, ended.codes, strict=True))
            for code, count in Counter(code for due_s, code in pairs if code and due_s >= warmup_s).items():
                self.rejected[_title(code)] += count
                if code == Reason.APPLICATION_REJECTED:  # It is an answer of the workload's own rules.
                    self.expected[_title(code)] += count
            moments = [due_s for due_s, code in pairs if not code]
        self.committed += len(moments)
        if warmup_s <= ended_s < self._seconds:
            self.committed_in_window += len(moments)
        self.recent_s.extend([ended_s - due_s for due_s in moments[-_RECENT:]])
        self.latencies.add_all([round(1_000_000 * (ended_s - due_s)) for due_s in moments if due_s >= warmup_s])
        if self.on_wait is not None:
            for due_s in moments:
                self.on_wait(due_s, ended_s)

    def add_forgotten(self, flight: Flight) -> None:
        self.order_bytes += len(flight.order.data)
        self.add_unfinished(flight)
        self.forgotten += flight.due_s >= self._warmup_s

    def faults(self) -> list[str]:
        return [f"{count:,} transactions of {what}" for what, count in self.surprises.items()]

    def add_lag(self, lag_s: float) -> None:
        self.lags.add(round(1_000_000 * lag_s))
