"""A book of bonds at the venue sse, in the world of ``market_world.py``. Prices are written in fen."""

from dataclasses import astuple, replace

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.execution import transition
from p2pledger.market.features.exchange.matching import OrderBook
from p2pledger.market.features.exchange.rows import finished_order, open_order
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.overview import views
from p2pledger.market.rule import BlockContext, MatchBudget
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.market.trading import (
    BookPhase,
    CancelTradingOrder,
    EnterTradingOrder,
    SetBook,
    SetBookPhase,
    Side,
    TimeInForce,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.trading import BookDepth
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.small_market import key
from tests.market.trading import salt

FEN = 10**6
SSE = account("sse")
TERMS = SetBook(SSE, "BOND", BOND, CASH, FEN, 1)
BOOK = TERMS.id
IOC, FOK = {"time_in_force": TimeInForce.IOC}, {"time_in_force": TimeInForce.FOK}
LEI = "5493001KJTIIGC8Y1R12"


def listed(world=None, **terms):
    """Alice and Bob have 1,000 bonds each. They and Carol have 50,000 fen."""
    world = world or founded()
    world.do([SetVenue(account("csdc"), BOND, SSE, True), replace(TERMS, **terms)], "sse", "csdc")
    return world


def bid(name, quantity, fen, **more):
    return EnterTradingOrder(account(name), salt(), BOOK, Side.BUY, quantity, fen * FEN, **more)


def ask(name, quantity, fen, **more):
    return replace(bid(name, quantity, fen, **more), side=Side.SELL)


def name_of(identifier):
    return next(name for name in ("alice", "bob", "carol", "dave", "sse") if account(name) == identifier)


def enter(world, *orders):
    """Send each order in its own transaction, all in one block. Return the last one."""
    outcome = world.outcome([world.signed(each, name_of(each.by)) for each in orders])
    assert all(each.succeeded for each in outcome.receipts()), (list(outcome.receipts()), outcome.rules)
    assert check_invariants(world.version) == []
    return orders[-1]


def cancel(order, by=None):
    return CancelTradingOrder(account(by) if by else order.by, order.id)


def run(world):
    """Make blocks until no task is due, and return their number."""
    blocks = 0
    while (due_ms := next_due_ms(world.version)) is not None and due_ms <= world.now_ms:
        world.wait_until(world.now_ms + 1)
        blocks += 1
    assert check_invariants(world.version) == []
    return blocks


def phase(world, name):
    world.do(SetBookPhase(SSE, BOOK, BookPhase[name.upper()]), "sse")
    return run(world)


def book(world):
    return OrderBook(world.books, world.place, BOOK)


def depth(world):
    """Return the bids and the asks as (fen, quantity)."""
    return tuple([(price // FEN, level.quantity) for price, level in book(world).levels(side)] for side in Side)


def outcome_of(world, order):
    """Return (status, filled, value), and the reason if the ledger has cancelled the order."""
    if (resting := open_order(world.books, order.id)) is not None:
        return "open", resting.filled, resting.value
    row = finished_order(world.books, world.now_ms, order.id)
    found = row.status.name.lower(), row.order.filled, row.order.value
    return (*found, Reason(row.reason).title) if row.reason else found


def limit_matches(monkeypatch, count):
    def context(*given, **named):
        return BlockContext(*given, **named, matches=MatchBudget(count))

    monkeypatch.setattr(transition, "BlockContext", context)


def by_regulator(world, power, name, **scope):
    order = Order(account("regulator"), account("court"), salt(), power, account=account(name), **scope)
    world.do(order, "regulator", "court")
    return order


def read(world, kind, name, *arguments, reader="carol"):
    return unpack(kind, views.view(world.version, world.place, key(reader).public_key, name, arguments))


def indicative(world):
    return astuple(read(world, BookDepth, "book", BOOK, 0).indicative)
