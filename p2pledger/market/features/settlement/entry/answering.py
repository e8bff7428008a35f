"""A side that affirms an instruction names it, in the field ``answers`` of *instruct*.

Such a side is paired with that very instruction or linked to its trade, or else it is refused. So of two affirmations
that were prepared at once, the second neither waits as a further booking nor takes an equal trade. Nothing is stored
for this. That is why it cannot wait for a venue's report either: the instruction would still look unanswered.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    Matched,
    Situation,
    TradeId,
    principal_of,
    require_instruction,
    require_open,
)
from p2pledger.market.features.settlement.trade.parts import is_live
from p2pledger.market.features.settlement.trade.trade_keys import subject_of, unbooked_firms
from p2pledger.market.rule import Refused
from p2pledger.primitives.market.instructions import Instruct, Origin
from p2pledger.primitives.reasons import Reason


def require_unanswered(books: Books, side: Instruct) -> TradeId:
    """Return the instruction that a side answers, or its trade. Refuse unless that lacks the sender's firm's booking.

    The two differ if the other firm's side is linked to a venue's trade, or a venue's report to the firms' own.
    """
    if not (side.origin is Origin.PARTY and side.counterparty and side.own_reference):
        raise Refused(Reason.BAD_LEGS, "only a firm's side answers an instruction")
    named = books.row(InstructionRow, side.answers)
    if named is None or not _may_answer(books, side, named):  # A stranger does not even learn that it exists.
        raise Refused(Reason.UNKNOWN_INSTRUCTION, "it answers no instruction of your firm's trades")

    identifier, trade = principal_of(books, side.answers)
    if Origin.VENUE in (named.origin, trade.origin) and (key := subject_of(books, identifier, trade)):
        is_answered = not unbooked_firms(books, key, trade) & key.bit_of(books, side.by)
    else:
        is_answered = trade.matched is Matched.MATCHED
    if is_answered:
        raise Refused(Reason.ALREADY_MATCHED, f"your firm has already affirmed {side.answers.hex()[:16]}")
    if not is_live(books, identifier, trade):  # A firm can still book a venue's trade after it has settled.
        require_open(trade)
    return identifier


def _may_answer(books: Books, side: Instruct, named: InstructionRow) -> bool:
    """Return whether the sender's firm is the counterparty of an instruction, or trades in a venue's report."""
    if named.origin is Origin.VENUE:
        key = subject_of(books, side.answers, named)
        return bool(key and key.bit_of(books, side.by))
    return named.is_bilateral and holder_of(books, named.counterparty) == holder_of(books, side.by)


def require_joined(books: Books, side: Instruct) -> None:
    """Refuse a side that has been placed, unless it is now in one trade with the instruction that it answers."""
    if principal_of(books, side.id)[0] == principal_of(books, side.answers)[0]:
        return
    row = require_instruction(books, side.id)
    if row.situation is Situation.IN_DOUBT:
        raise Refused(
            Reason.AMBIGUOUS_AFFIRMATION, f"it may be trade {row.conflict.hex()[:16]}: affirm that, or give otc"
        )
    if side.venue and require_instruction(books, side.answers).is_bilateral:
        raise Refused(Reason.NOT_MATCHED, "affirm the venue's report instead, or enter your side")
    raise Refused(Reason.NOT_MATCHED, row.rule or f"it does not match instruction {side.answers.hex()[:16]}")
