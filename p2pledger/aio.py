"""The client for asyncio.

    from p2pledger import aio

    async with aio.connect("p2pledger-cluster", member="broker-1") as ledger:
        outcome = await ledger.trade("broker-1", "broker-2", "CND100000017@CSDC", 50, price="5012.50 CNY@ICBC")

``async with aio.Cluster(seed=7) as cluster`` starts a local network, and ``await cluster.ledger("broker-1")`` connects
to it. Both run Trio in a separate thread. A cancelled call may already have sent its transaction. With an idempotency
key (``once="T-17"``) it can be repeated safely.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial, update_wrapper
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, Self, TypeVar

from anyio.from_thread import BlockingPortal

import p2pledger.client.api
from p2pledger import sync
from p2pledger._wrapped import CLUSTER, LEDGER
from p2pledger.client.api import ledger as api
from p2pledger.client.api.client import Outcome
from p2pledger.client.api.lazy_methods import lazy_methods
from p2pledger.client.api.market import Market
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:  # These are imported on first use, so that a client loads no node.
    import p2pledger.client.api.events
    import p2pledger.client.api.executions
    from p2pledger.cluster import local

__all__ = ["Cluster", "Ledger", "connect"]

_T = TypeVar("_T")
_P = ParamSpec("_P")
_Inner = TypeVar("_Inner")
_Opened = TypeVar("_Opened", bound=sync.Blocking[Any])


class _Awaited(Generic[_Inner]):
    blocking: sync.Blocking[_Inner]
    """The same for threads."""


async def _result(portal: BlockingPortal, call: Callable[[], Awaitable[_T]]) -> _T:
    """Any loop of asyncio may wait; in Trio nothing is begun that nobody could wait for."""
    try:
        loop = asyncio.get_running_loop()
    except RuntimeError:
        hint = "Trio programs use p2pledger.connect and p2pledger.Cluster"
        raise InvalidInput("asyncio does not run here", hint=hint, code="wrong_loop") from None
    return await asyncio.wrap_future(sync.started(portal, call), loop=loop)


async def _opened(opening: Callable[[], _Opened]) -> _Opened:
    """What a thread opens. If nobody waits for it any more, it is closed as soon as it is open."""
    threads = ThreadPoolExecutor(1)
    future = threads.submit(opening)
    threads.shutdown(wait=False)
    try:
        return await asyncio.wrap_future(future)
    except asyncio.CancelledError:
        future.add_done_callback(_close)
        raise


def _close(future: Future[_Opened]) -> None:
    if not future.cancelled() and future.exception() is None:
        future.result().close()


def _awaitable(method: Callable[..., Any]) -> Callable[..., Any]:
    """Return a method for asyncio that calls this one in the portal's thread. Cancelling it cancels that call."""

    async def wait(self: _Awaited[Any], /, *arguments: Any, **named: Any) -> Any:
        return await _result(self.blocking.portal, sync.as_task(method, self.blocking.inner, arguments, named))

    return update_wrapper(wait, method)


if TYPE_CHECKING:
    from p2pledger._wrapped import AwaitedCluster, AwaitedLedger
else:
    AwaitedLedger = lazy_methods("AwaitedLedger", LEDGER, _awaitable)
    AwaitedCluster = lazy_methods("AwaitedCluster", CLUSTER, _awaitable)


class Ledger(AwaitedLedger, _Awaited[api.Ledger]):
    """``p2pledger.Ledger`` for asyncio."""

    def __init__(self, blocking: sync.Ledger) -> None:
        self.blocking = blocking

    @property
    def market(self) -> Market[Coroutine[Any, Any, Outcome]]:
        """Every operation as a method: ``await ledger.market.instruct(by="broker-1", ...)``."""
        return Market(self.do)

    async def events(
        self, account: str, *, asset: str = "", after: str | int = "", until: str | int | None = None
    ) -> AsyncIterator[p2pledger.client.api.events.Event]:
        """``Ledger.events`` for ``async for`` in asyncio."""
        events = self.blocking.inner.events(account, asset=asset, after=after, until=until)
        while page := await _result(self.blocking.portal, events.page):
            for event in page:
                yield event

    async def executions(
        self, account: str, *, after: str | int = "", until: str | int | None = None
    ) -> AsyncIterator[p2pledger.client.api.executions.Execution]:
        """``Ledger.executions`` for ``async for`` in asyncio."""
        executions = self.blocking.inner.executions(account, after=after, until=until)
        while page := await _result(self.blocking.portal, executions.page):
            for execution in page:
                yield execution


@sync.like_cluster
class Cluster(AwaitedCluster, _Awaited["local.Cluster"]):
    """``p2pledger.Cluster`` for ``async with`` in asyncio, with the same arguments."""

    if TYPE_CHECKING:
        blocking: sync.Blocking[local.Cluster]
    _whole: sync.Cluster

    if not TYPE_CHECKING:  # Type checkers see the precise signature in the base class.

        def __init__(self, *arguments: Any, **named: Any) -> None:
            self.blocking = self._whole = sync.Cluster(*arguments, **named)

    async def __aenter__(self) -> Self:
        await _opened(self._whole.start)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await asyncio.to_thread(self._whole.__exit__, kind, error, trace)

    async def ledger(self, member: str = "", node: str = "") -> Ledger:
        """Connect as a party, or as any member by default. All the cluster's keys can sign."""
        return Ledger(await asyncio.to_thread(self._whole.ledger, member, node))

    @property
    def directory(self) -> Path:
        """The cluster's directory."""
        return self._whole.directory

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the nodes."""
        return self._whole.nodes

    @property
    def genesis(self) -> Genesis:
        """The genesis of the network."""
        return self._whole.genesis

    @property
    def ahead_ms(self) -> int:
        """How far the nodes' clocks are ahead of the machine's."""
        return self._whole.ahead_ms

    @property
    def faults(self) -> tuple[str, ...]:
        """The injected faults in force, one sentence each."""
        return self._whole.faults


def _awaited_entry(opening: Callable[_P, sync.Ledger]) -> Callable[_P, AbstractAsyncContextManager[Ledger]]:
    """Opens and closes the same without holding up the loop."""

    @asynccontextmanager
    async def connect(*arguments: _P.args, **named: _P.kwargs) -> AsyncIterator[Ledger]:
        blocking = await _opened(partial(opening, *arguments, **named))
        try:
            yield Ledger(blocking)
        finally:
            await asyncio.to_thread(blocking.close)

    return update_wrapper(connect, opening)


connect = _awaited_entry(sync.connect)
"""``p2pledger.connect`` for ``async with`` in asyncio, with the same arguments."""
