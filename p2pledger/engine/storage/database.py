"""Opens one SQLite file, checks its owner, and translates its errors.

It uses a write-ahead log with synchronous=FULL, so a commit returns after the log is synced. The identity (format,
network, node) is written in the transaction that creates the tables. A file without it counts as absent.

A closed database can be read from read-only media. SQLite keeps the log's index in memory if a connection has exclusive
access. The directory's lock provides that, so SQLite's own locks, which need a writable file, are disabled.
"""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.compacting import vacuum
from p2pledger.engine.storage.errors import StorageFailed, UnknownFormat, WrongStore
from p2pledger.engine.storage.files import VOTES_FILE
from p2pledger.engine.storage.tables import (
    CHAIN_FILE,
    CHAIN_INDEXES,
    CHAIN_TABLES,
    META,
    VOTES_TABLES,
    Column,
    Table,
    damage_error,
)
from p2pledger.engine.storage.wal import cut_wal, inspect_wal
from p2pledger.primitives.errors import P2PLedgerError

FORMAT_VERSION: Final = 1
PRUNED_FORMAT: Final = 2
"""The format of a file that does not begin at the genesis (``pruning.py``)."""
LOGGING_FORMAT: Final = 3
"""The format of a ``votes.db`` whose newest votes may be in the record log (``log_recovery.py``)."""
BATCH_FILES_FORMAT: Final = 3
"""The format of a ``chain.db`` whose rows may refer to batch files (``batch_files.py``)."""
CHECKPOINT_PAGES: int = 1000
"""The size of the write-ahead log, in pages, that triggers a checkpoint (4 MiB). The crash tests lower it."""
_PAGE_BYTES: Final = 4_096
"""SQLite's default page size, which these files use."""
_MAX_ROWS_PER_STATEMENT: Final = 8
"""The most rows in one SQL statement.

Each row count needs its own prepared statement, so a low limit keeps them all in the statement cache.
"""


@dataclass(frozen=True, slots=True)
class FileKind:
    """A kind of database file: its name, identification and tables."""

    name: str
    application_id: int
    tables: tuple[Table, ...]
    indexes: tuple[str, ...]


CHAIN: Final = FileKind(CHAIN_FILE, int.from_bytes(b"p2lc", "big"), CHAIN_TABLES, CHAIN_INDEXES)
VOTES_LOG: Final = FileKind(VOTES_FILE, int.from_bytes(b"p2lv", "big"), VOTES_TABLES, ())


_STORAGE_ERRORS: Final = (sqlite3.Error, UnicodeDecodeError, OSError)
"""The exceptions that SQLite and the operating system raise."""


def _to_storage_error(file: str, error: Exception) -> P2PLedgerError:
    """Return the DamagedStore or StorageFailed for an error, naming the file."""
    if isinstance(error, sqlite3.Error):
        # Errors of the Python module itself (a closed connection) carry no code.
        code = getattr(error, "sqlite_errorcode", 0) & 0xFF
        # All statements are ours: one that SQLite cannot understand means that the schema is not what it was.
        if code in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR):
            return damage_error(file, "", f"{file} is damaged", str(error))
        hint = "Check the disk and its free space; the store is consistent up to the last acknowledged write"
        return StorageFailed(f"{file} cannot be read or written", why=str(error), hint=hint)
    if isinstance(error, OSError):
        return StorageFailed(f"{file} cannot be read or written", why=error.strerror or str(error))
    # SQLite quotes a damaged schema in its message, and Python cannot decode that.
    return damage_error(file, "", f"{file} is damaged", "its schema is not text")


@contextmanager
def translate_errors(file: str) -> Iterator[None]:
    """Convert SQLite and operating system errors into DamagedStore or StorageFailed, naming the file."""
    try:
        yield
    except _STORAGE_ERRORS as error:
        raise _to_storage_error(file, error) from error


class Connection:
    """A connection that any thread may use, one at a time.

    ``create`` creates the file, or resumes an interrupted creation. Otherwise a foreign file raises UnknownFormat
    before anything is written. ``read_only`` opens a reader next to the writing connection. ``alone`` opens a reader
    for a caller that holds the directory's lock, with no writer.
    """

    def __init__(
        self,
        directory: Path,
        kind: FileKind,
        *,
        create: bool = False,
        read_only: bool = False,
        alone: bool = False,
    ) -> None:
        self.kind = kind
        self.lock = threading.RLock()
        self.path = directory.resolve() / kind.name
        uri = f"{self.path.as_uri()}?mode={'rwc' if create else 'rw'}"
        if alone:
            uri = _read_only_uri(directory, kind)
        with translate_errors(kind.name):
            self._sqlite = sqlite3.connect(uri, uri=True, isolation_level=None, check_same_thread=False)
            # Damage can turn a blob into text; the checksum then refuses it, and decoding it must not fail before that.
            self._sqlite.text_factory = lambda data: data.decode("utf-8", "replace")
            try:
                # Python and SQLite may both be built to trust a file's schema; p2pledger wrote it, or it is refused.
                self._sqlite.execute("PRAGMA trusted_schema = OFF")
                self._sqlite.execute("PRAGMA cell_size_check = ON")
                if alone:
                    self._sqlite.execute("PRAGMA locking_mode = EXCLUSIVE")
                if not create:
                    self._check_format()
                if read_only or alone:
                    self._sqlite.execute("PRAGMA query_only = ON")
                else:
                    self._enable_wal()
                    self._sqlite.execute("PRAGMA synchronous = FULL")
                    self._sqlite.execute("PRAGMA fullfsync = ON")
                    self._sqlite.execute("PRAGMA checkpoint_fullfsync = ON")
                    self._sqlite.execute(f"PRAGMA wal_autocheckpoint = {CHECKPOINT_PAGES}")
            except BaseException:
                self._sqlite.close()
                raise

    def _enable_wal(self) -> None:
        """Switch to write-ahead logging. SQLite reports a failure only in its answer; this raises StorageFailed
        then.
        """
        [mode] = self._sqlite.execute("PRAGMA journal_mode = WAL").fetchone()
        if mode != "wal":
            raise StorageFailed(
                f"{self.kind.name} cannot use a write-ahead log",
                why=f"SQLite keeps the journal mode {mode!r}: this file system does not support shared memory",
                hint="Keep the directory on a local disk",
            )

    def _check_format(self) -> None:
        [application_id] = self._sqlite.execute("PRAGMA application_id").fetchone()
        [version] = self._sqlite.execute("PRAGMA user_version").fetchone()
        if application_id != self.kind.application_id:
            raise UnknownFormat(
                f"{self.kind.name} was not written by p2pledger", why=f"its application id is {application_id:#010x}"
            )
        newest = LOGGING_FORMAT if self.kind.name == VOTES_FILE else BATCH_FILES_FORMAT
        if not FORMAT_VERSION <= version <= newest:
            raise UnknownFormat(
                f"{self.kind.name} has format version {version}; this release supports {FORMAT_VERSION} to {newest}",
                hint="Use the version of p2pledger that wrote it",
            )

    def format_version(self) -> int:
        return int(self.rows("PRAGMA user_version")[0][0])

    def raise_format(self, version: int) -> None:
        """Make releases that lack this format refuse the file. Inside the caller's transaction."""
        if self.format_version() < version:
            self.run(f"PRAGMA user_version = {version}")

    def close(self) -> None:
        with self.lock:
            self._sqlite.close()

    def rows(self, sql: str, values: Sequence[Column] = ()) -> list[tuple[Column, ...]]:
        """Return all rows of a statement. Raises DamagedStore or StorageFailed."""
        with self.lock, translate_errors(self.kind.name):
            return self._sqlite.execute(sql, values).fetchall()

    def row(self, sql: str, values: Sequence[Column] = ()) -> tuple[Column, ...] | None:
        """Run an SQL statement and return its first row, or None."""
        with self.lock:
            try:
                found: tuple[Column, ...] | None = self._sqlite.execute(sql, values).fetchone()
            except _STORAGE_ERRORS as error:
                raise _to_storage_error(self.kind.name, error) from error
            return found

    def run(self, sql: str, values: Sequence[Column] = ()) -> int:
        """Execute a statement and return how many rows it changed."""
        with self.lock:
            try:
                return self._sqlite.execute(sql, values).rowcount
            except _STORAGE_ERRORS as error:
                raise _to_storage_error(self.kind.name, error) from error

    def insert(self, table: Table, rows: Sequence[tuple[Column, ...]], *, replace: bool = False) -> int:
        """Insert checksummed rows, several per statement.

        Return the number of new rows, or of all rows with ``replace``.
        """
        verb, written = "REPLACE" if replace else "IGNORE", 0
        for start in range(0, len(rows), _MAX_ROWS_PER_STATEMENT):
            some = rows[start : start + _MAX_ROWS_PER_STATEMENT]
            marks = "(" + ", ".join("?" * len(some[0])) + ")"
            sql = f"INSERT OR {verb} INTO {table.name} ({table.names}) VALUES {', '.join([marks] * len(some))}"
            written += self.run(sql, [column for row in some for column in row])
        return written

    def delete(self, table: Table, keys: Sequence[bytes]) -> int:
        """Delete rows by their first column, and return how many were deleted."""
        deleted = 0
        for start in range(0, len(keys), _MAX_ROWS_PER_STATEMENT):
            some = keys[start : start + _MAX_ROWS_PER_STATEMENT]
            marks = ", ".join("?" * len(some))
            deleted += self.run(f"DELETE FROM {table.name} WHERE {table.columns[0]} IN ({marks})", some)
        return deleted

    def walk(self, table: Table, chunk_rows: int, after: int = -(2**63)) -> Iterator[list[tuple[Column, ...]]]:
        """Yield a table's rows after a rowid in chunks, each row starting with its rowid. No lock is held between
        chunks.

        Raises DamagedStore if the rowids do not ascend, since a scan of damaged pages could loop for ever.
        """
        last = after
        while rows := self.rows(table.walk, (last, chunk_rows)):
            for row in rows:
                if row[0] <= last:
                    why = "its rows are out of order"
                    raise damage_error(self.kind.name, table.name, f"table {table.name} is damaged", why)
                last = row[0]
            yield rows

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Run the block in one transaction, which is durable when the block ends without an error."""
        with self.lock:
            self.begin()
            try:
                yield
                self.commit()
            except BaseException:
                self.rollback()
                raise

    def begin(self) -> None:
        """Begin a transaction, which ``commit`` commits or ``rollback`` rolls back. The caller holds the lock."""
        self.run("BEGIN IMMEDIATE")

    def commit(self) -> None:
        """Commit the transaction, and return once it is synced to disk."""
        self.run("COMMIT")

    def rollback(self) -> None:
        """Roll back any open transaction.

        A failed ``commit`` may have done so already, and its error takes precedence.
        """
        with self.lock:
            if self._sqlite.in_transaction:
                try:
                    self._sqlite.execute("ROLLBACK")
                except sqlite3.Error:
                    pass

    def vacuum(self) -> None:
        """Rewrite the file without its free pages. That needs twice its data's size on the same disk."""
        with self.lock, translate_errors(self.kind.name):
            vacuum(self._sqlite, self.path.parent)

    def truncate_wal(self) -> None:
        """Checkpoint the write-ahead log and truncate it. The caller is the only writer.

        SQLite reports "busy" while another process, such as a backup, is reading. The log is then cut after its last
        commit, which no reader goes beyond. The remains of an interrupted write must not stay, because they would look
        like damage after the next interruption.
        """
        [(is_busy, frames, _)] = self.rows("PRAGMA wal_checkpoint(TRUNCATE)")
        if is_busy and frames >= 0:
            with translate_errors(self.kind.name):
                cut_wal(Path(f"{self.path}-wal"), frames, self.rows("PRAGMA page_size")[0][0])
        elif is_busy:
            raise StorageFailed(
                f"the write-ahead log of {self.kind.name} cannot be emptied",
                why="another process is checkpointing the file",
                hint="Stop that process, or let it read a copy, and start again",
            )

    def copy_to(self, target: Path) -> None:
        """Write a durable copy of the database, even if its own file has been deleted."""
        with self.lock, translate_errors(target.name), closing(sqlite3.connect(target)) as copy:
            self._sqlite.backup(copy)

    # Identity

    def create_tables(self, meta: dict[str, bytes]) -> None:
        """Create the tables and record their owner, in one transaction."""
        with self.transaction():
            for table in self.kind.tables:
                self.run(table.create)
            for index in self.kind.indexes:
                self.run(index)
            for name, value in meta.items():
                self.set_meta(name, value)
            self.run(f"PRAGMA application_id = {self.kind.application_id}")
            self.run(f"PRAGMA user_version = {FORMAT_VERSION}")

    def check_owner(self, network_id: bytes, node_key: bytes | None) -> None:
        """Raise WrongStore unless the file belongs to this network and node.

        A ``node_key`` of None matches any node.
        """
        for noun, name, expected in (("network", "network_id", network_id), ("node", "node_key", node_key)):
            found = self.meta(name)
            if found is None:
                raise damage_error(self.kind.name, META.name, f"{self.kind.name} is damaged", f"it has no {name}")
            if expected is not None and found != expected:
                raise WrongStore(
                    f"{self.kind.name} belongs to {noun} {found.hex()}",
                    why=f"this is {noun} {expected.hex()}",
                    hint="Start the node with the directory, genesis and key that belong together",
                )

    def meta(self, name: str) -> bytes | None:
        row = self.row(META.select + "WHERE name = ?", (name,))
        if row is None:
            return None
        if not META.is_intact(row):
            raise damage_error(
                self.kind.name, META.name, f"{META.row_name(row)} is damaged", "its checksum does not match"
            )
        value: bytes = row[1]
        return value

    def has_meta(self, name: str) -> bool:
        """Return whether the table ``meta`` has an entry with this name, even a damaged one."""
        return self.row("SELECT 1 FROM meta WHERE name = ?", (name,)) is not None

    def set_meta(self, name: str, value: bytes) -> None:
        self.run(META.replace, META.add_checksum(name, value))

    def check_pages(self, table: Table | None = None) -> None:
        """Raise DamagedStore if SQLite finds the file's structure broken, or that of one table with its indexes."""
        check = "quick_check(3)" if table is None else f"integrity_check({table.name})"
        findings = [str(row[0]) for row in self.rows(f"PRAGMA {check}")[:3]]
        if findings != ["ok"]:
            raise damage_error(self.kind.name, "", f"{self.kind.name} is damaged", "; ".join(findings))


def _read_only_uri(directory: Path, kind: FileKind) -> str:
    """Return a URI that opens a file without any write. Without a log, SQLite would otherwise try to create one."""
    path = directory.resolve() / kind.name
    how = "vfs=unix-none" if path.with_name(f"{kind.name}-wal").exists() else "immutable=1"
    return f"{path.as_uri()}?mode=ro&{how}"


def _is_empty(path: Path) -> bool:
    return not path.exists() or path.stat().st_size == 0


def _is_unfinished(path: Path) -> bool:
    """Return whether the file's creation stopped at its first page, which may be torn. A writer rolls that back.

    That write is the only one under a rollback journal: it switches the new file to its write-ahead log.
    """
    journal, log = (path.with_name(path.name + suffix) for suffix in ("-journal", "-wal"))
    return journal.exists() and not log.exists() and path.stat().st_size <= _PAGE_BYTES


def remove_orphan_wal(directory: Path, kind: FileKind) -> None:
    """Remove the write-ahead log of a missing database, so that SQLite does not apply it to a new one."""
    with translate_errors(kind.name):
        if _is_empty(directory / kind.name):
            for suffix in ("-wal", "-shm"):
                (directory / (kind.name + suffix)).unlink(missing_ok=True)


def is_present(directory: Path, kind: FileKind) -> bool:
    """Return whether the file exists with its tables. An interrupted creation counts as absent.

    The caller holds the directory's lock. Nothing is written.
    """
    with translate_errors(kind.name):
        if _is_empty(directory / kind.name) or _is_unfinished(directory / kind.name):
            return False
    with translate_errors(kind.name), closing(sqlite3.connect(_read_only_uri(directory, kind), uri=True)) as probe:
        probe.execute("PRAGMA locking_mode = EXCLUSIVE")
        [tables] = probe.execute("SELECT count(*) FROM sqlite_master").fetchone()
        [application_id] = probe.execute("PRAGMA application_id").fetchone()
    return bool(tables or application_id)


def check_wal(directory: Path, kind: FileKind) -> str | None:
    """Inspect a write-ahead log before SQLite opens it.

    Raises DamagedStore if synced writes are unreadable. Return a note if the last write was interrupted, else None.
    """
    name = kind.name + "-wal"
    with translate_errors(name):
        path = directory / kind.name
        if _is_empty(path):
            return None  # without its file a log means nothing
        tail = inspect_wal(directory / name)
    if tail.is_damaged:
        why = "its header" if tail.header_is_damaged else f"what follows frame {tail.committed_frames}"
        raise damage_error(kind.name, "", f"{name} is damaged", f"{why} is corrupt")
    if tail.is_interrupted:
        return (
            f"The last write to {kind.name} was interrupted and is rolled back "
            f"({tail.lost_frames} pages after page {tail.committed_frames} of its log)"
        )
    return None
