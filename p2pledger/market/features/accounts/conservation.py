"""Checks that the holdings, locks and encumbrances of a state add up to the supply of each asset."""

from __future__ import annotations

from collections.abc import Iterable
from heapq import merge
from itertools import groupby

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.queries import rows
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
from p2pledger.market.holdings.queries import assets
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class Finding:
    """One discrepancy in the books. ``account`` is None if it concerns a whole asset. ``asset`` ends with four zero
    bytes if it concerns an instrument in all of its registers.
    """

    asset: bytes
    account: bytes | None
    what: str
    expected: int
    found: int


def check_conservation(version: Readable) -> list[Finding]:
    """Return the discrepancies in the books. It reads every row, so it is for tests and audits.

    For each asset, the free and locked units of all holdings must equal the units issued less redeemed, plus the net
    transfers from other registers. For each instrument, transfers into and out of its registers must cancel. For each
    holding, its locks and encumbrances must sum to its locked amount. Every holding and lock must be in the books, and
    holder counts and omnibus allocations must agree with the holdings.
    """
    findings: list[Finding] = []
    held: dict[bytes, int] = {}
    # The three tables sort by holding, and a holding's key is a prefix of the keys of its locks.
    in_order: Iterable[tuple[bytes, Holding | int]] = merge(
        ((key, Holding.decode(row)) for key, row in rows(version, Table.HOLDINGS)),
        ((key, Lock.decode(row).amount) for key, row in rows(version, Table.LOCKS)),
        ((key, Encumbrance.decode(row).amount) for key, row in rows(version, Table.ENCUMBRANCES)),
    )
    for key, group in groupby(in_order, lambda each: each[0][:48]):
        asset, holding, locked = asset_of(key), None, 0
        for _, part in group:
            if isinstance(part, Holding):
                holding, held[asset] = part, held.get(asset, 0) + part.total
            else:
                locked += part
        if holding is None:
            findings.append(Finding(asset, key[16:], "locks without a holding", 0, locked))
        elif locked != holding.locked:
            what = "locked is not the sum of locks and encumbrances"
            findings.append(Finding(asset, key[16:], what, locked, holding.locked))
    flows: dict[bytes, Flow] = {key: Flow.decode(row) for key, row in rows(version, Table.FLOWS)}
    for asset, entry in assets(version):
        total, flow = held.pop(asset, 0), flows.get(asset, Flow())
        expected = entry.circulating + flow.arrived - flow.departed
        if total != expected:
            what = "the holdings do not equal units issued minus redeemed, plus units transferred in minus out"
            findings.append(Finding(asset, None, what, expected, total))
    crossed: dict[bytes, tuple[int, int]] = {}
    for asset, flow in flows.items():
        before = crossed.get(instrument_of(asset), (0, 0))
        crossed[instrument_of(asset)] = (before[0] + flow.arrived, before[1] + flow.departed)
    for instrument, (arrived, departed) in crossed.items():
        if arrived != departed:
            what = "the units transferred into registers differ from the units transferred out of registers"
            findings.append(Finding(instrument + bytes(4), None, what, departed, arrived))
    for asset, total in held.items():
        findings.append(Finding(asset, None, "holdings of an unknown asset", 0, total))
    books = Books(version)
    for asset, account, what, expected, present in (*miscounts(books), *misallocations(books)):
        findings.append(Finding(asset, None if account == NOBODY else account, what, expected, present))
    return findings
