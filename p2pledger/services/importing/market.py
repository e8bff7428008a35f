"""The ledger's standing data as an import sees it: the existing parties and assets, and those that the files add."""

from __future__ import annotations

import re
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from decimal import Decimal
from typing import Final

import trio

from p2pledger.client.access.remote import RemoteNetwork, TableReader, table_rows
from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger_base import fetch_all_names
from p2pledger.client.api.preparing.names import rows_of_kind
from p2pledger.client.api.preparing.party_cache import PartyCache, fetch_names, fetch_parties
from p2pledger.client.api.preparing.prefixes import is_reserved_spelling
from p2pledger.client.api.preparing.sub_accounts import find_sub_accounts
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.sending.business_rules import fetch_rules_version, require_business_rules
from p2pledger.engine.ledger.tables import Register, Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.conditions.calendars import NO_CALENDAR, CalendarRow
from p2pledger.market.conditions.instruments import InstrumentRow
from p2pledger.market.conditions.membership import SuccessorRow
from p2pledger.market.conditions.parties import Owner
from p2pledger.market.conditions.retired import Horizon
from p2pledger.market.features.drafts.rules import AccountDraft
from p2pledger.market.reading.days import calendar_of, settlement_day
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.key_rings import KeyRing, by_public_key
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.instruments import Describe
from p2pledger.primitives.market.lookalikes import skeleton, skeleton_with_marks
from p2pledger.primitives.market.parties import AccountKind, OpenSubAccount, Tier
from p2pledger.primitives.names import (
    AssetKind,
    NameTable,
    asset_text,
    genesis_account_id,
    is_valid_isin,
    match_known_name,
    suggest_name,
)
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.directory import DirectoryLine
from p2pledger.primitives.responses.labels import security_label
from p2pledger.primitives.responses.netting import NetLine
from p2pledger.primitives.responses.queries import AssetLine, PartyAnswer
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.services.face_values import face_value_of, fetch_face_values, load_face_values
from p2pledger.services.importing.quantities import PENCE_MARKETS, Quotation
from p2pledger.services.importing.staging import BadCell
from p2pledger.services.importing.vocabulary import CURRENCY_CODES, UNITS

END_CUSTOMER_ROLES: Final = frozenset({Role.INVESTOR, Role.ISSUER})
_SPONSOR_ROLES: Final = frozenset({Role.DEPOSITORY, Role.OPERATOR})
Position = tuple[bytes, bytes]
"""An account and an asset."""

_COUNTED_CLASSES: Final = ("E", "C", "R")
"""The CFI categories that are quoted in units: equities, funds and rights (ISO 10962)."""
_LIKE_ISIN: Final = re.compile(r"[A-Z]{2}(?=.*[0-9])[A-Z0-9]{9,11}")
_PAGE: Final = 1_000
_MAX_SUGGESTIONS: Final = 200
_MAX_SINGLE_DESCRIPTIONS: Final = 32
_READS_IN_FLIGHT: Final = 32


class Market:
    """The standing data of the ledger and the files.

    Call ``load`` first. ``absent`` holds the files' accounts, assets and descriptions that the ledger lacks so far.
    """

    def __init__(self, remote: RemoteNetwork, client: Client) -> None:
        self.remote, self.client = remote, client
        self.parties: dict[bytes, DirectoryLine] = {}
        self.assets: dict[bytes, AssetLine] = {}
        self.keepers: dict[str, bytes] = {}
        self.calendars = {"": NO_CALENDAR}
        self.face_values: dict[str, Decimal] = {}
        self._register_calendars: dict[bytes, CalendarRow] = {}
        self.absent: set[bytes] = set()
        self.listed: set[bytes] = set()
        """The accounts and assets that have a row among the parties or instruments."""
        self.bad_names: set[str] = set()
        """The parties and instruments whose own rows have a problem."""
        self.own: list[bytes] = []
        """The parties whose keys are in the directory: first depositories and other founders, last customers.

        Of very many it may list only a part (``_find_own``). ``is_own`` also knows the others.
        """
        self._own: set[bytes] = set()
        self._lists_all_own = True
        self._identified: set[bytes] = set()
        self._default_sponsor: bytes | None = None
        self.now_ms = self.rules_version = self.horizon_day = self.fee = 0
        self.reads_all = True
        self._names = Names()
        self._accounts = NameTable[bytes]()
        self.keypairs = by_public_key(remote.consortium.member_keys.values())
        self._prefetched: dict[bytes, PartyAnswer | RequestFailed] = {}
        self._signing: dict[bytes, tuple[Keypair, ...]] = {}
        self._owners: dict[bytes, Owner] = {}
        self._by_code: defaultdict[str, list[bytes]] = defaultdict(list)
        self._by_local_code: defaultdict[str, set[bytes]] = defaultdict(set)
        self._quoted_in: dict[bytes, str] = {}
        self._descriptions: dict[bytes, InstrumentRow | Describe | None] = {}
        self._has_all_descriptions = False
        self._quotations: dict[bytes, Quotation] = {}
        self._is_readable: dict[bytes, bool] = {}
        self._suggestions: dict[str, str] = {}
        self._cash_markets: list[str] = []
        self.on_unknown: Callable[[str, str], None] = lambda kind, name: None
        """A callback for each ``party``, ``instrument`` and ``currency`` that is not found."""

    async def load(self) -> None:
        client, after = self.client, b""
        await require_business_rules(client)
        self.rules_version = await fetch_rules_version(client)
        await self._load_parties()
        while lines := (await client.assets(after=after, limit=_PAGE)).lines:
            for line in lines:
                self.add_asset(line)
            after = lines[-1].asset
        registers = (await table_rows(client, (Table.REGISTERS,)))[1][Table.REGISTERS]
        self.keepers = {code.rstrip(b"\0").decode(): Register.decode(row).depository for code, row in registers.items()}
        rows = (await table_rows(client, (Table.CALENDARS,)))[1][Table.CALENDARS]
        self.calendars.update((each.name, each) for each in map(CalendarRow.decode, rows.values()))
        successors = await rows_of_kind(client, Table.GOVERNANCE, SuccessorRow.prefix())
        tables = TableReader({Table.REGISTERS: registers, Table.CALENDARS: rows, Table.GOVERNANCE: successors})
        self._register_calendars = {code: calendar_of(tables, code) for code in registers}
        self.face_values = load_face_values(self.remote.directory) | await fetch_face_values(client)
        for name in filter(None, self.calendars):
            with suppress(RequestFailed):  # It has never netted.
                if (await client.netting(name)).statement.mode == "cash":
                    self._cash_markets.append(name)
        header = Block.decode((await client.block(await client.final_height())).block).header
        ahead_ms = 0 if self.remote.institution else self.remote.state.ahead_ms
        self.now_ms = max(time.time_ns() // 1_000_000 + ahead_ms, header.time_ms)
        self.fee = await client.least_fee()
        self.reads_all = bool((await client.readers()).statement.all_because)
        with suppress(RequestFailed):  # If it is hidden, the ledger still refuses what is too old.
            if row := (await client.row(Horizon.table, Horizon.key())).value:
                self.horizon_day = Horizon.decode(row).day
        await self._find_own()

    async def _find_own(self) -> None:
        """Find the local parties. Beside very many keys, the files must decide the cost, and not the keys.

        An import needs two kinds of local party that its files may not name: a firm that pays, and those with drafts,
        which may be earlier versions of its rows. It looks for the firm among the founders, the keepers and the
        institution, and reads the ledger's drafts. If that finds no firm, or drafts are hidden, it tries every key.
        """
        keys, institution = self.remote.consortium.member_keys, self.remote.institution
        if isinstance(keys, KeyRing) and self.reads_all:
            await self.look_up(self.keepers.values())
            founders = self.client.genesis.members
            firms = {name for member in founders for name in (member.name, self.name(member.account))}
            firms.update(map(self.name, self.keepers.values()), [institution.card.name] if institution else [])
            self._set_own(await self._find_local_parties(_key_names_among(keys, firms)))
            if not all(map(self.is_end_customer, self.own)):
                self._lists_all_own = False
                with_drafts = await fetch_draft_accounts(self.client)
                await self.identify_own(with_drafts)
                self._set_own([*self.own, *filter(self.is_own, sorted(with_drafts - self._own))])
                return
        self._set_own(await self._find_local_parties(list(keys)))

    async def default_sponsor(self) -> bytes:
        """Return the first local depository, or else operator; empty if there is none.

        The choice must not depend on the number of keys. A founding depository comes before all others. Without one,
        a partial ``own`` proves nothing, so the ledger's directory is searched for the other candidates.
        """
        if self._default_sponsor is None:
            able = [each for each in self.own if not _SPONSOR_ROLES.isdisjoint(self.parties[each].roles)]
            founders = {member.account for member in self.client.genesis.members}
            is_first = bool(able) and able[0] in founders and Role.DEPOSITORY in self.parties[able[0]].roles
            if not (is_first or self._lists_all_own):
                lines = (await fetch_all_pages(self.client.directory)).statement.lines
                names = (line.name for line in lines if not _SPONSOR_ROLES.isdisjoint(line.roles))
                keys = self.remote.consortium.member_keys
                able = await self._find_local_parties(_key_names_among(keys, names)) or able
            self._default_sponsor = able[0] if able else b""
        return self._default_sponsor

    async def _find_local_parties(self, key_names: Sequence[str]) -> list[bytes]:
        """Return the parties for which the keys of these names sign, in the order of ``own``."""
        await self.look_up(key_names)
        named = [each for each in dict.fromkeys(map(self._account_of_key_name, key_names)) if each in self.parties]
        await self._read_policies(named)
        founders = {member.account for member in self.client.genesis.members}

        def rank(account: bytes) -> tuple[bool, ...]:
            return (
                "depository" not in self.parties[account].roles,
                self.is_end_customer(account),
                account not in founders,
            )

        return sorted(filter(self.keys_of, named), key=rank)

    def _account_of_key_name(self, name: str) -> bytes:
        """Like ``Names.find_account``, which searches all parties for each key that an interrupted import has left."""
        if is_reserved_spelling(name):
            return self._names.find_account(name) or b""
        return self.find_party(name) or genesis_account_id(name)

    def _set_own(self, accounts: list[bytes]) -> None:
        self.own, self._own = accounts, set(accounts)

    def is_own(self, account: bytes) -> bool:
        """Return whether a party's keys are in the directory. Call ``read_policy`` or ``identify_own`` first."""
        if self._lists_all_own or account in self._own:
            return account in self._own
        return account in self.parties and account not in self.absent and bool(self._signing.get(account))

    async def identify_own(self, accounts: Collection[bytes]) -> None:
        """Prepare ``is_own`` for accounts that the files may not name."""
        if not self._lists_all_own and (new := sorted(set(accounts) - self._identified)):
            await self.look_up(new)
            await self._read_policies([each for each in new if each in self.parties])
            self._identified.update(new)

    def is_end_customer(self, account: bytes) -> bool:
        """Return whether an account is a party that only invests or issues, so that a broker may keep its key."""
        return account in self.parties and END_CUSTOMER_ROLES.issuperset(self.parties[account].roles)

    async def _load_parties(self) -> None:
        self._names = await fetch_all_names(self.client)
        self._accounts = NameTable(_unshadowed_accounts(self._names))
        directory = (await fetch_all_pages(self.client.directory)).statement
        self.parties.update((line.account, line) for line in directory.lines if line.name)

    async def look_up(self, keys: Iterable[str | bytes], leis: Iterable[str] = ()) -> None:
        """Know the parties with these accounts or LEIs, and those whose names look like these. This class knows all."""

    async def find_clerks_firm(self, party: str) -> bool:
        """Find the party of local keys that are not named after it, and return whether they are too few to sign.

        It is ``party``, the institution or a founder. ``own`` and ``keys_of`` then treat it as a local party. The keys
        of customers, which a broker may keep beside a clerk's, never stand in for the firm's.
        """
        if not all(map(self.is_end_customer, self.own)) or self.find_party(party) in self.own:
            return False
        names = party, self.remote.institution.card.name if self.remote.institution else ""
        await self.look_up(names)
        for account in filter(None, (*map(self.find_party, names), *(x.account for x in self.client.genesis.members))):
            if account in self.own:
                return False
            policy = Policy.decode((await self.client.party(account)).policy)
            if held := [key for key, _ in policy.keys if key in self.keypairs]:
                self._signing[account] = tuple(self.keypairs[key] for key in held)
                if is_clerk := not policy.satisfied_by(held):  # A request carries only the firm's signature.
                    self._signing |= dict.fromkeys(self.own, ())
                self._set_own([account] if is_clerk else [account, *self.own])
                return is_clerk
        return False

    def add_party(self, line: DirectoryLine, keypair: Keypair | None) -> None:
        """Make a new party known to the rows that follow."""
        self.parties[line.account], self._accounts[line.name] = line, line.account
        self._signing[line.account] = (keypair,) if keypair else ()
        self.absent.add(line.account)

    def add_asset(self, line: AssetLine) -> None:
        self.assets[line.asset] = line
        text = asset_text(line.asset)
        for code in (text, text.partition("@")[0]):
            self._by_code[code].append(line.asset)

    def describe(self, asset: bytes, quoted_in: str, local_codes: Iterable[str]) -> None:
        """Note the data of an instrument's row that the ledger does not keep."""
        self._quoted_in[asset] = quoted_in
        register = asset_text(asset).partition("@")[2]
        for code in map(str.upper, local_codes):
            self._by_local_code[code].add(asset)
            self._by_local_code[f"{code}@{register}"].add(asset)

    def add_sub_account(self, broker: bytes, opening: OpenSubAccount) -> None:
        """Make a new sub-account known to the rows that follow, as ``BROKER/CUSTOMER``."""
        name = f"{self.name(broker)}/{self.name(opening.customer)}"
        self._accounts[name] = opening.id
        self._owners[opening.id] = Owner(broker, broker, Tier.INVESTOR, AccountKind.SEGREGATED, opening.account)
        self._signing[opening.id] = self.keys_of(broker)
        self.absent.add(opening.id)

    def add_description(self, describe: Describe) -> None:
        """Make a new description known to the rows that follow."""
        self._descriptions[describe.asset] = describe
        self.absent.add(description_key(describe.asset))

    async def read_public_row(self, table: int, key: bytes) -> bytes | None:
        """Return a row without its proof, which a network lacks until its first transaction."""
        before = (int.from_bytes(key) - 1).to_bytes(len(key))
        return dict((await self.client.rows(table, after=before, limit=1)).lines).get(key)

    async def description(self, asset: bytes) -> InstrumentRow | Describe | None:
        """Return an asset's reference data, from the ledger or the files."""
        if asset not in self._descriptions and len(self._descriptions) >= _MAX_SINGLE_DESCRIPTIONS:
            await self.load_descriptions()
        if asset not in self._descriptions:
            row = None if asset in self.absent else (await self.client.row(InstrumentRow.table, asset)).value
            self._descriptions[asset] = InstrumentRow.decode(row) if row else None
        return self._descriptions[asset]

    async def load_descriptions(self) -> None:
        """Read the reference data of all assets in pages, which costs far less than a proven row for each."""
        if not self._has_all_descriptions:
            rows = await rows_of_kind(self.client, InstrumentRow.table, b"")
            for asset in self.assets.keys() - self._descriptions.keys():
                self._descriptions[asset] = InstrumentRow.decode(rows[asset]) if asset in rows else None
            self._has_all_descriptions = True

    async def quotation(self, asset: bytes) -> Quotation:
        """Return how an asset is quoted, by its row among the instruments or else by its CFI code."""
        if asset not in self._quotations:
            described = await self.description(asset)
            category = described.cfi[:1] if described else ""
            quantity_type = self._quoted_in.get(asset) or UNITS * (category in _COUNTED_CLASSES)
            self._quotations[asset] = Quotation(
                face_value_of(self.face_values, asset),
                quantity_type,
                category == "D",
                self.assets[asset].decimals,
                described.currency if described else PENCE_MARKETS.get(asset_text(asset)[:2], ""),
            )
        return self._quotations[asset]

    def skeleton(self, name: str) -> str:
        """Return the normalised form of a name that the ledger compares to refuse names that look alike."""
        return skeleton(name) if name.isascii() else skeleton_with_marks(name)

    def find_party(self, name: str) -> bytes | None:
        return self._accounts.get(name if is_reserved_spelling(name) else match_known_name(name, self._accounts))

    def known_account(self, name: str) -> bytes:
        return self._accounts.get(name) or self.find_party(name) or b""

    async def account(self, column: str, name: str) -> bytes:
        """Return the account of a party's name, of ``BROKER/CUSTOMER``, or of 64 hexadecimal digits."""
        if known := self._accounts.get(name):
            return known if known in self._signing else await self.read_policy(known)
        if name in self.bad_names:
            raise BadCell(column, "")
        if name not in self._suggestions and (account := await self._find_account(name)):
            with suppress(RequestFailed):
                self._accounts[name] = await self.read_policy(account)
                return account
        self.on_unknown("party", name)
        if len(pair := [part.strip() for part in name.split("/")]) == 2:
            if not self.bad_names.isdisjoint(pair):
                raise BadCell(column, "")
            if name not in self._suggestions:
                await self.look_up(pair)
            if all(map(self.find_party, pair)):
                how = f"{pair[0]} imports the party with a column broker, or runs 'p2pledger account open-sub'"
                how = f"To open it, {how}"
                if self.known_account(pair[0]) not in self.own:
                    how = f"For another firm's customer in a trade, name only {pair[0]}. {how}"
                raise BadCell(column, f"there is no sub-account {name!r} that you may see. {how}")
        similar = await self._similar_names(name) if self._needs_suggestion(name) else ()
        hint = _or_remedy(
            self._suggest(name, similar), "Add it to a table of parties, or run 'p2pledger party register'"
        )
        raise BadCell(column, f"there is no party {name!r}. {hint}")

    async def _similar_names(self, name: str) -> Iterable[str]:
        return self._accounts

    async def _find_account(self, name: str) -> bytes | None:
        account = self.find_party(name) or self._names.find_account(name)
        if account is None and name.count("/") == 1 and len(found := await find_sub_accounts(self.client, name)) == 1:
            return found[0]
        return account

    @property
    def has_sub_accounts(self) -> bool:
        """Whether the files may name a sub-account."""
        return bool(self._owners)

    def firm(self, account: bytes) -> bytes:
        """Return the party that holds an account, as far as this session may know. Call ``read_policy`` first."""
        return self._owners[account].owner if account in self._owners else account

    def signer(self, account: bytes) -> bytes:
        """Return the account itself, or the broker of a sub-account."""
        row = self._owners.get(account)
        if row and row.kind is AccountKind.SEGREGATED and row.owner == row.custodian:
            if self.keys_of(row.owner) == self.keys_of(account):
                return row.owner
        return account

    def sender(self, own: bytes, other: bytes) -> bytes:
        """Return the sender of an account's side. Within one firm, each account stands for itself."""
        return own if self.firm(own) == self.firm(other) else self.signer(own)

    def asset(self, column: str, code: str) -> AssetLine:
        """Return the asset that a code names: ``ISIN@REGISTER``, or an ISIN or currency alone. Raises ``BadCell``.

        If the code matches assets in several registers, the files must list exactly one of them. An instrument
        may also be named by a local code.
        """
        if code in self.bad_names:
            raise BadCell(column, "")
        found = self._by_code.get(code, [])
        if len(found) > 1:
            found = [asset for asset in found if asset in self.listed] or found
        if column == "instrument" and code in self._by_local_code:
            found = sorted(self._by_local_code[code].union(found))
            if len(found) > 1:
                raise BadCell(column, f"{code} names several instruments. Write {' or '.join(map(asset_text, found))}")
        if len(found) != 1:
            self.on_unknown(column, code)
        if len(found) > 1:
            raise BadCell(column, f"{code} is in several registers. Write {' or '.join(map(asset_text, found))}")
        if not found:
            raise BadCell(column, f"there is no instrument {code}. {self._advise_on_code(column, code)}")
        return self.assets[found[0]]

    def note_instrument(self, code: str) -> None:
        """Report an unknown instrument before its row's party is checked, so that a draft can ask about both."""
        if not (self.has_asset(code) or code in self._by_local_code or code in self.bad_names):
            self.on_unknown("instrument", code)

    def _advise_on_code(self, column: str, code: str) -> str:
        """Suggest an asset only for a typing error. A ticker or a valid ISIN may resemble any unrelated asset."""
        remedy = "Add it to a table of instruments, or run 'p2pledger asset define'"
        bare = code.partition("@")[0].upper()
        if same := self._by_code.get(bare):
            return f"Did you mean {' or '.join(map(asset_text, same))}?"
        if is_valid_isin(bare) or bare in CURRENCY_CODES:
            return remedy
        if column == "instrument" and not _LIKE_ISIN.fullmatch(bare):
            how = "give it as local_code in a table of instruments, or translate it in a mapping"
            return f"If it is a ticker or a name, {how}. A drafted mapping does so for those that the ledger knows"
        kind = AssetKind.SECURITY if column == "instrument" else AssetKind.MONEY
        known = (asset_text(asset) for asset, line in self.assets.items() if line.kind == kind)
        return _or_remedy(self._suggest(code, known), remedy)

    def add_business_days(self, day: int, count: int, calendar: str, asset: bytes) -> int:
        """Return the date T+``count``: by the named calendar, else by the asset's register's, else by weekdays."""
        found = self.calendars[calendar] if calendar else self._register_calendars[asset[12:]]
        return settlement_day(found, day, count)

    def register_calendar(self, asset: bytes) -> CalendarRow:
        return self._register_calendars[asset[12:]]

    def sole_asset(self, code: str) -> AssetLine | None:
        """Return the asset that an ISIN or currency names without doubt. Unlike ``asset``, it reports nothing."""
        found = self._by_code.get(code, [])
        return self.assets[found[0]] if len(found) == 1 else None

    def has_asset(self, code: str) -> bool:
        return bool(self._by_code.get(code))

    def namesakes(self, code: str) -> list[bytes]:
        """Return all assets that a code may mean."""
        isins = (asset_text(asset).partition("@")[0] for asset in self._by_local_code.get(code, ()) if "@" not in code)
        return self._by_code.get(next(isins, code), [])

    def _needs_suggestion(self, text: str) -> bool:
        return text not in self._suggestions and len(self._suggestions) < _MAX_SUGGESTIONS  # Each one is slow.

    def _suggest(self, text: str, known: Iterable[str]) -> str:
        if self._needs_suggestion(text):
            self._suggestions[text] = suggest_name(text, list(known))
        return self._suggestions.get(text, "")

    def name(self, account: bytes) -> str:
        if account in self.parties:
            return self.parties[account].name
        names = (name for name, each in self._accounts.items() if each == account and "/" in name)
        return next(names, account.hex())

    def asset_label(self, asset: bytes) -> str:
        """Return a security's name and code, or the code of money."""
        line = self.assets.get(asset)
        return security_label(asset, line.name if line and line.kind != AssetKind.MONEY else "")

    def code_label(self, code: str) -> str:
        """Return the label of the only asset that a code may mean, or else the code."""
        found = self.namesakes(code)
        return self.asset_label(found[0]) if len(found) == 1 else code

    def amount(self, asset: bytes, units: int) -> str:
        return f"{amount_text(units, self.assets[asset].decimals)} {self.asset_label(asset)}"

    def keys_of(self, account: bytes) -> tuple[Keypair, ...]:
        """Return the local keys that sign for an account, or none if there are too few. Call ``read_policy`` first."""
        return self._signing[account]

    async def read_policy(self, account: bytes) -> bytes:
        """Read and cache which local keys sign for an account, and return the account.

        Raises RequestFailed if it does not exist.
        """
        if account not in self._signing:
            await self.look_up([account])
            policy = Policy.decode((await self.party(account)).policy)
            held = [key for key, _ in policy.keys if key in self.keypairs]
            self._signing[account] = tuple(self.keypairs[key] for key in held) if policy.satisfied_by(held) else ()
            if account not in self.parties:
                await self._read_owner(account, held)
        return account

    async def _read_policies(self, parties: Sequence[bytes]) -> None:
        for start in range(0, len(parties), _PAGE):
            await self.prefetch(each for each in parties[start : start + _PAGE] if each not in self._signing)
            for account in parties[start : start + _PAGE]:
                await self.read_policy(account)

    async def prefetch(self, accounts: Iterable[bytes]) -> None:
        """Read these accounts in few requests. Each answer serves one call of ``party``, until the next prefetch."""
        wanted = [each for each in dict.fromkeys(accounts) if each and each not in self.absent]
        replies = await self.client.read_shared(PartyAnswer, [("party", (account,)) for account in wanted])
        self._prefetched = dict(zip(wanted, replies, strict=True))

    def accounts_without_policy(self, names: Iterable[str]) -> list[bytes]:
        """Return the accounts whose policies ``account`` would read for these names."""
        return [each for each in map(self.known_account, set(names)) if each not in self._signing]

    async def party(self, account: bytes) -> PartyAnswer:
        """Like ``Client.party``, but use a prefetched answer."""
        reply = self._prefetched.pop(account, None) or await self.client.party(account)
        if isinstance(reply, RequestFailed):
            raise reply
        return reply

    async def _read_owner(self, account: bytes, held: Collection[bytes]) -> None:
        try:
            data = (await self.client.row(Owner.table, account)).value
        except RequestFailed as error:
            if error.code != "not_entitled":
                raise
            return
        if data:
            row = self._owners[account] = Owner.decode(data)
            keys = self.keys_of(await self.read_policy(row.owner))
            if row.owner == row.custodian and keys and {key.public_key for key in keys} == set(held):
                self._signing[account] = keys  # A clerk prepares for her firm's sub-accounts too.

    def may_read(self, account: bytes, asset: bytes) -> bool:
        """Return whether this session is certain to see a holding. A closed network silently omits hidden ones."""
        if self.reads_all:
            return True
        institution, keeper = self.remote.institution, self.keepers[asset_text(asset).partition("@")[2]]
        return institution is not None and genesis_account_id(institution.card.name) in (
            account,
            keeper,
            self.assets[asset].issuer,
        )

    async def sees_holding(self, account: bytes, asset: bytes) -> bool:
        """Return whether this session can see a holding. Unlike ``may_read``, this asks the node if in doubt."""
        if self.may_read(account, asset):
            return True
        if asset not in self._is_readable:
            try:
                await self.client.holders(asset, limit=1)
                self._is_readable[asset] = True
            except RequestFailed as error:
                if error.code != "not_entitled":
                    raise
                self._is_readable[asset] = False
        return self._is_readable[asset] or await self.sees_trades(account, asset)

    async def sees_trades(self, account: bytes, asset: bytes) -> bool:
        """Return whether this session can see all of an account's trades in an asset.

        Only then is a trade that it does not find known to be absent.
        """
        if account in self.absent or asset in self.absent or self.may_read(account, asset):
            return True
        if account not in self._is_readable:
            try:  # Unlike a list of trades, this view refuses a reader who is not entitled.
                await self.client.posted_drafts(account, after=b"\xff" * 32)
                self._is_readable[account] = True
            except RequestFailed as error:
                if error.code != "not_entitled":
                    raise
                self._is_readable[account] = False
        return self._is_readable[account]

    async def holdings(self, accounts: Collection[bytes]) -> dict[Position, tuple[int, int]]:
        """Return the free and the other units of all readable holdings of these accounts.

        The other units are encumbered, or are the net cash that settled trades have booked to an open netting cycle.
        """
        found: dict[Position, tuple[int, int]] = {}
        remaining, errors = iter([each for each in accounts if each not in self.absent]), list[P2PLedgerError]()

        async def read_remaining() -> None:
            while not errors and (account := next(remaining, None)):
                try:
                    lines = (await self.client.holdings(account)).lines
                    found.update({(account, line.asset): (line.free, line.locked) for line in lines})
                except P2PLedgerError as error:
                    errors.extend([error] if error.code != "not_entitled" else [])

        async with trio.open_nursery() as nursery:
            for _ in range(min(len(accounts), _READS_IN_FLIGHT if self.reads_all else 1)):  # A guest may send few.
                nursery.start_soon(read_remaining)
        if errors:
            raise errors[0]
        for net in await self._booked_cash():
            if net.account in accounts:
                free, other = found.get((net.account, net.asset), (0, 0))
                found[net.account, net.asset] = free, other + net.net
        return found

    async def _booked_cash(self) -> list[NetLine]:
        lines: list[NetLine] = []
        for name in self._cash_markets:
            after = b""
            while (page := (await self.client.cycle_nets(name, after=after)).statement).cycle.phase == "open":
                lines += page.lines
                if not (after := page.next):
                    break
        return lines


async def fetch_draft_accounts(client: Client) -> set[bytes]:
    """Return the accounts that have posted one of the ledger's drafts, or are asked to sign one."""
    rows = await rows_of_kind(client, AccountDraft.table, AccountDraft.prefix())
    return {key[1:33] for key in rows}


def _or_remedy(suggestion: str, remedy: str) -> str:
    """Return the suggestion for a typing error, or else also say how to make the missing record."""
    return suggestion if suggestion.startswith("Did you mean") else f"{remedy}. {suggestion}".strip(". ")


def description_key(asset: bytes) -> bytes:
    """Return the entry of ``Market.absent`` for an asset's description."""
    return asset + b"description"


def require_same(column: str, given: object, present: object) -> None:
    if given != present:
        raise BadCell(
            column, f"it is {given}, but the ledger has {present or 'none'}. An import never changes existing entries"
        )


def units(column: str, number: str, asset: AssetLine) -> int:
    """Convert a decimal text to the asset's smallest units. Nothing is rounded."""
    whole, _, fraction = number.partition(".")
    if whole.startswith("-"):
        raise BadCell(column, f"{number} is negative")
    if len(fraction) > asset.decimals:
        how = ". A mapping can set round_amounts = true" * (column == "amount")
        raise BadCell(
            column, f"{number[:60]} has more decimals than the {asset.decimals} of {asset_text(asset.asset)}{how}"
        )
    if (count := int(whole + fraction.ljust(asset.decimals, "0"))) > U64_MAX:
        raise BadCell(column, f"{number} is too large for the ledger's 64-bit amounts")
    return count


def _key_names_among(keys: Collection[str], names: Iterable[str]) -> list[str]:
    """Return the names of the keys that are named after these parties, in the order of their files."""
    spellings = {match_known_name(name, keys) for name in names}
    return sorted(filter(keys.__contains__, spellings), key=lambda name: f"{name}.json")


def _unshadowed_accounts(names: Names) -> dict[str, bytes]:
    """Return the parties by name, except those named after another account."""
    return {name: account for name, account in names.accounts.items() if names.find_account(name) == account}


class PartialMarket(Market):
    """It knows only the founders, the parties of local keys, and those that are looked up."""

    def __init__(self, remote: RemoteNetwork, client: Client) -> None:
        super().__init__(remote, client)
        self._looked_up: set[str | bytes] = set()
        self._similar = PartyCache(client.genesis)

    @property
    def names(self) -> Names:
        return self._names

    async def _load_parties(self) -> None:
        await self.look_up([member.account for member in self.client.genesis.members])

    async def look_up(self, keys: Iterable[str | bytes], leis: Iterable[str] = ()) -> None:
        keys = [key for key in keys if key and key not in self.parties]
        self.parties |= await fetch_parties(self.client, keys, leis)
        self._looked_up.update(keys)
        if not keys:
            return
        new, old = await fetch_names(self.client, (), keys), self._names
        self._names = replace(new, accounts={**new.accounts, **old.accounts}, imitated={*new.imitated, *old.imitated})
        self._accounts = NameTable(_unshadowed_accounts(new) | self._accounts)

    async def account(self, column: str, name: str) -> bytes:
        if not (name in self._accounts or name in self.bad_names or name in self._looked_up):
            await self.look_up([name])
        return await super().account(column, name)

    async def _similar_names(self, name: str) -> Iterable[str]:
        await self._similar.look_up_similar(self.client, [name])
        return self._similar.accounts | self._accounts
