"""``p2pledger bench load``: open-loop load on a running network, reached through a directory.

The network may be a real one, so the load stays apart from its business. A workload of trades runs between new test
accounts, in test assets; only a user's script or application can touch anything else.
No node is started, stopped or recounted.

The results have the format of ``bench finality``. ``arguments["load"]`` identifies the network and the generator, and
each run has its ``start_ms``, so that ``merge.py`` can join the results of generators that ran together.
"""

from __future__ import annotations

import gc
import os
import random
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from hashlib import sha256
from itertools import cycle, takewhile
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.development import block_ms
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.names import rows_of_kind
from p2pledger.client.api.sending.business_rules import require_business_rules
from p2pledger.engine.directory.applications import require_application
from p2pledger.engine.ledger.tables import Table, ValidatorsRow
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.lab.bench.application_workload import PREFIX, calls_of
from p2pledger.lab.bench.call_desk import CallDesk
from p2pledger.lab.bench.custom_workload import Script, script_of
from p2pledger.lab.bench.finality import Settings, finish, rows_of
from p2pledger.lab.bench.machine import describe_machine
from p2pledger.lab.bench.priority import ahead_of_others, may_run_ahead
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.request_desk import RequestDesk, WorkloadLedger, valid_heights
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.settlement_run import (
    IN_MEMORY,
    SLOT_S,
    Plan,
    Run,
    faults_of,
    measure_cores,
    moments_of,
    run_of,
    sample_series,
    trades_for,
)
from p2pledger.lab.bench.tally import Tally
from p2pledger.lab.bench.workloads import (
    BROKERS,
    CREDIT,
    MARKET,
    NETTING,
    ORDERS,
    OWN_SIDES,
    PROGRAMS,
    THOUSAND_LEG,
    require_known,
)
from p2pledger.lab.load.chain import UNREACHABLE
from p2pledger.lab.load.cluster_queries import look_up
from p2pledger.lab.load.direct import DirectSession
from p2pledger.lab.load.generator import Generator
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.timer import alarm
from p2pledger.lab.load.trades import TradeSource
from p2pledger.lab.load.workload import Request, Setup
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.pace import min_duration_ms
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.garbage import pause_collector
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.reasons import Reason

_NEED_OWN_CLUSTER: Final = (CREDIT, NETTING, OWN_SIDES, PROGRAMS, THOUSAND_LEG, ORDERS, MARKET, "cross")
_OPENING_AMOUNT: Final = 10**12
"""The opening amount of each test asset for each account. The supply has room for 10,000 runs."""
_SEEDS_APART: Final = 100_000
"""The distance between the seeds of two generators. One generator's runs have consecutive seeds."""
_NUMBERS_APART: Final = 10**9
_CONNECT_AHEAD_S: Final = 3.0
_CONNECT_WITHIN_S: Final = 30.0
_ANSWER_WITHIN_S: Final = 5.0
_POLL_AGAIN_S: Final = 1.0
_MIN_SIGNED_AHEAD_S: Final = 0.05
_MAX_SIGNED_AHEAD_S: Final = 10.0
_MIN_AHEAD_TO_BLOCK_S: Final = 0.5
"""With a shorter lead, signing and the polls of the height cannot wait for a generator that blocks."""
_REMEMBERED_S: Final = 60.0
"""The seconds for which a timed-out transaction is still tracked, in case it commits late.

The limit bounds the generator's memory under overload.
"""


@dataclass(frozen=True, slots=True)
class Target:
    """The network to load, and this generator's part.

    ``nodes`` receive the load: by default an institution's own node, or a cluster's validators. ``generator`` counts
    from 1 to ``generators``. ``start_ms`` is the Unix time of the first run, and the others follow ``every_s`` apart.
    Instead, ``ask_start_ms`` can give the start of each run once it is ready; it is called in a thread, and may block.
    With neither, each run begins when it is ready.
    """

    directory: Path
    nodes: tuple[str, ...] = ()
    generator: int = 1
    generators: int = 1
    start_ms: int | None = None
    every_s: float | None = None
    ask_start_ms: Callable[[], int] | None = None

    def starts_ms(self, plans: Sequence[Plan]) -> list[int | None]:
        """Return the start of each run. Raises InvalidInput if the schedule cannot be kept."""
        if not 1 <= self.generator <= self.generators:
            raise InvalidInput(
                f"the generator's number must be 1 to {self.generators}, not {self.generator}", code="usage"
            )
        if self.start_ms is None:
            if (self.generators > 1 and self.ask_start_ms is None) or self.every_s is not None:
                option = "--every" if self.every_s is not None else "--generator"
                raise InvalidInput(
                    f"{option} needs --start with a time", hint="Give all generators the same start time", code="usage"
                )
            return [None] * len(plans)
        if self.start_ms < 1000 * time.time():
            raise InvalidInput(f"the start {time_text(self.start_ms)} has passed", code="usage")
        every_s = 2 * (plans[0].seconds + plans[0].limit_s) if self.every_s is None else self.every_s
        if every_s <= plans[0].seconds:
            raise InvalidInput("--every must be longer than --seconds", code="usage")
        return [self.start_ms + round(1000 * every_s * number) for number in range(len(plans))]


def time_text(unix_ms: int) -> str:
    return datetime.fromtimestamp(unix_ms / 1000, UTC).isoformat(
        timespec="milliseconds" if unix_ms % 1000 else "seconds"
    )


async def measure_load(
    settings: Settings, target: Target, folder: Path, progress: Progress, echo: Callable[[str], None]
) -> Results:
    """Run everything and keep it in ``folder``. ``echo`` announces each change to the ledger before it is made."""
    if settings.plan.workload in _NEED_OWN_CLUSTER:
        hint = "Use dvp, transfers, hot-account, a file of trades, or a workload of your own"
        raise InvalidInput(f"the workload {settings.plan.workload} needs its own cluster", hint=hint, code="usage")
    require_known(settings.plan.workload, without=_NEED_OWN_CLUSTER)
    for plan in settings.plans():
        plan.check_window()
    starts_ms = target.starts_ms(settings.plans())
    network = _Network(target)
    genesis = network.remote.consortium.genesis
    if settings.plan.workload.startswith(PREFIX):
        require_application(genesis)
    await network.choose_nodes()
    async with network.connect() as client:
        await require_business_rules(client)
        settings = replace(settings, plan=await network.described(client, settings.plan))
    note = f"generator {target.generator} of {target.generators} loaded the network {genesis.name} as {network.member}"
    note += ", at real-time priority" if may_run_ahead() else ""
    load: dict[str, Any] = {"network": genesis.name, "genesis_hash": genesis.hash.hex(), "member": network.member}
    load |= {"generator": target.generator, "generators": target.generators}
    arguments = {**settings.values(), "load": load}
    is_new = not await trio.Path(folder).exists()
    await trio.Path(folder).mkdir(parents=True, exist_ok=True)
    results = Results.create(folder, "finality", arguments, describe_machine(folder), note)
    echo(f"loading the network {genesis.name} ({genesis.network_id.hex()}) as {network.member}")
    try:
        for number, (plan, start_ms) in enumerate(zip(settings.plans(), starts_ms, strict=True), start=1):
            progress.echo(f"run {number} of {len(starts_ms)}: {plan.workload}, {plan.arrivals}")
            await network.run(plan, start_ms, results, progress, echo)
    except BaseException:
        results.discard_if_empty()
        if is_new:
            with suppress(OSError):  # It has runs.
                os.rmdir(folder)
        raise
    finish(results)
    return results


def _validity_s(plan: Plan, genesis: Genesis) -> float:
    """Return the seconds for which a signed transaction stays valid at the fastest block rate."""
    blocks = valid_heights(genesis.parameters.replay_window)
    if genesis.engine != "simplex":
        return blocks * block_ms(genesis.engine, genesis.parameters) / 1000
    interval_ms = plan.parameters.get("block_interval_ms", genesis.parameters.block_interval_ms)
    return min_duration_ms(blocks, interval_ms) / 1000


def _between_test_accounts(source: TradeSource) -> Script:
    """Return the script that settles these trades with a test account for each broker, and in the two test assets."""

    async def script(setup: Setup) -> AsyncGenerator[Request]:
        assets = await setup.define_security(), await setup.define_money()
        opened = await setup.open_accounts(len(BROKERS), holding=dict.fromkeys(assets, _OPENING_AMOUNT))
        accounts = dict(zip(BROKERS, map(bytes.fromhex, opened), strict=True))
        security, money = map(asset_id, assets)
        for trade in source.trades:
            if trade.is_cross:
                what = f"trade {trade.number + 1} crosses between registers"
                raise InvalidInput(what, why="the test security exists in only one register", code="bad_workload")
            seller, buyer = accounts[trade.seller], accounts[trade.buyer]
            payment = [Transfer(buyer, seller, money, trade.price)] if trade.price else []
            yield Request(
                [Transfer(seller, buyer, security, trade.quantity), *payment], kind="trade" if payment else ""
            )

    return script


class _Network:
    """A running network, as one member reaches it."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self.remote = remote = RemoteNetwork(target.directory)
        consortium = remote.consortium
        if remote.institution is not None:
            candidates = [remote.institution.card.name]
        else:
            candidates = [each.depository for each in consortium.genesis.registers]
            candidates = [name for name in candidates if name in consortium.member_keys] + [*consortium.member_keys]
        if not consortium.member_keys:
            raise InvalidInput("there is no member key to sign with", where=str(target.directory), code="no_key")
        self.member = candidates[0]
        self._nodes: list[str] = []
        """The names of the nodes that receive the load.

        An empty name stands for the institution's own node, or for a validator while that node cannot serve.
        """

    @asynccontextmanager
    async def connect(self, node: str = "") -> AsyncIterator[Client]:
        async with self.remote.connect(self.member, node) as client:
            await client.submit([])  # If the node takes no submissions, the client moves now and not under load.
            yield client

    async def choose_nodes(self) -> None:
        named = self._target.nodes
        for node in named or ([""] if self.remote.institution else [one.name for one in self.remote.state.nodes]):
            with suppress(*(() if named or not node else UNREACHABLE)):
                async with self.connect(node) as client:
                    if node and not (await client.standing()).takes_submissions:
                        raise InvalidInput(f"node {node} does not accept transactions", code="read_only")
                self._nodes.append(node)
        if not self._nodes:
            raise CannotConnect("no node accepts transactions", where=str(self._target.directory))

    async def described(self, client: Client, plan: Plan) -> Plan:
        """Return the plan with the network's validators and the parameters in force, and this generator's seed."""
        parameters = {line.name: line.value for line in (await client.capacity()).statement.parameters}
        return replace(
            plan,
            validators=await _seats(client),
            engine=client.genesis.engine,
            parameters=parameters,
            gateways=len(self._nodes),
            seed=plan.seed + _SEEDS_APART * (self._target.generator - 1),
        )

    async def run(
        self, plan: Plan, start_ms: int | None, results: Results, progress: Progress, echo: Callable[[str], None]
    ) -> None:
        """Set up, sign and measure one run, and add it to the results."""
        count, target = sum(1 for _ in moments_of(plan)), self._target
        async with self.connect() as client:
            ledger = WorkloadLedger(client, self.remote.consortium.member_keys.values(), self.remote.ahead_ms)
            setup = Setup(
                ledger, self.member, random.Random(plan.seed), count, echo, target.generator, target.generators
            )
            desk, validity_s = await self._desk_for(plan, setup), _validity_s(plan, client.genesis)
            signed = sum(1 for _ in takewhile(lambda due_s: due_s < validity_s, moments_of(plan)))
            ahead_s = min(desk.max_ahead_s, max(_MIN_SIGNED_AHEAD_S, min(validity_s / 8, _MAX_SIGNED_AHEAD_S)))
            async with desk.orders(results.folder, signed=signed) as orders:
                first_block = await _first_block(client)
                gc.collect()
                if target.ask_start_ms is not None:
                    start_ms = await trio.to_thread.run_sync(target.ask_start_ms, abandon_on_cancel=True)
                if start_ms is not None:
                    await _wait_for_start(start_ms, max(ahead_s, _CONNECT_AHEAD_S), progress)
                run, opened_ms = await self._measure(plan, desk, orders, count, ahead_s, start_ms, progress)
                # Before the workload's own clean-up, which may fail.
                created = {"assets": setup.assets, "accounts": list(setup.accounts)}
                results.add_run({**run.values(), "start_ms": opened_ms, "first_block": first_block, **created})
                results.keep(rows_of(list(results.runs())))

    async def _desk_for(self, plan: Plan, setup: Setup) -> RequestDesk:
        if (calls := calls_of(plan.workload, plan.seed)) is None:
            script = script_of(plan.workload) or _between_test_accounts(trades_for(plan, setup.count))
            return RequestDesk(plan.workload, script, setup)
        # The state outlasts the run, so no other run or generator may get the same numbers.
        first_number = int(setup.tag[:8], 16) * _NUMBERS_APART
        consortium = self.remote.consortium
        members = list(consortium.member_keys)
        if not calls.code.instance.workload_members:  # A cluster's validators and issuers hold nothing to pay with.
            others = {*consortium.validators, *(each.depository for each in consortium.genesis.registers)}
            members = [name for name in members if name not in others] or members
        calls.use_network(members, (await setup.ledger.names()).decimals, first_number)
        setup.say(f"calling the network's application as {', '.join(calls.members)}, who pay from their own holdings")
        return CallDesk(plan.workload, calls, setup)

    async def _measure(
        self,
        plan: Plan,
        desk: RequestDesk,
        orders: Iterator[Order],
        count: int,
        ahead_s: float,
        start_ms: int | None,
        progress: Progress,
    ) -> tuple[Run, int]:
        """Return the run, and the Unix time at which its window opened."""
        tally = Tally(plan.warmup_s, plan.seconds, plan.limit_s, is_scripted=True)
        series, cores = list[Any](), dict[str, float]()
        async with alarm() as sleep_until:
            load = Generator(
                orders,
                moments=moments_of(plan),
                count=count,
                nodes=len(self._nodes),
                gateways=plan.gateways,
                connect=self._gateway,
                max_wait_s=plan.limit_s,
                signed_ahead=IN_MEMORY,
                slot_s=SLOT_S,
                tries_again=plan.tries_again,
                sleep_until=sleep_until,
                signed_ahead_s=ahead_s,
                remembered_s=_REMEMBERED_S,
                may_block=ahead_s >= _MIN_AHEAD_TO_BLOCK_S,
            )
            load.on_ended, load.on_lag, load.on_forgotten = tally.add, tally.add_lag, tally.add_forgotten
            load.on_sent = tally.lateness.add
            async with self.connect() as client:
                desk.height = await client.final_height()
            if start_ms is None:
                await load.sign_ahead()
            height = desk.height

            async def note_first_height() -> None:
                nonlocal height
                with suppress(*UNREACHABLE):
                    async with self.connect(self._nodes[0]) as client:
                        await load.opened.wait()
                        height = await client.final_height()

            progress.echo(f"{count:,} transactions, {plan.arrivals}, for {plan.seconds:g} s")
            offset_s = time.time() - trio.current_time()
            async with trio.open_nursery() as others, trio.open_nursery() as nursery:
                others.start_soon(measure_cores, {"generator": os.getpid()}, plan, load, cores)
                nursery.start_soon(sample_series, load, plan, tally, series, progress)
                nursery.start_soon(_require_opening, load)
                nursery.start_soon(self._follow_height, desk, max(ahead_s, _MIN_SIGNED_AHEAD_S) / 4)
                nursery.start_soon(desk.follow, load)
                nursery.start_soon(note_first_height)
                with ahead_of_others(), pause_collector():
                    await load.run(None if start_ms is None else start_ms / 1000 - offset_s)
                nursery.cancel_scope.cancel()
        blocks = max(0, load.last_height - height)
        await self._find_late(load, plan.limit_s)
        faults = faults_of(plan, tally)
        if expired := tally.rejected[Reason.EXPIRED.title]:
            faults.append(f"{expired:,} transactions expired: they were not executed within the replay window")
        run = run_of(plan, load, tally, series, (), tuple(faults), blocks, 0, ())
        return replace(run, cores=cores), start_ms or round(1000 * (load.started_s + offset_s))

    async def _follow_height(self, desk: RequestDesk, every_s: float) -> None:
        """Poll the loaded nodes for the height, since outcomes carry none while all transactions are refused."""
        for node in cycle(self._nodes):
            with suppress(*UNREACHABLE), trio.move_on_after(_ANSWER_WITHIN_S) as timeout:
                async with self.connect(node) as client:
                    while True:
                        desk.height = max(desk.height, await client.final_height())
                        timeout.deadline = trio.current_time() + every_s + _ANSWER_WITHIN_S
                        await trio.sleep(every_s)
            await trio.sleep(every_s)

    @asynccontextmanager
    async def _gateway(self, index: int) -> AsyncIterator[DirectSession]:
        async with self.connect(self._nodes[index]) as client:
            yield DirectSession(client)

    async def _find_late(self, load: Generator, within_s: float) -> None:
        """Look up the transactions that were given up, until no more of them become final."""
        with trio.move_on_after(within_s + _POLL_AGAIN_S), suppress(*UNREACHABLE):  # Then they stay timed out.
            before = None
            while load.flights and len(load.flights) != before:
                before = len(load.flights)
                await trio.sleep(_POLL_AGAIN_S)
                async with self.connect() as client:
                    await load.find_late(lambda orders: look_up(client, orders))


async def _seats(client: Client) -> int:
    rows = await rows_of_kind(client, Table.VALIDATORS)
    return len(ValidatorsRow.decode(rows[max(rows)]).members) if rows else len(client.genesis.validators)


async def _first_block(client: Client) -> str:
    """Return the hash of block 1, or "" if the node cannot supply that block.

    The hash tells apart two clusters that were made from the same seed, and so have the same genesis.
    """
    try:
        return sha256((await client.block(1)).block).hexdigest()
    except RequestFailed:
        return ""


async def _wait_for_start(start_ms: int, ahead_s: float, progress: Progress) -> None:
    left_s = start_ms / 1000 - time.time()
    if left_s < 0:
        what = f"this generator was ready {-left_s:.1f} s after the start {time_text(start_ms)}"
        raise P2PLedgerError(what, hint="Leave more time with --start and --every", code="start_missed")
    progress.echo(f"waiting {left_s:.0f} s, until {time_text(start_ms)}")
    await trio.sleep(max(0, left_s - ahead_s))


async def _require_opening(load: Generator) -> None:
    """Raise an error unless the load generator connects in time. On its own it would retry forever."""
    with trio.move_on_after(_CONNECT_WITHIN_S):
        await load.opened.wait()
        return
    raise CannotConnect(f"no node accepted the generator within {_CONNECT_WITHIN_S:g} s")
