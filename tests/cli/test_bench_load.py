"""p2pledger bench load and merge, and users' workloads, on real clusters."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from decimal import Decimal
from pathlib import Path

import pytest

from p2pledger import sync
from p2pledger.lab.bench.live import Target
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.primitives.chain.parameters import Parameters
from tests.cli.commands import Command, Done, environment, start_together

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
            yield Request.of("transfer", **payment, amount=1, signed_by=[bob], expect="unauthorised")
            yield Request([Transfer(bytes.fromhex(ann), bytes.fromhex(bob), asset_id("USD@NONE"), 1)])
    finally:
        await setup.do("transfer", source=ann, target="broker-1", asset="CNY@ICBC", amount=7)

async def steady(setup):
    for number in range(setup.count):
        if number == 1_024:
            for _ in range(90):
                await setup.do("transfer", **PAYMENT)
        yield Request.of("transfer", **PAYMENT, bad_signature=number % 4 == 0)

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

async def flat(setup):
    while True:
        yield Request(("transfer", PAYMENT))

async def unheard_of(setup):
    while True:
        yield Request.of("transfer", **PAYMENT, expect="insufficient_fre")

async def no_yield(setup):
    return []

async def no_await(setup):
    money = setup.define_money()
    money.close()  # Python would warn of it during a later test.
    yield await setup.open_accounts(2, holding={money: 1})

def not_async(setup):
    yield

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


def asking(stack: ExitStack, cluster: sync.Cluster, *words: object) -> subprocess.Popen[str]:
    """Start a generator that asks for the start of each run."""
    command = (sys.executable, "-m", "p2pledger", "bench", "load", "-d", cluster.directory, "--start", "-", *words)
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    process = stack.enter_context(subprocess.Popen([*map(str, command)], text=True, env=environment(), **pipes))
    stack.callback(process.kill)
    return process


@pytest.mark.slow
@pytest.mark.parametrize(("answer", "code"), [("1\n", "start_missed"), ("", "usage")])
def test_a_start_that_is_past_or_missing_ends_the_load(cluster: sync.Cluster, answer: str, code: str) -> None:
    with ExitStack() as stack:
        data, talk = asking(stack, cluster, *SHORT, "--out", "out", "--json").communicate(answer, 120)
    assert json.loads(data)["code"] == code
    assert "opening 16 accounts for CCDC, and issuing" in talk
    assert not Path("out").exists()


@pytest.mark.parametrize(("every_s", "apart_ms"), [(None, 60_000), (25.5, 25_500)])
def test_runs_follow_a_fixed_start_at_equal_intervals(every_s: float | None, apart_ms: int) -> None:
    starts_ms = Target(Path(), start_ms=10**13, every_s=every_s).starts_ms([Plan(seconds=20, limit_s=10)] * 3)
    assert starts_ms == [10**13, 10**13 + apart_ms, 10**13 + 2 * apart_ms]


@pytest.mark.slow
def test_a_run_outlasts_the_replay_window(p2pledger: Command, tmp_path: Path) -> None:
    """The first 1,024 requests expire while the workload is still read. Most of the run is signed as it goes."""
    parameters = Parameters(replay_window=100, block_interval_ms=15)
    with sync.Cluster(1, seed=7, directory=tmp_path / "cluster", parameters=parameters) as own:
        words = ("--workload", "mine.py:steady", "--rates", 300, "--seconds", 4, "--warmup", 0, "--out", "out")
        done = p2pledger("bench", "load", "-d", own.directory, *words, "--json")
    assert (done.code, outcomes(done)) == (0, {"committed": (900, 0), "bad_signature": (300, 300)})


@pytest.mark.slow
def test_two_generators_share_a_directory_and_nothing_else(p2pledger: Command, cluster: sync.Cluster) -> None:
    ledger = cluster.ledger()
    before = {member.name: ledger.holdings(member.name) for member in cluster.genesis.members}
    with ExitStack() as stack:
        both = [asking(stack, cluster, *SHORT, "--runs", 2, "--generator", f"{n}/2", "--out", n) for n in (1, 2)]
        start_together(both)
        start_together(both)
        assert [process.wait(120) for process in both] == [0, 0]
    assert before == {name: ledger.holdings(name) for name in before}

    done = p2pledger("bench", "merge", 2, 1, "--out", "both", "--json")
    assert (done.code, outcomes(done), done.values["rows"][0]["runs"]) == (0, {"committed": (200, 0)}, 2)
    assert [(line["kind"], line["transactions"]) for line in done.values["kinds"]] == [("trade", 200)]
    assert 'aria-label="Latency over time at 2 x fixed:100' in Path("both/report.html").read_text()
    joined = first_run("both")
    assert (len(set(joined["accounts"])), joined["assets"]) == (32, ["ZZ0000000008@CCDC", "XTS@CCDC"])
    assert first_run("1")["plan"]["seed"] != first_run("2")["plan"]["seed"]
    compared = p2pledger("bench", "compare", "both", "both", "--json")
    assert (compared.code, compared.values["worse"], compared.values["comparable"]) == (1, False, False)  # Two runs.
    assert "cannot be rerun" in p2pledger("bench", "rerun", "both").talk
    alone = p2pledger("bench", "merge", 1)
    assert (alone.code, "missing generators: 2" in alone.data) == (1, True)


@pytest.mark.slow
def test_a_workload_has_its_own_accounts_and_invalid_requests(p2pledger: Command, cluster: sync.Cluster) -> None:
    words = ("--workload", "mine.py:mixed", "--rates", 40, *SHORT, "--out", "out", "--json")
    done = p2pledger("bench", "load", "-d", cluster.directory, *words)
    assert (done.code, outcomes(done)) == (0, MIXED)
    assert {line["kind"]: line["transactions"] for line in done.values["kinds"]} == {"issue": 4, "trade": 4}
    ann, bob = map(cluster.ledger().holdings, first_run("out")["accounts"])
    assert (ann["ZZ0000000008@CCDC"], bob["ZZ0000000008@CCDC"], ann["XTS@CCDC"]) == (46, 94, Decimal("10.40"))
    assert not ann.get("CNY@ICBC")  # The member's key has returned it, after the run.


@pytest.mark.slow
@pytest.mark.parametrize(
    ("workload", "expected"), [("mixed", MIXED), ("too_dear", {"committed": (0, 0), "insufficient_free": (20, 0)})]
)
def test_bench_finality_takes_the_same_workloads(p2pledger: Command, workload: str, expected: dict) -> None:
    words = ("--workload", f"mine.py:{workload}", "--rates", 40, *SHORT, "--runs", 1, "-n", 1, "--json")
    done = p2pledger("bench", "finality", *words)
    assert (done.code, outcomes(done)) == (0, expected)


@pytest.mark.slow
def test_bench_finality_measures_given_rates_beside_other_arrivals(p2pledger: Command) -> None:
    done = p2pledger("bench", "finality", "--rates", 40, "--arrivals", "poisson:30", *SHORT, "--runs", 1, "-n", 1)
    assert (done.code, "poisson:30" in str(done), "fixed:40" in str(done)) == (0, True, True), done


@pytest.mark.slow
def test_bench_storage_does_not_weigh_refused_trades(p2pledger: Command) -> None:
    done = p2pledger("bench", "storage", "--workload", "mine.py:too_dear", "--trades", 5, "-n", 1, "--runs", 1)
    assert (done.code, "insufficient_free" in done.talk) == (1, True)


@pytest.mark.slow
def test_a_load_that_is_all_refused_gives_the_reason(p2pledger: Command, cluster: sync.Cluster) -> None:
    done = p2pledger("bench", "load", "-d", cluster.directory, "--workload", "mine.py:too_dear", *SHORT, "--out", "out")
    assert (done.code, "insufficient_free 50" in done.data) == (0, True)
    assert "insufficient_free 50" in Path("out/rows.csv").read_text()


@pytest.mark.slow
def test_a_refusal_that_does_not_come_fails_the_run(p2pledger: Command, cluster: sync.Cluster) -> None:
    done = p2pledger("bench", "load", "-d", cluster.directory, "--workload", "mine.py:surprised", *SHORT, "--json")
    [row] = done.values["rows"]
    assert (done.code, row["faults"]) == (1, "50 transactions of the workload ended with ok instead of late")


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "what"),
    [
        (("--workload", "mine.py:short"), "has only 1 requests, but 2,000 are scheduled"),
        (("--workload", "mine.py:pairs"), "request 1 of mine.py:pairs is a tuple"),
        (("--workload", "mine.py:broken"), "mine.py, line 10"),
        (("--workload", "mine.py:misspelt"), "request 1 of mine.py:misspelt"),
        (("--workload", "mine.py:wrong_type"), "this request is not valid"),
        (("--workload", "mine.py:refused"), "insufficient_free"),
        (("--workload", "mine.py:flat"), "it needs a list of operations"),
        (("--workload", "mine.py:unheard_of"), "Did you mean insufficient_free"),
        (("--workload", "mine.py:no_yield"), "has no 'yield'"),
        (("--workload", "mine.py:not_async"), "async def NAME(setup)"),
        (("--workload", "mine.py:no_await"), "may lack its 'await'"),
        (("--workload", "mine.py"), "mine.py:FUNCTION"),
        (("--workload", "zzzzzz"), "FUNCTION, dvp, file:FILE, hot-account, tape:FOLDER, transfers"),
        (("--workload", "market"), "needs its own cluster"),
        (("--workload", "dpv"), "no workload is called"),
        (("--generator", "2"), "2/4"),
        (("--generator", "3/2"), "number must be 1 to 2, not 3"),
        (("--generator", "1/2"), "needs --start"),
        (("--start", "2020-01-01T00:00Z"), "has passed"),
        (("--start", "2100-01-01T00:00"), "with its offset"),
        (("--start", "2100-01-01T00:00Z", "--every", 5), "longer than --seconds"),
        (("--node", "CCCD"), "no node 'CCCD'"),
        (("--start", "-", "--every", 60), "--every needs --start with a time"),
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
