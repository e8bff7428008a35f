"""Escrow: units set aside for a beneficiary, who receives them if all conditions are met.

Opening moves them from the owner's free units to the bucket ESCROWED, under the escrow's identifier. They stay there
until the conditions are proved (*fulfilled*), the beneficiary renounces them (*returned*), or the deadline passes and
the ledger returns them (*expired*).

An escrow names any of these conditions, and all named must hold: a threshold of named accounts sign the fulfilment; a
block time or height is reached; a SHA-256 preimage is revealed (as in cross-ledger contracts). Anyone may submit the
proof, since the units always go to the beneficiary. Its eligibility to hold the asset is validated then, and also at
the opening, so that nobody gives away a secret for units that could never be delivered.

Until then title, income and votes are the owner's (``buckets.FACTS``). A regulatory order may pass title to all or some
of the units while the escrow continues (``pass_on``): its *parts* record the owners, to whom the units would return. An
order that stops an escrow suspends its deadline: it expires no earlier than a day after the last day on which it was
stopped.

A market-wide stop also gives an escrow another day.

Neither extends a hash lock, because the holder of the secret could wait for the refund on the other ledger, and then
take both sides. Instead, a proof before the deadline *claims* a hash lock whose units cannot move, for whatever reason.
The owner then has the secret, and with it the other side. So a claim never expires: the owner could arrange an obstacle
such as a holder limit, and take both sides.

After a reorganisation an escrow may hold several assets (``reorganisation.py``). They all move together.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import IntEnum
from types import MappingProxyType
from typing import Annotated, Any, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table, TableRow
from p2pledger.market.conditions import holders, permissions
from p2pledger.market.conditions.corporate_actions import is_record_date_overdue
from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.orders import name_of
from p2pledger.market.conditions.pools import require_no_pool_account
from p2pledger.market.conditions.reorganisations import Closure
from p2pledger.market.conditions.retired import missing, require_not_retired
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.holdings.stop import current_stop, stopped_ms
from p2pledger.market.move import move, validate_with_guards
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account, require_amount, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow, ReturnEscrow
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation, SchemaRecord, since
from p2pledger.primitives.text.dates import DAY_MS

_RETRY_MS: Final = 3_600_000
_BACKOFF: Final = 4
"""A divisor for retries: the next attempt to deliver a claimed hash lock waits for the claim's age divided by this.

So even a claim that can never be delivered costs few tasks.
"""


class EscrowStatus(IntEnum):
    """An escrow's status. OPEN is followed by one of the others."""

    OPEN = 0
    FULFILLED = 1
    RETURNED = 2
    EXPIRED = 3


@dataclass(frozen=True, slots=True)
class Part(SchemaRecord):
    """An owner's units of one asset in an escrow."""

    asset: bytes
    owner: bytes
    amount: int


@dataclass(frozen=True, slots=True)
class EscrowRow(TableRow):
    """An escrow's terms and status, in the table ESCROWS. The row stays after the escrow has ended.

    ``parts`` lists the owners of the units as (account, amount), sorted by account, and is empty once it has ended.
    ``expires_ms`` moves after a regulatory order or a stop, unless it has a hash lock. The ``ended_`` fields are 0
    while it is open.
    """

    table: ClassVar[Table] = Table.ESCROWS

    account: bytes
    asset: bytes
    amount: int
    beneficiary: bytes
    signers: tuple[bytes, ...]
    threshold: int
    after_ms: int
    after_height: int
    preimage_hash: bytes
    expires_ms: int
    opened_height: int
    opened_ms: int
    parts: tuple[tuple[bytes, int], ...]
    status: EscrowStatus = EscrowStatus.OPEN
    ended_height: int = 0
    ended_ms: int = 0
    outturns: Annotated[tuple[Part, ...], since(5)] = ()
    """The owners' amounts in assets other than ``asset``, which reorganisations have added to the escrow."""
    retry_ms: Annotated[int, since(5)] = 0
    """The time of the next attempt to deliver a claimed hash lock; 0 if it is not claimed."""
    claimed_ms: Annotated[int, since(5)] = 0
    preimage: Annotated[bytes, since(5)] = b""
    """The revealed secret. In a closed network the owner may be unable to read the transaction that had it."""
    agreed_asset: Annotated[bytes, since(6)] = b""
    """The asset with which the escrow was opened, if an outturn has replaced it."""

    @property
    def is_claimed(self) -> bool:
        """Whether the escrow's conditions were proved while its units could not move."""
        return self.retry_ms > 0

    @property
    def contents(self) -> dict[tuple[bytes, bytes], int]:
        """The escrowed amounts, by (asset, owner)."""
        own = {(self.asset, owner): amount for owner, amount in self.parts}
        return own | {(each.asset, each.owner): each.amount for each in self.outturns}

    def holding(self, contents: Mapping[tuple[bytes, bytes], int]) -> EscrowRow:
        """Return the row with other contents. If none of ``asset`` is left, the first other asset takes its place."""
        parts = [Part(asset, owner, amount) for (asset, owner), amount in sorted(contents.items()) if amount]
        assets = [asset for (asset, _), amount in contents.items() if amount]
        asset = assets[0] if assets and self.asset not in assets else self.asset
        own = tuple([(each.owner, each.amount) for each in parts if each.asset == asset])
        outturns = tuple([each for each in parts if each.asset != asset])
        return replace(self, asset=asset, amount=sum(amount for _, amount in own), parts=own, outturns=outturns)

    def ended(self, block: BlockContext, status: EscrowStatus) -> EscrowRow:
        return replace(self, parts=(), outturns=(), status=status, ended_height=block.height, ended_ms=block.time_ms)


def _due_ms(row: EscrowRow) -> int:
    """Return the time of an open escrow's only scheduled task."""
    return row.retry_ms or min(row.expires_ms + 1, U64_MAX)


def _reschedule(books: Books, identifier: bytes, old: EscrowRow, new: EscrowRow) -> None:
    unschedule(books, _due_ms(old), DueKind.ESCROW_EXPIRY, identifier)
    books.put(EscrowRow, identifier, new)
    schedule(books, _due_ms(new), DueKind.ESCROW_EXPIRY, identifier)


def _require_escrow(books: Books, identifier: bytes) -> EscrowRow:
    row = books.row(EscrowRow, identifier)
    if row is None:
        raise missing(books, identifier, Reason.UNKNOWN_ESCROW)
    if row.status is not EscrowStatus.OPEN:
        raise Refused(Reason.ESCROW_ENDED, rule=f"it is {row.status.name.lower()}")
    return row


class OpenEscrowRule:
    """Places units in escrow for a beneficiary.

    who may     any account owner
    signed by   account
    needs       an unused salt; another account as the beneficiary; at least one condition; a threshold that the
                signers, if any, can reach; a future expiry that is not before the earliest fulfilment; enough free
                units; from rules version 10 on, a beneficiary that may receive them now
    changes     the amount moves from free to escrowed; a new escrow, with its expiry scheduled
    refuses     not_permitted, zero_amount, unknown_account, same_account, unknown_asset, bad_escrow, identifier_used,
                pool_account, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: OpenEscrow) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: OpenEscrow, block: BlockContext) -> None:
        account, asset, amount, identifier = operation.account, operation.asset, operation.amount, operation.id
        permissions.require(books, block, account, operation.code, asset=asset, amount=amount)
        require_amount(amount)
        require_account(books, operation.beneficiary)
        require_no_pool_account(books, operation.beneficiary)
        if operation.beneficiary == account:
            raise Refused(Reason.SAME_ACCOUNT)
        require_asset(books, asset)
        for signer in operation.signers:
            require_account(books, signer)
        _require_sound(operation, block)
        if books.row(EscrowRow, identifier) is not None:
            raise Refused(Reason.IDENTIFIER_USED)
        require_not_retired(books, identifier)
        spot = Spot(Bucket.ESCROWED, identifier)
        move(books, block, Movement(asset, account, FREE_SPOT, account, spot, amount, Cause.OWNER, operation.code))
        if block.has(Gate.ESCROWS_CHECK_BENEFICIARY):
            _require_receivable(books, block, operation)
        row = EscrowRow(
            account,
            asset,
            amount,
            operation.beneficiary,
            operation.signers,
            operation.threshold,
            operation.after_ms,
            operation.after_height,
            operation.preimage_hash,
            operation.expires_ms,
            block.height,
            block.time_ms,
            ((account, amount),),
        )
        books.put(EscrowRow, identifier, row)
        schedule(books, _due_ms(row), DueKind.ESCROW_EXPIRY, identifier)


def _require_receivable(books: Books, block: BlockContext, operation: OpenEscrow) -> None:
    """Refuse unless the beneficiary's side of the delivery would be allowed now. Nothing is reserved for it."""
    asset, amount, beneficiary = operation.asset, operation.amount, operation.beneficiary
    _require_permissions(books, block, beneficiary, [(asset, amount)])
    route = operation.account, Spot(Bucket.ESCROWED, operation.id), beneficiary, FREE_SPOT
    validate_with_guards(books, block, Movement(asset, *route, amount, Cause.OWNER, FulfilEscrow.code), beneficiary)


def _require_sound(operation: OpenEscrow, block: BlockContext) -> None:
    if not (operation.signers or operation.after_ms or operation.after_height or operation.preimage_hash):
        raise Refused(Reason.BAD_ESCROW, rule="no condition")
    if bool(operation.threshold) != bool(operation.signers) or operation.threshold > len(operation.signers):
        raise Refused(Reason.BAD_ESCROW, rule="signers and threshold")
    if operation.expires_ms < max(block.time_ms, operation.after_ms):
        raise Refused(Reason.BAD_ESCROW, rule="expiry")


class FulfilEscrowRule:
    """Releases an escrow whose conditions are met.

    who may     anybody, since the units go to the beneficiary
    signed by   the signers that the operation names
    needs       an open escrow that is claimed, or has not expired and has every condition met; except for a first
                claim, a beneficiary that may hold the asset, and no regulatory order over its units
    changes     the escrowed units become the beneficiary's free units; the escrow is fulfilled. A hash lock whose
                units cannot move is only claimed, and is delivered afterwards
    refuses     unknown_escrow, escrow_ended, not_permitted, conditions_unmet (naming the condition), the guards
    """

    def must_sign(self, books: Books, operation: FulfilEscrow) -> Iterator[bytes]:
        yield from operation.signers

    def execute(self, books: Books, operation: FulfilEscrow, block: BlockContext) -> None:
        identifier, row = operation.escrow, _require_escrow(books, operation.escrow)
        if row.preimage_hash and not row.is_claimed and block.has(Gate.HASH_LOCKS_KEEP_DEADLINE):
            _require_conditions(row, operation, block)
            _claim(books, block, identifier, replace(row, preimage=operation.preimage))
            return
        permissions.require(books, block, row.beneficiary, operation.code, asset=row.asset, amount=row.amount)
        if not row.is_claimed:
            _require_conditions(row, operation, block)
        elif operation.preimage not in (b"", row.preimage):
            raise Refused(Reason.CONDITIONS_UNMET, rule="preimage")
        _require_permissions(books, block, row.beneficiary, [(each.asset, each.amount) for each in row.outturns])
        if (stop := current_stop(books)) is not None:
            raise Refused(Reason.MARKET_STOPPED, name_of(stop.order))
        _deliver(books, block, identifier, row)


def _require_permissions(books: Books, block: BlockContext, beneficiary: bytes, units: list[tuple[bytes, int]]) -> None:
    for asset, amount in units:
        permissions.require(books, block, beneficiary, FulfilEscrow.code, asset=asset, amount=amount)


def _claim(books: Books, block: BlockContext, identifier: bytes, row: EscrowRow) -> None:
    """Deliver a hash lock whose conditions are met, or record the claim."""
    is_paused = current_stop(books) is not None or _is_closed(books, row) or is_record_date_overdue(books, block)
    if is_paused or not _try_delivery(books, block, identifier, row):
        retry_ms = block.time_ms + (0 if is_paused else _RETRY_MS)  # A pause postpones the task until its end.
        _reschedule(books, identifier, row, replace(row, claimed_ms=block.time_ms, retry_ms=retry_ms))


def claim_if_proved(books: Books, block: BlockContext, operation: FulfilEscrow, row: EscrowRow) -> None:
    """Mark a hash lock as claimed if its conditions are met, without delivering its units.

    The delivery is scheduled for later, which leaves time to send the proof again.
    """
    try:
        _require_conditions(row, operation, block)
    except Refused:
        return
    claimed = replace(row, preimage=operation.preimage, claimed_ms=block.time_ms, retry_ms=block.time_ms + _RETRY_MS)
    _reschedule(books, operation.escrow, row, claimed)


def _is_closed(books: Books, row: EscrowRow) -> bool:
    """Return whether the register of any asset in an escrow is closed.

    It avoids the asset's row, because reading a closed asset gets the whole transaction refused.
    """
    return any(books.row(Closure, Closure.key(asset)) is not None for asset, _ in row.contents)


def _try_delivery(books: Books, block: BlockContext, identifier: bytes, row: EscrowRow) -> bool:
    """Deliver all the units, or change nothing and return False."""
    mark, units = books.savepoint(), [(row.asset, row.amount), *((each.asset, each.amount) for each in row.outturns)]
    was_deferred = books.is_deferred
    try:
        _require_permissions(books, block, row.beneficiary, units)
        _deliver(books, block, identifier, row)
    except Refused:
        books.roll_back_to(mark)
        books.is_deferred = was_deferred  # A count of holders must not defer a claim: it may outlast the deadline.
        return False
    return True


def _deliver(books: Books, block: BlockContext, identifier: bytes, row: EscrowRow) -> None:
    spot, operation = Spot(Bucket.ESCROWED, identifier), FulfilEscrow.code
    for (asset, owner), amount in row.contents.items():
        if row.agreed_asset:
            holders.require_entitled(books, block, row.agreed_asset, owner, row.beneficiary)
        route, is_outturn = (owner, spot, row.beneficiary, FREE_SPOT), asset != (row.agreed_asset or row.asset)
        move(books, block, Movement(asset, *route, amount, Cause.OWNER, operation, is_outturn=is_outturn))
    books.put(EscrowRow, identifier, row.ended(block, EscrowStatus.FULFILLED))
    unschedule(books, _due_ms(row), DueKind.ESCROW_EXPIRY, identifier)


def _require_conditions(row: EscrowRow, operation: FulfilEscrow, block: BlockContext) -> None:
    """Refuse unless all of an escrow's conditions are met. ``conditions_unmet`` names the first that is not."""
    if block.time_ms > row.expires_ms:
        raise Refused(Reason.ESCROW_ENDED, rule="it has expired")
    if row.threshold and len(set(operation.signers) & set(row.signers)) < row.threshold:
        raise Refused(Reason.CONDITIONS_UNMET, rule="signatures")
    if block.time_ms < row.after_ms:
        raise Refused(Reason.CONDITIONS_UNMET, rule="time")
    if block.height < row.after_height:
        raise Refused(Reason.CONDITIONS_UNMET, rule="height")
    if row.preimage_hash and hashlib.sha256(operation.preimage).digest() != row.preimage_hash:
        raise Refused(Reason.CONDITIONS_UNMET, rule="preimage")


class ReturnEscrowRule:
    """Returns escrowed units before expiry, because the beneficiary waives them.

    who may     the beneficiary
    signed by   by
    needs       an open escrow
    changes     the escrowed units become their owners' free units; the escrow is returned
    refuses     unknown_escrow, escrow_ended, not_permitted
    """

    def must_sign(self, books: Books, operation: ReturnEscrow) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ReturnEscrow, block: BlockContext) -> None:
        row = _require_escrow(books, operation.escrow)
        if operation.by != row.beneficiary:
            raise Refused(Reason.NOT_PERMITTED, rule="the beneficiary renounces")
        permissions.require(books, block, operation.by, operation.code, asset=row.asset, amount=row.amount)
        give_back(books, block, operation.escrow, row, EscrowStatus.RETURNED, operation.code)


def give_back(
    books: Books, block: BlockContext, identifier: bytes, row: EscrowRow, status: EscrowStatus, operation: int
) -> None:
    """End an escrow, and return each part to its owner's free units. No guard can refuse this."""
    # End the escrow before freeing its units, because a regulatory order may take them then.
    books.put(EscrowRow, identifier, row.ended(block, status))
    unschedule(books, _due_ms(row), DueKind.ESCROW_EXPIRY, identifier)
    spot = Spot(Bucket.ESCROWED, identifier)
    for (asset, owner), amount in row.contents.items():
        move(books, block, Movement(asset, owner, spot, owner, FREE_SPOT, amount, Cause.RETURN, operation))


def pass_on(books: Books, identifier: bytes, source: bytes, target: bytes, amount: int, asset: bytes = b"") -> None:
    """Record that an amount in an escrow belongs to ``target`` instead of ``source``. The caller moves the units."""
    row = books.row(EscrowRow, identifier)
    assert row is not None, "units are escrowed that no escrow knows"
    asset, parts = asset or row.asset, _settled_contents(books, row)
    assert parts.get((asset, source), 0) >= amount, "more of an escrow is passed on than its owner has"
    parts[asset, source] -= amount
    parts[asset, target] = parts.get((asset, target), 0) + amount
    books.put(EscrowRow, identifier, row.holding(parts))


def _settled_contents(books: Books, row: EscrowRow) -> dict[tuple[bytes, bytes], int]:
    """Return an escrow's contents. It reads their assets, so that the caller is refused during a conversion."""
    for asset, _ in row.contents:
        require_asset(books, asset)
    return row.contents


def expire_escrow(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: delivers a claimed escrow, returns an expired one, or extends it by a day if it is stopped."""
    row = books.row(EscrowRow, reference)
    if row is None or row.status is not EscrowStatus.OPEN:
        return 1
    contents = _settled_contents(books, row)
    if row.is_claimed:
        _serve_claim(books, block, reference, row)
    elif _is_extended(books, block, reference, row):
        _reschedule(books, reference, row, replace(row, expires_ms=min(block.time_ms + DAY_MS, U64_MAX)))
    else:
        give_back(books, block, reference, row, EscrowStatus.EXPIRED, 0)
    return len(contents)


def _serve_claim(books: Books, block: BlockContext, identifier: bytes, row: EscrowRow) -> None:
    if not _try_delivery(books, block, identifier, row):
        wait_ms = max(_RETRY_MS, (block.time_ms - row.claimed_ms) // _BACKOFF)
        _reschedule(books, identifier, row, replace(row, retry_ms=block.time_ms + wait_ms))


def _is_extended(books: Books, block: BlockContext, identifier: bytes, row: EscrowRow) -> bool:
    if row.preimage_hash and block.has(Gate.HASH_LOCKS_KEEP_DEADLINE):
        return False
    spot = Spot(Bucket.ESCROWED, identifier)
    holds = (held for asset, owner in row.contents for held in holds_on(books, block, asset, owner, spot))
    return any(held.stay for held in holds) or stopped_ms(books, block, row.expires_ms) > 0


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {OpenEscrow: OpenEscrowRule(), FulfilEscrow: FulfilEscrowRule(), ReturnEscrow: ReturnEscrowRule()}
)
