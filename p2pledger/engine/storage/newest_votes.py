"""Lists the newest votes of an open ``votes.db`` in a second file, which reveals that the database was overwritten.

An older copy under the current WAL can be a valid database with the current cursor, and yet lack votes. The list is
written after each commit, so it is never ahead of the database and needs no sync. A torn list is ignored. Like the
record log, it is removed by a clean stop or by the recovery.

    CRC-32 of the rest (4), then for each vote: view (8), kind (1), epoch (8)
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from contextlib import suppress
from typing import Final
from zlib import crc32

from p2pledger.engine.storage.database import Connection, translate_errors
from p2pledger.engine.storage.files import VOTES_FILE
from p2pledger.engine.storage.tables import VOTES, to_u64
from p2pledger.primitives.chain.records import VoteRecord

NEWEST_VOTES_FILE: Final = f"{VOTES_FILE}-newest"
_KEY: Final = struct.Struct("8sB8s")
_MAX_VOTES: Final = 128


class NewestVotes:
    """Writes the list. The caller holds the store's write lock."""

    def __init__(self, votes: Connection) -> None:
        self._votes, self._path = votes, votes.path.with_name(NEWEST_VOTES_FILE)
        rows = votes.rows(f"{VOTES.select}ORDER BY rowid DESC LIMIT {_MAX_VOTES}")
        self._keys = b"".join(_KEY.pack(*VOTES.verify_row(row)[:3]) for row in reversed(rows))
        with translate_errors(NEWEST_VOTES_FILE):
            self._path.write_bytes(b"")
        self.add(())

    def add(self, votes: Sequence[VoteRecord]) -> None:
        added = b"".join(_KEY.pack(to_u64(vote.view), vote.kind, to_u64(vote.epoch)) for vote in votes)
        self._keys = (self._keys + added)[-_MAX_VOTES * _KEY.size :]
        with suppress(OSError), self._path.open("r+b", buffering=0) as file:  # The votes are durable without it.
            file.write(crc32(self._keys).to_bytes(4, "big") + self._keys)

    def are_stored(self) -> bool:
        """Return whether the database's files hold the listed votes. Raises DamagedStore or StorageFailed."""
        self._votes.run("PRAGMA shrink_memory")  # Cached pages would hide a loss.
        return _has_votes(self._votes, self._keys)


def lacks_listed_votes(votes: Connection) -> bool:
    """Return whether the database lacks a vote on the list that the last run left behind."""
    with translate_errors(NEWEST_VOTES_FILE), suppress(FileNotFoundError):
        data = votes.path.with_name(NEWEST_VOTES_FILE).read_bytes()
        return data[:4] == crc32(data[4:]).to_bytes(4, "big") and not _has_votes(votes, data[4:])
    return False


def _has_votes(votes: Connection, keys: bytes) -> bool:
    """Look for all unpruned votes in one statement, since each statement waits for the GIL."""
    floor = votes.meta("floor") or b""
    kept = [key for key in _KEY.iter_unpack(keys) if key[0] >= floor]
    sql = (
        f"SELECT count(*) FROM (VALUES {', '.join(['(?, ?, ?)'] * len(kept))}) "
        "CROSS JOIN votes AS entry ON (entry.view, entry.kind, entry.epoch) = (column1, column2, column3) "
        "CROSS JOIN votes AS vote NOT INDEXED ON vote.rowid = entry.rowid "  # An old page may hold another row there.
        "AND (vote.view, vote.kind, vote.epoch) = (column1, column2, column3)"
    )
    return not kept or votes.rows(sql, [column for key in kept for column in key]) == [(len(kept),)]
