"""The exceptions list: the findings of the audit rules, and their acknowledgements.

Acknowledgements cannot be derived from the blocks, so this file is separate from the index. Nothing is deleted. An
exception is *open*, *acknowledged*, or *cleared* once its rule no longer finds it. If it recurs, it reopens.
"""

from __future__ import annotations

import json
import sqlite3
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.engine.storage.service_stores import StoreSchema, open_service_store
from p2pledger.primitives.errors import InvalidInput

EXCEPTIONS_FILE: Final = "audit-exceptions.db"
_FORMAT: Final = 1
_APPLICATION_ID: Final = int.from_bytes(b"p2lx", "big")
_MIN_DIGITS: Final = 6
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS network (id BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS checks (
    number INTEGER PRIMARY KEY, rule TEXT NOT NULL, sql TEXT NOT NULL, height INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS exceptions (
    id TEXT PRIMARY KEY, rule TEXT NOT NULL, status TEXT NOT NULL, row TEXT NOT NULL,
    first_height INTEGER NOT NULL, last_height INTEGER NOT NULL, last_check INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS exceptions_by_rule ON exceptions (rule);
CREATE TABLE IF NOT EXISTS acknowledgements (
    id TEXT NOT NULL, who TEXT NOT NULL, note TEXT NOT NULL, time TEXT NOT NULL);
CREATE INDEX IF NOT EXISTS acknowledgements_by_id ON acknowledgements (id);
"""
_SCHEMA: Final = StoreSchema(_FORMAT, _TABLES, is_shared=True, application_id=_APPLICATION_ID)
_FOUND: Final = """
INSERT INTO exceptions VALUES (?, ?, 'open', ?, ?, ?, ?) ON CONFLICT (id) DO UPDATE SET
    status = iif(status = 'cleared', 'open', status), row = excluded.row,
    last_height = excluded.last_height, last_check = excluded.last_check
"""


@dataclass(frozen=True, slots=True)
class Acknowledgement:
    by: str
    note: str
    time: str


@dataclass(frozen=True, slots=True)
class Finding:
    """A row that an audit rule has flagged. The heights are those of the first and the last check that found it."""

    id: str
    rule: str
    status: str
    row: dict[str, Any]
    first_height: int
    last_height: int
    acknowledgements: tuple[Acknowledgement, ...]


class ExceptionsList:
    """The file of exceptions, which is created if missing. Raises StorageFailed if it cannot be read or written."""

    def __init__(self, path: Path, network_id: bytes | None = None) -> None:
        """Open the file.

        Without ``network_id`` the file must exist. Raises InvalidInput ``bad_list`` if it is not an exceptions list, or
        belongs to another network.
        """
        self._path = path
        if network_id is None and not path.exists():
            hint = "Run the rules first: p2pledger audit check"
            raise InvalidInput("there is no exceptions list", where=str(path), hint=hint, code="no_list")
        foreign = self._bad_list_error(f"this is not an exceptions list of format {_FORMAT}")
        with self._translate_errors():
            self._file = open_service_store(path, _SCHEMA, lambda _: foreign, create=network_id is not None)
        try:
            if network_id is not None:
                self._bind_to_network(network_id)
        except BaseException:
            self.close()
            raise

    def _bind_to_network(self, network_id: bytes) -> None:
        with self._writing():
            self._file.execute("INSERT INTO network SELECT ? WHERE NOT EXISTS (SELECT 1 FROM network)", (network_id,))
            if self._file.execute("SELECT id FROM network").fetchall() != [(network_id,)]:
                raise self._bad_list_error("this exceptions list belongs to another network")

    def _bad_list_error(self, what: str) -> InvalidInput:
        return InvalidInput(what, where=str(self._path), hint="Name another file with --list", code="bad_list")

    def close(self) -> None:
        self._file.close()

    def record(self, rule: str, sql: str, height: int, found: Iterable[tuple[str, dict[str, Any]]]) -> Counter[str]:
        """Record a rule's findings at a height atomically. Return the number of its exceptions in each status."""
        with self._writing():
            check = self._file.execute("INSERT INTO checks VALUES (NULL, ?, ?, ?)", (rule, sql, height)).lastrowid
            rows = ((name, rule, json.dumps(row, ensure_ascii=False), height, height, check) for name, row in found)
            self._file.executemany(_FOUND, rows)
            self._file.execute(
                "UPDATE exceptions SET status = 'cleared' WHERE rule = ? AND last_check < ?", (rule, check)
            )
            counts = self._file.execute("SELECT status, count(*) FROM exceptions WHERE rule = ? GROUP BY 1", (rule,))
            return Counter(dict(counts.fetchall()))

    def rules(self) -> list[str]:
        """Return the names of all audit rules that were ever run."""
        with self._translate_errors():
            return [rule for (rule,) in self._file.execute("SELECT DISTINCT rule FROM checks ORDER BY rule")]

    def findings(self, rule: str = "", *, only_open: bool = True) -> Iterator[Finding]:
        """Return the exceptions by rule, oldest first."""
        listed = """SELECT id, rule, status, row, first_height, last_height FROM exceptions
            WHERE ? IN ('', rule) AND (status = 'open' OR NOT ?) ORDER BY rule, rowid"""
        stated = "SELECT who, note, time FROM acknowledgements WHERE id = ? ORDER BY rowid"
        with self._translate_errors():
            for name, of, status, row, first, last in self._file.execute(listed, (rule, only_open)):
                notes = tuple(Acknowledgement(*each) for each in self._file.execute(stated, (name,)))
                yield Finding(name, of, status, json.loads(row), first, last, notes)

    def acknowledge(self, identifiers: Iterable[str], stated: Acknowledgement) -> int:
        """Acknowledge the exceptions with these identifier prefixes atomically, and return their number.

        Raises InvalidInput ``unknown_exception``.
        """
        with self._writing():
            found = {self._named(text) for text in identifiers}
            for name in found:
                self._file.execute(
                    "INSERT INTO acknowledgements VALUES (?, ?, ?, ?)", (name, stated.by, stated.note, stated.time)
                )
                self._file.execute(
                    "UPDATE exceptions SET status = 'acknowledged' WHERE id = ? AND status = 'open'", (name,)
                )
        return len(found)

    def _named(self, text: str) -> str:
        digits = text.strip().lower()
        found = self._file.execute(
            "SELECT id FROM exceptions WHERE id >= ? AND id < ? LIMIT 2", (digits, digits + "g")
        ).fetchall()
        if len(found) == 1 and len(digits) >= _MIN_DIGITS:
            return str(found[0][0])
        what = f"{text!r} is too short to name one exception" if found else f"there is no exception {text!r}"
        raise InvalidInput(what, hint="'p2pledger audit exceptions' lists them", code="unknown_exception")

    @contextmanager
    def _writing(self) -> Iterator[None]:
        with self._translate_errors(), self._file:
            self._file.execute("BEGIN IMMEDIATE")
            yield

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except sqlite3.Error as error:
            what, hint = "the exceptions list cannot be used", "Check the disk, or name another file with --list"
            raise StorageFailed(what, where=str(self._path), why=str(error), hint=hint) from error
