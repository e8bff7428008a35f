"""Answers from memory that a batch was never stored, which a node asks for every batch that arrives.

One bit for each value of a digest's first 25 bits, in 4 MiB. A set bit only means that ``chain.db`` must be asked. That
happens for one new batch in thirty after a million stored ones, and for nearly all after a hundred million.

A start does not wait for the digests of a long chain. They are loaded page by page with later writes, and until the
last page ``chain.db`` is asked for every batch.
"""

from __future__ import annotations

import mmap
from typing import Final

from p2pledger.engine.storage.database import Connection

_FILTER_BYTES: Final = 1 << 22
_PAGE_ROWS: Final = 512
_PAGES_AT_START: Final = 32


class DigestFilter:
    """The filter of stored digests. Only the thread that writes to ``chain`` may add and load; any thread may query."""

    def __init__(self, chain: Connection) -> None:
        self._chain = chain
        self._bits = mmap.mmap(-1, _FILTER_BYTES, mmap.MAP_PRIVATE)  # Its pages are cleared only when they are used.
        self._unread_tables = ["batches", "pruned_batches"]
        """The tables still to load, in this order because pruning moves digests from the first to the second."""
        self._last_digest = b""
        for _ in range(_PAGES_AT_START):
            self.load_page()

    def load_page(self) -> None:
        """Load the next page of stored or pruned batch digests into the filter, if any are left."""
        if not self._unread_tables:
            return
        table, rows = self._unread_tables[0], []
        if self._chain.row("SELECT 1 FROM sqlite_master WHERE name = ?", (table,)):
            sql = f"SELECT digest FROM {table} WHERE digest > ? ORDER BY digest LIMIT {_PAGE_ROWS}"
            rows = self._chain.rows(sql, (self._last_digest,))
        for [digest] in rows:
            self.add(digest)
        if rows:
            self._last_digest = rows[-1][0]
        else:
            self._unread_tables, self._last_digest = self._unread_tables[1:], b""

    def add(self, digest: bytes) -> None:
        number = int.from_bytes(digest[:4], "big") >> 7
        self._bits[number >> 3] |= 1 << (number & 7)

    def may_contain(self, digest: bytes) -> bool:
        number = int.from_bytes(digest[:4], "big") >> 7
        return bool(self._unread_tables or self._bits[number >> 3] >> (number & 7) & 1)
