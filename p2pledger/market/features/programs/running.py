"""Runs a program on the books: charges its gas, checks its limits, and stores its changes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from p2pledger import core
from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.features.programs.host import ERROR_SELECTOR, ZERO, Host, HostError
from p2pledger.market.features.programs.rows import File, FileRow, Slot, file_key, require_program
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.programs import MAX_CODE_BYTES, MAX_DATA_BYTES
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.programs import ProgramEvent, ProgramRun

CALL_GAS: Final = 15_000
"""The base gas of a call. It covers loading the called program, of any size; the EVM charges for loading others."""
BYTE_GAS: Final = 4
SCAN_GAS: Final = 45
"""The gas for each step of scanning a deployment's code. At this price a scan is no slower than the slowest program."""
MAX_EVENTS: Final = 64
MAX_EVENT_BYTES: Final = 16_384
"""The limit on one run's event data, counting 32 bytes for each topic and for each event."""
RETURNED: Final = "returned"
OVER_LIMIT: Final = "over_limit"

_STATUSES: Final = {status: status.name.lower() for status in core.evm.Status}
_REASONS: Final = {
    "reverted": Reason.PROGRAM_REVERTED,
    "out_of_gas": Reason.OUT_OF_GAS,
    OVER_LIMIT: Reason.PROGRAM_LIMIT,
}
_NOT_STARTED: Final = core.evm.Result(core.evm.Status.OUT_OF_GAS, 0, 0, b"", 0, [], {}, {})


class Inputs(NamedTuple):
    """The inputs of a run. With its report and the code of ``programs``, they suffice to repeat it.

    ``gas`` is one more than the EVM got, and 0 if it did not start. Each item of ``loads`` is one storage read: its
    address, key and value.
    """

    sender: bytes
    gas: int
    code: bytes
    programs: Sequence[bytes]
    loads: Sequence[bytes]
    answers: Sequence[tuple[bool, int, bytes]]


class Run(NamedTuple):
    """A run's report and inputs, as an item of ``Books.report_entries``."""

    report: ProgramRun
    inputs: Inputs


def environment_of(block: BlockContext) -> core.evm.Environment:
    return core.evm.Environment(block.time_ms // 1_000, block.height, int.from_bytes(block.spec.network_id, "big"))


def run(
    host: Host, block: BlockContext, kind: str, caller: bytes, message: core.evm.Message, base_gas: int = CALL_GAS
) -> ProgramRun:
    """Run a message, whose gas includes ``base_gas``, and report it in ``Books.report_entries``.

    A failed run writes nothing.
    """
    books, budget, limit, program = host.books, block.gas, message.gas, host.programs[message.target]
    gas = limit - base_gas - BYTE_GAS * len(message.data)
    budget.charge(limit)
    result, lacked = _NOT_STARTED, ""
    if gas >= 0:
        message = core.evm.Message(message.sender, message.target, message.data, gas, 0, *message[5:])
        result = _execute(host, block, message)
        if message.code is not None and block.has(Gate.PROGRAM_NEEDS_ARE_CHECKED):
            result, lacked = _scanned(host, block, message.code, result)
    budget.charge(-result.gas_left)

    status, output, failure = _STATUSES[result.status], result.output, ""
    events: tuple[ProgramEvent, ...] = ()
    if status != RETURNED:
        failure = lacked or revert_reason(output) or f"{status.replace('_', ' ')} at position {result.pc}"
    elif failure := _store(host, block, program, result, is_deployment=message.code is not None):
        status, output = OVER_LIMIT, b""
        host.undo(0)
    else:
        output = output if message.code is None else b""
        events = tuple([ProgramEvent(host.programs[log.address], log.topics, log.data) for log in result.logs])
    ending = status, failure, limit, limit - result.gas_left, result.pc, output[:MAX_DATA_BYTES], events
    report = ProgramRun(kind, program, caller, message.data, *ending)
    loads = [slot + value for slot, value in host.loads.items()]
    inputs = Inputs(message.sender, max(gas + 1, 0), message.code or b"", host.with_code, loads, host.answers)
    books.report_entries.append(Run(report, inputs))
    return report


def _execute(host: Host, block: BlockContext, message: core.evm.Message) -> core.evm.Result:
    try:
        if block.gas.observer is None:
            return core.run_program(host, environment_of(block), message, block.gas.is_trial)
        return core.trace_program(host, environment_of(block), message, block.gas.observer, core.keccak256)
    except HostError as carrier:
        block.gas.charge(-carrier.gas_left)
        error = carrier.error
    raise error


def _scanned(host: Host, block: BlockContext, creation: bytes, result: core.evm.Result) -> tuple[core.evm.Result, str]:
    """Scan a deployment's code, and fail the deployment if it needs an instruction that this EVM lacks.

    Return the result, and a text that names the missing instruction, if any.

    Normally the code that the constructor returned is scanned. The constructor itself is scanned only if it failed
    without output, to explain why. The run's remaining gas limits the scan and pays for it, whatever the result.
    """
    # Most processes never see a deployment.
    from p2pledger.primitives.market.bytecode import Scan, missing_instruction, selectors_of

    statuses, has_returned = core.evm.Status, result.status == core.evm.Status.RETURNED
    if result.status == statuses.OUT_OF_GAS or len(result.output) > (MAX_CODE_BYTES if has_returned else 0):
        return result, ""
    code = result.output if has_returned else creation
    scan = Scan(code, selectors_of(block.rules_version), result.gas_left // SCAN_GAS)
    gas_left = result.gas_left - SCAN_GAS * scan.steps
    result = result._replace(gas_left=max(gas_left, 0))
    if has_returned and (scan.missing_feature or gas_left < 0):
        host.undo(0)
        result = result._replace(
            status=statuses.UNAVAILABLE if scan.missing_feature else statuses.OUT_OF_GAS, output=b""
        )
    # A constructor that halts at a missing instruction leaves no gas for a scan.
    need = scan.missing_feature or (None if has_returned else missing_instruction(creation, result.pc))
    return result, f"needs {need.name} at position {need.pc}" if need else ""


def _store(host: Host, block: BlockContext, program: bytes, result: core.evm.Result, *, is_deployment: bool) -> str:
    """Write the changes of a run that has returned, or else return the limit that it exceeds."""
    books, output = host.books, result.output
    if is_deployment and not 0 < len(output) <= MAX_CODE_BYTES:
        return f"code has 1 to {MAX_CODE_BYTES} bytes, not {len(output)}"
    if not is_deployment and len(output) > MAX_DATA_BYTES:
        return f"output has at most {MAX_DATA_BYTES} bytes"
    event_bytes = sum([32 + 32 * len(log.topics) + len(log.data) for log in result.logs])
    if len(result.logs) > MAX_EVENTS or event_bytes > MAX_EVENT_BYTES:
        return f"a run has at most {MAX_EVENTS} events of {MAX_EVENT_BYTES} bytes together"
    growth: dict[bytes, int] = {}
    for (address, key), value in result.storage.items():
        if change := (value != ZERO) - (host.loads[address + key] != ZERO):
            growth[address] = growth.get(address, 0) + change
    grown = [(host.programs[address], change) for address, change in growth.items()]
    rows = [(each, replace(row := require_program(books, each), used_slots=row.used_slots + by)) for each, by in grown]
    if full := [row.slots for _, row in rows if row.used_slots > row.slots]:
        return f"storage is full: {min(full)} slots are reserved"

    for each, row in rows:
        books.put(ProgramRow, ProgramRow.key(each), row)
    for (address, key), value in result.storage.items():
        books.put(Slot, Slot.key(host.programs[address], key), None if value == ZERO else Slot(value))
    if is_deployment:
        books.put(FileRow, file_key(program, File.CODE), FileRow(output))
    if event_bytes:
        block.gas.event_bytes[require_program(books, program).party] += event_bytes
    return ""


def require_returned(report: ProgramRun) -> None:
    """Refuse the transaction of a run that has failed."""
    if report.status != RETURNED:
        raise Refused(_REASONS.get(report.status, Reason.PROGRAM_FAULT), report.failure)


def revert_reason(output: bytes) -> str:
    """Return the start of an ``Error(string)`` in printable ASCII; empty for other output.

    The text enters the state, so it must not depend on Python's tables of Unicode.
    """
    if output[:4] != ERROR_SELECTOR or int.from_bytes(output[4:36], "big") != 32:
        return ""
    text = output[68 : 68 + min(int.from_bytes(output[36:68], "big"), 64)]
    return "".join([chr(byte) if 32 <= byte < 127 else "?" for byte in text])
