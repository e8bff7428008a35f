"""A withdrawal that the rules accept leaves a chain that still finalises."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.elections.pos import stakes_of
from p2pledger.primitives.chain import genesis
from p2pledger.primitives.chain import transactions as tx
from tests.engine.network.small_network import ACCOUNTS, NODE_KEYS, SmallNetwork, chain_genesis

OWNER, KEY = ACCOUNTS["A"], NODE_KEYS[0].public_key


@pytest.mark.slow
def test_the_chain_continues_after_staking_a_tenth_and_withdrawing():
    start = chain_genesis("pos", 1, slot_ms=1_000, coin_age_cap=30, finality_depth=30, difficulty_window=45)
    stakes, money = (genesis.Stake(OWNER, 250_000, KEY),), (genesis.Money(OWNER, 100_000),)
    network = SmallNetwork(replace(start, stakes=stakes, money=money, rules=5))
    node = network.peers[0].node
    network.run(200_000)
    ((large, _),) = stakes_of(node.final_version, KEY)
    network.submit(0, network.transaction(tx.Stake(OWNER, 25_000, b"n" * 16, KEY)))
    network.run(200_000)
    assert len(stakes_of(node.final_version, KEY)) == 2
    network.submit(0, network.transaction(tx.Unstake(OWNER, large)))
    network.run(1_500_000)  # Finality normally takes 120 s.
    assert [row.amount for _, row in stakes_of(node.final_version, KEY)] == [25_000]
