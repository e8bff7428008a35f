"""Keeps the results of costly steps of views, so that each page and each reader need not repeat them.

A step is a pure function of its key and of the rows that it reads. A kept result is used only if the same reads give
the same bytes in the state at hand. That check decodes nothing, and it holds for any height, branch or network, so
views stay pure functions of their state. It counts towards the row budget.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from hashlib import sha256
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Readable
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.codec import encode

_Read = tuple[int, bytes] | tuple[int, bytes, bytes | None, int]
"""The arguments of ``get`` or ``scan``."""
_MIN_ROWS: Final = 64
"""A step that reads fewer rows is cheap to repeat."""
_MAX_ROWS: Final = 200_000
"""The limit on the rows behind all results of one memo, and thus on its memory."""


class _Recorder:
    """A state that lists its reads, and hashes their results."""

    is_metered = True

    def __init__(self, state: Readable) -> None:
        self._state = state
        self.reads: list[_Read] = []
        self.hash = sha256()
        self.rows = 0

    def get(self, table: int, key: bytes) -> bytes | None:
        row = self._state.get(table, key)
        self.reads.append((table, key))
        self.hash.update(encode(() if row is None else (row,)))
        self.rows += 1
        return row

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        page = self._state.scan(table, prefix, after, limit)
        self.reads.append((table, prefix, after, limit))
        self.hash.update(encode(tuple(page)))
        self.rows += len(page) or 1
        return page


class _Entry[T](NamedTuple):
    result: T
    reads: list[_Read]
    digest: bytes
    rows: int

    def holds_in(self, state: Readable) -> bool:
        recorder = _Recorder(state)
        for arguments in self.reads:
            if len(arguments) == 2:
                recorder.get(*arguments)
            else:
                recorder.scan(*arguments)
        return recorder.hash.digest() == self.digest


class Memo[T]:
    """The latest results of one step. Threads share it without a lock: a race only repeats the step."""

    def __init__(self) -> None:
        self._entries: dict[Hashable, _Entry[T]] = {}

    def get(self, read: Reading, key: Hashable, step: Callable[[Reading], T]) -> T:
        """Return the result of ``step``, which the caller must not change.

        The step must not depend on the reader. ``key`` must cover its arguments, and its uses of the block context.
        """
        entry = self._entries.get(key)
        if entry is None or not entry.holds_in(read.version):
            recorder = _Recorder(read.version)
            result = step(Reading(recorder, read.block, read.reader, read.scope))
            entry = _Entry(result, recorder.reads, recorder.hash.digest(), recorder.rows)
        self._entries.pop(key, None)
        if _MIN_ROWS <= entry.rows <= _MAX_ROWS:
            self._entries[key] = entry
            self._evict()
        return entry.result

    def _evict(self) -> None:
        """Drop the least recently used results beyond the limit."""
        rows = 0
        for key, entry in reversed(self._entries.copy().items()):
            rows += entry.rows
            if rows > _MAX_ROWS:
                self._entries.pop(key, None)
