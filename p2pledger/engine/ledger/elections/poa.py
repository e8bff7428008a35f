"""Proof of authority: the validators of the genesis take turns; those that equivocated are excluded.

There is nothing to keep in the state. The exclusion counts from the first block above the one that holds the report.
If all validators are reported, none is excluded, since the network would otherwise halt.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Readable, has_evidence_against, validators_in_force
from p2pledger.primitives.chain.validators import Validators


def authorities(state: Readable) -> Validators:
    """Return the authorities that may build on this state, in rotation order."""
    seated = validators_in_force(state, 0)
    left = tuple(seat for seat in seated.members if not has_evidence_against(state, seat.key))
    return Validators(0, left) if left else seated
