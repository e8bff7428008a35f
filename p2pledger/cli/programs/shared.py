"""The arguments and the output that the commands for programs share."""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.output import echo
from p2pledger.primitives.chain.parameters import MAX_GAS
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.client.api.program_results import Failure, ProgramOutcome, Simulation
    from p2pledger.client.programs.interface import AbiEntry
    from p2pledger.client.programs.values import Event

ProgramArgument = Annotated[
    str, typer.Argument(metavar="PROGRAM", help="NAME@DEPLOYER, a unique name, or 12 to 64 digits of its identifier.")
]
FunctionArgument = Annotated[str, typer.Argument(metavar="FUNCTION", help="The function's name.")]
ValuesArgument = Annotated[
    list[str] | None,
    typer.Argument(metavar="[NAME=]VALUE...", help="The arguments, in order or by name.", show_default=False),
]
AllowOption = Annotated[
    list[str] | None,
    typer.Option("--allow", metavar="'AMOUNT ASSET'", help="The most that the program may take; one for each asset."),
]
GasOption = Annotated[int, typer.Option("--gas", min=1, max=MAX_GAS, help="The gas limit.")]
CallerOption = Annotated[str, typer.Option("--as", metavar="NAME", help="The caller; a closed network needs one.")]


def now_ms(directory: Path) -> int:
    """Return the time on the nodes' clocks, which a development cluster may have advanced."""
    from p2pledger.client.access.directory import ClusterState

    cluster = ClusterState.load(directory)
    return time.time_ns() // 1_000_000 + (cluster.ahead_ms if cluster else 0)


def arguments_of(entry: AbiEntry, texts: Sequence[str]) -> dict[str, str]:
    """Parse a function's arguments, and return them by name. One without ``NAME=`` fills the first unset parameter."""
    from p2pledger.client.programs.values import signature_text

    found, known = dict[str, str](), [each.name for each in entry.inputs]
    for text in texts:
        if named := re.fullmatch(r"([A-Za-z_]\w*)=(.*)", text, re.DOTALL):
            name, text = named.groups()
        elif not (name := next((each for each in known if each not in found), "")):
            message = f"{entry.name} takes {len(known)} argument{'s' * (len(known) != 1)}, not {len(texts)}"
            hint = "Put an allowance in quotes, such as --allow '100.00 CNY@ICBC'" if "@" in text else ""
            raise InvalidInput(message, where=signature_text(entry), hint=hint, code="usage")
        if name in found:
            raise InvalidInput(f"{name} is given twice", code="usage")
        found[name] = text
    return found


def events_plain(events: Iterable[Event]) -> list[dict[str, Any]]:
    from p2pledger.client.programs.values import to_json_value

    return [{"name": each.name, "fields": to_json_value(each.fields)} for each in events]


def run_plain(run: Simulation | ProgramOutcome) -> dict[str, Any]:
    from p2pledger.client.programs.values import to_json_value

    failure = run.failure and {
        "reason": run.failure.reason,
        "line": run.failure.line,
        "where": run.failure.where,
        "error": run.failure.error and events_plain([run.failure.error])[0],
    }
    events = None if run.events is None else events_plain(run.events)
    return {"gas_used": run.gas_used, "result": to_json_value(run.result), "events": events, "failure": failure}


def print_run(run: Simulation | ProgramOutcome) -> None:
    from p2pledger.client.programs.values import value_text

    if run.result is not None:
        print(f"result  {value_text(run.result)}")
    for event in run.events or ():
        print(f"event  {event}")
    if run.failure is not None:
        _print_failure(run.failure, run.rule)
    if run.gas_used:
        print(f"gas  {run.gas_used:,}")


def _print_failure(failure: Failure, rule: str) -> None:
    if failure.reason != rule:
        echo(f"  error: {failure.reason}")
    echo(f"  where: {failure.where}")
    if failure.hint:
        echo(f"  next:  {failure.hint}")


def print_simulation(found: Simulation, *, as_json: bool, **more: Any) -> None:
    """Print the result of a simulated call. Exit with code 1 if the call fails."""
    from p2pledger.cli.output import emit, print_refusal
    from p2pledger.client.programs.values import to_json_value, value_text
    from p2pledger.primitives.reasons import Reason

    reason = Reason(found.code).title
    if as_json:
        payments = [
            {
                "source": each.source,
                "target": each.target,
                "amount": to_json_value(each.amount),
                "asset": each.amount.asset,
            }
            for each in found.payments
        ]
        values = {"code": found.code, "reason": reason, "rule": found.rule, "payments": payments}
        emit("p2pledger.program_simulation/1", {**values, **run_plain(found), **more})
    else:
        print("succeeds" if found.ok else f"fails: {reason}")
        for each in found.payments:
            print(
                f"moves  {value_text(each.amount)} from {escape_invisible(each.source)} "
                f"to {escape_invisible(each.target)}"
            )
        if not found.ok:
            print_refusal(found.code, found.rule)
        print_run(found)
    if not found.ok:
        raise SystemExit(1)
