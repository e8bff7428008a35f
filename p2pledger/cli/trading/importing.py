"""p2pledger import: load parties, instruments, holdings and trades from a workbook or CSV files."""

from __future__ import annotations

import json
import re
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.output import ExitCode, command, counted, echo, emit, table
from p2pledger.cli.shared.sending import PlainSending
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.services.importing import Format, Problem, ProblemGroup, Report, Sheet
    from p2pledger.services.importing.drafting import Findings

_PROGRESS_EVERY_S: Final = 1.0
_MAX_DRAFTS_SHOWN: Final = 20
_MAX_TOTALS_SHOWN: Final = 20
_MAX_UNKNOWN_SHOWN: Final = 40

DecimalOption = Annotated[
    str, typer.Option("--decimal", metavar=".|,", help="The decimal separator, if the numbers are ambiguous.")
]
DatesOption = Annotated[
    str,
    typer.Option(
        "--dates", metavar="dmy|mdy|ymd", help="The order of day, month and year, if the dates are ambiguous."
    ),
]
EncodingOption = Annotated[
    list[str] | None,
    typer.Option(
        "--encoding",
        metavar="[FILE=]NAME",
        help="The encoding of CSV files that are not Unicode, such as gb18030, or of one file; may be repeated.",
    ),
]
IgnoreOption = Annotated[
    list[str] | None, typer.Option("--ignore", metavar="NAME", help="A column or sheet to ignore; may be repeated.")
]
HiddenOption = Annotated[
    str,
    typer.Option("--hidden", metavar="read|skip", help="Hidden sheets and struck rows; skip also drops hidden rows."),
]


@command
def import_files(
    files: Annotated[list[Path] | None, typer.Argument(help="Workbooks, CSV files or their folders.")] = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Check every row against the ledger; send nothing.")
    ] = False,
    show: Annotated[bool, typer.Option("--show", help="Print the parsed rows; needs no ledger.")] = False,
    template: Annotated[
        Path | None,
        typer.Option("--template", metavar="PATH", help="Write empty tables: to NAME.xlsx, a folder, or - to print."),
    ] = None,
    sample: Annotated[
        Path | None, typer.Option("--sample", metavar="PATH", help="Write sample tables: to NAME.xlsx or a folder.")
    ] = None,
    decimal: DecimalOption = "",
    dates: DatesOption = "",
    encoding: EncodingOption = None,
    ignore: IgnoreOption = None,
    mapping: Annotated[
        Path | None,
        typer.Option("--mapping", metavar="FILE", help="How to read the files. A dry run drafts one that is missing."),
    ] = None,
    party: Annotated[
        str, typer.Option("--party", metavar="NAME", help="Whose blotter it is; only that firm's sides enter.")
    ] = "",
    counterparty: Annotated[
        str, typer.Option("--counterparty", metavar="NAME", help="The other firm, if the rows do not name it.")
    ] = "",
    zone: Annotated[
        str, typer.Option("--zone", metavar="ZONE", help="The time zone in which timestamps become dates.")
    ] = "",
    hidden: HiddenOption = "",
    correct: Annotated[
        bool, typer.Option("--correct", help="Correct each side, or rebook each trade, whose row has changed.")
    ] = False,
    reverse: Annotated[
        bool, typer.Option("--reverse", help="Let corrections undo settled trades, by opposite trades.")
    ] = False,
    all_problems: Annotated[
        bool, typer.Option("--all-problems", help="Print every problem, instead of a few rows for each cause.")
    ] = False,
    own_side: Annotated[
        bool, typer.Option("--own-side", help="Refuse a trade that names no party, instead of booking both sides.")
    ] = False,
    separate: Annotated[
        list[str] | None,
        typer.Option(
            "--separate",
            metavar="REFERENCE",
            help="A further trade, although another party has stated similar terms; may be repeated.",
        ),
    ] = None,
    is_partial: Annotated[
        bool,
        typer.Option("--partial", help="The files have only some of their days' trades."),
    ] = False,
    place_of_trade: Annotated[
        str,
        typer.Option(
            "--place-of-trade", metavar="VENUE|OTC", help="Where the trades were made, unless a row has its own place."
        ),
    ] = "",
    *,
    sending: PlainSending,
) -> None:
    """Import parties, instruments, opening holdings and trades from a workbook or CSV files.

    Every row is checked first, and nothing is sent if one is bad (exit code 2). A row enters once: after a crash, run
    the same command again. Rows that others must sign become drafts. At the end the holdings are reconciled with the
    files. Loading a file again lists where it differs from the ledger. A difference, a refusal, or a trade or
    holding that waits for another party's signature gives exit code 1.

    \b
    Examples: p2pledger import --sample market.xlsx
              p2pledger import market.xlsx --dry-run
              p2pledger import parties.csv trades.csv --encoding trades.csv=gb18030
              p2pledger import blotter.xlsx --party broker-1 --dry-run --mapping blotter.toml
              p2pledger import corrected.xlsx --correct
    """
    from p2pledger.services import importing

    if template or sample:
        if files or dry_run or show or (template and sample):
            raise InvalidInput("--template and --sample cannot be combined with files or other actions", code="usage")
        _write(template, sample, sending.as_json)
        return
    draft = mapping if mapping and dry_run and not show and not mapping.exists() else None
    defaults = {"party": party, "counterparty": counterparty, "place_of_trade": place_of_trade}
    settings = {"decimal": decimal, "dates": dates, "zone": zone, "hidden": hidden, "own_side": own_side}
    format = load_format(None if draft else mapping, encoding, ignore, defaults, **settings)
    if show:
        if sending.as_json:
            raise InvalidInput("--show prints a JSON object for each row", hint="Leave --json out", code="usage")
        _show(files or [], format, all_problems)
        return

    def run(format: Format) -> Report:
        return importing.import_market_sync(
            files or [],
            sending.directory,
            dry_run=dry_run,
            format=format,
            node=sending.node,
            timeout_s=sending.timeout,
            progress=(lambda *_: None) if draft else Progress(),
            on_problem=print if all_problems and not (sending.as_json or draft) else lambda problem: None,
            correct=correct,
            reverse=reverse,
            separate=separate or (),
            partial=is_partial,
        )

    report = write_draft(draft, run, format) if draft else run(format)
    for warning in report.warnings if draft else ():
        echo(f"warning: {warning}")
    if sending.as_json:
        values = asdict(report)
        values["breaks"] = [
            {**asdict(each), "expected": f"{each.expected:f}", "actual": f"{each.actual:f}"} for each in report.breaks
        ]
        values["sheets"] = list(map(sheet_values, report.sheets))
        emit("p2pledger.import/1", {"ok": report.ok, "is_complete": report.is_complete, **values})
    else:
        if draft or not all_problems:
            print_groups(report.problem_groups, report.problem_count, print)
        _print(report)
        if report.has_sides and report.trades.get("pending") and not dry_run:
            echo("A trade settles once both sides agree. 'p2pledger instruction breaks WHO' lists those that differ.")
    has_unknown = report.unknown or any("?" in each.columns.values() for each in report.sheets)
    if not mapping and (has_unknown or any(each.missing or each.proposed_settings for each in report.sheets)):
        echo("--dry-run --mapping NEW.toml drafts a mapping for the headers and names that are not known")
    if not report.ok or _must_run_again(report):
        raise SystemExit(ExitCode.FAILED if report.is_valid else ExitCode.USAGE)


def load_format(
    mapping: Path | None,
    encoding: Sequence[str] | None,
    ignore: Sequence[str] | None,
    defaults: Mapping[str, str],
    **settings: Any,
) -> Format:
    """Return the format of a mapping file, with the options that are given in place of its settings."""
    from p2pledger.services.importing import Format

    format = Format.load(mapping) if mapping else Format()
    pairs = [each.rpartition("=")[::2] for each in encoding or ()]
    if len(encodings := dict(pairs)) < len(set(pairs)):
        hint = "Name each file's own, as in --encoding trades.csv=gb18030"
        raise InvalidInput("--encoding gives two encodings for the same files", hint=hint, code="usage")
    settings |= {"encoding": encodings.pop("", ""), "encodings": {**format.encodings, **encodings}}
    return replace(
        format,
        ignore=(*format.ignore, *(ignore or ())),
        defaults={**format.defaults, **{name: text for name, text in defaults.items() if text}},
        **{key: value for key, value in settings.items() if value},
    )


def write_draft[T: Findings](path: Path, run: Callable[[Format], T], format: Format) -> T:
    """Draft a mapping, and return the result of a run with it."""
    from p2pledger.engine.storage.files import write_new_outputs
    from p2pledger.services.importing.drafting import try_draft

    text, result = try_draft(run, format)
    write_new_outputs({path: text.encode()})
    steps = ['check the lines marked "proposed"'] * ("# proposed" in text)
    if not result.sheets:
        steps = ["no header could be read. Delete the draft, fix the problem below, and run this command again"]
    elif result.problem_groups:
        steps = ['replace each "?" in it' if '"?"' in text else "set what applies in it", *steps]
        steps.append("and run this command again")
    echo(f"drafted {path}: {', '.join(steps) or 'it needs no change'}")
    return result


def sheet_values(sheet: Sheet) -> dict[str, Any]:
    return {**asdict(sheet), "totals": {asset: f"{total:f}" for asset, total in sheet.totals.items()}}


def _must_run_again(report: Report) -> bool:
    """Return whether rows wait for other parties or a later run.

    An import can only request a clerk's rows and invite a new party, so it has then done its job.
    """
    is_drafted = any(each.drafted for name, each in report.tables.items() if name != "parties")
    has_drafts = is_drafted and bool(report.drafts or not report.approvals)
    return not report.is_dry_run and (has_drafts or any(each.waiting for each in report.tables.values()))


def _write(template: Path | None, sample: Path | None, as_json: bool) -> None:
    from p2pledger.primitives.text.csv_writer import compact_csv
    from p2pledger.services import importing
    from p2pledger.services.importing.columns import TABLES

    path = template or sample
    assert path is not None
    if str(path) == "-":
        if sample:
            raise InvalidInput("a sample has four tables", hint="Name a folder, or a file NAME.xlsx", code="usage")
        if not as_json:
            headers = (f"# {name}\n{compact_csv([one.name for one in each], ())}" for name, each in TABLES.items())
            print("\n".join(headers), end="")
    else:
        (importing.write_template if template else importing.write_sample)(path)
        echo(f"wrote {path}")
    if as_json:
        columns = {name: [one.name for one in each] for name, each in TABLES.items()}
        emit("p2pledger.import-template/1", {"path": str(path), "tables": columns})


def _show(files: list[Path], format: Format, all_problems: bool) -> None:
    from p2pledger.services import importing
    from p2pledger.services.importing.report import group_problems

    count = 0

    def print_rows() -> Iterator[Problem]:
        nonlocal count
        for found in importing.read_rows(files, format, on_sheet=lambda sheet: print_unseen(sheet, echo)):
            if isinstance(found, importing.Problem):
                count += 1
                yield found
            else:
                print(json.dumps({"table": found[0], **found[1]}, ensure_ascii=False))

    if all_problems:
        for problem in print_rows():
            echo(str(problem))
    else:
        groups = group_problems(print_rows())
        print_groups(groups, count, echo)
    if count:
        raise SystemExit(ExitCode.USAGE)


def print_groups(
    groups: Sequence[ProblemGroup], count: int, write: Callable[[str], None], *, has_option: bool = True
) -> None:
    for group in groups:
        for line in str(group).split("\n"):
            write(line)
    if has_option and (hidden := count - sum(len(each.examples) for each in groups)):
        write(f"--all-problems also prints the other {hidden:,}")


def _name(sheet: Sheet) -> str:
    return f"{sheet.file}, sheet {sheet.sheet}" if sheet.sheet else sheet.file


def print_unseen(sheet: Sheet, write: Callable[[str], None], heading: str = "") -> None:
    """Print the places where the imported values differ from those that a spreadsheet displays."""
    for title, lines in (("left out", "; ".join(sheet.left_out)), ("hidden, but read", sheet.hidden_rows)):
        if lines:
            write(escape_invisible(f"{heading or f'{_name(sheet)}: '}{title}: {lines}"))


def _print_sheet(sheet: Sheet) -> None:
    """Print what a dry run has read."""
    read, others = [], dict[str, list[str]]()
    titles = {"describes": "only describe", "charge": "charges", "ignore": "ignored", "?": "not known"}
    for header, meaning in sheet.columns.items():
        shown = " ".join(header.split()) + " (hidden)" * (header in sheet.hidden_columns)
        if meaning in titles:
            others.setdefault(titles[meaning], []).append(shown)
        else:
            read.append(shown if shown == meaning else f"{shown} = {meaning}")
    totals = [re.sub(r"(\.\d)$", r"\g<1>0", f"{total:,f}") + f" {asset}" for asset, total in sheet.totals.items()]
    if more := len(totals[_MAX_TOTALS_SHOWN:]):
        totals[_MAX_TOTALS_SHOWN:] = [f"{more:,} more in --json"]
    rows = f"{counted(sheet.rows, 'row')} of {sheet.table} below the header in row {sheet.header_row}"
    print(escape_invisible(f"{_name(sheet)}: {rows}"))
    for title, items in {"columns": read, **others, "totals": totals}.items():
        if items:
            print(escape_invisible(f"  {title}: {'; '.join(items)}"))
    print_unseen(sheet, print, "  ")
    for line in sheet.preview:
        print(escape_invisible(f"  {line}"))


def _print_discrepancies(report: Report) -> None:
    lines = [(x.kind, x.reference or x.instruction[:16], str(x.row or ""), x.detail) for x in report.discrepancies]
    if lines:
        print(table(("discrepancy", "trade", "row", "on the ledger"), lines))
    if more := report.discrepancy_count - len(lines):
        print(f"and {more:,} more")
    if any(each.kind == "missing" for each in report.discrepancies):
        echo("A reloaded file is compared with the whole day. If it has only some of the day's trades, give --partial")


def _print(report: Report) -> None:
    for sheet in report.sheets:
        if report.is_dry_run and sheet.table:
            _print_sheet(sheet)
        else:
            print_unseen(sheet, print if report.is_dry_run else echo)
    for kind, values in report.unknown.items() if report.is_dry_run else ():
        more = len(values[_MAX_UNKNOWN_SHOWN:])
        shown = "; ".join(values[:_MAX_UNKNOWN_SHOWN]) + f"; {more:,} more in --json" * bool(more)
        print(escape_invisible(f"not known as {kind}: {shown}"))
    _print_discrepancies(report)
    if not report.is_valid:
        sys.stdout.flush()
        echo(f"{counted(report.problem_count, 'problem')}; nothing was sent")
        return
    titles = ("to enter" if report.is_dry_run else "entered", "already there", "drafted", "waiting", "failed")
    rows = [(name, *(f"{count:,}" for count in asdict(each).values())) for name, each in report.tables.items()]
    print(table(("", *titles), rows, right=titles))
    if any(report.trades.values()):
        print("trades on the ledger: " + ", ".join(f"{count:,} {name}" for name, count in report.trades.items()))
    if report.corrections:
        lines = [(each.reference, " and ".join(each.steps), each.was, each.state) for each in report.corrections]
        print(table(("trade", "correction", "had", "state"), lines))
        if any(each.state in ("drafted", "waiting") for each in report.corrections):
            meanwhile = "It can settle meanwhile" if report.approvals else "If it is pending, your side puts it on hold"
            print(f"A trade stands until its correction is signed. {meanwhile}.")
    if report.paired:
        pairs = [(each.reference, each.their_reference or each.instruction[:16]) for each in report.paired]
        print(table(("your side", "of the trade already stated as"), pairs[:_MAX_DRAFTS_SHOWN]))
        if pairs[_MAX_DRAFTS_SHOWN:]:
            print("--json lists more")
    # An invited party signs its draft by accepting the invitation.
    drafts = [
        (id, "; ".join(names)) for id, names in report.drafts.items() if not report.invitations.keys() >= {*names}
    ]
    if drafts:
        print(table(("draft", "has yet to sign"), drafts[:_MAX_DRAFTS_SHOWN]))
        echo("Each signer runs 'p2pledger draft list WHO' and 'p2pledger draft sign ID WHO'. Then import again.")
    if report.invitations:
        print(table(("party", "invitation"), list(report.invitations.items())[:_MAX_DRAFTS_SHOWN]))
        echo("Send each new party its invitation. It accepts with 'p2pledger node join FILE', and needs no other step.")
        if not drafts and any(each.waiting for each in report.tables.values()):
            echo("Once they have accepted, import again for the rows that wait.")
    for request, count in report.approvals.items():
        print(f"in approval request {request}: {counted(count, 'step')}")
        echo(f"next: a colleague runs 'p2pledger account approval show {request[:16]}', then 'approve' or 'reject'")
    if report.approvals and any(each.waiting for each in report.tables.values()):
        echo("After the approval, import again for the rows that wait.")
    for each in report.breaks:
        print(f"BREAK  {each}")
    if report.is_dry_run:
        print("dry run: nothing was sent")
    elif report.breaks:
        print(f"NOT RECONCILED: {len(report.breaks):,} of {counted(report.reconciled, 'holding')} differ")
        echo("Business that is not in the files also changes holdings; 'p2pledger statement' lists each movement.")
    elif report.discrepancies:
        print(f"NOT RECONCILED: the files and the ledger differ in {counted(report.discrepancy_count, 'trade')}")
    else:
        hidden = f"; {report.unreadable:,} are hidden in this closed network" if report.unreadable else ""
        compared = f"reconciled: no break in {counted(report.reconciled, 'holding')}"
        compared = compared if report.reconciled else "no holding was compared"
        if left := sum(each.drafted + each.waiting + each.failed for each in report.tables.values()):
            others = "the others show no break" if report.reconciled else compared
            is_requested = report.ok and not _must_run_again(report)
            state = "others have yet to approve" if is_requested else "NOT COMPLETE: the ledger lacks"
            compared = f"{state} {counted(left, 'row')}; {others}"
        print(compared + hidden)


class Progress:
    """Prints a line when a stage begins or ends, and each second in between."""

    def __init__(self) -> None:
        self._stage, self._done, self._printed_s = "", 0, 0.0

    def __call__(self, stage: str, done: int, total: int) -> None:
        is_due = done == total or time.monotonic() - self._printed_s >= _PROGRESS_EVERY_S
        if stage != self._stage or (is_due and done != self._done):
            self._stage, self._done, self._printed_s = stage, done, time.monotonic()
            echo(f"{stage}: {done:,} of {total:,}" if total else f"{stage}: {done:,}" if done else stage)
