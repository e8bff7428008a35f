"""The rule that holds and releases an instruction."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.features.settlement.lifecycle.holds import acting_participant, set_hold
from p2pledger.market.features.settlement.matching.linking import require_no_conflict
from p2pledger.market.features.settlement.trade.record import load_participation
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.instructions import SetHold


class SetHoldRule:
    """Puts an instruction on hold, or releases the hold. One participant's hold prevents settlement.

    who may     a participant. From rules version 10, also the sender of a linked side, for a participant with its keys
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
        account = operation.party
        if block.has(Gate.SIDES_CAN_BE_WITHDRAWN):
            account = acting_participant(books, operation.instruction, account)
        part = load_participation(books, operation.instruction, account)
        require_no_conflict(books, part.trade, part.row)
        set_hold(books, block, part.trade, part.row, part.account, on=operation.on)
