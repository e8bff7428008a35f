"""The entries that the newest final blocks added to the application's streams, in memory.

A client that follows a stream here needs an index only to catch up. Entries and positions are the same in both.

A node derives entries only while somebody asks for them, once for all clients: a small block in the step that makes it
final, a large one in a worker. The *window* is the range of blocks for which it has all entries. It begins with the
first query, loses its oldest blocks when it is full, and begins again if deriving falls behind or fails.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import takewhile
from math import inf
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.application import Application, NoAnswer
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.node.outbox import Outbox
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.codec import decode_own, encode_own
from p2pledger.primitives.responses.history import WHOLE_BLOCK, BlockEntries, EventsAnswer, Position

_KEEP_MS: Final = 60_000
"""How long after the last query the node keeps deriving entries from blocks."""
_MAX_BLOCKS: Final = 16_384
_MAX_ENTRIES: Final = 65_536
_MAX_PENDING_BLOCKS: Final = 1_024
_MAX_PENDING_TRANSACTIONS: Final = 65_536
_TRANSACTION_US: Final = 50
_TASKS_US: Final = 10_000


@dataclass(frozen=True, slots=True)
class _Pending:
    block: Block
    before: core.Version
    outcome: Outcome
    batches: Sequence[core.Columns]


@dataclass(frozen=True, slots=True)
class _Derived:
    """One block's stream entries, encoded to save memory. ``ids`` maps their transaction numbers to identifiers."""

    id: bytes
    time_ms: int
    streams: Mapping[bytes, Sequence[bytes]]
    ids: Mapping[int, bytes]


class RecentStreams:
    """Keeps the stream entries of the newest final blocks in memory, from above ``_base`` up to ``height``.

    ``news`` collects the streams that have new entries.
    """

    def __init__(self, application: Application[Any], out: Outbox, final: Block) -> None:
        self._application, self._out = application, out
        self._wanted_until_ms: float = -inf
        self._is_deriving = False
        self._heights: dict[bytes, deque[int]] = {}
        """By stream, the blocks in which it has entries."""
        self.news: set[bytes] = set()
        self._begin(final)

    def _begin(self, final: Block) -> None:
        self._base = self.height = final.height
        self._blocks = {final.height: _Derived(final.id, 0, {}, {})}
        self._heights.clear()
        self.news.clear()
        self._pending: deque[_Pending] = deque()
        self._entries = self._pending_transactions = 0

    def want(self, now_ms: int) -> None:
        self._wanted_until_ms = now_ms + _KEEP_MS

    def finalised(self, block: Block, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]) -> None:
        is_behind = len(self._pending) >= _MAX_PENDING_BLOCKS or self._pending_transactions > _MAX_PENDING_TRANSACTIONS
        if is_behind or self._out.now_ms > self._wanted_until_ms:
            self._begin(block)
            return
        self._pending.append(_Pending(block, before, outcome, batches))
        self._pending_transactions += len(outcome)
        self._derive_next()

    def _derive_next(self) -> None:
        if self._pending and not self._is_deriving:
            self._is_deriving, first = True, self._pending[0]
            cost_us = _TRANSACTION_US * len(first.outcome) + _TASKS_US * first.outcome.due.has_worked
            self._out.compute_soon(partial(self._derive, first), partial(self._add, first), cost_us=cost_us)

    def _derive(self, pending: _Pending) -> _Derived | Exception:
        block, ids = pending.block, pending.outcome.ids
        try:
            streams = self._application.streams(block.header, pending.before, pending.outcome, pending.batches)
            encoded = {stream: [*map(encode_own, entries)] for stream, entries in streams.items()}
        except Exception as error:  # It only reads, so a fault must not stop the node.
            return error
        numbers = {entry[0] for entries in streams.values() for entry in entries} - {0}
        return _Derived(block.id, block.header.time_ms, encoded, {at: ids[32 * at - 32 : 32 * at] for at in numbers})

    def _add(self, pending: _Pending, derived: _Derived | Exception) -> None:
        self._is_deriving = False
        if self._pending and self._pending[0] is pending:  # Otherwise the window has begun again.
            if isinstance(derived, Exception):
                self._out.log("error", "streams_failed", ("height", pending.block.height), ("sentence", repr(derived)))
                self._begin(self._pending[-1].block)
            else:
                self._pending_transactions -= len(self._pending.popleft().outcome)
                self._append(pending.block.height, derived)
        self._derive_next()

    def _append(self, height: int, derived: _Derived) -> None:
        while self.height > self._base and (len(self._blocks) > _MAX_BLOCKS or self._entries > _MAX_ENTRIES):
            del self._blocks[self._base]
            self._base += 1
            oldest = self._blocks[self._base]
            self._blocks[self._base] = _Derived(oldest.id, 0, {}, {})
            for stream, entries in oldest.streams.items():
                self._entries -= len(entries)
                self._heights[stream].popleft()
                if not self._heights[stream]:
                    del self._heights[stream]
        self.height, self._blocks[height] = height, derived
        for stream, entries in derived.streams.items():
            self._entries += len(entries)
            self._heights.setdefault(stream, deque()).append(height)
        self.news.update(derived.streams)

    def must_wait(self, stream: bytes, position: Position) -> bool:
        """Return whether a reader at this position has to wait for a later block to get further entries."""
        if position.height > self.height:
            return True
        if not self._has(position):
            return False
        last = self._heights.get(stream, (-1,))[-1]
        if last == position.height:
            return len(self._blocks[last].streams[stream]) <= position.skip
        return last < position.height

    def _has(self, position: Position) -> bool:
        first = self._base if position.skip >= WHOLE_BLOCK else self._base + 1
        return first <= position.height <= self.height and self._blocks[position.height].id.startswith(position.block)

    def page(self, stream: bytes, position: Position, limit: int) -> EventsAnswer:
        """Return up to ``limit`` entries after a position. Raises NoAnswer ``not_recent`` outside of the window."""
        if not self._has(position):
            sentence = f"this node has stream entries only for blocks after height {self._base}, up to {self.height}"
            raise NoAnswer("not_recent", f"{sentence}: ask a node that keeps a history index")
        blocks: list[BlockEntries] = []
        heights = [*takewhile(position.height.__le__, reversed(self._heights.get(stream, ())))]
        for height in reversed(heights):
            block, skip = self._blocks[height], position.skip if height == position.height else 0
            some: Any = [decode_own(data, what="entry") for data in block.streams[stream][skip : skip + limit]]
            if not some:
                continue
            entries = tuple([(place, *entry) for place, entry in enumerate(some, skip + 1)])
            ids = tuple([(number, block.ids[number]) for number in sorted({entry[0] for entry in some} - {0})])
            blocks.append(BlockEntries(height, block.id, block.time_ms, entries, ids))
            if not (limit := limit - len(some)):
                return EventsAnswer(self.height, Position(height, block.id, skip + len(some)), tuple(blocks))
        end = Position(self.height, self._blocks[self.height].id, WHOLE_BLOCK)
        return EventsAnswer(self.height, end, tuple(blocks))
