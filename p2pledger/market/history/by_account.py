"""The history of a final block by account, which the index of a node keeps (``market/index/``).

It is derived from the block's outcome and batches when the block is re-executed. Common events go through the core
(``in_core.py``) into packed records (``packed.py``), without an object for each row. This module defines the result,
and handles all other events. An account's entries are:

    movements of its units              in the order in which they were made, each with its transaction
    instructions, offers, payments,     once a block, from the status before it to the one after it, with the last
    regulatory orders and escrows       transaction that changed it
    that concern it

A record's retirement from the state is not an event. Rows of REPLAY are not kept, since the outcomes of the
transactions say the same. ``marks.py`` has the keys by which records are found, and ``subjects.py`` the
postings by which a security's events and the transactions that name a party are found.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books, RowWritten
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.ledger.trade_records import TRADE_TABLES, estimate_trade_rows, has_records, stored_table
from p2pledger.market.features.exchange.executions import executions_of
from p2pledger.market.features.programs.running import Run
from p2pledger.market.history import marks
from p2pledger.market.history.causes import causes_of
from p2pledger.market.history.execution_streams import streams_of
from p2pledger.market.history.in_core import Rest, events_in_core
from p2pledger.market.history.marks import Change, Mark
from p2pledger.market.history.packed import (
    OF_ACCOUNT,
    RECENT,
    SUBTREES,
    Journal,
    Packed,
    packed_of,
    places_of,
    views_of,
)
from p2pledger.market.history.program_streams import streams_of_runs
from p2pledger.market.history.report import movement_of, reported_items
from p2pledger.market.history.statuses import STATUS_EVENTS, reference_of, status_entries
from p2pledger.market.history.subjects import instruction_keys, security_keys, with_named
from p2pledger.market.history.subtrees import changed_subtrees
from p2pledger.market.holdings.movement import Movement
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.market.offers import PlaceOffer
from p2pledger.primitives.responses.executions import ExecutionEntry
from p2pledger.primitives.responses.history import VIEW_INDEX_KINDS, History

_MOVEMENT: Final = 0
_REPLAY, _INSTRUCTIONS, _SHARED = map(int, (Table.REPLAY, Table.INSTRUCTIONS, Table.SHARED))
_NOT_IN_SHARED: Final = bytes({*marks.UNKEPT_KINDS, *VIEW_INDEX_KINDS})
_NOT_IN_RECENT: Final = bytes(set(range(256)).difference(VIEW_INDEX_KINDS))
_AFTER_MOVEMENTS: Final = 1 << 30
_AFTER_INSTRUCTIONS: Final = 1 << 31
"""The sort position, within one transaction, of status events that follow those of instructions."""
_PAGE: Final = 10_000
_PIECE_BYTES: Final = 262_144
_PIECE_ROWS: Final = 2_048


def first_history(block: Block, state: core.Version) -> History:
    """Return the first history entry of a new index: all rows of the state after ``block``, and no events."""
    history, spaces = stream_first_history(block, state)
    parts = {space: records for space, _, pieces in spaces if (records := b"".join(pieces))}
    return replace(history, **views_of(Packed(block.height, {**parts, **packed_of(history).parts})))


def stream_first_history(block: Block, state: core.Version) -> tuple[History, list[tuple[int, int, Iterator[bytes]]]]:
    """Return ``first_history`` without its rows, and the rows as streams, for a state of any size.

    Each stream is (key space, upper bound on its number of rows, pieces of sorted records).
    """
    empty, header, height = core.empty_state(KEY_WIDTHS), block.header, block.height

    def read_pieces(table: int, skipped: bytes) -> Iterator[bytes]:
        after = None
        while found := state.export_chunk(table, after, _PIECE_BYTES):
            chunk, after = found
            with empty.branch() as branch:
                branch.import_chunk(chunk)
                piece = branch.commit()
            yield core.changed_records(empty, piece, stored_table(table), height, skipped)

    def read_trade_rows(table: int) -> Iterator[bytes]:
        after = None
        while page := state.scan(table, b"", after, _PIECE_ROWS):
            yield b"".join([core.pack_record(key, height, row) for key, row in page])
            after = page[-1][0]

    tables = state.changed_tables(empty)
    kept = [(table, table, _NOT_IN_SHARED if table == _SHARED else b"") for table in tables if table != _REPLAY]
    subtrees = b"".join([changed_subtrees(empty, state, table, height, b"") for _, table, _ in kept])
    if _SHARED in tables:
        kept.append((RECENT, _SHARED, _NOT_IN_RECENT))
    history = History(
        *(height, block.id, header.time_ms, b"", b"", {}),
        header=header.encode(),
        tables=_roots(state, tables),
        **views_of(Packed(height, {SUBTREES: subtrees} if subtrees else {})),
    )
    spaces = {space: (state.count(table), read_pieces(table, skipped)) for space, table, skipped in kept}
    if state.count(_INSTRUCTIONS) and has_records(state):
        counts = {table: state.count(table) for table in map(int, TRADE_TABLES)}
        counts |= estimate_trade_rows(counts)
        for table in map(int, TRADE_TABLES):
            if state.count(table):
                spaces[stored_table(table)] = spaces[table]
            spaces[table] = counts[table], read_trade_rows(table)
    return history, [(space, *stream) for space, stream in spaces.items()]


def history_of(block: Block, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]) -> History:
    """Return the history of a block that was executed with these batches on the state ``before``."""
    header, after, retired = block.header, outcome.version, marks.retired_places(outcome)
    tables, states = after.changed_tables(before), (after, before)
    parts = _parts(before, after, tables, header.height)
    unusual = list(marks.unusual_transactions(outcome, batches))
    found = {*marks.record_marks(retired), *marks.transaction_marks(outcome, unusual, states)}
    if Table.BENEFICIARIES in parts:
        found |= marks.share_marks(parts[Table.BENEFICIARIES])
    executions: list[ExecutionEntry] = []
    if (rest := events_in_core(header, before, outcome, batches, parts)) is None:
        report = list(reported_items(outcome, batches))
        executions = executions_of(before, after, header.time_ms, report) if Table.ORDER_BOOKS in parts else []
        rest = _all_of(report, parts, found)
        rest.journal.add_streams(streams_of(after, executions))
        found.update(marks.order_marks(executions))
    writers = _add_report(rest, header.height, before, outcome, executions, found) if rest.report else {}
    found.update(_add_statuses(rest, parts, writers, set(retired), before, after))
    for table in parts:
        if marks.is_searched(table) and table not in rest.searched:
            # The records lack the views' indexes, which are most of the changes, and are not searched.
            changes = ((key, before.get(table, key), row) for key, _, row in core.read_records(parts[table]))
            found.update(marks.row_marks(table, changes, states))
    packed = rest.journal.packed(header.height, parts, rest.places + places_of(found, header.height))
    return History(
        *(header.height, block.id, header.time_ms, outcome.ids, outcome.codes, outcome.rules),
        header=header.encode(),
        tables=_roots(after, tables),
        retirement=marks.encode_retirement(after, retired) if retired else b"",
        **views_of(with_named(packed, outcome, batches, unusual)),
    )


def _parts(before: core.Version, after: core.Version, tables: Sequence[int], height: int) -> dict[int, bytes]:
    """Return the packed records of a block's changed rows and Merkle subtrees, by table or key space."""
    parts = {
        table: core.changed_records(before, after, table, height, _NOT_IN_SHARED if table == _SHARED else b"")
        for table in tables
        if table != _REPLAY
    }
    stored = dict(parts)
    for table in map(int, TRADE_TABLES) if _INSTRUCTIONS in parts and has_records(after) else ():
        stored[table] = parts[stored_table(table)] = core.changed_records(
            before, after, stored_table(table), height, b""
        )
        if not stored[table]:
            del stored[table]
    subtrees = [changed_subtrees(before, after, table, height, records) for table, records in stored.items()]
    if _SHARED in parts:
        parts[RECENT] = core.changed_records(before, after, _SHARED, height, _NOT_IN_RECENT)
    parts[SUBTREES] = b"".join(subtrees)
    return {space: records for space, records in parts.items() if records}


def _roots(state: core.Version, tables: Sequence[int]) -> list[tuple[int, bytes, int]]:
    return [(table, state.table_root(table), state.count(table)) for table in tables]


def _changes(before: core.Version, after: core.Version, table: int) -> Iterator[Change]:
    last = None
    while page := after.changes(before, table, last, _PAGE):
        yield from page
        last = page[-1][0]


def _all_of(report: Sequence[tuple[int | None, object]], parts: Mapping[int, bytes], found: set[Mark]) -> Rest:
    """Return a ``Rest`` that hands all of a block's events to Python, for when the core has made none.

    The search keys of the changed instructions are added to ``found``.
    """
    touched: set[tuple[bytes, int]] = set()
    writers: dict[bytes, int] = {}
    for index, item in report:
        number = 0 if index is None else index + 1
        if isinstance(item, Movement):
            touched.add((item.source_spot.reference or item.target_spot.reference, number))
        elif isinstance(item, RowWritten):
            touched.add((item.key, number))
            if item.table == _INSTRUCTIONS:
                writers[item.key] = number
    keys = [[key[:32] for key, _, _ in core.read_records(parts.get(table, b""))] for table in marks.OF_INSTRUCTIONS]
    found.update(marks.own_marks(set().union(*keys), touched))
    instructions = [(position, writers.get(key, 0)) for position, key in enumerate(keys[0])]
    return Rest(Journal(), b"", [(0, *each) for each in report], instructions, ())


def _add_report(
    rest: Rest,
    height: int,
    before: core.Version,
    outcome: Outcome,
    executions: Sequence[ExecutionEntry],
    found: set[Mark],
) -> dict[marks.Place, int]:
    """Add a block's movements and program runs to its event journal.

    Return, for each written row, the number of the last transaction that wrote it. Marks of the earlier ones are
    added to ``found``.
    """
    explained = causes_of(before, outcome.version, (each[1:] for each in rest.report), height, executions)
    causes = {account: iter(own) for account, own in explained.items()}
    writers: dict[marks.Place, int] = {}
    runs: list[tuple[int, Run]] = []
    for position, index, item in rest.report:
        number, written = 0 if index is None else index + 1, None
        moved = movement_of(item) if isinstance(item, core.PlainMovement) else item
        if isinstance(moved, Movement):
            source, target = moved.source or b"", moved.target or b""
            entry = (
                number, _MOVEMENT, moved.asset, moved.amount,
                source, int(moved.source_spot.bucket), moved.source_spot.reference,
                target, int(moved.target_spot.bucket), moved.target_spot.reference,
                moved.cause.value, moved.operation,
            )  # fmt: skip
            accounts = (source, target) if source and target and source != target else (source or target,)
            event = entry, *[next(causes[account]) for account in accounts]
            keys = *(OF_ACCOUNT + account for account in accounts), *security_keys([moved.asset])
            rest.journal.add(event, keys, number, position)
            if isinstance(item, core.PlainMovement) and item.code == PlaceOffer.code:
                written = int(Table.OFFERS), item.controller
        elif isinstance(item, RowWritten):
            written = item.table, item.key
        elif isinstance(item, Run):
            runs.append((number, item))
        if written:
            other = writers.get(written, number)
            writers[written] = max(number, other)
            if other != number and written[0] != _INSTRUCTIONS:  # An instruction has a mark of each writer.
                found.add((marks.rewritten_mark(*written), min(number, other)))
    rest.journal.add_streams(streams_of_runs(outcome.ids, runs))
    return writers


def _add_statuses(
    rest: Rest,
    parts: Mapping[int, bytes],
    writers: Mapping[marks.Place, int],
    retired: set[marks.Place],
    before: core.Version,
    after: core.Version,
) -> list[Mark]:
    """Add the status events of changed rows to the journal, and return the search keys of the rows' references."""
    changed = [
        (table, change, _AFTER_INSTRUCTIONS, writers.get((table, change[0]), 0))
        for table in parts
        if table in STATUS_EVENTS and table != _INSTRUCTIONS
        for change in _changes(before, after, table)
    ]
    records = core.read_records(parts[_INSTRUCTIONS]) if rest.instructions else []
    for position, writer in rest.instructions:
        key, _, row = records[position]
        changed.append((_INSTRUCTIONS, (key, before.get(_INSTRUCTIONS, key), row), _AFTER_MOVEMENTS + position, writer))
    if not changed:
        return []
    books, references = (Books(before), Books(after)), []
    for table, (key, old, new), position, writer in changed:
        if old and new is None and (table, key) in retired:
            if table == _INSTRUCTIONS:
                references.append((key, reference_of(old)))
            continue
        entries, accounts, reference = status_entries(table, (key, old, new), writer, (before, after), books)
        keys = [OF_ACCOUNT + account for account in accounts]
        if table == _INSTRUCTIONS:
            keys += instruction_keys(books[new is not None], key)
        for entry in entries:
            rest.journal.add((entry,), keys, writer, position)
        if old is None:
            references.append((key, reference))
    return [(marks.reference_mark(text), int.from_bytes(key[:3], "big")) for key, text in references if text]
