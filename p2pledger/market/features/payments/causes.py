"""The business causes of payments between banks."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import MovementCauses
from p2pledger.market.features.payments.rules import Payment
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.reading.causes import (
    ExecutedBlock,
    Explanation,
)
from p2pledger.primitives.market.business_causes import BusinessCause


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    if movement.purpose is None:
        identifier = movement.spot.reference
        row = block.row(Payment, identifier)
        cause = BusinessCause.PAYMENT_RELEASE if movement.cause is Cause.RETURN else BusinessCause.PAYMENT_RESERVATION
        return Explanation(cause, subject=identifier, counterparty=row.payee if row else b"")
    if movement.cause is Cause.OWNER:  # The banks' reserves. This account's readers must not learn the customers.
        return Explanation(BusinessCause.INTERBANK_RESERVES)
    payment, identifier = movement.purpose
    other = payment.payer if movement.source is None else payment.payee
    return Explanation(BusinessCause.INTERBANK_PAYMENT, subject=identifier, counterparty=other)


CAUSES: Final = MovementCauses(explain, (Payment,))
