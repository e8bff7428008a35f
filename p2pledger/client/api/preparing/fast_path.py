"""Prepares many calls together: builds their operations, and finds their payers and keys.

A *group* is the concurrent calls that wait at one moment, or the items of a bulk call. It reads each of its names,
books and keys once, usually all in one request, and then needs no task switch for a single call. Every read starts
after all calls of its group, and is forgotten with the group, so no call sees an older state than it would alone.

The fast path reports no errors. It declines a call that is invalid, has an abbreviation, or is completed from a record
other than a book, an offer or the terms that its only operation amends. It declines a whole group if the node is not
current. ``LedgerBase`` then takes the general path.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import field
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

from p2pledger.client.api.checks.confirmed_terms import (
    ANNOUNCING,
    DATED,
    PRICING,
    require_bounded_sales,
    require_safe_bids,
)
from p2pledger.client.api.checks.hash_locks import FULFIL_ESCROW, OPEN_ESCROW
from p2pledger.client.api.checks.upgrade_risks import UPGRADE_OPERATIONS
from p2pledger.client.api.client import Client
from p2pledger.client.api.generated.signers import SIGNER_FIELDS
from p2pledger.client.api.preparing.amendments import fetch_all_terms, find_dropped_items
from p2pledger.client.api.preparing.expected_terms import with_expected_terms
from p2pledger.client.api.preparing.own_sides import (
    PLAIN_TRADE,
    WITH_MARKET_DEFAULTS,
    SideDefaults,
    require_no_rival_side,
    with_leg_count,
)
from p2pledger.client.api.preparing.prefixes import is_full_id
from p2pledger.client.api.preparing.private_salts import with_private_salts
from p2pledger.client.api.preparing.references import account_prefixes, lookup_plan
from p2pledger.client.api.preparing.resolver import Resolver
from p2pledger.client.api.reading.shared_reads import READ_AHEAD_TTL_S, ReadAhead, ReadRequest
from p2pledger.client.api.sending.deliveries import FEE_QUERY
from p2pledger.engine.rpc.batching import Batcher
from p2pledger.engine.rpc.connection import ConnectionLost, RequestFailed
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.primitives.chain.transactions import Open
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.notation.amendments import parse_amendment, parse_key
from p2pledger.primitives.notation.parser import try_parse_operation
from p2pledger.primitives.notation.values import Names, operation_kind
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import ViewAnswer
from p2pledger.primitives.schema.amendments import TermVersions, with_guard
from p2pledger.primitives.schema.fields import Account
from p2pledger.primitives.schema.salts import has_public_salt
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import parse_amount
from p2pledger.primitives.text.typed_text import ignore_note

if TYPE_CHECKING:
    from p2pledger.primitives.responses.trading import BookLine

PlainCall: TypeAlias = Sequence[tuple[str, Mapping[str, Any]]]
"""The names and normalised fields of one transaction's operations."""
MAX_CALLS: Final = 256
"""The most calls that are built without yielding to the event loop."""
_ORDER: Final = "enter_trading_order"
_PLACEHOLDER: Final = bytes(32)


@dataclass(slots=True)
class PreparedCall:
    operations: list[Operation]
    signers: Sequence[bytes] = ()
    """The first one pays the fee."""
    keypairs: Sequence[Keypair] = ()
    fee_age_s: float = 0.0
    """How long the fee that was read with the call may be used."""


class _PresentTerms(NamedTuple):
    versions: TermVersions
    can_guard: bool
    now_ms: int


class Lookups:
    """The answers that a group has read. None marks a text or an account that needs the general path."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self.accounts: dict[str, bytes | None] = {}
        self.books: dict[str, BookLine | None] = {}
        self.sides = SideDefaults()
        self.keys: dict[bytes, list[Keypair] | None] = {}


@dataclass(frozen=True, slots=True)
class _GroupNames(Names):
    """Resolves the texts in ``found``, and adds others to ``missed``. They get a placeholder."""

    found: Mapping[str, bytes | None] = field(kw_only=True)
    missed: list[str] = field(default_factory=list, kw_only=True)

    def find_account(self, text: str) -> bytes | None:
        if text in self.found:
            return self.found[text]
        self.missed.append(text)
        return _PLACEHOLDER


def is_eligible(call: PlainCall) -> bool:
    """Return whether the fast path may be able to prepare a call. Raises InvalidInput ``unknown_operation``."""
    if len(call) == 1 and _is_plain_amendment(call[0][0]):
        plan, fields = lookup_plan(call[0][0]), call[0][1]
        is_abbreviated = account_prefixes([fields.get(field) for field in plan.account_fields])
        return plan.is_self_contained and not is_abbreviated and "replaced_digest" not in fields
    return all(_is_eligible(name) and not (name == _ORDER and fields.get("replaces")) for name, fields in call)


def _without_invalid_keys(calls: list[PreparedCall | None]) -> list[PreparedCall | None]:
    """Decline each call that opens an account with an invalid key. One test of all keys usually finds none."""
    if _has_valid_keys(calls):
        return calls
    return [call if _has_valid_keys([call]) else None for call in calls]


def _opens_in(calls: Sequence[PreparedCall | None]) -> list[Open]:
    return [each for call in calls if call for each in call.operations if isinstance(each, Open)]


def _has_valid_keys(calls: Sequence[PreparedCall | None]) -> bool:
    if opens := _opens_in(calls):
        from p2pledger.client.api.checks.new_keys import require_valid_keys

        try:
            require_valid_keys(opens)
        except InvalidInput:  # The general path raises it again, for its caller alone.
            return False
    return True


@lru_cache(1_024)
def _is_plain_amendment(name: str) -> bool:
    """An announcement needs the general path, which compares it with the ledger's records and finds its calendar."""
    kind = operation_kind(name)
    return kind.amends is not None and kind.__name__ not in ANNOUNCING | DATED


@lru_cache(1_024)
def _is_eligible(name: str) -> bool:
    plan, kind = lookup_plan(name), operation_kind(name)
    if kind.amends or kind.__name__ in (*UPGRADE_OPERATIONS, *ANNOUNCING, *DATED, OPEN_ESCROW, FULFIL_ESCROW):
        return False
    return plan.is_self_contained or name == _ORDER


class FastPath:
    def __init__(self, client: Client, resolver: Resolver) -> None:
        self._client = client
        self._resolver = resolver
        self._batcher = Batcher(client, self._prepare_concurrent, max_items=MAX_CALLS, max_in_flight=1)

    async def prepare(self, call: PlainCall) -> PreparedCall | None:
        """Prepare an eligible call together with concurrent ones, and read the fee. Return None to decline."""
        [prepared] = await self._batcher.run([call], 0)
        if prepared:
            prepared.fee_age_s = READ_AHEAD_TTL_S
        return prepared

    async def _prepare_concurrent(self, calls: list[PlainCall]) -> list[PreparedCall | None]:
        return await self.prepare_all(calls, Lookups(), reads_fee=True)

    async def prepare_all(
        self, calls: Sequence[PlainCall], lookups: Lookups, *, reads_fee: bool = False
    ) -> list[PreparedCall | None]:
        """Prepare eligible calls. The result has None for each one that is declined. Raises ConnectionLost."""
        is_sound = False
        try:
            with allow_stale() as marks, ReadAhead(self._client) as guesses:
                if reads_fee:
                    guesses.append(FEE_QUERY)
                base = await self._resolver.base_names()
                await self._read_accounts_and_books(calls, lookups, guesses)
                prepared = await self._build_all(calls, lookups, base)
                await self._complete_sides(calls, prepared, lookups.sides)
                prepared = await self._without_former_keys(_without_invalid_keys(prepared), base)
                built = [call for call in prepared if call]
                await self._check_prices(built)
                operations = [operation for call in built for operation in call.operations]
                await require_safe_bids(self._client, operations)
                await require_bounded_sales(self._client, operations)
                await self._add_expected_terms(built)
                await self._find_signers(built)
                await self._find_keys(built, lookups)
                if reads_fee and built:
                    await self._client.least_fee()
                await require_no_rival_side(
                    self._client, [operation for call in built for operation in call.operations]
                )
            is_sound = not marks
        except ConnectionLost:
            raise
        except P2PLedgerError:
            pass
        finally:
            if not is_sound:
                lookups.clear()
        if not is_sound:
            return [None] * len(calls)
        return [call if call and call.keypairs else None for call in prepared]

    async def _without_former_keys(self, calls: list[PreparedCall | None], names: Names) -> list[PreparedCall | None]:
        """Decline each call that opens an account with a key that was rotated out."""
        if not (openers := {each.opener for each in _opens_in(calls)}):
            return calls
        from p2pledger.client.api.checks.new_keys import fetch_former_keys

        former = await fetch_former_keys(self._client, names, openers)
        return [
            None if any(key in former[x.opener] for x in _opens_in([call]) for key, _ in x.policy.keys) else call
            for call in calls
        ]

    async def _read_accounts_and_books(
        self, calls: Sequence[PlainCall], lookups: Lookups, guesses: list[ReadRequest]
    ) -> None:
        """Read the accounts outside lists and records, and the books. The first request takes the guesses along."""
        resolver = self._resolver
        texts, signers, books = _texts_in(calls)
        books -= lookups.books.keys()
        new_signers = [text for text in signers if resolver.guess_account(text) not in lookups.keys]
        guesses += resolver.predict_key_queries(new_signers)
        guesses += _book_queries(books, resolver.guess_account).values()
        lookups.accounts |= await resolver.find_accounts([text for text in texts if text not in lookups.accounts])
        if books:
            lookups.books |= await self._read_books(books, lookups)

    async def _build_all(self, calls: Sequence[PlainCall], lookups: Lookups, base: Names) -> list[PreparedCall | None]:
        """Build the calls. Those whose lists or records name further parties are built again after one more read."""
        names = _GroupNames({}, base.decimals, keys=base.keys, found=lookups.accounts)
        amendments = await self._read_terms(calls, names)

        def build(at: int) -> PreparedCall | None:
            if at in amendments:
                return _build_amendment(calls[at], names, amendments[at])
            return _build(calls[at], names, lookups)

        prepared = []
        incomplete = []
        for at in range(len(calls)):
            misses = len(names.missed)
            prepared.append(build(at))
            if len(names.missed) > misses:
                incomplete.append(at)
        if incomplete:
            lookups.accounts |= await self._resolver.find_accounts(set(names.missed))
        for at in incomplete:
            names.missed.clear()
            built = build(at)
            prepared[at] = None if names.missed else built
        return prepared

    async def _read_terms(self, calls: Sequence[PlainCall], names: Names) -> dict[int, _PresentTerms | None]:
        """Return the present terms for each call that is an amendment; None if it needs the general path."""
        found: dict[int, _PresentTerms | None] = {
            at: None for at, call in enumerate(calls) if _is_plain_amendment(call[0][0])
        }
        records = {}
        for at in found:
            [(name, fields)] = calls[at]
            with suppress(InvalidInput):
                if (key := parse_key(operation_kind(name), fields, names)) is not None:
                    records[at] = operation_kind(name), key
        if records:
            clock = self._client.signing_clock
            can_guard = await clock.is_in_force(Gate.GUARDED_AMENDMENTS)
            for at, terms in zip(records, await fetch_all_terms(self._client, [*records.values()]), strict=True):
                if not isinstance(terms, RequestFailed):
                    found[at] = _PresentTerms(terms, can_guard, clock.now_ms())
        return found

    async def _complete_sides(
        self, calls: Sequence[PlainCall], prepared: list[PreparedCall | None], defaults: SideDefaults
    ) -> None:
        instructions = [
            (built.operations[at], fields)
            for call, built in zip(calls, prepared, strict=True)
            for at, (name, fields) in enumerate(call)
            if name == "instruct" and built
        ]
        await defaults.read_entries(self._client, instructions)
        for number, (call, built) in enumerate(zip(calls, prepared, strict=True)):
            try:
                for at, (name, fields) in enumerate(call):
                    if name in WITH_MARKET_DEFAULTS and built:
                        built.operations[at] = await defaults.apply(self._client, built.operations[at], fields)
                if built and any(map(has_public_salt, built.operations)):
                    built.operations[:] = await with_private_salts(self._client, built.operations)
            except InvalidInput:  # The general path raises it again, for this caller alone.
                prepared[number] = None

    async def _check_prices(self, calls: list[PreparedCall]) -> None:
        """Decline the group if a price is in doubt. The general path knows whose it is, and who accepts the risk."""
        if priced := [each for call in calls for each in call.operations if type(each).__name__ in PRICING]:
            from p2pledger.client.api.checks.unit_prices import find_percent_prices

            if risks := await find_percent_prices(self._client, priced):
                raise InvalidInput(risks[0], code="risk_not_accepted")

    async def _add_expected_terms(self, calls: list[PreparedCall]) -> None:
        if lacking := [call for call in calls if any(operation.expects for operation in call.operations)]:
            operations = [operation for call in lacking for operation in call.operations]
            completed = iter(await with_expected_terms(self._client, operations, is_draft=False))
            for call in lacking:
                call.operations = [next(completed) for _ in call.operations]

    async def _read_books(self, books: set[str], lookups: Lookups) -> dict[str, BookLine | None]:
        from p2pledger.primitives.responses.trading import BookLine

        found: dict[str, BookLine | None] = dict.fromkeys(books)
        queries = _book_queries(books, lookups.accounts.get)
        answers = await self._client.read_shared(ViewAnswer, list(queries.values()))
        for book, answer in zip(queries, answers, strict=True):
            if isinstance(answer, ViewAnswer):
                line = unpack(BookLine, answer.statement)
                symbol, _, _ = book.partition("@")
                if is_full_id(book) or (line.symbol == symbol and line.phase != "delisted"):
                    found[book] = line
        return found

    async def _find_signers(self, calls: list[PreparedCall]) -> None:
        """Ask the node about signers that depend on the state, and about operations that may be too new for it."""
        resolver = self._resolver
        for call in calls:
            call.signers = named_signers(call.operations, resolver.understood_rules)
        requested = [call for call in calls if not call.signers]
        if not requested:
            return
        from p2pledger.primitives.responses.directory import Signers

        answers = await self._client.read_shared(ViewAnswer, [_signers_query(call) for call in requested])
        for call, answer in zip(requested, answers, strict=True):
            if isinstance(answer, ViewAnswer):
                call.signers = unpack(Signers, answer.statement).accounts
                for operation in call.operations:
                    if operation.grown > resolver.understood_rules:
                        resolver.understood_rules = max(resolver.understood_rules, operation.min_rules_version())

    async def _find_keys(self, calls: list[PreparedCall], lookups: Lookups) -> None:
        unknown = {account for call in calls for account in call.signers if account not in lookups.keys}
        lookups.keys |= await self._resolver.find_keys(unknown)
        for call in calls:
            call.keypairs = _keypairs_for(call.signers, lookups)


def _signers_query(call: PreparedCall) -> ReadRequest:
    operations = tuple([encode(operation.values()) for operation in call.operations])
    return "view", ("signers", (operations,))


def _keypairs_for(signers: Sequence[bytes], lookups: Lookups) -> list[Keypair]:
    """Return the signers' keys without repeats, or none if any signer lacks its keys."""
    by_public_key = {}
    for account in signers:
        keypairs = lookups.keys[account]
        if not keypairs:
            return []
        for keypair in keypairs:
            by_public_key[keypair.public_key] = keypair
    return list(by_public_key.values())


def _texts_in(calls: Sequence[PlainCall]) -> tuple[set[str], set[str], set[str]]:
    """Return the accounts outside lists and records, the likely signers among them, and the books."""
    accounts = set()
    signers = set()
    books = set()
    for call in calls:
        for name, fields in call:
            for key, signs in account_fields(name):
                text = fields.get(key)
                if type(text) is str and text:
                    accounts.add(text)
                    if signs:
                        signers.add(text)
            book = fields.get("book")
            if name == _ORDER and type(book) is str and book == book.strip():
                books.add(book)
    for book in books:
        _, _, venue = book.partition("@")
        if venue:
            accounts.add(venue)
    return accounts, signers, books


@lru_cache(1_024)
def account_fields(name: str) -> list[tuple[str, bool]]:
    """Return the names of an operation's account fields, each with whether it is a likely signer."""
    kind = operation_kind(name)
    fields = [each.name for each in kind.form if isinstance(each, Account)]
    return [(each, each in SIGNER_FIELDS.get(kind.code, fields[:1])) for each in fields]


def _book_queries(books: Iterable[str], find_venue: Callable[[str], bytes | None]) -> dict[str, ReadRequest]:
    """Return the query for each book that is written as its identifier or as ``SYMBOL@VENUE``."""
    queries: dict[str, ReadRequest] = {}
    for book in books:
        from p2pledger.primitives.market.trading import MAX_SYMBOL_BYTES, book_id

        symbol, _, venue = book.partition("@")
        if is_full_id(book):
            queries[book] = "view", ("book_terms", (bytes.fromhex(book),))
        elif symbol.isascii() and 0 < len(symbol) <= MAX_SYMBOL_BYTES and (account := find_venue(venue)):
            queries[book] = "view", ("book_terms", (book_id(account, symbol),))
    return queries


def _build(call: PlainCall, names: Names, lookups: Lookups) -> PreparedCall | None:
    prepared = PreparedCall([])
    try:
        for name, given in call:
            fields = {**PLAIN_TRADE, **given} if name == "instruct" else given
            if name == _ORDER:
                book = lookups.books.get(fields["book"])
                if book is None:
                    return None
                units = parse_amount(str(fields["quantity"]), book.security_decimals, "")
                fields = {**fields, "book": book.book, "quantity": str(units)}
            operation = try_parse_operation(name, fields, names, ignore_note, os.urandom(16))
            if operation is None:
                return None
            prepared.operations.append(with_leg_count(operation, given) if name == "instruct" else operation)
    except Exception:  # The general path raises it again, for this caller alone.
        return None
    return prepared


def _build_amendment(call: PlainCall, names: Names, present: _PresentTerms | None) -> PreparedCall | None:
    if present is None:
        return None
    [(name, fields)] = call
    try:
        made = parse_amendment(operation_kind(name), fields, names, os.urandom(16), present.versions, present.now_ms)
    except Exception:  # The general path raises it again, for this caller alone.
        return None
    if find_dropped_items(made, present.versions, present.now_ms):
        return None
    return PreparedCall([with_guard(made, present.versions) if present.can_guard else made])


def named_signers(operations: Sequence[Operation], rules: int) -> list[bytes]:
    """Return the accounts that must sign, if the fields name them all and these rules have the operations."""
    accounts = []
    for operation in operations:
        fields = SIGNER_FIELDS.get(operation.code)
        if not fields or (operation.grown > rules and operation.min_rules_version() > rules):
            return []
        for name in fields:
            accounts.append(getattr(operation, name))
    return accounts
