"""Begins and ends a market-wide stop."""

from p2pledger.primitives.market.orders import Order, Power, StopMarket
from tests.market.market_world import account

REGULATORS = "regulator", "court"


def stop(until_ms, by=REGULATORS):
    return StopMarket(*map(account, by), until_ms.to_bytes(16, "big"), until_ms)


def stopped(world, until_ms, at_ms=None):
    world.do(order := stop(until_ms), *REGULATORS, at_ms=at_ms)
    return order


def release(order):
    return Order(*map(account, REGULATORS), bytes(16), Power.RELEASE, lifts=order.id)
