"""The workload *netting* and the measurement of one cycle, in small."""

import pytest

from p2pledger.lab.bench.cycles import measure
from p2pledger.lab.bench.settlement_run import Plan, run_plan
from tests.lab.bench.silent import Silent


@pytest.mark.slow
async def test_cycles_settle_all_that_the_workload_enters() -> None:
    plan = Plan("netting", "fixed:100", seconds=2, warmup_s=0, limit_s=60, validators=1, gateways=1)
    run = await run_plan(plan, Silent())
    assert (run.faults, run.committed) == ((), 200)


@pytest.mark.slow
def test_a_cycle_is_measured_with_and_without_a_shortfall() -> None:
    funded, short = (list(measure(600, 10, 5, count))[-1] for count in (0, 2))
    assert funded.what == "the close: 60 nets, 0 removed" != short.what
    assert funded.blocks > 1
