"""Limits the precision of decimal contexts. One division or power at a large precision is a call of C without end.

The range of exponents needs no limit, since each use of a number pays for its exponent (``sizes.py``).
"""

from __future__ import annotations

from decimal import Context
from typing import Any, Final

from p2pledger.primitives.applications.metering.meter import LOADING, active_meter

MAX_PRECISION: Final = 400
"""The digits of a context. The exact product of two stored decimals has at most 312."""


def require_precision(digits: object) -> None:
    """Raise ValueError for a precision above the limit. ``decimal`` itself refuses any other wrong value."""
    if isinstance(digits, int) and digits > MAX_PRECISION and (active_meter() or LOADING.get()):
        raise ValueError(f"the precision of a decimal context is limited to {MAX_PRECISION} digits")


def require_precision_of_call(receiver: object, name: str, arguments: list[Any], options: dict[str, Any]) -> None:
    """Raise ValueError for a call that sets a precision above the limit, or that uses a context with one."""
    for each in (receiver, *arguments, *options.values()):
        if isinstance(each, Context):
            require_precision(each.prec)
    if name == "decimal.Context" or (name == "__init__" and isinstance(receiver, Context)):
        require_precision(arguments[0] if arguments else options.get("prec"))
    elif name == "decimal.localcontext":
        require_precision(options.get("prec"))
    elif name in ("__setattr__", "builtins.setattr"):
        match [receiver, *arguments][-3:]:
            case [Context(), "prec", digits]:
                require_precision(digits)


class LimitedPrecision:
    """Takes the place of a context as the target of an assignment to ``prec``."""

    __slots__ = ("_context",)

    def __init__(self, context: Context) -> None:
        self._context = context

    @property
    def prec(self) -> int:
        return self._context.prec

    @prec.setter
    def prec(self, digits: int) -> None:
        require_precision(digits)
        self._context.prec = digits
