"""The business causes of netting cycles and of clearing cover."""

from __future__ import annotations

from typing import Final

from p2pledger.ledger.market.conditions.markets import MarketRow, market_key_of
from p2pledger.ledger.market.feature import MovementCauses
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.market.reading.causes import (
    ExecutedBlock,
    Explanation,
)
from p2pledger.primitives.market.business_causes import BusinessCause


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    is_in, is_back = movement.target_spot == movement.spot, movement.cause is Cause.RETURN
    if movement.purpose is None:
        market = block.row(MarketRow, market_key_of(movement.spot.reference))
        assert market is not None
        cause = BusinessCause.COVER_RETURN if is_back else BusinessCause.COVER_ENFORCEMENT
        return Explanation(BusinessCause.COVER_DEPOSIT if is_in else cause, detail=f"market {market.name}".strip())
    market = movement.purpose.record
    cause = BusinessCause.NET_REFUND if is_back else BusinessCause.NET_SETTLEMENT
    detail = f"cycle {market.cycle}" + (f" of market {market.name}" if market.name else "")
    # Net debtors pay net creditors in the order of their accounts, so the other account is no counterparty.
    return Explanation(BusinessCause.NET_PAY_IN if is_in else cause, detail=detail, counterparty=b"")


CAUSES: Final = MovementCauses(explain, (MarketRow,))
