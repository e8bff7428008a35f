"""The rows of regulatory orders: their scope and remaining effect.

An order's *scope* is a party with all its accounts, one account, or everybody; in one asset or in all. ORDERS stores
the order as issued. ORDERS_OVER stores its remaining effect, keyed by subject (party, account, or zeros for everybody)
and asset (zeros for all), in up to three parts:

    holds      units that must stay in place: frozen units, and proceeds to which a clawback attached
    takes      future units that go to the order's target as soon as they are free
    attached   units in a given spot that the order seizes when they return from it

An order that catches later credits has one row over its subject, regardless of holdings, so a party's later accounts
inherit it. Any other order is spread over the holdings that exist when it is issued. It records each holding's balance
as the *base*, and never holds more than remains of it. An order with no rows left is executed; a release or expiry
removes the rows.

The held units are not stored but computed on demand from these rows (``held.py``).
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, PartRow, Table, TableRow
from p2pledger.market.conditions.exemptions import PastExemption, keep_exemption, requeue_stopped_trades
from p2pledger.market.conditions.late_seizures import Seized, note_seized
from p2pledger.market.conditions.order_effects import EVERYTHING, OrderOver, rows_over
from p2pledger.market.conditions.parties import (
    MAX_ACCOUNTS,
    beneficial_party_of,
    customer_of,
    live_accounts_of,
    owned_accounts,
    sub_accounts_of,
)
from p2pledger.market.conditions.pools import PoolFreeze
from p2pledger.market.conditions.powers import Outcome
from p2pledger.market.conditions.segregation import is_segregated
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, encumbrances_of, locked_by
from p2pledger.market.holdings.due import DueKind, unschedule
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag, set_account_flag, set_asset_flag
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import since

MAX_ACCOUNTS_TOGETHER: Final = 256
"""The maximum number of a party's accounts across which a regulatory order can hold a single quantity.

The limit exists because a movement in any of these accounts reads them all.
"""


class OrderStatus(IntEnum):
    """A regulatory order's status. The numbers are stored in rows of ORDERS."""

    STANDING = 0
    EXECUTED = 1
    LIFTED = 2
    EXPIRED = 3


@dataclass(frozen=True, slots=True)
class Effect:
    """The immediate effect of a regulatory order on the units in one bucket of one holding."""

    account: bytes
    asset: bytes
    bucket: Bucket
    outcome: Outcome
    amount: int


@dataclass(frozen=True, slots=True)
class AppealRow:
    """An appeal against a regulatory order: the appellant, the document and the time."""

    party: bytes
    document: bytes
    height: int
    time_ms: int


@dataclass(frozen=True, slots=True)
class OrderRow(TableRow):
    """A regulatory order as it was issued, and its status (table ORDERS).

    ``party``, ``account``, ``asset``, ``target`` and ``lifts`` are empty if none is named. ``over`` lists its rows of
    ORDERS_OVER as (subject, asset). ``effects`` records the units that it took or attached when it was issued. The
    units that a freeze holds are not stored (``holds_on``). ``ended_ms`` is 0 while it is in force.
    """

    table: ClassVar[Table] = Table.ORDERS

    power: Power
    authority: bytes
    approver: bytes
    party: bytes
    account: bytes
    asset: bytes
    quantity: int
    document: bytes
    entered_height: int
    entered_ms: int
    expires_ms: int
    appeal_until_ms: int
    consumes: tuple[Bucket, ...]
    catches_later: bool
    target: bytes
    lifts: bytes
    status: OrderStatus = OrderStatus.STANDING
    ended_height: int = 0
    ended_ms: int = 0
    over: tuple[tuple[bytes, bytes], ...] = ()
    effects: tuple[Effect, ...] = ()
    appeals: tuple[AppealRow, ...] = ()
    only: Annotated[tuple[bytes, ...], since(5)] = ()

    @property
    def is_market_stop(self) -> bool:
        return self.power is Power.FREEZE and not (self.party or self.account or self.asset)

    @property
    def buckets(self) -> tuple[Bucket, ...]:
        """The buckets that the order reaches, in the sequence in which it consumes them."""
        return self.consumes or tuple(Bucket)

    @property
    def takes(self) -> bool:
        """Whether the order seizes units for a target, as a clawback or a forced transfer does."""
        return self.power in (Power.CLAWBACK, Power.FORCED_TRANSFER)

    def seized(self, account: bytes, target: bytes, units: int, customer: bytes = b"") -> Seized:
        return Seized(self.entered_ms, account, target, units, customer, takes_all=not self.asset)

    def stands_at(self, time_ms: int) -> bool:
        return self.status is OrderStatus.STANDING and not (self.expires_ms and time_ms > self.expires_ms)


@dataclass(frozen=True, slots=True)
class NativeFreeze(PartRow):
    """Marks a party or account while all its assets are frozen. Only pos and dpos networks have these rows.

    The operations ``pay`` and ``stake`` check this row instead of ORDERS_OVER, whose rows may number thousands, or be
    keyed by other accounts.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 214

    all_accounts: bool
    expires_ms: int


def over_key(subject: bytes, asset: bytes, order: bytes) -> bytes:
    """Return the key of an order's remaining effect on a subject and asset. One subject's keys sort together."""
    return subject + asset + order


def name_of(order: bytes) -> str:
    """Return an order's name in refusals: `order` and the first eight digits of its identifier."""
    return f"order {order.hex()[:8]}"


def name_over(books: Books, account: bytes, order: bytes) -> str:
    """Return an order's name in a refusal about an account. For a sub-account, its digits would reveal the customer."""
    return "a regulatory order" if customer_of(books, account) else name_of(order)


# Reading orders -------------------------------------------------------------------------------------------------------


def spots_of(books: Books, asset: bytes, account: bytes) -> list[tuple[Spot, int]]:
    """Return (spot, amount) for each spot of a holding that has units, by bucket and then by reference."""
    free = books.holding(asset, account).free
    spots = [*locked_by(books, asset, account), *encumbrances_of(books, asset, account)]
    spots.sort(key=lambda spot: (spot[0].bucket, spot[0].reference))
    return [(FREE_SPOT, free), *spots] if free else spots


def accounts_under(books: Books, party: bytes) -> list[bytes]:
    """Return a party's live accounts, and its sub-accounts.

    Refuse with ``order_too_wide`` if there are more than one regulatory order can cover.
    """
    accounts = []
    for account in live_accounts_of(books, party):
        accounts.append(account)
        if len(accounts) > MAX_ACCOUNTS:
            raise Refused(Reason.ORDER_TOO_WIDE)
    return [*accounts, *sub_accounts_of(books, party)]


def orders_over(books: Books, asset: bytes, account: bytes) -> tuple[bytes, ...]:
    """Return the sorted identifiers of all regulatory orders that cover a holding."""
    return tuple(sorted({order for order, _, _, _ in rows_over(books, asset, account)}))


# Seizures -------------------------------------------------------------------------------------------------------------


def attachments_of(
    books: Books, block: BlockContext, account: bytes, asset: bytes = b""
) -> list[tuple[bytes, bytes, OrderRow, OrderOver]]:
    """Return (identifier, asset, order, row) of the orders that wait for an account's encumbered units, by age."""
    found = []
    for key, row in books.rows(OrderOver, account + asset):
        if row.attached:
            order = books.row(OrderRow, key[48:])
            assert order is not None, "the state is broken: what lies over a holding is no order"
            if order.stands_at(block.time_ms):
                found.append((key[48:], key[32:48], order, row))
    return sorted(found, key=lambda item: (item[2].entered_height, item[0]))


def attached_to(books: Books, asset: bytes, account: bytes) -> dict[Spot, int]:
    """Return the units that orders already wait for in each spot of a holding. Spots without any are omitted."""
    attached: dict[Spot, int] = {}
    for _, row in books.rows(OrderOver, account + asset):
        for item in row.attached:
            attached[item.spot] = attached.get(item.spot, 0) + item.amount
    return attached


def takes_of(
    books: Books, block: BlockContext, asset: bytes, account: bytes
) -> list[tuple[bytes, bytes, bytes, OrderRow, OrderOver]]:
    """Return the regulatory orders that seize the units arriving in a holding, oldest first.

    Each item is (order identifier, subject, asset or ``EVERY_ASSET``, order, row).
    """
    found = []
    for identifier, subject, named, row in rows_over(books, asset, account):
        if (row.all_take and not is_segregated(books, block, account)) or (row.takes and subject == account):
            order = books.row(OrderRow, identifier)
            assert order is not None, "the state is broken: what lies over a holding is no order"
            if order.stands_at(block.time_ms):
                found.append((identifier, subject, named, order, row))
    return sorted(found, key=lambda item: (item[3].entered_height, item[0]))


# Changing orders ------------------------------------------------------------------------------------------------------


def change_over(
    books: Books, block: BlockContext, identifier: bytes, subject: bytes, asset: bytes, row: OrderOver
) -> None:
    """Write an order's remaining effect on a subject, and update the flags and the order's own list of rows.

    A seizing order that has nothing left to wait for is marked as executed.
    """
    order = books.row(OrderRow, identifier)
    assert order is not None, "the state is broken: what lies over a holding is no order"
    key = over_key(subject, asset, identifier)
    before = books.row(OrderOver, key) or OrderOver()
    there = (subject, asset) in order.over
    if row.is_empty:
        books.put(OrderOver, key, None)
        if there:
            order = replace(order, over=tuple(item for item in order.over if item != (subject, asset)))
            if order.takes and not order.over and order.status is OrderStatus.STANDING:
                order = _ended(books, block, identifier, order, OrderStatus.EXECUTED)
            books.put(OrderRow, identifier, order)
    else:
        books.put(OrderOver, key, row)
        if not there:
            books.put(OrderRow, identifier, replace(order, over=(*order.over, (subject, asset))))
    if before.reaches_all != row.reaches_all:
        _refresh_all(books, subject, asset)
    elif before.reaches_account != row.reaches_account:
        refresh_account(books, subject)


def end_order(books: Books, block: BlockContext, identifier: bytes, order: OrderRow, status: OrderStatus) -> None:
    """End an order with this status: delete its remaining effects, and update the flags."""
    books.put(OrderRow, identifier, replace(_ended(books, block, identifier, order, status), over=()))
    if order.over:
        requeue_stopped_trades(books, block)
    until_ms = min(block.time_ms, (order.expires_ms or U64_MAX) + 1)
    wide, narrow = [], {}
    for subject, asset in order.over:
        key = over_key(subject, asset, identifier)
        row = books.row(OrderOver, key)
        if row is not None and row.holds_everything and Bucket.FREE in order.buckets:
            past = PastExemption(order.entered_ms, until_ms, row.reaches_all)
            keep_exemption(books, block, subject + asset, past, identifier)
        if row is not None and row.reaches_all:
            wide.append((subject, asset))
        else:
            narrow[subject] = True
        books.put(OrderOver, key, None)
    for subject, asset in wide:
        _refresh_all(books, subject, asset)
    for subject in narrow:
        refresh_account(books, subject)


def _ended(books: Books, block: BlockContext, identifier: bytes, order: OrderRow, status: OrderStatus) -> OrderRow:
    for kind in (PoolFreeze, NativeFreeze):
        if books.row(kind, key := kind.key(order.account or order.party or NOBODY, identifier)) is not None:
            books.put(kind, key, None)
    if order.expires_ms:
        unschedule(books, min(order.expires_ms + 1, U64_MAX), DueKind.ORDER_EXPIRY, identifier)
    return replace(order, status=status, ended_height=block.height, ended_ms=block.time_ms)


def _refresh_all(books: Books, subject: bytes, asset: bytes) -> None:
    """Update the flag ORDERED on all accounts of a party, or on an asset if the subject is everybody."""
    if subject == NOBODY:
        reached = any(True for _ in books.rows(OrderOver, NOBODY + asset))
        set_asset_flag(books, asset, AssetFlag.ORDERED, reached)
        return
    is_reached = _reaches_party(books, subject)
    for account in owned_accounts(books, subject):
        set_account_flag(books, account, AccountFlag.ORDERED, is_reached or _reaches_account(books, account))


def _reaches_account(books: Books, account: bytes) -> bool:
    return any(row.reaches_account for _, row in books.rows(OrderOver, account))


def _reaches_party(books: Books, party: bytes) -> bool:
    return any(row.reaches_all for _, row in books.rows(OrderOver, party))


def refresh_account(books: Books, account: bytes) -> None:
    """Update an account's flag ORDERED from the orders over it and its party, after orders or its owner change."""
    party = beneficial_party_of(books, account)
    reached = _reaches_account(books, account) or (party is not None and _reaches_party(books, party))
    set_account_flag(books, account, AccountFlag.ORDERED, reached)


def require_room_for_account(books: Books, block: BlockContext, party: bytes, count: int) -> None:
    """Refuse with ``order_stops`` to give a party more than ``MAX_ACCOUNTS_TOGETHER`` accounts.

    This applies only while a regulatory order holds a single quantity across the party's accounts.
    """
    if count >= MAX_ACCOUNTS_TOGETHER and block.has(Gate.BOUNDED_ORDERS):
        for key, row in books.rows(OrderOver, party):
            if 0 < row.all_hold < EVERYTHING:
                raise Refused(Reason.ORDER_STOPS, rule=name_of(key[48:]))


def require_no_party_seizure(books: Books, block: BlockContext, party: bytes) -> None:
    """Refuse with ``order_stops`` while a regulatory order seizes future receipts in all of a party's accounts."""
    for key, row in books.rows(OrderOver, party):
        order = books.row(OrderRow, key[48:]) if row.all_take else None
        if order is not None and order.stands_at(block.time_ms):
            raise Refused(Reason.ORDER_STOPS, rule=name_of(key[48:]))


def taking(
    books: Books, block: BlockContext, identifier: bytes, order: OrderRow, asset: bytes, account: bytes, amount: int
) -> Iterator[Movement]:
    """Yield the movement that passes ``amount`` of an account's free units to a regulatory order's target.

    The amount is reduced if it would raise the target's holding to 2^64 or more.
    """
    amount = min(amount, U64_MAX - books.holding(asset, order.target).total)
    if amount:
        note_seized(books, block, asset, [order.seized(account, order.target, amount)])
        purpose = Purpose(order, identifier)
        yield Movement(asset, account, FREE_SPOT, order.target, FREE_SPOT, amount, Cause.ORDER, Order.code, purpose)
