"""Key recovery: replaces an account's keys without using the current ones.

The ledger cannot distinguish an owner from a thief with the owner's key, nor honest guardians from dishonest ones. So
no party decides alone, and every step waits long enough for the others to notice:

* The current keys cannot stop a recovery, and ``set_policy`` does not affect it. A change of guardians waits for the
  time lock and for any running recovery, and is dropped if that recovery completes.
* The current keys plus any one guardian can stop it. A change of guardians that is due then takes effect at once, so
  dishonest guardians cannot stay in place by restarting.
* Two regulators override both. Their order replaces a recovery by guardians and, on completion, removes the guardians,
  whom a thief may have named. It lapses if either regulator loses its role or changes its keys.
* No order applies to an account that votes in governance: otherwise two regulators could take over the network.

A suspended account has an unsatisfiable policy. The core and the read-access rules treat it like any other policy.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from enum import IntEnum
from types import MappingProxyType
from typing import Any, ClassVar, Final

from p2pledger.engine.ledger.approvals import EPOCHS_AHEAD
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.membership import RecoveredRow
from p2pledger.market.conditions.parties import has_role, holder_of, party_named
from p2pledger.market.conditions.programs import require_no_program
from p2pledger.market.conditions.sub_accounts import require_no_sub_account
from p2pledger.market.features.accounts.former_keys import note_removed_keys
from p2pledger.market.features.accounts.key_names import update_key_names
from p2pledger.market.features.governance.seats import voter_of
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.recovery import CancelRecovery, OrderRecovery, SetRecovery, StartRecovery
from p2pledger.primitives.policies import SUSPENDED_POLICY, Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.schema.schemas import Operation

_HOUR_MS: Final = 3_600_000


class RecoveryStatus(IntEnum):
    """A recovery's status. The numbers are stored in rows."""

    PENDING = 0
    COMPLETED = 1
    CANCELLED = 2
    LAPSED = 3


@dataclass(frozen=True, slots=True)
class GuardiansRow(PartRow):
    """An account's recovery policy, keyed by account."""

    table: ClassVar[Table] = Table.RECOVERY
    kind: ClassVar[int] = 0

    guardians: tuple[bytes, ...]
    threshold: int
    lock_hours: int
    may_suspend: bool


@dataclass(frozen=True, slots=True)
class GuardiansChange(PartRow):
    """The recovery policy that waits to replace an account's present one, keyed by account."""

    table: ClassVar[Table] = Table.RECOVERY
    kind: ClassVar[int] = 1

    guardians: tuple[bytes, ...]
    threshold: int
    lock_hours: int
    may_suspend: bool
    effective_ms: int


@dataclass(frozen=True, slots=True)
class RecoveryRow(PartRow):
    """An account's latest key recovery, keyed by account."""

    table: ClassVar[Table] = Table.RECOVERY
    kind: ClassVar[int] = 2

    number: int
    by: tuple[bytes, ...]
    versions: tuple[int, ...]
    """The version of each signing policy of the accounts in ``by``, at the time when they signed."""
    document: bytes
    """The document of the regulators' order; empty if guardians started the recovery."""
    policy: Policy
    effective_ms: int
    suspended: tuple[Policy, ...]
    """The account's signing policy that is suspended during the recovery; empty if none is."""
    status: RecoveryStatus = RecoveryStatus.PENDING


def guardians_of(books: Books, account: bytes) -> GuardiansRow:
    """Return an account's recovery policy in force; an empty one if it has none."""
    return books.row(GuardiansRow, GuardiansRow.key(account)) or GuardiansRow((), 0, 0, False)


def pending_recovery(books: Books, account: bytes) -> RecoveryRow | None:
    """Return an account's recovery if its time lock is running, else None."""
    row = books.row(RecoveryRow, RecoveryRow.key(account))
    return row if row is not None and row.status is RecoveryStatus.PENDING else None


def unsuspended_policy(books: Books, account: bytes) -> Policy:
    """Return an account's signing policy, or the one that a recovery has suspended."""
    row = books.row(RecoveryRow, RecoveryRow.key(account))
    return row.suspended[0] if row is not None and row.suspended else require_account(books, account).policy


class SetRecoveryRule:
    """Sets the recovery policy of an account.

    who may     the account's signers
    signed by   account
    needs       a threshold that the guardians can reach; guardians for which the account's own keys cannot sign
    changes     the recovery policy: at once if there is none, otherwise after the current time lock, and never during a
                recovery; any pending change is dropped
    refuses     bad_recovery, unknown_account
    """

    def must_sign(self, books: Books, operation: SetRecovery) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: SetRecovery, block: BlockContext) -> None:
        account, guardians = operation.account, operation.guardians
        if not bool(guardians) <= operation.threshold <= len(guardians):
            raise Refused(Reason.BAD_RECOVERY, "the threshold is 1 to the number of guardians")
        keys = [key for key, _ in require_account(books, account).policy.keys]
        if any(require_account(books, one).policy.satisfied_by(keys) for one in guardians):
            raise Refused(Reason.BAD_RECOVERY, "the account's own keys sign for a guardian")
        _drop_change(books, account)
        present = guardians_of(books, account)
        terms = guardians, operation.threshold, operation.lock_hours, operation.may_suspend
        if GuardiansRow(*terms) != present:
            effective_ms = block.time_ms + present.lock_hours * _HOUR_MS
            books.put(GuardiansChange, GuardiansChange.key(account), GuardiansChange(*terms, effective_ms))
            schedule(books, effective_ms, DueKind.GUARDIANS, account)
            change_guardians(books, block, account)


class StartRecoveryRule:
    """Starts the time lock after which an account has new keys.

    who may     a threshold of the account's guardians
    signed by   guardians
    needs       no pending recovery ordered by regulators; to suspend the keys, a recovery policy that allows it
    changes     a pending recovery, which replaces any earlier one; with suspend, the current keys stop working at once
    refuses     bad_recovery
    """

    def must_sign(self, books: Books, operation: StartRecovery) -> Iterator[bytes]:
        yield from operation.guardians

    def execute(self, books: Books, operation: StartRecovery, block: BlockContext) -> None:
        terms, pending = guardians_of(books, operation.account), pending_recovery(books, operation.account)
        if not set(operation.guardians) <= set(terms.guardians):
            raise Refused(Reason.BAD_RECOVERY, "not a guardian of this account")
        if len(operation.guardians) < terms.threshold:
            raise Refused(Reason.BAD_RECOVERY, f"it takes {terms.threshold} guardians")
        if pending is not None and pending.document:
            raise Refused(Reason.BAD_RECOVERY, "an order of authority is pending")
        if operation.suspend and not terms.may_suspend:
            raise Refused(Reason.BAD_RECOVERY, "these guardians may not suspend the keys")
        _start(books, block, operation, operation.guardians, terms.lock_hours, suspend=operation.suspend)


class OrderRecoveryRule:
    """Starts the time lock after which an account has new keys and no guardians.

    who may     two regulators of different parties, neither of them the account's own
    signed by   authority, then approver
    needs       an account that casts no validator's vote, in this epoch or in one whose seats are set
    changes     a pending recovery, which replaces any earlier one; suspended keys stay suspended
    refuses     not_permitted, unknown_account, second_approver, bad_recovery, program_account
    """

    def must_sign(self, books: Books, operation: OrderRecovery) -> Iterator[bytes]:
        yield operation.authority
        yield operation.approver

    def execute(self, books: Books, operation: OrderRecovery, block: BlockContext) -> None:
        permissions.require(books, block, operation.authority, operation.code)
        require_account(books, operation.account)
        by = operation.authority, operation.approver
        if not _two_regulators(books, by, operation.account):
            raise Refused(Reason.SECOND_APPROVER, "two regulators, neither of them the account's party")
        if _is_voter(books, block, operation.account):
            raise Refused(Reason.BAD_RECOVERY, "the account has a validator's vote: unseat it by vote first")
        _start(books, block, operation, by, operation.lock_hours, document=operation.document)


class CancelRecoveryRule:
    """Stops a pending recovery.

    who may     two regulators; unless regulators ordered the recovery, also the account with one guardian, or a
                threshold of the guardians
    signed by   by
    needs       a pending recovery of this number
    changes     the recovery ends; suspended keys work again; a change of guardians that is due takes effect
    refuses     no_recovery, bad_recovery
    """

    def must_sign(self, books: Books, operation: CancelRecovery) -> Iterator[bytes]:
        yield from operation.by

    def execute(self, books: Books, operation: CancelRecovery, block: BlockContext) -> None:
        account, by = operation.account, operation.by
        row, terms = pending_recovery(books, account), guardians_of(books, account)
        if row is None or row.number != operation.number:
            raise Refused(Reason.NO_RECOVERY)
        if not _two_regulators(books, by, account):
            if row.document:
                raise Refused(Reason.BAD_RECOVERY, "only two regulators cancel an order")
            if len(set(by) & set(terms.guardians)) < (1 if account in by else terms.threshold):
                raise Refused(Reason.BAD_RECOVERY, "needs owner and a guardian, enough guardians, or two regulators")
        _stop(books, block, account, replace(row, status=RecoveryStatus.CANCELLED))


def complete_recovery(books: Books, block: BlockContext, account: bytes) -> int:
    """Scheduled task: completes a recovery when its time lock ends."""
    row = pending_recovery(books, account)
    if row is None:
        raise Refused(Reason.NO_RECOVERY)
    if row.document:
        stands = _two_regulators(books, row.by, account) and _versions(books, row.by) == row.versions
        if not stands or _is_voter(books, block, account):
            _stop(books, block, account, replace(row, status=RecoveryStatus.LAPSED))
            return 1
        books.put(GuardiansRow, GuardiansRow.key(account), None)
    _drop_change(books, account)
    note_removed_keys(books, block, account, unsuspended_policy(books, account), row.policy)
    _set_policy(books, account, row.policy)
    update_key_names(books, account, row.policy)
    books.put(RecoveryRow, RecoveryRow.key(account), replace(row, suspended=(), status=RecoveryStatus.COMPLETED))
    return 1


def change_guardians(books: Books, block: BlockContext, account: bytes) -> int:
    """Scheduled task: applies a pending recovery policy, if it is due and no recovery is running."""
    change = books.row(GuardiansChange, GuardiansChange.key(account))
    if change is not None and change.effective_ms <= block.time_ms and pending_recovery(books, account) is None:
        row = GuardiansRow(change.guardians, change.threshold, change.lock_hours, change.may_suspend)
        books.put(GuardiansRow, GuardiansRow.key(account), row if row.guardians else None)
        _drop_change(books, account)
    return 1


def hand_over(books: Books, block: BlockContext, account: bytes, policy: Policy) -> None:
    """Give an account the new keys that its owning party has chosen, and remove the guardians that the old keys named.

    A recovery that regulators ordered stays. So do the guardians of a party's own account, since its current keys have
    signed this change.
    """
    require_no_program(books, account)
    require_no_sub_account(books, account)
    note_removed_keys(books, block, account, unsuspended_policy(books, account), policy)
    if holder_of(books, account) != account:
        _drop_change(books, account)
        books.put(GuardiansRow, GuardiansRow.key(account), None)
        row = pending_recovery(books, account)
        if row is not None and row.document:
            books.put(RecoveryRow, RecoveryRow.key(account), replace(row, suspended=()))
        elif row is not None:
            _stop(books, block, account, replace(row, suspended=(), status=RecoveryStatus.CANCELLED))
    _set_policy(books, account, policy)
    update_key_names(books, account, policy)


def _start(
    books: Books,
    block: BlockContext,
    operation: StartRecovery | OrderRecovery,
    by: tuple[bytes, ...],
    lock_hours: int,
    *,
    document: bytes = b"",
    suspend: bool = False,
) -> None:
    account, effective_ms = operation.account, block.time_ms + lock_hours * _HOUR_MS
    require_no_program(books, account)
    require_no_sub_account(books, account)
    earlier = books.row(RecoveryRow, RecoveryRow.key(account))
    number, suspended = (1, ()) if earlier is None else (earlier.number + 1, earlier.suspended)
    if earlier is not None:
        unschedule(books, earlier.effective_ms, DueKind.RECOVERY, account)
    if suspend and not suspended:
        suspended = (require_account(books, account).policy,)
        _set_policy(books, account, SUSPENDED_POLICY)
    row = RecoveryRow(number, by, _versions(books, by), document, operation.policy, effective_ms, suspended)
    books.put(RecoveryRow, RecoveryRow.key(account), row)
    schedule(books, effective_ms, DueKind.RECOVERY, account)


def _stop(books: Books, block: BlockContext, account: bytes, row: RecoveryRow) -> None:
    for policy in row.suspended:
        _set_policy(books, account, policy)
    books.put(RecoveryRow, RecoveryRow.key(account), replace(row, suspended=()))
    unschedule(books, row.effective_ms, DueKind.RECOVERY, account)
    change_guardians(books, block, account)


def _drop_change(books: Books, account: bytes) -> None:
    change = books.row(GuardiansChange, GuardiansChange.key(account))
    if change is not None:
        books.put(GuardiansChange, GuardiansChange.key(account), None)
        unschedule(books, change.effective_ms, DueKind.GUARDIANS, account)


def _set_policy(books: Books, account: bytes, policy: Policy) -> None:
    row = require_account(books, account)
    books.put_account(account, replace(row, policy=Policy(policy.threshold, policy.keys, row.policy.version + 1)))
    if party_named(books, account) is not None:
        books.put(RecoveredRow, RecoveredRow.key(account), RecoveredRow(row.policy.version + 1))


def _versions(books: Books, accounts: Sequence[bytes]) -> tuple[int, ...]:
    return tuple([require_account(books, one).policy.version for one in accounts])


def _is_voter(books: Books, block: BlockContext, account: bytes) -> bool:
    first = block.spec.epoch_of(block.height)
    seats = {seat for ahead in range(EPOCHS_AHEAD + 1) for seat in books.validators_in_force(first + ahead).members}
    return any(voter_of(books, seat) == account for seat in seats)


def _two_regulators(books: Books, by: Sequence[bytes], account: bytes) -> bool:
    """Return whether ``by`` has two regulators other than the account's own party, whose keys a thief may hold."""
    parties = {holder_of(books, one) for one in by if has_role(books, one, Role.REGULATOR)}
    return len(parties - {holder_of(books, account)}) >= 2


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        SetRecovery: SetRecoveryRule(),
        StartRecovery: StartRecoveryRule(),
        OrderRecovery: OrderRecoveryRule(),
        CancelRecovery: CancelRecoveryRule(),
    }
)
