"""The business causes of the exchange's movements."""

from __future__ import annotations

from typing import Final

from p2pledger.ledger.market.feature import MovementCauses
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.primitives.market.business_causes import BusinessCause


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    if movement.source == movement.target:
        is_release = movement.cause is Cause.RETURN
        cause = BusinessCause.VENUE_RELEASE if is_release else BusinessCause.VENUE_RESERVATION
        return Explanation(cause, subject=movement.spot.reference)
    is_buyer = block.is_money(movement.asset) == (account == movement.source)
    return Explanation(BusinessCause.TRADE_PURCHASE if is_buyer else BusinessCause.TRADE_SALE)


CAUSES: Final = MovementCauses(explain)
