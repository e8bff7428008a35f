"""Changes of a book's phase: by its venue, by its timetable, and at the maturity of its security.

The timetable's task wakes on every day, so that it follows later changes of the calendar. On a day without business
each entry closes the book. On a half-day, the entries after the cut-off all run at the cut-off. After an outage, the
missed entries run in their order. From rules version 6 on, a session whose close has passed is not replayed: the book
closes without an auction, unless it has been in its closing call all along.

An entry waits for the book's work, except while the book trades: there each block's orders could bring new work, and
put the entry off for ever. That work then finishes in the new phase.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.exchange.matching import OrderBook
from p2pledger.market.features.exchange.rows import (
    BookOfSecurity,
    BookOfSymbol,
    BookOfVenue,
    BookRow,
    Ticker,
    symbol_key,
)
from p2pledger.market.features.exchange.uncrossing import RETRY_MS, begin, next_stage, uncross_book, work_of
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.stop import stopped_ms
from p2pledger.market.reading.indexes import request_indexing
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.trading import BookPhase
from p2pledger.primitives.text.dates import DAY_MS

DELISTED_MS: Final = 31 * DAY_MS
"""How long a delisted book is kept. It must outlast the rows of its finished orders, and every posted draft. An order
names only the book, whose identifier could otherwise stand for another security by the time that the draft executes.
"""
_PAGE: Final = 16
_CLOSE_SEARCH_DAYS: Final = 8
"""The days searched for the next close. A 24-hour book closes only for a day without business, such as a weekend."""
_CLOSED_PHASES: Final = (BookPhase.CLOSED, BookPhase.DELISTED)
_TRADING_PHASES: Final = (BookPhase.CONTINUOUS, BookPhase.BATCH)


def change_phase(book: OrderBook, phase: BookPhase, *, holds_auction: bool = True) -> None:
    """Enter a phase, and begin the auction or the close that this needs."""
    row = book.row
    if phase is row.phase:
        return
    if row.phase in _CLOSED_PHASES and phase not in _CLOSED_PHASES:
        ticker = book.ticker
        book.store_ticker(Ticker(ticker.sequence, ticker.bid_lots, ticker.ask_lots))
    book.store(replace(row, phase=phase, must_close=row.must_close or phase in _CLOSED_PHASES))
    if phase is BookPhase.DELISTED:
        book.books.put(BookOfSecurity, BookOfSecurity.key(row.security, row.venue, book.id), None)
        book.store(replace(book.row, next_day=0))
        _wake_at(book, book.block.time_ms + RETRY_MS)
    _note_close(book)
    has_collected = holds_auction and (row.phase.is_call or row.phase is BookPhase.BATCH)
    begin(book, next_stage(book, ends_call=has_collected and not phase.is_call and phase is not BookPhase.DELISTED))


def start_timetable(book: OrderBook) -> None:
    """Enter the phase that a new timetable gives the present time, and schedule its next entry."""
    if not book.row.timetable:
        _wake_at(book, 0)
        return
    today = require_calendar(book.books, book.row.calendar).day_of(book.block.time_ms)
    entries = [(day, entry) for day in (today - 1, today) for entry in range(len(book.row.timetable))]
    _apply(book, *max(each for each in entries if each[0] < today or _time_ms(book, *each) <= book.block.time_ms))


def continue_work(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: runs the next page of a book's auction, matching or close, which may have begun before rules
    version 6.
    """
    if books.row(BookRow, BookRow.key(reference)) is None:
        return 1
    _note_missing_close(OrderBook(books, block, reference))
    return uncross_book(books, block, reference)


def follow_timetable(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: applies the next entry of a timetable, or deletes a delisted book."""
    book = OrderBook(books, block, reference)
    _note_missing_close(book)
    _note_close(book)  # The calendar may have changed.
    row = book.row
    if row.phase not in _TRADING_PHASES and work_of(book) is not None:
        if block.has(Gate.WAITING_ACTIONS_STAY_LOCAL):
            require_asset(books, row.security)  # A closed register postpones this task with the work.
        _wake_at(book, block.time_ms + RETRY_MS)
    elif row.phase is BookPhase.DELISTED and not row.next_day:  # Its last order has ended, perhaps after an outage.
        book.store(replace(row, next_day=(block.time_ms + DELISTED_MS) // DAY_MS))
        _wake_at(book, block.time_ms + DELISTED_MS)
    elif row.phase is BookPhase.DELISTED:
        books.put(BookRow, BookRow.key(reference), None)
        request_indexing(books, block, BookRow.table)
        books.put(Ticker, Ticker.key(reference), None)
        books.put(BookOfSymbol, BookOfSymbol.key(symbol_key(row.symbol), reference), None)
        books.put(BookOfVenue, BookOfVenue.key(row.venue, reference), None)
    elif (time_ms := _time_ms(book, row.next_day, row.next_entry)) > block.time_ms:
        _wake_at(book, time_ms)
    else:
        _apply(book, row.next_day, row.next_entry, is_missed=0 < _next_close_ms(book) <= block.time_ms)
    return 1


def delist_books(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: delists the books of a matured security, so that reserved units are redeemed."""
    keys = [key for key, _ in islice(books.rows(BookOfSecurity, BookOfSecurity.prefix(reference[:16])), _PAGE)]
    for key in keys:
        change_phase(OrderBook(books, block, key[49:]), BookPhase.DELISTED)
    if len(keys) == _PAGE:
        schedule(books, block.time_ms, DueKind.DELIST_BOOKS, reference)
    return max(1, len(keys))


def next_phase_ms(book: OrderBook) -> int:
    """Return the time of the timetable's next entry, or 0. A closed book skips up to a year without business."""
    row = book.row
    if row.phase is BookPhase.CLOSED and row.timetable:
        calendar = require_calendar(book.books, row.calendar)
        day = next(filter(calendar.is_business_day, range(row.next_day, row.next_day + 366)), row.next_day)
        if day > row.next_day:
            return min(_time_ms(book, day, 0), U64_MAX)
    return 0 if row.phase is BookPhase.DELISTED else row.next_ms


def _time_ms(book: OrderBook, day: int, entry: int) -> int:
    calendar, minute = require_calendar(book.books, book.row.calendar), book.row.timetable[entry].minute
    cut_off = calendar.minutes_of(day)[1]
    return calendar.time_ms(day, min(minute, cut_off) if cut_off < calendar.cut_off_minute else minute)


def _next_close_ms(book: OrderBook, *, from_last: bool = False) -> int:
    """Return the time of the first closing entry that has not run yet; 0 if none is near, or before rules version 6.

    With ``from_last``, the search also includes the timetable entry that ran last.
    """
    row = book.row
    if row.timetable and book.block.has(Gate.DAY_ORDERS_END_WITH_DAY):
        calendar = require_calendar(book.books, row.calendar)
        days, first_entry = divmod(row.next_entry - from_last, len(row.timetable))
        first_day = row.next_day + days
        for day in range(max(first_day, 0), first_day + _CLOSE_SEARCH_DAYS):
            is_business_day = calendar.is_business_day(day)
            for entry in range(first_entry if day == first_day else 0, len(row.timetable)):
                if not is_business_day or row.timetable[entry].phase is BookPhase.CLOSED:
                    return min(max(1, _time_ms(book, day, entry)), U64_MAX)
    return 0


def _note_close(book: OrderBook) -> None:
    row, now_ms = book.row, book.block.time_ms
    if book.block.has(Gate.DAY_ORDERS_END_WITH_DAY):
        closes_ms = min(row.closes_ms or now_ms, now_ms) if row.phase in _CLOSED_PHASES else _next_close_ms(book)
        book.store(replace(row, closes_ms=closes_ms))


def _note_missing_close(book: OrderBook) -> None:
    """Fill in ``closes_ms`` in a book's row from rules version 5, once the session's close may have passed.

    The core leaves such rows to Python.
    """
    row, block = book.row, book.block
    if row.closes_ms or not block.has(Gate.DAY_ORDERS_END_WITH_DAY):
        return
    if row.phase is BookPhase.CLOSED:  # Version 5 closes no book during a stop.
        latest_ms = block.time_ms - stopped_ms(book.books, block, block.time_ms)
        book.store(replace(row, closes_ms=min(_next_close_ms(book, from_last=True) or latest_ms, latest_ms)))
    elif 0 < row.next_ms <= block.time_ms:
        _note_close(book)


def _apply(book: OrderBook, day: int, entry: int, *, is_missed: bool = False) -> None:
    """Apply one timetable entry, and schedule the next. ``is_missed``: the entry's session has already ended."""
    row = book.row
    is_business_day = require_calendar(book.books, row.calendar).is_business_day(day)
    phase = row.timetable[entry].phase if is_business_day else BookPhase.CLOSED
    if is_missed and phase is not BookPhase.CLOSED and not (phase.is_call and row.phase.is_call):
        change_phase(book, BookPhase.CLOSED, holds_auction=False)
    else:
        change_phase(book, phase)
    day, entry = (day, entry + 1) if entry + 1 < len(row.timetable) else (day + 1, 0)
    book.store(replace(book.row, next_day=max(day, 0), next_entry=entry))
    _wake_at(book, max(1, _time_ms(book, day, entry)))


def _wake_at(book: OrderBook, time_ms: int) -> None:
    """Reschedule the task of a book's timetable for this time, or delete the task if the time is 0."""
    unschedule(book.books, book.row.next_ms, DueKind.BOOK_TIMETABLE, book.id)
    book.store(replace(book.row, next_ms=min(time_ms, U64_MAX)))
    _note_close(book)
    if time_ms:
        schedule(book.books, time_ms, DueKind.BOOK_TIMETABLE, book.id)
