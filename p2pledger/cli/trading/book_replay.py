"""p2pledger book replay: runs a file of trading orders through the ledger's rules, and prints the trades."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.options import CsvOption, JsonOption
from p2pledger.cli.output import ExitCode, command, counted, echo, emit, one_format, table
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.csv_writer import compact_csv

if TYPE_CHECKING:
    from p2pledger.lab.book_replay.files import Row
    from p2pledger.lab.book_replay.run import Replayed, Terms

_TRADES: Final = ("row", "buy_order", "sell_order", "price", "quantity")
_INDICATIVE: Final = ("after_row", "price", "volume", "buy_surplus")
_DEPTH: Final = ("after_row", "trades", "bid_total", "ask_total", "bids", "asks")
_ROWS_HELP: Final = "rows such as 139,200-210, or a CSV file with a column after_row"
_PROGRESS_EVERY_S: Final = 5.0


@command
def replay(
    orders: Annotated[Path, typer.Argument(metavar="ORDERS", help="A CSV file of orders.")],
    auction: Annotated[str, typer.Option("--auction", metavar="shanghai|xetra", help="The price rule.")] = "shanghai",
    tick: Annotated[str, typer.Option("--tick", metavar="PRICE", help="Every price is a multiple of it.")] = "0.01",
    lot: Annotated[str, typer.Option("--lot", metavar="QUANTITY", help="Every quantity is a multiple of it.")] = "1",
    buy_lot: Annotated[str, typer.Option("--buy-lot", metavar="QUANTITY", help="A larger lot for bids.")] = "",
    reference: Annotated[str, typer.Option("--reference", metavar="PRICE", help="The previous close.")] = "",
    price_limit: Annotated[
        str, typer.Option("--price-limit", metavar="RATE", help="The range around the reference, such as 10%.")
    ] = "",
    indicative: Annotated[
        Path | None, typer.Option("--indicative", metavar="FILE", help="Write indicative prices to this file.")
    ] = None,
    indicative_after: Annotated[
        str, typer.Option("--indicative-after", metavar="ROWS", help=f"After {_ROWS_HELP}; else at each call's end.")
    ] = "",
    depth: Annotated[Path | None, typer.Option("--depth", metavar="FILE", help="Write the depth to this file.")] = None,
    depth_after: Annotated[
        str, typer.Option("--depth-after", metavar="ROWS", help=f"After {_ROWS_HELP}; else after the last row.")
    ] = "",
    levels: Annotated[int, typer.Option("--levels", min=1, max=1_000, help="The levels of each side in --depth.")] = 10,
    validators: Annotated[
        int, typer.Option("--validators", min=0, max=40, help="Run on a temporary cluster; 0 needs no network.")
    ] = 0,
    as_json: JsonOption = False,
    as_csv: CsvOption = False,
) -> None:
    """Run a file of orders through the ledger's rules on a new, empty book, and print the trades.

    The file has the columns action (new, cancel, call or uncross), order, side, price and quantity, and may have row
    and time_in_force. Rows that the ledger refuses are reported with the reason, and the replay goes on;
    the exit code is then 1.

    \b
    Example: p2pledger book replay orders.csv --auction shanghai --tick 0.01 --reference 1795.00 --csv
    """
    from functools import partial

    import trio

    from p2pledger.engine.storage.files import write_output
    from p2pledger.lab.book_replay import files, run

    form = one_format(as_json, as_csv)
    terms = _terms(auction, tick, lot, buy_lot, reference, price_limit)
    for name, path, after in ("indicative", indicative, indicative_after), ("depth", depth, depth_after):
        if after and path is None:
            raise InvalidInput(f"--{name}-after needs --{name}", hint="Name the file to write", code="usage")
    _check_outputs([indicative, depth], [orders, Path(indicative_after), Path(depth_after)])
    read = files.read_orders(orders)
    rows = read.rows
    if read.unused_columns:
        echo(f"not used: {counted(len(read.unused_columns), 'column')} ({', '.join(map(repr, read.unused_columns))})")
    priced = _rows_in_calls(rows, indicative_after) if indicative else []
    shown = (files.rows_named(depth_after, rows) if depth_after else [rows[-1].number]) if depth else []
    options = {"stops": {*priced, *shown}, "levels": levels, "validators": validators, "progress": _progress(len(rows))}
    result = trio.run(partial(run.replay, rows, terms, **options))  # type: ignore[arg-type]
    if indicative:
        write_output(indicative, compact_csv(_INDICATIVE, _indicative_rows(result, priced)).encode())
    if depth:
        write_output(depth, compact_csv(_DEPTH, _depth_rows(result, shown)).encode())
    _print_trades(result, terms, form, len(rows))
    _report(result, rows, validators)


def _terms(auction: str, tick: str, lot: str, buy_lot: str, reference: str, price_limit: str) -> Terms:
    from p2pledger.lab.book_replay.run import Terms
    from p2pledger.primitives.market.trading import SetBook
    from p2pledger.primitives.notation.values import Names, parse_scalar
    from p2pledger.primitives.text.amounts import parse_amount

    form = {field.name: field for field in SetBook.form}
    texts = {
        "tick": tick,
        "auction_rule": auction,
        "reference_price": reference or "0",
        "price_limit": price_limit or "0%",
    }
    values = {name: parse_scalar(form[name], text, Names(echo=echo)) for name, text in texts.items()}
    for name, text in ("lot", lot), ("buy_lot", buy_lot or "0"):
        values[name] = amount_of(parse_amount(text, 8, f"--{name.replace('_', '-')}"), 8)
    return Terms(**values)


def _check_outputs(outputs: Sequence[Path | None], inputs: Sequence[Path]) -> None:
    """Raise InvalidInput if an output file cannot be written, or would overwrite an input or another output."""
    import os

    taken = [os.path.realpath(each) for each in inputs]
    for path in filter(None, outputs):
        if os.path.realpath(path) in taken:
            hint = "Name another file to write"
            raise InvalidInput(
                "this file is already an input or output of the replay", where=str(path), hint=hint, code="usage"
            )
        if path.is_dir() or not os.access(path if path.exists() else path.parent, os.W_OK):
            raise InvalidInput("this file cannot be written", where=str(path), code="usage")
        taken.append(os.path.realpath(path))


def _rows_in_calls(rows: Sequence[Row], text: str) -> list[int]:
    """Return the named rows, which must lie in calls; or else the last row of each call."""
    from p2pledger.lab.book_replay.files import rows_named

    calls: list[list[int]] = []
    is_call = False
    for row in rows:
        is_call = row.action == "call" or (is_call and row.action != "uncross")
        if row.action == "call":
            calls.append([])
        if is_call:
            calls[-1].append(row.number)
    named = rows_named(text, rows) if text else [call[-1] for call in calls]
    if outside := set(named).difference(*calls):
        raise InvalidInput(
            f"no call auction is in progress after row {min(outside)}", where="--indicative-after", code="usage"
        )
    return named


def _progress(total: int) -> Callable[[int], None]:
    next_s = time.monotonic() + _PROGRESS_EVERY_S

    def report(done: int) -> None:
        nonlocal next_s
        if sys.stderr.isatty() and time.monotonic() >= next_s:
            next_s = time.monotonic() + _PROGRESS_EVERY_S
            echo(f"{done:,} of {total:,} rows")

    return report


def _quantity(number: str | Decimal) -> str:
    return f"{Decimal(number).normalize(EXACT):f}"


def _indicative_rows(result: Replayed, numbers: Sequence[int]) -> Iterator[tuple[object, ...]]:
    for number in numbers:
        found = result.books[number].indicative
        assert found is not None, "a book in a call has no indicative line"
        surplus = "-" * (found.surplus_side == "sell") + _quantity(found.surplus)
        yield number, Decimal(found.price) if found.price else None, Decimal(_quantity(found.volume)), Decimal(surplus)


def _depth_rows(result: Replayed, numbers: Sequence[int]) -> Iterator[tuple[object, ...]]:
    for number in numbers:
        book = result.books[number]
        ticker = book.line.ticker
        sides = (
            " ".join(f"{_quantity(each.quantity)}@{each.price}" for each in side) for side in (book.bids, book.asks)
        )
        totals = (Decimal(_quantity(each)) for each in (ticker.bid_total, ticker.ask_total))
        yield number, ticker.trades, *totals, *sides


def _print_trades(result: Replayed, terms: Terms, form: str, count: int) -> None:
    from p2pledger.primitives.text.prices import PRICE_DECIMALS, price_text

    trades = [
        (
            x.row,
            x.buy_order,
            x.sell_order,
            price_text(int(x.price.scaleb(PRICE_DECIMALS, EXACT)), terms.tick),
            _quantity(x.quantity),
        )
        for x in result.trades
    ]
    if form == "json":
        values: dict[str, Any] = {"rows": count, "trades": [dict(zip(_TRADES, each, strict=True)) for each in trades]}
        values |= {"refused": list(map(asdict, result.refused)), "differences": list(map(asdict, result.differences))}
        emit("p2pledger.book_replay/1", {**values, "findings": result.findings})
    elif form == "csv":
        sys.stdout.reconfigure(encoding="utf-8")  # type: ignore[union-attr]
        sys.stdout.write(compact_csv(_TRADES, [(*each[:3], *map(Decimal, each[3:])) for each in trades]))
    elif trades:
        print(table(_TRADES, trades, right=("row", "price", "quantity")))


def _report(result: Replayed, rows: Sequence[Row], validators: int) -> None:
    for each in sorted((*result.refused, *result.differences), key=lambda each: each.row):
        verdict = (
            each.rule if each.reason == "other_rest" else f"refused: {each.reason}{each.rule and f' ({each.rule})'}"
        )
        echo(f"row {each.row}, {each.action} {each.order}: {verdict}")
    if result.books[rows[-1].number].indicative is not None:
        echo("the file ends in a call, whose auction has not run")
    for finding in result.findings:
        echo(f"error: {finding}")
    where = f" on {counted(validators, 'validator')}" if validators else ""
    counts = f"{counted(len(rows), 'row')}, {len(result.refused):,} refused, {counted(len(result.trades), 'trade')}"
    echo(f"{counts}{where}; the accounts {'do not ' * bool(result.findings)}balance")
    # A killed fill-or-kill order is a result like any other, and no disagreement with the file.
    if result.findings or result.differences or any(each.reason != "not_filled" for each in result.refused):
        raise SystemExit(ExitCode.FAILED)
