"""Short versions of the demonstration, the benchmark and the campaign of faults."""

import io

import pytest

from p2pledger.lab.bench.two_ledgers.faults import run_faults
from p2pledger.lab.bench.two_ledgers.speed import measure
from p2pledger.lab.demo.live import PlainView
from p2pledger.lab.demo.two_ledgers import played

pytestmark = pytest.mark.slow


async def test_the_demonstration_verifies_both_ledgers():
    async with played(PlainView(io.StringIO()), validators=1, seed=1, directory=None, explorer=False) as report:
        assert [step.line for step in report.steps if not step.ok] == []
        assert (report.passed, report.refusals) == (True, 2)


async def test_the_benchmark_settles_all_its_trades():
    [phase] = await measure(5, 1, validators=1, seed=1, report=print)
    assert (phase.trades, phase.findings) == (5, ())
    assert phase.median_ms > 0


async def test_no_trade_is_split_by_kills_new_validators_and_a_halt():
    report = await run_faults(36, seed=1, processes=False, report=print)
    assert report.findings == ()
    assert report.settled_on_both + report.settled_on_neither == 36
    assert min(report.settled_on_neither, report.held_over_halt, report.epochs_relayed) > 0
    assert report.kills.keys() == {"relayer", "party", "validator"}
