"""The declaration of the feature escrow."""

from __future__ import annotations

from functools import partial
from typing import Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.feature import (
    Catalogue,
    Encumbrancer,
    Feature,
    Identified,
    NotApplicable,
    StatusEvents,
    View,
)
from p2pledger.market.features.escrow import indexes, reports, views
from p2pledger.market.features.escrow.causes import CAUSES
from p2pledger.market.features.escrow.invariants import check_encumbrances
from p2pledger.market.features.escrow.reorganisation import FOLLOWERS
from p2pledger.market.features.escrow.retention import RETENTIONS
from p2pledger.market.features.escrow.rules import RULES, EscrowRow, expire_escrow, pass_on
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema.fields import Reference

_CONDITIONAL: Final = NotApplicable("nothing is owed until the conditions are met, and the units are set aside")


def _may_read_escrow(read: Reading, identifier: bytes, row: EscrowRow) -> bool:
    return read.scope.may_read_any((row.account, row.beneficiary, *row.signers), row.asset)


def declare_escrow(catalogue: Catalogue) -> Feature:
    """Declare the feature. Its invariant needs the catalogue to find the object behind every encumbrance."""
    return Feature(
        name="escrow",
        rows=(EscrowRow,),
        rules=RULES,
        scheduled_tasks={DueKind.ESCROW_EXPIRY: expire_escrow},
        views=(
            View("hash_lock", views.hash_lock, (Reference("escrow"),), Visibility.OWN),
            View("hash_lock_conditions", views.hash_lock_conditions, (Reference("escrow"),), Visibility.OWN),
        ),
        indexes=(indexes.OPEN_ESCROWS, indexes.FULFILLED_ESCROWS, indexes.ESCROWS_BY_ASSET),
        invariants=(partial(check_encumbrances, catalogue),),
        encumbrancers=(Encumbrancer("escrow", Bucket.ESCROWED, Table.ESCROWS, pass_title=pass_on),),
        tasks=reports.tasks,
        statement=(
            CAUSES,
            StatusEvents(EscrowRow, reports.status_of, reports.accounts_concerned),
        ),
        exposure=reports.exposure,
        cash_ladder=_CONDITIONAL,
        retention=RETENTIONS,
        reorganisation=FOLLOWERS,
        identifiers=(Identified("escrow", EscrowRow, lambda row: (row.account, row.beneficiary), _may_read_escrow),),
    )
