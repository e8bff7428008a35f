"""Named bugs that can be injected into a simulation, to show that the checkers detect them.

=======================  ==============================================================  ===========================
fault                    what is done wrong                                              who finds it
=======================  ==============================================================  ===========================
quorum-too-small         a certificate needs one vote less than it ought to              agreement, certificates
send-before-persist      votes and blocks leave before they are durable                  disk, votes
accept-equivocation      a second proposal of a view is voted for as well                votes, agreement
keep-coin-age            a stake that produced a block keeps its coin-age                validity
forget-undo              a reorganisation keeps what the abandoned branch did            validity, halt
double-counted-signer    a certificate counts a signer as often as it names it           certificates, agreement
=======================  ==============================================================  ===========================

Each comes with a Byzantine node or an event that triggers it. These stay within the engine's assumptions: without the
injected bug, the same run has no violation.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final

from p2pledger.primitives.faults import NO_FAULTS, Faults


@dataclass(frozen=True, slots=True)
class Plant:
    """One injected fault. ``byzantine_kind`` and ``occasion`` are the Byzantine node and the event that trigger it."""

    name: str
    engines: tuple[str, ...]
    """The engines to which the fault applies; try the first one first."""
    faults: Faults = NO_FAULTS
    smaller_quorum: bool = False
    sends_early: bool = False
    byzantine_kind: str = ""
    occasion: str = ""


PLANTS: Final[Mapping[str, Plant]] = MappingProxyType(
    {
        plant.name: plant
        for plant in (
            Plant(
                "quorum-too-small", ("simplex",), smaller_quorum=True, byzantine_kind="equivocator", occasion="split"
            ),
            Plant("send-before-persist", ("simplex", "dpos", "poa"), sends_early=True, occasion="blackout"),
            Plant(
                "accept-equivocation",
                ("simplex",),
                Faults(accept_equivocation=True),
                byzantine_kind="equivocator",
            ),
            Plant("keep-coin-age", ("pos",), Faults(keep_coin_age=True)),
            Plant("forget-undo", ("pow", "pos", "dpos", "poa"), Faults(forget_undo=True), occasion="split"),
            Plant(
                "double-counted-signer",
                ("simplex",),
                Faults(double_counted_signer=True),
                byzantine_kind="impersonator",
            ),
        )
    }
)
"""The faults that can be injected, by name."""
