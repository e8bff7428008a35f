"""The views of an application.

The ledger cannot tell whose data a row of the store is. So in a closed network, queries, events and wake-ups are only
for the readers of everything. A call's result is for whoever can name its transaction, like its receipt.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.conditions.applications import (
    APPLICATION_KEY,
    UPGRADE_KEY,
    ApplicationRow,
    UpgradeRow,
    python_history,
    require_application,
)
from p2pledger.market.conditions.wake_up_queue import next_wake_up_ms
from p2pledger.market.features.applications.context import last_event
from p2pledger.market.features.applications.rows import (
    ApplicationEvent,
    ApplicationPayment,
    ApplicationVersion,
    CallResultRow,
    KeyedResultRow,
    ScheduledCall,
)
from p2pledger.market.features.applications.rules import result_lifetime_ms
from p2pledger.market.features.applications.running import QUERY_STEPS, MethodFailed, bind_call, code_in_force, run
from p2pledger.market.features.applications.trial_runs import run_trial
from p2pledger.market.features.applications.wake_ups import last_wake_up, number_of
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.applications.code import ApplicationCode
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.primitives.applications.packages import Package, is_package
from p2pledger.primitives.applications.workers import TrialFailed
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.errors import NodeStopped
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT, MAX_QUERY_RESULT_BYTES, MAX_VALUE_BYTES
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.responses.applications import (
    ApplicationInfo,
    ApplicationStatus,
    CallValue,
    EventLine,
    EventPage,
    QueryValue,
    UpgradePhase,
    VersionLine,
    WaitingCallLine,
    WaitingCallPage,
)

QUERY_VIEW: Final = "application_query"
EVENT_PAGE: Final = 500
"""The events in a page. Even the largest ones then fit a response."""


def application(read: Reading, fields: Fields) -> ApplicationInfo:
    """The network's application: its versions and its methods."""
    code, entry = _require_code(read), read.block.spec.application
    assert entry is not None
    versions = [
        VersionLine(int.from_bytes(key[1:5]), row.name, row.digest, row.height)
        for key, row in read.books.rows(ApplicationVersion)
    ]
    methods = [each.line for each in code.methods.values() if each.line.kind in ("transaction", "query")]
    newest = last_event(read.books) if read.scope.reads_all else 0
    replacement = b"" if code.digest == versions[-1].digest else code.digest
    return ApplicationInfo(entry.callers, APPLICATION_ACCOUNT, tuple(versions), tuple(methods), newest, replacement)


def application_status(read: Reading, fields: Fields) -> ApplicationStatus:
    """The application's newest upgrade, its versions of Python, its modules and its libraries."""
    code, entry = _require_code(read), read.block.spec.application
    assert entry is not None
    accepted = require_application(read.books).next_digest
    unrecorded = UpgradeRow(accepted, phase=UpgradePhase.WAITING if accepted else UpgradePhase.NONE)
    row = read.books.row(UpgradeRow, UPGRADE_KEY) or unrecorded
    modules = tuple(Package.decode(code.source).files) if is_package(code.source) else ()
    pythons = python_history(read.books, entry.python)
    reason = row.reason if read.scope.reads_all else row.public_reason
    queue = (last_wake_up(read.books).waiting, next_wake_up_ms(read.version) or 0) if read.scope.reads_all else (0, 0)
    return ApplicationStatus(row.phase, row.digest, row.rounds, reason, pythons, modules, code.requirements, *queue)


def application_query(read: Reading, fields: Fields) -> QueryValue:
    """The value of one of the application's queries."""
    name, data = fields.text("method", most=64), fields.binary("arguments", most=MAX_VALUE_BYTES)
    _require_full_access(read)
    _require_code(read)
    try:
        code, text, value = run_trial(_run_query, read.books.state, read.block, name, data)
    except TrialFailed as failure:
        raise NoView("too_large", f"the query has failed: {failure}") from None
    return QueryValue(code, text, value, read.block.height, read.block.time_ms)


def _run_query(state: Readable, block: BlockContext, name: str, data: bytes) -> tuple[int, str, bytes]:
    """Return a query's reason code, the text of its refusal, and its value."""
    books = Books(state)
    try:
        code = code_in_force(books, block)
        method, arguments = bind_call(code, "query", name, data)
        return 0, "", run(books, block, code, method, arguments, Meter(QUERY_STEPS), MAX_QUERY_RESULT_BYTES)
    except MethodFailed as failure:
        return int(failure.reason), f"{failure.summary}: {failure.message}".removesuffix(": "), b""
    except Refused as refusal:
        return int(refusal.reason), refusal.rule, b""


def application_result(read: Reading, fields: Fields) -> CallValue:
    """The value that a recent call has returned."""
    name = fields.integer("height").to_bytes(8), fields.binary("transaction", 32)
    is_keyed = bool(fields.integer("is_keyed", most=1))
    books = read.books
    row = books.row(CallResultRow, CallResultRow.key(*name)) or books.row(KeyedResultRow, KeyedResultRow.key(*name))
    kept_from_ms = read.block.time_ms - result_lifetime_ms(books, read.block, is_keyed=is_keyed)
    return CallValue(b"" if row is None else row.value, max(0, kept_from_ms))


def application_events(read: Reading, fields: Fields) -> EventPage:
    """A page of the application's events after a number, as far as the ledger still has them."""
    after = fields.integer("after_number")
    _require_full_access(read)
    _require_application(read)
    rows = read.books.rows(ApplicationEvent, after=ApplicationEvent.key(after.to_bytes(8)))
    lines = [
        EventLine(int.from_bytes(key[1:9]), row.height, row.time_ms, row.transaction, row.name, row.fields)
        for key, row in islice(rows, EVENT_PAGE)
    ]
    return EventPage(tuple(lines), last_event(read.books))


def application_wake_ups(read: Reading, fields: Fields) -> WaitingCallPage:
    """A page of the application's waiting wake-ups, by number."""
    after = cursor_of(fields)[:32]
    _require_full_access(read)
    _require_application(read)
    rows = read.books.rows(ScheduledCall, after=ScheduledCall.key(after))
    lines = (
        WaitingCallLine(key[1:33], number_of(key[1:33]), row.time_ms, row.method, row.arguments) for key, row in rows
    )
    return WaitingCallPage(*page_of(lines, lambda line: line.reference, after))


def _require_full_access(read: Reading) -> None:
    if not read.scope.reads_all:
        raise read.scope.refusal("the application's state")


def _require_application(read: Reading) -> None:
    if read.books.row(ApplicationRow, APPLICATION_KEY) is None:
        raise NoView("no_application", "this network's genesis names no application")


def _require_code(read: Reading) -> ApplicationCode:
    _require_application(read)
    try:
        return code_in_force(read.books, read.block, runs_method=False)
    except NodeStopped as missing:
        raise NoView(missing.code, missing.what) from None


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    """Return the cause of a payment to or from the application, with the name of its method."""
    assert movement.purpose is not None, "every payment of an application names its method"
    payment = movement.purpose.record
    assert isinstance(payment, ApplicationPayment)
    is_payout = movement.source == APPLICATION_ACCOUNT
    return Explanation(
        BusinessCause.PROGRAM_PAYOUT if is_payout else BusinessCause.PROGRAM_PAYMENT, detail=payment.method
    )
