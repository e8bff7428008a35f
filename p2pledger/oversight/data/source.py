"""Selects the part of the ledger that an export or a query reads, and applies its reader's permissions.

Each row, including its names, reflects the state at its own height. So a written file never goes stale.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset, Table
from p2pledger.market.conditions.parties import Owner, accounts_of, sub_accounts_in, sub_accounts_of
from p2pledger.market.index.past import Past
from p2pledger.market.index.reader import IndexReader, PastState
from p2pledger.market.reading.readers import Reader
from p2pledger.oversight.reports.selection import MAX_ACCOUNTS
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.codec import Value, decode_trusted
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.storage import Pruned

_PAGE: Final = 2_000
_REMEMBERED: Final = 4_096
_MAX_ACCOUNTS: Final = 131_072
"""The number of accounts whose owners and names are kept, at about 400 bytes each."""
type _Versions[T] = Sequence[tuple[int, T | None]]
"""A value from each height on, the newest first."""


def pages[T](items: Iterable[T], size: int = _PAGE) -> Iterator[list[T]]:
    """Yield the items in pages of a fixed size."""
    rest = iter(items)
    while page := list(islice(rest, size)):
        yield page


@dataclass(frozen=True, slots=True)
class Selection:
    """The blocks from ``first`` to ``last``, and the state after ``last``.

    ``asset`` and ``party`` filter the rows; ``party`` may be a single account. ``key`` and ``reader`` are the public
    key and name of the reading member. Without them the node's operator reads everything.

    A broker's rows include those of its customers' sub-accounts. ``has_customers`` is false only for checking an export
    that was stored without them.
    """

    first: int
    last: int
    asset: bytes = b""
    party: bytes = b""
    key: bytes = b""
    reader: str = ""
    has_customers: bool = True


class Source:
    """The data source of an export or a query: a node's index, limited to a ``Selection``."""

    def __init__(self, past: Past, selection: Selection) -> None:
        if past.index.block_at(selection.last) is None:
            if selection.last < (base := past.index.base):
                raise Pruned(f"the history up to height {base}", base + 1)
            what, hint = f"the index has no height {selection.last}", "It is being rebuilt; try again later"
            raise InvalidInput(what, hint=hint, code="index_behind")
        self.past, self.index, self.selection = past, past.index, selection
        self.state = past.index.at(selection.last)
        self.books = Books(self.state)
        scope = past.reader(selection.key, selection.reader) if selection.key else None
        self.reader = scope
        """The reading member; None for the node's operator. Only tables with ``names_customers`` may use it."""
        self.scope = None if scope is None or scope.reads_all else scope
        """The reader's rights; None if they are unlimited."""
        self.is_whole = not (selection.asset or selection.party or self.scope)
        self._own = {selection.party, *accounts_of(self.books, selection.party)} if selection.party else set()
        at_brokers = sub_accounts_of(self.books, selection.party) if selection.party else ()
        self._sub_accounts = {each for each in at_brokers if scope is None or scope.looks_through(each)}
        self.accounts = self._own | self._sub_accounts
        """The accounts of the selected party after the last block, and those of its customers."""
        if selection.has_customers:
            self.accounts.update(self.customers_accounts(selection.last))
        self.instructions: Sequence[bytes] | None = None
        """The instructions to which the open trades are limited, in order; None for all."""
        self._owners = Owners(past.index, self.scope)
        self._owners.fetch(self.accounts)
        self.time_at = lru_cache(_REMEMBERED)(past.index.time_at)
        self.asset = lru_cache(_REMEMBERED)(self._asset)

    def between(self, first: int, last: int) -> Source:
        """Return the source of a part of the selected blocks, with the same rights and the party's same accounts."""
        part = copy(self)
        part.selection, part.state = replace(self.selection, first=first, last=last), self.index.at(last)
        part.books = Books(part.state)
        return part

    def among(self, instructions: Sequence[bytes]) -> Source:
        """Return this source with only the open trades of these sorted instructions, which are whole families."""
        part = copy(self)
        part.instructions = instructions
        return part

    def customers_accounts(self, height: int) -> Iterator[bytes]:
        """Yield the sub-accounts that the selected party keeps for its customers after a block."""
        books = Books(self.index.at(height))
        return (account for omnibus in self._own for _, account in sub_accounts_in(books, omnibus))

    def entries(self, *, explained: bool = False) -> Iterator[tuple[int, bytes, Sequence[Value]]]:
        """Yield (height, account, entries) of the selected blocks, for the party's accounts or else for all."""
        first, last, accounts = self.selection.first, self.selection.last, self.accounts
        if 0 < len(accounts) <= MAX_ACCOUNTS:
            return self.index.entries_between(first, last, accounts, explained=explained)
        found = self.index.entries_between(first, last, None, explained=explained)
        return (each for each in found if each[1] in accounts) if accounts else found

    def owners(self, accounts: Iterable[bytes] = ()) -> Owners:
        """Return the owners of all accounts, having fetched those of these accounts in bulk."""
        self._owners.fetch(accounts)
        return self._owners

    @property
    def rights_height(self) -> int:
        """The height whose state decides the reading member's rights: the newest one when they were read."""
        assert self.reader is not None
        state = self.reader.books.state
        assert isinstance(state, PastState)
        return state.height

    @property
    def party_accounts(self) -> tuple[list[bytes], list[bytes]]:
        """The selected party's own accounts, and its sub-accounts. They decide which earlier rows are selected.

        Its customers' accounts do not, since each is the party's from its opening.
        """
        return sorted(self._own), sorted(self._sub_accounts)

    @property
    def heights(self) -> range:
        return range(self.selection.first, self.selection.last + 1)

    def block(self, height: int) -> Block:
        return Block.decode(self.past.finals.block(height)) if height else self.past.genesis.block

    def _asset(self, asset: bytes) -> tuple[str, int]:
        """Return an asset's name and decimals, which never change."""
        data = self.state.get(Table.ASSETS, asset)
        return asset_text(asset), 0 if data is None else Asset.decode(data).decimals

    def selects(self, height: int, assets: Iterable[bytes], accounts: Iterable[bytes]) -> bool:
        """Return whether the filters keep a row about these assets and accounts."""
        wanted, listed = self.selection, tuple(assets)
        if wanted.asset and wanted.asset not in listed:
            return False
        return not wanted.party or any(
            self.is_of_party(height, account) and self._knows_owner(account, listed) for account in accounts
        )

    def _knows_owner(self, account: bytes, assets: Iterable[bytes]) -> bool:
        if self.scope is None or account == self.selection.party:
            return True
        return any(self.scope.may_read(account, asset or None) for asset in (b"", *assets))

    def is_of_party(self, height: int, account: bytes) -> bool:
        """Return whether the account belonged to the selected party at a height. True if no party is selected."""
        party = self.selection.party
        if party in (b"", account) or account in self._sub_accounts:
            return True
        return account in self.accounts and self._owners.party(account, height) == party

    def shows(self, height: int, asset: bytes, *accounts: bytes) -> bool:
        """Return whether the filters keep a row about this asset and these accounts, and the reader may see it."""
        if self.is_whole:
            return True
        may_read = self.scope is None or self.scope.may_read_any(filter(None, accounts), asset or None)
        return may_read and self.selects(height, (asset,), accounts)


class Owners:
    """Knows the owners of accounts, and their names, at every height.

    Single lookups would take most of an export's time, so callers ``fetch`` the accounts of a page of rows first.
    """

    def __init__(self, index: IndexReader, scope: Reader | None) -> None:
        self._index, self._scope = index, scope
        self._accounts: dict[bytes, tuple[_Versions[bytes], _Versions[str]]] = {}
        """By account, the versions of its owner and of its name as a party."""

    def fetch(self, accounts: Iterable[bytes]) -> None:
        if len(self._accounts) > _MAX_ACCOUNTS:
            self._accounts = {}
        wanted = set(accounts).difference(self._accounts)
        owners = {
            account: tuple([(height, Owner.decode(data).owner if data else None) for height, data in versions[::-1]])
            for account, versions in (self._index.versions(Table.OWNERS, wanted) if wanted else {}).items()
        }
        names = {
            party: tuple([(height, _name_in(data) if data else None) for height, data in versions[::-1]])
            for party, versions in (self._index.versions(Table.PARTIES, wanted) if wanted else {}).items()
        }
        self._accounts |= {account: (owners.get(account, ()), names.get(account, ())) for account in wanted}
        if parties := {owner for versions in owners.values() for _, owner in versions if owner} - wanted:
            self.fetch(parties)

    def party(self, account: bytes, height: int) -> bytes:
        """Return the party that owned an account after the block at ``height``, or the account itself if none did."""
        for since, owner in (self._accounts.get(account) or self._fetch_one(account))[0]:
            if since <= height:
                return owner or account
        return account

    def name(self, account: bytes, height: int, asset: bytes | None = None) -> str | None:
        """Return the name of an account's party; None if it has none, or the reader may not know it."""
        owners, names = self._accounts.get(account) or self._fetch_one(account)
        if owners and (party := self.party(account, height)) != account:
            if self._scope and not self._scope.may_read(account, asset):
                return None
            _, names = self._accounts.get(party) or self._fetch_one(party)
        for since, name in names:
            if since <= height:
                return name
        return None

    def _fetch_one(self, account: bytes) -> tuple[_Versions[bytes], _Versions[str]]:
        while account not in self._accounts:  # Fetching its owner may have emptied a full table.
            self.fetch([account])
        return self._accounts[account]


def _name_in(party: bytes) -> str:
    """Return the name in a party's row. It is the first field, so no object is made."""
    name: str = decode_trusted(party, what="a party")[1]
    return name
