"""A regulatory order that meets a conversion holds its scope at once, and is executed when the register reopens.

Balances are a mix of old and new units then, so no quantity can be counted. Meanwhile the order is an unlimited freeze
of its scope, which follows the subject's units into their outturns (``reorganisation.py``). Afterwards the order
applies to the asset and to each of these outturns. Its quantity counts old units, as it would have a moment earlier.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.orders import EVERYTHING, OrderOver, OrderRow, over_key
from p2pledger.market.conditions.reorganisations import outturn_since
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace


@dataclass(frozen=True, slots=True)
class DeferredOrder(PartRow):
    """Under an order that waits for a conversion: the time whose units its quantity counts."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 208

    units_ms: int


def parts_of(books: Books, identifier: bytes, order: OrderRow, units_ms: int) -> Iterator[OrderRow]:
    """Yield a deferred order as it applies to each asset that its units have become."""
    if not order.asset:
        yield order
        return
    held = Counter[bytes]()
    for subject, asset in order.over:
        row = books.row(OrderOver, over_key(subject, asset, identifier)) or OrderOver()
        held[asset] += row.all_hold or row.holds
    wanted = outturn_since(books, order.asset, order.quantity, units_ms) if order.quantity else held
    for asset, amount in wanted.items():
        catches_later = order.catches_later and (order.quantity > 0 or amount >= EVERYTHING)
        if quantity := amount if catches_later else min(amount, held[asset]):
            quantity = quantity if quantity < EVERYTHING else 0
            yield replace(order, asset=asset, quantity=quantity, catches_later=catches_later)
