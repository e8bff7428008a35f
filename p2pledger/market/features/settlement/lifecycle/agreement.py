"""Affirmation, matching and expiry of an instruction.

**Affirmation.** An instruction's maker agrees by entering it. The counterparty, if named, and every deliverer affirm
the digest of its dates and legs, each in a separate transaction. Each is a *participant* with a row in AFFIRMATIONS,
which also holds its hold flag and cancellation request. An account can give a venue standing authorisation, and then
need not affirm that venue's instructions if they move a security. (That row is also in AFFIRMATIONS, under the venue's
account.)

    matched when     the counterparty affirms, or enters a matching instruction
                     no counterparty is named: all participants have affirmed
                     it comes from a venue: on arrival
    can be locked    when it is matched, all participants have affirmed, and it is not on hold

**Two matching instructions** merge. The seller's (the receiver of the first cash leg) is the *principal*, since its
cash amount prevails within the tolerance; without cash, the earlier one is. Every change to the principal is written to
both rows, and an operation that names either acts on the principal.

**Cancellation** needs only the maker before matching. Afterwards it needs both parties, or all participants if there
are not exactly two. A locked instruction cannot be cancelled. From rules version 7 on, a participant that has not
agreed can reject the instruction alone, since it could never settle without that participant.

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
    participants_of,
    put_instruction,
    require_instruction,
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
    books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, last: bytes = b""
) -> None:
    """Mark an instruction as matched, and schedule its settlement. ``last`` is the side that came last, if any."""
    use_limits(books, identifier, row, by_firm=block.has(Gate.FIRMS_ARE_RESPONSIBLE))
    calendar = require_calendar(books, row.calendar)
    note_match(block, calendar, row)
    row = moved_on(books, row)
    is_ready = row.affirmed == row.participants and not row.holds
    due_ms = first_attempt_ms(books, calendar, row.effective_day, block.time_ms, block.rules_version, is_ready=is_ready)
    row = with_due(books, identifier, row, DueKind.SETTLE, due_ms)
    reason = waiting_reason(calendar, row, block.time_ms)
    put_instruction(books, identifier, replace(row, matched=Matched.MATCHED, reason=reason, rule="", firms=b""))
    note_agreement(books, block, identifier, require_instruction(books, identifier), last)
    if block.has(Gate.FIRMS_MATCH) and (key := key_of(books, identifier, row)):
        list_trade(books, key, identifier, row)
    may_be_sought = not (row.pair and books.is_empty(Table.VENUES))  # Only a venue's report seeks a pair by its terms.
    if block.has(Gate.PLACE_OF_TRADE) and may_be_sought and (key := subject_of(books, identifier, row)):
        list_by_terms(books, key, identifier, row)


def match_if_all_agree(
    books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, last: bytes = b""
) -> None:
    """Match an instruction if all participants have affirmed. Write its row in any case."""
    if row.affirmed == row.participants:
        match_instruction(books, block, identifier, row, last)
    else:
        put_instruction(books, identifier, replace(row, reason=IsoReason.NMAT))


def merge_pair(
    books: Books,
    block: BlockContext,
    principal: bytes,
    head: InstructionRow,
    follower: bytes,
    tail: InstructionRow,
    last: bytes,
) -> None:
    """Make one of two matching instructions follow the other, and match them. ``last`` answers for a late match."""
    by_firm = block.has(Gate.FIRMS_MATCH)
    tail = with_due(books, follower, tail, None, 0)
    same_legs = head.legs_digest == tail.legs_digest
    for account, affirmation in list(participants_of(books, follower)):
        # The sender's firm accepts the counterpart within the tolerance. Others affirmed only the legs that they saw.
        is_own = by_firm and holder_of(books, account) == holder_of(books, tail.by)
        agrees = account == tail.by or (affirmation.affirmed and (same_legs or is_own))
        head = carry(books, principal, head, account, AffirmationRow(agrees, affirmation.held))
    books.put(InstructionRow, follower, replace(tail, pair=principal, is_principal=False))
    calendar = require_calendar(books, head.calendar)
    note_change(block, head, tail)
    note_match(block, calendar, head)
    head = moved_on(books, head)
    day = max(head.effective_day, tail.effective_day)
    head = replace(head, pair=follower, effective_day=day, settle_from_ms=calendar.opening_ms(day))
    if may_match_late(block, head):
        head = with_missed_transformations(books, block, principal, head)
    match_instruction(books, block, principal, head, last)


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
