"""Files with contracts, in the format of the tests that the ACTUS foundation publishes.

    {"loan-1": {"terms": {...}, "to": "2030-01-01", "dataObserved": {...}, "eventsObserved": [...]}, "loan-2": ...}

Only the terms are required. A file may also hold a single contract, or only its terms.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Any, Final

from p2pledger.market.contracts.decimals import number_of
from p2pledger.market.contracts.moments import moment_of, moment_text
from p2pledger.market.contracts.observed import Observed, Unplanned
from p2pledger.market.contracts.terms import KINDS, LABELS, Terms
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.saved_text import parse_json_file

_PARTS: Final = {name.lower(): name for name in ("to", "dataObserved", "eventsObserved")}


@dataclass(frozen=True, slots=True)
class Filed:
    """A contract as read from a file: its name, terms, observed values and projection end."""

    name: str
    terms: Terms
    observed: Observed
    until: int
    """The end of the projection; 0 if the file gives no end date."""


def contracts_in(data: bytes, where: str) -> dict[str, Any]:
    """Return the raw entry of each contract by name, for ``read_contract``."""
    found = parse_json_file(data, where, "file with contracts", decimal=str, code="bad_contract")
    if not isinstance(found, dict) or not found:
        what = "the file holds no contract"
        hint = 'A file begins as {"loan-1": {"terms": {"contractType": "PAM", ...'
        raise InvalidInput(what, where=where, hint=hint, code="bad_contract")
    if "contractType" in found or not any(isinstance(each, dict) for each in found.values()):
        found = {"terms": found}
    if isinstance(found.get("terms"), dict):
        name = found.get("identifier") or found["terms"].get("contractID") or "contract"
        return {str(name): found}
    return found


def read_contract(name: str, given: Any, where: str) -> Filed:
    """Parse one contract of a file. Raises InvalidInput naming the contract and the invalid term or value."""
    place = f"{where}, {name}"
    if not isinstance(given, Mapping) or not isinstance(given.get("terms"), Mapping):
        raise InvalidInput("a contract has no terms", where=place, hint='Put them under "terms"', code="bad_contract")
    terms = Terms.read(_with_standard_calendars(given["terms"]), place)
    for key in (each for each in given if each not in _PARTS.values() and each not in LABELS and given[each]):
        if key in KINDS or (near := get_close_matches(key.lower(), _PARTS, 1, 0.8)):
            hint = 'Put the terms under "terms"' if key in KINDS else f"Did you mean {_PARTS[near[0]]}?"
            raise InvalidInput(
                f"the key {key[:60]!r} is not expected here, and would be ignored",
                where=place,
                hint=hint,
                code="bad_contract",
            )
    try:
        observed = Observed(_values(given.get("dataObserved") or {}), _events(given.get("eventsObserved") or ()))
        until = moment_of(str(given["to"])) if given.get("to") else 0
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        what, why = "'to', dataObserved or eventsObserved cannot be read", str(error)
        if not isinstance(error, ValueError):
            why = f"{error} is missing" if isinstance(error, KeyError) else "one of their values has the wrong format"
        hint = "'p2pledger contract example' shows how they are written"
        raise InvalidInput(what, where=place, why=why, hint=hint, code="bad_contract") from None
    for event in observed.events:
        if why := _why_ignored(event, terms):
            what = f"eventsObserved: {event.type[:20]!r} of {moment_text(event.time)[:10]} would have no effect"
            raise InvalidInput(what, where=place, why=why, code="bad_contract")
    return Filed(name, terms, observed, until)


def _with_standard_calendars(given: Any) -> Any:
    """Replace the calendar name ``MondayToFriday`` by its code ``MF`` throughout the terms from a file.

    ``Terms.read`` must not do this, because a calendar on a ledger may have that name.
    """
    if isinstance(given, Mapping):
        return {
            name: "MF" if (name.lower(), value) == ("calendar", "MondayToFriday") else _with_standard_calendars(value)
            for name, value in given.items()
        }
    return list(map(_with_standard_calendars, given)) if isinstance(given, list) else given


def _why_ignored(event: Unplanned, terms: Terms) -> str:
    """Return why a contract would ignore an observed event or its value; empty if it would apply both."""
    if event.type not in (taken := sorted({"AD", *_event_types(terms)})):
        return f"these terms accept only {', '.join(taken)}"
    if event.type == "XD" and event.value:
        return "an exercise takes no value: the terms and the observed price fix its amount"
    if event.type == "PP" and event.value < 0:
        return "a prepayment must not be negative"
    if event.type == "CE" and not (event.contract and event.performance in KINDS["contractPerformance"].choices):
        return "a credit event needs contractId, and 'states' with a contractPerformance such as DF"
    return ""


def _event_types(terms: Terms) -> Iterator[str]:
    if terms.prepaymentEffect != "N":
        yield "PP"
    if terms.optionExerciseType != "E":
        yield "XD"
    yield from {"CLM": ["XD"], "UMP": ["PR"], "CEG": ["CE"], "CEC": ["CE"]}.get(terms.contractType, ())
    for each in terms.contractStructure:
        yield from _event_types(each.terms) if each.terms else ()


def _values(given: Mapping[str, Any]) -> dict[str, tuple[tuple[int, int], ...]]:
    """Parse the observed price and rate series of a contract file, by code.

    Each series is ``{"data": [{"timestamp": ..., "value": ...}]}``, or a plain ``{moment: value}``.
    """
    found = {}
    for code, series in given.items():
        pairs = (
            [(each["timestamp"], each["value"]) for each in series["data"]] if "data" in series else [*series.items()]
        )
        found[code] = tuple(sorted((moment_of(str(moment)), number_of(str(value))) for moment, value in pairs))
        if len(dict(found[code])) < len(set(found[code])):
            raise ValueError(f"{code[:60]} has two values for the same time")
    return found


def _events(given: Any) -> tuple[Unplanned, ...]:
    return tuple(
        Unplanned(
            moment_of(str(each["time"])),
            str(each["type"]),
            number_of(str(each.get("value") or 0)),
            str(each.get("contractId", "")),
            str((each.get("states") or {}).get("contractPerformance", "")),
        )
        for each in given
    )
