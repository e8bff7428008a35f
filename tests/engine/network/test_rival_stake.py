"""Under pos, a minority cannot stop a node with made-up headers, and a majority's heavier chain does."""

from __future__ import annotations

from dataclasses import replace

import pytest

from p2pledger.engine.consensus.producer import Producer
from p2pledger.engine.ledger.elections.pos import stakes_of
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Money
from p2pledger.primitives.chain.genesis import Stake as GenesisStake
from p2pledger.primitives.chain.messages import BlockMessage
from p2pledger.primitives.chain.transactions import Stake, Unstake
from tests.engine.network.small_network import ACCOUNTS, NODE_KEYS, SmallNetwork, chain_genesis

pytestmark = pytest.mark.slow


def send_made_up_rival(network: SmallNetwork, fork: int) -> None:
    """Node 1 sends node 0 a header for each slot since the fork. Only every twentieth names a real stake."""
    key = NODE_KEYS[1]
    chain = [Block.decode(network.disks[0].final_block(height)) for height in range(1, fork + 1)]
    sample = next(block.header for block in chain if block.header.proposer == key.public_key)
    parent = chain[-1].header
    for slot in range(parent.view + 1, network.peers[0].node.head.entry.block.header.view + 1):
        place = {"height": parent.height + 1, "view": slot, "time_ms": network.genesis.time_ms + slot * 1_000 + 1}
        parent = replace(sample, parent=parent.id, proof=bytes(32) if slot % 20 else sample.proof, **place)
        network.receive(0, 1, BlockMessage(Block(parent, ()).sealed(key).encode()).encode())
    network.run(40_000)


@pytest.mark.parametrize("validators", [3, 4])
def test_headers_without_stake_do_not_age_the_stake_of_a_minority(validators: int) -> None:
    network = SmallNetwork(chain_genesis("pos", validators, slot_ms=1_000))
    network.run(100_000)
    fork = network.peers[0].final_height
    network.down.add(1)
    network.run(240_000)
    send_made_up_rival(network, fork)
    assert any(log.event == "rival_chain" for _, log in network.logs)
    assert not network.halted


def test_a_withdrawal_does_not_let_a_minority_stop_a_node() -> None:
    """Stakes of 3,000 made the chain, and half is withdrawn. The forger holds 2,400, and 5,000 are offline."""
    rows = ((0, 1_500), (0, 1_500), (1, 2_400), (2, 5_000))
    stakes = tuple(GenesisStake(ACCOUNTS["A"], amount, NODE_KEYS[number].public_key) for number, amount in rows)
    network = SmallNetwork(replace(chain_genesis("pos", 3, slot_ms=1_000, coin_age_cap=30), stakes=stakes))
    network.crash(2)
    network.run(100_000)
    network.down.add(1)
    fork = network.peers[0].node.head.entry.block.height
    network.run(240_000)
    row, _ = stakes_of(network.peers[0].node.head.entry.outcome.version, NODE_KEYS[0].public_key)[0]
    network.submit(0, network.transaction(Unstake(ACCOUNTS["A"], row)))
    network.run(60_000)
    assert list(network.settled().values()) == [bytes(4)]
    send_made_up_rival(network, fork)
    assert not network.halted
    assert any(log.event == "rival_chain" for _, log in network.logs)


@pytest.mark.parametrize("minority", [(0,), (0, 1)])
def test_the_lighter_side_of_a_long_partition_stops(minority: tuple[int, ...]) -> None:
    """The difficulty falls on both sides, so the target at the fork says little about the rival's lots."""
    network = SmallNetwork(chain_genesis("pos", 5, slot_ms=1_000))
    network.run(100_000)
    network.cut = {frozenset((one, other)) for one in minority for other in range(5) if other not in minority}
    network.run(400_000)
    network.cut = set()
    network.run(90_000)
    assert {(number, halt.code) for number, halt in network.halted} == {(n, "finality_violated") for n in minority}


def test_the_lighter_side_stops_although_the_rival_uses_a_new_stake() -> None:
    genesis = replace(chain_genesis("pos", 5, slot_ms=1_000), money=(Money(ACCOUNTS["A"], 1000),))
    network = SmallNetwork(genesis)
    network.run(60_000)
    network.cut = {frozenset((a, b)) for a in (0, 1) for b in (2, 3, 4)}
    network.submit(2, network.transaction(Stake(ACCOUNTS["A"], 300, bytes(16), NODE_KEYS[2].public_key)))
    network.run(400_000)
    network.cut = set()
    network.run(120_000)
    assert list(network.settled().values()) == [bytes(4)]
    assert {n for n, _ in network.halted} == {0, 1}


@pytest.mark.full_size
def test_a_minority_that_hoards_coin_age_does_not_stop_the_majority(monkeypatch: pytest.MonkeyPatch) -> None:
    network = SmallNetwork(chain_genesis("pos", 5, slot_ms=1_000))
    network.run(40_000)
    look, resting = Producer.poll, NODE_KEYS[4].public_key
    with monkeypatch.context() as patch:  # Node 4 follows, and its stake rests.
        patch.setattr(
            Producer, "poll", lambda own, *rest: None if own.keypair.public_key == resting else look(own, *rest)
        )
        network.run(400_000)
    for cut, duration_ms in ({frozenset((4, other)) for other in range(4)}, 40_000), (set(), 600_000):
        network.cut = cut
        network.crash(4)
        network.restart(4)
        network.run(duration_ms)
        assert all(number == 4 for number, _ in network.halted)
    assert network.disks[4].finals != {height: network.disks[0].finals[height] for height in network.disks[4].finals}


def test_one_chain_is_left_after_a_three_way_split_with_a_low_cap() -> None:
    network = SmallNetwork(chain_genesis("pos", 3, slot_ms=1_000, coin_age_cap=3))
    network.run(60_000)
    network.cut = {frozenset(pair) for pair in ((0, 1), (0, 2), (1, 2))}
    network.run(300_000)
    network.cut = set()
    network.run(200_000)
    assert [halt.code for _, halt in network.halted] == ["finality_violated"] * 2
