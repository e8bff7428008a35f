"""How a contract runs: from terms, state and what was observed to the next event.

The terms give an *agenda*: all that is due, in its order. The *state* is what the events so far have left. One step
takes the first thing on the agenda that the state has not seen, runs interest up to it, and does it. A projection is
all steps in a row, and a ledger that keeps the state between them comes to the same events.

    contract_of(terms, observed).project()       all events
    contract_of(terms, observed).next(state)     the first event behind a state, and the state behind that

A contract is reckoned from the side that lends, buys, or receives the first leg. The role of whoever asks turns the
signs when an event is told. Interest is a product of whole numbers (amount, rate and ticks of the day count) over a
whole number; what that division leaves over waits in ``State.rest`` for the next one, so no part of it is ever lost.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, fields, replace
from itertools import groupby, islice
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple, TypeAlias

from p2pledger.market.contracts.day_counts import BY_ACCRUAL_DATES, clock_by_dates, clock_of
from p2pledger.market.contracts.decimals import ONE, times
from p2pledger.market.contracts.moments import Cycle, later
from p2pledger.market.contracts.observed import NOTHING, Observed
from p2pledger.market.contracts.schedules import CALENDARS, BusinessDays, opened, roll_date
from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.codec import decode, encode
from p2pledger.primitives.errors import InvalidInput, PeerFault

__all__ = ["SPACE", "Contract", "Do", "Due", "Event", "Family", "Planned", "State", "accrue", "stand_still"]

SPACE: Final = 1_000
"""Between the ranks of two kinds of events, for those of one kind that happen at the same moment."""
_MOST_EVENTS: Final = 25_000
"""On one agenda: two a day for thirty years."""
_BOUNDED: Final = ("PAM", "LAM", "NAM", "ANN", "LAX", "CLM", "SWPPV")
"""The types whose events stay between their initial exchange and their maturity."""
_SIGNS: Final = {"RPA": 1, "RPL": -1, "RFL": 1, "PFL": -1, "RF": 1, "PF": -1, "BUY": 1, "SEL": -1}


@dataclass(slots=True)
class State:
    """What the events so far have left. All are whole numbers: moments, ticks, and numbers as in ``decimals``."""

    time: int
    """The moment of the last event."""
    rank: int = -1
    """Its place among the events of that moment."""
    tick: int = 0
    """Up to here interest has accrued."""
    notional: int = 0
    rate: int = 0
    base: int = 0
    """What interest accrues on, where that is not the notional."""
    accrued: int = 0
    """Interest that is not paid yet."""
    rest: int = 0
    """What is left of it below the last digit, times ``Contract.per_year``."""
    accrued2: int = 0
    """Interest of a second leg. In a loan: principal that the lender failed to pay out, and is not paid back."""
    fees: int = 0
    """Fees that are not paid yet."""
    redemption: int = 0
    """What the next redemption pays."""
    notional_factor: int = ONE
    interest_factor: int = ONE
    exercised: int = 0
    """When a right was exercised; 0 if it was not."""
    exercise_amount: int = 0
    legs: tuple[State, ...] = ()

    def copy(self) -> State:
        """A state of its own, which can go on without this one."""
        return replace(self, legs=tuple(leg.copy() for leg in self.legs))

    def encode(self) -> bytes:
        """The canonical bytes: some 60 for a bond."""
        return encode(self._values())

    def _values(self) -> tuple[object, ...]:
        numbers: list[int] = [getattr(self, name) for name in _NUMBERS]
        return (*(_bytes_of(number) for number in numbers), tuple(leg._values() for leg in self.legs))

    @classmethod
    def decode(cls, data: bytes) -> State:
        """The state of canonical bytes. PeerFault for all others."""
        values = decode(data, limit_bytes=16_384, what="state of a contract")
        try:
            state = _state_of(values)
        except (TypeError, ValueError):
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
    """What happened, from the side of whoever asks: ``payoff`` comes in if it is positive."""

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
    """One thing on the agenda."""

    time: int
    rank: int
    type: str
    """Empty for what only changes the state, and is told to nobody."""
    do: Do
    tick: int
    """Up to here interest runs."""
    agreed: int
    """The moment that the terms name. Holidays and periods of notice may put ``time`` elsewhere."""
    value: Any
    """What the terms say of this one alone, such as its amount."""
    currency: str


Do: TypeAlias = Callable[["Contract", State, Due], int]
"""Does an event: changes the state, and returns what it pays to the side that lends."""

Select: TypeAlias = Callable[[list[Due]], list[Due]]
"""Rearranges an agenda that has all events of the terms, also those up to the status date (``progress.py``)."""


class Planned(NamedTuple):
    """Moments at which the same thing happens. None is a moment that was not agreed, and so never comes."""

    do: Do
    moments: Iterable[int | None]
    value: Any = 0
    after: Cycle | None = None
    """It happens so long after each moment."""
    currency: str = ""
    is_moved: bool = True
    """Whether a holiday puts it on another day."""


def accrue(contract: Contract, state: State, tick: int) -> None:
    """Runs interest and fees up to a tick."""
    elapsed = tick - state.tick
    base = state.base if contract.has_base else state.notional
    interest, state.rest = divmod(state.rate * elapsed * base + state.rest, contract.per_year)
    state.accrued += interest
    if contract.fee_rate:
        state.fees += state.notional * contract.fee_rate * elapsed // contract.per_year
    state.tick = tick


def analysis(contract: Contract, state: State, due: Due) -> int:
    """AD: somebody looks."""
    return 0


def stand_still(contract: Contract, state: State, tick: int) -> None:
    """For contracts on which no interest runs, as it does inside those they are built on."""


@dataclass(frozen=True, slots=True)
class Family:
    """What is special to contract types that are alike."""

    events: Mapping[Do, str]
    """What can happen, with its type in the standard, in the order in which it happens at the same moment."""
    schedule: Callable[[Contract], Iterator[Planned | Due]]
    beginning: Callable[[Contract, State], None]
    """Puts into a new state what there is on the status date."""
    parts: Callable[[Terms], tuple[Terms, ...]] = lambda terms: ()
    """The contracts that run inside."""
    accrue: Callable[[Contract, State, int], None] = accrue


class Contract:
    """A contract that can run: its terms, and what follows from them once and for all.

    ``until``: nothing that was agreed for a later moment is looked at; 0 for no such limit. ``is_open`` tells the
    business days, if ``terms.calendar`` is not one that everybody knows. ``contract_of`` makes one from terms.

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
        """Whether interest accrues on something else than the notional."""
        self._until = until
        self.is_open = is_open or CALENDARS.get(terms.calendar)
        """The business days; None if the calendar is unknown and no term needs it."""
        is_fixed_ahead = terms.fixingPeriod and terms.fixingPeriod.days and self.has(Gate.CONTRACT_TERMS_APPLY)
        anchor, cycle = terms.cycleAnchorDateOfInterestPayment, terms.cycleOfInterestPayment
        is_eom = terms.endOfMonthConvention == "EOM"
        if anchor and cycle and not is_eom and self.has(Gate.CONTRACT_ROLL_DAY):
            anchor = roll_date(anchor, cycle, terms.initialExchangeDate, terms.maturityDate)
        anchor = anchor or terms.initialExchangeDate or terms.statusDate
        clock = clock_of(terms.dayCountConvention, terms.maturityDate, anchor, cycle, end_of_month=is_eom)
        self.tick = clock.tick
        """The tick of the day count at a moment."""
        self.per_year = ONE * clock.per_year
        """What amount times rate times ticks is divided by."""
        if self.is_open is None and (terms.businessDayConvention != "NOS" or is_fixed_ahead):
            what = f"the calendar '{terms.calendar}' is not known here"
            hint = f"Known are {', '.join(CALENDARS)}, and those of a running ledger (--directory)"
            raise InvalidInput(what, why="calendar names it", hint=hint, code="bad_terms")
        if terms.dayCountConvention in BY_ACCRUAL_DATES:
            self.tick = clock_by_dates(terms.dayCountConvention, self._accrual_dates()).tick
        self.agenda = self._planned(self.is_open)
        if select is not None:
            self.agenda = select(self.agenda)
        if terms.terminationDate is not None:
            del self.agenda[self._first("TD", len(self.agenda)) + 1 :]
        self._bought = 0 if terms.purchaseDate is None else self._first("PRD", 0)

    def has(self, gate: Gate) -> bool:
        """Return whether the rules version of this contract has a difference."""
        return gate.applies(self.rules_version)

    @property
    def keeps_order(self) -> bool:
        """Whether events that a holiday moves keep their agreed order. On the ledger older contracts do too."""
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
        """The end of what is looked at, for contracts that have none of their own."""
        if not self._until:
            what = f"{self.terms.contractID or 'the contract'} has no end of its own"
            raise InvalidInput(what, hint="Say until when: 'to' in a file, --until for a command", code="no_end")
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
                else:  # dates that stand in the terms one by one are meant as they stand; interest is not
                    moved = opened(each, convention, is_open)
                    if is_bounded and first < each < (terms.maturityDate or each + 1):
                        moved = max(first, min(moved, terms.maturityDate or moved))
                    time, reckoned = each if each in named else moved, moved if convention[0] == "S" else each
                if time > status or (each > status and self.keeps_order):
                    agenda.append(new(Due, (time, rank, type_, do, tick(reckoned), each, value, currency)))
        if len(agenda) > _MOST_EVENTS:
            what = f"{len(agenda):,} events are more than {_MOST_EVENTS:,}"
            hint = "Agree on longer cycles or an earlier end, or look less far"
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
        """The state on the status date."""
        state = State(self.terms.statusDate, tick=self.tick(self.terms.statusDate))
        self.family.beginning(self, state)
        return state

    def project(self, state: State | None = None) -> list[Event]:
        """All events that are still to come behind a state, as far as can be seen; from the status date on if none is
        given."""
        first = 0 if state is None else bisect_right(self.agenda, (state.time, state.rank), key=_PLACE)
        events = self._run(self.beginning() if state is None else state.copy(), self.agenda[first:])
        return [event for event in islice(events, max(0, self._bought - first), None) if event.type]

    def next(self, state: State) -> tuple[Event, State] | None:
        """The first event behind a state, and the state behind that event. None if nothing more is due."""
        state = state.copy()
        first = bisect_right(self.agenda, (state.time, state.rank), key=_PLACE)
        for place, event in enumerate(self._run(state, self.agenda[first:]), start=first):
            if event.type and place >= self._bought:
                state.time, state.rank = self.agenda[place][:2]
                return event, state
        return None

    def due_after(self, state: State) -> int | None:
        """The moment of what comes first behind a state; None if nothing more is due. Asks for no price or rate."""
        first = bisect_right(self.agenda, (state.time, state.rank), key=_PLACE)
        return self.agenda[first].time if first < len(self.agenda) else None

    def step(self, state: State) -> tuple[list[Event], State]:
        """All that happens at the first moment behind a state at which something is due, and the state behind that."""
        state = state.copy()
        first = bisect_right(self.agenda, (state.time, state.rank), key=_PLACE)
        dues = self.agenda[first : bisect_right(self.agenda, self.agenda[first].time, key=itemgetter(0))]
        events = [*self._run(state, dues)]
        state.time, state.rank = dues[-1][:2]
        return [event for place, event in enumerate(events, first) if event.type and place >= self._bought], state

    def do(self, state: State, due: Due) -> Event:
        """Lets one thing on the agenda happen to a state."""
        return next(self._run(state, (due,)))

    def advance(self, state: State, moment: int) -> None:
        """Lets all happen to a state that is due up to a moment, and runs interest up to it."""
        first = bisect_right(self.agenda, (state.time, state.rank), key=_PLACE)
        for due in self.agenda[first : bisect_right(self.agenda, moment, key=itemgetter(0))]:
            self.do(state, due)
            state.time, state.rank = due[:2]
        self.family.accrue(self, state, self.tick(moment))

    def _run(self, state: State, dues: Iterable[Due]) -> Iterator[Event]:
        """Lets one thing after the other happen to a state. Projections spend their time here."""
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
            notional, accrued = state.notional, state.accrued
            if sign < 0:
                payoff, notional, accrued = -payoff, -notional, -accrued
            yield new(
                Event,
                (time, type_, payoff, currency, notional, state.rate, accrued, state.exercised, state.exercise_amount),
            )


def _in_agreed_order(agenda: list[Due]) -> list[Due]:
    """Return a sorted agenda with the events of each time in the order of their agreed moments, and only then by type.

    No event passes a purchase or a termination: the payments of that day belong to the seller.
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
"""Of something on an agenda: its time, and its rank among what happens then."""
