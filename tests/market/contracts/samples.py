"""Contracts that several tests use, as people write them."""

from typing import Any

from p2pledger.market.contracts.terms import Terms

BOND = {
    "contractType": "PAM",
    "contractID": "bond",
    "contractRole": "RPA",
    "statusDate": "2026-01-01",
    "initialExchangeDate": "2026-01-15",
    "maturityDate": "2031-01-15",
    "notionalPrincipal": "100",
    "nominalInterestRate": "0.03",
    "dayCountConvention": "AAICMA",
    "cycleOfInterestPayment": "P6M",
    "currency": "CNY",
}
ANNUITY = BOND | {
    "contractType": "ANN",
    "contractID": "annuity",
    "maturityDate": "2056-01-15",
    "notionalPrincipal": "1000000",
    "dayCountConvention": "A365",
    "cycleOfInterestPayment": "P1M",
    "cycleOfPrincipalRedemption": "P1M",
}


def terms(of: dict[str, Any], **others: Any) -> Terms:
    return Terms.read(of | others)
