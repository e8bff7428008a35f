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
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from anyio.from_thread import BlockingPortal

from p2pledger import sync
from p2pledger.client.api import ledger as api
from p2pledger.client.api.client import Outcome
from p2pledger.client.api.events import Event
from p2pledger.client.api.executions import Execution
from p2pledger.client.api.market import Market
from p2pledger.cluster import local
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import InvalidInput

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


def _awaits(
    method: Callable[Concatenate[_Inner, _P], Awaitable[_T]],
) -> Callable[Concatenate[_Awaited[_Inner], _P], Coroutine[Any, Any, _T]]:
    """The method of the same name, for asyncio. Who cancels the call cancels it there."""

    async def wait(self: _Awaited[_Inner], /, *arguments: _P.args, **named: _P.kwargs) -> _T:
        call = partial(method, self.blocking.inner, *arguments, **named)
        return await _result(self.blocking.portal, call)

    return update_wrapper(wait, method)


def _calls(
    method: Callable[Concatenate[_Inner, _P], _T],
) -> Callable[Concatenate[_Awaited[_Inner], _P], Coroutine[Any, Any, _T]]:
    """The method of the same name, called where the cluster runs."""

    async def there(inner: _Inner, /, *arguments: _P.args, **named: _P.kwargs) -> _T:
        return method(inner, *arguments, **named)

    return _awaits(update_wrapper(there, method))


class Ledger(_Awaited[api.Ledger]):
    """``p2pledger.Ledger`` for asyncio."""

    def __init__(self, blocking: sync.Ledger) -> None:
        self.blocking = blocking

    @property
    def market(self) -> Market[Coroutine[Any, Any, Outcome]]:
        """Every operation as a method: ``await ledger.market.instruct(by="broker-1", ...)``."""
        return Market(self.do)

    transfer = _awaits(api.Ledger.transfer)
    trade = _awaits(api.Ledger.trade)
    enter_pool = _awaits(api.Ledger.enter_pool)
    leave_pool = _awaits(api.Ledger.leave_pool)
    lodge_tickets = _awaits(api.Ledger.lodge_tickets)
    withdraw_notes = _awaits(api.Ledger.withdraw_notes)
    do = _awaits(api.Ledger.do)
    all_of = _awaits(api.Ledger.all_of)
    draft = _awaits(api.Ledger.draft)
    draft_of = _awaits(api.Ledger.draft_of)
    sign = _awaits(api.Ledger.sign)
    submit = _awaits(api.Ledger.submit)
    post = _awaits(api.Ledger.post)
    drafts = _awaits(api.Ledger.drafts)
    posted = _awaits(api.Ledger.posted)
    sign_posted = _awaits(api.Ledger.sign_posted)
    decline = _awaits(api.Ledger.decline)
    board = _awaits(api.Ledger.board)
    cap_table = _awaits(api.Ledger.cap_table)
    certificate_chain = _awaits(api.Ledger.certificate_chain)
    vesting = _awaits(api.Ledger.vesting)
    reorganisation = _awaits(api.Ledger.reorganisation)
    outturns = _awaits(api.Ledger.outturns)
    negotiations = _awaits(api.Ledger.negotiations)
    offerings = _awaits(api.Ledger.offerings)
    offering = _awaits(api.Ledger.offering)
    campaign = _awaits(api.Ledger.campaign)
    subscriptions = _awaits(api.Ledger.subscriptions)
    check_draw = _awaits(api.Ledger.check_draw)
    vote = _awaits(api.Ledger.vote)
    votes = _awaits(api.Ledger.votes)
    ballots = _awaits(api.Ledger.ballots)
    restrictions = _awaits(api.Ledger.restrictions)
    sale = _awaits(api.Ledger.sale)
    sales = _awaits(api.Ledger.sales)
    books = _awaits(api.Ledger.books)
    book = _awaits(api.Ledger.book)
    depth = _awaits(api.Ledger.depth)
    trading_orders = _awaits(api.Ledger.trading_orders)
    trading_order = _awaits(api.Ledger.trading_order)
    buy = _awaits(api.Ledger.buy)
    sell = _awaits(api.Ledger.sell)
    replace_trading_order = _awaits(api.Ledger.replace_trading_order)
    cancel_trading_order = _awaits(api.Ledger.cancel_trading_order)
    deploy_program = _awaits(api.Ledger.deploy_program)
    call_program = _awaits(api.Ledger.call_program)
    draft_program_call = _awaits(api.Ledger.draft_program_call)
    read_program = _awaits(api.Ledger.read_program)
    trace_program = _awaits(api.Ledger.trace_program)
    trace_program_run = _awaits(api.Ledger.trace_program_run)
    program = _awaits(api.Ledger.program)
    programs = _awaits(api.Ledger.programs)
    program_runs = _awaits(api.Ledger.program_runs)
    program_events = _awaits(api.Ledger.program_events)
    verify_program = _awaits(api.Ledger.verify_program)
    publish_price = _awaits(api.Ledger.publish_price)
    recovery = _awaits(api.Ledger.recovery)
    record_proof = _awaits(api.Ledger.record_proof)
    holdings = _awaits(api.Ledger.holdings)
    operation = _awaits(api.Ledger.operation)
    signing = _awaits(api.Ledger.signing)
    clock_ms = _awaits(api.Ledger.clock_ms)
    names = _awaits(api.Ledger.names)

    async def events(
        self, account: str, *, asset: str = "", after: str | int = "", until: str | int | None = None
    ) -> AsyncIterator[Event]:
        """``Ledger.events`` for ``async for`` in asyncio."""
        events = self.blocking.inner.events(account, asset=asset, after=after, until=until)
        while page := await _result(self.blocking.portal, events.page):
            for event in page:
                yield event

    async def executions(
        self, account: str, *, after: str | int = "", until: str | int | None = None
    ) -> AsyncIterator[Execution]:
        """``Ledger.executions`` for ``async for`` in asyncio."""
        executions = self.blocking.inner.executions(account, after=after, until=until)
        while page := await _result(self.blocking.portal, executions.page):
            for execution in page:
                yield execution


class Cluster(_Awaited[local.Cluster]):
    """``p2pledger.Cluster`` for ``async with`` in asyncio, with the same arguments."""

    @sync.like(local.Cluster.__init__)
    def __init__(self, *arguments: Any, **named: Any) -> None:
        self._whole = sync.Cluster(*arguments, **named)
        self.blocking = self._whole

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

    address = _calls(local.Cluster.address)
    log_path = _calls(local.Cluster.log_path)
    open_ledger = _awaits(local.Cluster.open_ledger)
    ps = _calls(local.Cluster.ps)
    kill = _awaits(local.Cluster.kill)
    stop = _awaits(local.Cluster.stop)
    restart = _awaits(local.Cluster.restart)
    advance = _calls(local.Cluster.advance)
    fast_forward = _awaits(local.Cluster.fast_forward)
    snapshot = _awaits(local.Cluster.snapshot)
    restore = _awaits(local.Cluster.restore)
    cut = _calls(local.Cluster.cut)
    delay = _calls(local.Cluster.delay)
    bandwidth = _calls(local.Cluster.bandwidth)
    skew = _calls(local.Cluster.skew)
    pause = _calls(local.Cluster.pause)
    heal = _calls(local.Cluster.heal)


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
