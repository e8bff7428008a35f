"""The rivals of an affirmation without an own reference (protocol/sides.md)."""

import pytest

from p2pledger.market.execution import surcharges
from p2pledger.market.features.settlement.matching import near_matches
from p2pledger.market.features.settlement.matching.near_matches import AffirmedSides
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.schedule import scheduled
from tests.market.features.settlement.written_trades import (
    SALE,
    affirmation,
    instruction,
    is_surcharged,
    market,
    priced,
    purchase,
    repeated,
    retire,
    sale,
    send,
    statuses,
    upgrade,
    verdict,
)
from tests.market.market_world import DAY_MS
from tests.market.trading import TODAY, at, state


def in_bonds(legs):
    return f"{repeated('a>b 1 bonds', legs - 1)}, b>a 1"


@pytest.mark.parametrize(
    ("text", "reference", "expected"),
    [
        pytest.param(priced(900, 7), "T", 0, id="its reference"),
        pytest.param(SALE, "U", 1, id="another reference"),
        pytest.param(priced(650), "", 2, id="other cash"),
        pytest.param(priced(700, 7), "", 2, id="another quantity at its price"),
        pytest.param(priced(600, 7), "", 3, id="another quantity and price"),
        pytest.param(priced(601), "U", 3, id="other cash and another reference"),
        pytest.param("a>b 7 bonds, b>a 900", "T", None, id="its reference in another security"),
    ],
)
def test_the_distance_ranks_the_sides_that_may_be_one_trade(text, reference, expected):
    world, halves = market(), (sale(SALE, "T"), purchase(text, reference))
    send(world, *halves)
    statements = [statement_of(world.books, each.id, state(world, each.id)) for each in halves]
    assert near_matches.distance(*statements) == expected


@pytest.mark.parametrize(("deliveries", "expected"), [(15, "ok"), (16, "ambiguous_affirmation")])
def test_the_price_counts_among_the_16_legs_of_a_rival_that_can_be_replaced(deliveries, expected):
    world, text = market(), repeated("a>b 1 shares", deliveries)
    send(world, theirs := sale(f"{text}, b>a 600", "T"), purchase(f"{text}, b>a 601", "T"))
    assert verdict(world, affirmation(theirs, "b")) == expected


def test_a_large_affirmed_instruction_is_a_rival_of_one_with_its_digest():
    world, text = market(), repeated("a>b 1 shares", 17)
    earlier, again = instruction("b", "a", text), instruction("a", "b", text)
    send(world, earlier, affirmation(earlier, "a"), again)
    assert verdict(world, affirmation(again, "b")) == "ambiguous_affirmation"


FAR = instruction("b", "a", priced(900, 7), settle_day=TODAY + 1)


@pytest.mark.parametrize(
    ("earlier", "expected"),
    [([], False), ([FAR], True), ([FAR, affirmation(FAR, "a")], True)],
    ids=["nothing", "a waiting instruction", "an affirmed one"],
)
def test_an_affirmation_bears_the_surcharge_if_it_has_anything_to_compare(earlier, expected, monkeypatch):
    world, theirs = market(), instruction("a", "b")
    send(world, *earlier, theirs)
    assert is_surcharged(world, affirmation(theirs, "b"), monkeypatch) == expected


@pytest.mark.parametrize(("limit", "expected"), [(2, "ok"), (1, "ambiguous_affirmation")])
def test_an_affirmation_is_refused_if_more_sides_wait_than_it_may_compare(limit, expected, monkeypatch):
    monkeypatch.setattr(near_matches, "MAX_COMPARED", limit)
    world, theirs = market(), sale()
    send(world, theirs, *(purchase("a>b 1 bonds", own=own) for own in "12"))
    assert verdict(world, affirmation(theirs, "b")) == expected


def test_two_payments_with_one_reference_are_not_one_trade():
    world, theirs = market(), instruction("a", "b", "a>b 5", "T")
    send(world, theirs, own := instruction("b", "a", "a>b 6", "T", settle_day=TODAY + 1), affirmation(theirs, "b"))
    assert statuses(world, theirs, own) == ["matched", "waiting"]


@pytest.mark.parametrize(("price", "expected"), [("", "ok"), (", b>a 600", "ambiguous_affirmation")])
def test_only_a_price_makes_a_side_in_another_security_a_near_match(price, expected):
    world, theirs = market(), sale(f"a>b 6 shares{price}")
    send(world, theirs, purchase(f"a>b 6 bonds{price}"))
    assert verdict(world, affirmation(theirs, "b")) == expected


@pytest.mark.parametrize(("legs", "expected"), [(15, "ok"), (16, "ambiguous_affirmation")])
def test_each_16_legs_of_a_waiting_side_count_as_a_further_comparison(legs, expected, monkeypatch):
    monkeypatch.setattr(near_matches, "MAX_COMPARED", 1)
    world, theirs = market(), sale()
    send(world, theirs, purchase(in_bonds(legs)))
    assert verdict(world, affirmation(theirs, "b")) == expected


@pytest.mark.parametrize(("room", "expected"), [(0, "ok"), (-1, "ambiguous_affirmation")])
def test_an_affirmation_is_refused_if_its_transaction_has_no_room_to_compare(room, expected, monkeypatch):
    world, theirs = market(block_work=500_000), sale()
    send(world, theirs, *(purchase("a>b 1 bonds", own=own) for own in "12"))
    monkeypatch.setattr(surcharges, "MAX_EFFORT", 2 * SEARCH_STEP_WORK + room)
    assert verdict(world, affirmation(theirs, "b")) == expected


def affirmed_by_account():
    """Return a market in which a has affirmed a purchase of b/1 under version 7."""
    world, earlier = market(7), instruction("b/1", "a", "a>b/1 6 shares, b/1>a 600")
    send(world, earlier, affirmation(earlier, "a"))
    upgrade(world)
    return world


def test_an_instruction_that_was_affirmed_under_version_7_stays_a_rival():
    world, again = affirmed_by_account(), instruction("a", "b/1", "a>b/1 6 shares, b/1>a 600")
    send(world, again)
    assert verdict(world, affirmation(again, "b/1")) == "ambiguous_affirmation"


@pytest.mark.parametrize(("buyer", "expected"), [("b/1", True), ("b/2", False)])
def test_the_comparison_with_it_bears_the_surcharge(buyer, expected, monkeypatch):
    world, other = affirmed_by_account(), instruction("a", buyer, f"a>{buyer} 7 shares, {buyer}>a 800")
    send(world, other)
    assert is_surcharged(world, affirmation(other, buyer), monkeypatch) == expected


@pytest.mark.parametrize(("ms", "expected"), [(-1, "ok"), (0, "retired")])
def test_only_an_instruction_that_has_been_due_for_the_retention_period_may_repeat_a_retired_rival(ms, expected):
    world, earlier, later = market(), instruction("b", "a"), instruction("a", "b", settle_day=TODAY + 2)
    send(world, earlier, affirmation(earlier, "a"))
    retire(world, earlier)
    send(world, later)
    assert verdict(world, affirmation(later, "b"), at(TODAY + 3, ms=ms)) == expected


def test_an_old_instruction_is_affirmed_if_its_rival_can_still_be_compared():
    world, earlier, later = market(), instruction("b", "a"), instruction("a", "b", priced(700, 8))
    send(world, earlier, affirmation(earlier, "a"), later, affirmation(later, "b"))
    assert statuses(world, earlier, later) == ["matched", "matched"]


def test_affirmed_sides_are_remembered_in_the_last_millisecond_before_their_expiry():
    world, sales = market(), [sale(own=f"S{day}", settle_day=TODAY + day) for day in (0, 1)]
    send(world, *sales, *(affirmation(each, "b") for each in sales))
    send(world, purchase(in_bonds(2), settle_day=TODAY + 9))
    last_ms = state(world, sales[1].id).expires_ms
    run(world, at(TODAY + 1, 15))
    world.wait_until(last_ms)
    assert scheduled(world, DueKind.FORGET_AFFIRMED) == [last_ms + DAY_MS]


def forget(waiting_legs):
    """Let an affirmed side expire while an instruction in bonds waits. Return the world and the tasks' cost."""
    world, sold = market(), sale()
    send(world, sold, affirmation(sold, "b"), purchase(in_bonds(waiting_legs), settle_day=TODAY + 9))
    end_ms = state(world, sold.id).expires_ms
    run(world, end_ms)
    return world, world.wait_until(end_ms + 1).due.cost


@pytest.mark.parametrize(("legs", "is_kept"), [(2, False), (3, True)])
def test_affirmed_sides_are_remembered_if_too_many_legs_wait_to_rule_out_a_rival(legs, is_kept, monkeypatch):
    monkeypatch.setattr(near_matches, "MAX_COMPARED", 2)
    world, _ = forget(legs)
    assert any(world.books.rows(AffirmedSides)) == is_kept


def test_they_are_remembered_if_a_rival_waits_before_other_instructions():
    world, sold, later = market(), sale(), {"settle_day": TODAY + 9}
    send(world, sold, affirmation(sold, "b"), purchase(own="RIVAL", **later), purchase(in_bonds(2), "T", **later))
    run(world, state(world, sold.id).expires_ms + 2)
    assert any(world.books.rows(AffirmedSides))


def test_the_task_that_forgets_them_costs_one_more_for_each_16_legs_that_it_reads():
    assert forget(16)[1] == forget(15)[1] + 1
