"""Computes the powers and logarithms of floats alike on every machine.

IEEE 754 fixes the results of the four basic operations and of square roots. Python leaves other functions to the C
library, whose last digit differs between versions, and between processors with and without fused multiply-add. So
``decimal``, which uses only integers, computes the common ones again. ``effects.py`` refuses the others.

The built-in function runs first. It raises the errors, and ISO C fixes its results for zeros, infinities and NaN.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from decimal import ROUND_HALF_EVEN, Context, Decimal
from fractions import Fraction
from typing import Any, Final

from p2pledger.primitives.applications.metering.meter import active_meter

_FUNCTION_STEPS: Final = 1_000
_CONTEXT: Final = Context(40, ROUND_HALF_EVEN, -999_999, 999_999, 1, 0, [], [])
"""It has more than twice the digits of a float, and no traps."""
_LN_2: Final = _CONTEXT.ln(2)
_BUILT_IN_POWERS: Final = (int.__pow__, float.__pow__, complex.__pow__, Fraction.__pow__)


def portable_power(result: Any, base: Any, exp: Any, mod: object = None) -> Any:
    """Return the portable value of ``base ** exp``, given its result here. A complex one raises RuntimeError."""
    if type(result) not in (float, complex):
        return result
    if any(getattr(type(each), "__pow__", None) not in _BUILT_IN_POWERS for each in (base, exp)):
        return result  # A class with its own operator has computed it.
    if type(result) is complex:
        raise RuntimeError("a complex power differs between validators: is the base negative by mistake?")
    return _power(result, base, exp)


def _power(result: float, base: Any, exp: Any) -> float:
    return _recompute(result, _CONTEXT.power, float(base), float(exp))


def _log(_result: float, number: Any, *base: Any) -> float:
    natural = [_recompute(math.log(each), _CONTEXT.ln, each) for each in (number, *base)]
    return natural[0] / natural[1] if base else natural[0]


def _recompute(result: float, function: Callable[..., Decimal], *operands: Any) -> float:
    numbers = [_CONTEXT.create_decimal(each if isinstance(each, int) else float(each)) for each in operands]
    if not all(each and each.is_finite() for each in numbers):
        return result
    if meter := active_meter():
        meter.spend(_FUNCTION_STEPS)
    return float(function(*numbers))


PORTABLE_RESULTS: Final[Mapping[str, Callable[..., Any]]] = {
    **dict.fromkeys(("builtins.pow", "operator.ipow", "operator.pow"), portable_power),
    "math.exp": lambda result, x: _recompute(result, _CONTEXT.exp, x),
    "math.log": _log,
    "math.log10": lambda result, x: _recompute(result, _CONTEXT.log10, x),
    "math.log2": lambda result, x: _recompute(result, lambda each: _CONTEXT.divide(_CONTEXT.ln(each), _LN_2), x),
    "math.pow": _power,
}
"""Each takes the built-in's result and its arguments."""
