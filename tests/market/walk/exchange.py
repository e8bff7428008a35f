"""The exchange in the walk: the operations that are drawn, and the ways that the reserves of trading orders take."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.exchange.rows import BookRow, OpenOrder, TradingOrder
from p2pledger.market.features.settlement.credit.commitments import Position
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.instructions import AuthoriseVenue
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.trading import (
    AdmitTrader,
    AuctionRule,
    BookPhase,
    CancelTradingOrder,
    EnterTradingOrder,
    HaltBook,
    PhaseChange,
    SelfTradePolicy,
    SetBook,
    SetBookPhase,
    Side,
    TimeInForce,
    book_id,
)
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.rates import NO_RATE, read_rate
from tests.market.market_world import BOND, CASH, DAY_MS, HOUR_MS, OTHER_CASH, SHARE, account

if TYPE_CHECKING:
    from tests.market.walk.room import Room
    from tests.market.walk.ways import Ways

FEN = 10**6
VENUE = account("sse")
MARKETS = {"BOND": (BOND, CASH), "SHARE": (SHARE, CASH), "SHARE.2": (SHARE, OTHER_CASH)}
_CLOSED, _CONTINUOUS, _CALL, _LOCKED_CALL, _BATCH, _DELISTED = BookPhase
_DAY, _GTC, _IOC, _FOK = TimeInForce
_TRADERS = ("alice", "bob", "carol", "dave")


def draw(room: Room, kind: type[Operation]) -> list[Operation]:
    """Return a transaction with an operation of this kind; a listing where there is no book to act on."""
    rows = [row for _, row in room.books.rows(BookRow) if row.phase is not _DELISTED or room.one_in(10)]
    if not rows or kind is SetBook:
        symbol = room.pick(tuple(MARKETS))
        drawn = listing(room, symbol, *MARKETS[symbol])
    else:
        drawn = event(room, kind, room.pick(rows))
    if room.one_in(10):
        drawn[-1] = room.spoilt(drawn[-1])
    return drawn


def listing(room: Room, symbol: str, security: bytes, money: bytes) -> list[Operation]:
    """Prices lie around 20 fen."""
    lot = room.pick((1, 1, 1, 1, 5))
    made = SetBook(
        *(VENUE, symbol, security, money, FEN * room.pick((1, 1, 1, 1, 2)), lot, room.pick((0, 0, 0, 2 * lot))),
        reference_price=FEN * room.pick((20, 20, 17, 23)),
        price_limit=room.pick((NO_RATE, read_rate("10%"), read_rate("25%"))),
        auction_rule=room.pick(tuple(AuctionRule)),
        members_only=room.one_in(6),
    )
    if room.one_in(4):
        now, step = room.now_ms % DAY_MS // 60_000, room.pick((1, 5, 200))
        phases = room.pick(((_CALL, _LOCKED_CALL, _CONTINUOUS, _CALL, _CLOSED), (_BATCH, _CLOSED, _CONTINUOUS)))
        entries = sorted(((now + step * number) % 1_440, phase) for number, phase in enumerate(phases))
        made = replace(made, calendar=room.pick(("", "A", "B")), timetable=tuple(PhaseChange(*x) for x in entries))
    members = [AdmitTrader(VENUE, account(name), True) for name in _TRADERS if made.members_only]
    return [SetVenue(account("csdc"), security, VENUE, True), *members, made]


def event(room: Room, kind: type[Operation], row: BookRow, traders: Sequence[bytes] = ()) -> list[Operation]:
    """Return a transaction about one book. Most bring a closed or halted book back to trading."""
    book = book_id(row.venue, row.symbol)
    resting = [(key[1:33], each.order) for key, each in room.books.rows(OpenOrder) if each.order.book == book]
    if kind is HaltBook or (row.is_halted and room.one_in(2)):
        is_on = not row.is_halted and room.one_in(2)
        return [HaltBook(VENUE, book, is_on, "News" * is_on)]
    if kind is SetBookPhase or (row.phase is _CLOSED and room.one_in(2)):
        phases = (_CONTINUOUS, _CONTINUOUS, _CALL, _CALL, _LOCKED_CALL, _BATCH, _BATCH, _CLOSED)
        return [SetBookPhase(VENUE, book, _DELISTED if room.one_in(30) else room.pick(phases))]
    if kind is AdmitTrader:
        return [AdmitTrader(VENUE, room.person(), not room.one_in(3))]
    if kind is CancelTradingOrder and resting:
        identifier, order = room.pick(resting)
        made = CancelTradingOrder(room.pick((order.account, order.account, VENUE, room.person())), identifier)
        return [made] * (1 + room.one_in(8))
    if resting and room.one_in(5):
        return [_replacement(room, row, *room.pick(resting))]
    if room.one_in(10):
        made = new_order(room, row, traders)
        return [AuthoriseVenue(made.by, VENUE, not room.one_in(8)), replace(made, by=VENUE, account=made.by)]
    return [new_order(room, row, traders) for _ in range(room.pick((1, 1, 1, 2, 4)))]


def new_order(room: Room, row: BookRow, traders: Sequence[bytes] = ()) -> EnterTradingOrder:
    """A small order near the reference price, on a few levels, so that many cross and many tie."""
    side = room.pick(tuple(Side))
    by = room.pick(traders) if traders else room.person()
    if not traders and room.one_in(6):
        by = room.holding((row.security if side is Side.SELL else row.money,), everybody=True)[1]
    ticks = max(1, (row.reference_price or 20 * FEN) // row.tick + room.pick((-2, -1, -1, 0, 0, 1, 1, 2)))
    quantity = min((row.buy_lot or row.lot) * room.pick((1, 1, 2, 2, 3, 5, 20)), U64_MAX)
    time_in_force = room.pick((_DAY, _DAY, _GTC, _GTC, _GTC, _IOC, _FOK)[: 7 if row.phase is _CONTINUOUS else 6])
    made = EnterTradingOrder(
        *(by, room.salt(), book_id(row.venue, row.symbol), side, quantity, min(ticks * row.tick, U64_MAX)),
        *(time_in_force, 0, room.pick(tuple(SelfTradePolicy))),
    )
    if time_in_force in (_IOC, _FOK):
        return replace(made, price=0) if room.one_in(4) else made
    if room.one_in(4):
        return replace(made, expires_ms=room.now_ms + room.pick((0, 1_000, 2_999, 20_000, HOUR_MS, 2 * DAY_MS)))
    return made


def _replacement(room: Room, row: BookRow, identifier: bytes, old: TradingOrder) -> Operation:
    lot = row.buy_lot or row.lot
    quantity = min(max(0, old.quantity + lot * room.pick((-1, 0, 0, 1))), U64_MAX)
    price = min(old.price + row.tick * room.pick((-1, 0, 0, 0, 1)), U64_MAX)
    made = replace(new_order(room, row, (old.account,)), side=old.side)
    return replace(made, quantity=quantity, price=price, replaces=identifier)


def add_ways(ways: Ways, before: Books, after: Books, acts: Sequence[Operation], rules_version: int) -> None:
    """A new order reserves what it needs. A reserve goes back to its owner, or to the owner of an opposite order in
    the same book. ``books/exchange.py`` checks the amounts.

    From rules version 7 on, a venue's order for an account may take its reserve from their committed position.
    """
    orders = [(key[1:33], row.order, row.order.account) for key, row in before.rows(OpenOrder)]
    orders += [(act.id, act, act.account or act.by) for act in acts if isinstance(act, EnterTradingOrder)]
    for identifier, order, owner in orders:
        row = after.row(BookRow, BookRow.key(order.book)) or before.row(BookRow, BookRow.key(order.book))
        given, taken = (row.money, row.security) if order.side is Side.BUY else (row.security, row.money)
        if isinstance(order, EnterTradingOrder):
            ways.set_aside(given, owner, Bucket.ESCROWED, U64_MAX, identifier)
            if rules_version >= 7 and order.by == row.venue != owner:
                cost = row.value_of(order.quantity, order.price or row.highest)
                needed = cost if order.side is Side.BUY else order.quantity
                ways.leave(given, owner, Bucket.COMMITTED, needed, Position(owner, given, row.venue).reference)
        ways.leave(given, owner, Bucket.ESCROWED, U64_MAX, identifier)
        ways.gains.add((taken, owner))
