"""The workload *own-sides*, in small."""

import pytest

from p2pledger.lab.bench.finality import why_not_sustained
from p2pledger.lab.bench.settlement_run import Plan, run_plan
from tests.lab.bench.silent import Silent


@pytest.mark.slow
@pytest.mark.parametrize("through", ["native", "http-lists"])
async def test_both_sides_settle_between_customers_and_count_as_one_trade(through) -> None:
    plan = Plan("own-sides", "fixed:100", seconds=2, warmup_s=0, limit_s=60, validators=1, gateways=1, through=through)
    run = await run_plan(plan, Silent())
    assert (run.faults, run.committed, run.offered_per_s) == ((), 400, 100)
    assert 0 < run.committed_per_s <= 100
    assert "settlement falls behind" in why_not_sustained({**run.values(), "settling_s": 1.5})
