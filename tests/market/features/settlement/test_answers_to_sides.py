"""Affirmations, cancellations and corrections of sides that are in unusual states (protocol/sides.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.execution import surcharges
from p2pledger.market.features.settlement.matching import near_matches
from p2pledger.market.features.settlement.matching.near_matches import AffirmedSides
from p2pledger.market.features.settlement.rows import IsoReason, Settlement, Situation
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.market.instructions import KeepInstruction
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.schedule import scheduled
from tests.market.features.settlement.written_trades import (
    SALE,
    SSE,
    affirmation,
    answer,
    cancellations,
    correction,
    instruction,
    is_surcharged,
    legs_text,
    market,
    open_desk,
    pair,
    priced,
    purchase,
    registration,
    repeated,
    report,
    retire,
    sale,
    send,
    split_shares,
    status,
    statuses,
    upgrade,
    verdict,
    wait,
)
from tests.market.market_world import DAY_MS, OTHER_CASH
from tests.market.trading import TODAY, at, calendar, state

# Declaring a separate trade


@pytest.mark.parametrize(
    ("place", "expected"),
    [({}, ("waiting", True)), ({"otc": True}, ("conflicting", True)), ({"venue": SSE}, ("conflicting", False))],
    ids=["no place", "over the counter", "a venue"],
)
def test_only_a_side_without_a_place_is_placed_again_when_its_sender_calls_it_separate(place, expected):
    world, sold = market(), sale(priced(601), "T", **place)
    send(world, fill := report(), sold, cancellations(fill.id, "a", "b", "sse"))
    send(world, affirmation(sold, "a", separate=True))
    assert (status(world, sold), state(world, sold.id).otc) == expected


def test_a_side_in_two_securities_cannot_be_called_separate():
    world, swap = market(), sale("a>b 6 shares, b>a 6 bonds")
    send(world, swap)
    assert verdict(world, affirmation(swap, "a", separate=True)) == "not_a_participant"


def with_desks_trade():
    """Return a market in which the account ``desk`` is in a trade key, so that its registration begins a pass."""
    world = market()
    open_desk(world)
    send(world, report("desk>b 1 shares, b>desk 100", "D"))
    return world


def test_a_report_that_waits_for_a_registration_cannot_be_called_separate():
    world, fill = with_desks_trade(), report()
    refusal = answer(world, [registration("a"), fill, affirmation(fill, "b", separate=True)])
    assert refusal == ("ambiguous_affirmation", Situation.BEING_REGISTERED.value)


@pytest.mark.parametrize(("firm", "expected"), [("a", "not_permitted"), ("b", "not_permitted"), ("c", "ok")])
def test_a_side_is_not_affirmed_while_an_account_of_its_firms_is_being_registered(firm, expected):
    world = with_desks_trade()
    send(world, sold := sale())
    assert verdict(world, [registration(firm), affirmation(sold, "b")]) == expected


def test_a_side_that_has_waited_for_a_registration_is_affirmed_once_it_has_been_placed():
    world, sold = with_desks_trade(), sale()
    send(world, [registration("a"), sold])
    assert verdict(world, affirmation(sold, "b"), world.now_ms) == "not_permitted"
    wait(world)
    assert verdict(world, affirmation(sold, "b")) == "ok"


# The digest of a linked side


@pytest.mark.parametrize(
    ("stated", "expected"),
    [
        pytest.param("desk>tax 2, b>desk 600, desk>b 6 shares", "ok", id="all its deliveries"),
        pytest.param("b>desk 600, desk>b 6 shares", "bad_legs", id="without its fee"),
    ],
)
def test_an_account_affirms_by_its_firms_linked_side_only_if_that_states_all_it_delivers(stated, expected):
    world, fill, sold = market(), report("desk>b 6 shares, b>desk 600, desk>tax 2"), sale(stated, "T")
    open_desk(world, "a")
    send(world, fill, sold)
    assert (status(world, sold), state(world, fill.id).is_agreed) == ("linked", False)
    assert verdict(world, affirmation(sold, "desk")) == expected
    assert state(world, fill.id).is_agreed == (expected == "ok")


def test_after_a_split_it_still_affirms_the_legs_as_they_were_agreed():
    world, later = market(), {"settle_day": TODAY + 2}
    fill, sold = report("desk>b 6 shares, b>desk 600", **later), sale("b>desk 600, desk>b 6 shares", "T", **later)
    open_desk(world, "a")
    send(world, fill)
    split_shares(world)
    send(world, sold, affirmation(sold, "desk"))
    assert (legs_text(world, fill.id), state(world, fill.id).is_agreed) == ("desk>b 12 shares, b>desk 600", True)


# Cancellations and corrections


@pytest.mark.parametrize(("name", "expected"), [("b", "instruction_closed"), ("a", "ok")])
def test_only_its_sender_is_refused_the_cancellation_of_a_side_that_an_affirmation_has_replaced(name, expected):
    world, sold, replaced = market(), sale(SALE, "T"), purchase(priced(601), "T")
    send(world, sold, replaced, affirmation(sold, "b"))
    assert verdict(world, cancellations(replaced.id, name)) == expected
    assert (status(world, sold), state(world, sold.id).cancels) == ("matched", 0)


def test_a_marked_correction_names_its_leg_with_an_unknown_asset():
    world, sold = market(), sale()
    marked = correction(sold, "a>b 6 shares, b>a 601 price")
    send(world, sold)
    reason, rule = answer(world, replace(marked, legs=(marked.legs[0], replace(marked.legs[1], asset=OTHER_CASH))))
    assert (reason, rule[:5]) == ("unknown_asset", "leg 1")


def test_a_trade_that_failed_under_version_8_can_be_kept():
    world, (sold, bought) = market(8), pair(priced(600, 5_000))
    send(world, sold, bought)
    run(world, at(TODAY, 17))
    upgrade(world)
    send(world, *cancellations(sold.id, "a"), KeepInstruction(sold.id, sold.by))
    row = state(world, sold.id)
    assert (row.settlement, row.cancels) == (Settlement.FAILING, 0)
    assert row.reason is not IsoReason.CANI


def test_a_report_with_an_own_reference_gets_no_counterparty():
    world, fill = market(), report("a>b 6 shares", own_reference="V-1")
    send(world, fill)
    assert state(world, fill.id).counterparty == b""


@pytest.mark.parametrize(
    ("made", "expected"),
    [(sale(SALE, "T"), "linked"), (sale(priced(601), "T"), "conflicting"), (sale(SALE, "U", otc=True), "late")],
    ids=["linked", "conflicting", "new"],
)
def test_after_a_strict_cut_off_a_side_enters_only_for_an_existing_trade(made, expected):
    world, made = market(), replace(made, calendar="STRICT")
    send(world, calendar("STRICT", by="sse"), report(calendar="STRICT"))
    reason = verdict(world, made, at(TODAY, 17))
    assert (status(world, made) if reason == "ok" else reason) == expected


# Rivals of an affirmation without an own reference


def test_two_payments_with_one_reference_are_not_one_trade():
    world, theirs = market(), instruction("a", "b", "a>b 5", "T")
    send(world, theirs, own := instruction("b", "a", "a>b 6", "T", settle_day=TODAY + 1), affirmation(theirs, "b"))
    assert statuses(world, theirs, own) == ["matched", "waiting"]


@pytest.mark.parametrize(("price", "expected"), [("", "ok"), (", b>a 600", "ambiguous_affirmation")])
def test_only_a_price_makes_a_side_in_another_security_a_near_match(price, expected):
    world, theirs = market(), sale(f"a>b 6 shares{price}")
    send(world, theirs, purchase(f"a>b 6 bonds{price}"))
    assert verdict(world, affirmation(theirs, "b")) == expected


@pytest.mark.parametrize(("legs", "expected"), [(15, "ok"), (16, "ambiguous_affirmation")])
def test_each_16_legs_of_a_waiting_side_count_as_a_further_comparison(legs, expected, monkeypatch):
    monkeypatch.setattr(near_matches, "MAX_COMPARED", 1)
    world, theirs = market(), sale()
    send(world, theirs, purchase(repeated("a>b 1 bonds", legs)))
    assert verdict(world, affirmation(theirs, "b")) == expected


@pytest.mark.parametrize(("room", "expected"), [(0, "ok"), (-1, "ambiguous_affirmation")])
def test_an_affirmation_is_refused_if_its_transaction_has_no_room_to_compare(room, expected, monkeypatch):
    world, theirs = market(block_work=500_000), sale()
    send(world, theirs, purchase("a>b 1 bonds"))
    monkeypatch.setattr(surcharges, "MAX_EFFORT", SEARCH_STEP_WORK + room)
    assert verdict(world, affirmation(theirs, "b")) == expected


def affirmed_by_account():
    """Return a market in which a has affirmed a purchase of b/1 under version 7."""
    world, earlier = market(7), instruction("b/1", "a", "a>b/1 6 shares, b/1>a 600")
    send(world, earlier, affirmation(earlier, "a"))
    upgrade(world)
    return world


def test_an_instruction_that_was_affirmed_under_version_7_stays_a_rival():
    world, again = affirmed_by_account(), instruction("a", "b/1", "a>b/1 6 shares, b/1>a 600")
    send(world, again)
    assert verdict(world, affirmation(again, "b/1")) == "ambiguous_affirmation"


@pytest.mark.parametrize(("buyer", "expected"), [("b/1", True), ("b/2", False)])
def test_the_comparison_with_it_bears_the_surcharge(buyer, expected, monkeypatch):
    world, other = affirmed_by_account(), instruction("a", buyer, f"a>{buyer} 7 shares, {buyer}>a 800")
    send(world, other)
    assert is_surcharged(world, affirmation(other, buyer), monkeypatch) == expected


@pytest.mark.parametrize(("ms", "expected"), [(-1, "ok"), (0, "retired")])
def test_only_an_instruction_that_has_been_due_for_the_retention_period_may_repeat_a_retired_rival(ms, expected):
    world, earlier, later = market(), instruction("b", "a"), instruction("a", "b", settle_day=TODAY + 2)
    send(world, earlier, affirmation(earlier, "a"))
    retire(world, earlier)
    send(world, later)
    assert verdict(world, affirmation(later, "b"), at(TODAY + 3, ms=ms)) == expected


def test_an_old_instruction_is_affirmed_if_its_rival_can_still_be_compared():
    world, earlier, later = market(), instruction("b", "a"), instruction("a", "b", priced(700, 8))
    send(world, earlier, affirmation(earlier, "a"), later, affirmation(later, "b"))
    assert statuses(world, earlier, later) == ["matched", "matched"]


def test_affirmed_sides_are_remembered_in_the_last_millisecond_before_their_expiry():
    world, sales = market(), [sale(own=f"S{day}", settle_day=TODAY + day) for day in (0, 1)]
    send(world, *sales, *(affirmation(each, "b") for each in sales))
    last_ms = state(world, sales[1].id).expires_ms
    run(world, at(TODAY + 1, 15))
    world.wait_until(last_ms)
    assert scheduled(world, DueKind.FORGET_AFFIRMED) == [last_ms + DAY_MS]


def forget(waiting_legs):
    """Let an affirmed side expire while an instruction in bonds waits. Return the world and the tasks' cost."""
    world, sold = market(), sale()
    send(world, sold, affirmation(sold, "b"), purchase(repeated("a>b 1 bonds", waiting_legs), settle_day=TODAY + 9))
    end_ms = state(world, sold.id).expires_ms
    run(world, end_ms)
    return world, world.wait_until(end_ms + 1).due.cost


@pytest.mark.parametrize(("legs", "is_kept"), [(2, False), (3, True)])
def test_affirmed_sides_are_remembered_if_too_many_legs_wait_to_rule_out_a_rival(legs, is_kept, monkeypatch):
    monkeypatch.setattr(near_matches, "MAX_COMPARED", 2)
    world, _ = forget(legs)
    assert any(world.books.rows(AffirmedSides)) == is_kept


def test_the_task_that_forgets_them_costs_one_more_for_each_16_legs_that_it_reads():
    assert forget(16)[1] == forget(15)[1] + 1
