"""p2pledger party permissions: show permissions, and the rule that grants or denies each."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.output import command
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import PublicQuery, emit_response

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names


permissions_app = typer.Typer(help="Set and explain permissions.", no_args_is_help=True)


@permissions_app.callback()
def permissions() -> None:
    """Set and explain permissions."""


@permissions_app.command("explain")
@command
def permissions_explain(
    who: Annotated[str, typer.Option("--who", help="A party's name, or an account.")],
    what: Annotated[str, typer.Option("--what", help="An operation, such as describe.")],
    asset: Annotated[str, typer.Option("--asset", help="The operation's asset, such as CND100000017@CCDC.")] = "",
    amount: Annotated[str, typer.Option("--amount", help="The operation's amount of that asset.")] = "",
    *,
    query: PublicQuery,
) -> None:
    """Explain whether a party may send an operation. It shows the deciding rule. Exit code 1 if the party may not.

    \b
    Example: p2pledger party permissions explain --who CSDC --what describe --asset CND100000017@CCDC
    """
    from p2pledger.primitives.names import asset_id
    from p2pledger.primitives.notation.values import operation_kind
    from p2pledger.primitives.text.amounts import parse_amount

    kind = operation_kind(what)
    named = asset_id(asset) if asset else b""

    async def fetch(client: Queries, names: Names) -> Viewed[Any]:
        units = parse_amount(amount, names.decimals.get(named, 0), asset) if amount else 0
        return await client.explain(account_named_by(names, who), kind.code, named, units)

    answer, _ = query.read(fetch)
    found = answer.statement
    if query.as_json:
        emit_response("permissions.explain", answer)
    else:
        print(f"{'allowed' if found.is_allowed else 'refused'} by: {found.rule}")
        print(f"  {found.why}")
        print(f"  {found.name or who} has the roles: {', '.join(found.roles) or 'none'}")
        for line in found.weighed:
            print(f"  permission {line.name} ({line.effect}): {line.why_not or 'applies'}")
    if not found.is_allowed:
        raise SystemExit(1)
