"""The published order in which a cycle removes and restores trades, on either side of each shortfall."""

import pytest

from p2pledger.primitives.responses.netting import CycleLegs
from tests.market.features.netting.house import NET, closed, house, read, trade, traded
from tests.market.market_world import BOND, CASH
from tests.market.trading import dvp

BUDGETS = pytest.mark.parametrize("budget", [1, 1_024])


def outcomes(world, trades):
    """Close the cycle. Return a letter for each trade: settled, removed or gridlocked."""
    closed(world)
    letters = {line.instruction: line.outcome[0] for line in read(world, CycleLegs, "cycle_legs", NET, 1, 0, b"").lines}
    return "".join(letters[each] for each in trades)


def settling(world, trades):
    return [each == "s" for each in outcomes(world, trades)]


@pytest.mark.parametrize(
    ("bonds", "expected"),
    [
        (18, "sss"),
        (17, "ssr"),
        (15, "ssr"),
        (14, "srs"),
        (13, "srs"),
        (12, "srr"),
        (10, "srr"),
        (9, "rss"),
        (8, "rss"),
        (7, "rsr"),
        (5, "rsr"),
        (4, "rrs"),
        (3, "rrs"),
        (2, "rrr"),
    ],
)
def test_the_newest_sales_go_first_and_the_oldest_that_fit_return(bonds, expected):
    world = house(alice={BOND: bonds}, bob={CASH: 300})
    assert outcomes(world, [trade(world, "alice", "bob", units, 100) for units in (10, 5, 3)]) == expected


@pytest.mark.parametrize(("cash", "expected"), [(300, "ss"), (299, "sr"), (200, "sr"), (199, "rs"), (99, "rr")])
def test_a_buyer_loses_its_newest_purchase(cash, expected):
    world = house(alice={BOND: 2}, bob={CASH: cash})
    assert outcomes(world, [trade(world, "alice", "bob", 1, price) for price in (200, 100)]) == expected


def test_a_removal_spares_a_newer_trade_that_costs_the_short_account_nothing():
    world = house(alice={BOND: 9, CASH: 100}, bob={CASH: 100}, carol={BOND: 1})
    trades = [trade(world, "alice", "bob", 11, 100), trade(world, "carol", "alice", 1, 100)]
    assert outcomes(world, trades) == "rs"


def test_trades_of_one_block_rank_by_identifier():
    world = house(alice={BOND: 2}, bob={CASH: 400})
    world.do(made := [traded(dvp("alice", "bob", 1, 100)) for _ in range(4)], "sse")
    assert outcomes(world, sorted(each.id for each in made)) == "ssrr"


@BUDGETS
@pytest.mark.parametrize(("own", "expected"), [(9, [False, False, False]), (10, [False, True, True])])
def test_a_removal_passes_along_a_chain_to_the_first_seller_with_its_own_units(own, expected, budget):
    world = house(due_per_block=budget, bob={BOND: own}, dave={CASH: 1_000})
    trades = [trade(world, *link) for link in (("alice", "bob"), ("bob", "carol"), ("carol", "dave"))]
    assert settling(world, trades) == expected


@BUDGETS
@pytest.mark.parametrize(("price", "expected"), [(1_000, "ss"), (999, "gg")])
def test_removed_trades_that_fund_each_other_return_together(price, expected, budget):
    """Bob's hopeless sale removes his newer one. Neither he nor Carol has anything, so their pair must cancel out."""
    world = house(due_per_block=budget, dave={CASH: 1})
    trade(world, "bob", "dave", 50, 1)
    assert outcomes(world, [trade(world, "bob", "carol"), trade(world, "carol", "bob", 10, price)]) == expected


@pytest.mark.parametrize("purchases", [2, 10])
def test_a_sale_returns_with_all_the_purchases_that_it_needs_among_12_removed_trades(purchases):
    """Bob sells on all that he buys from Carol, and needs the proceeds to pay her."""
    world = house(carol={BOND: purchases}, dave={CASH: purchases + 1})
    trades = [trade(world, "bob", "dave", 50, 1), trade(world, "bob", "dave", purchases, purchases)]
    trades += [trade(world, "carol", "bob", 1, 1) for _ in range(purchases)]
    assert settling(world, trades) == [False] + [True] * (1 + purchases)


@BUDGETS
def test_the_older_of_two_purchases_returns_with_a_sale(budget):
    world = house(due_per_block=budget, alice={BOND: 10}, carol={BOND: 10}, dave={CASH: 1_001})
    trades = [trade(world, "bob", "dave", 50, 1), trade(world, "bob", "dave")]
    trades += [trade(world, seller, "bob") for seller in ("carol", "alice")]
    assert settling(world, trades) == [False, True, True, False]


@BUDGETS
def test_only_a_trade_in_a_circle_is_gridlocked(budget):
    world = house(due_per_block=budget, **{name: {CASH: 9_000} for name in ("alice", "bob", "carol", "dave")})
    circle = [trade(world, "alice", "bob", 11), trade(world, "bob", "carol", 11), trade(world, "carol", "alice", 10)]
    assert outcomes(world, [*circle, trade(world, "carol", "dave", 10)]) == "gggr"
