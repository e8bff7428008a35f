"""doctor tells a network on an older rules version what it lacks, and does not fail for that."""

import pytest
import trio

from p2pledger import Cluster
from p2pledger.oversight.verification.rules_advice import (
    RISKS,
    UNSTAMPED_DRAFT_RISKS,
    retention_check,
    rules_check,
)
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate


@pytest.mark.slow
@pytest.mark.parametrize("version", [9, NEWEST_RULES])
async def test_the_missing_corrections_are_listed(p2pledger, tmp_path, version):
    async with Cluster(1, directory=tmp_path / "net", rules=version, opening=False, processes=False):
        check = await trio.to_thread.run_sync(rules_check, tmp_path / "net")
        retention = await trio.to_thread.run_sync(retention_check, tmp_path / "net")
        parked = await trio.to_thread.run_sync(
            p2pledger, "party", "parked", "broker-1", "-d", tmp_path / "net", "--json"
        )
    assert (check["ok"], check["warning"], check["found"]) == (True, version < NEWEST_RULES, f"version {version}")
    assert check["missing"] == [gate.description for gate in Gate if gate.since > version]
    of_drafts = UNSTAMPED_DRAFT_RISKS if version < 10 else ()
    assert check["risks"] == [*(risk for gate, risk in RISKS.items() if gate.since > version), *of_drafts]
    assert all(risk in check["advice"] for risk in check["risks"])
    assert (retention["ok"], retention["warning"], retention["found"]) == (True, True, "off")
    assert parked.values["lines"] == []
    if version == 9:
        told = await trio.to_thread.run_sync(p2pledger, "node", "doctor", "-d", tmp_path / "net")
        assert "no node answers" in told.data
        assert Gate.CLOSED_WITHOUT_REGISTERS.description in told.talk
        assert "network rules upgrade" in told.talk
