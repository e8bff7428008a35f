"""The business causes of standing offers."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import MovementCauses
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.reading.causes import (
    ExecutedBlock,
    Explanation,
    delivery_of,
)
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    if movement.operation != TakeOffer.code:
        cause = BusinessCause.OFFER_RELEASE if movement.cause is Cause.RETURN else BusinessCause.OFFER_RESERVATION
        detail = "cancelled for a reorganisation" if movement.operation == AnnounceReorganisation.code else ""
        return Explanation(cause, detail=detail, subject=movement.spot.reference)
    # Each take is two movements: the price, then the offered units.
    taken = [each for each in block.siblings if each.operation == TakeOffer.code and each.cause is Cause.OWNER]
    at = next(at for at, each in enumerate(taken) if each is movement) // 2 * 2
    causes = block.causes_of(tuple(map(delivery_of, taken[at : at + 2])))[delivery_of(movement)]
    return Explanation(causes[account != movement.source], subject=taken[at + 1].spot.reference)


CAUSES: Final = MovementCauses(explain)
