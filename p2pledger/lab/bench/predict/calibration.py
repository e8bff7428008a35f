"""Measures what sockets, durable writes and cold caches cost on this machine, with the server's own code."""

from __future__ import annotations

import os
import random
import time
from collections.abc import Iterable, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass, replace
from hashlib import sha256
from pathlib import Path
from statistics import fmean
from typing import Final

import trio

from p2pledger.cluster.temporary import TemporaryFolder
from p2pledger.engine import system
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import VALIDATOR, Event, Received, SessionOpened
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.shaping import Link, LinkShape, Uplink
from p2pledger.engine.network.topology import Topology
from p2pledger.engine.network.transport.poller import Poller
from p2pledger.engine.network.transport.sessions import Sessions
from p2pledger.engine.server.loop.resources import processor_count
from p2pledger.engine.storage.store import Store
from p2pledger.lab.bench.predict.trial import Setup, Silent, Trial
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.sim.timed import Costs, Usage
from p2pledger.primitives.chain.records import BatchRecord, Record, VoteRecord
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair

_PAIR: Final = Setup(2, Topology())
"""The two-validator network on which costs are calibrated. No prediction is checked at this size or on these links."""
_PAIR_RATE: Final = 40
_PAIR_SECONDS: Final = 3.0
_PAIR_WARMUP_S: Final = 1.5
"""The warm-up in seconds. The first blocks import modules and fill caches, which is not part of a wake-up's cost."""
_SHAPE: Final = LinkShape(latency_us=5_000)
_SMALL_BYTES: Final = 200
_LARGE_BYTES: Final = 200_000
_LARGE_COMMITS: Final = 20
_COMMITS_PER_TRANSFER: Final = 10
_BOUNCE_WITHIN_S: Final = 60.0


@dataclass(frozen=True, slots=True)
class _CommitTimes:
    """The mean processor times per commit, and each commit's wait for the disk."""

    commit_us: float
    waits_us: tuple[int, ...]
    transfer_us: float


def local_cores() -> int:
    return processor_count()


def measure_costs(progress: Progress) -> Costs:
    """Measure all costs, in about ten seconds. This starts two validators on loopback."""
    progress.echo("measuring sockets and the disk")
    costs = measure_sockets_and_disk()
    progress.echo("measuring the processor time of two real validators")
    seconds = _PAIR_WARMUP_S + _PAIR_SECONDS
    plan = Plan(arrivals=f"fixed:{_PAIR_RATE}", seconds=seconds, warmup_s=_PAIR_WARMUP_S, validators=2, gateways=2)
    real = fresh_run("settling", asdict(plan), Silent())
    if real["faults"] or not all(node["blocks"] for node in real["nodes"]):
        raise P2PLedgerError("the calibration run failed", why="; ".join(real["faults"]), code="prediction_failed")
    simulated = Trial(_PAIR, costs, Silent(), shared_cores=local_cores()).offer(_PAIR_RATE, _PAIR_SECONDS, 0.0)
    block_us = 1e6 * fmean(node["cpu_s"] / node["blocks"] for node in real["nodes"])
    return replace(costs, cold_factor=cold_factor(block_us * simulated.blocks, simulated.usage))


def cold_factor(real_us: float, simulated: Usage) -> float:
    """Return the factor by which work after a wake-up is slower, because of cold caches.

    It attributes to wake-ups all processor time that a real validator needs beyond the simulated one.
    """
    return 1 + max(0.0, real_us - simulated.work_us) / simulated.cold_us


def measure_sockets_and_disk() -> Costs:
    small_us, large_us = trio.run(_socket_us, _SMALL_BYTES, 1_000), trio.run(_socket_us, _LARGE_BYTES, 60)
    shaped_us = trio.run(_socket_us, _SMALL_BYTES, 100, _SHAPE)
    with TemporaryFolder("p2pledger-predict-") as folder:
        small = _commit_times(folder.path / "small", _recorded_commits())
        large = _commit_times(folder.path / "large", map(_large_commit, range(_LARGE_COMMITS)))

    def per_byte_ns(large_us: float, small_us: float) -> float:
        return max(0.0, 1_000 * (large_us - small_us) / _LARGE_BYTES)

    return Costs(
        socket_us=small_us,
        socket_byte_ns=per_byte_ns(large_us, small_us),
        shaping_us=2 * max(0.0, shaped_us - small_us),
        commit_us=small.commit_us,
        commit_byte_ns=per_byte_ns(large.commit_us, small.commit_us),
        sync_waits_us=small.waits_us,
        sync_byte_ns=per_byte_ns(fmean(large.waits_us), fmean(small.waits_us)),
        transfer_us=small.transfer_us,
        transfer_byte_ns=per_byte_ns(large.transfer_us, small.transfer_us),
    )


async def _socket_us(size_bytes: int, hops: int, shape: LinkShape | None = None) -> float:
    """Bounce one frame between two TLS endpoints. Return half the processor time of one write and its read."""
    keys = sorted((Keypair.from_seed(os.urandom(32)) for _ in range(2)), key=lambda keypair: keypair.public_key)
    times_ns: list[int] = []

    def endpoint(keypair: Keypair, poller: Poller) -> Sessions:
        def write(session: int) -> None:
            sessions.send(session, bytes(size_bytes))
            sessions.flush(session)

        async def deliver(events: Sequence[Event]) -> None:
            for event in events:
                if isinstance(event, SessionOpened) and event.is_dialled:
                    write(event.session)

        def take(events: Sequence[Received]) -> None:
            times_ns.append(time.thread_time_ns())
            write(events[0].session)

        local = LocalIdentity(bytes(32), keypair, VALIDATOR, "calibration")
        sessions = Sessions(local, NodeCertificate.fresh(), admit=lambda _: None, deliver=deliver, log=lambda *_: None)
        sessions.poll_with(poller, take)
        if shape is not None:
            sessions.shape_links(lambda _: Link(shape, Uplink(), random.Random()))
        return sessions

    with closing(Poller()) as poller:
        caller, listener = (endpoint(keypair, poller) for keypair in keys)
        port = await listener.listen("127.0.0.1", 0)
        async with trio.open_nursery() as nursery:
            await nursery.start(listener.run)
            await nursery.start(caller.run)
            caller.set_peers({keys[1].public_key: ("127.0.0.1", port)})
            with trio.move_on_after(_BOUNCE_WITHIN_S):
                while len(times_ns) <= hops:
                    await poller.wait()
                    poller.poll()
            nursery.cancel_scope.cancel()
    if len(times_ns) <= hops:
        raise P2PLedgerError("no session could be measured on loopback", code="prediction_failed")
    return (times_ns[hops] - times_ns[0]) / hops / 2_000


def _recorded_commits() -> list[Sequence[Record]]:
    """Return the commits of one simulated validator, from the genesis on."""
    commits: list[Sequence[Record]] = []
    Trial(_PAIR, Costs(), Silent(), on_commit=commits.append).offer(_PAIR_RATE, 1.5, 0.0)
    return commits


def _large_commit(number: int) -> Sequence[Record]:
    data = os.urandom(_LARGE_BYTES)
    digest = sha256(data).digest()
    return BatchRecord(digest, bytes(32), number, data), VoteRecord(0, number + 1, 1, digest, bytes(_SMALL_BYTES))


def _commit_times(directory: Path, commits: Iterable[Sequence[Record]]) -> _CommitTimes:
    """Append to the record log of a new store, and transfer it now and then, as a server does."""
    used_us, waits_us, transfers_ns = [], [], []
    with (
        Store.open(directory, network_id=bytes(8), node_key=bytes(32), name="calibration", fresh=True) as store,
        closing(system.RunQueueClock()) as run_queue,  # A wait for a core is not the disk's.
    ):
        store.start_log()
        for number, records in enumerate(commits, 1):
            began_ns, processor_ns = time.perf_counter_ns() - run_queue.waited_ns(), time.thread_time_ns()
            store.append(records)
            used_us.append((time.thread_time_ns() - processor_ns) // 1_000)
            waits_us.append(max(0, (time.perf_counter_ns() - run_queue.waited_ns() - began_ns) // 1_000 - used_us[-1]))
            if number % _COMMITS_PER_TRANSFER == 0:
                processor_ns = time.thread_time_ns()
                store.transfer_log()
                transfers_ns.append(time.thread_time_ns() - processor_ns)
    return _CommitTimes(fmean(used_us), tuple(waits_us), sum(transfers_ns) / 1_000 / len(used_us))
