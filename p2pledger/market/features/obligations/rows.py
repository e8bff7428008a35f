"""The rows of obligations, and the two functions that change them: ``owe`` and ``reduce``.

An obligation has a row under its identifier and an index row for each side. The obligations of one debtor in one asset
form a queue, oldest first, with one ``Collection`` row and one scheduled task (``collection.py``). ``Payable`` and
``Claimable`` hold each account's sums, so that the debt guard and the cash ladder need not read the obligations.
"""

from __future__ import annotations

from enum import IntEnum
from itertools import islice
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.corporate_actions import (
    MarketClaim,
    open_actions_of,
    redemption_of,
    require_action,
)
from p2pledger.market.conditions.debts import DOMAIN, Collection, Payable, collect_at, collection_id, reserve, wake
from p2pledger.market.conditions.parties import same_party
from p2pledger.market.conditions.programs import is_program
from p2pledger.market.conditions.reorganisations import old_units_until_ms
from p2pledger.market.holdings.buckets import Spot
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.flags import AccountFlag, set_account_flag
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX, encode_big_integer
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.fields import added_in
from p2pledger.primitives.schema.schemas import since

_MAX_SEARCHED_CLAIMS: Final = 64


@added_in(9, "CHARGE")
@added_in(6, "HELD")
class DebtCause(IntEnum):
    """Why a debt arose. The numbers are stored in rows."""

    MARKET_CLAIM = 0
    INCOME = 1
    CONTRACT = 2
    REPO = 3
    CLEARING = 4
    PENALTY = 5
    COLLATERAL = 6
    HELD = 7
    CHARGE = 8


@dataclass(frozen=True, slots=True)
class Obligation(PartRow):
    """An open debt, keyed by ``obligation_id``.

    ``reference`` names the object that caused it. ``customer`` is the beneficiary, if the creditor is an omnibus
    account. ``number`` is its position in the debtor's queue. ``owed`` is the big-endian amount, which may exceed 64
    bits. Income on the owed units has been claimed for all record dates up to ``noted_ms``. A debt with the cause
    COLLATERAL is the return of units that secure the creditor's own debts in the assets ``secures`` (``is_retained``).
    ``is_internal``: both accounts belonged to one party when the debt arose, and the creditor is no program.
    A debt with the cause HELD is paid only from the money that is set aside for it (``segregated.py``).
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
    is_internal: bool = False
    is_outturn: Annotated[bool, since(6)] = False
    """Whether a corporate action has chosen the asset, so that its holder rules do not stop the payment."""

    @property
    def is_summed(self) -> bool:
        """Whether the obligation counts in ``Payable`` and ``Claimable``."""
        return not self.secures and not self.is_internal and self.cause is not DebtCause.HELD

    @property
    def amount(self) -> int:
        """The open amount, in the asset's smallest unit."""
        return int.from_bytes(self.owed, "big")

    @property
    def queue_key(self) -> bytes:
        return OwedBy.key(self.debtor, self.asset, self.number.to_bytes(8, "big"))


@dataclass(frozen=True, slots=True)
class OwedBy(PartRow):
    """The index of obligations by debtor, asset and position in their queue (8 bytes)."""

    table: ClassVar[Table] = Table.OBLIGATIONS
    kind: ClassVar[int] = 2

    obligation: bytes


@dataclass(frozen=True, slots=True)
class OwedTo(PartRow):
    """The index of obligations by creditor, asset and identifier."""

    table: ClassVar[Table] = Table.OBLIGATIONS
    kind: ClassVar[int] = 3


@dataclass(frozen=True, slots=True)
class Claimable(PartRow):
    """The sum of a creditor's due claims on other parties, big-endian, keyed by creditor and asset."""

    table: ClassVar[Table] = Table.OBLIGATIONS
    kind: ClassVar[int] = 6

    total: bytes = b""


def obligation_id(debtor: bytes, creditor: bytes, asset: bytes, cause: DebtCause, reference: bytes) -> bytes:
    """Return the identifier under which ``owe`` records a debt that is not for a customer."""
    return object_id(DOMAIN, debtor, b"".join((creditor, asset, bytes((cause,)), reference)))


def held_spot(identifier: bytes) -> Spot:
    """Return the spot in which the debtor keeps the money of an obligation with the cause HELD."""
    return Spot(Bucket.PAID_IN, identifier)


def obligation(books: Books, identifier: bytes) -> Obligation | None:
    """Return an obligation, or None if it has ended or never existed."""
    return books.row(Obligation, Obligation.key(identifier))


def listed(books: Books, identifier: bytes) -> Obligation:
    """Return the obligation that an index row refers to."""
    row = obligation(books, identifier)
    assert row is not None, "the state is broken: an index lists no obligation"
    return row


def queue_of(books: Books, debtor: bytes, asset: bytes) -> Collection:
    """Return the queue of an open obligation."""
    queue = books.row(Collection, Collection.key(collection_id(debtor, asset)))
    assert queue is not None, "the state is broken: an obligation without its queue"
    return queue


def is_retained(books: Books, row: Obligation) -> bool:
    """Return whether this is collateral that is not to be returned yet, because a debt that it secures is open."""
    converted = [terms.money for asset in row.secures if (terms := redemption_of(books, asset))]
    return any(
        obligation(books, obligation_id(row.creditor, row.debtor, asset, cause, row.reference))
        for asset in (*row.secures, *converted)
        for cause in (DebtCause.CONTRACT, DebtCause.REPO)
    )


def owe(
    books: Books,
    block: BlockContext,
    debtor: bytes,
    creditor: bytes,
    asset: bytes,
    amount: int,
    cause: DebtCause,
    reference: bytes,
    customer: bytes = b"",
    *,
    secures: tuple[bytes, ...] = (),
    is_outturn: bool = False,
) -> None:
    """Record a debt and schedule its collection. For rules version 5 and later; it never refuses.

    The amount is added to an open obligation with the same identifier. An amount of 0 and a debt of an account to
    itself record nothing. A debt for a ``customer`` of the creditor is always a new obligation. A debt of an outturn
    earns the income of the record dates that wait for its reorganisation.
    """
    if amount <= 0 or debtor == creditor:
        return
    require_asset(books, asset)  # It may be converting.
    key = Collection.key(collection_id(debtor, asset))
    queue = books.row(Collection, key) or Collection(debtor, asset)
    identifier = obligation_id(debtor, creditor, asset, cause, reference)
    if customer:  # The debtor sees the identifier, and must not be able to test it against a list of customers.
        identifier = object_id(
            DOMAIN, identifier, block.height.to_bytes(8, "big") + encode_big_integer(queue.next_number)
        )
    row = obligation(books, identifier)
    if row is None:
        held = queue.held + (cause is DebtCause.HELD)
        books.put(Collection, key, replace(queue, count=queue.count + 1, held=held, next_number=queue.next_number + 1))
        row = Obligation(debtor, creditor, asset, cause, reference, customer, block.time_ms, queue.next_number, b"")
        is_internal = not customer and same_party(books, debtor, creditor) and not is_program(books, creditor)
        row = replace(row, secures=secures, is_internal=is_internal)
        books.put(OwedBy, row.queue_key, OwedBy(identifier))
        books.put(OwedTo, OwedTo.key(creditor, asset, identifier), OwedTo())
    else:
        row = claim_income(books, block, identifier, row)
    if (is_outturn or books.is_reorganising) and block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        since_ms = min(row.since_ms, old_units_until_ms(books, asset, block.time_ms))
        row = replace(row, is_outturn=row.is_outturn or is_outturn, since_ms=since_ms)
    _change_amount(books, identifier, row, amount)
    reserve(books, debtor, asset)
    # Unlike ``wake``, this moves the task behind the next batch of a corporate action, whose holders rank equally.
    collect_at(books, collection_id(debtor, asset), replace(queue_of(books, debtor, asset), rounds=0), block.time_ms)


def claim_income(books: Books, block: BlockContext, identifier: bytes, row: Obligation) -> Obligation:
    """Note a market claim for each record date over which the units were owed, and return the updated obligation.

    The creditor would have earned that income. Call this before changing a debt that may be in a security. A debt with
    the cause HELD brings no claims, because a confidential pool distributes all of its income anyway, and RSCoin notes
    bear no interest.
    """
    noted_ms, until_ms = max(row.since_ms, row.noted_ms), old_units_until_ms(books, row.asset, block.time_ms)
    for each in () if row.cause is DebtCause.HELD else open_actions_of(books, row.asset):
        action = require_action(books, each)
        if action.terms.kind is not ActionKind.REDEMPTION and noted_ms < action.record_ms <= until_ms:
            claim = MarketClaim(row.debtor, row.creditor, min(row.amount, U64_MAX))  # No more units can exist.
            books.put(MarketClaim, MarketClaim.key(identifier, bytes(4), each), claim)
            schedule(books, max(action.pay_ms, block.time_ms), DueKind.PAY_CLAIMS, identifier)
            row = replace(row, noted_ms=until_ms)
            books.put(Obligation, Obligation.key(identifier), row)
    return row


def reduce(books: Books, identifier: bytes, row: Obligation, amount: int) -> None:
    """Take an amount off an obligation, and delete its rows if nothing remains."""
    _change_amount(books, identifier, row, -min(amount, row.amount))
    if amount < row.amount:
        return
    books.put(Obligation, Obligation.key(identifier), None)
    books.put(OwedBy, row.queue_key, None)
    books.put(OwedTo, OwedTo.key(row.creditor, row.asset, identifier), None)
    reference, queue = collection_id(row.debtor, row.asset), queue_of(books, row.debtor, row.asset)
    rest = replace(queue, count=queue.count - 1, held=queue.held - (row.cause is DebtCause.HELD))
    books.put(Collection, Collection.key(reference), rest if rest.count else None)
    if queue.count == 1:
        unschedule(books, queue.due_ms, DueKind.COLLECT_DEBTS, reference)


def set_amount(books: Books, identifier: bytes, row: Obligation, amount: int) -> None:
    """Restate an obligation in new units. It keeps its position in the queue."""
    if amount > row.amount:
        _change_amount(books, identifier, row, amount - row.amount)
    else:
        reduce(books, identifier, row, row.amount - amount)


def end_retention(books: Books, identifier: bytes, row: Obligation) -> Obligation:
    """Make retained collateral an ordinary debt, and return it. Call this once ``is_retained`` is false."""
    if row.secures:
        row = replace(row, secures=())
        books.put(Obligation, Obligation.key(identifier), row)
        _add_to_sums(books, row, row.amount)
    return row


def release_retained(books: Books, block: BlockContext, ended: Obligation) -> None:
    """After a close-out's debt has been reduced, reserve and collect what its creditor has retained for it.

    Only the debtor's first claims are searched. Any others are collected at their next retry.
    """
    if not block.has(Gate.CLOSE_OUT_VALUES) or ended.cause not in (DebtCause.CONTRACT, DebtCause.REPO):
        return
    for key, _ in list(islice(books.rows(OwedTo, OwedTo.prefix(ended.debtor)), _MAX_SEARCHED_CLAIMS)):
        row = listed(books, identifier := key[49:81])
        if row.secures and row.reference == ended.reference and not is_retained(books, row):
            end_retention(books, identifier, row)
            reserve(books, row.debtor, row.asset)
            wake(books, block, row.debtor, row.asset)


def _change_amount(books: Books, identifier: bytes, row: Obligation, change: int) -> None:
    books.put(Obligation, Obligation.key(identifier), replace(row, owed=encode_big_integer(row.amount + change)))
    _add_to_sums(books, row, change)


def _add_to_sums(books: Books, row: Obligation, change: int) -> None:
    def changed(total: bytes) -> bytes:
        return encode_big_integer(int.from_bytes(total, "big") + change)

    if row.cause is DebtCause.INCOME:
        queue = queue_of(books, row.debtor, row.asset)
        key = Collection.key(collection_id(row.debtor, row.asset))
        books.put(Collection, key, replace(queue, income=changed(queue.income)))
    if not row.is_summed:
        return
    key = Claimable.key(row.creditor, row.asset)
    total = changed((books.row(Claimable, key) or Claimable()).total)
    books.put(Claimable, key, Claimable(total) if total else None)
    key = Payable.key(row.debtor, row.asset)
    debts = books.row(Payable, key) or Payable()
    total = changed(debts.total)
    books.put(Payable, key, replace(debts, total=total) if total else None)
    if not total or not debts.total:
        is_indebted = any(books.rows(Payable, Payable.prefix(row.debtor)))
        set_account_flag(books, row.debtor, AccountFlag.INDEBTED, is_indebted)
