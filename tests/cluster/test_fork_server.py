"""The nodes of a local cluster are forked from one process, and still are processes of their own."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from p2pledger import Cluster, NodeFailed
from p2pledger.engine import system
from tests.polling import await_until

pytestmark = pytest.mark.skipif(not system.is_fork_safe(), reason="needs Linux")

WATCHED_SERVER = """
import json, os, random, runpy, secrets, sys
import nacl.bindings, nacl.utils

drawn = []

def watch(module, name):
    draw = getattr(module, name)
    setattr(module, name, lambda size: (drawn.append(sys._getframe(1).f_code.co_filename), draw(size))[1])

watch(os, "urandom"), watch(random, "_urandom"), watch(nacl.bindings, "randombytes")
from p2pledger.engine.server.hosting import fork_server

def report(_):
    print(json.dumps([len(drawn), len(os.listdir("/proc/self/task")), sorted(os.listdir("/proc/self/fd"))]))

fork_server.serve, sys.argv[1:] = report, ["--fork-server"]
runpy.run_module("p2pledger.server", run_name="__main__")
"""


def parent_of(pid):
    return int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1])


def pids_of(cluster):
    return [cluster.node(name).identity.pid for name in cluster.nodes]


def has_ended(pid):
    return (status := system.process_status(pid)) is None or status.is_zombie


@pytest.mark.slow
async def test_forked_nodes_end_one_by_one_and_leave_no_server():
    async with Cluster(4, seed=7, opening=False) as cluster:
        pids, (first, second, *_) = pids_of(cluster), cluster.nodes
        [server] = set(map(parent_of, pids))
        assert server != os.getpid()
        assert list(map(os.getsid, pids)) == pids
        for name, pid in zip(cluster.nodes, pids, strict=True):
            assert os.readlink(f"/proc/{pid}/fd/2") == str(cluster.node(name).output)
        await cluster.kill(first)
        assert list(map(has_ended, pids)) == [True, False, False, False]
        await cluster.restart(first)
        assert parent_of(cluster.node(first).identity.pid) != server  # It has loaded the code again.
        os.kill(pids[1], signal.SIGKILL)
        await await_until(lambda: cluster.node(second).state == "failed" and cluster.node(second).failure)
        assert "was ended by SIGKILL" in cluster.node(second).failure
    assert all(map(has_ended, [server, *pids]))


@pytest.mark.slow
async def test_nodes_stop_when_their_server_is_killed_and_can_be_restored():
    async with Cluster(2, seed=7, opening=False) as cluster:
        pids, opened = pids_of(cluster), await cluster.snapshot()
        os.kill(parent_of(pids[0]), signal.SIGKILL)
        await await_until(lambda: {node.state for node in cluster.ps()} == {"failed"})
        await await_until(lambda: all(map(has_ended, pids)))
        await cluster.restore(opened)
        assert [node.state for node in cluster.ps()] == ["running", "running"]


@pytest.mark.slow
async def test_a_server_that_cannot_load_the_code_is_reported(tmp_path, monkeypatch):
    monkeypatch.setenv("P2PLEDGER_CORE", "neither")
    with pytest.raises(NodeFailed, match="P2PLEDGER_CORE must be one of"):
        async with Cluster(4, seed=7, directory=tmp_path):
            pass


@pytest.mark.slow
def test_a_loaded_server_has_no_thread_file_or_secret():
    done = subprocess.run([sys.executable, "-c", WATCHED_SERVER], capture_output=True, text=True, check=True)
    draws, threads, descriptors = json.loads(done.stdout)
    assert draws <= 1  # The compiled core's seed for the hash table of a program's storage.
    assert (threads, descriptors) == (1, ["0", "1", "2", "3"])  # The last is the listing's own.


@pytest.mark.slow
async def test_a_node_is_seen_to_end_in_a_program_that_ignores_its_children(new_interpreters):
    handler = signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # The server inherits this.
    try:
        async with Cluster(2, seed=7, opening=False) as cluster:
            pids = pids_of(cluster)
            os.kill(pids[0], signal.SIGKILL)
            try:
                await await_until(lambda: cluster.node(cluster.nodes[0]).failure, timeout_s=10)
                assert "was ended by SIGKILL" in cluster.node(cluster.nodes[0]).failure
            finally:
                os.kill(pids[1], signal.SIGKILL)  # Otherwise a failure of this test would hang the cluster's end.
    finally:
        signal.signal(signal.SIGCHLD, handler)
