"""Business whose task waits for a reorganisation is still open, although the queue lacks it."""

import pytest

from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.market.features.settlement.views.reports import matched_legs
from p2pledger.market.holdings.due import Postponed
from p2pledger.market.reading.access import Reading
from p2pledger.market.rule import BlockContext
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.instructions import Affirm, Leg
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, carry_out
from tests.market.market_world import CASH, DAY_MS, SHARE, account, founded
from tests.market.small_market import key
from tests.market.trading import instruct

ALICE, BOB = account("alice"), account("bob")


@pytest.mark.parametrize("has_indexes", [True, False])
def test_a_postponed_trade_stays_in_the_exposure_and_the_forecasts(has_indexes):
    world = founded(due_per_block=1)
    terms = announce(world, MANDATORY["split"])
    day = terms.record_day
    legs = Leg(ALICE, BOB, SHARE, 10), Leg(BOB, ALICE, CASH, 700)
    trade = instruct("alice", legs, "bob", trade_day=day, settle_day=day + 2)
    world.do([trade, Affirm(trade.id, BOB, trade.digest)], "alice", "bob")
    world.wait_until((day + 3) * DAY_MS)
    carry_out(world, terms, until=Step.FUND)
    assert any(world.books.rows(Postponed))
    block = BlockContext(world.height, world.now_ms, world.spec, NEWEST_RULES)
    read = Reading(world.version, block, key("csdc").public_key)
    read.has_indexes = has_indexes
    assert [leg.amount for _, leg in matched_legs(read, {BOB}, {SHARE, CASH})] == [10, 700]
    assert [(each.debtor, each.trades) for each in exposures(read, asset=CASH)] == [("bob", 7)]
