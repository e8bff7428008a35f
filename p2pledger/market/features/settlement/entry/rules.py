"""The rules that enter, affirm, hold and cancel an instruction before its lock.

``rows.py`` defines the instruction, ``agreement.py`` its affirmation, and ``placing.py`` its matching.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from operator import attrgetter
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import has_role, holder_of, same_party
from p2pledger.market.conditions.repeats import note_private_id, repeated_ids
from p2pledger.market.conditions.retired import require_in_window, require_not_retired
from p2pledger.market.features.settlement.agreement import (
    IN_DEFAULT,
    carry,
    close,
    match_if_all_agree,
    names_defaulter,
    read_converting_assets,
    require_able_to_trade,
    terminate,
    with_participant,
)
from p2pledger.market.features.settlement.charges import charges_of, principal_legs
from p2pledger.market.features.settlement.credit.usage import use_limits
from p2pledger.market.features.settlement.entry.dates import (
    is_too_late_to_match,
    may_be_late,
    may_be_overdue,
    require_before_cut_off,
    require_timely,
)
from p2pledger.market.features.settlement.entry.holds import holders_of_firm, set_hold, take_back_holds
from p2pledger.market.features.settlement.entry.legs import take_legs
from p2pledger.market.features.settlement.entry.rejections import can_be_resent, end_rejection, reject
from p2pledger.market.features.settlement.entry.repeats import require_equal_prices, require_no_repeat
from p2pledger.market.features.settlement.entry.unmatched import with_expiry
from p2pledger.market.features.settlement.fails.late_matching import note_agreement
from p2pledger.market.features.settlement.fees import is_digest_for
from p2pledger.market.features.settlement.former_legs import agreed_legs
from p2pledger.market.features.settlement.indexes import NewSide, side_subject
from p2pledger.market.features.settlement.matching.bare_affirmation import match_affirmed
from p2pledger.market.features.settlement.matching.comparing import states_all_deliveries
from p2pledger.market.features.settlement.matching.linking import require_no_conflict
from p2pledger.market.features.settlement.matching.placing import place_instruction, withdraw
from p2pledger.market.features.settlement.matching.trade_keys import MatchingUpgrade, subject_of, unlist
from p2pledger.market.features.settlement.matching.venue_reports import cancel_in_doubt, place_report
from p2pledger.market.features.settlement.real_time import with_agreed_attempt
from p2pledger.market.features.settlement.rows import (
    CANNOT_TRADE,
    NEVER,
    REJECTED_BY_PARTICIPANT,
    AffirmationRow,
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    Processing,
    Settlement,
    affirmation_key,
    day_refused,
    expiry_ms,
    leg_key,
    legs_of,
    participants_of,
    principal_of,
    put_instruction,
    require_instruction,
    require_open,
    require_participant,
    require_revocable,
    settlement_day,
    split_identifiers,
)
from p2pledger.market.features.settlement.unusual import note_affirmation, note_entry
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import (
    MAX_CORRECTED_LEGS,
    AddLegs,
    Affirm,
    AuthoriseVenue,
    Cancel,
    CorrectInstruction,
    Instruct,
    Origin,
    SetHold,
    terms_digest,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.matching import IN_DOUBT, SUPERSEDED
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.schema.schemas import Operation

_NAMING: Final = attrgetter("reference", "venue", "otc")


class InstructRule:
    """Enters a settlement instruction, with all or the first of its legs.

    who may     anybody; with origin venue, only a party with that role, in securities admitted to it
    signed by   by
    needs       an unused salt; a counterparty other than ``by``; a settlement date that has not passed or, from rules
                version 5 on and between two parties, one of the last 20 business days; legs between existing accounts;
                a trade date after the record date of each security's last reorganisation, except for a late side
    changes     a new instruction with its legs, participants and scheduled task. Once complete, it is accepted and
                matched with any equal waiting instruction of the counterparty. It is rejected if an account in its legs
                has defaulted in its market. A side or a venue's report may instead be linked to an existing trade,
                or conflict with it
    refuses     not_permitted, expelled, identifier_used, before_window, unknown_account, self_trade, unknown_calendar,
                bad_value_date, late, bad_legs, for each leg: zero_amount, self_trade, unknown_account, unknown_asset,
                venue_off, over_limit; for a side: retired, bad_netting, cycle_closed; for a fill: terms_differ
    """

    def must_sign(self, books: Books, operation: Instruct) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: Instruct, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        require_unexpelled(books, [side for leg in operation.legs for side in (leg.giver, leg.taker)])
        identifier = operation.id
        for earlier in identifier, *repeated_ids(books, block, operation):
            if (entered := books.row(InstructionRow, earlier)) is not None:
                require_equal_prices(books, block, operation, earlier, entered)
                raise Refused(Reason.IDENTIFIER_USED)
            require_not_retired(books, earlier)
        note_private_id(books, block, operation)
        if block.has(Gate.FIRMS_MATCH):
            operation = _with_implied_counterparty(books, block, operation)
            if books.row(MatchingUpgrade, MatchingUpgrade.key()) is None:
                books.put(
                    MatchingUpgrade,
                    MatchingUpgrade.key(),
                    MatchingUpgrade(terms_height=int(block.has(Gate.PLACE_OF_TRADE))),
                )
        if operation.own_reference:
            require_no_repeat(books, block, operation)
        row = _begin(books, block, identifier, operation)
        take_legs(books, block, identifier, row, operation.legs)
        require_before_cut_off(books, block, identifier, operation)
        require_timely(books, block, identifier, operation)


def _with_implied_counterparty(books: Books, block: BlockContext, operation: Instruct) -> Instruct:
    """Fill in the counterparty of a side that names none, if exactly one other firm delivers in its legs.

    That firm would have to agree in any case.
    """
    if operation.counterparty or not operation.own_reference or operation.origin is not Origin.PARTY:
        return operation
    block.effort.note(SlowPath.IMPLIED_COUNTERPARTY)
    others = [leg.giver for leg in operation.legs if holder_of(books, leg.giver) != holder_of(books, operation.by)]
    if len(operation.legs) < operation.leg_count or len({holder_of(books, account) for account in others}) != 1:
        return operation
    return replace(operation, counterparty=others[0])


def _begin(books: Books, block: BlockContext, identifier: bytes, operation: Instruct) -> InstructionRow:
    """Check an instruction's parties and dates, and write its participants and task. Return its row, unwritten."""
    require_in_window(books, operation.settle_day if may_be_late(block, operation) else operation.trade_day)
    origin = operation.origin
    if origin is Origin.VENUE and not has_role(books, operation.by, Role.VENUE):
        raise Refused(Reason.NOT_PERMITTED, "venues alone instruct as venues")
    if operation.counterparty:
        require_account(books, operation.counterparty)
        require_unexpelled(books, [operation.counterparty])
        if same_party(books, operation.by, operation.counterparty):
            raise Refused(Reason.SELF_TRADE)
    calendar = require_calendar(books, operation.calendar)
    day, today = operation.settle_day, calendar.day_of(block.time_ms)
    note_entry(books, block, operation, calendar)
    if day < today and may_be_overdue(operation, calendar, block):
        day = calendar.business_day_from(today)
    if operation.settle_day < operation.trade_day or day < today:
        raise day_refused(Reason.BAD_VALUE_DATE, calendar, operation.trade_day, block.time_ms, block.rules_version)
    if is_too_late_to_match(calendar, block, operation):
        day = calendar.business_day_from(today + 1)
    day, moved = calendar.moved_on(day)
    day = settlement_day(calendar, day, block.time_ms, block.rules_version)
    row = InstructionRow(
        operation.by,
        origin,
        operation.counterparty,
        operation.reference,
        operation.trade_day,
        operation.settle_day,
        operation.calendar,
        operation.tolerance,
        operation.leg_count,
        legs_digest=terms_digest(operation.trade_day, operation.settle_day, operation.calendar),
        effective_day=day,
        settle_from_ms=calendar.opening_ms(day),
        expires_ms=expiry_ms(calendar, day),
        calendar_version=calendar.version,
        moved=moved,
        own_reference=operation.own_reference,
        venue=operation.venue,
        otc=operation.otc,
    )
    if operation.own_reference:
        books.put(NewSide, NewSide.key(side_subject(operation), identifier), NewSide())
    row = with_participant(books, identifier, row, operation.by, affirmed=True)
    if operation.counterparty:
        row = with_participant(books, identifier, row, operation.counterparty, affirmed=False)
    return with_expiry(books, block, identifier, row)


class AddLegsRule:
    """Adds the next legs to an incomplete instruction.

    who may     the instruction's sender
    signed by   by
    needs       an incomplete instruction; the number of its next leg; a settlement date that has not passed
    changes     the legs, the participants; with the last leg the instruction is entered, as under *instruct*
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, bad_legs, expelled,
                for each leg: zero_amount, self_trade, unknown_account, unknown_asset, venue_off; with the last one:
                bad_value_date, late, over_limit
    """

    def must_sign(self, books: Books, operation: AddLegs) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: AddLegs, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        row = require_instruction(books, operation.instruction)
        if operation.by != row.by:
            raise Refused(Reason.NOT_A_PARTICIPANT)
        require_open(row)
        if row.processing is not Processing.PENDING or operation.first != row.legs_there:
            raise Refused(Reason.BAD_LEGS, f"the next leg is {row.legs_there}")
        require_unexpelled(books, [side for leg in operation.legs for side in (leg.giver, leg.taker)])
        take_legs(books, block, operation.instruction, row, operation.legs)


class AffirmRule:
    """Affirms all legs of an instruction for one account. It is idempotent.

    who may     a participant: the counterparty, or any deliverer
    signed by   account
    needs       an accepted instruction that is not locked; the digest of its dates and all of its legs, which from
                rules version 5 on may omit other parties' fees
    changes     the participant's affirmation; the instruction is matched if it was waiting for this one. From rules
                version 7 on, it is paired with the counterparty's own unmatched instruction of equal terms, unless
                it is declared a separate trade
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, irrevocable,
                bad_legs, bad_netting, expelled, over_limit, ambiguous_affirmation, bad_value_date
    """

    def must_sign(self, books: Books, operation: Affirm) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: Affirm, block: BlockContext) -> None:
        permissions.require(books, block, operation.account, operation.code)
        identifier, row = principal_of(books, operation.instruction)
        affirmation = require_participant(books, identifier, operation.account)
        require_revocable(row)
        if row.processing is not Processing.ACCEPTED:
            raise Refused(Reason.BAD_LEGS)
        if not _is_right_digest(books, block, operation, identifier, row):
            raise Refused(Reason.BAD_LEGS)
        note_affirmation(books, block, operation, identifier, row, affirmation)
        if block.has(Gate.PLACE_OF_TRADE) and _answers_doubt(books, block, operation, identifier, row, affirmation):
            return
        if affirmation.affirmed:
            return
        read_converting_assets(books, identifier)
        if names_defaulter(books, block, identifier, row):
            raise Refused(Reason.BAD_NETTING, IN_DEFAULT)
        if row.matched is not Matched.MATCHED:
            require_unexpelled(books, [row.by])
        books.put(AffirmationRow, affirmation_key(identifier, operation.account), replace(affirmation, affirmed=True))
        row = replace(row, affirmed=row.affirmed + 1)
        if row.matched is Matched.MATCHED:
            use_limits(books, identifier, row, by_firm=block.has(Gate.FIRMS_ARE_RESPONSIBLE))
            row = with_agreed_attempt(books, block, identifier, row)
            put_instruction(books, identifier, row)
            note_agreement(books, block, identifier, row, operation.account)
        elif not row.counterparty:
            match_if_all_agree(books, block, identifier, row, operation.account)
        elif operation.account == row.counterparty:
            match_affirmed(books, block, identifier, row, is_separate=operation.separate)
        else:
            put_instruction(books, identifier, row)


def _answers_doubt(
    books: Books,
    block: BlockContext,
    operation: Affirm,
    identifier: bytes,
    row: InstructionRow,
    affirmation: AffirmationRow,
) -> bool:
    """Treat an affirmation as the answer that an instruction in doubt is a separate trade. Return whether it was.

    The instruction is a venue's report, or the sender's own side without a place of trade. Such a side becomes over the
    counter. This lets programs that cannot state a place of trade end the doubt.
    """
    is_own_side = row.is_side and operation.account == row.by and operation.separate and not (row.venue or row.otc)
    if not row.is_unmatched or not (is_own_side or row.origin is Origin.VENUE):
        return False
    block.effort.note(SlowPath.ANSWER_TO_DOUBT)
    require_able_to_trade(books, block, identifier, row)
    key = subject_of(books, identifier, row)
    if key is None or not key.bit_of(books, operation.account):
        raise Refused(Reason.NOT_A_PARTICIPANT, "only its firms say whether it is a separate trade")
    if is_own_side:
        place_instruction(books, block, identifier, replace(withdraw(books, block, identifier, row), otc=True), row.by)
        return True
    if not row.conflict or not operation.separate:
        why = f"it may be your trade {row.conflict.hex()[:16]}" if row.conflict else row.rule
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, why)
    row = carry(books, identifier, row, operation.account, AffirmationRow(True))
    place_report(books, block, identifier, row, is_separate=True)
    return True


def _is_right_digest(
    books: Books, block: BlockContext, operation: Affirm, identifier: bytes, row: InstructionRow
) -> bool:
    """Return whether a digest is that of the trade, or of the account's own firm's side as that was stated."""
    account, digest = operation.account, operation.legs
    if digest == row.legs_digest:
        return True
    if block.has(Gate.AFFIRM_WITHOUT_FEES) and is_digest_for(books, identifier, row, account, digest):
        return True
    side = require_instruction(books, operation.instruction)
    if not block.has(Gate.FIRMS_MATCH) or holder_of(books, account) != holder_of(books, side.by):
        return False
    if digest not in (side.legs_digest, side.stated_digest):
        return False
    if operation.instruction in (identifier, row.pair) or require_participant(books, identifier, account).affirmed:
        return True
    agreed = agreed_legs(books, identifier, row) or legs_of(books, identifier)
    return states_all_deliveries(agreed, account, legs_of(books, operation.instruction))


class CorrectInstructionRule:
    """Restates an unmatched or rejected instruction, and matches it again.

    who may     the instruction's sender, if it may instruct
    signed by   by
    needs       an accepted, unmatched instruction of at most 16 legs that no corporate action has transformed, or from
                rules version 8 on a rejected side; terms that *instruct* would accept
    changes     the counterparty, common reference, dates, calendar, legs and place of trade. The identifier, the
                own reference and the two parties' holds stay; other deliverers must affirm again. The time of entry
                stays if the other firm, the dates and the legs do
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, already_matched,
                bad_legs, expelled, before_window, unknown_calendar, bad_value_date, late, for each leg: zero_amount,
                self_trade, unknown_account, unknown_asset, over_limit; for a side: bad_netting, cycle_closed,
                irrevocable
    """

    def must_sign(self, books: Books, operation: CorrectInstruction) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: CorrectInstruction, block: BlockContext) -> None:
        for code in (operation.code, Instruct.code):
            permissions.require(books, block, operation.by, code)
        identifier, legs = operation.instruction, operation.legs
        old = require_instruction(books, identifier)
        if operation.by != old.by:
            raise Refused(Reason.NOT_A_PARTICIPANT, "only its sender corrects an instruction")
        if old.origin is Origin.VENUE and old.is_unmatched:
            raise Refused(Reason.BAD_LEGS, "a venue cancels its report, and sends another")
        if not can_be_resent(books, identifier, old):
            require_open(old)
        if old.matched is Matched.MATCHED:
            raise Refused(Reason.ALREADY_MATCHED)
        if old.processing is Processing.PENDING or old.leg_count > MAX_CORRECTED_LEGS or old.transformed_ms:
            raise Refused(Reason.BAD_LEGS, "it is incomplete, too large or transformed: cancel it")
        require_unexpelled(books, [side for leg in legs for side in (leg.giver, leg.taker)])
        counterparty = operation.counterparty or old.counterparty
        holders = _holders_after_correction(books, block, old, operation)
        keeps_place = False
        if block.has(Gate.FIRMS_MATCH):
            keeps_place = old.is_unmatched and not old.conflict and _keeps_trade(books, old, operation)
            end_rejection(books, identifier, old)
            unlist(books, identifier, old)
            take_back_holds(books, block, identifier, old.conflict)
        close(books, identifier, old, Processing.CANCELLED, IsoReason.CANI)
        for account, _ in list(participants_of(books, identifier)):
            books.put(AffirmationRow, affirmation_key(identifier, account), None)
        for index in range(old.leg_count):
            books.put(LegRow, leg_key(identifier, index), None)
        terms = operation.reference, operation.trade_day, operation.settle_day, operation.calendar, old.tolerance
        restated = Instruct(old.by, bytes(16), old.origin, counterparty, *terms, len(legs), legs, old.own_reference)
        stating = operation if operation.venue or operation.otc else old
        restated = replace(restated, venue=stating.venue, otc=stating.otc)
        row = _begin(books, block, identifier, restated)
        has_same_terms = block.has(Gate.PLACE_OF_TRADE) and _has_same_terms(books, old, restated)
        row = replace(row, entry=old.entry if has_same_terms else NEVER)
        for account in holders:
            row = with_participant(books, identifier, row, account, affirmed=False)
            books.put(AffirmationRow, affirmation_key(identifier, account), AffirmationRow(account == old.by, True))
        row = replace(row, holds=len(holders), former_digests=old.former_digests or old.legs_digest)
        row = replace(row, first_trade_day=old.first_trade_day or old.trade_day)
        is_changed = not has_same_terms or _NAMING(restated) != _NAMING(old)
        take_legs(books, block, identifier, row, legs, is_changed=is_changed)
        require_before_cut_off(books, block, identifier, restated)
        if not keeps_place:
            require_timely(books, block, identifier, restated)


def _has_same_terms(books: Books, old: InstructionRow, restated: Instruct) -> bool:
    """Return whether a correction keeps the other firm, the dates and the legs, and so the time of entry."""
    has_same_firm = holder_of(books, restated.counterparty or old.by) == holder_of(books, old.counterparty or old.by)
    return has_same_firm and restated.digest in (old.legs_digest, old.stated_digest)


def _keeps_trade(books: Books, old: InstructionRow, operation: CorrectInstruction) -> bool:
    """Return whether a correction keeps the counterparty, common reference, trade date and assets."""
    old_assets = {leg.asset for leg in legs_of(books, operation.instruction)}
    return (
        operation.counterparty in (b"", old.counterparty)
        and (operation.reference, operation.trade_day) == (old.reference, old.trade_day)
        and {leg.asset for leg in operation.legs} == old_assets
    )


def _holders_after_correction(
    books: Books, block: BlockContext, old: InstructionRow, operation: CorrectInstruction
) -> list[bytes]:
    """Return the accounts whose holds stay. The sender takes over those of its firm's accounts that drop out."""
    counterparty = operation.counterparty or old.counterparty
    held = {account for account, affirmation in participants_of(books, operation.instruction) if affirmation.held}
    if not held:
        return []
    holders = held & {old.by, counterparty}
    if block.has(Gate.FIRMS_MATCH):
        staying = {counterparty, *(leg.giver for leg in operation.legs)}
        own = holders_of_firm(books, operation.instruction, old.by)
        holders |= {account if account in staying else old.by for account in own}
        if old.counterparty in held and holder_of(books, old.counterparty) == holder_of(books, counterparty):
            holders.add(counterparty)
    return sorted(holders)


class SetHoldRule:
    """Puts an instruction on hold, or releases the hold. One participant's hold prevents settlement.

    who may     a participant
    signed by   party
    needs       an instruction that is not locked
    changes     the participant's hold flag
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, irrevocable,
                not_matched
    """

    def must_sign(self, books: Books, operation: SetHold) -> Iterator[bytes]:
        yield operation.party

    def execute(self, books: Books, operation: SetHold, block: BlockContext) -> None:
        permissions.require(books, block, operation.party, operation.code)
        identifier, row = principal_of(books, operation.instruction)
        require_participant(books, identifier, operation.party)
        require_no_conflict(books, identifier, row)
        set_hold(books, block, identifier, row, operation.party, on=operation.on)


class CancelRule:
    """Cancels or rejects an instruction, or agrees to its cancellation.

    who may     before matching, the sender alone. Afterwards both parties together, or all participants if no
                counterparty is named or a venue sent it. An account that only pays or receives a charge is not needed
                (from rules version 9), nor is the venue of a failing trade (from 4). A participant that has not
                affirmed may reject it alone, unless its own party has sent or matched it (from 7). Either party may
                cancel a matched trade alone while a deliverer outside its firm has not affirmed (from 8)
    signed by   by
    needs       an instruction that is not locked
    changes     the participant's request is recorded; the last required one cancels the instruction
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, irrevocable,
                not_matched
    """

    def must_sign(self, books: Books, operation: Cancel) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: Cancel, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        identifier, row = principal_of(books, operation.instruction)
        affirmation = require_participant(books, identifier, operation.by)
        if block.has(Gate.FIRMS_MATCH):
            if row.rule == SUPERSEDED and row.is_side and operation.by == row.by:
                raise Refused(Reason.INSTRUCTION_CLOSED, SUPERSEDED)
            side = require_instruction(books, operation.instruction)
            if side.origin is Origin.VENUE and operation.instruction in split_identifiers(row.links):
                if side.cancels:
                    return  # This repeats a firm's answer that the report is the trade to which it is linked.
                raise Refused(Reason.INSTRUCTION_CLOSED, f"the report is linked to trade {identifier.hex()[:16]}")
            if side.by == operation.by:
                if side.rule != IN_DOUBT:  # Nothing ties that one to the trade, so its firm can withdraw it.
                    require_no_conflict(books, operation.instruction, side)
                end_rejection(books, operation.instruction, side)
        if row.processing is Processing.CANCELLED and row.rule in (REJECTED_BY_PARTICIPANT, SUPERSEDED, CANNOT_TRADE):
            return  # Participants that cancel together succeed in any order.
        require_revocable(row)
        if row.origin is Origin.VENUE and row.rule == IN_DOUBT and operation.by != row.by:
            cancel_in_doubt(books, block, identifier, row, operation.by)
            return
        is_unbound = not affirmation.affirmed and _may_reject(books, block, row, operation.by)
        if is_unbound or _may_withdraw(books, block, identifier, row, operation.by):
            books.put(AffirmationRow, affirmation_key(identifier, operation.by), replace(affirmation, cancels=True))
            row = replace(row, cancels=row.cancels + (not affirmation.cancels))
            reject(books, block, identifier, row, operation.by)
            return
        if row.matched is Matched.UNMATCHED:
            if operation.by != row.by:
                raise Refused(Reason.NOT_A_PARTICIPANT, "its maker alone cancels what is not matched")
            terminate(books, block, identifier, row, Processing.CANCELLED, IsoReason.CANI)
            return
        if row.is_bilateral and operation.by not in (row.by, row.counterparty):
            raise Refused(Reason.NOT_A_PARTICIPANT, "both parties cancel what is matched")
        if affirmation.cancels:
            return
        books.put(AffirmationRow, affirmation_key(identifier, operation.by), replace(affirmation, cancels=True))
        row = replace(row, cancels=row.cancels + 1, reason=IsoReason.CANI)
        if _all_cancel(books, identifier, row) or _sides_cancel(books, block, identifier, row):
            terminate(books, block, identifier, row, Processing.CANCELLED, IsoReason.CANI)
        else:
            put_instruction(books, identifier, row)


def _may_reject(books: Books, block: BlockContext, row: InstructionRow, account: bytes) -> bool:
    """Return whether an account that has not affirmed an instruction may reject it alone.

    It may not if its own firm has sent or matched the instruction. Otherwise a firm could escape a matched trade by
    rejecting it through a second account.
    """
    if not block.has(Gate.INSTRUCTIONS_CAN_BE_REJECTED):
        return False
    has_matched = row.matched is Matched.MATCHED and row.origin is Origin.PARTY and row.counterparty
    bound = (row.by, row.counterparty) if has_matched else (row.by,)
    return holder_of(books, account) not in [holder_of(books, each) for each in bound]


def _may_withdraw(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, account: bytes) -> bool:
    """Return whether one party may cancel a matched trade alone.

    It may while a participant outside its firm has not affirmed. That participant could still refuse, so the trade does
    not bind this party either.
    """
    if not block.has(Gate.FIRMS_MATCH) or not row.is_bilateral or row.matched is Matched.UNMATCHED:
        return False
    if row.affirmed == row.participants:
        return False
    undecided = {
        holder_of(books, each) for each, affirmation in participants_of(books, identifier) if not affirmation.affirmed
    }
    return account in (row.by, row.counterparty) and bool(undecided - {holder_of(books, account)})


def _all_cancel(books: Books, identifier: bytes, row: InstructionRow) -> bool:
    """Return whether both parties want to cancel, or else all participants but those that only pay charges."""
    if row.is_bilateral:
        return row.cancels == 2
    legs = legs_of(books, identifier)
    payers = {leg.giver for leg in charges_of(legs)} - {leg.giver for leg in principal_legs(legs)}
    others = payers - {row.by, row.counterparty}
    not_needed = sum(
        account in others and not affirmation.cancels for account, affirmation in participants_of(books, identifier)
    )
    return row.cancels + not_needed == row.participants


def _sides_cancel(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> bool:
    """Return whether all sides of a venue's failing trade want to cancel. A venue that only takes a fee is no side."""
    if not block.has(Gate.SIDES_CANCEL_VENUE_TRADE):
        return False
    if row.origin is not Origin.VENUE or row.settlement is not Settlement.FAILING:
        return False
    legs = principal_legs(legs_of(books, identifier))
    sides = {leg.giver for leg in legs} | {leg.taker for leg in legs if not same_party(books, leg.taker, row.by)}
    affirmation = (books.row(AffirmationRow, affirmation_key(identifier, side)) for side in sides)
    return len(sides) > 1 and all(each is not None and each.cancels for each in affirmation)


class AuthoriseVenueRule:
    """Grants or revokes a venue's authority to move an account's units without an affirmation.

    who may     any account owner
    signed by   account
    needs       a party with the role of venue
    changes     the authority, for later instructions; from rules version 7 on, a revocation
                also for incomplete ones
    refuses     not_permitted, unknown_account
    """

    def must_sign(self, books: Books, operation: AuthoriseVenue) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: AuthoriseVenue, block: BlockContext) -> None:
        permissions.require(books, block, operation.account, operation.code)
        require_account(books, operation.venue)
        if not has_role(books, operation.venue, Role.VENUE):
            raise Refused(Reason.NOT_PERMITTED, "venues alone instruct as venues")
        key = affirmation_key(operation.venue, operation.account)
        books.put(AffirmationRow, key, AffirmationRow(True) if operation.on else None)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        Instruct: InstructRule(),
        AddLegs: AddLegsRule(),
        Affirm: AffirmRule(),
        CorrectInstruction: CorrectInstructionRule(),
        SetHold: SetHoldRule(),
        Cancel: CancelRule(),
        AuthoriseVenue: AuthoriseVenueRule(),
    }
)
