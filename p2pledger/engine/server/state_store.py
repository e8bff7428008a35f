"""A state on disk: the core's pages, and the checkpoint that names their roots (docs/internals/state-pages.md).

    checkpoint   magic "p2plsta1" (8), network_id (8), height (8), block id (32), state root (32), first segment (4),
                 end of the segments (4), size of the last one (4), the core's roots, SHA-256 of everything before (32)

Pages are only appended. They are synced before the checkpoint is replaced, and those of the old checkpoint are kept
until then. So a crash leaves a whole checkpoint, and the next start cuts off whatever was appended after it.

All of this can be rebuilt from a snapshot and the later blocks. The reference core keeps its states in memory, and has
no checkpoints.
"""

from __future__ import annotations

import errno
import os
import struct
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

from p2pledger import core
from p2pledger.engine import system
from p2pledger.engine.directory.config import SNAPSHOTS_FOLDER, load_config
from p2pledger.engine.ledger.snapshot import CHUNK_BYTES, Importer, export_chunks, import_chunks
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.server.loop.resources import state_cache_bytes
from p2pledger.engine.storage.errors import SnapshotFailed, StorageFailed
from p2pledger.engine.storage.files import read_bounded, remove_durably, sync_directory, write_durably
from p2pledger.engine.storage.scratch import SCRATCH_HINT, choose_scratch_parent, require_space, total_bytes
from p2pledger.engine.storage.snapshots import Snapshot
from p2pledger.primitives.errors import BadConfiguration

STATE_FOLDER: Final = "state"
CHECKPOINT_FILE: Final = "checkpoint"
_MAGIC: Final = b"p2plsta1"
_HEADER: Final = struct.Struct(">8s8sQ32s32sIII")
_SYNC_BYTES: Final = 2 * 2**20
"""Pages are synced in pieces of this size: a vote's sync would wait behind one large write-back."""
_IMPORT_BYTES: Final = 16 * 2**20
_TEMPORARY_CACHE_BYTES: Final = 256 * 2**20
_PAGE_BYTES_PER_SNAPSHOT_BYTE: Final = 1.25
"""Pages add references to a snapshot's rows."""
_SPARE_BYTES: Final = 8 * 2**20
"""The space that a rebuild leaves for the node's record log and first blocks."""
_MAX_WORK_S: Final = 30.0
_WORK_PER_COST: Final = 20


class Checkpoint(NamedTuple):
    """The state after a final block, and where its pages are."""

    height: int
    block_id: bytes
    state_root: bytes
    segments: range
    last_segment_bytes: int
    roots: bytes


class StateStore:
    """The state of one process. Call ``resume`` or ``rebuild`` first; the caller must hold the directory's lock.

    Without a directory the pages are temporary files. Damage raises ``core.StateUnreadable``, a failed write
    SnapshotFailed, and a failed sync StorageFailed.
    """

    def __init__(
        self, directory: Path | None = None, network_id: bytes = b"", cache_bytes: int = _TEMPORARY_CACHE_BYTES
    ) -> None:
        self._is_temporary, self._network_id, self.cache_bytes = directory is None, network_id, cache_bytes
        with suppress(FileNotFoundError):  # A small state needs no writable directory.
            directory = directory or Path(tempfile.gettempdir())
        self.directory = (directory or Path()).absolute()
        self._cache: core.PageCache | None = None
        self._saved: tuple[Checkpoint, core.Version] | None = None
        """The checkpoint on disk, and the version that keeps its pages."""
        self._saving = threading.Lock()
        self._sync_failure = ""
        self._first_unsynced = self._attempted_height = 0
        self._attempted_s = self._cost_s = 0.0
        self._node_directory: Path | None = None
        self._expected_bytes = 0
        """The size of a snapshot of the state that a replay will reach."""
        self.is_rebuilt = False
        self.before_checkpoint: Callable[[], object] = lambda: None
        """Called as a checkpoint begins, and must not block. No start executes the blocks up to it again."""

    @classmethod
    def temporary(cls, node_directory: Path) -> StateStore:
        """Return a store for a replay of a node's blocks, with the node's cache setting and if possible on its disk."""
        states = cls(cache_bytes=replay_cache_bytes(node_directory))
        states._node_directory = node_directory
        snapshots = sorted((node_directory / SNAPSHOTS_FOLDER).glob("*.snapshot"))
        states._expected_bytes = total_bytes(snapshots[-1:])
        return states

    @property
    def height(self) -> int:
        """The height of the checkpoint in use; 0 if there is none."""
        return 0 if self._saved is None else self._saved[0].height

    def statistics(self) -> tuple[int, int, int]:
        """Return the bytes in memory, the pages loaded so far, and the bytes written so far."""
        return (0, 0, 0) if self._cache is None else self._cache.statistics()

    def close(self) -> None:
        if self._cache is not None:
            self._cache.close()
        self._cache = self._saved = None

    def _open_cache(self, segments: range) -> core.PageCache:
        self._first_unsynced, self._attempted_s = max(segments.start, segments.stop - 1), time.process_time()
        existing = None if self._is_temporary else segments
        self._cache = core.PageCache(str(self.directory), KEY_WIDTHS, self.cache_bytes, existing)
        return self._cache

    def _segment_path(self, number: int) -> Path:
        return self.directory / f"{number:010d}.pages"

    def _remove_files_except(self, segments: range) -> None:
        for path in set(self.directory.glob("*.pages")) - set(map(self._segment_path, segments)):
            path.unlink()

    # --- starting -----------------------------------------------------------------------------------------------------

    def read_checkpoint(self) -> Checkpoint | None:
        """Return the checkpoint on disk; None if there is none for this network in a known format."""
        with _reading():
            if self._is_temporary or not core.compiled or not (self.directory / CHECKPOINT_FILE).exists():
                return None
            data = read_bounded(self.directory / CHECKPOINT_FILE)
        if len(data) < _HEADER.size + 32 or sha256(data[:-32]).digest() != data[-32:]:
            raise core.StateUnreadable(errno.EBADMSG, "the checkpoint is damaged" if data else "it was found damaged")
        magic, network_id, height, block_id, root, first, end, last_bytes = _HEADER.unpack_from(data)
        if (magic, network_id) != (_MAGIC, self._network_id):
            return None
        return Checkpoint(height, block_id, root, range(first, end), last_bytes, data[_HEADER.size : -32])

    def resume(self, checkpoint: Checkpoint, *, is_read_only: bool = False) -> core.Version:
        """Return the state of the checkpoint. It reads no pages yet."""
        self.close()
        with _reading():
            if not is_read_only:
                self._remove_files_except(checkpoint.segments)
                for last in map(self._segment_path, checkpoint.segments[-1:]):
                    if last.stat().st_size < checkpoint.last_segment_bytes:
                        raise OSError(errno.EBADMSG, f"{last.name} ends too early")
                    os.truncate(last, checkpoint.last_segment_bytes)
            cache = self._open_cache(checkpoint.segments)
        self._saved = checkpoint, cache.open_state(checkpoint.roots, spills=False)
        if self._saved[1].root() != checkpoint.state_root:
            raise core.StateUnreadable(errno.EBADMSG, "the checkpoint does not match its state root")
        self._attempted_height = checkpoint.height
        return cache.open_state(checkpoint.roots, spills=not is_read_only)

    def rebuild(self, chunks: Iterable[bytes], *, root: bytes, size_bytes: int = 0) -> core.Version:
        """Replace all pages by a snapshot's state, in little memory. Raises PeerFault like ``import_chunks``.

        It first checks the free space for a snapshot of ``size_bytes``. A failure leaves no pages.
        """
        if not core.compiled:
            return import_chunks(chunks, root=root)
        with self._writing():
            self.remove_pages()
            self._prepare_directory(max(size_bytes, self._expected_bytes))
            self.is_rebuilt = True
            try:
                return self._import_chunks(chunks, root)
            except BaseException:
                with suppress(OSError):
                    self.remove_pages()
                raise

    def load_snapshot(self, snapshot: Snapshot) -> core.Version:
        """Like ``rebuild``, from a snapshot file."""
        return self.rebuild(snapshot.rows(), root=snapshot.state_root, size_bytes=total_bytes([snapshot.path]))

    def remove_pages(self) -> None:
        """Close the state, and give its disk space back. Raises OSError."""
        self.close()
        self._attempted_height = 0
        if not self._is_temporary and self.directory.is_dir():
            remove_durably(self.directory / CHECKPOINT_FILE)
            self._remove_files_except(range(0))

    @property
    def _import_bytes(self) -> int:
        return min(_IMPORT_BYTES, self.cache_bytes // 8)

    def _prepare_directory(self, snapshot_bytes: int) -> None:
        needed_bytes = int(snapshot_bytes * _PAGE_BYTES_PER_SNAPSHOT_BYTE)
        if not self._is_temporary:
            self.directory.mkdir(mode=0o700, exist_ok=True)
            require_space(self.directory, needed_bytes + _SPARE_BYTES)
            return
        try:
            self.directory = choose_scratch_parent(self._node_directory, needed_bytes)
        except OSError:
            if snapshot_bytes > self._import_bytes:  # A smaller state stays in memory.
                raise

    def _import_chunks(self, chunks: Iterable[bytes], root: bytes) -> core.Version:
        cache = self._open_cache(range(0))
        importer, held_bytes = Importer(cache.open_state()), 0
        for chunk in chunks:
            importer.add(chunk)
            if (held_bytes := held_bytes + len(chunk)) > self._import_bytes:
                _, _, roots, _pin = cache.write(importer.imported(), 2**60)
                importer, held_bytes = Importer(cache.open_state(roots)), 0
        return importer.finish(root)

    def adopt(self, version: core.Version) -> core.Version:
        """Like ``rebuild``, with a copy of a state in memory."""
        return self.rebuild(export_chunks(version), root=version.root()) if core.compiled else version

    def discard_checkpoint(self, *, is_damaged: bool = False) -> None:
        """Make the next start rebuild the state. Damage leaves an empty checkpoint, so that it is reported."""
        with suppress(OSError):  # That start then meets the same fault.
            remove_durably(self.directory / CHECKPOINT_FILE)
            if is_damaged:
                (self.directory / CHECKPOINT_FILE).touch(0o600)

    # --- checkpoints --------------------------------------------------------------------------------------------------

    def holds(self, version: core.Version) -> bool:
        """Return whether a version descends from this store's state."""
        return self._cache is not None and self._cache.holds(version)

    def is_due(self, height: int, version: core.Version, every: int) -> bool:
        """Return whether to write a checkpoint: to free the cache, to bound a replay, or after ``every`` heights."""
        if self._cache is None or not self.holds(version):
            return False
        is_cache_full = self._cache.unwritten_bytes(version) > self.cache_bytes // 4
        heights, work_s = height - self._attempted_height, time.process_time() - self._attempted_s
        return heights > 0 and (
            (is_cache_full and self._attempted_height == self.height)  # A failed one is not retried for every block.
            or work_s >= _MAX_WORK_S
            or (heights >= every and work_s >= _WORK_PER_COST * self._cost_s)
        )

    def save(
        self, height: int, block_id: bytes, version: core.Version, pause: Callable[[], None] = lambda: None
    ) -> core.Version:
        """Write the changed pages and, unless a later one exists, a checkpoint. ``pause`` may raise to end the work.

        Return a copy of the version for one long scan. It reads from the disk, and pushes nothing out of the cache.
        """
        assert self._cache is not None
        self.before_checkpoint()
        with self._saving, self._writing():
            self._attempted_height, self._attempted_s = max(height, self.height), time.process_time()
            pin = None
            while pin is None:
                pause()
                segments, last_bytes, roots, pin = self._cache.write(version, _SYNC_BYTES)
                self._sync_segments(segments.stop)
            self._require_files(segments)
            if height > self.height:
                checkpoint = Checkpoint(height, block_id, version.root(), segments, last_bytes, roots)
                numbers = segments.start, segments.stop, last_bytes
                data = _HEADER.pack(_MAGIC, self._network_id, *checkpoint[:3], *numbers) + roots
                sync_directory(self.directory)
                write_durably(self.directory / CHECKPOINT_FILE, data + sha256(data).digest(), mode=0o600)
                self._saved = checkpoint, pin
            self._cost_s = time.process_time() - self._attempted_s
            return self._cache.open_state(roots, spills=False)

    def _sync_segments(self, end: int) -> None:
        for number in range(self._first_unsynced, end):
            with suppress(FileNotFoundError), self._segment_path(number).open("rb") as file:  # It may be compacted.
                try:
                    system.sync_data(file.fileno())
                except OSError as error:
                    if error.errno == errno.ENOSPC:
                        raise
                    self._sync_failure = error.strerror or str(error)
            if self._sync_failure:  # The system may have dropped the pages, and a second sync would not say so.
                raise StorageFailed("the state cannot be synced", where=str(self.directory), why=self._sync_failure)
            self._first_unsynced = number

    def require_files(self) -> None:
        """Raise StateUnreadable if pages of the checkpoint were deleted."""
        if (saved := self._saved) is not None:
            self._require_files(saved[0].segments)

    def _require_files(self, segments: range) -> None:
        with _reading():
            for number in segments:
                self._segment_path(number).stat()

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            yield
        except core.StateUnreadable, FileNotFoundError:
            with _reading():
                raise
        except OSError as error:
            is_full = error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
            hint = "Make room on the disk" if is_full else "Check that the folder is mounted and writable"
            raise SnapshotFailed(
                "the pages of the state cannot be written",
                where=str(self.directory),
                why=error.strerror or str(error),
                hint=SCRATCH_HINT if self._is_temporary else hint,
            ) from error

    def scrub(self, pause: Callable[[], None] = lambda: None) -> None:
        """Read and verify all pages. Each piece comes from the newest checkpoint, so compaction can go on."""
        for table in Table:
            after = None
            while (after := self._scrub_chunk(table, after)) is not None:
                pause()

    def _scrub_chunk(self, table: Table, after: bytes | None) -> bytes | None:
        if self._cache is None or (saved := self._saved) is None:
            return None
        found = self._cache.open_state(saved[0].roots, spills=False).export_chunk(table, after, CHUNK_BYTES)
        return None if found is None else found[1]


def replay_cache_bytes(node_directory: Path) -> int:
    """Return the cache size for a second state of a node: its ``state_cache_mib`` if that is set, else a small one."""
    with suppress(BadConfiguration):  # The blocks of an export have no configuration.
        if mib := load_config(node_directory).state_cache_mib:
            return state_cache_bytes(mib)
    return min(_TEMPORARY_CACHE_BYTES, state_cache_bytes(0))


@contextmanager
def _reading() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno in (errno.EMFILE, errno.ENFILE, errno.EACCES):  # The files may be intact.
            raise StorageFailed("the state cannot be opened", where=STATE_FOLDER, why=str(error.strerror)) from None
        raise core.StateUnreadable(error.errno, error.strerror) from None
