"""p2pledger captable: shows a company's cap table, certificates, grants and journal, and imports and exports them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import asdict
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import JsonOption, Only
from p2pledger.cli.output import command, counted, echo, emit, list_command, print_list, table, wants_csv
from p2pledger.cli.shared.names import account_named_by, known_names
from p2pledger.cli.shared.sending import PlainSending
from p2pledger.cli.shared.views import CurrentQuery, Query, day_text, emit_response, plain_of, source_at, who_text
from p2pledger.primitives.decimals import exactly
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.reading.cap_table import ViewSource
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.cap_table import CapTable, RecordLine
    from p2pledger.services.ocf.importer import Report


_Query = Annotated[Query, Only("at", "directory", "node", "as_json", "reader")]
CompanyArgument = Annotated[str, typer.Argument(metavar="COMPANY", help="The party that issues the shares.")]
LabelArgument = Annotated[str, typer.Argument(metavar="LABEL", help="Its label, such as CS-1 or EC-1.")]


def _with_client[T](query: Query, company: str, work: Callable[[Client, bytes], Awaitable[T]]) -> tuple[T, Names]:
    import trio

    from p2pledger.client.access.remote import RemoteNetwork

    async def run() -> tuple[T, Names]:
        remote = RemoteNetwork(query.directory)
        async with remote.connect(query.reader, query.node) as client:
            names = await known_names(client, remote)
            return await work(client, account_named_by(names, company)), names

    return trio.run(run)


def _read[T](query: Query, company: str, fetch: Callable[[ViewSource, bytes], Awaitable[T]]) -> tuple[T, Names]:
    """Read the cap table at a date from the journal, which includes imported history; at other moments from an
    index.
    """
    from p2pledger.client.api.reading.index import parse_moment
    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.services.ocf.replay import replayed

    kind, day = parse_moment(query.at) if query.at else ("", 0)

    async def work(client: Client, account: bytes) -> T:
        unreadable: RequestFailed | None = None
        if kind == "day":
            try:
                return await fetch(await replayed(client, account, day), account)
            except RequestFailed as error:
                if error.code not in ("not_entitled", "pruned"):
                    raise
                unreadable = error
        async with source_at(client, query.at) as requested:
            try:
                return await fetch(requested, account)
            except RequestFailed as error:
                # Only the journal has the days before an import.
                raise unreadable if unreadable and error.code == "unknown_company" else error from None

    return _with_client(query, company, work)


def _number(text: str | Decimal) -> str:
    return f"{Decimal(text):,f}" if text != "" else ""


@exactly
def _percent(part: str | Decimal, whole: str) -> str:
    return f"{100 * Decimal(part) / Decimal(whole):.2f}" if Decimal(whole) else ""


@list_command
def show(
    company: CompanyArgument,
    certificates: Annotated[bool, typer.Option("--certificates", help="List each live certificate instead.")] = False,
    *,
    query: _Query,
) -> None:
    """Show who owns a company, outstanding and fully diluted.

    Fully diluted counts options and unused pools, and preferred shares as converted. Neither total includes treasury
    shares, which the company holds itself. SAFEs, notes, warrants and vesting shares are listed apart. A date is a UTC
    day, and may lie in the imported history.

    \b
    Examples: p2pledger captable show "Acme Holdings Limited"
              p2pledger captable show "Acme Holdings Limited" --at 2023-01-15 --csv
    """
    from p2pledger.client.api.reading.cap_table import cap_table_with_records

    (answer, records), names = _read(query, company, cap_table_with_records)
    if query.as_json:
        return emit_response("cap_table", answer, records=[plain_of(each) for each in records])
    found = answer.statement
    classes = {each.asset: each.name for each in found.classes}
    stakes = [(each.name or who_text(names, each.account), each) for each in found.stakes]
    stakes.sort(key=lambda each: (Decimal(each[1].fully_diluted).copy_negate(), each[0], classes[each[1].asset]))
    if certificates:
        print_list(
            ((name, stake, each) for name, stake in stakes for each in stake.certificates),
            ("certificate", lambda line: line[2].label),
            ("holder", lambda line: line[0]),
            ("class", lambda line: classes[line[1].asset]),
            (">shares", lambda line: _number(line[2].quantity)),
        )
    else:
        rows = [
            (name, each.asset, each.shares if each.account != found.company else "0", each.options, each.fully_diluted)
            for name, each in stakes
            if each.account != found.company or Decimal(each.options)
        ]
        rows += [
            (f"available in {each.name}", each.asset, "0", each.available, each.fully_diluted)
            for each in found.pools
            if Decimal(each.available)
        ]
        print_list(
            rows,
            ("holder", lambda row: row[0]),
            ("class", lambda row: classes[row[1]]),
            (">shares", lambda row: _number(row[2])),
            (">percent outstanding", lambda row: _percent(row[2], found.outstanding)),
            (">options", lambda row: _number(row[3])),
            (">fully diluted", lambda row: _number(row[4])),
            (">percent diluted", lambda row: _percent(row[4], found.fully_diluted)),
        )
        if not wants_csv():
            print(f"\n{_classes(found)}" + "\n" * bool(records))
            _print_records(records, names, is_quiet=True)
    totals = f"{_number(found.outstanding)} shares outstanding, {_number(found.fully_diluted)} fully diluted"
    echo(f"{totals} on {day_text(found.day)}" + "; the cap table is not complete yet" * (not found.is_complete))
    if found.has_uncounted_rights:
        echo("fully diluted leaves out warrants, convertibles and appreciation rights")
    return None


def _classes(found: CapTable) -> str:
    from p2pledger.primitives.names import asset_text

    names, numbers = (
        {each.asset: each.name for each in found.classes},
        ("authorised", "outstanding", "treasury", "options"),
    )
    rows = [
        (
            each.name,
            asset_text(each.asset),
            *(_number(getattr(each, name)) or "unlimited" for name in numbers),
            f"{each.ratio} {names[each.converts_to]}" if each.converts_to else "",
        )
        for each in found.classes
    ]
    return table(("class", "asset", *numbers, "converts to"), rows, right=numbers)


def _print_records(lines: Sequence[RecordLine], names: Names, *, is_quiet: bool = False) -> None:
    from p2pledger.primitives.names import asset_text

    def vesting_text(line: RecordLine) -> str:
        end = f"{'stopped on' if line.has_stopped else 'until'} {day_text(line.last_vesting_day)}"
        return ", ".join([end] * bool(line.last_vesting_day) + [f"awaits {each}" for each in line.awaits])

    print_list(
        lines,
        ("record", lambda line: line.label),
        ("kind", lambda line: line.kind.replace("_", " ")),
        ("holder", lambda line: who_text(names, line.holder)),
        ("+date", lambda line: day_text(line.day)),
        ("+asset", lambda line: asset_text(line.asset) if line.asset else ""),
        (">shares", lambda line: _number(line.quantity)),
        (">vested", lambda line: _number(line.vested)),
        ("vesting", vesting_text),
        ("paid", lambda line: line.paid),
        ("exercise price", lambda line: line.exercise_price),
        ("expires", lambda line: day_text(line.expiry_day) if line.expiry_day else ""),
        ("terms", lambda line: line.terms),
        is_quiet=is_quiet,
    )


@list_command
def records(company: CompanyArgument, query: _Query) -> None:
    """List a company's open SAFEs, notes and warrants, and the vesting of its issued shares.

    \b
    Example: p2pledger captable records "Acme Holdings Limited"
    """
    from p2pledger.client.api.reading.cap_table import fetch_records

    answer, names = _read(query, company, fetch_records)
    if query.as_json:
        return emit_response("cap_table_records", answer)
    return _print_records(answer.statement.lines, names)


@list_command
def chain(company: CompanyArgument, label: LabelArgument, query: _Query) -> None:
    """Show a share certificate with all its predecessors and successors.

    \b
    Example: p2pledger captable chain "Acme Holdings Limited" OA-7
    """
    from p2pledger.client.api.reading.cap_table import fetch_certificate_chain

    answer, names = _read(query, company, lambda source, account: fetch_certificate_chain(source, account, label))
    if query.as_json:
        return emit_response("certificate_chain", answer)
    print_list(
        answer.statement.lines,
        ("certificate", lambda line: line.label),
        ("holder", lambda line: who_text(names, line.holder)),
        (">shares", lambda line: _number(line.quantity)),
        ("issued", lambda line: day_text(line.day)),
        ("issued by", lambda line: line.issued_by),
        ("predecessors", lambda line: " ".join(line.predecessors)),
        ("ended", lambda line: day_text(line.ended_day) if line.ended_by else ""),
        ("ended by", lambda line: line.ended_by),
        ("successors", lambda line: " ".join(line.successors)),
    )
    if unread := answer.statement.unread:
        echo(
            f"the chain goes on with {counted(len(unread), 'certificate')} that it is too long for, or that are hidden"
        )
    return None


@list_command
def grants(company: CompanyArgument, query: _Query) -> None:
    """List a company's open option grants, and how much of each has vested.

    \b
    Example: p2pledger captable grants "Acme Holdings Limited"
    """
    from p2pledger.client.api.reading.cap_table import fetch_grants
    from p2pledger.primitives.names import asset_text

    answer, names = _read(query, company, fetch_grants)
    if query.as_json:
        return emit_response("option_grants", answer)
    return print_list(
        answer.statement.lines,
        ("grant", lambda line: line.label),
        ("holder", lambda line: who_text(names, line.holder)),
        ("asset", lambda line: asset_text(line.asset)),
        (">price", lambda line: _number(line.price)),
        ("currency", lambda line: line.money[:3].decode()),
        (">granted", lambda line: _number(line.quantity)),
        (">vested", lambda line: _number(line.vested)),
        (">exercised", lambda line: _number(line.exercised)),
        (">cancelled", lambda line: _number(line.cancelled)),
        (">exercisable", lambda line: _number(line.exercisable)),
        ("expires", lambda line: day_text(line.expiry_day) if line.expiry_day else ""),
    )


@list_command
def vesting(company: CompanyArgument, label: LabelArgument, query: _Query) -> None:
    """Show the past and future instalments of a grant.

    \b
    Example: p2pledger captable vesting "Acme Holdings Limited" EC-1
    """
    from p2pledger.client.api.reading.cap_table import fetch_vesting

    try:
        answer, _ = _read(query, company, lambda source, account: fetch_vesting(source, account, label))
    except P2PLedgerError as error:
        if error.code == "unknown_grant":
            error.hint = "This shows only grants. For the vesting of shares and warrants: p2pledger captable records"
        raise
    if query.as_json:
        return emit_response("grant_vesting", answer)
    found, grant = answer.statement, answer.statement.grant
    print_list(
        found.instalments,
        ("date", lambda line: day_text(line.day)),
        (">quantity", lambda line: _number(line.quantity)),
        (">total vested", lambda line: _number(line.total)),
    )
    counts = {name: getattr(grant, name) for name in ("vested", "exercised", "cancelled", "exercisable")}
    counts |= {"accelerated": found.accelerated} if found.accelerated != "0" else {}
    listed = ", ".join(f"{_number(count)} {name}" for name, count in counts.items())
    echo(f"of {_number(grant.quantity)} options on {day_text(found.day)}: {listed}")
    if found.awaits:
        echo(f"not recorded yet: {', '.join(found.awaits)}")
    return None


@list_command
def history(company: CompanyArgument, query: CurrentQuery) -> None:
    """List every change of a company's cap table, imported ones included.

    \b
    Example: p2pledger captable history "Acme Holdings Limited"
    """
    from p2pledger.client.api.reading.cap_table import fetch_journal

    lines, names = _with_client(query, company, fetch_journal)
    if query.as_json:
        return emit("p2pledger.cap_table_journal/1", {"lines": [plain_of(line) for line in lines]})
    return print_list(
        lines,
        (">entry", lambda line: line.number),
        ("date", lambda line: day_text(line.day)),
        ("event", lambda line: line.kind.replace("_", " ")),
        ("subject", lambda line: line.subject or " ".join(line.ended)),
        (">quantity", lambda line: _number(line.quantity)),
        (
            "issued",
            lambda line: "; ".join(
                f"{each.label}: {_number(each.quantity)} to {who_text(names, each.holder)}" for each in line.issued
            ),
        ),
        ("note", lambda line: line.note),
    )


@command
def isin(
    company: Annotated[str, typer.Argument(metavar="COMPANY", help="The company's name.")],
    share_class: Annotated[str, typer.Argument(metavar="CLASS", help="The name of the class, or of other securities.")],
    as_json: JsonOption = False,
) -> None:
    """Print a made-up ISIN for securities that have none. It begins with ZZ, and the same names give the same one.

    \b
    Example: p2pledger captable isin Acme Common
    """
    from p2pledger.services.ocf.importer import made_up_isin

    if as_json:
        emit("p2pledger.isin/1", {"isin": made_up_isin(company, share_class)})
    else:
        print(made_up_isin(company, share_class))


def _pairs(option: str, given: list[str] | None) -> dict[str, str]:
    for text in given or ():
        if not all(text.partition("=")):
            raise InvalidInput(f"{option} takes ID=VALUE, not {text!r}", code="usage")
    return {text.partition("=")[0]: text.partition("=")[2] for text in given or ()}


@command
def import_package(
    path: Annotated[Path, typer.Argument(help="The package: its folder, its manifest or a zip.")],
    company: Annotated[str, typer.Option(metavar="NAME", help="The company's party; by default its legal name.")] = "",
    register: Annotated[str, typer.Option(metavar="CODE", help="The register of the share classes.")] = "",
    party: Annotated[
        list[str] | None, typer.Option(metavar="ID=NAME", help="The party of a stakeholder; may be repeated.")
    ] = None,
    isin: Annotated[
        list[str] | None, typer.Option(metavar="ID=ISIN", help="The ISIN of a class; by default one is made up.")
    ] = None,
    money: Annotated[
        list[str] | None, typer.Option(metavar="ASSET", help="The money of exercise prices, if a currency has several.")
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Check everything; send nothing.")] = False,
    same_parties: Annotated[
        bool, typer.Option("--same-parties", help="Confirm that existing parties are the stakeholders of their names.")
    ] = False,
    ignore_field: Annotated[
        list[str] | None, typer.Option(metavar="FIELD", help="A refused field to import without; may be repeated.")
    ] = None,
    *,
    sending: PlainSending,
) -> None:
    """Import a company with its history from the Open Cap Table Format.

    All errors are listed together, before anything is sent (exit code 2). New stakeholders get keys in the
    directory. After a crash, run the same command again. Exit code 1 while others have yet to sign.

    \b
    Example: p2pledger captable import acme.zip --dry-run
    """
    from p2pledger.cli.trading.importing import Progress
    from p2pledger.services.ocf import import_package_sync

    report = import_package_sync(
        path,
        sending.directory,
        company=company,
        register=register,
        parties=_pairs("--party", party),
        isins=_pairs("--isin", isin),
        money=money or (),
        dry_run=dry_run,
        node=sending.node,
        timeout_s=sending.timeout,
        progress=Progress(),
        same_parties=same_parties,
        ignored_fields=ignore_field or (),
    )
    if sending.as_json:
        emit("p2pledger.cap_table_import/1", asdict(report))
    else:
        _print_import(report, dry_run=dry_run)
    if not (dry_run or report.is_complete):
        raise SystemExit(1)


def _print_import(report: Report, *, dry_run: bool) -> None:
    for prefix, lines in (("warning", report.warnings), ("not kept", report.omitted)):
        for line in lines:
            print(f"{prefix}: {line}")
    print(table(("class", "asset"), report.classes.items()))
    summary = f"{counted(len(report.parties), 'stakeholder')}; {report.entered:,} of {report.entries:,} entries"
    if dry_run:
        print(f"dry run: {report.company} has {summary} to enter; nothing was sent")
    elif report.is_complete:
        print(f"{report.company} is on the ledger: {summary} were new")
    else:
        print(
            table(("draft", "has yet to sign"), [(draft, "; ".join(names)) for draft, names in report.drafts.items()])
        )
        print("NOT COMPLETE: each signer runs 'p2pledger draft sign ID WHO'. Then import again.")


@command
def export_package(
    company: CompanyArgument,
    path: Annotated[Path, typer.Argument(help="A new folder, or NAME.zip.")],
    query: CurrentQuery,
) -> None:
    """Export a company with its whole history in the Open Cap Table Format 1.2.

    \b
    Example: p2pledger captable export "Acme Holdings Limited" acme.zip
    """
    from p2pledger.services import ocf

    done, _ = _with_client(query, company, lambda client, of: ocf.export_package(client, of, path))
    if query.as_json:
        emit("p2pledger.cap_table_export/1", {"path": str(path), **asdict(done)})
    else:
        print(f"wrote {path}: {counted(len(done.files), 'file')} from {done.entries:,} entries of the journal")
