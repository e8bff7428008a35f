"""``node recover`` after a lost disk or vote log. ``pytest -s`` shows the times."""

import os
import re
import shlex
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from pathlib import Path

import pytest
import trio

from p2pledger import sync
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.cluster import backups, node_recovery
from p2pledger.cluster.node_recovery import prepare_node
from p2pledger.primitives.chain.transactions import SetPolicy
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.policies import Policy
from tests.cluster.institutions.market import CASH, KEEPER, Market, issue_cash, ok, pay, vote_in
from tests.market.small_market import key
from tests.polling import wait_until
from tests.retired_rules import retired_rules_allowed
from tests.sizes import sized

pytestmark = pytest.mark.slow
BOND = "DE0005140008@BANK"


def found(market, names, *options):
    market.init("A", *KEEPER)
    for name in names[1:]:
        market.init(name, "--role", "bank")
    market.found(list(names), *options)


def start(market, names, *options):
    found(market, names, *options)
    market.start(*names)
    for name in names:
        market.healthy(name)
    issue_cash(market)


def lose(market, name, pattern="*"):
    market.nodes[name].kill()
    market.nodes[name].wait()
    for path in market.folder(name).glob(pattern):
        if path.name != "config.json":
            shutil.rmtree(path) if path.is_dir() else path.unlink()


def recover(market, name, *options):
    return market.tried(name, "node", "recover", "--no-run", "--json", *options).values


def node_key(market, name):
    return Institution.load(market.home / name).card.node_key


@contextmanager
def trading(market):
    """A sells bonds to B, one trade after the other. Each must succeed."""

    def trade():
        with sync.connect(market.home / "A", member="A", keys=[market.home / "B/keys/B.json"]) as ledger:
            while not stopping.is_set():
                trades.append(ledger.trade("A", "B", BOND, 1, price=f"1 {CASH}"))

    terms = "--kind", "security", "--decimals", 0, "--issuer", "A", "--name", "b"
    market.at("A", "asset", "define", "--asset", BOND, *terms)
    for asset, target in (BOND, "A"), (CASH, "B"):
        market.at("A", "asset", "issue", "--asset", asset, "--target", target, "--amount", 10**6)
    stopping, trades = threading.Event(), []
    with ThreadPoolExecutor(1) as pool:
        trader = pool.submit(trade)
        try:
            wait_until(lambda: trades or trader.done())
            yield
        finally:
            stopping.set()
        trader.result()
    print(f"{len(trades):,} trades")


@pytest.mark.parametrize("business", [trading, nullcontext], ids=["trading", "idle"])
def test_one_command_brings_a_validator_back(market, business):
    start(market, "ABCD", "--set", f"epoch_blocks={sized(30, full=1_000)}", "--set", "accredited_issuers=0")
    with business(market):
        lose(market, "D")
        began_s = time.monotonic()
        market.start("D", verb="recover")
        wait_until(lambda: "voting:" in market.said("D") or market.nodes["D"].poll(), timeout_s=300)
        print(f"votes after {time.monotonic() - began_s:.0f} s, at a load average of {os.getloadavg()[0]:.1f}")
    assert market.nodes["D"].poll() is None, market.said("D")
    market.stop("C")  # Now every quorum needs the new key.
    pay(market, "A", "A", "B", 1)


def test_two_of_seven_recover_together(market):
    start(market, "ABCDEFG", "--set", "epoch_blocks=100")
    lose(market, "F", "votes.db*")
    lose(market, "G")
    shutil.rmtree(market.home / "G" / "nodes")
    first = recover(market, "F")
    assert recover(market, "F") == first
    market.at("G", "node", "recover", "--no-run")
    market.start("F", "G")
    assert [market.healthy(name)["state"] for name in "FG"] == ["voting"] * 2
    for name in "DE":
        market.stop(name)
    pay(market, "A", "A", "B", 1)


def test_no_key_that_may_have_voted_is_resumed(market):
    start(market, "ABCD", "--set", "epoch_blocks=20")
    assert recover(market, "D")["code"] == "directory_in_use"
    market.stop("D")
    old = node_key(market, "D")
    assert (recover(market, "D")["code"], node_key(market, "D")) == ("vote_log_intact", old)
    seated = recover(market, "D", "--retire-key")
    shutil.copytree(market.home / "D", market.home / "copy", symlinks=True)
    assert recover(market, "copy")["code"] == "vote_log_intact"
    # The copy votes, so the original is like a disk that was rolled back to its empty vote log.
    assert market.tried("copy", "node", "moved").code == 0
    market.start("copy")
    market.healthy("copy")
    market.stop("C")  # Now every certificate has the copy's vote.
    pay(market, "A", "A", "B", 1)
    market.start("C")
    market.healthy("C")
    lose(market, "copy", "votes.db*")
    assert (recover(market, "D")["code"], node_key(market, "D")) == ("vote_log_intact", seated["node_key"])
    again = recover(market, "copy")
    assert again["code"] == "vote_needed"
    assert "24 hours" in str(again)
    assert "equivocation" not in str(again)


def test_a_seat_is_taken_from_a_live_validator_only_on_demand(market):
    start(market, "ABCD", "--set", "epoch_blocks=300")
    market.at("D", "node", "backup", backup := market.home / "d.backup")
    market.at("spare", "node", "restore", backup, "--member-key", market.home / "D/keys/D.json")
    assert recover(market, "spare")["code"] == "cannot_listen"
    kept = [market.home / "spare" / name for name in ("card.toml", "config-copy.json", "nodes/D/config.json")]
    before, address = [path.read_bytes() for path in kept], market.address()
    refusal = recover(market, "spare", "--address", address)
    assert [path.read_bytes() for path in kept] == before
    assert (refusal["code"], "answers, and is voting" in refusal["why"]) == ("seat_in_use", True)
    assert market.healthy("D")["seat_notice"] == ""

    seated = recover(market, "spare", "--retire-key", "--address", address)
    for name in "BC":  # The network halts before the seat ends.
        market.stop(name)
    notice = f"its seat ends after height {seated['first_height'] - 1}, and passes to the node key {seated['node_key']}"
    assert notice in market.tried("D", "node", "status", "--no-compare").data
    wait_until(lambda: f"warning: seat_ending: {notice}" in market.said("D"))
    checks = market.tried("D", "node", "doctor", "--json").values["checks"]
    assert [(each["warning"], each["found"]) for each in checks if each["name"] == "seat"] == [(True, f"D: {notice}")]


def test_a_validator_that_only_the_others_hear_keeps_its_seat(market, monkeypatch):
    monkeypatch.setattr(node_recovery, "_SILENCE_S", 0.5)
    found(market, "ABCD")
    market.set("D", listen_port=int(market.address().partition(":")[2]))  # Nobody can dial it.
    market.start(*"ABCD")
    market.healthy("D")
    shutil.copytree(market.home / "D", market.home / "spare", ignore=shutil.ignore_patterns("nodes"))
    refusal = recover(market, "spare", "--listen", market.address())
    assert (refusal["code"], "is heard by" in refusal["why"]) == ("seat_in_use", True)
    checks = market.tried("D", "node", "doctor", "--json").values["checks"]
    assert [each["warning"] for each in checks if each["name"] == "address"] == [True]


def test_a_usable_key_is_not_retired_without_a_quorum_of_the_others(market):
    start(market, "AB")
    market.stop("B")
    old = node_key(market, "B")
    refusal = recover(market, "B", "--retire-key", "--timeout", 2)
    assert (refusal["code"], node_key(market, "B")) == ("no_quorum", old)
    assert recover(market, "B", "--timeout", 1)["code"] == "vote_log_intact"
    market.start("B")
    assert market.healthy("B")["state"] == "voting"


def test_a_validator_recovers_while_the_market_is_stopped(market):
    market.init("A", *KEEPER)
    for name, role in ("B", "regulator"), ("C", "regulator"), ("D", "bank"):
        market.init(name, "--role", role)
    market.found(list("ABCD"), "--set", "epoch_blocks=8")
    market.start(*"ABCD")
    for name in "ABCD":
        market.healthy(name)
    issue_cash(market)
    shutil.copy(market.home / "C/keys/C.json", market.home / "B/keys")
    market.at("B", "account", "orders", "stop-market", "--authority", "B", "--approver", "C", "--expires", "4h")
    lose(market, "D")
    market.start("D", verb="recover")
    assert market.healthy("D")["state"] == "voting"  # This begins to wait while the node has no key.
    assert "market_stopped" in market.tried("D", "tx", "transfer", "D", "A", CASH, 1, "--json").data


def test_after_all_other_keys_were_replaced_a_lost_disk_needs_a_new_invitation(market):
    start(market, "ABCD", "--set", "epoch_blocks=8")
    for name in "ABC":
        lose(market, name, "votes.db*")
        market.at(name, "node", "recover", "--no-run")
        market.start(name)
        market.healthy(name)
    lose(market, "D")
    refusal = recover(market, "D", "--timeout", 2)
    assert (refusal["code"], "node join" in refusal["hint"]) == ("no_quorum", True)
    invitation = market.at("A", "node", "invite", file := market.home / "invitation.json")
    market.at("D", "node", "join", file, "--genesis-hash", invitation["genesis_hash"])
    market.at("D", "node", "recover", "--no-run")
    market.start("D")
    assert market.healthy("D")["state"] == "voting"
    market.stop("C")
    pay(market, "A", "A", "B", 1)
    header = market.at("D", "proof", "light", "header", "--state", market.home / "light.state")
    assert len(header["changed_in_epochs"]) == 4


def test_earlier_rules_need_a_vote(market, monkeypatch):
    def draft_under_version_7(*arguments):
        Market.draft(market, *arguments, "--access", "open")
        market.founding.write_text(re.sub(r"(?m)^rules = \d+", "rules = 7", market.founding.read_text()))

    monkeypatch.setattr(market, "draft", draft_under_version_7)
    with retired_rules_allowed():
        start(market, "ABCD", "--set", "epoch_blocks=8")
    market.stop("D")
    old, refusal = node_key(market, "D"), recover(market, "D", "--retire-key")
    assert (refusal["code"], "rules version 8" in refusal["why"], node_key(market, "D")) == ("vote_needed", True, old)
    lose(market, "D")
    assert recover(market, "D")["code"] == "vote_needed"
    vote_in(market, "D", "ABC")
    market.start("D")
    assert market.healthy("D")["state"] == "voting"


def test_a_member_with_two_key_holders_can_request_approval_of_the_printed_operation(market):
    start(market, "ABCD", "--set", "epoch_blocks=8")
    own = Institution.load(market.home / "D").keypairs()[0]
    policy = Policy(2, tuple(sorted([(own.public_key, 1), (key("officer").public_key, 1)])), 2)

    async def set_policy():
        async with RemoteNetwork(market.home / "D").connect("D") as client:
            account = genesis_account_id("D")
            (await client.transact([SetPolicy(account, policy)], account, [own])).check()

    trio.run(set_policy)
    market.stop("D")
    old = node_key(market, "D")
    assert (recover(market, "D", "--retire-key")["code"], node_key(market, "D")) == ("no_key", old)
    lose(market, "D")
    refusal = recover(market, "D")
    assert refusal["code"] == "no_key"
    market.at("D", *shlex.split(refusal["hint"].partition("p2pledger ")[2]))


def test_without_a_quorum_it_names_the_restart_and_keeps_its_new_key(market):
    start(market, "AB")
    lose(market, "B")
    keys = set()
    for _ in range(2):
        done = market.tried("B", "node", "recover", "--timeout", 2, "--json")
        assert (done.code, done.values["code"]) == (1, "no_quorum")
        assert "network restart sign" in done.talk
        keys.add(node_key(market, "B"))
    assert len(keys) == 1


@pytest.mark.parametrize("step", ["remove_durably", "reassign_store", "replace", "write_keypair", "mark_original"])
def test_an_interrupted_change_of_the_key_is_finished(market, monkeypatch, step):
    def interrupt(*_, **__):
        raise KeyboardInterrupt

    found(market, "AB")
    old = node_key(market, "B")
    with monkeypatch.context() as patch:
        patch.setattr(backups, step, interrupt)
        with pytest.raises(KeyboardInterrupt):
            prepare_node(market.home / "B", print, retires_key=True)
    finished = prepare_node(market.home / "B", print)
    assert old != finished.card.node_key == finished.keypairs()[-1].public_key.hex()
    assert prepare_node(market.home / "B", print) == finished


def test_a_sole_validator_follows_the_printed_restart(market, monkeypatch):
    monkeypatch.chdir(market.home)
    start(market, "A", "--set", "epoch_blocks=4")
    for _ in range(4):
        market.at("A", "asset", "issue", "--asset", CASH, "--target", "A", "--amount", 1)
    market.at("A", "node", "backup", "a.backup")
    lose(market, "A")
    advice = market.tried("new", "node", "restore", "a.backup", "--member-key", "A/keys/A.json").talk
    assert "proposal make" not in advice
    steps = re.findall(r"^  p2pledger (network restart .*)$", advice, re.MULTILINE)
    recovery = market.tried("new", "node", "recover").talk
    assert all(step in recovery for step in steps)
    genesis_hash = ""
    for step in steps:
        words = shlex.split(step.replace("HASH", genesis_hash))
        result = ok(*(next(Path().glob(word)) if "*" in word else word for word in words))
        genesis_hash = result["genesis_hash"] if "propose" in words else genesis_hash
    market.start("new")
    assert market.healthy("new")["state"] == "voting"
    assert market.at("new", "proof", "light", "header")["epoch"] > 1  # Before any business after the restart.
    market.at("new", "asset", "redeem", "--asset", CASH, "--source", "A", "--amount", 100)


def test_a_repeated_retire_key_does_not_cost_a_voting_validator_its_seat(market):
    start(market, "ABCD", "--set", "epoch_blocks=8")
    market.stop("D")
    seated = recover(market, "D", "--retire-key")["node_key"]
    market.start("D")
    assert market.healthy("D")["state"] == "voting"
    pay(market, "A", "A", "D", 1)
    wait_until(lambda: market.tried("D", "tx", "transfer", "D", "A", CASH, 1).code == 0)
    market.stop("D")
    refusal = recover(market, "D", "--retire-key")  # "If it is interrupted, repeat it."
    assert (refusal["code"], "24 hours" in refusal["why"]) == ("vote_needed", True)
    assert node_key(market, "D") == seated


def test_the_advice_for_a_copied_directory_does_not_take_the_seat_of_a_live_validator(market):
    start(market, "ABCD", "--set", "epoch_blocks=8")
    market.stop("D")
    shutil.copytree(market.home / "D", market.home / "trial")  # Another tool's backup, restored as a test.
    market.start("D")
    assert market.healthy("D")["state"] == "voting"
    refusal = recover(market, "trial", "--address", market.address())
    assert refusal["code"] == "seat_in_use", refusal["hint"]
    market.stop("D")
    assert recover(market, "trial", "--address", market.address())["code"] == "vote_log_intact"


def test_a_recovery_can_be_repeated_after_its_seat_has_begun(market):
    start(market, "ABCD", "--set", "epoch_blocks=8")
    lose(market, "D")
    seated = recover(market, "D")
    wait_until(lambda: market.at("A", "node", "status", "--no-compare")["height"] >= seated["first_height"] - 1)
    pay(market, "A", "A", "B", 1)
    refusal = recover(market, "D", "--retire-key")  # It may follow a rollback.
    assert (refusal["code"], "without --retire-key" in refusal["hint"]) == ("vote_log_intact", True)
    assert recover(market, "D") == seated
    market.start("D", verb="recover")
    assert market.healthy("D")["state"] == "voting"


def test_the_kept_files_of_a_live_validator_stay_unchanged_and_cannot_halt_the_network(market):
    def contents():
        return {path: path.is_file() and path.read_bytes() for path in kept.rglob("*")}

    start(market, "ABCD", "--set", "epoch_blocks=8")
    kept = shutil.copytree(market.home / "D", market.home / "kept", ignore=shutil.ignore_patterns("nodes"))
    before, options = contents(), ("--address", market.address(), "--keep", 500)
    assert recover(market, "kept", *options)["code"] == "seat_in_use"
    market.stop("C")
    assert recover(market, "kept", *options, "--retire-key", "--timeout", 5)["code"] == "no_quorum"
    assert contents() == before
    assert market.healthy("D")["seat_notice"] == ""


def test_a_working_seat_is_kept_for_the_quorum_although_the_first_check_timed_out(market, monkeypatch):
    monkeypatch.setattr(node_recovery, "_FIRST_CHECK_TIMEOUT_S", 0)  # As after a slow passphrase, or frozen peers.
    start(market, "ABCD", "--set", "epoch_blocks=8")
    shutil.copytree(market.home / "D", market.home / "kept", ignore=shutil.ignore_patterns("nodes"))
    market.stop("C")
    options = "--address", market.address(), "--retire-key"
    assert recover(market, "kept", *options, "--timeout", 3).get("code") == "no_quorum"
    pay(market, "A", "A", "B", 1)
    market.start("C")
    market.healthy("C")
    assert recover(market, "kept", *options)["node_key"] == node_key(market, "kept")


def test_a_validator_that_answers_but_cannot_vote_does_not_count_for_the_quorum(market):
    start(market, "ABCD", "--set", "epoch_blocks=8")
    shutil.copytree(market.home / "D", market.home / "kept", ignore=shutil.ignore_patterns("nodes"))
    lose(market, "C", "votes.db*")
    market.start("C")
    wait_until(lambda: "observing" in market.tried("C", "node", "status", "--no-compare").data)
    refusal = recover(market, "kept", "--address", market.address(), "--retire-key", "--timeout", 3)
    assert refusal.get("code") == "no_quorum"
    pay(market, "A", "A", "B", 1)
