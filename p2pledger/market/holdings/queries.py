"""Read-only queries of accounts, parties, assets and holdings, in the order of their keys.

A version of the state never changes, so any thread may read it.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from heapq import heapreplace
from typing import Final

from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import (
    Account,
    Asset,
    Holding,
    Party,
    Register,
    Table,
    holding_key,
)
from p2pledger.primitives.deferred import dataclass

_FEW_ACCOUNTS: Final = 16
_PAGE_ROWS: Final = 1_000


@dataclass(frozen=True, slots=True)
class HoldingLine:
    """One line of a statement: an account's holding of an asset."""

    asset: bytes
    account: bytes
    holding: Holding


def assets(version: Readable) -> Iterator[tuple[bytes, Asset]]:
    for key, row in rows(version, Table.ASSETS):
        yield key, Asset.decode(row)


def asset_row(version: Readable, asset: bytes) -> Asset | None:
    row = version.get(Table.ASSETS, asset)
    return None if row is None else Asset.decode(row)


def account_of(version: Readable, account: bytes) -> Account | None:
    row = version.get(Table.ACCOUNTS, account)
    return None if row is None else Account.decode(row)


def party_of(version: Readable, account: bytes) -> Party | None:
    row = version.get(Table.PARTIES, account)
    return None if row is None else Party.decode(row)


def parties(version: Readable) -> Iterator[tuple[bytes, Party]]:
    for key, row in rows(version, Table.PARTIES):
        yield key, Party.decode(row)


def registers(version: Readable) -> Iterator[tuple[bytes, Register]]:
    """Yield each register with its 4-byte code."""
    for key, row in rows(version, Table.REGISTERS):
        yield key, Register.decode(row)


def holding_of(version: Readable, asset: bytes, account: bytes) -> Holding:
    """Return a holding. It is all zeros if nothing is held, or the asset or account does not exist."""
    row = version.get(Table.HOLDINGS, holding_key(asset, account))
    return Holding() if row is None else Holding.decode(row)


def holdings_of(version: Readable, account: bytes) -> Iterator[HoldingLine]:
    """Yield an account's holding of each asset that it holds."""
    for asset, _ in rows(version, Table.ASSETS):
        row = version.get(Table.HOLDINGS, holding_key(asset, account))
        if row is not None:
            yield HoldingLine(asset, account, Holding.decode(row))


def holdings_of_all(version: Readable, accounts: Sequence[bytes]) -> Iterator[HoldingLine]:
    """Yield the holdings of each account in turn. The accounts after the first must be in ascending order.

    With many accounts, it skips ahead to each asset's next holder. So an asset costs at most two rows for each of its
    holders, however many empty accounts there are, such as those of finished programs.
    """
    first = len(accounts) if len(accounts) <= _FEW_ACCOUNTS else 1
    for account in accounts[:first]:
        yield from holdings_of(version, account)
    waiting = [(first, asset) for asset, _ in rows(version, Table.ASSETS)] if accounts[first:] else []
    while waiting and waiting[0][0] < len(accounts):
        at, asset = waiting[0]
        after = holding_key(asset, accounts[at])
        if (row := version.get(Table.HOLDINGS, after)) is not None:
            yield HoldingLine(asset, accounts[at], Holding.decode(row))
        found = version.scan(Table.HOLDINGS, asset, after, 1)
        heapreplace(waiting, (bisect_left(accounts, found[0][0][16:], at + 1) if found else len(accounts), asset))


def holders_of(
    version: Readable, asset: bytes, *, after: bytes | None = None, limit: int = _PAGE_ROWS
) -> list[HoldingLine]:
    """Return up to ``limit`` holders of one asset after the account ``after``, ordered by account."""
    last = None if after is None else holding_key(asset, after)
    page = version.scan(Table.HOLDINGS, asset, last, limit)
    return [HoldingLine(asset, key[16:], Holding.decode(row)) for key, row in page]
