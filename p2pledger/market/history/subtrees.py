"""Stores the top of each table's Merkle tree, so that proving a past row needs only one subtree rebuilt.

A *subtree* holds the rows whose keys have the same first byte. A table has 256, and an empty one has 32 zero bytes as
its hash. The index stores each hash under the table's number and that byte. Format 5 stored groups of 16, under the
first four bits.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from hashlib import sha256
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.history.marks import BOOKKEEPING, OF_INSTRUCTIONS

_MIN_ROWS: Final = 1_024
"""The minimum number of rows for which the index stores a table's Merkle subtree hashes.

A smaller table is rebuilt whole. The tables of instructions are always stored: they grow fast, and a read at one height
also scans their later rows.
"""
_LEFT_OUT: Final = BOOKKEEPING | {Table.SHARED}
"""The tables whose Merkle subtree hashes the index does not store, because their rows are seldom proved."""
_EMPTY: Final = bytes(32)
_Path = list[tuple[int, bytes]]


def changed_subtrees(before: core.Version, after: core.Version, table: int, height: int, changes: bytes) -> bytes:
    """Return the records of the subtrees that differ between two states, given the records of the changed rows."""
    min_rows = 0 if table in OF_INSTRUCTIONS else _MIN_ROWS
    if table in _LEFT_OUT or after.count(table) < min_rows:
        return b""
    return core.subtree_records(after, table, height, b"" if before.count(table) < min_rows else changes)


def single_subtrees(key: bytes, hashes: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield (key, hash) for each Merkle subtree in a stored value, which has one hash or, in format 5, sixteen."""
    count = len(hashes) // 32
    return ((bytes((key[0], count * key[1] + at)), hashes[32 * at : 32 * at + 32]) for at in range(count))


def _branch(bit: int, left: bytes, right: bytes) -> bytes:
    return sha256(b"\3" + bit.to_bytes(2, "big") + left + right).digest()


class Top:
    """The top eight levels of a table's Merkle tree, rebuilt from the stored hashes of its 256 subtrees."""

    def __init__(self, groups: Sequence[tuple[bytes, bytes]]) -> None:
        self._nodes = nodes = [_EMPTY] * 512
        """The tree's hashes as an array: node 1 is the root, and node n has the children 2n and 2n + 1."""
        for group in groups:
            for key, hashed in single_subtrees(*group):
                nodes[256 + key[1]] = hashed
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
