"""The record log: a ring in one file that makes a group of records durable with one write and one sync.

The file is filled with zeros when a node starts, so a sync writes no metadata, and is removed when the node stops.

    page 0   magic (8), format (4), log id (16), file size (8), CRC-32 of these (4)
    entry    log id (16), sequence number (8), newest final height (8), length (4), CRC-32 of the records (4),
             CRC-32 of these (4), the records in MessagePack, zeros up to the end of the page

An entry starts on a page of its own, so no later write touches a sector of an earlier one. It follows the previous
entry, or starts at page 1 if it would pass the end of the file. The log id is random and never leaves the directory, so
a peer cannot forge an entry inside a batch that would be read after the ring wraps.

Each database holds a ``Cursor``, which it advances in the transaction that stores the entries. An entry is written only
after the previous one was synced. Hence, if entry n is the first after the cursor that cannot be read:

    highest sequence number in any header
    below n      the log ends there
    n            the write of n was interrupted, and nobody was told that it is durable
    above n      n had been synced: the log is damaged
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import fields
from operator import attrgetter
from pathlib import Path
from typing import Any, Final, NamedTuple
from zlib import crc32

from p2pledger.engine import system
from p2pledger.engine.storage.batch_files import BatchReference
from p2pledger.engine.storage.database import Connection, translate_errors
from p2pledger.engine.storage.errors import DamagedStore, UnknownFormat
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.tables import LOG_FILE, VOTES_HINT
from p2pledger.primitives.chain.records import (
    BatchRecord,
    BlockRecord,
    CertificateRecord,
    DeletionRecord,
    FinalRecord,
    ReceiptsRecord,
    Record,
    ValidatorProofRecord,
    VoteRecord,
)
from p2pledger.primitives.codec import decode_trusted, encode, encode_trusted

PAGE_BYTES: Final = 4_096
LOG_BYTES: int = 4 * 1_048_576
MAX_GROUP_BYTES: int = 524_288
"""The largest group written to the log.

For a larger one, writing it twice costs more than the saved syncs. Tests lower this and the log's size.
"""

_MAGIC: Final = b"p2lrecs\n"
_FORMAT: Final = 1
_FILE_HEADER: Final = struct.Struct(">8sI16sQ")
_ENTRY_HEADER: Final = struct.Struct(">16sQQII")
_CRC_BYTES: Final = 4
_ENTRY_HEADER_BYTES: Final = _ENTRY_HEADER.size + _CRC_BYTES
_CURSOR: Final = struct.Struct(">16sQQ")
_ZEROS: Final = bytes(PAGE_BYTES)

_RECORD_TYPES: Final[tuple[type[Record], ...]] = (
    VoteRecord,
    BatchRecord,
    BlockRecord,
    CertificateRecord,
    FinalRecord,
    ReceiptsRecord,
    ValidatorProofRecord,
    DeletionRecord,
    BatchReference,
)
"""The record types. A record is stored as its type's index here, followed by its fields."""
_LAYOUTS: Final = {
    kind: (tag, attrgetter(*(field.name for field in fields(kind)))) for tag, kind in enumerate(_RECORD_TYPES)
}


class Cursor(NamedTuple):
    """A position in a log: the sequence number of the last entry before it, and the offset at which that ends.

    Sequence numbers continue from one log of a directory to the next.
    """

    log_id: bytes = b""
    sequence: int = 0
    offset: int = PAGE_BYTES

    @classmethod
    def load_from(cls, file: Connection) -> Cursor:
        """Return the position up to which a database has stored the log."""
        data = file.meta("log")
        return cls() if data is None else cls.decode(data)

    @classmethod
    def decode(cls, data: bytes) -> Cursor:
        return cls(*_CURSOR.unpack(data))

    def store_in(self, file: Connection) -> None:
        """Save the cursor in a database, in the caller's transaction."""
        file.set_meta("log", _CURSOR.pack(*self))


class Entry(NamedTuple):
    """A group of records that was read from the log, and the position after it."""

    end: Cursor
    final_height: int
    data: bytes

    def records(self) -> list[Record]:
        rows: Any = decode_trusted(self.data, what=LOG_FILE)
        return [_RECORD_TYPES[tag](*values) for tag, values in rows]


def encode_records(records: Sequence[Record]) -> bytes:
    rows = []
    for record in records:
        tag, values = _LAYOUTS[type(record)]
        rows.append((tag, values(record)))
    try:
        return encode(rows)  # The core sizes its buffer first, so it is many times faster for batches.
    except TypeError:  # A field is an enum member, for example.
        return encode_trusted(rows)


def damaged_log_error(why: str) -> DamagedStore:
    return DamagedStore(f"{LOG_FILE} is damaged", where=LOG_FILE, why=why, hint=VOTES_HINT)


def _append_crc(header: bytes) -> bytes:
    return header + crc32(header).to_bytes(_CRC_BYTES, "big")


def _unpack_if_intact(layout: struct.Struct, data: bytes) -> tuple[Any, ...] | None:
    header = data[: layout.size]
    is_intact = len(header) == layout.size and data.startswith(_append_crc(header))
    return layout.unpack(header) if is_intact else None


def _entry_bytes(data_bytes: int) -> int:
    return -(-(_ENTRY_HEADER_BYTES + data_bytes) // PAGE_BYTES) * PAGE_BYTES


class LogWriter:
    """Creates an empty log and appends to it, from one thread at a time. Disk errors raise OSError."""

    def __init__(self, directory: Path, sequence: int) -> None:
        self.size_bytes, self.max_group_bytes = LOG_BYTES, MAX_GROUP_BYTES
        self.end = Cursor(os.urandom(16), sequence)
        path = directory / LOG_FILE
        self._file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o644)
        try:
            header = _append_crc(_FILE_HEADER.pack(_MAGIC, _FORMAT, self.end.log_id, self.size_bytes))
            self._write(header.ljust(PAGE_BYTES, b"\0"), 0)
            # Page by page: after one long write the kernel caches large folios, which makes each sync slower.
            for offset in range(PAGE_BYTES, self.size_bytes, PAGE_BYTES):
                self._write(_ZEROS, offset)
            system.sync_file(self._file)
            sync_directory(directory)
        except BaseException:
            self.close()
            with suppress(OSError):
                path.unlink()
            raise

    def close(self) -> None:
        os.close(self._file)

    def _write(self, data: bytes, offset: int) -> None:
        while (written := os.pwrite(self._file, data, offset)) < len(data):
            data, offset = data[written:], offset + written

    def used_bytes(self, transferred: Cursor) -> int:
        """Return the bytes of the ring that hold entries after the position ``transferred``."""
        return (self.end.offset - transferred.offset) % (self.size_bytes - PAGE_BYTES)

    def has_room(self, data_bytes: int, transferred: Cursor) -> bool:
        """Return whether an entry fits without overwriting ``transferred``, even if it leaves a gap at the end of the
        file.
        """
        needed_bytes = self.used_bytes(transferred) + 2 * _entry_bytes(data_bytes)
        return data_bytes <= self.max_group_bytes and needed_bytes < self.size_bytes - PAGE_BYTES

    def append(self, data: bytes, final_height: int) -> Cursor:
        """Make an entry durable, and return the position after it. The caller has asked ``has_room``."""
        log_id, sequence, offset = self.end
        size_bytes = _entry_bytes(len(data))
        if offset + size_bytes > self.size_bytes:
            offset = PAGE_BYTES
        header = _append_crc(_ENTRY_HEADER.pack(log_id, sequence + 1, final_height, len(data), crc32(data)))
        self._write(b"".join((header, data, _ZEROS[: size_bytes - _ENTRY_HEADER_BYTES - len(data)])), offset)
        system.sync_data(self._file)
        self.end = Cursor(log_id, sequence + 1, offset + size_bytes)
        return self.end


class LogReader:
    """Reads a log, also one that is being written. ``log_id`` is empty unless the file has its header and its size."""

    def __init__(self, file: int) -> None:
        self._file = file
        self.size_bytes = os.fstat(file).st_size
        magic, version, log_id, size_bytes = _unpack_if_intact(_FILE_HEADER, os.pread(file, 64, 0)) or (b"", 0, b"", 0)
        if magic == _MAGIC and version != _FORMAT:
            raise UnknownFormat(
                f"{LOG_FILE} has format version {version}; this release supports {_FORMAT}",
                hint="Use the version of p2pledger that wrote it",
            )
        self.log_id: bytes = log_id if (magic, size_bytes) == (_MAGIC, self.size_bytes) else b""

    def _header_at(self, offset: int) -> tuple[Any, ...] | None:
        header = _unpack_if_intact(_ENTRY_HEADER, os.pread(self._file, _ENTRY_HEADER_BYTES, offset))
        return header[1:] if header is not None and header[0] == self.log_id else None

    def entries_after(self, cursor: Cursor) -> Iterator[Entry]:
        """Yield the consecutive intact entries after a position; none if the position belongs to another log."""
        while cursor.log_id == self.log_id:
            for offset in (cursor.offset, PAGE_BYTES):
                header = self._header_at(offset)
                if header is not None and header[0] == cursor.sequence + 1:
                    break
            else:
                return
            sequence, final_height, length, checksum = header
            data = os.pread(self._file, length, offset + _ENTRY_HEADER_BYTES)
            if crc32(data) != checksum:
                return
            cursor = Cursor(self.log_id, sequence, offset + _entry_bytes(length))
            yield Entry(cursor, final_height, data)

    def highest_sequence(self) -> int:
        """Return the highest sequence number in any entry's header, even of a torn entry; 0 if there is none."""
        headers = map(self._header_at, range(PAGE_BYTES, self.size_bytes, PAGE_BYTES))
        return max((header[0] for header in headers if header is not None), default=0)


@contextmanager
def open_log_reader(directory: Path) -> Iterator[LogReader | None]:
    """Open a directory's record log; None if it is missing or empty. Raises StorageFailed or UnknownFormat."""
    with translate_errors(LOG_FILE):
        try:
            file = os.open(directory / LOG_FILE, os.O_RDONLY | os.O_CLOEXEC)
        except FileNotFoundError:
            file = -1
        if file < 0:
            yield None
            return
        try:
            reader = LogReader(file)
            yield reader if reader.size_bytes else None
        finally:
            os.close(file)


def untransferred_entries(directory: Path, chain: Connection) -> list[Entry]:
    """Return the record log's entries that ``chain.db`` lacks. The node may be running."""
    with open_log_reader(directory) as log:
        return [] if log is None else list(log.entries_after(Cursor.load_from(chain)))
