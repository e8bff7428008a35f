"""A reference belongs to its venue, and a venue's repeated report is a repeat, whatever its salt."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.matching import decision, long_search
from p2pledger.market.features.settlement.rows import ALREADY_REPORTED, REPEATS_TRADE
from p2pledger.market.features.settlement.trade.trade_keys import MAX_CANDIDATES, KeyedInstruction
from p2pledger.primitives.market.fails import AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import Affirm, Leg, Settle
from tests.market.days.market import ACCOUNTS
from tests.market.features.settlement.fills import (
    AT_SZSE,
    PRICE,
    allocation,
    bought,
    cancellation,
    market,
    relation,
    report,
    send,
    send_together,
    side,
    upgrade,
)
from tests.market.features.settlement.further_accounts import register
from tests.market.market_world import CASH, SHARE
from tests.market.trading import TODAY, state

A, B = ACCOUNTS["a"], ACCOUNTS["b"]


def sides(*place, own="1", **terms):
    return [side(firm, own, *place, **terms) for firm in "ab"]


@pytest.mark.parametrize(
    ("second", "is_repeat"),
    [
        pytest.param(report(), True, id="equal"),
        pytest.param(report(charges=[Leg(A, ACCOUNTS["sse"], CASH, 4)]), True, id="with a fee"),
        pytest.param(report(calendar="NET"), True, id="another calendar"),
        pytest.param(report(units=7), False, id="another quantity"),
        pytest.param(report(cash=6 * PRICE + 1), False, id="another price"),
        pytest.param(report(buyer="b/1"), False, id="another account"),
        pytest.param(report(settle_day=TODAY + 1), False, id="another settlement date"),
        pytest.param(replace(report(), trade_day=TODAY - 1), False, id="another trade date"),
        pytest.param(report("F-2"), False, id="another reference"),
        pytest.param(report(venue="szse"), False, id="another venue"),
    ],
)
def test_what_makes_a_second_report_a_repeat(second, is_repeat):
    world = market()
    send(world, replace(report(), tolerance=5), second)
    expected = ("rejected", ALREADY_REPORTED) if is_repeat else ("matched", "")
    assert (relation(world, second), state(world, second.id).rule) == expected


@pytest.mark.parametrize(("rules_version", "reference", "expected"), [(10, "F-1", 6), (10, "", 12), (9, "F-1", 12)])
def test_a_repeat_leaves_the_venues_other_reports_in_its_transaction(rules_version, reference, expected):
    world = market(rules_version)
    send(world, [report(reference), report(reference), report("F-2", buyer="b/1")])
    assert bought(world, "b", "b/1") == (expected, 6)


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param(lambda first: [first, sides()[0]], id="one side"),
        pytest.param(lambda first: [first, *sides()], id="two sides without the reference"),
        pytest.param(lambda first: [*sides(reference="F-1"), first], id="two sides with it"),
        pytest.param(lambda first: [*sides({}, reference="F-1"), first], id="in a pair's place"),
        pytest.param(lambda first: [*sides({}), first], id="in doubt"),
        pytest.param(lambda first: [first, *sides(), Settle(first.id, A)], id="settled"),
        pytest.param(lambda first: [first, *sides(), allocation(first.id, "b", [("b", 2), ("b", 4)])], id="allocated"),
        pytest.param(
            lambda first: [
                first,
                *sides(),
                [*(AllowPartial(x, True) for x in (A, B)), SettlePart(first.id, A, SHARE, 2)],
            ],
            id="partly settled",
        ),
    ],
)
def test_a_repeat_is_recognised_in_each_state_of_the_first_report(steps):
    world, again = market(), report()
    send(world, *steps(report()), again)
    assert (state(world, again.id).rule, bought(world)) == (ALREADY_REPORTED, 6)


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param(lambda first: [first, *sides()], id="booked"),
        pytest.param(lambda first: [*sides({}), first, *map(cancellation, sides({}))], id="after a doubt"),
    ],
)
def test_a_cancelled_report_leaves_no_row_and_can_be_sent_again(steps):
    world, first = market(), report()
    send(world, *steps(first))
    world.pass_days(0.01)
    send(world, *(cancellation(first, by) for by in ("a", "b", "sse")))
    assert not list(world.books.rows(KeyedInstruction))
    send(world, report())
    assert bought(world) == 6


def test_a_report_that_the_firms_took_for_their_trade_leaves_no_row_when_that_is_cancelled():
    world, first = market(), report()
    send(world, *sides({}), first, cancellation(first, "a"), cancellation(first, "b"), *map(cancellation, sides({})))
    assert not list(world.books.rows(KeyedInstruction))


@pytest.mark.parametrize("settled", [0, 2])
def test_the_upgrade_lists_a_report_that_both_firms_had_booked(settled):
    world, first = market(9), report()
    part = [AllowPartial(A, True), AllowPartial(B, True), SettlePart(first.id, A, SHARE, settled)]
    send(world, first, *sides(), *[part] * bool(settled))
    upgrade(world)
    send(world, again := report(), other := report(units=4))
    assert (state(world, again.id).rule, relation(world, other)) == (ALREADY_REPORTED, "matched")


def test_a_registration_keeps_a_booked_report_under_its_new_key():
    world = market()
    buyer = world.open("b", "desk")

    def for_desk(made):
        delivery, payment = made.legs
        return replace(made, legs=(replace(delivery, taker=buyer), replace(payment, giver=buyer)))

    first, sold = for_desk(report()), for_desk(replace(side("a", "S"), counterparty=buyer))
    send(world, first, sold)
    world.do(for_desk(replace(side("b", "P"), by=buyer)), "b", "desk")
    register(world, "desk", buyer, "b")
    world.pass_days(0.001)
    send(world, again := for_desk(report()))
    assert state(world, again.id).rule == ALREADY_REPORTED


@pytest.mark.parametrize(("venue", "rule", "expected"), [("sse", REPEATS_TRADE, 6), ("szse", "", 15)])
def test_a_report_that_is_linked_to_the_firms_trade_stops_only_its_own_venue(venue, rule, expected):
    world, pair = market(), sides({}, reference="F-1")
    send(world, *pair, Settle(pair[0].id, A), report(), second := report(venue=venue, units=9))
    assert (state(world, second.id).rule, bought(world)) == (rule, expected)


def test_sides_that_wait_for_another_venue_do_not_free_a_report_from_doubt():
    world = market()
    send(world, *sides({}), *sides(AT_SZSE, own="2", reference="F-1"), fill := report())
    assert relation(world, fill) == "in doubt"


@pytest.mark.parametrize("first", [sides({}, reference="F-1"), [report(), *sides()]], ids=["the firms'", "a venue's"])
def test_a_report_with_the_reference_of_a_retired_trade_is_in_doubt(first):
    world = market()
    world.set_parameters(retention_days=1)
    send(world, *first)
    world.pass_days(4)
    send(world, late := report(settle_day=TODAY + 4))
    assert relation(world, late) == "in doubt"
    send(world, Affirm(late.id, B, late.digest, separate=True))
    assert relation(world, late) == "matched"


def test_many_fills_of_one_order_share_its_reference():
    world, fills = market(), [report(cash=100 + number, units=1) for number in range(MAX_CANDIDATES + 2)]
    send_together(world, fills)
    send(world, again := report(cash=100, units=1))
    assert (relation(world, again), bought(world)) == ("rejected", len(fills))


@pytest.mark.parametrize(("count", "expected"), [(3, "matched"), (4, "in doubt")])
def test_a_report_is_in_doubt_if_its_search_is_cut_short(count, expected, monkeypatch):
    monkeypatch.setattr(long_search, "MAX_SEARCHED", 3)
    world = market()
    send(world, [report(units=units) for units in range(1, count + 1)], last := report())
    assert relation(world, last) == expected


def test_a_report_that_lacked_room_for_its_search_becomes_a_trade_by_itself(monkeypatch):
    world = market()
    send(world, [report(units=1, cash=cash) for cash in range(1, 10)])
    world.set_parameters(block_work=500_000)
    monkeypatch.setattr(long_search, "SEARCH_STEP_WORK", 15_000)
    send(world, last := report())
    assert relation(world, last) == "in doubt"
    assert bought(world) == 9 + 6


@pytest.mark.parametrize(
    ("rules_version", "count", "expected"),
    [(9, 1, "matched"), (9, 2, "matched"), (10, 2, "in doubt"), (10, 3, "in doubt")],
)
def test_a_further_report_beside_equal_trades_that_hold_back_others(rules_version, count, expected, monkeypatch):
    monkeypatch.setattr(decision, "MAX_CANDIDATES", 2)
    world = market(rules_version)
    send_together(world, [each for number in range(count) for each in sides({}, own=f"S{number}")])
    send(world, [report(f"F{number}") for number in range(count)], last := report("LAST"))
    assert relation(world, last) == expected
