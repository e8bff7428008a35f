"""The declaration of the feature obligations."""

from __future__ import annotations

from typing import Final

from p2pledger.ledger.market.feature import Feature, NotApplicable
from p2pledger.ledger.market.features.obligations.collection import collect_debts
from p2pledger.ledger.market.features.obligations.rows import Collection, Obligation, OwedBy, OwedTo
from p2pledger.ledger.market.holdings.due import DueKind

_UNUSED: Final = NotApplicable("no rule records an obligation yet")

OBLIGATIONS: Final = Feature(
    name="obligations",
    rows=(Obligation, OwedBy, OwedTo, Collection),
    rules={},
    scheduled_tasks={DueKind.COLLECT_DEBTS: collect_debts},
    views=(),
    invariants=(),
    encumbrancers=NotApplicable("an obligation sets no units aside"),
    tasks=_UNUSED,
    statement=_UNUSED,
    exposure=_UNUSED,
    cash_ladder=_UNUSED,
)
