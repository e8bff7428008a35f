"""The read interface shared by the index's two storage formats, ``packed_layer.py`` and ``legacy_layer.py``."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any, Final, NamedTuple, Protocol

CHUNK_ENTRIES: Final = 250
"""The number of a stream's entries decoded at once, so that reading one page does not decode a whole large block."""
BEHIND_ALL: Final = b"\xff" * 129
"""A byte string that sorts after every key of the index, since no key has more than 128 bytes."""

Version = tuple[bytes, int, bytes | None]
"""One version of a row: its key, the height from which it applies, and its value."""
Chunk = tuple[int, int, Sequence[Any]]
"""A slice of a stream's entries in one block: (height, position of its last entry within the block, entries)."""


class Listed(NamedTuple):
    """An account's entries in one block. ``read`` decodes a slice of them."""

    height: int
    size: int
    read: Callable[[slice], Sequence[Any]]


class Layer(Protocol):
    """One storage format of the index.

    Its methods match those of ``IndexReader``, which checks that the heights are not pruned.
    """

    def row(self, table: int, key: bytes, height: int) -> tuple[int, bytes | None] | None:
        """Return (height, value) of a row's newest version at or below a height; None if it has no version."""

    def rows_at(self, table: int, keys: Sequence[bytes], height: int) -> dict[bytes, bytes | None]:
        """Return the rows of these sorted keys at a height. A key without a row is left out, or has None."""

    def rows_beginning(self, table: int, prefixes: Sequence[bytes], height: int) -> dict[bytes, bytes | None]:
        """Like ``rows_at``, for the keys that begin with these sorted prefixes of one length."""

    def rows(self, table: int, height: int, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]: ...

    def pages(self, table: int, height: int, prefix: bytes) -> Iterator[list[tuple[bytes, bytes]]]: ...

    def versions(self, table: int, keys: Sequence[bytes]) -> list[Version]:
        """Return the versions of these sorted keys.

        The result is unordered, and may include duplicates and other keys.
        """

    def changes(
        self, table: int, first: int, last: int, prefix: bytes, *, only_deletions: bool = False
    ) -> Iterator[tuple[int, bytes, bytes | None]]: ...

    def entries(self, account: bytes, first: int, last: int, *, explained: bool) -> Iterator[Listed]: ...

    def entries_between(
        self, first: int, last: int, accounts: Collection[bytes] | None, *, explained: bool
    ) -> Iterator[tuple[int, bytes, Sequence[Any]]]: ...

    def status_events(self, first: int, last: int) -> Iterator[tuple[int, Sequence[Any]]]:
        """Yield (height, entry) for each ``DealingEntry`` of all accounts, by height. An entry may come repeatedly."""

    def chunks_after(self, stream: bytes, height: int, place: int) -> Iterator[Chunk]:
        """Yield a stream's chunks that end after a position."""

    def chunks_before(self, stream: bytes, height: int, place: int, base: int) -> Iterator[Chunk]:
        """Yield a stream's chunks that may begin before a position, the newest first, down to the height ``base``."""

    def streamed_at(self, prefix: bytes, height: int) -> list[Any]: ...

    def stream_sizes(self, prefix: bytes, first: int, last: int) -> Iterator[tuple[bytes, int, int]]:
        """Yield (stream, number of entries, height of its last entry) for the streams with a prefix in a height range.

        A stream may appear several times, each time with a part of its count.
        """


def with_cause(account: bytes, entry: Sequence[Any], stored: Any) -> tuple[Any, ...]:
    """Return a movement's entry extended by the fields of a ``CauseEntry``, given its stored business cause."""
    cause, reference, detail, subject, other = (stored, "", "", b"", None) if isinstance(stored, str) else stored
    if other is None:
        other = b"" if entry[4] == entry[7] else entry[7] if entry[4] == account else entry[4]
    return *entry, cause, reference, detail, entry[9] or entry[6] if subject is None else subject, other
