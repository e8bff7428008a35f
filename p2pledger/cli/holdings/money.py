"""p2pledger money: show the money supply and its backing."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from p2pledger.cli.output import Column, echo, list_command, listing, print_list
from p2pledger.cli.shared.views import PublicQuery, emit_response

money_app = typer.Typer(help="Authorise and attest money, and pay across banks.", no_args_is_help=True)


@money_app.callback()
def money() -> None:
    """Authorise and attest money, and pay across banks."""


@money_app.command("supply")
@list_command
def money_supply(
    query: PublicQuery, totals: Annotated[bool, typer.Option("--totals", help="Only the totals by currency.")] = False
) -> None:
    """Show base money and bank money, its backing, and totals.

    --csv lists the monies, or with --totals the totals.

    \b
    Example: p2pledger money supply
    """
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    answer, _ = query.read(lambda client, names: client.money_supply())
    if query.as_json:
        emit_response("money.supply", answer)
        return
    total_columns: tuple[Column[Any], ...] = (
        ("currency", lambda line: line.currency),
        (">base money", lambda line: amount_text(line.base, line.decimals)),
        (">of it reserves", lambda line: amount_text(line.reserves, line.decimals)),
        (">bank money", lambda line: amount_text(line.bank_money, line.decimals)),
        (">held by the public", lambda line: amount_text(line.held_by_public, line.decimals)),
        ("(note)", lambda line: "authorised money only" if line.only_authorised else ""),
    )
    if totals:
        print_list(answer.statement.totals, *total_columns)
        return
    print_list(
        answer.statement.lines,
        ("asset", lambda line: asset_text(line.asset)),
        ("kind", lambda line: line.kind),
        ("of", lambda line: line.bank_name),
        (">circulating", lambda line: amount_text(line.circulating, line.decimals)),
        (">attested", lambda line: amount_text(line.attested, line.decimals) if line.as_of_ms else ""),
        (">reserves", lambda line: amount_text(line.reserves, line.decimals) if line.kind == "bank" else ""),
        (">waiting", lambda line: amount_text(line.waiting, line.decimals) if line.waiting else ""),
        (
            "(note)",
            lambda line: ", ".join(["quarantined"] * line.is_quarantined + ["does not count"] * (not line.counts)),
        ),
    )
    print(f"\n{listing(answer.statement.totals, *total_columns)}")
    echo(f"at height {answer.height}")
