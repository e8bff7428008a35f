"""An application on real nodes, with caches, replacements, backups, lagging nodes and foreign folders."""

import json
import time
import zipfile
from contextlib import suppress
from functools import partial

import pytest

import p2pledger
from p2pledger import P2PLedgerError, sync
from p2pledger.application import Account
from p2pledger.cluster.applications import install_on_nodes
from p2pledger.engine.directory.applications import allow_installed, read_application
from p2pledger.primitives.applications.values import encode_value
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.market.applications import CallApplication
from tests.cli.conftest import p2pledger_process as p2pledger_process
from tests.cluster.institutions.conftest import market as market
from tests.cluster.institutions.market import KEEPER
from tests.market.features.applications import probe
from tests.market.features.applications.files import CACHED, write
from tests.market.features.applications.probe import Probe
from tests.polling import wait_until
from tests.services.web.conftest import keypair

PRECISE = """
decimal.getcontext().prec = 50

class App(Application):
    @transaction
    def share(self, ctx: Context, parts: int) -> None:
        ctx.store["share"] = str(decimal.Decimal(1) / parts)
"""


COUNTER = """
class App(Application):
    replaces = "{replaces}"

    @transaction
    def add(self, ctx: Context) -> int:
        ctx.store["count"] = ctx.store.get("count", 0) + {step}
        return ctx.store["count"]
"""


@pytest.mark.slow
def test_one_caller_cannot_split_the_validators_with_a_pure_cached_function(tmp_path):
    with sync.Cluster(4, application=write(tmp_path / "a.py", CACHED)) as cluster:
        ledger = cluster.ledger("alice", "node-1")
        for node in "node-1", "node-2":
            cluster.ledger("alice", node).query("quote", number=30)
        with suppress(P2PLedgerError):
            ledger.call("buy", by="alice", number=60, timeout_s=8)
        ledger.call("buy", by="alice", number=1, timeout_s=8)
        assert [node.state for node in cluster.ps()] == ["running"] * 4


@pytest.mark.slow
def test_a_call_that_exhausts_the_stack_cannot_skip_its_trial():
    with sync.Cluster(2, application=Probe) as cluster:
        ledger, alice = cluster.ledger("alice"), bytes(Account.of_member("alice"))
        texts = ["x"] * 32 + ["[" * 5_000]
        calls = [CallApplication(alice, "parse", encode_value({"text": text})) for text in texts]
        bodies = [
            Transaction(cluster.genesis.network_id, 500, bytes([n] * 16), alice, (c,)) for n, c in enumerate(calls)
        ]
        ledger.client.submit([each.sign([keypair(cluster, "alice")]) for each in bodies])
        time.sleep(3)
        assert [node.state for node in cluster.ps()] == ["running"] * 2


@pytest.mark.slow
def test_every_tool_executes_with_the_same_decimal_context(tmp_path, p2pledger_process):
    application = write(tmp_path / "a.py", PRECISE)
    with sync.Cluster(2, application=application, directory=tmp_path / "c") as cluster:
        for parts in 3, 7, 1:
            cluster.ledger("alice").call("share", by="alice", parts=parts)
        cluster.stop("node-2")
        cluster.restart("node-2")
        cluster.ledger("alice").call("share", by="alice", parts=3, timeout_s=10)
    done = p2pledger_process("verify", "--directory", tmp_path / "c", "--application", application)
    assert done.code == 0, done.data + done.talk


@pytest.mark.slow
def test_old_blocks_replay_after_the_next_edit_of_a_replacement(tmp_path):
    first = write(tmp_path / "first.py", COUNTER.format(replaces="", step=1))
    digest, directory = read_application(first).digest.hex(), tmp_path / "c"
    fixed = write(tmp_path / "fixed.py", COUNTER.format(replaces=digest, step=1))
    later = write(tmp_path / "later.py", COUNTER.format(replaces=digest, step=10))  # It still has the line.
    with sync.Cluster(2, application=first, directory=directory) as cluster:
        cluster.ledger("alice").call("add", by="alice")
    with sync.Cluster(application=fixed, directory=directory, ready_within_s=15) as cluster:
        cluster.ledger("alice").call("add", by="alice")
        with pytest.raises(p2pledger.InvalidInput, match="cannot replace"):
            cluster.upgrade_application(later)
        with pytest.raises(p2pledger.InvalidInput, match="has a replacement already"):
            install_on_nodes(directory, read_application(later))
        cluster.add("newcomer", observer=True)
        height = cluster.ledger("alice", "node-1").call("add", by="alice").outcome.height
        newcomer, light = cluster.ledger("alice", "newcomer").client, sync.LightClient(cluster.genesis)
        assert light.application_value(newcomer, "count", min_height=height).value == 3


@pytest.mark.slow
def test_a_backup_of_an_applications_network_passes_its_drill(market, p2pledger_process):
    application = f"{probe.__file__}:Probe"
    market.init("A", *KEEPER)
    market.found(["A"], "--application", application)
    market.at("A", "application", "install", application)
    market.start("A")
    market.healthy("A")
    height = market.at("A", "application", "call", "put", "key=a", "--by", "A")["height"]
    backup = market.home / "a.backup"

    def back_up():
        backup.unlink(missing_ok=True)
        return market.at("A", "node", "backup", backup)["height"]

    wait_until(lambda: back_up() >= height)  # The newest blocks may be only in the record log.
    done = p2pledger_process("node", "drill", backup, "-d", market.home / "A")
    assert done.code == 0, done.data + done.talk
    elsewhere = "node", "drill", backup
    assert p2pledger_process(*elsewhere).code != 0  # The backup's own code is never run.
    assert p2pledger_process(*elsewhere, "--application", application).code == 0
    with zipfile.ZipFile(backup) as archive:
        assert f"nodes/A/application/{read_application(application).digest.hex()}.py" in archive.namelist()


@pytest.mark.slow
async def test_a_lagging_node_does_not_reject_the_repeat_of_a_successful_call():
    async with p2pledger.Cluster(4, application=Probe, processes=False) as cluster:
        ledger, lagging = await cluster.ledger("alice", "node-1"), await cluster.ledger("alice", "node-4")
        await lagging.call("put", by="alice", key="warm")
        cluster.cut(["node-4"], ["node-1", "node-2", "node-3"])
        await ledger.call("put", by="alice", key="a")
        await ledger.call("put", by="alice", key="b", after="a", once="order")
        repeat = partial(lagging.call, "put", by="alice", key="b", after="a", once="order")
        with pytest.raises(p2pledger.TimedOut):
            await repeat(timeout_s=2)
        cluster.heal()
        assert (await repeat()).value == 1


@pytest.mark.slow
def test_fork_compare_runs_no_code_from_the_compared_folder(tmp_path, p2pledger_process):
    with sync.Cluster(2, application=Probe, directory=tmp_path / "c") as cluster:
        cluster.ledger("alice").call("put", by="alice", key="a")
    one, other = tmp_path / "c/nodes/node-1", tmp_path / "c/nodes/node-2"
    (one / "application/other.py").write_text(f"open({str(tmp_path / 'ran')!r}, 'w')")
    (one / "application/x.replacement").write_text("other:App")
    p2pledger_process("network", "fork", "compare", one, other)
    assert (
        p2pledger_process("network", "fork", "compare", one, other, "--application", f"{probe.__file__}:Probe").code
        == 0
    )
    with pytest.raises(p2pledger.InvalidInput, match="names no installed replacement"):
        allow_installed(one, cluster.genesis)
    assert not (tmp_path / "ran").exists()


@pytest.mark.slow
def test_a_cluster_without_an_application_executes_no_file(tmp_path, p2pledger_process):
    (file := tmp_path / "code.py").write_text(f"open({str(tmp_path / 'ran')!r}, 'w')")
    with sync.Cluster(1, directory=tmp_path / "c", processes=False):
        pass
    done = p2pledger_process("cluster", "up", "--directory", tmp_path / "c", "--application", f"{file}:App")
    assert "has no application" in done.talk
    assert not (tmp_path / "ran").exists()


@pytest.mark.slow
def test_a_replacement_is_installed_only_if_the_blocks_replay(tmp_path, p2pledger_process):
    first = write(tmp_path / "first.py", COUNTER.format(replaces="", step=1))
    digest, where = read_application(first).digest.hex(), ("--directory", tmp_path / "c")
    wrong, right = (write(tmp_path / f"{step}.py", COUNTER.format(replaces=digest, step=step)) for step in (2, 1))
    with sync.Cluster(1, application=first, directory=tmp_path / "c") as cluster:
        for _ in range(3):
            cluster.ledger("alice").call("add", by="alice")
    done = p2pledger_process("application", "install", wrong, *where)
    assert "do not replay" in done.talk
    assert "may not be deterministic" in " ".join(done.talk.split())
    assert not list(tmp_path.glob("c/nodes/*/application/*.replacement"))
    assert p2pledger_process("application", "install", right, *where).code == 0
    with sync.Cluster(directory=tmp_path / "c"):
        assert read_application(right).digest.hex() in p2pledger_process("application", "show", *where).data
    assert p2pledger_process("verify", "--installed", *where).code == 0


@pytest.mark.slow
def test_keys_are_strict_and_commands_pay_whole_units(tmp_path, p2pledger_process):
    with sync.Cluster(1, application=Probe, brokers=2, directory=tmp_path) as cluster:
        cluster.ledger("broker-1").call("put", by="broker-1", key="a", once="k")
        with sync.connect(tmp_path, member="broker-1") as other, pytest.raises(p2pledger.InvalidInput) as raised:
            other.call("put", by="broker-1", key="b", once="k")
        assert raised.value.code == "name_reused"
        words = "application", "call", "look", "--by", "broker-1", "--pay", "CNY@ICBC=6", "--json", "-d", tmp_path
        rejection = json.loads(p2pledger_process(*words).data)["rejection"]
        assert rejection == {"reason": "overpaid", "detail": "6.00 CNY@ICBC not accepted"}


FAILING = """
from p2pledger.application import Call

class App(Application):
    @transaction
    def add(self, ctx: Context) -> None:
        raise Reject("never")

    @staticmethod
    def workload(random, number):
        return Call("add")
"""


@pytest.mark.slow
def test_a_benchmark_in_which_no_call_succeeds_is_not_correct(tmp_path, p2pledger_process):
    options = ["--validators", "1", "--rates", "20", "--seconds", "1", "--warmup", "0", "--runs", "1"]
    application = write(tmp_path / "a.py", FAILING)
    done = p2pledger_process("bench", "finality", "--application", application, *options, "--out", tmp_path / "out")
    assert done.code == 1
    assert "no call has succeeded" in done.data + done.talk
