"""p2pledger bench two-ledgers and link-faults."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.measurement.bench_options import (
    FromOption,
    NetworkOption,
    ValidatorsOption,
    benchmark_command,
    keeping,
    read_plan,
)
from p2pledger.cli.measurement.tables import listing
from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import echo, emit
from p2pledger.cli.shared.fitting import wrap

if TYPE_CHECKING:
    from p2pledger.lab.bench.two_ledgers.speed import Phase

_Seed = Annotated[int, typer.Option("--seed", help="The random seed for trades, faults and DEV KEYS.")]


@benchmark_command
def speed(
    rate: Annotated[float, typer.Option("--rate", min=1, max=5_000, help="Trades across ledgers a second.")] = 200.0,
    seconds: Annotated[float, typer.Option("--seconds", min=1, max=600, help="The duration of each load.")] = 30.0,
    validators: ValidatorsOption = None,
    seed: _Seed = 1,
    as_json: JsonOption = False,
    network: NetworkOption = None,
    start: FromOption = None,
) -> None:
    """Measure trades across two linked clusters against local trades, under a light load and at a given rate.

    Exit code 1 if the books differ, or the median trade takes more than eight times as long as a local one.

    \b
    Example: p2pledger bench two-ledgers --rate 200 --seconds 30
    """
    from dataclasses import asdict
    from functools import partial

    import trio

    from p2pledger.lab.bench.network_plan import link_file
    from p2pledger.lab.bench.two_ledgers.speed import MAX_RATIO, measure

    local = read_plan(start, network, validators)
    run = partial(measure, validators=local.validators, overrides=local.parameters, seed=seed, report=echo)
    with keeping(_phases_table) as phases, link_file(local.links) as links:
        trio.run(partial(run, network=links, keep=phases.append), rate, seconds)
    if as_json:
        emit("p2pledger.bench.two_ledgers/1", {"phases": [asdict(phase) for phase in phases]})
    else:
        print(_phases_table(phases))
    for finding in (finding for phase in phases for finding in phase.findings):
        echo(wrap(f"FINDING  {finding}"))
    if any(phase.findings or phase.ratio > MAX_RATIO for phase in phases):
        raise SystemExit(1)


def _phases_table(phases: Sequence[Phase]) -> str:
    return listing(
        phases,
        (">offered/s", lambda phase: f"{phase.offered_per_s:g}"),
        (">settled/s", lambda phase: f"{phase.settled_per_s:.1f}"),
        (">median ms", lambda phase: f"{phase.median_ms:.0f}"),
        (">p90 ms", lambda phase: f"{phase.p90_ms:.0f}"),
        (">local ms", lambda phase: f"{phase.local_median_ms:.0f}"),
        (">ratio", lambda phase: f"{phase.ratio:.1f}"),
        (">CPU ms a trade: nodes", lambda phase: f"{phase.nodes_cpu_ms:.2f}"),
        (">relayer", lambda phase: f"{phase.relayer_cpu_ms:.2f}"),
        (">clients", lambda phase: f"{phase.clients_cpu_ms:.2f}"),
    )


@benchmark_command
def faults(
    trades: Annotated[int, typer.Option("--trades", min=12, max=20_000, help="The number of trades.")] = 1_000,
    seed: _Seed = 1,
    as_json: JsonOption = False,
    network: NetworkOption = None,
    start: FromOption = None,
) -> None:
    """Trade across two clusters while processes are killed, validators change and one ledger halts for a day.

    Exit code 1 unless every trade settles on both ledgers or on neither, by independent books.

    \b
    Example: p2pledger bench link-faults --trades 1000 --seed 1
    """
    from dataclasses import asdict
    from functools import partial

    import trio

    from p2pledger.lab.bench.network_plan import link_file
    from p2pledger.lab.bench.two_ledgers.faults import VALIDATORS, run_faults

    local = read_plan(start, network, VALIDATORS)
    run = partial(run_faults, trades, seed=seed, report=echo, overrides=local.parameters)
    with keeping("\n".join) as lines, link_file(local.links) as links:
        report = trio.run(partial(run, network=links, keep=lines.append))
    if as_json:
        emit("p2pledger.bench.link_faults/1", asdict(report))
    else:
        both, neither = report.settled_on_both, report.settled_on_neither
        print(f"{report.trades:,} trades: {both:,} settled on both ledgers, {neither:,} on neither")
        print(f"{report.returned:,} earmarks were returned")
        print(f"killed: {', '.join(f'{kind} {count} times' for kind, count in report.kills.items())}")
        print(f"{report.epochs_relayed} epochs relayed; {report.held_over_halt} earmarks held through a day's halt")
        for finding in report.findings:
            print(wrap(f"FINDING  {finding}"))
        print(f"VERDICT: {'RED' if report.findings else 'GREEN'}")
    if report.findings:
        raise SystemExit(1)
