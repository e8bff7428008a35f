"""The commands and the library ask before they support rules that too few validators can run."""

from dataclasses import replace

import pytest

from p2pledger import Draft, InvalidInput, accept_risk, sync
from p2pledger.engine.network.peer_reports import PeerReports
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.changes import ActivateRules
from tests.cli.commands import Command

pytestmark = pytest.mark.slow


def run_older(monkeypatch: pytest.MonkeyPatch, *names: str) -> None:
    """Let these nodes report that they cannot run the newest rules."""

    class Reports(PeerReports):
        def __init__(self, host) -> None:
            super().__init__(host)
            self.is_older = host.name in names

        def answer(self, query):
            answer = super().answer(query)
            return replace(answer, result=("0.7.0", 9, answer.result[2])) if self.is_older else answer

    monkeypatch.setattr("p2pledger.engine.network.peer.PeerReports", Reports)


def test_a_minority_of_old_validators_is_a_warning_and_a_missing_quorum_a_risk(
    p2pledger: Command, tmp_path, monkeypatch: pytest.MonkeyPatch
) -> None:
    run_older(monkeypatch, "VENUE-B")
    (file := tmp_path / "rules.toml").write_text('title = "t"\nchange = [{ do = "activate_rules", version = 10 }]')
    with sync.Cluster(4, seed=7, directory=tmp_path / "net", rules=9, opening=False, processes=False) as cluster:

        def run(*words: object):
            return p2pledger(*words, "-d", cluster.directory)

        made = run("network", "proposal", "make", file, "--by", "CCDC")
        assert (made.code, "VENUE-B runs release 0.7.0 with rules up to 9" in made.talk) == (0, True)
        assert f"rules up to {NEWEST_RULES}): CCDC, CSDC, VENUE-A" in run("node", "doctor").data

        cluster.stop("VENUE-A")
        vote = "network", "proposal", "vote", 1, "yes", "--by", "CCDC"
        refused = run(*vote, "--json")
        assert (refused.code, refused.values["code"]) == (2, "risk_not_accepted")
        assert "the quorum is 3 of 4, and 2 can run them (VENUE-A could not be asked, VENUE-B runs" in refused.data
        assert "--accept-risk" in refused.data
        assert run("network", "proposal", "vote", 1, "no", "--by", "VENUE-B").code == 0
        assert "the ledger would halt" in run(*vote, "--accept-risk").talk

        raw = "tx", "raw", "cast-vote", "--by", "CSDC", "--proposal", 1, "--ranking", 1
        draft = tmp_path / "vote.draft"
        assert run(*raw, "--draft", draft).code == 0
        post = "draft", "post", draft, "--by", "CCDC", "--json"
        assert run(*post).values["code"] == "risk_not_accepted"
        posted = run(*post, "--accept-risk").values["id"]
        assert run("draft", "sign", draft, "CSDC").code == 0
        for words in (raw, ("draft", "send", draft), ("draft", "sign", posted, "CSDC")):
            assert run(*words, "--json").values["code"] == "risk_not_accepted"

        ledger = cluster.ledger()
        market = ledger.market
        options = [{"name": "yes", "changes": [ActivateRules(10).encode().hex()]}]
        for call in (
            lambda: market.cast_vote(by="CSDC", proposal=1, ranking=[1]),
            lambda: market.propose(by="CSDC", title="again", options=options),
            lambda: ledger.submit(Draft.load(draft)),
            lambda: ledger.sign_posted(posted, by="CSDC"),
            lambda: market.sign_draft(draft=posted, by="CSDC"),
        ):
            with pytest.raises(InvalidInput, match="would halt") as risk:
                call()
            assert risk.value.code == "risk_not_accepted"
        with accept_risk():
            market.cast_vote(by="CSDC", proposal=1, ranking=[1]).check()
        assert run("draft", "send", draft, "--accept-risk", "--json").values["reason"] == "voted_twice"
        assert "voted_twice" in run("draft", "sign", posted, "CSDC", "--accept-risk", "--json").data
