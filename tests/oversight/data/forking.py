"""The seeded walk over the market's operations, on a network that forks.

Four real peers run proof of authority. Again and again one is cut off: it makes blocks of its own from what it is sent,
and gives them up when it meets the others again. That one writes a real store, which an index follows meanwhile.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from p2pledger import core
from p2pledger.engine.directory.config import INDEX_FOLDER, ServerConfig, write_node_directory
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.store import Store
from p2pledger.market.index.follower import Follower
from p2pledger.market.index.store import Index
from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.transactions import Report, SetValidators
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.schema.schemas import Operation
from tests.engine.network.small_network import NODE_KEYS, SmallNetwork, genesis_of
from tests.market.trading import dvp, instruct
from tests.market.walk import stage as stages
from tests.market.walk.room import KINDS, Room, SeededDice
from tests.market.walk.ways import spots

SLOT_MS = 1_000
WATCHED = 0
APART = {frozenset((WATCHED, other)) for other in (1, 2, 3)}
OF_THE_MARKET = tuple(kind for kind in KINDS if kind not in (ActivateRules, Report, SetValidators))


@dataclass
class Walked:
    config: ServerConfig
    genesis: Genesis
    states: dict[bytes, core.Version] = field(default_factory=dict)
    """By block, the state after it as a node had it; also of blocks that lost."""
    forks: dict[bytes, int] = field(default_factory=dict)
    """By the head that the watched node gave up, how many transactions fell out with it."""


class Watched(SmallNetwork):
    walked: Walked | None = None

    def step(self, number: int, event: object) -> None:
        super().step(number, event)
        if self.walked is not None:
            node = self.peers[number].node
            head = node.head.entry
            self.walked.states[head.block.id] = head.outcome.version
            if number == WATCHED:
                self.walked.forks.update({fork.old: len(fork.reverted) for fork in node.head.forks})


class NetworkStage(stages.Stage):
    """What the walk draws its operations for: the head of one peer."""

    network: Watched
    rules_version = NEWEST_RULES
    verifies_signatures = True

    def look_at(self, number: int) -> None:
        head = self.network.peers[number].node.head.entry
        self.version, self.height, self.now_ms = head.outcome.version, head.block.height, self.network.now_ms
        self.spots = spots(self.version)

    def block(self, transactions: Sequence[tuple[bytes, Sequence[Operation]]], time_ms: int) -> Outcome:
        """For the founding of the market."""
        node = self.network.peers[WATCHED].node
        self.network.submit(WATCHED, *(signed for signed, _ in transactions))
        for _ in range(100):
            self.network.run(SLOT_MS // 4)
            if node.head.entry.block.height > self.height and len(node.head.entry.outcome):
                self.look_at(WATCHED)
                return node.head.entry.outcome
        raise AssertionError("it was not ordered")


def founded(directory: Path) -> tuple[NetworkStage, Walked]:
    plain = stages.genesis("simplex")
    parameters = replace(plain.parameters, slot_ms=SLOT_MS)
    genesis = replace(
        plain, engine="poa", validators=genesis_of().validators, parameters=parameters, rules=NEWEST_RULES
    )
    network = Watched(genesis.check(), now_ms=genesis.time_ms + 1)
    first = network.peers[WATCHED].node.final_outcome.version
    network.walked = walked = Walked(ServerConfig(directory, "v0", index=True), genesis, {genesis.block.id: first})
    write_node_directory(walked.config, genesis, NODE_KEYS[WATCHED], never_voted=True)
    stage = NetworkStage(genesis, first, first, Chainspec.of(genesis))
    stage.network = network
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(stages.Stage, "of", lambda *_: stage)
        stages.founded.__wrapped__("poa")
    return stage, walked


def walk(directory: Path, seed: int, transactions: int) -> Walked:
    """Goes on until so many transactions are final."""
    stage, walked = founded(directory)
    network, dice, network_id = stage.network, SeededDice.of(seed), walked.genesis.network_id
    room, key, disk = Room(stage, dice), NODE_KEYS[WATCHED].public_key, stage.network.disks[WATCHED]
    with (
        Store.open(directory, network_id=network_id, node_key=key, name="test", fresh=True) as store,
        closing(FinalBlockReader(directory, network_id, key)) as finals,
        closing(Index(directory / INDEX_FOLDER, network_id)) as index,
    ):
        follower = Follower(walked.config, walked.genesis, finals, index)

        def trade(slots: int, *at: int) -> None:
            for _ in range(slots):
                for number in at:
                    stage.look_at(number)
                    drawn = [room.drawn(room.pick(OF_THE_MARKET)) for _ in range(1 + dice.below(5))]
                    network.submit(number, *(room.transaction(each)[0] for each in drawn))
                network.run(SLOT_MS)
                store.commit(disk.records)
                disk.records.clear()
                follower.advance()

        # Few random instructions state a place of trade.
        side = instruct("alice", dvp(), "bob", trade_day=room.today, settle_day=room.today + 1, salted=room.salt())
        network.submit(WATCHED, room.transaction([replace(side, otc=True, own_reference="OTC")])[0])
        trade(4, WATCHED)
        for _ in range(transactions):
            network.cut = APART
            trade(4 + dice.below(4), WATCHED, 1)
            network.cut = set()
            trade(8 + dice.below(4), 1 + dice.below(3))
            assert not network.halted
            if sum(map(len, disk.outcomes.values())) // 4 >= transactions:
                return walked
            network.now_ms += room.pick((0, 1, 5, 24)) * 3_600_000  # Work falls due.
    raise AssertionError("the network has stalled")
