"""The limits of repo operations: cases at, just before and just after each (docs/market/repos.md).

It is Monday. Alice sells 100 bonds at 1.00, less a haircut of 10 %, to Bob for 90.00 until Thursday.
"""

from dataclasses import replace

import pytest

from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.repos import (
    Adjusted,
    ChangeRepoRate,
    DeliverRepoPart,
    EndRepo,
    MoveRepoMargin,
    NovateRepo,
    PairOffRepos,
    RepriceRepo,
    RollRepo,
    SubstituteRepo,
)
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.text.rates import read_rate
from tests.market.authority import by_authority, release
from tests.market.features.repo.repos import (
    ALICE,
    BOB,
    BOTH,
    CAROL,
    CLOSE_OUT,
    DAILY,
    DAVE,
    ELIGIBLE,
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
from tests.market.features.settlement.denials import deny
from tests.market.market_world import BOND, BOND_ACROSS, CASH, SHARE, account
from tests.market.trading import TODAY, at, salt

ALL_THREE = *BOTH, "carol"
WITH_CAROL = [replace(TERMS, other=CAROL), replace(TERMS, by=CAROL)]
"""Carol's agreements with both sides, as their central counterparty."""


def verdict(world, operation, *signers, at_ms=None):
    return world.judged(operation, *(signers or BOTH), at_ms=at_ms)[0]


def entered(world, kind=TITLE, **terms):
    world.do(made := repo(kind, **terms), *BOTH)
    return made.id


def margin(amount, asset=CASH, by=ALICE, withdraw=False):
    return MoveRepoMargin(by, BOB if by == ALICE else ALICE, CASH, asset, amount, withdraw)


def with_haircut(rate):
    return {"eligible": (Eligible(BOND, read_rate(rate)),)}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        (with_haircut("-0.01%"), "bad_repo"),
        (with_haircut("0%"), "ok"),
        (with_haircut("99.99%"), "ok"),
        (with_haircut("100%"), "bad_repo"),
        ({"price_tolerance": read_rate("-0.01%")}, "bad_repo"),
        ({"price_tolerance": read_rate("99.99%")}, "ok"),
        ({"price_tolerance": read_rate("100%")}, "bad_repo"),
        ({"year_days": 360}, "ok"),
        ({"year_days": 364}, "bad_repo"),
        ({"eligible": (Eligible(CASH, read_rate("0%")),)}, "bad_repo"),
        ({"other": ALICE}, "same_account"),
        ({"publishers": (bytes(32),)}, "unknown_account"),
        ({"calendar": "NONE"}, "unknown_calendar"),
        ({"money": BOND_ACROSS}, "wrong_money"),
        ({"money": asset_id("EUR@ICBC")}, "unknown_asset"),
    ],
)
def test_the_terms_of_an_agreement(world, changes, expected):
    assert verdict(world, replace(TERMS, **changes)) == expected


@pytest.mark.parametrize(("pledged", "expected"), [(CASH, "ok"), (SHARE, "bad_repo")])
def test_an_amendment_keeps_pledged_margin_eligible(world, pledged, expected):
    started(world)
    world.do(margin(1, pledged), "alice")
    assert verdict(world, replace(TERMS, eligible=ELIGIBLE[:1])) == expected


@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        ({"cash": 9_000}, "ok"),
        ({"cash": 9_001}, "margin_short"),
        ({"units": 0, "cash": 1}, "zero_amount"),
        ({"units": 64, "largest_piece": 1}, "ok"),
        ({"units": 65, "largest_piece": 1}, "bad_repo"),
        ({"start_day": TODAY - 3}, "bad_repo"),
        ({"start_day": TODAY + 2}, "ok"),
        ({"start_day": TODAY + 3}, "bad_repo"),
        ({"start_day": TODAY + 4, "end_day": 0}, "ok"),
        ({"start_day": TODAY + 5, "end_day": 0}, "bad_repo"),
    ],
)
def test_the_terms_of_a_new_repo(world, terms, expected):
    assert verdict(world, repo(**terms)) == expected


@pytest.mark.parametrize(("days", "expected"), [(36_525, "ok"), (36_526, "bad_repo")])
def test_a_repo_ends_within_100_years(world, days, expected):
    world.do(replace(TERMS, calendar=""), *BOTH)
    assert verdict(world, repo(end_day=TODAY + days)) == expected


@pytest.mark.parametrize(("ms", "expected"), [(999, "ok"), (1_000, "bad_repo")])
def test_a_repo_starts_today_until_the_cut_off(world, ms, expected):
    assert verdict(world, repo(), at_ms=at(TODAY, 16, ms=ms)) == expected


@pytest.mark.parametrize(("day", "expected"), [(30, "ok"), (31, "stale_price")])
def test_a_price_is_fresh_for_the_agreed_days(world, day, expected):
    assert verdict(world, repo(end_day=0), at_ms=at(TODAY + day, 9)) == expected


def test_worthless_collateral_buys_no_cash(world):
    publish(world, 1, "0.001")
    assert verdict(world, repo(units=1), at_ms=at(TODAY + 1, 9)) == "zero_amount"


def test_a_salt_opens_one_repo(world):
    world.do(made := repo(), *BOTH)
    assert verdict(world, replace(made, units=50)) == "identifier_used"


OPERATIONS = {
    "agree": lambda first, second: TERMS,
    "open": lambda first, second: repo(),
    "reprice": lambda first, second: RepriceRepo(first),
    "substitute": lambda first, second: SubstituteRepo(first, SHARE),
    "change rate": lambda first, second: ChangeRepoRate(first, DAILY, TODAY + 1),
    "roll": lambda first, second: RollRepo(first, TODAY + 4),
    "end": lambda first, second: EndRepo(first, TODAY + 1),
    "deliver part": lambda first, second: DeliverRepoPart(first, salt(), BOND, 1),
    "pair off": PairOffRepos,
    "novate": lambda first, second: NovateRepo(first, CAROL),
    "close out": lambda first, second: replace(CLOSE_OUT, agreed=True),
}


@pytest.mark.parametrize(
    ("name", "barred"), [*((name, side) for name in OPERATIONS for side in BOTH), ("novate", "carol")]
)
def test_each_signer_needs_the_permission(world, name, barred):
    world.do([*WITH_CAROL, first := repo(), second := repo()], *ALL_THREE)
    operation = OPERATIONS[name](first.id, second.id)
    deny(world, barred, type(operation))
    world.refuse("not_permitted", operation, *ALL_THREE, rule="denied")


@pytest.mark.parametrize(("barred", "expected"), [("alice", "not_permitted"), ("bob", "ok")])
def test_a_side_that_acts_alone_needs_only_its_own_permission(world, barred, expected):
    identifier = entered(world, end_day=0)
    deny(world, barred, MoveRepoMargin, EndRepo)
    assert [verdict(world, each, "alice") for each in (margin(1), EndRepo(identifier, by=ALICE))] == [expected] * 2


@pytest.mark.parametrize(("units", "expected"), [(150, "ok"), (151, "not_permitted")])
def test_the_permitted_size_counts_the_new_collateral(world, units, expected):
    identifier = entered(world)
    deny(world, "alice", SubstituteRepo, above=150)
    assert verdict(world, SubstituteRepo(identifier, SHARE, units)) == expected


def test_a_bar_on_opening_also_stops_new_collateral_a_roll_and_a_novation(world):
    world.do([*WITH_CAROL, made := repo()], *ALL_THREE)
    deny(world, "bob", type(made))
    events = SubstituteRepo(made.id, SHARE), RollRepo(made.id, TODAY + 4), NovateRepo(made.id, CAROL)
    assert [verdict(world, each, *ALL_THREE) for each in events] == ["not_permitted"] * 3


def test_the_secured_side_must_be_able_to_hold_the_collateral(world):
    """Only Alice and Carol hold shares."""
    identifier = started(world, PLEDGED_REPO)
    world.do(SetHolderRules(account("csdc"), SHARE, most_holders=2), "csdc")
    offers = repo(PLEDGED_REPO, asset=SHARE), SubstituteRepo(identifier, SHARE), margin(1, SHARE)
    assert [verdict(world, each) for each in offers] == ["holder_limit"] * 3


@pytest.mark.parametrize(
    ("kind", "limit", "expected"), [(TITLE, 99, "over_limit"), (TITLE, 100, "ok"), (PLEDGE, 0, "ok")]
)
def test_only_a_transfer_of_title_uses_the_sellers_credit(world, kind, limit, expected):
    world.do(SetLimit(account("broker"), ALICE, LimitKind.CREDIT, BOND, limit), "broker", "alice")
    assert verdict(world, repo(kind)) == expected


def test_a_pending_repo_keeps_its_credit_until_it_starts(world):
    world.do(SetLimit(account("broker"), BOB, LimitKind.CREDIT, CASH, 9_000), "broker", "bob")
    identifier = entered(world)
    assert verdict(world, repo(cash=1)) == "over_limit"
    assert verdict(world, RollRepo(identifier, TODAY + 4)) == "ok"
    until(world, 0)
    assert verdict(world, repo()) == "ok"


@pytest.mark.parametrize(
    ("operation", "expected"),
    [
        (margin(0), "zero_amount"),
        (margin(59_000), "ok"),
        (margin(59_001), "insufficient_free"),
        (margin(1, BOND_ACROSS), "bad_repo"),
        (margin(1, withdraw=True), "insufficient_encumbered"),
    ],
)
def test_the_margin_that_can_be_moved(world, operation, expected):
    started(world)
    assert verdict(world, operation, "alice") == expected


def test_margin_needs_open_business(world):
    world.refuse("bad_repo", margin(1), "alice", rule="nothing is open under the agreement")


@pytest.mark.parametrize(
    ("by", "amount", "expected"), [(ALICE, 200, "ok"), (ALICE, 201, "margin_short"), (BOB, 2_000, "ok")]
)
def test_only_the_debtor_must_leave_its_margin(world, by, amount, expected):
    called(world)
    world.do([margin(2_000), margin(2_000, by=BOB)], *BOTH)
    assert verdict(world, margin(amount, by=by, withdraw=True)) == expected


def test_the_creditor_withdraws_its_margin_while_the_debtor_is_short(world):
    called(world)
    world.do([margin(500, by=BOB), margin(500, by=BOB, withdraw=True)], "bob")
    assert agreement(world).called == 1_800


@pytest.mark.parametrize(
    ("kind", "start_day", "by", "expected"),
    [(TITLE, 0, BOB, "stale_price"), (TITLE, 0, ALICE, "ok"), (PLEDGED_REPO, 0, BOB, "ok"), (TITLE, 2, BOB, "ok")],
    ids=["buyer with title", "seller", "buyer without title", "before the start"],
)
def test_a_buyer_that_owes_securities_withdraws_only_at_a_fresh_price(world, kind, start_day, by, expected):
    world.do(replace(TERMS, greatest_age=0), *BOTH)
    started(world, kind, start_day=TODAY + start_day)
    world.do(margin(1, by=by), *BOTH)
    assert verdict(world, margin(1, by=by, withdraw=True), at_ms=at(TODAY + 1, 9)) == expected


@pytest.mark.parametrize(("cash", "amount"), [(7_300, 0), (7_301, 101)])
def test_a_shortfall_above_the_threshold_is_called_in_full(world, cash, amount):
    """At 0.80 the collateral covers 72.00, and the threshold is 1.00."""
    started(world, cash=cash)
    publish(world, 1, "0.8")
    until(world, 1)
    assert agreement(world).called == amount


@pytest.mark.parametrize(("units", "expected", "amount"), [(123, "margin_short", 1_800), (124, "ok", 0)])
def test_more_collateral_ends_a_call_once_the_rest_is_within_the_threshold(world, units, expected, amount):
    """Each bond covers 0.72, so 123 leave 1.44 and 124 leave 0.72."""
    assert verdict(world, SubstituteRepo(called(world), BOND, units)) == expected
    assert agreement(world).called == amount


@pytest.mark.parametrize("adjust", Adjusted)
def test_repricing_one_of_two_repos_meets_its_part_of_the_call(world, adjust):
    other = started(world, PLEDGED_REPO, end_day=TODAY + 7)
    called(world)
    deadline_ms = agreement(world).deadline_ms
    assert agreement(world).called == 3_600
    world.do(RepriceRepo(other, adjust), *BOTH)
    assert (agreement(world).called, agreement(world).deadline_ms) == (1_800, deadline_ms)


@pytest.mark.parametrize(("threshold", "expected"), [(359, "margin_short"), (360, "ok")])
def test_a_substitution_may_leave_a_shortfall_up_to_the_threshold(world, threshold, expected):
    """54 shares cover 86.40 of 90.00."""
    world.do(replace(TERMS, threshold=threshold), *BOTH)
    assert verdict(world, SubstituteRepo(started(world), SHARE, 54)) == expected


@pytest.mark.parametrize(("units", "expected"), [(49, "margin_short"), (50, "ok")])
def test_before_the_start_new_collateral_covers_the_cash_in_full(world, units, expected):
    world.do(replace(TERMS, threshold=1_000), *BOTH)
    assert verdict(world, SubstituteRepo(entered(world, cash=8_000), SHARE, units)) == expected


def test_a_buyers_shortfall_does_not_stop_a_substitution(world):
    world.do(SubstituteRepo(started(world), SHARE, 100), *BOTH)
    until(world, 0, 15)
    assert (agreement(world).debtor, agreement(world).called) == (BOB, 7_000)


def test_a_repricing_before_the_start_moves_nothing_and_bears_no_early_interest(world):
    identifier = entered(world, start_day=TODAY + 2, rate=DAILY)
    publish(world, 1, "2")
    world.do(RepriceRepo(identifier), *BOTH, at_ms=at(TODAY + 1, 9))
    assert (world.free("alice", CASH), line(world, identifier).repurchase_price) == (50_000, 18_018)


@pytest.mark.parametrize(
    ("kind", "price", "adjust", "expected"),
    [
        (PLEDGE, "1", Adjusted.CASH, "bad_repo"),
        (PLEDGE, "1", Adjusted.COLLATERAL, "ok"),
        (TITLE, "0.0002", Adjusted.CASH, "ok"),
        (TITLE, "0.0001", Adjusted.CASH, "bad_repo"),
        (TITLE, "0", Adjusted.COLLATERAL, "bad_repo"),
        (TITLE, "0.1", Adjusted.COLLATERAL, "ok"),
        (TITLE, "0.0999", Adjusted.COLLATERAL, "insufficient_free"),
    ],
)
def test_the_limits_of_a_repricing(world, kind, price, adjust, expected):
    identifier = started(world, kind, rate=DAILY)
    publish(world, 1, price)
    assert verdict(world, RepriceRepo(identifier, adjust), at_ms=at(TODAY + 1, 9)) == expected


@pytest.mark.parametrize(
    ("price", "frozen", "expected"),
    [("1.01", ALICE, "order_stops"), ("1", ALICE, "ok"), ("0.99", ALICE, "ok"), ("1.01", BOB, "ok")],
)
def test_a_repricing_secures_no_more_with_a_frozen_pledge(world, price, frozen, expected):
    identifier = started(world, PLEDGED_REPO)
    world.do(by_authority(power=Power.FREEZE, account=frozen, asset=BOND), "regulator", "court")
    publish(world, 1, price)
    assert verdict(world, RepriceRepo(identifier), at_ms=at(TODAY + 1, 9)) == expected


@pytest.mark.parametrize(("kind", "expected"), [(TITLE, "order_stops"), (PLEDGED_REPO, "ok")])
def test_a_buyers_frozen_margin_stops_only_a_repo_under_which_it_owes_securities(world, kind, expected):
    identifier = started(world, kind)
    world.do(margin(1, BOND, by=BOB), "bob")
    world.do(order := by_authority(power=Power.FREEZE, account=BOB, asset=BOND), "regulator", "court")
    assert verdict(world, repo(kind, asset=SHARE)) == expected
    assert verdict(world, SubstituteRepo(identifier, BOND, 101)) == expected
    world.do(release(order), "regulator", "court")
    assert verdict(world, repo(kind, asset=SHARE)) == "ok"


@pytest.mark.parametrize(
    ("day", "end_day", "expected"),
    [(0, 3, "bad_repo"), (1, 3, "ok"), (2, 3, "ok"), (3, 3, "bad_repo"), (30, None, "ok")],
)
def test_a_rate_changes_from_the_start_until_before_the_end(world, day, end_day, expected):
    identifier = entered(world, start_day=TODAY + 1, end_day=TODAY + end_day if end_day else 0)
    assert verdict(world, ChangeRepoRate(identifier, DAILY, TODAY + day)) == expected


@pytest.mark.parametrize(
    ("end_day", "day", "expected"), [(TODAY + 3, 3, "bad_repo"), (TODAY + 3, 4, "ok"), (0, 4, "bad_repo")]
)
def test_a_roll_goes_beyond_a_fixed_end(world, end_day, day, expected):
    assert verdict(world, RollRepo(entered(world, end_day=end_day), TODAY + day)) == expected


@pytest.mark.parametrize("rolls_first", [False, True])
def test_a_roll_and_a_change_of_rate_exclude_each_other(world, rolls_first):
    identifier = entered(world)
    events = [ChangeRepoRate(identifier, DAILY, TODAY + 1), RollRepo(identifier, TODAY + 4)]
    assert [verdict(world, each) for each in (events[::-1] if rolls_first else events)] == ["ok", "bad_repo"]


@pytest.mark.parametrize(
    ("day", "expected", "status"),
    [
        (0, "ok", "cancelled"),
        (1, "ok", "cancelled"),
        (2, "ok", "pending"),
        (3, "ok", "pending"),
        (4, "bad_repo", "pending"),
    ],
)
def test_an_end_up_to_the_start_date_cancels_a_repo(world, day, expected, status):
    identifier = entered(world, start_day=TODAY + 1)
    assert (verdict(world, EndRepo(identifier, TODAY + day)), line(world, identifier).status) == (expected, status)


def test_an_end_today_cancels_a_repo_whose_start_is_late(world):
    spend(world, "bob")
    identifier = started(world)
    world.do(EndRepo(identifier), *BOTH, at_ms=at(TODAY + 1, 7))
    assert line(world, identifier).status == "cancelled"


def test_a_repo_that_ends_on_its_first_day_is_repurchased(world):
    world.do(EndRepo(identifier := started(world, rate=DAILY)), *BOTH)
    until(world, 0, 15)
    assert (line(world, identifier).status, world.free("bob", CASH), world.free("bob", BOND)) == (
        "ended",
        50_000,
        1_000,
    )


@pytest.mark.parametrize(("end", "interest", "status"), [(1, 9, "ended"), (2, 9 + 18, "replaced")])
def test_an_early_end_drops_a_change_of_rate_that_it_does_not_pass(world, end, interest, status):
    identifier = started(world, rate=DAILY)
    world.do([ChangeRepoRate(identifier, read_rate("73%"), TODAY + 1), EndRepo(identifier, TODAY + end)], *BOTH)
    until(world, 2)
    assert (world.free("bob", CASH), line(world, identifier).status) == (50_000 + interest, status)


@pytest.mark.parametrize("by", [ALICE, BOB])
def test_a_notice_before_the_start_ends_the_repo_a_day_after_it(world, by):
    identifier = entered(world, start_day=TODAY + 2, end_day=0)
    world.do(EndRepo(identifier, by=by), *BOTH)
    assert (line(world, identifier).status, line(world, identifier).end_day) == ("pending", TODAY + 3)


def test_a_release_names_no_day_and_ends_the_pledge_for_good(world):
    pledge = started(world, PLEDGE)
    assert verdict(world, EndRepo(pledge, TODAY + 1, release=True)) == "bad_repo"
    assert verdict(world, EndRepo(pledge, release=True)) == "ok"
    world.refuse("bad_repo", RepriceRepo(pledge, Adjusted.COLLATERAL), *BOTH, rule="the repo is ended")


@pytest.mark.parametrize(
    ("start_day", "asset", "units", "expected"),
    [
        (0, BOND, 0, "bad_repo"),
        (0, BOND, 1, "ok"),
        (0, BOND, 99, "ok"),
        (0, BOND, 100, "bad_repo"),
        (0, SHARE, 1, "bad_repo"),
        (1, BOND, 1, "bad_repo"),
    ],
)
def test_a_part_is_less_than_all_of_a_delivery_that_is_due(world, start_day, asset, units, expected):
    identifier = entered(world, start_day=TODAY + start_day)
    assert verdict(world, DeliverRepoPart(identifier, salt(), asset, units)) == expected


@pytest.mark.parametrize(
    ("end_day", "event"),
    [
        (0, lambda each: []),
        (TODAY + 1, lambda each: [RollRepo(each, TODAY + 2)]),
        (TODAY + 2, lambda each: [ChangeRepoRate(each, DAILY, TODAY + 1)]),
    ],
    ids=["open", "roll", "change of rate"],
)
def test_a_running_repo_has_no_part_unless_it_ends(world, end_day, event):
    identifier = started(world, end_day=end_day)
    world.do([*event(identifier), margin(1)], *BOTH)
    part = DeliverRepoPart(identifier, salt(), BOND, 1)
    world.refuse("bad_repo", part, *BOTH, rule="no delivery is due", at_ms=at(TODAY + 1, 9))


def test_a_part_of_a_start_may_precede_an_agreed_roll_and_uses_its_salt_up(world):
    identifier = entered(world)
    part = DeliverRepoPart(identifier, salt(), BOND, 40)
    world.do([RollRepo(identifier, TODAY + 4), part, EndRepo(identifier)], *BOTH)
    assert verdict(world, replace(part, units=1)) == "identifier_used"


@pytest.mark.parametrize(
    ("terms", "rule"),
    [
        ({}, ""),
        ({"start_day": TODAY + 1}, "they are not due on the same day"),
        ({"asset": SHARE}, "their securities differ"),
        ({"buyer": CAROL}, "a pair is two repos under one agreement"),
    ],
)
def test_the_repos_of_a_pair_off(world, terms, rule):
    world.do([*WITH_CAROL, one := repo(), other := repo(**terms)], *ALL_THREE)
    assert world.judged(PairOffRepos(one.id, other.id), *ALL_THREE)[2] == rule


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(("is_late", "expected"), [(True, "ok"), (False, "bad_repo")], ids=["late start", "open repo"])
def test_a_late_step_is_due_today_and_an_open_repo_never(world, is_late, expected, order):
    if is_late:
        spend(world, "bob")
    old = started(world, end_day=0)
    until(world, 1, 8)
    pair = old, entered(world, seller=BOB, buyer=ALICE)
    assert verdict(world, PairOffRepos(*pair[::order])) == expected


@pytest.mark.parametrize(
    ("kind", "central", "eligible", "expected"),
    [
        (TITLE, CAROL, ELIGIBLE, "ok"),
        (PLEDGED_REPO, CAROL, ELIGIBLE, "bad_repo"),
        (TITLE, BOB, ELIGIBLE, "bad_repo"),
        (TITLE, DAVE, ELIGIBLE, "unknown_repo"),
        (TITLE, CAROL, ELIGIBLE[1:], "bad_repo"),
    ],
    ids=["sound", "no title", "a side", "no agreement", "not eligible"],
)
def test_the_conditions_of_a_novation(world, kind, central, eligible, expected):
    world.do([WITH_CAROL[0], replace(WITH_CAROL[1], eligible=eligible), made := repo(kind)], *ALL_THREE)
    assert verdict(world, NovateRepo(made.id, central), *ALL_THREE, "dave") == expected


@pytest.mark.parametrize(("has_started", "expected"), [(False, "over_limit"), (True, "ok")])
def test_a_novation_uses_the_central_counterpartys_credit_only_before_the_start(world, has_started, expected):
    world.do([*WITH_CAROL, SetLimit(account("broker"), CAROL, LimitKind.CREDIT, CASH, 0)], *ALL_THREE, "broker")
    identifier = started(world) if has_started else entered(world)
    assert verdict(world, NovateRepo(identifier, CAROL), *ALL_THREE) == expected


@pytest.mark.parametrize(("units", "expected"), [(49, "margin_short"), (50, "ok")])
def test_a_substitution_counts_the_collateral_that_a_second_repo_keeps(world, units, expected):
    """Both repos lend 90.00 against 100 bonds. The threshold is 1.00, and a share counts as 1.60."""
    first = started(world, PLEDGED_REPO)
    started(world, PLEDGED_REPO, units=110, cash=9_000, start_day=TODAY)
    assert verdict(world, SubstituteRepo(first, SHARE, units)) == expected
