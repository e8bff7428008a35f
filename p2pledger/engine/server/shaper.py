"""The modelled links from a node to the others, as described by a network manifest."""

from __future__ import annotations

import random
from collections.abc import Iterable

from p2pledger.engine.directory.contacts import Contact
from p2pledger.engine.network.events import CLIENT, Identity
from p2pledger.engine.network.shaping import Link
from p2pledger.engine.network.topology import LinkFaults, NodeLinks, Topology
from p2pledger.primitives.chain.genesis import Genesis


class Shaper:
    """A node's modelled links.

    Peers are matched by their names in the genesis or the contacts, else by the names that they report.
    """

    def __init__(self, topology: Topology | None, genesis: Genesis, name: str, later: Iterable[Contact] = ()) -> None:
        self.is_needed = topology is not None
        self._names = {seat.key: seat.name for seat in genesis.validators} | {one.key: one.name for one in later}
        topology = Topology() if topology is None else topology
        chance = random.Random(f"{genesis.network_id.hex()} {name}")
        self._links = NodeLinks(topology, name, chance)
        self.cut_off_keys = frozenset(key for key, other in self._names.items() if topology.is_cut(name, other))
        """The keys of the nodes whose link to this one is cut."""

    def set_link_faults(self, fault: LinkFaults) -> None:
        self._links.set_link_faults(fault)

    def link_of(self, identity: Identity) -> Link | None:
        if identity.role == CLIENT:
            return None
        return self._links.make_link(self._names.get(identity.node_key, identity.name))
