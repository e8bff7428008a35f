"""The rules by which an account agrees to an instruction, or to all instructions of a venue."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import has_role, holder_of
from p2pledger.market.features.settlement.credit.usage import use_limits
from p2pledger.market.features.settlement.fails.late_matching import note_agreement
from p2pledger.market.features.settlement.legs.fees import is_digest_for
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs
from p2pledger.market.features.settlement.lifecycle.agreement import match_if_all_agree
from p2pledger.market.features.settlement.lifecycle.participants import (
    IN_DEFAULT,
    carry,
    names_defaulter,
    read_converting_assets,
    require_able_to_trade,
)
from p2pledger.market.features.settlement.matching.bare_affirmation import match_affirmed
from p2pledger.market.features.settlement.matching.comparing import has_same_principal, states_all_deliveries
from p2pledger.market.features.settlement.matching.held_reports import held_reports
from p2pledger.market.features.settlement.matching.placing import place_instruction, withdraw
from p2pledger.market.features.settlement.matching.venue_reports import firms_that_cancelled, place_report
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    Matched,
    Processing,
    TradeId,
    affirmation_key,
    legs_of,
    put_instruction,
    require_instruction,
    require_revocable,
)
from p2pledger.market.features.settlement.timing.real_time import with_agreed_attempt
from p2pledger.market.features.settlement.trade.record import Participation, load_participation, record_of
from p2pledger.market.features.settlement.trade.trade_keys import TradeKey, subject_of
from p2pledger.market.features.settlement.unusual import note_affirmation
from p2pledger.market.rule import BlockContext, Refused, require_account
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Origin
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

type MatchAffirmed = Callable[[Books, BlockContext, TradeId, InstructionRow, bool], None]
"""``match_affirmed``, or its frozen predecessor."""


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

    def __init__(self, match: MatchAffirmed = match_affirmed) -> None:
        self._match = match

    def must_sign(self, books: Books, operation: Affirm) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: Affirm, block: BlockContext) -> None:
        permissions.require(books, block, operation.account, operation.code)
        part = load_participation(books, operation.instruction, operation.account)
        require_revocable(part.row)
        if part.row.processing is not Processing.ACCEPTED or not _is_right_digest(books, block, operation, part):
            raise Refused(Reason.BAD_LEGS)
        note_affirmation(books, block, operation, part.trade, part.row, part.affirmation)

        if block.has(Gate.PLACE_OF_TRADE) and _is_answer_to_doubt(operation, part.row):
            _declare_separate(books, block, operation, part)
        elif not part.affirmation.affirmed:
            _require_still_possible(books, block, part)
            self._affirm(books, block, part, is_separate=operation.separate)

    def _affirm(self, books: Books, block: BlockContext, part: Participation, *, is_separate: bool) -> None:
        """Record an affirmation, and match or advance the instruction if it has waited for that."""
        part.put_affirmation(books, replace(part.affirmation, affirmed=True))
        row = replace(part.row, affirmed=part.row.affirmed + 1)
        if row.matched is Matched.MATCHED:
            use_limits(books, part.trade, row, by_firm=block.has(Gate.FIRMS_ARE_RESPONSIBLE))
            row = with_agreed_attempt(books, block, part.trade, row)
            put_instruction(books, part.trade, row)
            note_agreement(books, block, part.trade, row, part.account)
        elif not row.counterparty:
            match_if_all_agree(books, block, part.trade, row, part.account)
        elif part.account == row.counterparty:
            self._match(books, block, part.trade, row, is_separate)
        else:  # A third party has agreed to deliver, and the counterparty is still awaited.
            put_instruction(books, part.trade, row)


def _require_still_possible(books: Books, block: BlockContext, part: Participation) -> None:
    """Refuse an instruction that a conversion, a default or its sender's expulsion has overtaken."""
    read_converting_assets(books, part.trade)
    if names_defaulter(books, block, part.trade, part.row):
        raise Refused(Reason.BAD_NETTING, IN_DEFAULT)
    if part.row.matched is not Matched.MATCHED:
        require_unexpelled(books, [part.row.by])


def _is_answer_to_doubt(operation: Affirm, row: InstructionRow) -> bool:
    """Return whether an affirmation concerns a waiting report, or calls the sender's own side a separate trade."""
    if not row.is_unmatched:
        return False
    if row.origin is Origin.VENUE:
        return True
    names_place = bool(row.venue) or row.otc
    return row.is_side and operation.account == row.by and operation.separate and not names_place


def _declare_separate(books: Books, block: BlockContext, operation: Affirm, part: Participation) -> None:
    """Place an instruction again, because one of its firms says that it repeats no other trade.

    A side becomes over the counter. This lets programs that cannot state a place of trade end the doubt.
    """
    row = part.row
    block.effort.note(SlowPath.ANSWER_TO_DOUBT)
    require_able_to_trade(books, block, part.trade, row)
    key = subject_of(books, part.trade, row)
    if key is None or not key.bit_of(books, part.account):
        raise Refused(Reason.NOT_A_PARTICIPANT, "only its firms say whether it is a separate trade")
    if row.origin is Origin.VENUE and not (row.conflict and operation.separate):
        why = f"it may be your trade {row.conflict.hex()[:16]}" if row.conflict else row.rule
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, why)

    if row.origin is Origin.VENUE:
        if block.has(Gate.EXACT_LINKS) and _has_crossed_answers(books, key, part):
            raise Refused(Reason.AMBIGUOUS_AFFIRMATION, "the firms took different reports for their trade; cancel one")
        row = carry(books, part.trade, row, part.account, AffirmationRow(affirmed=True))
        place_report(books, block, part.trade, row, is_separate=True)
    else:
        row = withdraw(books, block, part.trade, row)
        place_instruction(books, block, part.trade, replace(row, otc=True), row.by)


def _has_crossed_answers(books: Books, key: TradeKey, part: Participation) -> bool:
    """Return whether the other firm has cancelled this report in doubt, and the affirming firm an identical one.

    Both then say that their trade is one of the fills, but each could declare the other's choice separate. In any
    other case a refusal would let the other firm escape a venue's trade.
    """
    own, report = key.bit_of(books, part.account), record_of(books, part.trade, part.row)
    if not firms_that_cancelled(books, key, part.trade) - {own}:
        return False
    chosen = (each for each in held_reports(books, part.row.conflict) if own in firms_that_cancelled(books, key, each))
    others = (record_of(books, each, require_instruction(books, each)) for each in chosen)
    return any(has_same_principal(books, key, report, other, other.legs) for other in others)


def _is_right_digest(books: Books, block: BlockContext, operation: Affirm, part: Participation) -> bool:
    """Return whether a digest is that of the trade, with or without others' fees, or of the own firm's side."""
    digest = operation.legs
    if digest == part.row.legs_digest:
        return True
    if block.has(Gate.AFFIRM_WITHOUT_FEES) and is_digest_for(books, part.trade, part.row, part.account, digest):
        return True
    side = require_instruction(books, operation.instruction)
    if not block.has(Gate.FIRMS_MATCH) or holder_of(books, part.account) != holder_of(books, side.by):
        return False
    if digest not in (side.legs_digest, side.stated_digest):
        return False
    if operation.instruction in (part.trade, part.row.pair) or part.affirmation.affirmed:
        return True
    # A linked side may leave out legs, so its digest counts only if it has all that the account delivers.
    agreed = agreed_legs(books, part.trade, part.row) or legs_of(books, part.trade)
    return states_all_deliveries(agreed, part.account, legs_of(books, operation.instruction))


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
