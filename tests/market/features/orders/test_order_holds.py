"""What orders hold in one spot is the same whether one asks for that spot or for all of them, and is cheap to ask."""

import random

import pytest

from p2pledger.engine.ledger.tables import Holding
from p2pledger.market.conditions import orders
from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.order_effects import EVERYTHING, OrderOver
from p2pledger.market.conditions.orders import OrderRow, over_key, spots_of
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Power
from tests.market.features.orders.holds import ACCOUNTS, ALICE, with_holdings, with_orders
from tests.market.market_world import BOND, World, founded


@pytest.fixture(scope="module")
def world() -> World:
    return founded()


@pytest.mark.slow
def test_one_spot_is_held_as_among_all(world: World) -> None:
    dice, held = random.Random(5), 0
    for _ in range(2_000):
        books = with_holdings(world, dice)
        with_orders(books, dice)
        for each in ACCOUNTS:
            of_all = holds_on(books, world.place, BOND, each)
            for spot, _ in spots_of(books, BOND, each):
                wanted = [item for item in of_all if item.spot == spot]
                assert holds_on(books, world.place, BOND, each, spot) == wanted
                held += len(wanted)
    assert held > 5_000


def test_who_has_many_locks_does_not_make_his_free_units_dear_to_judge(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A frozen holder can go on splitting what is left into locks; every node would read them at each attempt."""
    for quantity in (EVERYTHING, 5, 60):
        books = with_holdings(world, random.Random(1))
        books.put_holding(BOND, ALICE, Holding(20, books.holding(BOND, ALICE).locked))
        identifier = b"\xa0" * 32
        order = OrderRow(
            Power.PARTIAL_FREEZE, ALICE, ALICE, b"", ALICE, BOND, 5, bytes(32), 0, 0, 0, 0, (), True, b"", b""
        )
        books.put(OrderRow, identifier, order)
        books.put(OrderOver, over_key(ALICE, BOND, identifier), OrderOver(holds=quantity))
        with monkeypatch.context() as patched:
            for name in ("locked_by", "encumbrances_of"):
                patched.setattr(orders, name, lambda *_: pytest.fail("it reads what it does not need"))
            [held] = holds_on(books, world.place, BOND, ALICE, FREE_SPOT)
        assert held.amount == min(quantity, 20)
        assert holds_on(books, world.place, BOND, ALICE, Spot(Bucket.PENDING, bytes(32))) == []
