"""A map that evicts its oldest entry in constant time.

A ``dict`` finds its first key by scanning the slots of deleted ones, so a full table that evicts on each insertion
takes time in proportion to its size. ``OrderedDict`` links its entries, in the same order.
"""

from __future__ import annotations

import sys
from collections import OrderedDict
from collections.abc import Iterable
from typing import TypeVar

_K = TypeVar("_K")
_V = TypeVar("_V")


class BoundedMap(OrderedDict[_K, _V]):
    """``put`` keeps at most ``limit`` entries. An owner that bounds bytes or age instead calls ``pop_oldest``."""

    __slots__ = ("_limit",)

    def __init__(self, entries: Iterable[tuple[_K, _V]] = (), *, limit: int = sys.maxsize) -> None:
        super().__init__(entries)
        self._limit = limit

    def put(self, key: _K, value: _V) -> tuple[_K, _V] | None:
        """Set a key, which keeps its place if it is present. Return the entry that was evicted, if any."""
        self[key] = value
        return self.popitem(last=False) if len(self) > self._limit else None

    def put_newest(self, key: _K, value: _V) -> tuple[_K, _V] | None:
        """Like ``put``, but a present key becomes the newest."""
        self.pop(key, None)
        return self.put(key, value)

    def oldest_key(self) -> _K:
        return next(iter(self))

    def oldest_value(self) -> _V:
        return next(iter(self.values()))

    def pop_oldest(self) -> _V:
        return self.popitem(last=False)[1]
