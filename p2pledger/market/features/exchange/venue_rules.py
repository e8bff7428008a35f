"""The rules by which a venue runs its books."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.corporate_actions import watch_ex_dates
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.conditions.parties import party_named
from p2pledger.market.features.exchange.checks import require_tradable
from p2pledger.market.features.exchange.matching import OrderBook
from p2pledger.market.features.exchange.phases import change_phase, start_timetable
from p2pledger.market.features.exchange.rows import (
    BookOfSecurity,
    BookOfSymbol,
    BookOfVenue,
    BookRow,
    Trader,
    symbol_key,
    ticker_of,
)
from p2pledger.market.features.exchange.terms import book_of_terms
from p2pledger.market.features.exchange.uncrossing import begin, next_stage, require_idle
from p2pledger.market.holdings.stop import current_stop
from p2pledger.market.reading.indexes import request_indexing
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.trading import AdmitTrader, BookPhase, HaltBook, SetBook, SetBookPhase
from p2pledger.primitives.reasons import Reason

MAX_BOOKS_OF_A_SECURITY: Final = 16
"""The limit on books for one security at one venue."""


def is_venue_of(books: Books, row: BookRow, account: bytes) -> bool:
    """Return whether an account is the book's venue, or has succeeded it."""
    return account in (row.venue, acting_for(books, row.venue))


def _require_main_account(books: Books, venue: bytes) -> None:
    if party_named(books, venue) is None:
        raise Refused(Reason.NOT_PERMITTED, "a venue runs its books from its main account")


def _own_book(books: Books, block: BlockContext, operation: SetBookPhase | HaltBook) -> OrderBook:
    book = OrderBook(books, block, operation.book)
    permissions.require(books, block, operation.by, operation.code, asset=book.row.security)
    if not is_venue_of(books, book.row, operation.by):
        raise Refused(Reason.NOT_PERMITTED, f"book {book.row.symbol} is another venue's")
    if book.row.phase is BookPhase.DELISTED:
        raise Refused(Reason.BOOK_CLOSED, "delisted")
    return book


class SetBookRule:
    """Lists a security in a venue's order book, or changes the book's terms.

    who may     a venue that the depository has enabled for the security
    signed by   venue
    needs       an active security and usable money, which never change; one lot at one tick is a whole amount of money;
                an empty book for another tick or lot; at most 16 books of one security at the venue
    changes     the book and its price limits; a new or delisted book opens, and a new timetable sets the phase at once
    refuses     not_permitted, block_full, bad_book, unknown_asset, unknown_calendar, inactive, quarantined,
                unapproved_money, venue_off, book_closed
    """

    def must_sign(self, books: Books, operation: SetBook) -> Iterator[bytes]:
        yield operation.venue

    def execute(self, books: Books, operation: SetBook, block: BlockContext) -> None:
        permissions.require(books, block, operation.venue, operation.code, asset=operation.security)
        _require_main_account(books, operation.venue)
        identifier = operation.id
        present, ticker = books.row(BookRow, BookRow.key(identifier)), ticker_of(books, identifier)
        if present is not None:
            require_idle(OrderBook(books, block, identifier))
        row = book_of_terms(books, operation, present, has_orders=bool(ticker.bid_lots or ticker.ask_lots))
        require_tradable(books, row)
        books.put(BookRow, BookRow.key(identifier), row)
        book, is_new = OrderBook(books, block, identifier), present is None or present.phase is BookPhase.DELISTED
        if is_new:
            listed = books.rows(BookOfSecurity, BookOfSecurity.prefix(row.security, row.venue))
            if len(list(islice(listed, MAX_BOOKS_OF_A_SECURITY))) == MAX_BOOKS_OF_A_SECURITY:
                raise Refused(Reason.BAD_BOOK, f"a venue has at most {MAX_BOOKS_OF_A_SECURITY} books of one security")
            request_indexing(books, block, BookRow.table)
            books.put(BookOfSecurity, BookOfSecurity.key(row.security, row.venue, identifier), BookOfSecurity())
            books.put(BookOfSymbol, BookOfSymbol.key(symbol_key(row.symbol), identifier), BookOfSymbol())
            books.put(BookOfVenue, BookOfVenue.key(row.venue, identifier), BookOfVenue())
            watch_ex_dates(books, block, row.security)
            book.store(replace(row, phase=BookPhase.CLOSED, is_halted=False, halt_reason=""))
            change_phase(book, BookPhase.CLOSED if row.timetable else BookPhase.CONTINUOUS)
        if is_new or present is None or (present.calendar, present.timetable) != (row.calendar, row.timetable):
            start_timetable(book)


class SetBookPhaseRule:
    """Moves a book into another trading phase.

    who may     the book's venue, or its successor
    signed by   by
    needs       a book that is not delisted
    changes     the phase; scheduled tasks run the auction at the end of a call, and end the orders at a close
    refuses     unknown_book, not_permitted, book_closed, block_full
    """

    def must_sign(self, books: Books, operation: SetBookPhase) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SetBookPhase, block: BlockContext) -> None:
        book = _own_book(books, block, operation)
        if operation.phase is not BookPhase.DELISTED and not current_stop(books):  # A stop holds up the book's work.
            require_idle(book)
        change_phase(book, operation.phase)


class HaltBookRule:
    """Halts or resumes trading in a book.

    who may     the book's venue, or its successor
    signed by   by
    needs       a book that is not delisted; to resume, no obstacle for the whole book, and no reason
    changes     the halt; a running auction stops, and a book that is crossed resumes with an auction
    refuses     unknown_book, not_permitted, book_closed, bad_book, inactive, quarantined, unapproved_money, venue_off,
                expelled
    """

    def must_sign(self, books: Books, operation: HaltBook) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: HaltBook, block: BlockContext) -> None:
        book = _own_book(books, block, operation)
        if not operation.on:
            if operation.reason:
                raise Refused(Reason.BAD_BOOK, "only a halt has a reason")
            require_tradable(books, book.row)
        book.store(replace(book.row, is_halted=operation.on, halt_reason=operation.reason))
        if not operation.on:
            begin(book, next_stage(book))


class AdmitTraderRule:
    """Admits a party to a venue's books for members, or ends its membership.

    who may     a venue
    signed by   venue
    needs       a party's main account
    changes     the membership; a former member's orders are cancelled when they would fill
    refuses     not_permitted, unknown_party
    """

    def must_sign(self, books: Books, operation: AdmitTrader) -> Iterator[bytes]:
        yield operation.venue

    def execute(self, books: Books, operation: AdmitTrader, block: BlockContext) -> None:
        permissions.require(books, block, operation.venue, operation.code)
        _require_main_account(books, operation.venue)
        if party_named(books, operation.party) is None:
            raise Refused(Reason.UNKNOWN_PARTY)
        books.put(Trader, Trader.key(operation.venue, operation.party), Trader() if operation.on else None)
