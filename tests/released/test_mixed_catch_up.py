"""A node of 0.7.0 serves the pipelined catch-up and the state sync of a newer one."""

import shutil
from dataclasses import replace

import pytest
import trio

from p2pledger.cluster.local import Cluster
from p2pledger.engine.directory.config import load_config, write_config
from p2pledger.lab.load.chain import wait_agreement
from tests.cluster.damage import events
from tests.cluster.trades import trade
from tests.released.history import RELEASED, REPOSITORY, environment_of, program_of
from tests.released.mixed_network import TIMEOUT_S, program_that_runs


@pytest.mark.slow
async def test_a_released_node_serves_blocks_batches_and_a_snapshot(tmp_path, monkeypatch):
    async def restart(name, program, **settings):
        for variable, value in environment_of(program).items():
            monkeypatch.setenv(variable, value)  # The nodes inherit it.
        write_config(replace(load_config(tmp_path / "nodes" / name), **settings))
        await cluster.restart(name)

    earlier = await trio.to_thread.run_sync(program_of, RELEASED[-1])
    async with Cluster(2, seed=7, directory=tmp_path, rules=9, index=False, ready_within_s=TIMEOUT_S) as cluster:
        new, old = cluster.nodes
        await cluster.stop(old)
        await restart(old, earlier, snapshot_every=5)
        async with cluster.connect("broker-1", old) as client:
            for _ in range(15):
                height = await trade(cluster, client, 1)
            with trio.fail_after(TIMEOUT_S):
                while not (await client.storage()).snapshots:
                    height = await trade(cluster, client, 1)
        folder = tmp_path / "nodes" / new
        for from_snapshot in False, True:
            await wait_agreement(cluster, TIMEOUT_S, height)
            await cluster.stop(new)
            (folder / "chain.db").unlink()
            shutil.rmtree(folder / "snapshots", ignore_errors=True)
            await restart(new, REPOSITORY, from_snapshot=from_snapshot)
            assert len(set((await wait_agreement(cluster, TIMEOUT_S, height)).values())) == 1
            assert len(events(folder, "state_synced")) == from_snapshot
        assert [program_that_runs(node.process.pid) for node in cluster.ps() if node.process] == [REPOSITORY, earlier]
