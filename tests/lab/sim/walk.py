"""The market's random walk (``tests/market/walk``) as the business of a simulated network.

The walk draws each block from the newest final state, and a client submits it. A seed concentrates on a few features,
so that its short run reaches their later operations (swarm testing: Groce et al., 2012). Meanwhile the validators may
change, members may replace their node keys, and the rules may be upgraded. Transactions expire by height and by time.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import chain, islice
from typing import TextIO

from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.rules_in_force import activations
from p2pledger.engine.ledger.tables import Table
from p2pledger.lab.sim.checkers.books import identifier_of, unpack
from p2pledger.lab.sim.market import Market, Order
from p2pledger.lab.sim.random_streams import stream
from p2pledger.lab.sim.run import Outcome, Run, run_scenario
from p2pledger.lab.sim.scenario import Scenario, predecessor_of
from p2pledger.lab.sim.timekeeper import POLL_US, Business
from p2pledger.market.catalogue import FEATURES
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.features.governance.seats import voter_of
from p2pledger.market.features.validators.replaced_keys import replacement_of
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Member
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import Report, SetValidators, SignedTransaction
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.market.governance import ReplaceNodeKey
from p2pledger.primitives.names import account_of_key
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import DAY_MS, account
from tests.market.small_market import key
from tests.market.walk import cross_ledger, stage
from tests.market.walk.books.auditor import Auditor
from tests.market.walk.episodes import draw_episode
from tests.market.walk.room import KINDS, PEOPLE, Room, SeededDice
from tests.market.walk.sessions import draw_session
from tests.market.walk.walker import Signed, Walker, cached_rows
from tests.market.walk.ways import spots

REAL_STORAGE_EVERY = 5
_STEPS = 6
"""Blocks of the walk in one seed, beside those of an episode or a trading session."""
_MAX_PLAYED = 30
_OF_NETWORK = SetValidators, ActivateRules, Report, ReplaceNodeKey
"""The walk's draws of these would seat absent nodes, activate unknown rules, and forge an honest node's votes."""
_KINDS = [kind for kind in KINDS if kind not in _OF_NETWORK]
_BY_FEATURE = [kinds for feature in FEATURES if (kinds := [kind for kind in _KINDS if kind in feature.rules])]

Weights = dict[str, int]


def draw_scenario(seed: int) -> Scenario:
    """Return the network and the faults of a seed. A third of the seeds begin before the newest gates."""
    rules = max(gate.since for gate in Gate) - 1 if seed % 3 == 1 else NEWEST_RULES
    drawn = Scenario.draw(seed, business=False, real_storage=seed % REAL_STORAGE_EVERY == 0, rules=rules)
    drawn = drawn.with_fast_blocks()
    if seed % 4 >= 2:
        drawn = drawn.with_degradations()
    return replace(drawn, orders=0, offers=0, idle_s=300, bound_s=5 * drawn.bound_s, replaced=_draw_replaced(drawn))


def _loses_blocks(scenario: Scenario) -> bool:
    return any(fault.kind == "new chain" or fault.kind.startswith("damaged") for fault in scenario.faults)


def _draw_replaced(scenario: Scenario) -> tuple[str, ...]:
    """Return the nodes whose members replace their keys. Such a node is shut out at first, and so holds no copy."""
    chance = stream(scenario.seed, "replaced keys")
    if scenario.validators < 4 or _loses_blocks(scenario) or chance.randrange(2):
        return ()
    honest = [name for name in scenario.names[: scenario.validators] if name not in scenario.faulty]
    return tuple(chance.sample(honest, chance.choice((1, 1, 2))))


def run_walk(scenario: Scenario, transcript: TextIO | None = None) -> Outcome:
    """Run a scenario with the walk's business, and check it."""
    with cached_rows():
        return run_scenario(scenario, transcript, market=WalkMarket(scenario), business=Walk)


def _draw_weights(scenario: Scenario, names: Sequence[str], chance: random.Random) -> list[Weights]:
    """Return the validator sets in their order. In the last one every node has a seat, and so must catch up."""
    equal = dict.fromkeys(names, 1)
    if len(names) == 1 or chance.randrange(3):
        return [equal]

    def draw(options: Sequence[int]) -> Weights:
        while True:
            weights = {name: weight for name in names if (weight := chance.choice(options))}
            faulty, total = sum(weights.get(name, 0) for name in scenario.faulty), sum(weights.values())
            # A lost block needs another copy within reach: nobody is shut out, and each quorum has two honest nodes.
            has_copies = len(weights) == len(names) and 3 * (faulty + max(weights.values())) <= 2 * total
            # Clients and checkers do not use a node whose key is going to be replaced.
            is_observable = bool(weights.keys() - {*scenario.faulty, *scenario.replaced})
            if 3 * faulty < total and is_observable and (has_copies or not _loses_blocks(scenario)):
                return weights

    some, everybody = draw((0, 1, 1, 2)), draw((1, 1, 2, 3))
    return chance.choice(([some, everybody], [equal, some, everybody]))


class WalkMarket(Market):
    """The members of the walk, on the network of a scenario."""

    def __init__(self, scenario: Scenario) -> None:
        chance = stream(scenario.seed, "market")
        super().__init__(
            scenario.seed, scenario.validators, chance, profile=scenario.profile, floor_ms=scenario.floor_ms
        )
        self.brokers = list(PEOPLE)
        self.keys = {name: key(name) for name in PEOPLE}
        self.node_keys = {name: key(name) for name in (*self.node_names, *map(predecessor_of, scenario.replaced))}
        self.old_keys = {name: key(predecessor_of(name)).public_key for name in scenario.replaced}
        """The keys that have yet to be replaced."""
        owners = [
            Member(name, Policy.of(key(f"{name} member").public_key), ("investor",)) for name in scenario.replaced
        ]
        self.weights = _draw_weights(scenario, self.node_names, chance)
        walked = stage.genesis("simplex", chance.choice((0, 0, 1)))
        own = "replay_window", "due_per_block", "retention_days", "duplicate_window_days"
        parameters = replace(
            self.genesis.parameters,
            epoch_blocks=chance.choice((4, 6, 9)),
            **{name: getattr(walked.parameters, name) for name in own},
        )
        self.genesis = replace(
            walked,
            name=self.genesis.name,
            profile=scenario.profile,
            members=(*walked.members, *owners),
            validators=self.seats(self.weights[0]),
            parameters=parameters,
            rules=scenario.rules_version,
        ).check()

    def seats(self, weights: Weights) -> tuple[Validator, ...]:
        seats = (
            Validator(self.old_keys.get(name, key(name).public_key), weight, name) for name, weight in weights.items()
        )
        return tuple(sorted(seats, key=lambda seat: seat.key))

    def openings(self) -> list[Order]:
        return []


class _Stage(stage.Stage):
    """Only signs, and shows the network's state to the draws."""

    verifies_signatures = True

    @property
    def rules_version(self) -> int:
        return self.earlier_rules or NEWEST_RULES


class _Replay(stage.Stage):
    """Executes and checks blocks under the headers of the final chain."""

    final: Header

    def header(self, time_ms: int) -> Header:
        return self.final


class _Room(Room):
    def drawn(self, kind: type[Operation]) -> list[Operation]:
        if kind is ReplaceNodeKey:  # Its draw may be a proposal that seats an absent node.
            kind = self.pick(_KINDS)
        drawn = super().drawn(kind)
        return self.drawn(self.pick(_KINDS)) if any(isinstance(each, _OF_NETWORK) for each in drawn) else drawn


class _Walker(Walker):
    """Keeps each block for the network instead of executing it."""

    block: tuple[Sequence[Signed], int]

    def send(self, transactions: Sequence[Signed], time_ms: int) -> None:
        self.block = transactions, time_ms


class Walk(Business):
    """Founds the market, walks, and changes the network. Its blocks are spread over the time of the faults."""

    def __init__(self, run: Run) -> None:
        super().__init__(run.world)
        genesis, seed = run.genesis, run.scenario.seed
        self._run, self._market, self._chance = run, run.market, stream(seed, "walk")
        self._stage = _Stage(genesis, self.state, self.state, Chainspec.of(genesis))
        self._room = _Room(self._stage, SeededDice(self._chance))
        self._room.signs.update({account_of_key(pair.public_key): name for name, pair in run.market.node_keys.items()})
        self._room.signs.update({account(name): f"{name} member" for name in run.scenario.replaced})
        self.world.unseated.update(run.scenario.replaced)
        self._walker = _Walker(self._stage, self._room)
        self._weights = run.market.weights[1:]
        self._blocks, self._next_us, self._next_height = self._script(), 0, 0
        self._is_founded = self._lacks_links = False
        self._sent, self._repeats = [], stream(seed, "repeats")
        run.evidence.is_modelled = False
        for weights in run.market.weights:
            self.world.unseated.update(name for name in run.market.node_names if name not in weights)

    def ended(self, code: int) -> None:
        # A Byzantine validator may lose its seat before the vote for the links. Then its vote, or the last, is refused.
        if code in (Reason.NOT_A_VOTER, Reason.PROPOSAL_CLOSED):
            self._lacks_links = True
        elif code and not self._is_founded:
            sentence = f"the founding of the market was refused: {Reason(code).title}"
            self.world.evidence.breaches.append(("progress", "world", sentence))

    def step(self) -> None:
        self.follow()
        is_waiting = self.world.now_us < self._next_us or self.height < self._next_height
        if not is_waiting and not any(client.waiting for client in self._run.clients):
            self._look()
            self.is_done = next(self._blocks, True) is not None
            if self.is_done:
                return
            self._submit(*self._walker.block)
        self.world.after(POLL_US, self.step)

    def findings(self) -> list[str]:
        """Apply the walk's own checks to the final chain, in the order and at the times that the network chose."""
        evidence, genesis, spec = self.world.evidence, self.world.genesis, self._stage.spec
        first, limits = genesis_state(genesis), limits_of(genesis.parameters)
        audited = _Replay(genesis, first, first, spec, is_fast=True, auditor=Auditor(first))
        finals = {claim.height: claim.block for claim in reversed(evidence.finals)}
        try:
            for changes in evidence.changes:
                block = Block.decode(evidence.blocks[finals[changes.height]])
                batches = [core.scan_batch(evidence.batches[name], spec.network_id, limits) for name in block.digests]
                signed = [bytes(columns.transaction(at)) for columns in batches for at in range(columns.count)]
                audited.final, audited.earlier_rules = block.header, block.header.protocol_version
                audited.block(
                    [(x, SignedTransaction.decode(x).transaction.operations) for x in signed], changes.time_ms
                )
            audited.add_up()
        except AssertionError as error:
            return [f"at height {audited.final.height}: {error}"]
        return []

    @property
    def _epoch(self) -> int:
        return self._stage.spec.epoch_of(self.height + 1)

    @property
    def _has_work(self) -> bool:
        return (work_ms := next_work_ms(self.state)) is not None and work_ms <= self.now_ms

    def _look(self) -> None:
        shown = self._stage
        if shown.version is not self.state:
            shown.version, shown.height, shown.spots = self.state, self.height, spots(self.state)
        shown.now_ms = self.now_ms
        is_upgraded = activations(self.state).get(NEWEST_RULES, self._epoch + 1) <= self._epoch
        shown.earlier_rules = 0 if is_upgraded else shown.genesis.rules
        self._room.voters = [
            voter_of(shown.books, seat) for seat in shown.books.validators_in_force(self._epoch).members
        ]

    def _submit(self, transactions: Sequence[Signed], time_ms: int) -> None:
        self.move_clocks(time_ms - self.now_ms)
        if transactions:
            bodies = {signed: unpack(signed)[0] for signed, _ in transactions}
            orders = [Order(data, identifier_of(body), body[2], 3, "walk") for data, body in bodies.items()]
            self._run.submit(self._vary(orders) if self._is_founded else orders)
        elif self._has_work:
            self._next_height = self.height + 1

    def _vary(self, orders: list[Order]) -> list[Order]:
        """Give some orders a deadline, a few even before the upgrade, and repeat an order from an earlier block."""
        share = 0.5 if Gate.DEADLINES.applies(self._stage.rules_version) else 0.1
        orders = [self._run.deadlines.apply(order, self.now_ms, share) for order in orders]
        repeated = [self._repeats.choice(self._sent)] if self._sent else []
        self._sent += orders
        return list(dict.fromkeys([*orders, *repeated]))

    def _script(self) -> Iterator[None]:
        """Yield after each block that the walker has drawn."""
        walker, room, chance = self._walker, self._room, self._chance
        yield walker.send(self._founding(), 0)
        while not self.state.count(Table.LEDGER_LINKS):  # A Byzantine node may have been the first to report it.
            again, self._lacks_links = [self._linking()] if self._lacks_links else [], False
            yield walker.send(again, 0)
        self._is_founded = True
        chosen = chance.choices(_BY_FEATURE, [len(set(kinds)) for kinds in _BY_FEATURE], k=chance.choice((1, 2, 3)))
        kinds = [*chain(*chosen), *chance.sample(_KINDS, 2)]
        changes_from, played_at = chance.randrange(1, _STEPS // 2), chance.randrange(10 * _STEPS)
        is_over_days = room.one_in(5)  # Ballots and income need a record date to pass.
        for step in range(_STEPS):
            self._next_us = self.world.now_us + self._run.scenario.duration_us // _STEPS
            if step == played_at:
                blocks = walker.play(draw_episode(room)) if room.one_in(2) else walker.trade(draw_session(room))
                yield from islice((None for _ in blocks if walker.block[0] or self._skip()), _MAX_PLAYED)
            room.pick((*[walker.fill] * 8, lambda _: walker.operate_together(), lambda _: walker.be_careless()))(kinds)
            if step >= changes_from:
                walker.send([*self._changes(), *walker.block[0]], walker.block[1])
            if is_over_days and step % 2:
                walker.send(walker.block[0], walker.block[1] + DAY_MS)
            yield
        while self._weights or self._market.old_keys or self._stage.rules_version < NEWEST_RULES or self._has_work:
            # A network makes no blocks for an activation that waits.
            is_stuck = self._stage.rules_version < NEWEST_RULES
            yield walker.send(self._changes() or [room.transaction(walker.draw(kinds)) for _ in range(is_stuck)], 0)

    def _skip(self) -> bool:
        """Pass over most empty blocks of an episode: hourly blocks would take too long."""
        if self._room.one_in(12):
            return True
        self._stage.now_ms = self._walker.block[1]
        return False

    def _signed(self, operations: Sequence[Operation], *signers: str) -> Signed:
        return self._stage.signed(operations, signers, account(signers[0]), valid_for=90), tuple(operations)

    def _founding(self) -> list[Signed]:
        founding = []
        stage.found(self._stage, lambda *given: founding.append(self._signed(*given)), has_crowd=False)
        return [*founding, self._linking()]

    def _linking(self) -> Signed:
        links = cross_ledger.linking(self._room)
        return self._signed(links, "keeper", *self._room.signers(links))

    def _changes(self) -> list[Signed]:
        """Return the upgrade and the next change of validators, until they have been made. They may miss an epoch."""
        books, network_id, epoch = self._stage.books, self._stage.spec.network_id, self._epoch
        approvers, changes = self._market.node_keys.values(), []
        if self._stage.rules_version < NEWEST_RULES and not activations(self.state):
            changes.append(ActivateRules.with_approvals(network_id, NEWEST_RULES, epoch + 3, approvers))
        replacements = self._replacements() if ReplaceNodeKey.exists_in(self._stage.rules_version) else []
        if self._weights:
            convicted = {row_key[:32] for row_key, _ in rows(self.state, Table.EVIDENCE)}
            seats = tuple(seat for seat in self._market.seats(self._weights[0]) if seat.key not in convicted)
            if books.validators_in_force(epoch + 2).members != seats:
                changes.append(SetValidators.with_approvals(network_id, epoch + 2, seats, approvers))
            elif books.validators_in_force(epoch).members == seats:
                del self._weights[0]
        return [*(self._signed([change], "keeper") for change in changes), *replacements]

    def _replacements(self) -> list[Signed]:
        """Return the replacements that are still to be made. They race with each other, and with other changes."""
        books, old_keys, replacements = self._stage.books, self._market.old_keys, []
        planned = books.validators_in_force(self._epoch + 2)
        weights = {seat.name: seat.weight for seat in planned.members}
        for name, old_key in list(old_keys.items()):
            if replacement_of(books, old_key):
                del old_keys[name]
                self._weights = self._weights or [weights]  # The run lasts until the new key serves.
            elif not self._weights and planned.total_weight - weights[name] < planned.quorum:
                del old_keys[name]  # The seat is too heavy for the rule, so the validators change its key.
                self._weights = [weights]
            else:
                operation = ReplaceNodeKey.with_proof(self._stage.spec.network_id, account(name), old_key, key(name))
                replacements.append(self._signed([operation], "keeper", f"{name} member"))
        return replacements
