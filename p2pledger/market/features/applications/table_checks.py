"""Checks that a version can read the rows of its tables. A rehearsal and a sandbox do it after an upgrade."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.features.applications.running import code_in_force
from p2pledger.market.features.applications.stored import scan_store
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.applications.keys import decode_key, encode_key
from p2pledger.primitives.applications.tables import Table, tables_in
from p2pledger.primitives.applications.values import decode_stored


def unreadable_rows(state: Readable, block: BlockContext) -> Iterator[str]:
    """Describe the first row of each table that does not fit it.

    A version may declare a name twice, for the rows before and after its migration. A row must then fit either.
    """
    books = Books(state)
    tables = tables_in(code_in_force(books, block).modules)
    for name in sorted({each.name for each in tables}):
        declared = [each for each in tables if each.name == name]
        for key, value in scan_store(books, encode_key(name)):
            parts, row = decode_key(key), decode_stored(value)
            if all(problems := [_problem_of(each, parts, row) for each in declared]):
                yield f"the row {parts!r:.200} cannot be read: {problems[-1]}"
                break


def _problem_of(table: Table[Any, Any], key: tuple[Any, ...], row: object) -> str:
    try:
        table.decode_entry(key, row)
    except Exception as error:  # A constructor is user code.
        return str(error) or type(error).__name__
    return ""
