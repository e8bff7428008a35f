"""An example of each contract type in the file format, as a template for users."""

from __future__ import annotations

from typing import Any, Final

_LOAN: Final = {
    "contractID": "example",
    "contractRole": "RPA",
    "statusDate": "2026-01-01",
    "currency": "CNY",
    "initialExchangeDate": "2026-02-01",
    "maturityDate": "2029-02-01",
    "notionalPrincipal": "1000000",
    "nominalInterestRate": "0.03",
    "dayCountConvention": "30E360",
    "cycleOfInterestPayment": "P6M",
}
_PARTLY: Final = _LOAN | {"cycleOfPrincipalRedemption": "P6M"}
_OPEN: Final = {name: value for name, value in _LOAN.items() if name != "maturityDate"}
_HELD: Final = {name: _LOAN[name] for name in ("contractID", "contractRole", "statusDate", "currency")}
_BOUGHT: Final = _HELD | {"contractRole": "BUY"}
_FLOATING: Final = {"cycleOfRateReset": "P6M", "marketObjectCodeOfRateReset": "SHIBOR-6M", "rateSpread": "0.005"}


def _on(role: str, of: dict[str, Any], **terms: Any) -> dict[str, Any]:
    return {"referenceType": "CNT", "referenceRole": role, "object": of | terms}


_TERMS: Final[dict[str, dict[str, Any]]] = {
    "PAM": _LOAN,
    "LAM": _PARTLY,
    "NAM": _PARTLY | {"nextPrincipalRedemptionPayment": "150000"},
    "ANN": _PARTLY,
    "LAX": _LOAN
    | {
        "arrayCycleAnchorDateOfPrincipalRedemption": ["2026-08-01", "2028-02-01"],
        "arrayCycleOfPrincipalRedemption": ["P6M", "P3M"],
        "arrayNextPrincipalRedemptionPayment": ["200000", "300000"],
        "arrayIncreaseDecrease": ["INC", "DEC"],
    },
    "CLM": _OPEN | {"xDayNotice": "P10D"},
    "UMP": _OPEN,
    "CSH": _HELD | {"notionalPrincipal": "1000000"},
    "STK": _HELD
    | {
        "quantity": "1000",
        "purchaseDate": "2026-02-01",
        "priceAtPurchaseDate": "12.50",
        "cycleAnchorDateOfDividend": "2026-06-30",
        "cycleOfDividend": "P1Y",
        "nextDividendPaymentAmount": "0.35",
    },
    "COM": _HELD | {"quantity": "5", "unit": "ONC", "purchaseDate": "2026-02-01", "priceAtPurchaseDate": "18000"},
    "FXOUT": _HELD
    | {"maturityDate": "2026-06-30", "notionalPrincipal": "720000", "currency2": "USD", "notionalPrincipal2": "100000"},
    "SWPPV": _LOAN | _FLOATING | {"contractRole": "PFL", "nominalInterestRate2": "0.02", "deliverySettlement": "S"},
    "SWAPS": _HELD
    | {
        "contractRole": "RFL",
        "deliverySettlement": "S",
        "contractStructure": [
            _on("FIL", _LOAN, contractType="PAM", contractID="fixed"),
            _on("SEL", _LOAN | _FLOATING, contractType="PAM", contractID="floating"),
        ],
    },
    "CAPFL": _BOUGHT
    | {
        "lifeCap": "0.02",
        "contractStructure": [_on("UDL", _LOAN | _FLOATING, contractType="PAM", contractID="floating")],
    },
    "OPTNS": _BOUGHT
    | {
        "maturityDate": "2026-06-30",
        "optionType": "C",
        "optionStrike1": "10",
        "settlementPeriod": "P2D",
        "contractStructure": [_on("UDL", {"marketObjectCode": "600000"})],
    },
    "FUTUR": _BOUGHT
    | {
        "maturityDate": "2026-06-30",
        "futuresPrice": "10",
        "contractStructure": [_on("UDL", {"marketObjectCode": "600000"})],
    },
    "CEG": _BOUGHT
    | {
        "cycleOfFee": "P1Y",
        "cycleAnchorDateOfFee": "2026-02-01",
        "feeRate": "-2000",  # Under ACTUS, the buyer receives a positive fee.
        "contractStructure": [_on("COVE", _LOAN, contractType="PAM", contractID="loan")],
    },
    "CEC": _BOUGHT
    | {
        "contractStructure": [
            _on("COVE", _LOAN, contractType="PAM", contractID="loan"),
            _on("COVI", _HELD, contractType="COM", contractID="gold", marketObjectCode="GOLD", quantity="80"),
        ],
    },
}


def example_of(type_: str) -> dict[str, Any]:
    """Return the file entry of an example contract, with the observed values that it needs until it ends."""
    return {
        "terms": {"contractType": type_} | _TERMS[type_],
        "to": "2029-12-31",
        "dataObserved": {
            "SHIBOR-6M": {"2026-01-01": "0.018", "2027-07-15": "0.016"},
            "600000": {"2026-06-30": "11.25"},
            "GOLD": {"2026-01-01": "18000"},
        },
        "eventsObserved": [],
    }
