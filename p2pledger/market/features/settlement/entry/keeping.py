"""The rule that withdraws or refuses the requests to cancel a matched trade."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.entry.cancelling import must_agree_to_cancel
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    IsoReason,
    Matched,
    Settlement,
    TradeId,
    affirmation_key,
    participants_of,
    put_instruction,
    require_revocable,
    waiting_reason,
)
from p2pledger.market.features.settlement.trade.obstacles import obstacle_of
from p2pledger.market.features.settlement.trade.record import Participation, load_participation
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Cancel, KeepInstruction
from p2pledger.primitives.reasons import Reason


class KeepInstructionRule:
    """Withdraws a participant's request to cancel a matched trade, and refuses those of the others. It is idempotent.

    who may     a participant that may cancel, and whose request is needed for that. Any other participant, such as the
                venue of a failing trade, withdraws only its own request
    signed by   by
    needs       a matched instruction that is not locked
    changes     the requests to cancel are deleted, so a later cancellation needs all of them again. Holds stay
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, irrevocable,
                cycle_closed, not_matched
    """

    def must_sign(self, books: Books, operation: KeepInstruction) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: KeepInstruction, block: BlockContext) -> None:
        for code in (operation.code, Cancel.code):
            permissions.require(books, block, operation.by, code)
        part = load_participation(books, operation.instruction, operation.by)
        require_revocable(part.row)
        if part.row.matched is Matched.UNMATCHED:
            raise Refused(Reason.NOT_MATCHED, "only a matched trade can be kept")
        requests = _requests_to_delete(books, block, part)

        for account, affirmation in requests.items():
            books.put(AffirmationRow, affirmation_key(part.trade, account), replace(affirmation, cancels=False))
        row = replace(part.row, cancels=part.row.cancels - len(requests))
        if row.reason is IsoReason.CANI and not row.cancels:
            row = replace(row, reason=_reason_without_request(books, block, part.trade, row))
        put_instruction(books, part.trade, row)


def _requests_to_delete(books: Books, block: BlockContext, part: Participation) -> dict[bytes, AffirmationRow]:
    """Return the affirmation rows of all requests, or only the sender's if it could not prevent the cancellation."""
    if must_agree_to_cancel(books, block, part.trade, part.row, part.account):
        return {account: each for account, each in participants_of(books, part.trade) if each.cancels}
    if not part.affirmation.cancels:
        raise Refused(Reason.NOT_A_PARTICIPANT, "the cancellation does not need this account's request")
    return {part.account: part.affirmation}


def _reason_without_request(books: Books, block: BlockContext, trade: TradeId, row: InstructionRow) -> IsoReason:
    """Return the reason code that the request to cancel had replaced."""
    if row.settlement is Settlement.FAILING:
        if not row.is_agreed:
            return IsoReason.NMAT
        if (obstacle := obstacle_of(books, trade)) and obstacle.reason is not IsoReason.PREA:  # A hold may have ended.
            return obstacle.reason
    return waiting_reason(require_calendar(books, row.calendar), row, block.time_ms)
