"""Fixed-point numbers for contracts: integers in units of 10^-18, so that every node computes the same result.

Amounts, prices, rates and factors all use them: 3,000 is ``3000 * ONE``, and five percent is ``ONE // 20``. Their size
is unbounded. Every division rounds down (``//``). A contract is always computed from the same side, and the role's sign
is applied last, so both sides see the same digits.
"""

from __future__ import annotations

import re
from typing import Final

from p2pledger.primitives.text.typed_text import normalise_number

_PLACES: Final = 18
ONE: Final = 10**_PLACES
_MAX_DIGITS: Final = 24
"""The limit on digits before the point: more than any real amount needs, while keeping the numbers small."""


def times(number: int, factor: int) -> int:
    """Return the product of two fixed-point numbers, rounded down."""
    return number * factor // ONE


def number_of(given: str) -> int:
    """Parse a text such as ``0.05`` or ``1,050.25``. Raise ValueError if it is no number, or is ambiguous like 1,5."""
    mantissa, _, exponent = given.strip().lower().partition("e")  # other software writes 0.0000001 as 1e-07
    if exponent and not re.fullmatch(r"[+-]?\d{1,2}", exponent, re.ASCII):
        raise ValueError(f"{given.strip()!r} is not a number")
    whole, _, fraction = normalise_number(mantissa).partition(".")
    places = _PLACES + int(exponent or 0)
    digits = whole + fraction[: max(0, places)].ljust(max(0, places), "0")
    if len(digits.lstrip("-")) > _PLACES + _MAX_DIGITS:
        raise ValueError(f"{given.strip()} has more than {_MAX_DIGITS} digits before the point")
    return int(digits) if places >= 0 else int(digits[:places] or 0)


def number_text(number: int, places: int = _PLACES) -> str:
    """Return a number's shortest text, such as ``25.5``, rounded to ``places`` decimals with halves away from zero."""
    unit = 10 ** (_PLACES - places)
    whole, fraction = divmod((abs(number) + unit // 2) // unit, 10**places)
    decimals = f"{fraction:0{places}d}".rstrip("0") if places else ""
    text = f"{whole}.{decimals}" if decimals else str(whole)
    return f"-{text}" if number < 0 and text != "0" else text
