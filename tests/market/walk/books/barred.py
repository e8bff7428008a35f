"""Which sides of a trade lack a permission that the other side has, or may not hold what they receive."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import claims, permissions
from p2pledger.market.conditions.parties import beneficial_owner_of
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.market.instructions import Affirm, Instruct


def barred_sides(books: Books, place: BlockContext, trade: bytes) -> set[bytes]:
    return ineligible_sides(books, place, trade) | unpermitted_sides(books, place, trade)


def ineligible_sides(books: Books, place: BlockContext, trade: bytes) -> set[bytes]:
    legs = (leg for leg in legs_of(books, trade) if not leg.is_charge)
    return {
        x.taker for x in legs if _refuses(claims.validate, books, place, x.asset, beneficial_owner_of(books, x.taker))
    }


def unpermitted_sides(books: Books, place: BlockContext, trade: bytes) -> set[bytes]:
    barred = set()
    for leg in (leg for leg in legs_of(books, trade) if not leg.is_charge):
        ends = {leg.giver, leg.taker}
        for code in Instruct.code, Affirm.code:
            refused = {
                x for x in ends if _refuses(permissions.require_side, books, place, x, code, leg.asset, leg.amount)
            }
            if refused != ends:
                barred |= refused
    return barred


def _refuses(check, *arguments) -> bool:
    try:
        check(*arguments)
    except Refused:
        return True
    return False
