"""p2pledger market board list and negotiations: the postings of the over-the-counter board."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import counted, echo, list_command, print_list, short_id
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import Query, WhoArgument, emit_response, time_text, who_text

if TYPE_CHECKING:
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.board import Postings


@list_command
def board(
    security: Annotated[str, typer.Argument(metavar="[ASSET]", help="Only this security.", show_default=False)] = "",
    *,
    query: Query,
) -> None:
    """List the indications of interest and the requests for quotes that everybody may answer.

    \b
    Example: p2pledger market board list CND100000017@CSDC
    """
    from p2pledger.client.api.features.board import fetch_board

    _show("board", *query.read(lambda client, _: fetch_board(client, security)), query.as_json)


@list_command
def negotiations(who: WhoArgument, query: Query) -> None:
    """List the open indications, requests and firm quotes by a party or to it. The side is that of the author.

    \b
    Example: p2pledger market board negotiations broker-1
    """
    from p2pledger.client.api.features.board import fetch_negotiations

    answer, names = query.read(lambda client, names: fetch_negotiations(client, account_named_by(names, who)))
    _show("negotiations", answer, names, query.as_json)


def _show(view: str, answer: Viewed[Postings], names: Names, as_json: bool) -> None:
    from decimal import Decimal

    from p2pledger.primitives.names import asset_text

    if as_json:
        emit_response(view, answer)
        return

    def number(text: str) -> str:
        return text and f"{Decimal(text):,f}"

    lines = answer.statement.lines
    negotiated = (
        ("to", lambda line: ", ".join(who_text(names, each) for each in line.addressees) or "everybody"),
        (">lot", lambda line: number(line.lot)),
        ("origin", lambda line: short_id(line.origin)),
    )
    print_list(
        lines,
        ("posting", lambda line: short_id(line.posting)),
        ("kind", lambda line: line.kind.replace("_", "-")),
        ("by", lambda line: who_text(names, line.by)),
        ("side", lambda line: line.side),
        (">quantity", lambda line: number(line.quantity)),
        ("security", lambda line: asset_text(line.security)),
        (">price", lambda line: number(line.price)),
        ("(money)", lambda line: asset_text(line.money)),
        *(negotiated if view == "negotiations" else ()),
        ("expires", lambda line: time_text(line.expires_ms)),
        is_quiet=True,
    )
    echo(f"{counted(len(lines), 'posting')} at height {answer.height}")
