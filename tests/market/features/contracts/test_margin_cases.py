"""The whole effect of a valuation: both sides' pledged money, the open calls, and the time of the next one.

The expected values follow docs/market/contracts.md#margin and docs/market/margin-and-close-outs.md.
"""

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus, MarginRow
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.contracts import (
    AgreeMargin,
    Eligible,
    EndContract,
    ExerciseContract,
    ReleaseCollateral,
)
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.contracts.contracts import option, row_of
from tests.market.features.contracts.endings import (
    ALICE,
    BOB,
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
from tests.market.features.corporate_actions.bonds import tasks
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise, with_outturns
from tests.market.features.orders.stops import stopped
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, SHARE, account, with_money
from tests.market.trading import HOUR_MS, TODAY, at, calendar

BONDS, SHARES = Eligible(BOND, read_rate("10%")), Eligible(SHARE, read_rate("50%"))


def margin_of(world, identifier):
    return world.row(MarginRow, MarginRow.key(identifier))


def pledged(world):
    return world.holding("alice", CASH).locked, world.holding("bob", CASH).locked


def calls(world, identifier):
    return [(call.debtor, call.amount, call.deadline_ms) for call in margin_of(world, identifier).calls]


def end_of(day):
    return at(TODAY + day + 1) - 1


def value_at(world, identifier, time_ms, **terms):
    """Agree on margin just before a time, so that the contract is valued then."""
    run(world, time_ms - 2)
    world.do(AgreeMargin(identifier, CASH, **terms), "alice", "bob", at_ms=time_ms - 1)
    world.wait_until(time_ms)


def bought_option(world, age=9, **terms):
    return sign(world, option(**NO_PREMIUM | terms), age=age)


def spent_loan(world, first="alice", age=9, **terms):
    """Bob has borrowed 100.00 at noon, and has no money left."""
    identifier = sign(world, bullet(initialExchangeDate=on(0, "12:00"), maturityDate=on(9)) | terms, first, age)
    run(world, at(TODAY, 12, 1))
    leave(world, "bob")
    return identifier


# The exposure


@pytest.mark.parametrize(
    ("mark", "expected"),
    [
        ("0.01", (0, 50)),
        ("0.009", (50, 0)),
        ("0", (50, 0)),
        ("-0.01", (50, 0)),
        ("-1.499", (50, 0)),
        ("-1.5", (150, 0)),
    ],
)
def test_the_creditors_money_returns_whatever_the_minimum_transfer(mark, expected):
    """Each side has pledged 0.50. Alice counts as the debtor unless the contract is worth something to her."""
    world = market()
    identifier = bought_option(world)
    for name in ("alice", "bob"):
        secure(world, identifier, name, {CASH: 50})
    quote(world, {"MARK": mark})
    value_at(world, identifier, at(TODAY, 12), minimum_transfer=100, mark="MARK")
    assert (pledged(world), calls(world, identifier)) == (expected, [])
    assert margin_of(world, identifier).next_ms == at(TODAY + 1)


@either_side_first
@pytest.mark.parametrize(
    ("terms", "day", "cover"),
    [
        pytest.param({"initialExchangeDate": on(2)}, 1, 0, id="before the payout"),
        pytest.param({}, 1, 10_000, id="on the day of the payout"),
        pytest.param({}, 3, 10_200, id="with interest"),
        pytest.param(CONVERTED, 1, 5_000, id="converted"),
        pytest.param({"purchaseDate": on(3), "priceAtPurchaseDate": "90"}, 2, 0, id="before its purchase"),
        pytest.param({"purchaseDate": on(3), "priceAtPurchaseDate": "90"}, 3, 10_200, id="once it is purchased"),
    ],
)
def test_a_loan_is_worth_its_principal_and_interest_once_the_lender_has_paid(first, terms, day, cover):
    world = market()
    identifier = sign(world, bullet(maturityDate=on(9), nominalInterestRate="3.65") | terms, first)
    world.wait_until(at(TODAY, 23))
    quote(world, {RATE: "0.5"}, 1)
    value_at(world, identifier, at(TODAY + day, 12))
    assert pledged(world) == (0, cover)


@either_side_first
def test_a_late_coupon_counts_in_a_loans_value(first):
    world = market()
    coupon = {"cycleAnchorDateOfInterestPayment": on(1, "12:00"), "cycleOfInterestPayment": "P4DL1"}
    identifier = spent_loan(world, first, nominalInterestRate="3.65", gracePeriod="P2D", **coupon)
    value_at(world, identifier, at(TODAY + 1, 12, 30))
    assert calls(world, identifier) == [(BOB, 10_100, end_of(3))]


@either_side_first
def test_a_late_tranche_is_no_exposure_and_stops_the_interest(first):
    """Alice has lent 100.00 for a day, at 1.00, when she misses another 70.00."""
    world = market()
    tranche = {
        "arrayCycleAnchorDateOfPrincipalRedemption": [on(2)],
        "arrayNextPrincipalRedemptionPayment": ["70"],
        "arrayIncreaseDecrease": ["INC"],
    }
    terms = bullet(contractType="LAX", maturityDate=on(9), nominalInterestRate="3.65", gracePeriod="P5D", **tranche)
    identifier = sign(world, terms, first)
    leave(world, "alice", 10_000)
    run(world, at(TODAY + 2, 0, 1))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob", at_ms=at(TODAY + 4))
    world.block()
    assert pledged(world) == (0, 10_100)


@either_side_first
def test_a_called_loan_keeps_its_value_during_the_notice(first):
    world = market()
    terms = bullet(contractType="CLM", maturityDate=on(9), xDayNotice="P3D", nominalInterestRate="3.65")
    identifier = sign(world, terms, first)
    run(world, at(TODAY + 2, 9))
    world.do(ExerciseContract(identifier, ALICE), "alice")
    value_at(world, identifier, at(TODAY + 2, 12))
    assert pledged(world) == (0, 10_100)


def test_a_mark_values_a_loan_even_while_its_payout_is_late():
    world = market()
    identifier = sign(world, bullet(maturityDate=on(9), gracePeriod="P5D"))
    leave(world, "alice", 500)
    quote(world, {"MARK": "-3"})
    value_at(world, identifier, at(TODAY + 1, 0, 30), mark="MARK")
    assert pledged(world) == (300, 0)


# Calls


@pytest.mark.parametrize(
    ("grace", "valued_ms", "deadline_ms", "next_ms"),
    [
        ("P0D", at(TODAY, 13), end_of(0), at(TODAY, 14)),
        ("P0D", end_of(0) - HOUR_MS, end_of(0), end_of(0)),
        ("P0D", at(TODAY, 23), end_of(1), at(TODAY + 1)),
        ("P2D", at(TODAY, 23), end_of(2), at(TODAY + 1)),
    ],
)
def test_a_call_is_due_at_least_an_hour_later_and_is_retried_hourly(grace, valued_ms, deadline_ms, next_ms):
    world = market()
    identifier = spent_loan(world, gracePeriod=grace)
    leave(world, "bob", 9_999)
    value_at(world, identifier, valued_ms)
    margin = margin_of(world, identifier)
    assert (pledged(world), calls(world, identifier)) == ((0, 0), [(BOB, 10_000, deadline_ms)])
    assert (margin.next_ms, at(margin.default_day + 1) - 1, margin.call[0].total) == (next_ms, deadline_ms, 10_000)


@pytest.mark.parametrize(
    ("mark", "expected"),
    [
        pytest.param("9", [(BOB, 900, 1)], id="unchanged"),
        pytest.param("13.99", [(BOB, 900, 1)], id="a small rise"),
        pytest.param("14", [(BOB, 900, 1), (BOB, 500, 2)], id="a second call"),
        pytest.param("5", [(BOB, 500, 1)], id="a fall"),
        pytest.param("4.99", [], id="withdrawn"),
        pytest.param("-5", [(ALICE, 500, 2)], id="the other side's"),
    ],
)
def test_a_new_mark_changes_an_open_call(mark, expected):
    """Bob is called for 9.00 in the evening, and has a day. The minimum transfer is 5.00, and nobody has money."""
    world = market()
    identifier = bought_option(world, gracePeriod="P1D")
    for name in ("alice", "bob"):
        leave(world, name)
    quote(world, {"MARK": "9"})
    value_at(world, identifier, at(TODAY, 23, 30), minimum_transfer=500, mark="MARK")
    quote(world, {"MARK": mark}, 1)
    world.wait_until(at(TODAY + 1, 0, 30))
    assert calls(world, identifier) == [(debtor, amount, end_of(day)) for debtor, amount, day in expected]
    assert margin_of(world, identifier).next_ms == (at(TODAY + 1, 1, 30) if expected else at(TODAY + 2))
    assert len(tasks(world, "bob")) == sum(debtor == BOB for debtor, _, _ in expected)


@pytest.mark.parametrize(("free", "cover", "open_calls"), [(9_999, 0, 1), (10_000, 10_000, 0)])
def test_money_that_arrives_meets_a_call_at_the_next_retry(free, cover, open_calls):
    world = market()
    identifier = spent_loan(world)
    value_at(world, identifier, at(TODAY, 13))
    leave(world, "bob", free)
    world.wait_until(at(TODAY, 14))
    assert (pledged(world), len(calls(world, identifier))) == ((0, cover), open_calls)
    assert len(tasks(world, "bob")) == open_calls


@pytest.mark.parametrize(("delay_ms", "deadline"), [(HOUR_MS, 0), (HOUR_MS + 1, 1)])
def test_an_outage_of_over_an_hour_moves_a_deadline_to_the_next_cut_off(delay_ms, deadline):
    world = market()
    identifier = spent_loan(world)
    value_at(world, identifier, at(TODAY, 13))
    world.wait_until(at(TODAY, 14) + delay_ms)
    assert calls(world, identifier) == [(BOB, 10_000, end_of(deadline))]


def test_a_market_wide_stop_over_a_deadline_moves_it():
    world = market()
    identifier = spent_loan(world)
    value_at(world, identifier, at(TODAY, 22, 30))
    stopped(world, at(TODAY + 1, 1))
    run(world, at(TODAY + 1, 1, 30))
    assert calls(world, identifier) == [(BOB, 10_000, end_of(1))]


def test_no_call_is_made_in_quarantined_money():
    world = with_money(market())
    identifier = spent_loan(world)
    world.do(Quarantine(account("pboc"), CASH, True, bytes(32)), "pboc")
    value_at(world, identifier, at(TODAY, 13))
    assert (pledged(world), calls(world, identifier)) == ((0, 0), [])


@pytest.mark.parametrize(("day", "cover", "next_day"), [(4, 900, 7), (5, 0, 7), (7, 900, 8)], ids=["Fri", "Sat", "Mon"])
def test_only_a_business_day_has_a_valuation(day, cover, next_day):
    world = market()
    world.do(calendar(), "operator")
    identifier = bought_option(world, calendar="TARGET")
    quote(world, {"MARK": "9"})
    value_at(world, identifier, at(TODAY + day, 15), mark="MARK")
    assert (pledged(world), margin_of(world, identifier).next_ms) == ((0, cover), at(TODAY + next_day, 14))


def test_a_deadline_moves_when_its_day_is_closed():
    world = market()
    world.do(calendar(), "operator")
    identifier = bought_option(world, calendar="TARGET", gracePeriod="P1D")
    quote(world, {"MARK": "900"})
    value_at(world, identifier, at(TODAY, 14), mark="MARK")
    world.do(CloseDay(account("operator"), "TARGET", TODAY + 1, "storm"), "operator")
    world.wait_until(at(TODAY, 15))
    assert calls(world, identifier) == [(BOB, 90_000, at(TODAY + 2, 16, ms=999))]


def test_a_default_on_a_call_waits_hourly_while_the_creditor_may_not_hold_the_collateral():
    world = market()
    identifier = spent_loan(world)
    secure(world, identifier, "bob", {CASH: 100, BOND: 30})
    world.do(SetHolderRules(account("csdc"), BOND, ("qualified",)), "csdc")
    value_at(world, identifier, end_of(0) - HOUR_MS)
    world.wait_until(end_of(0))
    margin = margin_of(world, identifier)
    assert (margin.blocked, margin.next_ms) == (f"{asset_text(BOND)}: ineligible", end_of(0) + HOUR_MS)
    assert (row_of(world, identifier).status, pledged(world)) == (ContractStatus.RUNNING, (0, 100))
    assert "or releases it" in tasks(world, "alice")[0]
    world.do(ReleaseCollateral(identifier, ALICE, BOND, 30), "alice")
    assert finish(world, identifier) == ("defaulted", {CASH: 100}, {("bob", CASH): 9_900})


def test_ending_a_contract_withdraws_its_call_and_releases_all_collateral():
    world = market()
    identifier = spent_loan(world)
    secure(world, identifier, "bob", {CASH: 100, BOND: 30})
    secure(world, identifier, "alice", {SHARE: 5})
    value_at(world, identifier, at(TODAY, 13))
    world.do(EndContract(identifier), "alice", "bob")
    assert (finish(world, identifier), tasks(world, "bob")) == (("dissolved", {}, {}), [])


# Missing prices


def test_a_missing_mark_moves_nothing_and_is_awaited_hourly():
    world = market()
    identifier = bought_option(world)
    secure(world, identifier, "alice", {CASH: 50})
    value_at(world, identifier, at(TODAY, 12), mark="MARK")
    assert (pledged(world), margin_of(world, identifier).next_ms) == ((50, 0), at(TODAY, 13))
    assert tasks(world, "auditor")[0].startswith(f"auditor has to publish MARK of {on(0)}")
    quote(world, {"MARK": "9"})
    world.wait_until(at(TODAY, 13))
    assert (pledged(world), tasks(world, "auditor")) == ((0, 900), [])


@pytest.mark.parametrize(
    ("old", "fresh", "call", "awaited"),
    [
        pytest.param({}, {BOND: "2", SHARE: "4"}, 6_200, "", id="both fresh"),
        pytest.param({SHARE: "4"}, {BOND: "2"}, 8_200, asset_text(SHARE), id="stale shares count as nothing"),
        pytest.param({BOND: "2"}, {SHARE: "4"}, 8_000, asset_text(BOND), id="stale bonds count as nothing"),
        pytest.param({BOND: "2", SHARE: "4"}, {}, 6_200, asset_text(BOND), id="the publishers have stopped"),
        pytest.param({BOND: "2"}, {}, 8_200, asset_text(BOND), id="the shares never had a price"),
    ],
)
def test_last_prices_count_only_if_no_price_is_fresh(old, fresh, call, awaited):
    """Ten bonds cover 18.00 of the loan, and ten shares 20.00."""
    world = market()
    identifier = spent_loan(world, age=0)
    secure(world, identifier, "bob", {BOND: 10, SHARE: 10})
    quote(world, old, -1)
    quote(world, fresh)
    value_at(world, identifier, at(TODAY, 13), eligible=(BONDS, SHARES))
    assert calls(world, identifier) == [(BOB, call, end_of(0))]
    assert margin_of(world, identifier).untold.partition(" ")[0] == awaited


def test_a_missing_price_is_awaited_hourly_although_money_covers_the_loan():
    world = market()
    identifier = spent_loan(world)
    secure(world, identifier, "bob", {BOND: 10, CASH: 10_000})
    value_at(world, identifier, at(TODAY, 13), eligible=(BONDS,))
    assert (calls(world, identifier), margin_of(world, identifier).next_ms) == ([], at(TODAY, 14))
    assert asset_text(BOND) in tasks(world, "auditor")[0]


@pytest.mark.parametrize(("action", "expected"), [("split", [4_000, 1]), ("spin_off", [4_000]), ("merger", [4_000])])
def test_if_a_reorganisation_leaves_no_last_price_the_open_call_stands_and_no_other_is_made(action, expected):
    """30 shares cover 60.00. Interest adds 0.01 a day. A split leaves a price that can be restated."""
    world = with_outturns(market())
    identifier = spent_loan(world, age=0, gracePeriod="P3D", nominalInterestRate="0.0365")
    secure(world, identifier, "bob", {SHARE: 30})
    quote(world, {SHARE: "4"})
    value_at(world, identifier, at(TODAY, 23, 30), eligible=(SHARES,))
    reorganise(world, MANDATORY[action])
    cash = world.holding("bob", CASH).locked
    run(world, at(TODAY + 1, 0, 45))
    assert [amount for _, amount, _ in calls(world, identifier)] == expected
    assert world.holding("bob", CASH).locked == cash
