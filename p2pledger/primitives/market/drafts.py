"""Drafts on the ledger: operations that wait until each account has signed, or until a deadline.

Rules: ``drafts/rules.py``; the manual: docs/integrating/keys.md.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.chain.parameters import DEFAULT_IDEMPOTENCY_DAYS, MAX_IDEMPOTENCY_DAYS
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import POSTED_DRAFT_TAG, tagged_hash
from p2pledger.primitives.schema.field_types import Account, Reference, Salt, TimeMs
from p2pledger.primitives.schema.fields import Blob
from p2pledger.primitives.schema.properties import ArticleTerms, Command
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation, since, within
from p2pledger.primitives.text.dates import DAY_MS

MAX_DRAFT_OPERATIONS: Final = 32
MAX_DRAFT_BYTES: Final = 32_768
"""The maximum total size of a draft's operations."""
STAMP_LIFETIME_DAYS: Final = 60
"""How long a stamped draft can settle: a month in which to post it, and the longest deadline of a posting."""
MAX_JOINT_OWNERS: Final = 16
REFERENCE_KEY_PREFIX: Final = b"ref:"
"""Begins a stamp's key if that follows from a payment's reference. No direct call has such a key."""


def encode_operations(operations: Iterable[Operation]) -> tuple[bytes, ...]:
    """Encode operations as a draft holds them."""
    return tuple([encode(operation.values()) for operation in operations])


_ANSWERING_ARTICLE: Final = ArticleTerms(56, "who is asked signs or declines a draft", fixed=True)


@dataclass(frozen=True, slots=True)
class PostDraft(Operation):
    """Posts operations for other accounts to sign. Posting neither signs them nor reserves units."""

    code: ClassVar[int] = 45
    rules_version: ClassVar[int] = 4
    article = ArticleTerms(55, "parties post drafts")
    command = Command("tx raw post-draft", "See 'draft post'.", after="set-finality")
    runs_in_stop = True
    winds_down = True
    retires_as = "draft"

    by: Account
    """The account that posts the draft."""
    salt: Salt
    operations: Annotated[
        tuple[Annotated[bytes, Blob("operation", 1, MAX_DRAFT_BYTES)], ...], within(1, MAX_DRAFT_OPERATIONS)
    ]
    """The draft's operations, each in its canonical encoding."""
    expires_ms: TimeMs
    """The deadline for signing and executing the draft, at most 30 days ahead."""
    separate: Annotated[bool, since(8)] = False
    """Declares a further trade, repo or contract, although the other firm has booked one with equal terms."""

    @property
    def id(self) -> bytes:
        """The draft's identifier. It hashes all fields but ``separate``, so a signature fits no other content."""
        return tagged_hash(POSTED_DRAFT_TAG, encode(replace(self, separate=False).values()))


@dataclass(frozen=True, slots=True)
class SignDraft(Operation):
    """Signs a posted draft for one account. The last account uses ``execute_draft`` instead."""

    code: ClassVar[int] = 46
    rules_version: ClassVar[int] = 4
    article = _ANSWERING_ARTICLE
    command = Command("tx raw sign-draft", "See 'draft sign'.")
    runs_in_stop = True
    winds_down = True

    draft: Reference
    by: Account
    """The account that signs."""


@dataclass(frozen=True, slots=True)
class ExecuteDraft(Operation):
    """Completes a posted draft. It comes first in a transaction, followed by exactly the draft's operations.

    The accounts that have signed the draft count as signers of these operations.
    """

    code: ClassVar[int] = 47
    rules_version: ClassVar[int] = 4
    article = _ANSWERING_ARTICLE
    command = Command("tx raw execute-draft", "See 'draft sign'.")
    runs_in_stop = True
    winds_down = True

    draft: Reference
    by: Account
    """The account that posted the draft, or one whose signature it needs."""


@dataclass(frozen=True, slots=True)
class DeclineDraft(Operation):
    """Ends a posted draft without executing it. An account that has signed can still decline."""

    code: ClassVar[int] = 48
    rules_version: ClassVar[int] = 4
    article = _ANSWERING_ARTICLE
    command = Command("tx raw decline-draft", "See 'draft decline'.")
    runs_in_stop = True
    winds_down = True

    draft: Reference
    by: Account
    """The account that posted the draft, or one whose signature it needs."""
    reason: Annotated[str, within(0, 200)] = ""
    """The reason, which is recorded with the draft."""


@dataclass(frozen=True, slots=True)
class StampDraft(Operation):
    """Ends a draft's operations, so that they settle once, and not after a reorganisation of their assets.

    The commands and the library add it to each draft.
    """

    code: ClassVar[int] = 49
    rules_version: ClassVar[int] = 10
    article = _ANSWERING_ARTICLE
    command = Command("account approval raw stamp-draft", "See '--draft', which adds it.")
    runs_in_stop = True
    winds_down = True

    salt: Salt
    made_ms: TimeMs
    """When the draft was made, by the ledger's clock."""
    by: Annotated[Account, OPTIONAL, since(10)] = b""
    """The draft's author, if it has an idempotency key. It signs the draft."""
    idempotency_key: Annotated[bytes, Blob("idempotency_key", 0, 16), since(10)] = b""
    """The digest of an idempotency key, which the draft uses up."""
    joint_owners: Annotated[tuple[Account, ...], within(0, MAX_JOINT_OWNERS), since(10)] = ()
    """The draft's signers. It uses up each one's key for the same operations, and with ``by`` the group's."""
    key_days: Annotated[int, within(0, MAX_IDEMPOTENCY_DAYS), since(10)] = 0
    """The days for which a draft with a chosen key can settle, if the network's keys last as long; 0 means 5."""

    @property
    def expires_ms(self) -> int:
        """The last moment at which the draft can settle. With ``has_chosen_key``, ``key_ends_ms`` limits it too."""
        return self.made_ms + STAMP_LIFETIME_DAYS * DAY_MS

    @property
    def key_ends_ms(self) -> int:
        """With ``has_chosen_key``, the draft can settle only before this time."""
        return self.made_ms + (self.key_days or DEFAULT_IDEMPOTENCY_DAYS) * DAY_MS

    @property
    def has_chosen_key(self) -> bool:
        """Whether its author gave the draft an idempotency key, which a direct call may have too."""
        return bool(self.idempotency_key) and not self.idempotency_key.startswith(REFERENCE_KEY_PREFIX)


def executes_stored_operations(operations: Sequence[Operation]) -> bool:
    """Return whether a transaction executes a posted draft or an approved step, to which nothing may be added."""
    return any(type(each).__name__ in ("ExecuteDraft", "ExecuteApproved") for each in operations)


def without_stamp(operations: Iterable[Operation]) -> tuple[Operation, ...]:
    """Return the operations that do a draft's business."""
    return tuple([each for each in operations if not isinstance(each, StampDraft)])


DRAFT_OPERATIONS: Final = (PostDraft, SignDraft, ExecuteDraft, DeclineDraft)
"""The operations of posted drafts, with codes 45 to 48."""
