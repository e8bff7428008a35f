"""Runs a contract: computes its next event from its terms, its state and the observed values.

The terms give an *agenda*: all scheduled events in order. The *state* is the result of the events so far. One step
takes the first event on the agenda after the state, accrues interest up to it, and applies it. A projection is all
steps in a row, and a ledger that keeps the state between them gets the same events.

    contract_of(terms, observed).project()       all events
    contract_of(terms, observed).next(state)     the next event, and the state after it

A contract is computed from the side that lends, buys, or receives the first leg. The caller's role sets the signs when
an event is reported. Interest is a product of whole numbers (amount, rate and ticks of the day count) over a whole
number; the remainder of that division carries over in ``State.rest``, so nothing is lost.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping
from copy import copy
from dataclasses import dataclass, fields, replace
from itertools import groupby, islice
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple

from p2pledger.market.contracts.day_counts import BY_ACCRUAL_DATES, clock_by_dates, clock_of
from p2pledger.market.contracts.decimals import ONE, times
from p2pledger.market.contracts.moments import Cycle, later
from p2pledger.market.contracts.observed import NOTHING, Observed
from p2pledger.market.contracts.schedules import CALENDARS, BusinessDays, opened, roll_date
from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.codec import decode, encode
from p2pledger.primitives.errors import InvalidInput, PeerFault

SPACE: Final = 1_000
"""The gap between the ranks of two event types. It leaves room for simultaneous events of one type."""
_MAX_EVENTS: Final = 25_000
"""The maximum number of a contract's scheduled events: about two a day for thirty years."""
_BOUNDED: Final = ("PAM", "LAM", "NAM", "ANN", "LAX", "CLM", "SWPPV")
"""The contract types whose events a holiday never moves before the initial exchange or after maturity."""
_SIGNS: Final = {"RPA": 1, "RPL": -1, "RFL": 1, "PFL": -1, "RF": 1, "PF": -1, "BUY": 1, "SEL": -1}


@dataclass(slots=True)
class State:
    """A contract's state after the events so far. All fields are integers: moments, ticks and fixed-point numbers."""

    time: int
    """The moment of the last event."""
    rank: int = -1
    """The last event's rank among the events of that moment."""
    tick: int = 0
    """The day-count tick up to which interest has accrued."""
    notional: int = 0
    rate: int = 0
    base: int = 0
    """The amount on which interest accrues, if that is not the notional."""
    accrued: int = 0
    """Interest that is not paid yet."""
    rest: int = 0
    """The remainder of the last division by ``Contract.per_year`` in accruing interest, carried over to the next."""
    accrued2: int = 0
    """In a swap, the accrued interest of the second leg.

    In a loan, the field holds any principal that the lender failed to pay out, which the borrower need not repay.
    """
    fees: int = 0
    """Fees that are not paid yet."""
    redemption: int = 0
    """The amount of the next redemption."""
    notional_factor: int = ONE
    interest_factor: int = ONE
    exercised: int = 0
    """When a right was exercised; 0 if it was not."""
    exercise_amount: int = 0
    legs: tuple[State, ...] = ()

    def copy(self) -> State:
        """Return an independent copy, including the states of the legs."""
        return replace(self, legs=tuple(leg.copy() for leg in self.legs))

    def encode(self) -> bytes:
        """Return the canonical bytes, about 60 for a bond."""
        return encode(self._values())

    def _values(self) -> tuple[object, ...]:
        numbers: list[int] = [getattr(self, name) for name in _NUMBERS]
        return (*(_bytes_of(number) for number in numbers), tuple(leg._values() for leg in self.legs))

    @classmethod
    def decode(cls, data: bytes) -> State:
        """Decode a state. Raise PeerFault unless the bytes are canonical."""
        values = decode(data, limit_bytes=16_384, what="state of a contract")
        try:
            state = _state_of(values)
        except TypeError, ValueError:
            raise PeerFault("the state of a contract has another form", code="malformed") from None
        if state.encode() != data:
            raise PeerFault("the state of a contract is not canonical", code="malformed")
        return state


_NUMBERS: Final = tuple(each.name for each in fields(State) if each.name != "legs")


def _bytes_of(number: int) -> bytes:
    return number.to_bytes((number.bit_length() + 8) // 8, "big", signed=True) if number else b""


def _state_of(values: object) -> State:
    if not isinstance(values, tuple) or len(values) != len(_NUMBERS) + 1:
        raise ValueError(values)
    numbers = (int.from_bytes(each, "big", signed=True) for each in values[:-1])
    return State(**dict(zip(_NUMBERS, numbers, strict=True)), legs=tuple(map(_state_of, values[-1])))


class Event(NamedTuple):
    """A contract event, from the side of the contract's role: a positive ``payoff`` is received."""

    time: int
    type: str
    payoff: int
    currency: str
    notional: int
    rate: int
    accrued: int
    exercised: int
    exercise_amount: int


class Due(NamedTuple):
    """One scheduled event of a contract, before it is applied."""

    time: int
    rank: int
    type: str
    """The ACTUS event type; empty for an internal event that only changes the state and is not reported."""
    do: Do
    tick: int
    """The day-count tick up to which interest accrues before the event."""
    agreed: int
    """The event's time as agreed in the terms. ``time`` differs if a holiday or a notice period has moved it."""
    value: Any
    """The data from the terms that only this event needs, such as its amount."""
    currency: str


type Do = Callable[["Contract", State, Due], int]
"""Applies an event: changes the state, and returns the payment to the lending side."""

type Select = Callable[[list[Due]], list[Due]]
"""A hook that reorders a contract's scheduled events when the contract is resumed (``progress.py``).

It receives all events, including those up to the status date.
"""


class Planned(NamedTuple):
    """The times at which one kind of event is scheduled. A time of None comes from an absent term, and is skipped."""

    do: Do
    moments: Iterable[int | None]
    value: Any = 0
    after: Cycle | None = None
    """The delay between each moment and its event."""
    currency: str = ""
    is_moved: bool = True
    """Whether a holiday moves the event to another day."""


def accrue(contract: Contract, state: State, tick: int) -> None:
    """Accrue a contract's interest and fees up to a day-count tick."""
    elapsed = tick - state.tick
    base = state.base if contract.has_base else state.notional
    interest, state.rest = divmod(state.rate * elapsed * base + state.rest, contract.per_year)
    state.accrued += interest
    if contract.fee_rate:
        state.fees += state.notional * contract.fee_rate * elapsed // contract.per_year
    state.tick = tick


def analysis(contract: Contract, state: State, due: Due) -> int:
    """Apply an AD (analysis) event, which reports the state and pays nothing."""
    return 0


def stand_still(contract: Contract, state: State, tick: int) -> None:
    """Accrue nothing. For contracts whose interest accrues only in their inner contracts."""


@dataclass(frozen=True, slots=True)
class Family:
    """The logic that a family of similar contract types shares."""

    events: Mapping[Do, str]
    """The family's event functions with their ACTUS types, in the order in which simultaneous events happen."""
    schedule: Callable[[Contract], Iterator[Planned | Due]]
    beginning: Callable[[Contract, State], None]
    """Fills a new state with its values on the status date."""
    parts: Callable[[Terms], tuple[Terms, ...]] = lambda terms: ()
    """Returns the terms of the inner contracts."""
    accrue: Callable[[Contract, State, int], None] = accrue


class Contract:
    """A runnable contract: its terms, and the agenda and day count that follow from them.

    ``until`` is the horizon, after which agreed events are ignored; 0 for none. ``is_open`` gives the business days if
    ``terms.calendar`` is not a standard calendar. ``contract_of`` makes one from terms.

    Schedule, day count and payoffs follow ``rules_version``; code that differs by version asks ``has``. Cached
    functions such as ``cyclic`` and ``clock_of`` take the answer as an argument, so that it is part of their key.
    """

    __slots__ = (
        "_bought", "_until", "agenda", "family", "fee_rate", "has_base", "is_open", "is_resumed", "observed", "parts",
        "per_year", "rules_version", "sign", "terms", "tick",
    )  # fmt: skip

    def __init__(
        self,
        terms: Terms,
        family: Family,
        observed: Observed = NOTHING,
        until: int = 0,
        is_open: BusinessDays | None = None,
        parts: tuple[Contract, ...] = (),
        rules_version: int = NEWEST_RULES,
        select: Select | None = None,
    ) -> None:
        self.terms = terms
        self.is_resumed = select is not None
        self.rules_version = rules_version
        self.family = family
        self.observed = observed
        self.parts = parts
        self.sign = _SIGNS[terms.contractRole]
        self.fee_rate = (terms.feeRate or 0) if terms.feeBasis == "N" else 0
        self.has_base = terms.interestCalculationBase != "NT"
        """Whether interest accrues on an amount other than the notional."""
        self._until = until
        self.is_open = is_open or CALENDARS.get(terms.calendar)
        """The function that says whether a day is a business day; None if unknown and not needed."""
        is_fixed_ahead = terms.fixingPeriod and terms.fixingPeriod.days and self.has(Gate.CONTRACT_TERMS_APPLY)
        anchor, cycle = terms.cycleAnchorDateOfInterestPayment, terms.cycleOfInterestPayment
        is_eom = terms.endOfMonthConvention == "EOM"
        if anchor and cycle and not is_eom and self.has(Gate.CONTRACT_ROLL_DAY):
            anchor = roll_date(anchor, cycle, terms.initialExchangeDate, terms.maturityDate)
        anchor = anchor or terms.initialExchangeDate or terms.statusDate
        clock = clock_of(terms.dayCountConvention, terms.maturityDate, anchor, cycle, end_of_month=is_eom)
        self.tick = clock.tick
        """A function that converts a time to its tick under the contract's day-count convention."""
        self.per_year = ONE * clock.per_year
        """The divisor that turns amount times rate times ticks into interest."""
        if self.is_open is None and (terms.businessDayConvention != "NOS" or is_fixed_ahead):
            what = f"the calendar '{terms.calendar}' is not known here"
            hint = f"The known calendars are {', '.join(CALENDARS)}, and those of a running ledger (--directory)"
            raise InvalidInput(what, why="calendar names it", hint=hint, code="bad_terms")
        if terms.dayCountConvention in BY_ACCRUAL_DATES:
            self.tick = clock_by_dates(terms.dayCountConvention, self._accrual_dates()).tick
        self.agenda = self._planned(self.is_open)
        if select is not None:
            self.agenda = select(self.agenda)
        if terms.terminationDate is not None:
            del self.agenda[self._first("TD", len(self.agenda)) + 1 :]
        self._bought = 0 if terms.purchaseDate is None else self._first("PRD", 0)

    def observing(self, observed: Observed) -> Contract:
        """Return a copy with the same agenda that reads its prices and rates from another source."""
        other = copy(self)
        other.observed, other.parts = observed, tuple([part.observing(observed) for part in self.parts])
        return other

    def has(self, gate: Gate) -> bool:
        """Return whether a version gate (a change of the rules) applies under this contract's rules version."""
        return gate.applies(self.rules_version)

    @property
    def keeps_order(self) -> bool:
        """Whether events that a holiday moves keep the order of their agreed dates.

        This is so under newer rules versions, and for every contract that the ledger resumes from a stored state.
        """
        return self.is_resumed or self.has(Gate.EVENTS_HAPPEN_ONCE)

    def _accrual_dates(self) -> list[int]:
        """Return the moments at which interest periods begin, those before the status date included."""
        terms = self.terms
        types = ("FP",) if terms.nominalInterestRate is None else ("IP", "IPCI", "IPFX")
        dates = [
            moment
            for planned in self.family.schedule(self)
            if isinstance(planned, Planned) and self.family.events[planned.do] in types
            for moment in planned.moments
            if moment is not None
        ]
        dates.append(min([terms.initialExchangeDate or terms.purchaseDate or terms.statusDate, *dates]))
        if terms.businessDayConvention[0] == "S":
            return [opened(each, terms.businessDayConvention, self.is_open) for each in dates]
        return dates

    def _first(self, type_: str, otherwise: int) -> int:
        return next((place for place, due in enumerate(self.agenda) if due.type == type_), otherwise)

    @property
    def until(self) -> int:
        """The projection horizon, for contracts without an end of their own. Raises InvalidInput if none was given."""
        if not self._until:
            what = f"{self.terms.contractID or 'the contract'} has no end of its own"
            raise InvalidInput(what, hint="Give an end date: 'to' in a file, or --until for a command", code="no_end")
        return self._until

    def _planned(self, is_open: BusinessDays | None) -> list[Due]:
        terms, status, until = self.terms, -1 if self.is_resumed else self.terms.statusDate, self._until
        ranks = {do: (rank * SPACE, type_) for rank, (do, type_) in enumerate(self.family.events.items())}
        ranks[analysis] = (len(ranks) * SPACE, "AD")
        looked = Planned(analysis, [event.time for event in self.observed.events if event.type == "AD"])
        named = {terms.maturityDate, terms.initialExchangeDate, terms.purchaseDate, terms.terminationDate}
        named |= {terms.capitalizationEndDate, terms.exerciseDate, *looked.moments}
        convention = terms.businessDayConvention
        # An instalment or a reset that a holiday moved before the loan begins, or after it ends, would do nothing.
        is_bounded = self.keeps_order and terms.contractType in _BOUNDED
        first = terms.initialExchangeDate or 0
        agenda: list[Due] = []
        tick = self.tick
        new = tuple.__new__  # new(Due, (...)) is Due(...) in a third of the time
        for planned in (*self.family.schedule(self), looked):
            if isinstance(planned, Due):
                agenda += [planned] if planned.time > status else []
                continue
            do, moments, value, after, currency, is_moved = planned
            rank, type_ = ranks[do]
            currency = currency or terms.currency
            agreed = [each for each in moments if each is not None]
            if until:
                agreed = [each for each in agreed if each <= until]
            if after is None and (convention == "NOS" or not is_moved):
                agenda += [
                    new(Due, (each, rank, type_, do, tick(each), each, value, currency))
                    for each in agreed
                    if each > status
                ]
                continue
            for each in agreed:
                if after is not None:
                    time, reckoned = opened(later(each, after), convention, is_open), each
                else:  # explicit dates in the terms are not moved; interest dates are
                    moved = opened(each, convention, is_open)
                    if is_bounded and first < each < (terms.maturityDate or each + 1):
                        moved = max(first, min(moved, terms.maturityDate or moved))
                    time, reckoned = each if each in named else moved, moved if convention[0] == "S" else each
                if time > status or (each > status and self.keeps_order):
                    agenda.append(new(Due, (time, rank, type_, do, tick(reckoned), each, value, currency)))
        if len(agenda) > _MAX_EVENTS:
            what = f"{len(agenda):,} events are more than {_MAX_EVENTS:,}"
            hint = "Agree on longer cycles or an earlier end, or project a shorter period"
            raise InvalidInput(what, where=terms.contractID, hint=hint, code="bad_terms")
        if convention != "NOS" and self.keeps_order:
            # A holiday cannot move a payment before the exercise that fixes its amount.
            fixed = {due.agreed for due in agenda if due.type == "XD"}
            agenda = [due._replace(time=due.agreed) if due.time < due.agreed in fixed else due for due in agenda]
            if terms.contractType in ("FXOUT", "OPTNS", "FUTUR"):
                # Nor can it move their only payment to the status date, or before a purchase or a termination.
                bounds = (terms.statusDate + 1, terms.purchaseDate or 0, terms.terminationDate or 0)
                agenda = [
                    due._replace(time=due.agreed) if any(due.time < each <= due.agreed for each in bounds) else due
                    for due in agenda
                ]
            agenda = [due for due in agenda if due.time > status]
        agenda.sort(key=_PLACE)
        last = (0, 0)
        for place, found in enumerate(map(_PLACE, agenda)):
            if found <= last:  # two of a kind at one moment, as when a holiday moves one of them
                found = (last[0], last[1] + 1)
                agenda[place] = agenda[place]._replace(rank=found[1])
            last = found
        return _in_agreed_order(agenda) if convention != "NOS" and self.keeps_order and not self.parts else agenda

    def beginning(self) -> State:
        """Return the state on the status date."""
        state = State(self.terms.statusDate, tick=self.tick(self.terms.statusDate))
        self.family.beginning(self, state)
        return state

    def project(self, state: State | None = None) -> list[Event]:
        """Return all events after a state, up to the horizon; without a state, from the status date on."""
        first = 0 if state is None else bisect_right(self.agenda, (state.time, state.rank), key=_PLACE)
        events = self._run(self.beginning() if state is None else state.copy(), self.agenda[first:])
        return [event for event in islice(events, max(0, self._bought - first), None) if event.type]

    def next(self, state: State) -> tuple[Event, State] | None:
        """Return the next event and the contract state after it, or None if no event is left."""
        state = state.copy()
        first = bisect_right(self.agenda, (state.time, state.rank), key=_PLACE)
        for place, event in enumerate(self._run(state, self.agenda[first:]), start=first):
            if event.type and place >= self._bought:
                state.time, state.rank = self.agenda[place][:2]
                return event, state
        return None

    def due_after(self, state: State) -> int | None:
        """Return the time of the next event after a state, or None if none is left. It reads no price or rate."""
        first = bisect_right(self.agenda, (state.time, state.rank), key=_PLACE)
        return self.agenda[first].time if first < len(self.agenda) else None

    def step(self, state: State) -> tuple[list[Event], State]:
        """Return all events of the next moment that has any, and the contract state after them."""
        state = state.copy()
        first = bisect_right(self.agenda, (state.time, state.rank), key=_PLACE)
        dues = self.agenda[first : bisect_right(self.agenda, self.agenda[first].time, key=itemgetter(0))]
        events = [*self._run(state, dues)]
        state.time, state.rank = dues[-1][:2]
        return [event for place, event in enumerate(events, first) if event.type and place >= self._bought], state

    def do(self, state: State, due: Due) -> Event:
        """Apply one scheduled event to a state, and return the resulting event."""
        return next(self._run(state, (due,)))

    def advance(self, state: State, moment: int) -> None:
        """Apply all events up to a moment to a state, and accrue interest up to that moment."""
        first = bisect_right(self.agenda, (state.time, state.rank), key=_PLACE)
        for due in self.agenda[first : bisect_right(self.agenda, moment, key=itemgetter(0))]:
            self.do(state, due)
            state.time, state.rank = due[:2]
        self.family.accrue(self, state, self.tick(moment))

    def _run(self, state: State, dues: Iterable[Due]) -> Iterator[Event]:
        """Apply scheduled events to a state in order, and yield the results. This is the hot loop of projections."""
        accrue, sign, settled = self.family.accrue, self.sign, self.terms.settlementCurrency
        new = tuple.__new__
        for due in dues:
            time, _, type_, do, tick, agreed, _, currency = due
            if tick != state.tick:
                accrue(self, state, tick)
            payoff = do(self, state, due)
            if settled and payoff and settled != currency:
                payoff = times(payoff, self.observed.value(f"{currency}/{settled}", agreed, "settlementCurrency"))
                currency = settled
            elif settled and self.has(Gate.EVENTS_IN_SETTLEMENT_CURRENCY):
                currency = settled  # The contract's own currency need not exist on the ledger.
            notional, accrued = state.notional, state.accrued
            if sign < 0:
                payoff, notional, accrued = -payoff, -notional, -accrued
            yield new(
                Event,
                (time, type_, payoff, currency, notional, state.rate, accrued, state.exercised, state.exercise_amount),
            )


def _in_agreed_order(agenda: list[Due]) -> list[Due]:
    """Reorder the simultaneous events of a sorted agenda by their agreed times, and only then by type.

    No event is moved across a purchase or a termination, because the payments of that day belong to the seller.
    """
    ordered: list[Due] = []
    for _, group in groupby(agenda, lambda due: (due.time, due.type in ("PRD", "TD"))):
        dues = list(group)
        if len(dues) > 1:
            pairs = zip(dues, sorted(dues, key=attrgetter("agreed")), strict=True)
            dues = [due._replace(rank=place.rank) for place, due in pairs]
        ordered += dues
    return ordered


_PLACE: Final = itemgetter(0, 1)
"""The sort key of a scheduled event: its time, and its rank among simultaneous events."""
