"""A share of an omnibus account makes its customer a holder, who may appeal."""

import pytest

from p2pledger.primitives.market.orders import Appeal, Power
from p2pledger.primitives.market.parties import Allocate
from tests.market.features.parties.customers import BROKER, CAROL, order_over, with_customer
from tests.market.market_world import BOND, account, founded


@pytest.mark.parametrize("rules_version", [6, 7])
def test_a_customer_appeals_an_order_over_the_asset_of_its_share(rules_version):
    world = with_customer(founded(rules_version=rules_version))
    world.do(Allocate(BROKER, CAROL, account("sse"), BOND, 1), "broker")
    order = order_over(world, b"", Power.FREEZE, asset=BOND, catches_later=True)
    world.refuse("bad_appeal", Appeal(order.id, account("auditor"), bytes(32)), "auditor")
    [receipt] = world.block(world.signed(Appeal(order.id, account("sse"), bytes(32)), "sse"))
    assert bool(receipt.reason) == (rules_version == 6)
