"""Sides, reports and allocations that meet a trade which has retired (protocol/sides.md)."""

import pytest

from p2pledger.market.features.settlement.matching import held_reports, long_search
from p2pledger.market.features.settlement.matching.held_reports import HeldReport
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import SetHold
from tests.market.closing import close
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    SSE,
    affirmation,
    allocation,
    answer,
    as_text,
    cancellations,
    market,
    pair,
    priced,
    purchase,
    report,
    retire,
    sale,
    send,
    status,
    upgrade,
    verdict,
    wait,
)
from tests.market.trading import TODAY, state


def with_retired(*made, rules_version=10):
    world = market(rules_version)
    send(world, *made)
    upgrade(world)
    retire(world, *made)
    return world


@pytest.mark.parametrize(
    ("place", "is_closed", "expected"),
    [({}, False, "in doubt"), ({}, True, "in doubt"), ({"otc": True}, False, "waiting")],
    ids=["no place", "no place in a closed network", "over the counter"],
)
def test_only_a_side_without_a_place_is_in_doubt_about_a_retired_report(place, is_closed, expected):
    world = with_retired(report())
    if is_closed:
        close(world, "csdc", "ccdc", "pboc")
    send(world, sold := sale(**place))
    assert status(world, sold) == expected


@pytest.mark.parametrize(("limit", "expected"), [(2, "retired"), (1, "ok")])
def test_a_side_repeats_a_retired_fill_only_if_it_has_read_all_equal_ones(limit, expected, monkeypatch):
    world = with_retired(report(), report(SALE, "U"))
    monkeypatch.setattr(long_search, "MAX_SEARCHED", limit)
    assert verdict(world, sale(venue=SSE)) == expected


@pytest.mark.parametrize(("units", "expected"), [(6, "in doubt"), (7, "waiting")])
def test_after_the_upgrade_a_side_with_a_paying_agent_may_repeat_a_retired_trade_at_any_price(units, expected):
    world = with_retired(report(), rules_version=9)
    send(world, sold := sale(f"a>b {units} shares, b>agent 700 price"))
    assert status(world, sold) == expected


def test_a_side_with_a_retired_pairs_reference_is_not_affirmed():
    world = with_retired(*pair(SALE, "T"))
    send(world, again := sale(SALE, "T", own="AGAIN"))
    assert verdict(world, affirmation(again, "b")) == "ambiguous_affirmation"


def test_a_report_is_in_doubt_about_the_first_retired_pair_with_its_reference():
    halves = [*pair(priced(601), "T", own="1"), *pair(priced(602), "T", own="2")]
    world = with_retired(*halves)
    send(world, fill := report(settle_day=TODAY + 2))
    assert (status(world, fill), state(world, fill.id).conflict) == ("in doubt", min(halves[0].id, halves[2].id))


def test_no_allocation_takes_the_reference_of_a_retired_pair():
    world = with_retired(*pair(priced(400, 4), "T/1"))
    send(world, block := report(settle_day=TODAY + 2))
    assert answer(world, allocation(block.id, b1=4, b2=2)) == ("bad_part", "T/1 already names another trade")


def test_a_late_charge_reaches_the_open_allocation_of_a_block_whose_other_one_has_retired():
    world, block, own_trade = market(), report(), pair("a>b/1 4 shares, b/1>a 400", "T/1", own="PART")
    send(world, *own_trade, block, allocation(block.id, b1=4, b2=2))
    send(world, SetHold(part_id(block.id, 2), ACCOUNTS["a"], True))
    retire(world, *own_trade)
    send(world, purchase(f"{SALE}, b>tax 60", "T"))
    assert as_text(state(world, part_id(block.id, 2)).added_charges) == "b/2>tax 20"


# Reports that a trade has held back


def test_a_cancelled_trade_retires_once_its_report_is_in_doubt_about_another():
    world, halves, others = market(retention_days=1), pair(own="1"), pair(own="2")
    first, second = halves[0], others[0]
    send(world, *halves, fill := report(), *others, cancellations(first.id, "a", "b"))
    wait(world, 2)
    assert state(world, fill.id).conflict == second.id
    retire(world, first)
    assert status(world, second) == "matched"


def test_a_trade_retires_after_the_last_row_of_the_reports_that_it_has_held_back(monkeypatch):
    monkeypatch.setattr(held_reports, "MAX_CANDIDATES", 1)
    world, halves, fills = market(), pair(SALE, "T"), [report(priced(cash)) for cash in (601, 602)]
    send(world, *halves, *fills, *(cancellations(each.id, "sse") for each in fills))
    assert len([*world.books.rows(HeldReport)]) == 2
    retire(world)
    world.pass_days(3)
    assert (world.row(InstructionRow, halves[0].id), [*world.books.rows(HeldReport)]) == (None, [])
