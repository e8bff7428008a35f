"""The blocking client for scripts, notebooks and threads: the same calls without ``await``.

    from p2pledger import sync

    with sync.connect("p2pledger-cluster", member="broker-1") as ledger:
        outcome = ledger.trade("broker-1", "broker-2", "CND100000017@CSDC", 50, price="5012.50 CNY@ICBC")
        print(outcome.check().height, ledger.holdings("broker-1"))

``with sync.Cluster(seed=7) as cluster`` starts a local network, and ``cluster.ledger("broker-1")`` connects to it. Both
are thread-safe. In a notebook, use ``ledger = sync.connect(...)`` and ``cluster = sync.Cluster(seed=7).start()``; they
stay open until ``close()`` or the end of the program. For asyncio use ``p2pledger.aio``, and for Trio
``p2pledger.connect``.
"""

from __future__ import annotations

import atexit
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, ExitStack
from functools import partial, update_wrapper
from inspect import iscoroutine
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from anyio.from_thread import BlockingPortal, start_blocking_portal

import p2pledger.client.api
from p2pledger._wrapped import CLUSTER, LEDGER, LINKED_LEDGERS
from p2pledger.client.access import connecting
from p2pledger.client.api import ledger as api
from p2pledger.client.api.client import Outcome
from p2pledger.client.api.lazy_methods import lazy_methods
from p2pledger.client.api.market import Market
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.deferred import defer
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:  # These are imported on first use, so that a client loads no node.
    import p2pledger.client.api.events
    import p2pledger.client.api.executions
    from p2pledger.cluster import local
    from p2pledger.services.relay import clusters, linked

__all__ = [
    "Blocking",
    "Cluster",
    "Ledger",
    "LinkedClusters",
    "LinkedLedgers",
    "connect",
    "connect_linked",
    "like",
    "started",
]

_T = TypeVar("_T")
_P = ParamSpec("_P")
_Inner = TypeVar("_Inner")


class Blocking(Generic[_Inner]):
    """A Trio object that runs in its own thread until the end of a ``with`` block, ``close`` or the program."""

    portal: BlockingPortal
    """Calls whatever else ``inner`` can do: ``portal.call(function, ...)``."""
    inner: _Inner
    """The same, for Trio."""
    _opened: ExitStack | None = None

    def _open(self, opening: AbstractAsyncContextManager[_Inner]) -> Self:
        with ExitStack() as opened:
            self.portal = opened.enter_context(start_blocking_portal("trio"))
            self.inner = opened.enter_context(self.portal.wrap_async_context_manager(opening))
            self._opened = opened.pop_all()
        atexit.register(self.close)
        return self

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        opened, self._opened = self._opened, None
        atexit.unregister(self.close)
        if opened is not None:
            opened.__exit__(kind, error, trace)

    def close(self) -> None:
        """Close it without a ``with`` block, as in a notebook. Closing twice is harmless."""
        self.__exit__(None, None, None)


def as_task(
    method: Callable[..., Any], inner: object, arguments: tuple[Any, ...], named: dict[str, Any]
) -> Callable[[], Awaitable[Any]]:
    """Return the call of a method, asynchronous or not, for ``started``."""

    async def call() -> Any:
        result = method(inner, *arguments, **named)
        return await result if iscoroutine(result) else result

    return call


def started(portal: BlockingPortal, call: Callable[[], Awaitable[_T]]) -> Future[_T]:
    """Start a call in the portal's thread. Raises InvalidInput ``closed`` if the portal has ended."""
    try:
        return portal.start_task_soon(call)
    except RuntimeError as error:
        what, hint = "this ledger or cluster cannot be called", "Trio programs use p2pledger.connect"
        if "not running" in str(error):
            what, hint = "this ledger or cluster is closed", "Use it inside of its with block, or before close"
        raise InvalidInput(what, why=str(error), hint=hint, code="closed") from None


def _blocking(method: Callable[..., Any]) -> Callable[..., Any]:
    """Return a method that calls this one in the portal's thread, and waits for its result."""

    def wait(self: Blocking[Any], /, *arguments: Any, **named: Any) -> Any:
        return started(self.portal, as_task(method, self.inner, arguments, named)).result()

    return update_wrapper(wait, method)


if TYPE_CHECKING:
    from p2pledger._wrapped import BlockingCluster, BlockingLedger, BlockingLinkedLedgers
else:
    BlockingLedger = lazy_methods("BlockingLedger", LEDGER, _blocking)
    BlockingCluster = lazy_methods("BlockingCluster", CLUSTER, _blocking)
    BlockingLinkedLedgers = lazy_methods("BlockingLinkedLedgers", LINKED_LEDGERS, _blocking)


class Ledger(BlockingLedger, Blocking[api.Ledger]):
    """``p2pledger.Ledger`` for any thread."""

    def __init__(self, portal: BlockingPortal, inner: api.Ledger) -> None:
        self.portal = portal
        self.inner = inner

    @classmethod
    def opened(cls, opening: AbstractAsyncContextManager[api.Ledger]) -> Self:
        """Open a ledger with its own thread."""
        return cls.__new__(cls)._open(opening)

    @property
    def ledger(self) -> api.Ledger:
        """The former name of ``inner``."""
        return self.inner

    @property
    def market(self) -> Market[Outcome]:
        """Every operation as a method: ``ledger.market.instruct(by="broker-1", ...)``."""
        return Market(self.do)

    def events(
        self, account: str, *, asset: str = "", after: str | int = "", until: str | int | None = None
    ) -> Iterator[p2pledger.client.api.events.Event]:
        """Like ``p2pledger.Ledger.events``, as an iterator that blocks until the next event."""
        events = self.inner.events(account, asset=asset, after=after, until=until)
        while page := started(self.portal, events.page).result():
            yield from page

    def executions(
        self, account: str, *, after: str | int = "", until: str | int | None = None
    ) -> Iterator[p2pledger.client.api.executions.Execution]:
        """Like ``p2pledger.Ledger.executions``, as an iterator that blocks until the next execution."""
        executions = self.inner.executions(account, after=after, until=until)
        while page := started(self.portal, executions.page).result():
            yield from page


def like(
    init: Callable[Concatenate[_Inner, _P], None],
) -> Callable[[Callable[..., None]], Callable[Concatenate[Any, _P], None]]:
    """Give a constructor the signature of another."""
    return lambda own: update_wrapper(own, init)


def like_cluster(kind: type[_T]) -> type[_T]:
    """Give a class's constructor the signature of ``p2pledger.Cluster``, which is imported on first use."""
    own = kind.__init__

    def constructor(_: type[_T]) -> object:
        from p2pledger.cluster import local

        return like(local.Cluster.__init__)(own)

    defer(kind, "__init__", constructor)
    return kind


@like_cluster
class Cluster(BlockingCluster, Blocking["local.Cluster"]):
    """``p2pledger.Cluster`` for ``with``, with the same arguments; any thread may use it."""

    if TYPE_CHECKING:
        _wanted: Callable[[], local.Cluster]

    else:  # Type checkers see the precise signature in the base class.

        def __init__(self, *arguments: Any, **named: Any) -> None:
            from p2pledger.cluster import local

            self._wanted = partial(local.Cluster, *arguments, **named)

    def start(self) -> Self:
        """Start the cluster without a ``with`` block."""
        return self if self._opened is not None else self._open(self._wanted())

    __enter__ = start

    def __getattr__(self, name: str) -> Any:
        if name in ("portal", "inner"):
            hint = "Use it in a with block, or start it"
            raise InvalidInput("the cluster is not running", hint=hint, code="not_running")
        raise AttributeError(f"a cluster has no {name!r}")

    def ledger(self, member: str = "", node: str = "") -> Ledger:
        """Connect as a party, or as any member by default. All the cluster's keys can sign."""
        return Ledger(self.portal, started(self.portal, partial(self.inner.ledger, member, node)).result())

    @property
    def directory(self) -> Path:
        """The cluster's directory."""
        return self.inner.directory

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the nodes."""
        return self.inner.nodes

    @property
    def genesis(self) -> Genesis:
        """The genesis of the network."""
        return self.inner.genesis

    @property
    def ahead_ms(self) -> int:
        """How far the nodes' clocks are ahead of the machine's."""
        return self.inner.ahead_ms

    @property
    def faults(self) -> tuple[str, ...]:
        """The injected faults in force, one sentence each."""
        return self.inner.faults


def _opens(opening: Callable[_P, AbstractAsyncContextManager[api.Ledger]]) -> Callable[_P, Ledger]:
    """Opens the same, at once."""

    def connect(*arguments: _P.args, **named: _P.kwargs) -> Ledger:
        return Ledger.opened(opening(*arguments, **named))

    return update_wrapper(connect, opening)


connect = _opens(connecting.connect)
"""``p2pledger.connect`` for ``with``, with the same arguments; or without, until ``close``."""


class LinkedLedgers(BlockingLinkedLedgers, Blocking["linked.LinkedLedgers"]):
    """``p2pledger.LinkedLedgers`` for any thread."""

    if TYPE_CHECKING:
        inner: linked.LinkedLedgers

    def __getitem__(self, name: str) -> Ledger:
        return Ledger(self.portal, self.inner[name])


def connect_linked(*directories: str | Path, member: str = "") -> LinkedLedgers:
    """``p2pledger.connect_linked`` for ``with``, with the same arguments; or without, until ``close``."""
    from p2pledger.services.relay import linked

    return LinkedLedgers()._open(linked.connect_linked(*directories, member=member))


class LinkedClusters(Blocking["clusters.LinkedClusters"]):
    """``p2pledger.linked_clusters`` for ``with``, with the same arguments; or without, until ``close``.

    ``ledgers`` are the connections, and ``clusters`` has both networks by name.
    """

    if TYPE_CHECKING:
        inner: clusters.LinkedClusters

    def __init__(self, **options: Any) -> None:
        from p2pledger.services.relay import clusters

        self._open(clusters.linked_clusters(**options))
        self.directory, self.ledgers = self.inner.directory, LinkedLedgers()
        self.ledgers.portal, self.ledgers.inner = self.portal, self.inner.ledgers
        self.clusters = {name: Cluster() for name in self.inner.clusters}
        for name, cluster in self.clusters.items():
            cluster.portal, cluster.inner = self.portal, self.inner.clusters[name]
