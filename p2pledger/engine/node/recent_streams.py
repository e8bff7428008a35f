"""The entries that the newest final blocks added to the application's streams, in memory.

A client that follows a stream here needs an index only to catch up. Entries and positions are the same in both.

A node derives entries only while somebody asks for them, once for all clients: a small block in the step that makes it
final, a large one in a worker. The *window* is the range of blocks for which it has all entries. It begins with the
first query, loses its oldest blocks when it is full, and begins again if deriving falls behind or fails.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import takewhile
from math import inf
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.application import Application, NoAnswer
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.node.effects import JobKind
from p2pledger.engine.node.outbox import Outbox
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.codec import decode_trusted, encode_trusted
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.history import WHOLE_BLOCK, BlockEntries, EventsAnswer, Position

_KEEP_ACTIVE_MS: Final = 60_000
"""How long after the last query the node keeps deriving entries from blocks."""
_MAX_BLOCKS: Final = 16_384
_MAX_ENTRIES: Final = 65_536
_MAX_PENDING_BLOCKS: Final = 1_024
_MAX_PENDING_TRANSACTIONS: Final = 65_536
_TRANSACTION_COST_US: Final = 50
_MAX_INLINE_US: Final = 1_000
_TASKS_COST_US: Final = 10_000


@dataclass(frozen=True, slots=True)
class _PendingBlock:
    block: Block
    before: core.Version
    outcome: Outcome
    batches: Sequence[core.Columns]


@dataclass(frozen=True, slots=True)
class _BlockEntries:
    """One block's stream entries, encoded to save memory. ``ids`` maps their transaction numbers to identifiers."""

    id: bytes
    time_ms: int
    streams: Mapping[bytes, Sequence[bytes]]
    ids: Mapping[int, bytes]


class RecentStreams:
    """Keeps the stream entries of the newest final blocks in memory, from above ``_base_height`` up to ``height``.

    ``updated_streams`` collects the streams that have new entries.
    """

    def __init__(self, application: Application[Any], out: Outbox, final: Block) -> None:
        self._application, self._out = application, out
        self._active_until_ms: float = -inf
        self._is_deriving = False
        self._heights: dict[bytes, deque[int]] = {}
        """By stream, the blocks in which it has entries."""
        self.updated_streams: set[bytes] = set()
        self._pending: deque[_PendingBlock] = deque()
        self._reset(final)

    def _reset(self, final: Block) -> None:
        self._base_height = self.height = final.height
        self._blocks = {final.height: _BlockEntries(final.id, 0, {}, {})}
        self._heights.clear()
        self.updated_streams.clear()
        self._pending.clear()
        self._entry_count = self._pending_transactions = 0

    def keep_active(self, now_ms: int) -> None:
        self._active_until_ms = now_ms + _KEEP_ACTIVE_MS

    def on_finalised(
        self, block: Block, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]
    ) -> None:
        is_behind = len(self._pending) >= _MAX_PENDING_BLOCKS or self._pending_transactions > _MAX_PENDING_TRANSACTIONS
        if is_behind or self._out.now_ms > self._active_until_ms:
            self._reset(block)
            return
        self._pending.append(_PendingBlock(block, before, outcome, batches))
        self._pending_transactions += len(outcome)
        self._derive_next()

    def _derive_next(self) -> None:
        if self._pending and not self._is_deriving:
            self._is_deriving, first = True, self._pending[0]
            cost_us = _TRANSACTION_COST_US * len(first.outcome) + _TASKS_COST_US * first.outcome.due.has_changed_state
            run, done = partial(self._derive_entries, first), partial(self._on_derived, first)
            if cost_us < _MAX_INLINE_US:
                self._out.schedule_inline_job(run, done, cost_us=cost_us)
            else:
                self._out.schedule_job(run, done, cost_us=cost_us, kind=JobKind.STREAM)

    def _derive_entries(self, pending: _PendingBlock) -> _BlockEntries | Exception:
        block, ids = pending.block, pending.outcome.ids
        try:
            streams = self._application.streams(block.header, pending.before, pending.outcome, pending.batches)
            encoded = {stream: [*map(encode_trusted, entries)] for stream, entries in streams.items()}
        except Exception as error:  # It only reads, so a fault must not stop the node.
            return error
        numbers = {entry[0] for entries in streams.values() for entry in entries} - {0}
        return _BlockEntries(
            block.id, block.header.time_ms, encoded, {at: ids[32 * at - 32 : 32 * at] for at in numbers}
        )

    def _on_derived(self, pending: _PendingBlock, derived: _BlockEntries | Exception) -> None:
        self._is_deriving = False
        if self._pending and self._pending[0] is pending:  # Otherwise the window has begun again.
            if isinstance(derived, Exception):
                self._out.log("error", "streams_failed", ("height", pending.block.height), ("sentence", repr(derived)))
                self._reset(self._pending[-1].block)
            else:
                self._pending_transactions -= len(self._pending.popleft().outcome)
                self._append(pending.block.height, derived)
        self._derive_next()

    def _append(self, height: int, derived: _BlockEntries) -> None:
        while self.height > self._base_height and (len(self._blocks) > _MAX_BLOCKS or self._entry_count > _MAX_ENTRIES):
            del self._blocks[self._base_height]
            self._base_height += 1
            oldest = self._blocks[self._base_height]
            self._blocks[self._base_height] = _BlockEntries(oldest.id, 0, {}, {})
            for stream, entries in oldest.streams.items():
                self._entry_count -= len(entries)
                self._heights[stream].popleft()
                if not self._heights[stream]:
                    del self._heights[stream]
        self.height, self._blocks[height] = height, derived
        for stream, entries in derived.streams.items():
            self._entry_count += len(entries)
            self._heights.setdefault(stream, deque()).append(height)
        self.updated_streams.update(derived.streams)

    def must_wait(self, stream: bytes, position: Position) -> bool:
        """Return whether a reader at this position has to wait for a later block to get further entries."""
        if position.height > self.height:
            return True
        if not self._has_position(position):
            return False
        last = self._heights.get(stream, (-1,))[-1]
        if last == position.height:
            return len(self._blocks[last].streams[stream]) <= position.skip
        return last < position.height

    def _has_position(self, position: Position) -> bool:
        first = self._base_height if position.skip >= WHOLE_BLOCK else self._base_height + 1
        return first <= position.height <= self.height and self._blocks[position.height].id.startswith(position.block)

    def page(self, stream: bytes, position: Position, limit: int) -> EventsAnswer:
        """Return up to ``limit`` entries after a position. Raises NoAnswer ``not_recent`` outside of the window."""
        if not self._has_position(position):
            sentence = (
                f"this node has stream entries only for blocks after height {self._base_height}, up to {self.height}"
            )
            raise NoAnswer("not_recent", f"{sentence}: ask a node that keeps a history index")
        blocks: list[BlockEntries] = []
        heights = [*takewhile(position.height.__le__, reversed(self._heights.get(stream, ())))]
        for height in reversed(heights):
            block, skip = self._blocks[height], position.skip if height == position.height else 0
            some: Any = [decode_trusted(data, what="entry") for data in block.streams[stream][skip : skip + limit]]
            if not some:
                continue
            entries = tuple([(place, *entry) for place, entry in enumerate(some, skip + 1)])
            ids = tuple([(number, block.ids[number]) for number in sorted({entry[0] for entry in some} - {0})])
            blocks.append(BlockEntries(height, block.id, block.time_ms, entries, ids))
            if not (limit := limit - len(some)):
                return EventsAnswer(self.height, Position(height, block.id, skip + len(some)), tuple(blocks))
        end = Position(self.height, self._blocks[self.height].id, WHOLE_BLOCK)
        return EventsAnswer(self.height, end, tuple(blocks))
