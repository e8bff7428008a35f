"""Alice's call at 50.00, and the daily prices that it fixes on."""

from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.text.dates import day_text
from tests.market.features.contracts.contracts import agreed, begun, option, run
from tests.market.market_world import CASH, account, founded
from tests.market.trading import TODAY, at

THURSDAY, FRIDAY, SATURDAY, SUNDAY, MONDAY = range(TODAY + 3, TODAY + 8)
assert (THURSDAY + 3) % 7 == 3


def bought(world, expiry, *, age=5, publishers=("auditor",), **terms):
    free = {"purchaseDate": None, "priceAtPurchaseDate": None}
    return begun(
        world, agreed(publishers=publishers, age=age, **option(maturityDate=day_text(expiry), **free, **terms))
    )


def close(world, contract, day, price, by="auditor"):
    """Publish a day's price that evening, and run the contract until midnight."""
    run(world, contract, at(day, 18))
    world.do(PublishValue(account(by), "ACME", day, price), by, at_ms=max(world.now_ms + 1, at(day, 18)))
    run(world, contract, at(day + 1) - 1)


def gain(world):
    return world.holding("alice", CASH).total - founded().holding("alice", CASH).total
