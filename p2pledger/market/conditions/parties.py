"""Parties and account ownership.

A *party* is an account listed in PARTIES: a genesis member, or an account registered by a sponsor
(``features/parties/registration.py``). An account belongs to the party that OWNERS names, else to itself if it is a
party, else to nobody. All ownership lookups go through this module.

A customer's *sub-account* (``sub_accounts.py``) has two owners. Its party is the broker, who signs for it and whose
name others see. Its *beneficial owner* is the customer, for whom regulatory orders and holder rules count its units.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields
from hashlib import sha256
from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, ParameterRow, PartRow, Party, Table, TableRow, parameter_key
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.parties import AccountKind, Tier
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

MAX_ACCOUNTS: Final = 4_096
"""The maximum number of a party's accounts.

A regulatory order over a party can cover this many, so no party can evade an order by opening more.
"""
SUPERVISORY_ROLES: Final = (Role.REGULATOR, Role.AUDITOR, Role.OPERATOR)
"""The roles that can be revoked with immediate effect.

The other roles cannot, because open trades and customers' accounts depend on them.
"""
_VOTED_POWERS: Final = parameter_key(1 + [item.name for item in fields(Parameters)].index("voted_powers"))


@dataclass(frozen=True, slots=True)
class Owner(TableRow):
    """An account's owner and custodian (table OWNERS).

    ``upper`` is the account one tier up in the custody chain, or ``NOBODY`` at the top.
    """

    table: ClassVar[Table] = Table.OWNERS

    owner: bytes
    custodian: bytes
    tier: Tier
    kind: AccountKind
    upper: bytes = NOBODY


@dataclass(frozen=True, slots=True)
class PartyAccount(TableRow):
    """The index of accounts by party (table PARTY_ACCOUNTS). The row has no fields."""

    table: ClassVar[Table] = Table.PARTY_ACCOUNTS


@dataclass(frozen=True, slots=True)
class SubAccount(PartRow):
    """The customer and the omnibus account of a sub-account, which is the key."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 168

    customer: bytes
    omnibus: bytes


@dataclass(frozen=True, slots=True)
class SubAccountByCustomer(PartRow):
    """A sub-account, keyed by its customer and its omnibus account."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 169

    account: bytes


@dataclass(frozen=True, slots=True)
class SubAccountByOmnibus(PartRow):
    """A sub-account, keyed by its omnibus account and its customer."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 170

    account: bytes


@dataclass(frozen=True, slots=True)
class KeyedAccount(PartRow):
    """Marks an account of no party that stands for itself in a trade key. Its registration changes that key.

    From rules version 10 on, the mark then moves to ``former_firm_key``, so that its former keys can be found.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 174


@dataclass(frozen=True, slots=True)
class Rekeying(PartRow):
    """The position of the pass that indexes a newly registered account's instructions (``rekeying.py``).

    The key is the account's party and the account, or zeros for the pass over all instructions.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 175

    after: bytes = b""
    is_in_matching: bool = False


PRICE_PASS: Final = (1).to_bytes(32)
"""The reference of the pass of rules version 10, which stands in an account's place."""


def rekeying_key(books: Books, account: bytes) -> bytes:
    return Rekeying.key(holder_of(books, account), account)


def former_firm_key(party: bytes, last_day: int, account: bytes) -> bytes:
    """Return the key of a party's account that may stand for itself in trade keys up to that trade date."""
    return KeyedAccount.key(bytes(8), party, min(last_day, 2**32 - 1).to_bytes(4), account)


def former_firms_prefix(party: bytes = b"") -> bytes:
    """The zeros set these keys apart from those of unregistered accounts, so that one seek shows if there are any."""
    return KeyedAccount.prefix(bytes(8) + party)


def is_price_pass_running(books: Books) -> bool:
    return books.row(Rekeying, rekeying_key(books, PRICE_PASS)) is not None


def customer_of(books: Books, account: bytes) -> bytes | None:
    """Return the customer of a sub-account; None for any other account."""
    owner = books.row(Owner, account)
    if owner is None or owner.kind is not AccountKind.SEGREGATED or owner.owner != owner.custodian:
        return None
    row = books.row(SubAccount, SubAccount.key(account))
    return None if row is None else row.customer


def beneficial_owner_of(books: Books, account: bytes) -> bytes:
    """Return the customer of a sub-account, or else the account's holder. No view or refusal may show the result."""
    return customer_of(books, account) or holder_of(books, account)


def beneficial_party_of(books: Books, account: bytes) -> bytes | None:
    """Return the beneficial owner of an account, or None if that is no registered party."""
    return customer_of(books, account) or party_of(books, account)


def signer_of(books: Books, account: bytes) -> bytes:
    """Return the account whose keys sign for this one: the broker for a sub-account, and otherwise itself."""
    return holder_of(books, account) if customer_of(books, account) else account


def sub_account_of(books: Books, omnibus: bytes, customer: bytes) -> bytes | None:
    """Return a customer's sub-account of an omnibus account, if it has one."""
    row = books.row(SubAccountByCustomer, SubAccountByCustomer.key(customer, omnibus)) if customer else None
    return None if row is None else row.account


def sub_accounts_of(books: Books, customer: bytes) -> Iterator[bytes]:
    """Yield a customer's sub-accounts at all brokers."""
    return (row.account for _, row in books.rows(SubAccountByCustomer, SubAccountByCustomer.prefix(customer)))


def sub_accounts_in(books: Books, omnibus: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield (customer, sub-account) for an omnibus account, by customer. Their number has no limit."""
    rows = books.rows(SubAccountByOmnibus, SubAccountByOmnibus.prefix(omnibus))
    return ((key[33:65], row.account) for key, row in rows)


def party_of(books: Books, account: bytes) -> bytes | None:
    """Return the party that owns an account, or None if none is registered."""
    owner = books.row(Owner, account)
    if owner is not None:
        return owner.owner
    return account if books.read(Table.PARTIES, account) is not None else None


def holder_of(books: Books, account: bytes) -> bytes:
    """Return the holder of an account's units: its party, or the account itself if it has none."""
    owner = books.row(Owner, account)
    return account if owner is None else owner.owner


def side_of(books: Books, account: bytes) -> bytes:
    """Return the party whose business an account's is. A sub-account stands for its customer, who stays unnamed."""
    return account if customer_of(books, account) else holder_of(books, account)


def same_party(books: Books, one: bytes, two: bytes) -> bool:
    """Return whether two accounts are the same account, or belong to the same party.

    A sub-account stands alone. It is not its broker's, and a match with its customer's accounts would reveal them.
    """
    if one == two:
        return True
    return holder_of(books, one) == holder_of(books, two) and not (customer_of(books, one) or customer_of(books, two))


def party_named(books: Books, party: bytes) -> Party | None:
    """Return a party's entry, given its own account; None if that account is not a party."""
    return books.row(Party, party)


def require_party(books: Books, account: bytes) -> Party:
    """Return the entry of the party that owns an account, or refuse with ``unknown_party``."""
    party = party_of(books, account)
    row = None if party is None else books.row(Party, party)
    if row is None:
        raise Refused(Reason.UNKNOWN_PARTY)
    return row


def has_role(books: Books, account: bytes, role: Role) -> bool:
    """Return whether the account belongs to a party of this role."""
    party = party_of(books, account)
    row = None if party is None else books.row(Party, party)
    return row is not None and role in roles_in_force(books, row)


def roles_of(books: Books, account: bytes) -> tuple[str, ...]:
    """Return the roles of the party that owns an account, in alphabetical order; none if it has no party."""
    party = party_of(books, account)
    row = None if party is None else books.row(Party, party)
    return () if row is None else tuple(sorted(map(str, roles_in_force(books, row))))


def powers_need_votes(books: Books) -> bool:
    """Return whether the parameter ``voted_powers`` is on."""
    row = books.row(ParameterRow, _VOTED_POWERS)
    return row is not None and bool(row.value)


def roles_in_force(books: Books, party: Party) -> tuple[str, ...]:
    """Return a party's roles.

    If the parameter ``voted_powers`` is on, supervisory roles that a sponsor granted count only once a vote has
    confirmed them.
    """
    if party.sponsor == NOBODY:
        return party.roles
    others = tuple([role for role in party.roles if role not in SUPERVISORY_ROLES])
    return others if others != party.roles and powers_need_votes(books) else party.roles


def finished_prefix(party: bytes) -> bytes:
    """Return the prefix in PARTY_ACCOUNTS of a party's finished programs that no longer count against its limits."""
    return sha256(b"finished programs" + party).digest()


def accounts_of(books: Books, party: bytes) -> Iterator[bytes]:
    """Yield a party's live accounts and then its finished programs, up to ``MAX_ACCOUNTS`` in all."""
    room = MAX_ACCOUNTS
    for account in live_accounts_of(books, party):
        room -= 1
        yield account
    yield from finished_programs_of(books, party, max(0, room))


def owned_accounts(books: Books, party: bytes) -> tuple[bytes, ...]:
    """Return a party's accounts, and then its sub-accounts at brokers."""
    return *accounts_of(books, party), *sub_accounts_of(books, party)


def finished_programs_of(books: Books, party: bytes, limit: int) -> Iterator[bytes]:
    """Yield up to ``limit`` of a party's finished programs that no longer count against its limits."""
    return (key[32:] for key, _ in islice(books.rows(PartyAccount, finished_prefix(party)), limit))


def live_accounts_of(books: Books, party: bytes) -> Iterator[bytes]:
    """Yield the accounts that count against a party's limits: its own account first, then the others in key order."""
    if party_of(books, party) == party:
        yield party
    for key, _ in books.rows(PartyAccount, party):
        if key[32:] != party:
            yield key[32:]
