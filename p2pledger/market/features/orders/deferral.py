"""A regulatory order that meets a conversion holds its scope at once, and is executed when the register reopens.

Balances are a mix of old and new units then, so no quantity can be counted. Meanwhile the order is an unlimited freeze
of its scope, which follows the subject's units into their outturns (``reorganisation.py``). Afterwards the order
applies to the asset and to each of these outturns. Its quantity counts old units, as it would have a moment earlier.
An order over all assets is executed at once in the others, if it meets only one conversion.
Record dates after a seizure wait for it (``corporate_actions/event_order.py``), so it counts from its own time.
"""

from __future__ import annotations

from collections import Counter
from functools import partial
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.late_seizures import is_spun_off_by
from p2pledger.market.conditions.order_effects import EVERYTHING, OrderOver
from p2pledger.market.conditions.orders import OrderRow, change_over, over_key
from p2pledger.market.conditions.reorganisations import Change, outturn_since
from p2pledger.market.conditions.segregation import is_segregated
from p2pledger.market.features.orders.seizure import holdings_in
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace


@dataclass(frozen=True, slots=True)
class DeferredOrder(PartRow):
    """A regulatory order that waits for a reorganisation's conversion to end.

    ``asset`` is its asset, or empty for all. Its quantity counts the units as they were at ``units_ms``.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 208

    asset: bytes
    units_ms: int
    elected: int = 0
    """The part of the order's quantity that is held as the outturns of elections."""


def is_seizure_deferred(books: Books, asset: bytes, before_ms: int) -> bool:
    """Return whether a seizure from before a time holds units of an asset, and has yet to take them."""
    for key, deferred in books.rows(DeferredOrder):
        order = books.row(OrderRow, key[1:33])
        if order and order.takes and order.over and order.entered_ms < before_ms:
            holds_all = not deferred.asset and any(holdings_in(books, replace(order, asset=asset)))
            if holds_all or any(held == asset for _, held in order.over):
                return True
    return False


def leaves_outturns(books: Books, block: BlockContext, order: OrderRow, change: Change) -> bool:
    """Return whether an order does not extend to a spin-off's outturns.

    That is so for a seizure of one asset, dated after the spin-off.
    """
    is_seizure = block.has(Gate.EVENTS_IN_DATE_ORDER) and order.takes and bool(order.asset)
    return is_seizure and is_spun_off_by(books, change.terms, order.entered_ms)


def outturn_taken(books: Books, block: BlockContext, order: OrderRow, change: Change, units: int) -> dict[bytes, int]:
    return {change.asset: units} if leaves_outturns(books, block, order, change) else change.outturn(units)


def take_parts(
    books: Books, block: BlockContext, identifier: bytes, order: OrderRow, deferred: DeferredOrder
) -> list[OrderRow]:
    """End a deferred order's holds, and return the order as it applies to each asset that its units have become."""
    held, skips_programs = Counter[bytes](), order.takes and not order.account
    for subject, asset in order.over:
        row = books.row(OrderOver, over_key(subject, asset, identifier)) or OrderOver()
        # A freeze without a quantity keeps its limited rows: they hold the right units already.
        if order.takes or order.quantity or row.all_hold or row.holds == row.base == EVERYTHING:
            if not (skips_programs and is_segregated(books, block, subject)):
                held[asset] += row.all_hold or row.holds
            change_over(books, block, identifier, subject, asset, replace(row, holds=0, base=EVERYTHING, all_hold=0))
    if not deferred.asset:
        return [order]
    wanted = Counter[bytes]()
    if order.quantity:
        units, convert = order.quantity - deferred.elected, partial(outturn_taken, books, block, order)
        wanted = outturn_since(books, order.asset, units, deferred.units_ms, convert=convert)
        accounts = (account for _, found in holdings_in(books, order) for account in found)
        held[order.asset] = sum(books.holding(order.asset, account).total for account in accounts)
    # If the usual outturns fall short, it reaches all that it holds: cash for fractions, and outturns of elections.
    is_short = not order.quantity or any(held[asset] < wanted[asset] for asset in wanted)
    # It has elected units only if it wants all others. Otherwise it reaches no more of an asset than it wants.
    reached = held | wanted if deferred.elected else {**held, **wanted} if is_short else wanted
    parts = []
    for asset, amount in reached.items():
        catches_later = order.catches_later and bool(order.asset) and (asset in wanted or amount >= EVERYTHING)
        if quantity := amount if catches_later else min(amount, held[asset]):
            quantity = quantity if quantity < EVERYTHING else 0
            parts.append(replace(order, asset=asset, quantity=quantity, catches_later=catches_later))
    return parts
