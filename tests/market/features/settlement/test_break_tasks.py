"""When a break is due, and which sides are breaks. Every view gives the same answer."""

import pytest

from p2pledger.market.features.settlement.views.break_pairing import MAX_PAIRED_IN_LOOKUP
from p2pledger.primitives.market.instructions import SetHold
from p2pledger.primitives.responses.open_trades import OpenTrades
from p2pledger.primitives.responses.views import InstructionReasons, InstructionStatement, ReasonList, Tasks
from tests.market.features.settlement.sides import ALICE, BOB, purchase, sale
from tests.market.market_world import DAY_MS, SHARE, founded
from tests.market.reading.queries import seen
from tests.market.trading import TODAY


def end_of(day):
    return (day + 1) * DAY_MS - 1


def deadlines(world, party):
    return [(line.what, line.deadline_ms) for line in seen(world, Tasks, "tasks", party).lines]


def codes(world, side):
    """The reason code of a side in each view that reports one."""
    listed = seen(world, ReasonList, "instruction_list", side.by, b"", "", b"", 100).lines
    named = seen(world, ReasonList, "instruction_list", b"", b"", side.own_reference, b"", 100).lines
    desk = seen(world, OpenTrades, "open_trades", side.by, "", b"", 100).lines
    return {
        seen(world, InstructionStatement, "instruction", side.id).line.code,
        seen(world, InstructionReasons, "instruction_reasons", side.id).told.line.code,
        *(each.line.code for each in (*listed, *named, *desk) if each.line.id == side.id),
    }


def test_affirmations_breaks_and_holds_are_due_at_the_cut_off_of_the_settlement_date():
    world, due = founded(), end_of(TODAY + 2)
    world.do(sale(), "alice")
    assert deadlines(world, BOB) == [("affirm", due)]
    world.do(purchase(price=707), "bob")
    assert deadlines(world, BOB) == [("correct_instruction", due)]
    world.do(SetHold(sale().id, ALICE, True), "alice")
    assert deadlines(world, ALICE) == [("correct_instruction", due), ("set_hold", due)]
    world.pass_days(4)
    assert deadlines(world, BOB) == [("correct_instruction", due)]


def test_a_break_in_the_settlement_date_is_due_on_the_earlier_date():
    world = founded()
    world.do(sale(settle_day=TODAY + 9), "alice")
    world.do(purchase(settle_day=TODAY + 2), "bob")
    assert deadlines(world, ALICE) == deadlines(world, BOB) == [("correct_instruction", end_of(TODAY + 2))]


@pytest.mark.parametrize("terms", [{"asset": SHARE, "quantity": 300, "price": 4_100}, {"price": 790}])
def test_a_side_that_is_in_no_break_lacks_its_counterpart(terms):
    world, extra = founded(), purchase("P-2", **terms)
    world.do(sale(), "alice")
    world.do([purchase(price=707), extra], "bob")
    assert codes(world, sale()) == codes(world, purchase()) == {"DMON"}
    assert codes(world, extra) == {"CMIS"}
    assert seen(world, InstructionReasons, "instruction_reasons", sale().id).why.endswith("7.00 against 7.07")


def test_an_unrelated_side_lacks_its_counterpart_among_many_others():
    world = founded()
    world.do(sale(), "alice")
    others = [purchase(f"P-{at}", asset=SHARE, quantity=20 + at, price=9) for at in range(MAX_PAIRED_IN_LOOKUP)]
    for each in others:
        world.do(each, "bob")
    assert codes(world, others[0]) == codes(world, sale()) == {"CMIS"}
