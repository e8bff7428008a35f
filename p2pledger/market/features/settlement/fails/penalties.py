"""Penalties: quantity x reference price x daily rate, for each business day on which one side made a trade fail.

    pending    settlement was attempted between opening and cut-off, and a side was short or on hold
    late       the cut-off has passed; the next block shows whether the network was running (``outages.py``)
    dropped    the trade was settled, locked or cancelled by the cut-off, or could not have settled that day
    unpriced   no fresh reference price exists; rechecked after each cut-off
    lapsed     before ``Gate.PENALTIES_NEVER_LAPSE``: no price arrived within 20 business days
    charged    the amount is final, rounded half up. ``collection.py`` moves the money

Only a settlement attempt starts a penalty, so a day without a timely block costs nothing and needs no declared outage.
Settlement never reads penalties, so the core settles a late trade like any other.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from fractions import Fraction
from functools import partial
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, require_asset
from p2pledger.engine.ledger.tables import AssetFlag, instrument_of
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.debts import unreserved
from p2pledger.market.conditions.orders import EVERYTHING, OrderRow, rows_over
from p2pledger.market.conditions.published import Published
from p2pledger.market.conditions.quotes import currency_of
from p2pledger.market.conditions.valuation import Valuation
from p2pledger.market.features.settlement.credit.usage import committed_to
from p2pledger.market.features.settlement.description import opposing_parties
from p2pledger.market.features.settlement.fails.collection import after_cut_off_ms, note_debt
from p2pledger.market.features.settlement.fails.outages import (
    is_lost,
    start_watch,
    watch_due_ms,
    with_another_day,
)
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus, day_prefix
from p2pledger.market.features.settlement.fails.settings import daily_rate, fail_rules_of, open_day
from p2pledger.market.features.settlement.rows import (
    EXPIRY_BUSINESS_DAYS,
    InstructionRow,
    LegRow,
    legs_of,
    participants_of,
    put_instruction,
)
from p2pledger.market.holdings.backlog import backlog_of
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.text.rates import BILLION, NO_RATE

__all__ = ["assess_penalties", "note_fail", "note_part"]

_YEAR_DAYS: Final = 360
_CANNOT_MOVE: Final = AssetFlag.INACTIVE | AssetFlag.QUARANTINED | AssetFlag.UNAPPROVED | AssetFlag.MATURED
"""The flags under which nobody can obtain an asset, so that nobody is at fault for a fail in it."""


def note_fail(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, short_leg: int | None) -> None:
    """Write today's pending penalties after a failed attempt. The last attempt before the cut-off decides them."""
    rules = fail_rules_of(books, row.calendar)
    if rules is None or row.affirmed != row.participants:
        return
    calendar = require_calendar(books, row.calendar)
    day = open_day(calendar, place.time_ms)
    if day is None or day < row.effective_day:
        return
    earlier = list(books.rows(Penalty, day_prefix(identifier, day)))
    if any(penalty.status is not PenaltyStatus.PENDING for _, penalty in earlier):
        return  # The cut-off was moved after it had passed. No day is charged twice.
    for key, _ in earlier:
        books.put(Penalty, key, None)
    legs = legs_of(books, identifier)
    if _is_blocked(books, place, legs):
        return
    if short_leg is None:
        at_fault = [account for account, said in participants_of(books, identifier) if said.held]
    else:
        at_fault = [legs[short_leg].giver]
    for index, debtor, creditor, is_for_cash in _late_legs(books, place, legs, at_fault):
        leg = legs[index]
        rate = max(NO_RATE, rules.cash_rate) if is_for_cash else daily_rate(books, rules, leg.asset)
        rate_days = _YEAR_DAYS if is_for_cash else 1
        is_delivery = creditor == leg.taker and not is_for_cash
        penalty = Penalty(
            day, index, debtor, creditor, leg.asset, leg.amount, is_delivery, rate, rate_days, rules.money
        )
        books.put(Penalty, penalty.key_under(identifier), penalty)
        schedule(books, calendar.cut_off_ms(day) + 1, DueKind.ASSESS_PENALTIES, identifier)
        if place.has(Gate.NO_FAULT_NO_PENALTY):
            start_watch(books, place, calendar, day)


def _is_blocked(books: Books, place: BlockContext, legs: Sequence[LegRow]) -> bool:
    """Return whether the trade could not settle now, whatever units its sides obtained."""
    if any(require_asset(books, leg.asset).flags & _CANNOT_MOVE for leg in legs):
        return True
    holdings = dict.fromkeys((leg.asset, leg.giver) for leg in legs)
    return place.has(Gate.NO_FAULT_NO_PENALTY) and any(_is_frozen(books, place, *each) for each in holdings)


def _is_frozen(books: Books, place: BlockContext, asset: bytes, account: bytes) -> bool:
    """Return whether a regulatory order holds all free units of a holding, later credits included."""
    for identifier, _, _, over in rows_over(books, asset, account):
        if EVERYTHING in (over.all_hold, min(over.holds, over.base)):
            order = books.row(OrderRow, identifier)
            if order is not None and order.stands_at(place.time_ms) and Bucket.FREE in order.buckets:
                return True
    return False


def _late_legs(
    books: Books, place: BlockContext, legs: Sequence[LegRow], at_fault: Sequence[bytes]
) -> Iterator[tuple[int, bytes, bytes, bool]]:
    """Yield (leg number, debtor, creditor, whether the cash rate applies) for each leg that bears a penalty.

    A party at fault is penalised on the legs in which it delivers securities. If it delivers none, it is penalised on
    the securities that it receives. If it receives none either, it is penalised on its payments.
    """
    party_of = opposing_parties(books, place, legs)
    delivers: dict[bytes, list[int]] = {}
    receives: dict[bytes, list[int]] = {}
    pays: dict[bytes, list[int]] = {}
    for index, leg in enumerate(legs):
        giver, taker = party_of(leg.giver), party_of(leg.taker)
        if giver == taker:
            continue
        if require_asset(books, leg.asset).kind is AssetKind.MONEY:
            pays.setdefault(giver, []).append(index)
        else:
            delivers.setdefault(giver, []).append(index)
            receives.setdefault(taker, []).append(index)
    for party, debtor in {party_of(account): account for account in at_fault}.items():
        if party in delivers:
            yield from ((index, debtor, legs[index].taker, False) for index in delivers[party])
        elif party in receives:
            yield from ((index, debtor, legs[index].giver, party in pays) for index in receives[party])
        else:
            yield from ((index, debtor, legs[index].taker, True) for index in pays.get(party, ()))


def note_part(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """Reduce today's pending penalties to the remaining quantity after a part has settled."""
    legs, day = legs_of(books, identifier), require_calendar(books, row.calendar).day_of(place.time_ms)
    for key, penalty in list(books.rows(Penalty, day_prefix(identifier, day))):
        if penalty.status is PenaltyStatus.PENDING:
            books.put(Penalty, key, replace(penalty, quantity=legs[penalty.leg].amount))


def assess_penalties(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: drops or prices an instruction's penalties after a cut-off. The cost is their number."""
    if (row := books.row(InstructionRow, reference)) is None:
        return 1  # It had no penalty left, and retired while this task was delayed.
    calendar = require_calendar(books, row.calendar)
    penalties = list(books.rows(Penalty, Penalty.prefix(reference)))
    is_blocked = place.has(Gate.NO_FAULT_NO_PENALTY) and _is_blocked(books, place, legs_of(books, reference))
    for key, penalty in penalties:
        if penalty.status is PenaltyStatus.PENDING and place.time_ms <= calendar.cut_off_ms(penalty.day):
            schedule(books, calendar.cut_off_ms(penalty.day) + 1, DueKind.ASSESS_PENALTIES, reference)
        elif penalty.status is PenaltyStatus.PENDING and (is_blocked or not _was_late(calendar, row, penalty.day)):
            books.put(Penalty, key, None)
        elif penalty.status is PenaltyStatus.PENDING and _is_held_up(books, place, calendar, reference, row, penalty):
            books.put(Penalty, key, None)
            if row.is_open and row.expires_ms < place.time_ms:
                put_instruction(books, reference, with_another_day(calendar, place, row))
        elif penalty.status in (PenaltyStatus.PENDING, PenaltyStatus.LATE):
            books.put(Penalty, key, _confirmed(books, place, calendar, reference, penalty))
        elif penalty.status is PenaltyStatus.UNPRICED:
            books.put(Penalty, key, _charged(books, place, calendar, reference, penalty))
    return len(penalties)


def _is_held_up(
    books: Books, place: BlockContext, calendar: CalendarRow, identifier: bytes, row: InstructionRow, penalty: Penalty
) -> bool:
    """Return whether a backlog has lasted since the cut-off, and the debtor has delivered or is ready to."""
    backlog = backlog_of(books)
    if backlog is None or backlog.first_ms > calendar.cut_off_ms(penalty.day):
        return False
    if row.is_locked:
        return True
    party_of = opposing_parties(books, place, legs_of(books, identifier))
    party, needed = party_of(penalty.debtor), Counter[tuple[bytes, bytes]]()
    if any(said.held and party_of(account) == party for account, said in participants_of(books, identifier)):
        return False
    for leg in legs_of(books, identifier):
        if party_of(leg.giver) == party:
            needed[leg.giver, leg.asset] += leg.amount
    committed = committed_to(books, identifier, row)
    return all(
        unreserved(books, place, giver, asset) + committed.get((giver, asset), 0)
        >= amount + allocated(books, giver, asset)
        for (giver, asset), amount in needed.items()
    )


def _confirmed(
    books: Books, place: BlockContext, calendar: CalendarRow, identifier: bytes, penalty: Penalty
) -> Penalty | None:
    """Return a late trade's penalty: charged if the day's checks for an outage have ended, else marked as late.

    Return None if the day was lost to an outage.
    """
    if is_lost(books, calendar, penalty.day):
        return None
    if (due_ms := watch_due_ms(books, calendar, penalty.day)) is not None:
        schedule(books, due_ms + 1, DueKind.ASSESS_PENALTIES, identifier)
        return replace(penalty, status=PenaltyStatus.LATE)
    return _charged(books, place, calendar, identifier, penalty)


def _was_late(calendar: CalendarRow, row: InstructionRow, day: int) -> bool:
    if not calendar.is_business_day(day):
        return False
    return row.irrevocable.time_ms > calendar.cut_off_ms(day) if row.is_locked else row.is_open


def _charged(books: Books, place: BlockContext, calendar: CalendarRow, identifier: bytes, penalty: Penalty) -> Penalty:
    """Return the penalty as charged with its amount, or as unpriced if there is no reference price."""
    try:
        value = penalty.quantity * _price(books, place, calendar, penalty)
    except InvalidInput:
        is_overdue = calendar.day_of(place.time_ms) >= calendar.business_days_after(penalty.day, EXPIRY_BUSINESS_DAYS)
        if is_overdue and not place.has(Gate.PENALTIES_NEVER_LAPSE):
            return replace(penalty, status=PenaltyStatus.LAPSED)
        schedule(books, after_cut_off_ms(calendar, place.time_ms), DueKind.ASSESS_PENALTIES, identifier)
        return replace(penalty, status=PenaltyStatus.UNPRICED)
    amount = int(value * (penalty.rate - NO_RATE) / (BILLION * penalty.rate_days) + Fraction(1, 2))
    if amount:
        note_debt(books, place, calendar.name, identifier, penalty)
    return replace(penalty, status=PenaltyStatus.CHARGED, value=min(int(value), U64_MAX), amount=min(amount, U64_MAX))


def _price(books: Books, place: BlockContext, calendar: CalendarRow, penalty: Penalty) -> Fraction:
    """Return the price of one smallest unit on the day of the fail. The same currency at another bank counts at par."""
    if instrument_of(penalty.asset) == instrument_of(penalty.money):
        above, below = (10 ** require_asset(books, each).decimals for each in (penalty.money, penalty.asset))
        return Fraction(above, below)
    rules = fail_rules_of(books, calendar.name)
    assert rules is not None, "a penalty in a market without rules"
    told = Published(books=books, publishers=rules.publishers, greatest_age=rules.greatest_age)

    def price(fixed: Published) -> Fraction:
        prices = books, fixed, penalty.money, penalty.day
        version, currency = place.rules_version, currency_of(penalty.money)  # The rules declare that currency.
        return Valuation(*prices, is_historic=True, rules_version=version, assumed_currency=currency).price(
            penalty.asset
        )

    return told.fix(price, calendar.cut_off_ms(penalty.day) + 1, place.time_ms, partial(after_cut_off_ms, calendar))
