"""The session graph of a network in which each node has only a few neighbours.

The graph is a union of rings. Each ring orders the nodes by a hash of salt, ring number and key, and links each node to
the two next to it. A few rings give a graph of small diameter that stays connected when several nodes fail (a sum of
random Hamiltonian cycles; Law and Siu 2003).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from hashlib import sha256
from types import MappingProxyType


def neighbours_of(keys: Collection[bytes], degree: int, salt: bytes) -> Mapping[bytes, frozenset[bytes]]:
    """Return each node's neighbours: about ``degree``, as rings may share a pair, and at least two if possible.

    Equal keys, degrees and salts give equal neighbours, so every node can work them out for itself.
    """
    found: dict[bytes, set[bytes]] = {key: set() for key in keys}
    for ring in range(max(1, degree // 2)):
        order = sorted(keys, key=lambda key: sha256(salt + bytes((ring,)) + key).digest())
        for one, other in zip(order, [*order[1:], *order[:1]], strict=True):
            if one != other:
                found[one].add(other)
                found[other].add(one)
    return MappingProxyType({key: frozenset(known) for key, known in found.items()})
