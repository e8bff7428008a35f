"""Defaults up to rules version 4, which stored chains replay: collateral is forfeited, and no debt remains.

The expected values follow docs/reference/protocol/contracts.md, "Late payment and default" and "Margin".
"""

import pytest

from p2pledger.primitives.market.contracts import AgreeMargin, Eligible
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.contracts.contracts import forward, option, row_of, run
from tests.market.features.contracts.endings import (
    CONVERTED,
    NO_PREMIUM,
    RATE,
    bullet,
    either_side_first,
    finish,
    leave,
    market,
    on,
    quote,
    secure,
    sign,
)
from tests.market.market_world import BOND, CASH, SHARE
from tests.market.trading import TODAY, at

DAILY_INTEREST = {"maturityDate": on(9), "nominalInterestRate": "3.65"}
"""1.00 a day."""
COUPON = {"cycleAnchorDateOfInterestPayment": on(2), "cycleOfInterestPayment": "P4DL1", **DAILY_INTEREST}


@pytest.fixture
def world():
    return market(rules_version=4)


@either_side_first
@pytest.mark.parametrize(
    ("terms", "pledges", "gains"),
    [
        pytest.param({}, {CASH: 9_999, BOND: 7}, {CASH: 9_999, BOND: 7}, id="repayment"),
        pytest.param(COUPON, {CASH: 99, BOND: 7}, {CASH: 99, BOND: 7}, id="coupon"),
        pytest.param(CONVERTED, {CASH: 4_999, BOND: 7}, {CASH: 4_999, BOND: 7}, id="converted"),
    ],
)
def test_a_borrower_forfeits_all_its_collateral_and_the_lender_none(world, first, terms, pledges, gains):
    quote(world, {RATE: "0.5"})
    identifier = sign(world, bullet(**terms), first)
    run(world, identifier, at(TODAY + 1))
    leave(world, "bob")
    secure(world, identifier, "bob", pledges)
    secure(world, identifier, "alice", {SHARE: 5})
    assert finish(world, identifier) == ("defaulted", gains, {})


@either_side_first
def test_a_lender_that_does_not_pay_out_keeps_its_collateral(world, first):
    identifier = sign(world, bullet(), first)
    leave(world, "alice")
    secure(world, identifier, "alice", {CASH: 9_999, SHARE: 5})
    assert finish(world, identifier) == ("defaulted", {}, {})


@either_side_first
@pytest.mark.parametrize(
    ("buyers_cash", "expected"), [(9_950, ("defaulted", {BOND: 19, CASH: 30}, {})), (9_949, ("dissolved", {}, {}))]
)
def test_a_seller_forfeits_its_collateral_unless_the_buyer_fails_too(world, first, buyers_cash, expected):
    identifier = sign(world, forward(maturityDate=on(1), gracePeriod="P0D"), first)
    leave(world, "alice", buyers_cash)
    leave(world, "bob", 0, BOND)
    secure(world, identifier, "bob", {BOND: 19, CASH: 30})
    assert finish(world, identifier) == expected


@either_side_first
@pytest.mark.parametrize(
    ("terms", "day", "cover"),
    [({}, 0, 0), (DAILY_INTEREST, 1, 10_000), (DAILY_INTEREST, 3, 10_200), (DAILY_INTEREST | CONVERTED, 3, 5_100)],
)
def test_margin_covers_the_principal_with_its_interest(world, first, terms, day, cover):
    quote(world, {RATE: "0.5"})
    identifier = sign(world, bullet(**terms), first)
    run(world, identifier, at(TODAY + day))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob", at_ms=at(TODAY + day, 12))
    world.block()
    assert (world.holding("alice", CASH).locked, world.holding("bob", CASH).locked) == (0, cover)


@either_side_first
def test_a_loan_that_is_not_paid_out_needs_no_margin(world, first):
    identifier = sign(world, bullet(gracePeriod="P5D", **DAILY_INTEREST), first)
    leave(world, "alice", 9_999)
    run(world, identifier, at(TODAY + 1))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob", at_ms=at(TODAY + 2, 12))
    world.block()
    assert (world.holding("alice", CASH).locked, world.holding("bob", CASH).locked) == (0, 0)


@either_side_first
@pytest.mark.parametrize(
    ("pledges", "gains"),
    [
        ({CASH: 400, BOND: 9, SHARE: 5}, {CASH: 400, BOND: 3}),
        ({CASH: 399, BOND: 9, SHARE: 5}, {CASH: 399, BOND: 4}),
        ({CASH: 399, BOND: 3, SHARE: 5}, {CASH: 399, BOND: 3, SHARE: 5}),
    ],
)
def test_an_unmet_call_takes_other_pledges_only_if_the_eligible_ones_are_insufficient(world, first, pledges, gains):
    """The option is worth 10.00 to Alice, and a bond 2.00 before its haircut."""
    identifier = sign(world, option(**NO_PREMIUM), first)
    quote(world, {"MARK": "10" if first == "alice" else "-10", BOND: "2"})
    leave(world, "bob")
    secure(world, identifier, "bob", pledges)
    secure(world, identifier, "alice", {BOND: 1})
    world.do(AgreeMargin(identifier, CASH, mark="MARK", eligible=(Eligible(BOND, read_rate("90%")),)), "alice", "bob")
    assert finish(world, identifier) == ("defaulted", gains, {})


@either_side_first
def test_a_missed_last_payment_is_closed_out_at_its_amount_and_not_at_the_mark(world, first):
    identifier = sign(world, option(maturityDate=on(1), **NO_PREMIUM), first)
    quote(world, {"MARK": "0", "ACME": "56", BOND: "2"})
    leave(world, "bob")
    secure(world, identifier, "bob", {BOND: 9})
    world.do(AgreeMargin(identifier, CASH, mark="MARK", eligible=(Eligible(BOND, read_rate("0%")),)), "alice", "bob")
    assert finish(world, identifier) == ("defaulted", {BOND: 3}, {})


def test_margin_pays_the_last_payment_without_waiting_for_the_grace_period(world):
    identifier = sign(world, bullet(gracePeriod="P3D"))
    run(world, identifier, at(TODAY + 1))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    world.block()
    leave(world, "bob")
    assert finish(world, identifier) == ("ended", {CASH: 10_000}, {})
    assert row_of(world, identifier).ended_ms == at(TODAY + 2)
