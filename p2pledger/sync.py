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
from pathlib import Path
from types import TracebackType
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from anyio.from_thread import BlockingPortal, start_blocking_portal

from p2pledger.client.access import connecting
from p2pledger.client.api import ledger as api
from p2pledger.client.api.client import Outcome
from p2pledger.client.api.events import Event
from p2pledger.client.api.executions import Execution
from p2pledger.client.api.market import Market
from p2pledger.cluster import local
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import InvalidInput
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


def started(portal: BlockingPortal, call: Callable[[], Awaitable[_T]]) -> Future[_T]:
    """Start a call in the portal's thread. Raises InvalidInput ``closed`` if the portal has ended."""
    try:
        return portal.start_task_soon(call)
    except RuntimeError as error:
        what, hint = "this ledger or cluster cannot be called", "Trio programs use p2pledger.connect"
        if "not running" in str(error):
            what, hint = "this ledger or cluster is closed", "Use it inside of its with block, or before close"
        raise InvalidInput(what, why=str(error), hint=hint, code="closed") from None


def _waits(
    method: Callable[Concatenate[_Inner, _P], Awaitable[_T]],
) -> Callable[Concatenate[Blocking[_Inner], _P], _T]:
    """The method of the same name, which waits for what comes of it."""

    def wait(self: Blocking[_Inner], /, *arguments: _P.args, **named: _P.kwargs) -> _T:
        return started(self.portal, partial(method, self.inner, *arguments, **named)).result()

    return update_wrapper(wait, method)


def _calls(method: Callable[Concatenate[_Inner, _P], _T]) -> Callable[Concatenate[Blocking[_Inner], _P], _T]:
    """The method of the same name, called where the cluster runs."""

    def call(self: Blocking[_Inner], /, *arguments: _P.args, **named: _P.kwargs) -> _T:
        async def there() -> _T:
            return method(self.inner, *arguments, **named)

        return started(self.portal, there).result()

    return update_wrapper(call, method)


class Ledger(Blocking[api.Ledger]):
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

    transfer = _waits(api.Ledger.transfer)
    trade = _waits(api.Ledger.trade)
    enter_pool = _waits(api.Ledger.enter_pool)
    leave_pool = _waits(api.Ledger.leave_pool)
    lodge_tickets = _waits(api.Ledger.lodge_tickets)
    withdraw_notes = _waits(api.Ledger.withdraw_notes)
    do = _waits(api.Ledger.do)
    all_of = _waits(api.Ledger.all_of)
    draft = _waits(api.Ledger.draft)
    draft_of = _waits(api.Ledger.draft_of)
    sign = _waits(api.Ledger.sign)
    submit = _waits(api.Ledger.submit)
    post = _waits(api.Ledger.post)
    drafts = _waits(api.Ledger.drafts)
    posted = _waits(api.Ledger.posted)
    sign_posted = _waits(api.Ledger.sign_posted)
    decline = _waits(api.Ledger.decline)
    board = _waits(api.Ledger.board)
    cap_table = _waits(api.Ledger.cap_table)
    certificate_chain = _waits(api.Ledger.certificate_chain)
    vesting = _waits(api.Ledger.vesting)
    reorganisation = _waits(api.Ledger.reorganisation)
    outturns = _waits(api.Ledger.outturns)
    negotiations = _waits(api.Ledger.negotiations)
    offerings = _waits(api.Ledger.offerings)
    offering = _waits(api.Ledger.offering)
    campaign = _waits(api.Ledger.campaign)
    subscriptions = _waits(api.Ledger.subscriptions)
    check_draw = _waits(api.Ledger.check_draw)
    vote = _waits(api.Ledger.vote)
    votes = _waits(api.Ledger.votes)
    ballots = _waits(api.Ledger.ballots)
    restrictions = _waits(api.Ledger.restrictions)
    sale = _waits(api.Ledger.sale)
    sales = _waits(api.Ledger.sales)
    books = _waits(api.Ledger.books)
    book = _waits(api.Ledger.book)
    depth = _waits(api.Ledger.depth)
    trading_orders = _waits(api.Ledger.trading_orders)
    trading_order = _waits(api.Ledger.trading_order)
    buy = _waits(api.Ledger.buy)
    sell = _waits(api.Ledger.sell)
    replace_trading_order = _waits(api.Ledger.replace_trading_order)
    cancel_trading_order = _waits(api.Ledger.cancel_trading_order)
    deploy_program = _waits(api.Ledger.deploy_program)
    call_program = _waits(api.Ledger.call_program)
    draft_program_call = _waits(api.Ledger.draft_program_call)
    read_program = _waits(api.Ledger.read_program)
    trace_program = _waits(api.Ledger.trace_program)
    trace_program_run = _waits(api.Ledger.trace_program_run)
    program = _waits(api.Ledger.program)
    programs = _waits(api.Ledger.programs)
    program_runs = _waits(api.Ledger.program_runs)
    program_events = _waits(api.Ledger.program_events)
    verify_program = _waits(api.Ledger.verify_program)
    publish_price = _waits(api.Ledger.publish_price)
    recovery = _waits(api.Ledger.recovery)
    record_proof = _waits(api.Ledger.record_proof)
    holdings = _waits(api.Ledger.holdings)
    operation = _waits(api.Ledger.operation)
    signing = _waits(api.Ledger.signing)
    clock_ms = _waits(api.Ledger.clock_ms)
    names = _waits(api.Ledger.names)

    def events(
        self, account: str, *, asset: str = "", after: str | int = "", until: str | int | None = None
    ) -> Iterator[Event]:
        """Like ``p2pledger.Ledger.events``, as an iterator that blocks until the next event."""
        events = self.inner.events(account, asset=asset, after=after, until=until)
        while page := started(self.portal, events.page).result():
            yield from page

    def executions(self, account: str, *, after: str | int = "", until: str | int | None = None) -> Iterator[Execution]:
        """Like ``p2pledger.Ledger.executions``, as an iterator that blocks until the next execution."""
        executions = self.inner.executions(account, after=after, until=until)
        while page := started(self.portal, executions.page).result():
            yield from page


def like(
    init: Callable[Concatenate[_Inner, _P], None],
) -> Callable[[Callable[..., None]], Callable[Concatenate[Any, _P], None]]:
    """Give a constructor the signature of another."""
    return lambda own: update_wrapper(own, init)


class Cluster(Blocking[local.Cluster]):
    """``p2pledger.Cluster`` for ``with``, with the same arguments; any thread may use it."""

    @like(local.Cluster.__init__)
    def __init__(self, *arguments: Any, **named: Any) -> None:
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

    address = _calls(local.Cluster.address)
    log_path = _calls(local.Cluster.log_path)
    open_ledger = _waits(local.Cluster.open_ledger)
    ps = _calls(local.Cluster.ps)
    kill = _waits(local.Cluster.kill)
    stop = _waits(local.Cluster.stop)
    restart = _waits(local.Cluster.restart)
    advance = _calls(local.Cluster.advance)
    fast_forward = _waits(local.Cluster.fast_forward)
    snapshot = _waits(local.Cluster.snapshot)
    restore = _waits(local.Cluster.restore)
    cut = _calls(local.Cluster.cut)
    delay = _calls(local.Cluster.delay)
    bandwidth = _calls(local.Cluster.bandwidth)
    skew = _calls(local.Cluster.skew)
    pause = _calls(local.Cluster.pause)
    heal = _calls(local.Cluster.heal)


def _opens(opening: Callable[_P, AbstractAsyncContextManager[api.Ledger]]) -> Callable[_P, Ledger]:
    """Opens the same, at once."""

    def connect(*arguments: _P.args, **named: _P.kwargs) -> Ledger:
        return Ledger.opened(opening(*arguments, **named))

    return update_wrapper(connect, opening)


connect = _opens(connecting.connect)
"""``p2pledger.connect`` for ``with``, with the same arguments; or without, until ``close``."""


class LinkedLedgers(Blocking[linked.LinkedLedgers]):
    """``p2pledger.LinkedLedgers`` for any thread."""

    def __getitem__(self, name: str) -> Ledger:
        return Ledger(self.portal, self.inner[name])

    describe = _waits(linked.LinkedLedgers.describe)
    propose_link = _waits(linked.LinkedLedgers.propose_link)
    vote_link = _waits(linked.LinkedLedgers.vote_link)
    links = _waits(linked.LinkedLedgers.links)
    terms = _waits(linked.LinkedLedgers.terms)
    text = _waits(linked.LinkedLedgers.text)
    earmark = _waits(linked.LinkedLedgers.earmark)
    draft_earmark = _waits(linked.LinkedLedgers.draft_earmark)
    refuse = _waits(linked.LinkedLedgers.refuse)
    status = _waits(linked.LinkedLedgers.status)
    wait = _waits(linked.LinkedLedgers.wait)
    finish = _waits(linked.LinkedLedgers.finish)
    trades = _waits(linked.LinkedLedgers.trades)


def connect_linked(*directories: str | Path, member: str = "") -> LinkedLedgers:
    """``p2pledger.connect_linked`` for ``with``, with the same arguments; or without, until ``close``."""
    return LinkedLedgers()._open(linked.connect_linked(*directories, member=member))


class LinkedClusters(Blocking[clusters.LinkedClusters]):
    """``p2pledger.linked_clusters`` for ``with``, with the same arguments; or without, until ``close``.

    ``ledgers`` are the connections, and ``clusters`` has both networks by name.
    """

    def __init__(self, **options: Any) -> None:
        self._open(clusters.linked_clusters(**options))
        self.directory, self.ledgers = self.inner.directory, LinkedLedgers()
        self.ledgers.portal, self.ledgers.inner = self.portal, self.inner.ledgers
        self.clusters = {name: Cluster() for name in self.inner.clusters}
        for name, cluster in self.clusters.items():
            cluster.portal, cluster.inner = self.portal, self.inner.clusters[name]
