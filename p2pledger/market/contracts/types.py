"""All contract types, and the construction of a contract from its terms."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Final

from p2pledger.market.contracts import accounts, forwards, guarantees, loans, positions, swaps
from p2pledger.market.contracts.checks import Fault, effective_terms, faults_of, faults_of_effective
from p2pledger.market.contracts.moments import DAY, moment_text
from p2pledger.market.contracts.observed import NOTHING, Observed
from p2pledger.market.contracts.running import Contract, Family, Select
from p2pledger.market.contracts.schedules import CALENDARS, BusinessDays
from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.errors import InvalidInput

FAMILIES: Final[dict[str, Family]] = {
    "PAM": loans.PAM,
    "LAM": loans.LAM,
    "NAM": loans.NAM,
    "ANN": loans.ANN,
    "LAX": loans.LAX,
    "CLM": accounts.CLM,
    "UMP": accounts.UMP,
    "CSH": positions.CSH,
    "STK": positions.STK,
    "COM": positions.COM,
    "FXOUT": forwards.FXOUT,
    "OPTNS": forwards.OPTNS,
    "FUTUR": forwards.FUTUR,
    "SWPPV": swaps.SWPPV,
    "SWAPS": swaps.SWAPS,
    "CAPFL": swaps.CAPFL,
    "CEG": guarantees.CEG,
    "CEC": guarantees.CEC,
}
_COUPONS: Final = ("IP", "IPCI", "IPFX", "IPFL")
_WITH_COUPONS: Final = ("PAM", "LAM", "NAM", "ANN", "LAX", "SWPPV")
_LINTED_DAYS: Final = 31
"""The number of days after the status date for which ``lint`` schedules events, if the caller gives no end."""


def contract_of(
    terms: Terms,
    observed: Observed = NOTHING,
    until: int = 0,
    is_open: BusinessDays | None = None,
    rules_version: int = NEWEST_RULES,
    select: Select | None = None,
) -> Contract:
    """Build the contract and its inner contracts. Raises InvalidInput naming the first missing or inconsistent term.

    ``rules_version`` is the version under which the contract was agreed, which the ledger keeps for it.
    """
    terms = effective_terms(terms, rules_version)
    for fault in faults_of_effective(terms, rules_version):
        if fault.is_fatal:
            what = f"{fault.term} {fault.what}"
            raise InvalidInput(what, where=terms.contractID or "", hint=fault.hint, code="bad_terms")
    family = FAMILIES[terms.contractType]
    whole = None if select is None else list
    parts = tuple(
        contract_of(each, observed, until, _days_of(each, terms, is_open, rules_version), rules_version, whole)
        for each in family.parts(terms)
    )
    return Contract(terms, family, observed, until, is_open, parts, rules_version, select)


def _days_of(part: Terms, whole: Terms, is_open: BusinessDays | None, rules_version: int) -> BusinessDays | None:
    """Return the business days that an inner contract takes from the outer one; None if it names its own."""
    if not Gate.CONTRACT_TERMS_APPLY.applies(rules_version):
        return is_open
    if whole.calendar == "NC" and part.calendar not in CALENDARS:  # The caller's days can only be meant for the part.
        return is_open
    return (is_open or CALENDARS.get(whole.calendar)) if part.calendar in ("NC", whole.calendar) else None


def lost_events(whole: Contract) -> Iterator[Fault]:
    """Yield a fault for each event that would be lost because of the contract's status date.

    The initial state follows the agreed dates, and the agenda follows the payment days. If the status date falls
    between an event's agreed date and its payment day, the event is in neither. The terms do not say whether it was
    paid, so the ledger refuses them. ``whole`` must be built with ``select=list``, so that it has all events.
    """
    terms, status, first = whole.terms, whole.terms.statusDate, whole.terms.initialExchangeDate or 0
    # Without accruedInterest, interest accrues from the last agreed coupon date, even if that coupon is still to come.
    is_accrual_derived = terms.contractType in _WITH_COUPONS and terms.accruedInterest is None
    for due in whole.agenda:
        is_early = due.time <= status < due.agreed and due.type not in ("", "PRF")
        is_late = due.agreed <= status < due.time and due.type in _COUPONS and is_accrual_derived
        if (is_early or is_late) and due.agreed > first:
            what = f"splits {due.type} of {moment_text(due.agreed)[:10]} from its payment day"
            yield Fault(
                "statusDate", what, "The ledger refuses this. Move statusDate before both days, or after both", False
            )
    if terms.contractType in ("OPTNS", "FUTUR") and terms.exerciseDate is None and (terms.maturityDate or 0) <= status:
        what = "is missing, and maturity is not after statusDate"
        yield Fault("exerciseDate", what, "The ledger refuses this. Give exerciseDate and exerciseAmount", False)


def lint(terms: Terms, until: int = 0, is_open: BusinessDays | None = None) -> list[Fault]:
    """Return all faults of a contract and of its underlying contracts."""
    faults, terms = list(faults_of(terms)), effective_terms(terms)
    if not any(fault.is_fatal for fault in faults):
        for part in FAMILIES[terms.contractType].parts(terms):
            inner = lint(part, until, _days_of(part, terms, is_open, NEWEST_RULES))
            faults += [replace(fault, term=f"{part.contractID}: {fault.term}") for fault in inner]
    if not any(fault.is_fatal for fault in faults):
        try:
            contract_of(terms, until=until or terms.statusDate + 1, is_open=is_open)
        except InvalidInput as error:
            faults.append(Fault("", error.what, error.hint))
        else:
            with suppress(InvalidInput):  # Its past events may be too many to plan.
                horizon = until or terms.statusDate + _LINTED_DAYS * DAY
                faults += lost_events(contract_of(terms, until=horizon, is_open=is_open, select=list))
    return faults
