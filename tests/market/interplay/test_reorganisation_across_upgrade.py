"""A reorganisation that rules version 5 has begun ends under version 6 as it would have without the upgrade."""

from copy import copy

import pytest

from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.primitives.market.actions import FundAction
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from p2pledger.primitives.market.restrictions import ConsentToDrag
from tests.market.features.restrictions import company
from tests.market.interplay.obstacles import keep_only
from tests.market.interplay.resting import ALICE, BOB, CAROL, KINDS, announced, business_of, resting
from tests.market.interplay.upgrades import chosen, snapshots, upgraded
from tests.market.market_world import CASH, SHARE, account, with_money

FUNDED = [Step.WAIT, Step.CHECK, Step.VET_ELECTIONS, Step.COUNT_ELECTIONS, Step.FUND]
ENDING = [Step.RETURN_ELECTIONS, Step.REOPEN, Step.RESUME]


def positions_of(world):
    business = business_of(world)
    return {name: rows if name in ("Holding", "Lock", "Encumbrance") else set(rows) for name, rows in business.items()}


def assert_all_end_alike(world, terms, found):
    world.pass_days(0.01)
    for row, half_done in chosen(found):
        assert upgraded(half_done, terms).lapsed == require_reorganisation(world.books, terms.id).lapsed, row
        assert positions_of(half_done) == positions_of(world), row


@pytest.mark.slow
@pytest.mark.parametrize(
    "kind", [pytest.param(each, marks=() if each in ("merger", "tender") else pytest.mark.slow) for each in KINDS]
)
def test_every_step_of_every_kind_completes_after_the_upgrade(kind):
    world = resting(5)
    terms = announced(world, kind)
    found = snapshots(world, terms)
    steps = set(Step) - {Step.ENDED} if terms.is_mandatory else {*FUNDED, Step.SETTLE_ELECTIONS, *ENDING}
    assert {row.step for row, _ in found} == steps
    assert require_reorganisation(world.books, terms.id).lapsed == ""
    assert_all_end_alike(world, terms, found)


@pytest.mark.slow
def test_every_step_of_a_drag_along_completes_after_the_upgrade():
    world = company.unrestricted()
    world.rules_version = 5
    company.restricted(world, needs_approval=True)
    company.accepted(world, 50, seller=BOB, buyer=CAROL)
    company.send(world, ConsentToDrag(ALICE, company.send(world, company.drag(world)).id))
    (terms,) = company.restriction_of(world.books, SHARE).takeover
    assert_all_end_alike(world, terms, snapshots(world, terms))
    assert company.shares(world) == (0, 0, 0, 1_000, 0)


@pytest.mark.slow
def test_a_lapse_cancels_nothing_unless_version_5_had_begun_to_cancel():
    world = resting(5)
    keep_only(world, {})
    untouched = copy(world)
    untouched.pass_days(1)
    terms = announced(world, "merger")
    found = snapshots(world, terms)
    world.pass_days(0.01)
    for row, half_done in chosen(found):
        assert "not funded" in upgraded(half_done, terms).lapsed
        assert positions_of(half_done) == positions_of(untouched if row.step <= Step.CHECK else world), row


@pytest.mark.slow
def test_quarantined_funding_takes_no_shares_until_version_5_has_passed_the_funding():
    world = with_money(resting(5), attested=10**12)
    terms = announced(world, "cash_merger")
    world.do(FundAction(terms.id, CASH, 600_000), "issuer")
    world.do(Quarantine(account("pboc"), CASH, True, bytes(32), LockedTrades.HOLD), "pboc")
    for row, half_done in chosen(snapshots(world, terms)):
        has_lapsed = bool(upgraded(half_done, terms).lapsed)
        assert (has_lapsed, half_done.holding("alice", SHARE).total) == (row.step <= Step.FUND, 1_000 * has_lapsed)
