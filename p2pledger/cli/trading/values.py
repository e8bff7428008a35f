"""p2pledger market values: list a publisher's prices and rates."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import counted, echo, list_command, print_list
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import Query, WhoArgument, emit_response, time_text
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.primitives.text.dates import day_text

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.values import PublishedValues


@list_command
def values(
    who: WhoArgument,
    query: Query,
    name: Annotated[str, typer.Option(help="Only the values with this name.", show_default=False)] = "",
) -> None:
    """List a publisher's prices and rates, with their currencies and corrections.

    \b
    Example: p2pledger market values CSDC --name SHIBOR-3M
    """

    async def fetch(client: Queries, names: Names) -> Viewed[PublishedValues]:
        fetch_page = partial(client.published_values, account_named_by(names, who), name)
        return await fetch_all_pages(fetch_page, key=lambda line: (line.name, -line.day))

    answer, _ = query.read(fetch)
    if query.as_json:
        emit_response("values", answer)
        return
    lines = answer.statement.lines
    print_list(
        lines,
        ("name", lambda line: line.name),
        ("date", lambda line: day_text(line.day)),
        (">value", lambda line: line.value),
        ("currency", lambda line: line.currency),
        ("published", lambda line: time_text(line.published_ms) if line.published_ms else ""),
        ("corrected from", lambda line: "; ".join(f"{each.value} ({each.reason})" for each in line.superseded)),
        is_quiet=True,
    )
    echo(f"{counted(len(lines), 'value')} of {who} at height {answer.height}")
