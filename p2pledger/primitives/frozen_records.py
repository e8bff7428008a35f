"""Fast construction of frozen dataclasses.

The standard constructor sets each field by a call, so a row of thirty fields takes ten times as long to construct as to
encode. The functions generated here fill an *open twin* instead, a mutable class with the same slots, and then change
the object's class to the frozen one. The object is not visible before that.

``replace`` is ``dataclasses.replace`` for such records, at a tenth of the cost; type checkers treat the two alike.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, cast

from p2pledger.primitives.accelerators import accelerate, layout_of


def cache_per_class[Function: Callable[..., Any]](function: Function) -> Function:
    """Cache a function's result for each class. The type annotations of ``cache`` do not accept classes."""
    return cast(Function, cache(function))


def generate_constructor(
    kind: type[Any], parameters: Sequence[str], values: Sequence[str], names: Mapping[str, Any]
) -> Callable[..., Any]:
    """Generate a function with these parameters that constructs a record of ``kind``.

    ``values`` has one Python expression for each argument of the constructor, in order. ``names`` binds the other names
    that these expressions use.
    """
    twin = _make_mutable_class(kind)
    if twin is None:
        body = [f"return _kind({', '.join(values)})"]
    else:
        body = ["made = _open()"]
        body += [f"made.{name} = {value}" for name, value in zip(_init_field_names(kind), values, strict=True)]
        body.append("made.__class__ = _kind")
        if hasattr(kind, "__post_init__"):
            body.append("made.__post_init__()")
        body.append("return made")
    space = {**names, "_kind": kind, "_open": twin}
    exec(f"def make({', '.join(parameters)}):\n    " + "\n    ".join(body), space)
    function: Callable[..., Any] = space["make"]
    return function


def _init_field_names(kind: type[Any]) -> list[str]:
    """Return the names of the fields that a dataclass's constructor takes."""
    return [field.name for field in dataclasses.fields(kind) if field.init]


@cache_per_class
def _make_mutable_class(kind: type[Any]) -> type[Any] | None:
    """Return a mutable class with the slots of ``kind``, or None if its constructor does more than set fields."""
    if "__slots__" not in vars(kind) or len(_init_field_names(kind)) != len(dataclasses.fields(kind)):
        return None
    # Bases that are frozen dataclasses forbid what this class is for.
    open_again = {"__setattr__": object.__setattr__, "__delattr__": object.__delattr__}
    return type(f"Open{kind.__name__}", kind.__bases__, {"__slots__": vars(kind)["__slots__"], **open_again})


if TYPE_CHECKING:
    from dataclasses import replace as replace
else:

    @accelerate("replace", layout_of)
    def replace(record, /, **changes):
        """Return a copy of a record with new values in the named fields."""
        return _make_replacer(type(record), tuple(changes))(record, *changes.values())


@cache_per_class
def _make_replacer(kind: type[Any], changed: tuple[str, ...]) -> Callable[..., Any]:
    """Return a function that copies a record with new values for these fields."""
    names = _init_field_names(kind)
    if unknown := set(changed).difference(names):
        raise TypeError(f"{kind.__name__} has no field {min(unknown)} that can be replaced")
    values = [f"_{names.index(name)}" if name in changed else f"record.{name}" for name in names]
    return generate_constructor(kind, ["record", *[f"_{names.index(name)}" for name in changed]], values, {})
