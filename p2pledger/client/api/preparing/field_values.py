"""Prepares fields' values without a node. A sandbox uses these functions too, so this file imports no client."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from p2pledger.primitives.conversions import convert_argument
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text, is_valid_isin
from p2pledger.primitives.text.amounts import number_text

_UNCONVERTED_TYPES: Final = (str, bool, bytes)


def normalise_value(name: str, value: Any) -> Any:
    """Convert a value for ``parse_operation``. Numbers become texts, so that they do not mean smallest units."""
    value = convert_argument(value)
    if isinstance(value, _UNCONVERTED_TYPES):
        return value
    if isinstance(value, (int, Decimal)):
        return number_text(value)
    if type(value) is dict or (type(value) is not list and isinstance(value, Mapping)):
        return {key: x if type(x) is str else normalise_value(f"{name}.{key}", x) for key, x in value.items()}
    if type(value) is list or isinstance(value, Sequence):
        return [normalise_value(name, inner) for inner in value]
    if isinstance(value, float):
        why, hint = "a float is not exact", "Use a string or a Decimal"
        raise InvalidInput(f"field {name} is {value!r}", why=why, hint=hint, code="bad_field")
    raise InvalidInput(f"field {name} is {value!r}", hint="Use a string, an int or a Decimal", code="bad_field")


def in_calendar_order(assets: Iterable[bytes]) -> list[bytes]:
    """Sort an instruction's assets, of which the first security gives the default calendar.

    Both firms must find the same one, however each has ordered its legs. ISINs come first, which saves reading money.
    """
    return sorted(set(assets), key=lambda asset: (not is_valid_isin(asset_text(asset).partition("@")[0]), asset))
