"""Keeps a deal that both of its firms book for both sides from being entered twice.

A firm books a deal by posting its draft. Until the other firm pairs that booking with one of its own,
it cannot book equal terms, unless it declares a separate deal. A firm's own bookings never stop it. So
``n`` equal deals that both firms book are entered ``n`` times, in whatever order their transactions arrive.

An operator with both keys books a trade by listing it instead (``trade_lists.py``).
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.bookings.deals import KEPT_MS, Deal, deals_in, first_legs
from p2pledger.market.features.bookings.trade_lists import listed_equals
from p2pledger.market.features.drafts.rules import DraftObserver, DraftRow, DraftStatus
from p2pledger.market.features.settlement.indexes import own_reference_subject, side_subjects
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    principal_of,
    require_instruction,
)
from p2pledger.market.features.settlement.search.match_index import find_counterpart
from p2pledger.market.features.settlement.search.repeats import side_prefixes
from p2pledger.market.features.settlement.trade.parts import is_live
from p2pledger.market.features.settlement.trade.trade_keys import (
    figures_of,
    key_of_legs,
    waiting_sides,
)
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.bookings import PairBooking, booking_digest
from p2pledger.primitives.market.instructions import MAX_CORRECTED_LEGS, Instruct, Leg, message_salt, own_reference_salt
from p2pledger.primitives.names import object_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

MAX_COMPARED: Final = 64
"""The limit on bookings of equal terms that are read and do not count, such as those of cancelled trades."""


@dataclass(frozen=True, slots=True)
class UnpairedBooking(PartRow):
    """A deal that only ``firm`` has booked, keyed by ``_booking_id``. ``draft`` is empty once the deal is entered."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 9

    firm: bytes
    other: bytes
    deal: bytes
    reference: str
    subject: bytes
    terms: bytes
    cash: int
    start_day: int
    draft: bytes
    is_separate: bool
    due_ms: int


def subject_prefix(firm: bytes, subject: bytes) -> bytes:
    return booking_digest(firm, subject)[:10]


def _group(firm: bytes, deal: Deal) -> bytes:
    return subject_prefix(firm, deal.subject) + deal.terms[:6]


def _booking_id(firm: bytes, deal: Deal) -> bytes:
    return _group(firm, deal) + deal.cash.to_bytes(8, "big") + deal.id[:8]


def _find(books: Books, identifier: bytes) -> UnpairedBooking | None:
    return books.row(UnpairedBooking, UnpairedBooking.key(identifier))


def _put(books: Books, identifier: bytes, row: UnpairedBooking | None) -> None:
    if old := _find(books, identifier):
        unschedule(books, old.due_ms, DueKind.FORGET_BOOKING, identifier)
    if row:
        schedule(books, row.due_ms, DueKind.FORGET_BOOKING, identifier)
    books.put(UnpairedBooking, UnpairedBooking.key(identifier), row)


def is_in_force(books: Books, row: UnpairedBooking) -> bool:
    """Return whether an unpaired booking still waits for the other firm's booking.

    It waits while its draft is open, and after the deal has been entered. It stops waiting if the trade is cancelled,
    or if the other firm has linked a side to it.
    """
    if row.draft:
        draft = books.row(DraftRow, DraftRow.key(row.draft))
        return draft is not None and draft.status is DraftStatus.OPEN
    trade = books.row(InstructionRow, row.deal)
    if trade is None:  # It is a repo or a contract, or has retired.
        return True
    return _lacks_side(books, row.deal, trade, row.other)


def _lacks_side(books: Books, identifier: bytes, trade: InstructionRow, firm: bytes) -> bool:
    """Return whether a trade of both sides is live, and a firm has no side on it."""
    senders = (holder_of(books, require_instruction(books, side).by) for side in trade.followers)
    return not trade.pair and is_live(books, identifier, trade) and firm not in senders


def _require_no_side(
    books: Books, block: BlockContext, deal: Deal, firm: bytes, other: bytes, *, is_separate: bool
) -> None:
    """Refuse a trade that its firm has entered as a side, or for which a side of the other firm is waiting."""
    if (trade := deal.trade) is None:
        return
    account = trade.by if deal.firms[0] == firm else trade.counterparty
    for sender in sorted({firm, account}):
        for identifier in _sides_with_reference(books, block, trade, sender, is_separate=is_separate):
            own = books.row(InstructionRow, identifier)
            if own and own.trade_day == trade.trade_day and holder_of(books, own.counterparty) == other:
                if own.is_open or is_live(books, *principal_of(books, identifier)):
                    raise Refused(Reason.ALREADY_BOOKED, f"its poster has entered it as side {identifier.hex()[:16]}")
    if not is_separate:
        _require_no_counterpart(books, deal, firm, other, deal.tolerance)
        if block.has(Gate.PLACE_OF_TRADE):
            _require_no_side_beside_venue(books, block, trade, other, deal.tolerance)


def _sides_with_reference(
    books: Books, block: BlockContext, trade: Instruct, sender: bytes, *, is_separate: bool
) -> Iterator[bytes]:
    """Yield the identifiers under which ``sender`` may have entered this trade as a side.

    The first follows from the trade's reference. The others have that reference in another scope, such as a FIX
    session. Their terms must be equal too, because two systems of one firm may both count from 1.
    """
    text = trade.reference  # Letter case beyond ASCII depends on the version of Python.
    salt = own_reference_salt(text) if text.isascii() else message_salt(text.encode().upper().decode())
    yield object_id(trade.code, sender, salt)
    subject = own_reference_subject(sender, trade.trade_day, text)
    for prefix in () if is_separate else side_prefixes(books, block, sender, trade.trade_day, text):
        for key, row in islice(books.rows(InstructionRow, prefix), 2):
            if subject in side_subjects(row) and row.leg_count <= MAX_CORRECTED_LEGS:
                agreed = first_legs(books, key, row)
                legs = {Leg(holder_of(books, x.giver), holder_of(books, x.taker), x.asset, x.amount) for x in agreed}
                if row.settle_day == trade.settle_day and legs.issuperset(trade.legs):
                    yield key


def _require_no_counterpart(books: Books, deal: Deal, firm: bytes, other: bytes, tolerance: int) -> None:
    """Refuse a trade if ``other`` has a waiting side of equal terms."""
    if deal.statement is None:
        return
    for calendar in sorted({deal.statement.calendar, deal.market_calendar}):
        statement = replace(deal.statement, by=firm, counterparty=other, calendar=calendar, tolerance=tolerance)
        if (side := find_counterpart(books, statement)) and require_instruction(books, side).is_side:
            raise Refused(Reason.ALREADY_BOOKED, f"side {side.hex()[:16]} waits for the other side")


def _require_no_side_beside_venue(
    books: Books, block: BlockContext, trade: Instruct, other: bytes, tolerance: int
) -> None:
    """Refuse a trade if ``other`` has an equal side that waits for a venue's report or is in doubt."""
    legs = [LegRow(leg.giver, leg.taker, leg.asset, leg.amount) for leg in trade.legs if books.asset(leg.asset)]
    if key := key_of_legs(books, legs, trade.trade_day, ""):
        terms = figures_of(books, key, trade.settle_day, legs, tolerance)
        waiting = waiting_sides(books, block, key, terms, legs, key.bit_of(books, other))
        for side in waiting.found[:1]:
            raise Refused(Reason.ALREADY_BOOKED, f"side {side.hex()[:16]} has these terms")
        if waiting.unread:
            raise Refused(Reason.NOT_PERMITTED, "too many sides to compare: post it as separate")


def _with_equal_cash(books: Books, deal: Deal, firm: bytes) -> Iterator[UnpairedBooking]:
    group = _group(firm, deal)
    for amounts in deal.cash_ranges:
        after = None
        if amounts.start:
            after = UnpairedBooking.key(group + (amounts.start - 1).to_bytes(8, "big") + b"\xff" * 8)
        for _, row in books.rows(UnpairedBooking, UnpairedBooking.prefix(group), after):
            if row.cash not in amounts:
                break
            yield row


def _require_unbooked(books: Books, block: BlockContext, deal: Deal, firm: bytes, other: bytes) -> None:
    """Refuse a deal whose terms the other firm has booked."""
    latest_today = block.time_ms // DAY_MS + 1  # Somewhere it is tomorrow already.
    for count, row in enumerate(_with_equal_cash(books, deal, other)):
        if count == MAX_COMPARED:
            raise Refused(Reason.ALREADY_BOOKED, "there are too many bookings to compare")
        earlier, later = sorted((row.start_day, deal.start_day))
        is_same_start = earlier == later or (not earlier and later <= latest_today)
        is_equal = is_same_start and (row.firm, row.terms) == (other, deal.terms)
        if row.deal != deal.id and is_equal and is_in_force(books, row):  # One identifier enters only once.
            where = f"in draft {row.draft.hex()[:16]}" if row.draft else f"entered as {row.deal.hex()[:16]}"
            raise Refused(Reason.ALREADY_BOOKED, f"it is {where}")
    for count, prefix in enumerate(listed_equals(books, block, deal, other)):
        if count == MAX_COMPARED:
            raise Refused(Reason.ALREADY_BOOKED, "there are too many bookings to compare")
        entered = next(books.rows(InstructionRow, prefix), None)
        if entered is None or _lacks_side(books, *entered, firm):  # It may be on its way, or have retired.
            raise Refused(Reason.ALREADY_BOOKED, f"an import has listed it as {prefix.hex()}")


def require_new(books: Books, block: BlockContext, deal: Deal, firm: bytes, other: bytes) -> None:
    """Refuse a deal that ``firm`` could not post without declaring it separate. Nothing is written."""
    _require_unbooked(books, block, deal, firm, other)
    _require_no_side(books, block, deal, firm, other, is_separate=False)


def require_executable(books: Books, block: BlockContext, deal: Deal, firm: bytes, other: bytes) -> UnpairedBooking:
    """Return the booking of a deal that ``firm`` has posted, or refuse its execution. Nothing is written."""
    booking = _find(books, _booking_id(firm, deal))
    if booking is None:  # It was posted under earlier rules.
        booking = _book(books, block, deal, firm, other, is_separate=False)
    _require_no_side(books, block, deal, firm, other, is_separate=booking.is_separate)
    if deal.firms[0] == other:  # It would match the side of another booking of the poster.
        _require_no_counterpart(books, deal, other, firm, 0)
    return booking


def _book(
    books: Books, block: BlockContext, deal: Deal, firm: bytes, other: bytes, *, is_separate: bool
) -> UnpairedBooking:
    """Check a new booking, and return its row for an entered deal, unwritten."""
    if not is_separate:
        _require_unbooked(books, block, deal, firm, other)
    reference = deal.trade.reference if deal.trade else ""
    due_ms = block.time_ms + KEPT_MS
    return UnpairedBooking(
        firm, other, deal.id, reference, deal.subject, deal.terms, deal.cash, deal.start_day, b"", is_separate, due_ms
    )


class DraftBookings(DraftObserver):
    """Keeps the bookings of posted drafts. A draft that neither firm of a deal has posted books nothing."""

    def on_post(self, books: Books, block: BlockContext, draft: bytes, row: DraftRow, *, is_separate: bool) -> None:
        for identifier, deal, other in self._deals(books, block, row):
            booking = _book(books, block, deal, row.party, other, is_separate=is_separate)
            _require_no_side(books, block, deal, row.party, other, is_separate=is_separate)
            if (old := _find(books, identifier)) is None or old.draft:
                _put(books, identifier, replace(booking, draft=draft, due_ms=row.expires_ms + 1))

    def on_execute(self, books: Books, block: BlockContext, row: DraftRow) -> None:
        for identifier, deal, other in self._deals(books, block, row):
            booking = require_executable(books, block, deal, row.party, other)
            _put(books, identifier, replace(booking, draft=b"", due_ms=block.time_ms + KEPT_MS))

    def on_decline(self, books: Books, block: BlockContext, draft: bytes, row: DraftRow) -> None:
        for identifier, _, _ in self._deals(books, block, row):
            if (booking := _find(books, identifier)) and booking.draft == draft:
                _put(books, identifier, None)

    def _deals(self, books: Books, block: BlockContext, row: DraftRow) -> Iterator[tuple[bytes, Deal, bytes]]:
        if block.has(Gate.DEALS_BOOKED_ONCE):
            for deal in deals_in(books, list(map(decode_operation, row.operations)), block.rules_version):
                if other := deal.other_firm(row.party):
                    yield _booking_id(row.party, deal), deal, other


class PairBookingRule:
    """States that a deal which the other firm has booked is in this firm's books too.

    who may     the deal's firm that has not booked it
    signed by   by
    needs       an unpaired booking whose deal has been entered
    changes     the booking is deleted
    refuses     not_permitted, unknown_booking
    """

    def must_sign(self, books: Books, operation: PairBooking) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: PairBooking, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        row = _find(books, operation.booking)
        if row is None or row.draft or row.other != holder_of(books, operation.by):
            raise Refused(Reason.UNKNOWN_BOOKING)
        _put(books, operation.booking, None)


def forget_booking(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: deletes an unpaired booking once its draft has expired, or its deal is too old to book again."""
    row = _find(books, reference)
    trade = books.row(InstructionRow, row.deal) if row and not row.draft else None
    if row and trade and is_in_force(books, row) and block.time_ms <= trade.expires_ms:
        _put(books, reference, replace(row, due_ms=min(trade.expires_ms + 1, block.time_ms + 2 * KEPT_MS)))
    else:
        _put(books, reference, None)
    return 1
