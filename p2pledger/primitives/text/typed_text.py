"""Normalises typed input before it is parsed as a number, a date or an amount.

Full-width digits and signs from Chinese and Japanese keyboards, typographic minus signs and non-breaking spaces are
accepted like their ASCII equivalents.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final
from unicodedata import normalize

NoteCallback = Callable[[str], None]
"""A callback that receives a note on how an ambiguous value was read."""

_MAX_NAME_LENGTH: Final = 1_024
_THOUSANDS_SEPARATORS: Final = {".": "[,' ]", ",": "[.' ]"}
"""The allowed thousands separators, by decimal separator."""
_NUMBER_PATTERNS: Final = {
    point: re.compile(
        rf"(-?)(?:(\d+)|([1-9]\d{{0,2}}(?:({groups})\d{{3}})(?:\4\d{{3}})*)|)(?:[{point}](\d*))?", re.ASCII
    )
    for point, groups in _THOUSANDS_SEPARATORS.items()
}


def ignore_note(sentence: str) -> None:
    """A ``NoteCallback`` callback that ignores the note."""


def normalise_characters(text: str) -> str:
    """Convert full-width and typographic characters to plain ones, and strip surrounding spaces."""
    return normalize("NFKC", text).replace("\u2212", "-").replace("\u2019", "'").strip()


def normalise_number(text: str, point: str = ".") -> str:
    """Normalise a number, such as ``1,050.25`` to ``1050.25``, dropping leading zeros. Raises ValueError.

    ``point`` is the decimal separator, ``.`` or ``,``. The other one, a space or an apostrophe may only separate
    thousands, so 1,5 is refused if ``point`` is ``.``.
    """
    if text.isascii() and text.isdecimal():
        return text.lstrip("0") or "0"
    given = normalise_characters(text)
    found = _NUMBER_PATTERNS[point].fullmatch(given)
    if found is None or not re.search(r"\d", given):
        raise ValueError(f"{text.strip()!r} is not a number")
    sign, plain, grouped, _, fraction = found.groups()
    whole = (plain or re.sub(r"\D", "", grouped or "")).lstrip("0") or "0"
    return f"{sign}{whole}{'.' if fraction else ''}{fraction or ''}"


def normalise_column_name(name: str) -> str:
    """Normalise a column's name by ignoring case, spaces and dashes. Return "" if it is too long."""
    if len(name) > _MAX_NAME_LENGTH:
        return ""
    return "".join(letter for letter in normalise_characters(name).casefold() if letter.isalnum())
