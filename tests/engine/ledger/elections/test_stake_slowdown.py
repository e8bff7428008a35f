"""Under pos, permitted withdrawals slow blocks by a small factor. A stake wins by its coin-age, not by its amount."""

import pytest

from p2pledger.engine.ledger.elections import pos
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.parameters import SLOTS_PER_BLOCK
from tests.engine.ledger.elections.production import coin_ages, expected_slots, founded, produce, withdrawals
from tests.engine.ledger.elections.staking import ALICE, PRODUCER, stake

MAX_SLOWDOWN = 32
"""Twice the factor that the rule aims at."""


@pytest.mark.slow
@pytest.mark.parametrize(("count", "cap", "divisor"), [(16, 16, 10), (100, 1_000, 16), (100, 1_000, 1)])
def test_replacing_aged_stakes_with_a_new_one_slows_blocks_by_a_bounded_factor(count, cap, divisor):
    chain = founded([64_000 // count] * count, coin_age_cap=cap)
    for _ in range(200):
        produce(chain)
    assert expected_slots(chain) <= 2 * SLOTS_PER_BLOCK
    produce(chain, stake(64_000 // divisor), *withdrawals(chain))
    assert expected_slots(chain) <= MAX_SLOWDOWN * SLOTS_PER_BLOCK


def test_withdrawals_do_not_outrun_the_difficulty_with_a_window_of_one_block():
    chain = founded([15 * 16**power for power in range(8)] + [1], difficulty_window=1)
    for _ in range(8):
        rows = dict(pos.stakes_of(chain.version, PRODUCER))
        produce(chain, tx.Unstake(ALICE, max(rows, key=lambda name: rows[name].amount)))
    assert expected_slots(chain) <= MAX_SLOWDOWN * SLOTS_PER_BLOCK


@pytest.mark.slow
def test_stakes_that_leave_one_by_one_as_they_win_keep_blocks_coming():
    """Such a stake withdraws no coin-age, so only the late blocks show the loss."""
    chain = founded([1_000] * 40, coin_age_cap=1_000)
    for _ in range(120):
        produce(chain)
    waits = []
    for _ in range(100):
        ages = coin_ages(chain)
        produce(chain, tx.Unstake(ALICE, max(ages, key=ages.get)))
        waits.append(expected_slots(chain))
    assert len(coin_ages(chain)) == 1
    assert sum(slots > MAX_SLOWDOWN * SLOTS_PER_BLOCK for slots in waits) <= 1  # After the last rested stake wins.


@pytest.mark.slow
@pytest.mark.parametrize(("rules_version", "leaving", "is_lowered"), [(4, 10, False), (5, 1, False), (5, 10, True)])
def test_a_late_block_lowers_the_difficulty_to_its_floor_only_while_stake_leaves(rules_version, leaving, is_lowered):
    chain = founded([1_000] * 100, coin_age_cap=1_000)
    chain.rules_version = rules_version
    for _ in range(200):
        produce(chain)
    produce(chain, *withdrawals(chain)[:leaving])
    chain.slot += 100_000
    produce(chain)
    ratio = (1 << 256) / pos.base_target(chain.version, chain.spec.parameters) / (1_000 * (100 - leaving))
    assert (ratio == pytest.approx(64, rel=0.001)) if is_lowered else (ratio > 96)


@pytest.mark.slow
def test_staking_and_withdrawing_in_one_block_keeps_the_difficulty():
    chains = [founded([1_000] * 50, coin_age_cap=1_000) for _ in range(2)]
    large = stake(50_000)
    for chain, operations in zip(chains, ([], [large, tx.Unstake(ALICE, large.id)] * 5), strict=True):
        for _ in range(150):
            produce(chain)
        produce(chain, *operations)
    assert len({pos.base_target(chain.version, chain.spec.parameters) for chain in chains}) == 1
