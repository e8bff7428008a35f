"""A connection to the index file, which several threads may share and whose errors are translated."""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any

from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.primitives.responses.storage import Pruned


class Queries:
    """Runs the index's SQL.

    No read stays open between calls, so a slow consumer does not make the write-ahead log grow.
    """

    def __init__(self, connection: sqlite3.Connection, path: Path, lock: threading.RLock | None = None) -> None:
        self.connection, self.path, self.lock = connection, path, lock or threading.RLock()
        self._names = (f"temporary_{number}" for number in count())

    def rows(self, sql: str, *values: Any) -> list[tuple[Any, ...]]:
        with self.lock:
            try:
                return self.connection.execute(sql, values).fetchall()
            except sqlite3.Error, OSError:
                with translate_errors(self.path):  # Only here, since entering it takes as long as a query.
                    raise

    def base(self) -> int:
        return int(self.rows("SELECT coalesce(min(height), 0) FROM blocks")[0][0])

    def require_state(self, height: int) -> None:
        """Raise Pruned if the state at a height has been pruned.

        Call this after a read, to prove that concurrent pruning did not affect the result.
        """
        if max(height, 0) < (base := self.base()):
            raise Pruned(f"the history up to height {base}", base + 1)

    def damaged(self, why: object) -> DamagedStore:
        return DamagedStore("the index is damaged", where=str(self.path), why=str(why))

    def sorted(self, select: str, values: Sequence[Any], fetch: str, page: int) -> Iterator[Any]:
        """Sort the result of ``select`` by two columns into a temporary table on disk, and ``fetch`` it in pages."""
        with self._table(f"AS {select} ORDER BY 1, 2", values) as name:
            sql = f"{fetch.format(sorted=name)} WHERE {name}.rowid > ? ORDER BY {name}.rowid LIMIT {page}"
            done = 0
            while rows := self.rows(sql, done):
                yield from rows
                done += len(rows)

    def by_height(self, pages: Iterable[Sequence[tuple[bytes, int, bytes | None]]]) -> Iterator[Any]:
        """Sort pages of (key, height, value) records on disk, and yield (height, key, value) in that order."""
        with self._table("(key, height, value)", ()) as name:
            for records in pages:
                with self.lock, translate_errors(self.path), self.connection:
                    self.connection.execute("BEGIN")
                    self.connection.executemany(f"INSERT INTO {name} VALUES (?, ?, ?)", records)
            yield from self.sorted(f"SELECT height, key, value FROM {name}", (), "SELECT * FROM {sorted}", 500)

    @contextmanager
    def _table(self, definition: str, values: Sequence[Any]) -> Iterator[str]:
        with self.lock:
            name = next(self._names)
        self.rows(f"CREATE TEMP TABLE {name} {definition}", *values)
        try:
            yield name
        finally:
            with suppress(StorageFailed):  # A connection that was closed has dropped it.
                self.rows(f"DROP TABLE {name}")


@contextmanager
def translate_errors(path: Path) -> Iterator[None]:
    """Translate SQLite and system errors to DamagedStore or StorageFailed."""
    try:
        yield
    except (sqlite3.Error, OSError) as error:
        if getattr(error, "sqlite_errorcode", 0) & 0xFF in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB):
            raise DamagedStore("the index is damaged", where=str(path), why=str(error)) from error
        raise StorageFailed(
            "the index cannot be read or written",
            where=str(path),
            why=getattr(error, "strerror", None) or str(error),
            hint="Check the disk and its free space",
        ) from error
