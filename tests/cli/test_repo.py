"""A repo by commands: agreed upon, listed, and cancelled before it starts."""

import pytest

from tests.cli.commands import Command
from tests.cli.market import Place, after

BOND = "CND100000017@CSDC"


@pytest.mark.slow
def test_a_repo_is_entered_shown_and_cancelled(p2pledger: Command, place: Place) -> None:
    agree = f"repo agree-terms --by broker-5 --other broker-6 --money CNY@ICBC --eligible {BOND},2% --publishers CCDC"
    publish = f"market publish-value --by CCDC --name {BOND} --date {after(-1)} --value 100"
    enter = (
        f"repo open --seller broker-5 --buyer broker-6 --kind title_transfer --asset {BOND} --units 10 "
        f"--money CNY@ICBC --rate 3.65% --start-date {after(10)} --end-date {after(20)}"
    )
    assert p2pledger(*agree.split(), *place).code == 0
    stale = p2pledger(*enter.split(), *place)
    assert (stale.code, "recent price" in stale.data + stale.talk) == (1, True)
    assert p2pledger(*publish.split(), *place).code == 0
    identifier = p2pledger(*enter.split(), "--json", *place).values["object"]
    assert identifier in p2pledger("repo", "list", "broker-6", *place).data
    assert "repurchase price  980.98 CNY@ICBC" in p2pledger("repo", "show", identifier, *place).data
    assert p2pledger("repo", "end", "--repo", identifier[:8], *place).code == 0
    assert p2pledger("repo", "show", identifier, "--json", *place).values["lines"][0]["status"] == "cancelled"
    assert identifier in p2pledger("repo", "show", identifier[:7], *place).data
    for unknown in ("0" * 64, "0" * 12):
        assert "there is no such repo" in p2pledger("repo", "show", unknown, *place).talk
    assert p2pledger("repo", "show", identifier[:6] + "01"[identifier[6] == "0"], *place).code == 2
