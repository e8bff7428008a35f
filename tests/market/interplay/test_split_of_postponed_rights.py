"""A closed day moves a distribution of rights past the record date of their split."""

from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.calendars import CloseDay
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    Kind,
    announce,
    carry_out,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import announced, fund
from tests.market.interplay.delays import run_to
from tests.market.market_world import SHARE, account, founded
from tests.market.trading import TODAY, at, calendar


def test_the_split_lapses_and_the_rights_are_paid_as_announced():
    world = with_outturns(founded())
    world.do(calendar(), "operator")
    rights = announced(world, kind=ActionKind.RIGHTS, asset=SHARE, money=NEW_SHARE, per=1, amount=1, calendar="TARGET")
    fund(world, rights, 2_000)
    split = announce(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE), 1)
    world.do(CloseDay(account("operator"), "TARGET", TODAY + 1, "typhoon"), "operator")
    assert carry_out(world, split).lapsed == "a distribution of the asset as rights has not been paid"
    run_to(world, at(TODAY + 3))
    assert world.free("alice", NEW_SHARE) == 1_000
