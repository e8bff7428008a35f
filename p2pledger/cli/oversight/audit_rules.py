"""p2pledger audit rules, check, exceptions and acknowledge: run audit queries over the whole ledger."""

from __future__ import annotations

from contextlib import closing
from dataclasses import asdict
from itertools import groupby
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.holdings.data import cell_text
from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption
from p2pledger.cli.output import ExitCode, command, counted, echo, emit, list_command, print_rows, table, wants_csv
from p2pledger.cli.shared.index_options import IndexOption, MemoryOption, SecondsOption, emit_many, selected
from p2pledger.cli.shared.views import LookOption
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.oversight.data.exceptions import ExceptionsList, Finding


RulesArgument = Annotated[list[str] | None, typer.Argument(metavar="[RULE]...", help="Only these rules.")]
FilesOption = Annotated[
    list[Path] | None, typer.Option("--rules", metavar="FILE", help="A TOML file of your own rules; may be repeated.")
]
ListOption = Annotated[
    Path | None,
    typer.Option("--list", metavar="FILE", help="The exceptions list; by default in --directory."),
]
_STATUSES: Final = ("open", "acknowledged", "cleared")
_DIGITS: Final = 12
"""The number of an identifier's digits that a table shows."""


def _opened(path: Path | None, directory: Path, network_id: bytes | None = None) -> closing[ExceptionsList]:
    from p2pledger.oversight.data.exceptions import EXCEPTIONS_FILE, ExceptionsList

    return closing(ExceptionsList(path or directory / EXCEPTIONS_FILE, network_id))


@list_command
def rules(names: RulesArgument = None, files: FilesOption = None, as_json: JsonOption = False) -> None:
    """List the audit rules, or print the SQL of the named ones.

    \b
    Example: p2pledger audit rules round-trip
    """
    from p2pledger.oversight.data.rules import load_rules

    found = load_rules(files or (), names or ())
    if as_json:
        emit("p2pledger.audit.rules/1", {"rules": [{**asdict(rule), "file": str(rule.file)} for rule in found]})
    elif names and not wants_csv():
        print("\n\n".join(f"-- {rule.name}: {' '.join(rule.description.split())}\n{rule.sql}" for rule in found))
    else:
        print_rows(("rule", "finds", "+sql"), [(rule.name, rule.description, rule.sql) for rule in found])


@command
def check(
    names: RulesArgument = None,
    files: FilesOption = None,
    path: ListOption = None,
    seconds: SecondsOption = 600,
    memory_mib: MemoryOption = 1_024,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: IndexOption = "",
    reader: LookOption = "",
    as_json: JsonOption = False,
) -> None:
    """Run the audit rules over the whole ledger.

    Findings are added to the exceptions list. Exit code 1 while an exception is open, 2 if a rule cannot be run. Needs
    a cluster with an index (see 'p2pledger docs export-and-sql').

    \b
    Example: p2pledger audit check --rules our-rules.toml
    """
    from p2pledger.oversight.data.rules import load_rules
    from p2pledger.oversight.data.sql import Limits, Session

    chosen, lines = load_rules(files or (), names or ()), list[dict[str, Any]]()
    # An index that is behind would clear exceptions that still stand.
    with selected(directory, node, reader, must_be_current=True) as (folder, source):
        if source.scope:
            raise InvalidInput(str(source.scope.refusal("the whole ledger")), code="not_entitled")
        height = source.selection.last
        with (
            closing(Session(Limits(seconds, memory_mib), echo)) as session,
            _opened(path, directory, source.past.genesis.network_id) as found,
        ):
            for rule in chosen:
                try:
                    result = session.query(folder, source.selection, rule.sql)
                    counts = found.record(rule.name, rule.sql, height, rule.findings(result))
                    lines.append({"rule": rule.name, **{status: counts[status] for status in _STATUSES}, "error": None})
                except InvalidInput as error:
                    error.where = str(rule.file)
                    echo(f"rule {rule.name} was not run: {error}")
                    lines.append({"rule": rule.name, **dict.fromkeys(_STATUSES), "error": error.code})
    still_open, failed = sum(line["open"] or 0 for line in lines), any(line["error"] for line in lines)
    if as_json:
        emit("p2pledger.audit.check/1", {"height": height, "ok": not (still_open or failed), "rules": lines})
    else:
        print(table(("rule", *_STATUSES, ""), [list(map(cell_text, line.values())) for line in lines], _STATUSES))
    how = "; 'p2pledger audit exceptions' lists them" if still_open else ""
    echo(f"{counted(still_open, 'open exception')} at height {height}{how}")
    if still_open or failed:
        raise SystemExit(ExitCode.USAGE if failed else ExitCode.FAILED)


def _require_rule(found: ExceptionsList, rule: str) -> None:
    from p2pledger.primitives.names import suggest_name

    if rule and rule not in (known := found.rules()):
        raise InvalidInput(f"no rule {rule!r} was run", hint=suggest_name(rule, known), code="unknown_rule")


@list_command
def exceptions(
    rule: Annotated[str, typer.Option("--rule", help="Only the exceptions of this rule.")] = "",
    everything: Annotated[bool, typer.Option("--all", help="Include acknowledged and cleared exceptions.")] = False,
    path: ListOption = None,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """List the open exceptions that 'audit check' found.

    \b
    Example: p2pledger audit exceptions --rule free-delivery --all
    """
    from p2pledger.oversight.data.source import pages

    def notes(each: Finding) -> str:
        return "; ".join(f"{stated.by}, {stated.time}: {stated.note}" for stated in each.acknowledgements)

    def line(each: Finding) -> list[str]:
        return [each.id[:_DIGITS], each.status, *map(cell_text, each.row.values()), notes(each)]

    with _opened(path, directory) as found:
        _require_rule(found, rule)
        listed, count = found.findings(rule, only_open=not everything), 0
        if as_json:
            emit_many("p2pledger.audit.exceptions/1", {}, "exceptions", map(asdict, listed))
            return
        if wants_csv():  # Each rule has columns of its own, so they share one cell.
            rows = ((each.id, each.rule, each.status, cell_text(each.row), notes(each)) for each in listed)
            print_rows(("exception", "rule", "status", "finding", "acknowledged"), rows)
            return
        for (name, columns), alike in groupby(listed, lambda each: (each.rule, tuple(each.row))):
            for page in pages(alike):
                print(f"{name}\n{table(('exception', 'status', *columns, 'acknowledged'), map(line, page))}\n")
                count += len(page)
        echo(counted(count, "exception" if everything else "open exception"))


@command
def acknowledge(
    by: Annotated[str, typer.Option("--by", metavar="NAME", help="The person or team that investigated.")],
    note: Annotated[str, typer.Option("--note", help="The reason why the exceptions are acceptable.")],
    identifiers: Annotated[
        list[str] | None,
        typer.Argument(metavar="[EXCEPTION]...", help="Identifiers, as 'audit exceptions' prints them."),
    ] = None,
    rule: Annotated[str, typer.Option("--rule", help="Acknowledge all open exceptions of this rule instead.")] = "",
    path: ListOption = None,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
) -> None:
    """Record that exceptions were investigated.

    \b
    Example: p2pledger audit acknowledge 3fa9c1d27b04 --by "internal audit" --note "a gift, deed 17"
    """
    from time import time

    from p2pledger.oversight.data.exceptions import Acknowledgement
    from p2pledger.primitives.text.dates import time_text

    if bool(identifiers) == bool(rule):
        hint = "'p2pledger audit exceptions' lists them"
        raise InvalidInput("give either the identifiers of exceptions or --rule, but not both", hint=hint, code="usage")
    if not (by.strip() and note.strip()):
        raise InvalidInput("--by and --note must not be empty", code="usage")
    stated = Acknowledgement(by, note, time_text(int(time()) * 1_000))
    with _opened(path, directory) as found:
        _require_rule(found, rule)
        count = found.acknowledge(identifiers or (each.id for each in found.findings(rule)), stated)
    if as_json:
        emit("p2pledger.audit.acknowledge/1", {"acknowledged": count, **asdict(stated)})
    else:
        print(f"{counted(count, 'exception')} acknowledged")
