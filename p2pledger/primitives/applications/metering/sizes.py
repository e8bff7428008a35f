"""The steps for reading or copying a value.

Every value has been paid for when it was made, and every operation pays for the values that it reads. So neither the
time nor the memory of a call can grow faster than its steps.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Iterator
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from itertools import chain
from types import MemberDescriptorType
from typing import Any, Final

from p2pledger.primitives.applications.scalars import Account

TEXTS: Final = (str, bytes, bytearray)
SETS: Final = (set, frozenset)
MAPPINGS: Final = (dict, frozendict)
CHARACTERS_PER_STEP: Final = 16
COLLECTION_STEPS: Final = 8
KEY_VIEWS: Final[tuple[type, ...]] = (type({}.keys()), type({}.items()))
_COLLECTIONS: Final[tuple[type, ...]] = (list, tuple, *MAPPINGS, deque, *SETS, *KEY_VIEWS, type({}.values()))
_SET_ITEM_STEPS: Final = 4
"""A set is sorted each time that it is read."""
_RECORD_STEPS: Final = 16
"""The steps of a dataclass or a pydantic model, besides its fields."""
COMPARING_STEPS: Final = 50
"""The steps of an object whose class has a method such as ``__eq__``, besides its attributes."""
UNCOUNTED_MARK: Final = "__p2pledger_uncounted__"
"""An attribute of each such method."""
_COMPARISONS: Final = frozenset(f"__{name}__" for name in ("bool", "eq", "ge", "gt", "hash", "le", "len", "lt", "ne"))
_OWN_MODULES: Final = "p2pledger_"
_SCALARS: Final = frozenset({str, int, bytes, bool, float, type(None), Account, Decimal})
_BUILT_IN: Final = _SCALARS.union(_COLLECTIONS)
_FRACTION_STEPS: Final = 10
_WORD_BITS: Final = 256
_WORD_DIGITS: Final = 77


def steps_of_bits(bits: int) -> int:
    """Return the steps of an integer of this size. Products, quotients and conversions take quadratic time."""
    return (bits // _WORD_BITS) ** 2


def steps_of_digits(digits: int) -> int:
    return (digits // _WORD_DIGITS) ** 2


def length_of_decimal(value: Decimal) -> int:
    """Return about the digits of a coefficient, which no context limits in a decimal that was made from a text."""
    return len(Decimal.__str__(value))


def copying_steps(value: Any) -> int:
    """Return the steps for copying a value, or going through it, without looking into its items."""
    if isinstance(value, TEXTS):
        return len(value) // 256 + (len(value) // 16_384) ** 2  # Copies are fast. The second term bounds their memory.
    if isinstance(value, SETS):
        return _SET_ITEM_STEPS * len(value) + sum(map(comparing_steps, _iterate_raw(value)))
    if isinstance(value, _COLLECTIONS):
        return len(value) // 4  # type: ignore[arg-type]
    return _scalar_steps(value)


def reading_steps(value: Any, limit: int, *, is_compared: bool = False) -> int:
    """Return the steps for reading all of a value, as a comparison or ``repr`` does. It stops counting above ``limit``.

    An item counts each time that it occurs, except inside itself. Raises RecursionError if the value ``is_compared``
    and has a cycle of collections. Python would follow that in C until the stack is full, which takes seconds.
    """
    if type(value) in _SCALARS:
        return _scalar_steps(value)
    steps, path = 0, {0: iter((value,))}
    records: set[int] = set()
    while path and steps <= limit:
        for item in next(reversed(path.values())):
            if type(item) is str:
                steps += len(item) // CHARACTERS_PER_STEP
            elif type(item) is int:
                steps += (item.bit_length() // _WORD_BITS) ** 2
            elif type(item) in _SCALARS:
                steps += _scalar_steps(item)
            elif id(item) not in path:
                steps += comparing_steps(item)
                if isinstance(item, _COLLECTIONS):
                    steps, path[id(item)] = steps + _item_steps(item), _iterate_raw(item)
                    break
                if (fields := _fields_of(item)) is not None:
                    steps, path[id(item)] = steps + _RECORD_STEPS + len(fields), iter(fields)
                    records.add(id(item))
                    break
                steps += _scalar_steps(item)
            elif is_compared:
                steps += _distance_to_record(reversed(path), id(item), records)
        else:
            path.popitem()
    return steps


def _distance_to_record(ancestors: Iterator[int], cycle_start: int, records: set[int]) -> int:
    """Return the collections below the nearest record of a cycle. Python's limit on recursion ends such a cycle."""
    for distance, ancestor in enumerate(ancestors):
        if ancestor in records:
            return distance
        if ancestor == cycle_start:
            break
    raise RecursionError("a list or a dict that contains itself cannot be compared: use 'is', or compare a key")


def comparing_steps(value: object) -> int:
    """Return the steps that stand for the uncounted runs of an object's own ``__eq__`` and the like; 0 without any."""
    kind = type(value)
    for base in () if kind in _BUILT_IN else kind.__mro__:
        if f"{base.__module__}"[:10] == _OWN_MODULES:
            members = base.__dict__
            for name in members.keys() & _COMPARISONS:
                if hasattr(members[name], UNCOUNTED_MARK):
                    return COMPARING_STEPS + sum(map(_surface_steps, attributes_of(value)))
    return 0


def operand_steps(value: object) -> int:
    """Return the size of a value and its attributes, in a time that does not depend on that size."""
    return sum(map(_surface_steps, (value, *attributes_of(value))))


def _surface_steps(value: Any) -> int:
    return _base_of(value).__len__(value) // 4 if isinstance(value, _COLLECTIONS) else _scalar_steps(value)


def attributes_of(value: object) -> list[object]:
    """Return the attributes of an object of the application's classes. Those of an enumeration differ by Python."""
    kind = type(value)
    if not f"{kind.__module__}".startswith(_OWN_MODULES) or isinstance(value, Enum | BaseException):
        return []
    found = list(vars(value).values()) if kind.__dictoffset__ else []
    for base in kind.__mro__[:-1]:
        if "__slots__" in vars(base) and f"{base.__module__}".startswith(_OWN_MODULES):
            slots = [name for name, each in vars(base).items() if type(each) is MemberDescriptorType]
            found += [getattr(value, name, None) for name in slots]
    return found


def is_model(kind: type) -> bool:
    """Return whether a class is a model of pydantic."""
    return "__pydantic_decorators__" in kind.__dict__


def _fields_of(value: Any) -> list[object] | None:
    """Return the fields that ``==`` and ``repr`` of a dataclass or a model read, and None for any other value."""
    if isinstance(value, Enum):
        return None
    if hasattr(type(value), "__dataclass_fields__"):
        return [getattr(value, each.name, None) for each in dataclasses.fields(value) if each.compare or each.repr]
    return list(vars(value).values()) if is_model(type(value)) else None


def items_of(value: object) -> Iterator[Any] | None:
    """Return the items of a collection or the fields of a record, and None for any other value."""
    if isinstance(value, _COLLECTIONS):
        return _iterate_raw(value)
    return None if (fields := _fields_of(value)) is None else iter(fields)


def _item_steps(collection: Any) -> int:
    return COLLECTION_STEPS + len(collection) * (_SET_ITEM_STEPS if isinstance(collection, SETS) else 1)


def _iterate_raw(collection: Any) -> Iterator[Any]:
    """Return a collection's items without running a subclass's code. The order of a set does not affect a sum."""
    base = _base_of(collection)
    if base in MAPPINGS:
        return chain(base.keys(collection), base.values(collection))
    items: Iterator[Any] = base.__iter__(collection)
    return items


def _base_of(collection: object) -> Any:
    kind = type(collection)
    return kind if kind in _COLLECTIONS else next(each for each in _COLLECTIONS if isinstance(collection, each))


def _scalar_steps(value: object) -> int:
    if isinstance(value, TEXTS):
        return len(value) // CHARACTERS_PER_STEP
    if isinstance(value, int):
        return steps_of_bits(value.bit_length())
    if isinstance(value, Decimal):
        return steps_of_digits(max(abs(value.adjusted()), length_of_decimal(value)))
    if type(value) is memoryview:
        return value.nbytes // CHARACTERS_PER_STEP
    if type(value) is range:
        return max(0, (value.stop - value.start) // value.step)
    if type(value) is Fraction:
        return _FRACTION_STEPS + steps_of_bits(value.numerator.bit_length() + value.denominator.bit_length())
    return 0
