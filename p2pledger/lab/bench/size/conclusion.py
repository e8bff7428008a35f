"""Puts an answer into sentences and commands. A step that was not taken has no sentence."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator
from dataclasses import asdict
from typing import Any, Final

from p2pledger.lab.bench.capacity_vote import terms_to_vote
from p2pledger.lab.bench.safe_block import SafeBlock
from p2pledger.lab.bench.size.answer import BLOCK_ESTIMATED, SUSTAINED_SHARE, Answer, Row, round_rate
from p2pledger.lab.bench.size.goal import MIN_FAULT_TOLERANT, Goal
from p2pledger.primitives.chain.parameters import VOTE_ONLY_PARAMETERS

_REMEDIES: Final = {
    "processors": " They share this machine; --predict gives each its own.",
    "generator": " It shares this machine; --predict needs none.",
    "bandwidth": " Only wider links raise the rate.",
    "unknown": " No resource was used up: look for other programs, or a limit such as block_work or lane_bytes.",
}


def summary_of(goal: Goal, answer: Answer, *, is_complete: bool) -> dict[str, Any]:
    """Return the summary that docs/operating/sizing.md describes. Only a complete answer recommends settings."""
    basis = "predicted" if goal.is_predicted else "measured"
    objective, verdict = _validate_goal(goal, answer) if is_complete else ("unknown", "The sizing did not finish.")
    findings = dict(_findings(goal, answer, basis, is_complete))
    figures = {name: value for name, value in asdict(answer).items() if name not in ("point", "rows")}
    summary = {"verdict": verdict, "findings": findings, "objective": objective, "basis": basis, **figures}
    if not is_complete:
        if answer.point != goal.first_point:
            findings["Settings"] = f"The figures so far are for {_point_text(answer)}."
            if answer.latency and answer.latency.point == goal.first_point:
                findings["Settings"] += " Only the latency is for the starting parameters."
        return summary | {"useful_block_bytes": None}
    findings["Settings"] = _settings_text(goal, answer)
    if answer.rough:
        consequences = " ".join(f"{topic}: {text}." for topic, text in answer.rough.items())
        findings["Rough figures"] = f"The time was too short for all runs; --budget gives more. {consequences}"
    values = goal.parameters(answer.point)
    values |= terms_to_vote(values, goal.plan(answer.point, 1, 1, 0).cluster_parameters())
    changed = [name for name, value in values.items() if value != goal.start.get(name)]
    votable = [name for name in changed if name in VOTE_ONLY_PARAMETERS or goal.is_votable(answer.point, name)]
    if goal.origin and (others := [name for name in changed if name not in votable]):
        findings["Settings"] += f" Only a genesis can set {', '.join(others)}."
    if others := [name for name in values if name in VOTE_ONLY_PARAMETERS]:
        ignored = ", which the prediction ignores" * goal.is_predicted
        findings["Settings"] += f" Only a vote can set {', '.join(others)}{ignored}."

    def options(names: Iterable[str]) -> str:
        return " ".join(f"--set {name}={values[name]}" for name in names)

    proposal = f"p2pledger network proposal make {options(votable)} {shlex.join(goal.proposal_options)}"
    return summary | {
        "recommended": answer.point._asdict() | goal.fixed,
        "genesis_options": options(name for name in values if name not in VOTE_ONLY_PARAMETERS),
        "proposal": proposal if votable and goal.origin else None,
    }


def _validate_goal(question: Goal, answer: Answer) -> tuple[str, str]:
    goal = f"The goal, 99% of {question.rate:,} {question.unit} a second final within {question.objective_ms:,} ms, is"
    goal += " predicted to be" * question.is_predicted
    if answer.latency is None or answer.latency.offered_per_s != question.rate or answer.latency.why:
        return "missed", f"{goal} missed: the network does not carry this rate."
    if not question.is_in_time(answer.latency):
        return "missed", f"{goal} missed: {question.unit} take longer."
    if answer.sustained is None or answer.sustained.offered_per_s < question.rate:
        return "borderline", f"{goal} met for seconds, but this rate is above the sustained one."
    if answer.outage is None and question.can_lose_one:
        return "met", f"{goal} met while all validators run."
    if answer.outage is None or not question.is_in_time(answer.outage):
        return "met", f"{goal} met, but only while all validators run."
    return "met", f"{goal} met, even with one validator lost."


def _findings(goal: Goal, answer: Answer, basis: str, is_complete: bool) -> Iterator[tuple[str, str]]:
    unit = goal.unit
    if answer.safe_block is not None:
        yield "Largest safe block", _safe_block_text(goal, answer, answer.safe_block)
    if row := answer.latency:
        yield "Latency", f"At {row.offered_per_s:,} {unit} a second, {_latency_text(row)} ({basis})."
    if refused := [f"{share:.0%} of the load ({why})" for why, share in answer.refused_shares.items() if share >= 0.01]:
        text = f"The ledger refused {', '.join(refused)}."
        yield "Refusals", f"{text} The rates include these {unit}; the latencies and the goal do not."
    or_more = " or more" if "Peak rate" in answer.rough else ""
    if row := answer.sustained:
        if goal.is_predicted:
            how = f"(predicted: {SUSTAINED_SHARE:.0%} of the model's peak of {answer.peak_per_s:,})"
        else:
            how = f"(measured for {row.seconds:,.0f} s; the peak of a few seconds is {answer.peak_per_s:,}{or_more})"
        late = "" if goal.is_in_time(row) else ", which misses the goal"
        yield "Sustained rate", f"{row.offered_per_s:,} {unit} a second {how}. There, {_latency_text(row)}{late}."
        if late and (row := answer.within_goal):
            how = "predicted" if goal.is_predicted else f"measured for {row.seconds:,.0f} s"
            yield "Rate within the goal", f"{row.offered_per_s:,} {unit} a second ({how}). There, {_latency_text(row)}."
    elif answer.peak_per_s and not is_complete:
        yield "Peak rate", f"{answer.peak_per_s:,} {unit} a second{or_more}, for a few seconds ({basis})."
    elif is_complete and (tried := [row for row in answer.rows if row.phase == "hold"]):
        yield "Sustained rate", f"None was found. At {tried[-1].offered_per_s:,} a second, {tried[-1].why} ({basis})."
    if is_complete and (size := answer.useful_block_bytes):
        how = "estimated" if BLOCK_ESTIMATED in answer.rough.values() else basis
        block = f"{_size_text(size)}, about {round_rate(size / answer.trade_bytes):,} {unit} ({how})."
        limit = answer.point.block_bytes
        higher = f"the recommended limit of {_size_text(limit)}" if limit > size else "a higher limit"
        yield "Largest useful block", f"{block} At the sustained rate, {higher} only adds room for bursts."
    elif goal.is_elastic:
        yield "Largest useful block", "Under elastic capacity, the validators choose the block size."
    elif is_complete and any(row.phase == "block size" for row in answer.rows):
        yield "Largest useful block", "None was found: no run with another block size kept up (measured)."
    if name := answer.bottleneck:
        remedy = "" if goal.is_predicted and name == "processors" else _REMEDIES.get(name, "")
        if name == "unknown" and "Bottleneck" in answer.rough:
            remedy = " The time ran out before the load reached a limit."
        title = name if "_" in name else name.capitalize()
        yield "Bottleneck", f"{title}: under the highest load, {answer.evidence} ({basis}).{remedy}"
    if row := answer.outage:
        without = f"Without the validator {answer.lost_validator}, at {row.offered_per_s:,} {unit} a second"
        shared = "" if goal.is_predicted else " On one machine, its loss frees processor time for the others."
        yield "One validator lost", f"{without}, {_latency_text(row)} ({basis}).{shared}"
    elif goal.validators < MIN_FAULT_TOLERANT:
        yield "One validator lost", "The network halts (by the quorum rule). It takes four validators to lose one."
    elif names := " or ".join(goal.indispensable):
        yield "One validator lost", f"The network halts without {names}: the others' weight is no quorum."


def _safe_block_text(goal: Goal, answer: Answer, safe: SafeBlock) -> str:
    size = f"{_size_text(safe.size_bytes)}, about {round_rate(safe.calls):,} calls"
    text = {
        "time": f"{size}.",
        "search": f"At least {size}.",
        "block_work": f"Any size, since block_work limits a block to {size}.",
        "nothing": f"None: even {size}, take too long. Make the calls lighter, or raise view_timeout_ms.",
    }[safe.limited_by]
    text += f" The slowest of {safe.checks} such blocks took {safe.cpu_ms:,.0f} ms of processor time to check and"
    text += f" execute, and half a view is {safe.half_view_ms:,.0f} ms (measured)."
    if safe.deferred:
        text += f" The budget of steps let it run only {safe.calls - safe.deferred:,} of its calls. With more parties"
        text += f" it would take up to {safe.worst_ms:,.0f} ms (estimated)."
    if goal.is_elastic:
        text += " Keep elastic_max_bytes within that size."
    elif answer.point.block_bytes > answer.max_block_bytes:
        text += f" The given block_bytes of {answer.point.block_bytes:,} is not safe."
    elif goal.origin and answer.point != goal.first_point and not goal.is_votable(answer.point, "block_bytes"):
        text += f" No vote can make blocks so small in bytes, but block_work={safe.work} limits them as well."
    return text


def _size_text(size_bytes: int) -> str:
    return f"{size_bytes / 2**20:.4g} MiB" if size_bytes >> 20 else f"{size_bytes / 2**10:.4g} KiB"


def _point_text(answer: Answer) -> str:
    return ", ".join(f"{name}={value}" for name, value in answer.point._asdict().items())


def _settings_text(goal: Goal, answer: Answer) -> str:
    values = _point_text(answer)
    start = "the given parameters" if goal.fixed else "the network's own" if goal.origin else "the defaults"
    text = f"Keep {start}: {values}." if answer.point == goal.first_point else f"Use {values}."
    text += " The figures above are for these settings."
    if answer.point[1:] == goal.first_point[1:] and any(row.phase == "settings" for row in answer.rows):
        text += " Other intervals and delays were not clearly faster."
    if answer.point.block_bytes > goal.first_point.block_bytes:
        text += f" Blocks of {goal.first_point.block_bytes:,} bytes fill up under load."
    elif answer.point.block_bytes < goal.first_point.block_bytes:
        text += f" A full block of {goal.first_point.block_bytes:,} bytes is not safe."
    if row := answer.before:
        text += f" With {start}, at {row.offered_per_s:,} {goal.unit} a second, {_latency_text(row)} (measured)."
    return text + " A prediction does not try other intervals and delays." * goal.is_predicted


def _latency_text(row: Row) -> str:
    text = row.why or f"half are final within {row.p50_ms:,.0f} ms and 99% within {row.p99_ms:,.0f} ms"
    return text + ", partly because the load generator was late" * row.saturated
