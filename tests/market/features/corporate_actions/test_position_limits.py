"""Bonus dates, redemptions, claims and seizures at each limit (docs/reference/protocol/corporate-actions.md).

Alice and Carol have 1,000 shares each, and Alice and Bob 1,000 bonds. All three have 500.00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.bonus_issues import pending_bonus
from p2pledger.market.conditions.corporate_actions import ActionStatus, MarketClaim, open_actions_of
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind, WithdrawAction
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.authority import by_authority, release
from tests.market.features.corporate_actions.open_trades import ALICE, BOB, CAROL, DAVE, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    announce,
    carry_out,
    dated,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import AT_PAR, ISSUER, announced, fund, market, row_of
from tests.market.features.parties.customers import BROKER, owned, with_customer
from tests.market.features.settlement.schedule import scheduled
from tests.market.market_world import BOND, CASH, SHARE, founded
from tests.market.trading import TODAY, affirm, at, instruct, leg, lock, settle

BONUS = terms_of(Kind.STOCK_DIVIDEND, outturn(SHARE, 1, 10))
DIVIDEND = {"kind": ActionKind.DIVIDEND, "asset": SHARE, "per": 1, "amount": 3}


def bonus(world, ex_day=2, record_day=3, terms=BONUS):
    return replace(dated(world, terms, record_day), ex_day=TODAY + ex_day)


def verdict(world, operation):
    title, _, rule = world.judged(operation, "issuer", "csdc")
    return rule if title == "bad_action" else title


def sale(world, units=100, buyer="bob", **terms):
    made = instruct("alice", [leg("alice", buyer, SHARE, units), leg(buyer, "alice", CASH, 1)], buyer, **terms)
    world.do([made, affirm(made, buyer)], "alice", buyer)
    return made.id


def debts(world):
    return sorted((row.debtor, row.creditor, row.amount) for _, row in world.books.rows(Obligation) if row.amount)


# The ex-date of a bonus issue


@pytest.mark.parametrize(
    ("terms", "ex_day", "expected", "is_pending"),
    [
        (BONUS, 0, "the ex-date has begun", False),
        (BONUS, 1, "ok", True),
        (BONUS, 3, "ok", True),
        (BONUS, 4, "ok", False),
        (BONUS, 5, "the ex-date is more than a day after the record date", False),
        (MANDATORY["split"], 2, "only a stock dividend has an ex-date", False),
    ],
)
def test_the_ex_date_of_a_bonus_issue_with_the_record_date_3(terms, ex_day, expected, is_pending):
    world = founded()
    assert verdict(world, bonus(world, ex_day, terms=terms)) == expected
    assert (pending_bonus(world.books, SHARE) is not None) == is_pending


@pytest.mark.parametrize(("tender_day", "is_accepted"), [(1, True), (2, False)])
@pytest.mark.parametrize("is_tender_first", [True, False])
def test_another_reorganisation_ends_by_the_ex_date_whichever_is_announced_first(
    is_tender_first, tender_day, is_accepted
):
    world = founded()
    actions = replace(dated(world, VOLUNTARY["tender"], tender_day), salt=bytes(16)), bonus(world)
    first, second = actions if is_tender_first else actions[::-1]
    world.do(first, "issuer", "csdc")
    rule = f"action {first.id.hex()[:8]} must end before the ex-date"
    rule = rule if is_tender_first else f"bonus issue {first.id.hex()[:8]} goes ex first"
    assert verdict(world, second) == ("ok" if is_accepted else rule)


@pytest.mark.parametrize(("withdrawn", "is_pending"), [("tender", True), ("bonus", False)])
def test_only_its_own_withdrawal_ends_an_ex_date(withdrawn, is_pending):
    world = founded()
    actions = {"tender": announce(world, VOLUNTARY["tender"], 1), "bonus": bonus(world)}
    world.do(actions["bonus"], "issuer", "csdc")
    world.do(WithdrawAction(actions[withdrawn].id), "issuer", "csdc")
    assert (pending_bonus(world.books, SHARE) is not None) == is_pending


@pytest.mark.parametrize(
    ("trade_day", "settle_day", "shares"), [(1, 2, 110), (1, 5, 110), (2, 2, 100), (2, 5, 100), (3, 3, 100)]
)
@pytest.mark.parametrize("is_locked", [False, True])
def test_only_a_buyer_before_the_ex_date_gets_the_bonus(trade_day, settle_day, shares, is_locked):
    world = founded()
    world.do(bonus(world), "issuer", "csdc")
    run_to(world, at(TODAY + max(2, trade_day), 9))
    trade = sale(world, trade_day=TODAY + trade_day, settle_day=TODAY + settle_day)
    if is_locked:
        world.do(lock(trade, "alice"), "alice")
    run_to(world, at(TODAY + 6))
    assert (world.free("bob", SHARE), world.free("alice", SHARE)) == (shares, 1_100 - shares)
    assert (debts(world), [*world.books.rows(MarketClaim)]) == ([], [])


def test_the_bonus_on_several_ex_trades_of_two_accounts_is_rounded_once():
    world = founded()
    world.do(bonus(world), "issuer", "csdc")
    run_to(world, at(TODAY + 2, 9))
    for units in 5, 7, 8:
        sale(world, units, trade_day=TODAY + 2, settle_day=TODAY + 2)
    run_to(world, at(TODAY + 6))
    assert (world.free("bob", SHARE), world.free("alice", SHARE)) == (20, 1_080)


@pytest.mark.parametrize(("action", "shares"), [("bonus", 110), ("dividend", 100)])
def test_a_delivery_that_its_receiver_has_not_agreed_to_puts_no_claim_on_it(action, shares):
    world = market()
    if action == "bonus":
        world.do(bonus(world), "issuer", "csdc")
    else:
        fund(world, announced(world, **DIVIDEND, ex_day=TODAY + 2, record_day=TODAY + 3, payment_day=TODAY + 4))
    run_to(world, at(TODAY + 2, 9))
    gift = instruct("alice", [leg("alice", "bob", SHARE, 100)], trade_day=TODAY + 2, settle_day=TODAY + 2)
    world.do([gift, settle(gift.id, "alice")], "alice")
    assert [*world.books.rows(MarketClaim)] == []
    run_to(world, at(TODAY + 5))
    assert (world.free("bob", SHARE), world.free("bob", CASH)) == (shares, 50_000 + 300 * (action == "dividend"))


@pytest.mark.parametrize(("is_withdrawn", "passed_on"), [(False, 300), (True, 0)])
def test_an_ex_dividend_buyer_passes_the_dividend_on_at_its_payment_unless_it_is_withdrawn(is_withdrawn, passed_on):
    world = market()
    fund(world, action := announced(world, **DIVIDEND, ex_day=TODAY + 1, record_day=TODAY + 2, payment_day=TODAY + 4))
    run_to(world, at(TODAY + 1, 9))
    world.do(settle(sale(world, trade_day=TODAY + 1, settle_day=TODAY + 1), "alice"), "alice")
    assert scheduled(world, DueKind.PAY_CLAIMS) == [at(TODAY + 4)]
    if is_withdrawn:
        world.do(WithdrawAction(action.id), "issuer", "csdc")
    run_to(world, at(TODAY + 4, 1))
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (50_001 + 10 * passed_on, 49_999)
    assert ([*world.books.rows(MarketClaim)], scheduled(world, DueKind.PAY_CLAIMS)) == ([], [])


# Payments


@pytest.mark.parametrize(("ms", "is_open"), [(-1, True), (0, False)])
def test_a_paid_action_closes_after_20_business_days(ms, is_open):
    """Without a calendar, every day is a business day."""
    world = market()
    fund(world, action := announced(world))
    run_to(world, at(TODAY + 2))
    assert scheduled(world) == [at(TODAY + 21)]
    world.wait_until(at(TODAY + 21, ms=ms))
    assert list(open_actions_of(world.books, BOND)) == [action.id] * is_open


@pytest.mark.parametrize("per_block", [1, 2, 3, 1_024])
@pytest.mark.parametrize("terms", [{"per": 1, "amount": 10}, AT_PAR], ids=["interest", "redemption"])
def test_each_holder_and_customer_is_paid_once_whatever_the_size_of_a_batch(terms, per_block):
    world = with_customer(market(due_per_block=per_block))
    world.do(Allocate(BROKER, CAROL, b"", BOND, 100), "broker")
    fund(world, action := announced(world, **terms), 24_001)
    run_to(world, at(TODAY + 1, 1))
    assert [world.free(name, CASH) for name in ("alice", "bob", "broker", "issuer")] == [60_000, 60_000, 4_000, 76_000]
    assert (owned(world, CASH), row_of(world, action).status) == (3_000, ActionStatus.PAID)


@pytest.mark.parametrize("subject", [{"account": ALICE}, {"party": CAROL}], ids=["an account", "a customer"])
def test_frozen_bonds_are_redeemed_at_the_first_settlement_time_after_their_release(subject):
    world, freeze = with_customer(market()), by_authority(power=Power.FREEZE, asset=BOND, **subject)
    fund(world, action := announced(world, **AT_PAR), 24_000)
    world.do(freeze, "regulator", "court")
    run_to(world, at(TODAY + 1, 9))
    world.do(release(freeze), "regulator", "court")
    waiting = 10_000 if "account" in subject else 4_000
    assert (row_of(world, action).paid, scheduled(world, DueKind.PAY_HOLDERS)) == (24_000 - waiting, [at(TODAY + 2)])
    run_to(world, at(TODAY + 2, 1))
    assert (row_of(world, action).status, world.free("alice", CASH), owned(world, CASH)) == (
        ActionStatus.PAID, 60_000, 4_000,
    )  # fmt: skip


@pytest.mark.parametrize(("cash", "paid"), [(0, 0), (29_999, 29_999), (30_000, 30_000), (30_001, 30_000)])
def test_after_30_days_the_issuers_free_money_is_shared_and_the_rest_is_owed(cash, paid):
    world = founded()
    action = announced(world)
    if cash:
        world.do(Issue(CASH, ISSUER, cash), "icbc")
    run_to(world, at(TODAY + 31, 1))
    assert (row_of(world, action).status, row_of(world, action).paid) == (ActionStatus.PAID, paid)
    assert (sum(each[2] for each in debts(world)), world.free("issuer", CASH)) == (30_000 - paid, cash - paid)


@pytest.mark.parametrize(("cash", "first", "second"), [(30_000, 30_000, 0), (40_000, 30_000, 10_000)])
def test_a_payment_whose_30_days_end_draws_for_higher_ranking_ones_first(cash, first, second):
    """The amortisation is due a day before the interest."""
    world = founded()
    amortisation = announced(world, kind=ActionKind.AMORTISATION)
    interest = announced(world, payment_day=TODAY + 2)
    world.do(Issue(CASH, ISSUER, cash), "icbc")
    run_to(world, at(TODAY + 31, 1))
    assert (row_of(world, interest).paid, row_of(world, amortisation).paid) == (first, second)


# Seizures in a closed register


def seized_in_grace(terms, **scope):
    """The issuer lacks the outturns, so the late action waits an hour. Meanwhile an order gives Dave 70 shares."""
    world = with_customer(with_outturns(founded()))
    world.do([Issue(SHARE, BROKER, 70), Allocate(BROKER, b"", BOB, SHARE, 70)], "issuer", "broker")
    world.do(Transfer(ISSUER, BOB, NEW_SHARE, 1_000_000), "issuer")
    terms = announce(world, terms)
    world.wait_until(at(TODAY + 1, 9))
    world.do(by_authority(power=Power.FORCED_TRANSFER, quantity=70, target=DAVE, **scope), "regulator", "court")
    world.do(Issue(NEW_SHARE, ISSUER, 10_000), "issuer")
    assert carry_out(world, terms).lapsed == ""
    return world


@pytest.mark.parametrize(
    ("action", "alices", "daves"),
    [(Kind.SPIN_OFF, (930, 2_000), (70, 0)), (Kind.MERGER, (0, 1_860), (0, 140))],
    ids=["spin-off", "merger"],
)
def test_a_seizure_after_the_record_date_takes_the_outturns_of_a_merger_but_not_of_a_spin_off(action, alices, daves):
    world = seized_in_grace(terms_of(action, outturn(NEW_SHARE, 2)), account=ALICE, asset=SHARE)
    held = [(world.free(name, SHARE), world.free(name, NEW_SHARE)) for name in ("alice", "dave")]
    assert (held, debts(world)) == ([alices, daves], [])


def test_a_customer_keeps_the_spin_off_of_shares_that_are_seized_after_the_record_date():
    world = seized_in_grace(terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 2)), account=BROKER, asset=SHARE)
    assert (owned(world, SHARE, BOB), owned(world, NEW_SHARE, BOB), world.free("dave", NEW_SHARE)) == (0, 140, 0)


@pytest.mark.parametrize(("action", "shares"), [("split", 140), ("reverse_split", 10), ("cash_merger", 0)])
def test_a_customers_share_is_converted_apart_from_the_houses_units(action, shares):
    world = with_customer(with_outturns(founded()))
    world.do([Issue(SHARE, BROKER, 77), Allocate(BROKER, b"", CAROL, SHARE, 70)], "issuer", "broker")
    carry_out(world, announce(world, MANDATORY[action]))
    assert (owned(world, SHARE), world.free("broker", SHARE)) == (shares, shares * 11 // 10)
    assert owned(world, CASH) == (0 if shares else 17_500)
