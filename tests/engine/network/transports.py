"""Real transports on loopback, and raw connections to them."""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager

import trio

from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import CLIENT, VALIDATOR, Event, Identity
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.transport.opening import connect, open_session
from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.network.transport.sessions import Sessions
from p2pledger.primitives.keys import Keypair

GENESIS = bytes(range(32))
# In the order of their public keys: the first dials.
SMALL, LARGE = sorted((Keypair.from_seed(b"1" * 32), Keypair.from_seed(b"2" * 32)), key=lambda pair: pair.public_key)
VISITOR = Keypair.from_seed(b"3" * 32)
LogLine = tuple[str, str, dict[str, str | int]]


class Node:
    """Sessions with a memory: what happened, what was logged."""

    def __init__(
        self,
        keypair: Keypair,
        *,
        role: int = VALIDATOR,
        genesis_hash: bytes = GENESIS,
        admit: Callable[[Identity], tuple[str, str] | None] = lambda identity: None,
        queue_limit_bytes: int = 1_048_576,
        clock_us: Callable[[], int] | None = None,
        **limits: int,
    ) -> None:
        self.events: list[Event] = []
        self.log: list[LogLine] = []
        self._news = trio.Condition()
        self.key = keypair.public_key
        self.port = 0
        self.accepts = trio.Event()
        self.accepts.set()
        self.sessions = Sessions(
            LocalIdentity(genesis_hash, keypair, role, f"node {keypair.public_key.hex()[:4]}"),
            NodeCertificate.fresh(),
            admit=admit,
            deliver=self._deliver,
            log=lambda level, event, fields: self.log.append((level, event, dict(fields))),
            queue_limit_bytes=queue_limit_bytes,
            clock_us=clock_us,
            **limits,
        )

    async def _deliver(self, events: Sequence[Event]) -> None:
        self.events += events
        async with self._news:
            self._news.notify_all()
        await self.accepts.wait()

    async def wait_for(self, count: int, kind: type[Event]) -> list[Event]:
        """The events of a kind, as soon as there are so many."""
        async with self._news:
            while len(found := [event for event in self.events if isinstance(event, kind)]) < count:
                await self._news.wait()
        return found

    def logged(self, event: str) -> list[dict[str, str | int]]:
        return [fields for _, name, fields in self.log if name == event]

    @property
    def address(self) -> tuple[str, int]:
        return "127.0.0.1", self.port


@asynccontextmanager
async def running(*nodes: Node) -> AsyncIterator[None]:
    with trio.fail_after(60):  # A test that hangs; with MockClock it never fires by itself.
        async with trio.open_nursery() as nursery:
            for node in nodes:
                node.port = await node.sessions.listen("127.0.0.1", 0)
                await nursery.start(node.sessions.run)
            yield
            for node in nodes:
                await node.sessions.stop()


async def visit(
    node: Node, *, keypair: Keypair = VISITOR, role: int = CLIENT, genesis_hash: bytes = GENESIS
) -> Session:
    raw = await connect(node.address)
    return await open_session(
        raw,
        LocalIdentity(genesis_hash, keypair, role, "visitor"),
        NodeCertificate.fresh(),
        is_server=False,
        admit=lambda identity: None,
    )
