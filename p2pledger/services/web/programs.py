"""Programs: their state, source and calls. Values are described by the ABI that the deployer has published."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import Annotated, Final

from p2pledger.client.api.code.program_files import MAX_GETTERS, asset_from_output, parse_interface
from p2pledger.client.api.code.program_history import to_run
from p2pledger.client.programs.interface import AbiEntry
from p2pledger.client.programs.values import AbiCoder, signature_text, value_text
from p2pledger.market.features.programs.host import accounts_at
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.programs import ProgramLine, ProgramRun, ProgramRuns
from p2pledger.primitives.schema.field_types import Account
from p2pledger.primitives.schema.schemas import within
from p2pledger.services.web.read_context import ReadContext, refusals
from p2pledger.services.web.resources import Resource, read

_MAX_ORDINARY_GAS: Final = 1_000_000
"""The gas that all getters of an ordinary program stay below."""


@dataclass(frozen=True, slots=True)
class GetterLine:
    name: str
    value: str


@dataclass(frozen=True, slots=True)
class ProgramDetail:
    """A program with its state, functions and source.

    ``state`` has the results of the getters that the reader may call. For a finished program, it and the other
    fields after ``line`` are those of ``state_height``, the last height at which it was active.
    """

    line: ProgramLine
    state_height: int
    state: tuple[GetterLine, ...]
    functions: tuple[str, ...]
    source: str


@dataclass(frozen=True, slots=True)
class CallLine:
    """A run. ``kind`` is deploy, call or wake_up. ``line`` is the source line of a failure, or 0 if it is not known.

    ``result`` is empty if the function returns nothing.
    """

    run: str
    height: int
    time_ms: int
    transaction: bytes
    kind: str
    caller: bytes
    call: str
    gas_used: int
    failure: str
    line: int
    events: tuple[str, ...]
    result: str


@dataclass(frozen=True, slots=True)
class ProgramCalls:
    lines: tuple[CallLine, ...]
    next: str


def program(context: ReadContext, program: Account) -> ProgramDetail:
    """A program with its state, its functions and its published source."""
    line: ProgramLine = context.view("program", program)
    active = _last_active(context, line)
    coder, state = _coder(active, program), []
    getters = coder.interface.getters[:MAX_GETTERS]
    for getter, run in _call_getters(active, program, getters):
        state.append(GetterLine(getter.name, value_text(coder.decode_result(getter, run.data, run.output))))
    functions = tuple(signature_text(each) for each in coder.interface.functions if each not in getters)
    source = _file(active, program, "source").decode(errors="replace")
    return ProgramDetail(line, active.height, tuple(state), functions, source)


def program_calls(
    context: ReadContext,
    program: Account,
    after: Annotated[str, within(0, 24)] = "",
    limit: Annotated[int, within(1, 100)] = 25,
) -> ProgramCalls:
    """The deployment, calls and wake-ups of a program with their events, the newest first."""
    coder = _coder(_last_active(context, context.view("program", program)), program)
    try:
        arguments = program, b"", True, limit, bytes.fromhex(after)
    except ValueError:
        raise InvalidInput("this is not a cursor", where="parameter after", code="bad_field") from None
    with refusals():
        page = unpack(ProgramRuns, context.past.view_at("program_runs", arguments, context.height, context.scope)[1])
    lines = []
    for each in page.lines:
        run, reported = each.run, to_run(each, program, coder)
        line = coder.interface.line_at(run.pc, in_constructor=run.kind == "deploy") if run.failure else 0
        place = reported.id, each.height, each.time_ms, each.transaction
        ending = run.gas_used, reported.failure, line, tuple(map(str, reported.events))
        result = "" if reported.result is None else value_text(reported.result)
        lines.append(CallLine(*place, run.kind, run.caller, reported.call, *ending, result))
    return ProgramCalls(tuple(lines), page.next.hex())


def _last_active(context: ReadContext, line: ProgramLine) -> ReadContext:
    """Return the context of a program's last active height, since a finished one's storage and files are deleted."""
    if not line.heir:
        return context
    heights = range(max(line.deployed_height, context.past.index.base), context.height + 1)
    count = bisect_left(heights, True, key=lambda height: bool(context.at(height).view("program", line.program).heir))
    return context.at(heights[count - 1]) if count else context


def _file(context: ReadContext, program: bytes, name: str) -> bytes:
    with suppress(InvalidInput):
        return bytes(context.view("program_file", program, name).content)
    return b""


def _call_getters(
    context: ReadContext, program: bytes, getters: Iterable[AbiEntry]
) -> Iterator[tuple[AbiEntry, ProgramRun]]:
    """Yield the getters that return, with their runs.

    Costly getters are cut short, so that they cannot hide the source. A busy machine alone must not omit any: amounts
    would lose their assets and decimals.
    """
    caller = b"" if context.scope.may_read(program) else min(context.scope.parties(), default=b"")
    gas_used = 0
    for getter in getters:
        if context.is_late and gas_used > _MAX_ORDINARY_GAS:
            return
        try:
            run: ProgramRun = context.view("program_read", program, caller, getter.selector, 0)
        except InvalidInput:
            continue
        gas_used += run.gas_used
        if run.status == "returned":
            yield getter, run


def _coder(context: ReadContext, program: bytes) -> AbiCoder:
    interface = parse_interface(_file(context, program, "abi"))
    runs = _call_getters(context, program, interface.asset_getters[:MAX_GETTERS])
    assets = {getter.name: asset_from_output(run) for getter, run in runs}
    return AbiCoder(interface, context.names, assets, accounts_at=partial(accounts_at, context.read.books))


RESOURCES: Final[tuple[Resource, ...]] = (
    read("/programs/{program}", program, "Programs"),
    read("/programs/{program}/calls", program_calls, "Programs"),
)
