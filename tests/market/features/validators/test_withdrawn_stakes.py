"""Under pos, the identifier of a withdrawn stake keeps its amount while a fork could be noticed."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.validators.staking import WithdrawnStake
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain import transactions as tx
from tests.engine.ledger.engines import PRODUCERS, Chain, network
from tests.market.small_market import account, key

ALICE = account("alice")
STAKE = tx.Stake(ALICE, 500, b"s" * 16, key(PRODUCERS[0]).public_key)
UNSTAKE, SMALLER = tx.Unstake(ALICE, STAKE.id), replace(STAKE, amount=100)
KEPT_BLOCKS = 8_192 + 30


def send(chain, *operations):
    return chain.titles(*(chain.signed(each, "alice") for each in operations))


def withdrawn(engine="pos", rules_version=5):
    chain = Chain(network(engine), rules_version=rules_version)
    assert send(chain, STAKE, UNSTAKE) == ["ok", "ok"]
    return chain


def skip(chain, blocks):
    """Make a block this much higher, after the time that the whole restriction usually takes."""
    chain.height += blocks - 1
    chain.block(at=chain.header(chain.slot + 4 * KEPT_BLOCKS))


def test_it_comes_back_only_with_its_amount_or_another_salt():
    chain = withdrawn()
    assert send(chain, SMALLER, replace(STAKE, amount=501)) == ["stake_exists"] * 2
    assert send(chain, replace(SMALLER, salt=b"t" * 16), replace(STAKE, key=bytes(32))) == ["ok", "ok"]
    assert send(chain, [UNSTAKE, SMALLER]) == ["stake_exists"]
    assert Books(chain.version).stake(STAKE.id).amount == 500


@pytest.mark.parametrize(("engine", "rules_version"), [("pos", 4), ("dpos", 5)])
def test_earlier_rules_and_delegates_allow_any_amount(engine, rules_version):
    assert send(withdrawn(engine, rules_version), SMALLER) == ["ok"]


@pytest.mark.parametrize("is_repeated", [False, True])
def test_the_restriction_is_counted_in_blocks_from_the_last_withdrawal_and_leaves_nothing(is_repeated):
    chain = withdrawn()
    if is_repeated:
        skip(chain, 5_000)
        assert send(chain, STAKE, UNSTAKE) == ["ok", "ok"]
    skip(chain, KEPT_BLOCKS - 2)
    assert send(chain, SMALLER) == ["stake_exists"]
    skip(chain, 1)
    assert not any(Books(chain.version).rows(WithdrawnStake))
    assert next_due_ms(chain.version) is None
    assert send(chain, SMALLER) == ["ok"]
