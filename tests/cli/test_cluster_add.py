"""`cluster add`, `logs`, `fault loss` and `up --start`, on node processes."""

import json
from urllib.request import ProxyHandler, build_opener

import pytest

pytestmark = pytest.mark.slow


def test_a_cluster_of_the_past_grows_and_is_restored(p2pledger, tmp_path):
    def run(*arguments):
        done = p2pledger(*arguments, "--directory", tmp_path)
        assert done.code == 0, done.talk
        return done

    def nodes(done):
        return [(node["name"], node["role"], node["votes"]) for node in done.values["nodes"]]

    up = run("cluster", "up", "--detach", "-n", 1, "--set", "epoch_blocks=50", "--start", "2020-03-02", "--json")
    try:
        assert up.values["time"].startswith("2020-03-02T00:0")
        run("cluster", "snapshot", "alone")
        assert "the seat of Alpha begins at 101" in run("cluster", "add", "Alpha").talk
        added = run("cluster", "add", "Watch", "--observer", "--json")
        assert nodes(added) == [("CCDC", "validator", True), ("Alpha", "validator", True), ("Watch", "observer", False)]
        assert all(node["height"] > 100 for node in added.values["nodes"])
        shown = run("cluster", "ps")
        assert "warning" not in shown.talk
        assert "behind this machine's, at 2020-03-02" in shown.talk
        assert p2pledger("cluster", "add", "CCDC", "--directory", tmp_path).code == 2
        with build_opener(ProxyHandler({})).open(f"{up.values['explorer']}api/v1/status", timeout=60) as answer:
            assert "2020-03-02T" in answer.read().decode().partition('"ledger_now_at"')[2][:20]

        lossy = run("cluster", "fault", "loss", "Watch", 2.5, "--to", "Alpha", "--json")
        assert lossy.values["faults"] == ["loss Alpha Watch 2.5 %"]
        assert "1 of 2 validators are ready and vote: fewer than a quorum" in run("cluster", "kill", "Alpha").talk

        entries = list(map(json.loads, run("cluster", "logs", "--since", "1h", "--json").data.splitlines()))
        assert [entry["time"] for entry in entries] == sorted(entry["time"] for entry in entries)
        assert {entry["node"] for entry in entries} == {"CCDC", "Alpha", "Watch"}
        assert run("cluster", "logs", "--event", "ready", "-n", 1).data.split()[1:4] == ["Watch", "info", "ready"]
        assert json.loads(run("cluster", "logs", "Watch", "--event", "starting").data)["name"] == "Watch"

        restored = run("cluster", "restore", "alone", "--json")
        assert (nodes(restored), restored.values["faults"]) == ([("CCDC", "validator", True)], [])
        run("tx", "transfer", "broker-1", "broker-2", "CNY@ICBC", 1)
    finally:
        run("cluster", "down")
