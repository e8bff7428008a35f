"""A venue's report that arrives after the firms have matched its trade (docs/reference/protocol/sides.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.matching import venue_reports
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import Affirm, Leg, LegLabel
from tests.market.days.market import ACCOUNTS
from tests.market.features.settlement.fills import allocation, held, market, piece, relation, report, send, side
from tests.market.market_world import CASH
from tests.market.trading import state

AGENT = ACCOUNTS["agent"]


def matched_pair(world):
    halves = side("a", "S", {}, reference="F-1"), side("b", "P", {}, reference="F-1")
    send(world, *halves)
    return halves[0]


@pytest.mark.parametrize(
    ("rules_version", "is_side_first", "is_linked"), [(10, True, True), (10, False, True), (9, True, False)]
)
def test_a_held_side_stops_an_allocation_to_another_party(rules_version, is_side_first, is_linked):
    world = market(rules_version)
    block = matched_pair(world)
    world.do(allocation(block.id, "b", [("c", 6)]), "a", "b", "c")
    purchase = replace(side("c", "P", buyer="c"), counterparty=ACCOUNTS["a"])
    send(world, *((held(purchase), report()) if is_side_first else (report(), held(purchase))))
    expected = (piece(block, 1), 1) if is_linked else ("waiting", 0)
    assert (relation(world, purchase), state(world, piece(block, 1)).holds) == expected


@pytest.mark.parametrize(("rules_version", "limit", "is_linked"), [(10, 3, True), (10, 2, True), (9, 3, False)])
def test_the_place_reaches_the_allocations_of_an_allocation(rules_version, limit, is_linked, monkeypatch):
    monkeypatch.setattr(venue_reports, "MAX_SUCCESSORS", limit)
    world = market(rules_version)
    block = matched_pair(world)
    send(world, allocation(block.id, "b", [("b/1", 6)]))
    world.do(allocation(piece(block, 1), "b/1", [("b/2", 2), ("c", 4)]), "a", "b", "c")
    purchase = replace(side("c", "P", buyer="c", units=4), counterparty=ACCOUNTS["a"])
    send(world, purchase, report())
    world.block()
    assert relation(world, purchase) == (part_id(piece(block, 1), 2) if is_linked else "waiting")


@pytest.mark.parametrize(("limit", "reached_at_once"), [(1, 1), (2, 2), (3, 2), (4, 3)])
def test_tasks_take_the_place_to_the_allocations_beyond_the_limit(limit, reached_at_once, monkeypatch):
    monkeypatch.setattr(venue_reports, "MAX_SUCCESSORS", limit)
    world = market(10)
    block = matched_pair(world)
    levels = [piece(block, 1), part_id(piece(block, 1), 1), part_id(part_id(piece(block, 1), 1), 2)]
    send(world, allocation(block.id, "b", [("b/1", 6)]))
    world.do(allocation(levels[0], "b/1", [("b/2", 6)]), "a", "b")
    world.do(allocation(levels[1], "b/2", [("b/1", 2), ("c", 4)]), "a", "b", "c")
    purchase = replace(side("c", "P", buyer="c", units=4), counterparty=ACCOUNTS["a"])
    send(world, held(purchase), report())
    assert sum(bool(state(world, each).venue) for each in levels) == reached_at_once
    world.block()
    assert (relation(world, purchase), state(world, levels[2]).holds) == (levels[2], 1)


def with_agent(made, amount, rules_version):
    """Add an agent's payment of a part of the price."""
    legs = (*made.legs, Leg(AGENT, ACCOUNTS["a"], CASH, amount))
    labels = (LegLabel.DELIVERY, LegLabel.PRICE, LegLabel.PRICE) if rules_version >= 10 else ()
    return replace(made, legs=legs, leg_count=3, labels=labels)


@pytest.mark.parametrize(
    ("rules_version", "reported", "takes_over"),
    [
        pytest.param(10, (301, 300), True, id="the buyer's payment differs"),
        pytest.param(10, (300, 301), False, id="the agent's payment differs"),
        pytest.param(9, (300, 300), True, id="version 9, nothing differs"),
        pytest.param(9, (301, 300), False, id="version 9"),
    ],
)
def test_an_agents_affirmation_of_a_pair_counts_if_its_own_payment_is_unchanged(rules_version, reported, takes_over):
    world = market(rules_version)
    halves = [side(firm, "OWN", {}, reference="F-1", tolerance=1, cash=300) for firm in "ab"]
    sale, purchase = (with_agent(each, 300, rules_version) for each in halves)
    fill = with_agent(report(cash=reported[0]), reported[1], rules_version)
    send(world, sale, purchase, Affirm(sale.id, AGENT, sale.digest), fill)
    assert (relation(world, fill) == "matched", relation(world, sale) == fill.id) == (takes_over, takes_over)
    trade = fill if takes_over else sale
    assert state(world, trade.id).is_agreed
    assert tuple(leg.amount for leg in legs_of(world.books, trade.id)[1:]) == (reported if takes_over else (300, 300))
