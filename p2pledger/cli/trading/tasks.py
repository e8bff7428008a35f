"""List the pending tasks of a party, and reconciliation breaks between registers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.layout import ABOUT_TASKS
from p2pledger.cli.output import Column, counted, echo, list_command, listing, print_list
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import (
    PublicQuery,
    Query,
    WhoArgument,
    day_text,
    emit_response,
    plain_of,
    time_text,
    who_text,
)

if TYPE_CHECKING:
    from p2pledger.primitives.responses.views import BreakLine


@list_command
def tasks(who: WhoArgument, query: Query) -> None:
    """List the actions that a party must take and the restrictions on it, most urgent first.

    \b
    Example: p2pledger party tasks broker-2
    """
    answer, names = query.read(lambda client, names: client.tasks(account_named_by(names, who)))
    if query.as_json:
        emit_response("tasks", answer)
        return
    lines = answer.statement.lines
    print_list(
        lines,
        ("task", lambda line: line.what.replace("_", "-")),
        ("account", lambda line: who_text(names, line.account)),
        ("about", lambda line: line.sentence),
        ("until", lambda line: time_text(line.deadline_ms)),
        ("id", lambda line: plain_of(line.reference)),
    )
    for kinds, hint in ABOUT_TASKS.items():
        if any(line.what in kinds.split() for line in lines):
            echo(hint)
    echo(f"{counted(len(lines), 'task')} for {who} at height {answer.height}, {time_text(answer.statement.time_ms)}")


@list_command
def breaks(
    asset: Annotated[str, typer.Option("--asset", help="Only this mirror asset, such as CND100000017@CCDC.")] = "",
    with_closed: Annotated[bool, typer.Option("--all", help="Include resolved breaks.")] = False,
    *,
    query: PublicQuery,
) -> None:
    """List the mirrors whose total differed from their external register's at the last reconciliation.

    \b
    Example: p2pledger asset link breaks
    """
    from p2pledger.primitives.names import asset_id

    named = asset_id(asset) if asset else b""
    answer, _ = query.read(lambda client, names: client.breaks(named, with_closed=with_closed))
    if query.as_json:
        emit_response("breaks", answer)
        return
    lines = answer.statement.lines
    print_list(lines, *_break_columns(), is_quiet=True)
    echo(f"{counted(len(lines), 'break')} at height {answer.height}")


def break_table(lines: Sequence[BreakLine]) -> str:
    """Return a table of the mirrors with a break, with both totals and the start of the break."""
    return listing(lines, *_break_columns())


def _break_columns() -> tuple[Column[BreakLine], ...]:
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    def difference(line: BreakLine) -> str:
        sign = "+" if line.held > line.stated else "-"
        return sign + amount_text(abs(line.held - line.stated), line.decimals)

    return (
        ("mirror", lambda line: asset_text(line.asset)),
        ("since", lambda line: day_text(line.since_day)),
        ("last stated", lambda line: day_text(line.day)),
        (">register outside", lambda line: amount_text(line.stated, line.decimals)),
        (">on the ledger", lambda line: amount_text(line.held, line.decimals)),
        (">difference", difference),
        ("(status)", lambda line: "open" if line.is_open else "closed"),
    )
