"""Gives the unused pages of an SQLite file back to the disk."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

from p2pledger.engine.storage.scratch import scratch_in


def vacuum(database: sqlite3.Connection, folder: Path) -> None:
    """Rewrite a database in one transaction, from a compact copy in ``folder``. Nobody else may write meanwhile.

    A plain VACUUM would put that copy into the system's temporary directory. Raises OSError or sqlite3.Error.
    """
    with scratch_in(folder) as scratch:
        path = scratch.absolute() / "compact"
        database.execute("VACUUM INTO CAST(? AS TEXT)", (bytes(path),))
        with closing(sqlite3.connect(path)) as copy:
            copy.backup(database)
