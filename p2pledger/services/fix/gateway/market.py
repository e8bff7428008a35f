"""Resolves the accounts, books, assets and calendars that a tenant's requests name."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from decimal import Decimal
from functools import partial
from math import inf
from typing import Final

import trio

from p2pledger.client.access.remote import TableReader, table_rows
from p2pledger.client.access.rotated_keys import follow_rotations
from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger_base import fetch_all_names
from p2pledger.client.api.preparing.names import all_decimals, fetch_node_names, rows_of_kind
from p2pledger.client.api.preparing.party_cache import PARTIES_PER_LOOKUP, PartyCache, estimate_party_count, fetch_names
from p2pledger.client.api.preparing.places import StatedPlace, fetch_venues, read_place
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.sending.business_rules import require_business_rules
from p2pledger.client.api.sending.signing import keys_for
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import ConnectionLost
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.market.conditions.calendars import NO_CALENDAR, CalendarRow
from p2pledger.market.conditions.membership import SuccessorRow
from p2pledger.market.reading.days import calendar_of
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.trading import MAX_SYMBOL_BYTES
from p2pledger.primitives.names import asset_text, is_valid_isin, suggest_name
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.matching import VenueName
from p2pledger.primitives.responses.trading import BookLine
from p2pledger.services.face_values import face_value_of, fetch_face_values
from p2pledger.services.fix.gateway.config import ALL, SessionConfig, TenantConfig
from p2pledger.services.fix.gateway.field_table import named, tags
from p2pledger.services.fix.gateway.fields import ISIN, Cause, Refusal, isin_of, symbol_of, wire_text
from p2pledger.services.fix.message import Fields, Reject, Value
from p2pledger.services.fix.tags import Tag

_MANY_LOOKUPS: Final = 8
"""A round with more unknown names reads all parties if that is cheaper, lest wrong names hold up other sessions."""
_CACHE_S: Final = 5.0
_OF_BOOKS: Final = tags(
    "ExDestination SecurityExchange MarketID Symbol SecurityID SecurityIDSource Currency SettlCurrency"
)
_OF_VENUES: Final = Tag.ExDestination, Tag.SecurityExchange, Tag.MarketID
_MAX_FOUND: Final = 20_000
TIMEOUT_S: Final = 10.0
"""How long to wait for the answer to a read-only request."""
_RETRY_S: Final = 0.2
_INDEX_AWAY: Final = ("cannot_connect", "index_behind", "no_index", "too_few_indexes")


def is_transient(error: Exception) -> bool:
    """Return whether an error concerns the node or the signer, and not the request."""
    return error.code in ("not_ready", "busy") if isinstance(error, InvalidInput) else isinstance(error, P2PLedgerError)


def code_of(asset: bytes) -> str:
    """Return the ISIN or the currency of an asset."""
    return asset_text(asset).partition("@")[0]


async def _fetch_some_names(client: Client, required: list[str], optional: list[str]) -> Names:
    """Look up these names, and those of the nodes: a party's name takes precedence over a node's."""
    names = await fetch_names(client, required, [*optional, *(await fetch_node_names(client)).values()])
    return replace(names, prefixes={})


class Market:
    """One tenant's view of the ledger. Look-ups raise ``Refusal``, or the client's errors while no node answers."""

    def __init__(self, client: Client, config: TenantConfig, names: Names) -> None:
        """Do not call this directly; use ``open``."""
        self.client, self._config, self._names = client, config, names
        self._round_s = trio.current_time()
        self._looked_up: set[str] = set()
        """The names that this round has looked up."""
        self._has_all_names = False
        self._extra_lookups = 0
        """The lookups beyond each round's ``_MANY_LOOKUPS``, since all parties were last read."""
        self._cleared_s = -inf
        self._books: dict[tuple[bytes, str, str], list[BookLine]] = {}
        self._described: dict[tuple[object, ...], BookLine] = {}
        """Cached books, by a message's values of ``_OF_BOOKS``."""
        self._found: dict[str, bytes] = {}
        self._venues: dict[bytes, Sequence[VenueName]] = {}
        self._calendars: TableReader | None = None
        self._called = {account: name for name, account in names.accounts.items()}
        self.party = self._configured(config.party)
        self.is_venue = False
        self.default_face_values: dict[str, Decimal] = {}
        """The face values of the directory's settings, by ISIN."""
        self.warned_securities: set[bytes] = set()
        """The securities whose assumed face value has been logged."""
        self.accounts = {
            name: self._configured(name) for each in config.sessions for name in each.accounts.values() if name != ALL
        }
        """The accounts of all sessions, by their names on the ledger."""
        self._venue = self._configured(config.venue) if config.venue else b""

    @classmethod
    async def open(cls, client: Client, config: TenantConfig, keypair: Keypair) -> Market:
        """Create a tenant's view of the ledger.

        Raises InvalidInput if the ledger has retired rules or lacks a configured name, or the key cannot sign.
        """
        await require_business_rules(client)
        accounts = [name for each in config.sessions for name in each.accounts.values() if name != ALL]
        market = cls(client, config, await _fetch_some_names(client, [config.party, config.venue, *accounts], []))
        market.is_venue = "venue" in (await client.party(market.party)).roles and market._venue in (b"", market.party)
        signers = [market.party]
        if market.is_venue:
            market._venue = market.party
        elif any(ALL in each.accounts for each in config.sessions):
            raise BadConfiguration(f'only a venue\'s sessions may use the account "{ALL}"', hint="List the accounts")
        else:
            trading = (each for each in config.sessions if each.signs)
            signers += {market.accounts[name] for each in trading for name in each.accounts.values()}
        await keys_for(client, signers, [keypair], market._names)
        follow_rotations(client, config.key)
        assets = [asset_text(asset) for asset in market._names.decimals]
        for name in config.assets:
            if name not in assets:
                raise BadConfiguration(f"there is no asset {name!r}", hint=suggest_name(name, assets))
        return market

    def _configured(self, name: str) -> bytes:
        if (account := self._names.find_account(name)) is None:
            hint = suggest_name(name, list(self._names.accounts))
            raise BadConfiguration(f"there is no party or account {name!r}", hint=hint)
        return account

    def begin_round(self) -> None:
        """Start a round of signing, in which unknown names may be fetched once more.

        Other cached answers are dropped if they are some seconds old.
        """
        self._round_s, self._looked_up = trio.current_time(), set()
        self._has_all_names = False
        if self._round_s > self._cleared_s + _CACHE_S:
            self._books, self._calendars, self._cleared_s = {}, None, self._round_s
            self._venues = {}
            self._described, self._found = {}, {}

    async def _fresh_names(self, text: str = "") -> Names:
        """Read the assets again, and look up one party's name."""
        if text not in self._looked_up and not self._has_all_names:
            if len(self._looked_up) >= _MANY_LOOKUPS and await self._is_download_cheaper():
                self._names = await fetch_all_names(self.client)
                self._has_all_names, self._extra_lookups = True, 0
            else:
                self._extra_lookups += len(self._looked_up) >= _MANY_LOOKUPS
                new, old = await _fetch_some_names(self.client, [], [text]), self._names
                found = set(new.accounts.values()) - {each.account for each in self.client.genesis.members}
                accounts = {name: account for name, account in old.accounts.items() if account not in found}
                self._names = replace(
                    new, accounts=accounts | dict(new.accounts), imitated={*old.imitated, *new.imitated}
                )
            self._looked_up.add(text)
            self._called |= {account: name for name, account in self._names.accounts.items()}
            self._described, self._found = {}, {}
        return self._names

    async def _is_download_cheaper(self) -> bool:
        return await estimate_party_count(self.client) <= PARTIES_PER_LOOKUP * (_MANY_LOOKUPS + self._extra_lookups)

    async def names_of_assets(self, fresh: bool) -> Names:
        """Return the asset names for a stream of executions.

        Account names are left out, so the stream shows accounts in hexadecimal.
        """
        return Names({}, await all_decimals(self.client) if fresh else self._names.decimals)

    async def learn_names(self, accounts: Iterable[bytes]) -> None:
        """Look up the accounts that ``name_of`` will be asked about, unless they are known."""
        if unknown := {account for account in accounts if account and account not in self._called}:
            cache = PartyCache(self.client.genesis)
            await cache.look_up(self.client, unknown)
            self._called |= {account: cache.name_of(account) or "" for account in unknown}

    def name_of(self, account: bytes) -> str:
        return self._called.get(account) or account.hex()

    def id_of(self, account: bytes, name: str = "") -> str:
        """Return an account's name if FIX can carry it unchanged, or else its hexadecimal id.

        Requests may use either.
        """
        name = name or self.name_of(account)
        return name if wire_text(name, 64) == name else account.hex()

    def code_of(self, venue: bytes) -> str:
        """Return the value by which ExDestination or SecurityExchange names a venue."""
        return self.id_of(venue, self._config.mic if venue == self._venue else "")

    def instrument_of(self, line: BookLine) -> dict[int, Value]:
        """Return the fields that name a book, in the specification's order."""
        code = code_of(line.security)
        isin: dict[int, Value] = {Tag.SecurityID: code, Tag.SecurityIDSource: ISIN} if is_valid_isin(code) else {}
        return {Tag.Symbol: line.symbol, **isin, Tag.SecurityExchange: self.code_of(line.venue)}

    async def patiently[T](self, query: Callable[[], Awaitable[T]]) -> T:
        """Call ``query``, and retry while the client changes nodes. Raises Refusal instead of the client's errors."""
        failure: Exception | None = None
        with trio.move_on_after(TIMEOUT_S):
            while True:
                try:
                    if isinstance(failure, ConnectionLost):
                        await self.client.reconnect()
                    return await query()
                except Refusal, Reject, StorageFailed:
                    raise
                except P2PLedgerError as error:
                    if not (is_transient(error) or error.code in _INDEX_AWAY):
                        raise Refusal(
                            Cause.INSTRUMENT if error.code == "unknown_book" else Cause.OTHER, error.what
                        ) from None
                    failure = error
                await trio.sleep(_RETRY_S)
        raise Refusal(Cause.UNAVAILABLE, f"the ledger does not answer{f': {failure}' if failure else ''}")

    def decimals(self, asset: bytes) -> int:
        return self._names.decimals[asset]

    async def face_value(self, security: bytes) -> Decimal | None:
        """Return the face value of one unit. It is not cached, because a split changes it."""
        return face_value_of(self.default_face_values | await fetch_face_values(self.client, security), security)

    async def any_account(self, text: str) -> bytes:
        """Return the account of a party's name, or of 64 hexadecimal digits."""
        account = self._found.get(text) or self._names.find_account(text)
        if account is None and (account := (await self._fresh_names(text)).find_account(text)) is None:
            raise Refusal(Cause.ACCOUNT, f"there is no party or account {text[:64]}")
        self._found[text] = account
        return account

    async def own_account(self, session: SessionConfig, text: str) -> bytes:
        """Return the account that a session means by a value of Account."""
        text = account_text(session, text)
        return self.accounts[session.accounts[text]] if text in session.accounts else await self.any_account(text)

    async def book(self, message: Fields) -> BookLine:
        """Return the one book that the venue, Symbol, SecurityID and Currency of a message describe."""
        key = tuple(map(message.values.get, _OF_BOOKS))
        if (book := self._described.get(key)) is None:
            book = self._described[key] = await self._book(message)
        return book

    async def _book(self, message: Fields) -> BookLine:
        venue, symbol, isin = await self._venue_of(message), symbol_of(message), isin_of(message)
        if not symbol and not isin:
            raise Refusal(Cause.INSTRUMENT, f"{named(Tag.Symbol)} or {named(Tag.SecurityID)} is missing")
        await self.learn_names([venue])
        found = await self.listed(venue, symbol, isin)
        if not found:
            wanted = " with ISIN ".join(text[:64] for text in (symbol, isin) if text)
            raise Refusal(Cause.INSTRUMENT, f"{self.name_of(venue)} has no book {wanted}")
        for tag in (Tag.Currency, Tag.SettlCurrency):
            if not (paid := [each for each in found if message.get(tag) in ("", code_of(each.money))]):
                what = f"{named(tag)} = {message[tag][:32]} is not supported: the book is in {code_of(found[0].money)}"
                raise Refusal(Cause.UNSUPPORTED, what)
            found = paid
        if len(found) > 1:
            symbols = ", ".join(each.symbol for each in found)
            raise Refusal(Cause.INSTRUMENT, f"{isin} has the books {symbols}: give {named(Tag.Symbol)}")
        return found[0]

    async def search(self, message: Fields) -> list[BookLine]:
        """Return all current order books that match a message.

        If the tenant is a broker and the message names no venue, the books of all venues are searched.
        """
        symbol, isin = symbol_of(message), isin_of(message)
        venue = await self._venue_of(message) if self.is_venue or any(map(message.__contains__, _OF_VENUES)) else b""
        found: list[BookLine] = []
        if symbol or isin:
            self._books.pop((venue, symbol, isin), None)
            found = await self.listed(venue, symbol, isin)
        else:
            page = (await self.client.books(venue=venue)).statement
            while page.next:
                found += page.lines
                if len(found) >= _MAX_FOUND:
                    raise Refusal(Cause.LIMIT, f"there are over {_MAX_FOUND} books: name a venue or a security")
                page = (await self.client.books(venue=venue, after=page.next)).statement
            found += page.lines
        await self.learn_names(line.venue for line in found)
        return [line for line in found if message.get(Tag.Currency) in ("", code_of(line.money))]

    async def _venue_of(self, message: Fields) -> bytes:
        venues = set()
        for tag in _OF_VENUES:
            if text := message.get(tag):
                try:
                    is_default = text == self._config.mic or (self.is_venue and text == self._config.comp_id)
                    venues.add(self._venue if is_default and self._venue else await self.any_account(text))
                except Refusal:
                    raise Refusal(
                        Cause.UNSUPPORTED, f"{named(tag)} = {text[:64]} is not a venue on the ledger"
                    ) from None
                if len(venues) > 1 or (self.is_venue and self.party not in venues):
                    raise Refusal(Cause.UNSUPPORTED, f"{named(tag)} = {text[:64]} names another venue")
        if not venues and not self._venue:
            what = f"{named(Tag.ExDestination)} or {named(Tag.SecurityExchange)} is missing: it names the venue"
            raise Refusal(Cause.INSTRUMENT, what)
        return venues.pop() if venues else self._venue

    async def listed(self, venue: bytes, symbol: str, isin: str) -> list[BookLine]:
        """Return the order books of a symbol or an ISIN. The result may be cached for some seconds."""
        if (found := self._books.get((venue, symbol, isin))) is not None:
            return found
        found = []
        if not symbol:
            for security in await self._assets(isin):
                found += await self._pages(venue, security, "")
        elif len(symbol.encode()) <= MAX_SYMBOL_BYTES:
            found = [each for each in await self._pages(venue, b"", symbol) if isin in ("", code_of(each.security))]
        if found:
            self._books[venue, symbol, isin] = found
        return found

    async def _pages(self, venue: bytes, security: bytes, symbol: str) -> list[BookLine]:
        found = await fetch_all_pages(partial(self.client.books, venue=venue, security=security, symbol=symbol))
        return [line for line in found.statement.lines if symbol in ("", line.symbol)]

    async def _assets(self, text: str) -> list[bytes]:
        def matching(names: Names) -> list[bytes]:
            return [asset for asset in names.decimals if text in (code_of(asset), asset_text(asset))]

        return matching(self._names) or matching(await self._fresh_names())

    async def asset(self, text: str, preferred: Sequence[bytes] = ()) -> bytes:
        """Return the asset of an ISIN, a currency or a full name such as ``CNY@ICBC``."""
        found = await self._assets(text)
        chosen = [each for each in found if each in preferred]
        found = chosen or [each for each in found if asset_text(each) in self._config.assets] or found
        if len(found) != 1:
            known = " and ".join(map(asset_text, found))
            what = f"may be {known}; the gateway's setting assets decides" if found else "is not on the ledger"
            raise Refusal(Cause.INSTRUMENT, f"{text[:64]} {what}")
        return found[0]

    async def instrument(self, message: Fields) -> tuple[bytes, BookLine | None]:
        """Return the security that a message names, and its book if Symbol names a book at the tenant's venue."""
        symbol, isin = symbol_of(message), isin_of(message)
        if not symbol and not isin:
            raise Refusal(Cause.INSTRUMENT, f"{named(Tag.Symbol)} or {named(Tag.SecurityID)} is missing")
        book = next(iter(await self.listed(self._venue, symbol, "")), None) if symbol and self._venue else None
        if book is not None:
            security = await self.asset(asset_text(book.security))
        else:  # Beside an ISIN, a symbol that the ledger does not know is a description.
            security = await self.asset(symbol if "@" in symbol or not isin else isin)
        if isin not in ("", code_of(security)):
            raise Refusal(Cause.INSTRUMENT, f"{named(Tag.Symbol)} is {code_of(security)}, not {isin[:64]}")
        return security, book

    async def books_of(self, security: bytes) -> list[BookLine]:
        """Return a security's books at the tenant's venue."""
        return await self.listed(self._venue, "", asset_text(security)) if self._venue else []

    async def place_of_trade(self, report: Fields, security: bytes) -> StatedPlace | None:
        """Return the place that LastMkt names; None if there is no such field, or it has no effect here."""
        if self.is_venue or not (text := report.get(Tag.LastMkt)) or not is_valid_isin(code_of(security)):
            return None
        known = self._venues  # Another session's round may replace the cache meanwhile.
        if security not in known:
            known[security] = await fetch_venues(self.client, security)
        default = {self._config.mic: self._venue.hex()} if self._config.mic and self._venue else {}
        return read_place([text], known[security], {**default, **self._config.venues})

    async def calendar(self, security: bytes, name: str = "") -> CalendarRow:
        """Return the calendar of this name, or else that of the security's register."""
        if (reader := self._calendars) is None:
            wanted = int(Table.REGISTERS), int(Table.CALENDARS)
            tables = {table: (await table_rows(self.client, [table]))[1][table] for table in wanted}
            tables[Table.GOVERNANCE] = await rows_of_kind(self.client, Table.GOVERNANCE, SuccessorRow.prefix())
            reader = self._calendars = TableReader(tables)
        if not name:
            return calendar_of(reader, security[12:])
        rows = (CalendarRow.decode(row) for _, row in reader.scan(Table.CALENDARS, limit=2**32))
        return next((row for row in rows if row.name == name), NO_CALENDAR)


def account_text(session: SessionConfig, text: str) -> str:
    """Check that the session may use this Account (1) value, and return it.

    An empty value means the only account of a session that has just one. Raises Refusal.
    """
    if not text and len(session.accounts) == 1 and ALL not in session.accounts:
        return next(iter(session.accounts))
    if not text:
        raise Refusal(Cause.ACCOUNT, f"{named(Tag.Account)} is missing")
    if text == ALL or (text not in session.accounts and ALL not in session.accounts):
        raise Refusal(Cause.ACCOUNT, f"this session may not use the account {text[:64]}")
    return text
