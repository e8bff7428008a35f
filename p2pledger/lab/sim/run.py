"""One run: a world is set up from its scenario, runs until it is idle, and is checked.

0 .. two thirds   orders come in, faults come and go
.. duration       the last orders, with all faults over
.. bound          until every order has come to an end and all honest nodes stand at one height
.. idle           a few seconds of grace, then two hours in which no node may send anything
"""

from __future__ import annotations

import weakref
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial
from itertools import zip_longest
from typing import Final, TextIO

import msgpack

from p2pledger.engine.directory.applications import read_application
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.network.events import SHARED_CORE_INLINE_US, SpareCoresSet
from p2pledger.engine.network.peer import INLINE_US, Peer
from p2pledger.engine.network.topology import Topology
from p2pledger.engine.node.archive import Archive, Recovery
from p2pledger.lab.application_calls import Workload
from p2pledger.lab.sim.application import ApplicationMarket, CallCounts, Callers, check_application, for_application
from p2pledger.lab.sim.business import Plan
from p2pledger.lab.sim.byzantine import TWINS, disguise
from p2pledger.lab.sim.byzantine.forgers import RetiredVoter
from p2pledger.lab.sim.checkers import validate, validate_beyond
from p2pledger.lab.sim.clients import Client
from p2pledger.lab.sim.deadlines import Deadlines
from p2pledger.lab.sim.disk import Disk
from p2pledger.lab.sim.evidence import Evidence, StateRows, Violation
from p2pledger.lab.sim.final_chain import execute_final_chain
from p2pledger.lab.sim.impostor import let_in
from p2pledger.lab.sim.links import DISTRIBUTIONS, Cut, Delay, Weather
from p2pledger.lab.sim.machine import Machine, PeerLike
from p2pledger.lab.sim.market import DIFFICULTY, Market, Order
from p2pledger.lab.sim.random_streams import stream
from p2pledger.lab.sim.scenario import ROUTINGS, Fault, Scenario, predecessor_of, twin_of
from p2pledger.lab.sim.storage_faults import STORAGE_FAULTS
from p2pledger.lab.sim.timekeeper import Business, Timekeeper
from p2pledger.lab.sim.trace import Trace
from p2pledger.lab.sim.world import World
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.versions import FIRST_RULES
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.schema.schemas import Operation

_SLICE_US: Final = 100_000
_GRACE_S: Final = 30
_GRACE_ROUNDS: Final = 4
"""The grace period may have this many times the usual events. Removing a validator takes two epochs of blocks."""
_VERDICT_S: Final = 60
_GRACE_AFTER_ATTACK_S: Final = 1_200
"""A node asks for withheld data at doubling intervals. This lies between the rounds at 1,024 and 2,048 s."""
CONSENSUS_PATHS: Final = ("early_proposal", "withdrawn_proposal", "own_pass", "followed_pass", "passed_view")
"""The counters of ``Simplex`` that a run reports."""
_MAX_EVENTS: Final = 400_000
_TABLES: Final = max(Table) + 1
_ALL_ROWS: Final = 1_000_000
_MEMPOOL_BYTES: Final = 16 * 1024 * 1024
_MAX_OPEN_BATCHES: Final = 1_000


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one run. Equal scenarios give equal outcomes, including ``trace_hash``."""

    seed: int
    violations: tuple[Violation, ...]
    trace_hash: str
    events: int
    frames: int
    simulated_s: float
    final_height: int
    orders: tuple[tuple[str, int], ...]
    """The number of finished orders by reason, as sorted pairs."""
    reached: tuple[tuple[str, int], ...] = ()
    """How often the run reached each named case (``Evidence.reached``), as sorted pairs."""
    calls: CallCounts = ()


class Run:
    """One simulation of a scenario. ``live`` runs it, and completes ``evidence`` for the checkers."""

    def __init__(
        self,
        scenario: Scenario,
        transcript: TextIO | None = None,
        *,
        market: Market | None = None,
        topology: Topology | None = None,
        traces: bool = False,
        business: Callable[[Run], Business] | None = None,
    ) -> None:
        """Set up the simulation of a scenario.

        ``market`` makes the genesis and the orders; by default it is the one that campaigns use. ``business`` makes a
        supplier of further transactions, which starts after the market's set-up orders.

        ``topology`` describes the links. The simulated nodes take the places of its nodes in order, and any further
        ones get its default link. Raises InvalidInput if its delays exceed the engine's assumptions.

        With ``traces``, the peers record the progress of batches and blocks (``world.timelines``), which does not
        affect the run.
        """
        self.scenario = scenario
        self._topology = topology
        self._traces = traces
        seed = scenario.seed
        self.market = market or Market(
            seed,
            scenario.validators,
            stream(seed, "market"),
            engine=scenario.engine,
            profile=scenario.profile,
            interval_ms=scenario.interval_ms,
            depth=scenario.depth,
            business=scenario.business,
            rules=scenario.rules_version,
            epoch_blocks=scenario.epoch_blocks,
            floor_ms=scenario.floor_ms,
        )
        self.genesis = self.market.genesis
        self._chance = stream(seed, "run")
        self.world = World(seed, self.genesis, self._weather(), build=self._build, trace=Trace(transcript))
        self._behaviours = dict(scenario.byzantine_nodes)
        places = [(name, name) for name in self.market.node_names]
        places += [(twin_of(name), name) for name in self.market.node_names if self._behaviours.get(name) == TWINS]
        self._successors = {predecessor_of(name): name for name in scenario.replaced}
        places += [(name, name) for name in self._successors]
        self._behaviours |= dict.fromkeys(self._successors, "retired voter")
        for index, (name, owner) in enumerate(places):
            self.world.add_machine(
                Machine(
                    self.world,
                    name,
                    self.market.node_keys[owner],
                    is_honest=owner not in self._behaviours,
                    skew_ms=scenario.skew_ms[index % len(scenario.skew_ms)],
                    drift_ppm=scenario.drift_ppm[index % len(scenario.drift_ppm)] if scenario.drift_ppm else 0,
                    sends_early=scenario.sends_early,
                    alias=owner,
                    hashes_per_s=DIFFICULTY * 1_000 // (scenario.interval_ms * scenario.validators),
                    disk=Disk(forgets_votes=scenario.forgets_votes),
                    sync_us=scenario.sync_us,
                    turn_us=scenario.turn_us,
                )
            )
        self._storage = None
        if scenario.real_storage:
            from p2pledger.lab.sim.real_storage import RealStorage  # It loads the server.

            self._storage = RealStorage(self.world, scenario)
        self.machines = list(self.world.machines.values())
        self._late = {name for fault in scenario.faults if fault.kind == "late" for name in fault.places}
        gone = {name for fault in scenario.faults if fault.kind in ("leave", "lying disk") for name in fault.places}
        self.honest = [machine for machine in self.machines if machine.is_honest and machine.name not in gone]
        """The honest machines that are still present at the end."""
        self.evidence.has_byzantine_nodes = bool(self._behaviours)
        self.evidence.honest = {item.keypair.public_key: item.name for item in self.machines if item.is_honest}
        self.clients: list[Client] = []
        for index in range(scenario.clients):
            nodes = [self.world.machines[node] for node in self.market.node_names]
            nodes = nodes[index % len(nodes) :] + nodes[: index % len(nodes)]
            name = f"client-{index}"
            keypair = self.market.keys[self.market.brokers[index]]
            chance = stream(seed, "client", name)
            client = Client(self.world, name, keypair, nodes, chance, self._order_ended, follows=index % 2 == 0)
            if not scenario.assumption.is_final_at_once:
                client.timeout_us = 2_000 * scenario.interval_ms * scenario.depth
            self.clients.append(client)
        self.byzantine_nodes: dict[str, PeerLike] = {}
        """The running Byzantine peers, by name."""
        self._opening = self.market.openings()
        self._to_open: Counter[int] = Counter(order.stage for order in self._opening)
        self._last_order_us = 0
        self.deadlines = Deadlines(self.market.keys.values(), stream(seed, "deadlines"))
        self._business = business(self) if business else None
        if scenario.business:
            cues = Plan(stream(seed, "business"), self.genesis.time_ms).cues
            self._business = Timekeeper(self.world, cues, self._submit_business)

    @property
    def evidence(self) -> Evidence:
        return self.world.evidence

    def _weather(self) -> Weather:
        scenario, chance = self.scenario, stream(self.scenario.seed, "latency")
        names = sorted([*scenario.names, *(f"client-{index}" for index in range(scenario.clients))])
        pairs = [(one, other) for index, one in enumerate(names) for other in names[index + 1 :]]
        delays: dict[tuple[str, str], Delay] = {}
        for pair in pairs:
            mean_us = scenario.latency_us // 2 + chance.randrange(scenario.latency_us + 1)
            kind = chance.choice(DISTRIBUTIONS) if scenario.distribution == "mixed" else scenario.distribution
            delays[pair] = Delay(kind, mean_us, scenario.jitter_us)
        rates = {pair: chance.choice(scenario.bytes_per_ms) for pair in pairs}
        bridges = frozenset(name for name, kind in scenario.byzantine_nodes if kind == "equivocator")
        weather = Weather(stream(scenario.seed, "weather"), delays, rates=rates, bridges=bridges)
        if self._topology is not None:
            weather.topology = self._topology
            weather.places = _places(scenario, self._topology)
            _check_delays(scenario, weather)
        return weather

    def _build(self, name: str, keypair: Keypair, archive: Archive, recovery: Recovery | None) -> PeerLike:
        peer = Peer(
            self.genesis,
            keypair,
            name=name,
            archive=archive,
            recovery=recovery,
            quorum=self.scenario.quorum,
            faults=self.scenario.planted,
            traces=self._traces,
            inline_us=self._draw_inline_us(name),
            routing=ROUTINGS[self.scenario.routing_of(name)],
        )
        if self.scenario.floor_ms or (self.scenario.routing and self.scenario.routing_of(name) == "by distance"):
            self._vary_spare_cores(name, peer)
        kind = self._behaviours.get(name)
        if kind is None:
            return peer
        chance = stream(self.scenario.seed, "villain", name)
        if name in self._successors:
            successor = self.market.node_keys[self._successors[name]].public_key
            return RetiredVoter(peer, self.genesis, keypair, chance, successor, self.evidence.reached)
        disguised = disguise(kind, peer, self.genesis, keypair, chance)
        self.byzantine_nodes[name] = disguised
        return disguised

    def _draw_inline_us(self, name: str) -> int:
        """Return a node's budget for inline jobs. Half of the Simplex nodes that work in turns share their core."""
        scenario = self.scenario
        if not scenario.turn_us:
            return 0
        shares_core = scenario.routing and stream(scenario.seed, "shared core", name).randrange(2)
        return SHARED_CORE_INLINE_US if shares_core else INLINE_US

    def _vary_spare_cores(self, name: str, peer: Peer) -> None:
        """Give and take a spare core a few times, so that the node changes its routes and its pace within views."""
        chance = stream(self.scenario.seed, "spare cores", name)
        peer.configure(SpareCoresSet(chance.randrange(2)))
        running = weakref.ref(peer)  # A crashed peer must release its state.

        def change(count: int) -> None:
            if (alive := running()) is not None:
                alive.configure(SpareCoresSet(count))

        for count in (0, 1, 0, 1):
            if (at_us := chance.randint(0, self.scenario.duration_us)) > self.world.now_us:
                self.world.at(at_us, partial(change, count))

    # Orders

    def _order_ended(self, order: Order, code: int) -> None:
        if order.stage == 3 and self._business is not None:
            self._business.ended(code)
        if order.stage < 2 and not code:
            self._to_open[order.stage] -= 1
            if not self._to_open[order.stage]:
                if order.stage == 0:
                    self._open_stage(1)
                else:
                    self._begin_trading()

    def _open_stage(self, stage: int) -> None:
        if not self._opening:
            self._begin_trading()
        for order in self._opening:
            if order.stage == stage:
                self._hand_in(self.clients[0], order)

    def _hand_in(self, client: Client, order: Order) -> None:
        if order.has_end:
            self.evidence.wanted.append((client.name, order.id))
        client.hand_in(order)

    def _trade(self, client: Client, order: Order) -> None:
        if self.scenario.has_deadlines and order.stage == 2:
            now_ms = self._business.now_ms if self._business else self.genesis.time_ms + self.world.now_us // 1_000
            order = self.deadlines.apply(order, now_ms)
        self._hand_in(client, order)

    def _submit_business(self, operations: Sequence[Operation]) -> None:
        self.submit([self.market.business(operations)])

    def submit(self, orders: Sequence[Order]) -> None:
        """Have some client submit transactions of the business, in one request."""
        client = self._chance.choice(self.clients)
        self.evidence.business.update(order.id for order in orders)
        self.evidence.wanted += [(client.name, order.id) for order in orders]
        client.hand_in(*orders)

    def _begin_trading(self) -> None:
        """Schedule the orders from now to the end of the scenario, some in bursts; all at once if
        the end has passed.
        """
        chance, world = self._chance, self.world
        span_us = max(1, self.scenario.duration_us - world.now_us)
        due_us = sorted(world.now_us + chance.randrange(span_us) for _ in range(self.scenario.orders))
        for index, time_us in enumerate(due_us):
            if index and not chance.randrange(3):
                due_us[index] = due_us[index - 1]
            client = chance.choice(self.clients)
            world.at(due_us[index], partial(self._trade, client, self.market.order()))
            self._last_order_us = max(self._last_order_us, time_us)
        offering = stream(self.scenario.seed, "offers", "run")
        for _ in range(self.scenario.offers):
            time_us = world.now_us + offering.randrange(span_us)
            client, order = offering.choice(self.clients), self.market.offer(time_us // 1_000, offering)
            world.at(time_us, partial(self._hand_in, client, order))
            self._last_order_us = max(self._last_order_us, time_us)
        if self._business is not None:
            self._business.step()

    # Faults

    def _plan(self, number: int, fault: Fault) -> None:
        if self._storage is not None and fault.kind in STORAGE_FAULTS:
            self._storage.plan(fault)
            return
        world, weather = self.world, self.world.weather
        machines = [world.machines[name] for name in fault.places if name in world.machines]

        def begin() -> None:
            world.trace.record(world.now_us, "world", fault.kind, fault.amount, " ".join(fault.places).encode())
            world.evidence.reached[f"fault: {fault.kind}"] += 1
            match fault.kind:
                case "crash" | "blackout" | "wipe":
                    for machine in machines:
                        if fault.amount:
                            machine.dies_writing = True
                            continue
                        machine.crash()
                        if fault.kind == "wipe":
                            machine.wipe()
                case "leave":
                    machines[0].leave()
                case "partition":
                    world.cut(number, Cut(frozenset(fault.places)), reset=fault.amount == 1)
                case "one-way":
                    direction = "in" if fault.amount else "out"
                    world.cut(number, Cut(frozenset(fault.places), direction), reset=False)
                case "flapping":
                    flap()
                case "reset":
                    world.reset(*fault.places)
                case "storm":
                    weather.loss_per_million, weather.reset_per_million = fault.amount, fault.amount // 10
                case "surge":
                    weather.stretch = fault.amount
                case "duplicates":
                    weather.duplicates_per_million = fault.amount
                case "slow":
                    weather.slow[fault.places[0]] = fault.amount
                case "pause":
                    machines[0].pause(fault.end_us - fault.begin_us)
                case "slow disk":
                    machines[0].sync_us = fault.amount
                case "slow line":
                    weather.line_delays_us[fault.places[0]] = fault.amount
                case "cut link":
                    world.cut(number, Cut(frozenset(fault.places[:1]), only=fault.places[1]), reset=fault.amount == 1)
                case "lagging":
                    machines[0].job_delay_us = fault.amount
                case "no signer":
                    machines[0].set_signer(is_away=True)
                case "late":
                    pass
                case _:
                    raise AssertionError(f"no fault is called {fault.kind!r}")

        def flap() -> None:
            """Alternate between partition and healing until the fault ends."""
            if world.now_us >= fault.end_us:
                return
            if number in weather.cuts:
                world.heal(number)
            else:
                world.cut(number, Cut(frozenset(fault.places)), reset=False)
            world.after(fault.amount, flap)

        def end() -> None:
            world.trace.record(world.now_us, "world", "over", fault.amount, fault.kind.encode())
            match fault.kind:
                case "crash" | "blackout" | "wipe" | "late":
                    for machine in machines:
                        machine.spare()
                        machine.start()
                case "partition" | "one-way" | "flapping" | "cut link":
                    world.heal(number)
                case "slow line":
                    weather.line_delays_us.pop(fault.places[0], None)
                case "lagging":
                    machines[0].job_delay_us = 0
                case "no signer":
                    machines[0].set_signer(is_away=False)
                case "storm":
                    weather.loss_per_million = weather.reset_per_million = 0
                case "surge":
                    weather.stretch = 1
                case "duplicates":
                    weather.duplicates_per_million = 0
                case "slow":
                    weather.slow.pop(fault.places[0], None)
                case "slow disk":
                    machines[0].sync_us = self.scenario.sync_us
                case _:
                    pass

        world.at(fault.begin_us, begin)
        world.at(fault.end_us, end)

    # The run

    def live(self) -> Evidence:
        """Run the simulation to its end, and complete the evidence."""
        with nullcontext() if self._storage is None else self._storage.mounted():
            return self._live()

    def _live(self) -> Evidence:
        scenario, world, evidence = self.scenario, self.world, self.world.evidence
        for machine in self.machines:
            if machine.name not in self._late:
                machine.start()
        world.connect_all()
        for name, kind in scenario.byzantine_nodes:
            if kind == "impersonator":
                for target, victim in let_in(self.genesis.hash, self.market.node_keys, name):
                    evidence.breaches.append(("admission", target, f"took {name} for {victim}"))
        for number, fault in enumerate(scenario.faults):
            self._plan(number, fault)
        world.after(20_000, lambda: self._open_stage(0))
        is_alive = self._advance_to(scenario.duration_us)
        deadline_us = scenario.duration_us + scenario.bound_s * 1_000_000
        while is_alive and not self._is_done() and world.now_us < deadline_us:
            is_alive = self._advance_to(min(deadline_us, world.now_us + _SLICE_US))
        # Under a chain engine a block can be under way at any moment, so the deadline must not fall into its delivery.
        level_us = deadline_us + (0 if scenario.engine == "simplex" else 2 * scenario.interval_ms * 1_000)
        while is_alive and not self._is_level() and world.now_us < level_us:
            is_alive = self._advance_to(world.now_us + _SLICE_US)
        while is_alive and self._is_in_doubt() and world.now_us < deadline_us + _VERDICT_S * 1_000_000:
            is_alive = self._advance_to(world.now_us + _SLICE_US)
        if not is_alive:
            evidence.breaches.append(("livelock", "world", f"more than {_MAX_EVENTS} events before the work was done"))
        if self._to_open[0] > 0 or self._to_open[1] > 0:
            evidence.breaches.append(("progress", "world", "the assets were never issued"))
        may_idle = self._may_idle()
        if not may_idle:
            for machine in self.machines:
                machine.finish_writing()
        evidence.unsettled = [(client.name, *standing) for client in self.clients for standing in client.waiting]
        evidence.heights = {machine.name: self._height_of(machine) for machine in self.honest}
        self._take_states()
        if self._business is not None:
            evidence.is_business_over = self._business.is_done
            if not evidence.is_business_over:
                evidence.breaches.append(("progress", "world", "the market business never completed"))
        if is_alive and self._is_done():
            for machine in self.machines:
                # A Byzantine node that withholds data never falls silent, nor do the nodes that answer it.
                if not machine.is_honest:
                    machine.leave()
            if may_idle:
                self._watch_idleness()
            if self._storage is not None:
                self._storage.audit(self._advance_to)
        if self.genesis.rules != FIRST_RULES and not scenario.beyond:
            execute_final_chain(self.genesis, evidence)
        if self._business is not None:
            evidence.breaches += [("business", "world", sentence) for sentence in self._business.findings()]
        return evidence

    def _may_idle(self) -> bool:
        """Return whether the idle check can run. It cannot if open business has a scheduled task in the idle period."""
        business, idle_s = self._business, self.scenario.idle_s
        if business is None or self.evidence.is_modelled or (work_ms := next_work_ms(business.state)) is None:
            return idle_s > 0
        return 0 < idle_s < (work_ms - business.now_ms) // 1_000 - self._grace_s - _GRACE_S

    @property
    def _grace_s(self) -> int:
        """Return the seconds before the idle check, in which nodes may still request data that a Byzantine node has
        withheld.
        """
        return _GRACE_AFTER_ATTACK_S if self._behaviours else _GRACE_S

    def _watch_idleness(self) -> None:
        world, evidence = self.world, self.world.evidence
        evidence.reached["check: idle"] += 1
        grace_end_us = world.now_us + self._grace_s * 1_000_000
        for _ in range(_GRACE_ROUNDS):
            if self._advance_to(grace_end_us):
                break
        frames, timers = world.frames, world.timers
        evidence.idle_s = self.scenario.idle_s
        if not self._advance_to(world.now_us + self.scenario.idle_s * 1_000_000):
            evidence.breaches.append(("livelock", "world", "an idle cluster does not fall silent"))
        evidence.idle_frames, evidence.idle_timers = world.frames - frames, world.timers - timers

    def _advance_to(self, time_us: int) -> bool:
        """Simulate up to a time, checking the queue bounds on the way. Return False if the events never end."""
        while self.world.now_us < time_us:
            if time_us - self.world.now_us > 100 * _SLICE_US:
                return self.world.run_until(time_us, most_events=_MAX_EVENTS)
            if not self.world.run_until(min(time_us, self.world.now_us + _SLICE_US), most_events=_MAX_EVENTS):
                return False
            self._check_bounds()
            self._record_skipped_leaders()
            self._record_consensus_paths()
        return True

    @staticmethod
    def _height_of(machine: Machine) -> int:
        return -1 if machine.peer is None else machine.peer.final_height

    def _is_level(self) -> bool:
        return len({self._height_of(machine) for machine in self.honest}) <= 1

    def _is_done(self) -> bool:
        """Return whether every order has an outcome, and the honest nodes are idle at one height."""
        if any(client.waiting for client in self.clients) or self._to_open[1] > 0:
            return False
        if self._business is not None and not self._business.is_done:
            return False
        if not self._is_level() or self.world.now_us < self._last_order_us:
            return False
        return all(not self.world.evidence.blocks or self._rests(machine) for machine in self.honest)

    def _is_in_doubt(self) -> bool:
        """Return whether an honest node has seen a heavier rival chain, and has yet to decide whether it must halt."""
        return any(isinstance(machine.peer, Peer) and machine.peer.node.has_heavier_rival for machine in self.honest)

    def _rests(self, machine: Machine) -> bool:
        """Return whether a machine needs no further block: its newest final block is empty, and no task is scheduled.

        After a block with transactions, another is needed to certify the resulting roots.
        """
        block = machine.disk.final_block(machine.disk.final_height)
        if self.evidence.is_modelled and machine.peer is not None and machine.peer.final_version.count(Table.DUE):
            return False
        return block is None or not msgpack.unpackb(block)[1]

    def _record_skipped_leaders(self) -> None:
        """Count the reasons for which leaders are skipped, and check that they hold less than a third of the weight."""
        for machine in self.honest:
            if isinstance(machine.peer, Peer):
                node = machine.peer.node
                skipped = {key: each for key, each in node.leader_reports.items() if each.is_skipped}
                skipped.pop(machine.keypair.public_key, None)
                self.evidence.reached.update(f"skipped leader: {each.reason}" for each in skipped.values())
                weight = sum(member.weight for member in node.validators.members if member.key in skipped)
                if weight and 3 * weight >= node.validators.total_weight:
                    self.evidence.breaches.append(("progress", machine.name, "it skips a third of the weight"))

    def _record_consensus_paths(self) -> None:
        """Record which optional paths the honest Simplex engines have taken."""
        for machine in self.honest:
            if isinstance(machine.peer, Peer) and self.genesis.engine == "simplex":
                for name in (+machine.peer.node.simplex.counters).keys() & CONSENSUS_PATHS:
                    self.evidence.reached[f"consensus: {name}"] = 1

    def _check_bounds(self) -> None:
        for machine in self.honest:
            if isinstance(machine.peer, Peer):
                status = machine.peer.status()
                self.evidence.queue_peak(f"mempool of {machine.name}", status.mempool_bytes, _MEMPOOL_BYTES)
                self.evidence.queue_peak(f"open batches of {machine.name}", status.held_batches, _MAX_OPEN_BATCHES)

    def _take_states(self) -> None:
        for machine in self.honest:
            if machine.peer is not None:
                version = machine.peer.final_version
                tables = tuple(
                    tuple(version.scan(table, limit=_ALL_ROWS)) if table in KEY_WIDTHS else ()
                    for table in range(_TABLES)
                )
                self.evidence.states.append(StateRows(machine.name, machine.peer.final_height, tables))


def _places(scenario: Scenario, topology: Topology) -> dict[str, str]:
    """Map the simulated nodes to the manifest's nodes, in order. Twins share a place."""
    nodes = [f"node-{index}" for index in range(scenario.validators)]
    found = {node: place or node for node, place in zip_longest(nodes, topology.nodes[: len(nodes)])}
    return {**found, **{twin_of(node): place for node, place in found.items()}}


def _check_delays(scenario: Scenario, weather: Weather) -> None:
    """Refuse delays outside the engine's assumptions, where its behaviour would wrongly count as a violation."""
    longest_ms = scenario.assumption.longest_delay_ms(scenario.interval_ms)
    places = sorted(weather.places)
    for source in places if longest_ms is not None else ():
        for target in places:
            delay_ms = weather.latency(source, target) / 1_000
            if longest_ms is not None and source != target and delay_ms > longest_ms:
                raise InvalidInput(
                    f"the delay is {delay_ms:g} ms from {weather.places[source]} to {weather.places[target]}",
                    why=f"with a block every {scenario.interval_ms} ms, {scenario.engine} assumes a delay of at most "
                    f"{longest_ms} ms",
                    code="usage",
                )


def run_scenario(
    scenario: Scenario,
    transcript: TextIO | None = None,
    *,
    topology: Topology | None = None,
    market: Market | None = None,
    business: Callable[[Run], Business] | None = None,
) -> Outcome:
    """Run a scenario and check it. ``transcript`` gets one line for each event; for the rest see ``Run``."""
    run = Run(scenario, transcript, topology=topology, market=market, business=business)
    evidence = run.live()
    orders: Counter[str] = Counter()
    for client in run.clients:
        orders.update(client.outcomes)
    return Outcome(
        scenario.seed,
        tuple(validate_beyond(evidence) if scenario.beyond else validate(evidence)),
        run.world.trace.hash,
        run.world.trace.events,
        run.world.frames,
        run.world.now_us / 1e6,
        max(evidence.heights.values(), default=0),
        tuple(sorted(orders.items())),
        tuple(sorted(evidence.reached.items())),
    )


def run_seed(
    seed: int,
    seconds: int | None = None,
    transcript: TextIO | None = None,
    *,
    engine: str = "simplex",
    beyond: bool = False,
    plant: str = "",
    topology: Topology | None = None,
    business: bool | None = None,
    real_storage: bool = False,
    rules: int | None = None,
    application: str = "",
) -> Outcome:
    """Run and check the scenario of a seed. With ``application``, a "FILE:CLASS", its workload is the load."""
    scenario = Scenario.draw(
        seed,
        seconds,
        engine=engine,
        beyond=beyond,
        plant=plant,
        business=bool(business) if application else business,
        real_storage=real_storage,
        rules=rules,
    )
    if not application:
        return run_scenario(scenario, transcript, topology=topology)
    scenario = for_application(scenario, code := read_application(application))
    workload = Workload(code, seed, scenario.orders)
    market, callers = ApplicationMarket(scenario, workload), list[Callers]()

    def start_callers(run: Run) -> Business:
        callers.append(Callers(run.world, scenario, market, workload, run.clients, run.submit))
        return callers[0]

    without_orders = replace(scenario, orders=0)
    outcome = run_scenario(without_orders, transcript, topology=topology, market=market, business=start_callers)
    found = check_application(market.genesis, code, callers[0].world.evidence)
    # The other violations of such a run only follow from these.
    violations = tuple(Violation(seed, *each) for each in found) or outcome.violations
    return replace(outcome, violations=violations, calls=callers[0].counts)
