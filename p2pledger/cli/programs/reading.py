"""p2pledger program list, show, read, events, calls and trace."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import Common, Target
from p2pledger.cli.output import command, echo, emit, list_command, print_list, short_id, table
from p2pledger.cli.programs.shared import (
    AllowOption,
    CallerOption,
    FunctionArgument,
    GasOption,
    ProgramArgument,
    ValuesArgument,
    arguments_of,
    events_plain,
    now_ms,
    print_simulation,
)
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import (
    AtOption,
    CurrentQuery,
    Query,
    emit_response,
    plain_of,
    read_view,
    state_of,
    time_text,
    who_text,
)
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.programs import DEFAULT_GAS
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.client.api.code.program_files import OpenedProgram
    from p2pledger.client.api.program_results import Program, Run, Simulation
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names

_SinceOption = Annotated[int, typer.Option("--since", min=0, metavar="HEIGHT", help="Begin at this height.")]
_OnlyOption = Annotated[str, typer.Option("--caller", metavar="WHO", help="Only the calls of this party or account.")]


def _read[T](target: Target, who: str, query: Callable[[Queries, Names], Awaitable[T]], at: str = "") -> T:
    """Run a query as ``who`` if its key is in the directory, and otherwise as the default reader.

    A call can thus be simulated for a caller whose key is elsewhere.
    """
    from p2pledger.client.access.remote import RemoteNetwork

    return read_view(
        target.directory, target.node, query, RemoteNetwork(target.directory).member_if_local(who) if who else "", at=at
    )[0]


async def _opened(client: Queries, names: Names, program: str, who: str, time_ms: int = 0) -> OpenedProgram:
    from p2pledger.client.api.code.program_files import open_program, resolve_program

    caller = account_named_by(names, who) if who else b""
    return await open_program(client, names, await resolve_program(client, names, program), time_ms, caller)


@list_command
def programs(
    who: Annotated[str, typer.Argument(metavar="[WHO]", help="Only this party's.", show_default=False)] = "",
    *,
    query: Query,
) -> None:
    """List programs, the newest first."""
    from p2pledger.client.api.code.program_files import fetch_programs

    answer, names = query.read(lambda client, names: fetch_programs(client, names, who))
    if query.as_json:
        emit_response("programs", answer)
        return
    print_list(
        answer.statement.lines,
        ("program", lambda line: short_id(line.program)),
        ("name", lambda line: line.name),
        ("deployer", lambda line: who_text(names, line.party) + " (expelled)" * line.is_deployer_expelled),
        ("deployed", lambda line: time_text(line.deployed_ms)),
        ("status", lambda line: "failing" if any(each.failures for each in line.wake_up) else line.status),
        ("wakes", lambda line: "".join(time_text(each.due_ms) for each in line.wake_up)),
    )


@command
def show(
    program: ProgramArgument,
    source: Annotated[bool, typer.Option("--source", help="Print the published source instead.")] = False,
    *,
    common: Common,
    who: CallerOption = "",
    at: AtOption = "",
) -> None:
    """Show a program's terms, the results of its getters, and its functions."""
    from dataclasses import asdict, replace

    from p2pledger.client.api.code.program_calls import describe_program
    from p2pledger.client.api.code.program_files import expelled_deployer_warning
    from p2pledger.client.programs.values import to_json_value, value_text
    from p2pledger.primitives.responses.programs import ProgramLine

    async def query(client: Queries, names: Names) -> tuple[Program, Viewed[ProgramLine]]:
        opened = await _opened(client, names, program, who, 0 if at else now_ms(common.directory))
        line = await client.view(ProgramLine, "program", opened.line.program)
        caller = account_named_by(names, who) if who else b""
        return await describe_program(client, replace(opened, line=line.statement), caller), line

    found, viewed = _read(common, who, query, at)
    if common.as_json:
        emit("p2pledger.program/1", {**state_of(viewed), **asdict(replace(found, state=to_json_value(found.state)))})
    elif source:
        if not found.source:
            raise InvalidInput("the program's source is not published", code="unknown_file")
        for line in found.source.removesuffix("\n").split("\n"):
            print("\t".join(map(escape_invisible, line.split("\t"))))
    else:
        terms = [("program", found.id), ("name", found.name), ("deployer", found.deployer), ("status", found.status)]
        terms += [("warning", expelled_deployer_warning(viewed.statement))]
        terms += [("heir", found.heir), ("wakes", time_text(found.wake_up_ms)), ("failed", found.wake_up_failure)]
        print("\n".join(f"{label:<8}  {escape_invisible(text)}" for label, text in terms if text))
        if found.state:
            print("\n" + table(("getter", "value"), [(name, value_text(each)) for name, each in found.state.items()]))
        if found.functions:
            print("\n" + "\n".join(found.functions))


@command
def read(
    program: ProgramArgument,
    function: FunctionArgument,
    values: ValuesArgument = None,
    *,
    common: Common,
    who: CallerOption = "",
    at: AtOption = "",
) -> None:
    """Print the result of a view function or a public variable. Nothing is signed or sent.

    \b
    Example: p2pledger program read jar total
    """
    from p2pledger.client.api.code import program_calls
    from p2pledger.client.programs.values import to_json_value, value_text

    async def query(client: Queries, names: Names) -> Viewed[Any]:
        terms = 0 if at else now_ms(common.directory), who, program, function, values or ()
        return await program_calls.read_with_height(
            client, await program_calls.prepare_call(client, names, *terms, arrange=arguments_of)
        )

    result = _read(common, who, query, at)
    if common.as_json:
        emit("p2pledger.program_read/1", {**state_of(result), "result": to_json_value(result.statement)})
    else:
        print(value_text(result.statement))


def _runs(program: str, caller: str, since: int, query: Query) -> list[Run]:
    from p2pledger.client.api.code.program_history import fetch_runs

    async def fetch(client: Queries, names: Names) -> list[Run]:
        opened = await _opened(client, names, program, query.reader)
        return await fetch_runs(client, opened, account_named_by(names, caller) if caller else b"", since)

    return query.read(fetch)[0]


@list_command
def events(program: ProgramArgument, since: _SinceOption = 0, caller: _OnlyOption = "", *, query: CurrentQuery) -> None:
    """List a program's events, the oldest first. It needs a node with an index."""
    found = [(run, event) for run in _runs(program, caller, since, query) for event in run.events]
    if query.as_json:
        lines = [
            {"run": run.id, "height": run.height, "time_ms": run.time_ms, **events_plain([one])[0]}
            for run, one in found
        ]
        emit("p2pledger.program_events/1", {"lines": lines})
        return
    print_list(
        found,
        ("run", lambda line: line[0].id),
        ("time", lambda line: time_text(line[0].time_ms)),
        ("event", lambda line: str(line[1])),
    )


@list_command
def calls(program: ProgramArgument, since: _SinceOption = 0, caller: _OnlyOption = "", *, query: CurrentQuery) -> None:
    """List a program's deployment, calls and wake-ups, failed ones too. It needs a node with an index."""
    from dataclasses import replace

    from p2pledger.client.programs.values import to_json_value, value_text

    found = _runs(program, caller, since, query)
    if query.as_json:
        lines = [
            {**plain_of(replace(run, events=(), result=to_json_value(run.result))), "events": events_plain(run.events)}
            for run in found
        ]
        emit("p2pledger.program_calls/1", {"lines": lines})
        return
    print_list(
        found,
        ("run", lambda run: run.id),
        ("time", lambda run: time_text(run.time_ms)),
        ("caller", lambda run: run.caller),
        ("call", lambda run: run.call if run.result is None else f"{run.call} -> {value_text(run.result)}"),
        (">gas", lambda run: f"{run.gas_used:,}"),
        ("failure", lambda run: run.failure),
    )


@command
def trace(
    program: ProgramArgument,
    function: Annotated[str, typer.Argument(metavar="[FUNCTION]", help="The function.", show_default=False)] = "",
    values: ValuesArgument = None,
    who: Annotated[str, typer.Option("--as", metavar="NAME", help="The caller.")] = "",
    run: Annotated[str, typer.Option("--run", metavar="RUN", help="A past run, as 'program calls' lists it.")] = "",
    steps: Annotated[bool, typer.Option("--steps", help="List the machine's instructions instead of lines.")] = False,
    allow: AllowOption = None,
    gas: GasOption = DEFAULT_GAS,
    *,
    common: Common,
) -> None:
    """Follow a call through the source, with the gas of each line. Nothing is signed or sent. Exit code 1 if it fails.

    \b
    Example: p2pledger program trace jar take_out 5 --as broker-2
    Example: p2pledger program trace jar --run 17.0
    """
    from p2pledger.client.api.code.program_calls import prepare_call, simulate_with_details
    from p2pledger.client.api.code.program_history import trace_past_run

    if bool(run) == bool(function) or (function and not who) or (run and allow):
        hint = "Give a function and its caller (--as), or only --run"
        raise InvalidInput("it is not clear which call to trace", hint=hint, code="usage")

    async def query(client: Queries, names: Names) -> Simulation:
        if run:
            return await trace_past_run(client, await _opened(client, names, program, who), run)
        terms = now_ms(common.directory), who, program, function, values or (), allow or (), gas
        return await simulate_with_details(
            client, await prepare_call(client, names, *terms, arrange=arguments_of), traces=True
        )

    found = _read(common, who, query)
    listed = [
        (each.depth, each.pc, each.name, each.gas, [f"{int.from_bytes(word, 'big'):#x}" for word in each.stack])
        for each in (found.steps if steps or not found.lines else ())
    ]
    titles = "depth", "position", "instruction", "gas_left", "stack"
    if not common.as_json and listed:
        print(table(titles, [(*each[:4], " ".join(each[4])) for each in listed], right=("position", "gas_left")))
    elif not common.as_json and found.lines:
        rows = [(each.line, f"{each.gas:,}", each.text) for each in found.lines]
        print(table(("line", "gas", "source"), rows, right=("line", "gas")))
    if found.is_cut:
        echo(f"The trace ends after {len(found.steps):,} instructions. The run has more.")
    more = {"lines": plain_of(found.lines), "steps": [dict(zip(titles, each, strict=True)) for each in listed]}
    print_simulation(found, as_json=common.as_json, **more, is_cut=found.is_cut)
