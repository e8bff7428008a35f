"""The deadlines of late repos, and the limits of a close-out (docs/market/repos.md).

The market opens at 8:00, settles at 14:00 and cuts off at 16:00. Day 0 is a Monday, and the repo ends on Thursday.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.repo.rows import require_repo
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.repos import (
    ChangeRepoRate,
    CloseOutRepos,
    IncomeTo,
    MoveRepoMargin,
    Obtained,
    PairOffRepos,
    RollRepo,
)
from tests.market.features.corporate_actions.servicing import announced, fund, gains, money_of
from tests.market.features.instruments.suspensions import suspend
from tests.market.features.repo.repos import (
    ALICE,
    BOB,
    BOTH,
    CLOSE_OUT,
    DAILY,
    DAVE,
    PLEDGE,
    PLEDGED_REPO,
    TERMS,
    TITLE,
    agreement,
    called,
    line,
    publish,
    repo,
    spend,
    started,
    until,
)
from tests.market.features.repo.repos import world as world
from tests.market.features.settlement.charging import owed
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import HOUR_MS, TODAY, at


def cut_off(day):
    return at(TODAY + day, 16, ms=999)


def row(world, identifier):
    return require_repo(world.books, identifier)


def ending_today(world, kind=TITLE, **terms):
    """Return a repo that ends on Tuesday. It is 13:00 on that day."""
    identifier = started(world, kind, end_day=TODAY + 1, **terms)
    until(world, 1, 13)
    return identifier


@pytest.mark.parametrize(
    ("grace_days", "entered_ms", "deadline_ms"),
    [
        (0, at(TODAY, 14), cut_off(0)),
        (0, cut_off(0) - HOUR_MS, cut_off(0)),
        (0, at(TODAY, 15, 30), at(TODAY, 16, 30)),
        (1, at(TODAY, 15, 30), cut_off(1)),
        (5, at(TODAY, 14), cut_off(7)),
    ],
)
def test_a_deadline_is_a_cut_off_but_at_least_an_hour_away(world, grace_days, entered_ms, deadline_ms):
    world.do([replace(TERMS, grace_days=grace_days), Transfer(BOB, DAVE, CASH, 50_000)], *BOTH)
    world.do(made := repo(end_day=0), *BOTH, at_ms=entered_ms)
    world.wait_until(entered_ms)
    assert row(world, made.id).delay.deadline_ms == deadline_ms


@pytest.mark.parametrize(
    ("grace_days", "tried_ms", "next_ms"),
    [
        (1, at(TODAY, 14), at(TODAY, 15)),
        (1, cut_off(0) - HOUR_MS, cut_off(0)),
        (1, cut_off(0) - HOUR_MS + 1, at(TODAY + 1, 8)),
        (0, at(TODAY, 15, 30), at(TODAY, 16, 30)),
    ],
)
def test_a_failed_step_is_retried_hourly_while_the_market_is_open(world, grace_days, tried_ms, next_ms):
    world.do([replace(TERMS, grace_days=grace_days), Transfer(BOB, DAVE, CASH, 50_000)], *BOTH)
    world.do(made := repo(), *BOTH, at_ms=tried_ms)
    world.wait_until(tried_ms)
    assert row(world, made.id).next_ms == next_ms


@pytest.mark.parametrize(("ms", "expected"), [(-1, "bad_repo"), (0, "ok")])
def test_a_default_begins_at_the_deadline(world, ms, expected):
    world.do(replace(TERMS, grace_days=0), *BOTH)
    ending_today(world)
    spend(world)
    run(world, cut_off(1) - 2)
    assert world.judged(CLOSE_OUT, "bob", at_ms=cut_off(1) + ms)[0] == expected


def test_an_overdue_end_is_retried_once_a_business_day_and_its_payment_ends_the_default(world):
    world.do(replace(TERMS, grace_days=0), *BOTH)
    identifier = ending_today(world)
    spend(world)
    until(world, 1, 17)
    assert row(world, identifier).next_ms == at(TODAY + 2, 14)
    world.do(Issue(CASH, ALICE, 9_000), "icbc")
    until(world, 2)
    assert (line(world, identifier).status, world.judged(CLOSE_OUT, "bob")[0]) == ("ended", "bad_repo")


@pytest.mark.parametrize(("second", "asset", "deadline"), [("alice", SHARE, 2), ("bob", BOND, 3)])
def test_a_side_that_becomes_short_gets_the_whole_grace_period(world, second, asset, deadline):
    identifier = ending_today(world)
    spend(world)
    until(world, 1, 17)
    spend(world, second, asset)
    until(world, 2, 8)
    assert row(world, identifier).delay.deadline_ms == cut_off(deadline)


def test_a_seller_pays_no_interest_for_the_days_on_which_the_buyer_was_short(world):
    """The buyer is short from Tuesday to Thursday morning, and then the seller until Friday."""
    world.do(replace(TERMS, grace_days=5), *BOTH)
    ending_today(world, rate=DAILY)
    spend(world, "bob", BOND)
    until(world, 3, 7)
    world.do([Transfer(DAVE, BOB, BOND, 100), Transfer(ALICE, DAVE, CASH, 59_000)], "dave", "alice")
    until(world, 4, 7)
    world.do(Transfer(DAVE, ALICE, CASH, 59_000), "dave")
    until(world, 4, 8)
    assert world.free("bob", CASH) == 50_000 + 2 * 9


def test_nobody_is_short_while_the_collateral_is_suspended(world):
    identifier = ending_today(world, rate=DAILY)
    spend(world)
    suspend(world, BOND)
    until(world, 2, 17)
    assert (row(world, identifier).delay.short, line(world, identifier).repurchase_price) == ((), 9_009)
    assert world.judged(CLOSE_OUT, "bob")[0] == "bad_repo"


def test_an_outage_postpones_the_deadline_and_bears_no_interest(world):
    identifier = ending_today(world, rate=DAILY)
    spend(world)
    until(world, 1)
    world.wait_until(at(TODAY + 3, 15))  # The retry was due on Tuesday at 15:00.
    assert row(world, identifier).delay.deadline_ms == cut_off(4)
    assert line(world, identifier).repurchase_price == 9_009


@pytest.mark.parametrize(("funded_on", "status"), [(1, "running"), (2, "cancelled")])
def test_a_late_start_settles_until_the_end_date(world, funded_on, status):
    world.do(replace(TERMS, grace_days=5), *BOTH)
    spend(world, "bob")
    identifier = started(world, end_day=TODAY + 1, rate=DAILY)
    until(world, funded_on, 7)
    world.do(Issue(CASH, BOB, 9_000), "icbc")
    until(world, funded_on, 8)
    assert line(world, identifier).status == status


def test_a_late_start_bears_interest_from_the_day_on_which_it_settles(world):
    spend(world, "bob")
    started(world, rate=DAILY)
    until(world, 1, 7)
    world.do(Issue(CASH, BOB, 9_000), "icbc")
    until(world, 3)
    assert world.free("bob", CASH) == 9_000 + 2 * 9


def test_a_closed_end_date_bears_interest(world):
    started(world, rate=DAILY, end_day=TODAY + 4)
    world.do(CloseDay(account("operator"), "TARGET", TODAY + 4, "typhoon"), "operator")
    until(world, 7)
    assert world.free("bob", CASH) == 50_000 + 7 * 9


@pytest.mark.parametrize(("roll_to", "interest"), [(2, 3 * 9), (4, 4 * 9)])
def test_a_late_roll_charges_each_day_once(world, roll_to, interest):
    """The interest of the roll is due on Tuesday, and paid on Thursday."""
    world.do(replace(TERMS, grace_days=5), *BOTH)
    world.do(RollRepo(ending_today(world, rate=DAILY), TODAY + roll_to), *BOTH)
    spend(world)
    until(world, 3, 7)
    world.do(Issue(CASH, ALICE, 10_000), "icbc")
    until(world, 4)
    assert (world.free("bob", CASH), world.free("alice", BOND)) == (50_000 + interest, 1_000)


def test_an_end_settles_alone_once_its_paired_start_has_lapsed(world):
    world.do(replace(TERMS, grace_days=0), *BOTH)
    ending = ending_today(world)
    world.do([starting := repo(units=1_001), PairOffRepos(ending, starting.id)], *BOTH)
    until(world, 2)
    assert [line(world, each).status for each in (ending, starting.id)] == ["ended", "cancelled"]
    assert (world.free("alice", BOND), world.free("alice", CASH)) == (1_000, 50_000)


def test_a_new_pairing_drops_the_earlier_one(world):
    """Only the first repo can settle alone."""
    first, second, third = repo(), repo(units=2_000), repo(units=3_000)
    world.do([first, second, third], *BOTH)
    world.do([PairOffRepos(first.id, second.id), PairOffRepos(second.id, third.id)], *BOTH)
    until(world, 0)
    assert [line(world, each.id).status for each in (first, second, third)] == ["running", "pending", "pending"]


def test_a_change_of_rate_does_not_wait_for_a_paired_repo(world):
    changed = started(world)
    world.do([ChangeRepoRate(changed, DAILY, TODAY + 1), failing := repo(units=2_000, start_day=TODAY + 1)], *BOTH)
    world.do(PairOffRepos(changed, failing.id), *BOTH)
    until(world, 1)
    assert [line(world, each).status for each in (changed, failing.id)] == ["replaced", "pending"]


@pytest.mark.parametrize(("hour", "amount"), [(13, 0), (14, 1_800)])
def test_a_change_before_the_settlement_time_makes_no_call(world, hour, amount):
    started(world)
    publish(world, 1, "0.8")
    world.do(MoveRepoMargin(BOB, ALICE, CASH, CASH, 1), "bob", at_ms=at(TODAY + 1, 12))
    run(world, at(TODAY + 1, hour))
    assert agreement(world).called == amount


@pytest.mark.parametrize(("day", "amount"), [(5, 0), (7, 1_800)], ids=["Saturday", "Monday"])
def test_only_a_business_day_makes_a_call(world, day, amount):
    started(world, end_day=0)
    publish(world, 5, "0.8")
    until(world, day)
    assert agreement(world).called == amount


@pytest.mark.parametrize(("free", "pledged", "expected"), [(1_799, 0, "ok"), (1_800, 1_800, "bad_repo")])
def test_a_call_is_a_default_unless_free_money_meets_all_of_it(world, free, pledged, expected):
    called(world)
    world.do(Transfer(ALICE, DAVE, CASH, 59_000 - free), "alice")
    run(world, cut_off(2))
    assert (world.holding("alice", CASH).locked, world.judged(CLOSE_OUT, "bob")[0]) == (pledged, expected)


@pytest.mark.parametrize(("threshold", "expected"), [(89, "ok"), (90, "bad_repo")])
def test_a_recovered_price_ends_a_default_once_the_shortfall_is_within_the_threshold(world, threshold, expected):
    world.do(replace(TERMS, threshold=threshold), *BOTH)
    called(world)
    spend(world)
    until(world, 2, 17)
    publish(world, 2, "0.99")
    assert world.judged(CLOSE_OUT, "bob")[0] == expected


def defaulted(world, kind=PLEDGED_REPO, late="alice", asset=CASH):
    world.do(replace(TERMS, grace_days=0), *BOTH)
    identifier = ending_today(world, kind)
    spend(world, late, asset)
    until(world, 1, 17)
    return identifier


@pytest.mark.parametrize(
    ("asset", "price", "expected"),
    [
        (BOND, "0.9499", "bad_repo"),
        (BOND, "0.95", "ok"),
        (BOND, "1.05", "ok"),
        (BOND, "1.0501", "bad_repo"),
        (CASH, "1", "bad_repo"),
    ],
)
def test_a_price_obtained_is_within_the_tolerance(world, asset, price, expected):
    defaulted(world)
    assert world.judged(replace(CLOSE_OUT, prices=(Obtained(asset, price),)), "bob")[0] == expected


@pytest.mark.parametrize(
    ("price", "taken", "change", "debts"),
    [
        ("0", 0, 0, [(ALICE, BOB, 9_000)]),
        ("0.89", 100, 0, [(ALICE, BOB, 100)]),
        ("0.9", 100, 0, []),
        ("0.91", 99, 9, []),
        ("2", 45, 0, []),
    ],
)
def test_a_close_out_takes_the_fewest_pledged_units_that_pay_the_debt(world, price, taken, change, debts):
    started(world, PLEDGED_REPO)
    spend(world)
    world.do(replace(CLOSE_OUT, agreed=True, prices=(Obtained(BOND, price),)), *BOTH)
    until(world, 0, 15)
    assert (world.free("bob", BOND) - 1_000, world.free("alice", BOND)) == (taken, 1_000 - taken)
    assert (world.free("alice", CASH), owed(world)) == (change, debts)


@pytest.mark.parametrize(("free", "taken"), [(8_999, 90), (9_000, 0)])
def test_a_closing_debtor_keeps_its_collateral_if_it_can_pay(world, free, taken):
    started(world, PLEDGED_REPO)
    world.do(Transfer(ALICE, DAVE, CASH, 59_000 - free), "alice")
    world.do(CloseOutRepos(ALICE, BOB, CASH, agreed=True), *BOTH)
    assert (world.free("bob", BOND), world.free("alice", CASH)) == (1_000 + taken, free if taken else 0)


def test_a_close_out_takes_money_before_other_margin_and_releases_the_creditors(world):
    started(world, PLEDGED_REPO)
    pledges = [(ALICE, BOB, CASH, SHARE, 40), (ALICE, BOB, CASH, CASH, 3_000), (BOB, ALICE, CASH, BOND, 5)]
    world.do([MoveRepoMargin(*each) for each in pledges], *BOTH)
    world.do(replace(CLOSE_OUT, agreed=True), *BOTH)
    assert [world.free("bob", asset) for asset in (CASH, SHARE, BOND)] == [41_000 + 3_000, 30, 1_000]
    assert [world.free("alice", asset) for asset in (SHARE, BOND)] == [970, 1_000]


@pytest.mark.parametrize("end_day", [0, TODAY + 3], ids=["open", "fixed"])
def test_a_close_out_ends_a_repo_today(world, end_day):
    identifier = started(world, end_day=end_day, rate=DAILY)
    until(world, 2, 9)
    world.do(replace(CLOSE_OUT, agreed=True), *BOTH)
    assert (line(world, identifier).end_day, agreement(world).net_sum) == (TODAY + 2, 10_000 - 9_018)


def test_a_closed_out_agreement_can_be_made_again(world):
    started(world)
    world.do(replace(CLOSE_OUT, agreed=True), *BOTH)
    assert [world.judged(each, *BOTH)[0] for each in (repo(), TERMS, repo())] == ["bad_repo", "ok", "ok"]


@pytest.mark.parametrize(
    ("kind", "income", "start", "end", "passed"),
    [
        (TITLE, IncomeTo.SELLER, 0, 1, 0),
        (TITLE, IncomeTo.SELLER, 1, 2, 0),
        (TITLE, IncomeTo.SELLER, 2, 3, 0),
        (PLEDGE, IncomeTo.BUYER, 0, 1, 0),
        (PLEDGE, IncomeTo.BUYER, 1, 2, 1_500),
        (PLEDGE, IncomeTo.BUYER, 2, 3, 0),
    ],
)
def test_income_follows_the_record_dates_within_the_term(world, kind, income, start, end, passed):
    """The record date is Tuesday. Under a transfer of title the seller gets the income either way."""
    world.do(repo(kind, income=income, start_day=TODAY + start, end_day=TODAY + end), *BOTH)
    before = money_of(world)
    fund(world, announced(world, record_day=TODAY + 1, payment_day=TODAY + 2))
    until(world, 3)
    to_bob = passed + (9_000 if kind is PLEDGE else 0)
    assert gains(world, before) == {"alice": 15_000 - to_bob, "bob": 15_000 + to_bob}


@pytest.mark.parametrize(
    ("price_day", "bonds_value"), [(0, 10_000 - 1_500), (1, 10_000)], ids=["price with the coupon", "price without it"]
)
def test_a_buyer_that_does_not_pass_on_income_defaults(world, price_day, bonds_value):
    """Monday is the record date. Its price still includes the coupon, which must not count twice."""
    world.do(replace(TERMS, grace_days=0, threshold=10_000), *BOTH)
    started(world, end_day=0)
    world.do([Transfer(BOB, DAVE, BOND, 1_100), Transfer(BOB, DAVE, CASH, 41_000)], "bob")
    fund(world, announced(world, calendar="TARGET"))
    closing = CloseOutRepos(ALICE, BOB, CASH)
    until(world, 1, 15)
    assert world.judged(closing, "alice")[0] == "bad_repo"
    until(world, 1, 17)
    if price_day:
        publish(world, price_day, "1")
    world.do(closing, "alice")
    assert (agreement(world).debtor, agreement(world).net_sum) == (BOB, bonds_value + 1_500 - 9_000)


@pytest.mark.parametrize(("rules", "short"), [({"countries": ("DE",)}, (BOB,)), ({"most_holders": 2}, ())])
def test_a_buyer_that_may_not_hold_the_collateral_is_short_only_if_it_is_ineligible(world, rules, short):
    world.do(made := repo(asset=SHARE), *BOTH)
    world.do(SetHolderRules(account("csdc"), SHARE, **rules), "csdc")
    until(world, 0)
    assert (world.free("bob", SHARE), row(world, made.id).delay.short) == (0, short)
