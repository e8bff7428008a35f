"""p2pledger report export and sql: export and query the ledger as tables."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption, MetricsOption
from p2pledger.cli.output import command, counted, echo, emit, table
from p2pledger.cli.shared.index_options import (
    AssetOption,
    FromOption,
    IndexOption,
    MemoryOption,
    PartyOption,
    SecondsOption,
    ToOption,
    emit_many,
    selected,
)
from p2pledger.cli.shared.views import LookOption
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.oversight.data.source import Source
    from p2pledger.oversight.data.sql import Result
    from p2pledger.oversight.data.tables import DataTable


_PAGE: Final = 1_000
"""The number of rows after which the heading is repeated."""


class FileFormat(StrEnum):
    PARQUET = "parquet"
    CSV = "csv"
    JSONL = "jsonl"


class ResultFormat(StrEnum):
    TABLE = "table"
    CSV = "csv"
    JSONL = "jsonl"


@command
def export(
    names: Annotated[
        list[str],
        typer.Argument(
            metavar="TABLE...", help="The tables, such as trades, postings, holdings, movements or register; or all."
        ),
    ],
    first: FromOption = "",
    last: ToOption = "",
    asset: AssetOption = "",
    party: PartyOption = "",
    form: Annotated[FileFormat, typer.Option("--format", help="The file format.")] = FileFormat.PARQUET,
    out: Annotated[
        Any,  # A text or a Path. Parsing it as a Path would drop a slash of s3://.
        typer.Option("--out", parser=str, metavar="PATH", help="The folder, or with --follow s3://BUCKET/PREFIX."),
    ] = Path("export"),
    proofs: Annotated[
        bool, typer.Option("--proofs", help="Add a proof for each row of the register, for 'verify --export'.")
    ] = False,
    dry: Annotated[bool, typer.Option("--dry", help="Print the columns, and write nothing.")] = False,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: IndexOption = "",
    reader: LookOption = "",
    as_json: JsonOption = False,
    follow: Annotated[bool, typer.Option("--follow", help="Keep a Parquet data set current until stopped.")] = False,
    every_s: Annotated[
        int | None,
        typer.Option(
            "--every",
            metavar="SECONDS",
            min=1,
            help="With --follow: the interval between new files; by default an hour.",
        ),
    ] = None,
    once: Annotated[bool, typer.Option("--once", help="With --follow: exit when the data set is current.")] = False,
    no_hold: Annotated[
        bool, typer.Option("--no-hold", help="With --follow: do not hold back pruning for this export.")
    ] = False,
    take_over: Annotated[
        bool, typer.Option("--take-over", help="With --follow: replace the export of another node.")
    ] = False,
    metrics: MetricsOption = "",
) -> None:
    """Export ledger tables, in one file per 1,000 blocks. Existing files are skipped.

    With --follow, keep a data set current in a folder or on S3-compatible storage
    (see 'p2pledger docs export-and-sql').

    Needs a cluster with an index: p2pledger cluster up --index.

    \b
    Examples: p2pledger report export movements holdings --from 2026-03-01 --to 2026-03-31
              p2pledger report export register --asset CND100000017@CSDC --at 2026-03-02 --format csv
              p2pledger report export all --follow --out s3://lake/market
              p2pledger report export all --dry
    """
    from p2pledger.oversight.data import export as files
    from p2pledger.oversight.data.packages import require_packages
    from p2pledger.oversight.data.register_proofs import proofs_path, write_proofs
    from p2pledger.oversight.data.tables import TABLES, table_named

    named = [table_named(name) for name in dict.fromkeys(names) if name != "all"]
    tables = list(TABLES.values()) if "all" in names else named
    if dry:
        _describe(tables, as_json=as_json)
        return
    if follow:
        if last or proofs or form is not FileFormat.PARQUET or (once and every_s):
            what = (
                "--follow writes only Parquet, and cannot be used with --to or --proofs, or with both --every and "
                "--once"
            )
            raise InvalidInput(what, code="usage")
        require_packages("--follow", "pyarrow")
        from p2pledger.cli.holdings.followed_export import report
        from p2pledger.oversight.data import follow as following

        with selected(directory, node, reader, first, "", asset, party, must_be_current=once, is_followed=not once) as (
            folder,
            source,
        ):
            chosen = source.selection
        if first and not first.strip().isdecimal() and chosen.first > chosen.last:
            raise InvalidInput(f"no block has been made at or after {first} yet", hint="Give a height", code="usage")
        settings: dict[str, Any] = {
            **{name: getattr(chosen, name) for name in ("asset", "party", "key", "reader")},
            "first": chosen.first if first else None,
            "last": chosen.last if once else None,
            **({"every_s": every_s} if every_s else {}),
        }
        start = partial(following.follow, folder, out, names, hold=not no_hold, take_over=take_over, **settings)
        report(start, metrics, as_json=as_json)
        return
    if every_s or once or no_hold or take_over or metrics or re.match(r"\w+://", str(out)):
        raise InvalidInput("--every, --once, --no-hold, --take-over, --metrics and s3:// need --follow", code="usage")
    if proofs and tables != [TABLES["register"]]:
        hint = "Export the 'ledger' table too: 'p2pledger verify --export' checks the other tables against it"
        raise InvalidInput("--proofs applies only to the 'register' table", hint=hint, code="usage")
    done: list[dict[str, Any]] = []
    is_complete = True
    with selected(directory, node, reader, first, last, asset, party) as (_, source):
        if proofs:
            source = _provable(source)
        period = source.selection.first, source.selection.last
        for each in tables:
            if each.name == "ledger" and each not in named and not source.is_whole:
                continue
            if each.name == "postings" and each not in named and not source.index.has_causes(*period):
                echo("postings is left out: this index gets its business causes while its node runs")
                is_complete = False
                continue
            for part, rows in files.export(source, each, Path(out), form):
                place = {"table": each.name, "file": str(part.path), "from": part.first, "to": part.last}
                done.append({**place, "rows": rows, "skipped": rows is None})
                if rows is not None and not as_json:
                    print(f"{part.path}  {counted(rows, 'row')}", flush=True)
                if proofs:
                    if rows is not None or not proofs_path(part).exists():
                        write_proofs(source, part)
                    done[-1]["proofs"] = str(proofs_path(part))
                    echo(f"its proofs are in {proofs_path(part)}")
        height, skipped = source.selection.last, sum(each["skipped"] for each in done)
        if as_json:
            emit(
                "p2pledger.export/1",
                {"network_id": source.past.genesis.network_id.hex(), "height": height, "files": done},
            )
        only = f"; only what {reader} may read" if source.scope else ""
        echo(f"{counted(len(done) - skipped, 'file')} written, {skipped:,} there already, up to height {height}{only}")
    if not is_complete:
        raise SystemExit(1)


def _provable(source: Source) -> Source:
    """Return the source, moved back by one block if it ends at the newest.

    The newest state cannot be proved, because a block's state root is signed only with the next block.
    """
    from p2pledger.oversight.data.source import Source

    engine, last = source.past.genesis.engine, source.selection.last
    if engine != "simplex":
        hint = "Export the 'ledger' table with it instead"
        raise InvalidInput(f"blocks have no finality certificates under {engine}", hint=hint, code="wrong_engine")
    if not 0 < last == source.past.finals.newest_height():
        return source
    echo(f"height {last} can be proved only after the next block; height {last - 1} answers")
    return Source(source.past, replace(source.selection, last=last - 1))


def _describe(tables: Sequence[DataTable], *, as_json: bool) -> None:
    from p2pledger.oversight.data.columns import SCHEMA_VERSION

    described = []
    for each in tables:
        columns = [(column.name, column.kind.value, column.meaning) for column in each.columns]
        fields = [dict(zip(("name", "type", "meaning"), column, strict=True)) for column in columns]
        described.append({"name": each.name, "row": each.row, "is_history": each.is_history, "columns": fields})
        if not as_json:
            print(f"{each.name}: each row is {each.row}\n{table(('column', 'type', 'meaning'), columns)}\n")
    if as_json:
        emit("p2pledger.tables/1", {"schema_version": SCHEMA_VERSION, "tables": described})


@command
def sql(
    query: Annotated[
        str | None, typer.Argument(help="One SELECT statement, or - for stdin. Omit it to list the tables.")
    ] = None,
    first: FromOption = "",
    last: ToOption = "",
    asset: AssetOption = "",
    party: PartyOption = "",
    form: Annotated[ResultFormat, typer.Option("--format", help="The output format.")] = ResultFormat.TABLE,
    seconds: SecondsOption = 30,
    memory_mib: MemoryOption = 1_024,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: IndexOption = "",
    reader: LookOption = "",
    as_json: JsonOption = False,
    as_csv: Annotated[bool, typer.Option("--csv", help="The same as --format csv.")] = False,
) -> None:
    """Query the ledger in SQL, read-only.

    The tables are those of 'report export', and the dialect is DuckDB's (see 'p2pledger docs export-and-sql').

    Needs a cluster with an index: p2pledger cluster up --index.

    \b
    Examples: p2pledger report sql "select party, asset, total from register" --at 2026-03-02
              p2pledger report sql "select asset, sum(amount) from movements group by asset" --format csv
    """
    from p2pledger.oversight.data.sql import Limits, Session
    from p2pledger.primitives.text.saved_text import decode_text

    if query is None:
        from p2pledger.oversight.data.tables import TABLES

        _describe(list(TABLES.values()), as_json=as_json)
        return
    if as_csv and form not in (ResultFormat.TABLE, ResultFormat.CSV):
        raise InvalidInput(f"--csv and --format {form} exclude each other", code="usage")
    form = ResultFormat.CSV if as_csv else form
    if as_json and form is not ResultFormat.TABLE:
        raise InvalidInput(f"--json and --format {form} exclude each other", code="usage")
    if query == "-":
        from p2pledger.engine.storage.files import read_stream

        query = decode_text(read_stream(sys.stdin.buffer, "stdin"), "stdin")
    with (
        closing(Session(Limits(seconds, memory_mib), echo)) as session,
        selected(directory, node, reader, first, last, asset, party) as (folder, source),
    ):
        result, height = session.query(folder, source.selection, query), source.selection.last
        if as_json:
            names = [column.name for column in result.columns]
            emit_many("p2pledger.sql/1", {"height": height, "columns": names}, "rows", result.rows())
        elif form is ResultFormat.TABLE:
            _print(result)
        else:
            from p2pledger.oversight.data.formats import csv_lines, json_lines

            lines = (csv_lines if form is ResultFormat.CSV else json_lines)(result.columns, result.rows())
            sys.stdout.buffer.writelines(line.encode() for line in lines)
        sys.stdout.flush()
        only = f"; only from what {reader} may read" if source.scope else ""
        echo(f"{counted(result.count, 'row')} at height {height}{only}")


def _print(result: Result) -> None:
    from p2pledger.oversight.data.columns import Kind
    from p2pledger.oversight.data.source import pages

    titles = [column.name for column in result.columns]
    right = [column.name for column in result.columns if column.kind in (Kind.INTEGER, Kind.AMOUNT)]
    for page in pages(result.rows(), _PAGE) if result.count else [[]]:
        print(table(titles, [[cell_text(value) for value in row] for row in page], right))


def cell_text(value: Any) -> str:
    """Format a value of a query's result as a table cell."""
    return "" if value is None else value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
