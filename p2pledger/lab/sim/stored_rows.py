"""Reads a node's files without the store, for the checkers, and finds the bytes of a row in order to damage them."""

from __future__ import annotations

import random
import sqlite3
from contextlib import closing, suppress
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.storage.batch_files import HEADER_BYTES, Location
from p2pledger.lab.sim.evidence import StoreContents
from p2pledger.lab.sim.volume import Volume

_PAGE_BYTES: Final = 4_096
_FILE_HEADER_BYTES: Final = 100
"""The size of SQLite's file header. A file with a changed header counts as foreign, and is refused."""
_LINK_BYTES: Final = 4
"""The size of the next-page number at the start of an overflow page."""


def _rows(path: Path, sql: str, *values: object) -> list[Any]:
    with closing(sqlite3.connect(f"{path.as_uri()}?mode=rw", uri=True)) as file:
        return file.execute(sql, values).fetchall()


def _checkpoint(volume: Volume, path: Path) -> None:
    """Empty the write-ahead log, whose copies of the pages would hide the damage."""
    with volume.shielded():
        _rows(path, "PRAGMA wal_checkpoint(TRUNCATE)")
        volume.sync(path.with_name(f"{path.name}-wal"))


def _number(column: bytes) -> int:
    return int.from_bytes(column[:8], "big")


def read_snapshots(volume: Volume) -> dict[int, bool]:
    """Return for each snapshot's height whether its checksum is right."""
    files = {int(path.stem): path.read_bytes() for path in sorted(volume.directory.glob("snapshots/*.snapshot"))}
    return {height: sha256(data[:-32]).digest() == data[-32:] for height, data in files.items()}


def _batch_bytes(directory: Path, column: Any) -> Any:
    """Return the bytes that a batch's row holds or refers to, without any check."""
    if (location := Location.parse(column)) is None or not (directory / location.file).exists():
        return column
    with (directory / location.file).open("rb") as file:
        file.seek(location.offset + HEADER_BYTES)
        return file.read(location.size_bytes)


def read_store(volume: Volume, *, has_damage: bool = False) -> StoreContents:
    """Return the rows of the databases as they are. The record log must have been transferred.

    With ``has_damage``, a table of ``chain.db`` that cannot be scanned counts as empty.
    """

    def scan(sql: str) -> list[Any]:
        with suppress(*([sqlite3.DatabaseError] if has_damage else [])):
            return chain.execute(sql).fetchall()
        return []

    directory = volume.directory
    with (
        volume.shielded(),
        closing(sqlite3.connect(directory / "chain.db")) as chain,
        closing(sqlite3.connect(directory / "votes.db")) as votes,
    ):
        chain.text_factory = lambda data: data.decode(errors="replace")  # Damage can turn a blob into text.
        meta = dict(scan("SELECT name, value FROM meta")) | dict(votes.execute("SELECT name, value FROM meta"))
        return StoreContents(
            finals=dict(scan("SELECT height, block FROM finals")),
            blocks=dict(scan("SELECT id, data FROM blocks")),
            batches={name: _batch_bytes(directory, data) for name, data in scan("SELECT digest, data FROM batches")},
            receipts=dict(scan("SELECT height, codes FROM receipts")),
            certificates=tuple(data for [data] in scan("SELECT data FROM certificates")),
            votes=tuple(data for [data] in votes.execute("SELECT data FROM votes")),
            snapshots=read_snapshots(volume),
            anchor_height=_number(meta.get("anchor", b"")),
            joined_height=_number(meta.get("joined", b"")),
            floor_view=_number(meta.get("floor", b"")),
        )


def damage_pages(volume: Volume, chance: random.Random) -> None:
    """Flip some bits of an open ``chain.db``. A page has its structure at the front, and its rows at the end."""
    path = volume.directory / "chain.db"
    _checkpoint(volume, path)
    for _ in range(1 + chance.randrange(4)):
        page = chance.randrange(path.stat().st_size // _PAGE_BYTES)
        within = chance.choice((chance.randrange(24), _PAGE_BYTES - 1 - chance.randrange(512)))
        volume.flip(path, max(page * _PAGE_BYTES + within, _FILE_HEADER_BYTES), chance.randrange(8))


def damage_row(volume: Volume, file: str, table: str, column: str, key: object, chance: random.Random) -> bool:
    """Flip a bit in the last column or the checksum of a row of an open database, or in a batch file's entry.

    Return False if the row is not found.
    """
    path, share, bit = volume.directory / file, chance.random(), chance.randrange(8)
    _checkpoint(volume, path)
    found = _rows(path, f"SELECT * FROM {table} WHERE {column} = ? ORDER BY rowid DESC LIMIT 1", key)
    if not found:
        return False
    (*_, value, checksum), content = found[0], path.read_bytes()
    if (location := Location.parse(value)) is not None and chance.randrange(3):
        offset = location.offset + int(share * (HEADER_BYTES + location.size_bytes))
        volume.flip(volume.directory / location.file, offset, bit)
        return True
    value = value.encode() if isinstance(value, str) else value
    is_damaged, at = False, -1
    while (at := content.find(checksum, at + 1)) >= 0:  # Free space may hold old copies.
        end = at + len(checksum)
        tail = (value + checksum)[-max(len(checksum), (end - 1) % _PAGE_BYTES + 1 - _LINK_BYTES) :]
        if content.endswith(tail, 0, end):
            volume.flip(path, end - 1 - int(share * len(tail)), bit)
            is_damaged = True
    return is_damaged
