"""The rows of one run and their states, in a temporary SQLite file, so that memory does not grow with the input.

SQLite unlinks the file when it creates it: nothing is left after a crash, and nothing depends on it later.
"""

from __future__ import annotations

import marshal
import sqlite3
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from enum import IntEnum
from itertools import groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple

import trio

from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.services.importing.report import MAX_LISTED, Discrepancy, Problem, Sheet

type Progress = Callable[[str, int, int], None]
"""A progress callback. It gets the stage, the number of rows done, and the total (0 if not known yet)."""
Changes = list[tuple[tuple[bytes, bytes], int]]
"""Accounts and assets, each with the units that it has gained or lost."""

PAGE: Final = 1_024
_SCHEMA: Final = """
PRAGMA journal_mode = OFF;
CREATE TABLE rows (id INTEGER PRIMARY KEY, tab TEXT, source INTEGER, line INTEGER, state INTEGER, day INTEGER, data);
CREATE TABLE keys (tab TEXT, key BLOB, id INTEGER, PRIMARY KEY (tab, key)) WITHOUT ROWID;
CREATE TABLE problems (source INTEGER, line INTEGER, col TEXT, cause TEXT);
CREATE TABLE results (id INTEGER PRIMARY KEY, status TEXT, changes);
CREATE TABLE spool (id INTEGER PRIMARY KEY, data);
CREATE TABLE namesakes (id INTEGER, instruction BLOB, PRIMARY KEY (id, instruction)) WITHOUT ROWID;
CREATE TABLE followers (instruction BLOB PRIMARY KEY, id INTEGER) WITHOUT ROWID;
CREATE TABLE links (instruction BLOB PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE occurrences (key BLOB PRIMARY KEY, count INTEGER) WITHOUT ROWID;
CREATE TABLE plans (id INTEGER PRIMARY KEY, plan);
CREATE TABLE seen (firm BLOB, instruction BLOB, PRIMARY KEY (firm, instruction)) WITHOUT ROWID;
CREATE TABLE discrepancies (id INTEGER PRIMARY KEY, kind, reference, detail, instruction, file, sheet, line);
"""


class BadCell(Exception):
    """The error of a row that cannot be entered. ``cause`` is empty if the error only results from another bad row."""

    def __init__(self, column: str, cause: str) -> None:
        self.column, self.cause = column, cause


class State(IntEnum):
    """The state of a row in this run."""

    UNREADABLE = 0
    """Some of the row's cells are unreadable, and are None."""
    NEW = 1
    PRESENT = 2
    ENTERED = 3
    DRAFTED = 4
    WAITING = 5
    FAILED = 6
    SHORT = 7
    """The row is a new trade that lacks units so far. Another trade may still deliver them."""
    SUPERSEDED = 8
    """The row is a trade that a later row cancels or amends."""
    PAIRED = 9
    """The row is a new side of a trade that somebody else has stated (``pairing.py``)."""
    DEFERRED = 10
    """The row is a new trade that the other firm books during this run."""


class Row(NamedTuple):
    """A staged row. ``data`` has its cells in column order, and later the values that its check has derived."""

    id: int
    source: int
    line: int
    state: int
    day: int
    data: Any


class Clues(NamedTuple):
    """The open questions of a table that the ledger's instruments may answer (``listings.py``).

    ``codes`` name its securities. ``candidates`` has the texts of the other columns that might, by header.
    ``possible_currencies`` are those of the amounts' sign, if the table lacks a currency. ``lacks_amount``: only its
    prices give the payments. ``untranslated`` are the codes that the mapping lacks, also of rows that cannot be read
    yet, and ``paid_in`` the currencies of all rows. ``tickers`` are those of a table that shows no currency at all.
    ``venue_currencies`` are those of the exchanges that the rows name; "" for an unknown one.
    """

    codes: set[str]
    candidates: dict[str, set[str]]
    possible_currencies: tuple[str, ...]
    lacks_amount: bool
    untranslated: tuple[str, ...] = ()
    paid_in: frozenset[str] = frozenset()
    tickers: frozenset[str] = frozenset()
    venue_currencies: frozenset[str] = frozenset()


class Staging:
    """The staged rows of one run. One thread at a time may use it."""

    def __init__(self) -> None:
        self._connection = sqlite3.connect("", check_same_thread=False)
        self._updates: list[tuple[str, tuple[Any, ...]]] = []
        self.registers: dict[int, set[str]] = {}
        """The first values of each sheet's column of registers, by the sheet's position."""
        self.lacks_calendar = False
        """Whether a row was refused because it does not name its register's calendar."""
        self.needs_rounding = False
        """Whether a row was refused because its payment has more decimals than its currency."""
        self._results: list[tuple[int, str, bytes | int]] = []
        self._last_ids: dict[str, int] = {}
        """The last row of each table, at which a scan can stop."""
        self._sql.executescript(_SCHEMA)
        self._sources: list[tuple[str, str]] = []
        self.problem_count = 0
        self.sheets: list[Sheet] = []
        self.unknown: dict[str, dict[str, None]] = {}
        self.clues: dict[int, Clues] = {}
        """The open questions of ``sheets``, by position."""
        self.shown_cells: dict[int, dict[int, dict[str, str]]] = {}
        """The cells of the rows that a preview shows, by source and line."""
        self.cycles: dict[int, set[str]] = {}
        """The standard cycles that each source's rows were given. "" stands for a row that has none."""
        self.order_numbers: dict[int, str] = {}
        """The sources whose references are the numbers of orders, each with that column's header."""

    def __enter__(self) -> Staging:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        self._connection.close()
        if isinstance(error, sqlite3.OperationalError):
            hint = "Make room in the folder for temporary files (TMPDIR), and run the import again"
            raise P2PLedgerError(
                "the import's temporary file cannot be used", why=str(error), hint=hint, code="file_system"
            )

    @property
    def _sql(self) -> sqlite3.Connection:
        """The connection, after the pending writes. They are collected, because a page costs far less than its rows."""
        if self._updates:
            for statement, updates in groupby(self._updates, itemgetter(0)):
                self._connection.executemany(statement, map(itemgetter(1), updates))
            self._updates.clear()
        if self._results:
            self._connection.executemany("INSERT OR REPLACE INTO results VALUES (?, ?, ?)", self._results)
            self._results.clear()
        return self._connection

    def add_source(self, file: str, sheet: str = "") -> int:
        self._sources.append((file, sheet))
        return len(self._sources) - 1

    def find_source(self, file: str, sheet: str) -> int:
        return self._sources.index((file, sheet))

    def first_rows(self, source: int, count: int) -> list[Row]:
        """Return the first rows of a file or sheet that have no problem so far."""
        bad = _listed((State.UNREADABLE, State.FAILED))
        query = f"SELECT {_ROW} FROM rows WHERE source = ? AND state NOT IN ({bad}) ORDER BY id LIMIT ?"
        return list(map(_row, self._sql.execute(query, (source, count))))

    def add(self, table: str, source: int, line: int, data: Any) -> None:
        self.add_all(table, source, [(line, State.NEW, data)])

    def add_all(self, table: str, source: int, rows: Iterable[tuple[int, State, Any]]) -> None:
        """Add rows, each with its line and its state."""
        values = [(table, source, line, int(state), _dump(data)) for line, state, data in rows]
        self._sql.executemany("INSERT INTO rows VALUES (NULL, ?, ?, ?, ?, 0, ?)", values)
        self._last_ids[table] = self._sql.execute("SELECT max(id) FROM rows").fetchone()[0] or 0

    def add_checked(self, table: str, beside: Row, data: Any, day: int) -> Row:
        """Add a row that follows from another one, at the same place in the files."""
        values = (table, beside.source, beside.line, State.NEW, day, _dump(data))
        added = self._sql.execute("INSERT INTO rows VALUES (NULL, ?, ?, ?, ?, ?, ?)", values).lastrowid
        self._last_ids[table] = added or 0
        return beside._replace(id=added or 0, day=day, data=data)

    def spooled(self, pages: Iterable[Any]) -> Iterator[Any]:
        """Buffer all pages on disk, and return an iterator over them. The next call discards them."""
        self._sql.execute("DELETE FROM spool")
        for page in pages:
            self._sql.execute("INSERT INTO spool VALUES (NULL, ?)", (marshal.dumps(page),))
        return (marshal.loads(data) for (data,) in self._sql.execute("SELECT data FROM spool ORDER BY id"))

    def note_unknown(self, kind: str, value: str) -> None:
        """Record an unknown name or word, so that the draft mapping file can list it."""
        if len(values := self.unknown.setdefault(kind, {})) < MAX_LISTED:
            values[value] = None

    def rewrite(self, row: Row, data: Any, state: State = State.NEW, day: int = 0) -> None:
        """Replace a row's data and state. ``day`` is the key by which ``pages`` sorts with ``by_day``."""
        values = (_dump(data), int(state), day, row.id)
        self._updates.append(("UPDATE rows SET data = ?, state = ?, day = ? WHERE id = ?", values))

    def set_data(self, row: Row, data: Any) -> None:
        self._updates.append(("UPDATE rows SET data = ? WHERE id = ?", (_dump(data), row.id)))

    def mark(self, row: Row, state: State) -> None:
        self._updates.append(("UPDATE rows SET state = ? WHERE id = ?", (int(state), row.id)))

    def pages(self, table: str, *states: State, by_day: bool = False) -> Iterator[list[Row]]:
        """Yield pages of the rows in these states (or all), in the order of the files; with ``by_day``, by day first.

        The caller may change the rows meanwhile.
        """
        wanted = f"state IN ({_listed(states or State)})"
        last, filters = self._last_ids.get, ["+tab = ?"]
        if by_day:  # The index is made only now, since the check of a row changes its day.
            self._sql.execute("CREATE INDEX IF NOT EXISTS pages ON rows (tab, day)")
            days = self._sql.execute("SELECT DISTINCT day FROM rows WHERE tab = ? ORDER BY day", (table,))
            filters = [f"tab = ? AND day = {day}" for (day,) in days]
        for where in filters:
            query = (
                f"SELECT {_ROW} FROM rows WHERE {where} AND {wanted} AND id > ? AND id <= ? ORDER BY id LIMIT {PAGE}"
            )
            after = 0
            while page := list(map(_row, self._sql.execute(query, (table, after, last(table, 0))))):
                yield page
                after = page[-1].id

    def rows(self, table: str, *states: State) -> Iterator[Row]:
        return (row for page in self.pages(table, *states) for row in page)

    def unfinished(self, table: str) -> set[int]:
        """Return the rows that have failed or wait, so that their further steps cannot be sent."""
        return {row.id for row in self.rows(table, State.DRAFTED, State.WAITING, State.FAILED)}

    async def check(
        self,
        table: str,
        check: Callable[[Row], Awaitable[None]],
        prefetch: Callable[[list[Row]], Awaitable[None]] | None = None,
    ) -> None:
        """Call ``check`` for each readable row, and note the ``BadCell`` that it raises.

        ``prefetch`` is called before each page of rows.
        """
        for page in self.pages(table, State.NEW):
            if prefetch:
                await prefetch(page)
            for row in page:
                try:
                    await check(row)
                except BadCell as bad:
                    self.refuse(row, bad)
            await trio.lowlevel.checkpoint()

    def refuse(self, row: Row, bad: BadCell) -> None:
        self.mark(row, State.FAILED)
        if bad.cause:
            self.problem(row.source, row.line, bad.column, bad.cause)

    def counts(self, table: str) -> dict[int, int]:
        """Return the number of rows in each state. GROUP BY would sort them, in up to 2 MiB of further memory."""
        query = "SELECT state FROM rows WHERE +tab = ? AND id <= ?"
        found = Counter(self._sql.execute(query, (table, self._last_ids.get(table, 0))))
        return {state: found[state,] for state in State}

    def claim(self, table: str, key: bytes, row: Row, column: str) -> None:
        """Reserve a key for a row. Raises ``BadCell`` if an earlier row has it."""
        if not self._connection.execute(
            "INSERT OR IGNORE INTO keys VALUES (?, ?, ?)", (table, bytearray(key), row.id)
        ).rowcount:
            first = self.find(table, key)
            assert first is not None
            elsewhere = "" if first.source == row.source else f" of {' '.join(self._sources[first.source]).strip()}"
            raise BadCell(column.rpartition(" ")[2], f"row {first.line}{elsewhere} has the same {column}")

    def count_occurrence(self, key: bytes) -> int:
        """Count a key, and return how often it has occurred."""
        self._sql.execute(
            "INSERT INTO occurrences VALUES (?, 1) ON CONFLICT (key) DO UPDATE SET count = count + 1", (key,)
        )
        return int(self._sql.execute("SELECT count FROM occurrences WHERE key = ?", (key,)).fetchone()[0])

    def supersede(self, table: str, key: bytes, earlier: Row, row: Row) -> None:
        """Mark ``earlier`` as superseded, and give its unique key to ``row``."""
        self.mark(earlier, State.SUPERSEDED)
        self._sql.execute("UPDATE keys SET id = ? WHERE tab = ? AND key = ?", (row.id, table, key))

    def find(self, table: str, key: bytes) -> Row | None:
        query = f"SELECT {_ROW} FROM rows WHERE id = (SELECT id FROM keys WHERE tab = ? AND key = ?)"
        return next(map(_row, self._sql.execute(query, (table, key))), None)

    def set_status(self, row: Row, status: str, changes: Changes | None = None) -> None:
        """Note a trade's status on the ledger, and its ``changes`` so far if it has been split or replaced."""
        self._results.append((row.id, status, 0 if changes is None else marshal.dumps(changes)))

    def statuses(self) -> dict[str, int]:
        return Counter(status for (status,) in self._sql.execute("SELECT status FROM results"))

    def with_status(
        self, *statuses: str, last_day: int = 2**62, if_changed: Sequence[str] = ()
    ) -> Iterator[list[tuple[Row, str, Changes | None]]]:
        """Yield pages of the trades with these statuses in file order, each as its row, status and holding changes.

        Trades with a status in ``if_changed`` are added if they have changes. Rows after ``last_day`` are left out.
        """
        marks, further, after = ", ".join("?" * len(statuses)), ", ".join("?" * len(if_changed)), 0
        query = (
            f"SELECT {_ROW}, status, changes FROM results JOIN rows USING (id) "
            f"WHERE (status IN ({marks}) OR (status IN ({further}) AND changes != 0)) "
            f"AND day <= ? AND id > ? ORDER BY id LIMIT {PAGE}"
        )
        while found := self._sql.execute(query, (*statuses, *if_changed, last_day, after)).fetchall():
            yield [(_row(each), each[-2], marshal.loads(each[-1]) if each[-1] else None) for each in found]
            after = found[-1][0]

    def note_namesake(self, row: Row, instruction: bytes) -> None:
        """Note an instruction that has a row's reference, but does not match the row exactly."""
        self._sql.execute("INSERT OR IGNORE INTO namesakes VALUES (?, ?)", (row.id, instruction))

    def note_follower(self, row: Row, instruction: bytes) -> None:
        """Note a row's side that follows another instruction. It counts as a namesake if it is a reversible link."""
        self._updates.append(("INSERT OR IGNORE INTO followers VALUES (?, ?)", (instruction, row.id)))

    def note_reversible_link(self, instruction: bytes) -> None:
        self._updates.append(("INSERT OR IGNORE INTO links VALUES (?)", (instruction,)))

    def namesakes(self, row: Row) -> list[bytes]:
        return [each for (each,) in self._sql.execute("SELECT instruction FROM namesakes WHERE id = ?", (row.id,))]

    def with_namesakes(self) -> Iterator[Row]:
        self._sql.execute("INSERT OR IGNORE INTO namesakes SELECT id, instruction FROM links NATURAL JOIN followers")
        query, after = f"SELECT {_ROW} FROM rows WHERE id = (SELECT min(id) FROM namesakes WHERE id > ?)", 0
        while found := self._sql.execute(query, (after,)).fetchone():
            yield _row(found)
            after = found[0]

    def note_seen(self, firm: bytes, instruction: bytes) -> None:
        """Note that an instruction belongs to one of a firm's rows."""
        if firm and instruction:
            self._updates.append(("INSERT OR IGNORE INTO seen VALUES (?, ?)", (firm[:16], instruction[:16])))

    def has_seen(self, firm: bytes, instruction: bytes) -> bool:
        query = "SELECT 1 FROM seen WHERE firm = ? AND instruction = ?"
        return self._sql.execute(query, (firm[:16], instruction[:16])).fetchone() is not None

    def note_discrepancy(self, row: Row, kind: str, reference: str, detail: str, instruction: bytes) -> None:
        values = (row.id, kind, reference, detail, instruction.hex(), *self._sources[row.source], row.line)
        self._sql.execute("INSERT OR REPLACE INTO discrepancies VALUES (?, ?, ?, ?, ?, ?, ?, ?)", values)

    def discrepancies(self) -> Iterator[Discrepancy]:
        return (Discrepancy(*each[1:]) for each in self._sql.execute("SELECT * FROM discrepancies ORDER BY id"))

    def set_plan(self, row: Row, plan: Any) -> None:
        """Note how a row corrects a trade on the ledger; None if it does not."""
        if plan is None:
            self._sql.execute("DELETE FROM plans WHERE id = ?", (row.id,))
        else:
            self._sql.execute("INSERT OR REPLACE INTO plans VALUES (?, ?)", (row.id, marshal.dumps(plan)))

    def has_plan(self, row: Row) -> bool:
        return self._sql.execute("SELECT 1 FROM plans WHERE id = ?", (row.id,)).fetchone() is not None

    def plans(self) -> Iterator[list[tuple[Row, Any]]]:
        """Yield pages of the rows that have a plan, the last row first."""
        query = f"SELECT {_ROW}, plan FROM plans JOIN rows USING (id) WHERE id < ? ORDER BY id DESC LIMIT {PAGE}"
        before = 2**62
        while found := self._sql.execute(query, (before,)).fetchall():
            yield [(_row(each), marshal.loads(each[-1])) for each in found]
            before = found[-1][0]

    def problem(self, source: int, line: int, column: str, cause: str) -> None:
        self.problem_count += 1
        self._sql.execute("INSERT INTO problems VALUES (?, ?, ?, ?)", (source, line, column, cause))

    def fail(self, row: Row, column: str, cause: str) -> None:
        self.problem(row.source, row.line, column, cause)
        self.mark(row, State.FAILED)

    def describe(self, row: Row, column: str, cause: str) -> Problem:
        """Return a remark on a row with its place in the files, without recording it."""
        return Problem(*self._sources[row.source], row.line, column, cause)

    def problems(self) -> Iterator[Problem]:
        """Yield all problems in the order of the files."""
        for source, line, column, cause in self._sql.execute("SELECT * FROM problems ORDER BY source, line, rowid"):
            yield Problem(self._sources[source][0], self._sources[source][1], line, column, cause)


_ROW: Final = "id, source, line, state, day, data"


def _dump(data: Any) -> bytearray:
    """Serialise a row's data. Version 2 tracks no shared objects, and SQLite's module binds a bytearray directly."""
    return bytearray(marshal.dumps(data, 2))


def _row(found: Sequence[Any]) -> Row:
    return Row._make((*found[:5], marshal.loads(found[5])))


def _listed(states: Iterable[State]) -> str:
    return ", ".join(str(int(state)) for state in states)
