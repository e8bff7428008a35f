"""The sessions over which a thread asks peers for good copies (``repair.py``).

They are client sessions under the node's key, so large answers do not delay votes. They are opened on first use.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Final

import trio

from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.rpc.connection import Endpoint, RequestFailed, TimedOut
from p2pledger.engine.rpc.fetch import RESPONSE_TIMEOUT_S
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.engine.rpc.read_ahead import ReadAhead
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.codec import Value
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from p2pledger.primitives.keys import Keypair

_MIN_BYTES_PER_S: Final = 65_536
_BACKOFF_S: Final = 1.0
_LONG_BACKOFF_S: Final = 30.0
"""How long a peer is skipped after it was too slow or sent invalid data. Other failures cause a shorter pause."""


class RepairSources:
    """Lets a repair thread query peers (the interface ``Peers``), while the block of ``open_sessions`` lasts.

    ``addresses`` returns the peers' addresses by key.
    """

    def __init__(self, config: ServerConfig, genesis: Genesis, keypair: Keypair, journal: Journal) -> None:
        self._config, self._genesis, self._keypair, self._journal = config, genesis, keypair, journal
        self.addresses: Callable[[], Mapping[bytes, tuple[str, int]]] = lambda: config.peer_addresses
        self._endpoints: dict[str, Endpoint] = {}
        self._clients: dict[str, tuple[ReadAhead, trio.CancelScope]] = {}
        self._failures: dict[str, tuple[str, float]] = {}
        """By peer, the reason for its failure and the time until which it is skipped."""
        self._credit_s: dict[str, float] = {}
        """How much longer a peer may keep a snapshot's download waiting."""
        self._nursery: trio.Nursery

    @asynccontextmanager
    async def open_sessions(self) -> AsyncIterator[None]:
        """Allow sessions with peers during the ``with`` block. Its errors are not wrapped in a group."""
        self._clients, self._credit_s, failure = {}, {}, None
        async with trio.open_nursery() as self._nursery:
            try:
                yield
            except P2PLedgerError as error:
                failure = error
            self._nursery.cancel_scope.cancel()
        if failure is not None:
            raise failure

    def names(self) -> list[str]:
        """Return the peers' names, with the failed peers at the end."""
        own = self._keypair.public_key
        places = [Endpoint(*address, key) for key, address in self.addresses().items() if key != own]
        places += [Endpoint(*seed) for seed in self._config.seeds or ()]
        self._endpoints = {f"{place.host}:{place.port}": place for place in places}
        self._failures = {name: failure for name, failure in self._failures.items() if name in self._endpoints}
        return sorted(self._endpoints, key=self._failures.__contains__)

    def query(self, name: str, kind: str, *arguments: Value) -> tuple[Value, ...]:
        return trio.from_thread.run(self._query, name, kind, arguments)

    def report_invalid_answer(self, name: str, fault: PeerFault) -> None:
        fields = (("peer", name), ("code", fault.code), ("sentence", str(fault)[:300]))
        trio.from_thread.run_sync(self._journal.write, "warning", "repair_peer_lied", fields)
        trio.from_thread.run_sync(self._record_failure, name, fault)

    def _record_failure(self, name: str, error: P2PLedgerError) -> None:
        rest_s = _LONG_BACKOFF_S if isinstance(error, TimedOut | PeerFault) else _BACKOFF_S
        self._failures[name] = error.what, trio.current_time() + rest_s
        self._credit_s.pop(name, None)
        if name in self._clients:
            self._clients.pop(name)[1].cancel()

    async def _query(self, name: str, kind: str, arguments: tuple[Value, ...]) -> tuple[Value, ...]:
        if name not in self._clients and name in self._endpoints:
            if name not in self._failures or trio.current_time() >= self._failures[name][1]:
                tried = trio.Event()
                self._nursery.start_soon(self._run_session, name, self._endpoints[name], tried)
                await tried.wait()
        if name not in self._clients:
            raise P2PLedgerError(self._failures.get(name, ("the peer's address has changed",))[0])
        reader = self._clients[name][0]
        asked_s, received_bytes = trio.current_time(), reader.received_bytes
        try:
            result = await reader.query(kind, *arguments)
            if kind == "snapshot":
                earned_s = (reader.received_bytes - received_bytes) / _MIN_BYTES_PER_S
                waited_s = trio.current_time() - asked_s
                self._credit_s[name] = self._credit_s.get(name, 2 * RESPONSE_TIMEOUT_S) + earned_s - waited_s
                if self._credit_s[name] < 0:
                    raise TimedOut(f"the peer sends less than {_MIN_BYTES_PER_S // 1024} KiB a second")
        except P2PLedgerError as error:
            if not isinstance(error, RequestFailed):
                self._record_failure(name, error)
            raise
        self._failures.pop(name, None)
        return result

    async def _run_session(self, name: str, endpoint: Endpoint, tried: trio.Event) -> None:
        genesis, keypair = self._genesis, self._keypair
        try:
            with trio.move_on_after(RESPONSE_TIMEOUT_S) as scope:
                async with NodeQueries.connect(
                    endpoint.host, endpoint.port, genesis, keypair, name=self._config.name, node_key=endpoint.node_key
                ) as client:
                    scope.deadline = float("inf")
                    self._clients[name] = ReadAhead(client, RESPONSE_TIMEOUT_S), scope
                    tried.set()
                    await trio.Event().wait()
            if not tried.is_set():
                self._record_failure(name, TimedOut(f"no session was opened in {RESPONSE_TIMEOUT_S:g} s"))
        except P2PLedgerError as error:
            self._record_failure(name, error)
        tried.set()
