"""A bank fails, and its money is quarantined with ``hold``, so that not even a locked trade delivers against it."""

from p2pledger.primitives.market.actions import FundAction
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.restrictions import ConsentToDrag
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, announce, with_outturns
from tests.market.features.restrictions.company import ALICE, drag, restricted, send, shares
from tests.market.market_world import CASH, SHARE, account, founded, with_money


def bank_fails(world):
    with_money(world, attested=10**12)
    world.do(Quarantine(account("pboc"), CASH, True, bytes(32), LockedTrades.HOLD), "pboc")
    world.pass_days(2)


def test_a_cash_merger_waits_or_lapses() -> None:
    world = with_outturns(founded())
    world.do(FundAction(announce(world, MANDATORY["cash_merger"]).id, CASH, 500_000), "issuer")
    bank_fails(world)
    assert world.holding("alice", SHARE).total == 1_000


def test_a_drag_along_waits_or_lapses() -> None:
    world = restricted()
    send(world, ConsentToDrag(ALICE, send(world, drag(world)).id))
    bank_fails(world)
    assert shares(world)[1:4] == (300, 100, 0)


def test_an_issuer_gives_no_new_shares_for_it() -> None:
    world = with_outturns(founded())
    world.do(Elect(ALICE, announce(world, MANDATORY["lapse_of_rights"]).id, SHARE, 290), "alice")
    bank_fails(world)
    assert world.free("alice", NEW_SHARE) == 0
