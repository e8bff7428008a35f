"""Updates the indexes (``reading/indexes.py``) at the end of a block, from the rows that the block changed.

The work is proportional to the block's writes. The compiled core does it for ``CORE_TABLES``.

Instructions in the records of trades have their own entries (``member_entries``). All else here concerns loose rows.

An upgrade may add indexes, each under a version gate. The existing rows must then be indexed too: for each such gate,
every block indexes the next ``BATCH`` rows and advances a cursor. If a block changes a row beyond the cursor, that row
is indexed later, when the cursor reaches it. Until the last batch is done, views and reorganisations scan the tables
instead of using the new indexes.

A scheduled task makes an idle network produce these blocks. It does no indexing itself, so it delays no other task.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.books import Books, Readable, decode_row
from p2pledger.engine.ledger.outcome import Fault
from p2pledger.engine.ledger.tables import PART_KEY_WIDTH, Table
from p2pledger.engine.ledger.trade_records import TRADE_TABLES, is_loose, record_number, stored_table
from p2pledger.market.containment import contain
from p2pledger.market.feature import Catalogue
from p2pledger.market.features.settlement.indexes import NewSide, member_entries
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.reading.indexes import (
    COMPLETE,
    GATES,
    ON_REQUEST,
    Index,
    IndexCount,
    IndexesByTable,
    IndexProgress,
    IndexRequest,
    by_generation,
    by_table,
    change_entries,
    progress_key,
    progress_of,
    stored_entries,
)
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate

CORE_TABLES: Final = frozenset(
    {Table.INSTRUCTIONS, Table.AFFIRMATIONS, Table.BENEFICIARIES, Table.CROSSINGS, Table.OFFERS}
)
"""The tables whose indexes the compiled core updates."""
BATCH: Final = 512
"""The number of pre-upgrade rows that one block indexes. Every four legs of an instruction count as one more row."""
_FIRST_PAGE: Final = 16
_PAGE: Final = 1_000
_ALL: Final = 2**31 - 1

type _Changes = defaultdict[Index[Any], Counter[bytes]]
type _Change = tuple[bytes, bytes | None, bytes | None]
"""A changed row: its key, and its encoded values before and after a block."""
type _Cursors = Mapping[Gate, bytes]
"""For each version gate in force, the position up to which older rows have been indexed."""


def _added_by(sources: IndexesByTable, gate: Gate) -> IndexesByTable:
    return by_table(each for kinds in sources.values() for kind in kinds.values() for each in kind if each.gate is gate)


def _indexes_of(sources: IndexesByTable, table: Table, key: bytes) -> tuple[Index[Any], ...]:
    kinds = sources[table]
    return kinds.get(b"") or kinds.get(key[:1], ())


def _position(table: Table, key: bytes) -> bytes:
    return bytes((table,)) + key


def _rows_after(sources: IndexesByTable, state: Readable, cursor: bytes) -> Iterator[tuple[Table, bytes, bytes]]:
    """Yield the loose rows of all indexed kinds that lie beyond a cursor."""
    for table, kinds in sources.items():
        if cursor[:1] <= bytes((table,)):
            after = cursor[1:] if cursor[:1] == bytes((table,)) else None
            for prefix in kinds:
                rows = queries.rows(state, stored_table(table), prefix, after)
                yield from ((table, key, data) for key, data in rows if is_loose(table, key, data))


def _note(
    indexes: Sequence[Index[Any]], changes: _Changes, books: Books, key: bytes, data: bytes | None, sign: int
) -> None:
    if data is not None and indexes:
        row = decode_row(indexes[0].row, data)
        for index in indexes:
            if entries := index.entries_of(books, key, row):
                counts = changes[index]
                for entry in entries:
                    counts[entry] += sign


def _needs_indexing(parent: core.Version, version: core.Version, table: Table) -> bool:
    if table not in ON_REQUEST:
        return True
    key = IndexRequest.key(bytes((table,)))
    return version.get(IndexRequest.table, key) != parent.get(IndexRequest.table, key)


def _if_loose(table: Table, key: bytes, stored: bytes | None) -> bytes | None:
    return stored if is_loose(table, key, stored) else None


def _changed_rows(
    sources: IndexesByTable, parent: core.Version, version: core.Version, table: Table
) -> Iterator[_Change]:
    """Yield the rows of a table that a block changed, then the unchanged rows whose index entries depend on those."""
    indexes = [index for kinds in sources[table].values() for index in kinds]
    inputs = [(kind.prefix(), index.row_prefix) for index in indexes for kind in index.inputs]
    dependants: set[bytes] = set()
    kinds = {*sources[table], *(other for other, _ in inputs)}
    last, limit = None, _FIRST_PAGE
    while page := version.changes(parent, stored_table(table), last, limit):
        if table in TRADE_TABLES:
            yield from ((key, _if_loose(table, key, old), _if_loose(table, key, new)) for key, old, new in page)
        else:
            yield from page
        dependants.update(own + key[1:] for other, own in inputs for key, _, _ in page if key.startswith(other))
        last, limit = page[-1][0], _PAGE
        if kinds.isdisjoint((b"", last[:1])):  # Pass over the other rows of a kind without an index, such as holders.
            last, limit = last[:1].ljust(len(last), b"\xff"), _FIRST_PAGE
    for key in sorted(dependants):
        if (data := version.get(table, key)) == parent.get(table, key):
            yield key, data, data


def _note_members(changes: _Changes, state: Readable, identifiers: Iterable[bytes], sign: int) -> None:
    books = Books(state)
    for identifier in identifiers:
        if number := record_number(state, identifier):
            for index, entry in member_entries(books, identifier, number):
                changes[index][entry] += sign


def _changed_instructions(parent: core.Version, version: core.Version) -> set[bytes]:
    """Return the instructions whose rows a block has changed, or has moved to another record."""
    identifiers: set[bytes] = set()
    for table in (*TRADE_TABLES, stored_table(Table.INSTRUCTIONS)):
        identifiers.update(key[:32] for key, _, _ in version.changes(parent, table, None, _ALL))
    return identifiers


def _changes(
    sources: IndexesByTable, parent: core.Version, version: core.Version, tables: Sequence[Table], cursors: _Cursors
) -> _Changes:
    changes: _Changes = defaultdict(Counter)
    before, after = Books(parent), Books(version)
    is_complete = len(cursors) == len(GATES) and all(each == COMPLETE for each in cursors.values())
    for table in tables:
        for key, old, new in _changed_rows(sources, parent, version, table):
            if not (indexes := _indexes_of(sources, table, key)):
                continue
            if not is_complete:
                indexes = tuple(each for each in indexes if _position(table, key) <= cursors.get(each.gate, b""))
            _note(indexes, changes, before, key, old, -1)
            _note(indexes, changes, after, key, new, 1)
    if Table.INSTRUCTIONS in tables:
        identifiers = _changed_instructions(parent, version)
        _note_members(changes, parent, identifiers, -1)
        _note_members(changes, version, identifiers, 1)
    return changes


def _add_batch(sources: IndexesByTable, changes: _Changes, version: core.Version, cursor: bytes) -> bytes:
    """Compute the index entries of the next rows from before an upgrade, and return the new cursor."""
    books, cost = Books(version), 0
    for table, key, data in _rows_after(sources, version, cursor):
        _note(_indexes_of(sources, table, key), changes, books, key, data, 1)
        cost += 1 + (decode_row(InstructionRow, data).legs_there // 4 if table is InstructionRow.table else 0)
        if cost >= BATCH:
            return _position(table, key)
    return COMPLETE


def _first_cursor(sources: IndexesByTable, parent: core.Version, gate: Gate) -> bytes:
    with_rows = filter(parent.count, sources)
    return b"" if any(_is_indexed(sources, table, (gate,)) for table in with_rows) else COMPLETE


def _is_indexed(sources: IndexesByTable, table: int, gates: Container[Gate]) -> bool:
    return table in sources and any(each.gate in gates for kind in sources[Table(table)].values() for each in kind)


def update_indexes(
    sources: IndexesByTable, parent: core.Version, version: core.Version, block: BlockContext, *, in_bulk: bool
) -> tuple[core.Version, tuple[Fault, ...]]:
    """Return the state after a block with its indexes, and the fault of an index function if there was one."""
    books = Books(version)
    stored = {gate: progress_of(books, gate) for gate in GATES if block.has(gate)}
    if any(row and row.has_failed for row in stored.values()):
        stored = {}
    cursors = {gate: row.cursor if row else _first_cursor(sources, parent, gate) for gate, row in stored.items()}
    unfinished = [gate for gate, cursor in cursors.items() if cursor != COMPLETE]
    changed = [Table(table) for table in version.changed_tables(parent) if _is_indexed(sources, table, cursors)]
    tables = [table for table in changed if _needs_indexing(parent, version, table)]
    if not (unfinished or tables or version.scan(NewSide.table, NewSide.prefix(), limit=1)):
        return version, ()
    faults: tuple[Fault, ...] = ()
    with version.branch() as branch:
        needs_core = Gate.VIEW_INDEXES not in unfinished and not CORE_TABLES.isdisjoint(tables)
        asset_cursor = cursors.get(Gate.OPEN_BUSINESS_FOLLOWS, b"")
        is_done_by_core = needs_core and in_bulk and branch.index_instructions(parent, version, asset_cursor)
        try:
            rest = [table for table in tables if not (is_done_by_core and table in CORE_TABLES)]
            changes = _changes(sources, parent, version, rest, cursors)
            for gate in unfinished:
                if stored[gate] or block.has(Gate.OPEN_BUSINESS_FOLLOWS):  # Version 5 begins one block later.
                    cursors[gate] = _add_batch(_added_by(sources, gate), changes, version, cursors[gate])
        except Exception as error:
            # Only a node whose core did its part knows that the fault is not in the part that the core replaces.
            faults = (contain(error, block, "index", b"", is_final=is_done_by_core or not needs_core),)
            changes, cursors = defaultdict(Counter), dict.fromkeys(cursors, b"")
        for index, counts in changes.items():
            change_entries(branch, index, counts)
        books = Books(branch)
        for key, _ in list(books.rows(NewSide)):  # None is left if the core has done its part.
            books.put(NewSide, key, None)
        for gate, cursor in cursors.items():
            if (progress := IndexProgress(cursor, has_failed=bool(faults))) != stored[gate]:
                books.put(IndexProgress, progress_key(gate), progress)
                if cursor != COMPLETE and not faults:
                    schedule(books, block.time_ms + 1, DueKind.INDEX_ROWS, bytes(32))
        books.post(branch)
        indexed = branch.commit()
    version.release()
    return indexed, faults


def request_block(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: makes an idle network produce the block that indexes the next batch."""
    return 1


def check_indexes(catalogue: Catalogue, state: Readable) -> Iterator[str]:
    """Check that each index has exactly the entries of the rows up to its gate's cursor, in order."""
    books = Books(state)
    expected: _Changes = defaultdict(Counter)
    for gate in GATES:
        sources, progress = _added_by(catalogue.indexes, gate), progress_of(books, gate) or IndexProgress(b"")
        if progress.has_failed:
            yield "the indexes were abandoned after a fault"
            return
        for table, key, data in _rows_after(sources, state, b""):
            if _position(table, key) > progress.cursor:
                break
            _note(_indexes_of(sources, table, key), expected, books, key, data, 1)
    _note_members(expected, state, (key for key, _ in queries.rows(state, stored_table(Table.INSTRUCTIONS))), 1)
    indexes = [index for feature in catalogue for index in feature.indexes]
    for index in [*indexes, *(by_generation(index) for index in indexes if index.generations)]:
        if index.width:
            agrees = list(stored_entries(state, index)) == sorted(expected[index].elements())
        else:
            prefix = IndexCount.prefix(bytes((index.number,)))
            counts = {(prefix + each).ljust(PART_KEY_WIDTH, b"\0"): count for each, count in expected[index].items()}
            agrees = {key: row.count for key, row in books.rows(IndexCount, prefix)} == counts
        if not agrees:
            yield f"index {index.number} of {index.row.__name__} differs from its rows"
