"""The part of ``Ledger`` that every feature builds on: names, signing, transfers, trades and holdings."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from decimal import Decimal
from functools import partial
from hashlib import sha256
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final, Self

from p2pledger.client.api.client import Client
from p2pledger.client.api.features.wallets import TradeTerms, Wallet, WalletFactory, settle_local_sides
from p2pledger.client.api.market import Market
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.calls import Group, Preparer
from p2pledger.client.api.preparing.expiry import FIELDS_WITH_DURATIONS, with_expiry
from p2pledger.client.api.preparing.field_values import normalise_value
from p2pledger.client.api.preparing.mentions import Mentions, PlainCall
from p2pledger.client.api.preparing.names import accounts_shadowed_by_names, all_decimals, fetch_node_names
from p2pledger.client.api.preparing.own_sides import (
    require_no_rival_side,
)
from p2pledger.client.api.preparing.party_cache import PartyCache, fetch_accounts_by_name, fetch_names, run_with_display
from p2pledger.client.api.preparing.references import (
    TYPED_ARGUMENTS,
    names_with_accounts,
    resolve_retired_record,
)
from p2pledger.client.api.preparing.resolver import Resolver
from p2pledger.client.api.preparing.signers import fetch_required_signers
from p2pledger.client.api.reading.customers import fetch_units_at_brokers
from p2pledger.client.api.reading.frozen import fetch_frozen
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.client.api.sending.idempotency import (
    content_digest,
    find_first_of_call,
    find_outcomes,
    request_digest,
)
from p2pledger.client.api.sending.key_routes import (
    fetch_key_holder,
    find_conflicts,
    may_have_unheld_keys,
    require_not_held,
)
from p2pledger.client.api.sending.signing import keys_for
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.batching import Batcher
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.chain.validity import DRAFT_VALIDITY_S
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.notation.values import Names, parse_scalar
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.fields import Account
from p2pledger.primitives.schema.salts import digest_of
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_of, parse_amount
from p2pledger.primitives.text.display import html_table

if TYPE_CHECKING:
    from p2pledger.client.api.drafting.drafts import Draft

_TRADE_OPERATION: Final = "trade"
"""The name of a pseudo-operation that stands for two transfers in one transaction."""
_TRADE_FIELDS: Final = ("seller", "buyer", "security", "quantity", "price")
_trade_values: Final = itemgetter(*_TRADE_FIELDS)

FieldInput = str | int | bool | Decimal | Sequence[object] | Mapping[str, object] | None
"""A field's value as a user writes it. None omits the field."""


class Holdings(dict[str, Decimal]):
    """An account's free amounts, by asset."""

    def _repr_html_(self) -> str:
        return html_table([(asset, f"{amount:,f}") for asset, amount in self.items()])


class LedgerBase:
    """The base of each feature's calls. ``make generate`` adds the methods of its subclasses to ``Ledger``."""

    def __init__(
        self,
        client: Client,
        keypairs: Iterable[Keypair],
        ahead_ms: Callable[[], int] | None = None,
        *,
        key_files: Callable[[], Mapping[str, Keypair]] = dict,
        open_wallet: WalletFactory | None = None,
    ) -> None:
        self._open_wallet = open_wallet
        self._clock_offset_ms = ahead_ms or (lambda: 0)
        if ahead_ms:
            client.signing_clock.ahead_ms = ahead_ms
        self.client = client
        self._resolver = Resolver(client, keypairs, key_files)
        self._preparer = Preparer(client, self._resolver)
        self._conflict_batcher = Batcher(client, partial(find_conflicts, client), max_items=4_096, max_in_flight=1)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Close the ledger's client, as the end of ``async with ledger`` does. Closing twice is harmless."""
        await self.client.aclose()

    @property
    def _keypairs(self) -> Collection[Keypair]:
        """Iterating over them reads every key file. ``by_public_key`` reads only those that are looked up."""
        return self._resolver.keypairs.values()

    @property
    def market(self) -> Market[Coroutine[Any, Any, Outcome]]:
        """Every operation as a method: ``await ledger.market.instruct(by="broker-1", ...)``."""
        return Market(self.do)

    @checks_arguments
    async def transfer(
        self,
        source: str,
        target: str,
        asset: str,
        amount: str | int | Decimal,
        *,
        reference: str = "",
        once: str = NO_KEY,
        timeout_s: float = 60.0,
        confidential: bool = False,
    ) -> Outcome:
        """Transfer an amount of an asset (``CNY@ICBC``) from one account to another.

        ``reference`` is a text of up to 64 bytes that the target sees.
        ``confidential`` pays from the source's notes, to a ticket that the target has lodged.
        """
        if confidential and reference:
            raise InvalidInput("a confidential transfer cannot carry a reference", code="usage")
        if confidential:
            wallet, (named, units) = await self._wallet_for(source), await self._amount_to_units(asset, amount)
            return await wallet.transfer(
                await self._resolve_party(target), named, units, once=once, timeout_s=timeout_s
            )
        given = {"source": source, "target": target, "asset": asset, "amount": amount}
        if reference:
            given["reference"] = reference
        return await self._execute([("transfer", given)], once, timeout_s)

    @checks_arguments
    async def trade(
        self,
        seller: str,
        buyer: str,
        security: str,
        quantity: str | int | Decimal,
        *,
        price: str,
        once: str = NO_KEY,
        timeout_s: float = 60.0,
        confidential: bool = False,
    ) -> Outcome:
        """Settle a delivery versus payment atomically. ``price`` is the total, such as ``5012.50 CNY@ICBC``.

        With ``confidential``, it settles in notes: each party makes this call with its key, and waits for the other.
        """
        given = {"seller": seller, "buyer": buyer, "security": security, "quantity": quantity, "price": price}
        if confidential:
            legs = [await self._amount_to_units(str(leg["asset"]), leg["amount"]) for _, leg in _trade_legs(given)]
            deal = TradeTerms(await self._resolve_party(seller), await self._resolve_party(buyer), *legs[0], *legs[1])
            return await settle_local_sides(
                [await self._wallet_for(seller), await self._wallet_for(buyer)], deal, once, timeout_s
            )
        return await self._execute([(_TRADE_OPERATION, given)], once, timeout_s)

    @checks_arguments
    async def enter_pool(
        self, who: str, asset: str, amount: str | int | Decimal, *, once: str = NO_KEY, timeout_s: float = 60.0
    ) -> Outcome:
        """Turn free units into confidential notes. The account and the amount of this step are public."""
        wallet = await self._wallet_for(who)
        return await wallet.enter(*await self._amount_to_units(asset, amount), once=once, timeout_s=timeout_s)

    @checks_arguments
    async def leave_pool(
        self, who: str, asset: str, amount: str | int | Decimal, *, once: str = NO_KEY, timeout_s: float = 60.0
    ) -> Outcome:
        """Turn confidential notes into free units. The account and the amount of this step are public."""
        wallet = await self._wallet_for(who)
        return await wallet.leave(*await self._amount_to_units(asset, amount), once=once, timeout_s=timeout_s)

    @checks_arguments
    async def lodge_tickets(self, who: str, asset: str, *, timeout_s: float = 60.0) -> None:
        """Deposit a party's tickets (signed one-time keys) with an asset's register keeper.

        Others can then pay the party confidentially in that keeper's assets.
        """
        await (await self._wallet_for(who)).lodge(asset_id(asset), timeout_s=timeout_s)

    @checks_arguments
    async def withdraw_notes(self, who: str, asset: str, *, timeout_s: float = 60.0) -> list[Outcome]:
        """Open a party's unfrozen notes in public and pay them out, without the keeper.

        Each note has an outcome, up to the first refusal. If the ledger would refuse even the smallest note, nothing is
        published, and the call raises InvalidInput ``risk_not_accepted``.
        """
        return await (await self._wallet_for(who)).withdraw(asset_id(asset), timeout_s=timeout_s)

    @checks_arguments
    async def confidential_income(
        self, who: str, asset: str, *, pay_in_public: bool = False, timeout_s: float = 60.0
    ) -> Holdings:
        """Return, by money, the income on a party's confidential units that their keeper has not paid yet.

        Income waits while its money has no pool, or the party has no tickets. ``pay_in_public`` has the keeper pay the
        former, which shows everybody the holding, and returns the amounts that were paid.
        """
        wallet = await self._wallet_for(who)
        amounts = await wallet.waiting_income(asset_id(asset), in_public=pay_in_public, timeout_s=timeout_s)
        decimals = await self._read_with_retry(lambda: all_decimals(self.client))
        return Holdings({asset_text(money): amount_of(units, decimals[money]) for money, units in amounts.items()})

    async def _resolve_party(self, who: str) -> bytes:
        return await self._read_with_retry(lambda: self._resolver.run(partial(self._resolve_account, who)))

    async def _wallet_for(self, who: str) -> Wallet:
        if self._open_wallet is None:
            raise InvalidInput("this ledger has no wallet", hint="Open it with p2pledger.connect", code="usage")
        account = await self._resolve_party(who)
        return self._open_wallet(self.client, account, tuple(self._keypairs))  # Any key may be a former one.

    async def _amount_to_units(self, asset: str, amount: FieldInput) -> tuple[bytes, int]:
        """Convert an amount without asking the node about its asset."""

        async def convert(names: Names) -> tuple[bytes, int]:
            if named not in names.decimals:
                raise InvalidInput(f"there is no asset {asset}", code="unknown_asset")
            return named, parse_amount(str(normalise_value("amount", amount)), names.decimals[named], asset)

        named = asset_id(asset)
        return await self._read_with_retry(lambda: self._resolver.run(convert))

    @checks_arguments
    async def do(
        self, operation: str, /, *, once: str = NO_KEY, timeout_s: float = 60.0, **fields: FieldInput
    ) -> Outcome:
        """Execute one operation by its name and fields. ``trade`` is accepted too, with that method's arguments."""
        return await self._execute([(operation, fields)], once, timeout_s)

    @checks_arguments
    async def all_of(
        self, operations: Sequence[tuple[str, Mapping[str, FieldInput]]], *, once: str = NO_KEY, timeout_s: float = 60.0
    ) -> Outcome:
        """Execute several operations atomically. ``once`` is an idempotency key, as in ``Client.transact``."""
        return await self._execute(operations, once, timeout_s)

    async def _execute(
        self, operations: Sequence[tuple[str, Mapping[str, FieldInput]]], once: str, timeout_s: float
    ) -> Outcome:
        intent = await self._prepare_intent(operations, once, timeout_s)
        if once:
            await self._require_not_requested([intent], timeout_s)
        await self.client.execute_intents([intent], timeout_s)
        assert intent.outcome is not None
        return intent.outcome

    async def _prepare_intent(
        self,
        operations: Sequence[tuple[str, Mapping[str, FieldInput]]],
        once: str,
        timeout_s: float,
        item: tuple[Mentions, Group] | None = None,
    ) -> TransactionIntent:
        """Resolve a call's names, and find its payer and keys.

        A bulk call passes ``item``: the call and its group. It retries after a lost session itself.
        """
        operations = list(operations or ())
        plain = item[0].call if item else self._normalise_operations(operations)
        request = _digest_as_written(operations) if once else b""
        earlier = self.client.find_signed(once) if once else None
        if earlier and earlier.request == request:
            return TransactionIntent((), bytes(32), (), once, b"", request, earlier=earlier)
        try:
            mentions, group = item or (Mentions(plain), None)
            prepare = partial(self._preparer.prepare, mentions, group, is_signed=earlier is not None)
            prepared = await (prepare() if item else read_with_retry([self.client], prepare, timeout_s))
        except InvalidInput:
            by = plain[0][1].get("source" if plain[0][0] == "transfer" else "by", "")
            if once and (first := await self._find_first(once, request_digest(operations), by, timeout_s)):
                return TransactionIntent((), bytes(32), (), once, request, request, first)
            raise
        digest = digest_of(prepared.operations) if once else b""
        if earlier:
            return TransactionIntent((), bytes(32), (), once, digest, request, earlier=earlier)
        made, payer = prepared.operations, prepared.signers[0]
        intent = TransactionIntent(made, payer, prepared.keypairs, once, digest, request, fee_age_s=prepared.fee_age_s)
        if once:
            written = [fields for _, fields in _expand_trades(operations)]
            intent.ledger_digests = request_digest(operations), content_digest(made, written, digest)
            intent.has_several_keys = len(prepared.keypairs) > len({*prepared.signers})
        return intent

    async def _require_not_requested(self, intents: Iterable[TransactionIntent], timeout_s: float) -> None:
        """Compare keys with those of approval requests, where the ledger cannot (``key_routes.py``).

        After the upgrade only earlier requests matter, and an account with one key hardly has any.
        """
        if not may_have_unheld_keys(self.client) or not (keyed := [x for x in intents if x.once and x.operations]):
            return

        async def check() -> None:
            are_held = await self.client.signing_clock.is_in_force(Gate.HELD_KEYS)
            if calls := [(each.payer, each.once) for each in keyed if each.has_several_keys or not are_held]:
                for error in filter(None, await self._conflict_batcher.run(calls, 0)):
                    raise error

        await self._read_with_retry(check, timeout_s)

    async def _find_first(self, once: str, request: bytes, by: object, timeout_s: float) -> Outcome | None:
        """Return the first outcome of a call that cannot be built any more. ``by`` names its signer, if known."""

        async def find() -> Outcome | None:
            account = b""
            with suppress(InvalidInput):
                account = await self._resolve_party(by) if by and isinstance(by, str) else b""
            at_ms, _ = await self.client.signing_clock.signing_times()
            return await find_first_of_call(self.client, once, request, account, self._resolver.keypairs, at_ms)

        return await self._read_with_retry(find, timeout_s) if once else None

    @checks_arguments
    async def find_outcome(self, who: str, once: str) -> Outcome | None:
        """Return the first recent success with an idempotency key. ``who`` is its fee payer: the first signer.

        None means unknown, never unpaid: the transaction may be pending, or its key may have expired. Raises
        InvalidInput ``other_route``, which names it, if a draft or an approval request has the key.
        """
        account = await self._resolve_party(who)
        at_ms, _ = await self._read_with_retry(self.client.signing_clock.signing_times)
        outcomes = await self._read_with_retry(partial(find_outcomes, self.client, account, once, at_ms))
        require_not_held(once, await self._read_with_retry(partial(fetch_key_holder, self.client, account, once)))
        return next(iter(outcomes), None)

    async def _resolve_account(self, who: str, names: Names) -> bytes:
        names = await self._read_with_retry(lambda: names_with_accounts(self.client, names, who))
        return bytes(parse_scalar(Account("account"), who, names))

    @property
    def _now_ms(self) -> int:
        return time.time_ns() // 1_000_000 + self._clock_offset_ms()

    def _normalise_operations(
        self, operations: Sequence[tuple[str, Mapping[str, FieldInput]]]
    ) -> list[tuple[str, Mapping[str, Any]]]:
        """Convert operations to the names and fields that ``parse_operation`` takes. A trade becomes two transfers."""
        if not operations:
            raise InvalidInput(
                "the transaction has no operation", hint="Name one, such as ('transfer', {...})", code="usage"
            )
        return [(name, self._normalise_fields(name, fields)) for name, fields in _expand_trades(operations)]

    def _normalise_fields(self, name: str, fields: Mapping[str, FieldInput]) -> Mapping[str, Any]:
        plain: Mapping[str, Any] = {
            field: value if type(value) is str else normalise_value(field, value)
            for field, value in fields.items()
            if value is not None
        }
        if not FIELDS_WITH_DURATIONS.isdisjoint(plain):
            plain = with_expiry(plain, self._now_ms)
        if name in ("set_calendar", "set-calendar"):
            from p2pledger.client.api.preparing.zones import with_offsets

            plain, _ = with_offsets(name, plain, self._now_ms)
        return plain

    async def _build_operations(self, plain: PlainCall) -> list[Operation]:
        made = await self._resolver.run(partial(self._preparer.build, plain), Mentions(plain).accounts)
        await require_no_rival_side(self.client, made)
        return made

    async def operation(self, name: str, /, **fields: FieldInput) -> Operation:
        """Build an operation for ``client.transact``. Raises InvalidInput, naming the wrong field."""
        return (
            await self._read_with_retry(partial(self._build_operations, [(name, self._normalise_fields(name, fields))]))
        )[0]

    async def signing(self, operations: Sequence[Operation], *, payer: str = "") -> tuple[bytes, list[Keypair]]:
        """Return the fee payer and the local keys for ``client.transact``. Raises InvalidInput ``no_key``.

        ``payer`` signs too. By default the first required signer pays.
        """

        async def resolve_signers(names: Names) -> tuple[bytes, list[Keypair]]:
            accounts: tuple[bytes, ...] = (await self._resolve_account(payer, names),) if payer else ()
            if operations or not payer:
                accounts += await fetch_required_signers(self.client, operations, may_be_none=bool(payer))
            return accounts[0], await self._resolver.keys(accounts, names)

        return await self._read_with_retry(lambda: self._resolver.run(resolve_signers))

    async def clock_ms(self) -> int:
        """Return this machine's Unix time, plus the time by which a development cluster's clocks were advanced."""
        return self._now_ms

    async def _read_with_names[T](self, work: Callable[[Names], Awaitable[T]], *who: str, fresh: bool = False) -> T:
        """Run ``work``, which must only read, with the names that it parses and displays. ``who`` may be prefixes."""

        async def run(present: Names) -> T:
            names = await names_with_accounts(self.client, await self._resolver.with_display(present), who)
            return await run_with_display(self.client, names, partial(work, names))

        if fresh:
            self._resolver.forget_displayed()
            await self._read_with_retry(self._resolver.load)
        return await self._read_with_retry(lambda: self._resolver.run(run, filter(None, who)))

    async def _display[T](self, convert: Callable[[Names], T], *, fresh: bool = True) -> T:
        """Convert a response, with the names of the accounts that the result shows."""

        async def work(names: Names) -> T:
            return convert(names)

        if fresh:
            self._resolver.forget_displayed()
        return await self._read_with_names(work)

    async def _first_names(self, accounts: Sequence[bytes]) -> dict[bytes, str]:
        cache = PartyCache(self.client.genesis)
        await self._read_with_retry(lambda: cache.look_up(self.client, accounts))
        return {account: name for account in accounts if (name := cache.first_name_of(account))}

    @checks_arguments
    async def holdings(
        self,
        who: str,
        *,
        at: str | int = "",
        confidential: bool = False,
        available: bool = False,
        at_brokers: bool = False,
    ) -> Holdings:
        """Return an account's free amounts, by asset. They include frozen units, unless ``available`` is set.

        ``at`` selects an earlier state: a height, a time (``2026-03-02T17:00+08:00``), or the end of a date. That needs
        a node with an index (``--index``). ``confidential`` returns the unfrozen notes, and needs the owner's key.
        ``at_brokers`` returns instead what brokers hold for this customer, as far as the reader may know it.
        """
        if confidential and at_brokers:
            raise InvalidInput("confidential and at_brokers exclude each other", code="usage")
        if confidential:
            if at != "":
                raise InvalidInput("confidential holdings cannot be read at an earlier height", code="usage")
            lines = await self._read_with_retry((await self._wallet_for(who)).balances)
            return Holdings({asset_text(line.asset): amount_of(line.free, line.decimals) for line in lines})

        async def fetch_units(source: Queries, account: bytes) -> dict[bytes, int]:
            if at_brokers:
                return await fetch_units_at_brokers(source, account, available=available)
            free = {line.asset: line.free for line in (await source.holdings(account)).lines}
            if not available:
                return free
            frozen = await fetch_frozen(source, [account])
            return {asset: max(0, units - frozen[account, asset]) for asset, units in free.items()}

        async def fetch_holdings(names: Names) -> Holdings:
            account = await self._resolve_account(who, names)
            if at == "":
                found = await fetch_units(self.client, account)
            else:
                async with self.client.at(at) as past:
                    found = await fetch_units(past, account)
            if any(asset not in names.decimals for asset in found):
                names = await self._resolver.load()
            free = {asset: amount_of(units, names.decimals[asset]) for asset, units in found.items()}
            return Holdings({asset_text(asset): amount for asset, amount in free.items()})

        return await self._read_with_retry(lambda: self._resolver.run(fetch_holdings, [who]))

    async def record_proof(self, name: str | bytes) -> bytes:
        """Return the file that proves a retired record. ``p2pledger.check_record`` verifies it and returns its rows.

        ``name`` is the identifier of any record, a unique prefix, or an instruction's reference. It needs an index.
        """
        identifier = await self._read_with_names(lambda names: resolve_retired_record(self.client, names, name))
        return await self._read_with_retry(lambda: self.client.record_proof(identifier))

    def _stream_names(self, account: str) -> Callable[[bool], Awaitable[Names]]:
        """Return the ``names`` of a stream. Once its account is resolved, only the assets are read again."""
        known: Names | None = None

        async def fetch(fresh: bool) -> Names:
            nonlocal known
            if known is None or known.find_account(account) is None:
                known = await fetch_ledger_names(self, [account])
            elif fresh:
                known = replace(known, decimals=await self._read_with_retry(partial(all_decimals, self.client)))
            return known

        return fetch

    async def _read_with_retry[T](self, fetch: Callable[[], Awaitable[T]], timeout_s: float = 60.0) -> T:
        return await read_with_retry([self.client], fetch, timeout_s)

    async def read_barrier(self, *, min_height: int | None = None, timeout_s: float = 15.0) -> int:
        """Make later reads include every block that is final now, and return a height that they will reach.

        A barrier followed by a read is a linearizable read. With ``min_height``, such as the height of another client's
        outcome, it only waits for that block. The errors are those of ``Client.read_barrier``.
        """
        return await self.client.read_barrier(min_height=min_height, timeout_s=timeout_s)

    async def names(self, *, fresh: bool = False) -> Names:
        """Return the resolver for parties, nodes, keys and decimals. It is cached unless ``fresh``."""
        self._resolver.drop_outdated()
        known = None if fresh else self._resolver.all_names
        return known or await self._read_with_retry(self._read_names)

    async def _read_names(self) -> Names:
        resolver = self._resolver
        resolver.drop_outdated()
        resolver.forget_displayed()
        keys, height = resolver.read_key_files(), self.client.seen_height
        resolver.all_names = replace(await fetch_all_names(self.client), keys=keys)
        resolver.all_names_height = height
        return resolver.all_names


def _digest_as_written(operations: Sequence[tuple[str, Mapping[str, FieldInput]]]) -> bytes:
    """Return the digest by which an outbox knows a call. Durations stay unconverted, so a repeat has the same one."""
    written = [
        (name, {field: normalise_value(field, value) for field, value in fields.items() if value is not None})
        for name, fields in operations
    ]
    return sha256(repr(written).encode(errors="replace")).digest()


def _expand_trades(
    operations: Sequence[tuple[str, Mapping[str, FieldInput]]],
) -> list[tuple[str, Mapping[str, FieldInput]]]:
    expanded: list[tuple[str, Mapping[str, FieldInput]]] = []
    for name, fields in operations:
        expanded += _trade_legs(fields) if name == _TRADE_OPERATION else [(name, fields)]
    return expanded


def _trade_legs(fields: Mapping[str, FieldInput]) -> list[tuple[str, Mapping[str, FieldInput]]]:
    """Return the two transfers of a trade."""
    for name in () if tuple(fields) == _TRADE_FIELDS else [*fields, *_TRADE_FIELDS]:
        if name in fields and name in _TRADE_FIELDS:
            continue
        what = f"there is no field {name!r}" if name in fields else f"field {name} is missing"
        hint = f"The fields are {', '.join(_TRADE_FIELDS)}"
        raise InvalidInput(
            what, where=_TRADE_OPERATION, hint=hint, code="unknown_field" if name in fields else "missing_field"
        )
    seller, buyer, security, quantity, price = _trade_values(fields)
    amount, _, money = str(price).strip().rpartition(" ")
    if not amount or "@" not in money:
        hint = "Write the amount and the money, such as '5012.50 CNY@ICBC'"
        raise InvalidInput(f"{price!r} is not a price", hint=hint, code="bad_field")
    return [
        ("transfer", {"source": seller, "target": buyer, "asset": security, "amount": quantity}),
        ("transfer", {"source": buyer, "target": seller, "asset": money, "amount": amount}),
    ]


async def build_draft(
    client: Client,
    operations: Sequence[Operation],
    names: Names,
    *,
    payer: bytes = b"",
    max_fee: int | None = None,
    once: str = "",
    held_keys: Iterable[bytes] = (),
) -> Draft:
    """Return a draft of operations for all required signers. Without ``payer``, the first one pays the fee.

    ``once`` is an idempotency key of the draft's author: the first signer with a key in ``names`` or ``held_keys``, and
    else the fee payer. A buyer must not use up its seller's key.
    """
    from p2pledger.client.api.code.program_files import names_with_descriptions
    from p2pledger.client.api.drafting.draft_stamps import with_stamp
    from p2pledger.client.api.drafting.drafts import Draft

    signers = await fetch_required_signers(client, operations, may_be_none=bool(payer))
    accounts = (payer, *signers) if payer else signers
    requested = {one: Policy.decode((await client.party(one)).policy) for one in dict.fromkeys(accounts)}
    local = {*names.keys.values(), *held_keys}
    author = next((one for one, policy in requested.items() if local & dict(policy.keys).keys()), accounts[0])
    stamped = await with_stamp(client, operations, once, author, signers)
    transaction = await client.draft(stamped, accounts[0], max_fee=max_fee, valid_for_s=DRAFT_VALIDITY_S)
    return Draft(transaction, requested, names=await names_with_descriptions(client, names, operations))


async def fetch_all_names(client: Client) -> Names:
    """Return the resolver for all parties, nodes and assets. Founders keep the names that the genesis gives them."""
    founders = {member.name: member.account for member in client.genesis.members}
    listed = await fetch_accounts_by_name(client)
    accounts = {name: account for name, account in listed.items() if founders.get(name, account) == account} | founders
    nodes, imitated = await fetch_node_names(client), await accounts_shadowed_by_names(client, accounts)
    names = Names(accounts, await all_decimals(client), nodes=nodes, imitated=imitated)
    return await names_with_accounts(client, names, TYPED_ARGUMENTS.get())


async def fetch_ledger_names(
    ledger: LedgerBase, required: Sequence[str] = (), optional: Sequence[str | bytes] = (), *, own: bool = False
) -> Names:
    """Like ``fetch_names``, with retries and the key files. ``own`` adds the parties that are named like these."""
    keys = ledger._resolver.read_key_files()
    fetch = partial(fetch_names, ledger.client, required, [*optional, *(keys if own else ())])
    return replace(await ledger._read_with_retry(fetch), keys=keys)


async def build_ledger_draft(ledger: LedgerBase, operations: Sequence[Operation], once: str = "") -> Draft:
    """Like ``build_draft``, but look up the names that the draft displays."""
    names = await ledger._resolver.display_names(fresh=True)

    async def build() -> Draft:
        draft = await build_draft(ledger.client, operations, names, once=once, held_keys=ledger._resolver.keypairs)
        for account in draft.asked:
            names.name_of(account)
        draft.text()
        return draft

    return await run_with_display(ledger.client, names, build)


async def find_payer_and_keys(
    client: Client, operations: Sequence[Operation], keypairs: Iterable[Keypair], names: Names
) -> tuple[bytes, list[Keypair]]:
    """Return the fee payer and the required keys. Raises InvalidInput ``no_key`` if one is missing."""
    accounts = await fetch_required_signers(client, operations)
    return accounts[0], await keys_for(client, accounts, keypairs, names)
