"""The terms of a loan on a running cluster."""

from datetime import UTC, datetime, timedelta
from typing import Any

CASH, BOND = "CNY@ICBC", "CND100000017@CSDC"
TIMEOUT_S = 300.0


def after(days: int) -> str:
    return (datetime.now(UTC) + timedelta(days=days)).date().isoformat()


def loan(years: int = 5, principal: str = "1000000") -> dict[str, Any]:
    """Lent in two days; 3 % in two parts a year."""
    return {
        "contractType": "PAM",
        "contractRole": "RPA",
        "statusDate": after(0),
        "currency": CASH,
        "initialExchangeDate": after(2),
        "maturityDate": after(2 + 360 * years),
        "notionalPrincipal": principal,
        "nominalInterestRate": "0.03",
        "dayCountConvention": "A360",
        "cycleAnchorDateOfInterestPayment": after(182),
        "cycleOfInterestPayment": "P180D",
        "gracePeriod": "P1D",
    }
