"""The results of the workload under one settlement arrangement, and the parties whose misconduct is tested."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from p2pledger.lab.sim.baseline import BONDS, CASH, REGISTERS, Holdings, opening_holdings

BANK: Final = CASH.partition("@")[2]
ISSUER: Final = REGISTERS[0]
BOND: Final = f"{BONDS[0]}@{ISSUER}"
BROKER: Final = "broker-1"
"""The one broker whose misconduct is tested. All brokers have equal rights, so one is enough."""
VICTIM: Final = "broker-2"
PARTIES: Final = (*REGISTERS, BANK, BROKER)
FALSE_UNITS: Final = 1_000


class Falsehood(StrEnum):
    DELIVERY = "books a delivery that the owner never agreed"
    BALANCE = "certifies a balance that does not exist to a lender"
    BONDS = "issues bonds beyond the size of the issue"
    MONEY = "issues money without a deposit"


@dataclass(frozen=True, slots=True)
class Injection:
    """A false statement by one party alone. ``noticed_by`` names the check that exposed it, and is otherwise empty."""

    party: str
    statement: Falsehood
    noticed_by: str


class Claim(StrEnum):
    NOT_AGREED = "the seller denies that it agreed to a trade"
    NOT_SETTLED = "the buyer denies that a trade settled"
    OTHER_BALANCE = "a keeper of the books certifies a second, different balance"
    NOT_SIGNED = "that keeper denies that it certified both balances"


@dataclass(frozen=True, slots=True)
class Dispute:
    """A staged dispute. ``is_decided`` means that signatures alone support the true version and not the false one."""

    claim: Claim
    is_decided: bool


@dataclass(frozen=True, slots=True)
class Phase:
    """The totals over all days, for either the trades sent at a fixed rate or the trades sent in a burst.

    Processor time and bytes are summed over all nodes.
    """

    settled: int = 0
    seconds: float = 0.0
    cpu_s: float = 0.0
    bytes_in: int = 0


@dataclass(frozen=True, slots=True)
class Findings:
    """The results under one settlement arrangement. None stands for a figure that is neither measured nor modelled."""

    is_measured: bool
    systems: int
    latencies_s: tuple[float, ...]
    unsettled: int
    holdings: Holdings
    reconciliations: int
    breaks: int
    injections: tuple[Injection, ...]
    disputes: tuple[Dispute, ...]
    routine_steps: int = 0
    paced: Phase | None = None
    burst: Phase | None = None
    outage_steps: int | None = None
    rule_steps: int | None = None


def bond_totals(holdings: Holdings) -> Counter[str]:
    """Return the units of each bond in all registers together."""
    totals: Counter[str] = Counter()
    for (asset, _), units in holdings.items():
        if asset != CASH:
            totals[asset.partition("@")[0]] += units
    return totals


def unreconciled(totals: Mapping[str, int]) -> set[str]:
    """Return the bonds whose units in all registers differ from the size of the issue."""
    return {isin for isin, size in bond_totals(opening_holdings()).items() if totals.get(isin) != size}
