"""Option grants: their vesting, exercise, cancellation and expiry.

Vesting needs no scheduled task: what has vested on a day follows from the terms. A cancellation removes options from
the last instalments first. After a split, each instalment keeps its share of the grant.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.certificates import (
    EntryRow,
    GrantOfClass,
    Journal,
    certify,
    entry_key,
    make_room,
    put_class,
    reconcile,
    require_authorised,
    require_class,
)
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus, require_action
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.options import GrantRow, grant_id, grant_of
from p2pledger.market.conditions.reorganisations import Change, closed_before, old_units_until_ms, register_closed
from p2pledger.market.conditions.retired import missing, require_not_retired
from p2pledger.market.features.cap_table.classes import PoolRow, journal_for, pool_key, require_pool_covers
from p2pledger.market.features.corporate_actions.event_order import elections_end_ms
from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation
from p2pledger.market.features.corporate_actions.reorganisation_rules import involved_in
from p2pledger.market.holdings.backlog import MIN_PAUSE_MS, pauses_since
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.holdings.stop import is_hit
from p2pledger.market.move import move
from p2pledger.market.rule import (
    BlockContext,
    Refused,
    require_account,
    require_amount,
    require_asset,
    require_no_overflow,
)
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market import vesting
from p2pledger.primitives.market.cap_table import CancelOptions, ExerciseOptions, GrantKind, GrantOptions, RecordVesting
from p2pledger.primitives.market.cap_table_events import GrantSplit, NewCertificate, Occasion
from p2pledger.primitives.market.instruments import is_valid_currency
from p2pledger.primitives.market.vesting import LAST_DAY, Step, Trigger
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.prices import PRICE_SCALE

EXPIRED: Final = "expired"
"""The cancellation reason under which the journal records that a grant has expired."""
IMPORT_DAYS: Final = 30
"""The number of days for which a grant's expiry waits for an unfinished import of the company's history.

The expiry's journal entry would end the import. After these days, recording the expiry is left to the import.
"""


@dataclass(frozen=True, slots=True)
class GrantOfHolder(PartRow):
    """The index of open grants by holder, last day of exercise and ``grant_id``."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 78


def look_ups(row: GrantRow) -> tuple[bytes, bytes]:
    """Return the keys of an open grant's two index rows, ``GrantOfClass`` and ``GrantOfHolder``."""
    terms = row.terms
    last_day = (terms.expiry_day or LAST_DAY + 1).to_bytes(4, "big")
    return GrantOfClass.key(terms.asset, row.id), GrantOfHolder.key(terms.holder, last_day, row.id)


def open_grant(books: Books, asset: bytes, label: str) -> GrantRow:
    """Return a grant that has outstanding options, or refuse."""
    identifier = grant_id(require_class(books, asset).company, label)
    row = grant_of(books, identifier)
    if row is None or row.terms.asset != asset:
        raise missing(books, identifier, Reason.UNKNOWN_GRANT)
    if not row.outstanding:
        raise Refused(Reason.UNKNOWN_GRANT, f"{label} has ended")
    return row


def pending_changes(books: Books, asset: bytes) -> Iterator[tuple[Change, ActionRow]]:
    """Yield the announced mandatory reorganisations of an asset."""
    for identifier in involved_in(books, asset):
        row = books.row(Reorganisation, Reorganisation.key(identifier))
        if row and row.terms.asset == asset and row.terms.is_mandatory:
            action, change = require_action(books, identifier), Change(books, row.terms, circulating(books, asset))
            if action.status is ActionStatus.ANNOUNCED or elections_end_ms(books, action) > action.record_ms:
                yield change, action


def exercise_day(books: Books, block: BlockContext, asset: bytes) -> int:
    """Return the day that counts for the vesting and expiry of options on an asset.

    This is today, unless the asset's register is closed. Then it is the record date at which the register closed.
    """
    if block.has(Gate.EVENTS_IN_DATE_ORDER):
        return (old_units_until_ms(books, asset, block.time_ms + 1) - 1) // DAY_MS
    return block.time_ms // DAY_MS


def _put(journal: Journal, row: GrantRow, options: int, exercised: int = 0) -> None:
    """Write a grant, and add these changes in outstanding and exercised options to all totals that include it."""
    books, terms, is_open = journal.books, row.terms, row.outstanding > 0
    require_no_overflow(max(row.quantity, row.price, row.accelerated), 0)
    holder = journal.holder(terms.asset, terms.holder)
    journal.put_holder(terms.asset, terms.holder, replace(holder, options=holder.options + options))
    sums = journal.share_class(terms.asset)
    put_class(
        books, replace(sums, max_grant=max(sums.max_grant, row.quantity), max_price=max(sums.max_price, row.price))
    )
    if terms.pool:
        pool = books.row(PoolRow, key := pool_key(journal.company, terms.pool))
        if pool is None or pool.terms.asset != terms.asset:
            raise Refused(Reason.BAD_CAP_TABLE_TERMS, f"the class has no pool {terms.pool}")
        require_no_overflow(pool.exercised, exercised)
        books.put(PoolRow, key, PoolRow(pool.terms, pool.options + options, pool.exercised + exercised))
    books.put(GrantRow, GrantRow.key(row.id), row if is_open else replace(row, ended_ms=journal.time_ms))
    of_class, of_holder = look_ups(row)
    books.put(GrantOfClass, of_class, GrantOfClass() if is_open else None)
    books.put(GrantOfHolder, of_holder, GrantOfHolder() if is_open else None)
    if row.expiry_ms and not is_open:
        unschedule(books, row.expiry_ms, DueKind.OPTION_EXPIRY, row.id)


def checked_path(row: GrantRow) -> list[Step]:
    """Return a grant's vesting steps, or refuse with ``bad_vesting``.

    The steps must not add up to more than the grant, unless a vesting event is recorded: an event may vest "the whole
    grant" after a part has vested already.
    """
    try:
        path = row.path()
    except ValueError as error:
        raise Refused(Reason.BAD_VESTING, str(error)) from None
    if not row.events and sum(step.each * len(step.days) for step in path) > row.terms.quantity:
        raise Refused(Reason.BAD_VESTING, "more would vest than is granted")
    return path


def with_conditions(terms: GrantOptions, today: int) -> GrantOptions:
    """Return valid vesting terms with conditions instead of months, or refuse."""
    try:
        if terms.months and not terms.conditions:
            conditions = vesting.monthly_conditions(terms.months, terms.cliff_months, terms.every_months)
            terms = replace(terms, conditions=conditions, start_day=terms.start_day or today)
            terms = replace(terms, months=0, cliff_months=0, every_months=1)
        if (terms.months, terms.cliff_months, terms.every_months) != (0, 0, 1):
            raise ValueError("a cliff or a period needs months, and no conditions")
        if terms.start_day and not any(each.trigger is Trigger.START for each in terms.conditions):
            raise ValueError("no condition uses the vesting start")
        vesting.check_conditions(terms.conditions)
    except ValueError as error:
        raise Refused(Reason.BAD_VESTING, str(error)) from None
    return terms


def apply_grant(journal: Journal, terms: GrantOptions) -> GrantOptions:
    """Validate and write a grant. Return its terms as the journal keeps them: with conditions instead of months."""
    books = journal.books
    journal.share_class(terms.asset)
    require_amount(terms.quantity)
    if terms.holder == journal.company:
        raise Refused(Reason.SAME_ACCOUNT)
    if (terms.price or terms.money) and not is_valid_currency(terms.money[:12].rstrip(b"\0").decode("latin-1")):
        raise Refused(Reason.BAD_CAP_TABLE_TERMS, "an exercise price needs a money")
    if terms.price and terms.kind is GrantKind.RSU:
        raise Refused(Reason.BAD_CAP_TABLE_TERMS, "restricted stock units have no price")
    if 0 < terms.expiry_day < journal.day or max(terms.expiry_day, terms.start_day) >= LAST_DAY:
        raise Refused(Reason.WRONG_TIME, "the expiry or the vesting start")
    terms = with_conditions(terms, journal.day)
    share = 10 ** require_asset(books, terms.asset).decimals
    row = GrantRow(journal.company, terms, journal.day, share, terms.price, terms.quantity)
    if (earlier := grant_of(books, row.id)) is not None and earlier.outstanding:
        raise Refused(Reason.IDENTIFIER_USED, terms.grant)
    checked_path(row)
    _put(journal, row, terms.quantity)
    if row.expiry_ms:
        schedule(books, row.expiry_ms, DueKind.OPTION_EXPIRY, row.id)
    return terms


def _grant_in(journal: Journal, asset: bytes, label: str) -> GrantRow:
    journal.share_class(asset)
    return open_grant(journal.books, asset, label)


def apply_vesting(journal: Journal, event: RecordVesting) -> None:
    _put(journal, after_vesting(_grant_in(journal, event.asset, event.grant), event, journal.day), 0)


def after_vesting(row: GrantRow, event: RecordVesting, today: int) -> GrantRow:
    if bool(event.condition) == bool(event.accelerated) or bool(event.condition) != bool(event.day):
        raise Refused(Reason.BAD_VESTING, "give a condition with its day, or an acceleration")
    if event.accelerated:
        return replace(row, accelerated=row.accelerated + event.accelerated)
    trigger = next((each.trigger for each in row.terms.conditions if each.name == event.condition), None)
    if event.day > (LAST_DAY if trigger is Trigger.START else today):
        raise Refused(Reason.WRONG_TIME, "the day has not come")
    if trigger is Trigger.START and not row.terms.start_day:
        row = replace(row, terms=replace(row.terms, start_day=event.day))
    elif trigger is Trigger.EVENT and event.condition not in dict(row.events):
        row = replace(row, events=(*row.events, (event.condition, event.day)))
    else:
        raise Refused(Reason.BAD_VESTING, f"no open start or event {event.condition}")
    if all(step.condition.name != event.condition for step in checked_path(row)):
        raise Refused(Reason.BAD_VESTING, f"on that day the terms do not lead to {event.condition}")
    return row


def apply_exercise(journal: Journal, event: ExerciseOptions) -> None:
    row = _taken(journal, event)
    _put(journal, replace(row, exercised=row.exercised + event.quantity), -event.quantity, event.quantity)


def apply_cancellation(journal: Journal, event: CancelOptions) -> None:
    row = _taken(journal, event)
    _put(journal, replace(row, cancelled=row.cancelled + event.quantity), -event.quantity)


def _taken(journal: Journal, event: ExerciseOptions | CancelOptions) -> GrantRow:
    row = _grant_in(journal, event.asset, event.grant)
    require_amount(event.quantity)
    if event.quantity > row.outstanding:
        raise Refused(Reason.NOT_EXERCISABLE, f"{event.grant} has fewer options")
    return replace(row, outstanding=row.outstanding - event.quantity)


def apply_grant_split(journal: Journal, event: GrantSplit) -> None:
    row, new, old = _grant_in(journal, event.asset, event.grant), event.numerator, event.denominator
    outstanding, exercised, cancelled, accelerated = (
        each * new // old
        for each in (row.outstanding, row.exercised, row.cancelled, min(row.accelerated, row.quantity))
    )
    after = replace(row, outstanding=outstanding, exercised=exercised, cancelled=cancelled, accelerated=accelerated)
    _put(journal, replace(after, price=-(-row.price * old // new)), outstanding - row.outstanding)


def cancel(journal: Journal, row: GrantRow, reason: str) -> None:
    """Cancel all outstanding options of a grant without an operation by the issuer, and journal it."""
    event = CancelOptions(row.terms.asset, row.terms.grant, row.outstanding, reason=reason)
    apply_cancellation(journal, event)
    journal.append(event)


def extend(journal: Journal, row: GrantRow) -> GrantRow:
    """Move a grant's last day of exercise to tomorrow. This is for a holder who could not exercise on that day."""
    journal.books.put(GrantRow, GrantRow.key(row.id), row := replace(row, grace_day=journal.day + 1))
    schedule(journal.books, row.expiry_ms, DueKind.OPTION_EXPIRY, row.id)
    return row


def _expired_in_outage(journal: Journal, block: BlockContext, row: GrantRow) -> bool:
    """Return whether a grant expired during an outage.

    The result is False for an imported grant that had expired before the import, although its expiry task also runs
    late.
    """
    imported = journal.books.row(EntryRow, entry_key(row.company, journal.row.imported))
    is_older = imported is not None and row.expiry_ms <= imported.time_ms
    was_down = bool(pauses_since(journal.books, block, row.expiry_ms, MIN_PAUSE_MS))
    return block.has(Gate.EVENTS_IN_DATE_ORDER) and was_down and not is_older


def expire_options(books: Books, block: BlockContext, reference: bytes) -> int:
    row = grant_of(books, reference)
    if row is not None and row.outstanding and 0 < row.expiry_ms <= block.time_ms:
        journal = Journal.today(books, block, row.company)
        is_closed = block.has(Gate.EVENTS_IN_DATE_ORDER) and closed_before(books, [row.terms.asset], row.expiry_ms - 1)
        if is_closed and journal.row.is_live:  # This does not read the asset, so the task is not postponed.
            extend(journal, row)
            return 1
        require_asset(books, row.terms.asset)
        if journal.row.is_live and (is_hit(books, row.expiry_ms) or _expired_in_outage(journal, block, row)):
            extend(journal, row)
        elif journal.row.is_live:
            cancel(journal, row, EXPIRED)
        elif block.time_ms < row.expiry_ms + IMPORT_DAYS * DAY_MS:
            schedule(books, block.time_ms + DAY_MS, DueKind.OPTION_EXPIRY, reference)
    return 1


class GrantOptionsRule:
    """Grants options.

    who may     the asset's issuer
    signed by   the asset's issuer
    needs       a share class with enough authorised shares and no announced merger; room in the pool; an unused
                label; an existing holder and money; at most 1,500 instalments, which vest no more than the grant
    changes     the grant, the sums of its pool, class and holder, and the journal; a task for its expiry
    refuses     (unknown_asset), not_permitted, no_share_class, zero_amount, same_account, unknown_account,
                identifier_used, wrong_time, bad_cap_table_terms, bad_vesting, above_authorised
    """

    def must_sign(self, books: Books, operation: GrantOptions) -> Iterator[bytes]:
        yield require_asset(books, operation.asset).issuer

    def execute(self, books: Books, operation: GrantOptions, block: BlockContext) -> None:
        journal = journal_for(books, block, operation.asset, operation.code)
        require_new_grant(journal, operation)
        is_exchanged = require_asset(books, operation.asset).flags & AssetFlag.MATURED
        # An acquirer assumes only what it has seen.
        if is_exchanged or any(not change.kept for change, _ in pending_changes(books, operation.asset)):
            raise Refused(Reason.BAD_CAP_TABLE_TERMS, "a merger of the class has been announced")
        if operation.money:
            require_asset(books, operation.money)
        journal.append(apply_grant(journal, operation))
        require_authorised(books, block, operation.asset)
        if pool := books.row(PoolRow, pool_key(journal.company, operation.pool)):
            require_pool_covers(pool)


def require_new_grant(journal: Journal, terms: GrantOptions) -> None:
    require_account(journal.books, terms.holder)
    require_not_retired(journal.books, identifier := grant_id(journal.company, terms.grant))
    if grant_of(journal.books, identifier) is not None:
        raise Refused(Reason.IDENTIFIER_USED, terms.grant)


class RecordVestingRule:
    """Records a vesting start, a vesting event or an acceleration.

    who may     the asset's issuer
    signed by   the asset's issuer
    needs       an open grant; a condition that its terms lead to on that day, or enough unvested options; that no
                vested option becomes unvested
    changes     the grant and the journal
    refuses     (unknown_asset), not_permitted, no_share_class, unknown_grant, retired, wrong_time, bad_vesting
    """

    def must_sign(self, books: Books, operation: RecordVesting) -> Iterator[bytes]:
        yield require_asset(books, operation.asset).issuer

    def execute(self, books: Books, operation: RecordVesting, block: BlockContext) -> None:
        journal = journal_for(books, block, operation.asset, operation.code)
        before = open_grant(books, operation.asset, operation.grant)
        event = replace(operation, day=operation.day or journal.day) if operation.condition else operation
        apply_vesting(journal, event)
        gained = open_grant(books, event.asset, event.grant).vested(journal.day) - before.vested(journal.day)
        if gained < event.accelerated:
            rule = "fewer options are unvested" if event.accelerated else "it would take back vested options"
            raise Refused(Reason.BAD_VESTING, rule)
        journal.append(event)


class ExerciseOptionsRule:
    """Exercises vested options.

    who may     the holder of the grant
    signed by   the holder; the issuer too if the money is not that of the grant
    needs       enough vested options that have not expired, in a grace period as of the record date; the exercise
                price, rounded up to the money's smallest unit, in the holder's free units; permission for the payment
                and for the issue
    changes     the money moves to the issuer, and new shares with their certificate go to the holder; the grant and
                the journal
    refuses     (no_share_class), (unknown_grant), (retired), not_permitted, zero_amount, not_exercisable, terms_differ,
                unknown_asset, insufficient_free, overflow, the guards
    """

    def must_sign(self, books: Books, operation: ExerciseOptions) -> Iterator[bytes]:
        row = open_grant(books, operation.asset, operation.grant)
        yield row.terms.holder
        if operation.money not in (b"", row.terms.money):
            yield row.company

    def execute(self, books: Books, operation: ExerciseOptions, block: BlockContext) -> None:
        asset, quantity, code = operation.asset, operation.quantity, operation.code
        row = open_grant(books, asset, operation.grant)
        holder, money = row.terms.holder, operation.money or row.terms.money
        permissions.require(books, block, holder, code, asset=asset, amount=quantity)
        permissions.require(books, block, row.company, Issue.code, asset=asset, amount=quantity)
        journal = Journal.today(books, block, row.company)
        if operation.price not in (0, row.price) or money[:12] != row.terms.money[:12]:
            raise Refused(Reason.TERMS_DIFFER, "the exercise price or its currency")
        if quantity > row.exercisable(exercise_day(books, block, asset)):
            if quantity <= row.exercisable(journal.day):  # They have vested after the record date.
                raise register_closed(books, block, asset)
            raise Refused(Reason.NOT_EXERCISABLE, f"vesting of {operation.grant}")
        require_asset(books, asset)
        reconcile(journal, asset, holder, books.holding(asset, holder).total)
        make_room(journal, asset, holder)
        event = replace(operation, price=row.price, money=money)
        apply_exercise(journal, event)
        journal.append(event)
        certify(journal, Occasion.EXERCISE, (), [NewCertificate("", asset, holder, quantity)], operation.grant)
        purpose = Purpose(row, row.id)
        move(books, block, Movement(asset, None, FREE_SPOT, holder, FREE_SPOT, quantity, Cause.CREATION, code, purpose))
        if row.price:
            cost = -(-quantity * row.price * 10 ** require_asset(books, money).decimals // (row.share * PRICE_SCALE))
            require_no_overflow(cost, 0)
            permissions.require(books, block, holder, Transfer.code, asset=money, amount=cost)
            route = holder, FREE_SPOT, row.company, FREE_SPOT
            move(books, block, Movement(money, *route, cost, Cause.OWNER, code, purpose))


class CancelOptionsRule:
    """Cancels options.

    who may     the asset's issuer; for vested options, with the holder
    signed by   the asset's issuer; the holder too, with with_holder
    needs       an open grant with that many options, which are unvested unless the holder signs
    changes     the grant, the sums of its pool, class and holder, and the journal
    refuses     (no_share_class), (unknown_grant), (retired), not_permitted, not_exercisable, options_vested
    """

    def must_sign(self, books: Books, operation: CancelOptions) -> Iterator[bytes]:
        row = open_grant(books, operation.asset, operation.grant)
        yield row.company
        if operation.with_holder:
            yield row.terms.holder

    def execute(self, books: Books, operation: CancelOptions, block: BlockContext) -> None:
        journal = journal_for(books, block, operation.asset, operation.code)
        row = open_grant(books, operation.asset, operation.grant)
        limit = row.outstanding - (0 if operation.with_holder else row.exercisable(journal.day))
        event = replace(operation, quantity=operation.quantity or limit)
        if not limit or limit < event.quantity <= row.outstanding:
            raise Refused(Reason.OPTIONS_VESTED, f"{operation.grant} of {asset_text(operation.asset)}")
        apply_cancellation(journal, event)
        journal.append(event)
