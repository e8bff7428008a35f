"""p2pledger bench load and bench merge: load a running network, from one generator or several."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.measurement.bench_options import (
    LimitOption,
    OutOption,
    RetriesOption,
    SecondsOption,
    SeedOption,
    WarmupOption,
    benchmark_command,
    folder_of,
    measure_into,
    show,
    workload_or_application,
)
from p2pledger.cli.options import DEFAULT_DIRECTORY, JsonOption
from p2pledger.cli.output import ExitCode, echo
from p2pledger.primitives.errors import InvalidInput


@benchmark_command
def load(
    context: typer.Context,
    directory: Annotated[
        Path,
        typer.Option(
            "--directory", "-d", envvar="P2PLEDGER_DIRECTORY", help="The directory of a cluster or an institution."
        ),
    ] = DEFAULT_DIRECTORY,
    rates: Annotated[
        str,
        typer.Option("--rates", metavar="R,R,...", help="This generator's transactions per second; a row for each."),
    ] = "100",
    arrivals: Annotated[
        list[str] | None,
        typer.Option(
            "--arrivals", metavar="HOW", help="A row instead of --rates: poisson:R, ramp:A-B, burst:R,N or trace:FILE."
        ),
    ] = None,
    workload: Annotated[
        str,
        typer.Option(
            "--workload",
            metavar="NAME",
            help="dvp, transfers, hot-account, tape:FOLDER, file:FILE or FILE.py:FUNCTION.",
        ),
    ] = "dvp",
    nodes: Annotated[
        list[str] | None,
        typer.Option("--node", help="A node to send to; repeatable. Default: one's own, or a cluster's validators."),
    ] = None,
    seconds: SecondsOption = 20.0,
    warmup: WarmupOption = 3.0,
    limit: LimitOption = 10.0,
    retries: RetriesOption = True,
    runs: Annotated[int, typer.Option("--runs", min=1, max=10_000, help="Repetitions of each row.")] = 1,
    generator: Annotated[
        str, typer.Option("--generator", metavar="I/N", help="This is generator I of N, which share a --start.")
    ] = "1/1",
    start: Annotated[
        str,
        typer.Option(
            "--start",
            metavar="TIME",
            help="When the first run begins: Unix seconds, or 2026-03-02T10:00Z. With -, each run asks for it.",
        ),
    ] = "",
    every: Annotated[
        float | None,
        typer.Option(
            "--every",
            metavar="SECONDS",
            min=0.5,
            max=1e7,
            help="The time from the --start of one run to the next. Default: twice the sum of --seconds and --limit.",
        ),
    ] = None,
    seed: SeedOption = 1,
    out: OutOption = None,
    as_json: JsonOption = False,
    application: Annotated[
        str,
        typer.Option("--application", metavar="FILE:CLASS", help="Call the network's application with this workload."),
    ] = "",
) -> None:
    """Load a running network, and measure the time to finality.

    Trades run between 16 new accounts for each run, in a test security and the test money XTS. These are defined in the
    directory's own register, and stay on the ledger with the accounts. Only a workload with its own set-up can move
    other holdings. The member pays the network's fees, if it has any. With --application, the calls change the
    application's real state, and their signers pay from their own holdings.

    \b
    Examples: p2pledger bench load --rates 100,500 --runs 3
              p2pledger bench load -d csd --generator 1/2 --start 2026-03-02T10:00Z --out first
              p2pledger bench load -d alder --workload mine.py:payments
    """
    import trio

    from p2pledger.lab.bench.finality import Settings
    from p2pledger.lab.bench.live import Target, measure_load
    from p2pledger.lab.bench.settlement_run import Plan

    part = re.fullmatch(r"([0-9]{1,4})/([0-9]{1,4})", generator.strip())
    if part is None:
        raise InvalidInput(
            f"--generator cannot be {generator!r}", hint="Write 2/4 for the second of four generators", code="usage"
        )
    number, count = map(int, part.groups())
    start_ms, ask = None if start in ("", "-") else _read_start_ms(start), _request_start_ms if start == "-" else None
    target = Target(directory, tuple(nodes or ()), number, count, start_ms, every, ask)
    ways = arrivals or [f"fixed:{rate.strip()}" for rate in rates.split(",")]
    workload = workload_or_application(context, workload, application) or workload
    plan = Plan(workload, ways[0], seconds, warmup, limit, seed=seed, tries_again=retries)
    folder = folder_of("load" if count == 1 else f"load-{number}of{count}", out)
    settings = Settings(tuple(ways), runs, plan)
    results = measure_into(folder, lambda path, watched: trio.run(measure_load, settings, target, path, watched, echo))
    show(results, as_json)


@benchmark_command
def merge(
    folders: Annotated[list[Path], typer.Argument(help="The result folders of the generators.")],
    out: OutOption = None,
    as_json: JsonOption = False,
) -> None:
    """Join the results of generators that loaded one network together.

    Counts and histograms are added. The exit code is 1 if a generator is missing, or one of its runs was not correct.

    \b
    Example: p2pledger bench merge first second --out both
    """
    from p2pledger.lab.bench import merge as merging

    results = merging.merge(folders, folder_of("merged", out))
    missing = results.summary["missing_generators"]
    if missing:
        echo(f"missing generators: {', '.join(map(str, missing))}")
    show(results, as_json)
    if missing:
        raise SystemExit(ExitCode.FAILED)


def _request_start_ms() -> int:
    echo("ready: enter the start")
    # Unbuffered: a thread that holds the lock of a buffer would abort the interpreter after an interrupt.
    with open(sys.stdin.fileno(), "rb", buffering=0, closefd=False) as lines:
        return _read_start_ms(lines.readline(100).decode(errors="replace").strip())


def _read_start_ms(text: str) -> int:
    """Read Unix seconds or an ISO 8601 time. Generators may be in different time zones, so it needs an offset."""
    from contextlib import suppress
    from datetime import datetime

    if re.fullmatch(r"[0-9]{1,10}(\.[0-9]+)?", text):
        return round(1000 * float(text))
    with suppress(ValueError):
        if (time := datetime.fromisoformat(text)).tzinfo is not None and time.year < 9_000:
            return round(1000 * time.timestamp())
    hint = "Give Unix seconds, or a time with its offset, such as 2026-03-02T10:00:00+01:00"
    raise InvalidInput(f"--start cannot be {text!r}", hint=hint, code="usage")
