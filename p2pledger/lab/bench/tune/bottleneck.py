"""Names the bottleneck of a setting from the evidence of its runs.

A resource that is nearly used up is the bottleneck: queues form in front of it. If none is, the median latency is
divided among its causes, and the largest part is named. The stages of a trade (``bench/stages.py``) say when it waited
but not for what, so the parts are estimates: from the stages, the manifest and a probe of the disk.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise
from statistics import median
from typing import Any, Final

from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.machine import Machine
from p2pledger.lab.bench.stages import STAGES, merge
from p2pledger.lab.bench.tune.samples import Sample, group_of, latency_ms, merged

_USED_UP: Final = 0.7
_GENERATOR_SHARE: Final = 0.25
"""The share of the latency at which the generator's lag masks the ledger's."""
_HOPS: Final = 4
"""One-way delays that every trade needs: its batch, the proposal, and two rounds of votes."""
_SYNCS: Final = 3
"""The disk syncs that a trade waits for in sequence: before the proposal and before each vote."""


def bottleneck_of(samples: Sequence[Sample], percentile: float, machine: Machine) -> tuple[str, str, dict[str, Any]]:
    """Return the bottleneck, a sentence with its evidence, and all the evidence. The runs must have figures."""

    def typical(figure: Callable[[Sample], float]) -> float:
        return round(median(map(figure, samples)), 3)

    histogram, topology = merged(samples), Topology.parse(samples[0].plan.network)
    p50_ms, point = latency_ms(histogram, 50), samples[0].point
    lateness_ms = typical(lambda sample: sample.lateness_ms(percentile))
    fill = typical(_fill)
    bandwidth = typical(lambda sample: _bandwidth_share(sample, topology))
    cores = typical(lambda sample: sample.cores_used)
    busiest = typical(lambda sample: max(node["cpu_s"] / node["wall_s"] for node in sample.values["nodes"]))
    paced = typical(_paced_share)
    delay_ms = _quorum_delay_ms([node["name"] for node in samples[0].values["nodes"]], topology)
    stages = merge(sample.values["stages"] for sample in samples)
    unproposed_ms, proposed_ms = (
        sum(stages.get("p50", {}).get(f"{name}_ms", 0.0) for name in names)
        for names in (("batch", "propose"), ("vote", "execute", "finalise", "notify"))
    )
    waits_ms = {
        "link latency": _HOPS * delay_ms,
        "pace": paced * min(point.block_interval_ms, unproposed_ms),
        "disk": min(_SYNCS * machine.fsync_p50_ms, proposed_ms),
    }
    waits_ms["processors"] = max(0.0, p50_ms - sum(waits_ms.values()))
    findings = {
        "generator": f"the load generator was {lateness_ms:,.1f} ms late, so these latencies are not the ledger's",
        "block size": f"the average trade was in a block that was {fill:.0%} full",
        "bandwidth": f"the busiest validator used {bandwidth:.0%} of its bandwidth",
        "link latency": f"a message takes {delay_ms:,.1f} ms to reach a quorum, and a trade needs {_HOPS} in a row",
        "pace": f"{paced:.0%} of the blocks waited for the interval of {point.block_interval_ms} ms",
        "disk": f"a disk sync takes {machine.fsync_p50_ms:,.1f} ms, and a trade needs up to {_SYNCS} in a row",
        "processors": f"the validators used {cores:.2f} of {machine.cores} cores, the busiest one {busiest:.2f}",
    }
    used_up = {
        "generator": lateness_ms >= _GENERATOR_SHARE * latency_ms(histogram, percentile),
        "bandwidth": bandwidth >= _USED_UP,
        # Blocks also fill up behind slow processors, and larger ones would not help then.
        "processors": max(cores / machine.cores, busiest) >= _USED_UP and waits_ms["processors"] >= p50_ms / 2,
        "block size": fill >= _USED_UP,
    }
    if name := next((name for name, is_used_up in used_up.items() if is_used_up), ""):
        sentence = findings[name]
    else:
        name = max(waits_ms, key=lambda name: waits_ms[name])
        sentence = f"{findings[name]}; an estimated {min(waits_ms[name], p50_ms):,.1f} ms of the median {p50_ms:,.1f}"
    if near := stages.get(group := group_of(percentile)):
        longest = max(STAGES, key=lambda stage: near[f"{stage}_ms"])
        sentence += f"; trades near the {group} spent longest in the stage '{longest}', {near[f'{longest}_ms']:,.1f} ms"
    evidence = {
        "lag_p99_ms": typical(lambda sample: sample.values["lag_p99_ms"]),
        "fill": fill,
        "bandwidth_share": bandwidth,
        "cores_used": cores,
        "busiest_validator_share": busiest,
        "paced_blocks_share": paced,
        **{f"{name.replace(' ', '_')}_part_ms": round(wait_ms, 2) for name, wait_ms in waits_ms.items()},
    }
    return name, sentence, evidence


def _fill(sample: Sample) -> float:
    """Return the mean fill of the blocks, weighted by their bytes so that empty ones do not count."""
    sizes = [block["size_bytes"] for block in sample.values["block_times"]]
    return float(sum(size * size for size in sizes) / max(1, sum(sizes)) / sample.point.block_bytes)


def _paced_share(sample: Sample) -> float:
    """Return the share of the blocks that followed their parent about as soon as the interval allows."""
    made_us = [block["made_us"] for block in sample.values["block_times"]]
    is_paced = [after - before <= 1_250 * sample.point.block_interval_ms for before, after in pairwise(made_us)]
    return float(sum(is_paced) / max(1, len(is_paced)))


def _bandwidth_share(sample: Sample, topology: Topology) -> float:
    """Return the highest use of an uplink or a link, assuming that a validator sends equally much to each peer."""
    shares = [0.0]
    for node in sample.values["nodes"]:
        peers = [other["name"] for other in sample.values["nodes"] if other is not node]
        limits = [topology.uplink_rate(node["name"])]
        limits += [len(peers) * topology.link_shape(node["name"], peer).bytes_per_s for peer in peers]
        shares += [node["bytes_out"] / node["wall_s"] / limit for limit in limits if limit]
    return max(shares)


def _quorum_delay_ms(names: Sequence[str], topology: Topology) -> float:
    """Return the one-way delay from a typical validator to the farthest member of its nearest quorum."""

    def delay_us(source: str, target: str) -> float:
        shape = topology.link_shape(source, target)
        return 0 if source == target else shape.latency_us + shape.jitter_us / 2

    return median(sorted(delay_us(name, peer) for peer in names)[2 * len(names) // 3] for name in names) / 1000
