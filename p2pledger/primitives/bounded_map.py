"""A map that evicts its oldest entry in constant time.

A ``dict`` finds its first key by scanning the slots of deleted ones, so a full table that evicts on each insertion
takes time in proportion to its size. ``OrderedDict`` links its entries, in the same order.
"""

from __future__ import annotations

import sys
from collections import OrderedDict
from collections.abc import Iterable


class BoundedMap[K, V](OrderedDict[K, V]):
    """``put`` keeps at most ``limit`` entries. An owner that bounds bytes or age instead calls ``pop_oldest``."""

    __slots__ = ("_limit",)

    def __init__(self, entries: Iterable[tuple[K, V]] = (), *, limit: int = sys.maxsize) -> None:
        super().__init__(entries)
        self._limit = limit

    def put(self, key: K, value: V) -> tuple[K, V] | None:
        """Set a key, which keeps its place if it is present. Return the entry that was evicted, if any."""
        self[key] = value
        return self.popitem(last=False) if len(self) > self._limit else None

    def put_newest(self, key: K, value: V) -> tuple[K, V] | None:
        """Like ``put``, but a present key becomes the newest."""
        self.pop(key, None)
        return self.put(key, value)

    def oldest_key(self) -> K:
        return next(iter(self))

    def oldest_value(self) -> V:
        return next(iter(self.values()))

    def pop_oldest(self) -> V:
        return self.popitem(last=False)[1]
