"""A stop or an outage delays a reorganisation. No later record date may overtake it."""

import pytest

from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from tests.market.features.ballots import ballots
from tests.market.features.cap_table.company import GRANT, ISSUER, company
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    Kind,
    announce,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.features.orders.stops import stopped
from tests.market.market_world import CASH, DAY_MS, SHARE, account, founded
from tests.market.trading import TODAY, at, salt


def dividend(world, asset, record_day, funding):
    """0.05 for each share."""
    terms = AnnounceAction(ISSUER, salt(), ActionKind.DIVIDEND, asset, 1, CASH, 5, record_day, record_day + 7)
    world.do(terms, "issuer", "csdc")
    world.do(FundAction(terms.id, CASH, funding), "issuer")


def disturb(world, how):
    """From the evening of day 1 to the morning of day 3."""
    if how == "stop":
        stopped(world, at(TODAY + 3, 9), at_ms=at(TODAY + 1, 18))
    elif how == "outage":
        world.wait_until(at(TODAY + 1, 18))
        world.wait_until(at(TODAY + 3, 9))


@pytest.mark.parametrize("how", ["control", "stop"])
def test_a_dividend_dated_after_a_split_is_paid_on_the_new_shares(how) -> None:
    """The class has one option grant, and the stop lasts a quarter of an hour."""
    world = with_outturns(company())
    world.do(GRANT, "issuer")
    announce(world, terms_of(Kind.SPLIT, outturn(SHARE, 10)), days=1)
    dividend(world, SHARE, TODAY + 2, 100_000)
    if how == "stop":
        stopped(world, at(TODAY + 1, 23, 30), at_ms=at(TODAY + 1, 23, 15))
    world.pass_days(14)
    assert (world.free("alice", SHARE), world.free("alice", CASH) - 50_000) == (10_000, 50_000)


@pytest.mark.quick_cases("stop")
@pytest.mark.parametrize("how", ["control", "stop", "outage"])
def test_holders_of_a_merged_share_get_the_successors_later_dividend(how) -> None:
    world = with_outturns(founded())
    announce(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 1)), days=1)
    dividend(world, NEW_SHARE, TODAY + 2, 5_000_000)
    disturb(world, how)
    world.pass_days(14)
    assert (world.free("alice", NEW_SHARE), world.free("alice", CASH) - 50_000) == (1_000, 5_000)


@pytest.mark.parametrize("how", ["control", "stop"])
def test_holders_of_a_merged_class_vote_in_the_old_class_or_the_new(how) -> None:
    world = with_outturns(founded())
    world.do(Issue(NEW_SHARE, account("bob"), 10), "issuer")
    announce(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 1)), days=1)
    vote = ballots.call(world, assets=(SHARE, NEW_SHARE), record_day=TODAY + 2, closes_ms=(TODAY + 20) * DAY_MS)
    disturb(world, how)
    ballots.until(world, vote)
    assert ballots.votes_of(world, vote, "alice", "carol", "bob") == [1_000, 1_000, 10]
