"""Sides that find a trade and are not linked to it, and those that are placed again (protocol/sides.md)."""

import pytest

from p2pledger.market.execution import surcharges
from p2pledger.market.features.settlement.lifecycle import holds
from p2pledger.market.features.settlement.matching import decision, long_search, placing
from p2pledger.market.features.settlement.matching.rekeying import place_again
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.features.settlement.search.match_index import Search
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct
from tests.market.closing import close
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.schedule import scheduled
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    SSE,
    affirmation,
    allocation,
    cancellations,
    consents,
    hold,
    market,
    pair,
    part,
    priced,
    purchase,
    report,
    retire,
    sale,
    send,
    status,
    statuses,
    upgrade,
    verdict,
    wait,
)
from tests.market.market_world import SHARE
from tests.market.trading import TODAY, at, state

FIRST_ALLOCATION = "a>b/1 4 shares, b/1>a 400"


def limit_on_seller(units):
    return SetLimit(ACCOUNTS["b"], ACCOUNTS["a"], LimitKind.COUNTERPARTY, SHARE, units)


# Conflicts


def test_a_side_that_differs_from_all_fills_with_its_reference_conflicts_with_the_first():
    world, fills = market(), [report(priced(cash)) for cash in (601, 602)]
    send(world, *fills, sold := sale(SALE, "T"))
    assert state(world, sold.id).conflict == min(each.id for each in fills)


@pytest.mark.parametrize(("payer", "expected"), [("a/1", "linked"), ("a", "linked"), ("a/2", "conflicting")])
def test_under_version_9_a_side_names_a_charges_own_payer_or_its_main_account(payer, expected):
    world = market(9)
    send(world, report(f"{SALE}, a/1>tax 2"), sold := sale(f"{SALE}, {payer}>tax 2", "T"))
    assert status(world, sold) == expected


def test_a_side_whose_link_a_limit_stops_passes_its_hold_to_the_trade():
    """The limit is checked when the side affirms the report."""
    world, sold = market(), sale(SALE, "T", venue=SSE)
    send(world, AuthoriseVenue(ACCOUNTS["a"], SSE, False), limit_on_seller(5), sold, hold(sold, "a"), fill := report())
    assert (status(world, sold), state(world, fill.id).holds) == ("conflicting", 1)


def test_a_report_enters_although_the_hold_of_a_waiting_side_is_refused(monkeypatch):
    monkeypatch.setattr(holds, "MAX_PASSING_SIDES", 1)
    world, sales = market(), [sale(priced(601), "T", own=own, venue=SSE) for own in "12"]
    send(world, *([each, hold(each, "a")] for each in sales), fill := report())
    assert statuses(world, fill, *sales) == ["matched", "conflicting", "conflicting"]


def test_a_side_conflicts_if_its_search_ends_among_retired_trades(monkeypatch):
    world, fills = market(), [report(priced(cash)) for cash in (601, 602)]
    send(world, *fills)
    retire(world, *fills)
    with monkeypatch.context() as patch:
        patch.setattr(decision, "MAX_CANDIDATES", 1)
        patch.setattr(long_search, "MAX_SEARCHED", 0)
        send(world, sold := sale(SALE, "T"))
    first, unread = sorted(each.id for each in fills)
    assert (status(world, sold), state(world, sold.id).conflict) == ("conflicting", unread)
    wait(world, 2)
    assert (status(world, sold), state(world, sold.id).conflict) == ("conflicting", first)


# Trades that are not the side's


@pytest.mark.parametrize(("is_cancelled", "expected"), [(False, "linked"), (True, "waiting")])
def test_a_late_report_offers_no_cancelled_allocation(is_cancelled, expected):
    world, block, bought = market(), sale(SALE, "T"), purchase(FIRST_ALLOCATION, own="PART", venue=SSE)
    send(world, block, affirmation(block, "b"), allocation(block.id, b1=4, b2=2))
    send(world, *[cancellations(part_id(block.id, 1), "a", "b")] * is_cancelled, bought, report())
    assert status(world, bought) == expected


@pytest.mark.parametrize(("seller", "expected"), [("a", "retired"), ("a/1", "ok")])
def test_a_retired_fill_whose_legs_were_stored_for_a_part_is_repeated_only_in_its_accounts(seller, expected):
    world, fill = market(), report()
    send(world, fill, consents("a", "b"), part(fill.id, 2))
    retire(world, fill)
    assert verdict(world, sale(f"{seller}>b 6 shares, b>{seller} 600", venue=SSE)) == expected


@pytest.mark.parametrize(("count", "expected"), [(1, "waiting"), (2, "in doubt")])
def test_a_side_passes_over_a_limited_number_of_trades_with_a_hidden_price(count, expected, monkeypatch):
    """The two prices of the dealing venue add up to the side's."""
    world, dealt = market(), "a>b 6 shares, b>sse 301 price, sse>a 299 price"
    send(world, *(report(dealt, f"T{number}") for number in range(count)))
    close(world, "csdc", "ccdc", "pboc")
    monkeypatch.setattr(decision, "MAX_CANDIDATES", 1)
    send(world, sold := sale())
    assert status(world, sold) == expected


# Sides that are placed again


def test_a_firm_that_books_a_block_ends_only_its_own_doubts_about_the_allocations():
    world, block, doubted = market(), report(), pair(FIRST_ALLOCATION, own="PART")
    send(world, block, allocation(block.id, b1=4, b2=2), *doubted, sale(SALE, "T"))
    assert scheduled(world, DueKind.PLACE_AGAIN) == [world.now_ms]
    wait(world, 1)
    assert statuses(world, *doubted) == ["waiting", "in doubt"]


def test_the_permission_for_a_sides_charges_is_not_checked_again_when_a_limit_lets_it_match():
    world, sold = market(), sale(f"{SALE}, a>tax 2")
    send(world, limit_on_seller(5), purchase(), sold)
    deny(world, "a", Instruct, above=601)
    send(world, limit_on_seller(6))
    wait(world)
    assert status(world, sold) == "matched"


def test_a_doubt_for_lack_of_room_in_the_transaction_ends_in_a_task(monkeypatch):
    """The earlier trade has another price, which only the search shows."""
    world = market(9, block_work=500_000)
    send(world, report(priced(700)))
    upgrade(world)
    monkeypatch.setattr(surcharges, "MAX_EFFORT", surcharges.MAX_EFFORT // 8 - 1)
    send(world, sold := sale())
    assert status(world, sold) == "in doubt"
    wait(world, 2)
    assert status(world, sold) == "waiting"


def test_the_task_of_a_side_that_has_retired_costs_1():
    world, sold = market(), sale()
    send(world, limit_on_seller(5), purchase(), sold, cancellations(sold.id, "a"))
    retire(world, sold)
    assert place_again(world.books, world.place, sold.id) == 1


def test_continued_searches_end_if_their_sides_retire_after_an_outage(monkeypatch):
    """Each search has stopped at a counterpart that went into doubt. Their task takes one search a second."""
    monkeypatch.setattr(placing, "MAX_BARRED", 1)
    world, names = market(retention_days=1), "123"
    sales = [sale(SALE, "S", own=own, otc=True) for own in names]
    doubted = [purchase(own=own) for own in names]
    send(world, *doubted, report(), *sales, *(cancellations(each.id, "a") for each in sales))
    world.wait_until(at(TODAY + 3, 9))
    world.pass_days(0.5 / 86_400)
    assert [world.row(InstructionRow, each.id) for each in sales] == [None] * 3
    assert any(world.books.rows(Search))
    wait(world, 3)
    assert not any(world.books.rows(Search))
