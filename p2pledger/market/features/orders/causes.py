"""The business cause of units that a regulatory order takes."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.omnibus import Seizing
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.parties import customer_of
from p2pledger.market.feature import MovementCauses
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.business_causes import BusinessCause


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    order, identifier = movement.purpose or (None, b"")
    if isinstance(order, Seizing):
        key = order.account, order.asset, order.target, order.loss
        if key not in block.memo:
            block.memo[key] = _order_of(block, order)
        order, identifier = block.memo[key]
    detail = "" if order is None else order.power.name.lower().replace("_", " ")
    if movement.source and customer_of(block.after, movement.source):
        identifier = b""  # The order names the customer.
    return Explanation(BusinessCause.REGULATORY_ORDER, "", detail, identifier)


def _order_of(block: ExecutedBlock, task: Seizing) -> tuple[OrderRow | None, bytes]:
    """Return the regulatory order behind a seizure task, and its identifier. The task does not store them.

    A holding has only one seizure task at a time, so the newest order that matches its holding, target and amount is
    the right one.
    """
    fitting = (
        (order, identifier)
        for identifier, order in block.after.rows(OrderRow)
        for each in (order.effects if order.target == task.target else ())
        if (each.account, each.asset, each.bucket) == (task.account, task.asset, Bucket.FREE)
        and each.amount >= task.loss
    )
    return max(fitting, key=lambda found: found[0].entered_height, default=(None, b""))


CAUSES: Final = MovementCauses(explain, (OrderRow, Seizing))
