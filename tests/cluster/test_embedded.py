"""``run_node`` in Trio, asyncio and threads, with real sockets and files."""

import asyncio
import gc
import logging
import os
import resource
import signal
import socket
import subprocess
import sys
import threading
from contextlib import contextmanager
from datetime import timedelta
from itertools import product

import pytest
import trio

import p2pledger
from p2pledger import ExternalSigner, KeyFile, aio, run_node, sync
from p2pledger.client.access.institution import Institution
from p2pledger.cluster import snapshots
from p2pledger.engine.directory.config import KEY_FILE, load_keypair
from p2pledger.engine.directory.restore_detection import mark_original
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.primitives.errors import InvalidInput, NodeStopped, P2PLedgerError
from tests.client.external_signer import SIGNER
from tests.cluster.institutions.market import market_in
from tests.cluster.institutions.market import p2pledger as command

MONEY = "CNY@ICBC"
PAYMENT = ("broker-1", "broker-2", MONEY, "1.00")


@pytest.fixture
def lone(tmp_path):
    """The directory of a stopped cluster of one validator."""
    sync.Cluster(1, seed=7, directory=tmp_path / "lone", processes=False).start().close()
    return tmp_path / "lone"


@pytest.fixture
def pair(tmp_path):
    """A network that needs both its validators, A and B."""
    with market_in(tmp_path) as market:
        market.init("A", "--role", "bank", "--register", "BANK")
        market.init("B", "--role", "broker")
        market.found(["A", "B"])
        yield market


def resources():
    """Trio keeps idle worker threads for ten seconds, for the whole process."""
    idle = "Dummy", "asyncio", "Trio thread"  # A worker has the name of its job while it runs one.
    threads = {thread for thread in threading.enumerate() if not thread.name.startswith(idle)}
    return threads, set(os.listdir("/proc/self/fd"))


@contextmanager
def nothing_left():
    """No thread, socket, file or lock outlives the block. The collector does not help."""
    gc.collect()
    gc.disable()
    try:
        threads, descriptors = resources()
        yield
        assert resources()[0] <= threads
        assert resources()[1] <= descriptors
    finally:
        gc.enable()


@contextmanager
def failing():
    """A host may change an option of the interpreter with which no node executes blocks."""
    before = sys.get_int_max_str_digits()
    try:
        with nothing_left(), pytest.raises(NodeStopped) as stop:
            yield lambda: sys.set_int_max_str_digits(0)
        assert stop.value.code == "interpreter_options"
    finally:
        sys.set_int_max_str_digits(before)


@pytest.mark.slow
def test_trio_settles_and_a_second_run_has_the_state(lone):
    async def pay():
        async with run_node(lone, member="broker-1") as node:
            outcome = (await node.ledger.transfer(*PAYMENT)).check()
            status = await node.status()
            assert (node.name, status.state, status.height >= outcome.height) == ("CCDC", "voting", True)
            host, port = node.address
            keys = [lone / "keys" / "broker-2.json"]
            async with p2pledger.connect(host=host, port=port, genesis=node.genesis, keys=keys) as other:
                held = (await other.holdings("broker-2"))[MONEY]
        with pytest.raises(InvalidInput, match="not running"):
            await node.status()
        return held

    with nothing_left():
        assert [trio.run(pay), trio.run(pay)] == [10_000_001, 10_000_002]


@pytest.mark.slow
def test_asyncio_settles(lone):
    async def pay():
        async with aio.run_node(lone) as node:
            outcome = (await node.ledger.transfer(*PAYMENT)).check()
            assert (await node.status()).height >= outcome.height
        assert len(asyncio.all_tasks()) == 1

    with nothing_left():
        asyncio.run(pay())


def settings():
    handlers = [signal.getsignal(number) for number in signal.valid_signals()]
    collector = gc.isenabled(), gc.get_threshold(), gc.get_freeze_count() > 0
    logs = logging.root.level, list(logging.root.handlers), set(logging.root.manager.loggerDict)
    return (
        handlers,
        collector,
        logs,
        sys.getswitchinterval(),
        resource.getrlimit(resource.RLIMIT_NOFILE),
        {**os.environ},
    )


@pytest.mark.slow
def test_a_blocking_node_leaves_the_process_as_it_is(lone, capfd):
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (1_000, limits[1]))
    try:
        with nothing_left():
            before = settings()
            with sync.run_node(lone, outbox=lone.parent / "outbox") as node:
                assert node.ledger.transfer(*PAYMENT, once="P-1").ok
                node.wait(0.01)
                assert node.status().is_healthy
                assert settings() == before
            node.close()
            node.wait()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert capfd.readouterr() == ("", "")
    with sync.run_node(lone, outbox=lone.parent / "outbox") as node:
        assert node.ledger.transfer(*PAYMENT, once="P-1").ok
        assert node.ledger.holdings("broker-2")[MONEY] == 10_000_001


@pytest.mark.quick_cases("institution")
@pytest.mark.parametrize("kind", ["cluster", "institution"])
def test_the_signer_of_the_node_key_ends_with_the_node(kind, request, tmp_path):
    with market_in(tmp_path) as market:
        if kind == "cluster":
            directory = request.getfixturevalue("lone")
        else:
            market.init("A", "--role", "bank", "--register", "BANK")
            market.found(["A"])
            directory = market.home / "A"
        [path] = directory.glob(f"nodes/*/{KEY_FILE}")
        keypair = load_keypair(path.parent)
        path.unlink()
        command = [sys.executable, "-c", SIGNER, keypair.seed.hex()]
        KeyFile("node", ExternalSigner(command, keypair.public_key)).save(path)
        mark_original(path.parent)
        with nothing_left(), sync.run_node(directory) as node:
            assert node.ledger.client.status()


@pytest.mark.slow
def test_a_failure_cancels_a_block_of_trio(lone):
    async def host():
        async with run_node(lone) as node:
            spoil()
            await node.ledger.transfer(*PAYMENT)
            await trio.sleep_forever()

    with failing() as spoil:
        trio.run(host)


def test_a_failure_cancels_a_block_of_asyncio(lone):
    async def host():
        try:
            async with aio.run_node(lone) as node:
                spoil()
                await asyncio.gather(node.ledger.transfer(*PAYMENT), return_exceptions=True)
                await asyncio.Event().wait()
        finally:
            assert asyncio.current_task().cancelling() == 0

    with failing() as spoil:
        asyncio.run(host())


@pytest.mark.slow
def test_a_failure_reaches_a_blocking_host(lone):
    with failing() as spoil, sync.run_node(lone) as node:
        spoil()
        with pytest.raises(P2PLedgerError):
            node.ledger.transfer(*PAYMENT)
        for call in (node.wait, node.status):
            with pytest.raises(NodeStopped):
                call()


@pytest.mark.slow
def test_an_error_of_the_host_passes_unwrapped(lone):
    async def host(opening):
        async with opening(lone):
            raise LookupError

    with nothing_left():
        for run in (lambda: trio.run(host, run_node), lambda: asyncio.run(host(aio.run_node))):
            with pytest.raises(LookupError):
                run()
        with pytest.raises(LookupError), sync.run_node(lone):
            raise LookupError


async def cancelled_in_trio(directory, after_s):
    with trio.move_on_after(after_s):
        async with run_node(directory):
            await trio.sleep_forever()


async def cancelled_in_asyncio(directory, after_s):
    async def host():
        async with aio.run_node(directory):
            await asyncio.Event().wait()

    task = asyncio.create_task(host())
    await asyncio.sleep(after_s)
    while task.cancel():  # noqa: ASYNC110 (again and again, also while it stops)
        await asyncio.sleep(0.001)
    assert task.cancelled()


@pytest.mark.slow
def test_a_cancellation_at_any_time_frees_everything(lone, pair):
    # A never gets ready.
    for directory, after_s in product((lone, pair.home / "A"), (0, 0.003, 0.01, 0.02, 0.04, 0.3)):
        with nothing_left():
            trio.run(cancelled_in_trio, directory, after_s)
            asyncio.run(cancelled_in_asyncio(directory, after_s))
    with sync.run_node(lone) as node:
        assert node.ledger.transfer(*PAYMENT).ok


@pytest.mark.slow
def test_a_node_without_a_quorum_says_whom_it_misses(pair):
    with nothing_left(), pytest.raises(TimedOut, match=r"did not get ready within 0\.7 s.*missing: B"):
        sync.run_node(pair.home / "A", ready_within_s=0.7)


def refusal_of(directory, **options):
    with nothing_left(), pytest.raises(InvalidInput) as refusal:
        sync.run_node(directory, **options)
    return refusal.value.code


@pytest.mark.slow
def test_what_cannot_run_is_refused_by_name(lone, pair, tmp_path):
    assert refusal_of(tmp_path / "nothing") == "no_institution"
    assert refusal_of(lone, ready_within_s=0) == "usage"
    assert refusal_of(lone, member="nobody") == "unknown_member"
    with sync.run_node(lone), pytest.raises(InvalidInput, match="in use"):
        sync.run_node(lone)
    place = Institution.load(pair.home / "A").local_endpoint()
    with socket.create_server((place.host, place.port)):
        assert refusal_of(pair.home / "A") == "cannot_listen"
    pair.init("Late")
    assert refusal_of(pair.home / "Late") == "not_joined"
    sync.Cluster(2, directory=tmp_path / "two", processes=False, opening=False).start().close()
    assert refusal_of(tmp_path / "two") == "usage"


@pytest.mark.slow
async def test_asyncio_s_entry_point_is_refused_in_trio(lone):
    with pytest.raises(InvalidInput, match="inside a running asyncio event loop"):
        await aio.run_node(lone).__aenter__()


@pytest.mark.slow
def test_a_cluster_whose_clock_is_ahead_goes_on_from_there(tmp_path):
    with sync.Cluster(1, directory=tmp_path / "lone", processes=False) as cluster:
        cluster.advance(timedelta(days=3))
        before = cluster.ledger("broker-1").transfer(*PAYMENT).check()
    with sync.run_node(tmp_path / "lone") as node:
        assert node.ledger.transfer(*PAYMENT).check().time_ms > before.time_ms
    assert "clock_behind" not in (tmp_path / "lone/nodes/CCDC/node.log").read_text()


@pytest.mark.slow
def test_a_validator_and_an_observer_take_part_in_a_network_of_processes(pair):
    async def host():
        async with aio.run_node(pair.home / "A") as bank:
            assert bank.address == ("127.0.0.1", pair.set("A")["listen_port"])
            euro = {"asset": "EUR@BANK", "kind": "money", "decimals": 2, "issuer": "A", "name": "Euro"}
            (await bank.ledger.do("define", **euro)).check()
            # These commands block the host's loop, and need the votes of its node meanwhile.
            pair.at("A", "network", "proposal", "make", pair.home / "R/admission.toml", "--by", "A")
            for voter in "AB":
                pair.at(voter, "network", "proposal", "vote", 1, "yes", "--by", voter)
            pair.at("A", "network", "proposal", "show", 1, "--wait")
            (await bank.ledger.do("issue", asset="EUR@BANK", target="R", amount="9.00")).check()
            async with aio.run_node(pair.home / "R") as observer:
                assert (await observer.status()).state == "following"
                (await observer.ledger.transfer("R", "B", "EUR@BANK", "2.50")).check()
                assert str((await observer.ledger.holdings("R"))["EUR@BANK"]) == "6.50"

    pair.init("R", "--kind", "reader", "--role", "broker")
    pair.at("R", "node", "join", pair.network)
    pair.start("B")
    asyncio.run(host())
    pair.start("A")  # Its lock and its port are free, and it has kept its votes.
    assert pair.healthy("A")["state"] == "voting"


@pytest.mark.slow
def test_connect_finds_the_node_by_its_cluster_s_directory(lone):
    async def pay():
        async with aio.run_node(lone), aio.connect(lone, member="broker-1") as ledger:
            assert (await ledger.transfer(*PAYMENT)).ok
            with pytest.raises(InvalidInput, match="in use by run_node"):
                await aio.Cluster(directory=lone, processes=False).__aenter__()

    before = (lone / "cluster.json").read_bytes()
    asyncio.run(pay())
    assert (lone / "cluster.json").read_bytes() == before


def test_trio_s_entry_points_are_refused_in_asyncio(lone):
    with sync.run_node(lone) as node:
        (host, port), keys = node.address, [lone / "keys" / "broker-1.json"]
        for opening in (
            run_node(lone),
            p2pledger.Cluster(1, processes=False),
            p2pledger.connect(lone),
            p2pledger.connect(host=host, port=port, genesis=node.genesis, keys=keys),
            p2pledger.connect_linked(lone),
            p2pledger.linked_clusters(processes=False),
        ):
            with pytest.raises(InvalidInput, match=r"p2pledger\.aio") as refusal:
                asyncio.run(opening.__aenter__())
            assert refusal.value.code == "wrong_loop"


@pytest.mark.slow
def test_an_interrupted_restore_is_finished_before_the_node_runs(lone, monkeypatch):
    with sync.Cluster(directory=lone, processes=False) as cluster:
        cluster.snapshot("opening")
        cluster.ledger("broker-1").transfer(*PAYMENT).check()
    with monkeypatch.context() as patch:
        patch.setattr(snapshots, "finish", lambda directory, nodes: None)  # The command dies before this step.
        snapshots.restore_at_rest(lone, "opening")
    with sync.run_node(lone) as node:
        node.ledger.transfer(*PAYMENT).check()
        held = node.ledger.holdings("broker-2")[MONEY]
    with sync.Cluster(directory=lone, processes=False) as cluster:
        assert cluster.ledger("broker-2").holdings("broker-2")[MONEY] == held == 10_000_001


@pytest.mark.slow
def test_a_cluster_outlives_the_killed_host_of_its_node(lone):
    program = f"import sys, p2pledger.sync as s\nwith s.run_node(sys.argv[1]) as n: n.ledger.transfer(*{PAYMENT})"
    program += "; print(flush=True); input()"
    with subprocess.Popen([sys.executable, "-c", program, lone], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as host:
        try:
            assert host.stdout.readline()
            refused = command("cluster", "down", "--purge", "--directory", lone)
            assert refused.code == 4
            assert "run_node" in refused.talk
        finally:
            host.kill()
    assert "nobody runs it" in command("cluster", "ps", "--directory", lone).talk
    with sync.run_node(lone) as node:
        node.ledger.transfer(*PAYMENT).check()
    with sync.Cluster(seed=7, directory=lone, processes=False) as cluster:
        assert cluster.ledger("broker-2").holdings("broker-2")[MONEY] == 10_000_002
