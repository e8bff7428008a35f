"""The web process's session with its node, opened with the operator's key for the life of the process.

The session may read everything, so each result must be authorised by ``Look`` before it is returned. While the node is
down, the session keeps reconnecting, and requests that read only the node's files are still served.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.directory import ClusterState
from p2pledger.client.access.node_selection import health_of
from p2pledger.client.api.client import CannotConnect, Client, NodeRefused, Place
from p2pledger.client.api.drafts import Draft
from p2pledger.client.api.ledger import Ledger
from p2pledger.cluster.node_health import NO_ANSWER
from p2pledger.engine.directory.config import ServerConfig, load_config, load_genesis, load_keypair
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.services.web.validator_proofs import Turns

__all__ = ["Desk", "places_of"]

_PATIENCE_S: Final = 5.0
"""How long a request waits for an unreachable node."""
_PAUSE_S: Final = 1.0
_HEALTH_S: Final = 1.0


def places_of(config: ServerConfig, key: bytes) -> Sequence[Place]:
    """Return the present address of a local node. A cluster's node takes a new port at each start."""
    port, state = config.listen_port, ClusterState.load(config.directory.parent.parent)
    if state is not None:
        port = next((node.port for node in state.nodes if node.name == config.name and node.is_alive), port)
    return [Place(config.listen_host, port, key)] if port else []


class Desk:
    """``directory`` is the node's."""

    def __init__(self, directory: Path) -> None:
        self._config, self.genesis = load_config(directory), load_genesis(directory)
        self._keypair = load_keypair(directory)
        self._keypair.unlock()
        self._client: Client | None = None
        self._ledger: Ledger | None = None
        self._found = trio.Event()
        self._asking_health = trio.Lock()
        self._health, self._health_s = (False, NO_ANSWER), float("-inf")
        self.unheard: tuple[str, ...] = ()
        """The validators that the node did not hear at the last ``health``."""
        self._tried = trio.Event()
        self.long_work = trio.CapacityLimiter(2)
        """Held by whoever asks the node many questions for one answer."""
        self.turns = Turns()
        self._trouble: P2PLedgerError = CannotConnect("the node was not reached yet", hint="Try again in a second")

    async def run(self) -> None:
        """Keeps the session, until it is cancelled."""
        while True:
            try:
                [place] = self._places()
                async with Client.connect(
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
                    self._trouble = error
            self._tried.set()
            await trio.sleep(_PAUSE_S)

    def _places(self) -> Sequence[Place]:
        return places_of(self._config, self._keypair.public_key)

    async def client_if_running(self) -> Client | None:
        """Like ``client``, but try only once."""
        await self._tried.wait()
        if self._client is None or not await self._client.try_reconnect():
            return None
        return self._client

    async def client(self) -> Client:
        """CannotConnect if the node is unreachable."""
        with trio.move_on_after(_PATIENCE_S):
            await self._found.wait()
            assert self._client is not None
            await self._client.reconnect()  # which does nothing where the session is open
            self._client.seen_height = 0  # It has one node, which may have been put back to a snapshot.
            return self._client
        if self._client is None:
            raise self._trouble
        raise CannotConnect("the node does not answer", why=self._client.unreachable, hint="Try again in a second")

    async def health(self) -> tuple[bool, str]:
        """Return whether the node is healthy, and its state. All who ask within a second share one query."""
        asked_s = trio.current_time()
        async with self._asking_health:
            if self._health_s < asked_s - _HEALTH_S:
                self._health, self.unheard = (False, NO_ANSWER), ()
                with trio.move_on_after(_PATIENCE_S), suppress(P2PLedgerError):
                    health = await health_of(await self.client())
                    self._health, self.unheard = (health.is_healthy, health.state), health.unheard
                self._health_s = trio.current_time()
            return self._health

    async def drafted(self, operations: Sequence[tuple[str, Mapping[str, Any]]]) -> Draft:
        """A draft of operations as people write them."""
        client = await self.client()
        if self._ledger is None:
            self._ledger = Ledger(client, ())
        return await self._ledger.draft_of(operations)
