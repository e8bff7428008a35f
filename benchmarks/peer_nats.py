"""Latency and rate of ``p2pledger.gossip`` beside nats.py, and its latency while one peer is suspended.

    pip install nats-py                     # and put nats-server on the path; neither is a dependency
    python benchmarks/peer_nats.py
    python benchmarks/peer_nats.py --only trio nats --rate 200 1000 --seconds 120 --burst 0 --rounds 1
    python benchmarks/peer_nats.py --only trio --seconds 0 --baseline FOLDER_OF_ANOTHER_RELEASE
    python benchmarks/peer_nats.py --suspend --only trio --nodes 16 --rate 100 --seconds 20

Each node or client has a process of its own, on loopback. One publishes, and all others subscribe. Gossip nodes find
each other from one seed, and sign and encrypt. NATS runs at its defaults, which do neither, in one more process.

    latency     of each delivery at a fixed rate, from the call of ``publish``. Lateness beyond the timer's 2 ms counts
    rate        messages a second of one burst, until the last subscriber has all of them
    --suspend   compares the latency with that of a run in which the subscriber that has written the most bytes, and so
                relays the most, is suspended as the measurement begins

The rates run in turn on the same nodes. A gossip node's window is full only after a minute. NATS keeps no messages, so
``--nats-seconds`` may shorten its part. The systems never run together, since each would delay the other.

The rounds alternate between the systems, and the figures are their medians. A lost message fails the run.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import ExitStack, asynccontextmanager
from importlib import import_module
from importlib.util import find_spec
from multiprocessing.connection import Connection
from pathlib import Path
from statistics import median, quantiles
from typing import Any, Final

import anyio

from p2pledger import gossip
from p2pledger.lab.bench.interruption import run_script

SYSTEMS: Final = ("trio", "asyncio", "nats")
_TIME: Final = struct.Struct("d")
_TIMER_S: Final = 0.002
_TIMEOUT_S: Final = 60.0
Publish = Callable[[str, bytes], Awaitable[None]]


@asynccontextmanager
async def _connect(system: str, address: str) -> AsyncIterator[tuple[Any, AsyncIterator[Any]]]:
    if system == "nats":
        client = await import_module("nats").connect(f"nats://{address}", no_echo=True, reconnect_time_wait=0.1)
        subscription = await client.subscribe("t")
        await client.flush()
        yield client, subscription.messages
    else:
        async with gossip.listen(peers=[address] if address else [], discover=True) as node:
            await node.wait_for_peers(1 if address else 0)
            yield node, node.subscribe("t")


async def publish_at_rate(publish: Publish, count: int, rate: float, size_bytes: int, topic: str = "t") -> None:
    padding, start_s = os.urandom(size_bytes - _TIME.size), time.monotonic()
    for number in range(count):
        sent_s = start_s
        if rate:
            await anyio.sleep(max(0.0, start_s + number / rate - time.monotonic()))
            sent_s = min(time.monotonic(), start_s + number / rate + _TIMER_S)
        await publish(topic, _TIME.pack(sent_s) + padding)


async def _serve(system: str, address: str, pipe: Connection, size_bytes: int) -> None:
    """Answer each command with the latencies of the received messages, and the bytes written so far."""
    async with _connect(system, address) as (node, messages):
        pipe.send(getattr(node, "address", address))
        while True:
            is_publisher, count, rate = await anyio.to_thread.run_sync(pipe.recv)
            latencies_s: list[float] = []
            if is_publisher:
                await publish_at_rate(node.publish, count, rate, size_bytes)
            while not is_publisher and len(latencies_s) < count:
                [sent_s] = _TIME.unpack_from((await anext(messages)).data)
                latencies_s.append(time.monotonic() - sent_s)
            pipe.send((latencies_s, 0 if system == "nats" else node._driver.transport._sessions.counters.bytes_out))


def _run_node(system: str, *arguments: Any) -> None:
    anyio.run(_serve, system, *arguments, backend="trio" if system in ("trio", "baseline") else "asyncio")


def receive_from(pipe: Connection, timeout_s: float = _TIMEOUT_S) -> Any:
    if not pipe.poll(timeout_s):
        sys.exit("a process has lost messages, or does not answer")
    return pipe.recv()


def start_server(stack: ExitStack) -> str:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    command = ["nats-server", "--addr", "127.0.0.1", "--port", str(port)]
    server = stack.enter_context(subprocess.Popen(command, stderr=subprocess.PIPE, text=True))
    stack.callback(server.kill)
    if not any("Server is ready" in line for line in server.stderr or ()):
        sys.exit("nats-server did not start")
    return f"127.0.0.1:{port}"


def _measure(system: str, options: argparse.Namespace) -> dict[str, float]:
    def run(count: int, rate: float) -> list[float]:
        for pipe in pipes:
            pipe.send((pipe is publisher, count, rate))
        latencies_ms = []
        for pipe in pipes:
            latencies_s, written_bytes[pipe] = receive_from(pipe, _TIMEOUT_S + seconds)
            latencies_ms += [1_000 * each for each in latencies_s]
        return latencies_ms

    def latency(suffix: str) -> dict[str, float]:
        figures: dict[str, float] = {}
        for rate in options.rate if seconds else ():
            latencies_ms, label = run(round(rate * seconds), rate), f"ms at {rate:g}{suffix}"
            cuts = quantiles(latencies_ms, n=100)
            figures |= {f"p50 {label}": cuts[49], f"p99 {label}": cuts[98], f"max {label}": max(latencies_ms)}
        return figures

    seconds = min(options.seconds, options.nats_seconds or options.seconds) if system == "nats" else options.seconds
    pipes: dict[Connection, int] = {}
    written_bytes: dict[Connection, int] = {}
    with ExitStack() as stack:
        if system == "baseline":  # A spawned process takes this path before its imports.
            sys.path.insert(0, str(options.baseline.resolve()))
            stack.callback(sys.path.pop, 0)
        address, context = start_server(stack) if system == "nats" else "", multiprocessing.get_context("spawn")
        for _ in range(options.nodes):
            publisher, far_end = context.Pipe()
            process = context.Process(target=_run_node, args=(system, address, far_end, options.size))
            process.start()
            stack.callback(process.join)
            stack.callback(process.kill)
            assert process.pid is not None
            pipes[publisher], own_address = process.pid, receive_from(publisher)
            address = address or own_address
        time.sleep(1)  # The last nodes find their peers.
        run(round(options.rate[0] * (2 if seconds else 0.5)), options.rate[0])
        figures = latency("")
        if not options.suspend:
            if options.burst:
                figures["a second"] = 1_000 * options.burst / max(run(options.burst, 0))
            return figures
        del written_bytes[publisher]
        os.kill(pipes.pop(max(written_bytes, key=written_bytes.__getitem__)), signal.SIGSTOP)
        return figures | latency(", suspended")


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare p2pledger.gossip with nats.py, with a process for each node.")
    parser.add_argument("--nodes", type=int, default=4)
    parser.add_argument("--size", type=int, default=1_000, help="bytes of a message")
    parser.add_argument("--rate", type=float, nargs="+", default=[200], help="messages a second, for the latency")
    parser.add_argument("--seconds", type=float, default=5, help="duration of each rate; 0 skips the latency")
    parser.add_argument("--nats-seconds", type=float, help="a shorter duration for NATS")
    parser.add_argument("--burst", type=int, default=50_000, help="messages of the burst; 0 skips it")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", nargs="+", choices=SYSTEMS, default=SYSTEMS)
    parser.add_argument("--suspend", action="store_true", help="measure latency with one subscriber suspended")
    parser.add_argument("--baseline", type=Path, help="a built checkout of another release, also run under Trio")
    options = parser.parse_args()
    if options.baseline is not None:
        if not (options.baseline / "p2pledger/gossip.py").exists():
            parser.error(f"{options.baseline} is not a checkout with p2pledger.gossip")
        options.only = [*options.only, "baseline"]
    if "nats" in options.only and not (shutil.which("nats-server") and find_spec("nats")):
        parser.error("install nats-py and nats-server, or pass --only trio asyncio")
    rounds = [{system: _measure(system, options) for system in options.only} for _ in range(options.rounds)]
    print(f"{'':26}" + "".join(f"{system:>12}" for system in options.only))
    for figure in rounds[0][options.only[0]]:
        medians = [median(each[system][figure] for each in rounds) for system in options.only]
        print(f"{figure:26}" + "".join(f"{value:12,.{2 if value < 100 else 0}f}" for value in medians))


if __name__ == "__main__":
    run_script(main)
