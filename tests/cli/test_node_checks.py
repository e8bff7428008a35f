"""doctor warns of what lets a node's disk fill."""

import json
import os
from contextlib import closing
from pathlib import Path

from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.storage.holds import place_hold
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.oversight.verification.node_checks import node_checks


def configure(node: Path, **settings: int) -> None:
    (node / "config.json").write_text(json.dumps({"schema": "p2pledger.node/1", "name": "A", **settings}))


def test_a_failed_snapshot_is_reported_until_a_later_one_is_written(tmp_path: Path) -> None:
    configure(tmp_path)
    (tmp_path / "snapshots").mkdir()
    (snapshot := tmp_path / "snapshots" / "1.snapshot").touch()
    os.utime(snapshot, (1, 1))
    with closing(Journal(tmp_path / "node.log", level="warning")) as journal:
        journal.write("error", "snapshot_failed", (("sentence", "No space left on device"),))
    [check] = node_checks(tmp_path)
    assert (check["name"], check["ok"], check["warning"]) == ("snapshots", True, True)
    assert check["found"].endswith("No space left on device")
    later_s = (tmp_path / "node.log").stat().st_mtime + 60
    os.utime(snapshot, (later_s, later_s))
    assert node_checks(tmp_path) == []


def test_each_stopped_export_of_a_node_that_prunes_is_reported(tmp_path: Path) -> None:
    for name, height in (("running", 5), ("stopped", 1_042)):
        (tmp_path / "holds" / name).mkdir(parents=True)
        place_hold(tmp_path / "holds" / name, f"the export to {name}", height)
    lock = DirectoryLock(tmp_path / "holds" / "running", "export")
    try:
        configure(tmp_path)
        assert node_checks(tmp_path) == [], "an archive prunes nothing"
        configure(tmp_path, keep_blocks=5_000)
        [check] = node_checks(tmp_path)
    finally:
        lock.release()
    assert (check["name"], check["ok"], check["warning"]) == ("exports", True, True)
    assert check["found"] == "the export to stopped is not running, and holds back pruning at height 1,042"
    assert check["advice"].endswith(str(tmp_path / "holds" / "stopped" / "hold.json"))


def test_a_lost_file_fails_until_the_node_has_run_again(tmp_path: Path) -> None:
    configure(tmp_path)
    (votes := tmp_path / "votes.db").touch()
    with closing(Journal(tmp_path / "node.log", level="warning")) as journal:
        journal.write("critical", "stopped", (("code", "file_lost"), ("sentence", "the node lost chain.db")))
    [check] = node_checks(tmp_path)
    assert (check["name"], check["ok"]) == ("storage stop", False)
    assert check["found"].endswith("file_lost: the node lost chain.db")
    os.utime(votes, (0, votes.stat().st_mtime + 60))
    assert node_checks(tmp_path) == []


def test_truncated_contacts_are_reported(tmp_path: Path) -> None:
    configure(tmp_path)
    for text in "", '{"schema": "p2pl':
        (tmp_path / "contacts.json").write_text(text)
        assert [(check["name"], check["warning"]) for check in node_checks(tmp_path)] == [("contacts", True)]
