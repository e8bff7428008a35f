"""The links of the network to be sized: from a manifest, or from the round trips that its running nodes report."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from itertools import combinations, pairwise
from pathlib import Path
from statistics import median_high

import trio

from p2pledger.client.access.consortium import MAX_VALIDATORS, validator_names
from p2pledger.client.access.keyfiles import development_keypair
from p2pledger.cluster.node_health import healths_of
from p2pledger.engine.network.regions import REGIONS
from p2pledger.engine.network.topology import Override, Region, Topology
from p2pledger.engine.server.observability.heartbeat import HEARTBEAT_INTERVAL_S
from p2pledger.lab.bench.predict.placement import names_of, placed

RoundTrips = Mapping[frozenset[str], int]
"""Microseconds, by pair of validators."""


def in_local_order(names: Sequence[str]) -> tuple[str, ...]:
    """Order a network's validators like the local ones that ``plan_network`` puts in their places."""
    local = local_names(len(names))
    others = (name for name in names if name not in local)
    return tuple(name if name in names else next(others) for name in local)


def local_names(count: int) -> tuple[str, ...]:
    return validator_names(count) if count <= MAX_VALIDATORS else names_of(count)


def with_all_nodes(topology: Topology, count: int) -> Topology:
    """Name the validators that a manifest leaves at the default links, or ``placed`` would move them elsewhere."""
    unnamed = tuple(name for name in local_names(count) if not topology.region_of(name))
    if not unnamed or not topology.nodes:
        return topology
    return replace(topology, regions=(*topology.regions, Region("default-links", unnamed)))


def typical_seed(topology: Topology, count: int, first: int) -> int:
    """Return a seed whose order of leaders is typical: one round of them travels the median distance.

    Validators lead in the order of their keys. Between continents, a lucky order cuts the latency by a fifth.
    """
    names = local_names(count)
    links = placed(topology, names)

    def round_us(seed: int) -> int:
        order = sorted(names, key=lambda name: development_keypair(seed, "node", name).public_key)
        return sum(links.link_shape(a, b).latency_us for a, b in pairwise([*order, order[0]]))

    rounds_us = [round_us(first + step) for step in range(51)]
    return first + rounds_us.index(median_high(rounds_us))


def has_latency(topology: Topology) -> bool:
    is_on_map = any(region.name in REGIONS for region in topology.regions)
    return bool(is_on_map or topology.default.latency_us or any(each.latency_us for each in topology.overrides))


def read_round_trips(directory: Path, names: Sequence[str]) -> RoundTrips:
    """Return the round trips that a directory's running nodes have measured. This submits nothing.

    A report includes the peer's time to answer, so the shortest of both directions and two heartbeats counts.
    """
    found: dict[frozenset[str], int] = {}
    for _ in range(2):
        time.sleep(HEARTBEAT_INTERVAL_S if found else 0)
        for name, health in trio.run(healths_of, directory).items():
            for peer in health.performance if health else ():
                pair, trip_us = frozenset((name, peer.name)), peer.round_trip_us
                if health and trip_us is not None and pair <= set(names) and peer.name not in health.unheard:
                    found[pair] = min(trip_us, found.get(pair, trip_us))
    return found


def with_round_trips(topology: Topology, names: Sequence[str], trips_us: RoundTrips) -> Topology:
    """Replace the latencies between the validators ``names``, which are in local order. Bandwidth and loss stay.

    An institution knows only its own round trips. Two peers at a and b are between |a - b| and a + b apart, and get
    the middle, max(a, b). A validator that nobody reaches gets the longest round trip.
    """
    local, links = local_names(len(names)), []
    farthest_us = [max([us for pair, us in trips_us.items() if name in pair] or trips_us.values()) for name in names]
    for a, b in combinations(range(len(names)), 2):
        trip_us = trips_us.get(frozenset((names[a], names[b])), max(farthest_us[a], farthest_us[b]))
        shape = replace(topology.link_shape(local[a], local[b]), latency_us=trip_us // 2, jitter_us=0)
        links.append(Override((f"site-{a}", f"site-{b}"), cut=topology.is_cut(local[a], local[b]), **asdict(shape)))
    sites = (Region(f"site-{at}", (name,), topology.uplink_rate(name)) for at, name in enumerate(local))
    return Topology(regions=tuple(sites), overrides=tuple(links))
