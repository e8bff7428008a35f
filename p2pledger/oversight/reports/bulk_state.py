"""A past state that fetches the rows of many trades at once.

A single read of the index costs more than deriving the rest of a trade's line. A trade's record
(docs/reference/protocol/trade-record.md) has all its instructions, legs and affirmations, and trades of the same age
share pages. So the records are read in bulk, and put into a small state of the core, which unpacks them.

Fetching never changes an answer. Any row that has not been fetched, such as a loose one, is read from the index.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import Final

from p2pledger import core
from p2pledger.core import trade_records
from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.ledger.trade_records import TRADE_TABLES, stored_table
from p2pledger.market.features.settlement.fails.parts import Pieces
from p2pledger.market.features.settlement.rows import leg_key
from p2pledger.market.index.reader import IndexReader
from p2pledger.primitives.codec import encode_trusted

_POINTERS: Final = stored_table(Table.INSTRUCTIONS)
_RECORDS: Final = stored_table(Table.LEGS)
_POINTER_HEAD: Final = encode_trusted((0, 1))[:2]
"""A pointer is ``[0, number]``. A loose row has many more fields."""
_INSTRUCTIONS: Final = int(Table.INSTRUCTIONS)
_LEGS: Final = int(Table.LEGS)


def fetch_pointers(index: IndexReader, identifiers: Collection[bytes], height: int) -> dict[bytes, bytes]:
    """Return the pointers to the records of these instructions. Loose and absent instructions are left out."""
    stored = index.rows_at(_POINTERS, identifiers, height)
    return {identifier: row for identifier, row in stored.items() if row.startswith(_POINTER_HEAD)}


class BulkState:
    """The state after the block at a height."""

    def __init__(self, index: IndexReader, height: int) -> None:
        self._index, self._height, self._past = index, height, index.at(height)
        self._records = core.empty_state(KEY_WIDTHS)
        self._rows: defaultdict[int, dict[bytes, bytes | None]] = defaultdict(dict)
        """By table, the fetched rows, and None for the keys that are known to have none."""

    def fetch(self, pointers: Mapping[bytes, bytes]) -> None:
        """Fetch the records and the ``Pieces`` of instructions. A pointer may be that of another height, and wrong."""
        if not pointers:
            return
        record_keys = {trade_records.record_key(core.decode_value(each)[1]) for each in pointers.values()}
        branch = self._records.branch()
        for key, record in self._index.rows_at(_RECORDS, record_keys, self._height).items():
            branch.put(_RECORDS, key, record)
        for identifier, pointer in pointers.items():
            branch.put(_POINTERS, identifier, pointer)
        self._records = records = branch.commit()
        instructions, legs = self._rows[_INSTRUCTIONS], self._rows[_LEGS]
        for identifier, pointer in pointers.items():
            # The core returns the pointer itself if the record lacks the instruction.
            if (row := records.get(_INSTRUCTIONS, identifier)) != pointer:
                instructions[identifier], own = row, records.scan(_LEGS, identifier)
                legs.update(own)
                legs[leg_key(identifier, len(own))] = None  # A reader of legs stops at the first gap.
        pieces = [*map(Pieces.key, pointers)]
        self._rows[Pieces.table] |= dict.fromkeys(pieces) | self._index.rows_at(Pieces.table, pieces, self._height)

    def get(self, table: int, key: bytes) -> bytes | None:
        try:
            return self._rows[table][key]
        except KeyError:
            return self._state_of(table, key).get(table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        return self._state_of(table, prefix).scan(table, prefix, after, limit)

    def _state_of(self, table: int, prefix: bytes) -> Readable:
        return self._records if table in TRADE_TABLES and prefix[:32] in self._rows[_INSTRUCTIONS] else self._past
