"""Who trades with whom on the exchange, how much and at which price; and why each trading order ends.

The books follow a block's operations and movements in their sequence, so they check the core and Python alike. Rows
tell them only the stated reason for an order's end, and when a timetable changed the phase. The first fault raises
``Finding``: the model cannot go on after it.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from fractions import Fraction

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.exchange import rows
from p2pledger.market.holdings.buckets import FREE_SPOT, Encumbrance, Spot
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.holdings.stop import current_stop
from p2pledger.market.rule import Refused
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.trading import (
    AdmitTrader,
    BookPhase,
    CancelTradingOrder,
    EnterTradingOrder,
    HaltBook,
    SelfTradePolicy,
    SetBook,
    SetBookPhase,
    Side,
    TimeInForce,
    TradingOrderStatus,
)
from p2pledger.primitives.reasons import Reason
from tests.market.market_world import DAY_MS, HOUR_MS
from tests.market.walk.books import obstacles
from tests.market.walk.books.order_book import CALLS, SHUT, Order, OrderBook, Uncrossing
from tests.market.walk.books.records import Block, Task, name, scale

_CODES = (EnterTradingOrder.code, CancelTradingOrder.code)
_MAX_MATCHES = 256
_ONE_PAGE = 13
"""An auction of so many orders runs in one task, so nothing can come between its pricing and its fills."""
_MAX_BUSY_BLOCKS = 60


class Finding(Exception):
    """The ledger did something that the manual does not allow."""


def _require(condition: object, finding: str) -> None:
    if not condition:
        raise Finding(finding)


def _is_late(row: rows.BookRow | None, time_ms: int) -> bool:
    """Return whether a session has ended an hour ago, or before the timetable has reached its close."""
    return bool(row and row.is_past_close(time_ms - (0 if 0 < row.next_ms < row.closes_ms else HOUR_MS)))


@dataclass
class Exchange:
    """``changes`` are the phases that this block's tasks set (None: deleted), each after the book's open quantity then.

    Tasks only lower that quantity, so it places a change among their movements. The flag says that the book was busy.
    """

    counts: Counter[str]
    books: dict[bytes, OrderBook] = field(default_factory=dict)
    members: set[tuple[bytes, bytes]] = field(default_factory=set)
    changes: dict[bytes, deque[tuple[int, BookPhase | None, bool]]] = field(default_factory=dict)
    turns: int = 0

    def task(self, task: Task) -> Iterator[str]:
        for key, was, now in task.changed(rows.BookRow):
            phase, book = now and now.phase, self.books[key[1:33]]
            if (book.uncrossing or was.phase not in SHUT) and any(_is_late(each, task.time_ms) for each in (was, now)):
                book.was_halted = True  # The auction of a session that has ended is not owed.
            if phase is was.phase:
                continue
            if task.kind is DueKind.DELIST_BOOKS:
                is_right = phase is BookPhase.DELISTED and task.before.asset(was.security).flags & AssetFlag.MATURED
            elif was.phase is BookPhase.DELISTED:
                is_right = phase is None
            else:
                is_right = phase in (BookPhase.CLOSED, *(each.phase for each in was.timetable))
            if not is_right:
                yield f"a task moved book {was.symbol} into a phase that is not in its timetable"
            ticker = rows.ticker_of(task.before, key[1:33])
            lots = ticker.bid_lots + ticker.ask_lots
            units = lots and lots * rows.require_book(task.before, key[1:33]).lot
            is_busy = task.before.row(rows.Uncrossing, rows.Uncrossing.key(key[1:33])) is not None
            self.changes.setdefault(key[1:33], deque()).append((units, phase, is_busy))
            self.counts[f"exchange: phases set by {task.kind.name.lower()}"] += 1

    def block(self, block: Block) -> Iterator[str]:
        try:
            _Replay(self, block).run()
        except Finding as finding:
            yield str(finding)


class _Replay:
    """Applies one block to the model. ``movements`` are those of the exchange that it has not yet explained."""

    def __init__(self, exchange: Exchange, block: Block) -> None:
        self.exchange, self.books, self.block, self.now_ms = exchange, exchange.books, block, block.time_ms
        self.movements: deque[Movement] = deque()
        self.ended: list[bytes] = []
        self.joined: set[bytes] = set()
        """The books that got a new order."""

    def run(self) -> None:
        block = self.block
        own = [(at, x) for at, x in enumerate(block.movements) if x.operation in _CODES and x.cause is not Cause.ORDER]
        self.movements += (each for at, each in own if at < block.task_movements)
        self._tasks()
        self._reorganisations()
        self.movements += (each for at, each in own if at >= block.task_movements)
        for operation in block.operations:
            self._seizures()
            self._operation(operation)
        self._seizures()
        _require(not self.movements, "a reserve moved, and no operation explains it")
        for identifier, book in self.books.items():
            self._end_of_block(identifier, book)
        if own or any(row.table is Table.ORDER_BOOKS for row in block.rows):
            self._compare_orders()

    def _count(self, what: str) -> None:
        self.exchange.counts[f"exchange: {what}"] += 1

    # Scheduled tasks

    def _tasks(self) -> None:
        self._phase_changes()
        while self.movements:
            book, order = self._next_order()
            if self.movements[0].operation == CancelTradingOrder.code:
                self._end_by_rule(book, order)
            else:
                self._uncross(book)
            self._phase_changes()
        _require(not any(self.exchange.changes.values()), "a book changed its phase with orders that it did not have")

    def _reorganisations(self) -> None:
        for outturns in self.block.converted:
            for book in self.books.values():
                if book.terms.security == outturns.terms.asset:
                    _require(not book.orders, "an order has outlived its units")
                    is_quoted_ex = 0 < outturns.terms.ex_day <= outturns.terms.record_day
                    book.split(Fraction(1) if is_quoted_ex else outturns.ratio or Fraction(1))

    def _phase_changes(self) -> None:
        for identifier, changes in self.exchange.changes.items():
            while changes and changes[0][0] == sum(order.rest for order in self.books[identifier].orders.values()):
                _, phase, is_busy = changes.popleft()
                if phase is None:
                    _require(not self.books.pop(identifier).orders, "a book was deleted with its orders")
                else:
                    self._expect_halt(self.books[identifier])
                    self.books[identifier].change_phase(phase, is_busy=is_busy)
        for book in self.books.values():
            self._expect_halt(book)

    def _expect_halt(self, book: OrderBook) -> None:
        """The task of a crossed book may halt it at an obstacle, also just before the timetable's next entry."""
        if book.uncrossing and not book.was_halted and obstacles.of_book(self.block, book.terms)[1]:
            book.was_halted = True

    def _uncross(self, book: OrderBook) -> None:
        work, pair = book.uncrossing, book.crossing()
        _require(work and pair, f"a task made a trade in a book that is {book.phase.name.lower()}, and owed none")
        bid, ask = pair
        if not work.is_auction and not book.was_halted:
            self._count("fills of a large order in later blocks")
            self._fill(book, bid, ask, min(pair, key=lambda order: order.turn).price)
            return
        if not work.price and not work.has_changed and work.is_auction:
            price = book.auction_price()
            self._count(f"auctions whose price was checked, {book.terms.auction_rule.name.lower()}")
        elif work.price and work.is_auction and not (work.has_changed and not bid.price >= work.price >= ask.price):
            price = work.price
        else:
            price = 0
            self._count("auction prices after a change")
        self._count("auction fills" + " over several pages" * (work.size > 32))
        work.price = self._fill(book, bid, ask, price)

    # Operations

    def _operation(self, act: object) -> None:
        match act:
            case SetBook():
                self._set_book(act)
            case SetBookPhase():
                book = self._idle(act.book) if act.phase is not BookPhase.DELISTED else self.books[act.book]
                book.phase_set_ms = self.now_ms
                book.change_phase(act.phase)
            case HaltBook():
                book = self.books[act.book]
                book.is_halted, book.was_halted = act.on, book.was_halted or act.on
                if book.uncrossing and book.was_halted:  # The work either goes on, or begins again as an auction.
                    book.uncrossing.is_auction = False
                elif not book.uncrossing and book.phase in (BookPhase.CONTINUOUS, BookPhase.BATCH):
                    book.begin_auction()
            case AdmitTrader():
                (self.exchange.members.add if act.on else self.exchange.members.discard)((act.venue, act.party))
            case EnterTradingOrder():
                self._enter(act)
            case CancelTradingOrder():
                book, order = self._next_order()
                _require(order.id == act.order, "a cancellation released another order")
                _require(act.by in (order.account, book.terms.venue), f"{name(act.by)} cancelled a stranger's order")
                self._withdraw(book, order, TradingOrderStatus.CANCELLED)

    def _idle(self, identifier: bytes) -> OrderBook:
        """Return a book that has just taken a transaction, which proves that it had no work left."""
        book = self.books[identifier]
        _require(
            not book.uncrossing or book.was_halted or book.phase is BookPhase.BATCH,
            "a transaction came before the auction or the order that the book was owed",
        )
        book.take_closing_price()
        book.is_closing = False
        return book

    def _set_book(self, act: SetBook) -> None:
        unit = scale(self.block.after, act.security, act.money) / (act.quoted_per * 10**8)
        self.books.setdefault(act.id, OrderBook(act, unit, phase=BookPhase.DELISTED))
        book = self._idle(act.id)
        is_new, was = book.phase is BookPhase.DELISTED, book.terms
        book.terms, book.reference = act, act.reference_price or book.reference
        if (was.calendar, was.timetable) != (act.calendar, act.timetable):
            for order in book.orders.values():
                order.close_ms = 0
        if is_new:
            book.phase, book.is_halted = BookPhase.CLOSED, False
        if act.timetable and (is_new or (was.calendar, was.timetable) != (act.calendar, act.timetable)):
            book.phase_set_ms = -1
            book.change_phase(self._first_phase(act.id, book))
        elif is_new:
            book.change_phase(BookPhase.CONTINUOUS)

    def _first_phase(self, identifier: bytes, book: OrderBook) -> BookPhase:
        """Return the phase of a new timetable. Its calendar may have changed later in the block."""
        phase = self._timetable(book, self.block.after)[1]
        with suppress(Refused):  # The calendar may be new.
            earlier = self._timetable(book, self.block.before)[1]
            if earlier is self.block.after.row(rows.BookRow, rows.BookRow.key(identifier)).phase:
                return earlier
        return phase

    def _timetable(self, book: OrderBook, books: Books) -> tuple[int, BookPhase]:
        """Return the time and the phase of the timetable's last entry."""
        calendar, entries = require_calendar(books, book.terms.calendar), []
        today = calendar.day_of(self.now_ms)
        for day in (today - 1, today):
            cut_off = calendar.minutes_of(day)[1]
            for each in book.terms.timetable:
                minute = min(each.minute, cut_off) if cut_off < calendar.cut_off_minute else each.minute
                if day < today or calendar.time_ms(day, minute) <= self.now_ms:
                    phase = each.phase if calendar.is_business_day(day) else BookPhase.CLOSED
                    entries.append((calendar.time_ms(day, minute), phase))
        return entries[-1]

    def _enter(self, act: EnterTradingOrder) -> None:
        book, exchange = self._idle(act.book), self.exchange
        _require(book.phase not in SHUT and not book.is_halted, "a closed or halted book took an order")
        _require(book.phase is not BookPhase.CONTINUOUS or not book.crossing(), "a crossed book took an order")
        (lowest, highest), exchange.turns = book.limits(), exchange.turns + 1
        price = act.price or (highest if act.side is Side.BUY else lowest)
        order = Order(act.id, act, price, exchange.turns, self.now_ms)
        if act.time_in_force is TimeInForce.DAY and self.block.rules_version >= 6:
            order.close_ms = book.close_after(self.now_ms)
        is_over = any(0 < each.close_ms <= self.now_ms for each in book.orders.values())
        _require(not is_over, "a book took an order while it had day orders of an earlier session")
        lot = (book.terms.buy_lot if order.is_bid else 0) or book.terms.lot
        is_sound = lowest <= price <= highest and not price % book.terms.tick and not act.quantity % lot
        _require(is_sound and not order.has_expired(self.now_ms), "an order does not fit its book")
        if act.replaces:
            old = book.orders.get(act.replaces)
            _require(old and (old.account, old.is_bid) == (order.account, order.is_bid), "a stranger's order replaced")
            self._withdraw(book, old, TradingOrderStatus.REPLACED)
            order.filled, order.value = old.filled, old.value
            if price == old.price and act.quantity <= old.terms.quantity:
                order.turn = old.turn
                self._count("replacements that kept their priority")
        asset, amount = book.reserve(order)
        self._moved("a reserve", asset, amount, order.account, FREE_SPOT, order.account, _spot(order))
        self._require_free_to_fill(book, order, order.rest, price)
        book.orders[order.id], book.uncrossing, book.was_halted, book.was_busy = order, None, False, False
        self.joined.add(act.book)
        self._count(f"orders entered, {book.phase.name.lower()}")
        if book.phase is BookPhase.CONTINUOUS:
            self._match(book, order)
        elif book.phase is BookPhase.BATCH:
            book.begin_auction()
        _require(act.time_in_force is not TimeInForce.FOK or not order.rest, "a fill-or-kill order was not filled")

    def _match(self, book: OrderBook, incoming: Order) -> None:
        for count in range(_MAX_MATCHES + 1):
            if not (pair := book.crossing()):
                break
            if count == _MAX_MATCHES:
                book.uncrossing = Uncrossing(False, len(book.orders))
                return
            _, order = self._next_order()
            if self.movements[0].operation == CancelTradingOrder.code:
                _require(order in pair, "a crossing order was skipped")
                self._end_by_rule(book, order)
            else:
                self._count("continuous fills")
                self._fill(book, *pair, pair[incoming.is_bid].price)
        if incoming.id in book.orders and incoming.terms.time_in_force is TimeInForce.IOC:
            _require(self._next_order()[1] is incoming, "an immediate order rests in the book")
            self._end_by_rule(book, incoming)

    def _withdraw(self, book: OrderBook, order: Order, status: TradingOrderStatus) -> None:
        is_locked = book.phase is BookPhase.LOCKED_CALL and self.now_ms - order.entered_ms < DAY_MS
        is_stopped = self.block.rules_version >= 6 and any(map(current_stop, (self.block.before, self.block.after)))
        _require(not is_locked or is_stopped or book.is_halted or book.was_halted, "an order left a locked call")
        self._end(book, order, status, is_screened=not is_stopped)
        self._count(f"orders {status.name.lower()} by request")

    def _seizures(self) -> None:
        while self.movements and self.movements[0].operation == CancelTradingOrder.code:
            book, order = self._next_order()
            if self._finished(order).rule != "seizure":
                return
            self._end_by_rule(book, order)

    # Fills and ends

    def _next_order(self) -> tuple[OrderBook, Order]:
        """Return the order whose reserve moves next."""
        identifier = self.movements[0].source_spot.reference if self.movements else b""
        found = [(book, book.orders[identifier]) for book in self.books.values() if identifier in book.orders]
        _require(found, "an open order had to trade or end, and none did")
        return found[0]

    def _moved(self, what: str, asset: bytes, amount: Fraction | int, *way: bytes | Spot) -> None:
        _require(self.movements, f"{what} is missing")
        got = self.movements.popleft()
        is_its_turn = (got.asset, got.source, got.source_spot, got.target, got.target_spot) == (asset, *way)
        _require(is_its_turn, f"{what} is not that of the order whose turn it is")
        _require(got.amount == amount, f"{what} is {got.amount} instead of {amount}")

    def _fill(self, book: OrderBook, bid: Order, ask: Order, price: int) -> int:
        """Check a trade of the best orders, and return its price. A price of 0 is any within both limits."""
        quantity, terms = min(bid.rest, ask.rest), book.terms
        _require(not book.is_halted and book.phase is not BookPhase.DELISTED, "a halted or delisted book traded")
        self._moved("a delivery", terms.security, quantity, ask.account, _spot(ask), bid.account, FREE_SPOT)
        price = price or self.movements[0].amount / (quantity * book.unit)
        _require(ask.price <= price <= bid.price and not price % terms.tick, "a price is beyond an order's limit")
        _require(book.limits()[0] <= price <= book.limits()[1], "a trade is beyond the price limits")
        value, saved = quantity * price * book.unit, quantity * (bid.price - price) * book.unit
        self._moved("a payment", terms.money, value, bid.account, _spot(bid), ask.account, FREE_SPOT)
        if saved:
            self._moved("a refund", terms.money, saved, bid.account, _spot(bid), bid.account, FREE_SPOT)
        _require(not all(self._same_party(bid, ask)), f"{name(bid.account)} traded with itself")
        self.exchange.counts["exchange: fills of 2^60 or more"] += max(quantity, value) >= 2**60
        for order in bid, ask:
            _require(not order.has_expired(self.now_ms), "an expired order traded")
            _require(not 0 < order.close_ms <= self.now_ms - HOUR_MS, "a day order traded after its day")
            self._require_free_to_fill(book, order, quantity, price)
            order.filled, order.value = order.filled + quantity, order.value + int(value)
            if not order.rest:
                self._end(book, order, TradingOrderStatus.FILLED)
        book.last_price = int(price)
        return book.last_price

    def _obstacles(self, book: OrderBook, order: Order, quantity: int, price: int) -> tuple[set[Reason], set[Reason]]:
        receipt = quantity if order.is_bid else quantity * price * book.unit
        certain, possible = obstacles.of_order(self.block, book.terms, order, receipt)
        lowest, highest = book.limits()
        own = {Reason.OFF_LIMITS} if (order.price > highest if order.is_bid else order.price < lowest) else set()
        is_old = [self._is_priced_cum(books, book, order) for books in (self.block.before, self.block.after)]
        if any(is_old):
            (own if all(is_old) else possible).add(Reason.LATE)
        admitted = [(book.terms.venue, party) in self.exchange.members for party in self._parties(order)]
        if book.terms.members_only and not all(admitted):
            (possible if any(admitted) else own).add(Reason.NOT_PERMITTED)
        return certain | own, possible | own

    def _is_priced_cum(self, books: Books, book: OrderBook, order: Order) -> bool:
        """Return whether the order's price includes a dividend or coupon that a trade would no longer bring."""
        bought = book.terms.security if order.is_bid else book.terms.money
        actions = [
            row
            for _, row in books.rows(ActionRow)
            if row.terms.asset == bought and row.status is not ActionStatus.WITHDRAWN and not row.is_for_vote
        ]
        misses_coupon = order.is_bid and any(
            order.entered_ms < row.record_ms <= self.now_ms
            for row in actions
            if row.terms.kind in (ActionKind.INTEREST, ActionKind.AMORTISATION)
        )
        misses_dividend = any(
            order.entered_ms < row.ex_ms <= self.now_ms
            for row in actions
            if row.terms.kind.has_ex_date or (row.terms.ex_day and row.status < ActionStatus.PAID)
        )
        version = self.block.rules_version
        return (version >= 8 and misses_dividend) or (version >= 10 and misses_coupon)

    def _require_free_to_fill(self, book: OrderBook, order: Order, quantity: int, price: int) -> None:
        certain = self._obstacles(book, order, quantity, price)[0] | obstacles.of_book(self.block, book.terms)[0]
        _require(not certain, f"{name(order.account)} traded despite {sorted(each.title for each in certain)}")

    def _parties(self, order: Order) -> list[bytes]:
        return [holder_of(books, order.account) for books in (self.block.before, self.block.after)]

    def _same_party(self, one: Order, other: Order) -> list[bool]:
        return [mine == theirs for mine, theirs in zip(self._parties(one), self._parties(other), strict=True)]

    def _finished(self, order: Order) -> rows.FinishedOrder:
        row = rows.finished_order(self.block.after, self.now_ms, order.id)
        _require(row, "an order has ended without a record")
        return row

    def _end(self, book: OrderBook, order: Order, status: TradingOrderStatus, *, is_screened: bool = True) -> None:
        """``is_screened``: an auction that begins after this reason arose must leave the order out of its price."""
        if order.rest:
            asset, amount = book.reserve(order)
            self._moved("a release", asset, amount, order.account, _spot(order), order.account, FREE_SPOT)
        row = self._finished(order)
        is_same = (row.status, row.order.filled, row.order.value) == (status, order.filled, min(order.value, 2**64 - 1))
        _require(is_same, "the record of a finished order is wrong")
        del book.orders[order.id]
        self.ended.append(order.id)
        if (work := book.uncrossing) and order.rest:
            work.has_changed |= not is_screened or work.size > _ONE_PAGE
        if not book.crossing():
            book.uncrossing = None

    def _end_by_rule(self, book: OrderBook, order: Order) -> None:
        """Check that the stated reason for an order's end is true."""
        row, time_in_force = self._finished(order), order.terms.time_in_force
        reason, is_screened = Reason(row.reason), True
        stated = "expired" if row.status is TradingOrderStatus.EXPIRED else reason.title
        if row.status is TradingOrderStatus.EXPIRED:
            is_at_close = book.is_closing and time_in_force is not TimeInForce.GTC
            is_true = order.has_expired(self.now_ms) or (is_at_close and (not book.uncrossing or book.was_halted))
            stated += " at the close" * (not order.has_expired(self.now_ms))
        elif reason is Reason.NOT_FILLED:
            is_over = (book.phase not in CALLS or book.was_busy) and (not book.uncrossing or book.was_halted)
            is_true = time_in_force is TimeInForce.IOC and is_over
        elif reason is Reason.BOOK_CLOSED:
            is_true = book.phase is BookPhase.DELISTED
        elif reason is Reason.REGISTER_CLOSED:
            is_true, book.was_halted = book.terms.security in self.block.cancelled, True
        elif reason is Reason.SELF_TRADE:
            is_true = self._is_self_trade(book, order)
        elif row.rule == "seizure":
            taken = {(each.asset, each.source) for each in self.block.movements if each.cause is Cause.ORDER}
            stated, is_true = "seizure", (book.reserve(order)[0], order.account) in taken
        else:
            certain, possible = self._obstacles(book, order, order.rest, order.price)
            is_true, is_screened = reason in possible, bool(certain)
        _require(is_true, f"an order of {name(order.account)} ended as {stated}, which is not true")
        self._count(f"orders ended, {stated}")
        self._end(book, order, row.status, is_screened=is_screened)

    def _is_self_trade(self, book: OrderBook, order: Order) -> bool:
        if book.uncrossing and (book.uncrossing.is_auction or book.was_halted):
            crossed = (x for x in book.orders.values() if x.is_bid != order.is_bid and x.accepts(order.price))
            return any(any(self._same_party(order, other)) for other in crossed) or book.uncrossing.size > _ONE_PAGE
        older, newer = sorted(book.crossing() or (order, order), key=lambda each: each.turn)
        loser = older if newer.terms.self_trade is SelfTradePolicy.CANCEL_RESTING else newer
        return older is not newer and order is loser and any(self._same_party(older, newer))

    # After the block

    def _end_of_block(self, identifier: bytes, book: OrderBook) -> None:
        block, symbol = self.block, book.terms.symbol
        row = block.after.row(rows.BookRow, rows.BookRow.key(identifier))
        if row.is_halted and not book.is_halted:
            _require(book.was_halted, f"book {symbol} halted without an obstacle")
            self._count("halts by an obstacle")
            book.is_halted = True
        _require((row.phase, row.is_halted) == (book.phase, book.is_halted), f"book {symbol} is in the wrong phase")
        is_busy = block.after.row(rows.Uncrossing, rows.Uncrossing.key(identifier)) is not None
        book.busy_blocks = book.busy_blocks + (not block.has_backlog) if is_busy else 0
        _require(book.busy_blocks <= _MAX_BUSY_BLOCKS, f"book {symbol} stays busy")
        if not block.has_backlog:
            _require(not any(x.has_expired(self.now_ms - 1) for x in book.orders.values()), "an expired order stays")
        is_converting = (
            book.terms.security in block.cancelled and block.after.asset(book.terms.security).flags & AssetFlag.CLOSED
        )
        if (
            is_busy
            or is_converting
            or (book.phase is BookPhase.BATCH and (identifier in self.joined or block.has_backlog))
        ):
            return
        _require(not book.uncrossing or book.was_halted, f"book {symbol} did not get its auction")
        book.take_closing_price()
        book.uncrossing, book.is_closing, book.was_halted = None, False, book.is_halted
        _require(row.reference_price == book.reference, f"book {symbol} has the wrong reference price")
        kinds = {order.terms.time_in_force for order in book.orders.values()}
        stay = {BookPhase.CLOSED: {TimeInForce.GTC}, BookPhase.DELISTED: set()}.get(book.phase)
        if book.phase not in CALLS:
            _require(kinds <= ({TimeInForce.DAY, TimeInForce.GTC} if stay is None else stay), "an order outstays")
        if block.has_backlog or book.phase is BookPhase.DELISTED:
            return
        before = block.before.asset(book.terms.security)
        _require(not (before and before.flags & AssetFlag.MATURED), f"book {symbol} outlives its security")
        if book.terms.timetable and not book.terms.calendar and row.next_ms > self.now_ms + 1_000:
            since_ms, phase = self._timetable(book, block.after)
            is_set_by_venue = book.phase_set_ms >= since_ms
            _require(phase is book.phase or is_set_by_venue, f"book {symbol} does not follow its timetable")

    def _compare_orders(self) -> None:
        after, wanted, reserves = self.block.after, {}, {}
        for book in self.books.values():
            for order in book.orders.values():
                wanted[order.id] = order.account, order.price, order.rest, min(order.value, 2**64 - 1)
                asset, amount = book.reserve(order)
                reserves[asset + order.account + order.id] = amount
        found = {key[1:33]: row.order for key, row in after.rows(rows.OpenOrder)}
        found = {key: (order.account, order.price, order.remaining, order.value) for key, order in found.items()}
        _require(found == wanted, "the open orders are not those of the model")
        known = {*wanted, *self.ended}
        held = {key: row.amount for key, row in after.rows(Encumbrance) if key[48:] in known}
        _require(held == reserves, "the reserves are not what the open orders need")


def _spot(order: Order) -> Spot:
    return Spot(Bucket.ESCROWED, order.id)
