"""A contract with variation margin, and its prices."""

from typing import Any

from p2pledger.primitives.market.contracts import AgreeMargin, Eligible, PublishValue
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.contracts.contracts import agreed, begun, option
from tests.market.market_world import BOND, CASH, World, account, founded
from tests.market.trading import TODAY

BONDS = (Eligible(BOND, read_rate("10%")),)


def publish(world: World, days: int, value: str, name: str = "MARK") -> None:
    world.do(PublishValue(account("auditor"), name, TODAY + days, value), "auditor")


def margined(age: int = 30, **terms: Any) -> tuple[World, bytes]:
    """Alice has bought an option from bob, which ends in ten days. A bond costs 2.00."""
    world = founded()
    bought = option(gracePeriod="P2D", purchaseDate=None, priceAtPurchaseDate=None, maturityDate=day_text(TODAY + 10))
    identifier = begun(world, agreed(publishers=("auditor",), age=age, **bought))
    publish(world, 0, "0")
    publish(world, 0, "2", asset_text(BOND))
    world.do(AgreeMargin(identifier, CASH, mark="MARK", eligible=BONDS, **terms), "alice", "bob")
    return world, identifier
