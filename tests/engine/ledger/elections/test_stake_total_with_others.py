"""The total stake under pos agrees with simulation, refused transactions and the largest amounts."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.elections import pos
from p2pledger.engine.ledger.elections.stake_total import check_total
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.genesis import Money, Stake
from tests.engine.ledger.elections.production import founded as founded_with
from tests.engine.ledger.elections.production import produce
from tests.engine.ledger.elections.staking import ALICE, PRODUCER, founded, predicted_and_executed, send, stake, total
from tests.engine.ledger.engines import Chain, network


def test_simulation_refuses_to_withdraw_the_last_stake_in_the_first_block_of_rules_5():
    chain, (last,) = founded(1_000, rules_version=4)
    send(chain)
    chain.rules_version = 5
    assert predicted_and_executed(chain, last) == ("stake_needed", "stake_needed")


def test_simulation_follows_a_falling_average():
    chain, (first, second, _) = founded(14_000, 1_010, 990)
    assert send(chain, first) == ["ok"]
    assert predicted_and_executed(chain, second) == ("ok", "ok")


def test_simulation_follows_a_rising_average():
    chain, _ = founded(100)
    large = stake(50_000)
    assert send(chain, stake(1_000, 1), large) == ["ok", "ok"]
    for _ in range(18):
        send(chain)
    assert predicted_and_executed(chain, tx.Unstake(ALICE, large.id)) == ("stake_needed", "stake_needed")


@pytest.mark.slow
def test_a_refused_transaction_changes_neither_total_nor_target():
    results = []
    for is_sent in (False, True):
        chain, (first, *_) = founded(*[1_000] * 50)
        for _ in range(60):
            send(chain)
        if is_sent:
            assert send(chain, [stake(500), first, first]) == ["unknown_stake"]
        else:
            send(chain)
        results.append((total(chain), pos.base_target(chain.version, chain.spec.parameters)))
    assert results[0] == results[1]


@pytest.mark.parametrize("window", [1, 45])
def test_the_largest_stakes_can_be_withdrawn_before_the_longest_outage(window):
    amount = 2**62 - 100
    start = network("pos", coin_age_cap=2**62, difficulty_window=window)
    genesis = replace(start, stakes=(Stake(ALICE, amount, PRODUCER),) * 4, money=(Money(ALICE, 399),))
    chain = Chain(genesis.check(), rules_version=5)
    for _ in range(10):
        send(chain)
    names = [name for name, _ in pos.stakes_of(chain.version, PRODUCER)]
    assert send(chain, *(tx.Unstake(ALICE, name) for name in names)) == ["ok"] * 3 + ["stake_needed"]
    assert total(chain).withdrawn_coin_age > 2**64
    chain.slot += 10**9
    send(chain)
    assert (total(chain).amount, total(chain).withdrawn, check_total(chain.version)) == (amount, b"", [])
    assert amount < (1 << 256) // pos.base_target(chain.version, chain.spec.parameters) <= 64 * amount


@pytest.mark.slow
def test_a_small_idle_stake_does_not_halve_the_difficulty():
    """Its key never produces, so its coin-age is no part of the difficulty. It is 3 % of all stake."""
    chain = founded_with([1_000] * 100, coin_age_cap=1_000)
    idle = stake(3_000, behind=bytes(32))
    produce(chain, idle)
    for _ in range(1_000):
        produce(chain)
    before = pos.base_target(chain.version, chain.spec.parameters)
    produce(chain, [tx.Unstake(ALICE, idle.id), stake(3_000, 1, bytes(32))])
    assert pos.base_target(chain.version, chain.spec.parameters) / before < 2
