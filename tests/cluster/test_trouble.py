"""What is wrong with the nodes reaches the program that waits for them."""

import resource
from pathlib import Path

import pytest
import trio

import p2pledger
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.node import NodeFailed
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import TimedOut
from tests.polling import await_until
from tests.sizes import sized

CANNOT_WRITE = r"(chain|votes)\.db(-records)? cannot be read or written"
GIFT = ("broker-1", "broker-2", "CND100000017@CSDC", 1)


async def until_it_starts(cluster: Cluster, name: str) -> None:
    await await_until(lambda: cluster.node(name).state, lambda state: state == "starting", interval_s=0.01)


@pytest.mark.slow
async def test_a_program_hears_that_the_nodes_cannot_write(tmp_path: Path) -> None:
    async with (
        Cluster(sized(2, full=4), seed=7, directory=tmp_path / "ledger") as cluster,
        p2pledger.connect(cluster.directory, member="broker-2") as other,
    ):
        ledger = await cluster.ledger("broker-1")
        (await ledger.transfer(*GIFT)).check()
        for node in cluster.ps():
            assert node.process is not None
            resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (0, 0))  # No file may grow: a full disk.
        while any(node.state != "failed" for node in cluster.ps()):
            with pytest.raises(TimedOut):
                await ledger.transfer(*GIFT, timeout_s=1)
        for one in (ledger, other):
            with pytest.raises(TimedOut, match=CANNOT_WRITE):
                await one.transfer(*GIFT, timeout_s=1)
        with pytest.raises(CannotConnect, match=CANNOT_WRITE):
            async with p2pledger.connect(cluster.directory, member="broker-2"):
                pass


@pytest.mark.slow
async def test_who_waits_for_a_node_hears_that_others_were_killed(tmp_path: Path) -> None:
    async with Cluster(4, seed=7, directory=tmp_path / "ledger") as cluster:
        first, second, third, _ = cluster.nodes
        await cluster.kill(first)

        async def kill_others() -> None:
            await until_it_starts(cluster, first)
            cluster.node(second).identity.kill()
            cluster.node(third).identity.kill()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(kill_others)
            told = await cluster.restart(first)
        assert f"{first} runs and waits for others, 2 of 3 votes are there" in told


@pytest.mark.slow
async def test_a_node_can_be_killed_while_somebody_waits_for_it(tmp_path: Path) -> None:
    async with Cluster(sized(1, full=4), seed=7, directory=tmp_path / "ledger") as cluster:
        name = cluster.nodes[0]
        await cluster.stop(name)

        async def kill() -> None:
            await until_it_starts(cluster, name)
            await cluster.kill(name)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(kill)
            with pytest.raises(NodeFailed, match="SIGKILL"):
                await cluster.restart(name)
        assert cluster.node(name).describe().state == "killed"
