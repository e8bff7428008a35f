"""Show the corporate actions of an asset, and the entitlements of a party."""

from __future__ import annotations

from typing import TYPE_CHECKING

from p2pledger.cli.options import SecurityArgument
from p2pledger.cli.output import counted, echo, list_command, print_list
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import PublicQuery, Query, WhoArgument, day_text, emit_response, time_text, who_text

if TYPE_CHECKING:
    from p2pledger.primitives.responses.views import ActionLine, IncomeLine


@list_command
def actions(
    asset: SecurityArgument,
    query: PublicQuery,
) -> None:
    """List an asset's corporate actions, with their dates and next steps.

    \b
    Example: p2pledger asset action list CND100000017@CSDC
    """
    from p2pledger.primitives.names import asset_id, asset_text
    from p2pledger.primitives.responses.reorganisations import status_text
    from p2pledger.primitives.text.amounts import amount_text

    named = asset_id(asset)
    answer, _ = query.read(lambda client, names: client.actions(named), asset=named)
    if query.as_json:
        emit_response("actions", answer)
        return

    def money(line: ActionLine, amount: int) -> str:
        return f"{amount_text(amount, line.money_decimals)} {asset_text(line.money)}"

    def terms(line: ActionLine) -> str:
        if not line.amount:  # A reorganisation: ``next`` has its terms.
            return ""
        rate = f" at {line.rate}" if line.rate else ""
        return f"{money(line, line.amount)} for {amount_text(line.per, line.decimals)}{rate}"

    lines = answer.statement.lines
    print_list(
        lines,
        ("id", lambda line: line.action.hex()),
        ("what", lambda line: line.kind),
        ("-pays", terms),
        ("+>pays", lambda line: amount_text(line.amount, line.money_decimals)),
        ("+money", lambda line: asset_text(line.money)),
        ("+>per", lambda line: amount_text(line.per, line.decimals)),
        ("+rate", lambda line: line.rate),
        ("record date", lambda line: day_text(line.record_day)),
        ("paid from", lambda line: time_text(line.pay_ms)),
        (">due", lambda line: amount_text(line.due, line.money_decimals)),
        (">paid", lambda line: amount_text(line.paid, line.money_decimals)),
        ("(status)", lambda line: status_text(line.status, line.next)),
        ("next", lambda line: line.next),
        is_quiet=True,
    )
    echo(f"{counted(len(lines), 'corporate action')} of {asset} at height {answer.height}")


@list_command
def income(who: WhoArgument, query: Query) -> None:
    """List the announced, unpaid interest and dividends on a party's holdings.

    \b
    Example: p2pledger party income broker-2
    """
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    answer, names = query.read(lambda client, names: client.income(account_named_by(names, who)))
    if query.as_json:
        emit_response("income", answer)
        return

    def units(line: IncomeLine) -> str:
        return f"{amount_text(line.units, line.decimals)} {names.asset_label(line.asset)}"

    lines = answer.statement.lines
    print_list(
        lines,
        ("account", lambda line: who_text(names, line.account)),
        ("-holds", units),
        ("+>holds", lambda line: amount_text(line.units, line.decimals)),
        ("+asset", lambda line: asset_text(line.asset)),
        ("+>due", lambda line: amount_text(line.amount, line.money_decimals)),
        ("+money", lambda line: asset_text(line.money)),
        ("->is due", lambda line: f"{amount_text(line.amount, line.money_decimals)} {asset_text(line.money)}"),
        ("paid from", lambda line: time_text(line.pay_ms)),
        ("(basis)", lambda line: "fixed" if line.is_fixed else "as of now"),
        ("next", lambda line: line.next),
        is_quiet=True,
    )
    echo(f"{counted(len(lines), 'payment')} for {who} at height {answer.height}")
