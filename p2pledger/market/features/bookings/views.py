"""The views with which a firm compares its books with the ledger."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.bookings.deals import first_legs, kept_legs
from p2pledger.market.features.bookings.rivals import Rivals
from p2pledger.market.features.bookings.rules import UnpairedBooking, is_in_force
from p2pledger.market.features.bookings.trade_lists import TradeList
from p2pledger.market.features.settlement.indexes import PARTICIPATIONS
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    MatchingUpgrade,
    Settlement,
    Situation,
    legs_of,
    principal_of,
)
from p2pledger.market.features.settlement.trade.parts import PieceOf, Pieces, is_live
from p2pledger.market.reading.access import Reading, operations_of, optional
from p2pledger.market.reading.budget import Pager, page_of
from p2pledger.market.reading.indexes import Index
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import MAX_CORRECTED_LEGS, Instruct, Origin, own_reference_salt
from p2pledger.primitives.names import object_id
from p2pledger.primitives.responses.bookings import (
    BookedTradeList,
    BookedTradeLists,
    BookingWarnings,
    FirmTradeLine,
    FirmTrades,
    UnpairedBookingLine,
    UnpairedBookings,
)
from p2pledger.primitives.responses.views import LegLine

_MAX_SUMMED_PARTS: Final = 64
_INDEX_GATE: Final = Gate.OPEN_BUSINESS_FOLLOWS
"""The gate from which DRAFTS is indexed. An earlier one would change the state under rules version 5."""
BOOKINGS_BY_FIRM: Final = Index(
    143,
    UnpairedBooking,
    lambda books, key, row: (row.other, row.firm) if row.is_separate else (row.other,),
    32,
    gate=_INDEX_GATE,
)
LISTS_BY_FIRM: Final = Index(
    144, TradeList, lambda books, key, row: (row.terms.by, row.terms.other), 32, gate=_INDEX_GATE
)


def unpaired_bookings(read: Reading, fields: Fields) -> UnpairedBookings:
    """The deals that only a firm's counterparties have booked, and those that it has declared separate."""
    firm, after = fields.binary("party", 32), optional(fields, "after")
    read.accounts_for("the bookings of", firm)
    pager = Pager(read, depth=32)
    rows = read.indexed(BOOKINGS_BY_FIRM, {firm}, after and UnpairedBooking.key(after))
    rivals = Rivals(read, firm)

    def warning(row: UnpairedBooking) -> str:
        return rivals.of_booking(row) if row.other == firm else ""

    lines = (
        UnpairedBookingLine(
            identifier, row.firm, row.deal, row.reference, row.terms, row.draft, row.is_separate, row.cash, warning(row)
        )
        for identifier, row in pager.rows((key[1:33], row) for key, row in rows)
        if is_in_force(read.books, row)
    )
    page, cursor = page_of(lines, lambda line: line.id, after)
    return UnpairedBookings(page, cursor or pager.next)


def booking_warnings(read: Reading, fields: Fields) -> BookingWarnings:
    """The deals among some operations that may be in the books of an account's firm already."""
    firm = holder_of(read.known, fields.binary("party", 32))
    read.accounts_for("the bookings of", firm)
    operations = list(operations_of(fields))
    if not read.block.has(Gate.DEALS_BOOKED_ONCE):
        return BookingWarnings(())
    return BookingWarnings(tuple(Rivals(read, firm).of_draft(operations)))


def booked_trade_lists(read: Reading, fields: Fields) -> BookedTradeLists:
    """The lists of booked trades of a firm and its counterparties that overlap a range of dates."""
    firm, first_day, last_day = fields.binary("party", 32), fields.integer("first_day"), fields.integer("last_day")
    after, pager = optional(fields, "after"), Pager(read, depth=32)
    read.accounts_for("the bookings of", firm)
    rows = read.indexed(LISTS_BY_FIRM, {firm}, after and TradeList.key(after))
    lines = (
        BookedTradeList(identifier, row.terms.by, row.terms.prefixes, row.height)
        for identifier, row in pager.rows((key[1:33], row) for key, row in rows)
        if row.terms.first_day <= last_day and first_day <= row.terms.last_day
    )
    page, cursor = page_of(lines, lambda line: line.id, after)
    return BookedTradeLists(page, cursor or pager.next)


def firm_trades(read: Reading, fields: Fields) -> FirmTrades:
    """A firm's trades and unmatched instructions of up to 16 legs, within a range of trade dates.

    Without ``all``, it omits the trades that were entered for both sides, and the sides that the firm's main account
    can find by their own references. After the upgrade to rules version 8, it keeps the unattributed trades.
    """
    firm, first_day, last_day = fields.binary("party", 32), fields.integer("first_day"), fields.integer("last_day")
    after, pager = optional(fields, "after"), Pager(read)
    wants_all = fields.boolean("all")
    accounts = read.with_managed(read.accounts_for("the trades of", firm))
    if read.has_indexes:
        rows = read.candidates(PARTICIPATIONS, InstructionRow, accounts, after)
    else:
        rows = read.books.rows(InstructionRow, after=after or None)

    def lines() -> Iterator[FirmTradeLine]:
        for key, row in pager.rows(rows):
            if first_day <= row.trade_day <= last_day and (wants_all or not _is_routine(read, firm, key, row)):
                if line := _trade_line(read, accounts, key, row):
                    yield line

    page, cursor = page_of(lines(), lambda line: line.id, after)
    return FirmTrades(page, cursor or pager.next)


def _is_routine(read: Reading, firm: bytes, key: bytes, row: InstructionRow) -> bool:
    if row.situation is Situation.ALLOCATED and read.block.has(
        Gate.PLACE_OF_TRADE
    ):  # A row may be one of its allocations.
        return False
    if row.own_reference:
        return row.by == firm and key == object_id(Instruct.code, firm, own_reference_salt(row.own_reference))
    if read.block.has(Gate.DEALS_BOOKED_ONCE) and _is_unattributed(read.books, row):
        return False
    return row.origin is Origin.PARTY and not row.is_unmatched


def _is_unattributed(books: Books, row: InstructionRow) -> bool:
    if not row.is_bilateral or row.is_unmatched or row.own_reference or row.pair:
        return False
    upgrade = books.row(MatchingUpgrade, MatchingUpgrade.key())
    return upgrade is None or row.entry.height < upgrade.height


def _whole_legs(books: Books, key: bytes, row: InstructionRow, pieces: Pieces) -> Sequence[LegRow]:
    """Return an instruction's agreed legs. If no trade key has kept them, its settled parts are added to the rest."""
    legs = first_legs(books, key, row)
    if not (row.is_principal and 0 < pieces.parts <= _MAX_SUMMED_PARTS) or list(legs) != list(legs_of(books, key)):
        return legs
    amounts = Counter[tuple[bytes, bytes, bytes]]()
    for piece in (key, *(part_id(key, at + 1) for at in range(pieces.parts))):
        for leg in legs_of(books, piece):
            amounts[leg.giver, leg.taker, leg.asset] += leg.amount
    return [LegRow(*route, min(amount, U64_MAX)) for route, amount in amounts.items()]


def _trade_line(read: Reading, accounts: set[bytes], key: bytes, row: InstructionRow) -> FirmTradeLine | None:
    """Return the line of an instruction, unless it has ended without effect or another one stands for it."""
    books = read.books
    if row.leg_count > MAX_CORRECTED_LEGS or not (row.is_principal or row.by in accounts):
        return None
    followers = (books.row(InstructionRow, each) for each in row.followers)
    if row.is_principal and any(each and each.by in accounts for each in followers):
        return None
    principal, trade = principal_of(books, key)
    if not (row.is_unmatched or is_live(books, principal, trade)) or books.row(PieceOf, PieceOf.key(key)):
        return None

    def firm_of(account: bytes) -> bytes:
        """Return an account's firm. A closed network hides it, unless the instruction names that firm itself."""
        firm = holder_of(books, account)
        return firm if account in accounts or firm in (row.by, row.counterparty) else holder_of(read.known, account)

    pieces = books.row(Pieces, Pieces.key(principal)) or Pieces()
    legs = tuple(
        LegLine(firm_of(x.giver), firm_of(x.taker), x.asset, read.decimals(x.asset), x.amount)
        for x in _whole_legs(books, key, row, pieces)
        if x.giver in accounts or x.taker in accounts
    )
    if not legs:
        return None
    source = "own" if row.by in accounts else "venue" if row.origin is Origin.VENUE else "counterparty"
    status = "unmatched" if row.is_unmatched else "settled" if row.settlement is Settlement.SETTLED else "matched"
    piece_count = pieces.parts + pieces.allocations
    terms = row.own_reference, row.reference, row.trade_day, row.settle_day, row.calendar
    flags = _is_unattributed(books, row), *_lost_terms(books, key, row, pieces)
    return FirmTradeLine(key, row.by, source, status, *terms, legs, principal, piece_count, *flags)


def _lost_terms(books: Books, key: bytes, row: InstructionRow, pieces: Pieces) -> tuple[bool, bool]:
    """Return ``FirmTradeLine.has_other_assets`` and ``FirmTradeLine.has_other_amounts``."""
    if not (row.transformed_ms or pieces.parts > _MAX_SUMMED_PARTS) or kept_legs(books, key, row):
        return False, False
    return bool(row.transformed_ms) and not agreed_legs(books, key, row), pieces.parts > 0
