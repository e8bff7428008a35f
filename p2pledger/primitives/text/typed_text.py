"""Normalises typed input before it is parsed as a number, a date or an amount.

Full-width digits and signs from Chinese and Japanese keyboards, typographic minus signs and non-breaking spaces are
accepted like their ASCII equivalents.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, TypeAlias
from unicodedata import normalize

__all__ = ["Say", "narrow", "plain_number", "silent"]

Say: TypeAlias = Callable[[str], None]
"""Hears a sentence about a value that may have been meant otherwise."""

_GROUPS: Final = {".": "[,' ]", ",": "[.' ]"}
"""The mark before the decimals -> what may part the thousands then."""
_NUMBERS: Final = {
    point: re.compile(
        rf"(-?)(?:(\d+)|([1-9]\d{{0,2}}(?:({groups})\d{{3}})(?:\4\d{{3}})*)|)(?:[{point}](\d*))?", re.ASCII
    )
    for point, groups in _GROUPS.items()
}


def silent(sentence: str) -> None:
    """A listener who does not care."""


def narrow(text: str) -> str:
    """The text as a plain keyboard writes it, without spaces around it."""
    return normalize("NFKC", text).replace("\u2212", "-").replace("\u2019", "'").strip()


def plain_number(text: str, point: str = ".") -> str:
    """``1,050.25`` as ``1050.25``, without commas, spaces and leading zeros. ValueError for what is no number.

    ``point`` is the mark before the decimals, ``.`` or ``,``. The other one, a space or an apostrophe may part
    thousands, and nothing else: who writes 1,5 has not parted any.
    """
    given = narrow(text)
    found = _NUMBERS[point].fullmatch(given)
    if found is None or not re.search(r"\d", given):
        raise ValueError(f"{text.strip()!r} is no number")
    sign, plain, grouped, _, fraction = found.groups()
    whole = (plain or re.sub(r"\D", "", grouped or "")).lstrip("0") or "0"
    return f"{sign}{whole}{'.' if fraction else ''}{fraction or ''}"
