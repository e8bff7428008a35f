"""Approval requests. A posted draft collects the signatures of accounts; a request collects the keys of one account.

A request's identifier covers a hash chain of its steps, which are posted afterwards and checked as they arrive. Once
the keys that have signed satisfy the account's *current* policy, each step can be executed once, in a transaction of
its own. So a replaced key stops counting at once, and a refused step holds up no other.

One key of the policy suffices for these four operations (``clerk_account``). It can make the account do nothing else:
on the signature of too few keys the account pays no fee, and no transaction uses its idempotency key. A request only
holds a key, and any colleague frees that by rejecting it.

The compiled core accepts an approved step as the authority for instructions, affirmations and transfers
(``native/market/approvals.c``). It leaves a request's last step, and every refusal about a request, to these rules.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from struct import Struct
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.parties import holder_of, require_party
from p2pledger.market.conditions.reorganisations import Change, converting_assets, register_closed
from p2pledger.market.features.drafts.rules import KEPT_MS, MAX_OPEN, decode_drafted, require_deadline
from p2pledger.market.features.drafts.stamps import find_settled
from p2pledger.market.features.exchange.rows import BookRow
from p2pledger.market.features.idempotency.rules import HeldKey, lifetime_ms, require_free_key
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.reading.asset_indexes import ANY_ASSET
from p2pledger.market.rule import BlockContext, Refused, require_account
from p2pledger.primitives.chain.idempotency import DIGEST_BYTES
from p2pledger.primitives.chain.nested_operations import business_digest, with_drafts_expanded
from p2pledger.primitives.chain.transactions import (
    SignedTransaction,
    Transfer,
    decode_stored_operation,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.approvals import (
    APPROVAL_OPERATIONS,
    MAX_STEP_BYTES,
    AddApprovalStep,
    DecideApproval,
    ExecuteApproved,
    RequestApproval,
    StepSet,
    step_digest,
)
from p2pledger.primitives.market.bookings import PairBooking
from p2pledger.primitives.market.drafts import MAX_DRAFT_BYTES, PostDraft, SignDraft, encode_operations
from p2pledger.primitives.market.instructions import Affirm, Instruct
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.market.trading import EnterTradingOrder
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.fields import Instrument
from p2pledger.primitives.schema.schemas import Operation, since

MAX_QUEUE_BYTES: Final = MAX_OPEN * MAX_DRAFT_BYTES
"""The limit on a party's open requests: as much state as its open drafts may take."""
_REQUEST_BYTES: Final = 4_096
_STEP_BYTES: Final = 256
_DELETED_PER_TASK: Final = 64
_HASHED_BYTES_PER_UNIT: Final = 4_096
"""How much of a step one unit of the budget for scheduled tasks decodes and hashes."""
_MAX_EQUAL_REQUESTS: Final = 16
_STEP_KEY: Final = Struct(">x32sH")
"""The row's kind, the request and the step's number."""
_EXECUTED_STEP_KEY: Final = Struct(">x32s16s")
"""The row's kind, the request and the step's salt."""


@dataclass(frozen=True, slots=True)
class ApprovalRow(PartRow):
    """A request, keyed by its identifier. ``pending`` and ``executed`` are bitmaps; ``ending`` is a final status."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 3

    terms: RequestApproval
    party: bytes
    prepared_by: bytes
    keys: tuple[bytes, ...]
    rest: bytes
    """The digest of the steps that have yet to be posted."""
    posted_count: int = 0
    size_bytes: int = _REQUEST_BYTES
    pending: bytes = b""
    executed: bytes = b""
    ending: str = ""
    rejected_by: bytes = b""
    reason: str = ""
    posted_ms: Annotated[int, since(8)] = 0
    held_key: Annotated[bytes, since(10)] = b""
    """The key of the request's ``HeldKey`` row, while it has one."""

    @property
    def is_complete(self) -> bool:
        return self.posted_count == self.terms.step_count

    @property
    def pending_steps(self) -> StepSet:
        return StepSet.decode(self.pending)

    @property
    def executed_steps(self) -> StepSet:
        return StepSet.decode(self.executed)


@dataclass(frozen=True, slots=True)
class ApprovalStep(PartRow):
    """A step, keyed by request and number. It stays until the request ends, so that readers can verify the chain."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 4

    salt: bytes
    operations: tuple[bytes, ...]

    @classmethod
    def key_of(cls, request: bytes, number: int) -> bytes:
        return cls.key(request, number.to_bytes(2))

    @staticmethod
    def split_key(key: bytes) -> tuple[bytes, int]:
        """Return the request and the step's number."""
        return _STEP_KEY.unpack_from(key)

    def decode_operations(self) -> Iterable[Operation]:
        """Return the step's operations, and those of the drafts among them."""
        return with_drafts_expanded(map(decode_stored_operation, self.operations))


@dataclass(frozen=True, slots=True)
class AccountApproval(PartRow):
    """The index of requests by account and salt. It also keeps a salt from being used twice."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 5

    approval: bytes


@dataclass(frozen=True, slots=True)
class ApprovalUsage(PartRow):
    """The size of a party's open requests, keyed by party."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 6

    size_bytes: int


@dataclass(frozen=True, slots=True)
class UniqueStep(PartRow):
    """The newest step whose salt is an idempotency key, by account and salt."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 7

    approval: bytes
    number: int


@dataclass(frozen=True, slots=True)
class ExecutedUniqueStep(PartRow):
    """Keyed by request and salt. It replaces an ended request's step, so that ``UniqueStep`` ends with the request."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 8

    @staticmethod
    def salt_in(key: bytes) -> bytes:
        _, salt = _EXECUTED_STEP_KEY.unpack_from(key)
        return bytes(salt)


@dataclass(frozen=True, slots=True)
class StepBusiness(PartRow):
    """The index of stored steps by their ``business_digest`` and request, from rules version 10 on."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 13

    number: int
    """The step's number, or 0 if the request has several such steps. Those count for as long as it is open."""


def clerk_account(books: Books, signed: SignedTransaction) -> tuple[bytes, ...]:
    """Return the account, if any, for which one key suffices in this transaction.

    The transaction only prepares or decides that account's requests, or it executes exactly one approved step.
    """
    first, *others = signed.transaction.operations
    if not isinstance(first, APPROVAL_OPERATIONS) or not _policy_keys(books, first.by, signed.signers):
        return ()
    if isinstance(first, ExecuteApproved):
        _require_approved(books, first, signed.transaction.operations)
    elif not all(isinstance(each, RequestApproval | AddApprovalStep | DecideApproval) for each in others):
        return ()
    return (first.by,)


class _SignedByOneKey:
    def must_sign(
        self, books: Books, operation: RequestApproval | AddApprovalStep | DecideApproval | ExecuteApproved
    ) -> Iterator[bytes]:
        yield operation.by


class RequestApprovalRule(_SignedByOneKey):
    """Opens a request.

    who may     a party; anybody where operations cost a fee
    signed by   one key of by
    needs       a deadline within 30 days; an unused salt and idempotency key; room in the party's queue
    changes     an incomplete request, signed by the transaction's keys; it holds the idempotency key; its expiry is
                scheduled
    refuses     unknown_party, identifier_used, bad_draft, bad_approval, key_reused
    """

    def execute(self, books: Books, operation: RequestApproval, block: BlockContext) -> None:
        by = operation.by
        identifier = operation.id
        index = AccountApproval.key(operation.by, operation.salt)
        if not block.spec.parameters.least_fee:
            require_party(books, by)
        if books.row(AccountApproval, index) or books.row(ApprovalRow, ApprovalRow.key(identifier)):
            raise Refused(Reason.IDENTIFIER_USED)
        require_deadline(operation.expires_ms, block)
        keys = _signing_keys(books, by)
        row = ApprovalRow(
            replace(operation, idempotency_key=b""), holder_of(books, by), keys[0], keys, operation.digest
        )
        if key := operation.idempotency_key:
            if len(key) != DIGEST_BYTES:
                raise Refused(Reason.BAD_APPROVAL, f"an idempotency key has {DIGEST_BYTES} bytes")
            require_free_key(books, block, by, key, block.time_ms)
            row = replace(row, held_key=HeldKey.key_of(books, by, key))
            books.put(HeldKey, row.held_key, HeldKey(identifier, is_request=True))
        if block.has(Gate.PRICES_KEEP_THEIR_DATE):
            row = replace(row, posted_ms=block.time_ms)
        _charge(books, row.party, row.size_bytes)
        books.put(ApprovalRow, ApprovalRow.key(identifier), row)
        books.put(AccountApproval, index, AccountApproval(identifier))
        schedule(books, operation.expires_ms + 1, DueKind.APPROVAL_EXPIRY, identifier)


class AddApprovalStepRule(_SignedByOneKey):
    """Stores the next step.

    who may     the request's account
    signed by   one key of by
    needs       the step that the request's digest names next; well-formed operations in force, none of them about
                approvals; room in the party's queue; if it is unique, no pending or executed unique step with its salt;
                from rules version 10 on, unless it is separate, no equal pending step in another request of the account
    changes     a pending step; the last one completes the request
    refuses     unknown_approval, approval_ended, bad_approval, bad_draft, register_closed, already_booked
    """

    def execute(self, books: Books, operation: AddApprovalStep, block: BlockContext) -> None:
        row = _require_open(books, operation, block.time_ms)
        step = ApprovalStep(operation.salt, operation.operations)
        number = row.posted_count + 1
        is_last = number == row.terms.step_count
        if step_digest(step.salt, step.operations, operation.rest) != row.rest or is_last == any(operation.rest):
            raise Refused(Reason.BAD_APPROVAL, "this is not the request's next step")
        operations = decode_drafted(step.operations, block, MAX_STEP_BYTES)
        for each in operations:
            if isinstance(each, PostDraft):
                decode_drafted(each.operations, block)
                require_deadline(each.expires_ms, block)  # Or its signatures could last for twice the limit.
        for converting in converting_assets(books):
            if _names_asset(books, step, converting):
                raise register_closed(books, block, converting)
        if operation.unique:
            _claim_salt(books, operation, number)
        if block.has(Gate.EQUAL_STEPS):
            _claim_business(books, operation, business_digest(operation.by, operations), number)
        size = _STEP_BYTES + sum(map(len, step.operations))
        pending = row.pending_steps | StepSet.of(number)
        _charge(books, row.party, size)
        row = replace(row, rest=operation.rest, posted_count=number, size_bytes=row.size_bytes + size)
        books.put(ApprovalStep, ApprovalStep.key_of(operation.approval, number), step)
        books.put(ApprovalRow, ApprovalRow.key(operation.approval), replace(row, pending=pending.encode()))


class DecideApprovalRule(_SignedByOneKey):
    """Records an approval or a rejection.

    who may     the request's account
    signed by   one key of by
    needs       an open request, complete unless all of it is rejected; pending steps, and to approve, all of them
    changes     the transaction's keys have signed the request; or the steps can no longer be executed
    refuses     unknown_approval, approval_ended, bad_approval
    """

    def execute(self, books: Books, operation: DecideApproval, block: BlockContext) -> None:
        row = _require_open(books, operation, block.time_ms)
        keys = _signing_keys(books, operation.by)
        steps = StepSet.decode(operation.steps)
        pending = row.pending_steps
        if not row.is_complete and (operation.approve or steps):
            raise Refused(Reason.BAD_APPROVAL, "the request is incomplete")
        if steps - pending or (operation.approve and steps != pending):
            raise Refused(Reason.BAD_APPROVAL, "these are not the pending steps")
        if not operation.approve:
            row = replace(row, rejected_by=keys[0], reason=operation.reason)
            _finish_steps(books, block, row, steps or pending, "rejected")
        elif operation.reason:
            raise Refused(Reason.BAD_APPROVAL, "only a rejection has a reason")
        else:
            row = replace(row, keys=_policy_keys(books, operation.by, (*row.keys, *keys)))
            books.put(ApprovalRow, ApprovalRow.key(operation.approval), row)


class ExecuteApprovedRule(_SignedByOneKey):
    """Marks a step as executed. If one of its operations is refused, the step stays pending.

    who may     the request's account
    signed by   one key of by; the request's keys count for it in the following operations
    needs       keys that have signed the request and satisfy the current policy; a pending step's operations as the
                rest of the transaction
    changes     the step is executed; the last one ends the request
    refuses     (unknown_approval), (approval_ended), (bad_approval), (not_approved)
    """

    def execute(self, books: Books, operation: ExecuteApproved, block: BlockContext) -> None:
        row = _require_open(books, operation, block.time_ms)
        step = StepSet.of(operation.step)
        if books.signed:  # A view that tries operations has no transaction.
            _require_approved(books, operation, books.signed.transaction.operations)
        executed = row.executed_steps | step
        _finish_steps(books, block, replace(row, executed=executed.encode()), step, "executed")


def expire_approval(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: ends a request at its deadline, then deletes its steps in pages, and later the request."""
    row = books.row(ApprovalRow, ApprovalRow.key(reference))
    assert row is not None, "a request outlives its task"
    steps = list(islice(books.rows(ApprovalStep, ApprovalStep.prefix(reference)), _DELETED_PER_TASK))
    kept = islice(books.rows(ExecutedUniqueStep, ExecutedUniqueStep.prefix(reference)), _DELETED_PER_TASK)
    salts = [] if row.size_bytes else [ExecutedUniqueStep.salt_in(key) for key, _ in kept]
    is_hashed = bool(row.ending) and block.has(Gate.EQUAL_STEPS)  # Deleting a step finds its ``StepBusiness``.
    if not row.ending:
        _finish_steps(books, block, row, row.pending_steps, "expired")
    elif steps or salts:
        for key, step in steps:
            _delete_step(books, block, row, key, step)
        for salt in salts:
            books.put(ExecutedUniqueStep, ExecutedUniqueStep.key(reference, salt), None)
            books.put(UniqueStep, UniqueStep.key(row.terms.by, salt), None)
        schedule(books, block.time_ms + 1, DueKind.APPROVAL_EXPIRY, reference)
    elif row.size_bytes:
        _charge(books, row.party, -row.size_bytes)
        books.put(ApprovalRow, ApprovalRow.key(reference), replace(row, size_bytes=0))
        # A draft with the request's key may be made for a lifetime from now, and then settle for another.
        held_ms = 2 * lifetime_ms(books, block) if row.held_key else 1
        schedule(
            books, max(row.terms.expires_ms + KEPT_MS, block.time_ms + held_ms), DueKind.APPROVAL_EXPIRY, reference
        )
    else:
        books.put(ApprovalRow, ApprovalRow.key(reference), None)
        if row.held_key:
            books.put(HeldKey, row.held_key, None)
        if row.is_complete:
            books.put(AccountApproval, AccountApproval.key(row.terms.by, row.terms.salt), None)
    hashed_bytes = sum(len(data) for _, step in steps for data in step.operations) if is_hashed else 0
    return 1 + (len(steps) + len(salts)) // 4 + hashed_bytes // _HASHED_BYTES_PER_UNIT


def find_unique_step(books: Books, account: bytes, salt: bytes) -> tuple[str, bytes]:
    """Return ``pending`` or ``executed`` and the request, if a unique step has this salt. Both are empty otherwise."""
    step = books.row(UniqueStep, UniqueStep.key(account, salt))
    if step and (row := books.row(ApprovalRow, ApprovalRow.key(step.approval))):
        for status, steps in (("pending", row.pending_steps), ("executed", row.executed_steps)):
            if step.number in steps:
                return status, step.approval
    return "", b""


def _claim_salt(books: Books, operation: AddApprovalStep, number: int) -> None:
    status, request = find_unique_step(books, operation.by, operation.salt)
    if status:
        raise Refused(Reason.BAD_APPROVAL, f"step {number} is already {status} in {request.hex()[:16]}")
    books.put(UniqueStep, UniqueStep.key(operation.by, operation.salt), UniqueStep(operation.approval, number))


def _claim_business(books: Books, operation: AddApprovalStep, digest: bytes, number: int) -> None:
    """Index a step, and refuse it if a colleague may have prepared the same business."""
    prefix = StepBusiness.prefix(digest)
    equals = () if operation.separate else islice(books.rows(StepBusiness, prefix), _MAX_EQUAL_REQUESTS)
    for count, (key, equal) in enumerate(equals, 1):
        request = key.removeprefix(prefix)[:32]
        is_page_full = count == _MAX_EQUAL_REQUESTS  # It may hide a pending step.
        if is_page_full or (request != operation.approval and _may_execute(books, request, equal.number)):
            raise Refused(Reason.ALREADY_BOOKED, f"step {number} repeats request {request.hex()[:16]}")
    own = StepBusiness.key(digest, operation.approval)
    books.put(StepBusiness, own, StepBusiness(0 if books.row(StepBusiness, own) else number))


def _may_execute(books: Books, request: bytes, number: int) -> bool:
    """Return whether a step is pending, and its draft has not settled by another route. The number 0 means any step."""
    row = books.row(ApprovalRow, ApprovalRow.key(request))
    if row is None or row.ending:
        return False
    if step := books.row(ApprovalStep, ApprovalStep.key_of(request, number)):
        return number in row.pending_steps and not find_settled(books, [*step.decode_operations()])
    return True


def _delete_step(books: Books, block: BlockContext, row: ApprovalRow, key: bytes, step: ApprovalStep) -> None:
    """Delete a step of an ended request. An executed unique step keeps its salt."""
    request, number = ApprovalStep.split_key(key)
    salt_key = UniqueStep.key(row.terms.by, step.salt)
    books.put(ApprovalStep, key, None)
    if block.has(Gate.EQUAL_STEPS):
        digest = business_digest(row.terms.by, [*map(decode_stored_operation, step.operations)])
        books.put(StepBusiness, StepBusiness.key(digest, request), None)
    if books.row(UniqueStep, salt_key) == UniqueStep(request, number):
        if number in row.executed_steps:
            books.put(ExecutedUniqueStep, ExecutedUniqueStep.key(request, step.salt), ExecutedUniqueStep())
        else:
            books.put(UniqueStep, salt_key, None)


def void_step(books: Books, block: BlockContext, change: Change, key: bytes, step: ApprovalStep) -> None:
    """Reject a pending step that names a reorganised asset: it was prepared for the old units."""
    request, number = ApprovalStep.split_key(key)
    row = books.row(ApprovalRow, ApprovalRow.key(request))
    if row and number in row.pending_steps and _names_asset(books, step, change.asset):
        row = replace(row, rejected_by=b"", reason=f"void after the {change.title}")
        voided = StepSet.of(number) if row.is_complete else row.pending_steps
        _finish_steps(books, block, row, voided, "rejected")


def assets_of(books: Books, key: bytes, step: ApprovalStep) -> Iterator[bytes]:
    """Yield the assets under which a step is indexed, so that a reorganisation does not read whole imports."""
    for each in step.decode_operations():
        if isinstance(each, Instruct):
            yield from (leg.asset for leg in each.legs)
        elif not isinstance(each, PostDraft | SignDraft | Affirm | PairBooking):
            yield each.asset if isinstance(each, Transfer) else ANY_ASSET


def _names_asset(books: Books, step: ApprovalStep, asset: bytes) -> bool:
    return any(_trades_asset(books, each, asset) or _mentions_asset(each, asset) for each in step.decode_operations())


def _trades_asset(books: Books, operation: Operation, asset: bytes) -> bool:
    if not isinstance(operation, EnterTradingOrder):
        return False
    book = books.row(BookRow, BookRow.key(operation.book))
    return book is not None and book.security == asset


def _mentions_asset(operation: Operation, asset: bytes) -> bool:
    """Return whether the asset's identifier or name occurs anywhere in the operation.

    The schema's asset fields would miss one inside a text or a program's call data. Block results depend on every
    match, even an accidental one.
    """
    data = encode(operation.values())
    if asset in data or asset_text(asset).encode() in data:
        return True
    # A link has the two parts of an asset in separate fields.
    instrument = asset[: Instrument.width]
    register = asset[Instrument.width :]
    return isinstance(operation, AgreeLink) and instrument in data and register in data


def _policy_keys(books: Books, account: bytes, keys: Sequence[bytes]) -> tuple[bytes, ...]:
    return tuple([key for key, _ in require_account(books, account).policy.keys if key in keys])


def _signing_keys(books: Books, account: bytes) -> tuple[bytes, ...]:
    if keys := _policy_keys(books, account, books.signed.signers if books.signed else ()):
        return keys
    raise Refused(Reason.BAD_APPROVAL, "no key of the account has signed")


def _require_open(
    books: Books, operation: AddApprovalStep | DecideApproval | ExecuteApproved, now_ms: int = 0
) -> ApprovalRow:
    row = books.row(ApprovalRow, ApprovalRow.key(operation.approval))
    if row is None or row.terms.by != operation.by:
        raise Refused(Reason.UNKNOWN_APPROVAL)
    if row.ending or row.terms.expires_ms < now_ms:  # Scheduled tasks may have a backlog.
        raise Refused(Reason.APPROVAL_ENDED, row.ending or "expired")
    return row


def _require_approved(books: Books, operation: ExecuteApproved, transaction: Sequence[Operation]) -> None:
    row = _require_open(books, operation)
    policy = require_account(books, operation.by).policy
    if not (row.is_complete and {*operation.keys} <= {*row.keys} and policy.satisfied_by(operation.keys)):
        raise Refused(Reason.NOT_APPROVED)
    step = books.row(ApprovalStep, ApprovalStep.key_of(operation.approval, operation.step))
    if step is None or transaction[0] != operation or encode_operations(transaction[1:]) != step.operations:
        raise Refused(Reason.BAD_APPROVAL, "execute_approved comes first, then exactly the step's operations")
    if operation.step not in row.pending_steps:
        raise Refused(Reason.APPROVAL_ENDED, "the step is not pending")


def _finish_steps(books: Books, block: BlockContext, row: ApprovalRow, steps: StepSet, ending: str) -> None:
    """Remove steps from the pending ones. The request ends with its last pending step."""
    terms = row.terms
    pending = row.pending_steps - steps
    if row.held_key and not (pending or row.executed_steps):
        books.put(HeldKey, row.held_key, None)
        row = replace(row, held_key=b"")
    row = replace(row, pending=pending.encode(), ending="" if pending else ending)
    books.put(ApprovalRow, ApprovalRow.key(terms.id), row)
    if not pending:
        unschedule(books, terms.expires_ms + 1, DueKind.APPROVAL_EXPIRY, terms.id)
        schedule(books, block.time_ms + 1, DueKind.APPROVAL_EXPIRY, terms.id)
        if not row.is_complete:  # Nothing can have been executed, so the salt is free again.
            books.put(AccountApproval, AccountApproval.key(terms.by, terms.salt), None)


def _charge(books: Books, party: bytes, size_bytes: int) -> None:
    row = books.row(ApprovalUsage, ApprovalUsage.key(party))
    size_bytes += row.size_bytes if row else 0
    if size_bytes > MAX_QUEUE_BYTES:
        raise Refused(Reason.BAD_APPROVAL, "the party's queue is full")
    books.put(ApprovalUsage, ApprovalUsage.key(party), ApprovalUsage(size_bytes) if size_bytes else None)
