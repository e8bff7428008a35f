"""The chart's prepare.py on a volume that an earlier release has made."""

import json
from pathlib import Path

from p2pledger.client.access import founding
from p2pledger.client.access.consortium import load_genesis

SCRIPT = Path(__file__).parents[2] / "deploy/helm/files/prepare.py"


def prepare(mounts, volume, *, has_node):
    source = SCRIPT.read_text().replace("/run/p2pledger", str(mounts)).replace("/var/lib/p2pledger", str(volume))
    exec(source, script := {"__name__": "prepare"})
    script["prepare_test_member"](0, has_node=has_node)
    return load_genesis(volume).hash


def test_a_test_network_of_rules_version_6_survives_an_upgrade(tmp_path, monkeypatch):
    plan = {"test_network": {"name": "net", "hosts": ["127.0.0.1"], "parameters": {}}}
    for name, text in (("chart/plan.json", json.dumps(plan)), ("seed/seed", "seed")):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text)
    with monkeypatch.context() as released:
        released.setattr(founding, "NEWEST_RULES", 6)
        founded = prepare(tmp_path, tmp_path / "validator", has_node=True)
    assert prepare(tmp_path, tmp_path / "validator", has_node=True) == founded
    assert prepare(tmp_path, tmp_path / "generator", has_node=False) == founded  # Its volume is always new.
    plan["test_network"]["rules"] = 7
    (tmp_path / "chart/plan.json").write_text(json.dumps(plan))
    prepare(tmp_path, tmp_path / "newer", has_node=True)
    assert load_genesis(tmp_path / "newer").rules == 7
