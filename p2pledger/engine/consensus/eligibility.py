"""The part of the state that a chain engine may read: which producers may build on a block.

Engines never see accounts. The node reads these values from the state of an *executed* block and passes them in on
request (``ask``). They are frozen, and their functions are pure reads of that state.
"""

from __future__ import annotations

from collections.abc import Callable

from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class Stake:
    """A stake row: its amount, the height since which it has aged, and its producer key (32 bytes)."""

    amount: int
    since_height: int
    key: bytes


@dataclass(frozen=True, slots=True)
class PowEligibility:
    """The state that proof of work needs: ``target``, the greatest 256-bit hash that wins the next block."""

    target: int


@dataclass(frozen=True, slots=True)
class PosEligibility:
    """The state that proof of stake needs: the target per unit of coin-age, and the next block's kernel modifier (32
    bytes).

    ``stake`` finds a row by its identifier (32 bytes). ``stakes_of`` returns a key's rows, ordered by identifier.
    ``total_stake`` sums all rows, or returns None if there are too many.
    """

    base_target: int
    modifier: bytes
    coin_age_cap: int
    stake: Callable[[bytes], Stake | None]
    stakes_of: Callable[[bytes], tuple[tuple[bytes, Stake], ...]]
    total_stake: Callable[[], int | None]


@dataclass(frozen=True, slots=True)
class DposEligibility:
    """The state that delegated stake needs. ``delegates`` are the sorted keys that are active for the next block.

    ``producer`` returns the delegate of a later slot. ``reveal_due`` returns the commitment (32 bytes) that a key must
    open in one of its later slots, or None.
    """

    delegates: tuple[bytes, ...]
    producer: Callable[[int], bytes]
    reveal_due: Callable[[bytes, int], bytes | None]


@dataclass(frozen=True, slots=True)
class PoaEligibility:
    """The state that proof of authority needs: the authorities that have not been excluded for equivocation."""

    validators: Validators


Eligibility = PowEligibility | PosEligibility | DposEligibility | PoaEligibility
EligibilityLookup = Callable[[bytes], Eligibility | None]
"""Returns the eligible producers after a block, by block id; None if the block is not executed or is forgotten."""
