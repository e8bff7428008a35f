"""Read-only queries on a version of the state. A version never changes, so any thread may read it.

Everything comes out in the order of the keys, so two nodes with the same root answer alike. The queries of accounts,
assets and holdings are in ``market/holdings/queries.py``.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.tables import (
    Issued,
    Native,
    ReplayRow,
    Stake,
    Staked,
    Table,
    engine_key,
    replay_key,
)

_PAGE_ROWS: Final = 1_000


def rows(
    version: Readable, table: int, prefix: bytes = b"", after: bytes | None = None
) -> Iterator[tuple[bytes, bytes]]:
    """Yield a table's encoded rows with a prefix and after ``after``, in key order, reading page by page."""
    while True:
        page = version.scan(table, prefix, after, _PAGE_ROWS)
        yield from page
        if len(page) < _PAGE_ROWS:
            return
        after = page[-1][0]


def read_replay_row(version: Readable, valid_until: int, transaction_id: bytes) -> ReplayRow | None:
    """Return a transaction's stored outcome. The state keeps it until its ``valid_until`` has passed."""
    row = version.get(Table.REPLAY, replay_key(valid_until, transaction_id))
    return None if row is None else ReplayRow.decode(row)


def check_native_supply(version: Readable) -> list[str]:
    """Return a message for each inconsistency in the native money; an empty list if there is none.

    Free plus staked money must equal the amount issued, and each key's total must equal the sum of its stakes.
    """
    row = version.get(Table.ENGINE, engine_key(0))
    issued = 0 if row is None else Issued.decode(row).amount
    free = sum(Native.decode(data).free for _, data in rows(version, Table.NATIVE))
    behind: dict[bytes, Staked] = {}
    for _, data in rows(version, Table.STAKES):
        stake = Stake.decode(data)
        before = behind.get(stake.key, Staked())
        behind[stake.key] = Staked(before.amount + stake.amount, before.rows + 1)
    staked = sum(entry.amount for entry in behind.values())
    findings = []
    if free + staked != issued:
        findings.append(f"{free} of native money are free and {staked} staked, but {issued} were issued")
    if {key: Staked.decode(data) for key, data in rows(version, Table.STAKED)} != behind:
        findings.append("the total stake of a key differs from the sum of its stakes")
    return findings
