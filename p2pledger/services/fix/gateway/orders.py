"""Translates NewOrderSingle (D) and OrderCancelReplaceRequest (G) into trading orders."""

from __future__ import annotations

from typing import Final

from p2pledger.market.reading.days import close_of
from p2pledger.primitives.market.trading import EnterTradingOrder, SelfTradePolicy, TimeInForce
from p2pledger.primitives.responses.trading import BookLine
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.prices import PRICE_DECIMALS
from p2pledger.services.fix.gateway.field_table import named
from p2pledger.services.fix.gateway.fields import (
    ISIN,
    SIDES,
    Cause,
    Refusal,
    account_of,
    day,
    isin_of,
    require_positive,
    require_supported,
    symbol_of,
    units,
)
from p2pledger.services.fix.gateway.market import Market
from p2pledger.services.fix.message import Fields, Message
from p2pledger.services.fix.tags import Tag

MARKET: Final = "1"
LIMIT: Final = "2"
GOOD_TILL_DATE: Final = "6"
TIMES_IN_FORCE: Final = {
    "0": TimeInForce.DAY,
    "1": TimeInForce.GTC,
    "3": TimeInForce.IOC,
    "4": TimeInForce.FOK,
    GOOD_TILL_DATE: TimeInForce.GTC,
}
_SELF_TRADE: Final = {"1": SelfTradePolicy.CANCEL_INCOMING, "2": SelfTradePolicy.CANCEL_RESTING}
_EXPIRIES: Final = Tag.ExpireTime, Tag.ExpireDate
_DATES: Final = Tag.TradeDate, Tag.SettlDate
_IN_PLACE_OF_A_PRICE: Final = Tag.Yield, Tag.Spread
PRICE_TYPES: Final = {1: "2", 100: "1"}
"""The PriceType for each ``quoted_per``: per unit, or a percentage."""


def check_order(message: Message) -> None:
    """Validate a new order (D) or a replacement (G), as far as that is possible without the ledger."""
    require_supported(message)
    require_positive(message, Tag.OrderQty, Cause.QUANTITY)
    if not _price(message) and (tag := next(filter(message.__contains__, _IN_PLACE_OF_A_PRICE), None)):
        raise Refusal(Cause.UNSUPPORTED, f"{named(tag)} is not supported as a limit: give {named(Tag.Price)}")
    _time_in_force(message)
    isin_of(message)


def check_change(message: Message, terms: Fields) -> None:
    """Refuse a cancellation (F) or a replacement (G) that does not match the order's terms."""
    if message.type == "F":
        require_supported(message)
    else:
        check_order(message)
    given = {
        Tag.Side: message[Tag.Side],
        Tag.Symbol: symbol_of(message),
        Tag.SecurityID: isin_of(message),
        Tag.Account: account_of(message),
    }
    for tag, text in given.items():
        if not text or (known := terms.get(tag)) in ("", text):
            continue
        if tag == Tag.Symbol:
            known = symbol_of(terms)
        elif tag == Tag.SecurityID and terms.get(Tag.SecurityIDSource) != ISIN:
            continue
        if known not in ("", text):
            raise Refusal(Cause.MISMATCH, f"{named(tag)} differs from the original order's, which is {known}")


def _price(message: Message) -> int:
    """Return the limit price, or the price cap of a market order; 0 if there is none."""
    if message[Tag.OrdType] == MARKET and not (Tag.Price in message and message.decimal(Tag.Price)):
        return 0
    return units(message, Tag.Price, PRICE_DECIMALS, Cause.PRICE)


def _time_in_force(message: Message) -> TimeInForce:
    text = message.get(Tag.TimeInForce, "0")
    expiries = [*filter(message.values.__contains__, _EXPIRIES)]
    if text == GOOD_TILL_DATE and len(expiries) != 1:
        what = f"good till date needs either {named(Tag.ExpireTime)} or {named(Tag.ExpireDate)}"
        raise Refusal(Cause.UNSUPPORTED, what)
    if text != GOOD_TILL_DATE and expiries:
        raise Refusal(Cause.UNSUPPORTED, f"{named(expiries[0])} needs {named(Tag.TimeInForce)} = 6")
    time_in_force = TIMES_IN_FORCE[text]
    if message[Tag.OrdType] != MARKET:
        return time_in_force
    if time_in_force is TimeInForce.GTC:
        raise Refusal(
            Cause.UNSUPPORTED, f"a market order cannot rest in the book: {named(Tag.TimeInForce)} must be 0, 3 or 4"
        )
    return TimeInForce.FOK if time_in_force is TimeInForce.FOK else TimeInForce.IOC


async def _expiry_ms(market: Market, message: Message, book: BookLine) -> int:
    if Tag.ExpireTime in message:
        return max(1, message.timestamp_ms(Tag.ExpireTime))
    return max(1, close_of(await market.calendar(book.security, book.calendar), day(message, Tag.ExpireDate)))


async def _end_of_dates_ms(market: Market, message: Message, book: BookLine, now_ms: int) -> int:
    """Return the expiry of an order with TradeDate or SettlDate. A fill settles at once, so both must be today."""
    calendar = await market.calendar(book.security, book.calendar)
    today, time_in_force = calendar.day_of(now_ms), _time_in_force(message)
    for tag in filter(message.__contains__, _DATES):
        if day(message, tag) != today:
            raise Refusal(Cause.UNSUPPORTED, f"{named(tag)} must be today, {day_text(today)}: a fill settles at once")
        if time_in_force is TimeInForce.GTC:
            raise Refusal(Cause.UNSUPPORTED, f"{named(tag)} needs {named(Tag.TimeInForce)} = 0, 3 or 4")
    return close_of(calendar, today) if time_in_force is TimeInForce.DAY else 0


async def trading_order(
    market: Market, message: Message, account: bytes, salt: bytes, replaces: bytes, now_ms: int
) -> EnterTradingOrder:
    """Return the operation of a message that ``check_order`` has passed."""
    book = await market.book(message)
    if message.get(Tag.PriceType) not in ("", PRICE_TYPES.get(book.quoted_per)):
        what = f"{named(Tag.PriceType)} is not supported: the book quotes a price for {book.quoted_per} units"
        raise Refusal(Cause.UNSUPPORTED, what)
    if not message.values.keys().isdisjoint(_DATES):
        expires_ms = await _end_of_dates_ms(market, message, book, now_ms)
    else:
        expires_ms = await _expiry_ms(market, message, book) if message.get(Tag.TimeInForce) == GOOD_TILL_DATE else 0
    signer = market.party if market.is_venue else account
    return EnterTradingOrder(
        by=signer,
        salt=salt,
        book=book.book,
        side=SIDES[message[Tag.Side]],
        quantity=units(message, Tag.OrderQty, book.security_decimals, Cause.QUANTITY),
        price=_price(message),
        time_in_force=_time_in_force(message),
        expires_ms=expires_ms,
        self_trade=_SELF_TRADE[message.get(Tag.SelfMatchPreventionInstruction, "1")],
        reference=message[Tag.ClOrdID],
        account=b"" if signer == account else account,
        replaces=replaces,
    )
