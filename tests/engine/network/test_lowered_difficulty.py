"""Under pos, all nodes agree on a lowered difficulty, whether they ran, restarted or joined later."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.elections import pos
from p2pledger.engine.ledger.elections.stake_total import check_total, stake_total
from p2pledger.engine.network.events import RulesRead
from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.genesis import Stake
from p2pledger.primitives.chain.transactions import Unstake
from tests.engine.network.small_network import ACCOUNTS, NODE_KEYS, SmallNetwork, chain_genesis

OWNER, IDLE = ACCOUNTS["A"], bytes(32)


@pytest.mark.slow
@pytest.mark.parametrize("rules", [1, 4])
def test_nodes_agree_after_an_upgrade_a_withdrawal_and_an_outage(rules):
    stakes = [Stake(OWNER, 1_000, key.public_key) for key in NODE_KEYS[:3] for _ in range(20)]
    start = chain_genesis("pos", 3, slot_ms=1_000, epoch_blocks=6, difficulty_window=5)
    network = SmallNetwork(replace(start, stakes=(*stakes, Stake(OWNER, 20_000, IDLE)), rules=rules))
    node = network.peers[0].node
    activation = ActivateRules.with_approvals(network.genesis.network_id, 5, 3, NODE_KEYS[:3])
    if rules == 1:
        for number in range(3):
            network.step(number, RulesRead(activation))
    else:
        network.submit(0, network.transaction(activation))
    network.run(160_000)

    def difficulty():
        version = node.head.entry.outcome.version
        return (1 << 256) // pos.base_target(version, start.parameters)

    ((idle, _),) = pos.stakes_of(node.final_version, IDLE)
    network.submit(0, network.transaction(Unstake(OWNER, idle)))
    for _ in range(200):
        before = difficulty()
        network.run(500)
        if stake_total(Books(node.head.entry.outcome.version)).withdrawn:
            break
    assert difficulty() <= 64 * 60_000 < before

    for number in range(3):
        network.crash(number)
    network.run(3_600_000)
    for number in range(3):
        network.restart(number, empty=number == 2)
    height = network.peers[0].final_height
    network.run(60_000)
    assert not network.halted
    assert min(network.heights()) > height + 5
    assert len(network.roots()) == 1
    version = network.peers[2].node.final_version
    assert (stake_total(Books(version)).amount, check_total(version)) == (60_000, [])
