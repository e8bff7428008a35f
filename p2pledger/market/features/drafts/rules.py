"""Posted drafts: the ledger collects several accounts' consent to the same operations, until a deadline.

A transaction's signature is valid for at most a day, and a draft can take longer. So each account
signs a draft in a fresh transaction of its own, and the ledger records it. The last account sends ``execute_draft``
followed by the operations. They run as in any transaction, so fees, limits, receipts and reports are unaware of drafts.
Only the authorisation check calls ``signed_before``.

``sign_draft`` refuses the last signature, so a draft is never complete but unexecuted. A signature counts only while
the account keeps the policy under which it signed: replacing a stolen key voids the thief's signatures.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from typing import Annotated, Any, ClassVar, Final, cast

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.parties import holder_of, require_party
from p2pledger.market.conditions.reorganisations import converting_assets, register_closed
from p2pledger.market.features.drafts.stamps import (
    SettledDraft,
    StampDraftRule,
    ends_ms,
    find_settled,
    key_claims,
    key_owners,
    require_unsettled,
    void_files,
)
from p2pledger.market.features.idempotency.rules import HeldKey, require_free_key
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account
from p2pledger.primitives.chain.idempotency import DIGEST_BYTES
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.approvals import APPROVAL_OPERATIONS, ExecuteApproved
from p2pledger.primitives.market.drafts import (
    DRAFT_OPERATIONS,
    MAX_DRAFT_BYTES,
    DeclineDraft,
    ExecuteDraft,
    PostDraft,
    SignDraft,
    StampDraft,
    encode_operations,
)
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation, since
from p2pledger.primitives.text.dates import DAY_MS, time_text

MAX_OPEN: Final = 256
"""The limit on open drafts that one party has posted.

There is no limit on the drafts that a party is asked to sign, because a stranger could exhaust it.
"""
KEPT_MS: Final = 7 * DAY_MS
"""How long the outcome of a draft is kept after its deadline."""
_MAX_DAYS: Final = 30
_MAX_ASKED: Final = 16

_MustSign = Callable[[Books, Operation], Iterable[bytes]]


class DraftStatus(IntEnum):
    """A draft's status. The numbers are stored in rows."""

    OPEN = 0
    EXECUTED = 1
    DECLINED = 2
    EXPIRED = 3


@dataclass(frozen=True, slots=True)
class DraftRow(PartRow):
    """A posted draft, keyed by its identifier. After the draft ends, only the ``codes`` of its operations are kept."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 0

    by: bytes
    party: bytes
    """The party whose limit on open drafts this draft counts against."""
    salt: bytes
    operations: tuple[bytes, ...]
    codes: tuple[int, ...]
    expires_ms: int
    asked: tuple[bytes, ...]
    versions: tuple[int, ...]
    """For each requested signer, the version of the policy under which it signed, or 0 if it has not signed."""
    status: DraftStatus = DraftStatus.OPEN
    ended_height: int = 0
    ended_by: bytes = b""
    reason: str = ""
    posted_ms: Annotated[int, since(8)] = 0
    """The time of its prices: when it was posted, or prepared for approval."""

    @property
    def concerned(self) -> tuple[bytes, ...]:
        return tuple(dict.fromkeys((self.by, *self.asked)))


@dataclass(frozen=True, slots=True)
class AccountDraft(PartRow):
    """The index of drafts by the accounts that posted them or are asked to sign, keyed by account and draft."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 1


@dataclass(frozen=True, slots=True)
class OpenDrafts(PartRow):
    """The number of open drafts that a party has posted, keyed by party."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 2

    count: int


class DraftObserver:
    """A later feature that knows what the operations of a draft mean. It may refuse a posting or an execution."""

    def on_post(self, books: Books, block: BlockContext, draft: bytes, row: DraftRow, *, is_separate: bool) -> None: ...

    def on_execute(self, books: Books, block: BlockContext, row: DraftRow) -> None: ...

    def on_decline(self, books: Books, block: BlockContext, draft: bytes, row: DraftRow) -> None: ...


def drafts_of(books: Books, account: bytes, after: bytes = b"") -> Iterator[tuple[bytes, DraftRow]]:
    """Yield the drafts that an account has posted or is asked to sign, by identifier."""
    start = AccountDraft.key(account, after) if after else None
    for key, _ in books.rows(AccountDraft, AccountDraft.prefix(account), start):
        yield key[33:65], _require(books, key[33:65])


def signed_by(books: Books, row: DraftRow) -> tuple[bytes, ...]:
    """Return the accounts that have signed a draft and have not changed their policy since."""
    pairs = zip(row.asked, row.versions, strict=True)
    return tuple([one for one, version in pairs if version == require_account(books, one).policy.version])


def with_other_routes(books: Books, row: DraftRow) -> DraftRow:
    """Return an open draft as ended if it has settled by another route, or another draft has used its key.

    Its row stays open until its deadline, since a settlement does not know the postings of its draft.
    """
    if row.status is not DraftStatus.OPEN or row.codes[-1] != StampDraft.code:
        return row
    operations = [*map(decode_operation, row.operations)]
    if settled := find_settled(books, operations):
        reason = f"by another route, as transaction {settled.transaction.hex()}"
        return replace(row, status=DraftStatus.EXECUTED, operations=(), reason=reason)
    stamp = cast("StampDraft", operations[-1])
    for owner in key_owners(books, stamp, (row.by, *signed_by(books, row))):
        if (held := books.row(HeldKey, HeldKey.key_of(books, owner, stamp.idempotency_key))) and not held.is_request:
            reason = f"its idempotency key was used by {held.text}"
            return replace(row, status=DraftStatus.EXPIRED, operations=(), reason=reason)
    return row


def signed_before(books: Books, operations: Sequence[Operation], index: int, draft: bytes) -> tuple[bytes, ...]:
    """Return the accounts that have already signed a draft, and so need not sign the transaction that executes it.

    Refuse unless ``execute_draft`` is followed by exactly the draft's operations, and only an approval precedes it.
    """
    row = _require_open(books, draft)
    first = 1 if isinstance(operations[0], ExecuteApproved) else 0
    if index != first or encode_operations(operations[index + 1 :]) != row.operations:
        raise Refused(Reason.BAD_DRAFT, "execute_draft comes first, then exactly the draft's operations")
    return signed_by(books, row)


class PostDraftRule:
    """Posts a draft.

    who may     a party; anybody where operations cost a fee
    signed by   by
    needs       a deadline within 30 days; well-formed operations in force, of at most 32,768 bytes together, none of
                them about drafts; 1 to 16 accounts that must sign them; fewer than 256 open drafts of the party;
                from rules version 8 on, no deal that the other firm has booked, unless it is declared separate;
                with a stamp, a deadline before that or its chosen idempotency key expires
    changes     a new draft without signatures; its expiry is scheduled
    refuses     not_permitted, unknown_party, identifier_used, bad_draft, unknown_account, register_closed,
                already_booked, already_done, key_reused, and any refusal that arises in determining the operations'
                signers
    """

    def __init__(self, must_sign: _MustSign, observer: DraftObserver) -> None:
        self._must_sign = must_sign
        self._observer = observer

    def must_sign(self, books: Books, operation: PostDraft) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: PostDraft, block: BlockContext) -> None:
        by, identifier, expires_ms = operation.by, operation.id, operation.expires_ms
        permissions.require(books, block, by, operation.code)
        if not block.spec.parameters.least_fee:  # Accounts cost nothing then, so only parties can be counted.
            require_party(books, by)
        if books.row(DraftRow, DraftRow.key(identifier)) is not None:
            raise Refused(Reason.IDENTIFIER_USED)
        require_deadline(expires_ms, block)
        operations = decode_drafted(operation.operations, block)
        if any(isinstance(one, DRAFT_OPERATIONS) for one in operations):
            raise Refused(Reason.BAD_DRAFT, "a draft cannot be about drafts")
        if isinstance(stamp := operations[-1], StampDraft):
            _check_stamp(books, block, operation, operations, stamp)
        requested = tuple(dict.fromkeys([one for each in operations for one in self._must_sign(books, each)]))
        if not 1 <= len(requested) <= _MAX_ASKED:
            raise Refused(Reason.BAD_DRAFT, f"a draft asks 1 to {_MAX_ASKED} accounts")
        party, codes = holder_of(books, by), tuple([each.code for each in operations])
        row = DraftRow(
            by, party, operation.salt, operation.operations, codes, expires_ms, requested, (0,) * len(requested)
        )
        if block.has(Gate.PRICES_KEEP_THEIR_DATE):
            row = replace(row, posted_ms=block.time_ms)
        for converting in converting_assets(books):
            if names_asset(row, converting):
                raise register_closed(books, block, converting)
        self._observer.on_post(books, block, identifier, row, is_separate=operation.separate)
        _count(books, party, 1)
        for account in row.concerned:
            require_account(books, account)
            books.put(AccountDraft, AccountDraft.key(account, identifier), AccountDraft())
        books.put(DraftRow, DraftRow.key(identifier), row)
        schedule(books, expires_ms + 1, DueKind.DRAFT_EXPIRY, identifier)


def _check_stamp(
    books: Books, block: BlockContext, post: PostDraft, operations: Sequence[Operation], stamp: StampDraft
) -> None:
    """Refuse to post a stamped draft that cannot settle, or could not until its deadline."""
    require_unsettled(books, operations)
    if (stamp.by or stamp.joint_owners) and len(stamp.idempotency_key) != DIGEST_BYTES:
        raise Refused(Reason.BAD_DRAFT, f"an idempotency key has {DIGEST_BYTES} bytes")
    for owner, content in key_claims(books, stamp, operations, (post.by,)):
        require_free_key(books, block, owner, stamp.idempotency_key, stamp.made_ms, content)
    if post.expires_ms >= (end_ms := ends_ms(books, block, stamp)):
        raise Refused(Reason.BAD_DRAFT, f"the deadline must be before {time_text(end_ms)}")


def require_deadline(expires_ms: int, block: BlockContext) -> None:
    if expires_ms < block.time_ms:
        raise Refused(Reason.BAD_DRAFT, "the deadline has passed by the ledger's clock")
    if expires_ms > block.time_ms + _MAX_DAYS * DAY_MS:
        raise Refused(Reason.BAD_DRAFT, f"the deadline is more than {_MAX_DAYS} days ahead")


def decode_drafted(
    encoded: tuple[bytes, ...], block: BlockContext, max_bytes: int = MAX_DRAFT_BYTES
) -> list[Operation]:
    """Decode the operations of a draft, or refuse with ``bad_draft``."""
    if sum(map(len, encoded)) > max_bytes:
        raise Refused(Reason.BAD_DRAFT, f"a draft has at most {max_bytes} bytes")
    if len(encoded) >= block.spec.parameters.max_operations:
        raise Refused(Reason.BAD_DRAFT, "too many operations for one transaction")
    try:
        operations = [decode_operation(data) for data in encoded]
    except PeerFault:
        operations = []
    # One refusal for both: a later release knows operations that this one does not, and must answer alike.
    if encode_operations(operations) != encoded or any(
        one.min_rules_version() > block.rules_version for one in operations
    ):
        raise Refused(Reason.BAD_DRAFT, "an operation is malformed or not in force")
    if any(isinstance(one, APPROVAL_OPERATIONS) for one in operations):
        raise Refused(Reason.BAD_DRAFT, "a draft cannot be about approvals")
    if not block.has(Gate.COMPOSED_CALLS) and any(isinstance(one, CallApplication) for one in operations):
        raise Refused(Reason.BAD_DRAFT, "a draft or a request cannot call the application")
    return operations


class SignDraftRule:
    """Records an account's signature on a draft.

    who may     an account whose signature the draft needs
    signed by   by
    needs       an open draft that also lacks another account's signature
    changes     the draft has this signature until the account changes its policy
    refuses     unknown_draft, draft_ended, bad_draft, last_signature
    """

    def must_sign(self, books: Books, operation: SignDraft) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SignDraft, block: BlockContext) -> None:
        row = _require_part(books, block, operation.draft, operation.by)
        if operation.by not in row.asked:
            raise Refused(Reason.BAD_DRAFT, "the draft does not ask this account")
        versions = list(row.versions)
        versions[row.asked.index(operation.by)] = require_account(books, operation.by).policy.version
        row = replace(row, versions=tuple(versions))
        if signed_by(books, row) == row.asked:
            raise Refused(Reason.LAST_SIGNATURE)
        books.put(DraftRow, DraftRow.key(operation.draft), row)


class ExecuteDraftRule:
    """Ends a draft as executed. If one of its operations is refused, the draft stays open.

    who may     the account that posted the draft, or one whose signature it needs
    signed by   by; and, for the following operations, every account that has not signed the draft
    needs       a draft that was open before the transaction and still is; its operations as the rest of the transaction
    changes     the draft ends
    refuses     (unknown_draft), (draft_ended), (bad_draft), already_booked
    """

    def __init__(self, observer: DraftObserver) -> None:
        self._observer = observer

    def must_sign(self, books: Books, operation: ExecuteDraft) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ExecuteDraft, block: BlockContext) -> None:
        row = _require_part(books, block, operation.draft, operation.by)
        self._observer.on_execute(books, block, row)
        books.draft_poster = row.by
        _end(books, block, operation.draft, replace(row, status=DraftStatus.EXECUTED, ended_by=operation.by))


class DeclineDraftRule:
    """Ends a draft as declined.

    who may     the account that posted the draft, or one whose signature it needs
    signed by   by
    needs       an open draft that has not settled by another route
    changes     the draft ends, with the reason; if it has a stamp and needs by, its files can no longer settle
    refuses     unknown_draft, draft_ended
    """

    def __init__(self, observer: DraftObserver) -> None:
        self._observer = observer

    def must_sign(self, books: Books, operation: DeclineDraft) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: DeclineDraft, block: BlockContext) -> None:
        row = _require_part(books, block, operation.draft, operation.by)
        if with_other_routes(books, row).status is DraftStatus.EXECUTED:
            raise Refused(Reason.DRAFT_ENDED, "executed")
        self._observer.on_decline(books, block, operation.draft, row)
        if row.codes[-1] == StampDraft.code and operation.by in row.asked:
            void_files(books, block, [*map(decode_operation, row.operations)])
        row = replace(row, status=DraftStatus.DECLINED, ended_by=operation.by, reason=operation.reason)
        _end(books, block, operation.draft, row)


def expire_draft(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: expires a draft after its deadline, and later deletes it or the record of a stamp."""
    if settled := books.row(SettledDraft, SettledDraft.key(reference)):
        books.put(SettledDraft, SettledDraft.key(reference), None)
        for held_key in settled.held_keys:
            books.put(HeldKey, held_key, None)
        return 1
    row = _require(books, reference)
    if row.status is DraftStatus.OPEN:
        _expire(books, block, reference, row, "")
        return 1
    books.put(DraftRow, DraftRow.key(reference), None)
    for account in row.concerned:
        books.put(AccountDraft, AccountDraft.key(account, reference), None)
    return 1


def names_asset(row: DraftRow, asset: bytes) -> bool:
    """Return whether an open draft names an asset, in a field, in a contract's terms or in a link from its register."""
    names = asset, asset_text(asset).encode()
    return any(
        any(name in data for name in names) or (code == AgreeLink.code and asset[:12] in data and asset[12:] in data)
        for data, code in zip(row.operations, row.codes, strict=False)
    )


def void_draft(books: Books, block: BlockContext, identifier: bytes, row: DraftRow, reason: str) -> None:
    """Let an open draft expire at once."""
    _expire(books, block, identifier, row, f"void after the {reason}")


def _expire(books: Books, block: BlockContext, identifier: bytes, row: DraftRow, reason: str) -> None:
    """End an open draft as expired, unless another route has decided it. Its signers would otherwise pay again."""
    row = with_other_routes(books, row)
    if row.status is DraftStatus.OPEN:
        row = replace(row, status=DraftStatus.EXPIRED, reason=reason)
    _end(books, block, identifier, row)


def _require(books: Books, identifier: bytes) -> DraftRow:
    row = books.row(DraftRow, DraftRow.key(identifier))
    if row is None:
        raise Refused(Reason.UNKNOWN_DRAFT)
    return row


def _require_open(books: Books, identifier: bytes) -> DraftRow:
    row = _require(books, identifier)
    if row.status is not DraftStatus.OPEN:
        raise Refused(Reason.DRAFT_ENDED, row.status.name.lower())
    return row


def require_concerned(books: Books, identifier: bytes, account: bytes) -> None:
    """Refuse a stranger as if the draft did not exist, since its identifier would confirm a guess of its terms."""
    if account not in _require(books, identifier).concerned:
        raise Refused(Reason.UNKNOWN_DRAFT)


def _require_part(books: Books, block: BlockContext, identifier: bytes, account: bytes) -> DraftRow:
    require_concerned(books, identifier, account)
    row = _require_open(books, identifier)
    if row.expires_ms < block.time_ms:  # Scheduled tasks may have a backlog.
        raise Refused(Reason.DRAFT_ENDED, "expired")
    return row


def _end(books: Books, block: BlockContext, identifier: bytes, row: DraftRow) -> None:
    """End a draft. Its row outlasts its deadline, so the same identifier can never be posted again."""
    books.put(DraftRow, DraftRow.key(identifier), replace(row, operations=(), ended_height=block.height))
    _count(books, row.party, -1)
    unschedule(books, row.expires_ms + 1, DueKind.DRAFT_EXPIRY, identifier)
    schedule(books, row.expires_ms + KEPT_MS, DueKind.DRAFT_EXPIRY, identifier)


def _count(books: Books, party: bytes, change: int) -> None:
    row = books.row(OpenDrafts, OpenDrafts.key(party))
    count = change + (0 if row is None else row.count)
    if count > MAX_OPEN:
        raise Refused(Reason.BAD_DRAFT, f"a party has at most {MAX_OPEN} open drafts")
    books.put(OpenDrafts, OpenDrafts.key(party), OpenDrafts(count) if count else None)


def rules(must_sign: _MustSign, observer: DraftObserver | None = None) -> Mapping[type[Operation], Rule[Any]]:
    """Return the rules of drafts. ``must_sign`` yields the required signers of any operation."""
    observer = observer or DraftObserver()
    return {
        PostDraft: PostDraftRule(must_sign, observer),
        SignDraft: SignDraftRule(),
        ExecuteDraft: ExecuteDraftRule(observer),
        DeclineDraft: DeclineDraftRule(observer),
        StampDraft: StampDraftRule(),
    }
