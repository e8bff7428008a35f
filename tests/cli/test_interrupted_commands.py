"""An interrupted command names its transaction, and an equal one finds out what became of it."""

import json
import os
import re
import signal
import subprocess
import time
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest

from p2pledger import Client, sync
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.engine.server.hosting.children import module_command
from tests.cli.conftest import environment
from tests.client.api.market_calls import BOND, CASH
from tests.market.features.applications.files import write
from tests.polling import wait_until

pytestmark = pytest.mark.slow
VAULT = """
class App(Application):
    @transaction
    def deposit(self, ctx: Context) -> None:
        ctx.accept("DE0007164600@CSDC", 50)
"""


@pytest.fixture
def cluster():
    with sync.Cluster(1, seed=7, processes=False, index=False, overrides={"replay_window": 20}) as running:
        yield running


@pytest.fixture
def pay(cluster, p2pledger):
    """Pays broker-2, and returns the command's result and the sum that broker-2 has received in all."""
    ledger = cluster.ledger()
    before = ledger.holdings("broker-2")[CASH]

    def pay(amount=40, *more, **variables):
        words = "tx", "transfer", "broker-1", "broker-2", CASH, amount, *more, "--json", "-d", cluster.directory
        return p2pledger(*words, **variables), ledger.holdings("broker-2")[CASH] - before

    return pay


@contextmanager
def timing_out(*, is_sent):
    async def submit_and_wait(client, transactions, *, timeout_s, deliver=Client.submit_and_wait):
        if is_sent:
            await deliver(client, transactions)
        raise TimedOut("no outcome")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Client, "submit_and_wait", submit_and_wait)
        yield


@pytest.mark.parametrize("is_sent", [True, False])
def test_a_repeat_finishes_the_first_payment_and_the_next_is_a_new_one(pay, is_sent):
    with timing_out(is_sent=is_sent):
        first, _ = pay()
    assert pay(1)[1] == 1 + 40 * is_sent
    repeat, received = pay("40.00", "--timeout", 30)
    assert (first.code, repeat.code, repeat.values["is_repeat"], received) == (5, 0, True, 41)
    assert repeat.values["id"] in first.talk
    assert pay()[1] == 81


@pytest.mark.parametrize("is_sent", [True, False])
def test_an_expired_transaction_is_looked_up_in_the_blocks(cluster, pay, is_sent):
    with timing_out(is_sent=is_sent):
        pay()
    for _ in range(22):
        cluster.ledger().transfer("broker-3", "broker-4", CASH, 1).check()
    repeat, received = pay()
    assert (repeat.values["is_repeat"], received) == (is_sent, 40)


def test_a_repeat_after_a_split_does_not_move_the_new_units(p2pledger):
    share = "DE0007164600@CSDC"
    with sync.Cluster(1, seed=7, processes=False, index=False, start="2031-03-04") as cluster:
        ledger = cluster.ledger()
        ledger.market.define(asset=share, kind="security", decimals=0, issuer="broker-8", name="Share").check()
        ledger.market.issue(asset=share, target="broker-1", amount=1_000).check()
        split = {"kind": "split", "outturns": f"{share},1,10,0", "record_day": "2031-03-04"}
        ledger.market.announce_reorganisation(by="broker-8", asset=share, **split).check()
        words = "tx", "transfer", "broker-1", "broker-2", share, 50, "--json", "-d", cluster.directory
        with timing_out(is_sent=False):
            p2pledger(*words)
        cluster.fast_forward("2d")
        assert p2pledger(*words).values["code"] == "interrupted_earlier"
        assert ledger.holdings("broker-1")[share] == 100
        assert p2pledger(*words, "--once", "checked").code == 0


@pytest.mark.parametrize("route", ["approval", "application"])
def test_a_repeat_with_an_automatic_key_notices_a_split_too(p2pledger, tmp_path, route):
    share, application = "DE0007164600@CSDC", write(tmp_path / "vault.py", VAULT)
    words = {
        "approval": ("tx", "transfer", "broker-1", "broker-2", share, 50, "--for-approval"),
        "application": ("application", "call", "deposit", "--by", "broker-1", "--pay", f"{share}=50"),
    }[route]

    async def time_out(*arguments, **options):
        raise TimedOut("no outcome")

    with sync.Cluster(1, application=application, brokers=3, processes=False, start="2031-03-04") as cluster:
        ledger, words = cluster.ledger(), (*words, "--json", "-d", cluster.directory)
        ledger.market.define(asset=share, kind="security", decimals=0, issuer="broker-2", name="Share").check()
        ledger.market.issue(asset=share, target="broker-1", amount=1_000).check()
        split = {"kind": "split", "outturns": f"{share},1,10,0", "record_day": "2031-03-04"}
        ledger.market.announce_reorganisation(by="broker-2", asset=share, **split).check()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Client, "_deliver", time_out)
            p2pledger(*words)
        cluster.fast_forward(datetime(2031, 3, 5, 1, tzinfo=UTC))
        [record] = cluster.directory.glob("unfinished/*")
        for age_s, when in (90_000, "more than a day ago"), (7_200, f"before the split of {share}"):
            os.utime(record, (time.time() - age_s,) * 2)
            for _ in range(2):
                assert f"interrupted {when}," in p2pledger(*words).values["what"]
        assert p2pledger(*words, "--once", "checked").code == 0


def test_next_months_payment_is_not_taken_for_a_repeat(cluster, pay):
    with timing_out(is_sent=True):
        pay()
    cluster.advance("30d")
    for _ in range(2):
        stopped, received = pay()
        assert (stopped.code, "interrupted_earlier" in stopped.data, received) == (2, True, 40)
    assert pay(40, "--once", "April")[1] == 80


def test_a_repeat_that_fails_early_names_the_first_transaction(pay):
    with timing_out(is_sent=True):
        first, _ = pay()
    failed, _ = pay(40, "--node", "nowhere")
    [identifier] = re.findall("tx show ([0-9a-f]{64})", failed.talk)
    assert (failed.code, identifier in first.talk, pay()[1]) == (2, True, 40)


def test_a_directory_without_room_for_records_uses_the_state_directory(cluster, pay, tmp_path):
    (cluster.directory / "unfinished").touch()  # Permissions would not stop root.
    with timing_out(is_sent=True):
        pay(XDG_STATE_HOME=str(tmp_path))
    assert pay(XDG_STATE_HOME=str(tmp_path))[1] == 40
    nowhere = {"XDG_STATE_HOME": str(cluster.directory / "unfinished")}
    refused, received = pay(**nowhere)
    assert ("--once KEY" in refused.talk, received) == (True, 40)
    assert pay(40, "--once", "K", **nowhere)[1] == 80


def test_commands_that_wait_side_by_side_are_two_payments_and_name_their_transactions(p2pledger):
    with sync.Cluster(2, seed=7, index=False) as cluster:
        first, second = cluster.nodes
        words = "tx", "transfer", "broker-1", "broker-2", CASH, "40", "--json", "-d", str(cluster.directory)
        before = cluster.ledger().holdings("broker-2")[CASH]
        cluster.kill(second)
        command = module_command("p2pledger", *words, "--node", first, "--timeout=90")
        processes = [subprocess.Popen(command, stdout=subprocess.PIPE, env=environment()) for _ in range(2)]
        wait_until(lambda: sum(bool(x.stat().st_size) for x in cluster.directory.glob("unfinished/*")) == 2)
        named = set()
        for process, number in zip(processes, (signal.SIGINT, signal.SIGTERM), strict=True):
            process.send_signal(number)
            named.add(json.dumps(json.loads(process.communicate()[0])).split("transaction ")[1][:64])
        cluster.restart(second)
        assert {p2pledger(*words).values["id"] for _ in range(2)} == named
        ledger = cluster.ledger()
        ledger.read_barrier()
        assert ledger.holdings("broker-2")[CASH] == before + 80


def test_a_change_that_was_undone_since_its_interruption_is_not_reported_as_done(cluster, p2pledger):
    def limit_holders(count):
        words = "asset", "set-holder-rules", "--by", "CSDC", "--asset", BOND, "--most-holders", count
        return p2pledger(*words, "--json", "-d", cluster.directory)

    with timing_out(is_sent=True):
        limit_holders(100)
    assert limit_holders(200).code == 0
    again = limit_holders(100)
    assert (again.code, again.values["code"]) == (2, "interrupted_earlier"), "the limit is still 200"
    Path(again.talk.rpartition("delete ")[2].strip()).unlink()
    assert limit_holders(100).values["is_repeat"] is False


def test_a_payment_is_finished_after_other_changes(cluster, p2pledger, pay):
    with timing_out(is_sent=True):
        pay()
    words = "asset", "set-holder-rules", "--by", "CSDC", "--asset", BOND, "--most-holders", 100
    assert p2pledger(*words, "-d", cluster.directory).code == 0
    repeat, received = pay()
    assert (repeat.code, received, [*cluster.directory.glob("unfinished/*")]) == (0, 40, [])


@pytest.mark.parametrize("signers", [("broker-3", "broker-1"), ("broker-1",)])
def test_a_payment_that_lacked_a_signature_is_made_once_with_it(cluster, p2pledger, signers):
    def pay(*names):
        words = "tx", "raw", "transfer", "--source", "broker-1", "--target", "broker-2", "--asset", CASH, "--amount", 40
        return p2pledger(*words, *(f"--sign={name}" for name in names), "--json", "-d", cluster.directory)

    before = cluster.ledger().holdings("broker-2")[CASH]
    refused, again, signed = pay("broker-3"), pay("broker-3"), pay(*signers)
    assert (refused.values["reason"], "may still settle" in refused.talk) == ("unauthorised", True)
    assert (again.code, again.values["id"]) == (1, refused.values["id"])
    assert (signed.code, signed.values["id"] == refused.values["id"]) == (0, signers[0] == "broker-3")
    assert cluster.ledger().holdings("broker-2")[CASH] == before + 40


def test_the_replacement_of_an_expired_transaction_survives_a_second_interruption(cluster, pay):
    with timing_out(is_sent=False):
        pay()
    for _ in range(22):
        cluster.ledger().transfer("broker-3", "broker-4", CASH, 1).check()

    async def lose_success(client, transactions, *, timeout_s, deliver=Client.submit_and_wait):
        if (outcomes := await deliver(client, transactions))[0].ok:
            raise TimedOut("no outcome")
        return outcomes

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Client, "submit_and_wait", lose_success)
        assert pay()[1] == 40
    assert pay()[1] == 40


def test_the_maximum_fee_rises_only_after_the_first_transaction_has_expired(p2pledger, monkeypatch):
    options = {"profile": "public", "engine": "dpos", "overrides": {"replay_window": 20, "least_fee": 2}}
    with sync.Cluster(["CSDC"], seed=7, processes=False, index=False, **options) as cluster:
        ledger = cluster.ledger()
        before = ledger.holdings("broker-2")[CASH]

        def pay(max_fee):
            words = "tx", "transfer", "broker-1", "broker-2", CASH, 40, "--max-fee", max_fee
            return p2pledger(*words, "--json", "-d", cluster.directory)

        async def earlier_fee(client):
            return 1

        assert (pay(1).values["code"], [*cluster.directory.glob("unfinished/*")]) == ("fee_too_low", [])
        monkeypatch.setattr(Client, "least_fee", earlier_fee)  # The fee rises just after the signing.
        refused = pay(1)
        monkeypatch.undo()
        raised = pay(2)
        assert (refused.values["reason"], raised.values["code"]) == ("fee_too_low", "interrupted_earlier")
        assert f"after height {refused.values['valid_until']}" in raised.talk
        assert "delete" not in refused.talk + raised.talk
        while ledger.transfer("broker-3", "broker-4", CASH, 1).check().height <= refused.values["valid_until"]:
            pass
        assert (pay(2).code, ledger.holdings("broker-2")[CASH]) == (0, before + 40)
