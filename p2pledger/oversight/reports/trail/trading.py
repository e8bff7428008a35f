"""Trading orders in audit trails. An order's row names its book, and the book names the assets."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.exchange.rows import BookRow, FinishedOrder, OpenOrder, TradingOrder
from p2pledger.oversight.reports.trail.rows import Change, FieldChange, account_text, units_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import time_text
from p2pledger.primitives.text.prices import price_text

_IDENTIFIER: Final = re.compile(b"(?=\xc4\x20(.{32}))", re.DOTALL)
"""Matches a 32-byte string in MessagePack."""


def is_order(table: int, key: bytes) -> bool:
    return table == Table.ORDER_BOOKS and key[0] in (OpenOrder.kind, FinishedOrder.kind)


def order_in(key: bytes, before: Books, after: Books) -> tuple[TradingOrder, BookRow] | None:
    """Return the order of a changed row, and its book. None for a finished order that leaves the state."""
    if key[0] == OpenOrder.kind:
        row: OpenOrder | FinishedOrder | None = after.row(OpenOrder, key) or before.row(OpenOrder, key)
    else:
        row = after.row(FinishedOrder, key)
    book = row and after.row(BookRow, BookRow.key(row.order.book))
    return (row.order, book) if row and book else None


def named_by(changed: Iterable[tuple[Table, bytes]], before: Books, after: Books) -> set[bytes]:
    """Return the identifiers of the books and orders among changed rows, and of those orders' books."""
    found = set()
    for table, key in changed:
        if is_order(table, key) and (order := order_in(key, before, after)):
            found |= {_identifier(key), order[0].book}
        elif table is Table.ORDER_BOOKS and key[0] == BookRow.kind:
            found.add(key[1:33])
    return found


def names_any(signed: bytes, identifiers: set[bytes]) -> bool:
    return bool(identifiers) and not identifiers.isdisjoint(_IDENTIFIER.findall(signed))


def order_change(key: bytes, before: Books, after: Books) -> Change | None:
    """Describe a trading order's change in words.

    Return None for a deleted row. An order's end is described by the row ``FinishedOrder`` that replaces it.
    """
    identifier, found = _identifier(key), order_in(key, before, after)
    if found is None or after.read(Table.ORDER_BOOKS, key) is None:
        return None
    (order, book), earlier = found, before.row(OpenOrder, OpenOrder.key(identifier))
    old = _words(after, earlier.order, book) if earlier else {}
    new = _words(after, order, book)
    if key[0] == FinishedOrder.kind and (end := after.row(FinishedOrder, key)):
        new |= {"status": end.status.name.lower(), "reason": Reason(end.reason).title if end.reason else ""}
        new["rule"] = end.rule
    fields = (FieldChange(name, old.get(name, ""), text) for name, text in new.items() if text != old.get(name, ""))
    named = f"{identifier.hex()[:16]} in {book.symbol}"
    return Change("trading order", f"{named} ({order.reference})" if order.reference else named, tuple(fields))


def _identifier(key: bytes) -> bytes:
    return key[1:33] if key[0] == OpenOrder.kind else key[5:37]


def _words(books: Books, order: TradingOrder, book: BookRow) -> dict[str, str]:
    return {
        "account": account_text(books, order.account),
        "side": order.side.name.lower(),
        "price": price_text(order.price, book.tick),
        "quantity": units_text(books, order.quantity, book.security),
        "filled": units_text(books, order.filled, book.security),
        "value": units_text(books, order.value, book.money),
        "time_in_force": order.time_in_force.name.lower(),
        "expires": time_text(order.expires_ms) if order.expires_ms else "",
        "replaces": order.replaces.hex()[:16],
        "status": "open",
    }
