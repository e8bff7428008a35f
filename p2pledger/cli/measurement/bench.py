"""p2pledger bench: run benchmarks, and compare them with other implementations."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.measurement.bench_options import (
    EngineOption,
    FromOption,
    LimitOption,
    NetworkOption,
    OutOption,
    ResultsArgument,
    RetriesOption,
    RunsOption,
    SecondsOption,
    SeedOption,
    ValidatorsOption,
    WarmupOption,
    WorkloadOption,
    benchmark_command,
    folder_of,
    keeping,
    measure_into,
    print_results,
    read_network,
    read_plan,
    show,
    workload_or_application,
)
from p2pledger.cli.measurement.tables import listing, table
from p2pledger.cli.options import ApplicationOption, JsonOption
from p2pledger.cli.output import echo, emit
from p2pledger.cli.shared.fitting import wrap
from p2pledger.cli.shared.overrides import SetOption, read_overrides

if TYPE_CHECKING:
    from p2pledger.lab.bench.contracts import Projected
    from p2pledger.lab.bench.core import Figure
    from p2pledger.lab.bench.coupon import Phase
    from p2pledger.lab.bench.day import Day
    from p2pledger.lab.bench.links import Report
    from p2pledger.lab.bench.program_blocks import SlowBlock
    from p2pledger.lab.bench.surge import Phase as SurgePhase

app = typer.Typer(help="Run benchmarks on this machine.", no_args_is_help=True)


@app.callback()
def bench() -> None:
    """Run benchmarks on this machine."""


@app.command("core")
@benchmark_command
def bench_core(
    rounds: Annotated[
        int,
        typer.Option(
            "--rounds", min=1, max=10_000, help="Runs of each measurement; the minimum and the median are reported."
        ),
    ] = 11,
    accounts: Annotated[
        int, typer.Option("--accounts", min=2, max=10**9, help="The number of accounts in the large state.")
    ] = 1_000_000,
    scale: Annotated[
        float, typer.Option("--scale", min=0.001, max=1e4, help="A factor for all other workload sizes.")
    ] = 1.0,
    only: Annotated[
        str, typer.Option("--only", metavar="WORD", help="Run only the sections whose name contains this word.")
    ] = "",
    level: Annotated[list[str] | None, typer.Option("--level", help="Only this CPU level; may be repeated.")] = None,
    as_json: JsonOption = False,
) -> None:
    """Benchmark the core against other libraries.

    It measures hashing, Merkle trees, signatures, proofs, blocks and the state tree on one core.

    \b
    Examples: taskset -c 1 p2pledger bench core
              p2pledger bench core --only hashing --rounds 5 --json
    """
    from dataclasses import asdict

    from p2pledger import core
    from p2pledger.lab.bench.core import SECTIONS, Amounts, describe, measure
    from p2pledger.lab.bench.machine import require_memory
    from p2pledger.primitives.errors import InvalidInput

    unknown = sorted(set(level or []) - set(core.levels()))
    if unknown:
        raise InvalidInput(
            f"CPU level {unknown[0]!r} is not available on this machine",
            hint=f"one of {', '.join(core.levels())}",
            code="usage",
        )
    if not any(only in name for name in SECTIONS):
        raise InvalidInput(f"no section has {only!r} in its name", hint=f"one of {', '.join(SECTIONS)}", code="usage")
    require_memory("--accounts", accounts * 100)
    require_memory("--scale", scale * 2e7)
    environment = describe()
    echo(wrap(f"{environment.cpu}; {environment.core}; {environment.compiler or 'not compiled'}"))
    with keeping(_core_table) as figures:
        for figure in measure(Amounts(rounds, accounts, scale), only, level or ()):
            figures.append(figure)
            echo(wrap(f"  {figure.what} at {figure.level}: {figure.ours.median_ns:,.1f} ns a {figure.item}"))
    if as_json:
        emit(
            "p2pledger.bench.core/1",
            {
                "environment": asdict(environment),
                "rounds": rounds,
                "figures": [
                    {
                        **asdict(figure),
                        "per_second": figure.per_second,
                        "ratios": {peer.name: figure.ratio(peer) for peer in figure.peers},
                    }
                    for figure in figures
                ],
            },
        )
        return
    print(wrap(environment.cpu))
    print(wrap(f"{environment.core}, Python {environment.python}, commit {environment.commit or 'unknown'}"))
    print(wrap(f"peers: {', '.join(environment.peers) or 'none'}\n"))
    print(_core_table(figures))


def _core_table(figures: Sequence[Figure]) -> str:
    rows = []
    for figure in figures:
        peers = ", ".join(f"{figure.ratio(peer):.2f} x {peer.name}" for peer in figure.peers)
        target = "" if figure.target is None else f"{figure.target:,g}{' x' if figure.peers else '/s'}"
        rows.append(
            (figure.what, figure.level, f"{figure.ours.minimum_ns:,.1f}", f"{figure.ours.median_ns:,.1f}",
             f"{figure.per_second:,.0f}", peers, target)
        )  # fmt: skip
    titles = ("what", "level", "min ns", "median ns", "per second", "beside (same rounds)", "target")
    return table(titles, rows, right=("min ns", "median ns", "per second", "target"))


@app.command("contracts")
@benchmark_command
def bench_contracts(
    count: Annotated[
        int, typer.Option("--count", min=1, max=10**7, help="The number of contracts of each type.")
    ] = 1_000,
    as_json: JsonOption = False,
) -> None:
    """Measure the projection of 30-year contracts on one core.

    \b
    Example: taskset -c 1 p2pledger bench contracts
    """
    from dataclasses import asdict

    from p2pledger.lab.bench.contracts import measure

    with keeping(_contracts_table) as figures:
        figures.extend(measure(count))
    if as_json:
        emit("p2pledger.bench.contracts/1", {"figures": [asdict(figure) for figure in figures]})
    else:
        print(_contracts_table(figures))


def _contracts_table(figures: Sequence[Projected]) -> str:
    rows = [(each.kind, f"{each.contracts:,}", f"{each.events:,}", f"{each.seconds:.2f}") for each in figures]
    return table(("contracts of 30 years", "count", "events", "seconds"), rows, right=("count", "events", "seconds"))


@app.command("day")
@benchmark_command
def bench_day(
    trades: Annotated[
        Path, typer.Option("--trades", metavar="DIR", help="One day of Xetra one-minute bars, *.csv.gz.")
    ],
    members: Annotated[
        list[int] | None,
        typer.Option(
            "--members", min=2, max=1_000, help="The number of trading accounts; may be repeated. Default: 16 and 100."
        ),
    ] = None,
    cycle_minutes: Annotated[
        int, typer.Option("--cycle-minutes", min=15, max=1_440, help="The length of a netting cycle.")
    ] = 180,
    limit: Annotated[int | None, typer.Option("--limit", min=1, help="Replay only this many trades.")] = None,
    seed: Annotated[int, typer.Option("--seed", help="The random seed for sellers, buyers and sizes.")] = 1,
    as_json: JsonOption = False,
) -> None:
    """Settle a real trading day, gross and in netting cycles.

    It reports funding, liquidity, credit, margin and processor time, on one core.

    \b
    Example: p2pledger bench day --trades xetra_20170728 --limit 10000
    """
    import sys
    from dataclasses import asdict

    from p2pledger.lab.bench.day import measure

    counts, most = members or (16, 100), limit or sys.maxsize
    with keeping(_days_text) as days:
        for day in measure(trades, counts, every_minutes=cycle_minutes, limit=most, seed=seed, echo=echo):
            days.append(day)
            if not as_json:
                print(_days_text([day]), flush=True)
    if as_json:
        emit("p2pledger.bench.day/1", {"assignment": "uniform", "seed": seed, "days": [asdict(day) for day in days]})


def _days_text(days: Sequence[Day]) -> str:
    from p2pledger.cli.shared.liquidity_table import day_text

    return "\n".join(map(day_text, days))


@app.command("coupon")
@benchmark_command
def bench_coupon(
    holders: Annotated[
        int, typer.Option("--holders", min=1, max=10**9, help="Accounts that hold the security.")
    ] = 100_000,
    transfers: Annotated[
        int, typer.Option("--transfers", min=1, max=100_000, help="Transfers of the bond in each intervening block.")
    ] = 500,
    as_json: JsonOption = False,
    actions: Annotated[
        str,
        typer.Option(
            "--actions", metavar="A,A,...", help="Measure these instead of a coupon: dividend, split, reverse-split."
        ),
    ] = "",
    has_index: Annotated[bool, typer.Option("--index", help="Also keep a history index of the actions.")] = False,
    validators: Annotated[
        int, typer.Option("--validators", min=0, max=16, help="Run the actions on a cluster, beside other trades.")
    ] = 0,
    rate: Annotated[float, typer.Option("--rate", min=1, max=2_000, help="Other trades per second.")] = 100.0,
    seconds: Annotated[
        float, typer.Option("--seconds", min=1, max=600, help="How long other trades are measured before each action.")
    ] = 30.0,
    restarts: Annotated[
        bool, typer.Option("--restart", help="Instead of trading, kill all validators in the middle of each action.")
    ] = False,
    set_options: SetOption = None,
    network: NetworkOption = None,
    start: FromOption = None,
) -> None:
    """Measure a coupon, a dividend or a split for many holders.

    Without --validators it measures the ledger's processor time. After each of the --actions every holder is recounted;
    the exit code is 1 if a holding is wrong.

    \b
    Example: taskset -c 1 p2pledger bench coupon
    Example: p2pledger bench coupon --holders 1000000 --actions dividend,split --validators 4
    """

    import trio

    from p2pledger.cli.measurement.bench_actions import print_runs, read_actions, runs_table
    from p2pledger.lab.bench import coupon, holders_cluster
    from p2pledger.lab.bench.holders import measure
    from p2pledger.lab.bench.machine import require_memory
    from p2pledger.lab.bench.network_plan import link_file

    plan = read_plan(start, network, validators or None)
    validators = plan.validators if start else validators
    needs = {"--index": has_index, "--from": start, "--validators": validators}
    of_cluster = {"--restart": restarts, "--set": set_options, "--rate": rate != 100, "--seconds": seconds != 30}
    chosen = read_actions(actions, needs, {} if validators else of_cluster | {"--network": network})
    require_memory("--holders", holders * (1_000 * (1 + validators) if chosen else 500))
    if validators:
        run = partial(
            holders_cluster.measure, validators=validators, rate=rate, seconds=seconds, restarts=restarts,
            has_index=has_index, overrides=plan.parameters | read_overrides(set_options),
        )  # fmt: skip
        with keeping(runs_table) as runs, link_file(plan.links) as links:
            trio.run(partial(run, network=links, keep=runs.append), holders, chosen, echo)
        print_runs(runs, as_json)
    else:
        phases = measure(holders, chosen, has_index=has_index) if chosen else coupon.measure(holders, transfers)
        _print_phases("p2pledger.bench.coupon/1", phases, as_json)


@app.command("netting")
@benchmark_command
def bench_netting(
    instructions: Annotated[
        int, typer.Option("--instructions", min=1, max=10**9, help="Trades in the cycle.")
    ] = 100_000,
    members: Annotated[int, typer.Option("--members", min=2, max=1_000, help="Accounts that trade.")] = 100,
    securities: Annotated[
        int, typer.Option("--securities", min=1, max=10**6, help="Securities that they trade.")
    ] = 1_325,
    short: Annotated[
        int, typer.Option("--short", min=0, max=1_000, help="Members that lack a tenth of their securities.")
    ] = 0,
    as_json: JsonOption = False,
) -> None:
    """Measure the processor time of closing a netting cycle.

    \b
    Example: p2pledger bench netting --instructions 10000
    """
    from p2pledger.lab.bench.cycles import measure
    from p2pledger.lab.bench.machine import require_memory

    require_memory("--instructions", instructions * 500)
    _print_phases("p2pledger.bench.netting/1", measure(instructions, members, securities, short), as_json)


@app.command("programs")
@benchmark_command
def bench_programs(
    only: Annotated[str, typer.Option("--only", metavar="TEXT", help="Only programs whose name contains this.")] = "",
    rounds: Annotated[int, typer.Option("--rounds", min=1, max=1_000, help="Blocks of each program.")] = 5,
    gas: Annotated[
        int | None, typer.Option("--gas", min=500_000, help="Gas to run in each block. Default: all of its budget.")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Measure full blocks of the slowest known programs.

    It reports the processor time of executing a block's default gas budget, with the state root. The exit code is 1 if
    a median reaches half of the default view timeout.

    \b
    Example: taskset -c 1 p2pledger bench programs
    """
    from dataclasses import asdict

    from p2pledger.lab.bench.program_blocks import BUDGET_GAS, HALF_VIEW_MS, measure

    with keeping(_programs_table) as blocks:
        found = measure(only, rounds, gas or BUDGET_GAS, blocks.append)
    if as_json:
        emit("p2pledger.bench.programs/1", {"budget_gas": BUDGET_GAS, "programs": [asdict(each) for each in found]})
    else:
        print(_programs_table(found))
    if found[0].median_ms >= HALF_VIEW_MS:
        echo(f"The slowest block takes half a view ({HALF_VIEW_MS} ms) or longer on this machine.")
        raise SystemExit(1)


def _programs_table(blocks: Sequence[SlowBlock]) -> str:
    """Format the last figures of each program."""
    from p2pledger.lab.bench.program_blocks import BUDGET_GAS

    titles = ("program", "calls", "ns a gas", f"ms for {BUDGET_GAS:,} gas", "longest")
    rows = [
        (each.name, f"{each.calls:,}", f"{each.gas_ns:.1f}", f"{each.median_ms:.0f}", f"{each.longest_ms:.0f}")
        for each in {block.name: block for block in blocks}.values()
    ]
    return table(titles, rows, right=titles[1:])


def _print_phases(schema: str, measuring: Iterable[Phase], as_json: bool) -> None:
    from dataclasses import asdict

    with keeping(_phases_table) as phases:
        phases.extend(measuring)
    if as_json:
        emit(schema, {"phases": [asdict(phase) for phase in phases]})
    else:
        print(_phases_table(phases))


def _phases_table(phases: Sequence[Phase]) -> str:
    rows = [
        (each.what, f"{each.items:,}", f"{each.blocks:,}", f"{each.median_ms:.1f}", f"{each.longest_ms:.1f}",
         f"{each.item_us:.1f}", f"{each.cpu_s:.1f}")
        for each in phases
    ]  # fmt: skip
    titles = ("what", "items", "blocks", "ms a block", "longest", "us an item", "CPU s")
    return table(titles, rows, right=titles[1:])


@app.command("finality")
@benchmark_command
def bench_finality(
    context: typer.Context,
    rates: Annotated[
        str,
        typer.Option(
            "--rates", metavar="R,R,...", help="Offered trades per second, at fixed intervals; one result row for each."
        ),
    ] = "100,500,1000,2000",
    arrivals: Annotated[
        list[str] | None,
        typer.Option(
            "--arrivals",
            metavar="HOW",
            help="A row of poisson:R, ramp:A-B, burst:R,N or trace:FILE. It replaces the default rates.",
        ),
    ] = None,
    workload: Annotated[
        str,
        typer.Option(
            "--workload",
            metavar="NAME",
            help="dvp, own-sides, market, transfers, hot-account, cross, credit, netting, orders, programs, "
            "thousand-leg, tape:FOLDER, file:FILE, or FILE.py:FUNCTION.",
        ),
    ] = "dvp",
    validators: ValidatorsOption = None,
    engine: EngineOption = "simplex",
    seconds: SecondsOption = 20.0,
    warmup: WarmupOption = 3.0,
    limit: LimitOption = 10.0,
    retries: RetriesOption = True,
    runs: RunsOption = 3,
    seed: SeedOption = 1,
    network: NetworkOption = None,
    out: OutOption = None,
    as_json: JsonOption = False,
    set_options: SetOption = None,
    stages: Annotated[
        bool, typer.Option("--stages/--no-stages", help="Trace the nodes, and split the latency into stages.")
    ] = True,
    broadcast: Annotated[
        bool, typer.Option("--broadcast", help="Also report the broadcast latency of batches and blocks to each node.")
    ] = False,
    investors: Annotated[
        int, typer.Option("--investors", min=100, max=1_000_000, help="The number of investors in the workload market.")
    ] = 100_000,
    has_index: Annotated[
        bool,
        typer.Option("--index", help="Keep an index at one node, and report its lag. The workload market has one."),
    ] = False,
    through: Annotated[
        str,
        typer.Option(
            "--through",
            metavar="INTERFACE",
            help="Send the load by native, library, fix (with --workload orders), http, http-lists or http-drafts. "
            "Only native has stages.",
        ),
    ] = "native",
    start: FromOption = None,
    application: ApplicationOption = "",
) -> None:
    """Measure the time to finality by offered load, and its stages.

    \b
    Examples: p2pledger bench finality --rates 500,5000 --runs 5
              p2pledger bench finality --workload market --rates 1000,2000 --seconds 60
              p2pledger bench finality --through fix --workload orders --rates 5,500
              p2pledger bench finality --rates 500 --set block_interval_ms=40
              p2pledger bench finality --rates 200 --network network.toml --broadcast
              p2pledger bench finality --arrivals poisson:300 --arrivals burst:300,50 --workload hot-account --json
    """
    from p2pledger.lab.bench.finality import Settings, measure_finality
    from p2pledger.lab.bench.settlement_run import Plan

    chosen = workload_or_application(context, workload, application)
    local = read_plan(start, network, validators, engine, can_vote=True, workload=chosen)
    plan = Plan(
        chosen or workload,
        "1",
        seconds,
        warmup,
        limit,
        local.validators,
        engine,
        seed,
        local.validators,
        local.links,
        parameters=local.parameters | read_overrides(set_options),
        tries_again=retries,
        stages=stages and through == "native",
        through=through,
        trace=broadcast,
        index=has_index,
        investors=investors,
    )
    ways = list(arrivals or [])
    source = context.get_parameter_source("rates")
    if not ways or (source is not None and source.name != "DEFAULT"):
        ways += [f"fixed:{rate.strip()}" for rate in rates.split(",")]
    results = measure_into(folder_of("finality", out), partial(measure_finality, Settings(tuple(ways), runs, plan)))
    show(results, as_json)


@app.command("gossip")
@benchmark_command
def bench_gossip(
    load: Annotated[
        list[str] | None,
        typer.Option(
            "--load", metavar="SIZE@HOW", help="Add a row: payload bytes and arrival pattern, such as 1000@poisson:200."
        ),
    ] = None,
    nodes: Annotated[
        int, typer.Option("--nodes", "-n", min=2, max=1_000, help="The number of nodes, all in one process.")
    ] = 8,
    degree: Annotated[
        int, typer.Option("--degree", min=0, max=998, help="Neighbours per node (even); 0 for a full mesh.")
    ] = 0,
    seconds: SecondsOption = 10.0,
    warmup: WarmupOption = 1.0,
    limit: Annotated[
        float, typer.Option("--limit", min=0.1, max=1e9, help="Seconds after which a payload counts as lost.")
    ] = 10.0,
    runs: RunsOption = 3,
    seed: Annotated[int, typer.Option("--seed", help="The random seed for payloads, arrivals and neighbours.")] = 1,
    out: OutOption = None,
    as_json: JsonOption = False,
    network: NetworkOption = None,
    start: FromOption = None,
) -> None:
    """Measure the time for payloads to reach every node.

    It varies size and rate, over encrypted and authenticated sessions. The nodes have no ledger, so --from
    gives only their links.

    \b
    Examples: p2pledger bench gossip
              p2pledger bench gossip --load 1000@1000 --seconds 61
              p2pledger bench gossip --nodes 32 --degree 4 --load 1000@50 --load 100000@5 --json
    """
    from p2pledger.lab.bench.gossip import DEFAULT_LOADS, Settings, measure_gossip
    from p2pledger.lab.bench.gossip_run import SpreadPlan

    links = read_plan(start, network, None).links if start else read_network(network) if network else ""
    plan = SpreadPlan(nodes, degree, seconds=seconds, warmup_s=warmup, limit_s=limit, seed=seed, network=links)
    settings = Settings(tuple(load or DEFAULT_LOADS), runs, plan)
    results = measure_into(folder_of("gossip", out), partial(measure_gossip, settings))
    show(results, as_json)


@app.command("capacity")
@benchmark_command
def bench_capacity(
    context: typer.Context,
    quick: Annotated[
        bool, typer.Option("--quick", help="Use short probes, which give indicative results in minutes.")
    ] = False,
    sizes: Annotated[
        str, typer.Option("--sizes", metavar="B,B,...", help="The block sizes to measure, in bytes.")
    ] = "",
    objective: Annotated[
        float, typer.Option("--objective", metavar="MS", min=0.001, max=1e9, help="The objective for p99 latency.")
    ] = 1500.0,
    workload: WorkloadOption = "dvp",
    validators: ValidatorsOption = None,
    engine: EngineOption = "simplex",
    interval: Annotated[
        int,
        typer.Option(
            "--block-ms",
            metavar="MS",
            min=0,
            max=3_600_000,
            help="The block interval; 0 for a local network's default.",
        ),
    ] = 0,
    seed: SeedOption = 1,
    network: NetworkOption = None,
    out: OutOption = None,
    as_json: JsonOption = False,
    set_options: SetOption = None,
    start: FromOption = None,
    application: ApplicationOption = "",
) -> None:
    """Measure the largest block, its throughput and the bottleneck.

    Without --network or --from the links of four validators are shaped to Frankfurt, London, Virginia and Tokyo.

    \b
    Examples: p2pledger bench capacity --quick
              p2pledger bench capacity --network network.toml --objective 800 --json
              p2pledger bench capacity --engine pow --block-ms 5000 --sizes 100000,1000000
    """
    from p2pledger.lab.bench.capacity import measure_capacity
    from p2pledger.lab.bench.capacity.settings import (
        DEFAULT_SIZES,
        FOUR_REGIONS,
        Settings,
        interval_parameters,
        varied_parameters,
    )
    from p2pledger.lab.bench.settlement_run import Plan
    from p2pledger.primitives.errors import InvalidInput

    if sizes and not all(part.strip().isdecimal() for part in sizes.split(",")):
        raise InvalidInput("--sizes must be numbers of bytes", hint="Such as 100000,1000000", code="usage")
    numbers = tuple(int(part) for part in sizes.split(",")) if sizes else DEFAULT_SIZES
    chosen = workload_or_application(context, workload, application)
    local = read_plan(start, network, validators, engine, workload=chosen)
    links = FOUR_REGIONS if local.validators == 4 and not (network or start) else local.links
    overrides = read_overrides(set_options)
    paced = interval_parameters(engine, interval) if interval else {}
    if taken := sorted(overrides.keys() & {*paced, *varied_parameters(engine)}):
        raise InvalidInput(
            f"this benchmark sets {taken[0]} itself, so it cannot be given",
            hint="Use --sizes and --block-ms",
            code="usage",
        )
    plan = Plan(
        chosen or workload,
        validators=local.validators,
        engine=engine,
        seed=seed,
        gateways=local.validators,
        network=links,
        parameters=local.parameters | paced | overrides,
    )
    settings = Settings(numbers, objective, quick, plan)
    results = measure_into(folder_of("capacity", out), partial(measure_capacity, settings))
    show(results, as_json)


@app.command("storage")
@benchmark_command
def bench_storage(
    trades: Annotated[int, typer.Option("--trades", min=1, max=10**9, help="The number of trades to settle.")] = 20_000,
    workload: WorkloadOption = "dvp",
    validators: ValidatorsOption = None,
    engine: EngineOption = "simplex",
    runs: Annotated[int, typer.Option("--runs", min=1, max=10_000, help="Repetitions, each in a fresh process.")] = 3,
    seed: Annotated[int, typer.Option("--seed", help="The random seed for the trades.")] = 1,
    out: OutOption = None,
    as_json: JsonOption = False,
    set_options: SetOption = None,
    network: NetworkOption = None,
    start: FromOption = None,
) -> None:
    """Measure disk use per settled trade, and restart time.

    \b
    Example: p2pledger bench storage --trades 50000 --runs 1
    """
    from p2pledger.lab.bench.storage import Settings, StoragePlan, measure_storage

    local = read_plan(start, network, validators, engine)
    parameters = local.parameters | read_overrides(set_options)
    settings = Settings(runs, StoragePlan(trades, workload, local.validators, engine, seed, parameters, local.links))
    results = measure_into(folder_of("storage", out), partial(measure_storage, settings))
    show(results, as_json)


@app.command("year")
@benchmark_command
def bench_year(
    days: Annotated[int, typer.Option("--days", min=1, max=2_500, help="The number of business days.")] = 50,
    trades: Annotated[int, typer.Option("--trades", min=10, max=5_000_000, help="Trades a day.")] = 300,
    retention: Annotated[
        int,
        typer.Option(
            "--retention", min=0, max=2_500, help="Business days for which finished records are retained; 0 for ever."
        ),
    ] = 2,
    duplicate_window: Annotated[
        int,
        typer.Option(
            "--duplicate-window", min=1, max=2_500, help="Calendar days for which their identifiers are retained."
        ),
    ] = 30,
    index: Annotated[bool, typer.Option("--index/--no-index", help="Keep the index, and time the reports.")] = True,
    measure_every: Annotated[
        int,
        typer.Option(
            "--measure-every",
            metavar="DAYS",
            min=0,
            max=2_500,
            help="Days between snapshots, restarts and queries; 0: a tenth of the run, at least 10.",
        ),
    ] = 0,
    runs: Annotated[int, typer.Option("--runs", min=1, max=100, help="Repetitions of the compared restarts.")] = 3,
    seed: Annotated[int, typer.Option("--seed", help="The random seed for keys and trades.")] = 1,
    out: OutOption = None,
    as_json: JsonOption = False,
) -> None:
    """Measure the growth of a validator over many business days. It runs one validator with its store and its index.

    \b
    Examples: p2pledger bench year
              p2pledger bench year --days 250 --trades 10000
              p2pledger bench year --days 10 --trades 400000 --no-index
    """
    from p2pledger.lab.bench.year.plan import Plan
    from p2pledger.lab.bench.year.run import measure_year

    plan = Plan(days, trades, retention, duplicate_window, index, measure_every, runs, seed)
    results = measure_into(folder_of("year", out), partial(measure_year, plan))
    show(results, as_json)


@app.command("all")
@benchmark_command
def bench_all(
    out: Annotated[Path | None, typer.Option("--out", metavar="DIR", help="A folder for all results.")] = None,
    runs: Annotated[int, typer.Option("--runs", min=1, max=10_000, help="Repetitions of each row.")] = 3,
    seed: Annotated[int, typer.Option("--seed", help="The random seed.")] = 1,
    network: NetworkOption = None,
    start: FromOption = None,
) -> None:
    """Run the gossip, finality, storage and capacity benchmarks. The last is a quick one. Each writes its own folder.

    \b
    Example: p2pledger bench all --out results
    """
    from dataclasses import replace

    from p2pledger.lab.bench import capacity, finality, gossip, storage
    from p2pledger.lab.bench.capacity.settings import DEFAULT_SIZES, FOUR_REGIONS, Settings
    from p2pledger.lab.bench.gossip_run import SpreadPlan
    from p2pledger.lab.bench.settlement_run import Plan

    top, local = folder_of("all", out), read_plan(start, network, None)
    count = local.validators
    plan = Plan(seed=seed, validators=count, gateways=count, network=local.links, parameters=local.parameters)
    distant = plan if network or start else replace(plan, network=FOUR_REGIONS)
    stored = storage.StoragePlan(seed=seed, validators=count, network=local.links, parameters=local.parameters)
    spread = SpreadPlan(seed=seed, network=local.links)
    rates = tuple(f"fixed:{rate}" for rate in (100, 500, 1_000, 2_000))
    benchmarks = {
        "gossip": partial(gossip.measure_gossip, gossip.Settings(gossip.DEFAULT_LOADS, runs, spread)),
        "finality": partial(finality.measure_finality, finality.Settings(rates, runs, plan)),
        "storage": partial(storage.measure_storage, storage.Settings(runs, stored)),
        "capacity": partial(capacity.measure_capacity, Settings(DEFAULT_SIZES, 1_500.0, True, distant)),
    }
    correct = [print_results(measure_into(top / name, measure), as_json=False) for name, measure in benchmarks.items()]
    if not all(correct):
        raise SystemExit(1)


@app.command("rerun")
@benchmark_command
def bench_rerun(
    folder: ResultsArgument,
    out: OutOption = None,
    as_json: JsonOption = False,
) -> None:
    """Repeat the benchmark of a result folder, into a new folder. The exit codes are those of that benchmark.

    \b
    Example: p2pledger bench rerun p2pledger-bench/finality-1 --out again
    """
    from p2pledger.cli.measurement.bench_size import show_answer
    from p2pledger.lab.bench.rerun import run_again
    from p2pledger.lab.bench.results import Results

    before = Results.open(folder)
    results = measure_into(folder_of(before.kind, out), partial(run_again, before))
    (show_answer if results.kind == "size" else show)(results, as_json)
    if results.kind == "tune" and results.summary["objective"] != "met":
        raise SystemExit(1)


@app.command("surge")
@benchmark_command
def bench_surge(
    block_bytes: Annotated[
        int, typer.Option("--block-bytes", min=16_384, max=1_048_576, help="The capacity before the vote.")
    ] = 65_536,
    seconds: Annotated[
        float, typer.Option("--seconds", min=1, max=600, help="The duration of the load, in seconds.")
    ] = 30.0,
    as_json: JsonOption = False,
    network: NetworkOption = None,
    start: FromOption = None,
) -> None:
    """Overload four validators, then vote to quadruple capacity. Exit code 1 if a trade did not settle.

    \b
    Example: p2pledger bench surge --seconds 20
    """
    from dataclasses import asdict

    import trio

    from p2pledger.lab.bench.network_plan import link_file
    from p2pledger.lab.bench.surge import measure

    local = read_plan(start, network, 4)
    with keeping(_surge_table) as phases, link_file(local.links) as links:
        measure_local = partial(measure, overrides=local.parameters, network=links, keep=phases.extend)
        surge = trio.run(measure_local, block_bytes, seconds, echo)
    if as_json:
        emit("p2pledger.bench.surge/1", asdict(surge))
    else:
        print(_surge_table(surge.phases))
        print(f"{surge.committed:,} of {surge.submitted:,} trades settled; the vote took {surge.vote_s:.1f} s")
    if surge.committed < surge.submitted:
        raise SystemExit(1)


def _surge_table(phases: Sequence[SurgePhase]) -> str:
    return listing(
        phases,
        ("phase", lambda phase: phase.what),
        (">block bytes", lambda phase: f"{phase.block_bytes:,}"),
        (">seconds", lambda phase: f"{phase.seconds:.1f}"),
        (">trades/s", lambda phase: f"{phase.trades_per_s:,.0f}"),
        (">most in a block", lambda phase: f"{phase.fullest_block:,}"),
        (">queue at its end", lambda phase: f"{phase.queue:,}"),
        (">p50 ms", lambda phase: f"{phase.p50_ms:,}"),
        (">p99 ms", lambda phase: f"{phase.p99_ms:,}"),
    )


@app.command("confidential")
@benchmark_command
def bench_confidential(
    rate: Annotated[float, typer.Option("--rate", min=1, max=5_000, help="The trades offered each second.")] = 200.0,
    seconds: Annotated[
        float, typer.Option("--seconds", min=0.1, max=600, help="The duration of the load, in seconds.")
    ] = 5.0,
    validators: ValidatorsOption = None,
    proofs: Annotated[
        Path | None, typer.Option("--proofs", help="A file that keeps the prepared proofs for later runs.")
    ] = None,
    as_json: JsonOption = False,
    network: NetworkOption = None,
    start: FromOption = None,
) -> None:
    """Settle confidential trades from prepared proofs. Exit code 1 if a trade did not settle.

    \b
    Example: p2pledger bench confidential --rate 200 --proofs legs.txt
    """
    from dataclasses import asdict

    import trio

    from p2pledger.lab.bench.confidential import measure
    from p2pledger.lab.bench.network_plan import link_file

    local = read_plan(start, network, validators)
    with keeping("\n".join) as lines, link_file(local.links) as links:
        measure_local = partial(measure, overrides=local.parameters, network=links, keep=lines.append)
        run = trio.run(measure_local, rate, seconds, local.validators, proofs, echo)
    if as_json:
        emit("p2pledger.bench.confidential/1", asdict(run))
    else:
        print(f"{run.settled:,} of {run.submitted:,} trades settled, {run.trades_per_s:,.1f} a second")
        print(f"final after {run.p50_ms:,.1f} ms (p50), {run.p99_ms:,.1f} ms (p99)")
        print(f"a trade has {run.trade_bytes:,} bytes, and costs a validator {run.validator_cpu_ms:.2f} ms")
    if run.settled < run.submitted:
        raise SystemExit(1)


@app.command("report")
@benchmark_command
def bench_report(folder: ResultsArgument) -> None:
    """Regenerate report.html in a result folder, even a partial one.

    \b
    Example: p2pledger bench report p2pledger-bench/finality-1
    """
    from p2pledger.lab.bench.report import write_report
    from p2pledger.lab.bench.results import Results

    print(write_report(Results.open(folder)))


@app.command("links")
@benchmark_command
def bench_links(
    network: NetworkOption = None,
    samples: Annotated[
        int, typer.Option("--samples", min=5, max=10**6, help="The number of small frames in each direction.")
    ] = 41,
    kernel: Annotated[
        bool, typer.Option("--kernel/--no-kernel", help="Compare with the kernel's netem and tbf, where permitted.")
    ] = True,
    as_json: JsonOption = False,
) -> None:
    """Check that shaped links match their manifest.

    Exit code 1 unless the measured delays and rates are within 5 % of it.

    \b
    Examples: p2pledger bench links
              p2pledger bench links --network network.toml --json
    """
    from dataclasses import asdict

    import trio

    from p2pledger.engine.directory.config import load_manifest
    from p2pledger.engine.network.topology import Topology
    from p2pledger.lab.bench import links

    topology = Topology.parse(links.MANIFEST) if network is None else load_manifest(network)

    def latest_text(reports: Sequence[Report]) -> str:
        return _links_text(reports[-1])

    with keeping(latest_text) as reports:
        report = trio.run(partial(links.measure, topology, samples=samples, notify=echo, keep=reports.append))
        beside = links.kernel_figures() if kernel else ()
    if as_json:
        emit(
            "p2pledger.bench.links/1",
            {
                "ok": report.is_right,
                "tolerance": links.TOLERANCE,
                "bare_ms": report.bare_ms,
                "delays": [{**asdict(row), "deviation": row.deviation, "ok": row.is_right} for row in report.delays],
                "rates": [{**asdict(row), "deviation": row.deviation, "ok": row.is_right} for row in report.rates],
                "kernel": [asdict(row) for row in beside],
            },
        )
    else:
        print(_links_text(report))
        for row in beside:
            figures = f"{row.kernel:.1f} there, {row.ours:.1f} here" if not row.skipped else f"skipped: {row.skipped}"
            print(wrap(f"\nbeside the kernel, {row.what}, {row.asked:g} {row.unit}: {figures}"))
    if not report.is_right:
        raise SystemExit(1)


def _links_text(report: Report) -> str:
    parts = [f"a session that is not shaped: {report.bare_ms:.2f} ms one way"]
    delays = [
        (row.source, row.target, f"{row.manifest_ms:.1f}", f"{row.measured_ms:.1f}", f"{row.lowest_ms:.1f}",
         f"{row.highest_ms:.1f}", f"{row.deviation:+.1%}", "ok" if row.is_right else "WRONG")
        for row in report.delays
    ]  # fmt: skip
    numbers: tuple[str, ...] = ("manifest ms", "median ms", "least", "most", "off by")
    parts.append(table(("from", "to", *numbers, ""), delays, right=numbers))
    rates = [
        (row.source, ", ".join(row.targets), f"{row.manifest_mbit:.1f}", f"{row.measured_mbit:.1f}",
         f"{row.deviation:+.1%}", ("ok" if row.is_right else "WRONG") if row.is_judged else "not checked: loss")
        for row in report.rates
    ]  # fmt: skip
    numbers = ("manifest Mbit/s", "Mbit/s", "off by")
    if rates:
        parts.append(table(("from", "to", *numbers, ""), rates, right=numbers))
    return "\n\n".join(parts)
