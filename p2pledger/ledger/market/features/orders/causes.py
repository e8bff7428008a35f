"""The business cause of units that a regulatory order takes."""

from __future__ import annotations

from typing import Final

from p2pledger.ledger.market.feature import MovementCauses
from p2pledger.ledger.market.holdings.movement import Movement
from p2pledger.ledger.market.reading.causes import (
    ExecutedBlock,
    Explanation,
)
from p2pledger.primitives.market.business_causes import BusinessCause


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    return Explanation(BusinessCause.REGULATORY_ORDER)


CAUSES: Final = MovementCauses(explain)
