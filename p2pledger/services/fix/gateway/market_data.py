"""Answers a MarketDataRequest (V) with snapshots (W), and keeps its subscription up to date (W or X).

A SecurityStatusRequest (e) subscribes to a book in the same way, and gets its status (f).

Prices come from the ledger's view of a book and trades from an index's tape. Both are public in a closed network, name
nobody, and are read with the tenant's own key.

Nothing is queued for a client. Each subscription remembers the book as it was last sent, and an update is the
difference from the present one. So a slow client, or a busy market, gets fewer updates and never a wrong book. A
subscription that cannot be kept right ends with a MarketDataRequestReject (Y).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from fractions import Fraction
from functools import partial
from typing import Final

import trio

from p2pledger.client.api.reading.retired import open_history
from p2pledger.client.api.views.base import Viewed
from p2pledger.primitives.responses.executions import TapeLine
from p2pledger.primitives.responses.trading import MAX_LEVELS, BookDepth
from p2pledger.services.fix.gateway.field_table import named
from p2pledger.services.fix.gateway.fields import Cause, Refusal, required, wire_text
from p2pledger.services.fix.gateway.identifiers import firm_of
from p2pledger.services.fix.gateway.market import Market
from p2pledger.services.fix.gateway.security_status import status_fields
from p2pledger.services.fix.message import BusinessReason, BusinessReject, Fields, Message, Value, format_timestamp
from p2pledger.services.fix.session import Session
from p2pledger.services.fix.tags import Tag

MAX_BOOKS: Final = 256
"""The maximum number of books in one request, and in all subscriptions of a session."""
_MAX_TRADES: Final = 10_000
"""The maximum number of trades in one update of a book."""
_MIN_PAUSE_S: Final = 0.05
"""The minimum pause between updates. It also lasts as long as the last update took, to leave time for orders."""
_READ_AT_ONCE: Final = 16
_LEVEL_BYTES: Final = 96
_CHANGE_BYTES: Final = 256
"""An upper bound on the size of an entry in a snapshot (W) or an incremental refresh (X)."""

_BID, _OFFER, _TRADE = "0", "1", "2"
_NEW, _CHANGE, _DELETE = "0", "1", "2"
_SUBSCRIBE, _UNSUBSCRIBE = "1", "2"
_INCREMENTAL: Final = "1"
_REASONS: Final = {Cause.INSTRUMENT: "0", Cause.DUPLICATE: "1", Cause.LIMIT: "2"}
_REASONS_OF_TAGS: Final[dict[int, str]] = {
    Tag.SubscriptionRequestType: "4",
    Tag.MarketDepth: "5",
    Tag.MDUpdateType: "6",
    Tag.AggregatedBook: "7",
    Tag.MDEntryType: "8",
    Tag.NoTradingSessions: "9",
    Tag.Scope: "A",
    Tag.OpenCloseSettlFlag: "B",
    Tag.MDImplicitDelete: "C",
}
"""Values of MDReqRejReason (281)."""

_IDENTIFIERS: Final = {"V": Tag.MDReqID, "e": Tag.SecurityStatusReqID}
_BUSINESS_REASONS: Final = {
    Cause.INSTRUMENT: BusinessReason.UNKNOWN_SECURITY,
    Cause.UNAVAILABLE: BusinessReason.APPLICATION_NOT_AVAILABLE,
}

type _Entry = dict[int, Value]
_Entries = dict[tuple[str, str], _Entry]
"""A book's entries by MDEntryType and, for a level, by price."""


def business_refusal(request: Message, refusal: Refusal, identifier: int) -> Message:
    reason = _BUSINESS_REASONS.get(refusal.cause, BusinessReason.OTHER)
    return BusinessReject(reason, wire_text(refusal.text), request[identifier]).answer(request)


def market_data_refusal(request: Message, refusal: Refusal) -> Message:
    if request.type == "e":
        return business_refusal(request, refusal, Tag.SecurityStatusReqID)
    reason = _REASONS_OF_TAGS.get(refusal.tag) or _REASONS.get(refusal.cause)
    body: _Entry = {Tag.MDReqID: request[Tag.MDReqID], Tag.MDReqRejReason: reason, Tag.Text: wire_text(refusal.text)}
    return Message("Y", body, request.reply_header())


@dataclass(slots=True, eq=False)
class _Watch:
    """One subscribed book, as last sent to the client: its ``entries`` and all trades up to ``height``."""

    session: Session
    request: Message
    book: bytes
    instrument: _Entry
    types: frozenset[str]
    depth: int
    """The number of price levels; 0 for all."""
    height: int = -1
    entries: _Entries = field(default_factory=dict)
    totals: tuple[int, str] = (0, "")
    """The book's number of trades and its turnover. A change shows that the tape has new trades."""
    last_trade: TapeLine | None = None
    needs_snapshot: bool = True
    status: _Entry = field(default_factory=dict)

    @property
    def key(self) -> tuple[str, str, str]:
        return _key(self.session, self.request)

    @property
    def levels(self) -> int:
        return (self.depth or MAX_LEVELS) if self.types & {_BID, _OFFER} else 0

    def lacks_trades(self, view: Viewed[BookDepth]) -> bool:
        ticker = view.statement.line.ticker
        has_news = (ticker.trades, ticker.turnover) != self.totals if self.height >= 0 else ticker.trades > 0
        return has_news and _TRADE in self.types


def _key(session: Session, request: Message) -> tuple[str, str, str]:
    return session.name, firm_of(request), request.type + request[_IDENTIFIERS[request.type]]


def _entries(watch: _Watch, found: BookDepth) -> _Entries:
    ticker, entries = found.line.ticker, _Entries()
    for kind, levels, total in (_BID, found.bids, ticker.bid_total), (_OFFER, found.asks, ticker.ask_total):
        if kind not in watch.types:
            continue
        if (
            not watch.depth
            and len(levels) >= MAX_LEVELS
            and sum(Fraction(x.quantity) for x in levels) != Fraction(total)
        ):
            what = f"{found.line.symbol} has over {MAX_LEVELS} levels: ask for a {named(Tag.MarketDepth)}"
            raise Refusal(Cause.UNSUPPORTED, what, Tag.MarketDepth)
        for level in levels[: watch.levels]:
            size: _Entry = {Tag.MDEntrySize: level.quantity, Tag.NumberOfOrders: level.count}
            entries[kind, level.price] = {Tag.MDEntryPx: level.price, **size}
    prices = {"4": ticker.first_price, "5": found.line.reference_price, "7": ticker.high_price, "8": ticker.low_price}
    for kind, price in prices.items():
        if price and kind in watch.types:
            entries[kind, ""] = {Tag.MDEntryPx: price}
    if "B" in watch.types:
        entries["B", ""] = {Tag.MDEntrySize: ticker.volume}
    return entries


def _trade(line: TapeLine) -> _Entry:
    day, _, time = format_timestamp(line.time_ms).partition("-")
    return {Tag.MDEntryPx: line.price, Tag.MDEntrySize: line.quantity, Tag.MDEntryDate: day, Tag.MDEntryTime: time}


def _update_status(watch: _Watch, view: Viewed[BookDepth]) -> list[Message]:
    request, before = watch.request, watch.status
    watch.height, watch.status = view.height, status_fields(view.statement)
    body = {**request.values, **watch.instrument, Tag.UnsolicitedIndicator: bool(before), **watch.status}
    is_due, watch.needs_snapshot = watch.needs_snapshot or watch.status != before, False
    return [Message("f", body, request.reply_header())] if is_due else []


def _update(watch: _Watch, view: Viewed[BookDepth], tape: Sequence[TapeLine]) -> list[Message]:
    """Return the messages that bring a subscriber up to a book's view, and record them as sent.

    ``tape`` has the book's trades, the newest first.
    """
    if watch.request.type == "e":
        return _update_status(watch, view)
    request, before, ticker = watch.request, watch.entries, view.statement.line.ticker
    trades = [line for line in reversed(tape) if line.height > watch.height and _TRADE in watch.types]
    is_first = watch.height < 0
    watch.entries = after = _entries(watch, view.statement)
    watch.height, watch.totals = view.height, (ticker.trades, ticker.turnover)
    watch.last_trade = trades[-1] if trades else watch.last_trade
    is_incremental = request.get(Tag.MDUpdateType) == _INCREMENTAL and not is_first
    changes: list[tuple[str, str, _Entry]] = [(_NEW, _TRADE, _trade(line)) for line in trades if is_incremental]
    snapshots = []
    if watch.needs_snapshot or (not is_incremental and (trades or after != before)):
        entries = [{Tag.MDEntryType: kind, **entry} for (kind, _), entry in after.items()]
        if watch.last_trade is not None:
            entries.append({Tag.MDEntryType: _TRADE, **_trade(watch.last_trade)})
        if len(entries) > watch.session.room_for(_LEVEL_BYTES):
            what = f"the snapshot would exceed {named(Tag.MaxMessageSize)}: ask for a smaller {named(Tag.MarketDepth)}"
            raise Refusal(Cause.UNSUPPORTED, what, Tag.MarketDepth)
        body = {Tag.MDReqID: request[Tag.MDReqID], **watch.instrument, Tag.NoMDEntries: entries}
        snapshots, watch.needs_snapshot = [Message("W", body, request.reply_header())], False
    elif is_incremental:  # Deletions come first, so that the client never has more levels than it asked for.
        changes += [(_DELETE, key[0], {Tag.MDEntryPx: key[1]}) for key in before if key not in after]
        changes += [(_CHANGE if key in before else _NEW, key[0], x) for key, x in after.items() if x != before.get(key)]
    entries = [
        {Tag.MDUpdateAction: action, Tag.MDEntryType: kind, **watch.instrument, **entry}
        for action, kind, entry in changes
    ]
    size = watch.session.room_for(_CHANGE_BYTES)
    return [
        Message(
            "X", {Tag.MDReqID: request[Tag.MDReqID], Tag.NoMDEntries: entries[at : at + size]}, request.reply_header()
        )
        for at in range(0, len(entries), size)
    ] + snapshots


def _selection(request: Message) -> tuple[Sequence[Fields], frozenset[str], int]:
    """Return the instruments, entry types and depth of a MarketDataRequest."""
    if request[Tag.SubscriptionRequestType] == _SUBSCRIBE and Tag.MDUpdateType not in request:
        raise Refusal(Cause.OTHER, f"a subscription needs {named(Tag.MDUpdateType)}", Tag.MDUpdateType)
    if not 0 <= (depth := request.integer(Tag.MarketDepth)) <= MAX_LEVELS:
        what = f"{named(Tag.MarketDepth)} must be from 0 to {MAX_LEVELS}"
        raise Refusal(Cause.UNSUPPORTED, what, Tag.MarketDepth)
    types = frozenset(required(each, Tag.MDEntryType) for each in request.group(Tag.NoMDEntryTypes))
    if not (instruments := request.group(Tag.NoRelatedSym)) or not types:
        raise Refusal(Cause.OTHER, f"{named(Tag.NoRelatedSym)} or {named(Tag.NoMDEntryTypes)} is empty")
    return instruments, types, depth


class MarketData:
    """The subscriptions of a tenant's sessions. They end with their connection."""

    def __init__(self) -> None:
        self._watches: dict[tuple[str, str, str], list[_Watch]] = {}
        self._waiting = trio.CancelScope()

    def _of(self, session: Session) -> list[_Watch]:
        return [watch for key, watches in self._watches.items() if key[0] == session.name for watch in watches]

    def end(self, session: Session) -> None:
        self._watches = {key: watches for key, watches in self._watches.items() if key[0] != session.name}

    def start_again(self, session: Session) -> None:
        """Send new snapshots, because the client may have missed an update and market data is never resent."""
        for watch in self._of(session):
            watch.needs_snapshot = True
        self._waiting.cancel()

    async def answer(self, market: Market, session: Session, request: Message) -> None:
        """Answer a request for market data or a status. If it raises Refusal, it has sent nothing."""
        key, kind, identifier = _key(session, request), request[Tag.SubscriptionRequestType], _IDENTIFIERS[request.type]
        if kind == _UNSUBSCRIBE:
            if self._watches.pop(key, None) is None:
                raise Refusal(Cause.UNKNOWN_RECORD, f"no subscription has this {named(identifier)}")
            return
        if key in self._watches:
            raise Refusal(Cause.DUPLICATE, f"another subscription already has this {named(identifier)}")
        instruments, types, depth = _selection(request) if request.type == "V" else ([request], frozenset[str](), 0)
        if len(instruments) + (len(self._of(session)) if kind == _SUBSCRIBE else 0) > MAX_BOOKS:
            raise Refusal(
                Cause.LIMIT,
                f"a request, and all subscriptions of a session together, may cover at most {MAX_BOOKS} books",
            )
        market.begin_round()
        lines = {line.book: line for line in [await market.patiently(partial(market.book, x)) for x in instruments]}
        kept = Message(request.type, {tag: request.get(tag) for tag in (identifier, Tag.MDUpdateType)}, request.header)
        watches = [_Watch(session, kept, book, market.instrument_of(x), types, depth) for book, x in lines.items()]
        views = await _views(market, watches)
        tapes = await _tapes(market, watches, views)
        messages = [
            message for each in watches for message in _update(each, _got(views[each.book]), _tape(each, views, tapes))
        ]
        await trio.lowlevel.checkpoint_if_cancelled()  # The connection may have ended since the last answer.
        _send(session, messages)
        if kind == _SUBSCRIBE:
            self._watches[key] = watches
            self._waiting.cancel()

    async def publish(self, market: Market) -> None:
        """Update the subscriptions after each block. It queries the ledger only while there are subscriptions."""
        while True:
            self._waiting = trio.CancelScope()  # A request may cancel it even before the wait.
            began_s, watches = trio.current_time(), [each for own in self._watches.values() for each in own]
            ready = [each for each in watches if not each.session.is_congested]
            views = await _views(market, ready)
            traded = [each for each in ready if _lacks_trades(each, views)]
            for watch in [each for each in ready if not _lacks_trades(each, views)]:
                self._deliver(watch, views, {})
            tapes = await _tapes(market, traded, views)
            for watch in traded:
                self._deliver(watch, views, tapes)
            if watches:
                await trio.sleep(max(_MIN_PAUSE_S, min(trio.current_time() - began_s, 1.0)))
            with self._waiting:
                if not watches:
                    await trio.sleep_forever()
                try:
                    await market.patiently(partial(market.client.next_block, min(each.height for each in watches)))
                except Refusal as refusal:
                    for watch in watches:
                        self._end(watch, refusal)

    def _deliver(self, watch: _Watch, views: _Views, tapes: _Tapes) -> None:
        try:
            view = _got(views[watch.book])
            if watch in self._watches.get(watch.key, ()) and view.height >= watch.height:
                _send(watch.session, _update(watch, view, _tape(watch, views, tapes)))
        except Refusal as refusal:
            self._end(watch, refusal)

    def _end(self, watch: _Watch, refusal: Refusal) -> None:
        if watch in self._watches.get(watch.key, ()):
            del self._watches[watch.key]
            ended = Refusal(refusal.cause, f"the subscription has ended: {refusal.text}", refusal.tag)
            watch.session.send(market_data_refusal(watch.request, ended))


def _send(session: Session, messages: Sequence[Message]) -> None:
    if messages:
        with session.store.transaction():
            for message in messages:
                session.send(message)


# Reading. Each book is read once for all its subscriptions, and the failure of one does not end the others.

type _Views = dict[bytes, Viewed[BookDepth] | Refusal]
type _Tapes = dict[tuple[bytes, int], list[TapeLine] | Refusal]
"""The trades that subscriptions have yet to send, keyed by book and by the height that a subscription has reached.

Each height has its own list, so that a slow client delays no other.
"""


def _got[T](result: T | Refusal) -> T:
    if isinstance(result, Refusal):
        raise result
    return result


def _lacks_trades(watch: _Watch, views: _Views) -> bool:
    return not isinstance(view := views[watch.book], Refusal) and watch.lacks_trades(view)


def _tape(watch: _Watch, views: _Views, tapes: _Tapes) -> list[TapeLine]:
    return _got(tapes[watch.book, watch.height]) if _lacks_trades(watch, views) else []


async def _views(market: Market, watches: Sequence[_Watch]) -> _Views:
    with_status = {watch.book for watch in watches if watch.request.type == "e"}
    levels: dict[bytes, int] = {}
    for watch in watches:
        levels[watch.book] = max(watch.levels, levels.get(watch.book, 0))
    views: _Views = {}
    unread = list(levels)

    async def read() -> None:
        while unread:
            book = unread.pop()
            ask = partial(market.client.book, book, levels=levels[book])
            if book in with_status:
                ask = partial(market.client.view, BookDepth, "book_status", book, levels[book])
            try:
                views[book] = await market.patiently(ask)
            except Refusal as refusal:
                views[book] = refusal
                while unread and refusal.cause is Cause.UNAVAILABLE:
                    views[unread.pop()] = refusal

    async with trio.open_nursery() as nursery:
        for _ in range(min(len(unread), _READ_AT_ONCE)):
            nursery.start_soon(read)
    return views


async def _tapes(market: Market, watches: Iterable[_Watch], views: _Views) -> _Tapes:
    """Fetch the trades that each subscription lacks, up to the height of its book's view.

    A new subscription needs only the last trade.
    """
    wanted = {(each.book, each.height): _got(views[each.book]).height for each in watches if _lacks_trades(each, views)}
    tapes: _Tapes = {}

    async def read() -> None:
        async with open_history(market.client, max(wanted.values())) as past:
            for book, since in wanted.keys() - tapes.keys():
                lines, after, height = list[TapeLine](), b"", wanted[book, since]
                while len(lines) <= _MAX_TRADES:
                    page = (await past.book_trades(book, limit=min(16 + 4 * len(lines), 1_000), after=after)).statement
                    lines, after = [*lines, *page.lines], page.next
                    if not after or lines[-1].height <= (height if since < 0 else since):
                        tapes[book, since] = [line for line in lines if line.height <= height]
                        break
                else:
                    tapes[book, since] = Refusal(
                        Cause.LIMIT, f"the subscriber fell behind by more than {_MAX_TRADES} trades"
                    )

    try:
        if wanted:
            await market.patiently(read)
    except Refusal as refusal:
        return dict.fromkeys(wanted, refusal)
    return tapes
