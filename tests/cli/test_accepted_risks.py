"""Accepting one risk accepts no other, in the library and on the command line."""

import re
from pathlib import Path

import pytest

from p2pledger import accept_risk, sync
from p2pledger.client.risks import DEFAULT_RISKS, Risk, confirm_risk, confirm_risks
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.changes import ExpelMember, SetBylaw
from p2pledger.primitives.market.definitions import FIX_BYLAW
from p2pledger.primitives.names import genesis_account_id


def passes(risk):
    try:
        confirm_risk(risk, "it is risky", "Stop")
    except InvalidInput as error:
        return f"--accept-risk {risk} " not in error.hint
    return True


def test_a_block_accepts_only_the_risks_that_it_names():
    for risk in Risk:
        with accept_risk(risk.value):
            assert set(filter(passes, Risk)) == {risk}
    with accept_risk():
        assert set(filter(passes, Risk)) == DEFAULT_RISKS
    with accept_risk("lockout"), accept_risk("former-key, halt"):
        assert set(filter(passes, Risk)) == {"lockout", "former-key", "halt"}
    assert not any(map(passes, Risk))
    with pytest.raises(InvalidInput, match="'lock-out' is not a risk"), accept_risk("lock-out"):
        pass


def test_a_refusal_names_all_risks_that_are_left():
    found = {Risk.HALT: ["one"], Risk.OLD_RULES: ["two"], Risk.LOCKOUT: [], Risk.FORMER_KEY: ["three"]}
    with accept_risk(), pytest.raises(InvalidInput) as refusal:
        confirm_risks(found, "Stop")
    assert (refusal.value.what, "old-rules,former-key" in refusal.value.hint) == ("two; three", True)


def test_the_manual_explains_each_risk():
    unnamed, named = (Path(__file__).parents[2] / "docs/reference/risks.md").read_text().split("## By name only")
    assert set(re.findall(r"^\| `(.+?)`", unnamed, re.MULTILINE)) == DEFAULT_RISKS
    assert set(re.findall(r"^\| `(.+?)`", named, re.MULTILINE)) == set(Risk) - DEFAULT_RISKS


@pytest.mark.slow
def test_a_command_that_accepts_one_risk_is_stopped_by_the_next(p2pledger):
    policy = f"1 of {Keypair.generate().public_key.hex()}"
    with sync.Cluster(1, seed=7, processes=False, rules=9) as cluster:

        def hint(*words):
            return p2pledger(*words, "--json", "-d", cluster.directory).values.get("hint", "")

        change = "account", "set-policy", "--account", "broker-1", "--policy", policy, "--simulate"
        assert "unchecked-key" in hint(*change, "--accept-risk")
        assert "lockout" in hint(*change, "--accept-risk", "unchecked-key")
        assert not hint(*change, "--accept-risk", "unchecked-key,lockout")
        assert not hint(*change, "--accept-risk=unchecked-key", "--accept-risk", "lockout")

        # Under rules version 9 the last of two proposals would win.
        propose = "network", "proposal", "make", "--by", "CCDC", "--set"
        assert not hint(*propose, "due_per_block=600")
        assert not hint(*propose, "idempotency_days=9")
        assert "rival-proposal" in hint(*propose, "due_per_block=900", "--accept-risk")
        assert not hint(*propose, "due_per_block=900", "--accept-risk", "rival-proposal")


@pytest.mark.slow
def test_the_option_without_a_name_does_not_take_the_next_argument(p2pledger):
    with sync.Cluster(1, seed=7, processes=False, index=False) as cluster:
        proposal, by = ("network", "proposal"), ("--by", "CCDC", "-d", cluster.directory)
        assert p2pledger(*proposal, "make", "--accept-risk", "--set", "due_per_block=600", *by).code == 0
        voted = p2pledger(*proposal, "vote", "--accept-risk", 1, "yes", *by)
        assert voted.code == 0, voted.talk


@pytest.mark.slow
def test_a_proposal_leaves_no_register_without_a_keeper_and_drops_no_definition(p2pledger, tmp_path):
    with sync.Cluster(2, seed=7, processes=False, index=False) as cluster:
        ledger, file = cluster.ledger(), tmp_path / "proposal.toml"

        def propose(*changes, options=()):
            file.write_text(f'title = "t"\nchange = [{", ".join(f"{{ {each} }}" for each in changes)}]')
            words = "network", "proposal", "make", file, "--by", "CCDC", *options, "--json"
            return p2pledger(*words, "-d", cluster.directory).values.get("hint", "")

        def call(change):
            return ledger.do("propose", by="CCDC", title="t", options=[{"name": "yes", "changes": [change.encode()]}])

        def definitions(*versions, digit="a"):
            return " ".join(f"{version}={digit * 64}" for version in versions)

        expel = 'do = "expel_member", member = "CSDC"'
        assert "no-successor" in propose(expel, options=["--accept-risk"])
        with pytest.raises(InvalidInput, match="CSDC keeps a register"):
            call(ExpelMember(genesis_account_id("CSDC")))
        assert not propose(expel, options=["--accept-risk", "no-successor"])
        assert not propose(expel, 'do = "name_successor", member = "CSDC", successor = "CCDC"')

        made = call(SetBylaw(FIX_BYLAW, definitions("FIX.4.4"))).check().made
        for voter in cluster.nodes:
            ledger.do("cast_vote", by=voter, proposal=made, ranking=[1]).check()
        assert p2pledger("network", "proposal", "show", made, "--wait", "-d", cluster.directory).code == 0
        bylaw = f'do = "set_bylaw", name = "{FIX_BYLAW}", text = '
        assert "dropped-item" in propose(f'{bylaw}"{definitions("FIXT.1.1")}"')
        with pytest.raises(InvalidInput, match=r"would drop FIX\.4\.4"):
            call(SetBylaw(FIX_BYLAW, definitions("FIXT.1.1")))
        assert not propose(f'{bylaw}"{definitions("FIX.4.4", "FIXT.1.1", digit="b")}"')
        assert not propose(f'{bylaw}""')
