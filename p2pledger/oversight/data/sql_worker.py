"""The process that runs queries for ``sql.py``: questions come pickled on its input, answers go out as lines of JSON.

DuckDB never sees the files of the index or the cache. It gets batches of rows, and may open no file, address or
extension.
"""

from __future__ import annotations

import gc
import json
import math
import os
import pickle
import re
import select
import shutil
import sys
import threading
import time
from collections.abc import Callable, Iterator
from datetime import date, datetime
from decimal import Decimal
from itertools import count
from pathlib import Path
from typing import Any, Final

import duckdb
import pyarrow
import pyarrow.dataset

from p2pledger.market.index.past import Past
from p2pledger.oversight.data.arrow import schema_of, values_of
from p2pledger.oversight.data.cache import Cache
from p2pledger.oversight.data.columns import Kind
from p2pledger.oversight.data.source import Source
from p2pledger.oversight.data.sql import MAX_DISK_BYTES, RESULT_FILE, Limits, too_much_memory
from p2pledger.oversight.data.tables import TABLES, DataTable
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.text.amounts import amount_of

_PAGE: Final = 2_048
_OBJECTS_PER_COLLECTION: Final = 150_000
"""Rows have no cycles, so frequent garbage collection would only cost time."""
_WRITES: Final = re.compile(r"\(\s*(insert\s+into|update\s+\S+\s+set|delete\s+from|merge\s+into)\b", re.IGNORECASE)
"""Matches a nested statement that writes, such as INSERT.

It serves only to give a clearer error message: the worker has nothing writable anyway.
"""
_MISREAD: Final = re.compile(r"\b(UHUGEINT|BIGNUM|BIT)\b(?=[\[,)]|$)")
_READ_ONLY: Final = "Give one SELECT. 'p2pledger report sql' without a query lists the tables"


class _Table(pyarrow.dataset.Dataset):  # type: ignore[misc]
    """A table as DuckDB scans it. DuckDB tells a dataset which columns and rows it needs, but not a plain stream."""

    _reading: Final = threading.Lock()

    def __init__(self, table: DataTable, source: Source, cache: Cache, send: Callable[[object], None]) -> None:
        self._table, self._source, self._cache, self._send = table, source, cache, send
        self._schema = schema_of(table.columns)
        self.is_scanned = False
        """Whether the current query has begun to read the table. Only later scans count towards its time."""
        self.failure: Exception | None = None
        """The exception that ended a scan, kept here because DuckDB passes on only its text."""

    @property
    def schema(self) -> pyarrow.Schema:
        return self._schema

    def scanner(self, columns: list[str] | None = None, filter: pyarrow.dataset.Expression | None = None) -> _Scanner:
        names = columns or self._schema.names
        schema = pyarrow.schema([self._schema.field(name) for name in names])
        return _Scanner(pyarrow.RecordBatchReader.from_batches(schema, self._batches(names, filter)))

    def _batches(self, names: list[str], condition: pyarrow.dataset.Expression | None) -> Iterator[pyarrow.RecordBatch]:
        compared = set(re.findall(r"\w+", str(condition)))  # An expression has no list of its columns.
        needed = [name for name in self._schema.names if name in names or name in compared]
        batches = self._cache.batches(self._table, self._source, needed)
        is_counted, self.is_scanned = self.is_scanned, True
        while (batch := self._next(batches, is_counted=is_counted)) is not None:
            yield (batch if condition is None else batch.filter(condition)).select(names)

    def _next(self, batches: Iterator[pyarrow.RecordBatch], *, is_counted: bool) -> pyarrow.RecordBatch | None:
        with self._reading:
            self._send({"is_counted": is_counted})
            try:
                return next(batches, None)
            except Exception as error:
                self.failure = error
                raise
            finally:
                self._send({"is_counted": True})


class _Scanner(pyarrow.dataset.Scanner):  # type: ignore[misc]
    """Hands batches to DuckDB as it takes them. Arrow's own scanner would read a whole table despite a LIMIT."""

    def __init__(self, reader: pyarrow.RecordBatchReader) -> None:
        self._reader = reader

    def to_reader(self) -> pyarrow.RecordBatchReader:
        return self._reader


class _Engine:
    def __init__(self, source: Source, limits: Limits, scratch: Path, send: Callable[[object], None]) -> None:
        self._limits, self._result = limits, scratch / RESULT_FILE
        self._database = duckdb.connect(
            config={
                "autoinstall_known_extensions": False,
                "autoload_known_extensions": False,
                "threads": 1,  # The node needs the others.
                "memory_limit": f"{limits.memory_mib // 2}MiB",  # From here on it sorts on disk.
                "temp_directory": str(scratch / "sorting"),
                "max_temp_directory_size": f"{MAX_DISK_BYTES}B",
            }
        )
        cache = Cache(source.index, scratch / "pieces")
        self.tables = {name: _Table(table, source, cache, send) for name, table in TABLES.items()}
        for name, table in self.tables.items():
            self._database.register(name, table)
        for setting in (
            "timezone = 'UTC'",
            "enable_progress_bar = false",
            "python_enable_replacements = false",
            "enable_external_access = false",
            "lock_configuration = true",
        ):
            self._database.execute(f"SET {setting}")

    def run(self, sql: str) -> dict[str, Any]:
        """Run a query and write its result. Return the columns and the number of rows."""
        for table in self.tables.values():
            table.is_scanned = False
        try:
            self._require_reading(sql)
            return self._write(_without_misread_types(self._database.sql(sql)).to_arrow_reader(_PAGE))
        except MemoryError:
            raise too_much_memory(self._limits) from None
        except (duckdb.Error, pyarrow.ArrowException, OSError, OverflowError, ValueError) as error:
            if isinstance(error, OSError) and error.errno:
                raise
            raise self._refusal(sql, str(error)) from None

    def _require_reading(self, sql: str) -> None:
        kinds = [statement.type.name for statement in self._database.extract_statements(sql)]
        for kind in kinds:
            if kind in ("ATTACH", "DETACH", "LOAD"):
                what = f"{'INSTALL or LOAD' if kind == 'LOAD' else kind} is refused: a query reads only the ledger"
                raise InvalidInput(what, hint=_READ_ONLY, code="sql_attaches")
            if kind == "MULTI":
                hint = "Give a PIVOT its values: ON asset IN ('CNY@ICBC', ...)"
                raise InvalidInput(
                    "the query is refused: it would have to create a table or type first", hint=hint, code="sql_writes"
                )
            if kind != "SELECT":
                raise _writes(kind)
        if len(kinds) != 1:
            raise InvalidInput(
                f"the text contains {len(kinds)} queries, but exactly one is needed",
                hint=_READ_ONLY,
                code="sql_invalid",
            )

    def _refusal(self, sql: str, message: str) -> InvalidInput:
        """Convert a DuckDB error message into the InvalidInput to raise.

        The text is matched because an error raised while rows are streamed has lost its class.
        """
        why = message.strip()[:2_000]
        if message.startswith("Out of Memory Error"):
            return too_much_memory(self._limits)
        if message.startswith("Permission Error"):
            hint = "To join other data, export the tables and use DuckDB itself (see 'p2pledger docs export-and-sql')"
            return InvalidInput(
                "file access is refused: a query reads only the ledger", why=why, hint=hint, code="sql_attaches"
            )
        if found := _WRITES.search(sql):
            return _writes(found[1].split()[0].upper())
        hint = "'p2pledger report sql' without a query lists the tables and their columns"
        if "DECIMAL" in message:
            hint = "Amounts have 18 decimals; give them fewer before you multiply, as in amount::DECIMAL(38,2)"
        return InvalidInput("the query cannot be run", why=why, hint=hint, code="sql_invalid")

    def _write(self, reader: pyarrow.RecordBatchReader) -> dict[str, Any]:
        rows = 0
        with self._result.open("wb") as file:
            for batch in reader:
                file.write(json.dumps([_plain(row) for row in values_of(batch)]).encode() + b"\n")
                rows += batch.num_rows
                if file.tell() > MAX_DISK_BYTES:
                    what = f"the result is larger than {MAX_DISK_BYTES >> 30} GiB"
                    raise InvalidInput(what, hint="Add a LIMIT, or use p2pledger report export", code="sql_too_large")
        columns: dict[str, str] = {}
        for field in reader.schema:  # A join gives a name twice, and an object of JSON would lose one of them.
            names = (f"{field.name}_{number}" if number else field.name for number in count())
            columns[next(name for name in names if name not in columns)] = _kind(field.type).name
        return {"columns": list(columns.items()), "count": rows}


def _without_misread_types(result: duckdb.DuckDBPyRelation) -> duckdb.DuckDBPyRelation:
    """Cast to text the columns whose types DuckDB would pass to Arrow wrongly, such as UHUGEINT and BIT."""
    types = [str(each) for each in result.types]
    if not any(map(_MISREAD.search, types)):
        return result
    names = (name.replace('"', '""') for name in result.columns)
    casts = (f"::{_MISREAD.sub('VARCHAR', each)}" if _MISREAD.search(each) else "" for each in types)
    columns = enumerate(zip(casts, names, strict=True), 1)
    return result.project(", ".join(f'#{number}{cast} AS "{name}"' for number, (cast, name) in columns))


def _writes(statement: str) -> InvalidInput:
    return InvalidInput(f"{statement} is refused: a query may only read", hint=_READ_ONLY, code="sql_writes")


def _kind(arrow: pyarrow.DataType) -> Kind:
    types = pyarrow.types
    kinds = (
        (types.is_integer, Kind.INTEGER), (types.is_decimal, Kind.AMOUNT), (types.is_floating, Kind.AMOUNT),
        (types.is_timestamp, Kind.TIME), (types.is_date, Kind.DAY), (types.is_boolean, Kind.FLAG),
    )  # fmt: skip
    return next((kind for fits, kind in kinds if fits(arrow)), Kind.TEXT)


def _plain(value: Any) -> Any:
    """Convert a value of a query result to a JSON-compatible value."""
    match value:
        case None | str() | int():
            return value
        case Decimal():
            text = f"{value:f}"  # Not normalize(), which rounds to 28 digits.
            return text.rstrip("0").rstrip(".") if len(text.partition(".")[2]) >= 18 else text
        case float() if math.isfinite(value):
            return value
        case datetime():
            digits = "milliseconds" if value.microsecond and not value.microsecond % 1_000 else "auto"
            return value.isoformat(timespec=digits).replace("+00:00", "Z")
        case date():
            return value.isoformat()
        case bytes():
            return value.hex()
        case pyarrow.MonthDayNano():
            return f"P{value.months}M{value.days}DT{amount_of(value.nanoseconds, 9).normalize(EXACT):f}S"
        case list() | tuple():
            return [_plain(each) for each in value]
        case dict():
            return {name: _plain(each) for name, each in value.items()}
    return str(value)


def _fields(error: Exception) -> dict[str, str]:
    if isinstance(error, P2PLedgerError):
        return {"what": error.what, "where": error.where, "why": error.why, "hint": error.hint, "code": error.code}
    if isinstance(error, OSError):
        hint = "Make room, or name another folder in TMPDIR"
        return {"what": "a temporary file cannot be written", "why": str(error), "hint": hint, "code": "file_system"}
    return {"what": "the SQL engine has failed", "why": repr(error), "code": "sql_failed"}


def _end_with_parent(scratch: Path) -> None:
    """Exit when the parent process ends, since nothing would enforce the query's limits afterwards."""
    watch = select.poll()
    watch.register(sys.stdin, select.POLLHUP)
    while not watch.poll(1_000):  # On macOS, arriving data can end a poll early or hide a later hang-up from it.
        time.sleep(0.01)
    shutil.rmtree(scratch, ignore_errors=True)
    os._exit(0)


def main() -> None:
    """Run the worker: read queries from standard input and write their answers, until the input ends."""
    answers = os.fdopen(os.dup(1), "w", buffering=1)
    os.dup2(2, 1)  # Whatever DuckDB prints is no answer.
    gc.freeze()
    gc.set_threshold(_OBJECTS_PER_COLLECTION)

    def send(message: object) -> None:
        answers.write(f"{json.dumps(message)}\n")

    try:
        directory, selection, limits, scratch = pickle.load(sys.stdin.buffer)
    except EOFError:
        return
    watcher = threading.Thread(target=_end_with_parent, args=(scratch,))
    watcher.start()
    try:
        engine = _Engine(Source(Past.beside(directory), selection), limits, scratch, send)
        answer: dict[str, Any] = {}
        while True:
            send(answer)
            try:
                answer = engine.run(pickle.load(sys.stdin.buffer))
            except InvalidInput as refusal:
                answer = {"refusal": _fields(refusal)}
            for table in engine.tables.values():
                if table.failure is not None:
                    raise table.failure
    except EOFError, BrokenPipeError:
        pass
    except Exception as error:
        send({"failure": _fields(error)})
    watcher.join()


if __name__ == "__main__":
    main()
