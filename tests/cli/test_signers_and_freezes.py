"""Signers see terms and colleagues' names, and holders see their frozen units."""

import time

import pytest

from p2pledger import sync
from p2pledger.client.access.cards import InstitutionCard
from p2pledger.client.access.keyfiles import KeyFile
from tests.cli.market import BOND
from tests.market.small_market import key
from tests.services.web.market import MEMBERS

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster():
    with sync.Cluster(1, seed=7, processes=False, index=True, members=MEMBERS) as running:
        yield running


@pytest.fixture
def run(cluster, p2pledger):
    def run(*words):
        done = p2pledger(*words, "-d", cluster.directory)
        assert done.code == 0, done.talk
        return done

    return run


def test_the_second_clerk_sees_the_question_and_the_first_clerk(cluster, run, tmp_path):
    for name in ("Ann", "Ben"):
        card = InstitutionCard(name, "client", member_key=key(name).public_key.hex())
        (tmp_path / f"{name}.toml").write_text(card.toml())
    policy = f"2 of {tmp_path}/Ann.toml, {tmp_path}/Ben.toml"
    assert (
        "for ever: Ann, Ben"
        in run(
            "account",
            "set-policy",
            "--account",
            "broker-1",
            "--policy",
            policy,
            "--publish-names",
            "--accept-risk=lockout",
        ).talk
    )
    terms = {"assets": BOND, "record_day": time.strftime("%F", time.gmtime(time.time() + 600)), "closes_ms": "9d"}
    vote = cluster.ledger().do("call_vote", by="CCDC", question="Extend the maturity?", **terms).check().made
    cluster.advance("2d")
    KeyFile("clerk", key("Ann")).save(cluster.directory / "keys" / "clerk.json")
    cast, draft = ("company", "ballot", "cast", "broker-1", vote, "for"), tmp_path / "vote.draft"
    run(*cast, "--draft", draft)
    run("draft", "sign", draft, "clerk")
    shown = run("draft", "show", draft).data
    assert '"Extend the maturity?", called by CCDC' in shown
    assert "broker-1 (Ann: 1 of 2 needed)" in shown
    shown = run(*cast, "--for-approval").data
    assert "Extend the maturity?" in shown
    assert f"Ann ({key('Ann').public_key.hex()})" in shown
    assert " Ann " in run("account", "approval", "list", "broker-1").data
    assert "signed by Ann" in run("party", "tasks", "broker-1").data


def test_frozen_units_are_not_shown_as_available(cluster, run):
    ledger, terms = cluster.ledger(), {"party": "broker-1", "asset": BOND, "quantity": 400, "document": "5a" * 32}
    height = ledger.market.order(authority="CSRC", approver="CBIRC", power="partial_freeze", **terms).check().height
    for words in ("holdings", "broker-1"), ("asset", "holders", BOND):
        shown = " ".join(run(*words).data.split())
        assert ("available frozen locked" in shown, " 999,600 400 0" in shown, "free" in shown) == (True, True, False)
        assert ",1000000,0,400,999600" in run(*words, "--csv").data
    [line] = [each for each in run("holdings", "broker-1", "--json").values["holdings"] if each["asset"] == BOND]
    assert (line["free"], line["frozen"], line["available"]) == (1_000_000, 400, 999_600)
    assert ledger.holdings("broker-1")[BOND] == 1_000_000
    assert ledger.holdings("broker-1", available=True, at=height)[BOND] == 999_600
