"""Reads from the state after a block which producers may build on it (chain engines).

The rules are in ``ledger/elections``. This module converts their results for the engine, which never sees the state.
"""

from __future__ import annotations

from functools import cache, partial

from p2pledger import core
from p2pledger.engine.consensus.eligibility import DposStanding, PoaStanding, PosStanding, PowStanding, Stake, Standing
from p2pledger.engine.ledger.elections import poa, pos, pow
from p2pledger.engine.ledger.elections.dpos import Schedule
from p2pledger.engine.ledger.tables import Stake as StakeRow
from p2pledger.engine.node.chain import Chain
from p2pledger.engine.node.stakes import StakeFinder, total_stake
from p2pledger.primitives.chain.genesis import Genesis

__all__ = ["Standings", "standing_of"]


class Standings:
    """Computes and caches the eligible producers after each block, for an engine's ``ask``."""

    def __init__(self, genesis: Genesis, chain: Chain) -> None:
        self._genesis = genesis
        self._chain = chain
        self._known: dict[bytes, Standing] = {}
        self._stakes = StakeFinder()

    def ask(self, block_id: bytes) -> Standing | None:
        """Return the eligible producers after a block; None if it is not executed, or is below the final one."""
        entry = self._chain.get(block_id)
        if entry is None or entry.outcome is None:
            return None
        standing = self._known.get(block_id)
        if standing is None:
            # Some standings go on reading their state: they must not hold on to one that the chain has let go.
            self._known = {name: known for name, known in self._known.items() if self._chain.get(name) is not None}
            header = entry.block.header
            standing = self._known[block_id] = standing_of(
                self._genesis, entry.outcome.version, header.view, self._stakes
            )
        return standing


def standing_of(genesis: Genesis, version: core.Version, slot: int, stakes: StakeFinder | None = None) -> Standing:
    """Return who may build on the block of this slot, given ``version``, the state after that block.

    Under proof of stake, ``stakes`` caches the locations of a producer's rows between states.
    """
    match genesis.engine:
        case "pow":
            return PowStanding(pow.next_target(version, genesis.parameters))
        case "pos":
            return _pos(genesis, version, stakes or StakeFinder())
        case "dpos":
            schedule = Schedule.read(version, genesis.parameters)
            return DposStanding(schedule.serving(slot + 1), schedule.producer, schedule.reveal_due)
        case "poa":
            return PoaStanding(poa.authorities(version))
        case _:
            raise AssertionError(f"{genesis.engine} is not an engine of the chain family")


def _pos(genesis: Genesis, version: core.Version, stakes: StakeFinder) -> PosStanding:
    parameters = genesis.parameters

    def stake(identifier: bytes) -> Stake | None:
        row = pos.stake_of(version, identifier)
        return None if row is None else _stake(row)

    def stakes_of(key: bytes) -> tuple[tuple[bytes, Stake], ...]:
        return tuple((identifier, _stake(row)) for identifier, row in stakes.stakes_of(version, key))

    target = pos.base_target(version, parameters)
    total = cache(partial(total_stake, version))
    return PosStanding(target, pos.modifier(version), parameters.coin_age_cap, stake, stakes_of, total)


def _stake(row: StakeRow) -> Stake:
    return Stake(row.amount, row.since_height, row.key)
