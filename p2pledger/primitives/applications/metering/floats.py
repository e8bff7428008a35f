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
_BUILT_IN_POWERS: Final = tuple(getattr(kind, name) for kind in _NUMBERS for name in ("__pow__", "__rpow__"))


def portable_power(base: Any, exp: Any, mod: Any = None) -> Any:
    """Return ``pow(base, exp, mod)``. A built-in operator's float is portable, and its complex raises RuntimeError.

    A number's subclass may have its own operator, which may decline. A result does not show which operator gave it,
    so this tries them in Python's order (the language reference, "Emulating numeric types").
    """
    if mod is not None or not (isinstance(base, _NUMBERS) and isinstance(exp, _NUMBERS)):
        return pow(base, exp, mod)
    left: Any = type(base)
    right: Any = type(exp)
    attempts = [(left.__pow__, base, exp)]
    if right is not left:
        goes_first = issubclass(right, left) and right.__rpow__ is not left.__rpow__
        attempts.insert(0 if goes_first else 1, (right.__rpow__, exp, base))
    for method, receiver, other in attempts:
        if method is Fraction.__pow__ and isinstance(exp, float | complex):  # It would hand over to the exponent.
            return portable_power(_to_float(base), exp)
        if (result := method(receiver, other)) is not NotImplemented:
            return _method_power(result, base, exp) if method in _BUILT_IN_POWERS else result
    raise TypeError(f"unsupported operand type(s) for ** or pow(): {left.__name__!r} and {right.__name__!r}")


def assign_power(base: Any, exp: Any) -> Any:
    """Like ``portable_power``, for ``**=``."""
    method = getattr(type(base), "__ipow__", None)
    result = method(base, exp) if method else NotImplemented
    return portable_power(base, exp) if result is NotImplemented else result


def _method_power(result: Any, base: Any, exp: Any, mod: object = None) -> Any:
    """Return the portable result of a built-in method such as ``super().__pow__``."""
    if type(result) not in (float, complex) or not (isinstance(base, _NUMBERS) and isinstance(exp, _NUMBERS)):
        return result
    if type(result) is complex:
        raise RuntimeError("a complex power differs between validators: is the base negative by mistake?")
    return _power(result, *map(_exact_number, (base, exp)))


def _abs(result: Any, number: Any) -> Any:
    return _method_abs(result, number) if type(number).__abs__ is complex.__abs__ else result


def _method_abs(result: Any, number: Any) -> Any:
    """``complex.__abs__`` uses the C library, but ``math.hypot`` is Python's own."""
    return math.hypot(number.real, number.imag) if isinstance(number, complex) else result


def _power(result: float, base: Any, exp: Any) -> float:
    return _recompute(result, _CONTEXT.power, _to_float(base), _to_float(exp))


def _exact_number(number: Any) -> Any:
    """Return a whole number as a plain ``int``. An operator reads its value, and calls no ``__float__``."""
    return int.__int__(number.numerator) if isinstance(number, int | Fraction) and number.denominator == 1 else number


def _to_float(number: Any) -> float:
    """The built-in functions read a float's own value, whatever its class's ``__float__`` returns."""
    return float.__float__(number) if isinstance(number, float) else float(number)


def _log(_result: float, number: Any, *base: Any) -> float:
    natural = [_recompute(math.log(each), _CONTEXT.ln, each) for each in (number, *base)]
    return natural[0] / natural[1] if base else natural[0]


def _recompute(result: float, function: Callable[..., Decimal], *operands: Any) -> float:
    numbers = [_CONTEXT.create_decimal(each if isinstance(each, int) else _to_float(each)) for each in operands]
    if not all(each and each.is_finite() for each in numbers):
        return result
    if meter := active_meter():
        meter.spend(_FUNCTION_STEPS)
    return float(function(*numbers))


PORTABLE_RESULTS: Final[Mapping[str, Callable[..., Any]]] = {
    **dict.fromkeys(("builtins.abs", "operator.abs"), _abs),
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
PORTABLE_FUNCTIONS: Final[Mapping[str, Callable[..., Any]]] = {
    "builtins.pow": portable_power,
    "operator.ipow": assign_power,
    "operator.pow": portable_power,
}
"""Each runs in the built-in's place."""
