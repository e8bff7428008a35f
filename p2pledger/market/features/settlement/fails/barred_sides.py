"""Finds the side that answers for a trade which a permission or an eligibility rule stops (rules version 9).

A side answers for a permission or a claim that it lacks itself. A permission that would refuse its counterparty too,
such as a limit on all trades, is nobody's obstacle.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import claims, permissions
from p2pledger.market.conditions.parties import beneficial_owner_of
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.legs.description import describe_instruction
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow
from p2pledger.market.features.settlement.trade.obstacles import LegRefused
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.reasons import Reason


def barred_side(
    books: Books, block: BlockContext, row: InstructionRow, legs: Sequence[LegRow], refusal: Refused
) -> bytes:
    """Return the account whose own lack has caused a refusal; empty if there is none."""
    if refusal.reason is Reason.INELIGIBLE and isinstance(refusal, LegRefused):
        leg = legs[refusal.index]
        return b"" if leg.is_charge else leg.taker
    return _unpermitted_side(books, block, row, legs) if refusal.reason is Reason.NOT_PERMITTED else b""


def is_still_barred(
    books: Books, block: BlockContext, row: InstructionRow, legs: Sequence[LegRow], account: bytes
) -> bool:
    """Return whether an account that ``barred_side`` has named still lacks a permission or a claim."""
    try:
        for leg in principal_legs(legs):
            if leg.taker == account:
                claims.validate(books, block, leg.asset, beneficial_owner_of(books, account))
    except Refused:
        return True
    return _unpermitted_side(books, block, row, legs) == account


def _unpermitted_side(books: Books, block: BlockContext, row: InstructionRow, legs: Sequence[LegRow]) -> bytes:
    consents = describe_instruction(row, legs).sides(books)
    for leg in principal_legs(legs):
        for side, other in (leg.giver, leg.taker), (leg.taker, leg.giver):
            if side in consents and not _is_permitted(books, block, side, consents[side], leg):
                if _is_permitted(books, block, other, consents[side], leg):
                    return side
    return b""


def _is_permitted(books: Books, block: BlockContext, account: bytes, operation: int, leg: LegRow) -> bool:
    try:
        permissions.require_side(books, block, account, operation, leg.asset, leg.amount)
    except Refused:
        return False
    return True
