"""p2pledger market obligation list: list the open debts of a party, and the debts to it."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from p2pledger.cli.output import counted, echo, list_command, print_list, short_id
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import Query, WhoArgument, emit_response, time_text, who_text
from p2pledger.client.api.reading.paging import fetch_all_pages

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.obligations import Obligations


@list_command
def obligations(who: WhoArgument, query: Query) -> None:
    """List a party's payables and receivables. The ledger collects them from the debtor's free units.

    To close one yourself: p2pledger market obligation pay, set-off or write-off.

    \b
    Example: p2pledger market obligation list broker-1
    """
    from decimal import Decimal

    async def fetch(client: Queries, names: Names) -> Viewed[Obligations]:
        party = account_named_by(names, who)
        return await fetch_all_pages(partial(client.obligations, party))

    answer, names = query.read(fetch)
    if query.as_json:
        emit_response("obligations", answer)
        return
    lines = answer.statement.lines
    print_list(
        lines,
        ("since", lambda line: time_text(line.since_ms)),
        ("debtor", lambda line: who_text(names, line.debtor)),
        ("creditor", lambda line: who_text(names, line.creditor) + " (for a customer)" * line.is_for_customer),
        (">amount", lambda line: f"{Decimal(line.amount):,f}"),
        ("(asset)", lambda line: names.asset_label(line.asset)),
        ("cause", lambda line: f"{line.cause.replace('_', ' ')} {_source(line.reference)}"),
        ("obligation", lambda line: line.obligation.hex()),
        is_quiet=True,
    )
    echo(f"{counted(len(lines), 'open obligation')} of {who} at height {answer.height}")


def _source(reference: bytes) -> str:
    """Name the object that a debt arose from: a market by its name, any other by the start of its identifier."""
    if reference[16:].startswith(b"netting "):
        return reference[:16].rstrip(b"\0").decode(errors="replace")
    return short_id(reference, 8)
