"""Ends record dates at the start of a block: all together, or one at a time after a fault.

The holders of record are then fixed, whatever moves later. A record date uses a timer (``RecordDay``) instead of a
scheduled task, because a transaction could run before a task. From rules version 6 on, it ends only in the order of
``event_order.py``, and a serviced bond whose task is late also has a timer (``bonds.py``).

Any number of record dates may end at once. From rules version 5 on, each block does a bounded part of this work. While
a record date is overdue, a block runs no scheduled tasks, and defers its transactions with ``block_full``. No new work
can arise meanwhile, so the pause is finite.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import takewhile
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset, Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.certificates import GrantOfClass
from p2pledger.market.conditions.corporate_actions import (
    ActionOf,
    ActionRow,
    ActionStatus,
    RecordDay,
    Resumed,
    VoteRecord,
    is_record_date_overdue,
    open_actions_of,
    payment_for,
    put_action,
    redeeming_action,
    require_action,
    set_claim_days,
    sweep_bids_after_coupon,
)
from p2pledger.market.conditions.exemptions import set_blocking_flag
from p2pledger.market.conditions.instruments import circulating, is_mirror
from p2pledger.market.conditions.late_seizures import record_former_holders, seizures_in
from p2pledger.market.conditions.omnibus import is_being_seized
from p2pledger.market.conditions.parties import same_party
from p2pledger.market.conditions.reorganisations import Closure, closed_before
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    put_reorganisation,
    require_reorganisation,
)
from p2pledger.market.features.corporate_actions.reorganisation_rules import involved_in, securities_of
from p2pledger.market.features.orders.shares import finish_seizures
from p2pledger.market.holdings.due import DueItem, DueKind, schedule, unschedule
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.holdings.stop import CURE_MS, is_hit
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
lazy from p2pledger.market.features.corporate_actions.bonds import is_bond_timer, service_late_bond
lazy from p2pledger.market.features.corporate_actions.event_order import (
    earlier_events,
    has_timer,
    is_held,
    put_closure,
    release,
    release_if_free,
    securities_in,
    timer_key,
    update_closure,
)
lazy from p2pledger.market.features.corporate_actions.own_units import exclude_own_units
lazy from p2pledger.market.features.netting.closing import finish_pay_outs, pay_out_before_record_dates
lazy from p2pledger.market.features.netting.reorganisation import is_in_cycle

MAX_STEPS: Final = 1_024
"""The limit on steps that one block takes when record dates end.

It applies separately to netting pay-outs, to seizures and to corporate actions.
"""
type _PutOff = Callable[[Books, BlockContext, bytes, ActionRow], bool]


def end_record_dates(books: Books, block: BlockContext) -> int:
    """End the record dates that have passed, after the netting pay-outs and seizures that began before them.

    Return the cost: for each record date, the number of its asset's open actions.
    """
    if books.is_empty(RecordDay.table):  # Every block comes here, and one scan is cheaper than three.
        return 0
    if not block.has(Gate.PAGED_RECORD_DATES):
        pay_out_before_record_dates(books, block)
    elif is_record_date_overdue(books, block) and not _finish_movements(books, block):
        return 0
    return end_passed_record_dates(books, block, MAX_STEPS if block.has(Gate.PAGED_RECORD_DATES) else U64_MAX, _put_off)


def end_passed_record_dates(
    books: Books, block: BlockContext, budget: int = U64_MAX, put_off: _PutOff | None = None
) -> int:
    """Process the expired timers until ``budget`` is spent, and return the cost.

    Before rules version 6, ``put_off`` may postpone a reorganisation's record date instead, and returns whether it did.
    """
    if block.has(Gate.UNFUNDED_INCOME_IS_OWED) and books.row(Resumed, Resumed.key()) is None:
        if any(books.rows(ActionOf)):
            books.put(Resumed, Resumed.key(), Resumed())
            schedule(books, block.time_ms + 1, DueKind.RESUME_ACTIONS, bytes(32))
    spent = 0
    if block.has(Gate.EVENTS_IN_DATE_ORDER):
        while spent < budget and (key := next(_passed_timers(books, block), None)):  # A bond may add timers.
            spent += _serve_timer(books, block, key)
        return spent
    for key in _passed_timers(books, block):
        if spent >= budget:
            break
        spent += _end(books, block, key[9:41], require_action(books, key[9:41], or_for_vote=True), put_off)
    return spent


def _finish_movements(books: Books, block: BlockContext) -> bool:
    return finish_pay_outs(books, block, MAX_STEPS) and finish_seizures(books, block, MAX_STEPS)


def _passed_timers(books: Books, block: BlockContext) -> Iterator[bytes]:
    timers = (key for key, _ in books.rows(RecordDay))
    return takewhile(lambda key: int.from_bytes(key[1:9], "big") <= block.time_ms, timers)


def _serve_timer(books: Books, block: BlockContext, key: bytes) -> int:
    """Process the timer of a bond or a record date, and return the cost.

    If an earlier event of the same securities also has a timer, process that event instead.
    """
    identifier = key[9:41]
    if is_bond_timer(identifier):
        books.put(RecordDay, key, None)
        return service_late_bond(books, block, identifier)
    event = identifier, require_action(books, identifier, or_for_vote=True)
    while earlier := next((each for each in earlier_events(books, *event) if has_timer(books, *each)), None):
        event = earlier
    return _end(books, block, *event)


def _end(books: Books, block: BlockContext, identifier: bytes, row: ActionRow, put_off: _PutOff | None = None) -> int:
    """End one record date, or make it wait for earlier events. Return the cost."""
    asset, is_reorganisation = row.terms.asset, row.terms.kind is ActionKind.REORGANISATION
    books.put(RecordDay, timer_key(row.record_ms, identifier), None)
    if row.is_for_vote:
        return _record_for_vote(books, block, identifier, row)
    cost = len(open_actions_of(books, asset))
    if block.has(Gate.EVENTS_IN_DATE_ORDER):
        if not is_held(books, identifier, row):
            cost += _take_effect(books, block, identifier, row)
            if row.terms.kind is ActionKind.RIGHTS:  # It may have waited for an event of the rights (``is_held``).
                release(books, block, asset)
            release_if_free(books, block, asset)  # A vote's record in a further register has no timer of its own.
        update_closure(books, block, asset)
        return cost + is_reorganisation + len(seizures_in(books, asset))
    if closed_before(books, [asset], U64_MAX if is_reorganisation else row.record_ms):
        return cost  # This date concerns the new units, so the reorganisation ends it afterwards.
    if is_reorganisation and put_off and put_off(books, block, identifier, row):
        return cost + 1
    _take_effect(books, block, identifier, row)
    return cost


def _take_effect(books: Books, block: BlockContext, identifier: bytes, row: ActionRow) -> int:
    asset, cost = row.terms.asset, 0
    if row.terms.kind is ActionKind.REORGANISATION:
        put_action(books, identifier, replace(row, status=ActionStatus.RECORDED))
        put_closure(books, asset, Closure(identifier, row.record_ms))
        schedule(books, row.record_ms, DueKind.REORGANISE, identifier)
    elif row.terms.kind is ActionKind.REDEMPTION:
        due = payment_for(row.terms, circulating(books, asset))
        put_action(books, identifier, replace(row, status=ActionStatus.RECORDED, due=due))
        set_blocking_flag(books, block, asset, AssetFlag.MATURED, True)
        if not books.is_empty(Table.ORDER_BOOKS):
            schedule(books, block.time_ms, DueKind.DELIST_BOOKS, asset.ljust(32, b"\0"))
        schedule(books, row.pay_ms, DueKind.PAY_HOLDERS, identifier)
    else:
        row, cost = exclude_own_units(books, block, identifier, row)
        row = record_former_holders(books, identifier, replace(row, status=ActionStatus.RECORDING))
        put_action(books, identifier, row)
        set_asset_flag(books, asset, AssetFlag.RECORDED, True)
        set_claim_days(books, asset)
        sweep_bids_after_coupon(books, block, row)
        if block.has(Gate.PAGED_RECORD_DATES):  # If this date was parked, the task may have run in vain.
            schedule(books, row.record_ms, DueKind.RECORD_HOLDERS, identifier)
    return cost


def _record_for_vote(books: Books, block: BlockContext, identifier: bytes, row: ActionRow) -> int:
    """Begin to record a share class's voters in every register to which its units can have crossed. Return the cost.

    In a register where the record date must wait for an earlier event, recording begins with a second call after that
    event. No units enter or leave that register meanwhile.
    """
    home, registers = row.terms.asset, dict(books.rows(Asset, row.terms.asset[:12]))
    is_resumed = books.row(VoteRecord, VoteRecord.key(home, identifier)) is not None
    is_ordered = block.has(Gate.EVENTS_IN_DATE_ORDER)
    for asset, other in registers.items():
        is_same = (other.kind, other.decimals) == (registers[home].kind, registers[home].decimals)
        is_same = is_same and same_party(books, other.issuer, row.terms.by) and not is_mirror(books, asset)
        if asset != home and (is_resumed or not is_same):
            continue
        record, each = identifier[:16] + asset, replace(row, terms=replace(row.terms, asset=asset, money=asset))
        books.put(VoteRecord, VoteRecord.key(asset, record), VoteRecord())
        waits = is_held(books, record, each) if is_ordered else closed_before(books, [asset], row.record_ms)
        if not waits and is_ordered and redeeming_action(books, asset):  # Only encumbered units are left to be paid.
            each = replace(each, status=ActionStatus.RECORDED)
            unschedule(books, row.record_ms, DueKind.RECORD_HOLDERS, record)
            schedule(books, row.record_ms, DueKind.COUNT_VOTERS, record)
        elif not waits:
            each = record_former_holders(books, record, replace(each, status=ActionStatus.RECORDING))
            set_asset_flag(books, asset, AssetFlag.RECORDED, True)
            schedule(books, row.record_ms, DueKind.RECORD_HOLDERS, record)
        put_action(books, record, each)
        if is_ordered:
            release_if_free(books, block, asset)
            update_closure(books, block, asset)
    return len(registers) + sum(len(seizures_in(books, asset)) for asset in registers)


def _put_off(books: Books, block: BlockContext, identifier: bytes, action: ActionRow) -> bool:
    """Postpone a reorganisation's record date if it falls in a market-wide stop and holders have to act.

    Return whether it was postponed. Only rules version 5 does this. The date is not postponed if another action
    involves the same securities. Holders can still act then, because elections remain open during a stop.
    """
    if not is_hit(books, action.record_ms):
        return False
    row = require_reorganisation(books, identifier)
    terms = row.terms
    if not terms.is_elective and not any(books.rows(GrantOfClass, GrantOfClass.prefix(terms.asset))):
        return False
    if any(involved_in(books, asset) != [identifier] for asset in securities_of(books, terms)):
        return False
    calendar = require_calendar(books, terms.calendar)
    day = calendar.day_of(block.time_ms + CURE_MS)
    record_ms, summary = calendar.time_ms(day + 1, 0), replace(action.terms, record_day=day, payment_day=day)
    put_action(
        books, identifier, replace(action, terms=summary, record_ms=record_ms, pay_ms=record_ms, ex_ms=record_ms)
    )
    put_reorganisation(books, replace(row, terms=replace(terms, record_day=day)))
    books.put(RecordDay, timer_key(record_ms, identifier), RecordDay())
    unschedule(books, action.record_ms, DueKind.REORGANISE, identifier)
    schedule(books, record_ms, DueKind.REORGANISE, identifier)
    return True


def detach_record_dates(books: Books, block: BlockContext) -> list[DueItem]:
    """Delete the expired timers, and return a scheduled task for each record date. A bond already has its task."""
    keys = list(_passed_timers(books, block))
    for key in keys:
        books.put(RecordDay, key, None)
    dates = (key for key in keys if not is_bond_timer(key[9:41]))
    return [DueItem(int.from_bytes(key[1:9], "big"), DueKind.RECORD_DATE, key[9:41]) for key in dates]


def end_record_date(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: ends one detached record date. The holders at this moment are the holders of record."""
    row = require_action(books, reference, or_for_vote=True)
    if row.status is not ActionStatus.ANNOUNCED:
        return 1
    asset = row.terms.asset
    if not block.has(Gate.EVENTS_IN_DATE_ORDER):
        books.put(RecordDay, timer_key(row.record_ms, reference), RecordDay())
        end_record_dates(books, block)
        schedule(books, row.record_ms, DueKind.RECORD_HOLDERS, reference)
        return 1
    # The fault may lie in the pay-out of other securities.
    if not (is_in_cycle(books, asset) or is_being_seized(books, [asset])) or _finish_movements(books, block):
        _end(books, block, reference, row)
    for each in securities_in(books, reference, row):
        release(books, block, each)
    return 1


def hold_parked(books: Books, block: BlockContext, reference: bytes) -> None:
    """Close the register of a record date that has been parked, so that a retry finds the holders of record."""
    row = require_action(books, reference, or_for_vote=True)
    books.put(RecordDay, timer_key(row.record_ms, reference), None)
    update_closure(books, block, row.terms.asset)
