"""The securities root: a hash of all holdings, independent of block producers (docs/reference/protocol/state.md).

The state root commits to everything, including native money, rewards, stakes, replay records and the engine's own rows,
which depend on who produced which block. Two networks that execute the same trades under different engines agree on the
accounts, assets, holdings, locks, registers and parties, on the market's own tables, and therefore on this
root.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.tables import Table

SECURITIES_TABLES: Final = (
    Table.ACCOUNTS,
    Table.ASSETS,
    Table.HOLDINGS,
    Table.LOCKS,
    Table.REGISTERS,
    Table.PARTIES,
    *(table for table in Table if Table.ENCUMBRANCES <= table <= Table.ESCROWS),
)
"""The tables that are always hashed. Later tables count only while they have rows, so older roots are unchanged."""
_LATER_TABLES: Final = tuple(table for table in Table if table > Table.RULES and table is not Table.SHARED)
"""SHARED is left out, since it also has the rankings and sums of stakes."""


def securities_root(version: core.Version, *, later: Iterable[int] = _LATER_TABLES) -> bytes:
    """Return the Merkle root (RFC 9162, 32 bytes) over the roots of the securities tables, in order."""
    filled = [table for table in later if version.count(table)]
    return core.merkle_root([version.table_root(table) for table in (*SECURITIES_TABLES, *filled)])
