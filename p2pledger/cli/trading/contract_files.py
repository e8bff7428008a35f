"""p2pledger contract: the subcommands that work on files of contract terms, before they are signed."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption, NodeOption
from p2pledger.cli.output import ExitCode, command, counted, echo, emit, list_command, print_rows, table, wants_csv
from p2pledger.cli.shared.views import LookOption, read_view

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.market.contracts.checks import Fault
    from p2pledger.market.contracts.reading import Filed
    from p2pledger.market.contracts.running import Event
    from p2pledger.market.contracts.schedules import BusinessDays
    from p2pledger.market.contracts.terms import Terms
    from p2pledger.primitives.errors import InvalidInput

    _Calendars = Callable[[], dict[str, BusinessDays] | None]


app = typer.Typer(help="Read, check, compare and project standard contracts.", no_args_is_help=True)

FileArgument = Annotated[Path, typer.Argument(metavar="FILE", help="A JSON file of contracts, keyed by name.")]
UntilOption = Annotated[
    str, typer.Option("--until", metavar="DATE", help="Project only up to this date, such as 2035-12-31.")
]
AssumeOption = Annotated[
    list[str] | None,
    typer.Option(
        "--assume", metavar="CODE=VALUE", help="Assume a price or rate until the file gives one; may be repeated."
    ),
]


@app.callback()
def contract() -> None:
    """Read, check, compare and project standard contracts (ACTUS)."""


@app.command()
@command
def example(
    kind: Annotated[
        str, typer.Argument(metavar="TYPE", help="A contract type, such as PAM, ANN or SWPPV; by default all.")
    ] = "",
) -> None:
    """Print an example contract to start from.

    \b
    Example: p2pledger contract example ANN > loans.json
    """
    import json

    from p2pledger.market.contracts.examples import example_of
    from p2pledger.market.contracts.types import FAMILIES
    from p2pledger.primitives.errors import InvalidInput

    if kind and kind.upper() not in FAMILIES:
        raise InvalidInput(f"there is no contract type {kind!r}", hint=f"One of {', '.join(FAMILIES)}", code="usage")
    types = [kind.upper()] if kind else [*FAMILIES]
    print(json.dumps({f"my-{each.lower()}": example_of(each) for each in types}, indent=2))


@app.command()
@list_command
def terms(word: Annotated[str, typer.Argument(help="Only terms that contain this word.")] = "") -> None:
    """List the contract terms, and their meanings.

    \b
    Examples: p2pledger contract terms rate
              p2pledger contract terms 利率
    """
    from p2pledger.market.contracts.terms import KINDS
    from p2pledger.market.contracts.words import TERMS

    built_on = "a list; see: p2pledger contract example SWAPS"
    forms = {
        "moment": "2026-01-31",
        "amount": "1050.25",
        "rate": "0.05 or 5 %",
        "number": "1.5",
        "cycle": "P6M",
        "period": "P10D",
        "calendar": "NC, MF, or a calendar of the ledger",
    }
    written = {name: ", ".join(kind.choices) or forms.get(kind.name, "text") for name, kind in KINDS.items()}
    rows = [
        (name, stated.english, stated.chinese, written.get(name, built_on))
        for name, stated in TERMS.items()
        if word.lower() in f"{name} {stated.english} {stated.chinese}".lower()
    ]
    print_rows(("term", "meaning", "含义", "written as"), rows, is_quiet=True)
    echo(counted(len(rows), "term"))


@app.command()
@list_command
def flows(
    file: FileArgument,
    until: UntilOption = "",
    assume: AssumeOption = None,
    as_json: JsonOption = False,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    reader: LookOption = "",
) -> None:
    """Project the cash flows of each contract in a file.

    A positive amount is received, and a negative one is paid. A contract with an error is reported and the others are
    shown, with exit code 2. With --json the object has each contract's events under its name. A calendar other than NC
    and MF is read from the ledger in --directory.

    \b
    Examples: p2pledger contract flows loans.json --until 2030-12-31
              p2pledger contract flows floating.json --assume SHIBOR-3M=0.018
    """
    import json

    from p2pledger.market.contracts.types import contract_of

    latest, assumed, found = _moment(until), values_of(assume), {}
    days_of = _business_days(_calendars(directory, node, reader))

    listed: list[tuple[str, Event]] = []

    def project(filed: Filed) -> None:
        observed = filed.observed.assuming(assumed)
        events = contract_of(filed.terms, observed, latest or filed.until, days_of(filed.terms)).project()
        is_right = filed.terms.contractType in ("OPTNS", "FUTUR", "CEG", "CEC")
        found[filed.name] = [_plain(event, is_right) for event in events]
        if wants_csv():
            listed.extend((filed.name, event) for event in events)
        elif not as_json:
            print_flows(filed.name, filed.terms, events)

    failed = _for_each(file, project)
    if wants_csv():
        _print_events(listed)
    if as_json:
        print(json.dumps(found, ensure_ascii=False))
    if failed:
        raise SystemExit(ExitCode.USAGE)


@app.command()
@list_command
def lint(
    file: FileArgument,
    as_json: JsonOption = False,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    reader: LookOption = "",
) -> None:
    """Report missing, contradictory or unusual terms. Exit code 1 if a contract cannot run.

    \b
    Example: p2pledger contract lint loans.json
    """
    from p2pledger.market.contracts.checks import Fault
    from p2pledger.market.contracts.types import lint as faults_in

    found: dict[str, list[Fault]] = {}
    calendars = _calendars(directory, node, reader)
    days_of = _business_days(calendars)

    def check(filed: Filed) -> None:
        found[filed.name] = faults_in(filed.terms, filed.until, days_of(filed.terms))
        if not any(each.is_fatal for each in found[filed.name]):
            found[filed.name] += _calendar_faults(filed.terms.calendar, calendars)

    def unread(name: str, error: InvalidInput) -> None:
        found[name] = [Fault("", error.what, error.hint)]

    _for_each(file, check, unread)
    if as_json:
        contracts = {
            name: [
                {"term": each.term, "what": each.what, "hint": each.hint, "is_fatal": each.is_fatal} for each in faults
            ]
            for name, faults in found.items()
        }
        emit("p2pledger.contract.lint/1", {"contracts": contracts})
    else:
        rows = [
            (name, "error" if each.is_fatal else "note", f"{each.term} {each.what}".strip(), each.hint)
            for name, faults in found.items()
            for each in faults
        ]
        print_rows(("contract", "(severity)", "what", "next"), rows, is_quiet=True)
    bad = sum(any(each.is_fatal for each in faults) for faults in found.values())
    echo(
        f"{bad} of {counted(len(found), 'contract')} cannot run"
        if bad
        else f"{counted(len(found), 'contract')} can run"
    )
    if bad:
        raise SystemExit(ExitCode.FAILED)


@app.command()
@command
def show(file: FileArgument, as_json: JsonOption = False) -> None:
    """Print each contract's term sheet in English and Chinese.

    It includes the formal terms, and the hash that binds them.

    \b
    Example: p2pledger contract show loans.json
    """
    from p2pledger.market.contracts.sheets import sheet_of

    found: dict[str, Any] = {}

    def read(filed: Filed) -> None:
        lines = list(sheet_of(filed.terms))
        found[filed.name] = {
            "hash": filed.terms.hash.hex(),
            "terms": [
                {
                    "part": line.part.english,
                    "term": line.term,
                    "value": line.formal,
                    "english": [line.label.english, line.value.english],
                    "chinese": [line.label.chinese, line.value.chinese],
                }
                for line in lines
            ],
        }
        if not as_json:
            print(f"{filed.name}\n{sheet_text(filed.terms)}\n")

    failed = _for_each(file, read)
    if as_json:
        emit("p2pledger.contract/1", {"contracts": found})
    if failed:
        raise SystemExit(ExitCode.USAGE)


@app.command()
@command
def diff(
    first: Annotated[Path, typer.Argument(metavar="FILE", help="A JSON file with one contract.")],
    second: Annotated[Path, typer.Argument(metavar="OTHER", help="The file to compare it with.")],
    until: UntilOption = "",
    assume: AssumeOption = None,
    as_json: JsonOption = False,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    reader: LookOption = "",
) -> None:
    """Compare the terms and cash flows of two contracts.

    \b
    Example: p2pledger contract diff draft.json signed.json
    """
    from p2pledger.market.contracts.sheets import amount_text, differences, payments
    from p2pledger.market.contracts.types import contract_of
    from p2pledger.primitives.errors import InvalidInput

    one, other = only_contract(first), only_contract(second)
    words, latest, assumed = differences(one.terms, other.terms), _moment(until), values_of(assume)
    unknown, days_of = "", _business_days(_calendars(directory, node, reader))
    try:
        money = payments(
            *(
                contract_of(
                    each.terms, each.observed.assuming(assumed), latest or each.until, days_of(each.terms)
                ).project()
                for each in (one, other)
            )
        )
    except InvalidInput as error:
        money, unknown = [], str(error)
    if as_json:
        emit(
            "p2pledger.contract.diff/1",
            {
                "terms": [
                    {
                        "part": each.part.english,
                        "term": each.term,
                        "first": each.one.english,
                        "second": each.other.english,
                    }
                    for each in words
                ],
                "money": [
                    {
                        "day": each.day,
                        "currency": each.currency,
                        "first": amount_text(each.first),
                        "second": amount_text(each.second),
                        "difference": amount_text(each.second - each.first),
                    }
                    for each in money
                ],
                "unknown": unknown,
            },
        )
        return
    left, right = (first.name, second.name) if first.name != second.name else (str(first), str(second))
    rows = [
        (each.part.english, each.label.english, each.one.english or "-", each.other.english or "-") for each in words
    ]
    print(table(("", "term", left, right), rows) if rows else "The terms are alike.")
    if money:
        amounts = [
            (each.day, each.currency, *map(amount_text, (each.first, each.second, each.second - each.first)))
            for each in money
        ]
        print(f"\n{table(('day', '', left, right, 'more'), amounts, right=(left, right, 'more'))}")
    else:
        print(
            f"\nTheir cash flows cannot be compared: {unknown}" if unknown else "\nThey pay the same on the same days."
        )


async def ledger_calendars(client: Queries) -> dict[str, BusinessDays]:
    """Return the business days of the ledger's calendars, by name."""
    from p2pledger.engine.ledger.tables import Table
    from p2pledger.market.conditions.calendars import CalendarRow

    rows = [CalendarRow.decode(data) for _, data in (await client.rows(Table.CALENDARS)).lines]
    return {row.name: row.is_business_day for row in rows}


def _calendars(directory: Path, node: str, reader: str) -> _Calendars:
    """Return a function that reads the ledger's calendars once. It returns None if there is no ledger."""
    from functools import cache

    @cache
    def calendars() -> dict[str, BusinessDays] | None:
        if not (node or directory.exists()):
            return None
        return read_view(directory, node, lambda client, _: ledger_calendars(client), reader)[0]

    return calendars


def _counts_days(terms: Terms) -> bool:
    """Return whether the schedule depends on business days."""
    is_own = terms.businessDayConvention != "NOS" or bool(terms.fixingPeriod and terms.fixingPeriod.days)
    return is_own or any(_counts_days(each.terms) for each in terms.contractStructure if each.terms)


def _business_days(calendars: _Calendars) -> Callable[[Terms], BusinessDays | None]:
    """Return a lookup of the ledger's calendars that asks a node only for terms that need the answer."""
    from p2pledger.market.contracts.schedules import CALENDARS

    def days_of(terms: Terms) -> BusinessDays | None:
        if terms.calendar in CALENDARS or not _counts_days(terms):
            return None
        return (calendars() or {}).get(terms.calendar)

    return days_of


def _calendar_faults(name: str, calendars: _Calendars) -> list[Fault]:
    """Check that the ledger has a calendar. Signing needs it for the settlement times, even if it moves no date."""
    from p2pledger.market.contracts.checks import Fault
    from p2pledger.market.contracts.schedules import CALENDARS
    from p2pledger.primitives.errors import P2PLedgerError

    if name in CALENDARS:
        return []
    try:
        known = calendars()
    except P2PLedgerError:  # The other checks need no node.
        known = None
    if known is None:
        hint = "To sign the contract, the calendar must be on the ledger. Name a running network with --directory"
        return [Fault("calendar", f"'{name}' could not be checked", hint, is_fatal=False)]
    hint = f"The contract cannot be signed with it. The known calendars are {', '.join([*CALENDARS, *known])}"
    return [] if name in known else [Fault("calendar", f"'{name}' is not on the ledger", hint)]


def _moment(until: str) -> int:
    from p2pledger.market.contracts.moments import moment_of
    from p2pledger.primitives.errors import InvalidInput

    try:
        return moment_of(until) if until else 0
    except ValueError as error:
        raise InvalidInput(f"--until: {error}", code="usage") from None


def values_of(assume: list[str] | None) -> dict[str, int]:
    """Parse the values of ``--assume CODE=VALUE``, and return the numbers by code."""
    from p2pledger.market.contracts.decimals import number_of
    from p2pledger.primitives.errors import InvalidInput

    values = {}
    for each in assume or ():
        code, _, value = each.rpartition("=")
        try:
            if not code:
                raise ValueError("it has no code")
            values[code] = number_of(value)
        except ValueError as error:
            raise InvalidInput(f"--assume {each}: {error}", hint="For example SHIBOR-3M=0.018", code="usage") from None
    return values


def _for_each(
    file: Path, do: Callable[[Filed], None], unread: Callable[[str, InvalidInput], None] | None = None
) -> int:
    """Apply a function to each contract of a file. An invalid one is reported, counted and skipped, unless it is the
    only one: then its error ends the command.
    """
    from p2pledger.engine.storage.files import read_bounded
    from p2pledger.market.contracts.reading import contracts_in, read_contract
    from p2pledger.primitives.errors import InvalidInput

    contracts, failed = contracts_in(read_bounded(file), str(file)), 0
    for name, given in contracts.items():
        try:
            do(read_contract(name, given, str(file)))
        except InvalidInput as error:
            if unread is not None:
                unread(name, error)
                continue
            if len(contracts) == 1:
                raise
            failed += 1
            echo(f"error: {name}: {error}")
    return failed


def sheet_text(terms: Terms) -> str:
    """Return a contract's term sheet: its hash, and its terms in both languages and in their signed form."""
    from p2pledger.market.contracts.sheets import sheet_of

    lines = list(sheet_of(terms))
    tables = (
        ("Term sheet", [(each.part.english, each.label.english, each.value.english) for each in lines]),
        ("条款", [(each.part.chinese, each.label.chinese, each.value.chinese) for each in lines]),
        ("Formal terms", [(each.part.english, each.term, each.formal) for each in lines]),
    )
    shown = [f"{title}\n{table(('', ''), _parted(rows))}" for title, rows in tables]
    return "\n\n".join([f"hash {terms.hash.hex()}", *shown])


def only_contract(file: Path, hint: str = "Compare files with one contract each") -> Filed:
    """Return the single contract in a file. Raises InvalidInput if the file holds none or several."""
    from p2pledger.primitives.errors import InvalidInput

    found: list[Filed] = []
    count = _for_each(file, found.append) + len(found)
    if count != 1:
        what = f"{file} holds {counted(count, 'contract')}"
        raise InvalidInput(what, hint=hint, code="usage")
    return found[0]


def _parted(rows: Iterable[tuple[str, str, str]]) -> list[tuple[str, str]]:
    """Return rows of labels and values, with each part of the contract led by its name."""
    parted, last = [], ""
    for part, label, value in rows:
        if part != last:
            parted += [("", ""), (part, "")]
            last = part
        parted.append((label, value))
    return parted


def _plain(event: Event, is_right: bool) -> dict[str, Any]:
    """Convert an event to JSON values under the ACTUS names. ``is_right`` marks a contract that is exercised."""
    from p2pledger.market.contracts.decimals import ONE
    from p2pledger.market.contracts.moments import moment_text

    def number(value: int) -> int | float:
        whole, fraction = divmod(value, ONE)
        return value / ONE if fraction else whole  # the nearest float there is, on every machine

    values: dict[str, Any] = {
        "eventDate": moment_text(event.time),
        "eventType": event.type,
        "payoff": number(event.payoff),
        "currency": event.currency,
        "notionalPrincipal": number(event.notional),
    }
    if not is_right:
        return values | {"nominalInterestRate": number(event.rate), "accruedInterest": number(event.accrued)}
    if event.exercised:
        values["exerciseDate"] = moment_text(event.exercised)
    return values | {"exerciseAmount": number(event.exercise_amount)}


def _print_events(events: Sequence[tuple[str, Event]]) -> None:
    from p2pledger.market.contracts.moments import moment_text
    from p2pledger.market.contracts.sheets import amount_text

    rows = [
        (name, moment_text(each.time), each.type, amount_text(each.payoff), each.currency, amount_text(each.notional))
        for name, each in events
    ]
    print_rows(("contract", "time", "event", ">amount", "asset", ">notional"), rows)


def print_flows(name: str, terms: Terms, events: Iterable[Event]) -> None:
    """Print a contract's events as a table."""
    from p2pledger.market.contracts.moments import moment_text
    from p2pledger.market.contracts.sheets import amount_text
    from p2pledger.market.contracts.words import CHOICES, EVENTS

    rows = [
        (
            moment_text(event.time).removesuffix("T00:00:00").replace("T", " "),
            EVENTS[event.type].english,
            amount_text(event.payoff) if event.payoff else "",
            event.currency,
            amount_text(event.notional),
        )
        for event in events
    ]
    print(f"{name}: {CHOICES['contractType', terms.contractType].english}")
    print(table(("day", "event", "amount", "", "left"), rows, right=("amount", "left")), end="\n\n")


def read_terms(file: Path, hint: str = "Agree on one at a time") -> Terms:
    """Return the terms of a file's only contract. Contradictions are reported before anybody signs."""
    from p2pledger.market.contracts.checks import faults_of
    from p2pledger.primitives.errors import InvalidInput

    terms = only_contract(file, hint).terms
    for fault in faults_of(terms):
        if fault.is_fatal:
            raise InvalidInput(f"{fault.term} {fault.what}", where=str(file), hint=fault.hint, code="bad_terms")
        echo(f"note: {fault.term} {fault.what}")
    return terms
