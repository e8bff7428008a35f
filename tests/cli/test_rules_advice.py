"""doctor tells a network on an older rules version what it lacks, and does not fail for that."""

import pytest
import trio

from p2pledger import Cluster
from p2pledger.oversight.verification.rules_advice import (
    RISKS,
    RISKS_OF_ONE_VERSION,
    UNSTAMPED_DRAFT_RISKS,
    retention_check,
    rules_check,
)
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate


@pytest.mark.quick_cases("4")
@pytest.mark.parametrize("version", [4, 5, 6, 7, 8, 9, NEWEST_RULES])
async def test_the_missing_corrections_are_listed(p2pledger, tmp_path, version):
    async with Cluster(1, directory=tmp_path / "net", rules=version, opening=False, processes=False):
        check = await trio.to_thread.run_sync(rules_check, tmp_path / "net")
        retention = await trio.to_thread.run_sync(retention_check, tmp_path / "net")
        parked = await trio.to_thread.run_sync(
            p2pledger, "party", "parked", "broker-1", "-d", tmp_path / "net", "--json"
        )
    assert (check["ok"], check["warning"], check["found"]) == (True, version < NEWEST_RULES, f"version {version}")
    assert check["missing"] == [gate.description for gate in Gate if gate.since > version]
    own = RISKS_OF_ONE_VERSION.get(version, ())
    of_drafts = UNSTAMPED_DRAFT_RISKS if version < 10 else ()
    assert check["risks"] == [*own, *(risk for gate, risk in RISKS.items() if gate.since > version), *of_drafts]
    assert any("different customers" in risk for risk in check["risks"]) == (version == 8)
    assert ("Do not stay on version 8" in check["advice"]) == (version < 8)
    assert ("can escape a freeze" in check["advice"]) == (version < 7)
    assert all(risk in check["advice"] for risk in check["risks"])
    assert (retention["ok"], retention["warning"], retention["found"]) == (True, True, "off")
    assert parked.values["lines"] == []
    if version == 4:
        told = await trio.to_thread.run_sync(p2pledger, "node", "doctor", "-d", tmp_path / "net")
        assert "no node answers" in told.data
        assert Gate.FAULTS_ARE_CONTAINED.description in told.talk
        assert "activate_rules" in told.talk


@pytest.mark.slow
async def test_version_8_is_warned_first_of_transfers_that_match_across_customers(p2pledger, tmp_path):
    async with Cluster(1, directory=tmp_path / "net", rules=8, opening=False, processes=False):
        told = await trio.to_thread.run_sync(p2pledger, "node", "doctor", "-d", tmp_path / "net")
    risks, _, rest = told.talk.partition("Under version 8")[2].partition("removes these risks")
    assert risks.splitlines()[1].startswith("    - Transfers for different customers can match")
    for subject in ("settle twice", "fees and taxes", "margin call", "close-out", "guarantee", "bonus", "early lock"):
        assert subject in risks
    assert "clearing member" in risks
    assert "activate_rules" in rest
