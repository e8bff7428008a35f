"""Reads a firm's trades, and compares their terms with those of rows."""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from typing import Final

from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.reading.retired import INDEX_UNAVAILABLE_CODES, open_history
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.market.bookings import DealTerms, trade_terms
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import Instruct, Leg
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.bookings import FirmTradeLine
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.services.importing.booking import ImportedTrade
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.staging import Row, Staging

UNREADABLE: Final = ("not_entitled",)
UNAVAILABLE: Final = (*UNREADABLE, "unknown_account")  # A dry run does not register its new parties.


class ByTerms[T]:
    """Lists of trades by their terms."""

    def __init__(self) -> None:
        self.lists: dict[DealTerms, list[T]] = {}
        self._amounts: defaultdict[bytes, list[int]] = defaultdict(list)

    def add(self, terms: DealTerms, trade: T) -> None:
        if terms not in self.lists:
            insort(self._amounts[terms.digest], terms.cash)
        self.lists.setdefault(terms, []).append(trade)

    def within(self, terms: DealTerms, tolerance: int) -> Iterator[list[T]]:
        """Yield the non-empty lists whose cash differs by at most ``tolerance``, the nearest first."""
        amounts = self._amounts.get(terms.digest, [])
        near = amounts[bisect_left(amounts, terms.cash - tolerance) : bisect_right(amounts, terms.cash + tolerance)]
        for cash in sorted(near, key=lambda each: abs(each - terms.cash)):
            if trades := self.lists[DealTerms(terms.digest, cash)]:
                yield trades

    def equal_to(self, market: Market, trade: ImportedTrade) -> Iterator[T]:
        for trades in self.within(terms_of(market, trade), tolerance_of(market, trade)):
            yield from trades


def _terms(market: Market, trade_day: int, settle_day: int, legs: list[Leg]) -> DealTerms:
    moneys = {x.asset for x in legs if x.asset in market.assets and market.assets[x.asset].kind == AssetKind.MONEY}
    return trade_terms(trade_day, settle_day, legs, moneys)


def terms_of(market: Market, trade: ImportedTrade | Instruct) -> DealTerms:
    legs = [Leg(market.firm(leg.giver), market.firm(leg.taker), leg.asset, leg.amount) for leg in trade.legs]
    return _terms(market, trade.trade_day, trade.settle_day, legs)


def terms_by_counterparty(market: Market, firm: bytes, line: FirmTradeLine) -> Iterator[tuple[bytes, DealTerms]]:
    for other in {each for leg in line.legs for each in (leg.giver, leg.taker)} - {firm}:
        legs = [Leg(x.giver, x.taker, x.asset, x.amount) for x in line.legs if other in (x.giver, x.taker)]
        yield other, _terms(market, line.trade_day, line.settle_day, legs)


def tolerance_of(market: Market, trade: ImportedTrade) -> int:
    if trade.tolerance is not None:
        return trade.tolerance
    calendar = market.calendars[trade.calendar] if trade.calendar else market.register_calendar(trade.asset)
    return next((each.amount for each in calendar.cash_tolerances if each.asset == trade.money), 0)


def may_have_had_terms(market: Market, line: FirmTradeLine, trade: ImportedTrade) -> bool:
    """Return whether a row agrees with all that is known of a trade whose agreed legs are lost."""
    if (line.trade_day, line.settle_day) != (trade.trade_day, trade.settle_day):
        return False
    seller, buyer = market.firm(trade.seller), market.firm(trade.buyer)
    assets = [x.asset for x in line.legs if (x.giver, x.taker) == (seller, buyer)]
    paid = sum(x.amount for x in line.legs if (x.giver, x.taker, x.asset) == (buyer, seller, trade.money))
    has_delivery = bool(assets) if line.has_other_assets else trade.asset in assets
    return has_delivery and (line.has_other_amounts or abs(paid - trade.amount) <= tolerance_of(market, trade))


def name_of(line: FirmTradeLine) -> str:
    return escape_invisible(line.reference or line.own_reference) or line.id.hex()[:16]


def refuse_repeat(staging: Staging, row: Row, trade: ImportedTrade, cause: str) -> None:
    staging.fail(row, "", f"{cause}. For a further trade, give --separate {trade.reference}")


async def fetch_trades(
    queries: Queries,
    firm: bytes,
    days: Collection[int],
    is_wanted: Callable[[FirmTradeLine], bool],
    *,
    all: bool = True,
) -> dict[bytes, FirmTradeLine]:
    """Return a firm's trades of some trade dates, without their parts."""
    lines, pieces, after = dict[bytes, FirmTradeLine](), set[bytes](), b""
    ask = partial(queries.firm_trades, firm, min(days), max(days), all=all)
    while True:
        page = (await ask(after=after)).statement
        for line in page.lines:
            pieces.update(part_id(x, at + 1) for x in (line.id, line.trade) for at in range(line.piece_count))
            if line.trade_day in days and is_wanted(line):
                lines[line.id] = line
        if not (after := page.next):
            return {key: line for key, line in lines.items() if key not in pieces}


async def fetch_earlier_trades(
    client: Client, firm: bytes, days: Collection[int], is_wanted: Callable[[FirmTradeLine], bool], ends: Iterable[int]
) -> dict[bytes, FirmTradeLine]:
    """Like ``fetch_trades``, for the matched trades that the ledger had at the end of any of the days ``ends``."""
    lines, heights = dict[bytes, FirmTradeLine](), set[int]()
    try:
        async with open_history(client, 0) as past:
            for day in ends:
                past.of = await past.resolve_moment(f"{day_text(day)}T23:59:59+00:00")
                if past.of.height in heights:
                    continue
                heights.add(past.of.height)
                try:
                    found = await fetch_trades(past, firm, days, is_wanted)
                except RequestFailed as error:
                    if error.code != "unknown_account":
                        raise
                    continue  # The firm was registered later.
                for key, line in found.items():
                    if line.status != "unmatched":
                        lines.setdefault(key, line)
    except RequestFailed as error:  # Without an index, ``check_new`` refuses the rows of retired days.
        if error.code not in (*INDEX_UNAVAILABLE_CODES, *UNREADABLE):
            raise
    return lines


def retired_days(settle_day: int, retired_day: int) -> range:
    """Return the UTC days on which a retired trade with this settlement date may have settled.

    Retention lasts at least a day, so the trade was still on the ledger when that day ended.
    """
    return range(settle_day - 1, retired_day + 1)
