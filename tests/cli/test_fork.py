"""A real fork: a stopped cluster is copied with its keys, and both copies go on. So every validator signs twice."""

import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trio

from p2pledger import Cluster
from p2pledger.market.features.validators import evidence_view as evidence
from tests.cli.commands import Command

pytestmark = pytest.mark.slow

BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"
NODE = "nodes/CCDC"


async def forked(folder: Path, engine: str) -> dict[str, str]:
    """``common``, and its branches ``a`` and ``b``. Gives the trade that only one branch has, for each."""
    async with Cluster(2, seed=7, directory=folder / "common", engine=engine, processes=False) as cluster:
        ledger = await cluster.ledger("broker-1")
        gift = await ledger.draft("transfer", source="broker-5", target="broker-6", asset=CASH, amount=1)
        on_both = await ledger.sign(gift)
    trades = {}
    for branch, buyer in ("a", "broker-2"), ("b", "broker-3"):
        shutil.copytree(folder / "common", folder / branch)
        async with Cluster(directory=folder / branch, processes=False) as cluster:
            ledger = await cluster.ledger("broker-1", "CCDC")
            trades[branch] = (await ledger.trade("broker-1", buyer, BOND, 50, price=f"5012.50 {CASH}")).check().id.hex()
            (await ledger.submit(on_both)).check()
            for _ in range(8 if (branch, engine) == ("a", "simplex") else 0):
                # Refused transactions touch nothing, and take this branch further.
                assert (await ledger.transfer("broker-4", "broker-5", BOND, 10**9)).code
    return trades


@pytest.fixture(scope="module")
def fork(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, dict[str, str]]:
    folder = tmp_path_factory.mktemp("fork")
    return folder, trio.run(forked, folder, "simplex")


def test_a_double_sale_is_listed_with_those_who_signed_it(p2pledger: Command, fork: tuple[Path, dict]) -> None:
    folder, trades = fork
    done = p2pledger("network", "fork", "compare", folder / "a" / NODE, folder / "b" / NODE, "--json")
    told = done.values
    assert (done.code, told["forked"]) == (1, True)
    assert [branch["is_certified"] for branch in told["branches"]] == [True, True]
    assert [(one["name"], one["kind"]) for one in told["double_signers"]] == [("CCDC", "votes"), ("CSDC", "votes")]
    outcomes = {one["id"]: one["outcomes"] for one in told["trades"]}
    assert outcomes == {trades["a"]: ["ok", "absent"], trades["b"]: ["absent", "ok"]}
    assert {one["name"]: one["amounts"] for one in told["holdings"] if one["asset"] == BOND} == {
        "broker-2": ["1,000,050", "1,000,000"],
        "broker-3": ["1,000,000", "1,000,050"],
    }
    shown = p2pledger("network", "fork", "compare", folder / "a" / NODE, folder / "b" / NODE).data
    assert "A goes on" in shown
    assert trades["b"] in shown
    assert "9,994,987.50" in shown


async def test_the_chosen_chain_goes_on_and_records_the_evidence(
    p2pledger: Command, fork: tuple[Path, dict], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder, _ = fork
    signers = p2pledger("network", "fork", "compare", folder / "a" / NODE, folder / "b" / NODE, "--json").values[
        "double_signers"
    ]
    directory = shutil.copytree(folder / "a", tmp_path / "a")
    # CSDC drops its chain and keeps its votes; nothing is final without it. With the other copy's votes it would only
    # observe, because CCDC knows votes that they lack.
    shutil.rmtree(directory / "nodes/CSDC")
    dropped = shutil.ignore_patterns("chain.db*", "snapshots", "index")
    shutil.copytree(folder / "a/nodes/CSDC", directory / "nodes/CSDC", ignore=dropped)
    monkeypatch.setattr(evidence, "PAGE", 1)

    def report() -> None:
        for one in signers:
            statements = "--first", one["first"], "--second", one["second"]
            done = p2pledger(
                "network", "validators", "report", *statements, "--sign", "broker-1", "-d", directory, "--json"
            )
            assert done.code == 0 or "already_reported" in done.data, "a node may have seen it first"
        lines = p2pledger("network", "fork", "evidence", "-d", directory, "--json").values["lines"]
        assert sorted((one["name"], one["key"], one["epoch"]) for one in lines) == [
            (one["name"], one["key"], one["epoch"]) for one in signers
        ]
        assert "CSDC       votes" in p2pledger("network", "fork", "evidence", "-d", directory).data
        running = p2pledger("network", "fork", "compare", directory / NODE, folder / "b" / NODE, "--json")
        assert running.values["double_signers"] == signers, "a running node is compared too"

    async with Cluster(directory=directory, processes=False):
        await trio.to_thread.run_sync(report)


async def test_an_instruction_that_settled_on_one_branch_is_listed(
    p2pledger: Command, fork: tuple[Path, dict], tmp_path: Path
) -> None:
    folder, _ = fork
    directory = shutil.copytree(folder / "a", tmp_path / "a")
    day = (datetime.now(UTC) + timedelta(days=2)).date().isoformat()
    terms = {"origin": "party", "reference": "T-1", "tolerance": 0, "leg_count": 1}
    terms |= {"trade_day": day, "settle_day": day, "legs": f"broker-7,broker-8,{BOND},5"}
    async with Cluster(directory=directory, processes=False) as cluster:
        ledger = await cluster.ledger("broker-1", "CCDC")
        for by, other in ("broker-7", "broker-8"), ("broker-8", "broker-7"):
            (await ledger.do("instruct", by=by, counterparty=other, **terms)).check()
        cluster.advance(timedelta(days=3))
        with trio.fail_after(30):
            while (await ledger.holdings("broker-8"))[BOND] != 1_000_005:
                pass
    trades = p2pledger("network", "fork", "compare", directory / NODE, folder / "b" / NODE, "--json").values["trades"]
    found = [(one["reference"], one["outcomes"]) for one in trades if one["what"] == "instruction"]
    assert found == [("T-1", ["settled", "absent"])]


def test_a_node_that_is_behind_has_not_forked(p2pledger: Command, fork: tuple[Path, dict], tmp_path: Path) -> None:
    folder, _ = fork
    copy = shutil.copytree(folder / "common/nodes/CSDC", tmp_path / "copy", ignore=shutil.ignore_patterns("node.key"))
    done = p2pledger("network", "fork", "compare", folder / "a" / NODE, copy)
    assert (done.code, done.data[:7]) == (0, "no fork")
    assert p2pledger("network", "fork", "compare", copy, copy).code == 2
    assert "nodes/NAME" in p2pledger("network", "fork", "compare", folder / "a", copy).talk


async def test_authorities_are_convicted_by_seals(p2pledger: Command, fork: tuple[Path, dict], tmp_path: Path) -> None:
    await forked(tmp_path, "poa")
    told = p2pledger("network", "fork", "compare", tmp_path / "a" / NODE, tmp_path / "b" / NODE, "--json").values
    assert {one["kind"] for one in told["double_signers"]} == {"seals"}
    foreign = p2pledger("network", "fork", "compare", tmp_path / "a" / NODE, fork[0] / "a" / NODE, "--json")
    assert foreign.values["code"] == "wrong_store"


async def test_under_pos_stake_decides_and_native_money_is_compared(p2pledger: Command, tmp_path: Path) -> None:
    quick = {"engine": "pos", "overrides": {"slot_ms": 100, "finality_depth": 3}, "opening": False}
    async with Cluster(1, seed=7, directory=tmp_path / "a", processes=False, **quick):
        pass
    shutil.copytree(tmp_path / "a", tmp_path / "b")
    for branch, amount in ("a", 5), ("b", 7):
        async with Cluster(directory=tmp_path / branch, processes=False) as cluster:
            ledger = await cluster.ledger("CCDC")
            (await ledger.do("pay", source="CCDC", target="broker-1", amount=amount)).check()
    told = p2pledger("network", "fork", "compare", tmp_path / "a" / NODE, tmp_path / "b" / NODE, "--json").values
    # The clock decides which stakes win on each branch; engine/network/test_compared_stakes.py checks the amounts.
    first, second = sorted(told["branches"], key=lambda branch: (-branch["stake"], branch["first_block"]))
    assert (first["goes_on"], second["goes_on"]) == (True, False)
    assert first["stake"] > 0
    native = [line["amounts"] for line in told["holdings"] if line["asset"] == "free native money"]
    assert sorted(int(b.replace(",", "")) - int(a.replace(",", "")) for a, b in native) == [-2, 2]
