"""The declaration of the feature orders."""

from __future__ import annotations

from functools import partial
from typing import Final

from p2pledger.market.conditions.late_seizures import LateSeizures
from p2pledger.market.conditions.omnibus import Seizing
from p2pledger.market.conditions.order_effects import OrderOver
from p2pledger.market.conditions.orders import NativeFreeze, OrderRow
from p2pledger.market.feature import (
    Catalogue,
    Feature,
    Identified,
    NotApplicable,
    StatusEvents,
    View,
)
from p2pledger.market.features.orders import indexes, reports, views
from p2pledger.market.features.orders.causes import CAUSES
from p2pledger.market.features.orders.deferral import DeferredOrder
from p2pledger.market.features.orders.invariants import check_orders
from p2pledger.market.features.orders.reorganisation import FOLLOWERS, Restated
from p2pledger.market.features.orders.retention import RETENTIONS
from p2pledger.market.features.orders.rules import AppealRule, OrderRule, execute_deferred, expire_order
from p2pledger.market.features.orders.shares import seize_shares
from p2pledger.market.features.orders.stop import StopMarketRule
from p2pledger.market.features.orders.sums import check_bucket_sums, sum_buckets
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.prior_rights import BucketSum, Summed
from p2pledger.market.holdings.stop import MarketStop
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.orders import Appeal, Order, StopMarket
from p2pledger.primitives.schema.fields import (
    Account,
    Amount,
    AssetName,
    OperationCode,
    Reference,
)

_EXPLAIN: Final = (
    Account("who"),
    OperationCode("operation", 0, 255),
    AssetName("asset", optional=True),
    Amount("amount"),
)
_NO_DEBT: Final = NotApplicable("an order stops or takes units by itself, and creates no debt")


def declare_orders(catalogue: Catalogue) -> Feature:
    """Declare the feature. It needs the catalogue, because an order reaches the encumbrances of every feature."""
    return Feature(
        name="orders",
        rows=(
            OrderRow,
            OrderOver,
            Seizing,
            BucketSum,
            Summed,
            Restated,
            DeferredOrder,
            LateSeizures,
            MarketStop,
            NativeFreeze,
        ),
        rules={Order: OrderRule(catalogue), Appeal: AppealRule(), StopMarket: StopMarketRule()},
        scheduled_tasks={
            DueKind.ORDER_EXPIRY: expire_order,
            DueKind.SEIZE_SHARES: seize_shares,
            DueKind.SPREAD_FREEZE: partial(execute_deferred, catalogue),
            DueKind.SUM_BUCKETS: sum_buckets,
        },
        views=(
            View("orders", views.orders, (Reference("after", optional=True),), Visibility.OWN),
            View("order_records", views.order_records, (Reference("after", optional=True),), Visibility.OWN),
            View(
                "party_orders",
                views.party_orders,
                (Account("party"), Reference("after", optional=True)),
                Visibility.OWN,
            ),
            View(
                "frozen_units", views.frozen_units, (views.ACCOUNTS, AssetName("asset", optional=True)), Visibility.OWN
            ),
            View("explain", views.explain, _EXPLAIN, Visibility.PUBLIC),
        ),
        indexes=(indexes.RELEASES, indexes.ORDERS_NAMING, indexes.APPEALED_ORDERS, indexes.ORDERS_BY_ASSET),
        invariants=(check_orders, check_bucket_sums),
        encumbrancers=NotApplicable("frozen units stay in their bucket, and a guard stops their movement"),
        tasks=reports.tasks,
        statement=(
            CAUSES,
            StatusEvents(OrderRow, lambda row: row.status.name.lower(), reports.accounts_concerned),
        ),
        exposure=_NO_DEBT,
        cash_ladder=_NO_DEBT,
        retention=RETENTIONS,
        reorganisation=FOLLOWERS,
        identifiers=(
            Identified(
                "order", OrderRow, lambda row: (row.authority,), lambda read, _, row: views.may_read_order(read, row)
            ),
        ),
        runs_in_stop=(DueKind.ORDER_EXPIRY, DueKind.SEIZE_SHARES, DueKind.SPREAD_FREEZE, DueKind.SUM_BUCKETS),
    )
