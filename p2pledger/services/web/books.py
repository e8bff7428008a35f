"""Order books with their depth, trades and bars; trading orders and their executions."""

from __future__ import annotations

import re
from functools import partial
from typing import Annotated, Final

from p2pledger.client.api.features.events import parse_cursor
from p2pledger.client.api.features.executions import Execution, to_execution
from p2pledger.market.history.execution_streams import account_stream, entry_of
from p2pledger.market.index import tape
from p2pledger.market.index.executions import executions_at, may_read_execution, settled_fills, stream_page
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.trading import MAX_SYMBOL_BYTES
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.executions import (
    LABEL_FIELD_COUNT,
    MAX_INTERVAL_S,
    BookBars,
    BookLabel,
    BookTrades,
    ExecutionEntry,
)
from p2pledger.primitives.responses.history import Position
from p2pledger.primitives.responses.trading import MAX_LEVELS, BookDepth, BookList, TradingOrderLine, TradingOrders
from p2pledger.primitives.responses.views import Settled
from p2pledger.primitives.schema.field_types import Account, AssetName, Digest
from p2pledger.primitives.schema.schemas import OPTIONAL, within
from p2pledger.services.web.chain import BlockName, height_named
from p2pledger.services.web.read_context import ReadContext, refusals
from p2pledger.services.web.resources import Limit, Offset, Resource, page_of, read

BookName = Annotated[str, within(1, 200)]
Cursor = Annotated[bytes, within(0, 80)]


@dataclass(frozen=True, slots=True)
class Executions:
    """A page of the executions of trading orders, in the order in which they happened."""

    lines: tuple[Execution, ...]
    next: str


@dataclass(frozen=True, slots=True)
class TransactionExecutions:
    """A page of the executions that one transaction caused, in order.

    Their cursors name the block, and cannot resume a stream.
    """

    lines: tuple[Execution, ...]
    next: int


@dataclass(frozen=True, slots=True)
class Fills:
    settled: Settled
    next: int


def _book_named(context: ReadContext, text: str) -> bytes:
    """Return the identifier of a book, given as itself, as SYMBOL@VENUE, or by a symbol that only one venue has."""
    if re.fullmatch("[0-9a-fA-F]{64}", text):
        return bytes.fromhex(text)
    symbol, _, name = text.partition("@")
    venue = context.names.find_account(name) if name else b""
    is_possible = venue is not None and 0 < len(symbol.encode()) <= MAX_SYMBOL_BYTES
    lines = context.view("books", venue, b"", symbol, b"").lines if is_possible else ()
    if not lines:
        raise InvalidInput(f"there is no book {text[:80]!r}", hint="Write SYMBOL@VENUE", code="unknown_book")
    if lines[1:]:
        raise InvalidInput(f"several venues have a book {symbol}", hint="Write SYMBOL@VENUE", code="ambiguous")
    found: bytes = lines[0].book
    return found


def books(
    context: ReadContext,
    venue: Annotated[Account, OPTIONAL] = b"",
    security: Annotated[AssetName, OPTIONAL] = b"",
    after: Cursor = b"",
) -> BookList:
    """The order books, with their terms, phases and best prices."""
    found: BookList = context.view("books", venue, security, "", after)
    return found


def book(context: ReadContext, book: BookName, levels: Annotated[int, within(0, MAX_LEVELS)] = 10) -> BookDepth:
    """One order book, by SYMBOL@VENUE or its identifier, with its depth and the indicative price of its auction."""
    found: BookDepth = context.view("book", _book_named(context, book), levels)
    return found


def book_trades(context: ReadContext, book: BookName, after: Cursor = b"", limit: Limit = 100) -> BookTrades:
    """The anonymous trades of a book, the newest first."""
    with refusals():
        fields = Fields((_book_named(context, book), limit, after), what="trades", count=3)
        return tape.book_trades(context.past.index, context.read, fields)


def book_bars(
    context: ReadContext,
    book: BookName,
    interval_s: Annotated[int, within(0, MAX_INTERVAL_S)] = 0,
    after: Cursor = b"",
    limit: Limit = 100,
) -> BookBars:
    """The open, high, low, close and volume of a book, the newest first. The default interval fits one page."""
    with refusals():
        fields = Fields((_book_named(context, book), interval_s, limit, after), what="bars", count=4)
        return tape.book_bars(context.past.index, context.read, fields)


def trading_orders(context: ReadContext, who: Account, after: Cursor = b"") -> TradingOrders:
    """The open trading orders of a party or an account."""
    found: TradingOrders = context.view("trading_orders", who, b"", after)
    return found


def trading_order(context: ReadContext, order: Digest) -> TradingOrderLine:
    """One trading order, also after it has left the state."""
    found: TradingOrderLine = context.view("trading_order", order)
    return found


def _execution(
    context: ReadContext,
    height: int,
    time_ms: int,
    transaction: bytes | None,
    cursor: str,
    entry: ExecutionEntry,
    of: BookLabel,
) -> Execution:
    return to_execution(
        entry,
        of,
        (height, time_ms, transaction, cursor, context.height - height),
        lambda account: context.called(account) or account.hex(),
        lambda asset: (asset_text(asset), context.decimals(asset)),
    )


def executions(
    context: ReadContext, who: Account, after: Annotated[str, within(0, 64)] = "", limit: Limit = 100
) -> Executions:
    """The executions of an account's trading orders, and for a venue of all orders in its books."""
    context.require("the executions of", who)
    position = parse_cursor(after) if after else Position(context.past.index.base + 1)
    lines = []
    for block in stream_page(context.past.index, account_stream(who), position, limit + 1).blocks:
        ids, named = dict(block.ids), f"{block.height}-{block.block[:8].hex()}"
        for place, *values in block.entries if block.height <= context.height else ():
            entry, label = entry_of(values[:-LABEL_FIELD_COUNT]), BookLabel(*values[-LABEL_FIELD_COUNT:])
            common = block.height, block.time_ms, ids.get(entry.transaction), f"{named}-{place}"
            lines.append(_execution(context, *common, entry, label))
    return Executions(tuple(lines[:limit]), lines[limit - 1].cursor if len(lines) > limit else "")


def transaction_executions(
    context: ReadContext, id: Digest, after: Offset = 0, limit: Limit = 100
) -> TransactionExecutions:
    """The readable executions that a transaction caused. There are none for an unknown or refused one."""
    index = context.past.index
    [outcome] = index.outcomes([id])
    if outcome is None or outcome.height > context.height:
        return TransactionExecutions((), 0)
    ids = index.receipts(outcome.height)[0]
    found = tuple(
        (entry, label)
        for entry, label in executions_at(index, outcome.height)
        if ids[32 * entry.transaction - 32 : 32 * entry.transaction] == id
        and may_read_execution(context.scope, entry, label)
    )
    page, further = page_of(found, after, limit)
    line = partial(_execution, context, outcome.height, outcome.time_ms, id, str(outcome.height))
    return TransactionExecutions(tuple(line(*each) for each in page), further)


def block_fills(context: ReadContext, block: BlockName, after: Offset = 0) -> Fills:
    """The legs of a block's order-book trades that the reader may see.

    A line's id is the book's, and its name is the trade's id.
    """
    found = settled_fills(context.past.index, context.read, height_named(context, block), after)
    return Fills(found, end if (end := after + len(found.lines)) < found.count else 0)


_TAG: Final = "Exchange"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/books", books, _TAG),
    read("/books/{book}", book, _TAG),
    read("/books/{book}/trades", book_trades, _TAG),
    read("/books/{book}/bars", book_bars, _TAG),
    read("/trading-orders/{order}", trading_order, _TAG),
    read("/parties/{who}/trading-orders", trading_orders, _TAG),
    read("/parties/{who}/executions", executions, _TAG),
    read("/transactions/{id}/executions", transaction_executions, _TAG),
    read("/blocks/{block}/fills", block_fills, _TAG),
)
