"""Completion, affirmation, matching and expiry of an instruction.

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

from collections.abc import Callable, Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused, require_account, require_asset, truncate_rule_name
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.markets import first_attempt_ms, has_defaulted, market_of
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import holder_of, same_party, signer_of
from p2pledger.market.conditions.programs import require_no_program
from p2pledger.market.conditions.reorganisations import changes_since, converting_assets
from p2pledger.market.conditions.restrictions import require_deliverable
from p2pledger.market.conditions.retired import list_cancellation
from p2pledger.market.conditions.venues import require_on
from p2pledger.market.features.settlement import match_index, matching
from p2pledger.market.features.settlement.closures import has_more_time, moved_on
from p2pledger.market.features.settlement.credit.usage import free_credit, use_commitments, use_limits
from p2pledger.market.features.settlement.fails.outages import extended, note_delay
from p2pledger.market.features.settlement.fails.parts import PartialConsent, pass_consent
from p2pledger.market.features.settlement.fails.waiting import forget_blocked
from p2pledger.market.features.settlement.former_legs import forget_former_legs
from p2pledger.market.features.settlement.match_index import Search
from p2pledger.market.features.settlement.near_matches import differing_fields, find_own_side, record_affirmed
from p2pledger.market.features.settlement.rows import (
    MAX_UNMATCHED_DAYS,
    SUPERSEDED,
    AffirmationRow,
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    Moment,
    Processing,
    affirmation_key,
    leg_key,
    leg_rule,
    legs_of,
    participants_of,
    put_instruction,
    require_instruction,
    require_participant,
    settlement_day,
    waiting_reason,
    with_due,
)
from p2pledger.market.holdings.backlog import MIN_PAUSE_MS
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Leg, Origin, legs_digest
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

__all__ = [
    "close",
    "expire_instruction",
    "match_if_all_agree",
    "match_instruction",
    "statement_of",
    "take_legs",
    "with_participant",
]

IN_DEFAULT: Final = "an account has defaulted in this market"


def take_legs(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, legs: Sequence[Leg]) -> None:
    """Append legs to an instruction, and enter it once its last leg has arrived."""
    if row.legs_there + len(legs) > row.leg_count:
        raise Refused(Reason.BAD_LEGS, f"{row.leg_count} legs were announced")
    from_venue = row.origin is Origin.VENUE
    known: set[bytes] = set()
    kinds: dict[bytes, AssetKind] = {}
    for index, leg in enumerate(legs, row.legs_there):
        try:
            if leg.amount == 0:
                raise Refused(Reason.ZERO_AMOUNT)
            if leg.giver == leg.taker or (from_venue and same_party(books, leg.giver, leg.taker)):
                raise Refused(Reason.SELF_TRADE)
            for account in (leg.giver, leg.taker):
                if account not in known:
                    require_account(books, account)
                    require_no_program(books, account)
                    known.add(account)
            if leg.asset not in kinds:
                kinds[leg.asset] = require_asset(books, leg.asset).kind
                if kinds[leg.asset] is AssetKind.SECURITY:
                    _require_present_units(books, leg.asset, row.trade_day)
                if from_venue and kinds[leg.asset] is AssetKind.SECURITY:
                    require_on(books, leg.asset, holder_of(books, row.by))
            require_deliverable(books, leg.asset, leg.giver, leg.taker)
        except Refused as refusal:
            raise Refused(refusal.reason, leg_rule(index, refusal)) from None
        books.put(LegRow, leg_key(identifier, index), LegRow(leg.giver, leg.taker, leg.asset, leg.amount))
    for giver in dict.fromkeys(leg.giver for leg in legs):
        row = with_participant(
            books, identifier, row, giver, affirmed=from_venue and has_authorised(books, row.by, giver)
        )
    row = replace(row, legs_there=row.legs_there + len(legs), legs_digest=legs_digest(legs, row.legs_digest))
    if row.legs_there == row.leg_count:
        if from_venue and len(legs) < row.leg_count and place.has(Gate.REVOKED_AUTHORITY_ENDS):
            row = _without_authority(books, identifier, row, only_revoked=True)
        _enter(books, place, identifier, row)
    else:
        put_instruction(books, identifier, row)


def _require_present_units(books: Books, asset: bytes, trade_day: int) -> None:
    """Refuse a trade from before a reorganisation: nothing says whether its quantity is old or new."""
    for change in changes_since(books, asset, min(trade_day * DAY_MS, U64_MAX)):
        if trade_day <= change.terms.record_day:
            raise Refused(Reason.BAD_VALUE_DATE, f"traded before the {change.title}")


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


def _enter(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """Accept an instruction whose legs are complete, and match it with its counterpart or let it wait for one."""
    calendar = require_calendar(books, row.calendar)
    row = moved_on(books, row)
    day = settlement_day(calendar, row.effective_day, place.time_ms, place.rules_version)
    row = replace(
        row,
        processing=Processing.ACCEPTED,
        entry=Moment(place.height, place.time_ms),
        effective_day=day,
        settle_from_ms=calendar.opening_ms(day),
        calendar_version=calendar.version,
    )
    if names_defaulter(books, place, identifier, row):
        # A status, not a refusal: a venue's other trades in the same transaction stand.
        place.effort.is_unusual = True
        terminate(books, place, identifier, row, Processing.REJECTED, IsoReason.NARR, IN_DEFAULT)
        return
    if row.origin is Origin.VENUE:
        if all(require_asset(books, leg.asset).kind is AssetKind.MONEY for leg in legs_of(books, identifier)):
            place.effort.is_unusual = True
            row = _without_authority(books, identifier, row)
        else:
            row = use_commitments(books, place, identifier, row)
        if row.affirmed < row.participants and row.due_kind == DueKind.UNMATCHED_TIMEOUT:
            place.effort.is_unusual = True  # Matching replaces its task, so the timeout needs a second one.
            schedule(books, place.time_ms + MAX_UNMATCHED_DAYS * DAY_MS, DueKind.UNAFFIRMED_TIMEOUT, identifier)
        match_instruction(books, place, identifier, row)
        return
    if not row.counterparty:
        match_if_all_agree(books, place, identifier, row)
        return
    statement = statement_of(books, identifier, row)
    is_ordered = place.has(Gate.ORDERED_MATCHING)
    if is_ordered:
        found = match_index.take_counterpart(books, place, identifier, statement)
    elif (found := matching.find(books, statement)) is not None:
        matching.strike_counterpart(books, found, statement)
    if found is not None:
        _join(books, place, identifier, row, found)
        return
    (match_index.add if is_ordered else matching.wait)(books, identifier, statement)
    if is_ordered:
        neighbour = match_index.nearest(books, statement, ends_at_large=place.has(Gate.SIMPLE_DEALINGS))
    else:
        neighbour = matching.nearest(books, statement)
    reason = IsoReason.CMIS
    if neighbour is not None:
        other, text = neighbour
        reason = IsoReason(text)
        other_row = require_instruction(books, other)
        place.effort.is_unusual |= bool(other_row.transformed_ms)
        books.put(InstructionRow, other, replace(other_row, reason=reason))
    put_instruction(books, identifier, replace(row, reason=reason))


def names_defaulter(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow) -> bool:
    """Return whether an account that delivers or receives in an instruction has defaulted in its market."""
    market = market_of(books, row.calendar) if place.has(Gate.NO_TRADES_AFTER_DEFAULT) else None
    if market is None:
        return False
    accounts = {account for leg in legs_of(books, identifier) for account in (leg.giver, leg.taker)}
    return any(has_defaulted(books, market, account) for account in sorted(accounts))


def stop_waiting(books: Books, identifier: bytes, row: InstructionRow) -> None:
    """Remove an unmatched instruction from MATCHING, whichever rules version put it there."""
    statement = statement_of(books, identifier, row)
    matching.strike(books, identifier, statement)
    match_index.remove(books, identifier, statement)


def schedule_reindexing(books: Books, place: BlockContext) -> None:
    """Schedule ``reindex_unmatched`` ahead of other tasks while rows of an earlier rules version are in MATCHING."""
    if place.has(Gate.ORDERED_MATCHING) and match_index.first_unindexed(books) is not None:
        schedule(books, 0, DueKind.REINDEX_UNMATCHED, bytes(32))


def reindex_unmatched(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: matches one instruction that waited at the upgrade, or moves it into the ordered index.

    If the reference is the digest of two parties, it continues their unfinished searches instead.
    """
    if any(reference):
        return _continue_search(books, place, reference)
    if (first := match_index.first_unindexed(books)) is None:
        return 1
    identifier, statement = first[0][32:], first[1]
    row = require_instruction(books, identifier)
    matching.strike(books, identifier, statement)
    if not _join_waiting(
        books, place, identifier, row, lambda: match_index.take_counterpart(books, place, identifier, statement)
    ):
        match_index.add(books, identifier, statement)
    schedule_reindexing(books, place)
    return row.leg_count


def _continue_search(books: Books, place: BlockContext, parties: bytes) -> int:
    """Run one step of two parties' first unfinished search. The cost is the legs, plus an eighth of a page."""
    first = next(books.rows(Search, Search.prefix(parties)), None)
    if first is None:
        return 1
    key, search = first
    identifier, row = search.instruction, books.row(InstructionRow, search.instruction)
    rest, cost = None, 1
    if row is not None and row.is_open and row.matched is Matched.UNMATCHED:
        statement, cost = statement_of(books, identifier, row), row.leg_count + matching.MOST_COUNTERPARTS // 8
        found, rest = match_index.next_page(books, statement, search)
        if found is not None and _join_waiting(books, place, identifier, row, lambda: found[0][32:]):
            match_index.remove(books, found[0][32:], found[1])
            match_index.remove(books, identifier, statement)
            rest = None
    books.put(Search, key, rest)
    if any(books.rows(Search, Search.prefix(parties))):
        match_index.schedule_search(books, place, parties)
    return cost


def _join_waiting(
    books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, find: Callable[[], bytes | None]
) -> bool:
    """Match a waiting instruction with the counterpart that ``find`` returns, unless a rule forbids it now.

    Return whether they were matched.
    """
    mark = books.savepoint()
    try:
        require_unexpelled(books, [row.by, row.counterparty])
        if names_defaulter(books, place, identifier, row) or (found := find()) is None:
            return False
        _join(books, place, identifier, row, found)
    except Refused:
        books.roll_back_to(mark)
        return False
    return True


def _without_authority(
    books: Books, identifier: bytes, row: InstructionRow, *, only_revoked: bool = False
) -> InstructionRow:
    """Withdraw the automatic affirmations of a venue's instruction, and return its row.

    All are withdrawn if it moves only money. Depositories enable and disable venues only for securities, so a venue
    that was disabled for every security could otherwise still take all of an account's money.
    """
    for account, said in list(participants_of(books, identifier)):
        if said.affirmed and account != row.by and not (only_revoked and has_authorised(books, row.by, account)):
            books.put(AffirmationRow, affirmation_key(identifier, account), replace(said, affirmed=False))
            row = replace(row, affirmed=row.affirmed - 1)
    return row


def statement_of(books: Books, identifier: bytes, row: InstructionRow) -> matching.Statement:
    """Return an instruction's terms in the form in which matching compares them."""
    legs = legs_of(books, identifier)
    kinds = {asset: require_asset(books, asset).kind for asset in dict.fromkeys(leg.asset for leg in legs)}
    return matching.Statement.of(
        by=row.by,
        counterparty=row.counterparty,
        reference=row.reference,
        trade_day=row.trade_day,
        settle_day=row.settle_day,
        calendar=row.calendar,
        tolerance=row.tolerance,
        legs=[(Leg(leg.giver, leg.taker, leg.asset, leg.amount), kinds[leg.asset]) for leg in legs],
    )


def match_instruction(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """Mark an instruction as matched, and schedule its settlement from its settlement date on."""
    use_limits(books, identifier, row)
    calendar = require_calendar(books, row.calendar)
    place.effort.is_unusual |= calendar.closed_day(row.effective_day) is not None
    row = moved_on(books, row)
    is_ready = row.affirmed == row.participants and not row.holds
    due_ms = first_attempt_ms(books, calendar, row.effective_day, place.time_ms, place.rules_version, is_ready=is_ready)
    row = with_due(books, identifier, row, DueKind.SETTLE, due_ms)
    reason = waiting_reason(calendar, row, place.time_ms)
    put_instruction(books, identifier, replace(row, matched=Matched.MATCHED, reason=reason, rule=""))


def match_affirmed(
    books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, *, is_separate: bool
) -> None:
    """Match an instruction that its counterparty has affirmed, with the counterparty's own side if that waits."""
    stop_waiting(books, identifier, row)
    if place.has(Gate.TRADES_SETTLE_ONCE):
        statement = statement_of(books, identifier, row)
        own = None if is_separate else find_own_side(books, place, identifier, row, statement)
        if own and set(differing_fields(statement, own[1])) - {"reference"}:
            row = _supersede(books, place, identifier, row, own[0])
        elif own:
            match_index.remove(books, *own)
            _join(books, place, identifier, row, own[0])
            return
        record_affirmed(books, identifier, row, statement)
    match_instruction(books, place, identifier, row)


def _supersede(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, own: bytes) -> InstructionRow:
    """Cancel the counterparty's own side. Return the affirmed row, which takes over its holds and choices of parts."""
    own_row = require_instruction(books, own)
    for account in (row.by, row.counterparty):
        row = _carry(books, identifier, row, account, require_participant(books, own, account))
        if books.row(PartialConsent, PartialConsent.key(account, identifier)) is None:
            pass_consent(books, own, own_row, account, identifier, account)
    terminate(books, place, own, own_row, Processing.CANCELLED, IsoReason.CANI, SUPERSEDED)
    return row


def match_if_all_agree(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """Match an instruction if all participants have affirmed. Write its row in any case."""
    if row.affirmed == row.participants:
        match_instruction(books, place, identifier, row)
    else:
        put_instruction(books, identifier, replace(row, reason=IsoReason.NMAT))


def _join(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, other: bytes) -> None:
    """Join two matching instructions: one becomes the principal, and the other follows it."""
    other_row = require_instruction(books, other)
    legs, other_legs = legs_of(books, identifier), legs_of(books, other)
    mine_counts = _sells(books, row.by, legs) and not _sells(books, other_row.by, other_legs)
    if mine_counts:
        principal, head, follower, tail = identifier, row, other, other_row
    else:
        principal, head, follower, tail = other, other_row, identifier, row
    tail = with_due(books, follower, tail, None, 0)
    same_legs = head.legs_digest == tail.legs_digest
    for account, said in list(participants_of(books, follower)):
        # The sender accepts the counterpart within the tolerance. Others have affirmed only the legs that they saw.
        agrees = account == tail.by or (said.affirmed and same_legs)
        head = _carry(books, principal, head, account, AffirmationRow(agrees, said.held))
    books.put(InstructionRow, follower, replace(tail, pair=principal, is_principal=False))
    calendar = require_calendar(books, head.calendar)
    place.effort.is_unusual |= bool(other_row.transformed_ms) or calendar.closed_day(head.effective_day) is not None
    head = moved_on(books, head)
    day = max(head.effective_day, tail.effective_day)
    head = replace(head, pair=follower, effective_day=day, settle_from_ms=calendar.opening_ms(day))
    match_instruction(books, place, principal, head)


def _sells(books: Books, by: bytes, legs: Sequence[LegRow]) -> bool:
    """Return whether this account or its party receives the first cash leg, and so is the seller.

    A broker also sells for its sub-account, unless it is the buyer.
    """
    for leg in legs:
        if require_asset(books, leg.asset).kind is AssetKind.MONEY:
            is_broker = same_party(books, by, signer_of(books, leg.taker)) and not same_party(books, by, leg.giver)
            return is_broker or same_party(books, by, leg.taker)
    return False


def _carry(
    books: Books, identifier: bytes, row: InstructionRow, account: bytes, said: AffirmationRow
) -> InstructionRow:
    """Copy a participant's affirmation and hold from the following instruction of a pair to the principal."""
    row = with_participant(books, identifier, row, account, affirmed=False)
    key = affirmation_key(identifier, account)
    present = require_participant(books, identifier, account)
    now = AffirmationRow(present.affirmed or said.affirmed, present.held or said.held, present.cancels)
    books.put(AffirmationRow, key, now)
    return replace(
        row,
        affirmed=row.affirmed + now.affirmed - present.affirmed,
        holds=row.holds + now.held - present.held,
    )


def terminate(
    books: Books,
    place: BlockContext,
    identifier: bytes,
    row: InstructionRow,
    processing: Processing,
    reason: IsoReason,
    rule: str = "",
) -> None:
    """Cancel or reject an instruction for good, and start its retention period."""
    close(books, identifier, row, processing, reason, rule)
    list_cancellation(books, place, identifier, row.trade_day)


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


def expire_instruction(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: cancels an instruction that is not matched in time, or rejects one that lacks legs."""
    row = books.row(InstructionRow, reference)
    if row is None or not row.is_open or row.matched is Matched.MATCHED or has_more_time(books, place, reference, row):
        return 1
    if place.has(Gate.NO_FAULT_NO_PENALTY):
        # A late first run has noted its own delay, which may have been a backlog.
        was_late = row.due_ms - row.expires_ms > MIN_PAUSE_MS
        note_delay(books, place, row.calendar, row.due_ms if was_late else row.expires_ms)
        later = extended(books, row)
        # This block may have been proposed during an outage. Only the time of the next one shows that.
        if later.expires_ms >= place.time_ms or row.due_ms == row.expires_ms + 1:
            due_ms = max(later.expires_ms, place.time_ms) + 1
            put_instruction(books, reference, with_due(books, reference, later, DueKind.INSTRUCTION_EXPIRY, due_ms))
            return 1
    close_unmatched(books, place, reference, row)
    return max(1, row.legs_there) if place.has(Gate.UNMATCHED_WAIT_IS_LIMITED) else 1


def close_unmatched(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """End an instruction whose time to be completed and matched is over."""
    if row.processing is Processing.PENDING:
        terminate(books, place, identifier, row, Processing.REJECTED, IsoReason.LATE)
    else:
        terminate(books, place, identifier, row, Processing.CANCELLED, IsoReason.CANS, "not matched in time")
