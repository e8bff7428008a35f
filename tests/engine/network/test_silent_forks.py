"""Under pos, a partition beyond the finality depth ends with a stop, or with a warning on every node."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from p2pledger.engine.ledger.elections.pos import stakes_of
from p2pledger.engine.network.events import VALIDATOR, Identity, SessionClosed, SessionOpened
from p2pledger.primitives.chain import genesis, transactions
from tests.engine.network.chain_networks import partition_network, row_of
from tests.engine.network.small_network import ACCOUNTS, NODE_KEYS, SmallNetwork, chain_genesis

pytestmark = pytest.mark.slow


def stake(network: SmallNetwork, number: int, amount: int) -> None:
    operation = transactions.Stake(ACCOUNTS["A"], amount, bytes([77 + number]) * 16, NODE_KEYS[number].public_key)
    network.submit(number, network.transaction(operation))


def stops(network: SmallNetwork, apart_ms: int = 300_000) -> set[int]:
    """Heal the partition after this time, and return the nodes that stop."""
    network.run(apart_ms)
    network.cut = set()
    network.run(200_000)
    return {number for number, _ in network.halted}


def reconnect(network: SmallNetwork) -> None:
    """End the partition as sockets do: with new sessions, on which both ends announce their heads."""
    network.cut = set()
    ends = [(0, 1), (1, 0), (0, 2), (2, 0)]
    for number, other in ends:
        network.step(number, SessionClosed(other))
    for number, other in ends:
        network.step(number, SessionOpened(other, Identity(NODE_KEYS[other].public_key, VALIDATOR, f"v{other}", 1)))


def warnings(network: SmallNetwork) -> Counter[int]:
    return Counter(number for number, log in network.logs if log.event == "rival_chain")


def test_one_large_stake_outweighs_a_capped_majority_and_does_not_stop_it() -> None:
    network = partition_network([[4000], [500] * 10], cap=4)
    assert stops(network, 800_000) == {0}


@pytest.mark.parametrize("large", [2000, 5700])
def test_one_large_stake_does_not_stop_a_majority_of_which_few_stakes_have_won_yet(large: int) -> None:
    network = partition_network([[large], [100] * 30, [100] * 30], cap=4)
    network.run(80_000)
    reconnect(network)
    assert stops(network, 0) <= {0}
    assert warnings(network)[1]


def test_a_restarted_minority_stops() -> None:
    network = partition_network([[1000]] * 3, cap=30)
    network.run(300_000)
    network.crash(0)
    network.restart(0)
    assert stops(network, 0) == {0}
    assert "their last common block is at height " in network.halted[0][1].sentence


@pytest.mark.parametrize(("amount", "stopped"), [(2000, {1, 2}), (500, set())], ids=["a minority is left", "a half"])
def test_the_lighter_side_has_withdrawn_stake(amount: int, stopped: set[int]) -> None:
    network = partition_network([[1000, 1000], [2000, 500], [500]], cap=30)
    for key, withdrawn in (NODE_KEYS[1], amount), (NODE_KEYS[2], 500):
        rows = stakes_of(network.peers[1].node.head.entry.outcome.version, key.public_key)
        row = next(name for name, row in rows if row.amount == withdrawn)
        network.submit(1, network.transaction(transactions.Unstake(ACCOUNTS["A"], row)))
    assert stops(network) == stopped
    assert stopped or sorted(warnings(network)) == [0, 1, 2]


@pytest.mark.parametrize(("before_healing_ms", "restarted"), [(10_000, ()), (60_000, ()), (60_000, (1, 2))])
@pytest.mark.full_size
def test_a_withdrawal_late_in_a_partition_does_not_stop_the_majority(before_healing_ms, restarted) -> None:
    network = partition_network([[2000], [1500], [1500]], cap=30)
    network.run(200_000)
    [(row, _)] = stakes_of(network.peers[1].node.head.entry.outcome.version, NODE_KEYS[2].public_key)
    network.submit(1, network.transaction(transactions.Unstake(ACCOUNTS["A"], row)))
    network.run(before_healing_ms)
    for number in restarted:
        network.crash(number)
        network.restart(number)
    reconnect(network)
    assert stops(network, 0) == {0}


def test_the_heavier_side_has_a_new_stake_and_some_stake_is_offline() -> None:
    network = partition_network([[1000]] * 5, cap=30, offline=(3, 4))
    stake(network, 1, 1000)
    assert stops(network)


def test_all_nodes_warn_if_a_minority_is_heavier_by_a_new_stake() -> None:
    network = partition_network([[1000]] * 3, cap=30)
    stake(network, 0, 3000)
    assert not stops(network)
    warned = warnings(network)
    assert sorted(warned) == [0, 1, 2]
    assert max(warned.values()) <= 4, "at most once a minute"


@pytest.mark.full_size
def test_a_third_does_not_stop_two_thirds_of_which_one_node_hears_no_blocks() -> None:
    """Node 0 (34 %) is cut off. Node 1 (15 %) sends but does not receive, and its heavy blocks replace node 2's."""
    owner, rows = ACCOUNTS["A"], [[3400], [1500], [25] * 204]
    stakes = tuple(
        genesis.Stake(owner, a, key.public_key) for key, own in zip(NODE_KEYS, rows, strict=False) for a in own
    )
    start = chain_genesis("pos", 3, slot_ms=1_000, coin_age_cap=2, finality_depth=30)
    network = SmallNetwork(replace(start, stakes=stakes))
    network.cut = {frozenset((0, 1)), frozenset((0, 2))}
    network.is_dropped = lambda number, session, payload: (number, session) == (2, 1)
    network.run(700_000)
    while network.peers[2].node.head.entry.block.header.proposer != NODE_KEYS[1].public_key:
        network.run(100)
    network.is_dropped = lambda number, session, payload: False
    reconnect(network)
    network.run(90_000)
    assert {number for number, _ in network.halted} <= {0}


def test_a_minority_stops_if_its_withdrawn_producer_last_won_after_the_restart() -> None:
    network = partition_network([[600, 400], [2000], [2000]], cap=30)
    network.run(100_000)
    network.crash(0)
    network.restart(0)
    row, restart_height = row_of(network, 0, 400), network.peers[0].node.head.entry.block.height
    network.run(100_000)
    state = network.peers[0].node.head.entry.outcome.version
    assert dict(stakes_of(state, NODE_KEYS[0].public_key))[row].since_height > restart_height
    network.submit(0, network.transaction(transactions.Unstake(ACCOUNTS["A"], row)))
    network.run(60_000)
    reconnect(network)
    assert stops(network, 0) == {0}


def test_a_stake_made_again_with_its_salt_does_not_stop_both_sides() -> None:
    """The majority would forget the larger amount in its restart, while the minority still counts it."""
    network = partition_network([[2000], [1500], [1]], cap=30, rules=5)
    apart, network.cut = network.cut, set()
    made = transactions.Stake(ACCOUNTS["A"], 1500, b"s" * 16, NODE_KEYS[2].public_key)
    network.submit(1, network.transaction(made))
    network.run(60_000)
    network.cut = apart
    network.run(150_000)
    network.submit(1, network.transaction(transactions.Unstake(ACCOUNTS["A"], made.id)))
    network.run(20_000)
    network.submit(1, network.transaction(replace(made, amount=100)))
    network.run(40_000)
    for number in (1, 2):
        network.crash(number)
        network.restart(number)
    reconnect(network)
    assert stops(network, 0) == {0}
