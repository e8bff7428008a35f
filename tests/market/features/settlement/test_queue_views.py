"""The queue, priorities and penalties in tasks, explanations and lists."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.fails import SetPriority
from p2pledger.primitives.responses.fails import PenaltyDetails
from p2pledger.primitives.responses.views import InstructionReasons, Tasks
from tests.market.closing import close
from tests.market.features.exchange.venue import read
from tests.market.features.settlement.fails import ALICE, BOB, market, run, sold, tasks
from tests.market.market_world import CASH, SHARE, founded
from tests.market.trading import TODAY, at, calendar, instruct, leg, state


@pytest.mark.parametrize("urgent", [0, 1])
@pytest.mark.parametrize("hour", [9, 17])
def test_the_task_names_the_trade_that_the_queue_leaves_short(urgent, hour):
    world = market()
    trades = [sold(world, 2_000, cash) for cash in (100, 200)]
    run(world, at(TODAY, hour))
    world.do([SetPriority(trades[urgent], ALICE, True), Issue(SHARE, ALICE, 1_000)], "alice", "issuer")
    lines = read(world, Tasks, "tasks", ALICE, reader="alice").lines
    assert [line.reference for line in lines if line.what == "cover"] == [trades[1 - urgent]]
    run(world, at(TODAY + 1, 15))
    assert state(world, trades[urgent]).settlement is Settlement.SETTLED


@pytest.mark.parametrize(
    ("real_time", "hour", "deadline_ms"),
    [
        (True, 15, at(TODAY, 16) + 999),
        (True, 17, at(TODAY + 1, 8)),
        (False, 15, at(TODAY, 16) + 999),
        (False, 17, at(TODAY + 1, 14)),
    ],
)
def test_a_fail_is_to_be_covered_by_the_cut_off_while_its_queue_is_served(real_time, hour, deadline_ms):
    world = founded()
    world.do(calendar(real_time=real_time), "operator")
    sold(world)
    run(world, at(TODAY, hour))
    assert tasks(world, ALICE)["cover"].deadline_ms == deadline_ms


def test_a_priority_shows_but_not_to_the_counterparty_in_a_closed_network():
    world = market()
    trade = sold(world)
    close(world)
    world.do(SetPriority(trade, ALICE, True), "alice")
    ours, theirs = (read(world, InstructionReasons, "instruction_reasons", trade, reader=x) for x in ("alice", "bob"))
    assert ours.why == f"{theirs.why}; high priority for alice"
    [task] = read(world, Tasks, "tasks", ALICE, reader="alice").lines
    assert "; high priority for alice; " in task.sentence


def test_each_side_sees_a_penaltys_cause_under_its_own_reference():
    world = market()
    legs = [leg("alice", "bob", SHARE, 10_000), leg("bob", "alice", CASH, 100)]
    world.do(replace(instruct("alice", legs, "bob", calendar="TARGET"), own_reference="A-1"), "alice")
    run(world, at(TODAY + 1, 9))
    world.do(replace(instruct("bob", legs, "alice", calendar="TARGET"), own_reference="B-1"), "bob")
    run(world, at(TODAY + 1, 17))
    for name, party, reference in (("alice", ALICE, "A-1"), ("bob", BOB, "B-1")):
        lines = read(world, PenaltyDetails, "penalty_details", party, b"", reader=name).lines
        assert [(line.cause, line.penalty.debtor, line.penalty.amount, line.own_reference) for line in lines] == [
            ("late_matching", BOB, 2_500, reference),
            ("fail", ALICE, 5_000, reference),
        ]
