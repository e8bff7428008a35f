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
from p2pledger.market.features.settlement.matching.comparing import states_all_deliveries
from p2pledger.market.features.settlement.matching.placing import place_instruction, withdraw
from p2pledger.market.features.settlement.matching.venue_reports import place_report
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    Matched,
    Processing,
    affirmation_key,
    legs_of,
    principal_of,
    put_instruction,
    require_instruction,
    require_participant,
    require_revocable,
)
from p2pledger.market.features.settlement.timing.real_time import with_agreed_attempt
from p2pledger.market.features.settlement.trade.trade_keys import subject_of
from p2pledger.market.features.settlement.unusual import note_affirmation
from p2pledger.market.rule import BlockContext, Refused, require_account
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Origin
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

type MatchAffirmed = Callable[[Books, BlockContext, bytes, InstructionRow, bool], None]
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
            self._match(books, block, identifier, row, operation.separate)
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
