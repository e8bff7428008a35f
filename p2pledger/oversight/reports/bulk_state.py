"""A past state that fetches the rows of many trades at once.

A single read of the index costs more than deriving the rest of a trade's line. A trade's record
(docs/reference/protocol/trade-record.md) has all its instructions, legs and affirmations, and trades of the same age
share pages. So the records are read in bulk, and put into a small state of the core, which unpacks them.

Fetching never changes an answer. Any row that has not been fetched, such as a loose one, is read from the index.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from p2pledger import core
from p2pledger.core import trade_records
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.ledger.trade_records import TRADE_TABLES, stored_table
from p2pledger.market.features.settlement.fails.parts import Pieces
from p2pledger.market.index.reader import IndexReader

_POINTERS: Final = stored_table(Table.INSTRUCTIONS)
_RECORDS: Final = stored_table(Table.LEGS)
_INSTRUCTIONS: Final = int(Table.INSTRUCTIONS)
_TRADE_TABLES: Final = frozenset(map(int, TRADE_TABLES))


def fetch_pointers(index: IndexReader, identifiers: Collection[bytes], height: int) -> dict[bytes, bytes]:
    """Return the pointers to the records of these instructions. Loose and absent instructions are left out."""
    stored = index.rows_at(_POINTERS, identifiers, height)
    return {identifier: row for identifier, row in stored.items() if trade_records.pointer_number(row)}


class BulkState:
    """The state after the block at a height."""

    def __init__(self, index: IndexReader, height: int) -> None:
        self._index, self._height, self._past = index, height, index.at(height)
        self._records = core.empty_state(KEY_WIDTHS)
        self._members: set[bytes] = set()
        """The instructions that ``_records`` has."""
        self._pieces: dict[bytes, bytes | None] = {}

    def fetch(self, pointers: Mapping[bytes, bytes]) -> None:
        """Fetch the records and the ``Pieces`` of instructions. A pointer may be that of another height, and wrong."""
        record_keys = {trade_records.record_key(trade_records.pointer_number(each)) for each in pointers.values()}
        branch = self._records.branch()
        for key, record in self._index.rows_at(_RECORDS, record_keys, self._height).items():
            branch.put(_RECORDS, key, record)
        for identifier, pointer in pointers.items():
            branch.put(_POINTERS, identifier, pointer)
        self._records = records = branch.commit()
        self._members.update([identifier for identifier in pointers if records.get(_INSTRUCTIONS, identifier)])
        pieces = [*map(Pieces.key, pointers)]
        self._pieces |= dict.fromkeys(pieces) | self._index.rows_at(Pieces.table, pieces, self._height)

    def get(self, table: int, key: bytes) -> bytes | None:
        if table in _TRADE_TABLES:
            if key[:32] in self._members:
                return self._records.get(table, key)
        elif table == Pieces.table and key in self._pieces:
            return self._pieces[key]
        return self._past.get(table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        is_fetched = table in _TRADE_TABLES and prefix[:32] in self._members
        return (self._records if is_fetched else self._past).scan(table, prefix, after, limit)
