"""A backer makes an election for the securities of a campaign, and later returns the outturns that it received."""

import pytest

from p2pledger.market.features.offerings.rows import Electing
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.offerings import LeaveCampaign, Verdict, VoteInCampaign
from p2pledger.primitives.market.reorganisations import Elect
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    Kind,
    announce,
    carry_out,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.offerings.campaigns import funded
from tests.market.features.offerings.raising import ALICE, BOB, CAROL, ISSUER, advance, campaign, line, opened, results
from tests.market.market_world import BOND, CASH, SHARE, founded
from tests.market.trading import salt

ELECTIONS = {
    "control": (terms_of(Kind.CONVERSION, outturn(NEW_SHARE, 2), default=1), 1),
    "conversion": (terms_of(Kind.CONVERSION, outturn(NEW_SHARE, 2)), 1),
    "cash option": (terms_of(Kind.MERGER, outturn(NEW_SHARE, 2), outturn(CASH, "0.1", option=2)), 2),
}


@pytest.mark.quick_cases("conversion")
@pytest.mark.parametrize("name", ELECTIONS)
def test_a_backer_that_has_elected_is_repaid(name) -> None:
    world, (terms, option) = with_outturns(founded()), ELECTIONS[name]
    made = funded(world)  # Bob has paid 30.00 for 30 units, and 24.00 of that is unreleased.
    terms = announce(world, terms)
    world.do(Elect(BOB, terms.id, SHARE, 30, option), "bob")
    assert carry_out(world, terms).lapsed == ""
    world.do(VoteInCampaign(ALICE, made.id, Verdict.STOP), "alice")
    world.pass_days(1)
    answer = world.judged(LeaveCampaign(BOB, made.id), "bob")
    assert world.free("bob", CASH) >= 50_000 - 600, (line(world, made).status, answer)


def elect(world, terms, *elections):
    """Bob elects (units, option), and the action takes effect."""
    terms = announce(world, terms)
    world.do([Elect(BOB, terms.id, terms.asset, *each) for each in elections], "bob")
    assert carry_out(world, terms).lapsed == ""


def stop(world, *campaigns):
    world.do([VoteInCampaign(ALICE, each.id, Verdict.STOP) for each in campaigns], "alice")
    world.pass_days(0.1)


def held(world):
    """Bob's shares, new shares and bonds, and the money that he has gained or lost."""
    return *(world.free("bob", each) for each in (SHARE, NEW_SHARE, BOND)), world.free("bob", CASH) - 50_000


CONVERSION = ELECTIONS["conversion"][0]


@pytest.mark.quick_cases("0-6-kept1")
@pytest.mark.parametrize(
    ("others", "elected", "kept"),
    [(0, 30, (0, 12)), (0, 6, (0, 12)), (0, 15, (0, 12)), (70, 76, (0, 152)), (70, 50, (26, 100))],
)
def test_an_election_is_followed_as_far_as_the_other_units_do_not_cover_the_claim(others, elected, kept) -> None:
    """Bob has to return 24 of his 30 shares, and holds ``others`` too."""
    world = with_outturns(founded())
    made = funded(world)
    if others:
        world.do(Transfer(CAROL, BOB, SHARE, others), "carol")
    elect(world, CONVERSION, (elected, 1))
    stop(world, made)
    assert held(world) == (*kept, 1_000, -600)


@pytest.mark.slow
def test_elections_of_two_options_and_earlier_and_later_changes_all_count() -> None:
    world = with_outturns(founded())
    made = funded(world)
    world.do(Issue(BOND, ISSUER, 100_000), "issuer")
    reorganise(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 5), asset=NEW_SHARE))
    reorganise(world, terms_of(Kind.SPLIT, outturn(SHARE, 2)))
    options = outturn(CASH, "0.1"), outturn(NEW_SHARE, 1, option=2), outturn(BOND, 1, option=3)
    elect(world, terms_of(Kind.MERGER, *options), (30, 2), (30, 3))
    reorganise(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 3), asset=NEW_SHARE))
    stop(world, made)
    _, new, bonds, money = held(world)
    assert (new // 3 + bonds - 1_000, money) == (12, -600), "a fifth of the 60 new shares stays his"


def test_a_withheld_repayment_follows_an_election() -> None:
    world = with_outturns(founded())
    made = funded(world)
    world.do(Transfer(BOB, CAROL, SHARE, 18), "bob")
    stop(world, made)
    world.do(Transfer(CAROL, BOB, SHARE, 12), "carol")
    elect(world, CONVERSION, (12, 1))
    world.do(LeaveCampaign(BOB, made.id), "bob")
    assert (held(world), line(world, made).status) == ((0, 0, 1_000, -600), "stopped")


def test_a_backer_that_tenders_to_a_friend_is_not_repaid() -> None:
    world = with_outturns(founded())
    made = funded(world)
    tender = announce(world, terms_of(Kind.TENDER, outturn(CASH, "0.01"), by="carol"), signers=("carol", "csdc"))
    world.do(Elect(BOB, tender.id, SHARE, 30), "bob")
    assert carry_out(world, tender).lapsed == ""
    stop(world, made)
    world.refuse("insufficient_free", LeaveCampaign(BOB, made.id), "bob")
    assert results(world, made)[BOB].withheld == "24.00"


def test_one_election_reaches_more_campaigns_than_one_task_reads() -> None:
    world = with_outturns(founded())
    campaigns = [opened(world, campaign(world, salt=salt()), alice=50, bob=10) for _ in range(9)]
    advance(world, campaigns[-1])
    elect(world, CONVERSION, (50, 1))
    assert not any(world.books.rows(Electing))
    stop(world, *campaigns)
    assert held(world) == (0, 2 * 18, 1_000, -9 * 200)


def test_an_election_of_version_5_is_followed_if_it_settles_under_version_6() -> None:
    world = with_outturns(founded(rules_version=5))
    made, terms = funded(world), announce(world, CONVERSION)
    world.do(Elect(BOB, terms.id, SHARE, 30), "bob")
    world.rules_version = 6
    carry_out(world, terms)
    stop(world, made)
    assert held(world) == (0, 12, 1_000, -600)
