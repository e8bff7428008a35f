"""Days that are closed at short notice: what is due on them moves to the next business day, locked or not."""

from datetime import date

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import CalendarRow, ClosedDay, calendar_key
from p2pledger.market.execution.transition import simulate
from p2pledger.market.features.settlement.rows import IsoReason, Matched, Processing, Settlement
from p2pledger.market.features.settlement.settling.forecast import simulate_settlement
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.calendars import CloseDay, Lateness, ReopenDay
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.views import Forecast, InstructionReasons, ReasonList, Tasks
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, DAY_MS, World, account
from tests.market.market_world import founded as founded_at
from tests.market.reading.queries import seen
from tests.market.trading import affirm, at, calendar, dvp, instruct, lock, settle, state

MOURNING = "State mourning"


def day(year: int, month: int, of_month: int) -> int:
    return (date(year, month, of_month) - date(1970, 1, 1)).days


FRIDAY, MONDAY = day(2020, 1, 31), day(2020, 2, 3)
WEDNESDAY = FRIDAY - 2


def founded(**parameters: int) -> World:
    """On Wednesday, 2020-01-29, with a calendar that settles at 14:00 and has its cut-off at 16:00."""
    world = founded_at(start_ms=WEDNESDAY * DAY_MS, **parameters)
    world.do(calendar(), "operator")
    return world


def close(closed: int = FRIDAY, reason: str = MOURNING, by: str = "operator") -> CloseDay:
    return CloseDay(account(by), "TARGET", closed, reason)


def trade(world: World, settle_day: int = FRIDAY, *, locked: bool = True) -> bytes:
    """A matched trade of that day: alice sells bob 10 bonds."""
    entered = instruct("alice", dvp(), "bob", trade_day=WEDNESDAY, settle_day=settle_day, calendar="TARGET")
    world.do([entered, affirm(entered, "bob")], "alice", "bob")
    if locked:
        world.do(lock(entered.id, "alice"), "alice")
    return entered.id


@pytest.mark.parametrize("locked", [True, False])
def test_what_is_due_on_a_closed_day_settles_on_the_next_business_day(locked: bool) -> None:
    world = founded()
    identifier = trade(world, locked=locked)
    world.do(close(), "operator")

    world.wait_until(at(FRIDAY, 14))
    waiting = state(world, identifier)
    assert (waiting.settlement, waiting.reason) == (Settlement.PENDING, IsoReason.FUTU), "nobody failed"
    assert waiting.rule == waiting.moved == "2020-01-31 closed: State mourning"
    assert (waiting.settle_day, waiting.effective_day, waiting.due_ms) == (FRIDAY, MONDAY, at(MONDAY, 14))
    assert next_due_ms(world.version) == at(MONDAY, 14)

    world.wait_until(at(MONDAY, 13, 59))
    assert state(world, identifier).settlement is Settlement.PENDING
    world.wait_until(at(MONDAY, 14))
    settled = state(world, identifier)
    assert (settled.settlement, settled.final.time_ms) == (Settlement.SETTLED, at(MONDAY, 14))
    assert settled.moved == "2020-01-31 closed: State mourning", "its record tells why it settled later"
    assert (world.free("bob", BOND), world.free("alice", BOND)) == (1_010, 990)


def test_a_day_can_be_closed_on_the_day_itself_and_what_has_settled_stays_settled() -> None:
    world = founded()
    early = instruct("alice", dvp(), "bob", trade_day=WEDNESDAY, settle_day=FRIDAY, calendar="TARGET")
    world.do([early, affirm(early, "bob")], "alice", "bob")
    late = trade(world)
    world.do(settle(early.id, "alice"), "alice", at_ms=at(FRIDAY, 9))
    world.do(close(reason="Typhoon"), "operator", at_ms=at(FRIDAY, 10))
    world.wait_until(at(MONDAY, 14))
    assert state(world, early.id).final.time_ms == at(FRIDAY, 9)
    assert state(world, late).final.time_ms == at(MONDAY, 14)


@pytest.mark.parametrize("locked", [True, False])
def test_nobody_settles_on_a_closed_day_by_hand(locked: bool) -> None:
    world = founded()
    identifier = trade(world, locked=locked)
    world.do(close(), "operator")
    said = simulate_settlement(world.version, identifier, world.spec, rules_version=world.rules_version)
    assert (said.reason, said.time_ms) == (Reason.OK, at(MONDAY, 8))
    for time_ms in (at(FRIDAY, 12), at(FRIDAY + 1, 12), at(MONDAY, 8) - 1):
        world.refuse("too_early", settle(identifier, "alice"), "alice", rule="calendar TARGET", at_ms=time_ms)
    world.do(settle(identifier, "alice"), "alice", at_ms=at(MONDAY, 8))


def test_days_that_are_closed_one_after_the_other_are_all_named() -> None:
    world = founded()
    identifier = trade(world, WEDNESDAY + 1)
    world.do(close(WEDNESDAY + 1, "Typhoon"), "operator")
    world.wait_until(at(WEDNESDAY + 1, 14))
    assert state(world, identifier).effective_day == FRIDAY
    world.do(close(FRIDAY, "Typhoon"), "operator")
    world.wait_until(at(MONDAY, 14))
    settled = state(world, identifier)
    assert settled.final.time_ms == at(MONDAY, 14)
    assert settled.moved == "2020-01-30 closed: Typhoon; 2020-01-31 closed: Typhoon"


def test_who_is_moved_again_and_again_names_the_first_days() -> None:
    world = founded()
    identifier = trade(world)
    for ahead in (0, 3, 4, 5, 6, 7, 10, 11, 12, 13):
        world.do(close(FRIDAY + ahead, "x" * 100), "operator")
    world.wait_until(at(FRIDAY + 14, 14))
    settled = state(world, identifier)
    assert settled.final.time_ms == at(FRIDAY + 14, 14)
    assert settled.moved.startswith("2020-01-31 closed: xx")
    assert 900 < len(settled.moved) <= 1_000


@pytest.mark.slow
def test_a_closure_costs_a_block_no_more_than_its_budget() -> None:
    """Hundreds of instructions are due on the day: closing it touches none, and they move block by block."""
    world = founded(due_per_block=10)
    identifiers = [trade(world, locked=number % 2 == 0) for number in range(35)]
    before = world.version.table_root(Table.INSTRUCTIONS)
    world.do(close(), "operator")
    assert world.version.table_root(Table.INSTRUCTIONS) == before
    costs = [world.wait_until(at(FRIDAY, 14, 0, second)).due.cost for second in range(5)]
    assert costs == [10, 10, 10, 5, 0]
    assert {state(world, one).due_ms for one in identifiers} == {at(MONDAY, 14)}


def test_blocks_that_come_days_late_settle_what_has_moved() -> None:
    world = founded()
    identifier = trade(world)
    world.do(close(), "operator")
    world.wait_until(at(MONDAY, 15))
    settled = state(world, identifier)
    assert (settled.final.time_ms, settled.effective_day) == (at(MONDAY, 15), MONDAY)
    assert settled.moved == "2020-01-31 closed: State mourning"


def test_who_was_short_before_stays_short_and_gets_a_day_more() -> None:
    world = founded()
    entered = instruct("alice", dvp(price=50_001), "bob", trade_day=WEDNESDAY, settle_day=WEDNESDAY, calendar="TARGET")
    world.do([entered, affirm(entered, "bob")], "alice", "bob")
    last = day(2020, 2, 26)  # twenty business days after the 29th of January
    assert state(world, entered.id).expires_ms == at(last, 16, 0, 0, 999)
    world.wait_until(at(WEDNESDAY, 14))
    short = state(world, entered.id)
    assert (short.settlement, short.reason, short.due_ms) == (Settlement.FAILING, IsoReason.MONY, at(WEDNESDAY + 1, 14))
    world.do(close(WEDNESDAY + 1), "operator")
    world.wait_until(at(WEDNESDAY + 1, 14))
    waiting = state(world, entered.id)
    assert (waiting.settlement, waiting.reason, waiting.due_ms) == (Settlement.FAILING, IsoReason.MONY, at(FRIDAY, 14))
    assert waiting.expires_ms == at(last + 1, 16, 0, 0, 999)
    assert (waiting.effective_day, waiting.moved) == (WEDNESDAY, ""), "its own day was open"


LAST = day(2020, 2, 26)
"""The last day of a trade for the 29th of January."""


@pytest.mark.parametrize(
    ("rules", "announced_ms", "closed", "funded_day", "expected"),
    [
        pytest.param(10, at(LAST - 2, 9), LAST, LAST + 1, Settlement.SETTLED, id="two days ahead"),
        pytest.param(10, at(LAST - 1, 15), LAST, LAST + 1, Settlement.SETTLED, id="after the review before it"),
        pytest.param(10, at(LAST, 15), LAST, LAST + 1, Settlement.SETTLED, id="after its own review"),
        pytest.param(10, at(FRIDAY, 9), FRIDAY + 7, LAST + 1, Settlement.SETTLED, id="an earlier day"),
        pytest.param(10, at(LAST - 2, 9), LAST, LAST + 2, Settlement.FAILING, id="only one day more"),
        pytest.param(10, at(LAST - 2, 9), LAST + 1, LAST + 2, Settlement.FAILING, id="a later day"),
        pytest.param(9, at(LAST - 2, 9), LAST, LAST + 1, Settlement.FAILING, id="version 9"),
    ],
)
def test_a_failing_trade_gets_a_day_more_whenever_the_closure_is_announced(
    rules, announced_ms, closed, funded_day, expected
):
    world = founded(rules_version=rules)
    world.witnessed = False
    entered = instruct("alice", dvp(price=50_001), "bob", trade_day=WEDNESDAY, settle_day=WEDNESDAY, calendar="TARGET")
    world.do([entered, affirm(entered, "bob")], "alice", "bob")
    run(world, announced_ms)
    world.do(close(closed), "operator")
    run(world, at(funded_day, 9))
    world.do(Issue(CASH, account("bob"), 1), "icbc")
    run(world, at(funded_day, 15))
    ended = state(world, entered.id)
    assert (ended.settlement, ended.is_open) == (expected, False)


def test_an_instruction_that_nobody_matched_has_until_after_a_closed_last_day() -> None:
    world = founded()
    entered = instruct("alice", dvp(), "bob", trade_day=WEDNESDAY, settle_day=WEDNESDAY, calendar="TARGET")
    world.do(entered, "alice")
    last = day(2020, 2, 26)
    world.do(close(last), "operator")
    world.wait_until(at(last, 17))
    assert state(world, entered.id).processing is Processing.ACCEPTED
    assert state(world, entered.id).expires_ms == at(last + 1, 16, 0, 0, 999)
    world.wait_until(at(last + 1, 16, 1))
    world.block()
    assert state(world, entered.id).processing is Processing.CANCELLED


def test_who_instructs_for_a_closed_day_still_finds_his_counterparty() -> None:
    """Both sides got their settlement day with the trade, before anybody knew that it would be closed."""
    world = founded()
    days = {"trade_day": WEDNESDAY, "settle_day": FRIDAY, "calendar": "TARGET"}
    first = instruct("alice", dvp(), "bob", **days)  # type: ignore[arg-type]
    world.do(first, "alice")
    world.do(close(), "operator")
    second = instruct("bob", dvp(), "alice", **days)  # type: ignore[arg-type]
    world.do(second, "bob")
    for identifier in (first.id, second.id):
        row = state(world, identifier)
        assert (row.matched, row.effective_day) == (Matched.MATCHED, MONDAY)
        assert row.moved == "2020-01-31 closed: State mourning"
    world.wait_until(at(MONDAY, 14))
    assert state(world, second.id).settlement is Settlement.SETTLED


def test_a_day_that_is_reopened_in_time_has_moved_nothing() -> None:
    world = founded()
    identifier = trade(world)
    world.do(close(), "operator")
    world.do(ReopenDay(account("operator"), "TARGET", FRIDAY), "operator")
    world.wait_until(at(FRIDAY, 14))
    settled = state(world, identifier)
    assert (settled.final.time_ms, settled.moved) == (at(FRIDAY, 14), "")


def test_a_calendar_that_is_replaced_keeps_the_days_that_were_closed() -> None:
    world = founded()
    identifier = trade(world)
    world.do(close(), "operator")
    world.do(calendar(late=Lateness.MOVE), "operator")
    row = world.row(CalendarRow, calendar_key("TARGET"))
    assert row is not None
    assert (row.closed_days, row.version) == ((ClosedDay(FRIDAY, MOURNING),), 3)
    world.wait_until(at(MONDAY, 14))
    assert state(world, identifier).final.time_ms == at(MONDAY, 14)


def test_who_may_close_which_day() -> None:
    world = founded()
    world.refuse("not_permitted", close(by="alice"), "alice")
    world.refuse("not_permitted", close(by="csdc"), "csdc", rule="calendar TARGET")
    world.refuse("unknown_calendar", CloseDay(account("operator"), "NONE", FRIDAY, "-"), "operator")
    world.refuse("wrong_time", close(WEDNESDAY - 1), "operator", rule="2020-01-28 is over")
    world.refuse("wrong_time", close(FRIDAY + 1), "operator", rule="2020-02-01 is closed already")
    world.do(close(), "operator")
    world.refuse("wrong_time", close(), "operator", rule="2020-01-31 is closed already")
    world.refuse(
        "wrong_time", ReopenDay(account("operator"), "TARGET", MONDAY), "operator", rule="2020-02-03 was not closed"
    )


def test_days_that_are_closed_have_a_limit_and_are_forgotten_after_a_year() -> None:
    world = founded()
    weekdays = [number for number in range(FRIDAY, FRIDAY + 100) if world_is_open(world, number)][:65]
    for number in weekdays[:64]:
        world.do(close(number), "operator")
    world.refuse("bad_calendar", close(weekdays[64]), "operator", rule="64 days are closed at short notice")
    world.do(close(FRIDAY + 3 * 364), "operator", at_ms=at(FRIDAY + 2 * 364))
    row = world.row(CalendarRow, calendar_key("TARGET"))
    assert row is not None
    assert [closed.day for closed in row.closed_days] == [FRIDAY + 3 * 364]


def world_is_open(world: World, number: int) -> bool:
    row = world.row(CalendarRow, calendar_key("TARGET"))
    return row is not None and row.is_business_day(number)


def test_older_rules_do_not_know_closures() -> None:
    world = founded_at(rules_version=3)
    signed = world.signed(close(), "operator")
    said = simulate(world.version, signed, height=20, time_ms=world.now_ms, spec=world.spec, rules_version=3)
    assert said.receipt.reason is Reason.NOT_IN_FORCE


def test_what_moves_says_so_before_and_after() -> None:
    """From the moment of the closure on everybody reads when it settles and why, and that nobody is penalised."""
    world = founded()
    identifier = trade(world)
    world.do(close(), "operator")
    why = "moved to 2020-02-03 without penalty: 2020-01-31 closed: State mourning"
    for time_ms in (world.now_ms + 1_000, at(FRIDAY, 14)):
        world.wait_until(time_ms)
        told = seen(world, InstructionReasons, "instruction_reasons", identifier)
        line = told.told.line
        assert (line.code, line.rule, line.due_ms) == ("FUTU", "2020-01-31 closed: State mourning", at(MONDAY, 14))
        assert told.why == f"awaiting the settlement date; {why}"
        [listed] = seen(world, ReasonList, "instruction_list", account("bob"), b"", "", b"", 10).lines
        assert (listed.line, listed.why) == (line, told.why)
        for name in ("alice", "bob"):
            [task] = seen(world, Tasks, "tasks", account(name)).lines
            assert (task.what, task.reference, task.deadline_ms) == ("wait", identifier, at(MONDAY, 14))
            whose = "" if name == "alice" else " of alice"
            assert task.sentence == f"instruction {identifier.hex()[:8]}{whose} {why}; there is nothing to do"
        forecast = seen(world, Forecast, "forecast", identifier)
        assert (forecast.code, forecast.time_ms) == (0, at(MONDAY, 14))
    world.wait_until(at(MONDAY, 14))
    told = seen(world, InstructionReasons, "instruction_reasons", identifier)
    assert (told.told.line.settlement, told.why) == ("settled", why)
    assert seen(world, Tasks, "tasks", account("alice")).lines == ()
