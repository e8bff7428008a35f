"""What a final block did, told by account: the index of a node keeps it (``market/index/``).

It is worked out from the block's outcome and its batches, by whoever executes the block again. The bulk of a great
block are plain transfers between few accounts; these go through here without an object for each. What an account hears
of:

    movements of its units              in the order in which they were made, each with its transaction
    instructions, offers, payments,     once a block, from the status before it to the one after it, with the last
    regulatory orders and escrows       transaction that changed it
    that concern it

Retirement is no event: nothing happens to a record that leaves the state. Rows of REPLAY are not kept, since the
outcomes of the transactions say the same. ``marks.py`` has the keys by which records are found.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import fields
from operator import itemgetter
from struct import Struct
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Written
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.market.catalogue import FEATURES
from p2pledger.market.feature import NotApplicable, StatusEvents
from p2pledger.market.features.exchange.executions import executions_of
from p2pledger.market.features.programs.running import Run
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.history import marks
from p2pledger.market.history.causes import causes_of
from p2pledger.market.history.execution_streams import streams_of
from p2pledger.market.history.program_streams import streams_of_runs
from p2pledger.market.history.report import movement_of, told
from p2pledger.market.history.subtrees import changed_groups
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import Value, decode_own
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.responses.history import History, RowVersion

__all__ = ["first_history", "history_of"]

_MOVEMENT: Final = 0
_DEALING: Final = 1
_FREE: Final = int(Bucket.FREE)
_OWNER: Final = Cause.OWNER.value
_INSTRUCTIONS, _LEGS, _AFFIRMATIONS = map(int, marks.OF_INSTRUCTIONS)
"""The core reads a plain number several times faster than a member of ``Table``."""
_PAGE: Final = 10_000
_MANY_ROWS: Final = 1_000
"""The length of one scan."""
_Change = tuple[bytes, bytes | None, bytes | None]
"""A key, and its row before and after a block."""
_POSITIONS: Final = {field.name: at for at, field in enumerate(fields(InstructionRow), 1)}
_BY, _COUNTERPARTY, _REFERENCE, _LOCKED = itemgetter("by", "counterparty", "reference", "irrevocable")(_POSITIONS)
_PAIR: Final = _POSITIONS["pair"]
_LEG_SIDES: Final = Struct("4x32s2x32s").unpack_from
"""The two accounts with which the row of a leg begins."""
_STANDING: Final = itemgetter(*itemgetter("processing", "matched", "settlement", "reason")(_POSITIONS))
_PARTICIPANTS, _AFFIRMED, _IS_PRINCIPAL = itemgetter("participants", "affirmed", "is_principal")(_POSITIONS)
_STATUSES: Final[dict[tuple[Value, bool, bool], str]] = {}
"""The status of an instruction, by the few values that decide it."""
_STATUS_EVENTS: Final = {
    each.row.table: each
    for feature in FEATURES
    if not isinstance(feature.statement, NotApplicable)
    for each in feature.statement
    if isinstance(each, StatusEvents)
}


def first_history(block: Block, state: core.Version) -> History:
    """Return the rows of the state with which an index begins. It has no events."""
    empty, header = core.empty_state(KEY_WIDTHS), block.header
    changes = _changes(empty, state)
    return History(
        *(block.height, block.id, header.time_ms, b"", b"", {}, {}),
        rows=_rows(changes),
        header=header.encode(),
        tables=_tables(changes, state),
        subtrees=_subtrees(changes, empty, state),
    )


def history_of(block: Block, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]) -> History:
    """What a block did to the state ``before`` it, executed with these batches."""
    entries: defaultdict[bytes, list[Value]] = defaultdict(list)
    entry: tuple[Value, ...]
    writers: dict[tuple[int, bytes], int] = {}
    causes: set[tuple[bytes, int]] = set()
    """The identifiers that each transaction wrote or moved units for."""
    runs: list[tuple[int, Run]] = []
    report = list(told(outcome, batches))
    for index, item in report:
        number = 0 if index is None else index + 1
        if isinstance(item, core.PlainMovement):
            if item.code != Transfer.code:
                writers[Table.OFFERS, item.controller] = number
                _put(entries, number, movement_of(item))
                continue
            source, target = item.source, item.target
            entry = (
                number, _MOVEMENT, item.asset, item.amount, source, _FREE, b"", target, _FREE, b"", _OWNER, item.code
            )  # fmt: skip
            entries[source].append(entry)
            if target != source:
                entries[target].append(entry)
        elif isinstance(item, Movement):
            _put(entries, number, item)
            causes.add((item.source_spot.reference or item.target_spot.reference, number))
        elif isinstance(item, Written):
            writers[item.table, item.key] = number
            causes.add((item.key, number))
        elif isinstance(item, Run):
            runs.append((number, item))
    header, after, retired = block.header, outcome.version, marks.retired_places(outcome)
    changes, states, gone = _changes(before, after), (after, before), set(retired)
    own = {key[:32] for table in marks.OF_INSTRUCTIONS for key, _, _ in changes.get(table, ())}
    causes = {cause for cause in causes if cause[0] in own}
    found = {(key[:8], number) for key, number in causes}
    found.update((key[:8], marks.OWN_ROWS) for key in own.difference([key for key, _ in causes]))
    found.update(marks.record_marks(retired), marks.transaction_marks(outcome, batches, states))
    changed: set[bytes] = set()
    books = Books(before), Books(after)
    for table, rows in changes.items():
        found.update(marks.row_marks(table, rows, states))
        for change in rows if table in _STATUS_EVENTS else ():
            key, old, new = change
            if new is None and (table, key) in gone:
                if table == _INSTRUCTIONS:
                    found.update(_reference_marks(key, _fields(old or b"")[_REFERENCE]))
                continue
            said = _instruction(change, before, after) if table == _INSTRUCTIONS else None
            reference, statuses, concerned = said or _dealing(_STATUS_EVENTS[Table(table)], change, *books)
            if old is None:
                found.update(_reference_marks(key, reference))
            named = [(key, reference)]
            if statuses[0] != statuses[1] and statuses[0].endswith("(OTHR)") and table == _INSTRUCTIONS and new:
                named += _unchanged_follower(new, before, after)
            changed |= concerned
            for each in named:
                entry = (writers.get((table, key), 0), _DEALING, table, *each, *statuses)
                for account in concerned:
                    entries[account].append(entry)
    for account in changed:
        entries[account].sort(key=itemgetter(0))
    executions = executions_of(before, after, header.time_ms, report) if Table.ORDER_BOOKS in changes else []
    found.update(marks.order_marks(executions))
    return History(
        *(header.height, block.id, header.time_ms, outcome.ids, outcome.codes, outcome.rules, dict(entries)),
        rows=_rows(changes),
        header=header.encode(),
        tables=_tables(changes, after),
        marks=sorted(found),
        retirement=marks.encode_retirement(after, retired) if retired else b"",
        subtrees=_subtrees(changes, before, after),
        causes=causes_of(before, after, report, header.height, executions),
        executions=streams_of(after, executions) | streams_of_runs(outcome.ids, runs),
    )


def _changes(before: core.Version, after: core.Version) -> dict[int, list[_Change]]:
    """Return the rows that the index keeps, by changed table and in key order."""
    changes: dict[int, list[_Change]] = {}
    for table in after.changed_tables(before):
        rows = changes[table] = []
        while table != Table.REPLAY and (page := after.changes(before, table, rows[-1][0] if rows else None, _PAGE)):
            rows += page
            if len(page) < _PAGE:
                break
        if table == Table.SHARED:
            changes[table] = [row for row in rows if row[0][0] not in marks.UNKEPT_KINDS]
    return changes


def _rows(changes: dict[int, list[_Change]]) -> list[RowVersion]:
    return [(table, key, row) for table, rows in changes.items() for key, _, row in rows]


def _tables(changes: dict[int, list[_Change]], state: core.Version) -> list[tuple[int, bytes, int]]:
    return [(table, state.table_root(table), state.count(table)) for table in changes]


def _subtrees(
    changes: dict[int, list[_Change]], before: core.Version, after: core.Version
) -> list[tuple[bytes, bytes]]:
    """Trails seldom prove rows of the tables that are left out."""
    return [
        group
        for table, rows in changes.items()
        if table not in marks.BOOKKEEPING and table != Table.SHARED
        for group in changed_groups(before, after, table, map(itemgetter(0), rows))
    ]


def _reference_marks(key: bytes, reference: str) -> Iterator[marks.Mark]:
    if reference:
        yield marks.reference_mark(reference), int.from_bytes(key[:3], "big")


def _put(entries: defaultdict[bytes, list[Value]], number: int, moved: Movement) -> None:
    source, target = moved.source or b"", moved.target or b""
    entry = (
        number, _MOVEMENT, moved.asset, moved.amount,
        source, int(moved.source_spot.bucket), moved.source_spot.reference,
        target, int(moved.target_spot.bucket), moved.target_spot.reference,
        moved.cause.value, moved.operation,
    )  # fmt: skip
    for account in {source, target} - {b""}:
        entries[account].append(entry)


def _dealing(events: StatusEvents, change: _Change, before: Books, after: Books) -> tuple[str, list[str], set[bytes]]:
    """Return the reference of a changed row, its status before and after the block, and the accounts concerned."""
    concerned: set[bytes] = set()
    statuses, reference = [], ""
    for data, books in ((change[1], before), (change[2], after)):
        decoded = None if data is None else events.row.decode(data)
        counting = decoded
        if isinstance(decoded, InstructionRow) and not decoded.is_principal:
            counting = books.row(InstructionRow, decoded.pair) or decoded
        statuses.append("" if counting is None else events.status(counting))
        if decoded is not None:
            reference = getattr(decoded, "reference", "")
            concerned.update(events.accounts(books, change[0], decoded))
    return reference, statuses, concerned - {b""}


def _fields(row: bytes) -> Any:
    return decode_own(row, what="row")


def _instruction(
    change: _Change, before: core.Version, state: core.Version
) -> tuple[str, list[str], set[bytes]] | None:
    """Like ``_dealing`` for an ordinary instruction, without an object for each row. None for any other.

    An instruction never loses an account, so the state after the block names them all.
    """
    key, old, new = change
    if new is None:
        return None
    values = _fields(new)
    legs = state.scan(_LEGS, key) or (values[_PAIR] and state.scan(_LEGS, values[_PAIR]))
    participants = state.scan(_AFFIRMATIONS, key)
    if not 0 < len(legs) < _MANY_ROWS or len(participants) >= _MANY_ROWS:
        return None
    statuses = [_status(old, _fields(old), before) if old else "", _status(new, values, state)]
    concerned = {values[_BY], values[_COUNTERPARTY]}
    for each, _ in participants:
        concerned.add(each[32:])
    for _, leg in legs:
        concerned.update(_LEG_SIDES(leg))
    return values[_REFERENCE], statuses, concerned - {b""}


def _unchanged_follower(row: bytes, before: core.Version, after: core.Version) -> list[tuple[bytes, str]]:
    """Return the key and reference of a principal's follower if its row is unchanged, as after an affirmation."""
    pair = _fields(row)[_PAIR]
    follower = after.get(_INSTRUCTIONS, pair) if pair else None
    is_unchanged = follower is not None and follower == before.get(_INSTRUCTIONS, pair)
    return [(pair, _fields(follower)[_REFERENCE])] if follower and is_unchanged else []


def _status(row: bytes, values: Any, state: core.Version) -> str:
    if values[_PARTICIPANTS] > 2 and not values[_IS_PRINCIPAL]:  # Only the principal counts a third party.
        row = state.get(_INSTRUCTIONS, values[_PAIR]) or row
        values = _fields(row)
    lacks_affirmation = values[_IS_PRINCIPAL] and values[_AFFIRMED] != values[_PARTICIPANTS]
    standing = _STANDING(values), any(values[_LOCKED]), lacks_affirmation
    if standing not in _STATUSES:
        _STATUSES[standing] = _STATUS_EVENTS[Table.INSTRUCTIONS].status(InstructionRow.decode(row))
    return _STATUSES[standing]
