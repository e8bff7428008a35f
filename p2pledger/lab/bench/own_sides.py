"""The workload *own-sides*: both brokers instruct each trade for their customers, and it settles in real time.

Each side names its own customer's sub-account, and only the other broker. The ledger matches the two by their terms.
They are separate transactions, which fall due together and go to different nodes. A broker signs its sides in bundles.

A side's latency ends when it has entered. Settlement follows in later blocks, so the time that it still needs after the
last side counts against the rate. The recount expects exactly the trades of which both sides have entered.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final

import trio

from p2pledger.client.access.consortium import DEPOSITORIES
from p2pledger.client.api.client import Client
from p2pledger.client.api.sending.bundling import Unsigned, sign_transactions
from p2pledger.cluster.local import Cluster
from p2pledger.engine.ledger.tables import Table
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.venue import CALENDAR, VENUE, WITHIN_S, VenueDesk
from p2pledger.lab.load.books import Books
from p2pledger.lab.load.generator import Ended
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.trades import Trade, World
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.transactions import Open, Transaction, Transfer
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.market.parties import (
    AccountKind,
    OpenSubAccount,
    RegisterAccount,
    RegisterParty,
    RoleNumber,
    Tier,
)
from p2pledger.primitives.market.sides import build_side
from p2pledger.primitives.names import asset_id, genesis_account_id, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import Operation

SIDES: Final = 2
"""The transactions of one trade."""
_CUSTOMERS_PER_SECURITY: Final = 3
"""So many customers of each broker hold a security at the start, and sell it. All customers buy."""
_SIGNED_AT_ONCE: Final = 512
"""The trades whose sides may share signatures. That gives each of 16 brokers about two full bundles."""
_OPENED_AT_ONCE: Final = 8
_DEPOSITORY: Final = DEPOSITORIES[0]
_POLL_S: Final = 0.02
_DUE_AT_ONCE_MS: Final = 1_000
"""A task that is due so soon after the last side's block is a settlement. An unmatched side's task is days later."""


class OwnSidesDesk(VenueDesk):
    """Call ``open`` and then ``orders``, report each outcome to ``ended``, and ``wait_settled`` before the recount."""

    def __init__(self, cluster: Cluster, world: World, seed: int) -> None:
        super().__init__(cluster, world, 0)
        self._random = random.Random(f"p2pledger bench customers {seed}")
        self._money = world.moneys[0][0]
        self._securities = {text: at for at, text in enumerate(each for each in world.opening if each != self._money)}
        self._customers: dict[str, list[bytes]] = {}
        """Each broker's sub-accounts. Their numbers, modulo the number of securities, say which they hold."""
        self._first_sides: set[int] = set()
        self.books = Books(world)

    async def open(self, progress: Progress) -> None:
        """Open the market, and the customers' accounts. Raises P2PLedgerError if the ledger refuses an operation."""
        count = _CUSTOMERS_PER_SECURITY * len(self._securities)
        progress.echo(f"opening {count * len(self._world.brokers):,} customers' accounts")
        await self._execute([replace(self._calendar(), real_time=True)], VENUE.name)
        for broker in self._world.brokers:
            await self._open_customers(broker, count)

    async def _open_customers(self, broker: str, count: int) -> None:
        firm, depository = genesis_account_id(broker), genesis_account_id(_DEPOSITORY)
        policy = Policy.of(self._cluster.consortium.member_keys[broker].public_key)
        openings = [Open(firm, number.to_bytes(16), policy) for number in range(count)]
        parties = [opened_account_id(firm, each.salt, policy.values()) for each in openings]
        omnibus = RegisterAccount(firm, firm, depository, Tier.BROKER, AccountKind.OMNIBUS)
        await self._execute([omnibus, *openings], broker, _DEPOSITORY)
        registrations = [
            RegisterParty(depository, party, f"customer {party.hex()[:16]}", "", "CN", (RoleNumber.INVESTOR,))
            for party in parties
        ]
        await self._execute(registrations, _DEPOSITORY, broker)
        sub_accounts = [OpenSubAccount(firm, at.to_bytes(16), party) for at, party in enumerate(parties)]
        await self._execute(sub_accounts, broker)
        self._customers[broker] = [each.id for each in sub_accounts]
        deposits, securities = [], list(self._securities)
        for at, account in enumerate(self._customers[broker]):
            for asset in (self._money, securities[at % len(securities)]):
                units = self._world.opening[asset] // count
                deposits.append(Transfer(firm, account, asset_id(asset), units))
                self.books.transfer(asset, broker, account.hex(), units)
        await self._execute(deposits, broker)

    async def _execute(self, operations: Sequence[Operation], *signers: str) -> None:
        async with self._cluster.connect() as client:
            self._valid_until = await client.final_height() + self._cluster.genesis.parameters.replay_window * 9 // 10
        starts = range(0, len(operations), _OPENED_AT_ONCE)
        signed = [self._signed(operations[at : at + _OPENED_AT_ONCE], *signers) for at in starts]
        await self._send(signed, "the customers' accounts were not opened")

    def orders(self, trades: Iterator[Trade], valid_until: int) -> Iterator[Order]:
        """Yield both sides of each trade. An order's trade names the customers' accounts."""
        genesis = self._cluster.genesis
        max_bytes = genesis.parameters.max_transaction_bytes
        while some := list(islice(trades, _SIGNED_AT_ONCE)):
            sides = [side for trade in some for side in self._sides(trade, valid_until)]
            signed = sign_transactions([each for _, each in sides], has_bundles=True, max_bytes=max_bytes)
            for (trade, _), (identifier, data) in zip(sides, signed, strict=True):
                yield Order(trade, identifier, valid_until, data)

    def _sides(self, trade: Trade, valid_until: int) -> Iterable[tuple[Trade, Unsigned]]:
        holders = self._customers[trade.seller][self._securities[trade.source] :: len(self._securities)]
        seller, buyer = self._random.choice(holders), self._random.choice(self._customers[trade.buyer])
        of_customers, genesis = replace(trade, seller=seller.hex(), buyer=buyer.hex()), self._cluster.genesis
        security, money = asset_id(trade.source), asset_id(trade.money)
        for broker, own, other in ((trade.seller, seller, trade.buyer), (trade.buyer, buyer, trade.seller)):
            counterparty = genesis_account_id(other)
            deliverer, receiver = (own, counterparty) if own == seller else (counterparty, own)
            side = build_side(
                own,
                counterparty,
                (Leg(deliverer, receiver, security, trade.quantity), Leg(receiver, deliverer, money, trade.price)),
                own_reference=f"T-{trade.number}",
                common_reference="",
                trade_day=self._day,
                settle_day=self._day,
                calendar=CALENDAR,
                money=money,
                market_tolerances=(),
            )
            payer, fee = genesis_account_id(broker), genesis.parameters.least_fee
            body = Transaction(genesis.network_id, valid_until, side.salt, payer, (side,), fee)
            yield of_customers, (body, [self._cluster.consortium.member_keys[broker]])

    def ended(self, ended: Ended) -> None:
        """Enter a trade into the books once both of its sides have entered."""
        for flight, code in zip(ended.flights, ended.codes, strict=True):
            if not code:
                trade = flight.order.trade
                if trade.number in self._first_sides:
                    self.books.settle(trade)
                self._first_sides ^= {trade.number}

    async def wait_settled(self, client: Client) -> float:
        """Wait until the trades that have matched by now have settled, and return the seconds that this took."""
        began_s, last = trio.current_time(), await client.block(await client.final_height())
        until = (Block.decode(last.block).header.time_ms + _DUE_AT_ONCE_MS).to_bytes(8)
        while any(key < until for key, _ in (await client.rows(Table.DUE, limit=1)).lines):
            if trio.current_time() > began_s + WITHIN_S:
                raise P2PLedgerError(f"matched trades did not settle within {WITHIN_S:g} s", code="run_failed")
            await trio.sleep(_POLL_S)
        return trio.current_time() - began_s
