"""The declaration of the feature applications."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.applications import ApplicationRow, PythonRow, UpgradeRow
from p2pledger.market.conditions.wake_up_queue import QueuedWakeUp
from p2pledger.market.feature import Feature, MovementCauses, NotApplicable, View
from p2pledger.market.features.applications import lifecycle, queries, upgrades, views
from p2pledger.market.features.applications.invariants import check_application
from p2pledger.market.features.applications.rows import (
    ApplicationEvent,
    ApplicationPayment,
    ApplicationVersion,
    CallResultRow,
    KeyedResultRow,
    LastEvent,
    LastWakeUp,
    SavedValue,
    ScheduledCall,
    StoreRow,
)
from p2pledger.market.features.applications.rules import CallApplicationRule
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.applications import MAX_VALUE_BYTES, CallApplication
from p2pledger.primitives.responses.application_reads import MAX_EVENT_NAMES, RESULT_PROOF_BYTES
from p2pledger.primitives.schema.fields import Account, Blob, Digest, Number, Text
from p2pledger.primitives.schema.schemas import ListOf

_ONLY_ITS_CODE: Final = NotApplicable("only the application's code knows what it owes, and to whom")
_QUERY: Final = Text("method", 1, 64), Blob("arguments", 0, MAX_VALUE_BYTES)
_SELECTION: Final = Number("after_number"), ListOf("names", Text("name", 1, 64), 0, MAX_EVENT_NAMES)
_RESULT: Final = Number("height"), Digest("transaction"), Number("is_keyed", 0, 1)
_RESULTS: Final = *_RESULT, Blob("proof", 0, RESULT_PROOF_BYTES)

APPLICATIONS: Final = Feature(
    name="applications",
    rows=(
        StoreRow,
        ApplicationRow,
        ApplicationVersion,
        ScheduledCall,
        LastWakeUp,
        ApplicationEvent,
        LastEvent,
        CallResultRow,
        KeyedResultRow,
        UpgradeRow,
        PythonRow,
        SavedValue,
        QueuedWakeUp,
    ),
    rules={CallApplication: CallApplicationRule()},
    scheduled_tasks={DueKind.WAKE_APPLICATION: lifecycle.wake, DueKind.UPGRADE_APPLICATION: upgrades.upgrade},
    views=(
        View("application", views.application, (), Visibility.PUBLIC),
        View("application_status", views.application_status, (), Visibility.PUBLIC),
        View("application_query", queries.application_query, _QUERY, Visibility.OWN),
        View("application_query_by", queries.application_query_by, (Account("by"), *_QUERY), Visibility.OWN),
        View("application_results", views.application_results, _RESULTS, Visibility.OWN),
        View("application_event_selection", views.application_event_selection, _SELECTION, Visibility.ALL),
        View("application_result", views.application_result, _RESULT, Visibility.OWN),
        View("application_events", views.application_events, (Number("after_number"),), Visibility.ALL),
        View("application_wake_ups", views.application_wake_ups, (CURSOR,), Visibility.ALL),
    ),
    indexes=(),
    invariants=(check_application,),
    encumbrancers=NotApplicable("an application's units are free units of its own account"),
    tasks=_ONLY_ITS_CODE,
    statement=(MovementCauses(views.explain, (ApplicationPayment,)),),
    exposure=_ONLY_ITS_CODE,
    cash_ladder=_ONLY_ITS_CODE,
    retention=NotApplicable("results expire, new events displace old ones, and the application deletes its own rows"),
    reorganisation=NotApplicable("its holdings convert like any others, and its own numbers are its code's concern"),
)
