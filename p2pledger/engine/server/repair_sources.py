"""The sessions over which a thread asks peers for good copies (``repair.py``).

They are client sessions under the node's key, so large answers do not delay votes. They are opened on first use.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Final

import trio

from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.rpc.connection import Place, RequestFailed, TimedOut
from p2pledger.engine.rpc.fetch import ANSWER_S, in_time
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.engine.server.journal import Journal
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.codec import Value
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from p2pledger.primitives.keys import Keypair

_MIN_BYTES_PER_S: Final = 65_536


class Sources:
    """``Peers`` for a thread that runs inside ``opened``. ``addresses`` returns the peers by key.

    A peer that is unreachable, slow or lying is not asked again until the next ``opened``.
    """

    def __init__(self, config: ServerConfig, genesis: Genesis, keypair: Keypair, journal: Journal) -> None:
        self._config, self._genesis, self._keypair, self._journal = config, genesis, keypair, journal
        self.addresses: Callable[[], Mapping[bytes, tuple[str, int]]] = lambda: config.peer_addresses
        self._places: dict[str, Place] = {}
        self._clients: dict[str, NodeQueries] = {}
        self._failures: dict[str, P2PLedgerError] = {}
        self._credit_s: dict[str, float] = {}
        """How much longer a peer may keep a snapshot's download waiting."""
        self._nursery: trio.Nursery

    def places(self) -> dict[str, Place]:
        own = self._keypair.public_key
        places = [Place(*address, key) for key, address in self.addresses().items() if key != own]
        places += [Place(*seed) for seed in self._config.seeds or ()]
        return {f"{place.host}:{place.port}": place for place in places}

    @asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        """Errors of the body are not wrapped in a group."""
        self._places, self._clients, self._failures, self._credit_s = self.places(), {}, {}, {}
        failure = None
        async with trio.open_nursery() as self._nursery:
            try:
                yield
            except P2PLedgerError as error:
                failure = error
            self._nursery.cancel_scope.cancel()
        if failure is not None:
            raise failure

    def names(self) -> list[str]:
        return list(self._places)

    def ask(self, name: str, kind: str, *arguments: Value) -> tuple[Value, ...]:
        if name in self._failures:
            raise P2PLedgerError(self._failures[name].what)
        try:
            return trio.from_thread.run(self._ask, name, kind, arguments)
        except P2PLedgerError as error:
            if not isinstance(error, RequestFailed):
                self._failures[name] = error
            raise

    def lied(self, name: str, fault: PeerFault) -> None:
        self._failures[name] = fault
        fields = (("peer", name), ("code", fault.code), ("sentence", str(fault)[:300]))
        trio.from_thread.run_sync(self._journal.write, "warning", "repair_peer_lied", fields)

    async def _ask(self, name: str, kind: str, arguments: tuple[Value, ...]) -> tuple[Value, ...]:
        if name not in self._clients:
            tried = trio.Event()
            self._nursery.start_soon(self._hold, name, tried)
            await tried.wait()
        if name in self._failures:
            raise self._failures[name]
        asked_s = trio.current_time()
        result = await in_time(self._clients[name].query(kind, *arguments))
        if kind == "snapshot":
            earned_s = sum(len(value) for value in result if isinstance(value, bytes)) / _MIN_BYTES_PER_S
            self._credit_s[name] = self._credit_s.get(name, 2 * ANSWER_S) + earned_s - (trio.current_time() - asked_s)
            if self._credit_s[name] < 0:
                raise TimedOut(f"it sends less than {_MIN_BYTES_PER_S // 1_024} KiB a second")
        return result

    async def _hold(self, name: str, tried: trio.Event) -> None:
        place, genesis, keypair = self._places[name], self._genesis, self._keypair
        try:
            with trio.move_on_after(ANSWER_S) as opening:
                async with NodeQueries.connect(
                    place.host, place.port, genesis, keypair, name=self._config.name, node_key=place.node_key
                ) as client:
                    opening.deadline = float("inf")
                    self._clients[name] = client
                    tried.set()
                    await trio.Event().wait()
            self._failures[name] = TimedOut(f"no session was opened in {ANSWER_S:g} s")
        except P2PLedgerError as error:
            self._failures[name] = error
        tried.set()
