"""Defaults for a network on one machine: parameters, money and stakes for each engine and profile.

All intervals are short, so that a person can watch it: half a second between blocks where an engine waits between
blocks, and finality some blocks deep. A network over real distances would wait longer.

    engine     a block every       final
    simplex    1 ms or more        at once, by the certificate of a quorum
    poa, dpos  500 ms              when more than two thirds have built on it: after some two to four blocks
    pow        500 ms on average   12 blocks deep
    pos        400 ms on average   12 blocks deep; one slot of 100 ms in four is won

In a public network every operation costs 1, every account of the genesis has money to pay with, and a block earns its
producer a reward. Where stake decides, every validator stakes; under dpos the other members delegate to them in turn.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from math import ceil
from typing import Final

from p2pledger import core
from p2pledger.engine import system
from p2pledger.primitives.chain.genesis import ENGINES, PROFILES, Genesis, Money, Stake, default_engine
from p2pledger.primitives.chain.pace import NEW_NETWORK_INTERVAL_MS, SUSTAINED_INTERVAL_MS, max_blocks_within
from p2pledger.primitives.chain.parameters import SLOTS_PER_BLOCK, Parameters
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import account_of_key, genesis_account_id

STAKED_ENGINES: Final = ("pos", "dpos")
"""The engines in which stake decides who produces blocks."""
_BLOCK_MS: Final = 500
_POS_SLOT_MS: Final = 100
_BATCH_DELAY_MS: Final = 200
"""How long a batch stays open under engines with long block intervals, where fewer and larger batches suffice."""
_FINALITY_DEPTH: Final = 12
_DIFFICULTY_WINDOW: Final = 30
_INITIAL_DIFFICULTY: Final = 2**21
"""The difficulty of a seeded network, whose genesis must not depend on the machine: about 0.2 s of one core."""
_INITIAL_BALANCE: Final = 10**9
_VALIDATOR_STAKE: Final = 1_000_000
_POS_STAKES_PER_VALIDATOR: Final = 4
"""The number of stakes per validator under proof of stake.

When one stake wins, the others keep ageing, so blocks come evenly.
"""
_MEMBER_STAKE: Final = 100_000
_MIN_FEE: Final = 1
_BLOCK_REWARD: Final = 1_000
_CALIBRATION_HASHES: Final = 1 << 19
_MIN_PARAMETERS_FOR_TRADING: Final = {
    "replay_window": 20,
    "max_operations": 3,
    "max_signatures": 2,
    "max_transaction_bytes": 640,
}
"""The minimum parameter values. Below them, the ledger's opening or an ordinary trade is refused."""
_MAX_FINALITY_S: Final = 86_400
_SETTLEMENT_MARGIN_S: Final = 10.0


def resolve_profile_and_engine(profile: str, engine: str) -> tuple[str, str]:
    """Return the profile and the engine, with defaults for empty ones. Raises InvalidInput for an unknown name."""
    profile = profile or "consortium"
    if profile not in PROFILES:
        raise InvalidInput(f"profile {profile!r} is not known", hint=f"One of {', '.join(PROFILES)}", code="usage")
    if engine and engine not in ENGINES:
        raise InvalidInput(f"engine {engine!r} is not known", hint=f"One of {', '.join(ENGINES)}", code="usage")
    return profile, engine or default_engine(profile)


def measure_difficulty(block_ms: int = _BLOCK_MS) -> int:
    """Return the hashes that all cores of this machine compute in one block time, as an initial difficulty."""
    began_s = time.perf_counter()
    core.pow_search(b"p2pledger", 0, _CALIBRATION_HASHES, 0)
    per_s = _CALIBRATION_HASHES / max(time.perf_counter() - began_s, 1e-6)
    return max(1, round(per_s * len(system.usable_cores()) * block_ms / 1000))


def development_parameters(
    profile: str, engine: str, validators: int, *, difficulty: int = _INITIAL_DIFFICULTY, rules: int = NEWEST_RULES
) -> Parameters:
    """Return an engine's development parameters. ``difficulty`` is the initial hashes per proof-of-work block."""
    parameters = Parameters()
    if engine == "simplex":
        interval_ms = NEW_NETWORK_INTERVAL_MS if Gate.DEADLINES.applies(rules) else SUSTAINED_INTERVAL_MS
        parameters = replace(parameters, block_interval_ms=interval_ms)
    else:
        parameters = replace(
            parameters,
            slot_ms=_POS_SLOT_MS if engine == "pos" else _BLOCK_MS,
            batch_delay_ms=_BATCH_DELAY_MS,
            finality_depth=_FINALITY_DEPTH,
            delegates=validators,
            initial_difficulty=difficulty,
            difficulty_window=_DIFFICULTY_WINDOW,
        )
    if engine == "pos":  # Stakes win in turn. A higher cap would only let a resting minority outweigh the others.
        parameters = replace(parameters, coin_age_cap=_POS_STAKES_PER_VALIDATOR * validators)
    if profile == "public":
        parameters = replace(parameters, least_fee=_MIN_FEE, block_reward=_BLOCK_REWARD)
    return parameters


def block_ms(engine: str, parameters: Parameters) -> int:
    """Return the usual time between two blocks, for an engine that waits between blocks."""
    return parameters.slot_ms * (SLOTS_PER_BLOCK if engine == "pos" else 1)


def finality_s(engine: str, parameters: Parameters) -> float:
    """Return the seconds that a block needs to become final because of the engine's block interval alone."""
    if engine == "simplex":
        return parameters.block_interval_ms / 1000
    return parameters.finality_depth * block_ms(engine, parameters) / 1000


def with_overrides(engine: str, parameters: Parameters, overrides: Mapping[str, int]) -> Parameters:
    """Apply a user's overrides.

    Raises like ``Parameters.with_overrides``, and also if the network could then settle no trade.
    """
    changed = parameters.with_overrides(overrides)
    minimums = {name: least for name, least in _MIN_PARAMETERS_FOR_TRADING.items() if name in overrides}
    for name, least in (minimums | {"lane_bytes": changed.max_batch_bytes}).items():
        if getattr(changed, name) < least:
            raise BadConfiguration(
                f"parameter {name} must be at least {least:,}", why="with less, no trade could settle"
            )
    names = "block_interval_ms" if engine == "simplex" else "slot_ms and finality_depth"
    if finality_s(engine, changed) > _MAX_FINALITY_S:
        raise BadConfiguration("a block would take more than a day to become final", hint=f"Lower {names}")
    if engine == "pow" and overrides.get("initial_difficulty", 0) > measure_difficulty(1000 * _MAX_FINALITY_S):
        raise BadConfiguration(
            "this machine would need more than a day to mine a block", hint="Lower initial_difficulty"
        )
    return changed


def widen_replay_window(engine: str, parameters: Parameters, seconds: float) -> Parameters:
    """Widen the replay window if needed, so that trades signed before a run of ``seconds`` do not expire during it."""
    duration_ms = (seconds + _SETTLEMENT_MARGIN_S) * 1000
    if engine == "simplex":
        blocks: float = max_blocks_within(duration_ms, parameters.block_interval_ms)
    else:
        blocks = 2 * duration_ms / block_ms(engine, parameters)
    heights = ceil(blocks / 0.9)  # Trades are signed for nine tenths of the window.
    return replace(parameters, replay_window=max(parameters.replay_window, heights))


def initial_balances(
    profile: str, engine: str, members: Sequence[str], node_keys: Mapping[str, Keypair]
) -> tuple[Money, ...]:
    """Return the initial balances of native money.

    Members get some if there are fees or stakes, and nodes if there are fees.
    """
    accounts = (
        [genesis_account_id(member) for member in members] if profile == "public" or engine in STAKED_ENGINES else []
    )
    if profile == "public":
        accounts += [account_of_key(keypair.public_key) for keypair in node_keys.values()]
    return tuple(Money(account, _INITIAL_BALANCE) for account in accounts)


def initial_stakes(engine: str, members: Sequence[str], node_keys: Mapping[str, Keypair]) -> tuple[Stake, ...]:
    """Return the initial stakes. Every validator stakes; under dpos, the other members delegate to them in turn."""
    if engine not in STAKED_ENGINES:
        return ()
    keys = [keypair.public_key for keypair in node_keys.values()]
    rows = _POS_STAKES_PER_VALIDATOR if engine == "pos" else 1
    stakes = [
        Stake(genesis_account_id(name), _VALIDATOR_STAKE // rows, node_keys[name].public_key)
        for name in node_keys
        for _ in range(rows)
    ]
    if engine == "dpos":
        others = [member for member in members if member not in node_keys]
        stakes += [
            Stake(genesis_account_id(member), _MEMBER_STAKE, keys[number % len(keys)])
            for number, member in enumerate(others)
        ]
    return tuple(stakes)


def weight_for_finality(genesis: Genesis, validators: Validators | None = None) -> int:
    """Return the validator weight that must be running for trades to become final.

    Under pow and pos one producer is enough, though slower. Other engines need more than two thirds.
    ``validators`` are those in force, by default the founders.
    """
    return 1 if genesis.engine in ("pow", "pos") else (validators or genesis.validator_set).quorum
