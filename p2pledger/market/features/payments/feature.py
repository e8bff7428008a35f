"""The declaration of the feature payments."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.money import Attestation, Money
from p2pledger.market.feature import (
    Encumbrancer,
    Feature,
    Identified,
    NotApplicable,
    StatusEvents,
    View,
)
from p2pledger.market.features.payments import indexes, money, reports, rules, views
from p2pledger.market.features.payments.causes import CAUSES
from p2pledger.market.features.payments.invariants import check_payments
from p2pledger.market.features.payments.retention import RETENTIONS
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.buckets import Bucket


def _may_read_payment(read: Reading, identifier: bytes, row: rules.Payment) -> object:
    return read.scope.may_read(row.payer, row.source_asset) or read.scope.may_read(row.payee, row.target_asset)


PAYMENTS: Final = Feature(
    name="payments",
    rows=(Money, Attestation, rules.Payment, rules.Waiting),
    rules={**money.RULES, **rules.RULES},
    scheduled_tasks={DueKind.PAYMENT_RETRY: rules.retry_payment},
    views=(View("money_supply", views.money_supply, (), Visibility.PUBLIC),),
    indexes=(indexes.WAITING_PAYMENTS, indexes.SETTLED_PAYMENTS),
    invariants=(check_payments,),
    encumbrancers=(Encumbrancer("payment", Bucket.PENDING, Table.PAYMENTS, withdraw=rules.cancel_for_order),),
    tasks=reports.tasks,
    statement=(
        CAUSES,
        StatusEvents(
            rules.Payment, lambda row: row.status.name.lower(), lambda books, key, row: (row.payer, row.payee)
        ),
    ),
    exposure=reports.exposure,
    cash_ladder=reports.cash_flows,
    retention=RETENTIONS,
    reorganisation=NotApplicable("money is never reorganised"),
    identifiers=(Identified("payment", rules.Payment, lambda row: (row.payer, row.payee), _may_read_payment),),
)
