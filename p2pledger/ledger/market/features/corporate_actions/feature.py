"""The declaration of the feature corporate actions."""

from __future__ import annotations

from typing import Final

from p2pledger.ledger.market.conditions.corporate_actions import (
    ActionOf,
    ActionRow,
    ClaimDays,
    ClosedActions,
    Entitled,
    OpenAction,
    RecordDay,
    Resumed,
)
from p2pledger.ledger.market.feature import (
    Encumbrancer,
    Feature,
    View,
)
from p2pledger.ledger.market.features.corporate_actions import bonds, forecast, indexes, reports, servicing, views
from p2pledger.ledger.market.features.corporate_actions.causes import CAUSES
from p2pledger.ledger.market.features.corporate_actions.invariants import check_actions
from p2pledger.ledger.market.features.corporate_actions.record_dates import end_record_date
from p2pledger.ledger.market.features.corporate_actions.retention import RETENTIONS
from p2pledger.ledger.market.holdings.due import DueKind
from p2pledger.ledger.market.reading.budget import CURSOR
from p2pledger.ledger.market.reading.readers import Tells
from p2pledger.ledger.tables import Table
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema.fields import (
    Account,
    AssetName,
)

CORPORATE_ACTIONS: Final = Feature(
    name="corporate actions",
    rows=(
        ActionRow,
        ActionOf,
        RecordDay,
        OpenAction,
        Entitled,
        ClaimDays,
        ClosedActions,
        Resumed,
        bonds.BondRow,
    ),
    rules={**servicing.RULES, **bonds.RULES},
    scheduled_tasks={
        DueKind.RECORD_DATE: end_record_date,
        DueKind.RECORD_HOLDERS: servicing.record_holders,
        DueKind.PAY_HOLDERS: servicing.pay_holders,
        DueKind.RESUME_ACTIONS: servicing.resume_actions,
        DueKind.BOND: bonds.service_bond,
    },
    views=(
        View("actions", views.actions, (AssetName("asset"),), Tells.PUBLIC),
        View("actions_page", views.actions_page, (AssetName("asset"), CURSOR), Tells.PUBLIC),
        View("income", views.income, (Account("party"),), Tells.OWN),
        View("income_page", views.income_page, (Account("party"), CURSOR), Tells.OWN),
    ),
    indexes=(indexes.WAITING_BONDS,),
    invariants=(check_actions,),
    encumbrancers=(Encumbrancer("corporate action", Bucket.PAID_IN, Table.CORPORATE_ACTIONS, key=ActionRow.key),),
    tasks=reports.tasks,
    statement=(CAUSES,),
    exposure=reports.exposure,
    cash_ladder=forecast.cash_flows,
    retention=RETENTIONS,
)
