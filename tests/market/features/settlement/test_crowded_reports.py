"""A venue's report among many sides with its reference, or many listings at other prices."""

import pytest

from p2pledger.market.features.settlement.matching import linking, long_search
from p2pledger.market.features.settlement.trade.trade_keys import MAX_CANDIDATES, MAX_PASSED
from p2pledger.primitives.market.instructions import Affirm
from tests.market.days.market import ACCOUNTS
from tests.market.features.settlement.fills import (
    AT_SSE,
    PRICE,
    allocation,
    bought,
    cancellation,
    held,
    market,
    relation,
    report,
    send,
    send_together,
    side,
)
from tests.market.trading import state

CASH = 6 * PRICE


def separate(world, made, firm):
    return world.judged(Affirm(made.id, ACCOUNTS[firm], state(world, made.id).legs_digest, separate=True), firm)[0]


# Trades with one reference


def order_fills(count):
    """Return the reports of one order at different prices, and a side for the last one in key order."""
    fills = sorted((report(cash=CASH + at) for at in range(count)), key=lambda each: each.id)
    return fills, side("a", "S-1", reference="F-1", cash=fills[-1].legs[1].amount)


@pytest.mark.parametrize("count", [MAX_CANDIDATES, MAX_CANDIDATES + 1])
def test_a_held_side_finds_its_trade_among_many_with_its_reference(count):
    world, (fills, sold) = market(), order_fills(count)
    send_together(world, fills)
    send(world, held(sold))
    assert relation(world, sold) == fills[-1].id
    assert [each.id for each in fills if state(world, each.id).holds] == [fills[-1].id]


def test_a_side_that_cannot_read_all_trades_with_its_reference_tries_again(monkeypatch):
    world, (fills, sold) = market(), order_fills(MAX_CANDIDATES + 2)
    send_together(world, fills)
    monkeypatch.setattr(long_search, "MAX_SEARCHED", 1)
    assert world.judged(held(sold), "a")[0] == "not_matched"
    send(world, sold)
    assert relation(world, sold) == "conflicting"
    send(world, side("a", "S-2", reference="F-1", cash=fills[0].legs[1].amount))
    world.pass_days(0.001)
    assert relation(world, sold) == fills[-1].id


# Sides with one reference


def order_sides(count, reference="F-1", place=AT_SSE):
    """Return the seller's sides of one order. Only the last in key order has the report's price."""
    names = sorted(map(str, range(count)), key=lambda own: side("a", own).id)
    return [side("a", own, place, reference=reference, cash=CASH + count - at) for at, own in enumerate(names, 1)]


@pytest.mark.parametrize("count", [MAX_CANDIDATES + 1, pytest.param(linking.MAX_SIDES, marks=pytest.mark.slow)])
def test_a_report_finds_its_held_side_among_many_with_its_reference(count):
    world, (*others, sold) = market(), order_sides(count)
    send_together(world, others)
    world.set_parameters(block_work=500_000)
    send(world, held(sold), fill := report())
    assert (relation(world, sold), bought(world)) == (fill.id, 0)


@pytest.mark.parametrize(("count", "expected"), [(3, "matched"), (4, "in doubt")])
def test_a_report_waits_until_it_can_read_all_sides_with_its_reference(count, expected, monkeypatch):
    monkeypatch.setattr(linking, "MAX_SIDES", 3)
    world, (*others, sold) = market(), order_sides(count)
    send(world, others, sold, fill := report())
    assert relation(world, fill) == expected
    if expected == "in doubt":
        assert separate(world, fill, "b") == "ambiguous_affirmation"
    send(world, cancellation(others[0]))
    assert (bought(world), relation(world, sold)) == (6, fill.id)


@pytest.mark.parametrize(("count", "expected"), [(3, "ok"), (4, "bad_part")])
def test_an_allocation_is_refused_if_it_cannot_read_all_sides_with_its_reference(count, expected, monkeypatch):
    monkeypatch.setattr(linking, "MAX_SIDES", 3)
    world = market()
    send(world, block := report(), order_sides(count, "F-1/1"))
    assert world.judged(allocation(block.id, "b", [("b/1", 4), ("b/2", 2)]), "a", "b")[0] == expected


@pytest.mark.parametrize(("count", "expected"), [(4, "ok"), (5, "ambiguous_affirmation")])
def test_an_affirmation_is_refused_if_it_cannot_read_all_other_sides_with_the_reference(count, expected, monkeypatch):
    monkeypatch.setattr(linking, "MAX_SIDES", 3)
    world, sides = market(), order_sides(count, place={})
    send(world, sides)
    assert world.judged(Affirm(sides[0].id, ACCOUNTS["b"], sides[0].digest), "b")[0] == expected


# Listings at other prices


def dearer(firm, count, place=AT_SSE):
    return [side(firm, f"S{number}", place, cash=CASH + 1 + number) for number in range(count)]


@pytest.mark.parametrize(
    ("rules_version", "count", "expected"),
    [
        (9, MAX_CANDIDATES - 1, "linked"),
        (9, MAX_CANDIDATES, "missed"),
        (10, MAX_CANDIDATES, "linked"),
        pytest.param(10, MAX_PASSED, "linked", marks=pytest.mark.slow),
        pytest.param(10, MAX_PASSED + 1, "in doubt", marks=pytest.mark.slow),
    ],
)
def test_sides_at_other_prices_hide_no_side_with_a_wide_tolerance(rules_version, count, expected):
    world, others, sold = market(rules_version), dearer("a", count), side("a", "WIDE", tolerance=5_000)
    send(world, held(sold))
    send_together(world, others)
    send(world, fill := report())
    relations = {"linked": (fill.id, "matched"), "missed": ("waiting", "matched"), "in doubt": ("waiting", "in doubt")}
    assert (relation(world, sold), relation(world, fill)) == relations[expected]
    send(world, cancellation(others[0]))
    world.pass_days(0.001)
    assert relation(world, sold) == ("waiting" if expected == "missed" else fill.id)


@pytest.mark.parametrize(("rules_version", "expected"), [(9, "matched"), (10, "in doubt")])
def test_pairs_at_other_prices_hide_no_pair_with_a_wide_tolerance(rules_version, expected):
    world, pair = market(rules_version), [side(firm, "WIDE", {}, tolerance=5_000) for firm in "ab"]
    send_together(world, [*dearer("a", MAX_CANDIDATES, {}), *dearer("b", MAX_CANDIDATES, {}), *pair])
    send(world, fill := report())
    assert relation(world, fill) == expected
    assert (state(world, fill.id).conflict in {each.id for each in pair}) == (expected == "in doubt")


@pytest.mark.slow
@pytest.mark.parametrize(("count", "expected"), [(MAX_PASSED, "matched"), (MAX_PASSED + 1, "in doubt")])
def test_a_firm_can_call_a_report_separate_that_too_many_pairs_have_put_in_doubt(count, expected):
    world = market()
    send_together(world, [*dearer("a", count, {}), *dearer("b", count, {})])
    send(world, fill := report())
    assert relation(world, fill) == expected
    assert (separate(world, fill, "b"), relation(world, fill)) == ("ok", "matched")
