"""The work on a book that may take several blocks: auctions, the rest of a large order, and the close.

One scheduled task runs a page of steps, and schedules itself again. Each step reads or ends one or two orders, and
costs 1. While the ``Uncrossing`` row exists, the book's orders and cancellations are deferred.

    stage       one step                                                          then
    MATCHING    matches the best bid and ask, for an order that needed more       CLEARING
    PRICING     screens the next order, and offsets it (``auction_price.py``)     FILLING
    FILLING     matches the best bid and ask at the auction price                 PRICING if still crossed, or CLEARING
    CLEARING    deletes an ``Interest``, or ends an immediate-or-cancel order     ``next_stage``
    CLOSING     ends a day order, or any order of a delisted book                 ``next_stage``

Screening cancels an order that could not fill completely, so that it does not move the price. That includes one that
crosses an order of its own party which the search has read before; bids are read first. A fill can still fail, if a
freeze arrives between two blocks. The book may then stay crossed, and another round prices the rest. After
``MAX_ROUNDS`` the rest goes through MATCHING.

An obstacle for the whole book, such as a suspended instrument, halts it instead of cancelling its orders.
Work that a stop, an outage or a backlog has delayed beyond ``AUCTION_GRACE_MS`` after the close trades no more.

The core runs the same steps (``native/exchange/``): keep both in sync.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.parties import beneficial_owner_of, customer_of
from p2pledger.market.features.exchange.auction_price import offset, price_of
from p2pledger.market.features.exchange.checks import asset_being_counted, require_may_fill, require_tradable
from p2pledger.market.features.exchange.matching import OrderBook, Resting
from p2pledger.market.features.exchange.rows import (
    AUCTION_GRACE_MS,
    Front,
    Immediate,
    Interest,
    Stage,
    Uncrossing,
    open_order,
    position_of,
)
from p2pledger.market.features.exchange.terms import with_reference_price
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.trading import BookPhase, Side, TimeInForce, TradingOrderStatus
from p2pledger.primitives.reasons import Reason

PAGE_STEPS: Final = 32
RETRY_MS: Final = 1_000
MAX_ROUNDS: Final = 4
"""The limit on an auction's price searches. Each reads the crossing orders again, so without a limit, orders that
vanish one by one could make an auction quadratic.
"""


def work_of(book: OrderBook) -> Uncrossing | None:
    return book.books.row(Uncrossing, Uncrossing.key(book.id))


def require_idle(book: OrderBook) -> None:
    """Defer a transaction until the book's auction, matching or close is finished.

    A transaction that started the auction, matching or close itself is refused instead, because it would be deferred
    again on every attempt.
    """
    if work_of(book) is None:
        return
    begun = {key for table, key in book.books.written_keys() if table is Uncrossing.table and key[0] == Uncrossing.kind}
    if begun:
        book.block.effort.note(SlowPath.OWN_UNCROSSING)
    if Uncrossing.key(book.id) in begun:
        raise Refused(Reason.BOOK_CLOSED, "the book is uncrossing: needs a separate transaction")
    raise Refused(Reason.BLOCK_FULL, "the book is uncrossing")


def begin(book: OrderBook, stage: Stage | None) -> None:
    """Schedule a stage for the next block. If work is under way, do nothing: it picks its next stage when it ends."""
    if stage is not None and work_of(book) is None:
        book.books.put(Uncrossing, Uncrossing.key(book.id), Uncrossing(stage))
        schedule(book.books, book.block.time_ms, DueKind.UNCROSS_BOOK, book.id)


def next_stage(book: OrderBook, *, ends_call: bool = False) -> Stage | None:
    """Return the stage of work that the book needs next in its present phase, or None if it needs none."""
    row = book.row
    if (ends_call or row.phase in (BookPhase.CONTINUOUS, BookPhase.BATCH)) and not row.is_halted and book.is_crossed():
        return Stage.PRICING
    if not row.phase.is_call and any(book.books.rows(Immediate, Immediate.prefix(book.id))):
        return Stage.CLEARING
    return Stage.CLOSING if row.must_close else None


def uncross_book(books: Books, block: BlockContext, reference: bytes) -> int:
    """Run the next page of a book's auction, matching or close, and return its cost."""
    book, steps = OrderBook(books, block, reference), 0
    if asset_being_counted(books, book.row):
        schedule(books, block.time_ms + RETRY_MS, DueKind.UNCROSS_BOOK, reference)
        return 1
    work = work_of(book) or _work_for(next_stage(book))
    while work is not None and steps < PAGE_STEPS:
        work, steps = step(book, work), steps + 1
    books.put(Uncrossing, Uncrossing.key(reference), work)
    if work is not None:
        schedule(books, block.time_ms, DueKind.UNCROSS_BOOK, reference)
    return max(1, steps)


def step(book: OrderBook, work: Uncrossing) -> Uncrossing | None:
    """Run one step of a book's auction, matching or close. Return its updated progress, or None if it is finished."""
    if work.stage is Stage.CLEARING:
        return _clear(book, work)
    if work.stage is Stage.CLOSING:
        return _close(book, work)
    if not _keeps_trading(book):
        return Uncrossing(Stage.CLEARING)
    return _price(book, work) if work.stage is Stage.PRICING else _match(book, work)


def _work_for(stage: Stage | None) -> Uncrossing | None:
    return None if stage is None else Uncrossing(stage)


def _keeps_trading(book: OrderBook) -> bool:
    if book.row.is_halted or book.row.phase is BookPhase.DELISTED:
        return False
    if book.row.is_past_close(book.block.time_ms - AUCTION_GRACE_MS):
        book.store(replace(book.row, phase=BookPhase.CLOSED, must_close=True))
        return False
    try:
        require_tradable(book.books, book.row)
    except Refused as refusal:
        book.store(replace(book.row, is_halted=True, halt_reason=refusal.rule or refusal.reason.title))
        return False
    return True


def _price(book: OrderBook, work: Uncrossing) -> Uncrossing:
    side, front = (Side.BUY, work.bid) if work.bid.needs_order else (Side.SELL, work.ask)
    resting = book.best(side, front.after)
    if resting is None:
        front = Front(is_at_end=True)
    elif (screened := _screen(book, work, resting)) is None:
        return work
    else:
        work, front = screened, Front(position_of(resting.order), resting.order.price, resting.order.remaining)
    work = replace(work, bid=front) if side is Side.BUY else replace(work, ask=front)
    if not (work.bid.needs_order or work.ask.needs_order):
        work = offset(work)
    if work.bid.needs_order or work.ask.needs_order:
        return work
    price = price_of(work, book)
    return Uncrossing(Stage.FILLING, work.round, low=price, high=price, volume=work.volume)


def _screen(book: OrderBook, work: Uncrossing, resting: Resting) -> Uncrossing | None:
    """Check an order that an auction's price search has reached, and add it to its party's ``Interest``.

    If it has expired or cannot fill, end it and return None.
    """
    if book.expire(resting):
        return None
    books, order, newcomers = book.books, resting.order, work.newcomers
    party, is_bid = beneficial_owner_of(books, order.account), order.side is Side.BUY
    # Holder rules count a sub-account with its customer. For self-trades it stands alone, as in ``same_party``.
    trader = order.account if customer_of(books, order.account) else party
    interest = _read_interest(book, work, trader)
    try:
        if 0 < interest.ask_price <= order.price if is_bid else interest.bid_price >= order.price:
            raise Refused(Reason.SELF_TRADE)
        bought = _read_interest(book, work, party).bid_quantity if is_bid else 0
        require_may_fill(books, book.block, book.row, *resting, order.remaining, order.price, bought_before=bought)
        if is_bid and not bought:
            newcomers += holders.is_newcomer(books, book.row.security, party, newcomers)
    except Refused as refusal:
        book.cancel(resting, refusal)
        return None
    if is_bid:
        interest = replace(interest, bid_price=interest.bid_price or order.price)
    else:
        interest = replace(interest, ask_price=interest.ask_price or order.price)
    books.put(Interest, Interest.key(book.id, trader), interest)
    if is_bid:
        total = replace(_read_interest(book, work, party), bid_quantity=min(bought + order.remaining, U64_MAX))
        books.put(Interest, Interest.key(book.id, party), total)
    return replace(work, newcomers=newcomers)


def _read_interest(book: OrderBook, work: Uncrossing, party: bytes) -> Interest:
    row = book.books.row(Interest, Interest.key(book.id, party))
    return row if row is not None and row.round == work.round else Interest(work.round)


def _match(book: OrderBook, work: Uncrossing) -> Uncrossing:
    bid, ask = book.best(Side.BUY), book.best(Side.SELL)
    if bid is None or ask is None or bid.order.price < ask.order.price:
        return Uncrossing(Stage.CLEARING)
    if work.stage is Stage.FILLING and not bid.order.price >= work.low >= ask.order.price:
        return Uncrossing(Stage.PRICING, work.round + 1) if work.round < MAX_ROUNDS else Uncrossing(Stage.MATCHING)
    book.match(bid, ask, work.low)
    return work


def _clear(book: OrderBook, work: Uncrossing) -> Uncrossing | None:
    books = book.books
    for key, _ in books.rows(Interest, Interest.prefix(book.id)):
        books.put(Interest, key, None)
        return work
    for key, _ in books.rows(Immediate, Immediate.prefix(book.id)):
        books.put(Immediate, key, None)
        # The identifier of an order that ended days ago may name another one by now.
        order = open_order(books, key[33:65])
        if order is not None and order.book == book.id and order.time_in_force is TimeInForce.IOC:
            book.finish(Resting(key[33:65], order), TradingOrderStatus.CANCELLED, Reason.NOT_FILLED)
        return work
    return _work_for(next_stage(book))


def _close(book: OrderBook, work: Uncrossing) -> Uncrossing | None:
    row = book.row
    if row.must_close:
        closed = with_reference_price(row, book.ticker.last_price or row.reference_price)
        book.store(replace(closed, must_close=False))
        return Uncrossing(Stage.CLOSING)
    side, front = (Side.SELL, work.ask) if work.bid.is_at_end else (Side.BUY, work.bid)
    resting = book.best(side, front.after)
    if resting is None and side is Side.SELL:
        return _work_for(next_stage(book))
    if resting is not None and row.phase is BookPhase.DELISTED:
        book.cancel(resting, Refused(Reason.BOOK_CLOSED, "delisted"))
    elif resting is not None and resting.order.time_in_force is not TimeInForce.GTC:
        book.finish(resting, TradingOrderStatus.EXPIRED)
    front = Front(is_at_end=True) if resting is None else Front(position_of(resting.order))
    return replace(work, bid=front) if side is Side.BUY else replace(work, ask=front)
