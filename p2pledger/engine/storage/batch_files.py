"""Append-only files for the batches of a busy node, which are nearly all of its bytes: format 3 of ``chain.db``.

SQLite writes a row twice, into its log and into the database. So a large group of batches goes into a file, and each
batch's row holds a ``Location`` as text, in place of its bytes.

    name    chain.db-batches-NUMBER-TOKEN, so that it is copied and moved with ``chain.db*``
    entry   token (8), digest (32), maker (32), sequence number (8), length (4), CRC-32 of all else (4), batch
    group   entries, and zeros up to the end of the page, so that no later write touches a sector of an earlier one

A group is synced before any row or log entry refers to it. Each run of a node begins a new file, so an interrupted
write leaves only bytes to which nothing refers. An entry describes itself, so lost rows can be rebuilt from the files
(``salvage.py``). The token is random and never leaves the directory, so a peer cannot forge an entry inside a batch.

The table ``meta`` lists each file with the size that its rows need, so a missing or truncated one is found without
reading them. A file is deleted when its batches are pruned or dropped (``file_pruning.py``), unless a backup or a
check is running.
"""

from __future__ import annotations

import errno
import fcntl
import os
import re
import struct
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple
from zlib import crc32

from p2pledger.engine import system
from p2pledger.engine.storage.database import Connection, translate_errors
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import BATCH_FILE_PREFIX, sync_directory
from p2pledger.engine.storage.tables import BATCHES, CHAIN_FILE, META, Column, damage_error, from_u64, to_u64
from p2pledger.primitives.chain.records import BatchRecord, Record
from p2pledger.primitives.deferred import dataclass

FILE_BYTES: int = 64 * 1_048_576
"""The size from which the next group begins a new file. Tests lower it."""
FILE_PREFIX: Final = BATCH_FILE_PREFIX
FILE_PATTERN: Final = re.escape(FILE_PREFIX) + r"[0-9]{8,20}-[0-9a-f]{16}"

_FILE_NAME: Final = re.compile(FILE_PATTERN)
_LOCATION: Final = re.compile(r"([0-9]{8,20}-[0-9a-f]{16}) ([0-9]{1,15}) ([0-9]{1,9})")
_PAGE_BYTES: Final = 4_096
_COPY_BYTES: Final = 1_048_576
_TOKEN_BYTES: Final = 8
_FIELDS: Final = struct.Struct(">8s32s32sQI")
_CRC_BYTES: Final = 4
HEADER_BYTES: Final = _FIELDS.size + _CRC_BYTES
_DAMAGE_ERRNOS: Final = (errno.ENOENT, errno.EIO)
"""The errors of a read that a peer's copy repairs."""


class Location(NamedTuple):
    """A batch's place: the name of its file, the offset of its entry, and its own length."""

    file: str
    offset: int
    size_bytes: int

    @classmethod
    def parse(cls, column: Column) -> Location | None:
        """Return the location in a row's last column; None if that holds the batch itself, or is damaged."""
        match = _LOCATION.fullmatch(column) if isinstance(column, str) else None
        return None if match is None else cls(FILE_PREFIX + match[1], int(match[2]), int(match[3]))

    @property
    def end(self) -> int:
        return self.offset + HEADER_BYTES + self.size_bytes

    def to_column(self) -> str:
        return f"{self.file.removeprefix(FILE_PREFIX)} {self.offset} {self.size_bytes}"


@dataclass(frozen=True, slots=True)
class BatchReference(Record):
    """A batch that is durable in a file. It takes the place of its ``BatchRecord`` in the record log."""

    digest: bytes
    maker: bytes
    sequence: int
    location: str


def list_batch_files(directory: Path) -> list[Path]:
    """Return a directory's batch files, oldest first. Raises OSError."""
    names = os.listdir(directory) if directory.exists() else []
    return [directory / name for name in sorted(filter(_FILE_NAME.fullmatch, names))]


def list_in_meta(chain: Connection, columns: Iterable[Column]) -> None:
    """List the files of these new rows' locations. Inside the caller's transaction."""
    locations = sorted(filter(None, map(Location.parse, columns)))
    for file, end in {at.file: at.end for at in locations}.items():
        row = chain.row(META.select + "WHERE name = ?", (file,))
        if row is None or not META.is_intact(row) or from_u64(row[1]) < end:
            chain.set_meta(file, to_u64(end))


def find_lost_files(chain: Connection) -> list[str]:
    """Return the names of the listed files that are missing or too short. Raises DamagedStore or StorageFailed."""

    def is_lost(name: str, size: bytes) -> bool:
        try:
            return (chain.path.parent / name).stat().st_size < from_u64(size)
        except FileNotFoundError:
            return chain.has_meta(name)  # Pruning may have deleted it meanwhile.

    rows = chain.rows(META.select + "WHERE name > ? AND name < ? ORDER BY name", (FILE_PREFIX, f"{FILE_PREFIX}~"))
    with translate_errors(CHAIN_FILE):
        return [row[0] for row in rows if META.is_intact(row) and is_lost(*row[:2])]


def link_batch_files(directory: Path, copy: Path) -> None:
    """Let a temporary copy of ``chain.db`` read the original's files. The caller keeps them from being deleted."""
    for path in list_batch_files(directory):
        (copy / path.name).symlink_to(path.absolute())


@contextmanager
def lock_batch_files(directory: Path, *, to_delete: bool = False) -> Iterator[None]:
    """Keep any process from deleting the files. With ``to_delete``, raise BlockingIOError if somebody does so.

    The lock of the oldest file stands for all, so a reader needs no right to write. Raises OSError.
    """
    while paths := list_batch_files(directory):
        try:
            oldest = paths[0].open("rb")
        except FileNotFoundError:
            if paths[0].is_symlink():  # Its target is missing, so listing the files again would not end.
                raise
            continue
        with oldest:
            fcntl.flock(oldest, fcntl.LOCK_EX | fcntl.LOCK_NB if to_delete else fcntl.LOCK_SH)
            if paths[0].exists():
                yield
                return
    yield


def _checksum(fields: bytes, data: bytes) -> bytes:
    return crc32(data, crc32(fields)).to_bytes(_CRC_BYTES, "big")


def _read_around_bad_sectors(handle: int, size_bytes: int, offset: int) -> bytes:
    """Read like ``os.pread``, but return zeros for the pages that the disk cannot read."""
    try:
        return os.pread(handle, size_bytes, offset)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
    end = min(offset + size_bytes, os.fstat(handle).st_size)
    if not (borders := range(offset - offset % _PAGE_BYTES + _PAGE_BYTES, end, _PAGE_BYTES)):
        return bytes(max(0, end - offset))
    pages = pairwise((offset, *borders, end))
    return b"".join(_read_around_bad_sectors(handle, stop - start, start) for start, stop in pages)


def read_file_parts(handle: int) -> Iterator[bytes]:
    """Yield a batch file's bytes for a copy. A bad sector stays in a file after its batches have been repaired."""
    offset = 0
    while part := _read_around_bad_sectors(handle, _COPY_BYTES, offset):
        yield part
        offset += len(part)


class BatchFileWriter:
    """Appends groups of batches, from any thread. It creates a file when it first needs one. Errors are OSError."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._lock = threading.Lock()
        names = (path.name.removeprefix(FILE_PREFIX) for path in list_batch_files(directory))
        self._number = max((int(name.partition("-")[0]) for name in names), default=0)
        self._handle: int | None = None
        self._name, self._token, self._size_bytes = "", b"", 0
        self._lost: list[str] = []
        self.total_bytes = 0
        """The size of all the directory's batch files."""
        self.recount()

    def recount(self) -> None:
        """Update ``total_bytes`` after files were deleted."""
        with self._lock:
            self.total_bytes = 0
            for path in list_batch_files(self._directory):
                with suppress(FileNotFoundError):
                    self.total_bytes += path.stat().st_size

    def append(self, batches: Sequence[BatchRecord]) -> list[BatchReference]:
        """Make the batches durable, with one write and one sync."""
        with self._lock:
            if self._size_bytes >= FILE_BYTES or not self._is_in_place():
                self._close()
            handle = self._create() if self._handle is None else self._handle
            parts: list[bytes] = []
            references, end = [], self._size_bytes
            for batch in batches:
                fields = _FIELDS.pack(self._token, batch.digest, batch.maker, batch.sequence, len(batch.data))
                parts += fields, _checksum(fields, batch.data), batch.data
                location = Location(self._name, end, len(batch.data))
                references.append(BatchReference(batch.digest, batch.maker, batch.sequence, location.to_column()))
                end += HEADER_BYTES + len(batch.data)
            group = b"".join((*parts, bytes(-end % _PAGE_BYTES)))
            written = 0
            while written < len(group):
                written += os.pwrite(handle, memoryview(group)[written:], self._size_bytes + written)
            system.sync_data(handle)
            self._size_bytes += len(group)
            self.total_bytes += len(group)
            return references

    def _create(self) -> int:
        self._number += 1
        self._token = os.urandom(_TOKEN_BYTES)
        self._name = f"{FILE_PREFIX}{self._number:08d}-{self._token.hex()}"
        self._handle = os.open(self._directory / self._name, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o644)
        sync_directory(self._directory)
        return self._handle

    def close_file(self) -> None:
        """Close the present file. A later group begins a new one."""
        with self._lock:
            self._close()

    def _close(self) -> None:
        """Close the present file. If it was deleted, it is written again, since it may be the network's only copy."""
        if self._handle is None:
            return
        try:
            if not self._is_in_place():
                self._lost.append(self._name)
                with suppress(OSError), (self._directory / self._name).open("xb") as copy:
                    copy.writelines(read_file_parts(self._handle))
                    copy.flush()
                    system.sync_file(copy.fileno())
                    sync_directory(self._directory)
        finally:
            os.close(self._handle)
            self._handle, self._size_bytes = None, 0

    def _is_in_place(self) -> bool:
        if self._handle is None:
            return True
        own = os.fstat(self._handle)
        try:
            return os.path.samestat(own, (self._directory / self._name).stat()) and own.st_size >= self._size_bytes
        except FileNotFoundError:
            return False

    def lost_files(self) -> list[str]:
        """Return the names of the files that were deleted, replaced or truncated while they were being written."""
        with self._lock:
            if not self._is_in_place():
                self._close()
            return list(self._lost)


def _read_entry(handle: int, name: str, offset: int) -> BatchRecord | None:
    """Return the batch whose entry begins at an offset; None if no intact one does."""
    header = _read_around_bad_sectors(handle, HEADER_BYTES, offset)
    if len(header) < HEADER_BYTES:
        return None
    token, digest, maker, sequence, size_bytes = _FIELDS.unpack_from(header)
    start = offset + HEADER_BYTES
    if not name.endswith(token.hex()) or start + size_bytes > os.fstat(handle).st_size:
        return None
    data = _read_around_bad_sectors(handle, size_bytes, start)
    is_intact = header[_FIELDS.size :] == _checksum(header[: _FIELDS.size], data)
    return BatchRecord(digest, maker, sequence, data) if is_intact else None


def scan_batch_file(path: Path) -> Iterator[BatchReference]:
    """Yield a file's intact entries. After a damaged one, the scan goes on at the next token. Raises OSError."""
    with path.open("rb", buffering=0) as file:
        token, offset = bytes.fromhex(path.name.rpartition("-")[2]), 0
        while len(window := _read_around_bad_sectors(file.fileno(), _PAGE_BYTES, offset)) >= HEADER_BYTES:
            if (position := window.find(token)) < 0:
                offset += len(window) - _TOKEN_BYTES + 1
                continue
            offset += position
            if (batch := _read_entry(file.fileno(), path.name, offset)) is None:
                offset += 1
                continue
            location = Location(path.name, offset, len(batch.data))
            yield BatchReference(batch.digest, batch.maker, batch.sequence, location.to_column())
            offset += HEADER_BYTES + len(batch.data)


def batch_of_row(directory: Path, row: Sequence[Column]) -> BatchRecord:
    """Return the batch of a row of BATCHES. Raises DamagedStore if the row or its entry is damaged or missing."""
    digest, maker, sequence, data = BATCHES.verify_row(row)
    if isinstance(data, bytes):
        return BatchRecord(digest, maker, int.from_bytes(sequence, "big"), data)
    batch, why = None, "its location is invalid"
    if (location := Location.parse(data)) is not None:
        why = f"its entry in {location.file} is corrupt"
        with translate_errors(location.file):
            try:
                with (directory / location.file).open("rb", buffering=0) as file:
                    batch = _read_entry(file.fileno(), location.file, location.offset)
            except OSError as error:
                if error.errno not in _DAMAGE_ERRNOS:
                    raise
                why = f"{location.file} cannot be read: {error.strerror}"
    if batch is None or batch.digest != digest:
        raise damage_error(CHAIN_FILE, BATCHES.name, f"{BATCHES.row_name(row)} is damaged", why)
    return batch


def read_batch(chain: Connection, digest: bytes) -> BatchRecord | None:
    """Return a stored batch, or None if it has no row. Raises DamagedStore or StorageFailed."""
    sql = BATCHES.select + "WHERE digest = ?"
    row = chain.row(sql, (digest,))
    while row is not None:
        try:
            return batch_of_row(chain.path.parent, row)
        except DamagedStore:
            failed, row = row, chain.row(sql, (digest,))  # Pruning may have deleted the file meanwhile.
            if row == failed:
                raise
    return None


def find_entry_damage(chain: Connection, row: Sequence[Column]) -> DamagedStore | None:
    """Check the entry to which an intact row of BATCHES refers, if any. The node may be pruning."""
    try:
        if isinstance(row[3], str):
            read_batch(chain, row[0])
    except DamagedStore as error:
        return error
    return None
