"""Validates contract terms before signing, and evaluates them with the ledger's calendars and publishers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import NO_CALENDAR, CalendarRow, require_calendar
from p2pledger.market.conditions.needed import Need, needed
from p2pledger.market.conditions.published import ASSET_NAME, PricingDays, Published
from p2pledger.market.conditions.quotes import ConvertedPrices
from p2pledger.market.conditions.restrictions import require_unrestricted
from p2pledger.market.contracts.applicability import idle_terms
from p2pledger.market.contracts.day_counts import BY_ACCRUAL_DATES
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import DAY, MONTHS, Cycle, later
from p2pledger.market.contracts.observed import Observed, Unplanned
from p2pledger.market.contracts.progress import progress_of, resume
from p2pledger.market.contracts.running import Contract, Event, Select, State
from p2pledger.market.contracts.schedules import CALENDARS, business_days_before
from p2pledger.market.contracts.terms import KINDS, Terms
from p2pledger.market.contracts.types import contract_of, lost_events
from p2pledger.market.features.calendars.rows import former_calendar
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ServiceBond
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import day_text

FAULTS: Final = (InvalidInput, PeerFault, ArithmeticError, LookupError, TypeError, ValueError)
"""The errors that evaluating a user's terms, or a bug, can raise. Scheduled tasks catch ``faults_of_terms`` instead."""
RETRY_MS: Final = 3_600_000
"""The interval between attempts to make a payment or to read a missing price."""
LOANS: Final = frozenset({"PAM", "LAM", "NAM", "ANN", "LAX", "CLM"})
_COST: Final = 8
"""The base cost of a contract's task, counted in settled legs. Each run computes the contract's schedule again."""
_EVENTS_OF_COST: Final = 16
"""The number of events in a contract's schedule that add the cost of one settled leg to its task."""
_MAX_EVENTS: Final = 1_000
_MAX_REOPENED_DAYS: Final = 10
"""The limit on consecutive days that are assumed to be former holidays when an old schedule is reconstructed.

See ``_as_executed``.
"""


_MAX_MOVED_DAYS: Final = 31
"""The most days by which a rate fixing may move to an earlier date when holidays are added to its calendar.

Published values are retained that much longer.
"""


def calendar_of(books: Books, terms: Terms) -> CalendarRow:
    """Return the calendar that the terms name. The standard calendars ``NC`` and ``MF`` use UTC."""
    return NO_CALENDAR if terms.calendar in ("NC", "MF") else require_calendar(books, terms.calendar)


def named_assets(terms: Terms, without: str = "") -> list[bytes]:
    """Return the assets that terms name anywhere, as currencies or in the names of prices. They need not exist.

    ``without`` is a term that does not count.
    """
    written = [each for each in terms.written if each[0] != without]
    return [asset_id(name) for name in sorted(set(ASSET_NAME.findall(repr(written))))]


def recorded_rules(block: BlockContext) -> int:
    """Return the rules version to store in a new contract or bond; 0 before ``Gate.CONTRACTS_KEEP_THEIR_RULES``."""
    return block.rules_version if block.has(Gate.CONTRACTS_KEEP_THEIR_RULES) else 0


def running(
    books: Books,
    agreed: AgreeContract | ServiceBond,
    exercised: int = 0,
    last: int = 0,
    rules_version: int = 0,
    select: Select | None = None,
    closed_days: int = 0,
    *,
    is_former: bool = False,
    basis_ms: int = 0,
) -> Contract:
    """Build the ``Contract`` as the ledger executes it. Raise InvalidInput if that fails, or refuse
    ``unknown_calendar``.

    ``last`` is the time of the last executed event. That day counts as a business day, whatever the calendar says
    today, and the next ``closed_days`` days do not. With ``is_former``, use the calendar as rules version 4 left it.

    ``rules_version`` comes from the contract's row. A contract keeps it for life: its stored state is a position in
    that version's schedule, and both sides signed for those payments. 0 means the version that introduced contracts.
    """
    rules_version = rules_version or agreed.rules_version
    terms = Terms.decode(agreed.terms, rules_version)
    calendar = calendar_of(books, terms)
    events = (Unplanned(exercised, "XD"),) if exercised else ()
    source = ConvertedPrices if Gate.PRICES_HAVE_CURRENCIES.applies(rules_version) else Published
    reported = source(
        events=events,
        books=books,
        publishers=agreed.publishers,
        greatest_age=agreed.greatest_age,
        basis_ms=basis_ms,
        money=terms.currency,
    )
    if calendar is NO_CALENDAR:
        return contract_of(terms, reported, rules_version=rules_version, select=select)
    if is_former:
        calendar = former_calendar(books, calendar.name) or calendar
    last_day = last // DAY

    def is_open(day: int) -> bool:
        return day == last_day or (not last_day < day <= last_day + closed_days and calendar.is_business_day(day))

    return contract_of(terms, reported, 0, is_open, rules_version, select)


def resumed(
    books: Books,
    block: BlockContext,
    agreed: AgreeContract | ServiceBond,
    state: State,
    progress: bytes,
    rules_version: int,
    exercised: int = 0,
    basis_ms: int = 0,
) -> Contract:
    """Build the ``Contract`` for a stored state, with exactly the events still pending (``contracts/progress.py``)."""
    if not block.has(Gate.EVENTS_HAPPEN_ONCE):
        return running(books, agreed, exercised, state.time, rules_version)

    def build(select: Select | None) -> Contract:
        if select is not None:
            return running(books, agreed, exercised, state.time, rules_version, select, basis_ms=basis_ms)
        # The state is a position in this schedule. Only rows of version 4 record no rules version.
        schedule = partial(running, books, agreed, exercised, is_former=not rules_version, basis_ms=basis_ms)
        if state.rank == -1:  # As it was signed.
            return schedule(0, rules_version)
        return _as_executed(partial(schedule, state.time, rules_version, None), state)

    return resume(build, state, progress)


def _as_executed(build: Callable[[int], Contract], state: State) -> Contract:
    """Return the contract with the schedule that led to a state stored under rules version 4.

    ``build`` makes a contract from the argument ``closed_days`` of ``running``.

    If the state's last event does not match the schedule, a holiday that had moved it earlier may have been withdrawn
    under that version. Under SCMF and SCMP the state does not show in which direction an event was moved.
    """

    def explains(contract: Contract) -> bool:
        return any((due.time, due.rank, due.tick) == (state.time, state.rank, state.tick) for due in contract.agenda)

    today = build(0)
    if today.terms.businessDayConvention not in ("CSP", "CSMP", "CSMF", "SCP") or explains(today):
        return today
    return next(filter(explains, map(build, range(1, _MAX_REOPENED_DAYS + 1))), today)


def recorded_progress(contract: Contract, state: State) -> bytes:
    """Return the record of executed events to store in a contract or bond; empty under rules that store none."""
    return progress_of(contract, state) if contract.is_resumed else b""


def cost_of(contract: Contract | None) -> int:
    """Return the cost of one scheduled task of a contract. ``contract`` is None if its terms could not be evaluated."""
    return _COST + (0 if contract is None else len(contract.agenda) // _EVENTS_OF_COST)


def next_ms(books: Books, contract: Contract, state: State) -> int | None:
    """Return the block time at which the next event runs, or None.

    An event without a time of day runs at the calendar's settlement time. None runs on a closed day.
    """
    moment = contract.due_after(state)
    if moment is None:
        return None
    calendar = calendar_of(books, contract.terms)
    day, second = divmod(moment, DAY)
    day, _ = calendar.moved_on(day)
    if second in (0, DAY - 1):
        return calendar.settlement_ms(day)
    return calendar.time_ms(day, second // 60) + second % 60 * 1_000


def recorded_time(block: BlockContext, agreed: AgreeContract | ServiceBond) -> int:
    """Return the ``signed_ms`` to store in a contract or bond; 0 if no fixing depends on it."""
    return block.time_ms if agreed.publishers and block.has(Gate.FIXINGS_KEEP_THEIR_TIME) else 0


def fixing_source(contract: Contract, *, keeps_age: bool = False) -> Published:
    """Return the published values that a contract's events may use: those of their own day.

    A contract's greatest age serves its margin and close-outs. A bond has neither, so it ``keeps_age`` for its events.
    """
    published = contract.observed
    assert isinstance(published, Published), "the contract is on the ledger"
    if published.books is None or not contract.has(Gate.FIXINGS_WAIT_FOR_THEIR_DAY):
        return published
    calendar = calendar_of(published.books, contract.terms)
    is_open = CALENDARS["MF"] if calendar is NO_CALENDAR else calendar.is_business_day
    days = PricingDays(is_open, is_assumed=contract.terms.calendar == "NC")
    return replace(published, greatest_age=published.greatest_age if keeps_age else 0, pricing_days=days)


def fix_next[T](
    block: BlockContext,
    contract: Contract,
    state: State,
    signed_ms: int,
    step: Callable[[Contract, State], T],
    *,
    keeps_age: bool = False,
) -> T:
    """Apply ``step`` with the values as published when the next event was due, or at its first hourly retry with all.

    An event that was already past when a transaction brought it about is due just after that time, ``signed_ms``.
    """
    published = fixing_source(contract, keeps_age=keeps_age)
    if published.books is None or not published.publishers or not block.has(Gate.FIXINGS_KEEP_THEIR_TIME):
        return step(contract, state)
    due_ms = max(next_ms(published.books, contract, state) or 0, signed_ms + 1)

    def retry_ms(published_ms: int) -> int:
        return published_ms + RETRY_MS - (published_ms - due_ms) % RETRY_MS

    return published.fix(
        lambda fixed: step(contract.observing(fixed), state), due_ms, block.time_ms, retry_ms, block.rules_version
    )


def needs_of_terms(
    books: Books,
    block: BlockContext,
    agreed: AgreeContract | ServiceBond,
    encoded_state: bytes,
    progress: bytes,
    rules_version: int,
    exercised: int = 0,
) -> Iterator[Need]:
    """Yield, for each publisher of a running contract or bond, the first day whose values must be retained."""
    if not agreed.publishers:
        return
    state = State.decode(encoded_state)
    try:
        contract = resumed(books, block, agreed, state, progress, rules_version, exercised)
        day = _first_day(contract, state)
        if contract.terms.settlementCurrency:  # A close-out converts at the rate of the last event.
            day = min(day, state.time // DAY)
    except FAULTS:  # Its task is parked, and may yet be retried.
        day = 0
    yield from (Need(publisher, day - _MAX_MOVED_DAYS) for publisher in agreed.publishers)


def _first_day(contract: Contract, state: State) -> int:
    """Return the first day for which a pending event may read a value."""
    pending = [min(due.time, due.agreed) for due in contract.agenda if (due.time, due.rank) > (state.time, state.rank)]
    moment = min(pending, default=state.time)
    ahead = max(each.terms.fixingPeriod.days if each.terms.fixingPeriod else 0 for each in (contract, *contract.parts))
    is_open = contract.is_open or next((each.is_open for each in contract.parts if each.is_open), None)
    return (business_days_before(moment, ahead, is_open) if is_open else moment) // DAY


def unit_of(books: Books, asset: bytes) -> int:
    """Return an asset's smallest unit in the fixed-point scale of contracts."""
    decimals: int = require_asset(books, asset).decimals
    return ONE // int(10**decimals)


def end_of(moment: int, period: Cycle | None) -> int:
    """Return the end of a period that begins at a moment, capped at the last supported date."""
    try:
        return later(moment, period) if period else moment
    except InvalidInput:
        return MONTHS[-1] * DAY


def faults_of_terms(block: BlockContext) -> tuple[type[Exception], ...]:
    """Return the exception types which mean that accepted terms cannot be computed.

    Any other exception is a bug, and parks the task.
    """
    return (InvalidInput,) if block.has(Gate.FAULTS_END_NO_CONTRACT) else FAULTS


@contextmanager
def validating_terms() -> Iterator[None]:
    """Turn any error in evaluating terms inside this block into the refusal ``bad_contract``."""
    try:
        yield
    except Refused:
        raise
    except FAULTS as error:
        raise Refused(
            Reason.BAD_CONTRACT, error.what if isinstance(error, InvalidInput) else "terms that fit nothing"
        ) from None


def require_few_events(terms: Terms) -> None:
    """Refuse terms with too many events, before computing any: the sender has not paid for that work."""
    values = {name: value for name, value in terms.given.items() if name in KINDS}
    listed = {name: value if KINDS[name].is_list else (value,) for name, value in values.items()}
    moments = [moment for name, items in listed.items() if KINDS[name].name == "moment" for moment in items]
    cycles = [cycle for name, items in listed.items() if KINDS[name].name == "cycle" for cycle in items]
    if cycles and terms.maturityDate is None:
        raise Refused(Reason.BAD_CONTRACT, "maturityDate is missing")
    for cycle in cycles:
        count = (max(moments) - min(moments)) // (DAY * (cycle.days or 28 * cycle.months))
        if count > _MAX_EVENTS:
            raise Refused(Reason.BAD_CONTRACT, f"{count:,} events are more than {_MAX_EVENTS:,}")
    for each in terms.contractStructure:
        if each.terms is not None:
            require_few_events(each.terms)


@dataclass(frozen=True, slots=True)
class _Tried(Observed):
    """A stand-in for published values in a trial run. It returns 2 % for every value, and records the requests."""

    asked: list[str] = field(default_factory=list)
    moments_asked: list[int] = field(default_factory=list)

    def value(self, code: str, moment: int, term: str) -> int:
        self.asked.append(code)
        self.moments_asked.append(moment)
        return ONE // 50


def require_runs(books: Books, operation: AgreeContract | ServiceBond, contract: Contract) -> list[Event]:
    """Refuse a contract that cannot run to its end in a trial with stand-in prices and rates. Return its events."""
    if len(contract.agenda) > _MAX_EVENTS:
        raise Refused(Reason.BAD_CONTRACT, f"{len(contract.agenda):,} events are more than {_MAX_EVENTS:,}")
    reported = _Tried()
    calendar = calendar_of(books, contract.terms)
    tried = contract_of(
        contract.terms, reported, is_open=calendar.is_business_day, rules_version=contract.rules_version
    )
    # Receipts must be equal on all nodes, but the order of sets and Python's Unicode tables may differ.
    events = tried.project()
    for currency in sorted({event.currency for event in events}):
        if not currency.isascii():
            raise Refused(Reason.BAD_CONTRACT, "a currency is no asset such as CNY@ICBC")
        require_asset(books, asset_id(currency))
        require_unrestricted(books, asset_id(currency), "contract")
    if reported.asked and not operation.publishers:
        raise Refused(Reason.BAD_CONTRACT, f"it names no publisher of {reported.asked[0]}")
    if (limit_day := needed(books).limit_day) and any(moment // DAY < limit_day for moment in reported.moments_asked):
        raise Refused(Reason.BAD_CONTRACT, f"statusDate: values before {day_text(limit_day)} may have retired")
    if contract.has(Gate.CONTRACT_TERMS_APPLY):
        _require_applied(contract)
    if contract.has(Gate.EVENTS_HAPPEN_ONCE):
        _require_complete(running(books, operation, rules_version=contract.rules_version, select=list))
    if contract.has(Gate.CONTRACT_AMOUNTS_FIT):
        _require_payable(books, events)
    return events


def _require_applied(contract: Contract) -> None:
    """Refuse the terms that a projection accepts, but that would have no effect on the ledger."""
    terms = contract.terms
    for idle in idle_terms(terms, terms.given):
        raise Refused(Reason.BAD_CONTRACT, f"{idle.name} {idle.why}")
    if terms.prepaymentEffect != "N":
        raise Refused(Reason.BAD_CONTRACT, "prepaymentEffect: the ledger takes no prepayments")
    # These day counts add up all past periods, so a later change of past holidays would alter the running coupon.
    is_adjusted = terms.businessDayConvention.startswith("SC") and contract.is_open not in CALENDARS.values()
    if is_adjusted and terms.dayCountConvention in BY_ACCRUAL_DATES:
        raise Refused(Reason.BAD_CONTRACT, "businessDayConvention: 30/360 needs CS..., or calendar MF")
    for part in contract.parts:
        _require_applied(part)


def _require_complete(whole: Contract) -> None:
    """Refuse terms whose status date would drop a payment or a fixing."""
    for fault in lost_events(whole):
        raise Refused(Reason.BAD_CONTRACT, f"{fault.term} {fault.what}")
    for part in whole.parts:
        _require_complete(part)


def _require_payable(books: Books, events: list[Event]) -> None:
    """Refuse terms under which one event, or all events of one moment, pay more than an account can hold."""
    net: Counter[tuple[int, str]] = Counter()
    for event in events:
        net[event.time, event.currency] += event.payoff
    amounts = [(event.currency, event.payoff) for event in events]
    amounts += [(currency, total) for (_, currency), total in net.items()]
    limits = {currency: U64_MAX * unit_of(books, asset_id(currency)) for currency in sorted({each for _, each in net})}
    if any(abs(amount) > limits[currency] for currency, amount in amounts):
        raise Refused(Reason.BAD_CONTRACT, "a payment is above 2^64 - 1 smallest units")
