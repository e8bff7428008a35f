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
_NUMBERS: Final = (int, float, complex, Fraction)
_LAST_DIGIT: Final = 1e-15
"""A relative error of a few units in a float's last place. The C library stays within one."""


def portable_power(result: Any, base: Any, exp: Any, mod: object = None) -> Any:
    """Return the portable value of ``base ** exp``, given its result here. A complex one raises RuntimeError.

    A number's subclass may have its own operator, or leave the power to the built-in one by ``NotImplemented``. The
    result does not show which of them ran, so it is replaced whenever it is the power but for its last digit.
    """
    portable = _method_power(result, base, exp)
    if portable is result or math.isclose(portable, result, rel_tol=_LAST_DIGIT, abs_tol=math.ulp(0)):
        return portable
    return result


def _method_power(result: Any, base: Any, exp: Any, mod: object = None) -> Any:
    """Return the portable result of a built-in method such as ``super().__pow__``."""
    if type(result) not in (float, complex) or not (isinstance(base, _NUMBERS) and isinstance(exp, _NUMBERS)):
        return result
    if type(result) is complex:
        raise RuntimeError("a complex power differs between validators: is the base negative by mistake?")
    return _power(result, base, exp)


def _abs(result: Any, number: Any) -> Any:
    return _method_abs(result, number) if type(number).__abs__ is complex.__abs__ else result


def _method_abs(result: Any, number: Any) -> Any:
    """``complex.__abs__`` uses the C library, but ``math.hypot`` is Python's own."""
    return math.hypot(number.real, number.imag) if isinstance(number, complex) else result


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
    **dict.fromkeys(("builtins.abs", "operator.abs"), _abs),
    **dict.fromkeys(("builtins.pow", "operator.ipow", "operator.pow"), portable_power),
    "__abs__": _method_abs,
    "__pow__": _method_power,
    "__rpow__": lambda result, exp, base, *_: _method_power(result, base, exp),
    "math.exp": lambda result, x: _recompute(result, _CONTEXT.exp, x),
    "math.log": _log,
    "math.log10": lambda result, x: _recompute(result, _CONTEXT.log10, x),
    "math.log2": lambda result, x: _recompute(result, lambda each: _CONTEXT.divide(_CONTEXT.ln(each), _LN_2), x),
    "math.pow": _power,
}
"""Each takes the built-in's result, the receiver if it is a method, and its arguments."""
