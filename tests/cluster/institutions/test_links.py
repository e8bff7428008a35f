"""A link to a ledger that has restarted, from the warning to the remedy of docs/operating/disaster-recovery.md."""

import pytest

from p2pledger import InvalidInput, sync
from tests.cluster.institutions.market import market_in, ok, p2pledger

ASSET = "DE0005140008@CSD"


@pytest.mark.slow
def test_nobody_earmarks_until_the_link_to_a_restarted_ledger_is_renewed(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("east", "west"):
        (tmp_path / f"{name}.home").mkdir()
        (tmp_path / name).symlink_to(tmp_path / f"{name}.home" / "A")
    both = "-d", "east", "-d", "west"

    def link(own: str, other: str, number: int) -> None:
        ok("link", "describe", file := f"{other}-{number}.description", "-d", other)
        ok("link", "propose", file, "--name", other, "--by", "A", "-d", own)
        ok("link", "vote", number, file, "--by", "A", "-d", own)

    with market_in(tmp_path / "east.home") as east, market_in(tmp_path / "west.home") as west:
        for market in (east, west):
            market.init("A", "--role", "depository", "--register", "CSD")
            market.found(["A"], "--set", "epoch_blocks=50", "--set", "accredited_issuers=0")
            market.start("A")
        for market in (east, west):
            market.healthy("A")
            defined = "--kind", "security", "--decimals", 0, "--issuer", "A", "--name", "Share"
            market.at("A", "asset", "define", "--asset", ASSET, *defined)
            market.at("A", "asset", "issue", "--asset", ASSET, "--target", "A", "--amount", 10)
        link("east", "west", 1)
        assert "warning: the link of west to east is missing" in p2pledger("link", "list", *both).talk
        link("west", "east", 1)
        assert ok("link", "list", *both)["missing"] == []
        ok("link", "terms", "sale", f"east: A -> node A 2 {ASSET}", f"west: A -> node A 3 {ASSET}", *both)
        ok("link", "earmark", "sale", "--on", "east", *both)

        west.stop("A")
        west.at("A", "node", "rekey", "--yes")
        for words in (
            ("report", "A.report", "--yes"),
            ("propose", "draft", "A.report", "--validator", "west/card.toml", "--accept-risk"),
            ("sign", "draft", "--accept-risk"),
            ("assemble", "draft", "A.approval"),
            ("accept", "signed.restart", "--accept-risk"),
        ):
            west.at("A", "network", "restart", *words)
        west.start("A")
        west.healthy("A")

        remedy = "the link of east to west predates the restart of west; a vote on east must renew it"
        assert [line["trouble"].startswith(remedy) for line in ok("link", "list", *both)["lines"]] == [True, False]
        assert "must renew it" in p2pledger("link", "status", "sale", *both).data
        refused = p2pledger("link", "earmark", "sale", "--on", "west", *both)
        assert (refused.code, remedy in " ".join(refused.talk.split())) == (2, True)
        with sync.connect_linked("east", "west") as linked:
            terms = linked.terms(f"east: A -> node A 1 {ASSET}", f"west: A -> node A 1 {ASSET}")
            for on in ("east", "west"):
                with pytest.raises(InvalidInput, match=remedy):
                    linked.earmark(terms, on)

        link("east", "west", 2)
        ok("link", "earmark", "sale", "--on", "west", *both)
        assert ok("link", "finish", "sale", *both)["status"] == "settled"
