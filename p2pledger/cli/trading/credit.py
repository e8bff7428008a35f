"""p2pledger market credit: show limits and committed positions, and run pre-trade checks."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.output import command, counted, echo, emit, list_command, print_list
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import CurrentQuery, Query, WhoArgument, emit_response, time_text, who_text
from p2pledger.client.api.reading.paging import fetch_all_pages

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.credit import ChecksAnswer, LimitLine, Limits


app = typer.Typer(help="Credit lines, limits and committed positions.", no_args_is_help=True)

_ADVICE: Final = {
    "ok": "This check is only advisory. For a guarantee, the venue reserves the units: p2pledger market credit reserve",
    "holding": "The account has too few free units and no credit line: p2pledger market credit set-limit",
    "commitment": "Too few of the units committed to the venue remain: p2pledger market credit commit",
    "credit_line": "Too little of the credit line remains. Settlement frees it, or the broker can raise it",
    "venue_limit": "Too little of the venue's limit remains. Settlement frees it, or the venue can raise it",
    "restricted": "A regulatory order applies to the account or the asset, the member is expelled, or the asset "
    "cannot be traded",
    "not_authorised": "The account has not authorised the venue: p2pledger market venue authorise",
    "venue_off": "The depository has not enabled the venue for this asset: p2pledger market venue enable",
    "unknown": "The account or the asset does not exist",
}


@app.command()
@list_command
def show(
    who: Annotated[str, typer.Argument(metavar="[WHO]", help="A party or an account; by default all.")] = "",
    *,
    query: Query,
) -> None:
    """List a party's limits and committed positions, and their use. It includes limits that the party has granted.

    \b
    Example: p2pledger market credit show broker-1
    """

    from p2pledger.primitives.text.amounts import amount_text

    async def fetch(client: Queries, names: Names) -> Viewed[Limits]:
        party = account_named_by(names, who) if who else b""
        return await fetch_all_pages(partial(client.limits, party))

    answer, names = query.read(fetch)
    if query.as_json:
        emit_response("credit.show", answer)
        return

    def figure(name: str) -> tuple[str, Callable[[LimitLine], str]]:
        return f">{name}", lambda line: amount_text(getattr(line, name), line.decimals)

    lines = answer.statement.lines
    print_list(
        lines,
        ("kind", lambda line: line.kind),
        ("account", lambda line: who_text(names, line.account)),
        ("with", lambda line: who_text(names, line.grantor)),
        ("asset", lambda line: names.asset_label(line.asset)),
        *map(figure, ("limit", "used", "available", "reserved", "peak", "freed")),
        ("ends", lambda line: time_text(line.ends_ms) if line.is_active else "ended"),
        is_quiet=True,
    )
    echo(f"{counted(len(lines), 'limit')} at height {answer.height}")


@app.command()
@command
def check(
    who: WhoArgument,
    asset: Annotated[str, typer.Argument(metavar="ASSET", help="The asset to deliver: the security, or the cash.")],
    amount: Annotated[str, typer.Argument(metavar="AMOUNT", help="The amount, in units of the asset.")],
    venue: Annotated[str, typer.Option("--venue", metavar="NAME", help="The venue of the trade.")],
    query: CurrentQuery,
) -> None:
    """Check before a trade that an account can deliver at a venue. Exit code 1 if it cannot.

    \b
    Example: p2pledger market credit check broker-2 CNY@ICBC 10125.50 --venue VENUE-A
    """
    from p2pledger.client.access.remote import require_asset
    from p2pledger.primitives.names import asset_id, asset_text
    from p2pledger.primitives.responses.credit import CheckVerdict
    from p2pledger.primitives.text.amounts import amount_text, parse_amount

    named = asset_id(asset)

    async def fetch(client: Queries, names: Names) -> ChecksAnswer:
        units = parse_amount(amount, require_asset(names.decimals, named), asset)
        account = account_named_by(names, who)
        return await client.check_trades(account_named_by(names, venue), [account], [named], [units])

    answer, names = query.read(fetch)
    verdict, available, decimals = (
        CheckVerdict(answer.verdicts[0]).name.lower(),
        answer.available[0],
        names.decimals[named],
    )
    if query.as_json:
        emit(
            "p2pledger.credit.check/1",
            {"height": answer.height, "verdict": verdict, "available": available, "decimals": decimals},
        )
    else:
        reported = "ok" if verdict == "ok" else f"no ({verdict})"
        print(f"{reported}: {amount_text(available, decimals)} {asset_text(named)} available at height {answer.height}")
        echo(_ADVICE[verdict])
    if verdict != "ok":
        raise SystemExit(1)
