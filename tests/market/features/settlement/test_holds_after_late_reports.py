"""A held side that names its venue stops its trade, also if the venue's report comes last."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.matching import venue_reports
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.fails import part_id
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    SSE,
    affirmation,
    allocation,
    consents,
    hold,
    market,
    pair,
    priced,
    purchase,
    report,
    sale,
    send,
    side,
    status,
    upgrade,
    wait,
)
from tests.market.market_world import SHARE
from tests.market.trading import TODAY, at, offer, state

SETTLEMENT_MS = at(TODAY, 14)
FUNDING = Issue(SHARE, ACCOUNTS["a"], 2_000)
"""The seller has 1,000 shares without it. The buyer c has none."""


@pytest.fixture
def needs_task(monkeypatch):
    """Let a report reach only one allocation."""
    monkeypatch.setattr(venue_reports, "MAX_SUCCESSORS", 1)


def allocated_twice(world, units=6, **terms):
    """Allocate a pair to b/1, and from there to c. Return its report, the last allocation and c's side, both unsent."""
    halves = pair(text := priced(100 * units, units), "T", **terms)
    first = part_id(halves[0].id, 1)
    send(world, *halves, allocation(halves[0].id, b1=units), allocation(first, "b/1", c=units))
    return report(text, **terms), part_id(first, 1), side("c", "a", text.replace("b", "c"), venue=SSE, **terms)


def held(made):
    return made, hold(made, next(name for name, account in ACCOUNTS.items() if account == made.by))


def shares_of(world, name):
    run(world, max(at(TODAY, 15), world.now_ms + 1))
    return world.books.holding(SHARE, ACCOUNTS[name]).free


@pytest.mark.usefixtures("needs_task")
def test_the_task_precedes_a_retry_that_the_reports_block_has_caused():
    world = market()
    fill, _, own = allocated_twice(world, 2_000)
    send(world, held(own))
    run(world, SETTLEMENT_MS + 60_000)
    send(world, fill, FUNDING)
    assert (shares_of(world, "c"), status(world, own)) == (0, "linked")


@pytest.mark.usefixtures("needs_task")
@pytest.mark.parametrize("calendar", ["GROSS", "NET"])
def test_the_task_precedes_an_attempt_that_waits_in_a_backlog(calendar):
    world = market(due_per_block=1)
    fill, _, own = allocated_twice(world, calendar=calendar)
    send(world, held(own))
    world.do([offer("a", gives=SHARE, expires_ms=SETTLEMENT_MS - 2) for _ in range(3)], "a")
    send(world, fill, at_ms=SETTLEMENT_MS)
    assert (shares_of(world, "c"), status(world, own)) == (0, "linked")


@pytest.mark.usefixtures("needs_task")
def test_the_task_reaches_an_allocation_that_was_made_after_the_report():
    world = market()
    fill, last, _ = allocated_twice(world)
    send(world, held(own := side("c", "a", SALE.replace("b", "c/1"), venue=SSE)))
    send(world, fill, allocation(last, "c", c1=6))
    assert (shares_of(world, "c/1"), status(world, own)) == (1_000, "linked")


@pytest.mark.slow
@pytest.mark.usefixtures("needs_task")
def test_the_task_meets_a_register_that_has_closed_for_a_split():
    world = market()
    fill, last, own = allocated_twice(world, settle_day=TODAY + 2)
    send(world, held(own))
    announce(world, MANDATORY["split"])
    run(world, at(TODAY + 1) - 5_000)
    send(world, fill, at_ms=at(TODAY + 1) - 1)
    run(world, at(TODAY + 2, 15))
    assert (status(world, own), state(world, last).transformed_ms > 0, shares_of(world, "c")) == ("linked", True, 0)


@pytest.mark.parametrize("is_side_earlier", [False, True])
def test_the_upgrade_gives_the_place_to_the_allocations_of_an_allocation(is_side_earlier):
    world = market(9)
    fill, _, own = allocated_twice(world)
    send(world, *[held(own)] * is_side_earlier, fill)
    upgrade(world)
    send(world, *[held(own)] * (not is_side_earlier))
    assert (shares_of(world, "c"), status(world, own)) == (0, "linked")


def test_a_hold_stops_the_rest_of_an_allocation_after_a_part():
    world = market()
    fill, _, own = allocated_twice(world, 2_000)
    send(world, *consents("a", "c"), held(own))
    assert shares_of(world, "c") == 1_000
    send(world, fill, FUNDING)
    wait(world, 100)
    assert (shares_of(world, "c"), status(world, own)) == (1_000, "linked")


@pytest.mark.parametrize("own_reference", ["A", "B"])  # The identifiers decide the order of the pass.
def test_the_upgrade_offers_a_trade_without_a_reference_after_a_part(own_reference):
    world, text = market(9), priced(8_000, 4_000)
    own = purchase(text, venue=SSE, own=own_reference)
    send(world, *consents("a", "b", "c"), report(f"{text}, c>sse 40", ""), held(own))
    assert shares_of(world, "b") == 2_000
    upgrade(world)
    send(world, FUNDING)
    wait(world, 100)
    assert (shares_of(world, "b"), status(world, own)) == (2_000, "linked")


def test_a_side_answers_a_trade_without_a_reference_after_a_part():
    world, text = market(), priced(8_000, 4_000)
    send(world, *consents("a", "b"), fill := report(text, ""))
    assert shares_of(world, "b") == 2_000
    send(world, own := replace(purchase(text, venue=SSE), answers=fill.id))
    assert status(world, own) == "linked"


@pytest.mark.parametrize(("rules_version", "expected"), [(10, (1_000, "linked")), (9, (1_006, "waiting"))])
@pytest.mark.parametrize("is_side_first", [False, True])
def test_a_firm_that_has_affirmed_without_a_side_can_book_the_reported_trade(is_side_first, rules_version, expected):
    world, theirs, own = market(rules_version), purchase(SALE, "T"), sale(venue=SSE)
    send(world, theirs, affirmation(theirs, "a"))
    send(world, *((held(own), report()) if is_side_first else (report(), held(own))))
    assert (shares_of(world, "b"), status(world, own)) == expected
