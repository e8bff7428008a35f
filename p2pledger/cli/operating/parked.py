"""p2pledger party parked: list the scheduled tasks that the ledger has parked after a fault."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from p2pledger.cli.output import counted, echo, list_command, print_list
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import Query, WhoArgument, emit_response, time_text, who_text
from p2pledger.client.api.reading.paging import fetch_all_pages

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.faults import ParkedTasks


@list_command
def parked(who: WhoArgument, query: Query) -> None:
    """List a party's scheduled tasks that are parked after a fault. An operator sees all of them.

    \b
    Example: p2pledger party parked broker-1
    """

    async def fetch(client: Queries, names: Names) -> Viewed[ParkedTasks]:
        party = account_named_by(names, who)
        return await fetch_all_pages(partial(client.parked_tasks, party))

    answer, names = query.read(fetch)
    if query.as_json:
        emit_response("parked", answer)
        return
    lines = answer.statement.lines
    print_list(
        lines,
        ("kind", lambda line: line.kind),
        ("due", lambda line: time_text(line.due_ms)),
        (">height", lambda line: str(line.parked_height)),
        ("parties", lambda line: ", ".join(who_text(names, each) for each in line.parties)),
        ("task", lambda line: line.task.hex()),
        is_quiet=True,
    )
    if lines:
        echo("'p2pledger party retry-task --by WHO --task TASK' runs one again; the nodes log 'fault_contained'")
    echo(f"{counted(len(lines), 'parked task')} for {who} at height {answer.height}")
