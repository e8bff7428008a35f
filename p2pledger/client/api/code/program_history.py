"""Reads the past runs of a program from an index, and traces them."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator
from contextlib import aclosing
from functools import partial
from typing import Final

from p2pledger.client.api.code.program_calls import PreparedCall, fetch_trace_pages, with_run_details
from p2pledger.client.api.code.program_files import OpenedProgram, program_name
from p2pledger.client.api.program_results import Run, Simulation
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.reading.retired import open_history
from p2pledger.client.programs.values import AbiCoder
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.programs import CallProgram, DeployProgram
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.programs import ProgramRuns, ProgramTrace, RunLine

_PAGE_SIZE: Final = 256


def to_run(line: RunLine, program: bytes, coder: AbiCoder) -> Run:
    run = line.run
    call = {"deploy": "deployment", "wake_up": "wake-up"}.get(run.kind) or coder.call_text(run.data)
    entry = coder.interface.function_for_calldata(run.data) if run.program == program and run.kind == "call" else None
    failure = run.failure and (coder.with_argument_assets(entry, run.data[4:]) if entry else coder).describe_failure(
        run.output, run.failure
    )
    return Run(
        f"{line.height}.{line.number}",
        line.height,
        line.time_ms,
        line.transaction.hex(),
        (coder.names.name_of(run.caller) or run.caller.hex()) if run.caller else "",
        call if run.program == program else f"through program {run.program.hex()}",
        run.gas_used,
        "a later operation of its transaction failed" if run.is_undone else failure,
        tuple(coder.decode_event(each) for each in run.events if each.program == program),
        coder.decode_result(entry, run.data, run.output) if entry and not failure and not run.is_undone else None,
    )


async def _runs_newest_first(past: Queries, program: bytes, caller: bytes) -> AsyncGenerator[RunLine]:
    after = b""
    while True:
        page = (await past.view(ProgramRuns, "program_runs", program, caller, True, _PAGE_SIZE, after)).statement
        for line in page.lines:
            yield line
        if not (after := page.next):
            return


async def fetch_runs(client: Queries, opened: OpenedProgram, caller: bytes, since: int) -> list[Run]:
    """Return the runs from height ``since`` on, the oldest first; with a caller, only its own."""
    found, program = [], opened.line.program
    async with (
        open_history(client, await client.final_height()) as past,
        aclosing(_runs_newest_first(past, program, caller)) as lines,
    ):
        async for line in lines:
            if line.height < since:
                break
            found.append(to_run(line, program, opened.coder))
    return found[::-1]


async def trace_past_run(client: Queries, opened: OpenedProgram, name: str) -> Simulation:
    """Trace the past run whose ``id`` this is. Its payments are in the account's statement, not in the result."""
    if not (parts := re.fullmatch(r"([0-9]{1,18})\.([0-9]{1,9})", name)):
        raise InvalidInput(
            f"{name!r} does not identify a run of a program",
            hint="'p2pledger program calls' lists them",
            code="bad_field",
        )
    program, wanted = opened.line.program, (int(parts[1]), int(parts[2]))
    async with (
        open_history(client, await client.final_height()) as past,
        aclosing(_runs_newest_first(past, program, b"")) as lines,
    ):
        async for line in lines:
            if (line.height, line.number) == wanted and (run := line.run).program == program:
                break
        else:
            raise InvalidInput(f"the program has no run {name}", code="unknown_run")
        steps = await fetch_trace_pages(partial(past.view, ProgramTrace, "past_program_trace", program, *wanted))
    operation: DeployProgram | CallProgram = CallProgram(run.caller, program, run.data)
    if run.kind == "deploy":
        operation = DeployProgram(run.caller, bytes(16), opened.line.name, b"")
    title, entry = program_name(opened.line, opened.coder.names), opened.interface.function_for_calldata(run.data)
    code = {"returned": Reason.OK, "reverted": Reason.PROGRAM_REVERTED, "out_of_gas": Reason.OUT_OF_GAS}
    code["over_limit"] = Reason.PROGRAM_LIMIT
    simulation = Simulation(code.get(run.status, Reason.PROGRAM_FAULT), run.failure)
    return with_run_details(
        simulation, PreparedCall(operation, program, title, opened.source, opened.coder, entry), run, *steps
    )
