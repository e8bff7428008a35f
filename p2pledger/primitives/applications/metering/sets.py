"""Sets that iterate, pop and print in ascending order.

The order of a built-in set depends on the process's hash seed, on addresses and on the version of Python. The guards
replace each set that an application makes, and each one that it goes through.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from itertools import pairwise
from operator import itemgetter
from typing import Any, Final

from p2pledger.primitives.applications.metering.meter import active_meter
from p2pledger.primitives.applications.metering.sizes import SETS, copying_steps

_NATURALLY_ORDERED: Final = ({str}, {int}, {bytes})


def _iterate_sorted(items: Any) -> Iterator[Any]:
    unordered = list(set.__iter__(items) if isinstance(items, set) else frozenset.__iter__(items))
    if set(map(type, unordered)) in _NATURALLY_ORDERED:
        return iter(sorted(unordered))
    try:
        ranked = sorted(zip(map(_sort_key, unordered), unordered, strict=True), key=itemgetter(0))
        if all(first[0] < second[0] for first, second in pairwise(ranked)):  # Ties would stay in the order of hashes.
            return iter([item for _, item in ranked])
    except TypeError:  # Its text names the first pair that was compared, which differs between processes.
        pass
    raise TypeError("the items of this set have no order: give them a __lt__ without ties, or use a dict or a list")


def _sort_key(item: Any) -> tuple[Any, ...]:
    """Return a key that also orders items of different types."""
    if item is None:
        return (0,)
    if isinstance(item, int | float | Decimal | Fraction):
        return 1, item
    if isinstance(item, str):
        return 2, item
    if isinstance(item, bytes):
        return 3, item
    if isinstance(item, tuple):
        return 4, *map(_sort_key, item)
    if isinstance(item, frozenset):
        return 5, *sorted(map(_sort_key, frozenset.__iter__(item)))
    kind: Any = type(item)
    if isinstance(item, Enum):
        return 6, kind.__qualname__, item.name or ""
    if dataclasses.is_dataclass(item) and kind.__eq__ is not object.__eq__:
        values = [getattr(item, each.name) for each in dataclasses.fields(item) if each.compare]
        return 7, kind.__qualname__, *map(_sort_key, values)
    return 8, kind.__qualname__, item


class SortedSet(set[Any]):
    __slots__ = ()
    __iter__ = _iterate_sorted

    def __repr__(self) -> str:
        return f"{{{repr(list(self))[1:-1]}}}" if self else "set()"

    def pop(self) -> Any:
        """Remove and return the smallest item."""
        if meter := active_meter():
            meter.require_unsealed(self)
            meter.spend(copying_steps(self))
        for item in _iterate_sorted(self):  # The guard of calls also passes sets of other classes.
            self.remove(item)
            return item
        raise KeyError("pop from an empty set")


class SortedFrozenSet(frozenset[Any]):
    __slots__ = ()
    __iter__ = _iterate_sorted

    def __repr__(self) -> str:
        return f"frozenset({{{repr(list(self))[1:-1]}}})" if self else "frozenset()"


SortedSet.__name__, SortedFrozenSet.__name__ = "set", "frozenset"  # For the messages of errors.


def public_type(kind: Any) -> Any:
    """Return the built-in class in place of a sorted one, so that ``type(value) is set`` holds."""
    return set if kind is SortedSet else frozenset if kind is SortedFrozenSet else kind


def with_order(value: Any) -> Any:
    """Return a sorted copy of a set that is not sorted yet, and any other value itself."""
    if not isinstance(value, SETS) or type(value).__iter__ not in (set.__iter__, frozenset.__iter__):
        return value
    return SortedSet(value) if isinstance(value, set) else SortedFrozenSet(value)
