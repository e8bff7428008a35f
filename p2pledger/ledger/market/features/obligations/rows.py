"""The rows of obligations, and the two functions that change them: ``owe`` and ``reduce``.

An obligation has a row under its identifier and an index row for each side. The obligations of one debtor in one asset
form a queue, oldest first, with one ``Collection`` row and one scheduled task (``collection.py``).
"""

from __future__ import annotations

from enum import IntEnum
from typing import ClassVar, Final

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.corporate_actions import (
    MarketClaim,
    open_actions_of,
    redemption_of,
    require_action,
)
from p2pledger.ledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.ledger.rule import BlockContext
from p2pledger.ledger.tables import PartRow, Table
from p2pledger.primitives.codec import U64_MAX, big_bytes
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.names import object_id

_DOMAIN: Final = 132
"""Separates these identifiers from those of other objects: the code of an operation that creates none."""


class DebtCause(IntEnum):
    """Why a debt arose. The numbers are stored in rows."""

    MARKET_CLAIM = 0
    INCOME = 1
    CONTRACT = 2
    REPO = 3
    CLEARING = 4
    PENALTY = 5
    COLLATERAL = 6


@dataclass(frozen=True, slots=True)
class Obligation(PartRow):
    """An open debt, under ``obligation_id``.

    ``reference`` names the object that caused it. ``customer`` is the beneficiary, if the creditor is an omnibus
    account. ``number`` is its position in the debtor's queue. ``owed`` is the big-endian amount, which may exceed 64
    bits. Income on the owed units has been claimed for all record dates up to ``noted_ms``. A debt with the cause
    COLLATERAL is the return of units that secure the creditor's own debts in the assets ``secures`` (``is_retained``).
    """

    table: ClassVar[Table] = Table.OBLIGATIONS
    kind: ClassVar[int] = 1

    debtor: bytes
    creditor: bytes
    asset: bytes
    cause: DebtCause
    reference: bytes
    customer: bytes
    since_ms: int
    number: int
    owed: bytes
    noted_ms: int = 0
    secures: tuple[bytes, ...] = ()

    @property
    def amount(self) -> int:
        """The open amount, in the asset's smallest unit."""
        return int.from_bytes(self.owed, "big")

    @property
    def queue_key(self) -> bytes:
        return OwedBy.key(self.debtor, self.asset, self.number.to_bytes(8, "big"))


@dataclass(frozen=True, slots=True)
class OwedBy(PartRow):
    """Index under a debtor, an asset and the position in their queue (8 bytes)."""

    table: ClassVar[Table] = Table.OBLIGATIONS
    kind: ClassVar[int] = 2

    obligation: bytes


@dataclass(frozen=True, slots=True)
class OwedTo(PartRow):
    """Index under a creditor, an asset and an obligation."""

    table: ClassVar[Table] = Table.OBLIGATIONS
    kind: ClassVar[int] = 3


@dataclass(frozen=True, slots=True)
class Collection(PartRow):
    """The queue of one debtor in one asset, under ``collection_id``. It exists while the queue has an obligation.

    ``due_ms`` is the time of its task. ``rounds`` counts the passes over the queue since it was last woken, and
    ``after`` is the last key that an unfinished pass has read.
    """

    table: ClassVar[Table] = Table.OBLIGATIONS
    kind: ClassVar[int] = 4

    debtor: bytes
    asset: bytes
    count: int = 0
    next_number: int = 0
    due_ms: int = 0
    rounds: int = 0
    after: bytes = b""


def obligation_id(debtor: bytes, creditor: bytes, asset: bytes, cause: DebtCause, reference: bytes) -> bytes:
    """Return the identifier under which ``owe`` records a debt that is not for a customer."""
    return object_id(_DOMAIN, debtor, b"".join((creditor, asset, bytes((cause,)), reference)))


def collection_id(debtor: bytes, asset: bytes) -> bytes:
    return object_id(_DOMAIN, debtor, asset)


def obligation(books: Books, identifier: bytes) -> Obligation | None:
    """Return an obligation, or None if it has ended or never existed."""
    return books.row(Obligation, Obligation.key(identifier))


def listed(books: Books, identifier: bytes) -> Obligation:
    """Return an obligation that an index lists."""
    row = obligation(books, identifier)
    assert row is not None, "the state is broken: an index lists no obligation"
    return row


def is_retained(books: Books, row: Obligation) -> bool:
    """Return whether this is collateral that is not to be returned yet, because a debt that it secures is open."""
    converted = [terms.money for asset in row.secures if (terms := redemption_of(books, asset))]
    return any(
        obligation(books, obligation_id(row.creditor, row.debtor, asset, DebtCause.CONTRACT, row.reference))
        for asset in (*row.secures, *converted)
    )


def owe(
    books: Books,
    place: BlockContext,
    debtor: bytes,
    creditor: bytes,
    asset: bytes,
    amount: int,
    cause: DebtCause,
    reference: bytes,
    customer: bytes = b"",
    *,
    secures: tuple[bytes, ...] = (),
) -> None:
    """Record a debt and schedule its collection. For rules version 5 and later; it never refuses.

    The amount is added to an open obligation with the same identifier. An amount of 0 and a debt of an account to
    itself record nothing. A debt for a ``customer`` of the creditor is always a new obligation.
    """
    if amount <= 0 or debtor == creditor:
        return
    key = Collection.key(collection_id(debtor, asset))
    queue = books.row(Collection, key) or Collection(debtor, asset)
    identifier = obligation_id(debtor, creditor, asset, cause, reference)
    if customer:  # The debtor sees the identifier, and must not be able to test it against a list of customers.
        identifier = object_id(_DOMAIN, identifier, place.height.to_bytes(8, "big") + big_bytes(queue.next_number))
    row = obligation(books, identifier)
    if row is None:
        books.put(Collection, key, replace(queue, count=queue.count + 1, next_number=queue.next_number + 1))
        row = Obligation(
            debtor, creditor, asset, cause, reference, customer, place.time_ms, queue.next_number, b"", secures=secures
        )
        books.put(OwedBy, row.queue_key, OwedBy(identifier))
        books.put(OwedTo, OwedTo.key(creditor, asset, identifier), OwedTo())
    else:
        row = claim_income(books, place, identifier, row)
    _set_amount(books, identifier, row, row.amount + amount)
    wake(books, place, debtor, asset)


def claim_income(books: Books, place: BlockContext, identifier: bytes, row: Obligation) -> Obligation:
    """Note a market claim for each record date over which the units were owed, and return the updated obligation.

    The creditor would have earned that income. Call this before changing a debt that may be in a security.
    """
    noted_ms = max(row.since_ms, row.noted_ms)
    for each in open_actions_of(books, row.asset):
        action = require_action(books, each)
        if action.terms.kind is not ActionKind.REDEMPTION and noted_ms < action.record_ms <= place.time_ms:
            claim = MarketClaim(row.debtor, row.creditor, min(row.amount, U64_MAX))  # No more units can exist.
            books.put(MarketClaim, MarketClaim.key(identifier, bytes(4), each), claim)
            schedule(books, max(action.pay_ms, place.time_ms), DueKind.PAY_CLAIMS, identifier)
            row = replace(row, noted_ms=place.time_ms)
            books.put(Obligation, Obligation.key(identifier), row)
    return row


def reduce(books: Books, identifier: bytes, row: Obligation, amount: int) -> None:
    """Take an amount off an obligation, and delete its rows if nothing remains."""
    if amount < row.amount:
        _set_amount(books, identifier, row, row.amount - amount)
        return
    books.put(Obligation, Obligation.key(identifier), None)
    books.put(OwedBy, row.queue_key, None)
    books.put(OwedTo, OwedTo.key(row.creditor, row.asset, identifier), None)
    reference = collection_id(row.debtor, row.asset)
    queue = books.row(Collection, Collection.key(reference))
    assert queue is not None, "the state is broken: an obligation without its queue"
    books.put(Collection, Collection.key(reference), replace(queue, count=queue.count - 1) if queue.count > 1 else None)
    if queue.count == 1:
        unschedule(books, queue.due_ms, DueKind.COLLECT_DEBTS, reference)


def wake(books: Books, place: BlockContext, debtor: bytes, asset: bytes) -> None:
    """Have an account's debts in an asset collected now, if it has any. Call it after paying the account."""
    reference = collection_id(debtor, asset)
    queue = books.row(Collection, Collection.key(reference))
    if queue is not None:
        collect_at(books, reference, replace(queue, rounds=0), place.time_ms)


def collect_at(books: Books, reference: bytes, queue: Collection, time_ms: int) -> None:
    """Store a queue, and move its task to this time."""
    unschedule(books, queue.due_ms, DueKind.COLLECT_DEBTS, reference)
    books.put(Collection, Collection.key(reference), replace(queue, due_ms=time_ms))
    schedule(books, time_ms, DueKind.COLLECT_DEBTS, reference)


def _set_amount(books: Books, identifier: bytes, row: Obligation, amount: int) -> None:
    books.put(Obligation, Obligation.key(identifier), replace(row, owed=big_bytes(amount)))
