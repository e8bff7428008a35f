"""A market's settings for late trades: penalty rates, security categories, retries and buy-ins."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import CalendarRow, calendar_key
from p2pledger.market.conditions.instruments import class_of
from p2pledger.market.conditions.markets import LAST_ATTEMPT_MS, market_of, next_cycle_ms
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.fails import SOVEREIGN_DEBT, PenaltyRate, SetFailRules
from p2pledger.primitives.market.instruments import is_sovereign_debt
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.schema.schemas import since

_MINUTE_MS: Final = 60_000


@dataclass(frozen=True, slots=True)
class FailRulesRow(PartRow):
    """A market's rules for settlement fails, without their ``securities``, keyed by calendar."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 1

    terms: SetFailRules
    watched_from_ms: Annotated[int, since(8)] = 0
    """The time from which each cut-off is watched for outages, and can cost a late side a penalty; 0 if none is."""


@dataclass(frozen=True, slots=True)
class CategoryRow(PartRow):
    """A security's penalty category, keyed by calendar and security."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 2

    category: str


def fail_rules_row(books: Books, calendar: str) -> FailRulesRow | None:
    return books.row(FailRulesRow, FailRulesRow.key(calendar_key(calendar)))


def fail_rules_of(books: Books, calendar: str) -> SetFailRules | None:
    """Return a market's rules for fails, or None if it has set none."""
    row = books.row(FailRulesRow, FailRulesRow.key(calendar_key(calendar)))
    return None if row is None else row.terms


def daily_rate(books: Books, block: BlockContext, rules: SetFailRules, asset: bytes) -> int:
    """Return a security's encoded daily penalty rate.

    It is the rate of the security's assigned category, else the first rate that fits its CFI code, else the last rate.
    """
    named, cfi = books.row(CategoryRow, CategoryRow.key(calendar_key(rules.calendar), asset)), class_of(books, asset)
    fitting = [each for each in rules.rates if named is not None and each.category == named.category]
    fitting += [each for each in rules.rates if _fits(block, each, cfi)]
    return (fitting[0] if fitting else rules.rates[-1]).rate


def _fits(block: BlockContext, rate: PenaltyRate, cfi: str) -> bool:
    if rate.cfi:
        return cfi.startswith(rate.cfi)
    return rate.category == SOVEREIGN_DEBT and is_sovereign_debt(cfi) and block.has(Gate.SOVEREIGN_DEBT_BY_CFI)


def open_day(calendar: CalendarRow, time_ms: int) -> int | None:
    """Return the business day, if this time lies between its opening and its cut-off."""
    day = calendar.day_of(time_ms)
    is_open = calendar.is_business_day(day) and calendar.opening_ms(day) <= time_ms <= calendar.cut_off_ms(day)
    return day if is_open else None


def next_attempt_ms(books: Books, calendar: CalendarRow, day: int, time_ms: int) -> int:
    """Return the time of a failed trade's next attempt: the next retry, cycle or settlement time from ``day`` on.

    A real-time market also tries at each opening and shortly before each cut-off.
    """
    again_ms, today = next_cycle_ms(books, calendar, day, time_ms + 1), calendar.day_of(time_ms)
    if calendar.real_time:
        first = calendar.open_day_from(day, time_ms)
        opening_ms, following = calendar.opening_ms(first), calendar.business_day_from(first + 1)
        times = opening_ms, calendar.cut_off_ms(first) - LAST_ATTEMPT_MS, calendar.opening_ms(following)
        again_ms = min(again_ms, next((each for each in times if each > time_ms), again_ms))
    rules = fail_rules_of(books, calendar.name)
    if rules is None or not rules.retry_minutes or today < day or not calendar.is_business_day(today):
        return again_ms
    if (market := market_of(books, calendar.name)) is not None and market.mode is NettingMode.BOTH:
        return again_ms  # A retry would close a cycle.
    first_ms, step_ms = calendar.settlement_ms(today), rules.retry_minutes * _MINUTE_MS
    retry_ms = time_ms + step_ms - (time_ms - first_ms) % step_ms
    # A retry in the second of the cut-off would mostly run after it.
    return min(retry_ms, again_ms) if first_ms < retry_ms <= calendar.cut_off_ms(today) - _MINUTE_MS else again_ms
