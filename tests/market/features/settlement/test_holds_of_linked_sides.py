"""The holds that a side passes to a venue's trade (docs/reference/matching-rules.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.lifecycle import holds
from p2pledger.market.features.settlement.trade.obstacles import holders_of
from p2pledger.primitives.market.instructions import AuthoriseVenue, Leg, SetHold
from tests.market.features.parties.customers import BROKER, open_sub, with_customer
from tests.market.features.settlement.further_accounts import further_account
from tests.market.features.settlement.sides import ALICE, BOB, SSE, correction, sale, venue_trade, with_venue
from tests.market.market_world import BOND, CASH
from tests.market.trading import state


def test_a_sides_sender_cannot_release_the_hold_of_its_firms_account_that_has_other_keys():
    world = with_venue()
    desk = further_account(world)
    report = replace(venue_trade(), legs=(Leg(desk, BOB, BOND, 7), Leg(BOB, desk, CASH, 700)))
    side = sale(reference="T", seller=desk)
    world.do([AuthoriseVenue(desk, SSE, True), report, side, SetHold(report.id, desk, True)], "sse", "alice", "desk")
    assert state(world, side.id).pair == report.id
    world.refuse("not_a_participant", SetHold(side.id, ALICE, False), "alice")


@pytest.mark.parametrize("seller", ["a sub-account", "an account with other keys"])
def test_a_side_passes_its_hold_to_the_account_of_its_firm_that_delivers(seller):
    world = with_customer(with_venue())
    deliverer = open_sub(world) if seller == "a sub-account" else further_account(world, owner="broker")
    report = replace(venue_trade(), legs=(Leg(deliverer, BOB, BOND, 7), Leg(BOB, deliverer, CASH, 700)))
    side = replace(sale(reference="T", seller=deliverer), by=BROKER)
    world.do([side, SetHold(side.id, BROKER, True), report], "sse", "broker")
    assert (state(world, side.id).pair, holders_of(world.books, report.id)) == (report.id, [deliverer])
    if seller == "a sub-account":
        world.do(SetHold(side.id, BROKER, False), "broker")
        assert state(world, report.id).holds == 0


def test_a_conflicting_side_counts_once_among_those_that_hold_its_trade(monkeypatch):
    monkeypatch.setattr(holds, "MAX_PASSING_SIDES", 1)
    world, report, side = with_venue(), venue_trade(), sale(reference="T", quantity=5)
    world.do([side, SetHold(side.id, ALICE, True), report], "sse", "alice")
    world.do(correction(sale(reference="T", quantity=6)), "alice")
    assert state(world, report.id).holds == 1
