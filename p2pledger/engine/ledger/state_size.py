"""The size of a state by table and by kind of row. Each figure reads one path of the tree."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from p2pledger import core
from p2pledger.engine.ledger.tables import PART_KEY_WIDTH, Table

_ROW_OVERHEAD_BYTES: Final = 76
"""The tree's overhead per row: an inner node, a leaf's header, and rounding."""


class TableSize(NamedTuple):
    """The size of a table, or of one ``kind`` of row in a shared table. ``size_bytes`` counts keys and values."""

    table: Table
    kind: int | None
    rows: int
    size_bytes: int


def table_sizes(version: core.Version) -> Iterator[TableSize]:
    """Yield the size of each table, or of each kind that has rows in a shared table."""
    for table in Table:
        if table.key_width != PART_KEY_WIDTH:
            yield TableSize(table, None, *version.size(table))
            continue
        after = None
        while found := version.scan(table, after=after, limit=1):
            kind = found[0][0][:1]
            yield TableSize(table, kind[0], *version.size(table, kind))
            after = kind.ljust(PART_KEY_WIDTH, b"\xff")


def memory_bytes(version: core.Version) -> int:
    """Estimate the memory that a state takes in the compiled core."""
    return sum(size_bytes + rows * _ROW_OVERHEAD_BYTES for rows, size_bytes in map(version.size, Table))
