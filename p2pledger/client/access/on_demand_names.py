"""The names that commands use. A party is looked up when it is first parsed or displayed.

Commands parse and print outside their sessions, so each lookup blocks and opens a session of its own. ``prefetch``
saves these for the accounts of a response. Iterating over ``accounts`` reads all parties.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from copy import copy, deepcopy
from dataclasses import field, replace
from typing import Final

from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.names import all_decimals
from p2pledger.client.api.preparing.party_cache import PARTIES_PER_LOOKUP, PartyCache
from p2pledger.client.api.preparing.references import TYPED_ARGUMENTS, names_with_accounts
from p2pledger.client.api.reading.labels import identifiers_in
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.notation.quoting import possible_names
from p2pledger.primitives.notation.values import Names

type _BlockingQuery = Callable[[Callable[[Client], Awaitable[None]]], None]
_MANY_SESSIONS: Final = 32
"""After this many lookups, a command reads all parties instead if that is cheaper."""


class _Accounts(Mapping[str, bytes]):
    def __init__(self, cache: PartyCache, query: _BlockingQuery) -> None:
        self.cache, self._query = cache, query
        self._sessions, self._has_failed = 0, False

    def load(self, *keys: str | bytes) -> None:
        if any(map(self.cache.lacks, keys)):
            self._sessions += 1
            self._query(lambda client: self._look_up(client, keys))

    async def _look_up(self, client: Client, keys: tuple[str | bytes, ...]) -> None:
        if self._sessions > _MANY_SESSIONS:
            await self.cache.load_if_few(client, PARTIES_PER_LOOKUP * self._sessions)
        await self.cache.look_up_many(client, keys)

    def similar_names(self, text: str) -> list[str]:
        if not self.cache.is_complete:
            self._query(lambda client: self.cache.look_up_similar(client, [text]))
        return list(self.cache.accounts)

    def load_for_display(self, key: bytes) -> None:
        """Like ``load``, but a lost node must not hide an outcome. Accounts are then shown in hexadecimal."""
        try:
            if not self._has_failed:
                self.load(key)
        except P2PLedgerError:
            self._has_failed = True

    def _all(self) -> dict[str, bytes]:
        if not self.cache.is_complete:
            self._query(self.cache.load_all)
        return self.cache.accounts

    def __getitem__(self, name: str) -> bytes:
        self.load(name)
        return self.cache.accounts[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._all())

    def __len__(self) -> int:
        return len(self._all())

    def __bool__(self) -> bool:
        return True


@dataclass(frozen=True, slots=True)
class _OnDemandNames(Names):
    """It behaves like its base class once ``accounts`` has been replaced."""

    shows_first_names: bool = field(default=False, kw_only=True)

    def find_account(self, text: str) -> bytes | None:
        if isinstance(self.accounts, _Accounts):
            self.accounts.load(text)
            return replace(self, accounts=self.accounts.cache.accounts).find_account(text)
        return Names.find_account(self, text)

    def names_within(self, text: str) -> Iterable[str]:
        return load_parties(self, possible_names(text))

    def similar_names(self, text: str) -> list[str]:
        if not isinstance(self.accounts, _Accounts):
            return Names.similar_names(self, text)
        return self.accounts.similar_names(text)

    def with_party(self, name: str, account: bytes) -> Names:
        if not isinstance(self.accounts, _Accounts):
            return Names.with_party(self, name, account)
        self.accounts.load(name)
        accounts = copy(self.accounts)
        cache = accounts.cache = deepcopy(accounts.cache)
        cache.accounts.setdefault(name, account)
        return replace(self, accounts=accounts, imitated=cache.imitated)

    def party_name(self, account: bytes) -> str | None:
        if not isinstance(self.accounts, _Accounts):
            return Names.party_name(self, account)
        if self.shows_first_names and (name := self.accounts.cache.first_names.get(account)):
            return name
        self.accounts.load_for_display(account)
        return self.accounts.cache.name_of(account)

    def parties_at(self, prefix: bytes) -> list[bytes]:
        if not isinstance(self.accounts, _Accounts):
            return Names.parties_at(self, prefix)
        self.accounts.load_for_display(prefix)
        return Names(self.accounts.cache.accounts).parties_at(prefix)


async def fetch_on_demand_names(client: Client, query: _BlockingQuery) -> Names:
    """Return a resolver for all parties, nodes and assets. ``query`` runs its later lookups."""
    cache = PartyCache(client.genesis)
    await cache.load_if_few(client)
    await cache.load_nodes(client)
    decimals = await all_decimals(client)
    if cache.is_complete:
        names = cache.to_names(decimals)
    else:
        names = _OnDemandNames(_Accounts(cache, query), decimals, nodes=cache.nodes, imitated=cache.imitated)
    return await names_with_accounts(client, names, TYPED_ARGUMENTS.get())


def with_first_names(names: Names, founders: Mapping[str, bytes]) -> Names:
    """Return ``names``, showing a renamed founder by its name in the genesis."""
    if isinstance(names, _OnDemandNames):
        return replace(names, shows_first_names=True)
    return replace(names, accounts={**founders, **names.accounts})


def load_parties(names: Names, keys: Iterable[str | bytes]) -> Mapping[str, bytes]:
    """Look up these names and accounts in one session, and return all accounts that are known so far, by name."""
    if not isinstance(names.accounts, _Accounts):
        return names.accounts
    names.accounts.load(*keys)
    return names.accounts.cache.accounts


async def prefetch(client: Client, names: Names, response: object) -> None:
    """Look up everything in a response that may be an account."""
    if isinstance(names.accounts, _Accounts):
        await names.accounts.cache.look_up(client, (each for each in identifiers_in(response) if len(each) == 32))
