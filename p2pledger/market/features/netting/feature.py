"""The declaration of the feature netting."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.markets import MarketRow, Member, WrittenOff, market_key_of
from p2pledger.market.feature import (
    Encumbrancer,
    Feature,
    View,
)
from p2pledger.market.features.netting import reports, views
from p2pledger.market.features.netting.attempts import attempt_due, attempt_queued
from p2pledger.market.features.netting.caps import requeue_capped_page
from p2pledger.market.features.netting.causes import CAUSES
from p2pledger.market.features.netting.closing import close_cycle, close_out_member
from p2pledger.market.features.netting.cover import CoverOutturn, Debt
from p2pledger.market.features.netting.cycles import Brings, CycleRow, DeferredCharges, Entry, Gives, Net, Short
from p2pledger.market.features.netting.defaults import DefaultRow
from p2pledger.market.features.netting.guarantees import Guarantee, GuaranteeSum, review_guarantee
from p2pledger.market.features.netting.indexes import GUARANTEES_BY_ASSET
from p2pledger.market.features.netting.invariants import check_netting
from p2pledger.market.features.netting.reorganisation import FOLLOWERS
from p2pledger.market.features.netting.retention import RETENTIONS, CycleRemains
from p2pledger.market.features.netting.rules import RULES
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema.fields import (
    Account,
    Blob,
    Number,
    Switch,
    Text,
)

_MARKET: Final = Text("market", 1, 16)
_CYCLE: Final = (_MARKET, Number("cycle", 0, 2**32 - 1))
_LEGS: Final = (*_CYCLE, Switch("removed"), Blob("after", 0, 40))

NETTING: Final = Feature(
    name="netting",
    rows=(
        MarketRow,
        Member,
        CycleRow,
        Net,
        Entry,
        Short,
        Gives,
        Brings,
        DeferredCharges,
        Debt,
        CoverOutturn,
        DefaultRow,
        Guarantee,
        GuaranteeSum,
        WrittenOff,
        CycleRemains,
    ),
    rules=RULES,
    scheduled_tasks={
        DueKind.SETTLE: attempt_due,
        DueKind.RECYCLE: attempt_due,
        DueKind.RETRY_QUEUED: attempt_queued,
        DueKind.REQUEUE_CAPPED: requeue_capped_page,
        DueKind.CYCLE: close_cycle,
        DueKind.DEFAULT: close_out_member,
        DueKind.REVIEW_GUARANTEE: review_guarantee,
    },
    views=(
        View("netting", views.netting, (_MARKET,), Visibility.OWN),
        View(
            "cycle_nets",
            views.cycle_nets,
            (*_CYCLE, Account("party", optional=True), Blob("after", 0, 48)),
            Visibility.OWN,
        ),
        View("cycle_legs", views.cycle_legs, _LEGS, Visibility.OWN),
        View("party_legs", views.party_legs, (Account("party"), *_LEGS), Visibility.OWN),
        View("losses", views.losses, (_MARKET, Account("member")), Visibility.OWN),
        View("losses_page", views.losses_page, (_MARKET, Account("member"), CURSOR), Visibility.OWN),
    ),
    indexes=(GUARANTEES_BY_ASSET,),
    invariants=(check_netting,),
    encumbrancers=(
        Encumbrancer("cycle", Bucket.PAID_IN, Table.NETTING, key=market_key_of),
        Encumbrancer("market", Bucket.PLEDGED, Table.NETTING, key=market_key_of),
    ),
    tasks=views.netting_tasks,
    statement=(CAUSES,),
    exposure=reports.exposure,
    cash_ladder=reports.cash_flows,
    retention=RETENTIONS,
    reorganisation=FOLLOWERS,
)
