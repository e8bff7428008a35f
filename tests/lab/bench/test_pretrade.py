"""The workload *credit* with pre-trade checks beside it, in small."""

import pytest

from p2pledger.lab.bench.pretrade import Checker
from p2pledger.lab.bench.settlement_run import Plan, run_plan
from tests.lab.bench.silent import Silent


@pytest.mark.slow
async def test_checks_are_answered_while_trades_use_and_free_their_limits() -> None:
    plan = Plan("credit", "fixed:50", seconds=1, warmup_s=0, limit_s=60, validators=1, gateways=1)
    checker = Checker(plan, checks_per_s=2_048)
    run = await run_plan(plan, Silent(), checker.run)
    assert (run.faults, run.committed) == ((), 50)
    assert (len(checker.latencies_s), checker.wrong_calls) == (8, 0)
