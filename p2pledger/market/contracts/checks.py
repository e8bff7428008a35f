"""Finds missing and contradictory terms, before a contract is signed."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from p2pledger.market.contracts.applicability import idle_terms, without_neutral
from p2pledger.market.contracts.decimals import ONE, number_text
from p2pledger.market.contracts.moments import DAY, moment_text
from p2pledger.market.contracts.schedules import CALENDARS
from p2pledger.market.contracts.terms import KINDS, Reference, Terms
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate

_LOANS: Final = ("PAM", "LAM", "NAM", "ANN", "LAX")
_LENT: Final = (*_LOANS, "CLM", "UMP")
_NEEDS: Final = {
    **dict.fromkeys(_LENT, ("initialExchangeDate", "notionalPrincipal")),
    "PAM": ("initialExchangeDate", "notionalPrincipal", "maturityDate"),
    "LAM": ("initialExchangeDate", "notionalPrincipal", "cycleOfPrincipalRedemption"),
    "NAM": (
        "initialExchangeDate",
        "notionalPrincipal",
        "cycleOfPrincipalRedemption",
        "nextPrincipalRedemptionPayment",
    ),
    "ANN": ("initialExchangeDate", "notionalPrincipal", "cycleOfPrincipalRedemption"),
    "LAX": (
        "initialExchangeDate",
        "notionalPrincipal",
        "arrayCycleAnchorDateOfPrincipalRedemption",
        "arrayNextPrincipalRedemptionPayment",
        "arrayIncreaseDecrease",
    ),
    "CSH": ("notionalPrincipal",),
    "STK": (),
    "COM": (),
    "FXOUT": ("maturityDate", "notionalPrincipal", "notionalPrincipal2", "currency2"),
    "SWPPV": (
        "initialExchangeDate",
        "maturityDate",
        "notionalPrincipal",
        "nominalInterestRate",
        "nominalInterestRate2",
    ),
    "SWAPS": (),
    "CAPFL": (),
    "OPTNS": ("maturityDate", "optionType", "optionStrike1"),
    "FUTUR": ("maturityDate", "futuresPrice"),
    "CEG": (),
    "CEC": (),
}
"""The terms that each contract type requires, besides those that all types require."""
_ROLES: Final = {
    **dict.fromkeys((*_LENT, "CSH", "STK", "COM", "FXOUT"), ("RPA", "RPL")),
    **dict.fromkeys(("SWPPV", "SWAPS"), ("RFL", "PFL", "RF", "PF")),
    **dict.fromkeys(("CAPFL", "OPTNS", "FUTUR", "CEG", "CEC"), ("BUY", "SEL")),
}
_BUILT_ON: Final = {
    "SWAPS": {"FIL": True, "SEL": True},
    "CAPFL": {"UDL": True},
    "OPTNS": {"UDL": False},
    "FUTUR": {"UDL": False},
    "CEG": {"COVE": False},
    "CEC": {"COVE": True, "COVI": False},
}
"""The roles in ``contractStructure`` that each type requires, and whether each role must have its own terms."""
_WITH: Final = (
    ("purchaseDate", "priceAtPurchaseDate"),
    ("terminationDate", "priceAtTerminationDate"),
    ("nominalInterestRate", "dayCountConvention"),
    ("cycleOfRateReset", "marketObjectCodeOfRateReset"),
    ("cycleAnchorDateOfRateReset", "marketObjectCodeOfRateReset"),
    ("scalingEffect", "marketObjectCodeOfScalingIndex"),
    ("scalingEffect", "scalingIndexAtContractDealDate"),
    ("arrayCycleAnchorDateOfRateReset", "arrayRate"),
    ("arrayCycleAnchorDateOfRateReset", "arrayFixedVariable"),
)
"""Pairs of terms of which the first requires the second."""
_ORDER: Final = (
    ("contractDealDate", "initialExchangeDate"),
    ("initialExchangeDate", "maturityDate"),
    ("initialExchangeDate", "amortizationDate"),
    ("initialExchangeDate", "capitalizationEndDate"),
    ("capitalizationEndDate", "maturityDate"),
    ("purchaseDate", "terminationDate"),
    ("terminationDate", "maturityDate"),
    ("cycleAnchorDateOfInterestPayment", "maturityDate"),
    ("cycleAnchorDateOfPrincipalRedemption", "maturityDate"),
    ("cycleAnchorDateOfRateReset", "maturityDate"),
    ("lifeFloor", "lifeCap"),
)
"""Pairs of terms of which the first must not be later or greater than the second."""
_POSITIVE: Final = (
    "notionalPrincipal",
    "notionalPrincipal2",
    "quantity",
    "nextPrincipalRedemptionPayment",
    "optionStrike1",
    "scalingIndexAtContractDealDate",
    "coverageOfCreditEnhancement",
)
_BEFORE_MATURITY: Final = (
    "purchaseDate",
    "exerciseDate",
    "cycleAnchorDateOfFee",
    "cycleAnchorDateOfScalingIndex",
    "cycleAnchorDateOfInterestCalculationBase",
    "arrayCycleAnchorDateOfInterestPayment",
    "arrayCycleAnchorDateOfPrincipalRedemption",
    "arrayCycleAnchorDateOfRateReset",
)
"""The date terms that must not be later than the maturity date, in addition to those in ``_ORDER``."""
_NOT_NEGATIVE: Final = ("delinquencyRate", "periodCap")
_MAX_FIXING_DAYS: Final = 31
_HELD: Final = ("initialExchangeDate", "maturityDate", "purchaseDate", "terminationDate")


@dataclass(frozen=True, slots=True)
class Fault:
    """A fault in a term. If ``is_fatal``, the contract cannot run; otherwise it is only a warning."""

    term: str
    what: str
    hint: str = ""
    is_fatal: bool = True


def effective_terms(terms: Terms, rules_version: int = NEWEST_RULES) -> Terms:
    """Return the terms that a rules version applies: from version 6 on, without inapplicable neutral values."""
    return without_neutral(terms) if Gate.NEUTRAL_CONTRACT_TERMS.applies(rules_version) else terms


def faults_of(terms: Terms, rules_version: int = NEWEST_RULES) -> Iterator[Fault]:
    """Yield the faults in a contract's terms, without those of its inner contracts."""
    return faults_of_effective(effective_terms(terms, rules_version), rules_version)


def faults_of_effective(terms: Terms, rules_version: int) -> Iterator[Fault]:
    """Yield the faults in terms that have already passed through ``effective_terms``, without inner contracts."""
    type_, given = terms.contractType, terms.given
    if "contractType" not in given:
        yield Fault("contractType", "is missing", "Give a contract type, such as PAM, ANN or SWPPV")
        return
    needed = ("contractRole", "statusDate", "currency", *_NEEDS[type_])
    missing = (name for name in needed if getattr(terms, name) in (None, ()))
    yield from (Fault(name, f"is missing, and {type_} needs it") for name in missing)
    if terms.contractRole and terms.contractRole not in _ROLES[type_]:
        yield Fault("contractRole", f"is {terms.contractRole}", f"In {type_} it is {' or '.join(_ROLES[type_])}")
    yield from _alternatives(terms)
    yield from _structure(terms)
    for name, other in _WITH:
        if name in given and getattr(terms, other) in (None, ()):
            yield Fault(other, f"is missing, and {name} needs it")
    for first, second in _ORDER:
        if first in given and second in given and given[first] > given[second]:
            yield Fault(first, f"is {_describe(first, terms)}, beyond {second}, which is {_describe(second, terms)}")
    yield from (Fault(name, "is not above zero") for name in _POSITIVE if name in given and given[name] <= 0)
    if terms.coverageOfCreditEnhancement > ONE:
        yield Fault("coverageOfCreditEnhancement", "is more than all", "Write 70 % as 0.7")
    yield from _lists(terms)
    if Gate.CONTRACT_TERMS_APPLY.applies(rules_version):
        for idle in idle_terms(terms, given):
            yield Fault(idle.name, idle.why, "Leave it out", is_fatal=not idle.is_tolerated)
        yield from _unusable(terms, given)
    yield from _surprises(terms, given)


def _describe(name: str, terms: Terms) -> str:
    return KINDS[name].write(getattr(terms, name)).removesuffix("T00:00:00")


def _alternatives(terms: Terms) -> Iterator[Fault]:
    """Yield faults in terms that have alternatives: an amortizer needs either an end date or an instalment."""
    ends = [terms.maturityDate, terms.nextPrincipalRedemptionPayment]
    if terms.contractType == "ANN":
        ends.append(terms.amortizationDate)
    if terms.contractType in ("LAM", "ANN") and all(each is None for each in ends):
        yield Fault("maturityDate", "is missing", "Agree on it, or on nextPrincipalRedemptionPayment")
    if terms.contractType == "CAPFL" and terms.lifeCap is None and terms.lifeFloor is None:
        yield Fault("lifeCap", "is missing, and so is lifeFloor", "Give at least one of the two")
    if terms.contractType == "OPTNS" and terms.optionType == "CP" and "optionStrike2" not in terms.given:
        yield Fault("optionStrike2", "is missing, and optionType CP needs it", "It is the price at which one may sell")


def _structure(terms: Terms) -> Iterator[Fault]:
    for role, with_terms in _BUILT_ON.get(terms.contractType, {}).items():
        found = terms.referred(role)
        if not found or (with_terms and any(each.terms is None for each in found)):
            what = f"names no {role}" if not found else f"has a {role} without terms of its own"
            yield Fault("contractStructure", what, f"{terms.contractType} is built on it")
        elif with_terms and terms.contractType in ("SWAPS", "CAPFL") and not _are_loans(found):
            yield Fault("contractStructure", f"has a {role} that is no loan", f"It is one of {', '.join(_LOANS)}")
        elif len(found) > 1 and role != "COVE" and role != "COVI":
            yield Fault("contractStructure", f"names {len(found)} times {role}", "One is enough")
    if terms.contractType == "CEG" and any(each.terms is None for each in terms.referred("COVE")):
        for name in ("notionalPrincipal", "maturityDate"):
            if getattr(terms, name) is None:
                yield Fault(name, "is missing, and what is covered has no terms that say it")


def _are_loans(references: tuple[Reference, ...]) -> bool:
    return all(each.terms is not None and each.terms.contractType in _LOANS for each in references)


def _lists(terms: Terms) -> Iterator[Fault]:
    """Yield faults in array terms: related lists must be equally long, and their dates must ascend."""
    for anchors, *others in (
        (
            "arrayCycleAnchorDateOfPrincipalRedemption",
            "arrayNextPrincipalRedemptionPayment",
            "arrayIncreaseDecrease",
            "arrayCycleOfPrincipalRedemption",
        ),
        ("arrayCycleAnchorDateOfRateReset", "arrayRate", "arrayFixedVariable", "arrayCycleOfRateReset"),
        ("arrayCycleAnchorDateOfInterestPayment", "arrayCycleOfInterestPayment"),
    ):
        moments = getattr(terms, anchors)
        if list(moments) != sorted(set(moments)):
            yield Fault(anchors, "does not go forward from date to date")
        for other in others:
            count = len(getattr(terms, other))
            if count and count != len(moments) and not (count == 1 and "Cycle" in other):
                yield Fault(other, f"has {count} items, and {anchors} has {len(moments)}")


def _unusable(terms: Terms, given: Mapping[str, Any]) -> Iterator[Fault]:
    """Yield the terms that apply to the type, but cannot be applied with these values."""
    if "V" in terms.arrayFixedVariable and not terms.marketObjectCodeOfRateReset:
        yield Fault("marketObjectCodeOfRateReset", "is missing, and arrayFixedVariable V needs it")
    if terms.feeBasis == "N" and not terms.dayCountConvention:
        yield Fault("dayCountConvention", "is missing, and feeBasis N needs it")
    if terms.contractType == "CEG" and terms.cycleOfFee and terms.cycleAnchorDateOfFee is None:
        yield Fault("cycleAnchorDateOfFee", "is missing, and cycleOfFee needs it")
    if terms.optionExerciseType == "B":
        yield Fault("optionExerciseType", "B is not supported: no term lists the exercise dates", "Use E or A")
    if terms.fixingPeriod and (terms.fixingPeriod.months or terms.fixingPeriod.days > _MAX_FIXING_DAYS):
        yield Fault("fixingPeriod", f"is not 0 to {_MAX_FIXING_DAYS} business days", "Write it as P2D")
    if terms.interestCalculationBaseAmount is not None and terms.interestCalculationBaseAmount <= 0:
        yield Fault("interestCalculationBaseAmount", "is not above zero")
    yield from (Fault(name, "is below zero") for name in _NOT_NEGATIVE if given.get(name, 0) < 0)
    if any(amount < 0 for amount in terms.arrayNextPrincipalRedemptionPayment):
        yield Fault("arrayNextPrincipalRedemptionPayment", "is below zero", "arrayIncreaseDecrease gives the direction")
    status, maturity = given.get("statusDate", 0), terms.maturityDate
    if terms.terminationDate is not None and terms.terminationDate <= status:
        yield Fault("terminationDate", "is not after statusDate, so the contract has ended")
    if terms.contractType in ("CEG", "CEC") and terms.exerciseAmount and (terms.exerciseDate or 0) > status:
        yield Fault("exerciseAmount", "is not known before exerciseDate", "Leave it out")
    for name in _BEFORE_MATURITY:
        if name in given and maturity is not None:
            last = max(given[name]) if KINDS[name].is_list else given[name]
            if last > maturity:
                yield Fault(name, "is after maturityDate")
    for name in ("cycleAnchorDateOfPrincipalRedemption", "arrayCycleAnchorDateOfPrincipalRedemption"):
        if name in given and (min(given[name]) if KINDS[name].is_list else given[name]) < (
            terms.initialExchangeDate or 0
        ):
            yield Fault(name, "is before initialExchangeDate, when nothing is lent yet")
    roles = _BUILT_ON.get(terms.contractType)
    for each in terms.contractStructure if roles else ():
        if roles and each.role not in roles:
            yield Fault("contractStructure", f"has a {each.role}, which does not apply to {terms.contractType}")
        elif terms.contractType in ("OPTNS", "FUTUR") and each.terms and not each.terms.marketObjectCode:
            yield Fault("contractStructure", "has a UDL without marketObjectCode", "Its price is observed by that code")


def _surprises(terms: Terms, given: Mapping[str, Any]) -> Iterator[Fault]:
    for name in given:
        if KINDS.get(name) and KINDS[name].name == "rate" and not KINDS[name].is_list and abs(given[name]) > ONE:
            percent = number_text(given[name] * 100)
            yield Fault(name, f"is {percent} % a year", "Write 5 % as 0.05", is_fatal=False)
    if terms.exerciseDate is not None and not terms.exerciseAmount:
        yield Fault("exerciseAmount", "is 0, so what was exercised pays nothing", is_fatal=False)
    if terms.contractType in ("OPTNS", "FUTUR") and any(
        each.terms and each.terms.quantity != ONE for each in terms.contractStructure
    ):
        hint = f"The quantity of the {terms.contractType} itself multiplies the payments"
        yield Fault("contractStructure", "has a UDL whose quantity only describes it", hint, is_fatal=False)
    if terms.contractRole == "RPL" and terms.nominalInterestRate:
        hint = "ACTUS adds it only under RPA. Write the terms from the lender's side, or allow for it in the price"
        for name in (each for each in ("priceAtPurchaseDate", "priceAtTerminationDate") if each in terms.given):
            yield Fault(name, "has accrued interest deducted, not added, under the role RPL", hint, is_fatal=False)
    is_open = CALENDARS.get(terms.calendar)
    for name in _HELD:
        moment = getattr(terms, name)
        if is_open and moment is not None and not is_open(moment // DAY):
            what = f"is {moment_text(moment)[:10]}, when the market is closed"
            hint = "The date is not moved: dates that the terms state explicitly are used as written"
            yield Fault(name, what, hint, is_fatal=False)
