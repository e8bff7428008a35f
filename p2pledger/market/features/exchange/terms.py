"""Validates the terms of a book, and derives its price limits and the value of a tick."""

from __future__ import annotations

import re
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.exchange.rows import BookRow
from p2pledger.market.rule import Refused, require_asset
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.trading import BookPhase, SetBook
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.prices import PRICE_SCALE
from p2pledger.primitives.text.rates import BILLION, NO_RATE

_SYMBOL: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/-]*")


def _require(condition: object, rule: str) -> None:
    if not condition:
        raise Refused(Reason.BAD_BOOK, rule)


def with_reference_price(row: BookRow, price: int) -> BookRow:
    """Return a book with this reference price, and the limits around it, rounded half up to the tick."""
    lowest, highest, limit = 1, U64_MAX // row.tick, row.price_limit - NO_RATE
    if limit:
        unit = BILLION * row.tick
        low, high = ((2 * price * (BILLION + sign * limit) + unit) // (2 * unit) for sign in (-1, 1))
        lowest, highest = min(max(lowest, low), highest), min(max(lowest, high), highest)
    return replace(row, reference_price=price, lowest=lowest * row.tick, highest=highest * row.tick)


def book_of_terms(books: Books, terms: SetBook, present: BookRow | None, *, has_orders: bool) -> BookRow:
    """Return the row of a book with these terms. A new book is closed, and an existing one keeps its phase."""
    _require(_SYMBOL.fullmatch(terms.symbol), "a symbol has letters, digits and any of . - _ /")
    security, money = require_asset(books, terms.security), require_asset(books, terms.money)
    _require(
        security.kind is AssetKind.SECURITY and money.kind is AssetKind.MONEY, "a book trades a security for money"
    )
    _require(terms.tick and terms.lot, "the tick and the lot must be above zero")
    _require(terms.buy_lot % terms.lot == 0, "buy_lot must be a multiple of the lot")
    per = 10**security.decimals * terms.quoted_per * PRICE_SCALE
    tick_value, rest = divmod(terms.lot * terms.tick * 10**money.decimals, per)
    _require(not rest and tick_value <= U64_MAX, "one lot at one tick must be a whole amount of money")
    reference_price = terms.reference_price or (present.reference_price if present else 0)
    _require(terms.price_limit >= NO_RATE, "the price limit must not be negative")
    _require(terms.price_limit == NO_RATE or reference_price, "a price limit needs a reference price")
    require_calendar(books, terms.calendar)
    _require(terms.timetable or not terms.calendar, "a calendar needs a timetable")
    _require(all(each.phase is not BookPhase.DELISTED for each in terms.timetable), "a timetable does not delist")
    row = BookRow(
        *(terms.venue, terms.security, terms.money, terms.tick, terms.lot, terms.buy_lot, tick_value, 0, 0, 0),
        *(terms.auction_rule, terms.members_only, BookPhase.CLOSED, False, False, terms.price_limit, terms.quoted_per),
        *(terms.symbol, "", terms.calendar, terms.timetable),
    )
    if present is not None:
        is_same = (row.security, row.money, row.quoted_per) == (present.security, present.money, present.quoted_per)
        _require(is_same, "the security, the money and quoted_per never change")
        has_same_steps = (row.tick, row.lot) == (present.tick, present.lot)
        _require(has_same_steps or not has_orders, "the tick and the lot change only in an empty book")
        kept = ("phase", "is_halted", "halt_reason", "must_close", "next_day", "next_entry", "next_ms", "closes_ms")
        row = replace(row, **{name: getattr(present, name) for name in kept})
    return with_reference_price(row, reference_price)
