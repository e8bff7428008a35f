"""Checks that the holdings, locks and encumbrances of a state add up to the supply of each asset."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.queries import assets, rows
from p2pledger.engine.ledger.tables import (
    NOBODY,
    Flow,
    Holding,
    Lock,
    Table,
    asset_of,
    instrument_of,
)
from p2pledger.market.conditions.custody import misallocations
from p2pledger.market.conditions.holders import miscounts
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class Finding:
    """One place where the books do not add up. ``account`` is None where the whole asset is meant; ``asset`` ends with
    four zero bytes where an instrument is meant in all of its registers.
    """

    asset: bytes
    account: bytes | None
    what: str
    expected: int
    found: int


def check_conservation(version: Readable) -> list[Finding]:
    """Whether the books add up; an empty list means that they do.

    For each asset, free and locked over all holdings make issued less redeemed, and what came from other registers less
    what went there; for each instrument, what came into its registers is what went out of them; for each holding, its
    locks and encumbrances make its locked amount; nothing is held or locked that is not in the books; counted holders
    and the shares in omnibus accounts are what the holdings say. It reads every row: for checks, not for clients.
    """
    findings: list[Finding] = []
    held: dict[bytes, int] = {}
    locked: dict[bytes, int] = {}
    for key, row in rows(version, Table.LOCKS):
        locked[key[:48]] = locked.get(key[:48], 0) + Lock.decode(row).amount
    for key, row in rows(version, Table.ENCUMBRANCES):
        locked[key[:48]] = locked.get(key[:48], 0) + Encumbrance.decode(row).amount
    for key, row in rows(version, Table.HOLDINGS):
        holding = Holding.decode(row)
        held[asset_of(key)] = held.get(asset_of(key), 0) + holding.total
        expected = locked.pop(key, 0)
        if expected != holding.locked:
            findings.append(
                Finding(
                    asset_of(key), key[16:], "locked is not the sum of locks and encumbrances", expected, holding.locked
                )
            )
    for key, amount in locked.items():
        findings.append(Finding(asset_of(key), key[16:], "locks without a holding", 0, amount))
    flows: dict[bytes, Flow] = {key: Flow.decode(row) for key, row in rows(version, Table.FLOWS)}
    for asset, entry in assets(version):
        total, flow = held.pop(asset, 0), flows.get(asset, Flow())
        expected = entry.circulating + flow.arrived - flow.departed
        if total != expected:
            what = "holdings are not issued less redeemed, and in less out"
            findings.append(Finding(asset, None, what, expected, total))
    crossed: dict[bytes, tuple[int, int]] = {}
    for asset, flow in flows.items():
        before = crossed.get(instrument_of(asset), (0, 0))
        crossed[instrument_of(asset)] = (before[0] + flow.arrived, before[1] + flow.departed)
    for instrument, (arrived, departed) in crossed.items():
        if arrived != departed:
            what = "what came into the registers is not what went out of them"
            findings.append(Finding(instrument + bytes(4), None, what, departed, arrived))
    for asset, total in held.items():
        findings.append(Finding(asset, None, "holdings of an unknown asset", 0, total))
    books = Books(version)
    for asset, account, what, expected, present in (*miscounts(books), *misallocations(books)):
        findings.append(Finding(asset, None if account == NOBODY else account, what, expected, present))
    return findings
