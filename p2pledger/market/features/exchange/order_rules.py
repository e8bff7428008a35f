"""The rules that enter and cancel trading orders.

An order's work charge covers its first ``INCLUDED_MATCHES``. Further ones draw on the block's ``MatchBudget``, even if
the transaction fails later. An order that needs more than that, or than ``MAX_MATCHES``, keeps its priority and
continues in a scheduled task (``uncrossing.py``). So does one that exceeds its transaction's ``WorkMeter``.

The core executes both operations (``native/exchange/``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.concerns import is_concerned
from p2pledger.market.conditions.holders import until_counted
from p2pledger.market.conditions.repeats import note_private_id, repeated_ids
from p2pledger.market.conditions.retired import day_key
from p2pledger.market.features.exchange.checks import (
    asset_being_counted,
    off_limits,
    require_may_fill,
    require_tradable,
)
from p2pledger.market.features.exchange.matching import OrderBook, Resting
from p2pledger.market.features.exchange.rows import (
    BookRow,
    FinishedOrder,
    Immediate,
    Stage,
    TradingOrder,
    finished_order,
    open_order,
)
from p2pledger.market.features.exchange.uncrossing import begin, require_idle
from p2pledger.market.features.exchange.venue_rules import is_venue_of
from p2pledger.market.features.settlement.credit.commitments import Position
from p2pledger.market.features.settlement.unusual import note_cancellation, note_order_value
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.holdings.stop import current_stop
from p2pledger.market.rule import BlockContext, Refused, require_account, require_amount, require_asset
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import MATCH_WORK
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.credit import ReleaseUnits
from p2pledger.primitives.market.trading import (
    BookPhase,
    CancelTradingOrder,
    EnterTradingOrder,
    Side,
    TimeInForce,
    TradingOrderStatus,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.prices import price_text
from p2pledger.primitives.text.rates import NO_RATE
lazy from p2pledger.market.features.settlement.lifecycle.participants import has_authorised

INCLUDED_MATCHES: Final = 2
MAX_MATCHES: Final = 256
"""The limit on one order's matches within its own transaction, and so on those of a fill-or-kill order."""
ORDERED_MATCH_COST: Final = 8
"""The cost of a match in which an order's reserved units are under a regulatory order.

Each check may then read ``held.MAX_SPOTS`` rows. Before rules version 6, any regulatory order over the account counts.
"""
MAX_LOCK_MS: Final = DAY_MS
"""The age from which an order can be cancelled even during a locked call auction.

Otherwise a venue could keep the order's units reserved for ever.
"""
_ORDERED: Final = int(AccountFlag.ORDERED)
_IMMEDIATE: Final = (TimeInForce.IOC, TimeInForce.FOK)


def forget_finished_orders(branch: core.Branch, block: BlockContext, limit: int | None) -> None:
    """Delete the orders that ended before yesterday (UTC). No rule reads them any more."""
    branch.delete_below(FinishedOrder.table, FinishedOrder.prefix(day_key(block.time_ms, 1)), limit)


def _require_open(books: Books, block: BlockContext, identifier: bytes) -> Resting:
    if (order := open_order(books, identifier)) is not None:
        return Resting(identifier, order)
    if (finished := finished_order(books, block.time_ms, identifier)) is not None:
        raise Refused(Reason.TRADING_ORDER_ENDED, finished.status.name.lower())
    raise Refused(Reason.UNKNOWN_TRADING_ORDER)


def _require_unlocked(book: OrderBook, order: TradingOrder) -> None:
    if book.row.phase is BookPhase.LOCKED_CALL and book.block.time_ms - order.entered_ms < MAX_LOCK_MS:
        raise Refused(Reason.BOOK_CLOSED, "a locked call takes no cancellations")


class EnterTradingOrderRule:
    """Enters a bid or an ask, reserves its money or units, and matches it.

    who may     any account owner, or the book's venue for an account that has authorised it or, from rules version 7
                on, whose position at the venue covers the order; in a book for members, only these
    signed by   by
    needs       an open book; an unused salt; whole lots and ticks within the price limits; enough free money or units;
                that the account may receive all that it asks for; in a call, a price and no fill-or-kill
    changes     the reserve moves from free to escrowed; each fill delivers both legs; the rest waits in the book or is
                released; a replaced order ends; orders that it meets and that may not fill are cancelled
    refuses     unknown_book, not_permitted, block_full, book_closed, inactive, quarantined, unapproved_money,
                venue_off, expelled, identifier_used, zero_amount, bad_trading_order, off_limits, wrong_time,
                unknown_trading_order, trading_order_ended, overflow, insufficient_free, not_filled, self_trade,
                over_limit, the guards
    """

    def must_sign(self, books: Books, operation: EnterTradingOrder) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: EnterTradingOrder, block: BlockContext) -> None:
        book, identifier = OrderBook(books, block, operation.book), operation.id
        row, account = book.row, operation.account or operation.by
        book.note_order(account, operation.side)
        position = None if account == operation.by else _require_may_sign_for(books, block, operation, row)
        if row.is_halted or row.phase in (BookPhase.CLOSED, BookPhase.DELISTED):
            raise Refused(Reason.BOOK_CLOSED, "halted" if row.is_halted else row.phase.name.lower())
        if row.is_past_close(block.time_ms):
            raise Refused(Reason.BOOK_CLOSED, "closed")
        require_idle(book)
        require_tradable(books, row)
        if asset := asset_being_counted(books, row):
            raise until_counted(books, asset)
        for earlier in identifier, *repeated_ids(books, block, operation):
            if open_order(books, earlier) or finished_order(books, block.time_ms, earlier):
                raise Refused(Reason.IDENTIFIER_USED)
        note_private_id(books, block, operation)
        ticker, price = book.ticker, _limit_of(operation, row)
        _require_sound(books, block, operation, row)
        note_order_value(block, row.value_of(operation.quantity, price))
        order = TradingOrder(
            *(book.id, account, operation.side, price, operation.quantity, 0, 0, ticker.sequence + 1),
            *(operation.time_in_force, operation.expires_ms, operation.self_trade, block.time_ms),
            *(account != operation.by, operation.reference, operation.replaces),
        )
        book.store_ticker(replace(ticker, sequence=order.sequence))
        released = 0
        if operation.replaces:
            old = _require_open(books, block, operation.replaces)
            order, released = _replace(book, old, order), row.reserve_for(old.order)[1] * old.order.is_by_venue
        if position is not None:
            _draw_position(books, block, position, row.reserve_for(order)[1], released)
        book.add(identifier, order)
        require_may_fill(books, block, row, identifier, order, order.remaining, order.price)
        if row.phase is BookPhase.CONTINUOUS:
            _match(book, identifier, order)
            return
        if order.time_in_force is TimeInForce.IOC:
            books.put(Immediate, Immediate.key(book.id, identifier), Immediate())
        if row.phase is BookPhase.BATCH and (order.time_in_force is TimeInForce.IOC or book.is_crossed()):
            schedule(books, block.time_ms, DueKind.UNCROSS_BOOK, book.id)


def _require_may_sign_for(
    books: Books, block: BlockContext, operation: EnterTradingOrder, row: BookRow
) -> Position | None:
    """Refuse unless the book's venue may enter orders for the account. Return the position that the order draws on."""
    position = Position(operation.account, row.money if operation.side is Side.BUY else row.security, row.venue)
    commitment, is_venue = position.read(books), operation.by == row.venue
    is_authorised = is_venue and has_authorised(books, row.venue, operation.account)
    if commitment is not None and block.time_ms >= commitment.ends_ms:
        commitment = None
    if is_venue and commitment is not None and block.has(Gate.RESERVATIONS_SERVE_BOOKS):
        if commitment.is_capped or (is_authorised and position.available(books, commitment)):
            block.effort.note(SlowPath.ORDER_ON_COMMITMENT)
            return position
    if not is_authorised:
        raise Refused(Reason.NOT_PERMITTED, "only the book's venue signs for an account, with its authority")
    if commitment is not None and commitment.is_capped:
        raise Refused(Reason.OVER_LIMIT, f"committed position in {asset_text(position.asset)}")
    return None


def _draw_position(books: Books, block: BlockContext, position: Position, needed: int, released: int) -> None:
    """Free a position's units for an order's reserve. ``released`` come from the venue's order that it replaces."""
    row = position.read(books)
    assert row is not None, "the position was read before"
    row, part = position.draw(books, row, max(0, needed - released))
    position.write(books, replace(row, freed=min(row.freed + part, U64_MAX)))
    position.give_back(books, block, row, part, ReleaseUnits.code)


def _limit_of(operation: EnterTradingOrder, row: BookRow) -> int:
    """Return the limit of an order. That of a market order without a cap is the book's price limit."""
    if operation.price % row.tick:
        raise Refused(Reason.BAD_TRADING_ORDER, f"tick {price_text(row.tick)}")
    if operation.price:
        if not row.lowest <= operation.price <= row.highest:
            raise off_limits(row)
        return operation.price
    if operation.time_in_force not in _IMMEDIATE or row.phase is not BookPhase.CONTINUOUS:
        raise Refused(Reason.BAD_TRADING_ORDER, "without a price: ioc or fok, in continuous trading")
    if operation.side is Side.BUY and row.price_limit == NO_RATE:
        raise Refused(Reason.BAD_TRADING_ORDER, "a market buy needs a cap: the book has no price limit")
    return row.highest if operation.side is Side.BUY else row.lowest


def _require_sound(books: Books, block: BlockContext, operation: EnterTradingOrder, row: BookRow) -> None:
    require_amount(operation.quantity)
    lot = row.buy_lot if operation.side is Side.BUY and row.buy_lot else row.lot
    if operation.quantity % lot:
        raise Refused(Reason.BAD_TRADING_ORDER, f"lot {amount_text(lot, require_asset(books, row.security).decimals)}")
    if operation.time_in_force is TimeInForce.FOK and row.phase is not BookPhase.CONTINUOUS:
        raise Refused(Reason.BAD_TRADING_ORDER, "fill-or-kill needs continuous trading")
    if operation.expires_ms and operation.time_in_force in _IMMEDIATE:
        raise Refused(Reason.BAD_TRADING_ORDER, "an immediate order has no expiry")
    if 0 < operation.expires_ms < block.time_ms:
        raise Refused(Reason.WRONG_TIME, "the expiry has passed")


def _replace(book: OrderBook, old: Resting, order: TradingOrder) -> TradingOrder:
    """End the order that ``order`` replaces, and return ``order`` with the old order's fills.

    It keeps the old priority if its price is the same and its quantity is no larger.
    """
    before = old.order
    if (before.book, before.account, before.side) != (order.book, order.account, order.side):
        raise Refused(Reason.BAD_TRADING_ORDER, "a replacement keeps the book, the account and the side")
    _require_unlocked(book, before)
    if 0 < before.expires_ms < book.block.time_ms:
        raise Refused(Reason.TRADING_ORDER_ENDED, "expired")
    if order.quantity <= before.filled:
        raise Refused(Reason.BAD_TRADING_ORDER, "the quantity must be above what has filled")
    book.finish(old, TradingOrderStatus.REPLACED)
    keeps_priority = order.price == before.price and order.quantity <= before.quantity
    sequence = before.sequence if keeps_priority else order.sequence
    return replace(order, filled=before.filled, value=before.value, sequence=sequence)


def _match(book: OrderBook, identifier: bytes, order: TradingOrder) -> None:
    """Match an incoming order in continuous trading."""
    books, budget, effort, is_cut_short = book.books, book.block.matches, book.block.effort, False
    rest: TradingOrder | None = order
    for count, resting in enumerate(book.queue(order.side.opposite)):
        price = resting.order.price
        if rest is None or (price > order.price if order.side is Side.BUY else price < order.price):
            break
        book.note_order(resting.order.account, resting.order.side)
        cost = 0 if count < INCLUDED_MATCHES else _match_cost(book, order, resting.order)
        work = MATCH_WORK * (cost or effort.is_simple)  # The charge of a simple transaction covers no match in Python.
        is_too_costly = count < MAX_MATCHES and not effort.has_room(work)
        if is_too_costly:
            effort.note(SlowPath.MATCH_LIMIT)
        if count == MAX_MATCHES or is_too_costly or not budget.take(cost):
            # Without any room for effort, a later block will have some.
            if order.time_in_force is TimeInForce.FOK and (count == MAX_MATCHES or (is_too_costly and effort.limit)):
                effort.note(SlowPath.MATCH_LIMIT)
                raise Refused(Reason.NOT_FILLED, f"fill-or-kill meets at most {count} orders")
            is_cut_short = True
            break
        effort.add(work)
        book.match(Resting(identifier, rest), resting)
        rest = open_order(books, identifier)
    if order.time_in_force is TimeInForce.FOK:
        _require_filled(book, identifier, is_cut_short=is_cut_short)
    elif is_cut_short:
        if order.time_in_force is TimeInForce.IOC:
            books.put(Immediate, Immediate.key(book.id, identifier), Immediate())
        begin(book, Stage.MATCHING)
    elif rest is not None and order.time_in_force is TimeInForce.IOC:
        book.finish(Resting(identifier, rest), TradingOrderStatus.CANCELLED, Reason.NOT_FILLED)


def _match_cost(book: OrderBook, *orders: TradingOrder) -> int:
    books, is_by_asset = book.books, book.block.has(Gate.FLAGS_BY_ASSET)
    for order in orders:
        flags, reserved = require_account(books, order.account).flags & _ORDERED, book.row.reserve_for(order)[0]
        if flags and (not is_by_asset or is_concerned(books, flags, reserved, order.account)):
            return ORDERED_MATCH_COST
    return 1


def _require_filled(book: OrderBook, identifier: bytes, *, is_cut_short: bool) -> None:
    if is_cut_short:
        raise Refused(Reason.BLOCK_FULL, "matches of this block")
    finished = finished_order(book.books, book.block.time_ms, identifier)
    if finished is None:
        raise Refused(Reason.NOT_FILLED)
    if finished.status is not TradingOrderStatus.FILLED:
        raise Refused(Reason(finished.reason), finished.rule)


class CancelTradingOrderRule:
    """Cancels the rest of a trading order.

    who may     the order's account, or the book's venue
    signed by   by
    needs       an open order; no locked call, unless the book is halted, the market is stopped or the order is a day
                old
    changes     the order ends, and its reserve moves from escrowed to free
    refuses     unknown_trading_order, trading_order_ended, not_a_participant, block_full, book_closed
    """

    def must_sign(self, books: Books, operation: CancelTradingOrder) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: CancelTradingOrder, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        resting = _require_open(books, block, operation.order)
        book, order = OrderBook(books, block, resting.order.book), resting.order
        book.note_order(order.account, order.side)
        note_cancellation(block, operation.by, order.account, book.row.venue)
        if operation.by != order.account and not is_venue_of(books, book.row, operation.by):
            raise Refused(Reason.NOT_A_PARTICIPANT)
        if not (book.row.is_halted or (block.has(Gate.DAY_ORDERS_END_WITH_DAY) and current_stop(books))):
            require_idle(book)
            _require_unlocked(book, order)
        is_own = operation.by == order.account or order.is_by_venue
        book.finish(resting, TradingOrderStatus.CANCELLED, rule="" if is_own else "by the venue")
