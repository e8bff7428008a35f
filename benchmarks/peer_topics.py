"""What a heavy topic costs the nodes that do not want it: ``p2pledger.gossip`` beside py-libp2p's gossipsub and NATS.

    pip install libp2p nats-py              # and put nats-server on the path; none is a dependency
    python benchmarks/peer_topics.py
    python benchmarks/peer_topics.py --only gossip --baseline FOLDER_OF_ANOTHER_RELEASE

Each node or client has a process of its own, on loopback. All subscribe to ``alerts``, and two also to ``frames``. One
further node publishes alerts for a while, and then alerts and frames together. Each round draws these three anew.
Gossip nodes find each other from one seed. gossipsub relays a topic only among its subscribers, so its nodes are all
connected, and its limit of ten messages a second is lifted. NATS has one more process, and neither signs nor encrypts.

    alerts      the latency of each delivery at the nodes that neither publish nor want frames
    frames      the latency of each delivery
    moved       the bytes that the frames add on the loopback interface, as a multiple of the bytes that are wanted
    lost        the deliveries that are missing 10 s after the last message was due

It needs Linux, and a loopback interface that nothing else uses. The rounds alternate between the systems, and the
figures are their medians. A loss in our gossip fails the run.
"""

from __future__ import annotations

import argparse
import logging
import multiprocessing
import random
import shutil
import struct
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, ExitStack
from importlib import import_module
from importlib.util import find_spec
from multiprocessing.connection import Connection
from pathlib import Path
from statistics import median, quantiles
from typing import Any, Final

import anyio
from peer_nats import Publish, publish_at_rate, receive_from, start_server

from p2pledger import gossip
from p2pledger.lab.bench.interruption import run_script

SYSTEMS: Final = ("gossip", "libp2p", "nats")
_ALERT_BYTES: Final = 100
_FRAME_SUBSCRIBERS: Final = 2
_LOST_AFTER_S: Final = 10
Receive = Callable[[], Awaitable[Any]]
Connected = tuple[str, Publish, dict[str, Receive]]
"""A node's address, its way to publish, and for each topic its way to get the next message."""


async def _connect_gossip(stack: AsyncExitStack, addresses: list[str], topics: list[str]) -> Connected:
    node = await stack.enter_async_context(gossip.listen(peers=addresses[:1], discover=True))
    return node.address, node.publish, {topic: node.subscribe(topic).receive for topic in topics}


async def _connect_nats(_: AsyncExitStack, addresses: list[str], topics: list[str]) -> Connected:
    client = await import_module("nats").connect(f"nats://{addresses[0]}", no_echo=True)
    messages: dict[str, AsyncIterator[Any]] = {topic: (await client.subscribe(topic)).messages for topic in topics}
    await client.flush()
    return addresses[0], client.publish, {topic: each.__anext__ for topic, each in messages.items()}


async def _connect_libp2p(stack: AsyncExitStack, addresses: list[str], topics: list[str]) -> Connected:
    multiaddr, routing = import_module("multiaddr").Multiaddr, import_module("libp2p.pubsub.gossipsub")
    run_service = import_module("libp2p.tools.anyio_service").background_trio_service
    host = import_module("libp2p").new_host()
    logging.getLogger("libp2p").setLevel(logging.ERROR)  # It warns of each frame that it keeps for a non-subscriber.
    await stack.enter_async_context(host.run(listen_addrs=[multiaddr("/ip4/127.0.0.1/tcp/0")]))
    # The degrees and the heartbeat are those of the specification.
    router = routing.GossipSub([routing.PROTOCOL_ID_V12], 6, 4, 12, heartbeat_interval=1, spam_protection_enabled=False)
    pubsub = import_module("libp2p.pubsub.pubsub").Pubsub(host, router)
    await stack.enter_async_context(run_service(pubsub))
    await stack.enter_async_context(run_service(router))
    await pubsub.wait_until_ready()
    subscriptions = {topic: await pubsub.subscribe(topic) for topic in topics}
    for address in addresses:
        await host.connect(import_module("libp2p.peer.peerinfo").info_from_p2p_addr(multiaddr(address)))
    return str(host.get_addrs()[0]), pubsub.publish, {topic: each.get for topic, each in subscriptions.items()}


_CONNECT: Final = {"libp2p": _connect_libp2p, "nats": _connect_nats}


async def _serve(system: str, addresses: list[str], topics: list[str], pipe: Connection) -> None:
    """Answer each command with the latencies by topic. A node without topics publishes."""

    async def collect(topic: str, count: int, rate: float) -> None:
        with anyio.move_on_after(count / rate + _LOST_AFTER_S):
            for _ in range(count):
                [sent_s] = struct.unpack_from("d", (await receivers[topic]()).data)
                latencies_ms[topic].append(1_000 * (time.monotonic() - sent_s))

    async with AsyncExitStack() as stack:
        address, publish, receivers = await _CONNECT.get(system, _connect_gossip)(stack, addresses, topics)
        pipe.send(address)
        while True:
            loads = await anyio.to_thread.run_sync(pipe.recv)
            latencies_ms: dict[str, list[float]] = {topic: [] for topic in topics}
            async with anyio.create_task_group() as tasks:
                for topic, (count, rate, size_bytes) in loads.items():
                    if not topics:
                        tasks.start_soon(publish_at_rate, publish, count, rate, size_bytes, topic)
                    elif topic in topics:
                        tasks.start_soon(collect, topic, count, rate)
            pipe.send(latencies_ms)


def _run_node(system: str, *arguments: Any) -> None:
    anyio.run(_serve, system, *arguments, backend="asyncio" if system == "nats" else "trio")


def _loopback_bytes() -> int:
    [line] = [each for each in Path("/proc/net/dev").read_text("ascii").splitlines() if each.split()[0] == "lo:"]
    return int(line.split()[1])


def _measure(system: str, options: argparse.Namespace, seed: int) -> dict[str, float]:
    def run(seconds: float, *, has_frames: bool) -> tuple[list[float], list[float], int]:
        loads = {"alerts": (round(options.alert_rate * seconds), options.alert_rate, _ALERT_BYTES)}
        if has_frames:
            loads["frames"] = round(options.frame_rate * seconds), options.frame_rate, options.size
        began_bytes = _loopback_bytes()
        for pipe in [*(each for each in pipes if each is not pipes[publisher]), pipes[publisher]]:
            pipe.send(loads)
        answers = [receive_from(pipe, 60 + seconds) for pipe in pipes]
        alerts_ms = [each for answer in answers if list(answer) == ["alerts"] for each in answer["alerts"]]
        frames_ms = [each for answer in answers for each in answer.get("frames", ())]
        lost.extend(loads[topic][0] - len(answer[topic]) for answer in answers for topic in answer.keys() & loads)
        return alerts_ms, frames_ms, _loopback_bytes() - began_bytes

    publisher, *recorders = random.Random(seed).sample(range(options.nodes), 1 + _FRAME_SUBSCRIBERS)
    pipes: list[Connection] = []
    lost: list[int] = []
    with ExitStack() as stack:
        if system == "baseline":  # A spawned process takes this path before its imports.
            sys.path.insert(0, str(options.baseline.resolve()))
            stack.callback(sys.path.pop, 0)
        addresses, context = [start_server(stack)] if system == "nats" else [], multiprocessing.get_context("spawn")
        for number in range(options.nodes):
            topics = [] if number == publisher else ["alerts", "frames"] if number in recorders else ["alerts"]
            pipe, far_end = context.Pipe()
            process = context.Process(target=_run_node, args=(system, addresses, topics, far_end))
            process.start()
            stack.callback(process.join)
            stack.callback(process.kill)
            pipes.append(pipe)
            addresses.append(receive_from(pipe))
        time.sleep(3)  # The last nodes find their peers.
        run(1, has_frames=True)
        alone_ms, _, alone_bytes = run(options.seconds, has_frames=False)
        alerts_ms, frames_ms, all_bytes = run(options.seconds, has_frames=True)
    if system == "gossip" and sum(lost):
        sys.exit(f"gossip has lost {sum(lost):,} deliveries")
    figures = {"moved / wanted": (all_bytes - alone_bytes) / (len(frames_ms) * options.size), "lost": sum(lost)}
    for name, latencies_ms in ("alerts alone", alone_ms), ("alerts beside frames", alerts_ms), ("frames", frames_ms):
        cuts = quantiles(latencies_ms, n=100)
        figures |= {f"{name}, p50 ms": cuts[49], f"{name}, p99 ms": cuts[98]}
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare what a heavy topic costs in gossip, gossipsub and NATS.")
    parser.add_argument("--nodes", type=int, default=12)
    parser.add_argument("--size", type=int, default=200_000, help="bytes of a frame")
    parser.add_argument("--frame-rate", type=float, default=10, help="frames a second")
    parser.add_argument("--alert-rate", type=float, default=13, help="alerts a second")
    parser.add_argument("--seconds", type=float, default=20, help="duration without frames, and with them")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", nargs="+", choices=SYSTEMS, default=SYSTEMS)
    parser.add_argument("--baseline", type=Path, help="a built checkout of another release")
    options = parser.parse_args()
    if options.baseline is not None:
        if not (options.baseline / "p2pledger/gossip.py").exists():
            parser.error(f"{options.baseline} is not a checkout with p2pledger.gossip")
        options.only = [*options.only, "baseline"]
    if "nats" in options.only and not (shutil.which("nats-server") and find_spec("nats")):
        parser.error("install nats-py and nats-server, or leave nats out with --only")
    if "libp2p" in options.only and not find_spec("libp2p"):
        parser.error("install libp2p, or leave it out with --only")
    rounds = [{system: _measure(system, options, seed) for system in options.only} for seed in range(options.rounds)]
    print(f"{'':30}" + "".join(f"{system:>12}" for system in options.only))
    for figure in rounds[0][options.only[0]]:
        medians = [median(each[system][figure] for each in rounds) for system in options.only]
        print(f"{figure:30}" + "".join(f"{value:12,.2f}" for value in medians))
    moved = [max(each[system]["moved / wanted"] for each in rounds) for system in options.only]
    print(f"{'moved / wanted, worst round':30}" + "".join(f"{value:12,.2f}" for value in moved))


if __name__ == "__main__":
    run_script(main)
