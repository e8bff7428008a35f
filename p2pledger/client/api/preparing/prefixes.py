"""Recognises identifiers and their prefixes, and reports a text that names several records."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from p2pledger.primitives.errors import InvalidInput

_PREFIX_PATTERN: Final = re.compile("[0-9a-fA-F]{4,63}")
_FULL_ID_PATTERN: Final = re.compile("[0-9a-fA-F]{64}")
_MAX_SHOWN_CANDIDATES: Final = 5
"""The maximum number of candidates that an error lists."""


def is_prefix(text: object) -> bool:
    """Return whether a value is 4 to 63 hexadecimal digits."""
    return isinstance(text, str) and _PREFIX_PATTERN.fullmatch(text) is not None


def is_full_id(text: str) -> bool:
    """Return whether a text is all 64 digits of an identifier."""
    return _FULL_ID_PATTERN.fullmatch(text) is not None


def is_reserved_spelling(text: str) -> bool:
    """Return whether a text has the form of an account's digits or of ``node NAME``, which precede parties' names."""
    return is_full_id(text.strip()) or text.strip().startswith("node ")


def ambiguous_prefix_error(text: str, kinds: str, candidates: Sequence[tuple[bytes, str]]) -> InvalidInput:
    """Return the error for an ambiguous text. It shows each candidate with enough digits to tell them apart."""
    length = next((n for n in (16, 32) if len({each.hex()[:n] for each, _ in candidates}) == len(candidates)), 64)
    shown = [f"{each.hex()[:length]} {detail}".strip() for each, detail in candidates]
    why = ", ".join(shown[:_MAX_SHOWN_CANDIDATES]) + (", ..." if len(shown) > _MAX_SHOWN_CANDIDATES else "")
    hint = "Give more digits" if is_prefix(text) else "Give the first digits of one identifier"
    return InvalidInput(f"{text} matches several {kinds}", why=why, hint=hint, code="ambiguous")
