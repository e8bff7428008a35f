"""Swaps: SWPPV (fixed against floating), SWAPS (any two loans), and CAPFL (a loan with a rate cap or floor against the
same loan without it).
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import pairwise
from operator import attrgetter
from typing import Final

from p2pledger.market.contracts.forwards import purchase, termination
from p2pledger.market.contracts.loans import fixed_rate, interest_moments, rate_reset, reset_by
from p2pledger.market.contracts.loans import moments as loan_moments
from p2pledger.market.contracts.running import SPACE, Contract, Do, Due, Event, Family, Planned, State, stand_still
from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.chain.versions import Gate

# SWPPV. ``State.rate`` is the floating one; ``accrued`` belongs to the fixed leg, ``accrued2`` to the floating one.


def _accrue_both(contract: Contract, state: State, tick: int) -> None:
    yearly, elapsed = state.notional * (tick - state.tick), contract.per_year
    state.accrued += yearly * (contract.terms.nominalInterestRate or 0) // elapsed
    state.accrued2 += yearly * state.rate // elapsed
    state.tick = tick


def agreement(contract: Contract, state: State, due: Due) -> int:
    """Apply a swap's IED event: both legs start to accrue interest. No principal is exchanged."""
    state.notional, state.rate = contract.terms.notionalPrincipal, contract.terms.nominalInterestRate2
    return 0


def fixed_interest(contract: Contract, state: State, due: Due) -> int:
    """Apply an IPFX event: pay the interest accrued on the fixed leg."""
    paid, state.accrued = state.accrued, 0
    return paid


def floating_interest(contract: Contract, state: State, due: Due) -> int:
    """Apply an IPFL event: pay the interest accrued on the floating leg."""
    paid, state.accrued2 = state.accrued2, 0
    return -paid


def net_interest(contract: Contract, state: State, due: Due) -> int:
    """Apply an IP event: pay the difference between the interest on the fixed leg and on the floating leg."""
    return fixed_interest(contract, state, due) + floating_interest(contract, state, due)


def end(contract: Contract, state: State, due: Due) -> int:
    """Apply an MD event: the swap ends without a payment."""
    state.notional = 0
    return 0


def sale(contract: Contract, state: State, due: Due) -> int:
    """Apply a TD event: terminate the swap at the agreed price, and drop its accrued interest."""
    state.notional = state.accrued = state.accrued2 = 0
    return termination(contract, state, due)


def _swppv(contract: Contract) -> Iterator[Planned]:
    terms, last = contract.terms, contract.terms.maturityDate
    assert last is not None, "checked before"
    paid = interest_moments(contract, last)
    yield Planned(agreement, [terms.initialExchangeDate])
    if terms.deliverySettlement == "S":
        yield Planned(net_interest, paid)
    else:
        yield Planned(fixed_interest, paid)
        yield Planned(floating_interest, paid)
    yield from reset_by(
        contract, loan_moments(contract, terms.cycleAnchorDateOfRateReset, terms.cycleOfRateReset, last)
    )
    yield Planned(purchase, [terms.purchaseDate])
    yield Planned(sale, [terms.terminationDate])
    yield Planned(end, [last])


def _swppv_beginning(contract: Contract, state: State) -> None:
    """Set a SWPPV's initial state: both legs have accrued interest since their last payment."""
    terms = contract.terms
    if terms.initialExchangeDate <= terms.statusDate:
        assert terms.maturityDate is not None, "checked before"
        paid = [each for each in interest_moments(contract, terms.maturityDate) if each <= terms.statusDate]
        now, state.tick = state.tick, contract.tick(max(terms.initialExchangeDate, *paid, 0))
        state.notional, state.rate = terms.notionalPrincipal, terms.nominalInterestRate2
        _accrue_both(contract, state, now)


SWPPV = Family(
    {
        agreement: "IED",
        fixed_interest: "IPFX",
        floating_interest: "IPFL",
        net_interest: "IP",
        fixed_rate: "RRF",
        rate_reset: "RR",
        purchase: "PRD",
        sale: "TD",
        end: "MD",
    },
    _swppv,
    _swppv_beginning,
    accrue=_accrue_both,
)


# SWAPS. Each leg runs with a state of its own; what happens to it happens to the swap.

_NETTED: Final = ("IED", "IP", "PR", "MD")
"""The event types that are netted if both legs pay them at the same time and in the same currency."""
_BEFORE: Final = 100 * SPACE
"""The rank offset that puts the legs' events before the swap's own. It exceeds the rank of any event of a loan."""
_paid: Final = attrgetter("time", "type", "currency")


def first_leg(contract: Contract, state: State, due: Due) -> int:
    """Apply an event of the first leg."""
    return _show(state, _leg(contract, state, 0, due.value))


def second_leg(contract: Contract, state: State, due: Due) -> int:
    """Apply an event of the second leg."""
    return _show(state, _leg(contract, state, 1, due.value), -1)


def both_legs(contract: Contract, state: State, due: Due) -> int:
    """Apply the same event to both legs, and pay only the difference."""
    first, second = (_leg(contract, state, number, each) for number, each in enumerate(due.value))
    payoff = _show(state, first) + _show(state, second, -1)
    state.notional, state.rate, state.accrued = first.notional - second.notional, 0, first.accrued - second.accrued
    return payoff


def _leg(contract: Contract, state: State, number: int, due: Due) -> Event:
    return contract.parts[number].do(state.legs[number], due)


def _show(state: State, event: Event, sign: int = 1) -> int:
    state.notional, state.rate, state.accrued = sign * event.notional, event.rate, sign * event.accrued
    return sign * event.payoff


def dissolution(contract: Contract, state: State, due: Due) -> int:
    """Apply a TD event: terminate the swap at the agreed price plus the net interest accrued on its legs."""
    state.accrued = _accrued(contract, state, due)
    payoff = termination(contract, state, due) + state.accrued
    state.notional = state.rate = state.accrued = 0
    return payoff


def takeover(contract: Contract, state: State, due: Due) -> int:
    """Apply a PRD event: buy the swap at the agreed price plus the net interest accrued on its legs."""
    state.accrued = _accrued(contract, state, due)
    payoff = purchase(contract, state, due) - state.accrued
    if contract.has(Gate.CONTRACT_TERMS_APPLY):  # The event belongs to neither leg, and so shows no figures of one.
        state.notional = state.rate = state.accrued = 0
    return payoff


def _accrued(contract: Contract, state: State, due: Due) -> int:
    for part, leg in zip(contract.parts, state.legs, strict=True):
        part.family.accrue(part, leg, part.tick(due.agreed))
    return state.legs[0].accrued - state.legs[1].accrued


def _legs(terms: Terms) -> tuple[Terms, ...]:
    """Return the terms of a swap's two legs, each written as a loan from the lender's side (role RPA).

    The swap itself reverses the sign of the second leg's payments.
    """
    found = [each.terms for role in ("FIL", "SEL") for each in terms.referred(role)]
    return tuple(replace(leg, contractRole="RPA") for leg in found if leg is not None)


def _swaps(contract: Contract) -> Iterator[Planned | Due]:
    first, second = (part.agenda for part in contract.parts)
    others = {_paid(due): due for due in second if due.type in _NETTED}
    # The calendar decides which events coincide, so a resumed swap keeps them apart. The ledger nets their payments.
    is_netted = contract.terms.deliverySettlement == "S" and not contract.is_resumed
    netted = others.keys() & map(_paid, first) if is_netted else set()
    if contract.keeps_order:  # Netting would reorder a leg that has several agreed moments at one time.
        pairs = (pair for leg in (first, second) for pair in pairwise(leg))
        shared = {one.time for one, two in pairs if one.time == two.time and one.agreed != two.agreed}
        netted = {each for each in netted if each[0] not in shared}
    for due in first:
        if _paid(due) in netted:
            yield _inside(due, both_legs, (due, others[_paid(due)]))
        else:
            yield _inside(due, first_leg, due)
    for due in second:
        if _paid(due) not in netted:
            yield _inside(due, second_leg, due, is_second=True)
    yield Planned(takeover, [contract.terms.purchaseDate])
    yield Planned(dissolution, [contract.terms.terminationDate])


def _inside(due: Due, do: Do, value: object, *, is_second: bool = False) -> Due:
    """Convert a leg's scheduled event into one of the swap, ranked before the swap's own events."""
    return due._replace(rank=2 * (due.rank - _BEFORE) + is_second, do=do, value=value)


def _legs_beginning(contract: Contract, state: State) -> None:
    """Set the legs' initial states, and advance them to the swap's status date, since theirs may be earlier."""
    state.legs = tuple(part.beginning() for part in contract.parts)
    for part, leg in zip(contract.parts, state.legs, strict=True):
        part.advance(leg, max(contract.terms.statusDate, leg.time))


SWAPS = Family({takeover: "PRD", dissolution: "TD"}, _swaps, _legs_beginning, _legs, stand_still)


# CAPFL. The same loan runs twice, with the limits and without. The difference in interest is paid.


def excess(contract: Contract, state: State, due: Due) -> int:
    """Apply an IP event: pay the interest on the part of the rate that is above the cap or below the floor."""
    free, limited = (_leg(contract, state, number, each) for number, each in enumerate(due.value))
    return abs(free.payoff - limited.payoff)


def _free_and_limited(terms: Terms) -> tuple[Terms, ...]:
    [reference] = terms.referred("UDL")
    assert reference.terms is not None, "checked before"
    free = replace(reference.terms, contractRole="RPA")
    return free, replace(free, lifeCap=terms.lifeCap, lifeFloor=terms.lifeFloor)


def _capfl(contract: Contract) -> Iterator[Planned | Due]:
    for free, limited in zip(*(part.agenda for part in contract.parts), strict=True):
        yield _inside(free, excess, (free, limited))._replace(type="IP" if free.type == "IP" else "")
    yield Planned(purchase, [contract.terms.purchaseDate])
    yield Planned(termination, [contract.terms.terminationDate])


CAPFL = Family({purchase: "PRD", termination: "TD"}, _capfl, _legs_beginning, _free_and_limited, stand_still)
