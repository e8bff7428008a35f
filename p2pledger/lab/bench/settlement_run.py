"""One measured run of trades through a cluster of real processes, from the genesis to the final checks.

    1  the cluster starts, its ledger is opened; orders are signed beforehand (``load/spool.py``; not measured)
    2  the window: orders fall due at their moments, whatever the ledger does; those of the warm-up do not count
    3  every order is followed to its end, or until its client has waited as long as the limit says
    4  the checks: all nodes agree on one chain and one state root, every order is accounted for, supply is conserved by
       the ledger's own count and by books that share no code with it. A run that fails here has no figures.
       These books know only trades, so a user's script (``load/workload.py``) is not recounted.

Percentiles are over all orders that fell due after the warm-up: those that timed out or did not end count as over the
limit, and so do those that were refused for lack of capacity (*busy*) until their client gave up.
"""

from __future__ import annotations

import os
import random
import time
from base64 import b64encode
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing, nullcontext
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from itertools import islice
from math import ceil, floor, inf, isfinite
from pathlib import Path
from typing import Any, Final, Self

import trio

from p2pledger.client.access.consortium import BANK, DEPOSITORIES, node_directory, validator_names
from p2pledger.client.access.development import development_parameters, finality_s, widen_replay_window, with_overrides
from p2pledger.client.access.directory import usage_of
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.node import NodeFailed
from p2pledger.cluster.temporary import TemporaryFolder
from p2pledger.engine.network.topology import Topology
from p2pledger.engine.network.tracing import Timelines
from p2pledger.engine.server.tracing import TRACE_FILE, clock_us, read_trace
from p2pledger.lab.application_calls import Workload
from p2pledger.lab.bench.application_workload import PREFIX as APPLICATION_PREFIX
from p2pledger.lab.bench.application_workload import calls_of
from p2pledger.lab.bench.call_desk import CallDesk
from p2pledger.lab.bench.capacity_vote import put_in_force, terms_to_vote
from p2pledger.lab.bench.credit import CreditDesk
from p2pledger.lab.bench.custom_workload import is_scripted, script_of
from p2pledger.lab.bench.early_end import end_when_behind
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.index_lag import child_of, patient_index, sample_lags, wait_indexed
from p2pledger.lab.bench.instructions import ThousandLegs
from p2pledger.lab.bench.lateness import TOLERANCE
from p2pledger.lab.bench.market_desk import MAX_TRANSACTIONS, REGULATORS, MarketDesk
from p2pledger.lab.bench.netting import NettingDesk
from p2pledger.lab.bench.order_desk import OrderFlowDesk
from p2pledger.lab.bench.own_sides import SIDES, OwnSidesDesk
from p2pledger.lab.bench.priority import ahead_of_others
from p2pledger.lab.bench.program_desk import ProgramDesk
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.propagation import BlockTimes, block_times
from p2pledger.lab.bench.request_desk import RequestDesk, WorkloadLedger
from p2pledger.lab.bench.stages import Breakdown, Recorder, find_journeys, read_breakdown
from p2pledger.lab.bench.tables import encode_histograms
from p2pledger.lab.bench.tally import Tally
from p2pledger.lab.bench.through.calls import Calls
from p2pledger.lab.bench.through.fix import fix
from p2pledger.lab.bench.through.library import library
from p2pledger.lab.bench.through.web import web, web_drafts, web_lists
from p2pledger.lab.bench.venue import VENUE
from p2pledger.lab.bench.workloads import (
    BROKERS,
    CREDIT,
    MARKET,
    NETTING,
    ORDERS,
    OWN_SIDES,
    PROGRAMS,
    THOUSAND_LEG,
    workload,
)
from p2pledger.lab.load.arrivals import Arrivals
from p2pledger.lab.load.books import Books
from p2pledger.lab.load.chain import UNREACHABLE, wait_agreement
from p2pledger.lab.load.cluster_queries import holdings_of, look_up, open_world, supply_of
from p2pledger.lab.load.direct import DirectSession
from p2pledger.lab.load.generator import Ended, Generator, percentile
from p2pledger.lab.load.market_flow import INVESTORS, MIN_INVESTORS
from p2pledger.lab.load.orders import Order, OrderDesk
from p2pledger.lab.load.signature_cache import sign_cached
from p2pledger.lab.load.spool import Spool
from p2pledger.lab.load.timer import alarm
from p2pledger.lab.load.trades import TradeSource, World
from p2pledger.lab.load.workload import Setup
from p2pledger.lab.workload_chain import member_plans, opening_of
from p2pledger.market.conditions.parameter_changes import changes_refusal_reason
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import ENGINES, Genesis
from p2pledger.primitives.chain.parameters import VOTE_ONLY_PARAMETERS, Parameters
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.names import genesis_account_id, suggest_name
from p2pledger.services.web.launcher import require_installed

_Task = Callable[..., Awaitable[None]]
_Desk = CreditDesk | NettingDesk | ProgramDesk
_DESKS: Final[Mapping[str, type[_Desk]]] = {CREDIT: CreditDesk, NETTING: NettingDesk, PROGRAMS: ProgramDesk}
_SAMPLE_S: Final = 0.25
"""The seconds between two samples of the backlog."""
SLOT_S: Final = 0.001
"""The shortest interval, in seconds, over which the generator collects due orders into one message."""
_OPEN_WITHIN_S: Final = 120.0
_AGREE_WITHIN_S: Final = 60.0
_FINALITIES: Final = 3
"""The minimum wait for a cluster, in multiples of a block's time to finality."""
_SLOT_SHARE: Final = TOLERANCE / 3
"""The share of the median latency over which the generator collects orders into one message.

A large message costs no more than a small one.
"""
IN_MEMORY: Final = 100_000
"""The most signed orders that wait in memory. Further ones wait in a file."""
NATIVE: Final = "native"
LIBRARY: Final = "library"
_INTERFACES: Final = {LIBRARY: library, "fix": fix, "http": web, "http-lists": web_lists, "http-drafts": web_drafts}
_MAX_FAULTS: Final = 50
_MAX_DEGREE: Final = 512
"""``neighbours_of`` numbers its rings with one byte."""
_RETENTION_DAYS: Final = 2
_INDEXED_WITHIN_S: Final = 600.0


@dataclass(frozen=True, slots=True)
class Plan:
    """The plan of one run.

    ``parameters`` replace those of a development network, and ``network`` is the text of a network.toml. ``disk`` is
    the folder for the nodes' data; if empty, the system's temporary folder. ``degree`` is the number of neighbours per
    validator, 0 for all. ``through`` is the interface that carries the load (``through/``). ``investors`` applies to
    the workload *market*, which always has an index.

    ``trace`` follows each block through all nodes. ``tries_again`` resends the orders that a node is too busy for.
    ``index`` gives the first node an index. ``stages`` splits latencies into stages (``stages.py``).
    """

    workload: str = "dvp"
    arrivals: str = "fixed:500"
    seconds: float = 20.0
    warmup_s: float = 3.0
    limit_s: float = 10.0
    validators: int = 4
    engine: str = "simplex"
    seed: int = 1
    gateways: int = 4
    network: str = ""
    trace: bool = False
    disk: str = ""
    degree: int = 0
    parameters: dict[str, int] = field(default_factory=dict)
    tries_again: bool = True
    index: bool = False
    stages: bool = False
    investors: int = INVESTORS
    through: str = NATIVE

    @property
    def has_index(self) -> bool:
        return self.index or self.workload == MARKET or self.through not in (NATIVE, LIBRARY)

    def check(self) -> Self:
        """Return the plan if it can be run. Raises InvalidInput or BadConfiguration."""
        calls_of(self.workload, self.seed)
        if not is_scripted(self.workload):
            workload(self.workload, 1, self.seed, money_register=BANK)
        elif self.through != NATIVE:
            what, why = (
                f"the interface {self.through} does not support the workload {self.workload}",
                "its requests are signed in advance",
            )
            raise InvalidInput(what, why=why, code="usage")
        self.check_window()
        if self.engine not in ENGINES:
            raise InvalidInput(
                f"engine {self.engine!r} is not known", hint=suggest_name(self.engine, ENGINES), code="usage"
            )
        if self.workload != MARKET and self.investors != INVESTORS:
            raise InvalidInput(
                f"the workload {self.workload} has no investors",
                hint="Only the workload 'market' has investors",
                code="usage",
            )
        if self.investors < MIN_INVESTORS:
            raise InvalidInput(f"the workload 'market' needs at least {MIN_INVESTORS} investors", code="usage")
        self._check_interface()
        parameters = self.cluster_parameters()
        if why := changes_refusal_reason(self.engine, parameters, terms_to_vote(self.parameters, parameters)):
            raise InvalidInput("a vote cannot set these parameters", why=why, code="usage")
        if not 0 <= self.degree <= _MAX_DEGREE:
            raise InvalidInput(f"degree must be from 0 to {_MAX_DEGREE}", code="usage")
        if self.disk and not (os.path.isdir(self.disk) and os.access(self.disk, os.W_OK | os.X_OK)):
            raise InvalidInput("disk must be a writable folder", where=self.disk, code="usage")
        names = validator_names(self.validators)
        if self.network:
            Topology.parse(self.network).check_names(names)
        return self

    def check_window(self) -> None:
        """Run the checks of ``check`` that do not concern the cluster."""
        if not 0 <= self.warmup_s < self.seconds:
            why = f"the window has {self.seconds:g} seconds, and the warm-up {self.warmup_s:g}"
            raise InvalidInput("the window must be longer than the warm-up", why=why, code="usage")
        for name, count in (("validators", self.validators), ("gateways", self.gateways)):
            if count < 1:
                raise InvalidInput(f"the number of {name} must be positive", code="usage")
        for name, seconds in (("the window", self.seconds), ("the latency limit", self.limit_s)):
            if seconds <= 0 or not isfinite(seconds):
                raise InvalidInput(f"{name} must be a positive, finite number of seconds", code="usage")
        if all(moment < self.warmup_s for moment in moments_of(self)):
            raise InvalidInput(f"{self.arrivals} schedules no arrival after the warm-up", code="usage")

    def _check_interface(self) -> None:
        if self.through == NATIVE:
            return
        if self.through not in _INTERFACES:
            hint = f"One of {', '.join((NATIVE, *_INTERFACES))}"
            raise InvalidInput(f"no interface is called {self.through!r}", hint=hint, code="usage")
        if self.through == "fix" and self.workload != ORDERS:
            what, why = (
                f"the interface fix does not support the workload {self.workload}",
                "its session sends orders and cancellations",
            )
            raise InvalidInput(what, why=why, hint="Use the workload 'orders'", code="usage")
        if not self.tries_again:
            why = "it resends transactions by itself"
            raise InvalidInput(f"{self.through} cannot be measured without retries", why=why, code="usage")
        if self.stages:
            raise InvalidInput(f"the latency through {self.through} cannot be split into stages", code="usage")
        if self.through == "http-drafts" and self.workload != "dvp":
            what, why = (
                f"the interface http-drafts does not support the workload {self.workload}",
                "it drafts trades between members",
            )
            raise InvalidInput(what, why=why, hint="Use the workload 'dvp'", code="usage")
        if self.through.startswith("http"):
            require_installed()

    def moments(self) -> list[float]:
        """Return the due times of the orders, in seconds. Raises InvalidInput for an invalid arrival pattern."""
        return list(moments_of(self))

    def cluster_parameters(self) -> Parameters:
        in_genesis = {name: value for name, value in self.parameters.items() if name not in VOTE_ONLY_PARAMETERS}
        defaults = development_parameters("consortium", self.engine, self.validators)
        seconds = self.seconds
        if self.workload == MARKET:
            defaults = replace(defaults, retention_days=_RETENTION_DAYS)
            seconds += self.limit_s + _AGREE_WITHIN_S  # Cycles close until the last backlog has gone.
        parameters = with_overrides(self.engine, defaults, in_genesis)
        return (
            parameters if "replay_window" in self.parameters else widen_replay_window(self.engine, parameters, seconds)
        )


def moments_of(plan: Plan) -> Iterator[float]:
    """Yield the due times of ``Plan.moments``, one at a time."""
    moments = Arrivals.parse(plan.arrivals).due_s(plan.seconds, plan.seed)
    yield next(moments, 0.0)
    yield from moments


@dataclass(frozen=True, slots=True)
class Usage:
    """One node's resource use, traffic and finalised blocks in the ``wall_s`` seconds from the end of the warm-up to
    the end of the window.

    All figures come from the same two readings. For a rate, divide by ``wall_s``, not by the plan's seconds.
    """

    name: str
    cpu_s: float
    rss_mib: float
    bytes_in: int
    bytes_out: int
    wall_s: float = 0.0
    blocks: int = 0


@dataclass(frozen=True, slots=True)
class Run:
    """The result of a plan. Counts and latencies cover the orders after the warm-up.

    submitted = committed + rejected + timed_out + unfinished. ``series``: every quarter of a second after the opening
    of the window, how many orders had fallen due and how many were final or refused as expected.
    """

    plan: Plan
    submitted: int
    committed: int
    rejected: dict[str, int]
    timed_out: int
    unfinished: int
    latencies: Histogram
    lag_p99_ms: float
    offered_per_s: float
    committed_per_s: float
    blocks: int
    """The blocks of the whole run, including the warm-up and the wait for the last orders."""
    nullified: int
    """Views that were nullified (simplex); slots that were missed or reverted (dpos, poa); 0 under pow and pos."""
    transaction_bytes: float
    """The mean size of an order."""
    block_times: tuple[BlockTimes, ...]
    """The times of the blocks made after the warm-up and within the window; empty without a trace."""
    series: tuple[tuple[float, int, int], ...]
    nodes: tuple[Usage, ...]
    faults: tuple[str, ...]
    """Why the run is not correct; empty if it is."""
    stages: Breakdown = field(default_factory=dict)
    """The latency breakdown by stage; empty unless the plan asks for it."""
    kinds: dict[str, Histogram] = field(default_factory=dict)
    """In a mixed workload, the latencies of the transactions that ended as expected, by kind of business."""
    index_lags: tuple[tuple[float, float], ...] = ()
    """(seconds after the opening of the window, the index's lag in seconds); empty without an index."""
    medians_ms: tuple[tuple[float, float], ...] = ()
    """(seconds after the opening of the window, the median latency of the last 500 committed orders)."""
    cores: dict[str, float] = field(default_factory=dict)
    """The processors that ``generator``, ``index`` and an interface's ``service`` used after the warm-up."""
    expected: dict[str, int] = field(default_factory=dict)
    """The counts, by reason, of the refusals in ``rejected`` that a user's workload provoked on purpose."""
    timeline: dict[str, Histogram] = field(default_factory=dict)
    """A script's latencies over time, as in ``Tally.timeline``."""
    signing_s: float = 0.0
    """The time that it took to sign the load before the window."""
    settling_s: float = 0.0
    """In the workload *own-sides*, the time that settlement still needed after the last side had entered."""
    lateness: dict[str, Any] | None = None
    """The generator's late orders, from which ``lateness.withheld_figures`` decides."""

    @property
    def is_correct(self) -> bool:
        return not self.faults

    def values(self) -> dict[str, Any]:
        """Return the run as JSON values, with the histogram in base64."""
        latencies = b64encode(self.latencies.encode()).decode()
        plain = {name: getattr(self, name) for name in self.__dataclass_fields__}
        nodes = [asdict(node) for node in self.nodes]
        times = [block.values() for block in self.block_times]
        plain |= {"kinds": encode_histograms(self.kinds), "timeline": encode_histograms(self.timeline)}
        return {**plain, "plan": asdict(self.plan), "latencies": latencies, "nodes": nodes, "block_times": times}


async def run_plan(
    plan: Plan,
    progress: Progress,
    meanwhile: _Task | None = None,
    *,
    rules: int | None = None,
    signature_folder: str = "",
    ends_early: bool = False,
) -> Run:
    """Run a plan on a new cluster. Raises P2PLedgerError if it could not be run at all.

    ``meanwhile`` is started with the cluster and its world just before the window opens, and runs to completion.
    ``rules`` is the cluster's rules version; by default the newest. Runs with the same ``signature_folder`` share their
    signed plain trades. With ``ends_early``, a run that falls behind raises the error of ``end_when_behind``.
    """
    plan.check()
    count = sum(1 for _ in moments_of(plan))
    application, has_script = calls_of(plan.workload, plan.seed, count), is_scripted(plan.workload)
    source = TradeSource(World(BROKERS, (), (), {}), iter(()), count, "") if has_script else trades_for(plan, count)
    members = (
        [VENUE, *REGULATORS] if plan.workload == MARKET else [VENUE] * (plan.workload in (*_DESKS, ORDERS, OWN_SIDES))
    )
    # A script finds the sample assets, as in 'cluster up'.
    options: dict[str, Any] = {"members": members, "opening": has_script and application is None}
    if application is not None:
        options |= {"application": application.code, "members": member_plans(application, (*DEPOSITORIES, BANK))}
    progress.echo(f"starting {plan.validators} validator{'s' * (plan.validators != 1)}")
    with TemporaryFolder("p2pledger-bench-", plan.disk or None) as beside:
        network = beside.path / "network.toml"
        network.write_text(plan.network, encoding="utf-8")
        cluster = Cluster(
            validator_names(plan.validators),  # Manifests use these names, also with an application.
            seed=plan.seed,
            directory=beside.path / "cluster",
            brokers=len(BROKERS),
            parameters=plan.cluster_parameters(),
            engine=plan.engine,
            network=network if plan.network else None,
            trace=plan.trace or plan.stages,
            degree=plan.degree,
            index=plan.has_index,
            rules=rules,
            **options,
        )
        return await _run_on(
            cluster, plan, count, source, application, progress, meanwhile, signature_folder, ends_early
        )


def trades_for(plan: Plan, count: int) -> TradeSource:
    """Return the ``count`` trades of a plan. Raises InvalidInput if its workload has fewer."""
    if plan.workload == MARKET and count > MAX_TRANSACTIONS:
        what = f"the workload 'market' has only {MAX_TRANSACTIONS:,} transactions, but {count:,} are scheduled"
        raise InvalidInput(what, why="the brokers cannot have more open repos", code="usage")
    source = workload(plan.workload, count, plan.seed, money_register=BANK)
    if source.count < count:
        raise InvalidInput(
            f"the workload {plan.workload} has only {source.count:,} trades, but {count:,} are scheduled",
            why="the load would end within the window, so its rate would be meaningless",
            hint=f"With these arrivals it lasts for --seconds {next(islice(moments_of(plan), source.count, None)):.1f}",
            code="usage",
        )
    return source


async def _run_on(
    cluster: Cluster,
    plan: Plan,
    count: int,
    source: TradeSource,
    application: Workload | None,
    progress: Progress,
    meanwhile: _Task | None,
    signature_folder: str,
    ends_early: bool,
) -> Run:
    script = script_of(plan.workload)
    async with cluster, alarm() as sleep_until, AsyncExitStack() as stack:
        if application is not None:
            await cluster.open_ledger(*opening_of(application), timeout_s=_OPEN_WITHIN_S)
        elif script is None:
            progress.echo(f"opening the ledger: {source.world.assets_count:,} assets")
            await open_world(cluster, source.world, timeout_s=max(_OPEN_WITHIN_S, _FINALITIES * _final_s(plan)))
        market = None
        if plan.workload == MARKET:
            market = MarketDesk(cluster, source.world, plan.seed, plan.investors)
            await market.open(progress)
        sides = None
        if plan.workload == OWN_SIDES:
            sides, count = OwnSidesDesk(cluster, source.world, plan.seed), SIDES * count
            await sides.open(progress)
        # After the opening, which a limit on the work of a block would only prolong.
        if terms := terms_to_vote(plan.parameters, cluster.genesis.parameters):
            progress.echo(f"voting for {', '.join(f'{name}={value}' for name, value in terms.items())}")
            await put_in_force(cluster, terms)
        scripted = None
        requests: RequestDesk | None = None
        if script or application:
            member, keypairs = DEPOSITORIES[0], cluster.consortium.member_keys.values()
            ledger = WorkloadLedger(await cluster.client(member), keypairs)
            setup = Setup(ledger, member, random.Random(plan.seed), count, progress.echo)
            if application is not None:
                requests = CallDesk(plan.workload, application, setup)
            else:
                assert script is not None
                requests = RequestDesk(plan.workload, script, setup)
            scripted = await stack.enter_async_context(requests.orders(cluster.directory, signed=count))
        async with cluster.connect() as client:
            height = (await client.status()).final_height
        valid_until = height + cluster.genesis.parameters.replay_window * 9 // 10
        venue = _DESKS[plan.workload](cluster, source.world, valid_until) if plan.workload in _DESKS else None
        flow = OrderFlowDesk(cluster, source.world, valid_until, plan.seed) if plan.workload == ORDERS else market
        calls = await _calls(stack, cluster, plan, flow)
        if scripted is not None:
            orders: Iterator[Order] = scripted
        elif venue is not None:
            await venue.prepare()
            orders = map(venue.sign, source.trades)
        elif sides is not None:
            orders = sides.orders(source.trades, valid_until)
        elif flow is not None:
            await flow.prepare(count, calls.send if calls is not None and plan.through == "fix" else None)
            orders = flow.orders()
        elif plan.workload == THOUSAND_LEG:
            instructions = ThousandLegs(cluster, source.world, count, plan.seed)
            await instructions.prepare(progress)
            orders = instructions.orders()
        elif signature_folder:
            # The height after the opening differs a little from run to run.
            valid_until -= height % ceil(cluster.genesis.parameters.replay_window / 50)
            orders = sign_cached(cluster.consortium, plan.seed, source.trades, valid_until, Path(signature_folder))
        else:
            desk = OrderDesk(cluster.consortium, plan.seed)
            orders = (desk.sign(trade, valid_until) for trade in source.trades)
        signing_began_s = trio.current_time()
        books = None
        if scripted is None:
            books = Books(source.world) if sides is None else sides.books
            orders = _entered(orders, books) if flow is None and sides is None else orders
            progress.echo(f"signing {count:,} orders")
        if scripted is None and count > IN_MEMORY:
            spool = stack.enter_context(closing(Spool(cluster.directory)))
            await spool.fill(islice(orders, count))
            orders = spool
        if calls is not None:
            orders = calls.prepared(orders)
        recorder = Recorder(count) if plan.stages else None
        ahead_s = requests.max_ahead_s if requests else inf
        load = Generator(
            orders if recorder is None else recorder.watch(orders),
            moments=(moment for moment in moments_of(plan) for _ in range(SIDES if sides else 1)),
            count=count,
            nodes=len(cluster.nodes),
            gateways=plan.gateways,
            connect=lambda index: _gateway(cluster, index, recorder) if calls is None else nullcontext(calls),
            max_wait_s=plan.limit_s,
            signed_ahead=IN_MEMORY,
            slot_s=SLOT_S,
            tries_again=plan.tries_again,
            sleep_until=sleep_until,
            signed_ahead_s=ahead_s,
            may_block=meanwhile is None and not plan.has_index and plan.workload != NETTING and ahead_s == inf,
        )
        tally = Tally(plan.warmup_s, plan.seconds, plan.limit_s, is_scripted=scripted is not None)
        waits = _Waits(cluster.genesis, load, plan.warmup_s)

        def on_ended(ended: Ended) -> None:
            tally.add(ended)
            if recorder is not None:
                recorder.ended(ended)
            if market is not None:
                market.ended(ended)
            if sides is not None:
                sides.ended(ended)
            elif books is not None and flow is None and (venue is not None or any(ended.codes)):
                for flight, code in zip(ended.flights, ended.codes, strict=True):
                    if code:
                        _reverse(flight.order, books)
                    elif venue is not None:
                        venue.count(flight.order.trade)

        load.on_ended, load.on_lag, load.on_sent = on_ended, tally.add_lag, tally.lateness.add
        if plan.engine in ("dpos", "poa"):
            tally.on_wait = waits.add
        await load.sign_ahead()
        signing_s = round(trio.current_time() - signing_began_s, 3)
        processes, index_lags = {"generator": os.getpid()}, list[tuple[float, float]]()
        if calls is not None:
            calls.on_outcome, processes["service"] = load.seen_final, calls.interface.pid
        if plan.has_index:
            progress.echo("waiting for the index")
            processes["index"] = await _index_process(cluster)
        progress.echo(f"{load.count:,} orders, {plan.arrivals}, for {plan.seconds:g} s")
        series: list[tuple[float, int, int]] = []
        usage: dict[str, Usage] = {}
        cores: dict[str, float] = {}
        async with trio.open_nursery() as others, trio.open_nursery() as nursery:
            if meanwhile is not None:
                await others.start(meanwhile, cluster, source.world)
            ended = trio.Event()
            if isinstance(venue, NettingDesk):
                others.start_soon(venue.close_cycles, ended)
            if market is not None:
                others.start_soon(market.run_beside, ended)
            if plan.has_index:
                await others.start(_measure_index, cluster, plan, load, index_lags)
            others.start_soon(measure_cores, processes, plan, load, cores)
            for name in cluster.nodes:
                others.start_soon(_measure_usage, cluster, name, plan, load, usage)
            nursery.start_soon(sample_series, load, plan, tally, series, progress)
            if requests is not None:
                nursery.start_soon(requests.follow, load)
            if ends_early:
                nursery.start_soon(end_when_behind, load, plan.warmup_s, plan.seconds)
            # A user's process has no real-time priority, and would starve the nodes with it.
            with ahead_of_others() if calls is None else nullcontext():
                await load.run()
            if calls is not None:
                await calls.drain()
            nursery.cancel_scope.cancel()
            if market is not None and load.flights:  # Late trades need a cycle too, and late fails their units.
                others.start_soon(_end_after_backlog, cluster, load, ended)
            else:
                ended.set()
        settling_s = 0.0
        if sides is not None:
            async with cluster.connect(oversees=True) as client:
                settling_s = await sides.wait_settled(client)
        progress.echo("waiting until all nodes agree, and recounting")
        faults, last_height = await _validate(cluster, plan, load, books, tally, height, flow, sides)
        if venue is not None and not faults:
            faults = await venue.faults(())
        for flight in load.flights.values() if tally.on_wait is not None else ():
            waits.add(flight.due_s, flight.due_s + plan.limit_s)
        nullified = await _failed(cluster, waits, height + 1, last_height)
        journeys = []
        if recorder is not None and not faults:
            async with cluster.connect(oversees=True) as client:
                journeys = await find_journeys(
                    client, recorder, opened_s=load.started_s, warmup_s=plan.warmup_s, limit_s=plan.limit_s
                )
        opened_us = clock_us() - round(1_000_000 * (trio.current_time() - load.started_s))
        weights = {seat.name: seat.weight for seat in cluster.genesis.validators}
    # The nodes have ended: their traces are whole.
    times = _block_times(cluster.directory, weights, plan, opened_us)
    nodes = [usage[name] for name in cluster.nodes]
    run = run_of(plan, load, tally, series, nodes, faults, last_height - height, nullified, times)
    run = run if sides is None else _by_trade(run, settling_s)
    stages = read_breakdown(journeys, cluster.directory, weights)
    return replace(run, stages=stages, index_lags=tuple(index_lags), cores=cores, signing_s=signing_s)


def _by_trade(run: Run, settling_s: float) -> Run:
    """State the rates and sizes of own sides for whole, settled trades. Counts and latencies stay those of sides."""
    window_s = run.plan.seconds - run.plan.warmup_s
    return replace(
        run,
        offered_per_s=round(run.offered_per_s / SIDES, 2),
        committed_per_s=round(run.committed_per_s / SIDES * window_s / (window_s + settling_s), 2),
        transaction_bytes=SIDES * run.transaction_bytes,
        series=tuple((at_s, due // SIDES, final // SIDES) for at_s, due, final in run.series),
        settling_s=round(settling_s, 3),
    )


async def _calls(stack: AsyncExitStack, cluster: Cluster, plan: Plan, flow: OrderFlowDesk | None) -> Calls | None:
    """Start the plan's interface, until ``stack`` closes. The native protocol needs none."""
    if plan.through == NATIVE:
        return None
    parties = {genesis_account_id(name): name for name in cluster.consortium.member_keys}
    parties |= flow.investor_names if isinstance(flow, MarketDesk) else {}
    opening = _INTERFACES[plan.through](cluster, parties, {} if flow is None else flow.symbols)
    interface = await stack.enter_async_context(opening)
    return Calls(interface, await stack.enter_async_context(trio.open_nursery()))


async def _end_after_backlog(cluster: Cluster, load: Generator, ended: trio.Event) -> None:
    await wait_agreement(cluster, _AGREE_WITHIN_S, load.last_height)
    async with cluster.connect() as client:
        await load.find_late(lambda orders: look_up(client, orders))
    ended.set()


def _final_s(plan: Plan) -> float:
    return finality_s(plan.engine, plan.cluster_parameters())


def _entered(orders: Iterator[Order], books: Books) -> Iterator[Order]:
    """Yield the orders unchanged, and enter each one's trades into ``books`` as if they had settled.

    This happens as the orders are signed, before the measurement. Trades that do not settle are reversed later.
    """
    for order in orders:
        for trade in (order.trade, *order.more):
            books.settle(trade)
        yield order


def _reverse(order: Order, books: Books) -> None:
    for trade in (order.trade, *order.more):
        books.reverse(trade)


class _Waits:
    """Records the longest client wait that began in each consensus slot, as input for ``failed_slots``."""

    def __init__(self, genesis: Genesis, load: Generator, warmup_s: float) -> None:
        self._load, self._warmup_s = load, warmup_s
        self.slot_s, self._delay_s = genesis.parameters.slot_ms / 1000, genesis.parameters.batch_delay_ms / 1000
        self._offset_s = time.time() - trio.current_time() - genesis.time_ms / 1000
        self.longest: dict[int, tuple[float, float]] = {}

    def add(self, due_s: float, ended_s: float) -> None:
        opened_s = self._offset_s + self._load.started_s
        from_s, to_s = opened_s + max(self._warmup_s, due_s + self._delay_s), opened_s + ended_s
        slot = ceil(from_s / self.slot_s)
        if slot not in self.longest or to_s > self.longest[slot][1]:
            self.longest[slot] = from_s, to_s


@asynccontextmanager
async def _gateway(cluster: Cluster, index: int, recorder: Recorder | None) -> AsyncIterator[DirectSession]:
    async with cluster.connect(BROKERS[index % len(BROKERS)], cluster.nodes[index]) as client:
        yield DirectSession(client, None if recorder is None else partial(recorder.sent, node=cluster.nodes[index]))


async def sample_series(
    load: Generator, plan: Plan, tally: Tally, series: list[tuple[float, int, int]], progress: Progress
) -> None:
    """Record the backlog and the median latency until cancelled, and adapt the generator's slot to the latter."""
    await load.opened.wait()
    while True:
        await trio.sleep(_SAMPLE_S)
        elapsed_s = trio.current_time() - load.started_s
        series.append((round(elapsed_s, 3), load.due_by(elapsed_s), tally.committed + tally.declined))
        if tally.recent_s:
            median_s = percentile(sorted(tally.recent_s), 0.5)
            tally.medians_ms.append((round(elapsed_s, 3), round(1_000 * median_s, 3)))
            if plan.through == NATIVE:  # Calls gain nothing by leaving together.
                load.slot_s = max(SLOT_S, _SLOT_SHARE * median_s)
        progress.show(elapsed_s, plan.seconds, tally.committed)


async def _measure_usage(cluster: Cluster, name: str, plan: Plan, load: Generator, usage: dict[str, Usage]) -> None:
    """Read a node's counters at the end of the warm-up and at the end of the window."""
    node = cluster.node(name)
    await load.opened.wait()
    try:
        await trio.sleep_until(load.started_s + plan.warmup_s)
        before, begun_s = await node.stats(), trio.current_time()
        # The readings stay apart even if an overloaded node gave the first one late.
        await trio.sleep_until(max(load.started_s + plan.seconds, begun_s + (plan.seconds - plan.warmup_s) / 2))
        after, ended_s = await node.stats(), trio.current_time()
    except NodeFailed:  # the final checks report it
        usage[name] = Usage(name, 0.0, 0.0, 0, 0)
        return
    usage[name] = Usage(
        name,
        round(after.cpu_s - before.cpu_s, 3),
        round(usage_of(node.identity.pid).rss_mib if node.identity is not None else 0.0, 1),
        after.bytes_in - before.bytes_in,
        after.bytes_out - before.bytes_out,
        round(ended_s - begun_s, 6),
        after.height - before.height,
    )


async def _index_process(cluster: Cluster) -> int:
    """Wait until the index has the set-up blocks. Return its process id: it is the only child of the first node."""
    with trio.move_on_after(_INDEXED_WITHIN_S):
        async with cluster.connect(oversees=True) as client:
            await wait_indexed(client, await patient_index(client))
        node = cluster.node(cluster.nodes[0]).identity
        return 0 if node is None else child_of(node.pid)
    raise P2PLedgerError(f"the index did not reach the ledger within {_INDEXED_WITHIN_S:g} s", code="run_failed")


async def _measure_index(
    cluster: Cluster,
    plan: Plan,
    load: Generator,
    lags: list[tuple[float, float]],
    *,
    task_status: trio.TaskStatus[None],
) -> None:
    async with cluster.connect(oversees=True) as client:
        index = await patient_index(client)
        task_status.started()
        await load.opened.wait()
        lags += await sample_lags(client, index, load.started_s, plan.seconds)


async def measure_cores(processes: Mapping[str, int], plan: Plan, load: Generator, cores: dict[str, float]) -> None:
    """Measure how many cores each of ``processes`` uses after the warm-up, and store the figures in ``cores``."""
    await load.opened.wait()
    await trio.sleep_until(load.started_s + plan.warmup_s)
    before, begun_s = {name: usage_of(pid).cpu_s for name, pid in processes.items() if pid}, trio.current_time()
    await trio.sleep_until(max(load.started_s + plan.seconds, begun_s + (plan.seconds - plan.warmup_s) / 2))
    for name, cpu_s in before.items():
        cores[name] = round(max(0.0, usage_of(processes[name]).cpu_s - cpu_s) / (trio.current_time() - begun_s), 4)


def faults_of(plan: Plan, tally: Tally) -> list[str]:
    """Return the faults that the outcomes of a run show."""
    faults = tally.faults()
    if plan.workload.startswith(APPLICATION_PREFIX):
        if not tally.committed:
            faults.append("no call has succeeded")
        if failed := tally.rejected.get("application_failed"):
            faults.append(f"{failed:,} calls have raised an exception")
    return faults


async def _validate(
    cluster: Cluster,
    plan: Plan,
    load: Generator,
    books: Books | None,
    tally: Tally,
    first_height: int,
    flow: OrderFlowDesk | None,
    sides: OwnSidesDesk | None,
) -> tuple[tuple[str, ...], int]:
    """Run the final correctness checks, and return their faults and the chain's height."""
    faults = faults_of(plan, tally)
    within_s = max(_AGREE_WITHIN_S, _FINALITIES * _final_s(plan))
    standings = await wait_agreement(cluster, within_s, load.last_height)
    if gone := [name for name in cluster.nodes if name not in standings]:
        faults.append(f"{', '.join(gone)} did not answer at the end")
    if len(set(standings.values())) != 1:
        faults.append("the nodes do not agree on one height, block and state root")
    height = max((standing.height for standing in standings.values()), default=first_height)
    try:
        async with cluster.connect() as client:
            await load.find_late(lambda orders: look_up(client, orders))
            if sides is not None:
                await sides.wait_settled(client)  # Late sides may have matched since.
            elif books is not None and flow is not None:
                executed = tally.committed - tally.refused_as_expected
                faults += await flow.recount(client, books, range(first_height + 1, height + 1), executed)
            elif books is not None:
                for flight in load.flights.values():
                    _reverse(flight.order, books)
            supply, findings = await supply_of(client)
            faults += findings
            if books is not None:
                faults += books.compare(supply, await holdings_of(client, cluster.consortium.member_keys, list(supply)))
    except UNREACHABLE as error:
        faults.append(f"no node could be asked at the end: {error}")
    if load.count != tally.ended + len(load.flights):
        faults.append("not every order is accounted for")
    if len(faults) > _MAX_FAULTS:
        faults[_MAX_FAULTS:] = [f"{len(faults) - _MAX_FAULTS:,} more differences"]
    return tuple(faults), height


async def _failed(cluster: Cluster, waits: _Waits, first_height: int, last_height: int) -> int:
    """Return how many views (simplex) or slots (dpos, poa) failed; always 0 under pow and pos."""
    genesis = cluster.genesis
    if last_height <= first_height or genesis.engine in ("pow", "pos"):
        return 0
    try:
        async with cluster.connect() as client:
            if genesis.engine == "simplex":

                async def header_at(height: int) -> Header:
                    return Block.decode((await client.block(height)).block).header

                return await nullified_between(await header_at(first_height), await header_at(last_height), header_at)
            heights = range(first_height, last_height + 1)
            taken = [Block.decode((await client.block(at)).block).header.view for at in heights]
    except UNREACHABLE:  # then the gate has said so
        return 0
    return failed_slots(taken, waits.longest.values(), waits.slot_s)


async def nullified_between(first: Header, last: Header, header_at: Callable[[int], Awaitable[Header]]) -> int:
    """Count the views between two blocks that produced no block of the chain.

    Views between two epochs are not counted, since they go to blocks that only close the epoch.
    """
    if first.epoch == last.epoch:
        return (last.view - first.view) - (last.height - first.height)
    if last.height - first.height <= 1:
        return 0
    middle = await header_at((first.height + last.height) // 2)
    return await nullified_between(first, middle, header_at) + await nullified_between(middle, last, header_at)


def failed_slots(taken: Collection[int], waits: Iterable[tuple[float, float]], slot_s: float) -> int:
    """Count the failed slots: a client waited through the whole slot, and it has no block on the final chain.

    Such a slot was missed, or its block was reverted. A slot in which nobody waited has not failed, since poa idles
    without work. Slots after the chain's last block are not counted. ``waits`` are (from, to), in seconds since slot 0
    began.
    """
    last = max(taken, default=-1)
    needed: set[int] = set()
    for from_s, to_s in waits:
        needed.update(range(ceil(from_s / slot_s), min(floor(to_s / slot_s), last + 1)))
    return len(needed.difference(taken))


def _block_times(directory: Path, weights: Mapping[str, int], plan: Plan, opened_us: int) -> tuple[BlockTimes, ...]:
    """Return the times of the blocks made between the end of the warm-up and the end of the window."""
    if not plan.trace:
        return ()
    traces = [read_trace(node_directory(directory, name) / TRACE_FILE) for name in weights]
    first_us, last_us = opened_us + 1_000_000 * plan.warmup_s, opened_us + 1_000_000 * plan.seconds
    return tuple(times for times in block_times(Timelines(traces), weights) if first_us <= times.made_us < last_us)


def run_of(
    plan: Plan,
    load: Generator,
    tally: Tally,
    series: list[tuple[float, int, int]],
    usage: Sequence[Usage],
    faults: tuple[str, ...],
    blocks: int,
    nullified: int,
    times: tuple[BlockTimes, ...],
) -> Run:
    """Return the figures of a generator that has ended. Orders that are still in flight count as over the limit."""
    latencies, committed = tally.latencies, len(tally.latencies)
    missing = [flight for flight in load.flights.values() if flight.due_s >= plan.warmup_s]
    latencies.add_missing(len(missing) + tally.forgotten)
    for flight in load.flights.values():
        tally.add_unfinished(flight)
    timed_out = sum(flight.is_given_up for flight in missing)
    submitted, window_s = len(latencies) + tally.rejected.total(), plan.seconds - plan.warmup_s
    order_bytes = tally.order_bytes + sum(len(flight.order.data) for flight in load.flights.values())
    lag_us = tally.lags.percentile_us(0.99)
    return Run(
        plan=plan,
        submitted=submitted,
        committed=committed,
        rejected=dict(tally.rejected),
        timed_out=timed_out + tally.forgotten,
        unfinished=len(missing) - timed_out,
        latencies=latencies,
        lag_p99_ms=(tally.lags.limit_us if lag_us is None else lag_us) / 1000,
        offered_per_s=round(submitted / window_s, 2),
        committed_per_s=round(tally.committed_in_window / window_s, 2),
        blocks=blocks,
        nullified=nullified,
        transaction_bytes=round(order_bytes / load.count, 1),
        block_times=times,
        series=tuple(series),
        nodes=tuple(usage),
        faults=faults,
        kinds=dict(tally.kinds),
        timeline=dict(tally.timeline),
        medians_ms=tuple(tally.medians_ms),
        expected=dict(tally.expected),
        lateness=tally.lateness.values(latencies),
    )
