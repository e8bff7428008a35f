"""Repos whose collateral, cash or income is nothing, foreign, or beyond 64 bits (docs/reference/protocol/repos.md).

Day 0 is a Monday. Alice gives 100 bonds for 90.00, unless a case says otherwise.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.repo.rows import debts_under, require_agreement
from p2pledger.primitives.chain.transactions import Issue, Redeem
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.market.repos import Adjusted, CloseOutRepos, MoveRepoMargin, NovateRepo, Obtained, RepriceRepo
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.text.rates import read_rate
from tests.market.authority import by_authority
from tests.market.features.contracts.endings import debts, leave, quote
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    announce,
    outturn,
    reorganise,
    terms_of,
)
from tests.market.features.corporate_actions.servicing import ISSUER, announced, fund
from tests.market.features.orders.stops import REGULATORS
from tests.market.features.repo.quiet_repos import NO_CALLS, market, row, statuses
from tests.market.features.repo.repos import ALICE, BOB, BOTH, CAROL, PLEDGED_REPO, TERMS, repo, started, until
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account
from tests.market.trading import TODAY, at

ONE_FOR_SEVEN = terms_of(ReorganisationKind.SPLIT, outturn(SHARE, 1, 7))
HUGE = 10**19


# Nothing


def test_a_piece_without_cash_keeps_one_unit_when_its_collateral_is_adjusted():
    world = market()
    first = started(world, units=4, cash=1, largest_piece=2)
    world.do(RepriceRepo(first, Adjusted.COLLATERAL), *BOTH)
    assert (row(world, first).cash, row(world, first).units) == (0, 1)


@pytest.mark.parametrize(("days", "price"), [(99, 90), (100, 0), (101, 0)])
def test_negative_interest_takes_the_repurchase_price_down_to_nothing_and_no_further(days, price):
    world = market()
    identifier = started(world, rate=read_rate("-365%"), end_day=0)
    assert row(world, identifier).repurchase_price(TODAY + days) == price


@pytest.mark.parametrize(("units", "expected"), [(6, "ok"), (7, "order_stops")])
def test_an_order_stops_no_amendment_if_a_reverse_split_has_left_nothing_pledged(units, expected):
    world = market()
    started(world, PLEDGED_REPO, asset=SHARE, units=units)
    reorganise(world, ONE_FOR_SEVEN)
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE), *REGULATORS)
    assert world.judged(NO_CALLS, *BOTH)[0] == expected


def closed_out_by_alice(world, price):
    """Bob cannot return the bonds on Tuesday, when only they have a price."""
    leave(world, "bob", 0, BOND)
    world.do(replace(NO_CALLS, greatest_age=0), *BOTH)
    run(world, at(TODAY + 1, 16, 1))
    quote(world, {BOND: price}, 1)
    world.do(CloseOutRepos(ALICE, BOB, CASH), "alice")


def test_a_buyer_owes_no_unpriced_securities_that_a_reverse_split_has_rounded_away():
    """So his margin pays only the 10.00 that the bonds are worth above their cash, less the 1.00 for the share."""
    world = market()
    world.do(repo(asset=SHARE, units=1, cash=100), *BOTH)
    started(world, end_day=TODAY + 1)
    world.do(MoveRepoMargin(BOB, ALICE, CASH, CASH, 2_000), "bob")
    reorganise(world, ONE_FOR_SEVEN)
    before = world.free("alice", CASH)
    closed_out_by_alice(world, "1")
    assert (world.free("alice", CASH) - before, debts(world)) == (900, {})


def test_a_closing_side_that_cannot_pay_its_own_debt_gets_none_of_the_defaulters_unpriced_margin():
    world = market()
    started(world, end_day=TODAY + 1)
    world.do([Issue(SHARE, BOB, 10), MoveRepoMargin(BOB, ALICE, CASH, SHARE, 10)], "issuer", "bob")
    run(world, at(TODAY, 15))
    leave(world, "bob", 0, BOND)
    world.do(replace(NO_CALLS, greatest_age=0), *BOTH)
    run(world, at(TODAY + 1, 16, 1))
    quote(world, {BOND: "0.8"}, 1)
    leave(world, "alice")
    world.do(CloseOutRepos(ALICE, BOB, CASH), "alice")
    assert (world.free("bob", SHARE), debts(world)) == (10, {("alice", CASH): 1_000})


# Outturns and income


@pytest.mark.parametrize(("is_agreed_first", "expected"), [(True, "ok"), (False, "bad_repo")])
def test_a_novation_needs_each_outturn_to_count_under_the_new_agreements(is_agreed_first, expected):
    world, with_bob = market(), replace(NO_CALLS, by=CAROL)
    if is_agreed_first:
        world.do(with_bob, "carol", "bob")
    identifier = started(world, asset=SHARE, units=70)
    reorganise(world, MANDATORY["spin_off"])
    if not is_agreed_first:
        world.do(with_bob, "carol", "bob")
    assert world.judged(NovateRepo(identifier, CAROL), "carol", *BOTH)[0] == expected


def test_a_repo_that_has_not_started_is_cancelled_by_a_merger_into_a_restricted_share():
    world = market()
    world.do(made := repo(asset=SHARE, units=70, start_day=TODAY + 2), *BOTH)
    world.do(RestrictTransfers(ISSUER, NEW_SHARE, CASH), "issuer", "csdc")
    reorganise(world, MANDATORY["merger"])
    assert statuses(world, made.id) == ["cancelled"]


@pytest.mark.parametrize(("prices", "income"), [((), 1_500), ((Obtained(OTHER_CASH, "0.5"),), 750)])
def test_income_in_another_money_is_netted_at_the_price_obtained_for_it(prices, income):
    world = market()
    started(world)
    announced(world, money=OTHER_CASH, payment_day=TODAY + 2)
    run(world, at(TODAY + 1, 9))
    quote(world, {BOND: "1"}, 1)
    world.do(CloseOutRepos(ALICE, BOB, CASH, prices, agreed=True), *BOTH)
    assert require_agreement(world.books, TERMS.id).net_sum == 1_000 + income


@pytest.mark.parametrize("rules", [5, 10])
def test_a_dividend_whose_record_date_has_waited_for_a_split_is_owed_on_the_new_units(rules):
    world = market(rules_version=rules)
    started(world, asset=SHARE, end_day=TODAY + 9)
    announce(world, MANDATORY["split"])
    announced(
        world, kind=ActionKind.DIVIDEND, asset=SHARE, per=1, amount=3, record_day=TODAY + 1, payment_day=TODAY + 4
    )
    world.wait_until(at(TODAY + 2, 9))
    run(world, at(TODAY + 2, 15))
    assert [(each.payer, each.total) for each in debts_under(world.books, TERMS.id)] == [(BOB, 200 * 3)]


def test_income_whose_payment_date_is_closed_is_awaited_until_the_next_business_day():
    world = market()
    started(world)
    fund(world, announced(world, payment_day=TODAY + 2, calendar="TARGET"))
    run(world, at(TODAY + 2, 9))
    world.do(CloseDay(account("operator"), "TARGET", TODAY + 2, "storm"), "operator")
    run(world, at(TODAY + 2, 14, 2))
    assert [each.next_ms for each in debts_under(world.books, TERMS.id)] == [at(TODAY + 3, 14)]


def test_a_buyer_that_is_late_with_an_underfunded_coupon_assigns_its_claim_only_once():
    """The issuer pays half after 30 days. Bob owes Alice 15.00, and has a claim of his own on 1,000 more bonds."""
    world = market()
    started(world, end_day=TODAY + 1)
    leave(world, "issuer", 15_000)
    fund(world, announced(world), 15_000)
    until(world, 1)
    world.do(by_authority(power=Power.FREEZE, account=BOB, asset=CASH, catches_later=True), *REGULATORS)
    for day in (31, 32, 35):
        world.wait_until(at(TODAY + day, 9))
        run(world, at(TODAY + day, 12))
    assert [(each.payer, each.total) for each in debts_under(world.books, TERMS.id)] == [(BOB, 750)]


@pytest.mark.parametrize("rules", [4, 10])
def test_the_rest_of_a_close_out_under_version_4_is_collected_when_its_debtor_has_money(rules):
    world = market(rules_version=4)
    started(world)
    leave(world, "bob")
    world.do(CloseOutRepos(ALICE, BOB, CASH, agreed=True), *BOTH)
    world.rules_version = rules
    leave(world, "bob", 1_500)
    until(world, 0, 16)
    assert (world.free("bob", CASH), debts_under(world.books, TERMS.id)) == (500, [])


# Beyond 64 bits


@pytest.mark.parametrize(("units", "status"), [(2**63 - 1, "pending"), (2**63, "cancelled")])
def test_a_repo_that_has_not_started_is_cancelled_if_a_split_takes_it_beyond_64_bits(units, status):
    world = market()
    world.do(made := repo(asset=SHARE, units=units, cash=1, start_day=TODAY + 2), *BOTH)
    reorganise(world, MANDATORY["split"])
    assert statuses(world, made.id) == [status]


def with_destroyed_shares():
    """Bob owes Alice 10^19 shares, which he has given back to their issuer."""
    world = market()
    leave(world, "alice", HUGE, SHARE)
    identifier = started(world, asset=SHARE, units=HUGE, cash=1, end_day=TODAY + 9)
    world.do(Redeem(SHARE, BOB, HUGE), "bob", "issuer")
    return world, identifier


def test_outturns_that_do_not_fit_next_to_earlier_ones_are_owed_at_once():
    world, identifier = with_destroyed_shares()
    for _ in range(2):
        reorganise(world, terms_of(ReorganisationKind.SPIN_OFF, outturn(NEW_SHARE, 1)))
    assert row(world, identifier).collateral == {SHARE: HUGE, NEW_SHARE: U64_MAX}
    assert debts(world) == {("bob", NEW_SHARE): 2 * HUGE - U64_MAX}


def test_redemption_money_that_does_not_fit_next_to_other_money_is_owed_at_once():
    """A stock dividend adds one share for nine, and 0.33 for the fraction. Each share is then redeemed at 0.02."""
    world, identifier = with_destroyed_shares()
    leave(world, "bob")
    reorganise(world, MANDATORY["stock_dividend"])
    terms = {"kind": ActionKind.REDEMPTION, "asset": SHARE, "per": 1, "amount": 2}
    fund(world, announced(world, record_day=TODAY + 1, payment_day=TODAY + 2, **terms))
    until(world, 2)
    assert row(world, identifier).collateral == {CASH: U64_MAX}
    assert debts(world) == {("bob", CASH): 2 * (HUGE + HUGE // 9) + 33 - U64_MAX}
