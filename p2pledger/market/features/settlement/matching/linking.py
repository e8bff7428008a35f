"""Links a side to the trade that it states, or marks it as conflicting.

A linked side follows its trade as the second half of a pair does, and settles nothing more than its own new charges.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.credit.usage import use_limits
from p2pledger.market.features.settlement.fails.late_matching import note_agreement
from p2pledger.market.features.settlement.lifecycle.holds import pass_holds
from p2pledger.market.features.settlement.lifecycle.participants import require_able_to_trade
from p2pledger.market.features.settlement.matching.block_bookings import pass_bookings
from p2pledger.market.features.settlement.matching.comparing import Link, states_all_deliveries
from p2pledger.market.features.settlement.matching.decision import end_doubts, has_own_accounts
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    IsoReason,
    Situation,
    TradeId,
    affirmation_key,
    legs_of,
    participants_of,
    put_instruction,
    require_instruction,
    require_participant,
    require_revocable,
    with_due,
)
from p2pledger.market.features.settlement.search.firms import restate
from p2pledger.market.features.settlement.timing.real_time import with_agreed_attempt
from p2pledger.market.features.settlement.trade.added_charges import add_charges
from p2pledger.market.features.settlement.trade.parts import is_live, pass_consent
from p2pledger.market.features.settlement.trade.record import TradeRecord
from p2pledger.market.features.settlement.trade.trade_keys import (
    UNBOOKED,
    KeyedInstruction,
    TradeKey,
    add_search_work,
    find_listing,
    list_by_terms,
    list_report,
    list_side,
    list_trade,
    listed,
    may_hold_back_report,
    scan_by_reference,
    subject_of,
    terms_key,
    unbooked_firms,
    unlist_by_terms,
)
from p2pledger.market.features.settlement.upgrades.earlier_trades import list_earlier_trades
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.reasons import Reason

MAX_SIDES: Final = 512
"""The limit on the sides with one trade key that are compared. One transaction has room for that work."""


def sides_with(books: Books, block: BlockContext, key: TradeKey, *classes: int, besides: bytes = b"") -> list[bytes]:
    """Return the first sides with a trade key. Some may have retired. ``unread_side`` tells whether there are more."""
    list_earlier_trades(books, block, key)
    if block.has(Gate.BOUNDS_DECIDE_NOTHING):
        others = (side for side, _ in scan_by_reference(books, key, *classes) if side != besides)
        sides = list(islice(others, MAX_SIDES + 1))
    else:
        sides = [side for side, _ in listed(books, key, *classes) if side != besides]
    if sides:
        add_search_work(block, len(sides) * SEARCH_STEP_WORK)
    return sides


def unread_side(sides: Sequence[bytes]) -> TradeId:
    """Return the side at which ``sides_with`` was cut short; empty if it has read them all."""
    return TradeId(sides[MAX_SIDES] if len(sides) > MAX_SIDES else b"")


def link_side(
    books: Books, block: BlockContext, key: TradeKey, side: TradeRecord, principal: TradeId, link: Link
) -> None:
    """Make a side follow its trade, which takes over the side's holds, consents, affirmations and new charges."""
    pass_holds(books, block, side.id, side.sender, principal)
    pass_consents(books, key, side.id, side.row, principal)
    trade_row = _with_sides_affirmations(books, block, key, side, principal, link)
    _put_follower(books, side, principal, trade_row.calendar, link)

    # The trade's listings say which firms have yet to book it, so they are written again after the link.
    terms = terms_key(books, key, trade_row, link.agreed)
    old_listing = unlist_by_terms(books, terms, principal, *UNBOOKED)
    trade_row = replace(trade_row, links=trade_row.links + side.id)
    put_instruction(books, principal, trade_row)
    add_charges(books, block, principal, link.new_charges)
    if old_listing:
        list_by_terms(books, key, principal, trade_row, old_listing.legs, is_reported=True)
    is_otc = trade_row.otc or (bool(trade_row.pair) and require_instruction(books, trade_row.pair).otc)
    if block.has(Gate.EXACT_LINKS) and is_otc and may_hold_back_report(books, key, principal, trade_row):
        kept = () if list(link.agreed) == legs_of(books, principal) else link.agreed
        list_by_terms(books, key, principal, trade_row, kept)  # This side may be the first that is not ``otc``.
    if key.reference:
        list_side(books, key, side.id, trade_row.origin)
    _relist_by_reference(books, block, key, principal, trade_row)

    end_doubts(books, block, terms, key.bit_of(books, side.sender), principal)
    if block.has(Gate.EXACT_LINKS) and not pass_bookings(books, block, principal):
        raise Refused(Reason.NOT_PERMITTED, "its trade has too many allocations: book those instead")


def _put_follower(books: Books, side: TradeRecord, principal: TradeId, calendar: str, link: Link) -> None:
    """Write a side as a follower: without a task of its own, and with its trade's calendar, accounts and amounts."""
    row = with_due(books, side.id, side.row, None, 0)
    row = replace(row, calendar=calendar, pair=principal, is_principal=False)
    restate(books, side.id, row, row.counterparty, link.legs)


def _with_sides_affirmations(
    books: Books, block: BlockContext, key: TradeKey, side: TradeRecord, principal: TradeId, link: Link
) -> InstructionRow:
    """Affirm a trade for each account of the side's firm whose deliveries the side states exactly.

    Return the trade's row, unwritten.
    """
    trade, own_bit = require_instruction(books, principal), key.bit_of(books, side.sender)
    if trade.is_open and has_own_accounts(books, key, side, link):
        for account, affirmation in list(participants_of(books, side.id)):
            is_own = affirmation.affirmed and key.bit_of(books, account) == own_bit
            if is_own and states_all_deliveries(link.agreed, account, link.legs):
                trade = with_affirmation(books, block, principal, trade, account)
    return trade


def _relist_by_reference(
    books: Books, block: BlockContext, key: TradeKey, principal: TradeId, trade: InstructionRow
) -> None:
    """Move a trade's listing to the class of the firms that have still not booked it."""
    key = key._replace(reference=key.reference or trade.reference)  # The side may have found it by its terms.
    if found := find_listing(books, key, principal):
        row_key, listing = found
        books.put(KeyedInstruction, row_key, None)
        list_trade(books, key, principal, trade, listing.legs, listing.booked_with_block)
        if block.has(Gate.EXACT_LINKS):
            list_report(books, key, principal, trade, listing.legs)


def put_conflicting(books: Books, key: TradeKey, identifier: bytes, side: InstructionRow, trade: bytes) -> None:
    """Write a side that can neither follow this trade nor match. It waits for a correction or an answer."""
    if books.row(InstructionRow, trade) and side.situation is not Situation.IN_DOUBT:
        pass_consents(books, key, identifier, side, trade)
    if key.reference:
        list_side(books, key, identifier)
    put_instruction(books, identifier, replace(side, conflict=trade, reason=IsoReason.NMAT))


def pass_consents(books: Books, key: TradeKey, identifier: bytes, side: InstructionRow, trade: bytes) -> None:
    """Copy the choices of a side's firm about partial settlement to its open trade."""
    if not require_instruction(books, trade).is_open:
        return
    for account in sorted({account for leg in legs_of(books, identifier) for account in (leg.giver, leg.taker)}):
        if key.bit_of(books, account) == key.bit_of(books, side.by):
            pass_consent(books, identifier, side, account, trade, account)


def with_affirmation(
    books: Books, block: BlockContext, identifier: TradeId, trade: InstructionRow, account: bytes
) -> InstructionRow:
    """Affirm a matched trade for an account, unless it has affirmed. Return the trade's row, unwritten."""
    affirmation = require_participant(books, identifier, account)
    if affirmation.affirmed:
        return trade
    require_revocable(trade)
    require_able_to_trade(books, block, identifier, trade)
    books.put(AffirmationRow, affirmation_key(identifier, account), replace(affirmation, affirmed=True))
    trade = replace(trade, affirmed=trade.affirmed + 1)
    use_limits(books, identifier, trade, by_firm=block.has(Gate.FIRMS_ARE_RESPONSIBLE))
    trade = with_agreed_attempt(books, block, identifier, trade)
    note_agreement(books, block, identifier, trade, account)
    return trade


def conflicting_trade(books: Books, identifier: bytes, side: InstructionRow) -> bytes:
    """Return the trade with which a side conflicts; empty if there is none, or if the conflict has lapsed."""
    if not side.conflict or not side.is_side or (key := subject_of(books, identifier, side)) is None:
        return b""
    trade = books.row(InstructionRow, side.conflict)
    if trade is None:
        return b""
    is_unbooked = unbooked_firms(books, key, trade) & key.bit_of(books, side.by)
    return side.conflict if is_unbooked and is_live(books, side.conflict, trade) else b""


def require_no_conflict(books: Books, identifier: bytes, side: InstructionRow) -> None:
    """Refuse an operation on a conflicting side. Its sender may mean the trade, which the operation would not reach."""
    if not side.is_open:
        return
    trade = side.conflict if side.origin is Origin.VENUE else conflicting_trade(books, identifier, side)
    if trade:
        how = "it may be trade" if side.situation is Situation.IN_DOUBT else "it differs from its trade"
        raise Refused(Reason.NOT_MATCHED, f"{how} {trade.hex()[:16]}")
