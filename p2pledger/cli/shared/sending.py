"""Submits or dry-runs one transaction for a command, and prints the outcome."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import field, replace
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import JsonOption, KeyOption, Only, Target
from p2pledger.cli.output import echo, emit, lacks_text, print_refusal
from p2pledger.cli.shared.approvals import ForApprovalOption, request_approval
from p2pledger.cli.shared.draft_output import DraftOption, print_draft, write_draft
from p2pledger.cli.shared.names import known_names
from p2pledger.cli.shared.views import plain_of
from p2pledger.cli.shared.waiting import print_waits, waits_for
from p2pledger.cli.unfinished import MAX_AGE_MS, current_command
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

if TYPE_CHECKING:
    from pathlib import Path

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.client.api.outcomes import Outcome
    from p2pledger.primitives.chain.transactions import Transaction
    from p2pledger.primitives.keys import Keypair
    from p2pledger.primitives.responses.queries import SimulationAnswer
    from p2pledger.primitives.responses.views import ShortLine
    from p2pledger.primitives.schema.schemas import Operation


SimulateOption = Annotated[
    bool, typer.Option("--simulate", help="Simulate the transaction; nothing is sent to the ledger.")
]
MaxFeeOption = Annotated[
    int | None,
    typer.Option(
        "--max-fee",
        min=0,
        max=2**64 - 1,
        help="The maximum fee in native money; by default the network's fee.",
        metavar="N",
    ),
]
TimeoutOption = Annotated[float, typer.Option("--timeout", min=0.1, help="Seconds to wait for finality.")]


@dataclass(frozen=True, slots=True)
class Sending(Target):
    """The options of a command that sends a transaction."""

    simulate: SimulateOption = False
    timeout: TimeoutOption = 60.0
    max_fee: MaxFeeOption = None
    as_json: JsonOption = False
    draft: DraftOption = None
    once: KeyOption = NO_KEY
    for_approval: ForApprovalOption = False

    def __post_init__(self) -> None:
        if self.for_approval and (self.simulate or self.draft is not None or self.max_fee is not None):
            raise InvalidInput("--for-approval cannot be used with --simulate, --draft or --max-fee", code="usage")

    def send(
        self,
        remote: RemoteNetwork,
        signers: Sequence[str],
        assets: Sequence[bytes],
        operations: Callable[[dict[bytes, int]], Sequence[Operation]],
        *,
        call_digest: bytes = b"",
        **more: Any,
    ) -> Ending | None:
        """Call ``send`` with these options, or request approval."""
        from p2pledger.client.access.remote import decimals_of

        async def build(client: Client) -> list[Sequence[Operation]]:
            return [operations(await decimals_of(client, assets))]

        if self.for_approval:
            request_approval(remote, build, self.node, self.timeout, self.as_json, once=self.once, content=call_digest)
            return None
        return send(
            remote,
            signers,
            assets,
            operations,
            self.node,
            self.simulate,
            self.timeout,
            self.max_fee,
            self.as_json,
            self.draft,
            self.once,
            call_digest=call_digest,
            **more,
        )


DirectSending = Annotated[
    Sending, Only("directory", "node", "simulate", "timeout", "max_fee", "as_json", "for_approval")
]
"""The sending options of a command that cannot write a draft."""
PlainSending = Annotated[Sending, Only("directory", "node", "timeout", "as_json")]
"""The sending options of a command that only sends and waits."""
DraftSending = Annotated[Sending, Only("directory", "node", "timeout", "as_json", "draft", "for_approval")]
"""The sending options of a command that sends and waits, or writes a draft."""


@dataclass(frozen=True, slots=True)
class Ending:
    """The outcome of a transaction, or of its simulation."""

    id: bytes
    valid_until: int
    height: int
    code: int
    operation: int
    """The index of the refused operation; ``WHOLE_TRANSACTION`` if no single operation was at fault."""
    rule: str
    is_simulated: bool = False
    seconds: float = 0.0
    """The seconds from the transaction's submission until it was seen final."""
    short: tuple[ShortLine, ...] = ()
    """The shortfalls, if the transaction was refused for insufficient balances."""
    waits_for: tuple[str, ...] = ()
    """The parties or steps for which the effect of the final transaction still waits."""
    first: Outcome | None = None
    """The earlier outcome, if the command was a repeat. ``valid_until`` is then unknown, and 0."""
    at_brokers: tuple[str, ...] = ()
    """Sentences that name the brokers which hold what a customer lacks."""
    labels: Mapping[bytes, str] = field(default_factory=dict)
    """The labels of the accounts and securities in the rule and the shortfalls."""
    has_settled_now: bool = False
    """Whether it took this repeat to settle the earlier command's transaction."""

    @classmethod
    def of_repeat(cls, first: Outcome) -> Ending:
        return cls(first.id, 0, first.height, first.code, first.operation, first.rule, first=first)

    @property
    def values(self) -> dict[str, Any]:
        """Return the outcome as JSON fields, without the operation."""
        from p2pledger.primitives.reasons import Reason, reason_message

        return {
            "id": self.id.hex(),
            "valid_until": self.valid_until,
            "simulated": self.is_simulated,
            "height": self.height,
            "code": self.code,
            "reason": Reason(self.code).title,
            "sentence": reason_message(self.code),
            "rule": self.rule,
            "seconds": round(self.seconds, 4),
            "short": plain_of(self.short),
            "waits_for": list(self.waits_for),
            "is_repeat": self.first is not None,
        }

    @property
    def refused_at(self) -> int | None:
        """The index of the refused operation; None if there was no refusal, or no single operation was at fault."""
        from p2pledger.primitives.reasons import WHOLE_TRANSACTION

        return None if self.code == 0 or self.operation == WHOLE_TRANSACTION else self.operation

    def print_outcome(self, *, operation: str = "", made: str = "") -> None:
        """Print the outcome in one line, and explain a refusal. A transaction with a single ``operation`` is called by
        that name; ``made`` is the identifier of the object that it created.
        """
        from p2pledger.primitives.chain.validity import validity_text
        from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason
        from p2pledger.primitives.responses.labels import label_assets

        good, bad = ("would succeed", "would be refused") if self.is_simulated else ("final", "refused")
        repeat = "the earlier transaction has settled now" if self.has_settled_now else "nothing new was done"
        reported = self.id.hex()
        if self.first:
            reported += f"  (a repeat: {repeat})"
        elif self.valid_until:  # An index does not know it.
            reported += f"  valid until {validity_text(self.valid_until)}"
        if self.code == 0:
            print(f"{good} at height {self.height}  {reported}")
            if made:
                print(f"made  {made}")
            print_waits(self.waits_for)
            if self.seconds:
                echo(f"seen final after {self.seconds * 1_000:.0f} ms")
        else:
            which = "" if operation or self.operation == WHOLE_TRANSACTION else f" (operation {self.operation + 1})"
            print(f"{bad}: {Reason(self.code).title}{which}  {reported}")
            lacks = [lacks_text(line, self.labels) for line in self.short]
            print_refusal(self.code, label_assets(self.rule, self.labels.get), operation, [*lacks, *self.at_brokers])


async def with_key(
    client: Client, transaction: Transaction, once: str, request: bytes = b"", content: bytes = b""
) -> Transaction:
    """Return the transaction with the key of ``--once``, if that is given.

    Raises InvalidInput if an approval request has the key.
    """
    from p2pledger.client.api.sending.idempotency import attach_key
    from p2pledger.client.api.sending.key_routes import find_conflicts, may_have_unheld_keys
    from p2pledger.primitives.schema.salts import digest_of

    if not once:
        return transaction
    if may_have_unheld_keys(client) and (error := (await find_conflicts(client, [(transaction.fee_payer, once)]))[0]):
        raise error
    call, limits = (once, request, content or digest_of(transaction.operations)), client.genesis.parameters
    return attach_key(
        transaction,
        *call,
        signers=limits.max_signatures,
        max_bytes=limits.max_transaction_bytes,
        times_ms=await client.signing_clock.signing_times(),
    )


async def find_repeated(client: Client, remote: RemoteNetwork, once: str, request: bytes, by: str) -> Ending | None:
    """Return the first outcome of a command that cannot be built any more. ``by`` names its fee payer, if known."""
    from p2pledger.client.api.sending.idempotency import find_first_of_call
    from p2pledger.primitives.key_rings import by_public_key

    if not once:
        return await _finish_interrupted(client)
    keys = by_public_key(remote.consortium.member_keys.values())
    account = remote.names.find_account(by) if by else None
    at_ms, _ = await client.signing_clock.signing_times()
    first = await find_first_of_call(client, once, request, account or b"", keys, at_ms)
    return _report_repeat(client, first) if first else None


def _report_repeat(client: Client, first: Outcome) -> Ending:
    from p2pledger.client.api.sending.idempotency import describe_old_repeat

    if warning := describe_old_repeat("--once", first, client.signing_clock.now_ms()):
        echo(f"warning: {warning}")
    return Ending.of_repeat(first)


async def finish(
    client: Client, transaction: Transaction, keypairs: Iterable[Keypair], *, simulate: bool, timeout_s: float
) -> Ending:
    """Sign and send a transaction and wait until it is final, or only simulate it. Errors say how to look it up.

    If an equal command has left a transaction undecided, that one is finished instead.
    """
    keypairs = list(keypairs)
    if not simulate and (earlier := await _finish_interrupted(client, transaction, keypairs)):
        return earlier
    if not simulate and current_command().arguments.get("max_fee") is not None:
        await _require_fee_allowed(client, transaction)
    data = transaction.sign(keypairs)
    if not simulate:
        await current_command().store(data)
    return await ended(client, transaction, data, simulate=simulate, timeout_s=timeout_s)


async def _require_fee_allowed(client: Client, transaction: Transaction) -> None:
    """Refuse a maximum below the present fee. Once signed, the transaction would be undecided until it expires."""
    fee = await client.least_fee() * len(transaction.operations)
    if transaction.max_fee < fee and not transaction.operations[0].is_urgent:  # A vote may be free.
        what = f"the fee is {fee:,}, which is more than --max-fee"
        raise InvalidInput(what, hint="Nothing was sent. Raise --max-fee, or leave it out", code="fee_too_low")


async def _finish_interrupted(
    client: Client, new: Transaction | None = None, keypairs: Sequence[Keypair] = ()
) -> Ending | None:
    """Return the outcome of an equal command's undecided transaction, unless there is none or it cannot take effect.

    ``new`` is the transaction that this run would send, and ``keypairs`` would sign it.
    """
    from p2pledger.client.api.checks.void_drafts import find_later_reorganisation
    from p2pledger.client.api.sending.disclosures import is_disclosure, restrictive_orders
    from p2pledger.primitives.chain.transactions import SignedTransaction
    from p2pledger.primitives.chain.validity import has_expired, validity_text
    from p2pledger.primitives.market.drafts import without_stamp
    from p2pledger.primitives.reasons import Reason
    from p2pledger.primitives.schema.salts import digest_of
    from p2pledger.primitives.text.dates import time_text

    command = current_command()
    if not (data := command.find_interrupted(new.operations if new else ())):
        return None
    body = SignedTransaction.decode(data, limit_bytes=len(data)).transaction
    if body.network_id != client.genesis.network_id:
        return None
    echo(f"an equal command has left its transaction {body.id.hex()} undecided: finding out what became of it")
    business = digest_of(without_stamp(body.operations))
    if new and new.fee_payer == body.fee_payer and digest_of(without_stamp(new.operations)) == business:
        data = body.sign(keypairs)  # The keys may have changed. The ID does not cover the signatures.
    try:
        with _naming_in_errors(body):
            height_before = await client.final_height()
        first = await _submit(client, body, data, command.arguments.get("timeout", 60.0))
    except P2PLedgerError as error:
        if has_expired(body.valid_until, client.seen_height, client.signing_clock.now_ms()):
            error.hint = ". ".join(filter(None, (error.hint, command.how_to_start_anew)))
        raise
    if first.ok:
        settled = f"its transaction {first.id.hex()} settled at {time_text(first.time_ms)}"
        if first.time_ms < client.signing_clock.now_ms() - MAX_AGE_MS:
            raise command.old_record_error(settled)
        if first.height <= height_before and not _is_plain_payment(body):
            command.require_not_overtaken(settled)
        command.advance()
        return replace(Ending.of_repeat(replace(first, is_repeat=True)), has_settled_now=first.height > height_before)
    if first.open_until and first.code == Reason.FEE_TOO_LOW and new and new.max_fee > body.max_fee:
        if all(map(is_disclosure, body.operations)) and not restrictive_orders(body.operations):
            return None  # A secret cannot wait for a day, and counts only once.
        raise InvalidInput(
            f"the maximum fee cannot rise while transaction {body.id.hex()} may still settle",
            why="both would settle if the network lowered its fee",
            hint=f"Repeat the command after {validity_text(first.open_until)}",
            code="interrupted_earlier",
        )
    has_other_signer = first.code == Reason.UNAUTHORISED and new is not None and new.fee_payer != body.fee_payer
    if first.open_until and not has_other_signer:
        return await _describe(client, body, first)
    echo(f"it had no effect: {Reason(first.code).title}")
    if event := await find_later_reorganisation(client, body):
        raise command.changed_units_error(event)
    return None


def _is_plain_payment(transaction: Transaction) -> bool:
    """Return whether a transaction only transfers assets, so that it neither undoes a change nor can be undone."""
    from p2pledger.primitives.chain.transactions import Pay, Transfer

    return all(isinstance(each, Transfer | Pay) for each in transaction.operations)


async def _submit(client: Client, transaction: Transaction, data: bytes, timeout_s: float) -> Outcome:
    command = current_command()
    command.sent_ids.append(transaction.id)
    if not _is_plain_payment(transaction):
        command.overtake_others()
    with _naming_in_errors(transaction):
        return (await client.submit_and_wait([data], timeout_s=timeout_s))[0]


@contextmanager
def _naming_in_errors(transaction: Transaction) -> Iterator[None]:
    """Whoever does not know how a transaction ended must at least know what to look for."""
    from p2pledger.primitives.chain.validity import validity_text

    try:
        yield
    except P2PLedgerError as error:
        error.where = ", ".join(filter(None, (f"transaction {transaction.id.hex()}", error.where)))
        if error.code in ("timeout", "timed_out", "connection_lost", "unconfirmed"):
            check = f"p2pledger tx show {transaction.id.hex()} --valid-until {transaction.valid_until}"
            error.hint = f"It may still become final. Repeat the command, which pays once. Check with: {check}"
            if transaction.once:
                error.hint = "It may still become final. Repeat the command with the same --once"
            validity = f"the transaction is valid until {validity_text(transaction.valid_until)}"
            error.why = "; ".join(filter(None, (error.why, validity)))
        raise


async def ended(
    client: Client, transaction: Transaction, data: bytes, *, simulate: bool = False, timeout_s: float
) -> Ending:
    """Send or simulate ``data``, a transaction that others have signed, and return its outcome as ``finish`` does."""
    import time

    from p2pledger.client.api.sending.idempotency import find_first_of_refused
    from p2pledger.engine.rpc.failover import read_with_retry

    begun = time.monotonic()
    found: Outcome | SimulationAnswer
    if simulate:
        with _naming_in_errors(transaction):
            found = await client.simulate(data)
    else:
        found = await _submit(client, transaction, data, timeout_s)
        if transaction.once and found.code:
            sent = [(data, found)]
            with _naming_in_errors(transaction):
                firsts = await read_with_retry([client], lambda: find_first_of_refused(client, sent), timeout_s)
            if firsts:
                return _report_repeat(client, firsts[found.id])
    return await _describe(client, transaction, found, 0.0 if simulate else time.monotonic() - begun)


async def _describe(
    client: Client, transaction: Transaction, found: Outcome | SimulationAnswer, seconds: float = 0.0
) -> Ending:
    """Return an outcome with its explanations. Keep the command's record if the transaction may still settle."""
    from p2pledger.client.api.outcomes import Outcome
    from p2pledger.client.api.reading.labels import fetch_refusal_labels
    from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason, refusing_rule_name
    from p2pledger.primitives.schema.schemas import operation_name

    simulate = not isinstance(found, Outcome)
    if isinstance(found, Outcome) and found.open_until and (note := current_command().keep_refused(found.open_until)):
        echo(note)
    at = found.operation
    refused = "" if at == WHOLE_TRANSACTION else operation_name(type(transaction.operations[at]))
    rule = refusing_rule_name(found.code, found.rule, refused)
    short = await _short_of(client, transaction) if found.code == Reason.INSUFFICIENT_FREE else ()
    waits = () if found.code or simulate else await waits_for(client, transaction.operations)
    result = found.height, found.code, at, rule, simulate, seconds, short, waits
    at_brokers, labels = await _held_at_brokers(client, short), await fetch_refusal_labels(client, rule, short)
    return Ending(transaction.id, transaction.valid_until, *result, at_brokers=at_brokers, labels=labels)


async def _short_of(client: Client, transaction: Transaction) -> tuple[ShortLine, ...]:
    """Return the shortfalls of a refused transaction. A failed lookup must not keep its outcome from being reported."""
    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.primitives.codec import encode

    try:
        reported = await client.shortages([encode(operation.values()) for operation in transaction.operations])
    except RequestFailed:
        return ()
    return reported.statement.lines


async def _held_at_brokers(client: Client, short: Sequence[ShortLine]) -> tuple[str, ...]:
    """Name the brokers that hold for a customer the asset that her own account lacks."""
    from contextlib import suppress

    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.primitives.notation.quoting import party_label
    from p2pledger.primitives.responses.customers import CustomerHoldings

    texts = []
    for line in short:
        with suppress(RequestFailed):
            held = (await client.view(CustomerHoldings, "customer_holdings", line.account, b"")).statement.lines
            for broker in dict.fromkeys(each.broker for each in held if each.asset == line.asset and each.free):
                who, name = party_label(line.name), party_label((await client.party(broker)).name)
                texts.append(f"{who} has some at the broker {name}, which must first move it to the account of {who}")
    return tuple(texts)


def refuse_simulated_draft(simulate: bool, draft: Path | None) -> None:
    if simulate and draft is not None:
        raise InvalidInput("--simulate and --draft exclude each other", hint="Leave one out", code="usage")


def send(
    remote: RemoteNetwork,
    signers: Sequence[str],
    assets: Sequence[bytes],
    operations: Callable[[dict[bytes, int]], Sequence[Operation]],
    node: str,
    simulate: bool,
    timeout_s: float,
    max_fee: int | None,
    as_json: bool,
    draft: Path | None = None,
    once: str = "",
    *,
    call_digest: bytes = b"",
    **more: Any,
) -> Ending | None:
    """Build one transaction, sign it for these members, send it and print its outcome. The first member pays the fee.

    ``operations`` gets the decimals of ``assets``; ``more`` goes into the JSON object. Exit code 1 if it is refused.
    ``draft``: a file to which the transaction is written for signing, instead of being sent.
    ``call_digest`` identifies the call under the key ``once``, if a repeat may have other operations.
    """
    import trio

    from p2pledger.client.access.remote import decimals_of
    from p2pledger.client.api.outcomes import created_record_id

    refuse_simulated_draft(simulate, draft)
    if draft is not None:

        async def leave(path: Path) -> Draft:
            async with remote.connect(node=node) as client:
                todo = operations(await decimals_of(client, assets))
                payer, names = remote.consortium.account(signers[0]), await known_names(client, remote)
                return await write_draft(client, todo, names, path, payer, max_fee, once)

        print_draft(trio.run(leave, draft), draft, as_json=as_json, local=remote.consortium.member_keys)
        return None

    async def run() -> Ending:
        async with remote.connect(remote.member_if_local(signers[0]), node) as client:
            keypairs = await remote.keypairs(client, signers)
            todo = operations(await decimals_of(client, assets))
            transaction = await client.draft(todo, remote.consortium.account(signers[0]), max_fee=max_fee)
            transaction = await with_key(client, transaction, once, call_digest, call_digest)
            ending = await finish(client, transaction, keypairs, simulate=simulate, timeout_s=timeout_s)
            if ending.first and (unmade := created_record_id(todo[0])):
                more.update({name: ending.first.made for name, value in more.items() if value == unmade})
            return ending

    return report_ending(trio.run(run), as_json, **more)


def report_ending(ending: Ending, as_json: bool, **more: Any) -> Ending:
    """Print an outcome, and exit with code 1 if it is a refusal."""
    if as_json:
        emit("p2pledger.tx/1", {**ending.values, "operation": ending.refused_at, **more})
    else:
        ending.print_outcome()
    if ending.code != 0:
        raise SystemExit(1)
    return ending
