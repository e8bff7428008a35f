"""Parses and formats amounts of an asset as decimal numbers. The ledger counts smallest units.

The decimal separator is a point; commas, spaces and apostrophes may group thousands. ``150 units`` means smallest units
of any asset. Ambiguous amounts, such as 1,5 or 1.000, are refused.
"""

from __future__ import annotations

import re
from decimal import Decimal
from fractions import Fraction
from typing import Final

from p2pledger.primitives.conversions import convert_integer
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.typed_text import normalise_characters, normalise_number

_MAX_UNITS: Final = 2**64 - 1
_UNITS_PATTERN: Final = re.compile(r"(.*\d) ?units?", re.IGNORECASE)


def parse_amount(text: str, decimals: int, asset: str) -> int:
    """Parse a decimal number into smallest units. Raises InvalidInput if it has more decimals than the asset."""
    if text.isascii() and text.isdecimal():
        return _parse_unit_count(text + "0" * decimals, text)
    if found := _UNITS_PATTERN.fullmatch(normalise_characters(text)):
        return parse_smallest_units(found[1])
    whole, _, fraction = _normalise_number(text).partition(".")
    if len(fraction) > decimals:
        if len(fraction) == 3 and whole != "0":
            why = f"{asset} has {decimals} decimals, but {text} has 3, unless its point separates thousands"
            meant = (f"{whole}.{fraction[:decimals]}", f"{whole}{fraction}.{'0' * decimals}")
            hint = f"Write {' or '.join(each.rstrip('.') for each in meant)}"
            raise InvalidInput(f"{text!r} is an ambiguous amount", why=why, hint=hint, code="bad_amount")
        if fraction[decimals:].strip("0"):
            raise InvalidInput(
                f"{asset} has {decimals} decimals, but the amount {text} has {len(fraction)}", code="bad_amount"
            )
    return _parse_unit_count(whole + fraction[:decimals].ljust(decimals, "0"), text)


def exact_text(number: Fraction) -> str:
    """Format a number that is not negative with the decimals that it needs, at most 18, and without separators."""
    whole, fraction = divmod(int(number * 10**18), 10**18)
    return f"{whole}.{fraction:018}".rstrip("0").rstrip(".")


def parse_smallest_units(text: str) -> int:
    """Parse a count of smallest units. Raises InvalidInput unless it is an integer."""
    whole, _, fraction = _normalise_number(text).partition(".")
    if fraction:
        why = "this value counts smallest units, which have no fractions"
        hint = "For money with two decimals, 1.50 is 150 units"
        raise InvalidInput(f"{text!r} must be a whole number", why=why, hint=hint, code="bad_amount")
    return _parse_unit_count(whole, text)


def parse_explicit_amount(given: str | int, decimals: int, asset: str) -> int:
    """Parse an amount in a place where a plain integer could mean whole units or smallest units.

    Raises InvalidInput for such an integer, unless it is 0 or the asset has no decimals.
    """
    text = str(given)
    is_integer = re.fullmatch(r"[\d,' ]+", normalise_characters(text), re.ASCII)
    if decimals and is_integer and (number := parse_smallest_units(text)):
        units = number * 10**decimals
        raise InvalidInput(
            f"{text} is an ambiguous amount",
            why=f"it could mean {amount_text(units, decimals)} or {amount_text(number, decimals)} {asset}".rstrip(),
            hint=f"Write '{decimal_text(units, decimals)}' or '{decimal_text(number, decimals)}', as a text",
            code="bad_amount",
        )
    return parse_amount(text, decimals, asset)


def units_without_asset(given: str | int) -> int:
    """Parse an amount whose asset is unknown, so that it can only be a count of smallest units such as ``150 units``.

    Raises InvalidInput for a plain integer other than 0.
    """
    if isinstance(given, str) and (found := _UNITS_PATTERN.fullmatch(normalise_characters(given))):
        return parse_smallest_units(found[1])
    if units := parse_smallest_units(str(given)):
        raise InvalidInput(
            f"{given} is an ambiguous amount",
            why="no single asset is known for it, so it could mean smallest units or whole units",
            hint=f"Write '{units} units' for smallest units ({amount_text(units, 2)} of money with two decimals), "
            f"or '{units * 100} units' for {amount_text(units * 100, 2)} of such money",
            code="bad_amount",
        )
    return 0


def _normalise_number(text: str) -> str:
    """Return a number without thousands separators. Raises InvalidInput if it is not an amount."""
    try:
        number = normalise_number(text)
    except ValueError:
        hint = "For example 100 or 1050.25"
        if re.fullmatch(r"[\d. ]+,\d*", normalise_characters(text), re.ASCII):
            hint = "Write a point before the decimals, as in 1050.25; a comma separates thousands"
        raise InvalidInput(f"{text!r} is not an amount", hint=hint, code="bad_amount") from None
    if number.startswith("-"):
        raise InvalidInput(f"{text} is not an amount: amounts are positive", code="bad_amount")
    return number


def _parse_unit_count(digits: str, text: str) -> int:
    digits = digits.lstrip("0") or "0"
    if len(digits) > len(str(_MAX_UNITS)) or (units := int(digits)) > _MAX_UNITS:
        raise InvalidInput(
            f"{text} is too large: in smallest units, it is more than 64 bits can hold", code="bad_amount"
        )
    return units


def decimal_text(units: int, decimals: int) -> str:
    """Return smallest units as a decimal number without separators, such as ``-5012.50``."""
    if not decimals:
        return str(units)
    digits = str(units).zfill(decimals + 1 + (units < 0))
    return f"{digits[:-decimals]}.{digits[-decimals:]}"


def amount_of(units: int, decimals: int) -> Decimal:
    """Convert a count of smallest units to an exact decimal number of whole units."""
    return Decimal(f"{units}E{-decimals}")


def number_text(number: object) -> str:
    """Return a caller's string, integer or Decimal as text, with all its digits and without an exponent."""
    return f"{number:f}" if isinstance(number, Decimal) else str(convert_integer(number))


def amount_text(units: int, decimals: int) -> str:
    """Format a count of smallest units as a decimal number with thousands separators, such as ``1,050.25``."""
    if not decimals:
        return f"{units:,}"
    whole, fraction = divmod(units, 10**decimals)
    return f"{whole:,}.{fraction:0{decimals}d}"
