"""Proofs of rows under past state roots, from the rows and table roots that the index keeps.

A table's tree is built once, from the state at the start of the period, and then follows the changes. So the cost goes
with the tables that are asked for and with the period, and not with the age of the ledger.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from p2pledger import core
from p2pledger.ledger.tables import KEY_WIDTHS
from p2pledger.primitives.codec import encode
from p2pledger.storage.index_reader import ROOTS, IndexReader


class NotRebuilt(Exception):
    """The index lacks rows of a table (``marks.UNKEPT_KINDS``), so only executing the blocks gives its tree."""


@dataclass(slots=True)
class _Tree:
    opening: core.Version
    version: core.Version
    changes: Iterator[tuple[int, bytes, bytes | None]]
    waiting: tuple[int, bytes, bytes | None] | None


class Trees:
    """Proves rows at the height ``after``, and at ascending heights up to ``last``."""

    def __init__(self, index: IndexReader, after: int, last: int) -> None:
        self._index, self._after, self._last = index, after, last
        self._trees: dict[int, _Tree] = {}
        self._roots: tuple[int, list[bytes]] = -1, []

    def prove(self, height: int, table: int, key: bytes) -> bytes:
        """Return the same bytes as ``proofs.prove`` on the state after a block. Raises NotRebuilt."""
        if self._roots[0] != height:
            stored = dict(self._index.rows(ROOTS, height))
            self._roots = height, [stored.get(bytes([each]), bytes(32)) for each in range(ROOTS)]
        version, roots = self._version(table, height), self._roots[1]
        if version.table_root(table) != roots[table]:
            raise NotRebuilt
        proof = version.prove(table, key)
        return encode((1, int(table), key, proof.leaf, proof.path, tuple(core.merkle_proof(roots, table))))

    def _version(self, table: int, height: int) -> core.Version:
        if table not in self._trees:
            with core.empty_state(KEY_WIDTHS).branch() as branch:
                for page in self._index.pages(table, self._after):
                    for key, value in page:
                        branch.put(table, key, value)
                opening = branch.commit()
            changes = self._index.rows_between(table, self._after + 1, self._last)
            self._trees[table] = _Tree(opening, opening, changes, next(changes, None))
        tree = self._trees[table]
        if height == self._after:
            return tree.opening
        if tree.waiting and tree.waiting[0] <= height:
            with tree.version.branch() as branch:
                while tree.waiting and tree.waiting[0] <= height:
                    _, key, row = tree.waiting
                    if row is None:
                        branch.delete(table, key)
                    else:
                        branch.put(table, key, row)
                    tree.waiting = next(tree.changes, None)
                tree.version = branch.commit()
        return tree.version
