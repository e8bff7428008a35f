"""A corporate action changes neither a forward seller's penalty nor the deduction of a lender's missed tranche."""

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.primitives.names import asset_text
from tests.market.features.contracts.contracts import agreed, begun, forward, row_of
from tests.market.features.contracts.endings import bullet, debts, leave, market, on, sign
from tests.market.features.corporate_actions import open_trades
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, reorganise, with_outturns
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, SHARE
from tests.market.trading import TODAY, at

ASSETS = SHARE, NEW_SHARE, CASH, BOND
ONE_PERCENT_A_DAY = {"gracePeriod": "P0D", "delinquencyPeriod": "P5D", "delinquencyRate": "3.65"}


def gains(world, before):
    """Return the changes of Alice's free units."""
    return {asset: change for asset in ASSETS if (change := world.free("alice", asset) - before[asset])}


def balances(world):
    return {asset: world.free("alice", asset) for asset in ASSETS}


def outturn_assets(kind):
    kept = [SHARE] if kind == "spin_off" else []
    return sorted({CASH, *kept, *(each.asset for each in MANDATORY[kind].outturns)})


def late_sale(kind, first="alice", rules_version=10, **terms):
    """Bob owes 200 shares for 100.00 at 23:30, and delivers their outturns after midnight. Return Alice's gains."""
    world = with_outturns(market(rules_version=rules_version))
    legs = {"currency": asset_text(SHARE), "notionalPrincipal": "200", "notionalPrincipal2": "100"}
    identifier = sign(world, forward(maturityDate=on(0, "23:30"), **legs | terms, **ONE_PERCENT_A_DAY), first)
    leave(world, "bob", 0, SHARE)
    reorganise(world, MANDATORY[kind])
    for asset in outturn_assets(kind):
        leave(world, "bob", 60_000, asset)
    before = balances(world)
    run(world, at(TODAY + 1, 1))
    assert row_of(world, identifier).status is ContractStatus.ENDED
    return gains(world, before)


@pytest.mark.parametrize(
    ("kind", "outturns"),
    [
        ("split", {SHARE: 400}),
        ("reverse_split", {SHARE: 28, CASH: 356}),
        ("stock_dividend", {SHARE: 222, CASH: 66}),
        ("spin_off", {SHARE: 200, NEW_SHARE: 57, CASH: 71}),
        ("merger", {NEW_SHARE: 85, CASH: 25_357}),
        ("cash_merger", {CASH: 50_000}),
        ("forced_conversion", {NEW_SHARE: 66, CASH: 266}),
    ],
)
def test_a_late_seller_pays_the_penalty_on_the_agreed_price(kind, outturns):
    assert late_sale(kind) == outturns | {CASH: outturns.get(CASH, 0) - 9_900}


def test_the_sellers_penalty_is_the_same_if_it_signed_first():
    assert late_sale("split", "bob") == {SHARE: 400, CASH: -9_900}


def test_outturns_bear_the_penalty_in_kind_if_the_price_is_no_money():
    assert late_sale("split", currency2=asset_text(BOND)) == {SHARE: 404, BOND: -100}


def test_under_version_9_a_split_doubles_the_sellers_penalty():
    assert late_sale("split", rules_version=9) == {SHARE: 400, CASH: -9_800}


@pytest.mark.parametrize(("rules_version", "penalty"), [(10, 100), (9, 0)])
def test_a_redemption_erases_the_sellers_penalty_only_under_version_9(rules_version, penalty):
    """Dave owes Bob 20 units for 100.00, and has none. A day later each is redeemed for 2.00."""
    world = open_trades.market(rules_version=rules_version)
    terms = forward(currency=asset_text(SHARE), notionalPrincipal2="100", maturityDate=on(0, "23:30"))
    identifier = begun(world, agreed("bob", "dave", **terms | ONE_PERCENT_A_DAY))
    open_trades.pay(world, "redemption")
    run(world, at(TODAY + 1, 2))
    assert row_of(world, identifier).status is ContractStatus.ENDED
    assert open_trades.gains(world) == {CASH: 4_000 - 10_000 + penalty}


def missed_tranche(kind, first="alice", rules_version=10):
    """Alice lends 80 shares, and misses a tranche of 10 with a penalty of 10 %. Return the contract's status after
    her deadline, her gains until its maturity, and the remaining obligations.
    """
    world = with_outturns(market(rules_version=rules_version))
    terms = bullet(
        contractType="LAX",
        currency=asset_text(SHARE),
        notionalPrincipal="80",
        initialExchangeDate=on(0, "12:00"),
        maturityDate=on(2, "12:00"),
        arrayCycleAnchorDateOfPrincipalRedemption=[on(1, "23:30")],
        arrayNextPrincipalRedemptionPayment=["10"],
        arrayIncreaseDecrease=["INC"],
        delinquencyPeriod="P1D",
        delinquencyRate="36.5",
    )
    identifier = sign(world, terms, first)
    reorganise(world, MANDATORY[kind])
    for asset in outturn_assets(kind):
        leave(world, "alice", 0, asset)
    before = balances(world)
    run(world, at(TODAY + 2, 1))
    status = row_of(world, identifier).status
    run(world, at(TODAY + 2, 13))
    assert row_of(world, identifier).ended_ms
    return status, gains(world, before), debts(world)


@pytest.mark.parametrize(
    ("kind", "outturns"),
    [
        ("split", {SHARE: 158}),
        ("reverse_split", {SHARE: 11, CASH: 178}),
        ("stock_dividend", {SHARE: 87, CASH: 233}),
        ("spin_off", {SHARE: 79, NEW_SHARE: 22, CASH: 285}),
        ("merger", {NEW_SHARE: 33, CASH: 10_303}),
        ("cash_merger", {CASH: 19_750}),
        ("forced_conversion", {NEW_SHARE: 26, CASH: 133}),
    ],
)
def test_a_lender_that_misses_a_tranche_is_repaid_at_maturity(kind, outturns):
    """The penalty of one share leaves a principal of 79."""
    assert missed_tranche(kind) == (ContractStatus.RUNNING, outturns, {})


def test_the_deduction_is_the_same_if_the_borrower_signed_first():
    assert missed_tranche("cash_merger", "bob") == (ContractStatus.RUNNING, {CASH: 19_750}, {})


def test_under_version_9_a_missed_tranche_ends_the_loan_after_a_spin_off():
    assert missed_tranche("spin_off", rules_version=9)[0] is ContractStatus.DEFAULTED
