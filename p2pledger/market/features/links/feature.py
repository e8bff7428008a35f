"""The declaration of the feature links."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import Flow
from p2pledger.market.feature import (
    Feature,
    Identified,
    NotApplicable,
)
from p2pledger.market.features.links import indexes
from p2pledger.market.features.links.causes import CAUSES
from p2pledger.market.features.links.reorganisation import FOLLOWERS
from p2pledger.market.features.links.retention import RETENTIONS
from p2pledger.market.features.links.rules import RULES, Crossing, Link, RetiredCrossings, check_registers

_IMMEDIATE: Final = NotApplicable("units cross between registers in one transaction")

LINKS: Final = Feature(
    name="links",
    rows=(Link, Crossing, Flow, RetiredCrossings),
    rules=RULES,
    scheduled_tasks={},
    views=(),
    indexes=(indexes.CROSSINGS, indexes.LINKS_BY_ASSET),
    invariants=(check_registers,),
    encumbrancers=_IMMEDIATE,
    tasks=_IMMEDIATE,
    statement=(CAUSES,),
    exposure=_IMMEDIATE,
    cash_ladder=_IMMEDIATE,
    retention=RETENTIONS,
    reorganisation=FOLLOWERS,
    identifiers=(Identified("crossing", Crossing, lambda row: (row.account,)),),
)
