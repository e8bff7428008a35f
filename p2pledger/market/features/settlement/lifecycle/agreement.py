"""The match, by which an instruction becomes a trade, and its settlement is scheduled.

    an instruction                   is matched when
    with a counterparty              that enters a matching instruction, or affirms this one
    without a counterparty           all participants have affirmed
    from a venue                     it arrives

A matched trade can settle once all participants have affirmed, and none holds it.

Two matching instructions form a *pair*. One is the *principal*, and the other follows it: each change of status is
written to both rows, and an operation that names either acts on the principal.

The core enters and matches bilateral trades on the same rows (``native/market/instruction_entry.c``): keep both in
sync.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.markets import first_attempt_ms
from p2pledger.market.conditions.parties import holder_of, same_party, signer_of
from p2pledger.market.features.settlement.actions.late_sides import may_match_late, with_missed_transformations
from p2pledger.market.features.settlement.credit.usage import use_limits
from p2pledger.market.features.settlement.fails.late_matching import note_agreement
from p2pledger.market.features.settlement.lifecycle.participants import carry
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    TradeId,
    participants_of,
    put_instruction,
    waiting_reason,
    with_due,
)
from p2pledger.market.features.settlement.timing.closures import moved_on
from p2pledger.market.features.settlement.trade.trade_keys import key_of, list_by_terms, list_trade, subject_of
from p2pledger.market.features.settlement.unusual import note_change, note_match
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import AssetKind


def match_instruction(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, last: bytes = b""
) -> None:
    """Make an instruction a trade: count it toward its sides' limits, schedule its settlement and write its row.

    In a real-time market, a trade that is ready is due at once, or when its settlement date opens. Any other waits for
    the settlement time or a netting cycle (``first_attempt_ms``).

    ``last`` is the account that has completed the match, if any. It pays the penalty if the match is late.
    """
    use_limits(books, identifier, row, by_firm=block.has(Gate.FIRMS_ARE_RESPONSIBLE))
    calendar = require_calendar(books, row.calendar)
    note_match(block, calendar, row)
    row = moved_on(books, row)
    is_ready = row.affirmed == row.participants and not row.holds
    due_ms = first_attempt_ms(books, calendar, row.effective_day, block.time_ms, block.rules_version, is_ready=is_ready)
    row = with_due(books, identifier, row, DueKind.SETTLE, due_ms)
    reason = waiting_reason(calendar, row, block.time_ms)
    matched = replace(row, matched=Matched.MATCHED, reason=reason, rule="", firms=b"")
    put_instruction(books, identifier, matched)
    note_agreement(books, block, identifier, matched, last)
    _list_for_later_instructions(books, block, identifier, row)


def _list_for_later_instructions(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """List a new trade by its common reference and by its terms, so that a later side or report can find it."""
    if block.has(Gate.FIRMS_MATCH) and (key := key_of(books, identifier, row)):
        list_trade(books, key, identifier, row)
    if row.pair and not block.has(Gate.EXACT_LINKS) and books.is_empty(Table.VENUES):
        return  # Only a venue's report would seek a pair by its terms.
    if block.has(Gate.PLACE_OF_TRADE) and (key := subject_of(books, identifier, row)):
        list_by_terms(books, key, identifier, row)


def match_if_all_agree(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, last: bytes = b""
) -> None:
    """Match an instruction if all participants have affirmed. Write its row in any case."""
    if row.affirmed == row.participants:
        match_instruction(books, block, identifier, row, last)
    else:
        put_instruction(books, identifier, replace(row, reason=IsoReason.NMAT))


def merge_pair(
    books: Books,
    block: BlockContext,
    principal: TradeId,
    row: InstructionRow,
    follower: bytes,
    follower_row: InstructionRow,
    last: bytes,
) -> None:
    """Make one of two matching instructions follow the other, and match them. ``last`` pays for a late match."""
    follower_row = with_due(books, follower, follower_row, None, 0)
    row = _with_followers_consents(books, block, principal, row, follower, follower_row)
    books.put(InstructionRow, follower, replace(follower_row, pair=principal, is_principal=False))

    calendar = require_calendar(books, row.calendar)
    note_change(block, row, follower_row)
    note_match(block, calendar, row)
    row = moved_on(books, row)
    day = max(row.effective_day, follower_row.effective_day)
    row = replace(row, pair=follower, effective_day=day, settle_from_ms=calendar.opening_ms(day))
    if may_match_late(block, row):
        row = with_missed_transformations(books, block, principal, row)
    match_instruction(books, block, principal, row, last)


def _with_followers_consents(
    books: Books, block: BlockContext, principal: TradeId, row: InstructionRow, follower: bytes, other: InstructionRow
) -> InstructionRow:
    """Copy the follower's affirmations and holds to the principal, and return the principal's row, unwritten.

    The follower's own firm accepts the principal's cash within the tolerance. Any other participant has affirmed only
    the legs that it saw, and must affirm again if they differ.
    """
    has_same_legs = row.legs_digest == other.legs_digest
    for account, affirmation in list(participants_of(books, follower)):
        is_of_firm = block.has(Gate.FIRMS_MATCH) and holder_of(books, account) == holder_of(books, other.by)
        agrees = account == other.by or (affirmation.affirmed and (has_same_legs or is_of_firm))
        row = carry(books, principal, row, account, AffirmationRow(agrees, affirmation.held))
    return row


def is_seller(books: Books, row: InstructionRow, legs: Sequence[LegRow]) -> bool:
    """Return whether the sender or its party receives the first cash leg, and so is the seller.

    A broker also sells for its sub-account, unless it is the buyer.
    """
    by = row.by
    for leg in legs:
        if require_asset(books, leg.asset).kind is AssetKind.MONEY:
            if row.firms:
                return holder_of(books, by) == holder_of(books, leg.taker)
            is_broker = same_party(books, by, signer_of(books, leg.taker)) and not same_party(books, by, leg.giver)
            return is_broker or same_party(books, by, leg.taker)
    return False
