"""Penalties and retries in rare combinations (docs/market/settlement-fails.md).

The market settles at 14:00 and cuts off at 16:00. A day late with 2,000 shares at 50.00 costs 10.00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.fails.blame import CoverCheck, CutOffBalance
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, UnpaidPenalties
from p2pledger.market.features.settlement.timing.outages import without_routine_watches
from p2pledger.market.features.settlement.timing.settings import next_attempt_ms
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.primitives.market.calendars import Lateness
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.features.settlement.fails import ALICE, BOB, RULES, mandate, market, price, run, sold
from tests.market.market_world import CASH, SHARE, account, founded
from tests.market.small_market import altered
from tests.market.trading import TODAY, affirm, at, calendar, instruct, leg, settle

OPERATOR = account("operator")
LEGS = leg("alice", "bob", SHARE, 1_000), leg("bob", "alice", CASH, 1)


def cut_off(day=0, ms=0):
    return at(TODAY + day, 16, ms=999 + ms)


def fined(world):
    return [(row.day - TODAY, row.debtor, row.amount) for _, row in world.books.rows(Penalty)]


@pytest.mark.parametrize(("ms", "expected"), [(0, []), (1, [(1, BOB, 250)])])
def test_a_late_match_pays_for_the_first_watched_day_once_its_cut_off_has_passed(ms, expected):
    """The trade was due on Monday, and the rules came on Tuesday. Bob affirms last."""
    world = founded()
    world.do([calendar(late=Lateness.MOVE), price("50")], "operator", "sse")
    world.do(RULES, "operator", at_ms=at(TODAY + 1, 9))
    world.do(made := instruct("alice", LEGS, "bob", calendar="TARGET"), "alice")
    run(world, cut_off(1, ms - 1))
    world.do(affirm(made, "bob"), "bob", at_ms=cut_off(1, ms))
    run(world, at(TODAY + 1, 17))
    assert fined(world) == expected


def test_a_late_trade_that_settles_in_the_transaction_of_its_entry_pays_too():
    world, made = market(), instruct("alice", LEGS, "bob", calendar="TARGET")
    run(world, at(TODAY + 1, 9))
    world.do([made, affirm(made, "bob"), settle(made.id, "bob")], "alice", "bob")
    run(world, at(TODAY + 1, 9, 1))
    assert fined(world) == [(0, BOB, 250)]


@pytest.mark.parametrize(
    ("frozen_ms", "terms", "is_exempt"),
    [
        pytest.param(at(TODAY, 9), {}, True, id="all day"),
        pytest.param(cut_off(), {}, True, id="in the last block"),
        pytest.param(cut_off(ms=1), {}, False, id="after the cut-off"),
        pytest.param(at(TODAY, 9), {"expires_ms": at(TODAY, 15)}, False, id="until 15:00"),
        pytest.param(at(TODAY, 9), {"expires_ms": cut_off(ms=1)}, True, id="until the cut-off has passed"),
        pytest.param(at(TODAY, 9), {"catches_later": False}, False, id="without later credits"),
    ],
)
def test_a_short_seller_is_exempt_only_if_later_credits_are_frozen_at_the_cut_off(frozen_ms, terms, is_exempt):
    world = market()
    sold(world, 2_000, 1)
    run(world, frozen_ms - 1)
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE, **{"catches_later": True} | terms)
    world.do(freeze, "regulator", "court", at_ms=frozen_ms)
    run(world, at(TODAY, 17))
    assert fined(world) == ([] if is_exempt else [(0, ALICE, 1_000)])


@pytest.mark.parametrize(
    ("failed_ms", "day", "expected_ms"),
    [
        pytest.param(at(TODAY, 13, 30), 0, at(TODAY, 14), id="before the settlement time"),
        pytest.param(at(TODAY, 13), 0, at(TODAY, 14), id="two periods before it"),
        pytest.param(at(TODAY, 14), 0, at(TODAY, 14, 30), id="at the settlement time"),
        pytest.param(at(TODAY, 15, 29, 59), 0, at(TODAY, 15, 30), id="before the last retry"),
        pytest.param(at(TODAY, 15, 30), 0, at(TODAY + 1, 14), id="at the last retry"),
        pytest.param(at(TODAY, 14), 1, at(TODAY + 1, 14), id="before its day"),
        pytest.param(at(TODAY + 5, 14), 0, at(TODAY + 7, 14), id="on a Saturday"),
    ],
)
@pytest.mark.parametrize("mode", [None, NettingMode.CASH], ids=["gross", "cash netted"])
def test_retries_count_from_the_settlement_time_and_end_before_the_cut_off(failed_ms, day, expected_ms, mode):
    assert next_attempt(failed_ms, day, mode) == expected_ms


def test_no_retry_closes_a_cycle_of_both_legs():
    assert next_attempt(at(TODAY, 14), 0, NettingMode.BOTH) == at(TODAY + 1, 14)


def next_attempt(failed_ms, day, mode):
    world, netting = founded(), [SetNetting(OPERATOR, "TARGET", mode, (), CASH)] if mode else []
    world.do([calendar(), replace(RULES, retry_minutes=30), *netting], "operator")
    return next_attempt_ms(world.books, require_calendar(world.books, "TARGET"), TODAY + day, failed_ms)


@pytest.mark.parametrize(
    ("other", "stops"), [(DueKind.RECYCLE, True), (DueKind.ASSESS_PENALTIES, True), (DueKind.SETTLE, False)]
)
def test_an_advanced_clock_stops_at_the_cut_off_only_while_a_trade_fails(other, stops):
    watch, task = DueItem(1, DueKind.WATCH_CUT_OFF, bytes(32)), DueItem(2, other, bytes(32))
    assert without_routine_watches([watch, task]) == ([watch, task] if stops else [task])


@pytest.mark.parametrize(
    ("lost", "finding"),
    [
        (Penalty, "a check of cover has no pending penalty"),
        (CoverCheck, "the balances at the cut-off are not those of the checks"),
        (CutOffBalance, "the balances at the cut-off are not those of the checks"),
    ],
)
def test_the_audit_finds_a_lost_row_of_a_short_buyers_penalty(lost, finding):
    world = market()
    sold(world, 1_000, 10**9)
    run(world, at(TODAY, 15))
    [(key, _)] = world.books.rows(lost)
    assert f"settlement: {finding}" in check_invariants(altered(world.version, lost.table, key, None))


@pytest.mark.parametrize(("total", "is_right"), [(999, True), (1_000, False)])
def test_the_audit_adds_up_the_unpaid_part_of_each_penalty(total, is_right):
    world = market()
    world.do(mandate(ALICE, 1), "alice")
    sold(world, 2_000, 1)
    run(world, at(TODAY, 17))
    [(key, _)] = world.books.rows(UnpaidPenalties)
    version = altered(world.version, UnpaidPenalties.table, key, UnpaidPenalties(total.to_bytes(16)).encode())
    assert (check_invariants(version) == []) == is_right
