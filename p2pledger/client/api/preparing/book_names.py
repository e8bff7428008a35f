"""Resolves the names of books and trading orders, and completes the fields of the exchange's operations.

A book is ``SYMBOL@VENUE``, a symbol that only one venue lists, or a prefix of its identifier. A trading order is a
prefix of its identifier, or the own reference of an open order of the acting account.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from p2pledger.client.api.preparing.prefixes import ambiguous_prefix_error, is_full_id, is_prefix
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.reading.retired import past_identifiers
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.trading import MAX_SYMBOL_BYTES, EnterTradingOrder, HaltBook, SetBookPhase, book_id
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.notation.values import NamedBook, Names, parse_scalar
from p2pledger.primitives.responses.matching import DefaultCalendar
from p2pledger.primitives.responses.trading import BookLine, BookList, TradingOrderLine, TradingOrders
from p2pledger.primitives.schema.fields import Account, AssetName, Reference, Text
from p2pledger.primitives.text.amounts import parse_amount

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.reading.shared_reads import ReadRequest
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.schema.schemas import Operation

TRADING_OPERATIONS: Final = ("set_book", "set_book_phase", "halt_book", "cancel_trading_order", "enter_trading_order")
"""The operations that ``with_trading_fields`` is applied to."""
_INHERITED_ORDER_FIELDS: Final = ("side", "quantity", "price", "time_in_force", "expires_ms", "self_trade", "reference")


def resolve_account(names: Names, who: object) -> bytes:
    return bytes(parse_scalar(Account("account"), who, names))


def book_name(names: Names, line: BookLine | TradingOrderLine) -> str:
    return f"{line.symbol}@{names.name_of(line.venue) or line.venue.hex()}"


async def fetch_books(client: Queries, names: Names, venue: str, security: str, symbol: str) -> Viewed[BookList]:
    """Return all books that pass the filters, by symbol."""
    account, asset = resolve_account(names, venue) if venue else b"", asset_id(security) if security else b""
    parse_scalar(Text("symbol", 0, MAX_SYMBOL_BYTES), symbol, names)
    found = await fetch_all_pages(partial(client.books, venue=account, security=asset, symbol=symbol))
    lines = sorted(found.statement.lines, key=lambda line: line.symbol)
    return replace(found, statement=BookList(tuple(lines), b""))


async def fetch_trading_orders(client: Queries, names: Names, who: str, book: str) -> Viewed[TradingOrders]:
    """Return the open orders of a party, the oldest first; or, without a party, those in a book by priority."""
    if not (who or book):
        raise InvalidInput("name a party, a book, or both", code="usage")
    identifier = (await resolve_book(client, names, book)).book if book else b""
    if not who:
        return await fetch_all_pages(partial(client.book_orders, identifier))
    found = await fetch_all_pages(partial(client.trading_orders, resolve_account(names, who), book=identifier))
    lines = sorted(found.statement.lines, key=lambda line: line.entered_ms)
    return replace(found, statement=TradingOrders(tuple(lines), b""))


async def resolve_book(client: Queries, names: Names, name: str | bytes) -> BookLine:
    """Return the book of a name. Raises InvalidInput ``unknown_book``, ``unknown_account`` or ``ambiguous``."""
    if not isinstance(name, str) or is_full_id(name):
        return await fetch_book_by_id(client, parse_scalar(Reference("book"), name, names))
    symbol, at, venue = name.strip().partition("@")
    if at and not venue:
        raise InvalidInput(f"the book {name!r} lacks its venue", hint="Write SYMBOL@VENUE", code="bad_field")
    lines: list[BookLine] = []
    if _is_symbol(symbol):
        account = resolve_account(names, venue) if at else b""
        if account and (line := await _fetch_book_by_symbol(client, account, symbol)):
            return line
        lines += (await fetch_all_pages(partial(client.books, venue=account, symbol=symbol))).statement.lines
    lines = [line for line in lines if line.phase != "delisted"] or lines
    # A venue can choose a symbol that copies a printed prefix, so neither wins. Short symbols are often digits.
    if is_prefix(symbol) and not at and (not lines or len(symbol) >= 8):
        begun = {each.id for each in (await client.identifiers("book", symbol)).statement.lines}
        lines += [await fetch_book_by_id(client, each) for each in sorted(begun - {line.book for line in lines})]
    if len(lines) > 1:
        error = ambiguous_prefix_error(name, "books", [(line.book, book_name(names, line)) for line in lines])
        error.hint = f"Name the venue too, as in {book_name(names, lines[0])}"
        raise error
    if not lines:
        raise InvalidInput(f"there is no book {name!r}", hint="'p2pledger book list' shows them", code="unknown_book")
    return lines[0]


def predict_book_queries(books: Iterable[str], guess_venue: Callable[[str], bytes | None]) -> list[ReadRequest]:
    """Return the reads that ``resolve_book`` will probably make for these names."""
    identifiers = []
    for book in books:
        symbol, _, venue = book.strip().partition("@")
        if is_full_id(book):
            identifiers.append(bytes.fromhex(book))
        elif _is_symbol(symbol) and (account := guess_venue(venue)):
            identifiers.append(book_id(account, symbol))
    return [("view", ("book_terms", (each,))) for each in identifiers]


def _is_symbol(text: str) -> bool:
    return text.isascii() and 0 < len(text) <= MAX_SYMBOL_BYTES


async def _fetch_book_by_symbol(client: Queries, venue: bytes, symbol: str) -> BookLine | None:
    """Read a book by its identifier. Unlike a search by symbol, this shares a request with concurrent calls."""
    try:
        line = (await client.view(BookLine, "book_terms", book_id(venue, symbol))).statement
    except RequestFailed:
        return None
    return line if line.symbol == symbol and line.phase != "delisted" else None


async def fetch_book_by_id(client: Queries, identifier: bytes) -> BookLine:
    try:
        return (await client.view(BookLine, "book_terms", identifier)).statement
    except RequestFailed as refusal:
        if refusal.code != "unknown_book":
            raise
        raise InvalidInput(refusal.what, code=refusal.code) from None


async def names_with_books(client: Queries, names: Names, operations: Iterable[Operation]) -> Names:
    """Return ``names`` extended with the order books that these operations refer to. Unknown books are skipped."""
    books = dict(names.order_books)
    named = {one.book for one in operations if isinstance(one, EnterTradingOrder | SetBookPhase | HaltBook)}
    for identifier in named - books.keys():
        with suppress(InvalidInput):
            line = await fetch_book_by_id(client, identifier)
            books[identifier] = NamedBook(book_name(names, line), line.security, line.money, line.quoted_per)
    return replace(names, order_books=books) if named else names


async def resolve_trading_order(client: Queries, names: Names, name: str | bytes, account: bytes = b"") -> bytes:
    """Return the identifier of a trading order. A reference is looked for among the open orders of ``account``.

    Raises InvalidInput ``unknown_trading_order`` or ``ambiguous``.
    """
    if not isinstance(name, str) or is_full_id(name):
        return bytes(parse_scalar(Reference("order"), name, names))
    found: dict[bytes, str] = {}
    if is_prefix(name):
        found = {each.id: each.detail for each in (await client.identifiers("trading_order", name)).statement.lines}
    if account and name:
        lines = (await fetch_all_pages(partial(client.trading_orders, account))).statement.lines
        own = {line.order: f"with reference {name}" for line in lines if line.reference == name}
        # A reference such as 1001 often begins the identifier of somebody else's order.
        found = own if own and len(name) < 8 else found | own
    if not found and is_prefix(name):
        found = {each.id: each.detail for each in await past_identifiers(client, "trading_order", name) or ()}
    if len(found) > 1:
        raise ambiguous_prefix_error(name, "trading orders", list(found.items()))
    if not found:
        why = "no identifier that you may read begins with this text, and "
        why += (
            "no open order of the account has this reference" if account else "a search by reference needs the account"
        )
        hint = "'p2pledger book orders WHO' shows the open ones. Those that ended before yesterday need an index"
        raise InvalidInput(f"there is no trading order {name!r}", why=why, hint=hint, code="unknown_trading_order")
    return next(iter(found))


async def with_trading_fields(
    client: Queries, names: Names, operation: str, fields: Mapping[str, Any]
) -> dict[str, Any]:
    """Complete the fields of an order-book operation: resolve identifiers, and convert the quantity to smallest units.

    ``by`` defaults to the book's venue, or to the account of the order that is cancelled or replaced. A replacement
    keeps the terms that it does not give. Other operations keep their fields.
    """
    given = dict(fields)
    match operation.replace("-", "_"):
        case "set_book":
            return await _with_calendar(client, names, _with_split_timetable(given))
        case "set_book_phase" | "halt_book" if "book" in given:
            book = await resolve_book(client, names, given["book"])
            return {"by": book.venue, **given, "book": book.book}
        case "cancel_trading_order" if "order" in given:
            given["order"] = await _resolve_order_field(client, names, given, "order")
            if "by" not in given:
                given["by"] = (await client.trading_order(given["order"])).statement.account
        case "enter_trading_order":
            if given.get("replaces"):
                given = await _with_replaced_terms(client, names, given)
            if "book" in given:
                book = await resolve_book(client, names, given["book"])
                given["book"] = book.book
                if "quantity" in given:
                    given["quantity"] = f"{_quantity_to_units(given['quantity'], book)} units"
    return given


def _with_split_timetable(given: dict[str, Any]) -> dict[str, Any]:
    timetable = given.get("timetable")
    if isinstance(timetable, str) and re.match(r" *[0-9:]+ +[A-Za-z]", timetable):  # As 'book show' prints it.
        given["timetable"] = [entry.split() for entry in re.split("[,;]", timetable)]
    return given


async def _with_calendar(client: Queries, names: Names, given: dict[str, Any]) -> dict[str, Any]:
    """A book's first timetable follows the calendar of its security's register, and the calendar ends with it."""
    if given.get("timetable") is None or given.get("calendar") is not None or not {"venue", "symbol"} <= given.keys():
        return given
    if not given["timetable"]:
        return {**given, "calendar": ""}
    symbol = parse_scalar(Text("symbol", 1, MAX_SYMBOL_BYTES), given["symbol"], names)
    book = await _fetch_book_by_symbol(client, resolve_account(names, given["venue"]), symbol)
    if book.timetable if book else "security" not in given:
        return given
    security = book.security if book else parse_scalar(AssetName("security"), given["security"], names)
    return {**given, "calendar": (await client.view(DefaultCalendar, "default_calendar", security)).statement.name}


async def _resolve_order_field(client: Queries, names: Names, given: Mapping[str, Any], field: str) -> bytes:
    who = given.get("account") or given.get("by")
    identifier = await resolve_trading_order(client, names, given[field], resolve_account(names, who) if who else b"")
    if given[field] not in (identifier, identifier.hex()):
        names.echo(f"{given[field]} is trading order {identifier.hex()}")
    return identifier


async def _with_replaced_terms(client: Queries, names: Names, given: dict[str, Any]) -> dict[str, Any]:
    identifier = await _resolve_order_field(client, names, given, "replaces")
    old = (await client.trading_order(identifier)).statement
    kept = {name: getattr(old, name) for name in _INHERITED_ORDER_FIELDS if getattr(old, name)}
    if str(given.get("time_in_force")).lower() in ("ioc", "fok"):
        kept.pop("expires_ms", None)
    if given.get("by") and resolve_account(names, given["by"]) != old.account:
        kept["account"] = old.account
    return {"by": old.account, "book": old.book, **kept, **given, "replaces": identifier}


def _quantity_to_units(quantity: object, book: BookLine) -> int:
    try:
        return parse_amount(str(quantity), book.security_decimals, asset_text(book.security))
    except InvalidInput as error:
        error.where = "quantity"
        raise
