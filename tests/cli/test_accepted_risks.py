"""Accepting one risk accepts no other, in the library and on the command line."""

import re
from pathlib import Path

import pytest

from p2pledger import accept_risk, sync
from p2pledger.client.risks import DEFAULT_RISKS, Risk, confirm_risk, confirm_risks
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair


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
