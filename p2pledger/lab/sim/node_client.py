"""The client with which a simulated node queries another, for state sync and repair.

It is the product's ``NodeQueries`` over a simulated link. A host is the name of a machine.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Any, cast

from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.network.events import CLIENT, Identity
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import ConnectionLost
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.engine.server.integrity.startup_repair import answer_from_store
from p2pledger.engine.storage.store import Store
from p2pledger.lab.sim import runtime
from p2pledger.lab.sim.world import World
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer, Query, decode_message
from p2pledger.primitives.codec import Value
from p2pledger.primitives.keys import Keypair


class _Client(NodeQueries):
    def __init__(self, world: World, name: str) -> None:
        self._world, self.name = world, name
        self._view_lock = cast(Any, runtime.Lock())
        self._request_ids = count(1)
        self._answers: dict[int, Answer | MarkedAnswer] = {}
        self._news = runtime.Event()
        self._node: Identity | None = None
        self._is_lost = self.is_closed = False

    @property
    def node(self) -> Identity:
        assert self._node is not None
        return self._node

    def check_loop(self) -> None:
        pass

    def session_opened(self, session: int, identity: Identity) -> None:
        self._node = identity
        self._news.set()
        if self.is_closed:
            self.disconnect()

    def frame_arrived(self, session: int, payload: bytes) -> None:
        self._world.trace.record(self._world.now_us, self.name, "received", session, payload)
        if isinstance(message := decode_message(payload), Answer | MarkedAnswer):
            self._answers[message.request] = message
            self._news.set()

    def session_closed(self, session: int) -> None:
        self._is_lost = True
        self._news.set()

    def disconnect(self) -> None:
        self.is_closed = True
        if (connection := self._world.connection_of(self)) is not None:
            self._world.close(connection)

    async def _next_news(self) -> None:
        if self._news.is_set():
            self._news = runtime.Event()
        await self._news.wait()

    async def open(self, identity: Identity, host: str) -> None:
        self._world.dial(self, identity, self._world.machines[host])
        await self._next_news()
        if self._node is None:
            raise CannotConnect(f"{host} does not answer")

    async def _read(self, kind: str, arguments: tuple[Value, ...]) -> Answer | MarkedAnswer:
        request = next(self._request_ids)
        if (connection := self._world.connection_of(self)) is not None:
            self._world.send(connection, self, Query(request, kind, arguments).encode(), bulk=False)
        while request not in self._answers:
            if self._is_lost:
                raise ConnectionLost(f"the session with node {self.node.name} ended")
            await self._next_news()
        return self._answers.pop(request)


class _ClientOfStart(_Client):
    """The client of a node that repairs its store before it starts.

    Such a node has no peer, and so no simulated sessions.
    """

    def __init__(self, world: World, name: str, answer: Callable[[Query], Answer | None]) -> None:
        super().__init__(world, name)
        self._answer_now = answer

    async def open(self, identity: Identity, host: str) -> None:
        self._node = self._world.machines[host].identity

    async def _read(self, kind: str, arguments: tuple[Value, ...]) -> Answer:
        weather, pair = self._world.weather, (self.name, self.node.name)
        await runtime.sleep(2 * weather.latency(*pair) / 1e6)
        if weather.is_apart(*pair) or (answer := self._answer_now(Query(1, kind, arguments))) is None:
            raise ConnectionLost(f"the session with node {self.node.name} ended")
        return answer


@dataclass(frozen=True, slots=True)
class Connector:
    """Replaces the class ``NodeQueries``, and the sockets of ``startup_repair``."""

    world: World
    _starting: dict[str, tuple[Store, Callable[[bytes], bool]]] = field(default_factory=dict)

    async def serve_stored(
        self,
        config: ServerConfig,
        genesis: Genesis,
        keypair: Keypair,
        store: Store,
        is_trusted: Callable[[bytes], bool],
        listening: Callable[[int], None],
    ) -> None:
        self._starting[config.name] = store, is_trusted
        try:
            await runtime.Event().wait()
        finally:
            del self._starting[config.name]

    def _stored_answer(self, host: str, key: bytes, query: Query) -> Answer | None:
        found = self._starting.get(host)
        return answer_from_store(found[0], query) if found is not None and found[1](key) else None

    @asynccontextmanager
    async def connect(
        self, host: str, port: int, genesis: Genesis, keypair: Keypair, *, name: str, node_key: bytes | None = None
    ) -> AsyncIterator[NodeQueries]:
        if host in self._starting:
            client: _Client = _ClientOfStart(self.world, name, partial(self._stored_answer, host, keypair.public_key))
        else:
            client = _Client(self.world, name)
        try:
            await client.open(Identity(keypair.public_key, CLIENT, name), host)
            yield client
        finally:
            client.disconnect()
