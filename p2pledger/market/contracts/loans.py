"""Loans and bonds: PAM, LAM, NAM, ANN, LAX.

    PAM   the principal is repaid at maturity
    LAM   it is repaid in equal parts, with less interest each time
    NAM   interest and principal together are one amount; the rest is repaid at maturity
    ANN   the same, and the amount is recomputed at each rate reset, so that nothing is left
    LAX   parts, rates and periods are all listed

All types share the same events. They differ in their schedules, and in the amount of each redemption.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from itertools import pairwise, takewhile
from typing import Final

from p2pledger.market.contracts.decimals import ONE, times
from p2pledger.market.contracts.moments import DAY, Cycle, day_of_month, is_end_of_month, later, repeated
from p2pledger.market.contracts.running import Contract, Do, Due, Family, Planned, State
from p2pledger.market.contracts.schedules import business_days_before, cyclic, roll_date
from p2pledger.market.contracts.terms import MAX_RATE
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput

_BITS: Final = 96
"""The number of fractional bits of a discount factor. Binary fixed point makes rounding a cheap shift."""


# Events, in the order of the standard. Interest has accrued up to each when it begins.


def initial_exchange(contract: Contract, state: State, due: Due) -> int:
    """Apply an IED event: pay out the principal, plus a premium or less a discount."""
    terms = contract.terms
    lend(contract, state)
    anchor = terms.cycleAnchorDateOfInterestPayment
    if terms.accruedInterest is not None:
        state.accrued = terms.accruedInterest
    elif anchor is not None and anchor < due.agreed:
        state.accrued = base_of(contract, state) * state.rate * (due.tick - contract.tick(anchor)) // contract.per_year
    if terms.contractType == "ANN" and _is_fixed_at_exchange(contract):
        state.redemption = _annuity_amount(contract, state, due.agreed - 1)
    return -(terms.notionalPrincipal + terms.premiumDiscountAtIED)


def base_of(contract: Contract, state: State) -> int:
    """Return the amount on which interest accrues."""
    return state.base if contract.has_base else state.notional


def lend(contract: Contract, state: State) -> None:
    """Set the state of a loan whose principal has been paid out."""
    terms = contract.terms
    state.rate = terms.nominalInterestRate or 0
    state.notional = terms.notionalPrincipal
    if contract.has_base:
        state.base = terms.interestCalculationBaseAmount or terms.notionalPrincipal


def fee(contract: Contract, state: State, due: Due) -> int:
    """Apply an FP event: pay a fixed fee, or the accrued fee."""
    accrued, state.fees = state.fees, 0
    return accrued if contract.fee_rate else contract.terms.feeRate or 0


def redemption(contract: Contract, state: State, due: Due) -> int:
    """Apply a PR event of a linear amortiser (LAM): repay one instalment of the principal."""
    return redeem(state, state.redemption)


def annuity(contract: Contract, state: State, due: Due) -> int:
    """Apply a PR event of NAM or ANN: repay principal equal to the fixed instalment less the accrued interest.

    If the interest exceeds the instalment, the principal grows.
    """
    return redeem(state, state.redemption - state.accrued)


def listed_redemption(contract: Contract, state: State, due: Due) -> int:
    """Apply a PR event of LAX: repay the amount that the terms list for this date."""
    return redeem(state, due.value)


def redeem(state: State, amount: int) -> int:
    """Reduce the principal by a repayment, at most to zero, and return the payment."""
    if state.accrued2 and amount > 0:
        undrawn = min(state.accrued2, amount)
        state.accrued2 -= undrawn
        amount -= undrawn
    if amount > state.notional:
        amount = state.notional
    state.notional -= amount
    return amount if state.notional_factor == ONE else times(amount, state.notional_factor)


def prepayment(contract: Contract, state: State, due: Due) -> int:
    """Apply a PP event: the borrower repays ``due.value`` of the principal early."""
    return redeem(state, due.value)


def increase(contract: Contract, state: State, due: Due) -> int:
    """Apply a PI event: the lender pays out ``due.value`` of additional principal."""
    state.notional += due.value
    return -times(due.value, state.notional_factor)


def interest(contract: Contract, state: State, due: Due) -> int:
    """Apply an IP event: pay the accrued interest."""
    accrued, state.accrued = state.accrued, 0
    return accrued if state.interest_factor == ONE else times(accrued, state.interest_factor)


def capitalisation(contract: Contract, state: State, due: Due) -> int:
    """Apply an IPCI event: add the accrued interest to the principal instead of paying it."""
    state.notional += state.accrued
    state.accrued = 0
    return 0


def fixed_rate(contract: Contract, state: State, due: Due) -> int:
    """Apply an RRF event: reset the interest rate to a value that the terms give."""
    state.rate = due.value
    return 0


def rate_reset(contract: Contract, state: State, due: Due) -> int:
    """Apply an RR event: reset the interest rate to the observed rate plus a spread (``due.value``).

    The period and lifetime caps and floors limit the result.
    """
    terms = contract.terms
    change = times(_reference_rate(contract, due), terms.rateMultiplier) + due.value - state.rate
    if terms.periodFloor is not None:
        change = max(change, -abs(terms.periodFloor))
    if terms.periodCap is not None:
        change = min(change, terms.periodCap)
    state.rate += change
    if terms.lifeFloor is not None:
        state.rate = max(state.rate, terms.lifeFloor)
    if terms.lifeCap is not None:
        state.rate = min(state.rate, terms.lifeCap)
    if abs(state.rate) > MAX_RATE:
        what = f"{terms.marketObjectCodeOfRateReset} would make a rate of more than 10,000 %"
        raise InvalidInput(what, where=terms.contractID, hint="Publish 5 % as 0.05", code="not_observed")
    return 0


def _reference_rate(contract: Contract, due: Due) -> int:
    """Return the rate for a reset, observed ``fixingPeriod`` business days before it."""
    code, ahead = contract.terms.marketObjectCodeOfRateReset, contract.terms.fixingPeriod
    if ahead and ahead.days and contract.is_open and contract.has(Gate.CONTRACT_TERMS_APPLY):
        fixed = max(0, business_days_before(due.time, ahead.days, contract.is_open))
        return contract.observed.fixing(code, fixed, due.agreed, "marketObjectCodeOfRateReset")
    return contract.observed.value(code, due.agreed, "marketObjectCodeOfRateReset")


def amount_fixing(contract: Contract, state: State, due: Due) -> int:
    """Apply a PRF event: recompute an annuity's instalment so that the loan is paid off at its end."""
    state.redemption = _annuity_amount(contract, state, due.agreed)
    return 0


def purchase(contract: Contract, state: State, due: Due) -> int:
    """Apply a PRD event: pay the purchase price of the position, adjusted for accrued interest.

    As in the ACTUS standard, the interest raises the price for a lender and lowers it for a borrower.
    """
    return -(contract.terms.priceAtPurchaseDate + contract.sign * state.accrued)


def termination(contract: Contract, state: State, due: Due) -> int:
    """Apply a TD event: sell the position at the termination price, with accrued interest as in ``purchase``."""
    price = contract.terms.priceAtTerminationDate + contract.sign * state.accrued
    state.notional = state.base = state.accrued = state.fees = 0
    return price - times(state.accrued2, state.notional_factor)


def scaling(contract: Contract, state: State, due: Due) -> int:
    """Apply an SC event: update the index factor that scales the principal, the interest or both."""
    terms = contract.terms
    index = contract.observed.value(terms.marketObjectCodeOfScalingIndex, due.agreed, "marketObjectCodeOfScalingIndex")
    factor = index * ONE // terms.scalingIndexAtContractDealDate
    if terms.scalingEffect[0] == "I":
        state.interest_factor = factor
    if terms.scalingEffect[1] == "N":
        state.notional_factor = factor
    return 0


def base_fixing(contract: Contract, state: State, due: Due) -> int:
    """Apply an IPCB event: set the interest calculation base to the current principal, until the next such event."""
    state.base = state.notional
    return 0


def maturity(contract: Contract, state: State, due: Due) -> int:
    """Apply an MD event: repay the remaining principal, interest and fees."""
    left = times(state.notional, state.notional_factor) + times(state.accrued, state.interest_factor) + state.fees
    state.notional = state.base = state.accrued = state.fees = 0
    return left


EVENTS: Final[dict[Do, str]] = {
    initial_exchange: "IED",
    fee: "FP",
    redemption: "PR",
    annuity: "PR",
    listed_redemption: "PR",
    increase: "PI",
    prepayment: "PP",
    interest: "IP",
    capitalisation: "IPCI",
    fixed_rate: "RRF",
    rate_reset: "RR",
    amount_fixing: "PRF",
    purchase: "PRD",
    termination: "TD",
    scaling: "SC",
    base_fixing: "IPCB",
    maturity: "MD",
}


# Schedules: when a loan ends, when interest is paid, and when principal.


def moments(
    contract: Contract, anchor: int | None, cycle: Cycle | None, end: int, *, with_end: bool = False
) -> tuple[int, ...]:
    """Return the dates of a cycle before ``end``.

    Without an anchor, the first date is one period after the initial exchange.
    """
    if cycle is not None and contract.has(Gate.CONTRACT_ROLL_DAY):
        anchor, roll_day = _rolled(contract, anchor, cycle)
        return cyclic(anchor, cycle, end, with_end=with_end, roll_day=roll_day)
    if anchor is None and cycle is not None:
        anchor = later(contract.terms.initialExchangeDate, cycle)
    return cyclic(anchor, cycle, end, end_of_month=contract.terms.endOfMonthConvention == "EOM", with_end=with_end)


def _rolled(contract: Contract, anchor: int | None, cycle: Cycle) -> tuple[int, int]:
    """Return the first date of a cycle, and the day of the month on which it recurs (31 for the last day)."""
    terms = contract.terms
    origin = terms.initialExchangeDate if anchor is None else anchor
    if terms.endOfMonthConvention == "EOM" and is_end_of_month(origin):
        roll_day = 31
    elif anchor is None:
        roll_day = day_of_month(origin)
    else:
        roll_day = day_of_month(roll_date(anchor, cycle, terms.initialExchangeDate, terms.maturityDate))
    return later(origin, cycle, roll_day=roll_day) if anchor is None else anchor, roll_day


def listed(contract: Contract, anchors: tuple[int, ...], cycles: tuple[Cycle, ...], end: int) -> list[tuple[int, ...]]:
    """Return, for each anchor date of an array schedule, its dates up to the next anchor or ``end``.

    A single cycle applies to all anchors. Without any cycle, each anchor is one date.
    """
    found = []
    for place, (anchor, until) in enumerate(pairwise((*anchors, end))):
        cycle = cycles[place % len(cycles)] if cycles else None
        found.append(moments(contract, anchor, cycle, min(until, end)))
    return found


def end_of(contract: Contract) -> int:
    """Return the date of the last repayment. If none was agreed, it follows from the amount of each redemption."""
    terms = contract.terms
    if terms.maturityDate is not None:
        return terms.maturityDate
    if terms.contractType == "ANN" and terms.amortizationDate is not None:
        return terms.amortizationDate
    if terms.contractType == "LAX":
        return _listed_end(contract)
    cycle, amount = terms.cycleOfPrincipalRedemption, terms.nextPrincipalRedemptionPayment
    assert cycle, "checked before"
    assert amount, "checked before"
    if contract.has(Gate.CONTRACT_ROLL_DAY):
        start, roll_day = _rolled(contract, terms.cycleAnchorDateOfPrincipalRedemption, cycle)
    else:
        start, roll_day = terms.cycleAnchorDateOfPrincipalRedemption or later(terms.initialExchangeDate, cycle), 0
    done = _done(start, cycle, terms.statusDate, roll_day)
    if terms.contractType != "LAM":
        elapsed = contract.tick(later(start, cycle, roll_day=roll_day)) - contract.tick(start)
        amount -= terms.notionalPrincipal * (terms.nominalInterestRate or 0) * elapsed // contract.per_year
    if amount <= 0:
        what = "nextPrincipalRedemptionPayment does not even pay the interest, so the loan never ends"
        raise InvalidInput(what, hint="Agree on a larger payment, or on a maturityDate", code="bad_terms")
    left = -(-terms.notionalPrincipal // amount) - 1
    to_end = terms.endOfMonthConvention == "EOM" and is_end_of_month(start) and not roll_day
    return later(start, cycle, done + left, to_end_of_month=to_end, roll_day=roll_day)


def _done(start: int, cycle: Cycle, moment: int, roll_day: int) -> int:
    """Return the number of a cycle's dates up to a moment."""
    return sum(1 for _ in takewhile(lambda each: each <= moment, repeated(start, cycle, roll_day=roll_day)))


def _listed_end(contract: Contract) -> int:
    terms = contract.terms
    anchors, left = terms.arrayCycleAnchorDateOfPrincipalRedemption, terms.notionalPrincipal
    changes = [
        amount if change == "INC" else -amount
        for amount, change in zip(terms.arrayNextPrincipalRedemptionPayment, terms.arrayIncreaseDecrease, strict=True)
    ]
    until_last = listed(contract, anchors, terms.arrayCycleOfPrincipalRedemption, anchors[-1])
    for change, found in zip(changes, until_last, strict=True):
        for moment in found:
            if moment > terms.statusDate:
                left += change
                if left <= 0:
                    return moment
    if not terms.arrayCycleOfPrincipalRedemption:
        return anchors[-1]
    if changes[-1] >= 0:
        what = "the last of arrayIncreaseDecrease is no DEC, so the loan never ends"
        raise InvalidInput(what, hint="Agree on a maturityDate", code="bad_terms")
    cycle = terms.arrayCycleOfPrincipalRedemption[-1]
    roll_day = _rolled(contract, anchors[-1], cycle)[1] if contract.has(Gate.CONTRACT_ROLL_DAY) else 0
    count = _done(anchors[-1], cycle, terms.statusDate, roll_day) - left // changes[-1] - 1
    return later(anchors[-1], cycle, count, roll_day=roll_day)


def redemptions(contract: Contract, end: int) -> tuple[int, ...]:
    """Return the dates of principal repayments before the end."""
    terms = contract.terms
    return moments(contract, terms.cycleAnchorDateOfPrincipalRedemption, terms.cycleOfPrincipalRedemption, end)


def interest_moments(contract: Contract, end: int) -> tuple[int, ...]:
    """Return a loan's interest payment dates.

    An annuity (NAM, ANN) follows its interest cycle until the first principal repayment, and from then on pays interest
    with each repayment.
    """
    terms = contract.terms
    if anchors := terms.arrayCycleAnchorDateOfInterestPayment:
        return (
            *(each for found in listed(contract, anchors, terms.arrayCycleOfInterestPayment, end) for each in found),
            end,
        )
    by_cycle = partial(
        moments, contract, terms.cycleAnchorDateOfInterestPayment, terms.cycleOfInterestPayment, with_end=True
    )
    if terms.contractType not in ("NAM", "ANN"):
        return by_cycle(end)
    redeemed = (*redemptions(contract, end), end)
    return (*by_cycle(redeemed[0])[:-1], *redeemed)


def _planned(contract: Contract) -> Iterator[Planned]:
    """Yield the planned events that all loan types share."""
    terms, end = contract.terms, end_of(contract)
    yield Planned(initial_exchange, [terms.initialExchangeDate])
    if terms.feeRate:
        yield Planned(fee, moments(contract, terms.cycleAnchorDateOfFee, terms.cycleOfFee, end, with_end=True))
    if terms.nominalInterestRate is not None:
        paid, grows_until = interest_moments(contract, end), terms.capitalizationEndDate or 0
        yield Planned(capitalisation, {*(each for each in paid if each < grows_until), terms.capitalizationEndDate})
        yield Planned(interest, [each for each in paid if each > grows_until])
    if terms.scalingEffect != "000":
        yield Planned(scaling, moments(contract, terms.cycleAnchorDateOfScalingIndex, terms.cycleOfScalingIndex, end))
    for event in contract.observed.events:
        if event.type == "PP" and terms.prepaymentEffect != "N":
            yield Planned(prepayment, [event.time], event.value)
    yield Planned(purchase, [terms.purchaseDate])
    yield Planned(termination, [terms.terminationDate])
    yield Planned(maturity, [end])


def _base_fixings(contract: Contract) -> Iterator[Planned]:
    """Yield the IPCB events, which reset a lagged interest calculation base to the current principal."""
    terms = contract.terms
    is_applied = terms.contractType == "LAM" or contract.has(Gate.CONTRACT_TERMS_APPLY)
    if terms.interestCalculationBase == "NTL" and is_applied:
        anchor, cycle = terms.cycleAnchorDateOfInterestCalculationBase, terms.cycleOfInterestCalculationBase
        yield Planned(base_fixing, moments(contract, anchor, cycle, end_of(contract)))


def _resets(contract: Contract) -> tuple[int, ...]:
    """Return the dates of rate resets."""
    terms = contract.terms
    return moments(contract, terms.cycleAnchorDateOfRateReset, terms.cycleOfRateReset, end_of(contract))


def reset_by(contract: Contract, resets: Iterable[int]) -> Iterator[Planned]:
    """Yield the planned rate resets. The first is a fixed rate if the terms give ``nextResetRate``."""
    terms = contract.terms
    ahead = [each for each in resets if each > terms.statusDate]
    if terms.nextResetRate is not None:
        yield Planned(fixed_rate, ahead[:1], terms.nextResetRate)
        del ahead[:1]
    yield Planned(rate_reset, ahead, terms.rateSpread)


def _beginning(contract: Contract, state: State) -> None:
    """Set a loan's initial state.

    A loan that was paid out by the status date starts with the interest accrued since its last interest payment.
    """
    terms = contract.terms
    state.notional_factor, state.interest_factor = terms.notionalScalingMultiplier, terms.interestScalingMultiplier
    state.fees = terms.feeAccrued
    if terms.initialExchangeDate > terms.statusDate:
        return
    lend(contract, state)
    if terms.accruedInterest is not None:
        state.accrued = terms.accruedInterest
    else:
        paid = [each for each in interest_moments(contract, end_of(contract)) if each <= terms.statusDate]
        elapsed = state.tick - contract.tick(max(terms.initialExchangeDate, *paid, 0))
        state.accrued = base_of(contract, state) * state.rate * elapsed // contract.per_year


# PAM


def _pam(contract: Contract) -> Iterator[Planned]:
    yield from _planned(contract)
    yield from reset_by(contract, _resets(contract))


PAM = Family(EVENTS, _pam, _beginning)


# LAM


def _lam(contract: Contract) -> Iterator[Planned]:
    yield from _pam(contract)
    yield Planned(redemption, redemptions(contract, end_of(contract)))
    yield from _base_fixings(contract)


def _lam_beginning(contract: Contract, state: State) -> None:
    """Set a LAM's initial state. If the terms give no instalment, the principal is split into equal ones."""
    _beginning(contract, state)
    terms = contract.terms
    if terms.nextPrincipalRedemptionPayment is not None:
        state.redemption = terms.nextPrincipalRedemptionPayment
    else:
        ahead = [each for each in redemptions(contract, end_of(contract)) if each > terms.statusDate]
        state.redemption = terms.notionalPrincipal // (len(ahead) + 1)


LAM = Family(EVENTS, _lam, _lam_beginning)


# NAM


def _nam(contract: Contract) -> Iterator[Planned]:
    yield from _pam(contract)
    yield Planned(annuity, redemptions(contract, end_of(contract)))
    yield from _base_fixings(contract)


def _nam_beginning(contract: Contract, state: State) -> None:
    _beginning(contract, state)
    state.redemption = contract.terms.nextPrincipalRedemptionPayment or 0


NAM = Family(EVENTS, _nam, _nam_beginning)


# ANN


def _ann(contract: Contract) -> Iterator[Planned]:
    yield from _nam(contract)
    yield Planned(amount_fixing, _resets(contract))
    if contract.terms.nextPrincipalRedemptionPayment is None and not _is_fixed_at_exchange(contract):
        yield Planned(amount_fixing, [_first_redemption(contract) - DAY], is_moved=contract.keeps_order)


def _first_redemption(contract: Contract) -> int:
    return (*redemptions(contract, end_of(contract)), end_of(contract))[0]


def _is_fixed_at_exchange(contract: Contract) -> bool:
    """Return whether an annuity's instalment must be computed at the initial exchange.

    That is so if the first payment falls on that day. Normally it is computed the day before the first payment.
    """
    return (
        contract.terms.nextPrincipalRedemptionPayment is None
        and contract.has(Gate.CONTRACT_TERMS_APPLY)
        and _first_redemption(contract) - DAY < contract.terms.initialExchangeDate
    )


def _ann_beginning(contract: Contract, state: State) -> None:
    _nam_beginning(contract, state)
    if not state.redemption and state.notional:
        state.redemption = _annuity_amount(contract, state, state.time)


def _annuity_amount(contract: Contract, state: State, now: int) -> int:
    """Return the equal instalment that pays off a loan.

    It is the amount owed at the first payment, divided by the annuity factor: the present value, at that time, of
    paying 1 on each date.
    """
    end = contract.terms.amortizationDate or end_of(contract)
    ahead = [contract.tick(each) for each in (*redemptions(contract, end), end) if each > now]
    owed = state.notional + state.accrued
    if not ahead:
        return owed
    owed += base_of(contract, state) * state.rate * (ahead[0] - state.tick) // contract.per_year
    worth = total = one = 1 << _BITS
    factors: dict[int, int] = {}  # periods have few lengths
    for before, tick in pairwise(ahead):
        factor = factors.get(tick - before)
        if factor is None:
            growth = one + (state.rate * (tick - before) << _BITS) // contract.per_year
            factor = factors[tick - before] = (one << _BITS) // max(
                growth, one // 2
            )  # caps the effect of a negative rate
        worth = worth * factor >> _BITS
        total += worth
    return (owed << _BITS) // total


ANN = Family(EVENTS, _ann, _ann_beginning)


# LAX


def _lax(contract: Contract) -> Iterator[Planned]:
    terms, end = contract.terms, end_of(contract)
    yield from _planned(contract)
    anchors, cycles = terms.arrayCycleAnchorDateOfPrincipalRedemption, terms.arrayCycleOfPrincipalRedemption
    for found, amount, change in zip(
        listed(contract, anchors, cycles, end),
        terms.arrayNextPrincipalRedemptionPayment,
        terms.arrayIncreaseDecrease,
        strict=True,
    ):
        yield Planned(increase if change == "INC" else listed_redemption, found, amount)
    resets = listed(contract, terms.arrayCycleAnchorDateOfRateReset, terms.arrayCycleOfRateReset, end)
    for found, rate, kind in zip(resets, terms.arrayRate, terms.arrayFixedVariable, strict=True):
        yield Planned(fixed_rate if kind == "F" else rate_reset, found, rate)
    yield from _base_fixings(contract)


LAX = Family(EVENTS, _lax, _beginning)
