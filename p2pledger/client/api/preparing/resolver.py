"""Resolves the names and keys that one call needs, without reading the whole directory.

    what                              is read                 because
    a founder's name                  never                   the genesis fixes it
    the digits of an existing account once                    they mean that account, whatever a party calls itself
    any other party's name            by every call           the party may be renamed, and another may take its name
    the decimals of assets            once, and after errors  they never change
    the keys of an account            by every call           a refused transaction settles if its keys return

A call reads its names, keys and fee in one request. For that it guesses its signers by what their names last meant.
Concurrent calls, and the items of a bulk call, share these reads (``calls.py``).

``party_cache.py`` has the lookups. Everything is forgotten when a session ends or a snapshot is restored.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import field, replace
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.names import all_decimals, fetch_accounts_named
from p2pledger.client.api.preparing.party_cache import DisplayNames, PartyCache
from p2pledger.client.api.preparing.prefixes import is_full_id, is_prefix
from p2pledger.client.api.preparing.references import TYPED_ARGUMENTS, names_with_accounts
from p2pledger.client.api.preparing.sub_accounts import find_all_sub_accounts
from p2pledger.client.api.reading.shared_reads import ReadRequest
from p2pledger.client.api.sending.signing import local_signing_keys
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.staleness import accept_stale, allow_stale
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.key_rings import KeyRing, RingBackedKeys, by_public_key, public_keys_by_name
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.notation.quoting import possible_names
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.queries import PartyAnswer

_MAX_CACHED: Final = 65_536
_MANY_NAMES: Final = 512
"""More possible names than this get a thorough lookup, which may read a small directory instead."""
_NO_KEYS: Final[Mapping[bytes, list[Keypair]]] = {}
_STALE_PAUSE_S: Final = 0.25
_CODES_NEEDING_NODES: Final = ("unknown_account", "unknown_node", "bad_field")
"""Errors that the names of nodes may resolve."""


class _NeedsLookup(Exception):
    """Raised when the text in ``args`` must be looked up before it can be resolved."""


class _NeedsMore(Exception):
    """Raised if the lookups so far cannot resolve a text. A thorough lookup follows."""


@dataclass(frozen=True, slots=True)
class PartialNames(Names):
    """A partial name resolver.

    It resolves the texts in ``fixed`` and ``asked`` as the whole directory of parties would, and raises for any other
    text.
    """

    fixed: Mapping[str, bytes] = field(kw_only=True)
    """The founders' accounts by name, except for names that look like an identifier or a node."""
    asked: Collection[str] = field(default=(), kw_only=True)
    unknown: set[str] | None = field(default=None, kw_only=True)
    """After a thorough lookup, which includes nodes and members' first names: the texts that have named nobody."""

    def find_account(self, text: str) -> bytes | None:
        if text in self.fixed:
            return self.fixed[text]
        if text not in self.asked:
            raise _NeedsLookup(text)
        if (account := Names.find_account(self, text)) is None:
            if self.unknown is None:
                raise _NeedsMore
            self.unknown.add(text)
        return account

    def names_within(self, text: str) -> Iterable[str]:
        if missing := possible_names(text).difference(self.asked, self.fixed):
            if len(missing) > _MANY_NAMES and self.unknown is None:
                raise _NeedsMore
            raise _NeedsLookup(*missing)
        return self.accounts


class Resolver:
    """Resolves and caches the names and keys for one ``Ledger``."""

    def __init__(
        self,
        client: Client,
        keypairs: Iterable[Keypair],
        key_files: Callable[[], Mapping[str, Keypair]],
    ) -> None:
        self._client, self._key_files = client, key_files
        given = by_public_key(keypairs)
        self.loaded_keypairs: dict[bytes, Keypair] = given if isinstance(given, dict) else {}
        self._keypairs = given if isinstance(given, dict) else RingBackedKeys(self.loaded_keypairs, given)
        self.all_names: Names | None = None
        """The whole directory, if it was read and no lookup has contradicted it since."""
        self.all_names_height = 0
        """A lower bound for the height at which ``all_names`` was read."""
        self._founders = {member.name: member.account for member in client.genesis.members}
        self._founder_accounts = frozenset(self._founders.values())
        self._base_names: PartialNames | None = None
        self._displayed = PartyCache(client.genesis)
        """The parties that results have shown. It never resolves a name."""
        self._displayed_height = 0
        self._load_lock = trio.Lock()
        self._existing_accounts: set[bytes] = set()
        self._last_resolved: dict[str, bytes] = {}
        """The account that each name last resolved to. Used only to guess which keys to read ahead."""
        self.understood_rules = client.genesis.rules
        """A rules version whose operations the node is known to read."""
        self._cache_generation = client.times_restored, client.times_lost

    @property
    def keypairs(self) -> Mapping[bytes, Keypair]:
        """The local keys, and the successors of rotated ones, by public key."""
        for old, new in self._client.key_replacements.successors.items():
            if old in self._keypairs:
                self.loaded_keypairs.setdefault(new.public_key, new)
        return self._keypairs

    def read_key_files(self) -> Mapping[str, bytes]:
        """Add the keys in the key files to ``keypairs``, and return their public keys by name."""
        files = self._key_files()
        self.add_keys(files)
        return public_keys_by_name(files)

    def add_keys(self, files: Mapping[str, Keypair]) -> None:
        """Add keys to ``keypairs``. A known key stays, since it may have been unlocked."""
        if isinstance(files, KeyRing):
            self._keypairs = RingBackedKeys(self.loaded_keypairs, by_public_key(files.values()))
        else:
            for keypair in files.values():
                self.loaded_keypairs.setdefault(keypair.public_key, keypair)

    def drop_outdated(self) -> None:
        """Forget everything if a session has ended or a snapshot was restored, and a directory below a read barrier."""
        barrier = min(self._client.barrier_height, self._client.seen_height)  # A restore lowers it.
        if self._displayed_height < barrier:
            self.forget_displayed()
        if self.all_names_height < barrier:
            self.all_names = None
        if self._cache_generation != (since := (self._client.times_restored, self._client.times_lost)):
            self._cache_generation, self._base_names, self.all_names, self._existing_accounts = since, None, None, set()
            self.understood_rules = self._client.genesis.rules
            self.forget_displayed()

    def forget_displayed(self) -> None:
        """Make later results show the parties' current names."""
        self._displayed, self._displayed_height = PartyCache(self._client.genesis), self._client.seen_height
        self.all_names = None

    async def with_display(self, present: Names) -> Names:
        """Return a resolver that parses like ``present``, which ``run`` has given, and can display any account."""
        return await self.display_names(present) if isinstance(present, PartialNames) else present

    async def display_names(self, present: Names | None = None, *, fresh: bool = False) -> DisplayNames:
        """Return a resolver for ``run_with_display``. Unless ``fresh``, it may show a party's earlier name."""
        self.drop_outdated()
        if fresh or self._displayed.size > _MAX_CACHED:
            self.forget_displayed()
        cache, base = self._displayed, present or await (self.load() if fresh else self._ensure_loaded())
        await cache.load_nodes(self._client)
        return DisplayNames(
            cache.accounts,
            base.decimals,
            nodes=cache.nodes,
            keys=base.keys,
            imitated=cache.imitated,
            cache=cache,
            present=present,
        )

    def predict_key_queries(self, texts: Iterable[str]) -> list[ReadRequest]:
        """Return the reads that ``keys`` will probably make for the accounts that these texts name."""
        return [("party", (account,)) for account in map(self.guess_account, texts) if account]

    def guess_account(self, text: str) -> bytes | None:
        return self._founders.get(text) or self._last_resolved.get(text)

    async def look_up(self, texts: Iterable[str]) -> PartialNames:
        """Return names with which several calls can start ``run``. They may be stale, if the caller allows that.

        Nodes and sub-accounts are left to each call, since their lookups could change what another call's text means.
        """
        self.drop_outdated()
        names = self._base_names or await self._ensure_loaded()
        wanted = [x for x in texts if x not in names.fixed and x.isprintable() and not (_is_node(x) or "/" in x)]
        with suppress(_NeedsMore):
            return await self._look_up_names(names, wanted, to_sign=False) if wanted else names
        return names

    async def find_keys(self, accounts: Collection[bytes]) -> dict[bytes, list[Keypair]]:
        """Return the local keys that sign for each account, except where ``keys`` would raise an error."""
        found = {}
        for account, reply in (await self._fetch_parties([*accounts])).items():
            if isinstance(reply, PartyAnswer):
                with suppress(InvalidInput):
                    found[account] = local_signing_keys(reply, self.keypairs, "")
        return found

    async def run[T](
        self,
        work: Callable[[Names], Awaitable[T]],
        texts: Iterable[str] = (),
        *,
        to_sign: bool = False,
        known: PartialNames | None = None,
    ) -> T:
        """Run ``work`` with the names that it needs. It may be run more than once. ``texts`` are looked up in advance.

        With ``to_sign`` it waits for a current node rather than take a party's name from a stale one. ``known`` is
        the result of a ``look_up`` at a current node, which began after this call.
        """
        if known is None:
            self.drop_outdated()
        base, wanted = known or self._base_names, set(texts)
        is_fresh = base is None
        names = base or await self._ensure_loaded()
        is_thorough, mistyped = False, set[str]()
        while True:
            try:
                missing = [text for text in wanted if text not in names.fixed and text not in names.asked]
                if is_thorough:
                    with allow_stale() if to_sign else nullcontext(()) as marks:
                        names = await self._look_up_thoroughly(names, wanted, mistyped)
                    if marks:  # Stale names may explain an error, but never resolve a name.
                        accept_stale(marks[-1])
                        await work(names)
                        await trio.sleep(_STALE_PAUSE_S)
                        continue
                elif missing:
                    names = await self._look_up_names(names, missing, to_sign)
                return await work(names)
            except _NeedsLookup as lacking:
                wanted.update(lacking.args)
            except _NeedsMore:
                is_thorough = True
            except InvalidInput as error:
                if names.unknown and not names.unknown <= mistyped:  # The next error suggests the nearest name.
                    mistyped |= names.unknown
                    names, is_fresh = await self.load(), True
                elif not is_fresh:  # An asset or a key file may be new.
                    names, is_fresh = await self.load(), True
                elif error.code in _CODES_NEEDING_NODES and not is_thorough:
                    is_thorough = True
                else:
                    raise

    async def _ensure_loaded(self) -> PartialNames:
        async with self._load_lock:  # One read serves all the calls that wait for it.
            return self._base_names or await self.load()

    async def load(self) -> PartialNames:
        """Reload the key files and the assets' decimals, and return a resolver for the names that need no lookup."""
        keys, decimals = self.read_key_files(), await all_decimals(self._client)
        founders = self._founders
        fixed = {name: account for name, account in founders.items() if not (_is_node(name) or _is_digits(name))}
        self._base_names = PartialNames(founders, decimals, keys=keys, fixed=fixed)
        if self.all_names is not None:
            self.all_names = replace(self.all_names, decimals=decimals, keys=keys)
        return self._base_names

    async def _look_up_names(self, names: PartialNames, texts: Sequence[str], to_sign: bool) -> PartialNames:
        if any(map(_is_node, texts)):
            raise _NeedsMore
        digits = {text: bytes.fromhex(text.strip()) for text in texts if is_full_id(text.strip())}
        existing = self._existing_accounts.intersection(digits.values())
        if unknown := [account for account in digits.values() if account not in existing]:
            replies = await self._fetch_parties(unknown)
            existing.update(account for account, reply in replies.items() if isinstance(reply, PartyAnswer))
        spelled = [text for text in texts if digits.get(text) not in existing]
        found = await (self._fetch_current_accounts if to_sign else self._fetch_accounts)(spelled)
        accounts = {**found, **names.accounts}
        if len(self._last_resolved) > _MAX_CACHED:
            self._last_resolved = {}
        self._last_resolved |= digits | found
        if self.all_names and any(self.all_names.accounts.get(name) != accounts[name] for name in found):
            self.all_names = None
        shown = self._displayed
        if any(shown.name_of(account) != name and not shown.lacks(account) for name, account in found.items()):
            self.forget_displayed()
        if paths := [text for text in spelled if text.count("/") == 1]:
            by_path = await find_all_sub_accounts(self._client, paths)
            sub_accounts = {text.strip().lower(): each for text, each in by_path.items()}
            names = replace(names, prefixes={**names.prefixes, **sub_accounts})
        return replace(names, accounts=accounts, imitated={*names.imitated, *existing}, asked={*names.asked, *texts})

    async def _look_up_thoroughly(self, names: PartialNames, texts: set[str], mistyped: set[str]) -> PartialNames:
        cache = PartyCache(self._client.genesis)
        await cache.load_nodes(self._client)
        await cache.look_up_many(self._client, texts)
        if mistyped:
            await cache.look_up_similar(self._client, mistyped)
            typed = await names_with_accounts(self._client, cache.to_names({}), TYPED_ARGUMENTS.get())
            names = replace(names, prefixes={**names.prefixes, **typed.prefixes})
        accounts = cache.to_names({}).accounts
        return replace(
            names, accounts=accounts, nodes=cache.nodes, imitated=cache.imitated, asked={*texts}, unknown=set()
        )

    async def _fetch_current_accounts(self, texts: Sequence[str]) -> dict[str, bytes]:
        """Like ``_fetch_accounts``, but wait until a current node answers."""
        while True:
            with allow_stale() as marks:
                found = await self._fetch_accounts(texts)
            if not (marks and found):
                return found
            await trio.sleep(_STALE_PAUSE_S)

    async def _fetch_accounts(self, texts: Sequence[str]) -> dict[str, bytes]:
        """Return the accounts of the parties whose names look like these texts, by their exact names."""
        try:
            return await fetch_accounts_named(self._client, texts)
        except RequestFailed:
            raise _NeedsMore from None

    async def _fetch_parties(self, accounts: Sequence[bytes]) -> dict[bytes, PartyAnswer | RequestFailed]:
        replies = await self._client.read_shared(PartyAnswer, [("party", (account,)) for account in accounts])
        if len(self._existing_accounts) > _MAX_CACHED:
            self._existing_accounts = set()
        found = dict(zip(accounts, replies, strict=True))
        self._existing_accounts.update(account for account, reply in found.items() if isinstance(reply, PartyAnswer))
        return found

    async def names_of(self, accounts: Sequence[bytes]) -> Names:
        """Return a resolver that can display these accounts."""
        founders = self._founders
        parties = await self._fetch_parties([account for account in accounts if account not in self._founder_accounts])
        found = {each.name: key for key, each in parties.items() if isinstance(each, PartyAnswer) and each.name}
        return Names({**found, **founders}, self._base_names.decimals if self._base_names else {})

    async def keys(
        self, accounts: Sequence[bytes], names: Names, known: Mapping[bytes, list[Keypair]] = _NO_KEYS
    ) -> list[Keypair]:
        """Return the local keys that sign for these accounts. Raises InvalidInput ``no_key`` or ``suspended``.

        ``known`` is the result of a ``find_keys`` that began after this call.
        """
        found = {account: known.get(account, ()) for account in accounts}
        if not all(found.values()):
            for account, reply in (await self._fetch_parties([each for each in found if not found[each]])).items():
                if isinstance(reply, RequestFailed):
                    raise reply
                found[account] = local_signing_keys(
                    reply, self.keypairs, names.name_of(account) or reply.name or account.hex()
                )
        return list({keypair.public_key: keypair for held in found.values() for keypair in held}.values())


def _is_digits(text: str) -> bool:
    return is_prefix(text.strip()) or is_full_id(text.strip())


def _is_node(text: str) -> bool:
    return text.strip().startswith("node ")
