"""Show a reorganisation, and what a party would receive from the announced ones."""

from __future__ import annotations

from decimal import Decimal
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import counted, echo, list_command, print_list
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import PublicQuery, Query, WhoArgument, emit_response, time_text, who_text

if TYPE_CHECKING:
    from collections.abc import Iterable

    from p2pledger.primitives.responses.reorganisations import AssetAmount


def _amounts(amounts: Iterable[AssetAmount]) -> str:
    from p2pledger.primitives.names import asset_text

    return ", ".join(f"{Decimal(each.amount):,f} {asset_text(each.asset)}" for each in amounts) or "nothing"


@list_command
def show(
    action: Annotated[str, typer.Argument(metavar="ID", help="The reorganisation's identifier, or a unique prefix.")],
    query: PublicQuery,
) -> None:
    """Show a reorganisation: its options, elections, funding and progress.

    \b
    Example: p2pledger asset action show 5c1f9e02
    """
    from p2pledger.client.api.features.reorganisations import resolve_reorganisation
    from p2pledger.primitives.responses.reorganisations import status_text

    answer, names = query.read(lambda client, _: resolve_reorganisation(client, action))
    if query.as_json:
        emit_response("reorganisation", answer)
        return
    found = answer.statement
    print_list(
        found.options,
        (">option", lambda line: str(line.option)),
        ("terms", lambda line: line.terms),
        ("(default)", lambda line: "default" if line.is_default else ""),
        (">elected", lambda line: line.elected),
    )
    status = status_text(found.status, found.next)
    echo(f"{found.kind.replace('_', ' ')} of {names.asset_label(found.asset)}, {status}: {found.next}")
    by, needs = who_text(names, found.by), _amounts(found.needs)
    if found.status == "announced" and found.needs:
        echo(f"{by} must provide about {needs}. Trades and elections change this; it lapses if anything is missing")
    elif found.needs and found.status != "withdrawn":
        echo(f"{by} {'had to provide' if found.status == 'lapsed' else 'provides'} {needs}")


@list_command
def outturns(who: WhoArgument, query: Query) -> None:
    """List a party's elections, and what announced reorganisations would bring it.

    \b
    Example: p2pledger asset action outturns broker-2
    """
    from p2pledger.client.api.features.reorganisations import fetch_outturns

    answer, names = query.read(lambda client, names: fetch_outturns(client, account_named_by(names, who)))
    if query.as_json:
        emit_response("outturns", answer)
        return
    lines = answer.statement.lines
    print_list(
        lines,
        ("account", lambda line: who_text(names, line.account)),
        ("what", lambda line: line.kind),
        (">units", lambda line: line.units),
        ("asset", lambda line: names.asset_label(line.asset)),
        ("option", lambda line: str(line.option or "default")),
        ("become", lambda line: _amounts(line.receives)),
        ("at", lambda line: time_text(line.effective_ms)),
        ("id", lambda line: line.action.hex()),
        is_quiet=True,
    )
    echo(f"{counted(len(lines), 'outturn')} for {who} at height {answer.height}")
