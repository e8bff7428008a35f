"""Load through the library, a FIX gateway and a web process."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
import trio
import trio.testing

from p2pledger.lab.bench import finality
from p2pledger.lab.bench.compare import compare
from p2pledger.lab.bench.order_desk import NO_TRADE
from p2pledger.lab.bench.settlement_run import Plan, run_plan
from p2pledger.lab.bench.through.calls import Calls, Interface, serving
from p2pledger.lab.load.orders import Order
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from tests.lab.bench.sample_results import results, run
from tests.lab.bench.silent import Silent

SMALL = Plan(arrivals="fixed:20", seconds=1, warmup_s=0, limit_s=60, validators=1, gateways=1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plan", "count"),
    [
        (replace(SMALL, through="library", workload="market", arrivals="fixed:121", investors=100), 121),
        (replace(SMALL, through="library"), 20),
        (replace(SMALL, through="fix", workload="orders"), 20),
        (replace(SMALL, through="http"), 20),
        (replace(SMALL, through="http-lists", arrivals="fixed:600"), 600),
        (replace(SMALL, through="http-drafts"), 20),
    ],
    ids=["library-market", "library", "fix", "http", "http-lists", "http-drafts"],
)
async def test_an_interface_carries_the_load_and_the_books_agree(plan: Plan, count: int) -> None:
    made = await run_plan(plan, Silent())
    assert made.faults == ()
    assert (made.submitted, made.committed) == (count, count)
    assert ("service" in made.cores) == (plan.through != "library")
    assert finality.rows_of([made.values()])[0]["p50_ms"] > 0


async def test_calls_wait_in_order_and_only_those_that_have_begun_are_finished() -> None:
    begun, outcomes, answer = [], [], trio.Event()

    def prepare(order: Order):
        async def call() -> tuple[int, int]:
            begun.append(order.id)
            await answer.wait()
            return 7, 0

        return call

    async with trio.open_nursery() as nursery:
        calls = Calls(Interface(prepare, 2), nursery)
        calls.on_outcome = outcomes.append
        orders = calls.prepared(Order(NO_TRADE, bytes([number]), 0, bytes([number])) for number in range(5))
        await calls.submit([order.data for order in orders])
        await trio.testing.wait_all_tasks_blocked()
        nursery.start_soon(calls.drain)
        await trio.testing.wait_all_tasks_blocked()
        answer.set()
    assert begun == [b"\0", b"\1"]
    assert sorted((each.id, each.height) for each in outcomes) == [(b"\0", 7), (b"\1", 7)]


@pytest.mark.slow
async def test_a_service_that_does_not_start_is_reported_with_its_error(tmp_path: Path) -> None:
    with pytest.raises(P2PLedgerError, match="fix serve did not start") as caught:
        async with serving(tmp_path / "log", "fix", "serve", str(tmp_path / "missing.toml")):
            pass
    assert "missing.toml" in caught.value.why


@pytest.mark.parametrize(
    ("plan", "words"),
    [
        (Plan(through="ftp"), "no interface is called 'ftp'"),
        (Plan("market", through="fix"), "fix does not support the workload market"),
        (Plan(through="library", tries_again=False), "library cannot be measured without retries"),
        (Plan(through="http", stages=True), "through http cannot be split"),
    ],
)
def test_impossible_combinations_are_refused_by_name(plan: Plan, words: str) -> None:
    with pytest.raises(InvalidInput, match=words):
        plan.check()


def test_a_late_client_keeps_its_figures_and_the_service_has_its_processor_time() -> None:
    made = run("fixed:10", [5.0] * 90, lag_p99_ms=50.0, cores={"service": 0.1})
    made["plan"]["through"] = "http"
    [row] = finality.rows_of([made])
    assert (row["saturated"], row["service_cpu_per_trade_us"]) == (False, 10_000)


def test_results_without_an_interface_compare_only_with_native_ones(tmp_path: Path) -> None:
    old, new = (results(tmp_path / name, run("fixed:10", [5.0])) for name in ("old", "new"))
    new.arguments["plan"] = {"through": "native", "investors": 100_000}
    assert compare(old, new)
    new.arguments["plan"]["through"] = "http"
    with pytest.raises(InvalidInput, match="measured different things"):
        compare(old, new)
