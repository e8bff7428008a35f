"""p2pledger bench sim: run nodes in a deterministic simulation with network and disk faults."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import groupby
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.measurement.attacks import attacks
from p2pledger.cli.measurement.bench_options import (
    EngineOption,
    benchmark_command,
)
from p2pledger.cli.measurement.predict import predict
from p2pledger.cli.measurement.tables import table
from p2pledger.cli.options import ApplicationOption, JsonOption
from p2pledger.cli.output import ExitCode, counted, echo, emit
from p2pledger.cli.shared.fitting import wrap

if TYPE_CHECKING:
    from collections.abc import Iterable

    from p2pledger.lab.sim.campaign import Progress
    from p2pledger.lab.sim.evidence import Violation
    from p2pledger.lab.sim.run import Outcome

_MAX_OUTCOMES: Final = 8
PlantOption = Annotated[
    str, typer.Option("--plant", metavar="FAULT", help="Inject a known bug, to test that the checks find it.")
]
BeyondOption = Annotated[
    bool,
    typer.Option(
        "--beyond", help="Use more Byzantine nodes than the engine tolerates: a fork may occur, but must be detected."
    ),
]
BusinessOption = Annotated[
    bool | None,
    typer.Option(
        "--business/--no-business", help="Add market operations under the newest rules; by default for every 7th seed."
    ),
]
RulesOption = Annotated[
    int | None,
    typer.Option("--rules", metavar="VERSION", help="The rules version. Default: the newest, or 1 for chain engines."),
]
RealStorageOption = Annotated[
    bool, typer.Option("--real-storage", help="Run the server's storage code on temporary files, with disk faults.")
]
SecondsOption = Annotated[
    int | None,
    typer.Option(
        "--seconds",
        min=1,
        max=10**6,
        help="Simulated seconds of load and faults. Default: 4, or 32 for chain engines; more with some options.",
    ),
]
app = typer.Typer(help="Run nodes in a deterministic simulation.", no_args_is_help=True)


@app.callback()
def sim() -> None:
    """Run nodes in a deterministic simulation with faults, and check their behaviour."""


@app.command()
@benchmark_command
def run(
    seed: Annotated[int | None, typer.Option("--seed", min=0, help="A single seed; by default 1.")] = None,
    seeds: Annotated[str, typer.Option("--seeds", metavar="A..B", help="All seeds from A to B.")] = "",
    seconds: SecondsOption = None,
    engine: EngineOption = "simplex",
    plant: PlantOption = "",
    beyond: BeyondOption = False,
    business: BusinessOption = None,
    rules: RulesOption = None,
    real_storage: RealStorageOption = False,
    transcript: Annotated[
        Path | None, typer.Option("--trace", help="Write a trace to this file, one event per line.")
    ] = None,
    network: Annotated[
        Path | None,
        typer.Option(
            "--network",
            metavar="FILE",
            help="A network.toml that sets the links' latency, bandwidth and loss (see 'p2pledger docs benchmarks').",
        ),
    ] = None,
    as_json: JsonOption = False,
    application: ApplicationOption = "",
) -> None:
    """Run seeded simulations, and check their invariants.

    It checks agreement, conservation and progress. Exit code 1 on a violation, or if no call of an application
    succeeds.

    \b
    Examples: p2pledger bench sim run --seed 7
              p2pledger bench sim run --seeds 1..300
              p2pledger bench sim run --seed 7 --business
              p2pledger bench sim run --seed 7 --network network.toml
    """
    from contextlib import nullcontext

    from p2pledger.engine.directory.config import load_manifest
    from p2pledger.lab.sim.run import run_seed
    from p2pledger.primitives.errors import InvalidInput

    wanted = _range_of(seeds) if seeds else range(1 if seed is None else seed, 2 if seed is None else seed + 1)
    if seeds and seed is not None:
        raise InvalidInput("--seed and --seeds exclude each other", code="usage")
    _check(engine, plant)
    topology = None if network is None else load_manifest(network)
    outcomes: list[Outcome] = []
    with nullcontext() if transcript is None else transcript.open("w", encoding="utf-8") as file:
        for number in wanted:
            outcome = run_seed(
                number,
                seconds,
                file,
                engine=engine,
                beyond=beyond,
                plant=plant,
                topology=topology,
                business=business,
                rules=rules,
                real_storage=real_storage,
                application=application,
            )
            outcomes.append(outcome)
            for line in _lines(outcome):
                echo(wrap(line))
    violations = [violation for outcome in outcomes for violation in outcome.violations]
    calls = Counter[tuple[str, str]]()
    for outcome in outcomes:
        calls.update({(method, text): count for method, text, count in outcome.calls})
    if as_json:
        emit(
            "p2pledger.sim/1",
            {
                "engine": engine,
                "seeds": len(outcomes),
                "seconds": seconds,
                "violations": _listed(violations),
                "failures": _listed(violations),
                **({"calls": _call_rows(calls)} if application else {}),
                "runs": [
                    {
                        "seed": outcome.seed,
                        "trace_hash": outcome.trace_hash,
                        "events": outcome.events,
                        "frames": outcome.frames,
                        "simulated_s": outcome.simulated_s,
                        "final_height": outcome.final_height,
                        "orders": dict(outcome.orders),
                        "violations": len(outcome.violations),
                    }
                    for outcome in outcomes
                ],
            },
        )
    else:
        _print_calls(calls)
        print(f"{counted(len(outcomes), 'world')}, {counted(len(violations), 'violation')}")
    if violations or (application and _report_no_success(calls)):
        raise SystemExit(1)


@app.command()
@benchmark_command
def model(
    views: Annotated[int, typer.Option("--views", min=1, max=8, help="The number of views.")] = 3,
    faulty: Annotated[
        int, typer.Option("--faulty", min=0, max=2, help="The number of Byzantine validators among the four.")
    ] = 1,
    condensed: Annotated[
        bool,
        typer.Option(
            "--condensed", help="Keep only the certificates of past views. The verdict is the same, and comes sooner."
        ),
    ] = False,
    any_order: Annotated[
        bool,
        typer.Option("--any-order", help="Explore votes in every order, not view by view, to cross-check the search."),
    ] = False,
    without: Annotated[
        str,
        typer.Option(
            "--without", metavar="RULE", help="Let honest validators omit this rule; the description lists the rules."
        ),
    ] = "",
    as_json: JsonOption = False,
) -> None:
    """Explore every state of a small model of Simplex. It checks that no two conflicting blocks become final.

    The model has four validators, and tries every choice of the Byzantine ones. Exit code 1, with a shortest
    counterexample, if a property is violated. The rules for --without are one-block, parent, gap, exclusive and quorum.

    \b
    Examples: p2pledger bench sim model
              p2pledger bench sim model --views 5 --condensed
              p2pledger bench sim model --faulty 2
              p2pledger bench sim model --condensed --without gap
    """
    import time

    from p2pledger.lab.sim.model import PROPERTIES, Model, Rule, Survey, choices, survey
    from p2pledger.primitives.errors import InvalidInput

    if without and without not in list(Rule):
        raise InvalidInput(f"no rule is called {without!r}", hint=f"One of {', '.join(Rule)}", code="usage")
    if condensed and any_order:
        raise InvalidInput("--condensed and --any-order exclude each other", code="usage")
    bounds = (
        f"4 validators, {faulty} faulty; views 1 to {views}, led by validator v mod 4; blocks in a view: 1 of an "
        "honest leader, 2 of a faulty one, each on any parent that it may have; votes late or lost at will"
    )
    echo(wrap(bounds))
    began_s = time.monotonic()
    surveys: list[Survey] = []
    for culprits in choices(4, faulty):
        machine = Model(
            views=views,
            faulty=culprits,
            without=Rule(without) if without else None,
            in_order=not any_order,
            condensed=condensed,
        )
        found = survey(machine)
        surveys.append(found)
        names = ", ".join(f"node-{node}" for node in culprits) or "nobody"
        broken = ", ".join(f"{finding.property} after {finding.votes}" for finding in found.findings)
        echo(
            wrap(
                f"faulty {names}: {found.states:,} states, {found.moves:,} moves, up to {found.depth} honest votes, "
                + (f"broken: {broken}" if broken else "nothing broken")
                + ("" if found.complete else "; the search ended there")
            )
        )
    elapsed_s = time.monotonic() - began_s
    first = {
        name: min(
            (finding for found in surveys for finding in found.findings if finding.property == name),
            key=lambda finding: finding.votes,
            default=None,
        )
        for name in PROPERTIES
    }
    worst = first["agreement"]
    if as_json:
        emit(
            "p2pledger.sim.model/1",
            {
                "nodes": 4,
                "faulty": faulty,
                "quorum": 3,
                "views": views,
                "blocks_per_honest_view": 1,
                "blocks_per_faulty_view": 2,
                "condensed": condensed,
                "any_order": any_order,
                "without": without,
                "states": sum(found.states for found in surveys),
                "moves": sum(found.moves for found in surveys),
                "seconds": round(elapsed_s, 3),
                "complete": all(found.complete for found in surveys),
                "cases": [
                    {
                        "faulty": list(found.faulty),
                        "states": found.states,
                        "moves": found.moves,
                        "depth": found.depth,
                        "complete": found.complete,
                    }
                    for found in surveys
                ],
                "violations": {name: finding.votes for name, finding in first.items() if finding is not None},
                "trace": [] if worst is None else list(worst.trace),
            },
        )
    else:
        if worst is not None:
            print(f"Agreement is broken. A shortest run, {worst.votes} honest votes:")
            for line in worst.trace:
                print(wrap(f"  {line}"))
        for name, finding in first.items():
            print(f"{name + ':':<14}{'holds' if finding is None else f'broken after {finding.votes} honest votes'}")
        print(wrap(f"bounds:       {bounds}"))
        print(f"states:       {sum(found.states for found in surveys):,}, merged under symmetry, in {elapsed_s:.1f} s")
    if any(first.values()):
        raise SystemExit(1)


@app.command()
@benchmark_command
def campaign(
    seeds: Annotated[str, typer.Option("--seeds", metavar="A..B", help="All seeds from A to B.")],
    engine: EngineOption = "simplex",
    jobs: Annotated[
        int, typer.Option("--jobs", min=0, max=4_096, help="The number of processes; 0 for one per core.")
    ] = 0,
    seconds: SecondsOption = None,
    plant: PlantOption = "",
    beyond: BeyondOption = False,
    business: BusinessOption = None,
    rules: RulesOption = None,
    real_storage: RealStorageOption = False,
    as_json: JsonOption = False,
    application: ApplicationOption = "",
) -> None:
    """Run many seeded simulations in several processes.

    \b
    Examples: p2pledger bench sim campaign --seeds 1..2000
              p2pledger bench sim campaign --seeds 1..500 --engine pos --plant keep-coin-age
    """
    from dataclasses import asdict

    from p2pledger.lab.sim.campaign import Orders
    from p2pledger.lab.sim.campaign import campaign as live_through
    from p2pledger.lab.sim.scenario import Scenario

    wanted = _range_of(seeds)
    _check(engine, plant)
    orders = Orders(engine, seconds, beyond, plant, business, rules, real_storage, application)
    scenario = Scenario.draw(0, **{name: value for name, value in asdict(orders).items() if name != "application"})
    if application:  # Like the draw, this refuses before any process starts.
        from p2pledger.engine.directory.applications import read_application
        from p2pledger.lab.sim.application import for_application

        for_application(scenario, read_application(application))
    again = f"--engine {engine}" + (f" --plant {plant}" if plant else "") + (" --beyond" if beyond else "")
    again += f" --seconds {seconds}" if seconds is not None else ""
    again += f" --rules {rules}" if rules is not None else ""
    again += f" --application {application}" if application else ""
    again += " --real-storage" if real_storage else ""
    again += {None: "", True: " --business", False: " --no-business"}[business]

    def failed(violation: Violation) -> None:
        replay = f"p2pledger bench sim run --seed {violation.seed} {again} --trace FILE"
        echo(f"seed {violation.seed} {violation.checker}: {violation.detail}; see it again: {replay}")

    report = live_through(wanted, orders, jobs=jobs, failed=failed, moved=_print_progress)
    progress, hours = report.progress, report.simulated_s / 3_600
    if report.interrupted:
        echo(f"interrupted after {progress.done:,} of {counted(progress.total, 'seed')}; the results are partial")
    if as_json:
        emit(
            "p2pledger.campaign/1",
            {
                "engine": engine,
                "seeds": report.done,
                "violations": len(report.violations),
                "failures": _listed(report.violations),
                "seeds_per_s": round(progress.seeds_per_s, 3),
                "simulated_hours": round(hours, 3),
                **({"calls": _call_rows(report.calls)} if application else {}),
            },
        )
    else:
        _print_calls(report.calls)
        worlds, violations = counted(report.done, "world"), counted(len(report.violations), "violation")
        print(
            wrap(f"{engine}: {worlds}, {violations}, {progress.seeds_per_s:,.1f} seeds/s, {hours:,.1f} simulated hours")
        )
    if report.interrupted:
        raise SystemExit(ExitCode.INTERRUPTED)
    if report.violations or (application and _report_no_success(report.calls)):
        raise SystemExit(1)


def _call_rows(calls: Mapping[tuple[str, str], int]) -> list[dict[str, str | int]]:
    """Return the calls by method, each with its successes first and then its commonest refusals."""
    ordered = sorted(calls.items(), key=lambda item: (item[0][0], item[0][1] != "ok", -item[1], item[0][1]))
    return [{"method": method, "outcome": outcome, "calls": count} for (method, outcome), count in ordered]


def _print_calls(calls: Mapping[tuple[str, str], int]) -> None:
    """Print the outcomes by method. A reason may differ for each call, so rare ones share a line."""
    lines = []
    for method, group in groupby(_call_rows(calls), lambda row: row["method"]):
        rows = list(group)
        lines += [(method, row["outcome"], f"{row['calls']:,}") for row in rows[:_MAX_OUTCOMES]]
        if rest := sum(int(row["calls"]) for row in rows[_MAX_OUTCOMES:]):
            lines.append((method, "other refusals", f"{rest:,}"))
    if lines:
        print(table(("method", "outcome", "calls"), lines, right=["calls"]))


def _report_no_success(calls: Mapping[tuple[str, str], int]) -> bool:
    """Name the methods that were called in vain, and return whether that holds for all."""
    succeeded = {method for method, outcome in calls if outcome == "ok"}
    if not succeeded:
        echo(
            wrap(
                "failed: no call has succeeded, so nothing was tested. 'p2pledger docs reference/applications' shows "
                "how a workload chooses its signers and prepares data"
            )
        )
    elif untested := sorted({method for method, _ in calls} - succeeded):
        echo(wrap(f"warning: no call of {', '.join(untested)} has succeeded"))
    return not succeeded


def _print_progress(progress: Progress) -> None:
    """Show progress: on a terminal in one updated line, elsewhere in a new line every ten seconds."""
    minutes, seconds = divmod(round(progress.remaining_s), 60)
    line = (
        f"{progress.done:,} of {counted(progress.total, 'seed')}, {progress.seeds_per_s:,.1f} seeds/s, "
        f"{counted(progress.violations, 'violation')}, {minutes}:{seconds:02d} left"
    )
    if sys.stderr.isatty():
        print(f"\r\x1b[K{line}", end="\n" if progress.done == progress.total else "", file=sys.stderr, flush=True)
    elif progress.done == progress.total or progress.elapsed_s % 10 < 0.5:
        echo(line)


@app.command()
@benchmark_command
def views(
    validators: Annotated[
        int, typer.Option("--validators", min=1, max=1_000, help="The number of validators, all of equal weight.")
    ] = 30,
    count: Annotated[int, typer.Option("--views", min=3, max=10**6, help="The number of views to simulate.")] = 50,
    delay_ms: Annotated[
        int, typer.Option("--delay-ms", min=1, max=49_999, help="The delay of every message, in milliseconds.")
    ] = 10,
    as_json: JsonOption = False,
) -> None:
    """Measure the cost of a Simplex view with many validators. It reports network delays, processor time and bytes.

    \b
    Examples: p2pledger bench sim views --validators 30 --views 50
              p2pledger bench sim views --validators 100 --views 10 --json
    """
    from p2pledger import core
    from p2pledger.lab.sim.views import measure_views

    found = measure_views(validators, count, delay_ms=delay_ms)
    if as_json:
        emit(
            "p2pledger.sim.views/1",
            {
                "validators": found.validators,
                "quorum": found.quorum,
                "views": found.views,
                "delay_ms": delay_ms,
                "final_blocks": len(found.delays),
                "delays_median": found.delays_median,
                "delays_max": found.delays_most,
                "cpu_us_per_view": round(found.cpu_us_per_view, 1),
                "messages_per_view": round(found.messages_per_view, 1),
                "bytes_per_view": round(found.bytes_per_view),
                "certificate_batch_us": round(found.certificate_batch_us, 1),
                "certificate_single_us": round(found.certificate_single_us, 1),
                "core": core.description(),
            },
        )
        return
    print(f"{found.validators} validators, quorum {found.quorum}, {counted(found.views, 'view')} of Simplex")
    print(f"  final after            {found.delays_median:g} network delays (most {found.delays_most:g})")
    print(f"  processor              {found.cpu_us_per_view:,.0f} us a view and validator")
    print(
        f"  messages               {found.messages_per_view:,.0f} a view, {found.bytes_per_view / 1000:,.1f} kB in all"
    )
    at_once = f"{found.certificate_batch_us:,.0f} us to check {found.quorum} signatures at once"
    print(wrap(f"  certificate            {at_once}, {found.certificate_single_us:,.0f} us one by one"))


@app.command()
@benchmark_command
def engines(
    trades: Annotated[int, typer.Option("--trades", min=1, max=100_000, help="The number of trades.")] = 2_000,
    seed: Annotated[int, typer.Option("--seed", min=0, help="The random seed for trades and simulations.")] = 1,
    as_json: JsonOption = False,
) -> None:
    """Settle the same trades under every engine, and compare holdings. Exit code 1 if they differ.

    The compared root covers the securities tables. Native money, rewards, stakes and engine records differ by engine,
    and are excluded.

    \b
    Examples: p2pledger bench sim engines --trades 200
              p2pledger bench sim engines --trades 2000 --seed 7 --json
    """
    from p2pledger.lab.sim.engines import EngineRun, recount, run_engine
    from p2pledger.primitives.chain.genesis import ENGINES

    expected = recount(seed, trades)
    runs: list[EngineRun] = []
    for engine in ENGINES:
        found = run_engine(engine, seed, trades)
        runs.append(found)
        echo(
            wrap(
                f"{engine + ':':<8} {found.settled:,} of {counted(trades, 'trade')} settled at height "
                f"{found.final_height:,}, {found.simulated_s:,.1f} simulated seconds in {found.seconds:,.1f} s"
            )
        )
        for violation in found.violations:
            echo(wrap(f"  VIOLATION {violation.checker}: {violation.detail}"))
    roots = {found.engine: found.root for found in runs}
    holdings_equal = all(found.holdings == expected for found in runs)
    roots_equal = len(set(roots.values())) == 1 and "" not in roots.values()
    settled = all(found.settled == trades for found in runs)
    violations = [violation for found in runs for violation in found.violations]
    if as_json:
        emit(
            "p2pledger.sim.engines/1",
            {
                "seed": seed,
                "trades": trades,
                "roots": roots,
                "roots_equal": roots_equal,
                "holdings_equal": holdings_equal,
                "settled": {found.engine: found.settled for found in runs},
                "heights": {found.engine: found.final_height for found in runs},
                "violations": _listed(violations),
            },
        )
    else:
        rows = [(found.engine, found.settled, found.final_height, found.root or "NONE") for found in runs]
        print(table(("engine", "settled", "height", "securities root"), rows, right=("settled", "height")))
        print(f"roots:     {'equal' if roots_equal else 'DIFFERENT'}")
        print(f"holdings:  {'equal, and as recounted' if holdings_equal else 'DIFFERENT from the recount'}")
    if not (roots_equal and holdings_equal and settled) or violations:
        raise SystemExit(1)


@app.command()
@benchmark_command
def baseline(
    trades: Annotated[int, typer.Option("--trades", min=1, max=100_000, help="The number of sales.")] = 200,
    seed: Annotated[int, typer.Option("--seed", min=0, help="The random seed for trades and the simulation.")] = 1,
    as_json: JsonOption = False,
) -> None:
    """Compare a sale across depositories with custody transfer.

    It sells bonds in another depository's market, at T+1 and on one ledger, and compares the times.

    Exit code 1 if the books do not reconcile, or differ.

    \b
    Examples: p2pledger bench sim baseline
              p2pledger bench sim baseline --trades 1000 --seed 7 --json
    """
    from p2pledger.lab.sim.baseline import MODELLED, compare, percentile

    found = compare(seed, trades)
    before, ledger = found.before, found.ledger
    shares = (("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("max", 1.0))
    times = {
        name: {title: percentile(world.times_s, share) for title, share in shares}
        for name, world in (("before", before), ("ledger", ledger))
    }
    if as_json:
        emit(
            "p2pledger.sim.baseline/1",
            {
                "seed": seed,
                "trades": trades,
                "before": {
                    "settled": len(before.times_s),
                    "failed": before.failed,
                    "seconds": {title: round(value, 3) for title, value in times["before"].items()},
                    "most_units_in_transit": before.most_in_transit,
                    "longest_in_transit_s": before.longest_in_transit_s,
                },
                "ledger": {
                    "settled": len(ledger.times_s),
                    "failed": ledger.failed,
                    "seconds": {title: round(value, 3) for title, value in times["ledger"].items()},
                    "most_units_in_transit": 0,
                    "longest_in_transit_s": 0,
                    "final_height": ledger.final_height,
                    "findings": list(ledger.findings),
                },
                "median_times_sooner": round(found.times_sooner, 1),
                "same_holdings": found.same_holdings,
                "modelled": list(MODELLED),
            },
        )
    else:
        rows = [
            (
                title,
                f"{len(world.times_s):,}",
                f"{world.failed:,}",
                *(_duration(value) for value in times[name].values()),
            )
            for title, name, world in (
                ("two registers, T+1", "before", before),
                ("one ledger", "ledger", ledger),
            )
        ]
        titles = ("from trade to settlement", "settled", "failed", *(title for title, _ in shares))
        print(table(titles, rows, right=titles[1:]))
        print(f"median:      {found.times_sooner:,.0f} times sooner on one ledger")
        print(
            wrap(
                f"in transit:  with T+1, up to {before.most_in_transit:,} units stood in neither register, for up to "
                f"{_duration(before.longest_in_transit_s)}; on the ledger none ever did"
            )
        )
        print(f"books:       {'everybody holds the same in the end' if found.same_holdings else 'HOLDINGS DIFFER'}")
        for finding in ledger.findings:
            print(f"             {finding}")
        print("What is modelled:")
        for sentence in MODELLED:
            print(wrap(f"  {sentence}"))
    if ledger.findings or not found.same_holdings:
        raise SystemExit(1)


app.command()(attacks)
app.command()(predict)


def _check(engine: str, plant: str) -> None:
    from p2pledger.lab.sim.assumptions import ASSUMPTIONS
    from p2pledger.lab.sim.injected_faults import PLANTS
    from p2pledger.primitives.errors import InvalidInput

    if engine not in ASSUMPTIONS:
        raise InvalidInput(f"no engine is called {engine!r}", hint=f"One of {', '.join(ASSUMPTIONS)}", code="usage")
    if plant and plant not in PLANTS:
        raise InvalidInput(f"no fault is called {plant!r}", hint=f"One of {', '.join(PLANTS)}", code="usage")
    if plant and engine not in PLANTS[plant].engines:
        engines = ", ".join(PLANTS[plant].engines)
        raise InvalidInput(f"{plant} has no effect under engine {engine}", hint=f"Use --engine {engines}", code="usage")


def _listed(violations: Iterable[Violation]) -> list[dict[str, object]]:
    return [{"seed": item.seed, "checker": item.checker, "detail": item.detail} for item in violations]


def _lines(outcome: Outcome) -> Iterator[str]:
    orders = ", ".join(f"{reason} {count}" for reason, count in outcome.orders)
    yield (
        f"seed {outcome.seed}: height {outcome.final_height}, {outcome.events:,} events in {outcome.simulated_s:,.1f} "
        f"simulated seconds, orders: {orders or 'none'}, trace {outcome.trace_hash[:16]}"
    )
    for violation in outcome.violations:
        yield f"  VIOLATION {violation.checker}: {violation.detail}"


def _duration(seconds: float) -> str:
    """Format a duration, such as ``0.145 s`` or ``21 h 54 min``."""
    if seconds < 60:
        return f"{seconds:.3f} s"
    hours, rest_s = divmod(round(seconds), 3_600)
    return f"{hours} h {rest_s // 60:02d} min"


def _range_of(text: str) -> range:
    """Parse a range of the form ``A..B``, which includes both ends."""
    from p2pledger.primitives.errors import InvalidInput

    first, dots, last = text.partition("..")
    if not dots or not first.isdecimal() or not last.isdecimal() or int(first) > int(last):
        raise InvalidInput(f"{text!r} is not a range of seeds", hint="For example --seeds 1..300", code="usage")
    if int(last) - int(first) >= sys.maxsize:
        raise InvalidInput(f"{text!r} has too many seeds", hint="For example --seeds 1..300", code="usage")
    return range(int(first), int(last) + 1)
