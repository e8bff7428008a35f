"""Rows as Arrow batches, for Parquet and for SQL. Only this file, the cache and the SQL worker need pyarrow."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, Any, Final

import pyarrow
import pyarrow.parquet

from p2pledger.oversight.data.columns import Column, Kind, Row
from p2pledger.primitives.text.dates import time_of_text

_TYPES: Final = {
    Kind.INTEGER: pyarrow.int64(),
    Kind.TEXT: pyarrow.string(),
    Kind.AMOUNT: pyarrow.decimal128(38, 18),
    Kind.TIME: pyarrow.timestamp("ms", "UTC"),
    Kind.DAY: pyarrow.date32(),
    Kind.FLAG: pyarrow.bool_(),
}
_LAST_TIME_MS: Final = time_of_text("9999-12-31T23:59:59.999Z")


def schema_of(columns: Sequence[Column]) -> pyarrow.Schema:
    return pyarrow.schema([(column.name, _TYPES[column.kind]) for column in columns])


def batch_of(columns: Sequence[Column], rows: Sequence[Row]) -> pyarrow.RecordBatch:
    """Convert rows, of which there must be at least one, to an Arrow batch."""
    arrays = [_array(column.kind, values) for column, values in zip(columns, zip(*rows, strict=True), strict=True)]
    return pyarrow.record_batch(arrays, schema=schema_of(columns))


def _array(kind: Kind, values: Sequence[Any]) -> pyarrow.Array:
    if kind is Kind.AMOUNT:
        return pyarrow.array(values, pyarrow.string()).cast(_TYPES[kind])
    return pyarrow.array(values, _TYPES[kind])


def values_of(batch: pyarrow.RecordBatch) -> Iterator[tuple[Any, ...]]:
    """Yield the rows of an Arrow batch as tuples of Python values."""
    return zip(*map(_python_values, batch.columns), strict=True)


def _python_values(column: pyarrow.Array) -> list[Any]:
    """Convert a column. Python has no time after the year 9999, so that becomes Unix milliseconds, as in CSV."""
    try:
        return list(column.to_pylist())
    except OverflowError:
        if not pyarrow.types.is_timestamp(column.type):
            raise
    times_ms = column.cast(_TYPES[Kind.TIME], safe=False).cast(pyarrow.int64()).to_pylist()
    return [
        str(time_ms) if time_ms is not None and time_ms > _LAST_TIME_MS else value.as_py()
        for value, time_ms in zip(column, times_ms, strict=True)
    ]


def write_parquet(
    file: IO[bytes], columns: Sequence[Column], batches: Iterable[pyarrow.RecordBatch], notes: Mapping[str, str]
) -> int:
    """Write a Parquet file with a row group for each batch, and return its number of rows. ``notes`` are metadata."""
    count = 0
    with pyarrow.parquet.ParquetWriter(file, schema_of(columns).with_metadata(notes), compression="zstd") as writer:
        for batch in batches:
            writer.write_batch(batch)
            count += batch.num_rows
    return count


def read_parquet(path: Path, columns: Sequence[Column], page: int) -> Iterator[tuple[Any, ...]]:
    """Yield the rows of a Parquet file as tuples of Python values.

    Raises ValueError if the file is damaged or has other columns.
    """
    with path.open("rb") as file:
        try:
            parquet = pyarrow.parquet.ParquetFile(file)
            if not parquet.schema_arrow.equals(schema_of(columns)):
                raise ValueError("its columns differ from the table's")
            for batch in parquet.iter_batches(page, use_threads=False):
                yield from values_of(batch)
        except (pyarrow.ArrowException, OSError, OverflowError) as error:
            raise ValueError(str(error)) from error
