"""Sizes a network with real runs. Each step chooses its runs from the results of the earlier ones.

The load rises in steps, even towards the requested rate: a network that is overloaded many times over takes minutes to
drain, and its throughput says little. Short runs only choose; the stated latency and rate come from runs of their own.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from math import inf, sqrt
from typing import Any, Final

from p2pledger.client.access.consortium import validator_names
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.capacity.settings import sized
from p2pledger.lab.bench.finality import costs_of, why_not_sustained
from p2pledger.lab.bench.machine import Machine
from p2pledger.lab.bench.outage import most_central
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.size.answer import SUSTAINED_SHARE, Answer, Row, round_rate, round_size
from p2pledger.lab.bench.size.question import Question
from p2pledger.lab.bench.tables import histogram_of
from p2pledger.lab.bench.tune.bottleneck import bottleneck_of
from p2pledger.lab.bench.tune.samples import Sample
from p2pledger.lab.bench.tune.settings import Point
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.errors import P2PLedgerError

Runner = Callable[[str, Plan], dict[str, Any]]
"""Runs a plan for the named phase, and returns ``Run.values``."""

_PROBE_S: Final = 4.0
_LATENCY_S: Final = 6.0
_MIN_TRADES: Final = 50
_FIRST_RATE: Final = 200
_PACES_MS: Final = ((5, 10), (20, 30), (80, 100))
"""The candidates for (block_interval_ms, batch_delay_ms)."""
_CLEAR_GAIN: Final = 1.25
"""The factor by which two medians of short runs must differ to count as different."""
_KEPT_UP: Final = 0.9
"""The share of its load that a short run must settle within its window."""
_FULL: Final = 0.6
"""The fill from which blocks may have had no room for another batch."""
_SUSTAINED_LINK_SHARE: Final = 0.8
"""Replaces ``SUSTAINED_SHARE`` under a limit of bandwidth, since links do not slow down as the state grows."""
_LINK_SHARE: Final = 0.85
"""The highest use of a link that the load aims at. Beyond it, blocks and their latency grow without bound."""
_BUSY: Final = 0.7
"""The use of all cores, or of one validator's, from which they limit the rate."""
_OVERLOAD_REASONS: Final = frozenset({"busy", "not_ready", "block_full", "expired"})
_MAX_STEPS: Final = 12
_MAX_HOLDS: Final = 5
_MAX_SIZES: Final = 5


@dataclass(frozen=True, slots=True)
class _Run:
    """A run's row and values, with the results of ``bottleneck_of``."""

    row: Row
    values: dict[str, Any] = field(default_factory=dict)
    bottleneck: str = ""
    sentence: str = ""
    evidence: dict[str, Any] = field(default_factory=dict)

    @property
    def median_ms(self) -> float:
        return inf if self.row.why else self.row.p50_ms or inf

    @property
    def carried_per_s(self) -> float:
        """The committed rate, plus the trades that the market's rules refused."""
        refused = sum(count for reason, count in self.values["rejected"].items() if reason not in _OVERLOAD_REASONS)
        return float(self.values["committed_per_s"] / (1 - refused / self.values["submitted"]))


class Measurement:
    """Fills an answer. Raises P2PLedgerError if a run cannot be made, or fails its correctness checks."""

    def __init__(self, question: Question, answer: Answer, machine: Machine, run: Runner) -> None:
        self._question, self._answer, self._machine, self._runner = question, answer, machine, run

    def steps(self) -> Iterator[tuple[str, float]]:
        """Yield the title and the expected seconds of each step, and then take it."""
        question, answer, rate = self._question, self._answer, self._question.rate
        yield "settings", 45
        runs = self._raise_load([self._probe(min(rate, _FIRST_RATE))], until=rate)
        if is_carried := runs[-1].row.offered_per_s == rate and not runs[-1].row.why:
            runs = [self._choose_pace(runs[-1])]
        yield "peak rate", 65
        if is_carried and rate > _FIRST_RATE:
            self._probe(round_rate(rate / 4))
        runs = self._raise_load(runs)
        top = max(runs, key=lambda run: run.row.offered_per_s)
        peak = max(min(run.carried_per_s, run.row.offered_per_s) for run in runs)
        answer.peak_per_s, answer.bottleneck, answer.evidence = round_rate(peak), top.bottleneck, top.sentence
        yield "latency", 30
        rate = rate if is_carried else round_rate(peak / 2)
        self.measure_stages(rate)
        self._measure_latency(rate)
        if answer.point != question.first_point:
            at_start = (row for row in answer.rows if _point_of(row) == question.first_point)
            answer.before = next((row for row in at_start if row.offered_per_s == rate), None)
            if answer.before and not answer.before.why:  # That run was traced, which would overstate the gain.
                answer.before = self._run("before", self._plan(question.first_point, rate, _LATENCY_S), rate).row
        yield "lost validator", 20
        if question.can_lose_one:
            plan = self._plan(answer.point, rate, _LATENCY_S)
            answer.outage = self._run("outage", plan, rate).row
            local = validator_names(question.validators)
            lost = most_central(local, Topology.parse(plan.network))
            answer.lost_validator = (question.names or local)[local.index(lost)]
        yield "sustained rate", 1.6 * question.hold_s
        held = self._hold(peak * (_SUSTAINED_LINK_SHARE if top.bottleneck == "bandwidth" else SUSTAINED_SHARE))
        yield "block size", 95
        self._measure_latency(rate)
        if held is not None and not question.is_elastic:
            self._shrink_blocks(held)
        latency = self._measure_latency(rate)
        yield "rate within the goal", 1.3 * question.hold_s
        if held and question.is_in_time(held.row):
            answer.within_goal = held.row
        elif held and question.is_in_time(latency):
            self._hold_within_goal(held.row, rate)

    def _measure_latency(self, rate: int) -> Row:
        """Add a run without tracing, and state the middle one so far, since a machine's speed drifts within minutes."""
        self._run("latency", self._plan(self._answer.point, rate, _LATENCY_S), rate)
        runs = [_Run(row) for row in self._answer.rows if row.phase == "latency"]
        # With the late runs last, the middle one meets the goal exactly if most of them do.
        runs.sort(key=lambda run: (not self._question.is_in_time(run.row), run.median_ms))
        self._answer.latency = middle = runs[len(runs) // 2].row
        return middle

    def measure_stages(self, rate: int) -> None:
        run = self._run("stages", replace(self._plan(self._answer.point, rate), stages=True), rate)
        self._answer.stages, self._answer.trade_bytes = run.values["stages"], run.values["transaction_bytes"]
        submitted, refused = run.values["submitted"], run.values["rejected"]
        self._answer.refused_shares = {reason: round(count / submitted, 4) for reason, count in refused.items()}

    def _probe(self, rate: int) -> _Run:
        """Make a short run at a rate. If the block size holds it back, repeat it with larger blocks.

        A run that falls behind by at most a quarter, or without a cause, may have met a stall, and is repeated once.
        """
        answer, usual, is_repeated = self._answer, Parameters().block_bytes, False
        while True:
            run = self._run("load", replace(self._plan(answer.point, rate), trace=True), rate)
            size = answer.point.block_bytes
            larger = self._question.change(answer.point, block_bytes=max(usual, 4 * size))
            is_full = run.bottleneck == "block size" or (size < usual and run.evidence["fill"] >= _FULL)
            if is_full and larger != answer.point:
                answer.point = larger
            elif is_repeated or not run.row.why or (run.carried_per_s < 0.75 * rate and run.bottleneck != "unknown"):
                return run
            else:
                is_repeated = True

    def _raise_load(self, runs: list[_Run], until: float = inf) -> list[_Run]:
        """Add runs until the rate ``until`` is carried, or the peak is known."""
        for _ in range(_MAX_STEPS):
            best = max((run for run in runs if not run.row.why), key=lambda run: run.row.offered_per_s, default=None)
            over = min((run.row for run in runs if run.row.why), key=lambda row: row.offered_per_s, default=None)
            low = best.row.offered_per_s if best else 0
            if over is not None:
                has_collapsed = (over.committed_per_s or 0) < low
                if over.offered_per_s <= max(low + 1, (1.5 if has_collapsed else 2) * low):
                    break
                rate = sqrt(low * over.offered_per_s) or over.offered_per_s / 4
            else:
                assert best is not None
                room = _LINK_SHARE / max(best.evidence["bandwidth_share"], 0.01)
                if low >= until or room < 1.1:
                    break
                rate = low * min(room, 4 if low < 2_000 else 2)
            runs = [*runs, self._probe(int(until) if rate >= until else max(low + 1, round_rate(rate)))]
        return runs

    def _choose_pace(self, first: _Run) -> _Run:
        """Adopt another block interval and batch delay if they clearly win twice. Return a run with the choice."""
        question, start, rate = self._question, self._answer.point, first.row.offered_per_s

        def run_at(point: Point) -> _Run:
            return self._run("settings", replace(self._plan(point, rate), trace=True), rate)

        def beats(one: _Run, other: _Run) -> bool:
            is_met, was_met = ((run.row.p99_ms or inf) <= question.objective_ms for run in (one, other))
            return is_met >= was_met and one.median_ms * (1 if is_met > was_met else _CLEAR_GAIN) < other.median_ms

        points = {question.change(start, block_interval_ms=pace, batch_delay_ms=delay) for pace, delay in _PACES_MS}
        rivals = (point for point in sorted(points - {start}) if point.block_interval_ms < first.median_ms)
        best = min(map(run_at, rivals), key=lambda run: run.median_ms, default=first)
        if beats(best, first) and beats(run_at(_point_of(best.row)), run_at(start)):
            self._answer.point = _point_of(best.row)
            return best
        return first

    def _hold(self, rate: float) -> _Run | None:
        """Offer a rate for the whole holding time, and lower it until the network keeps up."""
        for attempt in range(_MAX_HOLDS):
            rate = round_rate(rate)
            if attempt == _MAX_HOLDS - 1:  # The verdict needs at least the requested rate.
                rate = min(rate, self._question.rate)
            run = self._run("hold", self._plan(self._answer.point, rate, self._question.hold_s), rate)
            if not run.row.why:
                self._answer.sustained = run.row
                return run
            if "index" in run.row.why:
                self._answer.bottleneck, self._answer.evidence = "index", f"it fell behind at {rate:,} a second"
            rate *= 2 / 3
        return None

    def _hold_within_goal(self, held: Row, stated: int) -> None:
        """Hold lower rates until one meets the goal. A long run at the ``stated`` rate replaces its short one."""
        question, answer, sustained = self._question, self._answer, held.offered_per_s
        rates = [round_rate(sustained / 2), round_rate(sustained / 6)]
        if stated <= sustained:
            rates = [*(rate for rate in rates if rate > stated), stated]
        for rate in rates:
            plan = self._plan(answer.point, rate, question.hold_s)
            row = held if rate == sustained else self._run("hold", plan, rate).row
            if rate == stated:
                answer.latency = row
            if question.is_in_time(row):
                answer.within_goal = row
                return

    def _shrink_blocks(self, held: _Run) -> None:
        """Halve the block size at the sustained rate until the latency suffers, beginning well above a mean block."""
        answer, rate = self._answer, held.row.offered_per_s
        mean_bytes = rate * answer.trade_bytes / (costs_of(held.values)["blocks_per_s"] or 1)
        best_p50_ms = best_p99_ms = inf
        if answer.point.block_bytes > round_size(3 * mean_bytes):  # The plot also shows the recommended limit.
            self._run("block size", self._plan(answer.point, rate), rate)
        for size in dict.fromkeys(round_size(3 * mean_bytes / 2**step) for step in range(_MAX_SIZES)):
            plan = self._plan(answer.point, rate)
            if size < plan.cluster_parameters().max_batch_bytes:
                plan = sized(plan, size)
            plan = replace(plan, trace=False, parameters=plan.parameters | {"block_bytes": size})
            try:
                run = self._run("block size", plan, rate)
            except P2PLedgerError as error:
                if not answer.rows[-1].correct:
                    raise
                # The workload's largest transaction may not fit.
                answer.rows.append(Row("block size", "measured", size, *answer.point[1:], rate, why=error.what))
                break
            p50_ms, p99_ms = run.median_ms, run.row.p99_ms or inf
            best_p50_ms, best_p99_ms = min(p50_ms, best_p50_ms), min(p99_ms, best_p99_ms)
            if p50_ms < _CLEAR_GAIN * best_p50_ms and p99_ms < 2 * best_p99_ms:
                answer.useful_block_bytes = size
            elif size < mean_bytes:  # A larger one may only have met noise.
                break

    def _plan(self, point: Point, rate: int, seconds: float = _PROBE_S) -> Plan:
        """Return a run that is long against the latency to expect, from the links and from runs at lower rates."""
        plan = self._question.plan(point, rate, 0, 0)
        lower = [row for row in self._answer.rows if row.phase == "load" and row.offered_per_s <= rate and not row.why]
        seen_ms = (lower[-1].p50_ms or 0) if lower else 0
        names, topology = validator_names(plan.validators), Topology.parse(plan.network)
        delay_s = max(topology.link_shape(a, b).latency_us for a in names for b in names) / 1e6
        latency_s = max(4 * delay_s + (point.block_interval_ms + point.batch_delay_ms) / 1000, seen_ms / 1000)
        warmup_s = round(max(1.0, 3 * latency_s), 1)
        seconds = round(warmup_s + max(seconds, 8 * latency_s, _MIN_TRADES / rate), 1)
        return replace(plan, seconds=seconds, warmup_s=warmup_s)

    def _run(self, phase: str, plan: Plan, rate: int) -> _Run:
        values, point = self._runner(phase, plan), Point(*(plan.parameters[name] for name in Point._fields))
        row = Row(phase, "measured", *point, rate, seconds=round(plan.seconds - plan.warmup_s, 1))
        latencies = histogram_of(values)
        if faults := "; ".join(values["faults"]):
            self._answer.rows.append(replace(row, correct=False, why=faults))
            raise P2PLedgerError("a run failed its correctness checks", why=faults, code="run_failed")
        if not len(latencies):
            raise P2PLedgerError("every trade was refused", why=", ".join(values["rejected"]), code="run_failed")
        p50_ms, p99_ms = (us and round(us / 1000, 1) for us in map(latencies.percentile_us, (0.5, 0.99)))
        sample = Sample(phase, point, rate, plan, latencies, values)
        why = why_behind(sample, is_long=phase == "hold")
        row = replace(row, p50_ms=p50_ms, p99_ms=p99_ms, committed_per_s=values["committed_per_s"], why=why)
        row = replace(row, saturated=sample.is_late and 4 * values["lag_p99_ms"] >= (p99_ms or inf))
        self._answer.rows.append(row)
        if not plan.trace:
            return _Run(row, values)
        name, sentence, evidence = bottleneck_of([sample], 50, self._machine)
        if name not in ("generator", "bandwidth", "block size"):  # A mere wait explains a latency, but no rate.
            cores, busiest = sample.cores_used + sum(values["cores"].values()), evidence["busiest_validator_share"]
            name = "processors" if max(cores / self._machine.cores, busiest) >= _BUSY else "unknown"
            sentence = f"{cores:.2f} of {self._machine.cores} cores were used, {busiest:.2f} by the busiest validator"
        return _Run(row, values, name, sentence.partition(";")[0], evidence)


def _point_of(row: Row) -> Point:
    return Point(row.block_bytes, row.block_interval_ms, row.batch_delay_ms)


def why_behind(sample: Sample, *, is_long: bool) -> str:
    """Return why a run did not keep up, or an empty string. Only a long run shows a slow growth of the backlog."""
    values = sample.values
    if sample.latencies.over:
        return "trades timed out"
    if sum(values["rejected"].get(reason, 0) for reason in _OVERLOAD_REASONS) > 0.01 * values["submitted"]:
        return "trades were refused for overload"
    # A refusal is an outcome too, but the series counts it as backlog.
    due_per_s = values["offered_per_s"] * (1 - sample.failed_share)
    if is_long and sample.failed_share < 0.01:
        return "; ".join(why_not_sustained({**values, "expected": values["rejected"]}))
    # Up to an eighth of the trades are in flight at each end of the window. Allow three standard deviations for them.
    share = min(0.98 if is_long else _KEPT_UP, 1 - 1.5 / sqrt(values["submitted"]))
    return "the backlog grows" if values["committed_per_s"] < share * due_per_s else ""
