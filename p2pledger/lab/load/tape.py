"""A real tape: one-minute bars of the Deutsche Boerse Public Data Set (Xetra), expanded to single trades.

A bar says how many trades there were, their volume in all, and their lowest and highest price. Each becomes that many
trades, whose quantities add up exactly to the volume and whose prices lie between lowest and highest. Equal seeds give
equal trades. A few bars state fewer units than trades; a trade needs a unit, so such a bar gives one trade per unit,
and the omitted trades are counted and reported.

Money is kept to a thousandth of the currency, the tape's own precision, or to a ten-thousandth where a price has four
decimals: so every price times quantity is exact.
"""

from __future__ import annotations

import gzip
import random
import re
import zlib
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from p2pledger.engine.storage.files import read_bounded, read_stream
from p2pledger.lab.load.trades import Instrument, Trade, TradeSource, World
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import is_valid_isin
from p2pledger.primitives.text.parsers import MAX_TABLE_BYTES
from p2pledger.primitives.text.saved_text import decode_text
from p2pledger.primitives.text.typed_text import normalise_characters

_DECIMALS = 3
_MAX_DECIMALS = 4
_TEXTS = ("ISIN", "SecurityDesc", "Currency", "Date", "Time")
_PRICES = ("MinPrice", "MaxPrice")
_COUNTS = ("TradedVolume", "NumberOfTrades")


@dataclass(frozen=True, slots=True)
class Bar:
    """One security in one minute. Prices in thousandths of the currency, or as ``decimals`` says."""

    isin: str
    name: str
    currency: str
    time: str
    lowest: int
    highest: int
    volume: int
    trades: int
    decimals: int = _DECIMALS

    def to_decimals(self, decimals: int) -> Bar:
        """Return the same bar with its prices in smaller units."""
        more = 10 ** (decimals - self.decimals)
        return replace(self, lowest=self.lowest * more, highest=self.highest * more, decimals=decimals)


def read_bars(folder: Path) -> Iterator[Bar]:
    """Yield all bars of the *.csv.gz and *.csv files of a folder, in the order of file names and lines.

    The tables are read as people save them (``importing/saved_tables.py``). InvalidInput names the file and line of
    anything that is no bar.
    """
    from p2pledger.services.importing.saved_tables import Table  # It loads the whole importer.

    if not folder.is_dir():
        raise InvalidInput(f"there is no folder {folder}", hint="Give --trades the folder with the tape's files")
    files = tape_files(folder)
    if not files:
        raise InvalidInput(
            "the folder holds no tape", where=str(folder), why="expected *.csv or *.csv.gz", code="no_tape"
        )
    for path in files:
        table = Table(
            decode_text(_bytes_of(path), str(path), code="bad_tape"),
            str(path),
            (*_TEXTS, *_PRICES, *_COUNTS),
            decimals=_PRICES,
            wholes=_COUNTS,
            wrong="this is not a bar of the tape",
            code="bad_tape",
        )
        for line in table:
            try:
                yield _bar(line.cells)
            except ValueError as error:
                raise table.line_error(line.number, str(error)) from None


def tape_files(folder: Path) -> list[Path]:
    return sorted(path for path in folder.iterdir() if path.name.lower().endswith((".csv", ".csv.gz")))


def _bytes_of(path: Path) -> bytes:
    try:
        if not path.name.lower().endswith(".gz"):
            return read_bounded(path, MAX_TABLE_BYTES)
        with gzip.open(path) as file:
            return read_stream(file, str(path), MAX_TABLE_BYTES)
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise InvalidInput("the tape is damaged", where=str(path), why=str(error), code="bad_tape") from None
    except OSError as error:
        why = error.strerror or str(error)
        raise InvalidInput("the tape cannot be read", where=str(path), why=why, code="unreadable") from None


def _bar(cells: Mapping[str, str]) -> Bar:
    """Parse a row. Raises ValueError if it is not a bar."""
    isin, name, currency, date, time = (cells[column] for column in _TEXTS)
    isin, currency = normalise_characters(isin).upper(), normalise_characters(currency).upper()
    fractions = [cells[column].partition(".")[2] for column in _PRICES]
    decimals = max(_DECIMALS, *map(len, fractions))
    if decimals > _MAX_DECIMALS:
        raise ValueError(f"a price has more than {_MAX_DECIMALS} decimals")
    lowest, highest = (
        int(cells[column].partition(".")[0] + fraction.ljust(decimals, "0"))
        for column, fraction in zip(_PRICES, fractions, strict=True)
    )
    volume, trades = (int(cells[column]) for column in _COUNTS)
    bar = Bar(isin, name or isin, currency, f"{date} {time}", lowest, highest, volume, trades, decimals)
    if not is_valid_isin(isin):
        raise ValueError(f"{isin!r} is not an ISIN")
    if not re.fullmatch("[A-Z]{3}", currency):
        raise ValueError(f"{currency!r} is not a currency such as EUR")
    if not 0 < lowest <= highest or volume < 0 or trades < 0:
        raise ValueError(
            "the lowest price must be above 0 and at most the highest; volume and trades must not be negative"
        )
    return bar


def expand(bar: Bar, rng: random.Random) -> list[tuple[int, int]]:
    """Split a bar into trades, as (quantity, price per unit).

    Quantities are positive and add up to the bar's volume.
    """
    count = min(bar.trades, bar.volume)
    if count == 0:
        return []
    if bar.volume < 4 * count:
        # Few units each: cut the volume at distinct places.
        cuts = sorted(rng.sample(range(1, bar.volume), count - 1))
    else:
        # Cheaper, and as good, for long volumes: shares of random weights, each with one unit for certain.
        weights = [rng.random() for _ in range(count)]
        total, spare, running = sum(weights) or 1.0, bar.volume - count, 0.0
        cuts = []
        for i, weight in enumerate(weights[:-1]):
            running += weight
            cuts.append(i + 1 + min(spare, int(spare * running / total)))
    edges = [0, *cuts, bar.volume]
    return [(edges[i + 1] - edges[i], rng.randint(bar.lowest, bar.highest)) for i in range(count)]


def tape_source(
    folder: Path, *, brokers: tuple[str, ...], money_register: str, register: str, seed: int, limit: int
) -> TradeSource:
    """Return the tape's first ``limit`` trades, each between two brokers, in one register against bank money.

    InvalidInput for a tape in which nothing was traded.
    """
    bars, skipped = bars_of(folder, limit)
    decimals = max((bar.decimals for bar in bars), default=_DECIMALS)
    rng = random.Random(f"p2pledger tape {seed}")
    trades: list[Trade] = []
    names: dict[str, str] = {}
    volumes: Counter[str] = Counter()
    turnover: Counter[str] = Counter()
    for bar in bars:
        security, money = f"{bar.isin}@{register}", f"{bar.currency}@{money_register}"
        for quantity, price in expand(bar.to_decimals(decimals), rng)[: limit - len(trades)]:
            seller, buyer = rng.sample(brokers, 2)
            trades.append(Trade(len(trades), seller, buyer, security, security, quantity, money, quantity * price))
            names.setdefault(bar.isin, bar.name)
            volumes[security] += quantity
            turnover[money] += quantity * price
    if not trades:
        why = f"it has {len(bars):,} bars, and none of them a trade with a volume" if bars else "it has no rows"
        raise InvalidInput("nothing was traded on this tape", where=str(folder), why=why, code="no_trades")
    # Every broker could sell the whole volume and pay the whole turnover: no ordinary trade lacks its cover.
    opening = {**volumes, **turnover}
    world = World(
        brokers,
        tuple(Instrument(isin, name, (register,)) for isin, name in names.items()),
        tuple((money, decimals, money.partition("@")[0]) for money in turnover),
        opening,
    )
    description = f"{len(trades):,} trades of {len(names):,} securities from {len(bars):,} one-minute bars of {folder}"
    if skipped:
        description += f"; {skipped} trades without a unit left out"
    return TradeSource(world, iter(trades), len(trades), description)


def bars_of(folder: Path, limit: int) -> tuple[list[Bar], int]:
    """Return the bars that hold the first ``limit`` trades, and the number of trades omitted for lack of volume."""
    bars: list[Bar] = []
    count = skipped = 0
    for bar in read_bars(folder):
        bars.append(bar)
        count += min(bar.trades, bar.volume)
        skipped += max(0, bar.trades - bar.volume)
        if count >= limit:
            break
    return bars, skipped
