"""A failing trade keeps its rank when its market closes at short notice."""

import pytest

from p2pledger.market.features.settlement.queue.rows import queued_trade
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from tests.market.features.settlement.fails import DAVE, run
from tests.market.features.settlement.queued import opened, settled, trade
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, at


@pytest.mark.parametrize(
    ("rules", "real_time", "winner"), [(10, False, "older"), (10, True, "older"), (9, False, "newer")]
)
def test_a_day_closes_between_a_trades_turn_and_its_retry(real_time, rules, winner):
    world = opened(real_time=real_time, due_per_block=1, rules_version=rules)
    trades = {"older": trade(world, "dave", "bob", 100), "newer": trade(world, "dave", "carol", 100, day=TODAY + 1)}
    run(world, at(TODAY, 15))
    world.do(Issue(BOND, DAVE, 100), "issuer")
    world.do(CloseDay(account("operator"), "TARGET", TODAY, "storm"), "operator", at_ms=world.now_ms + 100)
    assert queued_trade(world.books, trades["older"]).retry_ms
    assert settled(world, *trades.values(), until_ms=at(TODAY + 1, 17)) == [each == winner for each in trades]


@pytest.mark.parametrize(("rules", "winner"), [(10, 0), (9, 1)])
def test_the_same_holds_in_a_market_whose_netting_terms_are_gross(rules, winner):
    world = opened(real_time=False, due_per_block=1, rules_version=rules)
    world.do(SetNetting(account("operator"), "TARGET", NettingMode.GROSS, (), CASH), "operator")
    trades = trade(world, "dave", "bob", 100), trade(world, "dave", "carol", 100)
    run(world, at(TODAY, 15))
    world.do(Issue(BOND, DAVE, 100), "issuer")
    world.do(CloseDay(account("operator"), "TARGET", TODAY, "storm"), "operator", at_ms=world.now_ms + 100)
    assert queued_trade(world.books, trades[0]).retry_ms
    assert settled(world, *trades, until_ms=at(TODAY + 1, 17)) == [winner == 0, winner == 1]
