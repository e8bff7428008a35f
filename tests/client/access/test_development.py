"""What networks of each engine and profile are made with: nobody is left without what the engine needs."""

import pytest

from p2pledger.client.access.consortium import Consortium
from p2pledger.client.access.development import (
    block_ms,
    development_parameters,
    measure_difficulty,
    resolve_profile_and_engine,
    weight_for_finality,
)
from p2pledger.primitives.chain.genesis import ENGINES, PROFILES, Genesis
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import account_of_key, genesis_account_id


@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.parametrize("engine", ENGINES)
def test_every_pair_of_engine_and_profile_makes_a_network(engine: str, profile: str) -> None:
    consortium = Consortium.make(4, seed=7, engine=engine, profile=profile)
    genesis = consortium.genesis
    assert (genesis.engine, genesis.profile) == (engine, profile)
    assert Genesis.decode(genesis.encode()).hash == genesis.hash
    assert Consortium.make(4, seed=7, engine=engine, profile=profile).genesis.hash == genesis.hash
    money = {entry.account for entry in genesis.money}
    members = {member.account for member in genesis.members}
    if profile == "public":
        assert genesis.parameters.least_fee == 1
        assert members | {account_of_key(seat.key) for seat in genesis.validators} == money
    else:
        assert genesis.parameters.least_fee == genesis.parameters.block_reward == 0
        assert money == (members if engine in ("pos", "dpos") else set())
    staked = {stake.key for stake in genesis.stakes}
    assert staked == ({seat.key for seat in genesis.validators} if engine in ("pos", "dpos") else set())


def test_under_dpos_members_delegate_in_turn() -> None:
    consortium = Consortium.make(4, seed=7, engine="dpos")
    validators = set(consortium.validators)
    voters = {stake.account for stake in consortium.genesis.stakes}
    assert voters == {genesis_account_id(name) for name in consortium.member_keys}
    by_delegate = [
        stake.key for stake in consortium.genesis.stakes if stake.account not in map(genesis_account_id, validators)
    ]
    assert max(map(by_delegate.count, by_delegate)) - min(map(by_delegate.count, by_delegate)) <= 1


def test_the_default_network_has_the_default_parameters_and_a_quick_pace() -> None:
    genesis = Consortium.make(4, seed=7).genesis
    assert (genesis.profile, genesis.engine) == ("consortium", "simplex")
    assert genesis.parameters == Parameters(block_interval_ms=1)
    assert genesis.money == genesis.stakes == ()


def test_a_profile_has_its_engine() -> None:
    assert resolve_profile_and_engine("", "") == ("consortium", "simplex")
    assert resolve_profile_and_engine("private", "") == ("private", "poa")
    assert resolve_profile_and_engine("public", "") == ("public", "pow")
    assert resolve_profile_and_engine("", "dpos") == ("consortium", "dpos")
    with pytest.raises(InvalidInput, match="profile 'club'"):
        resolve_profile_and_engine("club", "")
    with pytest.raises(InvalidInput, match="engine 'raft'"):
        resolve_profile_and_engine("", "raft")


def test_required_weight_for_each_engine() -> None:
    needed = {engine: weight_for_finality(Consortium.make(4, seed=7, engine=engine).genesis) for engine in ENGINES}
    assert needed == {"simplex": 3, "pow": 1, "pos": 1, "dpos": 3, "poa": 3}


def test_block_interval() -> None:
    assert block_ms("pow", development_parameters("public", "pow", 4)) == 500
    assert block_ms("pos", development_parameters("public", "pos", 4)) == 400
    assert development_parameters("public", "pos", 4).coin_age_cap == 16


def test_difficulty_is_calibrated_to_this_machine() -> None:
    assert measure_difficulty(10) > 0
