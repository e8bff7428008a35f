"""Measures the main tables of docs/operating/performance.md and the README's figures, and writes them there.

    make figures                            # up to two hours on two idle cores
    make figures FIGURES_ARGS='--start-trades 11000 --start-own-sides 1550 --start-market 1500'   # about an hour
    make figures FIGURES_ARGS=--quick       # one short round, which writes copies of the pages under --out
    make figures FIGURES_ARGS='--hold market 1200'    # only say whether this rate holds for five minutes

Each round runs every step once, and every second round reverses their order. A figure is the median of the rounds.
The sustained rates are single runs of five minutes. A run ends as soon as it has clearly failed.
CometBFT takes part if peer_cometbft.py has built it, and PostgreSQL if it is installed.

The results are saved after each step, so --resume repeats only the steps that failed or did not run. A figure without
any result is written as "not measured", so that the tables never mix two machines. Exit code 1 if a step failed.
"""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from functools import cache, partial
from itertools import takewhile
from pathlib import Path
from statistics import median
from typing import Any, Final

import bench_library
import peer_cometbft
from against_release import FOUNDED, REPOSITORY, cometbft_run, core_of, latency, python_in, run_in
from rate_search import search_rate

from p2pledger import core
from p2pledger.cli.output import echo
from p2pledger.cluster.temporary import TemporaryFolder
from p2pledger.lab.bench.core import Amounts, measure
from p2pledger.lab.bench.early_end import FELL_BEHIND
from p2pledger.lab.bench.finality import why_not_sustained
from p2pledger.lab.bench.index_lag import final_lag_s
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.machine import busy_cores, describe_machine
from p2pledger.lab.bench.plots import standalone_svg
from p2pledger.lab.bench.report import stages_plot
from p2pledger.lab.bench.stages import stage_rows
from p2pledger.lab.bench.tables import histogram_of
from p2pledger.primitives.errors import P2PLedgerError

PAGES: Final = ("README.md", "docs/operating/performance.md")
PLOT: Final = "docs/operating/plots/stages.svg"
OURS, PEER = "p2pledger", "CometBFT"
RATES: Final = (100, 500)
MISSING: Final = "not measured"
CORE_ROWS: Final = {
    "transfers verified and executed": ("block", "signatures not seen before"),
    "the same, with signatures already checked": ("block", "signatures checked before"),
    "signatures, in batches of 64": ("signatures", ", 64 signatures, distinct keys"),
    "signatures, in batches of 8,192": ("signatures", ", 8192 signatures, distinct keys"),
    "SHA-256 of 64 bytes": ("hashing", ", 64 B each"),
    "Merkle leaves of 200 bytes": ("merkle", "leaves of 200 B"),
}
"""For each row, the section of ``bench core`` and the end of its figure's description."""
_BLOCK: Final = re.compile(r"(?<=^<!-- figures )(\w+) -->\n.*?(?=^<!-- end of figures -->$)", re.MULTILINE | re.DOTALL)

Values = dict[str, Any]
Runner = Callable[[Mapping[str, Any]], Values]


@dataclass(frozen=True, slots=True)
class Size:
    """The amount of measuring. Lengths of runs include their warm-up, and offers are in trades a second."""

    rounds: int = 3
    latency_s: float = 8.0
    overload_s: float = 6.0
    offers: tuple[int, ...] = (30_000, 60_000, 120_000)
    peer_offers: tuple[int, ...] = (1_500, 3_000, 6_000, 12_000, 24_000)
    probe_s: float = 15.0
    hold_s: float = 300.0
    trade_rates: tuple[int, ...] = (3_000, 4_500, 6_500, 10_000, 15_000, 22_000)
    market_rates: tuple[int, ...] = (450, 650, 1_000, 1_500, 2_200, 3_300, 5_000)
    investors: int = 10_000
    library_s: float = 4.0
    core_rounds: int = 9
    accounts: int = 1_000_000
    side_rates: tuple[int, ...] = (1_000, 1_500, 2_200, 3_300, 5_000, 7_500)


QUICK: Final = Size(1, 5.0, 2.0, (1_000,), (200,), 2.0, 4.0, (500,), (100,), 1_000, 1.0, 1, 10_000, (100,))


@dataclass(slots=True)
class Results:
    """The values of each finished step by its title, and the titles of the steps that failed."""

    setup: Values
    steps: dict[str, Values] = field(default_factory=dict)
    failed: list[str] = field(default_factory=list)

    def each(self, name: str) -> list[Any]:
        return [values[name] for values in self.steps.values() if name in values]

    def text(self, name: str, unit: str = "") -> str:
        """The median over the rounds, to three digits, or two below 10."""
        if not (found := self.each(name)):
            return MISSING
        value = median(found)
        rounded = float(f"{value:.3g}")
        digits = f"{rounded:,.0f}" if rounded >= 100 else f"{value:.1f}" if value >= 1 else f"{value:.2f}"
        return f"{digits} {unit}".strip()

    def ratio(self, name: str, other: str) -> str:
        ours, theirs = self.each(name), self.each(other)
        if not ours or not theirs or not median(theirs):
            return ""
        ratio = median(ours) / median(theirs)
        return f"{ratio:.2f}" if ratio < 1 else f"{ratio:.1f}"


# The steps


def latency_of(system: str, runner: Runner, rate: int, plan: Values) -> Values:
    return {f"{system}: {name}": value for name, value in latency(runner, rate, plan).items()}


def throughput(system: str, runner: Runner, offers: Sequence[int], plan: Values) -> Values:
    """The best throughput over rising offers, up to the first that overloads the system."""
    best = 0.0
    for rate in offers:
        settled = runner({**plan, "arrivals": f"fixed:{rate}", "warmup_s": 1.0, "limit_s": 1.0})["committed_per_s"]
        best = max(best, settled)
        if settled < 0.9 * rate:
            return {f"{system}: throughput": best}
    echo(f"        {system} kept up with {offers[-1]:,} trades a second, so its capacity is not measured")
    return {}


def sustained_plans(size: Size) -> dict[str, Values]:
    founded = {"warmup_s": 2.0, "parameters": FOUNDED}
    return {
        "trades": founded,
        "own-sides": {**founded, "workload": "own-sides"},
        "market": {**founded, "workload": "market", "investors": size.investors},
    }


@contextmanager
def holding_runner(workload: str) -> Iterator[Runner]:
    """A runner that ends a failing run early. It signs plain trades before the window, and once for all its runs."""
    with TemporaryFolder("p2pledger-bench-") as signatures:
        folder = str(signatures.path) if workload == "trades" else ""
        yield partial(run_in, REPOSITORY, ends_early=True, signature_folder=folder)


def hold(runner: Runner, plan: Values, seconds: float, rate: int) -> Values | None:
    """Offer one rate, and print the verdict. Return the settled rate and the latencies, or None if it did not hold."""
    try:
        run = runner({**plan, "arrivals": f"fixed:{rate}", "seconds": plan["warmup_s"] + seconds})
    except P2PLedgerError as error:
        if error.code != FELL_BEHIND:
            raise
        echo(f"        {rate:,} a second for {seconds:g} s: not held, {error.what} (ended early)")
        return None
    p50, p99 = ((histogram_of(run).percentile_us(share) or 0) / 1000 for share in (0.5, 0.99))
    figures = f"{run['committed_per_s']:,.0f} settled a second, p50 {p50:,.0f} ms, p99 {p99:,.0f} ms"
    if lags := run["index_lags"]:
        figures += f", index lag {final_lag_s(lags, run['plan']['seconds']):.1f} s at the end"
        figures += f" and {max(lag_s for _, lag_s in lags):.1f} s at most"
    why = "; ".join(why_not_sustained(run))
    echo(f"        {rate:,} a second for {seconds:g} s: {f'not held, {why}' if why else 'held'} ({figures})")
    return None if why else {"rate": run["committed_per_s"], "p50": p50, "p99": p99}


def sustained(name: str, runner: Runner, rates: Sequence[int], size: Size, plan: Values, guess: int = 0) -> Values:
    """The highest rate found to hold for ``hold_s``, and its latency.

    Short runs rise until one falls behind, and long runs search from the last good one in either direction: one stall
    can fail a short run, and a node slows down as its state grows. A ``guess`` replaces the short runs.
    """
    start = guess or max(takewhile(partial(hold, runner, plan, size.probe_s), rates), default=rates[0])
    long_run = cache(partial(hold, runner, plan, size.hold_s))
    if not (rate := search_rate(long_run, start, is_near=bool(guess))):
        raise P2PLedgerError(f"not even half of {start:,} transactions a second was sustained")
    return {f"{name} {figure}": value for figure, value in long_run(rate).items()}


def search_workload(name: str, rates: Sequence[int], size: Size, guess: int) -> Values:
    with holding_runner(name) as runner:
        return sustained(name, runner, rates, size, sustained_plans(size)[name], guess)


def interfaces() -> Values:
    command = python_in(REPOSITORY, str(REPOSITORY / "benchmarks/bench_interfaces.py"), "--once")
    with tempfile.TemporaryDirectory() as folder:
        return json.loads(subprocess.check_output(command, cwd=folder))


def stages(plan: Values) -> Values:
    runs = {rate: run_in(REPOSITORY, {**plan, "arrivals": f"fixed:{rate}", "stages": True}) for rate in RATES}
    rows = [row for rate, run in runs.items() for row in stage_rows(f"{rate:,} trades/s", [run])]
    return {"stages": [row for row in rows if row["near"] == "p50"]}


def core_rates(size: Size) -> Values:
    values = {}
    for section in dict.fromkeys(section for section, _ in CORE_ROWS.values()):
        for figure in measure(Amounts(size.core_rounds, size.accounts, 1.0), section, [core.level()]):
            for row in (row for row, (_, ending) in CORE_ROWS.items() if figure.what.endswith(ending)):
                values[row] = figure.per_second
                if figure.peers:
                    values[f"{row}: loop"] = 1e9 / figure.peers[0].median_ns
    return values


def steps_of(
    size: Size, cometbft: Path | None, postgres: Path | None, guesses: Mapping[str, int]
) -> Iterator[tuple[str, Callable[[], Values]]]:
    ours = partial(run_in, REPOSITORY)
    systems = [(OURS, ours, size.offers)]
    if cometbft:
        systems.append((PEER, partial(cometbft_run, cometbft), size.peer_offers))
    programs = {row: partial(bench_library.library_rate, REPOSITORY, row) for row in ("trade", "each_of")}
    if postgres:
        programs["PostgreSQL"] = partial(bench_library.postgres_rate, postgres)
    first = {"seconds": size.latency_s, "warmup_s": 2.0}
    for number in range(1, 1 + size.rounds):
        plan, steps = {**first, "seed": number}, {}
        for rate in RATES:
            for system, runner, _ in systems:
                steps[f"{system} at {rate}/s"] = partial(latency_of, system, runner, rate, plan)
        for system, runner, offers in systems:
            overload = {**plan, "seconds": size.overload_s}
            steps[f"{system} under overload"] = partial(throughput, system, runner, offers, overload)
        for row, rate_of in programs.items():
            steps[row] = lambda row=row, rate_of=rate_of: {row: rate_of(size.library_s)}
        steps["FIX and HTTP"] = interfaces
        for title in steps if number % 2 else reversed(steps):
            yield f"round {number}, {title}", steps[title]
    yield "stages", partial(stages, first)
    yield "core", partial(core_rates, size)  # It alternates its own rounds.
    for name, rates in ("trades", size.trade_rates), ("own-sides", size.side_rates), ("market", size.market_rates):
        yield f"sustained {name}", partial(search_workload, name, rates, size, guesses[name])


def run_steps(results: Results, steps: Iterator[tuple[str, Callable[[], Values]]], file: Path) -> None:
    """Run the steps that have no values yet, and save the results after each."""
    begun_s = time.monotonic()
    for title, step in steps:
        if title in results.steps:
            continue
        echo(f"{time.monotonic() - begun_s:4.0f} s  {title}")
        try:
            results.steps[title] = step()
        except Exception as error:
            echo(f"        failed: {error!r}")
            results.failed.append(title)
        file.write_text(json.dumps(asdict(results), indent=2) + "\n", encoding="utf-8")
    echo(f"{time.monotonic() - begun_s:4.0f} s  done")


# The pages


def table(titles: Sequence[str], *rows: Sequence[str], align: str = "--:") -> str:
    lines = [f"| {' | '.join(row)} |".replace("  ", " ") for row in (titles, *rows)]
    return "\n".join([lines[0], "|---|" + f"{align}|" * (len(titles) - 1), *lines[1:]])


def blocks_of(results: Results) -> dict[str, str]:
    """The text between each pair of markers."""
    setup, text = results.setup, results.text
    size, peer = setup["size"], setup["cometbft"]
    machine = f"{setup['cores']} cores of one machine ({setup['cpu']}, CPU level `{setup['level']}`)"
    gaps = f" These steps failed and are left out: {'; '.join(results.failed)}." if results.failed else ""

    def compared(title: str, name: str, unit: str = "ms") -> tuple[str, ...]:
        ours, theirs = f"{OURS}: {name}", f"{PEER}: {name}"
        return (title, text(ours, unit), *([text(theirs, unit), results.ratio(ours, theirs)] if peer else []))

    def beside_peer(name: str, unit: str) -> str:
        return text(f"{OURS}: {name}", unit) + (f"; tuned CometBFT: {text(f'{PEER}: {name}', unit)}" if peer else "")

    def single(title: str, name: str) -> tuple[str, ...]:
        return title, text(f"{name} (ms)", "ms"), text(f"{name}, natively (ms)", "ms"), text(f"{name}, CPU (us)", "us")

    def stream(title: str, name: str) -> tuple[str, ...]:
        return title, "", "", text(f"{name}, CPU (us)", "us")

    def held(title: str, name: str) -> tuple[str, ...]:
        return title, text(f"{name} rate"), text(f"{name} p50", "ms"), text(f"{name} p99", "ms")

    duration = f"{size['hold_s'] / 60:.2g} minutes"
    plot = "\n\n![The stages of a typical trade, from single traced runs](plots/stages.svg)"
    postgres = "one PostgreSQL server, without a replica or signatures, on the same eight accounts"
    return {
        "headline": f"Four validators and their load share {machine}.\n\n"
        + table(
            ("measurement", "result"),
            (f"trades a second that both firms have signed, sustained for {duration}", text("trades rate")),
            ("the same when each firm sends its own side, for its customers", text("own-sides rate")),
            (f"transactions a second of a market's daily mix with an index, sustained for {duration}",
             text("market rate")),
            ("median time to finality at 100 trades a second", beside_peer("p50 at 100/s (ms)", "ms")),
            ("transfers a second that one core verifies and executes, without a network",
             text("transfers verified and executed")),
            align="---",
        ),
        "machine": f"These tables are from one run of p2pledger {setup['version']} under {setup['python']}, "
        f"on {machine}. Each figure is the median of {size['rounds']} alternating rounds "
        f"({size['core_rounds']} for the core, and one for the sustained rates).{gaps}",
        "latency": table(
            ("", OURS, *([f"{PEER} {peer}", "ratio"] if peer else [])),
            *(compared(f"{p} at {rate} trades/s", f"{p} at {rate}/s (ms)") for rate in RATES for p in ("p50", "p99")),
            compared("a validator's CPU time per block at 100 trades/s", "CPU per block at 100/s (ms)"),
            compared("peak trades/s in an overload of seconds", "throughput", ""),
        )
        + (plot if results.each("stages") else ""),
        "sustained": table(
            (f"for {duration}", "rate per second", "p50", "p99"),
            held("plain trades, without an index", "trades"),
            held("own-side trades in customers' accounts, without an index", "own-sides"),
            held(f"transactions of a market of {size['investors']:,} investors, with one index", "market"),
        ),
        "library": table(
            ("", "trades a second"),
            ("`ledger.trade` from 256 tasks", text("trade")),
            ("`ledger.each_of`", text("each_of")),
            *([(postgres, text("PostgreSQL"))] if setup["postgres"] else []),
        ),
        "interfaces": table(
            ("", "median latency", "by the native protocol", "CPU time"),
            single("one FIX order, until it is acknowledged", "one FIX order"),
            stream("a stream of FIX orders that fill", "FIX orders that fill"),
            single("one signed trade by HTTP", "one HTTP trade"),
            stream("signed trades on 32 HTTP connections", "HTTP trades under load"),
        ),
        "core": table(
            ("work", "per second", "times as fast as the loop"),
            *((row, text(row), results.ratio(row, f"{row}: loop")) for row in CORE_ROWS),
        ),
    }  # fmt: skip


def write_pages(results: Results, root: Path) -> None:
    """Write the repository's pages with these results, and the plot, below ``root``."""
    blocks = blocks_of(results)

    def filled(found: re.Match[str]) -> str:
        return f"{found[1]} -->\n\n{blocks[found[1]]}\n\n"

    files = {page: _BLOCK.sub(filled, (REPOSITORY / page).read_text("utf-8")) for page in PAGES}
    for rows in results.each("stages"):
        files[PLOT] = standalone_svg(stages_plot("Where the time of a typical trade goes", rows))
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(content, encoding="utf-8")
        echo(f"wrote {root / name}")


def check_rate(size: Size, workload: str, rate: str, seconds: float | None) -> int:
    plans, seconds = sustained_plans(size), size.hold_s if seconds is None else seconds
    if workload not in plans or not rate.isdecimal() or not int(rate) or not seconds > 0:
        raise P2PLedgerError(f"--hold takes {' or '.join(plans)}, and its rate and --seconds must be positive")
    with holding_runner(workload) as runner:
        return 0 if hold(runner, plans[workload], seconds, int(rate)) else 1


def produce(options: argparse.Namespace) -> int:
    core_of(REPOSITORY)
    size = QUICK if options.quick else Size()
    if options.hold:
        return check_rate(size, *options.hold, options.seconds)
    cometbft, peer, postgres = None, "", None
    if options.cometbft or (peer_cometbft.BUILT / "cometbft").exists():
        cometbft, peer = peer_cometbft.programs_in(options.cometbft or str(peer_cometbft.BUILT))
    else:
        echo("CometBFT is not built, so its column is left out. benchmarks/peer_cometbft.py builds it with Go.")
    try:
        postgres = bench_library.postgres_programs()
    except SystemExit:
        echo("PostgreSQL with pgbench is not installed, so its row is left out.")
    if (busy := busy_cores()) > 0.2:
        echo(f"Other programs use {busy:.1f} cores, which will distort the figures.")
    options.out.mkdir(parents=True, exist_ok=True)
    machine = describe_machine(options.out)
    setup = {name: getattr(machine, name) for name in ("cpu", "cores", "level", "python", "version", "commit")}
    setup |= {"cometbft": peer, "postgres": bool(postgres), "size": json.loads(json.dumps(asdict(size)))}
    results, file = Results(setup), options.out / ("quick.json" if options.quick else "figures.json")
    if options.resume:
        saved = json.loads(file.read_text("utf-8"))
        if saved["setup"] != setup:
            raise P2PLedgerError(f"{file} is from another machine or other software", hint="Leave out --resume")
        results.steps = saved["steps"]
    guesses = {"trades": options.start_trades, "own-sides": options.start_own_sides, "market": options.start_market}
    run_steps(results, steps_of(size, cometbft, postgres, guesses), file)
    write_pages(results, options.out if options.quick else REPOSITORY)
    if results.failed:
        echo(f"--resume repeats the steps that failed: {'; '.join(results.failed)}")
    return 1 if results.failed else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--quick", action="store_true", help="try every step briefly, and leave the pages unchanged")
    add("--resume", action="store_true", help="keep the saved results, and run only the missing steps")
    add("--cometbft", default="", metavar="DIR", help="its built programs, if not in benchmarks/peers/cometbft/build")
    add("--out", type=Path, default=REPOSITORY / "build" / "figures", help="the folder for every round's results")
    add(
        "--hold",
        nargs=2,
        metavar=("WORKLOAD", "RATE"),
        help="only try one rate of trades, own-sides or market; exit code 1 if it fails",
    )
    add("--seconds", type=float, help="the length of the run of --hold")
    for name in "trades", "own-sides", "market":
        add(
            f"--start-{name}", type=int, default=0, metavar="RATE", help="start the search for this sustained rate here"
        )
    options = parser.parse_args()
    if min(options.start_trades, options.start_own_sides, options.start_market) < 0:
        parser.error("a search cannot start at a negative rate")
    if options.seconds is not None and not options.hold:
        parser.error("--seconds needs --hold")
    try:
        return produce(options)
    except (P2PLedgerError, subprocess.CalledProcessError, OSError, json.JSONDecodeError) as error:
        sys.exit(f"figures: {error}")
    except KeyboardInterrupt:
        echo("Interrupted. The pages are unchanged, and --resume continues.")
        return 130


if __name__ == "__main__":
    run_script(main)
