"""The durable state of FIX sessions: sequence numbers and sent messages, in one file with the application's rows.

Everything inside ``with store.transaction()`` is kept or lost together: the application's statements, the messages that
it sends, and the sequence numbers. A session handles each inbound message in such a transaction.

    with store.transaction() as db:
        db.execute("UPDATE cursor SET height = ?", (height,))
        session.send(report)

The end of the outermost transaction survives the death of the process. ``await store.sync()`` makes it survive a power
failure too, with one disk flush for all tasks that wait. Connections call it before they send any byte. An application
calls it before it acts on its rows elsewhere, for example before it submits a trading order to the ledger.

One thread uses a store, and it must not await inside a transaction.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final, NamedTuple, Self

import trio

from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.lock import DirectoryLock

FILE: Final = "fix.sqlite"
_FORMAT: Final = 2
_TABLES: Final = f"""
BEGIN IMMEDIATE;
CREATE TABLE IF NOT EXISTS fix_sessions (
    id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, resets INTEGER NOT NULL DEFAULT 0,
    next_in INTEGER NOT NULL DEFAULT 1, next_out INTEGER NOT NULL DEFAULT 1,
    written INTEGER NOT NULL DEFAULT 0, confirmed INTEGER NOT NULL DEFAULT 0,
    stored_bytes INTEGER NOT NULL DEFAULT 0);
CREATE TABLE IF NOT EXISTS fix_messages (
    session INTEGER NOT NULL, resets INTEGER NOT NULL, number INTEGER NOT NULL, type TEXT NOT NULL,
    time_ms INTEGER NOT NULL, frame BLOB NOT NULL, PRIMARY KEY (session, resets, number)) WITHOUT ROWID;
PRAGMA user_version = {_FORMAT};
COMMIT;
"""
_FROM_FORMAT_1: Final = """
BEGIN IMMEDIATE;
ALTER TABLE fix_sessions ADD COLUMN stored_bytes INTEGER NOT NULL DEFAULT 0;
UPDATE fix_sessions SET stored_bytes = (SELECT coalesce(sum(length(frame)), 0) FROM fix_messages WHERE session = id);
PRAGMA user_version = 2;
COMMIT;
"""


class Numbers(NamedTuple):
    """The counters of one session."""

    resets: int
    """How often the sequence numbers have restarted."""
    next_in: int = 1
    next_out: int = 1
    written: int = 0
    """Every business message up to this number was handed to a connection."""
    confirmed: int = 0
    """The counterparty has shown that it received every message up to this number."""
    stored_bytes: int = 0
    """The size of its stored frames."""


class StoredMessage(NamedTuple):
    number: int
    type: str
    time_ms: int
    frame: bytes


class Store:
    """The store in ``directory``, which is created and locked against other processes; in memory if that is None.

    ``db`` is for the application's own tables, whose names must not begin with ``fix_``. Raises StorageFailed, and
    DirectoryInUse if another process has the store.
    """

    def __init__(self, directory: Path | None = None) -> None:
        self._where = str(directory or "memory")
        self._logs: dict[str, SessionLog] = {}
        self._undo: list[dict[SessionLog, Numbers]] = []
        self._sync_lock = trio.Lock()
        self._synced_changes = -1
        self._write_ahead_log: int | None = None
        self._failure: StorageFailed | None = None
        with ExitStack() as resources:
            try:
                self.db = self._open(directory, resources)
            except (OSError, sqlite3.Error) as error:
                raise self._failed(error) from error
            self._resources = resources.pop_all()

    def _open(self, directory: Path | None, resources: ExitStack) -> sqlite3.Connection:
        if directory is not None:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            resources.callback(DirectoryLock(directory, "a FIX gateway").release)
        db = sqlite3.connect(directory / FILE if directory else ":memory:", isolation_level=None)
        resources.callback(db.close)
        if (found := db.execute("PRAGMA user_version").fetchone()[0]) > _FORMAT:
            raise StorageFailed("the FIX store was written by a newer version", where=self._where)
        # With NORMAL a commit does not flush the write-ahead log. ``sync`` does, outside the event loop.
        db.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;")
        db.executescript(_FROM_FORMAT_1 if found == 1 else _TABLES)
        if directory is not None:
            self._write_ahead_log = os.open(directory / f"{FILE}-wal", os.O_RDWR | os.O_CLOEXEC)
            resources.callback(os.close, self._write_ahead_log)
            sync_directory(directory)
            sync_directory(directory.resolve().parent)
        return db

    def _failed(self, error: Exception) -> StorageFailed:
        self._failure = StorageFailed("the FIX store cannot be used", where=self._where, why=str(error))
        return self._failure

    def close(self) -> None:
        self._resources.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        """Keep all changes of the block, or none if it raises. Transactions nest.

        After a failure of the disk, this and every later transaction raise StorageFailed.
        """
        if self._failure is not None:
            raise self._failure
        db, is_outermost = self.db, not self._undo
        before: dict[SessionLog, Numbers] = {}
        self._undo.append(before)
        try:
            db.execute("BEGIN IMMEDIATE" if is_outermost else "SAVEPOINT nested")
            yield db
            if is_outermost:
                db.executemany(
                    "UPDATE fix_sessions SET resets = ?, next_in = ?, next_out = ?, written = ?, confirmed = ?, "
                    "stored_bytes = ? WHERE id = ?",
                    [(*log.numbers, log.id) for log in before],
                )
                db.execute("COMMIT")
            else:
                db.execute("RELEASE nested")
                for log, numbers in before.items():
                    self._undo[-2].setdefault(log, numbers)
        except BaseException as error:
            for log, numbers in before.items():
                log.numbers = numbers
            if db.in_transaction and is_outermost:
                db.execute("ROLLBACK")
            elif db.in_transaction and self._failure is None:
                db.execute("ROLLBACK TO nested")
                db.execute("RELEASE nested")
            if isinstance(error, sqlite3.Error) and _is_storage_fault(error):
                raise self._failed(error) from error
            raise
        finally:
            self._undo.pop()

    async def sync(self) -> None:
        """Wait until every finished transaction is on disk. Raises StorageFailed."""
        assert not self._undo, "a task awaits inside a transaction of the FIX store"
        wanted = self.db.total_changes
        async with self._sync_lock:
            if self._failure is not None:
                raise self._failure
            if self._write_ahead_log is not None and self._synced_changes < wanted:
                reached = self.db.total_changes
                try:
                    await trio.to_thread.run_sync(os.fsync, self._write_ahead_log, limiter=trio.CapacityLimiter(1))
                except OSError as error:
                    raise self._failed(error) from error
                self._synced_changes = reached

    def log(self, name: str) -> SessionLog:
        """Return the state of the named session, which is created if it is new."""
        if name not in self._logs:
            with self.transaction() as db:
                db.execute("INSERT OR IGNORE INTO fix_sessions (name) VALUES (?)", (name,))
                row = db.execute(
                    f"SELECT id, {', '.join(Numbers._fields)} FROM fix_sessions WHERE name = ?", (name,)
                ).fetchone()
            self._logs[name] = SessionLog(self, row[0], Numbers(*row[1:]))
        return self._logs[name]

    def set_numbers(self, log: SessionLog, numbers: Numbers) -> None:
        """Change a session's counters as part of the current transaction."""
        self._undo[-1].setdefault(log, log.numbers)
        log.numbers = numbers


def _is_storage_fault(error: sqlite3.Error) -> bool:
    """Return whether the disk or the file is at fault, rather than a statement."""
    statement_faults = (sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CONSTRAINT, sqlite3.SQLITE_TOOBIG, sqlite3.SQLITE_MISMATCH)
    return getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR) & 0xFF not in statement_faults


class SessionLog:
    """The counters and sent messages of one session. All methods need a transaction."""

    def __init__(self, store: Store, id: int, numbers: Numbers) -> None:
        self._store, self.id, self.numbers = store, id, numbers

    def update(self, **changes: int) -> None:
        self._store.set_numbers(self, self.numbers._replace(**changes))

    def append(self, type: str, time_ms: int, frame: bytes) -> None:
        """Store a message under the next outbound number."""
        resets, next_in, number, written, confirmed, stored_bytes = self.numbers
        self._store.db.execute(
            "INSERT INTO fix_messages VALUES (?, ?, ?, ?, ?, ?)", (self.id, resets, number, type, time_ms, frame)
        )
        self._store.set_numbers(
            self, Numbers(resets, next_in, number + 1, written, confirmed, stored_bytes + len(frame))
        )

    def messages(self, first: int, last: int) -> Iterator[StoredMessage]:
        """Yield the stored messages of a range of numbers, reading a few at a time."""
        while rows := self._store.db.execute(
            "SELECT number, type, time_ms, frame FROM fix_messages "
            "WHERE session = ? AND resets = ? AND number BETWEEN ? AND ? ORDER BY number LIMIT 64",
            (self.id, self.numbers.resets, first, last),
        ).fetchall():
            yield from map(StoredMessage._make, rows)
            if (first := rows[-1][0] + 1) > last:
                return

    def copy_unconfirmed(self, old: Numbers, omitted: Collection[str], mark: str, time_ms: int) -> None:
        """Append the unconfirmed messages from before a reset, but for the ``omitted`` types. ``mark`` leads a type."""
        numbers = self.numbers
        copied = self._store.db.execute(
            "INSERT INTO fix_messages "
            "SELECT session, ?1, ?2 + row_number() OVER (ORDER BY number), ?3 || ltrim(type, ?3), ?4, frame "
            "FROM fix_messages WHERE session = ?5 AND resets = ?6 AND number > ?7 "
            f"AND type NOT IN ({', '.join('?' * len(omitted))})",
            (numbers.resets, numbers.next_out - 1, mark, time_ms, self.id, old.resets, old.confirmed, *omitted),
        )
        size = self._size("resets = ? AND number >= ?", numbers.resets, numbers.next_out)
        self.update(next_out=numbers.next_out + copied.rowcount, stored_bytes=numbers.stored_bytes + size)

    def _size(self, condition: str, *values: object) -> int:
        query = f"SELECT coalesce(sum(length(frame)), 0) FROM fix_messages WHERE session = ? AND {condition}"
        return int(self._store.db.execute(query, (self.id, *values)).fetchone()[0])

    def _delete(self, condition: str, *values: object) -> None:
        if size := self._size(condition, *values):
            self._store.db.execute(f"DELETE FROM fix_messages WHERE session = ? AND {condition}", (self.id, *values))
            self.update(stored_bytes=self.numbers.stored_bytes - size)

    def discard(self, first: int, last: int, types: Collection[str]) -> None:
        """Delete the messages of these types in a range of numbers."""
        condition = f"resets = ? AND number BETWEEN ? AND ? AND type IN ({', '.join('?' * len(types))})"
        self._delete(condition, self.numbers.resets, first, last, *types)

    def shrink(self, max_bytes: int) -> None:
        """Delete the oldest confirmed messages while more than ``max_bytes`` are stored."""
        if (excess := self.numbers.stored_bytes - max_bytes) > 0:
            last = 0
            for stored in self.messages(1, self.numbers.confirmed):
                last, excess = stored.number, excess - len(stored.frame)
                if excess <= 0:
                    break
            self.prune(last)

    def prune(self, last: int) -> None:
        """Delete the messages up to number ``last``, and all from before the latest reset."""
        self._delete("(resets, number) <= (?, ?)", self.numbers.resets, last)
