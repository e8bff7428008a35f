"""Custody chains, shares in omnibus accounts, and look-through rights.

Each account has a *tier*: an investor's is kept by a broker, bank or depository, a broker's by a depository or bank, a
depository's by itself. ``upper`` links an account to its custodian's account one tier up, so a chain has at most three
accounts. Units are only in the account that HOLDINGS names: upper tiers are responsible for them but do not hold them
again.

An *omnibus* account holds for many beneficiaries. BENEFICIARIES stores each one's share of its free units; unallocated
units belong to the *house*, the account's owner.

*Look-through* reveals the holders behind an account. It is open to the owner, the custodians up the chain, the
depository in its own register, regulators and auditors; a beneficiary sees its own share. All others are excluded, even
the operator and peers in the same tier.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Table, TableRow, register_of
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.conditions.parties import (
    Owner,
    beneficial_owner_of,
    customer_of,
    has_role,
    holder_of,
    sub_account_of,
    sub_accounts_in,
)
from p2pledger.market.rule import Refused
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.parties import AccountKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

LOOK_THROUGH: Final = "only those entitled look through an account"
"""The rule name in the refusal that a party gets if it may not see the holders behind an account."""
SUPERVISORS: Final = "regulators and auditors see every account"
_MAX_TIERS: Final = 3
"""The limit on accounts in a custody chain, including the account itself."""


@dataclass(frozen=True, slots=True)
class Beneficiary(TableRow):
    """A party's share in an omnibus account (table BENEFICIARIES). The row of ``NOBODY`` has the sum of all shares.

    A row of zero is not kept.
    """

    table: ClassVar[Table] = Table.BENEFICIARIES

    amount: int

    def __post_init__(self) -> None:
        assert 0 < self.amount <= U64_MAX, "a share is out of range"


def beneficiary_key(account: bytes, asset: bytes, party: bytes) -> bytes:
    """Return a beneficiary's key. The beneficiaries of one holding sort together, after the row of their sum."""
    return account + asset + party


def is_omnibus(books: Books, account: bytes) -> bool:
    """Return whether an account holds for beneficiaries."""
    row = books.row(Owner, account)
    return row is not None and row.kind is AccountKind.OMNIBUS


def allocated(books: Books, account: bytes, asset: bytes, party: bytes = NOBODY) -> int:
    """Return a party's share in an omnibus account; without a party, the sum of all shares."""
    row = books.row(Beneficiary, beneficiary_key(account, asset, party))
    return 0 if row is None else row.amount


def customer_units(books: Books, account: bytes, asset: bytes, customer: bytes) -> int:
    """Return all that a customer owns through an omnibus account: its share, and the units in its sub-account."""
    own = sub_account_of(books, account, customer)
    return allocated(books, account, asset, customer) + (books.holding(asset, own).total if own else 0)


def beneficiaries_of(books: Books, account: bytes, asset: bytes) -> Iterator[tuple[bytes, int]]:
    """Yield (party, share) for each beneficiary of an omnibus holding, in key order."""
    for key, row in books.rows(Beneficiary, account + asset):
        if key[48:] != NOBODY:
            yield key[48:], row.amount


def misallocations(books: Books) -> list[tuple[bytes, bytes, str, int, int]]:
    """Return (asset, account, description, expected, found) for each inconsistency in omnibus shares.

    It reads all shares, so it is for tests and audits.
    """
    found: list[tuple[bytes, bytes, str, int, int]] = []
    sums: dict[tuple[bytes, bytes], int] = {}
    totals: dict[tuple[bytes, bytes], int] = {}
    for key, row in books.rows(Beneficiary):
        place, party = (key[:32], key[32:48]), key[48:]
        if party == NOBODY:
            totals[place] = row.amount
        else:
            sums[place] = sums.get(place, 0) + row.amount
    for account, asset in sorted(sums.keys() | totals.keys()):
        expected, says = sums.get((account, asset), 0), totals.get((account, asset), 0)
        if expected != says:
            found.append((asset, account, "the sum of all shares is another", expected, says))
        free = books.holding(asset, account).free
        if expected > free:
            found.append((asset, account, "more is allocated than is free", free, expected))
        if not is_omnibus(books, account):
            found.append((asset, account, "shares in an account that is no omnibus account", 0, expected))
    return found


def chain_of(books: Books, account: bytes) -> tuple[tuple[bytes, Owner], ...]:
    """Return (account, ``Owner``) pairs from an account to the top of its custody chain; empty if unregistered."""
    chain: list[tuple[bytes, Owner]] = []
    row = books.row(Owner, account)
    while row is not None and len(chain) < _MAX_TIERS:
        chain.append((account, row))
        account = row.upper
        row = books.row(Owner, account)
    return tuple(chain)


def entitled_to(books: Books, account: bytes, asset: bytes | None = None) -> Iterator[tuple[bytes, str]]:
    """Yield (party, reason) for each party that may look through an account. Supervisors may too, and are not listed.

    A register's depository is listed only for an asset, since the account may also hold assets in other registers.
    """
    chain = chain_of(books, account)
    yield chain[0][1].owner if chain else holder_of(books, account), "owners see what is theirs"
    if customer := customer_of(books, account):
        yield customer, "owners see what is theirs"
    for _, row in chain:
        yield acting_for(books, row.custodian), "custodians see what is held through them"
    register = None if asset is None else books.register(register_of(asset))
    if register is not None:
        yield register.depository, "depositories see their own register"


def is_supervisor(books: Books, account: bytes) -> bool:
    """Return whether the account belongs to a regulator or an auditor."""
    return has_role(books, account, Role.REGULATOR) or has_role(books, account, Role.AUDITOR)


def entitlement(books: Books, asker: bytes, account: bytes, asset: bytes | None = None) -> str:
    """Return the reason why ``asker``'s party may look through an account; empty if it may not."""
    party = holder_of(books, asker)
    for entitled, why in entitled_to(books, account, asset):
        if entitled == party:
            return why
    return SUPERVISORS if is_supervisor(books, asker) else ""


def look_through(
    books: Books, asker: bytes, account: bytes, asset: bytes, today: Books | None = None
) -> tuple[tuple[bytes, int], ...]:
    """Return (party, amount) for each owner of an account and its sub-accounts, the house first, without zeros.

    A beneficiary gets only its own share. Other askers that are not entitled are refused with ``not_permitted``. If
    ``books`` are those of an earlier height, the books ``today`` decide who is entitled.
    """
    house = beneficial_owner_of(books, account)
    total = books.holding(asset, account).total
    if entitlement(today or books, asker, account, asset):
        own = total - allocated(books, account, asset)
        shares = dict(beneficiaries_of(books, account, asset))
        for customer, each in sub_accounts_in(books, account):
            if units := books.holding(asset, each).total:
                shares[customer] = shares.get(customer, 0) + units
        return (*(((house, own),) if own else ()), *sorted(shares.items()))
    party = holder_of(books, asker)
    share = customer_units(books, account, asset, party)
    if not share or party == NOBODY:
        raise Refused(Reason.NOT_PERMITTED, rule=LOOK_THROUGH)
    return ((party, share),)
