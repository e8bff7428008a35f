"""Updates the indexes (``reading/indexes.py``) at the end of a block, from the rows that the block changed.

The work is proportional to the block's writes. The compiled core does it for ``CORE_TABLES``.

After an upgrade, each block also indexes ``BATCH`` older rows. A changed row beyond the cursor is left to its batch.
The scheduled task only asks for the next block, so it causes no backlog. Views scan until the last batch is done.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, Final, TypeAlias

from p2pledger import core
from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.books import Books, Readable, decoded_row
from p2pledger.engine.ledger.outcome import Fault
from p2pledger.engine.ledger.rule import BlockContext
from p2pledger.engine.ledger.tables import PART_KEY_WIDTH, Table
from p2pledger.market.containment import contain
from p2pledger.market.feature import Catalogue
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.reading.indexes import (
    COMPLETE,
    ON_REQUEST,
    Index,
    IndexCount,
    IndexesByTable,
    IndexProgress,
    IndexRequest,
    change_entries,
    progress_of,
    stored_entries,
)
from p2pledger.primitives.chain.versions import Gate

CORE_TABLES: Final = frozenset({Table.INSTRUCTIONS, Table.AFFIRMATIONS, Table.BENEFICIARIES, Table.CROSSINGS})
"""The tables whose indexes the compiled core updates."""
BATCH: Final = 512
"""Older rows that one block indexes. Four legs of an instruction count as one more row."""
_FIRST_PAGE: Final = 16
_PAGE: Final = 1_000

_Changes: TypeAlias = defaultdict[Index[Any], Counter[bytes]]
_Change: TypeAlias = tuple[bytes, bytes | None, bytes | None]
"""A key, and its row before and after a block."""


def _indexes_of(sources: IndexesByTable, table: Table, key: bytes) -> tuple[Index[Any], ...]:
    kinds = sources[table]
    return kinds.get(b"") or kinds.get(key[:1], ())


def _position(table: Table, key: bytes) -> bytes:
    return bytes((table,)) + key


def _rows_after(sources: IndexesByTable, state: Readable, cursor: bytes) -> Iterator[tuple[Table, bytes, bytes]]:
    """Yield the rows of all indexed kinds that lie beyond a cursor."""
    for table, kinds in sources.items():
        if cursor[:1] <= bytes((table,)):
            after = cursor[1:] if cursor[:1] == bytes((table,)) else None
            for prefix in kinds:
                yield from ((table, key, data) for key, data in queries.rows(state, table, prefix, after))


def _note(
    sources: IndexesByTable, changes: _Changes, books: Books, table: Table, key: bytes, data: bytes | None, sign: int
) -> None:
    if data is not None and (indexes := _indexes_of(sources, table, key)):
        row = decoded_row(indexes[0].row, data)
        for index in indexes:
            counts = changes[index]
            for entry in index.entries_of(books, key, row):
                counts[entry] += sign


def _needs_indexing(parent: core.Version, version: core.Version, table: Table) -> bool:
    if table not in ON_REQUEST:
        return True
    key = IndexRequest.key(bytes((table,)))
    return version.get(IndexRequest.table, key) != parent.get(IndexRequest.table, key)


def _changed_rows(
    sources: IndexesByTable, parent: core.Version, version: core.Version, table: Table
) -> Iterator[_Change]:
    """Yield the changed rows of a table, then the unchanged ones whose inputs changed."""
    indexes = [index for kinds in sources[table].values() for index in kinds]
    inputs = [(kind.prefix(), index.row_prefix) for index in indexes for kind in index.inputs]
    dependants: set[bytes] = set()
    kinds = {*sources[table], *(other for other, _ in inputs)}
    last, limit = None, _FIRST_PAGE
    while page := version.changes(parent, table, last, limit):
        yield from page
        dependants.update(own + key[1:] for other, own in inputs for key, _, _ in page if key.startswith(other))
        last, limit = page[-1][0], _PAGE
        if kinds.isdisjoint((b"", last[:1])):  # Pass over the other rows of a kind without an index, such as holders.
            last, limit = last[:1].ljust(len(last), b"\xff"), _FIRST_PAGE
    for key in sorted(dependants):
        if (data := version.get(table, key)) == parent.get(table, key):
            yield key, data, data


def _changes(
    sources: IndexesByTable, parent: core.Version, version: core.Version, tables: Iterable[Table], cursor: bytes
) -> _Changes:
    changes: _Changes = defaultdict(Counter)
    before, after = Books(parent), Books(version)
    for table in tables:
        for key, old, new in _changed_rows(sources, parent, version, table):
            if _position(table, key) <= cursor:
                _note(sources, changes, before, table, key, old, -1)
                _note(sources, changes, after, table, key, new, 1)
    return changes


def _add_batch(sources: IndexesByTable, changes: _Changes, version: core.Version, cursor: bytes) -> bytes:
    """Note the entries of the next older rows, and return the new cursor."""
    books, cost = Books(version), 0
    for table, key, data in _rows_after(sources, version, cursor):
        _note(sources, changes, books, table, key, data, 1)
        cost += 1 + (decoded_row(InstructionRow, data).legs_there // 4 if table is InstructionRow.table else 0)
        if cost >= BATCH:
            return _position(table, key)
    return COMPLETE


def update_indexes(
    sources: IndexesByTable, parent: core.Version, version: core.Version, place: BlockContext, *, in_bulk: bool
) -> tuple[core.Version, tuple[Fault, ...]]:
    """Return the state after a block with its indexes, and the fault of an index function if there was one."""
    if not place.has(Gate.VIEW_INDEXES):
        return version, ()
    stored = progress_of(Books(version))
    changed = [Table(table) for table in version.changed_tables(parent) if table in sources]
    tables = [table for table in changed if _needs_indexing(parent, version, table)]
    if stored is None:
        has_older_rows = any(parent.count(table) for table in sources)
        cursor = b"" if has_older_rows else COMPLETE
    elif stored.has_failed:
        return version, ()
    else:
        cursor = stored.cursor
    if cursor == COMPLETE and not tables:
        return version, ()
    faults: tuple[Fault, ...] = ()
    with version.branch() as branch:
        needs_core = cursor == COMPLETE and not CORE_TABLES.isdisjoint(tables)
        is_done_by_core = needs_core and in_bulk and branch.index_instructions(parent, version)
        try:
            rest = [table for table in tables if not (is_done_by_core and table in CORE_TABLES)]
            changes = _changes(sources, parent, version, rest, cursor)
            progress = IndexProgress(
                _add_batch(sources, changes, version, cursor) if stored and cursor != COMPLETE else cursor
            )
        except Exception as error:
            # Only a node whose core did its part knows that the fault is not in the part that the core replaces.
            faults = (contain(error, place, "index", b"", is_final=is_done_by_core or not needs_core),)
            changes, progress = defaultdict(Counter), IndexProgress(b"", has_failed=True)
        for index, counts in changes.items():
            change_entries(branch, index, counts)
        if progress != stored:
            books = Books(branch)
            books.put(IndexProgress, IndexProgress.key(), progress)
            if progress.cursor != COMPLETE and not faults:
                schedule(books, place.time_ms + 1, DueKind.INDEX_ROWS, bytes(32))
            books.post(branch)
        indexed = branch.commit()
    version.release()
    return indexed, faults


def request_block(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: makes an idle network produce the block that indexes the next batch."""
    return 1


def check_indexes(catalogue: Catalogue, state: Readable) -> Iterator[str]:
    """Check that each index has exactly the entries of the rows up to the cursor, in order."""
    books, sources = Books(state), catalogue.indexes
    progress = progress_of(books) or IndexProgress(b"")
    if progress.has_failed:
        yield "the indexes were abandoned after a fault"
        return
    expected: _Changes = defaultdict(Counter)
    for table, key, data in _rows_after(sources, state, b""):
        if _position(table, key) > progress.cursor:
            break
        _note(sources, expected, books, table, key, data, 1)
    for index in (index for feature in catalogue.features for index in feature.indexes):
        if index.width:
            agrees = list(stored_entries(state, index)) == sorted(expected[index].elements())
        else:
            prefix = IndexCount.prefix(bytes((index.number,)))
            counts = {(prefix + each).ljust(PART_KEY_WIDTH, b"\0"): count for each, count in expected[index].items()}
            agrees = {key: row.count for key, row in books.rows(IndexCount, prefix)} == counts
        if not agrees:
            yield f"index {index.number} of {index.row.__name__} differs from its rows"
