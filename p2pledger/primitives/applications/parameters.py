"""The types of a method's parameters, and the check of a call's arguments.

A type is written as its annotation, such as ``list[Account] | None``. Nodes send these texts, so a client checks and
converts arguments without the application's code.
"""

from __future__ import annotations

import typing
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from types import NoneType, UnionType
from typing import Any, Final

from p2pledger.primitives.applications.values import MAX_INTEGER, MIN_INTEGER, Account
from p2pledger.primitives.conversions import convert_integer
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.applications import MethodParameter
from p2pledger.primitives.text.amounts import number_text, parse_amount, parse_explicit_amount

_SCALARS: Final[Mapping[str, type]] = {"int": int, "bool": bool, "str": str, "bytes": bytes, "Account": Account}
_OPTIONAL: Final = " | None"
_LIST: Final = "list["
_DICT: Final = "dict[str, "


class BadArguments(ValueError):
    """A call's arguments do not fit its method. The message is short enough for a receipt."""


def type_text(annotation: object) -> str | None:
    """Return the text of an annotation, or None if no parameter can have it."""
    origin, inner = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is list and len(inner) == 1:
        return (item := type_text(inner[0])) and f"{_LIST}{item}]"
    if origin is dict and len(inner) == 2 and inner[0] is str:
        return (item := type_text(inner[1])) and f"{_DICT}{item}]"
    if origin in (UnionType, typing.Union) and len(inner) == 2 and NoneType in inner:
        return (item := type_text(inner[inner[0] is NoneType])) and item + _OPTIONAL
    return next((text for text, kind in _SCALARS.items() if kind is annotation), None)


def check_arguments(
    parameters: Sequence[MethodParameter], arguments: object, convert: Callable[[str, Any], object] | None = None
) -> dict[str, Any]:
    """Return a call's arguments if they fit these parameters, or raise BadArguments.

    ``convert`` gets each scalar of another type with the text of the wanted type, and may return a replacement.
    """
    if type(arguments) is not dict:
        raise BadArguments("the arguments must be a map")
    checked = {}
    for each in parameters:
        if each.name in arguments:
            checked[each.name] = _check_value(each, each.type, arguments[each.name], convert)
        elif each.is_required:
            raise BadArguments(f"{each.name} is missing")
    if len(checked) < len(arguments):
        unknown = next(name for name in arguments if name not in checked)
        raise BadArguments(f"there is no parameter {unknown if type(unknown) is str else 'with a binary name'}")
    return checked


def parse_payments(pay: object, decimals: Mapping[bytes, int]) -> dict[str, int]:
    """Return the smallest units of a call's ``pay``, by asset. Raises InvalidInput ``bad_amount`` or ``unknown_asset``.

    A text or a Decimal counts whole units. An integer is refused for an asset with decimals, because an application's
    own integers count smallest units.
    """
    amounts = {asset: convert_integer(amount) for asset, amount in pay.items()} if isinstance(pay, Mapping) else {}
    is_valid = all(type(asset) is str and type(amount) in (str, int, Decimal) for asset, amount in amounts.items())
    if not is_valid or not (pay is None or isinstance(pay, Mapping)):
        hint = "Give a decimal text for each asset, such as {'EUR@BANK': '6.50'}"
        raise InvalidInput(f"{pay!r:.80} is not a payment", hint=hint, code="bad_amount")
    payments = {}
    for asset, amount in amounts.items():
        if (places := decimals.get(asset_id(asset))) is None:
            raise InvalidInput(f"there is no asset {asset}", code="unknown_asset")
        parse = parse_explicit_amount if type(amount) is int else parse_amount
        if units := parse(number_text(amount), places, asset):
            payments[asset] = units
    return payments


def _check_value(
    parameter: MethodParameter, text: str, value: Any, convert: Callable[[str, Any], object] | None
) -> Any:
    if scalar := _SCALARS.get(text):
        if type(value) is not scalar and convert is not None:
            value = convert(text, value)
        if type(value) is scalar and (not isinstance(value, int) or MIN_INTEGER <= value <= MAX_INTEGER):
            return value
    elif text.endswith(_OPTIONAL):
        return None if value is None else _check_value(parameter, text.removesuffix(_OPTIONAL), value, convert)
    elif text.startswith(_LIST):
        if isinstance(value, list | tuple):
            return [_check_value(parameter, text[len(_LIST) : -1], each, convert) for each in value]
    elif isinstance(value, dict) and all(type(name) is str for name in value):
        return {name: _check_value(parameter, text[len(_DICT) : -1], value[name], convert) for name in sorted(value)}
    raise BadArguments(f"{parameter.name} must be {parameter.type}")
