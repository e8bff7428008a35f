"""The business causes of payments and collateral under contracts."""

from __future__ import annotations

from typing import Final

from p2pledger.market.contracts.moments import DAY
from p2pledger.market.feature import MovementCauses
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.causes import (
    ExecutedBlock,
    Explanation,
)
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.text.dates import day_text

_CAUSES: Final = {
    **dict.fromkeys(("IED", "PR", "PI", "PP", "MD"), BusinessCause.CONTRACT_PRINCIPAL),
    **dict.fromkeys(("IP", "IPFX", "IPFL"), BusinessCause.CONTRACT_INTEREST),
    **dict.fromkeys(("FP", "PY"), BusinessCause.CONTRACT_FEE),
    **dict.fromkeys(("PRD", "TD"), BusinessCause.CONTRACT_PRICE),
}
"""The business cause of each ACTUS event type."""


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    identifier = movement.purpose.identifier if movement.purpose else movement.spot.reference
    row = movement.purpose.record if movement.purpose else block.row(ContractRow, ContractRow.key(identifier))
    assert row is not None
    cause, detail = BusinessCause.CONTRACT_CLOSE_OUT, ""
    if movement.purpose is not None:
        events = [each for each in block.notes.get(identifier, ()) if each.payoff]
        types = list(dict.fromkeys(each.type for each in events if asset_id(each.currency) == movement.asset))
        cause = _cause_of(types) if identifier in block.notes else BusinessCause.CONTRACT_ARREARS
        detail = f"{', '.join(types)} due {day_text(row.owed_at // DAY)}".strip()
    elif movement.source == movement.target:
        cause = BusinessCause.CONTRACT_COLLATERAL
    return Explanation(cause, own_reference(block, identifier), detail, identifier, row.other(account))


def _cause_of(event_types: list[str]) -> BusinessCause:
    """Return one cause for the events due at one time, which the ledger pays as one sum."""
    causes = {_CAUSES.get(each, BusinessCause.CONTRACT_SETTLEMENT) for each in event_types}
    if {BusinessCause.CONTRACT_PRINCIPAL, BusinessCause.CONTRACT_INTEREST} == causes:
        return BusinessCause.CONTRACT_PRINCIPAL_AND_INTEREST
    return causes.pop() if len(causes) == 1 else BusinessCause.CONTRACT_SETTLEMENT


def own_reference(block: ExecutedBlock, identifier: bytes) -> str:
    """Return the term ``contractID``, which both sides signed."""
    row = block.row(ContractRow, ContractRow.key(identifier))
    return "" if row is None else row.decoded_terms().contractID


CAUSES: Final = MovementCauses(explain, (ContractRow,), own_reference)
