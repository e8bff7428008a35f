"""The surcharges of entries, and the steps of their searches (protocol/sides.md, "Search work")."""

import pytest

from p2pledger.market.execution.surcharges import Surcharges
from p2pledger.market.features.settlement.rows import TradeId, legs_of
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.trade.trade_keys import AWAITING_REPORT, subject_of, terms_key, within_reach
from p2pledger.market.features.settlement.upgrades.earlier_prices import move_to_present_terms
from p2pledger.primitives.chain.work import MAX_EFFORT, SEARCH_STEP_WORK, surcharge_of
from p2pledger.primitives.market.changes import ExpelMember, NameSuccessor
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from tests.market.closing import close
from tests.market.execution.surcharged_paths import is_surcharged
from tests.market.features.exchange import venue
from tests.market.features.governance.council import council, enact
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    SSE,
    affirmation,
    allocation,
    cancellations,
    consents,
    delay_upgrade,
    market,
    pair,
    part,
    priced,
    purchase,
    repeated,
    report,
    sale,
    send,
    status,
    upgrade,
)
from tests.market.market_world import SHARE, account
from tests.market.trading import TODAY, at, state

FREE = None
"""No surcharge, whereas 0 is a surcharge without a search."""
UNRELATED = "a>b 1 bonds"
BILLED = f"{SALE}, c>sse 3"
"""Version 9 counts the clearing firm's fee as price."""


@pytest.fixture
def steps_of(monkeypatch):
    """Return a function that executes a simple transaction, and returns the search steps in its surcharge."""
    found, charge = [], Surcharges.charge

    def recording(self, maker, transaction, receipt, size_bytes):
        before = self.spent
        charge(self, maker, transaction, receipt, size_bytes)
        effort = self.spent - before - surcharge_of(transaction.operations, 0, size_bytes)
        found.append(FREE if self.spent == before else effort / SEARCH_STEP_WORK)

    def execute(world, operation):
        world.set_parameters(block_work=500_000)
        monkeypatch.setattr(Surcharges, "charge", recording)
        send(world, operation)
        return found[-1]

    return execute


def metered(world):
    block = world.place
    block.effort.begin(MAX_EFFORT, is_simple=True)
    return block


def dated(days):
    return {"trade_day": TODAY + days, "settle_day": TODAY + 5}


# A side's search for its trade


@pytest.mark.parametrize(("reported", "expected"), [(SALE, 0), (f"{SALE}, b>tax 1", 3)])
def test_a_closed_network_reads_an_equal_trade_of_more_than_two_legs_for_a_hidden_price(reported, expected, steps_of):
    world = market()
    send(world, report(reported))
    close(world, "csdc", "ccdc", "pboc")
    assert steps_of(world, sale()) == expected


@pytest.mark.parametrize(
    ("before", "after", "made", "expected"),
    [
        pytest.param(UNRELATED, "a/1>b 6 shares, b>a/1 600", sale(venue=SSE), 1, id="a fill in another account"),
        pytest.param(UNRELATED, priced(700), sale(), 1, id="a dearer new trade"),
        pytest.param(priced(700), UNRELATED, sale(), 1 + 2, id="a dearer earlier trade, with its legs"),
        pytest.param(UNRELATED, priced(700), sale(venue=SSE), FREE, id="a side with a venue"),
        pytest.param(UNRELATED, priced(700), sale("a>b 6 shares, b>agent 600 price", venue=SSE), 1, id="and an agent"),
    ],
)
def test_a_side_on_the_day_of_the_upgrade_to_version_10(before, after, made, expected, steps_of):
    world = market(9)
    send(world, report(before, "T"))
    upgrade(world)
    send(world, report(after, "U"))
    assert (steps_of(world, made), status(world, made)) == (expected, "waiting")


@pytest.mark.parametrize(
    ("earlier_day", "day", "expected"),
    [(0, 1, 1), (0, 2, FREE), (2, 2, 1), (2, 3, FREE), (3, 2, FREE), (3, 3, 1)],
)
def test_a_side_reads_other_prices_only_on_an_earlier_trade_date(earlier_day, day, expected, steps_of):
    """These are the day after the upgrade, and the dates of instructions from before it."""
    world = market(9)
    send(world, report(UNRELATED, **dated(earlier_day)))
    upgrade(world)
    send(world, report(priced(700), **dated(day)))
    assert steps_of(world, sale(**dated(day))) == expected


def test_a_trade_from_the_first_block_of_version_10_is_no_earlier_one(steps_of):
    world = market(9)
    send(world, report(UNRELATED, "U"))
    world.rules_version = 10
    send(world, report(priced(700)))
    assert steps_of(world, sale()) == 1


def test_all_trade_dates_are_earlier_until_the_pass_ends(steps_of, monkeypatch):
    world = market(9)
    delay_upgrade(world, monkeypatch)
    send(world, report(priced(700), **dated(3)))
    assert steps_of(world, sale(**dated(3))) == 1


@pytest.mark.parametrize(("day", "expected"), [(1, 1), (2, FREE)])
def test_trades_from_version_7_are_sought_by_reference_until_the_day_after_the_upgrade(
    day, expected, steps_of, monkeypatch
):
    world = market(7)
    send(world, report(UNRELATED, "T"))
    delay_upgrade(world, monkeypatch)
    assert steps_of(world, sale(SALE, "T", **dated(day))) == expected


@pytest.mark.parametrize("shares", [{"b1": 6}, {"b1": 4, "b2": 2}])
def test_a_late_report_takes_a_step_for_its_pair_and_for_each_allocation(shares, steps_of):
    world, halves = market(), pair(SALE, "T")
    send(world, *halves, allocation(halves[0].id, **shares))
    assert steps_of(world, report()) == 1 + len(shares)


@pytest.mark.parametrize(("reference", "expected"), [("T", 0), ("", 2)])
def test_the_upgrade_reads_a_trades_parts_unless_its_reference_lists_its_legs(reference, expected, monkeypatch):
    world, fill = market(9), report(BILLED, reference)
    send(world, fill, consents("a", "b", "c"), part(fill.id, 2), part(fill.id, 2))
    delay_upgrade(world, monkeypatch)
    world.block()
    block = metered(world)
    assert move_to_present_terms(world.books, block, TradeId(fill.id), state(world, fill.id))
    assert block.effort.work == expected * SEARCH_STEP_WORK


@pytest.mark.parametrize(("limit", "expected"), [(1, 1), (2, 2), (3, 2)])
def test_a_report_reads_a_limited_number_of_sides_within_reach(limit, expected):
    world, sales = market(), [sale(own=own, venue=SSE) for own in "12"]
    send(world, *sales)
    books, row = world.books, state(world, sales[0].id)
    key = subject_of(books, sales[0].id, row)
    terms = terms_key(books, key, row, legs_of(books, sales[0].id))
    found, unread = within_reach(books, world.place, terms, AWAITING_REPORT + key.bit_of(books, row.by), limit)
    assert ([each for each, _ in found], unread) == (sorted(each.id for each in sales)[:expected], b"")


# Surcharges without a search


@pytest.mark.parametrize(("is_named", "expected"), [(False, FREE), (True, 0)])
def test_a_side_that_names_the_instruction_that_it_answers(is_named, expected, steps_of):
    world, sold = market(), sale()
    send(world, sold)
    assert steps_of(world, purchase(answers=sold.id * is_named)) == expected


@pytest.mark.parametrize(("days_before", "expected"), [(0, FREE), (1, 0)])
def test_a_side_with_a_common_reference_that_was_due_before_the_upgrade_to_version_8(days_before, expected, steps_of):
    world, day = market(7), TODAY - days_before
    send(world, report(UNRELATED, "U"))
    upgrade(world)
    assert steps_of(world, sale(SALE, "T", trade_day=day, settle_day=day)) == expected


@pytest.mark.parametrize(("trade_day", "expected"), [(0, 0), (1, FREE)], ids=["before", "its first day"])
def test_a_side_at_the_start_of_the_duplicate_window(trade_day, expected, steps_of):
    world = market(retention_days=1, duplicate_window_days=1)
    send(world, sale(**dated(trade_day)))
    world.wait_until(at(TODAY + 2, 9))
    assert steps_of(world, purchase(**dated(trade_day))) == expected


@pytest.mark.parametrize(("limit", "expected"), [(6, FREE), (5, 0)])
def test_an_affirmation_of_a_side_whose_match_a_limit_has_stopped(limit, expected, steps_of):
    world, sold, bought = market(), sale(), purchase()
    terms = ACCOUNTS["b"], ACCOUNTS["a"], LimitKind.COUNTERPARTY, SHARE
    stopped = [bought, cancellations(bought.id, "b"), SetLimit(*terms, 6)] if limit < 6 else []
    send(world, SetLimit(*terms, limit), sold, *stopped)
    assert steps_of(world, affirmation(sold, "b")) == expected


@pytest.mark.parametrize(("name", "expected"), [("alice", False), ("csdc", True)], ids=["its owner", "the successor"])
def test_the_cancellation_of_a_trading_order_after_its_venues_expulsion(name, expected, monkeypatch):
    world = venue.listed(council())
    order = venue.enter(world, venue.ask("alice", 1, 100))
    enact(world, ExpelMember(SSE), NameSuccessor(SSE, account("csdc")))
    assert is_surcharged(monkeypatch, world, venue.cancel(order, name), name) == expected


# The search for a counterpart (protocol/settlement.md, "Ordered matching")

OTHER_FEE = f"{SALE}, a>tax 1"
"""A purchase with this fee is compared with a plain sale, and does not match it."""


def search(waiting, tolerance=0):
    """Return the meter of the search for the counterpart of a sale at 6.00."""
    world, sold = market(), sale(tolerance=tolerance, venue=SSE)  # It waits for its venue, outside the index.
    send(world, sold, *(purchase(text, own=f"{at}", tolerance=each) for at, (text, each) in enumerate(waiting)))
    block, statement = metered(world), statement_of(world.books, sold.id, state(world, sold.id))
    match_index.take_counterpart(world.books, block, TradeId(sold.id), statement)
    return block.effort


@pytest.mark.parametrize(
    ("waiting", "tolerance", "steps"),
    [
        pytest.param([(SALE, 0)], 0, 2, id="a class and a row"),
        pytest.param([(priced(601), 0)], 0, 1, id="a row out of reach"),
        pytest.param([(priced(601), 0)], 5, 1, id="out of its class's reach"),
        pytest.param([(priced(601), 1)] * 2, 1, 3, id="a class, one of two equally far rows, and the range below"),
        pytest.param([(OTHER_FEE, 0)] * 3, 0, 3, id="a class and the limit of comparisons"),
    ],
)
def test_the_steps_of_a_search_for_a_counterpart(waiting, tolerance, steps, monkeypatch):
    monkeypatch.setattr(match_index, "FREE_SEARCH_STEPS", 0)
    monkeypatch.setattr(match_index, "MAX_COUNTERPARTS", 2)
    assert search(waiting, tolerance).work == steps * SEARCH_STEP_WORK


@pytest.mark.parametrize(("rows", "is_unusual"), [(1, False), (2, True)])
def test_only_a_search_beyond_its_free_steps_is_unusual(rows, is_unusual, monkeypatch):
    monkeypatch.setattr(match_index, "FREE_SEARCH_STEPS", 2)
    effort = search([(OTHER_FEE, 0)] * rows)
    assert (effort.is_unusual, effort.work) == (is_unusual, is_unusual * SEARCH_STEP_WORK)


# The pass of version 10


def cost_of_upgrade(made):
    world = market(9)
    send(world, made)
    world.rules_version = 10
    return world.outcome(()).due.cost


@pytest.mark.parametrize(
    ("made", "cost"),
    [
        pytest.param(sale(venue=SSE), 2, id="a venue and no reference"),
        pytest.param(sale(SALE, "T", venue=SSE), 1, id="a venue and a reference"),
        pytest.param(sale(f"{SALE}, {repeated('c>sse 3', 14)}"), 16, id="other labels"),
        pytest.param(sale(f"{SALE}, {repeated('c>sse 3', 15)}"), 1, id="more than 16 legs"),
    ],
)
def test_an_instruction_costs_its_legs_if_the_pass_places_it_again_and_otherwise_1(made, cost):
    assert cost_of_upgrade(made) - cost_of_upgrade(sale()) == cost - 1
