"""Clients transact while nodes, and the clients themselves, are killed: every trade is settled exactly once.

EXACTLY_ONCE='20 100 200' lets 20 clients make 100 trades each, with 200 kills.
"""

import os
import random
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from p2pledger.cluster.local import Cluster
from p2pledger.primitives.names import asset_id
from tests.polling import await_until
from tests.sizes import sized

CLIENTS, TRADES, KILLS = map(int, os.environ.get("EXACTLY_ONCE", sized("4 30 6", full="4 30 12")).split())
BOND = "CND100000017@CSDC"
PROGRAM = """
import sys
from pathlib import Path
import trio
from p2pledger import Transfer
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.primitives.names import asset_id

async def main(directory, name, asset, trades):
    remote = RemoteNetwork(Path(directory))
    people = remote.consortium
    seller, buyer, key = people.account("broker-1"), people.account("broker-2"), people.keypair("broker-1")
    async with remote.connect("broker-1") as client:
        client.keep_outbox(Path(directory) / f"{name}.outbox")
        for number in range(int(trades)):
            operation = Transfer(seller, buyer, asset_id(asset), 1)
            (await client.transact([operation], seller, [key], once=f"{name}-{number}", timeout_s=600)).check()

trio.run(main, *sys.argv[1:])
"""


@pytest.mark.slow
async def test_every_trade_is_settled_exactly_once_whoever_is_killed(tmp_path: Path) -> None:
    dice, directory = random.Random(7), tmp_path / "ledger"

    def started(index: int) -> subprocess.Popen[bytes]:
        arguments = [sys.executable, "-c", PROGRAM, str(directory), f"client-{index}", BOND, str(TRADES)]
        return subprocess.Popen(arguments)

    async with Cluster(4, seed=7, directory=directory) as cluster:
        client, people = await cluster.client("broker-2"), cluster.consortium

        async def held() -> int:
            lines = (await client.holdings(people.account("broker-2"))).lines
            return next(line.free for line in lines if line.asset == asset_id(BOND))

        before = await held()
        clients = [started(index) for index in range(CLIENTS)]
        try:
            for _ in range(KILLS):
                await trio.sleep(dice.uniform(0, 1))
                if dice.random() < 0.5:
                    index = dice.randrange(CLIENTS)
                    clients[index].kill()
                    clients[index].wait()
                    clients[index] = started(index)
                else:
                    name = dice.choice(cluster.nodes)
                    await cluster.kill(name)
                    await trio.sleep(dice.uniform(0, 0.5))
                    await cluster.restart(name)
            codes = [await trio.to_thread.run_sync(one.wait) for one in clients]
        finally:
            for one in clients:
                one.kill()
        assert codes == [0] * CLIENTS
        await client.reconnect()
        # This node may be a little behind those of the clients.
        after = await await_until(held, lambda units: units - before >= CLIENTS * TRADES, interval_s=0.05)
        assert after - before == CLIENTS * TRADES
