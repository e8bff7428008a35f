"""Forked children reconnect or get a clear error, exit, and leave their parent's resources alone."""

import subprocess
import sys
from textwrap import dedent

import pytest

from p2pledger import sync
from tests.client.external_signer import SIGNER

pytestmark = pytest.mark.slow

PRELUDE = """
import asyncio, gc, multiprocessing, os, signal, sys
from concurrent.futures import ThreadPoolExecutor
from p2pledger import ExternalSigner, InvalidInput, Refused, aio, sync

directory = sys.argv[1]

def pay(amount=2):
    return ledger.transfer("broker-3", "broker-4", "CNY@ICBC", amount).check()

def fork(work):
    if not (pid := os.fork()):
        signal.alarm(60)
        work()
        gc.collect()
        sys.exit()
    return pid

def join(pid):
    assert os.waitpid(pid, 0)[1] == 0

def refuses(*calls):
    for call in calls:
        try:
            call()
            raise AssertionError(call)
        except InvalidInput as error:
            assert error.code == "forked", error
"""


@pytest.fixture(scope="module")
def cluster():
    with sync.Cluster(1, seed=13) as cluster:
        yield cluster


def run(program, *arguments):
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", PRELUDE + dedent(program), *arguments]
    ran = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=120, check=False)
    assert (ran.returncode, ran.stderr) == (0, "")
    return ran.stdout.split()


def test_children_and_grandchildren_reconnect(cluster):
    program = """
        def work():
            refuses(stream.page, lambda: asyncio.run(aio.Ledger(ledger).client.status()))
            with ThreadPoolExecutor(4) as threads:
                assert len(set(threads.map(lambda _: pay() and client.inner, range(4)))) == 1
            join(fork(pay))

        with sync.connect(directory, member="broker-3") as ledger:
            client, stream = ledger.client, ledger.client.settlements()
            before = ledger.holdings("broker-4")["CNY@ICBC"]
            for pid in [fork(each) for each in (work, client.status, ledger.close, stream.close, int)]:
                join(pid)
            pay()
            print(ledger.holdings("broker-4")["CNY@ICBC"] - before, client.inner.times_lost)
    """
    assert run(program, cluster.directory) == ["12.00", "0"]


def test_a_pool_returns_outcomes_and_errors(cluster):
    program = """
        ledger = sync.connect(directory, member="broker-3")
        with multiprocessing.get_context("fork").Pool(2) as pool:
            print(sum(outcome.ok for outcome in pool.map(pay, [1, 2, 3])))
            try:
                pool.apply(pay, [10**14])
            except Refused as error:
                print(error.code, error.outcome.ok)
    """
    assert run(program, cluster.directory) == ["3", "insufficient_free", "False"]


def test_a_child_starts_its_own_signer(cluster):
    program = """
        signer = ExternalSigner([sys.executable, "-c", *sys.argv[2:4]])
        genesis, process = sync.connect(directory).client.genesis, signer._process
        ledger = sync.connect(host=sys.argv[4], port=int(sys.argv[5]), genesis=genesis, keys=iter([signer]))
        for pid in fork(pay), fork(pay), fork(int):
            join(pid)
        print(pay().ok, signer._process is process)
    """
    seed, address = cluster.consortium.keypair("broker-3").seed.hex(), cluster.inner.address(cluster.nodes[0])
    assert run(program, cluster.directory, SIGNER, seed, *address) == ["True", "True"]


def test_a_living_child_holds_neither_an_outbox_nor_a_cluster_open(tmp_path):
    program = """
        def work():
            refuses(pay, ledger.client.status, cluster.ps, cluster.ledger)
            child.send("checked")
            child.recv()

        parent, child = multiprocessing.Pipe()
        with sync.Cluster(1) as cluster:
            with sync.connect(cluster.directory, outbox=directory + "/box") as ledger:
                pid = fork(work)
                child.close()
                parent.recv()
            with sync.connect(cluster.directory, outbox=directory + "/box") as ledger:
                print(pay().ok)
        parent.send("closed")
        join(pid)
    """
    assert run(program, tmp_path) == ["True"]


def test_a_child_of_an_embedded_node_exits(tmp_path):
    program = """
        sync.Cluster(1, directory=directory, processes=False).start().close()
        with sync.run_node(directory, member="broker-3") as node:
            ledger = node.ledger
            join(fork(lambda: refuses(pay, node.status, node.wait)))
            print(pay().ok)
    """
    assert run(program, tmp_path / "node") == ["True"]
