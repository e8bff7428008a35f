"""A side that affirms an instruction names it, in the field ``answers`` of *instruct*.

Such a side is paired with or linked to that very instruction, or else it is refused. So of two affirmations that were
prepared at once, the second neither waits as a further booking nor takes an equal trade. Nothing is stored for this.

One side cannot join its instruction at once: it names a venue, and answers the other firm's side. Both then belong to
a report that has yet to come, so only the check before the entry applies.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    Matched,
    Situation,
    principal_of,
    require_instruction,
    require_open,
)
from p2pledger.market.features.settlement.trade.trade_keys import subject_of, unbooked_firms
from p2pledger.market.rule import Refused
from p2pledger.primitives.market.instructions import Instruct, Origin
from p2pledger.primitives.reasons import Reason


def require_unanswered(books: Books, side: Instruct) -> InstructionRow:
    """Return the instruction that a side answers. Refuse unless it still lacks the booking of the sender's firm."""
    if not (side.origin is Origin.PARTY and side.counterparty and side.own_reference):
        raise Refused(Reason.BAD_LEGS, "only a firm's side answers an instruction")
    target = books.row(InstructionRow, side.answers)
    key = subject_of(books, side.answers, target) if target and target.origin is Origin.VENUE else None
    if target and key and (bit := key.bit_of(books, side.by)):
        is_answered = not unbooked_firms(books, key, target) & bit
    elif target and target.is_bilateral and holder_of(books, target.counterparty) == holder_of(books, side.by):
        is_answered = target.matched is Matched.MATCHED
    else:  # A stranger learns nothing about the instruction, not even that it exists.
        raise Refused(Reason.UNKNOWN_INSTRUCTION, "it answers no instruction of your firm's trades")
    if is_answered:
        raise Refused(Reason.ALREADY_MATCHED, f"your firm has already affirmed {side.answers.hex()[:16]}")
    if target.is_bilateral:  # A firm can still book a venue's trade after it has settled.
        require_open(target)
    return target


def require_joined(books: Books, side: Instruct, target: InstructionRow) -> None:
    """Refuse a side that has been placed, unless it is now in one trade with the instruction that it answers."""
    if side.venue and target.origin is Origin.PARTY:
        return
    if principal_of(books, side.id)[0] == principal_of(books, side.answers)[0]:
        return
    row = require_instruction(books, side.id)
    if row.situation is Situation.IN_DOUBT:
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, f"it may be trade {row.conflict.hex()[:16]}: give its place")
    raise Refused(Reason.NOT_MATCHED, row.rule or f"it does not match instruction {side.answers.hex()[:16]}")
