"""Late payments at, just before and just after each deadline (docs/market/contracts.md#on-the-ledger).

Bob must repay 100.00 at 22:00 tomorrow, and the ledger retries hourly.
"""

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus, LateReceipt
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.contracts import EndContract, ExerciseContract
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.values import PublishedValues
from tests.market.features.contracts.contracts import MONEY, agreed, forward, option, row_of
from tests.market.features.contracts.endings import (
    ALICE,
    AUDITOR,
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
from tests.market.features.corporate_actions.servicing import announced, told
from tests.market.features.instruments.suspensions import suspend
from tests.market.features.orders.stops import stopped
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account
from tests.market.trading import HOUR_MS, TODAY, at, calendar

DUE_MS, MIDNIGHT_MS = at(TODAY + 1, 22), at(TODAY + 2)
COSTLY = {"delinquencyPeriod": "P5D", "delinquencyRate": "3.65"}
"""1 % a day."""


def late_loan(world, first="alice", **terms):
    identifier = sign(world, bullet(maturityDate=on(1, "22:00"), **terms), first)
    run(world, at(TODAY + 1, 1))
    leave(world, "bob")
    return identifier


@pytest.mark.parametrize(
    ("terms", "default_ms"),
    [
        pytest.param({}, DUE_MS + HOUR_MS, id="at the second attempt"),
        pytest.param({"gracePeriod": "P1D"}, MIDNIGHT_MS, id="after the grace period"),
        pytest.param({"delinquencyPeriod": "P1D"}, MIDNIGHT_MS, id="after the delinquency period"),
    ],
)
def test_the_time_of_a_default(terms, default_ms):
    world = market()
    identifier = late_loan(world, **terms)
    run(world, default_ms - 1)
    row = row_of(world, identifier)
    assert (row.status, row.next_ms, len(list(world.books.rows(LateReceipt)))) == (ContractStatus.LATE, default_ms, 1)
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): 10_000})
    assert row_of(world, identifier).ended_ms == default_ms


@either_side_first
@pytest.mark.parametrize(
    ("terms", "funded_ms", "paid"),
    [
        pytest.param(COSTLY, at(TODAY + 1, 22, 30), 10_000, id="on the same day"),
        pytest.param(COSTLY, at(TODAY + 1, 23, 30), 10_100, id="a day late"),
        pytest.param(COSTLY | {"gracePeriod": "P1D"}, at(TODAY + 1, 23, 30), 10_000, id="as the grace period ends"),
    ],
)
def test_the_penalty_counts_the_days_after_the_grace_period(first, terms, funded_ms, paid):
    world = market()
    identifier = late_loan(world, first, **terms)
    run(world, funded_ms)
    leave(world, "bob", 20_000)
    assert finish(world, identifier) == ("ended", {CASH: paid}, {})


@pytest.mark.parametrize(("grace", "paid_ms"), [("P0D", DUE_MS), ("P1D", MIDNIGHT_MS)])
@pytest.mark.parametrize(("pledged", "free"), [(10_001, 0), (4_000, 6_000)])
def test_collateral_pays_once_the_grace_period_has_ended(grace, paid_ms, pledged, free):
    world = market()
    identifier = late_loan(world, gracePeriod=grace)
    secure(world, identifier, "bob", {CASH: pledged})
    leave(world, "bob", free)
    assert finish(world, identifier) == ("ended", {CASH: 10_000}, {})
    assert row_of(world, identifier).ended_ms == paid_ms


@pytest.mark.parametrize(("delay_ms", "paid"), [(HOUR_MS, 10_100), (HOUR_MS + 1, 10_000)])
def test_an_outage_of_over_an_hour_brings_no_penalty(delay_ms, paid):
    """The retry of 23:00 runs at midnight, or a millisecond later."""
    world = market()
    identifier = late_loan(world, **COSTLY)
    run(world, DUE_MS + 1)
    leave(world, "bob", 20_000)
    before = world.free("alice", CASH)
    world.wait_until(DUE_MS + HOUR_MS + delay_ms)
    assert (row_of(world, identifier).status, world.free("alice", CASH) - before) == (ContractStatus.ENDED, paid)


@pytest.mark.parametrize("is_stop", [False, True], ids=["outage", "market-wide stop"])
def test_nobody_defaults_at_the_first_attempt_after_an_interruption(is_stop):
    world = market()
    identifier = late_loan(world)
    run(world, DUE_MS + 1)
    if is_stop:
        stopped(world, at(TODAY + 2, 5))
        run(world, at(TODAY + 2, 5, 1))
    else:
        world.wait_until(at(TODAY + 2, 5))
    assert row_of(world, identifier).status is ContractStatus.LATE
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): 10_000})
    assert at(TODAY + 2, 6) <= row_of(world, identifier).ended_ms < at(TODAY + 2, 6, 1)


@either_side_first
@pytest.mark.parametrize(
    ("delivered", "paid_in", "price", "gains"),
    [
        pytest.param(BOND, CASH, "50", {BOND: 200, CASH: -4_950}, id="deducted from the price"),
        pytest.param(BOND, SHARE, "50", {BOND: 202, SHARE: -50}, id="in kind, without a money"),
        pytest.param(OTHER_CASH, CASH, "50", {OTHER_CASH: 20_200, CASH: -5_000}, id="in the late money"),
        pytest.param(CASH, BOND, "50", {CASH: 20_200, BOND: -50}, id="a late buyer's"),
    ],
)
def test_the_asset_of_a_forwards_penalty(first, delivered, paid_in, price, gains):
    """Bob delivers 200 a day late."""
    world = market()
    legs = {"currency": asset_text(delivered), "currency2": asset_text(paid_in)}
    terms = forward(notionalPrincipal="200", notionalPrincipal2=price, maturityDate=on(0, "23:00"), **legs, **COSTLY)
    identifier = sign(world, terms | {"gracePeriod": "P0D"}, first)
    leave(world, "bob", 0, delivered)
    run(world, at(TODAY, 23, 30))
    leave(world, "bob", 30_000, delivered)
    assert finish(world, identifier) == ("ended", gains, {})


def test_a_short_buyer_does_not_default_while_the_bonds_are_suspended():
    world = market()
    identifier = sign(world, forward(maturityDate=on(0, "23:00"), gracePeriod="P0D"))
    leave(world, "alice")
    suspend(world, BOND)
    run(world, at(TODAY + 1, 2, 30))
    row = row_of(world, identifier)
    assert (row.status, row.next_ms) == (ContractStatus.LATE, at(TODAY + 1, 3))
    assert not any(world.books.rows(LateReceipt))


@pytest.mark.parametrize(("owed", "status"), [("100", ContractStatus.RUNNING), ("100.01", ContractStatus.DEFAULTED)])
def test_a_retry_collects_the_payment_that_funds_it_even_if_that_is_too_little(owed, status):
    """Carol pays Bob 100.00 late. His own payout to Alice is retried first, and has its last chance."""
    world, terms = market(), bullet(maturityDate=on(9))
    payout = agreed("bob", "alice", **terms | {"notionalPrincipal": owed, "initialExchangeDate": on(0, "12:00")})
    funding = agreed("carol", "bob", **terms | {"initialExchangeDate": on(0, "12:30")})
    world.do([payout, funding], "alice", "bob", "carol")
    for name in ("bob", "carol"):
        leave(world, name)
    run(world, at(TODAY, 12, 45))
    leave(world, "carol", 10_000)
    run(world, at(TODAY, 13, 1))
    assert (row_of(world, payout.id).status, row_of(world, funding.id).status) == (status, ContractStatus.RUNNING)
    assert (world.free("bob", CASH), world.free("carol", CASH)) == (0 if owed == "100" else 10_000, 0)
    assert not any(world.books.rows(LateReceipt))


def test_a_retry_does_not_collect_a_payment_that_is_late_by_nobodys_fault():
    """Carol's purchase of bonds would fund Bob, but they are suspended after she was late."""
    world = market()
    payout = agreed("bob", "alice", **bullet(maturityDate=on(9), initialExchangeDate=on(0, "12:00")))
    sale = forward(notionalPrincipal2="100", maturityDate=on(0, "12:30"))
    world.do([payout, funding := agreed("carol", "bob", **sale)], "alice", "bob", "carol")
    for name in ("bob", "carol"):
        leave(world, name)
    run(world, at(TODAY, 12, 45))
    leave(world, "carol", 10_000)
    suspend(world, BOND)
    run(world, at(TODAY, 13, 1))
    statuses = [row_of(world, each.id).status for each in (payout, funding)]
    assert (statuses, world.free("carol", CASH)) == ([ContractStatus.DEFAULTED, ContractStatus.LATE], 10_000)


def test_a_joint_payment_includes_the_penalty():
    """Bob's late repayment and Alice's late payout of 80.00 are set off. Each is a day late."""
    world = market()
    old = late_loan(world, **COSTLY)
    new = sign(world, bullet(initialExchangeDate=on(1, "22:30"), maturityDate=on(9), notionalPrincipal="80", **COSTLY))
    leave(world, "alice")
    run(world, at(TODAY + 2, 0, 45))
    leave(world, "bob", 2_020)
    run(world, at(TODAY + 2, 1, 1))
    assert [row_of(world, each).status for each in (old, new)] == [ContractStatus.ENDED, ContractStatus.RUNNING]
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (2_020, 0)


# Signing, exercising and publishing


@pytest.mark.parametrize(
    ("terms", "rule"),
    [
        ({"statusDate": on(-2), "initialExchangeDate": on(0)}, ""),
        ({"statusDate": on(-2), "initialExchangeDate": on(-1)}, "statusDate: something was due before today"),
        ({"initialExchangeDate": on(-2), "maturityDate": on(-1)}, "nothing is due"),
        ({"gracePeriod": None}, "gracePeriod is missing: how long may a payer be short?"),
    ],
)
def test_a_new_contract_has_its_first_event_today_or_later(terms, rule):
    assert market().judged(agreed(**bullet(**terms)), "alice", "bob")[::2] == ("bad_contract" if rule else "ok", rule)


@pytest.mark.parametrize(
    ("days", "rule"),
    [
        (998, ""),
        (999, "1,001 events are more than 1,000"),
        (1_000, "1,002 events are more than 1,000"),
        (1_002, "1,002 events are more than 1,000"),
    ],
)
def test_a_contract_has_at_most_1000_events(days, rule):
    """A daily coupon, the payout and the repayment. The longest loan is refused by its cycle alone."""
    daily = {"cycleAnchorDateOfInterestPayment": on(1), "cycleOfInterestPayment": "P1D", "maturityDate": on(days)}
    assert market().judged(agreed(**bullet(**daily)), "alice", "bob")[::2] == ("bad_contract" if rule else "ok", rule)


@pytest.mark.parametrize(("hour", "rule"), [(13, "nothing was lent or bought yet"), (14, "")])
def test_on_its_purchase_date_an_option_is_exercised_only_from_the_settlement_time_on(hour, rule):
    world = market()
    world.do(calendar(), "operator")
    exercise = ExerciseContract(sign(world, option(optionExerciseType="A", calendar="TARGET")), ALICE)
    assert world.judged(exercise, "alice", at_ms=at(TODAY + 1, hour))[2] == rule


@pytest.mark.parametrize("end", ["by agreement", "by delivery"])
def test_a_forward_uses_its_sellers_credit_line_until_it_ends(end):
    world = market()
    world.do(SetLimit(account("broker"), account("bob"), LimitKind.CREDIT, BOND, 20), "broker", "bob")
    identifier = sign(world, forward(maturityDate=on(1)))
    world.refuse("over_limit", agreed(**forward(notionalPrincipal="1")), "alice", "bob")
    if end == "by agreement":
        world.do(EndContract(identifier), "alice", "bob")
    finish(world, identifier)
    sign(world, forward(statusDate=on(1)))


@pytest.mark.parametrize(("due", "rule"), [(2, "ex-dividend, but due by the record date: use an instruction"), (3, "")])
def test_a_forward_that_is_agreed_ex_dividend_is_due_after_the_record_date(due, rule):
    world = market()
    announced(
        world, kind=ActionKind.DIVIDEND, asset=SHARE, ex_day=TODAY + 1, record_day=TODAY + 2, payment_day=TODAY + 3
    )
    run(world, at(TODAY + 1, 9))
    terms = forward(currency=asset_text(SHARE), maturityDate=on(due))
    assert world.judged(agreed(**terms), "alice", "bob")[2] == rule


@pytest.mark.parametrize(
    ("time_ms", "rule"), [(at(TODAY + 2) - 1, ""), (at(TODAY + 2), "its maturity date has passed")]
)
def test_an_option_is_exercised_until_the_end_of_its_maturity_date(time_ms, rule):
    """The market is stopped, so the option's expiry has not run."""
    world = market()
    identifier = sign(world, option(optionExerciseType="A", maturityDate=on(1), **NO_PREMIUM))
    stopped(world, at(TODAY + 2, 1), at(TODAY, 23))
    assert world.judged(ExerciseContract(identifier, ALICE), "alice", at_ms=time_ms)[2] == rule


@pytest.mark.parametrize(
    ("name", "currency"),
    [("MARK", ""), (asset_text(BOND), "CNY"), (f"{asset_text(BOND)}/{MONEY}", "CNY"), (f"{MONEY}/USD@ICBC", "USD")],
)
def test_a_published_price_is_listed_with_its_currency(name, currency):
    world = market()
    quote(world, {name: "2"})
    [line] = told(world, PublishedValues, "published_values", AUDITOR, name, b"").lines
    assert (line.name, line.day, line.value, line.currency) == (name, TODAY, "2", currency)
