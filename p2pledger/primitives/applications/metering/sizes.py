"""The steps for reading or copying a value.

Every value has been paid for when it was made, and every operation pays for the values that it reads. So neither the
time nor the memory of a call can grow faster than its steps.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from decimal import Decimal
from fractions import Fraction
from itertools import chain
from typing import Any, Final

TEXTS: Final = (str, bytes, bytearray)
SETS: Final = (set, frozenset)
CHARACTERS_PER_STEP: Final = 16
COLLECTION_STEPS: Final = 8
KEY_VIEWS: Final[tuple[type, ...]] = (type({}.keys()), type({}.items()))
_COLLECTIONS: Final[tuple[type, ...]] = (list, tuple, dict, deque, *SETS, *KEY_VIEWS, type({}.values()))
_SET_ITEM_STEPS: Final = 4
"""A set is sorted each time that it is read."""
_FRACTION_STEPS: Final = 10
_WORD_BITS: Final = 256
_WORD_DIGITS: Final = 77


def steps_of_bits(bits: int) -> int:
    """Return the steps of an integer of this size. Products, quotients and conversions take quadratic time."""
    return (bits // _WORD_BITS) ** 2


def steps_of_digits(digits: int) -> int:
    return (digits // _WORD_DIGITS) ** 2


def copying_steps(value: Any) -> int:
    """Return the steps for copying a value, or going through it, without looking into its items."""
    if isinstance(value, TEXTS):
        return len(value) // 256 + (len(value) // 16_384) ** 2  # Copies are fast. The second term bounds their memory.
    if isinstance(value, SETS):
        return _SET_ITEM_STEPS * len(value)
    if isinstance(value, _COLLECTIONS):
        return len(value) // 4  # type: ignore[arg-type]
    return _scalar_steps(value)


def reading_steps(value: Any, limit: int) -> int:
    """Return the steps for reading all of a value, as a comparison or ``repr`` does. It stops counting above ``limit``.

    An item counts each time that it occurs, except inside itself.
    """
    if not isinstance(value, _COLLECTIONS):
        return _scalar_steps(value)
    steps, path = _item_steps(value), {id(value): _items_of(value)}
    while path and steps <= limit:
        for item in next(reversed(path.values())):
            if type(item) is str:
                steps += len(item) // CHARACTERS_PER_STEP
            elif type(item) is int:
                steps += (item.bit_length() // _WORD_BITS) ** 2
            elif not isinstance(item, _COLLECTIONS):
                steps += _scalar_steps(item)
            elif id(item) not in path:
                steps += _item_steps(item)
                path[id(item)] = _items_of(item)
                break
        else:
            path.popitem()
    return steps


def _item_steps(collection: Any) -> int:
    return COLLECTION_STEPS + len(collection) * (_SET_ITEM_STEPS if isinstance(collection, SETS) else 1)


def _items_of(collection: Any) -> Iterator[Any]:
    """Return a collection's items without running a subclass's code. The order of a set does not affect a sum."""
    if isinstance(collection, dict):
        return chain(dict.keys(collection), dict.values(collection))
    kind: Any = next(each for each in _COLLECTIONS if isinstance(collection, each))
    items: Iterator[Any] = kind.__iter__(collection)
    return items


def _scalar_steps(value: object) -> int:
    if isinstance(value, TEXTS):
        return len(value) // CHARACTERS_PER_STEP
    if isinstance(value, int):
        return steps_of_bits(value.bit_length())
    if isinstance(value, Decimal):
        return steps_of_digits(abs(value.adjusted()))
    if type(value) is range:
        return max(0, (value.stop - value.start) // value.step)
    if type(value) is Fraction:
        return _FRACTION_STEPS + steps_of_bits(value.numerator.bit_length() + value.denominator.bit_length())
    return 0
