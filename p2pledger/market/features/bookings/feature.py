"""The declaration of the feature bookings."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import Feature, NotApplicable, View
from p2pledger.market.features.bookings import affirming, rules, tasks, trade_lists, views
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.bookings import ListBookedTrades, PairBooking
from p2pledger.primitives.schema.fields import Account, Blob, Day, Reference, Switch, Text
from p2pledger.primitives.schema.schemas import ListOf

_NO_UNITS: Final = NotApplicable("a booking moves nothing; its draft or deal is reported")
_PARTY: Final = Account("party")
_AFTER: Final = Reference("after", optional=True)
_OPERATIONS: Final = ListOf("operations", Blob("operation", 1, 65_536), 1, 256)
_INSTRUCTION: Final = Reference("instruction")
_BOOKING: Final = (Account("account"), Text("own_reference", 0, 35))
_BY_DATES: Final = (_PARTY, Day("first_day"), Day("last_day"), _AFTER)

DRAFT_BOOKINGS: Final = rules.DraftBookings()
DRAFT_TASKS: Final = tasks.signing_tasks
BOOKINGS: Final = Feature(
    name="bookings",
    rows=(rules.UnpairedBooking, trade_lists.TradeList),
    rules={ListBookedTrades: trade_lists.ListBookedTradesRule(), PairBooking: rules.PairBookingRule()},
    scheduled_tasks={
        DueKind.FORGET_BOOKING: rules.forget_booking,
        DueKind.FORGET_TRADE_LIST: trade_lists.forget_trade_list,
    },
    views=(
        View("unpaired_bookings", views.unpaired_bookings, (_PARTY, _AFTER), Visibility.OWN),
        View("booking_warnings", views.booking_warnings, (_PARTY, _OPERATIONS), Visibility.OWN),
        View("firm_trades", views.firm_trades, (*_BY_DATES, Switch("all")), Visibility.OWN),
        View("booked_trade_lists", views.booked_trade_lists, _BY_DATES, Visibility.OWN),
        View(
            "affirmation",
            affirming.affirmation,
            (_INSTRUCTION, *_BOOKING, Text("common_reference", 0, 35), Reference("side", optional=True)),
            Visibility.OWN,
        ),
        View("affirmation_salt", affirming.affirmation_salt, (_INSTRUCTION, Account("account")), Visibility.OWN),
    ),
    indexes=(views.BOOKINGS_BY_FIRM, views.LISTS_BY_FIRM),
    invariants=(),
    encumbrancers=_NO_UNITS,
    tasks=tasks.unlinked_side_tasks,
    statement=_NO_UNITS,
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=NotApplicable("a scheduled task deletes each booking"),
    reorganisation=NotApplicable("both firms book the units of the trade date"),
)
