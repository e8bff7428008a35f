"""Files with contracts, in the format of the tests that the ACTUS foundation publishes.

    {"loan-1": {"terms": {...}, "to": "2030-01-01", "dataObserved": {...}, "eventsObserved": [...]}, "loan-2": ...}

Only the terms are required. A file may also hold a single contract, or only its terms.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from p2pledger.market.contracts.decimals import number_of
from p2pledger.market.contracts.moments import moment_of
from p2pledger.market.contracts.observed import Observed, Unplanned
from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.saved_text import json_of

__all__ = ["Filed", "contracts_in", "read_contract"]


@dataclass(frozen=True, slots=True)
class Filed:
    """One contract of a file."""

    name: str
    terms: Terms
    observed: Observed
    until: int
    """0 if the file gives no end date."""


def contracts_in(data: bytes, where: str) -> dict[str, Any]:
    """Return the raw entry of each contract by name, for ``read_contract``."""
    found = json_of(data, where, "file with contracts", decimal=str, code="bad_contract")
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
        raise InvalidInput("a contract has no terms", where=place, hint='They stand under "terms"', code="bad_contract")
    terms = Terms.read(given["terms"], place)
    try:
        observed = Observed(_values(given.get("dataObserved") or {}), _events(given.get("eventsObserved") or ()))
        until = moment_of(str(given["to"])) if given.get("to") else 0
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        what, why = "'to', dataObserved or eventsObserved cannot be read", str(error)
        if not isinstance(error, ValueError):
            why = f"{error} is missing" if isinstance(error, KeyError) else "something in them has another form"
        hint = "'p2pledger contract example' shows how they are written"
        raise InvalidInput(what, where=place, why=why, hint=hint, code="bad_contract") from None
    return Filed(name, terms, observed, until)


def _values(given: Mapping[str, Any]) -> dict[str, tuple[tuple[int, int], ...]]:
    """Series by their codes: ``{"data": [{"timestamp": ..., "value": ...}]}``, or plain ``{moment: value}``."""
    found = {}
    for code, series in given.items():
        pairs = (
            [(each["timestamp"], each["value"]) for each in series["data"]] if "data" in series else [*series.items()]
        )
        found[code] = tuple(sorted((moment_of(str(moment)), number_of(str(value))) for moment, value in pairs))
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
