"""The payments of simple contracts, computed from their terms without the contract engine.

It covers loans with a fixed rate and cycles in days (PAM, LAM, LAX) and forwards (FXOUT). The amounts must not depend
on the calendar, so a loan with interest may shift its payments, but not its interest periods.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from fractions import Fraction

from p2pledger.engine.ledger.books import Books
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import DAY, Cycle
from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.names import asset_id

_KNOWN = {
    "contractType", "contractRole", "statusDate", "currency", "calendar", "businessDayConvention", "maturityDate",
    "gracePeriod", "delinquencyPeriod", "delinquencyRate", "initialExchangeDate", "notionalPrincipal",
    "nominalInterestRate", "dayCountConvention", "premiumDiscountAtIED", "cycleOfInterestPayment",
    "cycleOfPrincipalRedemption", "nextPrincipalRedemptionPayment", "arrayCycleAnchorDateOfPrincipalRedemption",
    "arrayNextPrincipalRedemptionPayment", "arrayIncreaseDecrease", "currency2", "notionalPrincipal2",
}  # fmt: skip
_YEAR_DAYS = {"A365": 365, "A360": 360}
MAX_SHIFT_DAYS = 7
"""No calendar of the walk moves a payment further ahead."""


@dataclass(frozen=True)
class Payment:
    """Amounts are in smallest units, and positive if the side ``by`` receives them or is owed them."""

    day: int
    amounts: dict[bytes, Fraction]
    principal: Fraction = Fraction(0)
    accrued: Fraction = Fraction(0)
    """The principal and the interest that are outstanding after this payment."""


def daily_rate(terms: Terms) -> Fraction:
    return Fraction(terms.nominalInterestRate or 0, ONE * _YEAR_DAYS[terms.dayCountConvention])


def schedule_of(books: Books, terms: Terms, cuts: Mapping[int, Fraction] | None = None) -> list[Payment] | None:
    """Return the payments in their order, or None if the terms are beyond this module.

    ``cuts`` are set-offs, by the number of payments before each. One reduces the principal and the next instalments.
    """
    if not terms.given.keys() <= _KNOWN:
        return None

    def units(amount: int, currency: str = terms.currency) -> Fraction:
        sign = 1 if terms.contractRole == "RPA" else -1
        return Fraction(sign * amount * 10 ** books.asset(asset_id(currency)).decimals, ONE)

    money, last = asset_id(terms.currency), terms.maturityDate // DAY
    if terms.contractType == "FXOUT":
        price = -units(terms.notionalPrincipal2, terms.currency2)
        return [Payment(last, {money: units(terms.notionalPrincipal), asset_id(terms.currency2): price})]
    if terms.contractType not in ("PAM", "LAM", "LAX") or terms.dayCountConvention not in _YEAR_DAYS:
        return None
    if terms.nominalInterestRate and terms.businessDayConvention.startswith("SC"):
        return None
    if terms.cycleOfPrincipalRedemption and terms.nextPrincipalRedemptionPayment is None:  # The engine derives it.
        return None
    first, principal, accrued = terms.initialExchangeDate // DAY, units(terms.notionalPrincipal), Fraction(0)

    def days_of(cycle: Cycle | None) -> range:
        return range(first + cycle.days, last, cycle.days) if cycle else range(0)

    repaid = Counter(dict.fromkeys(days_of(terms.cycleOfPrincipalRedemption), terms.nextPrincipalRedemptionPayment))
    listed = terms.arrayCycleAnchorDateOfPrincipalRedemption, terms.arrayNextPrincipalRedemptionPayment
    for moment, amount, change in zip(*listed, terms.arrayIncreaseDecrease, strict=True):
        repaid[moment // DAY] = amount if change == "DEC" else -amount
    payments = [Payment(first, {money: -principal - units(terms.premiumDiscountAtIED)}, principal)]
    undrawn = Fraction(0)

    def pay(day: int, amount: Fraction) -> None:
        nonlocal principal, undrawn
        cut = (cuts or {}).get(len(payments) + 1, 0)
        principal, undrawn = principal - cut, undrawn + cut
        payments.append(Payment(day, {money: amount}, principal, accrued))

    for day in range(first + 1, last + 1):
        accrued += principal * daily_rate(terms)
        if amount := units(repaid[day]):
            if repaid[day] > 0:
                spared = min(amount, undrawn, key=abs)
                amount, undrawn = min(amount - spared, principal, key=abs), undrawn - spared
            principal -= amount
            pay(day, amount)
        if day == last or day in days_of(terms.cycleOfInterestPayment):
            coupon, accrued = accrued, Fraction(0)
            pay(day, coupon)
    return [*payments, Payment(last, {money: principal})]
