"""Faults that tests inject, to prove that the checkers detect them (``p2pledger.lab.sim.injected_faults``).

All are False in production. Only a constructor argument of the simulator or of a test can set one; no setting,
environment variable or message can.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True)
class Faults:
    """Switches for deliberate protocol violations. For tests only."""

    accept_equivocation: bool = False
    """Simplex: a second proposal of one view replaces the first, and is voted for as well."""
    double_counted_signer: bool = False
    """A certificate may name a signer more than once, and counts it each time."""
    keep_coin_age: bool = False
    """Proof of stake: a stake that has produced a block keeps its coin-age."""
    forget_undo: bool = False
    """In a chain reorganisation, the new branch's first block with batches is executed on the old head's state."""


NO_FAULTS: Final = Faults()
