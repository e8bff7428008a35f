"""Entry, matching and cancellation just before and from the rules version that changed them."""

import pytest

from p2pledger import core
from p2pledger.market.features.settlement.rows import Processing
from p2pledger.primitives.market.credit import CommitUnits, ReleaseUnits, ReserveUnits
from p2pledger.primitives.market.instructions import AddLegs, AuthoriseVenue, Cancel, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.responses.matching import Rivals
from tests.market.features.corporate_actions.servicing import told
from tests.market.features.settlement.fails import ALICE, BOB, CSDC, SSE, tasks
from tests.market.market_world import BOND, CASH, founded, in_bulk
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, matched, settle, state


def with_venue(version):
    world = founded(rules_version=version)
    authorities = [AuthoriseVenue(side, SSE, True) for side in (ALICE, BOB)]
    world.do([calendar(), SetVenue(CSDC, BOND, SSE, True), *authorities], "operator", "csdc", "alice", "bob")
    return world


@pytest.mark.parametrize(("version", "reason"), [(6, "instruction_closed"), (7, "ok")])
def test_a_second_settle_ten_minutes_before_the_cut_off(version, reason):
    world = with_venue(version)
    trade = matched(world, calendar="TARGET", at_ms=at(TODAY, 15, 50))
    world.do(settle(trade, "bob"), "bob")
    assert world.judged(settle(trade, "bob"), "bob")[0] == reason
    assert world.free("bob", BOND) == 1_010


def test_a_past_settlement_date_is_accepted_from_version_5_and_stays_in_the_core():
    overdue = instruct("alice", dvp(), "bob", trade_day=TODAY - 3, settle_day=TODAY - 3, calendar="TARGET")
    with_venue(4).refuse("bad_value_date", overdue, "alice")
    assert in_bulk(with_venue(5), overdue, "alice") == core.compiled


@pytest.mark.parametrize(("version", "names_day"), [(3, False), (4, True)])
def test_a_refusal_after_the_cut_off_names_the_next_open_day(version, names_day):
    trade = instruct("alice", dvp(), "bob", calendar="TARGET")
    rule = with_venue(version).refuse("late", trade, "alice", at_ms=at(TODAY, 17))
    assert ("2026-03-03" in rule) == names_day


@pytest.mark.parametrize(("version", "is_in_core"), [(5, False), (6, core.compiled)])
def test_the_core_compares_an_instruction_with_many_cash_legs(version, is_in_core):
    world = founded(rules_version=version)
    world.do(instruct("bob", [leg("bob", "alice", CASH, amount) for amount in range(1, 41)], "alice"), "bob")
    assert in_bulk(world, instruct("alice", dvp(), "bob"), "alice") == is_in_core


@pytest.mark.parametrize(("version", "cost"), [(6, 1), (7, 2)])
def test_the_cost_of_an_unmatched_instructions_expiry(version, cost):
    world, trade = founded(rules_version=version), instruct("alice", dvp(), "bob")
    world.do(trade, "alice")
    assert world.pass_days(40)[-1].due.cost == cost
    assert state(world, trade.id).processing is Processing.CANCELLED


@pytest.mark.parametrize(("version", "hour"), [(6, 14), (7, 10)])
def test_the_last_affirmation_brings_the_attempt_forward(version, hour):
    world = with_venue(version)
    trade = instruct("sse", dvp("alice", "carol"), origin=Origin.VENUE, calendar="TARGET")
    world.do(trade, "sse")
    world.do(calendar(settlement=10 * 60), "operator")
    world.do(affirm(trade, "carol"), "carol")
    assert state(world, trade.id).due_ms == at(TODAY, hour)


@pytest.mark.parametrize(("version", "processing"), [(3, Processing.ACCEPTED), (4, Processing.CANCELLED)])
def test_both_sides_cancel_a_venues_failing_trade(version, processing):
    world, trade = with_venue(version), instruct("sse", dvp(quantity=5_000), origin=Origin.VENUE, calendar="TARGET")
    world.do(trade, "sse")
    world.wait_until(at(TODAY, 14))
    world.do([Cancel(trade.id, ALICE), Cancel(trade.id, BOB)], "alice", "bob")
    assert state(world, trade.id).processing is processing


@pytest.mark.parametrize(("version", "reason"), [(6, "ok"), (7, "not_matched")])
def test_a_revoked_venue_completes_its_instruction(version, reason):
    world, (delivery, payment) = with_venue(version), dvp()
    trade = instruct("sse", [delivery], origin=Origin.VENUE, leg_count=2)
    world.do([trade, AuthoriseVenue(ALICE, SSE, False), AddLegs(trade.id, SSE, 1, (payment,))], "sse", "alice")
    assert world.judged(settle(trade.id, "sse"), "sse")[0] == reason


@pytest.mark.parametrize(("version", "reason"), [(6, "ok"), (7, "not_matched")])
def test_a_revoked_venue_trades_the_units_that_it_reserved(version, reason):
    world, trade = with_venue(version), instruct("sse", dvp(), origin=Origin.VENUE)
    world.do([ReserveUnits(SSE, ALICE, BOND, 10), AuthoriseVenue(ALICE, SSE, False)], "sse", "alice")
    assert in_bulk(world, trade, "sse") == core.compiled
    assert world.judged(settle(trade.id, "sse"), "sse")[0] == reason


@pytest.mark.parametrize(("version", "reason"), [(6, "ok"), (7, "over_limit")])
def test_a_released_commitment_with_a_reservation_still_caps_the_venue(version, reason):
    world = with_venue(version)
    world.do([CommitUnits(ALICE, SSE, BOND, 100), ReserveUnits(SSE, ALICE, BOND, 60)], "alice", "sse")
    world.do([AuthoriseVenue(ALICE, SSE, False), ReleaseUnits(ALICE, ALICE, SSE, BOND, 0)], "alice")
    assert world.judged(instruct("sse", dvp(quantity=61), origin=Origin.VENUE), "sse")[0] == reason


@pytest.mark.parametrize(("version", "warnings"), [(6, ["compare"]), (7, [])])
def test_sides_that_differ_only_in_their_references_are_rivals(version, warnings):
    world, ours = founded(rules_version=version), instruct("alice", dvp(), "bob", reference="A")
    world.do([instruct("bob", dvp(), "alice", reference="B"), ours], "bob", "alice")
    assert [line.what for line in told(world, Rivals, "rivals", (ours.id,)).lines] == warnings


@pytest.mark.parametrize(("version", "task"), [(6, "affirm"), (7, "correct_instruction")])
def test_the_task_for_a_break(version, task):
    world = founded(rules_version=version)
    world.do(instruct("alice", dvp(), "bob", reference="T"), "alice")
    world.do(instruct("bob", dvp(price=1_001), "alice", reference="T"), "bob")
    assert tasks(world, ALICE).keys() - {"wait"} == {task}
