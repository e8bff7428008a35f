"""Under pos, permitted withdrawals slow blocks by a small factor. A stake wins by its coin-age, not by its amount."""

from dataclasses import replace

import pytest

from p2pledger.ledger.elections import pos
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.genesis import Stake
from tests.ledger.elections.test_stake_total import ALICE, PRODUCER, stake
from tests.ledger.engines import Chain, network

MAX_SLOWDOWN = 32
"""Twice the factor that the rule aims at."""


def founded(amounts, **parameters):
    stakes = tuple(Stake(ALICE, amount, PRODUCER) for amount in amounts)
    return Chain(replace(network("pos", **parameters), stakes=stakes), rules_version=5)


def coin_ages(chain):
    cap = chain.spec.parameters.coin_age_cap
    return {name: pos.coin_age(row, chain.height + 1, cap) for name, row in pos.stakes_of(chain.version, PRODUCER)}


def expected_slots(chain):
    target = pos.base_target(chain.version, chain.spec.parameters)
    return max(1, (1 << 256) // (target * sum(coin_ages(chain).values())))


def produce(chain, *operations):
    """Add a block after its expected time, with the stake of the greatest coin-age."""
    ages = coin_ages(chain)
    header = chain.header(chain.slot + expected_slots(chain), PRODUCER, proof=max(ages, key=ages.get))
    chain.block(*(chain.signed(one, "alice") for one in operations), at=header)


def withdrawals(chain):
    return [tx.Unstake(ALICE, name) for name in coin_ages(chain)]


@pytest.mark.parametrize(("count", "cap", "divisor"), [(16, 16, 10), (100, 1_000, 16), (100, 1_000, 1)])
def test_a_new_stake_in_place_of_rested_ones_keeps_blocks_coming(count, cap, divisor):
    chain = founded([64_000 // count] * count, coin_age_cap=cap)
    for _ in range(200):
        produce(chain)
    assert expected_slots(chain) <= 2 * pos.SLOTS_PER_BLOCK
    produce(chain, stake(64_000 // divisor), *withdrawals(chain))
    assert expected_slots(chain) <= MAX_SLOWDOWN * pos.SLOTS_PER_BLOCK


def test_withdrawals_do_not_outrun_the_difficulty_with_a_window_of_one_block():
    chain = founded([15 * 16**power for power in range(8)] + [1], difficulty_window=1)
    for _ in range(8):
        rows = dict(pos.stakes_of(chain.version, PRODUCER))
        produce(chain, tx.Unstake(ALICE, max(rows, key=lambda name: rows[name].amount)))
    assert expected_slots(chain) <= MAX_SLOWDOWN * pos.SLOTS_PER_BLOCK
