"""Passes the syncs and writes of this process to the simulated volumes. Calls for other files go to the system.

Python's code syncs through ``engine/system.py``. SQLite does its own calls, so it gets a shim over its default file
system (https://sqlite.org/vfs.html), in which ``xWrite`` and ``xSync`` of a volume's files are replaced.
"""

from __future__ import annotations

import _sqlite3
import errno
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ctypes import CDLL, CFUNCTYPE, POINTER, Structure, addressof, c_char_p, c_int, c_int64, c_void_p, string_at
from functools import cache, partial
from pathlib import Path
from sqlite3 import SQLITE_FULL, SQLITE_IOERR_FSYNC, SQLITE_OK
from typing import Final

from p2pledger.engine import system
from p2pledger.lab.sim.runtime import replaced
from p2pledger.lab.sim.volume import Volume
from p2pledger.primitives.errors import BadConfiguration

_Open: Final = CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p, c_int, c_void_p)
_Write: Final = CFUNCTYPE(c_int, c_void_p, c_void_p, c_int, c_int64)
_Sync: Final = CFUNCTYPE(c_int, c_void_p, c_int)
_volumes: Final[list[Volume]] = []


class _FileSystem(Structure):
    """``sqlite3_vfs``, version 3."""

    _fields_ = (
        ("numbers", c_int * 3),
        ("next", c_void_p),
        ("name", c_char_p),
        ("data", c_void_p),
        ("open", _Open),
        ("others", c_void_p * 15),
    )


class _Methods(Structure):
    """``sqlite3_io_methods``, version 3."""

    _fields_ = (
        ("version", c_int),
        ("close_and_read", c_void_p * 2),
        ("write", _Write),
        ("truncate", c_void_p),
        ("sync", _Sync),
        ("others", c_void_p * 13),
    )


def _volume_of(path: str) -> Volume | None:
    return next((volume for volume in _volumes if f"{path}/".startswith(f"{volume.directory}/")), None)


class _Shim:
    """The SQLite file system shim. It lives as long as the process, since connections keep pointers to it."""

    def __init__(self) -> None:
        self._sqlite = CDLL(getattr(_sqlite3, "__file__", None))
        if not hasattr(self._sqlite, "sqlite3_vfs_find"):
            why = "this Python does not expose SQLite's C functions"
            raise BadConfiguration("real storage cannot be simulated", why=why, hint="Use the system's Python")
        self._sqlite.sqlite3_vfs_find.restype = POINTER(_FileSystem)
        self._real = self._sqlite.sqlite3_vfs_find(None).contents
        self._own = _FileSystem.from_buffer_copy(self._real)
        self._own.name, self._own.open = b"p2pledger-simulator", _Open(self._open)
        self._methods: dict[int, _Methods] = {}
        self._files: dict[int, tuple[Volume, Path]] = {}
        self._new_logs: set[int] = set()
        """The journals and write-ahead logs that have not been synced yet.

        SQLite syncs the directory with their first sync.
        """

    @contextmanager
    def registered(self) -> Iterator[None]:
        self._sqlite.sqlite3_vfs_register(c_void_p(addressof(self._own)), 1)
        try:
            yield
        finally:
            self._sqlite.sqlite3_vfs_register(c_void_p(addressof(self._real)), 1)
            self._files.clear()

    def _open(self, _system: int, name: int | None, file: int, flags: int, flags_out: int | None) -> int:
        code: int = self._real.open(addressof(self._real), name, file, flags, flags_out)
        path = os.fsdecode(string_at(name)) if name else ""
        if code == SQLITE_OK and (volume := _volume_of(path)) is not None:
            self._files[file] = volume, Path(path)
            (self._new_logs.add if path.endswith(("-wal", "-journal")) else self._new_logs.discard)(file)
            pointer = c_void_p.from_address(file)
            pointer.value = addressof(self._methods_over(pointer.value or 0))
        return code

    def _methods_over(self, address: int) -> _Methods:
        if address not in self._methods:
            real = _Methods.from_address(address)
            own = self._methods[address] = _Methods.from_buffer_copy(real)
            own.write, own.sync = _Write(partial(self._write, real.write)), _Sync(self._sync)
        return self._methods[address]

    def _write(self, write: Callable[..., int], file: int, data: int, size_bytes: int, offset: int) -> int:
        volume, path = self._files[file]
        try:
            volume.check_room(path, offset + size_bytes)
        except OSError:
            return SQLITE_FULL
        return write(file, data, size_bytes, offset)

    def _sync(self, file: int, _flags: int) -> int:
        volume, path = self._files[file]
        try:
            volume.sync(path)
            if file in self._new_logs:
                self._new_logs.remove(file)
                volume.sync(path.parent)
        except OSError as error:
            return SQLITE_FULL if error.errno == errno.ENOSPC else SQLITE_IOERR_FSYNC
        return SQLITE_OK


_shim: Final = cache(_Shim)


def _sync(real: Callable[[int], None], handle: int) -> None:
    path = system.descriptor_path(handle)
    if (volume := _volume_of(path)) is None:
        real(handle)
    else:
        volume.sync(Path(path))


@contextmanager
def intercepted(volumes: list[Volume]) -> Iterator[None]:
    """Intercept the volumes' writes and syncs. Their directories must be absolute and free of symbolic links."""
    sync_file, sync_data = partial(_sync, system.sync_file), partial(_sync, system.sync_data)
    with _shim().registered(), replaced(system, "sync_file", sync_file), replaced(system, "sync_data", sync_data):
        _volumes[:] = volumes
        try:
            yield
        finally:
            _volumes.clear()
