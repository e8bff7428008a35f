"""The workload market on a real cluster, its checks, and the verdict on a rate."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from p2pledger.lab.bench import finality
from p2pledger.lab.bench.market_desk import MarketDesk
from p2pledger.lab.bench.order_desk import NO_TRADE
from p2pledger.lab.bench.settlement_run import Plan, run_plan
from p2pledger.lab.bench.tally import Tally
from p2pledger.lab.load.generator import Ended, Flight
from p2pledger.lab.load.market_flow import MIX, MarketFlow
from p2pledger.lab.load.orders import Order
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.reasons import Reason
from tests.lab.bench.sample_results import run
from tests.lab.bench.silent import Silent

SMALL = Plan("market", "fixed:242", seconds=1.5, warmup_s=0, limit_s=60, validators=1, gateways=2, investors=100)


@pytest.mark.slow
@pytest.mark.usefixtures("new_interpreters")  # The index is found as its node's child.
async def test_every_kind_of_business_ends_as_expected_and_is_recounted() -> None:
    values = json.loads(json.dumps((await run_plan(SMALL, Silent())).values()))
    assert values["faults"] == []
    assert (values["submitted"], values["committed"], values["rejected"]) == (363, 363, {})
    kinds = finality.kind_rows([values])
    assert {row["kind"]: row["items"] for row in kinds} == {kind: 3 * items for kind, items in MIX.items()}
    assert sum(row["transactions"] for row in kinds) == 363
    assert values["index_lags"][-1][0] >= SMALL.seconds
    assert values["cores"].keys() == {"generator", "index"}


@pytest.mark.slow
async def test_wrong_outcomes_and_holdings_fail_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    async def settle_nothing(*arguments: object) -> None:
        pass

    async def freeze_nobody(*arguments: object) -> None:
        pass

    monkeypatch.setattr(MarketDesk, "_settle", settle_nothing)
    monkeypatch.setattr(MarketDesk, "_freeze", freeze_nobody)
    monkeypatch.setattr(MarketFlow, "_unfunded", MarketFlow._frozen)
    faults = (await run_plan(replace(SMALL, seconds=0.5), Silent())).faults
    assert "2 transactions of refusals ended with ok instead of order_stops" in faults
    assert any("of CNY@ICBC on the ledger" in fault for fault in faults)


def test_only_the_expected_refusal_counts_as_committed() -> None:
    order = Order(NO_TRADE, b"", 0, b"", (), "refusals", Reason.ORDER_STOPS)
    codes = [Reason.ORDER_STOPS, Reason.INSUFFICIENT_FREE, Reason.BUSY]
    tally = Tally(0, 1, 1)
    tally.add(Ended([Flight(number, order, 0.0) for number in range(3)], codes, 1, 0.5))
    assert (tally.committed, tally.refused_as_expected, len(tally.kinds["refusals"])) == (1, 1, 1)
    assert tally.rejected == {"insufficient_free": 1, "busy": 1}
    assert tally.surprises == {"refusals ended with insufficient_free instead of order_stops": 1}


@pytest.mark.parametrize(
    ("changes", "sustained", "why"),
    [
        ({}, True, ""),
        ({"index_lags": [[2, 5.0], [9.5, 0.5]]}, True, ""),
        ({"index_lags": [[2, 0.5], [9.5, 3.5]]}, False, "the index falls behind"),
        ({"series": [[2, 20, 20], [9, 90, 80]]}, False, "the backlog grows"),
        ({"timed_out": 1}, False, "transactions were rejected or late"),
        ({"lag_p99_ms": 50.0}, None, ""),
        ({"index_lags": []}, None, None),
    ],
)
def test_a_rate_is_sustained_only_if_ledger_and_index_keep_up(changes: dict, sustained: bool, why: str) -> None:
    good = {"index_lags": [[2, 0.5], [9.5, 0.5]], "series": [[2, 20, 19], [9, 90, 89]]}
    [row] = finality.rows_of([run("fixed:10", [5.0] * 90, **good | changes)])
    assert (row["sustained"], row["why"]) == (sustained, why)


def test_the_market_has_retention_an_index_and_the_default_pace() -> None:
    parameters = Plan("market").cluster_parameters()
    assert (parameters.retention_days, parameters.block_interval_ms) == (2, 1)
    assert (Plan("market").has_index, Plan("market").investors, Plan().has_index) == (True, 100_000, False)


@pytest.mark.parametrize("plan", [Plan(investors=500), Plan("market", investors=99)])
def test_impossible_investors_are_refused(plan: Plan) -> None:
    with pytest.raises(InvalidInput, match="investors"):
        plan.check()
