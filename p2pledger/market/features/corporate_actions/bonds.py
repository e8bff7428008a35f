"""Automatic bond servicing: the ledger announces each coupon and the redemption from the bond's terms.

The issuer and the depository sign the terms once, as an ACTUS loan (``p2pledger/market/contracts``) for ``per`` units.
Each payment becomes a corporate action (``servicing.py``) when the previous record date has ended, so holders see the
next one. The ledger debits the issuer's account on the payment date.

An amortising bond keeps its units: each instalment is an action of the kind AMORTISATION, later coupons accrue on the
remaining principal, and the redemption pays the rest.

A floating rate is fixed on its reset date, from the publishers named in the terms. Until one publishes, the bond waits
and they have a task. If a record date passes meanwhile, the payment goes to the holders on the announcement date: the
earlier register is no longer known.

A stop, an outage or a backlog may delay a bond's task. From rules version 6 on, a timer among the record dates is
therefore set for the end of the task's day: no payment that it announces has an earlier record date. If the timer is
reached, the task runs at once, as of its own time, so the payments keep their dates.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from fractions import Fraction
from types import MappingProxyType
from typing import Annotated, Any, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    RecordDay,
    open_actions_of,
    require_action,
)
from p2pledger.market.conditions.reorganisations import converting_assets
from p2pledger.market.contracts.checks import effective_terms
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.running import Contract, Event, State
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.terms import (
    RETRY_MS,
    calendar_of,
    cost_of,
    faults_of_terms,
    fix_next,
    next_ms,
    recorded_progress,
    recorded_rules,
    recorded_time,
    require_few_events,
    require_runs,
    resumed,
    running,
    unit_of,
    validating_terms,
)
from p2pledger.market.features.corporate_actions import servicing
from p2pledger.market.features.corporate_actions.event_order import timer_key
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account, require_amount, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, Rounding, ServiceBond
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation, since
from p2pledger.primitives.text.dates import DAY_MS

_PAYMENTS: Final = {"IP": ActionKind.INTEREST, "PR": ActionKind.AMORTISATION, "MD": ActionKind.REDEMPTION}
_TYPES: Final = ("PAM", "LAM", "NAM", "ANN", "LAX")
FIXINGS: Final = frozenset({"RR", "SC"})
"""The events that read a published value, and so cannot be processed before their own day."""
_NOT_OF_BONDS: Final = ("feeRate", "purchaseDate", "terminationDate", "settlementCurrency")
_NO_PENALTY: Final = ("delinquencyPeriod", "delinquencyRate")
STALLED: Final = "its next payment cannot be calculated, or is too large"
"""The value of ``BondRow.untold`` for a bond that waits for new terms."""
_FINEST: Final = 10**9
"""The limit on the denominator of a bond's payment for ``per`` units."""


@dataclass(frozen=True, slots=True)
class BondRow(PartRow):
    """A serviced bond, keyed by asset: its terms, the state after the last processed event, and the time of its next
    task (0 for none). ``announced`` counts its corporate actions. ``untold`` names the published value that it waits
    for.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 8

    terms: ServiceBond
    state: bytes
    announced: int = 0
    next_ms: int = 0
    untold: str = ""
    rules_version: Annotated[int, since(5)] = 0
    """The rules version under which the bond's current terms were signed (``contracts/terms.py``)."""
    progress: Annotated[bytes, since(5)] = b""
    """Together with ``state``, records which events have happened (``contracts/progress.py``)."""
    timer_ms: Annotated[int, since(6)] = 0
    """The time of the bond's timer: the end of the day of ``next_ms``."""
    divisor: Annotated[int, since(6)] = 0
    """The divisor that uneven splits have introduced: the terms apply to ``per / divisor`` units.

    It is 0 if there is none.
    """
    signed_ms: Annotated[int, since(7)] = 0
    """The time at which the terms were signed, before which no fixing is due."""


class ServiceBondRule:
    """Sets or replaces the terms by which the ledger pays a bond's coupons and redeems it.

    who may     an account of the issuer's party, with the asset's depository
    signed by   by, then the asset's depository
    needs       a security that has not matured; terms of a PAM (from version 5 on also LAM, NAM, ANN or LAX) in money
                of the ledger, without fees, purchase or termination, with at most 1,000 events; a publisher, if the
                rate floats; a first record date that has not ended
    changes     the bond's terms; actions announced under earlier terms are withdrawn, unless their record date has
                ended
    refuses     (unknown_register), not_permitted, unknown_asset, zero_amount, unknown_account, bad_action,
                unknown_calendar, wrong_money, bad_contract (naming the invalid term)
    """

    def must_sign(self, books: Books, operation: ServiceBond) -> Iterator[bytes]:
        yield from servicing.issuer_and_keeper(books, operation)

    def execute(self, books: Books, operation: ServiceBond, block: BlockContext) -> None:
        asset = operation.asset
        permissions.require(books, block, operation.by, operation.code, asset=asset)
        servicing.require_issuer(books, operation)
        require_amount(operation.per)
        for publisher in operation.publishers:
            require_account(books, publisher)
        servicing.require_redeemable(books, asset)
        with validating_terms():
            first = _require_sound(books, operation, block).beginning()
            state = first.encode()
            progress = recorded_progress(resumed(books, block, operation, first, b"", block.rules_version), first)
        servicing.withdraw_drawn(books, block, asset, operation.code)
        before = books.row(BondRow, BondRow.key(asset)) or BondRow(operation, state)
        before = replace(before, divisor=0, signed_ms=recorded_time(block, operation))
        _wake(
            books,
            block,
            replace(
                before, terms=operation, state=state, untold="", rules_version=recorded_rules(block), progress=progress
            ),
            block.time_ms,
        )


def _require_sound(books: Books, operation: ServiceBond, block: BlockContext) -> Contract:
    terms = effective_terms(Terms.decode(operation.terms, block.rules_version), block.rules_version)
    if terms.contractType != "PAM" and not block.has(Gate.AMORTISING_BONDS):
        raise Refused(Reason.BAD_CONTRACT, f"a bond is a PAM, and no {terms.contractType}")
    if terms.contractType not in _TYPES:
        raise Refused(Reason.BAD_CONTRACT, f"a bond is one of {', '.join(_TYPES)}")
    if terms.contractType == "LAX" and "INC" in terms.arrayIncreaseDecrease:
        raise Refused(Reason.BAD_CONTRACT, "arrayIncreaseDecrease: holders of a bond pay nothing in")
    for name in _NOT_OF_BONDS + (_NO_PENALTY if block.has(Gate.CONTRACT_TERMS_APPLY) else ()):
        if getattr(terms, name):
            raise Refused(Reason.BAD_CONTRACT, f"a bond has no {name}")
    require_few_events(terms)
    contract = running(books, operation, rules_version=block.rules_version)
    first = next((due.time for due in contract.agenda if due.type in _PAYMENTS), None)
    if first is None:
        raise Refused(Reason.BAD_CONTRACT, "nothing is due")
    require_runs(books, operation, contract)
    if require_asset(books, asset_id(terms.currency)).kind is not AssetKind.MONEY:
        raise Refused(Reason.WRONG_MONEY)
    calendar = calendar_of(books, terms)
    # Under earlier terms the same payment may have had an earlier record date.
    is_recorded = any(
        each.is_drawn and each.status is not ActionStatus.ANNOUNCED and each.terms.payment_day >= first // DAY
        for each in _open_actions(books, operation.asset)
    )
    if is_recorded or _record_day(calendar, operation, first // DAY) < calendar.day_of(block.time_ms):
        raise Refused(Reason.BAD_CONTRACT, "statusDate: the first record day has ended")
    return contract


def _open_actions(books: Books, asset: bytes) -> list[ActionRow]:
    return [require_action(books, identifier) for identifier in open_actions_of(books, asset)]


def _record_day(calendar: CalendarRow, terms: ServiceBond, day: int) -> int:
    for _ in range(terms.record_days):
        day -= 1
        while not calendar.is_business_day(day):
            day -= 1
    return day


def _wake(books: Books, block: BlockContext, row: BondRow, time_ms: int) -> None:
    """Write a bond's row, and reschedule its task for this time; 0 for never."""
    reference = row.terms.asset + bytes(16)
    unschedule(books, row.next_ms, DueKind.BOND, reference)
    if time_ms:
        schedule(books, time_ms, DueKind.BOND, reference)
    if row.timer_ms:
        books.put(RecordDay, timer_key(row.timer_ms, reference), None)
    timer_ms = 0
    if time_ms and block.has(Gate.EVENTS_IN_DATE_ORDER):
        calendar = calendar_of(books, Terms.decode(row.terms.terms, row.rules_version or row.terms.rules_version))
        timer_ms = calendar.time_ms(calendar.day_of(time_ms) + 1, 0)
    books.put(BondRow, BondRow.key(row.terms.asset), replace(row, next_ms=time_ms, timer_ms=timer_ms))
    set_timer(books, row.terms.asset)


def set_timer(books: Books, asset: bytes) -> None:
    """Write the timer of a serviced bond, if it has one."""
    if (row := books.row(BondRow, BondRow.key(asset))) is not None and row.timer_ms:
        books.put(RecordDay, timer_key(row.timer_ms, asset + bytes(16)), RecordDay())


def is_bond_timer(identifier: bytes) -> bool:
    return not any(identifier[16:])


def service_late_bond(books: Books, block: BlockContext, reference: bytes) -> int:
    """Run a bond's overdue task because its timer was reached.

    Do nothing while a reorganisation converts the bond: the timer is set again when the register reopens.
    """
    return 1 if reference[:16] in converting_assets(books) else service_bond(books, block, reference, is_late=True)


def service_bond(books: Books, block: BlockContext, reference: bytes, *, is_late: bool = False) -> int:
    """Scheduled task: fixes a bond's next rate, or announces its next payment."""
    asset = reference[:16]
    row = books.row(BondRow, BondRow.key(asset))
    assert row is not None, "a bond is due that has no terms"
    as_of = replace(block, time_ms=row.next_ms) if is_late else block
    is_called = is_matured = bool(require_asset(books, asset).flags & AssetFlag.MATURED)
    calls = (each for each in _open_actions(books, asset) if each.terms.kind is ActionKind.REDEMPTION)
    if block.has(Gate.EVENTS_IN_DATE_ORDER) and (call := next(calls, None)) is not None:
        # Either the call or this task may be late. A merger may also have ended the bond before its call.
        is_called = call.record_ms <= as_of.time_ms or (is_matured and call.status is ActionStatus.ANNOUNCED)
    if is_called:
        _wake(books, block, row, 0 if is_matured else block.time_ms + RETRY_MS)  # A parked call can be withdrawn.
        return 1
    if not servicing.has_room(books, asset):
        _wake(books, block, row, block.time_ms + RETRY_MS)
        return 1
    contract, mark = None, books.savepoint()
    try:
        state = State.decode(row.state)
        contract = resumed(books, block, row.terms, state, row.progress, row.rules_version)
        row = replace(row, progress=recorded_progress(contract, state))
        _go_on(books, as_of, replace(row, untold=""), contract)
    except faults_of_terms(block) as error:
        books.roll_back_to(mark)
        if isinstance(error, InvalidInput) and error.code == "not_observed":
            _wake(books, block, replace(row, untold=error.what), block.time_ms + RETRY_MS)
        # The trial run succeeded when the terms were signed, but with other values and another calendar.
        elif block.has(Gate.CONTRACT_AMOUNTS_FIT):
            _wake(books, block, replace(row, untold=STALLED), block.time_ms + DAY_MS)
        else:
            _wake(books, block, row, 0)
    return cost_of(contract)


def _go_on(books: Books, block: BlockContext, row: BondRow, contract: Contract) -> None:
    """Process the bond's next event if it is due, and schedule the task again."""
    state, calendar = State.decode(row.state), calendar_of(books, contract.terms)
    ahead = [due for due in contract.agenda if (due.time, due.rank) > (state.time, state.rank) and due.type]
    if not ahead:
        _wake(books, block, row, 0)
        return
    if ahead[0].type in FIXINGS:
        from_ms = next_ms(books, contract, state) or 0
    elif ahead[0].time > state.time and row.announced:
        from_ms = calendar.time_ms(_record_day(calendar, row.terms, state.time // DAY) + 1, 0)
    else:
        from_ms = 0
    if ahead[0].type == "MD" and any(
        each.terms.kind is ActionKind.REDEMPTION for each in _open_actions(books, row.terms.asset)
    ):
        # The bond is called. It waits, since the call can still be withdrawn.
        from_ms = max(from_ms, calendar.next_settlement_ms(0, block.time_ms + 1))
    if from_ms <= block.time_ms and (
        done := fix_next(block, contract, state, row.signed_ms, next_event, keeps_age=True)
    ):
        event, state, is_payment = done
        row = replace(row, state=state.encode(), progress=recorded_progress(contract, state))
        if is_payment:
            action = action_for(books, block, row, calendar, event)
            if books.row(ActionRow, ActionRow.key(action.terms.id)) is None:
                servicing.announce(books, action)
            row = replace(row, announced=row.announced + 1)
    _wake(books, block, row, max(from_ms, block.time_ms))


def next_event(contract: Contract, state: State) -> tuple[Event, State, bool] | None:
    """Return the next event as holders see it, the state after it, and whether it pays. None after the last event."""
    if (done := contract.next(state)) is None:
        return None
    principal, (event, state) = state.notional, done
    is_deferred = event.type == "PR" and state.notional > principal
    if is_deferred:  # The instalment does not cover the interest: that part joins the principal, and is not paid.
        state.accrued -= state.notional - principal
    is_payment = event.type in _PAYMENTS and not is_deferred
    return event._replace(payoff=max(0, contract.sign * event.payoff)), state, is_payment


def action_for(books: Books, block: BlockContext, row: BondRow, calendar: CalendarRow, event: Event) -> ActionRow:
    """Return the corporate action that pays an event."""
    terms, kind, money = row.terms, _PAYMENTS[event.type], asset_id(event.currency)
    # A payoff is cut after 18 decimals. The nearest small fraction restores the exact one: a third, times 3, is 1.
    exact = Fraction(event.payoff * (row.divisor or 1), unit_of(books, money))
    if exact > U64_MAX and block.has(Gate.CONTRACT_AMOUNTS_FIT):
        raise InvalidInput(STALLED, code="bad_contract")
    amount = exact.limit_denominator(max(1, min(_FINEST, U64_MAX // max(terms.per, int(exact) + 1))))
    record_day = max(_record_day(calendar, terms, event.time // DAY), calendar.day_of(block.time_ms))
    action = AnnounceAction(
        terms.by,
        hashlib.sha256(terms.asset + row.announced.to_bytes(8, "big")).digest()[:16],
        kind,
        terms.asset,
        terms.per * amount.denominator,
        money,
        min(amount.numerator, U64_MAX),
        record_day,
        calendar.business_day_from(max(event.time // DAY, record_day + 1)),
        calendar.name,
        Rounding.DOWN if kind is ActionKind.REDEMPTION else terms.rounding,
    )
    return replace(servicing.row_of(action, calendar), is_drawn=True)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType({ServiceBond: ServiceBondRule()})
