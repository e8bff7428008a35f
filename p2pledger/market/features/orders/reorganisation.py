"""Regulatory orders follow a reorganisation into every outturn, in the block in which the outturn arrives.

    an order over an asset that ...     afterwards
    holds all units, or those that      holds the outturns of the held units, cash for fractions included, like a
    were there when it was made         partial freeze of that quantity. The holder's other units of them stay free
    holds a quantity, whenever it       holds that quantity in each outturn, rounded up, and the cash for fractions of
    arrives                             the held units
    takes a quantity of later credits   takes the outturns of that quantity
    waits for encumbered units          waits for the same share of each outturn in that spot
    reaches an omnibus customer         reaches the customer's shares in the outturns
    freezes all holders                 stops every reorganisation that pays in another asset or ends the units. If
                                        it comes after the commit point, it holds each outturn that is paid later

An order that catches all later credits also catches those of a security among the outturns, so units that are on their
way do not escape it. A freeze does so only if the holder had none of that security, which it must leave free.
A seizure that is younger than a spin-off's record date does not extend to its outturns.

Orders over all assets need no change. Only the outturns' registers stay open, so their holds are written together with
each position (``follow_position``). The rows of the asset itself are restated at the end.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import ceil
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, PartRow, Table
from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.order_effects import EVERYTHING, Attachment, OrderOver, rows_over
from p2pledger.market.conditions.orders import OrderRow, change_over, name_of, over_key
from p2pledger.market.conditions.parties import owned_accounts
from p2pledger.market.conditions.reorganisations import Change, Credit, scope_of
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.orders.deferral import DeferredOrder, leaves_outturns
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason

_MAX_ROWS: Final = 512
"""The limit on a party-wide freeze's rows. Above it, outturns are frozen in all of the party's accounts, not one by
one.
"""


@dataclass(frozen=True, slots=True)
class Restated(PartRow):
    """A regulatory order's progress through a conversion, keyed by subject, order and conversion scope.

    For both its held quantity and its base, it counts the old units converted so far and the new units that they
    became.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 207

    old_held: int = 0
    new_held: int = 0
    old_base: int = 0
    new_base: int = 0


def _share(amount: int, part: int, whole: int) -> int:
    """Return ``amount * part / whole``, rounded up and so against the holder."""
    return -(-amount * part // whole)


def _over(books: Books, subject: bytes, asset: bytes, identifier: bytes) -> OrderOver:
    return books.row(OrderOver, over_key(subject, asset, identifier)) or OrderOver()


def _added(quantity: int, more: int) -> int:
    """Return ``quantity + more``, capped below ``EVERYTHING``. A ``quantity`` of ``EVERYTHING`` stays unchanged."""
    return quantity if quantity == EVERYTHING else min(quantity + more, EVERYTHING - 1)


def _standing(books: Books, block: BlockContext, identifier: bytes) -> OrderRow | None:
    order = books.row(OrderRow, identifier)
    return order if order is not None and order.stands_at(block.time_ms) else None


def _deferred(books: Books, identifier: bytes) -> OrderRow | None:
    return books.row(OrderRow, identifier) if books.row(DeferredOrder, DeferredOrder.key(identifier)) else None


def _is_claim(over: OrderOver) -> bool:
    """Return whether a row holds a fixed quantity, whenever the units arrive."""
    return 0 < over.all_hold < EVERYTHING or (0 < over.holds < EVERYTHING and over.base == EVERYTHING)


# Each position


def follow_position(
    books: Books,
    block: BlockContext,
    change: Change,
    account: bytes,
    spot: Spot,
    customer: bytes,
    units: int,
    credits: Sequence[Credit],
) -> None:
    """Extend the regulatory orders over a converted position of ``units`` old units to its new credits."""
    if books.is_empty(Table.ORDERS_OVER):
        return
    asset = credits[0].asset
    _follow_freezes_of_all(books, block, account, spot.bucket, credits)
    for identifier, subject, order, over in _orders_naming(books, block, asset, account):
        reached = credits[:1] if leaves_outturns(books, block, order, change) else credits
        _follow_hold(books, block, identifier, subject, order, over, account, spot, units, reached)
    if spot.bucket is not Bucket.FREE:
        _follow_attachments(books, block, change, account, spot, units, credits)
    for identifier, _, order, _ in _orders_naming(books, block, asset, customer) if customer else ():
        for each, amount, *_ in () if leaves_outturns(books, block, order, change) else credits[1:]:
            if amount and _over(books, customer, each, identifier).is_empty:
                # Any row over a customer stops its share. With a base of 0 it holds none of its own account's units.
                change_over(books, block, identifier, customer, each, OrderOver(holds=amount, base=0))


def _follow_freezes_of_all(
    books: Books, block: BlockContext, account: bytes, bucket: Bucket, credits: Sequence[Credit]
) -> None:
    """Extend freezes of all holders to an account's outturns.

    Such a freeze came after the commit point, or it would have stopped the reorganisation.
    """
    asset, paid = credits[0].asset, [each for each in credits[1:] if each.amount]
    if paid and block.has(Gate.ONE_COMMIT_POINT) and require_asset(books, asset).flags & AssetFlag.ORDERED:
        for key, _ in list(books.rows(OrderOver, NOBODY + asset)):
            if (order := _standing(books, block, key[48:])) is not None and bucket in order.buckets:
                for credit in paid:
                    _hold_more(books, block, key[48:], account, credit.asset, credit.amount)


def _orders_naming(
    books: Books, block: BlockContext, asset: bytes, account: bytes
) -> list[tuple[bytes, bytes, OrderRow, OrderOver]]:
    """Return (identifier, subject, order, row) of the orders over this one asset of an account or of its party."""
    if (row := books.account(account)) is None or not row.flags & AccountFlag.ORDERED.value:
        return []
    return [
        (identifier, subject, order, over)
        for identifier, subject, named, over in rows_over(books, asset, account)
        if named == asset and subject != NOBODY and (order := _standing(books, block, identifier))
    ]


def _follow_hold(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    subject: bytes,
    order: OrderRow,
    over: OrderOver,
    account: bytes,
    spot: Spot,
    units: int,
    credits: Sequence[Credit],
) -> None:
    """Count a converted position toward a regulatory order's quantity and base, and hold its share of the outturns.

    Free units are counted first, as when an order is executed.
    """
    holds = min(over.holds, over.base) if subject == account else 0
    if not (quantity := over.all_hold or holds):
        return
    key, new = Restated.key(subject, identifier, scope_of(books, credits[0].asset)), credits[0].amount
    done = books.row(Restated, key) or Restated()
    holds_proceeds = order.takes and _deferred(books, identifier) is None
    is_reached = spot.bucket in ((Bucket.FREE,) if holds_proceeds else order.buckets)
    held = min(units, quantity - done.old_held) if is_reached else 0
    based = min(units, over.base - done.old_base)
    sums = done.old_held + held, done.new_held + _share(new, held, units)
    books.put(Restated, key, Restated(*sums, done.old_base + based, done.new_base + _share(new, based, units)))
    for credit in credits[1:]:
        amount = _share(credit.amount, held, units)
        if not amount or (_is_claim(over) and not credit.fraction):  # ``_extend_claim`` has added these.
            continue
        if over.all_hold == EVERYTHING and len(order.over) > _MAX_ROWS:
            wide = replace(_over(books, subject, credit.asset, identifier), all_hold=EVERYTHING)
            change_over(books, block, identifier, subject, credit.asset, wide)
            continue
        _hold_more(books, block, identifier, account, credit.asset, amount)


def _hold_more(books: Books, block: BlockContext, identifier: bytes, account: bytes, asset: bytes, amount: int) -> None:
    row = _over(books, account, asset, identifier)
    if row.holds:
        holds, base = _added(row.holds if row.base else 0, amount), _added(row.base, amount)
    else:
        holds, base = amount, books.holding(asset, account).total
    change_over(books, block, identifier, account, asset, replace(row, holds=holds, base=base))


def holds_on_election(books: Books, block: BlockContext, asset: bytes, account: bytes, spot: Spot) -> dict[bytes, int]:
    """Return the elected units that each order over their asset holds. These orders came after the deadline."""
    if not (orders := _orders_naming(books, block, asset, account)):
        return {}
    held = {each.order: each.amount for each in holds_on(books, block, asset, account, spot)}
    for identifier, _, order, _ in orders:
        if _deferred(books, identifier) is not None and spot.bucket in order.buckets:
            held[identifier] = amount_in(books, asset, account, spot)
    return {identifier: held[identifier] for identifier, *_ in orders if identifier in held}


def follow_election(
    books: Books,
    block: BlockContext,
    account: bytes,
    held: Mapping[bytes, int],
    units: int,
    accepted: int,
    credits: Sequence[Credit],
) -> None:
    """Extend the regulatory orders that held elected units (``holds_on_election``) to the outturns just received.

    A deferred order with a quantity applies to its subject's other units first. Only the remainder of the quantity
    applies to the accepted units.
    """
    _follow_freezes_of_all(books, block, account, Bucket.ESCROWED, credits)
    for identifier, part in held.items():
        whole = units
        if (order := _deferred(books, identifier)) is not None and order.quantity:
            accounts = (order.account,) if order.account else owned_accounts(books, order.party)
            others = sum(books.holding(credits[0].asset, each).total for each in accounts)
            part, whole = max(0, min(accepted, order.quantity - others)), accepted
            if deferred := books.row(DeferredOrder, key := DeferredOrder.key(identifier)):
                books.put(DeferredOrder, key, replace(deferred, elected=min(order.quantity, deferred.elected + part)))
        for credit in credits[1:] if part else ():
            if amount := _share(credit.amount, part, whole):
                _hold_more(books, block, identifier, account, credit.asset, amount)


def _follow_attachments(
    books: Books, block: BlockContext, change: Change, account: bytes, spot: Spot, units: int, credits: Sequence[Credit]
) -> None:
    """Give the orders that wait for a spot's units their shares of its credits. No unit goes to two orders."""
    asset, seen = credits[0].asset, 0
    for key, over in list(books.rows(OrderOver, account + asset)):
        identifier, waited = key[48:], sum(each.amount for each in over.attached if each.spot == spot)
        order = _standing(books, block, identifier) if waited else None
        if order is None or leaves_outturns(books, block, order, change):
            continue
        before, seen = seen, min(units, seen + waited)
        for index, credit in reversed(list(enumerate(credits))):  # The asset last: an order without rows is executed.
            row = _over(books, account, credit.asset, identifier)
            earlier = [each for each in row.attached if each.spot == spot and index]
            amount = _share(credit.amount, seen, units) - _share(credit.amount, before, units)
            amount += sum(each.amount for each in earlier)
            reserved = max([credit.amount + each.reserved for each in earlier], default=credit.amount)
            attached = [each for each in row.attached if each.spot != spot]
            attached += [Attachment(spot, amount, reserved)] if amount else []
            change_over(books, block, identifier, account, credit.asset, replace(row, attached=tuple(attached)))


# Followers


def _stays(books: Books, block: BlockContext, change: Change, identifier: bytes) -> bool:
    order = books.row(OrderRow, identifier)
    return order is not None and leaves_outturns(books, block, order, change)


def _check(books: Books, block: BlockContext, change: Change, key: bytes, over: OrderOver) -> None:
    if (change.others or not change.kept) and _standing(books, block, key[48:]):
        raise Refused(Reason.ORDER_STOPS, f"{name_of(key[48:])} freezes all holders")


def _extend_claim(books: Books, block: BlockContext, change: Change, key: bytes, over: OrderOver) -> None:
    subject, identifier = key[:32], key[48:]
    if key[32:48] != change.asset or not _is_claim(over):
        return
    for asset, ratio in change.ratios.items():
        if asset == change.asset:
            continue
        row = _over(books, subject, asset, identifier)
        if over.all_hold:
            row = replace(row, all_hold=_added(row.all_hold, ceil(over.all_hold * ratio)))
        else:
            row = replace(row, holds=_added(row.holds, ceil(over.holds * ratio)), base=EVERYTHING)
        change_over(books, block, identifier, subject, asset, row)


def _securities(books: Books, change: Change) -> list[bytes]:
    return [asset for asset in change.others if require_asset(books, asset).kind is not AssetKind.MONEY]


def _extend_freeze(books: Books, block: BlockContext, change: Change, key: bytes, over: OrderOver) -> None:
    subject, identifier = key[:32], key[48:]
    if key[32:48] != change.asset or not (over.all_hold == EVERYTHING or over.holds == over.base == EVERYTHING):
        return
    if _stays(books, block, change, identifier):
        return
    if (order := _deferred(books, identifier)) is not None and (order.quantity or not order.catches_later):
        return  # Its row is unlimited only while it waits.
    if subject == NOBODY and block.has(Gate.ONE_COMMIT_POINT):
        return  # The outturn has other holders too.
    for asset in _securities(books, change):
        accounts = owned_accounts(books, subject) if over.all_hold else (subject,)
        if not any(books.holding(asset, account).total for account in accounts):
            row = _over(books, subject, asset, identifier)
            row = (
                replace(row, all_hold=EVERYTHING) if over.all_hold else replace(row, holds=EVERYTHING, base=EVERYTHING)
            )
            change_over(books, block, identifier, subject, asset, row)


def _restate(books: Books, block: BlockContext, change: Change, key: bytes, over: OrderOver) -> None:
    subject, identifier = key[:32], key[48:]
    if key[32:48] != change.asset or _stays(books, block, change, identifier):
        return
    done = books.row(Restated, Restated.key(subject, identifier, scope_of(books, change.asset))) or Restated()

    def restated(quantity: int, old: int = 0, new: int = 0) -> int:
        if quantity == EVERYTHING:
            return quantity if change.kept else 0
        return _added(new, ceil(max(0, quantity - old) * change.kept))

    holds, base = restated(over.holds), over.base
    if 0 < base < EVERYTHING and over.holds:
        base = min(restated(base, done.old_base, done.new_base), books.holding(change.asset, subject).total)
        holds = holds if over.holds == EVERYTHING else restated(over.holds, done.old_held, done.new_held)
    elif base == EVERYTHING and holds:  # A partial call may have drawn less than the share of the held units.
        holds = max(holds, done.new_held)
    all_hold = max(restated(over.all_hold), done.new_held) if over.all_hold else 0
    takes = over.all_take or over.takes
    outturn = change.outturn(takes)
    if takes == EVERYTHING:
        outturn = dict.fromkeys(_securities(books, change), EVERYTHING) | {change.asset: restated(takes)}
    takes = outturn.pop(change.asset, 0)
    for asset, amount in outturn.items():
        row = _over(books, subject, asset, identifier)
        row = _taking(row, over, min((row.all_take or row.takes) + amount, EVERYTHING))
        change_over(books, block, identifier, subject, asset, row)
    row = replace(over, holds=holds, base=base if holds else EVERYTHING, all_hold=all_hold)
    change_over(books, block, identifier, subject, change.asset, _taking(row, over, min(takes, EVERYTHING)))


def _taking(row: OrderOver, like: OrderOver, amount: int) -> OrderOver:
    return replace(row, all_take=amount) if like.all_take else replace(row, takes=amount)


def _forget(books: Books, block: BlockContext, change: Change, key: bytes, row: Restated) -> None:
    if key == Restated.key(key[1:65], scope_of(books, change.asset)):
        books.put(Restated, key, None)


FOLLOWERS: Final = (
    Follower(OrderOver, Stage.CHECK, _check, lambda asset: NOBODY + asset),
    Follower(OrderOver, Stage.PREPARE, _extend_claim),
    Follower(OrderOver, Stage.PREPARE, _extend_freeze),
    Follower(OrderOver, Stage.RESTATE, _restate),
    Follower(Restated, Stage.RESTATE, _forget, lambda asset: Restated.prefix()),
)
