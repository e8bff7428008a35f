"""A bond is held in two linked registers, in Shanghai and Frankfurt. Both announce one coupon with one record date.

The date ends seven hours earlier in Shanghai. Units that cross in Frankfurt's afternoon must earn the coupon once.
"""

from dataclasses import replace

import pytest

from p2pledger.primitives.market.links import AgreeLink, Cross
from tests.market.features.corporate_actions.servicing import coupon, fund, market
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, BOND_ACROSS, CASH, account, in_bulk
from tests.market.trading import TODAY, at, calendar, salt

ALICE = account("alice")


def linked():
    world = market()
    world.do([calendar("SH", utc_offset_minutes=480), calendar("FRA", utc_offset_minutes=60)], "operator")
    world.do([AgreeLink(*each, BOND[:12], 5_000) for each in ((b"CSDC", b"CCDC"), (b"CCDC", b"CSDC"))], "csdc", "ccdc")
    return world


@pytest.mark.parametrize("way", ["outward", "homeward"])
@pytest.mark.parametrize("hour", [15, 16], ids=["control at 16:30", "at 17:30"])
def test_a_bond_earns_one_coupon(way, hour):
    world = linked()
    crossing = Cross(ALICE, BOND, b"CCDC", 1_000, salt())
    if way == "homeward":
        world.do(crossing, "alice")
        crossing = Cross(ALICE, BOND_ACROSS, b"CSDC", 1_000, salt())
    for asset, name, keeper in (BOND, "SH", "csdc"), (BOND_ACROSS, "FRA", "ccdc"):
        action = coupon(asset=asset, calendar=name, payment_day=TODAY + 2)
        world.do(action, "issuer", keeper)
        fund(world, action)
    run(world, at(TODAY, hour, 30))
    world.judged(crossing, "alice")
    world.pass_days(4)
    assert world.free("alice", CASH) - 50_000 == 15_000


@pytest.mark.parametrize("later", [0, 1], ids=["one record date", "one payment date"])
def test_crossings_pause_only_between_the_record_times(later):
    world = linked()
    abroad = coupon(asset=BOND_ACROSS, calendar="FRA", record_day=TODAY + later, payment_day=TODAY + 2)
    world.do([coupon(calendar="SH", payment_day=TODAY + 2), abroad], "issuer", "csdc", "ccdc")
    assert in_bulk(world, Cross(ALICE, BOND, b"CCDC", 1, salt()), "alice")
    run(world, at(TODAY + later, 22))
    crossing = Cross(ALICE, BOND, b"CCDC", 1, salt())
    world.refuse("no_link", crossing, "alice", rule="a record date has ended in only one of the registers")
    world.do(replace(abroad, amount=151), "issuer", "ccdc")
    run(world, at(TODAY + later, 23, 1))
    assert in_bulk(world, crossing, "alice")


def test_a_payment_is_not_announced_again_after_its_units_have_crossed():
    world = linked()
    world.do(coupon(calendar="SH"), "issuer", "csdc")
    run(world, at(TODAY, 17))
    world.do(Cross(ALICE, BOND, b"CCDC", 1_000, salt()), "alice")
    world.refuse("bad_action", coupon(asset=BOND_ACROSS, calendar="FRA"), "issuer", "ccdc")
