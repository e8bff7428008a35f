"""Bundles: many independent transactions under one signature (docs/reference/protocol/transactions.md#bundles).

The keys sign the root of a hash tree over the transactions' identifiers, and each transaction carries its path to that
root. So it is verified, executed, refused and resubmitted alone, like any other.

A node's children are hashed in ascending order, so a path needs no directions. A leaf is a hash of the identifier,
because a reader of one transaction sees its neighbour's leaf, and an identifier lets its holder ask for the outcome.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from p2pledger.primitives.hashing import BUNDLE_NODE_TAG, BUNDLE_SIGN_TAG, tagged_hash

MAX_PATH_HASHES: Final = 8
MAX_BUNDLED: Final = 2**MAX_PATH_HASHES
"""The most transactions under one signature."""


def bundle_message(identifier: bytes, path: bytes) -> bytes:
    """Return the bytes that the signers of a bundled transaction have signed."""
    node = tagged_hash(BUNDLE_NODE_TAG, identifier)
    for at in range(0, len(path), 32):
        node = _parent(node, path[at : at + 32])
    return BUNDLE_SIGN_TAG + node


def build_bundle(identifiers: Sequence[bytes]) -> tuple[bytes, list[bytes]]:
    """Return the message to sign for 2 to 256 transactions, and the path of each."""
    assert 2 <= len(identifiers) <= MAX_BUNDLED
    levels = [[tagged_hash(BUNDLE_NODE_TAG, each) for each in identifiers]]
    while len(nodes := levels[-1]) > 1:
        unpaired = nodes[len(nodes) // 2 * 2 :]
        levels.append([*map(_parent, nodes[::2], nodes[1::2], strict=False), *unpaired])
    [root] = levels.pop()
    paths = [b""]
    for nodes in reversed(levels):
        siblings = [*nodes, b""]
        paths = [siblings[at ^ 1] + paths[at // 2] for at in range(len(nodes))]
    return BUNDLE_SIGN_TAG + root, paths


def _parent(one: bytes, other: bytes) -> bytes:
    return tagged_hash(BUNDLE_NODE_TAG, one + other if one < other else other + one)
