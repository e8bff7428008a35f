"""The choice among waiting counterparts, and the reading of large ones (protocol/settlement.md, "Ordered matching")."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.rows import IsoReason
from p2pledger.market.features.settlement.search.match_index import count_waiting
from p2pledger.market.features.settlement.search.statements import statement_of
from tests.market.features.settlement.written_trades import (
    SALE,
    affirmation,
    instruction,
    market,
    priced,
    purchase,
    repeated,
    sale,
    send,
    side,
    statuses,
    taxes,
    verdict,
)
from tests.market.trading import state

FOR_CLIENT = "a>b/1 6 shares, b/1>a 600"


def sales_in_order(*texts, **terms):
    """Return sales whose identifiers ascend."""
    names = sorted(map(str, range(len(texts))), key=lambda own: sale(own=own).id)
    return [sale(text, own=own, **terms) for text, own in zip(texts, names, strict=True)]


@pytest.mark.parametrize(
    ("texts", "expected"),
    [
        pytest.param([SALE, SALE], 0, id="none states the client"),
        pytest.param([SALE, FOR_CLIENT, SALE], 1, id="one does"),
        pytest.param([SALE, FOR_CLIENT, FOR_CLIENT], 1, id="two do"),
    ],
)
def test_the_first_counterpart_that_states_most_accounts_wins(texts, expected):
    world, sales = market(), sales_in_order(*texts)
    send(world, *sales, bought := purchase(FOR_CLIENT))
    assert state(world, bought.id).pair == sales[expected].id


@pytest.mark.parametrize(("second", "expected"), [((299, 401), 0), ((300, 401), 1)], ids=["equal", "less"])
def test_the_first_counterpart_with_the_least_sum_of_differences_wins(second, expected):
    text = "a>b 6 shares, b>a {}, b>a {}".format
    world, sales = market(), sales_in_order(text(301, 399), text(*second), tolerance=1)
    send(world, *sales, bought := purchase(text(300, 400), tolerance=1))
    assert state(world, bought.id).pair == sales[expected].id


@pytest.mark.parametrize("order", [1, -1], ids=["sale first", "purchase first"])
@pytest.mark.parametrize(("stated", "expected"), [(1, "matched"), (2, "matched"), (3, "waiting")])
def test_each_charge_of_the_other_firm_needs_a_counterpart_of_its_own(stated, expected, order):
    """The seller pays two equal fees. The buyer states some."""
    world, halves = market(), [sale(f"{SALE}, a>tax 2, a>tax 2"), purchase(f"{SALE}, {repeated('a>tax 2', stated)}")]
    send(world, *halves[::order])
    assert (statuses(world, *halves), taxes(world)) == ([expected] * 2, 4 if expected == "matched" else 0)


@pytest.mark.parametrize(("legs", "reason"), [(17, IsoReason.DQUA), (18, IsoReason.DSEC)])
def test_a_large_instructions_search_for_a_near_one_ends_only_at_a_larger_one(legs, reason):
    """Instructions without a reference are read first."""
    world, large = market(), instruction("b", "a", repeated("a>b 3 bonds", legs))
    near = instruction("b", "a", repeated("a>b 2 shares", 17), "T")
    send(world, large, near, sold := instruction("a", "b", repeated("a>b 1 shares", 17)))
    assert state(world, sold.id).reason is reason


@pytest.mark.parametrize(("legs", "expected"), [(16, "ambiguous_affirmation"), (17, "ok")])
def test_a_row_of_more_than_16_legs_is_the_last_candidate_of_an_affirmation(legs, expected):
    world, large = market(), instruction("b", "a", repeated("a>b 1 bonds", legs))
    send(world, large, instruction("b", "a", priced(600, 7), "T"), sold := instruction("a", "b"))
    assert verdict(world, affirmation(sold, "b")) == expected


@pytest.mark.parametrize(("legs", "expected"), [(16, "ok"), (17, "ambiguous_affirmation")])
def test_that_row_is_a_candidate_even_in_another_security(legs, expected):
    world, large = market(), instruction("b", "a", f"a>b 6 bonds, b>a 600, {repeated('b>tax 1', legs - 2)}")
    send(world, large, sold := instruction("a", "b"))
    assert verdict(world, affirmation(sold, "b")) == expected


@pytest.mark.parametrize("limit", range(1, 7))
def test_the_waiting_instructions_of_two_firms_are_counted_once_up_to_a_limit(limit):
    world, sales = (
        market(),
        [sale(priced(601), "T", own="1"), sale(priced(602), "T", own="2"), sale(priced(603), own="3")],
    )
    send(world, *sales, purchase(own="1"), purchase(SALE, "U", own="2"), side("a", "c", "a>c 6 shares"))
    statement = statement_of(world.books, sales[0].id, state(world, sales[0].id))
    assert count_waiting(world.books, statement, limit) == min(limit, 5)


@pytest.mark.parametrize(
    ("first", "expected"),
    [
        pytest.param(sale("a/1>b 6 shares"), "identifier_used", id="another account of the sender"),
        pytest.param(side("a", "", "a/2>b 6 shares"), "ok", id="no counterparty"),
    ],
)
def test_a_senders_repeat_is_compared_by_firm(first, expected):
    world = market()
    send(world, first)
    assert verdict(world, replace(sale("a/2>b 6 shares"), salt=bytes(16))) == expected
