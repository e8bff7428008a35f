"""Scenarios: the random choices made before a simulation starts. Seed, engine and length determine them all.

Times are microseconds from the start. All faults are over after two thirds of the length; from then on the network is
whole, and only the Byzantine nodes stay.

Scenarios stay inside the assumptions of their engine (``p2pledger.lab.sim.assumptions``): few enough Byzantine nodes,
partitions short enough, clocks and delays as promised. Three ways lead outside, each by name: ``beyond``, with more
Byzantine nodes than the engine survives; ``plant``, with one fault in the product (``lab.sim.injected_faults``);
or changing a drawn scenario.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, replace
from typing import Final

from p2pledger.engine.network.routes import Routing
from p2pledger.lab.sim.assumptions import ASSUMPTIONS, Assumption
from p2pledger.lab.sim.byzantine import SABOTEUR, TWINS, byzantine_kinds_of
from p2pledger.lab.sim.injected_faults import PLANTS, Plant
from p2pledger.lab.sim.links import DISTRIBUTIONS
from p2pledger.lab.sim.random_streams import stream
from p2pledger.lab.sim.storage_faults import LOSES_VOTES, draw_storage_faults
from p2pledger.primitives.chain.pace import NEW_NETWORK_INTERVAL_MS
from p2pledger.primitives.chain.versions import FIRST_RULES, NEWEST_RULES, RULES_VERSIONS, Gate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.faults import NO_FAULTS, Faults

MIN_BUSINESS_RULES: Final = 6
"""The oldest rules version under which market business runs."""
FAULTS: Final = (
    "crash",
    "partition",
    "one-way",
    "flapping",
    "reset",
    "storm",
    "surge",
    "duplicates",
    "slow",
    "pause",
    "slow disk",
    "blackout",
    "wipe",
    "late",
    "leave",
)
DEGRADATIONS: Final = {
    "slow line": (50_000, 400_000),
    "slow disk": (100_000, 500_000),
    "cut link": (0, 1),
    "lagging": (100_000, 300_000),
    "no signer": (0,),
}
"""The faults of a half-working validator, with their amounts (``Scenario.with_degradations``)."""
_DEGRADED_US: Final = 15_000_000
_DISTANT_ORDERS_PER_S: Final = 25
_DISTANT_LATENCY_US: Final = 10_000
_REMOTE_LINE_US: Final = 35_000
LOSES_SEAT: Final = ("wipe", "leave", *LOSES_VOTES)
"""The faults after which a validator never votes again."""
ROUTINGS: Final = {"by distance": None, **{routing.value: routing for routing in Routing}}
"""The ways in which a node can route its votes, by name. Each maps to the ``routing`` argument of the node's peer."""
_SIZES: Final = (4, 4, 4, 4, 4, 4, 5, 7, 3, 1)
_LATENCIES_US: Final = (200, 200, 2_000, 10_000, 40_000)
_SKEWS_MS: Final = (0, 0, 0, 150, 700)
_DRIFTS_PPM: Final = (0, 0, 20, -20, 200, -200)
_RATES: Final = (100_000, 100_000, 10_000, 1_000)
_SECONDS: Final = {"simplex": 4}
_SECONDS_OF_CHAINS: Final = 32
_STORAGE_SECONDS: Final = 6
"""The default length of a real-storage run: enough blocks for several snapshots between the faults."""
_BUSINESS_SECONDS: Final = {"simplex": 10, "dpos": 240, "poa": 240}
"""The length of a run with business, by engine.

Pow and pos are omitted, since each step would wait too many blocks for finality.
"""
_INTERVAL_MS: Final = 1_000
_DEPTH: Final = 16
_SHALLOW: Final = 5
"""A finality depth that a partition can exceed."""
_TURNS_US: Final = (0, 0, 1_000, 5_000)
"""The choices for a turn's length. A server steps for at most 5 ms before it polls its sockets again."""


@dataclass(frozen=True, slots=True)
class Fault:
    """What happens to ``places`` from ``begin_us`` to ``end_us``; ``amount`` means something else for each kind.

    crash: the process dies, in the middle of a write if ``amount`` is 1, and is started again; wipe: the same, with an
    empty disk; blackout: all of them at once. late: it is started for the first time at the end. leave: it stops at
    the beginning and never comes back.
    partition: ``places`` are cut off, sessions reset if ``amount`` is 1. one-way: nothing leaves them (0) or nothing
    reaches them (1). flapping: they are cut off and back again every ``amount`` microseconds.
    reset: one session. storm: ``amount`` frames in a million come late, a tenth as many reset their session. surge:
    all delays are ``amount`` times as long. duplicates: ``amount`` frames in a million come twice. slow: ``amount``
    bytes per millisecond.
    pause: the process stands still. slow disk: a sync takes ``amount`` microseconds.
    slow line: each frame takes ``amount`` microseconds longer; lagging: each job does. cut link: as partition, between
    two nodes only. no signer: nothing can be signed.
    ``lab.sim.storage_faults`` has the further kinds of real storage.
    """

    kind: str
    begin_us: int
    end_us: int
    places: tuple[str, ...] = ()
    amount: int = 0


@dataclass(frozen=True, slots=True)
class Scenario:
    """The plan of one world. ``byzantine_nodes`` lists its Byzantine nodes as (name, kind)."""

    seed: int
    duration_us: int
    validators: int
    latency_us: int
    jitter_us: int
    skew_ms: tuple[int, ...]
    sync_us: int
    byzantine_nodes: tuple[tuple[str, str], ...]
    faults: tuple[Fault, ...]
    orders: int
    clients: int
    offers: int = 0
    """The number of standing offers in addition to the orders. Their expiry is a scheduled task."""
    engine: str = "simplex"
    profile: str = "consortium"
    distribution: str = "uniform"
    """The delay distribution of all links, or ``mixed`` for a different one on each link."""
    bytes_per_ms: tuple[int, ...] = (100_000,)
    """The bandwidth of each link is one of these."""
    drift_ppm: tuple[int, ...] = ()
    """How much faster than simulated time each clock runs; empty means no drift."""
    interval_ms: int = _INTERVAL_MS
    """The target block interval of a chain engine."""
    turn_us: int = 0
    """The longest time for which a node gathers events before handling them together; 0 handles each event alone."""
    depth: int = _DEPTH
    """``finality_depth`` of the genesis."""
    idle_s: int = 7_200
    """How long the network is watched while it has nothing to do; 0 for engines that never rest."""
    bound_s: int = 60
    """The time after the last fault and the last order within which every order must finish."""
    beyond: bool = False
    """Whether the adversary exceeds the engine's assumption. A fork is then allowed, but must be reported."""
    quorum: int | None = None
    """An injected bug: the quorum size that the engine uses."""
    planted: Faults = NO_FAULTS
    sends_early: bool = False
    """An injected bug: sends do not wait for the disk (``p2pledger.lab.sim.machine``)."""
    forgets_votes: bool = False
    """An injected bug: the disk loses its votes at a crash (``p2pledger.lab.sim.disk``)."""
    business: bool = False
    """Days of market business (``lab.sim.business``) run beside the orders."""
    routing: tuple[str, ...] = ()
    """The vote routing of each node, as a key of ``ROUTINGS``. If empty, all nodes use "by distance"."""
    real_storage: bool = False
    """The nodes run the server's storage code on real files."""
    rules: int | None = None
    """The rules version of the genesis; None selects the default of ``rules_version``."""
    replaced: tuple[str, ...] = ()
    """The nodes whose seats begin with an old key. That key runs on a further machine, and never stops voting."""
    epoch_blocks: int = 0
    """The length of a Simplex epoch; 0 selects a short one."""
    floor_ms: int = 0
    """The ``block_interval_ms`` of Simplex; 0 selects 20."""
    has_deadlines: bool = False
    """Half of the orders expire at a time instead of a height."""

    @property
    def rules_version(self) -> int:
        """The rules version: by default the newest, or the first under a chain engine without business."""
        return self.rules or (NEWEST_RULES if self.engine == "simplex" or self.business else FIRST_RULES)

    @property
    def faulty(self) -> frozenset[str]:
        """The names of the faulty validators: the Byzantine ones, and those that a fault stops from voting for good."""
        lost = (name for fault in self.faults if fault.kind in LOSES_SEAT for name in fault.places)
        return frozenset((*(name for name, _ in self.byzantine_nodes), *lost))

    def routing_of(self, name: str) -> str:
        """Return where a node sends its votes."""
        return self.routing[self.names.index(name) % len(self.routing)] if self.routing else "by distance"

    @property
    def healed_us(self) -> int:
        return self.duration_us * 2 // 3

    @property
    def assumption(self) -> Assumption:
        return ASSUMPTIONS[self.engine]

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all nodes, including twins and old keys."""
        twins = tuple(twin_of(name) for name, kind in self.byzantine_nodes if kind == TWINS)
        return (*(f"node-{index}" for index in range(self.validators)), *twins, *map(predecessor_of, self.replaced))

    def with_degradations(self) -> Scenario:
        """Add one or two half-working validators, for long enough that they are skipped. Simplex only."""
        chance, names = stream(self.seed, "degradations"), self.names[: self.validators]
        honest = [name for name in names if name not in dict(self.byzantine_nodes)]
        if len(honest) < 2:
            return self
        longer = replace(self, duration_us=max(self.duration_us, _DEGRADED_US))
        # A node on real storage reads its key from a file.
        kinds = [kind for kind in DEGRADATIONS if kind != "no signer" or not self.real_storage]
        added = []
        for kind in chance.sample(kinds, chance.choice((1, 1, 2))):
            begin_us, end_us = chance.randrange(1_000_000), chance.randrange(longer.healed_us // 2, longer.healed_us)
            places = tuple(chance.sample(honest, 2 if kind == "cut link" else 1))
            added.append(Fault(kind, begin_us, end_us, places, chance.choice(DEGRADATIONS[kind])))
        return replace(longer, faults=(*self.faults, *added))

    def with_fast_blocks(self) -> Scenario:
        """Give two seeds in three a new network's floor, so that their leaders choose the pace. Simplex only."""
        return replace(self, floor_ms=NEW_NETWORK_INTERVAL_MS) if stream(self.seed, "pace").randrange(3) else self

    def with_distance(self) -> Scenario:
        """Spread the validators out and load them, so that they propose early and one passes its turns. Simplex only.

        Half of the Byzantine nodes become saboteurs, twins aside. A saboteur may join if the network tolerates it.
        """
        chance = stream(self.seed, "distance")
        remote = Fault("slow line", 0, self.healed_us, (chance.choice(self.names[: self.validators]),), _REMOTE_LINE_US)
        byzantine_nodes = [
            (name, kind if kind == TWINS else chance.choice((kind, SABOTEUR))) for name, kind in self.byzantine_nodes
        ]
        busy = {name for fault in self.faults if len(fault.places) == 1 for name in fault.places} | self.faulty
        free = [name for name in self.names[: self.validators] if name not in busy]
        has_room = len(self.faulty) < self.assumption.adversaries(self.validators) and not self.real_storage
        if free and has_room and chance.randrange(3):
            byzantine_nodes.append((chance.choice(free), SABOTEUR))
        return replace(
            self,
            latency_us=_DISTANT_LATENCY_US,
            jitter_us=chance.choice((0, _DISTANT_LATENCY_US // 4, _DISTANT_LATENCY_US)),
            faults=(remote, *self.faults),
            byzantine_nodes=tuple(byzantine_nodes),
            routing=("all-to-all",) if chance.randrange(5) else self.routing,
            orders=_DISTANT_ORDERS_PER_S * self.duration_us // 1_000_000,
            profile="consortium",  # Leaders that earn fees pass no turns.
            epoch_blocks=chance.choice((40, 70, 1_000)),
        )

    @classmethod
    def draw(
        cls,
        seed: int,
        seconds: int | None = None,
        *,
        engine: str = "simplex",
        beyond: bool = False,
        plant: str = "",
        business: bool | None = None,
        real_storage: bool = False,
        rules: int | None = None,
    ) -> Scenario:
        """Draw the scenario of a seed. If ``seconds`` is None, it has the engine's usual length.

        If ``business`` is None, every seventh seed has market business, where that is possible. Raises InvalidInput if
        business is requested but not possible, or if the checkers do not know the ``rules`` version.
        """
        _check_rules(rules, engine)
        has_rules = rules is None or rules >= MIN_BUSINESS_RULES
        is_possible = engine in _BUSINESS_SECONDS and not beyond and not plant and has_rules
        if business is None:
            business = is_possible and seed % 7 == 6
        elif business and not is_possible:
            hint = f"Use --engine {', '.join(_BUSINESS_SECONDS)}, without --plant, --beyond and older --rules"
            raise InvalidInput("market business does not run in this kind of simulation", hint=hint, code="usage")
        if seconds is None and real_storage and not business:
            seconds = _STORAGE_SECONDS
        if seconds is None:
            seconds = (_BUSINESS_SECONDS if business else _SECONDS).get(engine, _SECONDS_OF_CHAINS)
        chance = stream(seed, "scenario") if engine == "simplex" else stream(seed, "scenario", engine)
        assumption = ASSUMPTIONS[engine]
        planted = PLANTS[plant] if plant else None
        needs_byzantine = beyond or (planted is not None and planted.byzantine_kind)
        duration_us = seconds * 1_000_000
        validators = 4 if needs_byzantine else chance.choice(_SIZES)
        names = [f"node-{index}" for index in range(validators)]
        byzantine, spare = _byzantine_nodes(names, assumption, planted, chance, beyond=beyond)
        latency_us = chance.choice(_LATENCIES_US if assumption.delay is None else _LATENCIES_US[:4])
        heavy = assumption.delay is None
        scenario = cls(
            seed=seed,
            duration_us=duration_us,
            validators=validators,
            latency_us=latency_us,
            jitter_us=chance.choice((0, latency_us // 4, latency_us)),
            skew_ms=tuple(_skew(assumption, chance) for _ in names),
            sync_us=chance.choice((300, 800, 800, 4_000, 20_000)),
            byzantine_nodes=byzantine,
            faults=(),
            orders=(4 if engine != "simplex" else seconds) * chance.choice((2, 4, 8)),
            clients=2 if beyond or planted is not None else 1 + chance.randrange(3),
            engine=engine,
            distribution=chance.choice((*DISTRIBUTIONS, "mixed") if heavy else DISTRIBUTIONS[:2]),
            bytes_per_ms=_RATES[: chance.choice((1, 3, 4))],
            drift_ppm=tuple(chance.choice(_DRIFTS_PPM) for _ in names),
            idle_s=7_200 if assumption.rests and not beyond else 0,
            bound_s=_bound_s(engine, beyond=beyond, is_planted=planted is not None),
            beyond=beyond,
            real_storage=real_storage,
            rules=rules,
        )
        faults = _faults(scenario, spare, chance)
        if beyond and engine == "pos":
            # Whoever has started since the fork does not know what its blocks weighed: some must go through.
            faults = [fault for fault in faults if fault.kind not in ("blackout", "crash")]
        if planted is not None or beyond:
            faults = [fault for fault in faults if fault.kind not in ("wipe", "leave", "late")]
            faults += _occasions(scenario, planted.occasion if planted is not None else "split", chance)
        if real_storage:
            faults += _storage_faults(scenario, faults, is_planted=planted is not None)
        scenario = replace(scenario, faults=tuple(sorted(faults, key=lambda fault: (fault.begin_us, fault.kind))))
        if engine == "simplex":
            scenario = replace(scenario, routing=_routing(validators, stream(seed, "routing")))
        if beyond and engine in ("pow", "pos"):
            scenario = replace(scenario, depth=_SHALLOW)
        if planted is None:
            is_public = not beyond and stream(seed, "profile", engine).randrange(4) == 0
            has_offers = not beyond and stream(seed, "offers", engine).randrange(3) == 0
            scenario = replace(scenario, offers=12) if has_offers else scenario
            if not beyond:
                scenario = replace(scenario, turn_us=stream(seed, "turns", engine).choice(_TURNS_US))
                scenario = replace(scenario, has_deadlines=Gate.DEADLINES.applies(scenario.rules_version))
            if business:
                # The clocks jump, so every offer would come too late.
                scenario = replace(scenario, business=True, offers=0, orders=16, bound_s=5 * scenario.bound_s)
            return replace(scenario, profile="public") if is_public else scenario
        return replace(
            scenario,
            quorum=2 * validators // 3 if planted.smaller_quorum else None,
            planted=planted.faults,
            sends_early=planted.sends_early,
        )


def _check_rules(rules: int | None, engine: str) -> None:
    # The reference ledger does not know how a withdrawal lowers the difficulty of pos.
    known = [each for each in RULES_VERSIONS if engine != "pos" or not Gate.LAST_STAKE_STAYS.applies(each)]
    if rules is not None and rules not in known:
        hint = f"Use one of {', '.join(map(str, known))}"
        raise InvalidInput(f"the simulator does not run {engine} under rules version {rules}", hint=hint, code="usage")


def _routing(validators: int, chance: random.Random) -> tuple[str, ...]:
    """Draw each node's vote routing, as a key of ``ROUTINGS``.

    In a fifth of the draws all nodes choose by themselves, while their spare cores come and go. Otherwise, with equal
    chances, all use ``collected``, all ``overlapping``, all ``all-to-all``, or each draws its own.
    """
    kinds = chance.choice((["collected"], ["overlapping"], ["all-to-all"], list(ROUTINGS)))
    drawn = tuple(chance.choice(kinds) for _ in range(validators))
    return drawn if chance.randrange(5) else ("by distance",) * validators


def _bound_s(engine: str, *, beyond: bool, is_planted: bool) -> int:
    """Return the time limit for recovery. It is short for runs beyond the engine's assumptions."""
    if beyond:
        return 15
    return 60 if engine == "simplex" or is_planted else 240


def predecessor_of(name: str) -> str:
    """Return the name of the machine that runs with a node's old key."""
    return f"{name}-old"


def twin_of(name: str) -> str:
    """Return the name of a node's twin: a second machine that runs with the same key."""
    return f"{name}-twin"


def _skew(assumption: Assumption, chance: random.Random) -> int:
    widest_ms = assumption.widest_clocks_ms(_INTERVAL_MS)
    return chance.choice([skew_ms for skew_ms in _SKEWS_MS if widest_ms is None or skew_ms < widest_ms])


def _byzantine_nodes(
    names: list[str], assumption: Assumption, plant: Plant | None, chance: random.Random, *, beyond: bool
) -> tuple[tuple[tuple[str, str], ...], int]:
    """Return the Byzantine nodes with their kinds, and how many more validators may be faulty."""
    faulty = assumption.adversaries(len(names))
    if beyond and assumption.partition_depths is not None:
        # Here it is the partition that is too long.
        return (), 0
    if beyond and assumption.engine != "simplex":
        return tuple((name, TWINS) for name in sorted(chance.sample(names, faulty + 1))), 0
    if beyond:
        bad = chance.sample(names, faulty + 1)
        return tuple((name, chance.choice(("equivocator", TWINS))) for name in sorted(bad)), 0
    bad = chance.sample(names, chance.randrange(faulty + 1) if chance.randrange(4) else faulty)
    if plant is not None and plant.byzantine_kind:
        bad = bad or chance.sample(names, 1)
        return tuple((name, plant.byzantine_kind) for name in sorted(bad)), 0
    kinds = byzantine_kinds_of(assumption.engine)
    return tuple((name, chance.choice(kinds)) for name in sorted(bad)), faulty - len(bad)


def _faults(scenario: Scenario, spare: int, chance: random.Random) -> list[Fault]:
    """Draw up to five faults of any kind and time, within the engine's assumptions."""
    assumption, duration_us, healed_us = scenario.assumption, scenario.duration_us, scenario.healed_us
    longest_ms = assumption.longest_partition_ms(scenario.interval_ms, scenario.depth)
    names = list(scenario.names)
    everybody = names + [f"client-{index}" for index in range(scenario.clients)]
    nodes = names[: scenario.validators]
    bad = {name for name, _ in scenario.byzantine_nodes}
    honest = [name for name in nodes if name not in bad]
    twins = [name for name, kind in scenario.byzantine_nodes if kind == TWINS]
    faults: list[Fault] = []
    count = chance.randrange(6) if chance.randrange(5) else 0
    for index in range(count + len(twins)):
        kind = chance.choice(FAULTS) if index < count else "partition"
        begin_us = chance.randrange(duration_us // 20, healed_us * 9 // 10)
        end_us = chance.randrange(begin_us + 1, healed_us)
        places: tuple[str, ...] = (chance.choice(honest),)
        amount = 0
        if kind in ("partition", "one-way", "flapping"):
            side = set(chance.sample(everybody, 1 + chance.randrange(max(1, len(everybody) // 2))))
            if index >= count:
                # Twins are at their worst when each has its own audience.
                side = (side | {twins[index - count]}) - {twin_of(twins[index - count])}
            places = tuple(sorted(side))
            if longest_ms is not None:
                end_us = min(end_us, begin_us + 1_000 * longest_ms)
        match kind:
            case "wipe" | "leave":
                # Whoever lost its votes may not vote again, whoever left does not: one faulty validator more.
                if not spare:
                    continue
                spare -= 1
            case "partition" | "one-way":
                amount = chance.randrange(2)
            case "flapping":
                amount = chance.choice((50_000, 200_000, 500_000))
            case "reset":
                if len(names) < 2:
                    continue
                places = tuple(chance.sample(names, 2))
            case "blackout":
                places = tuple(names)
                end_us = min(healed_us, begin_us + chance.randrange(400_000))
            case "crash":
                amount = chance.randrange(2)
            case "storm":
                amount = chance.choice((5_000, 20_000, 100_000))
            case "surge":
                amount = chance.choice((3, 10))
            case "duplicates":
                amount = chance.choice((10_000, 100_000, 300_000))
            case "slow":
                amount = chance.choice((10, 50, 250))
            case "slow disk":
                amount = chance.choice((10_000, 50_000, 200_000))
            case "late":
                begin_us = 0
            case _:
                pass
        faults.append(Fault(kind, begin_us, end_us, places, amount))
    return faults


def _storage_faults(scenario: Scenario, others: list[Fault], *, is_planted: bool) -> list[Fault]:
    if scenario.engine != "simplex" or scenario.beyond or is_planted:
        hint = "Use --engine simplex, without --plant and --beyond"
        raise InvalidInput("real storage does not run in this kind of simulation", hint=hint, code="usage")
    faulty = replace(scenario, faults=tuple(others)).faulty
    honest = [name for name in scenario.names[: scenario.validators] if name not in dict(scenario.byzantine_nodes)]
    spare = scenario.assumption.adversaries(scenario.validators) - len(faulty)
    drawn = draw_storage_faults(honest, spare, scenario.healed_us, stream(scenario.seed, "storage faults"))
    return [Fault(*values) for values in drawn]


def _occasions(scenario: Scenario, occasion: str, chance: random.Random) -> list[Fault]:
    """Return the faults that trigger an injected bug, or let an oversized adversary attack."""
    healed_us = scenario.healed_us
    if occasion == "split":
        bad = {name for name, _ in scenario.byzantine_nodes}
        honest = [name for name in scenario.names if name not in bad and not name.endswith("-twin")]
        side = set(chance.sample(honest, max(1, len(honest) // 2)))
        # On both sides there is work to do.
        side |= {f"client-{index}" for index in range(1, scenario.clients, 2)}
        side |= {twin_of(name) for name, kind in scenario.byzantine_nodes if kind == TWINS}
        longest_ms = scenario.assumption.longest_partition_ms(scenario.interval_ms, scenario.depth)
        if scenario.beyond:
            longest_ms = None
        begin_us = scenario.duration_us // 5
        end_us = healed_us if longest_ms is None else min(healed_us, begin_us + 1_000 * longest_ms)
        return [Fault("partition", begin_us, end_us, tuple(sorted(side)), 1)]
    if occasion == "blackout":
        times_us = (chance.randrange(scenario.duration_us // 20, healed_us * 9 // 10) for _ in range(8))
        return [Fault("blackout", time_us, time_us + 60_000, scenario.names) for time_us in times_us]
    return []
