"""The load of ``p2pledger bench finality`` on commonware's Simplex, on CometBFT and on ours, near and over distance.

    python benchmarks/peer_commonware.py                    # needs cargo, go and cc; neither peer is a dependency
    python benchmarks/peer_commonware.py --cometbft DIR     # DIR: the programs that peer_cometbft.py built
    python benchmarks/peer_commonware.py --networks country --arrivals 100 --tune '{"optimistic_views": 0}'
    python benchmarks/peer_commonware.py --networks continents --systems p2pledger release --stages
    TMPDIR=/dev/shm python benchmarks/peer_commonware.py    # without a disk, so that syncs cost nothing

The method is that of ``peer_cometbft.py``: four processes, encrypted and authenticated TCP, Ed25519 votes that are
synced to one disk before they are sent, and equal payload sizes at equal moments. The same links (``peer_links.py``)
delay the traffic between the validators of every system. A client sits beside its validator, and clients submit in
turn. Latency runs from the moment at which a transaction is due until its own validator has reported it as final.

commonware is a library whose engine orders digests. ``peers/commonware`` adds the smallest application that spreads the
payloads and holds them before it votes. It checks no client's signature, executes nothing, has no state root, stores
no block, cannot fetch a missed block, and does not encrypt its client's session. Ours does all of that.

A run of commonware fails unless all validators finalize the same blocks, with every transaction exactly once.
``Config`` in ``peers/commonware/src/validator.rs`` explains the settings. Both peers are tuned. Ours has the defaults
of a local cluster on loopback, and those of a founded network elsewhere.

The output folder gets each run as it ends (runs.jsonl), and the medians as a Markdown table (table.md). The last line
printed is JSON. A row's ``ratio`` is our median latency over that system's, so above 1 ours is slower.
Exit code 1 if a run failed.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import textwrap
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from itertools import product
from pathlib import Path
from statistics import median
from typing import Any, Final

import peer_cometbft
from against_release import (
    CONTINENTS,
    REPOSITORY,
    TRADE_BYTES,
    Side,
    core_of,
    describe_run,
    founded_pace,
    side_of,
    source_of,
)
from peer_cometbft import OURS, Launch, cometbft_run, free_ports, run_client, start_nodes
from peer_links import Delays, Links, build_relay

from p2pledger.cli.measurement.bench_options import warn_if_busy
from p2pledger.cli.output import echo, table
from p2pledger.engine.network.regions import one_way_ms
from p2pledger.engine.system import cpu_model
from p2pledger.lab.bench.finality import costs_of
from p2pledger.lab.bench.histogram import Histogram, ceiling_of
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.machine import commit_of
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.stages import STAGES, stage_rows
from p2pledger.lab.bench.tables import histogram_of, percentile_columns
from p2pledger.primitives.errors import P2PLedgerError

PACKAGE: Final = Path(__file__).resolve().parent / "peers" / "commonware"
RELEASE: Final = "release"
COMMONWARE: Final = "commonware"
COMETBFT: Final = "CometBFT"
SYSTEMS: Final = (OURS, RELEASE, COMMONWARE, COMETBFT)
SETTINGS: Final = {
    "threads": 1,
    "retained_views": 10,
    "stable_leader": True,
    "leader": 0,
    "optimistic_views": 0,
    "idle_ms": 200,
    "wait_for_parent": True,
    "interval_ms": 0,
}
"""commonware's settings with the lowest latency on loopback and two cores. More cores may favour others."""
_PIPELINED: Final = {"optimistic_views": 100, "wait_for_parent": False}
_MAX_UNPACED_PER_S: Final = 100
"""Above this rate, a pipelining leader is paced. Two cores and one disk cannot make a block for each transaction."""
_VALIDATORS: Final = 4
_COLUMNS: Final = {
    "committed_per_s": ("final\nper s", ",.0f"),
    "p50_ms": ("p50\nms", ",.1f"),
    "mean_ms": ("mean\nms", ",.1f"),
    "p99_ms": ("p99\nms", ",.1f"),
    "ratio": ("p50: ours\n/ theirs", ".2f"),
    "cpu_per_block_ms": ("CPU ms\na block", ",.1f"),
    "lag_p99_ms": ("lag\np99 ms", ".1f"),
}
_SUSTAINED_SHARE: Final = 0.95
_WIDTH: Final = 100

Run = dict[str, Any]
Row = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Network:
    """Four validators, of which the first ``clients`` have a client. ``commonware`` overrides ``SETTINGS``."""

    title: str
    delays_ms: Delays
    arrivals: tuple[str, ...]
    commonware: Mapping[str, int]
    clients: int = _VALIDATORS


def equal_delays(delay_ms: float) -> Delays:
    return [[delay_ms] * _VALIDATORS] * _VALIDATORS


def delays_between(regions: Sequence[str]) -> Delays:
    return [[one_way_ms(one, other) for other in regions] for one in regions]


NETWORKS: Final = {
    "loopback": Network("loopback", (), ("100", "500"), {}),
    "city": Network("one city", equal_delays(1), ("100", "500"), {}),
    "country": Network("one country", equal_delays(15), ("100", "500"), _PIPELINED),
    # Each continent has one client. With four clients, the median would fall into the gap between two continents.
    "continents": Network("three continents", delays_between([*CONTINENTS, CONTINENTS[0]]), ("100",), _PIPELINED, 3),
}

System = Callable[[Network, Plan], Run]


@dataclass(frozen=True, slots=True)
class Turn:
    """One system's run of a plan on a network."""

    network: Network
    system: str
    plan: Plan

    def key(self) -> dict[str, Any]:
        """Return the fields that identify this run in runs.jsonl."""
        return {"network": self.network.title, "system": self.system, "plan": asdict(self.plan)}


# --- the systems --------------------------------------------------------------------------------------------------


def build() -> tuple[Path, str]:
    """Return the program and the version of commonware."""
    if shutil.which("cargo") is None:
        sys.exit("peer_commonware: cargo is not installed (https://rustup.rs)")
    echo("building commonware; the first time that takes some minutes")
    command = ["cargo", "build", "--release", "--quiet", "--locked", "--target-dir", "target"]
    subprocess.run(command, cwd=PACKAGE, check=True)
    crate = subprocess.check_output(["cargo", "pkgid", "commonware-consensus"], cwd=PACKAGE, text=True)
    return PACKAGE / "target/release/peer_commonware", crate.strip().rpartition("@")[2]


def commonware_settings(network: Network, plan: Plan) -> dict[str, int]:
    settings = {**SETTINGS, **network.commonware}
    if settings["optimistic_views"] and len(plan.moments()) / plan.seconds > _MAX_UNPACED_PER_S + 1:
        settings["interval_ms"] = 1000 // _MAX_UNPACED_PER_S
    return settings


def run_commonware(program: Path, tuning: Mapping[str, int], network: Network, plan: Plan) -> Run:
    settings = {**commonware_settings(network, plan), **tuning}
    with Links(network.delays_ms) as links, tempfile.TemporaryDirectory(prefix="p2pledger-peer-") as folder:
        ports = free_ports(2 * plan.validators)
        routes = links.start(ports[: plan.validators])
        clients = [f"127.0.0.1:{port}" for port in ports[plan.validators :]]
        nodes: dict[Path, Launch] = {}
        for index, client in enumerate(clients):
            home = Path(folder) / f"node{index}"
            home.mkdir()
            peers = [f"127.0.0.1:{port}" for port in routes[index]]
            config = {"index": index, "peers": peers, "client": client, "folder": str(home), "size_bytes": TRADE_BYTES}
            nodes[home] = [program, json.dumps(config | settings)], {}
        with start_nodes(nodes) as pids:
            return run_client(program, plan, TRADE_BYTES, pids, clients) | {"links": links.stop(), "settings": settings}


def run_cometbft(programs: Path, network: Network, plan: Plan) -> Run:
    settings = peer_cometbft.tuned_for(plan)
    run = cometbft_run(settings, plan, TRADE_BYTES, programs, network.delays_ms)
    return run | {"settings": settings}


def run_ours(side: Side, network: Network, plan: Plan) -> Run:
    founded = founded_pace(side.rules)
    plan = replace(plan, parameters={**side.parameters, **(founded if network.delays_ms else {})})
    pace = {name: getattr(plan.cluster_parameters(), name) for name in founded}
    return side.run(asdict(plan), delays_ms=network.delays_ms) | {"settings": pace}


def build_systems(options: argparse.Namespace) -> tuple[dict[str, System], dict[str, str]]:
    """Return the chosen systems, and their versions."""
    systems: dict[str, System] = {}
    software: dict[str, str] = {}
    for name in [name for name in SYSTEMS if name in (options.systems or SYSTEMS)]:
        if name == COMMONWARE:
            program, software[name] = build()
            systems[name] = partial(run_commonware, program, options.tune)
        elif name == COMETBFT:
            programs, software[name] = peer_cometbft.programs_in(options.cometbft)
            systems[name] = partial(run_cometbft, programs)
        elif name == OURS or options.systems or "loopback" in options.networks:
            source = REPOSITORY if name == OURS else source_of(options.release)
            core_of(source)
            software[name] = commit_of() if name == OURS else options.release
            systems[name] = partial(run_ours, side_of(source))
    return systems, software


# --- the runs -----------------------------------------------------------------------------------------------------


def schedule(options: argparse.Namespace) -> Iterator[Turn]:
    """Yield the runs in their order. The systems alternate, and another one begins in each round."""
    for number, network in product(range(options.rounds), map(NETWORKS.get, options.networks)):
        usual = [name for name in SYSTEMS if name != RELEASE or not network.delays_ms]
        names = options.systems or usual
        first = number % len(names)
        for arrivals in options.arrivals or network.arrivals:
            plan = Plan(arrivals=arrivals, seconds=options.seconds, warmup_s=options.warmup, seed=1 + number)
            plan = replace(plan, gateways=options.clients or network.clients, stages=options.stages).check()
            for name in names[first:] + names[:first]:
                yield Turn(network, name, plan)


def measure(
    turns: Sequence[Turn], systems: Mapping[str, System], path: Path, conditions: Mapping[str, Any]
) -> list[dict[str, Any]]:
    """Make each run that the file lacks, and append it at once. Return a record with ``run`` or ``error`` for each.

    A saved run counts only if it succeeded under the same ``conditions``.
    """
    saved = [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []
    records = []
    for number, turn in enumerate(turns, start=1):
        key = turn.key() | conditions
        record = next((each for each in saved if "run" in each and key.items() <= each.items()), None)
        if record is None:
            echo(f"{number} of {len(turns)}: {turn.network.title}, {turn.plan.arrivals}, {turn.system}")
            record = key | attempt(turn, systems[turn.system])
            with path.open("a") as file:
                file.write(json.dumps(record) + "\n")
        records.append(record)
    return records


def attempt(turn: Turn, system: System) -> dict[str, Any]:
    try:
        run = system(turn.network, turn.plan)
    except (P2PLedgerError, subprocess.CalledProcessError) as error:
        echo(f"        failed: {error}")
        return {"error": str(error)}
    if turn.system not in (OURS, RELEASE):  # A side prints this itself.
        echo(f"        {describe_run(run)}")
    return {"run": run}


# --- the tables ---------------------------------------------------------------------------------------------------


def rows_of(records: Sequence[Mapping[str, Any]]) -> list[Row]:
    """Return a row for each network, arrival pattern and system that has a run."""
    runs: defaultdict[tuple[str, str, str], list[Run]] = defaultdict(list)
    for record in records:
        group = runs[record["network"], record["plan"]["arrivals"], record["system"]]
        if "run" in record:
            group.append(record["run"])
    rows = {key: summarise(group) for key, group in runs.items() if group}
    for (network, arrivals, system), row in rows.items():
        ours = {} if system == OURS else rows.get((network, arrivals, OURS), {})
        for ratio, figure in ("ratio", "p50_ms"), ("mean_ratio", "mean_ms"):
            own_ms, peer_ms = ours.get(figure), row[figure]
            has_ratio = isinstance(own_ms, float) and isinstance(peer_ms, float)
            has_ratio = has_ratio and not row["overloaded"] and not ours["overloaded"]
            row[ratio] = round(own_ms / peer_ms, 3) if has_ratio else None
    return [dict(zip(("network", "arrivals", "system"), key, strict=True)) | row for key, row in rows.items()]


def summarise(runs: Sequence[Run]) -> Row:
    """Return the latencies of all runs together, the medians of their other figures, and the relay's worst."""
    histograms = [histogram_of(run) for run in runs]
    row = percentile_columns(histograms) | {"mean_ms": mean_ms(histograms), "runs": len(runs)}
    figures = [run | costs_of(run) for run in runs]
    for name in "offered_per_s", "committed_per_s", "blocks_per_s", "cores_used", "cpu_per_block_ms", "lag_p99_ms":
        known = [each[name] for each in figures if each[name] is not None]
        row[name] = round(median(known), 2) if known else None
    linked = [run for run in runs if run["links"]]
    # The relay is nearly idle before and after the load, so all its time is charged to the load's seconds.
    row["relay_cores"] = max((round(run["links"]["cpu_s"] / run["plan"]["seconds"], 3) for run in linked), default=None)
    for name in "late_p50_ms", "late_p99_ms":
        row[f"relay_{name}"] = max((run["links"][name] for run in linked), default=None)
    is_behind = row["committed_per_s"] < _SUSTAINED_SHARE * row["offered_per_s"]
    row["overloaded"] = is_behind or any(histogram.over for histogram in histograms)
    stages = next((each for each in stage_rows("", runs) if each["near"] == "p50"), None)
    return row | {"settings": runs[0]["settings"], "stages": stages and {name: stages[f"{name}_ms"] for name in STAGES}}


def mean_ms(histograms: Sequence[Histogram]) -> float | None:
    """Return the mean latency, or None if a transaction timed out."""
    count = sum(map(len, histograms))
    if not count or any(histogram.over for histogram in histograms):
        return None
    total_us = sum(ceiling_of(bucket) * times for each in histograms for bucket, times in each.counts.items())
    return round(total_us / count / 1000, 3)


def format_cell(value: float | str | None, spec: str) -> str:
    """Format a figure. A percentile beyond the timeout is text already."""
    return format(value, spec) if isinstance(value, int | float) else value or "-"


def print_rows(rows: Sequence[Row]) -> None:
    titles = [title for title, _ in _COLUMNS.values()]
    lines = [
        [row["network"], row["arrivals"], row["system"] + "*" * row["overloaded"]]
        + [format_cell(row[name], spec) for name, (_, spec) in _COLUMNS.items()]
        for row in rows
    ]
    print(table(["network", "arrivals", "system", *titles], lines, right=titles))
    if traced := [row for row in rows if row["stages"]]:
        lines = [
            [row["network"], row["arrivals"], row["system"], *(f"{ms:.1f}" for ms in row["stages"].values())]
            for row in traced
        ]
        print("\nStages near the median, in ms:")
        print(table(["network", "arrivals", "system", *STAGES], lines, right=STAGES))
    for note in notes_of(rows):
        print(textwrap.fill(note, _WIDTH))
    print("Neither peer settles a trade or checks a client's signature.")
    print("commonware's application executes nothing and stores no block.")


def notes_of(rows: Sequence[Row]) -> Iterator[str]:
    if any(row["overloaded"] for row in rows):
        yield "A system with * was overloaded: its latency grows with the length of the run, so it has no ratio."
    intervals = {row["network"]: row["settings"]["block_interval_ms"] for row in rows if row["system"] == OURS}
    if intervals:
        listed = ", ".join(f"{interval_ms} ms ({network})" for network, interval_ms in intervals.items())
        yield f"{OURS} has its default settings, with a block interval of {listed}."
    if linked := [row for row in rows if row["relay_cores"] is not None]:
        cores, p50_ms, p99_ms = (
            max(row[f"relay_{name}"] for row in linked) for name in ("cores", "late_p50_ms", "late_p99_ms")
        )
        added = f"{p50_ms:.2f} ms to a delay at the median and {p99_ms:.2f} ms at p99"
        yield f"At worst, the relay used {cores:.2f} cores, and added {added}."


def markdown_of(rows: Sequence[Row]) -> str:
    """Return the medians, with a line for each network and load. Our ratio follows each other system's median."""
    systems = [name for name in SYSTEMS if any(row["system"] == name for row in rows)]
    cells: defaultdict[tuple[str, str], dict[str, str]] = defaultdict(dict)
    for row in rows:
        text = f"{format_cell(row['p50_ms'], ',.1f')} ms" + "*" * row["overloaded"]
        cells[row["network"], row["arrivals"]][row["system"]] = text + (
            f" ({row['ratio']:.2f})" if row["ratio"] else ""
        )
    lines = [f"| network | trades/s | {' | '.join(systems)} |", "|---|--:|" + "--:|" * len(systems)]
    for key, found in cells.items():
        lines.append(f"| {' | '.join([*key, *(found.get(name, '') for name in systems)])} |")
    return "\n".join([*lines, "", *notes_of(rows), ""])


# --- the command --------------------------------------------------------------------------------------------------


def parse_settings(text: str) -> dict[str, int]:
    try:
        settings = {} | json.loads(text)
        is_typed = all(type(value) is type(SETTINGS.get(name)) and value >= 0 for name, value in settings.items())
        if is_typed and settings.get("leader", 0) < _VALIDATORS:
            return settings
    except TypeError, ValueError:
        pass
    raise argparse.ArgumentTypeError(f"expected a part of\n{json.dumps(SETTINGS, indent=2)}")


def parse_options(arguments: Sequence[str] | None = None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description="Finality on commonware's Simplex and on CometBFT, beside ours.")
    peer_cometbft.add_plan_options(parser, [])
    parser.set_defaults(seconds=23.0)
    add = parser.add_argument
    add("--networks", nargs="+", choices=NETWORKS, default=list(NETWORKS))
    add("--systems", nargs="+", choices=SYSTEMS, help="by default all, with the release only on loopback")
    add("--clients", type=int, choices=range(1, 1 + _VALIDATORS), help="how many validators have a client")
    add("--release", default="fe8463c5", help="a commit, or a source folder with an optimised core; by default 0.7.0")
    add("--cometbft", default="", metavar="DIR", help="its programs, built earlier")
    add("--tune", type=parse_settings, default="{}", metavar="JSON", help="settings of commonware")
    add("--stages", action="store_true", help="trace our runs, and split their latency into stages")
    add("--out", type=Path, default=Path("p2pledger-bench") / "peers", metavar="DIR")
    add("--resume", action="store_true", help="keep the runs in DIR, and make only the missing ones")
    options = parser.parse_args(arguments)
    if options.rounds < 1:
        parser.error("--rounds must be positive")
    return options


def main() -> int:
    options = parse_options()
    path = options.out / "runs.jsonl"
    if path.exists() and not options.resume:
        sys.exit(f"peer_commonware: {path} holds earlier runs; add --resume, or choose another --out")
    try:
        turns = list(schedule(options))
        systems, software = build_systems(options)
        if any(turn.network.delays_ms for turn in turns):
            build_relay()
        options.out.mkdir(parents=True, exist_ok=True)
        warn_if_busy()
        records = measure(turns, systems, path, {"software": software, "tune": options.tune})
        rows = rows_of(records)
        (options.out / "table.md").write_text(markdown_of(rows))
    except (P2PLedgerError, subprocess.CalledProcessError, OSError) as error:
        sys.exit(f"peer_commonware: {error}")
    except KeyboardInterrupt:
        return 130
    print(f"{cpu_model()}, {len(os.sched_getaffinity(0))} cores")
    print(textwrap.fill(", ".join(f"{name} {version}" for name, version in software.items()), _WIDTH))
    print_rows(rows)
    failures = [record for record in records if "error" in record]
    for record in failures:
        print(f"Failed: {record['network']}, {record['plan']['arrivals']}, {record['system']}: {record['error']}")
    print(json.dumps({"software": software, "rows": rows, "failures": len(failures)}))
    return 1 if failures else 0


if __name__ == "__main__":
    run_script(main)
