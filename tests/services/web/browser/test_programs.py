"""The scenario ``programs`` on several validators and without Vyper, and its programs in the explorer."""

import json
import os
import subprocess
import sys
import time
from contextlib import closing
from dataclasses import replace

import pytest

from p2pledger import sync
from p2pledger.client.programs.compiler import template
from p2pledger.cluster.index_folder import folder_of
from p2pledger.engine.directory.config import load_config
from p2pledger.market.index.past import Past
from p2pledger.services.web.launcher import address_in
from p2pledger.services.web.programs import program, program_calls
from p2pledger.services.web.read_context import ReadContext
from tests.cli.conftest import p2pledger as p2pledger
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import Web
from tests.sizes import sized

pytestmark = pytest.mark.slow

MARKUP = "<img src=x onerror=alert(1)>"
VALIDATORS = sized(2, full=4)


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    return tmp_path_factory.mktemp("programs") / "cluster"


@pytest.fixture(scope="module")
def report(directory):
    (directory.parent / "vyper.py").write_text("raise ImportError")
    path = os.pathsep.join(filter(None, (str(directory.parent), os.environ.get("PYTHONPATH"))))
    command = [sys.executable, "-m", "p2pledger", "demo", "--scenario", "programs", "-d", directory]
    command += ["--validators", str(VALIDATORS), "--json", "--explorer", "--stay"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, **pipes, text=True, env={**os.environ, "PYTHONPATH": path}) as process:
        try:
            yield json.loads(process.stdout.readline())
        finally:
            process.terminate()
            assert "Traceback" not in process.communicate()[1]


def test_the_note_runs_to_its_end_on_a_cluster_with_nobody_calling_it(report):
    assert report.get("passed"), report
    assert [step["outcome"] for step in report["steps"][-3:]] == [
        "broker-1 -600.00, broker-2 +600.00",
        "finished",
        "none",
    ]


def test_the_explorer_shows_state_calls_and_source_as_text(report, directory, driver):
    with sync.connect(directory, member="broker-1") as ledger:
        hostile = replace(template("blank"), source=f"{MARKUP}\u202e\n".encode())
        deployed = ledger.deploy_program("broker-1", hostile, ["CNY@ICBC"], name=MARKUP).check()
        ids = {each.name: each.id for each in ledger.programs()}
    page = Page(driver, address_in(directory).rstrip("/"))
    Web(page.address).reach(deployed.height)
    page.resize(1280)
    page.open("?programs")
    assert MARKUP in page.text()
    page.picture("programs")
    page.go(f"?program={deployed.made}")
    assert page.text(".source") == f"{MARKUP}\\u{{202e}}"
    page.go(f"?search={ids['revenue_share']}")
    for words in ("pay_in(amount=8,000.00 CNY@ICBC)", "Failed at line", "allowance_exceeded", "def collect():"):
        page.sees(words)
    page.picture("program")
    page.go(f"?program={ids['autocallable']}&lang=zh")
    for words in ("已结束", "last_price", "Ended(reason=called, redemption=10,000.00 CNY@ICBC)", "def wind_up():"):
        page.sees(words)
    page.picture("program-zh")
    assert [entry for entry in page.logged("browser") if entry["level"] == "SEVERE"] == []


def test_a_slow_request_gives_the_same_state_and_amounts(report, directory, monkeypatch):
    with sync.connect(directory, member="broker-1") as ledger:
        [note] = [bytes.fromhex(each.id) for each in ledger.programs() if each.name == "autocallable"]
    with closing(Past.beside(folder := folder_of(directory))) as past:
        look = ReadContext(past, past.catch_up(60), until_s=time.monotonic() + 3_600, config=load_config(folder))
        in_time = program(look, note), program_calls(look, note)
        assert "last_price" in [each.name for each in in_time[0].state]
        monkeypatch.setattr(ReadContext, "is_late", True)
        assert (program(look, note), program_calls(look, note)) == in_time


def test_the_explorer_marks_an_expelled_deployer(report, directory, driver, p2pledger, tmp_path):
    proposal = tmp_path / "expel.toml"
    proposal.write_text('title = "Expel"\nchange = [{ do = "expel_member", member = "broker-8" }]\n')
    with sync.connect(directory, member="broker-8") as ledger:
        jar = ledger.deploy_program("broker-8", template("blank"), ["CNY@ICBC"]).check().made
    votes = [("vote", "1", "yes", "--by", each) for each in ("CCDC", "CSDC", "VENUE-A")[:VALIDATORS]]
    for words in (("make", proposal, "--by", "CCDC"), *votes, ("show", "1", "--wait", "--timeout", "60")):
        done = p2pledger("network", "proposal", *words, "-d", directory)
        assert done.code == 0, done.talk
    page = Page(driver, address_in(directory).rstrip("/"))
    with sync.connect(directory, member="broker-1") as ledger:  # The page does not refresh, so wait for the index.
        Web(page.address).reach(ledger.transfer("broker-1", "broker-2", "CNY@ICBC", 1).check().height)
    page.open(f"?program={jar}")
    page.sees("Expelled from the network")
