"""Defaults, lateness and rights under rare terms and delays (docs/market/contracts.md).

Alice lends or buys. A result is the contract's last status, her gains, and the remaining obligations.
"""

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.contracts import AgreeMargin, ExerciseContract
from p2pledger.primitives.names import asset_text
from tests.market.features.contracts.contracts import agreed, forward, option, row_of
from tests.market.features.contracts.endings import (
    ALICE,
    NO_PREMIUM,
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
from tests.market.features.corporate_actions import open_trades
from tests.market.features.corporate_actions.reorganising import with_outturns
from tests.market.features.instruments.suspensions import suspend
from tests.market.features.orders.stops import stopped
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account
from tests.market.trading import MINUTE_MS, TODAY, at, calendar

COSTLY = {"delinquencyPeriod": "P5D", "delinquencyRate": "3.65"}
"""1 % a day."""


def lent(world, **terms):
    """Bob has received the loan, and has spent all his money."""
    identifier = sign(world, bullet(**terms))
    run(world, at(TODAY + 1, 0, 1))
    leave(world, "bob")
    return identifier


def test_no_further_collateral_is_touched_once_a_unit_has_paid_the_debt_with_change():
    world = market()
    identifier = lent(world)
    secure(world, identifier, "bob", {BOND: 50, SHARE: 7})
    quote(world, {BOND: "3", SHARE: "1"})
    assert finish(world, identifier) == ("defaulted", {BOND: 34, CASH: -200}, {})


@either_side_first
def test_a_buyer_that_misses_the_premium_keeps_an_exercise_amount_that_is_fixed(first):
    """She owes 1.20, and is owed 3.00."""
    world = market()
    exercised = {"optionExerciseType": "A", "exerciseDate": on(0), "exerciseAmount": "3", "settlementPeriod": "P5D"}
    identifier = sign(world, option(**exercised), first)
    leave(world, "alice")
    assert finish(world, identifier) == ("defaulted", {CASH: 180}, {})


@either_side_first
def test_the_defaulter_of_a_currency_swap_gets_the_net_principal_less_its_remaining_interest(first):
    """Alice has lent 100.00 and borrowed 40.00. She misses a day's interest of 0.40, and seven more days were due."""
    world = market()
    free = {name: value for name, value in bullet(maturityDate=on(9), gracePeriod=None).items() if value is not None}
    coupon = {"nominalInterestRate": "3.65", "cycleAnchorDateOfInterestPayment": on(2)}
    legs = {"FIL": free, "SEL": free | coupon | {"currency": asset_text(OTHER_CASH), "notionalPrincipal": "40"}}
    structure = [{"object": each, "referenceType": "CNT", "referenceRole": role} for role, each in legs.items()]
    terms = {"contractType": "SWAPS", "contractRole": "RFL", "contractStructure": structure, "gracePeriod": "P0D"}
    leave(world, "bob", 4_000, OTHER_CASH)
    identifier = sign(world, terms | {name: free[name] for name in ("statusDate", "currency")}, first)
    run(world, at(TODAY + 1, 1))
    leave(world, "alice", 0, OTHER_CASH)
    assert finish(world, identifier) == ("defaulted", {}, {("bob", OTHER_CASH): 6_000 - 8 * 40})


@either_side_first
@pytest.mark.parametrize(("price", "debt"), [("53", 420), ("50", 120)])
def test_a_writer_that_defaults_before_maturity_also_owes_the_payoff_at_todays_price(first, price, debt):
    world = market()
    identifier = sign(world, option(priceAtPurchaseDate="-1.20"), first)
    leave(world, "bob")
    quote(world, {"ACME": price})
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): debt})


@pytest.mark.parametrize(("amount", "interest"), [("50", 3 * 50), ("140", 140 + 2 * 100)])
def test_a_missed_tranche_reduces_an_interest_base_only_if_that_equals_the_principal(amount, interest):
    """The interest is 1 % a day. After one of the three days, 40.00 should have been added to the 100.00."""
    world = market()
    tranche = {
        "arrayCycleAnchorDateOfPrincipalRedemption": [on(2)],
        "arrayNextPrincipalRedemptionPayment": ["40"],
        "arrayIncreaseDecrease": ["INC"],
    }
    base = {"nominalInterestRate": "3.65", "interestCalculationBase": "NTIED", "interestCalculationBaseAmount": amount}
    identifier = sign(world, bullet(contractType="LAX", maturityDate=on(4), **tranche, **base))
    run(world, at(TODAY + 1, 1))
    leave(world, "alice")
    assert finish(world, identifier) == ("ended", {CASH: 10_000 + interest}, {})


@pytest.mark.parametrize(("cash", "status"), [(0, ContractStatus.DEFAULTED), (10_000, ContractStatus.ENDED)])
def test_a_backlog_counts_only_against_a_side_that_is_short_afterwards(cash, status):
    """The retry of 23:45 waits until after midnight, when the grace period has ended and a penalty would be due."""
    world = market(due_per_block=1)
    identifier = lent(world, maturityDate=on(1, "22:45"), delinquencyPeriod="P1D", delinquencyRate="3.65")
    crowd(world, retry_ms := at(TODAY + 1, 23, 45), 2)
    run(world, retry_ms - MINUTE_MS)
    leave(world, "bob", cash)
    for minutes in (0, 10, 20):
        world.wait_until(retry_ms + minutes * MINUTE_MS)
    assert (row_of(world, identifier).status, world.free("alice", CASH)) == (status, 40_000 + cash)


def test_a_backlog_does_not_give_back_the_time_that_an_outage_has_taken_from_a_clock():
    """The retry of 21:45 runs two hours late. After the backlog, Bob's clock has not reached midnight."""
    world = market(due_per_block=1)
    identifier = lent(world, maturityDate=on(1, "20:45"), delinquencyPeriod="P1D")
    crowd(world, retry_ms := at(TODAY + 2, 0, 45), 2)
    run(world, at(TODAY + 1, 21))
    for minutes in (-60, 0, 10, 20):
        world.wait_until(retry_ms + minutes * MINUTE_MS)
    row = row_of(world, identifier)
    assert (row.status, row.tried_ms) == (ContractStatus.LATE, world.now_ms)


def test_a_payment_that_a_closed_day_has_moved_into_the_past_waits_for_the_next_business_day():
    world = market()
    world.do(calendar(), "operator")
    sign(world, bullet(initialExchangeDate=on(0, "12:00"), calendar="TARGET", businessDayConvention="SCP"))
    run(world, at(TODAY + 2, 9))
    world.do(CloseDay(account("operator"), "TARGET", TODAY + 2, "storm"), "operator")
    run(world, at(TODAY + 3, 13))
    assert world.free("alice", CASH) == 40_000
    run(world, at(TODAY + 3, 15))
    assert world.free("alice", CASH) == 50_000


def test_the_buyer_of_a_future_has_no_right_to_exercise():
    world = market()
    terms = option(contractType="FUTUR", futuresPrice="50", optionType=None, optionStrike1=None, **NO_PREMIUM)
    exercise = ExerciseContract(sign(world, terms), ALICE)
    world.refuse("bad_contract", exercise, "alice", rule="its terms give nobody such a right")


def test_an_option_may_name_a_share_that_the_ledger_does_not_have():
    world, name = market(), "US5949181045@CSDC"
    underlying = [{"object": {"marketObjectCode": name}, "referenceType": "MOC", "referenceRole": "UDL"}]
    identifier = sign(world, option(contractStructure=underlying, maturityDate=on(1), **NO_PREMIUM))
    world.wait_until(at(TODAY + 1) - 5_000)
    quote(world, {name: "53"}, 1)
    assert finish(world, identifier) == ("ended", {CASH: 300}, {})


def instalment(time):
    return {
        "contractType": "LAX",
        "arrayCycleAnchorDateOfPrincipalRedemption": [on(1, time)],
        "arrayNextPrincipalRedemptionPayment": ["40"],
        "arrayIncreaseDecrease": ["DEC"],
    }


def test_collateral_pays_an_instalment_and_the_rest_stays_pledged():
    world = market()
    secure(world, lent(world, **instalment("12:00")), "bob", {CASH: 5_000})
    run(world, at(TODAY + 1, 13))
    bob = world.holding("bob", CASH)
    assert (bob.free, bob.locked, world.free("alice", CASH)) == (0, 1_000, 44_000)


def test_a_payment_that_has_waited_for_a_late_one_bears_its_penalty_too():
    world = market()
    identifier = lent(world, maturityDate=on(1, "23:30"), **instalment("23:00"), **COSTLY)
    run(world, at(TODAY + 1, 23, 45))
    leave(world, "bob", 20_000)
    assert finish(world, identifier) == ("ended", {CASH: 4_040 + 6_060}, {})


@pytest.mark.parametrize("asset", [BOND, SHARE], ids=["bonds", "shares"])
def test_no_leg_of_a_forward_moves_while_one_is_suspended(asset):
    world = market()
    leave(world, "bob", 20, asset)
    sign(world, forward(currency=asset_text(asset), maturityDate=on(0, "12:00")))
    suspend(world, asset)
    run(world, at(TODAY, 12, 1))
    assert (world.free("alice", CASH), world.free("bob", asset)) == (50_000, 20)


def test_the_penalty_on_the_second_money_of_a_forward_is_in_that_money():
    world = market()
    leave(world, "bob", 2_000, OTHER_CASH)
    terms = forward(currency=asset_text(OTHER_CASH), notionalPrincipal2="50", maturityDate=on(0, "23:00"), **COSTLY)
    identifier = sign(world, terms | {"gracePeriod": "P0D"})
    leave(world, "alice")
    run(world, at(TODAY, 23, 30))
    leave(world, "alice", 6_000)
    assert finish(world, identifier) == ("ended", {OTHER_CASH: 2_000, CASH: -5_050}, {})


def test_nobody_defaults_at_the_first_attempt_after_a_short_stop():
    world = market()
    identifier = lent(world, maturityDate=on(1, "12:00"))
    run(world, at(TODAY + 1, 12, 50))
    stopped(world, at(TODAY + 1, 13, 10))
    run(world, at(TODAY + 1, 14, 9))
    assert row_of(world, identifier).status is ContractStatus.LATE
    run(world, at(TODAY + 1, 14, 11))
    assert row_of(world, identifier).status is ContractStatus.DEFAULTED


def test_a_new_margin_agreement_replaces_the_valuations_of_the_old_one():
    world = market()
    identifier = sign(world, bullet(maturityDate=on(9)))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    world.do(AgreeMargin(identifier, CASH, 1), "alice", "bob", at_ms=at(TODAY, 1))
    assert scheduled(world, DueKind.MARGIN) == [at(TODAY, 1)]


def test_late_shares_that_are_delivered_jointly_bring_their_dividend_along_the_chain():
    """Carol owes Bob 20 shares, and Bob owes them to Alice, since the record date. Each brings 0.03."""
    world = with_outturns(market())
    terms = bullet(currency=asset_text(SHARE), notionalPrincipal="20", gracePeriod="P1D", maturityDate=on(9))
    loans = [
        agreed("bob", "alice", **terms | {"initialExchangeDate": on(1, "23:30")}),
        agreed("carol", "bob", **terms | {"initialExchangeDate": on(1, "23:45")}),
    ]
    world.do(loans, "alice", "bob", "carol")
    leave(world, "carol", 0, SHARE)
    open_trades.pay(world, "dividend", TODAY + 1)
    run(world, at(TODAY + 2, 0, 15))
    leave(world, "carol", 20, SHARE)
    run(world, at(TODAY + 2, 0, 31))
    assert world.free("alice", SHARE) == 1_020
    run(world, at(TODAY + 4))
    assert [world.free(name, CASH) - 50_000 for name in ("alice", "bob", "carol")] == [3_060, 0, -60]


# Rules version 4


def test_under_version_4_a_late_payment_bears_its_penalty():
    world = market(rules_version=4)
    identifier = lent(world, maturityDate=on(1, "23:00"), **COSTLY)
    run(world, at(TODAY + 1, 23, 30))
    leave(world, "bob", 20_000)
    run(world, at(TODAY + 2, 0, 1))
    assert (row_of(world, identifier).status, world.free("alice", CASH)) == (ContractStatus.ENDED, 50_100)


@pytest.mark.parametrize(
    ("obstacle", "status"), [("short", ContractStatus.DISSOLVED), ("suspended", ContractStatus.LATE)]
)
def test_under_version_4_a_short_buyer_does_not_default_if_the_bonds_cannot_come(obstacle, status):
    world = market(rules_version=4)
    identifier = sign(world, forward(maturityDate=on(1), gracePeriod="P0D"))
    leave(world, "alice")
    if obstacle == "short":
        leave(world, "bob", 0, BOND)
    else:
        suspend(world, BOND)
    run(world, at(TODAY + 1, 0, 1))
    assert row_of(world, identifier).status is status
