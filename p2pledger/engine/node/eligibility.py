"""Reads from the state after a block which producers may build on it (chain engines).

The rules are in ``ledger/elections``. This module converts their results for the engine, which never sees the state.
"""

from __future__ import annotations

from functools import cache, partial

from p2pledger import core
from p2pledger.engine.consensus.eligibility import (
    DposEligibility,
    Eligibility,
    PoaEligibility,
    PosEligibility,
    PowEligibility,
    Stake,
)
from p2pledger.engine.ledger.elections import poa, pos, pow
from p2pledger.engine.ledger.elections.dpos import Schedule
from p2pledger.engine.ledger.tables import Stake as StakeRow
from p2pledger.engine.node.chain import Chain
from p2pledger.engine.node.stakes import StakeFinder, total_stake
from p2pledger.primitives.chain.genesis import Genesis


class EligibilityCache:
    """Computes and caches the eligible producers after each block, for an engine's ``eligibility_after``."""

    def __init__(self, genesis: Genesis, chain: Chain) -> None:
        self._genesis = genesis
        self._chain = chain
        self._by_block: dict[bytes, Eligibility] = {}
        self._stakes = StakeFinder()

    def eligibility_after(self, block_id: bytes) -> Eligibility | None:
        """Return the eligible producers after a block; None if it is not executed, or is below the final one."""
        entry = self._chain.get(block_id)
        if entry is None or entry.outcome is None:
            return None
        standing = self._by_block.get(block_id)
        if standing is None:
            # Some standings go on reading their state: they must not hold on to one that the chain has let go.
            self._by_block = {
                name: known for name, known in self._by_block.items() if self._chain.get(name) is not None
            }
            header = entry.block.header
            standing = self._by_block[block_id] = read_eligibility(
                self._genesis, entry.outcome.version, header.view, self._stakes
            )
        return standing


def read_eligibility(
    genesis: Genesis, version: core.Version, slot: int, stakes: StakeFinder | None = None
) -> Eligibility:
    """Return who may build on the block of this slot, given ``version``, the state after that block.

    Under proof of stake, ``stakes`` caches the locations of a producer's rows between states.
    """
    match genesis.engine:
        case "pow":
            return PowEligibility(pow.next_target(version, genesis.parameters))
        case "pos":
            return _read_pos_eligibility(genesis, version, stakes or StakeFinder())
        case "dpos":
            schedule = Schedule.read(version, genesis.parameters)
            return DposEligibility(schedule.delegates_at(slot + 1), schedule.producer, schedule.reveal_due)
        case "poa":
            return PoaEligibility(poa.authorities(version))
        case _:
            raise AssertionError(f"{genesis.engine} is not an engine of the chain family")


def _read_pos_eligibility(genesis: Genesis, version: core.Version, stakes: StakeFinder) -> PosEligibility:
    parameters = genesis.parameters

    def find_stake(identifier: bytes) -> Stake | None:
        row = pos.stake_of(version, identifier)
        return None if row is None else _stake_from_row(row)

    def stakes_of(key: bytes) -> tuple[tuple[bytes, Stake], ...]:
        return tuple((identifier, _stake_from_row(row)) for identifier, row in stakes.stakes_of(version, key))

    target = pos.base_target(version, parameters)
    total = cache(partial(total_stake, version))
    return PosEligibility(target, pos.stake_modifier(version), parameters.coin_age_cap, find_stake, stakes_of, total)


def _stake_from_row(row: StakeRow) -> Stake:
    return Stake(row.amount, row.since_height, row.key)
