"""Work that no step counts hangs no node in a trial or a query, and reaches no block through that node."""

import os
import signal
import sys

import pytest
import trio

import p2pledger
from p2pledger import Refused, sync
from p2pledger.application import Account, Rejected
from p2pledger.engine.node.trials import MAX_PENDING
from p2pledger.engine.server import application_workers
from p2pledger.engine.system import child_pids, process_status
from p2pledger.primitives.applications.values import encode_value
from p2pledger.primitives.chain.transactions import Transaction, Transfer
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.reasons import Reason
from tests.market.features.applications.files import write
from tests.polling import wait_until
from tests.services.web.conftest import keypair

pytestmark = pytest.mark.slow

SOURCE = """
{imports}
from p2pledger.application import Application, Context, Reject, query, transaction

def matches(size):
    return bool({matcher}("(a+)+$", "a" * size + "!"))

class App(Application):
    @transaction
    def check(self, ctx: Context, size: int) -> int:
        if size < 0:
            raise Reject("negative")
        ctx.store["count"] = ctx.store.get("count", 0) + 1 + matches(size)
        return ctx.store["count"]

    @query
    def count(self, ctx: Context, size: int) -> int:
        return sum(value for _, value in ctx.store.scan()) + matches(size)
"""
ENDLESS = 80


def write_application(folder, rules):
    """With ``ENDLESS``, one call of C takes years: in a library, or in a version that is not metered."""
    library = {"imports": "import re, unittest", "matcher": "search_in_library"}
    library["imports"] += "\ndef search_in_library(*a): return unittest.TestCase().assertNotRegex(*a[::-1])"
    parts = library if rules == 10 else {"imports": "import re", "matcher": "re.match"}
    (path := folder / "app.py").write_text(SOURCE.format(**parts))
    return f"{path}:App"


@pytest.mark.parametrize("rules", [9, 10])
def test_a_long_call_of_c_hangs_no_trial_and_no_query(tmp_path, rules):
    with sync.Cluster(1, application=write_application(tmp_path, rules), rules=rules) as cluster:
        ledger = cluster.ledger("alice")
        with pytest.raises(Rejected, match="negative"):
            ledger.call("check", by="alice", size=-1)
        with pytest.raises(Refused, match="TookTooLong"):
            ledger.call("check", by="alice", size=ENDLESS, once="first")
        with pytest.raises(p2pledger.P2PLedgerError, match="more than 2 s"):
            ledger.query("count", size=ENDLESS)
        with pytest.raises(p2pledger.P2PLedgerError, match="more than 2 s"):
            ledger.simulate_call("check", by="alice", size=ENDLESS)
        assert ledger.call("check", by="alice", size=3, once="first").value == ledger.query("count", size=3).value == 1
        assert "the trial of 'check' has failed" in cluster.log_path("node-1").read_text()


SEATING = """
class Seat:
    def __init__(self, number):
        self.number = number

    def __eq__(self, other):
        return self.number == other.number

    def __hash__(self):
        return 1

class App(Application):
    @transaction
    def count(self, ctx: Context, seats: int) -> int:
        return len({Seat(number): None for number in range(seats)})
"""


def test_keys_with_one_hash_reach_no_block(tmp_path):
    """Three thousand of them are within the steps, and would hold up each node for half a minute."""
    with sync.Cluster(1, application=write(tmp_path / "a.py", SEATING)) as cluster:
        ledger = cluster.ledger("alice")
        with pytest.raises(Refused, match="TookTooLong"):
            ledger.call("count", by="alice", seats=3_000)
        assert ledger.call("count", by="alice", seats=30).value == 30


def test_a_call_after_other_operations_is_tried(tmp_path):
    with sync.Cluster(1, application=write_application(tmp_path, 10), holdings={"EUR@BANK": 9}) as cluster:
        client, key = cluster.ledger("alice").client, keypair(cluster, "alice")
        alice, bob = (bytes(Account.of_member(name)) for name in ("alice", "bob"))

        def submit(size):
            call = CallApplication(alice, "check", encode_value({"size": size}))
            operations = Transfer(source=alice, target=bob, asset=asset_id("EUR@BANK"), amount=1), call
            transaction = Transaction(cluster.genesis.network_id, 500, bytes([size] * 16), alice, operations)
            return client.submit_and_wait([transaction.sign([key])])[0].reason

        assert [submit(ENDLESS), submit(3)] == [Reason.APPLICATION_FAILED, Reason.OK]


async def test_a_busy_node_admits_no_call_untried(tmp_path):
    count = 2 * MAX_PENDING
    async with p2pledger.Cluster(1, application=write_application(tmp_path, 10)) as cluster:
        ledger = await cluster.ledger("alice")

        async def call(size):
            try:
                await ledger.call("check", by="alice", size=size, timeout_s=60)
            except Refused as refusal:
                refused.append((size, "TookTooLong" in str(refusal)))

        refused = []
        async with trio.open_nursery() as nursery:
            for size in *[3] * (count - 9), ENDLESS, *[3] * 9:
                nursery.start_soon(call, size)
        assert refused == [(ENDLESS, True)]
        assert (await ledger.query("count", size=3)).value == count


async def test_a_worker_in_a_long_call_ends_with_its_node(tmp_path):
    def is_running(pid):
        return (status := process_status(pid)) is not None and not status.is_zombie

    async with p2pledger.Cluster(1, application=write_application(tmp_path, 10)) as cluster:
        ledger, node = await cluster.ledger("alice"), cluster.ps()[0].process.pid
        others = set(child_pids(node))
        await ledger.query("count", size=3)
        [worker] = set(child_pids(node)) - others
        with trio.move_on_after(0.5):
            await ledger.query("count", size=ENDLESS)
        os.kill(node, signal.SIGKILL)
        await trio.to_thread.run_sync(lambda: wait_until(lambda: not is_running(worker), timeout_s=30))


@pytest.mark.parametrize("command", [["/missing/python"], [sys.executable, "-c", "pass"]], ids=["missing", "ends"])
@pytest.mark.parametrize("rules", [9, 10])
def test_a_worker_that_cannot_start_is_no_failure_of_the_call(tmp_path, monkeypatch, rules, command):
    with sync.Cluster(1, application=write_application(tmp_path, rules), rules=rules, processes=False) as cluster:
        ledger = cluster.ledger("alice")
        with monkeypatch.context() as patch:
            patch.setattr(application_workers, "module_command", lambda _: command)
            if rules == 9:  # Such a version needs no trial.
                assert ledger.call("check", by="alice", size=3).value == 1
            else:
                with pytest.raises(p2pledger.P2PLedgerError) as raised:
                    ledger.call("check", by="alice", size=3, once="first", timeout_s=1)
                assert raised.value.code != "application_failed"
            with pytest.raises(p2pledger.P2PLedgerError, match="cannot start a worker") as raised:
                ledger.query("count", size=3)
            assert raised.value.code == "no_worker"
        assert ledger.call("check", by="alice", size=3, once="first").value == 1 + (rules == 9)
