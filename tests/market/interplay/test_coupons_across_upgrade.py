"""A coupon is announced under rules version 9, and its record date ends under version 10."""

from p2pledger.primitives.market.trading import TimeInForce
from tests.market.features.corporate_actions.servicing import announced, fund, market
from tests.market.features.exchange import venue
from tests.market.features.exchange.venue import ask, bid, listed
from tests.market.market_world import CASH
from tests.market.trading import TODAY


def after_record_date(*orders):
    world = listed(market(rules_version=9))
    fund(world, announced(world, record_day=TODAY + 1, payment_day=TODAY + 5))
    venue.enter(world, *orders)
    world.rules_version = 10
    world.pass_days(3)
    return world


def test_the_record_date_cancels_the_bids():
    world = after_record_date(bid("carol", 100, 100, time_in_force=TimeInForce.GTC))
    assert (venue.depth(world), world.free("carol", CASH)) == (([], []), 50_000)


def test_an_outdated_bid_does_not_set_the_price_of_an_auction():
    world = after_record_date(bid("carol", 100, 100, time_in_force=TimeInForce.GTC))
    venue.phase(world, "call")
    purchase = venue.enter(world, ask("alice", 10, 84), bid("bob", 10, 85))
    venue.phase(world, "continuous")
    assert venue.outcome_of(world, purchase) in (("filled", 10, 840), ("filled", 10, 850))
