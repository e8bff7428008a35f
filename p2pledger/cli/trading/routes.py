"""p2pledger market offer pay: a payment across currencies, by the cheapest route over standing offers."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.output import command, echo, emit, listing, short_id
from p2pledger.cli.shared.approvals import find_repeated_request, report_request
from p2pledger.cli.shared.names import known_names
from p2pledger.cli.shared.sending import Ending, Sending, find_repeated, report_ending
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.api.features.routes import Route


@command
def pay(
    payer: Annotated[str, typer.Argument(metavar="FROM", help="The payer.")],
    payee: Annotated[str, typer.Argument(metavar="TO", help="The payee.")],
    asset: Annotated[str, typer.Argument(help="The asset that must arrive, such as USD@ICBC.")],
    amount: Annotated[str, typer.Argument(help="The amount that must arrive.")],
    source: Annotated[str, typer.Option("--source", metavar="ASSET", help="The asset that the payer spends.")],
    at_most: Annotated[str, typer.Option("--at-most", metavar="AMOUNT", help="The most that the payer spends.")] = "",
    quote: Annotated[bool, typer.Option("--quote", help="Only show the route and its cost.")] = False,
    offers: Annotated[
        list[str] | None, typer.Option("--offer", metavar="ID", help="Use only this offer; may be repeated.")
    ] = None,
    reference: Annotated[str, typer.Option(help="A text of up to 64 bytes for the payee.")] = "",
    *,
    sending: Sending,
) -> None:
    """Pay in another currency, by the cheapest route over standing offers. It settles as a whole or not at all.

    \b
    Example: p2pledger market offer pay broker-1 broker-2 USD@ICBC 100 --source CNY@ICBC --at-most 730
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork, require_asset
    from p2pledger.client.api.drafting.approvals import ApprovalRequest
    from p2pledger.client.api.features.routes import fetch_route, payment_digest
    from p2pledger.primitives.chain.transactions import Transfer
    from p2pledger.primitives.market.approvals import MAX_STEP_OPERATIONS
    from p2pledger.primitives.names import asset_id
    from p2pledger.primitives.notation.values import Names, parse_scalar
    from p2pledger.primitives.text.amounts import parse_amount

    if not (at_most or quote):
        raise InvalidInput("a payment needs --at-most", hint="--quote shows its cost", code="usage")
    if quote and (sending.draft is not None or sending.for_approval or sending.simulate):
        raise InvalidInput("--quote cannot be used with --draft, --for-approval or --simulate", code="usage")
    remote, spent, paid = RemoteNetwork(sending.directory), asset_id(source), asset_id(asset)
    accounts = remote.consortium.account(payer), remote.consortium.account(payee)
    text = parse_scalar(Transfer.form[-1], reference, Names())

    async def find() -> tuple[Route | Ending | ApprovalRequest, bytes]:
        async with remote.connect(remote.member_if_local(payer), sending.node) as client:
            names = await known_names(client, remote)
            decimals, spent_decimals = (require_asset(names.decimals, each) for each in (paid, spent))
            transfer = Transfer(*accounts, paid, parse_amount(amount, decimals, asset), text)
            limit = parse_amount(at_most, spent_decimals, source) if at_most else None
            digest = payment_digest(transfer)
            if not quote and (first := await find_repeated(client, remote, sending.once, digest, payer)):
                return first, digest
            if sending.for_approval:
                if request := await find_repeated_request(client, remote, sending.once, digest, payer):
                    return request, digest
            return await fetch_route(client, names, transfer, spent, limit, offers or ()), digest

    route, digest = trio.run(find)
    if isinstance(route, Ending):
        report_ending(route, sending.as_json)
        return
    if isinstance(route, ApprovalRequest):
        report_request(route, sending.as_json)
        return
    if sending.for_approval and len(route.operations) > MAX_STEP_OPERATIONS:
        what = f"the route takes {len(route.steps)} offers, but a request for approval holds {MAX_STEP_OPERATIONS - 1}"
        raise InvalidInput(what, hint="Pay in parts, or have your colleagues sign a --draft", code="too_large")
    if not sending.as_json:
        _print_route(route)
    if not quote:
        sending.send(remote, [payer], [], lambda _: route.operations, call_digest=digest, route=_to_json(route))
    elif sending.as_json:
        emit("p2pledger.route/1", _to_json(route))


def _print_route(route: Route) -> None:
    if route.steps:
        print(
            listing(
                route.steps,
                ("offer", lambda step: short_id(bytes.fromhex(step.offer))),
                ("maker", lambda step: step.maker),
                (">lots", lambda step: f"{step.lots:,}"),
                (">pays", lambda step: f"{step.pays_amount:,f} {step.pays}"),
                (">gets", lambda step: f"{step.gets_amount:,f} {step.gets}"),
            )
        )
    print(f"cost  {route.cost:,f} {route.source}")
    for asset, amount in route.surplus.items():
        print(f"the payer keeps  {amount:,f} {asset}")
    if not route.is_exhaustive:
        echo("The search was cut short, so a cheaper route may exist.")


def _to_json(route: Route) -> dict[str, Any]:
    steps = [
        {**asdict(step), "pays_amount": f"{step.pays_amount:f}", "gets_amount": f"{step.gets_amount:f}"}
        for step in route.steps
    ]
    surplus = {asset: f"{amount:f}" for asset, amount in route.surplus.items()}
    totals = {"source": route.source, "cost": f"{route.cost:f}", "surplus": surplus}
    return {**totals, "steps": steps, "is_exhaustive": route.is_exhaustive}
