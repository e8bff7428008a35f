"""The client for asyncio.

    from p2pledger import aio

    async with aio.connect("p2pledger-cluster", member="broker-1") as ledger:
        outcome = await ledger.trade("broker-1", "broker-2", "CND100000017@CSDC", 50, price="5012.50 CNY@ICBC")

``async with aio.Cluster(seed=7) as cluster`` starts a local network, and ``await cluster.ledger("broker-1")`` connects
to it. Both run Trio in a separate thread. A cancelled call sends nothing more, and ``track_transactions`` tells what it
had sent. With an idempotency key (``once="T-17"``) it can be repeated safely.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from contextvars import copy_context
from decimal import Decimal
from functools import partial, update_wrapper
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self, Unpack

from anyio.from_thread import BlockingPortal

from p2pledger import sync
from p2pledger.client.api import client as low
from p2pledger.client.api import ledger as api
from p2pledger.client.api.code.application_results import ApplicationEvent
from p2pledger.client.api.code.typed_calls import create_proxy
from p2pledger.client.api.features.events import Event
from p2pledger.client.api.features.executions import Execution
from p2pledger.client.api.market import Market
from p2pledger.client.api.outcomes import Outcome, ProgressUpdate
from p2pledger.primitives.applications.interface import Application
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.services.wrappers.bridge import bridge_of, require_real_threads
from p2pledger.services.wrappers.generated.awaited import (
    WrappedClient,
    WrappedCluster,
    WrappedEarlier,
    WrappedLedger,
    WrappedLightClient,
    WrappedLinkedLedgers,
    WrappedRelayer,
)
from p2pledger.services.wrappers.methods import as_task

if TYPE_CHECKING:  # These are imported on first use, so that a client loads no node.
    from p2pledger.client.api.reading import index  # noqa: F401 (in a base class)
    from p2pledger.client.confidential.audit import PoolAudit
    from p2pledger.client.replica import replica
    from p2pledger.client.replica.link import Payment
    from p2pledger.client.replica.state import Disagreement, StateMachine
    from p2pledger.cluster import embedded, local  # noqa: F401
    from p2pledger.engine.directory.applications import Applications
    from p2pledger.services.relay import clusters, linked, relayer  # noqa: F401
    from p2pledger.services.relay.options import ClusterOptions

__all__ = [
    "Client",
    "Cluster",
    "Earlier",
    "Ledger",
    "LightClient",
    "LinkedClusters",
    "LinkedLedgers",
    "Node",
    "Relayer",
    "Replica",
    "Stream",
    "audit_pool",
    "connect",
    "connect_linked",
    "replicate",
    "run_node",
    "write_opening",
]


class _Awaited[Inner]:
    """Wraps a Trio object for asyncio, until ``async with`` ends, ``aclose`` is called or its parent is closed."""

    blocking: sync.Blocking[Inner]
    """The blocking wrapper of this object, for use from threads."""

    def __init__(self, blocking: sync.Blocking[Inner]) -> None:
        self.blocking = blocking

    @property
    def inner(self) -> Inner:
        """The wrapped Trio object."""
        return self.blocking._inner  # Unlike ``inner``, it never blocks to reconnect.

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await _finished(partial(self.blocking.__exit__, kind, error, trace))

    async def aclose(self) -> None:
        """Close this object without an ``async with`` block. Closing twice is harmless."""
        await self.__aexit__(None, None, None)

    async def run_trio[**P, T](
        self, function: Callable[P, Awaitable[T]], /, *arguments: P.args, **named: P.kwargs
    ) -> T:
        """Run a Trio function in this object's thread. If the function takes a ledger or a client, pass ``inner``."""
        return await _result(self.blocking._portal, partial(function, *arguments, **named))


async def _result[T](portal: BlockingPortal, call: Callable[[], Awaitable[T]]) -> T:
    """Run a call in the portal's thread and await it. Outside asyncio, raise ``wrong_loop`` before it starts."""
    try:
        loop = asyncio.get_running_loop()
    except RuntimeError:
        hint = "Under Trio, use p2pledger.connect and p2pledger.Cluster"
        raise InvalidInput(
            "p2pledger.aio must be used inside a running asyncio event loop", hint=hint, code="wrong_loop"
        ) from None
    return await bridge_of(portal).call_from(loop, call)


def _in_thread[T](work: Callable[[], T]) -> Future[T]:
    """Run ``work`` in a new thread that inherits the caller's context, including ``allow_stale``."""
    threads = ThreadPoolExecutor(1)
    future = threads.submit(copy_context().run, work)
    threads.shutdown(wait=False)
    return future


async def _finished(closing: Callable[[], None]) -> None:
    """Run ``closing`` in a thread and wait for it. If the wait is cancelled, ``closing`` still runs to its end."""
    await asyncio.shield(asyncio.wrap_future(_in_thread(closing)))


async def _opened[Opened: sync.Blocking[Any]](opening: Callable[[], Opened]) -> Opened:
    """Run ``opening`` in a thread and return its result. If the wait is cancelled, close the result once it is open."""
    future = _in_thread(opening)
    try:
        return await asyncio.wrap_future(future)
    except asyncio.CancelledError:
        future.add_done_callback(_close)
        raise


def _close[Opened: sync.Blocking[Any]](future: Future[Opened]) -> None:
    if not future.cancelled() and future.exception() is None:
        future.result().close()


class Stream[T](sync.Buffered[T]):
    """A stream for ``async for``. One task reads it at a time, and a cancelled wait loses no item."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if len(self._unread) or await _result(self.portal, self._fill):
            return self._unread.popleft()
        raise StopAsyncIteration

    async def page(self) -> list[T]:
        """Wait for an item, and return all that have arrived. The list is empty at the end."""
        await _result(self.portal, self._fill)
        return self._rest()

    async def aclose(self) -> None:
        """Release the stream's connection. That also happens when the stream ends."""
        await _finished(self._close)


def _to_async_context[**P, Opened: sync.Blocking[Any], T](
    opening: Callable[P, Opened], wrap: Callable[[Opened], T]
) -> Callable[P, AbstractAsyncContextManager[T]]:
    """Turn a blocking ``opening`` function into an async context manager that does not block the event loop."""

    @asynccontextmanager
    async def connect(*arguments: P.args, **named: P.kwargs) -> AsyncIterator[T]:
        blocking = await _opened(partial(opening, *arguments, **named))
        try:
            yield wrap(blocking)
        finally:
            await _finished(blocking.close)

    return update_wrapper(connect, opening)


class Earlier(WrappedEarlier, _Awaited["index.Earlier"]):
    """The asyncio interface for querying an earlier state of the ledger. ``Client.at`` opens it."""


class Client(WrappedClient, _Awaited[low.Client]):
    """The asyncio version of ``p2pledger.Client``. All its methods are awaited."""

    blocking: sync.Client
    connect = staticmethod(_to_async_context(sync.Client.connect, lambda blocking: Client(blocking)))

    def at(self, at: str | int) -> AbstractAsyncContextManager[Earlier]:
        """Query an earlier state: ``async with client.at("2026-03-02") as past``."""
        return _to_async_context(self.blocking.at, Earlier)(at)

    async def settlements(self) -> Stream[tuple[Outcome, ...]]:
        """Return a stream of the final outcomes of this client's transactions, from now on."""
        return Stream(self.blocking._portal, await self.run_trio(as_task(self.inner.settlements)))

    async def follow(self) -> Stream[tuple[ProgressUpdate, ...]]:
        """Return a stream of the progress of this client's transactions from now on, also before they are final."""
        return Stream(self.blocking._portal, await self.run_trio(self.inner.follow))


class Ledger(WrappedLedger, _Awaited[api.Ledger]):
    """The asyncio version of ``p2pledger.Ledger``."""

    blocking: sync.Ledger

    @property
    def client(self) -> Client:
        """The low-level client."""
        return Client(self.blocking.client)

    @property
    def market(self) -> Market[Coroutine[Any, Any, Outcome]]:
        """An object with a method for each market operation: ``await ledger.market.instruct(by="broker-1", ...)``."""
        return Market(self.do)

    def app[ApplicationT: Application](
        self,
        kind: type[ApplicationT],
        /,
        *,
        by: str | Keypair = "",
        pay: Mapping[str, str | int | Decimal] | None = None,
        once: str = NO_KEY,
        timeout_s: float = 60.0,
        at: str | int | None = None,
    ) -> ApplicationT:
        """Return the proxy of ``p2pledger.Ledger.app``, whose methods are awaited in asyncio."""
        proxy: ApplicationT = create_proxy(
            kind, self, is_async=True, by=by, at=at, pay=pay, once=once, timeout_s=timeout_s
        )
        return proxy

    def events(
        self, account: str, *, asset: str = "", after: str | int = "", until: str | int | None = None
    ) -> Stream[Event]:
        """Return the stream of ``p2pledger.Ledger.events``, to be read with ``async for`` in asyncio."""
        return Stream(self.blocking._portal, self.inner.events(account, asset=asset, after=after, until=until))

    def executions(self, account: str, *, after: str | int = "", until: str | int | None = None) -> Stream[Execution]:
        """Return the stream of ``p2pledger.Ledger.executions``, to be read with ``async for`` in asyncio."""
        return Stream(self.blocking._portal, self.inner.executions(account, after=after, until=until))

    def follow_application_events(
        self, *, after: int = 0, names: Sequence[str | type] = (), until: int | str | None = None
    ) -> Stream[ApplicationEvent]:
        """Return the stream of ``p2pledger.Ledger.follow_application_events``, for ``async for`` in asyncio."""
        inner = self.inner.follow_application_events(after=after, names=names, until=until)
        return Stream(self.blocking._portal, inner)


connect = _to_async_context(sync.connect, Ledger)
"""The asyncio version of ``p2pledger.connect``, with the same arguments. Use it in ``async with``."""


class LightClient(WrappedLightClient):
    """The asyncio version of ``p2pledger.LightClient``.

    Its methods take an ``aio.Client``, which must be the same one in concurrent calls.
    """

    def __init__(self, genesis: Genesis, path: str | Path | None = None, *, trusted_block: str = "") -> None:
        self.inner = sync.LightClient(genesis, path, trusted_block=trusted_block).inner


async def audit_pool(client: Client, asset: bytes) -> PoolAudit:
    """Check that a confidential pool's notes sum to its units: ``p2pledger.audit_pool`` for asyncio."""
    from p2pledger.client.confidential import audit

    return await client.run_trio(audit.audit_pool, client.inner, asset)


async def write_opening(
    client: Client, transaction: bytes, keypairs: Iterable[Keypair] = (), *, with_change: bool = False
) -> bytes:
    """Return a file that proves a confidential transaction and discloses its notes to whoever reads it.

    This is ``p2pledger.write_opening`` for asyncio. Only the notes that these keys can read are disclosed.
    """
    from p2pledger.client.confidential import disclosing

    return await client.run_trio(disclosing.write_opening, client.inner, transaction, keypairs, with_change=with_change)


@sync.like_cluster
class Cluster(WrappedCluster, _Awaited["local.Cluster"]):
    """The asyncio version of ``p2pledger.Cluster``, with the same arguments. Use it in ``async with``."""

    blocking: sync.Cluster

    if not TYPE_CHECKING:  # Type checkers see the precise signature in the base class.

        def __init__(self, *arguments: Any, **named: Any) -> None:
            self.blocking = sync.Cluster(*arguments, **named)

    async def __aenter__(self) -> Self:
        await _opened(self.blocking.start)
        return self

    async def ledger(self, member: str = "", node: str = "") -> Ledger:
        """Connect as the party ``member``, or as any member by default, and return the ledger.

        It can sign with all keys of the cluster, and stays open until ``aclose`` or the cluster's end.
        """
        return Ledger(await _opened(partial(self.blocking.ledger, member, node)))

    async def client(self, member: str = "", node: str = "", *, oversees: bool = False) -> Client:
        """Open a low-level client as ``connect`` does. It stays open until ``aclose`` or the cluster's end."""
        return Client(await _opened(partial(self.blocking.client, member, node, oversees=oversees)))

    def connect(
        self, member: str = "", node: str = "", *, oversees: bool = False
    ) -> AbstractAsyncContextManager[Client]:
        """Open a low-level client as a party: ``async with cluster.connect("broker-1") as client``."""
        return _to_async_context(self.blocking.client, Client)(member, node, oversees=oversees)


class Relayer(WrappedRelayer, _Awaited["relayer.Relayer"]):
    """A relayer for asyncio: ``asyncio.create_task(relayer.run())``."""


class LinkedLedgers(WrappedLinkedLedgers, _Awaited["linked.LinkedLedgers"]):
    """The asyncio version of ``p2pledger.LinkedLedgers``."""

    blocking: sync.LinkedLedgers

    def __getitem__(self, name: str) -> Ledger:
        return Ledger(self.blocking[name])

    @property
    def ledgers(self) -> dict[str, Ledger]:
        """The ledgers by name."""
        return {name: self[name] for name in self.inner.ledgers}

    async def relayer(self, by: str | Mapping[str, str] = "") -> Relayer:
        """Return a relayer between these ledgers. The party ``by`` pays the fees of its transactions."""
        return Relayer(await _opened(partial(self.blocking.relayer, by)))


connect_linked = _to_async_context(sync.connect_linked, LinkedLedgers)
"""``p2pledger.connect_linked`` for ``async with`` in asyncio, with the same arguments."""


class LinkedClusters(_Awaited["clusters.LinkedClusters"]):
    """``p2pledger.linked_clusters`` for ``async with`` in asyncio, with the same arguments.

    ``ledgers`` are the connections, and ``clusters`` has both networks by name.
    """

    def __init__(
        self,
        *,
        seed: int | None = None,
        directory: str | Path | None = None,
        relay: bool = True,
        **options: Unpack[ClusterOptions],
    ) -> None:
        self._opening = partial(sync.LinkedClusters, seed=seed, directory=directory, relay=relay, **options)

    async def __aenter__(self) -> Self:
        self.blocking = pair = await _opened(self._opening)
        self.directory, self.ledgers = pair.directory, LinkedLedgers(pair.ledgers)
        self.clusters = {name: Cluster() for name in pair.clusters}
        for name, cluster in self.clusters.items():
            cluster.blocking = pair.clusters[name]
        return self


if TYPE_CHECKING:
    Node = embedded.Node[Ledger]
else:

    def __getattr__(name: str) -> object:
        if name != "Node":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from p2pledger.cluster import embedded

        return embedded.Node


def run_node(
    directory: str | Path,
    *,
    member: str = "",
    outbox: str | Path = "",
    ready_within_s: float = 60.0,
    application: Applications = None,
) -> AbstractAsyncContextManager[Node]:
    """``p2pledger.run_node`` for ``async with`` in asyncio, with the same arguments."""
    from p2pledger.cluster import embedded, hosted_node

    require_real_threads()
    host = partial(hosted_node.HostedNode, directory, member, outbox, ready_within_s, application)
    return embedded.run_in_asyncio(host, sync.Ledger.opened, Ledger)


class Replica[Machine: StateMachine](_Awaited["replica.Replica[Machine]"]):
    """A ``replication.Replica`` for any task and loop. Its machine runs in the ledger's thread, so reads copy."""

    blocking: sync.Replica[Machine]

    @property
    def position(self) -> int:
        """The number of the channel's entries that the state reflects."""
        return self.status().position

    @property
    def disagreements(self) -> tuple[Disagreement, ...]:
        """The last digests that differed from this replica's."""
        return self.inner.disagreements

    def status(self) -> replica.ReplicaStatus:
        """Return the replica's state and lag, without waiting."""
        return self.blocking.status()

    async def submit(
        self, data: bytes, *, once: str = NO_KEY, pay: Payment | None = None, timeout_s: float = 60.0
    ) -> bytes:
        """Append an entry, and return the result of ``apply``."""
        return await self.run_trio(self.inner.submit, data, once=once, pay=pay, timeout_s=timeout_s)

    async def query[T](
        self,
        select: Callable[[Machine], T],
        *,
        linearizable: bool = False,
        min_position: int = 0,
        timeout_s: float = 60.0,
    ) -> T:
        """Call ``select`` with the machine between two entries, and return a copy of its result."""
        query = partial(self.inner.query, select, linearizable=linearizable, min_position=min_position)
        return await self.run_trio(query, timeout_s=timeout_s)

    async def read(self, *, timeout_s: float = 60.0) -> Machine:
        """Return a copy of the machine with every entry that was final before this call."""
        return await self.query(lambda machine: machine, linearizable=True, timeout_s=timeout_s)

    async def wait_for(self, position: int, *, timeout_s: float = 60.0) -> Machine:
        """Return a copy of the machine once it has reached a position."""
        return await self.query(lambda machine: machine, min_position=position, timeout_s=timeout_s)

    async def export(self) -> bytes:
        """Return a snapshot of the replica, for ``start_from`` of another."""
        return await self.query(lambda _: self.inner.export())


@asynccontextmanager
async def replicate[Machine: StateMachine](
    ledger: Ledger, machine: Machine, **options: Unpack[replica.Options]
) -> AsyncIterator[Replica[Machine]]:
    """``sync.replicate`` for ``async with`` in asyncio. A failure cancels no task: calls and closing raise it."""
    if not isinstance(ledger, Ledger):
        raise InvalidInput("aio.replicate needs a ledger of p2pledger.aio", code="usage")
    async with Replica[Machine](await _opened(lambda: sync.replicate(ledger.blocking, machine, **options))) as running:
        yield running
