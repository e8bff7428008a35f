"""p2pledger bench load and merge, and users' workloads, on real clusters."""

import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path

import pytest

from p2pledger import sync
from tests.cli.commands import Command, Done

pytestmark = pytest.mark.slow

SHORT = ("--seconds", 0.5, "--warmup", 0)
WORKLOADS = """
from p2pledger import Reason, Transfer, asset_id
from p2pledger.lab.load.trades import Trade
from p2pledger.lab.load.workload import Request

print("imported")
PAYMENT = {"source": "broker-3", "target": "broker-4", "asset": "CNY@ICBC", "amount": 1}

async def broken(setup):
    yield 1 // 0

async def mixed(setup):
    bond, money = await setup.define_security(), await setup.define_money()
    ann, bob = await setup.open_accounts(2, holding={bond: 50, money: "10.00"})
    await setup.do("transfer", source="broker-1", target=ann, asset="CNY@ICBC", amount=7)
    payment = {"source": ann, "target": bob, "asset": money}
    print("set up")
    try:
        while True:
            yield Request.of("trade", seller=ann, buyer=bob, security=bond, quantity=1, price=f"0.10 {money}")
            yield Request.of("issue", asset=bond, target=bob, amount=10)
            yield Request.of("transfer", **payment, amount=1, bad_signature=True)
            yield Request.of("transfer", **payment, amount=1, signed_by=[bob], expect=Reason.UNAUTHORISED)
            yield Request([Transfer(bytes.fromhex(ann), bytes.fromhex(bob), asset_id("USD@NONE"), 1)])
    finally:
        await setup.do("transfer", source=ann, target="broker-1", asset="CNY@ICBC", amount=7)

async def surprised(setup):
    while True:
        yield Request.of("transfer", **PAYMENT, expect=Reason.LATE)

def too_dear(world, rng):
    while True:
        yield Trade.plain("broker-5", "broker-9", "DE0005140008@CSDC", 1, "EUR@ICBC", price=3 * 10**16)

async def short(setup):
    yield Request.of("transfer", **PAYMENT)

async def pairs(setup):
    yield 1, 2

async def misspelt(setup):
    while True:
        yield Request.of("transfer", **PAYMENT | {"target": "brokr-4"})

async def wrong_type(setup):
    while True:
        yield Request(["transfer"])

async def refused(setup):
    await setup.do("transfer", **PAYMENT | {"amount": 10**12})
    yield
"""
MIXED = {"committed": (8, 0), "bad_signature": (4, 4), "unauthorised": (4, 4), "unknown_asset": (4, 0)}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[sync.Cluster]:
    with sync.Cluster(2, seed=7, directory=tmp_path_factory.mktemp("load") / "cluster") as running:
        yield running


@pytest.fixture(autouse=True)
def in_a_folder_with_workloads(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "mine.py").write_text(WORKLOADS)
    monkeypatch.chdir(tmp_path)


def outcomes(done: Done) -> dict[str, tuple[int, int]]:
    assert "outcomes" in done.values, done.talk
    return {line["outcome"]: (line["transactions"], line["expected"]) for line in done.values["outcomes"]}


def first_run(folder: str) -> dict:
    return json.loads(Path(folder, "runs", "001.json").read_text())


def test_two_generators_share_a_directory_and_nothing_else(
    p2pledger: Command, p2pledger_process: Command, cluster: sync.Cluster
) -> None:
    ledger = cluster.ledger()
    before = {member.name: ledger.holdings(member.name) for member in cluster.genesis.members}
    common = ("bench", "load", "-d", cluster.directory, *SHORT, "--start", time.time() + 15, "--runs", 2, "--every", 6)
    with ThreadPoolExecutor() as threads:
        both = list(threads.map(lambda n: p2pledger_process(*common, "--generator", f"{n}/2", "--out", n), (1, 2)))
    assert [done.code for done in both] == [0, 0], both
    assert "opening 16 accounts for CCDC, and issuing" in both[0].talk
    assert before == {name: ledger.holdings(name) for name in before}

    done = p2pledger("bench", "merge", 2, 1, "--out", "both", "--json")
    assert (done.code, outcomes(done), done.values["rows"][0]["runs"]) == (0, {"committed": (200, 0)}, 2)
    joined = first_run("both")
    assert (len(set(joined["accounts"])), joined["assets"]) == (32, ["ZZ0000000008@CCDC", "XTS@CCDC"])
    assert first_run("1")["plan"]["seed"] != first_run("2")["plan"]["seed"]
    assert p2pledger("bench", "compare", "both", "both").code == 0
    assert "cannot be rerun" in p2pledger("bench", "rerun", "both").talk
    alone = p2pledger("bench", "merge", 1)
    assert (alone.code, "missing generators: 2" in alone.data) == (1, True)


def test_a_workload_has_its_own_accounts_and_invalid_requests(p2pledger: Command, cluster: sync.Cluster) -> None:
    words = ("--workload", "mine.py:mixed", "--rates", 40, *SHORT, "--out", "out", "--json")
    done = p2pledger("bench", "load", "-d", cluster.directory, *words)
    assert (done.code, outcomes(done)) == (0, MIXED)
    ann, bob = map(cluster.ledger().holdings, first_run("out")["accounts"])
    assert (ann["ZZ0000000008@CCDC"], bob["ZZ0000000008@CCDC"], ann["XTS@CCDC"]) == (46, 94, Decimal("10.40"))
    assert not ann.get("CNY@ICBC")  # The member's key has returned it, after the run.


@pytest.mark.parametrize(
    ("workload", "expected"), [("mixed", MIXED), ("too_dear", {"committed": (0, 0), "insufficient_free": (20, 0)})]
)
def test_bench_finality_takes_the_same_workloads(p2pledger: Command, workload: str, expected: dict) -> None:
    words = ("--workload", f"mine.py:{workload}", "--rates", 40, *SHORT, "--runs", 1, "-n", 1, "--json")
    done = p2pledger("bench", "finality", *words)
    assert (done.code, outcomes(done)) == (0, expected)


def test_bench_storage_does_not_weigh_refused_trades(p2pledger: Command) -> None:
    done = p2pledger("bench", "storage", "--workload", "mine.py:too_dear", "--trades", 5, "-n", 1, "--runs", 1)
    assert (done.code, "insufficient_free" in done.talk) == (1, True)


def test_a_load_that_is_all_refused_gives_the_reason(p2pledger: Command, cluster: sync.Cluster) -> None:
    done = p2pledger("bench", "load", "-d", cluster.directory, "--workload", "mine.py:too_dear", *SHORT, "--out", "out")
    assert (done.code, "insufficient_free 50" in done.data) == (0, True)
    assert "insufficient_free 50" in Path("out/rows.csv").read_text()


def test_a_refusal_that_does_not_come_fails_the_run(p2pledger: Command, cluster: sync.Cluster) -> None:
    done = p2pledger("bench", "load", "-d", cluster.directory, "--workload", "mine.py:surprised", *SHORT, "--json")
    [row] = done.values["rows"]
    assert (done.code, row["faults"]) == (1, "50 transactions of the workload ended with ok instead of late")


def test_the_member_pays_the_fees_and_a_permission_can_stop_the_set_up(p2pledger: Command, tmp_path: Path) -> None:
    with sync.Cluster(1, seed=7, directory=tmp_path / "cluster", profile="public", engine="poa") as own:
        done = p2pledger("bench", "load", "-d", own.directory, *SHORT, "--json")
        assert outcomes(done) == {"committed": (50, 0)}
        assert "CCDC pays a fee of 1 for each operation" in done.talk
        denial = {"by": "CCDC", "name": "no issues", "effect": "deny", "role": "anybody", "register": "CCDC"}
        own.ledger().do("set_permission", **denial, operations="issue").check()
        error = p2pledger("bench", "load", "-d", own.directory, *SHORT, "--json").values
        assert error["code"] == "setup_refused"
        assert "not_permitted" in error["why"]
        assert "no issues" in error["why"]


@pytest.mark.parametrize(
    ("words", "what"),
    [
        (("--workload", "mine.py:short"), "has 1 requests, and 2,000 are scheduled"),
        (("--workload", "mine.py:pairs"), "request 1 of mine.py:pairs is a tuple"),
        (("--workload", "mine.py:broken"), "mine.py, line 10"),
        (("--workload", "mine.py:misspelt"), "request 1 of mine.py:misspelt"),
        (("--workload", "mine.py:wrong_type"), "this request is not valid"),
        (("--workload", "mine.py:refused"), "insufficient_free"),
        (("--workload", "market"), "needs its own cluster"),
        (("--workload", "dpv"), "no workload is called"),
        (("--generator", "2"), "2/4"),
        (("--generator", "3/2"), "no generator 3 among 2"),
        (("--generator", "1/2"), "needs --start"),
        (("--start", "2020-01-01T00:00Z"), "has passed"),
        (("--start", "2100-01-01T00:00"), "with its offset"),
        (("--start", "2100-01-01T00:00Z", "--every", 5), "longer than --seconds"),
        (("--node", "CCCD"), "no node 'CCCD'"),
        (("--seconds", 600), "at most --seconds 49.5"),
    ],
)
def test_a_load_that_cannot_run_is_refused_and_changes_nothing(
    p2pledger: Command, cluster: sync.Cluster, words: tuple, what: str
) -> None:
    before = cluster.ledger().holdings("broker-3")
    done = p2pledger("bench", "load", "-d", cluster.directory, *words, "--out", "out")
    assert done.code in (1, 2)
    assert what in done.talk
    assert not Path("out").exists()
    assert cluster.ledger().holdings("broker-3") == before
