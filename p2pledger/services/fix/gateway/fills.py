"""The fields of a fill: its amounts, its parties, its dates and its market."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Final

import msgpack
import trio

from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.executions import Liquidity, trade_id
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.services.fix.codec import EncodedGroup
from p2pledger.services.fix.dictionary import FIX44
from p2pledger.services.fix.gateway.executions import Book, Execution, amount_text, cached_price_text
from p2pledger.services.fix.gateway.market import Market
from p2pledger.services.fix.message import Fields, Message, format_timestamp
from p2pledger.services.fix.tags import Tag

_EXECUTING_FIRM: Final = "1"
_SETTLEMENT_LOCATION: Final = "10"
_CONTRA_FIRM: Final = "17"
"""Values of PartyRole (452)."""
_PROPRIETARY: Final = "D"
_ROLES_OF_44: Final = frozenset(map(str, range(1, 39))) - {"23"}
_SOURCES_OF_44: Final = frozenset("123456789ABCDEFGHI")
_PARTY: Final = Tag.PartyID, Tag.PartyIDSource, Tag.PartyRole
_MAX_REPEATED: Final = 8
_MAX_ID_LENGTH: Final = 64
_REFRESH_S: Final = 60.0
_LIQUIDITY: Final = {Liquidity.RESTING: "1", Liquidity.INCOMING: "2", Liquidity.AUCTION: "4"}
_OF_THE_TRADE: Final = (
    Tag.LastQty,
    Tag.LastPx,
    Tag.GrossTradeAmt,
    Tag.LastLiquidityInd,
    Tag.SecondaryExecID,
    Tag.TrdMatchID,
)
_FIELDS: Final = tuple(map(int, (*_OF_THE_TRADE, Tag.LastMkt, Tag.TradeDate, Tag.SettlDate, Tag.NoPartyIDs)))


def for_version(report: Message, session: str) -> Message:
    """Remove the fields that FIX 4.4 lacks from a report: TrdMatchID, and the auction value of LastLiquidityInd."""
    values = report.values
    if Tag.TrdMatchID in values and session.startswith(FIX44):
        del values[Tag.TrdMatchID]
        if values[Tag.LastLiquidityInd] == _LIQUIDITY[Liquidity.AUCTION]:
            del values[Tag.LastLiquidityInd]
    return report


def parties_of(message: Fields) -> bytes:
    """Return the parties of an order that its fills repeat, such as its trader and its client."""
    given = [[each.get(tag) for tag in _PARTY] for each in message.group(Tag.NoPartyIDs)]
    kept = [each for each in given if max(map(len, each)) <= _MAX_ID_LENGTH][:_MAX_REPEATED]
    return bytes(msgpack.packb(kept)) if kept else b""


@lru_cache(maxsize=4_096)
def _parties(firm: str, contra: str, security: str, repeated: bytes) -> EncodedGroup:
    """Return the parties group of a fill.

    The contra firm and the settlement location come from the ledger. The executing firm is ``firm``, unless the order
    names one.
    """
    given = msgpack.unpackb(repeated) if repeated else []
    parties = [each for each in given if each[2] not in (_CONTRA_FIRM, _SETTLEMENT_LOCATION)]
    known = {_EXECUTING_FIRM: firm, _CONTRA_FIRM: contra, _SETTLEMENT_LOCATION: security.partition("@")[2]}
    roles = {role for _, _, role in parties}
    parties += [(name, _PROPRIETARY, role) for role, name in known.items() if role not in roles]
    return EncodedGroup(Fields(dict(zip(_PARTY, each, strict=True))) for each in parties)


def parties_in_44(parties: Iterable[Fields]) -> list[Fields]:
    """Return the parties that FIX 4.4 can express, for the drop copy of an order from a later version."""
    known = (each for each in parties if each.get(Tag.PartyRole) in _ROLES_OF_44)
    return [each for each in known if each.get(Tag.PartyIDSource, _PROPRIETARY) in _SOURCES_OF_44]


class Fills:
    """Describes the fills of one tenant. Only the first fill in a book, or with a party, waits for the ledger."""

    def __init__(self, market: Market) -> None:
        self._market = market
        self._calendars: dict[Book, CalendarRow] = {}
        self._last: tuple[Book | None, int, tuple[str, ...]] = None, 0, ()
        """The market and dates of the last fill, cached because all fills of one block in one book share them."""

    async def learn(self, executions: Sequence[Execution]) -> None:
        """Read the names and calendars that the reports of these executions need."""
        with allow_stale():
            await self._market.learn_names(
                {one for x in executions for one in (x.account, x.counterparty, x.book.venue)}
            )
        for book in [each.book for each in executions if each.trade and each.book not in self._calendars]:
            if book not in self._calendars:
                self._calendars[book] = await self._calendar(book)

    async def refresh(self) -> None:
        """Reload the calendars periodically until cancelled, since they may change."""
        while True:
            await trio.sleep(_REFRESH_S)
            self._market.begin_round()
            for book in list(self._calendars):
                self._calendars[book] = await self._calendar(book)

    async def _calendar(self, book: Book) -> CalendarRow:
        with allow_stale():  # The fill is final, whether or not the network has gone on.
            lines = await self._market.listed(book.venue, book.symbol, "")
            return await self._market.calendar(asset_id(book.security), lines[0].calendar if lines else "")

    def describe(self, execution: Execution, repeated: bytes) -> Iterable[tuple[int, str | EncodedGroup]]:
        """Return the FIX fields of a fill.

        A fill settles immediately, so its trade date and its settlement date are both the book's local date.
        """
        book, block, id_of = execution.book, execution.block, self._market.id_of
        if self._last[0] is not book or self._last[1] != block.time_ms:
            day = format_timestamp(self._calendars[book].day_of(block.time_ms) * DAY_MS)[:8]
            self._last = book, block.time_ms, (self._market.code_of(book.venue), day, day)
        trade = trade_id(block.height, execution.trade)
        values: tuple[str | EncodedGroup, ...] = (
            amount_text(execution.fill_quantity, book.unit_decimals),
            cached_price_text(execution.fill_price, book.tick),
            amount_text(execution.fill_value, book.money_decimals),
            *(_LIQUIDITY[execution.liquidity], trade, trade, *self._last[2]),
            _parties(id_of(execution.account), id_of(execution.counterparty), book.security, repeated),
        )
        return zip(_FIELDS, values, strict=True)
