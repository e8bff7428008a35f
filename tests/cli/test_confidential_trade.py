"""The scenario of a confidential trade, and the commands that need no running keeper, on its ledger."""

import pytest

from tests.cli.conftest import running_cluster
from tests.cluster.nodes import sized_nodes

BOND = "CND100000017@CSDC"


@pytest.mark.slow
def test_the_demonstration_and_the_commands(p2pledger, tmp_path):
    directory = tmp_path / "cluster"
    with sized_nodes():
        played = p2pledger("demo", "--scenario", "confidential_trade", "-n", 2, "--seed", 7, "--json", "-d", directory)
    assert played.code == 0, played.talk
    with running_cluster(directory) as there:

        def run(*words, code=0):
            done = p2pledger(*words, *there, "--json")
            assert done.code == code, done.talk
            return done.values

        def held(party):
            lines = run("holdings", party, "--confidential")["holdings"]
            return next(((line["free"], line["frozen"]) for line in lines if line["asset"] == BOND), None)

        def register(reader):
            notes = run("confidential", "register", BOND, reader)["notes"]
            return sorted((note["owner"], note["amount"]) for note in notes)

        assert {pool["asset"]: pool["units"] for pool in run("confidential", "pools")["pools"]}[BOND] == 6_000
        expected = [("broker-1", 1_269), ("broker-2", 731), ("broker-2", 2_000), ("broker-3", 2_000)]
        run("confidential", "replace-key", BOND, "CSRC")
        assert register("CSRC") == register("CSDC") == expected
        assert "not_entitled" in str(run("confidential", "register", BOND, "broker-1", code=2))
        assert "keeper_down" in str(run("tx", "transfer", "broker-1", "broker-2", BOND, 1, "--confidential", code=4))

        share, draft = "CNE100000007@CSDC", tmp_path / "enable.draft"
        key = p2pledger("confidential", "key", share, "CSRC", *there).data.strip()
        run("confidential", "enable", share, "CSRC", "--regulator-key", key, "--draft", draft)
        for party in ("CSDC", "CSRC"):
            run("draft", "sign", draft, party)
        run("draft", "send", draft)
        assert run("confidential", "register", share, "CSRC")["notes"] == []

        run("confidential", "freeze", BOND, "broker-2", "--approver", "CBIRC")
        assert held("broker-2") == (0, 2_731)
        assert run("confidential", "withdraw", "broker-2", BOND)["transactions"] == []
        claw_back = "confidential", "claw-back", BOND, "broker-2", "CCDC", "--approver", "CBIRC", "--amount", 1_500
        assert "frozen_rest" in str(run(*claw_back, code=2))
        run("confidential", "release", BOND, "broker-2", "--approver", "CBIRC")
        assert run(*claw_back, "--as-keeper", code=2)["code"] == "risk_not_accepted"
        run(*claw_back, "--as-keeper", "--once", "C-1", "--accept-risk=revealed-owner")
        assert (
            run(*claw_back[:-1], 1, "--once", "C-1", "--accept-risk=revealed-owner", code=1)["reason"] == "key_reused"
        )
        assert held("broker-2") == (731, 0)
        run("confidential", "withdraw", "broker-2", BOND)
        assert held("broker-2") is None
        public = {line["asset"]: line["free"] for line in run("holdings", "broker-2")["holdings"]}
        assert public[BOND] == 10**6 + 731 - 1_500
