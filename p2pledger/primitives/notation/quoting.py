"""Names in double quotes, as in CSV: ``"Smith, Jones & Co"``, with a quote inside written twice.

Quotes keep a name whole inside a list or a record, and mark it as a party's where it looks like something else.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final
from unicodedata import normalize

from p2pledger.primitives.names import MAX_PARTY_NAME_BYTES

_QUOTED_PATTERN: Final = r'"(?:[^"]|"")*"'
_FIELD_START_PATTERN: Final = r"(?:^|(?<=[,;=]))\s*"
_FIELD_END_PATTERN: Final = r"\s*(?=[,;]|$)"
_WEIGHT_PATTERN: Final = r"(?::[0-9]*)?"
_TOKEN_PATTERN: Final = re.compile(
    rf"{_FIELD_START_PATTERN}{_QUOTED_PATTERN}{_WEIGHT_PATTERN}{_FIELD_END_PATTERN}|(?P<separator>[,;])"
)
_NEEDS_QUOTES_PATTERN: Final = re.compile(r'[,;=]|^\s*["\[{]')
SLASHES: Final = "/\u0337\u0338\u1735\u2041\u2044\u2215\u2571\u27cb\u29f8\u2afb\u2afd\u3033\u30ce\u4e3f"
"""The slash, and the characters that resemble it after compatibility decomposition."""


def party_label(name: str) -> str:
    """Return a party's name for display: in quotes if it could be misread as part of ``BROKER/CUSTOMER``."""
    plain = normalize("NFKD", name)
    return quote_name(name) if plain.lstrip().startswith('"') or any(each in plain for each in SLASHES) else name


def quote_name(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def unquote_name(text: str) -> str:
    """Return the name inside the quotes, or the text itself if it is not quoted."""
    return text[1:-1].replace('""', '"') if re.fullmatch(_QUOTED_PATTERN, text) else text


def split(text: str, separator: str) -> list[str]:
    """Split at a comma or a semicolon outside quotes. The parts are stripped, and keep their quotes."""
    cuts = [token.start() for token in _TOKEN_PATTERN.finditer(text) if token["separator"] == separator]
    return [text[start + 1 : end].strip() for start, end in zip([-1, *cuts], [*cuts, len(text)], strict=True)]


def possible_names(text: str) -> set[str]:
    """Return the parts of a text that ``quote_names`` would quote if they were names of parties."""
    cuts = [-1, *[found.start() for found in re.finditer("[,;=]", text)], len(text)]
    parts = set()
    for first, start in enumerate(cuts):
        for last in range(first + 1, len(cuts)):
            part = text[start + 1 : cuts[last]].strip()
            if len(part) > MAX_PARTY_NAME_BYTES:
                break
            parts.add(part)
    return set(filter(_NEEDS_QUOTES_PATTERN.search, parts))


def quote_names(text: str, names: Iterable[str]) -> str:
    """Put quotes around each of ``names`` that needs them, wherever it is a whole field of ``text``."""
    found = {name.strip() for name in names if _NEEDS_QUOTES_PATTERN.search(name) and name.strip() in text}
    if not found:
        return text
    choices = "|".join(map(re.escape, sorted(found, key=len, reverse=True)))
    pattern = rf"{_FIELD_START_PATTERN}(?:(?P<name>{choices})|{_QUOTED_PATTERN}){_FIELD_END_PATTERN}"
    return re.sub(pattern, lambda field: quote_name(field["name"]) if field["name"] else field[0], text)
