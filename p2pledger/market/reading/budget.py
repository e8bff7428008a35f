"""The row budget of a view, and the two ways in which a list is cut into pages."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from p2pledger.engine.ledger.books import Readable
from p2pledger.market.reading.access import PAGE, NoView, Reading, read_ahead_of
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.packing import pack
from p2pledger.primitives.schema.fields import Blob

MAX_ROWS: Final = 2_000_000
"""The most rows that one view may read.

It allows a scan of a million two-sided trades, which rules versions without indexes need.
"""
CURSOR: Final = Blob("after", 0, 128)
"""The schema of the page cursor, which is the last argument of a view that uses ``page_of``."""
_PAGE_BYTES: Final = 524_288
"""The byte limit of a page: half of the response size that a client accepts."""
_ADVICE: Final = (
    "Ask for one party, account or record, or use the commands of 'p2pledger report', which read a node's files "
    "without a limit"
)


class Budgeted:
    """A state that counts the rows that are read, and refuses with ``too_many_rows`` beyond a budget."""

    is_metered = True

    def __init__(self, state: Readable, view: str, budget: int, advice: str = _ADVICE) -> None:
        self._state, self._view, self._budget, self._advice = state, view, budget, advice
        self.rows = 0
        self.read_ahead = read_ahead_of(state)

    @property
    def is_nearly_spent(self) -> bool:
        return self.rows >= self._budget - self._budget // 10

    def get(self, table: int, key: bytes) -> bytes | None:
        self._spend(1)
        return self._state.get(table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        page = self._state.scan(table, prefix, after, limit)
        self._spend(len(page) or 1)
        return page

    def _spend(self, rows: int) -> None:
        self.rows += rows
        if self.rows > self._budget:
            sentence = f"the view {self._view} would read more than {self._budget:,} rows. {self._advice}"
            raise NoView("too_many_rows", sentence)


class Pager:
    """Ends a paged view's scan before it exceeds the row budget. ``next`` is then the next page's cursor.

    A page ends only where the first ``depth`` bytes of the keys change, and the cursor contains only those bytes. It
    therefore does not reveal the key of another party's row.
    """

    def __init__(self, read: Reading, depth: int = 2, max_rows: int = 0) -> None:
        self._state, self._depth, self._max_rows = read.version, depth, max_rows
        self.next = b""

    def rows[T](self, rows: Iterable[tuple[bytes, T]]) -> Iterator[tuple[bytes, T]]:
        prefix = b""
        for count, (key, row) in enumerate(rows):
            if prefix and not key.startswith(prefix) and (0 < self._max_rows <= count or self._is_nearly_spent()):
                self.next = prefix.ljust(len(key), b"\xff")
                return
            prefix = key[: self._depth]
            yield key, row

    def _is_nearly_spent(self) -> bool:
        return isinstance(self._state, Budgeted) and self._state.is_nearly_spent


def page_of[T](
    lines: Iterable[T], order: Callable[[T], bytes], after: bytes, limit: int = PAGE
) -> tuple[tuple[T, ...], bytes]:
    """Return a page of lines that ascend by ``order``, and the cursor of the next page; empty after the last one.

    The cursor is the position of a line in the page, so lines that are added or removed do not shift the others. Lines
    with the same position stay on one page.
    """
    page: list[T] = []
    last, size = b"", 0
    for line in lines:
        if (position := order(line)) <= after:
            continue
        if position != last and (len(page) >= limit or size >= _PAGE_BYTES):
            return tuple(page), last
        page.append(line)
        last, size = position, size + len(pack(line))
    return tuple(page), b""


def cursor_of(fields: Fields) -> bytes:
    return fields.binary(CURSOR.name, most=CURSOR.most)
