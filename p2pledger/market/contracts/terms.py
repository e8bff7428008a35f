"""The terms of a contract, by the names of the ACTUS dictionary (github.com/actusfrf/actus-dictionary).

Each term's annotation gives its kind, which converts between its text and its value. The texts of all terms that are
given, in the order of their names, are the *canonical bytes* of a contract. Term sheets are generated from them, and
their hash is what both sides sign.

Terms without which a contract type makes no sense are plain values here, though a file may lack them:
``checks.faults_of`` names what is missing before anything is computed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import fields
from difflib import get_close_matches
from functools import cache
from typing import Annotated, Any, Final, get_args, get_origin, get_type_hints

from p2pledger.market.contracts.day_counts import CONVENTIONS
from p2pledger.market.contracts.decimals import ONE, number_of, number_text
from p2pledger.market.contracts.moments import Cycle, cycle_of, moment_of, moment_text
from p2pledger.primitives.chain.versions import FIRST_RULES, NEWEST_RULES
from p2pledger.primitives.codec import decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.hashing import CONTRACT_TAG, tagged_hash
from p2pledger.primitives.text.typed_text import normalise_characters

LIMIT_BYTES: Final = 65_536
"""The limit on the canonical bytes of one contract, including its inner contracts."""
MAX_RATE: Final = 100 * ONE
"""The highest interest rate allowed, 10,000 % a year. It bounds amounts however often interest compounds."""
_VERSION: Final = 1
_MAX_ITEMS: Final = 1_000
_MAX_LETTERS: Final = 200
_MAX_REFERENCES: Final = 32
_SPACES: Final = " \t\r\n\u00a0\u3000"
_UNSEEN: Final = re.compile("[\x00-\x1f\x7f-\x9f\u200e\u200f\u2028-\u202e\u2066-\u2069]")
"""Matches terminal control characters and text direction marks.

They are listed explicitly, because Python's Unicode tables change between versions and all nodes must agree.
"""


@dataclass(frozen=True, slots=True)
class Kind:
    """The type of a term's value. ``read`` raises ValueError for an invalid text."""

    name: str
    read: Callable[[str], Any]
    write: Callable[[Any], str] = str
    choices: tuple[str, ...] = ()
    is_list: bool = False


def _some_text(given: str) -> str:
    text = given.strip(_SPACES)
    if not text or len(text) > _MAX_LETTERS or _UNSEEN.search(text):
        raise ValueError(f"{given[:40]!r} must be one line of 1 to {_MAX_LETTERS} characters")
    return text


def _rate_of(given: str) -> int:
    """Parse a rate such as ``0.035`` or ``3.5 %``."""
    text = normalise_characters(given)
    rate = number_of(text[:-1]) // 100 if text.endswith("%") else number_of(text)
    if abs(rate) > MAX_RATE:
        raise ValueError(f"{text} is more than 10,000 % a year")
    return rate


def _repeating(given: str) -> Cycle:
    cycle = cycle_of(given)
    if not cycle.months and not cycle.days:
        raise ValueError(f"{given!r} is a cycle that never advances")
    return cycle


def _one_of(*choices: str, **spellings: str) -> Kind:
    """Return the ``Kind`` of an enumerated term. ``spellings`` maps alternative spellings to the ``choices``."""

    def read(given: str) -> str:
        text = given.strip().upper()
        text = spellings.get(text, text)
        if text not in choices and len(choices) == 1:
            raise ValueError(f"{given!r} is not supported, only {choices[0]}")
        if text not in choices:
            raise ValueError(f"{given!r} is not one of {', '.join(choices)}")
        return text

    return Kind("choice", read, choices=choices)


def _many(kind: Kind) -> Kind:
    return Kind(kind.name, kind.read, kind.write, kind.choices, is_list=True)


_TEXT: Final = Kind("text", _some_text)
_CALENDAR: Final = Kind("calendar", lambda given: "NC" if given.strip().upper() == "NOCALENDAR" else _some_text(given))
_MOMENT: Final = Kind("moment", moment_of, moment_text)
_AMOUNT: Final = Kind("amount", number_of, number_text)
_RATE: Final = Kind("rate", _rate_of, number_text)
_NUMBER: Final = Kind("number", number_of, number_text)
_CYCLE: Final = Kind("cycle", _repeating)
_PERIOD: Final = Kind("period", lambda given: Cycle(0, 0) if given.strip() == "0" else cycle_of(given))

Text = Annotated[str, _TEXT]
Moment = Annotated[int, _MOMENT]
Amount = Annotated[int, _AMOUNT]
Rate = Annotated[int, _RATE]
Number = Annotated[int, _NUMBER]
Every = Annotated[Cycle, _CYCLE]
Period = Annotated[Cycle, _PERIOD]

_NEEDED: Final[Any] = None
"""The placeholder default of a term that its contract type requires."""
_TYPES: Final = (
    "PAM", "LAM", "NAM", "ANN", "LAX", "CLM", "UMP", "CSH", "STK", "COM", "FXOUT", "SWPPV", "SWAPS", "CAPFL", "OPTNS",
    "FUTUR", "CEG", "CEC",
)  # fmt: skip
_ROLES: Final = ("RPA", "RPL", "RFL", "PFL", "RF", "PF", "BUY", "SEL")
_SHIFTS: Final = ("NOS", "SCF", "SCMF", "CSF", "CSMF", "SCP", "SCMP", "CSP", "CSMP")
_DAY_COUNTS: Final = {
    "30/360": "30A360", "A/AISDA": "AA", "A/360": "A360", "A/365": "A365", "30E/360": "30E360",
    "30E/360ISDA": "30E360ISDA",
}  # fmt: skip
LATER_TERMS: Final[Mapping[str, int]] = {
    "dayCountConvention=30A360": 5,
    "dayCountConvention=30U360": 5,
    "seniority": 6,
    "clearingHouse": 6,
}
"""The rules version that added each term (`name`) or choice (`name=CHOICE`), if later than contracts themselves."""
LABELS: Final = (
    "contractID", "creatorID", "counterpartyID", "marketObjectCode", "contractDealDate", "unit", "marketValueObserved",
    "seniority", "clearingHouse",
)  # fmt: skip
"""The terms that are purely descriptive in every contract type, and so affect no payment."""


@dataclass(frozen=True, slots=True)
class Reference:
    """A reference to an underlying: another contract with all its terms, or the code of an external object."""

    role: str
    """FIL and SEL: first and second leg; UDL: underlying; COVE: the covered contract; COVI: the covering one."""
    terms: Terms | None = None
    code: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Terms:
    """The terms of an ACTUS contract. None, an empty string or an empty tuple means that a term was not agreed."""

    contractType: Annotated[str, _one_of(*_TYPES)] = _NEEDED
    contractID: Text = ""
    contractRole: Annotated[str, _one_of(*_ROLES, LG="RPA", ST="RPL")] = _NEEDED
    creatorID: Text = ""
    counterpartyID: Text = ""
    marketObjectCode: Text = ""
    seniority: Annotated[str, _one_of("S", "J")] = ""
    clearingHouse: Annotated[str, _one_of("Y", "N")] = ""
    contractStructure: tuple[Reference, ...] = ()
    contractDealDate: Moment | None = None
    statusDate: Moment = _NEEDED

    calendar: Annotated[str, _CALENDAR] = "NC"
    businessDayConvention: Annotated[str, _one_of(*_SHIFTS)] = "NOS"
    endOfMonthConvention: Annotated[str, _one_of("SD", "EOM")] = "SD"

    currency: Text = _NEEDED
    currency2: Text = _NEEDED
    settlementCurrency: Text = ""
    initialExchangeDate: Moment = _NEEDED
    maturityDate: Moment | None = None
    amortizationDate: Moment | None = None
    notionalPrincipal: Amount = _NEEDED
    notionalPrincipal2: Amount = _NEEDED
    premiumDiscountAtIED: Amount = 0
    quantity: Number = ONE
    unit: Text = ""
    marketValueObserved: Amount | None = None
    purchaseDate: Moment | None = None
    priceAtPurchaseDate: Amount = _NEEDED
    terminationDate: Moment | None = None
    priceAtTerminationDate: Amount = _NEEDED

    nominalInterestRate: Rate | None = None
    nominalInterestRate2: Rate = _NEEDED
    dayCountConvention: Annotated[str, _one_of(*CONVENTIONS, **_DAY_COUNTS)] = _NEEDED
    accruedInterest: Amount | None = None
    cycleAnchorDateOfInterestPayment: Moment | None = None
    cycleOfInterestPayment: Every | None = None
    cyclePointOfInterestPayment: Annotated[str, _one_of("E")] = "E"
    capitalizationEndDate: Moment | None = None
    interestCalculationBase: Annotated[str, _one_of("NT", "NTIED", "NTL")] = "NT"
    interestCalculationBaseAmount: Amount | None = None
    cycleAnchorDateOfInterestCalculationBase: Moment | None = None
    cycleOfInterestCalculationBase: Every | None = None

    cycleAnchorDateOfPrincipalRedemption: Moment | None = None
    cycleOfPrincipalRedemption: Every | None = None
    nextPrincipalRedemptionPayment: Amount | None = None

    cycleAnchorDateOfRateReset: Moment | None = None
    cycleOfRateReset: Every | None = None
    cyclePointOfRateReset: Annotated[str, _one_of("B")] = "B"
    marketObjectCodeOfRateReset: Text = _NEEDED
    rateMultiplier: Number = ONE
    rateSpread: Rate = 0
    nextResetRate: Rate | None = None
    fixingPeriod: Period | None = None
    lifeCap: Rate | None = None
    lifeFloor: Rate | None = None
    periodCap: Rate | None = None
    periodFloor: Rate | None = None

    scalingEffect: Annotated[str, _one_of("000", "I00", "0N0", "IN0", OOO="000", IOO="I00", ONO="0N0", INO="IN0")] = (
        "000"
    )
    marketObjectCodeOfScalingIndex: Text = _NEEDED
    scalingIndexAtContractDealDate: Number = _NEEDED
    notionalScalingMultiplier: Number = ONE
    interestScalingMultiplier: Number = ONE
    cycleAnchorDateOfScalingIndex: Moment | None = None
    cycleOfScalingIndex: Every | None = None

    feeBasis: Annotated[str, _one_of("A", "N")] = "A"
    feeRate: Number | None = None
    feeAccrued: Amount = 0
    cycleAnchorDateOfFee: Moment | None = None
    cycleOfFee: Every | None = None

    arrayCycleAnchorDateOfInterestPayment: Annotated[tuple[int, ...], _many(_MOMENT)] = ()
    arrayCycleOfInterestPayment: Annotated[tuple[Cycle, ...], _many(_CYCLE)] = ()
    arrayCycleAnchorDateOfPrincipalRedemption: Annotated[tuple[int, ...], _many(_MOMENT)] = ()
    arrayCycleOfPrincipalRedemption: Annotated[tuple[Cycle, ...], _many(_CYCLE)] = ()
    arrayNextPrincipalRedemptionPayment: Annotated[tuple[int, ...], _many(_AMOUNT)] = ()
    arrayIncreaseDecrease: Annotated[tuple[str, ...], _many(_one_of("INC", "DEC"))] = ()
    arrayCycleAnchorDateOfRateReset: Annotated[tuple[int, ...], _many(_MOMENT)] = ()
    arrayCycleOfRateReset: Annotated[tuple[Cycle, ...], _many(_CYCLE)] = ()
    arrayRate: Annotated[tuple[int, ...], _many(_RATE)] = ()
    arrayFixedVariable: Annotated[tuple[str, ...], _many(_one_of("F", "V", FIX="F", VAR="V"))] = ()

    prepaymentEffect: Annotated[str, _one_of("N", "M")] = "N"
    xDayNotice: Period | None = None
    cycleAnchorDateOfDividend: Moment | None = None
    cycleOfDividend: Every | None = None
    marketObjectCodeOfDividends: Text = ""
    nextDividendPaymentAmount: Amount | None = None

    deliverySettlement: Annotated[str, _one_of("D", "S")] = "D"
    settlementPeriod: Period | None = None
    optionType: Annotated[str, _one_of("C", "P", "CP")] = _NEEDED
    optionExerciseType: Annotated[str, _one_of("E", "B", "A")] = "E"
    optionStrike1: Amount = _NEEDED
    optionStrike2: Amount = _NEEDED
    futuresPrice: Amount = _NEEDED
    exerciseDate: Moment | None = None
    exerciseAmount: Amount = 0

    coverageOfCreditEnhancement: Number = ONE
    creditEventTypeCovered: Annotated[tuple[str, ...], _many(_one_of("DL", "DQ", "DF"))] = ("DF",)
    guaranteedExposure: Annotated[str, _one_of("NO", "NI", "MV")] = "NO"
    contractPerformance: Annotated[str, _one_of("PF", "DL", "DQ", "DF", "MA", "TE")] = "PF"
    gracePeriod: Period | None = None
    delinquencyPeriod: Period | None = None
    delinquencyRate: Rate = 0

    @property
    def given(self) -> dict[str, Any]:
        """The terms that were agreed, by name: those whose values differ from their defaults."""
        return {name: value for name, default in _defaults() if (value := getattr(self, name)) != default}

    @property
    def delivers_both_legs(self) -> bool:
        """Whether both legs of a forward change hands. Only then are both known to be assets of the ledger."""
        is_held = self.terminationDate is None and (self.purchaseDate or 0) < (self.maturityDate or 0)
        return is_held and not self.settlementCurrency and self.deliverySettlement != "S"

    def needed_rules(self) -> int:
        """Return the first rules version that knows all these terms, and those of the contracts inside."""
        versions = [each.terms.needed_rules() for each in self.contractStructure if each.terms is not None]
        for key, version in LATER_TERMS.items():
            name, _, choice = key.partition("=")
            value = getattr(self, name)
            if choice in (value if KINDS[name].is_list else (value,)) if choice else name in self.given:
                versions.append(version)
        return max(versions, default=FIRST_RULES)

    def referred(self, role: str) -> tuple[Reference, ...]:
        """Return the references that have this role in the contract's structure."""
        return tuple(each for each in self.contractStructure if each.role == role)

    def encode(self) -> bytes:
        """Return the canonical bytes."""
        return encode((_VERSION, self.written))

    @property
    def hash(self) -> bytes:
        """The hash that both sides sign. It binds the terms, and so every text that is generated from them."""
        return tagged_hash(CONTRACT_TAG, self.encode())

    @property
    def written(self) -> tuple[Any, ...]:
        """The agreed terms as sorted (name, canonical text) pairs. A term that is a list has a tuple of texts."""
        return tuple((name, _written(name, value)) for name, value in sorted(self.given.items()))

    @classmethod
    def decode(cls, data: bytes, rules_version: int = NEWEST_RULES) -> Terms:
        """Decode terms. Raise PeerFault unless the bytes are canonical and this rules version has all the terms."""
        values = decode(data, limit_bytes=LIMIT_BYTES, what="contract")
        try:
            version, texts = values
            terms = cls.read(_named(texts))
            if version != _VERSION or terms.encode() != data or terms.needed_rules() > rules_version:
                raise ValueError("a shorter encoding exists, or the version is not supported")
        except (ValueError, TypeError, AttributeError, InvalidInput) as error:
            raise PeerFault("the terms of a contract are not canonical", why=str(error), code="malformed") from None
        return terms

    @classmethod
    def read(cls, given: Mapping[str, Any], where: str = "") -> Terms:
        """Parse the terms of a JSON object. InvalidInput names an invalid term, and its location ``where``."""
        values: dict[str, Any] = {}
        for written, value in given.items():
            if _is_empty(value):
                continue
            name = _name_of(written, where)
            if name in values:
                raise InvalidInput(f"the term {name} is given twice", where=where, code="bad_terms")
            try:
                values[name] = (
                    _references(value, where) if name == "contractStructure" else _value(_kind_of(name), value)
                )
            except ValueError as error:
                raise InvalidInput(f"{name}: {error}", where=where, code="bad_terms") from None
        for name in [each for each in values if each in _UNSUPPORTED]:
            kind, neutral = _UNSUPPORTED[name]
            if values.pop(name) not in [values.get(each) if each in KINDS else kind.read(each) for each in neutral]:
                hint = f"Leave it out, or make it {neutral[0]}" if neutral else "Leave it out"
                raise InvalidInput(f"the term {name!r} is not supported", where=where, hint=hint, code="unknown_term")
        # Checked here because D is the default, which leaves no trace in the terms.
        if values.get("contractType") in ("OPTNS", "FUTUR") and values.get("deliverySettlement") == "D":
            what = f"deliverySettlement: {values['contractType']} is settled in cash (S), never by delivery"
            raise InvalidInput(what, where=where, hint="An FXOUT delivers one asset against another", code="bad_terms")
        return cls(**values)


def _kind_in(annotation: Any) -> Kind | None:
    if get_origin(annotation) is Annotated:
        return next(each for each in get_args(annotation)[1:] if isinstance(each, Kind))
    return next((kind for each in get_args(annotation) if (kind := _kind_in(each))), None)


KINDS: Final[dict[str, Kind]] = {
    name: kind for name, hint in get_type_hints(Terms, include_extras=True).items() if (kind := _kind_in(hint))
}
"""Maps the name of each term, except ``contractStructure``, to the type of its value."""
_UNSUPPORTED: Final[Mapping[str, tuple[Kind, tuple[str, ...]]]] = {
    "penaltyType": (_one_of("O", "N", "A", "R", "I"), ("O", "N")),  # Editions of the dictionary differ on "none".
    "penaltyRate": (_NUMBER, ("0",)),
    "prepaymentPeriod": (_PERIOD, ("P0D",)),
    "maximumPenaltyFreeDisbursement": (_AMOUNT, ("notionalPrincipal",)),
    "optionExerciseEndDate": (_MOMENT, ("maturityDate",)),
    "creditLineAmount": (_AMOUNT, ("0", "notionalPrincipal")),
    **dict.fromkeys(
        ("initialMargin", "variationMargin", "maintenanceMarginLowerBound", "maintenanceMarginUpperBound"),
        (_AMOUNT, ("0",)),
    ),
}
"""The ACTUS terms that are not implemented, each with its kind and its harmless values.

Such a term is accepted only if it equals one of these values, or the value of another term that is listed there.
"""
_NAMES: Final = {name.lower(): name for name in (*KINDS, *_UNSUPPORTED, "contractStructure")} | {
    "fixingdays": "fixingPeriod",
    "settlementdays": "settlementPeriod",
    "optionexecutiontype": "optionExerciseType",
    "marketobjectcoderatereset": "marketObjectCodeOfRateReset",
    "cycleanchordateofdividendpayment": "cycleAnchorDateOfDividend",
    "cycleofdividendpayment": "cycleOfDividend",
}
"""Maps each term's name in lower case, and its names in earlier ACTUS dictionaries, to its present name."""


@cache
def _defaults() -> tuple[tuple[str, Any], ...]:
    return tuple((field.name, field.default) for field in fields(Terms))


def _is_empty(value: Any) -> bool:
    return value is None or value in ("", [])


def _kind_of(name: str) -> Kind:
    return KINDS.get(name) or _UNSUPPORTED[name][0]


def _name_of(written: str, where: str) -> str:
    if name := _NAMES.get(written.strip().lower()):
        return name
    near = get_close_matches(written[:60], (*KINDS, "contractStructure"), 1)
    hint = f"Did you mean {near[0]}?" if near else "'p2pledger contract terms' lists the supported terms"
    raise InvalidInput(
        f"the term {written[:60]!r} is unknown or not supported", where=where, hint=hint, code="unknown_term"
    )


def _value(kind: Kind, given: Any) -> Any:
    if kind.is_list:
        items = given if isinstance(given, list | tuple) else [given]
        if len(items) > _MAX_ITEMS:
            raise ValueError(f"the list has {len(items)} items, but at most {_MAX_ITEMS} are allowed")
        return tuple(kind.read(_plain(item)) for item in items)
    return kind.read(_plain(given))


def _plain(given: Any) -> str:
    if not isinstance(given, str | int) or isinstance(given, bool):
        raise ValueError(f"{str(given)[:40]!r} is neither a string nor a number")
    text = str(given)
    if len(text) > _MAX_LETTERS:
        raise ValueError(f"{text[:40]!r} has {len(text)} characters, but at most {_MAX_LETTERS} are allowed")
    return text


def _written(name: str, value: Any) -> Any:
    if name == "contractStructure":
        return tuple((each.role, each.terms.written if each.terms else each.code) for each in value)
    kind = KINDS[name]
    return tuple(map(kind.write, value)) if kind.is_list else kind.write(value)


def _named(texts: Any) -> dict[str, Any]:
    """Convert canonical texts back into a JSON object of terms."""
    values = dict(texts)
    if structure := values.get("contractStructure"):
        values["contractStructure"] = [
            {"referenceRole": role, "object": _named(of) if isinstance(of, tuple) else {"contractIdentifier": of}}
            for role, of in structure
        ]
    return values


def _references(given: Any, where: str) -> tuple[Reference, ...]:
    items = given if isinstance(given, list | tuple) else [given]
    if len(items) > _MAX_REFERENCES:
        raise ValueError(f"the contract has {len(items)} references, but at most {_MAX_REFERENCES} are allowed")
    found = []
    for item in items:
        if not isinstance(item, Mapping):
            raise ValueError(f"{str(item)[:40]!r} is not a JSON object")
        inner, role = item.get("object"), str(item.get("referenceRole", "")).upper()
        if role not in ("FIL", "SEL", "UDL", "COVE", "COVI") or not isinstance(inner, Mapping):
            raise ValueError("each item needs an object and a referenceRole, one of FIL, SEL, UDL, COVE and COVI")
        stated = {name: value for name, value in inner.items() if not _is_empty(value)}
        codes = [stated.pop(name) for name in ("marketObjectCode", "contractIdentifier") if name in stated]
        if "contractType" in inner:
            found.append(Reference(role, Terms.read(inner, where)))
        elif codes:
            for name in (each for each in stated if _NAMES.get(each.strip().lower()) not in (None, *LABELS)):
                raise ValueError(f"{name} would have no effect in a {role} without contractType")
            found.append(Reference(role, code=_some_text(str(codes[0]))))
        else:
            raise ValueError("the object has neither terms of its own nor a marketObjectCode or contractIdentifier")
    return tuple(found)
