"""Keeps a deal that both of its firms book for both sides from being entered twice.

A firm books a deal by posting its draft. Until the other firm pairs that booking with one of its own,
it cannot book equal terms, unless it declares a separate deal. A firm's own bookings never stop it. So
``n`` equal deals that both firms book are entered ``n`` times, in whatever order their transactions arrive.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.bookings.deals import Deal, deals_in, first_legs
from p2pledger.market.features.drafts.rules import DraftObserver, DraftRow, DraftStatus
from p2pledger.market.features.settlement.agreement import is_live
from p2pledger.market.features.settlement.indexes import own_reference_subject, side_subjects
from p2pledger.market.features.settlement.match_index import find_counterpart
from p2pledger.market.features.settlement.matching import Statement
from p2pledger.market.features.settlement.repeats import side_prefixes
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    principal_of,
    require_instruction,
)
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.reading.days import find_calendar
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.bookings import PairBooking, booking_digest
from p2pledger.primitives.market.instructions import MAX_CORRECTED_LEGS, Instruct, Leg, message_salt, own_reference_salt
from p2pledger.primitives.names import object_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

KEPT_MS: Final = 45 * DAY_MS
"""How long a booking outlasts its entry and its open trade. A trade can be entered up to 20 business days late."""
_MAX_CALENDARS: Final = 64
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
    terms: bytes
    start_day: int
    draft: bytes
    is_separate: bool
    due_ms: int


def _group(firm: bytes, terms: bytes) -> bytes:
    return booking_digest(firm, terms)[:16]


def _booking_id(firm: bytes, deal: Deal) -> bytes:
    return _group(firm, deal.terms) + deal.id[:16]


def _find(books: Books, identifier: bytes) -> UnpairedBooking | None:
    return books.row(UnpairedBooking, UnpairedBooking.key(identifier))


def _put(books: Books, identifier: bytes, row: UnpairedBooking | None) -> None:
    if old := _find(books, identifier):
        unschedule(books, old.due_ms, DueKind.FORGET_BOOKING, identifier)
    if row:
        schedule(books, row.due_ms, DueKind.FORGET_BOOKING, identifier)
    books.put(UnpairedBooking, UnpairedBooking.key(identifier), row)


def is_in_force(books: Books, row: UnpairedBooking) -> bool:
    """Return whether a booking's deal stands or can still be entered, and the other firm has no side on it."""
    if row.draft:
        draft = books.row(DraftRow, DraftRow.key(row.draft))
        return draft is not None and draft.status is DraftStatus.OPEN
    trade = books.row(InstructionRow, row.deal)
    if trade is None:  # It is a repo or a contract, or has retired.
        return True
    senders = (holder_of(books, require_instruction(books, side).by) for side in trade.followers)
    return not trade.pair and is_live(books, row.deal, trade) and row.other not in senders


def _require_no_side(books: Books, deal: Deal, firm: bytes, other: bytes, *, is_separate: bool) -> None:
    """Refuse a trade that its firm has entered as a side, or for which a side of the other firm is waiting."""
    if (trade := deal.trade) is None:
        return
    account = trade.by if deal.firms[0] == firm else trade.counterparty
    for sender in sorted({firm, account}):
        for identifier in _sides_with_reference(books, trade, sender, is_separate=is_separate):
            own = books.row(InstructionRow, identifier)
            if own and own.trade_day == trade.trade_day and holder_of(books, own.counterparty) == other:
                if own.is_open or is_live(books, *principal_of(books, identifier)):
                    raise Refused(Reason.ALREADY_BOOKED, f"as side {identifier.hex()[:16]}")
    if not is_separate:
        _require_no_counterpart(books, trade, firm, other)


def _sides_with_reference(books: Books, trade: Instruct, sender: bytes, *, is_separate: bool) -> Iterator[bytes]:
    """Yield the identifiers that a sender's side of a trade may have.

    In another scope, such as a FIX session, the terms must be equal too: two systems may both count from 1.
    """
    text = trade.reference  # Letter case beyond ASCII depends on the version of Python.
    salt = own_reference_salt(text) if text.isascii() else message_salt(text.encode().upper().decode())
    yield object_id(trade.code, sender, salt)
    subject = own_reference_subject(sender, trade.trade_day, text)
    for prefix in () if is_separate else side_prefixes(books, subject):
        for key, row in islice(books.rows(InstructionRow, prefix), 2):
            if subject in side_subjects(row) and row.leg_count <= MAX_CORRECTED_LEGS:
                agreed = first_legs(books, key, row)
                legs = {Leg(holder_of(books, x.giver), holder_of(books, x.taker), x.asset, x.amount) for x in agreed}
                if row.settle_day == trade.settle_day and legs.issuperset(trade.legs):
                    yield key


def _require_no_counterpart(books: Books, trade: Instruct, firm: bytes, other: bytes) -> None:
    """Refuse a trade if ``other`` has a waiting side of equal terms."""
    legs = [(leg, asset.kind) for leg in trade.legs if (asset := books.asset(leg.asset))]
    if not legs:
        return
    default = find_calendar(books, legs[0][0].asset[12:], _MAX_CALENDARS)
    for calendar in sorted({trade.calendar, default.name}):
        statement = Statement.of(
            by=firm,
            counterparty=other,
            reference="",
            trade_day=trade.trade_day,
            settle_day=trade.settle_day,
            calendar=calendar,
            tolerance=0,
            legs=legs,
        )
        if (side := find_counterpart(books, statement)) and require_instruction(books, side).is_side:
            raise Refused(Reason.ALREADY_BOOKED, f"as side {side.hex()[:16]}")


def _require_unbooked(books: Books, place: BlockContext, deal: Deal, other: bytes) -> None:
    """Refuse a deal whose terms the other firm has booked."""
    latest_today = place.time_ms // DAY_MS + 1  # Somewhere it is tomorrow already.
    rows = books.rows(UnpairedBooking, UnpairedBooking.prefix(_group(other, deal.terms)))
    for count, (_, row) in enumerate(rows):
        if count == MAX_COMPARED:
            raise Refused(Reason.ALREADY_BOOKED, "too many bookings to compare")
        earlier, later = sorted((row.start_day, deal.start_day))
        is_same_start = earlier == later or (not earlier and later <= latest_today)
        if row.deal != deal.id and is_same_start and is_in_force(books, row):  # One identifier enters only once.
            where = f"in draft {row.draft.hex()[:16]}" if row.draft else f"and entered as {row.deal.hex()[:16]}"
            raise Refused(Reason.ALREADY_BOOKED, where)


def _book(
    books: Books, place: BlockContext, deal: Deal, firm: bytes, other: bytes, *, is_separate: bool
) -> UnpairedBooking:
    """Check a new booking, and return its row for an entered deal, unwritten."""
    if not is_separate:
        _require_unbooked(books, place, deal, other)
    reference = deal.trade.reference if deal.trade else ""
    due_ms = place.time_ms + KEPT_MS
    return UnpairedBooking(firm, other, deal.id, reference, deal.terms, deal.start_day, b"", is_separate, due_ms)


class DraftBookings(DraftObserver):
    """Keeps the bookings of posted drafts. A draft that neither firm of a deal has posted books nothing."""

    def on_post(self, books: Books, place: BlockContext, draft: bytes, row: DraftRow, *, is_separate: bool) -> None:
        for identifier, deal, other in self._deals(books, place, row):
            booking = _book(books, place, deal, row.party, other, is_separate=is_separate)
            _require_no_side(books, deal, row.party, other, is_separate=is_separate)
            if (old := _find(books, identifier)) is None or old.draft:
                _put(books, identifier, replace(booking, draft=draft, due_ms=row.expires_ms + 1))

    def on_execute(self, books: Books, place: BlockContext, row: DraftRow) -> None:
        for identifier, deal, other in self._deals(books, place, row):
            booking = _find(books, identifier)
            if booking is None:  # It was posted under earlier rules.
                booking = _book(books, place, deal, row.party, other, is_separate=False)
            _require_no_side(books, deal, row.party, other, is_separate=booking.is_separate)
            if deal.trade and deal.firms[0] == other:  # It would match the side of another booking of the poster.
                _require_no_counterpart(books, deal.trade, other, row.party)
            _put(books, identifier, replace(booking, draft=b"", due_ms=place.time_ms + KEPT_MS))

    def on_decline(self, books: Books, place: BlockContext, draft: bytes, row: DraftRow) -> None:
        for identifier, _, _ in self._deals(books, place, row):
            if (booking := _find(books, identifier)) and booking.draft == draft:
                _put(books, identifier, None)

    def _deals(self, books: Books, place: BlockContext, row: DraftRow) -> Iterator[tuple[bytes, Deal, bytes]]:
        if place.has(Gate.DEALS_BOOKED_ONCE):
            for deal in deals_in(books, list(map(decode_operation, row.operations)), place.rules_version):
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

    def execute(self, books: Books, operation: PairBooking, place: BlockContext) -> None:
        permissions.require(books, place, operation.by, operation.code)
        row = _find(books, operation.booking)
        if row is None or row.draft or row.other != holder_of(books, operation.by):
            raise Refused(Reason.UNKNOWN_BOOKING)
        _put(books, operation.booking, None)


def forget_booking(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: deletes an unpaired booking once its draft has expired, or its deal is too old to book again."""
    row = _find(books, reference)
    trade = books.row(InstructionRow, row.deal) if row and not row.draft else None
    if row and trade and is_in_force(books, row) and place.time_ms <= trade.expires_ms:
        _put(books, reference, replace(row, due_ms=min(trade.expires_ms + 1, place.time_ms + 2 * KEPT_MS)))
    else:
        _put(books, reference, None)
    return 1
