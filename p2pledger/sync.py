"""The blocking client for scripts, notebooks and threads: the same calls without ``await``.

    from p2pledger import sync

    with sync.connect("p2pledger-cluster", member="broker-1") as ledger:
        outcome = ledger.trade("broker-1", "broker-2", "CND100000017@CSDC", 50, price="5012.50 CNY@ICBC")
        print(outcome.check().height, ledger.holdings("broker-1"))

``with sync.Cluster(seed=7) as cluster`` starts a local network, and ``cluster.ledger("broker-1")`` connects to it. Both
are thread-safe. In a notebook, use ``ledger = sync.connect(...)`` and ``cluster = sync.Cluster(seed=7).start()``; they
stay open until ``close()`` or the end of the process. For asyncio use ``p2pledger.aio``, and for Trio
``p2pledger.connect``.
"""

from __future__ import annotations

import atexit
import os
import threading
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, ExitStack
from decimal import Decimal
from functools import partial, update_wrapper
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Protocol, Self, Unpack

import trio
from anyio.from_thread import BlockingPortal

from p2pledger.client.access import connecting
from p2pledger.client.api import client as low
from p2pledger.client.api import ledger as api
from p2pledger.client.api.code.application_results import ApplicationEvent
from p2pledger.client.api.code.typed_calls import create_proxy
from p2pledger.client.api.features.events import Event
from p2pledger.client.api.features.events import Stream as EventStream
from p2pledger.client.api.features.executions import Execution
from p2pledger.client.api.market import Market
from p2pledger.client.api.outcomes import Outcome, ProgressUpdate
from p2pledger.primitives.applications.interface import Application
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.deferred import defer
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.garbage import bulk_import
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.responses.freshness import Staleness
from p2pledger.services.wrappers.bridge import (
    bridge_of,
    forked_error,
    is_gevent_patched,
    is_inherited,
    require_blocking_allowed,
    start_portal,
)
from p2pledger.services.wrappers.generated.blocking import (
    WrappedClient,
    WrappedCluster,
    WrappedEarlier,
    WrappedLedger,
    WrappedLightClient,
    WrappedLinkedLedgers,
    WrappedRelayer,
)
from p2pledger.services.wrappers.methods import as_task, like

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
    "Blocking",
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
    "like",
    "replicate",
    "run_node",
    "started",
    "write_opening",
]

_reconnect_locks: dict[int, threading.RLock] = {}
"""A lock for each process id, since a child may inherit its parent's in the locked state."""


class Blocking[Inner]:
    """A Trio object that runs in its own thread until the end of a ``with`` block, ``close`` or the process.

    One that is part of another, such as ``ledger.client``, shares its thread and is closed with it.
    """

    _portal: BlockingPortal
    _inner: Inner
    _opened: ExitStack | None = None
    _reconnect: Callable[[Any], object] | None = None
    """Gives the object a thread and a connection of its own in a forked child. None if that is not possible."""

    @property
    def portal(self) -> BlockingPortal:
        """Runs any other function in this object's Trio thread: ``portal.call(function, ...)``."""
        self._reconnect_if_forked()
        if is_inherited(self._portal):
            raise forked_error()
        return self._portal

    @portal.setter
    def portal(self, portal: BlockingPortal) -> None:
        self._portal = portal

    @property
    def inner(self) -> Inner:
        """The wrapped Trio object."""
        self._reconnect_if_forked()
        return self._inner

    @inner.setter
    def inner(self, inner: Inner) -> None:
        self._inner = inner

    def _reconnect_if_forked(self) -> None:
        if self._reconnect is not None and is_inherited(self._portal):
            with _reconnect_locks.setdefault(os.getpid(), threading.RLock()):
                if is_inherited(self._portal):
                    self._reconnect(self)

    def _open(self, opening: AbstractAsyncContextManager[Inner]) -> Self:
        with ExitStack() as opened:
            portal = start_portal(opened)
            self._inner = opened.enter_context(portal.wrap_async_context_manager(opening))
            self._opened, self._portal = opened.pop_all(), portal
        atexit.register(self.close)
        return self

    def _connect(self, opening: Callable[[], AbstractAsyncContextManager[Inner]]) -> Self:
        """Open a connection, which a forked child opens again at its first use."""

        def reconnect(wrapper: Self) -> None:
            if any(client.has_outbox_file for client in wrapper._clients()):
                raise forked_error("processes cannot share an outbox")
            wrapper._open(opening())

        self._open(opening())._reconnect = reconnect
        return self

    def _clients(self) -> list[low.Client]:
        return []

    def _view[Wrapper: Blocking[Any]](self, kind: type[Wrapper], select: Callable[[Inner], object]) -> Wrapper:
        """Wrap an attribute of the Trio object. In a forked child it follows this object to its new connection."""

        def reconnect(view: Wrapper) -> None:
            view.inner, view.portal = select(self.inner), self.portal

        view = kind._part(self._portal, select(self._inner))
        view._reconnect = reconnect if self._reconnect else None
        return view

    @classmethod
    def _part(cls, portal: BlockingPortal, inner: Inner, close: Callable[[], object] | None = None) -> Self:
        """Wrap a Trio object that shares this one's thread. If it needs closing, ``close`` runs in that thread."""
        part = cls.__new__(cls)
        part.portal, part.inner = portal, inner
        if close is not None:
            part._opened = ExitStack()
            part._opened.callback(_close_in, portal, close)
        return part

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if is_gevent_patched():  # No thread can be awaited any more, so it ends with the process.
            return
        opened, self._opened = self._opened, None
        atexit.unregister(self.close)
        if opened is not None:
            self._reconnect = None
            if not is_inherited(self._portal):
                opened.__exit__(kind, error, trace)

    def close(self) -> None:
        """Close this object without a ``with`` block, as in a notebook. Closing twice is harmless."""
        self.__exit__(None, None, None)

    def run_trio[**P, T](self, function: Callable[P, Awaitable[T]], /, *arguments: P.args, **named: P.kwargs) -> T:
        """Run a Trio function in this object's thread. If the function takes a ledger or a client, pass ``inner``."""
        return bridge_of(self.portal).call(partial(function, *arguments, **named))


def started[T](portal: BlockingPortal, call: Callable[[], Awaitable[T]]) -> Future[T]:
    """Start a call in the portal's thread. Raises InvalidInput ``closed`` if the portal has ended, or ends."""
    return bridge_of(portal).start(call)


def _close_in(portal: BlockingPortal, close: Callable[[], object]) -> None:
    try:
        closing = started(portal, as_task(close))
    except InvalidInput:  # Everything in a thread is closed before that ends.
        return
    closing.result()


class Paged[T](Protocol):
    async def page(self) -> list[T]: ...

    def close(self) -> None: ...


class Buffered[T]:
    """A Trio stream whose pages are kept in Trio's thread, so that an interrupted reader loses none."""

    def __init__(self, portal: BlockingPortal, inner: Paged[T]) -> None:
        self.portal, self.inner = portal, inner
        self._unread: deque[T] = deque()
        self._filling = trio.Lock()

    @property
    def stale(self) -> Staleness | None:
        """The staleness report while a stream of events or executions has no up-to-date node; otherwise None.

        While it is set, an absence of items does not prove that nothing has happened.
        """
        return getattr(self.inner, "stale", None)

    async def _fill(self) -> bool:
        """Wait until the buffer has an item. Return False at the end of the stream."""
        async with self._filling:
            if self._unread:
                return True
            self._unread.extend(page := await self.inner.page())
            return bool(page)

    def _rest(self) -> list[T]:
        return [self._unread.popleft() for _ in range(len(self._unread))]

    def _close(self) -> None:
        _close_in(self.portal, self.inner.close)


class Stream[T](Buffered[T]):
    """An iterator that blocks until the next item. One thread reads it at a time."""

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        if len(self._unread) or bridge_of(self.portal).call(self._fill):
            return self._unread.popleft()
        raise StopIteration

    def page(self) -> list[T]:
        """Wait for an item, and return all that have arrived. The list is empty at the end."""
        bridge_of(self.portal).call(self._fill)
        return self._rest()

    def close(self) -> None:
        """Release the stream's connection. That also happens when the stream ends."""
        self._close()


def _opens[**P, Wrapper: Blocking[Any]](
    opening: Callable[P, AbstractAsyncContextManager[Any]], kind: Callable[[], type[Wrapper]]
) -> Callable[P, Wrapper]:
    """Return a blocking version of ``opening``, which returns an open instance of ``kind()`` with its own thread."""

    def connect(*arguments: P.args, **named: P.kwargs) -> Wrapper:
        reusable: Any = {name: list(value) if isinstance(value, Iterator) else value for name, value in named.items()}
        return object.__new__(kind())._connect(partial(opening, *arguments, **reusable))

    return update_wrapper(connect, opening)


class Earlier(WrappedEarlier, Blocking["index.Earlier"]):
    """The blocking interface for querying an earlier state of the ledger. ``Client.at`` opens it."""


class Client(WrappedClient, Blocking[low.Client]):
    """A blocking version of ``p2pledger.Client``, which any thread may use."""

    connect = staticmethod(_opens(low.Client.connect, lambda: Client))

    def _clients(self) -> list[low.Client]:
        return [self._inner]

    def at(self, at: str | int) -> Earlier:
        """Query an earlier state: ``with client.at("2026-03-02") as past``."""
        opening = self.inner.at(at)
        past = self.run_trio(opening.__aenter__)
        return Earlier._part(self.portal, past, partial(opening.__aexit__, None, None, None))

    def settlements(self) -> Stream[tuple[Outcome, ...]]:
        """Return a stream of the final outcomes of this client's transactions, from now on."""
        return Stream(self.portal, self.run_trio(as_task(self.inner.settlements)))

    def follow(self) -> Stream[tuple[ProgressUpdate, ...]]:
        """Return a stream of the progress of this client's transactions from now on, also before they are final."""
        return Stream(self.portal, self.run_trio(self.inner.follow))


class Ledger(WrappedLedger, Blocking[api.Ledger]):
    """A blocking version of ``p2pledger.Ledger``, which any thread may use."""

    def __init__(self, portal: BlockingPortal, inner: api.Ledger) -> None:
        self.portal = portal
        self.inner = inner

    @classmethod
    def opened(cls, opening: AbstractAsyncContextManager[api.Ledger]) -> Self:
        """Open a ledger with its own thread."""
        return cls.__new__(cls)._open(opening)

    def _clients(self) -> list[low.Client]:
        return [self._inner.client]

    @property
    def client(self) -> Client:
        """The low-level client."""
        return self._view(Client, lambda ledger: ledger.client)

    @property
    def market(self) -> Market[Outcome]:
        """An object with a method for each market operation: ``ledger.market.instruct(by="broker-1", ...)``."""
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
    ) -> type[ApplicationT]:
        """Like ``p2pledger.Ledger.app``, with methods that block. A type checker takes the proxy for the class."""
        proxy: type[ApplicationT] = create_proxy(
            kind, self, is_async=False, by=by, at=at, pay=pay, once=once, timeout_s=timeout_s
        )
        return proxy

    def events(
        self, account: str, *, asset: str = "", after: str | int = "", until: str | int | None = None
    ) -> Stream[Event]:
        """Like ``p2pledger.Ledger.events``, as an iterator that blocks until the next event."""
        return self._open_stream(self.inner.events(account, asset=asset, after=after, until=until))

    def executions(self, account: str, *, after: str | int = "", until: str | int | None = None) -> Stream[Execution]:
        """Like ``p2pledger.Ledger.executions``, as an iterator that blocks until the next execution."""
        return self._open_stream(self.inner.executions(account, after=after, until=until))

    def follow_application_events(
        self, *, after: int = 0, names: Sequence[str | type] = (), until: int | str | None = None
    ) -> Stream[ApplicationEvent]:
        """Like ``p2pledger.Ledger.follow_application_events``, as an iterator that blocks until the next event."""
        return Stream(self.portal, self.inner.follow_application_events(after=after, names=names, until=until))

    def _open_stream(self, inner: EventStream[Any]) -> Stream[Any]:
        if inner.start:
            self.run_trio(inner.start.pin)
        return Stream(self.portal, inner)


connect = _opens(connecting.connect, lambda: Ledger)
"""The blocking ``p2pledger.connect``, with the same arguments. Use it in ``with``, or call ``close``."""


class LightClient(WrappedLightClient):
    """The blocking version of ``p2pledger.LightClient``.

    Its methods take a ``sync.Client``, which must be the same one in concurrent calls.
    """

    def __init__(self, genesis: Genesis, path: str | Path | None = None, *, trusted_block: str = "") -> None:
        from p2pledger.client.light import client

        self.inner = client.LightClient(genesis, path, trusted_block=trusted_block)


def audit_pool(client: Client, asset: bytes) -> PoolAudit:
    """Check that a confidential pool's notes sum to its units: the blocking ``p2pledger.audit_pool``."""
    from p2pledger.client.confidential import audit

    return client.run_trio(audit.audit_pool, client.inner, asset)


def write_opening(
    client: Client, transaction: bytes, keypairs: Iterable[Keypair] = (), *, with_change: bool = False
) -> bytes:
    """Return a file that proves a confidential transaction and discloses its notes to whoever reads it.

    This is the blocking ``p2pledger.write_opening``. Only the notes that these keys can read are disclosed.
    """
    from p2pledger.client.confidential import disclosing

    return client.run_trio(disclosing.write_opening, client.inner, transaction, keypairs, with_change=with_change)


def like_cluster[T](kind: type[T]) -> type[T]:
    """Give a class's constructor the signature of ``p2pledger.Cluster``, which is imported on first use."""
    own = kind.__init__

    def constructor(_: type[T]) -> object:
        with bulk_import():
            from p2pledger.cluster import local

        return like(local.Cluster.__init__)(own)

    defer(kind, "__init__", constructor)
    return kind


@like_cluster
class Cluster(WrappedCluster, Blocking["local.Cluster"]):
    """The blocking version of ``p2pledger.Cluster``, with the same arguments. Use it in ``with``, from any thread."""

    _wanted: Callable[[], AbstractAsyncContextManager[Any]] | None = None
    """Creates the Trio cluster. None if this cluster belongs to a ``LinkedClusters``, which starts it."""

    if not TYPE_CHECKING:  # Type checkers see the precise signature in the base class.

        def __init__(self, *arguments: Any, **named: Any) -> None:
            from p2pledger.cluster import local

            self._wanted = partial(local.Cluster, *arguments, **named)

    def start(self) -> Self:
        """Start the cluster without a ``with`` block."""
        return self if self._opened is not None or self._wanted is None else self._open(self._wanted())

    __enter__ = start

    if not TYPE_CHECKING:  # They would take it as a promise that every name exists.

        def __getattr__(self, name: str) -> Any:
            if name in ("_portal", "_inner"):
                hint = "Use it in a with block, or start it"
                raise InvalidInput("the cluster is not running", hint=hint, code="not_running")
            raise AttributeError(f"a cluster has no {name!r}")

    def ledger(self, member: str = "", node: str = "") -> Ledger:
        """Connect as the party ``member``, or as any member by default, and return the ledger.

        It can sign with all keys of the cluster, and stays open until ``close`` or the cluster's end.
        """
        ledger = self.run_trio(self.inner.ledger, member, node)
        return Ledger._part(self.portal, ledger, ledger.aclose)

    def client(self, member: str = "", node: str = "", *, oversees: bool = False) -> Client:
        """Open a low-level client as ``p2pledger.Cluster.connect`` does, until ``close`` or the cluster's end."""
        client = self.run_trio(self.inner.client, member, node, oversees=oversees)
        return Client._part(self.portal, client, client.aclose)

    connect = client


class Relayer(WrappedRelayer, Blocking["relayer.Relayer"]):
    """A relayer whose ``run`` blocks its thread until the ledgers are closed."""


class LinkedLedgers(WrappedLinkedLedgers, Blocking["linked.LinkedLedgers"]):
    """A blocking version of ``p2pledger.LinkedLedgers``, which any thread may use."""

    if TYPE_CHECKING:
        inner: linked.LinkedLedgers

    def __getitem__(self, name: str) -> Ledger:
        return self._view(Ledger, lambda ledgers: ledgers[name])

    def _clients(self) -> list[low.Client]:
        return [ledger.client for ledger in self._inner.ledgers.values()]

    @property
    def ledgers(self) -> dict[str, Ledger]:
        """The ledgers by name."""
        return {name: self[name] for name in self.inner.ledgers}

    def relayer(self, by: str | Mapping[str, str] = "") -> Relayer:
        """Return a relayer between these ledgers. The party ``by`` pays the fees of its transactions."""
        return Relayer._part(self.portal, self.run_trio(self.inner.relayer, by))


def connect_linked(
    *directories: str | Path, member: str = "", on_unreachable: Callable[[str], object] | None = None
) -> LinkedLedgers:
    """The blocking ``p2pledger.connect_linked``, with the same arguments. Use it in ``with``, or call ``close``."""
    from p2pledger.services.relay import linked

    opening = partial(linked.connect_linked, *directories, member=member, on_unreachable=on_unreachable)
    return LinkedLedgers()._connect(opening)


class LinkedClusters(Blocking["clusters.LinkedClusters"]):
    """The blocking ``p2pledger.linked_clusters``, with the same arguments. Use it in ``with``, or call ``close``.

    ``ledgers`` are the connections, and ``clusters`` has both networks by name.
    """

    if TYPE_CHECKING:
        inner: clusters.LinkedClusters

    def __init__(
        self,
        *,
        seed: int | None = None,
        directory: str | Path | None = None,
        relay: bool = True,
        **options: Unpack[ClusterOptions],
    ) -> None:
        from p2pledger.services.relay import clusters

        self._open(clusters.linked_clusters(seed=seed, directory=directory, relay=relay, **options))
        self.directory, self.ledgers = self.inner.directory, LinkedLedgers._part(self.portal, self.inner.ledgers)
        self.clusters = {name: Cluster._part(self.portal, each) for name, each in self.inner.clusters.items()}


if TYPE_CHECKING:
    Node = embedded.BlockingNode[Ledger]
else:

    def __getattr__(name: str) -> object:
        if name != "Node":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from p2pledger.cluster import embedded

        return embedded.BlockingNode


def run_node(
    directory: str | Path,
    *,
    member: str = "",
    outbox: str | Path = "",
    ready_within_s: float = 60.0,
    application: Applications = None,
) -> Node:
    """The blocking ``p2pledger.run_node``, with the same arguments. Use it in ``with``, or call ``close``."""
    from p2pledger.cluster import embedded, hosted_node

    require_blocking_allowed()
    node = hosted_node.HostedNode(directory, member, outbox, ready_within_s, application)
    return embedded.BlockingNode(node, Ledger.opened)


class Replica[Machine: StateMachine](Blocking["replica.Replica[Machine]"]):
    """A blocking ``replication.Replica`` for any thread. Its machine runs in the ledger's thread, so reads copy."""

    @property
    def machine(self) -> Machine:
        """A copy of the whole local state. ``query`` copies only a part."""
        return self.wait_for(0)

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
        if is_inherited(self._portal):
            raise forked_error()
        return self.inner.status()

    def submit(self, data: bytes, *, once: str = NO_KEY, pay: Payment | None = None, timeout_s: float = 60.0) -> bytes:
        """Append an entry, and return the result of ``apply``."""
        return self.run_trio(self.inner.submit, data, once=once, pay=pay, timeout_s=timeout_s)

    def query[T](
        self,
        select: Callable[[Machine], T],
        *,
        linearizable: bool = False,
        min_position: int = 0,
        timeout_s: float = 60.0,
    ) -> T:
        """Call ``select`` with the machine between two entries, and return a copy of its result."""
        query = partial(self.inner.query, select, linearizable=linearizable, min_position=min_position)
        return self.run_trio(query, timeout_s=timeout_s)

    def read(self, *, timeout_s: float = 60.0) -> Machine:
        """Return a copy of the machine with every entry that was final before this call."""
        return self.query(lambda machine: machine, linearizable=True, timeout_s=timeout_s)

    def wait_for(self, position: int, *, timeout_s: float = 60.0) -> Machine:
        """Return a copy of the machine once it has reached a position."""
        return self.query(lambda machine: machine, min_position=position, timeout_s=timeout_s)

    def export(self) -> bytes:
        """Return a snapshot of the replica, for ``start_from`` of another."""
        return self.query(lambda _: self.inner.export())


def replicate[Machine: StateMachine](
    ledger: Ledger, machine: Machine, **options: Unpack[replica.Options]
) -> Replica[Machine]:
    """The blocking ``replication.replicate``, with the same arguments. Use it in ``with``, or call ``close``.

    If the replica fails, its calls raise the error, and so does closing it.
    """
    from p2pledger.client.replica import hosting, replica

    if not isinstance(ledger, Ledger):
        raise InvalidInput("sync.replicate needs a ledger of p2pledger.sync", code="usage")
    portal, inner = ledger.portal, ledger.inner
    opening = replica.open_replica(inner, hosting.closing_bridge(inner), machine, replica.Settings(**options))
    host: hosting.ReplicaHost[Machine] = ledger.run_trio(as_task(hosting.ReplicaHost, opening))
    with ExitStack() as opened:
        started(portal, host.run)
        opened.push(lambda kind, *_: None if kind else host.raise_failure())
        stop = opened.callback(partial(_close_in, portal, host.stop))
        opened.callback(atexit.unregister, atexit.register(stop))  # At exit, a failure has already been logged.
        running = Replica[Machine]._part(portal, ledger.run_trio(host.wait_started))
        running._opened = opened.pop_all()
    return running
