"""Fault, penalties, income and joint retries of late payments (docs/market/contracts.md#on-the-ledger).

Alice lends or buys. A result is the contract's last status, her gains, and the remaining obligations.
"""

import pytest

from p2pledger.market.features.contracts.rows import MarginRow
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.contracts import AgreeMargin
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.names import asset_text
from tests.market.features.contracts.contracts import MONEY, agreed, forward, option, row_of
from tests.market.features.contracts.endings import (
    CONVERTED,
    NO_PREMIUM,
    bullet,
    debts,
    finish,
    leave,
    market,
    on,
    quote,
    secure,
    sign,
)
from tests.market.features.corporate_actions.servicing import ISSUER, announced, fund
from tests.market.features.instruments.suspensions import suspend
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.schedule import scheduled
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at

COSTLY = {"gracePeriod": "P0D", "delinquencyPeriod": "P5D", "delinquencyRate": "3.65"}
"""1 % a day."""
REDEMPTION = {"kind": ActionKind.REDEMPTION, "per": 1, "amount": 100}


def status(world, identifier):
    return row_of(world, identifier).status.name.lower()


def lent(world, **terms):
    """Bob has received the loan at noon, has spent all his money, and must repay at 23:00."""
    identifier = sign(world, bullet(initialExchangeDate=on(0, "12:00"), maturityDate=on(0, "23:00")) | terms)
    run(world, at(TODAY, 13))
    leave(world, "bob")
    return identifier


def two_instalments(*times):
    return {
        "contractType": "LAX",
        "maturityDate": on(9),
        "arrayCycleAnchorDateOfPrincipalRedemption": [on(0, time) for time in times],
        "arrayNextPrincipalRedemptionPayment": ["8", "2"],
        "arrayIncreaseDecrease": ["DEC", "DEC"],
    }


# Penalties and fault


def test_a_payment_within_the_grace_period_earns_no_discount():
    world = market()
    identifier = lent(world, **COSTLY | {"gracePeriod": "P3D"})
    run(world, at(TODAY, 23, 30))
    leave(world, "bob", 20_000)
    assert finish(world, identifier) == ("ended", {CASH: 10_000}, {})


def test_a_forward_that_is_settled_in_cash_bears_its_penalty_in_that_money():
    """Its second currency is no asset of the ledger. Alice gets 100.00 less 10 dollars at 5.00."""
    world = market()
    legs = {"currency": MONEY, "notionalPrincipal": "100", "currency2": "USD@NONE", "notionalPrincipal2": "10"}
    identifier = sign(world, forward(deliverySettlement="S", maturityDate=on(0, "23:00"), **legs, **COSTLY))
    quote(world, {f"USD@NONE/{MONEY}": "5"})
    leave(world, "bob")
    run(world, at(TODAY, 23, 30))
    leave(world, "bob", 20_000)
    assert finish(world, identifier) == ("ended", {CASH: 5_050}, {})


@pytest.mark.parametrize(("most_holders", "expected"), [(1, "late"), (2, "defaulted")])
def test_a_short_seller_defaults_only_if_its_buyer_could_hold_the_bonds(most_holders, expected):
    world = market()
    identifier = sign(world, forward(maturityDate=on(0, "12:00"), gracePeriod="P0D"))
    for name in ("alice", "bob"):
        leave(world, name, 0, BOND)
    world.do(SetHolderRules(account("csdc"), BOND, most_holders=most_holders), "csdc")
    run(world, at(TODAY, 13, 1))
    assert status(world, identifier) == expected


def test_matured_bonds_are_delivered_while_they_await_their_redemption():
    world = market()
    identifier = sign(world, forward(maturityDate=on(1, "12:00"), gracePeriod="P0D"))
    announced(world, payment_day=TODAY + 3, **REDEMPTION)
    run(world, at(TODAY + 1, 13, 1))
    assert (status(world, identifier), world.free("alice", BOND)) == ("ended", 1_020)


def test_a_retry_that_runs_some_minutes_late_leaves_one_further_retry():
    world = market()
    lent(world, **COSTLY)
    run(world, at(TODAY, 23, 30))
    cost = world.wait_until(at(TODAY + 1, 0, 10)).due.cost
    assert (cost, scheduled(world, DueKind.CONTRACT)) == (8, [at(TODAY + 1, 1, 10)])


# Income


def test_each_late_instalment_of_a_loan_of_bonds_brings_its_own_claim_to_the_coupon():
    """A bond brings 0.15. Bob owes 8 and 2 bonds since the record date, on which Alice has 980."""
    world = market()
    world.do(Issue(CASH, ISSUER, 30_000), "icbc")
    terms = two_instalments("22:00", "23:00") | {"currency": asset_text(BOND), "notionalPrincipal": "20"}
    lent(world, gracePeriod="P2D", **terms)
    leave(world, "bob", 0, BOND)
    fund(world, announced(world, payment_day=TODAY + 2), 30_000)
    run(world, at(TODAY + 1, 0, 30))
    world.do([Issue(BOND, account("bob"), 10), Issue(CASH, account("bob"), 1_000)], "issuer", "icbc")
    run(world, at(TODAY + 2, 1))
    assert world.free("bob", CASH) == 1_000 - 10 * 15


def test_a_late_seller_of_bonds_that_are_redeemed_meanwhile_still_owes_their_coupon():
    """Bob owes 20 bonds for 1.00. Each brings 0.15, and is then redeemed at 1.00."""
    world = market()
    world.do(Issue(CASH, ISSUER, 230_000), "icbc")
    sign(world, forward(notionalPrincipal2="1", maturityDate=on(0, "23:00"), gracePeriod="P5D"))
    leave(world, "bob", 0, BOND)
    leave(world, "bob")
    fund(world, announced(world), 30_000)
    fund(world, announced(world, **REDEMPTION), 200_000)
    run(world, at(TODAY + 1, 1, 30))
    leave(world, "bob", 5_000)
    run(world, at(TODAY + 1, 3))
    assert world.free("bob", CASH) == 5_000 - (2_000 - 100) - 20 * 15


@pytest.mark.parametrize(
    ("rules", "record_day", "income"),
    [
        pytest.param(10, 0, 300, id="missed"),
        pytest.param(10, 1, 0, id="still to come"),
        pytest.param(8, 0, 0, id="before version 9"),
    ],
)
def test_a_close_out_counts_the_coupons_that_a_late_delivery_has_missed(rules, record_day, income):
    """Bob defaults on 20 bonds at half past midnight."""
    world = market(rules_version=rules)
    world.do(Issue(CASH, ISSUER, 30_000), "icbc")
    sign(world, forward(maturityDate=on(0, "23:30"), gracePeriod="P0D"))
    leave(world, "bob", 0, BOND)
    fund(world, announced(world, record_day=TODAY + record_day, payment_day=TODAY + 2), 30_000)
    run(world, at(TODAY + 1, 1))
    assert debts(world) == {("bob", BOND): 20, ("alice", CASH): (9_950 - income, BOND)}


def test_a_close_out_counts_no_dividend_for_a_delivery_that_is_due_after_its_record_date():
    """Bob misses a premium of 1.00 on the ex-date. He has sold 20 shares for 10.00, and they are worth 20.00."""
    world = market()
    world.do(Issue(CASH, ISSUER, 30_000), "icbc")
    premium = {"purchaseDate": on(1, "12:00"), "priceAtPurchaseDate": "1", "gracePeriod": "P0D"}
    legs = {"currency": MONEY, "notionalPrincipal": "10", "currency2": asset_text(SHARE), "notionalPrincipal2": "20"}
    identifier = sign(world, forward(contractRole="RPL", **legs, **premium))
    dates = {"ex_day": TODAY + 1, "record_day": TODAY + 3, "payment_day": TODAY + 4}
    fund(world, announced(world, kind=ActionKind.DIVIDEND, asset=SHARE, **dates), 30_000)
    leave(world, "bob")
    quote(world, {SHARE: "1"}, 1)
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): 100 + 1_000})


# Joint retries


def late_payouts(world, *lenders):
    """Bob has missed a payout of 100.00 to Alice at noon, and these lenders their payouts to him at 12:30."""
    terms = bullet(maturityDate=on(9), gracePeriod="P2D")
    payout = agreed("bob", "alice", **terms | {"initialExchangeDate": on(0, "12:00")})
    funding = [agreed(name, "bob", **terms | {"initialExchangeDate": on(0, "12:30")}) for name in lenders]
    world.do([payout, *funding], "alice", "bob", *lenders)
    for name in ("bob", "carol"):
        leave(world, name)
    return payout.id


@pytest.mark.parametrize("obstacle", ["suspension", "maturity"])
def test_a_late_purchase_that_cannot_settle_does_not_keep_another_payment_from_funding_a_retry(obstacle):
    """The broker is late with the price of Bob's bonds. It and Carol have their money before Bob's retry."""
    world = market()
    payout = late_payouts(world, "carol")
    world.do(agreed("broker", "bob", **forward(maturityDate=on(0, "23:45"))), "broker", "bob")
    if obstacle == "maturity":
        announced(world, payment_day=TODAY + 3, **REDEMPTION)
    run(world, at(TODAY, 23, 50))
    if obstacle == "suspension":
        suspend(world, BOND)
    world.do([Issue(CASH, account(name), 10_000) for name in ("carol", "broker")], "icbc")
    run(world, at(TODAY + 1, 0, 1))
    assert (status(world, payout), world.free("bob", BOND)) == ("running", 1_000)


def test_a_payer_that_has_the_money_pays_alone_if_its_own_debtor_is_still_short():
    world = market()
    payout = late_payouts(world, "carol")
    run(world, at(TODAY, 12, 45))
    leave(world, "bob", 10_000)
    assert (world.wait_until(at(TODAY, 13)).due.cost, status(world, payout)) == (8 + 4, "running")


def test_the_first_retry_after_an_outage_collects_no_other_payment():
    world = market()
    payout = late_payouts(world, "carol")
    run(world, at(TODAY, 12, 45))
    leave(world, "carol", 10_000)
    world.wait_until(at(TODAY, 15))
    assert (status(world, payout), world.free("bob", CASH)) == ("late", 10_000)


# Collateral and margin


def test_pledged_units_of_the_owed_security_pay_first():
    world = market()
    terms = two_instalments("22:00", "23:00") | {"currency": asset_text(SHARE), "notionalPrincipal": "20"}
    identifier = lent(world, **terms)
    leave(world, "bob", 0, SHARE)
    secure(world, identifier, "bob", {SHARE: 5})
    assert finish(world, identifier) == ("defaulted", {SHARE: 5}, {("bob", SHARE): 15})


@pytest.mark.parametrize("rules", [4, 10])
def test_a_late_exchange_is_margined_at_its_mark_and_not_at_its_price(rules):
    world = market(rules_version=rules)
    identifier = sign(world, forward(maturityDate=on(0, "12:00")))
    leave(world, "bob", 0, BOND)
    quote(world, {"MARK": "3"})
    run(world, at(TODAY, 12, 30))
    world.do(AgreeMargin(identifier, CASH, mark="MARK"), "alice", "bob")
    world.block()
    assert [world.holding(name, CASH).locked for name in ("alice", "bob")] == [0, 300]


def test_a_loan_that_is_not_paid_out_is_valued_without_its_exchange_rate():
    world = market()
    identifier = sign(world, bullet(**CONVERTED))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    world.block()
    margin = world.row(MarginRow, MarginRow.key(identifier))
    assert (margin.untold, margin.next_ms) == ("", at(TODAY + 1))


def test_a_pledge_leaves_each_open_call_its_own_deadline():
    world = market()
    identifier = sign(world, option(gracePeriod="P2D", **NO_PREMIUM))
    leave(world, "bob")
    for day, mark in enumerate(("9", "27")):
        quote(world, {"MARK": mark}, day)
    world.do(AgreeMargin(identifier, CASH, mark="MARK"), "alice", "bob", at_ms=at(TODAY, 22))
    run(world, at(TODAY + 1, 1, 30))
    secure(world, identifier, "bob", {CASH: 100})
    calls = [(call.amount, call.deadline_ms + 1) for call in world.row(MarginRow, MarginRow.key(identifier)).calls]
    assert calls == [(800, at(TODAY + 3)), (1_800, at(TODAY + 4))]


def test_an_amount_of_nothing_is_no_open_payment():
    world = market()
    row = row_of(world, sign(world, bullet())).owing(world.place, {BOND: 0, CASH: 1})
    assert [(each.asset, each.payer, each.total) for each in row.owed] == [(CASH, account("bob"), 1)]


@pytest.mark.parametrize(("pledged", "left"), [(499, 499), (500, 0)])
def test_margin_below_the_minimum_transfer_stays_however_far_the_exposure_is_below_the_threshold(pledged, left):
    world = market()
    secure(world, identifier := sign(world, bullet()), "alice", {CASH: pledged})
    world.do(AgreeMargin(identifier, CASH, 1_000, 500), "alice", "bob")
    world.block()
    assert world.holding("alice", CASH).locked == left


def test_a_partly_met_call_is_withdrawn_when_the_pledge_exceeds_the_exposure():
    world = market()
    leave(world, "bob")
    identifier = sign(world, option(gracePeriod="P2D", **NO_PREMIUM))
    for day, mark in enumerate(("9", "2")):
        quote(world, {"MARK": mark}, day)
    world.do(AgreeMargin(identifier, CASH, mark="MARK"), "alice", "bob", at_ms=at(TODAY, 23))
    secure(world, identifier, "bob", {CASH: 500})
    run(world, at(TODAY + 1, 0, 30))
    assert (world.row(MarginRow, MarginRow.key(identifier)).calls, world.holding("bob", CASH).locked) == ((), 200)
