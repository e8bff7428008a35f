"""The declaration of the feature corporate actions."""

from __future__ import annotations

from functools import partial

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.bonus_issues import PendingBonus
from p2pledger.market.conditions.corporate_actions import (
    ActionOf,
    ActionRow,
    ClaimDays,
    ClosedActions,
    Entitled,
    OpenAction,
    RecordDay,
    Resumed,
)
from p2pledger.market.conditions.late_seizures import LateSeizures
from p2pledger.market.conditions.reorganisations import (
    Closure,
    Converting,
    EarlierChange,
    Followed,
    FollowedIn,
    Involved,
    Reorganised,
)
from p2pledger.market.feature import (
    Catalogue,
    Encumbrancer,
    Feature,
    Follower,
    Identified,
    Stage,
    View,
    is_public,
    texts_of,
)
from p2pledger.market.features.corporate_actions import (
    bonds,
    elections,
    forecast,
    forecast_outturns,
    indexes,
    reorganisation_views,
    reports,
    servicing,
    views,
)
from p2pledger.market.features.corporate_actions.causes import CAUSES
from p2pledger.market.features.corporate_actions.explorer import EXPLORER
from p2pledger.market.features.corporate_actions.invariants import check_actions, check_reorganisations
from p2pledger.market.features.corporate_actions.positions import follow_seizures
from p2pledger.market.features.corporate_actions.record_dates import end_record_date
from p2pledger.market.features.corporate_actions.register_closure import resume_after_closure
from p2pledger.market.features.corporate_actions.reorganisation_rows import Election, Reorganisation
from p2pledger.market.features.corporate_actions.reorganisation_rules import AnnounceReorganisationRule
from p2pledger.market.features.corporate_actions.reorganising import reorganise
from p2pledger.market.features.corporate_actions.retention import RETENTIONS
from p2pledger.market.features.corporate_actions.split_bonds import FOLLOWERS
from p2pledger.market.holdings.due import DueKind, Postponed, PostponedFor
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Elect
from p2pledger.primitives.schema.fields import (
    Account,
    AssetName,
    Reference,
)


def declare_corporate_actions(catalogue: Catalogue) -> Feature:
    """Declare the feature. It needs the catalogue, because a reorganisation visits the rows of every feature."""
    return Feature(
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
            Closure,
            Converting,
            Involved,
            PendingBonus,
            Reorganised,
            EarlierChange,
            Followed,
            FollowedIn,
            Reorganisation,
            Election,
            Postponed,
            PostponedFor,
        ),
        rules={
            **servicing.RULES,
            **bonds.RULES,
            AnnounceReorganisation: AnnounceReorganisationRule(),
            Elect: elections.ElectRule(),
        },
        scheduled_tasks={
            DueKind.RECORD_DATE: end_record_date,
            DueKind.RECORD_HOLDERS: servicing.record_holders,
            DueKind.PAY_HOLDERS: servicing.pay_holders,
            DueKind.RESUME_ACTIONS: servicing.resume_actions,
            DueKind.REORGANISE: partial(reorganise, catalogue),
            DueKind.RESUME_TASKS: resume_after_closure,
            DueKind.BOND: bonds.service_bond,
        },
        views=(
            View("actions", views.actions, (AssetName("asset"),), Visibility.PUBLIC),
            View("actions_page", views.actions_page, (AssetName("asset"), CURSOR), Visibility.PUBLIC),
            View(
                "reorganisation",
                reorganisation_views.reorganisation,
                (Reference("action"),),
                Visibility.PUBLIC,
                facts=texts_of,
            ),
            View("outturns", forecast_outturns.outturns, (Account("party"), CURSOR), Visibility.OWN),
            View("income", views.income, (Account("party"),), Visibility.OWN),
            View("income_page", views.income_page, (Account("party"), CURSOR), Visibility.OWN),
        ),
        indexes=(indexes.WAITING_BONDS,),
        invariants=(check_actions, check_reorganisations),
        encumbrancers=(
            Encumbrancer("corporate action", Bucket.PAID_IN, Table.CORPORATE_ACTIONS, key=ActionRow.key),
            Encumbrancer(
                "election",
                Bucket.ESCROWED,
                Table.CORPORATE_ACTIONS,
                elections.withdraw_for_order,
                key=Election.key,
                reduce=elections.reduce_for_order,
            ),
        ),
        tasks=reports.tasks,
        statement=(CAUSES,),
        exposure=reports.exposure,
        cash_ladder=forecast.cash_flows,
        retention=RETENTIONS,
        reorganisation=(
            *FOLLOWERS,
            Follower(LateSeizures, Stage.RESTATE, follow_seizures, LateSeizures.prefix, Gate.EVENTS_IN_DATE_ORDER),
        ),
        identifiers=(Identified("action", ActionRow, lambda row: (), is_public),),
        runs_in_stop=(DueKind.RESUME_TASKS,),
        explorer=EXPLORER,
    )
