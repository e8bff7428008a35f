"""The rules that register a party, and an account's owner and custodian."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Party, Table
from p2pledger.market.conditions import holders, orders, permissions
from p2pledger.market.conditions.account_counts import count_accounts
from p2pledger.market.conditions.lookalikes import (
    NameKind,
    free_name,
    owner_of,
    require_distinct,
    require_unlike_founders,
    take_name,
)
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.conditions.parties import (
    MAX_ACCOUNTS,
    KeyedAccount,
    Owner,
    PartyAccount,
    Rekeying,
    former_firm_key,
    has_role,
    holder_of,
    powers_need_votes,
    rekeying_key,
)
from p2pledger.market.conditions.restrictions import require_free_to_register
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AccountFlag, set_account_flag
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.market.parties import (
    AccountKind,
    RegisterAccount,
    RegisterParty,
    RoleNumber,
    Tier,
    is_valid_country,
    is_valid_lei,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS

GRANTED_BY_DEPOSITORIES: Final = frozenset({Role.VENUE, Role.ISSUER, Role.BANK, Role.BROKER, Role.INVESTOR})
"""The roles that a depository may grant and revoke. The others are offices, granted by an operator or by a vote."""
_CUSTODIANS: Final[Mapping[Tier, frozenset[Role]]] = MappingProxyType(
    {
        Tier.INVESTOR: frozenset({Role.BROKER, Role.BANK, Role.DEPOSITORY}),
        Tier.BROKER: frozenset({Role.BANK, Role.DEPOSITORY}),
        Tier.DEPOSITORY: frozenset({Role.DEPOSITORY}),
    }
)
"""The roles that may be the custodian of an account, by tier."""
_OWNERS: Final[Mapping[Tier, frozenset[Role]]] = MappingProxyType(
    {
        Tier.INVESTOR: frozenset(Role),
        Tier.BROKER: frozenset({Role.BROKER, Role.BANK}),
        Tier.DEPOSITORY: frozenset({Role.DEPOSITORY}),
    }
)
"""The roles that may own an account, by tier."""
MERGE_PAGE: Final = 128
_PAGE_COST: Final = 16
_TOP: Final = frozenset({Role.BANK, Role.DEPOSITORY})
"""The custodian roles that need no account with a custodian in a higher tier."""


class RegisterPartyRule:
    """Registers an account as a party, or updates its entry.

    who may     an operator; a depository for the roles venue, issuer, bank, broker and investor
    signed by   sponsor, then party
    needs       an account that belongs to no other party; a new entry, one made by this sponsor, or any entry if the
                sponsor is an operator; a printable name that cannot be confused with another party's; a unique LEI with
                valid check digits (02 to 98 from rules version 4 on), optional for a pure investor; a country; only
                role changes that the sponsor may make. Under voted_powers: no change to an office, or to roles set by
                the genesis or a vote
    changes     the party's entry; its name and LEI are reserved
    refuses     not_permitted, unknown_account, already_registered, bad_party, looks_alike
    """

    def must_sign(self, books: Books, operation: RegisterParty) -> Iterator[bytes]:
        yield operation.sponsor
        yield operation.party

    def execute(self, books: Books, operation: RegisterParty, block: BlockContext) -> None:
        party, name = operation.party, operation.name
        permissions.require(books, block, operation.sponsor, operation.code)
        sponsor = holder_of(books, operation.sponsor)
        is_operator = has_role(books, sponsor, Role.OPERATOR)
        require_account(books, party)
        present = books.row(Party, party)
        owner = books.row(Owner, party)
        if owner is not None and owner.owner != party:
            raise Refused(Reason.ALREADY_REGISTERED, rule="the account belongs to a party")
        if present is not None and acting_for(books, present.sponsor) not in (NOBODY, sponsor) and not is_operator:
            raise Refused(Reason.ALREADY_REGISTERED, rule="the party has another sponsor")
        roles = _require_sound(operation, block.rules_version)
        if operation.lei and owner_of(books, NameKind.LEI, operation.lei) not in (None, party):
            raise Refused(Reason.BAD_PARTY, rule="LEI of another party")
        changed = frozenset(roles) ^ frozenset(() if present is None else present.roles)
        if powers_need_votes(books):
            is_member = present is not None and present.sponsor == NOBODY
            if reserved := changed if is_member else changed - GRANTED_BY_DEPOSITORIES:
                raise Refused(Reason.NOT_PERMITTED, rule=f"only a vote gives or takes the role {min(reserved)}")
            if is_member:
                sponsor = NOBODY  # Its roles remain those of the genesis or the vote.
        if not is_operator and not changed <= GRANTED_BY_DEPOSITORIES:
            raise Refused(Reason.BAD_PARTY, rule="roles that this sponsor cannot give")
        require_distinct(books, NameKind.PARTY, name, party, block.rules_version)
        require_unlike_founders(books, block, name, party)
        if present is not None:
            free_name(books, NameKind.PARTY, present.name, party)
            if present.lei:
                free_name(books, NameKind.LEI, present.lei, party)
        take_name(books, NameKind.PARTY, name, party, block.rules_version)
        if operation.lei:
            take_name(books, NameKind.LEI, operation.lei, party, block.rules_version)
        books.put(Party, party, Party(name, roles, operation.lei, operation.country, sponsor))


def _require_sound(operation: RegisterParty, rules_version: int) -> tuple[str, ...]:
    """Validate a party's fields and return its roles, or refuse with ``bad_party``, naming the field."""
    if not is_valid_name(operation.name):
        raise Refused(Reason.BAD_PARTY, rule="name (printable characters)")
    roles = [number.role for number in operation.roles]
    if RoleNumber.ANYBODY in operation.roles:
        raise Refused(Reason.BAD_PARTY, rule="roles")
    needs_lei = any(role is not Role.INVESTOR for role in roles)
    is_strict = Gate.STRICT_LEI.applies(rules_version)
    if (operation.lei or needs_lei) and not is_valid_lei(operation.lei, strict=is_strict):
        raise Refused(Reason.BAD_PARTY, rule="LEI (ISO 17442 check digits)")
    if not is_valid_country(operation.country):
        raise Refused(Reason.BAD_PARTY, rule="country (ISO 3166-1 alpha-2)")
    return tuple(role.value for role in roles if role is not None)


class RegisterAccountRule:
    """Registers the owner and custodian of an account.

    who may     a depository, broker or bank as the custodian
    signed by   account, then owner, then custodian
    needs       an account that has no owner and is not another party; an owner and a custodian that are parties, with
                roles that the tier allows; for an omnibus account, a broker, bank or depository as the owner; an upper
                account of the custodian in a higher tier, unless the custodian is a depository or bank; fewer than
                4,096 accounts of the owner, so that a regulatory order can cover them all
    changes     the owner; the flag OMNIBUS; the account's holdings count towards the owner's holder limits; regulatory
                orders over the owner cover the account
    refuses     not_permitted, unknown_account, already_registered, unknown_party, bad_custody, order_stops,
                transfer_restricted (it holds or issues such a share)
    """

    def must_sign(self, books: Books, operation: RegisterAccount) -> Iterator[bytes]:
        yield operation.account
        yield operation.owner
        yield operation.custodian

    def execute(self, books: Books, operation: RegisterAccount, block: BlockContext) -> None:
        account, owner = operation.account, operation.owner
        permissions.require(books, block, operation.custodian, operation.code)
        require_account(books, account)
        if books.row(Owner, account) is not None:
            raise Refused(Reason.ALREADY_REGISTERED, rule="the account has an owner")
        for party in (owner, operation.custodian):
            if books.row(Party, party) is None:
                raise Refused(Reason.UNKNOWN_PARTY)
        if owner != account and books.row(Party, account) is not None:
            raise Refused(Reason.BAD_CUSTODY, rule="a party's own account")
        require_fitting(books, operation)
        # An order over a party must be able to reach all of its accounts.
        if (count := count_accounts(books, block, owner)) >= MAX_ACCOUNTS:
            raise Refused(Reason.BAD_CUSTODY, rule=f"a party has at most {MAX_ACCOUNTS} accounts")
        if owner != account:
            require_free_to_register(books, account)
            orders.require_room_for_account(books, block, owner, count)

        before = holder_of(books, account)
        books.put(
            Owner,
            account,
            Owner(owner, operation.custodian, operation.tier, operation.kind, operation.upper or NOBODY),
        )
        books.put(PartyAccount, owner + account, PartyAccount())
        if operation.kind is AccountKind.OMNIBUS:
            set_account_flag(books, account, AccountFlag.OMNIBUS, True)
        if before != owner:
            merge_holder(books, block, account)
            _change_firm(books, block, account, owner)
        orders.refresh_account(books, account)


def _change_firm(books: Books, block: BlockContext, account: bytes, owner: bytes) -> None:
    """Have a newly registered account's trades indexed under its owner, and keep those that have retired findable."""
    is_keyed = books.row(KeyedAccount, KeyedAccount.key(account)) is not None
    if is_keyed and block.has(Gate.EXACT_LINKS):
        last_day = block.time_ms // DAY_MS + 1  # A market's date can be ahead of UTC.
        books.put(KeyedAccount, former_firm_key(owner, last_day, account), KeyedAccount())
    if block.has(Gate.FIRMS_MATCH) and not books.is_empty(Table.INSTRUCTIONS):
        schedule(books, 0, DueKind.REKEY_INSTRUCTIONS, account)
        if is_keyed:
            books.put(KeyedAccount, KeyedAccount.key(account), None)
            books.put(Rekeying, rekeying_key(books, account), Rekeying())  # Sides read its former keys.


def merge_holder(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: counts a registered account's holdings of the next assets as its owner's."""
    if holders.merge_next(books, reference, MERGE_PAGE if block.has(Gate.PAGED_HOLDER_COUNTS) else None):
        schedule(books, block.time_ms, DueKind.MERGE_HOLDER, reference)
    return _PAGE_COST


def require_fitting(books: Books, operation: RegisterAccount) -> None:
    """Refuse with ``bad_custody`` unless the roles and the upper account fit the tier."""
    tier, custodian_roles = operation.tier, _roles(books, operation.custodian)
    if not custodian_roles & _CUSTODIANS[tier]:
        raise Refused(Reason.BAD_CUSTODY, rule=f"custodian of tier {tier.name.lower()}")
    owner_roles = _roles(books, operation.owner)
    if tier is not Tier.INVESTOR and not owner_roles & _OWNERS[tier]:
        raise Refused(Reason.BAD_CUSTODY, rule=f"owner of tier {tier.name.lower()}")
    if operation.kind is AccountKind.OMNIBUS and not owner_roles & (_OWNERS[Tier.BROKER] | _OWNERS[Tier.DEPOSITORY]):
        raise Refused(Reason.BAD_CUSTODY, rule="owner of an omnibus account")
    if not operation.upper:
        if not custodian_roles & _TOP:
            raise Refused(Reason.BAD_CUSTODY, rule="an upper account is needed")
        return
    upper = books.row(Owner, operation.upper)
    if upper is None or upper.owner != operation.custodian or upper.tier <= tier:
        raise Refused(Reason.BAD_CUSTODY, rule="upper account")


def _roles(books: Books, party: bytes) -> frozenset[str]:
    row = books.row(Party, party)
    return frozenset(() if row is None else row.roles)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {RegisterParty: RegisterPartyRule(), RegisterAccount: RegisterAccountRule()}
)
