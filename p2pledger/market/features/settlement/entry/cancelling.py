"""The rule that cancels or rejects an instruction."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.parties import holder_of, same_party
from p2pledger.market.features.settlement.legs.charges import charges_of, principal_legs
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.lifecycle.rejections import end_rejection, reject
from p2pledger.market.features.settlement.matching.linking import require_no_conflict
from p2pledger.market.features.settlement.matching.venue_reports import cancel_in_doubt
from p2pledger.market.features.settlement.rows import (
    CANNOT_TRADE,
    REJECTED_BY_PARTICIPANT,
    AffirmationRow,
    InstructionRow,
    IsoReason,
    Matched,
    Processing,
    Settlement,
    affirmation_key,
    legs_of,
    participants_of,
    principal_of,
    put_instruction,
    require_instruction,
    require_participant,
    require_revocable,
    split_identifiers,
)
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Cancel, Origin
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.matching import IN_DOUBT, SUPERSEDED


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
