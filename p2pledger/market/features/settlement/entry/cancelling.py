"""The rule that cancels or rejects an instruction."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.parties import holder_of, same_party
from p2pledger.market.features.settlement.legs.charges import charges_of, principal_legs
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.lifecycle.rejections import abandon_rejected, reject
from p2pledger.market.features.settlement.matching.linking import conflicting_trade, require_no_conflict
from p2pledger.market.features.settlement.matching.venue_reports import cancel_in_doubt
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    IsoReason,
    Matched,
    Processing,
    Settlement,
    Situation,
    TradeId,
    affirmation_key,
    legs_of,
    participants_of,
    put_instruction,
    require_instruction,
    require_revocable,
    split_identifiers,
)
from p2pledger.market.features.settlement.trade.record import Participation, load_participation
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Cancel, Origin
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.matching import SUPERSEDED, WITHDRAWN


class CancelRule:
    """Cancels or rejects an instruction, or agrees to its cancellation.

    who may     before matching, the sender alone. Afterwards both parties together, or all participants if no
                counterparty is named or a venue sent it. An account that only pays or receives a charge is not needed
                (from rules version 9), nor is the venue of a failing trade (from 4). A participant that has not
                affirmed may reject it alone, unless its own party has sent or matched it (from 7). Either party may
                cancel a matched trade alone while a deliverer outside its firm has not affirmed (from 8)
    signed by   by
    needs       an instruction that is not locked
    changes     the participant's request is recorded; the last required one cancels the instruction. A side that
                differs from its trade is cancelled alone (from 10): the trade stands, and the side's hold on it ends
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, irrevocable;
                before rules version 10: not_matched
    """

    def must_sign(self, books: Books, operation: Cancel) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: Cancel, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        part = load_participation(books, operation.instruction, operation.by)
        row = part.row
        if block.has(Gate.FIRMS_MATCH):
            named = require_instruction(books, operation.instruction)
            _validate_named(books, block, operation.instruction, named, part)
            if _is_linked_report(operation.instruction, named, row):
                return  # This repeats a firm's answer that the report is the trade to which it is linked.
            if named.by == part.account:
                abandon_rejected(books, block, operation.instruction, named)
        if row.processing is Processing.CANCELLED and (row.was_rejected or row.situation is Situation.SUPERSEDED):
            return  # Participants that cancel together succeed in any order.
        require_revocable(row)

        if row.origin is Origin.VENUE and row.situation is Situation.IN_DOUBT and part.account != row.by:
            cancel_in_doubt(books, block, part.trade, row, part.account)
        elif _may_reject(books, block, part) or _may_withdraw(books, block, part):
            reject(books, block, part.trade, _with_request(books, part), part.account)
        elif row.matched is Matched.UNMATCHED:
            _cancel_unmatched(books, block, part)
        else:
            _request_cancellation(books, block, part)


def _validate_named(
    books: Books, block: BlockContext, identifier: bytes, named: InstructionRow, part: Participation
) -> None:
    """Refuse if the sender may mean another trade than the one that cancelling the named instruction would end."""
    row = part.row
    if row.situation is Situation.SUPERSEDED and row.is_side and part.account == row.by:
        raise Refused(Reason.INSTRUCTION_CLOSED, SUPERSEDED)
    if _is_linked_report(identifier, named, row):
        if not named.cancels:
            raise Refused(Reason.INSTRUCTION_CLOSED, f"the report is linked to trade {part.trade.hex()[:16]}")
    elif not block.has(Gate.SIDES_CAN_BE_WITHDRAWN):
        if named.by == part.account and named.situation is not Situation.IN_DOUBT:  # A doubt ties it to no trade.
            require_no_conflict(books, identifier, named)


def _is_linked_report(identifier: bytes, named: InstructionRow, trade: InstructionRow) -> bool:
    return named.origin is Origin.VENUE and identifier in split_identifiers(trade.links)


def _with_request(books: Books, part: Participation) -> InstructionRow:
    """Record a participant's request to cancel. Return the trade's row, unwritten."""
    part.put_affirmation(books, replace(part.affirmation, cancels=True))
    return replace(part.row, cancels=part.row.cancels + (not part.affirmation.cancels))


def _cancel_unmatched(books: Books, block: BlockContext, part: Participation) -> None:
    if part.account != part.row.by:
        raise Refused(Reason.NOT_A_PARTICIPANT, "its maker alone cancels what is not matched")
    # Its sender may have meant the trade that the side names, so every interface reports that this stands.
    names_trade = part.row.situation is not Situation.IN_DOUBT and conflicting_trade(books, part.trade, part.row)
    why = WITHDRAWN if names_trade else ""
    terminate(books, block, part.trade, part.row, Processing.CANCELLED, IsoReason.CANI, why)


def _request_cancellation(books: Books, block: BlockContext, part: Participation) -> None:
    """Record a request to cancel a matched trade, and cancel it if that was the last request needed."""
    if part.row.is_bilateral and part.account not in (part.row.by, part.row.counterparty):
        raise Refused(Reason.NOT_A_PARTICIPANT, "both parties cancel what is matched")
    if part.affirmation.cancels:
        return
    row = replace(_with_request(books, part), reason=IsoReason.CANI)
    if _all_cancel(books, part.trade, row) or _sides_cancel(books, block, part.trade, row):
        terminate(books, block, part.trade, row, Processing.CANCELLED, IsoReason.CANI)
    else:
        put_instruction(books, part.trade, row)


def _may_reject(books: Books, block: BlockContext, part: Participation) -> bool:
    """Return whether an account may reject an instruction alone, because it has not affirmed it.

    It may not if its own firm has sent or matched the instruction. Otherwise a firm could escape a matched trade by
    rejecting it through a second account.
    """
    if part.affirmation.affirmed or not block.has(Gate.INSTRUCTIONS_CAN_BE_REJECTED):
        return False
    row = part.row
    bound = (row.by, row.counterparty) if row.matched is Matched.MATCHED and row.is_bilateral else (row.by,)
    return holder_of(books, part.account) not in [holder_of(books, each) for each in bound]


def _may_withdraw(books: Books, block: BlockContext, part: Participation) -> bool:
    """Return whether one party may cancel a matched trade alone.

    It may while a participant outside its firm has not affirmed. That participant could still refuse, so the trade does
    not bind this party either.
    """
    row, account = part.row, part.account
    if not block.has(Gate.FIRMS_MATCH) or not row.is_bilateral or row.matched is Matched.UNMATCHED:
        return False
    if row.affirmed == row.participants:
        return False
    undecided = {
        holder_of(books, each) for each, affirmation in participants_of(books, part.trade) if not affirmation.affirmed
    }
    return account in (row.by, row.counterparty) and bool(undecided - {holder_of(books, account)})


def must_agree_to_cancel(
    books: Books, block: BlockContext, trade: TradeId, row: InstructionRow, account: bytes
) -> bool:
    """Return whether a matched trade cannot be cancelled without this participant's request."""
    if row.is_bilateral:
        return account in (row.by, row.counterparty)
    if sides := _sides_of_failing_report(books, block, trade, row):
        return account in sides
    return account not in _payers_of_only_charges(books, trade, row)


def _all_cancel(books: Books, trade: TradeId, row: InstructionRow) -> bool:
    """Return whether both parties want to cancel, or else all participants but those that only pay charges."""
    if row.is_bilateral:
        return row.cancels == 2
    others = _payers_of_only_charges(books, trade, row)
    not_needed = sum(
        account in others and not affirmation.cancels for account, affirmation in participants_of(books, trade)
    )
    return row.cancels + not_needed == row.participants


def _payers_of_only_charges(books: Books, trade: TradeId, row: InstructionRow) -> set[bytes]:
    legs = legs_of(books, trade)
    payers = {leg.giver for leg in charges_of(legs)} - {leg.giver for leg in principal_legs(legs)}
    return payers - {row.by, row.counterparty}


def _sides_cancel(books: Books, block: BlockContext, trade: TradeId, row: InstructionRow) -> bool:
    """Return whether all sides of a venue's failing trade want to cancel."""
    sides = _sides_of_failing_report(books, block, trade, row)
    affirmations = (books.row(AffirmationRow, affirmation_key(trade, side)) for side in sides)
    return bool(sides) and all(each is not None and each.cancels for each in affirmations)


def _sides_of_failing_report(books: Books, block: BlockContext, trade: TradeId, row: InstructionRow) -> set[bytes]:
    """Return the accounts that can cancel a venue's failing trade without the venue; none for any other trade.

    A venue that only takes a fee is no side. Nor is a paying agent that only receives, since it cannot send a request.
    """
    if not block.has(Gate.SIDES_CANCEL_VENUE_TRADE):
        return set()
    if row.origin is not Origin.VENUE or row.settlement is not Settlement.FAILING:
        return set()
    legs = principal_legs(legs_of(books, trade))
    sides = {leg.giver for leg in legs} | {leg.taker for leg in legs if not same_party(books, leg.taker, row.by)}
    if block.has(Gate.SIDES_CAN_BE_WITHDRAWN):
        sides = {side for side in sides if books.row(AffirmationRow, affirmation_key(trade, side))}
    return sides if len(sides) > 1 else set()
