"""The views of an application.

The ledger cannot tell whose data a row of the store is. So in a closed network, events and wake-ups are only
for the readers of everything. A call's result is for the readers of its caller.
"""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.applications import (
    UPGRADE_KEY,
    UpgradeRow,
    python_history,
    require_application,
)
from p2pledger.market.conditions.wake_up_queue import next_wake_up_ms
from p2pledger.market.features.applications.access import (
    require_code,
    require_full_access,
    require_present,
    require_reader_of_results,
)
from p2pledger.market.features.applications.events import first_event, last_event, read_events
from p2pledger.market.features.applications.results import read_results, result_lifetime_ms
from p2pledger.market.features.applications.rows import (
    ApplicationPayment,
    ApplicationVersion,
    CallResultRow,
    KeyedResultRow,
    ScheduledCall,
)
from p2pledger.market.features.applications.wake_ups import last_wake_up, number_of
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.primitives.applications.packages import Package, is_package
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.responses.application_reads import (
    MAX_EVENT_NAMES,
    RESULT_PROOF_BYTES,
    CallValues,
    EventSelection,
)
from p2pledger.primitives.responses.applications import (
    ApplicationInfo,
    ApplicationStatus,
    CallValue,
    EventPage,
    UpgradePhase,
    VersionLine,
    WaitingCallLine,
    WaitingCallPage,
)

EVENT_PAGE: Final = 500
"""The events in a page. Even the largest ones then fit a response."""
_MAX_EXAMINED_EVENTS: Final = 10_000


def application(read: Reading, fields: Fields) -> ApplicationInfo:
    """The network's application: its versions and its methods."""
    code, entry = require_code(read), read.block.spec.application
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
    code = require_code(read)
    accepted = require_application(read.books).next_digest
    unrecorded = UpgradeRow(accepted, phase=UpgradePhase.WAITING if accepted else UpgradePhase.NONE)
    row = read.books.row(UpgradeRow, UPGRADE_KEY) or unrecorded
    modules = tuple(Package.decode(code.source).files) if is_package(code.source) else ()
    pythons = python_history(read.version, read.block.spec, read.block.height)
    reason = row.reason if read.scope.reads_all else row.public_reason
    queue = (last_wake_up(read.books).waiting, next_wake_up_ms(read.version) or 0) if read.scope.reads_all else (0, 0)
    return ApplicationStatus(row.phase, row.digest, row.rounds, reason, pythons, modules, code.requirements, *queue)


def application_result(read: Reading, fields: Fields) -> CallValue:
    """The value that a recent call has returned."""
    name = fields.integer("height").to_bytes(8), fields.binary("transaction", 32)
    is_keyed = bool(fields.integer("is_keyed", most=1))
    books = read.books
    row = books.row(CallResultRow, CallResultRow.key(*name)) or books.row(KeyedResultRow, KeyedResultRow.key(*name))
    if row is not None:
        require_reader_of_results(read, [row.caller], name[1], b"")
    kept_from_ms = read.block.time_ms - result_lifetime_ms(books, read.block, is_keyed=is_keyed)
    return CallValue(b"" if row is None else row.value, max(0, kept_from_ms))


def application_results(read: Reading, fields: Fields) -> CallValues:
    """The values that the calls of a recent transaction have returned."""
    height, transaction = fields.integer("height"), fields.binary("transaction", 32)
    lifetime_ms = result_lifetime_ms(read.books, read.block, is_keyed=bool(fields.integer("is_keyed", most=1)))
    rows = read_results(read.books, height, transaction)
    proof = fields.binary("proof", most=RESULT_PROOF_BYTES)
    require_reader_of_results(read, [row.caller for row in rows], transaction, proof)
    return CallValues(tuple([row.value for row in rows]), max(0, read.block.time_ms - lifetime_ms))


def application_events(read: Reading, fields: Fields) -> EventPage:
    """A page of the application's events after a number, as far as the ledger still has them."""
    after = fields.integer("after_number")
    require_full_access(read, "events")
    require_present(read)
    return EventPage(tuple(read_events(read.books, after, EVENT_PAGE)), last_event(read.books))


def application_event_selection(read: Reading, fields: Fields) -> EventSelection:
    """Up to 500 events with given names, or with any, among the 10,000 after a number."""
    after, names = fields.integer("after_number"), fields.array("names", most=MAX_EVENT_NAMES)
    if any(type(each) is not str for each in names):
        raise NoView("bad_arguments", "the names of events must be texts")
    require_full_access(read, "events")
    require_present(read)
    first, through, lines = first_event(read.books), after, []
    for line in read_events(read.books, after, _MAX_EXAMINED_EVENTS) if first <= after + 1 else ():
        through = line.number
        if not names or line.name in names:
            lines.append(line)
            if len(lines) == EVENT_PAGE:
                break
    return EventSelection(tuple(lines), through, first, last_event(read.books))


def application_wake_ups(read: Reading, fields: Fields) -> WaitingCallPage:
    """A page of the application's waiting wake-ups, by number."""
    after = cursor_of(fields)[:32]
    require_full_access(read, "wake-ups")
    require_present(read)
    rows = read.books.rows(ScheduledCall, after=ScheduledCall.key(after))
    lines = (
        WaitingCallLine(key[1:33], number_of(key[1:33]), row.time_ms, row.method, row.arguments) for key, row in rows
    )
    return WaitingCallPage(*page_of(lines, lambda line: line.reference, after))


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    """Return the cause of a payment to or from the application, with the name of its method."""
    assert movement.purpose is not None, "every payment of an application names its method"
    payment = movement.purpose.record
    assert isinstance(payment, ApplicationPayment)
    is_payout = movement.source == APPLICATION_ACCOUNT
    return Explanation(
        BusinessCause.PROGRAM_PAYOUT if is_payout else BusinessCause.PROGRAM_PAYMENT, detail=payment.method
    )
