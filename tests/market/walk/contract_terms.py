"""Random contract terms for the walks. Most are valid; some lack a term, or have one that does not belong."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text
from tests.market.market_world import BOND, CASH

if TYPE_CHECKING:
    from tests.market.walk.room import Room

PRICE = "ACME"
"""The published value that options, futures and floating rates refer to."""
_CONVENTIONS = ("NOS", "CSF", "CSP", "CSP", "CSMF", "CSMP", "SCF", "SCP")


def draw_terms(room: Room, first: int, calendar: str) -> bytes:
    """Return the encoded terms of any contract that begins on a day."""
    last = first + room.pick((2, 3, 4))
    while True:
        terms = room.pick((loan, loan, loan, _derivative))(room, first, last, calendar)
        if "initialExchangeDate" in terms:
            for _ in range(room.pick((0, 0, 1, 2))):
                terms |= room.pick(_extras(room, first, last))
        if room.one_in(6):
            del terms[room.pick(sorted(terms))]
        try:
            return Terms.read(terms).encode()
        except InvalidInput:
            continue


def _common(room: Room, first: int, last: int, calendar: str) -> dict[str, Any]:
    terms = {
        "contractRole": room.pick(("RPA", "RPL")), "statusDate": day_text(first - 1), "currency": asset_text(CASH),
        "maturityDate": day_text(last), "calendar": calendar, "gracePeriod": room.pick(("P0D", "P0D", "P1D")),
    }  # fmt: skip
    if room.one_in(2):
        terms |= {"delinquencyPeriod": room.pick(("P1D", "P3D")), "delinquencyRate": room.pick(("0.365", "7.3"))}
    return terms


def loan(room: Room, first: int, last: int, calendar: str) -> dict[str, Any]:
    """A loan with a fixed rate, repaid at maturity, in instalments, or after a second tranche."""
    terms = _common(room, first, last, calendar) | {
        "contractType": "PAM", "initialExchangeDate": day_text(first),
        "notionalPrincipal": room.pick(("100", "333.33", "900")),
        "nominalInterestRate": room.pick(("0", "0.365", "0.9", "0.9")),
        "dayCountConvention": room.pick(("A365", "A360")), "cycleOfInterestPayment": room.pick(("P1D", "P1D", "P2D")),
    }  # fmt: skip
    if calendar != "NC":
        terms["businessDayConvention"] = room.pick(_CONVENTIONS)
    instalments = {"contractType": "LAM", "cycleOfPrincipalRedemption": "P1D", "nextPrincipalRedemptionPayment": "17"}
    tranches = {
        "contractType": "LAX", "arrayCycleAnchorDateOfPrincipalRedemption": [day_text(first + 1)],
        "arrayNextPrincipalRedemptionPayment": ["41"], "arrayIncreaseDecrease": [room.pick(("INC", "INC", "DEC"))],
    }  # fmt: skip
    return terms | room.pick(({}, instalments, tranches))


def forward(room: Room, first: int, last: int, calendar: str, asset: bytes = BOND) -> dict[str, Any]:
    """The side ``by`` buys 500 units."""
    return _common(room, first, last, calendar) | {
        "contractType": "FXOUT", "contractRole": "RPA", "currency": asset_text(asset), "notionalPrincipal": "500",
        "currency2": asset_text(CASH), "notionalPrincipal2": room.pick(("50", "400")),
    }  # fmt: skip


def _derivative(room: Room, first: int, last: int, calendar: str) -> dict[str, Any]:
    underlying = [{"object": {"marketObjectCode": PRICE}, "referenceType": "MOC", "referenceRole": "UDL"}]
    bought = {"contractRole": room.pick(("BUY", "SEL")), "contractStructure": underlying}
    bought["quantity"] = room.pick(("1", "7", "900000"))
    option = {"optionType": room.pick("CP"), "optionStrike1": "10", "optionExerciseType": room.pick("EA")}
    swap = {
        "contractType": "SWPPV", "contractRole": room.pick(("RFL", "PFL")), "initialExchangeDate": day_text(first),
        "notionalPrincipal": "900", "nominalInterestRate": "0.9", "nominalInterestRate2": "0.4",
        "dayCountConvention": "A365", "cycleOfInterestPayment": "P1D", "cycleOfRateReset": "P1D",
        "marketObjectCodeOfRateReset": PRICE, "deliverySettlement": room.pick("SD"),
    }  # fmt: skip
    return _common(room, first, last, calendar) | room.pick(
        (
            forward(room, first, last, calendar),
            bought | option | {"contractType": "OPTNS"},
            bought | {"contractType": "FUTUR", "futuresPrice": "10.5"},
            swap,
        )
    )


def _extras(room: Room, first: int, last: int) -> list[dict[str, Any]]:
    """Groups of terms that a loan may have."""
    second, index = day_text(first + 1), {"marketObjectCodeOfScalingIndex": PRICE, "cycleOfScalingIndex": "P1D"}
    floating = {"marketObjectCodeOfRateReset": PRICE, "rateMultiplier": "0.1"}
    listed = {"arrayCycleAnchorDateOfRateReset": [second], "arrayRate": ["0.2"]}
    return [
        {"premiumDiscountAtIED": room.pick(("-3", "2.5"))},
        {"contractType": room.pick(("NAM", "ANN", "CLM"))},
        {"dayCountConvention": room.pick(("AA", "30E360"))},
        {"feeRate": "0.5", "feeBasis": room.pick("AN"), "cycleOfFee": "P1D"},
        floating | {"cycleOfRateReset": "P1D", "lifeCap": "1.1"},
        listed | {"arrayFixedVariable": [room.pick("FV")]} | room.pick(({}, floating)),
        index | {"scalingEffect": room.pick(("IN0", "I00", "0N0")), "scalingIndexAtContractDealDate": "10"},
        {"capitalizationEndDate": second},
        {"terminationDate": day_text(last - 1), "priceAtTerminationDate": "95"},
        {"purchaseDate": second, "priceAtPurchaseDate": "95"},
        {"interestCalculationBase": "NTIED", "interestCalculationBaseAmount": "80"},
        {"notionalPrincipal": room.pick(("0.01", "100000000000000000"))},
    ]
