"""Linearizable reads are refused until the node and a quorum have been upgraded from 0.4.0."""

import subprocess
import sys

import pytest
import trio

from p2pledger import Cluster, RequestFailed
from tests.released.history import REPOSITORY, environment_of, program_of
from tests.released.mixed_network import PATIENCE_S

MAKE_A_NETWORK = """
import sys
from p2pledger.sync import Cluster

with Cluster(4, directory=sys.argv[1], processes=False):
    pass
"""


@pytest.mark.slow
async def test_a_rolling_upgrade_enables_linearizable_reads(tmp_path, monkeypatch):
    def use(program):
        for name, value in environment_of(program).items():
            monkeypatch.setenv(name, value)

    async def restart(name, program):
        await cluster.stop(name)
        use(program)
        await cluster.restart(name)

    earlier = await trio.to_thread.run_sync(program_of, "c7905d87")
    use(earlier)
    await trio.run_process([sys.executable, "-c", MAKE_A_NETWORK, str(tmp_path / "network")], stdin=subprocess.DEVNULL)
    use(REPOSITORY)
    async with Cluster(directory=tmp_path / "network", ready_within_s=PATIENCE_S) as cluster:
        for name in cluster.nodes[2:]:
            await restart(name, earlier)
        new, old = [await cluster.ledger("broker-1", cluster.nodes[at]) for at in (0, 3)]
        for ledger, why in ((new, "too many validators"), (old, "it runs release")):
            assert await ledger.read_barrier(min_height=1) >= 1
            with pytest.raises(RequestFailed, match=why) as refusal:
                await ledger.read_barrier()
            assert refusal.value.code == "not_linearizable"
        await restart(cluster.nodes[2], REPOSITORY)
        height = await old.client.final_height()
        assert await new.read_barrier() >= height
