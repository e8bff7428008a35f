"""Margin calls, for repos and contracts alike.

A call has an amount and a deadline. It ends when the debtor has met it in full, or when the ledger withdraws it:

    the debtor pledges       the value of the pledge is credited to its oldest calls
    the shortfall falls      the excess is withdrawn from the newest calls, and all of them if the shortfall would be
                             too small for a call even without the debtor's part payments
    the shortfall rises      the increase is a new call with its own deadline, if it is large enough by itself

So a price never moves a deadline or raises a call. As under the GMRA (paragraph 4), the whole shortfall is called. As
under ISDA's credit support annex (paragraphs 2 and 3), a pledge counts at its value on the day of the transfer, and is
due by the close of a business day. Unlike under both, a call is withdrawn once the cover is no longer needed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.primitives.codec import encode_big_integer
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.schema.schemas import SchemaRecord

MAX_CALLS: Final = 16
"""The limit on the open calls of one agreement. A further one joins the newest, which takes the later deadline."""
MIN_NOTICE_MS: Final = 3_600_000


@dataclass(frozen=True, slots=True)
class MarginCall(SchemaRecord):
    """An open margin call. ``owed`` is its open amount and ``met`` the rest, both big-endian.

    ``is_overdue`` is set by a valuation at or after the deadline, never by the clock alone.
    """

    debtor: bytes
    owed: bytes
    deadline_ms: int
    is_overdue: bool = False
    met: bytes = b""

    @property
    def amount(self) -> int:
        return int.from_bytes(self.owed, "big")

    def with_amount(self, amount: int) -> MarginCall:
        return replace(self, owed=encode_big_integer(amount))


Calls = tuple[MarginCall, ...]
"""The open calls of one agreement, oldest first. All have the same debtor."""


def total_of(calls: Iterable[MarginCall]) -> int:
    return sum(call.amount for call in calls)


def overdue_total(calls: Iterable[MarginCall]) -> int:
    return total_of(call for call in calls if call.is_overdue)


def deadline_on(calendar: CalendarRow, day: int, now_ms: int) -> int:
    """Return the first cut-off from a day on that is at least an hour away."""
    return calendar.cut_off_ms(calendar.open_day_from(day, now_ms + MIN_NOTICE_MS))


def credit_pledge(calls: Calls, account: bytes, value: int) -> Calls:
    """Return the calls that stay open after an account has pledged collateral of this value."""
    left = []
    for call in calls:
        credit = min(value, call.amount) if call.debtor == account else 0
        value -= credit
        if credit < call.amount:
            left.append(replace(call.with_amount(call.amount - credit), met=encode_big_integer(_met(call) + credit)))
    return tuple(left)


def _met(call: MarginCall) -> int:
    return int.from_bytes(call.met, "big")


def withdraw_excess(calls: Calls, debtor: bytes, shortfall: int, min_call: int) -> Calls:
    """Return the calls that a debtor's present shortfall still justifies. A call needs ``min_call`` or more."""
    if not calls or calls[0].debtor != debtor or shortfall + sum(map(_met, calls)) < min_call:
        return ()
    left = []
    for call in calls:
        if amount := min(shortfall, call.amount):
            shortfall -= amount
            left.append(call.with_amount(amount))
    return tuple(left)


def revalue_calls(calls: Calls, debtor: bytes, shortfall: int, min_call: int, deadline_ms: int, now_ms: int) -> Calls:
    """Return the open calls after a valuation. A new call needs ``min_call`` or more, and gets ``deadline_ms``."""
    calls = withdraw_excess(calls, debtor, shortfall, min_call)
    increase = shortfall - total_of(calls)
    if increase >= max(1, min_call):
        call = MarginCall(debtor, b"", deadline_ms)
        if calls and (calls[-1].deadline_ms >= deadline_ms or len(calls) == MAX_CALLS):
            calls, call = calls[:-1], replace(calls[-1], deadline_ms=max(deadline_ms, calls[-1].deadline_ms))
        calls = (*calls, call.with_amount(call.amount + increase))
    return tuple([replace(call, is_overdue=call.deadline_ms <= now_ms) for call in calls])


def restart_calls(calls: Calls, deadline_ms: int) -> Calls:
    """Return the calls with a new grace period, which ends at ``deadline_ms``."""
    return tuple([replace(call, deadline_ms=max(call.deadline_ms, deadline_ms), is_overdue=False) for call in calls])


def postpone_calls(calls: Calls, calendar: CalendarRow, lost_ms: int, now_ms: int) -> Calls:
    """Move the open deadlines to a later cut-off after an outage of ``lost_ms``, or if their day has been closed."""

    def postpone(call: MarginCall) -> MarginCall:
        day = calendar.day_of(call.deadline_ms)
        if call.is_overdue or (calendar.is_business_day(day) and not lost_ms):
            return call
        earliest_ms = max(call.deadline_ms + lost_ms, now_ms + MIN_NOTICE_MS) if lost_ms else call.deadline_ms
        return replace(call, deadline_ms=calendar.cut_off_ms(calendar.open_day_from(day, earliest_ms)))

    return tuple([postpone(call) for call in calls])
