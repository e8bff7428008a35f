"""Compares a venue file with the ledger. The result is a list of steps, or of the entries that are bad.

There is no journal: every run compares afresh, so it continues wherever an earlier one has stopped. A new venue's
account follows from its sponsor, name and key, so all its steps are known before the first one is sent.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Final

from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.client.access.remote import TableReader, table_rows
from p2pledger.client.api.checks.conventions import require_unit_quotes
from p2pledger.client.api.preparing.amendments import describe_dropped_items
from p2pledger.client.api.preparing.register_calendars import describe_new_default
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.conditions.calendars import NO_CALENDAR, calendar_key
from p2pledger.market.conditions.venues import Venue
from p2pledger.market.features.exchange.venue_rules import MAX_BOOKS_OF_A_SECURITY
from p2pledger.primitives.chain.transactions import Open
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.calendars import SetCalendar
from p2pledger.primitives.market.instructions import AuthoriseVenue
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.opening_holdings import salt_of
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber
from p2pledger.primitives.market.trading import AdmitTrader, BookPhase, SetBook, SetBookPhase
from p2pledger.primitives.names import AssetKind, asset_text, match_known_name, opened_account_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.directory import DirectoryLine
from p2pledger.primitives.responses.trading import MAX_ACCOUNTS, BookLine
from p2pledger.primitives.schema.amendments import TermVersions, encode_terms, with_guard
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.services.importing.market import PartialMarket
from p2pledger.services.importing.staging import BadCell
from p2pledger.services.venues.file import Problem, VenueEntry, VenueFile
from p2pledger.services.venues.steps import Kind, Status, Step, StepLine
from p2pledger.services.venues.terms import book_change, book_of, book_terms, calendar_change, calendar_of

_TABLES: Final = (Table.ASSETS, Table.CALENDARS, Table.VENUES)
_UNKNOWN: Final = "set; its present state is hidden"
type _Made = bytes | str | tuple[bytes, bytes]
"""The key of something that a step creates: a party, a calendar, or a venue's right to a security."""


class Plan:
    """The steps that bring the ledger into line with a venue file.

    Call ``make`` first. Every step that changes the ledger starts as READY, whether or not its key is local.
    """

    def __init__(self, file: VenueFile, market: PartialMarket, *, prune: bool = False) -> None:
        self._file, self._market, self._client, self._prune = file, market, market.client, prune
        self.steps: list[Step] = []
        self.problems = list(file.problems)
        self.accounts: dict[str, bytes] = {}
        """The venues' accounts by name, including venues that are not registered yet."""
        self.new_keys: list[KeyFile] = []
        self._names = Names()
        self._tables: dict[int, dict[bytes, bytes]] = {}
        self._enabled: dict[bytes, set[bytes]] = {}
        self._makes: dict[_Made, int] = {}
        self._bad_calendars: set[str] = set()
        self._skeletons: dict[str, str] = {}
        self._leis: dict[str, str] = {}

    async def make(self, venues: Iterable[VenueEntry]) -> Plan:
        """Plan the steps for these venues.

        If they are only some of the file's venues, calendars that their books do not use are left out.
        """
        venues, market = list(venues), self._market
        named = [name for each in venues for name in (each.name, each.sponsor, *each.members, *each.accounts)]
        named += [by for fields in self._file.calendars.values() if isinstance(by := fields.get("by"), str)]
        owners = [*market.keepers.values(), *(calendar.owner for calendar in market.calendars.values())]
        await market.look_up([*named, *owners], [each.lei for each in venues])
        self._skeletons = {market.skeleton(line.name): line.name for line in market.parties.values()}
        self._leis = {line.lei: line.name for line in market.parties.values()}
        self._names = replace(market.names, whole_units=True)
        _, self._tables = await table_rows(self._client, _TABLES)
        for key, row in self._tables[Table.VENUES].items():
            if Venue.decode(row).on:
                self._enabled.setdefault(key[16:], set()).add(key[:16])
        for entry in venues:
            with self._entry(entry.name, ""):
                await self._party(entry)
        self._names = replace(self._names, accounts={**self._names.accounts, **self.accounts})
        used = [book.get("calendar") for entry in venues for book in entry.books.values()]
        for name in self._file.calendars:
            if len(venues) == len(self._file.venues) or name in used:
                self._bad_calendars.add(name)
                with self._entry("", f"calendars.{name}"):
                    await self._calendar(name)
                    self._bad_calendars.remove(name)
        for entry in venues:
            # A venue without an account has a problem already. Its other entries are checked all the same.
            venue = self.accounts.get(entry.name, bytes(32))
            is_new = venue in self._market.absent or entry.name not in self.accounts
            await self._books(entry, venue, is_new)
            await self._members(entry, venue, is_new)
            await self._authorities(entry, venue, is_new)
        return self

    @contextmanager
    def _entry(self, venue: str, key: str) -> Iterator[None]:
        """Catch an error about one entry of the file and record it as a problem, so that planning can continue."""
        try:
            yield
        except BadCell as bad:
            if bad.cause:
                self.problems.append(Problem(venue, ".".join(filter(None, (key, bad.column))), bad.cause))
        except InvalidInput as error:
            error.what, error.where = error.what.rstrip("."), error.where.partition(", ")[2]
            self.problems.append(Problem(venue, key, str(error)))

    def _add(
        self,
        venue: str,
        kind: Kind,
        subject: str,
        change: str,
        operation: Operation,
        *signers: bytes,
        needs: Iterable[_Made] = (),
    ) -> int:
        """Add a step and return its position.

        Without a ``change``, it is already on the ledger. ``needs`` are keys of ``_makes``.
        """
        earlier = (self._makes.get(each) for each in (*signers, *needs))
        line = StepLine(venue, kind, subject, Status.READY if change else Status.PRESENT, change)
        if change == _UNKNOWN and not all(map(self._market.keys_of, signers)):
            line = replace(line, status=Status.HIDDEN, change="")
        self.steps.append(Step(line, operation, signers, tuple(each for each in earlier if each is not None)))
        return len(self.steps) - 1

    def _add_extra(self, venue: str, kind: Kind, subject: str, change: str, operation: Operation, by: bytes) -> None:
        line = StepLine(venue, kind, subject, Status.READY if self._prune else Status.EXTRA, change)
        self.steps.append(Step(line, operation, (by,)))

    async def _party(self, entry: VenueEntry) -> None:
        market, name = self._market, entry.name
        if (account := market.find_party(name) or self._founder(name)) is None:
            return await self._new_party(entry)
        self.accounts[name], present = await market.read_policy(account), market.parties[account]
        if "venue" not in present.roles:
            raise BadCell("", "the party lacks the role venue. Its sponsor or a vote must give it that role")
        self.steps.append(Step(StepLine(name, Kind.PARTY, name, Status.PRESENT)))
        for key, given, there in (("lei", entry.lei, present.lei), ("country", entry.country, present.country)):
            if given and there and given != there:
                raise BadCell(key, f"it is {given}, but the ledger has {there}. 'p2pledger party register' changes it")
        policy = Policy.decode((await self._client.party(account)).policy)
        if entry.public_key and policy.version == 1 and entry.public_key not in dict(policy.keys):
            raise BadCell("public_key", "the party is on the ledger with another key")
        return None

    def _has_role(self, account: bytes, *roles: str) -> bool:
        return account in self._market.parties and not {*roles}.isdisjoint(self._market.parties[account].roles)

    def _founder(self, name: str) -> bytes | None:
        return next((each.account for each in self._client.genesis.members if each.name == name), None)

    async def _new_party(self, entry: VenueEntry) -> None:
        market, name = self._market, entry.name
        if other := self._skeletons.get(market.skeleton(name)):
            raise BadCell("name", f"it could be confused with {other}, which is already on the ledger")
        if lacking := [key for key in ("sponsor", "lei", "country") if not getattr(entry, key)]:
            is_named = any(each.venue == name and each.key in lacking for each in self.problems)
            raise BadCell("", "" if is_named else f"it is not a registered party yet, so it needs {', '.join(lacking)}")
        if owner := self._leis.get(entry.lei):
            raise BadCell("lei", f"it is the LEI of {owner}")
        sponsor = await market.account("sponsor", entry.sponsor)
        if not self._has_role(sponsor, "depository", "operator"):
            raise BadCell("sponsor", f"{entry.sponsor} is neither a depository nor an operator")
        key = market.keypairs.get(entry.public_key) if entry.public_key else self._key(name, sponsor)
        policy = Policy.of(key.public_key if key else entry.public_key or bytes(32))  # Without one, all steps wait.
        salt = salt_of("party", market.skeleton(name))
        account = self.accounts[name] = opened_account_id(sponsor, salt, policy.values())
        market.add_party(DirectoryLine(account, name, ("venue",), entry.lei, entry.country, account), key)
        change = "open"
        with suppress(RequestFailed):
            await self._client.party(account)
            change = ""
        self._makes[account] = self._add(name, Kind.ACCOUNT, name, change, Open(sponsor, salt, policy), sponsor)
        registration = RegisterParty(sponsor, account, name, entry.lei, entry.country, (RoleNumber.VENUE,))
        self._makes[account] = self._add(name, Kind.PARTY, name, "register", registration, sponsor, account)

    def _key(self, name: str, sponsor: bytes) -> Keypair | None:
        """Return a venue's local key.

        If there is none, generate one if the sponsor's keys are local, or else return None.
        """
        there = self._market.remote.consortium.member_keys
        if (known := match_known_name(name, there)) in there:
            return there[known]
        if not self._market.keys_of(sponsor):
            return None
        self.new_keys.append(KeyFile(name, Keypair.from_seed(os.urandom(32))))
        return self.new_keys[-1].keypair

    async def _account(self, name: str) -> bytes:
        if name in self._file.venues and name not in self.accounts and self._market.find_party(name) is None:
            raise BadCell("", f"venue {name} must be registered first")
        return await self._market.account("", name)

    async def _calendar(self, name: str) -> None:
        market, fields = self._market, self._file.calendars[name]
        if not isinstance(owner := fields.get("by"), str):
            raise BadCell("by", "name the depository, operator or venue that keeps the calendar")
        by = await self._account(owner)
        present = market.calendars.get(name)
        terms = encode_terms(SetCalendar, () if present is None else (present,))
        wanted = calendar_of(name, {**fields, "by": by.hex()}, self._names, market.now_ms, () if self._prune else terms)
        change = "create" if present is None else calendar_change(wanted, present, self._names, market.now_ms)
        if change and not self._has_role(by, "depository", "operator", "venue"):
            raise BadCell("by", f"{owner} is not a depository, operator or venue")
        if change and present is not None and present.owner != by:
            raise BadCell("by", f"only its keeper {market.name(present.owner)} may change it: {change}")
        if present is None and (risk := await describe_new_default(self._client, wanted)):
            raise BadCell("", f"{risk}. Rename it, or first create it with 'p2pledger market calendar set'")
        self._makes[name] = self._add("", Kind.CALENDAR, name, change, self._guarded(wanted, terms), by)
        self._tables[Table.CALENDARS].setdefault(calendar_key(name), replace(NO_CALENDAR, owner=by, name=name).encode())

    def _guarded[AmendmentT: (SetBook, SetCalendar)](self, amendment: AmendmentT, present: TermVersions) -> AmendmentT:
        """Raise BadCell for a list that omits present items, unless the run prunes."""
        for loss in () if self._prune else describe_dropped_items(amendment, present, self._names, self._market.now_ms):
            raise BadCell("", f"{loss}. Give all its items, or remove them with --prune")
        is_possible = Gate.GUARDED_AMENDMENTS.applies(self._market.rules_version)
        return with_guard(amendment, present) if is_possible else amendment

    def _asset(self, key: str, code: object, kind: AssetKind) -> bytes:
        if not isinstance(code, str):
            raise BadCell(key, "it is missing" if code is None else "it must be a string")
        if (line := self._market.asset(key, code)).kind != kind:
            raise BadCell(key, f"{code} is not {'money' if kind is AssetKind.MONEY else 'a security'}")
        return line.asset

    async def _keeper(self, asset: bytes) -> bytes:
        return await self._market.read_policy(self._market.keepers[asset_text(asset).partition("@")[2]])

    async def _books(self, entry: VenueEntry, venue: bytes, is_new: bool) -> None:
        """Plan the securities and the books of a venue."""
        present = {} if is_new else {line.symbol: line for line in await self.listed(venue)}
        securities: list[bytes] = []
        for code in entry.securities:
            with self._entry(entry.name, "securities"):
                securities.append(self._asset("", code, AssetKind.SECURITY))
        changes: list[tuple[SetBook, str]] = []
        counts = Counter(line.security for line in present.values() if line.phase != "delisted")
        for symbol, fields in entry.books.items():
            with self._entry(entry.name, f"books.{symbol}"):
                securities.append(self._asset("security", fields.get("security"), AssetKind.SECURITY))
                money = self._asset("money", fields.get("money"), AssetKind.MONEY)
                assets = {"security": asset_text(securities[-1]), "money": asset_text(money)}
                terms = book_terms(present.get(symbol), self._names)
                wanted = book_of(venue, symbol, {**fields, **assets}, self._names, () if self._prune else terms)
                has_timetable = bool(terms) and bool(present[symbol].timetable)
                if wanted.timetable and "calendar" not in fields and (self._prune or not has_timetable):
                    wanted = replace(wanted, calendar=self._market.register_calendar(wanted.security).name)
                    if not wanted.calendar and self._file.calendars:
                        raise BadCell("calendar", 'name the calendar of the timetable, or give "" for UTC days')
                if "quoted_per" not in fields and (not terms or wanted.quoted_per != present[symbol].quoted_per):
                    await require_unit_quotes(self._client, wanted.security)
                if not terms and "timetable" not in fields:
                    raise BadCell("timetable", "it is missing, so day orders would not end. Give [] to close by hand")
                if wanted.calendar not in self._bad_calendars:
                    books = Books(TableReader(self._tables))
                    wanted, change = book_change(books, wanted, present.get(symbol), self._names)
                    changes.append((self._guarded(wanted, terms), change))
                    counts[wanted.security] += (is_listed := change.startswith("list"))
                    if is_listed and counts[wanted.security] > MAX_BOOKS_OF_A_SECURITY:
                        raise BadCell("", f"a venue has at most {MAX_BOOKS_OF_A_SECURITY} books of one security")
        enabled = self._enabled.get(venue, set())
        for asset in dict.fromkeys(securities):
            by, change = await self._keeper(asset), "" if asset in enabled else "enable"
            operation = SetVenue(by, asset, venue, True)
            at = self._add(entry.name, Kind.SECURITY, asset_text(asset), change, operation, by, needs=[venue])
            self._makes[venue, asset] = at
        for asset in sorted(enabled.difference(securities)):
            by = await self._keeper(asset)
            self._add_extra(
                entry.name, Kind.SECURITY, asset_text(asset), "disable", SetVenue(by, asset, venue, False), by
            )
        for book, change in changes:
            needs: list[_Made] = [book.calendar, (venue, book.security)]
            self._add(entry.name, Kind.BOOK, book.symbol, change, book, venue, needs=needs)
        for symbol, line in present.items():
            if symbol not in entry.books and line.phase != "delisted":
                delisting = SetBookPhase(venue, line.book, BookPhase.DELISTED)
                self._add_extra(entry.name, Kind.BOOK, symbol, "delist", delisting, venue)

    async def listed(self, venue: bytes) -> list[BookLine]:
        """Return all books of a venue on the ledger."""
        return [*(await fetch_all_pages(partial(self._client.books, venue=venue))).statement.lines]

    async def _members(self, entry: VenueEntry, venue: bytes, is_new: bool) -> None:
        market, admitted, absent = self._market, set[bytes](), "admit"
        try:
            if not is_new:
                admitted.update((await fetch_all_pages(partial(self._client.traders, venue))).statement.lines)
        except RequestFailed as error:
            if error.code != "not_entitled":
                raise
            absent = _UNKNOWN
        wanted = []
        for name in entry.members:
            with self._entry(entry.name, "members"):
                if (party := await self._account(name)) not in market.parties:
                    raise BadCell("", f"{name} is an account. Name its party")
                wanted.append(party)
        for party in dict.fromkeys(wanted):
            change, admission = "" if party in admitted else absent, AdmitTrader(venue, party, True)
            self._add(entry.name, Kind.MEMBER, market.name(party), change, admission, venue, needs=[party])
        if extra := sorted(admitted.difference(wanted)):
            await market.look_up(extra)
        for party in extra:
            ending = AdmitTrader(venue, party, False)
            self._add_extra(entry.name, Kind.MEMBER, market.name(party), "end the membership", ending, venue)

    async def _authorities(self, entry: VenueEntry, venue: bytes, is_new: bool) -> None:
        """Plan the listed accounts' authorisations of a venue. Authorisations by other accounts are left alone."""
        wanted = []
        for name in entry.accounts:
            with self._entry(entry.name, "accounts"):
                wanted.append(await self._account(name))
        wanted = list(dict.fromkeys(wanted))
        answers = ["no"] * len(wanted)
        for at in range(0, 0 if is_new else len(wanted), MAX_ACCOUNTS):
            standing = await self._client.venue_standing(venue, wanted[at : at + MAX_ACCOUNTS])
            answers[at : at + MAX_ACCOUNTS] = standing.statement.authorities
        for account, answer in zip(wanted, answers, strict=True):
            change = {"yes": "", "no": "authorise"}.get(answer, _UNKNOWN)
            authority = AuthoriseVenue(account, venue, True)
            self._add(entry.name, Kind.AUTHORITY, self._market.name(account), change, authority, account, needs=[venue])
