"""Invariants of the exchange."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.features.exchange.rows import (
    BookOfSecurity,
    BookOfSymbol,
    BookOfVenue,
    BookRow,
    Immediate,
    Interest,
    Level,
    OpenOrder,
    Queued,
    Uncrossing,
    position_of,
    price_in,
    rank_of,
    side_key,
    symbol_key,
    ticker_of,
)
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.holdings.due import Due, DueKind, Parked, Postponed, is_scheduled
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.trading import BookPhase, Side, TimeInForce


def check_orders(state: Readable) -> Iterator[str]:
    """Check each open order's reserve and expiry, and that queues, levels and totals list exactly these orders."""
    books, queued = Books(state), {}
    lots, counts, totals = Counter[bytes](), Counter[bytes](), Counter[tuple[bytes, Side]]()
    for key, row in books.rows(OpenOrder):
        identifier, order, name = key[1:33], row.order, f"trading order {key[1:33].hex()}"
        book = books.row(BookRow, BookRow.key(order.book))
        if book is None or order.remaining <= 0 or order.remaining % book.lot or order.price % book.tick:
            yield f"{name} has no book, or its rest does not fit the book's lot and tick"
            continue
        asset, amount = book.reserve_for(order)
        if amount_in(books, asset, order.account, Spot(Bucket.ESCROWED, identifier)) != amount:
            yield f"the reserve of {name} is not what its rest needs"
        if order.expires_ms and not is_scheduled(books, order.expires_ms + 1, DueKind.TRADING_ORDER_EXPIRY, identifier):
            yield f"the expiry of {name} is not scheduled"
        is_listed = books.row(Immediate, Immediate.key(order.book, identifier)) is not None
        if order.time_in_force is TimeInForce.FOK or (order.time_in_force is TimeInForce.IOC and not is_listed):
            yield f"{name} is immediate, and rests in the book"
        side = side_key(order.book, order.side)
        queued[Queued.key(side, position_of(order))] = Queued(identifier)
        level = Level.key(side, rank_of(order.side, order.price))
        lots[level] += order.remaining // book.lot
        counts[level] += 1
        totals[order.book, order.side] += order.remaining // book.lot
    if dict(books.rows(Queued)) != queued:
        yield "the queues are not the open orders"
    if dict(books.rows(Level)) != {key: Level(lots[key], count) for key, count in counts.items()}:
        yield "the levels are not the sums of the open orders"
    for key, _ in books.rows(BookRow):
        ticker = ticker_of(books, key[1:33])
        if [ticker.bid_lots, ticker.ask_lots] != [totals[key[1:33], side] for side in Side]:
            yield f"the totals of book {key[1:33].hex()} are not its open orders"


def check_books(state: Readable) -> Iterator[str]:
    """Check each book's index rows, that its unfinished matching or closing is scheduled, and that no other book needs
    any.
    """
    books = Books(state)
    tasks = [
        *(key for key, _ in books.rows(Due)),
        *(key[1:42] for kind in (Parked, Postponed) for key, _ in books.rows(kind)),
    ]
    waiting = {key[9:] for key in tasks if key[8] == DueKind.UNCROSS_BOOK}
    for key, row in books.rows(BookRow):
        identifier, name, is_delisted = key[1:33], f"book {row.symbol}", row.phase is BookPhase.DELISTED
        is_listed = books.row(BookOfSecurity, BookOfSecurity.key(row.security, row.venue, identifier)) is not None
        if is_listed == is_delisted or not books.row(
            BookOfSymbol, BookOfSymbol.key(symbol_key(row.symbol), identifier)
        ):
            yield f"{name} is not listed under its security and symbol"
        if books.row(BookOfVenue, BookOfVenue.key(row.venue, identifier)) is None:
            yield f"{name} is not listed under its venue"
        if bool(row.timetable or is_delisted) != is_scheduled(books, row.next_ms, DueKind.BOOK_TIMETABLE, identifier):
            yield f"the timetable of {name} is not scheduled"
        if books.row(Uncrossing, Uncrossing.key(identifier)) is not None:
            if identifier not in waiting:
                yield f"the work of {name} is not scheduled"
            continue
        levels = (books.rows(Level, Level.prefix(side_key(identifier, side))) for side in Side)
        bid, ask = (next((price_in(key) for key, _ in side), 0) for side in levels)
        must_match = row.phase is BookPhase.CONTINUOUS or (row.phase is BookPhase.BATCH and identifier not in waiting)
        if 0 < ask <= bid and must_match and not row.is_halted:
            yield f"{name} is crossed"
        if row.must_close or any(books.rows(Interest, Interest.prefix(identifier))) or (is_delisted and (bid or ask)):
            yield f"{name} has unfinished work"
