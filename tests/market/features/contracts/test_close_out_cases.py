"""The whole effect of a default, for each kind of contract and collateral (docs/market/contracts.md#default).

Each case states the contract's last status, Alice's gains from the default on, and the remaining obligations.
"""

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.primitives.market.contracts import AgreeMargin, Eligible
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.names import asset_text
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
from tests.market.features.corporate_actions import open_trades
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise, with_outturns
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account
from tests.market.trading import HOUR_MS, TODAY, at

ONE_PERCENT_A_DAY = {"nominalInterestRate": "3.65"}
LATE_BY_A_DAY = {"delinquencyPeriod": "P1D", "delinquencyRate": "3.65"}
"""The side defaults on the next day, with a penalty of 1 %."""


def lent(world, terms, first="alice"):
    """Bob has received the loan, and has spent all his money."""
    identifier = sign(world, terms, first)
    run(world, identifier, at(TODAY + 1))
    leave(world, "bob")
    return identifier


# Loans


@pytest.mark.parametrize(
    ("pledges", "prices", "gains", "debts"),
    [
        pytest.param({}, {}, {}, {("bob", CASH): 10_000}, id="no collateral"),
        pytest.param({CASH: 9_999}, {}, {CASH: 9_999}, {("bob", CASH): 1}, id="money, a cent short"),
        pytest.param({CASH: 4_000, BOND: 50}, {BOND: "2"}, {CASH: 4_000, BOND: 30}, {}, id="money first"),
        pytest.param({BOND: 50}, {BOND: "3"}, {BOND: 34, CASH: -200}, {}, id="change for the last unit"),
        pytest.param({BOND: 33}, {BOND: "3"}, {BOND: 33}, {("bob", CASH): 100}, id="a unit short"),
        pytest.param({OTHER_CASH: 10_001}, {}, {OTHER_CASH: 10_000}, {}, id="another bank's money at par"),
        pytest.param(
            {BOND: 20, SHARE: 30}, {BOND: "2", SHARE: "2"}, {BOND: 20, SHARE: 30}, {}, id="two securities together"
        ),
        pytest.param({BOND: 50, SHARE: 7}, {BOND: "2"}, {BOND: 50}, {}, id="unpriced units return"),
        pytest.param(
            {BOND: 49, SHARE: 7},
            {BOND: "2"},
            {BOND: 49, SHARE: 7},
            {("bob", CASH): 200, ("alice", SHARE): (7, CASH)},
            id="unpriced units pass while a debt remains",
        ),
        pytest.param(
            {BOND: 7}, {BOND: "0"}, {BOND: 7}, {("bob", CASH): 10_000, ("alice", BOND): (7, CASH)}, id="worthless"
        ),
    ],
)
def test_collateral_pays_a_defaulted_loan(pledges, prices, gains, debts):
    world = market()
    identifier = lent(world, bullet())
    secure(world, identifier, "bob", pledges)
    secure(world, identifier, "alice", {SHARE: 5, CASH: 5})
    quote(world, prices)
    assert finish(world, identifier) == ("defaulted", gains, debts)


@either_side_first
@pytest.mark.parametrize(
    ("terms", "debt"),
    [
        pytest.param({}, 10_100, id="the coupon and the principal"),
        pytest.param({"gracePeriod": "P1D"}, 10_200, id="interest until the default"),
        pytest.param(LATE_BY_A_DAY, 10_201, id="a penalty on the coupon only"),
    ],
)
def test_a_missed_coupon_makes_the_whole_loan_due(first, terms, debt):
    """The coupon of 1.00 is due at 22:00, a day after the payout."""
    world = market()
    days = {"initialExchangeDate": on(0, "23:00"), "maturityDate": on(9)}
    coupon = {"cycleAnchorDateOfInterestPayment": on(1, "22:00"), "cycleOfInterestPayment": "P4DL1"}
    identifier = lent(world, bullet(**days, **coupon, **ONE_PERCENT_A_DAY) | terms, first)
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): debt})


@either_side_first
@pytest.mark.parametrize(("rate", "debt"), [("0.5", 5_000), ("2", 20_000)])
def test_a_loan_in_another_money_is_owed_in_the_settlement_currency(first, rate, debt):
    """Bob misses an instalment of 40.00, and the other 60 fall due too."""
    world = market()
    instalment = {"cycleAnchorDateOfPrincipalRedemption": on(2), "cycleOfPrincipalRedemption": "P4DL1"}
    terms = bullet(contractType="LAM", maturityDate=on(9), nextPrincipalRedemptionPayment="40", **instalment)
    identifier = sign(world, terms | CONVERTED, first)
    world.wait_until(at(TODAY + 1) - 5_000)
    quote(world, {RATE: "1"}, 1)
    run(world, identifier, at(TODAY + 1))
    leave(world, "bob")
    world.wait_until(at(TODAY + 2) - 5_000)
    quote(world, {RATE: rate}, 2)
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): debt})


@either_side_first
@pytest.mark.parametrize("start", [-5, 1], ids=["running", "new"])
@pytest.mark.parametrize(
    ("cash", "expected"), [(8_999, ("defaulted", {}, {})), (9_000, ("ended", {CASH: 1_000}, {}))], ids=["short", "paid"]
)
def test_a_loan_whose_price_is_not_paid_leaves_no_debt(first, start, cash, expected):
    world = market()
    terms = bullet(initialExchangeDate=on(start), purchaseDate=on(2), priceAtPurchaseDate="90", maturityDate=on(3))
    identifier = sign(world, terms, first)
    leave(world, "alice", cash)
    assert finish(world, identifier) == expected


@pytest.mark.parametrize(("effect", "debt"), [("IOO", 4_000 + 6_000 + 200), ("ONO", 8_000 + 12_000 + 100)])
def test_a_default_counts_the_principal_or_the_interest_at_its_index(effect, debt):
    """The index has doubled when Bob misses an instalment of 40.00. A day's interest has accrued."""
    world = market()
    instalment = {"cycleAnchorDateOfPrincipalRedemption": on(2), "cycleOfPrincipalRedemption": "P4DL1"}
    scaling = {"scalingEffect": effect, "cycleAnchorDateOfScalingIndex": on(1, "12:00")}
    index = {"marketObjectCodeOfScalingIndex": "CPI", "scalingIndexAtContractDealDate": "100"}
    terms = bullet(contractType="LAM", maturityDate=on(9), nextPrincipalRedemptionPayment="40", **ONE_PERCENT_A_DAY)
    identifier = lent(world, terms | instalment | scaling | index)
    quote(world, {"CPI": "200"}, 1)
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): debt})


def with_tranche(amount, **terms):
    tranche = {
        "arrayCycleAnchorDateOfPrincipalRedemption": [on(2, "23:00")],
        "arrayNextPrincipalRedemptionPayment": [amount],
        "arrayIncreaseDecrease": ["INC"],
    }
    return bullet(contractType="LAX", maturityDate=on(4), **tranche) | terms


@either_side_first
@pytest.mark.parametrize(
    ("tranche", "expected"),
    [
        ("40", ("ended", {CASH: 9_600}, {})),
        ("999.9", ("ended", {CASH: 1}, {})),
        ("1000", ("defaulted", {}, {})),
        ("1000.1", ("defaulted", {}, {("alice", CASH): 1})),
    ],
)
def test_a_missed_tranche_and_its_penalty_are_deducted_while_any_principal_remains(first, tranche, expected):
    """The penalty is 10 %."""
    world = market()
    identifier = sign(world, with_tranche(tranche, delinquencyPeriod="P1D", delinquencyRate="36.5"), first)
    run(world, identifier, at(TODAY + 1))
    leave(world, "alice")
    assert finish(world, identifier) == expected


def test_a_missed_tranche_is_deducted_at_its_exchange_rate():
    world = market()
    identifier = sign(world, with_tranche("70", **CONVERTED))
    for day in (1, 2, 4):
        world.wait_until(at(TODAY + day) - 5_000)
        quote(world, {RATE: "0.5"}, day)
        if day < 4:
            run(world, identifier, at(TODAY + day + 1, 1) if day == 2 else at(TODAY + day))
            leave(world, "alice")
    assert finish(world, identifier) == ("ended", {CASH: 5_000}, {})


def test_a_missed_tranche_of_shares_is_deducted_in_the_units_from_before_a_split():
    world = with_outturns(market())
    identifier = sign(world, with_tranche("70", currency=asset_text(SHARE)))
    run(world, identifier, at(TODAY + 1))
    reorganise(world, MANDATORY["split"])
    leave(world, "alice", 139, SHARE)
    assert finish(world, identifier) == ("ended", {SHARE: 200}, {})


def test_a_default_waits_hourly_while_the_creditor_may_not_hold_the_collateral():
    world = market()
    identifier = lent(world, bullet())
    secure(world, identifier, "bob", {CASH: 100, BOND: 30})
    world.do(SetHolderRules(account("csdc"), BOND, ("qualified",)), "csdc")
    row = run(world, identifier, at(TODAY + 2, 1))
    assert (row.status, row.next_ms) == (ContractStatus.LATE, at(TODAY + 2, 2))
    assert row.blocked == f"{asset_text(BOND)}: ineligible"
    assert (world.holding("bob", CASH).locked, world.holding("bob", BOND).locked) == (100, 30)
    world.do(SetHolderRules(account("csdc"), BOND), "csdc")
    debts = {("bob", CASH): 9_900, ("alice", BOND): (30, CASH)}
    assert finish(world, identifier) == ("defaulted", {CASH: 100, BOND: 30}, debts)


# Forwards


def failing_forward(world, first, failing):
    """Alice buys 20 bonds for 99.50 tomorrow, which is 4.975 each. A failing side lacks one smallest unit."""
    identifier = sign(world, forward(maturityDate=on(1), gracePeriod="P0D"), first)
    if failing != "seller":
        leave(world, "alice", 9_949)
    if failing != "buyer":
        leave(world, "bob", 19, BOND)
    return identifier


@either_side_first
@pytest.mark.parametrize(
    ("failing", "price", "status", "gain"),
    [
        ("seller", "4", "defaulted", 0),
        ("seller", "4.975", "defaulted", 0),
        ("seller", "4.9755", "defaulted", 1),
        ("buyer", "4.9745", "defaulted", -1),
        ("buyer", "6", "defaulted", 0),
        ("both", "4", "dissolved", -1_950),
        ("both", "6", "dissolved", 2_050),
    ],
)
def test_a_failed_forward_moves_only_the_loss(first, failing, price, status, gain):
    world = market()
    identifier = failing_forward(world, first, failing)
    quote(world, {BOND: price})
    assert finish(world, identifier) == (status, {CASH: gain} if gain else {}, {})


@either_side_first
@pytest.mark.parametrize(
    ("failing", "expected"),
    [
        ("seller", ("defaulted", {BOND: 19}, {("bob", BOND): 1, ("alice", CASH): (9_950, BOND)})),
        ("buyer", ("defaulted", {CASH: -9_949}, {("alice", CASH): 1, ("bob", BOND): (20, CASH)})),
        ("both", ("dissolved", {}, {})),
    ],
)
def test_without_a_price_the_defaulter_of_a_forward_performs_first(first, failing, expected):
    world = market()
    assert finish(world, failing_forward(world, first, failing)) == expected


@pytest.mark.parametrize(
    ("pledged", "paid", "debts"), [(1_949, 1_949, {("alice", CASH): 1}), (1_950, 1_950, {}), (9_949, 1_950, {})]
)
def test_a_failing_buyers_pledge_pays_no_more_than_the_sellers_loss(pledged, paid, debts):
    world = market()
    identifier = sign(world, forward(maturityDate=on(1), gracePeriod="P0D"))
    leave(world, "alice")
    secure(world, identifier, "alice", {CASH: pledged})
    quote(world, {BOND: "4"})
    assert finish(world, identifier) == ("defaulted", {CASH: -paid}, debts)


@pytest.mark.parametrize(
    ("terms", "prices", "expected"),
    [
        pytest.param(
            bullet(currency=asset_text(SHARE), initialExchangeDate=on(0, "12:00"), notionalPrincipal="20"),
            {},
            ({CASH: 60}, {("bob", SHARE): 20}),
            id="loan",
        ),
        pytest.param(forward(currency=asset_text(SHARE)), {SHARE: "6"}, ({CASH: 2_110}, {}), id="priced forward"),
        pytest.param(
            forward(currency=asset_text(SHARE)),
            {},
            ({}, {("bob", SHARE): 20, ("alice", CASH): (9_890, SHARE)}),
            id="unpriced forward",
        ),
    ],
)
def test_a_defaulter_owes_the_dividend_that_its_late_shares_have_missed(terms, prices, expected):
    """Bob owes 20 shares from half an hour before the end of the record date. Each brings 0.03."""
    world = with_outturns(market())
    identifier = sign(world, terms | {"maturityDate": on(1, "23:30"), "gracePeriod": "P1D"})
    run(world, identifier, at(TODAY + 1))
    leave(world, "bob", 0, SHARE)
    open_trades.pay(world, "dividend", TODAY + 1)
    run(world, identifier, at(TODAY + 2))
    open_trades.run_to(world, at(TODAY + 2, 0, 10))
    quote(world, prices, 2)
    assert finish(world, identifier) == ("defaulted", *expected)


# Options, futures and swaps


@pytest.mark.parametrize(
    ("first", "fee", "debt"),
    [("alice", None, 120), ("bob", None, 120), ("alice", "2", 120), ("bob", "2", 320), ("alice", "-2", 320)],
)
def test_a_buyer_that_misses_the_premium_owes_it_and_loses_the_option(first, fee, debt):
    """No price of the share is awaited. The first side receives the fee of an agreed termination."""
    world, terms = market(), {"terminationDate": on(5), "priceAtTerminationDate": fee} if fee else {}
    identifier = sign(world, option(**terms), first)
    leave(world, "alice")
    assert finish(world, identifier) == ("defaulted", {}, {("alice", CASH): debt})


@either_side_first
@pytest.mark.parametrize(("price", "debt"), [("47", 420), ("49.99", 121), ("50", 120), ("53", 120)])
def test_the_defaulter_of_a_future_also_owes_the_last_payment_if_that_is_against_it(first, price, debt):
    world = market()
    terms = option(contractType="FUTUR", futuresPrice="50", optionType=None, optionStrike1=None)
    identifier = sign(world, terms, first)
    leave(world, "alice")
    quote(world, {"ACME": price})
    assert finish(world, identifier) == ("defaulted", {}, {("alice", CASH): debt})


def test_the_close_out_of_a_future_waits_hourly_for_its_price():
    world = market()
    identifier = sign(world, option(contractType="FUTUR", futuresPrice="50", optionType=None, optionStrike1=None))
    leave(world, "alice")
    secure(world, identifier, "alice", {CASH: 100})
    row = run(world, identifier, at(TODAY + 1, 1))
    assert (row.status, row.next_ms, "ACME" in row.blocked) == (ContractStatus.UNTOLD, world.now_ms + HOUR_MS, True)
    assert world.holding("alice", CASH).locked == 100
    quote(world, {"ACME": "49"}, 1)
    assert finish(world, identifier) == ("defaulted", {CASH: -100}, {("alice", CASH): 120})


@either_side_first
@pytest.mark.parametrize(("kind", "price"), [("C", "53"), ("P", "47")])
def test_a_writer_that_misses_the_payoff_owes_it_once(first, kind, price):
    world = market()
    identifier = sign(world, option(optionType=kind, maturityDate=on(1), **NO_PREMIUM), first)
    leave(world, "bob")
    world.wait_until(at(TODAY + 1) - 5_000)
    quote(world, {"ACME": price}, 1)
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): 300})


@either_side_first
@pytest.mark.parametrize(("rate", "debt"), [("0", 300), ("1.825", 200), ("3.65", 100), ("7.3", 100)])
def test_the_defaulter_of_a_swap_owes_the_remaining_payments_only_if_their_sum_is_against_it(first, rate, debt):
    """Bob pays a fixed 1.00 a day for three days. Alice pays nothing for the first, and then the published rate."""
    world = market()
    daily = {"cycleAnchorDateOfInterestPayment": on(2), "cycleOfInterestPayment": "P1D", "maturityDate": on(4)}
    resets = {"cycleAnchorDateOfRateReset": on(2), "marketObjectCodeOfRateReset": "RATE", "nominalInterestRate2": "0"}
    swap = bullet(contractType="SWPPV", contractRole="RFL", deliverySettlement="S", **ONE_PERCENT_A_DAY)
    identifier = lent(world, swap | daily | resets, first)
    world.wait_until(at(TODAY + 2) - 5_000)
    quote(world, {"RATE": rate}, 2)
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): debt})


def currency_swap(start):
    """Alice lends 100.00 at ICBC and borrows 40.00 at CMBC, until day 3."""
    leg = {name: value for name, value in bullet(maturityDate=on(3), gracePeriod=None).items() if value is not None}
    leg["initialExchangeDate"] = on(start)
    legs = {"FIL": leg, "SEL": leg | {"currency": asset_text(OTHER_CASH), "notionalPrincipal": "40"}}
    structure = [{"object": each, "referenceType": "CNT", "referenceRole": role} for role, each in legs.items()]
    terms = {"contractType": "SWAPS", "contractRole": "RFL", "contractStructure": structure, "gracePeriod": "P0D"}
    return terms | {name: leg[name] for name in ("statusDate", "currency")}


@either_side_first
@pytest.mark.parametrize(
    ("start", "debts"),
    [
        pytest.param(1, {}, id="before the first exchange"),
        pytest.param(-1, {("bob", OTHER_CASH): 6_000}, id="after it"),
    ],
)
def test_a_currency_swap_leaves_the_net_of_the_principals_that_were_exchanged(first, start, debts):
    world = market()
    identifier = sign(world, currency_swap(start), first)
    leave(world, "alice", 4_000, OTHER_CASH)
    leave(world, "bob")
    assert finish(world, identifier) == ("defaulted", {}, debts)


# Margin


@pytest.mark.parametrize(
    ("eligible", "pledges", "gains", "debts"),
    [
        pytest.param((BOND, SHARE), {BOND: 60, SHARE: 60}, {BOND: 50}, {}, id="bonds first"),
        pytest.param((SHARE, BOND), {BOND: 60, SHARE: 60}, {SHARE: 25}, {}, id="shares first"),
        pytest.param((BOND,), {BOND: 10, SHARE: 60}, {BOND: 10, SHARE: 20}, {}, id="eligible bonds first"),
        pytest.param((SHARE,), {BOND: 60, SHARE: 10}, {SHARE: 10, BOND: 30}, {}, id="eligible shares first"),
        pytest.param((BOND,), {CASH: 1_000, BOND: 60}, {CASH: 1_000, BOND: 45}, {}, id="money first"),
        pytest.param((BOND, SHARE), {SHARE: 24}, {SHARE: 24}, {("bob", CASH): 400}, id="too few"),
    ],
)
def test_after_an_unmet_call_securities_pay_in_the_agreed_order_without_their_haircut(eligible, pledges, gains, debts):
    """A bond costs 2.00 and a share 4.00. Their haircut of 90 % leaves the loan of 100.00 uncovered."""
    world = market()
    identifier = lent(world, bullet(maturityDate=on(9)))
    quote(world, {BOND: "2", SHARE: "4"})
    secure(world, identifier, "bob", pledges)
    margin = AgreeMargin(identifier, CASH, eligible=tuple(Eligible(each, read_rate("90%")) for each in eligible))
    world.do(margin, "alice", "bob", at_ms=at(TODAY + 1, 22))
    assert finish(world, identifier) == ("defaulted", gains, debts)


@either_side_first
@pytest.mark.parametrize(
    ("value", "gains", "debts"), [(-500, {}, {("alice", CASH): 500}), (0, {}, {}), (500, {CASH: 500}, {})]
)
def test_under_margin_a_missed_premium_is_closed_out_at_the_mark_even_for_the_defaulter(first, value, gains, debts):
    """``value`` is the option's worth to Alice. It lies within the threshold."""
    world = market()
    identifier = sign(world, option(), first)
    quote(world, {"MARK": str((value if first == "alice" else -value) // 100)})
    world.do(AgreeMargin(identifier, CASH, 1_000, mark="MARK"), "alice", "bob")
    leave(world, "alice")
    assert finish(world, identifier) == ("defaulted", gains, debts)


@either_side_first
def test_under_margin_a_missed_last_payment_is_closed_out_at_its_amount_and_not_at_the_mark(first):
    world = market()
    identifier = sign(world, option(maturityDate=on(1), **NO_PREMIUM), first)
    quote(world, {"MARK": "0"})
    world.do(AgreeMargin(identifier, CASH, mark="MARK"), "alice", "bob")
    leave(world, "bob")
    world.wait_until(at(TODAY + 1) - 5_000)
    quote(world, {"ACME": "56"}, 1)
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): 600})


def test_an_unmet_call_is_closed_out_with_the_penalty_on_a_late_coupon():
    """The coupon of 1.00 is a day late, and its penalty is 10 %. Another day's interest has accrued."""
    world = market()
    days = {"initialExchangeDate": on(0, "23:00"), "maturityDate": on(9)}
    coupon = {"cycleAnchorDateOfInterestPayment": on(1, "23:00"), "cycleOfInterestPayment": "P4DL1"}
    late = {"delinquencyPeriod": "P5D", "delinquencyRate": "36.5"}
    identifier = lent(world, bullet(**days, **coupon, **late, **ONE_PERCENT_A_DAY))
    run(world, identifier, at(TODAY + 2, 21))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): 10_210})
    assert row_of(world, identifier).ended_ms == at(TODAY + 3) - 1


# Contracts under frozen rules


@either_side_first
@pytest.mark.parametrize(
    ("failing", "prices", "expected"),
    [
        ("seller", {BOND: "4"}, ("defaulted", {}, {})),
        ("seller", {BOND: "6"}, ("defaulted", {CASH: 2_050}, {})),
        ("buyer", {BOND: "4"}, ("defaulted", {CASH: -1_950}, {})),
        ("both", {BOND: "6"}, ("dissolved", {}, {})),
        ("seller", {}, ("defaulted", {SHARE: 7}, {})),
    ],
)
def test_under_version_6_a_failed_forward_without_a_price_only_forfeits_collateral(first, failing, prices, expected):
    world = market(rules_version=6)
    identifier = failing_forward(world, first, failing)
    quote(world, prices)
    if not prices:
        secure(world, identifier, "bob", {SHARE: 7})
    assert finish(world, identifier) == expected
