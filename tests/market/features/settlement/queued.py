"""Builds markets whose trades wait in the settlement queue."""

from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.features.settlement.settling.invariants import check_queue
from tests.market.features.settlement.fails import agreed, run
from tests.market.market_world import founded
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, state


def opened(*, real_time=True, **terms):
    """It is 9:00. The market opens at 8:00, has its settlement time at 14:00 and cuts off at 16:00."""
    world = founded(**terms)
    world.do(calendar(real_time=real_time), "operator", at_ms=at(TODAY, 9))
    return world


def trade(world, seller, buyer, units, cash=100, day=TODAY):
    made = instruct(seller, dvp(seller, buyer, units, cash), buyer, calendar="TARGET", settle_day=day)
    world.do([made, affirm(made, buyer)], seller, buyer)
    return made.id


def many(world, count, units=1, seller="dave"):
    return agreed(world, [(seller, "bob", dvp(seller, "bob", units, 1), "TARGET")] * count)


def settled(world, *trades, until_ms=0):
    run(world, until_ms or world.now_ms + 2_000)
    assert not list(check_queue(world.version))
    return [state(world, each).settlement is Settlement.SETTLED for each in trades]
