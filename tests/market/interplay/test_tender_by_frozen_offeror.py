"""An offeror funds a tender and is then frozen. Nobody has elected yet, so nobody has a prior right to that money.

An offering excludes money that an order has reached, and a pledge or a netting cover takes no business after one.
"""

from p2pledger.primitives.market.actions import FundAction
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import Elect
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.reorganising import Kind, announce, outturn, terms_of
from tests.market.market_world import CASH, SHARE, account, founded


def test_an_election_after_the_freeze_takes_no_frozen_money() -> None:
    world = founded()
    tender = announce(world, terms_of(Kind.TENDER, outturn(CASH, 5), by="bob"), 2, signers=("bob", "csdc"))
    world.do(FundAction(tender.id, CASH, 50_000), "bob")
    world.do(by_authority(power=Power.FREEZE, party=account("bob"), catches_later=True), "regulator", "court")
    world.judged(Elect(account("alice"), tender.id, SHARE, 100), "alice")
    world.pass_days(4)
    assert world.holding("bob", CASH).total == 50_000
