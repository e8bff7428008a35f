"""The business causes of escrows."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import MovementCauses
from p2pledger.market.features.escrow.rules import EscrowRow
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.reading.causes import (
    ExecutedBlock,
    Explanation,
)
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.business_causes import BusinessCause


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    identifier = movement.spot.reference
    if movement.cause is not Cause.RETURN and movement.source_spot.bucket is Bucket.ESCROWED:
        return Explanation(BusinessCause.ESCROW_PAYOUT, subject=identifier)
    row = block.row(EscrowRow, identifier)
    cause = BusinessCause.ESCROW_RETURN if movement.cause is Cause.RETURN else BusinessCause.ESCROW_DEPOSIT
    return Explanation(cause, subject=identifier, counterparty=row.beneficiary if row else b"")


CAUSES: Final = MovementCauses(explain)
