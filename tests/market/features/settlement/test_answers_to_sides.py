"""Affirmations, cancellations and corrections of sides that are in unusual states (protocol/sides.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.rows import IsoReason, Settlement, Situation
from p2pledger.primitives.market.instructions import KeepInstruction
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import (
    SALE,
    SSE,
    affirmation,
    answer,
    cancellations,
    correction,
    legs_text,
    market,
    open_desk,
    pair,
    priced,
    purchase,
    registration,
    report,
    sale,
    send,
    split_shares,
    status,
    upgrade,
    verdict,
    wait,
)
from tests.market.market_world import OTHER_CASH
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
