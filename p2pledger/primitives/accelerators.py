"""Lets the compiled core run the usual calls of the functions that handle rows (docs/internals/row-layer.md).

The decorated Python function stays the definition. It runs every call that the accelerator declines, and all calls
under the reference core. Change both together: ``tests/core/test_rows.py`` compares them.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from functools import cache, update_wrapper
from typing import Any, cast

from p2pledger import core


def accelerate[Function: Callable[..., Any]](name: str, *context: object) -> Callable[[Function], Function]:
    """Return a decorator that puts an accelerator of ``native/rows/accelerated.c`` in front of a function.

    ``context`` has the accelerator's constants. If one is None, the function stays as it is.
    """

    def decorate(reference: Function) -> Function:
        if not core.compiled or None in context:
            return reference
        return cast(Function, update_wrapper(core.Accelerated(name, reference, context), reference))

    return decorate


def _make_layout(kind: type[Any]) -> core.Layout | None:
    """Return the slots of a dataclass; None unless the core can construct its records by filling them."""
    if not (core.compiled and dataclasses.is_dataclass(kind) and "__slots__" in vars(kind)):
        return None
    fields = dataclasses.fields(kind)
    if not all(field.init for field in fields):
        return None
    try:
        return core.Layout(kind, tuple([field.name for field in fields]), hasattr(kind, "__post_init__"))
    except TypeError:  # The class has its own ``__new__``, or a field that is not a slot.
        return None


layout_of: Callable[..., core.Layout | None] = cache(_make_layout)
