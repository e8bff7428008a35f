"""Where the rows of instructions are stored (docs/reference/protocol/trade-record.md).

From rules version 9 on, the end of each block packs a trade's instructions, legs and affirmations into one *record*.
The core hides that: ``get``, ``scan``, ``changes``, ``put`` and ``delete`` handle the same rows as before, so rules and
views need not know. Roots, proofs and snapshots are of the *stored* rows, and this module is for the code that handles
those. ``_reference/trade_records.py`` has the format.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import ClassVar, Final

from p2pledger import core
from p2pledger.core import trade_records
from p2pledger.engine.ledger.books import Readable
from p2pledger.engine.ledger.tables import KEY_WIDTHS, PartRow, Table
from p2pledger.primitives.deferred import dataclass

TRADE_TABLES: Final = (Table.INSTRUCTIONS, Table.LEGS, Table.AFFIRMATIONS)
"""The tables whose rows may stand in a record. Their keys begin with an instruction's identifier."""
STORED_TRADE_TABLES: Final[Mapping[object, int]] = {table + trade_records.STORED: int(table) for table in TRADE_TABLES}
"""Maps the ``stored_table`` of each of them to its own number."""


@dataclass(frozen=True, slots=True)
class LastTradeNumber(PartRow):
    """The number of the newest record of a trade. The core writes it."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = trade_records.LAST_TRADE_NUMBER

    number: int


def stored_table(table: int) -> int:
    """Return the number under which a state reads and writes a table's stored rows."""
    return table + trade_records.STORED if table in TRADE_TABLES else table


def has_records(state: Readable) -> bool:
    """Return whether a state has, or ever had, the record of a trade."""
    return state.get(LastTradeNumber.table, LastTradeNumber.key()) is not None


def is_loose(table: int, key: bytes, stored: bytes | None) -> bool:
    """Return whether a stored row stands under its own key, and is neither a pointer nor a record."""
    if table == Table.INSTRUCTIONS:
        return not trade_records.pointer_number(stored)
    return not trade_records.is_reserved_key(table, key)


def record_number(state: Readable, identifier: bytes) -> int:
    """Return the number of the record that has an instruction; 0 if its rows are loose, or it does not exist."""
    return trade_records.pointer_number(state.get(stored_table(Table.INSTRUCTIONS), identifier))


def is_in_record(state: Readable, table: int, key: bytes) -> bool:
    """Return whether a row exists, and is stored in a record."""
    return table in TRADE_TABLES and record_number(state, key[:32]) > 0 and state.get(table, key) is not None


def places_in_record(identifier: bytes, pointer: bytes | None) -> list[tuple[int, bytes]]:
    """Return the ``stored_table`` and key of an instruction's pointer, and of the record that it names."""
    record_key = trade_records.record_key(trade_records.pointer_number(pointer))
    return [(stored_table(Table.INSTRUCTIONS), identifier), (stored_table(Table.LEGS), record_key)]


def estimate_trade_rows(stored_counts: Mapping[int, int]) -> dict[int, int]:
    """Return the three tables' row counts, as read and as stored. A member has about two legs and participants."""
    in_records = 2 * stored_counts.get(Table.INSTRUCTIONS, 0)
    counts = {stored_table(table): stored_counts.get(table, 0) for table in TRADE_TABLES}
    return counts | {table: stored_counts.get(table, 0) + in_records for table in (Table.LEGS, Table.AFFIRMATIONS)}


def read_through(get_stored: Callable[[int, bytes], bytes | None], table: int, key: bytes) -> bytes | None:
    """Return a row of a state after a block, from single stored rows. A proof of the row must show each one read."""
    if table not in TRADE_TABLES:
        return get_stored(table, key)
    pointer = get_stored(Table.INSTRUCTIONS, key[:32])
    if not (number := trade_records.pointer_number(pointer)):
        return get_stored(table, key) if is_loose(table, key, None) else None
    record_key = trade_records.record_key(number)
    with core.empty_state(KEY_WIDTHS).branch() as branch:
        branch.put(stored_table(Table.INSTRUCTIONS), key[:32], pointer or b"")
        branch.put(stored_table(Table.LEGS), record_key, get_stored(Table.LEGS, record_key) or b"")
        return branch.get(table, key)
