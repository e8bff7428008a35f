"""Derives the executions of a block from its movements and its order rows. Nothing here is state.

    movement of an order's reserve                    execution
    from the free units                               accepted, or replaced
    to another account: the units, then the money     a fill of the older order, and then of the newer one
    back, under the code of ``CancelTradingOrder``    cancelled or expired, as its ``FinishedOrder`` says

A fill in a transaction is continuous trading. So is one in a scheduled task if the book was in the stage MATCHING
before the block, because that stage leaves nothing for an auction.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.conditions.retired import day_key
from p2pledger.market.features.exchange.rows import (
    BookRow,
    FinishedOrder,
    Stage,
    TradingOrder,
    Uncrossing,
    open_order,
    require_book,
)
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.trading import CancelTradingOrder, EnterTradingOrder, TradingOrderStatus
from p2pledger.primitives.responses.executions import ExecutionEntry, ExecutionKind, Liquidity

_CODES: Final = (EnterTradingOrder.code, CancelTradingOrder.code)
_ENDINGS: Final = {
    TradingOrderStatus.CANCELLED: ExecutionKind.CANCELLED,
    TradingOrderStatus.EXPIRED: ExecutionKind.EXPIRED,
}


def executions_of(
    before: Readable, after: Readable, time_ms: int, report: Iterable[tuple[int | None, object]]
) -> list[ExecutionEntry]:
    """Return the executions of a block, in order. ``report`` comes from ``ledger.report.told``."""
    block = _Block(Books(before), Books(after), time_ms)
    units: Movement | None = None
    for index, item in report:
        if type(item) is not Movement or item.operation not in _CODES or item.spot.bucket is not Bucket.ESCROWED:
            continue
        transaction = 0 if index is None else index + 1
        if item.cause is Cause.RETURN:
            if item.operation == CancelTradingOrder.code:
                block.end(transaction, item.source_spot.reference)
        elif item.cause is not Cause.OWNER:
            continue
        elif item.source == item.target:
            block.accept(transaction, item.target_spot.reference)
        elif units is None:
            units = item
        else:
            block.trade(transaction, units, item)
            units = None
    return block.executions


def price_of_fill(book: BookRow, quantity: int, value: int) -> int:
    """Return a fill's price: the inverse of ``BookRow.value_of``. A later change of tick or lot does not affect it."""
    return value * book.lot * book.tick // (quantity * book.tick_value)


class _Block:
    def __init__(self, before: Books, after: Books, time_ms: int) -> None:
        self._before, self._after, self._day = before, after, day_key(time_ms)
        self._orders: dict[bytes, TradingOrder] = {}
        self._totals: dict[bytes, tuple[int, int]] = {}
        """The filled quantity and the money of each order so far."""
        self._trades = 0
        self.executions: list[ExecutionEntry] = []

    def accept(self, transaction: int, identifier: bytes) -> None:
        order = open_order(self._after, identifier) or self._finished(identifier).order
        self._orders[identifier] = order
        if order.replaces:
            reference = self._order(order.replaces).reference
            self._totals[identifier] = self._totals[order.replaces]
            self._add(
                transaction, ExecutionKind.REPLACED, identifier, replaces=order.replaces, replaced_reference=reference
            )
        else:
            self._totals[identifier] = 0, 0
            self._add(transaction, ExecutionKind.ACCEPTED, identifier)

    def end(self, transaction: int, identifier: bytes) -> None:
        row = self._finished(identifier)
        if row.status in _ENDINGS:
            self._orders[identifier], self._totals[identifier] = row.order, (row.order.filled, row.order.value)
            self._add(transaction, _ENDINGS[row.status], identifier, reason=row.reason, rule=row.rule)

    def trade(self, transaction: int, units: Movement, money: Movement) -> None:
        older, newer = units.source_spot.reference, money.source_spot.reference
        if self._order(older).sequence > self._order(newer).sequence:
            older, newer = newer, older
        book, quantity, value = self._orders[older].book, units.amount, money.amount
        price = price_of_fill(require_book(self._after, book), quantity, value)
        work = None if transaction else self._before.row(Uncrossing, Uncrossing.key(book))
        is_auction = not transaction and (work is None or work.stage is not Stage.MATCHING)
        self._trades += 1
        for own, other, part in (older, newer, Liquidity.RESTING), (newer, older, Liquidity.INCOMING):
            filled, paid = self._totals[own]
            self._totals[own] = filled + quantity, min(paid + value, U64_MAX)
            fill = self._trades, quantity, price, value, Liquidity.AUCTION if is_auction else part
            self._add(transaction, ExecutionKind.FILL, own, *fill, self._orders[other].account)

    def _order(self, identifier: bytes) -> TradingOrder:
        """Return an order that is open at this point of the block. Read it from the previous state unless the block
        accepted it.
        """
        if (order := self._orders.get(identifier)) is None:
            order = open_order(self._before, identifier)
            assert order is not None, "units moved for a trading order that was not open"
            self._orders[identifier], self._totals[identifier] = order, (order.filled, order.value)
        return order

    def _finished(self, identifier: bytes) -> FinishedOrder:
        row = self._after.row(FinishedOrder, FinishedOrder.key(self._day, identifier))
        assert row is not None, "a trading order has left the book without a row"
        return row

    def _add(self, transaction: int, kind: ExecutionKind, identifier: bytes, *fill: Any, **more: Any) -> None:
        order = self._orders[identifier]
        entry = ExecutionEntry(
            transaction, len(self.executions) + 1, kind, order.book, identifier, order.account, order.side,
            order.price, order.quantity, order.time_in_force, order.expires_ms, order.reference, order.is_by_venue,
            *self._totals[identifier], *fill, **more,
        )  # fmt: skip
        self.executions.append(entry)
