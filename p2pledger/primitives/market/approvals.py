"""Approval requests: drafts that one of an account's keys prepares, and that its other keys approve together.

Rules: ``approvals/rules.py``; the manual: docs/integrating/approvals.md.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import APPROVAL_STEP_TAG, APPROVAL_TAG, tagged_hash
from p2pledger.primitives.market.drafts import MAX_DRAFT_BYTES, MAX_DRAFT_OPERATIONS
from p2pledger.primitives.policies import MAX_POLICY_KEYS
from p2pledger.primitives.schema.field_types import Account, Digest, PublicKey, Reference, Salt, TimeMs
from p2pledger.primitives.schema.fields import Blob
from p2pledger.primitives.schema.properties import ArticleTerms, Command
from p2pledger.primitives.schema.schemas import Operation, since, within

MAX_STEPS: Final = 10_000
MAX_STEP_OPERATIONS: Final = MAX_DRAFT_OPERATIONS + 1
MAX_STEP_BYTES: Final = MAX_DRAFT_BYTES + 1_024
"""A step has room for a draft, and for the operations that post or execute it."""


def step_digest(salt: bytes, operations: tuple[bytes, ...], rest: bytes) -> bytes:
    """Return the digest of a step and all later ones. ``rest`` is that of the next step, or zeros after the last."""
    return tagged_hash(APPROVAL_STEP_TAG, encode((salt, operations, rest)))


def to_bitmap(steps: int) -> bytes:
    """Encode a set of steps. Step 1 is the lowest bit of the first byte."""
    return steps.to_bytes((steps.bit_length() + 7) // 8, "little")


def from_bitmap(bitmap: bytes) -> int:
    return int.from_bytes(bitmap, "little")


@dataclass(frozen=True, slots=True)
class StepSet:
    """A set of step numbers, which count from 1. Operations and rows store it as a bitmap."""

    bits: int

    @classmethod
    def of(cls, *numbers: int) -> StepSet:
        bits = 0
        for number in numbers:
            bits |= 1 << (number - 1)
        return cls(bits)

    @classmethod
    def decode(cls, bitmap: bytes) -> StepSet:
        return cls(from_bitmap(bitmap))

    def encode(self) -> bytes:
        return to_bitmap(self.bits)

    def __contains__(self, number: int) -> bool:
        return bool(self.bits & (1 << (number - 1)))

    def __len__(self) -> int:
        return self.bits.bit_count()

    def __or__(self, other: StepSet) -> StepSet:
        return StepSet(self.bits | other.bits)

    def __sub__(self, other: StepSet) -> StepSet:
        return StepSet(self.bits & ~other.bits)


_ARTICLE: Final = ArticleTerms(61, "an account's keys prepare and approve its business", fixed=True)


@dataclass(frozen=True, slots=True)
class RequestApproval(Operation):
    """Opens an approval request, and signs it with the account's keys that sign this transaction. One suffices."""

    code: ClassVar[int] = 231
    rules_version: ClassVar[int] = 7
    article = _ARTICLE
    command = Command("account approval raw request-approval", "See 'account approval prepare'.")
    runs_in_stop = True
    winds_down = True

    by: Account
    """The account whose keys decide."""
    salt: Salt
    digest: Digest
    """The digest of all steps."""
    step_count: Annotated[int, within(1, MAX_STEPS)]
    """The number of steps."""
    expires_ms: TimeMs
    """The deadline for approving and executing the steps, at most 30 days ahead."""
    note: Annotated[str, within(0, 200)] = ""
    """A note for the approvers."""
    idempotency_key: Annotated[bytes, Blob("idempotency_key", 0, 16), since(10)] = b""
    """The digest of an idempotency key of the account. The request holds it, unless it ends with no step executed."""

    @property
    def id(self) -> bytes:
        """The request's identifier. It is a hash of all fields but the key, and so of all steps."""
        return tagged_hash(APPROVAL_TAG, encode(replace(self, idempotency_key=b"").values()))


@dataclass(frozen=True, slots=True)
class AddApprovalStep(Operation):
    """Posts the next step of an approval request."""

    code: ClassVar[int] = 232
    rules_version: ClassVar[int] = 7
    article = _ARTICLE
    command = Command("account approval raw add-approval-step", "See 'account approval prepare'.")
    runs_in_stop = True
    winds_down = True

    approval: Reference
    by: Account
    """The request's account."""
    salt: Salt
    operations: Annotated[
        tuple[Annotated[bytes, Blob("operation", 1, MAX_STEP_BYTES)], ...], within(1, MAX_STEP_OPERATIONS)
    ]
    """The step's operations, each in its canonical encoding."""
    rest: Digest
    """The digest of the later steps; zeros for the last step."""
    unique: bool = False
    """Whether the salt is an idempotency key: no other step of the account with it may be pending or executed."""
    separate: Annotated[bool, since(10)] = False
    """Declares a further step, although an equal one is pending in another request of the account."""


@dataclass(frozen=True, slots=True)
class DecideApproval(Operation):
    """Approves all pending steps of a request, or rejects some or all of them."""

    code: ClassVar[int] = 233
    rules_version: ClassVar[int] = 7
    article = _ARTICLE
    command = Command("account approval raw decide-approval", "See 'account approval approve' and 'reject'.")
    runs_in_stop = True
    winds_down = True

    approval: Reference
    by: Account
    """The request's account."""
    approve: bool
    """Whether the steps are approved or rejected."""
    steps: Annotated[bytes, Blob("steps", 0, MAX_STEPS // 8)] = b""
    """The steps, as a bitmap. A rejection without steps rejects all that are pending."""
    reason: Annotated[str, within(0, 200)] = ""
    """The reason for a rejection."""


@dataclass(frozen=True, slots=True)
class ExecuteApproved(Operation):
    """Executes a step of an approved request. It comes first in a transaction, followed by the step's operations."""

    code: ClassVar[int] = 234
    rules_version: ClassVar[int] = 7
    article = _ARTICLE
    command = Command("account approval raw execute-approved", "See 'account approval approve'.")
    runs_in_stop = True
    winds_down = True

    approval: Reference
    by: Account
    """The request's account."""
    step: Annotated[int, within(1, MAX_STEPS)]
    """The step's number."""
    keys: Annotated[tuple[PublicKey, ...], within(1, MAX_POLICY_KEYS)]
    """The keys that have signed the request. The transaction names them for audit trails."""


APPROVAL_OPERATIONS: Final = (RequestApproval, AddApprovalStep, DecideApproval, ExecuteApproved)
