"""Outages, backlogs and expiry at, just before and just after each limit (docs/reference/protocol/settlement.md).

The market settles at 14:00 and cuts off at 16:00. Day 0 is a Monday.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.calendars import calendar_key
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.lifecycle.rejections import Rejection
from p2pledger.market.features.settlement.rows import IsoReason, Processing, Settlement
from p2pledger.market.features.settlement.timing.outages import Outages, Watch
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.credit import ReserveUnits
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, Origin, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.parties import Allocate
from tests.market.features.parties.customers import BROKER, with_customer
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, CSDC, RULES, SSE, price, run, sold
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.features.settlement.sides import correction, sale, with_venue
from tests.market.market_world import BOND, DAY_MS, SHARE, account, founded
from tests.market.trading import MINUTE_MS, TODAY, affirm, at, calendar, dvp, instruct, leg, matched, state

OPERATOR = account("operator")


def cut_off(day=0, minutes=0, ms=0):
    """Return the last millisecond in which a day's trades can settle, or a time relative to it."""
    return at(TODAY + day, 16, minutes, ms=999 + ms)


def market(*, has_rules=True, hours=None, **parameters):
    world = founded(**parameters)
    world.do([calendar(**hours or {}), *[RULES] * has_rules, price("50")], "operator", "sse")
    return world


def lost(world):
    row = world.row(Outages, Outages.key(calendar_key("TARGET"))) or Outages()
    return [(each.first_day - TODAY, each.last_day - TODAY) for each in row.periods]


def lose(world, day):
    run(world, at(TODAY + day, 12))
    world.wait_until(at(TODAY + day, 17))


def fined(world):
    return sorted((row.day - TODAY, row.debtor, row.amount) for _, row in world.books.rows(Penalty))


def checks(world):
    """Return the times of the checks for an outage. Each has one row and one task."""
    times = scheduled(world, DueKind.WATCH_CUT_OFF)
    assert times == sorted(row.due_ms for _, row in world.books.rows(Watch))
    return times


def ending(world, identifier):
    row = state(world, identifier)
    return row.processing, row.reason, row.rule


# The watch


@pytest.mark.parametrize(
    ("set_ms", "first_ms"),
    [
        (cut_off(minutes=-60, ms=-1), cut_off(minutes=-60)),
        (cut_off(minutes=-60), cut_off(minutes=-45)),
        (cut_off(ms=-1), cut_off()),
        (cut_off(), cut_off(ms=1)),
        (cut_off(ms=1), cut_off(1, -60)),
        (cut_off(4, ms=1), cut_off(7, -60)),
    ],
)
def test_new_rules_start_the_watch_of_the_next_cut_off(set_ms, first_ms):
    world = market(has_rules=False)
    world.do(RULES, "operator", at_ms=set_ms)
    assert checks(world) == [first_ms]


def test_an_idle_market_makes_six_blocks_around_a_cut_off():
    world, times = market(), []
    for _ in range(7):
        times += checks(world)
        world.wait_until(times[-1])
    assert times == [*(cut_off(0, each) for each in (-60, -45, -30, -15, 0)), cut_off(ms=1), cut_off(1, -60)]
    assert lost(world) == []


@pytest.mark.parametrize(
    ("back_ms", "periods", "next_ms"),
    [
        (cut_off(0, -45), [], cut_off(0, -30)),
        (cut_off(0, -45, 1), [(0, 0)], cut_off(1, -60)),
        (cut_off(1, -45), [(0, 0)], cut_off(1, -30)),
        (cut_off(1, -45, 1), [(0, 1)], cut_off(1, -30)),
        (cut_off(1, ms=1), [(0, 1)], cut_off(2, -60)),
        (at(TODAY + 7, 9), [(0, 6)], cut_off(7, -60)),
    ],
)
def test_an_outage_loses_its_last_day_only_within_45_minutes_of_the_cut_off(back_ms, periods, next_ms):
    world = market()
    world.wait_until(back_ms)
    assert (lost(world), checks(world)) == (periods, [next_ms])


@pytest.mark.parametrize(("late_ms", "periods"), [(15 * MINUTE_MS, []), (15 * MINUTE_MS + 1, [(0, 0)])])
def test_the_block_after_the_cut_off_looks_back_to_the_cut_off(late_ms, periods):
    world = market()
    run(world, cut_off())
    world.wait_until(cut_off(ms=late_ms))
    assert lost(world) == periods


@pytest.mark.parametrize(
    ("before_ms", "after_ms", "periods"),
    [(MINUTE_MS, 1, [(0, 0)]), (MINUTE_MS - 1, 2, []), (2 * MINUTE_MS, 0, []), (2 * MINUTE_MS, 1, [(0, 0)])],
)
def test_a_short_outage_loses_the_day_if_it_covers_the_last_minute(before_ms, after_ms, periods):
    """A short seller's trade matches in real time, and the next block comes late."""
    world = market(has_rules=False, hours={"real_time": True})
    trade = matched(world, dvp(quantity=1_001), calendar="TARGET", at_ms=cut_off(ms=-before_ms))
    assert state(world, trade).due_ms == cut_off(ms=-before_ms)
    world.wait_until(cut_off(ms=after_ms))
    assert lost(world) == periods


@pytest.mark.parametrize(("days", "periods"), [((0, 1), [(0, 1)]), ((0, 2), [(0, 0), (2, 2)])])
def test_the_outages_of_adjacent_days_are_one(days, periods):
    world = market()
    for day in days:
        lose(world, day)
    assert lost(world) == periods


@pytest.mark.parametrize(("holiday", "periods"), [(0, [(0, 0), (2, 2)]), (1, [(1, 2)])])
def test_a_past_holiday_that_leaves_the_calendar_is_lost_like_an_outage(holiday, periods):
    world = market(hours={"holidays": [TODAY + holiday]})
    lose(world, 2)
    world.do(calendar(), "operator")
    assert lost(world) == periods


def test_a_holiday_before_the_first_rules_is_not_lost():
    world = market(has_rules=False, hours={"holidays": [TODAY]})
    world.do([RULES, calendar()], "operator", at_ms=at(TODAY + 1, 9))
    assert lost(world) == []


@pytest.mark.parametrize(
    ("changed_ms", "new_minute", "periods", "next_ms"),
    [
        pytest.param(at(TODAY, 13, 45, ms=999), 870, [], at(TODAY, 14, ms=999), id="45 minutes are left"),
        pytest.param(at(TODAY, 13, 45, 1), 870, [(0, 0)], at(TODAY, 14, ms=999), id="less is left"),
        pytest.param(cut_off(0, -60, -1), 930, [(0, 0)], cut_off(0, -60), id="it was over an hour away"),
        pytest.param(cut_off(0, -60), 930, [], cut_off(0, -45), id="it was watched already"),
        pytest.param(cut_off(0, -10), 1_080, [], cut_off(0, 60), id="it is put off"),
    ],
)
def test_a_cut_off_that_is_brought_forward_loses_a_day_that_cannot_be_watched(changed_ms, new_minute, periods, next_ms):
    world = market()
    run(world, changed_ms - 1)
    world.do(calendar(cut_off=new_minute), "operator", at_ms=changed_ms)
    assert (lost(world), checks(world)) == (periods, [next_ms])


def test_the_old_check_of_a_cut_off_that_has_moved_into_the_past_finds_no_outage():
    world = market()
    run(world, cut_off(0, -10))
    world.do(calendar(cut_off=930), "operator")
    run(world, at(TODAY, 17))
    assert (lost(world), checks(world)) == ([], [cut_off(1, -90)])


@pytest.mark.parametrize(("ms", "expected"), [(0, [(0, BOB, 250)]), (1, [])])
def test_a_late_match_pays_for_a_day_only_if_the_rules_came_45_minutes_before_its_cut_off(ms, expected):
    world = market(has_rules=False)
    world.do(RULES, "operator", at_ms=cut_off(0, -45, ms))
    run(world, at(TODAY + 1, 9))
    sold(world, 1_000, 1)
    run(world, at(TODAY + 1, 9, 1))
    assert fined(world) == expected


# Expiry


@pytest.mark.parametrize(
    ("back_ms", "last_day"),
    [
        (at(TODAY, 14, 15), 28),
        (at(TODAY, 17), 29),
        (cut_off(1, -45), 29),
        (cut_off(1, -45, 1), 30),
        (at(TODAY + 5, 17), 35),
        (at(TODAY + 7, 9), 35),
    ],
)
def test_a_failing_trade_gets_a_business_day_for_each_that_it_has_lost(back_ms, last_day):
    world = market(has_rules=False)
    trade = sold(world)
    world.wait_until(back_ms)
    assert state(world, trade).expires_ms == cut_off(last_day)


@pytest.mark.parametrize(("due_day", "last_day"), [(1, 30), (2, 30), (3, 31)])
def test_an_outage_before_the_settlement_date_extends_no_trade(due_day, last_day):
    world = market()
    trade = sold(world, day=TODAY + due_day)
    lose(world, 1)
    run(world, at(TODAY + 3, 14))
    assert state(world, trade).expires_ms == cut_off(last_day)


@pytest.mark.parametrize(
    ("first_ms", "second_ms", "is_open"),
    [
        pytest.param(0, 1, True, id="one run"),
        pytest.param(1, 2, False, id="two punctual runs"),
        pytest.param(1, 15 * MINUTE_MS, False, id="the second is 15 minutes late"),
        pytest.param(1, 15 * MINUTE_MS + 1, True, id="the second proves an outage"),
        pytest.param(15 * MINUTE_MS + 1, 16 * MINUTE_MS, True, id="the first proves an outage"),
        pytest.param(30_000, 15 * MINUTE_MS + 1, True, id="it looks back past a punctual run"),
        pytest.param(2 * MINUTE_MS, 15 * MINUTE_MS + 1, False, id="it looks back to a late run"),
    ],
)
@pytest.mark.parametrize("is_complete", [True, False], ids=["unmatched", "incomplete"])
def test_an_instruction_expires_in_the_second_block_after_its_last_cut_off(is_complete, first_ms, second_ms, is_open):
    world, made = market(has_rules=False), instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do(made if is_complete else replace(made, leg_count=3), "alice")
    world.wait_until(cut_off(28, ms=first_ms))
    cost = world.wait_until(cut_off(28, ms=second_ms)).due.cost
    assert state(world, made.id).is_open == is_open
    if is_open:
        assert scheduled(world) == [cut_off(29, ms=1) if first_ms else cut_off(28, ms=2)]
    else:
        unmatched = Processing.CANCELLED, IsoReason.CANS, "not matched in time"
        expected = unmatched if is_complete else (Processing.REJECTED, IsoReason.LATE, "")
        assert (ending(world, made.id), scheduled(world), cost) == (expected, [], 2)


@pytest.mark.parametrize(("closed_day", "last_day"), [(25, 28), (28, 29), (29, 28)])
def test_an_unmatched_instruction_gets_another_day_only_if_its_last_one_is_closed(closed_day, last_day):
    world, made = market(has_rules=False), instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do([made, CloseDay(OPERATOR, "TARGET", TODAY + closed_day, "typhoon")], "alice", "operator")
    run(world, cut_off(last_day))
    assert (state(world, made.id).is_open, scheduled(world)) == (True, [cut_off(last_day, ms=1)])
    run(world, cut_off(last_day, ms=2))
    assert not state(world, made.id).is_open


@pytest.mark.parametrize(
    ("made", "sender", "rule"),
    [
        (instruct("alice", dvp(), "bob", settle_day=TODAY + 200), "alice", "not matched in time"),
        (instruct("sse", dvp(), origin=Origin.VENUE, settle_day=TODAY + 200), "sse", "not affirmed in time"),
    ],
    ids=["party", "venue"],
)
def test_a_distant_instruction_waits_90_days_for_agreement(made, sender, rule):
    world = with_venue("alice")
    world.do(made, sender)
    world.wait_until(world.now_ms + 90 * DAY_MS - 1)
    assert state(world, made.id).is_open
    cost = world.wait_until(world.now_ms + 1).due.cost
    assert (ending(world, made.id), scheduled(world), cost) == ((Processing.CANCELLED, IsoReason.CANS, rule), [], 2)


@pytest.mark.parametrize("answer", ["affirms", "rejects"])
def test_the_timeout_leaves_a_venues_trade_alone_that_has_had_its_answer(answer):
    world, made = with_venue("alice"), instruct("sse", dvp(), origin=Origin.VENUE, settle_day=TODAY + 200)
    world.do([made, affirm(made, "bob") if answer == "affirms" else Cancel(made.id, BOB)], "sse", "bob")
    before = state(world, made.id)
    world.wait_until(world.now_ms + 90 * DAY_MS)
    assert state(world, made.id) == before


@pytest.mark.parametrize(("ms", "expected"), [(0, "ok"), (1, "instruction_closed")])
def test_a_rejected_side_can_be_sent_again_until_its_expiry(ms, expected):
    world, made = market(has_rules=False), sale(calendar="TARGET", settle_day=TODAY)
    world.do([made, Cancel(made.id, BOB)], "alice", "bob")
    again = correction(replace(made, settle_day=TODAY + 30))
    assert world.judged(again, "alice", at_ms=cut_off(28, ms=ms))[0] == expected
    assert (list(world.books.rows(Rejection)), scheduled(world, DueKind.REJECTION_EXPIRY)) == ([], [])


@pytest.mark.parametrize(("due_day", "deadline_ms"), [(0, [cut_off(29)]), (1, [cut_off(29)]), (200, [])])
def test_an_outage_on_its_settlement_date_keeps_a_rejected_side_a_day_longer(due_day, deadline_ms):
    """Another trade notices that Monday is lost."""
    world, made = market(has_rules=False), sale(calendar="TARGET", settle_day=TODAY + due_day)
    world.do([made, Cancel(made.id, BOB)], "alice", "bob")
    other = sold(world)
    lose(world, 0)
    world.do([Cancel(other, ALICE), Cancel(other, BOB)], "alice", "bob")
    run(world, cut_off(28, ms=1) if deadline_ms else at(TODAY + 91))
    assert [row.deadline_ms for _, row in world.books.rows(Rejection)] == deadline_ms
    assert scheduled(world, DueKind.REJECTION_EXPIRY) == [each + 1 for each in deadline_ms]


def test_its_sender_ends_a_rejection_by_cancelling():
    world, made = founded(), sale()
    world.do([made, Cancel(made.id, BOB), Cancel(made.id, ALICE)], "alice", "bob")
    assert (list(world.books.rows(Rejection)), scheduled(world)) == ([], [])
    world.refuse("instruction_closed", correction(made), "alice")


# Backlogs


def work_off(world, first_ms, step_ms=30_000):
    """Make a block every half minute from the start of a backlog, until a minute after the cut-off."""
    run(world, first_ms - 2)
    for time_ms in range(first_ms, cut_off(0, 1), step_ms):
        world.wait_until(time_ms)
    run(world, at(TODAY, 17))


@pytest.mark.parametrize(
    ("has_rules", "units", "status", "debtors"),
    [(True, 1_000, Settlement.SETTLED, []), (True, 1_001, Settlement.FAILING, [ALICE]),
     (False, 1_000, Settlement.FAILING, [])],
)  # fmt: skip
def test_an_attempt_that_a_backlog_delays_counts_for_its_day_only_with_rules(has_rules, units, status, debtors):
    world = market(has_rules=has_rules, hours={"settlement": 958}, due_per_block=1)
    crowd(world, at(TODAY, 15, 57, 59))
    trade = sold(world, units, 1)
    work_off(world, at(TODAY, 15, 57, 59))
    assert (state(world, trade).settlement, [each[1] for each in fined(world)], lost(world)) == (status, debtors, [])


def fines_after_backlog(world, first_ms, operations, *signers):
    """A backlog starts at this time, and the operations come ten seconds after the cut-off."""
    crowd(world, first_ms)
    run(world, first_ms - 2)
    world.wait_until(first_ms)
    world.do(operations, *signers, at_ms=cut_off(ms=10_000))
    run(world, at(TODAY, 17))
    return [each[1] for each in fined(world)]


@pytest.mark.parametrize(
    ("start_ms", "arriving", "holder", "debtors"),
    [
        pytest.param(0, 9_000, "", [], id="ready"),
        pytest.param(1, 9_000, "", [ALICE], id="the backlog began after the cut-off"),
        pytest.param(0, 8_999, "", [ALICE], id="still short"),
        pytest.param(0, 9_000, "alice", [ALICE], id="it holds the trade"),
        pytest.param(0, 9_000, "bob", [], id="the buyer holds the trade"),
    ],
)
def test_after_a_backlog_a_seller_pays_only_if_it_is_not_ready(start_ms, arriving, holder, debtors):
    world = market(due_per_block=1)
    trade = sold(world)
    operations = [Issue(SHARE, ALICE, arriving), *([SetHold(trade, account(holder), True)] if holder else [])]
    assert fines_after_backlog(world, cut_off(ms=start_ms), operations, "issuer", "alice", "bob") == debtors


@pytest.mark.parametrize(("arriving", "debtors"), [(8_999, [ALICE]), (9_000, [])])
def test_committed_units_count_towards_being_ready(arriving, debtors):
    world = market(due_per_block=1)
    report = instruct("sse", [leg("alice", "bob", SHARE, 10_000)], origin=Origin.VENUE, calendar="TARGET")
    setup = SetVenue(CSDC, SHARE, SSE, True), AuthoriseVenue(ALICE, SSE, True), ReserveUnits(SSE, ALICE, SHARE, 600)
    world.do([*setup, report], "csdc", "alice", "sse")
    assert fines_after_backlog(world, cut_off(), Issue(SHARE, ALICE, arriving), "issuer") == debtors


@pytest.mark.parametrize(("arriving", "debtors"), [(9_999, [BROKER]), (10_000, [])])
def test_customers_units_do_not_count_towards_being_ready(arriving, debtors):
    world = with_customer(market(due_per_block=1))
    made = instruct("broker", [leg("broker", "bob", SHARE, 10_000)], "bob", calendar="TARGET")
    shares = Issue(SHARE, BROKER, 400), Allocate(BROKER, b"", CAROL, SHARE, 400)
    world.do([*shares, made, affirm(made, "bob")], "issuer", "broker", "bob")
    assert fines_after_backlog(world, cut_off(), Issue(SHARE, BROKER, arriving), "issuer") == debtors


@pytest.mark.parametrize(
    ("before_ms", "late_ms", "bonds"),
    [(59_999, 60_000, 1_010), (60_000, 60_001, 1_000), (0, 15 * MINUTE_MS, 1_010), (0, 15 * MINUTE_MS + 1, 1_000)],
)
def test_an_attempt_of_the_last_minute_counts_for_its_day_if_it_is_at_most_15_minutes_late(before_ms, late_ms, bonds):
    world = market(has_rules=False, hours={"real_time": True})
    matched(world, calendar="TARGET", at_ms=cut_off(ms=-before_ms))
    world.wait_until(world.now_ms + late_ms)
    assert world.free("bob", BOND) == bonds
