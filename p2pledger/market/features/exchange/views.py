"""The views of the exchange, and its entries in tasks.

Books and their depth are public and name nobody. A trading order is for the readers of its account and of its venue.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice, product
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.membership import acting_for, is_expelled
from p2pledger.market.conditions.order_effects import OrderOver
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.features.exchange import auction_price, uncrossing
from p2pledger.market.features.exchange.checks import require_tradable
from p2pledger.market.features.exchange.matching import OrderBook
from p2pledger.market.features.exchange.phases import next_phase_ms
from p2pledger.market.features.exchange.rows import (
    BookOfSecurity,
    BookOfSymbol,
    BookOfVenue,
    BookRow,
    FinishedOrder,
    Stage,
    Trader,
    TradingOrder,
    Uncrossing,
    finished_order,
    open_order,
    position_of,
    require_book,
    symbol_key,
)
from p2pledger.market.features.settlement.lifecycle.participants import has_authorised
from p2pledger.market.holdings import queries
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.stop import current_stop
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.market.reading.budget import MAX_ROWS, Budgeted, cursor_of
from p2pledger.market.rule import Refused
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.trading import MAX_SYMBOL_BYTES, BookPhase, Side, TradingOrderStatus
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.trading import (
    MAX_ACCOUNTS,
    MAX_LEVELS,
    BookDepth,
    BookLine,
    BookList,
    IndicativeLine,
    LevelLine,
    TickerLine,
    TimetableLine,
    Traders,
    TradingOrderLine,
    TradingOrders,
    VenueStanding,
)
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.schema.fields import Account
from p2pledger.primitives.schema.schemas import ListOf
from p2pledger.primitives.text.amounts import decimal_text
from p2pledger.primitives.text.prices import price_text
from p2pledger.primitives.text.rates import NO_RATE, rate_text

ACCOUNTS: Final = ListOf("accounts", Account("account"), 0, MAX_ACCOUNTS)
BOOKS_PAGE: Final = 250
MAX_SCREENED: Final = 2_000
"""The limit on pricing steps for one indicative price. Anybody may ask for it, and a step costs far more than a row."""
MAX_SCREENED_ROWS: Final = 100_000
"""The limit on rows read for one indicative price. A step reads hundreds for an account under a partial freeze."""


def book_list(read: Reading, fields: Fields) -> BookList:
    """A page of the order books: all, or those of a venue, a security (unless delisted) or a symbol."""
    venue, security = optional(fields, "venue"), optional(fields, "security", 16)
    symbol, after = fields.text("symbol", most=MAX_SYMBOL_BYTES), cursor_of(fields)
    kind: type[BookOfSymbol | BookOfSecurity | BookOfVenue]
    if symbol or not (venue or security):
        kind, prefix, end = BookOfSymbol, BookOfSymbol.prefix(symbol_key(symbol) if symbol else b""), 49
    elif security:
        kind, prefix, end = BookOfSecurity, BookOfSecurity.prefix(security, venue), 81
    else:
        kind, prefix, end = BookOfVenue, BookOfVenue.prefix(venue), 65
    rows = read.books.rows(kind, prefix, kind.key(after[:80]) if after else None)
    keys = [key for key, _ in islice(rows, BOOKS_PAGE + 1)]
    found = (OrderBook(read.books, read.block, key[end - 32 : end]) for key in keys[:BOOKS_PAGE])
    wanted = (each for each in found if venue in (b"", each.row.venue) and security in (b"", each.row.security))
    lines = tuple(book_line(read, each) for each in wanted)
    return BookList(lines, keys[BOOKS_PAGE - 1][1:end] if len(keys) > BOOKS_PAGE else b"")


def book_terms(read: Reading, fields: Fields) -> BookLine:
    """One order book's terms, phase and ticker, without the work of an indicative price."""
    return book_line(read, _named_book(read, fields.binary("book", 32)))


def book_status(read: Reading, fields: Fields) -> BookDepth:
    """A book with its depth. It also counts as halted while a stop, freeze or suspension prevents all its trading."""
    found, books = book_depth(read, fields), read.books
    row, reason = require_book(books, found.line.book), "market-wide stop" * (current_stop(books) is not None)
    for asset in row.security, row.money:
        orders = (books.row(OrderRow, key[48:]) for key, _ in books.rows(OrderOver, NOBODY + asset))
        if any(order is not None and order.stands_at(read.block.time_ms) for order in orders):
            reason = reason or f"{asset_text(asset)} is frozen"
    try:
        require_tradable(books, row)
    except Refused as refusal:
        reason = reason or refusal.rule or refusal.reason.title
    return replace(found, line=replace(found.line, is_halted=True, halt_reason=reason)) if reason else found


def book_depth(read: Reading, fields: Fields) -> BookDepth:
    """One order book: its terms, phase and ticker, its best levels, and the indicative price of its next auction."""
    book, levels = _named_book(read, fields.binary("book", 32)), fields.integer("levels", most=MAX_LEVELS)
    bids, asks = (depth_of(read, book, side, levels) for side in Side)
    return BookDepth(book_line(read, book), bids, asks, indicative_of(read, book))


def trading_order(read: Reading, fields: Fields) -> TradingOrderLine:
    """One trading order: open, or ended today or yesterday (UTC)."""
    identifier = fields.binary("order", 32)
    finished = finished_order(read.books, read.block.time_ms, identifier)
    order = open_order(read.books, identifier) if finished is None else finished.order
    if order is None:
        raise NoView("unknown_trading_order", "there is no such trading order, or it ended before yesterday (UTC)")
    if not may_read_trading_order(read, order):
        raise read.scope.refusal("this trading order")
    return order_line(read, identifier, order, finished)


def trading_orders(read: Reading, fields: Fields) -> TradingOrders:
    """A page of the open trading orders of a party or an account: all, or those in one book."""
    party, book, after = fields.binary("party", 32), optional(fields, "book"), cursor_of(fields)
    row = _named_book(read, book).row if book else None
    is_venue = row is not None and _may_read_book(read, row)
    accounts = read.accounts(party) if is_venue else read.accounts_for("the trading orders of", party)

    def orders() -> Iterator[tuple[bytes, bytes, TradingOrder]]:
        left = sorted(each for each in read.with_managed(accounts) if each >= after[:32])
        held: Iterable[tuple[bytes, bytes]]
        if row:
            held = product(left, sorted((row.security, row.money)))
        else:
            held = ((each.account, each.asset) for each in queries.holdings_of_all(read.version, left))
        for account, asset in held:
            if account + asset >= after[:48]:
                start = asset + account + after[48:80] if after.startswith(account + asset) else None
                for key, _ in read.books.rows(Encumbrance, asset + account, start):
                    if (order := open_order(read.books, key[48:])) is not None and book in (b"", order.book):
                        yield account + asset + key[48:], key[48:], order

    return _page(read, orders())


def book_orders(read: Reading, fields: Fields) -> TradingOrders:
    """A page of the open trading orders in a book, for its venue: the bids and then the asks, by priority."""
    book, after = _named_book(read, fields.binary("book", 32)), cursor_of(fields)
    if not _may_read_book(read, book.row):
        raise read.scope.refusal(f"the trading orders in book {book.row.symbol}")
    orders = (
        (mark + position_of(resting.order), *resting)
        for side in Side
        if (mark := bytes((side,))) >= after[:1]
        for resting in book.queue(side, after[1:17] if after[:1] == mark else b"")
    )
    return _page(read, orders)


def traders(read: Reading, fields: Fields) -> Traders:
    """A page of the parties that a venue has admitted to its books for members."""
    venue, after = fields.binary("venue", 32), optional(fields, "after")
    read.require_account(venue)
    read.scope.require("the members of", [venue])
    rows = read.books.rows(Trader, Trader.prefix(venue), Trader.key(venue, after) if after else None)
    members = tuple(key[33:65] for key, _ in islice(rows, PAGE + 1))
    return Traders(venue, members[:PAGE], members[PAGE - 1] if len(members) > PAGE else b"")


def venue_standing(read: Reading, fields: Fields) -> VenueStanding:
    """Whether a venue is expelled, and which of some accounts have authorised it to sign for them."""
    venue, accounts = fields.binary("venue", 32), ACCOUNTS.read(fields)
    read.require_account(venue)

    def answer(is_so: bool, *readers: bytes) -> str:
        return ("yes" if is_so else "no") if read.scope.may_read_any(readers) else "hidden"

    authorities = (answer(has_authorised(read.books, venue, each), venue, each) for each in accounts)
    return VenueStanding(answer(is_expelled(read.books, venue), venue), tuple(authorities))


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield a task for each halted book of a venue. Only the venue can resume a book, even one that the ledger
    halted.
    """
    for venue in sorted(accounts):
        for key, _ in read.books.rows(BookOfVenue, BookOfVenue.prefix(venue)):
            row = require_book(read.books, key[33:65])
            if row.is_halted and row.phase is not BookPhase.DELISTED:
                why = f" ({row.halt_reason})" if row.halt_reason else ""
                sentence = f"book {row.symbol} is halted{why}: resume it, or delist it"
                yield TaskLine("resume_book", key[33:65], venue, 0, sentence)


def may_read_trading_order(read: Reading, order: TradingOrder) -> bool:
    return bool(read.scope.may_read(order.account)) or _may_read_book(read, require_book(read.books, order.book))


def _may_read_book(read: Reading, row: BookRow) -> bool:
    return read.scope.may_read_any((row.venue, acting_for(read.scope.books, row.venue)))


def _named_book(read: Reading, identifier: bytes) -> OrderBook:
    try:
        return OrderBook(read.books, read.block, identifier)
    except Refused:
        raise NoView("unknown_book", f"there is no book {identifier.hex()[:16]}") from None


def _page(read: Reading, orders: Iterable[tuple[bytes, bytes, TradingOrder]]) -> TradingOrders:
    """Return a page of orders, from (cursor, identifier, order) triples."""
    page = list(islice(orders, PAGE + 1))
    lines = tuple(order_line(read, identifier, order) for _, identifier, order in page[:PAGE])
    return TradingOrders(lines, page[PAGE - 1][0] if len(page) > PAGE else b"")


def _amount(read: Reading, asset: bytes, units: int) -> str:
    return decimal_text(units, read.decimals(asset))


def _price(row: BookRow, price: int) -> str:
    return price_text(price, row.tick) if price else ""


def book_line(read: Reading, book: OrderBook) -> BookLine:
    row, ticker, has_limit = book.row, book.ticker, book.row.price_limit != NO_RATE
    best_bid, best_ask = (next(book.levels(side), (0, None))[0] for side in Side)
    prices = ticker.first_price, ticker.high_price, ticker.low_price, ticker.last_price
    return BookLine(
        *(book.id, row.symbol, row.venue, row.security, row.money),
        phase=row.phase.name.lower(),
        is_halted=row.is_halted,
        halt_reason=row.halt_reason,
        is_uncrossing=uncrossing.work_of(book) is not None,
        tick=_price(row, row.tick),
        lot=_amount(read, row.security, row.lot),
        buy_lot=_amount(read, row.security, row.buy_lot) if row.buy_lot else "",
        quoted_per=row.quoted_per,
        reference_price=_price(row, row.reference_price),
        price_limit=rate_text(row.price_limit) if has_limit else "",
        lowest=_price(row, row.lowest * has_limit),
        highest=_price(row, row.highest * has_limit),
        auction_rule=row.auction_rule.name.lower(),
        members_only=row.members_only,
        calendar=row.calendar,
        timetable=tuple(
            TimetableLine(f"{each.minute // 60:02}:{each.minute % 60:02}", each.phase.name.lower())
            for each in row.timetable
        ),
        next_phase_ms=next_phase_ms(book),
        ticker=TickerLine(
            _price(row, best_bid),
            _price(row, best_ask),
            _amount(read, row.security, ticker.bid_lots * row.lot),
            _amount(read, row.security, ticker.ask_lots * row.lot),
            ticker.trades,
            _amount(read, row.security, ticker.volume),
            _amount(read, row.money, ticker.turnover),
            *(_price(row, each) for each in prices),
        ),
        security_decimals=read.decimals(row.security),
        money_decimals=read.decimals(row.money),
    )


def depth_of(read: Reading, book: OrderBook, side: Side, levels: int) -> tuple[LevelLine, ...]:
    return tuple(
        LevelLine(_price(book.row, price), _amount(read, book.row.security, level.quantity), level.orders)
        for price, level in islice(book.levels(side), levels)
    )


def indicative_of(read: Reading, book: OrderBook) -> IndicativeLine | None:
    """Return the result of the book's next auction. A halted book that is crossed resumes with one."""
    row = book.row
    is_collecting = row.phase.is_call or row.phase is BookPhase.BATCH
    if uncrossing.work_of(book) is not None or not (is_collecting or book.is_crossed()):
        return None
    screened = _screened(read, book.id)
    price, volume, surplus = screened or auction_price.indicative(book)
    return IndicativeLine(
        _price(row, price),
        _amount(read, row.security, volume),
        _amount(read, row.security, abs(surplus)),
        "" if not surplus else "buy" if surplus > 0 else "sell",
        "screened" if screened else "levels",
    )


def _screened(read: Reading, identifier: bytes) -> auction_price.Indicative | None:
    """Run the auction's pricing steps on a scratch copy of the state. Return None if they reach no price."""
    state = Budgeted(read.version, "book", MAX_ROWS)
    book = OrderBook(Books(state), read.block, identifier)
    book.store(replace(book.row, is_halted=False))
    work: Uncrossing | None = Uncrossing(Stage.PRICING)
    try:
        for _ in range(MAX_SCREENED):
            if work is None or work.stage is not Stage.PRICING or state.rows > MAX_SCREENED_ROWS:
                break
            work = uncrossing.step(book, work)
    except Refused:  # A count of holders defers all movements of the asset.
        return None
    if work is None or work.stage is not Stage.FILLING:
        return None
    return auction_price.result_at(book, work.low, work.volume)


def order_line(
    read: Reading, identifier: bytes, order: TradingOrder, finished: FinishedOrder | None = None
) -> TradingOrderLine:
    row = require_book(read.books, order.book)
    return TradingOrderLine(
        *(identifier, order.book, row.symbol, row.venue, row.security, row.money, order.account),
        side=order.side.name.lower(),
        price=_price(row, order.price),
        quantity=_amount(read, row.security, order.quantity),
        filled=_amount(read, row.security, order.filled),
        remaining=_amount(read, row.security, 0 if finished else order.remaining),
        value=_amount(read, row.money, order.value),
        time_in_force=order.time_in_force.name.lower(),
        self_trade=order.self_trade.name.lower(),
        reference=order.reference,
        replaces=order.replaces,
        is_by_venue=order.is_by_venue,
        entered_ms=order.entered_ms,
        expires_ms=order.expires_ms,
        status=(finished.status if finished else TradingOrderStatus.OPEN).name.lower(),
        reason=Reason(finished.reason).title if finished and finished.reason else "",
        rule=finished.rule if finished else "",
        finished_ms=finished.time_ms if finished else 0,
    )
