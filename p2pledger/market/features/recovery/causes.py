"""The business cause of holdings that are ported to another account."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import MovementCauses
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.causes import (
    ExecutedBlock,
    Explanation,
)
from p2pledger.primitives.market.business_causes import BusinessCause


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    return Explanation(BusinessCause.ACCOUNT_PORTING)


CAUSES: Final = MovementCauses(explain)
