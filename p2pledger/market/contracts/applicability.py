"""Which terms apply to which contract type.

From rules version 5 on, each term of a contract is one of three things:

    applied         it changes the events, or their execution on the ledger
    descriptive     it is signed and shown on the term sheet, and is known to change no payment
    refused         by name: the type has no such term, or it depends on a term that is missing

From rules version 6 on, a neutral value such as a price of 0 counts as absent instead of being refused: systems that
export all terms write it for those that a contract lacks.

The tables follow the applicability matrix of the ACTUS dictionary 1.3, less the terms that are not implemented.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from p2pledger.market.contracts.moments import Cycle
from p2pledger.market.contracts.terms import KINDS, LABELS, Terms

_BASIC: Final = ("contractType", "contractRole", "statusDate", "currency")
_PAID: Final = (*_BASIC, "settlementCurrency")
_DAYS: Final = ("calendar", "businessDayConvention")
_PURCHASE: Final = ("purchaseDate", "priceAtPurchaseDate")
_TERMINATION: Final = ("terminationDate", "priceAtTerminationDate")
_TRADED: Final = (*_PAID, *_PURCHASE, *_TERMINATION)
LATE_PAYMENT: Final = ("gracePeriod", "delinquencyPeriod", "delinquencyRate")
"""The terms about late payment. Only the ledger applies them: a projection assumes payment on time."""
_INTEREST_CYCLE: Final = ("cycleAnchorDateOfInterestPayment", "cycleOfInterestPayment")
_INTEREST: Final = (
    *_DAYS, *_INTEREST_CYCLE, "endOfMonthConvention", "initialExchangeDate", "notionalPrincipal",
    "nominalInterestRate", "dayCountConvention",
)  # fmt: skip
_LIMITS: Final = ("lifeCap", "lifeFloor")
_FLOATING: Final = (
    *_LIMITS, "marketObjectCodeOfRateReset", "rateMultiplier", "fixingPeriod", "periodCap", "periodFloor",
)  # fmt: skip
_RESET_CYCLE: Final = ("cycleAnchorDateOfRateReset", "cycleOfRateReset")
_RESETS: Final = (*_RESET_CYCLE, *_FLOATING, "rateSpread", "nextResetRate")
_FEE_CYCLE: Final = ("cycleAnchorDateOfFee", "cycleOfFee")
_FEES: Final = (*_FEE_CYCLE, "feeRate", "feeBasis", "feeAccrued")
_INDEX: Final = ("marketObjectCodeOfScalingIndex", "scalingIndexAtContractDealDate")
_INDEX_CYCLE: Final = ("cycleAnchorDateOfScalingIndex", "cycleOfScalingIndex")
_BASE_CYCLE: Final = ("cycleAnchorDateOfInterestCalculationBase", "cycleOfInterestCalculationBase")
_BASE: Final = (*_BASE_CYCLE, "interestCalculationBase", "interestCalculationBaseAmount")
_ACCOUNT: Final = (*_PAID, *_INTEREST, "premiumDiscountAtIED", "accruedInterest")
_LOAN: Final = (
    *_ACCOUNT, *_TRADED, *LATE_PAYMENT, *_FEES, *_INDEX, *_INDEX_CYCLE, "maturityDate", "capitalizationEndDate",
    "prepaymentEffect", "scalingEffect", "notionalScalingMultiplier", "interestScalingMultiplier",
)  # fmt: skip
_AMORTISER: Final = (
    *_LOAN, *_RESETS, *_BASE, "cycleAnchorDateOfPrincipalRedemption", "cycleOfPrincipalRedemption",
    "nextPrincipalRedemptionPayment",
)  # fmt: skip
_LISTED_RESETS: Final = ("arrayCycleOfRateReset", "arrayRate", "arrayFixedVariable")
_LISTS: Final = (
    *_LISTED_RESETS, "arrayCycleAnchorDateOfRateReset", "arrayCycleAnchorDateOfInterestPayment",
    "arrayCycleOfInterestPayment", "arrayCycleAnchorDateOfPrincipalRedemption", "arrayCycleOfPrincipalRedemption",
    "arrayNextPrincipalRedemptionPayment", "arrayIncreaseDecrease",
)  # fmt: skip
_DIVIDENDS: Final = ("cycleOfDividend", "marketObjectCodeOfDividends", "nextDividendPaymentAmount")
_SETTLED: Final = (*_DAYS, "maturityDate", "settlementPeriod")
_EXERCISED: Final = (*_SETTLED, "contractStructure", "exerciseDate", "exerciseAmount")
_DERIVATIVE: Final = (*_TRADED, *LATE_PAYMENT, "calendar")
_COVER: Final = (
    *_PAID, *_PURCHASE, *_EXERCISED, "notionalPrincipal", "coverageOfCreditEnhancement", "creditEventTypeCovered",
    "guaranteedExposure",
)  # fmt: skip

_APPLIED: Final = {
    "PAM": (*_LOAN, *_RESETS),
    "LAM": _AMORTISER,
    "NAM": _AMORTISER,
    "ANN": (*_AMORTISER, "amortizationDate"),
    "LAX": (*_LOAN, *_FLOATING, *_BASE, *_LISTS),
    "CLM": (*_ACCOUNT, *_RESETS, *LATE_PAYMENT, "maturityDate", "xDayNotice"),
    "UMP": (*_ACCOUNT, *_RESETS, *_TERMINATION),
    "CSH": (*_BASIC, "notionalPrincipal"),
    "STK": (*_TRADED, *_DAYS, *_DIVIDENDS, "cycleAnchorDateOfDividend", "endOfMonthConvention", "quantity"),
    "COM": (*_TRADED, "quantity"),
    "FXOUT": (*_DERIVATIVE, *_SETTLED, "currency2", "notionalPrincipal", "notionalPrincipal2", "deliverySettlement"),
    "SWPPV": (*_DERIVATIVE, *_INTEREST, *_RESETS, "maturityDate", "nominalInterestRate2", "deliverySettlement"),
    "SWAPS": (*_DERIVATIVE, "contractStructure", "deliverySettlement"),
    "CAPFL": (*_DERIVATIVE, *_LIMITS, "contractStructure"),
    "OPTNS": (
        *_DERIVATIVE, *_EXERCISED, "quantity", "optionType", "optionExerciseType", "optionStrike1", "optionStrike2",
    ),
    "FUTUR": (*_DERIVATIVE, *_EXERCISED, "quantity", "futuresPrice"),
    "CEG": (*_COVER, *_FEES, "dayCountConvention", "endOfMonthConvention"),
    "CEC": _COVER,
}  # fmt: skip
APPLIED: Final[Mapping[str, frozenset[str]]] = {type_: frozenset(names) for type_, names in _APPLIED.items()}

_ALSO_DESCRIPTIVE: Final = {
    "UMP": ("xDayNotice",),  # A withdrawal is observed when it is paid, after its notice.
    "STK": ("notionalPrincipal",),  # The par value.
    "FXOUT": ("endOfMonthConvention",),
    "OPTNS": ("deliverySettlement", "endOfMonthConvention"),  # S: ``Terms.read`` refuses D.
    "FUTUR": ("deliverySettlement", "endOfMonthConvention"),
    "CEC": ("endOfMonthConvention",),
}
DESCRIPTIVE: Final[Mapping[str, frozenset[str]]] = {
    type_: frozenset((*LABELS, *_ALSO_DESCRIPTIVE.get(type_, ()))) for type_ in APPLIED
}

_DEPENDENCIES: Final = (
    (("priceAtPurchaseDate",), ("purchaseDate",)),
    (("priceAtTerminationDate",), ("terminationDate",)),
    (
        (
            *_INTEREST_CYCLE, *_RESET_CYCLE, "capitalizationEndDate", "interestCalculationBase",
            "arrayCycleAnchorDateOfInterestPayment", "arrayCycleAnchorDateOfRateReset",
        ),
        ("nominalInterestRate",),
    ),
    (("interestCalculationBaseAmount",), ("interestCalculationBase",)),
    (_BASE_CYCLE, ("interestCalculationBase=NTL",)),
    (("interestCalculationBase=NTL",), _BASE_CYCLE),
    ((*_FLOATING, "rateSpread", "nextResetRate"), (*_RESET_CYCLE, "arrayFixedVariable=V", "contractType=CAPFL")),
    ((*_INDEX, *_INDEX_CYCLE), ("scalingEffect",)),
    (("scalingEffect",), _INDEX_CYCLE),
    ((*_FEE_CYCLE, "feeBasis"), ("feeRate",)),
    (("feeAccrued",), ("feeBasis=N",)),
    (_LISTED_RESETS, ("arrayCycleAnchorDateOfRateReset",)),
    (("arrayCycleOfInterestPayment",), ("arrayCycleAnchorDateOfInterestPayment",)),
    (_DIVIDENDS, ("cycleAnchorDateOfDividend",)),
    (("optionStrike2",), ("optionType=CP",)),
    (("exerciseAmount",), ("exerciseDate",)),
)  # fmt: skip
"""Pairs of (terms, prerequisites): the terms have no effect unless at least one prerequisite is given.

A prerequisite is a term's name, or ``name=CHOICE``.
"""
_TOLERATED: Final = frozenset({"priceAtPurchaseDate", *_BASE_CYCLE})
"""The terms that a projection accepts without their prerequisites.

The reference contracts of the ACTUS standard use them that way.
"""
_OVERRIDES: Final = (
    ("arrayCycleAnchorDateOfInterestPayment", _INTEREST_CYCLE),
    ("nextDividendPaymentAmount", ("marketObjectCodeOfDividends",)),
    ("notionalPrincipal", ("guaranteedExposure",)),
)
"""Pairs of a term and the terms that it overrides, which have no effect if it is given."""
_NOT_OF_LEGS: Final = {
    "SWAPS": ("settlementCurrency", "purchaseDate", *LATE_PAYMENT),
    "CAPFL": ("settlementCurrency", "purchaseDate", *LATE_PAYMENT, *_LIMITS),
}
"""By contract type, the terms that may be given only for the whole contract, not for one of its legs."""
_NO_TIME: Final = (Cycle(0, 0), Cycle(0, 0, long_stub=True))
_NO_TERMS: Final = Terms()


class IdleTerm(NamedTuple):
    """A contract term that is given but would have no effect, and the reason.

    If ``is_tolerated``, a projection accepts the term and ``lint`` only warns. The ledger refuses it either way.
    """

    name: str
    why: str
    is_tolerated: bool = False


def without_neutral(terms: Terms, *, is_leg: bool = False) -> Terms:
    """Return the terms, and those of the legs, without inapplicable terms whose value is neutral, such as 0."""
    type_ = terms.contractType
    if type_ in _NOT_OF_LEGS:
        legs = [each.terms and without_neutral(each.terms, is_leg=True) for each in terms.contractStructure]
        structure = [replace(each, terms=leg) for each, leg in zip(terms.contractStructure, legs, strict=True)]
        terms = replace(terms, contractStructure=tuple(structure))
    given = terms.given
    neutral = {name for name, value in given.items() if _is_neutral(terms, name, value)}
    if not neutral or type_ not in APPLIED:
        return terms
    absent = {each.name for each in idle_terms(terms, given)} | DESCRIPTIVE[type_]
    absent.update(name for name, replaced in _OVERRIDES if not given.keys().isdisjoint(replaced))
    absent.update(LATE_PAYMENT if is_leg else ["delinquencyPeriod"])
    if type_ not in ("FXOUT", *_NOT_OF_LEGS):  # These pay in other currencies too.
        absent.add("settlementCurrency")
    if type_ != "SWPPV" and given.keys().isdisjoint(("dayCountConvention", *_INTEREST_CYCLE, *_RESET_CYCLE)):
        absent.add("nominalInterestRate")
    return Terms(**{name: value for name, value in given.items() if name not in neutral & absent})


def _is_neutral(terms: Terms, name: str, value: Any) -> bool:
    if name == "settlementCurrency":
        return bool(value == terms.currency)
    if name == "accruedInterest" and terms.contractType in ("SWPPV", *_NOT_OF_LEGS):
        # A running swap derives its accrued interest, so a zero would be overruled.
        return not value and (terms.initialExchangeDate or 0) >= (terms.statusDate or 1)
    # A term with a default, such as a quantity of 1, has that as its neutral value.
    return (value == 0 or value in _NO_TIME) and KINDS[name].name != "moment" and getattr(_NO_TERMS, name) is None


def idle_terms(terms: Terms, given: Mapping[str, Any]) -> Iterator[IdleTerm]:
    """Yield the terms that would have no effect, and are not descriptive. ``given`` is ``terms.given``."""
    type_ = terms.contractType
    stated = set()
    for name, value in given.items():
        if name in DESCRIPTIVE[type_] or (name == "fixingPeriod" and value in _NO_TIME):
            continue
        if name not in APPLIED[type_]:
            yield IdleTerm(name, f"does not apply to {type_}")
            continue
        stated.add(name)
        if isinstance(value, str):
            stated.add(f"{name}={value}")
    if "V" in terms.arrayFixedVariable:
        stated.add("arrayFixedVariable=V")
    for names, needed in _DEPENDENCIES:
        if stated.isdisjoint(needed) and not stated.isdisjoint(names):
            known = [each for each in needed if each.partition("=")[0] in APPLIED[type_] - {"contractType"}]
            for name in filter(stated.__contains__, names):
                yield IdleTerm(name.partition("=")[0], f"has no effect without {known[-1]}", name in _TOLERATED)
    for name, replaced in _OVERRIDES:
        # AAICMA takes its regular periods from the plain cycle, whenever the interest is paid.
        if name in stated and (replaced is not _INTEREST_CYCLE or terms.dayCountConvention != "AAICMA"):
            yield from (IdleTerm(each, f"has no effect beside {name}") for each in replaced if each in stated)
    if type_ in ("CLM", "UMP") and "cycleAnchorDateOfInterestPayment" in stated and not terms.cycleOfInterestPayment:
        yield IdleTerm("cycleAnchorDateOfInterestPayment", "has no effect without cycleOfInterestPayment")
    for leg in terms.contractStructure if type_ in _NOT_OF_LEGS else ():
        of_leg = leg.terms.given if leg.terms else {}
        why = f"belongs to the {type_}, not to its {leg.role}"
        yield from (IdleTerm(name, why) for name in _NOT_OF_LEGS[type_] if name in of_leg)
