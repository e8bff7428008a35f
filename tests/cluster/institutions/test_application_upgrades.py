"""Institutions upgrade their application, and move it to another Python."""

import shutil
import subprocess
import sys
import threading
import zipfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

import p2pledger
from p2pledger import sync
from p2pledger.client.access.consortium import load_genesis
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.market.index.execution import Execution
from p2pledger.primitives.chain.genesis import PYTHON_VERSION
from p2pledger.primitives.errors import NodeStopped
from p2pledger.validation import Sandbox
from tests.cli.commands import environment
from tests.cluster.institutions.market import KEEPER, TIMEOUT_S
from tests.market.features.applications.files import write, write_package
from tests.polling import wait_until
from tests.released.history import environment_of, find_python_3_11, program_of
from tests.released.institutions import found_in_release

pytestmark = pytest.mark.slow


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


COUNTER = """
class App(Application):
    @transaction
    def add(self, ctx: Context, tenths: int) -> int:
        ctx.store["calls"] = ctx.store.get("calls", 0) + 1
        ctx.store["whole"] = int(sum([0.1] * tenths))  # The built-in rounds otherwise in Python 3.15.
        return ctx.store["whole"]

    @query
    def calls(self, ctx: Context) -> int:
        return ctx.store["calls"]
"""
SPINNING = """
    @transaction
    def spin(self, ctx: Context) -> None:
        while True:
            pass
"""


@pytest.mark.usefixtures("new_interpreters")
def test_a_network_of_0_7_0_moves_from_python_3_11_under_load_and_becomes_metered(market):
    names, is_over, heights, python = ["A", "B", "C", "D"], threading.Event(), [], find_python_3_11()
    release = environment_of(program_of("fe8463c5", python=python))
    found_in_release(market, names, write(market.home / "first.py", COUNTER), python, release)

    def keep_calling():
        with sync.connect(market.home / "A", member="A") as ledger:
            while not is_over.wait(0.25):
                result = ledger.call("add", by="A", tenths=10, once=f"call-{len(heights)}", timeout_s=120)
                assert result.value == 0
                heights.append(result.outcome.height)

    def await_calls():
        count = len(heights)
        wait_until(lambda: len(heights) > count + 2 or load.done())
        assert not load.done(), load.exception()

    with ThreadPoolExecutor(4) as pool:
        load = pool.submit(keep_calling)
        try:
            for name in reversed(names):
                await_calls()
                market.stop(name)
                assert market.at(name, "verify", "--installed")["ok"]
                market.start(name)
                market.healthy(name)
            await_calls()
            upgrade = [sys.executable, "-m", "p2pledger", "network", "rules", "upgrade", "--wait", "-d"]
            run = partial(subprocess.run, env=environment(), timeout=TIMEOUT_S, check=True)
            list(pool.map(run, ([*upgrade, market.home / name] for name in "BCD")))
            await_calls()
        finally:
            is_over.set()
        load.result()
    assert market.at("A", "application", "query", "calls")["value"] == len(heights)

    second = write(market.home / "second.py", COUNTER + SPINNING)
    for name in names:
        market.at(name, "application", "install", second)
    number = market.at("B", "application", "upgrade", second, "--by", "B")["proposal"]
    vote(market, number, "BCD")
    market.at("A", "network", "proposal", "show", number, "--wait")
    assert market.at("A", "application", "call", "add", "tenths=10", "--by", "A")["value"] == 1
    assert "exceeded a limit" in market.tried("A", "application", "call", "spin", "--by", "A").talk

    market.stop("D")  # It fetches all blocks again, and executes those of the old Python in the new one.
    for path in *market.folder("D").glob("chain.db*"), market.folder("D") / "state", market.folder("D") / "snapshots":
        shutil.rmtree(path, ignore_errors=True) if path.is_dir() else path.unlink(missing_ok=True)
    market.start("D")
    wait_until(lambda: market.healthy("D")["height"] >= heights[-1])
    market.stop("D")
    [node] = market.at("D", "verify", "--installed")["nodes"]
    assert node["ok"]
    assert [line["versions"] for line in node["pythons"]] == [["3.11", "3.15"], ["3.15"]]
    assert heights[0] < node["pythons"][1]["height"] <= heights[-1]


QUOTING = """
class App(Application):
    @transaction
    def share(self, ctx: Context, heads: int) -> None:
        try:
            ctx.store["share"] = 100 // heads
        except ZeroDivisionError as error:
            ctx.store["problem"] = str(error)
"""


@pytest.mark.usefixtures("new_interpreters")
def test_verify_names_the_release_for_a_block_whose_result_needs_python_3_11(market):
    release = environment_of(program_of("fe8463c5", python=(python := find_python_3_11())))
    found_in_release(market, ["A"], write(market.home / "first.py", QUOTING), python, release)
    height = market.at("A", "application", "call", "share", "heads=0", "--by", "A")["height"]
    market.at("A", "application", "call", "share", "heads=4", "--by", "A")
    market.stop("A")
    refused = market.tried("A", "verify", "--installed")
    assert refused.code != 0
    assert f"block {height:,} gives another result here" in refused.talk
    assert "release 0.7.0 in Python 3.11" in " ".join(refused.talk.split())
    genesis = load_genesis(folder := market.folder("A"))
    with closing(FinalBlockReader(folder, genesis.network_id, None)) as finals:
        index = Execution(folder, genesis, finals, height - 1)
        while index.block.height < height - 1:
            index.execute_next()
        with pytest.raises(NodeStopped, match=f"block {height:,} gives another result here"):
            index.execute_next()
    command = [python, "-m", "p2pledger", "verify", "--installed", "-d", market.home / "A"]
    subprocess.run(command, env=environment(**release), check=True)


@pytest.mark.usefixtures("new_interpreters")
def test_a_network_whose_calls_need_python_3_11_moves_from_later_snapshots(market):
    release = environment_of(program_of("fe8463c5", python=(python := find_python_3_11())))
    found_in_release(market, "ABCD", write(market.home / "first.py", QUOTING), python, release, snapshot_every=1)

    def share(heads, name="B"):
        return market.at(name, "application", "call", "share", f"heads={heads}", "--by", name)["height"]

    def await_snapshots(names, height):
        folders = [market.folder(name) / "snapshots" for name in names]
        while not all(any(int(path.stem) > height for path in each.glob("*.snapshot")) for each in folders):
            share(4)
        share(4)  # A node offers only the snapshots below its newest block.

    def move(name):
        market.stop(name)
        market.start(name)

    def begin_at_snapshot(name):
        for path in market.folder(name).glob("chain.db*"):
            path.unlink()
        for folder in "snapshots", "state":
            shutil.rmtree(market.folder(name) / folder)
        market.set(name, from_snapshot=True)
        market.start(name)
        market.healthy(name)
        move(name)
        assert market.healthy(name)["state"] == "voting"

    await_snapshots("ABCD", share(0))
    move("D")
    market.healthy("D")

    await_snapshots("ABC", share(0))  # One node has the new release, and stops.
    assert market.nodes["D"].wait(TIMEOUT_S) != 0
    begin_at_snapshot("D")

    await_snapshots("BC", share(4))
    move("C")
    market.healthy("C")
    # Two nodes run each release, so the network pauses after this call until a third has moved.
    market.tried("B", "application", "call", "share", "heads=0", "--by", "B", "--timeout", 3)
    wait_until(lambda: "block_refused" in market.said("C"))
    move("C")  # A restart makes the nodes compare their roots. That may stop A and B, but neither C nor D.
    wait_until(lambda: "block_refused" in market.said("C") or market.nodes["B"].poll())
    market.nodes["B"].terminate()
    market.nodes["B"].wait(TIMEOUT_S)
    market.start("B")  # If the call's block is final, B has a snapshot with the result of Python 3.11.
    market.tried("B", "node", "status", "--wait", TIMEOUT_S)  # Until A has stopped, B reports that its root differs.
    await_snapshots("BCD", share(4))

    assert market.nodes["A"].wait(TIMEOUT_S) != 0  # It has the old release.
    begin_at_snapshot("A")
    market.healthy("B")
    share(5, "A")
    market.stop("A")
    assert market.at("A", "verify", "--installed")["ok"]


@pytest.mark.usefixtures("new_interpreters")
def test_a_moved_node_that_has_stopped_restores_the_quorum_in_release_0_7_0(market):
    release = environment_of(program_of("fe8463c5", python=(python := find_python_3_11())))
    found_in_release(market, "ABCD", write(market.home / "first.py", QUOTING), python, release, snapshot_every=1)
    market.stop("D")
    market.start("D")
    market.healthy("D")
    height = market.at("A", "application", "call", "share", "heads=0", "--by", "A")["height"]
    assert market.nodes["D"].wait(TIMEOUT_S) != 0
    assert "its former environment" in " ".join(market.said("D").split())
    market.stop("C")
    for path in market.folder("D").glob("snapshots/*.snapshot"):
        if int(path.stem) == height:
            path.unlink()
    assert market.tried("D", "node", "clear-stop", "--yes").code == 0
    market.start("D", python=python, **release)
    assert market.at("A", "application", "call", "share", "heads=4", "--by", "A", "--timeout", TIMEOUT_S)["height"]
    market.stop("D")
    command = [python, "-m", "p2pledger", "verify", "--installed", "-d", market.home / "D"]
    subprocess.run(command, env=environment(**release), check=True)


def test_a_vote_names_a_later_python_and_then_a_node_in_this_one_does_not_start(market):
    found(market, ["A"], write_package(market.home / "v1", 2), "--set", "epoch_blocks=16")
    both = market.at("A", "application", "python", PYTHON_VERSION, "3.99", "--by", "A")["proposal"]
    vote(market, both, "A")
    market.at("A", "network", "proposal", "show", both, "--wait")
    assert board(market) == 21
    later = market.at("A", "application", "python", "3.99", "--by", "A")["proposal"]
    assert (
        f"runs Python {PYTHON_VERSION}"
        in market.tried("A", "network", "proposal", "vote", later, "yes", "--by", "A").talk
    )
    vote(market, later, "A", "--accept-risk")
    wait_until(lambda: "cannot execute the next block" in market.tried("A", "node", "status").data)
    market.stop("A")
    assert f"ran in Python {PYTHON_VERSION} or 3.99" in market.tried("A", "verify", "--installed").talk
    assert "needs Python 3.99" in market.tried("A", "node", "run").talk
