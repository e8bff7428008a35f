"""Read access control for all queries, views, rows, blocks, batches and events.

**Open or closed.** In an open network, every admitted client reads everything. A register's keeper votes to close it
by a claim about itself: topic ``readers``, value ``entitled``, no expiry. While more than half of the keepers have this
claim, the network is *closed*, and each client reads only its own data. The parameter ``starts_closed`` makes these
claims in the genesis, and decides alone while there is no register. The decision is ledger state, so every node
applies it from the same block, including restarted and new nodes, and block execution is unaffected. No change of seats
or keepers opens a network (``features/governance/keepers.py``).

**In a closed network**

    reader                                      may read
    a signer of an account                      everything about the account
    its owner, and its custodians up the tiers  the same
    the keeper of a register                    holdings and movements of its assets
    the issuer of an asset                      the same, for this asset
    a participant in a trade                    that trade, without others' fees; a venue, the trades it instructed
    regulators, auditors                        everything
    a validator or reader, by its node key      everything: its node holds it anyway
    a node's operator, by that node's key       everything that this node serves
    an investor's sponsor, brokers, custodians  that investor, in lists, searches and suggestions
    everybody                                   assets, the other parties, calendars, rules, supply, validators, headers
                                                and certificates; an investor, given its name or account; the outcome
                                                of a transaction, given its identifier; any proof handed to them

In every network, an omnibus account's beneficiaries are visible only to entitled readers (``conditions/custody.py``).
All this concerns clients: a node receives every block, and ``network/admission.py`` decides which nodes may connect.

**Guests** (``guests.py``) read by the same table in every network, but never everything, and only part of its last row.
Where there may be guests, a key counts as one unless it is a member's or a node's. So a key that has just been replaced
gains nothing while its session lasts.

**The session key identifies the reader**: it may read an account's data if it is in the policy of an entitled account.
No table maps keys to parties, so a supervisor also gives its name as the session name.

A ``Reader`` serves one key and one state version, for all accounts of a page. Every new query or table must declare its
readers in ``QUERIES`` or ``TABLES``; a test enforces this.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import cached_property
from types import MappingProxyType
from typing import Final

from p2pledger.engine.application import NotEntitled
from p2pledger.engine.ledger.books import Books, Readable, validators_in_force
from p2pledger.engine.ledger.parameters_in_force import KEYS
from p2pledger.engine.ledger.tables import NOBODY, Asset, ParameterRow, Party, Register, Table
from p2pledger.market.conditions.claims import Claim, topic_key
from p2pledger.market.conditions.cross_ledger import Checkpoint, VoteRow
from p2pledger.market.conditions.custody import SUPERVISORS, Beneficiary, entitled_to, is_supervisor
from p2pledger.market.conditions.lookalikes import Lookalike, NameKind, owner_of
from p2pledger.market.conditions.membership import acting_for, is_reader
from p2pledger.market.conditions.parties import (
    SubAccount,
    SubAccountByCustomer,
    SubAccountByOmnibus,
    customer_of,
    holder_of,
    live_accounts_of,
    owned_accounts,
    party_named,
)
from p2pledger.market.reading.guests import GUEST_TABLES, INVITED_TABLES, admits_guests, may_have_guests
from p2pledger.market.reading.member_keys import MemberKeys
from p2pledger.market.reading.redaction import Filtered, Redacted, Unlisted
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.schema.properties import Role

READERS: Final = "readers"
"""The topic of the claim by which a register's keeper votes to close the network."""
ENTITLED: Final = "entitled"
"""The value of the claim ``readers`` by which a register's keeper votes for a closed network."""
NODES: Final = "nodes hold everything"
"""The reason that is reported for full read access when the reader's key is a node's."""
_ACCOUNT: Final = re.compile("[0-9a-f]{64}")
_PRIVATE: Final = frozenset({Table.BENEFICIARIES, Table.HOLDER_SUMS})
"""The tables that are never served row by row.

Only entitled readers may learn an omnibus account's beneficiaries, and a party's total less its own accounts would
reveal its shares in such accounts.
"""
_PRIVATE_KINDS: Final = frozenset(row.kind for row in (SubAccount, SubAccountByCustomer, SubAccountByOmnibus))
"""The kinds of rows in the table SHARED that are never served, because they name the customers of sub-accounts."""
_MAX_REMEMBERED: Final = 65_536
"""The limit on access decisions that a ``Reader`` caches."""


def is_private_row(table: int, key: bytes) -> bool:
    """Return whether a row of a table that is otherwise served must stay hidden, even in an open network."""
    return table == Table.SHARED and bool(key) and key[0] in _PRIVATE_KINDS


def keepers_of(books: Books) -> tuple[bytes, ...]:
    """Return the keepers of the registers, each once, in register order."""
    return tuple(dict.fromkeys([row.depository for _, row in books.rows(Register)]))


def wants_closed(books: Books, keeper: bytes) -> bool:
    """Return whether a keeper has voted to close the network."""
    claim = books.row(Claim, keeper + topic_key(READERS) + keeper)
    return claim is not None and claim.value == ENTITLED and not claim.until_ms


def may_be_closed(books: Books) -> bool:
    """Return False if the network has registers, and no claim by which their keepers could have closed it."""
    return not books.is_empty(Table.CLAIMS) or books.is_empty(Table.REGISTERS)


def is_closed(books: Books) -> bool:
    """Return whether the network is closed, so that clients read only the data that they are entitled to."""
    if not may_be_closed(books):
        return False
    if not (keepers := keepers_of(books)):
        row = books.row(ParameterRow, KEYS["starts_closed"])
        return row is not None and bool(row.value)
    return 2 * sum(wants_closed(books, keeper) for keeper in keepers) > len(keepers)


class OutdatedRights(P2PLedgerError):
    """An index may lack the block that withdrew a right, and its node cannot confirm that right."""

    def __init__(self) -> None:
        what = "the index is too far behind to check your rights"
        super().__init__(what, hint="Ask again in a moment", code="index_behind")


class Reader:
    """The read access of one key in one version of the state.

    ``name`` is the name of its session, and ``node_key`` the key of the node that answers. ``is_outdated``: the state
    is that of a lagging index. ``genesis`` names the founders; without it, no key counts as a member's.
    """

    def __init__(
        self,
        state: Readable,
        key: bytes,
        name: str = "",
        node_key: bytes = b"",
        *,
        is_outdated: bool = False,
        genesis: Genesis | None = None,
    ) -> None:
        self.key, self.name = key, name
        self._is_outdated = is_outdated and key != node_key
        self._books = Books(state)
        self._remembered: dict[tuple[bytes, bytes | None], str] = {}
        self._sponsors: dict[bytes, bool] = {}
        self._genesis = genesis
        is_operator = key == node_key != b""
        self.is_guest = not is_operator and self._is_guest(state)
        self.all_because = NODES if is_operator else self._all_because(state)
        """The reason why the reader may read everything; empty if it may not."""

    @property
    def books(self) -> Books:
        """The state that decides access: the newest one, even if an earlier one is read."""
        return self._books

    @property
    def reads_all(self) -> bool:
        return bool(self.all_because)

    def may_read(self, account: bytes, asset: bytes | None = None) -> str:
        """Return the reason why the reader may read an account, or its holding of an asset; empty if it may not."""
        if self.all_because:
            return self.all_because
        place = account, asset
        if place not in self._remembered:
            if len(self._remembered) >= _MAX_REMEMBERED:
                self._remembered.clear()
            self._remembered[place] = self._because(account, asset)
        return self._remembered[place]

    def may_read_any(self, accounts: Iterable[bytes], asset: bytes | None = None) -> bool:
        """Return whether the reader may read at least one of these accounts."""
        return self.reads_all or any(self.may_read(account, asset) for account in accounts)

    def may_read_asset(self, asset: bytes) -> bool:
        """Return whether the reader may read all holdings of an asset."""
        return self.reads_all or any(map(self.signs_for, self._of_asset(asset)))

    def looks_through(self, account: bytes, asset: bytes | None = None, customer: bytes = b"") -> bool:
        """Return whether the reader may know the customers behind an account, or is that ``customer``.

        An open network gives no such right. Raises OutdatedRights if only an outdated state gives it.
        """
        entitled = (party for party, _ in entitled_to(self._books, account, asset))
        is_entitled = self.knows_all_customers or any(map(self.signs_for, filter(None, (customer, *entitled))))
        if is_entitled:
            self.require_current()
        return is_entitled

    @cached_property
    def knows_all_customers(self) -> bool:
        return self.all_because == NODES or (
            not self.is_guest and any(is_supervisor(self._books, party) for party in self.parties())
        )

    def may_know_customer_in(self, table: int, key: bytes) -> bool:
        """Return False for a row that tells of a broker's customer whom the reader may not know."""
        if table == Table.HOLDER_SUMS:
            return self.knows_all_customers
        if table == Table.BENEFICIARIES:
            return self.looks_through(key[:32], key[32:48], key[48:])
        if not is_private_row(table, key):
            return True
        if key[0] == SubAccount.kind:
            return self.looks_through(key[1:33])
        books, is_by_customer = self._books, key[0] == SubAccountByCustomer.kind  # These rows are never deleted.
        row = books.row(SubAccountByCustomer, key) if is_by_customer else books.row(SubAccountByOmnibus, key)
        return row is not None and self.looks_through(row.account)

    def require_current(self) -> None:
        """Raise OutdatedRights if the state may lack a withdrawal. Call it for what an open network still hides."""
        if self._is_outdated:
            raise OutdatedRights

    def hides_customer(self, account: bytes, asset: bytes | None = None) -> bool:
        """Return whether an account is a sub-account whose customer the reader may not know."""
        return customer_of(self._books, account) is not None and not self.looks_through(account, asset)

    def known(self, state: Readable, asset: bytes | None = None) -> Readable:
        """Return a state without the account owners that the reader may not know, for names and for filters by party.

        The reader knows an account's owner if it may read the account, one of its holdings, or its holding of
        ``asset``.
        """
        if self.reads_all:
            return state

        def knows(account: bytes) -> bool:
            if self.may_read(account, asset):
                return True
            return any(state.get(Table.HOLDINGS, each + account) is not None for each in self._whole_assets)

        return Redacted(self.listed(state), {Table.OWNERS: knows, Table.PARTY_ACCOUNTS: lambda key: knows(key[32:])})

    def listed(self, state: Readable) -> Readable:
        """Return a state in which a scan finds only the parties that ``lists`` accepts. All can be read by key."""
        if self.reads_all:
            return state
        if self.is_guest:
            return Unlisted(state, Table.PARTIES, lambda: (*self.parties(), *self._members))
        return Filtered(state, Table.PARTIES, self.lists)

    def lists(self, account: bytes) -> bool:
        """Return whether a party may appear to a reader that has not named it. True for an account that is no party.

        A guest finds the members and itself. A member finds every party, except investors with whom it has no business.
        """
        if self.reads_all or (party := party_named(self._books, account)) is None:
            return True
        if self.is_guest:
            return account in self._members or account in self.parties()
        if party.roles != (Role.INVESTOR,) or party.sponsor == NOBODY or account in self._members:
            return True
        if self._acts_for(party.sponsor) or account in self._beneficiaries:
            return True
        return any(self._because(each, None) for each in owned_accounts(self._books, account))

    def _acts_for(self, sponsor: bytes) -> bool:
        if sponsor not in self._sponsors:
            self._sponsors[sponsor] = self.signs_for(acting_for(self._books, sponsor))
        return self._sponsors[sponsor]

    @cached_property
    def _members(self) -> frozenset[bytes]:
        return frozenset(() if self._genesis is None else MemberKeys.of(self._genesis).accounts(self._books))

    @cached_property
    def _beneficiaries(self) -> frozenset[bytes]:
        """The parties that have a share in one of the reader's own omnibus accounts."""
        accounts = (each for party in self.parties() for each in live_accounts_of(self._books, party))
        return frozenset(key[48:] for account in accounts for key, _ in self._books.rows(Beneficiary, account))

    def party_entry(self, account: bytes, party: Party) -> Party:
        """Return a party's entry as the reader may see it. Of another party, a guest gets the name and roles."""
        return Party(party.name, party.roles) if self.is_guest and not self.may_read(account) else party

    @cached_property
    def _whole_assets(self) -> tuple[bytes, ...]:
        return tuple(asset for asset, _ in self._books.rows(Asset) if self.may_read_asset(asset))

    def require_table(self, table: int) -> None:
        """Raise NotEntitled for a table whose rows nobody gets, even in an open network."""
        if self.is_invited and table not in INVITED_TABLES:
            raise self.refusal(f"table {table}")
        if table in _PRIVATE:
            raise NotEntitled(f"table {table} can be read only through the view look_through, by entitled readers")

    def may_read_table(self, table: int) -> bool:
        """Return whether the reader may read a whole table."""
        return self.reads_all or self._audience(table) is Visibility.PUBLIC

    def may_read_row(self, table: int, key: bytes) -> bool:
        """Return whether the reader may read the row under a key."""
        tells = self._audience(table)
        if self.reads_all or tells in (Visibility.PUBLIC, Visibility.NAMED):
            return True
        if table == Table.LEDGER_LINKS and not self.is_guest and key[0] in (VoteRow.kind, Checkpoint.kind):
            return True  # Anybody may relay them, and they name no account or amount.
        if not isinstance(tells, Keyed):
            return False
        asset = key[:16] if tells.of_asset else None
        return self.may_read_any((key[place : place + 32] for place in tells.accounts), asset)

    def holders_in(self, places: Iterable[tuple[int, bytes]]) -> frozenset[bytes]:
        """Return the accounts, and their parties, of the readable holdings among these rows.

        A reader of a holding may also learn its owner, and whether that owner is under a regulatory order.
        """
        held = [key for table, key in places if table == Table.HOLDINGS and self.may_read_row(table, key)]
        accounts = [key[16:] for key in held if self._books.read(Table.HOLDINGS, key) is not None]
        return frozenset([*accounts, *(holder_of(self._books, account) for account in accounts)])

    def may_see_beside(self, table: int, key: bytes, beside: bytes) -> bool:
        """Return whether the reader may have the proof that ``key`` is absent, which reveals the row at key ``beside``.

        A party's own account has no row in OWNERS, so a proof of its holding needs such a proof there, and this is
        allowed. The account determines which row is revealed, so nobody can enumerate the table in this way. A guest
        does not get even that row.
        """
        if self.reads_all or self._audience(table) is Visibility.PUBLIC:
            return True
        if table == Table.OWNERS and not self.is_guest and self._books.read(Table.PARTIES, key) is not None:
            return True
        if table == Table.LEDGER_LINKS and beside[0] == VoteRow.kind:
            return False
        if table == Table.PARTIES and not self.is_guest:
            return self.lists(beside)
        if table == Table.LOOKALIKES and not self.is_guest:
            row = self._books.row(Lookalike, beside)
            return row is not None and self.lists(row.owner)
        return self._audience(table) is not Visibility.NAMED and self.may_read_row(table, beside)

    def require_proofs(self, proofs: Sequence[tuple[int, bytes, bytes]]) -> None:
        """Raise NotEntitled unless the reader may have all these row proofs.

        Each is given as (table, requested key, key of the row that the proof reveals).
        """
        if any(is_private_row(table, key) for table, *keys in proofs for key in keys):
            raise NotEntitled("this proof would reveal the customer of a sub-account")
        if self.reads_all:
            return
        holders = self.holders_in((table, key) for table, key, _ in proofs)
        for table, key, shown in proofs:
            name, is_holders = Table(table).name, table in (Table.ACCOUNTS, Table.OWNERS) and key in holders
            if not (is_holders or self.may_read_row(table, key)):
                raise self.refusal(f"this row of table {name}")
            if shown != key and not self.may_see_beside(table, key, shown):
                raise self.refusal(f"the proof that this row is not in table {name}, which would reveal another row")

    def require(self, what: str, accounts: Iterable[bytes], asset: bytes | None = None) -> None:
        """Raise NotEntitled unless the reader may read at least one of these accounts.

        ``what`` is a phrase for the message, such as ``the positions of``. The refusal names the accounts, so they must
        come from the query and not from a record.
        """
        listed = tuple(accounts)
        if not self.may_read_any(listed, asset):
            raise self.refusal(f"{what} {' and '.join(map(self._called, listed))}")

    def refusal(self, what: str) -> NotEntitled:
        """Return the NotEntitled error for data that the reader may not read, for the caller to raise."""
        if not any(self.key):
            return NotEntitled(f"an anonymous reader may not read {what} in this closed network")
        if self.is_withdrawn:
            return NotEntitled(f"{self.name} may not read {what} with this key, which is not one of its current keys")
        if self.is_invited:
            return NotEntitled(f"an invited account may not read {what} before it is registered")
        if self.is_guest:
            name = self.name or self.key.hex()[:16]
            return NotEntitled(f"{name} may not read {what}. A party that is not a member reads only its own business")
        sentence = (
            f"{self.name or self.key.hex()[:16]} may not read {what}. In this closed network members read only their "
            "own data. An owner can pass on a proof"
        )
        if not self.parties():
            sentence += ". A regulator or auditor must connect under the name of its party"
        return NotEntitled(sentence)

    def parties(self) -> list[bytes]:
        """Return the party accounts that match the session's name and that the session's key can sign for."""
        return list(filter(self.signs_for, dict.fromkeys(self._named())))

    @cached_property
    def is_invited(self) -> bool:
        """Whether the reader is a guest whose account is not a party yet."""
        if not self.is_guest or not (accounts := self.parties()):
            return False
        return all(party_named(self._books, each) is None for each in accounts)

    @property
    def is_withdrawn(self) -> bool:
        """Whether the session's name is a party's, and its key does not sign for that party."""
        return not self.parties() and bool(self.named_account())

    def named_account(self) -> bytes:
        """Return the account that the session's name stands for, or b"". The session's key need not sign for it."""
        return next((each for each in self._named() if self._books.account(each) is not None), b"")

    def _is_guest(self, state: Readable) -> bool:
        # A session can prove the key of zeros, but a guest's session always has a name.
        is_local = not any(self.key) and not self.name
        if is_local or not may_have_guests(self._books):
            return False
        if (genesis := self._genesis) is not None:
            if genesis.application is not None and genesis.application.is_open and not admits_guests(self._books):
                return False  # Every key connects anyway, so no session is left over from a vote for 0.
            if genesis.profile == "public" or any(
                MemberKeys.of(genesis).members_with(self._books, self.key, self.name)
            ):
                return False
        return not self._is_node(state)

    def _is_node(self, state: Readable) -> bool:
        is_validator = validators_in_force(state, U64_MAX).signer_index(self.key) is not None
        return is_validator or is_reader(self._books, self.key)

    def _audience(self, table: int) -> Visibility | Keyed:
        if self.is_guest and table == Table.PARTIES:
            return Keyed((0,))  # A proof would show the whole entry.
        if self.is_guest and TABLES[table] is Visibility.PUBLIC and table not in GUEST_TABLES:
            return Visibility.ALL
        return TABLES[table]

    def _all_because(self, state: Readable) -> str:
        if self.is_guest:
            return ""
        if not is_closed(self._books):
            return "this network is open"
        if self._is_node(state):
            return NODES
        if any(is_supervisor(self._books, party) and self.signs_for(party) for party in self._named()):
            return SUPERVISORS
        return ""

    def _named(self) -> Iterator[bytes]:
        """Yield the parties that the session's name may stand for.

        The name is that of a genesis member or a later party, or an account in hexadecimal if the name does not fit.
        """
        if _ACCOUNT.fullmatch(self.name):
            yield bytes.fromhex(self.name)
        yield genesis_account_id(self.name)
        later = owner_of(self._books, NameKind.PARTY, self.name)
        if later is not None:
            yield later

    def _because(self, account: bytes, asset: bytes | None) -> str:
        if self.signs_for(account):
            return "who signs for an account sees it"
        for party, why in entitled_to(self._books, account, asset):
            if self.signs_for(party):
                return why
        if asset is not None and any(map(self.signs_for, self._of_asset(asset))):
            return "issuers see who holds what they have issued"
        return ""

    def _of_asset(self, asset: bytes) -> Iterator[bytes]:
        """Yield the accounts that may read everything about an asset: its depository and its issuer."""
        register, row = self._books.register(asset[12:]), self._books.asset(asset)
        if register is not None:
            yield register.depository
        if row is not None:
            yield row.issuer

    def signs_for(self, account: bytes) -> bool:
        row = self._books.account(account)
        return row is not None and any(key == self.key for key, _ in row.policy.keys)

    def _called(self, account: bytes) -> str:
        """Return a party's name, or else the account's first digits. A refusal must not reveal an account's owner."""
        row = party_named(self._books, account)
        return account.hex()[:16] if row is None else row.name


class Visibility(Enum):
    """Who may read some data in a closed network, besides the readers with full access."""

    PUBLIC = "to everybody"
    NAMED = "to whoever can name it by its identifier"
    OWN = "as far as the reader may read the accounts that it is about"
    ALL = "to nobody else: it is about everybody at once"


QUERIES: Final[Mapping[str, Visibility]] = MappingProxyType(
    {
        "status": Visibility.PUBLIC,
        "current": Visibility.PUBLIC,
        "holdings": Visibility.OWN,
        "holders": Visibility.OWN,
        "assets": Visibility.PUBLIC,
        "party": Visibility.PUBLIC,
        "block": Visibility.PUBLIC,  # a header and hashes; its receipts go to those who may read everything
        "batch": Visibility.ALL,
        "block_parts": Visibility.ALL,
        "transactions": Visibility.OWN,  # and whatever one can name
        "lookup": Visibility.NAMED,
        "simulate": Visibility.NAMED,  # with valid signatures
        "rehearse": Visibility.NAMED,  # likewise
        "check": Visibility.OWN,  # and to a venue about the accounts that have authorised it
        "row": Visibility.OWN,
        "proofs": Visibility.OWN,
        "rows": Visibility.OWN,
        "index": Visibility.PUBLIC,  # where it listens; it asks ``Reader`` itself
        "head": Visibility.PUBLIC,
        "forks": Visibility.PUBLIC,  # the identifiers of dropped items go to readers with full access
        "supply": Visibility.PUBLIC,
        "storage": Visibility.PUBLIC,
        "turns": Visibility.PUBLIC,
        "snapshot": Visibility.ALL,
        "view": Visibility.OWN,  # as each view declares
        "recent": Visibility.OWN,
        "log": Visibility.OWN,  # and to the writers and readers of the channel
        "several": Visibility.OWN,  # as each of its queries
        "priority_reads": Visibility.OWN,
    }
)
"""Maps each kind of query to the readers that get an answer in a closed network."""


@dataclass(frozen=True, slots=True)
class Keyed:
    """Describes where a table's keys name the accounts whose readers may read the row.

    ``accounts`` are the offsets of 32-byte accounts in the key. With ``of_asset``, the key begins with a 16-byte asset.
    """

    accounts: tuple[int, ...]
    of_asset: bool = False


TABLES: Final[Mapping[int, Visibility | Keyed]] = MappingProxyType(
    {
        Table.PARAMETERS: Visibility.PUBLIC,
        Table.ACCOUNTS: Keyed((0,)),
        Table.ASSETS: Visibility.PUBLIC,
        Table.HOLDINGS: Keyed((16,), of_asset=True),
        Table.LOCKS: Keyed((16, 48), of_asset=True),
        Table.REGISTERS: Visibility.PUBLIC,
        Table.PARTIES: Visibility.NAMED,
        Table.VALIDATORS: Visibility.PUBLIC,
        Table.REPLAY: Visibility.NAMED,
        Table.NATIVE: Keyed((0,)),
        Table.STAKES: Visibility.PUBLIC,
        Table.STAKED: Visibility.PUBLIC,
        Table.ENGINE: Visibility.PUBLIC,
        Table.EVIDENCE: Visibility.PUBLIC,
        Table.FINALITY: Visibility.PUBLIC,
        Table.ENCUMBRANCES: Keyed((16,), of_asset=True),
        Table.DUE: Visibility.ALL,
        Table.OWNERS: Keyed((0,)),
        Table.PARTY_ACCOUNTS: Keyed((0, 32)),
        Table.BENEFICIARIES: Visibility.ALL,
        Table.PERMISSIONS: Visibility.PUBLIC,
        Table.INSTRUMENTS: Visibility.PUBLIC,
        Table.LOOKALIKES: Visibility.NAMED,
        Table.ACCREDITATIONS: Visibility.PUBLIC,
        Table.VENUES: Visibility.PUBLIC,
        Table.HOLDER_RULES: Visibility.PUBLIC,
        Table.HOLDER_SUMS: Visibility.ALL,
        Table.CLAIMS: Keyed((0, 48)),
        Table.TRUSTED: Visibility.PUBLIC,
        Table.CALENDARS: Visibility.PUBLIC,
        Table.INSTRUCTIONS: Visibility.ALL,
        Table.LEGS: Visibility.ALL,
        Table.AFFIRMATIONS: Keyed((32,)),
        Table.MATCHING: Visibility.ALL,
        Table.OFFERS: Visibility.NAMED,  # whoever is given the identifier may take it
        Table.LINKS: Visibility.PUBLIC,
        Table.FLOWS: Visibility.PUBLIC,
        Table.CROSSINGS: Visibility.ALL,
        Table.MONIES: Visibility.PUBLIC,
        Table.ATTESTATIONS: Visibility.PUBLIC,
        Table.PAYMENTS: Visibility.ALL,
        Table.PAYMENT_QUEUE: Visibility.ALL,
        Table.STATEMENTS: Visibility.PUBLIC,
        Table.ORDERS: Visibility.ALL,
        Table.ORDERS_OVER: Keyed((0,)),
        Table.ESCROWS: Visibility.ALL,
        Table.GOVERNANCE: Visibility.PUBLIC,
        Table.RULES: Visibility.PUBLIC,
        Table.CAPACITY: Visibility.PUBLIC,
        Table.CORPORATE_ACTIONS: Visibility.ALL,
        Table.CONTRACTS: Visibility.ALL,
        Table.NETTING: Visibility.ALL,
        Table.REPOS: Visibility.ALL,
        Table.CREDIT: Visibility.ALL,
        Table.FAILS: Visibility.ALL,
        Table.DRAFTS: Visibility.ALL,
        Table.RECOVERY: Visibility.ALL,
        Table.ORDER_BOOKS: Visibility.ALL,
        Table.ISSUER_SERVICES: Visibility.ALL,
        Table.PROGRAMS: Keyed((1,)),
        Table.LEDGER_LINKS: Visibility.ALL,
        Table.NOTES: Visibility.ALL,
        Table.OBLIGATIONS: Visibility.ALL,
        Table.SHARED: Visibility.ALL,
    }
)
"""The audience of each table's rows. A table marked ALL is read through views, which filter each line."""
