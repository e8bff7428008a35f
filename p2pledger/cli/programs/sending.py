"""p2pledger program deploy, call, publish, wake, grow and sweep."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, NodeOption, SignerArgument
from p2pledger.cli.output import command, echo, emit
from p2pledger.cli.programs.shared import (
    AllowOption,
    FunctionArgument,
    GasOption,
    ProgramArgument,
    ValuesArgument,
    arguments_of,
    now_ms,
    print_run,
    print_simulation,
    run_plain,
)
from p2pledger.cli.shared.approvals import request_approval
from p2pledger.cli.shared.draft_output import print_draft, write_draft
from p2pledger.cli.shared.names import known_names
from p2pledger.cli.shared.risks import AcceptRiskOption, risk_scope
from p2pledger.cli.shared.sending import Sending, TimeoutOption, find_repeated, finish, refuse_simulated_draft, with_key
from p2pledger.cli.shared.views import read_view
from p2pledger.cli.trading.book_sending import sends
from p2pledger.cli.trading.market import send_operation
from p2pledger.cli.unfinished import current_command
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.programs import DEFAULT_GAS, MAX_SLOTS, DeployProgram, WakeProgram
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.code.program_calls import PreparedCall
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.schema.schemas import Operation

_Source = Annotated[Path, typer.Argument(metavar="FILE", help="The Vyper source.")]


def _send(
    who: str, sending: Sending, prepare: Callable[[Client, Names], Awaitable[PreparedCall]], **written: object
) -> None:
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.code.program_calls import simulate_with_details
    from p2pledger.client.api.sending.idempotency import request_digest
    from p2pledger.primitives.market.drafts import MAX_DRAFT_BYTES

    refuse_simulated_draft(sending.simulate, sending.draft)
    remote, request = RemoteNetwork(sending.directory), request_digest([("program", {"by": who, **written})])

    async def build(client: Client) -> Sequence[Sequence[Operation]]:
        return (await prepare(client, await known_names(client, remote))).transactions(MAX_DRAFT_BYTES)

    if sending.for_approval:
        request_approval(
            remote, build, sending.node, sending.timeout, sending.as_json, by=who, once=sending.once, content=request
        )
        return

    async def run() -> Callable[[], None]:
        async with remote.connect(remote.member_if_local(who), sending.node) as client:
            try:
                prepared = await prepare(client, await known_names(client, remote))
            except InvalidInput:
                if not (repeat := await find_repeated(client, remote, sending.once, request, who)):
                    raise
                values = {**repeat.values, "is_result_omitted": True}
                return lambda: emit("p2pledger.program_call/1", values) if sending.as_json else repeat.print_outcome()
            if prepared.warning:
                echo(f"Warning: {prepared.warning}")
            if sending.simulate:
                found = await simulate_with_details(client, prepared, traces=False)
                return lambda: print_simulation(found, as_json=sending.as_json)
            if sending.draft is not None:
                return await _drafted(sending, client, prepared, sending.draft)
            return await _sent(sending, client, prepared, remote, request)

    trio.run(run)()


async def _drafted(sending: Sending, client: Client, prepared: PreparedCall, path: Path) -> Callable[[], None]:
    first, *later = prepared.transactions(client.genesis.parameters.max_transaction_bytes)
    draft = await write_draft(
        client, first, prepared.coder.names, path, prepared.operation.by, sending.max_fee, sending.once
    )
    if later:
        echo("The files do not fit the draft. Publish them afterwards, with 'p2pledger program publish'")
    return lambda: print_draft(draft, path, as_json=sending.as_json)


async def _sent(
    sending: Sending, client: Client, prepared: PreparedCall, remote: RemoteNetwork, request: bytes
) -> Callable[[], None]:
    from p2pledger.client.api.code.program_calls import forecast_run, outcome_of
    from p2pledger.client.api.drafting.drafts import allowances_text
    from p2pledger.client.api.ledger_base import find_payer_and_keys
    from p2pledger.client.api.outcomes import Outcome

    operation, names = prepared.operation, prepared.coder.names
    first, *later = prepared.transactions(client.genesis.parameters.max_transaction_bytes)
    if not isinstance(operation, WakeProgram):
        echo(f"{escape_invisible(prepared.name)} may take {allowances_text(operation, names)}")
    payer, keys = await find_payer_and_keys(client, [operation], remote.consortium.member_keys.values(), names)
    expected, transaction = (
        await forecast_run(client, prepared),
        await with_key(client, await client.draft(first, payer, max_fee=sending.max_fee), sending.once, request),
    )
    ending = await finish(client, transaction, keys, simulate=False, timeout_s=sending.timeout)
    is_published = True
    for number, files in enumerate(() if ending.code else later):
        transaction = await client.draft(files, payer, max_fee=sending.max_fee)
        transaction = await with_key(client, transaction, sending.once and f"{sending.once} file {number}")
        if (await finish(client, transaction, keys, simulate=False, timeout_s=sending.timeout)).code:
            echo("The files were refused. Publish them with 'p2pledger program publish'")
            is_published = False
    plain = Outcome(ending.id, ending.height, 0, ending.code, ending.operation, ending.rule)
    outcome = await outcome_of(client, prepared, plain, expected)

    def report() -> None:
        if sending.as_json:
            values = {"program": prepared.program.hex(), **ending.values, **run_plain(outcome)}
            more = {"is_result_omitted": outcome.is_result_omitted, "warnings": outcome.warnings}
            emit("p2pledger.program_call/1", {**values, **more})
        else:
            ending.print_outcome(
                operation="program", made=prepared.program.hex() * isinstance(operation, DeployProgram)
            )
            print_run(outcome)
            if outcome.is_result_omitted or outcome.events is None:
                echo("The receipt does not hold all of the result and the events, and no index has them")
        if ending.code or not is_published:
            raise SystemExit(1)

    return report


@command
def deploy(
    who: SignerArgument,
    file: _Source,
    values: ValuesArgument = None,
    allow: AllowOption = None,
    name: Annotated[str, typer.Option("--name", metavar="TEXT", help="Its name; by default the file's.")] = "",
    slots: Annotated[
        int, typer.Option("--slots", min=0, max=MAX_SLOTS, help="The storage slots of 32 bytes to reserve.")
    ] = 1_024,
    *,
    sending: Sending,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Compile a Vyper file, deploy it with the constructor's arguments, and publish its source and ABI.

    \b
    Example: p2pledger program deploy broker-1 escrow.vy seller=broker-2 arbiter=CCDC money=CNY@ICBC \\
                 amount=250 deadline=14d --allow '250 CNY@ICBC'
    """
    from p2pledger.client.api.code.program_calls import deployment_salt, prepare_deployment
    from p2pledger.client.programs.compiler import compile_file

    compiled = compile_file(file)
    arguments = arguments_of(compiled.interface.constructor, values or ())
    salt = deployment_salt(sending.once or current_command().automatic_key())  # A repeat names the same program.
    terms: dict[str, Any] = {"name": name or compiled.name, "slots": slots, "salt": salt}

    async def prepare(_: Client, names: Names) -> PreparedCall:
        return prepare_deployment(names, now_ms(sending.directory), who, compiled, arguments, allow or (), **terms)

    with risk_scope(accept_risk):
        _send(who, sending, prepare, source=compiled.source, values=values, allow=allow, **terms)


@command
def call(
    who: SignerArgument,
    program: ProgramArgument,
    function: FunctionArgument,
    values: ValuesArgument = None,
    allow: AllowOption = None,
    gas: GasOption = DEFAULT_GAS,
    *,
    sending: Sending,
) -> None:
    """Call a function. The program can take from the caller only what --allow states, and only during this call.

    \b
    Example: p2pledger program call broker-2 jar pay_in 12.50 --allow '12.50 CNY@ICBC'
    """
    from p2pledger.client.api.code.program_calls import prepare_call

    async def prepare(client: Client, names: Names) -> PreparedCall:
        terms = program, function, values or (), allow or (), gas
        return await prepare_call(client, names, now_ms(sending.directory), who, *terms, arrange=arguments_of)

    _send(who, sending, prepare, program=program, function=function, values=values, allow=allow)


@command
def wake(who: SignerArgument, program: ProgramArgument, sending: Sending) -> None:
    """Run a failed wake-up again now, with the most gas. Anybody may do that."""
    from p2pledger.client.api.code.program_calls import prepare_call

    async def prepare(client: Client, names: Names) -> PreparedCall:
        return await prepare_call(client, names, now_ms(sending.directory), who, program, None, ())

    _send(who, sending, prepare, program=program)


@command
def publish(
    who: SignerArgument,
    program: ProgramArgument,
    file: _Source,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    timeout: TimeoutOption = 60.0,
) -> None:
    """Publish the source and the ABI whose hashes a deployment has stated. 'program deploy' usually does it."""
    from hashlib import sha256

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.code.program_files import resolve_program
    from p2pledger.client.programs.compiler import compile_file

    compiled, reader = compile_file(file, is_deployed=True), RemoteNetwork(directory).member_if_local(who)
    line, _ = read_view(directory, node, lambda client, names: resolve_program(client, names, program), reader)
    abis = [(each, line.abi, line.has_abi) for each in dict.fromkeys(compiled.abi_versions)]
    files = *abis, (compiled.source, line.source, line.has_source)
    if not (missing := [data for data, stated, is_there in files if not is_there and sha256(data).digest() == stated]):
        why = "the program's files are already published, or it was deployed with different ones"
        raise InvalidInput("there is nothing to publish from this source", why=why, code="unknown_file")
    for data in missing:
        fields = {"by": who, "program": line.program.hex(), "content": data.hex()}
        send_operation("publish_program_file", fields, None, directory, node, False, timeout, None, False, None)


@sends("grow_program")
def grow(
    who: SignerArgument,
    program: ProgramArgument,
    slots: Annotated[str, typer.Argument(metavar="SLOTS", help="The new number of reserved slots of 32 bytes.")],
) -> dict[str, Any]:
    """As the deployer, reserve more storage for a program."""
    return {"by": who, "program": program, "slots": slots}


@sends("sweep_program")
def sweep(
    who: SignerArgument,
    program: ProgramArgument,
    asset: Annotated[str, typer.Argument(metavar="ASSET", help="The asset to collect.")],
) -> dict[str, Any]:
    """As the heir of a finished program, collect its free units of an asset."""
    return {"by": who, "program": program, "asset": asset}
