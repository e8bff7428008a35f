"""The guard that enforces regulatory orders before and after a movement.

Before a movement, it stops held units from leaving, even for an irrevocable instruction; a return to the owner's free
units is always allowed. After a movement, it

* seizes units returned from an encumbrance to which an order is attached;
* seizes incoming units for orders that catch later credits, unless another order brought them;
* holds proceeds: if an order is attached to an account's delivery in a settlement, it holds the same share, rounded up,
  of the account's receipts in that settlement;
* lowers the base of orders that do not catch later credits to the remaining balance.

Units that leave a spot under a prior right are lost to the order: it does not wait for them again.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.order_effects import EVERYTHING, Attachment, OrderOver
from p2pledger.market.conditions.orders import (
    OrderRow,
    attachments_of,
    change_over,
    name_of,
    name_over,
    over_key,
    takes_of,
    taking,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.reasons import Reason


@dataclass(frozen=True, slots=True)
class OrderGuard:
    """Checks movements of the accounts and assets that are under a regulatory order.

    asks        when units leave a holding that is under a regulatory order
    refuses     order_stops
    """

    asset_flags: int = int(AssetFlag.ORDERED)
    account_flags: int = int(AccountFlag.ORDERED)

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        source, spot = movement.source, movement.source_spot
        if source is None or movement.cause is Cause.RETURN:
            return
        held = [item for item in holds_on(books, block, movement.asset, source, spot) if item.stay]
        if not held:
            return
        # An instruction settles in full or not at all, so one held unit stops it.
        left = amount_in(books, movement.asset, source, spot) - sum(item.amount for item in held)
        if spot.bucket is Bucket.SETTLING or movement.amount > left:
            raise Refused(Reason.ORDER_STOPS, rule=name_over(books, source, held[-1].order))

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        """Accept all incoming units: an account under a regulatory order may still be paid."""

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> Iterator[Movement]:
        amount = movement.amount
        if movement.source is not None:
            _lower_bases(books, block, movement.asset, movement.source)
            if movement.source_spot != FREE_SPOT:
                for seized in _follow(books, block, movement, movement.source):
                    amount -= seized.amount if block.has(Gate.UNITS_ARE_SEIZED_ONCE) else 0
                    yield seized
        if movement.target is not None and movement.cause is not Cause.ORDER and movement.target_spot == FREE_SPOT:
            if movement.source_spot.bucket is Bucket.SETTLING and movement.target != movement.source:
                _hold_proceeds(books, block, movement, movement.target)
            if not (movement.is_for_customer and block.has(Gate.CUSTOMERS_ARE_OWNERS)):
                yield from _catch_credit(books, block, movement.asset, movement.target, amount)


def require_not_frozen_for_all(books: Books, block: BlockContext, asset: bytes) -> None:
    """Refuse with ``order_stops`` if a regulatory order in force freezes an asset for all holders."""
    for key, _ in books.rows(OrderOver, NOBODY + asset):
        if (order := books.row(OrderRow, key[48:])) is not None and order.stands_at(block.time_ms):
            raise Refused(Reason.ORDER_STOPS, rule=name_of(key[48:]))


def require_no_waiting_order(books: Books, block: BlockContext, asset: bytes, account: bytes, spot: Spot) -> None:
    """Refuse to use encumbered units that a regulatory order holds or waits for.

    Otherwise the party with a right to the encumbered units could bypass the order.
    """
    for held in holds_on(books, block, asset, account, spot):
        raise Refused(Reason.ORDER_STOPS, rule=name_over(books, account, held.order))
    for identifier, _, _, over in attachments_of(books, block, account, asset):
        if any(each.spot == spot for each in over.attached):
            raise Refused(Reason.ORDER_STOPS, rule=name_over(books, account, identifier))


def _lower_bases(books: Books, block: BlockContext, asset: bytes, account: bytes) -> None:
    """Lower each order's base, the units that predate the order, to the holding's remaining balance."""
    total = books.holding(asset, account).total
    for key, row in list(books.rows(OrderOver, account + asset)):
        if row.holds and total < row.base < EVERYTHING:
            lowered = replace(row, holds=min(row.holds, total), base=total or EVERYTHING)
            change_over(books, block, key[48:], account, asset, lowered)


def _follow(books: Books, block: BlockContext, movement: Movement, account: bytes) -> Iterator[Movement]:
    """Update the orders attached to a spot that units have left.

    Units that return to their owner are seized. Units that leave under a prior right are lost to the order.
    """
    asset, spot = movement.asset, movement.source_spot
    comes_back = movement.target == account and movement.target_spot == FREE_SPOT
    if spot.bucket is Bucket.SETTLING and not comes_back:
        return  # the share of the proceeds is counted from what was attached, until the order ends
    left = movement.amount
    remaining = amount_in(books, asset, account, spot)
    for identifier, _, order, row in attachments_of(books, block, account, asset):
        for item in row.attached:
            if item.spot != spot:
                continue
            if comes_back:
                gone = min(item.amount, left)
                left -= gone
            else:
                gone = max(0, item.amount - remaining)
                remaining -= min(remaining, item.amount)
            if not gone:
                continue
            over = books.row(OrderOver, over_key(account, asset, identifier))
            assert over is not None, "the state is broken: an order lost what it is attached to"
            others = tuple(other for other in over.attached if other.spot != spot)
            rest = (Attachment(spot, item.amount - gone, item.reserved),) if item.amount > gone else ()
            change_over(books, block, identifier, account, asset, replace(over, attached=(*others, *rest)))
            if comes_back:
                yield from taking(books, block, identifier, order, asset, account, gone)


def _hold_proceeds(books: Books, block: BlockContext, movement: Movement, account: bytes) -> None:
    """Hold an account's proceeds from a settlement in which it delivered units that a regulatory order had attached.

    Each order holds the same fraction of the proceeds as it had attached of the delivery. If it attached several
    assets, the greatest fraction counts. All orders together hold no more than was received.
    """
    asset, amount, spot = movement.asset, movement.amount, movement.source_spot
    shares: dict[bytes, int] = {}
    for identifier, _, _, row in attachments_of(books, block, account):
        for item in row.attached:
            if item.spot == spot:
                shares[identifier] = max(shares.get(identifier, 0), -(-amount * item.amount // item.reserved))
    left, base = amount, books.holding(asset, account).total
    for identifier, wanted in shares.items():
        share = min(wanted, left)
        left -= share
        if share:
            over = books.row(OrderOver, over_key(account, asset, identifier)) or OrderOver()
            change_over(books, block, identifier, account, asset, replace(over, holds=over.holds + share, base=base))


def catchable(books: Books, block: BlockContext, asset: bytes, account: bytes) -> int:
    """Return the free units that an order can take without touching a customer's share, including
    newly arrived ones.
    """
    free = books.holding(asset, account).free
    return max(0, free - allocated(books, account, asset)) if block.has(Gate.PAGED_SEIZURES) else free


def _catch_credit(books: Books, block: BlockContext, asset: bytes, account: bytes, amount: int) -> Iterator[Movement]:
    """Yield the movements that pass incoming units to the targets of orders that catch later credits, oldest first."""
    left = min(amount, catchable(books, block, asset, account))
    for identifier, subject, named, order, found in takes_of(books, block, asset, account):
        wanted = found.all_take or found.takes
        part = min(left, wanted)
        if not part or account == order.target:
            continue
        left -= part
        if wanted < EVERYTHING:
            # An earlier order's seizure may have changed the row.
            row = books.row(OrderOver, over_key(subject, named, identifier))
            assert row is not None, "the state is broken: an order lost what it takes"
            rest = replace(row, all_take=wanted - part) if found.all_take else replace(row, takes=wanted - part)
            change_over(books, block, identifier, subject, named, rest)
        yield from taking(books, block, identifier, order, asset, account, part)


ORDER_GUARD = OrderGuard()
