"""The tables of benchmarks and simulations. They are at most 100 columns wide, also in a pipe or a file."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from p2pledger.cli import output
from p2pledger.cli.shared import fitting

_MAX_WIDTH: Final = 100
_TITLE_WIDTH: Final = 14
"""The characters per line of a column title. Long titles wrap, so that a row fits a terminal."""
_MAIN_COLUMNS: Final = {
    "finality": (
        "arrivals", "offered_per_s", "committed_per_s", "p50_ms", "p99_ms", "rejected", "timed_out", "unfinished",
        "sustained", "correct",
    ),
    "gossip": ("size_bytes", "arrivals", "delivered_per_s", "p50_ms", "p99_ms", "sustained", "correct"),
    "capacity": (
        "size_bytes", "interval_ms", "share", "offered_per_s", "bytes_per_s", "p50_ms", "p99_ms", "d90_ms",
        "stale_share", "passed",
    ),
    "tune": (
        "phase", "block_bytes", "block_interval_ms", "batch_delay_ms", "offered_per_s", "committed_per_s", "p50_ms",
        "latency_ms", "correct",
    ),
    "year": (
        "day", "validator_mib", "index_mib", "state_rows", "store_disk_mib", "index_disk_mib", "restart_s",
        "block_longest_ms", "correct",
    ),
}  # fmt: skip
"""The columns that are printed, by kind of result. The page, rows.csv and the JSON have all."""
_SENTENCES: Final = ("faults", "why", "reasons", "withheld")
"""The columns of those results that are printed below the table."""


def table_width() -> int:
    return min(_MAX_WIDTH, fitting.terminal_width())


def table(titles: Sequence[str], rows: Iterable[Sequence[object]], right: Sequence[str] = ()) -> str:
    return fitting.table(titles, rows, right, table_width())


def listing[Line](lines: Iterable[Line], *columns: output.Column[Line]) -> str:
    return output.listing(lines, *columns, format_table=table)


def rows_text(rows: Sequence[Mapping[str, Any]], kind: str = "") -> str:
    """Format the main columns of a result of this kind, or all columns of other rows."""
    from p2pledger.lab.bench.headings import TEXTS, cell_text, heading, informative_columns

    shown, notes = informative_columns(rows), list[str]()
    if kind in _MAIN_COLUMNS:
        shown = [name for name in _MAIN_COLUMNS[kind] if name in shown]
        notes = [fitting.wrap(note, table_width()) for note in _notes(rows, shown[0])]
    titles = [textwrap.fill(heading(name), _TITLE_WIDTH) for name in shown]
    cells = [[cell_text(row, name) for name in shown] for row in rows]
    numbers = [title for title, name in zip(titles, shown, strict=True) if name not in TEXTS]
    return "\n".join([table(titles, cells, numbers), *notes])


def _notes(rows: Sequence[Mapping[str, Any]], key: str) -> Iterator[str]:
    """Yield the rows' sentences. The column ``key`` names a row, or its number if that is ambiguous."""
    from p2pledger.lab.bench.headings import figure_text, heading

    names = [figure_text(row, key) for row in rows]
    for number, (name, row) in enumerate(zip(names, rows, strict=True), start=1):
        label = name if names.count(name) == 1 else f"row {number} ({name})"
        for column in filter(row.get, _SENTENCES):
            yield f"{label}, {heading(column)}: {figure_text(row, column)}"
