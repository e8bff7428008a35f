"""Key recovery: guardians or two regulators give an account new keys, after a time lock.

Rules: ``recovery/rules.py``; the manual: docs/integrating/keys.md.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, Digest
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Role
from p2pledger.primitives.schema.schemas import ASCENDING, Operation, within

_MAX_GUARDIANS: Final = 8
_MAX_TIME_LOCK_HOURS: Final = 90 * 24
_MIN_ORDER_HOURS: Final = 72


_GUARDIANS_ARTICLE: Final = ArticleTerms(57, "owners name guardians, who replace their keys", fixed=True)


@dataclass(frozen=True, slots=True)
class SetRecovery(Operation):
    """Names the guardians who may replace an account's keys. A later change takes effect only after the current time
    lock.
    """

    code: ClassVar[int] = 26
    rules_version: ClassVar[int] = 4
    article = _GUARDIANS_ARTICLE
    command = Command("tx raw set-recovery", "See 'account recovery set'.", after="issue-imported")
    runs_in_stop = True
    winds_down = True
    amends = Amends(key=("account",), depends=(("threshold", "guardians"),), lists=("guardians",))

    account: Account
    """The account to protect."""
    guardians: Annotated[tuple[Account, ...], within(0, _MAX_GUARDIANS), ASCENDING]
    """The accounts that may replace the protected account's keys. An empty list, with threshold 0, removes all
    guardians.
    """
    threshold: Annotated[int, within(0, _MAX_GUARDIANS)]
    """The number of guardians that must sign a recovery."""
    lock_hours: Annotated[int, within(1, _MAX_TIME_LOCK_HOURS)] = 48
    """The time lock: hours from the start of a recovery until the new keys apply."""
    may_suspend: bool = False
    """Whether the guardians may suspend the current keys during the time lock."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class StartRecovery(Operation):
    """Replaces an account's keys after its time lock. Signed by a threshold of its guardians."""

    code: ClassVar[int] = 27
    rules_version: ClassVar[int] = 4
    article = _GUARDIANS_ARTICLE
    command = Command("tx raw start-recovery", "See 'account recovery start'.")
    runs_in_stop = True

    account: Account
    """The account to recover."""
    guardians: Annotated[tuple[Account, ...], within(1, _MAX_GUARDIANS), ASCENDING]
    """The guardians that sign."""
    policy: Policy
    """The new keys and threshold. Its version is ignored: the ledger assigns the next one."""
    suspend: bool = False
    """Whether the current keys stop working at once. The recovery policy must allow it."""


@dataclass(frozen=True, slots=True)
class OrderRecovery(Operation):
    """Replaces an account's keys after a time lock. Signed by two regulators."""

    code: ClassVar[int] = 28
    rules_version: ClassVar[int] = 4
    article = ArticleTerms(58, "two supervisors order new keys", roles=(Role.REGULATOR,), fixed=True)
    command = Command("tx raw order-recovery", "See 'account recovery order'.")
    runs_in_stop = True

    authority: Account
    """The regulator that orders the recovery."""
    approver: Account
    """A second regulator, of another party."""
    account: Account
    """The account to recover."""
    policy: Policy
    """The new keys and threshold. Its version is ignored: the ledger assigns the next one."""
    document: Digest
    """The hash of the legal document that the order rests on."""
    lock_hours: Annotated[int, within(_MIN_ORDER_HOURS, _MAX_TIME_LOCK_HOURS)] = _MIN_ORDER_HOURS
    """The time lock: hours until the new keys apply."""


@dataclass(frozen=True, slots=True)
class CancelRecovery(Operation):
    """Cancels a recovery during its time lock. The account's current keys cannot do this alone."""

    code: ClassVar[int] = 29
    rules_version: ClassVar[int] = 4
    article = _GUARDIANS_ARTICLE
    command = Command("tx raw cancel-recovery", "See 'account recovery cancel'.")
    runs_in_stop = True
    winds_down = True

    account: Account
    """The account under recovery."""
    number: int
    """The recovery's number, so that signatures against one recovery cannot cancel a later one."""
    by: Annotated[tuple[Account, ...], within(1, _MAX_GUARDIANS), ASCENDING]
    """The signers: two regulators, a threshold of the guardians, or the account with one guardian."""


RECOVERY_OPERATIONS: Final = (SetRecovery, StartRecovery, OrderRecovery, CancelRecovery)
"""The operations of key recovery, with codes 26 to 29."""
