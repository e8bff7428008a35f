"""Checks a call's arguments and payments, on the client and on the node."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any

from p2pledger.primitives.applications.annotations import Dialect, parse_type
from p2pledger.primitives.applications.metering.meter import ACTIVE_METER, LimitExceeded, Meter
from p2pledger.primitives.applications.value_types import Convert, TypeMismatch
from p2pledger.primitives.conversions import convert_integer
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.applications import MethodParameter
from p2pledger.primitives.text.amounts import number_text, parse_amount, parse_explicit_amount


class BadArguments(ValueError):
    """A call's arguments do not fit its method. The message is short enough for a receipt."""


def check_arguments(
    parameters: Sequence[MethodParameter], arguments: object, convert: Convert = None, dialect: Dialect = Dialect.FULL
) -> dict[str, Any]:
    """Return the plain form of a call's arguments if they fit these parameters, or raise BadArguments.

    ``convert`` gets each scalar of another type with the text of the wanted type, and may return a replacement.
    """
    if type(arguments) is not dict:
        raise BadArguments("the arguments must be a map")
    checked = {}
    for each in parameters:
        if each.name in arguments:
            wanted = parse_type(each.type, dialect)
            try:
                checked[each.name] = wanted.to_plain(arguments[each.name], convert)
            except TypeMismatch as mismatch:
                raise BadArguments(str(mismatch.within(each.name, wanted))) from None
        elif each.is_required:
            raise BadArguments(f"{each.name} is missing")
    if len(checked) < len(arguments):
        unknown = next(name for name in arguments if name not in checked)
        raise BadArguments(f"there is no parameter {unknown if type(unknown) is str else 'with a binary name'}")
    return checked


def check_arguments_within(meter: Meter, parameters: Sequence[MethodParameter], arguments: object) -> dict[str, Any]:
    """Like ``check_arguments``, with a limit on the work. One byte of a caller can stand for a whole record."""
    token = ACTIVE_METER.set(meter)
    try:
        return check_arguments(parameters, arguments)
    except LimitExceeded:
        raise BadArguments("the arguments have too many items") from None
    finally:
        ACTIVE_METER.reset(token)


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
