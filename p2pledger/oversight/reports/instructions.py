"""Finds the instructions of a period, and the trades that they are pieces of, without reading other periods.

The state at the end of a period may have retired them. So each is read at a height at which it changed: a block never
retires a row that it changes. The index's status events say which instructions those are, block by block.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import batched, chain, groupby, starmap
from operator import itemgetter
from typing import Any, Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.settlement.indexes import open_candidates
from p2pledger.market.features.settlement.rows import InstructionRow, require_instruction
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.market.features.settlement.views.instruction_views import concerns
from p2pledger.market.features.settlement.views.successors import (
    NUMBERED,
    Found,
    cuts_of,
    made_from,
    may_be_novated_side,
)
from p2pledger.market.history.packed import STATUS_EVENT
from p2pledger.market.index.layer import Listed
from p2pledger.market.index.past import Past
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.bulk_state import BulkState, fetch_pointers
from p2pledger.oversight.reports.selection import Selection

_ENDED: Final = ("settled", "cancelled", "rejected")
_MAX_WINDOW_BLOCKS: Final = 1_024
_MAX_NEWEST_BLOCKS: Final = 64
"""A list of the newest trades stops early. After many blocks without trades, it must not read a thousand full ones."""
_WINDOW_EVENTS: Final = 50_000
"""The pointers of a window's instructions are scattered, so in a large market each window reads most of their table."""
_OPEN_AT_ONCE: Final = 10_000
_MAX_CACHED: Final = 4_096


class Change(NamedTuple):
    """An instruction's status before and after a block, worded as in account statements.

    A status is empty if the instruction did not exist.
    """

    height: int
    key: bytes
    before: str
    after: str

    @property
    def is_end(self) -> bool:
        return self.after.startswith(_ENDED) and not self.before.startswith(_ENDED)


class BlockChanges(NamedTuple):
    """The status changes of a block. With a selection, ``movements`` has the entries of the selected movements."""

    height: int
    changes: list[Change]
    movements: Sequence[Any] | None = None


class Instructions:
    """Looks up instructions in a node's index, up to the height of ``read`` and with its reader's permissions."""

    def __init__(self, past: Past, read: Reading) -> None:
        self._index, self._read, self._base = past.index, read, past.index.base
        self._books = lru_cache(4)(self._books_at)
        self._ending: dict[int, dict[bytes, bytes]] = {}
        """For each block of the current batch of ``blocks``, the pointers of the instructions that end in it."""
        self._wholes = lru_cache(_MAX_CACHED)(self._wholes_of_block)
        self._first_settled = lru_cache(_MAX_CACHED)(self._first_settled_from)

    def _books_at(self, height: int) -> Books:
        if not (pointers := self._ending.get(height)):
            return Books(self._index.at(height))
        state = BulkState(self._index, height)
        state.fetch(pointers)
        return Books(state)

    def at(self, key: bytes, height: int) -> Found:
        books = self._books(height)
        return Found(key, require_instruction(books, key), height, books)

    def latest(self, key: bytes, since: int, height: int) -> Found | None:
        """Return an instruction as of a height, or as it was just before it retired.

        Return None if it is also absent at ``since``.
        """

        def is_absent(books: Books) -> bool:
            return books.read(InstructionRow.table, key) is None

        if is_absent(self._books(height)):
            height = self._first(is_absent, since, height) - 1
        return self.at(key, height) if height >= since else None

    def may_read(self, found: Found) -> bool:
        read = self._read
        if read.scope.reads_all:
            return True
        return concerns(Reading(found.books.state, read.block, read.reader, read.scope), found.key, found.row)

    def open(self, among: Sequence[bytes] | None = None) -> Iterator[Found]:
        """Yield the instructions that are open at the report's last height, with one entry for each matched pair.

        ``among`` limits them to these identifiers.
        """
        found = self.existing(open_candidates(self._read) if among is None else among)
        return (each for each in found if each.row.is_open and each.row.is_principal)

    def existing(self, identifiers: Sequence[bytes]) -> Iterator[Found]:
        """Yield those of these instructions that the state has at the report's last height. They are read in bulk."""
        index, height = self._index, self._read.block.height
        for start in range(0, len(identifiers), _OPEN_AT_ONCE):
            self.check_time()
            keys, state = identifiers[start : start + _OPEN_AT_ONCE], BulkState(index, height)
            state.fetch(fetch_pointers(index, keys, height))
            books = Books(state)
            rows = {key: row for key in keys if (row := books.row(InstructionRow, key))}
            state.fetch(fetch_pointers(index, [key for row in rows.values() for key in row.followers], height))
            yield from (Found(key, row, height, books) for key, row in rows.items())

    def ended(self, after: int, selection: Selection | None = None) -> Iterator[Change]:
        """Yield the settlements, cancellations and rejections above a height."""
        blocks = self.selected_blocks(max(after, self._base), selection)
        return (change for block in blocks for change in block.changes if change.is_end)

    def selected_blocks(
        self, after: int, selection: Selection | None, *, newest_first: bool = False
    ) -> Iterator[BlockChanges]:
        """Yield the blocks above ``after`` that have selected events, and all blocks that the selection lacks."""
        last = self._read.block.height
        first = last + 1 if selection is None else min(max(after + 1, selection.first), last + 1)
        earlier = starmap(BlockChanges, self._blocks(range(after + 1, first), newest_first))
        if selection is None or first > last:
            return earlier
        selected = map(self._selected, self._index.posted(selection.keys, first, last, newest_first=newest_first))
        return chain(selected, earlier) if newest_first else chain(earlier, selected)

    def _selected(self, block: Listed) -> BlockChanges:
        self.check_time()
        entries = block.read(slice(None))
        changes = _changes_in(block.height, (entry for entry in entries if entry[1] == STATUS_EVENT))
        self._find_records({block.height: changes})
        return BlockChanges(block.height, changes, [entry for entry in entries if entry[1] != STATUS_EVENT])

    def blocks(self, after: int, *, newest_first: bool = False) -> Iterator[tuple[int, list[Change]]]:
        """Yield (height, status changes) for each block above ``after``.

        Blocks are read on demand in growing batches, so stopping early is cheap.
        """
        return self._blocks(range(after + 1, self._read.block.height + 1), newest_first)

    def changes_at(self, height: int) -> list[Change]:
        return [each for _, found in self._changes(height, height) for each in found]

    def prefetched(self, blocks: Iterable[tuple[int, list[Change]]]) -> Iterator[tuple[int, list[Change]]]:
        """Like ``blocks``, for a caller that knows the changes already."""
        for window in batched(blocks, _MAX_NEWEST_BLOCKS, strict=False):
            self._find_records(dict(window))
            yield from window

    def _blocks(self, heights: range, newest_first: bool) -> Iterator[tuple[int, list[Change]]]:
        heights, size = heights[:: -1 if newest_first else 1], 1
        max_size = _MAX_NEWEST_BLOCKS if newest_first else _MAX_WINDOW_BLOCKS
        while heights:
            window, heights = heights[:size], heights[size:]
            found = dict(self._changes(*sorted((window[0], window[-1]))))
            self._find_records(found)
            for height in window:
                if height in found or height == window[0]:
                    self.check_time()
                yield height, found.get(height, [])
            is_small = sum(map(len, found.values())) < _WINDOW_EVENTS
            size = min(2 * size, max_size) if is_small else max(1, size // 2)

    def _find_records(self, blocks: Mapping[int, Sequence[Change]]) -> None:
        """Look up the records of the instructions that end in these blocks. Pointers are scattered, so do it once."""
        ending = {height: [each.key for each in changes if each.is_end] for height, changes in blocks.items()}
        pointers = fetch_pointers(self._index, set(chain(*ending.values())), max(blocks)) if blocks else {}
        self._ending = {
            height: {key: pointers[key] for key in keys if key in pointers} for height, keys in ending.items()
        }

    def check_time(self) -> None:
        """Read one row, so that a state with a time limit can abort a long search. It soon has this one in memory."""
        self._read.version.get(Table.ASSETS, bytes(16))

    def _changes(self, first: int, last: int) -> Iterator[tuple[int, list[Change]]]:
        for height, entries in groupby(self._index.status_events(first, last), itemgetter(0)):
            yield height, _changes_in(height, map(itemgetter(1), entries))

    # --- parts, allocations and novated sides -------------------------------------------------------------------------

    def whole_of(self, piece: Found) -> Found | None:
        """Return the instruction from which a piece was split, as it was at that time; None if this is not a piece."""
        if not (NUMBERED.search(piece.row.reference) or may_be_novated_side(piece)):
            return None
        created = self._created(piece)
        whole = self._wholes(created).get(piece.key)
        return None if whole is None else self.at(whole, created)

    def is_partial_settlement(self, piece: Found) -> bool:
        """Return whether an instruction was split off for a partial settlement."""
        whole = self.whole_of(piece) if NUMBERED.search(piece.row.reference) else None
        return whole is not None and piece.key in made_from(whole.books, whole.key, whole.row)[: cuts_of(whole).parts]

    def closed_at(self, found: Found) -> int:
        """Return the height at which a closed instruction ended, or the index's first one if that is later."""

        def is_closed(books: Books) -> bool:
            row = books.row(InstructionRow, found.key)
            return row is not None and not row.is_open

        return self._first(is_closed, self._created(found), found.height)

    def trade_of(self, piece: Found, is_shown: Callable[[Found], bool]) -> Found | None:
        """Return the original trade of an instruction: its earliest ancestor, or itself, that ``is_shown`` accepts.

        Return None if there is none, or if the instruction is the second side of a matched pair.
        """
        trade, found = None, piece if piece.row.is_principal else None
        while found is not None:
            trade = found if is_shown(found) else trade
            found = self.whole_of(found)
        return trade

    def family_of(self, piece: Found) -> Iterator[bytes]:
        """Yield the earliest ancestor of an instruction, and all that was made from it up to the last height."""
        while (whole := self.whole_of(piece)) is not None:
            piece = whole
        last, waiting = self._read.block.height, [piece]
        while waiting:
            found = waiting.pop()
            yield found.key
            if found.row.is_open and found.height != last:  # It may have been split since.
                found = self.latest(found.key, found.height, last) or found
            if made := made_from(found.books, found.key, found.row):
                since = last if found.row.is_open else self.closed_at(found)
                waiting += filter(None, (self.latest(key, since, last) for key in made))

    def first_settled(self, found: Found) -> int:
        """Return the height at which an instruction or a piece of it first settled, or 0."""
        if found.row.final.height and not cuts_of(found).parts:
            return found.row.final.height
        return self._first_settled(found.key, self._created(found))

    def _first_settled_from(self, key: bytes, created: int) -> int:
        def has_changed(books: Books) -> bool:
            row = books.row(InstructionRow, key)
            return row is None or not row.is_open or books.row(Pieces, Pieces.key(key)) is not None

        last = self._read.block.height
        if (height := self._first(has_changed, created, last + 1)) > last:
            return 0
        if self._books(height).row(InstructionRow, key) is None:
            return 0  # It retired before the index begins. It may have been cancelled, so a later piece counts.
        found = self.at(key, height)
        if found.row.final.height or cuts_of(found).parts:  # A part settles when it is cut off.
            return height
        pieces = made_from(found.books, key, found.row)
        return min(filter(None, (self._first_settled(piece, height) for piece in pieces)), default=0)

    def _created(self, found: Found) -> int:
        """Return the height of the block that created an instruction.

        A part or an allocation inherits its original's entry height, and so may have been created later.
        """
        lowest = max(found.row.entry.height or found.height, self._base)

        def exists(books: Books) -> bool:
            return books.read(InstructionRow.table, found.key) is not None

        return lowest if exists(self._books(lowest)) else self._first(exists, lowest, found.height)

    def _first(self, test: Callable[[Books], bool], lowest: int, end: int) -> int:
        """Return the first height below ``end`` from which a test holds, or else ``end``."""
        return bisect_left(range(end), True, lowest, key=lambda height: test(Books(self._index.at(height))))

    def _wholes_of_block(self, height: int) -> dict[bytes, bytes]:
        """Map the parts, allocations and novated sides that a block created to their original instructions.

        The originals are found by the block's status events. The index's first block has none, so its whole state is
        scanned.
        """
        self.check_time()
        books = Books(self._index.at(height))
        if height <= self._base:
            rows: Iterable[tuple[bytes, InstructionRow]] = books.rows(InstructionRow)
        else:
            rows = (
                (change.key, require_instruction(books, change.key))
                for _, changes in self._changes(height, height)
                for change in changes
                if change.after.startswith("cancelled") or books.row(Pieces, Pieces.key(change.key))
            )
        return {piece: key for key, row in rows if row.is_principal for piece in made_from(books, key, row)}


def _changes_in(height: int, status_events: Iterable[Any]) -> list[Change]:
    table = int(InstructionRow.table)
    statuses = {entry[3]: entry[5:7] for entry in status_events if entry[2] == table and entry[6]}
    return [Change(height, key, *pair) for key, pair in sorted(statuses.items())]
