"""Voted admission, expulsion and roles of members and readers."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Account, Party
from p2pledger.market.conditions.lookalikes import NameKind, require_distinct, take_name
from p2pledger.market.conditions.membership import (
    MemberRow,
    ReaderRow,
    SuccessorRow,
    is_expelled,
    require_unexpelled,
)
from p2pledger.market.conditions.parties import (
    MAX_ACCOUNTS,
    SUPERVISORY_ROLES,
    accounts_of,
    party_named,
    roles_in_force,
)
from p2pledger.market.features.governance.rows import OperatorRow
from p2pledger.market.holdings.flags import AccountFlag, set_account_flag
from p2pledger.market.rule import Refused
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.changes import AdmitMember, AdmitReader, SetRoles
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.market.parties import RoleNumber
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

PARTY_PAGE: Final = 512
_MAX_ADMITTED: Final = 1_024
"""The limit on members admitted by vote, and separately on readers. A handshake may have to read all of them."""


def role_names(roles: Sequence[RoleNumber]) -> tuple[str, ...]:
    if RoleNumber.ANYBODY in roles:
        raise Refused(Reason.BAD_PROPOSAL, "anybody is no role")
    return tuple([role.name.lower() for role in roles])


def require_member(books: Books, member: bytes) -> Party:
    party = party_named(books, member)
    if party is None:
        raise Refused(Reason.UNKNOWN_PARTY)
    return party


def admit_member(books: Books, change: AdmitMember, height: int, rules_version: int) -> None:
    """Admit a member. Its account derives from its name, as for the members of the genesis."""
    account = genesis_account_id(change.name)
    _require_clean(change.name)
    if books.account(account) is not None:
        raise Refused(Reason.ALREADY_REGISTERED, change.name)
    if sum(1 for _ in books.rows(MemberRow)) >= _MAX_ADMITTED:
        raise Refused(Reason.BAD_PROPOSAL, f"votes admit at most {_MAX_ADMITTED} members")
    require_distinct(books, NameKind.PARTY, change.name, account, rules_version)
    take_name(books, NameKind.PARTY, change.name, account, rules_version)
    books.put_account(account, Account(Policy.of(change.key)))
    books.put(Party, account, Party(change.name, role_names(change.roles)))
    books.put(MemberRow, MemberRow.key(account), MemberRow(height))


def set_roles(books: Books, change: SetRoles, *, ends_sponsorship: bool = False) -> None:
    require_unexpelled(books, [change.member])
    party = require_member(books, change.member)
    sponsor = NOBODY if ends_sponsorship else party.sponsor
    books.put(Party, change.member, replace(party, roles=role_names(change.roles), sponsor=sponsor))


def set_expelled(books: Books, member: bytes, *, on: bool, is_trial: bool) -> None:
    party = require_member(books, member)
    if is_expelled(books, member) == on:
        raise Refused(Reason.BAD_PROPOSAL, f"{'already' if on else 'not'} expelled: {party.name}")
    if not on and books.row(SuccessorRow, SuccessorRow.key(member)) is not None:
        raise Refused(Reason.BAD_PROPOSAL, f"it has a successor: {party.name}")
    for account in [member] if is_trial else list(accounts_of(books, member)):
        set_account_flag(books, account, AccountFlag.EXPELLED, on)
    if on:
        roles = tuple([role for role in party.roles if role not in SUPERVISORY_ROLES])
        books.put(Party, member, replace(party, roles=roles))
        operator = books.row(OperatorRow, OperatorRow.key())
        if operator is not None and operator.terms.member == member:
            books.put(OperatorRow, OperatorRow.key(), None)
        _drop_readers(books, party.name)


def require_regulator(books: Books) -> None:
    """Refuse with ``locks_out`` unless some party is a regulator."""
    if not any(Role.REGULATOR in party.roles for _, party in books.rows(Party)):
        raise Refused(Reason.LOCKS_OUT, "no regulator would be left")


class SearchUnfinished(Exception):
    """Raised when one page of parties contains no regulator. The search continues after ``party``."""

    def __init__(self, party: bytes) -> None:
        self.party = party


def find_regulator(books: Books, after: bytes) -> None:
    """Search one page of parties for a regulator.

    Raise ``SearchUnfinished`` if it has none and more pages follow, or refuse with ``locks_out`` after the last.
    """
    page = list(islice(books.rows(Party, after=after or None), PARTY_PAGE))
    if any(Role.REGULATOR in roles_in_force(books, party) for _, party in page):
        return
    if len(page) == PARTY_PAGE:
        raise SearchUnfinished(page[-1][0])
    raise Refused(Reason.LOCKS_OUT, "no regulator would be left")


def require_few_accounts(books: Books, members: Sequence[bytes]) -> None:
    """Refuse with ``bad_proposal`` if these members have too many accounts to flag in one block.

    The limit always allows two members.
    """
    accounts = (account for member in members for account in accounts_of(books, member))
    if next(islice(accounts, 2 * MAX_ACCOUNTS, None), None) is not None:
        raise Refused(Reason.BAD_PROPOSAL, f"its members have over {2 * MAX_ACCOUNTS} accounts: split it")


def admit_reader(books: Books, change: AdmitReader) -> None:
    """Admit a reader. If one of this name exists, its key is replaced."""
    _require_clean(change.name)
    require_unexpelled(books, [genesis_account_id(change.name)])
    _drop_readers(books, change.name)
    if (other := books.row(ReaderRow, ReaderRow.key(change.key))) is not None:
        raise Refused(Reason.ALREADY_REGISTERED, f"the key of {other.name}")
    if sum(1 for _ in books.rows(ReaderRow)) >= _MAX_ADMITTED:
        raise Refused(Reason.BAD_PROPOSAL, f"at most {_MAX_ADMITTED} readers")
    books.put(ReaderRow, ReaderRow.key(change.key), ReaderRow(change.name))


def drop_reader(books: Books, name: str) -> None:
    if not _drop_readers(books, name):
        raise Refused(Reason.UNKNOWN_RECORD, f"no reader is called {name}")


def _drop_readers(books: Books, name: str) -> bool:
    keys = [key for key, row in books.rows(ReaderRow) if row.name == name]
    for key in keys:
        books.put(ReaderRow, key, None)
    return bool(keys)


def _require_clean(name: str) -> None:
    if not is_valid_name(name):
        raise Refused(Reason.BAD_PROPOSAL, "name (printable characters)")
