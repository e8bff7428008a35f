"""The rules that issue and appeal regulatory orders.

``conditions/powers.py`` gives a power's effect on a unit, ``conditions/held.py`` computes holds, and ``seizure.py``
seizes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.account_counts import count_accounts
from p2pledger.market.conditions.held import parts_to_hold
from p2pledger.market.conditions.order_effects import EVERY_ASSET, EVERYTHING, OrderOver
from p2pledger.market.conditions.orders import (
    MAX_ACCOUNTS_TOGETHER,
    AppealRow,
    NativeFreeze,
    OrderRow,
    OrderStatus,
    accounts_under,
    change_over,
    end_order,
    name_of,
)
from p2pledger.market.conditions.parties import (
    accounts_of,
    beneficial_owner_of,
    beneficial_party_of,
    has_role,
    party_of,
    sub_accounts_of,
)
from p2pledger.market.conditions.pools import cover_notes, require_no_pool_account
from p2pledger.market.conditions.powers import TABLE, Outcome
from p2pledger.market.conditions.reorganisations import (
    Closure,
    converting_among,
    converting_assets,
    must_wait,
    old_units_until_ms,
)
from p2pledger.market.conditions.repeats import note_private_id, repeated_ids
from p2pledger.market.conditions.retired import missing, require_not_retired
from p2pledger.market.containment import suppress_rule_errors
from p2pledger.market.feature import Catalogue
from p2pledger.market.features.orders.deferral import DeferredOrder, take_parts
from p2pledger.market.features.orders.limits import OrderLimits
from p2pledger.market.features.orders.seizure import holdings_in, seize, subject_of
from p2pledger.market.features.orders.sums import begin_summing
from p2pledger.market.features.parties.sub_accounts import has_share, segregate_for_order
from p2pledger.market.holdings.due import DueKind, schedule, schedule_resumption
from p2pledger.market.holdings.stop import STOP_KEY, MarketStop, current_stop
from p2pledger.market.rule import BlockContext, Refused, require_account, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Appeal, Order, Power
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

_MAX_SPREAD: Final = 512
"""The maximum number of holdings in a freeze that does not catch later credits."""
_ACCOUNTS_A_UNIT: Final = 16
MAX_APPEALS: Final = 64
"""The maximum number of appeals against one order."""


class OrderRule:
    """Issues or lifts a regulatory order on the holdings of a party, an account or all holders.

    who may     two regulators that are different parties
    signed by   authority, then approver
    needs       a scope: a party, an account (of that party, if both are named), an asset, or one asset of a party or
                account; without a party or account, only a freeze that catches later credits.
                *freeze*: no quantity. *partial freeze*: an asset and a quantity. *clawback*, *forced transfer*: a
                target outside the scope; an asset if there is a quantity. *release*: the order to lift, which must be
                in force, and no terms of its own.
                The expiry and the appeal deadline are in the future, or 0.
    changes     each unit in scope, by the table of powers ('p2pledger docs regulatory-orders'); the order; the flags of
                the affected accounts or asset, while the order applies; its expiry is scheduled
    refuses     not_permitted, second_approver, identifier_used, order_expired, bad_order (naming the invalid field),
                unknown_party, unknown_account, unknown_asset, unknown_order, order_ended, out_of_reach (naming bucket
                and power), order_short, order_too_wide, pool_account
    """

    def __init__(self, catalogue: Catalogue) -> None:
        self._catalogue = catalogue

    def must_sign(self, books: Books, operation: Order) -> Iterator[bytes]:
        yield operation.authority
        yield operation.approver

    def execute(self, books: Books, operation: Order, block: BlockContext) -> None:
        asset = operation.asset or None
        permissions.require(books, block, operation.authority, operation.code, asset=asset, amount=operation.quantity)
        require_approver(books, operation.authority, operation.approver)
        identifier = operation.id
        for earlier in identifier, *repeated_ids(books, block, operation):
            if books.row(OrderRow, earlier) is not None:
                raise Refused(Reason.IDENTIFIER_USED)
            require_not_retired(books, earlier)
        note_private_id(books, block, operation)
        for moment in (operation.expires_ms, operation.appeal_until_ms):
            if moment and moment < block.time_ms:
                raise Refused(Reason.ORDER_EXPIRED)
        _require_fitting(operation)
        _require_scope(books, operation)
        order = OrderRow(
            operation.power,
            operation.authority,
            operation.approver,
            operation.party,
            operation.account,
            operation.asset,
            operation.quantity,
            operation.document,
            block.height,
            block.time_ms,
            operation.expires_ms,
            operation.appeal_until_ms,
            operation.consumes,
            operation.catches_later,
            operation.target,
            operation.lifts,
            only=operation.only,
        )
        if order.power is Power.RELEASE:
            _lift(books, block, identifier, order)
            return
        stops_shares = order.power is Power.FREEZE and order.catches_later
        if order.party and not (order.account or stops_shares) and block.has(Gate.CUSTOMERS_ARE_OWNERS):
            segregate_for_order(books, block, order.party, order.asset)
        _enter(books, identifier, order)
        may_wait = (order.party or order.account) and block.has(Gate.WAITING_ACTIONS_STAY_LOCAL)
        if may_wait and converting_assets(books):
            _apply_or_defer(self._catalogue, books, block, identifier, order)
        else:
            _apply(self._catalogue, books, block, identifier, order)
        _end_if_executed(books, block, identifier)


def _enter(books: Books, identifier: bytes, order: OrderRow) -> None:
    books.put(OrderRow, identifier, order)
    if order.expires_ms:
        schedule(books, min(order.expires_ms + 1, U64_MAX), DueKind.ORDER_EXPIRY, identifier)


def _apply(
    catalogue: Catalogue, books: Books, block: BlockContext, identifier: bytes, order: OrderRow, left_out: bytes = b""
) -> None:
    limits = OrderLimits(books, block)
    if order.takes:
        effects = seize(catalogue, books, block, identifier, order, limits, left_out)
        stored = _require_order(books, identifier)
        books.put(OrderRow, identifier, replace(stored, effects=(*stored.effects, *effects)))
    else:
        begin_summing(books, block)
        _freeze(books, block, identifier, order, left_out)
    limits.require_room(_require_order(books, identifier))


def _end_if_executed(books: Books, block: BlockContext, identifier: bytes) -> None:
    order = _require_order(books, identifier)
    if order.takes and not order.over and order.status is OrderStatus.STANDING:
        end_order(books, block, identifier, order, OrderStatus.EXECUTED)


def _end(books: Books, block: BlockContext, identifier: bytes, order: OrderRow, status: OrderStatus) -> None:
    """End a regulatory order.

    If the order was deferred, schedule its task again, even if that task was parked or cancelled. Record dates cannot
    end until the task has run.
    """
    end_order(books, block, identifier, order, status)
    if books.row(DeferredOrder, DeferredOrder.key(identifier)) is not None:
        schedule(books, 0, DueKind.SPREAD_FREEZE, identifier)


def _apply_or_defer(
    catalogue: Catalogue, books: Books, block: BlockContext, identifier: bytes, order: OrderRow
) -> None:
    """Apply an order as far as no conversion is in its way, and defer the rest (``deferral.py``)."""
    visits_all = not order.asset and (order.takes or not order.catches_later)
    left_out = converting_among(books, dict(holdings_in(books, order))) if visits_all else b""
    mark = books.savepoint()

    def is_due_to_conversion(error: Exception) -> bool:
        has_no_others = bool(left_out) and isinstance(error, Refused) and error.reason is Reason.ORDER_SHORT
        return has_no_others or must_wait(books)

    with suppress_rule_errors(is_due_to_conversion):
        _apply(catalogue, books, block, identifier, order, left_out)
    if must_wait(books):
        books.roll_back_to(mark)
        _defer(books, block, identifier, order)
    elif left_out:
        _defer(books, block, identifier, replace(order, asset=left_out))


def _defer(books: Books, block: BlockContext, identifier: bytes, order: OrderRow) -> None:
    if not order.catches_later and not any(holdings_in(books, order)):
        raise Refused(Reason.ORDER_SHORT)
    _hold(books, block, identifier, order)
    OrderLimits(books, block).require_room(_require_order(books, identifier))
    is_converting = order.asset in converting_assets(books)
    units_ms = old_units_until_ms(books, order.asset, block.time_ms) - 1 if is_converting else block.time_ms
    books.put(DeferredOrder, DeferredOrder.key(identifier), DeferredOrder(order.asset, units_ms))
    schedule(books, 0, DueKind.SPREAD_FREEZE, identifier)


def _hold(books: Books, block: BlockContext, identifier: bytes, order: OrderRow) -> None:
    begin_summing(books, block)
    _freeze(books, block, identifier, replace(order, quantity=0, catches_later=True))


def _execute_deferred(
    catalogue: Catalogue, books: Books, block: BlockContext, identifier: bytes, order: OrderRow, deferred: DeferredOrder
) -> None:
    """Execute a deferred order, which can no longer be refused.

    If fewer units than its quantity are in reach, it takes those. If it cannot be executed on some units, it freezes
    them instead.
    """
    if deferred.asset:
        require_asset(books, deferred.asset)  # This postpones the task.
    parts = take_parts(books, block, identifier, order, deferred)
    # A seizure has ended if it has lost its last row.
    _enter(books, identifier, replace(order, over=_require_order(books, identifier).over))
    for part in parts:
        for attempt in (part, replace(part, quantity=0)):
            mark = books.savepoint()
            try:
                _apply(catalogue, books, block, identifier, attempt)
            except Refused as refusal:
                books.roll_back_to(mark)
                if refusal.reason is Reason.ORDER_SHORT:
                    continue
                _hold(books, block, identifier, part)
            break
    _end_if_executed(books, block, identifier)


def _require_order(books: Books, identifier: bytes) -> OrderRow:
    row = books.row(OrderRow, identifier)
    if row is None:
        raise missing(books, identifier, Reason.UNKNOWN_ORDER)
    return row


def require_approver(books: Books, authority: bytes, approver: bytes) -> None:
    """Require two different regulators that are not accounts of the same party."""
    if not has_role(books, approver, Role.REGULATOR):
        raise Refused(Reason.SECOND_APPROVER)
    if party_of(books, approver) == party_of(books, authority):
        raise Refused(Reason.SECOND_APPROVER)


def _require_fitting(operation: Order) -> None:
    """Require consistent fields, independently of the state; ``bad_order`` names the inconsistency."""

    def require(fits: bool, what: str) -> None:
        if not fits:
            raise Refused(Reason.BAD_ORDER, rule=what)

    power = operation.power
    require(len(set(operation.consumes)) == len(operation.consumes), "a bucket twice")
    if operation.only:
        require(power in (Power.CLAWBACK, Power.FORCED_TRANSFER), "only a seizure names locks and encumbrances")
        require(bool(operation.account and operation.asset), "locks and encumbrances need an account and an asset")
        require(not operation.catches_later, "a seizure of named locks and encumbrances catches no later credits")
        require(len(set(operation.only)) == len(operation.only), "a lock or encumbrance twice")
    if power is Power.RELEASE:
        terms = (
            operation.party, operation.account, operation.asset, operation.quantity, operation.target,
            operation.expires_ms, operation.appeal_until_ms, operation.consumes, operation.catches_later,
        )  # fmt: skip
        require(bool(operation.lifts), "a release names the order that it lifts")
        require(not any(terms), "a release has no terms of its own")
        return
    somebody = bool(operation.party or operation.account)
    require(not operation.lifts, "only a release lifts an order")
    require(somebody or bool(operation.asset), "no scope")
    if power in (Power.FREEZE, Power.PARTIAL_FREEZE):
        require(not operation.target, "a freeze has no target")
        named = operation.consumes or tuple(Bucket)
        later = any(TABLE[bucket, power] is Outcome.EFFECTIVE_WHEN_ENCUMBRANCE_ENDS for bucket in named)
        require(not later or Bucket.FREE in named, "what is held when it is free needs the free bucket")
    if power is Power.FREEZE:
        require(not operation.quantity, "a freeze has no quantity")
    elif power is Power.PARTIAL_FREEZE:
        require(bool(operation.quantity), "no quantity")
    else:
        require(bool(operation.target), "no target")
    require(not operation.quantity or bool(operation.asset), "a quantity of no asset")
    if not somebody:
        require(power is Power.FREEZE and operation.catches_later, "over everybody there is only a lasting freeze")


def _require_scope(books: Books, operation: Order) -> None:
    """Require that the named party, account and asset exist, and that the target is outside the scope."""
    require_no_pool_account(books, operation.account, operation.target)
    if operation.party and books.read(Table.PARTIES, operation.party) is None:
        raise Refused(Reason.UNKNOWN_PARTY)
    if operation.account:
        require_account(books, operation.account)
        if operation.party and beneficial_party_of(books, operation.account) != operation.party:
            raise Refused(Reason.BAD_ORDER, rule="the account is not the party's")
    if operation.asset:
        require_asset(books, operation.asset)
    if operation.target:
        require_account(books, operation.target)
        if operation.target == operation.account:
            raise Refused(Reason.BAD_ORDER, rule="the target is in the scope")
        if not operation.account and beneficial_owner_of(books, operation.target) == operation.party:
            raise Refused(Reason.BAD_ORDER, rule="the target is in the scope")


def _lift(books: Books, block: BlockContext, identifier: bytes, release: OrderRow) -> None:
    lifted = _require_order(books, release.lifts)
    if not lifted.stands_at(block.time_ms):
        raise Refused(Reason.ORDER_ENDED, rule=name_of(release.lifts))
    _end(books, block, release.lifts, lifted, OrderStatus.LIFTED)
    if (stop := current_stop(books)) is not None and stop.order == release.lifts:
        books.put(MarketStop, STOP_KEY, replace(stop, until_ms=block.time_ms))
        schedule(books, block.time_ms + 1, DueKind.ORDER_EXPIRY, stop.order)  # It asks for the block that resumes.
    done = replace(release, status=OrderStatus.EXECUTED, ended_height=block.height, ended_ms=block.time_ms)
    books.put(OrderRow, identifier, done)


def _freeze(books: Books, block: BlockContext, identifier: bytes, order: OrderRow, left_out: bytes = b"") -> None:
    """Write the rows of a freeze: one for its subject if it covers later credits, else one for each existing
    holding.
    """
    quantity = order.quantity or EVERYTHING
    if order.party or order.account:
        subject, all_accounts = subject_of(order)
        if all_accounts:
            accounts_under(books, subject)
            if quantity < EVERYTHING and count_accounts(books, block, subject) > MAX_ACCOUNTS_TOGETHER:
                raise Refused(Reason.ORDER_TOO_WIDE)
        is_staked = block.spec.engine in ("pos", "dpos") and block.has(Gate.FROZEN_MONEY_CANNOT_STAKE)
        if is_staked and not order.asset and not order.takes and Bucket.FREE in order.buckets:
            books.put(NativeFreeze, NativeFreeze.key(subject, identifier), NativeFreeze(all_accounts, order.expires_ms))
    else:
        subject, all_accounts = NOBODY, True
    if order.catches_later:
        row = OrderOver(all_hold=quantity) if all_accounts else OrderOver(holds=quantity)
        change_over(books, block, identifier, subject, order.asset or EVERY_ASSET, row)
        return
    holdings = dict(holdings_in(books, order, left_out))
    converting = converting_among(books, holdings)
    if converting and block.has(Gate.WAITING_ACTIONS_STAY_LOCAL):
        require_asset(books, converting)  # This defers the order.
    elif order.asset or not converting:
        _spread(books, block, identifier, order, holdings)
    elif sum(map(len, holdings.values())) > _MAX_SPREAD:
        raise Refused(Reason.ORDER_TOO_WIDE)
    else:  # The balances are a mix of old and new units, so it holds everything until they can be read.
        row = OrderOver(all_hold=quantity) if all_accounts else OrderOver(holds=quantity)
        change_over(books, block, identifier, subject, EVERY_ASSET, row)
        schedule(books, block.time_ms, DueKind.SPREAD_FREEZE, identifier)


def execute_deferred(catalogue: Catalogue, books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: applies an order that was made during a conversion to the holdings that exist after it."""
    order, deferred = books.row(OrderRow, reference), books.row(DeferredOrder, DeferredOrder.key(reference))
    if deferred is not None:
        books.put(DeferredOrder, DeferredOrder.key(reference), None)
        for key, closure in list(books.rows(Closure)):
            if closure.is_held:  # Its record date may have waited for this order.
                schedule_resumption(books, key[1:17])
    if order is None or not order.stands_at(block.time_ms):
        return 1
    if deferred is not None:
        _execute_deferred(catalogue, books, block, reference, order, deferred)
        return _MAX_SPREAD
    # Rules version 5 defers only a freeze of all assets.
    if converting := converting_assets(books):
        require_asset(books, converting[0])  # This postpones the task.
        return 1
    mark = books.savepoint()
    try:
        change_over(books, block, reference, subject_of(order)[0], EVERY_ASSET, OrderOver())
        _spread(books, block, reference, order, dict(holdings_in(books, order)))
    except Refused as refusal:
        if refusal.reason is Reason.ORDER_TOO_WIDE:  # It goes on holding everything.
            books.roll_back_to(mark)
    return _MAX_SPREAD


def _spread(
    books: Books, block: BlockContext, identifier: bytes, order: OrderRow, holdings: Mapping[bytes, list[bytes]]
) -> None:
    quantity, spread = order.quantity or EVERYTHING, 0
    for asset, accounts in holdings.items():
        is_all = quantity == EVERYTHING
        parts = dict.fromkeys(accounts, EVERYTHING) if is_all else parts_to_hold(books, block, order, asset, accounts)
        spread += len(parts)
        if spread > _MAX_SPREAD:
            raise Refused(Reason.ORDER_TOO_WIDE)
        for account, amount in parts.items():
            row = OrderOver(holds=amount, base=books.holding(asset, account).total)
            change_over(books, block, identifier, account, asset, row)
    if not cover_notes(books, identifier, subject_of(order)[0], order.asset) and not spread:
        raise Refused(Reason.ORDER_SHORT)


class AppealRule:
    """Records an appeal against an order. The appeal does not suspend the order, which only regulators can lift.

    who may     the affected party or account; for an order on all holders, the asset's issuer and any holder; for a
                market-wide stop, any party
    signed by   party
    needs       an order that is in force, or is executed and has an appeal deadline; that deadline has not passed; no
                earlier appeal by the same party
    changes     the order has one more appeal
    refuses     unknown_order, not_permitted, order_ended, bad_appeal
    """

    def must_sign(self, books: Books, operation: Appeal) -> Iterator[bytes]:
        yield operation.party

    def execute(self, books: Books, operation: Appeal, block: BlockContext) -> None:
        identifier, party = operation.order, operation.party
        order = _require_order(books, identifier)
        permissions.require(books, block, party, operation.code)
        can_be = order.stands_at(block.time_ms) or (order.status is OrderStatus.EXECUTED and order.appeal_until_ms)
        if not can_be:
            raise Refused(Reason.ORDER_ENDED, rule=name_of(identifier))
        if order.appeal_until_ms and block.time_ms > order.appeal_until_ms:
            raise Refused(Reason.BAD_APPEAL, rule="the time for appeals has passed")
        if not _concerns(books, block, order, party):
            raise Refused(Reason.BAD_APPEAL, rule="the order does not concern the party")
        if any(appeal.party == party for appeal in order.appeals) or len(order.appeals) >= MAX_APPEALS:
            raise Refused(Reason.BAD_APPEAL, rule="it was appealed against")
        appeal = AppealRow(party, operation.document, block.height, block.time_ms)
        books.put(OrderRow, identifier, replace(order, appeals=(*order.appeals, appeal)))


def _concerns(books: Books, block: BlockContext, order: OrderRow, party: bytes) -> bool:
    if order.account:
        return party in (order.account, party_of(books, order.account), beneficial_owner_of(books, order.account))
    if order.party:
        return party == order.party or party_of(books, party) == order.party
    if not order.asset:
        return order.is_market_stop and party_of(books, party) == party
    asset = require_asset(books, order.asset)
    held = {subject for subject, _ in order.over}  # It may hold the outturns of former holders.
    is_direct = party == asset.issuer or any(
        account in held or books.holding(order.asset, account).total
        for account in {party, *accounts_of(books, party), *sub_accounts_of(books, party)}
    )
    return is_direct or (block.has(Gate.CUSTOMERS_ARE_OWNERS) and has_share(books, block, party, order.asset))


def expire_order(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: expires an order. The cost is the number of its rows, and a part of its party's accounts."""
    order = books.row(OrderRow, reference)
    if order is None or order.status is not OrderStatus.STANDING:
        return 1
    _end(books, block, reference, order, OrderStatus.EXPIRED)
    is_wide = order.party and not order.account and block.has(Gate.BOUNDED_ORDERS)
    accounts = sum(1 for _ in accounts_of(books, order.party)) if is_wide else 0
    return max(1, len(order.over)) + accounts // _ACCOUNTS_A_UNIT
