"""The cost of each task of a contract (docs/reference/protocol/scheduled-tasks.md)."""

import pytest

from p2pledger.primitives.market.contracts import AgreeMargin
from tests.market.features.contracts.contracts import agreed
from tests.market.features.contracts.endings import bullet, leave, market, on, sign
from tests.market.features.settlement.fails import run
from tests.market.market_world import CASH
from tests.market.trading import TODAY, at


@pytest.mark.parametrize(("entries", "cost"), [(15, 8), (16, 9), (32, 10)])
def test_an_event_and_a_valuation_cost_8_and_a_16th_of_the_schedule(entries, cost):
    """A daily coupon, the payout and the repayment."""
    world = market()
    daily = {"cycleAnchorDateOfInterestPayment": on(2), "cycleOfInterestPayment": "P1D"}
    identifier = sign(world, bullet(maturityDate=on(entries - 1), **daily))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    assert world.outcome(()).due.cost == cost
    assert world.wait_until(at(TODAY + 1)).due.cost == 2 * cost


@pytest.mark.parametrize(("free", "cost"), [(9_999, 8 + 4), (10_000, 8 + 4 + 2 * 8)], ids=["short", "paid jointly"])
def test_a_retry_costs_4_more_for_a_late_contract_that_would_fund_it(free, cost):
    """After a joint payment, both contracts' tasks are due at once."""
    world, terms = market(), bullet(maturityDate=on(9), gracePeriod="P2D")
    payout = agreed("bob", "alice", **terms | {"initialExchangeDate": on(0, "12:00")})
    funding = agreed("carol", "bob", **terms | {"initialExchangeDate": on(0, "12:30")})
    world.do([payout, funding], "alice", "bob", "carol")
    for name in ("bob", "carol"):
        leave(world, name)
    run(world, at(TODAY, 12, 45))
    leave(world, "carol", free)
    assert world.wait_until(at(TODAY, 13)).due.cost == cost
