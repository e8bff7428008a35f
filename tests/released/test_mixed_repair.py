"""Nodes of 0.7.0 supply the good copies with which a newer node repairs itself."""

import random
from pathlib import Path

import pytest
import trio

from p2pledger.cluster.local import Cluster
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.oversight.verification.stores import audit_directory
from tests.cluster.damage import damage, events
from tests.cluster.trades import trade
from tests.polling import await_until
from tests.released.history import RELEASED, REPOSITORY, environment_of, program_of
from tests.released.mixed_network import TIMEOUT_S, program_that_runs


@pytest.mark.slow
async def test_a_released_node_serves_a_repair(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def use(program: Path) -> None:
        for name, value in environment_of(program).items():
            monkeypatch.setenv(name, value)  # The nodes inherit it.

    earlier = await trio.to_thread.run_sync(program_of, RELEASED[-1])
    use(earlier)
    async with Cluster(2, seed=7, directory=tmp_path, rules=9, index=False, ready_within_s=TIMEOUT_S) as cluster:
        new, old = cluster.nodes
        async with cluster.connect("broker-1", new) as client:
            height = await trade(cluster, client, 1)
            await trade(cluster, client, 1)
        await cluster.stop(new)
        damage(folder := tmp_path / "nodes" / new, height, random.Random(1))
        use(REPOSITORY)
        await cluster.restart(new)
        assert [program_that_runs(node.process.pid) for node in cluster.ps() if node.process] == [REPOSITORY, earlier]
        async with cluster.connect("broker-1", new) as client:
            with pytest.raises(RequestFailed, match="is damaged"):  # The start has not needed it.
                await client.block(height)
            await await_until(lambda: events(folder, "repaired"), timeout_s=TIMEOUT_S, interval_s=0.1)
            assert (await client.block(height)).codes
            await trade(cluster, client, 1)
        assert not events(tmp_path / "nodes" / old, "stopped")
    assert audit_directory(tmp_path)[2] == []
