"""Institutions upgrade their application, and move it to another Python."""

import json
import shutil
import subprocess
import sys
import threading
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import p2pledger
from p2pledger import sync
from p2pledger.primitives.chain.genesis import PYTHON_VERSION
from p2pledger.validation import Sandbox
from tests.cli.commands import environment
from tests.cluster.institutions.market import KEEPER
from tests.market.features.applications.files import write_package
from tests.polling import wait_until

pytestmark = pytest.mark.slow
NEW_PYTHON = shutil.which("python3.14")
FROM_REPOSITORY = {"PYTHONPATH": str(Path(p2pledger.__file__).parent.parent), "P2PLEDGER_REQUIRE_CORE": ""}


def found(market, names, application, *options):
    for name in names:
        market.init(name, *(KEEPER if name == "A" else ("--role", "broker")))
    market.found(names, "--application", application, "--accept-risk", *options)
    for name in names:
        market.at(name, "application", "install", application)
    market.start(*names)
    for name in names:
        market.healthy(name)


def with_migration(folder, per_car, body):
    application = write_package(folder, per_car)
    with (folder / "ferry/desk.py").open("a") as file:
        file.write(f"\n    def migrate(self, ctx: Context, after):\n        {body}\n")
    return application


def vote(market, number, names, *options):
    for name in names:
        wait_until(lambda: market.tried(name, "network", "proposal", "show", number).code == 0)  # noqa: B023
        market.at(name, "network", "proposal", "vote", number, "yes", "--by", name, *options)


def board(market, name="A"):
    return market.at(name, "application", "call", "board", "cars=10", "--by", name)["value"]


def test_a_vote_needs_a_quorum_with_the_code_and_a_node_without_it_waits(market):
    found(market, ["A", "B"], write_package(market.home / "v1", 2))
    assert board(market) == 21
    assert "ferry/rates.py" in market.tried("A", "application", "show").data
    second = with_migration(market.home / "v2", 3, "return None if after == 5 else (after or 0) + 1")
    proposed = market.tried("A", "application", "upgrade", second, "--by", "A")
    assert "the upgrade takes 6 blocks" in proposed.talk
    refused = market.tried("A", "network", "proposal", "vote", 1, "yes", "--by", "A")
    assert refused.code != 0
    assert "B lacks it" in refused.talk
    vote(market, 1, "AB", "--accept-risk")
    wait_until(lambda: "cannot execute the next block" in market.tried("B", "node", "status").data)
    market.at("B", "application", "install", second)
    assert board(market, "B") == 31  # It waits for the migration.
    market.at("A", "network", "proposal", "show", 1, "--wait")
    assert [node.poll() for node in market.nodes.values()] == [None, None]
    market.at("B", "node", "backup", market.home / "b.backup")
    with zipfile.ZipFile(market.home / "b.backup") as archive:
        assert sum(name.endswith(".package") for name in archive.namelist()) == 2
    market.at("B", "verify", "--application", f"{market.home}/v1/ferry:Ferry", "--application", second)


def test_a_migration_that_fails_on_the_real_state_is_refused_or_reported(market):
    found(market, ["A"], write_package(market.home / "v1", 2))
    board(market)
    second = with_migration(market.home / "v2", 3, "ctx.store['share'] = 100 // (ctx.store.get('cars', 0) - 10)")
    for command in ("install", second), ("upgrade", second, "--by", "A"):
        refused = market.tried("A", "application", *command)
        assert refused.code != 0
        assert "ZeroDivisionError" in refused.talk
    assert len(list(market.folder("A").glob("application/*"))) == 1
    market.at("A", "application", "upgrade", second, "--by", "A", "--accept-risk=failing-upgrade")
    vote(market, 1, "A")
    waited = market.tried("A", "network", "proposal", "show", 1, "--wait")
    assert waited.code == 1
    assert "has failed" in waited.data + waited.talk
    assert market.at("A", "application", "show")["status"]["reason"] == "application_failed"
    assert board(market) == 21


def test_an_operator_is_told_of_an_edited_helper_and_reads_a_traceback(market):
    found(market, ["A"], first := write_package(market.home / "v1", 2))
    assert market.tried("A", "application", "call", "board", "cars=-1", "--by", "A").code != 0
    wait_until(lambda: "rounding.py:3 in checked\n    ValueError\n" in market.said("A"))
    # The running node's lock ends each of these starts, after it has read the code.
    assert "new version" not in market.tried("A", "node", "run", "--application", first).talk
    edited = write_package(market.home / "v1", 3)
    assert "is a new version" in market.tried("A", "node", "run", "--application", edited).talk
    assert board(market) == 21


def test_a_sandbox_starts_from_a_backup(market):
    first = write_package(market.home / "v1", 2)
    found(market, ["A"], first, "--set", "epoch_blocks=16")
    height, backup = market.at("A", "application", "call", "board", "cars=7", "--by", "A")["height"], market.home / "b"
    wait_until(lambda: backup.unlink(missing_ok=True) or market.at("A", "node", "backup", backup)["height"] >= height)
    with pytest.raises(p2pledger.InvalidInput, match="no party 'Z'"):
        Sandbox.from_backup(backup, ["Z"], application=first)
    sandbox = Sandbox.from_backup(backup, ["A"], installed=True)
    assert (sandbox.query("cars").value, sandbox.call("board", by="A", cars=1).value) == (7, 3)
    with pytest.raises(p2pledger.P2PLedgerError, match="ZeroDivisionError"):
        sandbox.upgrade_application(with_migration(market.home / "v2", 3, "return 1 // (after != 2) + (after or 0)"))
    sandbox.upgrade_application(
        with_migration(market.home / "v3", 4, "return None if after == 40 else (after or 0) + 1")
    )
    assert (sandbox.call("board", by="A", cars=1).value, sandbox.query("cars").value) == (5, 9)
    assert market.at("A", "application", "query", "cars")["value"] == 7


def run_in(python, *words):
    command = [python, "-m", "p2pledger", *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, env=environment(**FROM_REPOSITORY), timeout=120)


@pytest.mark.parametrize("version", [each for each in ("3.12", "3.13") if each != PYTHON_VERSION])
@pytest.mark.usefixtures("new_interpreters")
def test_another_python_founds_a_network_and_runs_a_call(market, version):
    python = shutil.which(f"python{version}")
    if python is None or run_in(python, "--version").returncode:
        pytest.skip(f"needs python{version} with the package's dependencies")

    def run(*words):
        done = run_in(python, *words)
        assert done.returncode == 0, done.stderr

    application, card, signature = write_package(market.home / "v1", 2), market.home / "A/card.toml", market.home / "s"
    here = "-d", market.home / "A"
    market.init("A", *KEEPER)
    run(
        "network",
        "genesis",
        "draft",
        market.founding,
        card,
        "--name",
        "m",
        "--application",
        application,
        "--accept-risk",
    )
    run("network", "genesis", "sign", market.founding, "--out", signature, *here)
    run("network", "genesis", "assemble", market.founding, signature, "--out", market.network)
    run("node", "join", market.network, *here)
    run("application", "install", application, *here)
    market.start("A", python=python, **FROM_REPOSITORY)
    market.healthy("A")
    assert board(market) == 21
    assert market.at("A", "application", "show")["status"]["pythons"] == [{"height": 0, "versions": [version]}]
    market.stop("A")
    run("verify", "--installed", *here)


@pytest.mark.skipif(NEW_PYTHON is None or sys.version_info >= (3, 14), reason="needs an older Python, and python3.14")
@pytest.mark.usefixtures("new_interpreters")
def test_a_network_moves_to_a_newer_python_under_load(market):
    if run_in(NEW_PYTHON, "--version").returncode:
        pytest.skip("python3.14 lacks the package's dependencies")
    names, is_over, heights = ["A", "B", "C", "D"], threading.Event(), []
    found(market, names, write_package(market.home / "v1", 2), "--set", "epoch_blocks=16")

    def keep_calling():
        with sync.connect(market.home / "A", member="A") as ledger:
            while not is_over.wait(0.25):
                result = ledger.call("board", by="A", cars=1, once=f"car-{len(heights)}", timeout_s=120)
                assert result.value == 3
                heights.append(result.outcome.height)

    def await_calls():
        count = len(heights)
        wait_until(lambda: len(heights) > count + 2 or load.done())

    def name_pythons(*versions):
        number = market.at("B", "application", "python", *versions, "--by", "B")["proposal"]
        vote(market, number, "BCD")
        market.at("B", "network", "proposal", "show", number, "--wait")

    with ThreadPoolExecutor(1) as pool:
        load = pool.submit(keep_calling)
        try:
            await_calls()
            market.stop("D")
            early = run_in(NEW_PYTHON, "node", "run", "-d", market.home / "D")
            assert f"needs Python {PYTHON_VERSION}, and this is 3.14" in early.stderr
            market.start("D")
            market.healthy("D")
            name_pythons(PYTHON_VERSION, "3.14")
            for name in reversed(names):
                await_calls()
                market.stop(name)
                market.start(name, python=NEW_PYTHON, **FROM_REPOSITORY)
                market.healthy(name)
            name_pythons("3.14")
            await_calls()
        finally:
            is_over.set()
        load.result()
    assert market.at("C", "application", "query", "cars")["value"] == len(heights)

    market.stop("D")  # It fetches all blocks again, and executes those of the old Python in the new one.
    for path in *market.folder("D").glob("chain.db*"), market.folder("D") / "state", market.folder("D") / "snapshots":
        shutil.rmtree(path, ignore_errors=True) if path.is_dir() else path.unlink(missing_ok=True)
    market.start("D", python=NEW_PYTHON, **FROM_REPOSITORY)
    wait_until(lambda: board(market) == 21 and market.healthy("D")["height"] >= heights[-1])
    market.stop("D")
    verified = run_in(NEW_PYTHON, "verify", "--installed", "--json", "-d", market.home / "D")
    [node] = json.loads(verified.stdout)["nodes"]
    assert node["ok"]
    assert [line["versions"] for line in node["pythons"]] == [[PYTHON_VERSION], [PYTHON_VERSION, "3.14"], ["3.14"]]
    assert heights[0] < node["pythons"][1]["height"] < node["pythons"][2]["height"] < heights[-1]
    assert "on ran in Python 3.14" in market.tried("D", "verify", "--installed").talk
    assert "needs Python 3.14" in market.tried("D", "node", "run").talk
