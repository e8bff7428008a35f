"""Contracts under earlier rules versions, and across an upgrade (docs/reference/protocol/contracts.md).

Alice lends or buys. A result is the contract's last status, her gains, and the remaining obligations.
"""

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.primitives.market.contracts import AgreeMargin, Eligible, EndContract
from p2pledger.primitives.market.instruments import InstrumentStatus, SetStatus
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.values import PublishedValues
from p2pledger.primitives.responses.views import Contracts
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.authority import by_authority
from tests.market.features.contracts.contracts import forward, row_of
from tests.market.features.contracts.endings import (
    ALICE,
    AUDITOR,
    bullet,
    finish,
    leave,
    market,
    on,
    quote,
    secure,
    sign,
)
from tests.market.features.corporate_actions.servicing import told
from tests.market.features.instruments.suspensions import CSDC, suspend
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, OTHER_CASH
from tests.market.trading import TODAY, at

COSTLY = {"gracePeriod": "P0D", "delinquencyPeriod": "P5D", "delinquencyRate": "3.65"}
"""1 % a day."""
OVERNIGHT = {"initialExchangeDate": on(0, "12:00"), "maturityDate": on(0, "23:00")}


def lent(world, **terms):
    """Bob has received 100.00 at noon, has spent all his money, and must repay at 23:00."""
    identifier = sign(world, bullet(**OVERNIGHT | terms))
    run(world, at(TODAY, 13))
    leave(world, "bob")
    return identifier


@pytest.mark.parametrize(("rules", "status"), [(8, ContractStatus.UNTOLD), (9, ContractStatus.DEFAULTED)])
def test_up_to_version_8_a_close_out_waits_for_the_price_of_eligible_collateral(rules, status):
    world = market(rules_version=rules)
    identifier = lent(world)
    secure(world, identifier, "bob", {BOND: 10})
    world.do(AgreeMargin(identifier, CASH, 10**6, eligible=(Eligible(BOND, NO_RATE),)), "alice", "bob")
    run(world, at(TODAY + 1, 0, 1))
    assert row_of(world, identifier).status is status


def test_under_version_6_both_principals_of_a_currency_swap_fall_due_when_one_of_two_coupons_fails():
    """Alice has lent 100.00 and borrowed 40.00, each at 1 % a day. Bob's debt is collected at once."""
    world = market(rules_version=6)
    coupon = {"nominalInterestRate": "3.65", "cycleAnchorDateOfInterestPayment": on(2), "gracePeriod": None}
    first = {name: value for name, value in bullet(maturityDate=on(9), **coupon).items() if value is not None}
    legs = {"FIL": first, "SEL": first | {"currency": asset_text(OTHER_CASH), "notionalPrincipal": "40"}}
    structure = [{"object": each, "referenceType": "CNT", "referenceRole": role} for role, each in legs.items()]
    terms = {"contractType": "SWAPS", "contractRole": "RFL", "contractStructure": structure, "gracePeriod": "P0D"}
    leave(world, "bob", 4_000, OTHER_CASH)
    identifier = sign(world, terms | {name: first[name] for name in ("statusDate", "currency")})
    run(world, at(TODAY + 1, 1))
    leave(world, "alice", 0, OTHER_CASH)
    assert finish(world, identifier) == ("defaulted", {CASH: 10_100}, {("alice", OTHER_CASH): 4_040})


def test_a_buyer_that_was_short_during_a_suspension_under_version_4_owes_no_penalty_after_the_upgrade():
    world = market(rules_version=4)
    identifier = sign(world, forward(maturityDate=on(0, "23:00"), **COSTLY))
    leave(world, "alice")
    suspend(world, BOND)
    run(world, at(TODAY + 1, 0, 30))
    world.rules_version = 10
    run(world, at(TODAY + 1, 1, 30))
    world.do(SetStatus(CSDC, BOND, InstrumentStatus.ACTIVE), "csdc")
    leave(world, "alice", 20_000)
    assert finish(world, identifier) == ("ended", {BOND: 20, CASH: -9_950}, {})


@pytest.mark.parametrize(("is_frozen", "status"), [(False, ContractStatus.DEFAULTED), (True, ContractStatus.LATE)])
def test_under_version_4_nobody_defaults_in_a_money_that_is_frozen_for_all_holders(is_frozen, status):
    world = market(rules_version=4)
    identifier = lent(world)
    if is_frozen:
        world.do(by_authority(power=Power.FREEZE, asset=CASH, catches_later=True), "regulator", "court")
    run(world, at(TODAY, 23, 1))
    assert row_of(world, identifier).status is status


def test_a_negative_penalty_rate_of_version_4_does_not_reward_a_late_payer():
    world = market(rules_version=4)
    identifier = lent(world, **COSTLY | {"delinquencyRate": "-3.65"})
    run(world, at(TODAY, 23, 30))
    leave(world, "bob", 20_000)
    assert finish(world, identifier) == ("ended", {CASH: 10_000}, {})


@pytest.mark.parametrize(("interest", "margins"), [("-99", [0, 100]), ("-100", [0, 0]), ("-101", [0, 0])])
def test_under_version_4_negative_interest_never_makes_the_lender_pledge_margin(interest, margins):
    world = market(rules_version=4)
    identifier = sign(world, bullet(initialExchangeDate=on(-9), accruedInterest=interest))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    world.block()
    assert [world.holding(name, CASH).locked for name in ("alice", "bob")] == margins


def test_a_contract_that_has_ended_under_version_4_is_shown_alike_after_the_upgrade():
    world = market(rules_version=4)
    world.do(EndContract(identifier := lent(world)), "alice", "bob")
    before = told(world, Contracts, "contract_with_progress", identifier)
    world.rules_version = 10
    assert told(world, Contracts, "contract_with_progress", identifier) == before


@pytest.mark.parametrize("rules", [4, 10])
def test_a_late_contract_is_listed_for_its_sides_until_it_ends_and_never_for_its_publisher(rules):
    def listed():
        return [len(told(world, Contracts, "contracts", party).lines) for party in (ALICE, AUDITOR)]

    world = market(rules_version=rules)
    identifier = lent(world, **COSTLY)
    run(world, at(TODAY, 23, 30))
    assert listed() == [1, 0]
    world.do(EndContract(identifier), "alice", "bob")
    assert listed() == [0, 0]


def test_a_price_from_before_version_7_is_listed_in_the_ledgers_only_currency():
    world = market(rules_version=6)
    quote(world, {BOND: "2"})
    [line] = told(world, PublishedValues, "published_values", AUDITOR, asset_text(BOND), b"").lines
    assert (line.value, line.currency) == ("2", "CNY")


@pytest.mark.parametrize(("eligible", "pledges"), [((BOND,), {CASH: 10_000, BOND: 10}), ((), {BOND: 10})])
def test_under_version_8_a_close_out_waits_for_no_price_that_it_does_not_need(eligible, pledges):
    """The mark is 100.00, and Bob misses a repayment of 200.00."""
    world = market(rules_version=8)
    instalment = {
        "arrayCycleAnchorDateOfPrincipalRedemption": [on(0, "23:00")],
        "arrayNextPrincipalRedemptionPayment": ["200"],
        "arrayIncreaseDecrease": ["DEC"],
    }
    identifier = lent(world, contractType="LAX", notionalPrincipal="300", maturityDate=on(9), **instalment)
    secure(world, identifier, "bob", pledges)
    quote(world, {"MARK": "100"})
    listed = tuple(Eligible(asset, NO_RATE) for asset in eligible)
    world.do(AgreeMargin(identifier, CASH, 10**6, 10**6, "MARK", listed), "alice", "bob")
    run(world, at(TODAY + 1, 0, 1))
    assert row_of(world, identifier).status is ContractStatus.DEFAULTED


@pytest.mark.parametrize(("rules", "pledges", "gains"), [(4, {"bob": 20_000}, {CASH: 20_000}), (6, {"alice": 500}, {})])
def test_up_to_version_6_only_the_defaulter_of_an_unpriced_exchange_forfeits_collateral(rules, pledges, gains):
    world = market(rules_version=rules)
    identifier = sign(world, forward(maturityDate=on(0, "12:00"), gracePeriod="P0D"))
    for name, money in pledges.items():
        secure(world, identifier, name, {CASH: money})
    leave(world, "bob", 0, BOND)
    assert finish(world, identifier) == ("defaulted", gains, {})


def test_under_version_4_a_coupon_that_is_paid_before_its_date_does_not_reduce_the_margin():
    """Saturday's coupon is paid on Friday."""
    world = market(rules_version=4)
    coupon = {"cycleAnchorDateOfInterestPayment": on(5), "businessDayConvention": "CSP", "calendar": "MF"}
    identifier = sign(world, bullet(maturityDate=on(9), nominalInterestRate="3.65", **coupon))
    run(world, at(TODAY + 4, 1))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    world.block()
    assert world.holding("bob", CASH).locked == 10_000
