"""The business causes of repos. A delivery is net, so one movement may serve several repos."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.feature import MovementCauses
from p2pledger.market.features.repo import delivery
from p2pledger.market.features.repo.rows import AgreementRow, DebtRow
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.causes import (
    ExecutedBlock,
    Explanation,
    action_text,
)
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.repos import CloseOutRepos


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    reference = movement.spot.reference
    agreement = block.row(AgreementRow, AgreementRow.key(reference)) if reference else None
    if movement.purpose is None or (movement.operation == CloseOutRepos.code and agreement is None):
        return Explanation(BusinessCause.REPO_CLOSE_OUT, subject=reference)
    if agreement is not None:
        terms = agreement.terms
        return Explanation(
            BusinessCause.REPO_MARGIN, "", "", reference, terms.other if account == terms.by else terms.by
        )
    steps = movement.purpose.record.steps
    cause, row = steps[0]
    if isinstance(row, DebtRow):
        if not row.action:
            return Explanation(BusinessCause.REPO_CLOSE_OUT, subject=row.agreement)
        return Explanation(cause, "", action_text(block.row(ActionRow, ActionRow.key(row.action))), row.agreement)
    own = [(cause, row) for cause, row in steps if account in (row.seller, row.buyer)]
    own = [each for each in own if reference == each[1].pledged_under] or own
    if len(own) > 1:
        return Explanation(BusinessCause.REPO_NET_SETTLEMENT, detail=" and ".join(row.id.hex()[:8] for _, row in own))
    [(cause, row)] = own
    return Explanation(cause, subject=row.id, counterparty=row.buyer if account == row.seller else row.seller)


CAUSES: Final = MovementCauses(explain, (delivery.Delivery,))
