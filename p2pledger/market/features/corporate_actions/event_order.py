"""The one order in which the events of a security take effect, from rules version 6 on.

Events sort by the end of their record dates, then by ``Rank``, then by identifier:

    event                                  is an event of
    a record date of income or of a vote   its asset
    a record date of a redemption          its asset
    a reorganisation, until it has ended   its asset, and each security among its outturns
    a payment of rights                    the rights, at its payment time, unless the issuer has not funded it
    a payment of a redemption              the bond, likewise
    a seizure that a conversion defers     the securities that it holds, at its own time; reorganisations do not wait

A record date that has passed is *held* while an earlier event of one of its securities is unfinished. Its timer is
deleted, and its asset's register is closed, so the holders stay those of the record date. The end of an event puts the
timers in its securities back (``release``). An event only ever waits for earlier ones, so no two wait for each other.

The order needs no rows of its own: it is read from the indexes of open actions and votes, which are bounded.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    PendingVote,
    RecordDay,
    open_actions_of,
)
from p2pledger.market.conditions.reorganisations import Closure, converting_assets
from p2pledger.market.features.corporate_actions.reorganisation_rows import require_reorganisation
from p2pledger.market.features.corporate_actions.reorganisation_rules import involved_in, securities_of
from p2pledger.market.features.orders.deferral import is_seizure_deferred
from p2pledger.market.holdings.due import DueKind, is_scheduled, schedule, schedule_resumption
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.names import AssetKind


class Rank(IntEnum):
    """The order of events with the same date."""

    INCOME_OR_VOTE = 0
    ELECTIVE_REORGANISATION = 1
    REDEMPTION = 2
    OTHER_REORGANISATION = 3


def timer_key(time_ms: int, identifier: bytes) -> bytes:
    return RecordDay.key(time_ms.to_bytes(8, "big"), identifier)


def has_timer(books: Books, identifier: bytes, row: ActionRow) -> bool:
    return books.row(RecordDay, timer_key(row.record_ms, identifier)) is not None


def is_parked(books: Books, identifier: bytes, row: ActionRow) -> bool:
    """Return whether ending a record date has faulted, so that the record date waits for a scheduled task of its
    own.
    """
    return is_scheduled(books, row.record_ms, DueKind.RECORD_DATE, identifier)


def elections_end_ms(books: Books, row: ActionRow) -> int:
    """Return the end of the time for a reorganisation's elections: that of its grace period, or of its record date."""
    closure = books.row(Closure, Closure.key(row.terms.asset))
    return max(row.record_ms, closure.grace_end_ms if closure and closure.action == row.terms.id else 0)


def securities_in(books: Books, identifier: bytes, row: ActionRow) -> list[bytes]:
    """Return the securities that an action's record date affects: its asset, and those that a reorganisation pays
    out.
    """
    if row.terms.kind is ActionKind.REORGANISATION:
        return securities_of(books, require_reorganisation(books, identifier).terms)
    return [row.terms.asset]


def event_position(books: Books, identifier: bytes, row: ActionRow) -> tuple[int, Rank, bytes]:
    if row.terms.kind is ActionKind.REORGANISATION:
        is_elective = require_reorganisation(books, identifier).terms.is_elective
        rank = Rank.ELECTIVE_REORGANISATION if is_elective else Rank.OTHER_REORGANISATION
    else:
        rank = Rank.REDEMPTION if row.terms.kind is ActionKind.REDEMPTION else Rank.INCOME_OR_VOTE
    return row.record_ms, rank, identifier


def _actions_in(books: Books, asset: bytes) -> Iterator[tuple[bytes, ActionRow]]:
    """Yield the open actions and votes of a security, and the actions that pay in it."""
    votes = (key[13:29] + asset for key, _ in books.rows(PendingVote, PendingVote.prefix(asset[:12])))
    for identifier in dict.fromkeys([*open_actions_of(books, asset), *involved_in(books, asset), *votes]):
        if (row := books.row(ActionRow, ActionRow.key(identifier))) is not None:
            yield identifier, row


def paid_security(row: ActionRow) -> bytes:
    """Return the security whose holdings an action's payment changes; empty if it only pays money."""
    return {ActionKind.RIGHTS: row.terms.money, ActionKind.REDEMPTION: row.terms.asset}.get(row.terms.kind, b"")


def is_being_paid(books: Books, identifier: bytes, row: ActionRow) -> bool:
    """Return whether a due payment waits for nothing but the ledger's own tasks.

    It is false for a payment that waits for the issuer's money, and for a redemption that waits for encumbered units.
    """
    if row.status is ActionStatus.RECORDED:
        return not row.missing or (row.is_drawn and is_scheduled(books, row.pay_ms, DueKind.PAY_HOLDERS, identifier))
    if row.status is ActionStatus.PAYING:
        return row.terms.kind is not ActionKind.REDEMPTION or bool(row.paid_to)
    return row.status < ActionStatus.RECORDED


def earlier_events(books: Books, identifier: bytes, row: ActionRow) -> Iterator[tuple[bytes, ActionRow]]:
    """Yield the actions for which a record date has to wait."""
    position = event_position(books, identifier, row)
    for asset in securities_in(books, identifier, row):
        for other_id, other in _actions_in(books, asset):
            if other.terms.kind is ActionKind.REORGANISATION:
                is_open = other.status < ActionStatus.PAID
            else:
                is_open = other.status is ActionStatus.ANNOUNCED and other.terms.asset == asset
            is_payment = paid_security(other) == asset and other.pay_ms < row.record_ms
            if (is_open and event_position(books, other_id, other) < position) or (
                is_payment and is_being_paid(books, other_id, other)
            ):
                yield other_id, other


def is_held(books: Books, identifier: bytes, row: ActionRow) -> bool:
    """Return whether a record date that has passed must wait for an earlier event of its securities before it ends."""
    closure = books.row(Closure, Closure.key(row.terms.asset))
    # Rules version 5 may have begun a later reorganisation first.
    if closure is not None and not closure.is_held:
        if row.terms.kind is ActionKind.REORGANISATION or row.terms.asset in converting_assets(books):
            return True
    if row.terms.kind is ActionKind.RIGHTS:  # A drag-along of the rights may yet withdraw their distribution.
        closure = books.row(Closure, Closure.key(row.terms.money))
        if closure is not None and not closure.is_held and closure.record_ms < row.record_ms:
            if require_reorganisation(books, closure.action).terms.is_mandatory:
                return True
    if row.terms.kind is not ActionKind.REORGANISATION and is_seizure_deferred(books, row.terms.asset, row.record_ms):
        if require_asset(books, row.terms.asset).kind is not AssetKind.MONEY:  # Its register cannot close.
            return True
    return any(earlier_events(books, identifier, row))


def _passed(books: Books, block: BlockContext, asset: bytes) -> list[tuple[bytes, ActionRow]]:
    actions = _actions_in(books, asset)
    return [(at, row) for at, row in actions if row.status is ActionStatus.ANNOUNCED and row.record_ms <= block.time_ms]


def update_closure(books: Books, block: BlockContext, asset: bytes) -> None:
    """Keep a security's register closed from its first held record date on, and reopen it if there is none."""
    before = books.row(Closure, Closure.key(asset))
    if before is not None and not before.is_held:
        return
    held = [
        event_position(books, identifier, row)
        for identifier, row in _passed(books, block, asset)
        if row.terms.asset == asset and (before is not None or not has_timer(books, identifier, row))
    ]
    closure = None
    # Closing a money's register would stop all business.
    if held and require_asset(books, asset).kind is not AssetKind.MONEY:
        record_ms, rank, identifier = min(held)
        closure = Closure(identifier, record_ms - (rank is Rank.INCOME_OR_VOTE), is_held=True)
    if closure != before:
        put_closure(books, asset, closure)


def put_closure(books: Books, asset: bytes, closure: Closure | None) -> None:
    """Close or reopen a register, and resume the tasks that waited for an earlier closure."""
    if books.row(Closure, Closure.key(asset)) is not None:
        schedule_resumption(books, asset)
    books.put(Closure, Closure.key(asset), closure)
    set_asset_flag(books, asset, AssetFlag.CLOSED, closure is not None)


def release(books: Books, block: BlockContext, asset: bytes) -> None:
    """Restore the timers of a security's held record dates, because one of its events has ended or no longer blocks
    them.
    """
    if not block.has(Gate.EVENTS_IN_DATE_ORDER):
        return
    for identifier, row in _passed(books, block, asset):
        if not is_parked(books, identifier, row):
            books.put(RecordDay, timer_key(row.record_ms, identifier), RecordDay())
            schedule_resumption(books, asset)  # This also asks an idle network for a block.
    update_closure(books, block, asset)


def release_if_free(books: Books, block: BlockContext, asset: bytes) -> None:
    """Restore the timers of a closed register if one of its held record dates has nothing left to wait for.

    That happens after a deferred seizure, for example.
    """
    closure = books.row(Closure, Closure.key(asset))
    for identifier, row in _passed(books, block, asset) if closure and closure.is_held else ():
        has_turn = has_timer(books, identifier, row) or is_parked(books, identifier, row)
        if row.terms.kind is not ActionKind.REORGANISATION and not has_turn and not is_held(books, identifier, row):
            # Its timer is served at the start of the next block, for which an idle network has to be asked.
            schedule(books, block.time_ms + 1, DueKind.RESUME_TASKS, asset.ljust(32, b"\0"))
            return release(books, block, asset)
    return None
