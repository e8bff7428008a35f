"""When a reorganisation may begin to convert a closed register, and how the register reopens."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Holding
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.certificates import GrantOfClass
from p2pledger.market.conditions.corporate_actions import (
    ActionStatus,
    RecordDay,
    open_actions_of,
    put_action,
    require_action,
    vote_records_of,
)
from p2pledger.market.conditions.exemptions import set_blocking_flag
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.late_seizures import CLOSED_RULE, forget_seizures, is_spun_off_by
from p2pledger.market.conditions.omnibus import Seizing, is_being_seized
from p2pledger.market.conditions.reorganisations import (
    Change,
    Closure,
    Conversion,
    Involved,
    conversion_of,
    conversions,
    followed_kind,
    note_reorganised,
    put_conversion,
)
from p2pledger.market.feature import Busy, Catalogue
from p2pledger.market.features.corporate_actions.bonds import set_timer
from p2pledger.market.features.corporate_actions.bonus_dates import end_ex_date
from p2pledger.market.features.corporate_actions.event_order import (
    is_being_paid,
    put_closure,
    release,
    release_if_free,
    timer_key,
)
from p2pledger.market.features.corporate_actions.record_dates import end_record_dates
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Reorganisation,
    Step,
    paid_assets,
    put_reorganisation,
    require_reorganisation,
)
from p2pledger.market.features.corporate_actions.reorganisation_rules import (
    involved_in,
    not_announced_for_later,
    securities_of,
)
from p2pledger.market.features.corporate_actions.reorganisation_steps import (
    Progress,
    funding_in,
    lapse,
    next_step,
    page_size,
)
from p2pledger.market.holdings.backlog import MIN_PAUSE_MS, pauses_since, start_backlog
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.due import DueItem, DueKind, Parked, resume_postponed, schedule, schedule_resumption
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.holdings.stop import CURE_MS, is_hit
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.validity import SHORT_LEAD_MS
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.reasons import Reason

_RESCALING: Final = ReorganisationKind.SPLIT, ReorganisationKind.STOCK_DIVIDEND
_RETRY_MS: Final = 1_000
_MAX_RETRY_MS: Final = 60_000
_MAX_WAITS: Final = 1_500
"""The number of attempts to start on a busy asset after which a reorganisation lapses, under rules version 5.

They take about a day.
"""
_MAX_PARKED: Final = 1_024
"""The limit on parked tasks that are read when looking for the tasks of running reorganisations."""
_RESUME_PAGE: Final = 1_024
_MAX_FROZEN: Final = 512
"""The most holdings that an asset may have for a freeze of all holders to be accepted after a reorganisation's commit
point.

Such a freeze must hold the outturns of each holding.
"""


def begin_conversion(catalogue: Catalogue, books: Books, block: BlockContext, row: Reorganisation) -> int:
    identifier, asset, is_ordered = row.terms.id, row.terms.asset, block.has(Gate.EVENTS_IN_DATE_ORDER)
    if is_ordered and (grace_end_ms := _decide_grace(books, block, row)) > block.time_ms:
        put_reorganisation(books, replace(row, waits=0))
        schedule(books, grace_end_ms, DueKind.REORGANISE, identifier)
        return 1
    if block.has(Gate.SPLITS_OUTWAIT_CALLS) and row.terms.kind in _RESCALING:
        # A call has no stamp, so one that was signed on the record date would otherwise count the new units.
        if (start_ms := require_action(books, identifier).record_ms + SHORT_LEAD_MS + 1) > block.time_ms:
            schedule(books, start_ms, DueKind.REORGANISE, identifier)
            return 1
    if _is_another_running(books, block):
        if is_ordered and not row.waits:
            put_reorganisation(books, replace(row, waits=1))
        schedule(books, block.time_ms + _RETRY_MS, DueKind.REORGANISE, identifier)
        return 1
    is_busy = _is_busy(catalogue, books, block, row)
    if is_busy and (is_ordered or row.waits < _MAX_WAITS):
        put_reorganisation(books, replace(row, waits=row.waits + 1))
        schedule(books, block.time_ms + min(1 << min(row.waits, 16), _MAX_RETRY_MS), DueKind.REORGANISE, identifier)
        return 1
    books.is_reorganising = True
    put_conversion(books, block, identifier, Conversion(identifier, asset, scope=asset))
    action = require_action(books, identifier)
    put_action(books, identifier, replace(action, status=ActionStatus.PAYING))
    row = next_step(replace(row, circulating=circulating(books, asset)))
    if is_busy:
        row = lapse(row, "earlier work on the asset did not end")
    elif require_asset(books, asset).flags & AssetFlag.MATURED:
        row = lapse(row, "the asset has matured")
    elif row.terms.is_mandatory and not_announced_for_later(books, asset, identifier, action.record_ms):
        row = lapse(row, "a distribution of the asset as rights has not been paid")
    elif row.terms.price and row.terms.is_mandatory and not is_ordered and is_hit(books, action.record_ms):
        row = lapse(row, "holders could not pay in a market-wide stop")  # The date could not move. The rights stay.
    put_reorganisation(books, row)
    schedule(books, block.time_ms, DueKind.REORGANISE, identifier)
    return 1


def _decide_grace(books: Books, block: BlockContext, row: Reorganisation) -> int:
    """Return the end of the grace period for parties that a stop, an outage or a closure has kept from acting.

    The reorganisation keeps its record date, and its place among the other events.
    """
    terms = row.terms
    closure = books.row(Closure, Closure.key(terms.asset))
    assert closure is not None, "the state is broken: a reorganisation has not closed its register"
    end_ms = closure.grace_end_ms or closure.record_ms
    was_down = bool(pauses_since(books, block, end_ms, MIN_PAUSE_MS))
    if closure.grace_end_ms:  # A retry is due after ``end_ms``, so only the first run can tell a pause.
        is_late = was_down and end_ms > closure.record_ms and not row.waits
    else:
        is_late = was_down or block.time_ms > end_ms + CURE_MS
    if (is_late or is_hit(books, end_ms)) and not require_asset(books, terms.asset).flags & AssetFlag.MATURED:
        change = Change(books, terms, circulating(books, terms.asset))
        has_options = any(books.rows(GrantOfClass, GrantOfClass.prefix(terms.asset)))
        if terms.is_mandatory and (terms.price or (has_options and change.endangers_options)):
            calendar = require_calendar(books, terms.calendar)
            end_ms = calendar.time_ms(calendar.day_of(block.time_ms + CURE_MS) + 1, 0)
        elif terms.is_elective or _lacks_funding(books, row, change):
            end_ms = block.time_ms + CURE_MS
    books.put(Closure, Closure.key(terms.asset), replace(closure, grace_end_ms=end_ms))
    return end_ms


def _lacks_funding(books: Books, row: Reorganisation, change: Change) -> bool:
    """Return whether the announcing account cannot fund the outturns, estimated as if all units were one position."""
    needs = change.outturn(change.circulating)
    return any(
        funding_in(books, row, asset) + books.holding(asset, row.terms.by).free < needs.get(asset, 1)
        for asset in change.others
    )


def _is_another_running(books: Books, block: BlockContext) -> bool:
    """Return whether another conversion is running. One that is parked or postponed does not count.

    Conversions run one at a time, because they may share open business.
    """
    running = conversions(books)
    if not running or not block.has(Gate.WAITING_ACTIONS_STAY_LOCAL):
        return bool(running)
    tasks = (DueItem.of(key[1:42]) for key, _ in islice(books.rows(Parked), _MAX_PARKED))
    parked = {each.reference for each in tasks if each.kind is DueKind.REORGANISE}
    return any(not each.waits_for and each.action not in parked for each in running)


def _is_busy(catalogue: Catalogue, books: Books, block: BlockContext, row: Reorganisation) -> bool:
    terms, asset = row.terms, row.terms.asset
    if require_asset(books, asset).flags & (AssetFlag.RECORDED | AssetFlag.COUNTING):
        return True
    if not terms.is_mandatory:
        return False
    if any(each.is_busy(books, asset) for each in catalogue.reorganisation if isinstance(each, Busy)):
        return True
    record_ms = require_action(books, terms.id).record_ms
    others = not_announced_for_later(books, asset, terms.id, record_ms)
    if not block.has(Gate.WAITING_ACTIONS_STAY_LOCAL):
        return bool(others) or any(books.rows(Seizing))
    return is_being_seized(books, [asset, *paid_assets(terms)]) or any(
        other.terms.kind is ActionKind.REORGANISATION or (other.pay_ms < record_ms and is_being_paid(books, at, other))
        for at, other in others.items()
    )


def require_room_for_freeze(books: Books, asset: bytes) -> None:
    """Refuse a freeze of all holders if a reorganisation is past its commit point and pays too many holders.

    The freeze could neither stop the reorganisation nor hold all its outturns.
    """
    for row in (require_reorganisation(books, each.action) for each in conversions(books) if each.asset == asset):
        is_paying = row.needs and row.is_counted and row.step is not Step.FUND and row.step <= Step.CONVERT_POSITIONS
        if is_paying and any(islice(books.rows(Holding, asset), _MAX_FROZEN, None)):
            rule = f"action {row.terms.id.hex()[:8]} pays over {_MAX_FROZEN} holders: freeze parties instead"
            raise Refused(Reason.ORDER_TOO_WIDE, rule)


def require_no_paged_seizure(books: Books, block: BlockContext, asset: bytes) -> None:
    """Refuse a seizure that needs several blocks while a spin-off is waiting.

    The spin-off's outturns must stay with the former holders, but such a seizure affects too many omnibus customers to
    record each of them.
    """
    for identifier in involved_in(books, asset) if is_being_seized(books, [asset]) else ():
        row = books.row(Reorganisation, Reorganisation.key(identifier))
        if row is not None and row.terms.asset == asset and is_spun_off_by(books, row.terms, block.time_ms):
            raise Refused(Reason.ORDER_TOO_WIDE, CLOSED_RULE)


def reopen_register(books: Books, block: BlockContext, row: Reorganisation) -> Progress:
    terms, conversion = row.terms, conversion_of(books, row.terms.id)
    if conversion is not None and (count := _forget_followed(books, block, conversion.scope)):
        return row, count
    action = require_action(books, terms.id)
    has_effect = action.status is not ActionStatus.WITHDRAWN and not row.lapsed
    status = ActionStatus.PAID if has_effect else ActionStatus.WITHDRAWN
    put_action(books, terms.id, replace(action, status=status, ended_ms=block.time_ms))
    end_ex_date(books, terms)
    for asset in securities_of(books, terms):
        books.put(Involved, Involved.key(asset, terms.id), None)
    for asset in paid_assets(terms):
        if left := funding_in(books, row, asset):
            route = terms.by, Spot(Bucket.PAID_IN, terms.id), terms.by, FREE_SPOT
            move(books, block, Movement(asset, *route, left, Cause.RETURN, 0))
    if conversion is None:  # It was withdrawn, and never closed the register.
        return replace(row, step=Step.ENDED), 1
    if has_effect and terms.is_mandatory:
        note_reorganised(books, terms, row.circulating, action.record_ms)
        # The buyer in a drag-along has got new units.
        if not Change(books, terms, row.circulating).kept and not circulating(books, terms.asset):
            set_blocking_flag(books, block, terms.asset, AssetFlag.MATURED, True)
            schedule(books, block.time_ms, DueKind.DELIST_BOOKS, terms.asset.ljust(32, b"\0"))
    put_conversion(books, block, terms.id, replace(conversion, asset=b""))
    if block.has(Gate.EVENTS_IN_DATE_ORDER):
        put_closure(books, terms.asset, None)
        set_timer(books, terms.asset)
        for asset in securities_of(books, terms):
            release(books, block, asset)
    else:
        set_asset_flag(books, terms.asset, AssetFlag.CLOSED, False)
        books.put(Closure, Closure.key(terms.asset), None)
        for key in _held_record_dates(books, block, terms.asset):
            books.put(RecordDay, key, RecordDay())
        end_record_dates(books, block)
    return next_step(row), 1


def _forget_followed(books: Books, block: BlockContext, scope: bytes) -> int:
    kind = followed_kind(scope)
    keys = [key for key, _ in islice(books.rows(kind, kind.prefix(scope)), page_size(block))]
    for key in keys:
        books.put(kind, key, None)
    return len(keys)


def _held_record_dates(books: Books, block: BlockContext, asset: bytes) -> Iterator[bytes]:
    """In rules version 5: yield the timers of the record dates that ended while the register was closed."""
    for identifier in {*open_actions_of(books, asset), *involved_in(books, asset), *vote_records_of(books, asset)}:
        action = require_action(books, identifier, or_for_vote=True)
        if action.status is ActionStatus.ANNOUNCED and action.record_ms <= block.time_ms:
            yield timer_key(action.record_ms, identifier)


def resume_tasks(books: Books, block: BlockContext, row: Reorganisation) -> Progress:
    if not block.has(Gate.WAITING_ACTIONS_STAY_LOCAL):
        if count := resume_postponed(books, page_size(block)):
            start_backlog(books, block)  # Their delay is no outage.
            return row, count
    elif (conversion := conversion_of(books, row.terms.id)) is not None and not conversion.scope:
        schedule_resumption(books)  # Rules version 5 did not note for which asset a task waits.
    put_conversion(books, block, row.terms.id, None)
    return next_step(row), 1


def resume_after_closure(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: queues the next tasks that have waited for an asset's register, or all if it names no asset."""
    asset = reference[:16] if any(reference) else b""
    if asset:
        forget_seizures(books, asset)
        release_if_free(books, block, asset)
    count = resume_postponed(books, _RESUME_PAGE, asset)
    if count == _RESUME_PAGE:
        schedule_resumption(books, asset)
    return 1 + count // 4
