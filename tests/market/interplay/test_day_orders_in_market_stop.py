"""Regulators stop the market during Monday's opening call. The guide says that orders lapse, and can be withdrawn."""

from dataclasses import replace

import pytest

from p2pledger.market.features.exchange.rows import AUCTION_GRACE_MS, Stage
from p2pledger.market.features.exchange.uncrossing import work_of
from p2pledger.primitives.market.trading import BookPhase, PhaseChange, SetBookPhase, TimeInForce
from tests.market.features.exchange.venue import ask, bid, book, cancel, depth, enter, listed, outcome_of, run
from tests.market.features.orders.stops import stopped
from tests.market.market_world import BOND, CASH, founded
from tests.market.trading import TODAY, at, calendar

PHASES = {555: BookPhase.CALL, 560: BookPhase.LOCKED_CALL, 570: BookPhase.CONTINUOUS, 900: BookPhase.CLOSED}
"""From 9:15, 9:20, 9:30 and 15:00."""


def stopped_in_call(until_ms):
    world = founded()
    world.do(calendar(), "operator")
    listed(world, calendar="TARGET", timetable=tuple(PhaseChange(*each) for each in PHASES.items()))
    run(world)
    world.wait_until(at(TODAY, 9, 15))
    day = {"time_in_force": TimeInForce.DAY}
    order = enter(world, ask("alice", 100, 100, **day), bid("carol", 100, 100, **day))
    stopped(world, until_ms, at_ms=at(TODAY, 9, 22))
    return world, order


def test_mondays_day_orders_do_not_trade_on_saturday() -> None:
    world, _ = stopped_in_call(at(TODAY + 5, 12))
    world.pass_days(5.5)
    assert world.free("carol", BOND) == 0


def test_a_buyer_that_cancels_on_monday_evening_is_not_filled_on_tuesday() -> None:
    world, order = stopped_in_call(at(TODAY + 1, 8))
    answer = world.judged(cancel(order), "carol", at_ms=at(TODAY, 20))
    world.pass_days(1)
    assert world.free("carol", BOND) == 0, answer


WITH_CLOSING_CALL = {**PHASES, 890: BookPhase.CALL, 897: BookPhase.LOCKED_CALL}


def opened(hour, minute, phases=WITH_CLOSING_CALL, rules_version=6):
    """Return a world on Monday at this time."""
    world = founded()
    world.rules_version = rules_version
    world.do(calendar(), "operator")
    listed(world, calendar="TARGET", timetable=tuple(PhaseChange(*each) for each in sorted(phases.items())))
    run_to(world, at(TODAY, hour, minute))
    return world


def run_to(world, time_ms):
    world.pass_days((time_ms - world.now_ms) / 86_400_000)
    world.wait_until(max(time_ms, world.now_ms + 1))
    run(world)


def stop_until(world, time_ms):
    stopped(world, time_ms)
    run_to(world, time_ms + 10_000)


def outage_until(world, time_ms):
    world.wait_until(time_ms)
    run_to(world, time_ms + 10_000)


@pytest.mark.quick_cases("the closing auction is held within the hour-stop_until")
@pytest.mark.parametrize("delay", [stop_until, outage_until])
@pytest.mark.parametrize(
    ("began", "ended_ms", "filled"),
    [
        pytest.param((9, 16), at(TODAY, 14, 0), 100, id="the opening auction is held later in its day"),
        pytest.param((9, 16), at(TODAY, 15, 1), 0, id="but not after the close"),
        pytest.param((9, 16), at(TODAY + 1, 10), 0, id="nor on the next day"),
        pytest.param((14, 51), at(TODAY, 15, 30), 100, id="the closing auction is held within the hour"),
        pytest.param((14, 51), at(TODAY, 16, 1), 0, id="but not after it"),
    ],
)
def test_a_delayed_auction_is_held_only_in_its_day(delay, began, ended_ms, filled) -> None:
    world = opened(*began)
    order = enter(world, ask("alice", 100, 100), bid("carol", 100, 100))
    delay(world, ended_ms)
    assert outcome_of(world, order)[:2] == ("filled" if filled else "expired", filled)
    assert (depth(world), world.free("carol", CASH)) == (([], []), 50_000 - 100 * filled)


def test_lasting_orders_meet_at_the_next_opening_unless_their_date_has_passed() -> None:
    world, lasting = opened(9, 16), {"time_in_force": TimeInForce.GTC}
    dated = bid("bob", 100, 101, expires_ms=at(TODAY + 1, 12), **lasting)
    enter(world, ask("alice", 100, 100, **lasting), bid("carol", 100, 100, **lasting), dated)
    stop_until(world, at(TODAY + 5, 12))
    assert (book(world).row.phase, outcome_of(world, dated)[:2]) == (BookPhase.CLOSED, ("expired", 0))
    run_to(world, at(TODAY + 7, 9, 29))
    assert world.free("carol", BOND) == 0
    run_to(world, at(TODAY + 7, 9, 31))
    assert world.free("carol", BOND) == 100


def test_no_order_meets_a_day_order_while_the_close_waits_in_a_backlog() -> None:
    world = opened(10, 0, PHASES)
    enter(world, *(ask("alice", 1, 200, expires_ms=at(TODAY, 14)) for _ in range(4)), ask("alice", 100, 100))
    world.set_parameters(due_per_block=1)
    world.refuse("book_closed", bid("carol", 100, 100), "carol", rule="closed", at_ms=at(TODAY, 15))
    assert book(world).row.phase is BookPhase.CONTINUOUS


def in_auction():
    world = opened(9, 16)
    orders = [each for _ in range(80) for each in (ask("alice", 1, 100), bid("carol", 1, 100))]
    enter(world, *orders)
    run_to(world, at(TODAY, 9, 29))
    world.set_parameters(due_per_block=1)
    world.wait_until(at(TODAY, 9, 30))
    while work_of(book(world)).stage is not Stage.FILLING:
        world.block()
    return world, orders[-1]


@pytest.mark.slow
def test_an_auction_that_an_outage_interrupts_does_not_go_on_after_its_day() -> None:
    world, last = in_auction()
    bought = world.free("carol", BOND)
    outage_until(world, at(TODAY, 15) + AUCTION_GRACE_MS)
    assert (world.free("carol", BOND), outcome_of(world, last)[:2]) == (bought, ("expired", 0))


@pytest.mark.slow
def test_an_order_is_withdrawn_from_an_auction_that_a_stop_interrupts() -> None:
    world, last = in_auction()
    world.set_parameters(due_per_block=1)
    stopped(world, at(TODAY, 10))
    assert work_of(book(world)) is not None
    world.do(cancel(last), "carol")
    run_to(world, at(TODAY, 10, 1))
    assert world.free("carol", BOND) == 79


def test_a_stop_lifts_the_lock_of_a_call() -> None:
    world, order = stopped_in_call(at(TODAY, 10))
    world.do(cancel(order), "carol")


@pytest.mark.parametrize(("rules_version", "bought"), [(5, 100), (6, 0)])
def test_a_call_of_version_5_ends_by_the_rules_in_force_after_the_stop(rules_version, bought) -> None:
    world = opened(14, 51, rules_version=5)
    enter(world, ask("alice", 100, 100), bid("carol", 100, 100))
    stopped(world, at(TODAY + 2, 8))
    world.rules_version = rules_version
    run_to(world, at(TODAY + 2, 9))
    assert world.free("carol", BOND) == bought


@pytest.mark.parametrize("phase", [BookPhase.CALL, BookPhase.CONTINUOUS])
def test_a_venue_without_a_timetable_ends_the_day_during_a_stop(phase) -> None:
    world = founded()
    listed(world)
    closing = SetBookPhase(book(world).row.venue, book(world).id, BookPhase.CLOSED)
    world.do(replace(closing, phase=phase), "sse")
    order = enter(world, *[ask("alice", 100, 100)] * phase.is_call, bid("carol", 100, 100))
    stopped(world, at(TODAY + 2, 9))
    world.refuse("market_stopped", replace(closing, phase=BookPhase.BATCH), "sse")
    world.rules_version = 5
    world.refuse("market_stopped", closing, "sse")
    world.rules_version = 6
    world.do(closing, "sse")
    run_to(world, at(TODAY + 2, 10))
    assert (outcome_of(world, order)[:2], depth(world)) == (("expired", 0), ([], []))


@pytest.mark.slow
def test_a_venue_closes_a_book_whose_auction_a_stop_interrupts() -> None:
    world, last = in_auction()
    stopped(world, at(TODAY, 12))
    bought = world.free("carol", BOND)
    world.do(SetBookPhase(book(world).row.venue, book(world).id, BookPhase.CLOSED), "sse")
    run_to(world, at(TODAY, 12, 1))
    assert (world.free("carol", BOND), outcome_of(world, last)[:2]) == (bought, ("expired", 0))


def in_auction_of_version_5(kind):
    """Return a world in which an auction has filled some of 80 pairs of day orders."""
    if kind == "without a timetable":
        world = founded(rules_version=5)
        listed(world)
        world.do(SetBookPhase(book(world).row.venue, book(world).id, BookPhase.CALL), "sse")
        run_to(world, at(TODAY, 14, 51))
    else:
        world = opened(*((9, 16) if kind == "opening" else (14, 51)), rules_version=5)
    orders = [each for _ in range(80) for each in (ask("alice", 1, 100), bid("carol", 1, 100))]
    enter(world, *orders)
    auction_ms = at(TODAY, 9, 30) if kind == "opening" else at(TODAY, 15)
    run_to(world, auction_ms - 60_000)
    world.set_parameters(due_per_block=1)
    world.wait_until(auction_ms)
    if kind == "without a timetable":
        world.do(SetBookPhase(book(world).row.venue, book(world).id, BookPhase.CLOSED), "sse")
    while work_of(book(world)).stage is not Stage.FILLING:
        world.block()
    return world, orders[-1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ended_ms", "goes_on"), [(at(TODAY, 15, 30), True), (at(TODAY, 17), False), (at(TODAY + 1, 10), False)]
)
@pytest.mark.parametrize(
    ("kind", "is_stop"),
    [("opening", True), ("opening", False), ("closing", True), ("closing", False), ("without a timetable", True)],
)
def test_an_auction_of_version_5_goes_on_after_the_upgrade_only_in_its_day(kind, is_stop, ended_ms, goes_on) -> None:
    world, last = in_auction_of_version_5(kind)
    if is_stop:
        stopped(world, ended_ms)
    bought = world.free("carol", BOND)
    assert bought < 80
    world.rules_version = 6
    (run_to if is_stop else outage_until)(world, ended_ms + 10_000)
    expected = (80, ("filled", 1)) if goes_on else (bought, ("expired", 0))
    assert (world.free("carol", BOND), outcome_of(world, last)[:2]) == expected
