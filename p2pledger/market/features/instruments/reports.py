"""The tasks of mirrored registers."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.tables import Table, register_of
from p2pledger.market.features.instruments.views import break_text, breaks_of
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.responses.views import TaskLine


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the open reconciliation breaks of the registers that these accounts keep."""
    kept = {code: row.depository for code, row in queries.registers(read.version) if row.depository in accounts}
    if not kept:
        return
    for asset, _ in queries.rows(read.version, Table.ASSETS):
        if register_of(asset) in kept:
            for line in breaks_of(read, asset):
                if line.is_open:
                    yield TaskLine("reconcile", asset, kept[register_of(asset)], 0, break_text(line))
