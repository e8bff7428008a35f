"""Answers from memory that a batch was never stored, which a node asks for every batch that arrives.

One bit for each value of a digest's first 25 bits, in 4 MiB. A set bit only means that ``chain.db`` must be asked. That
happens for one new batch in thirty after a million stored ones, and for nearly all after a hundred million.
"""

from __future__ import annotations

from typing import Final

from p2pledger.storage.database import Connection

_BYTES: Final = 1 << 22
_CHUNK_ROWS: Final = 8_192


class DigestFilter:
    """One thread at a time adds; any thread may ask."""

    def __init__(self, chain: Connection) -> None:
        """Start with the stored and the pruned batches."""
        self._bits = bytearray(_BYTES)
        for [table] in chain.rows("SELECT name FROM sqlite_master WHERE name IN ('batches', 'pruned_batches')"):
            sql = f"SELECT digest FROM {table} WHERE digest > ? ORDER BY digest LIMIT {_CHUNK_ROWS}"
            last = b""
            while (rows := chain.rows(sql, (last,))) and rows[-1][0] > last:
                for [digest] in rows:
                    self.add(digest)
                last = rows[-1][0]

    def add(self, digest: bytes) -> None:
        number = int.from_bytes(digest[:4], "big") >> 7
        self._bits[number >> 3] |= 1 << (number & 7)

    def may_contain(self, digest: bytes) -> bool:
        number = int.from_bytes(digest[:4], "big") >> 7
        return bool(self._bits[number >> 3] >> (number & 7) & 1)
