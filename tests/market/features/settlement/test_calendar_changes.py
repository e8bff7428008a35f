"""Deadlines and the checks for an outage when a calendar changes (docs/reference/protocol/settlement.md).

The market settles at 14:00 and cuts off at 16:00. Day 0 is a Monday.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.calendars import calendar_key
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.timing import outages
from p2pledger.market.features.settlement.timing.closures import foreseen
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.market.calendars import CloseDay, OffsetChange
from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.text.dates import NO_OFFSET
from tests.market.features.corporate_actions.reorganising import MANDATORY, outturn, with_outturns
from tests.market.features.netting import house
from tests.market.features.settlement.fails import ALICE, BOB, RULES, SSE, price, run, sold
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.features.settlement.sides import with_venue
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import TODAY, at, calendar, dvp, instruct, matched, settle, state


def cut_off(day=0, minutes=0, ms=0):
    return at(TODAY + day, 16, minutes, ms=999 + ms)


def market(*setup, hours=None, **settings):
    world = founded(**settings)
    world.do([calendar(**hours or {}), *setup], "operator", "sse")
    return world


def closing(day):
    return CloseDay(account("operator"), "TARGET", TODAY + day, "typhoon")


def lost(world, name="TARGET"):
    row = world.row(outages.Outages, outages.Outages.key(calendar_key(name))) or outages.Outages()
    return [(each.first_day - TODAY, each.last_day - TODAY) for each in row.periods]


def lose(world, day):
    run(world, at(TODAY + day, 12))
    world.wait_until(at(TODAY + day, 17))


# Expiry


@pytest.mark.parametrize("event", ["its settlement date closes", "a retry day closes", "a later day closes", "outage"])
def test_a_trade_keeps_the_days_that_former_holidays_gave_it(event):
    """Three holidays make day 31 its last, and then leave the calendar. One lost day would only reach day 29."""
    world = market(hours={"holidays": [TODAY + day for day in (7, 8, 9)]})
    trade = sold(world)
    world.do(calendar(), "operator")
    if event == "outage":
        lose(world, 0)
    elif event == "a retry day closes":
        run(world, at(TODAY, 17))
        world.do(closing(1), "operator")
    else:
        world.do(closing(0 if event == "its settlement date closes" else 3), "operator")
    run(world, at(TODAY + 1, 17))
    assert state(world, trade).expires_ms == cut_off(31)


def test_an_unmatched_instruction_shows_no_attempt_for_its_closed_last_day():
    world, made = market(), instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do([made, closing(28)], "alice", "operator")
    assert foreseen(world.books, state(world, made.id)) == state(world, made.id)


@pytest.mark.parametrize("ms", [-1, 0])
def test_an_unmatched_instruction_whose_last_day_is_closed_waits_until_the_next_cut_off(ms):
    world, made = market(), instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do([made, closing(28)], "alice", "operator")
    world.wait_until(cut_off(29, ms=ms))
    assert (state(world, made.id).expires_ms, scheduled(world)) == (cut_off(29), [cut_off(29, ms=1)])


def test_a_last_attempt_that_a_backlog_carries_past_the_cut_off_brings_one_more_day():
    world = market(hours={"settlement": 15 * 60 + 58}, due_per_block=1)
    trade = sold(world)
    run(world, at(TODAY + 28, 15))
    crowd(world, at(TODAY + 28, 15, 57, 59), 6)
    for time_ms in range(at(TODAY + 28, 15, 57, 59), cut_off(28, 3), 30_000):
        world.wait_until(time_ms)
    assert (state(world, trade).is_open, state(world, trade).expires_ms) == (True, cut_off(29))


# The watch


def test_the_last_check_does_not_look_back_past_a_backlog_in_which_blocks_were_made():
    world = market(RULES, due_per_block=1)
    crowd(world, cut_off(ms=-1), 3)
    run(world, cut_off(0, -1))
    for time_ms in cut_off(ms=-1), cut_off(0, 7), cut_off(0, 14), cut_off(0, 21):
        world.wait_until(time_ms)
    run(world, at(TODAY, 17))
    assert lost(world) == []


def test_a_watch_that_waits_for_a_later_day_follows_an_earlier_cut_off():
    """The watch is set for Tuesday, because Monday is a holiday at first."""
    world = market(RULES, hours={"holidays": [TODAY]})
    world.do(calendar(cut_off=14 * 60 + 30), "operator")
    run(world, at(TODAY, 17))
    assert scheduled(world, DueKind.WATCH_CUT_OFF) == [cut_off(1, -150)]


@pytest.mark.parametrize(("ms", "check_ms"), [(-1, cut_off(0, 60)), (0, cut_off(0, -60)), (1, cut_off(0, -60))])
def test_a_later_cut_off_does_not_replace_a_check_that_is_due(ms, check_ms):
    world = market(RULES, due_per_block=1)
    crowd(world, cut_off(0, -60, -1), 2)
    world.do(calendar(cut_off=18 * 60), "operator", at_ms=cut_off(0, -60, ms))
    assert scheduled(world, DueKind.WATCH_CUT_OFF) == [check_ms]


@pytest.mark.parametrize(("max_age_days", "periods"), [(1, []), (2, [(0, 0)])])
def test_a_holiday_that_leaves_the_calendar_is_lost_only_if_it_is_recent(max_age_days, periods, monkeypatch):
    monkeypatch.setattr(outages, "_MAX_REOPENED_AGE_DAYS", max_age_days)
    world = market(RULES, hours={"holidays": [TODAY]})
    run(world, at(TODAY + 2, 9))
    world.do(calendar(), "operator")
    assert lost(world) == periods


def test_a_market_that_the_upgrade_has_not_begun_to_watch_loses_no_day_by_a_change(monkeypatch):
    monkeypatch.setattr(outages, "_MAX_CALENDARS", 1)
    world = market(calendar("ASIA"), replace(RULES, calendar="ASIA"), RULES, rules_version=7)
    world.rules_version = 8
    world.do(calendar(holidays=[TODAY - 3]), "operator")
    world.do(calendar(), "operator")
    assert lost(world) == []


@pytest.mark.parametrize(("due_day", "days"), [(0, [2, 3]), (3, [3])])
def test_a_late_match_pays_from_its_settlement_date_but_not_before_the_oldest_known_outage(due_day, days, monkeypatch):
    monkeypatch.setattr(outages, "_MAX_OUTAGES", 1)
    world = market(RULES, price("50"))
    lose(world, 1)
    run(world, at(TODAY + 4, 9))
    sold(world, 1_000, 1, TODAY + due_day)
    run(world, at(TODAY + 4, 9, 1))
    assert sorted((row.day - TODAY, row.debtor) for _, row in world.books.rows(Penalty)) == [(day, BOB) for day in days]


# The deadline of rights after an outage


@pytest.mark.parametrize(("settlement", "expected"), [(0, "ok"), (1, "bad_action")])
def test_rights_may_lapse_at_the_very_time_at_which_delayed_trades_settle(settlement, expected):
    world = with_outturns(market(RULES, hours={"opening": 0, "settlement": settlement}))
    lose(world, 0)
    exercise = replace(MANDATORY["lapse_of_rights"], record_day=TODAY)
    assert world.judged(exercise, "issuer", "csdc")[0] == expected
    world.do(
        replace(MANDATORY["split"], salt=b"s" * 16, asset=BOND, outturns=(outturn(BOND, 2),), record_day=TODAY),
        "issuer",
        "csdc",
    )


@pytest.mark.parametrize(("ms", "expected"), [(0, "ok"), (1, "bad_action")])
def test_rights_need_exactly_two_weeks_if_not_all_outages_are_read(ms, expected, monkeypatch):
    monkeypatch.setattr(outages, "_MAX_CALENDARS", 0)
    world = with_outturns(market(RULES))
    lose(world, 0)
    exercise = replace(MANDATORY["lapse_of_rights"], record_day=TODAY + 14)
    assert world.judged(exercise, "issuer", "csdc", at_ms=at(TODAY + 1, ms=ms))[0] == expected


# Attempts and positions


@pytest.mark.parametrize(("version", "bonds"), [(8, 1_000), (9, 1_010)])
def test_from_version_9_a_plain_market_also_counts_an_attempt_of_its_last_minute(version, bonds):
    world = market(rules_version=version)
    matched(world, calendar="TARGET", at_ms=cut_off(ms=-1))
    world.wait_until(cut_off(ms=1))
    assert world.free("bob", BOND) == bonds


@pytest.mark.parametrize(("ms", "expected"), [(0, "instruction_closed"), (1, "ok")])
def test_a_request_to_settle_again_succeeds_only_if_the_trade_has_waited_past_its_first_attempt(ms, expected):
    world = house.house(alice={BOND: 10}, bob={CASH: 1_000})
    trade = house.trade(world, "alice", "bob")
    house.run(world, house.CLOSE_MS + ms)
    assert state(world, trade).final.time_ms == house.CLOSE_MS + ms
    assert world.judged(settle(trade, "alice"), "alice")[0] == expected


def test_a_position_ends_in_the_future_although_the_clocks_have_gone_back_past_midnight():
    """At 0:30, the clocks go back to 23:30."""
    world, change = with_venue(), OffsetChange(at(TODAY + 1, 0, 30), NO_OFFSET - 60)
    world.do(calendar(offset_changes=[change]), "operator")
    world.do(CommitUnits(ALICE, SSE, BOND, 100, "TARGET"), "alice", at_ms=at(TODAY + 1, 0, 40))
    [end_ms] = scheduled(world, DueKind.RETURN_COMMITTED)
    assert world.now_ms < end_ms <= at(TODAY + 1, 1)
