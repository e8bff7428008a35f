"""The model of two separate registers at T+1. Its counts follow from ``ASSUMPTIONS``; nothing here is measured."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from p2pledger.lab.bench.costs.findings import (
    BANK,
    BOND,
    FALSE_UNITS,
    ISSUER,
    PARTIES,
    VICTIM,
    Claim,
    Dispute,
    Falsehood,
    Findings,
    Injection,
    bond_totals,
    unreconciled,
)
from p2pledger.lab.sim.baseline import BONDS, BROKERS, CASH, REGISTERS, Holdings, Sale, custody_transfer

ASSUMPTIONS: Final = (
    "Requests up to 15:00 are booked out at 17:00, and settle at 09:00 of the next business day. No file is lost.",
    "Only its keeper reads or writes a register. It accepts instructions from the owner alone.",
    "Brokers reconcile their statements daily, and the registers' totals are compared with the size of each issue.",
    "A lender confirms a balance with the keeper of the register.",
    "Messages and statements are not signed, so no dispute has signed evidence. Signing them would decide some.",
    "A person releases each file of transfers, and another imports it. Units in transit count as a break.",
)
_STEPS_PER_FILE: Final = 2


def settle_by_custody_transfer(trades: Sequence[Sale]) -> Findings:
    before = custody_transfer(trades)
    return Findings(
        is_measured=False,
        systems=len(REGISTERS),
        latencies_s=before.times_s,
        unsettled=before.failed,
        holdings=before.holdings,
        reconciliations=len(before.closes) * len(BONDS),
        breaks=sum(len(unreconciled(totals)) for totals in before.closes),
        injections=tuple(_injections(before.holdings)),
        disputes=tuple(Dispute(claim, is_decided=False) for claim in Claim),
        routine_steps=_STEPS_PER_FILE * before.files,
    )


def _injections(true: Holdings) -> Iterator[Injection]:
    def booked(party: str, asset: str, entries: dict[str, int]) -> str:
        """Let a party book false entries. Return the check that exposes them, or "" if none does."""
        if party != asset.partition("@")[2]:
            return "the keeper refuses it"
        books = Counter(true)
        books.update({(asset, holder): units for holder, units in entries.items()})
        if any(books[asset, broker] != true[asset, broker] for broker in BROKERS):
            return "the owner's statement"
        return "the size of the issue" if unreconciled(bond_totals(books)) else ""

    for party in PARTIES:
        keeps = party in (*REGISTERS, BANK)
        asset = CASH if party == BANK else f"{BONDS[0]}@{party}" if keeps else BOND
        yield Injection(party, Falsehood.DELIVERY, booked(party, asset, {VICTIM: -FALSE_UNITS, party: FALSE_UNITS}))
        # A keeper makes no entry for this, so no reconciliation can show it, and it confirms its own statement.
        yield Injection(party, Falsehood.BALANCE, "" if keeps else "the keeper's confirmation")
    yield Injection(ISSUER, Falsehood.BONDS, booked(ISSUER, BOND, {ISSUER: FALSE_UNITS}))
    yield Injection(BANK, Falsehood.MONEY, booked(BANK, CASH, {BANK: FALSE_UNITS}))
