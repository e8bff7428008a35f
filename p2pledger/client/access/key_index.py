"""The index of a large folder of key files, so that a command reads only the keys that it needs.

A key file may have any file name, so only its content tells whose key it is. ``keys.index``, an SQLite file beside the
folder, lists the name and the public key in each file. It holds no secret, and is safe to delete.

The files decide, and never the index. A *scan* compares each file's size and times with the index, and reads the files
that differ. The index is trusted without a scan while the folder's own times are unchanged. That misses a file that
was overwritten in place, so a scan also comes before any of these results:

- a file differs from its entry;
- a public key is not found;
- a name is not found, although a file is named after it;
- all keys are listed.

If the index cannot be read or written, as in a read-only directory, each process builds its own in memory.
"""

from __future__ import annotations

import os
import sqlite3
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from p2pledger.client.access.keyfiles import KeyFile, key_path, listed_names
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.key_rings import KeyRing
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import normalise_name

INDEX_FILE: Final = "keys.index"
_LOCK_TIMEOUT_S: Final = 10
_TIME_RESOLUTION_NS: Final = 2_000_000_000
"""The coarsest resolution of a file system's times. A further change within it may leave a folder's times unchanged."""
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS folder (stamp TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS files (
    file BLOB PRIMARY KEY, stamp TEXT NOT NULL, owner BLOB NOT NULL, public_key BLOB NOT NULL,
    name BLOB NOT NULL, normalised BLOB NOT NULL) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS by_public_key ON files (public_key);
CREATE INDEX IF NOT EXISTS by_normalised ON files (normalised);
"""


class _Entry(NamedTuple):
    """A key file. ``owner`` is the name in it, and ``name`` the one under which it is listed."""

    file: bytes
    stamp: str
    owner: bytes
    public_key: bytes
    name: bytes


_SELECT: Final = f"SELECT {', '.join(_Entry._fields)} FROM files"


class IndexedKeys(KeyRing):
    """The keys in a directory's ``keys/``. Any thread may use it. Raises BadConfiguration for an invalid key file."""

    def __init__(self, directory: Path) -> None:
        self._folder, self._path = directory.absolute() / "keys", directory.absolute() / INDEX_FILE
        self._lock = threading.RLock()
        self._loaded: dict[tuple[bytes, bytes], Keypair] = {}
        """The keys by file and public key. An encrypted one may have been unlocked."""
        self._is_scanned = False
        try:
            with suppress(FileExistsError):
                self._path.touch(0o600, exist_ok=False)
            self._connect(self._path)
        except (OSError, sqlite3.Error) as error:
            self._move_to_memory(error)
        if self._query("SELECT stamp FROM folder") != [(_stamp(self._folder.stat()),)]:
            self._scan()

    def __reduce__(self) -> tuple[type[IndexedKeys], tuple[Path]]:
        return IndexedKeys, (self._folder.parent,)

    def __getitem__(self, name: str) -> Keypair:
        def has_file() -> bool:
            return name.isprintable() and os.path.lexists(key_path(self._folder, name))

        keypair = self._find("normalised = ? AND name = ?", (_encode(normalise_name(name)), _encode(name)), has_file)
        if keypair is None:
            raise KeyError(name)
        return keypair

    def __iter__(self) -> Iterator[str]:
        self._scan()
        return (_decode(name) for (name,) in self._query("SELECT name FROM files ORDER BY file"))

    def __len__(self) -> int:
        return int(self._query("SELECT count(*) FROM files")[0][0])

    def find_normalised(self, plain: str) -> str | None:
        found = self._query("SELECT name FROM files WHERE normalised = ? ORDER BY file LIMIT 1", _encode(plain))
        return _decode(found[0][0]) if found else None

    def find_public_key(self, public_key: bytes) -> Keypair | None:
        return self._find("public_key = ?", (public_key,), lambda: True)

    def list_public_keys(self) -> dict[str, bytes]:
        self._scan()
        return {_decode(name): key for name, key in self._query("SELECT name, public_key FROM files ORDER BY file")}

    def loaded_keypairs(self) -> list[Keypair]:
        return list(self._loaded.values())

    def _find(self, condition: str, values: tuple[bytes, ...], may_be_outdated: Callable[[], bool]) -> Keypair | None:
        """Return the key in the last file that meets a condition. ``may_be_outdated`` is asked if no entry does."""
        with self._lock:
            for is_last_attempt in (False, True):
                rows = self._query(f"{_SELECT} WHERE {condition} ORDER BY file DESC LIMIT 1", *values)
                if rows and (keypair := self._load(_Entry(*rows[0]))):
                    return keypair
                if is_last_attempt or not (rows or (not self._is_scanned and may_be_outdated())):
                    break
                self._is_scanned = False
                self._scan()
        return None

    def _load(self, entry: _Entry) -> Keypair | None:
        """Return an entry's key, or None if its file has changed."""
        if (entry.file, entry.public_key) not in self._loaded:
            try:
                key = KeyFile.load(self._folder / os.fsdecode(entry.file))
            except BadConfiguration:
                return None  # The scan reports it, unless it was deleted.
            if (_encode(key.name), key.keypair.public_key) != (entry.owner, entry.public_key):
                return None
            self._loaded[entry.file, entry.public_key] = key.keypair
        return self._loaded[entry.file, entry.public_key]

    def _scan(self) -> None:
        """Bring the index up to date, unless this object has done so before."""
        with self._lock:
            if not self._is_scanned:
                self._with_index(self._update)
                self._is_scanned = True

    def _update(self) -> None:
        began_ns, folder = time.time_ns(), self._folder.stat()
        folder_stamp = _stamp(folder) if began_ns - folder.st_ctime_ns > _TIME_RESOLUTION_NS else ""
        stamps = self._read_stamps()
        if stamps == dict(self._db.execute("SELECT file, stamp FROM files")):
            if self._db.execute("SELECT stamp FROM folder").fetchall() == [(folder_stamp,)]:
                return
        entries = self._read_entries(stamps)
        with self._db:
            self._db.execute("BEGIN IMMEDIATE")
            stored = set(self._db.execute(_SELECT))  # Another process may have written meanwhile.
            self._db.executemany("DELETE FROM files WHERE file = ?", (row[:1] for row in stored.difference(entries)))
            new = ((*x, _encode(normalise_name(_decode(x.name)))) for x in entries if x not in stored)
            self._db.executemany("INSERT INTO files VALUES (?, ?, ?, ?, ?, ?)", new)
            self._db.execute("DELETE FROM folder")
            self._db.execute("INSERT INTO folder VALUES (?)", (folder_stamp,))

    def _read_stamps(self) -> dict[bytes, str]:
        stamps = {}
        with os.scandir(os.fsencode(self._folder)) as files:
            for file in files:
                if file.name.endswith(b".json"):
                    try:
                        stamps[file.name] = _stamp(file.stat())
                    except OSError:
                        stamps[file.name] = ""  # Reading it names the fault.
        return stamps

    def _read_entries(self, stamps: dict[bytes, str]) -> list[_Entry]:
        """Return the entries of these files in their order. Only new and changed files are read."""
        known = {(x.file, x.stamp): (x.owner, x.public_key) for x in map(_Entry._make, self._db.execute(_SELECT))}
        files: list[tuple[bytes, str, bytes, bytes]] = []
        for file, stamp in sorted(stamps.items()):
            if (content := known.get((file, stamp))) is None:
                key = KeyFile.load(self._folder / os.fsdecode(file))
                content = _encode(key.name), key.keypair.public_key
            files.append((file, stamp, *content))
        names = listed_names([(os.fsdecode(file), _decode(owner)) for file, _, owner, _ in files])
        return [_Entry._make((*each, _encode(name))) for each, name in zip(files, names, strict=True)]

    def _query(self, sql: str, *values: bytes) -> list[Any]:
        return self._with_index(lambda: self._db.execute(sql, values).fetchall())

    def _with_index[T](self, work: Callable[[], T]) -> T:
        with self._lock:
            try:
                return work()
            except sqlite3.Error as error:
                self._move_to_memory(error)
                self._update()
                return work()

    def _connect(self, path: Path | str) -> None:
        self._db = sqlite3.connect(path, isolation_level=None, timeout=_LOCK_TIMEOUT_S, check_same_thread=False)
        weakref.finalize(self, self._db.close)
        self._db.executescript(_TABLES)

    def _move_to_memory(self, error: Exception) -> None:
        if getattr(error, "sqlite_errorname", "") in ("SQLITE_CORRUPT", "SQLITE_NOTADB"):
            with suppress(OSError):  # The next process builds a new one.
                self._path.unlink()
        self._connect(":memory:")


def _stamp(status: os.stat_result) -> str:
    return f"{status.st_ino:x} {status.st_size:x} {status.st_mtime_ns:x} {status.st_ctime_ns:x}"


def _encode(text: str) -> bytes:
    return text.encode(errors="surrogatepass")


def _decode(data: bytes) -> str:
    return data.decode(errors="surrogatepass")
