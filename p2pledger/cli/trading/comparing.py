"""p2pledger account compare: list the differences between a custodian's positions and the ledger."""

from __future__ import annotations

from dataclasses import asdict
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.options import CsvOption, Only
from p2pledger.cli.output import ExitCode, command, counted, echo, emit, one_format, print_csv, table
from p2pledger.cli.shared.views import Query
from p2pledger.cli.trading.importing import (
    DatesOption,
    DecimalOption,
    EncodingOption,
    HiddenOption,
    IgnoreOption,
    load_format,
    print_groups,
    print_unseen,
    sheet_values,
    write_draft,
)

if TYPE_CHECKING:
    from p2pledger.services.importing import Comparison, Format, PositionBreak

_COLUMNS: Final = ("party", "asset", "name", "in_file", "on_ledger", "difference")
_MAX_HIDDEN_SHOWN: Final = 20


@command
def compare(
    files: Annotated[list[Path], typer.Argument(help="Workbooks, CSV files or their folders.")],
    party: Annotated[
        str, typer.Option("--party", metavar="NAME", help="Whose positions they are, if the rows do not say.")
    ] = "",
    mapping: Annotated[
        Path | None,
        typer.Option("--mapping", metavar="FILE", help="How to read the files. One that is missing is drafted."),
    ] = None,
    register: Annotated[
        list[str] | None,
        typer.Option("--register", metavar="CODE", help="Expect rows only for this register; may be repeated."),
    ] = None,
    decimal: DecimalOption = "",
    dates: DatesOption = "",
    encoding: EncodingOption = None,
    ignore: IgnoreOption = None,
    hidden: HiddenOption = "",
    as_csv: CsvOption = False,
    *,
    query: Annotated[Query, Only("directory", "node", "as_json", "at")],
) -> None:
    """Compare a custodian's file of positions with the ledger, and list the breaks. Nothing is sent.

    The files are read as 'p2pledger import' reads holdings. A security that one of their accounts holds without a row
    is a break too. Exit code 1 for a break, or for a position that a closed network hides; 2 for bad rows. --at needs
    a node with an index.

    \b
    Examples: p2pledger account compare positions.csv --party broker-1 --at 2026-03-31
              p2pledger account compare positions.xlsx --mapping custodian.toml --csv > breaks.csv
    """
    from p2pledger.services import importing

    output = one_format(query.as_json, as_csv)
    draft = mapping if mapping and not mapping.exists() else None
    format = load_format(
        None if draft else mapping, encoding, ignore, {"party": party}, decimal=decimal, dates=dates, hidden=hidden
    )

    def run(format: Format) -> Comparison:
        return importing.compare_positions_sync(
            files, query.directory, at=query.at, format=format, registers=register or (), node=query.node
        )

    result = write_draft(draft, run, format) if draft else run(format)
    if output == "json":
        breaks = [dict(zip(_COLUMNS, row, strict=True)) for row in _rows(result, "f", None)]
        values = {**asdict(result), "breaks": breaks, "sheets": list(map(sheet_values, result.sheets))}
        emit("p2pledger.account-compare/1", {"ok": result.ok, "is_valid": result.is_valid, **values})
    elif not result.is_valid:
        print_groups(result.problem_groups, result.problem_count, echo, has_option=False)
        echo(f"{counted(result.problem_count, 'problem')}; nothing was compared")
        if not mapping:
            echo("--mapping NEW.toml drafts a mapping for the headers and names that are not known")
    else:
        if output == "csv":
            print_csv(_COLUMNS, map(_values, result.breaks))
        elif result.breaks:
            titles = [name.replace("_", " ") for name in _COLUMNS]
            print(table(titles, _rows(result, ",f", "no row"), right=titles[3:]))
        _print_summary(result)
    if not result.ok:
        raise SystemExit(ExitCode.FAILED if result.is_valid else ExitCode.USAGE)


def _values(each: PositionBreak) -> tuple[str, str, str, Decimal | None, Decimal, Decimal]:
    return each.party, each.asset, each.name, each.in_file, each.on_ledger, each.difference


def _rows(result: Comparison, style: str, absent: str | None) -> list[tuple[str | None, ...]]:
    def show(value: str | Decimal | None) -> str | None:
        return format(value, style) if isinstance(value, Decimal) else absent if value is None else value

    return [tuple(map(show, _values(each))) for each in result.breaks]


def _print_summary(result: Comparison) -> None:
    for sheet in result.sheets:
        print_unseen(sheet, echo)
    if heights := sorted(set(result.heights.values())):
        echo(
            f"as it was after the block of height {' or '.join(map(str, heights))}"
            + ", by register" * bool(heights[1:])
        )
    for party, asset in result.hidden[:_MAX_HIDDEN_SHOWN]:
        echo(f"not compared, since this closed network hides it: {asset} of {party}")
    compared, hidden = counted(result.compared, "position"), f"; {len(result.hidden):,} hidden" * bool(result.hidden)
    if result.breaks:
        echo(f"NOT RECONCILED: {counted(len(result.breaks), 'break')} in {compared}{hidden}")
    else:
        echo(f"{'NOT COMPLETE' if hidden else 'reconciled'}: no break in {compared}{hidden}")
