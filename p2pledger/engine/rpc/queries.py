"""Queries about a node's blocks and its final state (docs/reference/protocol/queries.md)."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from math import inf
from typing import Final

import trio

from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.connection import Endpoint, RequestFailed
from p2pledger.engine.rpc.failover import FAILOVER_TIMEOUT_S, SILENCE_TIMEOUT_S, Failover
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer
from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.responses.freshness import CURRENT_STATE_QUERIES
from p2pledger.primitives.responses.queries import (
    AssetsAnswer,
    BatchAnswer,
    BlockAnswer,
    CurrentAnswer,
    ForkLine,
    HeadAnswer,
    HoldersAnswer,
    HoldingsAnswer,
    IndexAnswer,
    LookupAnswer,
    NodeStatus,
    PartyAnswer,
    ProofsAnswer,
    RehearsalAnswer,
    Reply,
    RowAnswer,
    RowsAnswer,
    SimulationAnswer,
    SupplyAnswer,
    TransactionsAnswer,
)
from p2pledger.primitives.responses.storage import ChunkAnswer, StorageAnswer, TurnsAnswer
from p2pledger.primitives.schema.field_types import Account, AssetName, Digest

UNSUPPORTED_CODES: Final = ("unknown_view", "unknown_query")
"""The refusals of a node whose release lacks a query. They say nothing about the ledger."""
_ABRIDGED_TABLES: Final = 29, 30, 31, 32
"""CALENDARS, INSTRUCTIONS, LEGS and AFFIRMATIONS, whose newest fields a node of 0.7.0 sends only on request."""


class NodeQueries(Failover):
    """A session for querying a node. Clients use it, and so do nodes that join or compare their state."""

    def __init__(self, session: Session, genesis: Genesis) -> None:
        super().__init__(session, genesis)
        self._view_lock = trio.Lock()
        self.own_node: Endpoint | None = None
        """The institution's node, if the client has that node's key there, and so reads everything."""
        self._own_session: Failover | None = None
        self._own_session_lock = trio.Lock()
        self._own_session_due_s = -inf

    @property
    def _has_left_own_node(self) -> bool:
        return self.own_node is not None and self.own_node.node_key != self.node.node_key

    async def reaches_own_node(self) -> bool:
        """Return whether the client has a session with ``own_node``, or can open one."""
        return await self._open_own_session() is not None if self._has_left_own_node else not self._is_lost

    async def _open_own_session(self) -> Failover | None:
        """Return a second session, with ``own_node``; None if that node is away or not current."""
        assert self.own_node is not None
        async with self._own_session_lock:
            if self._own_session is not None and not self._own_session._is_lost:
                return self._own_session
            self._own_session, began_s = None, trio.current_time()
            if began_s < self._own_session_due_s:
                return None
            with trio.move_on_after(SILENCE_TIMEOUT_S), suppress(P2PLedgerError):
                session = await self.open_secondary(Failover, self.own_node)
                try:
                    if (await session.standing()).mark is None:
                        self._own_session = session
                finally:
                    if self._own_session is None:
                        session.end_node_session()
            if self._own_session is None:  # A silent node may take a quarter of the caller's time.
                self._own_session_due_s = began_s + 4 * (trio.current_time() - began_s)
            return self._own_session

    async def _read(self, kind: str, arguments: tuple[Value, ...]) -> Answer | MarkedAnswer:
        """Like ``Failover._read``. If another node shows the institution too little, ask its own node."""
        answer = await super()._read(kind, arguments)
        is_refused = answer.code == "not_entitled" and kind in CURRENT_STATE_QUERIES and self._has_left_own_node
        if is_refused and (own := await self._open_own_session()) is not None:
            own.seen_height = self.seen_height
            with trio.move_on_after(FAILOVER_TIMEOUT_S), suppress(P2PLedgerError):
                answer = await own._read(kind, arguments)
                self.seen_height = max(self.seen_height, own.seen_height)
                return answer
            own.end_node_session()
        return answer

    @checks_arguments
    async def query(self, kind: str, *arguments: Value) -> tuple[Value, ...]:
        """Return the raw result of a query (docs/reference/protocol/queries.md).

        Raises RequestFailed with the node's code, or StaleAnswer if the query needs a current node and there is none.
        """
        self.check_loop()
        answer = await self._read(kind, arguments)
        if answer.code:
            raise self._refusal_error(kind, answer.code, answer.result)
        return answer.result

    def _refusal_error(self, kind: str, code: str, result: tuple[Value, ...]) -> RequestFailed:
        error = request_error(kind, code, result)
        if error.code == "not_entitled" and self._has_left_own_node:
            error.hint = "Your own node, where you read everything, has not answered. See: p2pledger node status"
        return error

    async def _query_and_decode[ReplyT: Reply](self, kind: type[ReplyT], name: str, *arguments: Value) -> ReplyT:
        """Send a query by name, and decode its answer as the given type."""
        return decode_reply(kind, name, await self.query(name, *arguments))

    async def status(self) -> NodeStatus:
        """Return the connected node's status, even if that node is not up to date."""
        return await self._query_and_decode(NodeStatus, "status")

    async def final_height(self) -> int:
        """Return the network's final height, as reported by an up-to-date node."""
        return (await self._query_and_decode(CurrentAnswer, "current")).height

    @checks_arguments
    async def next_block(self, height: int) -> int:
        """Return the final height as soon as it is above ``height``, or else after two seconds."""
        return (await self._query_and_decode(CurrentAnswer, "current", height)).height

    @checks_arguments
    async def holdings(self, account: Account) -> HoldingsAnswer:
        """Return the holdings of an account, given by its 32-byte id."""
        return await self._query_and_decode(HoldingsAnswer, "holdings", account)

    @checks_arguments
    async def holders(self, asset: AssetName, *, after: bytes = b"", limit: int = 1_000) -> HoldersAnswer:
        """Return a page of an asset's holders, ordered by account. ``after`` is the previous page's last account.

        ``asset`` is the asset's 16-byte id.
        """
        return await self._query_and_decode(HoldersAnswer, "holders", asset, after, limit)

    @checks_arguments
    async def assets(self, *, after: bytes = b"", limit: int = 1_000) -> AssetsAnswer:
        """Return a page of assets, ordered by identifier. ``after`` is the previous page's last asset."""
        return await self._query_and_decode(AssetsAnswer, "assets", after, limit)

    @checks_arguments
    async def party(self, account: Account) -> PartyAnswer:
        """Return an account's signing policy and its registered party."""
        return await self._query_and_decode(PartyAnswer, "party", account)

    @checks_arguments
    async def block(self, height: int) -> BlockAnswer:
        """Return the final block at a height."""
        return await self._query_and_decode(BlockAnswer, "block", height)

    @checks_arguments
    async def batch(self, digest: Digest) -> bytes:
        """Return the signed batch with this digest."""
        return (await self._query_and_decode(BatchAnswer, "batch", digest)).batch

    @checks_arguments
    async def transactions(
        self, height: int, identifiers: Sequence[Digest] = (), *, first: int = 0
    ) -> TransactionsAnswer:
        """Return a final block's transactions with their receipts: those with the given ids, or all readable ones.

        ``first`` is the previous page's ``next``.
        """
        self.check_loop()
        async with self._view_lock:
            return await self._query_and_decode(TransactionsAnswer, "transactions", height, first, tuple(identifiers))

    @checks_arguments
    async def lookup(self, transactions: Sequence[tuple[int, Digest]]) -> LookupAnswer:
        """Return the stored receipts of up to 4,096 transactions, each given as (valid_until, id)."""
        return await self._query_and_decode(LookupAnswer, "lookup", tuple(tuple(pair) for pair in transactions))

    @checks_arguments
    async def simulate(self, transaction: bytes) -> SimulationAnswer:
        """Return the result that a signed transaction would have if it ran next. Nothing is changed."""
        self.check_loop()
        async with self._view_lock:
            return await self._query_and_decode(SimulationAnswer, "simulate", transaction)

    @checks_arguments
    async def rehearse(self, transactions: Sequence[bytes], time_ms: int) -> RehearsalAnswer:
        """Return the results that up to 2,048 signed transactions would have in this order, at a block time.

        Nothing is changed, and no scheduled task runs. Each transaction must have a ``valid_until`` of 0, so that no
        node can submit it. If the transactions take the node too long, it answers for the first ones only.
        """
        self.check_loop()
        async with self._view_lock:
            answer = await self._query_and_decode(RehearsalAnswer, "rehearse", tuple(transactions), time_ms)
        if len(answer.lines) > len(transactions):
            raise self._protocol_error(f"{len(transactions)} transactions got {len(answer.lines)} results")
        return answer

    @checks_arguments
    async def row(self, table: int, key: bytes) -> RowAnswer:
        """Return a row of the newest certified state with its Merkle proof, or a proof that the row is absent."""
        return await self._query_and_decode(RowAnswer, "row", int(table), key)

    @checks_arguments
    async def rows(self, table: int, *, after: bytes = b"", limit: int = 1_000) -> RowsAnswer:
        """Return a page of a table's final rows in key order, without proof.

        ``after`` is the previous page's last key.
        """
        version = (9,) if table in _ABRIDGED_TABLES else ()
        return await self._query_and_decode(RowsAnswer, "rows", int(table), after, limit, *version)

    @checks_arguments
    async def proofs(self, rows: Sequence[tuple[int, bytes]]) -> ProofsAnswer:
        """Return proofs of presence or absence for up to 64 rows (table, key), all in the newest certified state."""
        answer = await self._query_and_decode(ProofsAnswer, "proofs", tuple((int(table), key) for table, key in rows))
        if len(answer.proofs) != len(rows):
            raise self._protocol_error(f"a query for {len(rows)} proofs was answered with {len(answer.proofs)} proofs")
        return answer

    async def head(self) -> HeadAnswer:
        """Return the head of the chain that the node follows, which may not be final yet."""
        return await self._query_and_decode(HeadAnswer, "head")

    async def forks(self) -> tuple[ForkLine, ...]:
        """Return the node's latest chain reorganisations, newest last."""
        return tuple([decode_reply(ForkLine, "forks", line) for line in await self.query("forks")])

    async def storage(self) -> StorageAnswer:
        """Return the height of the node's oldest block, and the snapshots that it offers."""
        return await self._query_and_decode(StorageAnswer, "storage")

    @checks_arguments
    async def turns(self, epoch: int) -> TurnsAnswer:
        """Return up to 64 validator-set proofs, from an epoch (2 or later) on. Raises RequestFailed ``no_turns``."""
        return await self._query_and_decode(TurnsAnswer, "turns", epoch, 1)

    @checks_arguments
    async def snapshot_chunk(self, height: int, cursor: int = 0) -> ChunkAnswer:
        """Return a chunk of the snapshot at a height. ``cursor`` comes from the previous answer."""
        self.check_loop()
        async with self._view_lock:
            return await self._query_and_decode(ChunkAnswer, "snapshot", height, cursor)

    async def index_port(self) -> int:
        """Return the port of the node's history index. Raises RequestFailed ``no_index`` or ``index_starting``."""
        return (await self._query_and_decode(IndexAnswer, "index")).port

    async def supply(self) -> SupplyAnswer:
        """Return the issued, redeemed and held amounts of each asset, and any discrepancies."""
        self.check_loop()
        async with self._view_lock:
            return await self._query_and_decode(SupplyAnswer, "supply")


def request_error(kind: str, code: str, result: tuple[Value, ...]) -> RequestFailed:
    what = result[0] if result and type(result[0]) is str else f"query {kind} failed"
    hint = "If the node runs an earlier release, upgrade it or use another" if code in UNSUPPORTED_CODES else ""
    return RequestFailed(what, hint=hint, code=code)


def decode_reply[ReplyT: Reply](kind: type[ReplyT], name: str, values: Value) -> ReplyT:
    return kind.read(Fields(values, what=f"answer to {name}", count=len(kind.form)))
