"""The reference core runs no node of a network with an application, since recursion could split it from the others."""

import os
import subprocess
import sys
from types import SimpleNamespace

import pytest

from p2pledger import NodeFailed, core, sync
from p2pledger.oversight.reports.trail.replay import replay
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.validation import Sandbox
from tests.cli.conftest import p2pledger_process as p2pledger_process
from tests.cluster.institutions.conftest import market as market
from tests.cluster.institutions.market import KEEPER
from tests.market.features.applications.files import write

pytestmark = pytest.mark.slow

NOTING = """
import logging

class App(Application):
    @transaction
    def note(self, ctx: Context) -> None:
        ctx.store["note"] = 1

    @transaction
    def note_core(self, ctx: Context) -> None:
        ctx.store["note"] = logging.os.environ.get("P2PLEDGER_CORE") == "reference"  # As deep recursion could.
"""
REFERENCE = {"P2PLEDGER_CORE": "reference"}


@pytest.mark.parametrize("rules", [9, 10])
def test_neither_a_validator_nor_an_observer_starts(tmp_path, monkeypatch, rules):
    with sync.Cluster(1, application=write(tmp_path / "a.py", NOTING), rules=rules) as cluster:
        cluster.ledger("alice").call("note", by="alice")
        with monkeypatch.context() as patch:
            patch.setenv("P2PLEDGER_CORE", "reference")
            with pytest.raises(NodeFailed, match="needs the compiled core"):
                cluster.add("newcomer", observer=True)
            cluster.stop("node-1")
            with pytest.raises(NodeFailed, match="needs the compiled core"):
                cluster.restart("node-1")
        cluster.restart("node-1")  # The refusal has left no stop behind.
        cluster.ledger("alice").call("note", by="alice")


def test_a_founded_node_neither_runs_nor_reports_for_a_restart(market, tmp_path, p2pledger_process):
    def refusal(*words):
        done = p2pledger_process(*words, "-d", market.home / "A", **REFERENCE)
        assert done.code
        return done.data + done.talk

    application = write(tmp_path / "a.py", NOTING)
    market.init("A", *KEEPER)
    market.found(["A"], "--application", application)
    assert "needs_compiled_core" in refusal("node", "run", "--application", application)
    market.start("A")
    market.healthy("A")
    market.stop("A")
    assert "needs_compiled_core" in refusal("network", "restart", "report", tmp_path / "a.report", "--yes", "--json")


def test_verify_runs_and_names_the_core_for_another_result(tmp_path, p2pledger_process):
    application, directory = write(tmp_path / "a.py", NOTING), tmp_path / "c"

    def verify_after(*methods):
        with sync.Cluster(1, application=application, directory=directory) as cluster:
            for method in methods:
                cluster.ledger("alice").call(method, by="alice")
        return p2pledger_process("verify", "--installed", "-d", directory, "--json", **REFERENCE)

    assert verify_after("note").code == 0
    done = verify_after("note_core", "note")
    assert done.code
    assert "needs_compiled_core" in done.data + done.talk


def test_a_report_executes_no_block(tmp_path, monkeypatch):
    """No header follows the last block of a report, so another result would go unnoticed."""
    genesis = Sandbox(["alice"], application=write(tmp_path / "a.py", NOTING), check_determinism=False).genesis
    monkeypatch.setattr(core, "compiled", False)
    with pytest.raises(BadConfiguration, match="needs the compiled core"):
        next(replay(SimpleNamespace(genesis=genesis), 1))


def test_a_sandbox_runs(tmp_path):
    program = "import sys; from p2pledger.validation import Sandbox; from p2pledger import core\n"
    program += "assert not core.compiled; Sandbox(['alice'], application=sys.argv[1]).call('note', by='alice')"
    command = sys.executable, "-c", program, write(tmp_path / "a.py", NOTING)
    subprocess.run(command, env=os.environ | REFERENCE, check=True)
