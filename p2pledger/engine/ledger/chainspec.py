"""The genesis values that determine how blocks are executed. They are derived once and passed to every execution."""

from __future__ import annotations

from dataclasses import field

from p2pledger.primitives.chain.genesis import Genesis, GenesisApplication
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.faults import NO_FAULTS, Faults


@dataclass(frozen=True, slots=True)
class Chainspec:
    """The engine's name, the time of the genesis, the constants, and the network identifier (8 bytes).

    ``faults`` are for tests only.
    """

    engine: str
    genesis_time_ms: int
    parameters: Parameters
    network_id: bytes
    faults: Faults = NO_FAULTS
    profile: str = "consortium"
    restarted: Genesis | None = field(default=None, repr=False, compare=False)
    """The genesis, if it records any restarts of the network; otherwise None."""
    genesis_hash: bytes = field(default=b"", repr=False, compare=False)
    """The hash of the founding genesis, by which other ledgers name this one."""
    founders: tuple[str, ...] = field(default=(), repr=False, compare=False)
    """The names of the members in the founding genesis."""
    application: GenesisApplication | None = field(default=None, repr=False, compare=False)
    """The application that the genesis names. The state names its version in force."""

    @classmethod
    def of(cls, genesis: Genesis, faults: Faults = NO_FAULTS) -> Chainspec:
        constants = genesis.engine, genesis.time_ms, genesis.parameters, genesis.network_id
        founding = genesis.founding.hash, tuple(member.name for member in genesis.founding.members)
        restarted = genesis if genesis.restarts else None
        return cls(*constants, faults, genesis.profile, restarted, *founding, genesis.application)

    @property
    def anyone_may_call(self) -> bool:
        """Whether the network has an application that any key may call."""
        return self.application is not None and self.application.is_open

    def epoch_of(self, height: int) -> int:
        """Return the Simplex epoch of a height. With L blocks per epoch, epoch e has the heights eL + 1 to (e + 1)L."""
        return max(0, height - 1) // self.parameters.epoch_blocks
