"""The business causes of transfers, locks, issues and cancellations."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import MovementCauses
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.reading.causes import (
    ExecutedBlock,
    Explanation,
    delivery_of,
)
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.business_causes import BusinessCause


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    if movement.source is None or movement.target is None:
        return Explanation(BusinessCause.ISSUE if movement.source is None else BusinessCause.CANCELLATION)
    if movement.spot.bucket is Bucket.LOCKED:
        cause = BusinessCause.CONTROLLER_RELEASE if movement.cause is Cause.RETURN else BusinessCause.CONTROLLER_LOCK
        return Explanation(cause, counterparty=movement.spot.reference)
    if block.memo.get("siblings") is not block.siblings:
        legs = tuple(delivery_of(each) for each in block.siblings if each.operation == Transfer.code)
        block.memo.update(siblings=block.siblings, transfers=block.causes_of(legs))
    cause = block.memo["transfers"][delivery_of(movement)][account != movement.source]
    return Explanation(cause, detail=movement.payment_reference)


CAUSES: Final = MovementCauses(explain)
