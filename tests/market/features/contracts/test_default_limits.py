"""Exercises, late payments and close-outs on either side of each limit of their manual."""

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.contracts import AgreeMargin, ExerciseContract
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text
from tests.market.features.contracts.contracts import (
    MONEY,
    TOMORROW,
    agreed,
    begun,
    emptied,
    forward,
    loan,
    option,
    pledge,
    publish,
    row_of,
    run,
)
from tests.market.features.contracts.defaults import NO_COUPON, short_loan
from tests.market.features.corporate_actions import open_trades
from tests.market.features.corporate_actions.open_trades import ALICE, BOB, CAROL, DAVE, run_to
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.obligations.obligations import debts
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account, founded
from tests.market.trading import TODAY, at

# Exercises


def american(world):
    """Alice buys the option tomorrow."""
    return begun(world, agreed(publishers=("auditor",), **option(optionExerciseType="A")))


def test_an_option_is_exercised_once():
    world = founded()
    exercise = ExerciseContract(american(world), ALICE)
    run_to(world, at(TODAY + 2))
    world.refuse("bad_contract", [exercise, exercise], "alice", rule="the right was used")


@pytest.mark.parametrize(("cash", "expected"), [(119, ("bad_contract", "a payment is open")), (120, ("ok", ""))])
def test_an_option_is_exercised_only_once_its_premium_is_paid(cash, expected):
    world = founded()
    terms = option(optionExerciseType="A", gracePeriod="P5D")
    exercise = ExerciseContract(begun(world, agreed(publishers=("auditor",), **terms)), ALICE)
    world.do(Transfer(ALICE, DAVE, CASH, 50_000 - cash), "alice")
    run_to(world, at(TODAY + 1, 2))
    assert world.judged(exercise, "alice")[::2] == expected


@pytest.mark.parametrize(("time_ms", "expected"), [(at(TODAY + 1) - 1, "bad_contract"), (at(TODAY + 1), "ok")])
def test_an_option_is_exercised_from_its_purchase_on(time_ms, expected):
    world = founded()
    assert world.judged(ExerciseContract(american(world), ALICE), "alice", at_ms=time_ms)[0] == expected


# Margin


@pytest.mark.parametrize(("money", "expected"), [(OTHER_CASH, "ok"), (CASH, "wrong_money")])
def test_a_loan_is_margined_in_its_settlement_currency(money, expected):
    world = founded()
    identifier = begun(world, agreed(publishers=("auditor",), **loan(settlementCurrency=asset_text(OTHER_CASH))))
    assert world.judged(AgreeMargin(identifier, money), "alice", "bob")[0] == expected


# Close-outs


@pytest.mark.parametrize(
    ("price", "taken", "owed"),
    [
        pytest.param("0.09", 1_000, [(BOB, ALICE, 1_000)], id="too few"),
        pytest.param("0.1", 1_000, [], id="just enough"),
        pytest.param("0.2", 500, [], id="half of them"),
    ],
)
def test_a_defaulters_bonds_pay_its_loan_at_their_price(price, taken, owed):
    world = founded()
    identifier = short_loan(world)
    pledge(world, identifier, "bob", BOND, 1_000)
    publish(world, TODAY + 1, price, name=asset_text(BOND))
    assert run(world, identifier).status is ContractStatus.DEFAULTED
    assert (world.free("alice", BOND), world.free("bob", BOND), debts(world)) == (1_000 + taken, 1_000 - taken, owed)


def test_a_close_out_takes_no_further_collateral_once_the_debt_is_paid():
    world = founded()
    identifier = short_loan(world)
    world.do(Transfer(CAROL, BOB, SHARE, 1_000), "carol")
    for asset in (BOND, SHARE):
        pledge(world, identifier, "bob", asset, 1_000)
        publish(world, TODAY + 1, "0.3", name=asset_text(asset))
    assert run(world, identifier).status is ContractStatus.DEFAULTED
    assert sorted(world.free("bob", asset) for asset in (BOND, SHARE)) == [1_000 - 334, 1_000]


@pytest.mark.parametrize(("fee_rate", "fees"), [(None, 0), ("0.365", 20)])
def test_a_defaulting_borrower_owes_the_accrued_fees(fee_rate, fees):
    """Bob misses his first coupon of 0.20. It is due two days after the loan of 100.00 was paid out."""
    world = founded()
    coupon = {"cycleAnchorDateOfInterestPayment": day_text(TODAY + 3), "nominalInterestRate": "0.365"}
    fee = {"feeRate": fee_rate, "feeBasis": "N", "cycleAnchorDateOfFee": "2026-09-03", "cycleOfFee": "P6M"}
    terms = loan(gracePeriod="P0D", dayCountConvention="A365", **coupon, **(fee if fee_rate else {}))
    identifier = begun(world, agreed(**terms))
    run(world, identifier, at(TODAY + 2))
    emptied(world, "bob")
    assert run(world, identifier).status is ContractStatus.DEFAULTED
    assert debts(world) == [(BOB, ALICE, 10_020 + fees)]


@pytest.mark.parametrize("lender", ["by", "other"])
def test_a_loan_that_was_never_paid_out_leaves_no_debt(lender):
    world, terms = founded(), loan(gracePeriod="P0D", **NO_COUPON)
    sides = ("alice", "bob") if lender == "by" else ("bob", "alice")
    identifier = begun(world, agreed(*sides, **terms | {"contractRole": "RPA" if lender == "by" else "RPL"}))
    emptied(world, "alice")
    assert (run(world, identifier).status, debts(world)) == (ContractStatus.DEFAULTED, [])


# Late deliveries


def late_forward(world, seller, grace="P9D"):
    """Dave owes Bob 20 shares for 99.50 from tomorrow on. ``seller`` is his side of the contract."""
    terms = forward(currency=asset_text(SHARE), currency2=MONEY, maturityDate=TOMORROW, gracePeriod=grace)
    sides, role = (("dave", "bob"), "RPL") if seller == "by" else (("bob", "dave"), "RPA")
    identifier = begun(world, agreed(*sides, ("auditor",), 9, **terms | {"contractRole": role}))
    run_to(world, at(TODAY + 1, 1))
    return identifier


@pytest.mark.parametrize("seller", ["by", "other"])
@pytest.mark.parametrize(("shares", "status"), [(39, ContractStatus.LATE), (40, ContractStatus.ENDED)])
def test_a_late_delivery_follows_a_split(seller, shares, status):
    world = open_trades.market()
    identifier = late_forward(world, seller)
    reorganise(world, MANDATORY["split"])
    world.do(Transfer(ALICE, DAVE, SHARE, shares), "alice")
    run_to(world, at(TODAY + 2, 3))
    assert row_of(world, identifier).status is status
    assert open_trades.gains(world) == ({SHARE: 40, CASH: -9_950} if shares == 40 else {})


@pytest.mark.parametrize("seller", ["by", "other"])
def test_a_defaulting_seller_owes_the_buyers_loss_and_the_dividend_that_it_has_missed(seller):
    """Without the dividend of 0.03, the shares are worth 6.00 each."""
    world = open_trades.market()
    identifier = late_forward(world, seller, "P3D")
    open_trades.pay(world, "dividend", TODAY + 1)
    run_to(world, at(TODAY + 3))
    publish(world, TODAY + 3, "6", name=asset_text(SHARE))
    assert run(world, identifier).status is ContractStatus.DEFAULTED
    assert debts(world) == [(DAVE, BOB, 12_000 - 9_950 + 60)]


@pytest.mark.parametrize("seller", ["by", "other"])
def test_a_late_delivery_of_redeemed_units_is_netted_with_their_price(seller):
    """Dave has no units, so he owes 2.00 for each. That is less than the agreed 99.50 for all 20."""
    world = open_trades.market()
    identifier = late_forward(world, seller)
    open_trades.pay(world, "redemption", TODAY + 1)
    assert run(world, identifier).status is ContractStatus.ENDED
    assert open_trades.gains(world) == {CASH: 4_000 - 9_950}


# Limits


@pytest.mark.parametrize(("limit", "expected"), [(39, "over_limit"), (40, "ok")])
def test_open_forwards_add_up_to_their_sellers_credit_line(limit, expected):
    world = founded()
    world.do(SetLimit(account("broker"), BOB, LimitKind.CREDIT, BOND, limit), "broker", "bob")
    begun(world, agreed(**forward()))
    assert world.judged(agreed(**forward()), "alice", "bob")[0] == expected
