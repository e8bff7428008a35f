"""The declaration of the exchange."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.repeats import PrivateId
from p2pledger.market.feature import Encumbrancer, Feature, Identified, NotApplicable, View, is_public
from p2pledger.market.features.exchange import rows, views
from p2pledger.market.features.exchange.causes import CAUSES
from p2pledger.market.features.exchange.indexes import BOOKS_BY_ASSET
from p2pledger.market.features.exchange.invariants import check_books, check_orders
from p2pledger.market.features.exchange.matching import expire_order, withdraw_for_order
from p2pledger.market.features.exchange.old_bids import BidSweep, cancel_old_bids
from p2pledger.market.features.exchange.order_rules import CancelTradingOrderRule, EnterTradingOrderRule
from p2pledger.market.features.exchange.phases import continue_work, delist_books, follow_timetable
from p2pledger.market.features.exchange.reorganisation import FOLLOWERS
from p2pledger.market.features.exchange.retention import PRIVATE_IDS
from p2pledger.market.features.exchange.venue_rules import (
    AdmitTraderRule,
    HaltBookRule,
    SetBookPhaseRule,
    SetBookRule,
)
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.budget import CURSOR
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.trading import (
    MAX_SYMBOL_BYTES,
    AdmitTrader,
    CancelTradingOrder,
    EnterTradingOrder,
    HaltBook,
    SetBook,
    SetBookPhase,
)
from p2pledger.primitives.responses.trading import MAX_LEVELS
from p2pledger.primitives.schema.fields import Account, AssetName, Number, Reference, Text

_FILTERS: Final = (
    Account("venue", optional=True),
    AssetName("security", optional=True),
    Text("symbol", 0, MAX_SYMBOL_BYTES),
)
_BOOK: Final = Reference("book")

EXCHANGE: Final = Feature(
    name="exchange",
    rows=(
        PrivateId,
        *(rows.FinishedOrder, rows.OpenOrder, rows.Queued, rows.Level, rows.BookRow, rows.Ticker, rows.Uncrossing),
        *(rows.Interest, rows.Immediate, rows.Trader, rows.BookOfSecurity, rows.BookOfSymbol, rows.BookOfVenue),
        BidSweep,
    ),
    rules={
        SetBook: SetBookRule(),
        SetBookPhase: SetBookPhaseRule(),
        HaltBook: HaltBookRule(),
        AdmitTrader: AdmitTraderRule(),
        EnterTradingOrder: EnterTradingOrderRule(),
        CancelTradingOrder: CancelTradingOrderRule(),
    },
    scheduled_tasks={
        DueKind.TRADING_ORDER_EXPIRY: expire_order,
        DueKind.UNCROSS_BOOK: continue_work,
        DueKind.BOOK_TIMETABLE: follow_timetable,
        DueKind.DELIST_BOOKS: delist_books,
        DueKind.CANCEL_OLD_BIDS: cancel_old_bids,
    },
    views=(
        View("books", views.book_list, (*_FILTERS, CURSOR), Visibility.PUBLIC),
        View("book_terms", views.book_terms, (_BOOK,), Visibility.PUBLIC),
        View("book_status", views.book_status, (_BOOK, Number("levels", 0, MAX_LEVELS)), Visibility.PUBLIC),
        View("book", views.book_depth, (_BOOK, Number("levels", 0, MAX_LEVELS)), Visibility.PUBLIC),
        View("trading_order", views.trading_order, (Reference("order"),), Visibility.OWN),
        View(
            "trading_orders",
            views.trading_orders,
            (Account("party"), Reference("book", optional=True), CURSOR),
            Visibility.OWN,
        ),
        View("book_orders", views.book_orders, (_BOOK, CURSOR), Visibility.OWN),
        View("traders", views.traders, (Account("venue"), Account("after", optional=True)), Visibility.OWN),
        View("venue_standing", views.venue_standing, (Account("venue"), views.ACCOUNTS), Visibility.OWN),
    ),
    indexes=(BOOKS_BY_ASSET,),
    invariants=(check_orders, check_books),
    encumbrancers=(
        Encumbrancer(
            "trading_order", Bucket.ESCROWED, Table.ORDER_BOOKS, withdraw=withdraw_for_order, key=rows.OpenOrder.key
        ),
    ),
    tasks=views.tasks,
    statement=(CAUSES,),
    exposure=NotApplicable("both legs of a fill move at once, so nobody is ever owed anything"),
    cash_ladder=NotApplicable("an open order promises no payment on any date, and a bid's reserve is not free money"),
    retention=(PRIVATE_IDS,),
    reorganisation=FOLLOWERS,
    identifiers=(
        Identified("book", rows.BookRow, lambda row: (row.venue,), is_public),
        Identified(
            "trading_order",
            rows.OpenOrder,
            lambda row: (row.order.account,),
            lambda read, _, row: views.may_read_trading_order(read, row.order),
        ),
    ),
)
