"""Compares this checkout with a released commit, and optionally with tuned CometBFT, in alternating rounds.

    python benchmarks/against_release.py --cometbft --out comparison
    python benchmarks/against_release.py --rows latency --rates 100 500 2000 5000 --release ../other-checkout
    python benchmarks/against_release.py --rows broadcast --release 8f7fdf91

Each side runs its own generator, nodes and default parameters with four validators, and without tracing. The order of
the systems rotates from round to round. A figure is the median over the rounds, and a ratio divides this checkout's
figure by the other system's. The output folder gets comparison.json with every round's figures, and two SVG plots.

The row ``broadcast`` runs only if it is named. It has ten validators with narrow uplinks, of which one gets all trades.

Exit code 1 if a run failed, gave a wrong result or was interrupted. A missed target is only reported.
"""

from __future__ import annotations

import argparse
import json
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

import peer_cometbft

from p2pledger.cli.output import say, table
from p2pledger.lab.bench.finality import costs_of
from p2pledger.lab.bench.machine import describe_machine
from p2pledger.lab.bench.plots import Line, plot
from p2pledger.lab.bench.report import stages_plot, standalone_svg
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.stages import stage_rows
from p2pledger.lab.bench.tables import histogram_of
from p2pledger.lab.load.generator import percentile
from p2pledger.primitives.errors import P2PLedgerError

REPOSITORY: Final = Path(__file__).resolve().parent.parent
OURS: Final = "this checkout"
PEER: Final = peer_cometbft.TUNED
ROWS: Final = ("latency", "overload", "pretrade", "stages")
BROADCAST: Final = "broadcast"
THROUGHPUT: Final = "most trades/s under overload"
PRETRADE: Final = "p99 of pre-trade checks (ms)"
TARGETS: Final = {
    ("CPU per block at 100/s (ms)", "release"): 1 / 3,
    ("p50 at 100/s (ms)", "release"): 1 / 2,
    ("p50 at 500/s (ms)", "release"): 1 / 2,
    ("p50 at 100/s (ms)", "peer"): 1 / 3,
    ("p50 at 500/s (ms)", "peer"): 1 / 3,
    (THROUGHPUT, "release"): 1.5,
    (PRETRADE, "release"): 1 / 4,
}
"""Ratios to reach: at least so much throughput, and at most so much of everything else."""
_WARMUP_S: Final = 2.0
_TRADE_BYTES: Final = 457
"""The mean size of a trade of the default workload, which CometBFT's transactions are given."""
_RUN_WITHIN_S: Final = 180.0
_PRETRADE_PROGRAM: Final = """
import json, sys, trio
from p2pledger.bench.pretrade import Checker
from p2pledger.bench.settling import Plan, run_plan

class Silent:
    say = show = lambda *_: None

checker = Checker(Plan(**json.load(sys.stdin)["plan"]))
try:
    run = trio.run(run_plan, checker.plan, Silent(), checker.run).values()
except* KeyboardInterrupt:
    sys.exit(130)
if checker.wrong_calls or run["committed"] != run["submitted"]:
    run["faults"] += ("a check was answered wrongly, or a trade did not settle",)
print(json.dumps({"run": {**run, "checks_s": checker.latencies_s}}))
"""
"""Pre-trade checks under load, written with released names so that both sides can run it."""

Figures = dict[str, float]


class Silent:
    def say(self, sentence: str, /) -> None:
        pass

    def show(self, elapsed_s: float, expected_s: float, done: int, /) -> None:
        pass


def source_of(release: str) -> Path:
    """The given folder, or that commit with an optimised core, built once below build/. The tests' builds use -Og."""
    if Path(release).is_dir():
        return Path(release).resolve()
    ask = ["git", "rev-parse", "--verify", "--end-of-options", f"{release}^{{commit}}"]
    commit = subprocess.run(ask, cwd=REPOSITORY, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    kept = REPOSITORY / "build" / "optimised" / commit
    if not kept.exists():
        say(f"building {release}, once")
        kept.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=kept.parent) as folder:
            source = Path(folder) / commit
            source.mkdir()
            packed = subprocess.run(["git", "archive", commit], cwd=REPOSITORY, stdout=subprocess.PIPE, check=True)
            subprocess.run(["tar", "-x"], cwd=source, input=packed.stdout, check=True)
            build = ["env", "P2PLEDGER_REQUIRE_CORE=1", sys.executable, "setup.py", "-q", "build_ext", "--inplace"]
            subprocess.run(build, cwd=source, check=True)
            source.rename(kept)
    return kept


def python_in(source: Path, *arguments: str) -> list[str]:
    """A command whose interpreter imports p2pledger from ``source``, as do the nodes that it starts."""
    return ["env", f"PYTHONPATH={source}", "PYTHONSAFEPATH=1", sys.executable, *arguments]


def core_of(source: Path) -> str:
    """Describe the core. Exit unless it is compiled and from ``source``, since the comparison would mean nothing."""
    program = "from p2pledger import core; print(core.__file__, core.compiled, core.description(), sep='\\n')"
    output = subprocess.run(python_in(source, "-c", program), stdout=subprocess.PIPE, text=True, check=True).stdout
    path, compiled, description = output.splitlines()
    if Path(path).resolve().parent.parent != source or compiled != "True":
        sys.exit(f"against_release: {source} holds no p2pledger with a compiled core")
    return description


def run_in(source: Path, plan: Mapping[str, Any], *program: str) -> dict[str, Any]:
    """One run in a fresh process. The plan has only the fields that differ from that side's defaults."""
    command = python_in(source, *(program or ("-m", "p2pledger.bench.worker")))
    run = fresh_run("settling", plan, Silent(), _RUN_WITHIN_S + 3 * plan.get("seconds", 0), command)
    if run["faults"]:
        raise P2PLedgerError("; ".join(run["faults"]))
    return run


def latency(runner: Callable[[Mapping[str, Any]], dict[str, Any]], rate: int, plan: Mapping[str, Any]) -> Figures:
    run = runner({**plan, "arrivals": f"fixed:{rate}"})
    histogram, costs = histogram_of(run), costs_of(run)
    p50_us, p99_us = (histogram.percentile_us(share) for share in (0.5, 0.99))
    if p50_us is None or p99_us is None or run["rejected"] or costs["cpu_per_block_ms"] is None:
        raise P2PLedgerError(f"only {run['committed']:,} trades settled in time")
    return {
        f"p50 at {rate}/s (ms)": p50_us / 1000,
        f"p99 at {rate}/s (ms)": p99_us / 1000,
        f"CPU per block at {rate}/s (ms)": costs["cpu_per_block_ms"],
        f"cores used at {rate}/s": costs["cores_used"] or 0.0,
    }


def overload(source: Path, rates: Sequence[int], plan: Mapping[str, Any]) -> Figures:
    """The best throughput over the offered rates."""
    settled = {}
    for rate in rates:
        settled[rate] = run_in(source, {**plan, "arrivals": f"fixed:{rate}", "warmup_s": 1.0, "limit_s": 1.0})[
            "committed_per_s"
        ]
    if settled[max(rates)] > 0.95 * max(rates):
        say(f"  {max(rates):,} trades/s were no overload, so this figure is a lower bound: raise --overload")
    return {THROUGHPUT: max(settled.values())}


def pretrade(source: Path, plan: Mapping[str, Any]) -> Figures:
    plan = {**plan, "workload": "credit", "arrivals": "fixed:1000", "gateways": 1}
    checks_s = sorted(run_in(source, plan, "-c", _PRETRADE_PROGRAM)["checks_s"])
    return {PRETRADE: 1000 * percentile(checks_s, 0.99)}


def broadcast(source: Path, rate: int, mbit: int, plan: Mapping[str, Any]) -> Figures:
    """Bytes and processor time are given for each trade that settled, so an overloaded side shows its waste too."""
    links = f"[network]\nlatency_ms = 15.0\nbandwidth_mbit = {mbit}\n"
    narrow = {"validators": 10, "gateways": 1, "network": links, "limit_s": 2.0}
    run = run_in(source, {**plan, **narrow, "arrivals": f"fixed:{rate}"})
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


def round_of(
    number: int, options: argparse.Namespace, sources: Mapping[str, Path]
) -> Iterator[tuple[str, str, Callable[[], Figures]]]:
    """The runs of one round in their order, as (row, system, measurement)."""
    plan = {"seconds": options.seconds, "warmup_s": _WARMUP_S, "seed": 1 + number}

    def rotated(systems: Mapping[str, Any]) -> list[tuple[str, Any]]:
        items = list(systems.items())
        return items[number % len(items) :] + items[: number % len(items)]

    runners = {name: partial(run_in, source) for name, source in sources.items()}
    if options.cometbft is not None:
        runners[PEER] = partial(cometbft_run, options.cometbft)
    for rate in options.rates if "latency" in options.rows else ():
        for name, runner in rotated(runners):
            yield f"{rate}/s", name, partial(latency, runner, rate, plan)
    for name, source in rotated(sources) if "overload" in options.rows else ():
        yield (
            "overload",
            name,
            partial(overload, source, options.overload, {**plan, "seconds": options.overload_seconds}),
        )
    for name, source in rotated(sources) if "pretrade" in options.rows else ():
        yield "pre-trade checks", name, partial(pretrade, source, plan)
    for rate in options.broadcast if BROADCAST in options.rows else ():
        for name, source in rotated(sources):
            yield f"one origin, {rate}/s", name, partial(broadcast, source, rate, options.mbit, plan)


def cometbft_run(programs: Path, plan: Mapping[str, Any]) -> dict[str, Any]:
    return peer_cometbft.cometbft_run(peer_cometbft.SETTINGS[PEER], Plan(**plan), _TRADE_BYTES, programs)


def ratios_of(rounds: Mapping[str, Sequence[Figures]]) -> list[dict[str, Any]]:
    """One row for each figure and other system, from the rounds in which both have it."""
    rows = []
    for figure in dict.fromkeys(name for figures in rounds[OURS] for name in figures):
        for system in (name for name in rounds if name != OURS):
            both = zip(rounds[OURS], rounds[system], strict=True)
            if not (
                pairs := [(one[figure], other[figure]) for one, other in both if figure in one and other.get(figure)]
            ):
                continue
            ours, theirs = (median(side) for side in zip(*pairs, strict=True))
            ratio, target = ours / theirs, TARGETS.get((figure, "peer" if system == PEER else "release"))
            met = None if target is None else ratio >= target if figure == THROUGHPUT else ratio <= target
            each = [one / other for one, other in pairs]
            rows.append(
                {"figure": figure, "against": system, "ours": ours, "theirs": theirs, "ratio": ratio, "rounds": each,
                 "target": target, "met": met}
            )  # fmt: skip
    return rows


def table_of(ratios: Sequence[Mapping[str, Any]]) -> str:
    def number(value: float) -> str:
        return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"

    rows = [
        (row["figure"], number(row["ours"]), row["against"], number(row["theirs"]), f"{row['ratio']:.2f}",
         " ".join(f"{ratio:.2f}" for ratio in row["rounds"]),
         "" if row["target"] is None else f"{row['target']:.2f} {'met' if row['met'] else 'MISSED'}")
        for row in ratios
    ]  # fmt: skip
    titles = ("figure", OURS, "against", "theirs", "ratio", "in each round", "target")
    return table(titles, rows, right=(OURS, "theirs", "ratio"))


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
    sources = {OURS: REPOSITORY, options.name or Path(options.release).name: source_of(options.release)}
    software = {name: core_of(source) for name, source in sources.items()}
    if options.cometbft is not None:
        options.cometbft, software[PEER] = peer_cometbft.programs_in(options.cometbft)
    options.out.mkdir(parents=True, exist_ok=True)
    machine = describe_machine(options.out)
    rounds: dict[str, list[Figures]] = {name: [{} for _ in range(options.rounds)] for name in software}
    stages: list[dict[str, Any]] = []
    failures: list[str] = []
    begun_s = time.monotonic()

    def attempt(title: str, measure: Callable[[], dict[str, Any]]) -> dict[str, Any]:
        say(f"{time.monotonic() - begun_s:3.0f} s  {title}")
        try:
            return measure()
        except (P2PLedgerError, subprocess.CalledProcessError) as error:
            failures.append(f"{title}: {error}")
            say(f"  failed: {error}")
            return {}

    try:
        for number in range(options.rounds):
            for row, system, measure in round_of(number, options, sources):
                rounds[system][number] |= attempt(f"round {number + 1} of {options.rounds}, {row}, {system}", measure)
        for rate in options.rates if "stages" in options.rows else ():
            plan = {"arrivals": f"fixed:{rate}", "seconds": options.seconds, "warmup_s": _WARMUP_S, "stages": True}
            stages += stage_rows(
                f"{rate:,} trades/s", [attempt(f"stages, {rate}/s", partial(run_in, REPOSITORY, plan))]
            )
    except KeyboardInterrupt:
        failures.append("interrupted: these results are partial")

    ratios = ratios_of(rounds)
    arguments = {
        name: getattr(options, name) for name in ("rates", "seconds", "overload", "overload_seconds", BROADCAST, "mbit")
    }
    values = {"machine": asdict(machine), "software": software, "arguments": arguments, "rounds": rounds}
    values |= {"ratios": ratios, "stages": stages, "failures": failures}
    (options.out / "comparison.json").write_text(json.dumps(values, indent=2) + "\n", encoding="utf-8")
    if "<svg" in (figure := latency_plot(rounds, options.rates)):
        (options.out / "latency.svg").write_text(standalone_svg(figure), encoding="utf-8")
    if typical := [row for row in stages if row["near"] == "p50"]:
        figure = stages_plot("Where the time of a typical trade goes", typical)
        (options.out / "stages.svg").write_text(standalone_svg(figure), encoding="utf-8")
    print(f"{machine.cpu}, {machine.cores} cores; {OURS} is {machine.commit}")
    print(table_of(ratios), *failures, sep="\n")
    return 1 if failures else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--release", default="e67925b", help="a commit, or a source folder with its optimised core built in place")
    add("--name", help="of that side in the table and the plot")
    add("--cometbft", nargs="?", const="", metavar="DIR", help="run tuned CometBFT too; DIR has its built programs")
    add("--rows", nargs="+", choices=(*ROWS, BROADCAST), default=ROWS)
    add("--rounds", type=int, default=3)
    add("--rates", nargs="+", type=int, default=[100, 500], help="trades a second, for latency and stages")
    add("--seconds", type=float, default=6.0, help=f"of each run, including {_WARMUP_S:g} of warm-up")
    add("--overload", nargs="+", type=int, default=[16_000], help="trades offered a second; the best result counts")
    add("--overload-seconds", type=float, default=9.0, help="including one second of warm-up")
    add("--broadcast", nargs="+", type=int, default=[1_400], help="trades offered a second to the one origin")
    add("--mbit", type=int, default=10, help="each validator's uplink in the row broadcast; 0 is unlimited")
    add("--out", type=Path, default=Path("p2pledger-bench") / "against-release")
    options = parser.parse_args()
    if options.rounds < 1 or options.name in (OURS, PEER):
        parser.error("--rounds must be positive, and --name must differ from the other systems")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        for rates, seconds in (
            (options.rates + options.broadcast, options.seconds),
            (options.overload, options.overload_seconds),
        ):
            for rate in rates:
                Plan(arrivals=f"fixed:{rate}", seconds=seconds, warmup_s=_WARMUP_S).check()
        return compare(options)
    except (P2PLedgerError, subprocess.CalledProcessError, OSError) as error:
        sys.exit(f"against_release: {error}")
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main())
