"""A draft's stamp makes it settle once, and only in the units for which it was made.

A draft can travel as a signed file, as a posting and as a step of an approval request. These are different
transactions, but all end with the draft's operations, and the last of those is its stamp. The ledger therefore knows a
draft by the hash of its operations. Nobody can use up that hash without the signatures that the operations need.

Two drafts that were prepared separately have different stamps. If they have the same idempotency key, the first to
settle holds it until the other has expired (``idempotency/rules.py``). The ledger forgets a direct call's key after
the key's lifetime, so a draft with a key of its author's choice lasts no longer than that. The stamp states its days
too, since a vote for a longer lifetime must not revive a draft whose twin the ledger has forgotten.

The key is its author's, who may be any of the signers. So the signers also hold it jointly: two machines with different
key files then make drafts of which only one settles, while a buyer still uses up no key of its seller. A direct
call's key is its first signer's, so each signer's key is also held against a call with exactly the draft's operations.
A stamp without an author holds the key in this last way only, so the steps of one approval request can share a key.

A signer who declines a posting also takes back its signature on any file of that draft. The draft can still be posted
again, since a posting collects new signatures.

The salt is random also with a key, so that nobody can guess a draft's hash and ask whether it has settled.

The stamp comes last so that it sees every asset that the operations have read. A rule must read an asset before it
relies on a quantity of it (``conditions/reorganisations.py``), so these are all whose reorganisation could matter.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.conditions.reorganisations import Reorganised, chained_history
from p2pledger.market.features.idempotency.rules import HeldKey, lifetime_ms, require_free_key
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.idempotency import DIGEST_BYTES
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import POSTED_DRAFT_TAG, tagged_hash
from p2pledger.primitives.market.approvals import ExecuteApproved
from p2pledger.primitives.market.drafts import (
    STAMP_LIFETIME_DAYS,
    ExecuteDraft,
    StampDraft,
    encode_operations,
    executes_stored_operations,
    without_stamp,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.salts import digest_of
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS


@dataclass(frozen=True, slots=True)
class SettledDraft(PartRow):
    """A stamped draft that has settled, keyed by the hash of its operations. It is kept until the stamp expires, and
    with an idempotency key until each draft has expired that was made within the key's lifetime.

    Under ``_declined_identity``, it records the transaction by which a signer has declined the draft.
    """

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 12

    transaction: bytes
    held_keys: tuple[bytes, ...]
    """The keys of its ``HeldKey`` rows."""


class StampDraftRule:
    """Records that a draft has settled.

    who may     anybody
    signed by   by, if it is given, and joint_owners
    needs       the last place in a transaction with other operations; a draft that has not settled by any route; a
                date at most 60 days ago and one day ahead; no mandatory reorganisation since then of an asset that the
                operations use; with by, an idempotency key that neither it nor the group of joint owners has used; a
                key that no joint owner has used for the same operations; with a key, a date within key_days and the
                key's lifetime unless the key begins with "ref:"; as a file, no posting that a signer has declined
    changes     the draft has settled, and holds the key; the record's deletion is scheduled
    refuses     (already_done), bad_draft, draft_ended, key_reused
    """

    def must_sign(self, books: Books, operation: StampDraft) -> Iterator[bytes]:
        # A repeat is refused here, before its operations can fail for want of the units that the first has moved.
        if books.signed:
            require_unsettled(books, books.signed.transaction.operations)
        if operation.by:
            yield signer_of(books, operation.by)
        for account in operation.joint_owners:
            yield signer_of(books, account)

    def execute(self, books: Books, operation: StampDraft, block: BlockContext) -> None:
        if len(operation.idempotency_key) != (DIGEST_BYTES if operation.by or operation.joint_owners else 0):
            raise Refused(Reason.BAD_DRAFT, f"a stamp has an owner and a key of {DIGEST_BYTES} bytes, or neither")
        if operation.made_ms > block.time_ms + DAY_MS:
            raise Refused(Reason.BAD_DRAFT, "the draft is dated in the future")
        if operation.expires_ms < block.time_ms:
            raise Refused(Reason.DRAFT_ENDED, f"it was made more than {STAMP_LIFETIME_DAYS} days ago")
        if operation.has_chosen_key and ends_ms(books, block, operation) <= block.time_ms:
            raise Refused(Reason.DRAFT_ENDED, "its idempotency key has expired, so a direct call may have paid it")
        for asset in sorted(books.assets_read()):
            _, reorganised_ms = find_last_reorganisation(books, asset)
            if operation.made_ms < reorganised_ms:
                raise Refused(Reason.DRAFT_ENDED, f"void after a reorganisation of {asset_text(asset)}")
        claims = key_claims(books, operation, books.signed.transaction.operations if books.signed else ())
        for owner, content in claims:
            require_free_key(books, block, owner, operation.idempotency_key, operation.made_ms, content)
        if books.signed is None:  # A view that tries operations has no transaction.
            return
        *others, last = operations = books.signed.transaction.operations
        if not others or last != operation or any(isinstance(each, StampDraft) for each in others):
            raise Refused(Reason.BAD_DRAFT, "one stamp follows the draft's other operations")
        is_file = not executes_stored_operations(operations)
        if is_file and books.row(SettledDraft, SettledDraft.key(_declined_identity(operations))):
            raise Refused(Reason.DRAFT_ENDED, "a signer has declined its posting")
        identity, until_ms = _identity(operations), operation.expires_ms
        held_keys = tuple(
            [HeldKey.key_of(books, owner, operation.idempotency_key, content) for owner, content in claims]
        )
        for held_key in held_keys:
            books.put(HeldKey, held_key, HeldKey(books.signed.id, is_request=False))
        if held_keys:
            until_ms = block.time_ms + lifetime_ms(books, block) + STAMP_LIFETIME_DAYS * DAY_MS
        books.put(SettledDraft, SettledDraft.key(identity), SettledDraft(books.signed.id, held_keys))
        schedule(books, until_ms + 1, DueKind.DRAFT_EXPIRY, identity)


def ends_ms(books: Books, block: BlockContext, stamp: StampDraft) -> int:
    """Return the time before which a stamped draft can settle."""
    key_ends_ms = min(stamp.key_ends_ms, stamp.made_ms + lifetime_ms(books, block))
    return min(stamp.expires_ms, key_ends_ms) if stamp.has_chosen_key else stamp.expires_ms


def key_owners(books: Books, stamp: StampDraft, asking: Container[bytes] | None = None) -> list[bytes]:
    """Return the owners of a stamp's key: its author, and an identifier that stands for a group of joint owners.

    With ``asking``, only the owners that include one of these accounts. A stranger must not learn if a key is used.
    """
    owners = []
    for accounts in ((stamp.by,), stamp.joint_owners) if stamp.by else ():
        group = sorted({signer_of(books, account) for account in accounts})
        if any(asking is None or account in asking for account in group):
            owners.append(group[0] if len(group) == 1 else tagged_hash(POSTED_DRAFT_TAG, b"owners" + b"".join(group)))
    return [*dict.fromkeys(owners)]


def key_claims(
    books: Books, stamp: StampDraft, operations: Sequence[Operation], asking: Container[bytes] | None = None
) -> list[tuple[bytes, bytes]]:
    """Return the owners whose key a draft needs, each with the only content for which it does, or else b"".

    The content is the one that a client states in a direct call of these operations.
    """
    owners = key_owners(books, stamp, asking)
    claims = [(owner, b"") for owner in owners]
    if operations and stamp.joint_owners:
        content = digest_of(without_stamp(_without_route(operations)))[:DIGEST_BYTES]
        others = sorted({signer_of(books, account) for account in stamp.joint_owners} - {*owners})
        claims += [(account, content) for account in others if asking is None or account in asking]
    return claims


def find_settled(books: Books, operations: Sequence[Operation]) -> SettledDraft | None:
    is_stamped = bool(operations) and isinstance(operations[-1], StampDraft)
    return books.row(SettledDraft, SettledDraft.key(_identity(operations))) if is_stamped else None


def require_unsettled(books: Books, operations: Sequence[Operation]) -> None:
    """Refuse with ``already_done``, naming the transaction, if these are the operations of a settled draft."""
    if row := find_settled(books, operations):
        raise Refused(Reason.ALREADY_DONE, row.transaction.hex())


def void_files(books: Books, block: BlockContext, operations: Sequence[Operation]) -> None:
    """Keep the signed files of a declined draft from settling."""
    stamp = operations[-1]
    # A postdated stamp would keep the row for ever, and no client signs one.
    if books.signed and isinstance(stamp, StampDraft) and stamp.made_ms <= block.time_ms + DAY_MS:
        identity = _declined_identity(operations)
        if books.row(SettledDraft, SettledDraft.key(identity)) is None:
            books.put(SettledDraft, SettledDraft.key(identity), SettledDraft(books.signed.id, ()))
            schedule(books, stamp.expires_ms + 1, DueKind.DRAFT_EXPIRY, identity)


def _declined_identity(operations: Sequence[Operation]) -> bytes:
    return tagged_hash(POSTED_DRAFT_TAG, b"declined" + _identity(operations))


def _identity(operations: Sequence[Operation]) -> bytes:
    return tagged_hash(POSTED_DRAFT_TAG, encode(encode_operations(_without_route(operations))))


def _without_route(operations: Sequence[Operation]) -> list[Operation]:
    """Return a draft's operations, without those that only say by which route it came."""
    return [each for each in operations if not isinstance(each, ExecuteApproved | ExecuteDraft)]


def find_last_reorganisation(books: Books, asset: bytes) -> tuple[str, int]:
    """Return the kind and the time of the last change of an asset's units, or ("", 0).

    Of a retired action, the record date remains.
    """
    key = next(chained_history(books, asset), None)
    if key is None or (change := books.row(Reorganised, key)) is None:
        return "", 0
    action = books.row(ActionRow, ActionRow.key(change.terms.id))
    record_ms = int.from_bytes(key.removeprefix(Reorganised.prefix(asset))[:8], "big")
    return change.terms.kind.name.lower(), action.ended_ms if action else record_ms
