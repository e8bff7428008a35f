"""Vesting terms and the instalments that follow from them, as the Open Cap Table Format 1.2 defines both.

Terms are a graph of *conditions*. Vesting begins with those that no other one names as next. Of the candidates, the one
that triggers first is met, and the first listed wins a tie; its ``next`` are the following candidates. So a grant takes
one path, which depends on its vesting start and on the events recorded so far. Nothing vests before the condition that
leads to it, and never more than the grant.

The path gives exact *tranches*, which the allocation type rounds to whole shares. A cliff is rounded as the tranches
that it gathers. Where the standard is silent, a portion of the remainder is taken once, when its condition begins.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from enum import IntEnum
from fractions import Fraction
from itertools import accumulate, pairwise
from math import lcm
from typing import Annotated, Final, NamedTuple

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.field_types import Amount, Day
from p2pledger.primitives.schema.schemas import within, zero_is
from p2pledger.primitives.text.dates import day_of_text, day_text

MAX_CONDITIONS: Final = 128
MAX_TRANCHES: Final = 1_500
"""The maximum number of tranches in vesting terms, which is enough for daily vesting over four years."""
MAX_TERM: Final = 2**32 - 1
"""The maximum numerator or denominator of the portion that a condition vests."""
LAST_DAY: Final = day_of_text("9999-12-31")

ConditionName = Annotated[str, f.Text("condition", 1, 64)]


class Allocation(IntEnum):
    """How vesting tranches are rounded to whole shares."""

    CUMULATIVE_ROUND_DOWN = 0
    """The cumulative total is rounded down: 18 shares in four tranches vest as 4, 5, 4, 5."""
    CUMULATIVE_ROUNDING = 1
    """The cumulative total is rounded half up: 18 shares in four tranches vest as 5, 4, 5, 4."""
    FRONT_LOADED = 2
    """The first tranches get one leftover share each: 18 shares in four tranches vest as 5, 5, 4, 4."""
    BACK_LOADED = 3
    """The last tranches get one leftover share each: 18 shares in four tranches vest as 4, 4, 5, 5."""
    FRONT_LOADED_TO_SINGLE_TRANCHE = 4
    """The first tranche gets all leftover shares: 18 shares in four tranches vest as 6, 4, 4, 4."""
    BACK_LOADED_TO_SINGLE_TRANCHE = 5
    """The last tranche gets all leftover shares: 18 shares in four tranches vest as 4, 4, 4, 6."""
    FRACTIONAL = 6
    """Fractions vest, as far as the class's decimals allow: 18 shares in four tranches vest as 4.5 each."""


class Trigger(IntEnum):
    """When a vesting condition is met."""

    START = 0
    """The condition is met on the vesting start date."""
    DATE = 1
    """The condition is met on a given day."""
    MONTHS = 2
    """The condition is met a number of months after another condition."""
    DAYS = 3
    """The condition is met a number of days after another condition."""
    EVENT = 4
    """The condition is met when the company records the event."""


@dataclass(frozen=True, slots=True)
class VestingCondition:
    """One step of vesting terms. Each of its occurrences vests a portion of the grant, or a fixed quantity."""

    name: ConditionName
    """The condition's name within the vesting terms."""
    trigger: Trigger
    """When the condition is met."""
    numerator: Annotated[int, within(0, MAX_TERM)] = 0
    """The numerator of the portion that vests."""
    denominator: Annotated[int, within(1, MAX_TERM)] = 1
    """The denominator of the portion."""
    of_remainder: bool = False
    """Whether the portion is of the unvested options instead of the whole grant."""
    quantity: Amount = 0
    """A fixed quantity that vests, instead of a portion."""
    day: Annotated[Day, zero_is("none")] = 0
    """The day on which the condition is met, if its trigger is `date`."""
    after: Annotated[str, within(0, 64)] = ""
    """The condition from which months or days count."""
    length: Annotated[int, within(0, 36_600)] = 0
    """The months or days between occurrences."""
    occurrences: Annotated[int, within(1, MAX_TRANCHES)] = 1
    """How often a period of months or days repeats."""
    day_of_month: Annotated[int, within(0, 31)] = 0
    """The day of the month on which shares vest, or the last day of a shorter month. 0 uses the day of the vesting
    start.
    """
    next: Annotated[tuple[ConditionName, ...], within(0, 16)] = ()
    """The conditions that may follow, by priority."""


class Instalment(NamedTuple):
    """The quantity, in smallest units, that vests on one day."""

    day: int
    quantity: int


class Step(NamedTuple):
    """A vesting condition that a grant meets: the days of its occurrences, and the unrounded quantity that each
    vests.
    """

    condition: VestingCondition
    days: Sequence[int]
    each: Fraction


def monthly_conditions(months: int, cliff_months: int = 0, every_months: int = 1) -> tuple[VestingCondition, ...]:
    """Return the usual terms: equal instalments over ``months``, of which none vests before the cliff."""
    if cliff_months > months or months % every_months or cliff_months % every_months:
        raise ValueError("the months and the cliff must be whole periods, in order")
    steps = [("cliff", cliff_months, 1)] * bool(cliff_months)
    steps += [("periodic", every_months, (months - cliff_months) // every_months)] * (months > cliff_months)
    names = ["start", *(name for name, _, _ in steps)]
    later = (
        VestingCondition(name, Trigger.MONTHS, length, months, False, 0, 0, names[at], length, count, 0, following)
        for at, (name, length, count) in enumerate(steps)
        for following in [tuple(names[at + 2 : at + 3])]
    )
    return VestingCondition("start", Trigger.START, next=tuple(names[1:2])), *later


def check_conditions(conditions: Sequence[VestingCondition]) -> None:
    """Raise ValueError if a condition has a field that its trigger does not use, or names an unknown one."""
    names = {each.name for each in conditions}
    if len(names) != len(conditions):
        raise ValueError("two conditions have the same name")
    if sum(each.occurrences for each in conditions) > MAX_TRANCHES:
        raise ValueError(f"more than {MAX_TRANCHES} instalments")
    if conditions and not _root_conditions(conditions):
        raise ValueError("every condition follows another")
    for each in conditions:
        is_periodic = each.trigger in (Trigger.MONTHS, Trigger.DAYS)
        faults = {
            "next": not names.issuperset(each.next),
            "after": each.after not in names - {each.name} if is_periodic else bool(each.after),
            "length": not is_periodic and each.length > 0,
            "occurrences": not is_periodic and each.occurrences > 1,
            "day_of_month": each.trigger is not Trigger.MONTHS and each.day_of_month > 0,
            "day": (each.trigger is Trigger.DATE) != (each.day > 0) or each.day > LAST_DAY,
            "quantity": each.quantity > 0 and (each.numerator > 0 or each.of_remainder),
            "numerator": each.numerator > each.denominator,
        }
        for field in (field for field, is_wrong in faults.items() if is_wrong):
            raise ValueError(f"{field} of condition {each.name}")


def _root_conditions(conditions: Sequence[VestingCondition]) -> list[str]:
    following = {name for each in conditions for name in each.next}
    return [each.name for each in conditions if each.name not in following]


def vesting_steps(
    conditions: Sequence[VestingCondition], quantity: int, start_day: int, events: Mapping[str, int]
) -> Iterator[Step]:
    """Yield the conditions that are or will be met, unless further events happen. ``start_day`` is 0 if unknown.

    Raises ValueError for a day after the year 9999.
    """
    named, met = {each.name: each for each in conditions}, dict[str, int]()
    candidates, today, left = tuple(_root_conditions(conditions)), 0, Fraction(quantity)

    def day_of(condition: VestingCondition, occurrence: int) -> int | None:
        if condition.trigger is Trigger.EVENT:
            return day if (day := events.get(condition.name, -1)) >= today else None
        if condition.trigger in (Trigger.START, Trigger.DATE):
            return (
                max(day, today) if (day := condition.day or start_day * (condition.trigger is Trigger.START)) else None
            )
        if (base := met.get(condition.after)) is None:
            return None
        if condition.trigger is Trigger.DAYS:
            day = base + occurrence * condition.length
        else:
            day = months_later(base, occurrence * condition.length, condition.day_of_month, start_day or base)
        if day > LAST_DAY:
            raise ValueError("it vests after the year 9999")
        return max(day, today)

    while ready := [
        (day, at)
        for at, name in enumerate(candidates)
        if name not in met and (day := day_of(named[name], 1)) is not None
    ]:
        condition = named[candidates[min(ready)[1]]]
        days = [day_of(condition, number + 1) or 0 for number in range(condition.occurrences)]
        whole = max(left, Fraction(0)) if condition.of_remainder else quantity
        each = whole * Fraction(condition.numerator, condition.denominator) + condition.quantity
        yield Step(condition, days, each)
        met[condition.name] = today = days[-1]
        candidates, left = condition.next, left - each * len(days)


def months_later(day: int, months: int, day_of_month: int, start_day: int) -> int:
    """Return the date ``months`` after ``day``, on ``day_of_month`` or the last day of a shorter month.

    If ``day_of_month`` is 0, the day of the month of ``start_day`` is used.
    """
    year, month, _ = map(int, day_text(day).split("-"))
    year, month = divmod(year * 12 + month - 1 + months, 12)
    if year > 9_999:
        return LAST_DAY + 1
    first = day_of_text(f"{year}-{month + 1:02}-01")
    later = first + (day_of_month or int(day_text(start_day)[-2:])) - 1
    # A day that the month lacks has run into the next month by as many days as its number there.
    return later if day_text(later)[:7] == day_text(first)[:7] else later - int(day_text(later)[-2:])


def instalments(path: Sequence[Step], quantity: int, allocation: Allocation, share: int = 1) -> list[Instalment]:
    """Return the rounded quantity that vests on each day of a path, in order.

    ``share`` is the number of smallest units in one share.
    """
    tranches = list(_tranches(path))
    scale = lcm(*{each.denominator for _, each in tranches})
    exact = accumulate((each.numerator * (scale // each.denominator) for _, each in tranches), initial=0)
    totals = [min(total, quantity * scale) for total in exact]
    share = 1 if allocation is Allocation.FRACTIONAL else share
    by_day: dict[int, int] = {}
    vested = 0
    for (day, _), total, shares in zip(
        tranches, totals[1:], _round_to_shares(totals, scale * share, allocation), strict=True
    ):
        # A grant that is no whole number of shares still vests to its last unit.
        now = quantity if total == quantity * scale else min(shares * share, quantity)
        if now > vested:
            by_day[day], vested = by_day.get(day, 0) + now - vested, now
    return list(map(Instalment._make, by_day.items()))


def _tranches(path: Sequence[Step]) -> Iterator[tuple[int, Fraction]]:
    room = MAX_TRANCHES
    for at, step in enumerate(path):
        parts = _periods_in_cliff(step, path[at + 1]) if at + 1 < len(path) else 1
        parts = parts if parts <= room else 1
        room -= parts - 1
        if each := step.each / parts:
            yield from ((day, each) for day in list(step.days) * parts)


def _periods_in_cliff(step: Step, following: Step) -> int:
    """Return how many periods of the following step vest at once in ``step`` if it is a cliff; otherwise 1."""
    cliff, periodic = step.condition, following.condition
    if cliff.trigger is not periodic.trigger or cliff.occurrences > 1 or not periodic.length:
        return 1
    periods, rest = divmod(cliff.length, periodic.length)
    return periods if periods and not rest and step.each == periods * following.each else 1


def _round_to_shares(totals: Sequence[int], share: int, allocation: Allocation) -> list[int]:
    """Return the whole shares vested after each tranche. ``totals`` are exact, and begin with 0."""
    if allocation is Allocation.CUMULATIVE_ROUNDING:
        return [(2 * total + share) // (2 * share) for total in totals[1:]]
    if allocation in (Allocation.CUMULATIVE_ROUND_DOWN, Allocation.FRACTIONAL):
        return [total // share for total in totals[1:]]
    exact = [after - before for before, after in pairwise(totals)]
    shares = [each // share for each in exact]
    spare = totals[-1] // share - sum(shares)
    is_single = allocation in (Allocation.FRONT_LOADED_TO_SINGLE_TRANCHE, Allocation.BACK_LOADED_TO_SINGLE_TRANCHE)
    receivers = [at for at, each in enumerate(exact) if (each if is_single else each % share)]
    if allocation in (Allocation.BACK_LOADED, Allocation.BACK_LOADED_TO_SINGLE_TRANCHE):
        receivers.reverse()
    for at in receivers[: 1 if is_single else spare]:
        shares[at] += spare if is_single else 1
    return list(accumulate(shares))
