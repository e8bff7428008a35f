"""p2pledger tx: submit a transfer or a trade, and wait until it is final."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.confidential.shared import ConfidentialOption, is_confidential, settle
from p2pledger.cli.options import Common, KeyOption, Only
from p2pledger.cli.output import command, echo, emit
from p2pledger.cli.shared.sending import Ending, Sending
from p2pledger.cli.usage import AmountCommand, native_money
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.text.amounts import parse_amount

if TYPE_CHECKING:
    from p2pledger.primitives.schema.schemas import Operation

app = typer.Typer(help="Send transactions.", no_args_is_help=True)
_SEARCH_TIMEOUT_S: Final = 60
_Paying = Annotated[
    Sending, Only("directory", "node", "simulate", "timeout", "max_fee", "as_json", "draft", "for_approval")
]


@app.command(cls=AmountCommand)
@command
def transfer(
    source: Annotated[str, typer.Argument(metavar="FROM", help="The sender.")],
    target: Annotated[str, typer.Argument(metavar="TO", help="The receiver.")],
    asset: Annotated[str, typer.Argument(help="The asset, such as CNE100000007@CSDC or CNY@ICBC.")],
    amount: Annotated[str, typer.Argument(help="The amount in units, with decimals if the asset has them.")],
    sending: _Paying,
    confidential: ConfidentialOption = False,
    once: KeyOption = NO_KEY,
    reference: Annotated[
        str, typer.Option(help="A text of up to 64 bytes for the receiver, such as an invoice number.")
    ] = "",
) -> None:
    """Transfer units of an asset. It is signed with the sender's key from --directory.

    \b
    Example: p2pledger tx transfer broker-1 broker-2 CNE100000007@CSDC 100
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.chain.transactions import Transfer
    from p2pledger.primitives.names import asset_id
    from p2pledger.primitives.notation.values import Names, parse_scalar

    remote = RemoteNetwork(sending.directory, hides_lookups=confidential)
    if is_confidential(confidential, sending.simulate, sending.max_fee, sending.draft or sending.for_approval):
        arguments = source, target, asset, amount
        settle(
            remote,
            [source],
            [asset],
            sending.node,
            once,
            sending.as_json,
            lambda ledger, once: ledger.transfer(
                *arguments, reference=reference, once=once, timeout_s=sending.timeout, confidential=True
            ),
        )
        return
    deliverer, receiver, named = remote.consortium.account(source), remote.consortium.account(target), asset_id(asset)
    text = parse_scalar(Transfer.form[-1], reference, Names())

    def operations(decimals: dict[bytes, int]) -> Sequence[Operation]:
        return [Transfer(deliverer, receiver, named, parse_amount(amount, decimals[named], asset), text)]

    replace(sending, once=once).send(remote, [source], [named], operations)


@app.command(cls=AmountCommand)
@command
def trade(
    seller: Annotated[str, typer.Argument(help="The party that delivers the security.")],
    buyer: Annotated[str, typer.Argument(help="The party that pays the cash.")],
    security: Annotated[str, typer.Argument(help="The security, such as CNE100000007@CSDC.")],
    quantity: Annotated[str, typer.Argument(help="The quantity of the security.")],
    money: Annotated[str, typer.Argument(help="The cash asset, such as CNY@ICBC.")],
    price: Annotated[str, typer.Argument(help="The total settlement amount, such as 1050.25.")],
    sending: _Paying,
    confidential: ConfidentialOption = False,
    once: KeyOption = NO_KEY,
) -> None:
    """Settle a trade by delivery versus payment.

    Both parties sign one transaction, in which both legs settle or neither does. With --confidential each party runs
    the same command with its own key; ending it before the outcome withdraws the trade.

    \b
    Example: p2pledger tx trade broker-1 broker-2 CNE100000007@CSDC 100 CNY@ICBC 1050.25
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.chain.transactions import delivery_versus_payment
    from p2pledger.primitives.names import asset_id

    remote = RemoteNetwork(sending.directory, hides_lookups=confidential)
    if is_confidential(confidential, sending.simulate, sending.max_fee, sending.draft or sending.for_approval):
        arguments, total = (seller, buyer, security, quantity), f"{price} {money}"
        settle(
            remote,
            [seller, buyer],
            [security, money],
            sending.node,
            once,
            sending.as_json,
            lambda ledger, once: ledger.trade(
                *arguments, price=total, once=once, timeout_s=sending.timeout, confidential=True
            ),
        )
        return
    deliverer, payer = remote.consortium.account(seller), remote.consortium.account(buyer)
    delivered, paid = asset_id(security), asset_id(money)

    def operations(decimals: dict[bytes, int]) -> Sequence[Operation]:
        return delivery_versus_payment(
            seller=deliverer,
            buyer=payer,
            security=delivered,
            quantity=parse_amount(quantity, decimals[delivered], security),
            money=paid,
            price=parse_amount(price, decimals[paid], money),
        )

    replace(sending, once=once).send(remote, [seller, buyer], [delivered, paid], operations)


@app.command()
@command
def pay(
    source: Annotated[str, typer.Argument(metavar="FROM", help="The payer.")],
    target: Annotated[str, typer.Argument(metavar="TO", help="The payee: a member, or a node as 'node NAME'.")],
    amount: Annotated[int, typer.Argument(parser=native_money, metavar="AMOUNT", help="The amount of native money.")],
    sending: Sending,
) -> None:
    """Pay native money, which is used for fees and staking.

    \b
    Example: p2pledger tx pay broker-1 broker-2 500
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.chain.transactions import Pay
    from p2pledger.primitives.names import genesis_account_id

    remote = RemoteNetwork(sending.directory)
    names = remote.names
    # A party that a sponsor has registered under a node's name does not get the node's money.
    is_node = names.find_node(target) is not None and names.party_name(genesis_account_id(target)) is None
    receiver = names.find_account(f"node {target}" if is_node else target) or remote.consortium.account(target)
    operation = Pay(remote.consortium.account(source), receiver, amount)
    sending.send(remote, [source], [], lambda decimals: [operation])


@app.command()
@command
def finality(
    asset: Annotated[str, typer.Argument(help="The asset, such as CNE100000007@CSDC.")],
    confirmations: Annotated[
        int, typer.Argument(min=0, help="The number of later blocks required; 0 relies on the engine's finality alone.")
    ],
    sending: Sending,
) -> None:
    """Set the confirmations that transfers of an asset need. Signed by its issuer.

    \b
    Example: p2pledger tx finality CNE100000007@CSDC 3
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork, issuer_of, keeper_of
    from p2pledger.primitives.chain.transactions import SetFinality
    from p2pledger.primitives.names import asset_id

    remote = RemoteNetwork(sending.directory)
    named = asset_id(asset)
    operation = SetFinality(named, confirmations)

    async def query() -> tuple[bytes, bytes | None]:
        async with remote.connect(node=sending.node) as client:
            return await keeper_of(client, named), await issuer_of(client, named)

    keeper, issuer = trio.run(query)
    first = issuer or keeper
    signers = [remote.signer_for(first) or remote.signer_for(keeper) or remote.names.name_of(first) or first.hex()]
    sending.send(remote, signers, [named], lambda decimals: [operation])


@app.command()
@command
def find(
    who: Annotated[str, typer.Argument(metavar="ACCOUNT", help="The fee payer, which is the first signer.")],
    key: Annotated[str, typer.Argument(help="The idempotency key, as given to --once.")],
    *,
    common: Common,
) -> None:
    """Look up a success by its idempotency key. Exit code 1 if it is unknown, which does not mean unpaid.

    It also finds a settled draft, and an approval request. The exit code is 1 until all steps of that have executed.

    \b
    Example: p2pledger tx find broker-1 INV-1
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.outcomes import Outcome
    from p2pledger.client.api.sending.idempotency import find_outcomes
    from p2pledger.client.api.sending.key_routes import fetch_key_holder
    from p2pledger.primitives.responses.approvals import ApprovalLine, ApprovalSteps
    from p2pledger.primitives.responses.idempotency import KeyHolder

    remote = RemoteNetwork(common.directory)
    account, reader = remote.consortium.account(who), remote.member_if_local(who)

    async def run() -> tuple[list[Outcome], KeyHolder, ApprovalLine | None]:
        async with remote.connect(reader, common.node) as client:
            at_ms, _ = await client.signing_clock.signing_times()
            found = await find_outcomes(client, account, key, at_ms)
            holder = await fetch_key_holder(client, account, key)
            if not holder.request:
                return found, holder, None
            answer = await client.view(ApprovalSteps, "approval", bytes.fromhex(holder.request), b"")
            return found, holder, answer.statement.request

    found, holder, request = trio.run(run)
    status, executed_count = (request.status, request.executed_count) if request else ("", 0)
    if common.as_json:
        lines = [{"id": x.id.hex(), "height": x.height, "time_ms": x.time_ms, "objects": x.objects} for x in found]
        held = {"held_by_draft": holder.draft, "held_by_request": holder.request}
        progress = {"request_status": status, "request_executed_count": executed_count}
        emit("p2pledger.tx_find/1", {"outcomes": lines, **held, **progress})
    else:
        texts = [f"final at height {x.height}  {x.id.hex()}" + (x.made and f"\nmade  {x.made}") for x in found]
        if holder.draft:
            texts.append(f"final as a draft  {holder.draft}")
        if request:
            part = f", with {executed_count:,} of {request.step_count:,} steps executed"
            is_partial = 0 < executed_count < request.step_count
            texts.append(f"{status} as an approval request{part if is_partial else ''}  {holder.request}")
        print("\n".join(texts) or "unknown: it may be pending, refused, never sent, or expired")
    if not (found or holder.draft or status == "executed"):
        raise SystemExit(1)


@app.command()
@command
def show(
    identifier: Annotated[str, typer.Argument(metavar="ID", help="The transaction's id, or a unique prefix.")],
    valid_until: Annotated[
        int | None,
        typer.Option(
            "--valid-until", min=0, max=2**63 - 1, help="Its valid_until, as --json or an error gave it; optional."
        ),
    ] = None,
    *,
    common: Common,
) -> None:
    """Look up the outcome of a transaction. Exit code 1 if it was refused, or is not on the ledger.

    Once a transaction has expired, its outcome needs an index, or its whole id and --valid-until.

    \b
    Example: p2pledger tx show ID
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.preparing.references import find_unique_match
    from p2pledger.client.api.reading.labels import fetch_refusal_labels
    from p2pledger.client.api.reading.transaction_lookup import OutcomeSearch, is_past, outcomes_from_index
    from p2pledger.engine.rpc.connection import TimedOut
    from p2pledger.primitives.chain.validity import validity_text
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason, reason_message

    if not re.fullmatch(r"[0-9a-fA-F]{4,64}", identifier):
        why = "give 4 to 64 hexadecimal digits"
        raise InvalidInput(f"{identifier!r} is not the id of a transaction", why=why, code="bad_id")

    labels: dict[bytes, str] = {}

    async def run() -> tuple[bytes, int, int, Any, bool]:
        async with RemoteNetwork(common.directory).connect(node=common.node) as client:
            if len(identifier) == 64 and valid_until is not None:
                wanted, last = bytes.fromhex(identifier), valid_until
            else:
                try:
                    named = await find_unique_match(client, "transaction", identifier)
                except InvalidInput as error:
                    if error.code == "unknown_transaction":
                        error.exit_code = 1
                    raise
                wanted, last = named.id, named.number
                if not last:
                    height, outcomes = await outcomes_from_index(client, (wanted,))
                    if outcome := outcomes.get(wanted):
                        labels.update(await fetch_refusal_labels(client, outcome.rule))
                    return wanted, valid_until or 0, height, outcome, await is_past(client, valid_until or 0, height)
            answer = await client.lookup([(last, wanted)])
            if line := answer.lines[0]:
                labels.update(await fetch_refusal_labels(client, line.rule))
                return wanted, last, answer.height, line, True
            if not await is_past(client, last, answer.height):
                return wanted, last, answer.height, None, False
            with trio.move_on_after(_SEARCH_TIMEOUT_S):  # The state has forgotten it, whether or not it has settled.
                outcome = await OutcomeSearch(client).find_by_id(wanted, last)
                labels.update(await fetch_refusal_labels(client, outcome.rule))
                return wanted, last, answer.height, outcome if outcome.height else None, True
            what = f"the blocks were not searched within {_SEARCH_TIMEOUT_S} s, so the transaction may have settled"
            raise TimedOut(what, hint="Ask a node that keeps an index")

    wanted, valid_until, final_height, line, is_decided = trio.run(run)
    if common.as_json:
        found = {
            "height": None if line is None else line.height,
            "code": None if line is None else line.code,
            "reason": None if line is None else Reason(line.code).title,
            "operation": None
            if line is None or line.operation == WHOLE_TRANSACTION or not line.code
            else line.operation,
            "sentence": None if line is None else reason_message(line.code),
            "rule": None if line is None else line.rule,
        }
        values = {"id": wanted.hex(), "valid_until": valid_until, "found": line is not None, **found}
        emit("p2pledger.tx.show/1", {**values, "final_height": final_height})
    elif line is None:
        print(f"not found  {wanted.hex()}")
        echo(f"not on the ledger at height {final_height} as valid until {validity_text(valid_until)}")
        if not is_decided:
            echo("it may still become final; is --valid-until the number that was printed when it was sent?")
        else:
            echo("it can no longer become final, if --valid-until is the number that was printed when it was sent")
    else:
        Ending(wanted, valid_until, line.height, line.code, line.operation, line.rule, labels=labels).print_outcome()
    if line is None or line.code != 0:
        raise SystemExit(1)
