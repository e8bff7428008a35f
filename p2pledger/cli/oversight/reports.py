"""p2pledger report: trades, venues, fails, exposure, and regulatory transaction reports."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import command, counted, echo
from p2pledger.cli.shared.report_options import FromOption, Report, Source, ToOption, plain, print_lines
from p2pledger.cli.shared.views import AtOption
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.oversight.reports.valued_exposure import ValuedReport


app = typer.Typer(help="Report trades, venues, fails and exposure.", no_args_is_help=True)

AssetOption = Annotated[str, typer.Option("--asset", help="Only this ISIN, or ISIN@REGISTER.")]
PartyOption = Annotated[str, typer.Option("--party", metavar="NAME", help="Only rows in which this party is one side.")]


def _party(source: Source, text: str) -> bytes:
    from p2pledger.oversight.reports.names import find_party

    return find_party(source.read.books, text) if text else b""


def _assets(source: Source, text: str) -> bytes:
    from p2pledger.oversight.reports.names import find_assets

    return find_assets(source.read.books, text) if text else b""


@app.command()
@command
def feed(
    asset: AssetOption = "",
    venue: Annotated[str, typer.Option("--venue", metavar="NAME", help="Only the trades of this venue.")] = "",
    party: PartyOption = "",
    first: FromOption = "",
    last: ToOption = "",
    *,
    report: Report,
) -> None:
    """List the settled trades of all venues.

    \b
    Example: p2pledger report feed --asset CND100000017 --from 2026-03-02 --csv
    """
    from p2pledger.oversight.reports.trades import SettledTrade, trades

    form = report.form
    with report.opened(first, last) as source:
        assets, of_venue, side = _assets(source, asset), _party(source, venue), _party(source, party)
        lines = trades(source.past, source.read, source.after, asset=assets, venue=of_venue, party=side)
        about = {"after_height": source.after, **source.about}
        print_lines(form, "report.feed", about, SettledTrade, lines, ("height", "trade_day", "way", "id", "part"))


@app.command()
@command
def venues(first: FromOption = "", last: ToOption = "", *, report: Report) -> None:
    """Show how long each venue waits for outcomes.

    The figures are the median and the 99th percentile, in seconds, until the node knows that an instruction has settled
    or first failed. They are measured both from its entry and from its due time.

    \b
    Example: p2pledger report venues --from 2026-03-02
    """
    from p2pledger.oversight.reports.venues import VenueTimes, venue_times

    form = report.form
    with report.opened(first, last) as source:
        lines = venue_times(source.past, source.read, source.after)
        print_lines(form, "report.venues", {"after_height": source.after, **source.about}, VenueTimes, lines)


@app.command("fails")
@command
def settlement_fails(
    each: Annotated[bool, typer.Option("--each", help="List each instruction instead of totals.")] = False,
    first: FromOption = "",
    last: ToOption = "",
    *,
    report: Report,
) -> None:
    """Total settlement fails by party, reason and age.

    Without --from it covers instructions that are still failing. With --from it also covers fails that have since
    settled late or been cancelled.

    \b
    Examples: p2pledger report fails --at 2026-03-02
              p2pledger report fails --from 2026-03-01 --to 2026-03-31 --each
    """
    from p2pledger.oversight.reports.fails import Fail, FailGroup, fails, grouped

    form = report.form
    with report.opened(first, last) as source:
        after = source.after if first else None
        found, about = fails(source.past, source.read, after), {"after_height": after, **source.about}
        if each:
            print_lines(form, "report.fails.each", about, Fail, found, ("securities",))
        else:
            print_lines(form, "report.fails", about, FailGroup, grouped(found))


@app.command()
@command
def exposure(
    asset: AssetOption = "",
    party: PartyOption = "",
    at: AtOption = "",
    *,
    report: Report,
    money: Annotated[str, typer.Option("--in", metavar="MONEY", help="Value all assets in this money.")] = "",
    publisher: Annotated[
        list[str] | None, typer.Option("--publisher", metavar="NAME", help="Whose prices count; may be repeated.")
    ] = None,
    max_age: Annotated[int, typer.Option("--max-age", min=0, metavar="DAYS", help="Older prices are stale.")] = 5,
    group: Annotated[
        str, typer.Option("--group", metavar="party|direct|ultimate", help="Add up by parent company.")
    ] = "party",
    graph: Annotated[Path | None, typer.Option("--graph", metavar="FILE", help="Also draw it, as an SVG file.")] = None,
) -> None:
    """Show the exposure between counterparties.

    With --in it is valued in one money. Assets without a current price are named, and left out of the sums.

    \b
    Examples: p2pledger report exposure --party broker-1 --at 2026-03-02
              p2pledger report exposure --in CNY@ICBC --publisher VENUE-A --group ultimate --graph exposure.svg
    """
    from p2pledger.engine.storage.files import write_output
    from p2pledger.oversight.reports.exposure import Exposure, exposures
    from p2pledger.oversight.reports.exposure_graph import captions_of, exposure_svg
    from p2pledger.oversight.reports.valued_exposure import valued_exposure

    form = report.form
    if not money and (publisher or graph or group != "party" or max_age != 5):
        hint = "Add one such as --in CNY@ICBC"
        raise InvalidInput(
            "--publisher, --max-age, --group and --graph need a currency to value in", hint=hint, code="usage"
        )
    with report.opened("", at) as source:
        lines = exposures(source.read, party=_party(source, party), asset=_assets(source, asset))
        if not money:
            print_lines(form, "report.exposure", source.about, Exposure, lines)
            return
        whose, unit = [_party(source, each) for each in publisher or ()], _assets(source, money)
        valued = valued_exposure(source.read, lines, unit, publishers=whose, max_age_days=max_age, grouping=group)
        if graph is not None:
            about = (
                f"at {source.about['time']}{'' if source.about['whole_market'] else f', as {report.reader} sees it'}"
            )
            write_output(graph, exposure_svg(valued, captions_of(valued, about)).encode())
            echo(escape_invisible(f"wrote {graph}"))
        _print_valued(form, source, valued)


def _print_valued(form: str, source: Source, report: ValuedReport) -> None:
    from p2pledger.oversight.reports.prices import Price
    from p2pledger.oversight.reports.valued_exposure import GroupMember, ValuedExposure

    beside = {name: value for name, value in plain(report).items() if name != "lines"}
    about = {**source.about, "is_complete": report.is_complete, **beside}
    print_lines(form, "report.exposure.valued", about, ValuedExposure, report.lines)
    parts = ("Inside groups", ValuedExposure, report.inside), ("Parties", GroupMember, report.members)
    for title, kind, lines in (*parts, (f"Prices in {beside['money']}", Price, report.prices)):
        if lines and form == "table":
            print(f"\n{title}")
            print_lines(form, "", {}, kind, lines)
    if unvalued := [f"{plain(each.asset)} ({each.status})" for each in report.prices if each.price is None]:
        echo(f"the sums leave out assets without a current price: {', '.join(unvalued)}")


@app.command()
@command
def transactions(
    party: Annotated[str, typer.Option("--party", metavar="NAME", help="The firm whose trades are reported.")] = "",
    asset: AssetOption = "",
    mic: Annotated[
        list[str] | None, typer.Option("--mic", metavar="VENUE=MIC", help="A venue's ISO 10383 code; may be repeated.")
    ] = None,
    only_fields: Annotated[
        bool, typer.Option("--fields", help="List all 65 fields, and whether the ledger knows each.")
    ] = False,
    first: FromOption = "",
    last: ToOption = "",
    *,
    report: Report,
    supplement: Annotated[
        Path | None, typer.Option("--supplement", help="A CSV file with the fields that only the firm knows.")
    ] = None,
) -> None:
    """Fill the fields of a MiFIR transaction report.

    The fields are those of RTS 22. The ledger knows only some, and --supplement adds the others.

    \b
    Examples: p2pledger report transactions --party broker-1 --mic VENUE-A=XSHG --csv
              p2pledger report transactions --fields
    """
    from p2pledger.engine.storage.files import read_bounded
    from p2pledger.oversight.reports.names import party_text
    from p2pledger.oversight.reports.trades import SettledTrade, trades
    from p2pledger.oversight.reports.transaction_report import (
        FIELDS,
        ReportedTrade,
        ReportField,
        transaction_report,
        without_financing,
    )
    from p2pledger.oversight.reports.transaction_supplement import (
        INDICATOR_COLUMNS,
        CompletedTrade,
        completed_report,
    )
    from p2pledger.primitives.market.instruments import is_valid_mic
    from p2pledger.primitives.text.saved_text import decode_text
    from p2pledger.services.iso20022.financing import financing_test

    form = report.form
    if only_fields:
        print_lines(form, "report.transactions.fields", {}, ReportField, FIELDS)
        return
    own = None
    if supplement is not None:
        from p2pledger.services.importing.supplement import read_supplement

        if not supplement.is_file():
            raise InvalidInput(f"there is no file {supplement}", code="no_file")
        own = read_supplement(decode_text(read_bounded(supplement), str(supplement)), str(supplement))
    with (
        report.opened(first, last) as source,
        financing_test(report.directory, source.past.genesis.network_id) as is_financing,
    ):
        mics = {}
        for given in mic or ():
            venue, _, code = given.rpartition("=")
            if not venue or not is_valid_mic(code):
                raise InvalidInput(
                    f"{given!r} is not a venue with a MIC", hint="Write it as VENUE-A=XSHG", code="usage"
                )
            mics[party_text(source.read.known, _party(source, venue))] = code
        firm, unknown = _party(source, party), tuple(field for field in FIELDS if field.known == "no")
        assets = _assets(source, asset)
        about = {"after_height": source.after, **source.about, "unknown_fields": plain(unknown)}

        def settled() -> Iterator[SettledTrade]:
            found = trades(source.past, source.read, source.after, asset=assets, party=firm)
            return without_financing(source.past, source.read, found, is_financing)

        if own is not None:
            # The first pass only checks, so that a refused supplement leaves no part of a report.
            deque(completed_report(source.read, settled(), own, party=firm, mics=mics), maxlen=0)
            about |= {"unused_rows": own.unused, "not_debt": sorted(own.not_debt)}
            completed = completed_report(source.read, settled(), own, party=firm, mics=mics)
            print_lines(form, "report.transactions", about, CompletedTrade, completed, flags=INDICATOR_COLUMNS)
            if unused := own.unused:
                named = ", ".join(key[:60] for key in unused[:10])
                echo(escape_invisible(f"{counted(len(unused), 'row')} of {supplement} met no trade, such as {named}"))
            if own.not_debt:
                echo(f"field 35 is for debt only, and was left out for {counted(len(own.not_debt), 'trade')}")
            return
        lines = transaction_report(source.read, settled(), party=firm, mics=mics)
        print_lines(form, "report.transactions", about, ReportedTrade, lines)
        echo(f"the ledger cannot know fields {', '.join(str(field.number) for field in unknown)}; --fields says why")
