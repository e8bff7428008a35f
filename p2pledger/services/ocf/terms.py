"""Translates values and vesting terms between OCF and the ledger, in both directions."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from enum import StrEnum
from fractions import Fraction
from hashlib import sha256
from typing import Any, Final

from p2pledger.market.conditions.options import GrantRow
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.vesting import Allocation, Instalment, Trigger, VestingCondition
from p2pledger.primitives.text.amounts import exact_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.services.ocf.package import Item

NO_CURRENCY: Final = "XXX"
"""ISO 4217's code for no currency, with which an export fills the required prices that the ledger does not know."""


class Remark(StrEnum):
    """The prefixes of the comments in which an export states data that have no field in OCF 1.2."""

    DECIMALS = "decimals: "
    """The prefix of a comment that gives the decimals of a share class."""
    RECORDED = "recorded on: "
    """The prefix of a comment that gives the day on which vesting was recorded.

    It is used for a vesting start after its grant, a backdated vesting event, or the vesting of an older certificate.
    """
    UNCOUNTED = "warrants, convertibles or appreciation rights are left out since: "
    EXPIRY = "the holder left; day of leaving, and expiration before it: "
    EXTENDED = "a stop or an outage delayed the expiration until: "
    STOPPED = "vesting stopped on: "
    RELEASED = "vesting ended on: "
    OUTLIVES = "vesting continues after the end of this certificate"
    INHERITED = "vestings continue those of an earlier certificate"
    EARLIER = "recorded before the transaction that names it as a successor"


_TRIGGERS: Final = {
    Trigger.START: "VESTING_START_DATE",
    Trigger.DATE: "VESTING_SCHEDULE_ABSOLUTE",
    Trigger.DAYS: "VESTING_SCHEDULE_RELATIVE",
    Trigger.MONTHS: "VESTING_SCHEDULE_RELATIVE",
    Trigger.EVENT: "VESTING_EVENT",
}
_DAYS_OF_MONTH: Final = (
    "VESTING_START_DAY_OR_LAST_DAY_OF_MONTH",
    *(f"{day:02}" for day in range(1, 29)),
    *(f"{day}_OR_LAST_DAY_OF_MONTH" for day in (29, 30, 31)),
)


def clipped(text: str, limit: int) -> str:
    """Truncate a text to a maximum number of bytes."""
    return text.encode()[:limit].decode(errors="ignore")


def is_remark(comment: str) -> bool:
    return comment.startswith(tuple(Remark))


def remarked(item: Item, remark: Remark) -> list[str]:
    """Return the text after the prefix ``remark`` in each of an object's comments that begins with it."""
    return [each.removeprefix(remark) for each in item.raw_texts("comments") if each.startswith(remark)]


def day_in_comment(item: Item, text: str) -> int:
    return item.derived(item.type, comments=text).day("comments")


def remarked_day(item: Item, remark: Remark) -> int:
    """Return the date in a remark, or 0 if there is no such remark."""
    return max((day_in_comment(item, each) for each in remarked(item, remark)), default=0)


def units_of(item: Item, name: str, decimals: int) -> int:
    """Return a quantity in smallest units. Nothing is rounded."""
    units: Fraction = item.number(name) * 10**decimals
    if units.denominator > 1 or units > U64_MAX:
        raise item.error(f"{name} is {item.text(name)}, which does not fit in 64 bits with {decimals} decimals")
    return int(units)


def money_of(item: Item, name: str) -> tuple[Fraction, str]:
    part = item.part(name)
    if not re.fullmatch("[A-Z]{3}", currency := part.text("currency")):
        raise item.error(f"the currency of {name} is not a code of three capital letters")
    return part.number("amount"), currency


def price_of(item: Item, name: str) -> str:
    """Return a price field as the text that certificates store, such as ``1.5 USD``; empty if there is no price."""
    amount, currency = money_of(item, name) if item.has(name) else (Fraction(0), NO_CURRENCY)
    return "" if currency == NO_CURRENCY else f"{exact_text(amount)} {currency}"


def monetary(price: str) -> dict[str, str]:
    return dict(zip(("amount", "currency"), (price or f"0 {NO_CURRENCY}").split(), strict=True))


def condition_name(identifier: str) -> str:
    is_short = len(identifier.encode()) <= 64
    return identifier if is_short else f"{clipped(identifier, 55)}/{sha256(identifier.encode()).hexdigest()[:8]}"


def read_terms(terms: Item, decimals: int) -> tuple[Allocation, tuple[VestingCondition, ...]]:
    terms.skip("name", "description")
    groups = [_with_cliff(each, _read_condition(each, decimals)) for each in terms.parts("vesting_conditions")]
    if not groups:
        raise terms.error("vesting_conditions is missing")
    first = {group[-1].name: group[0].name for group in groups}
    conditions = tuple(
        replace(each, next=tuple(first.get(name, name) for name in each.next)) if each is group[-1] else each
        for group in groups
        for each in group
    )
    return terms.choice("allocation_type", Allocation.__members__), conditions


def _read_condition(item: Item, decimals: int) -> VestingCondition:
    item.skip("description")
    trigger, more = item.part("trigger"), dict[str, Any]()
    kind = trigger.choice("type", {text: kind for kind, text in _TRIGGERS.items()})
    if item.has("portion"):
        more["numerator"], more["denominator"] = item.ratio("portion").as_integer_ratio()
        more["of_remainder"] = item.part("portion").flag("remainder")
    if item.has("quantity") or not item.has("portion"):
        more["quantity"] = units_of(item, "quantity", decimals)
    if kind is Trigger.DATE:
        more["day"] = trigger.day("date")
    elif kind is Trigger.MONTHS:
        period = trigger.part("period")
        kind = period.choice("type", {"MONTHS": Trigger.MONTHS, "DAYS": Trigger.DAYS})
        more["after"] = condition_name(trigger.text("relative_to_condition_id"))
        more["length"], more["occurrences"] = period.integer("length"), period.integer("occurrences")
        if kind is Trigger.MONTHS:
            more["day_of_month"] = period.choice("day_of_month", {text: at for at, text in enumerate(_DAYS_OF_MONTH)})
    following = tuple(map(condition_name, item.texts("next_condition_ids")))
    return VestingCondition(condition_name(item.text("id")), kind, next=following, **more)


def _with_cliff(item: Item, condition: VestingCondition) -> list[VestingCondition]:
    """Split a periodic vesting condition that has a cliff into a cliff and the later instalments, as OCF 1.2 requires.

    Later drafts have ``cliff_installment``, and the coalition's sample company has a ``cliff_condition``.
    """
    if not condition.after:
        return [condition]
    period = item.part("trigger").part("period")
    count = period.integer("cliff_installment") if period.has("cliff_installment") else 0
    if item.has("cliff_condition"):
        cliff = item.part("cliff_condition").part("period")
        count, rest = divmod(cliff.integer("length"), condition.length or 1)
        if rest or cliff.text("type") != period.text("type") or period.has("cliff_installment"):
            raise item.error("cliff_condition is not a whole number of periods, or is combined with cliff_installment")
    if count < 2:
        return [condition]
    portion = Fraction(condition.numerator, condition.denominator)
    if count > condition.occurrences or portion * count > 1:
        raise item.error(f"the cliff of {condition.name} is after its last instalment")

    def part(share: Fraction, **changes: Any) -> VestingCondition:
        return replace(condition, numerator=share.numerator, denominator=share.denominator, **changes)

    first = part(portion * count, quantity=condition.quantity * count, length=condition.length * count, occurrences=1)
    if count == condition.occurrences:
        return [first]
    first = replace(first, name=condition_name(f"{condition.name}/cliff"), next=(condition.name,))
    later = portion / ((1 - portion * count) or 1) if condition.of_remainder else portion
    return [first, part(later, after=first.name, occurrences=condition.occurrences - count)]


def remaining(row: GrantRow, day: int) -> list[Instalment]:
    """Return the outstanding options of a grant as instalments: those exercisable on a day, and the later ones."""
    found, total, taken = [Instalment(day, row.exercisable(day))], row.accelerated, max(row.vested(day), row.exercised)
    for each in row.instalments():
        total = min(total + each.quantity, row.quantity - row.cancelled)
        if each.day > day and total > taken:
            found.append(Instalment(each.day, total - taken))
            taken = total
    return [each for each in found if each.quantity]


def read_vestings(vestings: Sequence[Item], decimals: int) -> tuple[VestingCondition, ...]:
    return chain_of(sorted((each.day("date"), units_of(each, "amount", decimals)) for each in vestings))


def chain_of(dated: Sequence[tuple[int, int]]) -> tuple[VestingCondition, ...]:
    """Convert pairs of day and quantity to vesting conditions, each of which leads to the next."""
    return tuple(
        VestingCondition(str(at), Trigger.DATE, quantity=units, day=day, next=(str(at + 1),) * (at < len(dated)))
        for at, (day, units) in enumerate(dated, 1)
    )


def written_condition(condition: VestingCondition, text: Callable[[int], str]) -> dict[str, Any]:
    """Return a vesting condition in OCF form. ``text`` formats smallest units."""
    trigger: dict[str, Any] = {"type": _TRIGGERS[condition.trigger]}
    if condition.trigger is Trigger.DATE:
        trigger["date"] = day_text(condition.day)
    elif condition.after:
        period = {"length": condition.length, "type": condition.trigger.name, "occurrences": condition.occurrences}
        if condition.trigger is Trigger.MONTHS:
            period["day_of_month"] = _DAYS_OF_MONTH[condition.day_of_month]
        trigger |= {"period": period, "relative_to_condition_id": condition.after}
    portion = {"numerator": str(condition.numerator), "denominator": str(condition.denominator)}
    amount: dict[str, Any] = {"quantity": text(condition.quantity)}
    if condition.numerator:
        amount = {"portion": {**portion, "remainder": condition.of_remainder}}
    return {"id": condition.name, **amount, "trigger": trigger, "next_condition_ids": [*dict.fromkeys(condition.next)]}
