"""Moves a trade's units: from the deliverers' free units into the bucket SETTLING, and from there to the receivers.

A refusal is a ``LegRefused``, which names the leg, and so the side that answers for the fail.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.money import require_not_held
from p2pledger.market.features.settlement.legs.charges import in_settlement_order, legs_to_fund
from p2pledger.market.features.settlement.rows import LegRow, TradeId, legs_of
from p2pledger.market.features.settlement.trade.added_charges import owe_charge
from p2pledger.market.features.settlement.trade.obstacles import LegRefused
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import force, move
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.reasons import Reason


def reserve_legs(
    books: Books, block: BlockContext, identifier: TradeId, legs: Sequence[LegRow], operation: int
) -> None:
    """Reserve the units to deliver, once for each deliverer and asset. A refusal names the short leg."""
    funded = legs_to_fund(legs)
    principal = {index: leg for index, leg in funded.items() if not leg.is_charge}
    if len(principal) == len(funded):
        _reserve_by_deliverer(books, block, identifier, funded, operation)
        return
    mark = books.savepoint()
    try:
        _reserve_by_deliverer(books, block, identifier, funded, operation)
    except LegRefused:
        books.roll_back_to(mark)
        _reserve_by_deliverer(books, block, identifier, principal, operation)  # A short principal leg is blamed first.
        raise


def _reserve_by_deliverer(
    books: Books, block: BlockContext, identifier: TradeId, legs: Mapping[int, LegRow], operation: int
) -> None:
    spot = Spot(Bucket.SETTLING, identifier)
    given: dict[tuple[bytes, bytes], list[int]] = {}
    for index, leg in legs.items():
        given.setdefault((leg.giver, leg.asset), []).append(index)
    for (deliverer, asset), indexes in given.items():
        amount = sum(legs[index].amount for index in indexes)
        try:
            move(books, block, Movement(asset, deliverer, FREE_SPOT, deliverer, spot, amount, Cause.OWNER, operation))
        except Refused as refusal:
            at = _short_leg(books, legs, indexes) if refusal.reason is Reason.INSUFFICIENT_FREE else indexes[0]
            raise LegRefused(refusal, at, require_asset(books, asset).kind) from None


def _short_leg(books: Books, legs: Mapping[int, LegRow], indexes: Sequence[int]) -> int:
    """Return the first leg at which its deliverer's free units run out."""
    left = books.holding(legs[indexes[0]].asset, legs[indexes[0]].giver).free
    for index in indexes:
        left -= legs[index].amount
        if left < 0:
            return index
    return indexes[-1]


def move_legs(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    legs: Sequence[LegRow],
    cause: Cause,
    operation: int,
    outturns: Collection[bytes] = (),
) -> None:
    """Move the reserved units to the receivers' free units, and pay the charges.

    ``cause`` is SETTLEMENT, or OWNER for a lock's rehearsal. The rehearsal refuses a charge if a regulatory order holds
    the proceeds that would pay it. If such an order comes after the lock, the trade settles, and the charge is owed.
    """
    spot = Spot(Bucket.SETTLING, identifier)
    for index, leg in in_settlement_order(legs):
        route = leg.giver, spot, leg.taker, FREE_SPOT
        try:
            require_not_held(books, leg.asset)
            unpaid = _reserve_proceeds(books, block, spot, leg, operation) if leg.is_charge else 0
            if unpaid and cause is Cause.OWNER:
                raise Refused(Reason.ORDER_STOPS, "an order holds the proceeds")
            if amount := leg.amount - unpaid:
                movement = Movement(leg.asset, *route, amount, cause, operation, is_outturn=leg.asset in outturns)
                move(books, block, movement)
        except Refused as refusal:
            raise LegRefused(refusal, index, require_asset(books, leg.asset).kind) from None
        if unpaid:
            holders.withdraw(books, leg.asset, leg.taker, unpaid)
            owe_charge(books, block, identifier, leg, unpaid)


def _reserve_proceeds(books: Books, block: BlockContext, spot: Spot, charge: LegRow, operation: int) -> int:
    """Reserve the rest of a charge from the proceeds. Return the amount that a regulatory order has kept from it.

    The charge ranks before the payer's older debts, since the proceeds would not exist without it.
    """
    payer, money = charge.giver, charge.asset
    missing = max(0, charge.amount - amount_in(books, money, payer, spot))
    if not missing:
        return 0
    if amount := min(missing, disposable(books, block, money, payer)):
        force(books, block, Movement(money, payer, FREE_SPOT, payer, spot, amount, Cause.OWNER, operation))
    return missing - amount


def is_fully_reserved(books: Books, identifier: TradeId) -> bool:
    """Return whether a locked trade still has its units. Only a regulatory order can take them."""
    return all(amount <= there for amount, there in _reserved(books, identifier).values())


def return_reserved(books: Books, block: BlockContext, identifier: TradeId) -> None:
    """Return the remaining reserved units to their owners. No regulatory order prevents that."""
    spot = Spot(Bucket.SETTLING, identifier)
    for (deliverer, asset), (_, there) in _reserved(books, identifier).items():
        if there:
            move(books, block, Movement(asset, deliverer, spot, deliverer, FREE_SPOT, there, Cause.RETURN, 0))
    for leg in legs_of(books, identifier):
        holders.withdraw(books, leg.asset, leg.taker, leg.amount)


def _reserved(books: Books, identifier: TradeId) -> dict[tuple[bytes, bytes], tuple[int, int]]:
    """Return the amount of the principal legs and the amount reserved, by (deliverer, asset)."""
    moved: dict[tuple[bytes, bytes], int] = {}
    for leg in legs_of(books, identifier):
        moved[leg.giver, leg.asset] = moved.get((leg.giver, leg.asset), 0) + (0 if leg.is_charge else leg.amount)
    spot = Spot(Bucket.SETTLING, identifier)
    return {side: (amount, amount_in(books, side[1], side[0], spot)) for side, amount in moved.items()}
