"""When a reorganisation may begin to convert a closed register, and how the register reopens."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, require_asset
from p2pledger.engine.ledger.tables import AssetFlag
from p2pledger.market.conditions.corporate_actions import (
    ActionStatus,
    RecordDay,
    open_actions_of,
    put_action,
    require_action,
    vote_records_of,
)
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.reorganisations import (
    Change,
    Closure,
    Converting,
    Followed,
    Involved,
    note_reorganised,
)
from p2pledger.market.feature import Busy, Catalogue
from p2pledger.market.features.corporate_actions.record_dates import end_record_dates
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Reorganisation,
    Step,
    paid_assets,
    put_reorganisation,
)
from p2pledger.market.features.corporate_actions.reorganisation_rules import involved_in, securities_of
from p2pledger.market.features.corporate_actions.reorganisation_steps import (
    Progress,
    funding_in,
    lapse,
    next_step,
    page_size,
)
from p2pledger.market.holdings.backlog import start_backlog
from p2pledger.market.holdings.buckets import FREE_SPOT, Bucket, Spot
from p2pledger.market.holdings.due import DueKind, resume_postponed, schedule
from p2pledger.market.holdings.flags import set_asset_flag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.holdings.stop import is_hit
from p2pledger.market.move import move
from p2pledger.primitives.frozen_records import replace

_RETRY_MS: Final = 1_000
_MAX_RETRY_MS: Final = 60_000
_MAX_WAITS: Final = 1_500
"""It lapses after so many attempts on a busy asset, which take about a day."""


def begin_conversion(catalogue: Catalogue, books: Books, place: BlockContext, row: Reorganisation) -> int:
    identifier, asset = row.terms.id, row.terms.asset
    if books.row(Converting, Converting.key()) is not None:
        schedule(books, place.time_ms + _RETRY_MS, DueKind.REORGANISE, identifier)
        return 1
    is_busy = _is_busy(catalogue, books, row)
    if is_busy and row.waits < _MAX_WAITS:
        put_reorganisation(books, replace(row, waits=row.waits + 1))
        schedule(books, place.time_ms + min(1 << min(row.waits, 16), _MAX_RETRY_MS), DueKind.REORGANISE, identifier)
        return 1
    books.is_reorganising = True
    books.put(Converting, Converting.key(), Converting(identifier, asset))
    put_action(books, identifier, replace(require_action(books, identifier), status=ActionStatus.PAYING))
    row = next_step(replace(row, circulating=circulating(books, asset)))
    if is_busy:
        row = lapse(row, "earlier work on the asset did not end")
    elif require_asset(books, asset).flags & AssetFlag.MATURED:
        row = lapse(row, "the asset has matured")
    elif row.terms.price and row.terms.is_mandatory and is_hit(books, require_action(books, identifier).record_ms):
        row = lapse(row, "holders could not pay in a market-wide stop")  # The date could not move. The rights stay.
    put_reorganisation(books, row)
    schedule(books, place.time_ms, DueKind.REORGANISE, identifier)
    return 1


def _is_busy(catalogue: Catalogue, books: Books, row: Reorganisation) -> bool:
    asset = row.terms.asset
    if require_asset(books, asset).flags & (AssetFlag.RECORDED | AssetFlag.COUNTING):
        return True
    if not row.terms.is_mandatory:
        return False
    hooks = (each for each in catalogue.reorganisation if isinstance(each, Busy))
    return len(involved_in(books, asset)) > 1 or any(each.is_busy(books, asset) for each in hooks)


def reopen_register(books: Books, place: BlockContext, row: Reorganisation) -> Progress:
    notes = [key for key, _ in islice(books.rows(Followed), page_size(place))] if books.is_reorganising else []
    for key in notes:
        books.put(Followed, key, None)
    if notes:
        return row, len(notes)
    terms, action = row.terms, require_action(books, row.terms.id)
    has_effect = action.status is not ActionStatus.WITHDRAWN and not row.lapsed
    status = ActionStatus.PAID if has_effect else ActionStatus.WITHDRAWN
    put_action(books, terms.id, replace(action, status=status, ended_ms=place.time_ms))
    for asset in securities_of(books, terms):
        books.put(Involved, Involved.key(asset, terms.id), None)
    for asset in paid_assets(terms):
        if left := funding_in(books, row, asset):
            route = terms.by, Spot(Bucket.PAID_IN, terms.id), terms.by, FREE_SPOT
            move(books, place, Movement(asset, *route, left, Cause.RETURN, 0))
    if not books.is_reorganising:  # It was withdrawn, and never closed the register.
        return replace(row, step=Step.ENDED), 1
    if has_effect and terms.is_mandatory:
        note_reorganised(books, terms, row.circulating, action.record_ms)
        # The buyer in a drag-along has got new units.
        if not Change(books, terms, row.circulating).kept and not circulating(books, terms.asset):
            set_asset_flag(books, terms.asset, AssetFlag.MATURED, True)
            schedule(books, place.time_ms, DueKind.DELIST_BOOKS, terms.asset.ljust(32, b"\0"))
    set_asset_flag(books, terms.asset, AssetFlag.CLOSED, False)
    books.put(Closure, Closure.key(terms.asset), None)
    books.put(Converting, Converting.key(), Converting(terms.id, b""))
    for key in _held_record_dates(books, place, terms.asset):
        books.put(RecordDay, key, RecordDay())
    end_record_dates(books, place)
    return next_step(row), 1


def _held_record_dates(books: Books, place: BlockContext, asset: bytes) -> Iterator[bytes]:
    """Yield the timers of the record dates that ended while the register was closed."""
    for identifier in {*open_actions_of(books, asset), *involved_in(books, asset), *vote_records_of(books, asset)}:
        action = require_action(books, identifier, or_for_vote=True)
        if action.status is ActionStatus.ANNOUNCED and action.record_ms <= place.time_ms:
            yield RecordDay.key(action.record_ms.to_bytes(8, "big"), identifier)


def resume_tasks(books: Books, place: BlockContext, row: Reorganisation) -> Progress:
    if count := resume_postponed(books, page_size(place)):
        start_backlog(books, place)  # Their delay is no outage.
        return row, count
    books.put(Converting, Converting.key(), None)
    return next_step(row), 1
