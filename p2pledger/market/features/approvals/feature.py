"""The declaration of the feature approvals."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import Feature, Follower, Identified, NotApplicable, Stage, View
from p2pledger.market.features.approvals import rules, views
from p2pledger.market.features.approvals.rules import ApprovalRow, ApprovalStep
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.asset_indexes import by_asset
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.approvals import AddApprovalStep, DecideApproval, ExecuteApproved, RequestApproval
from p2pledger.primitives.schema.fields import Account, Reference

_NO_UNITS: Final = NotApplicable("a step binds nobody until it is executed")

APPROVALS: Final = Feature(
    name="approvals",
    rows=(
        ApprovalRow,
        ApprovalStep,
        rules.AccountApproval,
        rules.ApprovalUsage,
        rules.UniqueStep,
        rules.ExecutedUniqueStep,
        rules.StepBusiness,
    ),
    rules={
        RequestApproval: rules.RequestApprovalRule(),
        AddApprovalStep: rules.AddApprovalStepRule(),
        DecideApproval: rules.DecideApprovalRule(),
        ExecuteApproved: rules.ExecuteApprovedRule(),
    },
    scheduled_tasks={DueKind.APPROVAL_EXPIRY: rules.expire_approval},
    views=(
        View("approval", views.approval, (Reference("approval"), CURSOR), Visibility.OWN),
        View("approvals", views.approvals, (Account("party"), CURSOR), Visibility.OWN),
    ),
    indexes=(by_asset(230, ApprovalStep, rules.assets_of, 34),),
    invariants=(),
    encumbrancers=_NO_UNITS,
    tasks=views.approval_tasks,
    statement=_NO_UNITS,
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=NotApplicable("a request deletes itself a week after its deadline"),
    reorganisation=(
        Follower(ApprovalStep, Stage.FOLLOW, rules.void_step, lambda _: ApprovalStep.prefix(), Gate.APPROVALS),
    ),
    identifiers=(Identified("approval", ApprovalRow, lambda row: (row.terms.by,)),),
    runs_in_stop=(DueKind.APPROVAL_EXPIRY,),
)
