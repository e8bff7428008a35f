"""The functions that a rewritten module calls. Outside a run they count nothing, but still make sets sorted."""

from __future__ import annotations

import functools
import operator
from collections.abc import Callable, Iterator, Mapping
from decimal import Context
from fractions import Fraction
from typing import Any, Final

from p2pledger.primitives.applications.metering import prices
from p2pledger.primitives.applications.metering.addresses import require_no_address
from p2pledger.primitives.applications.metering.calls import guard_call, require_writable, uncounted
from p2pledger.primitives.applications.metering.floats import assign_power, portable_power
from p2pledger.primitives.applications.metering.meter import active_meter, state_error
from p2pledger.primitives.applications.metering.precision import LimitedPrecision
from p2pledger.primitives.applications.metering.sets import public_type, with_order
from p2pledger.primitives.applications.metering.sizes import KEY_VIEWS, MAPPINGS, SETS, copying_steps, reading_steps
from p2pledger.primitives.applications.metering.time_formats import require_portable_format

_SMALL: Final = 2**255
"""Integers below this take no steps to read."""
_NEGATIVE_SMALL: Final = -_SMALL
_OPERATOR_STEPS: Final = 5
_HASHED: Final = (*MAPPINGS, *SETS, *KEY_VIEWS)
_CONVERSIONS: Final[Mapping[int, Callable[[object], str]]] = {ord("a"): ascii, ord("r"): repr, ord("s"): str}


def guard_name(name: str) -> str:
    """Return the name under which a rewritten module finds a guard among its built-ins."""
    return f"__p2pledger_{name}__"


def _spend(steps: int) -> None:
    if (meter := active_meter()) is not None:
        meter.left -= steps
        if meter.left < 0:
            meter.spend(0)


def _read(value: Any) -> Any:
    """Guard a value that is compared."""
    if type(value) is int and _NEGATIVE_SMALL < value < _SMALL:
        return value
    if meter := active_meter():
        meter.spend(reading_steps(value, meter.left, is_compared=True))
    return value


def _format(value: Any, conversion: int, spec: str = "") -> str:
    """Format a value in an f-string. ``conversion`` is as in ``ast.FormattedValue``."""
    if meter := active_meter():
        meter.spend(reading_steps(value, meter.left))
        if spec and type(value) is Fraction:
            meter.spend(prices.price_format(value, spec))
    if "%" in spec and conversion <= 0:
        require_portable_format(value, spec)
    text = f"{_CONVERSIONS[conversion](with_order(value)) if conversion > 0 else with_order(value):{spec}}"
    if type(value) is not str and type(value) is not int:
        require_no_address(text, value)
    return text


def _copy(value: Any) -> Any:
    """Guard a slice, or a value that is unpacked."""
    _spend(copying_steps(value))
    return _iterate(value)


def _iterate(value: Any) -> Any:
    """Guard the iterable of a loop, whose rounds pay for themselves."""
    if (meter := active_meter()) and id(value) in meter.sealed and isinstance(value, Iterator):
        meter.require_unsealed(value)
    if isinstance(value, SETS):
        _spend(copying_steps(value))
        return with_order(value)
    return value


def _contains(item: Any, container: Any) -> bool:
    if not isinstance(container, _HASHED) and not (type(container) is range and type(item) is int):
        _read(container)
        _spend(prices.price_search(container, item))
    elif type(item) is not str and type(item) is not int:
        _read(item)
    return item in container


def _format_spec(spec: str) -> str:
    _spend(prices.price_format(None, spec))
    return spec


def _assign_global(name: str) -> None:
    if active_meter():
        raise state_error(name)


def _assign_nonlocal(reader: Any) -> None:
    """Guard an assignment to the variable that a lambda reads."""
    require_writable(reader.__closure__[0])


def _limit_precision(target: Any) -> Any:
    """Guard the object whose attribute ``prec`` is about to change."""
    require_writable(target)
    return LimitedPrecision(target) if isinstance(target, Context) else target


def _close_with_run(function: Callable[..., Any]) -> Callable[..., Any]:
    """Decorate a generator function, so that each of its generators lasts until the end of the run."""

    @functools.wraps(function)
    def start(*arguments: Any, **options: Any) -> Any:
        generator = function(*arguments, **options)
        if meter := active_meter():
            meter.generators.append(generator)
        return generator

    return start


def _guard_operator(name: str, price: Callable[[Any, Any], int]) -> Callable[[Any, Any], Any]:
    operation = portable_power if name == "pow" else getattr(operator, f"__{name}__")
    is_cheap_for_integers = price not in (prices.price_power, prices.price_shift)

    def apply(left: Any, right: Any) -> Any:
        if is_cheap_for_integers and type(left) is int is type(right):
            if _NEGATIVE_SMALL < left < _SMALL and _NEGATIVE_SMALL < right < _SMALL:
                return operation(left, right)
        _spend(_OPERATOR_STEPS + price(left, right))
        result = operation(left, right)
        if name == "mod":
            require_no_address(result, left, right)
        return with_order(result)

    return apply


def _guard_assignment(name: str, price: Callable[[Any, Any], int]) -> Callable[[Any, Any], Any]:
    """Return the guard of an operator such as ``+=``, which changes its left operand if that is mutable."""
    special, apply = f"__i{name}__", _guard_operator(name, price)
    operation = assign_power if name == "pow" else getattr(operator, special)

    def assign(left: Any, right: Any) -> Any:
        if type(left) is int or not hasattr(type(left), special):
            return apply(left, right)
        require_writable(left)
        _spend(_OPERATOR_STEPS + (price(left, right) if name in ("mul", "and") else copying_steps(right)))
        return operation(left, _iterate(right))

    return assign


_OPERATOR_PRICES: Final[Mapping[str, Callable[[Any, Any], int]]] = {
    **dict.fromkeys(("add", "and", "floordiv", "matmul", "or", "rshift", "sub", "truediv"), prices.price_operands),
    "lshift": prices.price_shift,
    "mod": prices.price_remainder,
    "mul": prices.price_product,
    "pow": prices.price_power,
    "xor": prices.price_operands,
}
_GUARDS: Final[Mapping[str, Callable[..., Any]]] = {
    "call": guard_call,
    "close_with_run": _close_with_run,
    "contains": _contains,
    "copy": _copy,
    "format": _format,
    "format_spec": _format_spec,
    "global": _assign_global,
    "iterate": _iterate,
    "limit_precision": _limit_precision,
    "nonlocal": _assign_nonlocal,
    "order": with_order,
    "public_type": public_type,
    "read": _read,
    "spend": _spend,
    "uncounted": uncounted,
    "writable": require_writable,
    **{name: _guard_operator(name, price) for name, price in _OPERATOR_PRICES.items()},
    **{f"i{name}": _guard_assignment(name, price) for name, price in _OPERATOR_PRICES.items()},
}
GUARDS: Final = {guard_name(name): guard for name, guard in _GUARDS.items()}
"""The names that a rewritten module needs among its built-ins."""
