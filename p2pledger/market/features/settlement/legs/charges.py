"""A trade's charges and its principal legs, once they are labelled (``labels.py``).

In gross settlement the principal legs move first, and then the charges in their order. A charge is paid from the
*proceeds*: the money that the same account has received in the trade so far. Only the rest needs free money.

The core funds the same legs (``native/market/charges.c``): keep both in sync.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.rows import LegRow, price_height
from p2pledger.primitives.frozen_records import replace

type ChargeKey = tuple[bytes, bytes, bytes]


def principal_legs(legs: Iterable[LegRow]) -> list[LegRow]:
    return [leg for leg in legs if not leg.is_charge]


def charges_of(legs: Iterable[LegRow]) -> list[LegRow]:
    return [leg for leg in legs if leg.is_charge]


def firm_route(books: Books, leg: LegRow) -> tuple[bytes, bytes, bytes]:
    """Return the payer's firm, the payee's firm and the money. A block's allocations share its charges by these."""
    return holder_of(books, leg.giver), holder_of(books, leg.taker), leg.asset


def charge_key(books: Books, leg: LegRow) -> ChargeKey:
    """Return the payer's account, the payee's firm and the money, which identify a charge within its trade.

    Before rules version 10, the payer's firm stands for its account.
    """
    return (leg.giver, holder_of(books, leg.taker), leg.asset) if price_height(books) else firm_route(books, leg)


def in_settlement_order(legs: Iterable[LegRow]) -> list[tuple[int, LegRow]]:
    """Return the legs with their numbers: first the principal legs, then the charges."""
    return sorted(enumerate(legs), key=lambda each: each[1].is_charge)


def legs_to_fund(legs: Iterable[LegRow]) -> dict[int, LegRow]:
    """Return the legs of one trade by number, in settlement order, with the amounts that the deliverers must have.

    A charge is reduced by the proceeds that pay it, and left out if they pay all of it.
    """
    funded, proceeds = {}, Counter[tuple[bytes, bytes]]()
    for number, leg in in_settlement_order(legs):
        covered = min(leg.amount, proceeds[leg.giver, leg.asset]) if leg.is_charge else 0
        if not covered:
            funded[number] = leg
        elif covered < leg.amount:
            funded[number] = replace(leg, amount=leg.amount - covered)
        proceeds[leg.giver, leg.asset] -= covered
        proceeds[leg.taker, leg.asset] += leg.amount
    return funded


def paid_from_proceeds(legs: Sequence[LegRow]) -> list[int]:
    """Return, for each leg of a trade, the amount that its proceeds pay."""
    funded = legs_to_fund(legs)
    return [leg.amount - (funded[number].amount if number in funded else 0) for number, leg in enumerate(legs)]
