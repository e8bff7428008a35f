"""The business causes of coupons, dividends and redemptions."""

from __future__ import annotations

from typing import Final

from p2pledger.ledger.market.conditions.corporate_actions import ActionRow
from p2pledger.ledger.market.feature import MovementCauses
from p2pledger.ledger.market.holdings.buckets import Bucket
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.market.reading.causes import (
    INCOME_CAUSES,
    ExecutedBlock,
    Explanation,
    action_text,
)
from p2pledger.primitives.market.business_causes import BusinessCause


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    identifier = movement.purpose.identifier if movement.purpose else movement.spot.reference
    action = block.row(ActionRow, ActionRow.key(identifier))
    assert action is not None
    if movement.target_spot.bucket is Bucket.PAID_IN:
        cause = BusinessCause.INCOME_FUNDING
    else:
        cause = BusinessCause.INCOME_REFUND if movement.cause is Cause.RETURN else INCOME_CAUSES[action.terms.kind]
    issuer = action.terms.by if movement.target is None else None
    return Explanation(cause, "", action_text(action), identifier, issuer)


CAUSES: Final = MovementCauses(explain, (ActionRow,))
