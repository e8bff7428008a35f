"""A node that answers a client from a script."""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager

import trio

from p2pledger.client.api.client import Client
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import VALIDATOR, Event, Received
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.transport.sessions import Sessions
from p2pledger.primitives.chain.messages import Message, decode_message
from p2pledger.primitives.keys import Keypair
from tests.engine.server.small_node import BANK_KEY, genesis_of, node_key

GENESIS = genesis_of(1)
Respond = Callable[[Message], list[Message]]


class FakeNode:
    """Answers every message of a client as the test says."""

    def __init__(self, respond: Respond, *, key: Keypair | None = None) -> None:
        self.heard: list[Message] = []
        self.port = 0
        self._respond = respond
        self.sessions = Sessions(
            LocalIdentity(GENESIS.hash, key or node_key(0), VALIDATOR, "fake"),
            NodeCertificate.fresh(),
            admit=lambda identity: None,
            deliver=self._deliver,
            log=lambda level, event, fields: None,
        )

    async def _deliver(self, events: Sequence[Event]) -> None:
        for event in events:
            if isinstance(event, Received):
                message = decode_message(event.payload)
                self.heard.append(message)
                for answer in self._respond(message):
                    self.sessions.send(event.session, answer.encode())

    def echo(self, message: Message) -> None:
        self.sessions.send(1, message.encode())


@asynccontextmanager
async def client_of(node: FakeNode) -> AsyncIterator[Client]:
    async with trio.open_nursery() as nursery:
        node.port = await node.sessions.listen("127.0.0.1", 0)
        await nursery.start(node.sessions.run)
        try:
            async with Client.connect("127.0.0.1", node.port, GENESIS, BANK_KEY) as client:
                yield client
        finally:
            nursery.cancel_scope.cancel()
