"""The declaration of the feature obligations."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import PART_KEY_WIDTH, Table
from p2pledger.market.conditions.debts import Collection, Payable
from p2pledger.market.feature import Encumbrancer, Feature, Identified, NotApplicable, View
from p2pledger.market.features.obligations import views
from p2pledger.market.features.obligations.causes import CAUSES
from p2pledger.market.features.obligations.collection import collect_debts
from p2pledger.market.features.obligations.indexes import BY_ASSET
from p2pledger.market.features.obligations.invariants import check_obligations
from p2pledger.market.features.obligations.reorganisation import FOLLOWERS
from p2pledger.market.features.obligations.rows import Claimable, Obligation, OwedBy, OwedTo
from p2pledger.market.features.obligations.rules import RULES
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema.fields import Account, Blob

OBLIGATIONS: Final = Feature(
    name="obligations",
    rows=(Obligation, OwedBy, OwedTo, Collection, Payable, Claimable),
    rules=RULES,
    scheduled_tasks={DueKind.COLLECT_DEBTS: collect_debts},
    views=(
        View("obligations", views.obligations, (Account("party"), Blob("after", 0, PART_KEY_WIDTH)), Visibility.OWN),
    ),
    indexes=BY_ASSET,
    invariants=(check_obligations,),
    encumbrancers=(Encumbrancer("obligation", Bucket.PAID_IN, Table.OBLIGATIONS, key=Obligation.key),),
    tasks=views.tasks,
    statement=(CAUSES,),
    exposure=views.exposure,
    cash_ladder=views.cash_flows,
    retention=NotApplicable("an obligation is deleted when nothing remains of it"),
    reorganisation=FOLLOWERS,
    identifiers=(Identified("obligation", Obligation, lambda row: (row.debtor, row.creditor)),),
)
