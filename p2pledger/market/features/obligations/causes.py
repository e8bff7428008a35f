"""The business causes of payments on obligations. Late income and market claims keep their own causes."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.feature import MovementCauses
from p2pledger.market.features.obligations.rows import DebtCause, Obligation
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.causes import (
    INCOME_CAUSES,
    ExecutedBlock,
    Explanation,
    action_text,
)
from p2pledger.primitives.market.business_causes import BusinessCause


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    assert movement.purpose is not None
    debt, identifier = movement.purpose
    action = block.row(ActionRow, ActionRow.key(debt.reference))
    other = debt.debtor if account == debt.creditor else debt.creditor
    if debt.cause is DebtCause.MARKET_CLAIM:
        return Explanation(BusinessCause.MARKET_CLAIM, "", action_text(action), debt.reference, other)
    if debt.cause is DebtCause.INCOME and action is not None:
        return Explanation(INCOME_CAUSES[action.terms.kind], "", action_text(action), debt.reference, other)
    if debt.cause is DebtCause.CHARGE:
        return Explanation(BusinessCause.FEE, "", "charge that was owed", debt.reference, other)
    reference = block.own_reference(debt.reference) if account in (debt.debtor, debt.creditor) else ""
    return Explanation(
        BusinessCause.OBLIGATION_PAYMENT, reference, f"{debt.cause.name.lower()} debt", identifier, other
    )


CAUSES: Final = MovementCauses(explain, (Obligation,))
