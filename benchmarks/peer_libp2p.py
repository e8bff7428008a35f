"""The loads of ``p2pledger bench gossip`` on ``p2pledger.gossip`` and on gossipsub of py-libp2p, in one run.

    pip install libp2p                                  # into the environment that has p2pledger; never a dependency
    python benchmarks/peer_libp2p.py
    python benchmarks/peer_libp2p.py --loads 1000@closed:64 100000@fixed:4 --seconds 20 --only tuned trio

N nodes run in one process on loopback, each connected to all others by authenticated and encrypted sessions. They take
turns to publish random bytes through their public interface. A payload counts as delivered when all other nodes have
it. Its latency is that of the last node, from the moment at which it was due, and a payload that does not arrive within
the limit counts as longer than the limit. ``closed:N`` keeps N payloads under way, and ``closed`` one.

    defaults    py-libp2p without optional arguments; the degrees are those of the specification (6, 4 to 12)
    tuned       py-libp2p with everything turned off or enlarged that costs time or messages, signatures included
    trio        p2pledger.gossip at its defaults, with signatures

All settings are printed. The last line is JSON. ``rows`` have size_bytes, nodes, settings, arrivals, offered_per_s,
delivered_per_s, delivered_share, p50_ms, p99_ms (text beyond the limit) and cpu_s, or ``failed`` and the reason.
``ratios`` divide our delivered_per_s by py-libp2p's better one: for each load, and for each side's best load of a size.
"""

from __future__ import annotations

import argparse
import json
import logging
import platform
import random
import sys
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from functools import partial
from hashlib import sha256
from importlib.metadata import version
from itertools import combinations
from typing import Any, Final

import anyio

from p2pledger import gossip
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.load.arrivals import Arrivals

try:
    import multiaddr
    from libp2p import new_host
    from libp2p.crypto.ed25519 import create_new_key_pair
    from libp2p.peer.peerinfo import info_from_p2p_addr
    from libp2p.pubsub import pubsub as pubsub_module
    from libp2p.pubsub.gossipsub import PROTOCOL_ID_V12, GossipSub
    from libp2p.pubsub.pubsub import Pubsub
    from libp2p.pubsub.rpc_queue import RpcQueue
    from libp2p.tools.anyio_service import background_trio_service
except ImportError as missing:
    sys.exit(f"peer_libp2p: {missing}. Install the software that is compared with: pip install libp2p")

TOPIC: Final = "payloads"
DEFAULT_LOADS: Final = ("1000@closed", "1000@closed:16", "1000@closed:1024", "1000@fixed:10", "100000@closed")
OURS: Final = ("trio",)
_NUMBER_BYTES: Final = 8
_MESH_S: Final = 3.0
"""After all know of each other's subscription: a heartbeat or more, in which the mesh is made."""
_CONNECT_WITHIN_S: Final = 60.0
_DEGREES: Final = {"degree": 6, "degree_low": 4, "degree_high": 12}
_QUEUE: Final = 8_192

SETTINGS: Final[dict[str, dict[str, dict[str, Any]]]] = {
    "defaults": {"gossipsub": _DEGREES, "pubsub": {}, "modules": {}},
    "tuned": {
        "gossipsub": {
            # Everybody is pushed to: with fewer links payloads were late by heartbeats, or lost.
            "degree": 7,
            "degree_low": 7,
            "degree_high": 14,
            "heartbeat_interval": 1,
            "adaptive_gossip_enabled": False,
            "spam_protection_enabled": False,
            "eclipse_protection_enabled": False,
            "max_pending_messages_per_peer": _QUEUE,
        },
        "pubsub": {"strict_signing": False, "cache_size": 65_536, "validation_cache_size": 65_536},
        "modules": {"SUBSCRIPTION_CHANNEL_SIZE": _QUEUE, "OutBoundQueueSize": _QUEUE},
    },
}


@contextmanager
def _constants(values: dict[str, Any]) -> Iterator[None]:
    """Constants of its modules that no argument reaches, for as long as one run."""
    before = pubsub_module.SUBSCRIPTION_CHANNEL_SIZE, pubsub_module.RpcQueue
    if values:
        pubsub_module.SUBSCRIPTION_CHANNEL_SIZE = values["SUBSCRIPTION_CHANNEL_SIZE"]
        pubsub_module.RpcQueue = partial(RpcQueue, max_size=values["OutBoundQueueSize"])
    try:
        yield
    finally:
        pubsub_module.SUBSCRIPTION_CHANNEL_SIZE, pubsub_module.RpcQueue = before


@asynccontextmanager
async def _nodes(count: int, settings: dict[str, dict[str, Any]]) -> AsyncIterator[list[Pubsub]]:
    """Nodes that are connected, each with each, and have subscribed."""
    async with AsyncExitStack() as stack:
        hosts, nodes = [], []
        for number in range(count):
            seed = sha256(b"peer_libp2p" + number.to_bytes(4, "big")).digest()
            host = new_host(key_pair=create_new_key_pair(seed))
            await stack.enter_async_context(host.run([multiaddr.Multiaddr("/ip4/127.0.0.1/tcp/0")]))
            router = GossipSub(protocols=[PROTOCOL_ID_V12], **settings["gossipsub"])
            node = Pubsub(host, router, **settings["pubsub"])
            await stack.enter_async_context(background_trio_service(node))
            await stack.enter_async_context(background_trio_service(router))
            await node.wait_until_ready()
            hosts.append(host)
            nodes.append(node)
        with anyio.fail_after(_CONNECT_WITHIN_S):
            for at, host in enumerate(hosts):
                for other in hosts[at + 1 :]:
                    await host.connect(info_from_p2p_addr(other.get_addrs()[0]))
            for node, host in zip(nodes, hosts, strict=True):
                for other in hosts:
                    if other is not host:
                        await node.wait_for_peer(other.get_id(), timeout=_CONNECT_WITHIN_S)
            for node in nodes:
                await node.subscribe(TOPIC)
            for node, host in zip(nodes, hosts, strict=True):
                for other in hosts:
                    if other is not host:
                        await node.wait_for_subscription(other.get_id(), TOPIC, timeout=_CONNECT_WITHIN_S)
        await anyio.sleep(_MESH_S)
        yield nodes


class _Board:
    """What is known of each payload: its hash, how many nodes have it, when the last one got it."""

    def __init__(self, others: int) -> None:
        self.others = others
        self.hashes: list[bytes] = []
        self.counts: list[int] = []
        self.done_s: list[float] = []
        self.delivered = 0
        self.wrong = 0
        self.changed = anyio.Event()

    def publish(self, data: bytes) -> None:
        self.hashes.append(sha256(data).digest())
        self.counts.append(0)
        self.done_s.append(0.0)

    def arrived(self, data: bytes) -> None:
        number = int.from_bytes(data[:_NUMBER_BYTES], "big")
        if number >= len(self.hashes) or sha256(data).digest() != self.hashes[number]:
            self.wrong += 1
            return
        self.counts[number] += 1
        if self.counts[number] == self.others:
            self.done_s[number] = anyio.current_time()
            self.delivered += 1
            self.changed.set()

    async def wait_delivered(self, count: int) -> None:
        while self.delivered < count:
            self.changed = anyio.Event()
            await self.changed.wait()


async def _listen(node: Pubsub, board: _Board) -> None:
    own = node.my_id.to_bytes()
    subscription = node.subscribed_topics_receive[TOPIC]
    while True:
        message = await subscription.get()
        if message.from_id != own:
            board.arrived(message.data)


async def _listen_ours(node: gossip.Node, board: _Board) -> None:
    async for message in node.subscribe(TOPIC):
        board.arrived(message.data)


@asynccontextmanager
async def _our_nodes(count: int) -> AsyncIterator[list[gossip.Node]]:
    async with AsyncExitStack() as stack:
        nodes = [await stack.enter_async_context(gossip.listen()) for _ in range(count)]
        for node, other in combinations(nodes, 2):
            await node.join(other.address)
        yield nodes


def _payload(number: int, size_bytes: int, noise: bytes) -> bytes:
    rest_bytes = size_bytes - _NUMBER_BYTES
    at = number * 7 % 4_096
    return number.to_bytes(_NUMBER_BYTES, "big") + noise[at : at + rest_bytes]


def _first(error: BaseException) -> BaseException:
    return _first(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error


async def _run(name: str, load: str, options: argparse.Namespace) -> dict[str, Any]:
    size, _, arrivals = load.partition("@")
    kind, _, window = arrivals.partition(":")
    size_bytes, is_ours = int(size), name in OURS
    noise = random.Random(1).randbytes(size_bytes + 4_096)
    board = _Board(options.nodes - 1)
    due_s: list[float] = []
    started_s = ended_s = began_cpu_s = cpu_s = 0.0

    async def measure() -> None:
        nonlocal started_s, ended_s, began_cpu_s, cpu_s
        opening = _our_nodes(options.nodes) if is_ours else _nodes(options.nodes, SETTINGS[name])
        async with opening as nodes, anyio.create_task_group() as nursery:
            for node in nodes:
                nursery.start_soon(_listen_ours if is_ours else _listen, node, board)
            await anyio.sleep(0.1)
            began_cpu_s, started_s = time.process_time(), anyio.current_time()

            async def publish(due: float) -> None:
                number = len(due_s)
                due_s.append(due)
                data = _payload(number, size_bytes, noise)
                board.publish(data)
                await nodes[number % len(nodes)].publish(TOPIC, data)

            if kind == "closed":
                allowed = int(window or 1)
                while anyio.current_time() < started_s + options.seconds:
                    await publish(anyio.current_time())
                    if len(due_s) - board.delivered >= allowed:
                        with anyio.move_on_after(options.limit) as waiting:
                            await board.wait_delivered(len(due_s) - allowed + 1)
                        allowed += waiting.cancelled_caught  # A lost payload gives up its place.
            else:
                for moment in Arrivals.parse(arrivals).due_s(options.seconds, 1):
                    await anyio.sleep_until(started_s + moment)
                    await publish(started_s + moment)
            with anyio.move_on_after(options.limit):
                await board.wait_delivered(len(due_s))
            ended_s, cpu_s = anyio.current_time(), time.process_time() - began_cpu_s
            nursery.cancel_scope.cancel()

    with _constants({} if is_ours else SETTINGS[name]["modules"]):
        try:
            await measure()
        except Exception as error:
            # Stopped with messages under way, its services fall over each other: by then everything is counted.
            if is_ours or not ended_s:
                why = " ".join(str(_first(error)).split())
                return {"size_bytes": size_bytes, "settings": name, "arrivals": arrivals, "failed": why}
    latencies = Histogram(round(1_000_000 * options.limit))
    for due, done_s in zip(due_s, board.done_s, strict=True):
        if done_s:
            latencies.add(round(1_000_000 * (done_s - due)))
        else:
            latencies.add_missing()
    # A closed load is measured until its last delivery, so that the wait for a lost payload does not count.
    window_s = max(options.seconds, max(board.done_s) - started_s) if kind == "closed" else options.seconds
    in_window = sum(0 < done_s <= started_s + window_s for done_s in board.done_s)
    return {
        "size_bytes": size_bytes,
        "nodes": options.nodes,
        "settings": name,
        "arrivals": arrivals,
        "offered_per_s": round(len(due_s) / window_s, 2),
        "delivered_per_s": round(in_window / window_s, 2),
        "delivered_share": round(board.delivered / len(due_s), 4),
        "p50_ms": latencies.milliseconds(0.5),
        "p99_ms": latencies.milliseconds(0.99),
        "wrong": board.wrong,
        "cpu_s": round(cpu_s, 2),
    }


def _ratios(rows: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    best: dict[tuple[int, str], dict[str, float]] = {}
    for row in rows:
        side = row["settings"] if row["settings"] in OURS else "libp2p"
        for arrivals in row["arrivals"], "best":
            rates = best.setdefault((row["size_bytes"], arrivals), {})
            rates[side] = max(rates.get(side, 0.0), row.get("delivered_per_s", 0.0))
    return [
        {"size_bytes": size_bytes, "arrivals": arrivals}
        | {name: round(rates[name] / rates["libp2p"], 1) for name in OURS if name in rates}
        for (size_bytes, arrivals), rates in sorted(best.items())
        if rates.get("libp2p")
    ]


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description="Compare p2pledger.gossip with py-libp2p's gossipsub.")
    parser.add_argument("--loads", nargs="+", default=DEFAULT_LOADS, metavar="SIZE@ARRIVALS")
    parser.add_argument("--nodes", type=int, default=8)
    parser.add_argument("--seconds", type=float, default=6.0, help="of each load")
    parser.add_argument("--limit", type=float, default=6.0, help="seconds after which a payload counts as lost")
    parser.add_argument("--only", nargs="+", choices=[*SETTINGS, *OURS], help="these settings and not the others")
    options = parser.parse_args(arguments)
    logging.disable(logging.CRITICAL)  # it warns of each message that it drops; they are counted here
    software = {"libp2p": version("libp2p"), "trio": version("trio"), "python": platform.python_version()}
    names = options.only or [*SETTINGS, *OURS]
    settings = {name: SETTINGS.get(name, {}) for name in names}
    print("software:", json.dumps(software))
    for name in names:
        print(f"settings {name}:", json.dumps(settings[name]))
    rows = []
    for load in options.loads:
        for name in names:
            row = anyio.run(_run, name, load, options, backend="trio")
            rows.append(row)
            print(json.dumps(row), flush=True)
    print(json.dumps({"software": software, "settings": settings, "rows": rows, "ratios": _ratios(rows)}))
    return 0


if __name__ == "__main__":
    sys.exit(main())
