"""Snapshots of the state: written whole or not at all, read whole or not at all.

    format   magic "p2plsnap" (8), format version (4), checksum of these two (8): the same in every version
    header   network_id (8), height (8), block id (32), state root (32), checksum of the header (8)
    chunk    length (4, at least 1), checksum of the bytes (8), bytes
    ...
    end      length 0 (4), number of chunks (8), SHA-256 of everything before (32), and nothing after it

Checksums are the first 8 bytes of SHA-256; integers are big-endian. The bytes of a chunk are the state's own export. A
snapshot is written under another name, synced, renamed, and the directory is synced; only then are older ones deleted.
It is read twice: once to check all of it, then for its rows, each chunk checked again, so that nothing of a damaged
file is ever imported and no more than a chunk is in memory. A damaged snapshot is skipped with a note, since an older
one and a longer replay give the same state. The importer checks the content against a certified root.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import IO, Final

from p2pledger import core
from p2pledger.engine import system
from p2pledger.engine.storage.errors import DamagedStore, SnapshotFailed, UnknownFormat, WrongStore
from p2pledger.engine.storage.files import sync_directory

MAX_CHUNK_BYTES: Final = 64 * 1024 * 1024
"""The largest chunk. It bounds a reader's allocation for a length read from the file."""
_MAGIC: Final = b"p2plsnap"
_VERSION: Final = 1
_FORMAT: Final = struct.Struct(">8sI")
_HEADER: Final = struct.Struct(">8sQ32s32s")
_CHECKSUM_BYTES: Final = 8
_CHUNKS_OFFSET: Final = _FORMAT.size + _HEADER.size + 2 * _CHECKSUM_BYTES
_CHUNK: Final = struct.Struct(">I8s")
_LENGTH: Final = struct.Struct(">I")
_COUNT: Final = struct.Struct(">Q")
_SYNC_BYTES: Final = 2 * 1024 * 1024
"""A file is synced in pieces of this size: a vote's sync would wait behind one large write-back."""
_SUFFIX: Final = ".snapshot"
_UNFINISHED_SUFFIX: Final = ".unfinished"
_DAMAGED_SUFFIX: Final = ".damaged"


def _checksum(data: bytes) -> bytes:
    return sha256(data).digest()[:8]


def _damage_error(path: Path, why: str) -> DamagedStore:
    return DamagedStore(
        f"snapshot {path.name} is damaged",
        where=str(path),
        why=why,
        hint="A running node replaces it",
    )


def _read_exactly(file: IO[bytes], size_bytes: int, path: Path) -> bytes:
    data = file.read(size_bytes)
    if len(data) < size_bytes:
        raise _damage_error(path, "it ends too early")
    return data


def _read_checksummed(file: IO[bytes], size_bytes: int, path: Path) -> bytes:
    data = _read_exactly(file, size_bytes, path)
    if _read_exactly(file, _CHECKSUM_BYTES, path) != _checksum(data):
        raise _damage_error(path, "the checksum of its header does not match")
    return data


def _file_stem(height: int) -> str:
    """Return a snapshot's file name without its suffix. Names sort by height."""
    return f"{height:020d}"


def _read_chunks(file: IO[bytes], path: Path, on_read: Callable[[bytes], None] = lambda data: None) -> Iterator[bytes]:
    """Yield the verified chunks after the header, then verify the end marker.

    ``on_read`` gets all bytes that are read.
    """
    count = 0
    while length := _LENGTH.unpack(prefix := _read_exactly(file, _LENGTH.size, path))[0]:
        if length > MAX_CHUNK_BYTES:
            raise _damage_error(path, f"chunk {count} states an invalid length of {length} bytes")
        expected = _read_exactly(file, _CHECKSUM_BYTES, path)
        data = _read_exactly(file, length, path)
        if _checksum(data) != expected:
            raise _damage_error(path, f"the checksum of chunk {count} does not match")
        on_read(prefix + expected)
        on_read(data)
        yield data
        count += 1
    [expected_count] = _COUNT.unpack(_read_exactly(file, _COUNT.size, path))
    on_read(prefix + _COUNT.pack(expected_count))
    if count != expected_count:
        raise _damage_error(path, f"it has {count} chunks instead of {expected_count}")


def chunk_at(file: IO[bytes], path: Path, cursor: int, *, most_bytes: int, skip: int = 0) -> tuple[bytes, int]:
    """Return a snapshot's chunk at a cursor, and the next cursor. The first cursor is 0, and the end an empty chunk.

    ``skip`` chunks are passed over first. Raises DamagedStore if no valid chunk is there.
    """
    for _ in range(skip):
        file.seek(_CHUNKS_OFFSET + cursor)
        if length := _CHUNK.unpack(_read_exactly(file, _CHUNK.size, path))[0]:
            cursor += _CHUNK.size + length
    file.seek(_CHUNKS_OFFSET + cursor)
    length, expected = _CHUNK.unpack(_read_exactly(file, _CHUNK.size, path))
    if length > most_bytes:
        raise _damage_error(path, f"the chunk at {cursor} states an invalid length of {length} bytes")
    data = _read_exactly(file, length, path)
    if data and _checksum(data) != expected:
        raise _damage_error(path, f"the checksum of the chunk at {cursor} does not match")
    return data, cursor + _CHUNK.size + length


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A snapshot that was read to its end and is whole."""

    path: Path
    height: int
    block_id: bytes
    state_root: bytes
    chunk_count: int

    def rows(self) -> Iterator[bytes]:
        """Yield the snapshot's chunks in order. Raises DamagedStore if the file has changed since it was checked."""
        try:
            with self.path.open("rb") as file:
                file.seek(_CHUNKS_OFFSET)
                yield from _read_chunks(file, self.path)
        except OSError as error:
            raise _damage_error(self.path, error.strerror or str(error)) from error


class Snapshots:
    """The snapshots of one network in a directory of their own; the newest ``keep`` of them stay."""

    def __init__(self, directory: Path, *, network_id: bytes, keep: int = 2) -> None:
        assert keep >= 1
        assert len(network_id) == 8
        self.directory = directory
        self._network_id = network_id
        self._keep_count = keep
        self.anchor_height = 0
        """The height of a snapshot that is never deleted, because the blocks below it are pruned."""
        self.reader_height: Callable[[], int] = lambda: 0
        """Returns the height of the node's index, which may have to replay from the newest snapshot up to it."""

    def path_of(self, height: int) -> Path:
        return self.directory / (_file_stem(height) + _SUFFIX)

    def remove_old(self) -> None:
        """Delete all snapshots except the newest ``keep``, the anchor, and the one that a lagging index needs."""
        reached = self.reader_height()
        needed = self.anchor_height, max((height for height in self.heights() if height <= reached), default=0)
        kept = {self.path_of(height) for height in needed if height}
        for old in self.paths()[self._keep_count :]:
            if old not in kept:
                old.unlink()

    def set_aside(self, height: int) -> None:
        """Keep a damaged snapshot from being read or counted. It is deleted once another one has been written."""
        with suppress(OSError):
            self.path_of(height).rename(self.path_of(height).with_suffix(_DAMAGED_SUFFIX))

    def paths(self) -> list[Path]:
        """Return the snapshot files, newest first, intact or not."""
        return sorted(self.directory.glob(f"*{_SUFFIX}"), reverse=True)

    def heights(self) -> list[int]:
        """Return the heights of the snapshot files, newest first."""
        return [int(path.stem) for path in self.paths() if path.stem.isdecimal()]

    def remove(self, *, above_height: int = -1) -> None:
        """Delete the snapshots above a height, and all unfinished files."""
        kept = {_file_stem(height) for height in self.heights() if height <= above_height}
        for path in (*self.paths(), *self.directory.glob(f"*{_UNFINISHED_SUFFIX}")):
            if path.suffix == _UNFINISHED_SUFFIX or path.stem not in kept:
                path.unlink(missing_ok=True)

    def write(self, height: int, block_id: bytes, state_root: bytes, rows: Iterable[bytes]) -> Path:
        """Write the state after block ``block_id`` of ``height``; ``rows`` are chunks of 1 to MAX_CHUNK_BYTES bytes.

        Raises SnapshotFailed if the write fails. Older snapshots are then unchanged.
        """
        path = self.path_of(height)
        unfinished = path.with_suffix(_UNFINISHED_SUFFIX)
        try:
            self.directory.mkdir(parents=True, exist_ok=True)
            for leftover in self.directory.glob(f"*{_UNFINISHED_SUFFIX}"):
                leftover.unlink()
            try:
                with unfinished.open("xb") as file:
                    self._write_to(file, height, block_id, state_root, rows)
                    file.flush()
                    system.sync_file(file.fileno())
                unfinished.rename(path)
                sync_directory(self.directory)
            except BaseException:
                with suppress(OSError):
                    unfinished.unlink(missing_ok=True)
                raise
            self.remove_old()
            for damaged in self.directory.glob(f"*{_DAMAGED_SUFFIX}"):
                damaged.unlink()
        except core.StateUnreadable:
            raise
        except OSError as error:
            raise SnapshotFailed(
                f"the snapshot of height {height} cannot be written",
                where=str(path),
                why=error.strerror or str(error),
                hint="Make room on the disk; the older snapshots are intact",
            ) from error
        return path

    def _write_to(
        self, file: IO[bytes], height: int, block_id: bytes, state_root: bytes, rows: Iterable[bytes]
    ) -> None:
        digest = sha256()
        parts: list[bytes] = []
        for head in (
            _FORMAT.pack(_MAGIC, _VERSION),
            _HEADER.pack(self._network_id, height, block_id, state_root),
        ):
            parts += (head, _checksum(head))
        count = synced_bytes = 0
        for row in rows:
            assert 0 < len(row) <= MAX_CHUNK_BYTES, f"a chunk of {len(row)} bytes"
            parts += (_CHUNK.pack(len(row), _checksum(row)), row)
            count += 1
            for part in parts:
                digest.update(part)
                file.write(part)
            parts = []
            if file.tell() - synced_bytes >= _SYNC_BYTES:
                file.flush()
                system.sync_file(file.fileno())
                synced_bytes = file.tell()
        parts += (_LENGTH.pack(0), _COUNT.pack(count))
        for part in parts:
            digest.update(part)
            file.write(part)
        file.write(digest.digest())

    def newest(self, *, at_most_height: int | None = None) -> tuple[Snapshot | None, tuple[str, ...]]:
        """Return the newest intact snapshot, and a note for each damaged one that was skipped.

        ``at_most_height`` excludes newer ones, since a resynced block log may be behind its snapshots. Raises
        UnknownFormat or WrongStore for an intact file of another format or network.
        """
        notes: list[str] = []
        for path in self.paths():
            if at_most_height is not None and path.stem.isdecimal() and int(path.stem) > at_most_height:
                continue
            try:
                return self.check(path), tuple(notes)
            except DamagedStore as error:
                notes.append(f"Snapshot {path.name} is damaged ({error.why}) and is skipped")
        return None, tuple(notes)

    def check(self, path: Path, pause: Callable[[], None] = lambda: None) -> Snapshot:
        """Verify a whole snapshot file. Raises DamagedStore, UnknownFormat, or WrongStore for another network's."""
        try:
            with path.open("rb") as file:
                magic, version = _FORMAT.unpack(_read_checksummed(file, _FORMAT.size, path))
                if magic != _MAGIC or version != _VERSION:
                    raise UnknownFormat(
                        f"snapshot {path.name} has format version {version}; this release supports {_VERSION}",
                        hint="Use the version of p2pledger that wrote it",
                    )
                network_id, height, block_id, state_root = _HEADER.unpack(_read_checksummed(file, _HEADER.size, path))
                if path.stem != _file_stem(height):
                    raise _damage_error(path, f"it is the snapshot of height {height}")
                if network_id != self._network_id:
                    raise WrongStore(
                        f"snapshot {path.name} belongs to network {network_id.hex()}",
                        why=f"this is network {self._network_id.hex()}",
                    )
                file.seek(0)
                digest, chunk_count = sha256(_read_exactly(file, _CHUNKS_OFFSET, path)), 0
                for _ in _read_chunks(file, path, digest.update):
                    chunk_count += 1
                    pause()
                if len(last := file.read(33)) != 32:
                    raise _damage_error(path, "it does not end with its checksum")
                if last != digest.digest():
                    raise _damage_error(path, "the checksum of the whole file does not match")
        except OSError as error:
            raise _damage_error(path, error.strerror or str(error)) from error
        return Snapshot(path, height, block_id, state_root, chunk_count)
