"""p2pledger market venue: show the outcomes of the instructions that venues submitted."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import LimitOption
from p2pledger.cli.output import echo, list_command, print_list, wants_csv
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import Query, emit_response, reference_of
from p2pledger.cli.trading.instructions import instruction_columns, instruction_pages

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.views import ReasonLine, VenueReport


venue_app = typer.Typer(help="Authorise trading venues, and report their instructions.", no_args_is_help=True)


@venue_app.callback()
def venue_callback() -> None:
    """Authorise trading venues, and report their instructions."""


@venue_app.command("report")
@list_command
def venue_report(
    venue: Annotated[str, typer.Argument(help="The venue's name.")],
    after: Annotated[str, typer.Option("--after", metavar="ID", help="Start the page after this instruction.")] = "",
    limit: LimitOption = 100,
    *,
    query: Query,
) -> None:
    """List the outcomes of a venue's instructions, with reason codes.

    \b
    Example: p2pledger market venue report VENUE-A
    """
    from p2pledger.primitives.names import asset_text

    behind = reference_of("after", after) if after else b""
    lines: list[ReasonLine] = []

    async def fetch(client: Queries, names: Names) -> Viewed[VenueReport]:
        account = account_named_by(names, venue)
        if not query.as_json:
            lines.extend((await instruction_pages(client, b"", account, "", behind, limit)).statement.lines)
        return await client.venue_report(account, after=behind, limit=limit)

    answer, names = query.read(fetch, lists="instructions")
    found = answer.statement
    has_more = len(found.lines) == limit < found.settled + found.failing + found.pending + found.cancelled
    cursor = found.lines[-1].id.hex() if has_more else ""
    if query.as_json:
        emit_response("venue.report", answer, next=cursor)
        return
    print_list(lines, *instruction_columns(names))
    if cursor and not wants_csv():
        echo(f"more: --after {cursor}")
    counts = (("settled", found.settled), ("failing", found.failing), ("pending", found.pending))
    echo(", ".join(f"{count:,} {what}" for what, count in (*counts, ("cancelled", found.cancelled))))
    switched = ", ".join(f"{asset_text(line.asset)} {'on' if line.is_on else 'off'}" for line in found.assets)
    echo(f"switched: {switched or 'for no asset'}")
