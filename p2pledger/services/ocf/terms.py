"""Translates values and vesting terms between OCF and the ledger, in both directions."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from fractions import Fraction
from hashlib import sha256
from typing import Any, Final

from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.vesting import Allocation, Trigger, VestingCondition
from p2pledger.primitives.text.amounts import exact_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.services.ocf.package import Item

NO_CURRENCY: Final = "XXX"
"""ISO 4217's code for no currency, with which an export fills the required prices that the ledger does not know."""
DECIMALS_COMMENT: Final = "decimals: "
"""Begins the comment in which an export states the decimals of a class."""
RECORDED_COMMENT: Final = "recorded on: "
"""Begins the comment of a vesting start that was recorded after its grant, or of a backdated vesting event."""
UNCOUNTED_COMMENT: Final = "warrants, convertibles or appreciation rights are left out since: "
"""Begins the issuer's comment, if its import did not keep all rights to shares."""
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
    """Return at most so many bytes of a text."""
    return text.encode()[:limit].decode(errors="ignore")


def units_of(item: Item, name: str, decimals: int) -> int:
    """Return a quantity in smallest units. Nothing is rounded."""
    units: Fraction = item.number(name) * 10**decimals
    if units.denominator > 1 or units > U64_MAX:
        raise item.error(f"{name} is {item.text(name)}, which does not fit 64 bits with {decimals} decimals")
    return int(units)


def money_of(item: Item, name: str) -> tuple[Fraction, str]:
    part = item.part(name)
    if not re.fullmatch("[A-Z]{3}", currency := part.text("currency")):
        raise item.error(f"the currency of {name} is no code of three capital letters")
    return part.number("amount"), currency


def price_of(item: Item, name: str) -> str:
    """Return a price as certificates keep it."""
    amount, currency = money_of(item, name) if item.has(name) else (Fraction(0), NO_CURRENCY)
    return "" if currency == NO_CURRENCY else f"{exact_text(amount)} {currency}"


def monetary(price: str) -> dict[str, str]:
    return dict(zip(("amount", "currency"), (price or f"0 {NO_CURRENCY}").split(), strict=True))


def condition_name(identifier: str) -> str:
    is_short = len(identifier.encode()) <= 64
    return identifier if is_short else f"{clipped(identifier, 55)}/{sha256(identifier.encode()).hexdigest()[:8]}"


def read_terms(terms: Item, decimals: int) -> tuple[Allocation, tuple[VestingCondition, ...]]:
    terms.skip("name", "description")
    conditions = tuple(_read_condition(each, decimals) for each in terms.parts("vesting_conditions"))
    if not conditions:
        raise terms.error("vesting_conditions is missing")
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


def read_vestings(vestings: Sequence[Item], decimals: int) -> tuple[VestingCondition, ...]:
    """Return a list of dates and amounts as a chain of conditions."""
    dated = sorted((each.day("date"), units_of(each, "amount", decimals)) for each in vestings)
    return tuple(
        VestingCondition(str(at), Trigger.DATE, quantity=units, day=day, next=(str(at + 1),) * (at < len(dated)))
        for at, (day, units) in enumerate(dated, 1)
    )


def written_condition(condition: VestingCondition, text: Callable[[int], str]) -> dict[str, Any]:
    """``text`` formats smallest units."""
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
