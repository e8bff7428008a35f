"""A firm withdraws a wrong side with its hold, or keeps a trade that somebody has asked to cancel."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.lifecycle import holds
from p2pledger.market.features.settlement.lifecycle.holds import MAX_PASSING_SIDES
from p2pledger.market.features.settlement.rows import IsoReason, Settlement
from p2pledger.primitives.market.instructions import (
    AuthoriseVenue,
    Cancel,
    KeepInstruction,
    Leg,
    LockInstruction,
    SetHold,
    Settle,
)
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.responses.matching import WITHDRAWN
from p2pledger.primitives.responses.views import InstructionReasons
from tests.market.days.market import ACCOUNTS, UNITS
from tests.market.features.settlement.fills import (
    OTC,
    allocation,
    bought,
    cancellation,
    held,
    market,
    piece,
    relation,
    report,
    send,
    send_together,
    side,
    upgrade,
)
from tests.market.features.settlement.sides import correction
from tests.market.market_world import CASH
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, marked, state

B = ACCOUNTS["b"]


def wrong_side(own="W", **terms):
    return side("b", own, reference="F-1", units=5, **terms)


def keep(made, by):
    return KeepInstruction(made.id, ACCOUNTS[by])


# Withdrawing a side


@pytest.mark.parametrize(("rules_version", "verdict"), [(9, "not_matched"), (10, "ok")])
def test_a_side_that_differs_from_its_trade_is_cancelled_alone(rules_version, verdict):
    world, wrong = market(rules_version), wrong_side()
    send(world, trade := report(), wrong)
    assert world.judged(cancellation(wrong), "b")[0] == verdict
    assert (state(world, trade.id).cancels, bought(world)) == (0, 6)


@pytest.mark.parametrize(
    ("wrong", "is_told"),
    [(wrong_side(), True), (side("b", "W", {}), False), (side("b", "W", units=5), False)],
    ids=["conflicting", "in doubt", "waiting"],
)
def test_a_withdrawn_side_says_that_the_trade_it_named_stands(wrong, is_told):
    world = market()
    send(world, report(), wrong, cancellation(wrong))
    assert relation(world, wrong) == "cancelled"
    assert (WITHDRAWN in seen(world, InstructionReasons, "instruction_reasons", wrong.id).why) == is_told


@pytest.mark.parametrize(
    ("steps", "holds_left"),
    [
        pytest.param(lambda wrong, trade: [], 1, id="it waits"),
        pytest.param(lambda wrong, trade: [cancellation(wrong)], 0, id="cancelled"),
        pytest.param(lambda wrong, trade: [side("b", "R", reference="F-1")], 1, id="replaced"),
        pytest.param(lambda wrong, trade: [side("b", "R"), cancellation(wrong)], 0, id="replaced and cancelled"),
        pytest.param(lambda wrong, trade: [held(side("b", "R")), cancellation(wrong)], 1, id="its replacement is held"),
        pytest.param(lambda wrong, trade: [SetHold(trade.id, B, True), cancellation(wrong)], 1, id="the trade is held"),
        pytest.param(lambda wrong, trade: [cancellation(wrong, "a")], 1, id="rejected by the other firm"),
        pytest.param(lambda wrong, trade: [cancellation(wrong, "a"), cancellation(wrong)], 0, id="and then cancelled"),
    ],
)
def test_a_passed_hold_ends_with_its_side(steps, holds_left):
    world, wrong, trade = market(), wrong_side(), report()
    send(world, held(wrong), trade, *steps(wrong, trade))
    assert (state(world, trade.id).holds, bought(world)) == (holds_left, 0 if holds_left else 6)


@pytest.mark.parametrize("is_rejected", [False, True])
@pytest.mark.parametrize(("rules_version", "holds_left"), [(9, 1), (10, 0)])
def test_a_passed_hold_ends_when_its_side_expires(rules_version, holds_left, is_rejected):
    world, wrong, trade = market(rules_version), wrong_side(), report(settle_day=TODAY + 30)
    send(world, held(wrong), trade, *[cancellation(wrong, "a")] * is_rejected)
    world.pass_days(19)
    assert state(world, trade.id).holds == 1
    world.pass_days(3)
    assert (relation(world, wrong), state(world, trade.id).holds) == ("cancelled", holds_left)


@pytest.mark.parametrize("order", [(0, 1), (1, 0)], ids=str)
def test_a_hold_of_two_sides_ends_with_the_second(order):
    world, wrong, trade = market(), [wrong_side("W1"), wrong_side("W2")], report()
    send(world, *map(held, wrong), trade)
    holds_left = []
    for at in order:
        send(world, cancellation(wrong[at]))
        holds_left.append(state(world, trade.id).holds)
    assert holds_left == [1, 0]


def test_a_conflict_from_before_the_upgrade_is_withdrawn_with_its_hold():
    world, wrong, trade = market(9), wrong_side(), report()
    send(world, held(wrong), trade)
    upgrade(world)
    assert state(world, trade.id).holds == 1
    send(world, cancellation(wrong))
    assert bought(world) == 6


def test_the_sides_that_share_a_hold_are_limited():
    world, trade = market(), report()
    sides = [replace(wrong_side(f"W{number}"), reference="X") for number in range(MAX_PASSING_SIDES + 1)]
    corrections = [replace(correction(each), reference="F-1") for each in sides]
    send_together(world, [trade, *(operation for each in sides for operation in held(each)), *corrections[:-1]])
    world.refuse("not_permitted", corrections[-1], "b", rule="64 conflicting sides hold this trade already")
    send_together(world, [cancellation(each) for each in sides[:-1]])
    assert bought(world) == 6


@pytest.mark.parametrize(("limit", "expected"), [(4, (1, 2, 3)), (3, (1, 2, 0))])
def test_the_hold_ends_in_allocations_and_in_theirs(limit, expected, monkeypatch):
    monkeypatch.setattr(holds, "MAX_SUCCESSORS", limit)
    world, wrong, trade = market(), wrong_side(), report()
    send(world, held(wrong), trade, allocation(trade.id, "b", [("b/1", 1), ("b", 5)]))
    send(world, allocation(piece(trade, 2), "b", [("b/2", 2), ("b", 3)]), cancellation(wrong))
    assert bought(world, "b/1", "b/2", "b") == expected


def test_the_hold_ends_in_a_novated_side():
    world, wrong, trade = market(), wrong_side(calendar="CCP"), report(calendar="CCP")
    send(world, held(wrong), trade)
    assert (bought(world), state(world, side_id(trade.id, B)).holds) == (0, 1)
    send(world, cancellation(wrong))
    world.pass_days(1)
    assert bought(world) == 6


@pytest.mark.parametrize(("rules_version", "verdict", "expected"), [(9, "instruction_closed", 2), (10, "ok", 0)])
def test_a_held_side_stops_the_open_allocations_of_its_block(rules_version, verdict, expected):
    world, trade = market(rules_version), report()
    send(world, trade, allocation(trade.id, "b", [("b/1", 4), ("b/2", 2)]), Settle(piece(trade, 1), trade.by))
    assert (
        world.judged([*held(side("a", "S", reference="X")), correction(side("a", "S", reference="F-1"))], "a")[0]
        == verdict
    )
    assert bought(world, "b/1", "b/2") == (4, expected)


@pytest.mark.parametrize(("limit", "verdict"), [(2, "ok"), (1, "not_permitted")])
def test_the_allocations_that_a_side_holds_are_limited(limit, verdict, monkeypatch):
    monkeypatch.setattr(holds, "MAX_SUCCESSORS", limit)
    world, trade, wrong = market(), report(), wrong_side()
    send(world, trade, allocation(trade.id, "b", [("b/1", 4), ("b/2", 2)]), held(replace(wrong, reference="X")))
    assert world.judged(correction(wrong), "b")[0] == verdict
    send(world, cancellation(wrong))
    assert bought(world, "b/1", "b/2") == (4, 2)


def test_a_side_that_comes_after_a_novation_holds_only_its_firms_novated_side():
    world, trade = market(), report(calendar="CCP", units=UNITS + 1)
    send(world, trade)
    assert bought(world) == 0
    send(world, held(side("b", "P", reference="X", calendar="CCP", units=UNITS + 1)))
    send(world, correction(side("b", "P", reference="F-1", calendar="CCP", units=UNITS + 1)))
    assert [state(world, side_id(trade.id, ACCOUNTS[firm])).holds for firm in "ab"] == [0, 1]


# Keeping a trade


def with_pair(**terms):
    world, sold, purchased = market(), side("a", "S", OTC, **terms), side("b", "P", OTC, **terms)
    send(world, sold, purchased)
    return world, sold, purchased


@pytest.mark.parametrize("by", ["a", "b"], ids=["withdrawn", "refused"])
def test_a_kept_trade_needs_both_requests_again(by):
    world, sold, purchased = with_pair()
    before = state(world, sold.id), state(world, purchased.id)
    send(world, cancellation(sold), keep(purchased, by))
    assert (state(world, sold.id), state(world, purchased.id)) == before
    send(world, cancellation(purchased))
    assert relation(world, sold) == "matched"
    send(world, cancellation(sold))
    assert relation(world, sold) == "cancelled"


def test_two_firms_can_keep_a_trade_at_once():
    world, sold, _ = with_pair()
    send(world, cancellation(sold), keep(sold, "a"), keep(sold, "b"))
    assert bought(world) == 6


@pytest.mark.parametrize(
    ("terms", "is_held", "reason"),
    [
        ({"settle_day": TODAY + 1}, False, IsoReason.FUTU),
        ({"settle_day": TODAY + 1}, True, IsoReason.PREA),
        ({}, True, IsoReason.PREA),
        ({"units": UNITS + 1}, False, IsoReason.LACK),
    ],
)
def test_a_kept_trade_shows_its_former_reason(terms, is_held, reason):
    world, sold, _ = with_pair(**terms)
    send(world, SetHold(sold.id, B, is_held))
    assert (bought(world), state(world, sold.id).reason) == (0, reason)
    send(world, cancellation(sold))
    assert state(world, sold.id).reason is IsoReason.CANI
    send(world, keep(sold, "b"))
    assert state(world, sold.id).reason is reason


def test_a_kept_trade_does_not_show_a_hold_that_has_ended():
    world, sold, _ = with_pair()
    send(world, SetHold(sold.id, B, True))
    assert bought(world) == 0
    send(world, [cancellation(sold), SetHold(sold.id, B, False), keep(sold, "a")])
    assert state(world, sold.id).reason is IsoReason.CYCL


def test_a_kept_report_still_lacks_its_affirmation():
    world, trade = market(), report()
    send(world, AuthoriseVenue(B, trade.by, False), trade)
    assert (bought(world), state(world, trade.id).reason) == (0, IsoReason.NMAT)
    send(world, cancellation(trade, "a"), keep(trade, "a"))
    assert state(world, trade.id).reason is IsoReason.NMAT


@pytest.mark.parametrize(
    ("is_failing", "requests", "by", "verdict", "left"),
    [
        (False, ("a", "b"), "sse", "ok", 0),
        (False, ("a", "sse"), "b", "ok", 0),
        (False, ("a", "c"), "c", "ok", 1),
        (False, ("a",), "c", "not_a_participant", 1),
        (False, ("a",), "szse", "not_a_participant", 1),
        (True, ("a", "sse"), "b", "ok", 0),
        (True, ("a", "sse"), "sse", "ok", 1),
        (True, ("a",), "sse", "not_a_participant", 1),
    ],
)
def test_only_a_participant_that_is_needed_refuses_the_requests_of_others(is_failing, requests, by, verdict, left):
    """The firm c only pays the venue's fee."""
    world, trade = market(), report(units=UNITS + 1, charges=[Leg(ACCOUNTS["c"], ACCOUNTS["sse"], CASH, 9)])
    send(world, trade)
    if is_failing:
        assert (bought(world), state(world, trade.id).settlement) == (0, Settlement.FAILING)
    send(world, *(cancellation(trade, each) for each in requests))
    assert world.judged(keep(trade, by), by)[0] == verdict
    row = state(world, trade.id)
    assert (row.cancels, row.reason is IsoReason.CANI) == (left, bool(left))


def test_the_firms_cancel_a_failing_report_without_its_venue_or_its_paying_agent():
    world, trade = market(), report(units=UNITS + 1)
    delivery, payment = trade.legs
    send(world, trade := marked(replace(trade, legs=(delivery, replace(payment, taker=ACCOUNTS["agent"])))))
    assert bought(world) == 0
    send(world, cancellation(trade, "a"))
    assert relation(world, trade) == "matched"
    send(world, cancellation(trade, "b"))
    assert relation(world, trade) == "cancelled"


def test_a_linked_side_names_the_trade_to_keep():
    world, trade, purchased = market(), report(), side("b", "P")
    send(world, trade, purchased, cancellation(trade, "a"), keep(purchased, "b"))
    assert state(world, trade.id).cancels == 0


def test_only_an_open_and_revocable_trade_can_be_kept():
    world, sold, purchased = market(), side("a", "S", {}), side("b", "P", {})
    send(world, sold)
    world.refuse("not_matched", keep(sold, "a"), "a")
    send(world, purchased, doubted := report(), Cancel(doubted.id, B))
    world.refuse("not_matched", keep(doubted, "b"), "b")
    send(world, cancellation(sold), LockInstruction(sold.id, B))
    world.refuse("irrevocable", keep(sold, "a"), "a")
    assert bought(world) == 6
    world.refuse("instruction_closed", keep(sold, "a"), "a")


@pytest.mark.parametrize("is_reported_first", [False, True])
def test_a_broker_holds_and_releases_its_customers_side_before_and_after_the_link(is_reported_first):
    world, trade, sold = market(), report(seller="a/1"), side("a", "S", seller="a/1")
    send(world, *((trade, held(sold)) if is_reported_first else (held(sold), trade)))
    assert state(world, trade.id).holds == 1
    send(world, SetHold(sold.id, sold.by, False))
    assert state(world, trade.id).holds == 0


@pytest.mark.parametrize(
    ("rules_version", "named", "party"),
    [(9, "side", "a"), (10, "trade", "a"), (10, "side", "a/2"), (10, "side", "c")],
    ids=["version 9", "the trade itself", "another account of the firm", "another firm"],
)
def test_only_the_sender_of_a_linked_side_holds_for_a_participant(rules_version, named, party):
    world, made = market(rules_version), {"trade": report(seller="a/1"), "side": side("a", "S", seller="a/1")}
    send(world, *made.values())
    world.refuse("not_a_participant", SetHold(made[named].id, ACCOUNTS[party], True), party[0])
