"""The conversion terms of convertibles and warrants, which a record keeps as JSON and summarises in words."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from fractions import Fraction
from typing import Any, Final

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.cap_table import MAX_TERMS_BYTES, AddRecord, RecordKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.amounts import exact_text
from p2pledger.primitives.text.parsers import parse_json
from p2pledger.services.ocf.fields import FIELDS
from p2pledger.services.ocf.package import Item
from p2pledger.services.ocf.terms import clipped, price_of

UNSTATED: Final = "unstated"
"""The placeholder trigger that an export writes for a record without details."""
_CLASS: Final = "converts_to_stock_class_id"
_MONEYS: Final = {
    "conversion_valuation_cap": "valuation cap",
    "valuation_amount": "valuation",
    "discount_amount": "discount",
}
_PERCENTAGES: Final = {
    "conversion_discount": "discount",
    "discount_percentage": "discount",
    "converts_to_percent": "converts to",
}


def _triggers(issuance: Item) -> list[Item]:
    return issuance.parts("exercise_triggers" if "WARRANT" in issuance.type else "conversion_triggers")


def _rights(issuance: Item) -> list[Item]:
    return [each.part("conversion_right") for each in _triggers(issuance)]


def _kept(kind: str) -> list[str]:
    return [name for name, field in FIELDS[kind].items() if field.format == "kept"]


def class_of_triggers(issuance: Item) -> str:
    """Return the class into which a security converts; empty unless its triggers name exactly one."""
    named = {each.text(_CLASS) for each in _rights(issuance) if each.has(_CLASS)}
    return named.pop() if len(named) == 1 else ""


def read_details(issuance: Item, classes: Mapping[str, Item], asset: Callable[[str], bytes]) -> tuple[str, str]:
    """Return a record's ``terms`` and ``details``. The details name stock classes by their exported ids."""
    issuance.skip(*_kept(issuance.type))
    words = dict.fromkeys(word for trigger in _triggers(issuance) for word in _words(trigger))
    terms = clipped("; ".join(words), MAX_TERMS_BYTES)
    if [each.text("trigger_id", "") for each in _triggers(issuance)] == [UNSTATED]:
        return terms, ""
    details = parse_json(
        json.dumps({name: issuance.values[name] for name in _kept(issuance.type) if issuance.has(name)})
    )
    for right in (each["conversion_right"] for name in details if name.endswith("_triggers") for each in details[name]):
        if name := right.get(_CLASS):
            if name not in classes:
                raise issuance.error(f"a trigger names {name}, which the package does not have")
            right[_CLASS] = asset_text(asset(name))
    text = json.dumps(details, ensure_ascii=False, separators=(",", ":"), sort_keys=True)
    return terms, text.encode(errors="replace").decode()


def _words(trigger: Item) -> Iterator[str]:
    mechanism = trigger.part("conversion_right").part("conversion_mechanism")
    yield from (f"{title} {price_of(mechanism, name)}" for name, title in _MONEYS.items() if mechanism.has(name))
    yield from (f"{title} {_percent(mechanism, name)}" for name, title in _PERCENTAGES.items() if mechanism.has(name))
    if mechanism.has("conversion_timing"):
        yield mechanism.text("conversion_timing").lower().replace("_", "-")
    if mechanism.flag("conversion_mfn"):
        yield "most favoured nation"
    for rate in mechanism.parts("interest_rates"):
        yield f"interest {_percent(rate, 'rate')} from {rate.text('accrual_start_date')}"
    if mechanism.has("converts_to_quantity"):
        yield f"converts to {mechanism.numeric('converts_to_quantity')} shares as of its issue"
    if trigger.has("trigger_date"):
        yield f"converts on {trigger.text('trigger_date')}"
    if mechanism.has("custom_conversion_description"):
        yield mechanism.text("custom_conversion_description")


def _percent(item: Item, name: str) -> str:
    """Format a percentage, which OCF writes as a fraction of 1, with or without the leading 0."""
    number: Fraction = item.derived(item.type, **{name: "0" + item.text(name)}).number(name)
    return f"{exact_text(100 * number)} %"


def written_details(terms: AddRecord) -> dict[str, Any]:
    """Return the fields of an issuance that state its conversion."""
    is_warrant = terms.kind is RecordKind.WARRANT
    right: dict[str, Any] = {
        "type": "WARRANT_CONVERSION_RIGHT" if is_warrant else "CONVERTIBLE_CONVERSION_RIGHT",
        "conversion_mechanism": {"type": "CUSTOM_CONVERSION", "custom_conversion_description": terms.terms},
        **({_CLASS: asset_text(terms.asset)} if terms.asset else {}),
    }
    triggers = [{"type": "UNSPECIFIED", "trigger_id": UNSTATED, "conversion_right": right}]
    field = "exercise_triggers" if is_warrant else "conversion_triggers"
    try:
        details: Any = parse_json((terms.details or "{}").encode())
    except ValueError:
        details = None
    stated = details.setdefault(field, [] if terms.details else triggers) if isinstance(details, dict) else None
    if not isinstance(stated, list) or not all(isinstance(each, dict) for each in stated):
        raise InvalidInput(f"the details of the record {terms.label} are not an OCF JSON object", code="bad_ocf")
    kept = _kept("TX_WARRANT_ISSUANCE" if is_warrant else "TX_CONVERTIBLE_ISSUANCE")
    return ({} if is_warrant else {"seniority": 1}) | {name: details[name] for name in kept if name in details}
