"""A cluster goes on: from clocks that were ahead, with too few nodes, after a node has died, and with a full disk."""

import time
from pathlib import Path

import pytest

from p2pledger import core
from p2pledger.client.access.directory import STATE_FILE, ClusterState, NodeState
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.node import NodeFailed
from p2pledger.cluster.resume import ledger_ahead_ms, waits_for
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import BlockRecord
from tests.cluster.nodes import PROCESSES
from tests.cluster.trades import trade
from tests.engine.server.small_node import genesis_of
from tests.market.small_market import header
from tests.polling import await_until

AHEAD_MS = 5 * 3_600_000


async def wait_state(directory: Path, name: str, state: str) -> NodeState:
    """What others read of a node, as soon as it is in this state."""

    def read_node() -> NodeState:
        read = ClusterState.load(directory)
        assert read is not None
        [node] = [node for node in read.nodes if node.name == name]
        return node

    return await await_until(read_node, lambda node: node.state == state, interval_s=0.05)


@pytest.mark.slow
async def test_a_cluster_whose_clocks_were_set_ahead_goes_on_from_there(tmp_path: Path) -> None:
    """At the machine's time every validator would take the blocks of the others for ones of the future."""
    async with Cluster(seed=7, directory=tmp_path, processes=PROCESSES) as cluster:
        for name in cluster.nodes:
            cluster.skew(name, AHEAD_MS)
        async with cluster.connect("broker-1") as client:
            await trade(cluster, client, 1)
    async with Cluster(directory=tmp_path, processes=PROCESSES) as cluster:
        assert AHEAD_MS - 600_000 < cluster.ahead_ms <= AHEAD_MS
        state = ClusterState.load(tmp_path)
        assert state is not None
        assert state.ahead_ms == cluster.ahead_ms
        async with cluster.connect("broker-1") as client:
            height = await trade(cluster, client, 2)
            header = Block.decode((await client.block(height)).block).header
            assert header.time_ms > time.time() * 1_000 + AHEAD_MS - 600_000
        assert await cluster.restart("CSDC") == ""
        async with cluster.connect("broker-1", "CSDC") as client:
            await trade(cluster, client, 3)
        cluster.skew("VENUE-A", 400)
        cluster.heal()
        assert cluster.ahead_ms == state.ahead_ms, "that is no fault"
        async with cluster.connect("broker-1", "VENUE-A") as client:
            await trade(cluster, client, 4)


def test_a_block_that_was_not_final_at_the_stop_sets_the_clocks_too(tmp_path: Path) -> None:
    """Otherwise the validators refuse all its descendants as blocks of the future, and the cluster stands still."""
    block = Block(header(1, time.time_ns() // 1_000_000 + AHEAD_MS, batches_root=core.merkle_root([])), ())
    with Store.open(tmp_path, network_id=bytes(8), node_key=bytes(32), name="test", fresh=True) as store:
        store.commit([BlockRecord(block.id, 1, 1, block.header.parent, block.encode())])
    assert AHEAD_MS - 600_000 < ledger_ahead_ms([tmp_path]) <= AHEAD_MS


@pytest.mark.slow
async def test_a_restart_without_a_quorum_names_the_missing_and_the_node_gets_ready_with_them(tmp_path: Path) -> None:
    async with Cluster(seed=7, directory=tmp_path, processes=PROCESSES) as cluster:
        for name in ("CSDC", "VENUE-A", "VENUE-B"):
            await cluster.kill(name)
        told = await cluster.restart("CSDC")
        assert told == (
            "CSDC runs and waits for others, 2 of 3 votes are there; missing: VENUE-A (killed), VENUE-B (killed)"
        )
        assert (await wait_state(tmp_path, "CSDC", "starting")).is_alive
        assert await cluster.restart("VENUE-A") == ""
        assert (await wait_state(tmp_path, "CSDC", "running")).votes
        async with cluster.connect("broker-1", "CSDC") as client:
            await trade(cluster, client, 1)


def test_who_is_missing_depends_on_the_engine() -> None:
    absent = {"node-1": "killed", "node-2": "cut off"}
    assert waits_for("node-0", genesis_of(4), {"node-1": "killed"}) == ""
    assert "2 of 3 votes" in waits_for("node-0", genesis_of(4), absent)
    assert "2 of 3 votes" in waits_for("node-0", genesis_of(4, engine="poa"), absent)
    assert waits_for("node-0", genesis_of(4, engine="pow"), absent) == ""
    alone = waits_for("node-0", genesis_of(3, engine="pow"), absent)
    assert alone == "node-0 runs and waits for others, it is alone; missing: node-1 (killed), node-2 (cut off)"
    assert waits_for("node-0", genesis_of(1), {}) == ""


@pytest.mark.slow
async def test_whoever_looks_at_the_cluster_reads_why_a_node_is_dead(tmp_path: Path) -> None:
    async with Cluster(2, seed=7, directory=tmp_path, opening=False) as cluster:
        identity = cluster.node("CSDC").identity
        assert identity is not None
        identity.kill()
        assert "was ended by SIGKILL" in (await wait_state(tmp_path, "CSDC", "failed")).failure


@pytest.mark.slow
async def test_a_disk_that_takes_nothing_leaves_the_other_nodes_alone(tmp_path: Path) -> None:
    """Its own reason is told at once, and the cluster goes on when there is room again."""
    async with Cluster(seed=7, directory=tmp_path, processes=PROCESSES) as cluster:
        blocks = (tmp_path / f"{STATE_FILE}.partial", tmp_path / "nodes" / "CSDC" / "config.json.partial")
        for block in blocks:
            block.mkdir()  # As good as a full disk: the file cannot be written.
        with pytest.raises(NodeFailed, match="node CSDC cannot be started") as refused:
            await cluster.restart("CSDC")
        assert refused.value.why == "Is a directory"
        async with cluster.connect("broker-1") as client:
            await trade(cluster, client, 1)
        for block in blocks:
            block.rmdir()
        assert await cluster.restart("CSDC") == ""
        assert (await wait_state(tmp_path, "CSDC", "running")).is_alive
