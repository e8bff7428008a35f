"""The index's newest state, which decides who may connect and what each client may read.

Every query reads the same few rows for that, so they are cached. A table that holds rights keeps its cache while its
root is unchanged.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.market.history.packed import ROOTS
from p2pledger.market.index.store import Index

_OF_RIGHTS: Final = frozenset(
    {Table.ACCOUNTS, Table.CLAIMS, Table.GOVERNANCE, Table.PARAMETERS, Table.PARTIES, Table.REGISTERS, Table.VALIDATORS}
)
_MAX_READS: Final = 4_096
"""The most results that the cache of one table holds."""
_MAX_SCANNED: Final = 64
"""The most rows of a scan that is cached."""


class NewestState:
    """Returns the rows at the index's newest height when it is called. Any thread may use it.

    While the index is empty for a rebuild, calls and reads raise StorageFailed ``index_starting``: an empty state would
    look like an open network.
    """

    def __init__(self, index: Index) -> None:
        self._index = index
        self._by_root: dict[int, tuple[bytes, dict[object, Any]]] = {}
        self._rows: _CachedRows | None = None

    def __call__(self) -> _CachedRows:
        index, rows = self._index, self._rows
        rebuilds, height = index.rebuilds, index.height
        if height < 0:
            raise _rebuilding()
        if rows is None or (rows.rebuilds, rows.height) != (rebuilds, height):
            rows = self._rows = _CachedRows(index, rebuilds, height, self._by_root)
        return rows


def _rebuilding() -> StorageFailed:
    return StorageFailed("the index is being rebuilt", code="index_starting")


class _CachedRows:
    def __init__(
        self, index: Index, rebuilds: int, height: int, by_root: dict[int, tuple[bytes, dict[object, Any]]]
    ) -> None:
        self._index, self._state, self._by_root = index, index.at(height), by_root
        self.rebuilds, self.height = rebuilds, height
        self._caches: dict[int, dict[object, Any]] = {}

    def get(self, table: int, key: bytes) -> bytes | None:
        cache = self._cache_of(table)
        row: bytes | bool | None = cache.get(key, False)
        if isinstance(row, bool):
            row = cache[key] = self._read(lambda: self._state.get(table, key))
        return row

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        cache = self._cache_of(table)
        if (rows := cache.get((prefix, after, limit))) is None:
            rows = self._read(lambda: self._state.scan(table, prefix, after, limit))
            if len(rows) <= _MAX_SCANNED:
                cache[prefix, after, limit] = rows
        return list(rows)

    def _cache_of(self, table: int) -> dict[object, Any]:
        if (cache := self._caches.get(table)) is None:
            cache = {}
            if table in _OF_RIGHTS and (
                root := self._read(lambda: self._index.row(ROOTS, bytes([table]), self.height))
            ):
                known_root, known = self._by_root.get(table, (b"", cache))
                cache = known if known_root == root else cache
                self._by_root[table] = root, cache
            self._caches[table] = cache
        if len(cache) >= _MAX_READS:
            cache.clear()
        return cache

    def _read[T](self, read: Callable[[], T]) -> T:
        found = read()
        if self._index.rebuilds != self.rebuilds:
            raise _rebuilding()
        return found
