"""p2pledger book executions and trades: read the history of trading orders and books from an index."""

from __future__ import annotations

from dataclasses import replace
from operator import attrgetter
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import Common, CsvOption
from p2pledger.cli.output import command, counted, echo, list_command, one_format, print_csv, print_list, short_id
from p2pledger.cli.shared.views import Query, ReaderOption, emit_response, time_text
from p2pledger.cli.trading.book import BookArgument

if TYPE_CHECKING:
    from collections.abc import Sequence

    from p2pledger.client.api.features.executions import Execution
    from p2pledger.client.api.reading.index import Earlier
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.executions import BookTrades


@command
def executions(
    who: Annotated[str, typer.Argument(metavar="WHO", help="An account; or a venue, for all orders in its books.")],
    after: Annotated[
        str, typer.Option("--after", metavar="PLACE", help="Start after a cursor, a height, or 'now'.")
    ] = "",
    follow: Annotated[bool, typer.Option("--follow", help="Wait for new ones, and print them as JSON or CSV.")] = False,
    reader: ReaderOption = "",
    *,
    common: Common,
    as_csv: CsvOption = False,
) -> None:
    """List the acceptances, fills and ends of an account's trading orders. Needs an index.

    With --json or --follow, each is one JSON object a line. To resume without a gap or a duplicate, give the last
    "cursor" to --after.

    \b
    Examples: p2pledger book executions broker-1
              p2pledger book executions VENUE-A --after now --follow
    """
    import json
    from dataclasses import fields
    from decimal import Decimal

    import trio

    from p2pledger.cli.holdings.follow import plain_event
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.features.executions import Execution
    from p2pledger.client.api.ledger import Ledger

    form, remote = one_format(common.as_json, as_csv), RemoteNetwork(common.directory)
    titles = ["time", *(each.name for each in fields(Execution))]

    def row(each: Execution) -> list[str | Decimal]:
        texts = plain_event(each) | {"time": f"{each.time:%Y-%m-%d %H:%M:%S}"}
        values = ((getattr(each, name), texts[name]) for name in titles)
        return [Decimal(value) if type(value) in (int, Decimal) else str(text or "") for value, text in values]

    async def run() -> None:
        async with remote.connect(reader or remote.member_if_local(who), common.node) as client:
            stream = Ledger(client, ()).executions(who, after=after, until=None if follow else "now")
            if as_csv:
                print_csv(titles, ())
            count = 0
            while page := await stream.page():
                count += len(page)
                if as_csv:
                    print_csv((), map(row, page))
                elif common.as_json or follow:
                    print(*(json.dumps(plain_event(each), ensure_ascii=False) for each in page), sep="\n", flush=True)
                else:
                    _print_executions(page)
            if form == "table":
                echo(counted(count, "execution"))

    trio.run(run)


def _print_executions(page: Sequence[Execution]) -> None:
    def note(each: Execution) -> str:
        if each.trade_id:
            return f"trade {each.trade_id} with {each.counterparty}, {each.liquidity}"
        if each.replaces:
            return f"replaces {each.replaced_reference or short_id(each.replaces)}"
        return ": ".join(filter(None, (each.reason, each.rule))) or (
            each.cancelled_by and f"by the {each.cancelled_by}"
        )

    print_list(
        page,
        ("time", lambda each: time_text(each.time_ms)),
        ("book", lambda each: f"{each.symbol}@{each.venue}"),
        ("account", lambda each: each.account),
        ("order", lambda each: each.reference or short_id(each.order)),
        ("event", lambda each: each.kind),
        ("side", lambda each: each.side.name.lower()),
        (">quantity", lambda each: f"{each.fill_quantity if each.trade_id else each.quantity:,f}"),
        (">price", lambda each: f"{each.fill_price if each.trade_id else each.price:,f}"),
        (">open", lambda each: f"{each.remaining:,f}"),
        ("note", note),
    )


@list_command
def trades(
    book: BookArgument,
    bars: Annotated[
        str, typer.Option("--bars", metavar="INTERVAL", help="Print bars of this length, such as 1m or 1d; or 'auto'.")
    ] = "",
    limit: Annotated[int, typer.Option("--limit", min=1, help="The number of trades, or of bars (up to 1,000).")] = 50,
    *,
    query: Query,
) -> None:
    """List a book's latest trades without their parties, or their open, high, low and close. Needs an index.

    \b
    Examples: p2pledger book trades BOND@VENUE-A
              p2pledger book trades BOND@VENUE-A --bars 5m --csv
    """
    from contextlib import nullcontext

    from p2pledger.client.api.preparing.book_names import resolve_book
    from p2pledger.client.api.reading.index import Earlier
    from p2pledger.client.api.reading.retired import open_history

    interval_s = _interval_s(bars, limit) if bars else None

    async def fetch(client: Queries, names: Names) -> Viewed[Any]:
        identifier = (await resolve_book(client, names, book)).book
        is_past = isinstance(client, Earlier)
        height = 0 if is_past else await client.final_height()
        async with nullcontext(client) if is_past else open_history(client, height) as past:
            assert isinstance(past, Earlier)
            answer: Viewed[Any] = await (
                _latest_trades(past, identifier, limit)
                if interval_s is None
                else past.book_bars(identifier, interval_s=interval_s, limit=limit)
            )
        return answer if is_past else replace(answer, time_ms=0)  # A time would mark it as a retired record.

    answer, _ = query.read(fetch)
    if query.as_json:
        emit_response("book_bars" if bars else "book_trades", answer)
        return
    lines = answer.statement.lines
    words = ">open >high >low >close >volume >turnover >trades" if bars else "trade_id >price >quantity >value incoming"
    columns = [(word.replace("_", " "), attrgetter(word.lstrip(">"))) for word in words.split()]
    print_list(reversed(lines), ("time", lambda line: time_text(line.time_ms)), *columns, is_quiet=True)
    echo(f"{counted(len(lines), 'bar' if bars else 'trade')} up to height {answer.height}")


def _interval_s(text: str, limit: int) -> int:
    import re

    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.responses.executions import MAX_INTERVAL_S

    if limit > 1_000:
        raise InvalidInput("--limit must be at most 1,000 with --bars", hint="Choose a longer interval", code="usage")
    found = re.fullmatch("([0-9]{1,8})([smhd])", text)
    seconds = int(found[1]) * {"s": 1, "m": 60, "h": 3_600, "d": 86_400}[found[2]] if found else 0
    if text != "auto" and not 0 < seconds <= MAX_INTERVAL_S:
        hint = "Give 30s, 5m, 1h or 1d, up to 366d; or auto"
        raise InvalidInput(f"{text!r} is not an interval", hint=hint, code="usage")
    return seconds


async def _latest_trades(past: Earlier, book: bytes, limit: int) -> Viewed[BookTrades]:
    answer = await past.book_trades(book, limit=min(limit, 1_000))
    page, lines = answer.statement, list(answer.statement.lines)
    while page.next and len(lines) < limit:
        page = (await past.book_trades(book, limit=min(limit - len(lines), 1_000), after=page.next)).statement
        lines += page.lines
    return replace(answer, statement=replace(page, lines=tuple(lines)))
