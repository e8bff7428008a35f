"""The declaration of the exchange."""

from __future__ import annotations

from typing import Final

from p2pledger.ledger.market.feature import Encumbrancer, Feature, NotApplicable
from p2pledger.ledger.market.features.exchange import rows
from p2pledger.ledger.market.features.exchange.causes import CAUSES
from p2pledger.ledger.market.features.exchange.invariants import check_books, check_orders
from p2pledger.ledger.market.features.exchange.matching import expire_order, withdraw_for_order
from p2pledger.ledger.market.features.exchange.order_rules import CancelTradingOrderRule, EnterTradingOrderRule
from p2pledger.ledger.market.features.exchange.phases import delist_books, follow_timetable
from p2pledger.ledger.market.features.exchange.uncrossing import uncross_book
from p2pledger.ledger.market.features.exchange.venue_rules import (
    AdmitTraderRule,
    HaltBookRule,
    SetBookPhaseRule,
    SetBookRule,
)
from p2pledger.ledger.market.holdings.due import DueKind
from p2pledger.ledger.tables import Table
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.trading import (
    AdmitTrader,
    CancelTradingOrder,
    EnterTradingOrder,
    HaltBook,
    SetBook,
    SetBookPhase,
)

_PREFUNDED: Final = NotApplicable("an order is funded in full, and each fill settles at once")

EXCHANGE: Final = Feature(
    name="exchange",
    rows=(
        *(rows.FinishedOrder, rows.OpenOrder, rows.Queued, rows.Level, rows.BookRow, rows.Ticker, rows.Uncrossing),
        *(rows.Interest, rows.Immediate, rows.Trader, rows.BookOfSecurity, rows.BookOfSymbol),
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
        DueKind.UNCROSS_BOOK: uncross_book,
        DueKind.BOOK_TIMETABLE: follow_timetable,
        DueKind.DELIST_BOOKS: delist_books,
    },
    views=(),
    indexes=(),
    invariants=(check_orders, check_books),
    encumbrancers=(
        Encumbrancer(
            "trading_order", Bucket.ESCROWED, Table.ORDER_BOOKS, withdraw=withdraw_for_order, key=rows.OpenOrder.key
        ),
    ),
    tasks=_PREFUNDED,
    statement=(CAUSES,),
    exposure=_PREFUNDED,
    cash_ladder=_PREFUNDED,
    retention=NotApplicable("a finished order is deleted after the next UTC day, and a delisted book after three"),
)
