"""Sorted sets of small entries, packed into shared rows.

A row of the state costs about 80 bytes beyond its key and value, so millions of small entries share *pages*. An entry
is a key and a value of fixed widths. A page's row key is

    kind | bound | 01 | zeros

and the page holds the entries above the previous page's bound, up to its own. The state is scanned forward only, so
one seek finds the page of a key. A page that exceeds ``MAX_ENTRIES`` splits in half, whatever keys somebody chooses. An
empty page is deleted, and the next one takes over its range. An entry above all pages starts one with the bound ff..ff.

The core reads and writes the same pages (``native/state/packed.c``): keep both in sync.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from typing import TYPE_CHECKING, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table

MAX_ENTRIES: Final = 64


class Page(PartRow):
    """Base of the pages of a packed set. A subclass is a dataclass with the one field ``entries: bytes``."""

    __slots__ = ()
    table: ClassVar[Table] = Table.SHARED
    key_width: ClassVar[int]
    value_width: ClassVar[int]
    entries: bytes

    if TYPE_CHECKING:

        def __init__(self, entries: bytes) -> None: ...

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys and values of this page, in key order."""
        width = self.key_width + self.value_width
        for at in range(0, len(self.entries), width):
            yield self.entries[at : at + self.key_width], self.entries[at + self.key_width : at + width]

    @classmethod
    def find(cls, books: Books, key: bytes) -> bytes | None:
        """Return the value of a key, or None."""
        _, entries, start, end = cls._locate(books, key)
        return entries[start + cls.key_width : end] if end > start else None

    @classmethod
    def add(cls, books: Books, key: bytes, value: bytes, max_entries: int = MAX_ENTRIES) -> None:
        """Add an entry, or replace the value of its key. Smaller pages take more memory, and less time to write."""
        assert (len(key), len(value)) == (cls.key_width, cls.value_width), f"an entry of {cls.__name__} is not valid"
        page_key, entries, start, end = cls._locate(books, key)
        entries, width = entries[:start] + key + value + entries[end:], len(key) + len(value)
        if len(entries) > max_entries * width:
            half = len(entries) // width // 2 * width
            bound = entries[half - width :][: cls.key_width]
            books.put(cls, cls.key(bound, b"\1"), cls(entries[:half]))
            entries = entries[half:]
        books.put(cls, page_key, cls(entries))

    @classmethod
    def _locate(cls, books: Books, key: bytes) -> tuple[bytes, bytes, int, int]:
        """Return the row key and entries of a key's page, and the byte range of its entry.

        For an absent key, that is an empty range at its insertion point.
        """
        found = next(books.rows(cls, after=cls.key(key)), None)
        if found is None:
            return cls.key(b"\xff" * cls.key_width, b"\1"), b"", 0, 0
        entries, width = found[1].entries, cls.key_width + cls.value_width
        start = width * bisect_left(range(0, len(entries), width), key, key=lambda at: entries[at : at + len(key)])
        return found[0], entries, start, start + width * entries.startswith(key, start)
