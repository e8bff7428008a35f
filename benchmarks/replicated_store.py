"""The writes of ``peer_cometbft.py --store`` on ``examples/key_value_store.py``, through ``p2pledger.replication``.

Four validators are processes of a development cluster. This process has a replica at each of them, with its own party
and its own directory. The replicas take turns to be given a write. Its latency runs from the moment at which it was due
until ``submit`` has returned: the write is signed, final, verified against a certificate and applied. With
``trust_node`` each replica takes its node's word instead, as the application of CometBFT does.
"""

from __future__ import annotations

import json
import random
import runpy
import time
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, Final

import trio

import p2pledger
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.replication import Replica, TimedOut, replicate

WRITE_BYTES: Final = 256
_EXAMPLE: Final = Path(__file__).resolve().parent.parent / "examples" / "key_value_store.py"


def _write(number: int) -> bytes:
    """A key of its own and a value of noise, as CometBFT gets."""
    key = f"{number:011}"
    room = WRITE_BYTES - len(json.dumps(["put", key, ""]))
    return json.dumps(["put", key, random.Random(number).randbytes(room).hex()[:room]]).encode()


async def store_run(plan: Plan, trust_node: bool = False) -> Histogram:
    """Return the latencies after the warm-up. P2PLedgerError unless all replicas end with the same writes."""
    store, latencies = runpy.run_path(str(_EXAMPLE))["Store"], Histogram(round(1_000_000 * plan.limit_s))
    writes = [(due_s, _write(number)) for number, due_s in enumerate(plan.moments())]
    acknowledged: set[str] = set()

    async def write(replica: Replica[Any], data: bytes, due_s: float) -> None:
        try:
            await replica.submit(data, timeout_s=plan.limit_s)
        except TimedOut:
            latencies.add_missing(due_s >= plan.warmup_s)
            return
        if due_s >= plan.warmup_s:
            latencies.add(round(1_000_000 * (time.monotonic() - opened_s - due_s)))
        acknowledged.add(json.loads(data)[1])

    async with p2pledger.Cluster(plan.validators, seed=plan.seed) as cluster, AsyncExitStack() as stack:
        owner, *others = parties = [f"broker-{number + 1}" for number in range(plan.validators)]
        ledgers = [await cluster.ledger(party, node) for party, node in zip(parties, cluster.nodes, strict=True)]
        (await ledgers[0].market.open_channel(owner=owner, channel="store", writers=others)).check()
        replicas = [
            await stack.enter_async_context(
                replicate(
                    ledger,
                    store(),
                    owner=owner,
                    channel="store",
                    by=by,
                    directory=cluster.directory / f"at-{by}",
                    trust_node=trust_node,
                )
            )
            for ledger, by in zip(ledgers, parties, strict=True)
        ]
        opened_s = time.monotonic() + 0.1
        async with trio.open_nursery() as nursery:
            for number, (due_s, data) in enumerate(writes):
                await trio.sleep(max(0, opened_s + due_s - time.monotonic()))
                nursery.start_soon(write, replicas[number % len(replicas)], data, due_s)
        first, *rest = [(await replica.read()).values for replica in replicas]
        if any(values != first for values in rest) or not acknowledged <= first.keys():
            raise P2PLedgerError("the replicas differ, or lack an acknowledged write")
    return latencies
