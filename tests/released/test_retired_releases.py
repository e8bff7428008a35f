"""Nodes and clients before 0.7.0 are refused by name. Such a network upgrades all its nodes at once."""

import os
import subprocess
import sys

import pytest
import trio

from p2pledger import Cluster, NodeRefused
from p2pledger.lab.load.chain import wait_agreement
from tests.polling import await_until
from tests.released.history import RELEASED, REPOSITORY, environment_of, program_of
from tests.released.mixed_network import TIMEOUT_S

VERSIONS = dict(zip(RELEASED, ("0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"), strict=False))
MAKE_A_NETWORK = """
import sys, trio
from p2pledger import Cluster

async def main():
    async with Cluster(4, directory=sys.argv[1]):
        pass

trio.run(main)
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "commit", [RELEASED[0], *(pytest.param(each, marks=pytest.mark.full_size) for each in RELEASED[1:-2]), RELEASED[-2]]
)
async def test_both_ends_name_the_release_until_all_nodes_are_upgraded(commit, tmp_path, monkeypatch):
    def use(program):
        for name, value in environment_of(program).items():
            monkeypatch.setenv(name, value)  # The nodes inherit it.

    def names_release(text, remedy):
        return any(VERSIONS[commit] in line and f"needs 0.7.0 or later: {remedy}" in line for line in text.splitlines())

    earlier, folder = await trio.to_thread.run_sync(program_of, commit), tmp_path / "network"
    use(earlier)
    await trio.run_process([sys.executable, "-c", MAKE_A_NETWORK, str(folder)], stdin=subprocess.DEVNULL)
    async with Cluster(directory=folder, ready_within_s=TIMEOUT_S) as cluster:
        with pytest.raises(NodeRefused) as caught:
            async with cluster.connect():
                pass
        assert caught.value.code == "release_too_old"
        assert names_release(str(caught.value), "upgrade all nodes")

        use(REPOSITORY)
        await cluster.stop(first := cluster.nodes[0])
        await cluster.node(first).spawn()
        await await_until(
            lambda: [names_release(cluster.log_path(name).read_text(), "upgrade all nodes") for name in cluster.nodes],
            all,
            timeout_s=TIMEOUT_S,
        )

    async with Cluster(directory=folder, ready_within_s=TIMEOUT_S) as cluster:
        standings = await wait_agreement(cluster, TIMEOUT_S, 1)
        assert (standings.keys(), len(set(standings.values()))) == (set(cluster.nodes), 1)
        command = [sys.executable, "-m", "p2pledger", "holdings", "broker-1", "--directory", str(folder)]
        environment = os.environ | environment_of(earlier)
        done = await trio.run_process(command, env=environment, capture_stderr=True, check=False)
        assert done.returncode == 4
        assert names_release(" ".join(done.stderr.decode().split()), "upgrade the client")
