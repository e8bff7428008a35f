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
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, ExitStack, nullcontext
from pathlib import Path
from time import perf_counter
from typing import Final, NamedTuple, Self

import trio

from p2pledger.engine import system
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.engine.storage.service_stores import StoreSchema, open_service_store

FILE: Final = "fix.sqlite"
_FORMAT: Final = 3
"""The version of the store's file format.

Format 3 has the same tables as format 2. The higher number keeps older gateways from opening the store, since they
would overlook the rows in the journal.
"""
_LOG_BYTES: Final = 4_300_000
"""The size to which the write-ahead log is preallocated: slightly more than the size at which SQLite restarts it."""
_INLINE_S: Final = 0.001
"""The flush duration below which the next flush runs in the event loop, since a thread would save almost nothing."""
_JOINED: Final = nullcontext()
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS fix_sessions (
    id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, resets INTEGER NOT NULL DEFAULT 0,
    next_in INTEGER NOT NULL DEFAULT 1, next_out INTEGER NOT NULL DEFAULT 1,
    written INTEGER NOT NULL DEFAULT 0, confirmed INTEGER NOT NULL DEFAULT 0,
    stored_bytes INTEGER NOT NULL DEFAULT 0);
CREATE TABLE IF NOT EXISTS fix_messages (
    session INTEGER NOT NULL, resets INTEGER NOT NULL, number INTEGER NOT NULL, type TEXT NOT NULL,
    time_ms INTEGER NOT NULL, frame BLOB NOT NULL, PRIMARY KEY (session, resets, number)) WITHOUT ROWID;
"""
_FROM_FORMAT_1: Final = """
ALTER TABLE fix_sessions ADD COLUMN stored_bytes INTEGER NOT NULL DEFAULT 0;
UPDATE fix_sessions SET stored_bytes = (SELECT coalesce(sum(length(frame)), 0) FROM fix_messages WHERE session = id);
"""
_SCHEMA: Final = StoreSchema(_FORMAT, _TABLES, migrations={1: _FROM_FORMAT_1})


class Numbers(NamedTuple):
    """The counters of one session."""

    resets: int
    """How often the sequence numbers have restarted."""
    next_in: int = 1
    next_out: int = 1
    written: int = 0
    """The sequence number up to which every business message was handed to a connection."""
    confirmed: int = 0
    """The sequence number up to which the counterparty has shown that it received every message."""
    stored_bytes: int = 0
    """The total size of the session's stored frames."""


class StoredMessage(NamedTuple):
    number: int
    type: str
    time_ms: int
    frame: bytes


class _Transaction:
    """The context manager of a store transaction. It is a class for speed, since each inbound message enters one."""

    def __init__(self, begin: Callable[[], sqlite3.Connection], end: Callable[[BaseException | None], None]) -> None:
        self._begin, self._end = begin, end

    def __enter__(self) -> sqlite3.Connection:
        return self._begin()

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._end(error)


class Store:
    """The store in ``directory``, which is created and locked against other processes; in memory if that is None.

    ``db`` is for the application's own tables, whose names must not begin with ``fix_``. Raises StorageFailed, and
    DirectoryInUse if another process has the store.
    """

    def __init__(self, directory: Path | None = None) -> None:
        self._where = str(directory or "memory")
        self._logs: dict[str, SessionLog] = {}
        self._transaction = _Transaction(self._begin, self._end)
        self._writes: dict[Callable[[], None], None] = {}
        self._undo: list[tuple[Callable[..., object], tuple[object, ...]]] = []
        self._marks: list[int] = []
        """For each open transaction, the length of ``_undo`` at its beginning."""
        self._sync_thread = trio.CapacityLimiter(1)
        self._sync_lock = trio.Lock()
        self._synced_changes, self._flush_s = -1, _INLINE_S
        self._write_ahead_log: int | None = None
        self._failure: StorageFailed | None = None
        with ExitStack() as resources:
            try:
                self.db = self._open(directory, resources)
            except (OSError, sqlite3.Error) as error:
                raise self._failed(error) from error
            self._cursor, self._resources = self.db.cursor(), resources.pop_all()

    def _open(self, directory: Path | None, resources: ExitStack) -> sqlite3.Connection:
        if directory is not None:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            resources.callback(DirectoryLock(directory, "a FIX gateway").release)
        too_new = StorageFailed("the FIX store was written by a newer version", where=self._where)
        db = open_service_store(directory / FILE if directory else ":memory:", _SCHEMA, lambda _: too_new)
        resources.callback(db.close)
        # With NORMAL a commit does not flush the write-ahead log. ``sync`` does.
        db.executescript("PRAGMA synchronous = NORMAL; PRAGMA secure_delete = FAST;")
        if directory is not None:
            self._write_ahead_log = os.open(directory / f"{FILE}-wal", os.O_RDWR | os.O_CLOEXEC)
            resources.callback(os.close, self._write_ahead_log)
            # A flush of a file that has not grown writes no metadata. SQLite ignores zeros after the last frame.
            for offset in range(os.fstat(self._write_ahead_log).st_size, _LOG_BYTES, 4_096):
                os.pwrite(self._write_ahead_log, bytes(4_096), offset)
            sync_directory(directory)
            sync_directory(directory.resolve().parent)
        return db

    def _failed(self, error: BaseException) -> StorageFailed:
        self._failure = StorageFailed("the FIX store cannot be used", where=self._where, why=str(error))
        return self._failure

    def close(self) -> None:
        self._resources.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def transaction(self) -> AbstractContextManager[sqlite3.Connection]:
        """Keep all changes of the block, or none if it raises. Transactions nest.

        After a failure of the disk, this and every later transaction raise StorageFailed.
        """
        return self._transaction

    def joined(self) -> AbstractContextManager[object]:
        """Open a transaction, or join the running one.

        Joining is faster than nesting, but the block then has no rollback of its own.
        """
        return _JOINED if self._marks else self._transaction

    def changed(self, write: Callable[[], None], undo: Callable[..., object], *arguments: object) -> None:
        """Make a change in memory part of the current transaction.

        A rollback calls ``undo(*arguments)``. The commit calls each distinct ``write`` once, to store the changes. If
        that fails, so does the store.
        """
        assert self._marks, "the FIX store is changed outside a transaction"
        self._writes[write] = None
        self._undo.append((undo, arguments))

    def _begin(self) -> sqlite3.Connection:
        if self._failure is not None:
            raise self._failure
        try:
            self._cursor.execute("SAVEPOINT nested" if self._marks else "BEGIN IMMEDIATE")
        except sqlite3.Error as error:
            if _is_storage_fault(error):
                raise self._failed(error) from error
            raise
        self._marks.append(len(self._undo))
        return self.db

    def _end(self, error: BaseException | None) -> None:
        try:
            if error is None:
                self._keep()
            else:
                self._roll_back(error)
        finally:
            self._marks.pop()
            if not self._marks:
                self._undo.clear()
                self._writes.clear()

    def _keep(self) -> None:
        is_outermost = len(self._marks) == 1
        try:
            for write in self._writes if is_outermost else ():
                write()
            self._cursor.execute("COMMIT" if is_outermost else "RELEASE nested")
        except BaseException as error:
            if is_outermost and self._writes:  # Memory may be ahead of the file.
                self._failed(error)
            self._roll_back(error)
            raise

    def _roll_back(self, error: BaseException) -> None:
        while len(self._undo) > self._marks[-1]:
            undo, arguments = self._undo.pop()
            undo(*arguments)
        db = self.db
        if db.in_transaction and len(self._marks) == 1:
            db.execute("ROLLBACK")
        elif db.in_transaction and self._failure is None:
            db.execute("ROLLBACK TO nested")
            db.execute("RELEASE nested")
        if isinstance(error, sqlite3.Error) and _is_storage_fault(error):
            raise self._failed(error) from error

    async def sync(self) -> None:
        """Wait until every finished transaction is on disk. Raises StorageFailed."""
        assert not self._marks, "a task awaits inside a transaction of the FIX store"
        wanted = self.db.total_changes
        async with self._sync_lock:
            if self._failure is not None:
                raise self._failure
            if self._write_ahead_log is not None and self._synced_changes < wanted:
                reached = self.db.total_changes
                try:
                    if self._flush_s < _INLINE_S:
                        self._flush(self._write_ahead_log)
                    else:
                        await trio.to_thread.run_sync(self._flush, self._write_ahead_log, limiter=self._sync_thread)
                except OSError as error:
                    raise self._failed(error) from error
                self._synced_changes = reached

    def _flush(self, file: int) -> None:
        began_s = perf_counter()
        system.sync_data(file)
        self._flush_s = perf_counter() - began_s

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
        self.changed(log.write_numbers, setattr, log, "numbers", log.numbers)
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

    def expect(self, next_in: int) -> None:
        resets, _, *rest = self.numbers
        self._store.set_numbers(self, Numbers(resets, next_in, *rest))

    def write_numbers(self) -> None:
        self._store.db.execute(
            "UPDATE fix_sessions SET resets = ?, next_in = ?, next_out = ?, written = ?, confirmed = ?, "
            "stored_bytes = ? WHERE id = ?",
            (*self.numbers, self.id),
        )

    def append(self, type: str, time_ms: int, frame: bytes) -> None:
        """Store a message under the next outbound number."""
        resets, next_in, number, written, confirmed, stored_bytes = self.numbers
        row = self.id, resets, number, type, time_ms, bytearray(frame)  # For bytes, sqlite3 looks for an adapter.
        self._store.db.execute("INSERT INTO fix_messages VALUES (?, ?, ?, ?, ?, ?)", row)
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
        """Append the unconfirmed messages from before a reset, except the ``omitted`` types.

        ``mark`` prefixes each type.
        """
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
