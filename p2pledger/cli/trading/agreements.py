"""p2pledger contract agree, service, list, status and portfolio: contracts on the ledger."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import asdict
from functools import partial
from itertools import product
from math import inf
from typing import TYPE_CHECKING, Annotated, Final, cast

import typer

from p2pledger.cli.output import Column, command, counted, echo, list_command, listing, print_list, print_rows
from p2pledger.cli.shared.approvals import request_approval
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.risks import AcceptRiskOption, risk_scope
from p2pledger.cli.shared.sending import Sending
from p2pledger.cli.shared.views import Query, WhoArgument, emit_response, read_view, who_text
from p2pledger.cli.trading.contract_files import (
    AssumeOption,
    FileArgument,
    ledger_calendars,
    print_flows,
    read_terms,
    sheet_text,
    values_of,
)
from p2pledger.cli.trading.contract_texts import DocumentOption, WriteTextOption, with_text
from p2pledger.cli.trading.market import AllRegistersOption, send_operation
from p2pledger.client.api.preparing.references import resolve_identifier

if TYPE_CHECKING:
    from collections.abc import Callable

    from p2pledger.client.api.client import Client
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.market.contracts.observed import Observed
    from p2pledger.market.contracts.running import Event
    from p2pledger.market.contracts.schedules import BusinessDays
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.views import ContractLine, Contracts


PublishersOption = Annotated[
    list[str] | None,
    typer.Option(
        "--publisher", metavar="NAME", help="A publisher of prices and rates; repeat it to add fallbacks, in order."
    ),
]
_MARGIN_AGE_DAYS: Final = 5


def _default_age(sending: Sending, reader: str) -> int:
    """Return the default of ``--greatest-age``: 0 if the network's rules would apply it to fixings."""
    from p2pledger.client.api.sending.clocks import SigningClock
    from p2pledger.primitives.chain.versions import Gate

    async def fixings_wait(client: Queries, _: Names) -> bool:
        return await SigningClock(client).is_in_force(Gate.FIXINGS_WAIT_FOR_THEIR_DAY)

    is_for_margin_only, _ = read_view(sending.directory, sending.node, fixings_wait, reader)
    return _MARGIN_AGE_DAYS if is_for_margin_only else 0


@command
def agree(
    file: FileArgument,
    by: Annotated[
        str, typer.Option("--by", metavar="NAME", help="The member from whose perspective the terms are written.")
    ],
    other: Annotated[str, typer.Option("--with", metavar="NAME", help="The counterparty.")],
    publishers: PublishersOption = None,
    greatest_age: Annotated[
        int | None,
        typer.Option(
            "--greatest-age",
            min=0,
            max=10_000,
            help="The maximum age of a value for margin and close-outs, in days; by default 5. "
            "Before rules version 10 it applies to fixings too, and is by default 0.",
        ),
    ] = None,
    *,
    sending: Sending,
    write_text: WriteTextOption = None,
    document: DocumentOption = None,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Enter into a contract between two members, with the terms in a file. The ledger then makes its payments.

    Its currencies are ledger assets, such as CNY@ICBC. Both members sign, either with their keys in the directory or on
    their own machines, with --draft. A repeat with the same contractID and terms is refused, from either side.

    \b
    Example: p2pledger contract agree loan.json --by broker-1 --with broker-2
    """
    import os

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.checks.repeats import require_not_agreed
    from p2pledger.client.api.preparing.private_salts import with_private_salts
    from p2pledger.client.api.preparing.register_calendars import confirm_contract_calendar
    from p2pledger.primitives.chain.versions import Gate
    from p2pledger.primitives.market.contracts import AgreeContract
    from p2pledger.primitives.market.repeats import with_derived_salt

    remote, terms = RemoteNetwork(sending.directory), read_terms(file)
    if terms.given.get("initialExchangeDate", terms.statusDate + 1) <= terms.statusDate:
        echo("initialExchangeDate is not after statusDate: the ledger treats the principal as already paid")
    one, two, *believed = (remote.consortium.account(name) for name in (by, other, *(publishers or ())))
    reader = remote.member_if_local(by) or remote.member_if_local(other)
    if greatest_age is None:
        greatest_age = _default_age(sending, reader) if publishers else _MARGIN_AGE_DAYS
    operation = AgreeContract(one, two, os.urandom(16), terms.encode(), tuple(believed), greatest_age)
    operation = cast("AgreeContract", with_derived_salt(operation))
    salted, _ = read_view(
        sending.directory,
        sending.node,
        lambda client, _: with_private_salts(cast("Client", client), [operation]),
        reader,
    )
    operation = cast("AgreeContract", salted[0])
    identifier = operation.id.hex()
    with risk_scope(accept_risk):
        read_view(
            sending.directory, sending.node, lambda client, _: confirm_contract_calendar(client, operation), reader
        )
    if not Gate.CONTRACTS_AGREED_ONCE.applies(remote.consortium.genesis.rules):
        read_view(sending.directory, sending.node, lambda client, _: require_not_agreed(client, operation), reader)
    if write_text or document:
        sign = partial(with_text, operation=operation, path=write_text, document=document)
        operation, _ = read_view(sending.directory, sending.node, lambda client, _: sign(client), reader)
    if sending.for_approval:

        async def build(client: Client) -> list[list[AgreeContract]]:
            return [[operation]]

        # A repeat returns the first request, whose contract has another salt. An executed one has no operations.
        request = request_approval(remote, build, sending.node, sending.timeout, sending.as_json, once=sending.once)
        identifier = next((each.id.hex() for each in request.operations if isinstance(each, AgreeContract)), "")
    else:
        ending = sending.send(remote, [by, other], [], lambda decimals: [operation], contract=identifier)
        if ending and ending.first:
            identifier = ending.first.made
    if identifier:
        echo(f"contract {identifier}, terms {terms.hash.hex()}")


@command
def service(
    file: FileArgument,
    asset: Annotated[str, typer.Option("--asset", help="The bond, such as CND100000017@CSDC.")],
    by: Annotated[str, typer.Option("--by", metavar="NAME", help="The bond's issuer, whose account is debited.")],
    per: Annotated[str, typer.Option("--per", metavar="UNITS", help="The number of units to which the terms refer.")],
    record_days: Annotated[
        int | None,
        typer.Option("--record-days", min=1, max=30, help="Business days from record date to payment; at first 1."),
    ] = None,
    rounding: Annotated[
        str | None, typer.Option("--rounding", help="Each coupon's rounding: down (at first), half_up or half_even.")
    ] = None,
    publishers: PublishersOption = None,
    greatest_age: Annotated[
        int | None,
        typer.Option(
            "--greatest-age",
            min=0,
            max=10_000,
            help="The days by which a rate may be older than its reset; at first 0.",
        ),
    ] = None,
    *,
    sending: Sending,
    accept_risk: AcceptRiskOption = None,
    all_registers: AllRegistersOption = False,
) -> None:
    """Let the ledger service a bond, with the terms in a file: coupons, instalments and redemption.

    The issuer and the bond's depository sign. 'p2pledger asset action list ASSET' shows the next payment.
    New terms for a serviced bond keep the options that are not given.

    \b
    Example: p2pledger contract service bond.json --asset CND100000017@CSDC --by CCDC --per 100 --all-registers
    """
    import json

    fields = {"by": by, "asset": asset, "per": per, "terms": read_terms(file).encode().hex()}
    options = {"record_days": record_days, "rounding": rounding, "greatest_age": greatest_age}
    fields |= {name: str(value) for name, value in options.items() if value is not None}
    if publishers:
        fields["publishers"] = json.dumps(list(filter(None, publishers)))
    with risk_scope(accept_risk):
        send_operation("service-bond", fields, None, **asdict(sending), all_registers=all_registers)


@list_command
def listed(who: WhoArgument, query: Query) -> None:
    """List a member's contracts and their next events.

    \b
    Example: p2pledger contract list broker-1
    """
    answer, names = _contracts_of(who, query)
    lines = answer.statement.lines
    if query.as_json:
        emit_response("contracts", answer)
        return

    print_list(lines, *_columns(names), is_quiet=True)
    echo(f"{counted(len(lines), 'contract')} of {who} at height {answer.height}")


@command
def status(
    identifier: Annotated[str, typer.Argument(metavar="ID", help="Its contractID, identifier or a unique prefix.")],
    assume: AssumeOption = None,
    *,
    query: Query,
) -> None:
    """Show a contract on the ledger: its terms, collateral and remaining cash flows.

    \b
    Example: p2pledger contract status ID
    """
    from p2pledger.market.contracts.observed import Observed
    from p2pledger.market.contracts.terms import Terms
    from p2pledger.primitives.errors import InvalidInput

    calendars: dict[str, BusinessDays] = {}

    async def fetch(client: Queries, names: Names) -> Viewed[Contracts]:
        calendars.update(await ledger_calendars(client))
        return await client.contract(await resolve_identifier(client, "contract", identifier))

    answer, names = query.read(fetch)
    if query.as_json:
        emit_response("contracts", answer)
        return
    [line] = answer.statement.lines
    terms = Terms.decode(line.terms)
    print(f"{sheet_text(terms)}\n")
    by, other = who_text(names, line.by), who_text(names, line.other)
    try:
        events = [
            event for event in _projected(line, Observed().assuming(values_of(assume)), calendars) if event.payoff
        ]
        print_flows(f"Cash flows to {by} from {other}", terms, events)
    except InvalidInput as error:
        echo(f"the remaining cash flows are not known: {error}")
    print(listing([line], *_columns(names)))


@list_command
def portfolio(
    who: WhoArgument,
    assume: AssumeOption = None,
    asset: Annotated[str, typer.Option("--asset", help="Only contracts that pay this asset, such as CNY@ICBC.")] = "",
    *,
    query: Query,
    first: Annotated[str, typer.Option("--from", metavar="DATE", help="Only payments on or after this date.")] = "",
    last: Annotated[str, typer.Option("--to", metavar="DATE", help="Only payments on or before this date.")] = "",
    min_payoff: Annotated[
        str, typer.Option("--min-payoff", metavar="AMOUNT", help="Only payoffs of at least this; outgoing is negative.")
    ] = "",
    max_payoff: Annotated[str, typer.Option("--max-payoff", metavar="AMOUNT", help="Only payoffs up to this.")] = "",
    flows: Annotated[bool, typer.Option("--flows", help="List each payment with its contract, not the sums.")] = False,
) -> None:
    """Sum the cash flows of a member's contracts by month, or search them by payoff.

    Give the rates and prices on which contracts depend with --assume. Contracts that cannot be projected are listed.

    \b
    Examples: p2pledger contract portfolio broker-1 --assume SHIBOR-3M=0.018
              p2pledger contract portfolio broker-1 --flows --to 2027-12-31 --max-payoff -1000000
    """
    from p2pledger.market.contracts.decimals import number_of
    from p2pledger.market.contracts.moments import DAY, moment_text
    from p2pledger.market.contracts.observed import Observed
    from p2pledger.market.contracts.sheets import amount_text
    from p2pledger.market.contracts.terms import Terms
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.responses.views import Contracts
    from p2pledger.primitives.text.typed_times import read_day

    first_day, last_day = _bounds(read_day, ("--from", first), ("--to", last))
    lowest, highest = _bounds(number_of, ("--min-payoff", min_payoff), ("--max-payoff", max_payoff))
    assumed = Observed().assuming(values_of(assume))
    calendars: dict[str, BusinessDays] = {}
    answer, _ = _contracts_of(who, query, calendars)
    accounts = answer.statement.accounts
    sums: dict[tuple[str, str], list[int]] = defaultdict(lambda: [0, 0])
    found, unknown, payments = [], {}, []
    for line in answer.statement.lines:
        try:
            events = _projected(line, assumed, calendars)
        except InvalidInput as error:
            unknown[line.contract.hex()] = str(error)
            continue
        sides = [sign for account, sign in ((line.by, 1), (line.other, -1)) if account in accounts]
        paid = [
            (event, sign * event.payoff)
            for event, sign in product(events, sides)
            if event.payoff and asset in ("", event.currency)
            if first_day <= event.time // DAY <= last_day and lowest <= sign * event.payoff <= highest
        ]
        found += [line] if paid else []
        contract = Terms.decode(line.terms).contractID, line.contract.hex()
        for event, payoff in paid:
            sums[_month(event.time), event.currency][payoff < 0] += payoff
            payments.append((moment_text(event.time)[:10], event.type, amount_text(payoff), event.currency, *contract))
    payments.sort(key=lambda each: each[0])
    rows = [
        (month, currency, amount_text(gets), amount_text(-pays), amount_text(gets + pays))
        for (month, currency), (gets, pays) in sorted(sums.items())
    ]
    if query.as_json:
        months = [dict(zip(("month", "asset", "gets", "pays", "net"), row, strict=True)) for row in rows]
        fields = "date", "event", "payoff", "asset", "reference", "contract"
        more = {"flows": [dict(zip(fields, each, strict=True)) for each in payments]} if flows else {}
        emit_response("portfolio", answer, Contracts(accounts, tuple(found)), months=months, unknown=unknown, **more)
    elif flows:
        print_rows(("date", "event", ">payoff", "(asset)", "reference", "contract"), payments, is_quiet=True)
    else:
        print_rows(("month", "(asset)", ">gets", ">pays", ">net"), rows, is_quiet=True)
    if not query.as_json:
        echo(f"{counted(len(found), 'contract')} of {who} at height {answer.height}")
    for identifier, why in unknown.items():
        echo(f"left out: {identifier}: {why}")
    if unknown:
        raise SystemExit(1)


def _bounds(parse: Callable[[str], int], low: tuple[str, str], high: tuple[str, str]) -> tuple[float, float]:
    """Return the range between two (flag, text) options. An omitted end is open."""
    from p2pledger.primitives.errors import InvalidInput

    bounds = []
    for (flag, text), default in ((low, -inf), (high, inf)):
        try:
            bounds.append(parse(text) if text else default)
        except ValueError as error:
            raise InvalidInput(f"{flag}: {error}", code="usage") from None
    if bounds[0] > bounds[1]:
        raise InvalidInput(f"{' '.join(low)} must not exceed {' '.join(high)}", code="usage")
    return bounds[0], bounds[1]


def _columns(names: Names) -> tuple[Column[ContractLine], ...]:
    from p2pledger.market.contracts.terms import Terms
    from p2pledger.market.contracts.words import CHOICES
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    def pledged(line: ContractLine) -> str:
        return "; ".join(
            f"{who_text(names, each.account)}: {amount_text(each.amount, each.decimals)} {asset_text(each.asset)}"
            for each in line.pledged
        )

    return (
        ("id", lambda line: line.contract.hex()),
        ("what", lambda line: CHOICES["contractType", Terms.decode(line.terms).contractType].english),
        ("between", lambda line: f"{who_text(names, line.by)} and {who_text(names, line.other)}"),
        ("pledged", pledged),
        ("status", lambda line: line.status),
        ("next", lambda line: line.next),
        ("reference", lambda line: Terms.decode(line.terms).contractID),
    )


def _contracts_of(
    who: str, query: Query, calendars: dict[str, BusinessDays] | None = None
) -> tuple[Viewed[Contracts], Names]:
    """Return a member's contracts, and fill ``calendars`` with the ledger's calendars."""

    async def fetch(client: Queries, names: Names) -> Viewed[Contracts]:
        if calendars is not None:
            calendars.update(await ledger_calendars(client))
        return await client.contracts(account_named_by(names, who))

    return query.read(fetch)


def _projected(line: ContractLine, assumed: Observed, calendars: dict[str, BusinessDays]) -> list[Event]:
    """Project a contract's remaining events from the side of ``by``."""
    from dataclasses import replace

    from p2pledger.market.contracts.observed import Unplanned
    from p2pledger.market.contracts.progress import remaining
    from p2pledger.market.contracts.running import State
    from p2pledger.market.contracts.terms import Terms
    from p2pledger.primitives.market.contracts import AgreeContract

    terms = Terms.decode(line.terms)
    reported = replace(assumed, events=(Unplanned(line.exercised, "XD"),) if line.exercised else ())
    version = line.rules_version or AgreeContract.rules_version
    return remaining(terms, reported, calendars.get(terms.calendar), version, State.decode(line.state), line.progress)


def _month(moment: int) -> str:
    from p2pledger.market.contracts.moments import moment_text

    return moment_text(moment)[:7]
