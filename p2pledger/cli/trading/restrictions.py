"""p2pledger company restrictions show, and company sale list and show: restricted shares and their sales."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import command, counted, echo, list_command, print_list, short_id
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import Query, WhoArgument, emit_response, time_text

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.restrictions import SaleLine

_NEXT_STEPS: Mapping[str, str] = {
    "offered": "the buyer may 'accept'; either side may 'cancel'",
    "company_decides": "the company may 'approve', 'cancel' or 'buy', as far as it has these rights",
    "investors_decide": "investors may 'buy' or 'tag', as far as they have these rights",
    "holders_consent": "holders may 'consent'; the buyer may 'cancel'",
}


def _print_facts(facts: Mapping[str, object]) -> None:
    print("\n".join(f"{name:<19}{text}" for name, text in facts.items() if text))


@command
def terms(asset: Annotated[str, typer.Argument(metavar="ASSET", help="The restricted share.")], query: Query) -> None:
    """Show the transfer restrictions of a share, and the version that an amendment replaces."""
    from p2pledger.client.api.features.restrictions import to_restrictions
    from p2pledger.primitives.names import asset_id

    answer, names = query.read(lambda client, _: client.restrictions(asset_id(asset)))
    if query.as_json:
        emit_response("restrictions", answer)
        return
    row = to_restrictions(answer.statement, names)
    company, investors = f"within {counted(row.company_days, 'day')}", f"within {counted(row.investor_days, 'day')}"
    refusers = [f"the company {company}"] * row.company_refusal + [f"investors {investors}"] * row.investor_refusal
    approvers = f"{row.threshold} of {', '.join(row.representatives)}" if row.threshold else "the depository"
    _print_facts(
        {
            "share": row.asset,
            "version": row.version,
            "company": row.company,
            "founders": ", ".join(row.founders),
            "amended by": f"the company with {approvers}",
            "sales are paid in": row.money,
            "approval": f"by the company {company}" * row.needs_approval,
            "first refusal": ", then ".join(refusers),
            "tag-along": f"on founders' sales, {investors}" * row.tag_along,
            "lock-up": row.locked_until_ms and f"until {time_text(row.locked_until_ms)}",
            "founders' lock-up": row.founders_locked_until_ms and f"until {time_text(row.founders_locked_until_ms)}",
            "drag-along": row.drag_majority and f"by {row.drag_majority} of the outstanding shares",
            "floor price": row.floor_price and f"{row.floor_price:,f}",
            "issuable": row.issuable and f"{row.issuable:,f} shares, of which {row.delivered:,f} are used",
            "agreed drag-along": row.takeover and f"corporate action {row.takeover}",
        }
    )


@list_command
def sales(who: WhoArgument, query: Query) -> None:
    """List the open sales and drag-alongs by a party, to it, or on which it may have a right."""
    from p2pledger.client.api.features.restrictions import fetch_sales, to_sale

    answer, names = query.read(lambda client, names: fetch_sales(client, account_named_by(names, who)))
    if query.as_json:
        emit_response("sales", answer)
        return
    lines = [to_sale(line, names) for line in answer.statement.lines]
    print_list(
        lines,
        ("sale", lambda line: short_id(bytes.fromhex(line.id))),
        ("seller", lambda line: line.seller or "all holders"),
        ("buyer", lambda line: line.buyer),
        (">quantity", lambda line: f"{line.quantity:,f}"),
        ("share", lambda line: line.asset),
        (">price", lambda line: f"{line.price:,f}"),
        ("(money)", lambda line: line.money),
        ("status", lambda line: line.status.replace("_", " ")),
        ("until", lambda line: time_text(line.deadline_ms)),
        is_quiet=True,
    )
    echo(f"{counted(len(lines), 'sale')} at height {answer.height}")


@command
def show(
    sale: Annotated[str, typer.Argument(metavar="SALE", help="The sale's identifier, or a unique prefix of it.")],
    query: Query,
) -> None:
    """Show a sale or a drag-along: its terms, its status and its deadline."""
    from p2pledger.client.api.features.restrictions import resolve_sale, to_sale
    from p2pledger.engine.rpc.connection import RequestFailed

    async def fetch(client: Queries, _: Names) -> tuple[Viewed[SaleLine], str]:
        found = await resolve_sale(client, sale)
        if found.statement.action:
            with suppress(RequestFailed):  # The action may have retired before the sale.
                merger = (await client.reorganisation(found.statement.action)).statement
                return found, f"{merger.status}: {merger.next}"
        return found, ""

    (answer, takeover), names = query.read(fetch)
    if query.as_json:
        emit_response("sale", answer)
        return
    line = to_sale(answer.statement, names)
    _print_facts(
        {
            line.kind.replace("_", "-"): line.id,
            "seller": line.seller or "all holders",
            "buyer": line.buyer,
            "quantity": f"{line.quantity:,f} {line.asset}",
            "price": f"{line.price:,f} {line.money}",
            "rights": ", ".join(line.rights).replace("_", " "),
            "status": line.status.replace("_", " "),
            "obstacle": line.note,
            "deadline": line.deadline_ms and time_text(line.deadline_ms),
            "consent": line.needed and f"{line.consenting:,f} shares of {line.needed:,f} needed",
            "sold": line.sold and f"{line.sold:,f}",
            "corporate action": line.action,
            "takeover": takeover,
        }
    )
    if line.status in _NEXT_STEPS:
        echo(f"With 'p2pledger company sale', {_NEXT_STEPS[line.status]}.")
