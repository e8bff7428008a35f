"""The web process's session with its node, opened with the operator's key for the life of the process.

The session may read everything, so each result must be authorised by ``Look`` before it is returned. While the node is
down, the session keeps reconnecting, and requests that read only the node's files are still served.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.node_selection import health_of
from p2pledger.client.api.client import Client
from p2pledger.client.api.drafting.drafts import Draft
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.reading.index import IndexClient, connect_index
from p2pledger.client.api.sending.outbox import OutboxEntry
from p2pledger.cluster.index_folder import places_of
from p2pledger.cluster.node_health import NO_ANSWER
from p2pledger.engine.directory.config import load_config, load_genesis, load_keypair
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import Endpoint, NodeRefused
from p2pledger.engine.rpc.health import Health
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.services.web.node_clients import Drafter, MayRead, Relay
from p2pledger.services.web.problems import Problematic
from p2pledger.services.web.validator_proofs import ValidatorSetProofs

_TIMEOUT_S: Final = 5.0
"""How long a request waits for an unreachable node."""
_PAUSE_S: Final = 1.0
_HEALTH_S: Final = 1.0
_INDEX_WAIT_MS: Final = 500
MAX_WAITING: Final = 4_096
MAX_WAITING_BYTES: Final = 32 * 2**20
"""The maximum total size of the transactions that wait in this process for their outcomes."""
MAX_GUEST_BYTES: Final = 65_536
"""The part of that size for one guest. All guests together get four times as much."""
_URGENT_RESERVE: Final = 64
_RESERVE_BYTES_EACH: Final = 16_384


@dataclass(frozen=True, slots=True)
class FinalBlock:
    height: int
    block_id: bytes
    time_ms: int


class Desk:
    """The web process's session with its node. ``directory`` is the node's."""

    def __init__(self, directory: Path) -> None:
        self._config, self.genesis = load_config(directory), load_genesis(directory)
        self._keypair = load_keypair(directory)
        self._keypair.unlock()
        self._client: Relay | None = None
        self._ledger: Drafter | None = None
        self._found = trio.Event()
        self._asking_health = trio.Lock()
        self._health, self._health_s = (False, NO_ANSWER), float("-inf")
        self.unheard: tuple[str, ...] = ()
        """The validators that the node could not hear at the last call of ``health``."""
        self.last_report: Health | None = None
        """The node's report at the last call of ``health``, if it answered."""
        self._tried = trio.Event()
        self.long_work = trio.CapacityLimiter(2)
        """Limits the concurrent requests that need many queries to the node."""
        self.turns = ValidatorSetProofs()
        self._waiting = self._waiting_bytes = 0
        self._guest_bytes: Counter[bytes] = Counter()
        self._answered_height = 0
        self._block: FinalBlock | None = None
        self._next_block: trio.Event | None = None
        self._times_lost = 0
        """The session's count of lost connections when the cached block and height were last confirmed."""
        self._index: IndexClient | None = None
        self._fault: P2PLedgerError = CannotConnect("the node was not reached yet", hint="Try again in a second")

    async def run(self) -> None:
        """Keep the session with the node open until cancelled."""
        while True:
            try:
                [place] = self._places()
                async with Relay.connect(
                    place.host,
                    place.port,
                    self.genesis,
                    self._keypair,
                    name=self._config.name,
                    node_key=place.node_key,
                    places=self._places,
                ) as client:
                    self._client = client
                    self._found.set()
                    self._tried.set()
                    await trio.sleep_forever()
            except (CannotConnect, NodeRefused, ValueError) as error:
                if isinstance(error, P2PLedgerError):
                    self._fault = error
            self._tried.set()
            await trio.sleep(_PAUSE_S)

    def _places(self) -> Sequence[Endpoint]:
        return places_of(self._config, self._keypair.public_key)

    async def client_if_running(self) -> Client | None:
        """Like ``client``, but try only once."""
        await self._tried.wait()
        if self._client is None or not await self._client.try_reconnect():
            return None
        return self._client

    async def client(self) -> Client:
        """Return the connected client. Raises CannotConnect if the node is unreachable."""
        if self._client is not None and self._client.is_connected and self._client.times_lost == self._times_lost:
            return self._client
        with trio.move_on_after(_TIMEOUT_S):
            await self._found.wait()
            assert self._client is not None
            await self._client.reconnect()  # which does nothing where the session is open
            await self._notice_restore()
            return self._client
        if self._client is None:
            raise self._fault
        raise CannotConnect(
            "the node does not answer", why=self._client.unreachable_reason, hint="Try again in a second"
        )

    async def health(self) -> tuple[bool, str]:
        """Return whether the node is healthy, and its state. All who ask within a second share one query."""
        asked_s = trio.current_time()
        async with self._asking_health:
            if self._health_s < asked_s - _HEALTH_S:
                self._health, self.unheard, self.last_report = (False, NO_ANSWER), (), None
                with trio.move_on_after(_TIMEOUT_S), suppress(P2PLedgerError):
                    if (client := await self.client_if_running()) is not None:
                        health = self.last_report = await health_of(client)
                        self._health, self.unheard = (health.is_healthy, health.state), health.unheard
                self._health_s = trio.current_time()
            return self._health

    @contextmanager
    def room_for(self, transactions: Sequence[OutboxEntry], *, guest: bytes = b"") -> Iterator[None]:
        """Count transactions as waiting. Problematic ``busy`` if too many wait already.

        Urgent ones have a reserve, so that queued trades do not keep a vote from the node. Guests share a small part.
        """
        count, size_bytes = len(transactions), sum(len(each.signed) for each in transactions)
        reserve = _URGENT_RESERVE if not guest and all(each.is_urgent for each in transactions) else 0
        guest_bytes = size_bytes if guest else 0
        if guest_bytes > MAX_GUEST_BYTES:
            hint = f"A party that is not a member may send {MAX_GUEST_BYTES:,} bytes of transactions at a time"
            raise Problematic("the request is too large", hint=hint, code="too_large")
        is_full = self._waiting + count > MAX_WAITING + reserve
        is_full |= self._guest_bytes[guest] + guest_bytes > MAX_GUEST_BYTES
        is_full |= self._guest_bytes.total() + guest_bytes > 4 * MAX_GUEST_BYTES
        if is_full or self._waiting_bytes + size_bytes > MAX_WAITING_BYTES + reserve * _RESERVE_BYTES_EACH:
            hint = "Nothing was submitted. Send the same request again in a second"
            raise Problematic("too many transactions are waiting for the node", hint=hint, code="busy")
        self._waiting, self._waiting_bytes = self._waiting + count, self._waiting_bytes + size_bytes
        self._guest_bytes[guest] += guest_bytes
        try:
            yield
        finally:
            self._guest_bytes -= Counter({guest: guest_bytes})
            self._waiting, self._waiting_bytes = self._waiting - count, self._waiting_bytes - size_bytes

    async def deliver(self, transactions: Sequence[OutboxEntry], timeout_s: float) -> dict[bytes, Outcome]:
        """Submit transactions, and return the outcomes that arrive in time. The client paces itself for a busy node."""
        await self.client()
        assert self._client is not None
        found = await self._client.relay(transactions, timeout_s)
        await self._notice_restore()
        self._answered_height = max([self._answered_height, *(outcome.height for outcome in found.values())])
        return found

    async def answered_height(self) -> int:
        """Return the height of the newest block from which ``deliver`` has returned an outcome."""
        await self._notice_restore()
        return self._answered_height

    async def _notice_restore(self) -> None:
        """After a lost session, reset the cached block and height: the node may have been restored to a snapshot."""
        if self._client is None or self._times_lost == (times_lost := self._client.times_lost):
            return
        self._block, self._client.seen_height = None, 0
        with trio.move_on_after(_PAUSE_S), suppress(P2PLedgerError):
            before = self._answered_height
            if (client := await self.client_if_running()) is not None:
                height = (await client.status()).final_height
                self._times_lost = times_lost
                if self._answered_height == before:
                    self._answered_height = min(before, height)

    async def final_block(self, height: int) -> FinalBlock | None:
        """Return the final block of this height or a later one. None if the node does not say."""
        while self._block is None or self._block.height < height:
            if self._next_block is not None:  # One query serves all outcomes of a block.
                await self._next_block.wait()
                if self._block is None:
                    break
                continue
            self._next_block, found = trio.Event(), None
            try:
                with trio.move_on_after(_PAUSE_S), suppress(P2PLedgerError):
                    answer = await (await self.client()).block(max(height, self._answered_height))
                    header = Block.decode(answer.block).header
                    found = FinalBlock(header.height, header.id, header.time_ms)
            finally:
                self._next_block.set()
                self._block, self._next_block = found, None
            break
        return self._block

    async def index_height_after(self, height: int) -> int | None:
        """Return the index's height as soon as it is greater, or after half a second. None if it does not answer."""
        with trio.move_on_after(_PAUSE_S), suppress(P2PLedgerError), allow_stale():
            if self._index is None and (client := await self.client_if_running()) is not None:
                self._keep_index(await connect_index(client))
            if self._index is not None:
                return (await self._index.wait_for_height(height + 1, wait_ms=_INDEX_WAIT_MS)).height
        if self._index is not None:
            self._index.end_node_session()
            self._index = None
        return None

    def _keep_index(self, opened: IndexClient) -> None:
        if self._index is None:
            self._index = opened
        else:  # Another request was faster.
            opened.end_node_session()

    async def drafted(self, operations: Sequence[tuple[str, Mapping[str, Any]]]) -> Draft:
        """Return a draft of operations that are given by names and decimal amounts."""
        return await (await self._drafter()).draft_of(operations)

    async def transaction_of(
        self, operations: Sequence[tuple[str, Mapping[str, Any]]], may_read: MayRead, *, is_call: bool
    ) -> tuple[Transaction, int]:
        """Return an unsigned transaction of these operations, and the height at which their names were resolved.

        It has no fee payer.

        A current node resolves each name anew, since a party may have been renamed.
        """
        drafter = await self._drafter()
        return await drafter.transaction_of(operations, may_read, is_call=is_call), drafter.client.seen_height

    async def _drafter(self) -> Drafter:
        client = await self.client()
        self._ledger = self._ledger or Drafter(client, ())
        return self._ledger
