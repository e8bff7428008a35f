"""Answers a SecurityListRequest (x) with the order books that a tenant can trade in."""

from __future__ import annotations

import secrets
from collections.abc import Iterator, Sequence
from typing import Final

from p2pledger.primitives.responses.trading import BookLine
from p2pledger.services.fix.dictionary import FIX44
from p2pledger.services.fix.gateway.config import SessionConfig
from p2pledger.services.fix.gateway.field_table import named
from p2pledger.services.fix.gateway.fields import Cause, Refusal, isin_of, required, symbol_of, wire_text
from p2pledger.services.fix.gateway.market import Market, code_of
from p2pledger.services.fix.gateway.orders import PRICE_TYPES
from p2pledger.services.fix.message import Message, Value
from p2pledger.services.fix.tags import Tag

ENTRY_BYTES: Final = 512
"""An upper bound on the size of one book's entry."""
MAX_FRAGMENT: Final = 100
_BY_SYMBOL: Final = "0"
_BY_MARKET: Final = "5"
_RESULTS: Final = {Cause.INSTRUMENT: 2, Cause.UNAVAILABLE: 4}
"""Values of SecurityRequestResult (560)."""


async def listed_books(market: Market, request: Message) -> list[BookLine]:
    """Return the books of a request, without the delisted ones. Raises Refusal if there is none."""
    kind = request[Tag.SecurityListRequestType]
    if kind != _BY_SYMBOL and any((symbol_of(request), isin_of(request))):
        what = f"{named(Tag.Symbol)} or {named(Tag.SecurityID)} needs {named(Tag.SecurityListRequestType)} = 0"
        raise Refusal(Cause.UNSUPPORTED, what)
    if kind == _BY_MARKET:
        required(request, Tag.MarketID)
    if not (lines := [line for line in await market.search(request) if line.phase != "delisted"]):
        raise Refusal(Cause.INSTRUMENT, "no book matches")
    return sorted(lines, key=lambda line: (line.symbol, line.venue))


def _answer(request: Message, body: dict[int, Value]) -> Message:
    body = {Tag.SecurityReqID: request[Tag.SecurityReqID], Tag.SecurityResponseID: f"G{secrets.token_hex(10)}", **body}
    return Message("y", body, request.reply_header())


def security_list_refusal(request: Message, refusal: Refusal) -> Message | None:
    """Return the SecurityList that refuses a request; None if the refusal needs a Text, which that message lacks."""
    if refusal.cause not in _RESULTS:
        return None
    return _answer(request, {Tag.SecurityRequestResult: _RESULTS[refusal.cause], Tag.TotNoRelatedSym: 0})


def security_lists(
    market: Market, request: Message, lines: Sequence[BookLine], size: int, config: SessionConfig
) -> Iterator[Message]:
    """Yield the answer in fragments of ``size`` books."""
    for start in range(0, len(lines), size):
        body: dict[int, Value] = {
            Tag.SecurityRequestResult: 0,
            Tag.TotNoRelatedSym: len(lines),
            Tag.LastFragment: start + size >= len(lines),
            Tag.NoRelatedSym: [_entry(market, line, config) for line in lines[start : start + size]],
        }
        yield _answer(request, body)


def _entry(market: Market, line: BookLine, config: SessionConfig) -> dict[int, Value]:
    """Return a book's entry. Text has the terms that get no field.

    Engines check the order of a group's fields, and their FIX 5.0 SP2 dictionaries disagree about it. So an entry
    follows the client's dictionary. Without one it has the standard's order, or only the fields on which all agree.
    """
    instrument, dictionary = market.instrument_of(line), config.settings.dictionary
    words = [f"tick {line.tick}", line.buy_lot and f"buy lot {line.buy_lot}", f"quoted per {line.quoted_per}"]
    words.append("members only" * line.members_only)
    if config.settings.begin_string == FIX44:
        terms: dict[int, Value] = {Tag.Currency: code_of(line.money), Tag.RoundLot: line.lot, Tag.MinTradeVol: line.lot}
    elif config.has_portable_security_list and dictionary is None:
        terms = {Tag.Currency: code_of(line.money)}
        more = {
            "lot": line.lot,
            "low limit": line.lowest,
            "high limit": line.highest,
            "reference": line.reference_price,
        }
        words += [f"{name} {value}" for name, value in more.items() if value]
    else:
        terms = {
            Tag.MinPriceIncrement: line.tick,
            Tag.SecurityExchange: instrument.pop(Tag.SecurityExchange),
            Tag.LowLimitPrice: line.lowest,
            Tag.HighLimitPrice: line.highest,
            Tag.TradingReferencePrice: line.reference_price,
            Tag.MinTradeVol: line.lot,
            Tag.RoundLot: line.lot,
            Tag.PriceType: PRICE_TYPES.get(line.quoted_per),
            Tag.Currency: code_of(line.money),
        }
    entry = {**instrument, **terms, Tag.Text: wire_text(", ".join(filter(None, words)))}
    if dictionary and (layout := dictionary.messages.get("y")) and (group := layout.members.get(Tag.NoRelatedSym)):
        return {tag: entry[tag] for tag in group.members if tag in entry} | entry
    return entry
