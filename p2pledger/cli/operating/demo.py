"""p2pledger demo: settle trades on a local consortium, and verify that all nodes have the same state."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.options import JsonOption, ProfileEngineOption, ProfileOption
from p2pledger.cli.output import command, echo
from p2pledger.cli.shared.overrides import SetOption, read_overrides

if TYPE_CHECKING:
    from p2pledger.lab.demo.live import View
    from p2pledger.lab.demo.play import PlayReport


@command
def demo(
    validators: Annotated[int, typer.Option("--validators", "-n", min=1, max=40, help="The number of validators.")] = 4,
    seconds: Annotated[
        float, typer.Option("--seconds", min=0.1, max=1e6, help="The duration of the trading, in seconds.")
    ] = 20.0,
    rate: Annotated[
        float | None,
        typer.Option("--rate", min=0.1, max=1e6, help="Trades per second; by default 200, or 500 with --trades."),
    ] = None,
    trades: Annotated[
        Path | None,
        typer.Option("--trades", metavar="DIR", help="Replay real market data: Xetra one-minute bars, *.csv.gz."),
    ] = None,
    limit: Annotated[int | None, typer.Option("--limit", min=1, help="Stop after this many trades.")] = None,
    seed: Annotated[int, typer.Option("--seed", help="The random seed for trades and DEV KEYS.")] = 1,
    kill: Annotated[
        bool, typer.Option("--kill", help="Kill a validator during the run, and restart it later.")
    ] = False,
    partition: Annotated[
        bool, typer.Option("--partition", help="Partition the network into halves during the run, and heal it later.")
    ] = False,
    engine: ProfileEngineOption = "",
    profile: ProfileOption = "",
    directory: Annotated[
        Path | None,
        typer.Option("--directory", "-d", help="Keep the ledger in this directory; by default a temporary one."),
    ] = None,
    scenario: Annotated[
        str, typer.Option("--scenario", metavar="NAME", help="Run a scenario instead, given by name or path.")
    ] = "",
    as_json: JsonOption = False,
    explorer: Annotated[
        bool | None,
        typer.Option(
            "--explorer/--no-explorer",
            help="Serve the explorer during the run; by default if it is installed, but not with --json.",
        ),
    ] = None,
    stay: Annotated[
        bool, typer.Option("--stay", help="After a scenario, keep its cluster and explorer until Ctrl-C.")
    ] = False,
    set_options: SetOption = None,
) -> None:
    """Run the joint bond ledger: trades settle by delivery versus payment, and all books are compared at the end.

    A scenario runs step by step, and each outcome is compared with the expected one: exit code 1 if one differs.

    \b
    Examples: p2pledger demo
              p2pledger demo --kill
              p2pledger demo --scenario joint_bond_ledger
              p2pledger demo --scenario exchange_day
              p2pledger demo --scenario confidential_trade
              p2pledger demo --scenario programs
              p2pledger demo --scenario rscoin
              p2pledger demo --scenario supervision
              p2pledger demo --scenario two_ledgers
              p2pledger demo --scenario crowdfunded_company --stay
              p2pledger demo --scenario multi_venue_equity --stay
              p2pledger demo --seconds 20 --rate 500 --json
              p2pledger demo --rate 1000 --set block_interval_ms=40
              p2pledger demo --engine pow --partition
              p2pledger demo --engine dpos --kill
    """
    from p2pledger.lab.demo import venues
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.services.web.launcher import is_installed, require_installed

    if explorer:
        require_installed()
    elif explorer is None:
        explorer = is_installed() and not as_json
    if stay and not scenario:
        raise InvalidInput("--stay needs --scenario", code="usage")
    if scenario:
        if kill or partition or trades or limit or engine or profile or set_options:
            raise InvalidInput(
                "a scenario defines its own run: only --directory and --json can be used with it", code="usage"
            )
        if scenario == venues.NAME:
            _play_venues(validators, seed, directory, as_json=as_json, explorer=explorer, stay=stay)
        else:
            _play(scenario, validators, seed, directory, as_json=as_json, explorer=explorer, stay=stay)
        return

    import json
    import os
    import sys

    from p2pledger.lab.demo.live import view_for
    from p2pledger.lab.demo.run import Settings, run_demo

    rate_per_s = rate or (200.0 if trades is None else 500.0)
    settings = Settings(
        validators, seconds, rate_per_s, trades, limit, seed, kill, directory, engine, profile, partition, explorer,
        read_overrides(set_options),
    )  # fmt: skip
    view = view_for()

    try:
        report = _run(lambda: run_demo(settings, view))
    finally:
        view.close()
    colour = typer.colors.GREEN if report.passed else typer.colors.RED
    for line in report.lines():
        if as_json:
            echo(line)
        elif line.startswith("VERDICT") and sys.stdout.isatty() and "NO_COLOR" not in os.environ:
            print(typer.style(line, fg=colour, bold=True))
        else:
            print(line)
    if as_json:
        print(json.dumps(report.values()), flush=True)
    if not report.passed:
        raise SystemExit(1)


def _run[T](work: Callable[[], Awaitable[T]]) -> T:
    """Run the demo to its end. Trio handles Ctrl-C. SIGTERM is handled here, because shells start background jobs with
    Ctrl-C ignored. So is SIGHUP: a closed terminal must not leave the temporary folder behind.
    """
    import signal

    import trio

    from p2pledger.engine.server.hosting.runner import receive_signals

    reports: list[T] = []
    heard: list[int] = []
    working = trio.CancelScope()

    async def run() -> None:
        def end_at(number: int) -> None:
            heard.append(number)
            working.cancel()

        async with trio.open_nursery() as nursery:
            await nursery.start(receive_signals, (signal.SIGTERM, signal.SIGHUP), end_at)
            with working:
                reports.append(await work())
            nursery.cancel_scope.cancel()

    trio.run(run)
    if not reports:
        echo("terminated")
        raise SystemExit(128 + heard[0])
    return reports[0]


def _play(
    name: str, validators: int, seed: int, directory: Path | None, *, as_json: bool, explorer: bool, stay: bool
) -> None:
    import sys

    import trio

    from p2pledger.lab.demo import confidential_trade, programs, rscoin, two_ledgers
    from p2pledger.lab.demo.live import PlainView
    from p2pledger.lab.demo.play import operation_fields, played
    from p2pledger.lab.demo.scenario import (
        CONFIDENTIAL_TRADE,
        PROGRAMS,
        RSCOIN,
        TWO_LEDGERS,
        find_scenario,
        read_scenario,
    )

    view = PlainView(sys.stderr if as_json else sys.stdout)
    if name == PROGRAMS:
        playing = programs.played(view, validators=validators, seed=seed, directory=directory, explorer=explorer)
    elif name == CONFIDENTIAL_TRADE:
        playing = confidential_trade.played(
            view, validators=validators, seed=seed, directory=directory, explorer=explorer
        )
    elif name == RSCOIN:
        playing = rscoin.played(view, validators=validators, seed=seed, directory=directory, explorer=explorer)
    elif name == TWO_LEDGERS:
        playing = two_ledgers.played(view, validators=validators, seed=seed, directory=directory, explorer=explorer)
    else:
        scenario = read_scenario(find_scenario(name), operation_fields())
        playing = played(scenario, view, directory=directory, explorer=explorer)

    async def play() -> bool:
        async with playing as report:
            _report(report, view, as_json=as_json)
            if stay:
                view.echo("The cluster runs until Ctrl-C.")
                await trio.sleep_forever()
            return report.passed

    if not _run(play):
        raise SystemExit(1)


def _report(report: PlayReport, view: View, *, as_json: bool) -> None:
    """Print a scenario's verdict, and compare its measured times with custody transfer at T+1."""
    import json

    from p2pledger.cli.output import counted

    before_s = _world_before_s() if report.measured_ms else 0.0
    for what, took_ms in report.measured_ms.items():
        view.echo(f"{what.replace('_', ' ')}: final after {took_ms:.0f} ms")
    if before_s:
        view.echo(f"  with custody transfer at T+1 (modelled: p2pledger bench sim baseline): {before_s / 3_600:.1f} h")
    for finding in report.findings:
        view.echo(f"FINDING  {finding}")
    view.echo(
        f"{counted(len(report.steps), 'step')}, {counted(report.refusals, 'refusal')} among them, "
        f"{sum(not step.ok for step in report.steps)} not as expected; state roots "
        f"{'equal' if report.state_roots_equal else 'DIFFER'}, supply "
        f"{'conserved' if report.supply_conserved else 'NOT CONSERVED'}; {report.seconds:.1f} s"
    )
    view.echo(f"VERDICT: {'GREEN' if report.passed else 'RED'}")
    if as_json:
        print(json.dumps({**report.values(), "world_before_s": before_s}), flush=True)


def _play_venues(
    validators: int, seed: int, directory: Path | None, *, as_json: bool, explorer: bool, stay: bool
) -> None:
    import sys
    from dataclasses import asdict

    import trio

    from p2pledger.cli.output import emit
    from p2pledger.cli.shared.liquidity_table import venues_text
    from p2pledger.lab.demo.live import PlainView
    from p2pledger.lab.demo.venues import NAME
    from p2pledger.lab.demo.venues.trading import played

    view = PlainView(sys.stderr if as_json else sys.stdout)

    async def play() -> bool:
        async with played(view, validators=validators, seed=seed, directory=directory, explorer=explorer) as report:
            view.echo(venues_text(report))
            if as_json:
                emit("p2pledger.demo.venues/1", {"scenario": NAME, "passed": report.passed, **asdict(report)})
            if stay:
                view.echo("The cluster runs until Ctrl-C.")
                await trio.sleep_forever()
            elif explorer:
                view.echo("With --stay the explorer remains open after the day.")
            return report.passed

    if not _run(play):
        raise SystemExit(1)


def _world_before_s() -> float:
    """Return the modelled median seconds that a sale into another register takes by custody transfer at T+1."""
    from p2pledger.lab.sim.baseline import custody_transfer, percentile, sales

    return float(percentile(custody_transfer(sales(1, 1_000)).times_s, 0.5))
