"""The anonymous trades of a book, and their bars for a price chart. Everybody may read them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby, islice
from struct import Struct
from typing import Any, Final, NamedTuple

from p2pledger.market.features.exchange.rows import BookRow
from p2pledger.market.history.execution_streams import tape_stream
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.reading.access import PAGE, NoView, Reading
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.executions import MAX_INTERVAL_S, Bar, BookBars, BookTrades, TapeLine, trade_id
from p2pledger.primitives.text.amounts import decimal_text
from p2pledger.primitives.text.prices import price_text

MAX_BAR_WORK: Final = 1_000_000
"""The limit on the work for one page of price bars, where reading one trade costs 1."""
_BLOCK_WORK: Final = 25
_INTERVALS_S: Final = (1, 5, 15, 60, 300, 900, 3_600, 14_400, 86_400, 604_800)
_CURSOR: Final = Struct(">QI")
"""The format of a page cursor: a height, and a position among that block's trades. The page has earlier trades."""


def book_trades(index: IndexReader, read: Reading, fields: Fields) -> BookTrades:
    """Return a page of a book's trades, the newest first."""
    tape, limit = _Tape(index, read, fields), fields.integer("limit", least=1, most=PAGE)
    trades: Iterator[tuple[Any, ...]] = (
        (height, time_ms, *trade) for height, time_ms, entries in tape.chunks(fields) for trade in reversed(entries)
    )
    page = list(islice(trades, limit + 1))
    lines = tuple(
        TapeLine(trade_id(height, trade), height, time_ms, tape.price(price), *tape.amounts(quantity, value), incoming)
        for height, time_ms, _, _, trade, quantity, price, value, incoming in page[:limit]
    )
    further = _CURSOR.pack(page[limit - 1][0], page[limit - 1][2]) if len(page) > limit else b""
    return BookTrades(tape.book, tape.row.symbol, lines, further)


class _Span(NamedTuple):
    """The price bar (open, high, low, close and totals) of one chunk of a block's trades."""

    time_ms: int
    open: int
    high: int
    low: int
    close: int
    volume: int
    turnover: int
    trades: int


def book_bars(index: IndexReader, read: Reading, fields: Fields) -> BookBars:
    """Return a page of a book's price bars, the newest first.

    If the interval is 0, the shortest standard interval is chosen at which all bars fit on the page.
    """
    tape, interval_s = _Tape(index, read, fields), fields.integer("interval_s", most=MAX_INTERVAL_S)
    limit, spans, work = fields.integer("limit", least=1, most=PAGE), list[_Span](), 0
    begins, further, is_cut = set[int](), b"", False
    for height, time_ms, entries in tape.chunks(fields):
        begins.add(time_ms // (1_000 * (interval_s or _INTERVALS_S[-1])))
        if len(begins) > limit or (is_cut := work >= MAX_BAR_WORK):
            further = _CURSOR.pack(height, entries[-1][0] + 1)
            break
        *_, quantities, prices, values, _ = zip(*entries, strict=True)
        ohlc = prices[0], max(prices), min(prices), prices[-1]
        spans.append(_Span(time_ms, *ohlc, sum(quantities), sum(values), len(entries)))
        work += _BLOCK_WORK + len(entries)
    interval_s = interval_s or next(
        each for each in _INTERVALS_S if len({span.time_ms // (1_000 * each) for span in spans}) <= limit
    )
    bars = []
    for number, group in groupby(spans, lambda span: span.time_ms // (1_000 * interval_s)):
        _, opens, highs, lows, closes, volumes, turnovers, counts = zip(*group, strict=True)
        first, high, low, last = map(tape.price, (opens[-1], max(highs), min(lows), closes[0]))
        volume, turnover = tape.amounts(sum(volumes), sum(turnovers))
        bars.append(Bar(1_000 * interval_s * number, first, high, low, last, volume, turnover, sum(counts)))
    return BookBars(tape.book, tape.row.symbol, interval_s, tuple(bars), is_cut, further)


class _Tape:
    def __init__(self, index: IndexReader, read: Reading, fields: Fields) -> None:
        self._index, self._read, self.book = index, read, fields.binary("book", 32)
        row = read.books.row(BookRow, BookRow.key(self.book))
        if row is None:
            raise NoView("unknown_book", f"there is no book {self.book.hex()[:16]}")
        self.row, self._decimals = row, (read.decimals(row.security), read.decimals(row.money))

    def chunks(self, fields: Fields) -> Iterator[tuple[int, int, Sequence[Any]]]:
        """Return the book's trades before the cursor that is read from ``fields``, in chunks, the newest first."""
        cursor, end = fields.binary("after", most=_CURSOR.size), (self._read.block.height + 1, 0)
        if len(cursor) not in (0, _CURSOR.size):
            raise NoView("bad_arguments", "'after' must be the value of 'next' from an earlier page")
        height, place = min(_CURSOR.unpack(cursor), end) if cursor else end
        return self._index.streamed_before(tape_stream(self.book, self.row), height, place)

    def price(self, price: int) -> str:
        return price_text(price, self.row.tick)

    def amounts(self, quantity: int, value: int) -> tuple[str, str]:
        units, money = map(decimal_text, (quantity, value), self._decimals, strict=False)
        return units, money
