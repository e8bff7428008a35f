"""Under contracts, margin and repos only the side at fault pays, and no debt vanishes."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.contracts import ReleaseCollateral
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.repos import ChangeRepoRate
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.features.contracts import margin
from tests.market.features.contracts.contracts import (
    PEOPLE,
    agreed,
    begun,
    changes,
    emptied,
    everything,
    forward,
    loan,
    option,
    pledge,
    publish,
    row_of,
)
from tests.market.features.contracts.defaults import COSTLY, NO_COUPON, repo_market, short_loan
from tests.market.features.corporate_actions.bonds import live, tasks
from tests.market.features.corporate_actions.servicing import announced, called, market
from tests.market.features.repo import repos
from tests.market.features.repo.repos import line
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, World, account, founded, with_money
from tests.market.trading import TODAY, at, calendar, offer


def debts(world: World) -> dict[tuple[str, bytes], int]:
    names = {account(name): name for name in PEOPLE}
    return {(names[row.debtor], row.asset): row.amount for _, row in world.books.rows(Obligation)}


def try_twice(world: World, day: int) -> None:
    """Run to the second attempt at a day's payments, since nobody defaults at the first."""
    live(world, day)
    world.pass_days(0.05)


def quarantine(world: World, is_on: bool) -> None:
    world.do(Quarantine(account("pboc"), CASH, is_on, bytes(32)), "pboc")


# Debts


@pytest.mark.parametrize(
    ("price", "taken", "left"),
    [("2", 30, {("bob", CASH): 4_000}), ("7", 15, {}), (None, 30, {("bob", CASH): 10_000, ("alice", BOND): 30})],
    ids=["too little", "with change", "no price"],
)
def test_what_collateral_does_not_cover_stays_owed(price: str | None, taken: int, left: dict[Any, int]) -> None:
    world = founded()
    identifier = short_loan(world)
    pledge(world, identifier, "bob", BOND, 30)
    if price:
        publish(world, TODAY, price, name=asset_text(BOND))
    try_twice(world, TODAY + 2)
    assert row_of(world, identifier).status is ContractStatus.DEFAULTED
    assert (world.free("bob", BOND), debts(world)) == (1_000 - taken, left)
    assert world.free("bob", CASH) == (0 if left else 500)


def test_collateral_without_a_price_returns_when_the_debt_is_paid() -> None:
    world = founded()
    pledge(world, short_loan(world), "bob", BOND, 30)
    live(world, TODAY + 2)
    world.do(Transfer(account("dave"), account("bob"), CASH, 9_999), "dave")
    live(world, TODAY + 3)
    assert (debts(world), world.free("alice", BOND)) == ({("bob", CASH): 1, ("alice", BOND): 30}, 1_030)
    assert any(each.endswith("when the debt that it secures has ended") for each in tasks(world, "alice"))
    world.do(Transfer(account("dave"), account("bob"), CASH, 1), "dave")
    live(world, TODAY + 4)
    assert (debts(world), world.free("bob", BOND), world.free("alice", CASH)) == ({}, 1_000, 50_000)


def test_a_lender_who_misses_a_tranche_is_repaid_on_the_agreed_date() -> None:
    world = founded()
    tranche = {
        "contractType": "LAX",
        "maturityDate": day_text(TODAY + 50),
        "nominalInterestRate": "0.365",
        "arrayCycleAnchorDateOfPrincipalRedemption": [day_text(TODAY + 4)],
        "arrayNextPrincipalRedemptionPayment": ["70"],
        "arrayIncreaseDecrease": ["INC"],
    }
    identifier = short_loan(world, **tranche)
    pledge(world, identifier, "bob", BOND, 30)
    emptied(world, "alice")
    live(world, TODAY + 4)
    world.do(Transfer(account("dave"), account("bob"), CASH, 20_000), "dave")
    live(world, TODAY + 40)
    assert (debts(world), world.free("bob", CASH), world.free("bob", BOND)) == ({}, 20_000, 970)
    live(world)
    assert (row_of(world, identifier).status, world.free("alice", CASH)) == (ContractStatus.ENDED, 10_490)


def test_a_lender_cannot_call_a_five_year_loan_by_missing_a_tranche_of_one_cent() -> None:
    world = founded()
    tranche = {
        "arrayCycleAnchorDateOfPrincipalRedemption": [day_text(TODAY + 4)],
        "arrayNextPrincipalRedemptionPayment": ["0.01"],
        "arrayIncreaseDecrease": ["INC"],
    }
    short_loan(world, contractType="LAX", maturityDate="2031-03-03", **tranche)
    world.do(Transfer(account("dave"), account("bob"), CASH, 10_000), "dave")
    emptied(world, "alice")
    live(world, TODAY + 4)
    assert world.free("bob", CASH) == 10_000
    live(world)
    assert (world.free("bob", CASH), world.free("alice", CASH), debts(world)) == (0, 10_000, {})


@pytest.mark.parametrize(
    ("terms", "repaid"),
    [({}, 1_000), ({"terminationDate": day_text(TODAY + 8), "priceAtTerminationDate": "170"}, 10_000)],
    ids=["instalment", "termination"],
)
def test_a_borrower_does_not_repay_a_tranche_that_it_never_got(terms: dict[str, str], repaid: int) -> None:
    world = founded()
    tranche = {
        "arrayCycleAnchorDateOfPrincipalRedemption": [day_text(TODAY + 4), day_text(TODAY + 10)],
        "arrayNextPrincipalRedemptionPayment": ["70", "80"],
        "arrayIncreaseDecrease": ["INC", "DEC"],
    }
    short_loan(world, contractType="LAX", maturityDate="2031-03-03", **tranche, **terms)
    world.do(Transfer(account("dave"), account("bob"), CASH, 20_000), "dave")
    emptied(world, "alice")
    live(world, TODAY + 20)
    assert world.free("alice", CASH) == repaid
    live(world)
    assert (world.free("alice", CASH), debts(world)) == (10_000, {})


def test_a_loan_that_was_never_paid_out_leaves_no_debt() -> None:
    world = founded()
    identifier = begun(world, agreed(**loan(premiumDiscountAtIED="-5", gracePeriod="P0D")))
    emptied(world, "alice")
    try_twice(world, TODAY + 1)
    assert (row_of(world, identifier).status, debts(world)) == (ContractStatus.DEFAULTED, {})


def test_a_loan_stays_owed_when_a_holiday_moves_its_unpaid_coupon_to_the_day_of_the_payout() -> None:
    """Found by the simulator: the coupon was taken for an unpaid first exchange, and the loan vanished."""
    world = founded()
    world.do(calendar(), "operator")
    daily = {"cycleOfInterestPayment": "P1D", "nominalInterestRate": "0.365", "maturityDate": day_text(TODAY + 4)}
    terms = loan(calendar="TARGET", businessDayConvention="CSP", gracePeriod="P0D", **NO_COUPON) | daily
    identifier = begun(world, agreed(**terms))
    live(world, TODAY + 2)
    emptied(world, "bob")
    world.do(calendar(holidays=(TODAY + 2,)), "operator")
    live(world, TODAY + 3)
    assert (row_of(world, identifier).status, debts(world)) == (ContractStatus.DEFAULTED, {("bob", CASH): 10_010})


def test_both_principals_of_a_currency_swap_stay_owed_when_it_is_dissolved() -> None:
    world = founded()
    world.do(Issue(OTHER_CASH, account("bob"), 4_000), "cmbc")
    leg = loan(maturityDate=day_text(TODAY + 2), nominalInterestRate="0", gracePeriod=None, **NO_COUPON)
    leg = {name: value for name, value in leg.items() if value is not None}
    legs = {"FIL": leg, "SEL": leg | {"currency": asset_text(OTHER_CASH), "notionalPrincipal": "40"}}
    structure = [{"object": each, "referenceType": "CNT", "referenceRole": role} for role, each in legs.items()]
    terms = {name: leg[name] for name in ("statusDate", "currency")} | {"gracePeriod": "P0D"}
    identifier = begun(world, agreed(contractType="SWAPS", contractRole="RFL", contractStructure=structure, **terms))
    live(world, TODAY + 1)
    emptied(world, "bob")
    world.do(Transfer(account("alice"), account("dave"), OTHER_CASH, 4_000), "alice")
    try_twice(world, TODAY + 2)
    assert row_of(world, identifier).status is ContractStatus.DISSOLVED
    assert debts(world) == {("bob", CASH): 10_000, ("alice", OTHER_CASH): 4_000}


@pytest.mark.parametrize(("price", "paid"), [("6", 2_050), ("4", 0)])
def test_a_seller_that_does_not_deliver_pays_the_buyers_loss(price: str, paid: int) -> None:
    world = founded()
    begun(world, agreed("bob", "alice", ("auditor",), 9, **forward(gracePeriod="P0D")))
    world.do(Transfer(account("alice"), account("carol"), BOND, 1_000), "alice")
    publish(world, TODAY, price, name=asset_text(BOND))
    live(world)
    assert (world.free("bob", CASH), debts(world)) == (50_000 + paid, {})


def test_a_payment_beyond_64_bits_is_owed_in_full() -> None:
    world = founded()
    begun(world, agreed(publishers=("auditor",), **option()))
    live(world, TODAY + 1)
    emptied(world, "bob")
    publish(world, TODAY + 30, str(9 * 10**17 + 50))
    try_twice(world, TODAY + 30)
    assert debts(world) == {("bob", CASH): 9 * 10**19}


def test_an_unmet_margin_call_leaves_the_uncovered_value_owed() -> None:
    world, identifier = margin.margined()
    pledge(world, identifier, "bob", BOND, 10)
    emptied(world, "bob")
    margin.publish(world, 1, "75")
    live(world, TODAY + 4)
    assert debts(world) == {("bob", CASH): 5_500}


def test_collateral_passes_only_to_a_creditor_that_may_hold_it() -> None:
    world = founded()
    identifier = short_loan(world)
    pledge(world, identifier, "bob", BOND, 30)
    world.do(SetHolderRules(account("csdc"), BOND, ("qualified",)), "csdc")
    before = everything(world)
    try_twice(world, TODAY + 2)
    assert (row_of(world, identifier).status, changes(world, before)) == (ContractStatus.LATE, {})
    assert "or releases it (DE0005140008@CSDC: ineligible)" in tasks(world, "alice")[0]
    world.do(ReleaseCollateral(identifier, account("alice"), BOND, 30), "alice")
    live(world, TODAY + 3)
    assert (debts(world), changes(world, before)) == ({("bob", CASH): 10_000}, {})


# Fault


@pytest.mark.quick_cases("4-5-500")
@pytest.mark.parametrize(("first", "then", "delivered"), [(5, 5, 500), (4, 5, 500), (4, 4, 510)])
def test_a_late_buyer_alone_pays_the_penalty(first: int, then: int, delivered: int) -> None:
    world = founded(rules_version=first)
    begun(world, agreed("bob", "alice", **forward(notionalPrincipal="500", notionalPrincipal2="100", **COSTLY)))
    emptied(world, "bob")
    live(world, TODAY + 8)
    world.rules_version = then
    live(world, TODAY + 9)
    world.do(Issue(CASH, account("bob"), 20_000), "icbc")
    live(world)
    assert (world.free("bob", BOND), world.free("bob", CASH)) == (1_000 + delivered, 20_000 - 10_200)


@pytest.mark.quick_cases("quarantine-10000")
@pytest.mark.parametrize(("obstacle", "repaid"), [("quarantine", 10_000), ("shortage", 10_200)])
def test_a_payment_that_is_late_at_the_upgrade_bears_a_penalty_only_for_a_shortage(obstacle: str, repaid: int) -> None:
    """The quarantine ends between the last attempt under version 4 and the first under version 5."""
    world = with_money(founded(rules_version=4))
    identifier = short_loan(world, **COSTLY)
    funding = Transfer(account("dave"), account("bob"), CASH, 15_000)
    if obstacle == "quarantine":
        world.do(funding, "dave")
        quarantine(world, True)
    live(world, TODAY + 4)
    world.rules_version = 5
    if obstacle == "quarantine":
        quarantine(world, False)
    else:
        world.wait_until(row_of(world, identifier).next_ms)
        world.do(funding, "dave")
    live(world)
    assert (row_of(world, identifier).status, world.free("bob", CASH)) == (ContractStatus.ENDED, 15_000 - repaid)


@pytest.mark.quick_cases("closed day")
@pytest.mark.parametrize("obstacle", ["closed day", "missing rate"])
def test_a_payment_that_waits_for_the_previous_one_is_not_late(obstacle: str) -> None:
    """Friday's events are held up until Monday, and the loan matures on Saturday."""
    world, friday = founded(), TODAY + 4
    world.do(calendar(), "operator")
    terms = loan(maturityDate=day_text(friday + 1), nominalInterestRate="0", calendar="TARGET", **NO_COUPON | COSTLY)
    terms |= {"cycleAnchorDateOfRateReset": day_text(friday), "marketObjectCodeOfRateReset": "ACME"}
    before, identifier = everything(world), begun(world, agreed(publishers=("auditor",), **terms))
    live(world, friday)
    if obstacle == "closed day":
        world.do(CloseDay(account("operator"), "TARGET", friday, "storm"), "operator")
    live(world, friday + 3 if obstacle == "missing rate" else friday)
    publish(world, friday, "0")
    live(world)
    assert (row_of(world, identifier).status, changes(world, before)) == (ContractStatus.ENDED, {})


@pytest.mark.quick_cases("False-5-500-9800")
@pytest.mark.parametrize(("rules_version", "delivered", "paid"), [(5, 500, 9_800), (4, 510, 10_200)])
@pytest.mark.parametrize("is_price_first", [False, True])
def test_a_late_seller_pays_its_penalty_in_money(
    rules_version: int, delivered: int, paid: int, is_price_first: bool
) -> None:
    world, terms = founded(rules_version=rules_version), forward(notionalPrincipal="500", notionalPrincipal2="100")
    if is_price_first:
        terms |= {"contractRole": "RPL", "currency": terms["currency2"], "currency2": terms["currency"]}
        terms |= {"notionalPrincipal": "100", "notionalPrincipal2": "500"}
    begun(world, agreed("bob", "alice", **terms | COSTLY))
    world.do(Transfer(account("alice"), account("carol"), BOND, 1_000), "alice")
    live(world, TODAY + 9)
    world.do(Transfer(account("carol"), account("alice"), BOND, delivered), "carol")
    live(world)
    assert (world.free("bob", BOND), world.free("bob", CASH)) == (1_000 + delivered, 50_000 - paid)


@pytest.mark.quick_cases("outage")
@pytest.mark.parametrize("obstacle", ["quarantine", "outage"])
def test_a_debtors_clock_stops_while_it_cannot_act(obstacle: str) -> None:
    world = with_money(founded())
    identifier = short_loan(world, **COSTLY)
    live(world, TODAY + 3)
    if obstacle == "quarantine":
        quarantine(world, True)
        live(world, TODAY + 6)
        quarantine(world, False)
    else:
        world.wait_until(at(TODAY + 60))
    world.do(Transfer(account("dave"), account("bob"), CASH, 20_000), "dave")
    live(world)
    assert (row_of(world, identifier).status, world.free("bob", CASH)) == (ContractStatus.ENDED, 20_000 - 10_100)


def test_a_payment_that_fell_due_in_an_outage_can_still_be_funded() -> None:
    world = founded()
    identifier = short_loan(world)
    world.do(Transfer(account("dave"), account("bob"), CASH, 10_000), "dave", at_ms=at(TODAY + 9))
    live(world)
    assert row_of(world, identifier).status is ContractStatus.ENDED


def test_an_outage_postpones_the_default_on_a_margin_call() -> None:
    world, identifier = margin.margined()
    emptied(world, "bob")
    margin.publish(world, 1, "75")
    live(world, TODAY + 1)
    world.wait_until(at(TODAY + 5))
    live(world, TODAY + 7)
    assert not row_of(world, identifier).ended_ms
    live(world, TODAY + 8)
    assert row_of(world, identifier).status is ContractStatus.DEFAULTED


@pytest.mark.parametrize("pledged", [0, 15])
def test_the_seller_of_a_called_bond_delivers_its_proceeds(pledged: int) -> None:
    world = market()
    identifier = begun(world, agreed("bob", "alice", **forward(gracePeriod="P0D")))
    if pledged:
        pledge(world, identifier, "alice", BOND, pledged)
    called(world)
    live(world, TODAY + 3)
    before = world.free("bob", CASH)
    live(world, TODAY + 12)
    assert row_of(world, identifier).status is ContractStatus.ENDED
    assert (world.free("bob", CASH) - before, world.free("alice", SHARE)) == (20 * 10 - 9_950, 1_000)


# Repos


def late_seller(**parameters: int) -> World:
    """Alice has failed to repurchase today, a Thursday, and has until tomorrow's cut-off."""
    world = with_money(market(**parameters))
    world.do([calendar(), replace(repos.TERMS, threshold=5_000)], "operator", *repos.BOTH)
    repos.publish(world, 0, "1")
    repos.started(world, repos.PLEDGED_REPO, rate=repos.DAILY)
    repos.spend(world)
    repos.until(world, 3)
    return world


@pytest.mark.parametrize("obstacle", ["quarantine", "outage"])
def test_neither_deadline_nor_interest_of_a_late_repo_runs_while_the_seller_cannot_act(obstacle: str) -> None:
    world = late_seller()
    if obstacle == "quarantine":
        quarantine(world, True)
        repos.until(world, 8, 10)
        quarantine(world, False)
        repos.until(world, 8, 14)
    else:
        world.wait_until(at(TODAY + 8, 14))
    world.refuse("bad_repo", repos.CLOSE_OUT, "bob", rule="the other side is not in default")
    world.do(Transfer(repos.DAVE, repos.ALICE, CASH, 10_000), "dave")
    repos.until(world, 9)
    assert (world.free("alice", BOND), world.free("alice", CASH)) == (1_000, 10_000 - 9_027)


def test_the_remainder_of_a_repo_close_out_is_an_obligation() -> None:
    world = late_seller()
    repos.publish(world, 4, "0.6")
    repos.until(world, 4, 16)
    world.do(repos.CLOSE_OUT, "bob")
    assert debts(world) == {("alice", CASH): 9_036 - 6_000}
    assert [each.amount for each in repos.agreement(world).debts] == [3_036]


@pytest.mark.quick_cases("3-True-3")
@pytest.mark.parametrize(("day", "is_funded", "days"), [(3, True, 3), (3, False, 4), (4, True, 4), (4, False, 7)])
def test_a_backlog_over_midnight_bears_interest_only_for_a_seller_that_is_still_short(
    day: int, is_funded: bool, days: int
) -> None:
    """The backlog begins on Thursday or on Friday, and ends after midnight."""
    world = late_seller(due_per_block=1)
    repos.until(world, day)
    world.do([offer("bob", expires_ms=world.now_ms + 60_000) for _ in range(16)], "bob")
    funding = Transfer(repos.DAVE, repos.ALICE, CASH, 10_000)
    if is_funded:
        world.do(funding, "dave")
    while (due_ms := next_due_ms(world.version)) is not None and due_ms < at(TODAY + day + 1, 6):
        world.wait_until(due_ms if due_ms > world.now_ms else world.now_ms + 50 * 60_000)
    if not is_funded:
        world.do(funding, "dave")
    repos.until(world, 9)
    assert (world.free("alice", BOND), world.free("alice", CASH)) == (1_000, 1_000 - 9 * days)


def test_income_beyond_64_bits_is_owed_in_full() -> None:
    """Bob hands the same bonds back after each purchase, so he owes their income three times."""
    world, units = repo_market(), 2**63
    world.do(Issue(BOND, repos.ALICE, units), "issuer")
    for _ in range(3):
        repos.started(world, units=units, cash=1)
        world.do(Transfer(repos.BOB, repos.ALICE, BOND, units), "bob")
        world.wait_until(world.now_ms + 1)
    announced(world, calendar="TARGET", per=1, amount=1, payment_day=TODAY + 2)
    repos.until(world, 1)
    [debt] = repos.agreement(world).debts
    assert f"owes alice {amount_text(3 * units, 2)} CNY@ICBC as income of {amount_text(3 * units, 0)} " in debt.next
    for amount in (3 * units - 3, 3 * units):  # For the bonds on Monday, and for their income on Tuesday.
        assert f"margin call of {amount_text(amount, 2)} " in repos.agreement(world).next


def test_a_rate_change_agreed_under_version_4_keeps_interest_beyond_64_bits() -> None:
    world, cash = repo_market(rules_version=4), U64_MAX - 10**9
    world.do([Issue(BOND, repos.ALICE, cash), Issue(CASH, repos.BOB, cash)], "issuer", "icbc")
    repo = repos.started(world, units=cash, cash=cash, rate=repos.DAILY)
    world.do(ChangeRepoRate(repo, NO_RATE, TODAY + 2), *repos.BOTH)
    world.rules_version, price = 5, amount_text(cash + (2 * cash + 500) // 1_000, 2)
    assert f"the repurchase price is {price} CNY@ICBC" in line(world, repo).next
    repos.until(world, 2)
    assert f"the repurchase price is {price} CNY@ICBC" in line(world, *line(world, repo).successors).next


@pytest.mark.quick_cases("False-100")
@pytest.mark.parametrize(("is_funded", "penalty"), [(True, 0), (False, 100)])
def test_a_short_backlog_over_midnight_costs_a_penalty_only_if_the_payer_is_still_short(
    is_funded: bool, penalty: int
) -> None:
    world = founded(due_per_block=1)
    identifier = short_loan(world, **COSTLY)
    world.wait_until(at(TODAY + 2))
    world.wait_until(at(TODAY + 2, 1, 50))  # The hourly retries fall ten minutes before each hour from now on.
    while (due_ms := next_due_ms(world.version)) < at(TODAY + 2, 23):
        world.wait_until(due_ms)
    world.do([offer("alice", expires_ms=at(TODAY + 2, 23, 40)) for _ in range(4)], "alice")
    funding = Transfer(account("dave"), account("bob"), CASH, 20_000)
    if is_funded:
        world.do(funding, "dave")
    for minute in range(41, 90, 10):
        world.wait_until(at(TODAY + 2, 23, minute))
    if not is_funded:
        world.do(funding, "dave")
    live(world)
    assert (row_of(world, identifier).status, world.free("bob", CASH)) == (ContractStatus.ENDED, 10_000 - penalty)


@pytest.mark.slow
def test_redemption_money_beyond_64_bits_on_collateral_is_owed_once() -> None:
    """The issuer pays nothing. Bob has passed the bonds on, so he has no claim to assign, and owes all their money."""
    world, units = repo_market(), 2**62
    world.do(Issue(BOND, repos.ALICE, units), "issuer")
    repo = repos.started(world, units=units, cash=1, end_day=TODAY + 60)
    world.do(Transfer(repos.BOB, account("carol"), BOND, units + 1_000), "bob")
    announced(world, kind=ActionKind.REDEMPTION, calendar="TARGET", per=1, amount=10)
    for day in (35, 36):
        repos.until(world, day)
        [debt] = [row for _, row in world.books.rows(Obligation) if row.debtor == repos.BOB]
        paid = 50_000 - 1 - world.free("bob", CASH)
        assert (debt.creditor, debt.amount + paid) == (repos.ALICE, 10 * units - U64_MAX)
        assert (line(world, repo).asset, line(world, repo).units) == (CASH, U64_MAX)
