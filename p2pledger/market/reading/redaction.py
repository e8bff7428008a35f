"""A state in which some rows appear absent, so that code which knows nothing of readers cannot disclose them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from itertools import islice

from p2pledger.engine.ledger.books import Readable


class Redacted:
    """A state with some rows hidden.

    ``shows`` maps a table to a predicate that selects its visible keys. Other tables are fully visible.
    """

    def __init__(self, state: Readable, shows: Mapping[int, Callable[[bytes], bool]]) -> None:
        self._state, self._shows = state, shows
        self.is_metered = getattr(state, "is_metered", False)

    def get(self, table: int, key: bytes) -> bytes | None:
        row = self._state.get(table, key)
        return row if row is None or table not in self._shows or self._shows[table](key) else None

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        if table not in self._shows:
            return self._state.scan(table, prefix, after, limit)
        found: list[tuple[bytes, bytes]] = []
        while len(found) < limit and (page := self._state.scan(table, prefix, after, limit)):
            found += [(key, row) for key, row in page if self._shows[table](key)]
            after = page[-1][0]
        return found[:limit]


class Filtered(Redacted):
    """A state in which a scan of one table skips the keys that ``shows`` rejects. Every row can be read by its key."""

    def __init__(self, state: Readable, table: int, shows: Callable[[bytes], bool]) -> None:
        super().__init__(state, {table: shows})

    def get(self, table: int, key: bytes) -> bytes | None:
        return self._state.get(table, key)


class Unlisted:
    """A state in which a scan of one table finds only the ``listed`` keys. Its other rows can still be read by key.

    Unlike with ``Filtered``, the cost of a scan does not grow with the number of hidden rows.
    """

    def __init__(self, state: Readable, table: int, listed: Callable[[], Iterable[bytes]]) -> None:
        self._state, self._table, self._listed = state, table, listed
        self.is_metered = getattr(state, "is_metered", False)

    def get(self, table: int, key: bytes) -> bytes | None:
        return self._state.get(table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        if table != self._table:
            return self._state.scan(table, prefix, after, limit)
        keys = sorted({key for key in self._listed() if key.startswith(prefix) and key > (after or b"")})
        return list(islice(((key, row) for key in keys if (row := self.get(table, key)) is not None), limit))
