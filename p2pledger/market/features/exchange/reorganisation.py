"""A reorganisation cancels the orders in its asset, whatever their books' phases, and a split scales the prices."""

from __future__ import annotations

from fractions import Fraction
from itertools import chain, islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.drafts.rules import DraftRow, void_draft
from p2pledger.market.features.exchange import rows
from p2pledger.market.features.exchange.matching import OrderBook
from p2pledger.market.features.exchange.rows import BookRow, Uncrossing
from p2pledger.market.features.exchange.terms import with_reference_price
from p2pledger.market.features.exchange.uncrossing import PAGE_STEPS, work_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.trading import EnterTradingOrder, Side
from p2pledger.primitives.reasons import Reason


def _cancel_orders(books: Books, block: BlockContext, change: Change, key: bytes, row: BookRow) -> bool:
    if row.security != change.asset:
        return False
    book = OrderBook(books, block, key[1:33])
    if (work := work_of(book)) is not None and work.stage < rows.Stage.CLEARING:
        books.put(Uncrossing, Uncrossing.key(book.id), Uncrossing(rows.Stage.CLEARING))
    limit = min(PAGE_STEPS, block.spec.parameters.due_per_block)
    page = list(islice(chain(book.queue(Side.BUY), book.queue(Side.SELL)), limit))
    for resting in page:
        book.cancel(resting, Refused(Reason.REGISTER_CLOSED, change.title))
    return len(page) == limit


def _scale_prices(books: Books, block: BlockContext, change: Change, key: bytes, row: BookRow) -> None:
    """Scale a book's prices after a split, rounded half up to a tick and never to zero. The tick and the lot stay.

    From the ex-date of a bonus issue on, the book's prices are those of new units already.
    """
    if row.security != change.asset or not change.is_rescaling or change.terms.has_ex_period:
        return

    def scaled(price: int) -> int:
        ticks = int(price / change.kept / row.tick + Fraction(1, 2))
        return price and min(max(1, ticks), U64_MAX // row.tick) * row.tick

    book = OrderBook(books, block, key[1:33])
    book.store(with_reference_price(row, scaled(row.reference_price)))
    if (ticker := book.ticker).last_price:
        prices = {name: scaled(getattr(ticker, name)) for name in _TICKER_PRICES}
        book.store_ticker(replace(ticker, volume=min(int(ticker.volume * change.kept), U64_MAX), **prices))


def _void_draft(books: Books, block: BlockContext, change: Change, key: bytes, row: DraftRow) -> None:
    """Void a draft that enters an order in the reorganised security. The order names only its book, not the asset."""
    for data, code in zip(row.operations, row.codes, strict=False):
        if code == EnterTradingOrder.code and isinstance(order := decode_operation(data), EnterTradingOrder):
            book = books.row(BookRow, BookRow.key(order.book))
            if book is not None and book.security == change.asset:
                void_draft(books, block, key[1:33], row, change.title)
                return


_TICKER_PRICES: Final = ("first_price", "high_price", "low_price", "last_price")

FOLLOWERS: Final = (
    Follower(BookRow, Stage.CANCEL, _cancel_orders),
    Follower(BookRow, Stage.FOLLOW, _scale_prices),
    Follower(DraftRow, Stage.FOLLOW, _void_draft, lambda _: DraftRow.prefix()),
)
