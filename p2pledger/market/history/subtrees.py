"""The top of a table's Merkle tree, which the index keeps so that the proof of a past row rebuilds one subtree only.

A *subtree* holds the rows whose keys have the same first byte. A table has 256, and an empty one has 32 zero bytes as
its hash. The index stores the hashes in groups of 16, under the table's number and the first four bits.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.tables import KEY_WIDTHS
from p2pledger.market.history.marks import OF_INSTRUCTIONS

_MIN_ROWS: Final = 1_024
"""A smaller table is rebuilt whole, unless it belongs to instructions: these grow fast, and reading a table at one
height passes its later rows too."""
_EMPTY: Final = bytes(32)
_Path = list[tuple[int, bytes]]


def changed_groups(
    before: core.Version, after: core.Version, table: int, keys: Iterable[bytes]
) -> Iterator[tuple[bytes, bytes]]:
    """Yield the key and the 16 hashes of each group that differs between two states, given the changed keys."""
    min_rows = 0 if table in OF_INSTRUCTIONS else _MIN_ROWS
    if after.count(table) >= min_rows:
        for group in range(16) if before.count(table) < min_rows else {key[0] >> 4 for key in keys}:
            yield bytes((table, group)), b"".join(_hashes(after, table, range(16 * group, 16 * group + 16)))


def _hashes(state: core.Version, table: int, first_bytes: range) -> Iterator[bytes]:
    for first in first_bytes:
        # The path of a row in the neighbouring subtree has the hash, unless one of the two is empty.
        proof = state.prove(table, bytes([first ^ 1]).ljust(KEY_WIDTHS[table], b"\0"))
        if proof.leaf is None or proof.leaf[0][0] | 1 != first | 1:
            yield _EMPTY
        elif proof.leaf[0][0] == first:
            key, value = proof.leaf
            hashed = sha256(bytes((2, table)) + key + value).digest()
            for bit, sibling in proof.path:
                if bit >= 8:
                    is_right = key[bit // 8] >> (7 - bit % 8) & 1
                    hashed = _branch(bit, sibling, hashed) if is_right else _branch(bit, hashed, sibling)
            yield hashed
        else:
            yield dict(proof.path).get(7, _EMPTY)


def _branch(bit: int, left: bytes, right: bytes) -> bytes:
    return sha256(b"\3" + bit.to_bytes(2, "big") + left + right).digest()


class Top:
    """The branches above the subtrees of a table, made from its stored groups."""

    def __init__(self, groups: Sequence[tuple[bytes, bytes]]) -> None:
        self._nodes = nodes = [_EMPTY] * 512
        """Node 1 is the root, and node n has the children 2n and 2n + 1."""
        for key, hashes in groups:
            nodes[256 + 16 * key[1] : 272 + 16 * key[1]] = [hashes[at : at + 32] for at in range(0, 512, 32)]
        for node in range(255, 0, -1):
            pair = nodes[2 * node], nodes[2 * node + 1]
            nodes[node] = max(pair) if _EMPTY in pair else _branch(node.bit_length() - 1, *pair)
        self.root = nodes[1]

    def descend(self, key: bytes) -> tuple[bytes, bytes, _Path]:
        """Return the first byte and the hash of the subtree in which a key's path ends, and the path from there up."""
        nodes, node, path = self._nodes, 1, _Path()
        for bit in range(8):
            node = 2 * node + (key[0] >> (7 - bit) & 1)
            if nodes[node] == _EMPTY:
                node ^= 1
            elif nodes[node ^ 1] != _EMPTY:
                path.append((bit, nodes[node ^ 1]))
        return bytes([node - 256]), nodes[node], path[::-1]
