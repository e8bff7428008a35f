"""Compares this checkout's nodes with those of releases or other source trees, in alternating rounds.

    python benchmarks/against_release.py --cometbft --out comparison
    python benchmarks/against_release.py --rows latency --rates 100 500 2000 --release fe8463c5 ../other-checkout
    python benchmarks/against_release.py --rows hold --hold 7200 --rounds 1 --alone
    python benchmarks/against_release.py --rows market --market 2000 --search --rounds 1
    python benchmarks/against_release.py --rows retries --rounds 1
    python benchmarks/against_release.py --rows broadcast

This checkout's load generator drives every side. A side has its own nodes, its newest rules version, and the default
parameters of its local clusters. There are four validators, unless a row says otherwise. The first four rows run by
default:

    latency      each of --rates
    overload     the best throughput in an overload of seconds
    pretrade     20,000 pre-trade checks a second, beside 1,000 credit trades
    stages       where our side's time goes, from one traced run for each of --rates
    hold         whether each rate of --hold is sustained for --long-seconds; all trades are signed beforehand
    market       whether each rate of --market is sustained with an index, and the CPU time of each process;
                 with --search, also the highest rate that is sustained, in up to five runs from each of these
    retries      the throughput of credit trades in an overload of --long-seconds, with clients that retry
    continents   validators in Frankfurt, Virginia and Singapore
    faulty       one validator is dead or has a slow line; measured at the others, after they had time to adapt
    many         --validators validators
    broadcast    ten validators with narrow uplinks, of which one gets all trades

The order of the systems rotates from round to round. A figure is the median over the rounds, and a ratio divides our
figure by the other system's. The output folder gets comparison.json with every round's figures, and two SVG plots.

Exit code 1 if a run failed, gave a wrong result or was interrupted.
"""

from __future__ import annotations

import argparse
import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

import peer_cometbft
from rate_search import search_rate

from p2pledger.cli.output import echo, table
from p2pledger.client.access.consortium import validator_names
from p2pledger.client.access.development import development_parameters
from p2pledger.lab.bench.early_end import FELL_BEHIND
from p2pledger.lab.bench.finality import costs_of, why_not_sustained
from p2pledger.lab.bench.index_lag import final_lag_s
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.machine import describe_machine
from p2pledger.lab.bench.plots import Line, plot, standalone_svg
from p2pledger.lab.bench.predict.placement import in_regions, placed
from p2pledger.lab.bench.report import stages_plot
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.stages import stage_rows
from p2pledger.lab.bench.tables import histogram_of
from p2pledger.lab.load.generator import percentile
from p2pledger.primitives.chain.pace import default_parameters
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.errors import P2PLedgerError

REPOSITORY: Final = Path(__file__).resolve().parent.parent
OURS: Final = "this checkout"
PEER: Final = peer_cometbft.TUNED
ROWS: Final = ("latency", "overload", "pretrade", "stages")
BROADCAST: Final = "broadcast"
NAMED_ROWS: Final = ("hold", "market", "retries", "continents", "faulty", "many", BROADCAST)
THROUGHPUT: Final = "most trades/s under overload"
HELD: Final = "held (1) or not (0)"
PRETRADE: Final = "p99 of pre-trade checks (ms)"
CONTINENTS: Final = ("frankfurt", "virginia", "singapore")
_WARMUP_S: Final = 2.0
TRADE_BYTES: Final = 457
"""The mean size of a trade of the default workload, which CometBFT's transactions are given."""
_RUN_WITHIN_S: Final = 180.0
_DEFAULTS_PROGRAM: Final = """
import json
from dataclasses import asdict
from p2pledger.client.access.development import development_parameters
from p2pledger.primitives.chain.versions import NEWEST_RULES

print(json.dumps([NEWEST_RULES, asdict(development_parameters("consortium", "simplex", 4))]))
"""

Runner = Callable[[Mapping[str, Any]], dict[str, Any]]
Figures = dict[str, float]
Measurement = tuple[str, str, Callable[[], Figures]]
"""A row, the title of one of its runs, and the function that makes the run."""


def founded_pace(rules: int) -> dict[str, int]:
    """Return the block interval and the batch delay of a network that is founded with these rules."""
    parameters = default_parameters("simplex", rules)
    return {"block_interval_ms": parameters.block_interval_ms, "batch_delay_ms": parameters.batch_delay_ms}


FOUNDED: Final = founded_pace(NEWEST_RULES)
"""In a plan, it gives each side the pace of its own founded networks."""


class Silent:
    def echo(self, sentence: str, /) -> None:
        pass

    def show(self, elapsed_s: float, expected_s: float, done: int, /) -> None:
        pass


def require_python(python: str) -> str:
    """Return the absolute path of an interpreter, or exit."""
    if (found := shutil.which(python)) is None:
        sys.exit(f"against_release: there is no {python}; run .ci/install, or give --release-python")
    return str(Path(found).absolute())


def source_of(release: str, python: str = sys.executable) -> Path:
    """The given folder, or that commit with an optimised core, built once below build/. The tests' builds use -O0."""
    if Path(release).is_dir():
        if Path(release).resolve().parent == (REPOSITORY / "build" / "released").resolve():
            sys.exit(f"against_release: {release} was built for tests, without optimisation; name its commit instead")
        return Path(release).resolve()
    ask = ["git", "rev-parse", "--verify", "--end-of-options", f"{release}^{{commit}}"]
    commit = subprocess.run(ask, cwd=REPOSITORY, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    kept = (
        REPOSITORY / "build" / "optimised" / (commit if python == sys.executable else f"{commit}-{Path(python).name}")
    )
    if not kept.exists():
        echo(f"building {release}, once")
        kept.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=kept.parent) as folder:
            source = Path(folder) / commit
            source.mkdir()
            packed = subprocess.run(["git", "archive", commit], cwd=REPOSITORY, stdout=subprocess.PIPE, check=True)
            subprocess.run(["tar", "-x"], cwd=source, input=packed.stdout, check=True)
            build = ["env", "P2PLEDGER_REQUIRE_CORE=1", python, "setup.py", "-q", "build_ext", "--inplace"]
            subprocess.run(build, cwd=source, check=True)
            source.rename(kept)
    return kept.resolve()


def python_in(source: Path, *arguments: str, python: str = sys.executable) -> list[str]:
    """A command whose interpreter imports p2pledger from ``source``, as do the nodes that it starts."""
    return ["env", f"PYTHONPATH={source}", "PYTHONSAFEPATH=1", python, *arguments]


def core_of(source: Path, python: str = sys.executable) -> str:
    """Describe the core. Exit unless it is compiled and from ``source``, since the comparison would mean nothing."""
    program = "from p2pledger import core; print(core.__file__, core.compiled, core.description(), sep='\\n')"
    command = python_in(source, "-c", program, python=python)
    output = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    path, compiled, description = output.splitlines()
    if Path(path).resolve().parent.parent != source or compiled != "True":
        sys.exit(f"against_release: {source} holds no p2pledger with a compiled core")
    return description


def run_in(
    source: Path, plan: Mapping[str, Any], *program: str, kind: str = "settling", **options: Any
) -> dict[str, Any]:
    """One run in a fresh process. The plan has only the fields that differ from that side's defaults.

    ``options`` are keywords of ``run_plan``.
    """
    command = python_in(source, *(program or ("-m", "p2pledger.lab.bench.worker")))
    run = fresh_run(kind, plan, Silent(), _RUN_WITHIN_S + 3 * plan.get("seconds", 0), command, options=options)
    if run["faults"]:
        raise P2PLedgerError("; ".join(run["faults"]))
    return run


@dataclass(frozen=True, slots=True)
class Side:
    """A source tree whose nodes are measured. ``parameters`` are its defaults that differ from this checkout's."""

    source: Path
    rules: int
    parameters: Mapping[str, int]

    def parameters_of(self, plan: Mapping[str, Any]) -> dict[str, int]:
        given = founded_pace(self.rules) if plan["parameters"] == FOUNDED else plan["parameters"]
        return {**self.parameters, **given}

    def run(self, plan: Mapping[str, Any], kind: str = "settling", **options: Any) -> dict[str, Any]:
        plan = {**plan, "parameters": self.parameters_of(plan)}
        worker = str(REPOSITORY / "benchmarks" / "side_worker.py")
        run = run_in(REPOSITORY, plan, worker, str(self.source), str(self.rules), kind=kind, **options)
        echo(f"        {describe_run(run)}")
        return run


def side_of(source: Path) -> Side:
    """Ask a source tree for its rules version and default parameters."""
    answer = subprocess.run(python_in(source, "-c", _DEFAULTS_PROGRAM), stdout=subprocess.PIPE)
    if answer.returncode:
        raise P2PLedgerError(f"{source} does not report its defaults", hint="Use release 0.7.0 or later")
    rules, theirs = json.loads(answer.stdout)
    ours = asdict(development_parameters("consortium", "simplex", 4))
    return Side(source, rules, {name: value for name, value in theirs.items() if value != ours.get(name)})


def percentiles_ms(run: Mapping[str, Any]) -> Figures:
    """Return p50 and p99, unless they fall among timeouts."""
    found_us = {f"p{percent}": histogram_of(run).percentile_us(percent / 100) for percent in (50, 99)}
    return {name: value_us / 1000 for name, value_us in found_us.items() if value_us is not None}


def live_costs(run: Mapping[str, Any]) -> dict[str, float | None]:
    """Return the costs of the validators that were running."""
    return costs_of({**run, "nodes": [node for node in run["nodes"] if node["cpu_s"]]})


def describe_run(run: Mapping[str, Any]) -> str:
    found_ms, costs = percentiles_ms(run), live_costs(run)
    parts = [f"{name} {found_ms[name]:,.1f} ms" if name in found_ms else f"{name} > limit" for name in ("p50", "p99")]
    parts.append(f"{run['committed_per_s']:,.0f} trades/s")
    parts.append(f"{costs['blocks_per_s']:.1f} blocks/s")
    parts.append(f"nodes {costs['cores_used'] or 0:.2f} cores")
    if "generator" in run.get("cores", {}):
        parts.append(f"generator {run['cores']['generator']:.2f}")
    parts.append(f"lag p99 {run['lag_p99_ms']:.1f} ms")
    return ", ".join(parts)


def latency(runner: Runner, rate: int, plan: Mapping[str, Any], prefix: str = "") -> Figures:
    run = runner({**plan, "arrivals": f"fixed:{rate}"})
    found_ms, costs = percentiles_ms(run), live_costs(run)
    if "p99" not in found_ms or run["rejected"] or costs["cpu_per_block_ms"] is None:
        raise P2PLedgerError(f"only {run['committed']:,} trades settled in time")
    return {
        f"{prefix}p50 at {rate}/s (ms)": found_ms["p50"],
        f"{prefix}p99 at {rate}/s (ms)": found_ms["p99"],
        f"{prefix}CPU per block at {rate}/s (ms)": costs["cpu_per_block_ms"],
        f"{prefix}cores used at {rate}/s": costs["cores_used"] or 0.0,
    }


def hold(side: Side, rate: int, plan: Mapping[str, Any]) -> Figures:
    figures = sustained_figures(side.run({**plan, "arrivals": f"fixed:{rate}"}))
    return {f"hold {rate}/s: {name}": value for name, value in figures.items()}


def sustained_figures(run: Mapping[str, Any]) -> Figures:
    why = "; ".join(why_not_sustained(run))
    echo(f"        NOT HELD: {why}" if why else "        held")
    figures = {HELD: float(not why), "trades/s settled": run["committed_per_s"]}
    return figures | {f"{name} (ms)": value_ms for name, value_ms in percentiles_ms(run).items()}


def market(side: Side, rate: int, investors: int, plan: Mapping[str, Any], *, searches: bool = False) -> Figures:
    """The figures are those at ``rate``. A search starts there, and ends a run as soon as it has clearly failed."""
    found: dict[int, Figures] = {}

    def holds(offered: int) -> bool:
        mix = {"workload": "market", "investors": investors, "arrivals": f"fixed:{offered}", "parameters": FOUNDED}
        try:
            found[offered] = market_figures(side.run({**plan, **mix}, ends_early=searches))
        except P2PLedgerError as error:
            if error.code != FELL_BEHIND:
                raise
            echo(f"        NOT HELD at {offered:,}/s: {error.what}")
            found[offered] = {HELD: 0.0}
        return bool(found[offered][HELD])

    if searches:
        highest = search_rate(holds, rate)
        found[rate]["highest rate held"] = highest
    else:
        holds(rate)
    return {f"market {rate}/s: {name}": value for name, value in found[rate].items()}


def market_figures(run: Mapping[str, Any]) -> Figures:
    """The first validator has the index, and derives its history. CPU times are for each transaction that settled."""
    if not (settled_per_s := run["committed_per_s"]):
        raise P2PLedgerError("no transaction settled in time", code=FELL_BEHIND)
    first, *others = [node["cpu_s"] / node["wall_s"] for node in run["nodes"]]
    cores = {**run["cores"], "validator with the index": first, "other validators": median(others)}
    cores["all processes"] = sum(run["cores"].values()) + first + sum(others)
    figures = sustained_figures(run) | {"index lag (s)": final_lag_s(run["index_lags"], run["plan"]["seconds"])}
    return figures | {f"CPU of {name} (us)": 1e6 * used / settled_per_s for name, used in cores.items()}


def retries(side: Side, rate: int, plan: Mapping[str, Any]) -> Figures:
    settled_per_s = side.run({**plan, "workload": "credit", "arrivals": f"fixed:{rate}"})["committed_per_s"]
    if settled_per_s > 0.95 * rate:
        echo(f"  {rate:,} trades/s were no overload, so this figure is a lower bound: raise --retries")
    return {f"credit trades/s settled of {rate}, with retries": settled_per_s}


def faulty(side: Side, fault: str, rate: int, plan: Mapping[str, Any]) -> Figures:
    """The last validator has the fault, and no clients."""
    plan = {**plan, "gateways": 3}
    if fault == "dead":
        return latency(partial(side.run, kind="outage"), rate, plan, "dead: ")
    *others, slow = validator_names(4)
    delay_ms = fault.removeprefix("line:")
    links = "".join(f'[[links]]\nbetween = ["{slow}", "{other}"]\nlatency_ms = {delay_ms}\n' for other in others)
    return latency(side.run, rate, {**plan, "network": links}, f"{fault}: ")


def overload(side: Side, rates: Sequence[int], plan: Mapping[str, Any]) -> Figures:
    """The best throughput over the offered rates."""
    settled = {}
    for rate in rates:
        settled[rate] = side.run({**plan, "arrivals": f"fixed:{rate}", "warmup_s": 1.0, "limit_s": 1.0})[
            "committed_per_s"
        ]
    if settled[max(rates)] > 0.95 * max(rates):
        echo(f"  {max(rates):,} trades/s were no overload, so this figure is a lower bound: raise --overload")
    return {THROUGHPUT: max(settled.values())}


def pretrade(side: Side, plan: Mapping[str, Any]) -> Figures:
    plan = {**plan, "workload": "credit", "arrivals": "fixed:1000", "gateways": 1}
    checks_s = sorted(side.run(plan, "pretrade")["checks_s"])
    p50_ms, p99_ms = (1000 * percentile(checks_s, share) for share in (0.5, 0.99))
    echo(f"        checks: p50 {p50_ms:.1f} ms, p99 {p99_ms:.1f} ms")
    return {"p50 of pre-trade checks (ms)": p50_ms, PRETRADE: p99_ms}


def broadcast(side: Side, rate: int, mbit: int, plan: Mapping[str, Any]) -> Figures:
    """Bytes and processor time are given for each trade that settled, so an overloaded side shows its waste too."""
    links = f"[network]\nlatency_ms = 15.0\nbandwidth_mbit = {mbit}\n"
    narrow = {"validators": 10, "gateways": 1, "network": links, "limit_s": 2.0}
    run = side.run({**plan, **narrow, "arrivals": f"fixed:{rate}"})
    if not (settled_per_s := run["committed_per_s"]):
        raise P2PLedgerError("no trade settled in time")
    sent_per_s = max(node["bytes_out"] / node["wall_s"] for node in run["nodes"])
    figures = {
        "trades/s settled": settled_per_s,
        "most bytes sent per byte of trades": sent_per_s / settled_per_s / run["transaction_bytes"],
        "CPU per trade (us)": costs_of(run)["cpu_per_trade_us"] or 0.0,
    }
    if (p50_us := histogram_of(run).percentile_us(0.5)) is not None:
        figures["p50 (ms)"] = p50_us / 1000
    return {f"one origin, {rate}/s: {name}": value for name, value in figures.items()}


def plan_of(options: argparse.Namespace, number: int) -> dict[str, Any]:
    """Return the fields that the plans of a round share."""
    parameters = FOUNDED if options.founded else {}
    return {"seconds": options.seconds, "warmup_s": options.warmup, "seed": 1 + number, "parameters": parameters}


def measurements_of(side: Side, plan: Mapping[str, Any], options: argparse.Namespace) -> Iterator[Measurement]:
    """Yield a side's measurements for all rows that alternate."""
    for rate in options.rates:
        yield "latency", f"{rate}/s", partial(latency, side.run, rate, plan)
    short = {**plan, "seconds": options.overload_seconds}
    yield "overload", "overload", partial(overload, side, options.overload, short)
    yield "pretrade", "pre-trade checks", partial(pretrade, side, plan)
    long = {**plan, "seconds": options.warmup + options.long_seconds}
    for rate in options.hold:
        yield "hold", f"hold {rate}/s", partial(hold, side, rate, long)
    for rate in options.market:
        yield (
            "market",
            f"market {rate}/s",
            partial(market, side, rate, options.investors, long, searches=options.search),
        )
    yield "retries", "overload with retries", partial(retries, side, options.retries, long)
    distant = {**plan, "network": placed(in_regions(CONTINENTS), validator_names(4)).to_manifest()}
    yield "continents", "three continents", partial(latency, side.run, options.light, distant, "continents: ")
    adapted = {**plan, "warmup_s": options.adapt, "seconds": options.adapt + options.seconds - options.warmup}
    for fault in options.faults:
        yield "faulty", fault, partial(faulty, side, fault, options.light, adapted)
    many, title = {**plan, "validators": options.validators}, f"{options.validators} validators"
    yield "many", title, partial(latency, side.run, options.light, many, f"{title}: ")
    for rate in options.broadcast:
        yield BROADCAST, f"one origin, {rate}/s", partial(broadcast, side, rate, options.mbit, plan)


def round_of(
    number: int, options: argparse.Namespace, sides: Mapping[str, Side]
) -> Iterator[tuple[str, str, Callable[[], Figures]]]:
    """The runs of one round in their order, as (title, system, measurement)."""
    plan = plan_of(options, number)
    runs: dict[str, dict[str, Callable[[], Figures]]] = {}
    for name, side in sides.items():
        for row, title, measure in measurements_of(side, plan, options):
            if row in options.rows:
                runs.setdefault(title, {})[name] = measure
    if options.cometbft is not None and "latency" in options.rows:
        for rate in options.rates:
            runs[f"{rate}/s"][PEER] = partial(latency, partial(cometbft_run, options.cometbft), rate, plan)
    for title, by_system in runs.items():
        names, first = list(by_system), number % len(by_system)
        for name in names[first:] + names[:first]:
            yield title, name, by_system[name]


def cometbft_run(programs: Path, plan: Mapping[str, Any]) -> dict[str, Any]:
    settings = peer_cometbft.tuned_for(Plan(**plan))
    return peer_cometbft.cometbft_run(settings, Plan(**plan), TRADE_BYTES, programs)


def ratios_of(rounds: Mapping[str, Sequence[Figures]]) -> list[dict[str, Any]]:
    """One row for each figure of the first system and each other system, from the rounds in which both have it."""
    first, *others = rounds
    rows = []
    for figure in dict.fromkeys(name for figures in rounds[first] for name in figures):
        for system in others:
            both = zip(rounds[first], rounds[system], strict=True)
            if pairs := [(one[figure], other[figure]) for one, other in both if figure in one and other.get(figure)]:
                ours, theirs = (median(side) for side in zip(*pairs, strict=True))
                row = {"figure": figure, "against": system, "ours": ours, "theirs": theirs, "ratio": ours / theirs}
                rows.append(row | {"rounds": [one / other for one, other in pairs]})
    return rows


def table_of(rounds: Mapping[str, Sequence[Figures]]) -> str:
    """Return every system's medians. Each system after the first is followed by the first one's ratio to it."""

    def median_text(system: str, figure: str) -> str:
        if not (values := [figures[figure] for figures in rounds[system] if figure in figures]):
            return "-"
        return format(median(values), ",.0f" if median(values) >= 100 else ".3g")

    ratios = {
        (row["against"], row["figure"]): f"{row['ratio']:.2f} ({min(row['rounds']):.2f}-{max(row['rounds']):.2f})"
        for row in ratios_of(rounds)
    }
    first, *others = rounds
    rows = []
    for figure in dict.fromkeys(name for system in rounds.values() for figures in system for name in figures):
        row = [figure, median_text(first, figure)]
        for system in others:
            row += [median_text(system, figure), ratios.get((system, figure), "-")]
        rows.append(row)
    titles = ["figure", first, *(title for system in others for title in (system, "ratio (range)"))]
    return table(titles, rows, right=list(rounds))


def latency_plot(rounds: Mapping[str, Sequence[Figures]], rates: Sequence[int]) -> str:
    """Each system's median latency, with the range over the rounds."""
    lines = []
    for system, figures in rounds.items():
        names = {rate: f"p50 at {rate}/s (ms)" for rate in sorted(rates)}
        found = {rate: ms for rate, name in names.items() if (ms := [one[name] for one in figures if name in one])}
        points = tuple((rate, median(ms)) for rate, ms in found.items())
        lines.append(Line(system, points, tuple(map(min, found.values())), tuple(map(max, found.values()))))
    return plot("Median time until a trade is final", "trades offered per second", "milliseconds", lines)


def compare(options: argparse.Namespace) -> int:
    ours = options.ours or OURS
    sources = {ours: source_of(options.ours) if options.ours else REPOSITORY}
    sources |= {options.name or release: source_of(release) for release in options.release}
    software = {name: core_of(source) for name, source in sources.items()}
    sides = {name: side_of(path) for name, path in sources.items()}
    intervals_ms = {}
    for name, side in sides.items():
        plan = Plan(parameters=side.parameters_of(plan_of(options, 0)))
        intervals_ms[name] = plan.cluster_parameters().block_interval_ms
        echo(f"{name}: rules version {side.rules}, block interval {intervals_ms[name]} ms")
    if options.cometbft is not None:
        options.cometbft, software[PEER] = peer_cometbft.programs_in(options.cometbft)
    options.out.mkdir(parents=True, exist_ok=True)
    machine = describe_machine(options.out)
    rounds: dict[str, list[Figures]] = {name: [{} for _ in range(options.rounds)] for name in software}
    stages: list[dict[str, Any]] = []
    failures: list[str] = []
    begun_s = time.monotonic()

    def attempt(title: str, measure: Callable[[], dict[str, Any]]) -> dict[str, Any]:
        echo(f"{time.monotonic() - begun_s:3.0f} s  {title}")
        try:
            return measure()
        except (P2PLedgerError, subprocess.CalledProcessError) as error:
            failures.append(f"{title}: {error}")
            echo(f"  failed: {error}")
            return {}

    try:
        for number in range(options.rounds):
            for row, system, measure in round_of(number, options, sides):
                rounds[system][number] |= attempt(f"round {number + 1} of {options.rounds}, {row}, {system}", measure)
        for rate in options.rates if "stages" in options.rows else ():
            traced = {**plan_of(options, 0), "arrivals": f"fixed:{rate}", "stages": True}
            stages += stage_rows(f"{rate:,} trades/s", [attempt(f"stages, {rate}/s", partial(sides[ours].run, traced))])
    except KeyboardInterrupt:
        failures.append("interrupted: these results are partial")

    ratios = ratios_of(rounds)
    arguments = {name: value for name, value in vars(options).items() if name not in ("out", "cometbft")}
    values = {"machine": asdict(machine), "software": software, "arguments": arguments, "rounds": rounds}
    values |= {"ratios": ratios, "stages": stages, "failures": failures, "block_interval_ms": intervals_ms}
    (options.out / "comparison.json").write_text(json.dumps(values, indent=2) + "\n", encoding="utf-8")
    if "<svg" in (figure := latency_plot(rounds, options.rates)):
        (options.out / "latency.svg").write_text(standalone_svg(figure), encoding="utf-8")
    if typical := [row for row in stages if row["near"] == "p50"]:
        figure = stages_plot("Where the time of a typical trade goes", typical)
        (options.out / "stages.svg").write_text(standalone_svg(figure), encoding="utf-8")
    print(f"{machine.cpu}, {machine.cores} cores; {OURS} is {machine.commit}")
    print(table_of(rounds), *failures, sep="\n")
    return 1 if failures else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--release", nargs="+", default=["fe8463c5"], help="commits, or source folders with an optimised core in place")
    add("--name", help="of a single release in the table and the plot")
    add("--ours", metavar="RELEASE", help="a commit or folder whose nodes replace this checkout's")
    add("--alone", dest="release", action="store_const", const=[], help="run no release")
    add("--cometbft", nargs="?", const="", metavar="DIR", help="run tuned CometBFT too; DIR has its built programs")
    add("--rows", nargs="+", choices=(*ROWS, *NAMED_ROWS), default=ROWS)
    add("--rounds", type=int, default=3)
    add("--rates", nargs="+", type=int, default=[100, 500], help="trades a second, for latency and stages")
    add("--seconds", type=float, default=6.0, help="of each run, including the warm-up")
    add("--warmup", type=float, default=_WARMUP_S, help="seconds")
    add("--founded", action="store_true", help="use a founded network's block interval and batch delay")
    add("--hold", nargs="+", type=int, default=[4_800], help="trades a second")
    add("--market", nargs="+", type=int, default=[1_000], help="transactions a second")
    add("--search", action="store_true", help="in the row market, search for each side's highest rate")
    add("--investors", type=int, default=10_000, help="in the row market")
    add("--retries", type=int, default=6_000, help="credit trades offered a second")
    add("--long-seconds", type=float, default=300.0, help="of hold, market and retries, after the warm-up")
    add("--light", type=int, default=100, help="trades a second, for continents, faulty and many")
    add("--faults", nargs="+", default=["dead", "line:150"], help="dead, or line:MS in each direction")
    add("--adapt", type=float, default=10.0, help="seconds of warm-up in the row faulty")
    add("--validators", type=int, default=30, help="in the row many")
    add("--overload", nargs="+", type=int, default=[16_000], help="trades offered a second; the best result counts")
    add("--overload-seconds", type=float, default=9.0, help="including one second of warm-up")
    add("--broadcast", nargs="+", type=int, default=[1_400], help="trades offered a second to the one origin")
    add("--mbit", type=int, default=10, help="each validator's uplink in the row broadcast; 0 is unlimited")
    add("--out", type=Path, default=Path("p2pledger-bench") / "against-release")
    options = parser.parse_args()
    names = [options.ours or OURS, PEER, *(options.name or release for release in options.release)]
    if options.rounds < 1 or len(set(names)) < len(names):
        parser.error("--rounds must be positive, and the systems need different names")
    if not all(re.fullmatch(r"dead|line:[1-9][0-9]{0,4}", fault) for fault in options.faults):
        parser.error("a fault is dead or line:MS")
    try:
        for rates, seconds in (
            ([*options.rates, *options.broadcast, options.light], options.seconds),
            (options.overload, options.warmup + options.overload_seconds - 1),
            ([*options.hold, *options.market, options.retries], options.warmup + options.long_seconds),
        ):
            for rate in rates:
                Plan(arrivals=f"fixed:{rate}", seconds=seconds, warmup_s=options.warmup).check()
        return compare(options)
    except (P2PLedgerError, subprocess.CalledProcessError, OSError) as error:
        sys.exit(f"against_release: {error}")
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    run_script(main)
