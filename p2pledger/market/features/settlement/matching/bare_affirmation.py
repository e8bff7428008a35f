"""A counterparty's affirmation without an own reference, as released programs send it.

It names no booking, so the ledger can only guess whether it repeats one (``near_matches.py``).
"""

from __future__ import annotations

from collections.abc import Iterable

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.actions.late_sides import require_present_units
from p2pledger.market.features.settlement.lifecycle.agreement import match_instruction
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.lifecycle.participants import carry
from p2pledger.market.features.settlement.lifecycle.waiting import stop_waiting
from p2pledger.market.features.settlement.matching.linking import sides_with, unread_side
from p2pledger.market.features.settlement.matching.near_matches import differing_fields, find_own_side, record_affirmed
from p2pledger.market.features.settlement.matching.searches import pair_waiting, require_no_doubt
from p2pledger.market.features.settlement.rows import (
    TOO_MANY_SIDES,
    InstructionRow,
    IsoReason,
    Processing,
    Situation,
    TradeId,
    legs_of,
    principal_of,
    require_instruction,
    require_participant,
)
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.trade.parts import PartialConsent, is_live, pass_consent
from p2pledger.market.features.settlement.trade.record import record_of
from p2pledger.market.features.settlement.trade.trade_keys import (
    BOTH_FIRMS,
    ON_VENUE_TRADE,
    REPORTED,
    SIDE,
    TradeKey,
    add_search_work,
    key_of,
    listed,
    unbooked_firms,
)
from p2pledger.market.features.settlement.unusual import note_bare_affirmation
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.reasons import Reason


def match_affirmed(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, is_separate: bool
) -> None:
    """Match an instruction that its counterparty has affirmed.

    The counterparty may have a side of its own for the same trade, unless it has declared the trade separate. An equal
    side is paired with the instruction, and one with other terms is cancelled in its favour.
    """
    require_affirmable(books, identifier, row)
    note_bare_affirmation(books, block, row)
    require_no_doubt(books, block, record_of(books, identifier, row))
    if row.is_side and not is_separate and (key := key_of(books, identifier, row)):
        require_unbooked(books, block, key, identifier, row)

    stop_waiting(books, identifier, row)
    statement = statement_of(books, identifier, row, with_accounts=True)
    if not is_separate and (found := find_own_side(books, block, identifier, row, statement)):
        own, own_statement = found
        differing = set(differing_fields(statement, own_statement))
        require_same_trade(books, identifier, row, own, differing)
        if differing <= {"reference"}:
            match_index.remove(books, own, own_statement)
            pair_waiting(books, block, identifier, row, own)
            return
        row = supersede(books, block, identifier, row, own)
    record_affirmed(books, identifier, row, statement)
    match_instruction(books, block, identifier, row, row.counterparty)


def supersede(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, own: bytes
) -> InstructionRow:
    """Cancel the counterparty's own side. Return the affirmed row, which takes over its holds and choices of parts."""
    own_row = require_instruction(books, own)
    for account in (row.by, row.counterparty):
        row = carry(books, identifier, row, account, require_participant(books, own, account))
        if books.row(PartialConsent, PartialConsent.key(account, identifier)) is None:
            pass_consent(books, own, own_row, account, identifier, account)
    terminate(books, block, TradeId(own), own_row, Processing.CANCELLED, IsoReason.CANI, Situation.SUPERSEDED)
    return row


def require_affirmable(books: Books, identifier: TradeId, row: InstructionRow) -> None:
    """Refuse an instruction that is older than a reorganisation of its security, or that conflicts with a trade."""
    require_present_units(books, (leg.asset for leg in legs_of(books, identifier)), row.trade_day)
    if row.conflict:
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, f"it differs from its trade {row.conflict.hex()[:16]}")


def require_unbooked(
    books: Books, block: BlockContext, key: TradeKey, identifier: TradeId, side: InstructionRow
) -> None:
    """Refuse a side whose common reference names a trade that its counterparty has already."""
    others = sides_with(books, block, key, SIDE, ON_VENUE_TRADE, besides=identifier)
    # A side that has found its report by the figures is not listed under the report's reference.
    classes = (BOTH_FIRMS & ~key.bit_of(books, side.by), REPORTED) if block.has(Gate.EXACT_LINKS) else ()
    trades = [trade for trade, _ in listed(books, key, *classes)]
    if trades:
        add_search_work(block, len(trades) * SEARCH_STEP_WORK)
    if trade := booked_trade(books, key, side.counterparty, [*others, *trades]):
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, f"its common reference names trade {trade.hex()[:16]}")
    if unread_side(others):
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, TOO_MANY_SIDES)


def booked_trade(books: Books, key: TradeKey, account: bytes, sides: Iterable[bytes]) -> bytes:
    """Return the first trade of these sides that an affirmation by ``account`` could repeat; empty if there is none.

    That is a live trade which a venue entered, or which the account's firm or a third party in its place has booked.
    A side that has retired counts too, because its trade can no longer be compared.
    """
    for side in sides:
        if books.row(InstructionRow, side) is None:
            return side
        identifier, trade = principal_of(books, side)
        is_booked = not unbooked_firms(books, key, trade) & key.bit_of(books, account)
        has_two_sides = len(record_of(books, identifier, trade).sides) > 1
        if (is_booked or has_two_sides or trade.origin is Origin.VENUE) and is_live(books, identifier, trade):
            return identifier
    return b""


def require_same_trade(books: Books, identifier: TradeId, row: InstructionRow, own: bytes, differing: set[str]) -> None:
    """Refuse to pair different common references, or to take an instruction of other accounts for the same trade."""
    own_row = require_instruction(books, own)
    has_other_reference = "reference" in differing and (row.is_side or own_row.is_side)
    has_other_parties = (row.by, row.counterparty) != (own_row.counterparty, own_row.by)
    has_other_accounts = _accounts_of_firm(books, identifier, own_row.by) != _accounts_of_firm(books, own, own_row.by)
    if has_other_reference or has_other_parties or has_other_accounts:
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, f"it may be your instruction {own.hex()[:16]}")


def _accounts_of_firm(books: Books, identifier: bytes, account: bytes) -> set[bytes]:
    accounts = {each for leg in legs_of(books, identifier) for each in (leg.giver, leg.taker)}
    return {each for each in accounts if holder_of(books, each) == holder_of(books, account)}
