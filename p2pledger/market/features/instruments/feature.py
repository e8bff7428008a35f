"""The declaration of the feature instruments."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.claims import HolderRules
from p2pledger.market.conditions.holders import Counting, HolderSum
from p2pledger.market.conditions.instruments import Accreditation, InstrumentRow
from p2pledger.market.conditions.venues import Venue
from p2pledger.market.feature import (
    Feature,
    NotApplicable,
    View,
)
from p2pledger.market.features.instruments import face_values, holder_rules, listing, mirrors, reports, views
from p2pledger.market.features.instruments.reorganisation import FOLLOWERS
from p2pledger.market.features.instruments.retention import RETENTIONS
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.face_values import SetFaceValue
from p2pledger.primitives.schema.fields import (
    AssetName,
    Switch,
)

_NO_UNITS: Final = NotApplicable("it describes and restricts assets, and moves no units")

INSTRUMENTS: Final = Feature(
    name="instruments",
    rows=(
        InstrumentRow,
        Accreditation,
        Venue,
        HolderRules,
        HolderSum,
        Counting,
        mirrors.Statement,
        face_values.FaceValueRow,
    ),
    rules={**listing.RULES, **holder_rules.RULES, **mirrors.RULES, SetFaceValue: face_values.SetFaceValueRule()},
    scheduled_tasks={DueKind.COUNT_HOLDERS: holder_rules.count_holders},
    views=(
        View("breaks", views.breaks, (AssetName("asset", optional=True), Switch("all")), Visibility.PUBLIC),
        View(
            "breaks_page",
            views.breaks_page,
            (AssetName("asset", optional=True), Switch("all"), CURSOR),
            Visibility.PUBLIC,
        ),
        View("face_values", face_values.face_values, (AssetName("asset", optional=True), CURSOR), Visibility.PUBLIC),
    ),
    indexes=(),
    invariants=(),
    encumbrancers=_NO_UNITS,
    tasks=reports.tasks,
    statement=_NO_UNITS,
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=RETENTIONS,
    reorganisation=(*FOLLOWERS, face_values.FOLLOWER),
)
