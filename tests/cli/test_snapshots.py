"""`p2pledger cluster snapshot` and `restore`, while a cluster runs and while it does not."""

from pathlib import Path

import pytest

from tests.cli.commands import Command

pytestmark = pytest.mark.slow

SHARE = "CNE100000007@CSDC"


def test_a_cluster_goes_back_to_a_snapshot(p2pledger: Command, tmp_path: Path) -> None:
    place = ("--directory", tmp_path / "cluster")

    def held() -> str:
        lines = p2pledger("holdings", "broker-1", "--json", *place).values["holdings"]
        return next(line["free"] for line in lines if line["asset"] == SHARE)

    assert p2pledger("cluster", "up", "--detach", "--no-explorer", "-n", 1, "--seed", 7, *place).code == 0
    try:
        opening = held()
        assert p2pledger("cluster", "fault", "loss", "CCDC", 5, *place).code == 0
        [taken] = p2pledger("cluster", "snapshot", "opening", "--json", *place).values["snapshots"]
        assert (taken["name"], taken["height"] > 0, taken["size_bytes"] > 0) == ("opening", True, True)
        assert p2pledger("tx", "transfer", "broker-1", "broker-2", SHARE, 100, *place).code == 0
        wrong = p2pledger("cluster", "restore", "openin", *place)
        assert (wrong.code, "Did you mean opening?" in wrong.talk) == (2, True)
        assert "CCDC" in p2pledger("cluster", "restore", "opening", *place).data
        assert held() == opening
    finally:
        down = p2pledger("cluster", "down", *place)

    assert "faults end with the cluster: loss CCDC 5 %" in down.talk
    restored = p2pledger("cluster", "restore", "opening", *place)
    assert "will start from 'opening'" in restored.talk
    assert "(loss CCDC 5 %), restore it again" in restored.talk
    assert p2pledger("cluster", "up", "--detach", "--no-explorer", *place).code == 0
    try:
        assert held() == opening
        assert p2pledger("cluster", "snapshot", "opening", "--delete", "--json", *place).values["snapshots"] == []
    finally:
        p2pledger("cluster", "down", *place)
