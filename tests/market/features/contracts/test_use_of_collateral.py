"""When pledges pay, and what margin counts (docs/reference/protocol/contracts.md, "Late payment" and "Margin").

Alice lends Bob 100.00 from tomorrow until the day after, unless a case says otherwise.
"""

import pytest

from p2pledger.market.features.contracts.collateral import give_back
from p2pledger.market.features.contracts.margin import load_margin, value_margin
from p2pledger.market.features.contracts.rows import ContractStatus, MarginRow
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.contracts import AgreeMargin, Eligible
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.features.contracts.contracts import forward, option, row_of
from tests.market.features.contracts.contracts import run as run_contract
from tests.market.features.contracts.endings import ALICE, bullet, debts, finish, leave, market, on, quote, secure, sign
from tests.market.features.corporate_actions.reorganising import NEW_SHARE, outturn, reorganise, terms_of, with_outturns
from tests.market.features.corporate_actions.servicing import ISSUER, announced, fund
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, SHARE
from tests.market.trading import HOUR_MS, TODAY, at

LATE, ENDED = ContractStatus.LATE, ContractStatus.ENDED


@pytest.mark.parametrize("rules", [4, 10])
def test_a_pledge_pays_only_once_the_grace_period_has_ended(rules):
    world = market(rules_version=rules)
    identifier = sign(world, bullet(maturityDate=on(1, "23:30"), gracePeriod="P1D", delinquencyPeriod="P1D"))
    run(world, at(TODAY + 1, 1))
    leave(world, "bob")
    secure(world, identifier, "bob", {CASH: 10_000})
    assert run_contract(world, identifier, at(TODAY + 1, 23, 30)).status is LATE
    assert run_contract(world, identifier, at(TODAY + 2, 0, 30)).status is ENDED
    assert world.free("alice", CASH) == 50_000


def test_margin_does_not_pay_a_coupon_within_its_grace_period():
    world = market()
    coupon = {"cycleAnchorDateOfInterestPayment": on(1, "22:00"), "cycleOfInterestPayment": "P4DL1"}
    days = {"initialExchangeDate": on(0, "23:00"), "maturityDate": on(9)}
    identifier = sign(world, bullet(**days, **coupon, nominalInterestRate="3.65", gracePeriod="P2D"))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    run(world, at(TODAY + 1, 21))
    leave(world, "bob")
    run(world, at(TODAY + 1, 22, 1))
    assert (row_of(world, identifier).status, world.holding("bob", CASH).locked) == (LATE, 10_100)


@pytest.mark.parametrize(("has_matured", "status"), [(False, LATE), (True, ENDED)])
def test_pledged_bonds_are_delivered_within_the_grace_period_only_if_they_have_matured(has_matured, status):
    world = market()
    identifier = sign(world, forward(maturityDate=on(1, "12:00")))
    leave(world, "bob", 0, BOND)
    secure(world, identifier, "bob", {BOND: 20})
    if has_matured:
        announced(world, kind=ActionKind.REDEMPTION, payment_day=TODAY + 4)
    run(world, at(TODAY + 1, 12, 1))
    assert row_of(world, identifier).status is status


@pytest.mark.parametrize(("cash", "cover"), [(8_999, 0), (9_000, 10_000)])
def test_a_discounted_loan_needs_no_margin_until_it_is_paid_out(cash, cover):
    world = market()
    identifier = sign(world, bullet(premiumDiscountAtIED="-10", gracePeriod="P2D"))
    leave(world, "alice", cash)
    run(world, at(TODAY + 1, 0, 1))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    run(world, at(TODAY + 1, 0, 2))
    assert world.holding("bob", CASH).locked == cover


def test_the_other_sides_margin_pays_a_defaulter_that_owes_nothing():
    """Alice misses the premium of an option that is worth 5.00 to her."""
    world = market()
    identifier = sign(world, option())
    quote(world, {"MARK": "5"})
    world.do(AgreeMargin(identifier, CASH, mark="MARK"), "alice", "bob")
    leave(world, "alice")
    assert run_contract(world, identifier).status is ContractStatus.DEFAULTED
    assert (world.free("alice", CASH), debts(world)) == (500, {})


def test_a_seller_delivers_only_the_agreed_part_of_pledged_bonds_that_are_being_redeemed():
    world = market()
    identifier = sign(world, forward(maturityDate=on(1, "12:00")))
    secure(world, identifier, "bob", {BOND: 30})
    world.do(Issue(CASH, ISSUER, 203_000), "icbc")
    fund(world, announced(world, kind=ActionKind.REDEMPTION, per=1, amount=100), 203_000)
    run(world, at(TODAY + 1, 11))
    assert finish(world, identifier) == ("ended", {BOND: 20, CASH: -9_950}, {})


def test_no_margin_is_taken_while_a_spin_off_leaves_the_pledged_share_without_a_last_price():
    """The share was worth 200.00, and its outturn is rounded away."""
    world = with_outturns(market())
    identifier = sign(world, bullet(initialExchangeDate=on(0, "12:00"), maturityDate=on(9)))
    secure(world, identifier, "bob", {SHARE: 1})
    quote(world, {SHARE: "200"})
    world.do(AgreeMargin(identifier, CASH, eligible=(Eligible(SHARE, NO_RATE),)), "alice", "bob")
    reorganise(world, terms_of(ReorganisationKind.SPIN_OFF, outturn(NEW_SHARE, 2, 7)))
    run(world, at(TODAY + 2, 0, 1))
    row = world.row(MarginRow, MarginRow.key(identifier))
    assert (world.holding("bob", CASH).locked, row.calls, bool(row.untold)) == (0, (), True)


@pytest.mark.parametrize(
    ("rules", "error", "awaited"),
    [
        (10, InvalidInput("MARK", code="not_observed"), "MARK"),
        (10, InvalidInput("no such day", code="bad_terms"), ""),
        (5, TypeError("a bug"), ""),
    ],
)
def test_a_valuation_that_cannot_be_completed_moves_nothing_and_is_retried_hourly(rules, error, awaited):
    def fail_after_a_return(books, block, row, agreement, contract):
        give_back(books, block, agreement.terms, ALICE, 500)
        raise error

    world = market(rules_version=rules)
    identifier = sign(world, bullet())
    secure(world, identifier, "alice", {CASH: 500})
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    books, block = world.books, world.place
    value_margin(books, block, *load_margin(books, identifier), fail_after_a_return)
    _, row = load_margin(books, identifier)
    assert (books.holding(CASH, ALICE).locked, row.untold, row.next_ms) == (500, awaited, block.time_ms + HOUR_MS)
