"""The declaration of the feature recovery."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.membership import RecoveredRow
from p2pledger.market.feature import (
    Feature,
    NotApplicable,
    View,
)
from p2pledger.market.features.recovery import indexes, porting, reports, rules, views
from p2pledger.market.features.recovery.causes import CAUSES
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.schema.fields import (
    Account,
    Blob,
    PublicKey,
)
from p2pledger.primitives.schema.schemas import ListOf

_NO_UNITS: Final = NotApplicable("it changes keys and custodians, and a ported holding moves at once")

RECOVERY: Final = Feature(
    name="recovery",
    rows=(rules.GuardiansRow, rules.GuardiansChange, rules.RecoveryRow, RecoveredRow),
    rules={**porting.RULES, **rules.RULES},
    scheduled_tasks={DueKind.RECOVERY: rules.complete_recovery, DueKind.GUARDIANS: rules.change_guardians},
    views=(
        View("recovery", views.recovery, (Account("account"),), Visibility.OWN),
        View("former_keys", views.former_keys, (Account("account"),), Visibility.OWN),
        View(
            "account_keys",
            views.account_keys,
            (
                Account("party"),
                ListOf("keys", PublicKey("key"), 0, views.MAX_SEARCHED_KEYS),
                ListOf("signatures", Blob("signature", 64, 64), 0, views.MAX_SIGNATURES),
                CURSOR,
            ),
            Visibility.OWN,
        ),
    ),
    indexes=(indexes.PENDING_RECOVERIES, indexes.GUARDIANS_CHANGES),
    invariants=(),
    encumbrancers=_NO_UNITS,
    tasks=reports.tasks,
    statement=(CAUSES,),
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=NotApplicable("an account keeps only its latest recovery"),
    reorganisation=NotApplicable("guardians and recoveries name no asset"),
    runs_in_stop=(DueKind.RECOVERY, DueKind.GUARDIANS),
)
