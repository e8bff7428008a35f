"""The files through which a node hands each final block's history to its index: ``index/feed/HEIGHT.feed``.

    record   height (8), size of the data (4), CRC-32 of the height and the data (4), data

A *segment* has the records of consecutive heights, from the height in its name. The node appends to the newest one,
and begins another when that is full, after a skipped block and at each start. The index deletes the segments that it
has stored. If it does not, the node deletes the oldest, so neither side ever waits for the other.

The files are only a shortcut. A record that is missing or damaged is a *gap*, which the index fills by executing the
block itself.
"""

from __future__ import annotations

import os
import shutil
import struct
import zlib
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import IO, Final

from p2pledger.engine import system
from p2pledger.engine.directory.config import INDEX_FOLDER
from p2pledger.engine.storage.files import sync_directory

FEED_FOLDER: Final = "feed"
_SUFFIX: Final = ".feed"
_HEADER: Final = struct.Struct(">QII")
_SEGMENT_BYTES: Final = 8 << 20
_MAX_BYTES: Final = 1 << 30
_MAX_SEGMENTS: Final = 1_024
_FREE_BYTES_PER_BYTE: Final = 3
"""The disk must have this many free bytes for each byte of the older segments, or the oldest are deleted."""


def _path_of(folder: Path, first_height: int) -> Path:
    return folder / f"{first_height:020d}{_SUFFIX}"


def _list_segments(folder: Path) -> list[int]:
    """Return the first heights of the segments, in order."""
    try:
        stems = [name.removesuffix(_SUFFIX) for name in os.listdir(folder) if name.endswith(_SUFFIX)]
    except OSError:
        return []
    return sorted(int(stem) for stem in stems if stem.isdecimal())


def _checksum(height: int, data: bytes) -> int:
    return zlib.crc32(data, zlib.crc32(height.to_bytes(8, "big")))


def _read_record(file: IO[bytes]) -> tuple[int, bytes] | None:
    """Return the height and the data of a segment's next record; None if there is no intact one."""
    if len(header := file.read(_HEADER.size)) < _HEADER.size:
        return None
    height, size_bytes, checksum = _HEADER.unpack(header)
    if size_bytes > os.fstat(file.fileno()).st_size:
        return None
    data = file.read(size_bytes)
    return (height, data) if len(data) == size_bytes and _checksum(height, data) == checksum else None


def _read_records(file: IO[bytes]) -> Iterator[tuple[int, bytes]]:
    while record := _read_record(file):
        yield record


class FeedWriter:
    """Appends records in a node's directory. Only one thread may use it."""

    def __init__(self, directory: Path) -> None:
        self._folder = directory / INDEX_FOLDER / FEED_FOLDER
        self._file: IO[bytes] | None = None
        self._next_height = 0
        self._first_unsynced = 0
        """The first height of the oldest segment that may have unsynced records."""

    def find_next_height(self) -> int | None:
        """Return the height after the last intact record of an earlier run; None if that has left no segment."""
        for first in _list_segments(self._folder)[-1:]:
            with suppress(OSError), _path_of(self._folder, first).open("rb") as file:
                return first + sum(1 for _ in _read_records(file))
        return None

    def append(self, height: int, data: bytes) -> None:
        """Write a block's record without waiting for the disk. After an OSError, a later record begins a segment."""
        try:
            file = self._file
            if file is None or height != self._next_height or not self._has_room(file):
                file = self._begin_segment(height)
            file.write(_HEADER.pack(height, len(data), _checksum(height, data)))
            file.write(data)
            file.flush()
        except OSError:
            self.close()
            raise
        self._next_height = height + 1

    @staticmethod
    def _has_room(file: IO[bytes]) -> bool:
        status = os.fstat(file.fileno())
        return status.st_size < _SEGMENT_BYTES and status.st_nlink > 0

    def _begin_segment(self, height: int) -> IO[bytes]:
        self.close()
        for folder in (self._folder.parent, self._folder):
            folder.mkdir(mode=0o700, exist_ok=True)
        for first in _list_segments(self._folder):
            if first >= height:  # The node was restored or rolled back since.
                _path_of(self._folder, first).unlink(missing_ok=True)
        self._trim()
        self._first_unsynced = min(self._first_unsynced, height)
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
        self._file = os.fdopen(os.open(_path_of(self._folder, height), flags, 0o600), "wb")
        return self._file

    def _trim(self) -> None:
        """Delete the oldest segments while they are too many, or take too much of the disk."""
        sizes: dict[Path, int] = {}
        for first in _list_segments(self._folder):
            with suppress(FileNotFoundError):  # The index deletes segments too.
                path = _path_of(self._folder, first)
                sizes[path] = path.stat().st_size
        total_bytes, count = sum(sizes.values()), len(sizes)
        share_bytes = (total_bytes + shutil.disk_usage(self._folder).free) // (1 + _FREE_BYTES_PER_BYTE)
        for path, size_bytes in sizes.items():
            if total_bytes + _SEGMENT_BYTES <= min(_MAX_BYTES, share_bytes) and count < _MAX_SEGMENTS:
                break
            path.unlink(missing_ok=True)
            total_bytes, count = total_bytes - size_bytes, count - 1

    def sync(self) -> None:
        """Make all records survive a power cut. Raises OSError."""
        unsynced = [first for first in _list_segments(self._folder) if first >= self._first_unsynced]
        for first in unsynced:
            with suppress(FileNotFoundError), _path_of(self._folder, first).open("rb") as file:
                system.sync_data(file.fileno())
        if unsynced and unsynced[-1] != self._first_unsynced:
            sync_directory(self._folder)
            self._first_unsynced = unsynced[-1]

    def close(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            with suppress(OSError):
                file.close()


class FeedReader:
    """Reads records in a node's directory, while the node writes them.

    ``height`` is the newest block that the node has either written or skipped. No later one may be read.
    """

    def __init__(self, directory: Path, height: int) -> None:
        self._folder = directory / INDEX_FOLDER / FEED_FOLDER
        self.height = height
        self._file: IO[bytes] | None = None
        self._gap = range(0)

    def read(self, height: int) -> bytes | None:
        """Return the data of a block's record; None in a gap. It is fastest for consecutive heights."""
        if height in self._gap:
            return None
        with suppress(OSError):
            if self._file is not None and (record := _read_record(self._file)) and record[0] == height:
                return record[1]
        self.close()
        last, segments = self.height, _list_segments(self._folder)
        for first in [first for first in segments if first <= height][-1:]:
            with suppress(OSError):
                self._file = _path_of(self._folder, first).open("rb", buffering=0)
                if data := next((data for at, data in _read_records(self._file) if at == height), None):
                    return data
        self.close()
        self._gap = range(height, min([last + 1, *(first for first in segments if first > height)]))
        return None

    def release(self, height: int, sync: Callable[[], None]) -> None:
        """Delete the segments that end at or below a height. If there are any, ``sync`` is called first."""
        used = [first for first, following in pairwise(_list_segments(self._folder)) if following <= height + 1]
        with suppress(OSError):
            if used:
                sync()
            for first in used:
                _path_of(self._folder, first).unlink(missing_ok=True)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
        self._file = None
