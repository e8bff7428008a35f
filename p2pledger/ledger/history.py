"""What a final block did, told by account: the index of a node keeps it (``server/index/``).

It is worked out from the block's outcome and its batches, by whoever executes the block again. The bulk of a great
block are plain transfers between few accounts; these go through here without an object for each. What an account hears
of:

    movements of its units              in the order in which they were made, each with its transaction
    instructions, offers, payments,     once a block, from the status before it to the one after it, with the last
    orders of authority and escrows     transaction that changed it
    that concern it

Rows of REPLAY are not kept: the outcome of each transaction says what they say.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from operator import itemgetter
from typing import Final

from p2pledger import core
from p2pledger.ledger.books import Books, Written
from p2pledger.ledger.market.catalogue import FEATURES
from p2pledger.ledger.market.feature import NotApplicable
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.report import ChangedRow, changed_rows, movement_of, told
from p2pledger.ledger.tables import KEY_WIDTHS, Table
from p2pledger.ledger.transition import Outcome
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import Value
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.responses.history import History, RowVersion

__all__ = ["first_history", "history_of"]

_MOVEMENT: Final = 0
_DEALING: Final = 1
_FREE: Final = int(Bucket.FREE)
_OWNER: Final = Cause.OWNER.value
_STATUS_EVENTS: Final = {
    each.row.table: each
    for feature in FEATURES
    if not isinstance(feature.statement, NotApplicable)
    for each in feature.statement
}


def first_history(block: Block, state: core.Version) -> History:
    """What the genesis brought into being: rows, and nothing that happened."""
    rows = [(int(row.table), row.key, row.after) for row in changed_rows(core.empty_state(KEY_WIDTHS), state)]
    return History(block.height, block.id, block.header.time_ms, b"", b"", {}, {}, rows)


def history_of(block: Block, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]) -> History:
    """What a block did to the state ``before`` it, executed with these batches."""
    entries: defaultdict[bytes, list[Value]] = defaultdict(list)
    entry: tuple[Value, ...]
    writers: dict[tuple[int, bytes], int] = {}
    for index, item in told(outcome, batches):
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
        elif isinstance(item, Written):
            writers[item.table, item.key] = number
    rows: list[RowVersion] = []
    changed: set[bytes] = set()
    books = Books(before), Books(outcome.version)
    for row in changed_rows(before, outcome.version, without=(Table.REPLAY,)):
        rows.append((int(row.table), row.key, row.after))
        if row.table in _STATUS_EVENTS:
            said, concerned = _dealing(row, *books)
            entry = (writers.get((row.table, row.key), 0), _DEALING, *said)
            changed |= concerned
            for account in concerned:
                entries[account].append(entry)
    for account in changed:
        entries[account].sort(key=itemgetter(0))
    header = block.header
    return History(
        header.height, block.id, header.time_ms, outcome.ids, outcome.codes, outcome.rules, dict(entries), rows
    )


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


def _dealing(row: ChangedRow, before: Books, after: Books) -> tuple[tuple[Value, ...], set[bytes]]:
    """The fields of a ``DealingEntry``, and whom it concerns."""
    events = _STATUS_EVENTS[row.table]
    concerned: set[bytes] = set()
    statuses, reference = [], ""
    for data, books in ((row.before, before), (row.after, after)):
        decoded = None if data is None else events.row.decode(data)
        statuses.append("" if decoded is None else events.status(decoded))
        if decoded is not None:
            reference = getattr(decoded, "reference", "")
            concerned.update(events.accounts(books, row.key, decoded))
    return (int(row.table), row.key, reference, *statuses), concerned - {b""}
