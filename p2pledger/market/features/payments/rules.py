"""Interbank customer payments, settled gross in the banks' reserves as they arrive.

A payment covered by reserves settles at once and atomically: the payer's bank burns the amount, its reserves move to
the payee's bank, and that bank mints the amount for the payee.

A payment *waits* if reserves are insufficient or the same bank has other payments waiting. Its amount is held in the
payer's bucket PENDING, and it joins the queue of its bank's money. The queue is strictly FIFO, so small payments cannot
starve a large one. A customer cannot block a bank, because the bank may cancel any queued payment. The queue is retried

* on the first payment's timer: after 1 second, then 2, 4, ... up to 60. Later payments schedule only their expiry, so a
  long queue causes few scheduled tasks;
* at once, when another payment becomes the first;
* in the next block, when reserves arrive by a payment from another bank;
* by ``release_payment``, when reserves arrive in any other way.

A payment made against another movement in the same transaction (securities, for example) must not be queued. It
declares this, and is refused if it would have to wait.

A queued payment returns to the payer when the payer or its bank cancels it, when it expires, or when anything other
than reserves blocks it (the payee's bank is quarantined, a regulatory order affects either side), since it would block
the queue.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import IntEnum
from itertools import islice
from types import MappingProxyType
from typing import Any, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table, TableRow
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.money import Money, note_paid_out, require_money
from p2pledger.market.conditions.retired import missing, require_not_retired
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account, require_amount, require_asset
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.money import CancelPayment, MoneyKind, PayAcross, ReleasePayment
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

DAY_MS: Final = 86_400_000
"""How long a payment without its own expiry may wait."""
FIRST_RETRY_MS: Final = 1_000
"""The delay before a queued payment's first retry. It doubles with each attempt."""
MAX_RETRY_MS: Final = 60_000
"""The longest delay between two attempts to settle a queued payment."""
MAX_AT_ONCE: Final = 64
"""The most queued payments that one operation or scheduled task tries to settle."""


class PaymentStatus(IntEnum):
    """A payment's status. WAITING is followed by one of the others, which are final."""

    WAITING = 0
    SETTLED = 1
    CANCELLED = 2
    RETURNED = 3


@dataclass(frozen=True, slots=True)
class Payment(TableRow):
    """A payment from one bank's customer to another's.

    The ``entry_`` fields say when it was submitted. The ``end_`` fields say when it was settled, cancelled or returned,
    and are 0 while it waits. ``reason`` is the reason code for which it was returned (``wrong_time`` if it expired), or
    0.

    ``position`` is its number in the queue, ``next_ms`` the time of its next attempt or its expiry, and ``tries`` the
    number of timed retries. These are 0 if it never waited.
    """

    table: ClassVar[Table] = Table.PAYMENTS

    payer: bytes
    payee: bytes
    source_asset: bytes
    target_asset: bytes
    amount: int
    status: PaymentStatus
    reason: int
    entry_ms: int
    entry_height: int
    expires_ms: int
    end_ms: int = 0
    end_height: int = 0
    position: int = 0
    next_ms: int = 0
    tries: int = 0


@dataclass(frozen=True, slots=True)
class Waiting(TableRow):
    """A queued payment, keyed by its bank's money and its number in the queue."""

    table: ClassVar[Table] = Table.PAYMENT_QUEUE

    amount: int


def waiting_key(asset: bytes, position: int, payment: bytes) -> bytes:
    """Return a payment's key in the queue of its money, which sorts first in, first out."""
    return asset + position.to_bytes(8, "big") + payment


def queue_of(books: Books, asset: bytes) -> Iterator[tuple[bytes, int]]:
    """Yield (identifier, amount) of the queued payments in a bank's money, in queue order."""
    return ((key[24:], row.amount) for key, row in books.rows(Waiting, asset))


def waiting_amount(books: Books, asset: bytes) -> int:
    """Return the total of the queued payments in a bank's money."""
    return sum(amount for _, amount in queue_of(books, asset))


def _require_payment(books: Books, identifier: bytes) -> Payment:
    row = books.row(Payment, identifier)
    assert row is not None, "a payment waits that is not there"
    return row


def _is_quarantined(books: Books, asset: bytes) -> bool:
    return bool(require_asset(books, asset).flags & AssetFlag.QUARANTINED)


def _is_covered(books: Books, source: Money, target: Money, amount: int) -> bool:
    """Return whether the payer's bank has the reserves. Within one reserve account none are needed."""
    if source.reserve_account == target.reserve_account:
        return True
    return books.holding(source.reserve_asset, source.reserve_account).free >= amount


def _make(books: Books, block: BlockContext, payment: Payment, spot: Spot) -> None:
    """Settle a payment: burn the payer's money, move the reserves, and mint the payee's money.

    A refusal, for any cause but the reserves, may leave it half done, so the caller rolls back.
    """
    source, target = books.row(Money, payment.source_asset), books.row(Money, payment.target_asset)
    assert source is not None, "a payment in money that nobody has authorised"
    assert target is not None, "a payment in money that nobody has authorised"
    amount, code, purpose = payment.amount, PayAcross.code, Purpose(payment, spot.reference)
    burnt = Movement(
        payment.source_asset, payment.payer, spot, None, FREE_SPOT, amount, Cause.DESTRUCTION, code, purpose
    )
    minted = Movement(
        payment.target_asset, None, FREE_SPOT, payment.payee, FREE_SPOT, amount, Cause.CREATION, code, purpose
    )
    move(books, block, burnt)
    one, other = source.reserve_account, target.reserve_account
    if one != other:
        reserves = Movement(source.reserve_asset, one, FREE_SPOT, other, FREE_SPOT, amount, Cause.OWNER, code, purpose)
        move(books, block, reserves)
    move(books, block, minted)
    note_paid_out(books, block, payment.source_asset, amount)
    _wake(books, block, payment.target_asset)


def _wake(books: Books, block: BlockContext, asset: bytes) -> None:
    """Retry the first queued payment of this money at once, because reserves have arrived or the queue has moved up."""
    for identifier, _ in queue_of(books, asset):
        payment = _require_payment(books, identifier)
        if payment.next_ms > block.time_ms:
            _plan(books, identifier, payment, block.time_ms)
        return


def _plan(books: Books, identifier: bytes, payment: Payment, next_ms: int) -> None:
    """Reschedule a queued payment's only task for this time."""
    unschedule(books, payment.next_ms, DueKind.PAYMENT_RETRY, identifier)
    schedule(books, next_ms, DueKind.PAYMENT_RETRY, identifier)
    books.put(Payment, identifier, replace(payment, next_ms=next_ms))


def _end(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    payment: Payment,
    status: PaymentStatus,
    reason: Reason = Reason.OK,
) -> None:
    """Take a payment out of the queue with its final status, and wake the next one."""
    unschedule(books, payment.next_ms, DueKind.PAYMENT_RETRY, identifier)
    books.put(Waiting, waiting_key(payment.source_asset, payment.position, identifier), None)
    ended = replace(
        payment, status=status, reason=int(reason), end_ms=block.time_ms, end_height=block.height, next_ms=0
    )
    books.put(Payment, identifier, ended)
    _wake(books, block, payment.source_asset)


def _give_back(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    payment: Payment,
    status: PaymentStatus,
    reason: Reason = Reason.OK,
    operation: int = 0,
) -> None:
    """Return pending units to the payer's free units. Refused if a regulatory order holds them."""
    spot = Spot(Bucket.PENDING, identifier)
    asset, payer, amount = payment.source_asset, payment.payer, payment.amount
    move(books, block, Movement(asset, payer, spot, payer, FREE_SPOT, amount, Cause.RETURN, operation))
    _end(books, block, identifier, payment, status, reason)


def cancel_for_order(books: Books, block: BlockContext, identifier: bytes) -> None:
    """Cancel a queued payment from which a regulatory order takes units. All become the payer's free units."""
    payment = _require_payment(books, identifier)
    _give_back(books, block, identifier, payment, PaymentStatus.CANCELLED, Reason.ORDER_STOPS, Order.code)


def _work(books: Books, block: BlockContext, asset: bytes, wanted: bytes = b"") -> int:
    """Settle a queue's payments in order while reserves suffice, and return how many were examined.

    A payment with another obstacle is returned to its payer, or skipped if that is refused too. For the payment
    ``wanted``, the refusal is raised instead.
    """
    looked_at = 0
    for identifier, amount in islice(queue_of(books, asset), MAX_AT_ONCE):
        payment = _require_payment(books, identifier)
        looked_at += 1
        if block.time_ms >= payment.expires_ms:
            _try_to_give_back(books, block, identifier, payment, Reason.WRONG_TIME)
            continue
        source, target = require_money(books, asset), require_money(books, payment.target_asset)
        if identifier != wanted and any(_is_quarantined(books, money) for money in (asset, payment.target_asset)):
            _try_to_give_back(books, block, identifier, payment, Reason.QUARANTINED)
            continue
        if not _is_covered(books, source, target, amount):
            break
        mark = books.savepoint()
        try:
            _make(books, block, payment, Spot(Bucket.PENDING, identifier))
        except Refused as refusal:
            if identifier == wanted:
                raise
            books.roll_back_to(mark)
            _try_to_give_back(books, block, identifier, payment, refusal.reason)
        else:
            _end(books, block, identifier, _require_payment(books, identifier), PaymentStatus.SETTLED)
        if identifier == wanted:
            break
    return looked_at


def _try_to_give_back(books: Books, block: BlockContext, identifier: bytes, payment: Payment, reason: Reason) -> None:
    mark = books.savepoint()
    try:
        _give_back(books, block, identifier, payment, PaymentStatus.RETURNED, reason)
    except Refused:
        books.roll_back_to(mark)


def retry_payment(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: retries or expires a queued payment. The cost is the number of payments examined."""
    payment = books.row(Payment, reference)
    if payment is None or payment.status is not PaymentStatus.WAITING:
        return 1
    if block.time_ms >= payment.expires_ms:
        _try_to_give_back(books, block, reference, payment, Reason.WRONG_TIME)
        cost = 1
    else:
        cost = _work(books, block, payment.source_asset)
    payment = _require_payment(books, reference)
    if payment.status is PaymentStatus.WAITING:
        delay_ms = min(MAX_RETRY_MS, FIRST_RETRY_MS << min(payment.tries + 1, 16))
        next_ms = block.time_ms + delay_ms
        if payment.expires_ms > block.time_ms:
            next_ms = min(next_ms, payment.expires_ms)
        _plan(books, reference, replace(payment, tries=payment.tries + 1), next_ms)
    return max(1, cost)


class PayAcrossRule:
    """Pays a customer of another bank, or queues the payment until reserves suffice.

    who may     any holder of authorised bank money, subject to permissions
    signed by   payer
    needs       money of two banks with reserves in the same base money, neither under quarantine; an existing payee;
                enough free units; a future expiry (0: one day)
    changes     if it settles, the payer's money is redeemed, the payee's is issued, and reserves move between the
                banks; if it is queued, the amount moves from free to pending
    refuses     zero_amount, wrong_money, unknown_account, unknown_money, quarantined, wrong_time, identifier_used,
                not_permitted, short_reserves (if it may not wait), insufficient_free, overflow, the guards
    """

    def must_sign(self, books: Books, operation: PayAcross) -> Iterator[bytes]:
        yield operation.payer

    def execute(self, books: Books, operation: PayAcross, block: BlockContext) -> None:
        payer, amount, identifier = operation.payer, operation.amount, operation.id
        source_asset, target_asset = operation.source_asset, operation.target_asset
        require_amount(amount)
        if source_asset == target_asset:
            raise Refused(Reason.WRONG_MONEY, "within one bank money is transferred")
        require_account(books, operation.payee)
        source = require_money(books, source_asset, MoneyKind.BANK)
        target = require_money(books, target_asset, MoneyKind.BANK)
        if source.reserve_asset != target.reserve_asset:
            raise Refused(Reason.WRONG_MONEY, "the banks share no base money")
        for asset in (source_asset, target_asset):
            if _is_quarantined(books, asset):
                raise Refused(Reason.QUARANTINED, f"quarantine of {asset_text(asset)}")
        expires_ms = operation.expires_ms or block.time_ms + DAY_MS
        if expires_ms <= block.time_ms:
            raise Refused(Reason.WRONG_TIME, "a payment waits until a moment to come")
        if books.row(Payment, identifier) is not None:
            raise Refused(Reason.IDENTIFIER_USED)
        require_not_retired(books, identifier)
        for asset in (source_asset, target_asset):
            permissions.require(books, block, payer, operation.code, asset=asset, amount=amount)
        payment = Payment(
            payer,
            operation.payee,
            source_asset,
            target_asset,
            amount,
            PaymentStatus.SETTLED,
            int(Reason.OK),
            block.time_ms,
            block.height,
            expires_ms,
            block.time_ms,
            block.height,
        )
        is_first = next(queue_of(books, source_asset), None) is None
        if is_first and _is_covered(books, source, target, amount):
            _make(books, block, payment, FREE_SPOT)
            books.put(Payment, identifier, payment)
            return
        if not operation.may_wait:
            raise Refused(Reason.SHORT_RESERVES, f"reserves of {asset_text(source_asset)}")
        spot = Spot(Bucket.PENDING, identifier)
        code = operation.code
        move(books, block, Movement(source_asset, payer, FREE_SPOT, payer, spot, amount, Cause.OWNER, code))
        position = source.waited
        next_ms = min(expires_ms, block.time_ms + FIRST_RETRY_MS) if is_first else expires_ms
        books.put(Money, source_asset, replace(source, waited=position + 1))
        books.put(Waiting, waiting_key(source_asset, position, identifier), Waiting(amount))
        waiting = replace(payment, status=PaymentStatus.WAITING, end_ms=0, end_height=0, position=position)
        _plan(books, identifier, waiting, next_ms)


def _require_waiting(books: Books, account: bytes, identifier: bytes) -> Payment:
    """Return a queued payment of this account, or of a customer of this bank, or refuse."""
    payment = books.row(Payment, identifier)
    if payment is None or account not in (payment.payer, require_asset(books, payment.source_asset).issuer):
        raise missing(books, identifier, Reason.UNKNOWN_PAYMENT)
    if payment.status is not PaymentStatus.WAITING:
        raise Refused(Reason.PAYMENT_OVER, f"it is {payment.status.name.lower()}")
    return payment


class ReleasePaymentRule:
    """Retries a queued payment now, together with those ahead of it.

    who may     the payer, or the bank that issues the money
    signed by   account
    needs       a queued payment; reserves for it and for all payments ahead of it (at most 64 settle at once)
    changes     each payment settles as under pay_across; an earlier one that is no longer allowed is returned
    refuses     unknown_payment, payment_over, not_permitted, short_reserves, and the refusals of pay_across
    """

    def must_sign(self, books: Books, operation: ReleasePayment) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: ReleasePayment, block: BlockContext) -> None:
        payment = _require_waiting(books, operation.account, operation.payment)
        permissions.require(
            books, block, operation.account, operation.code, asset=payment.source_asset, amount=payment.amount
        )
        _work(books, block, payment.source_asset, wanted=operation.payment)
        if _require_payment(books, operation.payment).status is PaymentStatus.WAITING:
            raise Refused(Reason.SHORT_RESERVES, f"reserves of {asset_text(payment.source_asset)}")


class CancelPaymentRule:
    """Returns a queued payment to its payer.

    who may     the payer, or the bank that issues the money
    signed by   account
    needs       a queued payment
    changes     the amount moves from pending to free, and the payment leaves the queue
    refuses     unknown_payment, payment_over, not_permitted, the guard of regulatory orders
    """

    def must_sign(self, books: Books, operation: CancelPayment) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: CancelPayment, block: BlockContext) -> None:
        identifier = operation.payment
        payment = _require_waiting(books, operation.account, identifier)
        permissions.require(
            books, block, operation.account, operation.code, asset=payment.source_asset, amount=payment.amount
        )
        _give_back(books, block, identifier, payment, PaymentStatus.CANCELLED, operation=operation.code)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        PayAcross: PayAcrossRule(),
        ReleasePayment: ReleasePaymentRule(),
        CancelPayment: CancelPaymentRule(),
    }
)
"""The rules of payments between banks."""
