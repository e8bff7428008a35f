"""Places any number of validators in the regions of a network manifest."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import cycle, product
from typing import Final

from p2pledger.client.access.consortium import validator_names
from p2pledger.engine.network.regions import REGIONS
from p2pledger.engine.network.topology import Region, Topology
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import suggest_name

DEFAULT_REGIONS: Final = ("frankfurt", "london", "virginia", "singapore", "tokyo")
_UPLINK_BYTES_PER_S: Final = 125_000_000
_NAMED: Final = 28
"""The number of validators that get a local cluster's names, and therefore its keys and leader order."""


def names_of(count: int) -> tuple[str, ...]:
    return (*validator_names(min(count, _NAMED)), *(f"BANK-{number + 1}" for number in range(_NAMED, count)))


def in_regions(regions: Sequence[str] = DEFAULT_REGIONS) -> Topology:
    """Return built-in regions with uplinks of 1 Gbit/s. Raise InvalidInput for an unknown region."""
    for name in regions or ("",):
        if name not in REGIONS:
            hint = suggest_name(name, list(REGIONS)) or f"One of {', '.join(REGIONS)}"
            raise InvalidInput(f"no region is called {name!r}", hint=hint, code="usage")
    places = tuple(Region(name, ()) for name in dict.fromkeys(regions))
    return Topology(uplink_bytes_per_s=_UPLINK_BYTES_PER_S, regions=places)


def placed(topology: Topology, names: Sequence[str]) -> Topology:
    """Return the topology with its nodes replaced by the validators ``names``.

    If the manifest names no nodes, the validators go to its regions in round robin. If it names exactly these, they
    stay. Otherwise they take the places of its nodes in proportion, with the links of those nodes.
    """
    nodes, regions = topology.nodes, topology.regions
    if set(nodes) == set(names):
        return topology
    if not nodes:
        homes = dict(zip(names, cycle(region.name for region in regions), strict=False))
        overrides = topology.overrides
    else:
        places = {name: nodes[index * len(nodes) // len(names)] for index, name in enumerate(names)}
        homes = {name: topology.region_of(place) for name, place in places.items()}
        heirs = {node: [name for name in names if places[name] == node] for node in nodes}
        heirs |= {region.name: [region.name] for region in regions}
        overrides = tuple(
            replace(override, between=pair)
            for override in topology.overrides
            for pair in product(heirs[override.between[0]], heirs[override.between[1]])
        )
    filled = tuple(replace(each, nodes=tuple(name for name in names if homes[name] == each.name)) for each in regions)
    return replace(topology, regions=filled, overrides=overrides)
