"""A node of 0.7.0 takes part in a network whose validators send large batches in pieces."""

import subprocess
import sys
from pathlib import Path

import pytest
import trio

from p2pledger.cluster.local import Cluster
from p2pledger.lab.load.cluster_queries import open_world
from tests.released.history import RELEASED, REPOSITORY, environment_of, program_of
from tests.released.mixed_network import BROKERS, SEED, TIMEOUT_S, Gateway, Market, check, program_that_runs

VALIDATORS = 8
BURST = 600

# With so long a timeout, a slow machine causes no retransmission.
MAKE_A_NETWORK = f"""
import sys, trio
from p2pledger import Cluster, Parameters

async def main():
    parameters = Parameters(view_timeout_ms=60_000, view_timeout_cap_ms=60_000)
    made = {{"seed": {SEED}, "brokers": {len(BROKERS)}, "parameters": parameters, "processes": False}}
    async with Cluster({VALIDATORS}, directory=sys.argv[1], opening=False, **made):
        pass

trio.run(main)
"""


@pytest.mark.slow
async def test_a_released_node_follows_and_feeds_a_network_that_sends_pieces(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def use(program: Path) -> None:
        for name, value in environment_of(program).items():
            monkeypatch.setenv(name, value)  # the nodes inherit it

    earlier = await trio.to_thread.run_sync(program_of, RELEASED[-1])
    use(earlier)
    await trio.run_process([sys.executable, "-c", MAKE_A_NETWORK, str(tmp_path / "network")], stdin=subprocess.DEVNULL)
    use(REPOSITORY)
    async with Cluster(directory=tmp_path / "network", ready_within_s=TIMEOUT_S) as cluster:
        maker, *relays, old = cluster.nodes
        await cluster.stop(old)
        use(earlier)
        await cluster.restart(old)
        programs = [program_that_runs(node.process.pid) for node in cluster.ps() if node.process is not None]
        assert programs == [REPOSITORY] * (VALIDATORS - 1) + [earlier]
        market = Market(cluster, 2 * BURST)
        await open_world(cluster, market.world, timeout_s=TIMEOUT_S)

        before = {name: (await cluster.node(name).stats()).bytes_out for name in relays}
        size_bytes = await settle_a_burst(market, maker)
        await check(market)
        # Each piece was forwarded to five others. The votes are far less.
        forwarded = [(await cluster.node(name).stats()).bytes_out - before[name] for name in relays]
        assert sum(forwarded) > 3 * size_bytes

        await settle_a_burst(market, old)
        await check(market)
        for name in cluster.nodes:
            assert "unknown_message" not in cluster.log_path(name).read_text(encoding="utf-8")


async def settle_a_burst(market: Market, node: str) -> int:
    """Submit many trades at once to one node, and return their size."""
    async with market.cluster.connect(BROKERS[0], node) as client:
        valid_until = (await client.status()).final_height + 1_000
        orders = [market.desk.sign(next(market.trades), valid_until) for _ in range(BURST)]
        market.orders += orders
        gateway = Gateway(client, market.told)
        codes, _ = await gateway.submit([order.data for order in orders])
        assert not any(codes)
        with trio.fail_after(TIMEOUT_S):
            while len(market.told) < len(market.orders):
                await gateway.next_outcomes()
    for order in orders:
        market.books.settle(order.trade)
    return sum(len(order.data) for order in orders)
