"""Reads the past runs of a program from an index, and traces them."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator
from contextlib import aclosing
from functools import partial
from typing import Final

from p2pledger.client.api.program_calls import Prepared, explained, paged_steps
from p2pledger.client.api.program_files import OpenedProgram, program_name
from p2pledger.client.api.program_results import Run, Simulation
from p2pledger.client.api.queries import Questions
from p2pledger.client.api.retired import history_of
from p2pledger.client.programs.values import Coder
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.programs import CallProgram, DeployProgram
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.programs import ProgramRuns, ProgramTrace, RunLine

_PAGE: Final = 256


def run_of(line: RunLine, program: bytes, coder: Coder) -> Run:
    run = line.run
    call = {"deploy": "deployment", "wake_up": "wake-up"}.get(run.kind) or coder.call_text(run.data)
    entry = coder.interface.called(run.data) if run.program == program and run.kind == "call" else None
    failure = run.failure and (coder.beside_arguments(entry, run.data[4:]) if entry else coder).reason(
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
        tuple(coder.event(each) for each in run.events if each.program == program),
        coder.result(entry, run.data, run.output) if entry and not failure and not run.is_undone else None,
    )


async def _newest_first(past: Questions, program: bytes, caller: bytes) -> AsyncGenerator[RunLine, None]:
    after = b""
    while True:
        page = (await past.view(ProgramRuns, "program_runs", program, caller, True, _PAGE, after)).statement
        for line in page.lines:
            yield line
        if not (after := page.next):
            return


async def runs_of(client: Questions, opened: OpenedProgram, caller: bytes, since: int) -> list[Run]:
    """Return the runs from height ``since`` on, the oldest first; with a caller, only its own."""
    found, program = [], opened.line.program
    async with (
        history_of(client, (await client.status()).final_height) as past,
        aclosing(_newest_first(past, program, caller)) as lines,
    ):
        async for line in lines:
            if line.height < since:
                break
            found.append(run_of(line, program, opened.coder))
    return found[::-1]


async def traced_run(client: Questions, opened: OpenedProgram, name: str) -> Simulation:
    """Trace the past run whose ``id`` this is. Its payments are in the account's statement, not in the result."""
    if not (parts := re.fullmatch(r"([0-9]{1,18})\.([0-9]{1,9})", name)):
        raise InvalidInput(
            f"{name!r} does not identify a run of a program",
            hint="'p2pledger program calls' lists them",
            code="bad_field",
        )
    program, wanted = opened.line.program, (int(parts[1]), int(parts[2]))
    async with (
        history_of(client, (await client.status()).final_height) as past,
        aclosing(_newest_first(past, program, b"")) as lines,
    ):
        async for line in lines:
            if (line.height, line.number) == wanted and (run := line.run).program == program:
                break
        else:
            raise InvalidInput(f"the program has no run {name}", code="unknown_run")
        steps = await paged_steps(partial(past.view, ProgramTrace, "past_program_trace", program, *wanted))
    operation: DeployProgram | CallProgram = CallProgram(run.caller, program, run.data)
    if run.kind == "deploy":
        operation = DeployProgram(run.caller, bytes(16), opened.line.name, b"")
    title, entry = program_name(opened.line, opened.coder.names), opened.interface.called(run.data)
    code = {"returned": Reason.OK, "reverted": Reason.PROGRAM_REVERTED, "out_of_gas": Reason.OUT_OF_GAS}
    code["over_limit"] = Reason.PROGRAM_LIMIT
    simulation = Simulation(code.get(run.status, Reason.PROGRAM_FAULT), run.failure)
    return explained(simulation, Prepared(operation, program, title, opened.source, opened.coder, entry), run, *steps)
