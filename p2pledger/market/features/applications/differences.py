"""Describes, in the application's own terms, how two executions of a block differ."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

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
from p2pledger.primitives.applications.values import decode_key, decode_value
from p2pledger.primitives.chain.transactions import decode_scanned
from p2pledger.primitives.market.applications import CallApplication

ChangedRows: TypeAlias = dict[tuple[int, bytes], bytes | None]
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
        own, other = (each.get((table, key), parent.get(table, key)) for each in (here, there))
        if own != other:
            (name, first), (_, second) = (_describe(table, key, row) for row in (own, other))
            sentence = f"{name} is {first:.{_MAX_SHOWN}} here, and {second:.{_MAX_SHOWN}} {place}"
            return Difference(sentence, decode_key(key[1:]) if _is_stored(table, key) else None)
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
    written = [_describe(*place, row) for place, row in rows.items() if _is_stored(*place)]
    listed = "; ".join(f"{name} is {text:.{_MAX_SHOWN}}" for name, text in written[:_MAX_LISTED])
    return f"It has written {len(written)} of the store's keys{': ' * bool(listed)}{listed}"


def _is_stored(table: int, key: bytes) -> bool:
    return (table, key[0]) == (StoreRow.table, StoreRow.kind)


def _describe(table: int, key: bytes, row: bytes | None) -> tuple[str, str]:
    """Return the name and the content of a row, in the application's terms where it has any."""
    kind = key[0] if table == Table.PROGRAMS else None
    text: object
    if kind == StoreRow.kind:
        name, text = f"the key {decode_key(key[1:])!r}", row and repr(decode_value(StoreRow.decode(row).value))
    elif kind == ApplicationEvent.kind:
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
