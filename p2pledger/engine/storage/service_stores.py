"""Opens the SQLite files of the programs beside a node. A node's own files use ``database.py``."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.files import output_mode

_LOCK_TIMEOUT_S: Final = 60
_IDENTIFY: Final = """
SELECT application_id, user_version, NOT EXISTS (SELECT 1 FROM sqlite_master)
FROM pragma_application_id, pragma_user_version
"""


@dataclass(frozen=True, slots=True)
class StoreSchema:
    version: int
    tables: str
    """Statements that create the missing tables and indexes. Each ends with a semicolon."""
    is_shared: bool = False
    """Whether several processes may use the file. If not, the caller locks it, and it has a write-ahead log."""
    migrations: Mapping[int, str] = field(default_factory=dict)
    """By earlier version, the statements that bring its tables up to date. Only for files that are not shared."""
    application_id: int = 0


def open_service_store(
    path: Path | str, schema: StoreSchema, format_error: Callable[[int], Exception], *, create: bool = True
) -> sqlite3.Connection:
    """Open a private file in autocommit mode, and create or migrate its tables atomically. Commits are durable.

    Raises ``format_error(version)``, before anything is written, for a newer or foreign file, and without ``create``
    for an empty one. Otherwise raises sqlite3.Error.
    """
    if create and isinstance(path, Path):
        with suppress(OSError):  # It exists, or SQLite reports the fault. Its journals get the file's mode.
            path.touch(output_mode(path), exist_ok=False)
    db = sqlite3.connect(path, isolation_level=None, timeout=_LOCK_TIMEOUT_S)
    try:
        [(application_id, version, is_empty)] = db.execute(_IDENTIFY).fetchall()
        is_ours = create if is_empty else application_id == schema.application_id
        if not (is_ours and 0 <= version <= schema.version):
            raise format_error(version)
        db.executescript("PRAGMA synchronous = EXTRA; PRAGMA fullfsync = ON;")
        if not schema.is_shared:
            db.executescript("PRAGMA journal_mode = WAL;")
        elif version == schema.version:
            return db  # A reader must not wait for the write lock.
        db.executescript(f"""
            BEGIN IMMEDIATE;
            {schema.migrations.get(version, "")}
            {schema.tables}
            PRAGMA application_id = {schema.application_id};
            PRAGMA user_version = {schema.version};
            COMMIT;
        """)
    except BaseException:
        db.close()
        raise
    return db
