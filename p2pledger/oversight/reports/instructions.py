"""Finds the instructions of a period, and the trades that they are pieces of, without reading other periods.

The state at the end of a period may have retired them. So each is read at a height at which it changed: a block never
retires a row that it changes. The index's status events say which instructions those are, block by block.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from itertools import groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.fails.parts import Pieces
from p2pledger.market.features.settlement.indexes import open_instructions
from p2pledger.market.features.settlement.rows import InstructionRow, require_instruction
from p2pledger.market.features.settlement.views.instruction_views import concerns
from p2pledger.market.index.past import Past
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.successors import made_from
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.responses.history import ENTRY_KINDS, DealingEntry

_STATUS_EVENT: Final = ENTRY_KINDS.index(DealingEntry)
_ENDED: Final = ("settled", "cancelled", "rejected")
_NUMBERED: Final = re.compile(r"/[0-9]+\Z")
"""The numeric suffix in the reference of a part or an allocation."""
_MAX_WINDOW_BLOCKS: Final = 1_024
_WINDOW_EVENTS: Final = 10_000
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


class Found(NamedTuple):
    """An instruction as it stood after the block of ``height``. ``books`` has that state."""

    key: bytes
    row: InstructionRow
    height: int
    books: Books


class Instructions:
    """Looks up instructions in a node's index, up to the height of ``read`` and with its reader's permissions."""

    def __init__(self, past: Past, read: Reading) -> None:
        self._index, self._read, self._base = past.index, read, past.index.base
        self._books = lru_cache(4)(lambda height: Books(past.index.at(height)))
        self._wholes = lru_cache(_MAX_CACHED)(self._wholes_of_block)
        self._first_settled = lru_cache(_MAX_CACHED)(self._first_settled_from)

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
        return concerns(
            Reading(self._index.at(found.height), read.block, read.reader, read.scope), found.key, found.row
        )

    def open(self) -> Iterator[Found]:
        """Yield the instructions that are open at the report's last height, with one entry for each matched pair."""
        height = self._read.block.height
        return (Found(key, row, height, self._books(height)) for key, row in open_instructions(self._read))

    def ended(self, after: int) -> Iterator[Change]:
        """Yield the settlements, cancellations and rejections above a height."""
        blocks = self.blocks(max(after, self._base))
        return (change for _, changes in blocks for change in changes if change.is_end)

    def blocks(self, after: int, *, newest_first: bool = False) -> Iterator[tuple[int, list[Change]]]:
        """Yield (height, status changes) for each block above ``after``.

        Blocks are read on demand in growing batches, so stopping early is cheap.
        """
        heights, size = range(after + 1, self._read.block.height + 1)[:: -1 if newest_first else 1], 1
        while heights:
            window, heights = heights[:size], heights[size:]
            found = dict(self._changes(*sorted((window[0], window[-1]))))
            for height in window:
                if height in found or height == window[0]:
                    self._check_time()
                yield height, found.get(height, [])
            is_small = sum(map(len, found.values())) < _WINDOW_EVENTS
            size = min(2 * size, _MAX_WINDOW_BLOCKS) if is_small else max(1, size // 2)

    def _check_time(self) -> None:
        """Read one row, so that a state with a time limit can abort a long search."""
        self._read.version.get(InstructionRow.table, bytes(32))

    def _changes(self, first: int, last: int) -> Iterator[tuple[int, list[Change]]]:
        for height, accounts in groupby(self._index.entries_between(first, last), itemgetter(0)):
            entries: Iterable[Any] = (entry for _, _, own in accounts for entry in own)
            wanted = _STATUS_EVENT, InstructionRow.table
            events = {entry[3]: entry[5:7] for entry in entries if (entry[1], entry[2]) == wanted and entry[6]}
            yield height, [Change(height, key, *statuses) for key, statuses in sorted(events.items())]

    # --- parts, allocations and novated sides -------------------------------------------------------------------------

    def whole_of(self, piece: Found) -> Found | None:
        """Return the instruction from which a piece was split, as it was at that time; None if this is not a piece."""
        row = piece.row
        if not (_NUMBERED.search(row.reference) or (row.origin is Origin.PARTY and not row.pair)):
            return None
        created = self._created(piece)
        whole = self._wholes(created).get(piece.key)
        return None if whole is None else self.at(whole, created)

    def is_partial_settlement(self, piece: Found) -> bool:
        """Return whether an instruction was split off for a partial settlement."""
        whole = self.whole_of(piece) if _NUMBERED.search(piece.row.reference) else None
        return whole is not None and piece.key in made_from(whole.books, whole.key, whole.row)[: _cuts(whole).parts]

    def is_allocated(self, found: Found) -> bool:
        return not found.row.is_open and not found.row.final.height and _cuts(found).allocations > 0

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

    def first_settled(self, found: Found) -> int:
        """Return the height at which an instruction or a piece of it first settled, or 0."""
        if found.row.final.height and not _cuts(found).parts:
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
        if found.row.final.height or _cuts(found).parts:  # A part settles when it is cut off.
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
        self._check_time()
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


def _cuts(found: Found) -> Pieces:
    return found.books.row(Pieces, Pieces.key(found.key)) or Pieces()
