"""Sorts a block's executions into the streams that the index stores, and labels stored entries for their readers.

stream     entries
account    an ``ExecutionEntry`` for each event of its trading orders; for a venue, also of all orders in its books
book       for each trade: 0 in place of its transaction, its number, quantity, price, money and incoming side
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import fields
from functools import lru_cache
from hashlib import sha256
from operator import attrgetter
from typing import Any, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.features.exchange.rows import BookRow, require_book
from p2pledger.primitives.codec import Value
from p2pledger.primitives.market.trading import Side, TimeInForce
from p2pledger.primitives.responses.executions import ExecutionEntry, ExecutionKind, Liquidity

ACCOUNT_STREAMS: Final = b"a"
TAPE_STREAMS: Final = b"t"
_NAMES: Final = [field.name for field in fields(ExecutionEntry)]
_VALUES: Final = attrgetter(*_NAMES)
_ENUMERATIONS: Final = [
    (_NAMES.index(name), tuple(kind))
    for name, kind in {
        "kind": ExecutionKind,
        "side": Side,
        "time_in_force": TimeInForce,
        "liquidity": Liquidity,
    }.items()
]
_INCOMING: Final = {Liquidity.INCOMING: "buy", Liquidity.RESTING: "sell", Liquidity.AUCTION: "auction"}
"""Maps the liquidity role of a trade's buy order to the trade's incoming (aggressor) side."""


def streams_of(after: Readable, executions: Sequence[ExecutionEntry]) -> dict[bytes, list[Value]]:
    """Group a block's executions into streams, keyed by ``account_stream`` or ``tape_stream``."""
    books = Books(after)
    rows = {book: require_book(books, book) for book in {each.book for each in executions}}
    accounts: defaultdict[bytes, list[Value]] = defaultdict(list)
    tapes: defaultdict[bytes, list[Value]] = defaultdict(list)
    for each in executions:
        values, venue = _VALUES(each), rows[each.book].venue
        accounts[venue].append(values)
        if each.account != venue:
            accounts[each.account].append(values)
        if each.trade and each.side is Side.BUY:
            incoming = _INCOMING[each.liquidity]
            tapes[each.book].append((0, each.trade, each.fill_quantity, each.fill_price, each.fill_value, incoming))
    return {account_stream(account): entries for account, entries in accounts.items()} | {
        tape_stream(book, rows[book]): entries for book, entries in tapes.items()
    }


def account_stream(account: bytes) -> bytes:
    return ACCOUNT_STREAMS + account


def tape_stream(book: bytes, row: BookRow) -> bytes:
    """Return the stream of a book's trades. A symbol that is listed again for another security begins a new stream."""
    return TAPE_STREAMS + book + sha256(row.security + row.money + b"%d" % row.quoted_per).digest()[:8]


def entry_of(stored: Sequence[Any]) -> ExecutionEntry:
    """Return an execution that this node has stored, without validating it."""
    values = list(stored)
    for at, members in _ENUMERATIONS:
        values[at] = members[values[at]]
    return ExecutionEntry(*values)


def label_of(state: Readable, book: bytes) -> tuple[bytes, str, bytes, bytes, int, int]:
    """Return the fields of a ``BookLabel``, from the state after a block in which the book had executions."""
    return _label(state.get(BookRow.table, BookRow.key(book)) or b"")


@lru_cache(maxsize=1_024)
def _label(stored: bytes) -> tuple[bytes, str, bytes, bytes, int, int]:
    row = BookRow.decode(stored)
    return row.venue, row.symbol, row.security, row.money, row.tick, row.quoted_per
