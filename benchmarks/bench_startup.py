"""Measures how long the library and two commands take as whole processes, beside ``import trio`` and a release.

    python benchmarks/bench_startup.py
    python benchmarks/bench_startup.py --release 8f7fdf91

Each side talks to a cluster of four validators that its own source runs. The sides and the commands alternate, after
one round that caches the byte code. A figure is the median over the rounds. A missed target is only reported.
"""

from __future__ import annotations

import argparse
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import Final

from against_release import OURS, REPOSITORY, core_of, python_in, source_of

from p2pledger.cli.output import table

TRIO: Final = "import trio"
IMPORT: Final = "from p2pledger.sync import connect"
MAX_TIMES_TRIO: Final = {IMPORT: 2.5}
MAX_OF_RELEASE: Final = {"holdings": 0.5, "tx trade": 0.5}
_BOND: Final = "CND100000017@CSDC"
_CLUSTER: Final = f"""
import sys
from p2pledger import sync
with sync.Cluster(seed=7, directory=sys.argv[1], opening=False) as cluster:
    ledger = cluster.ledger()
    ledger.do("define", asset="CNY@ICBC", kind="money", decimals=2, issuer="ICBC", name="Yuan").check()
    ledger.do("define", asset="{_BOND}", kind="security", decimals=0, issuer="CSDC", name="Bond").check()
    ledger.do("issue", asset="CNY@ICBC", target="broker-2", amount=1_000_000).check()
    ledger.do("issue", asset="{_BOND}", target="broker-1", amount=1_000_000).check()
    print("ready", flush=True)
    sys.stdin.read()
"""
_TRADE: Final = f"""{IMPORT}
import sys
with connect(sys.argv[1], member="broker-1") as ledger:
    ledger.trade("broker-1", "broker-2", "{_BOND}", 1, price="1.00 CNY@ICBC").check()
"""


@contextmanager
def cluster_of(source: Path) -> Iterator[str]:
    """Run a cluster with two funded brokers, and yield its directory."""
    with tempfile.TemporaryDirectory(prefix="p2pledger-") as folder:
        command = python_in(source, "-c", _CLUSTER, directory := f"{folder}/cluster")
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            if process.stdout is None or not process.stdout.readline():
                sys.exit(f"bench_startup: the cluster of {source} did not start")
            yield directory


def commands_for(directory: str) -> dict[str, list[str]]:
    """Return the interpreter's arguments for each row."""
    trade = ["tx", "trade", "broker-1", "broker-2", _BOND, "1", "CNY@ICBC", "1.00"]
    return {
        TRIO: ["-c", TRIO],
        IMPORT: ["-c", IMPORT],
        "import, connect and trade": ["-c", _TRADE, directory],
        "holdings": ["-m", "p2pledger", "holdings", "broker-1", "--directory", directory],
        "tx trade": ["-m", "p2pledger", *trade, "--directory", directory],
    }


def timed(command: list[str]) -> tuple[float, float]:
    """Return the elapsed and the CPU seconds of a process."""
    cpu_s, begun_s = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]), time.perf_counter()
    subprocess.run(command, capture_output=True, check=True)
    return time.perf_counter() - begun_s, sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - cpu_s


def ratio_text(ratio: float, target: float | None) -> str:
    return f"{ratio:.2f}" + ("" if target is None else f" ({target:g} {'met' if ratio <= target else 'MISSED'})")


def measure(sources: dict[str, Path], rounds: int) -> str:
    runs: defaultdict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)
    with ExitStack() as stack:
        commands = {side: commands_for(stack.enter_context(cluster_of(source))) for side, source in sources.items()}
        for number in range(1 + rounds):
            for row in commands[OURS]:
                for side in sorted(sources, reverse=number % 2 == 1):
                    runs[side, row].append(timed(python_in(sources[side], *commands[side][row])))
    elapsed = {key: median(elapsed_s for elapsed_s, _ in times[1:]) for key, times in runs.items()}
    cpu = {key: median(cpu_s for _, cpu_s in times[1:]) for key, times in runs.items()}
    titles, releases = ["process", "ms", "CPU ms", "times Trio"], [side for side in sources if side != OURS]
    titles += [title for side in releases for title in (f"{side} ms", "its CPU ms", "ratio")]
    rows = []
    for row in commands[OURS]:
        ours = elapsed[OURS, row]
        cells = [row, f"{1000 * ours:.0f}", f"{1000 * cpu[OURS, row]:.0f}"]
        cells.append(ratio_text(ours / elapsed[OURS, TRIO], MAX_TIMES_TRIO.get(row)))
        for side in releases:
            cells += [f"{1000 * elapsed[side, row]:.0f}", f"{1000 * cpu[side, row]:.0f}"]
            cells.append(ratio_text(ours / elapsed[side, row], MAX_OF_RELEASE.get(row)))
        rows.append(cells)
    return table(titles, rows, right=titles[1:])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--release", help="a commit, or a source folder with its core built in place")
    parser.add_argument("--rounds", type=int, default=11)
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be positive")
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    try:
        sources = {OURS: REPOSITORY}
        if options.release:
            sources[Path(options.release).name] = source_of(options.release)
        for side, source in sources.items():
            print(f"{side}: {core_of(source)}")
        print(measure(sources, options.rounds))
    except subprocess.CalledProcessError as error:
        sys.exit(f"bench_startup: {error}\n{(error.stderr or b'').decode()}")
    except OSError as error:
        sys.exit(f"bench_startup: {error}")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
