"""The numbers of contracts: integers that count 10^-18, so that every node reckons alike.

An amount, a price, a rate and a factor are all such numbers: 3,000 is ``3000 * ONE``, five percent ``ONE // 20``. They
grow as they need. One rule rounds: what a division leaves over is dropped downwards (``//``). Contracts are reckoned
from one side, whoever asks, and the sign of the role comes last: both sides see the same digits.
"""

from __future__ import annotations

import re
from typing import Final

from p2pledger.primitives.text.typed_text import plain_number

__all__ = ["ONE", "number_of", "number_text", "times"]

_PLACES: Final = 18
ONE: Final = 10**_PLACES
_MOST_DIGITS: Final = 24
"""Digits before the point: more than any market has money, and few enough to stay small."""


def times(number: int, factor: int) -> int:
    """The product of two numbers."""
    return number * factor // ONE


def number_of(given: str) -> int:
    """``0.05`` or ``1,050.25`` as an integer. ValueError for what is no number, or may be two, such as 1,5."""
    mantissa, _, exponent = given.strip().lower().partition("e")  # programs write 0.0000001 as 1e-07
    if exponent and not re.fullmatch(r"[+-]?\d{1,2}", exponent, re.ASCII):
        raise ValueError(f"{given.strip()!r} is no number")
    whole, _, fraction = plain_number(mantissa).partition(".")
    places = _PLACES + int(exponent or 0)
    digits = whole + fraction[: max(0, places)].ljust(max(0, places), "0")
    if len(digits.lstrip("-")) > _PLACES + _MOST_DIGITS:
        raise ValueError(f"{given.strip()} has more than {_MOST_DIGITS} digits before the point")
    return int(digits) if places >= 0 else int(digits[:places] or 0)


def number_text(number: int, places: int = _PLACES) -> str:
    """The shortest text of a number, such as ``25.5``; ``places`` are the most decimals, halves away from zero."""
    unit = 10 ** (_PLACES - places)
    whole, fraction = divmod((abs(number) + unit // 2) // unit, 10**places)
    decimals = f"{fraction:0{places}d}".rstrip("0") if places else ""
    text = f"{whole}.{decimals}" if decimals else str(whole)
    return f"-{text}" if number < 0 and text != "0" else text
