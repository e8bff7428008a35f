"""Reads executions from the index: an account's stream, those of a block, and the end of a trading order."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cache, partial
from typing import Any, Final

from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.conditions.retired import day_key
from p2pledger.market.features.exchange.rows import FinishedOrder
from p2pledger.market.history.execution_streams import ACCOUNT_STREAMS, entry_of, label_of
from p2pledger.market.history.marks import ENDED_ORDER
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.reading.access import PAGE, Reading
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.responses.executions import BookLabel, ExecutionEntry, trade_id
from p2pledger.primitives.responses.history import EventsAnswer, Position
from p2pledger.primitives.responses.views import Settled, SettledLine

_BOOK: Final = 4
"""The position of the book's identifier in a stored execution tuple."""


def stream_page(index: IndexReader, stream: bytes, position: Position, limit: int) -> EventsAnswer:
    """Return the executions after a position, each with the label of its book."""
    newest, blocks = index.height, []
    for block in list(index.executions(stream, position.height, position.skip, limit)):
        entries: Any = block.entries
        position = Position(block.height, block.block, entries[-1][0])
        label = cache(partial(label_of, index.at(block.height)))
        blocks.append(replace(block, entries=tuple([entry + label(entry[_BOOK]) for entry in entries])))
    return EventsAnswer(newest, position, tuple(blocks))


def executions_at(index: IndexReader, height: int) -> list[tuple[ExecutionEntry, BookLabel]]:
    """Return all executions of a block, in order."""
    stored = {values[1]: values for values in index.streamed_at(ACCOUNT_STREAMS, height)}
    label = cache(lambda book: BookLabel(*label_of(index.at(height), book)))
    return [(entry := entry_of(stored[number]), label(entry.book)) for number in sorted(stored)]


def trades_at(index: IndexReader, height: int) -> Iterator[tuple[ExecutionEntry, ExecutionEntry, BookLabel]]:
    """Yield the seller's fill, the buyer's fill and the book of each trade of a block."""
    fills = [each for each in executions_at(index, height) if each[0].trade]
    for (one, book), (other, _) in zip(fills[::2], fills[1::2], strict=True):
        yield (one, other, book) if one.side is Side.SELL else (other, one, book)


def may_read_execution(scope: Reader, entry: ExecutionEntry, book: BookLabel) -> bool:
    """Return whether a reader may see an execution. The readers of its account and of its venue may."""
    return scope.reads_all or scope.may_read_any((entry.account, book.venue, acting_for(scope.books, book.venue)))


def may_read_trade(scope: Reader, fill: ExecutionEntry, book: BookLabel) -> bool:
    """Return whether a reader may see a trade.

    A reader may if it can see the trade's execution, or the movements of either side in one of the two assets.
    """
    sides = fill.account, fill.counterparty
    return may_read_execution(scope, fill, book) or any(
        scope.may_read_any(sides, asset) for asset in (book.security, book.money)
    )


def settled_fills(index: IndexReader, read: Reading, height: int, skip: int) -> Settled:
    """Return a page of the settled legs of a block's order-book trades, in the format of the view ``settled``."""
    legs = [
        (trade_id(height, fill.trade), fill.book, fill.account, fill.counterparty, asset, amount)
        for sale, purchase, book in (trades_at(index, height) if height <= read.block.height else ())
        for fill, asset, amount in ((sale, book.security, sale.fill_quantity), (purchase, book.money, sale.fill_value))
        if may_read_execution(read.scope, fill, book)
        or read.scope.may_read_any((sale.account, purchase.account), asset)
    ]
    lines = (
        SettledLine("fill", book, name, deliverer, receiver, asset, read.decimals(asset), amount)
        for name, book, deliverer, receiver, asset, amount in legs[skip : skip + PAGE]
    )
    return Settled(height, len(legs), tuple(lines))


def ended_orders(index: IndexReader, start: bytes, height: int) -> Iterator[tuple[bytes, int, FinishedOrder]]:
    """Yield the trading orders that had ended by a height and whose identifiers begin with ``start``.

    ``start`` has 2 to 32 bytes. Each item is (identifier, height of its end, row), the latest first.
    """
    marks = sorted(((at, mark) for mark, at, number in index.marks(start[:8]) if number == ENDED_ORDER), reverse=True)
    for at, mark in marks:
        prefix = FinishedOrder.prefix(day_key(index.time_at(at) or 0), max(mark, start, key=len))
        for key, row in index.rows(FinishedOrder.table, at, prefix) if at <= height else ():
            yield key[5:37], at, FinishedOrder.decode(row)
