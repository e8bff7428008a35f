"""Searches for a trade or a counterpart at their bounds, which the tests lower (protocol/sides.md, "Long searches")."""

from dataclasses import replace

import pytest

from p2pledger.market.execution import surcharges
from p2pledger.market.features.settlement.matching import decision, long_search, placing
from p2pledger.market.features.settlement.rows import IsoReason
from p2pledger.market.features.settlement.search.match_index import Search
from p2pledger.market.features.settlement.trade import trade_keys
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    SSE,
    instruction,
    market,
    pair,
    priced,
    purchase,
    repeated,
    report,
    sale,
    send,
    status,
    statuses,
    upgrade,
    verdict,
    wait,
)
from tests.market.market_world import SHARE, founded
from tests.market.trading import dvp, instruct, state

BILLED = f"{SALE}, c>sse 3"
"""Version 9 counts the clearing firm's fee as price, so after an upgrade such a report has two searches."""


# A side's search for its trade


def test_a_side_takes_an_equal_trade_with_its_reference_although_it_has_not_read_all(monkeypatch):
    world, fills = market(), [report(priced(cash)) for cash in (601, 602, 603)]
    send(world, *fills)
    monkeypatch.setattr(decision, "MAX_CANDIDATES", 1)
    monkeypatch.setattr(long_search, "MAX_SEARCHED", 1)
    send(world, sold := sale(SALE, "T", tolerance=5))
    assert status(world, sold) == "linked"


@pytest.mark.parametrize(("limit", "nearest"), [(2, 599), (3, 600)])
def test_a_side_without_a_reference_takes_the_nearest_of_the_first_fills_that_fit(limit, nearest, monkeypatch):
    world, fills = market(), {cash: report(priced(cash)) for cash in (598, 599, 600)}
    send(world, *fills.values())
    monkeypatch.setattr(decision, "MAX_CANDIDATES", limit)
    send(world, sold := sale(venue=SSE, tolerance=5))
    assert state(world, sold.id).pair == fills[nearest].id


def test_a_waiting_side_that_cannot_read_its_new_report_tries_again(monkeypatch):
    world, sold, fill = market(), sale(venue=SSE), report()
    send(world, sold)
    with monkeypatch.context() as patch:
        patch.setattr(long_search, "MAX_SEARCHED", 0)
        send(world, fill)
    assert statuses(world, sold, fill) == ["waiting", "matched"]
    wait(world, 2)
    assert state(world, sold.id).pair == fill.id


@pytest.mark.parametrize(("steps", "expected"), [(2, "ok"), (1, "not_permitted")])
def test_a_side_is_refused_if_its_transaction_has_no_room_to_compare_its_trades_legs(steps, expected, monkeypatch):
    world = market(block_work=500_000)
    send(world, report())
    monkeypatch.setattr(surcharges, "MAX_EFFORT", steps * SEARCH_STEP_WORK)
    assert verdict(world, sale(SALE, "T")) == expected


# A report's search among listings at other prices


@pytest.mark.parametrize(("count", "expected"), [(1, "matched"), (2, "in doubt")])
@pytest.mark.parametrize("rules_version", [9, 10], ids=["upgraded", "new"])
def test_a_report_is_in_doubt_if_it_passes_too_many_dearer_pairs(rules_version, count, expected, monkeypatch):
    world = market(rules_version)
    send(world, *(pair(priced(601 + number), own=f"{number}") for number in range(count)))
    upgrade(world)
    monkeypatch.setattr(trade_keys, "MAX_PASSED", 1)
    send(world, sale(SALE, "T", venue=SSE), fill := report(BILLED))
    assert status(world, fill) == expected


@pytest.mark.parametrize(("count", "expected"), [(1, "matched"), (2, "in doubt")])
@pytest.mark.parametrize("book", [sale, purchase])
def test_a_report_is_in_doubt_if_it_passes_too_many_dearer_sides_of_either_firm(book, count, expected, monkeypatch):
    """The side in a customer's account has the report's price, and so does not count."""
    world, customers = market(), "a/1>b/1 6 shares, b/1>a/1 600"
    dearer = [book(priced(601 + number), own=f"{number}", venue=SSE) for number in range(count)]
    send(world, book(customers, venue=SSE), *dearer)
    monkeypatch.setattr(trade_keys, "MAX_PASSED", 1)
    send(world, fill := report())
    assert status(world, fill) == expected


# A search that a task continues


@pytest.fixture
def searching(monkeypatch):
    """Return a market and a sale whose nearest counterpart has gone into doubt, which has ended its search."""
    monkeypatch.setattr(placing, "MAX_BARRED", 1)
    world, sold = market(), sale(SALE, "S", otc=True, tolerance=5)
    send(world, doubted := purchase(own="DOUBTED"), report(), sold)
    assert statuses(world, doubted, sold) == ["in doubt", "waiting"]
    assert any(world.books.rows(Search))
    return world, sold


def test_a_continued_search_ends_after_both_groups_of_references(searching):
    world, sold = searching
    wait(world, 3)
    assert (status(world, sold), [*world.books.rows(Search)]) == ("waiting", [])


@pytest.mark.parametrize(
    ("meanwhile", "expected"),
    [
        pytest.param([], ["matched", "matched"], id="nothing"),
        pytest.param([purchase(SALE, "S", own="NEW", otc=True)], ["matched", "waiting"], id="it has matched"),
        pytest.param([report(priced(900), "S")], ["conflicting", "waiting"], id="it conflicts with a report"),
    ],
)
def test_a_continued_search_matches_only_a_side_that_still_waits(meanwhile, expected, monkeypatch):
    monkeypatch.setattr(placing, "MAX_BARRED", 1)
    world, terms = market(), {"otc": True, "tolerance": 5}
    sold, further = sale(SALE, "S", **terms), purchase(priced(601), **terms)
    send(world, purchase(own="DOUBTED"), further, report(), sold, *meanwhile)
    wait(world, 3)
    assert statuses(world, sold, further) == expected


def test_a_continued_search_that_a_limit_stops_changes_neither_side(monkeypatch):
    monkeypatch.setattr(placing, "MAX_BARRED", 1)
    world, terms = market(), {"otc": True, "tolerance": 5}
    halves = purchase(priced(601), **terms), sale("a/1>b 6 shares, b>a/1 600", "S", **terms)
    limit = SetLimit(ACCOUNTS["b"], ACCOUNTS["a"], LimitKind.COUNTERPARTY, SHARE, 6)
    send(world, limit, purchase(own="DOUBTED"), halves[0], report(), halves[1])
    before = [state(world, each.id) for each in halves]
    wait(world, 3)
    assert [state(world, each.id) for each in halves] == before


# The reason of a mismatch


@pytest.mark.parametrize(("legs", "reason"), [(16, IsoReason.DQUA), (17, IsoReason.DSEC)])
def test_the_search_for_a_near_instruction_ends_at_a_large_one(legs, reason):
    """Instructions without a reference are read first."""
    world, large = market(), instruction("b", "a", repeated("a>b 1 bonds", legs))
    send(world, large, instruction("b", "a", priced(600, 7), "T"), sold := instruction("a", "b"))
    assert state(world, sold.id).reason is reason


FAR, OTHER_QUANTITY, OTHER_PRICE = dvp("carol", price=1), dvp(quantity=11), dvp(price=1_001)


@pytest.mark.parametrize(
    ("waiting", "reason"),
    [
        pytest.param([FAR, OTHER_PRICE], IsoReason.DMON, id="the nearer one last"),
        pytest.param([OTHER_PRICE, FAR], IsoReason.DMON, id="the nearer one first"),
        pytest.param([OTHER_QUANTITY, OTHER_PRICE], IsoReason.DQUA, id="the first of two equally near"),
        pytest.param([*[FAR] * 31, OTHER_PRICE], IsoReason.DMON, id="the 32nd"),
        pytest.param([*[FAR] * 32, OTHER_PRICE], IsoReason.DSEC, id="the 33rd"),
    ],
)
def test_version_4_names_the_mismatch_with_the_nearest_of_32_instructions(waiting, reason):
    world, sold = founded(rules_version=4), instruct("alice", dvp(), "bob")
    templates = [instruct("bob", dvp(), "alice", salted=number.to_bytes(16)) for number in range(len(waiting))]
    templates.sort(key=lambda each: each.id)
    world.do([replace(each, legs=tuple(legs)) for each, legs in zip(templates, waiting, strict=True)], "bob")
    world.do(sold, "alice")
    assert state(world, sold.id).reason is reason


# The largest amounts


@pytest.mark.parametrize(
    ("text", "terms"),
    [
        pytest.param(priced(U64_MAX), {"tolerance": 1}, id="cash and tolerance"),
        pytest.param(repeated(f"a>b {U64_MAX} shares", 2), {}, id="two deliveries"),
    ],
)
def test_a_side_whose_figures_exceed_64_bits_is_linked_to_its_report(text, terms):
    world, sold = market(), sale(text, venue=SSE, **terms)
    send(world, sold, fill := report(text))
    assert state(world, sold.id).pair == fill.id
