"""Proofs of rows under past state roots, from the rows and table roots that the index keeps.

Of a large table the index keeps the top of the tree (``market/history/subtrees.py``), so a proof needs one of its 256
subtrees. That subtree, or a small table, is built once from the state at the start of the period, and then follows the
changes. The trees of instructions have the stored rows, which the index keeps beside the rows that views read.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from heapq import merge
from operator import itemgetter

from p2pledger import core
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.ledger.trade_records import TRADE_TABLES, is_loose, stored_table
from p2pledger.market.history.packed import ROOTS, SUBTREES
from p2pledger.market.history.subtrees import Top
from p2pledger.market.index.reader import IndexReader
from p2pledger.primitives.codec import encode

_POINTERS = stored_table(Table.INSTRUCTIONS)
_Change = tuple[int, bytes, bytes | None]


class NotRebuilt(Exception):
    """Raised if the index cannot rebuild a table's Merkle tree, because it does not store all of the table's rows.

    The proof then needs the blocks to be re-executed.
    """


@dataclass(slots=True)
class _Tree:
    opening: core.Version
    version: core.Version
    changes: Iterator[_Change]
    waiting: _Change | None


class Trees:
    """Builds Merkle proofs of past rows from the index, at the height ``after`` or at rising ones up to ``last``."""

    def __init__(self, index: IndexReader, after: int, last: int) -> None:
        self._index, self._after, self._last = index, after, last
        self._trees: dict[tuple[int, bytes], _Tree] = {}
        self._roots = lru_cache(2)(self._roots_at)
        self._top = lru_cache(2 * ROOTS)(lambda height, table: Top(index.rows(SUBTREES, height, bytes([table]))))

    def prove(self, height: int, table: int, key: bytes) -> bytes:
        """Return the Merkle proof of a row in the state after the block at ``height``.

        Raises NotRebuilt if the index lacks rows of that table.
        """
        roots, top = self._roots(height), self._top(height, table)
        prefix, root, above = top.descend(key) if top.root == roots[table] else (b"", roots[table], [])
        version = self._version(int(table), prefix, height)
        if version.table_root(table) != root:
            raise NotRebuilt
        proof = version.prove(table, key)
        return encode((1, int(table), key, proof.leaf, (*proof.path, *above), tuple(core.merkle_proof(roots, table))))

    def _roots_at(self, height: int) -> list[bytes]:
        stored = dict(self._index.rows(ROOTS, height))
        return [stored.get(bytes([each]), bytes(32)) for each in range(ROOTS)]

    def _opening_rows(self, table: int, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        def read_space(space: int) -> Iterator[tuple[bytes, bytes]]:
            return (each for page in self._index.pages(space, self._after, prefix) for each in page)

        if table not in TRADE_TABLES:
            yield from read_space(table)
            return
        packed = {key for key, row in read_space(_POINTERS) if not is_loose(Table.INSTRUCTIONS, key, row)}
        yield from ((key, row) for key, row in read_space(table) if key[:32] not in packed)
        yield from read_space(stored_table(table))

    def _changes(self, table: int, prefix: bytes) -> Iterator[_Change]:
        changes = self._index.rows_between(table, self._after + 1, self._last, prefix)
        if table not in TRADE_TABLES:
            return changes
        loose = (
            (height, key, row)
            for height, key, row in changes
            if is_loose(Table.INSTRUCTIONS, key[:32], self._index.row(_POINTERS, key[:32], height))
        )
        stored = self._index.rows_between(stored_table(table), self._after + 1, self._last, prefix)
        return merge(loose, stored, key=itemgetter(0))

    def _version(self, table: int, prefix: bytes, height: int) -> core.Version:
        if (table, prefix) not in self._trees:
            with core.empty_state(KEY_WIDTHS).branch() as branch:
                for key, value in self._opening_rows(table, prefix):
                    branch.put(stored_table(table), key, value)
                opening = branch.commit()
            changes = self._changes(table, prefix)
            self._trees[table, prefix] = _Tree(opening, opening, changes, next(changes, None))
        tree = self._trees[table, prefix]
        if height == self._after:
            return tree.opening
        if tree.waiting and tree.waiting[0] <= height:
            with tree.version.branch() as branch:
                while tree.waiting and tree.waiting[0] <= height:
                    _, key, row = tree.waiting
                    if row is None:
                        branch.delete(stored_table(table), key)
                    else:
                        branch.put(stored_table(table), key, row)
                    tree.waiting = next(tree.changes, None)
                tree.version = branch.commit()
        return tree.version
