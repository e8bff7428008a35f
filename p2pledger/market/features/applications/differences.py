"""Describes, in the application's own terms, how two executions of a block differ."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.applications import require_application
from p2pledger.market.features.applications.rows import (
    ApplicationEvent,
    CallResultRow,
    KeyedResultRow,
    ScheduledCall,
    StoreRow,
)
from p2pledger.market.features.applications.stored import entry_of
from p2pledger.primitives.applications.keys import decode_key, is_whole_key
from p2pledger.primitives.applications.values import decode_value
from p2pledger.primitives.chain.transactions import decode_scanned
from p2pledger.primitives.market.applications import CallApplication

type ChangedRows = dict[tuple[int, bytes], bytes | None]
"""The rows that a block has written, by table and key. A deleted one is None."""
_MAX_SHOWN: Final = 200
_MAX_LISTED: Final = 8


class Difference(NamedTuple):
    """The first row in which two executions differ. ``key`` is None unless it is a row of the store."""

    sentence: str
    key: tuple[Any, ...] | None


def changed_rows(before: core.Version, after: core.Version) -> ChangedRows:
    return dict(_changes(before, after))


def _changes(before: core.Version, after: core.Version) -> Iterator[tuple[tuple[int, bytes], bytes | None]]:
    for table in after.changed_tables(before):
        cursor = None
        while page := after.changes(before, table, cursor):
            yield from (((table, key), row) for key, _, row in page)
            cursor = page[-1][0]


def first_difference(parent: core.Version, here: ChangedRows, there: ChangedRows, place: str) -> Difference | None:
    """Compare two executions on ``parent``. The application's rows come first, since the others follow from them."""
    for table, key in sorted(here.keys() | there.keys(), key=lambda row: (row[0] != Table.PROGRAMS, row)):
        rows = [each.get((table, key), parent.get(table, key)) for each in (here, there)]
        parts = None
        if _is_stored(table, key):
            entries = [_entry_of(key, row) for row in rows]
            if entries[0][1] == entries[1][1]:  # Only the children of a long key may differ, and their rows follow.
                continue
            parts = decode_key(next(path for path, value in entries if value))
            name, (first, second) = f"the key {parts!r}", (_value_text(value) for _, value in entries)
        elif rows[0] != rows[1]:
            (name, first), (_, second) = (_describe(table, key, row) for row in rows)
        else:
            continue
        return Difference(f"{name} is {first:.{_MAX_SHOWN}} here, and {second:.{_MAX_SHOWN}} {place}", parts)
    return None


def describe_block(height: int, batches: Sequence[core.Columns], after: core.Version) -> str:
    """Name the application and the methods that a block has called."""
    version = require_application(Books(after))
    methods = Counter(
        operation.method
        for columns in batches
        for at in range(columns.count)
        for operation in decode_scanned(columns.transaction(at), columns.ids[32 * at :][:32]).transaction.operations
        if type(operation) is CallApplication
    )
    calls = ", ".join(f"{count} of {name!r}" for name, count in methods.most_common(_MAX_LISTED)) or "none"
    return (
        f"the application {version.name} ({version.digest.hex()[:16]}) may not be deterministic. "
        f"The calls in block {height} are: {calls}"
    )


def describe_writes(rows: ChangedRows) -> str:
    """List the first of the store's keys that a block has written, for a comparison with another node."""
    entries = [(row, *_entry_of(key, row)) for (table, key), row in rows.items() if _is_stored(table, key)]
    written = [(path, value) for row, path, value in entries if value or (row is None and is_whole_key(path))]
    listed = "; ".join(
        f"the key {decode_key(path)!r} is {_value_text(value):.{_MAX_SHOWN}}" for path, value in written[:_MAX_LISTED]
    )
    return f"It has written {len(written)} of the store's keys{': ' * bool(listed)}{listed}"


def _is_stored(table: int, key: bytes) -> bool:
    return (table, key[0]) == (StoreRow.table, StoreRow.kind)


def _entry_of(key: bytes, row: bytes | None) -> tuple[bytes, bytes]:
    return entry_of(key, StoreRow.decode(row) if row else None)


def _value_text(value: bytes) -> str:
    return repr(decode_value(value)) if value else "absent"


def _describe(table: int, key: bytes, row: bytes | None) -> tuple[str, str]:
    """Return the name and the content of a row, in the application's terms where it has any."""
    kind = key[0] if table == Table.PROGRAMS else None
    text: object
    if kind == ApplicationEvent.kind:
        event = ApplicationEvent.decode(row) if row else None
        name, text = f"event {int.from_bytes(key[1:9])}", event and f"{event.name} {decode_value(event.fields)!r}"
    elif kind == ScheduledCall.kind:
        call = ScheduledCall.decode(row) if row else None
        name, text = "a wake-up", call and f"{call.method} {decode_value(call.arguments)!r}"
    elif kind in (CallResultRow.kind, KeyedResultRow.kind):
        name = f"the result of transaction {key[9:41].hex()[:16]}"
        text = row and repr(decode_value(CallResultRow.decode(row).value))
    else:
        name, text = f"row {key.hex()} of the table {Table(table).name}", row and row.hex()
    return name, str(text or "absent")
