"""A directory of real files on a disk that keeps only what was synced.

The volume is told of every sync (``system_calls.py``), and remembers the bytes of the file at that moment instead of
waiting for a device. From these it works out what a power cut leaves:

    bytes    certain once the file was synced. Of later writes, any sectors may have arrived
    size     that of the last sync, or the present one
    names    certain once a directory was synced. Later changes have all arrived, or none has

The death of a process loses nothing, but what it has not synced stays at risk.
"""

from __future__ import annotations

import errno
import os
import random
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

_SECTOR_BYTES: Final = 512
_FILE_NUMBER: Final = re.compile(r"-[0-9]+-[0-9a-f]+$")
_VOLATILE: Final = ("-shm", "lock")
"""The name endings of files whose contents do not matter once their process has ended."""


@dataclass(slots=True)
class _File:
    """A tracked file. Its open handle keeps it readable after deletion, and keeps its inode from being reused."""

    handle: int
    synced: bytes = b""

    def read(self) -> bytes:
        return os.pread(self.handle, os.fstat(self.handle).st_size, 0)


def _torn(synced: bytes, written: bytes, chance: random.Random) -> bytes:
    """Return the contents after a torn write. The random draws do not depend on the bytes, which include random
    salts.
    """
    share, size_bytes = chance.random(), chance.choice((len(synced), len(written), len(written)))
    data = bytearray(synced[:size_bytes].ljust(size_bytes, b"\0"))
    for start in range(0, min(size_bytes, len(written)), _SECTOR_BYTES):
        if chance.random() < share:
            sector = written[start : min(size_bytes, start + _SECTOR_BYTES)]
            data[start : start + len(sector)] = sector
    return bytes(data)


class Volume:
    """The disk of one machine. A crash is ``freeze``, then the end of the process, then ``thaw``."""

    def __init__(self, directory: Path, chance: random.Random) -> None:
        self.directory, self._chance = directory, chance
        self._files: dict[int, _File] = {}
        self._names: dict[Path, _File] = {}
        self._image: dict[Path, tuple[bytes, bytes]] | None = None
        """(synced, present) bytes of the files that a crash has left."""
        self._trap: tuple[str, int] | None = None
        self._is_shielded = False
        self.fate = ""
        """A description of the last crash's effect."""
        self.cut_in = ""
        """The file or folder whose sync the last crash interrupted, if any."""
        self.is_full = False
        """Whether the disk is full, so that no file can grow."""
        self.has_no_room_for_snapshots = False
        self.refusals = 0
        self.lies = False
        """Whether syncs succeed without making anything durable."""

    def close(self) -> None:
        for file in self._files.values():
            os.close(file.handle)
        self._files, self._names = {}, {}

    def _file(self, path: Path) -> _File:
        inode = path.stat().st_ino
        if inode not in self._files:
            self._files[inode] = _File(os.open(path, os.O_RDWR | os.O_CLOEXEC))
        return self._files[inode]

    def _listing(self) -> dict[Path, _File]:
        paths = (Path(folder, name) for folder, _, names in os.walk(self.directory) for name in names)
        return {path: self._file(path) for path in sorted(paths) if not path.name.endswith(_VOLATILE)}

    # Calls of the process

    def check_room(self, path: Path, end: int) -> None:
        """Raise OSError if a write up to this offset does not fit."""
        if self.is_full and not self._is_shielded and end > path.stat().st_size:
            self._refuse()

    def _refuse(self) -> None:
        self.refusals += 1
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def sync(self, path: Path) -> None:
        """Raise OSError if the power is off, or if there is no room for what was appended."""
        if self._trap is not None and not self._is_shielded:
            where, (prefix, count) = path.relative_to(self.directory), self._trap
            if str(where).startswith(prefix):
                self._trap = prefix, count - 1
                if not count:
                    self.freeze(loses_power=True)
                    self.cut_in = _FILE_NUMBER.sub("", where.parts[0]) if where.parts else "directory"
        if self.is_frozen:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        if self.lies:
            return
        if path.is_dir():
            self._names = self._listing()
            for inode, file in list(self._files.items()):
                if not os.fstat(file.handle).st_nlink:
                    os.close(self._files.pop(inode).handle)
            return
        if self.has_no_room_for_snapshots and path.parent.name in ("snapshots", "state"):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        file = self._file(path)
        data = file.read()
        if self.is_full and not self._is_shielded and len(data) > len(file.synced):
            self._refuse()
        file.synced = data

    # Faults

    def cut_at_sync(self, prefix: str, count: int) -> None:
        """Plan a power cut during a sync of a path that starts with ``prefix``, after ``count`` such syncs succeed."""
        self._trap = prefix, count

    def disarm(self) -> None:
        self._trap = None

    @property
    def is_frozen(self) -> bool:
        return self._image is not None

    def freeze(self, *, loses_power: bool) -> None:
        """Decide which data survive the crash. The process's later writes are discarded."""
        if self.is_frozen:
            return
        chance, names = random.Random(self._chance.getrandbits(64)), self._listing()
        self._trap, self.cut_in, self.fate = None, "", "killed process"
        if not loses_power:
            self._image = {path: (file.synced, file.read()) for path, file in names.items()}
            return
        fate = chance.choice(("lost write", "torn write", "torn write", "power cut"))
        self._image, self.fate = {}, "power cut"
        for path, file in (names if chance.randrange(2) else self._names).items():
            data, seed = file.read(), chance.getrandbits(64)
            if data != file.synced and fate != "power cut":
                self.fate = fate
                data = file.synced if fate == "lost write" else _torn(file.synced, data, random.Random(seed))
            self._image[path] = data, data

    def thaw(self) -> None:
        """Restore the files to what survived the crash. The process must have closed them."""
        assert self._image is not None
        image, self._image = self._image, None
        self.close()
        shutil.rmtree(self.directory)
        self.directory.mkdir(0o700)
        for path, (synced, data) in image.items():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch(0o600)
            path.write_bytes(data)
            self._file(path).synced = synced
        self._names = self._listing()

    def flip(self, path: Path, offset: int, bit: int) -> None:
        """Change one bit on the medium."""
        file = self._file(path)
        os.pwrite(file.handle, bytes([os.pread(file.handle, 1, offset)[0] ^ 1 << bit]), offset)
        if offset < len(file.synced):
            synced = bytearray(file.synced)
            synced[offset] ^= 1 << bit
            file.synced = bytes(synced)

    @contextmanager
    def shielded(self) -> Iterator[None]:
        """Let the simulator use the files without meeting a fault."""
        before, self._is_shielded = self._is_shielded, True
        try:
            yield
        finally:
            self._is_shielded = before
