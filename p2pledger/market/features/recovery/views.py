"""Recovery views for the account and its guardians: a time lock protects only parties that know of it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.tables import Account
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.accounts.former_keys import former_keys_of
from p2pledger.market.features.recovery.rules import (
    GuardiansChange,
    RecoveryRow,
    guardians_of,
    pending_recovery,
    unsuspended_policy,
)
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.budget import Pager, cursor_of, page_of
from p2pledger.market.rule import require_account
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.hashing import KEY_CHECK_TAG
from p2pledger.primitives.keys import verify
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.keys import (
    AccountKeys,
    AccountKeysLine,
    FormerKeys,
    GuardiansLine,
    KeyLine,
    Recovery,
    RecoveryLine,
)
from p2pledger.primitives.responses.views import TaskLine

MAX_SEARCHED_KEYS: Final = 1_024
MAX_SIGNATURES: Final = 2
_SCANNED_ACCOUNTS: Final = 20_000
"""The number of accounts after which a page of ``account_keys`` ends, however few it lists."""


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
    policy = unsuspended_policy(books, account)
    return Recovery(account, policy.threshold, _keys(policy), bool(suspended), tuple(policies), latest)


def former_keys(read: Reading, fields: Fields) -> FormerKeys:
    """The latest keys that an account or its party's other accounts have removed, unless the party itself has them."""
    books, account = read.books, fields.binary("account", 32)
    read.require_account(account)
    if not read.scope.may_read_any(guardians_of(books, account).guardians):
        read.scope.require("the former keys of", [account])
    party = holder_of(books, account)
    removed = {*former_keys_of(books, party), *former_keys_of(books, account)}  # It may have been registered later.
    return FormerKeys(tuple(sorted(removed - dict(unsuspended_policy(books, party).keys).keys())))


def account_keys(read: Reading, fields: Fields) -> AccountKeys:
    """The policies of a party's accounts, and of all other accounts that have one of the keys.

    An account that the reader may not read is listed only for a key that has signed the request. The signatures are
    those of the first keys, over ``p2pl.kc1`` and the party's account.
    """
    party, keys = fields.binary("party", 32), fields.binaries("keys", 32, most=MAX_SEARCHED_KEYS)
    signatures, after = fields.binaries("signatures", 64, most=MAX_SIGNATURES), cursor_of(fields)
    read.scope.require("the keys of", [party])
    own, wanted, proved = set(read.accounts(party)), set(keys), set[bytes]()
    if len(signatures) > len(keys):
        raise NoView("not_entitled", "there are more signatures than keys")
    for key, signature in zip(keys, signatures, strict=False):
        if not verify(key, signature, KEY_CHECK_TAG + party):
            raise NoView("not_entitled", f"the signature of key {key.hex()} is wrong")
        proved.add(key)

    def is_listed(account: bytes, policy: Policy) -> bool:
        held = {key for key, _ in policy.keys}
        return bool(held & proved or ((account in own or held & wanted) and read.scope.may_read(account)))

    pager = Pager(read, max_rows=_SCANNED_ACCOUNTS)
    if keys:  # No index maps keys to accounts.
        rows = pager.rows(read.books.rows(Account, after=after or None))
    else:
        rows = ((account, require_account(read.books, account)) for account in sorted(own))
    found = (
        AccountKeysLine(account, row.policy.threshold, _keys(row.policy), row.policy.version)
        for account, row in rows
        if is_listed(account, row.policy)
    )
    lines, following = page_of(found, lambda line: line.account, after)
    return AccountKeys(lines, following or pager.next)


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
            if one == account and (others := _unrecovered_accounts(read, account, row, accounts)):
                more = f" and {len(others) - 1} more of its accounts" if others[1:] else ""
                what += f". A replaced key would still sign for {read.called(others[0])}{more}"
        yield TaskLine("check_recovery", account, one, item.time_ms, what)


def _unrecovered_accounts(read: Reading, account: bytes, row: RecoveryRow, accounts: set[bytes]) -> list[bytes]:
    """Return the other accounts in which a key that this recovery replaces would stay in force."""
    replaced = dict(unsuspended_policy(read.books, account).keys).keys() - dict(row.policy.keys).keys()
    return [
        other
        for other in sorted(accounts - {account})
        if replaced
        & dict((pending_recovery(read.books, other) or require_account(read.books, other)).policy.keys).keys()
    ]


def _line(row: RecoveryRow) -> RecoveryLine:
    status, policy = row.status.name.lower(), row.policy
    return RecoveryLine(row.number, status, row.by, row.document, policy.threshold, _keys(policy), row.effective_ms)


def _keys(policy: Policy) -> tuple[KeyLine, ...]:
    return tuple([KeyLine(*pair) for pair in policy.keys])
