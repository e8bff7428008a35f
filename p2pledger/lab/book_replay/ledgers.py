"""The two ledgers of a replay: blocks that this process executes, and a temporary cluster of validators."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from decimal import Decimal
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

import trio

from p2pledger import core
from p2pledger.client.access.consortium import Consortium, MemberPlan
from p2pledger.client.api.outcomes import Outcome
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.market.catalogue import check_invariants, load_market
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.features.accounts.conservation import check_conservation
from p2pledger.market.features.exchange.executions import executions_of
from p2pledger.market.history.report import reported_items
from p2pledger.market.holdings import queries
from p2pledger.market.overview.views import response_of
from p2pledger.market.reading.access import Reading
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.blocks import Header, sign_batch
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.executions import ExecutionKind
from p2pledger.primitives.responses.trading import BookDepth
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.prices import PRICE_DECIMALS

if TYPE_CHECKING:
    from p2pledger.client.api.ledger import Ledger
    from p2pledger.cluster.local import Cluster

VENUE: Final = "venue"
TRADERS: Final = {Side.BUY: "buyers", Side.SELL: "sellers"}
"""The trader for each side. One party enters all bids and another all asks, so no party trades with itself."""
_MEMBERS: Final = (MemberPlan(VENUE, ("venue",)), *(MemberPlan(name, ("broker",)) for name in TRADERS.values()))
_TIMEOUT_S: Final = 120.0
_POLL_S: Final = 0.01


class OrderEvent(NamedTuple):
    """One side of a fill, or a cancellation with the quantity that it removed. A cancellation has no ``liquidity``."""

    height: int
    order: bytes
    quantity: Decimal
    price: Decimal
    liquidity: str


class ReplayLedger(Protocol):
    async def send(self, operations: Sequence[Operation], signers: Sequence[str]) -> Outcome:
        """Execute one transaction, and send it again while it is deferred."""

    async def depth(self, book: bytes, levels: int) -> BookDepth:
        """Wait until an order book has finished matching, and return its depth."""

    async def events(self) -> list[OrderEvent]:
        """Return the fills and the owners' cancellations, in order. The two sides of a fill are neighbours."""

    async def holding(self, member: str, asset: bytes) -> int:
        """Return a member's units, free or reserved."""

    async def findings(self) -> list[str]:
        """Return the inconsistencies of the ledger."""


class LocalLedger:
    """A ledger in this process.

    Each transaction gets its own batch and block, and is validated and executed as by a node.
    """

    def __init__(self, security_decimals: int) -> None:
        consortium = Consortium.make(1, seed=0, brokers=0, members=_MEMBERS)
        self._genesis, self._keys = consortium.genesis, consortium.member_keys
        [self._maker] = consortium.node_keys.values()
        load_market()  # No timed block may include an import.
        self._version = genesis_state(self._genesis)
        self._place = BlockContext(0, self._genesis.time_ms, Chainspec.of(self._genesis), self._genesis.rules)
        self._decimals = security_decimals
        self._events: list[OrderEvent] = []

    async def send(self, operations: Sequence[Operation], signers: Sequence[str]) -> Outcome:
        network, maker = self._place.spec.network_id, self._maker
        while True:
            await trio.lowlevel.checkpoint()
            height = self._place.height + 1
            body = Transaction(network, height, bytes(16), genesis_account_id(signers[0]), tuple(operations))
            signed = body.sign(self._keys[name] for name in signers)
            batch = sign_batch(core.encode_batch(network, maker.public_key, 0, height, [signed]), maker)
            columns, verdict = core.validate(batch, network, limits_of(self._genesis.parameters))
            assert verdict.valid, "the replay has made a wrong signature"
            [outcome] = self._block([columns])
            if outcome.code != Reason.BLOCK_FULL:
                return outcome

    def _block(self, batches: Sequence[core.Columns]) -> list[Outcome]:
        spec, rules, zero = self._place.spec, self._place.rules_version, bytes(32)
        height, time_ms = self._place.height + 1, self._place.time_ms + 1
        roots = zero, zero, zero, zero
        header = Header(
            spec.network_id, 0, height, height, zero, time_ms, self._maker.public_key, *roots, protocol_version=rules
        )
        done = execute_block(self._version, batches, header=header, spec=spec)
        if done.faults:
            raise P2PLedgerError("a rule of the ledger has failed", why=str(done.faults[0]), code="internal_error")
        for each in executions_of(self._version, done.version, time_ms, reported_items(done, batches)):
            if each.kind is ExecutionKind.FILL or each.cancelled_by == "owner":
                quantity = amount_of(each.fill_quantity or each.quantity - each.filled, self._decimals)
                price, liquidity = amount_of(each.fill_price, PRICE_DECIMALS), each.liquidity.name.lower()
                self._events.append(OrderEvent(height, each.order, quantity, price, liquidity if each.trade else ""))
        self._version, self._place = done.version, BlockContext(height, time_ms, spec, rules)
        return [
            Outcome(each.id, height, time_ms, each.code, each.operation, done.rules.get(index, ""))
            for index, each in enumerate(done.receipts())
        ]

    async def depth(self, book: bytes, levels: int) -> BookDepth:
        while True:
            found: BookDepth = response_of(Reading(self._version, self._place, b""), "book", (book, levels))
            if not found.line.is_uncrossing:
                return found
            self._block([])

    async def events(self) -> list[OrderEvent]:
        return self._events

    async def holding(self, member: str, asset: bytes) -> int:
        return queries.holding_of(self._version, asset, genesis_account_id(member)).total

    async def findings(self) -> list[str]:
        return [*map(str, check_conservation(self._version)), *check_invariants(self._version)]


class ClusterLedger:
    """A ledger on a cluster. Each transaction is final before the next is sent, since only that fixes their order."""

    def __init__(self, cluster: Cluster, ledger: Ledger) -> None:
        self._cluster, self._ledger, self._client = cluster, ledger, ledger.client

    async def send(self, operations: Sequence[Operation], signers: Sequence[str]) -> Outcome:
        keypairs = [self._cluster.consortium.keypair(name) for name in signers]
        return await self._client.transact(operations, genesis_account_id(signers[0]), keypairs, timeout_s=_TIMEOUT_S)

    async def depth(self, book: bytes, levels: int) -> BookDepth:
        while True:
            found = (await self._client.book(book, levels=levels)).statement
            if not found.line.is_uncrossing:
                return found
            await trio.sleep(_POLL_S)

    async def events(self) -> list[OrderEvent]:
        return [
            OrderEvent(
                each.height,
                each.order,
                each.fill_quantity or each.quantity - each.filled,
                each.fill_price,
                each.liquidity,
            )
            async for each in self._ledger.executions(VENUE, until="now")
            if each.kind == "fill" or each.cancelled_by == "owner"
        ]

    async def holding(self, member: str, asset: bytes) -> int:
        lines = (await self._client.holdings(genesis_account_id(member))).lines
        return sum(line.free + line.locked for line in lines if line.asset == asset)

    async def findings(self) -> list[str]:
        from p2pledger.lab.demo.recount import recount
        from p2pledger.lab.load.chain import wait_agreement

        standings = await wait_agreement(self._cluster, _TIMEOUT_S, await self._client.final_height())
        agree = len(standings) == len(self._cluster.nodes) and len(set(standings.values())) == 1
        found = [*(await self._client.supply()).findings, *(await recount(self._client))[1]]
        return found if agree else [*found, "the validators do not agree on the state"]


@asynccontextmanager
async def new_ledger(validators: int, security_decimals: int) -> AsyncIterator[ReplayLedger]:
    """Yield an empty ledger: a cluster with this many validators, or an in-process ledger if the number is 0."""
    if not validators:
        yield LocalLedger(security_decimals)
        return
    from p2pledger.cluster.local import Cluster

    async with Cluster(validators, brokers=0, members=_MEMBERS, opening=False, index=True) as cluster:
        yield ClusterLedger(cluster, await cluster.ledger(VENUE))
