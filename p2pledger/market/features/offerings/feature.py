"""The declaration of the feature offerings."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.feature import Encumbrancer, Feature, Identified, MovementCauses, View, is_public, texts_of
from p2pledger.market.features.offerings import campaigns, reports, rows, rules, views
from p2pledger.market.features.offerings.allotting import advance_offering
from p2pledger.market.features.offerings.explorer import EXPLORER
from p2pledger.market.features.offerings.following import FOLLOWERS
from p2pledger.market.features.offerings.invariants import check_offerings
from p2pledger.market.features.offerings.retention import RETENTIONS
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market import offerings as operations
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.schema.fields import Account, AssetName, Reference

OFFERINGS: Final = Feature(
    name="offerings",
    rows=(
        rows.OfferingRow,
        rows.Subscription,
        rows.Subscriber,
        rows.Participant,
        rows.BidLevel,
        rows.QueueEntry,
        rows.OfferingOf,
        rows.CampaignRow,
        rows.LeadAsset,
        rows.Allotting,
        rows.Electing,
    ),
    rules={
        operations.OpenOffering: rules.OpenOfferingRule(),
        operations.OpenCampaign: rules.OpenCampaignRule(),
        operations.Subscribe: rules.SubscribeRule(),
        operations.BidRate: rules.BidRateRule(),
        operations.WithdrawSubscription: rules.WithdrawSubscriptionRule(),
        operations.CancelOffering: rules.CancelOfferingRule(),
        operations.RevealSecret: rules.RevealSecretRule(),
        operations.ReportMilestone: campaigns.ReportMilestoneRule(),
        operations.VoteInCampaign: campaigns.VoteInCampaignRule(),
        operations.LeaveCampaign: campaigns.LeaveCampaignRule(),
    },
    scheduled_tasks={DueKind.OFFERING: advance_offering, DueKind.CAMPAIGN: campaigns.advance_campaign},
    views=(
        View(
            "offerings",
            views.offerings,
            (AssetName("security", optional=True), Reference("after", optional=True)),
            Visibility.PUBLIC,
        ),
        View("offering", views.offering, (Reference("offering"),), Visibility.PUBLIC, facts=texts_of),
        View(
            "campaign",
            views.campaign,
            (Reference("campaign"),),
            Visibility.PUBLIC,
            facts=lambda campaign: texts_of(campaign.offering) | texts_of(campaign),
        ),
        View(
            "subscriptions",
            views.subscription_list,
            (Reference("offering", optional=True), Account("investor", optional=True), CURSOR),
            Visibility.OWN,
        ),
        View("draw", views.draw, (Reference("offering"), CURSOR), Visibility.PUBLIC),
    ),
    indexes=(),
    invariants=(check_offerings,),
    encumbrancers=(
        Encumbrancer("offering", Bucket.PAID_IN, Table.ISSUER_SERVICES, key=rows.OfferingRow.key),
        Encumbrancer("campaign", Bucket.PLEDGED, Table.ISSUER_SERVICES, key=rows.CampaignRow.key),
    ),
    tasks=reports.tasks,
    statement=(MovementCauses(reports.explain),),
    exposure=reports.exposure,
    cash_ladder=reports.cash_flows,
    retention=RETENTIONS,
    reorganisation=FOLLOWERS,
    identifiers=(
        Identified("campaign", rows.CampaignRow, lambda row: (row.terms.by,), is_public),
        Identified("offering", rows.OfferingRow, lambda row: (row.terms.by,), is_public),
    ),
    explorer=EXPLORER,
)
