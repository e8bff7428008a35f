"""Parses and formats prices, such as ``1,808.08``, with integer arithmetic. A price counts 10^-8 of a currency unit."""

from __future__ import annotations

import re
from typing import Final

from p2pledger.primitives.text.typed_text import NoteCallback, ignore_note, normalise_characters

PRICE_DECIMALS: Final = 8
PRICE_SCALE: Final[int] = 10**PRICE_DECIMALS
_PRICE_PATTERN: Final = re.compile(r"(\d{1,12}|[1-9]\d{0,2}(?:,\d{3}){1,3}(?=\.))(?:\.(\d{1,8})0*)?", re.ASCII)


def read_price(given: str | int, echo: NoteCallback = ignore_note) -> int:
    """Parse a price into 10^-8 of a currency unit. An integer means whole currency units. Raises ValueError."""
    found = _PRICE_PATTERN.fullmatch(normalise_characters(str(given)))
    if found is None:
        raise ValueError("a price must have at most 12 digits before the point and at most 8 after it")
    return int(found[1].replace(",", "")) * PRICE_SCALE + int((found[2] or "").ljust(PRICE_DECIMALS, "0"))


def price_text(price: int, tick: int = 0) -> str:
    """Format a price with the decimals that it needs, and at least those of the tick."""
    decimals = max(len(f"{each % PRICE_SCALE:08}".rstrip("0")) for each in (price, tick))
    whole, fraction = divmod(price, PRICE_SCALE)
    return f"{whole}.{f'{fraction:08}'[:decimals]}" if decimals else str(whole)
