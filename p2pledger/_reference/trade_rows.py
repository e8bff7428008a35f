"""The rows of INSTRUCTIONS, LEGS and AFFIRMATIONS as rules and views see them: loose, or in a record.

``trade_records.py`` has the stored form. A state's ``get``, ``scan``, ``changes``, ``put`` and ``delete`` use these
functions for the three tables. Its roots, proofs, sizes and snapshots are those of the stored rows.
"""

from collections.abc import Iterator
from heapq import merge
from operator import itemgetter
from typing import Final

from p2pledger._reference.trade_records import (
    AFFIRMATIONS,
    INSTRUCTIONS,
    LEGS,
    OPEN_TAG,
    STORED,
    Member,
    decode_record,
    has_trade_tables,
    is_reserved_key,
    last_number,
    load_record,
    pointer_number,
)
from p2pledger._reference.tree import Tables, differences

TRADE_TABLES: Final = (INSTRUCTIONS, LEGS, AFFIRMATIONS)
_Change = tuple[bytes, bytes | None, bytes | None]


def resolve_table(tables: Tables, table: object) -> tuple[int, bool]:
    """Check a table's number. Return the stored table, and whether its rows are views of records."""
    if isinstance(table, int) and table - STORED in TRADE_TABLES:
        return tables.check_table(table - STORED), False
    number = tables.check_table(table)
    return number, number in TRADE_TABLES and has_trade_tables(tables)


def _find_member(tables: Tables, identifier: bytes) -> Member | None:
    """Return an instruction's rows if they are in a record, and it is not open."""
    number = pointer_number(tables.get(INSTRUCTIONS, identifier))
    if not number or tables.get(AFFIRMATIONS, OPEN_TAG + identifier) is not None:
        return None
    return load_record(tables, number).get(identifier)


def _rows_of(member: Member, table: int, identifier: bytes) -> list[tuple[bytes, bytes]]:
    if table == LEGS:
        return [(identifier + index.to_bytes(4), row) for index, row in enumerate(member.legs)]
    return [(identifier + account, row) for account, row in member.affirmations]


def _instruction_row(tables: Tables, identifier: bytes, stored: bytes) -> bytes:
    """Follow a pointer. One that leads nowhere is returned as it is, and stops the node as a broken state."""
    if not pointer_number(stored):
        return stored
    if (row := tables.get(AFFIRMATIONS, OPEN_TAG + identifier)) is not None:
        return row
    member = _find_member(tables, identifier)
    return stored if member is None else member.row


def get_row(tables: Tables, table: int, key: bytes) -> bytes | None:
    if is_reserved_key(table, key):
        return None
    stored = tables.get(table, key)
    if table == INSTRUCTIONS:
        return None if stored is None else _instruction_row(tables, key, stored)
    if stored is None and (member := _find_member(tables, key[:32])):
        return dict(_rows_of(member, table, key[:32])).get(key)
    return stored


def iterate_rows(tables: Tables, table: int, prefix: bytes, after: bytes | None) -> Iterator[tuple[bytes, bytes]]:
    """Yield the rows with a prefix and a key above ``after``, in key order."""
    if table == INSTRUCTIONS:
        return ((key, _instruction_row(tables, key, row)) for key, row in tables.rows(table, prefix, after))
    first = int.from_bytes(after[:32]) if after else 0
    packed = (
        (key, row)
        for identifier, _ in tables.rows(INSTRUCTIONS, prefix[:32], (first - 1).to_bytes(32) if first else None)
        if (member := _find_member(tables, identifier))
        for key, row in _rows_of(member, table, identifier)
        if key.startswith(prefix) and key > (after or b"")
    )
    loose = ((key, row) for key, row in tables.rows(table, prefix, after) if not is_reserved_key(table, key))
    return merge(packed, loose, key=itemgetter(0))


def _open(tables: Tables, identifier: bytes) -> bool:
    """Make a member's rows loose before a write. Return whether its own row stands under ``OPEN_TAG``."""
    if member := _find_member(tables, identifier):
        for table in LEGS, AFFIRMATIONS:
            for key, row in _rows_of(member, table, identifier):
                tables.put(table, key, row)
        tables.put(AFFIRMATIONS, OPEN_TAG + identifier, member.row)
    return tables.get(AFFIRMATIONS, OPEN_TAG + identifier) is not None


def put_row(tables: Tables, table: int, key: bytes, value: bytes) -> None:
    if _open(tables, key[:32]) and table == INSTRUCTIONS:
        table, key = AFFIRMATIONS, OPEN_TAG + key
    tables.put(table, key, value)


def delete_row(tables: Tables, table: int, key: bytes) -> bool:
    if _open(tables, key[:32]) and table == INSTRUCTIONS:
        tables.delete(AFFIRMATIONS, OPEN_TAG + key)
    return tables.delete(table, key)


def records_may_differ(before: Tables, tables: Tables) -> bool:
    """Return whether the stored rows of one table may hide a change of another. All three then count as changed."""
    if all(before.table_root(table) == tables.table_root(table) for table in TRADE_TABLES):
        return False
    return has_trade_tables(before) and has_trade_tables(tables) and bool(last_number(before) or last_number(tables))


def _list_identifiers(before: Tables, tables: Tables) -> Iterator[bytes]:
    """Yield the instructions whose pointer, record or open row differs."""
    for table in TRADE_TABLES if records_may_differ(before, tables) else ():
        for key, old, new in differences(before.rest(table), tables.rest(table)):
            if table == INSTRUCTIONS and (pointer_number(old) or pointer_number(new)):
                yield key
            elif is_reserved_key(table, key):
                yield from (*decode_record(old), *decode_record(new)) if table == LEGS else (key[32:],)


def iterate_changes(before: Tables, tables: Tables, table: int, after: bytes | None) -> Iterator[_Change]:
    """Yield (key, old value, new value) of the rows that differ, in key order above ``after``."""
    identifiers = set(_list_identifiers(before, tables))

    def compare_members() -> Iterator[_Change]:
        for identifier in sorted(identifiers):
            old, new = (dict(iterate_rows(each, table, identifier, after)) for each in (before, tables))
            keys = sorted(key for key in old.keys() | new.keys() if old.get(key) != new.get(key))
            yield from ((key, old.get(key), new.get(key)) for key in keys)

    stored = differences(before.rest(table, after=after), tables.rest(table, after=after))
    loose = (each for each in stored if each[0][:32] not in identifiers and not is_reserved_key(table, each[0]))
    return merge(compare_members(), loose, key=itemgetter(0))
