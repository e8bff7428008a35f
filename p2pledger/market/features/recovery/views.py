"""Recovery views for the account and its guardians: a time lock protects only parties that know of it."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.market.features.recovery.rules import GuardiansChange, RecoveryRow, guardians_of, pending_recovery
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.market.rule import require_account
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.keys import GuardiansLine, KeyLine, Recovery, RecoveryLine
from p2pledger.primitives.responses.views import TaskLine

__all__ = ["recovery", "recovery_tasks"]


def recovery(read: Reading, fields: Fields) -> Recovery:
    """The keys of an account, its guardians, and its latest recovery."""
    books, account = read.books, fields.binary("account", 32)
    read.require_account(account)
    terms = guardians_of(books, account)
    if not read.scope.may_read_any(terms.guardians):
        read.scope.require("the key recovery of", [account])
    change = books.row(GuardiansChange, GuardiansChange.key(account))
    policies = [
        GuardiansLine(each.guardians, each.threshold, each.lock_hours, each.may_suspend, effective_ms)
        for each, effective_ms in (
            (terms if terms.guardians else None, 0),
            (change, change.effective_ms if change else 0),
        )
        if each is not None
    ]
    row = books.row(RecoveryRow, RecoveryRow.key(account))
    suspended, latest = ((), ()) if row is None else (row.suspended, (_line(row),))
    policy = suspended[0] if suspended else require_account(books, account).policy
    return Recovery(account, policy.threshold, _keys(policy), bool(suspended), tuple(policies), latest)


def recovery_tasks(read: Reading, item: DueItem, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield a notice of a running time lock for the account, its guardians and whoever started it."""
    account = item.reference
    row = pending_recovery(read.books, account) if item.kind is DueKind.RECOVERY else None
    concerned = {account, *guardians_of(read.books, account).guardians, *(row.by if row else ())}
    for one in sorted(accounts & concerned):
        name = read.called(account)
        if row is None:
            what = f"the guardians of {name} will change; if it did not ask for this, its key is stolen"
        else:
            what = f"{' and '.join(map(read.called, row.by))} will replace the keys of {name}; cancel if that is wrong"
        yield TaskLine("check_recovery", account, one, item.time_ms, what)


def _line(row: RecoveryRow) -> RecoveryLine:
    status, policy = row.status.name.lower(), row.policy
    return RecoveryLine(row.number, status, row.by, row.document, policy.threshold, _keys(policy), row.effective_ms)


def _keys(policy: Policy) -> tuple[KeyLine, ...]:
    return tuple([KeyLine(*pair) for pair in policy.keys])
