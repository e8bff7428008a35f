"""Reads rows in descending order from a state that can only be read forwards, as the tree and the index are.

Keys have one width, so they are numbers. A page that is not full holds the greatest keys of its range. A full one does
not, so the search bisects the rest of the range, and keeps the page for later. Keys are sparse: after each empty upper
half, the next probe cuts off twice as many bits. So fewer than 50 reads find the last of a million rows, and each
further row takes half a read.

An application pays for these reads, so their sequence is part of the rules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

PAGE_ROWS: Final = 16
type Page = list[tuple[bytes, bytes]]


def iterate_descending(read: Callable[[bytes | None], Page], last_key: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield (key, row) from ``last_key`` down. ``read`` returns ``PAGE_ROWS`` rows after a key, or from the start."""
    width, high = len(last_key), int.from_bytes(last_key)
    postponed: list[tuple[Page, int]] = []

    def read_up_to_high(after: bytes | None) -> Page:
        end = high.to_bytes(width)
        return [row for row in read(after) if row[0] <= end]

    page = read_up_to_high(None)
    while True:
        shift = 1
        while len(page) == PAGE_ROWS and (low := int.from_bytes(page[-1][0])) < high:
            middle = low + ((high - low) >> shift)
            if upper := read_up_to_high(middle.to_bytes(width)):
                postponed.append((page, middle))
                page, shift = upper, 1
            else:
                high, shift = middle, 2 * shift
        yield from reversed(page)
        if not postponed:
            return
        page, high = postponed.pop()
