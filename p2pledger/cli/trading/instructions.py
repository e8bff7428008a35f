"""p2pledger instruction: list and show settlement instructions, and preview their settlement."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.options import Common, JsonOption, LimitOption
from p2pledger.cli.output import (
    Column,
    command,
    echo,
    emit,
    lacks_text,
    list_command,
    listing,
    missing_text,
    print_list,
    print_refusal,
    print_rows,
    short_id,
    wants_csv,
)
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import (
    AtOption,
    LookOption,
    Query,
    day_text,
    emit_response,
    plain_of,
    read_view,
    reference_of,
    time_text,
    who_text,
)
from p2pledger.cli.trading.firm_trade import fetch_firm_trade, print_firm_trade
from p2pledger.client.api.preparing.own_sides import fetch_side_status
from p2pledger.client.api.preparing.places import fetch_place_of_trade, place_text
from p2pledger.client.api.preparing.references import resolve_instruction
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.firm_trade import FirmTrade
    from p2pledger.primitives.responses.matching import InstructionTerms, SideStatus, TradeBreaks
    from p2pledger.primitives.responses.views import (
        Forecast,
        InstructionLine,
        InstructionReasons,
        LegLine,
        ReasonLine,
        ReasonList,
        ShortLine,
    )


instruction_app = typer.Typer(help="Settlement instructions.", no_args_is_help=True)

_REFERENCES_AT_ONCE: Final = 250
InstructionArgument = Annotated[
    str,
    typer.Argument(
        metavar="INSTRUCTION", help="The instruction's reference, its identifier, or a unique prefix of the identifier."
    ),
]
ByOption = Annotated[str, typer.Option("--by", metavar="WHO", help="Only instructions that this party entered.")]


def instruction_columns(names: Names) -> tuple[Column[ReasonLine], ...]:
    return (
        ("instruction", lambda each: short_id(each.line.id)),
        ("by", lambda each: who_text(names, each.line.by)),
        ("counterparty", lambda each: who_text(names, each.line.counterparty)),
        ("reference", lambda each: each.line.reference),
        ("settles", lambda each: day_text(each.line.settle_day)),
        ("status", lambda each: status_text(each.line)),
        ("why", lambda each: reason_text(each.line.code, each.why)),
    )


async def instruction_pages(
    client: Queries, party: bytes, by: bytes, reference: str, after: bytes, limit: int
) -> Viewed[ReasonList]:
    """Return a page of instructions, or all pages for CSV."""
    lines: list[ReasonLine] = []
    while True:
        page = await client.instruction_list(party, by=by, reference=reference, after=after, limit=limit)
        lines += page.statement.lines
        if not (after := page.statement.next) or not wants_csv():
            return replace(page, statement=replace(page.statement, lines=tuple(lines)))


async def _queue_pages(client: Queries, party: bytes, only: str, after: bytes, limit: int) -> Viewed[ReasonList]:
    """Return up to ``limit`` trades of one of the desk's queues, or all for CSV."""
    from p2pledger.primitives.responses.open_trades import OpenTrades
    from p2pledger.primitives.responses.views import ReasonLine, ReasonList

    lines: list[ReasonLine] = []
    while True:
        room = limit if wants_csv() else limit - len(lines)
        page: Viewed[Any] = await client.view(OpenTrades, "open_trades", party, only, after, room)
        lines += [ReasonLine(each.line, each.why) for each in page.statement.lines]
        if not (after := page.statement.next) or (len(lines) >= limit and not wants_csv()):
            return replace(page, statement=ReasonList(tuple(lines), after))


async def _own_references(client: Queries, identifiers: Sequence[bytes]) -> dict[bytes, str]:
    """Return each instruction's own reference; empty if it has retired, or the node's release has none."""
    from p2pledger.primitives.responses.open_trades import OwnReferences

    found = dict.fromkeys(identifiers, "")
    for start in range(0, len(identifiers), _REFERENCES_AT_ONCE):
        some = tuple(identifiers[start : start + _REFERENCES_AT_ONCE])
        answer = await client.view(OwnReferences, "own_references", some)
        found.update(zip(some, answer.statement.references, strict=False))
    return found


def status_text(line: InstructionLine) -> str:
    """Return the most relevant of an instruction's three statuses."""
    if line.processing != "accepted":
        return "lacks legs" if line.processing == "pending" else line.processing
    return line.matching if line.settlement == "pending" else line.settlement


def reason_text(code: str, why: str) -> str:
    """Format a reason, such as ``DMON: the amounts differ, 10,125.50 against 10,152.50``; empty if there is none."""
    return ": ".join(filter(None, (code, why)))


@instruction_app.command("show")
@command
def instruction_show(
    identifier: InstructionArgument,
    common: Common,
    by: ByOption = "",
    who: Annotated[
        str,
        typer.Option("--for", metavar="WHO", help="Show the whole trade as this party sees it; by default its sender."),
    ] = "",
    reader: LookOption = "",
    at: AtOption = "",
) -> None:
    """Show an instruction and its whole trade.

    That includes its status, history, affirmations and legs.

    \b
    Example: p2pledger instruction show T-1
    """
    from dataclasses import replace

    from p2pledger.client.api.reading.labels import fetch_labels, identifiers_in
    from p2pledger.primitives.responses.charges import InstructionCharges
    from p2pledger.primitives.responses.matching import NO_PLACE
    from p2pledger.primitives.text.amounts import amount_text

    own, place, charges = "", NO_PLACE, InstructionCharges()
    status: SideStatus | None = None
    trade: FirmTrade | None = None
    labels: dict[bytes, str] = {}

    async def query(client: Queries, names: Names) -> Viewed[InstructionReasons]:
        nonlocal own, status, place, charges, trade
        maker, account = (account_named_by(names, each) if each else b"" for each in (by, who))
        wanted = await resolve_instruction(client, names, identifier, by=maker, either_side=True)
        answer, own = await client.instruction_reasons(wanted), (await _own_references(client, [wanted]))[wanted]
        status, place = await fetch_side_status(client, wanted), await fetch_place_of_trade(client, wanted)
        charges = (await client.instruction_charges(wanted)).statement
        trade = await fetch_firm_trade(client, wanted, account)
        if not common.as_json:  # Allocations and added charges have accounts that the instruction lacks.
            labels.update(await fetch_labels(client, identifiers_in((trade, charges))))
        return answer

    answer, names = read_view(common.directory, common.node, query, reader, at=at)
    names = replace(names, labels={**labels, **names.labels})
    reasons = answer.statement
    found, line = reasons.told, reasons.told.line
    if common.as_json:
        more = {"why": reasons.why, "sides": plain_of(reasons.sides), "short": plain_of(reasons.short)}
        more |= {"place_of_trade": plain_of(place), "charges": plain_of(charges), "trade": plain_of(trade)}
        emit_response(
            "instruction.show", answer, found, **more, own_reference=own, side=plain_of(status) if status else None
        )
        return
    print(f"instruction  {line.id.hex()}")
    if line.reference:
        print(f"reference    {line.reference}")
    if own:
        print(f"own ref.     {escape_invisible(own)}")
    with_whom = who_text(names, line.counterparty) or "all"
    print(f"by           {who_text(names, line.by)} ({found.origin}), with {with_whom}")
    if where := place_text(place):
        print(f"place        {escape_invisible(where)}")
    print(f"processing   {line.processing}")
    print(f"matching     {line.matching}{f' with {found.pair.hex()[:16]}' if found.pair else ''}")
    if status and status.state in ("linked", "conflicting", "rejected"):
        print(f"side         {status.state}{f', trade {status.trade.hex()[:16]}' if status.trade else ''}")
    elif status and status.links:
        print(f"linked sides {', '.join(each.hex()[:16] for each in status.links)}")
    print(f"settlement   {line.settlement}")
    if why := reason_text(line.code, reasons.why):
        print(f"why          {why}")
    days = f"traded {day_text(found.trade_day)}, settles {day_text(line.settle_day)}"
    print(f"days         {days} {found.calendar}".rstrip())
    for moment in found.moments:
        reported = f"height {moment.height}, {time_text(moment.time_ms)}" if moment.height else "not yet"
        print(f"{moment.name:<12} {reported}")
    if line.due_ms:
        print(f"next         {time_text(line.due_ms)}")
    for order in found.stopped_by:
        print(f"under        order {order.hex()}")
    print(f"legs digest  {found.digest.hex()} ({len(found.legs):,} of {found.legs_wanted:,} legs)")
    print()
    codes = {side.account: side.code for side in reasons.sides}
    short = {each.account: each for each in reasons.short}
    print(
        listing(
            found.participants,
            ("participant", lambda each: who_text(names, each.account)),
            ("", lambda each: "affirmed" if each.affirmed else "not affirmed"),
            ("its code", lambda each: codes.get(each.account, "")),
            ("", lambda each: "holds it" if each.holds and line.processing != "cancelled" else ""),
            ("", lambda each: "wants to cancel" if each.wants_to_cancel else ""),
            ("", lambda each: missing_text(x, names.asset_label(x.asset)) if (x := short.get(each.account)) else ""),
        )
    )
    print()
    number = count()
    columns: tuple[tuple[str, Callable[[LegLine], object]], ...] = (
        ("from", lambda leg: who_text(names, leg.giver)),
        ("to", lambda leg: who_text(names, leg.taker)),
        ("asset", lambda leg: names.asset_label(leg.asset)),
        (">amount", lambda leg: amount_text(leg.amount, leg.decimals)),
    )
    print(listing(found.legs, (">leg", lambda leg: next(number)), *columns))
    if charges.own or charges.added:
        kinds = iter(["own"] * len(charges.own) + ["added"] * len(charges.added))
        print()
        print(listing((*charges.own, *charges.added), ("charge", lambda leg: next(kinds)), *columns))
    if trade:
        print()
        print_firm_trade(trade, names)


@instruction_app.command("simulate")
@command
def instruction_simulate(
    identifier: InstructionArgument, common: Common, by: ByOption = "", reader: LookOption = "", at: AtOption = ""
) -> None:
    """Simulate settling an instruction at its due time. Exit code 1 if it would be refused.

    For a locked instruction the result is certain, unless a regulatory order intervenes.

    \b
    Example: p2pledger instruction simulate T-1 --by broker-1
    """
    from p2pledger.client.api.reading.labels import fetch_refusal_labels
    from p2pledger.primitives.reasons import Reason, refusing_rule_name
    from p2pledger.primitives.responses.labels import label_assets

    short: list[ShortLine] = []
    labels: dict[bytes, str] = {}

    async def query(client: Queries, names: Names) -> Viewed[Forecast]:
        maker = account_named_by(names, by) if by else b""
        wanted = await resolve_instruction(client, names, identifier, by=maker, either_side=True)
        stated = await client.forecast(wanted)
        if stated.statement.code == Reason.INSUFFICIENT_FREE:
            short.extend((await client.instruction_reasons(wanted)).statement.short)
        labels.update(await fetch_refusal_labels(client, stated.statement.rule, short))
        return stated

    answer, _ = read_view(common.directory, common.node, query, reader, at=at)
    found = answer.statement
    if common.as_json:
        emit_response("instruction.simulate", answer, short=plain_of(tuple(short)))
    else:
        sure = "will" if found.is_locked else "would, as things are now,"
        end = "settle" if found.code == 0 else f"be refused: {Reason(found.code).title}"
        print(f"it {sure} {end} at {time_text(found.time_ms)}")
        if found.code:
            rule = label_assets(refusing_rule_name(found.code, found.rule, "settle"), labels.get)
            print_refusal(found.code, rule, "settle", [lacks_text(line, labels) for line in short])
    if found.code:
        raise SystemExit(1)


@instruction_app.command("list")
@list_command
def instruction_list(
    who: Annotated[
        str, typer.Option("--party", metavar="WHO", help="Only instructions in which this party takes part.")
    ] = "",
    after: Annotated[str, typer.Option("--after", metavar="ID", help="Start the page after this instruction.")] = "",
    limit: LimitOption = 100,
    *,
    common: Common,
    by: ByOption = "",
    reference: Annotated[
        str, typer.Option("--reference", metavar="TEXT", help="Only instructions with this reference.")
    ] = "",
    only: Annotated[
        str,
        typer.Option(
            "--only",
            metavar="QUEUE",
            help="Only the party's open trades in this queue: breaks, affirm, unmatched, fails, held, cancellations, "
            "approvals or open.",
        ),
    ] = "",
    reader: LookOption = "",
    at: AtOption = "",
) -> None:
    """List instructions with their status and reason.

    \b
    Example: p2pledger instruction list --party broker-1
    """
    from p2pledger.primitives.errors import InvalidInput

    behind, own = reference_of("after", after) if after else b"", dict[bytes, str]()
    if only and (not who or by or reference):
        raise InvalidInput("--only needs --party, and takes neither --by nor --reference", code="usage")

    async def query(client: Queries, names: Names) -> Viewed[ReasonList]:
        party, maker = (account_named_by(names, each) if each else b"" for each in (who, by))
        if only:
            page = await _queue_pages(client, party, only, behind, limit)
        else:
            page = await instruction_pages(client, party, maker, reference, behind, limit)
        own.update(await _own_references(client, [each.line.id for each in page.statement.lines]))
        return page

    answer, names = read_view(common.directory, common.node, query, reader, at=at, lists="instructions")
    found = answer.statement
    if common.as_json:
        lines = [{**plain_of(x.line), "why": x.why, "own_reference": own[x.line.id]} for x in found.lines]
        emit_response("instruction.list", answer, lines=lines)
        return
    columns = dict(instruction_columns(names))
    if wants_csv():
        columns["own reference"] = lambda each: own[each.line.id]
    else:
        columns["reference"] = lambda each: each.line.reference or own[each.line.id]
    print_list(found.lines, *columns.items())
    if only == "approvals":
        echo("New instructions that await approval are in 'p2pledger account approval list'")
    if found.next:
        echo(f"more: --after {found.next.hex()}")


@instruction_app.command("breaks")
@list_command
def instruction_breaks(who: Annotated[str, typer.Argument(metavar="WHO", help="The party.")], query: Query) -> None:
    """List near matches, with both sides' values.

    \b
    Example: p2pledger instruction breaks broker-1
    """
    from p2pledger.primitives.responses.labels import labelled_differences

    async def fetch(client: Queries, names: Names) -> Viewed[TradeBreaks]:
        return await fetch_all_pages(partial(client.trade_breaks, account_named_by(names, who)))

    def name(terms: InstructionTerms) -> str:
        return terms.own_reference or terms.reference or short_id(terms.id)

    answer, names = query.read(fetch)
    if query.as_json:
        emit_response("instruction.breaks", answer)
        return
    rows = []
    for line in sorted(answer.statement.lines, key=lambda line: name(line.ours)):
        differences = labelled_differences(
            line, lambda each: "" if wants_csv() else names.account_label(each), names.asset_label
        )
        values = [(each.field.replace("_day", " date"), each.ours, each.theirs) for each in differences]
        for each in [("duplicate", "unmatched", "affirmed")] * line.is_duplicate + values:
            rows.append((name(line.ours), who_text(names, line.theirs.by), name(line.theirs), *each))
    print_rows(("instruction", "counterparty", "its instruction", "field", "ours", "theirs"), rows)
    if rows:
        echo(
            "The side that is wrong runs 'p2pledger instruction correct', or imports its corrected file with --correct"
        )


@instruction_app.command("codes")
@list_command
def instruction_codes(as_json: JsonOption = False) -> None:
    """List the ISO 20022 reason codes, and their meanings.

    \b
    Example: p2pledger instruction codes
    """
    from p2pledger.market.features.settlement.views.reasons import MEANINGS

    if as_json:
        emit("p2pledger.instruction.codes/1", {"codes": dict(MEANINGS)})
    else:
        print_rows(("code", "meaning"), MEANINGS.items())
