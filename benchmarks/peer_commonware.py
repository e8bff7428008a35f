"""The load of ``p2pledger bench finality`` on commonware's Simplex, on CometBFT and on ours, in alternating runs.

    python benchmarks/peer_commonware.py                    # needs cargo and go; neither peer is a dependency
    python benchmarks/peer_commonware.py --cometbft DIR     # DIR: the programs that peer_cometbft.py built
    python benchmarks/peer_commonware.py --arrivals 100 --tune '{"threads": 2, "idle_ms": 0}'
    TMPDIR=/dev/shm python benchmarks/peer_commonware.py    # without a disk, so that syncs cost nothing

The method is that of ``peer_cometbft.py``: four processes, encrypted and authenticated TCP on loopback, Ed25519 votes
that are synced to one disk before they are sent, and equal payload sizes at equal moments. A late generator's lag
counts as latency. CometBFT is tuned.

commonware is a library whose engine orders digests. ``peers/commonware`` adds the smallest application that spreads the
payloads and holds them before it votes. It checks no client's signature, executes nothing, has no state root, stores
no block, cannot fetch a missed block, and does not encrypt its client's session. Ours does all of that. Ours has no
stable leader, no votes ahead of a parent's notarisation, and no threshold certificates (unused here).

A run of commonware fails unless all validators finalize the same blocks, with every transaction exactly once.
``Config`` in ``peers/commonware/src/validator.rs`` explains the settings.

The last line is JSON. A row's ``ratio`` is our median latency over that system's, so above 1 ours is slower.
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
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

import peer_cometbft
from peer_cometbft import OURS, TUNED, Launch, Steps, cometbft_run, free_ports, run_client, start_nodes

from p2pledger.cli.measurement.bench_options import warn_if_busy
from p2pledger.cli.output import say, table
from p2pledger.lab.bench.finality import costs_of
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.machine import commit_of, cpu_model
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.tables import histogram_of, percentile_columns
from p2pledger.primitives.errors import P2PLedgerError

PACKAGE: Final = Path(__file__).resolve().parent / "peers" / "commonware"
SETTINGS: Final = {
    "threads": 1,
    "retained_views": 10,
    "stable_leader": True,
    "optimistic_views": 0,
    "idle_ms": 200,
    "wait_for_parent": True,
}
"""The settings with the lowest latency on two cores. More cores or distant validators may favour others."""
_COLUMNS: Final = {
    "committed_per_s": ("final\nper s", ",.0f"),
    "p50_ms": ("p50\nms", ",.1f"),
    "p99_ms": ("p99\nms", ",.1f"),
    "ratio": ("p50: ours\n/ theirs", ".2f"),
    "cpu_per_block_ms": ("CPU ms\na block", ",.1f"),
    "lag_p99_ms": ("lag\np99 ms", ".1f"),
}
_SUSTAINED_SHARE: Final = 0.95
_WIDTH: Final = 80

Run = dict[str, Any]


class WrappedSteps(Steps):
    def say(self, sentence: str, /) -> None:
        say(textwrap.fill(sentence, _WIDTH, initial_indent="  ", subsequent_indent="  "))


def build() -> tuple[Path, str]:
    """Return the program and the version of commonware."""
    if shutil.which("cargo") is None:
        sys.exit("peer_commonware: cargo is not installed (https://rustup.rs)")
    say("building commonware; the first time that takes some minutes")
    command = ["cargo", "build", "--release", "--quiet", "--locked", "--target-dir", "target"]
    subprocess.run(command, cwd=PACKAGE, check=True)
    crate = subprocess.check_output(["cargo", "pkgid", "commonware-consensus"], cwd=PACKAGE, text=True)
    return PACKAGE / "target/release/peer_commonware", crate.strip().rpartition("@")[2]


def commonware_run(settings: Mapping[str, object], plan: Plan, size_bytes: int, program: Path) -> Run:
    addresses = [f"127.0.0.1:{port}" for port in free_ports(2 * plan.validators)]
    peers, clients = addresses[: plan.validators], addresses[plan.validators :]
    with tempfile.TemporaryDirectory(prefix="p2pledger-peer-") as folder:
        nodes: dict[Path, Launch] = {}
        for index, client in enumerate(clients):
            home = Path(folder) / f"node{index}"
            home.mkdir()
            config = {"index": index, "peers": peers, "client": client, "folder": str(home), "size_bytes": size_bytes}
            nodes[home] = [program, json.dumps({**config, **settings})], {}
        with start_nodes(nodes) as pids:
            return run_client(program, plan, size_bytes, pids, clients)


def measure(plans: Sequence[Plan], peers: Mapping[str, Callable[[Plan, int], Run]]) -> list[dict[str, Any]]:
    """Run each plan on every system. Return a row for each arrival pattern and system."""
    runs: defaultdict[tuple[str, str], list[Run]] = defaultdict(list)
    for number, plan in enumerate(plans, start=1):
        say(f"{number} of {len(plans)}: {plan.arrivals}, {OURS}")
        ours = fresh_run("settling", asdict(plan), WrappedSteps())
        if ours["faults"]:
            sys.exit(f"peer_commonware: our run was incorrect: {ours['faults'][0]}")
        runs[plan.arrivals, OURS].append(ours)
        size_bytes = round(ours["transaction_bytes"])
        for system, run_peer in peers.items():
            say(f"{number} of {len(plans)}: {plan.arrivals}, {system}, transactions of {size_bytes} bytes")
            runs[plan.arrivals, system].append(run_peer(plan, size_bytes))
    rows = {key: {"arrivals": key[0], "system": key[1]} | summarise(group) for key, group in runs.items()}
    for (arrivals, system), row in rows.items():
        own_ms, peer_ms = rows[arrivals, OURS]["p50_ms"], row["p50_ms"]
        has_ratio = system != OURS and isinstance(own_ms, float) and isinstance(peer_ms, float)
        row["ratio"] = round(own_ms / peer_ms, 3) if has_ratio else None
    return list(rows.values())


def summarise(runs: Sequence[Run]) -> dict[str, Any]:
    """Return the percentiles of all runs together, and the medians of their other figures."""
    histograms = [histogram_of(run) for run in runs]
    row = percentile_columns(histograms)
    figures = [run | costs_of(run) for run in runs]
    for name in "offered_per_s", "committed_per_s", "blocks_per_s", "cores_used", "cpu_per_block_ms", "lag_p99_ms":
        known = [each[name] for each in figures if each[name] is not None]
        row[name] = round(median(known), 2) if known else None
    is_behind = row["committed_per_s"] < _SUSTAINED_SHARE * row["offered_per_s"]
    return row | {"overloaded": is_behind or any(histogram.over for histogram in histograms)}


def format_cell(value: float | str | None, spec: str) -> str:
    """Format a figure. A percentile beyond the timeout is text already."""
    return format(value, spec) if isinstance(value, int | float) else value or "-"


def print_rows(rows: Sequence[Mapping[str, Any]]) -> None:
    titles = [title for title, _ in _COLUMNS.values()]
    lines = [
        [row["arrivals"], row["system"] + "*" * row["overloaded"]]
        + [format_cell(row[name], spec) for name, (_, spec) in _COLUMNS.items()]
        for row in rows
    ]
    print(table(["arrivals", "system", *titles], lines, right=titles))
    if any(row["overloaded"] for row in rows):
        print("* Overloaded: its latency grows with the length of the run.")
    print("Neither peer settles a trade or checks a client's signature.")
    print("commonware's application executes nothing and stores no block.")


def parse_settings(text: str) -> dict[str, int]:
    try:
        settings = SETTINGS | json.loads(text)
        if all(type(value) is type(SETTINGS.get(name)) and value >= 0 for name, value in settings.items()):
            return settings
    except (TypeError, ValueError):
        pass
    raise argparse.ArgumentTypeError(f"expected a part of\n{json.dumps(SETTINGS, indent=2)}")


def main() -> int:
    parser = argparse.ArgumentParser(description="Finality on commonware's Simplex and on CometBFT, beside ours.")
    peer_cometbft.add_plan_options(parser, ["100", "500", "2000"])
    parser.add_argument("--cometbft", default="", metavar="DIR", help="its programs, built earlier")
    parser.add_argument("--tune", type=parse_settings, default="{}", metavar="JSON", help="settings of commonware")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be positive")
    settings = {"commonware": options.tune, "CometBFT": peer_cometbft.SETTINGS[TUNED]}
    software = {OURS: commit_of()}
    try:
        plans = peer_cometbft.plans_of(options)
        programs, software["CometBFT"] = peer_cometbft.programs_in(options.cometbft)
        program, software["commonware"] = build()
        warn_if_busy()
        peers = {
            "commonware": partial(commonware_run, settings["commonware"], program=program),
            "CometBFT": partial(cometbft_run, settings["CometBFT"], programs=programs),
        }
        rows = measure(plans, peers)
    except (P2PLedgerError, subprocess.CalledProcessError) as error:
        sys.exit(f"peer_commonware: {error}")
    except KeyboardInterrupt:
        return 130
    print(f"{cpu_model()}, {len(os.sched_getaffinity(0))} cores")
    print(textwrap.fill(", ".join(f"{name} {version}" for name, version in software.items()), _WIDTH))
    interval_ms = plans[0].cluster_parameters().block_interval_ms
    print(f"Our block interval is {interval_ms} ms; the peers have none.")
    print_rows(rows)
    print(json.dumps({"software": software, "settings": settings, "block_interval_ms": interval_ms, "rows": rows}))
    return 0


if __name__ == "__main__":
    run_script(main)
