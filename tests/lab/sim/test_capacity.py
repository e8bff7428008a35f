"""Capacity in the simulator: real peers vote, measure, attest and decide.

Blocks are seconds apart here, so that hours pass quickly. The final chain is held against the capacity that its own
decisions allow, by its bytes.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from dataclasses import replace
from itertools import pairwise

import pytest

from p2pledger.engine.ledger.attestations import PERIOD_MS
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.network.events import Event
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.node import attester, intake, proposals
from p2pledger.engine.node.effects import Compute, Effect
from p2pledger.engine.node.node import Node
from p2pledger.lab.sim.checkers.agreement import check_agreement
from p2pledger.lab.sim.checkers.finality import check_finality
from p2pledger.lab.sim.clients import Client
from p2pledger.lab.sim.links import Weather
from p2pledger.lab.sim.machine import Machine
from p2pledger.lab.sim.market import CASH, Market, Order
from p2pledger.lab.sim.world import World
from p2pledger.market.overview.views import view
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.capacity import MAX_LATENCY_MS, AttestLatency, Capacity
from p2pledger.primitives.chain.transactions import Transaction, Transfer
from p2pledger.primitives.chain.versions import FIRST_RULES
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.changes import ActivateRules, Change, SetParameter
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.primitives.market.instructions import Settle
from p2pledger.primitives.market.trading import CancelTradingOrder
from p2pledger.primitives.names import account_of_key, genesis_account_id
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.schema.schemas import Operation

pytestmark = pytest.mark.slow

FIRST = 8_000
ELASTIC = {
    "elastic": 1,
    "block_work": 250_000,
    "due_per_block": 100,
    "elastic_min_bytes": 4_000,
    "elastic_max_bytes": 24_000,
    "elastic_step_bytes": 2_000,
    "latency_objective_ms": 1_000,
    "latency_band_ms": 250,
}
INTERVAL_S = 40


class SlowPeer(Peer):
    """Its processor takes ``slowness`` times as long, so that the size of a block shows in its latency."""

    slowness = 1

    def step(self, event: Event, now_ms: int, *, more: bool = False) -> list[Effect]:
        return [
            replace(effect, cost_us=(effect.cost_us - 100) * self.slowness) if is_execution(effect) else effect
            for effect in super().step(event, now_ms, more=more)
        ]


def is_execution(effect: Effect) -> bool:
    return isinstance(effect, Compute) and effect.run.__qualname__.startswith("Node._execute")


class Network:
    """Four validators, and a client whose orders have some 1,000 bytes."""

    def __init__(
        self,
        engine: str = "simplex",
        interval_s: int = INTERVAL_S,
        block_bytes: int = FIRST,
        *,
        rules: int = 4,
        epoch_blocks: int = 1_000,
    ) -> None:
        self.chance, self.interval_s = random.Random(1), interval_s
        self.market = market = Market(
            1, 4, self.chance, engine=engine, interval_ms=1_000 * interval_s, depth=8, rules=FIRST_RULES
        )
        parameters = replace(
            market.genesis.parameters,
            block_bytes=block_bytes,
            max_batch_bytes=block_bytes // 2,
            max_transaction_bytes=block_bytes // 4,
            block_interval_ms=1_000 * interval_s,
            view_timeout_ms=4_000 * interval_s,
            view_timeout_cap_ms=16_000 * interval_s,
            epoch_blocks=epoch_blocks,
        )
        market.genesis = genesis = replace(market.genesis, parameters=parameters, rules=rules)
        self.world = world = World(
            1,
            genesis,
            Weather(self.chance, {}),
            build=lambda name, keys, disk, recovery: SlowPeer(
                genesis, keys, name=name, archive=disk, recovery=recovery
            ),
        )
        self.machines = [Machine(world, name, keypair) for name, keypair in market.node_keys.items()]
        for machine in self.machines:
            world.add_machine(machine)
            machine.start()
        world.connect_all()
        self.client = Client(
            world, "client", market.keys["broker-0"], self.machines, self.chance, lambda *_: None, timeout_us=10**13
        )
        for order in market.openings():
            self.client.hand_in(order)
        self.drain()

    @property
    def node(self) -> Node:
        return self.machines[0].peer.node

    @property
    def capacity(self) -> Capacity:
        block = BlockContext(self.node.final_height, 0, Chainspec.of(self.world.genesis), 4)
        return unpack(Capacity, view(self.node.final_version, block, bytes(32), "capacity", ()))

    def wait(self, seconds: int) -> None:
        self.world.run_until(self.world.now_us + 1_000_000 * seconds)

    def until(self, holds: Callable[[], object]) -> None:
        for _ in range(200):
            if holds():
                return
            self.wait(self.interval_s)
        raise AssertionError(f"it never came: {self.world.evidence.breaches}, {self.client.outcomes}")

    def drain(self) -> None:
        self.until(lambda: not self.client.waiting)

    def send(self, payer: bytes, keypair: Keypair, *operations: Operation) -> None:
        body = Transaction(self.node.network_id, 5_000, self.chance.randbytes(16), payer, operations)
        self.client.hand_in(Order(body.sign([keypair]), body.id, body.valid_until, 2, "order"))

    def vote(self, changes: Mapping[str, int]) -> None:
        self.propose(*(SetParameter(*each) for each in changes.items()))
        self.until(lambda: changes.items() <= {(line.name, line.value) for line in self.capacity.parameters})

    def propose(self, *changes: Change) -> None:
        voters = [(account_of_key(each.keypair.public_key), each.keypair) for each in self.machines[:3]]
        option = Option("yes", tuple(each.encode() for each in changes))
        proposal = Propose(voters[0][0], self.chance.randbytes(16), "Capacity", (option,))
        self.send(*voters[0], proposal)
        for voter, keypair in voters:
            self.send(voter, keypair, CastVote(voter, proposal.id, (1,)))

    def trade(self, count: int, legs: int = 8) -> None:
        payment = Transfer(genesis_account_id("broker-0"), genesis_account_id("broker-1"), CASH, 1)
        for _ in range(count):
            self.send(payment.source, self.client.keypair, *[payment] * legs)

    def load(self, per_block: int, periods: int, *, order_ms: int = 0) -> list[int]:
        """Offers orders, each executed in 1 to 1.5 times ``order_ms``; what would only wait is left out. Returns the
        capacity after each period."""
        for machine in self.machines:
            machine.peer.slowness = order_ms * 1_000 // 8
        sizes = []
        for _ in range(periods):
            begun = self.capacity.period_height

            def offered(begun: int = begun) -> bool:
                if self.capacity.period_height != begun:
                    return True
                self.trade(min(per_block, 2 * per_block - len(self.client.waiting)))
                return False

            self.until(offered)
            sizes.append(self.capacity.block_bytes)
        return sizes

    def sizes(self) -> dict[int, int]:
        """Height -> bytes of the final block, in a world in which nothing has gone wrong."""
        evidence = self.world.evidence
        assert [*evidence.breaches, *check_agreement(evidence), *check_finality(evidence)] == []
        blocks = {claim.height: Block.decode(evidence.blocks[claim.block]) for claim in evidence.finals}
        return {at: sum(len(evidence.batches[digest]) for digest in block.digests) for at, block in blocks.items()}

    def recount(self) -> None:
        assert set(self.client.outcomes) == {"ok"}
        sizes = self.sizes()
        for newer, older in pairwise(self.capacity.decisions):
            between = [sizes[height] for height in range(older.height + 1, newer.height + 1)]
            assert max(between) <= older.after_bytes == newer.before_bytes
            assert sum(5 * size >= 4 * older.after_bytes for size in between) == newer.full_blocks
            assert len(between) == newer.blocks
            assert newer.time_ms - older.time_ms >= PERIOD_MS


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> Network:
    # Such slow blocks would have batches sent again.
    monkeypatch.setattr(intake, "_STALL_BACKOFF_MS", Backoff(10_000 * INTERVAL_S, 30_000))
    made = Network()
    made.vote(ELASTIC)
    return made


def test_an_idle_week_costs_nothing_and_changes_nothing(network: Network) -> None:
    assert network.load(16, 1) == [10_000]
    network.wait(400)
    world = network.world
    before = world.frames, world.timers, network.node.final_height
    network.wait(7 * 86_400)
    assert (world.frames, world.timers, network.node.final_height) == before
    assert network.load(1, 2) == [10_000] * 2
    network.recount()


def test_capacity_follows_a_step_in_load_and_stays_there(network: Network) -> None:
    assert network.load(2, 1) == [8_000]
    assert network.load(9, 4) == [10_000, 12_000, 12_000, 12_000]
    assert network.load(2, 1) == [12_000]
    network.recount()


@pytest.mark.parametrize("lie_ms", [1, MAX_LATENCY_MS])
def test_under_overload_latency_sets_the_capacity_whatever_a_liar_says(
    network: Network, lie_ms: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    liar = network.machines[3].keypair.public_key
    monkeypatch.setattr(
        attester, "AttestLatency", lambda key, period, ms: AttestLatency(key, period, lie_ms if key == liar else ms)
    )
    assert network.load(12, 3, order_ms=70) == [10_000] * 3
    assert network.load(12, 3, order_ms=110) == [7_500] * 3
    network.drain()
    network.wait(100)
    assert network.capacity.attestations[3].latency_ms == lie_ms
    network.recount()


def test_more_than_f_missing_attestations_mean_hold(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    mute = [machine.keypair.public_key for machine in network.machines[2:]]
    monkeypatch.setattr(
        attester, "AttestLatency", lambda key, period, ms: AttestLatency(key, 0 if key in mute else period, ms)
    )
    assert network.load(12, 1) == [8_000]
    assert network.capacity.decisions[0].why == "too few validators attested"
    mute.pop()
    assert network.load(12, 1) == [10_000]
    network.vote({"elastic": 0})
    assert (network.capacity.period_height, network.capacity.block_bytes) == (0, 10_000)


@pytest.mark.parametrize("engine", ["simplex", "poa", "dpos", "pos", "pow"])
def test_every_engine_obeys_a_vote_also_after_a_restart_and_its_validators_attest(engine: str) -> None:
    network = Network(engine, 1)
    network.trade(20)
    network.drain()
    assert FIRST // 2 < max(network.sizes().values()) <= FIRST
    network.vote(ELASTIC | {"block_bytes": 24_000})
    network.machines[1].crash()
    network.machines[1].start()
    network.wait(5)
    network.trade(50)
    network.drain()
    assert 2 * FIRST < max(network.sizes().values()) <= 24_000
    network.until(lambda: all(line.latency_ms for line in network.capacity.attestations))


def test_a_vote_changes_the_pace_of_simplex() -> None:
    network = Network()
    network.vote({"block_interval_ms": 10, "view_timeout_ms": 500})
    network.machines[3].leave()
    network.trade(50)
    network.wait(3)
    assert not network.client.waiting


def test_work_bounds_blocks_even_where_leaders_ignore_it(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network(interval_s=1, block_bytes=1_000_000)
    network.vote({"block_work": 450_000})
    fitting, greedy = proposals.Proposals.build, network.machines[1].keypair.public_key
    overfull = []

    def build(self: proposals.Proposals, *arguments: object, **named: object) -> Block | None:
        block = fitting(self, *arguments, **named)
        if block is not None and block.header.proposer == greedy:
            with monkeypatch.context() as patch:
                limits = replace(proposals.block_limits(network.node.final_version), work=0)
                patch.setattr(proposals, "block_limits", lambda state: limits)
                block = fitting(self, *arguments, **named)
            overfull.append(len(block.digests) > 6)
        return block

    monkeypatch.setattr(proposals.Proposals, "build", build)
    network.trade(36, legs=100)
    network.drain()
    assert any(overfull)
    assert max(network.sizes().values()) // 8_900 == 6, "six orders of 100 transfers fit"
    assert set(network.client.outcomes) == {"ok"}


@pytest.mark.parametrize("engine", ["simplex", "poa"])
def test_batches_of_version_5_are_in_flight_when_a_vote_changes_the_charges(engine: str) -> None:
    """The cancellations get cheaper. The settlements beside a transfer come to cost more than a block."""
    network, broker = Network(engine, 1, rules=5, epoch_blocks=8), genesis_account_id("broker-0")
    network.vote({"block_work": 250_000, "due_per_block": 100})
    payment = Transfer(broker, genesis_account_id("broker-1"), CASH, 1)
    network.propose(ActivateRules(6))
    rounds = 0

    def has_activated() -> bool:
        nonlocal rounds
        if len(network.client.waiting) < 24:
            rounds += 1
            network.send(broker, network.client.keypair, payment, *[Settle(bytes(32), broker)] * 22)
            network.send(broker, network.client.keypair, *[CancelTradingOrder(broker, bytes(32))] * 20)
            return has_activated()
        return network.node.next_rules_version == 6

    network.until(has_activated)
    network.drain()
    network.sizes()
    outcomes = network.client.outcomes
    assert outcomes.keys() == {"ok", "unknown_trading_order", "unknown_instruction", "block_full", "too_large"}
    assert outcomes["unknown_trading_order"] == rounds
    assert outcomes["unknown_instruction"] + outcomes["block_full"] + outcomes["too_large"] == rounds
