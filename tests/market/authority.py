"""Orders for the tests: by the regulator, approved by the court, each with a salt of its own."""

from __future__ import annotations

from typing import Any

from p2pledger.primitives.market.orders import Order, Power
from tests.market.market_world import account
from tests.market.salts import salt


def by_authority(*, power: Power, authority: str = "regulator", approver: str = "court", **terms: Any) -> Order:
    """An order; signed by authority and approver."""
    return Order(account(authority), account(approver), salt(), power, **terms)


def release(order: Order, **terms: Any) -> Order:
    """What lifts it."""
    return by_authority(power=Power.RELEASE, lifts=order.id, **terms)
