"""When waiting and rejected instructions end, and what they keep until then (docs/reference/protocol/settlement.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.needed import EVERY_SUBJECT, Need, needed
from p2pledger.market.features.settlement.actions.market_claims import LateLeg
from p2pledger.market.features.settlement.indexes import open_candidates, open_instructions, queued_instructions
from p2pledger.market.features.settlement.lifecycle.rejections import Rejection
from p2pledger.market.features.settlement.lifecycle.retention import needs_of_instruction, needs_of_late_leg
from p2pledger.market.features.settlement.rows import InstructionRow, Processing, expiry_ms, legs_of, settlement_day
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.market.calendars import Lateness
from p2pledger.primitives.market.instructions import Cancel
from tests.market.features.indexes.unindexed import without_indexes
from tests.market.features.netting import house
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.sides import ALICE, BOB, SSE, purchase, sale, venue_trade, with_venue
from tests.market.market_world import BOND, CASH, DAY_MS, founded
from tests.market.small_market import key
from tests.market.trading import TODAY, at, calendar, dvp, instruct, leg, matched, settle, state

LATER = TODAY + 300


def skip_to(world, *days):
    """Make no block until noon of each of these days, and then catch up."""
    for day in days:
        world.wait_until(at(TODAY + day, 12))
        world.pass_days(0)


def with_calendar(**terms):
    world = founded()
    world.do(calendar(**terms), "operator")
    return world


def deadlines(world):
    return [row.deadline_ms for _, row in world.books.rows(Rejection)]


# Dates


@pytest.mark.parametrize(
    ("time_ms", "day"), [(at(TODAY, 16, ms=999), 0), (at(TODAY, 17), 1), (at(TODAY + 2, 9), 3), (at(TODAY + 4, 9), 7)]
)
def test_a_late_date_moves_to_the_business_day_after_today(time_ms, day):
    world = with_calendar(late=Lateness.MOVE)
    assert settlement_day(require_calendar(world.books, "TARGET"), TODAY, time_ms, world.rules_version) == TODAY + day


@pytest.mark.parametrize(("day", "expected_ms"), [(TODAY, at(TODAY + 21) - 1), (2**40, 2**64 - 2)])
def test_an_expiry_leaves_room_for_its_task_in_64_bits(day, expected_ms):
    assert expiry_ms(require_calendar(founded().books, ""), day) == expected_ms


# Unmatched instructions


@pytest.mark.parametrize(("ms", "kind"), [(-1, DueKind.UNMATCHED_TIMEOUT), (0, DueKind.INSTRUCTION_EXPIRY)])
def test_an_instruction_times_out_after_90_days_if_that_precedes_its_expiry(ms, kind):
    world, made = founded(), instruct("alice", dvp(), "bob", settle_day=TODAY + 70)
    world.do(made, "alice", at_ms=at(TODAY + 1) + ms)
    assert (state(world, made.id).due_kind, state(world, made.id).due_ms) == (kind, at(TODAY + 91) + ms)


@pytest.mark.parametrize("settle_day", [TODAY, LATER], ids=["expiry", "timeout"])
def test_the_rejection_of_an_instruction_without_legs_costs_one(settle_day):
    world, made = founded(), instruct("alice", [], leg_count=2, settle_day=settle_day)
    world.do(made, "alice")
    assert legs_of(world.books, made.id) == []
    while state(world, made.id).is_open:
        outcome = world.wait_until(state(world, made.id).due_ms)
    assert (state(world, made.id).processing, outcome.due.cost) == (Processing.REJECTED, 1)


@pytest.mark.parametrize(("delay_ms", "is_open"), [(59_999, True), (60_000, False)])
def test_an_outage_is_counted_from_the_expiry_unless_a_block_came_a_minute_after_it(delay_ms, is_open):
    """The block after that one comes just over 15 minutes after the expiry."""
    world, made = with_calendar(), instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do(made, "alice")
    for ms in delay_ms, 900_001:
        world.wait_until(at(TODAY + 28, 16, ms=999) + ms)
    assert state(world, made.id).is_open == is_open


@pytest.mark.parametrize("legs", [0, 1, 2], ids=["not reused", "reused with a missing leg", "reused"])
def test_the_timeout_of_a_retired_report_ends_no_later_one_with_its_identifier(legs):
    world = with_venue("alice", retention_days=2, duplicate_window_days=10)
    first = venue_trade(settle_day=LATER)
    world.do([first, Cancel(first.id, BOB)], "sse", "bob")
    skip_to(world, 20, 40, 41)
    assert world.row(InstructionRow, first.id) is None
    if legs:
        world.do(replace(first, trade_day=TODAY + 41, legs=first.legs[::-1][:legs]), "sse")
    skip_to(world, 91)
    assert [row.is_open for _, row in world.books.rows(InstructionRow)] == [True] * bool(legs)


# Rejected sides


@pytest.mark.parametrize(("days", "expected_ms"), [(69, at(TODAY + 90) - 1), (70, at(TODAY + 90, 12))])
def test_a_side_of_a_rejected_trade_is_kept_until_its_expiry_and_for_90_days_at_most(days, expected_ms):
    world, report = with_venue("alice"), venue_trade(settle_day=TODAY + days)
    world.do([report, sale(reference="T", settle_day=TODAY + days)], "sse", "alice")
    world.do(Cancel(report.id, BOB), "bob", at_ms=at(TODAY, 12))
    assert deadlines(world) == [expected_ms]


@pytest.mark.parametrize(("payer", "kept"), [("bob", 1), ("carol", 0)], ids=["two firms", "three firms"])
def test_only_a_side_between_two_firms_is_kept_after_its_rejection(payer, kept):
    world, made = founded(), replace(instruct("alice", [*dvp(), leg(payer, "alice", BOND, 1)]), own_reference="S")
    world.do([made, Cancel(made.id, BOB)], "alice", "bob")
    assert (state(world, made.id).was_rejected, len(deadlines(world))) == (True, kept)


@pytest.mark.parametrize(("ms", "kept"), [(0, 1), (1, 0)])
def test_a_lost_day_keeps_a_rejected_side_until_the_next_cut_off(ms, kept):
    """Another trade's attempt notes that Monday is lost."""
    world, made = with_calendar(), sale(settle_day=TODAY, calendar="TARGET")
    world.do([made, Cancel(made.id, BOB)], "alice", "bob")
    matched(world, dvp(quantity=1), calendar="TARGET")
    world.wait_until(at(TODAY, 17))
    run(world, at(TODAY + 2))
    world.wait_until(at(TODAY + 29, 16, ms=999 + ms))
    assert len(deadlines(world)) == kept


# The old records that they need (docs/reference/protocol/retention.md)


def needs(world, identifier):
    return list(needs_of_instruction(world.books, world.place, identifier, state(world, identifier)))


def test_a_pair_needs_its_assets_records_once():
    world = founded(retention_days=2, duplicate_window_days=10)
    world.do([sale(settle_day=LATER), purchase(settle_day=LATER)], "alice", "bob")
    skip_to(world, 70, 71)
    assert (needs(world, sale().id), needs(world, purchase().id)) == ([Need(BOND, TODAY), Need(CASH, TODAY)], [])


@pytest.mark.parametrize(("days", "count"), [(7, 2), (8, 0)])
def test_an_instruction_needs_nothing_that_the_last_62_days_keep(days, count):
    world = founded(retention_days=2, duplicate_window_days=10)
    world.do(made := instruct("alice", dvp(), trade_day=TODAY + days, settle_day=LATER), "alice", at_ms=at(TODAY + 8))
    skip_to(world, 70)
    assert (needed(world.books).limit_day, len(needs(world, made.id))) == (TODAY + 8, count)


@pytest.mark.parametrize(("is_cancelled", "subject"), [(False, EVERY_SUBJECT), (True, BOND)], ids=["open", "cancelled"])
def test_missing_legs_keep_all_records_only_while_they_can_arrive(is_cancelled, subject):
    world = founded(retention_days=2, duplicate_window_days=10)
    world.do(made := instruct("alice", dvp()[:1], leg_count=2, settle_day=LATER), "alice")
    skip_to(world, 70)
    if is_cancelled:
        world.do(Cancel(made.id, ALICE), "alice")
    assert needs(world, made.id) == [Need(subject, TODAY)]


@pytest.mark.parametrize(
    ("days", "from_ms", "expected"),
    [
        pytest.param((100, 102), 0, 100, id="the trade date"),
        pytest.param((102, 100), 0, 100, id="the settlement date"),
        pytest.param((0, 0), 100 * DAY_MS, 98, id="two days before the period of a leg without dates"),
        pytest.param((0, 0), DAY_MS, 0, id="no day before the first"),
    ],
)
def test_a_late_leg_needs_the_records_since_its_earliest_date(days, from_ms, expected):
    world, late = founded(), LateLeg(ALICE, BOB, 1, BOND, *days, 0, (), from_ms=from_ms)
    assert list(needs_of_late_leg(world.books, world.place, b"", late)) == [Need(BOND, expected)]


# Finding the open ones


@pytest.mark.parametrize("has_indexes", [True, False])
def test_the_open_instructions_include_those_of_a_closing_cycle_and_one_for_each_pair(has_indexes):
    world = house.house(due_per_block=1, alice={BOND: 100}, bob={CASH: 10_000})
    world.do(settle(matched(world), "alice"), "alice")
    world.do([sale(), purchase()], "alice", "bob")
    netted = house.trade(world, "alice", "bob")
    while state(world, netted).due_kind != DueKind.CYCLE:
        world.wait_until(max(house.CLOSE_MS, world.now_ms + 1))
    read = Reading(world.version if has_indexes else without_indexes(world.version), world.place, key("sse").public_key)
    assert [each for each, _ in open_instructions(read)] == open_candidates(read) == sorted([sale().id, netted])
    assert [each.reference for each in queued_instructions(read, [ALICE])] == [sale().id]


@pytest.mark.parametrize(("accounts", "count"), [([], 1), ([ALICE], 1), ([SSE], 0)], ids=["all", "a side", "another"])
def test_the_scheduled_instructions_of_some_accounts_or_of_all(accounts, count):
    world = founded()
    world.do(sale(), "alice")
    assert len(queued_instructions(Reading(world.version, world.place, key("sse").public_key), accounts)) == count
