"""p2pledger account orders: show regulatory orders, and the effect of each regulatory power."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import Column, command, emit, list_command, print_list
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import Query, plain_of, state_of, time_text, who_text

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.views import OrderLine, OrderRecord, OrderRecords


orders_app = typer.Typer(help="Regulatory orders.", no_args_is_help=True)


@orders_app.command("table")
@command
def orders_table(as_json: JsonOption = False) -> None:
    """Print the effect of each order power on each bucket.

    \b
    Example: p2pledger account orders table
    """
    from p2pledger.market.conditions.powers import TABLE, render

    if as_json:
        cells = [
            {"bucket": bucket.name.lower(), "power": power.name.lower(), "outcome": outcome.words}
            for (bucket, power), outcome in TABLE.items()
        ]
        emit("p2pledger.orders.table/1", {"cells": cells})
    else:
        print(render())


@orders_app.command("list")
@list_command
def orders_list(
    query: Query,
    party: Annotated[str, typer.Option("--party", help="Only orders that name this party or apply to everybody.")] = "",
) -> None:
    """List regulatory orders, with their status and appeals.

    \b
    Example: p2pledger account orders list
    """
    from p2pledger.primitives.responses.views import OrderRecords

    async def fetch(client: Queries, names: Names) -> Viewed[OrderRecords]:
        who = account_named_by(names, party) if party else b""
        answer = await client.order_records(party=who)
        lines, after = list(answer.statement.lines), answer.statement.next
        while after:
            page = (await client.order_records(after=after, party=who)).statement
            lines, after = [*lines, *page.lines], page.next
        return replace(answer, statement=OrderRecords(tuple(lines), b""))

    answer, names = query.read(fetch, lists="orders")
    records = answer.statement.lines
    if query.as_json:
        beside = ("entered_ms", "ended_ms", "lifts", "lifted_by")
        reported = [
            {**plain_of(each.line), **{name: plain_of(getattr(each, name)) for name in beside}} for each in records
        ]
        emit("p2pledger.orders.list/1", {**state_of(answer), "lines": reported})
        return
    print_list(sorted(records, key=lambda each: each.entered_ms), *_columns(names, records))


def _columns(names: Names, records: Sequence[OrderRecord]) -> tuple[Column[OrderRecord], ...]:
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    orders = {each.line.id: each.line for each in records}

    def over(each: OrderRecord) -> str:
        lifted = orders.get(each.lifts)
        if lifted is not None:
            return f"{lifted.rule}, {lifted.power.replace('_', ' ')} of {subject(lifted)}"
        return subject(each.line)

    def subject(line: OrderLine) -> str:
        return who_text(names, line.party or line.account) or "everybody"

    def amount(line: OrderLine) -> str:
        if line.power == "release":
            return ""
        return amount_text(line.quantity, names.decimals.get(line.asset, 0)) if line.quantity else "everything"

    def asset(line: OrderLine) -> str:
        return "" if line.power == "release" else asset_text(line.asset) if line.asset else "every asset"

    def status(each: OrderRecord) -> str:
        lifting = orders.get(each.lifted_by)
        return each.line.status if lifting is None else f"{each.line.status} by {lifting.rule}"

    return (
        ("order", lambda each: each.line.rule),
        ("made", lambda each: time_text(each.entered_ms)),
        ("power", lambda each: each.line.power.replace("_", " ")),
        ("over", over),
        ("asset", lambda each: asset(each.line)),
        ("-how much", lambda each: amount(each.line)),
        ("+>quantity", lambda each: amount(each.line)),
        ("by", lambda each: f"{who_text(names, each.line.authority)}, {who_text(names, each.line.approver)}"),
        ("until", lambda each: time_text(each.line.expires_ms)),
        ("status", status),
        ("id", lambda each: each.line.id.hex()),
        (">appeals", lambda each: each.line.appeals),
    )
