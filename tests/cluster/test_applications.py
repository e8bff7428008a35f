"""An application on real nodes: calls, trials, failures, state sync, upgrades and recovery."""

import json
from contextlib import suppress
from pathlib import Path

import pytest
import trio

import p2pledger
from p2pledger import Keypair, NodeFailed, Refused, sync
from p2pledger.application import Account, Rejected
from p2pledger.engine.directory.applications import read_application
from p2pledger.engine.node.trials import MAX_TRIALS
from p2pledger.primitives.applications.values import encode_value
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.names import genesis_account_id
from tests.cli.conftest import p2pledger_process as p2pledger_process
from tests.market.features.applications import probe
from tests.market.features.applications.probe import CASH, Probe, Second
from tests.polling import wait_until
from tests.services.web.conftest import keypair

pytestmark = pytest.mark.slow

FRAGILE = """
import logging
from p2pledger.application import Application, Context, query, transaction

os, threading, exhausted = logging.os, logging.threading, MemoryError  # Nothing guards the inside of a library.

class Fragile(Application):
    replaces = "{replaces}"

    @transaction
    def work(self, ctx: Context) -> int:
        {body}
        ctx.store["count"] = ctx.store.get("count", 0) + 1
        return ctx.store["count"]
"""


def fragile(path, body, replaces=""):
    path.write_text(FRAGILE.format(body=body, replaces=replaces))
    return f"{path}:Fragile"


def wait_for_log(cluster, node, text):
    wait_until(cluster.log_path(node).read_text, lambda log: text in log, timeout_s=30)


def test_an_application_survives_a_kill_an_upgrade_and_a_state_sync(tmp_path, p2pledger_process):
    options = {"directory": tmp_path, "holdings": {CASH: 100}, "snapshot_every": 5}
    with sync.Cluster(4, application=Probe, **options) as cluster:
        ledger = cluster.ledger("alice", "node-1")
        for is_repeat in False, True:
            result = ledger.call("take", by="alice", units=7, pay={CASH: 7}, once="order")
            assert (result.value, result.outcome.is_repeat) == (7, is_repeat)
        cluster.kill("node-4")
        ledger.call("put", by="alice", key="a", value=3)
        height = cluster.upgrade_application(Second)
        cluster.restart("node-4")
        cluster.add("newcomer", observer=True, from_snapshot=True)
        assert "state_synced" in cluster.log_path("newcomer").read_text()
        last, light = ledger.call("put", by="alice", key="b").outcome.height, sync.LightClient(cluster.genesis)
        for node in "node-4", "newcomer":
            other = cluster.ledger("bob", node)
            proved = [light.application_value(other.client, key, min_height=last).value for key in ("a", "b", "c")]
            assert proved == [3, 1, None]
            assert other.query("get", key="migrated").value == height
    versions = [f"--application={probe.__file__}:{name}" for name in ("Probe", "Second")]
    assert p2pledger_process("verify", "--directory", tmp_path, *versions).code == 0
    done = p2pledger_process("verify", "--directory", tmp_path, versions[0])
    assert done.code != 0
    assert "Second" in done.data + done.talk


async def test_a_trial_refuses_only_what_no_pending_transaction_can_change():
    async with p2pledger.Cluster(1, application=Probe, holdings={CASH: 100}, processes=False) as cluster:
        ledger, key = await cluster.ledger("alice"), keypair(cluster, "alice")
        with pytest.raises(Rejected) as raised:
            await ledger.call("put", by="alice", key="b", after="a")
        assert (raised.value.reason, raised.value.outcome.height) == ("too_early", 0)
        with pytest.raises(Refused) as short:  # Funds can still arrive, so a block decides.
            await ledger.call("take", by="alice", units=101, pay={CASH: 101})
        assert (short.value.code, short.value.outcome.height > 0) == ("insufficient_free", True)

        async def heights_and_codes(calls):
            alice, signed = bytes(Account.of_member("alice")), []
            for number, arguments in enumerate(calls):
                call = CallApplication(alice, "put", encode_value(arguments))
                signed.append(Transaction(cluster.genesis.network_id, 500, number.to_bytes(16), alice, (call,)))
            await ledger.client.submit([each.sign([key]) for each in signed])
            outcomes = await ledger.client.wait_settled([each.id for each in signed], 60)
            return [(each.height > 0, each.ok) for each in (outcomes[one.id] for one in signed)]

        with trio.fail_after(60):
            assert await heights_and_codes([{"key": "a"}, {"key": "b", "after": "a"}]) == [(True, True)] * 2
            refused = await heights_and_codes([{"key": "c", "after": "z"}] * (MAX_TRIALS + 3))
        assert refused == [(False, False)] * MAX_TRIALS + [(True, False)] * 3


async def test_any_key_calls_an_open_application_and_pays_decimal_amounts():
    options = {"callers": "anyone", "brokers": 2, "processes": False}
    async with p2pledger.Cluster(1, application=Probe, **options) as cluster:
        ledger = await cluster.ledger("broker-1")
        assert (await ledger.call("put", by=Keypair.generate(), key="a", value=5)).value == 5
        with pytest.raises(Rejected) as raised:  # This asset has two decimals.
            await ledger.call("look", by="broker-1", pay={"CNY@ICBC": "0.25"})
        assert raised.value.detail == "0.25 CNY@ICBC not accepted"
        with pytest.raises(p2pledger.InvalidInput, match=r"could mean 25\.00 or 0\.25"):
            await ledger.call("look", by="broker-1", pay={"CNY@ICBC": 25})


def test_a_replacement_restarts_a_network_that_a_call_has_stopped(tmp_path):
    # The trial passes, since it does not see the first of the two calls.
    first = fragile(tmp_path / "first.py", "if ctx.store.get('count') == 1: raise exhausted")
    directory = tmp_path / "cluster"
    with sync.Cluster(2, application=first, directory=directory) as cluster:
        alice, client = bytes(Account.of_member("alice")), cluster.ledger("alice").client
        call, key = CallApplication(alice, "work"), keypair(cluster, "alice")
        calls = [Transaction(cluster.genesis.network_id, 500, bytes([n] * 16), alice, (call,)) for n in range(2)]
        client.submit([each.sign([key]) for each in calls])
        wait_until(cluster.ps, lambda nodes: any(node.state == "failed" for node in nodes), timeout_s=30)
    second = fragile(tmp_path / "second.py", "pass", read_application(first).digest.hex())
    with sync.Cluster(application=second, directory=directory) as cluster:
        assert cluster.ledger("alice").call("work", by="alice").value == 3


def test_a_validator_that_diverges_or_has_other_code_stops_and_says_so(tmp_path):
    body = f"ctx.store['odd'] = os.path.exists(f'{tmp_path}/{{os.getpid()}}'); "
    body += "threading.Event().wait(2 * ctx.store['odd'])"
    with sync.Cluster(4, application=fragile(tmp_path / "code.py", body)) as cluster:
        ledger = cluster.ledger("alice", "node-1")
        (tmp_path / str(cluster.ps()[3].process.pid)).touch()
        ledger.call("work", by="alice")
        wait_for_log(cluster, "node-4", "may not be deterministic")
        wait_for_log(cluster, "node-4", "1 of 'work'")
        wait_for_log(cluster, "node-4", "the key ('odd',) is True")
        wait_for_log(cluster, "node-4", "slow_application")
        assert ledger.call("work", by="alice").value == 2
        cluster.stop("node-3")
        [installed] = Path(cluster.log_path("node-3").parent, "application").iterdir()
        installed.write_text(installed.read_text() + "# edited\n")
        with pytest.raises(NodeFailed, match="which is not here"):
            cluster.restart("node-3")


def test_validators_without_a_quorum_name_the_first_key_that_differs(tmp_path):
    body = "threading.Event().wait(0.05); ctx.store['usage'] = f'{os.getpid()} {os.times()}'"
    with sync.Cluster(2, application=fragile(tmp_path / "code.py", body)) as cluster:
        with suppress(p2pledger.TimedOut):
            cluster.ledger("alice").call("work", by="alice", timeout_s=5)
        logs = cluster.log_path("node-1"), cluster.log_path("node-2")
        wait_until(lambda: any("first difference: the key ('usage',)" in log.read_text() for log in logs), timeout_s=30)


def test_the_commands_call_query_and_upgrade(tmp_path, p2pledger_process):
    def run(*words, code=0):
        done = p2pledger_process("application", *words, "--directory", tmp_path)
        assert done.code == code, done.talk
        return done.data + done.talk * bool(code)

    with sync.Cluster(1, application=Probe, holdings={CASH: 100}, directory=tmp_path):
        assert run("call", "take", "units=5", "--by", "alice", "--pay", f"{CASH}=5") == "5\n"
        assert "underpaid" in run("call", "take", "units=5", "--by", "alice", code=1)
        assert json.loads(run("query", "get", "key=taken", "--json"))["value"] == 5
        (careless := tmp_path / "careless.py").write_text(Path(probe.__file__).read_text() + "import os\nos.getenv\n")
        assert "with os.getenv" in run("install", f"{careless}:Second", code=2)
        upgrade = "upgrade", f"{probe.__file__}:Second", "--by"
        assert "Nobody Here" in run(*upgrade, "Nobody Here", code=2)
        assert "proposal 1 upgrades to Second" in run(*upgrade, genesis_account_id("node-1").hex())
        assert "proposal 1 upgrades to Second" in run(*upgrade, "node-1")
