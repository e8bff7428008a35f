"""Parses and formats interest rates, such as ``3.125%`` or ``-0.2%``, with integer arithmetic.

A rate counts billionths, so that 1% is 10,000,000. Operations have no negative numbers: what is encoded is the rate
plus ``NO_RATE``.
"""

from __future__ import annotations

import re
from typing import Final

from p2pledger.primitives.text.typed_text import NoteCallback, ignore_note, normalise_characters

BILLION: Final = 1_000_000_000
NO_RATE: Final = 10 * BILLION
"""The encoded value of a rate of 0%. Every rate is encoded with this offset, so that none is negative."""
_PERCENT: Final = BILLION // 100
_RATE_PATTERN: Final = re.compile(r"([+-]?)(\d{1,4})(?:\.(\d{1,7})0*)? ?%", re.ASCII)


def read_rate(given: str | int, echo: NoteCallback = ignore_note) -> int:
    """Parse a rate, or raise ValueError. A number is taken as the ledger's encoded value."""
    if isinstance(given, int):
        echo(f"{given} could mean {rate_text(given)}, counted in billionths plus {NO_RATE:,}")
        return given
    found = _RATE_PATTERN.fullmatch(normalise_characters(given))
    if found is None:
        raise ValueError("a rate must end in %, and have at most seven decimals after a point, as in 2.5%")
    rate = int(found[2]) * _PERCENT + int((found[3] or "").ljust(7, "0"))
    if rate > NO_RATE:
        raise ValueError("a rate must be between -1000% and 1000%")
    return NO_RATE + (-rate if found[1] == "-" else rate)


def rate_text(encoded: int) -> str:
    """Format an encoded rate as a percentage, such as ``-0.2%``."""
    whole, fraction = divmod(abs(encoded - NO_RATE), _PERCENT)
    decimals = f".{fraction:07}".rstrip("0").rstrip(".")
    return f"{'-' if encoded < NO_RATE else ''}{whole}{decimals}%"
