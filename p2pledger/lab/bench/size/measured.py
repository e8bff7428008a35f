"""Sizes a network with real runs. Each step chooses its runs from the results of the earlier ones.

The load rises in steps, even towards the requested rate: a network that is overloaded many times over takes minutes to
drain, and its throughput says little. Short runs only choose; the stated latency and rate come from runs of their own.

The runs that judge the goal are always made: the steps up to the requested rate, its latency, and a hold. Every other
run is made only if it fits the time budget and leaves a share of it for the later steps. The search for
the block size comes late and is dear, so the holds before it are shortened to leave the time that it needs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from math import inf, sqrt
from typing import Any, Final

from p2pledger.client.access.consortium import validator_names
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.application_workload import PREFIX
from p2pledger.lab.bench.capacity.settings import sized
from p2pledger.lab.bench.early_end import FELL_BEHIND
from p2pledger.lab.bench.finality import costs_of, why_not_sustained
from p2pledger.lab.bench.machine import Machine
from p2pledger.lab.bench.outage import most_central
from p2pledger.lab.bench.safe_block import safe_block_for
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.size.answer import BLOCK_ESTIMATED, SUSTAINED_SHARE, Answer, Row, round_rate, round_size
from p2pledger.lab.bench.size.budget import Budget
from p2pledger.lab.bench.size.goal import Goal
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
_LEAP_RATE: Final = 4_000
"""The rate of plain trades that follows a light load, if the network carried that with ease."""
_EASY_MS: Final = 250
_EASY_FILL: Final = 0.1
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
_SIZE_RUNS: Final = 4
"""The most runs that a bisection of ``_MAX_SIZES`` sizes takes, including the largest."""
_LATENCY_RUNS: Final = 3
_MIN_HOLD_S: Final = 10
_AFTER_SETTINGS: Final = 0.7
"""The share of the budget that the choice of settings leaves to the later steps. The next two are alike."""
_AFTER_PEAK: Final = 0.4
_AFTER_OUTAGE: Final = 0.4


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

    def __init__(self, goal: Goal, answer: Answer, machine: Machine, run: Runner, budget: Budget | None = None) -> None:
        self._question = goal
        self._answer = answer
        self._machine = machine
        self._runner = run
        self._budget = budget or Budget(goal.budget_s)
        self._with_stages: dict[tuple[Point, int], _Run] = {}

    def steps(self) -> Iterator[str]:
        """Yield the title of each step, and then take it."""
        goal, answer, rate = self._question, self._answer, self._question.rate
        if goal.workload.startswith(PREFIX):
            yield "largest safe block"
            self._limit_blocks()
        yield "latency"
        self._measure_latency(min(rate, _FIRST_RATE))
        yield "settings"
        runs = self._raise_load([self._probe(min(rate, _FIRST_RATE))], until=rate)
        if is_carried := runs[-1].row.offered_per_s == rate and not runs[-1].row.why:
            runs = [self._choose_pace(runs[-1])]
        yield "peak rate"
        runs = self._raise_load(runs)
        top = max(runs, key=lambda run: run.row.offered_per_s)
        peak = max(min(run.carried_per_s, run.row.offered_per_s) for run in runs)
        answer.peak_per_s, answer.bottleneck, answer.evidence = round_rate(peak), top.bottleneck, top.sentence
        if "Peak rate" in answer.rough and not top.row.why:
            answer.rough["Bottleneck"] = "no run overloaded the network"
        rate = rate if is_carried else round_rate(peak / 2)
        latency = self._measure_latency(rate, _AFTER_PEAK)
        if goal.can_lose_one:
            yield "lost validator"
            self._measure_outage(rate)
        yield "sustained rate"
        candidate = round_rate(peak * (_SUSTAINED_LINK_SHARE if top.bottleneck == "bandwidth" else SUSTAINED_SHARE))
        if "Peak rate" in answer.rough:  # A lack of time must not make the goal look borderline.
            candidate = max(candidate, rate)
        held = self._hold(candidate)
        if held and goal.is_in_time(held.row):
            answer.within_goal = held.row
        elif held and goal.is_in_time(latency):
            yield "rate within the goal"
            self._hold_within_goal(held.row, rate)
        if held and not goal.is_elastic:
            yield "block size"
            self._shrink_blocks(held)
        yield "stages of a trade"
        self.measure_stages(rate)
        if answer.latency and answer.latency.phase != "hold":
            for _ in range(len(self._rows_of("latency", answer.point, rate)), _LATENCY_RUNS):
                self._measure_latency(rate)
            if (count := len(self._rows_of("latency", answer.point, rate))) < _LATENCY_RUNS:
                answer.rough["Latency"] = f"from {count} of {_LATENCY_RUNS} runs"
        if answer.point != goal.first_point:
            self._measure_before(rate)
        if held and answer.useful_block_bytes and not goal.is_elastic:
            self._plot_block_limit(held.row.offered_per_s)

    def _limit_blocks(self) -> None:
        """Find the largest safe block. Unless the size is fixed, all later runs have blocks within it."""
        goal, answer = self._question, self._answer
        answer.safe_block = safe_block_for(self._plan(answer.point, 1))
        if "block_bytes" not in goal.fixed and not goal.is_elastic:
            answer.point = answer.point._replace(block_bytes=min(answer.point.block_bytes, answer.max_block_bytes))

    def _fits(self, plan: Plan, rate: int, later_share: float = 0.0, runs: int = 1) -> bool:
        """Return whether there is time for such runs, beside the share of the budget that later steps need."""
        needed_s = runs * self._budget.estimate_s(plan.cluster_parameters(), rate, plan.seconds)
        return needed_s + later_share * self._question.budget_s <= self._budget.left_s

    def _rows_of(self, phase: str, point: Point, rate: int) -> list[Row]:
        rows = self._answer.rows
        return [row for row in rows if row.phase == phase and row.point == point and row.offered_per_s == rate]

    def _measure_latency(self, rate: int, later_share: float = 0.0) -> Row:
        """Add a run without tracing, and state the middle one so far, since a machine's speed drifts within minutes."""
        answer = self._answer
        plan = self._plan(answer.point, rate, _LATENCY_S)
        if not self._rows_of("latency", answer.point, rate) or self._fits(plan, rate, later_share):
            self._describe_load(self._run("latency", plan, rate))
        runs = [_Run(row) for row in self._rows_of("latency", answer.point, rate)]
        # With the late runs last, the middle one meets the goal exactly if most of them do.
        runs.sort(key=lambda run: (not self._question.is_in_time(run.row), run.median_ms))
        answer.latency = runs[len(runs) // 2].row
        return answer.latency

    def _describe_load(self, run: _Run) -> None:
        submitted, refused = run.values["submitted"], run.values["rejected"]
        self._answer.refused_shares = {reason: round(count / submitted, 4) for reason, count in refused.items()}
        self._answer.trade_bytes = run.values["transaction_bytes"]

    def _measure_before(self, rate: int) -> None:
        """State the latency with the starting parameters. A traced run that kept up would overstate the gain."""
        start = self._question.first_point
        plan = self._plan(start, rate, _LATENCY_S)
        traced = self._rows_of("load", start, rate)
        if untraced := self._rows_of("latency", start, rate):
            self._answer.before = replace(untraced[0], phase="before")
        elif traced and traced[0].why:
            self._answer.before = traced[0]
        elif traced and self._fits(plan, rate):
            self._answer.before = self._run("before", plan, rate).row

    def _measure_outage(self, rate: int) -> None:
        goal, answer = self._question, self._answer
        plan = self._plan(answer.point, rate, _LATENCY_S)
        if not self._fits(plan, rate, _AFTER_OUTAGE):
            answer.rough["One validator lost"] = "not measured"
            return
        local = validator_names(goal.validators)
        lost = most_central(local, Topology.parse(plan.network))
        answer.lost_validator = (goal.names or local)[local.index(lost)]
        answer.outage = self._run("outage", plan, rate).row

    def measure_stages(self, rate: int) -> None:
        plan = replace(self._plan(self._answer.point, rate), stages=True)
        if earlier := self._with_stages.get((self._answer.point, rate)):
            self._answer.rows.append(replace(earlier.row, phase="stages"))
            self._answer.stages = earlier.values["stages"]
        elif self._fits(plan, rate):
            self._answer.stages = self._run("stages", plan, rate).values["stages"]
        else:
            self._answer.rough["Stages of a trade"] = "not measured"

    def _run_traced(self, phase: str, point: Point, rate: int) -> _Run:
        """Make a short run that shows its bottleneck. A light load has room to record the stages as well."""
        has_stages = rate == self._question.rate and rate <= _FIRST_RATE
        run = self._run(phase, replace(self._plan(point, rate), trace=True, stages=has_stages), rate)
        if has_stages and not run.row.why:
            self._with_stages[point, rate] = run
        return run

    def _probe(self, rate: int) -> _Run:
        """Make a short run at a rate. If the block size holds it back, repeat it with larger blocks.

        A run that falls behind by at most a quarter, or without a cause, may have met a stall, and is repeated once.
        """
        answer, usual, is_repeated = self._answer, Parameters().block_bytes, False
        while True:
            run = self._run_traced("load", answer.point, rate)
            size = answer.point.block_bytes
            larger = self._question.change(answer.point, block_bytes=min(max(usual, 4 * size), answer.max_block_bytes))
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
                # A network that is overloaded at most twofold settles at its peak, unless it has collapsed.
                settled = (over.committed_per_s or 0) if best else 0
                if over.offered_per_s <= max(low + 1, 1.5 * low if settled < low else 2 * settled):
                    break
                rate = sqrt(low * over.offered_per_s) or over.offered_per_s / 4
            else:
                assert best is not None
                room = _LINK_SHARE / max(best.evidence["bandwidth_share"], 0.01)
                if low >= until or room < 1.1:
                    break
                rate = low * min(room, self._step_factor(best))
            rate = int(until) if rate >= until else max(low + 1, round_rate(rate))
            if until == inf and not self._fits(self._plan(self._answer.point, rate), rate, _AFTER_PEAK):
                self._answer.rough["Peak rate"] = "the search ended early, so both rates may be higher"
                break
            runs = [*runs, self._probe(rate)]
        return runs

    def _step_factor(self, run: _Run) -> float:
        """Return the factor from a run that kept up to the next rate.

        The use of the processors does not tell: under a light load, validators spend their spare time on more blocks.
        """
        rate = run.row.offered_per_s
        is_easy = run.median_ms <= _EASY_MS and run.evidence["fill"] <= _EASY_FILL
        if self._question.workload == "dvp" and is_easy and rate <= _LEAP_RATE:
            return max(4, _LEAP_RATE / max(rate, _FIRST_RATE))
        return 4 if rate < 2_000 else 2

    def _choose_pace(self, first: _Run) -> _Run:
        """Adopt another block interval and batch delay if they clearly win twice. Return a run with the choice."""
        goal, start, rate = self._question, self._answer.point, first.row.offered_per_s

        def run_at(point: Point) -> _Run:
            return self._run_traced("settings", point, rate)

        def has_time(runs: int) -> bool:
            fits = self._fits(self._plan(start, rate), rate, _AFTER_SETTINGS, runs)
            if not fits:
                self._answer.rough["Settings"] = "other intervals and delays were not fully compared"
            return fits

        def is_late(run: _Run) -> bool:
            return (run.row.p99_ms or inf) > goal.objective_ms

        def beats(one: _Run, other: _Run) -> bool:
            if is_late(one) != is_late(other):
                return is_late(other) and one.median_ms < other.median_ms
            return one.median_ms * _CLEAR_GAIN < other.median_ms

        def may_win(point: Point) -> bool:
            """Longer waits can help by saving processor time. Shorter ones gain about the time that they save."""
            saved_ms = start.block_interval_ms + start.batch_delay_ms - point.block_interval_ms - point.batch_delay_ms
            median_ms = first.median_ms - saved_ms
            may_meet_goal = is_late(first) and median_ms <= goal.objective_ms
            may_gain = saved_ms <= 0 or median_ms * _CLEAR_GAIN < first.median_ms or may_meet_goal
            return may_gain and point.block_interval_ms < first.median_ms

        points = {goal.change(start, block_interval_ms=pace, batch_delay_ms=delay) for pace, delay in _PACES_MS}
        winners: list[_Run] = []
        for point in filter(may_win, sorted(points - {start})):
            # A winner needs two more runs, and no further candidate may take their time.
            if has_time(3 if winners else 1) and beats(run := run_at(point), first):
                winners.append(run)
        for run in sorted(winners, key=lambda run: (is_late(run), run.median_ms)):
            if has_time(2) and beats(run_at(run.row.point), run_at(start)):
                self._answer.point = run.row.point
                return run
        return first

    def _block_search_s(self, rate: int) -> float:
        """Return the time to keep for ``_shrink_blocks``. Each size is another genesis, so no signature is reused."""
        if self._question.is_elastic:
            return 0.0
        return _SIZE_RUNS * self._budget.estimate_s(None, rate, self._plan(self._answer.point, rate).seconds)

    def _hold_plan(self, rate: int) -> Plan | None:
        """Return the longest hold that fits, or None.

        A hold gives up half of its length for the remaining latency runs, and more for the block size. If that is not
        enough, the sustained rate takes precedence, since the block size is sought at that rate.
        """
        goal, point, sustained = self._question, self._answer.point, self._answer.sustained
        if not goal.may_shorten_hold:
            return self._plan(point, rate, goal.hold_s)
        search_s = self._block_search_s(sustained.offered_per_s if sustained else rate)
        latency = self._plan(point, goal.rate, _LATENCY_S)
        latencies_s = (_LATENCY_RUNS - 1) * self._budget.estimate_s(None, min(rate, goal.rate), latency.seconds)
        lengths_s = range(goal.hold_s, _MIN_HOLD_S - 1, -5)
        choices = [(seconds, search_s + latencies_s) for seconds in lengths_s if 2 * seconds > goal.hold_s]
        shorter_s = [seconds for seconds in lengths_s if 2 * seconds <= goal.hold_s]
        choices += [(seconds, search_s) for seconds in shorter_s]
        if sustained is None:
            choices += [(seconds, 0.0) for seconds in shorter_s]
        for seconds, later_s in choices:
            if self._fits(plan := self._plan(point, rate, seconds), rate, later_s / goal.budget_s):
                return plan
        return None

    def _run_hold(self, topic: str, plan: Plan | None, rate: int) -> _Run:
        """Make a hold, without a plan the shortest. ``topic`` names its finding."""
        began_s = self._budget.elapsed_s
        run = self._run("hold", plan or self._plan(self._answer.point, rate, _MIN_HOLD_S), rate)
        if not self._question.may_shorten_hold:
            self._budget.total_s += self._budget.elapsed_s - began_s
        elif not run.row.why and (run.row.seconds or 0) < self._question.hold_s:
            self._answer.rough.setdefault(topic, f"held for {run.row.seconds:.0f} of {self._question.hold_s} s")
        return run

    def _hold(self, rate: int) -> _Run | None:
        """Hold a rate, and lower it until the network keeps up. The last attempt is at most at the requested rate."""
        requested = self._question.rate
        for attempt in range(_MAX_HOLDS):
            is_late = attempt > 0 and self._hold_plan(rate) is None
            if is_late:
                self._answer.rough["Sustained rate"] = "the search ended early, so it may be much higher"
            if is_late or attempt == _MAX_HOLDS - 1:
                rate = min(rate, requested)
            run = self._run_hold("Sustained rate", self._hold_plan(rate), rate)
            if not run.row.why:
                self._answer.sustained = run.row
                self._answer.peak_per_s = max(self._answer.peak_per_s or 0, rate)
                return run
            if "index" in run.row.why:
                self._answer.bottleneck, self._answer.evidence = "index", f"it fell behind at {rate:,} a second"
            if is_late:
                break
            rate = round_rate(2 * rate / 3)
        return None

    def _hold_within_goal(self, held: Row, stated: int) -> None:
        """Hold lower rates until one meets the goal. A long run at the ``stated`` rate replaces its short one."""
        goal, answer, sustained = self._question, self._answer, held.offered_per_s
        rates = [round_rate(sustained / 2), round_rate(sustained / 6)]
        if stated <= sustained:
            rates = [*(rate for rate in rates if rate > stated), stated]
        for rate in rates:
            plan = self._hold_plan(rate)
            if plan is None and rate != stated:
                answer.rough["Rate within the goal"] = "the search ended early, so it may be much higher"
                continue
            row = held if rate == sustained else self._run_hold("Rate within the goal", plan, rate).row
            if rate == stated:
                answer.latency = row
            if goal.is_in_time(row):
                answer.within_goal = row
                return

    def _shrink_blocks(self, held: _Run) -> None:
        """Find the smallest block that costs no latency at the sustained rate.

        The candidates halve from well above a mean block. The largest sets the standard, and the others are bisected.
        """
        answer, rate = self._answer, held.row.offered_per_s
        mean_bytes = rate * answer.trade_bytes / (costs_of(held.values)["blocks_per_s"] or 1)
        best_p50_ms = best_p99_ms = inf
        sizes = sorted(
            {min(round_size(3 * mean_bytes / 2**step), answer.max_block_bytes) for step in range(_MAX_SIZES)}
        )
        size = sizes[-1]
        while sizes:
            plan = self._plan(answer.point, rate)
            if size < plan.cluster_parameters().max_batch_bytes:
                plan = sized(plan, size)
            plan = replace(plan, trace=False, parameters=plan.parameters | {"block_bytes": size})
            if not self._fits(plan, rate):
                answer.rough["Largest useful block"] = "smaller blocks were not tried"
                if answer.useful_block_bytes is None:
                    answer.useful_block_bytes = min(round_size(2 * mean_bytes), answer.point.block_bytes)
                    answer.rough["Largest useful block"] = BLOCK_ESTIMATED
                break
            try:
                run = self._run("block size", plan, rate)
            except P2PLedgerError as error:
                if not answer.rows[-1].correct:
                    raise
                # The workload's largest transaction may not fit.
                answer.rows.append(Row("block size", "measured", size, *answer.point[1:], rate, why=error.what))
                run = _Run(answer.rows[-1])
            p50_ms, p99_ms = run.median_ms, run.row.p99_ms or inf
            best_p50_ms, best_p99_ms = min(p50_ms, best_p50_ms), min(p99_ms, best_p99_ms)
            if is_useful := p50_ms < _CLEAR_GAIN * best_p50_ms and p99_ms < 2 * best_p99_ms:
                answer.useful_block_bytes = size
            # A size far above a mean block can only have failed by noise.
            goes_down = is_useful or size >= 3 * mean_bytes
            sizes = [each for each in sizes if (each < size if goes_down else each > size)]
            size = sizes[len(sizes) // 2] if sizes else 0

    def _plot_block_limit(self, rate: int) -> None:
        """If time is left, add a run with the recommended limit to the plot of block sizes."""
        point, plan = self._answer.point, self._plan(self._answer.point, rate)
        tried = [row.block_bytes for row in self._answer.rows if row.phase == "block size"]
        if tried and point.block_bytes > max(tried) and self._fits(plan, rate):
            self._run("block size", plan, rate)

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
        point = Point(*(plan.parameters[name] for name in Point._fields))
        row = Row(phase, "measured", *point, rate, seconds=round(plan.seconds - plan.warmup_s, 1))
        began_s = self._budget.elapsed_s
        try:
            values = self._runner(phase, plan)
        except P2PLedgerError as error:
            if error.code != FELL_BEHIND:
                raise
            self._budget.record_signed(plan.cluster_parameters(), rate * plan.seconds)
            self._answer.rows.append(replace(row, why=error.what, seconds=None))
            return _Run(self._answer.rows[-1])
        overhead_s = self._budget.elapsed_s - began_s - values["signing_s"] - plan.seconds
        self._budget.record(plan.cluster_parameters(), rate * plan.seconds, values["signing_s"], overhead_s)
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
