"""A side without a reference takes only its own trade: in its own accounts, and no allocation of a booked block."""

from dataclasses import replace
from itertools import permutations

import pytest

from p2pledger.market.features.settlement.matching import block_bookings, long_search
from p2pledger.market.features.settlement.trade.trade_keys import MAX_CANDIDATES, KeyedInstruction
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.responses.views import InstructionReasons
from tests.market.days.market import ACCOUNTS
from tests.market.features.settlement.fills import (
    AT_SSE,
    OTC,
    allocation,
    bought,
    cancellation,
    held,
    legs_of_sale,
    market,
    piece,
    relation,
    report,
    send,
    send_together,
    side,
    upgrade,
)
from tests.market.features.settlement.further_accounts import further_account
from tests.market.features.settlement.sides import correction, sentences, tasks
from tests.market.market_world import CASH, SHARE
from tests.market.reading.queries import seen

A, B = ACCOUNTS["a"], ACCOUNTS["b"]


# Accounts


@pytest.mark.quick_cases("(3, 0, 1, 2)")
@pytest.mark.parametrize("order", list(permutations(range(4))), ids=str)
def test_a_held_house_purchase_and_a_customers_equal_one_keep_their_own_fills(order):
    world, house, customer = market(), side("b", "HOUSE"), side("b", "CUSTOMER", buyer="b/2")
    fills = report("F-1"), report("F-2", buyer="b/2")
    messages = [held(house), customer, *fills]
    send(world, *(messages[at] for at in order))
    assert [relation(world, each) for each in (house, customer)] == [each.id for each in fills]
    assert bought(world, "b", "b/2") == (0, 6)


@pytest.mark.parametrize("is_side_first", [False, True], ids=["report first", "side first"])
@pytest.mark.parametrize(
    ("rules_version", "made", "is_linked"),
    [
        pytest.param(10, side("a", "S", seller="a/1", buyer="b/1"), True, id="both accounts"),
        pytest.param(10, side("a", "S", seller="a/1"), True, id="only the other firm"),
        pytest.param(10, side("a", "S", seller="a/1", buyer="b/2"), False, id="another client"),
        pytest.param(10, side("a", "S", seller="a/2"), False, id="another own account"),
        pytest.param(10, side("a", "S"), False, id="the main account"),
        pytest.param(10, side("a", "S", reference="F-1"), True, id="the main account and the reference"),
        pytest.param(9, side("a", "S"), True, id="the main account under version 9"),
        pytest.param(
            10,
            replace(side("a", "S"), legs=(legs_of_sale("a/1")[0], legs_of_sale()[1])),
            False,
            id="the main account for the cash",
        ),
    ],
)
def test_the_accounts_that_a_side_must_name(rules_version, made, is_linked, is_side_first):
    world, fill = market(rules_version), report(seller="a/1", buyer="b/1")
    send(world, *((made, fill) if is_side_first else (fill, made)))
    assert relation(world, made) == (fill.id if is_linked else "waiting")


def test_a_side_in_the_wrong_account_gets_a_task_and_makes_no_second_trade():
    world, sold, fill = market(), side("a", "S"), report(seller="a/1")
    send(world, fill, sold, side("b", "P"))
    [sentence] = sentences(world, A)
    assert tasks(world, A) == ["correct_instruction"]
    account = ACCOUNTS["a/1"].hex()[:16]
    assert f"its hold would not stop the equal trade {fill.id.hex()[:16]} in the account {account}:" in sentence
    assert seen(world, InstructionReasons, "instruction_reasons", sold.id).told.line.code == "SAFE"
    send(world, correction(side("a", "S", seller="a/1")))
    assert (relation(world, sold), bought(world)) == (fill.id, 6)


@pytest.mark.parametrize(("seller", "expected"), [("a/1", "matched"), ("a", "in doubt")])
def test_only_sides_that_would_link_free_a_report_from_the_firms_equal_trade(seller, expected):
    world, fill = market(), report(seller="a/1")
    send(world, side("a", "S1", {}), side("b", "P1", {}), side("a", "S2", seller=seller), side("b", "P2"), fill)
    assert relation(world, fill) == expected


# Many equal fills


def after_all(make, others):
    """Return an instruction that every search reads after the others."""
    last = max(each.id for each in others)
    return next(each for each in map(make, map(str, range(10**6))) if each.id > last)


@pytest.mark.parametrize("count", [MAX_CANDIDATES - 1, MAX_CANDIDATES, MAX_CANDIDATES + 1])
def test_a_report_finds_its_held_side_after_many_equal_ones(count):
    world, others = market(), [side("a", f"S{number}", calendar="REAL") for number in range(count)]
    sold = after_all(lambda own: side("a", own, seller="a/1", calendar="REAL"), others)
    send_together(world, others)
    send(world, held(sold), fill := report(seller="a/1", calendar="REAL"))
    assert (relation(world, sold), bought(world)) == (fill.id, 0)


def test_the_overflow_is_read_after_the_other_sides_have_gone_and_leaves_no_row():
    world, others = market(), [side("a", f"S{number}") for number in range(MAX_CANDIDATES)]
    kept, cancelled = side("a", "KEPT", seller="a/1"), side("a", "CANCELLED", seller="a/2")
    send_together(world, [*others, kept, cancelled, *map(cancellation, (*others, cancelled))])
    assert [key[38:70] for key, _ in world.books.rows(KeyedInstruction)] == [kept.id]
    send(world, fill := report(seller="a/1"))
    assert relation(world, kept) == fill.id
    assert {key[38:70] for key, _ in world.books.rows(KeyedInstruction)} == {fill.id}


@pytest.mark.parametrize("is_side_first", [False, True], ids=["report first", "side first"])
def test_a_side_finds_its_fill_after_many_equal_ones(is_side_first):
    world, others = market(), [report(f"F{number}") for number in range(MAX_CANDIDATES + 6)]
    fill, sold = after_all(lambda name: report(name, seller="a/1"), others), side("a", "S", seller="a/1")
    send_together(world, others)
    send(world, *((sold, fill) if is_side_first else (fill, sold)))
    assert relation(world, sold) == fill.id


@pytest.mark.parametrize(("count", "is_found"), [(2, True), (3, False)])
def test_a_side_whose_search_is_cut_short_waits_and_searches_again(count, is_found, monkeypatch):
    monkeypatch.setattr(long_search, "MAX_SEARCHED", 3)
    world, others = market(), [report(f"F{number}") for number in range(count)]
    fill, sold = after_all(lambda name: report(name, seller="a/1"), others), side("a", "S", seller="a/1")
    send(world, [*others, fill], sold)
    assert relation(world, sold) == (fill.id if is_found else "waiting")
    send(world, side("a", "HOUSE"))
    world.pass_days(0.01)
    assert relation(world, sold) == fill.id


def test_a_side_waits_if_its_transaction_has_no_room_for_the_search(monkeypatch):
    monkeypatch.setattr(long_search, "SEARCH_STEP_WORK", 15_000)
    world, others = market(), [report(f"F{number}") for number in range(8)]
    fill, sold = after_all(lambda name: report(name, seller="a/1"), others), side("a", "S", seller="a/1")
    world.set_parameters(block_work=500_000)
    send(world, [*others, fill], sold)
    assert relation(world, sold) == "waiting"
    world.pass_days(0.001)
    assert relation(world, sold) == fill.id


@pytest.mark.parametrize(("count", "expected"), [(MAX_CANDIDATES, "waiting"), (MAX_CANDIDATES + 1, "in doubt")])
def test_an_otc_side_is_in_doubt_if_equal_fills_could_hide_an_allocation(count, expected):
    world, sold = market(), side("a", "S", OTC)
    send_together(world, [*(report(f"F{number}") for number in range(count)), sold])
    assert relation(world, sold) == expected
    assert any("give it a common reference" in each for each in sentences(world, A)) == (expected == "in doubt")
    send(world, replace(correction(sold), reference="OTC-1"))
    assert relation(world, sold) == "waiting"


@pytest.mark.slow
@pytest.mark.parametrize("are_sides_first", [False, True], ids=["reports first", "sides first"])
@pytest.mark.parametrize("count", [100, pytest.param(1_000, marks=pytest.mark.full_size)])
def test_each_of_many_accounts_gets_its_own_fill_at_once(count, are_sides_first):
    world, sides, fills = market(), [], []
    world.checked = world.witnessed = False
    for number in range(count):
        seller = further_account(world, f"desk {number}", "a")
        legs = Leg(seller, B, SHARE, 6), Leg(B, seller, CASH, 600)
        sides.append(replace(side("a", f"S{number}"), legs=legs))
        fills.append(replace(report(f"F{number}"), legs=legs))
    messages = [*sides, *fills[::-1]] if are_sides_first else [*fills, *sides[::-1]]
    for each in messages:
        send_together(world, [each])
    assert [relation(world, each) for each in sides] == [each.id for each in fills]


# Allocations


def block_messages(place):
    """Return a block of 10, the two firms' sides of it, and its allocation as 6 and 4."""
    sides = side("a", "BLOCK-S", place, units=10), side("b", "BLOCK-P", place, units=10)
    block = sides[0] if place is OTC else report("BLOCK", units=10)
    return block, sides, allocation(block.id, "b", [("b/1", 6), ("b/2", 4)])


@pytest.mark.parametrize("is_booked_first", [True, False])
def test_a_side_takes_no_allocation_of_a_block_that_its_firm_has_booked(is_booked_first):
    world, (block, (sold, _), shares) = market(), block_messages(AT_SSE)
    send(world, block, *((sold, shares) if is_booked_first else (shares, sold)))
    send(world, held(second := side("a", "S")), purchased := side("b", "P", buyer="b/1"))
    assert (relation(world, second), relation(world, purchased)) == ("waiting", piece(block, 1))
    send(world, fill := report())
    assert (relation(world, second), bought(world, "b", "b/1")) == (fill.id, (0, 6))


@pytest.mark.parametrize(("rules_version", "expected"), [(9, ("in doubt", 0)), (10, ("matched", 6))])
def test_a_further_trade_over_the_counter_is_no_allocation_of_a_booked_block(rules_version, expected):
    world, (_, sides, shares) = market(rules_version), block_messages(OTC)
    send(world, *sides, shares, sold := side("a", "S", OTC), side("b", "P", OTC))
    assert (relation(world, sold), bought(world)) == expected


def test_a_side_with_an_allocations_reference_is_linked_although_its_firm_has_booked_the_block():
    world, (block, sides, shares) = market(), block_messages(AT_SSE)
    send(world, block, *sides, shares, purchased := side("b", "P", reference="BLOCK/1"), sold := side("a", "S"))
    assert (relation(world, purchased), relation(world, sold)) == (piece(block, 1), "waiting")


def test_a_doubt_about_an_allocation_ends_when_the_firm_books_the_block():
    world, (block, (sold, _), shares) = market(), block_messages(AT_SSE)
    send(world, block, shares, second := side("a", "S", {}))
    assert relation(world, second) == "in doubt"
    send(world, sold)
    world.pass_days(0.0001)
    assert (relation(world, second), tasks(world, B)) == ("waiting", ["affirm"])


@pytest.mark.parametrize("position", range(3), ids=["first", "between", "last"])
def test_bookings_pass_to_the_allocations_of_an_allocation(position):
    world, (block, (sold, _), shares) = market(), block_messages(AT_SSE)
    steps = [shares, allocation(piece(block, 1), "b/1", [("b/1", 5), ("b/2", 1)])]
    steps.insert(position, sold)
    send(world, block, *steps, second := side("a", "S", units=5))
    assert relation(world, second) == "waiting"


@pytest.mark.parametrize(("limit", "verdict"), [(4, "ok"), (3, "not_permitted")])
def test_the_allocations_that_one_link_changes_are_limited(limit, verdict, monkeypatch):
    monkeypatch.setattr(block_bookings, "MAX_SUCCESSORS", limit)
    world, (block, (sold, _), shares) = market(), block_messages(AT_SSE)
    send(world, block, shares, allocation(piece(block, 1), "b/1", [("b/1", 5), ("b/2", 1)]))
    assert world.judged(sold, "a")[0] == verdict


def test_the_upgrade_passes_earlier_bookings_to_allocations():
    world, (block, (sold, _), shares) = market(9), block_messages(AT_SSE)
    send(world, block, sold, shares)
    upgrade(world)
    send(world, second := side("a", "S"), purchased := side("b", "P", buyer="b/1"))
    assert (relation(world, second), relation(world, purchased)) == ("waiting", piece(block, 1))


def test_the_upgrade_links_a_side_that_equal_fills_had_hidden():
    world, others = market(9), [report(f"F{number}") for number in range(MAX_CANDIDATES)]
    fill, sold = after_all(lambda name: report(name, seller="a/1"), others), side("a", "S", seller="a/1")
    send_together(world, [*others, fill, sold])
    assert relation(world, sold) == "waiting"
    upgrade(world)
    assert relation(world, sold) == fill.id
