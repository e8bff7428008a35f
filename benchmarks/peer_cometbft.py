"""The load of ``p2pledger bench finality`` on CometBFT, beside ours, in alternating runs.

    python benchmarks/peer_cometbft.py                  # needs go; CometBFT is its public module, and no dependency
    python benchmarks/peer_cometbft.py --arrivals 100 poisson:500 --seconds 15 --rounds 5
    python benchmarks/peer_cometbft.py --tuned-only --programs DIR      # DIR: both programs, built earlier
    python benchmarks/peer_cometbft.py --store          # a replicated key-value store on both sides

As there: four validators on loopback, each a process with its own sockets, databases and write-ahead log on the disk.
Transactions of the size of our trades fall due at the same moments, whatever became of those before them, and nodes
take turns to be given one. Latency runs from the moment at which a transaction was due until its client, here a Go
program, has heard from that node that it is committed.

What CometBFT does not do here: it settles no trade and checks no signature of a client. Its application is the
key-value store that comes with it, where ours is a ledger, with two signatures and two transfers in each transaction.
Nodes talk encrypted and sign their votes, as ours do; sessions with clients are encrypted in ours alone.

It runs with every option at its default; with ``timeout_commit = 0``, so that it does not wait between two blocks; and
*tuned*, where moreover its gossip pauses for 5 ms in the place of 100, and its log tells of errors alone.

The last line is JSON: ``rows`` as ``p2pledger bench finality --json`` has them, each with its ``system``.

With ``--store`` our side is the key-value store of ``replicated_store.py``, and CometBFT is tuned. The rows then have
only latencies, and the exit code is 1 if our median is more than half of CometBFT's for any arrivals.
"""

from __future__ import annotations

import argparse
import ctypes
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict
from operator import itemgetter
from pathlib import Path
from typing import Any, Final

import trio
from peer_links import Delays, Links
from replicated_store import WRITE_BYTES, store_run

from p2pledger.cli.output import echo, listing
from p2pledger.client.access.directory import usage_of
from p2pledger.engine.system import cpu_model
from p2pledger.lab.bench.finality import rows_of
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.machine import commit_of
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.tables import histogram_of
from p2pledger.lab.load.generator import percentile
from p2pledger.primitives.errors import P2PLedgerError

PACKAGE: Final = Path(__file__).parent / "peers" / "cometbft"
MODULE: Final = "github.com/cometbft/cometbft"
BUILT: Final = PACKAGE / "build"
OURS: Final = "p2pledger"
TUNED: Final = "CometBFT, tuned"
SETTINGS: Final[dict[str, dict[str, str]]] = {
    "CometBFT, defaults": {},
    "CometBFT, timeout_commit = 0": {"consensus.timeout_commit": "0s"},
    TUNED: {
        "consensus.timeout_commit": "0s",
        "consensus.peer_gossip_sleep_duration": "5ms",
        "log_level": "error",
    },
}
_LOW_LATENCY: Final = {"consensus.peer_gossip_sleep_duration": "1ms", "p2p.flush_throttle_timeout": "0s"}
_MAX_LOW_LATENCY_PER_S: Final = 500
_END_WITHIN_S: Final = 10.0

Launch = tuple[list[str | Path], dict[str, str]]
"""A command, and its additions to the environment."""


class Steps:
    """Progress of our runs: a line for each step."""

    def echo(self, sentence: str, /) -> None:
        echo(f"  {sentence}")

    def show(self, elapsed_s: float, expected_s: float, done: int, /) -> None:
        pass


def build() -> str:
    """Both programs, and the version of CometBFT. SystemExit where they cannot be had."""
    if shutil.which("go") is None:
        sys.exit("peer_cometbft: go is not installed; CometBFT is built with it (https://go.dev/doc/install)")
    echo("building CometBFT; the first time that takes some minutes")
    command = ["go", "build", "-o", f"{BUILT}/", ".", f"{MODULE}/cmd/cometbft"]
    if subprocess.run(command, cwd=PACKAGE).returncode:
        sys.exit("peer_cometbft: CometBFT was not built, for the reason above; its modules come from go's module proxy")
    return _told("go", "list", "-m", "-f", "{{.Version}}", MODULE)


def programs_in(folder: str) -> tuple[Path, str]:
    """The folder with both programs, and the version of CometBFT. They are built if no folder is given."""
    if not folder:
        return BUILT, build()
    programs = Path(folder).resolve()
    if not all((programs / name).is_file() for name in ("cometbft", "peer_cometbft")):
        sys.exit(f"peer_cometbft: {folder} lacks the programs cometbft and peer_cometbft")
    # `cometbft version` prints a constant that releases do not always update: v0.40.1 says 0.39.0.
    built = re.search(rb"\nmod\t%s\t(v[^\t]+)\t" % re.escape(MODULE.encode()), (programs / "cometbft").read_bytes())
    return programs, built[1].decode() if built else _told(programs / "cometbft", "version")


def _told(*command: str | Path) -> str:
    return subprocess.run(command, cwd=PACKAGE, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket()) for _ in range(count)]
        for each in sockets:
            each.bind(("127.0.0.1", 0))
        return [each.getsockname()[1] for each in sockets]


@contextmanager
def validators(
    count: int,
    settings: Mapping[str, str],
    programs: Path,
    application: Sequence[str | Path] = (),
    links: Links | None = None,
) -> Iterator[tuple[list[int], list[str]]]:
    """Process ids of a new network, and where its nodes listen for clients.

    ``application`` is the command of an ABCI server, which gets the path of its socket.
    """
    with tempfile.TemporaryDirectory(prefix="p2pledger-peer-") as folder:
        program = programs / "cometbft"
        _told(program, "testnet", "--v", str(count), "--o", folder, "--populate-persistent-peers=false")
        homes = [Path(folder) / f"node{number}" for number in range(count)]
        ports = free_ports(2 * count)
        node_ids = [_told(program, "show-node-id", "--home", home) for home in homes]
        routes = (links or Links()).start(ports[:count])
        nodes: dict[Path, Launch] = {}
        servers: dict[Path, Launch] = {}
        for number, home in enumerate(homes):
            if application:
                (home / "abci").mkdir()
                servers[home / "abci"] = [*application, home / "abci/socket"], {}
            peers = [f"{node_id}@127.0.0.1:{port}" for node_id, port in zip(node_ids, routes[number], strict=True)]
            options = {
                "proxy_app": f"unix://{home}/abci/socket" if application else "persistent_kvstore",
                "p2p.laddr": f"tcp://127.0.0.1:{ports[number]}",
                "p2p.persistent_peers": ",".join(peers[:number] + peers[number + 1 :]),
                "p2p.pex": "false",  # Peers would learn each other's own ports, and bypass the links.
                "rpc.laddr": f"tcp://127.0.0.1:{ports[count + number]}",
                **settings,
            }
            environment = {f"CMT_{name.upper().replace('.', '_')}": value for name, value in options.items()}
            nodes[home] = [program, "node", "--home", home], environment
        with start_nodes(servers) as server_pids:
            until_s = time.monotonic() + _END_WITHIN_S  # A node that finds no socket waits three seconds.
            while not all((each / "socket").exists() for each in servers) and time.monotonic() < until_s:
                time.sleep(0.05)
            with start_nodes(nodes) as pids:
                yield pids + server_pids, [f"127.0.0.1:{port}" for port in ports[count:]]


@contextmanager
def start_nodes(nodes: Mapping[Path, Launch]) -> Iterator[list[int]]:
    """Run one process for each folder, and yield their ids. If the client fails, show the logs of ended nodes."""
    with ExitStack() as stack:
        processes = []
        for home, (command, environment) in nodes.items():
            log = stack.enter_context((home / "log").open("wb"))
            process = subprocess.Popen(command, env=os.environ | environment, stdout=log, stderr=log, preexec_fn=_tied)
            stack.callback(_end, process)
            processes.append(process)
        try:
            yield [process.pid for process in processes]
        except subprocess.CalledProcessError:
            for home, process in zip(nodes, processes, strict=True):
                if process.poll() is not None:
                    echo(f"{home.name} ended: {(home / 'log').read_text(errors='replace')[-500:]}")
            raise


def _end(process: subprocess.Popen[Any]) -> None:
    process.terminate()
    try:
        process.wait(_END_WITHIN_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def _tied() -> None:
    """Called in a child: it ends with this script, even if that is killed (``PR_SET_PDEATHSIG``)."""
    ctypes.CDLL(None).prctl(1, signal.SIGKILL)


def _tied_and_ahead() -> None:
    """The same, and it runs before the nodes where that is permitted, as our generator does."""
    _tied()
    with suppress(OSError):
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))


def tuned_for(plan: Plan) -> dict[str, str]:
    """Return CometBFT's best settings for a load. Those with the lowest latency cost more processor time."""
    is_light = len(plan.moments()) <= 1.1 * _MAX_LOW_LATENCY_PER_S * plan.seconds  # Arrivals may be random.
    return SETTINGS[TUNED] | (_LOW_LATENCY if is_light else {})


def cometbft_run(
    settings: Mapping[str, str], plan: Plan, size_bytes: int, programs: Path, delays_ms: Delays = ()
) -> dict[str, Any]:
    """One run, with the values that ``p2pledger bench finality`` makes its rows from."""
    with Links(delays_ms) as links, validators(plan.validators, settings, programs, links=links) as (pids, addresses):
        return run_client(programs / "peer_cometbft", plan, size_bytes, pids, addresses) | {"links": links.stop()}


def run_client(
    program: Path, plan: Plan, size_bytes: int, pids: list[int], addresses: list[str], transactions: Sequence[str] = ()
) -> dict[str, Any]:
    """Load running nodes through a client with the interface of ``peers/cometbft/main.go``, and return the run.

    As in our runs, the first ``plan.gateways`` nodes get the transactions in turn.
    """
    moments = plan.moments()
    with ExitStack() as stack:
        work = {"nodes": addresses[: plan.gateways], "unloaded_nodes": addresses[plan.gateways :]}
        work |= {"moments_s": moments, "size_bytes": size_bytes, "limit_s": plan.limit_s}
        if transactions:
            work["transactions"] = transactions
        command, pipe = [program], subprocess.PIPE
        client = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, preexec_fn=_tied_and_ahead)
        stack.callback(_end, client)
        assert client.stdin is not None
        assert client.stdout is not None
        with client.stdin:
            json.dump(work, client.stdin)
        with client.stdout:
            client.stdout.readline()  # every node has told of a block: the window opens
            time.sleep(plan.warmup_s)
            began_s, before = time.monotonic(), [usage_of(pid).cpu_s for pid in pids]
            time.sleep(plan.seconds - plan.warmup_s)
            took_s, after = time.monotonic() - began_s, [usage_of(pid).cpu_s for pid in pids]
            text = client.stdout.read()
        if client.wait():
            raise subprocess.CalledProcessError(client.returncode, command)
    told = json.loads(text)
    latencies = Histogram(round(1_000_000 * plan.limit_s))
    for due_s, committed_s in zip(moments, told["committed_s"], strict=True):
        if due_s < plan.warmup_s:
            continue
        if committed_s:
            latencies.add(round(1_000_000 * (committed_s - due_s)))
        else:
            latencies.add_missing()
    window_s = plan.seconds - plan.warmup_s
    in_window = sum(plan.warmup_s <= at < plan.seconds for at in told["committed_s"] if at)
    lags_s = sorted(sent_s - due_s for sent_s, due_s in zip(told["sent_s"], moments, strict=True))
    blocks = sum(plan.warmup_s <= at < plan.seconds for at in told["blocks_s"])
    return {
        "plan": asdict(plan),
        "offered_per_s": round(len(latencies) / window_s, 2),
        "committed_per_s": round(in_window / window_s, 2),
        "committed": len(latencies) - latencies.over,
        "rejected": {},
        "timed_out": latencies.over,
        "unfinished": 0,
        "latencies": b64encode(latencies.encode()).decode(),
        "lag_p99_ms": round(1000 * percentile(lags_s, 0.99), 3),
        "nodes": [{"cpu_s": b - a, "wall_s": took_s, "blocks": blocks} for a, b in zip(before, after, strict=True)],
        "faults": [],
    }


def measure(plans: Sequence[Plan], peers: Mapping[str, Mapping[str, str]], programs: Path) -> list[dict[str, Any]]:
    """Every system runs each plan, in alternating runs."""
    runs: dict[str, list[dict[str, Any]]] = {name: [] for name in (OURS, *peers)}
    for number, plan in enumerate(plans, start=1):
        echo(f"{number} of {len(plans)}: {plan.arrivals}, {OURS}")
        runs[OURS].append(fresh_run("settling", asdict(plan), Steps()))
        size_bytes = round(runs[OURS][-1]["transaction_bytes"])
        for name, settings in peers.items():
            echo(f"{number} of {len(plans)}: {plan.arrivals}, {name}, transactions of {size_bytes} bytes")
            runs[name].append(cometbft_run(tuned_for(plan) if name == TUNED else settings, plan, size_bytes, programs))
    each = zip(*(rows_of(runs[name]) for name in runs), strict=True)
    return [{"system": name, **row} for rows in each for name, row in zip(runs, rows, strict=True)]


def measure_stores(plans: Sequence[Plan], programs: Path) -> list[dict[str, Any]]:
    """Both stores run each plan, in alternating runs. ``ratio`` is a median over that of CometBFT."""
    merged: dict[tuple[str, str], Histogram] = {}
    for number, plan in enumerate(plans, start=1):
        echo(f"{number} of {len(plans)}: {plan.arrivals}, writes of {WRITE_BYTES} bytes")
        ours, trusting = trio.run(store_run, plan), trio.run(store_run, plan, True)
        theirs = histogram_of(cometbft_run(tuned_for(plan), plan, WRITE_BYTES, programs))
        for system, latencies in (OURS, ours), (f"{OURS}, trust_node", trusting), (TUNED, theirs):
            merged.setdefault((plan.arrivals, system), Histogram(latencies.limit_us)).merge(latencies)
    rows = []
    for (arrivals, system), each in merged.items():
        own_us, peer_us = each.percentile_us(0.5), merged[arrivals, TUNED].percentile_us(0.5)
        rows.append(
            {"arrivals": arrivals, "system": system, "writes": len(each), "timed_out": each.over}
            | {"p50_ms": each.milliseconds(0.5), "p99_ms": each.milliseconds(0.99)}
            | {"ratio": round(own_us / peer_us, 3) if own_us and peer_us else None}
        )
    return rows


def table(rows: Sequence[Mapping[str, Any]]) -> str:
    def figure(name: str) -> Callable[[Mapping[str, Any]], object]:
        def shown(row: Mapping[str, Any]) -> object:
            value = row[name]
            return "-" if value is None else round(value, 2) if isinstance(value, float) else value

        return shown

    def committed(row: Mapping[str, Any]) -> str:
        due = sum(row[name] for name in ("committed", "rejected", "timed_out", "unfinished"))
        return f"{row['committed']:,} of {due:,}"

    return listing(
        rows,
        ("arrivals", figure("arrivals")),
        ("system", figure("system")),
        (">committed", committed),
        (">p50 ms", figure("p50_ms")),
        (">p99 ms", figure("p99_ms")),
        (">blocks/s", figure("blocks_per_s")),
        (">cores", figure("cores_used")),
        (">lag p99 ms", figure("lag_p99_ms")),
        ("", lambda row: row["faults"] or ("the generator was too late" if row["saturated"] else "")),
    )


def add_plan_options(parser: argparse.ArgumentParser, arrivals: list[str]) -> None:
    parser.add_argument("--arrivals", nargs="+", default=arrivals, metavar="HOW", help="a rate, poisson:R, ...")
    parser.add_argument("--seconds", type=float, default=15.0, help="of each run, warm-up included")
    parser.add_argument("--warmup", type=float, default=3.0, help="seconds at its beginning that do not count")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each system with each arrivals")


def plans_of(options: argparse.Namespace) -> list[Plan]:
    return [
        Plan(arrivals=arrivals, seconds=options.seconds, warmup_s=options.warmup, seed=1 + turn).check()
        for turn in range(options.rounds)
        for arrivals in options.arrivals
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description="The load of p2pledger bench finality on CometBFT, beside ours.")
    add_plan_options(parser, ["100", "500"])
    parser.add_argument("--tuned-only", action="store_true", help="skip CometBFT's two slower settings")
    parser.add_argument("--store", action="store_true", help="compare key-value stores; CometBFT is tuned")
    parser.add_argument("--programs", default="", metavar="DIR", help="use the programs there, and build nothing")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be positive")
    peers = {TUNED: SETTINGS[TUNED]} if options.tuned_only or options.store else SETTINGS
    try:
        plans = plans_of(options)
        programs, version = programs_in(options.programs)
        rows = measure_stores(plans, programs) if options.store else measure(plans, peers, programs)
    except (P2PLedgerError, subprocess.CalledProcessError) as error:
        sys.exit(f"peer_cometbft: {error}")
    except KeyboardInterrupt:
        return 130
    software = {"cometbft": version, "p2pledger": commit_of()}
    print(f"{cpu_model()}, {len(os.sched_getaffinity(0))} cores; CometBFT {version}, p2pledger {software['p2pledger']}")
    print("CometBFT runs its key-value store: it settles no trade and checks no signature of a client.")
    if options.store:
        print(listing(rows, *((">" * (at > 1) + name, itemgetter(name)) for at, name in enumerate(rows[0]))))
    else:
        print(f"Our block interval is {plans[0].cluster_parameters().block_interval_ms} ms.")
        print(table(rows))
    print(json.dumps({"software": software, "settings": peers, "rows": rows}))
    return int(options.store and any(row["system"] == OURS and not 0 < (row["ratio"] or 0) <= 0.5 for row in rows))


if __name__ == "__main__":
    run_script(main)
