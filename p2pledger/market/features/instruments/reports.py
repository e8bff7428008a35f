"""The tasks about assets that cannot move, expiring accreditations and mirrored registers."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.tables import Asset, Table, register_of
from p2pledger.market.conditions.instruments import Accreditation
from p2pledger.market.features.instruments.views import break_text, breaks_of
from p2pledger.market.features.parties.reports import EXPIRY_NOTICE_MS, HolderSearch
from p2pledger.market.holdings import queries as holding_queries
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.views import TaskLine

_RESTRICTIONS: Final = {
    AssetFlag.INACTIVE.value: "is suspended until its depository activates it",
    AssetFlag.QUARANTINED.value: "is quarantined, and cannot be paid",
    AssetFlag.UNAPPROVED.value: "is not approved for payments, and can only be redeemed",
    AssetFlag.CLOSED.value: "cannot move while its register is closed for a reorganisation",
}
_RESTRICTING_FLAGS: Final = sum(_RESTRICTIONS)
MAX_SCANNED_ASSETS: Final = 100_000
"""No index lists the restricted assets, and their search must leave the row budget to the other tasks."""


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the tasks of these accounts as holders, issuers and depositories."""
    yield from _asset_tasks(read, accounts)
    yield from _accreditation_tasks(read, accounts)
    yield from _break_tasks(read, accounts)


def _asset_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    holders = HolderSearch(read, accounts)
    for number, (asset, row) in enumerate(read.books.rows(Asset)):
        if number == MAX_SCANNED_ASSETS:
            sentence = f"this list omits the suspensions and quarantines of {asset_text(asset)} and all later codes"
            yield TaskLine("wait", b"", min(accounts, key=lambda each: (not read.name(each), each)), 0, sentence)
            return
        if not row.flags & _RESTRICTING_FLAGS or (row.flags & AssetFlag.MATURED and not row.circulating):
            continue
        if account := row.issuer if row.issuer in accounts else holders.find(asset):
            why = "; it ".join(text for flag, text in _RESTRICTIONS.items() if row.flags & flag)
            yield TaskLine("restricted", asset, account, 0, f"{read.labels.asset(asset)} {why}")


def _accreditation_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    for account in accounts:
        row = read.books.row(Accreditation, account)
        if row and row.until_ms and abs(row.until_ms - read.block.time_ms) <= EXPIRY_NOTICE_MS:
            sentence = f"ask {read.called(row.by)} to renew your accreditation: you cannot issue after its expiry"
            yield TaskLine("renew_accreditation", b"", account, row.until_ms, sentence)


def _break_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the open reconciliation breaks of the registers that these accounts keep."""
    kept = {code: row.depository for code, row in holding_queries.registers(read.version) if row.depository in accounts}
    if not kept:
        return
    for asset, _ in queries.rows(read.version, Table.ASSETS):
        if register_of(asset) in kept:
            for line in breaks_of(read, asset):
                if line.is_open:
                    yield TaskLine("reconcile", asset, kept[register_of(asset)], 0, break_text(line))
