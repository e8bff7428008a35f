"""Sorts a block's executions into the streams that the index stores, and labels stored entries for their readers.

stream     entries
account    an ``ExecutionEntry`` for each event of its trading orders; for a venue, also of all orders in its books
book       a ``TapeEntry`` for each trade, after a 0 that hides its transaction
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import fields
from functools import lru_cache
from operator import attrgetter
from typing import Final

from p2pledger.ledger.books import Books, Readable
from p2pledger.ledger.market.features.exchange.rows import BookRow, require_book
from p2pledger.primitives.codec import Value
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.responses.executions import ExecutionEntry, Liquidity

_VALUES: Final = attrgetter(*(field.name for field in fields(ExecutionEntry)))


def streams_of(after: Readable, executions: Sequence[ExecutionEntry]) -> dict[bytes, list[Value]]:
    """Return the entries of each stream, by ``account_stream`` or ``tape_stream``."""
    books, venues = Books(after), dict[bytes, bytes]()
    accounts: defaultdict[bytes, list[Value]] = defaultdict(list)
    tapes: defaultdict[bytes, list[Value]] = defaultdict(list)
    for each in executions:
        if (venue := venues.get(each.book)) is None:
            venue = venues[each.book] = require_book(books, each.book).venue
        values = _VALUES(each)
        accounts[venue].append(values)
        if each.account != venue:
            accounts[each.account].append(values)
        if each.trade and each.side is Side.BUY:
            incoming = _INCOMING[each.liquidity]
            tapes[each.book].append((0, each.trade, each.fill_quantity, each.fill_price, each.fill_value, incoming))
    return {account_stream(account): entries for account, entries in accounts.items()} | {
        tape_stream(book): entries for book, entries in tapes.items()
    }


_INCOMING: Final = {Liquidity.INCOMING: "buy", Liquidity.RESTING: "sell", Liquidity.AUCTION: "auction"}
"""The incoming side of a trade, by the part of its bid."""


def account_stream(account: bytes) -> bytes:
    return b"a" + account


def tape_stream(book: bytes) -> bytes:
    return b"t" + book


def label_of(state: Readable, book: bytes) -> tuple[Value, ...]:
    """Return the fields of a ``BookLabel``, from the state after a block in which the book had executions."""
    return _label(state.get(BookRow.table, BookRow.key(book)) or b"")


@lru_cache(maxsize=1_024)
def _label(stored: bytes) -> tuple[Value, ...]:
    row = BookRow.decode(stored)
    return row.venue, row.symbol, row.security, row.money, row.tick
