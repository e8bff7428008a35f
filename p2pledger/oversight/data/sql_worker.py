"""The process that runs queries for ``sql.py``: questions come pickled on its input, answers go out as lines of JSON.

DuckDB never sees the file of the index. It gets streams of rows, and may open no file, address or extension.
"""

from __future__ import annotations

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
from collections.abc import Iterator
from datetime import date, datetime
from decimal import Decimal
from itertools import count
from pathlib import Path
from typing import Any, Final

import duckdb
import pyarrow

from p2pledger.market.index.past import Past
from p2pledger.oversight.data.arrow import batch_of, schema_of, values_of
from p2pledger.oversight.data.columns import Kind
from p2pledger.oversight.data.source import Source, pages
from p2pledger.oversight.data.sql import MAX_DISK_BYTES, RESULT_FILE, Limits, too_much_memory
from p2pledger.oversight.data.tables import TABLES, DataTable
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.text.amounts import amount_of

_PAGE: Final = 2_048
_WRITES: Final = re.compile(r"\(\s*(insert\s+into|update\s+\S+\s+set|delete\s+from|merge\s+into)\b", re.IGNORECASE)
"""Matches a nested statement that writes, such as INSERT.

It serves only to give a clearer error message: the worker has nothing writable anyway.
"""
_MISREAD: Final = re.compile(r"\b(UHUGEINT|BIGNUM|BIT)\b(?=[\[,)]|$)")
_READ_ONLY: Final = "Give one SELECT. 'p2pledger report sql' without a query lists the tables"


class _Stream:
    """A table as DuckDB scans it. Rows are made only as far as a query reads, and kept on disk for the next scan."""

    _making: Final = threading.Lock()

    def __init__(self, table: DataTable, source: Source, path: Path) -> None:
        self._columns, self._schema = table.columns, schema_of(table.columns)
        self._pages = pages(table.rows(source), min(table.page, _PAGE))
        self._file = path.open("w+b")
        path.unlink()
        self._kept: list[tuple[int, int, int]] = []
        """The offset, stored size and uncompressed size of each batch."""
        self.failure: Exception | None = None
        """The exception that ended the stream, kept here because DuckDB passes on only its text."""

    def __arrow_c_schema__(self) -> object:
        return self._schema.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return pyarrow.RecordBatchReader.from_batches(self._schema, self._batches()).__arrow_c_stream__()

    def _batches(self) -> Iterator[pyarrow.RecordBatch]:
        for number in count():
            with self._making:
                if number == len(self._kept) and not self._make_next():
                    return
            start, length, size = self._kept[number]
            data = pyarrow.decompress(os.pread(self._file.fileno(), length, start), size, "lz4")
            yield pyarrow.ipc.read_record_batch(data, self._schema)

    def _make_next(self) -> bool:
        try:
            page = next(self._pages, None)
            if page is not None:
                data, start = batch_of(self._columns, page).serialize(), self._file.tell()
                length = self._file.write(pyarrow.compress(data, "lz4"))
                self._file.flush()
                self._kept.append((start, length, data.size))
        except Exception as error:
            self.failure = error
            raise
        return page is not None


class _Engine:
    def __init__(self, source: Source, limits: Limits, scratch: Path) -> None:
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
        self.streams = {name: _Stream(table, source, scratch / name) for name, table in TABLES.items()}
        for name, stream in self.streams.items():
            self._database.register(name, stream)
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
    try:
        directory, selection, limits, scratch = pickle.load(sys.stdin.buffer)
    except EOFError:
        return
    watcher = threading.Thread(target=_end_with_parent, args=(scratch,))
    watcher.start()
    try:
        engine = _Engine(Source(Past.beside(directory), selection), limits, scratch)
        answer: dict[str, Any] = {}
        while True:
            print(json.dumps(answer), file=answers)
            try:
                answer = engine.run(pickle.load(sys.stdin.buffer))
            except InvalidInput as refusal:
                answer = {"refusal": _fields(refusal)}
            for stream in engine.streams.values():
                if stream.failure is not None:
                    raise stream.failure
    except (EOFError, BrokenPipeError):
        pass
    except Exception as error:
        print(json.dumps({"failure": _fields(error)}), file=answers)
    watcher.join()


if __name__ == "__main__":
    main()
