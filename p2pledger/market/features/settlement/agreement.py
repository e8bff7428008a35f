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
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.markets import first_attempt_ms, has_defaulted, market_of
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import holder_of, same_party, signer_of
from p2pledger.market.conditions.reorganisations import converting_assets
from p2pledger.market.conditions.retired import list_cancellation
from p2pledger.market.features.settlement.added_charges import collect_added_charges
from p2pledger.market.features.settlement.charges import principal_legs
from p2pledger.market.features.settlement.closures import has_more_time, moved_on
from p2pledger.market.features.settlement.credit.usage import free_credit, use_limits
from p2pledger.market.features.settlement.fails.late_matching import note_agreement
from p2pledger.market.features.settlement.fails.outages import extended, note_delay
from p2pledger.market.features.settlement.fails.parts import Pieces
from p2pledger.market.features.settlement.fails.penalties import keep_past_penalties
from p2pledger.market.features.settlement.former_legs import forget_former_legs
from p2pledger.market.features.settlement.legacy import unordered_index
from p2pledger.market.features.settlement.legacy.waiting import forget_blocked
from p2pledger.market.features.settlement.matching import match_index
from p2pledger.market.features.settlement.matching.firms import firms_of, legs_by_firm, stated_accounts
from p2pledger.market.features.settlement.matching.late_sides import may_match_late, with_missed_transformations
from p2pledger.market.features.settlement.matching.terms import Statement, sorted_numbers
from p2pledger.market.features.settlement.matching.trade_keys import (
    key_of,
    list_by_terms,
    list_trade,
    subject_of,
    unlist,
)
from p2pledger.market.features.settlement.queue.listing import leave_queue
from p2pledger.market.features.settlement.rows import (
    REPLACED,
    AffirmationRow,
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    Processing,
    affirmation_key,
    legs_of,
    participants_of,
    put_instruction,
    require_instruction,
    require_participant,
    waiting_reason,
    with_due,
)
from p2pledger.market.features.settlement.unusual import note_change, note_match
from p2pledger.market.holdings.backlog import MIN_PAUSE_MS
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import BlockContext, Refused, require_asset, truncate_rule_name
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason

IN_DEFAULT: Final = "an account has defaulted in this market"


def read_converting_assets(books: Books, identifier: bytes) -> None:
    """Read an instruction's assets while a reorganisation is converting any register.

    Reading an asset that is being converted refuses the operation, so no rule sees a half-converted instruction.
    """
    if converting_assets(books):
        for leg in legs_of(books, identifier):
            require_asset(books, leg.asset)


def with_participant(
    books: Books, identifier: bytes, row: InstructionRow, account: bytes, *, affirmed: bool
) -> InstructionRow:
    """Add an account as a participant, unless it is one already. Return the instruction's row with the new counts."""
    key = affirmation_key(identifier, account)
    if books.row(AffirmationRow, key) is not None:
        return row
    books.put(AffirmationRow, key, AffirmationRow(affirmed))
    return replace(row, participants=row.participants + 1, affirmed=row.affirmed + affirmed)


def has_authorised(books: Books, venue: bytes, account: bytes) -> bool:
    row = books.row(AffirmationRow, affirmation_key(venue, account))
    return row is not None and row.affirmed


def names_defaulter(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> bool:
    """Return whether an account that delivers or receives in an instruction has defaulted in its market."""
    market = market_of(books, row.calendar) if block.has(Gate.NO_TRADES_AFTER_DEFAULT) else None
    if market is None:
        return False
    accounts = {account for leg in legs_of(books, identifier) for account in (leg.giver, leg.taker)}
    return any(has_defaulted(books, market, account) for account in sorted(accounts))


def stop_waiting(books: Books, identifier: bytes, row: InstructionRow) -> None:
    """Remove an unmatched instruction from MATCHING, whichever rules version put it there."""
    statement = statement_of(books, identifier, row)
    unordered_index.strike(books, identifier, statement)
    match_index.remove(books, identifier, statement)


def statement_of(books: Books, identifier: bytes, row: InstructionRow, *, with_accounts: bool = False) -> Statement:
    """Return an instruction's terms in the form in which matching compares them."""
    stated = legs_of(books, identifier)
    legs = legs_by_firm(row, stated)
    by, counterparty = firms_of(row)
    principal = principal_legs(legs)
    statement = Statement.of(
        by=by,
        counterparty=counterparty,
        reference=row.reference,
        trade_day=row.trade_day,
        settle_day=row.settle_day,
        calendar=row.calendar,
        tolerance=row.tolerance,
        legs=[(leg, require_asset(books, leg.asset).kind) for leg in principal],
    )
    if len(principal) < len(legs):
        charges = tuple(replace(legs[at], is_charge=False) for at in sorted_numbers(legs, is_charge=True))
        statement = replace(statement, charges=charges)
    return replace(statement, accounts=stated_accounts(row, stated)) if with_accounts else statement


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


def is_live(books: Books, identifier: bytes, trade: InstructionRow) -> bool:
    """Return whether an instruction is matched, and some of it has settled or can still settle."""
    if trade.matched is Matched.UNMATCHED:
        return False
    has_pieces = books.row(Pieces, Pieces.key(identifier)) is not None
    return trade.processing is Processing.ACCEPTED or trade.rule in REPLACED or has_pieces


def wait_for_counterpart(
    books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, neighbour: tuple[bytes, str] | None
) -> None:
    """Write an instruction that stays unmatched. It and its nearest ``neighbour`` get the reason why they differ."""
    reason = IsoReason.CMIS
    if neighbour is not None:
        other, text = neighbour
        reason = IsoReason(text)
        other_row = require_instruction(books, other)
        note_change(block, other_row)
        books.put(InstructionRow, other, replace(other_row, reason=reason))
    put_instruction(books, identifier, replace(row, reason=reason))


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


def require_able_to_trade(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """Refuse if one of an instruction's accounts was expelled or has defaulted while it waited.

    The checks of its counterpart cover only the accounts that the counterpart names.
    """
    accounts = [account for leg in legs_of(books, identifier) for account in (leg.giver, leg.taker)]
    require_unexpelled(books, [row.by, *accounts])
    if names_defaulter(books, block, identifier, row):
        raise Refused(Reason.BAD_NETTING, IN_DEFAULT)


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


def carry(
    books: Books, identifier: bytes, row: InstructionRow, account: bytes, affirmation: AffirmationRow
) -> InstructionRow:
    """Copy a participant's affirmation and hold from the following instruction of a pair to the principal."""
    row = with_participant(books, identifier, row, account, affirmed=False)
    key = affirmation_key(identifier, account)
    present = require_participant(books, identifier, account)
    now = AffirmationRow(present.affirmed or affirmation.affirmed, present.held or affirmation.held, present.cancels)
    books.put(AffirmationRow, key, now)
    return replace(
        row,
        affirmed=row.affirmed + now.affirmed - present.affirmed,
        holds=row.holds + now.held - present.held,
    )


def end_fail(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """Take a trade out of the queue before it is cancelled or replaced. The penalties of its past days stand."""
    if block.has(Gate.PENALTIES_BY_DATE):
        keep_past_penalties(books, block, identifier, row)
    leave_queue(books, block, identifier)


def terminate(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    row: InstructionRow,
    processing: Processing,
    reason: IsoReason,
    rule: str = "",
) -> None:
    """Cancel or reject an instruction for good, and start its retention period."""
    if block.has(Gate.FIRMS_MATCH) and books.row(Pieces, Pieces.key(identifier)) is None:
        unlist(books, identifier, row)
    end_fail(books, block, identifier, row)
    close(books, identifier, row, processing, reason, rule)
    list_cancellation(books, block, identifier, row.trade_day)
    collect_added_charges(books, block, identifier)


def close(
    books: Books, identifier: bytes, row: InstructionRow, processing: Processing, reason: IsoReason, rule: str = ""
) -> None:
    """End an instruction that holds no units, and remove it from the task queue and the matching index.

    Rules call ``terminate``, because the retention sweep finds only the cancellations that are listed.
    """
    read_converting_assets(books, identifier)
    free_credit(books, identifier, row)
    forget_former_legs(books, identifier, row)
    forget_blocked(books, identifier)
    if row.processing is Processing.ACCEPTED and row.matched is Matched.UNMATCHED and row.counterparty:
        stop_waiting(books, identifier, row)
    row = with_due(books, identifier, row, None, 0)
    put_instruction(
        books, identifier, replace(row, processing=processing, reason=reason, rule=truncate_rule_name(rule))
    )


def expire_instruction(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: cancels an instruction that is not matched in time, or rejects one that lacks legs."""
    row = books.row(InstructionRow, reference)
    if row is None or not row.is_open or row.matched is Matched.MATCHED or has_more_time(books, block, reference, row):
        return 1
    if block.has(Gate.NO_FAULT_NO_PENALTY):
        # A late first run has noted its own delay, which may have been a backlog.
        was_late = row.due_ms - row.expires_ms > MIN_PAUSE_MS
        note_delay(books, block, row.calendar, row.due_ms if was_late else row.expires_ms)
        later = extended(books, row)
        # This block may have been proposed during an outage. Only the time of the next one shows that.
        if later.expires_ms >= block.time_ms or row.due_ms == row.expires_ms + 1:
            due_ms = max(later.expires_ms, block.time_ms) + 1
            put_instruction(books, reference, with_due(books, reference, later, DueKind.INSTRUCTION_EXPIRY, due_ms))
            return 1
    close_unmatched(books, block, reference, row)
    return max(1, row.legs_there) if block.has(Gate.UNMATCHED_WAIT_IS_LIMITED) else 1


def close_unmatched(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """End an instruction whose time to be completed and matched is over."""
    if row.processing is Processing.PENDING:
        terminate(books, block, identifier, row, Processing.REJECTED, IsoReason.LATE)
    else:
        terminate(books, block, identifier, row, Processing.CANCELLED, IsoReason.CANS, "not matched in time")
