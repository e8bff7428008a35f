"""Splits the latency of a trade into stages (``STAGE_ENDS``), from the traces of the nodes (``network/tracing.py``).

A stage ends at its event, or with the stage before it if that is later. Work that overlaps an earlier stage therefore
counts as zero, and the stages of each trade add up to its latency exactly. The spreading of a batch is no stage of its
own: it delays the proposal if the leader lacks the batch, and the votes if the batch travels with the proposal.

Percentiles of stages do not add up, so the figures are means over two groups of settled trades: those whose latency is
near the median, and those near the 99th percentile. Only these trades are looked up, after the window has closed.
A long run draws them from every n-th order, so that its memory does not grow.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from math import ceil, floor
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.consortium import node_directory
from p2pledger.client.api.client import Client
from p2pledger.engine.network.tracing import Timelines
from p2pledger.engine.node.effects import Stage
from p2pledger.engine.server.tracing import TRACE_FILE, clock_us, read_trace
from p2pledger.lab.load.generator import Ended
from p2pledger.lab.load.orders import Order
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.validators import quorum_of

STAGE_ENDS: Final[Mapping[str, str]] = {
    "send": "the generator sends the trade, counted from the moment at which it is due",
    "batch": "the trade's node has admitted it and put it into a batch; retries after 'busy' count here",
    "propose": "a leader has made the block that orders this batch",
    "vote": "the votes of a quorum are on their disks and leave (Simplex only)",
    "execute": "the trade's node has executed the block",
    "finalise": "the trade's node knows that the block is final",
    "notify": "the client has the outcome",
}
"""The stages in their order, each with the event that ends it."""
STAGES: Final = tuple(STAGE_ENDS)
GROUPS: Final[Mapping[str, tuple[float, float]]] = {"p50": (0.45, 0.55), "p99": (0.985, 0.995)}
"""The ranks by latency from which each group is drawn."""
_MAX_GROUP_SIZE: Final = 100
_MAX_RECORDED: Final = 30_000

Breakdown = dict[str, dict[str, float]]
"""For each group its number of ``trades``, and the mean of each stage: ``send_ms`` and so on."""


@dataclass(slots=True)
class _Record:
    """The timing of one order. ``sent_s`` is its first submission on Trio's clock; ``node`` received its last one."""

    sent_s: float | None = None
    node: str = ""
    due_s: float = 0.0
    latency_s: float | None = None
    height: int = 0


class Recorder:
    """Keeps the times of at most 30,000 evenly spaced orders out of ``count``, by their transaction's bytes."""

    def __init__(self, count: int) -> None:
        self._stride = max(1, ceil(count / _MAX_RECORDED))
        self.records: dict[bytes, _Record] = {}

    def watch(self, orders: Iterable[Order]) -> Iterator[Order]:
        for number, order in enumerate(orders):
            if number % self._stride == 0:
                self.records[order.data] = _Record()
            yield order

    def sent(self, transactions: Iterable[bytes], node: str) -> None:
        for record in filter(None, map(self.records.get, transactions)):
            record.node = node
            if record.sent_s is None:
                record.sent_s = trio.current_time()

    def ended(self, ended: Ended) -> None:
        for flight, code in zip(ended.flights, ended.codes, strict=True):
            if not code and (record := self.records.get(flight.order.data)):
                record.due_s, record.latency_s = flight.due_s, ended.ended_s - flight.due_s
                record.height = ended.height or 0


@dataclass(frozen=True, slots=True)
class Journey:
    """One settled trade: its node, batch and block, and the client's times in microseconds of the traces' clock."""

    group: str
    node: str
    batch: bytes
    block: bytes
    due_us: int
    sent_us: int
    notified_us: int


def sample(latencies_s: Mapping[int, float]) -> list[tuple[str, int]]:
    """Choose the trades to look up, as (group, trade number), evenly spread over each group's range of latencies."""
    ranked = sorted(latencies_s, key=latencies_s.__getitem__)
    chosen: list[tuple[str, int]] = []
    for group, (low, high) in GROUPS.items() if ranked else ():
        band = ranked[floor(low * len(ranked)) : ceil(high * len(ranked))]
        chosen += ((group, number) for number in band[:: ceil(len(band) / _MAX_GROUP_SIZE)])
    return chosen


async def find_journeys(
    client: Client, recorder: Recorder, *, opened_s: float, warmup_s: float, limit_s: float
) -> list[Journey]:
    """Look up the batch and the block of a sample of the trades that were due after the warm-up and settled in time."""
    records = list(recorder.records.items())
    latencies_s = {
        at: record.latency_s
        for at, (_, record) in enumerate(records)
        if record.latency_s is not None and record.latency_s <= limit_s and record.due_s >= warmup_s
    }
    offset_us = clock_us() - round(1e6 * trio.current_time())
    by_height: dict[int, list[tuple[str, int]]] = {}
    for group, number in sample(latencies_s):
        by_height.setdefault(records[number][1].height, []).append((group, number))
    journeys = []
    for height, members in by_height.items():
        block = Block.decode((await client.block(height)).block)
        batches = {digest: await client.batch(digest) for digest in block.digests}
        for group, number in members:
            data, record = records[number]
            digest = next((digest for digest, batch in batches.items() if data in batch), None)
            if digest is not None and record.sent_s is not None:
                due_s = opened_s + record.due_s
                times_s = (due_s, record.sent_s, due_s + latencies_s[number])
                times_us = (offset_us + round(1e6 * time_s) for time_s in times_s)
                journeys.append(Journey(group, record.node, digest, block.id, *times_us))
    return journeys


def stages_us(journey: Journey, timelines: Timelines, weights: Mapping[str, int]) -> list[int] | None:
    """Return how long a trade spent in each of ``STAGES``; None if the traces stop before the trade ended."""
    node, batch, block = journey.node, journey.batch, journey.block
    batched, proposed = (
        timelines.first_reached_us(timelines.made_by.get(item, ""), Stage.MADE, item) for item in (batch, block)
    )
    executed, final = (timelines.first_reached_us(node, stage, block) for stage in (Stage.EXECUTED, Stage.FINAL))
    if batched is None or proposed is None or executed is None or final is None:
        return None
    voted = _quorum_voted_us(timelines, weights, block) or proposed
    events = (journey.due_us, journey.sent_us, batched, proposed, voted, executed, final, journey.notified_us)
    ends = [min(end, journey.notified_us) for end in accumulate(events, max)]
    return [end - start for start, end in pairwise(ends)]


def _quorum_voted_us(timelines: Timelines, weights: Mapping[str, int], block: bytes) -> int | None:
    votes = ((timelines.first_reached_us(name, Stage.VOTED, block), weight) for name, weight in weights.items())
    missing = quorum_of(sum(weights.values()))
    for time_us, weight in sorted((time_us, weight) for time_us, weight in votes if time_us is not None):
        missing -= weight
        if missing <= 0:
            return time_us
    return None


def read_breakdown(journeys: Sequence[Journey], directory: Path, weights: Mapping[str, int]) -> Breakdown:
    """Read one run's latency stages from its cluster's directory. The nodes must have ended, to flush their traces."""
    if not journeys:
        return {}
    items = {item for journey in journeys for item in (journey.batch, journey.block)}
    timelines = Timelines(read_trace(node_directory(directory, name) / TRACE_FILE, only=items) for name in weights)
    return merge(
        {journey.group: {"trades": 1, **{f"{name}_ms": us / 1000 for name, us in zip(STAGES, lengths, strict=True)}}}
        for journey in journeys
        if (lengths := stages_us(journey, timelines, weights)) is not None
    )


def merge(breakdowns: Iterable[Breakdown]) -> Breakdown:
    """Combine several breakdowns into one, with the means over all their trades."""
    parts = list(breakdowns)
    merged: Breakdown = {}
    for group in GROUPS:
        found = [part[group] for part in parts if group in part]
        if trades := sum(means["trades"] for means in found):
            merged[group] = {"trades": trades}
            for key in (f"{name}_ms" for name in STAGES):
                merged[group][key] = round(sum(means[key] * means["trades"] for means in found) / trades, 3)
    return merged


def stage_rows(arrivals: str, runs: Iterable[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return the mean stage times of one load's stored runs, in one row for each latency group."""
    return [
        {
            "arrivals": arrivals,
            "near": group,
            **means,
            "total_ms": round(sum(means[f"{name}_ms"] for name in STAGES), 3),
        }
        for group, means in merge(run.get("stages", {}) for run in runs).items()
    ]
