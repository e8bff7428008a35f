"""Asset servicing: the ledger pays an instrument's holders, however many there are.

    announced     by the issuer and the register's keeper; can be corrected or withdrawn until the record date ends
    recording     the holders of record are being stored (``conditions/corporate_actions.py``)
    recorded      each entitlement and the total are known; the issuer pays in, unless it already has
    paying        holder by holder, from the settlement time of the payment date
    paid          the remainder returns to the issuer. The action stays open for 20 business days; trades that
                  settle late bring market claims even after that (``actions/market_claims.py``)

A redemption records no holders (``redemption.py``). A bond can announce its payments automatically (``bonds.py``).

The issuer's funding moves from its free money to the bucket PAID_IN, under the action's identifier. It is then reserved
for the holders, and no order over the issuer stops it. If it is missing on the payment date, no holder is paid, since
otherwise some would get everything and others nothing. The action pays in the block after the money arrives. From
rules version 5 it waits at most 30 days. The ledger then adds the issuer's free money and pays pro rata, and the issuer
owes each holder the rest (``payout.py``).

Recording and paying are scheduled tasks that run in batches and share each block's budget with other tasks. Each batch
stores its progress in the state, so block boundaries and restarts make no difference, and no holder is paid twice.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import islice
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import register_of
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.conditions.corporate_actions import (
    ActionOf,
    ActionRow,
    ActionStatus,
    Entitled,
    OpenAction,
    RecordDay,
    Resumed,
    note_closed,
    open_actions_of,
    outdates_prices,
    payable,
    put_action,
    recordings_of,
    require_action,
    set_claim_days,
    watch_ex_dates,
)
from p2pledger.market.conditions.debts import reserved_for_debts
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.parties import same_party
from p2pledger.market.conditions.pools import require_no_pool_income, require_unpooled
from p2pledger.market.conditions.reorganisations import Involved
from p2pledger.market.conditions.restrictions import require_unrestricted
from p2pledger.market.conditions.retired import require_not_retired
from p2pledger.market.conditions.shared_payments import require_not_recorded
from p2pledger.market.features.contracts.terms import RETRY_MS
from p2pledger.market.features.corporate_actions.bonus_dates import require_in_order_with_bonus
from p2pledger.market.features.corporate_actions.entitlements import (
    MOVING_COST,
    READING_COST,
    cost_of,
    entitlement,
    forget_next,
    next_entitled,
    pay_next,
    record_next,
)
from p2pledger.market.features.corporate_actions.event_order import (
    is_being_paid,
    is_parked,
    paid_security,
    release,
    securities_in,
)
from p2pledger.market.features.corporate_actions.own_units import cancel_own_bonds
from p2pledger.market.features.corporate_actions.ranking import senior_payments
from p2pledger.market.features.corporate_actions.redemption import next_round_ms, redeem_next
from p2pledger.market.features.corporate_actions.reorganisation_rows import require_reorganisation
from p2pledger.market.features.corporate_actions.reorganisation_rules import (
    involve,
    involved_in,
    pay_in,
    signers_of,
    withdraw_reorganisation,
)
from p2pledger.market.features.settlement.actions.market_claims import claims_end_ms
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, Rule, require_amount, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX, encode_big_integer
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import (
    ActionKind,
    AnnounceAction,
    FundAction,
    Rounding,
    ServiceBond,
    WithdrawAction,
)
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS

GRACE_MS: Final = 30 * DAY_MS
"""How long after the payment time an underfunded action waits for the issuer's money."""
_PIECE: Final = 128
"""The number of holders that one run of a scheduled task processes."""
_MAX_AT_ONCE: Final = 64
"""The maximum number of open corporate actions of one asset: each movement may have to write to all of them."""


_EVERYBODY: Final = b"\xff" * 32
"""A key that sorts after every account."""


def issuer_and_keeper(books: Books, terms: AnnounceAction | ServiceBond) -> Iterator[bytes]:
    """Return the accounts that sign for an asset's corporate actions."""
    yield terms.by
    register = books.register(register_of(terms.asset))
    if register is None:
        raise Refused(Reason.UNKNOWN_REGISTER)
    yield register.depository


def require_issuer(books: Books, terms: AnnounceAction | ServiceBond) -> None:
    if not same_party(books, terms.by, require_asset(books, terms.asset).issuer):
        raise Refused(Reason.NOT_PERMITTED, rule="the issuer announces what his asset pays")


def require_redeemable(books: Books, asset: bytes) -> None:
    row = require_asset(books, asset)
    if row.kind is AssetKind.MONEY:
        raise Refused(Reason.BAD_ACTION, rule="money is no bond")
    if row.flags & AssetFlag.MATURED:
        raise Refused(Reason.BAD_ACTION, rule="it has matured")
    require_unrestricted(books, asset, "redemption")


def _has_other_redemption(books: Books, terms: AnnounceAction) -> bool:
    others = (require_action(books, each) for each in open_actions_of(books, terms.asset) if each != terms.id)
    return any(other.terms.kind is ActionKind.REDEMPTION for other in others)


def has_room(books: Books, asset: bytes) -> bool:
    """Return whether one more action of the asset may be open."""
    return len(open_actions_of(books, asset)) < _MAX_AT_ONCE


def row_of(terms: AnnounceAction, calendar: CalendarRow) -> ActionRow:
    """Return the row of a new action, with its dates converted to times."""
    record_ms, ex_ms = calendar.time_ms(terms.record_day + 1, 0), calendar.time_ms(terms.first_ex_day, 0)
    return ActionRow(terms, record_ms, calendar.settlement_ms(terms.payment_day), ex_ms)


def announce(books: Books, row: ActionRow) -> None:
    """Write a validated action, and schedule its record date."""
    identifier, asset = row.terms.id, row.terms.asset
    books.put(ActionOf, ActionOf.key(asset, identifier), ActionOf())
    books.put(OpenAction, OpenAction.key(asset, identifier), OpenAction())
    put_action(books, identifier, row)
    set_claim_days(books, asset)
    books.put(RecordDay, RecordDay.key(row.record_ms.to_bytes(8, "big"), identifier), RecordDay())
    schedule(books, row.record_ms, DueKind.RECORD_HOLDERS, identifier)


def _withdraw(books: Books, block: BlockContext, identifier: bytes, row: ActionRow, operation: int) -> None:
    """End an action whose record date has not ended."""
    _forget_record_date(books, identifier, row)
    if row.terms.kind is ActionKind.REORGANISATION:
        withdraw_reorganisation(books, block, identifier, row)
    else:
        _end(books, block, identifier, row, ActionStatus.WITHDRAWN, operation)
    if row.record_ms <= block.time_ms and block.has(Gate.EVENTS_IN_DATE_ORDER):
        for asset in filter(None, dict.fromkeys([*securities_in(books, identifier, row), paid_security(row)])):
            release(books, block, asset)


def withdraw_involved(books: Books, block: BlockContext, asset: bytes, operation: int) -> None:
    """Withdraw the actions that reorganise a security or pay in it, unless their record dates have ended."""
    for identifier in involved_in(books, asset):
        if (row := require_action(books, identifier)).status is ActionStatus.ANNOUNCED:
            require_asset(books, row.terms.asset)  # A closed register holds record dates back.
            _withdraw(books, block, identifier, row, operation)


def withdraw_drawn(books: Books, block: BlockContext, asset: bytes, operation: int, *, or_any: bool = False) -> None:
    """Withdraw the actions that were announced automatically from a bond's terms, unless their record dates have ended.

    With ``or_any``, also withdraw the asset's other announced actions.
    """
    for identifier in open_actions_of(books, asset):
        row = require_action(books, identifier)
        if (row.is_drawn or or_any) and row.status is ActionStatus.ANNOUNCED:
            _withdraw(books, block, identifier, row, operation)


class AnnounceActionRule:
    """Announces a corporate action of an asset, or corrects an announcement.

    who may     an account of the issuer's party, with the asset's depository
    signed by   by, then the asset's depository
    needs       the asset, and a cash asset; consistent terms; a record date that has not ended, and a later payment
                date that is a business day of the calendar; for a correction the same asset and, once funded, the same
                cash asset; an ex date in the future; at most 64 open actions of the asset (an action stays open for 20
                business days after its payment); for a redemption, a security with no other redemption, and an amount
                without a rate, rounded down
    changes     the corporate action; its record date is scheduled
    refuses     (unknown_register), not_permitted, unknown_asset, wrong_money, unknown_calendar, action_closed,
                bad_action (naming the invalid term), asset_is_pooled
    """

    def must_sign(self, books: Books, operation: AnnounceAction) -> Iterator[bytes]:
        yield from issuer_and_keeper(books, operation)

    def execute(self, books: Books, operation: AnnounceAction, block: BlockContext) -> None:
        identifier, asset = operation.id, operation.asset
        permissions.require(books, block, operation.by, operation.code, asset=asset)
        require_issuer(books, operation)
        _require_payable(books, operation)
        calendar = require_calendar(books, operation.calendar)
        row = row_of(operation, calendar)
        before = books.row(ActionRow, ActionRow.key(identifier))
        if before is not None:
            _require_announced(before)
            if before.terms.kind is ActionKind.REORGANISATION:
                raise Refused(Reason.IDENTIFIER_USED, "by a reorganisation")
        require_not_retired(books, identifier)
        _require_sound(row, calendar, block)
        _require_ex_day(row, before, block)
        require_in_order_with_bonus(books, row)
        require_not_recorded(books, block, operation, before)
        if operation.kind is ActionKind.REDEMPTION:
            _require_redemption(books, operation)
        if before is None:
            if not has_room(books, asset):
                raise Refused(Reason.BAD_ACTION, rule=f"{_MAX_AT_ONCE} others of the asset are open")
        else:
            if asset != before.terms.asset or (before.paid_in and operation.money != before.terms.money):
                raise Refused(Reason.BAD_ACTION, rule="another asset, or other money than was paid in")
            _forget_record_date(books, identifier, before)
            row = replace(row, paid_in=before.paid_in, is_drawn=before.is_drawn)
            _release_rights(books, before.terms)
        if operation.kind is ActionKind.RIGHTS:
            require_unpooled(books, asset, "rights")
            if require_asset(books, asset).kind is AssetKind.MONEY and block.has(Gate.SEGREGATED_ASSETS):
                require_no_pool_income(books, "rights on money")  # They would go to its keeper.
            involve(books, block, operation.money, identifier, row.pay_ms)
        announce(books, row)
        watch_ex_dates(books, block, asset)


def _require_payable(books: Books, terms: AnnounceAction) -> None:
    paid = require_asset(books, terms.money)
    if terms.kind is ActionKind.REORGANISATION:
        raise Refused(Reason.BAD_ACTION, "use announce_reorganisation")
    if (paid.kind is AssetKind.MONEY) == (terms.kind is ActionKind.RIGHTS):
        raise Refused(Reason.WRONG_MONEY)
    if terms.kind is ActionKind.RIGHTS and not same_party(books, terms.by, paid.issuer):
        raise Refused(Reason.NOT_PERMITTED, "the rights must be the issuer's own")
    require_unrestricted(books, terms.money, "distribution as rights")


def _release_rights(books: Books, terms: AnnounceAction) -> None:
    if terms.kind is ActionKind.RIGHTS:
        books.put(Involved, Involved.key(terms.money, terms.id), None)


def _require_sound(row: ActionRow, calendar: CalendarRow, block: BlockContext) -> None:
    terms = row.terms

    def require(fits: bool, what: str) -> None:
        if not fits:
            raise Refused(Reason.BAD_ACTION, rule=what)

    require(terms.asset != terms.money, "money that pays itself")
    require(bool(terms.per and terms.amount), "an amount of nothing, or for nothing")
    require(bool(terms.days) == bool(terms.year_days), "days without a year, or a year without days")
    require(row.record_ms > block.time_ms, "the record day has ended")
    require(terms.payment_day > terms.record_day, "the payment day is not after the record day")
    require(calendar.is_business_day(terms.payment_day), calendar.next_open(terms.payment_day, block.time_ms))


def _require_ex_day(row: ActionRow, before: ActionRow | None, block: BlockContext) -> None:
    """Validate the ex date, which applies to trades from the moment at which it begins."""
    terms = row.terms
    if terms.ex_day and not terms.kind.has_ex_date:
        raise Refused(Reason.BAD_ACTION, rule="an ex day, and no dividend")
    if terms.first_ex_day > terms.record_day + 1:
        raise Refused(Reason.BAD_ACTION, rule="the ex day is more than a day after the record day")
    if before is not None and (before.terms.kind, before.ex_ms) == (terms.kind, row.ex_ms):
        return
    if min(row.ex_ms, row.ex_ms if before is None else before.ex_ms) <= block.time_ms:
        raise Refused(Reason.BAD_ACTION, rule="the ex day has begun")


def _require_redemption(books: Books, terms: AnnounceAction) -> None:
    """Validate a redemption's terms.

    Units still change hands during a redemption, so the funding suffices only if amounts are rounded down.
    """
    require_redeemable(books, terms.asset)
    if terms.year_days or terms.rounding is not Rounding.DOWN:
        raise Refused(Reason.BAD_ACTION, rule="a redemption has no rate, and is rounded down")
    if _has_other_redemption(books, terms):
        raise Refused(Reason.BAD_ACTION, rule="another redemption is announced: withdraw it first")


def _require_announced(row: ActionRow) -> None:
    if row.status is not ActionStatus.ANNOUNCED:
        raise Refused(Reason.ACTION_CLOSED, rule=f"it is {row.status.name.lower()}")


def _forget_record_date(books: Books, identifier: bytes, row: ActionRow) -> None:
    books.put(RecordDay, RecordDay.key(row.record_ms.to_bytes(8, "big"), identifier), None)
    unschedule(books, row.record_ms, DueKind.RECORD_DATE, identifier)
    unschedule(books, row.record_ms, DueKind.RECORD_HOLDERS, identifier)


class WithdrawActionRule:
    """Withdraws an announced corporate action.

    who may     the issuer, with the asset's depository
    signed by   the announcing account, then the asset's depository
    needs       a corporate action whose record date has not ended
    changes     the action is withdrawn; its funding becomes free again
    refuses     (unknown_action), not_permitted, action_closed
    """

    def must_sign(self, books: Books, operation: WithdrawAction) -> Iterator[bytes]:
        terms = require_action(books, operation.action).terms
        if terms.kind is ActionKind.REORGANISATION:
            return signers_of(books, require_reorganisation(books, operation.action).terms)
        return issuer_and_keeper(books, terms)

    def execute(self, books: Books, operation: WithdrawAction, block: BlockContext) -> None:
        identifier, row = operation.action, require_action(books, operation.action)
        permissions.require(books, block, row.terms.by, operation.code, asset=row.terms.asset)
        _require_announced(row)
        require_asset(books, row.terms.asset)  # A closed register holds record dates back.
        if row.record_ms <= block.time_ms and block.has(Gate.EVENTS_IN_DATE_ORDER):
            if not is_parked(books, identifier, row):
                raise Refused(Reason.ACTION_CLOSED, rule="its record date has ended")
        _withdraw(books, block, identifier, row, operation.code)


class FundActionRule:
    """Pays in the proceeds of a corporate action.

    who may     the issuer
    signed by   the announcing account
    needs       a corporate action whose payment has not begun; enough of its cash asset free in the announcing account
    changes     the amount moves from free to paid in; if the payment date has come and the action is now fully funded,
                the holders are paid from the next block on
    refuses     (unknown_action), not_permitted, action_closed, wrong_money, zero_amount, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: FundAction) -> Iterator[bytes]:
        yield require_action(books, operation.action).terms.by

    def execute(self, books: Books, operation: FundAction, block: BlockContext) -> None:
        identifier, row = operation.action, require_action(books, operation.action)
        payer, money, amount = row.terms.by, row.terms.money, operation.amount
        is_reorganisation = row.terms.kind is ActionKind.REORGANISATION
        money = operation.money if is_reorganisation else money
        permissions.require(books, block, payer, operation.code, asset=money, amount=amount)
        if row.status > ActionStatus.RECORDED:
            raise Refused(Reason.ACTION_CLOSED, rule=f"it is {row.status.name.lower()}")
        if operation.money != money:
            raise Refused(Reason.WRONG_MONEY)
        require_amount(amount)
        if is_reorganisation:
            pay_in(books, block, require_reorganisation(books, identifier).terms, money, amount, operation.code)
            return
        row = _pay_in(books, block, identifier, row, amount, operation.code)
        if row.status is ActionStatus.RECORDED and not row.missing:
            if block.has(Gate.UNFUNDED_INCOME_IS_OWED):
                unschedule(books, row.pay_ms + GRACE_MS, DueKind.PAY_HOLDERS, identifier)
            schedule(books, max(row.pay_ms, block.time_ms), DueKind.PAY_HOLDERS, identifier)


def _pay_in(
    books: Books, block: BlockContext, identifier: bytes, row: ActionRow, amount: int, operation: int
) -> ActionRow:
    payer, spot = row.terms.by, Spot(Bucket.PAID_IN, identifier)
    move(books, block, Movement(row.terms.money, payer, FREE_SPOT, payer, spot, amount, Cause.OWNER, operation))
    row = replace(row, paid_in=row.paid_in + amount)
    put_action(books, identifier, row)
    return row


# Scheduled tasks ------------------------------------------------------------------------------------------------------


def _piece(block: BlockContext) -> int:
    return min(_PIECE, block.spec.parameters.due_per_block)


def record_holders(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: records the next holders as of the end of the record date."""
    row = require_action(books, reference, or_for_vote=True)
    if row.status is not ActionStatus.RECORDING:
        return 1
    asset, piece = row.terms.asset, _piece(block)
    row, count = record_next(books, reference, row, piece)
    if count == piece:
        put_action(books, reference, row)
        schedule(books, block.time_ms, DueKind.RECORD_HOLDERS, reference)
        return cost_of(block, count, READING_COST)
    put_action(books, reference, replace(row, status=ActionStatus.RECORDED, recorded_to=_EVERYBODY))
    if not any(recordings_of(books, asset)):
        set_asset_flag(books, asset, AssetFlag.RECORDED, False)
    following = DueKind.COUNT_VOTERS if row.is_for_vote else DueKind.PAY_HOLDERS
    schedule(books, max(row.pay_ms, block.time_ms), following, reference)
    return cost_of(block, count, READING_COST)


def pay_holders(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: pays the next holders; deletes their rows once no claim can arise."""
    cost, row = _pay_holders(books, block, reference), require_action(books, reference)
    if (asset := paid_security(row)) and (row.pay_ms > block.time_ms or not is_being_paid(books, reference, row)):
        release(books, block, asset)
    return cost


def _pay_holders(books: Books, block: BlockContext, reference: bytes) -> int:
    row = require_action(books, reference)
    if row.status is ActionStatus.PAID:
        return _forget_holders(books, block, reference, row)
    if row.status is ActionStatus.RECORDED and _may_begin(books, block, reference, row):
        row = require_action(books, reference)
        if block.has(Gate.UNFUNDED_INCOME_IS_OWED) and (row.missing or row.due == U64_MAX):
            row = _add_up(books, block, reference, row)
            if row.paid_to:
                put_action(books, reference, row)
                schedule(books, block.time_ms, DueKind.PAY_HOLDERS, reference)
                return _piece(block)
        row = replace(row, status=ActionStatus.PAYING)
        if row.terms.kind is ActionKind.REDEMPTION:  # Encumbered units outlive a call, but earn nothing after it.
            withdraw_drawn(books, block, row.terms.asset, 0, or_any=block.has(Gate.EVENTS_IN_DATE_ORDER))
    if row.status is not ActionStatus.PAYING:
        return 1
    if row.terms.kind is ActionKind.REDEMPTION:
        return _redeem(books, block, reference, row)
    paid_to = row.paid_to
    row, count = pay_next(books, block, reference, row, _piece(block))
    if row.holders:
        put_action(books, reference, row)
        schedule(books, block.time_ms, DueKind.PAY_HOLDERS, reference)
    else:
        _end(books, block, reference, replace(row, paid_to=paid_to), ActionStatus.PAID, 0)
    return cost_of(block, count, MOVING_COST)


def _count_in(books: Books, identifier: bytes, terms: AnnounceAction, key: bytes, entitled: Entitled) -> int:
    """Return the amount that one holder's row adds to an action's exact total.

    If an omnibus account's sum for its customers is capped at 64 bits, also build up the exact sum in its row.
    """
    account_key = Entitled.key(identifier, key[33:65])
    account = books.row(Entitled, account_key)
    amount = entitlement(terms, entitled, is_exact=True)
    if account is None or account.for_customers < U64_MAX:
        return amount
    if not entitled.customer:
        return payable(terms, entitled.units)
    wide = encode_big_integer(int.from_bytes(account.wide_for_customers) + amount)
    books.put(Entitled, account_key, replace(account, wide_for_customers=wide))
    return 0


def _add_up(books: Books, block: BlockContext, identifier: bytes, row: ActionRow) -> ActionRow:
    """Return the action with ``total`` set to the sum of all entitlements, if less than that has been paid in.

    ``due`` stops at 64 bits. A larger total is added up in batches, and ``paid_to`` is not empty until that is done.
    """
    total = row.due
    if row.terms.kind is ActionKind.REDEMPTION:
        total = payable(row.terms, circulating(books, row.terms.asset))
    elif total == U64_MAX:
        batch = next_entitled(books, identifier, row, _piece(block))
        total = int.from_bytes(row.served, "big") + sum(
            _count_in(books, identifier, row.terms, key, each) for key, each in batch
        )
        if len(batch) == _piece(block):
            return replace(row, served=encode_big_integer(total), paid_to=batch[-1][0][33:])
    return replace(row, total=encode_big_integer(total) if total > row.paid_in else b"", served=b"", paid_to=b"")


def resume_actions(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: migrates the next underfunded or closed actions of earlier rules versions. It runs once."""
    progress, piece = books.row(Resumed, Resumed.key()) or Resumed(), _piece(block)
    keys = [key for key, _ in islice(books.rows(ActionOf, after=progress.after or None), piece)]
    for key in keys:
        row = require_action(books, key[17:49])
        if row.terms.kind is ActionKind.REORGANISATION:
            continue
        if row.status is ActionStatus.RECORDED and row.missing and not row.is_drawn:
            schedule(books, row.pay_ms + GRACE_MS, DueKind.PAY_HOLDERS, key[17:49])
        elif row.status is ActionStatus.PAID and books.row(OpenAction, OpenAction.key(key[1:49])) is None:
            note_closed(books, row.terms)
            set_claim_days(books, row.terms.asset)
    books.put(Resumed, Resumed.key(), Resumed(keys[-1] if len(keys) == piece else b""))
    if len(keys) == piece:
        schedule(books, block.time_ms, DueKind.RESUME_ACTIONS, reference)
    return len(keys)


def _redeem(books: Books, block: BlockContext, identifier: bytes, row: ActionRow) -> int:
    """Redeem the next batch of a bond's holders, and return the cost, which is 2 for each holder."""
    row, count = redeem_next(books, block, identifier, row, max(1, _piece(block) // 2))
    if circulating(books, row.terms.asset):
        put_action(books, identifier, row)
        schedule(books, next_round_ms(books, block, row), DueKind.PAY_HOLDERS, identifier)
    else:
        _end(books, block, identifier, row, ActionStatus.PAID, 0)
    return 2 * count


def _forget_holders(books: Books, block: BlockContext, identifier: bytes, row: ActionRow) -> int:
    end_ms, piece = claims_end_ms(books, row), _piece(block)
    if block.time_ms < end_ms:
        schedule(books, end_ms, DueKind.PAY_HOLDERS, identifier)
        return 1
    count = forget_next(books, identifier, piece)
    if count == piece:
        schedule(books, block.time_ms, DueKind.PAY_HOLDERS, identifier)
    else:
        if block.has(Gate.CLAIMS_NEVER_LAPSE):
            is_dated = block.has(Gate.PRICES_KEEP_THEIR_DATE) and outdates_prices(books, block, row.terms)
            note_closed(books, row.terms, row.ex_ms if is_dated else 0)
        _close(books, identifier, row.terms.asset)
    return cost_of(block, count, READING_COST)


def _close(books: Books, identifier: bytes, asset: bytes) -> None:
    books.put(OpenAction, OpenAction.key(asset, identifier), None)
    set_claim_days(books, asset)


def _may_begin(books: Books, block: BlockContext, identifier: bytes, row: ActionRow) -> bool:
    """Return whether the holders are paid now.

    A day that was closed at short notice moves the payment to the next one. Missing funding delays it until the money
    arrives (``FundActionRule``), can be drawn, or the grace period ends.
    """
    calendar = require_calendar(books, row.terms.calendar)
    day = calendar.day_of(row.pay_ms)
    following, _ = calendar.moved_on(day)
    pay_ms = row.pay_ms if following == day else calendar.settlement_ms(following)
    if pay_ms > block.time_ms:
        put_action(books, identifier, replace(row, pay_ms=pay_ms))
        schedule(books, pay_ms, DueKind.PAY_HOLDERS, identifier)
        return False
    if row.missing and row.terms.kind is ActionKind.REDEMPTION and block.has(Gate.OWN_UNITS_NEED_NO_FUNDING):
        row = cancel_own_bonds(books, block, identifier, row)
        put_action(books, identifier, row)
    if row.missing and block.has(Gate.UNFUNDED_INCOME_IS_OWED):
        if block.time_ms >= row.pay_ms + GRACE_MS:
            # The debts of this payment would otherwise take the money that was left for those of a higher rank.
            for senior, missing in senior_payments(books, block, row):
                _draw_available(books, block, senior.terms.id, senior, missing)
                if not senior.is_drawn:  # It is not retried hourly.
                    schedule(books, block.time_ms, DueKind.PAY_HOLDERS, senior.terms.id)
            _draw_available(books, block, identifier, row, row.missing)
            return True
        if not row.is_drawn:
            schedule(books, row.pay_ms + GRACE_MS, DueKind.PAY_HOLDERS, identifier)
    if row.missing and row.is_drawn:
        needed_first = sum(missing for _, missing in senior_payments(books, block, row))
        if not needed_first or needed_first + row.missing <= drawable_money(books, block, row):
            with suppress(Refused):
                row = _pay_in(books, block, identifier, row, row.missing, 0)
        if row.missing:
            schedule(books, block.time_ms + RETRY_MS, DueKind.PAY_HOLDERS, identifier)
    return not row.missing


def drawable_money(books: Books, block: BlockContext, row: ActionRow) -> int:
    """Return the issuer's free money, except that which its older debts reserve."""
    issuer, money = row.terms.by, row.terms.money
    return max(0, disposable(books, block, money, issuer) - reserved_for_debts(books, block, issuer, money))


def _draw_available(books: Books, block: BlockContext, identifier: bytes, row: ActionRow, missing: int) -> None:
    """Pay in the issuer's available money, so that all holders share it."""
    free, mark = drawable_money(books, block, row), books.savepoint()
    try:
        _pay_in(books, block, identifier, row, min(missing, free), 0)
    except Refused:  # There is none, or a guard stops it.
        books.roll_back_to(mark)


def _end(
    books: Books, block: BlockContext, identifier: bytes, row: ActionRow, status: ActionStatus, operation: int
) -> None:
    """Return the remaining funding to the account that paid it in."""
    left, spot, payer = row.paid_in - row.paid, Spot(Bucket.PAID_IN, identifier), row.terms.by
    row = replace(row, status=status, ended_ms=block.time_ms)
    _release_rights(books, row.terms)
    # End the action before freeing its money, because a regulatory order may take it then.
    put_action(books, identifier, row)
    if status is ActionStatus.PAID:
        schedule(books, claims_end_ms(books, row), DueKind.PAY_HOLDERS, identifier)
    else:
        _close(books, identifier, row.terms.asset)
    if left:
        move(books, block, Movement(row.terms.money, payer, spot, payer, FREE_SPOT, left, Cause.RETURN, operation))


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {AnnounceAction: AnnounceActionRule(), WithdrawAction: WithdrawActionRule(), FundAction: FundActionRule()}
)
