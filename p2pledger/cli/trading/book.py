"""p2pledger book list, show, orders, order and members: read order books and trading orders."""

from __future__ import annotations

from decimal import Decimal
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import counted, echo, list_command, print_list, short_id, table, wants_csv
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import Query, emit_response, time_text, who_text

if TYPE_CHECKING:
    from collections.abc import Sequence

    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.trading import BookDepth, BookLine, TradingOrderLine, TradingOrders

BookArgument = Annotated[str, typer.Argument(metavar="BOOK", help="SYMBOL@VENUE, or a symbol that only one venue has.")]
OrderArgument = Annotated[
    str, typer.Argument(metavar="ORDER", help="The first digits of its identifier; with --by also its own reference.")
]
_LevelsOption = Annotated[int, typer.Option("--levels", min=1, max=1_000, help="The price levels of each side.")]


def _number(text: str) -> str:
    return text and f"{Decimal(text):,f}"


def _phase(line: BookLine) -> str:
    return line.phase + ", halted" * line.is_halted + ", uncrossing" * line.is_uncrossing


@list_command
def books(
    symbol: Annotated[str, typer.Argument(metavar="[SYMBOL]", help="Only this symbol.", show_default=False)] = "",
    venue: Annotated[str, typer.Option("--venue", metavar="PARTY", help="Only this venue's books.")] = "",
    security: Annotated[str, typer.Option("--security", metavar="ASSET", help="Only books of this security.")] = "",
    *,
    query: Query,
) -> None:
    """List the order books, with their phases and best prices.

    \b
    Example: p2pledger book list --venue VENUE-A
    """
    from p2pledger.client.api.preparing.book_names import book_name, fetch_books
    from p2pledger.primitives.names import asset_text

    answer, names = query.read(lambda client, names: fetch_books(client, names, venue, security, symbol))
    if query.as_json:
        emit_response("books", answer)
        return
    print_list(
        answer.statement.lines,
        ("book", lambda line: book_name(names, line)),
        ("security", lambda line: names.asset_label(line.security)),
        ("money", lambda line: asset_text(line.money)),
        ("phase", _phase),
        (">bid", lambda line: _number(line.ticker.best_bid)),
        (">ask", lambda line: _number(line.ticker.best_ask)),
        (">last", lambda line: _number(line.ticker.last_price)),
        (">volume", lambda line: _number(line.ticker.volume)),
        ("+>turnover", lambda line: line.ticker.turnover),
        ("+>tick", lambda line: line.tick),
        ("+>lot", lambda line: line.lot),
        ("+id", lambda line: line.book.hex()),
        is_quiet=True,
    )
    echo(f"{counted(len(answer.statement.lines), 'book')} at height {answer.height}")


@list_command
def show(book: BookArgument, levels: _LevelsOption = 10, *, query: Query) -> None:
    """Show a book's terms, phase, ticker and depth, and in a call its indicative price. --csv gives the depth.

    \b
    Example: p2pledger book show BOND@VENUE-A --levels 5
    """
    from itertools import zip_longest

    from p2pledger.client.api.preparing.book_names import resolve_book
    from p2pledger.primitives.responses.trading import LevelLine

    async def fetch(client: Queries, names: Names) -> Viewed[BookDepth]:
        return await client.book((await resolve_book(client, names, book)).book, levels=levels)

    answer, names = query.read(fetch)
    if query.as_json:
        emit_response("book", answer)
        return
    found = answer.statement
    _print_facts(_facts(found, names))
    print()
    print_list(
        zip_longest(found.bids, found.asks, fillvalue=LevelLine("", "", 0)),
        (">bids", lambda pair: pair[0].count or ""),
        (">bid quantity", lambda pair: _number(pair[0].quantity)),
        (">bid", lambda pair: _number(pair[0].price)),
        (">ask", lambda pair: _number(pair[1].price)),
        (">ask quantity", lambda pair: _number(pair[1].quantity)),
        (">asks", lambda pair: pair[1].count or ""),
        is_quiet=True,
    )
    echo(f"{'' if found.bids or found.asks else 'no open orders '}at height {answer.height}")


def _print_facts(facts: Sequence[tuple[str, str]]) -> None:
    first, *others = (each for each in facts if each[1])
    print(table(first, others))


def _facts(found: BookDepth, names: Names) -> list[tuple[str, str]]:
    from p2pledger.client.api.preparing.book_names import book_name
    from p2pledger.primitives.names import asset_text

    line, ticker, auction = found.line, found.line.ticker, found.indicative
    terms = [f"tick {line.tick}", f"lot {line.lot}", line.buy_lot and f"buy lot {line.buy_lot}"]
    terms += [f"quoted per {line.quoted_per:,}" * (line.quoted_per > 1), f"auction rule {line.auction_rule}"]
    limits = line.price_limit and f", limits {_number(line.lowest)} to {_number(line.highest)} ({line.price_limit})"
    prices = {"first": ticker.first_price, "high": ticker.high_price, "low": ticker.low_price}
    indicative = "" if auction is None else "nothing crosses"
    if auction is not None and auction.price:
        indicative = f"{_number(auction.volume)} at {_number(auction.price)}"
        indicative += auction.surplus_side and f", {auction.surplus_side} surplus {_number(auction.surplus)}"
        indicative += ", before invalid orders are excluded" * (auction.basis == "levels")
    timetable = ", ".join(f"{each.time} {each.phase}" for each in line.timetable)
    return [
        ("book", f"{book_name(names, line)}: {asset_text(line.security)} for {asset_text(line.money)}"),
        ("phase", _phase(line) + (line.halt_reason and f": {line.halt_reason}")),
        ("terms", ", ".join(filter(None, (*terms, "members only" * line.members_only)))),
        ("timetable", timetable and f"{timetable} ({line.calendar or 'UTC'}); next {time_text(line.next_phase_ms)}"),
        ("reference", _number(line.reference_price) + limits),
        ("trades", f"{ticker.trades:,}, volume {_number(ticker.volume)}, turnover {_number(ticker.turnover)}"),
        (
            "last",
            ticker.last_price
            and ", ".join(
                [_number(ticker.last_price), *(f"{name} {_number(price)}" for name, price in prices.items())]
            ),
        ),
        ("open", f"{_number(ticker.bid_total)} bid, {_number(ticker.ask_total)} offered"),
        ("indicative", indicative),
    ]


@list_command
def orders(
    who: Annotated[str, typer.Argument(metavar="[WHO]", help="A party or an account.", show_default=False)] = "",
    book: Annotated[
        str, typer.Option("--book", metavar="BOOK", help="Only this book; without WHO all its orders, for its venue.")
    ] = "",
    *,
    query: Query,
) -> None:
    """List open trading orders: a party's, or all in a book by priority. For regulatory orders, see 'account orders'.

    \b
    Example: p2pledger book orders broker-1
    """
    from p2pledger.client.api.preparing.book_names import fetch_trading_orders

    async def fetch(client: Queries, names: Names) -> Viewed[TradingOrders]:
        return await fetch_trading_orders(client, names, who, book)

    answer, names = query.read(fetch)
    if query.as_json:
        emit_response("trading_orders", answer)
        return
    _print_orders(answer.statement.lines, names)
    echo(f"{counted(len(answer.statement.lines), 'open trading order')} at height {answer.height}")


def _print_orders(lines: Sequence[TradingOrderLine], names: Names) -> None:
    from p2pledger.client.api.preparing.book_names import book_name

    print_list(
        lines,
        ("order", lambda line: short_id(line.order)),
        ("book", lambda line: book_name(names, line)),
        ("account", lambda line: who_text(names, line.account)),
        ("side", lambda line: line.side),
        (">price", lambda line: _number(line.price)),
        (">quantity", lambda line: _number(line.quantity)),
        (">filled", lambda line: _number(line.filled)),
        ("+>value", lambda line: line.value),
        ("in force", lambda line: line.time_in_force),
        ("reference", lambda line: line.reference),
        ("+entered", lambda line: time_text(line.entered_ms)),
        ("expires", lambda line: time_text(line.expires_ms)),
        ("+status", lambda line: line.status),
        ("+reason", lambda line: line.reason),
        ("+rule", lambda line: line.rule),
        is_quiet=True,
    )


def progress_text(line: TradingOrderLine) -> str:
    """Format a trading order's progress, such as ``open: 40 of 100 filled for 3,980.00 CNY@ICBC``."""
    from p2pledger.primitives.names import asset_text

    why = ": ".join(filter(None, (line.reason, line.rule)))
    value = f" for {_number(line.value)} {asset_text(line.money)}" if Decimal(line.filled) else ""
    return f"{line.status}{why and f' ({why})'}: {_number(line.filled)} of {_number(line.quantity)} filled{value}"


@list_command
def order(
    order: OrderArgument,
    by: Annotated[str, typer.Option("--by", metavar="WHO", help="The party whose open order has that reference.")] = "",
    *,
    query: Query,
) -> None:
    """Show a trading order. One that ended before yesterday (UTC) needs an index."""
    from p2pledger.client.api.preparing.book_names import book_name, resolve_trading_order

    async def fetch(client: Queries, names: Names) -> Viewed[TradingOrderLine]:
        account = account_named_by(names, by) if by else b""
        return await client.trading_order(await resolve_trading_order(client, names, order, account))

    answer, names = query.read(fetch)
    line = answer.statement
    if query.as_json:
        emit_response("trading_order", answer)
    elif wants_csv():
        _print_orders([line], names)
    else:
        _print_facts(
            [
                ("trading order", line.order.hex()),
                ("book", book_name(names, line)),
                ("account", who_text(names, line.account) + ", signed by the venue" * line.is_by_venue),
                ("terms", f"{line.side} {_number(line.quantity)} at {_number(line.price)}, {line.time_in_force}"),
                ("status", progress_text(line)),
                ("reference", line.reference),
                ("replaces", line.replaces.hex()),
                ("entered", time_text(line.entered_ms)),
                ("expires", time_text(line.expires_ms)),
                ("ended", time_text(line.finished_ms)),
            ]
        )


@list_command
def members(venue: Annotated[str, typer.Argument(metavar="VENUE", help="The venue.")], query: Query) -> None:
    """List the parties that a venue has admitted to its books for members."""
    from p2pledger.client.api.reading.paging import fetch_all_pages

    answer, names = query.read(
        lambda client, names: fetch_all_pages(partial(client.traders, account_named_by(names, venue)))
    )
    if query.as_json:
        emit_response("traders", answer)
        return
    print_list(sorted(who_text(names, each) for each in answer.statement.lines), ("member", str), is_quiet=True)
    echo(f"{counted(len(answer.statement.lines), 'member')} at height {answer.height}")
