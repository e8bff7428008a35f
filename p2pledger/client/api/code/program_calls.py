"""Builds deployments and calls from names and amounts, and explains their results by source lines."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from hashlib import sha256
from typing import Any, Final

import trio

from p2pledger.client.api.code.program_files import (
    MAX_GETTERS,
    OpenedProgram,
    call_read_only,
    call_read_only_with_height,
    expelled_deployer_warning,
    fetch_program_file,
    open_program,
    parse_interface,
    program_name,
    read_getters,
    resolve_program,
)
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.book_names import resolve_account
from p2pledger.client.api.program_results import (
    Failure,
    Payment,
    Program,
    ProgramFailed,
    ProgramOutcome,
    Simulation,
    TracedLine,
    Verification,
)
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.reading.retired import open_history
from p2pledger.client.api.views.base import Viewed
from p2pledger.client.programs.compiler import (
    COMPILER,
    CompiledProgram,
    compile_file,
    compile_source,
    known_faults,
    require_deployable,
    source_line,
    source_location_text,
)
from p2pledger.client.programs.interface import AbiEntry
from p2pledger.client.programs.values import AbiCoder, Arguments, Event, amount_of, parse_allowances, signature_text
from p2pledger.client.risks import Risk, confirm_risks
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.parameters import MAX_GAS
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.market.bytecode import Scan, require_supported_features, scan_deployment
from p2pledger.primitives.market.programs import (
    MAX_DATA_BYTES,
    CallProgram,
    DeployProgram,
    PublishProgramFile,
    RunningOperation,
    WakeProgram,
)
from p2pledger.primitives.notation.parser import parse_operation
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.programs import (
    ProgramEvent,
    ProgramLine,
    ProgramReceipt,
    ProgramRun,
    ProgramRuns,
    ProgramSimulation,
    ProgramTrace,
    RunReceipt,
    TraceStep,
    events_hash,
)
from p2pledger.primitives.schema.schemas import Operation

type Source = str | os.PathLike[str] | CompiledProgram
"""The path of a Vyper file, or a program that is compiled already."""
type AllowanceInput = str | Sequence[str]
"""The most that a program may take, such as ``100.00 CNY@ICBC``; one text for each asset."""

_MAX_TRACE_PAGES: Final = 8
_SIGNING_BYTES: Final = 4_096
"""The bytes reserved in a transaction for its header fields and signatures."""


@dataclass(frozen=True, slots=True)
class PreparedCall:
    """A deployment or call, with the source and ABI needed to explain its result.

    ``entry`` is the called function, if that is known.
    """

    operation: RunningOperation
    program: bytes
    name: str
    source: bytes
    coder: AbiCoder
    entry: AbiEntry | None = None
    files: tuple[PublishProgramFile, ...] = ()
    warning: str = ""

    def transactions(self, max_bytes: int) -> list[list[Operation]]:
        """Return the operation and the publication of its files, in as few transactions as hold them."""
        found: list[list[Operation]] = [[self.operation]]
        for file in self.files:
            if sum(len(encode(each.values())) for each in (*found[-1], file)) > max_bytes - _SIGNING_BYTES:
                found.append([])
            found[-1].append(file)
        return found

    def line_at(self, pc: int) -> int:
        return self.coder.interface.line_at(pc, in_constructor=isinstance(self.operation, DeployProgram))

    def result(self, output: bytes) -> Any:
        if self.entry is None or not isinstance(self.operation, CallProgram):
            return None
        return self.coder.decode_result(self.entry, self.operation.data, output)

    def failure(self, output: bytes, stated: str, line: int) -> Failure:
        """Describe a failed run from its output and source line.

        ``stated`` is the ledger's short reason for the failure.
        """
        coder = self.coder
        if self.entry is not None and isinstance(self.operation, CallProgram):
            coder = coder.with_argument_assets(self.entry, self.operation.data[4:])
        return Failure(
            coder.describe_failure(output, stated),
            line,
            source_location_text(self.name, self.source, line),
            coder.decode_error(output),
        )

    def events(self, events: Sequence[ProgramEvent]) -> tuple[Event, ...]:
        return tuple(self.coder.decode_event(each) for each in events if each.program == self.program)


async def ensure_compiled(source: Source) -> CompiledProgram:
    return source if isinstance(source, CompiledProgram) else await trio.to_thread.run_sync(compile_file, source)


def deployment_salt(once: str) -> bytes:
    """Return a deployment's salt. It follows from an idempotency key, since a repeat must name the same program."""
    return sha256(once.encode(errors="surrogatepass")).digest()[:16] if once else os.urandom(16)


def prepare_deployment(
    names: Names,
    now_ms: int,
    who: str,
    compiled: CompiledProgram,
    arguments: Arguments,
    allow: AllowanceInput,
    **terms: str | int,
) -> PreparedCall:
    """Prepare a deployment. ``terms`` are ``name``, ``slots`` and ``salt``.

    Raises InvalidInput ``missing_feature`` or ``outdated_template``.
    """
    require_deployable(compiled.source)
    coder = AbiCoder(compiled.interface, names, {}, now_ms)
    constructor, name = coder.interface.constructor, terms.get("name") or compiled.name
    if "@" in str(name):
        raise InvalidInput("a program's name must not contain @", hint="Give another name", code="bad_field")
    scan = scan_deployment(compiled.bytecode)
    line = coder.interface.line_at(scan.missing_feature.pc) if scan.missing_feature else 0
    require_supported_features(scan, source_location_text(str(name), compiled.source, line) if line else "")
    fields = {
        "by": who,
        "bytecode": compiled.bytecode + coder.encode(constructor, arguments),
        "source": sha256(compiled.source).digest(),
        "abi": sha256(compiled.abi).digest(),
        "compiler": COMPILER,
    }
    operation = parse_operation("deploy_program", {**fields, **terms, "name": name}, names, os.urandom(16))
    assert isinstance(operation, DeployProgram)
    operation = replace(operation, allowances=parse_allowances(allow, names))
    coder = coder.with_argument_assets(constructor, operation.bytecode[len(compiled.bytecode) :])
    files = tuple(PublishProgramFile(operation.by, operation.id, each) for each in (compiled.abi, compiled.source))
    confirm_risks({Risk.ZERO_VALUE: _always_zero_warnings(scan)}, "Take the value from an argument or a publisher")
    return PreparedCall(operation, operation.id, operation.name, compiled.source, coder, constructor, files)


def _always_zero_warnings(scan: Scan) -> list[str]:
    return [f"the program reads {name}, which is always zero here" for name in sorted(scan.always_zero_reads)]


async def prepare_call(
    client: Queries,
    names: Names,
    now_ms: int,
    who: str,
    program: str | bytes,
    function: str | None,
    arguments: Arguments,
    allow: AllowanceInput = (),
    gas: int = MAX_GAS,
    may_be_finished: bool = False,
    arrange: Callable[[AbiEntry, Any], Arguments] = lambda _, given: given,
) -> PreparedCall:
    """Prepare a call of a program or, if ``function`` is None, the retry of a failed wake-up.

    ``who`` may be empty only for a read. ``may_be_finished`` accepts a finished program, so that a call which may have
    finished it can be repeated. ``arrange`` maps command-line arguments to the function's parameters.
    """
    caller = resolve_account(names, who) if who else b""
    line = await resolve_program(client, names, program)
    if line.heir and not may_be_finished:
        hint = "The account named as its heir can collect any remaining units with 'p2pledger program sweep'"
        raise InvalidInput(f"program {line.program.hex()} has finished", hint=hint, code="program_finished")
    if not 0 < gas <= MAX_GAS:
        raise InvalidInput(f"the gas limit must be 1 to {MAX_GAS:,}", code="bad_field")
    opened = await open_program(client, names, line, now_ms, caller)
    files = line.program, program_name(line, names), opened.source, opened.coder
    if function is None:
        return PreparedCall(WakeProgram(caller, line.program), *files)
    entry, data = opened.coder.encode_call(function, arguments, arrange)
    if len(data) > MAX_DATA_BYTES:
        raise InvalidInput(f"the arguments exceed {MAX_DATA_BYTES:,} bytes", code="bad_field")
    operation = CallProgram(caller, line.program, data, gas, parse_allowances(allow, names))
    return PreparedCall(operation, *files, entry, warning=expelled_deployer_warning(line))


async def read(client: Queries, prepared: PreparedCall) -> Any:
    """Return the result of a function that changes nothing. Raises ProgramFailed."""
    return (await read_with_height(client, prepared)).statement


async def read_with_height(client: Queries, prepared: PreparedCall) -> Viewed[Any]:
    """Like ``read``, but also return the height and root of the state that was read."""
    operation, entry = prepared.operation, prepared.entry
    if not isinstance(operation, CallProgram) or entry is None or not entry.is_view:
        hint = "Call it, or trace it to see what it would do"
        raise InvalidInput(
            f"{entry.name if entry else 'a wake-up'} is not a view (read-only) function", hint=hint, code="not_a_view"
        )
    found = await call_read_only_with_height(
        client, operation.program, operation.by, operation.data, prepared.coder.now_ms
    )
    run = found.statement
    if run.status != "returned":
        if not operation.by:
            # Only a call with a caller can be traced. The deployer stands in, if its read fails in the same way.
            with suppress(RequestFailed):
                deployer = (await client.view(ProgramLine, "program", operation.program)).statement.party
                again = await call_read_only(client, operation.program, deployer, operation.data, prepared.coder.now_ms)
                if (again.pc, again.gas_used) == (run.pc, run.gas_used):
                    prepared = replace(prepared, operation=replace(operation, by=deployer))
        raise ProgramFailed(await _diagnose_failure(client, prepared, run.output, run.failure, run.pc))
    return replace(found, statement=prepared.result(run.output))


async def request_simulation(client: Queries, prepared: PreparedCall) -> ProgramSimulation:
    """Simulate a call at the present time, or at the newest block's time if the reader may not choose one."""
    data = encode(prepared.operation.values())
    try:
        return (await client.view(ProgramSimulation, "program_simulation", data, prepared.coder.now_ms)).statement
    except RequestFailed as refusal:
        if refusal.code != "not_entitled":
            raise
    return (await client.view(ProgramSimulation, "program_simulation", data, 0)).statement


async def simulate_with_details(client: Queries, prepared: PreparedCall, *, traces: bool) -> Simulation:
    found, names = await request_simulation(client, prepared), prepared.coder.names

    def account_name(account: bytes) -> str:
        return prepared.name if account == prepared.program else names.name_of(account) or account.hex()

    payments = tuple(
        Payment(account_name(each.source), account_name(each.target), amount_of(each.amount, each.asset, names))
        for each in found.movements
    )
    simulation = Simulation(found.code, found.rule, payments=payments)
    if not found.run:
        return simulation
    [run] = found.run
    if traces:
        return with_run_details(simulation, prepared, run, *await _fetch_trace(client, prepared))
    failure = (
        None if run.status == "returned" else await _diagnose_failure(client, prepared, run.output, run.failure, run.pc)
    )
    return replace(with_run_details(simulation, prepared, run, [], False), failure=failure)


def with_run_details(
    simulation: Simulation, prepared: PreparedCall, run: ProgramRun, steps: Sequence[TraceStep], is_cut: bool
) -> Simulation:
    """Return a simulation with the run's gas, result, events, failure and trace filled in."""
    lines, has_returned = _group_steps_by_line(prepared, steps), run.status == "returned"
    line = prepared.line_at(run.pc) or (lines[-1].line if lines and not is_cut else 0)
    return replace(
        simulation,
        gas_used=run.gas_used,
        result=prepared.result(run.output) if has_returned else None,
        events=prepared.events(run.events),
        failure=None if has_returned else prepared.failure(run.output, run.failure, line),
        lines=lines,
        steps=tuple(steps),
        is_cut=is_cut,
    )


async def _fetch_trace(client: Queries, prepared: PreparedCall) -> tuple[list[TraceStep], bool]:
    data = encode(prepared.operation.values())
    return await fetch_trace_pages(partial(client.view, ProgramTrace, "program_trace", data, prepared.coder.now_ms))


async def fetch_trace_pages(query: Callable[[int], Awaitable[Viewed[ProgramTrace]]]) -> tuple[list[TraceStep], bool]:
    """Return the first pages of a trace, and whether there are more."""
    steps = list[TraceStep]()
    for _ in range(_MAX_TRACE_PAGES):
        page = (await query(len(steps))).statement
        steps += page.steps
        if not page.next:
            return steps, False
    return steps, True


def _group_steps_by_line(prepared: PreparedCall, steps: Sequence[TraceStep]) -> tuple[TracedLine, ...]:
    """Group a trace by source line. Compiler-generated instructions count towards the preceding line."""
    own, starts = [step for step in steps if not step.depth], list[tuple[int, int]]()
    for step in own:
        if (line := prepared.line_at(step.pc)) and (not starts or starts[-1][0] != line):
            starts.append((line, step.gas))
    ends = [*(gas for _, gas in starts[1:]), own[-1].gas] if starts else []
    return tuple(
        TracedLine(line, source_line(prepared.source, line), gas - end)
        for (line, gas), end in zip(starts, ends, strict=True)
    )


async def _diagnose_failure(client: Queries, prepared: PreparedCall, output: bytes, stated: str, pc: int) -> Failure:
    line = prepared.line_at(pc)
    if not line and prepared.coder.interface.lines and prepared.operation.by:
        # Checks without a reason share one REVERT. A trace that ends there too shows the way to it.
        with suppress(RequestFailed):
            steps, is_cut = await _fetch_trace(client, prepared)
            if (lines := _group_steps_by_line(prepared, steps)) and not is_cut and steps[-1].pc == pc:
                line = lines[-1].line
    return prepared.failure(output, stated, line)


async def forecast_run(client: Queries, prepared: PreparedCall) -> ProgramRun | None:
    """Simulate a call and return the expected run, or None if the node refuses.

    The run's events and output are used later only if the receipt confirms them.
    """
    with suppress(RequestFailed):
        return next(iter((await request_simulation(client, prepared)).run), None)
    return None


async def outcome_of(
    client: Queries, prepared: PreparedCall, outcome: Outcome, expected: ProgramRun | None
) -> ProgramOutcome:
    """Return the outcome with the details of the run's receipt, which the state keeps until the transaction expires."""
    plain = replace(ProgramOutcome(**asdict(outcome)), warnings=(prepared.warning,) if prepared.warning else ())
    lines = (await client.identifiers("transaction", outcome.id.hex())).statement.lines if outcome.height else ()
    if not lines:
        return replace(plain, events=None if outcome.ok else (), is_result_omitted=outcome.ok)
    for run in (await client.view(ProgramReceipt, "program_receipt", lines[0].number, outcome.id)).statement.runs:
        plain, has_returned = replace(plain, gas_used=run.gas_used), run.status == "returned"
        if has_returned and not outcome.ok:
            continue
        output, events = await _output_and_events(client, outcome, run, expected)
        if not has_returned:
            return replace(
                plain, failure=await _diagnose_failure(client, prepared, output or run.output, outcome.rule, run.pc)
            )
        result = None if output is None else prepared.result(output)
        shown = None if events is None else prepared.events(events)
        return replace(plain, result=result, events=shown, is_result_omitted=output is None)
    return plain


async def _output_and_events(
    client: Queries, outcome: Outcome, run: RunReceipt, expected: ProgramRun | None
) -> tuple[bytes | None, tuple[ProgramEvent, ...] | None]:
    """Return the full output and events, which a receipt abridges; None if no simulation or index has them."""
    output = run.output if run.output_bytes == len(run.output) else None
    if expected is not None and expected.output and run.events_hash == events_hash(expected.events, expected.output):
        return expected.output, expected.events
    candidates = [(), *([expected.events] if expected else [])]
    events = next((each for each in candidates if events_hash(each) == run.events_hash), None)
    if output is None or events is None:
        with suppress(P2PLedgerError):  # The transaction is final, whatever happens to the index.
            async with open_history(client, outcome.height) as past:
                for line in (await past.view(ProgramRuns, "transaction_runs", outcome.id)).statement.lines:
                    if _matches_receipt(run, line.run):
                        return line.run.output, line.run.events
    return output, events


def _matches_receipt(receipt: RunReceipt, run: ProgramRun) -> bool:
    """Return whether a run matches a receipt.

    Under rules version 5, only the start and length of a long output can be compared.
    """
    hashes = events_hash(run.events), events_hash(run.events, run.output)
    is_same_output = len(run.output) == receipt.output_bytes and run.output.startswith(receipt.output)
    return is_same_output and receipt.events_hash in hashes


def to_program(line: ProgramLine, names: Names) -> Program:
    party, heir = (names.name_of(each) or each.hex() for each in (line.party, line.heir))
    due_ms, failure = next(((each.due_ms, each.failure) for each in line.wake_up), (0, ""))
    terms = line.program.hex(), line.name, party, line.status, heir, line.deployed_ms, due_ms, failure
    return Program(*terms, is_deployer_expelled=line.is_deployer_expelled)


async def describe_program(client: Queries, opened: OpenedProgram, caller: bytes = b"") -> Program:
    """Return a program with its functions, state and source."""
    getters = opened.interface.getters[:MAX_GETTERS]
    return replace(
        to_program(opened.line, opened.coder.names),
        functions=tuple(signature_text(each) for each in opened.interface.functions if each not in getters),
        state=await read_getters(client, opened, caller),
        source=opened.source.decode(errors="replace"),
    )


async def verify_source(client: Queries, names: Names, line: ProgramLine, path: str | os.PathLike[str]) -> Verification:
    """Compile a file, or else the published source, and compare the result with the deployment and its files.

    The creation code decides the program's code and first state, so nothing else needs comparing.
    """
    source, abi, bytecode = [
        await fetch_program_file(client, line.program, each) for each in ("source", "abi", "bytecode")
    ]
    if not bytecode:
        raise InvalidInput("the program has finished, and its code is deleted", code="program_finished")
    if path:
        compiled = await trio.to_thread.run_sync(partial(compile_file, path, is_deployed=True))
    elif source:
        compiled = await trio.to_thread.run_sync(partial(compile_source, source, line.name, is_deployed=True))
    else:
        raise InvalidInput("the source is not published", hint="Give the source file", code="unknown_file")
    coder, differences, arguments = AbiCoder(compiled.interface, names), [], None
    if not bytecode.startswith(compiled.bytecode):
        differences.append(f"the deployed code differs from the result of compiling this source with {COMPILER}")
    elif (arguments := coder.decode_arguments(coder.interface.constructor, bytecode[len(compiled.bytecode) :])) is None:
        differences.append("the deployed code is followed by other bytes than the constructor's arguments")
    if source not in (b"", compiled.source):
        differences.append("the published source is another one")
    if abi and parse_interface(abi) not in map(parse_interface, compiled.abi_versions):
        differences.append("the published ABI has other functions, units or lines than this source")
    scan = scan_deployment(bytecode)
    lacked = (
        [f"the program needs {scan.missing_feature.name}, which the ledger does not support"]
        if scan.missing_feature
        else []
    )
    warnings = *known_faults(compiled.source), *compiled.unit_faults, *lacked, *_always_zero_warnings(scan)
    return Verification(tuple(differences), arguments or {}, warnings)
