"""Shared options of reports and audit trails: the period, the source files and the three output formats."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import dataclass, fields, is_dataclass
from decimal import Decimal
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.marks import stale_field
from p2pledger.cli.options import CsvOption, JsonOption, Target
from p2pledger.cli.output import echo, one_format, print_csv, table
from p2pledger.cli.shared.local_node import check_current, ends_earlier, reader_key
from p2pledger.cli.shared.views import LookOption
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.text.dates import day_text, time_text
from p2pledger.primitives.text.display import to_json_value

if TYPE_CHECKING:
    from p2pledger.market.index.past import Past
    from p2pledger.market.reading.access import Reading


FromOption = Annotated[str, typer.Option("--from", metavar="HEIGHT|TIME", help="The first height, time or day.")]
ToOption = Annotated[
    str,
    typer.Option(
        "--to", "--at", metavar="HEIGHT|TIME", help="The last height, time or day; by default the newest block."
    ),
]

_PAGE: Final = 1_000
"""The number of table lines after which the heading is repeated. Only so many are in memory at once."""
_TIMEOUT_S: Final = 10.0
"""How long to wait for an index that is starting or lagging."""


@dataclass(frozen=True, slots=True)
class Report(Target):
    """The options of a report from the files of a node."""

    reader: LookOption = ""
    as_json: JsonOption = False
    as_csv: CsvOption = False

    @property
    def form(self) -> str:
        return one_format(self.as_json, self.as_csv)

    def opened(self, first: str, last: str) -> AbstractContextManager[Source]:
        return opened(self.directory, self.node, self.reader, first, last)


@dataclass(frozen=True, slots=True)
class Source:
    """A node's files, the state at the end of the period, and the height before the period."""

    past: Past
    read: Reading
    after: int

    @property
    def about(self) -> dict[str, Any]:
        """Return the report's source and period as JSON fields."""
        block = self.read.block
        return {"height": block.height, "time": time_text(block.time_ms), "whole_market": self.read.scope.reads_all}


@contextmanager
def opened(directory: Path, node: str, member: str, first: str, last: str) -> Iterator[Source]:
    """Open the files of a node with an index, running or not, with a member's or the operator's read access."""
    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.cluster.index_folder import folder_of
    from p2pledger.market.index.past import Past
    from p2pledger.oversight.reports.period import period_of, reading_at

    load_genesis(directory)  # Its error says that there is no cluster.
    folder = folder_of(directory, node)
    with closing(Past.wait_beside(folder, _TIMEOUT_S)) as past:
        if not ends_earlier(past, last):
            check_current(folder, past)
        final = past.catch_up(_TIMEOUT_S)
        reached = past.index.height
        after, height = period_of(past, first, last) if reached >= 0 else (0, reached)
        if reached <= height < final:  # The period may go on in blocks that the index lacks.
            what = f"the index has only reached height {reached} of {final}"
            raise P2PLedgerError(
                what, hint="Let its node run and ask again, or give an earlier --at", code="index_behind"
            )
        key = reader_key(directory, past, member) if member else past.node_key
        read = reading_at(past, height, past.reader(key, member))
        since = f"after height {after}, " if first else ""
        whose = "" if read.scope.reads_all else f"; only what {member} may read"
        echo(f"{since}up to height {height}, {time_text(read.block.time_ms)}{whose}")
        yield Source(past, read, after)


def plain(value: Any, name: str = "") -> Any:
    """Convert a report line or field to JSON values: amounts as strings, times and days in ISO 8601, assets by name."""
    if isinstance(value, str) or value is None:
        return value
    if isinstance(value, Decimal):
        return f"{value:f}"
    if isinstance(value, tuple):
        return [plain(each) for each in value]
    if name.endswith(("_ms", "_day")):
        return (time_text if name.endswith("_ms") else day_text)(value) if value else None
    if is_dataclass(value):
        return {each.name.removesuffix("_ms"): plain(getattr(value, each.name), each.name) for each in fields(value)}
    return to_json_value(value)


def print_lines(
    form: str,
    schema: str,
    about: Mapping[str, Any],
    kind: type[Any],
    lines: Iterable[Any],
    hidden: Sequence[str] = (),
    *,
    flags: Sequence[str] = (),
) -> None:
    """Print a stream of dataclasses of one ``kind`` as json, csv or a table.

    A table leaves out the ``hidden`` fields. The ``flags`` are fields whose texts "true" and "false" are written to CSV
    as booleans.
    """
    if form == "json":
        head = json.dumps({"schema": f"p2pledger.{schema}/1", **about, **stale_field()}, ensure_ascii=False)
        sys.stdout.write(f'{head[:-1]}, "lines": [')
        for number, line in enumerate(lines):
            sys.stdout.write(f"{', ' if number else ''}{json.dumps(plain(line), ensure_ascii=False)}")
        print("]}", flush=True)
        return
    names = [each.name for each in fields(kind) if form == "csv" or each.name not in hidden]
    titles = [name.removesuffix("_ms") for name in names]
    rows = ([_cell(getattr(line, name), name, is_short=form == "table") for name in names] for line in lines)
    if form == "csv":

        def cell(name: str, value: str | Decimal) -> str | Decimal | bool:
            return value == "true" if value and name in flags else value

        print_csv(titles, (list(map(cell, names, row, strict=False)) for row in rows) if flags else rows)
        return
    is_empty = True
    while page := list(islice(rows, _PAGE)):
        right = [title for at, title in enumerate(titles) if any(isinstance(row[at], Decimal) for row in page)]
        print(table(titles, ([each if isinstance(each, str) else f"{each:,f}" for each in row] for row in page), right))
        is_empty = False
    if is_empty:
        echo("there is nothing to list")


def _cell(value: Any, name: str, *, is_short: bool) -> str | Decimal:
    if isinstance(value, Decimal):
        return value
    if is_short and isinstance(value, bytes) and len(value) == 32:
        return value.hex()[:16]
    value = plain(value, name)
    if isinstance(value, int | float):
        return Decimal(str(value))
    return ", ".join(map(str, value)) if isinstance(value, list) else value or ""
