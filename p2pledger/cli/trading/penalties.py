"""p2pledger market penalties: show a market's penalty rates for settlement fails, and the penalties of a party."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import counted, echo, list_command, print_list, short_id
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import Query, WhoArgument, day_text, emit_response, plain_of, who_text
from p2pledger.client.api.reading.paging import fetch_all_pages

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.fails import FailRules, PenaltyDetails


app = typer.Typer(help="Set and list penalties for settlement fails.", no_args_is_help=True)


@app.command("list")
@list_command
def listed(who: WhoArgument, query: Query) -> None:
    """List the daily penalties that a party pays and receives. A venue sees the penalties on its trades.

    \b
    Example: p2pledger market penalties list broker-1
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    async def fetch(client: Queries, names: Names) -> Viewed[PenaltyDetails]:
        party = account_named_by(names, who)
        return await fetch_all_pages(
            partial(client.penalty_details, party), key=lambda line: (line.penalty.day, line.penalty.reference)
        )

    reader = query.reader or RemoteNetwork(query.directory).member_if_local(who)  # Others see no sub-accounts.
    answer, names = replace(query, reader=reader).read(fetch, lists="penalties")
    if query.as_json:
        flat = [{**line.pop("penalty"), **line} for line in plain_of(answer.statement.lines)]
        emit_response("penalties.list", answer, lines=flat)
        return
    print_list(
        answer.statement.lines,
        ("day", lambda line: day_text(line.penalty.day)),
        ("-trade", lambda line: line.own_reference or line.penalty.reference or short_id(line.penalty.instruction)),
        ("+instruction", lambda line: line.penalty.instruction.hex()),
        ("+reference", lambda line: line.penalty.reference),
        ("from", lambda line: who_text(names, line.penalty.debtor)),
        ("to", lambda line: who_text(names, line.penalty.creditor)),
        ("+>late", lambda line: amount_text(line.penalty.quantity, line.penalty.decimals)),
        ("+asset", lambda line: asset_text(line.penalty.asset)),
        (
            "->late",
            lambda line: (
                f"{amount_text(line.penalty.quantity, line.penalty.decimals)} {names.asset_label(line.penalty.asset)}"
            ),
        ),
        (
            ">value",
            lambda line: amount_text(line.penalty.value, line.penalty.money_decimals) if line.penalty.value else "",
        ),
        (
            ">rate",
            lambda line: (
                line.penalty.rate if line.penalty.rate_days == 1 else f"{line.penalty.rate}/{line.penalty.rate_days}"
            ),
        ),
        (
            ">penalty",
            lambda line: amount_text(line.penalty.amount, line.penalty.money_decimals) if line.penalty.value else "",
        ),
        ("(money)", lambda line: asset_text(line.penalty.money)),
        ("status", lambda line: line.penalty.status),
        ("-", lambda line: "late matching" if line.cause == "late_matching" else ""),
        ("+cause", lambda line: line.cause),
        ("+own_reference", lambda line: line.own_reference),
        is_quiet=True,
    )
    lines, accounts = [line.penalty for line in answer.statement.lines], set(answer.statement.accounts)
    for money, decimals in sorted({(line.money, line.money_decimals) for line in lines}):
        pays = [line for line in lines if line.money == money and line.debtor in accounts]
        gets = [line for line in lines if line.money == money and line.creditor in accounts]
        paid, got = (amount_text(sum(line.paid for line in side), decimals) for side in (pays, gets))
        owes, due = (amount_text(sum(line.amount - line.paid for line in side), decimals) for side in (pays, gets))
        echo(f"{asset_text(money)}: paid {paid}, owes {owes}; received {got}, is owed {due}")
    echo(f"{counted(len(lines), 'penalty', 'penalties')} of {who} at height {answer.height}")


@app.command()
@list_command
def rules(
    calendar: Annotated[str, typer.Argument(metavar="CALENDAR", help="The calendar of the market.")], query: Query
) -> None:
    """Show a market's penalty rates, retries and buy-in day. 'p2pledger market penalties set-rules' sets them.

    \b
    Example: p2pledger market penalties rules XETRA
    """
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.notation.parser import parse_field
    from p2pledger.primitives.schema.fields import Text

    async def fetch(client: Queries, names: Names) -> Viewed[FailRules]:
        return await client.fail_rules(parse_field(Text("calendar", 1, 16), calendar, names))

    answer, names = query.read(fetch)
    if query.as_json:
        emit_response("penalties.rules", answer)
        return
    found = answer.statement
    publishers = ", ".join(who_text(names, each) for each in found.publishers)
    print(f"set by     {who_text(names, found.owner)}")
    print(f"paid in    {asset_text(found.money)}")
    print(f"prices     from {publishers}, at most {counted(found.greatest_age, 'day')} old")
    print(f"cash rate  {found.cash_rate} a year")
    print(f"retries    every {counted(found.retry_minutes, 'minute') if found.retry_minutes else 'business day'}")
    print(f"buy-in     {'after ' + counted(found.buy_in_days, 'business day') if found.buy_in_days else 'none'}\n")
    print_list(
        found.categories,
        ("category", lambda line: line.category),
        (">a day", lambda line: line.rate),
        ("CFI", lambda line: line.cfi),
        ("securities", lambda line: ", ".join(map(asset_text, line.securities))),
    )
