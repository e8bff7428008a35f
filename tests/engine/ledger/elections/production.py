"""Produces proof-of-stake blocks, and predicts how long each takes."""

from dataclasses import replace

from p2pledger.engine.ledger.elections import pos
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.genesis import Stake
from tests.engine.ledger.elections.staking import ALICE, PRODUCER
from tests.engine.ledger.engines import Chain, network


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
