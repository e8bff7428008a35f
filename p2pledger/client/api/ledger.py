"""The high-level client, which takes names and decimal amounts and returns outcomes.

    async with p2pledger.connect("p2pledger-cluster", member="broker-1") as ledger:
        outcome = await ledger.trade("broker-1", "broker-2", "CND100000017@CSDC", 50, price="5012.50 CNY@ICBC")
        print(outcome.check().height, await ledger.holdings("broker-1"))

Every operation of docs/reference/operations.md is available by name,
``ledger.do("issue", asset="CNY@ICBC", target="broker-1", amount="12.50")``, and as a method,
``ledger.market.issue(...)``. Values are written as on the command line, and an instruction can be named by its
reference. An amount is a string, an int or a Decimal in units of its asset, never a float.

The required keys sign automatically. If one is missing, InvalidInput ``no_key`` names the account, and ``ledger.draft``
returns a draft for its owner to sign. ``ledger.client`` is the low-level client, which takes bytes.
"""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import astuple, replace
from datetime import timedelta
from decimal import Decimal
from functools import partial
from hashlib import sha256
from typing import Any, Final, TypeVar

import trio

from p2pledger.client.api import companies, program_calls, program_history, trading
from p2pledger.client.api import offerings as offered
from p2pledger.client.api import reorganisations as reorganised
from p2pledger.client.api.ballots import Ballot, Vote, ballot_of, ballots_of, vote_named, vote_of, votes_of
from p2pledger.client.api.board import Posting, board_of, negotiations_of, postings_of
from p2pledger.client.api.book_names import book_named, books_of, trading_order_named, trading_orders_of
from p2pledger.client.api.cap_table import cap_table_of, chain_of, vesting_of
from p2pledger.client.api.client import Client, ConnectionLost, Outcome, TimedOut
from p2pledger.client.api.drafts import Draft
from p2pledger.client.api.events import Events
from p2pledger.client.api.executions import Executions
from p2pledger.client.api.expiry import with_expiry
from p2pledger.client.api.market import Market
from p2pledger.client.api.names import imitated_accounts, named_nodes
from p2pledger.client.api.paging import all_pages
from p2pledger.client.api.posted import PostedDraft, PostedDrafts
from p2pledger.client.api.program_files import OpenedProgram, open_program, program_named, programs_of, with_terms
from p2pledger.client.api.program_results import Program, ProgramOutcome, Run, Simulation, Verification
from p2pledger.client.api.references import TYPED, completed, identifier_named, record_named, with_accounts
from p2pledger.client.api.restrictions import Sale, ShareRestrictions, restrictions_of, sale_named, sale_of, sales_of
from p2pledger.client.api.signing import keys_for
from p2pledger.client.api.wallets import Deal, OpenWallet, Wallet, trade_sides
from p2pledger.client.api.zones import with_offsets
from p2pledger.client.programs.values import Arguments
from p2pledger.client.programs.values import Event as ProgramEvent
from p2pledger.engine.rpc.arguments import checked
from p2pledger.engine.rpc.staleness import preparing
from p2pledger.primitives.chain.transactions import Operation
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.escrow import FulfilEscrow
from p2pledger.primitives.market.programs import DEFAULT_GAS, MAX_GAS
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.notation.operations import operation_of
from p2pledger.primitives.notation.values import Names, field_value
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.keys import Recovery
from p2pledger.primitives.responses.trading import MAX_LEVELS
from p2pledger.primitives.schema.fields import Account
from p2pledger.primitives.text.amounts import IN_SMALLEST_UNITS, amount_of, units_of
from p2pledger.primitives.text.dates import DAY_MS, day_text
from p2pledger.primitives.text.display import html_table
from p2pledger.primitives.text.typed_text import plain_number

__all__ = ["Holdings", "Ledger", "all_decimals", "drafted", "named_accounts", "signed_by"]

_T = TypeVar("_T")
_PAGE: Final = 1_000
_TRADE: Final = "trade"
"""Two transfers in one transaction, beside the operations of the ledger."""
_OF_A_TRADE: Final = ("seller", "buyer", "security", "quantity", "price")
_UNKNOWN: Final = ("unknown_account", "unknown_asset", "bad_field", "no_key")
"""Errors that newer names or key files may resolve. An unknown name in a list or policy makes a ``bad_field``."""

Written = str | int | bool | Decimal | Sequence[Any] | Mapping[str, Any] | None
"""A value as people write it. None omits a field."""


class Holdings(dict[str, Decimal]):
    """An account's free amounts, by asset."""

    def _repr_html_(self) -> str:
        return html_table([(asset, f"{amount:,f}") for asset, amount in self.items()])


class Ledger:
    """A connection to a market, which any number of tasks of one Trio run may share.

    ``keypairs`` are the signing keys. ``key_files`` returns further keys by name, and is called again when a name or
    key is missing. ``ahead_ms`` returns how far a development cluster's clocks were advanced. ``open_wallet``
    enables confidential holdings; ``connect`` and ``Cluster.ledger`` supply it.
    """

    def __init__(
        self,
        client: Client,
        keypairs: Iterable[Keypair],
        ahead_ms: Callable[[], int] | None = None,
        *,
        key_files: Callable[[], Mapping[str, Keypair]] = dict,
        open_wallet: OpenWallet | None = None,
    ) -> None:
        self._open_wallet = open_wallet
        self._key_files = key_files
        self._ahead_ms = ahead_ms or (lambda: 0)
        self.client = client
        self._keypairs = tuple(keypairs)
        self._names: Names | None = None
        self._names_since = 0

    @property
    def market(self) -> Market[Coroutine[Any, Any, Outcome]]:
        """Every operation as a method: ``await ledger.market.instruct(by="broker-1", ...)``."""
        return Market(self.do)

    @checked
    async def transfer(
        self,
        source: str,
        target: str,
        asset: str,
        amount: str | int | Decimal,
        *,
        once: str = "",
        timeout_s: float = 60.0,
        confidential: bool = False,
    ) -> Outcome:
        """Transfer an amount of an asset (``CNY@ICBC``) from one account to another.

        ``confidential`` pays from the source's notes, to a ticket that the target has lodged.
        """
        if confidential:
            wallet, (named, units) = await self._wallet(source), await self._units(asset, amount)
            return await wallet.transfer(await self._party(target), named, units, once=once, timeout_s=timeout_s)
        given = {"source": source, "target": target, "asset": asset, "amount": amount}
        return await self.all_of([("transfer", given)], once=once, timeout_s=timeout_s)

    @checked
    async def trade(
        self,
        seller: str,
        buyer: str,
        security: str,
        quantity: str | int | Decimal,
        *,
        price: str,
        once: str = "",
        timeout_s: float = 60.0,
        confidential: bool = False,
    ) -> Outcome:
        """Settle a delivery versus payment atomically. ``price`` is the total, such as ``5012.50 CNY@ICBC``.

        ``confidential`` settles in notes. Each party makes the same call with its own key, and waits for the other.
        """
        given = {"seller": seller, "buyer": buyer, "security": security, "quantity": quantity, "price": price}
        if confidential:
            legs = [await self._units(str(leg["asset"]), leg["amount"]) for _, leg in _legs(given)]
            deal = Deal(await self._party(seller), await self._party(buyer), *legs[0], *legs[1])
            return await trade_sides([await self._wallet(seller), await self._wallet(buyer)], deal, once, timeout_s)
        return await self.all_of([(_TRADE, given)], once=once, timeout_s=timeout_s)

    @checked
    async def enter_pool(
        self, who: str, asset: str, amount: str | int | Decimal, *, once: str = "", timeout_s: float = 60.0
    ) -> Outcome:
        """Turn free units into confidential notes. The account and the amount of this step are public."""
        wallet = await self._wallet(who)
        return await wallet.enter(*await self._units(asset, amount), once=once, timeout_s=timeout_s)

    @checked
    async def leave_pool(
        self, who: str, asset: str, amount: str | int | Decimal, *, once: str = "", timeout_s: float = 60.0
    ) -> Outcome:
        """Turn confidential notes into free units. The account and the amount of this step are public."""
        wallet = await self._wallet(who)
        return await wallet.leave(*await self._units(asset, amount), once=once, timeout_s=timeout_s)

    @checked
    async def lodge_tickets(self, who: str, asset: str, *, timeout_s: float = 60.0) -> None:
        """Let others pay a party confidentially in the assets of this one's keeper. Its own payments do that too."""
        await (await self._wallet(who)).lodge(asset_id(asset), timeout_s=timeout_s)

    @checked
    async def withdraw_notes(self, who: str, asset: str, *, timeout_s: float = 60.0) -> list[Outcome]:
        """Open a party's unfrozen notes in public and pay them out, without the keeper. Each note has an outcome."""
        return await (await self._wallet(who)).withdraw(asset_id(asset), timeout_s=timeout_s)

    async def _party(self, who: str) -> bytes:
        return await self._answered(lambda: self._with_names(partial(self._account, who)))

    async def _wallet(self, who: str) -> Wallet:
        if self._open_wallet is None:
            raise InvalidInput("this ledger has no wallet", hint="Open it with p2pledger.connect", code="usage")
        return self._open_wallet(self.client, await self._party(who), self._keypairs)

    async def _units(self, asset: str, amount: Written) -> tuple[bytes, int]:
        """Convert an amount without asking the node about its asset."""
        named, names = asset_id(asset), await self._names_again(fresh=False)
        if named not in names.decimals and named not in (names := await self._names_again(fresh=True)).decimals:
            raise InvalidInput(f"there is no asset {asset}", code="unknown_asset")
        return named, units_of(str(_plain("amount", amount)), names.decimals[named], asset)

    @checked
    async def do(self, operation: str, /, *, once: str = "", timeout_s: float = 60.0, **fields: Written) -> Outcome:
        """Execute one operation by its name and fields. ``trade`` is accepted too, with that method's arguments."""
        return await self.all_of([(operation, fields)], once=once, timeout_s=timeout_s)

    @checked
    async def all_of(
        self, operations: Sequence[tuple[str, Mapping[str, Written]]], *, once: str = "", timeout_s: float = 60.0
    ) -> Outcome:
        """Execute several operations atomically. ``once`` is an idempotency key, as in ``Client.transact``."""

        async def prepare() -> tuple[list[Operation], bytes, list[Keypair]]:
            made = await self._made(operations)
            if self.client.has_signed(once):
                return made, bytes(32), []  # What it refers to may be gone since: nobody can say who signs it now.
            return made, *await self._with_names(lambda names: signed_by(self.client, made, self._keypairs, names))

        with preparing():
            made, payer, keypairs = await self._answered(prepare, timeout_s)
        return await self.client.transact(made, payer, keypairs, timeout_s=timeout_s, once=once)

    @checked
    async def draft(self, operation: str, /, **fields: Written) -> Draft:
        """Like ``do``, but return an unsigned draft with the longest validity that the network allows."""
        return await self.draft_of([(operation, fields)])

    @checked
    async def draft_of(self, operations: Sequence[tuple[str, Mapping[str, Written]]]) -> Draft:
        """Like ``all_of``, but return an unsigned draft."""

        async def make() -> Draft:
            return await drafted(self.client, await self._made(operations), await self.names())

        return await self._answered(make)

    @checked
    async def sign(self, draft: Draft) -> Draft:
        """Sign a draft with the local keys that it requires. Read its text first.

        Raises InvalidInput ``wrong_network``, ``expired``, or ``no_key`` if it requires none of them.
        """
        status = await self._answered(self.client.status)
        draft.check(self.client.genesis.network_id, status.final_height)
        await self._names_again(fresh=True)  # It also reads the key files.
        wanted = {key for policy in draft.asked.values() for key, _ in policy.keys}
        signing = [keypair for keypair in self._keypairs if keypair.public_key in wanted]
        if not signing:
            raise InvalidInput("the draft needs none of the local keys", code="no_key")
        if any(keypair.is_external for keypair in signing):
            return await trio.to_thread.run_sync(draft.sign, *signing)
        return draft.sign(*signing)

    @checked
    async def submit(self, draft: Draft, *, timeout_s: float = 60.0) -> Outcome:
        """Submit a fully signed draft, and return its outcome. Submitting any copy again returns the same outcome.

        Raises InvalidInput ``unsigned``, naming the missing signers, or the errors of ``Client.submit_and_wait``.
        """
        draft.check(self.client.genesis.network_id)
        [outcome] = await self.client.submit_and_wait([draft.signed], timeout_s=timeout_s)
        return outcome

    @checked
    async def post(
        self, draft: Draft, *, by: str, deadline: str | timedelta = "24h", sign: bool = True, timeout_s: float = 60.0
    ) -> PostedDraft:
        """Post an unsigned draft on the ledger.

        With ``sign``, ``by`` also signs it if it needs this account and others.

        ``deadline`` is a duration (``30m``, ``8h``, ``3d``) or a time with its offset. Posting a draft again returns
        the first one while that is open or executed. Raises ``Refused``.
        """
        drafts, account = await self._posted(by, timeout_s)
        return await drafts.post(draft, account, deadline, self._now_ms, sign=sign)

    @checked
    async def drafts(self, who: str, *, ended: bool = False) -> list[PostedDraft]:
        """Return the open drafts that a party has posted or is asked to sign; with ``ended``, also the others."""
        drafts, account = await self._posted(who)
        return await self._answered(lambda: drafts.of(account, ended=ended))

    @checked
    async def posted(self, draft: str | bytes) -> PostedDraft:
        """Return the posted draft with this ``id`` or unique prefix."""
        drafts = PostedDrafts(self.client, (), await self._names_again(fresh=True))
        identifier = await self._draft_id(draft)
        return await self._answered(lambda: drafts.get(identifier))

    @checked
    async def sign_posted(self, draft: str | bytes, *, by: str, timeout_s: float = 60.0) -> PostedDraft:
        """Sign a posted draft. The last signature executes it, and signing again has no effect.

        Raises ``Refused`` if the ledger refuses its operations. The draft then stays open, without this signature.
        """
        drafts, account = await self._posted(by, timeout_s)
        return await drafts.sign(await self._draft_id(draft), account)

    @checked
    async def decline(self, draft: str | bytes, *, by: str, reason: str = "", timeout_s: float = 60.0) -> PostedDraft:
        """End a posted draft for everybody. Raises ``Refused`` if it has been executed or has expired."""
        drafts, account = await self._posted(by, timeout_s)
        return await drafts.decline(await self._draft_id(draft), account, reason)

    async def _draft_id(self, draft: str | bytes) -> bytes:
        return await self._answered(lambda: identifier_named(self.client, "draft", draft))

    async def _account(self, who: str, names: Names) -> bytes:
        names = await self._answered(lambda: with_accounts(self.client, names, who))
        return bytes(field_value(Account("account"), who, names))

    async def _posted(self, who: str, timeout_s: float = 60.0) -> tuple[PostedDrafts, bytes]:
        names = await self._answered(lambda: self.names(fresh=True), timeout_s)
        return PostedDrafts(self.client, self._keypairs, names, timeout_s), await self._account(who, names)

    @checked
    async def recovery(self, who: str) -> Recovery:
        """Return an account's keys, guardians and latest recovery."""
        account = await self._account(who, await self._names_again(fresh=True))
        return (await self._answered(lambda: self.client.recovery(account))).statement

    @checked
    async def board(self, security: str = "") -> list[Posting]:
        """Return the indications and requests on the over-the-counter board that everybody may answer."""

        async def ask() -> list[Posting]:
            return postings_of(await board_of(self.client, security), await self.names(fresh=True))

        return await self._answered(ask)

    @checked
    async def cap_table(self, company: str) -> companies.Ownership:
        """Return a company's classes, pools and holders with their certificates. ``services.ocf`` has past dates."""
        account = await self._account(company, names := await self._names_again(fresh=True))
        answer = await self._answered(lambda: cap_table_of(self.client, account))
        return companies.ownership_of(answer.statement, names)

    @checked
    async def certificate_chain(self, company: str, label: str) -> list[companies.Certificate]:
        """Return a share certificate with its predecessors and successors, the oldest first."""
        account = await self._account(company, names := await self._names_again(fresh=True))
        answer = await self._answered(lambda: chain_of(self.client, account, label))
        return [companies.certificate_of(line, names) for line in answer.statement.lines]

    @checked
    async def vesting(self, company: str, grant: str) -> companies.Grant:
        """Return an option grant with its instalments, and what has vested by today."""
        account = await self._account(company, names := await self._names_again(fresh=True))
        answer = await self._answered(lambda: vesting_of(self.client, account, grant))
        return companies.grant_of(answer.statement, names)

    @checked
    async def reorganisation(self, action: str) -> reorganised.Reorganisation:
        """Return a split, merger, tender or the like. ``market.announce_reorganisation`` announces one."""
        answer = await self._answered(lambda: reorganised.reorganisation_named(self.client, action))
        return reorganised.reorganisation_of(answer.statement, await self._names_again(fresh=True))

    @checked
    async def outturns(self, who: str) -> list[reorganised.ExpectedOutturn]:
        """Return a party's elections, and what announced reorganisations would bring it."""
        party = await self._account(who, names := await self._names_again(fresh=True))
        answer = await self._answered(lambda: reorganised.outturns_of(self.client, party))
        return [reorganised.outturn_of(line, names) for line in answer.statement.lines]

    @checked
    async def negotiations(self, who: str) -> list[Posting]:
        """Return the open indications, requests and quotes by a party or to it."""
        names = await self._names_again(fresh=True)
        party = await self._account(who, names)
        return postings_of(await self._answered(lambda: negotiations_of(self.client, party)), names)

    @checked
    async def offerings(self, security: str = "") -> list[offered.Offering]:
        """Return the offerings and campaigns, the latest close first. ``market.subscribe`` subscribes to one."""
        answer, names = await self._answered(lambda: offered.offerings_of(self.client, security)), await self.names()
        return [offered.offering_of(line, names) for line in answer.statement.lines]

    @checked
    async def offering(self, offering: str | bytes) -> offered.Offering:
        """Return the terms and results of an offering or a campaign."""
        answer = await self._answered(lambda: offered.offering_named(self.client, offering))
        return offered.offering_of(answer.statement, await self.names())

    @checked
    async def campaign(self, campaign: str | bytes) -> offered.Campaign:
        """Return a campaign with its money and milestones."""
        answer = await self._answered(lambda: offered.campaign_named(self.client, campaign))
        return offered.campaign_of(answer.statement, await self.names())

    @checked
    async def subscriptions(self, offering: str | bytes = "", who: str = "") -> list[offered.Subscription]:
        """Return an offering's subscriptions; or a party's, to that offering or to all that are running."""
        names = await self._names_again(fresh=True)
        party = (await self._account(who, names)).hex() if who else ""
        answer = await self._answered(lambda: offered.subscriptions_of(self.client, names, offering, party))
        return [offered.subscription_of(line, names) for line in answer.statement.lines]

    @checked
    async def check_draw(self, offering: str | bytes) -> offered.CheckedDraw:
        """Repeat a finished lottery on this machine, and compare it with the ledger's result."""
        return await self._answered(lambda: offered.checked_draw(self.client, offering))

    @checked
    async def vote(self, vote: str | bytes) -> Vote:
        """Return a holders' vote with its count and result. ``market.call_vote`` calls one."""
        return vote_of((await self._answered(lambda: vote_named(self.client, vote))).statement)

    @checked
    async def votes(self, asset: str) -> list[Vote]:
        """Return the holders' votes in which an asset is a class, the latest record date first."""
        answer = await self._answered(lambda: votes_of(self.client, asset))
        return [vote_of(line) for line in answer.statement.lines]

    @checked
    async def ballots(self, vote: str | bytes, who: str = "") -> list[Ballot]:
        """Return who voted how; or all votes that a party has as a holder, a customer or a proxy, cast or not."""
        names = await self._names_again(fresh=True)
        party = await self._account(who, names) if who else b""
        answer = await self._answered(lambda: ballots_of(self.client, vote, party))
        return [ballot_of(line, names) for line in answer.statement.lines]

    @checked
    async def restrictions(self, asset: str) -> ShareRestrictions:
        """Return the transfer restrictions of a share. ``market.restrict_transfers`` sets them."""
        answer = await self._answered(lambda: self.client.restrictions(asset_id(asset)))
        return restrictions_of(answer.statement, await self._names_again(fresh=True))

    @checked
    async def sale(self, sale: str | bytes) -> Sale:
        """Return a sale of restricted shares, or a drag-along. ``market.offer_sale`` and ``propose_drag`` make them."""
        answer = await self._answered(lambda: sale_named(self.client, sale))
        return sale_of(answer.statement, await self._names_again(fresh=True))

    @checked
    async def sales(self, who: str) -> list[Sale]:
        """Return the open sales and drag-alongs by a party, to it, or on which it may have a right."""
        names = await self._names_again(fresh=True)
        party = await self._account(who, names)
        answer = await self._answered(lambda: sales_of(self.client, party))
        return [sale_of(line, names) for line in answer.statement.lines]

    @checked
    async def books(self, *, venue: str = "", security: str = "", symbol: str = "") -> list[trading.Book]:
        """Return the order books that pass the filters. ``market.set_book`` lists a security in a new one."""
        names = await self._names_with(venue, fresh=True)
        answer = await self._answered(lambda: books_of(self.client, names, venue, security, symbol))
        return [trading.book_of(line, names) for line in answer.statement.lines]

    @checked
    async def book(self, book: str) -> trading.Book:
        """Return an order book by ``SYMBOL@VENUE``, or by a symbol that only one venue has."""

        async def ask(names: Names) -> trading.Book:
            return trading.book_of(await book_named(self.client, names, book), names)

        return await self._answered(lambda: self._with_names(ask))

    @checked
    async def depth(self, book: str, *, levels: int = 10) -> trading.Depth:
        """Return up to 1,000 price levels of each side of a book, and in a call its indicative price."""

        async def ask(names: Names) -> trading.Depth:
            identifier = (await book_named(self.client, names, book)).book
            return trading.depth_of((await self.client.book(identifier, levels=levels)).statement, names)

        if levels > MAX_LEVELS:
            raise InvalidInput(f"a depth has at most {MAX_LEVELS:,} levels", code="usage")
        return await self._answered(lambda: self._with_names(ask))

    @checked
    async def trading_orders(self, who: str = "", *, book: str = "") -> list[trading.TradingOrder]:
        """Return a party's open trading orders, or those in one book. Without ``who``, a venue gets all in its book."""
        names = await self._names_with(who, fresh=True)
        answer = await self._answered(lambda: trading_orders_of(self.client, names, who, book))
        return [trading.order_of(line, names) for line in answer.statement.lines]

    @checked
    async def trading_order(self, order: str | bytes, *, by: str = "") -> trading.TradingOrder:
        """Return a trading order by its ``id`` or a prefix, or an open one of ``by`` by its own reference."""

        async def ask(names: Names) -> trading.TradingOrder:
            account = await self._account(by, names) if by else b""
            identifier = await trading_order_named(self.client, names, order, account)
            return trading.order_of((await self.client.trading_order(identifier)).statement, names)

        return await self._answered(lambda: self._with_names(ask))

    @checked
    async def buy(
        self,
        /,
        who: str,
        book: str,
        quantity: str | int | Decimal,
        *,
        price: str | int | Decimal | None = None,
        market: bool = False,
        time_in_force: str = "",
        once: str = "",
        timeout_s: float = 60.0,
        **fields: Written,
    ) -> trading.OrderOutcome:
        """Enter a bid at the limit ``price``, or a ``market`` order that it caps. The outcome has the ``order``.

        ``time_in_force`` is day, gtc, ioc or fok. ``fields`` are the others of ``enter_trading_order``, such as
        ``reference`` and ``expires_ms``.
        """
        terms = trading.order_terms(price, market, time_in_force, **fields)
        return await self._ordered(
            {**terms, "by": who, "book": book, "side": "buy", "quantity": quantity}, once, timeout_s
        )

    @checked
    async def sell(
        self,
        /,
        who: str,
        book: str,
        quantity: str | int | Decimal,
        *,
        price: str | int | Decimal | None = None,
        market: bool = False,
        time_in_force: str = "",
        once: str = "",
        timeout_s: float = 60.0,
        **fields: Written,
    ) -> trading.OrderOutcome:
        """Enter an ask, with the arguments of ``buy``."""
        terms = trading.order_terms(price, market, time_in_force, **fields)
        return await self._ordered(
            {**terms, "by": who, "book": book, "side": "sell", "quantity": quantity}, once, timeout_s
        )

    @checked
    async def replace_trading_order(
        self,
        order: str | bytes,
        *,
        by: str = "",
        quantity: str | int | Decimal | None = None,
        price: str | int | Decimal | None = None,
        time_in_force: str = "",
        expires_ms: str | int | None = None,
        reference: str = "",
        once: str = "",
        timeout_s: float = 60.0,
    ) -> trading.OrderOutcome:
        """Replace a trading order, keeping the terms that are not given. ``quantity`` includes what has filled."""
        terms = trading.replacement_terms(order, by, quantity, price, time_in_force, expires_ms, reference)
        return await self._ordered(terms, once, timeout_s)

    @checked
    async def cancel_trading_order(
        self, order: str | bytes, *, by: str = "", once: str = "", timeout_s: float = 60.0
    ) -> trading.OrderOutcome:
        """Cancel the rest of a trading order, named as in ``trading_order``. ``by`` may be the book's venue."""

        async def ask(names: Names) -> bytes:
            return await trading_order_named(self.client, names, order, await self._account(by, names) if by else b"")

        identifier = await self._answered(lambda: self._with_names(ask), timeout_s)
        fields: dict[str, Written] = {"order": identifier.hex(), **({"by": by} if by else {})}
        outcome = await self.all_of([("cancel_trading_order", fields)], once=once, timeout_s=timeout_s)
        return await self._with_order(outcome, identifier)

    async def _ordered(self, fields: Mapping[str, Written], once: str, timeout_s: float) -> trading.OrderOutcome:
        outcome = await self.all_of([("enter_trading_order", fields)], once=once, timeout_s=timeout_s)
        return await self._with_order(outcome, bytes.fromhex(outcome.made))

    async def _with_order(self, outcome: Outcome, identifier: bytes) -> trading.OrderOutcome:
        line = await trading.order_after(self.client, identifier) if outcome.ok else None
        order = None if line is None else trading.order_of(line, self._names or Names())
        return replace(trading.OrderOutcome(*astuple(outcome)), order=order)

    @checked
    async def deploy_program(
        self,
        who: str,
        source: program_calls.Source,
        arguments: Arguments = (),
        *,
        allow: program_calls.Allow = (),
        name: str = "",
        slots: int = 1_024,
        once: str = "",
        timeout_s: float = 60.0,
    ) -> ProgramOutcome:
        """Compile a Vyper file, deploy it, and publish its source and ABI. The outcome's ``made`` is the program.

        ``allow`` is the most that the constructor may take, such as ``100.00 CNY@ICBC``. ``name`` is by default the
        file's. Raises InvalidInput ``compile_error`` or ``missing_extra``.
        """
        compiled, names = await program_calls.compiled_of(source), await self._names_with(who, fresh=True)
        # A repeated deployment must name the same program.
        salt = sha256(once.encode()).digest()[:16] if once else os.urandom(16)
        terms: dict[str, Any] = {"name": name, "slots": slots, "salt": salt}
        prepared = program_calls.prepare_deployment(names, self._now_ms, who, compiled, arguments, allow, **terms)
        return await self._run(prepared, once, timeout_s)

    @checked
    async def call_program(
        self,
        who: str,
        program: str | bytes,
        function: str,
        arguments: Arguments = (),
        *,
        allow: program_calls.Allow = (),
        gas: int = DEFAULT_GAS,
        once: str = "",
        timeout_s: float = 60.0,
    ) -> ProgramOutcome:
        """Call a program, by its identifier or ``NAME@DEPLOYER``. It can take from ``who`` only what ``allow`` states.

        ``arguments`` are a dict or a list of names, decimal amounts and the like (docs/reference/programs.md).
        """
        prepared = await self._call(who, program, function, arguments, allow, gas, self.client.has_signed(once))
        return await self._run(prepared, once, timeout_s)

    @checked
    async def draft_program_call(
        self,
        who: str,
        program: str | bytes,
        function: str,
        arguments: Arguments = (),
        *,
        allow: program_calls.Allow = (),
        gas: int = DEFAULT_GAS,
    ) -> Draft:
        """Like ``call_program``, but return an unsigned draft. Its text has the call, and what that may take."""
        operation = (await self._call(who, program, function, arguments, allow, gas)).operation
        return await self._answered(lambda: self._with_names(partial(drafted, self.client, [operation])))

    @checked
    async def read_program(
        self, program: str | bytes, function: str, arguments: Arguments = (), *, who: str = ""
    ) -> Any:
        """Return the result of a view function, called by ``who`` or by nobody. Raises ``ProgramFailed``."""
        prepared = await self._call(who, program, function, arguments, (), MAX_GAS)
        return await self._answered(lambda: program_calls.read(self.client, prepared))

    @checked
    async def trace_program(
        self,
        who: str,
        program: str | bytes,
        function: str,
        arguments: Arguments = (),
        *,
        allow: program_calls.Allow = (),
        gas: int = DEFAULT_GAS,
    ) -> Simulation:
        """Return what a call would do now, with its payments and source lines. Nothing is signed or sent."""
        prepared = await self._call(who, program, function, arguments, allow, gas)
        return await self._answered(lambda: program_calls.simulation_of(self.client, prepared, traces=True))

    @checked
    async def trace_program_run(self, program: str | bytes, run: str) -> Simulation:
        """Trace a past run, by the ``id`` from ``program_runs``. It needs a node with an index."""
        opened = await self._opened(program, "")
        return await self._answered(lambda: program_history.traced_run(self.client, opened, run))

    @checked
    async def program(self, program: str | bytes, *, who: str = "") -> Program:
        """Return a program with its functions, its source and its state, as the caller ``who`` sees that."""
        opened, caller = await self._opened(program, who), await self._caller(who)
        return await self._answered(lambda: program_calls.described(self.client, opened, caller))

    @checked
    async def programs(self, who: str = "") -> list[Program]:
        """Return a party's programs, or all that may be read, the newest first."""
        names = await self._names_with(who, fresh=True)
        answer = await self._answered(lambda: programs_of(self.client, names, who))
        return [program_calls.program_of(line, names) for line in answer.statement.lines]

    @checked
    async def program_runs(self, program: str | bytes, *, who: str = "", since: int = 0) -> list[Run]:
        """Return a program's runs from a height on, failed ones too; or only those of ``who``. It needs an index."""
        opened, caller = await self._opened(program, who), await self._caller(who)
        return await self._answered(lambda: program_history.runs_of(self.client, opened, caller, since))

    @checked
    async def program_events(self, program: str | bytes, *, who: str = "", since: int = 0) -> list[ProgramEvent]:
        """Return the events of these runs, the oldest first."""
        return [event for run in await self.program_runs(program, who=who, since=since) for event in run.events]

    @checked
    async def verify_program(self, program: str | bytes, source: str | os.PathLike[str] = "") -> Verification:
        """Compile the published source, or a file, and compare it with the deployed code and the published ABI."""
        names = await self._names_again(fresh=True)
        line = await self._answered(lambda: program_named(self.client, names, program))
        return await self._answered(lambda: program_calls.verified(self.client, names, line, source), 180.0)

    @checked
    async def publish_price(self, who: str, name: str, price: str | int | Decimal, *, day: str = "") -> Outcome:
        """Publish the price of one unit, or a rate, for a date (by default today in UTC). Contracts can read it."""
        value = _plain("price", price)
        with suppress(ValueError):  # The ledger takes only the shortest form, and refuses what is no number.
            value = plain_number(str(value))
            value = value.rstrip("0").rstrip(".") if "." in value else value
        return await self.do(
            "publish_value", by=who, name=name, value=value, day=day or day_text(self._now_ms // DAY_MS)
        )

    @property
    def _now_ms(self) -> int:
        return time.time_ns() // 1_000_000 + self._ahead_ms()

    async def _caller(self, who: str) -> bytes:
        return await self._account(who, await self.names()) if who else b""

    async def _opened(self, program: str | bytes, who: str) -> OpenedProgram:
        async def ask() -> OpenedProgram:
            names = await self.names(fresh=True)
            line = await program_named(self.client, names, program)
            return await open_program(self.client, names, line, self._now_ms, await self._caller(who))

        return await self._answered(ask)

    async def _call(
        self,
        who: str,
        program: str | bytes,
        function: str,
        arguments: Arguments,
        allow: program_calls.Allow,
        gas: int,
        is_repeated: bool = False,
    ) -> program_calls.Prepared:
        async def prepare(names: Names) -> program_calls.Prepared:
            names, terms = await with_accounts(self.client, names, who), (program, function, arguments, allow, gas)
            return await program_calls.prepare_call(self.client, names, self._now_ms, who, *terms, is_repeated)

        return await self._answered(lambda: self._with_names(prepare))

    async def _run(self, prepared: program_calls.Prepared, once: str, timeout_s: float) -> ProgramOutcome:
        first, *later = prepared.transactions(self.client.genesis.parameters.max_transaction_bytes)
        with preparing():
            sign = partial(signed_by, self.client, first[:1])
            payer, keys = await self._answered(lambda: self._with_names(lambda names: sign(self._keypairs, names)))
            expected = await self._answered(lambda: program_calls.forecast(self.client, prepared))
        outcome = await self.client.transact(first, payer, keys, timeout_s=timeout_s, once=once)
        for number, files in enumerate(later if outcome.ok else ()):
            key = once and f"{once} file {number}"
            (await self.client.transact(files, payer, keys, timeout_s=timeout_s, once=key)).check()
        return await self._answered(lambda: program_calls.outcome_of(self.client, prepared, outcome, expected))

    async def _made(self, operations: Sequence[tuple[str, Mapping[str, Written]]]) -> list[Operation]:
        spoken: list[tuple[str, Mapping[str, Written]]] = []
        if not operations:
            raise InvalidInput("there is no operation", hint="Name one, such as ('transfer', {...})", code="usage")
        for name, fields in operations:
            spoken += _legs(fields) if name == _TRADE else [(name, fields)]
        return [await self.operation(name, **fields) for name, fields in spoken]

    async def operation(self, name: str, /, **fields: Written) -> Operation:
        """Build an operation for ``client.transact``. Raises InvalidInput, naming the wrong field."""
        plain = {field: _plain(field, value) for field, value in fields.items() if value is not None}
        now_ms = self._now_ms
        plain, _ = with_offsets(name, with_expiry(plain, now_ms), now_ms)
        return await self._with_names(lambda names: self._operation(name, plain, names))

    async def signing(self, operations: Sequence[Operation], *, payer: str = "") -> tuple[bytes, list[Keypair]]:
        """Return the fee payer and the local keys for ``client.transact``. Raises InvalidInput ``no_key``.

        ``payer`` signs too. By default the first required signer pays.
        """

        async def ask(names: Names) -> tuple[bytes, list[Keypair]]:
            accounts: tuple[bytes, ...] = (await self._account(payer, names),) if payer else ()
            if operations or not payer:
                accounts += await _signers(self.client, operations, may_be_none=bool(payer))
            return accounts[0], await keys_for(self.client, accounts, self._keypairs, names)

        return await self._answered(lambda: self._with_names(ask))

    async def clock_ms(self) -> int:
        """Return this machine's Unix time, plus the time by which a development cluster's clocks were advanced."""
        return self._now_ms

    async def _with_names(self, work: Callable[[Names], Awaitable[_T]]) -> _T:
        """Run ``work`` with the cached names, and once more with fresh ones if it lacks a name or a key."""
        try:
            return await work(await self.names())
        except InvalidInput as error:
            if error.code not in _UNKNOWN:
                raise
        return await work(await self.names(fresh=True))

    async def _operation(self, name: str, plain: Mapping[str, Any], names: Names) -> Operation:
        plain, names = await completed(self.client, names, name, plain)
        return operation_of(name, plain, replace(names, say=_warn_of_amounts), os.urandom(16))

    @checked
    async def holdings(self, who: str, *, at: str | int = "", confidential: bool = False) -> Holdings:
        """Return an account's free amounts, by asset.

        ``at`` selects an earlier state: a height, a time (``2026-03-02T17:00+08:00``), or the end of a date. That needs
        a node with an index (``--index``). ``confidential`` returns the unfrozen notes, and needs the owner's key.
        """
        if confidential:
            if at != "":
                raise InvalidInput("confidential holdings are known only for the present", code="usage")
            lines = await self._answered((await self._wallet(who)).balances)
            return Holdings({asset_text(line.asset): amount_of(line.free, line.decimals) for line in lines})

        async def ask(names: Names) -> Holdings:
            account = await self._account(who, names)
            if at == "":
                found = (await self.client.holdings(account)).lines
            else:
                async with self.client.at(at) as past:
                    found = (await past.holdings(account)).lines
            if any(line.asset not in names.decimals for line in found):
                names = await self.names(fresh=True)
            free = {line.asset: Decimal(line.free).scaleb(-names.decimals[line.asset]) for line in found}
            return Holdings({asset_text(asset): amount for asset, amount in free.items()})

        return await self._answered(lambda: self._with_names(ask))

    async def record_proof(self, name: str | bytes) -> bytes:
        """Return the file that proves a retired record. ``p2pledger.check_record`` verifies it and returns its rows.

        ``name`` is the identifier of any record, a unique prefix, or an instruction's reference. It needs an index.
        """

        async def ask() -> bytes:
            return await self.client.record_proof(await record_named(self.client, await self.names(), name))

        return await self._answered(ask)

    def events(self, account: str, *, asset: str = "", after: str | int = "", until: str | int | None = None) -> Events:
        """Iterate over an account's events in order, including future ones. It needs a node with an index.

        ``after`` is the ``cursor`` of the last processed event, a height, ``now``, or "" for the first block. ``until``
        is the last height, ``now``, or None for no end. ``asset`` (``CNY@ICBC``) selects the movements of one asset.
        """
        return Events(self.client, partial(self._names_with, account), account, asset, after, until)

    def executions(self, account: str, *, after: str | int = "", until: str | int | None = None) -> Executions:
        """Like ``events``, for the executions of an account's trading orders, and of all orders in a venue's books."""
        return Executions(self.client, partial(self._names_with, account), account, "", after, until)

    async def _names_with(self, account: str, fresh: bool) -> Names:
        known = await self._names_again(fresh)
        return await self._answered(lambda: with_accounts(self.client, known, account))

    async def _names_again(self, fresh: bool) -> Names:
        return await self._answered(lambda: self.names(fresh=fresh))

    async def _answered(self, ask: Callable[[], Awaitable[_T]], timeout_s: float = 60.0) -> _T:
        """What ``ask`` finds out. Where the session is lost, a node that answers is asked again."""
        self.client.check_loop()
        with trio.move_on_after(timeout_s):
            while True:
                try:
                    return await ask()
                except ConnectionLost:
                    await self.client.reconnect()
        hint = "Try again: nothing was sent"
        raise TimedOut(f"no node answered within {timeout_s:g} s", why=self.client.why_late, hint=hint)

    async def names(self, *, fresh: bool = False) -> Names:
        """Return the resolver for parties, nodes, keys and decimals. It is cached unless ``fresh``."""
        if self._names is None or fresh or self._names_since != self.client.times_restored:
            self._names_since = self.client.times_restored
            files = self._key_files()
            known = {keypair.public_key: keypair for keypair in (*files.values(), *self._keypairs)}
            self._keypairs = tuple(known.values())  # A key that is known already may have been unlocked.
            keys = {name: keypair.public_key for name, keypair in files.items()}
            self._names = replace(await all_names(self.client), keys=keys)
        return self._names


def _legs(fields: Mapping[str, Written]) -> list[tuple[str, Mapping[str, Written]]]:
    """The two transfers of a trade."""
    for name in [*fields, *_OF_A_TRADE]:
        if name in fields and name in _OF_A_TRADE:
            continue
        what = f"there is no field {name!r}" if name in fields else f"field {name} is missing"
        hint = f"It has {', '.join(_OF_A_TRADE)}"
        raise InvalidInput(what, where=_TRADE, hint=hint, code="unknown_field" if name in fields else "missing_field")
    seller, buyer, security, quantity, price = (fields[name] for name in _OF_A_TRADE)
    amount, _, money = str(price).strip().rpartition(" ")
    if not amount or "@" not in money:
        hint = "Write the amount and the money, such as '5012.50 CNY@ICBC'"
        raise InvalidInput(f"{price!r} is not a price", hint=hint, code="bad_field")
    return [
        ("transfer", {"source": seller, "target": buyer, "asset": security, "amount": quantity}),
        ("transfer", {"source": buyer, "target": seller, "asset": money, "amount": amount}),
    ]


async def drafted(
    client: Client, operations: Sequence[Operation], names: Names, *, payer: bytes = b"", max_fee: int | None = None
) -> Draft:
    """Return a draft of operations for all required signers. Without ``payer``, the first one pays the fee."""
    accounts: tuple[bytes, ...] = (payer,) if payer else ()
    accounts += await _signers(client, operations, may_be_none=bool(payer))
    window = client.genesis.parameters.replay_window
    transaction = await client.draft(operations, accounts[0], max_fee=max_fee, valid_heights=window)
    asked = {one: Policy.decode((await client.party(one)).policy) for one in dict.fromkeys(accounts)}
    return Draft(transaction, asked, names=await with_terms(client, names, operations))


def _warn_of_amounts(note: str) -> None:
    """Log that a plain integer counted smallest units. Unlike ``warnings``, a log cannot stop a released program."""
    if IN_SMALLEST_UNITS in note:
        logging.getLogger("p2pledger").warning("%s", note)


def _plain(name: str, value: Any) -> Any:
    """As ``operation_of`` takes it: numbers as people write them, not as smallest units."""
    match value:
        case float():
            why = "a float is not exact"
            raise InvalidInput(
                f"field {name} is {value!r}", why=why, hint="Use a string or a Decimal", code="bad_field"
            )
        case bool() | str() | bytes():
            return value
        case int() | Decimal():
            return f"{value:f}" if isinstance(value, Decimal) else str(value)
        case Mapping():
            return {key: _plain(f"{name}.{key}", inner) for key, inner in value.items()}
        case Sequence():
            return [_plain(name, inner) for inner in value]
    raise InvalidInput(f"field {name} is {value!r}", hint="Use a string, an int or a Decimal", code="bad_field")


async def all_names(client: Client) -> Names:
    """Return the resolver for all parties, nodes and assets. Founders keep the names that the genesis gives them."""
    founders = {member.name: member.account for member in client.genesis.members}
    accounts = {**await named_accounts(client), **founders}
    nodes, imitated = await named_nodes(client), await imitated_accounts(client, accounts)
    names = Names(accounts, await all_decimals(client), nodes=nodes, imitated=imitated)
    return await with_accounts(client, names, TYPED.get())


async def named_accounts(client: Client) -> dict[str, bytes]:
    """Return the accounts of all parties by name. Of two with the same name, the first counts."""
    accounts: dict[str, bytes] = {}
    for line in (await all_pages(client.directory)).statement.lines:
        if line.name:
            accounts.setdefault(line.name, line.account)
    return accounts


async def all_decimals(client: Client) -> dict[bytes, int]:
    """Return the decimals of every asset."""
    known: dict[bytes, int] = {}
    after = b""
    while True:
        lines = (await client.assets(after=after, limit=_PAGE)).lines
        known.update({line.asset: line.decimals for line in lines})
        if len(lines) < _PAGE:
            return known
        after = lines[-1].asset


async def signed_by(
    client: Client, operations: Sequence[Operation], keypairs: Iterable[Keypair], names: Names
) -> tuple[bytes, list[Keypair]]:
    """Return the fee payer and the required keys. Raises InvalidInput ``no_key`` if one is missing."""
    accounts = await _signers(client, operations)
    return accounts[0], await keys_for(client, accounts, keypairs, names)


async def _signers(client: Client, operations: Sequence[Operation], *, may_be_none: bool = False) -> tuple[bytes, ...]:
    """The accounts that have to sign, as the state is now."""
    accounts = (await client.signers([encode(operation.values()) for operation in operations])).statement.accounts
    if not accounts and not may_be_none:
        raise no_signers(operations)
    return tuple(accounts)


def no_signers(operations: Sequence[Operation] = ()) -> InvalidInput:
    """Return the error for operations of which no signer is known."""
    if operations and all(isinstance(each, FulfilEscrow) for each in operations):
        hint = "As 'signers', name those of the escrow who sign. If it has none, name any account of yours"
        return InvalidInput("nobody is named to sign the fulfilment", hint=hint, code="no_signers")
    hint = "Check the operation's identifiers and assets"
    if len(operations) == 1 and (grant := getattr(operations[0], "grant", "")):
        return InvalidInput(f"the share class has no grant {grant}", hint=hint, code="no_signers")
    return InvalidInput("the operation refers to a record that does not exist", hint=hint, code="no_signers")
