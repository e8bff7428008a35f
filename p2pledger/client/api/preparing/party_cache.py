"""Looks up single parties, by name or by account, with the results that the whole directory would give.

Names are found in the table of look-alikes, and accounts in the table of parties. Both tables are public on a closed
network too, and nodes of all releases serve their rows. A guest can look up single rows, but its directory has only the
members and itself, so its cache is never complete.

A page of parties costs little more than a lookup. So a caller that needs many parties reads all instead, but only if
the ledger has few for each one that it needs (``PARTIES_PER_NAME``, ``PARTIES_PER_LOOKUP``).

Code that displays accounts is synchronous, and only it knows which accounts it shows. ``DisplayNames`` records
the accounts that it lacks, and ``run_with_display`` looks them up together and runs that code again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import field, replace
from typing import TYPE_CHECKING, Final

from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.names import (
    LEI_KIND,
    accounts_shadowed_by_names,
    all_decimals,
    fetch_accounts_named,
    fetch_node_names,
    fetch_rows,
)
from p2pledger.client.api.preparing.prefixes import is_full_id
from p2pledger.client.api.preparing.references import names_with_accounts
from p2pledger.client.api.reading.paging import estimate_row_count, fetch_all_pages
from p2pledger.client.api.reading.party_names import PARTIES_TABLE, decode_party_name
from p2pledger.engine.rpc.connection import ConnectionLost, RequestFailed, TimedOut
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.codec import Fields, decode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.names import MAX_PARTY_NAME_BYTES, genesis_account_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema.schemas import reader_of

if TYPE_CHECKING:
    from p2pledger.primitives.responses.directory import DirectoryLine

_FEW_PARTIES: Final = 64
"""Fewer parties than this fit one small response."""
PARTIES_PER_NAME: Final = 10
"""The parties that may be downloaded in place of one name in a batch of lookups."""
PARTIES_PER_LOOKUP: Final = 250
"""The parties that may be downloaded in place of a lookup with its own round trips."""
_UNLISTED: Final = 2**256
"""The number of parties that a guest assumes, so that it always prefers lookups."""
_MIN_PASSES: Final = 8
"""The passes of ``run_with_display`` before it considers a download."""


class PartyCache:
    """The parties that have been looked up. A founder's name in the genesis always means that founder."""

    def __init__(self, genesis: Genesis) -> None:
        self.founders = {member.name: member.account for member in genesis.members}
        self.accounts = dict(self.founders)
        self.first_names = {account: name for name, account in self.founders.items()}
        self.nodes: dict[bytes, str] = {}
        self.imitated: set[bytes] = set()
        self.is_complete = False
        self._party_count: int | None = None
        self._current_names: dict[bytes, str] = {}
        self._asked: set[str | bytes] = set()

    @property
    def size(self) -> int:
        return len(self._asked)

    def lacks(self, key: str | bytes) -> bool:
        """Return whether a name, an account or the first bytes of an account must be looked up."""
        return bool(key) and not (
            self.is_complete or key in self._asked or key in self.founders or key in self._current_names
        )

    def name_of(self, account: bytes) -> str | None:
        return self._current_names.get(account) or self.first_names.get(account)

    def first_name_of(self, account: bytes) -> str | None:
        """Like ``name_of``, but a renamed founder has its name in the genesis."""
        return self.first_names.get(account) or self._current_names.get(account)

    def to_names(self, decimals: dict[bytes, int]) -> Names:
        accounts = {name: account for account, name in self._current_names.items()} | self.founders
        return Names(accounts, decimals, nodes=self.nodes, imitated=self.imitated)

    async def look_up(self, client: Client, keys: Iterable[str | bytes]) -> None:
        """Read the parties with these names, accounts or first bytes of accounts, unless they are known."""
        if not (wanted := set(filter(self.lacks, keys))):
            return
        texts = [key for key in wanted if isinstance(key, str)]
        # A member that a vote admitted is still found by its first name.
        wanted.update(genesis_account_id(text.strip()) for text in texts if text.strip().isprintable())
        try:
            found = await fetch_accounts_named(client, texts)
            rows = await fetch_rows(client, PARTIES_TABLE, [key for key in wanted if isinstance(key, bytes)])
        except RequestFailed:
            await self.load_all(client)
            return
        await self._add(client, found | {decode_party_name(row): account for account, row in rows.items()})
        self._asked |= wanted

    async def look_up_many(self, client: Client, keys: Collection[str | bytes]) -> None:
        """Like ``look_up``, but read all parties if that is cheaper. The cache then misses those registered later."""
        if len(keys) > _FEW_PARTIES:
            await self.load_if_few(client, PARTIES_PER_NAME * len(keys))
        await self.look_up(client, keys)

    async def look_up_similar(self, client: Client, texts: Iterable[str]) -> None:
        """Read the parties that errors can suggest for these unknown names."""
        from p2pledger.primitives.responses.directory import Directory

        for text in texts:
            await self.load_if_few(client)
            if self.is_complete:
                return
            name = text.encode(errors="replace")[:MAX_PARTY_NAME_BYTES].decode(errors="ignore")
            with suppress(RequestFailed):  # A failed suggestion must not hide the error.
                lines = (await client.view(Directory, "nearest_party", name)).statement.lines
                await self._add(client, {line.name: line.account for line in lines if line.name})

    async def load_if_few(self, client: Client, limit: int = 0) -> None:
        """Read all parties if one small response holds them, or if there are at most about ``limit``."""
        if self._party_count is None and not self.is_complete:
            if (lines := await _fetch_first_parties(client)) is None:
                self._party_count = _UNLISTED
                return
            await self._add(client, {decode_party_name(row): account for account, row in lines})
            self._party_count = _extrapolate_count(lines)
            self.is_complete = len(lines) < _FEW_PARTIES
        if (self._party_count or 0) <= limit:
            await self.load_all(client)

    async def load_all(self, client: Client) -> None:
        if not self.is_complete:
            await self._add(client, await fetch_accounts_by_name(client))
            self.is_complete = self._party_count != _UNLISTED

    async def load_nodes(self, client: Client) -> None:
        if not self.nodes:
            self.nodes.update(await fetch_node_names(client))

    async def _add(self, client: Client, found: dict[str, bytes]) -> None:
        self.imitated |= await accounts_shadowed_by_names(client, [*found, *self.founders])
        for name, account in found.items():
            if self.founders.get(name, account) == account:
                self.accounts[name], self._current_names[account] = account, name


@dataclass(frozen=True, slots=True)
class DisplayNames(Names):
    """Displays accounts from a cache, and records those that it lacks. It parses names with ``present``, if given."""

    cache: PartyCache = field(kw_only=True, repr=False, compare=False)
    missed: set[bytes] = field(default_factory=set, kw_only=True, repr=False, compare=False)
    present: Names | None = field(default=None, kw_only=True, repr=False, compare=False)

    def find_account(self, text: str) -> bytes | None:
        if self.present is None:
            return Names.find_account(self, text)
        return replace(self.present, prefixes=self.prefixes).find_account(text)

    def names_within(self, text: str) -> Iterable[str]:
        return self.accounts if self.present is None else self.present.names_within(text)

    def similar_names(self, text: str) -> list[str]:
        return list(self.accounts) if self.present is None else self.present.similar_names(text)

    def party_name(self, account: bytes) -> str | None:
        if self.cache.lacks(account):
            self.missed.add(account)
        return self.cache.name_of(account)

    def parties_at(self, prefix: bytes) -> list[bytes]:
        if self.cache.lacks(prefix):
            self.missed.add(prefix)
        return Names.parties_at(self, prefix)


async def run_with_display[T](client: Client, names: Names, work: Callable[[], Awaitable[T]]) -> T:
    """Repeat ``work``, which must only read, until ``names`` has every account that its result or error displays."""
    if not isinstance(names, DisplayNames):
        return await work()
    passes = 0
    while True:
        names.missed.clear()
        try:
            result = await work()
            if not names.missed:
                return result
        except P2PLedgerError as error:
            if not names.missed or isinstance(error, ConnectionLost | TimedOut):
                raise
        await names.cache.look_up(client, names.missed)
        passes += 1
        if passes >= _MIN_PASSES:  # Each read shows other parties. The limit doubles, so that the loop ends.
            await names.cache.load_if_few(client, PARTIES_PER_NAME * 2**passes)


async def fetch_names(client: Client, required: Sequence[str] = (), optional: Iterable[str | bytes] = ()) -> Names:
    """Return a resolver for these names and accounts, and for all founders, nodes and assets.

    If a ``required`` name is unknown, it has similar ones, so that the caller's error can suggest one.
    """
    cache, decimals = PartyCache(client.genesis), await all_decimals(client)
    await cache.load_nodes(client)
    await cache.look_up_many(client, [*required, *optional])
    names = await names_with_accounts(client, cache.to_names(decimals), required)
    unknown = [x for x in required if x and not (names.prefixes.get(x.strip().lower()) or names.find_account(x))]
    if not unknown:
        return names
    await cache.look_up_similar(client, unknown)
    return replace(cache.to_names(decimals), prefixes=names.prefixes)


async def estimate_party_count(client: Client) -> int:
    lines = await _fetch_first_parties(client)
    return _UNLISTED if lines is None else _extrapolate_count(lines)


async def _fetch_first_parties(client: Client) -> Sequence[tuple[bytes, bytes]] | None:
    """Return the first rows of the table of parties; None for a guest."""
    try:
        return (await client.rows(PARTIES_TABLE, limit=_FEW_PARTIES)).lines
    except RequestFailed as error:
        if error.code != "not_entitled":
            raise
        return None


def _extrapolate_count(first_rows: Sequence[tuple[bytes, bytes]]) -> int:
    """Estimate the number of parties from the first few."""
    if len(first_rows) < _FEW_PARTIES:
        return len(first_rows)
    return estimate_row_count(len(first_rows), first_rows[-1][0])


async def fetch_accounts_by_name(client: Client) -> dict[str, bytes]:
    """Return the accounts of all parties by name. Of two with the same name, the first counts."""
    accounts: dict[str, bytes] = {}
    for line in (await fetch_all_pages(client.directory)).statement.lines:
        if line.name:
            accounts.setdefault(line.name, line.account)
    return accounts


async def fetch_parties(
    client: Client, keys: Sequence[str | bytes], leis: Iterable[str] = ()
) -> dict[bytes, DirectoryLine]:
    """Return the parties with these accounts, and those whose names or LEIs look like these."""
    from p2pledger.primitives.responses.directory import DirectoryLine

    texts = [key.strip() for key in keys if isinstance(key, str)]
    accounts = {key for key in keys if isinstance(key, bytes)}
    accounts.update(bytes.fromhex(x) if is_full_id(x) else genesis_account_id(x) for x in texts if x.isprintable())
    accounts.update((await fetch_accounts_named(client, texts)).values())
    accounts.update((await fetch_accounts_named(client, [*filter(None, leis)], LEI_KIND)).values())
    found = {}
    for account, row in (await fetch_rows(client, PARTIES_TABLE, sorted(accounts))).items():
        values = decode(row, limit_bytes=len(row), what="party")
        line = (account, *values[1:5], account) if type(values) is tuple else values
        found[account] = reader_of(DirectoryLine)(Fields(line, what="party", count=6))
    return found
