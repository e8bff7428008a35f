"""Records payments and reads at four validator processes under faults, for check.go (``make linearizability``).

Two accounts pay each other, and often lack the units. A payment is repeated with its key until it has an outcome.
Each reader has its own client, so it cannot learn a height from a payment. A failed read has no effect and is left out.
"""

import argparse
import json
import random
import time
from collections import Counter
from decimal import Decimal
from itertools import cycle
from pathlib import Path

import trio

from p2pledger import Cluster, P2PLedgerError, Reason
from p2pledger.cluster.index_folder import folder_of
from tests.services.web.conftest import served_apart
from tests.services.web.market import BOND

ACCOUNT, OTHER = "broker-1", "broker-2"
OPENING = 50
FAULTS = ("isolate", "kill", "pause", "split", "kill_all")


class Recorder:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.operations, self.errors, self.faults = [], Counter(), Counter()
        self.is_ending = False

    async def repeat(self, call, *arguments):
        """Record calls until one succeeds after the last fault, which shows that this client has recovered."""
        while True:
            await trio.sleep(self.random.uniform(0, 0.2))
            start, is_last = time.monotonic_ns(), self.is_ending
            try:
                kind, value = await call(*arguments)
            except P2PLedgerError as error:
                self.errors[f"{call.__name__}: {error.code}"] += 1
                continue
            self.operations.append({"kind": kind, "value": value, "start": start, "end": time.monotonic_ns()})
            if is_last:
                return

    async def pay(self, ledger):
        amount, key = self.random.randint(1, OPENING), self.random.randbytes(16).hex()
        source, target = self.random.sample((ACCOUNT, OTHER), 2)
        while True:
            try:
                outcome = await ledger.transfer(source, target, BOND, amount, once=key)
            except P2PLedgerError as error:
                self.errors[f"pay: {error.code}"] += 1
                await trio.sleep(0.2)
                continue
            assert outcome.ok or outcome.reason is Reason.INSUFFICIENT_FREE, outcome
            return "paid" if outcome.ok else "refused", amount if target == ACCOUNT else -amount

    async def inject(self, cluster, fault, node):
        self.faults[fault] += 1
        killed = {"kill": [node], "kill_all": cluster.nodes}.get(fault, [])
        for name in killed:
            await cluster.kill(name)
        if fault == "pause":
            cluster.pause(node)
        elif not killed:
            cluster.cut([node] if fault == "isolate" else self.random.sample(cluster.nodes, 2))
        await trio.sleep(1 if killed else self.random.uniform(4, 8))
        cluster.heal()
        async with trio.open_nursery() as nursery:
            for name in killed:
                nursery.start_soon(cluster.restart, name)


async def balance(ledger, account=ACCOUNT):
    return int((await ledger.holdings(account)).get(BOND, 0))


async def ordinary_read(ledger):
    return "ordinary_read", await balance(ledger)


async def barrier_read(ledger):
    await ledger.read_barrier()
    return "barrier_read", await balance(ledger)


async def http_read(web):
    path = f"/api/v1/parties/{ACCOUNT}/positions?consistency=linearizable"
    response, body = await trio.to_thread.run_sync(web.ask, path)
    answer = json.loads(body)
    if response.status != 200:
        assert response.status in (502, 503, 504), answer
        raise P2PLedgerError(answer["detail"], code=answer["code"])
    return "http_read", sum(int(Decimal(line["total"])) for line in answer["lines"] if line["asset"] == BOND)


async def record(seconds, seed):
    recorder = Recorder(seed)
    async with Cluster(4, seed=seed, index=True, overrides={"epoch_blocks": 50}, ready_within_s=240) as cluster:
        ledger = await cluster.ledger(ACCOUNT)
        for account in (ACCOUNT, OTHER):
            (await ledger.transfer(account, "broker-3", BOND, await balance(ledger, account) - OPENING)).check()
        clients = [
            (call, await cluster.ledger(ACCOUNT, node))
            for node in (*cluster.nodes, "")  # A client that names no node fails over.
            for call in (recorder.pay, barrier_read, ordinary_read)
        ]
        for _, client in clients:
            await client.read_barrier(min_height=ledger.client.seen_height)
        with served_apart(cluster.directory) as web, trio.fail_after(seconds + 300):
            async with trio.open_nursery() as nursery:
                for call, client in (*clients, (http_read, web)):
                    nursery.start_soon(recorder.repeat, call, client)
                end_s, faults = trio.current_time() + seconds, cycle(FAULTS)
                node = folder_of(cluster.directory).name  # The first fault hits the node that serves HTTP.
                while trio.current_time() < end_s:
                    await trio.sleep(4)
                    await recorder.inject(cluster, next(faults), node)
                    node = recorder.random.choice(cluster.nodes)
                recorder.is_ending = True
    return recorder


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("history", type=Path)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    result = trio.run(record, options.seconds, options.seed)
    options.history.write_text(json.dumps({"opening": OPENING, "operations": result.operations}))
    print(f"faults: {dict(result.faults)}\nfailed calls: {dict(result.errors)}")
