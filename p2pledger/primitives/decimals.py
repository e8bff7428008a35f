"""Decimal arithmetic that does not depend on the application's context.

Every operator of ``Decimal``, even a minus sign, rounds by the context of the calling thread, and so do ``abs``,
``round``, ``sum`` and most methods. Use a method of ``EXACT`` instead, or decorate the function with ``exactly``.
Constructors, comparisons and the format ``f`` without a precision are always exact.
"""

from __future__ import annotations

from collections.abc import Callable
from decimal import ROUND_HALF_EVEN, Context, DivisionByZero, InvalidOperation, Overflow, localcontext
from functools import wraps
from typing import Final


def make_context(digits: int, rounding: str = ROUND_HALF_EVEN) -> Context:
    """Return a context that takes no field from ``decimal.DefaultContext``, which an application may have changed."""
    return Context(
        prec=digits,
        rounding=rounding,
        Emin=-999_999,
        Emax=999_999,
        capitals=1,
        clamp=0,
        flags=[],
        traps=[DivisionByZero, InvalidOperation, Overflow],
    )


EXACT: Final = make_context(400)
"""A context in which sums and products of amounts are not rounded."""
QUOTIENT: Final = make_context(28)
"""The context of a quotient that may not terminate, and that a message may show."""


def exactly[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Run a function under ``EXACT``. It must not be a generator or a coroutine, whose body runs after the call."""

    @wraps(function)
    def run_exactly(*given: P.args, **named: P.kwargs) -> T:
        with localcontext(EXACT):
            return function(*given, **named)

    return run_exactly
