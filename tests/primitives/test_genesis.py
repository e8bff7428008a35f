"""The genesis: equal values name the same network, and contradictions are told before anybody starts a node."""

import hashlib
from dataclasses import replace

import msgpack
import pytest

from p2pledger.primitives.chain.genesis import (
    ENGINES,
    PROFILES,
    Genesis,
    Member,
    Money,
    Register,
    Stake,
    default_engine,
)
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.errors import BadConfiguration, PeerFault
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.names import account_of_key, genesis_account_id
from p2pledger.primitives.policies import Policy
from tests.primitives import samples
from tests.primitives.samples import KEYS

GENESIS = samples.genesis()
ALICE, KEY = GENESIS.members[0].account, KEYS[0].public_key
PUBLIC = replace(
    GENESIS,
    profile="public",
    engine="pos",
    parameters=replace(GENESIS.parameters, least_fee=2, block_reward=50),
    money=(Money(ALICE, 500), Money(account_of_key(KEY), 7)),
    stakes=(Stake(ALICE, 100, KEY), Stake(ALICE, 100, KEYS[6].public_key)),
).check()


def test_a_genesis_round_trips_with_the_same_hash() -> None:
    again = Genesis.decode(GENESIS.encode())
    assert again == GENESIS
    assert again.hash == GENESIS.hash == hashlib.sha256(b"p2pl.ge1" + GENESIS.encode()).digest()
    assert again.network_id == GENESIS.hash[:8]


def test_the_order_in_which_validators_were_written_does_not_matter() -> None:
    assert replace(GENESIS, validators=GENESIS.validators[::-1]).hash == GENESIS.hash


def test_every_genesis_field_changes_the_network_id() -> None:
    others = [
        replace(GENESIS, name="another"),
        replace(GENESIS, time_ms=1),
        replace(GENESIS, validators=GENESIS.validators[:3]),
        replace(GENESIS, members=GENESIS.members[:1]),
        replace(GENESIS, members=GENESIS.members[::-1]),
        replace(GENESIS, registers=()),
        replace(GENESIS, parameters=Parameters(replay_window=11)),
    ]
    assert len({genesis.hash for genesis in [GENESIS, *others]}) == len(others) + 1


def test_money_stakes_profile_and_engine_change_the_network_id_and_round_trip() -> None:
    assert Genesis.decode(PUBLIC.encode()) == PUBLIC
    assert PUBLIC.issued == 707
    others = [
        replace(PUBLIC, money=PUBLIC.money[:1]),
        replace(PUBLIC, money=PUBLIC.money[::-1]),
        replace(PUBLIC, stakes=PUBLIC.stakes[:1]),
        replace(PUBLIC, engine="dpos"),
        replace(GENESIS, profile="private"),
    ]
    assert len({genesis.check().hash for genesis in [GENESIS, PUBLIC, *others]}) == len(others) + 2


def test_every_profile_has_its_engine() -> None:
    assert {profile: default_engine(profile) for profile in PROFILES} == {
        "public": "pow",
        "private": "poa",
        "consortium": "simplex",
    }
    assert {default_engine(profile) for profile in PROFILES} < set(ENGINES)
    with pytest.raises(BadConfiguration):
        default_engine("bazaar")


def test_the_genesis_block_carries_its_hash_and_validators() -> None:
    header = GENESIS.block.header
    assert (header.parent, header.network_id, header.time_ms) == (GENESIS.hash, GENESIS.network_id, GENESIS.time_ms)
    assert header.validators_hash == GENESIS.validator_set.hash
    assert header.parent_state_root == ZERO_HASH
    assert GENESIS.members[0].account == genesis_account_id("csdc")


def test_a_noncanonical_genesis_is_refused() -> None:
    """Otherwise two files of one network would have two hashes."""
    first, second = (seat.key for seat in GENESIS.validator_set.members[:2])
    data = GENESIS.encode()
    at, then = data.index(first), data.index(second)
    swapped = bytearray(data)
    swapped[at : at + 32], swapped[then : then + 32] = second, first
    with pytest.raises(PeerFault):
        Genesis.decode(bytes(swapped))


CONTRADICTIONS = {
    "unknown profile": replace(GENESIS, profile="bazaar"),
    "unknown engine": replace(GENESIS, engine="dice"),
    "no validators": replace(GENESIS, validators=()),
    "a validator twice": replace(GENESIS, validators=(GENESIS.validators[0],) * 2),
    "a validator without weight": replace(GENESIS, validators=(Validator(KEYS[0].public_key, 0),)),
    "a member twice": replace(GENESIS, members=GENESIS.members + GENESIS.members),
    "an unknown role": replace(GENESIS, members=(Member("csdc", Policy.of(KEYS[0].public_key), ("king",)),)),
    "a register twice": replace(GENESIS, registers=GENESIS.registers * 2),
    "a register of nobody": replace(GENESIS, registers=(Register("CSDC", "nobody", "x"),)),
    "an impossible register code": replace(GENESIS, registers=(Register("csdc!", "csdc", "x"),)),
    "fees in a consortium": replace(GENESIS, parameters=replace(GENESIS.parameters, least_fee=1)),
    "rewards in private": replace(PUBLIC, profile="private", parameters=Parameters(block_reward=1)),
    "public without a fee": replace(PUBLIC, parameters=Parameters(block_reward=1)),
    "public without money": replace(PUBLIC, engine="pow", parameters=Parameters(least_fee=1), money=()),
    "pos without stakes": replace(PUBLIC, stakes=()),
    "dpos without stakes": replace(GENESIS, engine="dpos"),
    "money of nobody": replace(PUBLIC, money=(Money(genesis_account_id("nobody"), 1),)),
    "no money": replace(PUBLIC, money=(Money(ALICE, 0),)),
    "money to the same account twice": replace(PUBLIC, money=PUBLIC.money * 2),
    "too much money": replace(PUBLIC, money=(Money(ALICE, 2**64 - 100),)),
    "a stake of nobody": replace(PUBLIC, stakes=(Stake(genesis_account_id("nobody"), 1, KEY),)),
    "a stake behind no key": replace(PUBLIC, stakes=(Stake(ALICE, 1, b"short"),)),
    "limits that do not nest": replace(GENESIS, parameters=Parameters(max_transaction_bytes=2**20)),
}


@pytest.mark.parametrize("genesis", CONTRADICTIONS.values(), ids=CONTRADICTIONS)
def test_an_inconsistent_genesis_is_refused(genesis: Genesis) -> None:
    with pytest.raises(BadConfiguration):
        genesis.check()


def test_an_inconsistent_genesis_is_refused_when_decoded() -> None:
    for name in ("unknown profile", "an unknown role", "a register of nobody", "limits that do not nest"):
        with pytest.raises(BadConfiguration):
            Genesis.decode(CONTRADICTIONS[name].encode())


def test_a_genesis_names_the_rules_of_its_first_block() -> None:
    later = replace(GENESIS, rules=4).check()
    assert (GENESIS.rules, GENESIS.encode()[1], len(msgpack.unpackb(GENESIS.encode()))) == (1, 1, 11)
    assert (later.encode()[1], msgpack.unpackb(later.encode())[-1]) == (2, 4)
    assert Genesis.decode(later.encode()) == later
    assert later.hash != GENESIS.hash
    assert [one.block.header.protocol_version for one in (GENESIS, later)] == [1, 4]
    with pytest.raises(BadConfiguration, match="rules version 2"):
        replace(GENESIS, rules=2).check()


def test_names_of_more_than_64_bytes_need_rules_version_4() -> None:
    long = replace(GENESIS.members[0], name="中" * 66)
    members = (*GENESIS.members, long)
    assert Genesis.decode(replace(GENESIS, members=members, rules=4).check().encode()).members == members
    for genesis in (replace(GENESIS, members=members, rules=3), replace(GENESIS, rules=4, name="x" * 65)):
        with pytest.raises(BadConfiguration, match="has more than 64 bytes"):
            genesis.check()
