"""The changes that move a trade's attempt or expiry, and those that do not (docs/reference/protocol/settlement.md).

It is Monday at 9:00. The market opens at 8:00, has its settlement time at 14:00 and cuts off at 16:00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.timing.closures import foreseen
from p2pledger.market.features.settlement.timing.outages import after_backlog, as_of_cut_off, extended
from p2pledger.market.features.settlement.upgrades.retry_lists import Waiting
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import Origin, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.features.settlement.fails import ALICE, BOB, CSDC, RULES, SSE, run
from tests.market.features.settlement.queued import opened, settled, trade
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.market_world import BOND, account
from tests.market.trading import TODAY, affirm, at, dvp, instruct, lock, settle, state

OPERATOR, CUT_OFF_MS = account("operator"), at(TODAY, 16, ms=999)
ATTEMPTS = DueKind.SETTLE, DueKind.RECYCLE


def reported(world):
    """Enter a venue's trade, which neither side has affirmed."""
    made = instruct("sse", dvp(), origin=Origin.VENUE, calendar="TARGET")
    world.do([SetVenue(CSDC, BOND, SSE, True), made], "csdc", "sse")
    return made


def closure(day):
    return CloseDay(OPERATOR, "TARGET", TODAY + day, "storm")


# Affirmations, holds and consents


@pytest.mark.parametrize(("hour", "kind"), [(10, DueKind.SETTLE), (15, DueKind.RECYCLE)], ids=["untried", "failing"])
def test_only_the_last_affirmation_advances_a_trade_in_real_time(hour, kind):
    made = reported(world := opened())
    run(world, at(TODAY, hour))
    before = scheduled(world, kind)
    world.do(affirm(made, "alice"), "alice")
    assert scheduled(world, *ATTEMPTS) == before
    world.do(affirm(made, "bob"), "bob")
    assert scheduled(world, kind) == [world.now_ms]


@pytest.mark.parametrize(
    ("affirmed_ms", "attempt_ms"),
    [(at(TODAY, 14, 10), at(TODAY, 14, 30)), (at(TODAY, 15, 31), at(TODAY, 15, 45, 30, 499))],
    ids=["the retry is earlier", "the attempt is earlier"],
)
def test_the_last_affirmation_never_puts_off_a_timed_retry(affirmed_ms, attempt_ms):
    made = reported(world := opened(real_time=False))
    world.do([replace(RULES, retry_minutes=30), affirm(made, "alice")], "operator", "alice")
    run(world, affirmed_ms - 1)
    world.do(affirm(made, "bob"), "bob", at_ms=affirmed_ms)
    assert scheduled(world, *ATTEMPTS) == [attempt_ms]


@pytest.mark.parametrize("late_ms", [0, 1])
def test_a_consent_to_parts_does_not_put_off_an_attempt_that_is_due(late_ms):
    """The attempt waits in a backlog from Tuesday's opening on."""
    world, opening_ms = opened(due_per_block=1), at(TODAY + 1, 8)
    sale = trade(world, "alice", "bob", 10, day=TODAY + 1)
    crowd(world, opening_ms - 1, 2)
    world.do(AllowPartial(ALICE, True, sale, BOND), "alice", at_ms=opening_ms + late_ms)
    assert scheduled(world, *ATTEMPTS) == [opening_ms]


def test_under_version_7_a_release_before_the_first_attempt_asks_for_no_retry():
    world = opened(real_time=False, rules_version=7)
    sale = trade(world, "alice", "bob", 10)
    world.do([RULES, SetHold(sale, BOB, True), SetHold(sale, BOB, False)], "operator", "bob")
    assert ([*world.books.rows(Waiting)], scheduled(world, DueKind.RETRY_FUNDED)) == ([], [])


def test_in_real_time_a_request_to_settle_a_settled_trade_succeeds_on_any_later_day():
    sale = trade(world := opened(), "alice", "bob", 10)
    assert settled(world, sale) == [True]
    world.do(settle(sale, "bob"), "bob", at_ms=at(TODAY + 7, 9))
    assert world.free("bob", BOND) == 1_010


# Closed days


@pytest.mark.parametrize(("is_locked", "last_day"), [(False, 29), (True, 28)])
def test_a_closure_extends_a_frozen_trade_only_if_it_can_expire(is_locked, last_day):
    world = opened(real_time=False)
    sale = trade(world, "alice", "bob", 10)
    freeze = by_authority(power=Power.FREEZE, account=ALICE)
    world.do([*[lock(sale, "alice")] * is_locked, freeze, closure(3)], "alice", "regulator", "court", "operator")
    assert settled(world, sale, until_ms=at(TODAY, 14)) == [False]
    assert state(world, sale).expires_ms == at(TODAY + last_day, 16, ms=999)


def test_a_closure_does_not_move_a_trade_that_has_settled_on_that_day():
    sale = trade(world := opened(), "alice", "bob", 10)
    world.do(closure(0), "operator")
    assert foreseen(world.books, state(world, sale)) == state(world, sale)


def test_an_earlier_outage_does_not_make_a_closure_extend_an_unmatched_instruction():
    world = opened(real_time=False)
    made = instruct("alice", dvp(), "bob", calendar="TARGET", settle_day=TODAY + 1)
    world.do([RULES, made, closure(3)], "operator", "alice")
    world.wait_until(at(TODAY, 17))
    assert extended(world.books, state(world, made.id)).expires_ms == at(TODAY + 29, 16, ms=999)


# Carried tasks


@pytest.mark.parametrize(("day", "is_carried"), [(4, True), (5, False)], ids=["Friday", "Saturday"])
def test_a_task_of_the_last_minute_is_carried_only_on_a_business_day(day, is_carried):
    world, cut_off_ms = opened(), at(TODAY + day, 16, ms=999)
    block = as_of_cut_off(world.books, replace(world.place, time_ms=cut_off_ms + 1), "TARGET", cut_off_ms)
    assert block.cut_off_ms == (cut_off_ms if is_carried else 0)


@pytest.mark.parametrize(("ms", "expected"), [(0, 0), (1, CUT_OFF_MS)])
def test_a_backlog_carries_a_task_only_after_the_cut_off(ms, expected):
    world = opened(due_per_block=1)
    world.do(RULES, "operator")
    crowd(world, at(TODAY, 10), 2)
    world.wait_until(at(TODAY, 10))
    block = replace(world.place, time_ms=CUT_OFF_MS + ms)
    assert after_backlog(world.books, block, "TARGET", at(TODAY, 10)).cut_off_ms == expected
